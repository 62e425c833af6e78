//! Which views are automatically updatable, and which of their columns.

use std::ops::ControlFlow;
use std::sync::Arc;

use quorate_catalog::routines::RoutineKind;
use quorate_catalog::views::Reads;
use quorate_catalog::{CatalogSnapshot, TableDef};
use quorate_functions::aggregates;
use quorate_syntax::names::folded;
use quorate_syntax::{tree, walk};
use sqlparser::ast::{self, SelectItem, SetExpr};

use super::calls::returns_set;
use super::expr::{name_parts, unnested};
use super::parts::{Factor, Query, Select, TableItem};

/// The one relation that an automatically updatable view selects from.
#[derive(Debug)]
pub struct ViewBase {
    /// The table, or a view in the form of one.
    pub def: Arc<TableDef>,
    /// For each column of the view, the place of the column that it is.
    pub places: Vec<Option<usize>>,
    pub(super) select: Box<ast::Select>,
    pub(super) is_only: bool,
}

/// Breaks at a call that does not compute one value from one row.
fn check_call(catalog: &CatalogSnapshot, expr: &ast::Expr) -> ControlFlow<&'static str> {
    let ast::Expr::Function(call) = expr else { return ControlFlow::Continue(()) };
    let parts = name_parts(&call.name);
    let name = &parts[parts.len() - 1];
    let routine = catalog.stored_routine(&parts);
    let (folds, expands) = match routine {
        Some(def) => (def.kind == RoutineKind::Aggregate, def.returns_set),
        None => (aggregates::is_one(name) || !call.within_group.is_empty(), returns_set(name)),
    };
    match (call.over.is_some(), folds, expands) {
        (true, ..) => ControlFlow::Break("return window functions"),
        (_, true, _) => ControlFlow::Break("return aggregate functions"),
        (.., true) => ControlFlow::Break("return set-returning functions"),
        _ => ControlFlow::Continue(()),
    }
}

const NOT_SINGLE: &str = "that do not select from a single table or view";

/// The `SELECT` of a query, or the clause that is in the way.
fn plain_select(query: &ast::Query) -> Result<&ast::Select, &'static str> {
    let query = Query::of(query).map_err(|_| NOT_SINGLE)?;
    let written = match query.body {
        _ if query.with.is_some() => return Err("containing WITH"),
        _ if query.limit.is_some() || query.fetch.is_some() || query.offset.is_some() => {
            return Err("containing LIMIT or OFFSET");
        }
        SetExpr::Query(inner) => return plain_select(inner),
        SetExpr::Select(select) => select,
        SetExpr::SetOperation { op: _, set_quantifier: _, left: _, right: _ } => {
            return Err("containing UNION, INTERSECT, or EXCEPT");
        }
        _ => return Err(NOT_SINGLE),
    };
    let select = Select::of(written).map_err(|_| NOT_SINGLE)?;
    let is_grouped =
        !matches!(select.group_by, ast::GroupByExpr::Expressions(keys, _) if keys.is_empty());
    match select.distinct {
        Some(ast::Distinct::Distinct | ast::Distinct::On(_)) => Err("containing DISTINCT"),
        _ if is_grouped => Err("containing GROUP BY"),
        _ if select.having.is_some() || select.qualify.is_some() => Err("containing HAVING"),
        _ => Ok(written),
    }
}

/// The place of the column that an item of a select list is.
fn place_in(def: &TableDef, item: &SelectItem) -> Result<Option<usize>, &'static str> {
    let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, alias: _ }) = item
    else {
        return Err("that expand a row");
    };
    let name = match unnested(expr) {
        ast::Expr::Identifier(name) => Some(folded(name)),
        ast::Expr::CompoundIdentifier(parts) => parts.last().map(folded),
        _ => None,
    };
    Ok(name.and_then(|name| {
        def.columns.iter().position(|column| !column.hidden && column.name == name)
    }))
}

impl ViewBase {
    /// The base of the view with a resolved query.
    ///
    /// # Errors
    /// The sentence that says why the view is not automatically updatable.
    pub fn of(catalog: &CatalogSnapshot, sql: &str, reads: &Reads) -> Result<Self, String> {
        Self::found(catalog, sql, reads)
            .map_err(|why| format!("Views {why} are not automatically updatable."))
    }

    fn found(catalog: &CatalogSnapshot, sql: &str, reads: &Reads) -> Result<Self, String> {
        let query = tree::query(sql).map_err(|_| NOT_SINGLE)?;
        let select = plain_select(&query)?;
        let check = |expr: &ast::Expr| check_call(catalog, expr);
        let found = walk::outer_expressions(&select.projection, check).break_value();
        let in_order = || walk::outer_expressions(&query.order_by, check).break_value();
        if let Some(what) = found.or_else(in_order) {
            return Err(format!("that {what}"));
        }
        let [ast::TableWithJoins { relation, joins }] = &select.from[..] else {
            return Err(NOT_SINGLE.into());
        };
        let (Ok((Factor::Table(TableItem { name, is_only, sample }), alias)), []) =
            (Factor::of(relation), &joins[..])
        else {
            return Err(NOT_SINGLE.into());
        };
        if sample.is_some() {
            return Err("containing TABLESAMPLE".into());
        }
        // A query reads its `FROM` first, and a system table is not among its reads.
        let def = reads.first().and_then(|(id, _)| match catalog.view_by_id(*id) {
            Some(view) => Some(Arc::new(view.as_table())),
            None => catalog
                .table_by_id(*id)
                .filter(|table| table.materialized.is_none())
                .map(TableDef::readable),
        });
        let is_named = |def: &Arc<TableDef>| {
            name_parts(name).last().is_some_and(|last| last == def.name.local())
        };
        let def = def.filter(is_named).ok_or(NOT_SINGLE)?;
        let mut aliased = TableDef::clone(&def);
        let visible = aliased.columns.iter_mut().filter(|column| !column.hidden);
        for (column, name) in visible.zip(alias.iter().flat_map(|alias| &alias.columns)) {
            column.name = folded(name);
        }
        let places = select.projection.iter().map(|item| place_in(&aliased, item));
        let places = places.collect::<Result<_, _>>()?;
        Ok(Self { def, places, select: Box::new(select.clone()), is_only })
    }

    /// For each column of the view, whether it leads to a column of a table; `None` if a view on
    /// the way is not automatically updatable.
    pub fn writable(&self, catalog: &CatalogSnapshot) -> Option<Vec<bool>> {
        let below = match catalog.view_by_id(self.def.id) {
            Some(view) => Self::of(catalog, &view.sql, &view.reads).ok()?.writable(catalog)?,
            None => vec![true; self.def.columns.len()],
        };
        let leads =
            |place: &Option<usize>| place.is_some_and(|place| below.get(place) == Some(&true));
        Some(self.places.iter().map(leads).collect())
    }
}
