//! Types from their syntax trees.

use quorate_syntax::capitals::with_quotes;
use quorate_syntax::dialect::Postgres;
use quorate_syntax::lacking::refuse_present;
use quorate_syntax::tokens::parser_error;
use quorate_types::PgType;
use quorate_types::array::array_of;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::{PUBLIC, QualifiedName};
use quorate_types::pseudo::Pseudo;
use quorate_types::simple::is_of_extension;
use sqlparser::ast::{
    self, ArrayElemTypeDef, CharacterLength, DataType, ExactNumberInfo, ObjectName, TimezoneInfo,
};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::Token;

use super::listed::{row_of, stored_type, with_brackets};
use super::written::NewType;
use super::{cast_target, undefined_type};
use crate::built_in;
use crate::extensions;
use crate::names::Names;
use crate::names::syntax::{folded, object_name, object_named, user_type_name};
use crate::schemas::INFORMATION_SCHEMA;
use crate::schemas::PG_CATALOG;
use crate::store::snapshot::CatalogSnapshot;
use crate::types::is_built_in_type;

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
        DataType::Interval { fields: Some(fields), precision } => {
            let digits = Vec::from_iter(precision.iter().map(|p| *p as i64));
            let ty = PgType::with_modifiers(&format!("interval {fields}"), &digits)?;
            return ty.ok_or_else(|| SqlError::internal("unknown fields of an interval"));
        }
        DataType::Interval { fields: None, precision } => {
            ("interval", precision.iter().map(|p| *p as i64).collect())
        }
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
        DataType::GeometricType(kind) => {
            return custom(&vec![ast::Ident::new(kind.to_string())].into(), &[], names);
        }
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
    let def = || names.catalog()?.user_type(&user_type_name(name, names)?);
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
    let name = def.name.sql_with_schema();
    let brackets = &text[element.len()..];
    Some(format!("{name}{brackets}"))
}

/// The oid of a type by its name in SQL, that of a domain included.
///
/// # Errors
/// `42704` if there is none.
pub fn type_oid(text: &str, names: Names<'_>) -> SqlResult<u32> {
    let text = &*with_quotes(text);
    let mut parser = Parser::new(&Postgres).try_with_sql(text).map_err(parser_error)?;
    let written = parser.parse_data_type().map_err(parser_error)?;
    let written = with_brackets(&written, names).unwrap_or(written);
    let named = named_oids(&written, names).filter(|_| parser.peek_token().token == Token::EOF);
    named.map_or_else(|| type_named(text, names).map(|ty| ty.oid()), |(oid, _)| Ok(oid))
}

/// The oids of a type and of its arrays, if the catalog has a type of this name that no column
/// has, or that a user has made.
fn named_oids(ty: &DataType, names: Names<'_>) -> Option<(u32, u32)> {
    let name = match ty {
        DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => {
            return named_oids(element, names).map(|(_, array)| (array, array));
        }
        DataType::Trigger => return Some((Pseudo::Trigger.oid(), 0)),
        DataType::Custom(name, modifiers) if modifiers.is_empty() => name,
        _ => return None,
    };
    let full = object_name(name, names).ok()?;
    let is_plain = name.0.len() == 1;
    let schema = if is_plain { PG_CATALOG } else { full.schema() };
    if let Some(row) = built_in::type_named(schema, full.local())
        .filter(|_| !is_built_in_type(full.local()) || user_type_name(name, names).is_none())
        .or_else(|| row_of(ty, names))
    {
        return Some((row.oid(), row.number("typarray")));
    }
    let catalog = names.catalog()?;
    let full = user_type_name(name, names)?;
    let of_relation =
        || catalog.table(&full).map(|def| def.id).or(catalog.view(&full).map(|def| def.id));
    match catalog.user_type(&full) {
        Some(def) => Some((def.id.oid(), def.id.oid() + 1)),
        None => of_relation().map(crate::ObjectId::row_type_oids),
    }
}

fn custom(name: &ObjectName, modifiers: &[String], names: Names<'_>) -> SqlResult<PgType> {
    let last = name.0.last().and_then(|p| p.as_ident()).map(folded).unwrap_or_default();
    // Users may make types of these names.
    const LACKING: &str = "ltxtquery sparsevec cid xid8 pg_snapshot txid_snapshot";
    let undefined = || match LACKING.split(' ').any(|name| name == last) {
        true => SqlError::unsupported(format_args!("the type {last}")),
        false => undefined_type(&QualifiedName::unqualified(&last)),
    };
    let schema = name.0.len().checked_sub(2).and_then(|at| name.0[at].as_ident()).map(folded);
    let is_home = |schema: &str| match names.catalog() {
        Some(catalog) => catalog.qualifies(schema, extensions::of_type(&last)),
        None => schema == PUBLIC && is_of_extension(&last),
    };
    // These two domains of the standard have no constraints.
    match (schema.as_deref(), &*last) {
        (Some(INFORMATION_SCHEMA), "sql_identifier") => return Ok(PgType::Name),
        (Some(INFORMATION_SCHEMA), "character_data") => return Ok(PgType::Varchar(None)),
        _ => {}
    }
    let of_system = schema.as_ref().is_none_or(|schema| schema == "pg_catalog" || is_home(schema));
    // Quoted, `char` is another type than without.
    let quoted = name.0.last().and_then(|p| p.as_ident()).is_some_and(|i| i.quote_style.is_some());
    if quoted && last == "char" && modifiers.is_empty() {
        return Ok(PgType::Byte);
    }
    let numbers: Result<Vec<i64>, _> = modifiers.iter().map(|m| m.parse()).collect();
    let found = PgType::with_modifiers(&last, &numbers.map_err(|_| undefined())?)?;
    let found = found.filter(|ty| of_system && !matches!(ty, PgType::Unknown | PgType::Void));
    let is_row =
        |name: &QualifiedName| names.catalog().map(|catalog| catalog.row_type(name).is_some());
    let is_defined = || {
        user_type_name(name, names)
            .is_some_and(|name| cast_target(&name, names).is_some() || is_row(&name) == Some(true))
    };
    if let Some(found) = found.filter(|_| !is_defined()) {
        return Ok(found);
    }
    const KNOWN: [&str; 5] = ["serial", "bigserial", "smallserial", "serial4", "serial8"];
    if KNOWN.contains(&last.as_str()) {
        return Err(SqlError::unsupported(format_args!("the type {last}")));
    }
    let full = object_name(name, names)?;
    let is_row = is_row(&full);
    match cast_target(&full, names) {
        Some(found) if modifiers.is_empty() => Ok(found),
        _ if is_row == Some(true) => Err(SqlError::unsupported("the type of a table's rows")),
        _ if modifiers.is_empty() => stored_type(name, names).unwrap_or_else(|| Err(undefined())),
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

/// A type as a definition names it.
pub fn new_type(ty: &DataType, names: Names<'_>) -> SqlResult<NewType> {
    if let Some(array) = with_brackets(ty, names) {
        return new_type(&array, names);
    }
    let name_of = |ty: &DataType| match ty {
        DataType::Custom(name, modifiers) if modifiers.is_empty() => object_name(name, names).ok(),
        _ => None,
    };
    let (element, array) = match ty {
        DataType::Array(ast::ArrayElemTypeDef::SquareBracket(element, _)) => (&**element, true),
        ty => (ty, false),
    };
    // A domain, which a cast may not name.
    let is_users = |name: &QualifiedName| {
        let is_built_in = PgType::by_name(name.local()).is_some();
        let is_table = |catalog: &CatalogSnapshot| catalog.table(name).is_some() && !is_built_in;
        names
            .catalog()
            .is_some_and(|catalog| catalog.user_type(name).is_some() || is_table(catalog))
    };
    if let DataType::Custom(written, modifiers) = element
        && modifiers.is_empty()
        && let Some(name) = user_type_name(written, names).filter(is_users)
    {
        return Ok(NewType::Named { name, array });
    }
    match pg_type(ty, names) {
        Err(error) if error.sqlstate == SqlState::UNDEFINED_OBJECT => match name_of(element) {
            Some(name) => Ok(NewType::Named { name, array }),
            None => Err(error),
        },
        known => known.map(NewType::Known),
    }
}
