//! Stores comments.

use quorate_catalog::store::change::changed;
use quorate_catalog::store::codec;
use quorate_catalog::views::ViewDef;
use quorate_catalog::{CatalogChange, CatalogSnapshot, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::Commented;

pub(crate) fn comment(
    catalog: &CatalogSnapshot,
    on: &Commented,
    text: Option<&str>,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let text = text.filter(|text| !text.is_empty()).map(str::to_owned);
    if let Commented::Table(name) | Commented::Column(name, _) = on
        && let Some(view) = catalog.view(name)
    {
        return on_view(view, on, text, change);
    }
    let table = match on {
        Commented::Table(name) => {
            let mut table = TableDef::clone(catalog.expect_table(name)?);
            table.comment = text;
            table
        }
        Commented::Column(name, column) => {
            let mut table = TableDef::clone(catalog.expect_table(name)?);
            let found = table.columns.iter_mut().find(|c| !c.hidden && c.name == *column);
            let found = found.ok_or_else(|| {
                let message = format!("column \"{column}\" of relation \"{name}\" does not exist");
                SqlError::new(SqlState::UNDEFINED_COLUMN, message)
            })?;
            found.comment = text;
            table
        }
        Commented::Index(name) => {
            let Some((table, index)) = catalog.index(name) else {
                return Err(SqlError::undefined_relation(name));
            };
            let mut table = TableDef::clone(table);
            let id = index.id;
            for index in table.indexes.iter_mut().filter(|index| index.id == id) {
                index.comment.clone_from(&text);
            }
            table
        }
        Commented::Constraint(name, of) => {
            let mut table = TableDef::clone(catalog.expect_table(of)?);
            let check = table.checks.iter_mut().find(|c| c.name == *name).map(|c| &mut c.comment);
            let key = table.foreign_keys.iter_mut().find(|key| key.name == *name);
            let check = check.or(key.map(|key| &mut key.comment));
            let index = table.indexes.iter_mut().find(|i| i.constraint && i.name.local() == name);
            match check.or(index.map(|index| &mut index.comment)) {
                Some(comment) => *comment = text,
                None => {
                    let message =
                        format!("constraint \"{name}\" for table \"{of}\" does not exist");
                    return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
                }
            }
            table
        }
        Commented::Other(kind, _) => {
            let message = format!("comments on a {} are not kept", kind.to_lowercase());
            change.notices.push(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
            return Ok(());
        }
    };
    changed(table, change)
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
