//! `jsonb_path_query` and related functions, `@?` and `@@`.

use quorate_types::PgType;
use quorate_types::array::PgArray;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::json::{self, Json};
use quorate_types::jsonpath::Path;
use quorate_types::keyenc::Datum;

use crate::call::Call;
use crate::names::ROWS_OF;
use crate::registry::Registry;

pub(crate) fn define(all: &mut Registry) {
    all.add("pg_path_exists|pg_ts_match(jsonb, jsonpath) bool", search);
    // The forms with `_tz` compare the results of `.datetime()` in the session's zone.
    for (more, tz) in
        ["", ", jsonb", ", jsonb, bool"].iter().flat_map(|more| [(more, ""), (more, "_tz")])
    {
        let rest = format!("{tz}(jsonb, jsonpath{more})");
        let flag = if tz.is_empty() { "" } else { " stable reads=zone" };
        all.add(format!("jsonb_path_exists{tz}|jsonb_path_match{rest} bool{flag}"), search);
        all.add(
            format!("jsonb_path_query_array{tz}|jsonb_path_query_first{rest} jsonb{flag}"),
            search,
        );
        all.add(format!("{ROWS_OF}jsonb_path_query{rest} jsonb[]{flag}"), search);
    }
}

fn read(value: &Datum<'_>) -> SqlResult<Json> {
    Ok(json::parse(&String::from_utf8_lossy(value.bytes()?))?.value)
}

fn search(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let root = read(&v[0])?;
    let mut path = Path::parse(&String::from_utf8_lossy(v[1].bytes()?))?;
    path.uses_zone = call.name.ends_with("_tz");
    let is_operator = matches!(call.name, "pg_path_exists" | "pg_ts_match");
    let silent = is_operator || v.get(3) == Some(&Datum::Bool(true));
    let variables = match v.get(2).map(read).transpose()? {
        None if is_operator => Json::Null,
        None => Json::Object(Vec::new()),
        Some(object @ Json::Object(_)) => object,
        Some(_) => {
            let message = "\"vars\" argument is not an object";
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
    };
    let name = call.name.trim_end_matches("_tz");
    if name.ends_with("exists") {
        return Ok(path.exists(&root, &variables, silent)?.map_or(Datum::Null, Datum::Bool));
    }
    let found = path.query(&root, &variables, silent)?;
    let value = |item: &Json| Datum::from(item.text().into_bytes());
    Ok(match (name, &found[..]) {
        ("jsonb_path_query_first", _) => found.first().map_or(Datum::Null, value),
        ("jsonb_path_query_array", _) => {
            value(&Json::Array(found.into_iter().map(Into::into).collect()))
        }
        _ if call.ret != PgType::Bool => {
            PgArray::of(found.iter().map(value).collect()).datum(PgType::Jsonb)?
        }
        (_, [Json::Bool(holds)]) => Datum::Bool(*holds),
        (_, found) if silent || found == [Json::Null] => Datum::Null,
        _ => {
            let message = "single boolean result is expected";
            return Err(SqlError::new(SqlState::SINGLETON_JSON_ITEM_REQUIRED, message));
        }
    })
}
