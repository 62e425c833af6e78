//! Checks the rows of a table against constraints.

use std::sync::Arc;

pub use quorate_bind::Violation;
use quorate_catalog::kv::KvTxn;
use quorate_catalog::partitions::{BOUND, Bound, PartitionOf};
use quorate_catalog::roles::On;
use quorate_catalog::roles::privileges::{Need, check_needs};
use quorate_catalog::tables::ForeignKeyDef;
use quorate_catalog::tables::foreign_keys::referring;
use quorate_catalog::{CatalogSnapshot, ObjectId, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::identifier_sql;
use quorate_types::{FormatSettings, text};

use crate::plan::{ExecContext, Execution, Planner};
use crate::session::SessionValues;

impl Planner {
    /// Looks whether the rows of a table agree with what a newer definition of it demands.
    ///
    /// # Errors
    /// `23502` or `23514` if one does not; `42501` if `author` may not execute a function.
    pub async fn look_at_rows(
        &self,
        table: &Arc<TableDef>,
        catalog: &Arc<CatalogSnapshot>,
        txn: Arc<dyn KvTxn>,
        (author, style): (ObjectId, FormatSettings),
    ) -> SqlResult<()> {
        for (table, sought, error) in new_constraints(table, catalog) {
            let table = catalog.table_by_id(table.id).unwrap_or(table);
            if let Violation::Check(_) | Violation::Bound = sought {
                let mut needs = self.violation(table, (sought, 1), catalog, style)?.demands.needs;
                needs.retain(Need::is_call);
                check_needs(catalog, author, &needs)?;
            }
            // The key of a bound is the parent's code, and a domain's check is its author's.
            // Neither must gain a partition's rights.
            let owner = catalog.access().owner(On::Object(table.id));
            let would_gain = matches!(sought, Violation::Check(_) | Violation::Bound)
                && !catalog.access().has_rights_of(author, owner);
            let how = (if would_gain { author } else { owner }, style);
            if self.violating(table, (sought, 1), (catalog, &txn), how).await?.next().await? {
                return Err(error);
            }
        }
        Ok(())
    }

    /// The keys, such as `(a, b)=(1, 2)`, of up to `most` rows with a violation. If nothing names
    /// such rows, one `None` stands for all.
    ///
    /// # Errors
    /// Any error of a query.
    pub async fn violations(
        &self,
        (table, sought): (&Arc<TableDef>, Violation<'_>),
        catalog: &Arc<CatalogSnapshot>,
        txn: Arc<dyn KvTxn>,
        most: usize,
    ) -> SqlResult<Vec<Option<String>>> {
        let most = i32::try_from(most).unwrap_or(i32::MAX);
        let how = (catalog.access().owner(On::Object(table.id)), FormatSettings::default());
        let mut rows = self.violating(table, (sought, most), (catalog, &txn), how).await?;
        let columns =
            Vec::from_iter(sought.columns(table).iter().filter_map(|id| table.column(*id)));
        if columns.is_empty() {
            return Ok(Vec::from_iter(rows.next().await?.then_some(None)));
        }
        let names = Vec::from_iter(columns.iter().map(|column| identifier_sql(&column.name)));
        let mut keys = Vec::new();
        while rows.next().await? {
            let mut values = Vec::new();
            for (value, column) in rows.values().zip(&columns) {
                values.push(text::to_text(value, column.ty)?.unwrap_or_else(|| "null".into()));
            }
            keys.push(Some(format!("({})=({})", names.join(", "), values.join(", "))));
        }
        Ok(keys)
    }

    /// Runs the query for a violation with the rights of a role.
    async fn violating(
        &self,
        table: &Arc<TableDef>,
        sought: (Violation<'_>, i32),
        (catalog, txn): (&Arc<CatalogSnapshot>, &Arc<dyn KvTxn>),
        (role, style): (ObjectId, FormatSettings),
    ) -> SqlResult<quorate_rows::Rows> {
        let plan = Arc::new(self.violation(table, sought, catalog, style)?);
        let context = ExecContext {
            txn: Arc::clone(txn),
            params: vec![],
            nesting: quorate_rows::Nesting { is_read_only: true, ..Default::default() },
            session: Arc::new(SessionValues {
                style,
                ..SessionValues::in_background(catalog, role)
            }),
            catalog: Arc::clone(catalog),
        };
        match plan.execute(context, &[]).await? {
            Execution::Rows(rows) => Ok(rows),
            _ => Err(SqlError::internal("a SELECT gives rows")),
        }
    }
}

/// What the rows of a table, or those that refer to it, must be checked for, each with its error.
fn new_constraints<'c>(
    table: &'c Arc<TableDef>,
    catalog: &'c CatalogSnapshot,
) -> Vec<(&'c Arc<TableDef>, Violation<'c>, SqlError)> {
    let is_new = |name: &str| table.valid_then.iter().any(|new| new == name);
    let mut all = Vec::new();
    for column in table.not_null_then.iter().filter_map(|id| table.column(*id)) {
        all.push((table, Violation::Null(column.id), not_null_violation(table, &column.name)));
    }
    // A copy checks each row as it writes it.
    for check in table.checks.iter().filter(|check| is_new(&check.name) && !table.is_copied()) {
        all.push((table, Violation::Check(&check.sql), check_violation(table, &check.name)));
    }
    if is_new(BOUND) {
        all.push((table, Violation::Bound, bound_violation(table)));
    }
    let keys = table.foreign_keys.iter().filter(|key| is_new(&key.name)).map(|key| (table, key));
    for (child, key) in keys.chain(converted_keys(table, catalog)) {
        let Some(parent) = catalog.table_by_id(key.parent) else { continue };
        all.push((child, Violation::Orphan(key), foreign_key_violation(child, key, parent)));
    }
    // The index of a deferrable key accepts equal values.
    let excluding = table.indexes.iter().filter(|index| index.searched_exclusion().is_some());
    for index in excluding.filter(|index| index.is_being_built()) {
        all.push((table, Violation::Conflict(index), index.cannot_exclude()));
    }
    let deferrable =
        table.indexes.iter().filter(|index| index.deferred.is_some() && index.exclusion.is_none());
    for index in deferrable.filter(|index| index.is_being_built() || table.is_copied()) {
        let message = format!("could not create unique index \"{}\"", index.name);
        let error = SqlError::new(SqlState::UNIQUE_VIOLATION, message);
        all.push((table, Violation::Duplicate(index), error));
    }
    all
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

fn foreign_key_violation(table: &TableDef, key: &ForeignKeyDef, parent: &TableDef) -> SqlError {
    let message = format!(
        "insert or update on table \"{}\" violates foreign key constraint \"{}\"",
        table.name, key.name
    );
    let error = SqlError::new(SqlState::FOREIGN_KEY_VIOLATION, message)
        .with_detail(format!("A row refers to none in table \"{}\".", parent.name));
    error.on_table(&table.name).on_constraint(&key.name)
}

fn not_null_violation(table: &TableDef, column: &str) -> SqlError {
    let message =
        format!("column \"{column}\" of relation \"{}\" contains null values", table.name);
    SqlError::new(SqlState::NOT_NULL_VIOLATION, message).on_table(&table.name).on_column(column)
}

fn bound_violation(table: &TableDef) -> SqlError {
    let name = table.name.local();
    let of = table.partition_of.as_ref();
    let message = match of {
        Some(PartitionOf { bound: Bound::Default, .. }) => format!(
            "updated partition constraint for default partition \"{name}\" would be violated by \
             some row"
        ),
        _ => format!("partition constraint of relation \"{name}\" is violated by some row"),
    };
    SqlError::new(SqlState::CHECK_VIOLATION, message).on_table(&table.name)
}

fn check_violation(table: &TableDef, check: &str) -> SqlError {
    let message = format!(
        "check constraint \"{check}\" of relation \"{}\" is violated by some row",
        table.name
    );
    SqlError::new(SqlState::CHECK_VIOLATION, message).on_table(&table.name).on_constraint(check)
}
