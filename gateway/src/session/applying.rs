//! The session in which a subscription writes.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::BufMut as _;
use futures::future::BoxFuture;
use quorate_planner::catalog::CatalogSnapshot;
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::kv::KvTxn;
use quorate_planner::names::QualifiedName;
use quorate_replication::incoming::table::{Input, Write};
use tokio::sync::mpsc;

use super::output::{Buffer, Given, Piece};
use super::portals::{Binding, Failure, Parameters};
use super::{Request, Session, counted};
use crate::Gateway;
use crate::executor::Hello;

/// A session closes its prepared statements when it has so many.
const STATEMENTS_MAX: usize = 1_000;

/// A replayed or forwarded transaction would lack the write of the progress, so both are off.
const SETTINGS: [(&str, &str); 10] = [
    ("role", "none"),
    ("session_replication_role", "replica"),
    ("quorate.repeat_transactions", "off"),
    ("quorate.forward_statements", "off"),
    ("statement_timeout", "0"),
    ("lock_timeout", "0"),
    ("client_encoding", "UTF8"),
    ("DateStyle", "ISO, MDY"),
    ("IntervalStyle", "postgres"),
    ("extra_float_digits", "3"),
];

/// A session that writes as a replica. It must be dropped after an error.
pub(crate) struct Applier {
    session: Session,
    /// The name under which each text is prepared.
    prepared: BTreeMap<String, String>,
}

/// The count in the last command tag of some answers, or else their first value.
fn count_in(out: Buffer) -> SqlResult<u64> {
    Ok(match &out.into_given()?[..] {
        [Given::Row(row), ..] => row.iter().flatten().find_map(|of| of.parse().ok()).unwrap_or(0),
        [.., Given::Complete(tag)] => counted(tag) as u64,
        _ => 0,
    })
}

impl Applier {
    /// Opens a session of a superuser.
    pub fn open(gateway: &Arc<Gateway>, user: &str, database: &str) -> SqlResult<Self> {
        let settings = SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let hello = Hello { user: user.to_owned(), database: database.to_owned(), settings };
        let mut session = Session::open(gateway.clone(), hello)?;
        session.executor.client.is_internal = true;
        session.executor.apply_changes();
        session.executor.fire_only_for_rows();
        session.executor.search_as_applications_do()?;
        Ok(Self { session, prepared: BTreeMap::new() })
    }

    /// The newest catalog of the database.
    pub fn catalog(&self) -> Arc<CatalogSnapshot> {
        self.session.executor.newest_catalog()
    }

    /// The open transaction.
    pub fn transaction(&self) -> SqlResult<Arc<dyn KvTxn>> {
        self.session.executor.open_transaction()
    }

    /// Begins a transaction. Deferrable keys are checked at its end, as the publisher may have.
    pub async fn begin(&mut self) -> SqlResult<()> {
        self.run("BEGIN ISOLATION LEVEL REPEATABLE READ READ WRITE").await?;
        self.run("SET CONSTRAINTS ALL DEFERRED").await.map(drop)
    }

    /// Runs a statement that runs no code of a table's owner.
    pub async fn run(&mut self, sql: &str) -> SqlResult<u64> {
        let mut out = Buffer::new(usize::MAX);
        self.session.execute_buffered(sql, &mut out).await?;
        count_in(out)
    }

    /// Runs a statement as the owner of a table. A `COPY` reads `input`.
    pub async fn run_on(
        &mut self,
        table: &QualifiedName,
        sql: &str,
        input: Option<mpsc::Receiver<Piece>>,
    ) -> SqlResult<u64> {
        let saved = self.session.executor.become_owner(table)?;
        let mut out = Buffer::new(usize::MAX);
        out.input = input;
        let done = self.session.execute_buffered(sql, &mut out).await;
        self.session.executor.leave_owner(&saved);
        done.and_then(|()| count_in(out))
    }

    /// Runs a `TRUNCATE` of some tables, as the owner of one if that is given. A foreign key may
    /// be in the way, as that of a partitioned table is, whose partitions alone are published. With
    /// `checks`, the rows are then deleted, and the error stays only if one of those queries has a
    /// row afterwards.
    pub async fn truncate(
        &mut self,
        (tables, sql): (&[&QualifiedName], &str),
        as_owner_of: Option<&QualifiedName>,
        checks: Option<Vec<String>>,
    ) -> SqlResult<()> {
        self.run("SAVEPOINT truncation").await?;
        let truncated = match as_owner_of {
            Some(table) => self.run_on(table, sql, None).await,
            None => self.run(sql).await,
        };
        match (truncated, checks) {
            (Err(error), Some(checks)) if error.sqlstate == SqlState::FEATURE_NOT_SUPPORTED => {
                self.run("ROLLBACK TO truncation").await?;
                for table in tables {
                    let target = self.catalog().expect_table(table)?.sql_without_children();
                    self.run_on(table, &format!("DELETE FROM {target}"), None).await?;
                }
                for check in checks {
                    if self.run(&check).await? > 0 {
                        return Err(error);
                    }
                }
            }
            (done, _) => drop(done?),
        }
        self.run("RELEASE truncation").await.map(drop)
    }

    fn request<'a>(
        &'a mut self,
        request: Request<'a>,
        out: &'a mut Buffer,
    ) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            self.session.execute(request, out).await.map_err(|failure| match failure {
                Failure::Sql(error) => error,
                Failure::Output(error) => SqlError::internal(error.to_string()),
            })
        })
    }

    async fn run_prepared(&mut self, sql: String, parameters: &[Vec<u8>]) -> SqlResult<u64> {
        if self.prepared.len() >= STATEMENTS_MAX {
            self.prepared.clear();
            self.run("DEALLOCATE ALL").await?;
        }
        let mut out = Buffer::new(usize::MAX);
        let name = match self.prepared.get(&sql) {
            Some(name) => name.clone(),
            None => {
                let name = format!("apply_{}", self.prepared.len());
                let prepare = Request::Prepare { name: name.clone(), text: &sql, types: &[] };
                self.request(prepare, &mut out).await?;
                self.prepared.insert(sql, name.clone());
                name
            }
        };
        let mut values = Vec::new();
        for parameter in parameters {
            values.put_u32(parameter.len() as u32);
            values.extend_from_slice(parameter);
        }
        let binding = Binding {
            portal: "".into(),
            statement: name.into(),
            parameter_formats: &[],
            parameters: Parameters { count: parameters.len(), values: &values },
            result_formats: &[],
            encoding: None,
        };
        self.request(Request::Bind(binding), &mut out).await?;
        self.request(Request::Execute { portal: "".into(), rows_max: usize::MAX }, &mut out)
            .await?;
        count_in(out)
    }

    /// Runs a statement of changes as its table's owner, and returns the rows that it has changed.
    pub async fn write(&mut self, Write { table, sql, input, .. }: Write) -> SqlResult<u64> {
        let parameters = match input {
            Input::Parameters(parameters) => parameters,
            Input::Rows(data) => {
                let (sender, receiver) = mpsc::channel(2);
                for piece in [Piece::Bytes(data), Piece::End] {
                    sender
                        .try_send(piece)
                        .map_err(|error| SqlError::internal(error.to_string()))?;
                }
                return self.run_on(&table, &sql, Some(receiver)).await;
            }
        };
        let saved = self.session.executor.become_owner(&table)?;
        let done = self.run_prepared(sql, &parameters).await;
        self.session.executor.leave_owner(&saved);
        done
    }
}
