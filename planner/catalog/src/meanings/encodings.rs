//! The conversions whose results have changed with format 48. An alias or a value can stand for an
//! encoding, so each call is concerned that does not name unchanged ones by literals.

use quorate_syntax::tokens::tokenize;
use quorate_types::encodings::TextEncoding;
use sqlparser::tokenizer::Token;

use super::has_word;

const FUNCTIONS: [&str; 3] = ["convert", "convert_from", "convert_to"];
const CHANGED: [&str; 4] = ["BIG5", "EUC_CN", "EUC_JP", "KOI8U"];

/// Whether the argument at the start of some tokens is the name of an unchanged encoding.
fn is_unchanged(argument: &[Token]) -> bool {
    use Token::{Comma, DoubleColon, RParen, SingleQuotedString, Word};
    match argument {
        [SingleQuotedString(name), Comma | RParen, ..]
        | [SingleQuotedString(name), DoubleColon, Word(_), Comma | RParen, ..] => {
            TextEncoding::named(name).is_some_and(|encoding| !CHANGED.contains(&encoding.name))
        }
        _ => false,
    }
}

/// Whether all arguments after the first are such names, in the list that these tokens begin with.
fn are_unchanged(list: &[Token]) -> bool {
    let mut depth = 0;
    for (at, token) in list.iter().enumerate() {
        match token {
            Token::LParen | Token::LBracket => depth += 1,
            Token::RParen if depth == 1 => return true,
            Token::RParen | Token::RBracket => depth -= 1,
            Token::Comma if depth == 1 && !is_unchanged(&list[at + 1..]) => break,
            _ => {}
        }
    }
    false
}

/// A function that a text may call with a changed encoding.
pub(super) fn changed_in(sql: &str) -> Option<&'static str> {
    let text = sql.to_lowercase();
    text.contains("convert").then_some(())?;
    let tokens = tokenize(&text).unwrap_or_default();
    let tokens = Vec::from_iter(tokens.into_iter().map(|spanned| spanned.token));
    FUNCTIONS.into_iter().filter(|name| has_word(&text, name)).find(|name| {
        let is_call = |at: &usize| match &tokens[*at..] {
            [Token::Word(word), Token::LParen, ..] => word.value == *name,
            _ => false,
        };
        let calls = Vec::from_iter((0..tokens.len()).filter(is_call));
        calls.is_empty() || !calls.iter().all(|at| are_unchanged(&tokens[at + 1..]))
    })
}
