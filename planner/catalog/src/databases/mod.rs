//! Databases. The first one always exists. Another one exists as long as its schema `public` does.

pub mod copies;
mod counterparts;
pub mod scopes;
pub mod selection;

use quorate_types::error::{SqlError, SqlState};

/// What the first database is called.
pub const MAIN: &str = "quorate";

/// The database of a session; `None`: the first.
pub type DatabaseName = Option<std::sync::Arc<str>>;

/// `3D000`
pub fn missing(name: &str) -> SqlError {
    let message = format!("database \"{name}\" does not exist");
    SqlError::new(SqlState::INVALID_CATALOG_NAME, message)
}
