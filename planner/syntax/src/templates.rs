//! Builds the tokens that replace a piece of syntax.

use sqlparser::tokenizer::{Span, Token, TokenWithSpan};

use crate::tokens::{is_word, tokenize};

pub(crate) type Tokens = Vec<TokenWithSpan>;

/// The tokens of a text, with each `?` replaced by the next of `parts`.
pub(crate) fn filled(text: &str, span: Span, parts: &[&[TokenWithSpan]]) -> Tokens {
    let mut parts = parts.iter();
    let mut out = Vec::new();
    for piece in text.split('?') {
        let tokens = tokenize(piece).unwrap_or_default().into_iter();
        out.extend(tokens.map(|token| TokenWithSpan::new(token.token, span)));
        out.extend(parts.next().into_iter().flat_map(|part| part.iter().cloned()));
    }
    out
}

/// The place of the first token outside brackets and `CASE` at which `ends` holds, or of a bracket
/// that closes, or else the end.
pub(crate) fn end_of(tokens: &[TokenWithSpan], ends: impl Fn(usize) -> bool) -> usize {
    let mut depth = 0;
    let found = (0..tokens.len()).find(|at| {
        let token = &tokens[*at];
        let is_outside = depth == 0;
        if matches!(token.token, Token::LParen | Token::LBracket) || is_word(Some(token), "case") {
            depth += 1;
        } else if matches!(token.token, Token::RParen | Token::RBracket)
            || is_word(Some(token), "end")
        {
            depth -= 1;
        }
        depth < 0 || is_outside && ends(*at)
    });
    found.unwrap_or(tokens.len())
}
