//! Databases: `CREATE`, `RENAME` and `DROP`.

mod change;
mod locale;
mod rights;
pub mod syntax;

use quorate_types::locale::Locale;

/// A change of databases.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum DatabaseOp {
    /// `CREATE DATABASE`
    Create {
        /// The database's name.
        name: String,
        /// The template database to copy.
        template: Option<String>,
        /// The owner.
        owner: Option<String>,
        /// The locale; `None` for that of the template, or else the order of bytes.
        locale: Option<Locale>,
        /// `CONNECTION LIMIT`, which the session sets once the database exists.
        sessions_max: Option<u32>,
    },
    /// `ALTER DATABASE … RENAME TO`
    Rename {
        /// The database's name.
        name: String,
        /// The new name.
        to: String,
    },
    /// `DROP DATABASE`
    Drop {
        /// The database's name.
        name: String,
        /// `IF EXISTS`
        if_exists: bool,
    },
}

impl DatabaseOp {
    /// The command's tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::Create { .. } => "CREATE DATABASE",
            Self::Rename { .. } => "ALTER DATABASE",
            Self::Drop { .. } => "DROP DATABASE",
        }
    }
}
