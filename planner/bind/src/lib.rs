//! Statements from text, with the names in commands resolved against the catalog.
//!
//! [`parse`] cuts a text into tokens once. Commands that sqlparser lacks, or that need no plan, are
//! read from the tokens ([`commands`]), and DDL is parsed at once. Any other statement is parsed
//! only when it is planned, which a known fingerprint spares.

mod binder;
pub mod commands;
pub mod copy;
pub mod implication;
mod internal;
mod kind;
mod places;
mod statement;

pub mod resolve;
pub mod settings;
pub mod tree;

pub use binder::{
    Binder, BoundValue, Context, Declared, Definition, Precedence, Purpose, Referring,
    SystemTables, Variables, ViewBase, Violation,
};
pub use kind::StatementKind;
pub use statement::{Statement, parse};
