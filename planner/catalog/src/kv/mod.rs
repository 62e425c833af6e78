//! The interface between SQL and storage: what the planner needs from a transaction.
//!
//! The gateway implements [`KvTxn`] over its router and coordinator; `quorate_batch::testing`
//! implements it over a map in memory. Nothing here knows of ranges, RPCs or sessions.

pub mod conformance;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::pin::Pin;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use quorate_proto::Timestamp;
pub use quorate_syntax::locking::{LockStrength, LockWait};
pub use quorate_syntax::table_modes::{TableMode, TableModes};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::simple::transactions::Snapshot;

/// Some reads that pass on their results themselves.
pub type Reads = Pin<Box<dyn Future<Output = ()> + Send>>;

/// An open transaction, as SQL sees it: reads at one timestamp that also show the transaction's own
/// buffered writes.
///
/// Each write belongs to a command. A mark or a view starts a new command, so that the writes from
/// then on can be undone or hidden. [`conformance`] checks these rules on an implementation.
#[async_trait]
pub trait KvTxn: Send + Sync + Debug {
    /// The values of `keys`, in their order; `None` where there is no row. Own buffered writes are
    /// visible.
    async fn get(&self, keys: Vec<Bytes>) -> Result<Vec<Option<Bytes>>, SqlError>;

    /// Like [`KvTxn::get`], but may leave out the last keys if the rows are large. The first key
    /// always has its value.
    async fn get_first(&self, keys: Vec<Bytes>) -> SqlResult<Vec<Option<Bytes>>> {
        self.get(keys).await
    }

    /// Like [`KvTxn::get`] if that needs no waiting: appends the values and returns true.
    fn try_get(&self, _keys: &[Bytes], _values: &mut Vec<Option<Bytes>>) -> bool {
        false
    }

    /// Like [`KvTxn::get_to_lock`] if that needs no waiting, and then a row is certainly locked. A
    /// lock for a write needs no further [`KvTxn::lock`]. After `None` nothing is locked.
    fn try_get_locked(&self, _key: &Bytes, _how: RowLock) -> Option<Option<Bytes>> {
        None
    }

    /// Like [`KvTxn::scan`] if that needs no waiting. After `None` nothing counts as read.
    fn try_scan(&self, _req: &ScanRequest) -> Option<ScanPage> {
        None
    }

    /// Says that the statement will read the rows behind the entries of this key's index.
    /// Their leader may then send them with the entries.
    fn expect_rows(&self, _key: &Bytes, _entry_layout: &dyn Fn() -> Bytes) {}

    /// One page of a scan. Own buffered writes are visible. The caller goes on with
    /// [`ScanPage::resume`] until it is `None` or it has had enough.
    async fn scan(&self, req: ScanRequest) -> Result<ScanPage, SqlError>;

    /// One page of each of several scans. If each has a limit of rows, they take one call to each
    /// node; otherwise they are read in parallel.
    async fn scan_each(self: Arc<Self>, scans: Vec<ScanRequest>) -> Vec<SqlResult<ScanPage>> {
        let mut pages = Vec::with_capacity(scans.len());
        for scan in scans {
            pages.push(self.scan(scan).await);
        }
        pages
    }

    /// The shares that the first `most` ranges have of a span, or the last with `reverse`, and the
    /// rest of the span.
    async fn shares_of(
        &self,
        span: Span,
        _reverse: bool,
        _most: usize,
    ) -> SqlResult<(Vec<Span>, Option<Span>)> {
        Ok((vec![span], None))
    }

    /// Prepares the leaders of some spans to read them at this snapshot (rule R8). `None` if this
    /// node leads them all, or must read them itself.
    async fn share(&self, _spans: &[Span]) -> SqlResult<Option<SharedSnapshot>> {
        Ok(None)
    }

    /// Records that other nodes read these spans at a shared timestamp. Returns `false` if the
    /// snapshot has moved since: their rows must not be used then.
    ///
    /// # Errors
    /// `40001` if the node's clock was off.
    fn accept_shared(&self, _spans: &[Span], _read_ts: Timestamp) -> SqlResult<bool> {
        Ok(false)
    }

    /// Moves the snapshot past an uncertain event that another node has met. Returns whether the
    /// earlier reads have allowed that.
    async fn pass_uncertainty(&self) -> SqlResult<bool> {
        Ok(false)
    }

    /// Adds rows that other nodes have read to the [`KvStats`].
    fn count_shared_rows(&self, _rows: u64) {}

    /// The id by which SQL knows the transaction. Unless `assigns`, one that has not written or
    /// asked before has none.
    async fn transaction_id(&self, _assigns: bool) -> SqlResult<Option<u64>> {
        Err(SqlError::unsupported("the id of a transaction here"))
    }

    /// The ids whose transactions have ended for this handle's reads.
    async fn ended_transactions(&self) -> SqlResult<Snapshot> {
        Err(SqlError::unsupported("a snapshot of transactions here"))
    }

    /// The timestamp of this handle's reads, which stays the same from now on.
    async fn exported_timestamp(&self) -> SqlResult<u64> {
        Err(SqlError::unsupported("exporting a snapshot here"))
    }

    /// `committed`, `aborted` or `in progress`; `None` if the outcome is no longer kept.
    async fn transaction_status(&self, _id: u64) -> SqlResult<Option<&'static str>> {
        Err(SqlError::unsupported("the status of a transaction here"))
    }

    /// The value of a row that the transaction itself has inserted.
    fn inserted_value(&self, _key: &[u8]) -> SqlResult<Option<Bytes>> {
        Ok(None)
    }

    /// Whether the transaction has deleted a row that was there before it.
    fn has_deleted(&self, _key: &[u8]) -> SqlResult<bool> {
        Ok(false)
    }

    /// The greatest key in a span that the transaction has written.
    fn last_written_key(&self, _span: &Span) -> SqlResult<Option<Bytes>> {
        Ok(None)
    }

    /// The last value that the transaction has written under a key.
    fn written_value(&self, _key: &[u8]) -> SqlResult<Option<Bytes>> {
        Ok(None)
    }

    /// The number of cores that can share many reads near a key.
    fn cores_for(&self, _key: &Bytes) -> usize {
        1
    }

    /// Lets some reads run beside their caller. They end if the result is dropped.
    fn on_any_core(&self, reads: Reads) -> Reads {
        reads
    }

    /// Buffers a write. It is checked and replicated at commit.
    fn write(&self, op: WriteOp) -> Result<(), SqlError>;

    /// Buffers several writes. Those of a load cost less if their keys ascend.
    fn write_all(&self, mut ops: &mut dyn Iterator<Item = WriteOp>) -> Result<(), SqlError> {
        Iterator::try_for_each(&mut ops, |op| self.write(op))
    }

    /// Starts a new command, and keeps the earlier state until the mark is released.
    fn mark(&self) -> Mark;

    /// Undoes the writes and the commit checks since a mark, and releases later marks. The mark
    /// itself stays valid. Row locks are kept, so that a restarted statement makes progress.
    fn roll_back(&self, mark: Mark);

    /// Releases a mark and all later ones. Their writes are kept.
    fn release(&self, mark: Mark);

    /// Starts a new command, and returns a handle that reads only the writes of earlier ones. Its
    /// writes go to the same transaction.
    fn view(&self) -> Arc<dyn KvTxn>;

    /// A handle of the same statement that reads all writes, even if this one is a view.
    fn live(&self) -> Arc<dyn KvTxn>;

    /// Announces that the next nested statement is the query of a cursor, which cannot start again.
    async fn expect_cursor(&self) -> SqlResult<()> {
        Ok(())
    }

    /// The handle for a statement that runs inside this one. It reads all writes, and under READ
    /// COMMITTED it takes a new snapshot.
    fn nested(&self) -> Arc<dyn KvTxn> {
        self.live()
    }

    /// The handle for another attempt at the statement, if a row changed before it was locked.
    fn restarted(&self) -> Option<Arc<dyn KvTxn>> {
        None
    }

    /// Whether this handle is a view, and a key has been written since it was made.
    ///
    /// # Errors
    /// The transaction's temporary files cannot be read.
    fn is_written_since(&self, key: &[u8]) -> Result<bool, SqlError>;

    /// Locks rows that the statement has read, for the rest of the transaction. Returns the keys
    /// that were skipped because other transactions hold them. An error may mean that a row has
    /// changed since: then the statement is restarted.
    async fn lock(&self, keys: Vec<Bytes>, how: RowLock) -> Result<BTreeSet<Bytes>, SqlError>;

    /// Like [`KvTxn::get`] for unique keys that the statement is about to add. A transaction that
    /// locks before writing waits for others that add or delete them, and locks the free ones.
    ///
    /// # Errors
    /// As [`KvTxn::lock`]; `23505` for an insert whose key has got a row since the snapshot.
    async fn claim(&self, keys: Vec<Bytes>, _addition: Addition) -> SqlResult<Vec<Option<Bytes>>> {
        self.get(keys).await
    }

    /// Like [`KvTxn::get`] for a row that the statement locks next. The lock may be taken with the
    /// read, and then fails like [`KvTxn::lock`].
    async fn get_to_lock(&self, key: Bytes, _how: RowLock) -> SqlResult<Option<Bytes>> {
        Ok(self.get(vec![key]).await?.pop().flatten())
    }

    /// Tries [`KvTxn::claim`] together with the locks for a later [`KvTxn::reference`]. Returns
    /// true if all keys are free and claimed, and false if nothing was done.
    async fn claim_with_parents(&self, _keys: &[Bytes], _parents: &[Bytes]) -> SqlResult<bool> {
        Ok(false)
    }

    /// Whether each key has a row. Such a row gets a `FOR KEY SHARE` lock.
    async fn reference(&self, keys: Vec<Bytes>) -> SqlResult<Vec<bool>> {
        Ok(self.get(keys).await?.iter().map(Option::is_some).collect())
    }

    /// Reads keys that never change once they are written, and that may be newer than the snapshot.
    async fn get_constants(&self, keys: Vec<Bytes>) -> SqlResult<Vec<Option<Bytes>>> {
        self.get(keys).await
    }

    /// Under READ COMMITTED: a handle of the same statement with a new snapshot, which shows what
    /// the transactions have done that it has waited for.
    fn latest(&self) -> Option<Arc<dyn KvTxn>> {
        None
    }

    /// Requires that what was read of a span so far is unchanged at commit, at every isolation
    /// level. A span without an end is a single key.
    ///
    /// # Errors
    /// `54000` if there is too much to validate.
    fn keep(&self, span: Span) -> Result<(), SqlError> {
        drop(span);
        Ok(())
    }

    /// A key that was read must still be there at the commit, whatever its value is then.
    ///
    /// # Errors
    /// As [`KvTxn::keep`].
    fn keep_present(&self, key: Bytes) -> Result<(), SqlError> {
        self.keep(Span::new(key, Bytes::new()))
    }

    /// A statement holds writes of so many bytes in memory, and will hand them over at its end.
    ///
    /// # Errors
    /// `53200` if the node's transactions hold too much.
    fn will_write(&self, _bytes: usize) -> Result<(), SqlError> {
        Ok(())
    }

    /// Whether statements that change rows lock them first. One that is a transaction of its own
    /// need not: its commit follows at once.
    fn locks_before_writing(&self) -> bool {
        false
    }

    /// Makes [`KvTxn::locks_before_writing`] true from now on.
    fn lock_before_writing(&self) {}

    /// The timestamp the transaction reads at now.
    fn read_ts(&self) -> Timestamp;

    /// Whether `must_be_absent` may be left to the commit, so that a statement need not read first:
    /// it follows at once where the client has opened no transaction itself (`BEGIN`). Only the
    /// transaction, not the commit, can detect a duplicate among its own earlier writes.
    fn checks_at_commit(&self) -> bool {
        false
    }

    /// Counters since the transaction began, for `EXPLAIN ANALYZE`.
    fn stats(&self) -> KvStats {
        KvStats::default()
    }
}

/// A snapshot with the nodes that read some spans of it.
#[derive(Debug, Clone)]
pub struct SharedSnapshot {
    /// The addresses of at least two nodes, of which the transaction's own is the first.
    pub addresses: Vec<String>,
    /// The place of the node that leads the keys from each of these on.
    pub readers: BTreeMap<Bytes, usize>,
    /// What a node needs in order to read.
    pub copy: Vec<u8>,
    /// The timestamp of the copy.
    pub read_ts: Timestamp,
}

impl SharedSnapshot {
    /// The parts of a span that is not empty, each with the place of its node.
    pub fn parts_of(&self, span: &Span) -> Vec<(usize, Span)> {
        let first = self.readers.range(..=span.start.clone()).next_back();
        let mut parts = vec![(first.map_or(0, |(_, node)| *node), span.clone())];
        for (start, node) in self.readers.range(span.start.clone()..span.end.clone()) {
            if let Some((_, last)) = parts.last_mut().filter(|(reader, _)| reader != node) {
                last.end = start.clone();
                parts.push((*node, Span::new(start.clone(), span.end.clone())));
            }
        }
        parts
    }
}

/// What a statement does if a key that it adds is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Addition {
    /// The statement fails.
    Insert,
    /// `ON CONFLICT`
    Upsert,
}

/// The number of a command within its transaction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct CommandId(pub u64);

/// A state of a transaction that [`KvTxn::roll_back`] restores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mark {
    /// The first command after the mark.
    pub command: CommandId,
    /// The number of commit checks before the mark.
    pub checks: usize,
}

/// Keys `start ≤ key < end`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Span {
    /// First key that belongs to the span.
    pub start: Bytes,
    /// First key after `start` that no longer belongs to it.
    pub end: Bytes,
}

impl Span {
    /// The span of keys `start ≤ key < end`.
    pub fn new(start: impl Into<Bytes>, end: impl Into<Bytes>) -> Self {
        Self { start: start.into(), end: end.into() }
    }

    /// The keys that begin with a prefix.
    pub fn of_prefix(prefix: Bytes) -> Self {
        Self { end: quorate_txn::keys::prefix_end(&prefix), start: prefix }
    }

    /// Whether no key lies in the span.
    pub fn is_empty(&self) -> bool {
        self.start >= self.end
    }

    /// Whether `key` lies in the span.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.start.as_ref() <= key && key < self.end.as_ref()
    }
}

/// What is left of some spans that are read page by page.
#[derive(Debug, Clone, Default)]
pub struct Unread(std::collections::VecDeque<Span>);

impl Unread {
    /// Nothing of these spans has been read.
    pub fn new(spans: Vec<Span>) -> Self {
        Self(spans.into())
    }

    /// Takes the span of the next page.
    pub fn pop(&mut self) -> Option<Span> {
        self.0.pop_front()
    }

    /// Puts back what a page has left of its span.
    pub fn resume(&mut self, rest: Option<Span>) {
        rest.into_iter().filter(|rest| !rest.is_empty()).for_each(|rest| self.0.push_front(rest));
    }

    /// Whether everything has been read.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// What one call of [`KvTxn::scan`] shall read.
#[derive(Debug, Clone)]
pub struct ScanRequest {
    /// The keys to read.
    pub span: Span,
    /// From the last key to the first.
    pub reverse: bool,
    /// The most rows to examine; a page may examine fewer. (A limit after a filter is the program's
    /// own.)
    pub rows_max: Option<u64>,
    /// A program to run beside the data. With it, a page carries `output` instead of `rows`, and
    /// a program that wants no more rows ends the scan (`resume` is `None`).
    pub program: Option<Arc<ScanProgram>>,
}

impl ScanRequest {
    /// A forward scan of a whole span without limit and program.
    pub fn all(span: Span) -> Self {
        Self { span, reverse: false, rows_max: None, program: None }
    }
}

/// A scan program in the form it travels in. Parameters are already replaced by their values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScanProgram {
    bytes: Bytes,
}

impl ScanProgram {
    /// A program from its bytes; they are decoded only when an engine starts it.
    pub fn from_bytes(bytes: impl Into<Bytes>) -> Self {
        Self { bytes: bytes.into() }
    }

    /// The bytes to send.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }
}

/// One page of a scan.
#[derive(Debug, Clone, Default)]
pub struct ScanPage {
    /// Keys and values in the order of the scan. Empty if a program ran.
    pub rows: Vec<(Bytes, Bytes)>,
    /// What the program put out over the rows of this page, in the order of the scan.
    pub output: Option<Bytes>,
    /// What is left to scan; `None`: done.
    pub resume: Option<Span>,
    /// Stored rows that were examined.
    pub rows_read: u64,
    /// The examined rows that a column cache had.
    pub rows_cached: u64,
}

/// One buffered write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriteOp {
    /// The key.
    pub key: Bytes,
    /// The value to put, or `None` to delete the key.
    pub value: Option<Bytes>,
    /// The commit fails with `23505` if the key holds a row at that time.
    pub must_be_absent: bool,
}

impl WriteOp {
    /// Puts a value, whatever was there.
    pub fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self { key: key.into(), value: Some(value.into()), must_be_absent: false }
    }

    /// Puts a value under a key that must hold none.
    pub fn insert(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self { key: key.into(), value: Some(value.into()), must_be_absent: true }
    }

    /// Deletes a key.
    pub fn delete(key: impl Into<Bytes>) -> Self {
        Self { key: key.into(), value: None, must_be_absent: false }
    }
}

/// How rows are locked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RowLock {
    /// The lock strength.
    pub strength: LockStrength,
    /// What to do about rows that others have locked.
    pub wait: LockWait,
    /// The rows will be written; else their lock is kept by a check at commit, too.
    pub for_write: bool,
}

impl RowLock {
    /// The lock for a query's locking clause.
    pub fn of_query(strength: LockStrength, wait: LockWait) -> Self {
        Self { strength, wait, for_write: false }
    }

    /// The lock taken before rows are changed.
    pub fn of_write(strength: LockStrength) -> Self {
        Self { strength, wait: LockWait::Block, for_write: true }
    }
}

/// What a transaction has cost so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct KvStats {
    /// Ranges that were asked, each counted once per request.
    pub ranges: u64,
    /// Rounds of RPCs that followed one another (parallel ones count once).
    pub rpc_rounds: u64,
    /// Rounds of consensus that a statement waited for.
    pub consensus_rounds: u64,
    /// Rows read from storage.
    pub rows_read: u64,
}

impl KvStats {
    /// What was added since `earlier`.
    #[must_use]
    pub fn since(&self, earlier: &KvStats) -> KvStats {
        KvStats {
            ranges: self.ranges.saturating_sub(earlier.ranges),
            rpc_rounds: self.rpc_rounds.saturating_sub(earlier.rpc_rounds),
            consensus_rounds: self.consensus_rounds.saturating_sub(earlier.consensus_rounds),
            rows_read: self.rows_read.saturating_sub(earlier.rows_read),
        }
    }
}
