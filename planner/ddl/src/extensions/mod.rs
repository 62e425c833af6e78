//! Extensions: `CREATE`, `ALTER`, `DROP` and `COMMENT`. [`uses`] finds the definitions that need
//! one.

pub(crate) mod change;
mod citext;
pub(crate) mod members;
mod rights;
pub mod syntax;
pub mod uses;

use quorate_catalog::ObjectId;

/// A statement on extensions.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum ExtensionOp {
    /// `CREATE EXTENSION`
    Create(NewExtension),
    /// `DROP EXTENSION`
    Drop {
        /// The extensions' names.
        names: Vec<String>,
        /// `IF EXISTS`
        if_exists: bool,
        /// `CASCADE`
        cascade: bool,
    },
    /// `ALTER EXTENSION … SET SCHEMA`
    SetSchema(String, String),
    /// `ALTER EXTENSION … UPDATE`, with the version after `TO`
    Update(String, Option<String>),
    /// `COMMENT ON EXTENSION`
    Comment(String, Option<String>),
}

/// What `CREATE EXTENSION` asks for.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NewExtension {
    /// The extension's name.
    pub name: String,
    /// `IF NOT EXISTS`
    pub if_not_exists: bool,
    /// `SCHEMA`, or else the first schema of the search path, once the statement is bound.
    pub schema: Option<String>,
    /// `VERSION`
    pub version: Option<String>,
    /// The role that runs the statement, once it is bound.
    pub owner: Option<ObjectId>,
}

impl ExtensionOp {
    /// The command's tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::Create(_) => "CREATE EXTENSION",
            Self::Drop { .. } => "DROP EXTENSION",
            Self::SetSchema(..) | Self::Update(..) => "ALTER EXTENSION",
            Self::Comment(..) => "COMMENT",
        }
    }
}
