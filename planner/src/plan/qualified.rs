//! Names in schema `pg_catalog`, which shells and drivers write out: functions, types, operators
//! and the default collation are found without it, so it is taken off before planning.

use std::ops::ControlFlow;

use quorate_batch::infoschema::layout;
use quorate_catalog::named::{is_temporary, looked_up};
use quorate_catalog::{CatalogSnapshot, object_name, type_oid};
use quorate_functions::session::{
    OBJECT_NAME, OBJECT_OID, QUALIFIED_EXPR, QUALIFIED_TYPE, RELATION_OID, TYPE_OID,
};
use quorate_syntax::dialect::Postgres;
use quorate_syntax::names::folded;
use quorate_syntax::print::{ToSql, literal};
use quorate_syntax::tokens::parser_error;
use quorate_syntax::walk;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::PUBLIC;
use sqlparser::ast::{
    self, BinaryOperator, DataType, Expr, Ident, ObjectName, Statement, VisitorMut,
};
use sqlparser::parser::Parser;

use super::regclass;

const SCHEMA: &str = "pg_catalog";

/// Takes `pg_catalog` off the names of a statement, and `COLLATE pg_catalog.default` off its
/// expressions.
///
/// # Errors
/// `42P01` for a `'name'::regclass` that is compared and is no table.
pub fn strip(statement: &mut Statement, catalog: &CatalogSnapshot) -> SqlResult<()> {
    struct Strip<'a>(&'a CatalogSnapshot);
    impl VisitorMut for Strip<'_> {
        type Break = SqlError;

        fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<SqlError> {
            regclass::in_results(query, self.0)
                .map_or_else(ControlFlow::Break, ControlFlow::Continue)
        }

        fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<SqlError> {
            strip_cast(expr);
            let done = regclass::in_expression(expr, self.0);
            done.map_or_else(ControlFlow::Break, ControlFlow::Continue)
        }

        fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<SqlError> {
            strip_expr(expr);
            match of_catalog(expr, self.0) {
                Ok(()) => ControlFlow::Continue(()),
                Err(error) => ControlFlow::Break(error),
            }
        }
    }
    match walk::visit_mut(statement, &mut Strip(catalog)) {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

/// Functions and casts that look something up in the catalog, as queries and numbers.
fn of_catalog(expr: &mut Expr, catalog: &CatalogSnapshot) -> SqlResult<()> {
    match expr {
        Expr::Function(_) => call_of_catalog(expr, catalog)?,
        Expr::BinaryOp { left, right, .. } => {
            for side in [left, right] {
                if let Some(oid) = relation_oid(side, catalog)? {
                    **side = parse(&format!("CAST({oid} AS oid)"))?;
                }
            }
        }
        // A parameter: a relation's name, or its oid as text.
        Expr::Cast { expr: of, data_type: DataType::Regclass, .. } if is_parameter(of) => {
            *expr = parse(&format!("{RELATION_OID}(CAST({of} AS text))", of = of.to_sql()))?;
        }
        Expr::Cast { expr: of, data_type: DataType::Custom(name, _), .. }
            if type_name(name) == "regtype" =>
        {
            **of = match named_type(of)? {
                Some(oid) => parse(&format!("CAST({oid} AS oid)"))?,
                None => parse(&format!("{TYPE_OID}({of})", of = of.to_sql()))?,
            };
        }
        // An oid of something else, shown as its name, and the other way round.
        Expr::Cast { expr: of, data_type: DataType::Custom(name, _), .. }
            if NAMED.contains(&type_name(name).as_str()) =>
        {
            let kind = type_name(name);
            *expr = match of.as_ref() {
                Expr::Value(value) => match &value.value {
                    // The catalog has functions by their names.
                    ast::Value::SingleQuotedString(text) if kind == "regprocedure" => {
                        let name = text.split('(').next().unwrap_or_default();
                        let name = name.trim().trim_start_matches("pg_catalog.");
                        parse(&format!("CAST({} AS text)", literal(name)))?
                    }
                    ast::Value::SingleQuotedString(text) => {
                        parse(&format!("{OBJECT_OID}({}, '{kind}')", literal(text)))?
                    }
                    _ => return Ok(()),
                },
                of => parse(&format!("{OBJECT_NAME}(({of}), '{kind}')", of = of.to_sql()))?,
            };
        }
        Expr::Cast { expr: inner, data_type: DataType::Text, .. } => {
            if let Expr::Cast { expr: of, data_type: DataType::Custom(name, _), .. } =
                inner.as_ref()
                && type_name(name) == "regtype"
            {
                *expr = parse(&format!("format_type({of}, NULL)", of = of.to_sql()))?;
            }
        }
        _ => {}
    }
    Ok(())
}

/// The name of a type, with its schema or without.
fn type_name(name: &ast::ObjectName) -> String {
    name.0.last().and_then(|part| part.as_ident()).map(folded).unwrap_or_default()
}

fn is_parameter(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(value) if matches!(value.value, ast::Value::Placeholder(_)))
}

/// The oid of the type that a literal names; `None` for what is no literal.
fn named_type(expr: &Expr) -> SqlResult<Option<u32>> {
    match expr {
        Expr::Value(value) => match &value.value {
            ast::Value::SingleQuotedString(text) if text == "-" => Ok(Some(0)),
            ast::Value::SingleQuotedString(text) | ast::Value::Number(text, _)
                if text.bytes().all(|byte| byte.is_ascii_digit()) =>
            {
                Ok(text.parse().ok())
            }
            ast::Value::SingleQuotedString(text) => type_oid(text).map(Some),
            _ => Ok(None),
        },
        _ => Ok(None),
    }
}

/// Types that show an oid as a name, beside `regclass`, `regtype` and `regproc`.
const NAMED: [&str; 7] = [
    "regprocedure",
    "regoper",
    "regoperator",
    "regnamespace",
    "regrole",
    "regcollation",
    "regdictionary",
];

/// A call of a function that looks something up in the catalog.
fn call_of_catalog(expr: &mut Expr, catalog: &CatalogSnapshot) -> SqlResult<()> {
    let Expr::Function(call) = expr else { return Ok(()) };
    let name = call.name.to_string().to_lowercase();
    let ast::FunctionArguments::List(list) = &mut call.args else { return Ok(()) };
    for arg in &mut list.args {
        if let ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(arg)) = arg
            && let Some(oid) = relation_oid(arg, catalog)?
        {
            *arg = parse(&format!("CAST({oid} AS oid)"))?;
        }
    }
    // Where `public` is not looked through, names in it are shown with it.
    let shown = match name.as_str() {
        "pg_get_expr" => Some(QUALIFIED_EXPR),
        "format_type" => Some(QUALIFIED_TYPE),
        _ => None,
    };
    if let Some(qualified) = shown
        && looked_up(|_, path| !path.iter().any(|own| own == PUBLIC)).unwrap_or(false)
    {
        call.name = ObjectName::from(vec![Ident::new(qualified)]);
        return Ok(());
    }
    if name == "current_schemas"
        && let Some(query) = current_schemas(&list.args)
    {
        *expr = parse(&query)?;
    }
    Ok(())
}

/// `current_schemas(…)` as a query; `None` where nothing is known of the session's `search_path`.
fn current_schemas(args: &[ast::FunctionArg]) -> Option<String> {
    let Some(ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(arg))) = args.first() else {
        return None;
    };
    let quoted = |schema: &String| literal(schema);
    let path = looked_up(|_, path| path.iter().map(quoted).collect::<Vec<_>>())?;
    let system = path.iter().all(|schema| schema != "'pg_catalog'");
    let all: Vec<String> =
        system.then(|| String::from("'pg_catalog'")).into_iter().chain(path.clone()).collect();
    let array = |list: Vec<String>| match list.as_slice() {
        [] => String::from("'{}'::name[]"),
        list => format!("ARRAY[{}]::name[]", list.join(", ")),
    };
    let own = path.into_iter().filter(|own| !is_temporary(own.trim_matches('\''))).collect();
    let (all, own) = (array(all), array(own));
    Some(format!(
        "(SELECT CASE WHEN {arg} THEN {all} ELSE {own} END AS current_schemas)",
        arg = arg.to_sql()
    ))
}

pub(super) fn parse(text: &str) -> SqlResult<Expr> {
    let mut parser = Parser::new(&Postgres).try_with_sql(text).map_err(parser_error)?;
    parser.parse_expr().map_err(parser_error)
}

/// The oid of `'name'::regclass`.
pub(super) fn relation_oid(expr: &Expr, catalog: &CatalogSnapshot) -> SqlResult<Option<u32>> {
    let text = match expr {
        Expr::Nested(inner) => return relation_oid(inner, catalog),
        Expr::Cast { expr, data_type: DataType::Regclass, .. } => match expr.as_ref() {
            Expr::Value(value) => match &value.value {
                ast::Value::SingleQuotedString(text) => text,
                _ => return Ok(None),
            },
            _ => return Ok(None),
        },
        _ => return Ok(None),
    };
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Ok(text.parse().ok());
    }
    let mut parser = Parser::new(&Postgres).try_with_sql(text).map_err(parser_error)?;
    let named = parser.parse_object_name(false).map_err(parser_error)?;
    let parts: Vec<String> =
        named.0.iter().filter_map(|part| part.as_ident()).map(folded).collect();
    let (schema, name) = match parts.as_slice() {
        [name] => (None, name),
        [schema, name] => (Some(schema.as_str()), name),
        _ => return Ok(None),
    };
    let full = object_name(&named)?;
    let table = catalog.table(&full).map(|table| table.id);
    let found = table
        .or_else(|| catalog.sequence(&full).map(|def| def.id))
        .or_else(|| catalog.view(&full).map(|view| view.id));
    if let Some(id) = found {
        return Ok(Some(id.oid()));
    }
    match layout::oid_of(name).filter(|_| matches!(schema, None | Some(SCHEMA))) {
        Some(oid) => Ok(Some(oid)),
        None => Err(SqlError::new(
            SqlState::UNDEFINED_TABLE,
            format!("relation \"{text}\" does not exist"),
        )),
    }
}

/// Takes the schema off the types of casts, the innermost too.
pub(super) fn strip_cast(expr: &mut Expr) {
    let Expr::Cast { expr: inner, data_type, .. } = expr else { return };
    if let DataType::Custom(name, _) = data_type {
        strip_name(name);
        if name.to_string().eq_ignore_ascii_case("regclass") {
            *data_type = DataType::Regclass;
        } else if name.to_string().eq_ignore_ascii_case("text") {
            *data_type = DataType::Text;
        }
    }
    strip_cast(inner);
}

fn strip_expr(expr: &mut Expr) {
    match expr {
        Expr::Function(call) => strip_name(&mut call.name),
        Expr::BinaryOp { op, .. } => {
            if let BinaryOperator::PGCustomBinaryOperator(parts) = op
                && let [schema, symbol] = parts.as_slice()
                && schema.eq_ignore_ascii_case(SCHEMA)
                && let Some(plain) = operator(symbol)
            {
                *op = plain;
            }
        }
        Expr::Collate { expr: inner, collation } if is_default(collation) => {
            let inner = std::mem::replace(inner.as_mut(), Expr::Identifier(Ident::new("")));
            *expr = inner;
        }
        _ => {}
    }
}

fn strip_name(name: &mut ObjectName) {
    let qualified =
        name.0.len() == 2 && name.0[0].as_ident().is_some_and(|schema| folded(schema) == SCHEMA);
    if qualified {
        name.0.remove(0);
    }
}

/// Whether it is the collation all columns have.
fn is_default(collation: &ObjectName) -> bool {
    let parts: Vec<String> =
        collation.0.iter().filter_map(|part| part.as_ident()).map(folded).collect();
    let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
    matches!(parts.as_slice(), ["default"] | [SCHEMA, "default"])
}

/// The operator of a symbol; `None` if it is left to be refused.
fn operator(symbol: &str) -> Option<BinaryOperator> {
    Some(match symbol {
        "~" => BinaryOperator::PGRegexMatch,
        "~*" => BinaryOperator::PGRegexIMatch,
        "!~" => BinaryOperator::PGRegexNotMatch,
        "!~*" => BinaryOperator::PGRegexNotIMatch,
        "=" => BinaryOperator::Eq,
        "<>" | "!=" => BinaryOperator::NotEq,
        "<" => BinaryOperator::Lt,
        "<=" => BinaryOperator::LtEq,
        ">" => BinaryOperator::Gt,
        ">=" => BinaryOperator::GtEq,
        "+" => BinaryOperator::Plus,
        "-" => BinaryOperator::Minus,
        "*" => BinaryOperator::Multiply,
        "/" => BinaryOperator::Divide,
        "%" => BinaryOperator::Modulo,
        "||" => BinaryOperator::StringConcat,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use sqlparser::parser::Parser;

    use quorate_syntax::dialect::Postgres;

    fn stripped(sql: &str) -> String {
        let mut parsed = Parser::parse_sql(&Postgres, sql).expect("it parses");
        let catalog = crate::testing::MemDb::new().catalog().expect("a catalog");
        super::strip(&mut parsed[0], &catalog).expect("it can be taken off");
        parsed[0].to_string()
    }

    #[test]
    fn only_the_schema_of_the_system_is_taken_off() {
        for (sql, plain) in [
            ("SELECT pg_catalog.version()", "SELECT version()"),
            ("SELECT \"pg_catalog\".VERSION()", "SELECT VERSION()"),
            ("SELECT own.version()", "SELECT own.version()"),
            ("SELECT a FROM pg_catalog.pg_class", "SELECT a FROM pg_catalog.pg_class"),
            (
                "SELECT a FROM t WHERE a OPERATOR(pg_catalog.~) 'x' COLLATE pg_catalog.default",
                "SELECT a FROM t WHERE a ~ 'x'",
            ),
            ("SELECT a COLLATE \"de_DE\" FROM t", "SELECT a COLLATE \"de_DE\" FROM t"),
            (
                "SELECT (SELECT pg_catalog.lower(a::pg_catalog.text))",
                "SELECT (SELECT lower(a::TEXT))",
            ),
        ] {
            assert_eq!(stripped(sql), plain, "{sql}");
        }
    }
}
