//! Stores comments.

use quorate_catalog::built_in::PG_TYPE;
use quorate_catalog::roles::{AccessDef, RoleDef, Sort, predefined};
use quorate_catalog::store::change::changed;
use quorate_catalog::store::codec;
use quorate_catalog::types::undefined_type;
use quorate_catalog::views::ViewDef;
use quorate_catalog::{CatalogChange, CatalogSnapshot, TableDef, TypeDef, TypeKind};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use super::Commented;
use crate::messages::{no_column, note};
use crate::subjects::Subjects;

pub(crate) fn comment(
    catalog: &CatalogSnapshot,
    subjects: &Subjects,
    on: &Commented,
    text: Option<&str>,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let text = text.filter(|text| !text.is_empty()).map(str::to_owned);
    if let Commented::Table(name) | Commented::Column(name, _) = on
        && let Some(view) = subjects.get(name).view(catalog)
    {
        return on_view(view, on, text, change);
    }
    let table = match on {
        Commented::Table(name) => {
            let mut table = TableDef::clone(subjects.get(name).expect_table(catalog)?);
            table.comment = text;
            table
        }
        Commented::Column(name, column) => {
            let mut table = TableDef::clone(subjects.get(name).expect_table(catalog)?);
            let found = table.columns.iter_mut().find(|c| !c.hidden && c.name == *column);
            let found = found.ok_or_else(|| no_column(column, name))?;
            found.comment = text;
            table
        }
        Commented::Index(name) => {
            let Some((table, index)) = subjects.get(name).index(catalog) else {
                return Err(SqlError::undefined_relation(name));
            };
            let mut table = TableDef::clone(table);
            let id = index.id;
            for index in table.indexes.iter_mut().filter(|index| index.id == id) {
                let shared = index.constraint_comment().filter(|_| index.constraint).cloned();
                index.recorded.constraint_comment =
                    index.constraint.then(|| shared.unwrap_or_default());
                index.comment.clone_from(&text);
            }
            table
        }
        Commented::Constraint(name, of) => {
            let mut table = TableDef::clone(subjects.get(of).expect_table(catalog)?);
            let check = table.checks.iter_mut().find(|c| c.name == *name).map(|c| &mut c.comment);
            let key = table.foreign_keys.iter_mut().find(|key| key.name == *name);
            let check = check.or(key.map(|key| &mut key.comment));
            let index = table.indexes.iter_mut().find(|i| i.constraint && i.name.local() == name);
            match (check, index) {
                (Some(comment), _) => *comment = text,
                (_, Some(index)) => {
                    index.recorded.constraint_comment = Some(text.unwrap_or_default())
                }
                _ => {
                    let message =
                        format!("constraint \"{name}\" for table \"{of}\" does not exist");
                    return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
                }
            }
            table
        }
        Commented::DomainConstraint(name, of) => {
            return on_domain_check(catalog, (name, of), text, change);
        }
        Commented::Owned(sort, name) => return on_owned(catalog, (*sort, name), text, change),
        Commented::Role(name) => {
            let role = catalog.access().expect_role(name)?;
            if predefined::oid(role.id).is_some() {
                return not_kept("predefined role", change);
            }
            change
                .writes
                .push(codec::put_role(&RoleDef { comment: text, ..RoleDef::clone(role) })?);
            return Ok(());
        }
        Commented::Other(kind) => return not_kept(kind, change),
    };
    changed(table, change)
}

fn not_kept(kind: &str, change: &mut CatalogChange) -> SqlResult<()> {
    note(change, format!("comments on a {kind} are not kept"));
    Ok(())
}

fn on_owned(
    catalog: &CatalogSnapshot,
    (sort, name): (Sort, &QualifiedName),
    comment: Option<String>,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let is_built_in = || match sort {
        Sort::Type => PG_TYPE.named(name.local()).next().is_some() || catalog.is_taken(name),
        Sort::Collation => {
            catalog.made_collation(name).is_none() && catalog.collation(name).is_ok()
        }
        _ => false,
    };
    let on = match catalog.object(sort, name) {
        Err(_) if is_built_in() => return not_kept(&format!("built-in {}", sort.word()), change),
        found => found?,
    };
    change.writes.push(codec::put_access(&AccessDef { comment, ..catalog.access().row_of(on) })?);
    Ok(())
}

fn on_domain_check(
    catalog: &CatalogSnapshot,
    (name, of): (&str, &QualifiedName),
    text: Option<String>,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let mut def = TypeDef::clone(catalog.user_type(of).ok_or_else(|| undefined_type(of))?);
    let checks =
        if let TypeKind::Domain(domain) = &mut def.kind { &mut domain.checks[..] } else { &mut [] };
    let Some(check) = checks.iter_mut().find(|check| check.name == name) else {
        let message = format!("constraint \"{name}\" for domain {of} does not exist");
        return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
    };
    check.comment = text;
    change.writes.push(codec::put_type(&def)?);
    Ok(())
}

fn on_view(
    view: &ViewDef,
    on: &Commented,
    text: Option<String>,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let mut view = view.clone();
    let column = match on {
        Commented::Column(_, column) => Some(column),
        _ => None,
    };
    match view.columns.iter_mut().find(|known| Some(&known.name) == column) {
        Some(column) => column.comment = text,
        None => view.comment = text,
    }
    change.writes.push(codec::put_view(&view)?);
    Ok(())
}
