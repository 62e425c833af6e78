//! `SET`, `SET TRANSACTION`, and the changes that `set_config` makes during a statement.

use quorate_planner::catalog::tables::places::LEADERS_SETTING;
use quorate_planner::ddl::DdlOp;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::parse::{SetValue, TxnModes};

use crate::executor::Executor;
use crate::executor::outcome::{Outcome, tag};
use crate::executor::settings::defs::NO_ROLE;
use crate::executor::settings::effects::{Level, check_level, stored_by};
use crate::executor::settings::in_use::Change;
use crate::executor::settings::joined;
use crate::executor::transaction::tokens::TOKEN_SETTING;
use crate::executor::transaction::{on_or_off, spelled};

impl Executor {
    /// Runs `SET TRANSACTION`.
    pub(crate) async fn set_transaction(&mut self, modes: &TxnModes) -> Result<Outcome, SqlError> {
        self.warn_outside_a_block("SET TRANSACTION");
        if self.join_transaction() {
            self.set_modes(modes, "transaction", true)?;
        }
        if let Some(name) = &modes.snapshot {
            Box::pin(self.txn.import_snapshot(name)).await?;
        }
        Ok(tag("SET"))
    }

    /// Runs `SET`.
    pub(crate) async fn set(
        &mut self,
        name: &str,
        value: &SetValue,
        local: bool,
    ) -> Result<Outcome, SqlError> {
        if name.eq_ignore_ascii_case(TOKEN_SETTING) {
            self.txn.set_token(&self.gateway.cluster, &self.settings, value, local).await?;
        }
        let value = match value {
            SetValue::Default => None,
            SetValue::Values(values) => Some(joined(name, values)?),
        };
        if local {
            self.warn_outside_a_block("SET LOCAL");
        }
        if value.is_some() {
            check_level(name, Level::Session)?;
        }
        self.set_value(name, value.as_deref(), local)?;
        if let Some(name) = self.settings.inert_name(name) {
            let text = format!("\"{name}\" is kept and has no effect");
            self.notices.note(&SqlError::new(SqlState::SUCCESSFUL_COMPLETION, text));
        }
        Ok(tag("SET"))
    }

    /// Warns of a stored setting that has no effect.
    pub(super) async fn warn_of_setting(&mut self, op: &DdlOp) {
        let Some((_, name, value)) = stored_by(op) else { return };
        if name == LEADERS_SETTING && !self.gateway.cluster.may_have_node_in(value).await {
            let text =
                format!("no node has the locality \"{value}\", so the leaders stay anywhere");
            self.notices.warn(SqlState::WARNING, text);
        }
    }

    /// Sets a value, or the default.
    pub(crate) fn set_value(
        &mut self,
        name: &str,
        value: Option<&str>,
        local: bool,
    ) -> Result<(), SqlError> {
        let lower = name.to_ascii_lowercase();
        match lower.as_str() {
            "transaction_isolation" | "transaction_read_only" | "transaction_deferrable" => {
                if !self.join_transaction() {
                    // The transaction ends with this statement, so the value is only checked.
                    return self.settings.clone().set(&lower, value, local, false);
                }
                self.txn.set_mode(&mut self.settings, &lower, value, local)
            }
            // An implicit transaction counts too: it ends with the query text or with `Sync`.
            _ => {
                let privileges = self.privileges();
                privileges.check_setting(&lower, value.unwrap_or(NO_ROLE))?;
                let kept = value.map(|value| privileges.kept_value(name, value));
                self.settings.set(name, kept.as_deref(), local, true)
            }
        }
    }

    pub(crate) fn set_modes(
        &mut self,
        modes: &TxnModes,
        prefix: &str,
        local: bool,
    ) -> Result<(), SqlError> {
        if let Some(level) = modes.isolation {
            let level = if modes.is_uncommitted { "read uncommitted" } else { spelled(level) };
            self.set_value(&format!("{prefix}_isolation"), Some(level), local)?;
        }
        if let Some(as_of) = &modes.as_of {
            if prefix != "transaction" {
                return Err(SqlError::unsupported("AS OF SYSTEM TIME for all transactions"));
            }
            self.txn.set_as_of(&self.settings, as_of)?;
        }
        let flags = [("read_only", modes.read_only), ("deferrable", modes.deferrable)];
        for (name, on) in flags {
            if let Some(on) = on {
                self.set_value(&format!("{prefix}_{name}"), Some(on_or_off(on)), local)?;
            }
        }
        Ok(())
    }

    /// Applies the `set_config` calls of the running statement to the session.
    pub(crate) fn take_over_settings(&mut self) {
        let Some(in_use) = &self.in_use else { return };
        let changes = in_use.take_changes();
        self.configured |= !changes.is_empty();
        for Change { name, value, local } in changes {
            // The value was already validated, with the rights of the routine that has set it.
            if let Err(error) = self.settings.set(&name, value.as_deref(), local, true) {
                self.notices.note(&error);
            }
        }
    }

    /// Whether a function has changed the session's settings or advisory locks since the last call.
    pub fn take_configured(&mut self) -> bool {
        std::mem::take(&mut self.configured) | self.advisory.take_changed()
    }
}
