//! Passwords in statements, and the first password of a closed cluster.

use std::sync::Arc;

use quorate_planner::catalog::roles::{FIRST, FIRST_NAME};
use quorate_planner::ddl::DdlOp;
use quorate_planner::ddl::roles::{NewPassword, RoleOp, RoleOptions};
use quorate_planner::error::{SqlError, SqlState};

use super::changer::SchemaChanger;
use crate::scram;

/// The value that the catalog stores for a statement's password. An empty one clears the password.
///
/// # Errors
/// `0A000` for an MD5 hash.
pub fn stored(password: &str) -> Result<NewPassword, SqlError> {
    match scram::is_empty(password) {
        true => Ok(NewPassword::None),
        false => scram::proof_of(password).map(NewPassword::Proof),
    }
}

/// PostgreSQL's notice for a statement that sets an empty password.
pub fn notice(op: &DdlOp) -> Option<SqlError> {
    let DdlOp::Role(RoleOp::Create { options, .. } | RoleOp::Alter { options, .. }) = op else {
        return None;
    };
    let message = "empty string is not a valid password, clearing password";
    matches!(&options.password, Some(NewPassword::Plain(text)) if scram::is_empty(text))
        .then(|| SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message))
}

impl SchemaChanger {
    /// Sets the first role's password unless it has one. Returns whether it did.
    ///
    /// # Errors
    /// The change of the catalog failed.
    pub async fn begin_with_password(self: &Arc<Self>, password: &str) -> Result<bool, SqlError> {
        let catalog = self.catalog.refresh().await?;
        if catalog.access().role(FIRST).is_some_and(|role| role.password.is_some()) {
            return Ok(false);
        }
        let password = Some(NewPassword::Proof(scram::proof_of(password)?));
        let options = RoleOptions { password, ..RoleOptions::default() };
        let op = DdlOp::Role(RoleOp::Alter { name: FIRST_NAME.to_owned(), options });
        self.change(op).await?;
        Ok(true)
    }
}
