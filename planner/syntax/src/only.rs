//! `ONLY` before a table, and `*` after one. sqlparser reads neither. The parsed table gets `ONLY`
//! as a hint, and `*` says nothing.

use std::ops::ControlFlow;

use sqlparser::ast::{self, TableFactor};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan};

use crate::tokens::is_word;
use crate::walk;

const HINT: &str = "quorate_only";

/// Whether a hint of a table stands for `ONLY`.
pub fn is_mark(hint: &ast::Expr) -> bool {
    matches!(hint, ast::Expr::Identifier(name) if name.value == HINT)
}

/// The places at which the names after `ONLY` begin.
struct Mark(Vec<Location>);

impl ast::VisitorMut for Mark {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { name, with_hints, .. } = factor
            && let Some(first) = name.0.first().and_then(|part| part.as_ident())
            && self.0.contains(&first.span.start)
        {
            with_hints.push(ast::Expr::Identifier(ast::Ident::new(HINT)));
        }
        ControlFlow::Continue(())
    }
}

/// Marks the tables of a statement or an expression that follow `ONLY` in its tokens.
pub(crate) fn mark(tree: &mut impl ast::VisitMut, tokens: &[TokenWithSpan]) {
    let places = (0..tokens.len()).filter(|at| is_word(tokens.get(*at), "only"));
    let name = |at: usize| tokens[at + 1..].iter().find(|token| token.token != Token::LParen);
    let starts: Vec<Location> = places.filter_map(name).map(|name| name.span.start).collect();
    if !starts.is_empty() {
        let _ = walk::visit_mut(tree, &mut Mark(starts));
    }
}

/// How far back the clause around a `*` is looked for.
const CLAUSE_TOKENS_MAX: usize = 1000;

/// The words that begin a clause with expressions.
const CLAUSES: [&str; 8] =
    ["select", "where", "by", "having", "set", "returning", "limit", "delete"];

/// Whether the tokens end with the name of a table, so that a `*` after them is no operator.
pub(crate) fn ends_with_table(tokens: &[TokenWithSpan]) -> bool {
    let mut rest = tokens;
    loop {
        match rest {
            [.., name] if !matches!(name.token, Token::Word(_)) => return false,
            [before @ .., period, _] if period.token == Token::Period => rest = before,
            [_, .., _] => break,
            _ => return false,
        }
    }
    let before = &rest[..rest.len() - 1];
    let is_last = |word| is_word(before.last(), word);
    if CLAUSES.iter().chain(&["distinct", "all"]).any(|word| is_word(rest.last(), word))
        || is_last("from") && is_word(before.iter().rev().nth(1), "distinct")
    {
        return false;
    }
    if is_last("join") || is_last("update") && before.len() == 1 {
        return true;
    }
    if !is_last("from") && before[before.len() - 1].token != Token::Comma {
        return false;
    }
    let mut depth = 0;
    let mut has_from = false;
    for at in (0..before.len()).rev().take(CLAUSE_TOKENS_MAX) {
        let is = |word| is_word(before.get(at), word);
        match before[at].token {
            Token::RParen | Token::RBracket => depth += 1,
            Token::LParen | Token::LBracket if depth == 0 => return false,
            Token::LParen | Token::LBracket => depth -= 1,
            _ if depth > 0 => {}
            _ if is("from") => has_from |= !is_word(before.get(at.wrapping_sub(1)), "distinct"),
            _ if CLAUSES.into_iter().any(is) => return has_from,
            _ => {}
        }
    }
    false
}
