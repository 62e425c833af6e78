//! Definitions that PostgreSQL refuses, or that Quorate supports only in part.

use std::ops::ControlFlow;

use quorate_catalog::TableDef;
use quorate_catalog::expressions::texts::Role;
use quorate_catalog::expressions::{columns_of, parse, quoted};
use quorate_catalog::partitions::{Bound, Edge, Strategy};
use quorate_catalog::triggers::{Timing, TriggerDef};
use quorate_syntax::names::folded;
use quorate_syntax::walk;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::relations::Named;
use sqlparser::ast::Expr;

use super::bind::resulting_table;
use super::{Alteration, NewColumn, TableOp};
use crate::bind::Build;
use crate::indexes::{IndexOp, PartOf};
use crate::partitions::inherited;
use crate::statement::DdlOp;
use crate::triggers::{TriggerAction, TriggerOp};

/// The oid of the pseudo-type `record`.
const RECORD: u32 = 2249;

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message)
}

fn check_not_record(ty: PgType, what: &str) -> SqlResult<()> {
    if ty.oid() != RECORD {
        return Ok(());
    }
    Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, format!("{what} has pseudo-type record")))
}

impl DdlOp {
    /// Checks what a bound statement defines.
    ///
    /// # Errors
    /// Those of PostgreSQL, and `0A000`.
    pub fn check_definition(&self, build: &Build<'_>) -> SqlResult<()> {
        self.check_citext(build.catalog)?;
        match self {
            Self::Table(TableOp::Create { name, .. }) if build.catalog.is_taken(name) => Ok(()),
            Self::Table(TableOp::Create { columns, partitioning, partition_of, .. }) => {
                partition_of.iter().try_for_each(|of| check_edges(&of.1.bound))?;
                let generates = columns.iter().any(|column| column.generated.is_some());
                if (generates || partitioning.is_some())
                    && let Some(table) = resulting_table(self, build.catalog)?
                {
                    columns.iter().try_for_each(|column| check_generated(&table, column))?;
                    check_partition_key(&table, build)?;
                }
                Ok(())
            }
            Self::Table(TableOp::Alter { table, alterations, .. })
                if let Some(table) = build.catalog.table(table) =>
            {
                let adds_namesake = alterations.iter().any(|alteration| {
                    matches!(alteration, Alteration::AddColumn { column, .. }
                        if column.name == table.name.local())
                });
                alterations.iter().try_for_each(|alteration| match alteration {
                    Alteration::AddColumn { column, .. } if !adds_namesake => {
                        check_generated(table, column)
                    }
                    Alteration::Attach(parent, new)
                        if let Some(parent) = build.catalog.table(parent) =>
                    {
                        check_edges(&new.bound)?;
                        inherited::check_attached(build, table, parent)
                    }
                    _ => Ok(()),
                })
            }
            Self::Index(IndexOp::Create(new)) if !new.rebuilds => {
                new.parts.iter().try_for_each(|part| match &part.of {
                    PartOf::Expression(expression, name) if let Some(ty) = expression.ty => {
                        check_not_record(ty, &format!("column \"{name}\""))
                    }
                    _ => Ok(()),
                })
            }
            Self::Trigger(TriggerOp { table, action: TriggerAction::Create(new), .. })
                if let Some(table) = build.catalog.table(table) =>
            {
                check_condition(table, &new.def)
            }
            _ => Ok(()),
        }
    }
}

/// After `MINVALUE` or `MAXVALUE`, no other value of a bound matters.
fn check_edges(bound: &Bound) -> SqlResult<()> {
    let Bound::Range(from, to) = bound else { return Ok(()) };
    for pair in from.windows(2).chain(to.windows(2)).filter(|pair| pair[0] != pair[1]) {
        let word = match pair[0] {
            Edge::Min => "MINVALUE",
            Edge::Max => "MAXVALUE",
            Edge::Value(_) => continue,
        };
        let message = format!("every bound following {word} must also be {word}");
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    Ok(())
}

fn check_partition_key(table: &TableDef, build: &Build<'_>) -> SqlResult<()> {
    const NOT_IMMUTABLE: &str = "functions in partition key expression must be marked IMMUTABLE";
    let keys = table.partitioning.iter().flat_map(|by| &by.keys);
    for (key, number) in keys.zip(1..) {
        let columns = columns_of(key);
        let mut read = columns.iter().filter_map(|name| table.column_named(name));
        if let Some(column) = read.find(|column| column.generated.is_some()) {
            return Err(invalid("cannot use generated column in partition key")
                .with_detail(format!("Column \"{}\" is a generated column.", column.name)));
        }
        let mut read = columns.iter().filter_map(|name| table.column_named(name));
        if let Some(column) = read.find(|column| Named::is_within(column.ty)) {
            return Err(SqlError::unsupported(format_args!(
                "a partition key of type {}",
                column.ty
            ))
            .with_detail("Objects get other oids in a restore and in a copy of the database.")
            .with_hint("Store the object's name in a text column, and partition by that."));
        }
        let named = columns.iter().find(|name| quoted(name) == *key);
        if let Some(name) = named {
            table.column_named(name).map_or(Ok(()), |of| check_key_order(table, of.ty, build))?;
            continue;
        }
        let ty = build.type_of(table, (key, Role::PartitionKey.place()), NOT_IMMUTABLE)?;
        check_not_record(ty, &format!("partition key column {number}"))?;
        check_key_order(table, ty, build)?;
        if columns.is_empty() {
            return Err(invalid("cannot use constant expression as partition key"));
        }
    }
    Ok(())
}

/// The bounds of partitions are compared by their keys, and those of `jsonb` follow no locale.
fn check_key_order(table: &TableDef, ty: PgType, build: &Build<'_>) -> SqlResult<()> {
    let is_ranged = table.partitioning.as_ref().is_some_and(|by| by.strategy == Strategy::Range);
    if is_ranged && ty.has_jsonb() && build.catalog.default_order().is_some() {
        return Err(SqlError::unsupported("PARTITION BY RANGE of jsonb under a locale")
            .with_hint("Partition by a text or a number from the document."));
    }
    Ok(())
}

/// A generated column is part of the whole row, so it cannot be computed from that.
fn check_generated(table: &TableDef, column: &NewColumn) -> SqlResult<()> {
    let is_row = |name: &String| name == table.name.local() && table.column_named(name).is_none();
    match column.generated.iter().any(|sql| columns_of(sql).iter().any(is_row)) {
        true => Err(invalid("cannot use whole-row variable in column generation expression")),
        false => Ok(()),
    }
}

/// Generated columns have no values yet when the condition of a `BEFORE` trigger is tested.
fn check_condition(table: &TableDef, trigger: &TriggerDef) -> SqlResult<()> {
    let is_generated = |name: &str| table.column_named(name).is_some_and(|c| c.generated.is_some());
    let generates = table.visible_columns().any(|column| column.generated.is_some());
    let condition = trigger.condition.as_ref();
    let Some(sql) = condition.filter(|_| generates && trigger.timing == Timing::Before) else {
        return Ok(());
    };
    let mut takes_fields = false;
    let found = walk::expressions(&parse(sql)?, |part| {
        takes_fields |= matches!(part, Expr::CompoundFieldAccess { .. });
        let reads = match part {
            Expr::Identifier(name) => !takes_fields && folded(name) == "new",
            Expr::CompoundIdentifier(parts) if let [row, column, ..] = &parts[..] => {
                folded(row) == "new" && is_generated(&folded(column))
            }
            Expr::QualifiedWildcard(name, _) => {
                name.0[0].as_ident().is_some_and(|row| folded(row) == "new")
            }
            _ => false,
        };
        if reads { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    match found.is_break() {
        true => {
            Err(invalid("BEFORE trigger's WHEN condition cannot reference NEW generated columns"))
        }
        false => Ok(()),
    }
}
