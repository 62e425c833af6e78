//! libpq's `target_session_attrs`: the kind of session that a client accepts.

use crate::Wire;

/// A value of `target_session_attrs`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SessionKind {
    /// Every session.
    #[default]
    Any,
    /// One that takes writes by default.
    ReadWrite,
    /// One that does not.
    ReadOnly,
    /// One on a server that is no standby.
    Primary,
    /// One on a standby.
    Standby,
    /// One on a standby, and every session if no standby answers.
    PreferStandby,
}

impl SessionKind {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        use SessionKind::{Any, PreferStandby, Primary, ReadOnly, ReadWrite, Standby};
        let mut all = [Any, ReadWrite, ReadOnly, Primary, Standby, PreferStandby].into_iter();
        all.find(|kind| kind.name() == text)
            .ok_or_else(|| format!("invalid target_session_attrs value: \"{text}\""))
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Any => "any",
            Self::ReadWrite => "read-write",
            Self::ReadOnly => "read-only",
            Self::Primary => "primary",
            Self::Standby => "standby",
            Self::PreferStandby => "prefer-standby",
        }
    }

    /// What each pass over the servers looks for.
    pub(crate) fn passes(self) -> Vec<Self> {
        match self {
            Self::PreferStandby => vec![Self::Standby, Self::Any],
            kind => vec![kind],
        }
    }
}

/// What a new session is like.
struct Found {
    is_standby: bool,
    is_read_only: bool,
}

impl Wire {
    /// A server before PostgreSQL 14 does not report this at the login, and is asked.
    async fn found(&mut self) -> Result<Found, String> {
        let is_on = |name: &str| self.reported.get(name).map(|value| value == "on");
        if let Some((is_standby, is_read_only)) =
            is_on("in_hot_standby").zip(is_on("default_transaction_read_only"))
        {
            return Ok(Found { is_standby, is_read_only: is_standby || is_read_only });
        }
        let query = "SELECT pg_catalog.pg_is_in_recovery(), \
                     pg_catalog.current_setting('transaction_read_only')";
        let row = self.row(query).await.map_err(|error| error.to_string())?;
        Ok(Found { is_standby: row.is_true(0), is_read_only: row.text(1) == "on" })
    }

    /// Refuses a new session of another kind.
    pub(crate) async fn check_kind(&mut self, wanted: SessionKind) -> Result<(), String> {
        if wanted == SessionKind::Any {
            return Ok(());
        }
        let Found { is_standby, is_read_only } = self.found().await?;
        Err(String::from(match wanted {
            SessionKind::ReadWrite if is_read_only => "session is read-only",
            SessionKind::ReadOnly if !is_read_only => "session is not read-only",
            SessionKind::Primary if is_standby => "server is in hot standby mode",
            SessionKind::Standby if !is_standby => "server is not in hot standby mode",
            _ => return Ok(()),
        }))
    }
}
