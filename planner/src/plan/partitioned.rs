//! A partitioned table in a query: all rows of its partitions.

use std::sync::Arc;

use quorate_catalog::defs::ViewDef;
use quorate_catalog::expressions::quoted;
use quorate_catalog::{CatalogSnapshot, ColumnDef, TableDef};
use quorate_types::error::SqlResult;
use quorate_types::full_name::sql_with_schema;
use sqlparser::ast::Query;

use super::views::query_of;

/// Names of columns, as SQL.
pub(super) fn listed<'a>(columns: impl Iterator<Item = &'a ColumnDef>) -> String {
    columns.map(|column| quoted(&column.name)).collect::<Vec<_>>().join(", ")
}

/// A partitioned table as the query of all its rows.
pub(super) fn as_query(
    table: &TableDef,
    catalog: &CatalogSnapshot,
) -> SqlResult<(Arc<ViewDef>, Query)> {
    let list = listed(table.visible_columns());
    let rows = catalog.partitions(table.id);
    let rows = rows.map(|partition| {
        format!("SELECT {list}, tableoid FROM {}", sql_with_schema(&partition.name))
    });
    let mut rows: Vec<String> = rows.collect();
    if rows.is_empty() {
        let null =
            |column: &ColumnDef| format!("CAST(NULL AS {}) AS {}", column.ty, quoted(&column.name));
        let nulls: Vec<String> = table.visible_columns().map(null).collect();
        rows.push(format!(
            "SELECT {}, CAST(NULL AS oid) AS tableoid WHERE false",
            nulls.join(", ")
        ));
    }
    let sql = rows.join(" UNION ALL ");
    let query = query_of(&sql, catalog)?;
    let columns = table.visible_columns().cloned().collect();
    let (id, name) = (table.id, table.name.clone());
    let view = ViewDef::of(id, name, columns, sql, vec![]);
    Ok((Arc::new(view), query))
}
