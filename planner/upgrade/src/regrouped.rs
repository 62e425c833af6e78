//! Finds the texts that releases before format 43 may have parsed differently. A resolved text has
//! all its brackets, so this concerns only those that are stored as they were written.

use quorate_catalog::CatalogSnapshot;
use quorate_catalog::expressions::may_contain;
use quorate_catalog::routines::BodyForm;
use quorate_syntax::tokens::{is_word, tokenize, word};
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// The words that end every operand.
const ENDS: [&str; 8] = ["and", "or", "then", "else", "end", "when", "from", "where"];

/// Whether an operator has got another precedence, before its operand or between two.
fn has_moved(token: &Token) -> bool {
    matches!(
        token,
        Token::Tilde
            | Token::TildeAsterisk
            | Token::ExclamationMarkTilde
            | Token::ExclamationMarkTildeAsterisk
            | Token::DoubleTilde
            | Token::DoubleTildeAsterisk
            | Token::ExclamationMarkDoubleTilde
            | Token::ExclamationMarkDoubleTildeAsterisk
            | Token::AtSign
            | Token::PGSquareRoot
            | Token::PGCubeRoot
            | Token::DoubleExclamationMark
            | Token::Sharp
            | Token::AtDashAt
            | Token::AtAt
            | Token::QuestionMarkDash
            | Token::QuestionPipe
    )
}

/// Whether tokens begin with a whole operand that is only one of them.
fn is_single(tokens: &[TokenWithSpan]) -> bool {
    tokens.get(1).is_none_or(|next| {
        matches!(next.token, Token::RParen | Token::Comma | Token::SemiColon)
            || ENDS.iter().any(|end| is_word(Some(next), end))
    })
}

/// Whether there is a comma before the bracket ends in which the tokens begin.
fn has_comma(tokens: &[TokenWithSpan]) -> bool {
    let mut depth = 0_usize;
    for token in tokens {
        match (&token.token, depth) {
            (Token::Comma, 0) => return true,
            (Token::RParen, 0) => break,
            (Token::LParen, _) => depth += 1,
            (Token::RParen, _) => depth -= 1,
            _ => {}
        }
    }
    false
}

/// An operator or a word by which a text may have had another meaning.
pub fn in_text(sql: &str) -> Option<String> {
    let tokens = tokenize(sql).ok()?;
    let has_power = tokens.iter().any(|token| token.token == Token::Caret);
    let is_concerned = |at: &usize| {
        let rest = &tokens[at + 1..];
        let next = rest.first().map(|next| &next.token);
        match (&tokens[*at].token, word(&tokens[*at]).as_deref()) {
            (Token::Spaceship, _) => true,
            (Token::Caret | Token::Minus | Token::Plus, _) => {
                has_power && matches!(next, Some(Token::Minus | Token::Plus))
            }
            (_, Some("operator")) => next == Some(&Token::LParen),
            (_, Some("not")) => is_word(rest.first(), "exists"),
            (_, Some("leading" | "trailing")) => has_comma(rest),
            (_, Some("char" | "character" | "bit")) => {
                matches!(next, Some(Token::SingleQuotedString(_)))
            }
            (token, _) => has_moved(token) && !is_single(rest),
        }
    };
    (0..tokens.len()).find(is_concerned).map(|at| tokens[at].token.to_string())
}

/// The same in the routines that a stored expression may call.
pub(crate) fn in_routines(catalog: &CatalogSnapshot, sql: &str) -> Option<String> {
    let named = catalog.named_in(sql);
    let (mut called, mut others): (Vec<_>, Vec<_>) =
        catalog.routines().partition(|def| named.contains(&def.id));
    while let Some(caller) = called.pop() {
        let written = match caller.form {
            Some(BodyForm::Return | BodyForm::Atomic) => None,
            Some(BodyForm::Text) | None => Some(caller.body.as_str()),
        };
        if let Some(found) = written.and_then(in_text) {
            return Some(found);
        }
        called.extend(others.extract_if(.., |def| may_contain(&caller.body, def.name.local())));
    }
    None
}
