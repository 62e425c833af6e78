//! What the names in a query stand for, by PostgreSQL's rules.
//!
//! DataFusion resolves names by rules of its own: an output name hides a column inside of ORDER BY
//! expressions, a merged column of `JOIN … USING` is the left one. So [`bind`] resolves them first
//! and leaves a query in which there is nothing left to decide: each column is qualified, each
//! table has a name of its own, stars are written out, `USING` and `NATURAL` are conditions.
//!
//! * `scope`: the tables and columns that can be named at a place, and how they are looked up.
//! * `from`: FROM makes them.
//! * `views`: queries in the place of views.
//! * `exprs`: expressions read them.
//! * `select`: select lists, GROUP BY and ORDER BY.
//! * `grouped`: what else a GROUP BY determines.
//! * `sample`: `TABLESAMPLE`.
//! * [`returning`]: what RETURNING reads beside the written row.
//! * `query`: WITH, set operations, what is around a SELECT.
//!
//! # Invariants
//!
//! * No two tables of a bound statement have the same qualifier, in whatever subqueries they stand.
//! * No two columns of a bound SELECT have the same name (those of the outermost may differ in the
//!   table alone), and none that is computed has the name of a column of its tables. What tells two
//!   apart is `REPEAT_MARK`, which nobody types.

mod exprs;
mod from;
mod functions;
mod grouped;
mod output;
mod query;
pub mod returning;
mod sample;
mod scope;
mod select;
#[cfg(test)]
mod tests;
mod views;

use std::cell::RefCell;
use std::collections::HashSet;
use std::sync::Arc;

use sqlparser::ast;

pub use output::{Origin, Output};

use crate::plan::engine::Names;
use quorate_catalog::defs::ViewDef;
use quorate_types::error::SqlResult;
use scope::Level;

/// Ends a name that would be the same as another one; not typed by anybody.
const REPEAT_MARK: char = '\u{1}';

/// A name, or a text with names in it, as the client knows it.
pub fn shown(name: &str) -> String {
    name.replace(REPEAT_MARK, "")
}

/// Resolves the names in a query; the columns of its result. With `free_names`, nobody looks at
/// what these are called in the plan.
///
/// # Errors
/// What PostgreSQL says of names that are missing or ambiguous; `0A000` for system columns and for
/// rows as values.
pub fn bind(query: &mut ast::Query, names: &Names<'_>, free_names: bool) -> SqlResult<Vec<Output>> {
    Binder::new(names, free_names).query(query, &Level::default())
}

/// Resolves the names of one statement.
struct Binder<'a> {
    names: &'a Names<'a>,
    free_names: bool,
    /// The qualifiers that the statement's tables have so far.
    qualifiers: RefCell<HashSet<String>>,
    /// The views whose queries are being bound, the innermost last.
    inside: RefCell<Vec<Arc<ViewDef>>>,
}

impl<'a> Binder<'a> {
    fn new(names: &'a Names<'a>, free_names: bool) -> Self {
        let inside = RefCell::new(names.inside.iter().cloned().collect());
        Self { names, free_names, qualifiers: RefCell::default(), inside }
    }

    /// A qualifier for a table that the client calls `name`.
    fn qualifier(&self, name: &str) -> String {
        let mut taken = self.qualifiers.borrow_mut();
        let unique = unique_name(name, |name| taken.contains(name));
        taken.insert(unique.clone());
        unique
    }
}

/// The name, marked until it is not taken.
fn unique_name(name: &str, taken: impl Fn(&str) -> bool) -> String {
    let mut unique = name.to_owned();
    while taken(&unique) {
        unique.push(REPEAT_MARK);
    }
    unique
}
