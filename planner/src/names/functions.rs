//! Functions in FROM that stand for a query: those that take a JSON apart into columns, several
//! arrays side by side, and functions that give one value.

use quorate_catalog::CatalogSnapshot;
use quorate_catalog::expressions::quoted;
use quorate_functions::REGISTRY;
use quorate_syntax::names::folded;
use quorate_syntax::print::{ToSql, literal};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::ast::{
    DataType, Expr, FunctionArg, FunctionArgExpr, Query, TableAlias, TableFactor,
};

use super::from::new_alias;
use super::query::parse;
use crate::semantics::series::NAMES as SERIES;

/// Functions whose rows are those of a relation of the catalog.
const RELATIONS: &[&str] = &["pg_get_keywords"];

/// The query that a function is, and its alias.
pub(super) fn query_of(
    factor: &TableFactor,
    catalog: &CatalogSnapshot,
) -> SqlResult<Option<(Query, TableAlias)>> {
    if let TableFactor::UNNEST { alias, array_exprs, with_ordinality, .. } = factor {
        let query = side_by_side(array_exprs, *with_ordinality)?;
        return Ok(Some((query, alias.clone().unwrap_or_else(|| new_alias("unnest")))));
    }
    let TableFactor::Function { name, args, alias, with_ordinality, .. } = factor else {
        return Ok(None);
    };
    let called = name.0.last().and_then(|part| part.as_ident()).map(folded).unwrap_or_default();
    match of_call(&called, args, alias.as_ref(), catalog)? {
        Some((query, alias)) if *with_ordinality => {
            let sql = format!(
                "SELECT *, row_number() OVER () AS ordinality FROM ({query}) AS f",
                query = query.to_sql()
            );
            Ok(Some((parse(&sql)?, alias)))
        }
        plain => Ok(plain),
    }
}

fn of_call(
    called: &str,
    args: &[FunctionArg],
    alias: Option<&TableAlias>,
    catalog: &CatalogSnapshot,
) -> SqlResult<Option<(Query, TableAlias)>> {
    let named = || alias.cloned().unwrap_or_else(|| new_alias(called));
    if RELATIONS.contains(&called) && args.is_empty() {
        return Ok(Some((parse(&format!("SELECT * FROM pg_catalog.{called}"))?, named())));
    }
    if let Some(kind) = called.strip_suffix("_to_record").or(called.strip_suffix("_to_recordset"))
        && let [source] = args
    {
        let mut alias = named();
        let columns = typed_columns(&mut alias)?;
        return Ok(Some((record(kind, called, source, &columns)?, alias)));
    }
    if let Some(kind) =
        called.strip_suffix("_populate_record").or(called.strip_suffix("_populate_recordset"))
        && let [base, source] = args
    {
        let columns = columns_like(base, catalog)?;
        return Ok(Some((record(kind, called, source, &columns)?, named())));
    }
    if let Some(query) = partitions(called, args) {
        return Ok(Some((parse(&query)?, named())));
    }
    let (kind, get) = match called {
        "json_each" => ("json", "pg_json_get"),
        "jsonb_each" => ("jsonb", "pg_json_get"),
        "json_each_text" => ("json", "pg_json_text"),
        "jsonb_each_text" => ("jsonb", "pg_json_text"),
        other => return alone(other, args, alias),
    };
    let [object] = args else { return Ok(None) };
    let query = format!(
        "SELECT quorate_key AS key, {get}({object}::{kind}, quorate_key) AS value \
         FROM {kind}_object_keys({object}) AS quorate_key",
        object = object.to_sql()
    );
    Ok(Some((parse(&query)?, named())))
}

/// The query that a function is which tells of partitions, or takes options apart.
fn partitions(called: &str, args: &[FunctionArg]) -> Option<String> {
    let [table] = args else { return None };
    if called == "pg_options_to_table" {
        return Some(format!(
            "SELECT split_part(o, '=', 1) AS option_name, substr(o, strpos(o, '=') + 1) AS \
             option_value FROM unnest({table}) AS o",
            table = table.to_sql()
        ));
    }
    let of = format!("pg_relation_oid(CAST({table} AS text))", table = table.to_sql());
    let from = "FROM pg_catalog.quorate_partitions";
    Some(match called {
        "pg_partition_tree" => format!(
            "SELECT relid, parentrelid, isleaf, level {from} WHERE quorate_root = {of} \
             ORDER BY level"
        ),
        "pg_partition_ancestors" => format!(
            "SELECT CAST(quorate_root AS regclass) AS relid {from} WHERE relid = {of} \
             ORDER BY level"
        ),
        _ => return None,
    })
}

/// The query of one row that a function is which gives a single value.
fn alone(
    called: &str,
    args: &[FunctionArg],
    alias: Option<&TableAlias>,
) -> SqlResult<Option<(Query, TableAlias)>> {
    if REGISTRY.known(called).is_none() || SERIES.contains(&called) {
        return Ok(None);
    }
    let alias = alias.cloned().unwrap_or_else(|| new_alias(called));
    let list: Vec<String> = args.iter().map(ToSql::to_sql).collect();
    let query = format!("SELECT {called}({}) AS {}", list.join(", "), alias.name.to_sql());
    Ok(Some((parse(&query)?, alias)))
}

/// Several arrays: each row has the next element of all, NULL behind the end of the shorter.
fn side_by_side(arrays: &[Expr], numbered: bool) -> SqlResult<Query> {
    let (mut from, mut place) = (String::new(), String::new());
    for (i, array) in arrays.iter().enumerate() {
        let items = format!(
            "unnest({array}) WITH ORDINALITY AS quorate_u{i} (v{i}, n)",
            array = array.to_sql()
        );
        if i == 0 {
            (from, place) = (items, String::from("quorate_u0.n"));
        } else {
            from = format!("{from} FULL JOIN {items} ON {place} = quorate_u{i}.n");
            place = format!("coalesce({place}, quorate_u{i}.n)");
        }
    }
    let mut list: Vec<String> = (0..arrays.len()).map(|i| format!("v{i} AS unnest")).collect();
    if numbered {
        list.push(format!("{place} AS ordinality"));
    }
    parse(&format!("SELECT {} FROM {from} ORDER BY {place}", list.join(", ")))
}

/// A column that a function gives, with its type as SQL.
struct Wanted {
    name: String,
    ty: String,
    kind: Kind,
}

/// How it is taken out of a JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Json,
    Array,
    Plain,
}

/// The columns that an alias tells, with their types, which it then has no more.
fn typed_columns(alias: &mut TableAlias) -> SqlResult<Vec<Wanted>> {
    let column = |column: &mut sqlparser::ast::TableAliasColumnDef| {
        let ty = column.data_type.take()?;
        let kind = match &ty {
            DataType::JSON | DataType::JSONB => Kind::Json,
            DataType::Array(_) => Kind::Array,
            _ => Kind::Plain,
        };
        Some(Wanted { name: folded(&column.name), ty: ty.to_sql(), kind })
    };
    let columns: Option<Vec<Wanted>> = alias.columns.iter_mut().map(column).collect();
    columns.filter(|columns| !columns.is_empty()).ok_or_else(|| {
        let message = "a column definition list is required for functions returning \"record\"";
        SqlError::syntax(message)
    })
}

/// The columns of the table whose row `NULL::table` is.
fn columns_like(base: &FunctionArg, catalog: &CatalogSnapshot) -> SqlResult<Vec<Wanted>> {
    let refused = || SqlError::unsupported("a row other than NULL::table to fill");
    let FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Cast { expr, data_type, .. })) = base
    else {
        return Err(refused());
    };
    let DataType::Custom(name, _) = data_type else { return Err(refused()) };
    if !expr.to_string().eq_ignore_ascii_case("null") {
        return Err(refused());
    }
    let name = quorate_catalog::object_name(name)?;
    let row = catalog.row_type(&name).ok_or_else(|| {
        SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist"))
    })?;
    let column = |(name, ty): &(String, PgType)| Wanted {
        name: name.clone(),
        ty: ty.to_string(),
        kind: match ty {
            PgType::Json | PgType::Jsonb => Kind::Json,
            PgType::Array(_) => Kind::Array,
            _ => Kind::Plain,
        },
    };
    Ok(row.def().fields.iter().map(column).collect())
}

/// The query that takes these columns out of a JSON, or out of each of a list.
fn record(kind: &str, called: &str, source: &FunctionArg, columns: &[Wanted]) -> SqlResult<Query> {
    let rows = match called.ends_with("set") {
        true => format!(
            "{kind}_array_elements({source}) AS quorate_r (quorate_v)",
            source = source.to_sql()
        ),
        false => {
            format!("(SELECT {source}::{kind} AS quorate_v) AS quorate_r", source = source.to_sql())
        }
    };
    let column = |Wanted { name, ty, kind }: &Wanted| {
        let key = literal(name);
        let value = match kind {
            Kind::Json => format!("pg_json_get(quorate_v, {key})"),
            Kind::Array => format!("pg_json_items(pg_json_get(quorate_v, {key}))"),
            Kind::Plain => format!("pg_json_text(quorate_v, {key})"),
        };
        format!("CAST({value} AS {ty}) AS {}", quoted(name))
    };
    let list: Vec<String> = columns.iter().map(column).collect();
    parse(&format!("SELECT {} FROM {rows}", list.join(", ")))
}
