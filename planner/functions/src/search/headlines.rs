//! `ts_headline`: excerpts of texts, and of the strings in a JSON.

use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::fulltext::headline::{Options, headline};
use quorate_types::json::Json;
use quorate_types::keyenc::Datum;
use quorate_types::text::from_text;

use super::{configured, query_of};
use crate::call::{Call, of_string, string};
use crate::registry::Registry;

pub(super) fn define(all: &mut Registry) {
    for kind in ["text", "json", "jsonb"] {
        for options in ["", ", text"] {
            all.add(
                format!("ts_headline({kind}, tsquery{options}) {kind} stable reads=search_config"),
                excerpt,
            );
            all.add(format!("ts_headline(regconfig, {kind}, tsquery{options}) {kind}"), excerpt);
        }
    }
}

/// Takes a word or a quoted text off the front of a list of options.
fn take_item(rest: &mut &str, ends: impl Fn(char) -> bool) -> Option<String> {
    let Some(quote) = rest.chars().next().filter(|first| matches!(first, '"' | '\'')) else {
        let (word, after) = rest.split_at(rest.find(ends).unwrap_or(rest.len()));
        *rest = after;
        return Some(word.to_owned()).filter(|word| !word.is_empty());
    };
    let mut text = String::new();
    loop {
        let (part, after) = rest[1..].split_once(quote)?;
        text.push_str(part);
        *rest = after;
        if !after.starts_with(quote) {
            return Some(text);
        }
        text.push(quote);
    }
}

/// The names and values in `a=1, b = "x y"`; `None` if the text is malformed.
fn pairs(mut rest: &str) -> Option<Vec<(String, String)>> {
    let is_gap = |c: char| c.is_whitespace() || c == ',';
    let mut all = Vec::new();
    while !rest.trim_start_matches(is_gap).is_empty() {
        rest = rest.trim_start_matches(is_gap);
        let name = take_item(&mut rest, |c| c.is_whitespace() || c == '=')?;
        rest = rest.trim_start().strip_prefix('=')?.trim_start();
        all.push((name, take_item(&mut rest, is_gap)?));
    }
    Some(all)
}

fn options_of(text: &str) -> SqlResult<Options> {
    let invalid = |message: &str| Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    let malformed = || SqlError::syntax(format!("invalid parameter list format: \"{text}\""));
    let mut options = Options::default();
    for (name, value) in pairs(text).ok_or_else(malformed)? {
        let number = || from_text(&value, PgType::Int4)?.int();
        match name.to_lowercase().as_str() {
            "maxwords" => options.words_max = number()?,
            "minwords" => options.words_min = number()?,
            "shortword" => options.short_word = number()?,
            "maxfragments" => options.fragments_max = number()?,
            "startsel" => options.start = value,
            "stopsel" => options.stop = value,
            "fragmentdelimiter" => options.delimiter = value,
            "highlightall" => {
                let yes = ["1", "on", "true", "t", "y", "yes"];
                options.is_whole = yes.contains(&value.to_lowercase().as_str());
            }
            _ => return invalid(&format!("unrecognized headline parameter: \"{name}\"")),
        }
    }
    match options {
        _ if options.is_whole => Ok(options),
        _ if options.words_min >= options.words_max => {
            invalid("MinWords should be less than MaxWords")
        }
        Options { words_min: ..1, .. } => invalid("MinWords should be positive"),
        Options { short_word: ..0, .. } => invalid("ShortWord should be >= 0"),
        Options { fragments_max: ..0, .. } => invalid("MaxFragments should be >= 0"),
        _ => Ok(options),
    }
}

/// Writes a JSON without white space, and with other strings as its values.
#[recursive::recursive]
fn write(value: &Json, changed: &dyn Fn(&str) -> String, out: &mut String) {
    let separator = |place: usize| if place > 0 { "," } else { "" };
    match value {
        Json::String(text) => out.push_str(&Json::String(changed(text)).text()),
        Json::Array(items) => {
            out.push('[');
            for (place, item) in items.iter().enumerate() {
                out.push_str(separator(place));
                write(&item.value, changed, out);
            }
            out.push(']');
        }
        Json::Object(members) => {
            out.push('{');
            for (place, (key, member)) in members.iter().enumerate() {
                out.extend([separator(place), &Json::String(key.clone()).text(), ":"]);
                write(&member.value, changed, out);
            }
            out.push('}');
        }
        _ => out.push_str(&value.text()),
    }
}

fn excerpt(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (config, v) = configured(call, v)?;
    let query = query_of(&v[1])?;
    let options = options_of(v.get(2).map_or(Ok(""), string)?)?;
    let of_text = |text: &str| headline(&config, text, &query, &options);
    if call.ret == PgType::Text {
        return Ok(of_string(of_text(string(&v[0])?)));
    }
    let mut json = String::new();
    write(&quorate_types::json::parse(string(&v[0])?)?.value, &of_text, &mut json);
    from_text(&json, call.ret)
}
