//! What a partition shares with its parent, and a client therefore cannot change in it alone.

use quorate_catalog::names::is_temporary;
use quorate_catalog::partitions::keys::foreign_key_in;
use quorate_catalog::{CatalogSnapshot, TableDef};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use crate::bind::Build;
use crate::tables::Alteration;

/// A table and its partitions are all temporary or all permanent. `verb` is what the client does.
pub(crate) fn check_lifetime(
    verb: &str,
    partition: &QualifiedName,
    parent: &TableDef,
) -> SqlResult<()> {
    let kind = |name: &QualifiedName| match is_temporary(name.schema()) {
        true => "temporary",
        false => "permanent",
    };
    if parent.partitioning.is_none() || kind(partition) == kind(&parent.name) {
        return Ok(());
    }
    let message = format!(
        "cannot {verb} a {} relation as partition of {} relation \"{}\"",
        kind(partition),
        kind(&parent.name),
        parent.name.local()
    );
    Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
}

/// Refuses to attach a table that would store or admit other values than its parent.
pub(crate) fn check_attached(
    build: &Build<'_>,
    table: &TableDef,
    parent: &TableDef,
) -> SqlResult<()> {
    if parent.partitioning.is_none() || table.partition_of.is_some() {
        return Ok(());
    }
    check_lifetime("attach", &table.name, parent)?;
    let child = table.name.local();
    for expected in parent.visible_columns() {
        let name = &expected.name;
        let Some(column) = table.column_named(name) else { return Ok(()) };
        if column.ty.uncollated() != expected.ty.uncollated() {
            return Ok(());
        }
        // The type `name` has the collation "C" by itself.
        let of_type = (column.ty == PgType::Name).then_some("C");
        let collations = [column, expected].map(|of| of.recorded.collation.as_deref().or(of_type));
        if column.ty != expected.ty || collations[0] != collations[1] {
            let message =
                format!("child table \"{child}\" has different collation for column \"{name}\"");
            return Err(SqlError::new(SqlState::COLLATION_MISMATCH, message));
        }
        if column.nullable && !expected.nullable {
            let message = format!("column \"{name}\" in child table must be marked NOT NULL");
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                .with_hint("Run ALTER COLUMN … SET NOT NULL on it first."));
        }
        if expected.generated.is_some() && column.generated.is_none() {
            let message = format!("column \"{name}\" in child table must be a generated column");
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
    }
    for expected in &parent.checks {
        let name = &expected.name;
        let Some(check) = table.checks.iter().find(|check| check.name == *name) else {
            let message = format!("child table is missing constraint \"{name}\"");
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                .with_hint("Add the parent's check to it first, under the same name."));
        };
        if !build.means_alike(table, &check.sql, &expected.sql) {
            let message = format!(
                "child table \"{child}\" has different definition for check constraint \"{name}\""
            );
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        if expected.valid && !check.valid {
            let message = format!(
                "constraint \"{name}\" conflicts with NOT VALID constraint on child table \
                 \"{child}\""
            );
            return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
    }
    Ok(())
}

/// Refuses an alteration that makes a partition differ from its parent. One that differs already
/// can be repaired.
pub(crate) fn check_alteration(
    catalog: &CatalogSnapshot,
    table: &TableDef,
    alteration: &Alteration,
) -> SqlResult<()> {
    let Some(parent) = catalog.ancestors(table).next() else { return Ok(()) };
    let of = table.name.local();
    let inherited = |name: &str| parent.column_named(name);
    let type_in = |table: &TableDef, name: &str| table.column_named(name).map(|column| column.ty);
    let is_check = |name: &str| {
        let has_it = |table: &TableDef| table.checks.iter().any(|check| check.name == name);
        has_it(parent) && has_it(table)
    };
    let is_foreign_key = |name: &str| {
        let keys = parent.foreign_keys.iter();
        keys.filter_map(|key| foreign_key_in(table, (parent, key))).any(|key| key.name == name)
    };
    let message = match alteration {
        Alteration::AddColumn { column, .. } if inherited(&column.name).is_none() => {
            let message = "cannot add column to a partition";
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        Alteration::SetDeferral(name, _) if is_foreign_key(name) => {
            let message = format!("cannot alter constraint \"{name}\" on relation \"{of}\"");
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint("You may alter the constraint it derives from instead."));
        }
        Alteration::DropColumn { name, .. } if inherited(name).is_some() => {
            format!("cannot drop inherited column \"{name}\"")
        }
        Alteration::RenameColumn(name, _) if inherited(name).is_some() => {
            format!("cannot rename inherited column \"{name}\"")
        }
        Alteration::SetType(name, ..)
            if inherited(name).is_some() && type_in(parent, name) == type_in(table, name) =>
        {
            format!("cannot alter inherited column \"{name}\"")
        }
        Alteration::SetNullable(name, true) if inherited(name).is_some_and(|of| !of.nullable) => {
            format!("column \"{name}\" is marked NOT NULL in parent table")
        }
        Alteration::DropExpression(name, _)
            if inherited(name).is_some_and(|of| of.generated.is_some()) =>
        {
            String::from("cannot drop generation expression from inherited column")
        }
        Alteration::DropConstraint { name, .. } if is_check(name) || is_foreign_key(name) => {
            format!("cannot drop inherited constraint \"{name}\" of relation \"{of}\"")
        }
        Alteration::RenameConstraint(name, _) if is_check(name) => {
            format!("cannot rename inherited constraint \"{name}\"")
        }
        _ => return Ok(()),
    };
    Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message))
}
