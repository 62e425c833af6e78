//! Roles, their members and their settings.

mod change;
mod rights;
pub mod syntax;

/// The placeholder name for `CURRENT_USER`.
pub const CURRENT: &str = "\u{1}current";

/// The placeholder name for `SESSION_USER`.
pub const SESSION: &str = "\u{1}session";

/// A password of a statement.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum NewPassword {
    /// Removes the password.
    None,
    /// A plain-text password.
    Plain(String),
    /// A password verifier.
    Proof(String),
}

impl std::fmt::Debug for NewPassword {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if *self == Self::None { "None" } else { "(hidden)" })
    }
}

/// The options of `CREATE ROLE` and `ALTER ROLE`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct RoleOptions {
    /// `SUPERUSER`, `NOSUPERUSER`, and so on.
    pub superuser: Option<bool>,
    /// `INHERIT`
    pub inherit: Option<bool>,
    /// `CREATEROLE`
    pub create_role: Option<bool>,
    /// `CREATEDB`
    pub create_db: Option<bool>,
    /// `LOGIN`
    pub login: Option<bool>,
    /// `REPLICATION`
    pub replication: Option<bool>,
    /// `BYPASSRLS`
    pub bypass_rls: Option<bool>,
    /// `CONNECTION LIMIT`; below 0: any number.
    pub sessions_max: Option<i64>,
    /// `PASSWORD`
    pub password: Option<NewPassword>,
    /// `VALID UNTIL`
    pub valid_until: Option<String>,
}

/// A change of roles.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum RoleOp {
    /// `CREATE ROLE`
    Create {
        /// The role's name.
        name: String,
        /// The role's attributes.
        options: RoleOptions,
        /// `IN ROLE`
        member_of: Vec<String>,
        /// `ROLE`, and `ADMIN` with `true`
        members: Vec<(String, bool)>,
    },
    /// `ALTER ROLE`
    Alter {
        /// The role's name.
        name: String,
        /// What changes.
        options: RoleOptions,
    },
    /// `ALTER ROLE … RENAME TO`
    Rename(String, String),
    /// `ALTER ROLE … SET`; `None`: `RESET`
    Set {
        /// The role's name.
        name: String,
        /// Which setting; `None`: all.
        setting: Option<String>,
        /// The new value.
        value: Option<String>,
        /// `RESET ALL` leaves the settings that only a superuser may change.
        keeps_restricted: bool,
    },
    /// `ALTER SYSTEM SET` and `ALTER ROLE ALL SET`
    SetForAll {
        /// Which setting; `None`: all.
        setting: Option<String>,
        /// The new value; `None`: `RESET`
        value: Option<String>,
    },
    /// `ALTER DATABASE … SET` and `ALTER ROLE … IN DATABASE … SET`
    SetInDatabase {
        /// The database's name.
        database: String,
        /// The role's name; `None`: all roles.
        role: Option<String>,
        /// Which setting; `None`: all.
        setting: Option<String>,
        /// The new value; `None`: `RESET`
        value: Option<String>,
        /// `RESET ALL` leaves the settings that only a superuser may change.
        keeps_restricted: bool,
    },
    /// `ALTER DATABASE … CONNECTION LIMIT`
    LimitDatabase {
        /// The database's name.
        database: String,
        /// The limit; `None`: any number.
        sessions_max: Option<u32>,
    },
    /// `DROP ROLE`
    Drop {
        /// The roles' names.
        names: Vec<String>,
        /// `IF EXISTS`
        if_exists: bool,
    },
    /// `GRANT role TO role`, `REVOKE role FROM role`
    Members {
        /// The roles that others become members of.
        roles: Vec<String>,
        /// The members.
        members: Vec<String>,
        /// `REVOKE`
        revoke: bool,
        /// `ADMIN OPTION`
        admin: bool,
        /// The statement is written as `ALTER GROUP`.
        alters_group: bool,
    },
}

impl RoleOp {
    /// The command's tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::Create { .. } => "CREATE ROLE",
            Self::Alter { .. } | Self::Rename(..) | Self::Set { .. } => "ALTER ROLE",
            Self::SetInDatabase { role: Some(_), .. } => "ALTER ROLE",
            Self::SetInDatabase { .. } | Self::LimitDatabase { .. } => "ALTER DATABASE",
            Self::Drop { .. } => "DROP ROLE",
            Self::SetForAll { .. } => "ALTER SYSTEM",
            Self::Members { alters_group: true, .. } => "ALTER ROLE",
            Self::Members { revoke: true, .. } => "REVOKE ROLE",
            Self::Members { .. } => "GRANT ROLE",
        }
    }

    /// The roles that the statement names.
    pub(crate) fn roles(&mut self) -> Vec<&mut String> {
        match self {
            Self::Create { member_of, members, .. } => {
                member_of.iter_mut().chain(members.iter_mut().map(|(name, _)| name)).collect()
            }
            Self::Alter { name, .. } | Self::Rename(name, _) | Self::Set { name, .. } => vec![name],
            Self::SetForAll { .. } | Self::LimitDatabase { .. } => Vec::new(),
            Self::SetInDatabase { role, .. } => role.iter_mut().collect(),
            Self::Drop { names, .. } => names.iter_mut().collect(),
            Self::Members { roles, members, .. } => roles.iter_mut().chain(members).collect(),
        }
    }

    /// Whether the statement sets a password.
    pub fn has_password(&self) -> bool {
        match self {
            Self::Create { options, .. } | Self::Alter { options, .. } => {
                options.password.is_some()
            }
            _ => false,
        }
    }

    /// The password that the statement sets.
    pub fn password(&mut self) -> Option<&mut NewPassword> {
        match self {
            Self::Create { options, .. } | Self::Alter { options, .. } => options.password.as_mut(),
            _ => None,
        }
    }
}
