//! Spellings of values that earlier releases read and PostgreSQL refuses.

use quorate_syntax::print::literal;
use quorate_syntax::tokens::{is_word, word};
use quorate_types::clock_time::without_region;
use quorate_types::datetime::with_month_first;
use quorate_types::interval_text::read_interval;
use quorate_types::simple::network::ungrouped_mac;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// A valid spelling for the value that such a text had in a type; `None` for any other text.
fn respelled(text: &str, ty: &str) -> Option<String> {
    match ty {
        "interval" => {
            let (span, _) = read_interval(text).ok().filter(|(_, has_repeat)| *has_repeat)?;
            Some(format!("{:+} months {:+} days {:+} us", span.months, span.days, span.micros))
        }
        "date" | "timestamp" | "timestamptz" => {
            let lower = text.to_ascii_lowercase();
            let mut dates =
                lower.split_whitespace().filter(|word| word.starts_with(char::is_numeric));
            dates.find_map(|word| Some(lower.replacen(word, &with_month_first(word)?, 1)))
        }
        "time" | "timetz" => without_region(text).map(str::to_owned),
        "macaddr" => ungrouped_mac(text),
        _ => None,
    }
}

/// The same for a text whose type is not known.
pub(super) fn guessed(text: &str) -> Option<String> {
    ["date", "time", "interval", "macaddr"].iter().find_map(|ty| respelled(text, ty))
}

/// Whether a stored text may have such a literal.
pub(super) fn may_be_in(sql: &str) -> bool {
    sql.split('\'').skip(1).any(|text| guessed(text).is_some())
}

/// The valid spelling of such a literal, if its type is written beside it.
pub(super) fn typed(tokens: &[TokenWithSpan], at: usize) -> Option<String> {
    let Token::SingleQuotedString(text) = &tokens[at].token else { return None };
    let ty = match (&tokens[..at], &tokens[at + 1..]) {
        (_, [cast, ty, ..]) if cast.token == Token::DoubleColon => ty,
        ([.., cast, _], [_, ty, ..]) if is_word(Some(cast), "cast") => ty,
        (before, _) => before.last()?,
    };
    respelled(text, &word(ty)?).map(|text| literal(&text))
}
