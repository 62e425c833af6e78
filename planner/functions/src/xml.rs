//! The functions of `xml`, and those behind the constructs of SQL/XML.
//!
//! | construct | arguments of its function |
//! |---|---|
//! | `XMLELEMENT` | the name, the number of attributes, their names and values, the content |
//! | `XMLFOREST` | names and values |
//! | `XMLPARSE`, `XMLSERIALIZE` | the value, and whether it must be a document |
//! | `XMLROOT` | the value, the version, and the words after `STANDALONE` |

use std::fmt::Write as _;

use base64::Engine as _;
use quorate_types::array::{PgArray, element_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::simple::xml::{self, Declaration, escaped, escaped_attribute};
use quorate_types::text::to_text;
use quorate_types::{PgType, Simple};

use crate::call::{Arg, Call, Resolved, of_string, string};
use crate::json::values::to_json;
use crate::registry::Registry;

/// The type `xml`.
pub const XML: PgType = PgType::Simple(Simple::Xml);

/// The function that writes a `bytea` as the setting `xmlbinary`, its second argument, asks.
pub const BINARY: &str = "pg_xml_binary";

pub(crate) fn define(all: &mut Registry) {
    all.rule("pg_standard_xmlelement stable nonstrict", of_any_values, element);
    all.rule("pg_standard_xmlforest stable nonstrict", of_any_values, forest);
    all.rule("xmlconcat nonstrict", of_fragments, |_, v| concatenated(v));
    all.add("xmlconcat2(xml, xml) xml nonstrict", |_, v| concatenated(v));
    all.add("pg_standard_xmlparse(text, bool) xml", |_, v| {
        xml::check(string(&v[0])?, v[1] == Datum::Bool(true))?;
        Ok(of_string(string(&v[0])?))
    });
    all.add("pg_standard_xmlserialize(xml, bool) text", |_, v| {
        if v[1] == Datum::Bool(true) && xml::check(string(&v[0])?, true).is_err() {
            return Err(SqlError::new(SqlState::NOT_AN_XML_DOCUMENT, "not an XML document"));
        }
        Ok(of_string(string(&v[0])?))
    });
    all.add(
        ["pg_standard_xmlpi(text) xml", "pg_standard_xmlpi(text, text) xml nonstrict"],
        instruction,
    );
    all.add("pg_standard_xmlroot(xml, text, text) xml nonstrict", root);
    all.add("xmlcomment(text) xml", |_, v| match string(&v[0])? {
        text if text.contains("--") || text.ends_with('-') => {
            Err(SqlError::new(SqlState::INVALID_XML_COMMENT, "invalid XML comment"))
        }
        text => Ok(of_string(format!("<!--{text}-->"))),
    });
    all.add(
        [
            "pg_is_document(xml) bool",
            "xml_is_well_formed_document|xml_is_well_formed_content(text) bool",
        ],
        |call, v| {
            Ok(Datum::Bool(xml::check(string(&v[0])?, call.name.ends_with("document")).is_ok()))
        },
    );
    all.add(["xpath(text, xml) xml[]", "xpath(text, xml, text[]) xml[]"], |_, v| {
        PgArray::of(selected(v)?.into_iter().map(of_string).collect()).datum(XML)
    });
    all.add(
        ["xpath_exists|xmlexists(text, xml) bool", "xpath_exists(text, xml, text[]) bool"],
        |_, v| Ok(Datum::Bool(!selected(v)?.is_empty())),
    );
    all.add(format!("{BINARY}(bytea, text) xml"), binary);
}

fn of_any_values(_: &'static str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    let known = |arg: &Arg| if arg.ty == PgType::Unknown { PgType::Text } else { arg.ty };
    Ok(Some(Resolved { args: args.iter().map(known).collect(), ret: XML })
        .filter(|_| args.len() > 1))
}

fn of_fragments(_: &'static str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    match args.iter().find(|arg| ![XML, PgType::Unknown].contains(&arg.ty)) {
        Some(arg) => {
            let message =
                format!("argument of XMLCONCAT must be type xml, not type {}", arg.ty.sql_name());
            Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message))
        }
        None => Ok((!args.is_empty()).then(|| Resolved { args: vec![XML; args.len()], ret: XML })),
    }
}

fn binary(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    const LINE_BYTES: usize = 54;
    let bytes = v[0].bytes()?;
    let encoded = |line| base64::engine::general_purpose::STANDARD.encode(line);
    Ok(of_string(match string(&v[1])? {
        "hex" => hex::encode_upper(bytes),
        _ => Vec::from_iter(bytes.chunks(LINE_BYTES).map(encoded)).join("\r\n"),
    }))
}

/// A value as XML Schema writes it. `escape` is applied to what is not XML already.
fn mapped(value: &Datum<'_>, ty: PgType, escape: fn(&str) -> String) -> SqlResult<String> {
    Ok(match (ty.plain(), element_of(ty)) {
        (PgType::Bytea, _) => return Err(SqlError::unsupported("an array of bytea in XML")),
        (_, Some(of)) => {
            let mut out = String::new();
            for item in
                PgArray::from_bytes(value.bytes()?, of)?.items.iter().filter(|item| !item.is_null())
            {
                _ = write!(out, "<element>{}</element>", mapped(item, of, escaped)?);
            }
            out
        }
        (PgType::Bool, _) => to_json(value, ty)?,
        (PgType::Date | PgType::Timestamp | PgType::TimestampTz, _) => {
            let text = to_json(value, ty)?;
            if text.contains("infinity") {
                let message = format!(
                    "{} out of range",
                    if ty == PgType::Date { "date" } else { "timestamp" }
                );
                return Err(SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, message));
            }
            text.trim_matches('"').to_owned()
        }
        (XML, _) => to_text(value, ty)?.unwrap_or_default(),
        _ => {
            let text = to_text(value, ty)?.unwrap_or_default();
            quorate_types::watchdog::reserve(2 * text.len());
            escape(&text)
        }
    })
}

fn malformed() -> SqlError {
    SqlError::syntax("wrong arguments for a construct of SQL/XML")
}

/// The name of an element or an attribute, which the parser has escaped.
fn name<'v>(value: &'v Datum<'_>) -> SqlResult<&'v str> {
    if value.is_null() { Err(malformed()) } else { string(value).map_err(|_| malformed()) }
}

fn element(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let count = if let Datum::Int(count) = v[1] { usize::try_from(count).ok() } else { None };
    let first = count.filter(|count| *count < v.len() / 2).ok_or_else(malformed)? * 2 + 2;
    let tag = name(&v[0])?;
    let mut out = format!("<{tag}");
    for at in (3..first).step_by(2).filter(|at| !v[*at].is_null()) {
        let value = escaped_attribute(&mapped(&v[at], call.types[at], str::to_owned)?);
        _ = write!(out, " {}=\"{value}\"", name(&v[at - 1])?);
    }
    let content = (first..v.len()).filter(|at| !v[*at].is_null());
    let content: Vec<String> =
        content.map(|at| mapped(&v[at], call.types[at], escaped)).collect::<SqlResult<_>>()?;
    Ok(of_string(if content.is_empty() {
        out + "/>"
    } else {
        format!("{out}>{}</{tag}>", content.concat())
    }))
}

fn forest(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let mut out = String::new();
    for at in (1..v.len()).step_by(2).filter(|at| !v[*at].is_null()) {
        let tag = name(&v[at - 1])?;
        _ = write!(out, "<{tag}>{}</{tag}>", mapped(&v[at], call.types[at], escaped)?);
    }
    Ok(if out.is_empty() { Datum::Null } else { of_string(out) })
}

/// The fragments that are not NULL, under one declaration.
pub(crate) fn concatenated(values: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let mut common: Option<Declaration<'_>> = None;
    let mut bodies = String::new();
    for value in values.iter().filter(|value| !value.is_null()) {
        let (next, body) = Declaration::of(string(value)?);
        common = Some(common.map_or(next, |so_far| Declaration {
            version: so_far.version.filter(|_| so_far.version == next.version),
            standalone: so_far.standalone.zip(next.standalone).map(|(a, b)| a && b),
        }));
        bodies.push_str(body);
    }
    Ok(common.map_or(Datum::Null, |declaration| of_string(declaration.written() + &bodies)))
}

fn instruction(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    const INVALID: &str = "invalid XML processing instruction";
    let target = name(&v[0])?;
    if target.eq_ignore_ascii_case("xml") {
        return Err(SqlError::syntax(INVALID).with_detail("The target name cannot be \"xml\"."));
    }
    Ok(match v.get(1) {
        None => of_string(format!("<?{target}?>")),
        Some(Datum::Null) => Datum::Null,
        Some(data) if string(data)?.contains("?>") => {
            return Err(SqlError::new(SqlState::INVALID_XML_PROCESSING_INSTRUCTION, INVALID));
        }
        Some(data) => of_string(format!("<?{target} {}?>", string(data)?.trim_start_matches(' '))),
    })
}

fn root(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    if v[0].is_null() {
        return Ok(Datum::Null);
    }
    let (given, body) = Declaration::of(string(&v[0])?);
    let version = (!v[1].is_null()).then(|| string(&v[1])).transpose()?;
    let standalone = match name(&v[2])? {
        word @ ("YES" | "NO") => Some(word == "YES"),
        "NO VALUE" => None,
        _ => given.standalone,
    };
    Ok(of_string(Declaration { version, standalone }.written() + body))
}

/// What a call of `xpath` finds.
fn selected(v: &[Datum<'_>]) -> SqlResult<Vec<String>> {
    let pairs =
        v.get(2).map(|array| PgArray::from_bytes(array.bytes()?, PgType::Text)).transpose()?;
    let pairs = pairs.unwrap_or_else(|| PgArray::of(Vec::new()));
    if !matches!(pairs.dimensions[..], [] | [_, (2, _)]) {
        return Err(SqlError::new(
            SqlState::DATA_EXCEPTION,
            "invalid array for XML namespace mapping",
        )
        .with_detail(
            "The array must be two-dimensional with length of the second axis equal to 2.",
        ));
    } else if pairs.items.contains(&Datum::Null) {
        let message = "neither namespace name nor URI may be null";
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
    }
    let namespaces = pairs.items.chunks(2).map(|pair| Ok([string(&pair[0])?, string(&pair[1])?]));
    xml::select(string(&v[0])?, string(&v[1])?, &namespaces.collect::<SqlResult<Vec<_>>>()?)
}
