//! `EXCLUDE` in the frame of a window. sqlparser lacks it, so it is spelled as a last sort key.

use sqlparser::ast::{Expr, OrderByExpr};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::tokens::is_word;

/// The start of the name that is such a key.
pub const MARK: &str = "quorate excludes ";

/// The rows that are left out of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Excluded {
    /// The row itself.
    CurrentRow,
    /// The row and its peers.
    Group,
    /// The peers without the row.
    Ties,
}

impl Excluded {
    const ALL: [Self; 3] = [Self::CurrentRow, Self::Group, Self::Ties];

    /// The words after `EXCLUDE`.
    pub fn words(self) -> &'static str {
        ["CURRENT ROW", "GROUP", "TIES"][self as usize]
    }

    /// The sort keys of a window as they were written, and what its frame excludes.
    pub fn in_keys(keys: &[OrderByExpr]) -> (&[OrderByExpr], Option<Self>) {
        let [written @ .., OrderByExpr { expr: Expr::Identifier(last), .. }] = keys else {
            return (keys, None);
        };
        let found =
            Self::ALL.into_iter().find(|one| last.value.strip_prefix(MARK) == Some(one.words()));
        (if found.is_some() { written } else { keys }, found)
    }
}

/// Moves the clause at the start of `tokens` in front of its frame. Returns its length.
pub(crate) fn spell(tokens: &[TokenWithSpan], out: &mut Vec<TokenWithSpan>) -> Option<usize> {
    let follows =
        |words: &str| words.split(' ').zip(1..).all(|(word, at)| is_word(tokens.get(at), word));
    if follows("no others") {
        return Some(3);
    }
    let excluded = Excluded::ALL.into_iter().find(|one| follows(&one.words().to_lowercase()))?;
    // The places of the window's tokens outside further brackets, from the last to the first.
    let mut depth = 0;
    let places = (0..out.len()).rev().map_while(|at| {
        depth +=
            i32::from(out[at].token == Token::RParen) - i32::from(out[at].token == Token::LParen);
        (depth >= 0).then_some((at, depth))
    });
    let places = Vec::from_iter(places.filter(|place| place.1 == 0).map(|place| place.0));
    let last_of = |words: &[&str]| {
        places.iter().copied().find(|at| words.iter().any(|word| is_word(out.get(*at), word)))
    };
    let frame = last_of(&["rows", "range", "groups"])?;
    let mut key = match last_of(&["order"]) {
        Some(_) => vec![Token::Comma],
        None => vec![Token::make_keyword("ORDER"), Token::make_keyword("BY")],
    };
    key.push(Token::make_word(&format!("{MARK}{}", excluded.words()), Some('"')));
    out.splice(
        frame..frame,
        key.into_iter().map(|token| TokenWithSpan::new(token, tokens[0].span)),
    );
    Some(1 + excluded.words().split(' ').count())
}
