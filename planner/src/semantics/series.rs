//! Functions in FROM, with PostgreSQL's types: `generate_series` and those that split a text.

use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DFSchema, Result as DfResult, ScalarValue};
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::{Expr, Extension, LogicalPlan, LogicalPlanBuilder};
use quorate_batch::error::{OrDf as _, OrSql as _, to_datafusion};
use quorate_batch::exec::series::{ORDINALITY, Series};
use quorate_functions::REGISTRY;
use quorate_functions::call::Arg;
use quorate_functions::names::ROWS_OF;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::{Element, PgType, zone};
use sqlparser::ast::{
    self, FunctionArg, FunctionArgExpr, FunctionArgumentList, FunctionArguments, Ident, ObjectName,
    TableAlias, TableFactor,
};

use super::coerce::{self, arg};

const NAME: &str = "generate_series";
const MATCHES: &str = "regexp_matches";
const SUBSCRIPTS: &str = "generate_subscripts";

/// Functions that give rows.
pub const NAMES: [&str; 13] = [
    "jsonb_path_query",
    NAME,
    SUBSCRIPTS,
    "regexp_split_to_table",
    MATCHES,
    "string_to_table",
    "unnest",
    "json_array_elements",
    "jsonb_array_elements",
    "json_array_elements_text",
    "jsonb_array_elements_text",
    "json_object_keys",
    "jsonb_object_keys",
];

/// Makes a [`Series`] of a call in FROM.
#[derive(Debug)]
pub struct SeriesRelations;

impl RelationPlanner for SeriesRelations {
    fn plan_relation(
        &self,
        relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> DfResult<RelationPlanning> {
        let (name, args, alias) = match &relation {
            TableFactor::Table { name, args: Some(args), alias, .. } => (name, &args.args, alias),
            TableFactor::Function { name, args, alias, .. } => (name, args, alias),
            _ => return Ok(RelationPlanning::Original(Box::new(relation))),
        };
        let called = name.0.last().and_then(|part| part.as_ident());
        let called = called.map(|ident| context.normalize_ident(ident.clone()));
        let called = called.unwrap_or_default();
        let numbered = matches!(
            &relation,
            TableFactor::Table { with_ordinality: true, .. }
                | TableFactor::Function { with_ordinality: true, .. }
        );
        let Some(function) = NAMES.into_iter().find(|name| *name == called) else {
            if !quorate_functions::resolve::postgres::knows(&called) {
                let message = format!("function {called} does not exist");
                return Err(to_datafusion(SqlError::new(SqlState::UNDEFINED_FUNCTION, message)));
            }
            let plan = single_row(name, args, alias.as_ref(), numbered, &called, context)?;
            let alias = alias.clone().unwrap_or_else(|| named(&called));
            return Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(
                plan,
                Some(alias),
            ))));
        };
        let none = DFSchema::empty();
        let mut exprs = Vec::with_capacity(args.len());
        for arg in args {
            let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) = arg else {
                return Err(to_datafusion(SqlError::unsupported(
                    "a named argument of a function in FROM",
                )));
            };
            exprs.push(context.sql_to_expr(expr.clone(), &none)?);
        }
        let mut called = function;
        if function == SUBSCRIPTS {
            (called, exprs) = (NAME, subscripts(&exprs).or_df()?);
        }
        for expr in &mut exprs {
            *expr = coerce::expression(std::mem::take(expr), &none)?.data;
        }
        let is_array = |expr| arg(expr, &none).is_ok_and(|arg| matches!(arg.ty, PgType::Array(_)));
        if let Some(rows) = REGISTRY.known(&format!("{ROWS_OF}{called}"))
            && !exprs.iter().any(is_array)
        {
            let array = coerce::expression(super::raw_call(rows, exprs), &none)?.data;
            (called, exprs) = ("unnest", vec![array]);
        }
        let column = match alias {
            Some(alias) => context.normalize_ident(alias.name.clone()),
            None => function.to_owned(),
        };
        let alias = alias.clone().or_else(|| Some(named(function)));
        let series = settled(called, exprs, &column, numbered).or_df()?;
        let plan = LogicalPlan::Extension(Extension { node: std::sync::Arc::new(series) });
        Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(plan, alias))))
    }
}

/// The name of a function's rows if the query gives none.
fn named(function: &str) -> TableAlias {
    TableAlias { explicit: true, name: Ident::new(function), columns: vec![], at: None }
}

/// What a function that gives one value is in FROM: a row of it.
fn single_row(
    name: &ObjectName,
    args: &[FunctionArg],
    alias: Option<&TableAlias>,
    numbered: bool,
    called: &str,
    context: &mut dyn RelationPlannerContext,
) -> DfResult<LogicalPlan> {
    let list = FunctionArgumentList {
        duplicate_treatment: None,
        args: args.to_vec(),
        clauses: Vec::new(),
    };
    let call = ast::Expr::Function(ast::Function {
        name: name.clone(),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(list),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    });
    let column = match alias {
        Some(alias) => context.normalize_ident(alias.name.clone()),
        None => called.to_owned(),
    };
    let value = context.sql_to_expr(call, &DFSchema::empty())?;
    let mut columns = vec![value.alias(column)];
    if numbered {
        let first = ast::Expr::Cast {
            kind: ast::CastKind::Cast,
            expr: Box::new(ast::Expr::value(ast::Value::Number(String::from("1"), false))),
            data_type: ast::DataType::BigInt(None),
            array: false,
            format: None,
        };
        columns.push(context.sql_to_expr(first, &DFSchema::empty())?.alias(ORDINALITY));
    }
    LogicalPlanBuilder::empty(true).project(columns)?.build()
}

/// A series with its bounds brought to one type.
fn settled(
    function: &'static str,
    exprs: Vec<Expr>,
    column: &str,
    numbered: bool,
) -> SqlResult<Series> {
    let none = DFSchema::empty();
    let args = exprs.iter().map(|e| arg(e, &none)).collect::<SqlResult<Vec<_>>>()?;
    let types = match function {
        NAME => types(&args)?,
        "unnest"
        | "json_array_elements"
        | "jsonb_array_elements"
        | "json_array_elements_text"
        | "jsonb_array_elements_text"
        | "json_object_keys"
        | "jsonb_object_keys" => {
            vec![container(function, &args)?]
        }
        _ => texts(function, &args)?,
    };
    let ty = match types.first().copied().unwrap_or(PgType::Void) {
        PgType::Array(element) => element.ty(),
        PgType::Text if function == MATCHES => PgType::Array(Element::Text),
        PgType::Json | PgType::Jsonb if !function.ends_with("elements") => PgType::Text,
        ty => ty,
    };
    let mut converted = Vec::with_capacity(exprs.len());
    for ((expr, arg), to) in exprs.into_iter().zip(&args).zip(types) {
        let expr = coerce::convert(expr, arg.ty, to, false)?;
        if expr.exists(|e| Ok(matches!(e, Expr::Column(_)))).or_sql()? {
            return Err(SqlError::internal("a series of columns"));
        }
        converted.push(expr);
    }
    let mut columns = vec![ty.field(column, true)];
    columns.extend(numbered.then(|| PgType::Int8.field(ORDINALITY, false)));
    Series::new(function, converted, columns, ty, zone::current())
}

fn fail(args: &[Arg], ambiguous: bool) -> SqlError {
    let types: Vec<&str> = args.iter().map(|a| a.ty.sql_name()).collect();
    let call = format!("function {NAME}({})", types.join(", "));
    if ambiguous {
        return SqlError::new(SqlState::AMBIGUOUS_FUNCTION, format!("{call} is not unique"))
            .with_hint(
                "Could not choose a best candidate function. You might need to add explicit type \
                 casts.",
            );
    }
    SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("{call} does not exist")).with_hint(
        "No function matches the given name and argument types. You might need to add explicit \
         type casts.",
    )
}

/// `generate_subscripts(array, dimension [, backwards])` as a series of numbers.
fn subscripts(args: &[Expr]) -> SqlResult<Vec<Expr>> {
    let bound = |name, array: &Expr, dimension: &Expr| {
        super::raw_call(name, vec![array.clone(), dimension.clone()])
    };
    let ends = |array, dimension| {
        (bound("array_lower", array, dimension), bound("array_upper", array, dimension))
    };
    match args {
        [array, dimension] => Ok(ends(array, dimension)).map(|(low, high)| vec![low, high]),
        [array, dimension, Expr::Literal(ScalarValue::Boolean(Some(backwards)), _)] => {
            let (low, high) = ends(array, dimension);
            let step = |by: i32| Expr::Literal(ScalarValue::Int32(Some(by)), None);
            Ok(if *backwards { vec![high, low, step(-1)] } else { vec![low, high, step(1)] })
        }
        [_, _, _] => Err(SqlError::unsupported("a direction that is computed")),
        _ => Err(SqlError::new(
            SqlState::UNDEFINED_FUNCTION,
            format!("function {SUBSCRIPTS} does not exist with {} arguments", args.len()),
        )),
    }
}

/// The array or JSON whose parts are given.
fn container(function: &str, args: &[Arg]) -> SqlResult<PgType> {
    let own = if function.starts_with("jsonb") { PgType::Jsonb } else { PgType::Json };
    match args {
        [Arg { ty: ty @ PgType::Array(_), .. }] if function == "unnest" => Ok(*ty),
        [arg] if function != "unnest" && (arg.ty == own || arg.ty == PgType::Unknown) => Ok(own),
        _ => Err(quorate_functions::resolve::undefined_function(function, args)),
    }
}

/// Two or three texts.
fn texts(function: &str, args: &[Arg]) -> SqlResult<Vec<PgType>> {
    quorate_functions::resolve::refuse_citext(function, args)?;
    if !(2..=3).contains(&args.len())
        || !args.iter().all(|arg| quorate_functions::cast::is_text(arg.ty))
    {
        return Err(quorate_functions::resolve::undefined_function(function, args));
    }
    Ok(vec![PgType::Text; args.len()])
}

/// The types the bounds are brought to.
fn types(args: &[Arg]) -> SqlResult<Vec<PgType>> {
    use PgType::{Date, Int2, Int4, Int8, Interval, Numeric, Timestamp, TimestampTz, Unknown};
    if !(2..=3).contains(&args.len()) {
        return Err(fail(args, false));
    }
    let has = |wanted: fn(PgType) -> bool| args.iter().any(|a| wanted(a.ty));
    if has(|t| matches!(t, Date | Timestamp | TimestampTz)) {
        let [from, to, step] = args else { return Err(fail(args, false)) };
        let time = |t: PgType| matches!(t, Date | Timestamp | TimestampTz | Unknown);
        if !time(from.ty) || !time(to.ty) || !matches!(step.ty, Interval | Unknown) {
            return Err(fail(args, false));
        }
        let plain =
            [from.ty, to.ty].contains(&Timestamp) && ![from.ty, to.ty].contains(&TimestampTz);
        let ty = if plain { Timestamp } else { TimestampTz };
        return Ok(vec![ty, ty, Interval]);
    }
    if args.iter().any(|a| !matches!(a.ty, Int2 | Int4 | Int8 | Numeric(_) | Unknown)) {
        return Err(fail(args, false));
    }
    let ty = if has(|t| matches!(t, Numeric(_))) {
        Numeric(None)
    } else if has(|t| t == Int8) {
        Int8
    } else if has(|t| t == Int4) {
        Int4
    } else {
        return Err(fail(args, true));
    };
    Ok(vec![ty; args.len()])
}
