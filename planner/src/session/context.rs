//! Whose rights and names apply to running code, and what that code must not do.

use std::sync::Arc;

use quorate_catalog::names::Path;
use quorate_catalog::{CatalogSnapshot, ObjectId};
use quorate_types::error::{SqlError, SqlResult, SqlState};

/// The circumstances in which code runs. Every evaluation that may call a routine has one.
#[derive(Debug, Clone)]
pub struct RunContext {
    /// The role whose privileges and policies apply.
    pub role: ObjectId,
    /// `current_user`
    pub user: String,
    /// `session_user`
    pub session_user: String,
    /// The catalog.
    pub catalog: Arc<CatalogSnapshot>,
    /// The schemas in which unqualified names are looked up.
    pub path: Path,
    /// What the code must not do.
    pub restriction: Restriction,
}

impl RunContext {
    /// The context of a role that no client has logged in as.
    pub fn of_role(catalog: &Arc<CatalogSnapshot>, role: ObjectId, path: Path) -> Self {
        let user = catalog.access().name_of(role).to_owned();
        let catalog = Arc::clone(catalog);
        let restriction = Restriction::OwnersCode;
        Self { role, session_user: user.clone(), user, catalog, path, restriction }
    }
}

/// What code that runs with another role than its session's must not do. Each restriction includes
/// those before it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Restriction {
    /// The code has the session's role.
    #[default]
    None,
    /// A `SECURITY DEFINER` routine or a referential action must not take another role.
    FixedRole,
    /// A task runs the code with the role of an owner who has not asked for it.
    Upkeep,
    /// A command that runs the code of an object's owner on its own, such as a refresh, must leave
    /// nothing behind that the session would later run or rely on.
    OwnersCode,
    /// Under upkeep, code with fewer rights than the owner's must not change a setting either,
    /// because the owner's code runs after it.
    StrangersCode,
}

impl Restriction {
    fn refusal(self, what: &str) -> SqlError {
        let place = match self {
            Self::Upkeep | Self::OwnersCode | Self::StrangersCode => {
                "security-restricted operation"
            }
            Self::FixedRole | Self::None => "security-definer function",
        };
        SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("cannot {what} within {place}"))
    }

    /// Checks that the code may change a setting.
    ///
    /// # Errors
    /// `42501` if it would leave its role, or may change none.
    pub fn check_setting(self, name: &str) -> SqlResult<()> {
        if self == Self::StrangersCode {
            return Err(self.refusal(&format!("set parameter \"{name}\"")));
        }
        let named = ["role", "session_authorization"].into_iter();
        match named.filter(|_| self > Self::None).find(|known| known.eq_ignore_ascii_case(name)) {
            Some(name) => Err(self.refusal(&format!("set parameter \"{name}\""))),
            None => Ok(()),
        }
    }

    /// Checks that the code may do something whose effect on the session outlasts it.
    ///
    /// # Errors
    /// `42501`
    pub fn check_lasting(self, what: &str) -> SqlResult<()> {
        if self >= Self::OwnersCode { Err(self.refusal(what)) } else { Ok(()) }
    }
}
