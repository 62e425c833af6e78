//! Long chains of operators: `a = 1 OR a = 2 OR …`, `1 + 1 + …`, `SELECT … UNION SELECT …`.
//!
//! sqlparser reads a chain in a loop, whatever its length, and makes a tree as deep as the chain is
//! long; walking such a tree, or just dropping it, overflows the stack. So chains are counted in
//! the tokens, before there is a tree, and ANDs and ORs, which programs do chain by the thousand,
//! are put into a balanced tree.

use std::ops::ControlFlow;

use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::ast::{self, BinaryOperator as Op, Expr, VisitorMut};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::balanced::balanced;
use crate::tokens::position;
use crate::walk;

/// ANDs and ORs in a chain.
pub const CONDITIONS_MAX: usize = 10_000;
/// Other operators in a chain.
pub const OPERATORS_MAX: usize = 300;
/// `UNION`, `INTERSECT` and `EXCEPT` in a chain.
pub const QUERIES_MAX: usize = 500;
/// Links of chains that are nested in each other. Ten conditions count as one link, and a query as
/// three.
const NESTED_LINKS_MAX: usize = 2_000;

/// A chain of ANDs or of ORs this long is put into a balanced tree.
const BALANCED_FROM: usize = 16;

/// What was counted within a pair of brackets.
#[derive(Default)]
struct Counted {
    conditions: usize,
    operators: usize,
    queries: usize,
    /// The links of the longest chain so far.
    longest: usize,
    /// The most links that were nested in any inner pair of brackets.
    inner: usize,
}

impl Counted {
    fn nested_links(&self) -> usize {
        self.longest + self.inner
    }

    fn within_limits(&self) -> bool {
        self.conditions <= CONDITIONS_MAX
            && self.operators <= OPERATORS_MAX
            && self.queries <= QUERIES_MAX
            && self.nested_links() <= NESTED_LINKS_MAX
    }

    fn see(&mut self, token: &Token) {
        match token {
            Token::Comma | Token::SemiColon => (self.conditions, self.operators) = (0, 0),
            Token::Word(word) if word.value.eq_ignore_ascii_case("isnull") => self.operators += 1,
            Token::Word(word) if word.quote_style.is_none() => self.see_word(word.keyword),
            Token::Period => {}
            operand if is_operand(operand) => {}
            _ => self.operators += 1,
        }
    }

    fn see_word(&mut self, word: Keyword) {
        match word {
            Keyword::AND | Keyword::OR => {
                self.conditions += 1;
                self.operators = 0;
            }
            Keyword::UNION | Keyword::INTERSECT | Keyword::EXCEPT => self.queries += 1,
            Keyword::SELECT
            | Keyword::FROM
            | Keyword::WHERE
            | Keyword::ON
            | Keyword::WHEN
            | Keyword::THEN
            | Keyword::ELSE => (self.conditions, self.operators) = (0, 0),
            Keyword::NOT
            | Keyword::IS
            | Keyword::IN
            | Keyword::LIKE
            | Keyword::ILIKE
            | Keyword::SIMILAR
            | Keyword::BETWEEN
            | Keyword::AT
            | Keyword::COLLATE
            | Keyword::OPERATOR
            | Keyword::NOTNULL => self.operators += 1,
            _ => {}
        }
    }
}

/// Whether a token is a name or a value.
fn is_operand(token: &Token) -> bool {
    matches!(
        token,
        Token::Word(_)
            | Token::Number(..)
            | Token::SingleQuotedString(_)
            | Token::NationalStringLiteral(_)
            | Token::HexStringLiteral(_)
            | Token::Placeholder(_)
    )
}

/// Whether what stands after these tokens can only be an operand, whatever word it is: sqlparser
/// takes `a.end + a.end` and `1 + end + on` as names. Only FROM with a relation may follow a star.
fn wants_operand(tokens: &[TokenWithSpan], at: usize, word: Keyword) -> bool {
    let before = at.checked_sub(1).and_then(|before| tokens.get(before));
    match before.map(|token| &token.token) {
        Some(Token::Mul) => {
            let relation = tokens.get(at + 1).map(|token| &token.token);
            let relation = matches!(relation, Some(Token::Word(_) | Token::LParen));
            word != Keyword::FROM || !relation
        }
        Some(operand) if is_operand(operand) => false,
        Some(
            Token::LParen
            | Token::RParen
            | Token::LBracket
            | Token::RBracket
            | Token::Comma
            | Token::SemiColon,
        )
        | None => false,
        Some(_) => true,
    }
}

/// `54001` for a chain that is too long.
pub fn check(tokens: &[TokenWithSpan]) -> SqlResult<()> {
    let mut outer = Vec::new();
    let mut here = Counted::default();
    for (i, token) in tokens.iter().enumerate() {
        let word = match &token.token {
            Token::Word(word) if word.quote_style.is_none() => word.keyword,
            _ => Keyword::NoKeyword,
        };
        // CASE begins an operand; all other words that count would end one.
        let after_period = i > 0 && tokens[i - 1].token == Token::Period;
        let operand = wants_operand(tokens, i, word);
        if word != Keyword::NoKeyword && (after_period || operand && word != Keyword::CASE) {
            if matches!(word, Keyword::NOT) && !after_period {
                here.operators += 1;
            }
            continue;
        }
        match (&token.token, word) {
            (Token::LParen, _) | (_, Keyword::CASE) => outer.push(std::mem::take(&mut here)),
            (Token::LBracket, _) => {
                // Subscripts are a chain as well.
                here.operators += 1;
                if here.within_limits() {
                    outer.push(std::mem::take(&mut here));
                }
            }
            (Token::RParen | Token::RBracket, _) | (_, Keyword::END) => {
                let closed = std::mem::replace(&mut here, outer.pop().unwrap_or_default());
                here.inner = here.inner.max(closed.nested_links());
            }
            (other, _) => here.see(other),
        }
        here.longest = here.longest.max(here.operators + 3 * here.queries + here.conditions / 10);
        if !here.within_limits() {
            let limits = format!(
                "A chain may have {OPERATORS_MAX} operators, {CONDITIONS_MAX} conditions joined \
                 by AND and OR, and {QUERIES_MAX} queries joined by UNION, INTERSECT and EXCEPT. \
                 Chains that are nested in each other have a limit together."
            );
            let message = "stack depth limit exceeded";
            return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message)
                .with_detail(limits)
                .at(position(token.span.start)));
        }
    }
    Ok(())
}

/// Puts long chains of ANDs and of ORs into balanced trees, their conditions in the same order.
pub fn balance(statement: &mut impl ast::VisitMut) {
    struct Balance;
    impl VisitorMut for Balance {
        type Break = ();

        fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
            for op in [Op::And, Op::Or] {
                if is_long(expr, &op) {
                    let whole = std::mem::replace(expr, Expr::Tuple(Vec::new()));
                    let join = |left, right| {
                        let (left, right) = (Box::new(left), Box::new(right));
                        Expr::BinaryOp { left, op: op.clone(), right }
                    };
                    *expr = balanced(links(whole, &op), join).expect("a chain has a first link");
                }
            }
            ControlFlow::Continue(())
        }
    }
    // The visitor never breaks.
    let _ = walk::visit_mut(statement, &mut Balance);
}

fn is_long(expr: &Expr, chained: &Op) -> bool {
    let mut at = expr;
    for _ in 0..BALANCED_FROM {
        match at {
            Expr::BinaryOp { left, op, .. } if op == chained => at = left,
            _ => return false,
        }
    }
    true
}

/// The links of a chain, in the order of the text.
fn links(whole: Expr, chained: &Op) -> Vec<Expr> {
    let mut links = Vec::new();
    let mut at = whole;
    loop {
        match at {
            Expr::BinaryOp { left, op, right } if op == *chained => {
                links.push(*right);
                at = *left;
            }
            first => {
                links.push(first);
                links.reverse();
                return links;
            }
        }
    }
}
