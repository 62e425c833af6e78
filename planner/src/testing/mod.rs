//! A database in memory with one session: text in, text out.

pub mod slt;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use parking_lot::Mutex;
pub use quorate_batch::testing::{MemStore, MemTxn};
use quorate_catalog::kv::KvTxn;
use quorate_catalog::names::public_alone;
use quorate_catalog::roles::FIRST_NAME;
use quorate_catalog::{CatalogSnapshot, IndexState, Work, catalog_span, decode_catalog};
use quorate_commands::{Statement, StatementKind, parse};
use quorate_ddl::indexes::reindex;
use quorate_ddl::tables::bind::{OpenDefault, open_defaults, with_values};
use quorate_ddl::tables::work::finished;
use quorate_ddl::{DdlOp, Step};
use quorate_proto::Timestamp;
use quorate_rows::{Placement, Rows};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::names::QualifiedName;
use quorate_types::relations::{self, Names};
use quorate_types::text::{from_text, to_text};
use quorate_types::{FormatSettings, PgType};

use crate::infoschema::{System, names_of};
use crate::parse::Reindex;
use crate::plan::{ExecContext, Execution, OutColumn, Planner, PlannerConfig, Prepared, Settings};
use crate::sample::Sample;
use crate::session::SessionValues;
use crate::session::context::{Restriction, RunContext};

/// Microseconds since 1970 of the test clock's first reading: 2024-01-01.
const EPOCH_US: i64 = 1_704_067_200_000_000;

/// A database in memory.
#[derive(Debug)]
pub struct MemDb {
    /// The rows.
    pub store: Arc<MemStore>,
    /// The planner.
    pub planner: Planner,
    /// The session's settings.
    pub settings: Settings,
    ids: AtomicU64,
    clock: AtomicI64,
    block: Mutex<Option<Arc<MemTxn>>>,
}

/// The result of a statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The command tag.
    pub tag: String,
    /// Names of the result's columns.
    pub names: Vec<String>,
    /// Rows as text; `None` is NULL.
    pub rows: Vec<Vec<Option<String>>>,
}

impl Default for MemDb {
    fn default() -> Self {
        Self::new()
    }
}

impl MemDb {
    /// An empty database.
    pub fn new() -> Self {
        Self::placing(Placement::BySize)
    }

    /// An empty database that chooses its executors in this way.
    pub fn placing(placement: Placement) -> Self {
        Self {
            settings: Settings { placement, ..Settings::default() },
            store: MemStore::new(),
            planner: Planner::new(PlannerConfig::default()),
            ids: AtomicU64::new(100),
            clock: AtomicI64::new(EPOCH_US),
            block: Mutex::default(),
        }
    }

    /// The current catalog.
    pub fn catalog(&self) -> SqlResult<Arc<CatalogSnapshot>> {
        let rows = self.store.rows(&catalog_span());
        let pairs = rows.iter().map(|(k, v)| (k.as_ref(), v.as_ref()));
        decode_catalog(pairs).map(Arc::new)
    }

    /// Plans a statement or finds its plan.
    pub fn prepare(&self, sql: &str, params: &[Option<PgType>]) -> SqlResult<Arc<Prepared>> {
        let statement = parse_one(sql)?;
        self.planner.prepare(&statement, &self.catalog()?, &self.settings, params)
    }

    /// What an execution in a transaction gets.
    pub fn context(&self, txn: Arc<MemTxn>, params: Vec<Datum<'static>>) -> SqlResult<ExecContext> {
        let now = self.clock.fetch_add(1_000_000, Ordering::SeqCst);
        let context = RunContext {
            role: quorate_catalog::roles::FIRST,
            user: "tester".into(),
            session_user: "tester".into(),
            catalog: self.catalog()?,
            path: public_alone(),
            restriction: Restriction::None,
        };
        let session = SessionValues {
            database: "quorate".into(),
            backend_pid: 42,
            txn_time_us: now,
            statement_time_us: now,
            node_started_us: now,
            style: self.settings.style,
            statistics: Some(Arc::clone(self.planner.statistics())),
            routines: Some(self.planner.routines(&self.settings, None)),
            ..SessionValues::new(context)
        };
        Ok(ExecContext {
            txn,
            params,
            session: Arc::new(session),
            catalog: self.catalog()?,
            nesting: Default::default(),
        })
    }

    /// Runs one statement, without parameters.
    pub async fn run(&self, sql: &str) -> SqlResult<Answer> {
        self.run_with(sql, vec![]).await
    }

    /// Runs one statement. After an error an open transaction is gone.
    pub async fn run_with(&self, sql: &str, params: Vec<Datum<'static>>) -> SqlResult<Answer> {
        let mut statement = parse_one(sql)?;
        statement.kind.resolve_names(quorate_catalog::names::Names::new(
            &*self.catalog()?,
            &self.settings.path,
        ))?;
        let answer = match &statement.kind {
            StatementKind::Begin(_) => {
                *self.block.lock() = Some(self.store.begin(true));
                Ok(command("BEGIN"))
            }
            StatementKind::Commit(_) => {
                let open = self.block.lock().take();
                open.map_or(Ok(()), |txn| txn.commit()).map(|()| command("COMMIT"))
            }
            StatementKind::Rollback(_) => {
                self.block.lock().take();
                Ok(command("ROLLBACK"))
            }
            StatementKind::Ddl(op) => self.change(op).await,
            StatementKind::Maintenance(asked) => self.analyze(&asked.tables).await,
            StatementKind::Reindex(asked) => self.reindex(asked).await,
            _ => self.execute(&statement, params).await,
        };
        if answer.is_err() {
            self.block.lock().take();
        }
        answer
    }

    async fn reindex(&self, asked: &Reindex) -> SqlResult<Answer> {
        for (table, op) in reindex::builds(asked, &*self.catalog()?)? {
            self.change(&op).await?;
            if let Some(op) = reindex::clean_up(&*self.catalog()?, table.id) {
                self.change(&op).await?;
            }
        }
        Ok(command("REINDEX"))
    }

    /// Gathers the statistics of all tables.
    async fn analyze(&self, named: &[QualifiedName]) -> SqlResult<Answer> {
        let catalog = self.catalog()?;
        named.iter().try_for_each(|name| catalog.expect_table(name).map(drop))?;
        for table in catalog.tables() {
            let mut sample = Sample::new(table, &catalog)?;
            while sample.read_page(self.store.begin(false)).await? {}
            self.planner.statistics().put(table.storage_id, Arc::new(sample.finish()?));
        }
        Ok(command("ANALYZE"))
    }

    async fn execute(
        &self,
        statement: &Statement,
        params: Vec<Datum<'static>>,
    ) -> SqlResult<Answer> {
        let prepared = self.planner.prepare(statement, &self.catalog()?, &self.settings, &[])?;
        let open = self.block.lock().clone();
        let txn = open.clone().unwrap_or_else(|| self.store.begin(false));
        let columns = prepared.columns.clone().unwrap_or_default();
        let context = self.context(Arc::clone(&txn), params)?;
        let names = names_of(&self.catalog()?, &public_alone());
        let answer = match prepared.execute(context, &statement.lifted).await? {
            Execution::Rows(stream) => {
                let rows = shown_rows(stream, &columns, &names).await?;
                (format!("SELECT {}", rows.len()), rows)
            }
            Execution::Command { tag, returning: Some(stream) } => {
                (tag, shown_rows(stream, &columns, &names).await?)
            }
            Execution::Command { tag, returning: None } => (tag, vec![]),
            Execution::Explained(report) => {
                let rows = shown_rows(report.rows(), &columns, &names).await?;
                (String::from("EXPLAIN"), rows)
            }
        };
        if open.is_none() {
            txn.commit()?;
        }
        let names = columns.iter().map(|c| c.name.clone()).collect();
        Ok(Answer { tag: answer.0, names, rows: answer.1 })
    }

    async fn change(&self, op: &DdlOp) -> SqlResult<Answer> {
        let catalog = self.catalog()?;
        let now_us = Some(self.clock.load(Ordering::SeqCst));
        let op = self.planner.settle_ddl(op, &catalog, &self.settings, now_us)?;
        if let DdlOp::Collation(collation) = &op {
            collation.check_options(&catalog)?;
        }
        let mut values = Vec::new();
        for OpenDefault { sql, ty } in open_defaults(&op, &catalog)? {
            let answer = Box::pin(self.run(&format!("SELECT CAST({sql} AS {ty})"))).await?;
            let value = match &answer.rows[0][0] {
                Some(text) => from_text(text, ty)?,
                None => Datum::Null,
            };
            values.push((ty, value));
        }
        let mut op = with_values(op, values)?;
        op.name_current(FIRST_NAME, FIRST_NAME);
        let mut ids = || self.ids.fetch_add(1, Ordering::SeqCst);
        let change = op.apply(&catalog, &System, &mut ids, Timestamp::ZERO)?;
        self.store.load(change.writes);
        if let Some(work) = change.work {
            let done = self.do_work(work).await;
            let catalog = self.catalog()?;
            let end = if done.is_ok() { Step::Finish(work) } else { Step::TakeBack(work) };
            self.store.load(end.apply(&catalog, &System, Timestamp::ZERO)?.writes);
            done?;
        }
        Ok(command(op.tag()))
    }

    async fn do_work(&self, work: Work) -> SqlResult<()> {
        let catalog = self.catalog()?;
        let missing = || SqlError::internal("the table to fill is gone");
        let def = catalog.table_by_id(work.table()).ok_or_else(missing)?;
        let rows_of = |table: &quorate_catalog::TableDef| {
            Vec::from_iter(table.row_spans().iter().flat_map(|span| self.store.rows(span)))
        };
        let rows = rows_of(def);
        let txn: Arc<dyn KvTxn> = self.store.begin(true);
        if let Some(before) = def.before.as_ref().filter(|_| def.is_copied()) {
            let rows = rows_of(before);
            let done = Arc::new(finished(&catalog, work, Timestamp::ZERO)?);
            let table = done.table_by_id(def.id).ok_or_else(missing)?;
            let copying = self.planner.copying(def, table, &done)?;
            let session = Arc::new(SessionValues::of_owner(&done, def.id));
            self.store.load(copying.entries(&rows, &txn, &session).await?);
            return self
                .planner
                .look_at_rows(
                    def,
                    &done,
                    txn,
                    (quorate_catalog::roles::FIRST, FormatSettings::default()),
                )
                .await;
        }
        self.planner
            .look_at_rows(
                def,
                &catalog,
                Arc::clone(&txn),
                (quorate_catalog::roles::FIRST, FormatSettings::default()),
            )
            .await?;
        let backfill = self.planner.backfill(def, &catalog)?;
        for index in def.indexes.iter().filter(|index| index.state == IndexState::Building) {
            self.store.load(backfill.entries(Some(&catalog), index, &rows, &txn).await?);
        }
        Ok(())
    }
}

fn command(tag: &str) -> Answer {
    Answer { tag: tag.into(), names: vec![], rows: vec![] }
}

/// The only statement of a text.
fn parse_one(sql: &str) -> SqlResult<Statement> {
    let mut parsed = parse(sql)?;
    match (parsed.pop(), parsed.is_empty()) {
        (Some(statement), true) => Ok(statement),
        _ => Err(SqlError::syntax("one statement is expected")),
    }
}

/// All rows of a result as text.
pub async fn text_rows(stream: Rows, columns: &[OutColumn]) -> SqlResult<Vec<Vec<Option<String>>>> {
    shown_rows(stream, columns, &(Arc::new(|_, _| None) as Names)).await
}

/// All rows of a result as text, with `regclass` values shown as relation names.
async fn shown_rows(
    mut stream: Rows,
    columns: &[OutColumn],
    names: &Names,
) -> SqlResult<Vec<Vec<Option<String>>>> {
    let mut rows = Vec::new();
    while stream.next().await? {
        let cells = stream.values().zip(columns).map(|(value, column)| to_text(value, column.ty));
        rows.push(relations::with(names.clone(), || cells.collect::<SqlResult<Vec<_>>>())?);
    }
    Ok(rows)
}
