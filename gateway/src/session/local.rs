//! A session for callers within the process, which take results as text.

use std::net::SocketAddr;
use std::sync::Arc;

use quorate_planner::catalog::CatalogSnapshot;
use quorate_planner::error::{SqlError, SqlState};

use super::Session;
use super::output::{Buffer, Given};
use crate::Gateway;
use crate::executor::{Executor, Hello};
use crate::monitor::cancel::Registration;

/// The result of a query text.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Table {
    /// The names of the columns.
    pub columns: Vec<String>,
    /// The rows; NULL is `None`.
    pub rows: Vec<Vec<Option<String>>>,
    /// The messages of notices and warnings.
    pub notices: Vec<String>,
    /// The tag of the last statement.
    pub tag: String,
}

/// A session without a connection. Its caller vouches for the user.
pub struct LocalSession(Session);

impl LocalSession {
    /// Opens a session.
    ///
    /// # Errors
    /// As [`Session::open`].
    pub fn open(gateway: &Arc<Gateway>, hello: Hello) -> Result<Self, SqlError> {
        let mut session = Session::open(gateway.clone(), hello)?;
        session.executor.client.is_internal = true;
        Ok(Self(session))
    }

    /// Opens a session for a background task, with the rights of a role that need not be able to
    /// connect.
    pub(crate) fn of_task(
        gateway: &Arc<Gateway>,
        (user, database): (&str, &str),
        settings: &[(&str, &str)],
    ) -> Result<Self, SqlError> {
        let fixed = [
            ("role", "none"),
            ("quorate.repeat_transactions", "off"),
            ("default_transaction_isolation", "read committed"),
            ("default_transaction_read_only", "off"),
            ("statement_timeout", "0"),
            ("client_encoding", "UTF8"),
            ("standard_conforming_strings", "on"),
        ];
        let owned = |(name, value): &(&str, &str)| (name.to_string(), value.to_string());
        let settings = fixed.iter().chain(settings).map(owned).collect();
        let hello = Hello { user: user.to_owned(), database: database.to_owned(), settings };
        let mut executor = Executor::on_behalf(gateway.clone(), hello)?;
        executor.client.is_internal = true;
        executor.search_as_applications_do()?;
        Ok(Self(Session::of(executor)))
    }

    /// Runs a text in a session that others see and can cancel, and returns its last tag.
    pub(crate) async fn run_registered(
        gateway: &Arc<Gateway>,
        (hello, registration): (Hello, &Registration),
        text: &str,
    ) -> Result<String, SqlError> {
        let mut session = Session::open(gateway.clone(), hello)?;
        session.registered(registration, Default::default());
        let mut out = Buffer::new(usize::MAX);
        out.discards = true;
        session.execute_buffered(text, &mut out).await?;
        match (out.into_given()?.pop(), session.has_transaction()) {
            (_, true) => {
                let message = "the command has left a transaction open, which is rolled back";
                Err(SqlError::new(SqlState::INVALID_TRANSACTION_TERMINATION, message))
            }
            (Some(Given::Complete(tag)), _) => Ok(tag),
            _ => Ok(String::new()),
        }
    }

    /// Lets others see and cancel the session, and lets it pass the policies that its role's tables
    /// force on their owner.
    pub(crate) fn for_upkeep(&mut self, registration: &Registration) {
        self.0.registered(registration, Default::default());
        self.0.executor.apply_changes();
        self.0.executor.restrict_to_upkeep();
    }

    /// The catalog of the open transaction, or else the newest.
    pub(crate) fn catalog(&self) -> Arc<CatalogSnapshot> {
        self.0.executor.seen_catalog()
    }

    /// Names the client for which the session runs, for the audit log.
    pub fn set_client(&mut self, address: SocketAddr) {
        let client = &self.0.executor.client;
        client.activity.start(Some(address), (&client.user, client.role), &client.database, 0);
    }

    /// Opens a session of the first user, whose statements have no time limit.
    ///
    /// # Errors
    /// As [`Session::open`].
    pub fn of_first_user(gateway: &Arc<Gateway>, database: &str) -> Result<Self, SqlError> {
        let user = quorate_planner::catalog::roles::FIRST_NAME.to_owned();
        let settings = vec![(String::from("statement_timeout"), String::from("0"))];
        Self::open(gateway, Hello { user, database: database.to_owned(), settings })
    }

    /// Runs a text, as the simple protocol does.
    ///
    /// # Errors
    /// The error of the statement that failed.
    pub async fn query(&mut self, text: &str) -> Result<Table, SqlError> {
        let mut out = Buffer::new(usize::MAX);
        self.0.execute_buffered(text, &mut out).await?;
        let mut table = Table { columns: std::mem::take(&mut out.columns), ..Table::default() };
        for given in out.into_given()? {
            match given {
                Given::Row(row) => table.rows.push(row),
                Given::Notice(_, message) => table.notices.push(message),
                Given::Complete(tag) => table.tag = tag,
            }
        }
        Ok(table)
    }
}
