//! `ALTER TYPE` and `ALTER DOMAIN`. A column holds the whole definition of its type, so a type that
//! changes is written into every table and view that has it.

use quorate_catalog::ColumnDef;
use quorate_catalog::schemas::PG_CATALOG;
use quorate_catalog::store::change::changed;
use quorate_catalog::store::codec;
use quorate_catalog::types::{DomainDef, undefined_type};
use quorate_catalog::views::ViewDef;
use quorate_catalog::{
    CatalogChange, CatalogSnapshot, NewType, TableDef, TypeDef, TypeKind, names,
};
use quorate_types::EnumType;
use quorate_types::enums::EnumDef;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use quorate_types::simple::composite::{RowDef, RowType};

use super::change::{resolved, taken};
use super::{FieldChange, TypeAlteration, reshaping};
use crate::messages::{no_column, short_name, skip_if};
use crate::subjects::Subject;

pub(crate) fn alter(
    catalog: &CatalogSnapshot,
    (subject, is_domain): (Subject<'_>, bool),
    alteration: &TypeAlteration,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let name = subject.name;
    let before = subject.user_type(catalog).ok_or_else(|| undefined_type(name))?;
    let wrong =
        |kind| Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("{name} is not {kind}")));
    let mut def = TypeDef::clone(before);
    match (alteration, &mut def.kind) {
        _ if is_domain && before.domain().is_none() => return wrong("a domain"),
        (
            TypeAlteration::Rename(_) | TypeAlteration::SetSchema(_),
            TypeKind::Range(_) | TypeKind::Multirange(_),
        ) => {
            return Err(SqlError::unsupported("renaming or moving a range type"));
        }
        (TypeAlteration::Rename(to), _) => rename(&mut def, name.with_local(&short_name(to))),
        (TypeAlteration::SetSchema(to), _) => {
            rename(&mut def, names::moved_name(catalog, name, to)?);
        }
        (TypeAlteration::RenameField(..) | TypeAlteration::Fields(_), kind) => {
            let TypeKind::Composite(row) = kind else { return wrong("a composite type") };
            *row = with_fields(catalog, before, RowDef::clone(&row.def()), alteration, change)?;
            // The copies follow as those of a table's rows do.
            change.writes.push(codec::put_type(&def)?);
            return Ok(());
        }
        (_, TypeKind::Enum(enum_type)) => {
            *enum_type = with_labels(enum_type.def().clone(), alteration, change)?
        }
        (_, TypeKind::Domain(domain)) if is_domain => {
            alter_domain(name, domain, alteration, change)?
        }
        _ => return wrong("an enum"),
    }
    if def.name != *name || matches!(alteration, TypeAlteration::Rename(_)) {
        taken(catalog, &def.name)?;
    }
    if def == **before {
        return Ok(());
    }
    change.writes.push(codec::put_type(&def)?);
    write_users(catalog, before, def, change)
}

fn rename(def: &mut TypeDef, name: QualifiedName) {
    if def.name.local() != name.local() {
        *def = TypeDef::new(def.id, name.clone(), def.kind.clone());
    }
    def.name.clone_from(&name);
    match &mut def.kind {
        TypeKind::Enum(enum_type) => {
            *enum_type = EnumType::of(EnumDef { name, ..enum_type.def().clone() })
        }
        TypeKind::Composite(row_type) => {
            *row_type = RowType::of(RowDef { name, ..RowDef::clone(&row_type.def()) })
        }
        TypeKind::Domain(_) | TypeKind::Range(_) | TypeKind::Multirange(_) => {}
    }
}

fn with_fields(
    catalog: &CatalogSnapshot,
    def: &TypeDef,
    row: RowDef,
    alteration: &TypeAlteration,
    change: &mut CatalogChange,
) -> SqlResult<RowType> {
    let written = |column: ColumnDef| {
        let mut ty = NewType::Known(column.ty);
        ty.collate(column.recorded.collation.map(|name| QualifiedName::new(PG_CATALOG, &name)));
        (column.name, ty)
    };
    let mut fields = Vec::from_iter(ColumnDef::of_fields(&row).into_iter().map(written));
    let place = |fields: &[(String, NewType)], name: &str| {
        fields.iter().position(|(known, _)| known == name).ok_or_else(|| no_column(name, &def.name))
    };
    let changes = if let TypeAlteration::Fields(changes) = alteration { &changes[..] } else { &[] };
    for field in changes {
        match field {
            FieldChange::Add(name, ty) => fields.push((name.clone(), ty.clone())),
            FieldChange::SetType(name, ty) => {
                place(&fields, name).map(|at| fields[at].1 = ty.clone())?
            }
            FieldChange::Drop(name, if_exists) => match place(&fields, name) {
                Ok(at) => drop(fields.remove(at)),
                Err(missing) => skip_if(*if_exists, missing, change)?,
            },
        }
    }
    if let TypeAlteration::RenameField(from, to) = alteration {
        place(&fields, from).map(|at| fields[at].0.clone_from(to))?;
    }
    let RowDef { fields, collations, .. } = resolved(catalog, &fields)?;
    if fields.iter().any(|(_, ty)| def.is_in(*ty)) {
        return Err(reshaping::contains_itself(&def.name));
    }
    Ok(RowType::of(RowDef { fields, collations, ..row }))
}

fn with_labels(
    mut labels: EnumDef,
    alteration: &TypeAlteration,
    change: &mut CatalogChange,
) -> SqlResult<EnumType> {
    match alteration {
        TypeAlteration::AddLabel { label, if_not_exists: true, .. }
            if labels.place(label).is_some() =>
        {
            let message = format!("enum label \"{label}\" already exists, skipping");
            change.notices.push(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        TypeAlteration::AddLabel { label, beside, .. } => {
            labels.add(label, beside.as_ref().map(|(label, side)| (&**label, *side)))?;
        }
        TypeAlteration::RenameLabel(from, to) => labels.rename(from, to)?,
        _ => return Err(SqlError::internal("no alteration of labels")),
    }
    Ok(EnumType::of(labels))
}

/// Stored values were validated by the earlier steps.
fn alter_domain(
    name: &QualifiedName,
    domain: &mut DomainDef,
    alteration: &TypeAlteration,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let place = |check: &str| {
        domain.checks.iter().position(|known| known.name == check).ok_or_else(|| {
            let message = format!("constraint \"{check}\" of domain \"{name}\" does not exist");
            SqlError::new(SqlState::UNDEFINED_OBJECT, message)
        })
    };
    match alteration {
        TypeAlteration::SetDefault(default) => domain.default.clone_from(default),
        TypeAlteration::SetNullable(nullable) => domain.nullable = *nullable,
        TypeAlteration::AddCheck(check) => {
            let check = check.named(name.local(), "", |taken| place(taken).is_ok())?;
            domain.checks.push(check);
        }
        TypeAlteration::DropCheck(check, if_exists) => match place(check) {
            Ok(at) => drop(domain.checks.remove(at)),
            Err(missing) => skip_if(*if_exists, missing, change)?,
        },
        TypeAlteration::RenameCheck(_, to) if place(to).is_ok() => {
            let message = format!("constraint \"{to}\" for domain {name} already exists");
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        TypeAlteration::RenameCheck(from, to) => {
            let at = place(from)?;
            domain.checks[at].name = short_name(to);
        }
        _ => return Err(SqlError::internal("no alteration of a domain")),
    }
    domain.checks.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(())
}

/// Writes the types, tables and views that are made of a type that has changed.
fn write_users(
    catalog: &CatalogSnapshot,
    before: &TypeDef,
    after: TypeDef,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let mut types = Vec::new();
    for other in catalog.types().filter(|other| other.id != before.id) {
        let newer = TypeDef::clone(other).made_of(before, &after);
        if newer != **other {
            change.writes.push(codec::put_type(&newer)?);
            types.push((&**other, newer));
        }
    }
    types.insert(0, (before, after));
    for table in catalog.tables() {
        let mut newer = TableDef::clone(table);
        types.iter().for_each(|(old, new)| newer.replace_type(old, new));
        if newer != **table {
            changed(newer, change)?;
        }
    }
    for view in catalog.views() {
        let mut newer = ViewDef::clone(view);
        for column in &mut newer.columns {
            types.iter().for_each(|(old, new)| column.replace_type(old, new));
        }
        if newer != **view {
            change.writes.push(codec::put_view(&newer)?);
        }
    }
    Ok(())
}
