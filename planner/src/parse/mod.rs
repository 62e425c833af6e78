//! Rewrites the syntax tree of a statement into the syntax that DataFusion takes.
//!
//! The statements themselves come from [`quorate_bind`], whose types are exported here too.

mod calls;
mod check;
mod clauses;
mod collate;
mod distinct_on;
mod empty_catalog;
mod expanded;
mod having;
pub(crate) mod moments;
pub mod ordered_sets;
pub mod rewrite;
mod rows;
pub mod search_path;
mod series;
pub mod setops;
mod stand_ins;
pub(crate) mod subqueries;
mod ties;
pub(crate) mod values;
mod windows;

use std::borrow::Cow;
use std::ops::ControlFlow;

use quorate_catalog::CatalogSnapshot;
use quorate_catalog::named::Path;
use quorate_syntax::dialect::Postgres;
use quorate_syntax::locking::{LockStrength, LockWait};
use quorate_syntax::print::ToSql;
use quorate_syntax::tokens::{self, parser_error};
use quorate_syntax::tree::tree;
use quorate_syntax::{asof, chains, inference, walk};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::ast::{self, Visitor};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::TokenWithSpan;

pub use quorate_bind::commands::*;
pub use quorate_bind::{Statement, StatementKind, parse};
pub use quorate_syntax::asof::AsOf;
pub use quorate_syntax::fingerprint::Literal;
pub use search_path::SearchPath;

/// The syntax trees of a [`Statement`] that becomes a plan.
pub trait Trees {
    /// The tree with placeholders for the lifted literals.
    fn parse_plan(&self) -> SqlResult<Parsed>;

    /// The tree with the literals as they stand in the text.
    fn parse_literal(&self) -> SqlResult<Parsed>;
}

impl Trees for Statement {
    fn parse_plan(&self) -> SqlResult<Parsed> {
        parsed(self.tokens(), self.whole())
    }

    fn parse_literal(&self) -> SqlResult<Parsed> {
        let mut tokens = tokens::split(tokens::tokenize(&self.text)?).pop().unwrap_or_default();
        tokens::cut_names(&mut tokens);
        asof::take(&mut tokens, &self.text)?;
        parsed(&tokens, &self.text)
    }
}

/// A statement that becomes a plan.
#[derive(Debug, Clone)]
pub struct Parsed {
    /// The syntax tree; lifted literals are placeholders, locking clauses are gone.
    pub statement: ast::Statement,
    /// Row locks by table name or alias; for all tables without a name.
    pub locks: Vec<LockClause>,
    /// The locking clauses of subqueries, in the order in which these end; there they are still in
    /// the tree.
    pub inner_locks: Vec<Vec<LockClause>>,
    /// `OVERRIDING … VALUE`
    pub overriding: Overriding,
    /// Whether the statement has `'today'::date` or a similar literal.
    pub has_moments: bool,
}

/// The text of a query with the schemas that a path gives its names.
///
/// # Errors
/// `42P01`
pub fn with_schemas(sql: &str, path: &Path, catalog: &CatalogSnapshot) -> SqlResult<String> {
    let mut tree = tree(&tokens::tokenize(sql)?, sql)?;
    search_path::apply(path, &mut tree, catalog)?;
    Ok(tree.to_sql())
}

/// Parses a query of ours that is made of expressions users wrote: these mean what they mean in a
/// statement.
///
/// # Errors
/// What is wrong with them.
pub fn query_of_expressions(sql: &str) -> SqlResult<ast::Statement> {
    rewritten(
        Parser::new(&Postgres)
            .try_with_sql(sql)
            .map_err(parser_error)?
            .parse_statement()
            .map_err(parser_error)?,
    )
}

/// The same for expressions over one row of a table. No rights are checked for them, so they must
/// not read anything else. `place` names them in the error.
///
/// # Errors
/// `0A000` for a subquery.
pub fn query_of_row(sql: &str, place: &str) -> SqlResult<ast::Statement> {
    let query = Parser::new(&Postgres)
        .try_with_sql(sql)
        .map_err(parser_error)?
        .parse_statement()
        .map_err(parser_error)?;
    if walk::queries(&query) > 1 {
        let message = format!("cannot use subquery in {place}");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    rewritten(query)
}

fn rewritten(mut query: ast::Statement) -> SqlResult<ast::Statement> {
    chains::balance(&mut query);
    rewrite::plain(&mut query)?;
    chains::balance(&mut query);
    subqueries::rewrite(&mut query)?;
    subqueries::count_in_lists(&mut query)?;
    rewrite::calls_again(&mut query);
    values::all_to_calls(&mut query)?;
    Ok(query)
}

/// The syntax tree of a plan, in the syntax DataFusion takes.
fn parsed(tokens: &[TokenWithSpan], whole: &str) -> SqlResult<Parsed> {
    let (tokens, overriding) = without_overriding(tokens);
    let tokens = inference::named(tokens, whole)?;
    let tokens = tokens.as_ref();
    let mut statement = tree(tokens, whole)?;
    check::check(&statement)?;
    clauses::refuse(&statement)?;
    clauses::end_recursions(&mut statement)?;
    ties::to_ranks(&mut statement)?;
    expanded::to_columns(&mut statement, tokens)?;
    windows::resolve(&mut statement)?;
    chains::balance(&mut statement);
    chains::check_subqueries(&statement)?;
    chains::check_with(&statement)?;
    empty_catalog::forget_arrays(&mut statement);
    stand_ins::put(&mut statement);

    rewrite::plain(&mut statement)?;
    // What was regrouped is a chain again.
    chains::balance(&mut statement);
    collate::to_keys(&mut statement, tokens)?;
    setops::rewrite(&mut statement)?;
    distinct_on::align(&mut statement)?;
    subqueries::rewrite(&mut statement)?;
    subqueries::count_in_lists(&mut statement)?;
    series::to_from(&mut statement)?;
    rewrite::calls_again(&mut statement);
    rows::of_subqueries(&mut statement);
    let has_moments = moments::into_functions(&mut statement);
    let (locks, inner_locks) = take_locks(&mut statement, tokens)?;
    if let ast::Statement::Explain { analyze, verbose, options, .. } = &mut statement {
        let on = |o: &ast::UtilityOption| {
            o.arg.as_ref().is_none_or(|arg| {
                let word = arg.to_string().to_lowercase();
                matches!(word.trim_matches('\''), "true" | "on" | "1")
            })
        };
        for (name, flag) in [("analyze", analyze), ("verbose", verbose)] {
            let named = |o: &ast::UtilityOption| o.name.value.eq_ignore_ascii_case(name);
            *flag |= options.iter().flatten().any(|o| named(o) && on(o));
        }
    }
    Ok(Parsed { statement, locks, inner_locks, overriding, has_moments })
}

/// Whose value of an identity column does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Overriding {
    /// The column says it.
    Nothing,
    /// That of its sequence.
    System,
    /// That of the statement.
    User,
}

/// The tokens of an INSERT without `OVERRIDING … VALUE`, and what that said.
fn without_overriding(tokens: &[TokenWithSpan]) -> (Cow<'_, [TokenWithSpan]>, Overriding) {
    let is = |at: usize, word| tokens::is_word(tokens.get(at), word);
    if !is(0, "insert") {
        return (Cow::Borrowed(tokens), Overriding::Nothing);
    }
    let clause = |at: &usize| {
        is(*at, "overriding") && (is(at + 1, "system") || is(at + 1, "user")) && is(at + 2, "value")
    };
    let Some(at) = (1..tokens.len()).find(clause) else {
        return (Cow::Borrowed(tokens), Overriding::Nothing);
    };
    let left = [&tokens[..at], &tokens[at + 3..]].concat();
    (Cow::Owned(left), if is(at + 1, "system") { Overriding::System } else { Overriding::User })
}

/// A locking clause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockClause {
    /// `OF` this table or alias; without, all tables.
    pub table: Option<String>,
    /// How strong.
    pub strength: LockStrength,
    /// What to do about rows that others hold.
    pub wait: LockWait,
}

/// The locking clauses that sqlparser has read, with what the tokens say of their strength.
fn lock_clauses(
    clauses: Vec<ast::LockClause>,
    strengths: impl IntoIterator<Item = LockStrength>,
) -> SqlResult<Vec<LockClause>> {
    let mut locks = Vec::new();
    for (clause, strength) in clauses.into_iter().zip(strengths) {
        let wait = match clause.nonblock {
            None => LockWait::Block,
            Some(ast::NonBlock::Nowait) => LockWait::NoWait,
            Some(ast::NonBlock::SkipLocked) => LockWait::SkipLocked,
        };
        let table = clause.of.as_ref().map(quorate_catalog::object_name).transpose()?;
        locks.push(LockClause { table, strength, wait });
    }
    Ok(locks)
}

/// The locking clauses of a query, which are taken off it, and those of its subqueries.
fn take_locks(
    statement: &mut ast::Statement,
    tokens: &[TokenWithSpan],
) -> SqlResult<(Vec<LockClause>, Vec<Vec<LockClause>>)> {
    let mut strengths = tokens::lock_strengths(tokens);
    let outer = match statement {
        ast::Statement::Query(query) => Some(query.as_mut()),
        ast::Statement::Explain { statement, .. } => match statement.as_mut() {
            ast::Statement::Query(query) => Some(query.as_mut()),
            _ => None,
        },
        _ => None,
    };
    let mut locks = Vec::new();
    if let Some(query) = outer {
        let clauses = std::mem::take(&mut query.locks);
        // Those of subqueries come before.
        let own = strengths.split_off(strengths.len().saturating_sub(clauses.len()));
        locks = lock_clauses(clauses, own)?;
    }
    struct Inner(Vec<Vec<ast::LockClause>>);
    impl Visitor for Inner {
        type Break = ();
        fn post_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
            self.0.extend((!query.locks.is_empty()).then(|| query.locks.clone()));
            ControlFlow::Continue(())
        }
    }
    let mut inner = Inner(vec![]);
    let _ = walk::visit(statement, &mut inner);
    let mut strengths = strengths.into_iter();
    let inner = inner.0.into_iter();
    let inner = inner.map(|clauses| {
        let count = clauses.len();
        lock_clauses(clauses, strengths.by_ref().take(count))
    });
    Ok((locks, inner.collect::<SqlResult<_>>()?))
}

#[cfg(test)]
mod tests;
