//! Checks the rows of a table against new constraints.

use std::sync::Arc;

use quorate_catalog::bounds::{BOUND, Bound};
use quorate_catalog::defs::{ForeignKeyDef, PartitionOf};
use quorate_catalog::expressions::quoted;
use quorate_catalog::foreign_keys::referring;
use quorate_catalog::key_types::KeyTypes;
use quorate_catalog::kv::KvTxn;
use quorate_catalog::{CatalogSnapshot, TableDef};
use quorate_rows::write::unique;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name;

use crate::plan::{ExecContext, Execution, Planner, Settings};
use crate::session::SessionValues;

impl Planner {
    /// Looks whether the rows of a table agree with what a newer definition of it demands.
    ///
    /// # Errors
    /// `23502` or `23514` if one does not.
    pub async fn look_at_rows(
        &self,
        table: &Arc<TableDef>,
        catalog: &Arc<CatalogSnapshot>,
        txn: Arc<dyn KvTxn>,
    ) -> SqlResult<()> {
        // The rows of a table that is copied are looked at as they are.
        let copied = table.is_copied();
        let columns = table.not_null_then.iter().filter_map(|id| table.column(*id));
        let not_null = columns.map(|column| {
            let condition = format!("{} IS NOT NULL", quoted(&column.name));
            (condition, not_null_violation(table, &column.name))
        });
        let checks = table.checks.iter().filter(|check| table.valid_then.contains(&check.name));
        let checks = checks.filter(|_| !copied);
        let checks = checks.map(|check| (check.sql.clone(), check_violation(table, &check.name)));
        let keys = table.foreign_keys.iter().filter(|key| table.valid_then.contains(&key.name));
        let keys = keys.map(|key| (table, key)).chain(converted_keys(table, catalog));
        let keys = keys.filter_map(|(child, key)| orphans(child, key, catalog));
        let name = full_name::sql(&table.name);
        let attached = table.valid_then.iter().any(|name| name == BOUND);
        let bound = attached.then(|| catalog.partition_condition(table)).flatten();
        let bound = bound.map(|condition| (condition, bound_violation(table)));
        let own = not_null.chain(checks).chain(bound).map(|(condition, error)| {
            (format!("SELECT 1 FROM {name} WHERE NOT ({condition}) LIMIT 1"), error)
        });
        for (sql, error) in own.chain(keys).chain(unique::duplicates(table)).collect::<Vec<_>>() {
            let statement = quorate_bind::parse_generated(&sql)?.remove(0);
            let plan = self.prepare(&statement, catalog, &Settings::default(), &[])?;
            let context = ExecContext {
                txn: Arc::clone(&txn),
                params: vec![],
                session: Arc::new(SessionValues {
                    names: Some((Arc::clone(catalog), Settings::default().path)),
                    ..SessionValues::default()
                }),
                catalog: Arc::clone(catalog),
            };
            let Execution::Rows(mut rows) = plan.execute(context, &statement.lifted).await? else {
                return Err(SqlError::internal("a SELECT gives rows"));
            };
            if rows.next().await? {
                return Err(error);
            }
        }
        Ok(())
    }
}

/// The valid foreign keys, each with its table, that have a rewritten column of `table` at either
/// end. A conversion may change a value or the way in which it is compared.
fn converted_keys<'c>(
    table: &'c Arc<TableDef>,
    catalog: &'c CatalogSnapshot,
) -> impl Iterator<Item = (&'c Arc<TableDef>, &'c ForeignKeyDef)> {
    let outgoing = table.foreign_keys.iter().map(move |key| (table, key, &key.columns));
    let incoming = referring(catalog, table.id);
    let incoming = incoming.map(|(child, key)| (child, key, &key.parent_columns));
    outgoing.chain(incoming).filter_map(|(child, key, columns)| {
        let is_converted = table.fills.iter().any(|(column, _)| columns.contains(column));
        (key.valid && is_converted).then_some((child, key))
    })
}

/// The query for rows that refer to none, and the error if there is one.
fn orphans(
    table: &TableDef,
    key: &ForeignKeyDef,
    catalog: &CatalogSnapshot,
) -> Option<(String, SqlError)> {
    let parent = catalog.table_by_id(key.parent)?;
    let name = |table: &TableDef, id| Some(quoted(&table.column(id)?.name));
    let (mut given, mut equal) = (Vec::new(), Vec::new());
    let pairs = key.columns.iter().zip(&key.parent_columns);
    for ((referencing, referenced), types) in pairs.zip(KeyTypes::of(key, table, parent).ok()?) {
        let (referencing, referenced) = (name(table, *referencing)?, name(parent, *referenced)?);
        given.push(format!("c.{referencing} IS NOT NULL"));
        equal.push(match types.crosses_kinds() {
            true => format!("p.{referenced} = CAST(c.{referencing} AS {})", types.common),
            false => format!("p.{referenced} = c.{referencing}"),
        });
    }
    let sql = format!(
        "SELECT 1 FROM {} AS c WHERE ({}) AND NOT EXISTS (SELECT 1 FROM {} AS p WHERE {}) LIMIT 1",
        full_name::sql(&table.name),
        // With `MATCH FULL` a key of which a part is NULL refers to none.
        given.join(if key.full { " OR " } else { " AND " }),
        full_name::sql(&parent.name),
        equal.join(" AND ")
    );
    let message = format!(
        "insert or update on table \"{}\" violates foreign key constraint \"{}\"",
        table.name, key.name
    );
    let error = SqlError::new(SqlState::FOREIGN_KEY_VIOLATION, message)
        .with_detail(format!("A row refers to none in table \"{}\".", parent.name));
    Some((sql, error.on_table(&table.name).on_constraint(&key.name)))
}

fn not_null_violation(table: &TableDef, column: &str) -> SqlError {
    let message =
        format!("column \"{column}\" of relation \"{}\" contains null values", table.name);
    SqlError::new(SqlState::NOT_NULL_VIOLATION, message).on_table(&table.name).on_column(column)
}

fn bound_violation(table: &TableDef) -> SqlError {
    let (name, of) = (full_name::local(&table.name), table.partition_of.as_ref());
    let message = match of {
        Some(PartitionOf { bound: Bound::Default, .. }) => format!(
            "updated partition constraint for default partition \"{name}\" would be violated by \
             some row"
        ),
        _ => format!("partition constraint of relation \"{name}\" is violated by some row"),
    };
    SqlError::new(SqlState::CHECK_VIOLATION, message).on_table(name)
}

fn check_violation(table: &TableDef, check: &str) -> SqlError {
    let message = format!(
        "check constraint \"{check}\" of relation \"{}\" is violated by some row",
        table.name
    );
    SqlError::new(SqlState::CHECK_VIOLATION, message).on_table(&table.name).on_constraint(check)
}
