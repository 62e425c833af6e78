//! The execution of a planned INSERT, UPDATE or DELETE.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use datafusion::arrow::array::{ArrayRef, RecordBatch, UInt64Array};
use datafusion::arrow::compute::take_record_batch;
use datafusion::common::ScalarValue;
use futures::StreamExt;
use quorate_batch::error::OrSql as _;
use quorate_batch::exec::scan::GETS_PER_REQUEST;
use quorate_batch::exec::{RunState, SessionValues};
use quorate_batch::memory::KeptRows;
use quorate_catalog::kv::{KvTxn, RowLock};
use quorate_catalog::{CatalogSnapshot, IndexId, TableDef, describe_key};
use quorate_syntax::locking::LockStrength;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::conflict::Conflict;
use super::foreign::Touched;
use super::write::{Entries, Writes, check_not_null, entries_before, entries_of};
use super::{DmlKind, DmlPlan, Target};
use crate::plan::instance::PlanStream;

/// What a statement needs from its execution.
pub struct DmlContext {
    /// The transaction.
    pub txn: Arc<dyn KvTxn>,
    /// Parameters.
    pub params: Vec<ScalarValue>,
    /// The session.
    pub session: SessionValues,
    /// For the names of keys.
    pub catalog: Arc<CatalogSnapshot>,
    /// What its queries read, unless that is the transaction as it is now: the tables as they were
    /// before the first part of the statement.
    pub reads: Option<Arc<dyn KvTxn>>,
    /// Keys that earlier parts of the statement have written or removed.
    pub earlier: HashSet<Bytes>,
}

impl DmlContext {
    /// What a statement needs that is not in parts.
    pub fn new(
        txn: Arc<dyn KvTxn>,
        params: Vec<ScalarValue>,
        session: SessionValues,
        catalog: Arc<CatalogSnapshot>,
    ) -> Self {
        Self { txn, params, session, catalog, reads: None, earlier: HashSet::new() }
    }

    /// The execution of one of its queries.
    pub fn state(&self, input: Vec<RecordBatch>) -> RunState {
        RunState {
            txn: Arc::clone(self.reads.as_ref().unwrap_or(&self.txn)),
            params: self.params.clone(),
            session: self.session.clone(),
            input,
            outer: vec![],
        }
    }
}

/// Runs a statement; answers the tag and the rows of RETURNING.
pub async fn run(plan: &DmlPlan, context: DmlContext) -> SqlResult<(String, Option<PlanStream>)> {
    last(plan, context, vec![]).await
}

/// The tag of a statement that has written so many rows.
pub fn tag(kind: DmlKind, rows: usize) -> String {
    let command = kind.command();
    match kind {
        DmlKind::Insert => format!("{command} 0 {rows}"),
        DmlKind::Update | DmlKind::Delete => format!("{command} {rows}"),
    }
}

/// Runs the last part of a statement, or all of it; `earlier` is what the others have touched.
pub async fn last(
    plan: &DmlPlan,
    context: DmlContext,
    earlier: Vec<(&DmlPlan, Touched)>,
) -> SqlResult<(String, Option<PlanStream>)> {
    let written = write(plan, &context, vec![]).await?;
    let Written { rows, returned, touched, before, .. } = written;
    for (plan, touched) in earlier.into_iter().chain([(plan, touched)]) {
        touched.settle(plan, &context).await?;
    }
    let tag = tag(plan.kind, rows);
    let Some(returning) = &plan.returning else { return Ok((tag, None)) };
    let state = RunState {
        txn: before.unwrap_or(context.txn),
        params: context.params,
        session: context.session,
        input: returned,
        outer: vec![],
    };
    Ok((tag, Some(returning.rows.execute(state)?)))
}

/// Runs a part of a statement that others follow: what it returns, has touched, and how many rows
/// it has written.
pub async fn part(
    plan: &DmlPlan,
    context: &mut DmlContext,
    kept: &mut KeptRows,
) -> SqlResult<(Vec<RecordBatch>, Touched, usize)> {
    let written = write(plan, context, vec![]).await?;
    context.earlier.extend(written.keys);
    let rows = match &plan.returning {
        Some(returning) => {
            kept.collect(returning.rows.execute(context.state(written.returned))?).await?
        }
        None => vec![],
    };
    Ok((rows, written.touched, written.rows))
}

/// Writes rows that are given to a statement without RETURNING; how many, and what they refer to.
pub async fn write_rows(
    plan: &DmlPlan,
    context: &DmlContext,
    input: Vec<RecordBatch>,
) -> SqlResult<(usize, Touched)> {
    let written = write(plan, context, input).await?;
    Ok((written.rows, written.touched))
}

/// What a statement has written.
struct Written {
    rows: usize,
    /// For RETURNING.
    returned: Vec<RecordBatch>,
    touched: Touched,
    /// The transaction without it, where RETURNING reads tables.
    before: Option<Arc<dyn KvTxn>>,
    /// The keys of all that, if others follow.
    keys: HashSet<Bytes>,
}

async fn write(
    plan: &DmlPlan,
    context: &DmlContext,
    input: Vec<RecordBatch>,
) -> SqlResult<Written> {
    let mut stream = plan.source.execute(context.state(input))?;
    let mut statement = Statement {
        plan,
        context,
        writes: Writes::default(),
        rows: 0,
        returned: Vec::new(),
        seen: HashSet::new(),
        given: HashSet::new(),
        met: HashSet::new(),
        touched: Touched::default(),
    };
    // A statement sees the table as it was: nothing is written before the last row is read.
    while let Some(batch) = stream.next().await.transpose().or_sql()? {
        if batch.num_rows() > 0 {
            statement.take(batch).await?;
            context.txn.will_write(statement.writes.bytes())?;
        }
    }
    drop(stream);
    statement.check().await?;
    let before = match &plan.returning {
        Some(returning) if returning.reads_tables => Some(match &context.reads {
            Some(reads) => Arc::clone(reads),
            None => context.txn.write_snapshot()?,
        }),
        _ => None,
    };
    let mut keys = HashSet::new();
    if context.reads.is_some() {
        keys.extend(statement.seen.drain().chain(statement.given.drain()));
    }
    let (rows, returned, touched) = statement.write()?;
    Ok(Written { rows, returned, touched, before, keys })
}

/// One execution of a statement.
pub(super) struct Statement<'a> {
    pub(super) plan: &'a DmlPlan,
    pub(super) context: &'a DmlContext,
    writes: Writes,
    rows: usize,
    /// Rows for RETURNING.
    returned: Vec<RecordBatch>,
    /// Keys of rows touched so far: a join may bring a row twice, only the first counts.
    seen: HashSet<Bytes>,
    /// Unique keys that rows of this statement were given.
    pub(super) given: HashSet<Bytes>,
    /// Unique keys looked for because of ON CONFLICT.
    pub(super) met: HashSet<Bytes>,
    /// Rows that foreign keys are about.
    touched: Touched,
}

impl Statement<'_> {
    fn table(&self) -> &TableDef {
        &self.plan.table
    }

    async fn take(&mut self, batch: RecordBatch) -> SqlResult<()> {
        match self.plan.kind {
            DmlKind::Insert => self.insert(batch).await,
            DmlKind::Update => self.change(&batch, &self.plan.assigned).await,
            DmlKind::Delete => self.delete(&batch).await,
        }
    }

    async fn insert(&mut self, batch: RecordBatch) -> SqlResult<()> {
        let now = self.context.session.statement_time_us;
        let batch = self.generated(with_row_ids(&self.plan.table, batch, now)?).await?;
        check_not_null(self.table(), &batch)?;
        self.check_conditions(&batch).await?;
        let batch = self.with_parts(batch).await?;
        match &self.plan.conflict {
            Conflict::Fail => self.put(&batch),
            Conflict::Skip(index) => {
                let batch = Box::pin(self.without_conflicts(batch, *index)).await?;
                self.put(&batch)
            }
            Conflict::Update(update) => Box::pin(self.upsert(batch, update)).await,
        }
    }

    fn state(&self) -> RunState {
        RunState {
            txn: Arc::clone(&self.context.txn),
            params: vec![],
            session: self.context.session.clone(),
            input: vec![],
            outer: vec![],
        }
    }

    /// CHECK constraints.
    async fn check_conditions(&self, rows: &RecordBatch) -> SqlResult<()> {
        match &self.plan.checks {
            Some(checks) => Box::pin(checks.check(&self.plan.table, rows, self.state())).await,
            None => Ok(()),
        }
    }

    /// New rows with their generated columns.
    async fn generated(&self, rows: RecordBatch) -> SqlResult<RecordBatch> {
        match &self.plan.derived {
            Some(derived) => Box::pin(derived.generate(&self.plan.table, rows, self.state())).await,
            None => Ok(rows),
        }
    }

    /// Rows with the computed parts of indexes.
    async fn with_parts(&self, rows: RecordBatch) -> SqlResult<RecordBatch> {
        match &self.plan.derived {
            Some(derived) => Box::pin(derived.extend(&self.plan.table, rows, self.state())).await,
            None => Ok(rows),
        }
    }

    /// New rows.
    pub(super) fn put(&mut self, batch: &RecordBatch) -> SqlResult<()> {
        for at in 0..batch.num_rows() {
            let entries = self.give(batch, at)?;
            self.touched.written(&self.plan.references, &self.plan.table, batch, at)?;
            self.writes.insert(entries, self.rows)?;
            self.rows += 1;
        }
        self.returned([None, Some(batch)], batch)
    }

    /// The entries of a row. A second one of this statement with the same unique key is refused.
    fn give(&mut self, batch: &RecordBatch, at: usize) -> SqlResult<Entries> {
        let entries = entries_of(&self.plan.table, batch, at)?;
        for entry in entries.iter().filter(|entry| entry.own) {
            let Some((key, _)) = &entry.pair else { continue };
            if !self.given.insert(key.clone()) {
                return Err(self.duplicate(key));
            }
        }
        Ok(entries)
    }

    /// Rows before, and the new values of the assigned columns behind them.
    pub(super) async fn change(
        &mut self,
        batch: &RecordBatch,
        assigned: &[usize],
    ) -> SqlResult<()> {
        let table = &self.plan.table;
        let width = table.columns.len();
        let batch = self.first_of_each(batch, strength_of(table, assigned)).await?;
        let old: Vec<ArrayRef> = batch.columns()[..width].to_vec();
        let mut new = old.clone();
        for (n, place) in assigned.iter().enumerate() {
            new[*place] = Arc::clone(batch.column(width + n));
        }
        let old = RecordBatch::try_new(Arc::clone(&table.schema), old)?;
        let new = self.generated(RecordBatch::try_new(Arc::clone(&table.schema), new)?).await?;
        check_not_null(table, &new)?;
        self.check_conditions(&new).await?;
        let (old, new) = (self.with_parts(old).await?, self.with_parts(new).await?);
        let table = &self.plan.table;
        for at in 0..new.num_rows() {
            let after = self.give(&new, at)?;
            self.touched.written(&self.plan.references, table, &new, at)?;
            self.touched.replaced(&self.plan.references, table, &old, Some(&new), at)?;
            self.writes.update(entries_before(table, &old, at)?, after, self.rows)?;
            self.rows += 1;
        }
        self.returned([Some(&old), Some(&new)], &batch)
    }

    async fn delete(&mut self, batch: &RecordBatch) -> SqlResult<()> {
        let source = self.first_of_each(batch, LockStrength::Update).await?;
        let columns = source.columns()[..self.table().columns.len()].to_vec();
        let batch = RecordBatch::try_new(Arc::clone(&self.plan.table.schema), columns)?;
        let batch = self.with_parts(batch).await?;
        for at in 0..batch.num_rows() {
            self.writes.delete(&self.plan.table, &batch, at)?;
            self.touched.replaced(&self.plan.references, &self.plan.table, &batch, None, at)?;
            self.rows += 1;
        }
        self.returned([Some(&batch), None], &source)
    }

    /// Only the first row of each key, locked where that comes before writing.
    async fn first_of_each(
        &mut self,
        batch: &RecordBatch,
        strength: LockStrength,
    ) -> SqlResult<RecordBatch> {
        let batch = self.without_repeated(batch)?;
        if self.context.txn.locks_before_writing() && batch.num_rows() > 0 {
            let table = &self.plan.table;
            let key = |row| table.encoding.key(&batch, row);
            let keys = (0..batch.num_rows()).map(key).collect::<SqlResult<_>>()?;
            self.context.txn.lock(keys, RowLock::of_write(strength)).await?;
        }
        Ok(batch)
    }

    fn without_repeated(&mut self, batch: &RecordBatch) -> SqlResult<RecordBatch> {
        let table = &self.plan.table;
        let mut kept = Vec::with_capacity(batch.num_rows());
        for row in 0..batch.num_rows() {
            let key = table.encoding.key(batch, row)?;
            // One that an earlier part of the statement has changed is left as that made it.
            if !self.context.earlier.contains(&key) && self.seen.insert(key) {
                kept.push(row as u64);
            }
        }
        if kept.len() == batch.num_rows() {
            return Ok(batch.clone());
        }
        Ok(take_record_batch(batch, &UInt64Array::from(kept))?)
    }

    /// Keeps what RETURNING may show of rows before and after the statement.
    fn returned(
        &mut self,
        versions: [Option<&RecordBatch>; 2],
        source: &RecordBatch,
    ) -> SqlResult<()> {
        if let Some(returning) = &self.plan.returning
            && source.num_rows() > 0
        {
            self.returned.push(returning.input(&self.plan.table, versions, source)?);
        }
        Ok(())
    }

    /// Checks unique keys.
    async fn check(&self) -> SqlResult<()> {
        let txn = &self.context.txn;
        let checks_now = !txn.checks_at_commit()
            || self.plan.returning.is_some()
            || self.context.reads.is_some();
        if checks_now {
            let wanted = self.writes.wanted();
            for some in wanted.chunks(GETS_PER_REQUEST) {
                let keys: Vec<Bytes> = some.iter().map(|w| w.key.clone()).collect();
                let values = txn.get(keys).await?;
                if let Some(at) = values.iter().position(Option::is_some) {
                    return Err(self.duplicate(&some[at].key));
                }
            }
        }
        Ok(())
    }

    /// Buffers the writes.
    fn write(self) -> SqlResult<(usize, Vec<RecordBatch>, Touched)> {
        for op in self.writes.into_ops() {
            self.context.txn.write(op)?;
        }
        Ok((self.rows, self.returned, self.touched))
    }

    fn duplicate(&self, key: &[u8]) -> SqlError {
        match describe_key(&self.context.catalog, key) {
            Some(description) => description.unique_violation(),
            None => SqlError::new(
                SqlState::UNIQUE_VIOLATION,
                "duplicate key value violates unique constraint",
            ),
        }
    }
}

/// The lock of a row some columns of which change: the strongest if they may be what other tables
/// refer to it by, as in PostgreSQL.
fn strength_of(table: &TableDef, assigned: &[usize]) -> LockStrength {
    let unique = table.indexes.iter().filter(|index| index.unique);
    let mut parts = unique.flat_map(|index| &index.columns);
    let changes =
        parts.any(|part| table.position(part.column).is_some_and(|i| assigned.contains(&i)));
    if changes { LockStrength::Update } else { LockStrength::NoKeyUpdate }
}

/// The rows with the hidden row id filled in where a table has one.
fn with_row_ids(table: &Target, batch: RecordBatch, now_us: i64) -> SqlResult<RecordBatch> {
    let mut columns = batch.columns().to_vec();
    for (place, column) in table.columns.iter().enumerate() {
        if column.hidden {
            columns[place] = row_ids(batch.num_rows(), now_us)?;
        }
    }
    debug_assert!(table.indexes[0].id == IndexId::PRIMARY, "the first index is the primary key");
    Ok(RecordBatch::try_new(Arc::clone(&table.schema), columns)?)
}

/// Row ids no other row has. They begin with the time and go on counting, so that rows are read in
/// the order in which they came, as people expect of a table without a key; the other half is
/// chance.
pub(super) fn row_ids(rows: usize, now_us: i64) -> SqlResult<ArrayRef> {
    /// Before what comes next.
    static NEXT: AtomicU64 = AtomicU64::new(0);
    /// So many a microsecond.
    const EACH: u64 = 256;
    let now = u64::try_from(now_us).unwrap_or(0) * EACH;
    let after = |next: u64| next.max(now) + rows as u64;
    let taken = NEXT.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |next| Some(after(next)));
    let first = taken.unwrap_or_else(|next| next).max(now);
    let mut builder = datafusion::arrow::array::FixedSizeBinaryBuilder::with_capacity(rows, 16);
    for i in 0..rows as u64 {
        let mut id = uuid::Uuid::new_v4().into_bytes();
        id[..8].copy_from_slice(&(first + i).to_be_bytes());
        builder.append_value(id)?;
    }
    Ok(Arc::new(builder.finish()))
}
