//! SQL text: tokens, fingerprints and syntax trees. This crate knows no catalog.
//!
//! * [`tokens`] cuts a text into tokens and statements; [`reader`] reads commands from them.
//! * [`fingerprint`] lifts literals, so that similar statements share a plan.
//! * [`mod@tree`] parses tokens with sqlparser. [`dialect`], [`spelling`], [`ddl_spelling`],
//!   [`inference`], [`regroup`] and [`chains`] close the gaps between sqlparser and PostgreSQL.
//! * [`grammar`] tells whether PostgreSQL would parse a statement that we cannot.
//! * [`walk`] visits trees, and [`print`](mod@print) writes them as text that parses again.
//! * [`deparse`] prints definitions as PostgreSQL does; [`objects`] finds the names in them, and
//!   [`keywords`] tells which need quotes.
//! * [`names`] folds identifiers and names result columns; [`locate`] gives errors a position.
//! * [`capitals`] quotes the names whose letters beyond ASCII keep their case.
//! * `asof` reads `AS OF SYSTEM TIME`; `locking` describes locking clauses, and `only` the tables
//!   after `ONLY`; `balanced` builds shallow trees from long lists.
//! * `operators` splits operators as PostgreSQL does; `offsets` converts token positions;
//!   `assignments` rewrites assignments to elements and fields; `lacking` names unsupported syntax;
//!   `escapes` reads bytes in escape strings.

pub mod asof;
pub mod assignments;
pub mod balanced;
pub mod capitals;
pub mod chains;
mod check;
pub mod clauses;
pub mod ddl_spelling;
pub mod deparse;
pub mod dialect;
mod escapes;
pub mod fingerprint;
pub mod frames;
pub mod grammar;
pub mod inference;
pub mod keywords;
pub mod lacking;
pub mod legacy_strings;
pub mod locate;
pub mod locking;
pub mod names;
mod newer_tables;
pub mod objects;
pub mod offsets;
pub mod only;
pub mod operators;
pub mod print;
pub mod reader;
pub mod regroup;
pub mod spelling;
pub mod standard_json;
pub mod standard_xml;
pub mod table_modes;
mod templates;
pub mod tokens;
pub mod tree;
mod unicode;
pub mod walk;

pub use offsets::byte_at;
