//! `ALTER TYPE` and `ALTER DOMAIN`. A column holds the whole definition of its type, so a type that
//! changes is written into every table and view that has it.

use quorate_syntax::print::literal;
use quorate_types::EnumType;
use quorate_types::enums::EnumDef;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::{beside, local};
use quorate_types::simple::composite::{RowDef, RowType};

use crate::change::CatalogChange;
use crate::ddl::{changed, short_name};
use crate::defs::{ColumnDef, Reads, TableDef, ViewDef};
use crate::snapshot::CatalogSnapshot;
use crate::type_ddl::{TypeAlteration, taken};
use crate::user_types::{DomainDef, TypeDef, TypeKind, undefined_type};
use crate::{codec, renames, schemas};

pub(super) fn alter(
    catalog: &CatalogSnapshot,
    (name, is_domain): (&str, bool),
    alteration: &TypeAlteration,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let before = catalog.user_type(name).ok_or_else(|| undefined_type(name))?;
    let wrong =
        |kind| Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("{name} is not {kind}")));
    let mut def = TypeDef::clone(before);
    match (alteration, &mut def.kind) {
        _ if is_domain && before.domain().is_none() => return wrong("a domain"),
        (TypeAlteration::Rename(to), _) => rename(&mut def, beside(name, &short_name(to))),
        (TypeAlteration::SetSchema(to), _) => {
            rename(&mut def, schemas::moved_name(catalog, name, to)?);
        }
        (_, TypeKind::Enum(own)) => *own = with_labels(own.def().clone(), alteration, change)?,
        (_, TypeKind::Domain(own)) if is_domain => alter_domain(name, own, alteration, change)?,
        _ => return wrong("an enum"),
    }
    if def.name != name || matches!(alteration, TypeAlteration::Rename(_)) {
        taken(catalog, &def.name)?;
    }
    if def == **before {
        return Ok(());
    }
    change.writes.push(codec::put_type(&def)?);
    Altered { catalog, before, after: &def, alteration }.write_users(change)
}

fn rename(def: &mut TypeDef, name: String) {
    def.name.clone_from(&name);
    match &mut def.kind {
        TypeKind::Enum(own) => *own = EnumType::of(EnumDef { name, ..own.def().clone() }),
        TypeKind::Composite(own) => *own = RowType::of(RowDef { name, ..own.def().clone() }),
        TypeKind::Domain(_) => {}
    }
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

/// Stored values were validated by the earlier steps ([`crate::DdlOp::steps`]).
fn alter_domain(
    name: &str,
    domain: &mut DomainDef,
    alteration: &TypeAlteration,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let place = |check: &str| {
        domain.checks.iter().position(|own| own.name == check).ok_or_else(|| {
            let message = format!("constraint \"{check}\" of domain \"{name}\" does not exist");
            SqlError::new(SqlState::UNDEFINED_OBJECT, message)
        })
    };
    match alteration {
        TypeAlteration::SetDefault(default) => domain.default.clone_from(default),
        TypeAlteration::SetNullable(nullable) => domain.nullable = *nullable,
        TypeAlteration::AddCheck(check) => {
            let check = check.named(local(name), "", |own| place(own).is_ok())?;
            domain.checks.push(check);
        }
        TypeAlteration::DropCheck(check, if_exists) => match place(check) {
            Err(error) if *if_exists => {
                let message = format!("{}, skipping", error.message);
                change.notices.push(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
            }
            at => drop(domain.checks.remove(at?)),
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

/// A type that has changed.
struct Altered<'a> {
    catalog: &'a CatalogSnapshot,
    before: &'a TypeDef,
    after: &'a TypeDef,
    alteration: &'a TypeAlteration,
}

impl Altered<'_> {
    /// Writes the types, tables and views that are made of it or name it.
    fn write_users(&self, change: &mut CatalogChange) -> SqlResult<()> {
        let mut types = vec![(self.before, self.after.clone())];
        for other in self.catalog.types().filter(|other| other.id != self.before.id) {
            let mut newer = TypeDef::clone(other).made_of(self.before, self.after);
            if let TypeKind::Domain(domain) = &mut newer.kind {
                let is_of = other.ty() == self.before.ty();
                let value = Vec::from_iter(is_of.then(|| String::from("value")));
                domain.checks.iter_mut().try_for_each(|own| self.follow(&mut own.sql, &value))?;
                domain
                    .default
                    .iter_mut()
                    .try_for_each(|own| self.in_default(&mut own.sql, is_of))?;
            }
            if newer != **other {
                change.writes.push(codec::put_type(&newer)?);
                types.push((other, newer));
            }
        }
        for table in self.catalog.tables() {
            let mut newer = TableDef::clone(table);
            self.in_table(&mut newer)?;
            types.iter().for_each(|(old, new)| newer.replace_type(old, new));
            if newer != **table {
                changed(newer, change)?;
            }
        }
        for view in self.catalog.views() {
            let mut newer = ViewDef::clone(view);
            self.follow(&mut newer.sql, &self.columns_read(&view.reads))?;
            for column in &mut newer.columns {
                types.iter().for_each(|(old, new)| column.replace_type(old, new));
            }
            if newer != **view {
                change.writes.push(codec::put_view(&newer)?);
            }
        }
        Ok(())
    }

    fn in_table(&self, table: &mut TableDef) -> SqlResult<()> {
        let columns = self.columns_read(&vec![(table.id, 0)]);
        for column in table.columns.iter_mut().chain(&mut table.computed) {
            let is_of = column.ty == self.before.ty();
            column.default.iter_mut().try_for_each(|own| self.in_default(&mut own.sql, is_of))?;
            column.generated.iter_mut().try_for_each(|sql| self.follow(sql, &columns))?;
        }
        if let Some(own) = &mut table.materialized {
            self.follow(&mut own.sql, &self.columns_read(&own.reads))?;
        }
        let parts = table.computed.iter_mut().map(|part| &mut part.name);
        let checks = table.checks.iter_mut().map(|check| &mut check.sql);
        parts.chain(checks).try_for_each(|sql| self.follow(sql, &columns))
    }

    /// The names that only columns of the type have in these relations.
    fn columns_read(&self, reads: &Reads) -> Vec<String> {
        let of = |(id, _): &(_, u32)| {
            let table = self.catalog.table_by_id(*id).map(|table| &table.columns);
            table.or_else(|| self.catalog.view_by_id(*id).map(|view| &view.columns))
        };
        let (own, others): (Vec<&ColumnDef>, Vec<_>) =
            reads.iter().filter_map(of).flatten().partition(|own| own.ty == self.before.ty());
        let names = own.into_iter().map(|column| column.name.clone());
        names.filter(|name| others.iter().all(|other| other.name != *name)).collect()
    }

    fn in_default(&self, sql: &mut String, is_of_type: bool) -> SqlResult<()> {
        match self.alteration {
            TypeAlteration::RenameLabel(from, to) if is_of_type && *sql == literal(from) => {
                *sql = literal(to);
                Ok(())
            }
            _ => self.follow(sql, &[]),
        }
    }

    fn follow(&self, sql: &mut String, columns: &[String]) -> SqlResult<()> {
        let name = &self.before.name;
        match self.alteration {
            TypeAlteration::RenameLabel(from, to) => {
                renames::of_label(sql, (name, columns), (from, to))
            }
            _ if *name != self.after.name => renames::of_type(sql, name, &self.after.name),
            _ => Ok(()),
        }
    }
}
