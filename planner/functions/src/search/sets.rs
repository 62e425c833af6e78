//! The functions of text search that return rows.

use quorate_types::array::{PgArray, array_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::fulltext::config::TOKEN_TYPES;
use quorate_types::keyenc::Datum;
use quorate_types::simple::search::vector;
use quorate_types::text::cut_name;
use quorate_types::{PgType, RowType, Simple};

use crate::call::{Arg, Call, Resolved, Rows, of_string, string};
use crate::inquiries::record;
use crate::registry::{Code, Registry};

/// The oid of the only parser, `default`.
const PARSER: i64 = 3722;

/// What each of [`TOKEN_TYPES`] is.
const DESCRIPTIONS: [&str; TOKEN_TYPES.len()] = [
    "Word, all ASCII",
    "Word, all letters",
    "Word, letters and digits",
    "Email address",
    "URL",
    "Host",
    "Scientific notation",
    "Version number",
    "Hyphenated word part, letters and digits",
    "Hyphenated word part, all letters",
    "Hyphenated word part, all ASCII",
    "Space symbols",
    "XML tag",
    "Protocol head",
    "Hyphenated word, letters and digits",
    "Hyphenated word, all ASCII",
    "Hyphenated word, all letters",
    "URL path",
    "File or path name",
    "Decimal notation",
    "Signed integer",
    "Unsigned integer",
    "XML entity",
];

pub(super) fn define(all: &mut Registry) {
    all.define("ts_token_type", Some(of_parser), &Code::Set(token_types));
}

fn of_parser(_: &'static str, args: &[Arg]) -> SqlResult<Option<Resolved>> {
    use PgType::{Int4, Oid, Text, Unknown};
    let [parser] = args else { return Ok(None) };
    let ret = record(&[("tokid", Int4), ("alias", Text), ("description", Text)]);
    Ok(match parser.ty {
        Oid | Int4 => Some(Resolved { args: vec![Oid], ret }),
        Text | Unknown => Some(Resolved { args: vec![Text], ret }),
        _ => None,
    })
}

/// The types of `unnest(tsvector)`.
pub(crate) fn of_document(args: &[Arg]) -> SqlResult<Option<Resolved>> {
    let positions = array_of(PgType::Int2)?;
    let weights = array_of(PgType::Text)?;
    let ret = record(&[("lexeme", PgType::Text), ("positions", positions), ("weights", weights)]);
    let ty = PgType::Simple(Simple::TsVector);
    Ok(matches!(args, [only] if only.ty == ty).then(|| Resolved { args: vec![ty], ret }))
}

fn rows(
    call: &Call<'_>,
    all: impl Iterator<Item = SqlResult<[Datum<'static>; 3]>>,
) -> SqlResult<Rows> {
    let row = RowType::in_type(call.ret).ok_or_else(|| SqlError::internal("a row expected"))?;
    let packed: Vec<_> = all.map(|fields| Ok(row.pack(&fields?)?.into())).collect();
    Ok(Box::new(packed.into_iter()))
}

fn token_types(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Rows> {
    let name = match &v[0] {
        Datum::Int(PARSER) => "default".to_owned(),
        Datum::Int(oid) => oid.to_string(),
        name => cut_name(string(name)?).to_owned(),
    };
    if !matches!(name.as_str(), "default" | "pg_catalog.default") {
        let message = format!("text search parser \"{name}\" does not exist");
        return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
    }
    let all = (1..).zip(TOKEN_TYPES).zip(DESCRIPTIONS);
    rows(call, all.map(|((id, name), text)| Ok([Datum::Int(id), of_string(name), of_string(text)])))
}

/// `unnest(tsvector)`
pub(crate) fn entries(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Rows> {
    let document = vector(v[0].bytes()?)?;
    let array = |items: Vec<Datum<'static>>, element| match items.is_empty() {
        true => Ok(Datum::Null),
        false => PgArray::of(items).datum(element),
    };
    rows(
        call,
        document.entries().iter().map(|entry| {
            let positions = entry.places.iter().map(|place| Datum::Int(place.0.into()));
            let weights = entry.places.iter().map(|place| of_string(place.1.letter().to_string()));
            Ok([
                of_string(entry.lexeme.as_str()),
                array(positions.collect(), PgType::Int2)?,
                array(weights.collect(), PgType::Text)?,
            ])
        }),
    )
}
