//! `ONLY` before a table. sqlparser does not read the word, so the parsed table gets it as a hint.

use std::ops::ControlFlow;

use sqlparser::ast::{self, TableFactor};
use sqlparser::tokenizer::{Location, TokenWithSpan};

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

/// Marks the tables of a statement that follow `ONLY` in its tokens.
pub(crate) fn mark(statement: &mut ast::Statement, tokens: &[TokenWithSpan]) {
    let pairs = tokens.windows(2).filter(|pair| is_word(pair.first(), "only"));
    let starts: Vec<Location> = pairs.map(|pair| pair[1].span.start).collect();
    if !starts.is_empty() {
        let _ = walk::visit_mut(statement, &mut Mark(starts));
    }
}
