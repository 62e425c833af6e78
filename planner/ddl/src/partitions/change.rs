//! Attaches and detaches partitions.

use std::sync::Arc;

use quorate_catalog::expressions::quoted;
use quorate_catalog::partitions::keys::{enforces, keys};
use quorate_catalog::partitions::lookup::acts_alike;
use quorate_catalog::partitions::{BOUND, Bound, PartitionOf, overlap};
use quorate_catalog::{CatalogSnapshot, ColumnId, IndexDef, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use super::NewBound;

/// Makes a table a partition of another.
///
/// # Errors
/// `42P17` for a bound that does not fit or has keys of other partitions, `42809` if the other
/// is not partitioned.
pub(crate) fn make_partition(
    catalog: &CatalogSnapshot,
    table: &mut TableDef,
    parent: &QualifiedName,
    NewBound { bound, spans }: &NewBound,
) -> SqlResult<()> {
    let parent = catalog.expect_table(parent)?;
    let Some(by) = &parent.partitioning else {
        let message = format!("\"{}\" is not partitioned", parent.name);
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    };
    bound.check(by)?;
    let wrong = |message: String| Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    for other in catalog.partitions(parent.id).filter(|other| other.id != table.id) {
        let Some(of) = &other.partition_of else { continue };
        if *bound == Bound::Default && of.bound == Bound::Default {
            return wrong(format!(
                "partition \"{}\" conflicts with existing default partition \"{}\"",
                table.name.local(),
                other.name.local()
            ));
        }
        let mut shares_hashes = false;
        if let (Bound::Hash(a, of_a), Bound::Hash(b, of_b)) = (bound, &of.bound) {
            if a.max(b) % a.min(b) != 0 {
                let rule = "must be a factor of the next larger modulus";
                return wrong(format!("every hash partition modulus {rule}"));
            }
            shares_hashes = of_a.abs_diff(*of_b) % a.min(b) == 0;
        }
        if shares_hashes
            || spans.iter().any(|span| of.spans.iter().any(|theirs| overlap(span, theirs)))
        {
            return wrong(format!(
                "partition \"{}\" would overlap partition \"{}\"",
                table.name.local(),
                other.name.local()
            ));
        }
    }
    let column = |key: &String| table.columns.iter().find(|column| quoted(&column.name) == *key);
    let columns: Option<Vec<ColumnId>> =
        by.keys.iter().map(|key| column(key).map(|column| column.id)).collect();
    table.partition_of = Some(PartitionOf {
        parent: parent.id,
        bound: bound.clone(),
        spans: spans.clone(),
        columns: columns.unwrap_or_default(),
    });
    Ok(())
}

/// Refuses a change of a partition key column.
pub(crate) fn refuse_key_change(table: &TableDef, column: &str, what: &str) -> SqlResult<()> {
    let by = table.partitioning.as_ref();
    if by.is_some_and(|by| by.columns().iter().any(|known| known == column)) {
        let message = format!(
            "cannot {what} column \"{column}\" because it is part of the partition key of relation \
             \"{}\"",
            table.name.local()
        );
        return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    Ok(())
}

/// The table becomes a partition, if its columns are those of the other.
pub(crate) fn attach(
    catalog: &CatalogSnapshot,
    table: &mut TableDef,
    parent: &QualifiedName,
    bound: &NewBound,
) -> SqlResult<()> {
    if table.partition_of.is_some() {
        let message = format!("\"{}\" is already a partition", table.name);
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    if !table.parents.is_empty() || catalog.children(table.id).next().is_some() {
        let role = if table.parents.is_empty() { "parent" } else { "child" };
        let message = format!("cannot attach inheritance {role} as partition");
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    let other = catalog.expect_table(parent)?;
    let above = |table: &&Arc<TableDef>| catalog.table_by_id(table.partition_of.as_ref()?.parent);
    if std::iter::successors(Some(other), above).any(|known| known.id == table.id) {
        return Err(SqlError::new(SqlState::DUPLICATE_TABLE, "circular inheritance not allowed"));
    }
    check_columns(table, other)?;
    crate::triggers::trees::check_attached(catalog, table, other)?;
    if table
        .rules
        .triggers
        .iter()
        .any(|trigger| trigger.is_for_each_row && trigger.has_transition_tables())
    {
        return Err(SqlError::unsupported(
            "a partition with a row trigger that has transition tables",
        ));
    }

    make_partition(catalog, table, parent, bound)?;
    take_constraints(catalog, table, other)?;
    table.valid_then.push(BOUND.to_owned());
    Ok(())
}

/// A partition has the columns of its parent, in any order.
fn check_columns(table: &TableDef, parent: &TableDef) -> SqlResult<()> {
    let wrong = |message: String| Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    let child = &table.name;
    let of = &parent.name;
    if let Some(more) =
        table.visible_columns().find(|column| parent.column_named(&column.name).is_none())
    {
        let name = &more.name;
        return wrong(format!(
            "table \"{child}\" contains column \"{name}\" not found in parent \"{of}\""
        ));
    }
    for expected in parent.visible_columns() {
        let name = &expected.name;
        match table.column_named(name) {
            None => return wrong(format!("child table is missing column \"{name}\"")),
            Some(column) if column.ty != expected.ty => {
                return wrong(format!(
                    "child table \"{child}\" has different type for column \"{name}\""
                ));
            }
            Some(_) => {}
        }
    }
    Ok(())
}

/// Gives a new partition the conditions and foreign keys of its table that it lacks.
fn take_constraints(
    catalog: &CatalogSnapshot,
    table: &mut TableDef,
    of: &TableDef,
) -> SqlResult<()> {
    let mut checks = of.checks.clone();
    checks.retain(|new| {
        table.checks.iter().all(|check| check.name != new.name && check.sql != new.sql)
    });
    let mut keys = catalog.foreign_keys_like(&of.name, table);
    keys.retain(|new| {
        let Some(known) = table.foreign_keys.iter().find(|known| acts_alike(known, new)) else {
            return true;
        };
        table.valid_then.extend((new.valid && !known.valid).then(|| known.name.clone()));
        false
    });
    if checks.len() + keys.len() > 0 && catalog.partitions(table.id).next().is_some() {
        let what = "a partition that has partitions and lacks constraints of its table";
        return Err(SqlError::unsupported(what).with_hint("Add them to it first."));
    }
    for mut check in checks {
        table.valid_then.extend(std::mem::take(&mut check.valid).then(|| check.name.clone()));
        table.checks.push(check);
    }
    for mut key in keys {
        let taken = |name: &str| table.foreign_keys.iter().any(|known| known.name == name);
        let mut number = 0;
        while taken(&key.name) {
            number += 1;
            key.name = format!("inherited_fkey{number}");
        }
        table.valid_then.extend(std::mem::take(&mut key.valid).then(|| key.name.clone()));
        table.foreign_keys.push(key);
    }
    Ok(())
}

/// Detaches a partition, or schedules validation of its rows against a changed bound.
pub(crate) fn change_bound(table: &mut TableDef, detached: bool) {
    match detached {
        true => table.partition_of = None,
        false => table.valid_then.push(BOUND.to_owned()),
    }
}

/// `DETACH PARTITION`
pub(crate) fn detach(
    catalog: &CatalogSnapshot,
    table: &mut TableDef,
    parent: &QualifiedName,
) -> SqlResult<()> {
    let def = catalog.expect_table(parent)?;
    let parent = parent.local();
    if def.partitioning.is_none() {
        let message = format!("table \"{parent}\" is not partitioned");
        return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    if table.partition_of.as_ref().is_none_or(|of| of.parent != def.id) {
        let name = table.name.local();
        let message = format!("relation \"{name}\" is not a partition of relation \"{parent}\"");
        return Err(SqlError::new(SqlState::UNDEFINED_TABLE, message));
    }
    check_detachable(catalog, table)?;
    change_bound(table, true);
    Ok(())
}

fn switched_off(table: &TableDef, what: &str, command: &str) -> SqlError {
    let name = table.name.local();
    let message = format!("cannot {what} because triggers of table \"{name}\" are disabled");
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(command)
}

/// Refuses a new foreign key from or to a table that would not enforce it.
pub(crate) fn check_enforced(catalog: &CatalogSnapshot, table: &TableDef) -> SqlResult<()> {
    let partitions = catalog.table_by_id(table.id).map(|table| catalog.with_partitions(table));
    match partitions.iter().flatten().find(|table| table.rules.skips_foreign_keys) {
        Some(table) => {
            Err(switched_off(table, "add a foreign key", "Run ENABLE TRIGGER ALL first."))
        }
        None => Ok(()),
    }
}

/// Refuses to detach a partition that would still be an exception if it were attached again.
fn check_detachable(catalog: &CatalogSnapshot, table: &TableDef) -> SqlResult<()> {
    let triggers = catalog.ancestors(table).flat_map(|ancestor| &ancestor.rules.triggers);
    let excepted = triggers
        .flat_map(|trigger| &trigger.exceptions)
        .filter_map(|(id, _)| catalog.table_by_id(*id));
    for partition in excepted {
        if partition.id == table.id
            || catalog.ancestors(partition).any(|known| known.id == table.id)
        {
            let hint = "Enable its triggers as they are enabled for its parent.";
            return Err(switched_off(partition, "detach a partition", hint));
        }
    }
    Ok(())
}

/// Refuses to drop the only index with which a partition enforces a key of its parent.
pub(crate) fn refuse_drop(
    catalog: &CatalogSnapshot,
    table: &TableDef,
    index: &IndexDef,
) -> SqlResult<()> {
    let parent = table.partition_of.as_ref().and_then(|of| catalog.table_by_id(of.parent));
    let Some(parent) = parent else { return Ok(()) };
    let needs_it = |key: &IndexDef| {
        let enforcing = keys(table).filter(|index| enforces((table, index), (parent, key)));
        enforcing.map(|index| index.id).eq([index.id])
    };
    let Some(key) = keys(parent).find(|key| needs_it(key)) else { return Ok(()) };
    let name = index.name.local();
    let of = table.name.local();
    let key = key.name.local();
    Err(match index.constraint {
        true => SqlError::new(
            SqlState::INVALID_TABLE_DEFINITION,
            format!("cannot drop inherited constraint \"{name}\" of relation \"{of}\""),
        ),
        false => SqlError::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("cannot drop index {name} because index {key} requires it"),
        ),
    })
}
