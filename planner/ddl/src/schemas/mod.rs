//! Schemas: `CREATE`, `ALTER`, `DROP` and `COMMENT`.

pub(crate) mod change;
mod rights;
pub mod syntax;

/// A change of schemas.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum SchemaOp {
    /// `CREATE SCHEMA`
    Create {
        /// The schema's name.
        name: String,
        /// `IF NOT EXISTS`
        if_not_exists: bool,
        /// `AUTHORIZATION`
        owner: Option<String>,
        /// The statements that create the schema's objects. The session runs them afterwards.
        elements: Vec<String>,
    },
    /// `DROP SCHEMA`
    Drop {
        /// The schemas' names.
        names: Vec<String>,
        /// `IF EXISTS`
        if_exists: bool,
        /// `CASCADE`
        cascade: bool,
    },
    /// `ALTER SCHEMA … RENAME TO`
    Rename(String, String),
    /// `COMMENT ON SCHEMA`
    Comment(String, Option<String>),
}

impl SchemaOp {
    /// The command's tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::Create { .. } => "CREATE SCHEMA",
            Self::Drop { .. } => "DROP SCHEMA",
            Self::Rename(..) => "ALTER SCHEMA",
            Self::Comment(..) => "COMMENT",
        }
    }
}
