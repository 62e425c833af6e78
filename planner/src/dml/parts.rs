//! The computed parts of indexes as the conditions of queries have them, by which rows are found.

use std::slice::from_ref;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, ExprSchemable as _, LogicalPlan};
use quorate_batch::error::OrSql as _;
use quorate_batch::exec::access::Parts;
use quorate_batch::exec::ways::unqualified;
use quorate_catalog::{CatalogSnapshot, TableDef};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::{FormatSettings, style};

use super::derived::over_rows;
use crate::plan::build::Build;
use crate::plan::engine::Engine;

/// The parts of a table's indexes that mean in this session what they meant in the session that
/// wrote the entries.
pub fn as_read(catalog: &Arc<CatalogSnapshot>, database: &str, table: &TableDef) -> Parts {
    let parts = table.computed.iter().filter_map(|part| {
        let mut build = Build::new(Engine::shared(), catalog, database);
        let expr = as_condition(&mut build, table, part.generated.as_ref()?).ok()?;
        Some((part.id, expr))
    });
    parts.collect()
}

/// An expression over the columns of a table, as it stands in an optimized plan.
///
/// # Errors
/// What is wrong with it; `0A000` if it depends on settings that this session has changed.
pub fn as_condition(build: &mut Build<'_>, table: &TableDef, sql: &str) -> SqlResult<Expr> {
    let plan = over_rows(build, table, from_ref(&sql.to_owned()))?;
    let LogicalPlan::Projection(list) = build.engine.optimize(plan)? else {
        return Err(SqlError::internal("a select list is expected"));
    };
    let expr = unqualified(list.expr[0].clone().unalias()).or_sql()?;
    let fields = table.visible_columns().map(|column| column.ty.field(&column.name, true));
    let schema = DFSchema::try_from(Schema::new(fields.collect::<Vec<_>>())).or_sql()?;
    if style::current() != FormatSettings::default() && depends_on_style(&expr, &schema)? {
        return Err(SqlError::unsupported("an expression that depends on the session"));
    }
    Ok(expr)
}

/// Whether settings of a session may change the value: those that say what values look like.
fn depends_on_style(expr: &Expr, schema: &DFSchema) -> SqlResult<bool> {
    let mut found = false;
    expr.apply(|part| {
        found |= !matches!(
            part.get_type(schema)?,
            DataType::Boolean
                | DataType::Int16
                | DataType::Int32
                | DataType::Int64
                | DataType::UInt32
                | DataType::Decimal128(..)
                | DataType::LargeBinary
                | DataType::Utf8
                | DataType::LargeUtf8
                | DataType::Utf8View
                | DataType::FixedSizeBinary(_)
                | DataType::Null
        );
        Ok(TreeNodeRecursion::Continue)
    })
    .or_sql()?;
    Ok(found)
}
