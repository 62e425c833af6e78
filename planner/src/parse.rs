//! Statements from text: the types of [`quorate_commands`] that a session needs.

pub use quorate_catalog::names::search_path::SearchPath;
pub use quorate_commands::*;
pub use quorate_syntax::asof::AsOf;
pub use quorate_syntax::fingerprint::Literal;
