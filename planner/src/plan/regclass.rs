//! `'name'::regclass` and `to_regclass('name')`: the oid of a relation, or its name where a result
//! shows it.

use quorate_catalog::{CatalogSnapshot, object_named};
use quorate_syntax::print::{ToSql, literal};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name;
use sqlparser::ast::{
    self, DataType, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Query, SelectItem,
    SetExpr, Value,
};

use super::qualified::{parse, relation_oid, strip_cast};
use crate::parse::query_of_expressions;

/// The name of a relation, and whether it may be missing.
fn named(expr: &Expr) -> Option<(&str, bool)> {
    let (of, may_miss) = match expr {
        Expr::Nested(inner) => return named(inner),
        Expr::Cast { expr, data_type: DataType::Regclass, .. } => (expr.as_ref(), false),
        Expr::Function(call) => {
            let name = call.name.to_string().to_lowercase();
            let FunctionArguments::List(list) = &call.args else { return None };
            match (name.trim_start_matches("pg_catalog."), list.args.as_slice()) {
                ("to_regclass", [FunctionArg::Unnamed(FunctionArgExpr::Expr(of))]) => (of, true),
                _ => return None,
            }
        }
        _ => return None,
    };
    match of {
        Expr::Value(value) => match &value.value {
            Value::SingleQuotedString(text) => Some((text, may_miss)),
            _ => None,
        },
        _ => None,
    }
}

/// The oid, as SQL; NULL if the relation is missing and may be.
fn oid(expr: &Expr, catalog: &CatalogSnapshot) -> SqlResult<Option<String>> {
    let Some((text, may_miss)) = named(expr) else { return Ok(None) };
    let cast = parse(&format!("{}::regclass", literal(text)))?;
    match relation_oid(&cast, catalog) {
        Ok(oid) => Ok(oid.map(|oid| oid.to_string())),
        Err(error) if may_miss && error.sqlstate == SqlState::UNDEFINED_TABLE => {
            Ok(Some("NULL".into()))
        }
        Err(error) => Err(error),
    }
}

/// The name, as SQL.
fn shown(expr: &Expr, catalog: &CatalogSnapshot) -> SqlResult<Option<Expr>> {
    let (Some((text, _)), Some(oid)) = (named(expr), oid(expr, catalog)?) else { return Ok(None) };
    let name = match oid.as_str() {
        "NULL" => oid,
        _ if text.bytes().all(|byte| byte.is_ascii_digit()) => {
            return parse(&format!("CAST(CAST({oid} AS oid) AS regclass)")).map(Some);
        }
        _ => literal(&full_name::sql(&object_named(text)?)),
    };
    parse(&format!("CAST({name} AS text)")).map(Some)
}

/// The relation where a result shows it, as SQL.
fn typed(expr: &Expr, catalog: &CatalogSnapshot) -> SqlResult<Option<Expr>> {
    let oid = oid(expr, catalog)?;
    oid.map(|oid| parse(&format!("CAST(CAST({oid} AS oid) AS regclass)"))).transpose()
}

fn body_of(statement: ast::Statement) -> SqlResult<SetExpr> {
    match statement {
        ast::Statement::Query(query) => Ok(*query.body),
        _ => Err(SqlError::internal("a SELECT is no query")),
    }
}

/// The column whose oids are shown as names, which names the result.
fn column(expr: &Expr) -> Option<ast::Ident> {
    match expr {
        Expr::Cast { expr, data_type: DataType::Regclass, .. } => match expr.as_ref() {
            Expr::Identifier(name) => Some(name.clone()),
            Expr::CompoundIdentifier(names) => names.last().cloned(),
            _ => None,
        },
        _ => None,
    }
}

/// Where it is a column of a result.
pub(super) fn in_results(query: &mut Query, catalog: &CatalogSnapshot) -> SqlResult<()> {
    in_body(&mut query.body, catalog)
}

fn in_body(body: &mut SetExpr, catalog: &CatalogSnapshot) -> SqlResult<()> {
    let select = match body {
        SetExpr::Select(select) => select,
        SetExpr::SetOperation { left, right, .. } => {
            in_body(left, catalog)?;
            return in_body(right, catalog);
        }
        _ => return Ok(()),
    };
    if let [SelectItem::UnnamedExpr(Expr::Function(call))] = select.projection.as_slice()
        && select.from.is_empty()
        && call.name.to_string().trim_start_matches("pg_catalog.") == "pg_partition_ancestors"
        && let Ok(SetExpr::Select(rows)) =
            query_of_expressions(&format!("SELECT * FROM {call}", call = call.to_sql()))
                .and_then(body_of)
    {
        *select = rows;
        return Ok(());
    }
    for item in &mut select.projection {
        match item {
            SelectItem::UnnamedExpr(expr) => {
                strip_cast(expr);
                if let Some(name) = typed(expr, catalog)? {
                    let alias =
                        if matches!(expr, Expr::Function(_)) { "to_regclass" } else { "regclass" };
                    let alias = ast::Ident::new(alias);
                    *item = SelectItem::ExprWithAlias { expr: name, alias };
                } else if let Some(column) = column(expr) {
                    let expr = expr.clone();
                    *item = SelectItem::ExprWithAlias { expr, alias: column };
                }
            }
            SelectItem::ExprWithAlias { expr, .. } => {
                strip_cast(expr);
                if let Some(name) = typed(expr, catalog)? {
                    *expr = name;
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// Where it is a part of an expression.
pub(super) fn in_expression(expr: &mut Expr, catalog: &CatalogSnapshot) -> SqlResult<()> {
    if let Expr::Cast { expr: inner, data_type: DataType::Text | DataType::Varchar(_), .. } = expr
        && let Some(name) = shown(inner, catalog)?
    {
        *expr = name;
    } else if let Some(oid) = oid(expr, catalog)? {
        *expr = parse(&format!("CAST({oid} AS oid)"))?;
    }
    Ok(())
}
