//! INSERT, UPDATE and DELETE: plans that compute rows, and what is written for them.
//!
//! Each statement is a query whose rows are the new (and old) values of the rows it touches, made
//! by the same passes as any other query, and a writer that checks constraints and buffers the
//! writes of the table and its indexes.
//!
//! * [`plan`]: from the parsed statement to a [`DmlPlan`].
//! * [`run`]: the execution of a [`DmlPlan`].
//! * [`mod@write`]: constraints, row and index writes.
//! * [`checks`]: CHECK constraints.
//! * [`foreign`]: foreign keys; [`deferred`]: those that are looked at at the commit.
//! * [`conflict`]: `ON CONFLICT`; `arbiter` finds the index it means.
//! * [`derived`]: generated columns, and expressions that indexes are on.
//! * [`parts`]: the same expressions as queries have them.
//! * [`backfill`]: entries for rows that are there already.

mod arbiter;
pub mod backfill;
pub mod checks;
pub mod conflict;
pub mod deferred;
pub mod derived;
pub mod foreign;
pub mod parts;
pub mod plan;
pub mod returning;
pub mod run;
pub(crate) mod unique;
pub mod write;

use std::ops::Deref;
use std::sync::Arc;

use datafusion::arrow::datatypes::{Schema, SchemaRef};
use quorate_catalog::TableDef;
use quorate_catalog::row::Encoding;
use quorate_types::error::SqlResult;

use crate::plan::instance::Template;

/// What a statement does with the rows of its query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DmlKind {
    /// The query's columns are the table's.
    Insert,
    /// The query's columns are the table's before, then the new values of the assigned ones.
    Update,
    /// The query's columns are the table's.
    Delete,
}

impl DmlKind {
    /// The command's name in messages and tags.
    pub fn command(self) -> &'static str {
        match self {
            Self::Insert => "INSERT",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
        }
    }
}

/// A table that is written to, with what that takes for each row.
#[derive(Debug)]
pub struct Target {
    def: Arc<TableDef>,
    /// Of batches that hold its rows, hidden columns and NULLs included: constraints are ours to
    /// check.
    pub schema: SchemaRef,
    /// From such a batch to keys and values.
    pub encoding: Encoding,
}

impl Target {
    /// Works out what writing to a table takes.
    pub fn new(def: Arc<TableDef>) -> SqlResult<Self> {
        let fields: Vec<_> = def.columns.iter().map(|c| c.ty.field(&c.name, true)).collect();
        let encoding = Encoding::of(&def)?;
        Ok(Self { def, schema: Arc::new(Schema::new(fields)), encoding })
    }
}

impl Deref for Target {
    type Target = Arc<TableDef>;

    fn deref(&self) -> &Arc<TableDef> {
        &self.def
    }
}

/// A planned statement that writes.
#[derive(Debug)]
pub struct DmlPlan {
    /// The table.
    pub table: Target,
    /// What is done.
    pub kind: DmlKind,
    /// The rows.
    pub source: Arc<Template>,
    /// For UPDATE: the assigned columns, as places in the table.
    pub assigned: Vec<usize>,
    /// The foreign keys that it has to keep.
    pub references: foreign::References,
    /// What new rows must fulfil.
    pub checks: Option<checks::Checks>,
    /// What is computed of each row.
    pub derived: Option<Arc<derived::Derived>>,
    /// What RETURNING gives.
    pub returning: Option<returning::Returning>,
    /// For INSERT: what happens to a row whose key is taken.
    pub conflict: conflict::Conflict,
}
