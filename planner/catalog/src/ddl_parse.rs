//! DDL statements and type names from their syntax trees.

use std::ops::ControlFlow;

use quorate_syntax::ddl_spelling::NULLS_EQUAL;
use quorate_syntax::dialect::Postgres;
use quorate_syntax::lacking::refuse_present;
use quorate_syntax::print::ToSql;
use quorate_syntax::tokens::parser_error;
use quorate_syntax::walk;
use quorate_types::array::array_of;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::simple::is_of_extension;
use quorate_types::{PgType, full_name};
use sqlparser::ast::IntervalFields::{DayToSecond, HourToSecond, Second};
use sqlparser::ast::{
    self, ArrayElemTypeDef, CharacterLength, ColumnOption, DataType, ExactNumberInfo, GeneratedAs,
    Ident, ObjectName, ObjectType, Statement, TableConstraint, TimezoneInfo,
};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::alter_parse::{self, new_type};
use crate::bounds::{Bound, Edge, Partitioning, Strategy, key_sql};
use crate::constraint_parse::{foreign_key, new_check, primary_key, unique_key};
use crate::defs::DefaultExpr;
use crate::expressions::rename_sequences;
use crate::foreign_keys::NewForeignKey;
use crate::index_parse;
use crate::like::{Including, Like};
use crate::named::Names;
use crate::operations::{DdlOp, NewCheck, NewColumn, NewKey, NewSequence};
use crate::options::{OnCommit, TableOptions};
use crate::user_types::{cast_target, undefined_type};

/// An identifier as it is looked up: in lower case unless quoted.
pub(super) fn folded(ident: &Ident) -> String {
    if ident.quote_style.is_some() { ident.value.clone() } else { ident.value.to_lowercase() }
}

/// The parts of a name, the last one that of the object.
fn parts(name: &ObjectName) -> SqlResult<Vec<String>> {
    let ident = |part: &ast::ObjectNamePart| part.as_ident().map(folded);
    let parts = name.0.iter().map(|part| ident(part).ok_or_else(|| SqlError::syntax("a name")));
    parts.collect()
}

/// The full name of an object that exists.
///
/// # Errors
/// `3F000` for a schema that does not exist.
pub fn object_name(name: &ObjectName, names: Names<'_>) -> SqlResult<String> {
    names.existing(&parts(name)?)
}

/// The full name of an object that is to be made.
///
/// # Errors
/// As [`Names::created`].
pub(super) fn new_object_name(name: &ObjectName, names: Names<'_>) -> SqlResult<String> {
    names.created(&parts(name)?)
}

/// The names of objects to drop. With `IF EXISTS` a missing schema is no error: nothing is found in
/// it.
fn dropped(objects: &[ObjectName], if_exists: bool, names: Names<'_>) -> SqlResult<Vec<String>> {
    let name = |name: &ObjectName| match object_name(name, names) {
        Err(error) if if_exists && error.sqlstate == SqlState::INVALID_SCHEMA_NAME => {
            Ok(name.to_sql())
        }
        other => other,
    };
    objects.iter().map(name).collect()
}

/// The full name of an object that a text names.
pub fn object_named(text: &str, names: Names<'_>) -> SqlResult<String> {
    object_name(
        &Parser::new(&Postgres)
            .try_with_sql(text)
            .map_err(parser_error)?
            .parse_object_name(false)
            .map_err(parser_error)?,
        names,
    )
}

/// A type from its syntax; `42704` for types Quorate does not know, `0A000` for known ones it
/// does not have.
pub fn pg_type(ty: &DataType, names: Names<'_>) -> SqlResult<PgType> {
    let (name, modifiers): (&str, Vec<i64>) = match ty {
        DataType::Boolean | DataType::Bool => ("bool", vec![]),
        DataType::SmallInt(None) | DataType::Int2(None) => ("int2", vec![]),
        DataType::Int(None) | DataType::Integer(None) | DataType::Int4(None) => ("int4", vec![]),
        DataType::BigInt(None) | DataType::Int8(None) => ("int8", vec![]),
        DataType::Real | DataType::Float4 => ("float4", vec![]),
        DataType::DoublePrecision | DataType::Float8 => ("float8", vec![]),
        DataType::Float(ExactNumberInfo::None) => ("float8", vec![]),
        DataType::Float(ExactNumberInfo::Precision(1..=24)) => ("float4", vec![]),
        DataType::Float(ExactNumberInfo::Precision(25..=53)) => ("float8", vec![]),
        DataType::Numeric(info) | DataType::Decimal(info) | DataType::Dec(info) => {
            ("numeric", exact(info))
        }
        DataType::Text => ("text", vec![]),
        DataType::Varchar(n) | DataType::CharacterVarying(n) | DataType::CharVarying(n) => {
            ("varchar", length(n)?)
        }
        DataType::Char(n) | DataType::Character(n) => ("char", length(n)?),
        DataType::Bytea => ("bytea", vec![]),
        DataType::Date => ("date", vec![]),
        DataType::Timestamp(p, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => {
            ("timestamp", p.iter().map(|p| *p as i64).collect())
        }
        DataType::Timestamp(p, TimezoneInfo::WithTimeZone | TimezoneInfo::Tz) => {
            ("timestamptz", p.iter().map(|p| *p as i64).collect())
        }
        DataType::Uuid => ("uuid", vec![]),
        // Fields before the last one limit no value.
        DataType::Interval {
            fields: None | Some(Second | HourToSecond | DayToSecond),
            precision,
        } => ("interval", precision.iter().map(|p| *p as i64).collect()),
        DataType::JSON => ("json", vec![]),
        DataType::JSONB => ("jsonb", vec![]),
        DataType::Time(p, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => {
            ("time", p.iter().map(|p| *p as i64).collect())
        }
        DataType::Time(p, TimezoneInfo::WithTimeZone | TimezoneInfo::Tz) => {
            ("timetz", p.iter().map(|p| *p as i64).collect())
        }
        DataType::Bit(n) => ("bit", vec![n.unwrap_or(1) as i64]),
        DataType::BitVarying(n) | DataType::VarBit(n) => {
            ("varbit", n.iter().map(|n| *n as i64).collect())
        }
        DataType::Regclass => ("regclass", vec![]),
        DataType::TsVector => ("tsvector", vec![]),
        DataType::TsQuery => ("tsquery", vec![]),
        DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => {
            // However many brackets there are, it is the same type.
            return match pg_type(element, names)? {
                PgType::Array(_) if is_domain(element, names) => {
                    Err(SqlError::unsupported("an array of a domain over an array"))
                }
                array @ PgType::Array(_) => Ok(array),
                element => array_of(element),
            };
        }
        DataType::Custom(name, modifiers) => return custom(name, modifiers, names),
        other => return Err(SqlError::unsupported(format_args!("the type {other}"))),
    };
    PgType::with_modifiers(name, &modifiers)?
        .ok_or_else(|| SqlError::internal("a type without a name"))
}

fn is_domain(ty: &DataType, names: Names<'_>) -> bool {
    let DataType::Custom(name, _) = ty else { return false };
    let def = || names.catalog()?.user_type(&object_name(name, names).ok()?);
    def().is_some_and(|def| def.domain().is_some())
}

/// A type by its name in SQL.
pub fn type_named(text: &str, names: Names<'_>) -> SqlResult<PgType> {
    let mut parser = Parser::new(&Postgres).try_with_sql(text).map_err(parser_error)?;
    let ty = parser.parse_data_type().map_err(parser_error)?;
    if parser.peek_token().token != Token::EOF {
        return Err(SqlError::syntax(format!("syntax error at or near \"{text}\"")));
    }
    pg_type(&ty, names)
}

/// The name of a user's type, or of an array of it, in a form that needs no search path.
pub fn qualified_user_type(text: &str, names: Names<'_>) -> Option<String> {
    let element = text.trim_end_matches("[]");
    let def = names.catalog()?.user_type(&object_named(element, names).ok()?)?;
    let (name, brackets) =
        (quorate_types::full_name::sql_with_schema(&def.name), &text[element.len()..]);
    Some(format!("{name}{brackets}"))
}

/// The oid of a type by its name in SQL, that of a domain included.
///
/// # Errors
/// `42704` if there is none.
pub fn type_oid(text: &str, names: Names<'_>) -> SqlResult<u32> {
    if let Some(pseudo) = quorate_types::pseudo::Pseudo::named(text) {
        return Ok(pseudo.oid());
    }
    let mut parser = Parser::new(&Postgres).try_with_sql(text).map_err(parser_error)?;
    if let DataType::Custom(name, modifiers) = parser.parse_data_type().map_err(parser_error)?
        && modifiers.is_empty()
        && parser.peek_token().token == Token::EOF
        && (name.0.len() > 1 || PgType::by_name(&name.to_string().to_lowercase()).is_none())
    {
        let full = object_name(&name, names)?;
        if let Some(def) = names.catalog().and_then(|catalog| catalog.user_type(&full)) {
            return Ok(def.id.oid());
        }
    }
    type_named(text, names).map(|ty| ty.oid())
}

fn custom(name: &ObjectName, modifiers: &[String], names: Names<'_>) -> SqlResult<PgType> {
    let last = name.0.last().and_then(|p| p.as_ident()).map(folded).unwrap_or_default();
    // Users may make types of these names.
    const LACKING: &str = "box circle halfvec line lseg ltxtquery sparsevec path \
        polygon cid xid xid8 pg_lsn pg_snapshot";
    let undefined = || match LACKING.split(' ').any(|own| own == last) {
        true => SqlError::unsupported(format_args!("the type {last}")),
        false => undefined_type(&last),
    };
    let schema = name.0.len().checked_sub(2).and_then(|at| name.0[at].as_ident()).map(folded);
    // An extension has its types in `public`.
    let home = if is_of_extension(&last) { full_name::PUBLIC } else { "pg_catalog" };
    let of_system = schema.as_ref().is_none_or(|schema| schema == home || schema == "pg_catalog");
    // Quoted, `char` is another type than without.
    let quoted = name.0.last().and_then(|p| p.as_ident()).is_some_and(|i| i.quote_style.is_some());
    if quoted && last == "char" && modifiers.is_empty() {
        return Ok(PgType::Byte);
    }
    let numbers: Result<Vec<i64>, _> = modifiers.iter().map(|m| m.parse()).collect();
    let found = PgType::with_modifiers(&last, &numbers.map_err(|_| undefined())?)?;
    let found = found.filter(|ty| of_system && !matches!(ty, PgType::Unknown | PgType::Void));
    // A user's type may be older than one of these, and keeps its name.
    let is_recent = last == "tid" || last != "citext" && is_of_extension(&last);
    let is_defined = || object_name(name, names).is_ok_and(|it| cast_target(&it, names).is_some());
    if let Some(found) = found.filter(|_| !is_recent || !is_defined()) {
        return Ok(found);
    }
    const KNOWN: [&str; 7] =
        ["serial", "bigserial", "smallserial", "serial4", "serial8", "xml", "point"];
    if KNOWN.contains(&last.as_str()) {
        return Err(SqlError::unsupported(format_args!("the type {last}")));
    }
    let name = object_name(name, names)?;
    let is_row = names.catalog().map(|catalog| catalog.row_type(&name).is_some());
    match cast_target(&name, names) {
        Some(found) if modifiers.is_empty() => Ok(found),
        _ if is_row == Some(true) => Err(SqlError::unsupported("the type of a table's rows")),
        _ => Err(undefined()),
    }
}

fn exact(info: &ExactNumberInfo) -> Vec<i64> {
    match info {
        ExactNumberInfo::None => vec![],
        ExactNumberInfo::Precision(p) => vec![*p as i64],
        ExactNumberInfo::PrecisionAndScale(p, s) => vec![*p as i64, *s],
    }
}

fn length(length: &Option<CharacterLength>) -> SqlResult<Vec<i64>> {
    match length {
        None => Ok(vec![]),
        Some(CharacterLength::IntegerLength { length, unit }) => {
            refuse_present(&[(*unit == Some(ast::CharLengthUnits::Octets), "a length in OCTETS")])?;
            Ok(vec![*length as i64])
        }
        Some(CharacterLength::Max) => Err(SqlError::syntax("syntax error at or near \"max\"")),
    }
}

/// The DDL operation of a statement; `None` if it is no DDL of ours.
pub fn ddl_op(statement: &Statement, names: Names<'_>) -> SqlResult<Option<DdlOp>> {
    Ok(Some(match statement {
        Statement::CreateTable(create) => create_table(create, names)?,
        Statement::CreateIndex(create) => {
            DdlOp::CreateIndex(index_parse::new_index(create, names)?)
        }
        // Dropped rows are never kept, which is what `PURGE` asks for. An index's name is unique
        // without its table.
        #[rustfmt::skip]
        Statement::Drop {
            object_type, if_exists, names: objects, cascade, temporary, restrict: _, purge: _,
            table: _,
        } => {
            let (if_exists, cascade) = (*if_exists, *cascade);
            match object_type {
                _ if *temporary => return Err(SqlError::unsupported("DROP TEMPORARY")),
                ObjectType::Table => {
                    let names = dropped(objects, if_exists, names)?;
                    DdlOp::DropTable { names, if_exists, cascade }
                }
                ObjectType::Index => {
                    let names = dropped(objects, if_exists, names)?;
                    DdlOp::DropIndex { names, if_exists, cascade }
                }
                other => return Err(SqlError::unsupported(format_args!("DROP {other}"))),
            }
        }
        Statement::Truncate(statement) => truncate(statement, names)?,
        other => return alter_parse::ddl_op(other, names),
    }))
}

fn truncate(truncate: &ast::Truncate, names: Names<'_>) -> SqlResult<DdlOp> {
    // A missing table is an error even with `IF EXISTS`, which PostgreSQL lacks.
    #[rustfmt::skip]
    let ast::Truncate {
        table_names, identity, cascade, partitions: None, on_cluster: None, table: _, if_exists: _,
    } = truncate else {
        return Err(SqlError::syntax("TRUNCATE takes only tables"));
    };
    let (mut tables, mut only) = (Vec::new(), Vec::new());
    for ast::TruncateTableTarget { name, only: is_only, has_asterisk: _ } in table_names {
        let name = object_name(name, names)?;
        only.extend(is_only.then(|| name.clone()));
        tables.push(name);
    }
    let restart = *identity == Some(ast::TruncateIdentityOption::Restart);
    Ok(DdlOp::Truncate {
        names: tables,
        only,
        restart,
        cascade: *cascade == Some(ast::CascadeOption::Cascade),
    })
}

/// Refuses the clauses that [`create_table`] does not read, unless they change no result.
fn check_form(create: &ast::CreateTable) -> SqlResult<()> {
    #[rustfmt::skip]
    let ast::CreateTable {
        // Read by the caller.
        name: _, temporary: _, if_not_exists: _, on_commit: _, columns: _, constraints: _,
        partition_by: _, partition_of: _, for_values: _, table_options: _,
        // How other databases store a table.
        global: _, transient: _, without_rowid: _, strict: _, order_by: _, cluster_by: _,
        clustered_by: _, diststyle: _, distkey: _, sortkey: _, backup: _, hive_formats: _,
        // Refused.
        query, like, inherits, clone, external, or_replace, dynamic: false, volatile: false,
        iceberg: false, snapshot: false, hive_distribution: ast::HiveDistributionStyle::NONE,
        file_format: None, location: None, version: None, comment: None, on_cluster: None,
        primary_key: None, copy_grants: false, enable_schema_evolution: None, change_tracking: None,
        data_retention_time_in_days: None, max_data_extension_time_in_days: None,
        default_ddl_collation: None, with_aggregation_policy: None, with_row_access_policy: None,
        with_storage_lifecycle_policy: None, with_tags: None, external_volume: None,
        base_location: None, catalog: None, catalog_sync: None, storage_serialization_policy: None,
        target_lag: None, warehouse: None, refresh_mode: None, initialize: None,
        require_user: false,
    } = create else {
        return Err(SqlError::unsupported("this form of CREATE TABLE"));
    };
    refuse_present(&[
        (query.is_some(), "CREATE TABLE AS"),
        (like.is_some(), "this form of LIKE"),
        (inherits.is_some(), "INHERITS"),
        (clone.is_some(), "CLONE"),
        (*external, "CREATE EXTERNAL TABLE"),
        (*or_replace, "CREATE OR REPLACE TABLE"),
    ])
}

fn create_table(create: &ast::CreateTable, names: Names<'_>) -> SqlResult<DdlOp> {
    check_form(create)?;
    let name = match create.temporary {
        true => names.created_temporary(&parts(&create.name)?)?,
        false => new_object_name(&create.name, names)?,
    };
    let on_commit = match create.on_commit {
        None | Some(ast::OnCommit::PreserveRows) => None,
        Some(ast::OnCommit::DeleteRows) => Some(OnCommit::DeleteRows),
        Some(ast::OnCommit::Drop) => Some(OnCommit::Drop),
    };
    if create.on_commit.is_some() && !create.temporary {
        let message = "ON COMMIT can only be used on temporary tables";
        return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    let mut columns = Vec::new();
    let mut keys = Keys::of(&name);
    for column in &create.columns {
        columns.push(new_column(column, &mut keys, names)?);
    }
    for constraint in &create.constraints {
        match constraint {
            TableConstraint::PrimaryKey(key) => {
                keys.primary(primary_key(key)?)?;
            }
            TableConstraint::Unique(key) => {
                keys.uniques.push(unique_key(key)?);
            }
            TableConstraint::ForeignKey(key) => keys.foreign.push(foreign_key(key, None, names)?),
            TableConstraint::Check(check) => {
                keys.checks.push(new_check(None, check)?);
            }
            other => return Err(SqlError::unsupported(format_args!("the constraint {other}"))),
        }
    }
    let partitioning = create.partition_by.as_deref().map(partitioning).transpose()?.map(Box::new);
    let mut likes = Vec::new();
    let partition_of = match (&create.partition_of, &create.for_values) {
        (Some(parent), Some(bound)) => {
            let source = object_name(parent, names)?;
            // Rows get identities from the table.
            let including = Including { identity: false, comments: false, ..Including::ALL };
            likes.push(Like { source: source.clone(), at: 0, including });
            Some(Box::new((source, bound_of(bound)?.into())))
        }
        _ => None,
    };
    Ok(DdlOp::CreateTable {
        exclusions: Vec::new(),
        name,
        if_not_exists: create.if_not_exists,
        columns,
        primary_key: keys.primary,
        uniques: keys.uniques,
        checks: keys.checks,
        foreign_keys: keys.foreign,
        likes,
        partitioning,
        partition_of,
        options: TableOptions { on_commit, ..table_options(&create.table_options)? },
    })
}

/// `PARTITION BY`, which the parser takes for a call.
fn partitioning(by: &ast::Expr) -> SqlResult<Partitioning> {
    let ast::Expr::Function(call) = by else {
        return Err(SqlError::syntax(format!("syntax error at or near \"{by}\"")));
    };
    let strategy = match call.name.to_string().to_lowercase().as_str() {
        "range" => Strategy::Range,
        "list" => Strategy::List,
        "hash" => Strategy::Hash,
        other => {
            let message = format!("unrecognized partitioning strategy \"{other}\"");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
    };
    let ast::FunctionArguments::List(list) = &call.args else {
        return Err(SqlError::syntax("a partition key is expected"));
    };
    let key = |arg: &ast::FunctionArg| match arg {
        _ if walk::queries(arg) > 0 => {
            let message = "cannot use subquery in partition key expression";
            Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
        }
        ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(expr)) => Ok(key_sql(expr)),
        other => Err(SqlError::syntax(format!("syntax error at or near \"{other}\""))),
    };
    let keys = list.args.iter().map(key).collect::<SqlResult<Vec<_>>>()?;
    if strategy == Strategy::List && keys.len() != 1 {
        let message = "cannot use \"list\" partition strategy with more than one column";
        return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    Ok(Partitioning { strategy, keys })
}

/// The rows of a partition.
fn bound_of(bound: &ast::ForValues) -> SqlResult<Bound> {
    let edge = |value: &ast::PartitionBoundValue| match value {
        ast::PartitionBoundValue::MinValue => Edge::Min,
        ast::PartitionBoundValue::MaxValue => Edge::Max,
        ast::PartitionBoundValue::Expr(expr) => Edge::Value(expr.to_sql()),
    };
    Ok(match bound {
        ast::ForValues::Default => Bound::Default,
        ast::ForValues::In(values) => Bound::List(values.iter().map(ToSql::to_sql).collect()),
        ast::ForValues::From { from, to } => {
            Bound::Range(from.iter().map(edge).collect(), to.iter().map(edge).collect())
        }
        ast::ForValues::With { modulus, remainder } => Bound::Hash(*modulus, *remainder),
    })
}

/// Parses a partition bound from its tokens.
pub fn partition_bound(tokens: &[TokenWithSpan]) -> SqlResult<Bound> {
    let words = ["create", "table", "p", "partition", "of", "t"]
        .map(|word| TokenWithSpan::wrap(Token::make_word(word, None)));
    let tokens = words.into_iter().chain(tokens.iter().cloned()).collect();
    let mut parser = Parser::new(&Postgres).with_tokens_with_locations(tokens);
    match &parser.parse_statement().map_err(parser_error)? {
        Statement::CreateTable(create) if let Some(bound) = &create.for_values => bound_of(bound),
        _ => Err(SqlError::syntax("the bound of a partition is expected")),
    }
}

fn table_options(with: &ast::CreateTableOptions) -> SqlResult<TableOptions> {
    let mut options = TableOptions::default();
    let given = match with {
        ast::CreateTableOptions::None => return Ok(options),
        ast::CreateTableOptions::With(given) => given,
        other => return Err(SqlError::unsupported(other)),
    };
    for option in given {
        let ast::SqlOption::KeyValue { key, value } = option else {
            return Err(SqlError::unsupported(option));
        };
        let value = match value {
            ast::Expr::Value(value) => match &value.value {
                ast::Value::SingleQuotedString(text) | ast::Value::EscapedStringLiteral(text) => {
                    text.clone()
                }
                other => other.to_sql(),
            },
            ast::Expr::Identifier(name) if name.quote_style.is_some() => name.value.clone(),
            ast::Expr::Identifier(name) => name.value.to_lowercase(),
            other => other.to_sql(),
        };
        options.take(&key.value, Some(&value))?;
    }
    Ok(options)
}

/// The constraints that stand among the columns of a table.
pub(super) struct Keys {
    table: String,
    pub(super) primary: Option<NewKey>,
    pub(super) uniques: Vec<NewKey>,
    pub(super) checks: Vec<NewCheck>,
    pub(super) foreign: Vec<NewForeignKey>,
}

impl Keys {
    pub(super) fn of(table: &str) -> Self {
        Self {
            table: table.to_owned(),
            primary: None,
            uniques: vec![],
            checks: vec![],
            foreign: vec![],
        }
    }

    fn primary(&mut self, key: NewKey) -> SqlResult<()> {
        if self.primary.is_some() {
            return Err(SqlError::new(
                SqlState::INVALID_TABLE_DEFINITION,
                format!("multiple primary keys for table \"{}\" are not allowed", self.table),
            ));
        }
        self.primary = Some(key);
        Ok(())
    }
}

/// A default expression, with sequence names qualified by their schema.
pub(super) fn default_of(expr: &ast::Expr, names: Names<'_>) -> DefaultExpr {
    let mut expr = expr.clone();
    rename_sequences(&mut expr, |text| {
        let name = object_named(text, names).ok()?;
        let is_there = names.catalog().map(|catalog| catalog.sequence(&name).is_some());
        let elsewhere = full_name::parts(&name).0 != full_name::PUBLIC && is_there == Some(true);
        elsewhere.then(|| full_name::sql(&name))
    });
    let _: ControlFlow<()> = walk::expressions_mut(&mut expr, |part| {
        if let ast::Expr::Function(call) = part
            && let [ast::ObjectNamePart::Identifier(name)] = call.name.0.as_mut_slice()
            && CLOCKS_AND_NAMES.iter().any(|word| name.value.eq_ignore_ascii_case(word))
        {
            name.value.make_ascii_uppercase();
        }
        ControlFlow::Continue(())
    });
    DefaultExpr { sql: expr.to_sql() }
}

/// Words of SQL that are values, which PostgreSQL shows in capitals.
const CLOCKS_AND_NAMES: [&str; 10] = [
    "CURRENT_CATALOG",
    "CURRENT_DATE",
    "CURRENT_ROLE",
    "CURRENT_SCHEMA",
    "CURRENT_TIME",
    "CURRENT_TIMESTAMP",
    "CURRENT_USER",
    "LOCALTIME",
    "LOCALTIMESTAMP",
    "SESSION_USER",
];

/// The type of a column that is called `serial` and the like.
fn serial(ty: &DataType) -> Option<PgType> {
    let DataType::Custom(name, modifiers) = ty else { return None };
    let name = name.0.last().and_then(|part| part.as_ident()).map(folded);
    match name.filter(|_| modifiers.is_empty())?.as_str() {
        "smallserial" | "serial2" => Some(PgType::Int2),
        "serial" | "serial4" => Some(PgType::Int4),
        "bigserial" | "serial8" => Some(PgType::Int8),
        _ => None,
    }
}

pub(super) fn new_column(
    column: &ast::ColumnDef,
    keys: &mut Keys,
    names: Names<'_>,
) -> SqlResult<NewColumn> {
    let ast::ColumnDef { name, data_type, options } = column;
    let (name, serial) = (folded(name), serial(data_type));
    let mut new = NewColumn {
        ty: match serial {
            Some(ty) => ty.into(),
            None => new_type(data_type, names)?,
        },
        nullable: true,
        default: None,
        name: name.clone(),
        sequence: serial.map(|_| NewSequence::default()),
        generated: None,
    };
    for ast::ColumnOptionDef { name: label, option } in options {
        let constraint = label.as_ref().map(folded);
        match option {
            ColumnOption::Null => {}
            ColumnOption::NotNull => new.nullable = false,
            ColumnOption::Collation(name) => {
                new.ty.collate(Some(names.of_collation(&parts(name)?)?))
            }
            // A `COLLATE` after the default belongs to the column.
            ColumnOption::Default(ast::Expr::Collate { expr, collation }) => {
                new.default = Some(default_of(expr, names));
                new.ty.collate(Some(names.of_collation(&parts(collation)?)?));
            }
            ColumnOption::Default(expr) => new.default = Some(default_of(expr, names)),
            ColumnOption::PrimaryKey(key) => {
                let columns = vec![name.clone()];
                keys.primary(NewKey { name: constraint, columns, ..primary_key(key)? })?;
            }
            ColumnOption::Comment(mark) if mark == NULLS_EQUAL => {
                keys.uniques.last_mut().into_iter().for_each(|key| key.nulls_equal = true);
            }
            ColumnOption::Unique(key) => {
                let columns = vec![name.clone()];
                keys.uniques.push(NewKey { name: constraint, columns, ..unique_key(key)? });
            }
            // The options of an identity's sequence are read before the parser runs.
            #[rustfmt::skip]
            ColumnOption::Generated {
                generated_as, generation_expr, generation_expr_mode, sequence_options: _,
                generated_keyword: _,
            } => {
                let is_virtual =
                    *generation_expr_mode == Some(ast::GeneratedExpressionMode::Virtual);
                refuse_present(&[(is_virtual, "a virtual generated column")])?;
                let identity = Some(*generated_as == GeneratedAs::Always);
                match generation_expr {
                    Some(expr) => new.generated = Some(expr.to_sql()),
                    None => new.sequence = Some(NewSequence { identity, ..NewSequence::default() }),
                }
            }
            ColumnOption::ForeignKey(key) => {
                let mut key = foreign_key(key, Some(&name), names)?;
                key.name = constraint.or(key.name);
                keys.foreign.push(key);
            }
            ColumnOption::Check(check) => keys.checks.push(new_check(label.as_ref(), check)?),
            other => return Err(SqlError::unsupported(format_args!("the column option {other}"))),
        }
    }
    Ok(new)
}
