//! Statements from text: the types of [`quorate_bind`] that a session needs.

pub use quorate_bind::commands::*;
pub use quorate_bind::{Statement, StatementKind, parse};
pub use quorate_syntax::asof::AsOf;
pub use quorate_syntax::fingerprint::Literal;

pub use crate::search_path::SearchPath;
