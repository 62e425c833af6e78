//! The alterations by which a client would make a child differ from its parent.

use quorate_catalog::{CatalogSnapshot, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};

use crate::tables::Alteration;

pub(crate) fn check(
    catalog: &CatalogSnapshot,
    table: &TableDef,
    alteration: &Alteration,
    is_only: bool,
) -> SqlResult<()> {
    let leaves_children = is_only && catalog.children(table.id).next().is_some();
    let of_parent = || of_parent(table, alteration).filter(|_| leaves_children);
    match of_child(catalog, table, alteration).or_else(of_parent) {
        Some(message) => Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message)),
        None => Ok(()),
    }
}

fn of_child(catalog: &CatalogSnapshot, table: &TableDef, one: &Alteration) -> Option<String> {
    let is_column = |name: &str| catalog.parents_with_column(table, name) > 0;
    let is_check = |name: &str| catalog.parents_with_check(table, name) > 0;
    Some(match one {
        Alteration::DropColumn { name, .. } if is_column(name) => {
            format!("cannot drop inherited column \"{name}\"")
        }
        Alteration::RenameColumn(name, _) if is_column(name) => {
            format!("cannot rename inherited column \"{name}\"")
        }
        Alteration::SetType(name, ..) if is_column(name) => {
            format!("cannot alter inherited column \"{name}\"")
        }
        Alteration::DropExpression(name, _) if is_column(name) => {
            String::from("cannot drop generation expression from inherited column")
        }
        Alteration::DropConstraint { name, .. } if is_check(name) => {
            let of = table.name.local();
            format!("cannot drop inherited constraint \"{name}\" of relation \"{of}\"")
        }
        Alteration::RenameConstraint(name, _) if is_check(name) => {
            format!("cannot rename inherited constraint \"{name}\"")
        }
        _ => return None,
    })
}

/// Why an alteration cannot be made to a table without its children.
fn of_parent(table: &TableDef, one: &Alteration) -> Option<String> {
    let is_column = |name: &str| table.column_named(name).is_some();
    let check = |name: &str| table.inheritable_checks().find(|check| check.name == name);
    let what = match one {
        Alteration::AddColumn { column, .. } if !is_column(&column.name) => {
            String::from("column must be added to")
        }
        Alteration::RenameColumn(name, _) if is_column(name) => {
            format!("inherited column \"{name}\" must be renamed in")
        }
        Alteration::SetType(name, ..) if is_column(name) => {
            format!("type of inherited column \"{name}\" must be changed in")
        }
        Alteration::DropExpression(name, _) if is_column(name) => {
            String::from("ALTER TABLE / DROP EXPRESSION must be applied to")
        }
        Alteration::AddCheck(new, _) if !new.no_inherit => {
            String::from("constraint must be added to")
        }
        Alteration::RenameConstraint(name, _) if check(name).is_some() => {
            format!("inherited constraint \"{name}\" must be renamed in")
        }
        Alteration::Validate(name) if check(name).is_some_and(|check| !check.valid) => {
            String::from("constraint must be validated on")
        }
        _ => return None,
    };
    Some(format!("{what} child tables too"))
}
