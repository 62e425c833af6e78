//! Planning of INSERT, UPDATE and DELETE, by turning each into a SELECT.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::datatypes::Schema;
use datafusion::common::{Column, DFSchema, ScalarValue};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Union, Values};
use quorate_batch::error::OrSql as _;
use quorate_catalog::expressions;
use quorate_syntax::tokens::parser_error;
use sqlparser::ast::{self, SetExpr};
use sqlparser::parser::Parser;

use super::conflict::{self, Conflict};
use super::foreign::References;
use super::returning::Clause;
use super::{DmlKind, DmlPlan, Target, checks, derived, parts};
use crate::parse::Overriding;
use crate::parse::query_of_row;
use crate::plan::build::{Build, OWN_TABLE, Scope, parameter_index};
use crate::plan::meaning as semantics;
use quorate_batch::exec::values::{Rows, ValuesTable};
use quorate_batch::table::KvTable;
pub use quorate_catalog::expressions::quoted;
use quorate_catalog::{ColumnDef, TableDef};
use quorate_functions::session::{CURRVAL, LASTVAL, NEXTVAL, SETVAL};
use quorate_syntax::dialect::Postgres;
use quorate_syntax::names::folded;
use quorate_syntax::print::ToSql;
use quorate_syntax::walk::{self, has_query};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::{PUBLIC, local};
use quorate_types::{PgType, Simple};

/// Parses SQL that this module wrote.
pub fn parse_own(sql: &str) -> SqlResult<ast::Statement> {
    let mut parsed = Parser::parse_sql(&Postgres, sql).map_err(parser_error)?;
    match (parsed.pop(), parsed.is_empty()) {
        (Some(mut statement), true) => {
            crate::parse::rewrite::calls_again(&mut statement);
            Ok(statement)
        }
        _ => Err(SqlError::internal(format!("not one statement: {sql}"))),
    }
}

/// The SQL of a column's default. It finds its sequence wherever the session looks for names.
fn default_sql(column: &ColumnDef) -> SqlResult<String> {
    let Some(default) = &column.default else { return Ok(String::from("NULL")) };
    let mut expr = expressions::parse(&default.sql)?;
    expressions::rename_sequences(&mut expr, |text| {
        let mut parser = Parser::new(&Postgres).try_with_sql(text).ok()?;
        let name = parser.parse_object_name(false).ok()?;
        (name.0.len() == 1).then(|| format!("{PUBLIC}.{text}"))
    });
    Ok(expr.to_sql())
}

fn is_overridden(column: &ColumnDef, overriding: Overriding) -> bool {
    column.identity.is_some() && overriding == Overriding::User
}

fn is_default(expr: &ast::Expr) -> bool {
    matches!(expr, ast::Expr::Identifier(name)
        if name.quote_style.is_none() && name.value.eq_ignore_ascii_case("default"))
}

fn visible_column(table: &TableDef, name: &str) -> SqlResult<usize> {
    table.columns.iter().position(|c| !c.hidden && c.name == name).ok_or_else(|| {
        let message = format!("column \"{name}\" of relation \"{}\" does not exist", table.name);
        SqlError::new(SqlState::UNDEFINED_COLUMN, message)
    })
}

fn no_repeats(table: &TableDef, places: &[usize], update: bool) -> SqlResult<()> {
    for (i, place) in places.iter().enumerate() {
        if places[..i].contains(place) {
            let name = &table.columns[*place].name;
            if update {
                let message = format!("multiple assignments to same column \"{name}\"");
                return Err(SqlError::syntax(message));
            }
            let message = format!("column \"{name}\" specified more than once");
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
    }
    Ok(())
}

/// Whether a column always gets a value of its own.
fn gets_its_own(column: &ColumnDef, overriding: Overriding) -> bool {
    column.generated.is_some()
        || (column.identity == Some(true) && overriding != Overriding::System)
}

/// `428C9` for a value of a column that always gets its own.
fn generated(column: &ColumnDef, what: &str) -> SqlError {
    let name = &column.name;
    let error = SqlError::new(SqlState::GENERATED_ALWAYS, format!("cannot {what} \"{name}\""));
    if column.generated.is_some() {
        return error.with_detail(format!("Column \"{name}\" is a generated column."));
    }
    let detail = format!("Column \"{name}\" is an identity column defined as GENERATED ALWAYS.");
    error.with_detail(detail).with_hint("Use OVERRIDING SYSTEM VALUE to override.")
}

/// The rows that an INSERT adds, with all columns of the table.
pub fn rows_of_insert(
    build: &mut Build<'_>,
    insert: &mut ast::Insert,
    table: &Arc<TableDef>,
) -> SqlResult<LogicalPlan> {
    if insert.overwrite || insert.partitioned.is_some() || insert.replace_into {
        return Err(SqlError::unsupported("this form of INSERT"));
    }
    let mut places = Vec::new();
    for column in &insert.columns {
        places.push(visible_column(table, &last_name(column))?);
    }
    let named = !places.is_empty();
    if !named {
        places = (0..table.columns.len()).filter(|i| !table.columns[*i].hidden).collect();
    }
    no_repeats(table, &places, false)?;
    let source = insert_source(build, table, &mut places, named, insert.source.take())?;
    insert_projection(build, table, &places, source)
}

/// Plans an INSERT.
pub fn insert(build: &mut Build<'_>, mut insert: ast::Insert) -> SqlResult<DmlPlan> {
    let ast::TableObject::TableName(name) = &insert.table else {
        return Err(SqlError::unsupported("INSERT into a function"));
    };
    let table = build.target(name)?;
    let alias = match &insert.table_alias {
        Some(alias) => folded(&alias.alias),
        None => local(&table.name).to_owned(),
    };
    let plan = rows_of_insert(build, &mut insert, &table)?;
    let source = build.template(plan)?;
    let checks = checks::plan(build, &table)?;
    let derived = derived::plan(build, &table)?;
    let returning =
        Clause::new(build, (&table, &alias), insert.returning, "")?.plan(build, &source)?;
    let conflict = conflict::plan(build, &table, &alias, insert.on)?;
    let (kind, assigned) = (DmlKind::Insert, vec![]);
    let changed = match &conflict {
        Conflict::Update(update) => update.assigned.as_slice(),
        _ => &[],
    };
    let references = References::of(build.catalog, &table, kind, changed);
    let table = Target::new(table)?;
    Ok(DmlPlan { table, kind, source, assigned, references, checks, derived, returning, conflict })
}

/// Plans an INSERT of rows that are given when it runs; the places of their columns.
pub fn copied_rows(
    build: &mut Build<'_>,
    name: &str,
    columns: &[String],
    condition: Option<&str>,
) -> SqlResult<(DmlPlan, Vec<usize>)> {
    let table = build.target(&ast::ObjectName::from(vec![ast::Ident::with_quote('"', name)]))?;
    let own = |i: &usize| !table.columns[*i].hidden && table.columns[*i].generated.is_none();
    let places: Vec<usize> = match columns {
        [] => (0..table.columns.len()).filter(own).collect(),
        names => names.iter().map(|name| visible_column(&table, name)).collect::<SqlResult<_>>()?,
    };
    no_repeats(&table, &places, false)?;
    if let Some(place) = places.iter().find(|place| !own(place)) {
        let message = format!("column \"{}\" is a generated column", table.columns[*place].name);
        return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
            .with_detail("Generated columns cannot be used in COPY."));
    }
    let fields = places.iter().map(|place| {
        let column = &table.columns[*place];
        column.ty.without_modifier().field(&column.name, true)
    });
    let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    let rows = ValuesTable { schema, rows: Rows::Input(None) };
    let mut sql = format!("SELECT * FROM {OWN_TABLE} AS {}", quoted(local(&table.name)));
    if let Some(condition) = condition {
        sql.push_str(&format!(" WHERE {condition}"));
    }
    let source =
        build.logical(query_of_row(&sql, "COPY FROM WHERE condition")?, Scope::of(rows))?;
    let plan = insert_projection(build, &table, &places, source)?;
    let source = build.template(plan)?;
    let (kind, assigned) = (DmlKind::Insert, vec![]);
    let plan = DmlPlan {
        checks: checks::plan(build, &table)?,
        derived: derived::plan(build, &table)?,
        references: References::of(build.catalog, &table, kind, &[]),
        returning: None,
        conflict: Conflict::Fail,
        table: Target::new(table)?,
        kind,
        source,
        assigned,
    };
    Ok((plan, places))
}

fn last_name(name: &ast::ObjectName) -> String {
    name.0.last().and_then(|part| part.as_ident()).map(folded).unwrap_or_default()
}

/// The rows an INSERT gives, before they are brought to the columns' types.
fn insert_source(
    build: &mut Build<'_>,
    table: &Arc<TableDef>,
    places: &mut Vec<usize>,
    named: bool,
    source: Option<Box<ast::Query>>,
) -> SqlResult<LogicalPlan> {
    let Some(mut query) = source else {
        places.clear();
        return LogicalPlanBuilder::empty(true).build().or_sql();
    };
    if let SetExpr::Values(values) = query.body.as_mut()
        && query.order_by.is_none()
        && query.limit_clause.is_none()
    {
        let width = values.rows.first().map_or(0, |row| row.len());
        if values.rows.iter().any(|row| row.len() != width) {
            return Err(SqlError::syntax("VALUES lists must all be the same length"));
        }
        check_width(width, places, named)?;
        let mut rows = Vec::with_capacity(values.rows.len());
        for row in std::mem::take(&mut values.rows) {
            let mut cells = row.content;
            for (expr, place) in cells.iter_mut().zip(places.iter()) {
                let column = &table.columns[*place];
                if is_default(expr) || is_overridden(column, build.overriding) {
                    *expr = parse_expr(&default_sql(column)?)?;
                } else if gets_its_own(column, build.overriding) {
                    return Err(generated(column, "insert a non-DEFAULT value into column"));
                }
                float_text(expr, column.ty);
                build.expect(expr, column.ty);
            }
            rows.push(cells);
        }
        return match rows.iter().flatten().any(|cell| has_query(cell) || asks_sequence(cell)) {
            true => rows_with_queries(build, table, places, rows, query.with),
            false => rows_of_values(build, table, places, rows),
        };
    }
    if let SetExpr::Select(select) = query.body.as_ref() {
        for (item, place) in select.projection.iter().zip(places.iter()) {
            if let ast::SelectItem::UnnamedExpr(expr)
            | ast::SelectItem::ExprWithAlias { expr, .. } = item
            {
                build.expect(expr, table.columns[*place].ty);
            }
        }
    }
    let plan = build.logical(ast::Statement::Query(query), Scope::default())?;
    check_width(plan.schema().fields().len(), places, named)?;
    if places.iter().any(|place| is_overridden(&table.columns[*place], build.overriding)) {
        return Err(SqlError::unsupported("OVERRIDING USER VALUE of a query"));
    }
    let always = |place: &&usize| gets_its_own(&table.columns[**place], build.overriding);
    if let Some(place) = places.iter().find(always) {
        let what = "insert a non-DEFAULT value into column";
        return Err(generated(&table.columns[*place], what));
    }
    untyped_as_columns(plan, table, places)
}

/// Bare strings and NULLs in a select list take the types of the columns they go to.
fn untyped_as_columns(
    plan: LogicalPlan,
    table: &TableDef,
    places: &[usize],
) -> SqlResult<LogicalPlan> {
    let types = places.iter().map(|place| table.columns[*place].ty).enumerate();
    let types: Vec<Option<PgType>> =
        types.map(|(i, ty)| semantics::open(&plan, i).map(|_| ty)).collect();
    if types.iter().all(Option::is_none) { Ok(plan) } else { semantics::settle(plan, &types) }
}

/// Cells that are planned together. DataFusion compares each with all the others, and each piece
/// takes time for all parameters of the statement.
fn cells_max(parameters: usize) -> usize {
    64 + 2 * parameters.isqrt()
}

/// Rows of VALUES, each cell brought to the type of its column by itself. DataFusion is shown them
/// as the select list of one row: it would have the cells of a column agree.
fn rows_of_values(
    build: &mut Build<'_>,
    table: &TableDef,
    places: &[usize],
    rows: Vec<Vec<ast::Expr>>,
) -> SqlResult<LogicalPlan> {
    let width = places.len().max(1);
    let mut values: Vec<Vec<Expr>> = Vec::with_capacity(rows.len());
    let mut rows = rows.into_iter().peekable();
    while rows.peek().is_some() {
        let some = rows
            .by_ref()
            .take((cells_max(build.params.len()) / width).max(1))
            .flatten()
            .enumerate();
        let alias = |i: usize| ast::Ident::with_quote('"', format!("column{i}"));
        let list = some.map(|(i, expr)| ast::SelectItem::ExprWithAlias { expr, alias: alias(i) });
        let plan = build.logical(select_of(list.collect())?, Scope::default())?;
        let LogicalPlan::Projection(projection) = plan else {
            return Err(SqlError::unsupported("an aggregate or window function in VALUES"));
        };
        for (i, expr) in projection.expr.into_iter().enumerate() {
            if i % width == 0 {
                values.push(Vec::with_capacity(width));
            }
            let cell = semantics::assigned_cell(expr.unalias(), &table.columns[places[i % width]])?;
            values.last_mut().expect("a row was begun").push(cell);
        }
    }
    let fields = places
        .iter()
        .enumerate()
        .map(|(i, place)| table.columns[*place].ty.field(format!("column{}", i + 1), true));
    let schema = DFSchema::try_from(Schema::new(fields.collect::<Vec<_>>())).or_sql()?;
    Ok(LogicalPlan::Values(Values { schema: Arc::new(schema), values }))
}

/// A query of nothing but its select list.
fn select_of(list: Vec<ast::SelectItem>) -> SqlResult<ast::Statement> {
    let mut statement = parse_own("SELECT 1")?;
    if let ast::Statement::Query(query) = &mut statement
        && let SetExpr::Select(select) = query.body.as_mut()
    {
        select.projection = list;
    }
    Ok(statement)
}

/// The same with subqueries, which DataFusion runs after VALUES: each row is a query.
fn rows_with_queries(
    build: &mut Build<'_>,
    table: &TableDef,
    places: &[usize],
    rows: Vec<Vec<ast::Expr>>,
    with: Option<ast::With>,
) -> SqlResult<LogicalPlan> {
    let mut parts = Vec::with_capacity(rows.len());
    for row in rows {
        let list = row.into_iter().map(ast::SelectItem::UnnamedExpr).collect();
        let mut statement = select_of(list)?;
        if let ast::Statement::Query(query) = &mut statement {
            query.with.clone_from(&with);
        }
        let plan = build.logical(statement, Scope::default())?;
        let plan = build.engine.analyze(untyped_as_columns(plan, table, places)?)?;
        let schema = Arc::clone(plan.schema());
        let exprs = places.iter().enumerate().map(|(i, place)| {
            let column = Expr::Column(Column::from(schema.qualified_field(i)));
            let from = PgType::of_field(schema.field(i))?;
            let value = semantics::assignment_cast(column, &from, &table.columns[*place])?;
            Ok(value.alias(format!("column{}", i + 1)))
        });
        let exprs = exprs.collect::<SqlResult<Vec<_>>>()?;
        parts.push(Arc::new(
            LogicalPlanBuilder::from(plan).project(exprs).or_sql()?.build().or_sql()?,
        ));
    }
    match parts.len() {
        1 => Ok(parts.pop().map(Arc::unwrap_or_clone).expect("there is one")),
        _ => Ok(LogicalPlan::Union(Union::try_new(parts).or_sql()?)),
    }
}

/// A number with an exponent is read by a float column as it stands.
fn float_text(expr: &mut ast::Expr, ty: PgType) {
    if matches!(ty, PgType::Float4 | PgType::Float8)
        && let Some(text) = crate::parse::rewrite::exponent(expr)
    {
        *expr = ast::Expr::value(ast::Value::SingleQuotedString(text));
    }
}

/// Whether it is another value each time: what VALUES computes when it is planned.
fn asks_sequence(expr: &ast::Expr) -> bool {
    let asks = walk::expressions(expr, |part| match part {
        ast::Expr::Function(call) => {
            let name = call.name.to_string().to_lowercase();
            match [NEXTVAL, CURRVAL, LASTVAL, SETVAL].contains(&name.as_str()) {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        }
        _ => ControlFlow::Continue(()),
    });
    asks.is_break()
}

fn check_width(width: usize, places: &mut Vec<usize>, named: bool) -> SqlResult<()> {
    if width > places.len() {
        return Err(SqlError::syntax("INSERT has more expressions than target columns"));
    }
    if width < places.len() && named {
        return Err(SqlError::syntax("INSERT has more target columns than expressions"));
    }
    places.truncate(width);
    Ok(())
}

fn parse_expr(sql: &str) -> SqlResult<ast::Expr> {
    let mut parser = Parser::new(&Postgres).try_with_sql(sql).map_err(parser_error)?;
    let mut expr = parser.parse_expr().map_err(parser_error)?;
    crate::parse::rewrite::calls_again(&mut expr);
    Ok(expr)
}

/// All columns of the table, out of the given ones (brought to the columns' types) and defaults.
fn insert_projection(
    build: &mut Build<'_>,
    table: &Arc<TableDef>,
    places: &[usize],
    source: LogicalPlan,
) -> SqlResult<LogicalPlan> {
    let source = build.engine.analyze(source)?;
    let schema = Arc::clone(source.schema());
    let mut exprs = Vec::with_capacity(table.columns.len());
    for (i, column) in table.columns.iter().enumerate() {
        let expr = match places.iter().position(|place| *place == i) {
            Some(given) => {
                let field = schema.field(given);
                let expr = Expr::Column(Column::from(schema.qualified_field(given)));
                semantics::assignment_cast(expr, &PgType::of_field(field)?, column)?
            }
            None => default_expr(build, column)?,
        };
        exprs.push(expr.alias(&column.name));
    }
    LogicalPlanBuilder::from(source).project(exprs).or_sql()?.build().or_sql()
}

/// A column's default, brought to its type.
pub fn default_expr(build: &mut Build<'_>, column: &ColumnDef) -> SqlResult<Expr> {
    if column.default.is_none() {
        return Ok(Expr::Literal(ScalarValue::try_from(&column.ty.arrow()).or_sql()?, None));
    }
    let refuse = |what: &str| {
        let message = format!("cannot use {what} in DEFAULT expression");
        Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
    };
    let name = |expr: &ast::Expr| match expr {
        ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    };
    let given = parse_expr(&default_sql(column)?)?;
    if has_query(&given) {
        return refuse("subquery");
    }
    if walk::expressions(&given, name).is_break() {
        return refuse("column reference");
    }
    let statement = parse_own(&format!("SELECT {}", default_sql(column)?))?;
    let plan = build.logical(statement, Scope::default())?;
    let plan = build.engine.analyze(plan)?;
    let ty = PgType::of_field(plan.schema().field(0))?;
    let LogicalPlan::Projection(projection) = &plan else {
        return Err(SqlError::unsupported(format_args!("the default of \"{}\"", column.name)));
    };
    let expr = projection.expr[0].clone().unalias();
    if let Expr::Literal(ScalarValue::Utf8(Some(text)), _) = &expr
        && !column.ty.is_string()
    {
        return Ok(Expr::Literal(quorate_batch::scalar::from_text(text, column.ty)?, None));
    }
    semantics::assignment_cast(expr, &ty, column)
}

/// The table of an UPDATE or DELETE, with its alias.
pub fn target_of(
    build: &Build<'_>,
    relation: &ast::TableFactor,
) -> SqlResult<(Arc<TableDef>, String)> {
    let ast::TableFactor::Table { name, alias, .. } = relation else {
        return Err(SqlError::syntax("a table is expected"));
    };
    let table = build.target(name)?;
    let alias =
        alias.as_ref().map_or_else(|| local(&table.name).to_owned(), |alias| folded(&alias.name));
    Ok((table, alias))
}

fn all_columns(table: &TableDef, alias: &str) -> Vec<String> {
    let column = |c: &ColumnDef| format!("{}.{}", quoted(alias), quoted(&c.name));
    table
        .columns
        .iter()
        .enumerate()
        .map(|(i, c)| format!("{} AS \"quorate_old_{i}\"", column(c)))
        .collect()
}

/// The table that changes, with its hidden columns: other tables, and itself in a subquery, show
/// none, for `SELECT *`, NATURAL JOIN and EXCEPT would take them for columns like any other.
pub fn target_scope(build: &Build<'_>, table: &Arc<TableDef>) -> Scope {
    let parts = parts::as_read(build.catalog, build.database, table);
    Scope::of(KvTable::new(Arc::clone(table), true).with_parts(parts))
}

/// Plans an UPDATE.
pub fn update(build: &mut Build<'_>, update: ast::Update) -> SqlResult<DmlPlan> {
    if !update.table.joins.is_empty() || update.limit.is_some() || update.or.is_some() {
        return Err(SqlError::unsupported("this form of UPDATE"));
    }
    let (table, alias) = target_of(build, &update.table.relation)?;
    let assignments = assignments(&table, update.assignments)?;
    let mut others = String::new();
    match update.from {
        Some(ast::UpdateTableFromKind::BeforeSet(more))
        | Some(ast::UpdateTableFromKind::AfterSet(more)) => {
            others = more.iter().map(|item| format!(", {item}", item = item.to_sql())).collect();
        }
        None => {}
    }
    let returning = Clause::new(build, (&table, &alias), update.returning, &others)?;
    let joined = returning.joined_columns();
    let mut from = format!("{joined} FROM {OWN_TABLE} AS {}{others}", quoted(&alias));
    if let Some(selection) = update.selection {
        from.push_str(&format!(" WHERE {selection}", selection = selection.to_sql()));
    }
    let scope = target_scope(build, &table);
    let (plan, assigned) = changed_rows(build, &table, &alias, assignments, &from, scope)?;
    let source = build.template(plan)?;
    let checks = checks::plan(build, &table)?;
    let derived = derived::plan(build, &table)?;
    let returning = returning.plan(build, &source)?;
    let (kind, conflict) = (DmlKind::Update, Conflict::Fail);
    let references = References::of(build.catalog, &table, kind, &assigned);
    let table = Target::new(table)?;
    Ok(DmlPlan { table, kind, source, assigned, references, checks, derived, returning, conflict })
}

/// A query of all columns of the rows that change, then the new values of the assigned ones.
/// `from` is the rest of it, and may begin with further columns.
pub(super) fn changed_rows(
    build: &mut Build<'_>,
    table: &Arc<TableDef>,
    alias: &str,
    assignments: Vec<(usize, ast::Expr)>,
    from: &str,
    scope: Scope,
) -> SqlResult<(LogicalPlan, Vec<usize>)> {
    let assigned: Vec<usize> = assignments.iter().map(|(place, _)| *place).collect();
    no_repeats(table, &assigned, true)?;
    let mut list = all_columns(table, alias);
    for (i, (place, expr)) in assignments.into_iter().enumerate() {
        let column = &table.columns[place];
        if gets_its_own(column, Overriding::Nothing) && !is_default(&expr) {
            let message = format!("column \"{}\" can only be updated to DEFAULT", column.name);
            let detail = generated(column, "").detail.clone().unwrap_or_default();
            return Err(SqlError::new(SqlState::GENERATED_ALWAYS, message).with_detail(detail));
        }
        let mut expr = if is_default(&expr) { parse_expr(&default_sql(column)?)? } else { expr };
        float_text(&mut expr, column.ty);
        build.expect(&expr, column.ty);
        let literal = untyped_literal(&expr).filter(|_| !column.ty.is_string());
        let ty = match column.ty {
            // In a cast, `bit` without a length has one bit.
            PgType::Simple(Simple::Bit(_)) => PgType::Simple(Simple::VarBit(None)),
            ty => ty.without_modifier(),
        };
        let text = match literal.is_some() || parameter_index(&expr).is_some() {
            true => format!("CAST({expr} AS {ty})", expr = expr.to_sql()),
            false => format!("({expr})", expr = expr.to_sql()),
        };
        list.push(format!("{text} AS \"quorate_new_{i}\""));
    }
    let sql = format!("SELECT {} {from}", list.join(", "));
    let plan = build.logical(parse_own(&sql)?, scope)?;
    let plan = build.engine.analyze(plan)?;
    let schema = Arc::clone(plan.schema());
    let mut exprs = Vec::new();
    for i in 0..schema.fields().len() {
        let expr = Expr::Column(Column::from(schema.qualified_field(i)));
        let expr = match i.checked_sub(table.columns.len()).filter(|n| *n < assigned.len()) {
            Some(n) => {
                let from = PgType::of_field(schema.field(i))?;
                let name = schema.field(i).name().clone();
                semantics::assignment_cast(expr, &from, &table.columns[assigned[n]])?.alias(name)
            }
            None => expr,
        };
        exprs.push(expr);
    }
    let plan = LogicalPlanBuilder::from(plan).project(exprs).or_sql()?.build().or_sql()?;
    Ok((plan, assigned))
}

/// A literal that takes its type from where it stands.
fn untyped_literal(expr: &ast::Expr) -> Option<&str> {
    match expr {
        ast::Expr::Value(value) => match &value.value {
            ast::Value::SingleQuotedString(text) => Some(text),
            _ => None,
        },
        ast::Expr::Nested(inner) => untyped_literal(inner),
        _ => None,
    }
}

/// What an UPDATE assigns, with the places of the columns.
pub fn assignments(
    table: &TableDef,
    assignments: Vec<ast::Assignment>,
) -> SqlResult<Vec<(usize, ast::Expr)>> {
    let mut out = Vec::new();
    for assignment in assignments {
        match (assignment.target, assignment.value) {
            (ast::AssignmentTarget::ColumnName(name), value) => {
                out.push((visible_column(table, &last_name(&name))?, value));
            }
            (ast::AssignmentTarget::Tuple(names), ast::Expr::Tuple(values))
                if names.len() == values.len() =>
            {
                for (name, value) in names.iter().zip(values) {
                    out.push((visible_column(table, &last_name(name))?, value));
                }
            }
            _ => return Err(SqlError::unsupported("this form of SET in UPDATE")),
        }
    }
    Ok(out)
}

/// Plans a DELETE.
pub fn delete(build: &mut Build<'_>, delete: ast::Delete) -> SqlResult<DmlPlan> {
    let from = match &delete.from {
        ast::FromTable::WithFromKeyword(from) | ast::FromTable::WithoutKeyword(from) => from,
    };
    let [target] = from.as_slice() else {
        return Err(SqlError::syntax("DELETE names one table"));
    };
    if !target.joins.is_empty()
        || !delete.tables.is_empty()
        || !delete.order_by.is_empty()
        || delete.limit.is_some()
    {
        return Err(SqlError::unsupported("this form of DELETE"));
    }
    let (table, alias) = target_of(build, &target.relation)?;
    let others: String = delete
        .using
        .iter()
        .flatten()
        .map(|item| format!(", {item}", item = item.to_sql()))
        .collect();
    let returning = Clause::new(build, (&table, &alias), delete.returning, &others)?;
    let list = all_columns(&table, &alias).join(", ") + &returning.joined_columns();
    let mut sql = format!("SELECT {list} FROM {OWN_TABLE} AS {}{others}", quoted(&alias));
    if let Some(selection) = &delete.selection {
        sql.push_str(&format!(" WHERE {selection}", selection = selection.to_sql()));
    }
    let scope = target_scope(build, &table);
    let plan = build.logical(parse_own(&sql)?, scope)?;
    let source = build.template(plan)?;
    let returning = returning.plan(build, &source)?;
    let (kind, conflict) = (DmlKind::Delete, Conflict::Fail);
    let references = References::of(build.catalog, &table, kind, &[]);
    let (assigned, checks) = (vec![], None);
    let derived = derived::plan(build, &table)?;
    let table = Target::new(table)?;
    Ok(DmlPlan { table, kind, source, assigned, references, checks, derived, returning, conflict })
}
