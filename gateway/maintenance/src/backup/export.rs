//! `BACKUP`: writes a snapshot of tables to files.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt, TryStreamExt};
use parking_lot::Mutex;
use quorate_kvclient::changes::{Changes, Past};
use quorate_kvclient::errors::{check_own_clock, too_old};
use quorate_kvclient::retry::retrying;
use quorate_kvclient::statement_info::StatementInfo;
use quorate_kvclient::{KvClient, Txn, runtime, tokens};
use quorate_planner::catalog::TableDef;
use quorate_planner::catalog::databases::selection::with_descendants;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::{KvTxn, Span};
use quorate_planner::names::QualifiedName;
use quorate_planner::upgrade::backups::folding_databases;
use quorate_proto::Timestamp;
use quorate_services::cluster::Cluster;
use quorate_services::jobs::Jobs;
use quorate_services::schema::catalog::CatalogStore;
use quorate_services::schema::databases::read_definitions;
use quorate_services::schema::reading::{origin, read_stored};
use quorate_txn::clock::NodeClock;
use quorate_txn::keys::Bucket;

use super::chain::Base;
use super::earlier::CatalogHistory;
use super::files::{FILE_BYTES, FileInfo, GONE, PRESENT, Rows};
use super::history::{add_history, unchanged_since};
use super::lifting::Formats;
use super::listing::check_destination;
use super::manifest::{
    CHANGES_FORMAT, Earlier, FORMAT, HISTORY_FORMAT, Kind, Manifest, TableBackup, prefix_of,
};
use super::schedules::Schedules;
use super::selection::chosen;
use super::statement;
use super::store::Store;
use super::{PARALLEL, Summary, Wanted, store};

/// A page that takes longer has waited, for a lock or a leader, and that earns no rest.
const PAGE_WORK_MAX: Duration = Duration::from_secs(1);
/// The number of files between two partial manifests.
const NOTED_EVERY: usize = 32;

/// The approximate share of a machine's cores that a backup uses.
const SHARE: f64 = 0.2;

/// The state that the parts of a backup share.
struct Export {
    txn: Txn,
    store: Arc<dyn Store>,
    folder: String,
    /// The counter for file names.
    files: AtomicU64,
    clock: Arc<NodeClock>,
    /// How long each task pauses after a page, as a multiple of the time the page took.
    rest: f64,
    /// Row history after this timestamp is included; zero means no history.
    history_after: Timestamp,
    /// The timestamp from which the history of all pages so far is complete.
    history_since: AtomicU64,
    /// The progress so far, in case the backup is interrupted.
    so_far: Mutex<SoFar>,
}

/// The progress of a running backup.
struct SoFar {
    manifest: Manifest,
    /// The number of files since the last partial manifest.
    new: usize,
}

/// Keys that get files of their own: a table's keys in one range, or the commit tokens.
struct Part {
    /// The index of the table; the index after the last table stands for the tokens.
    owner: usize,
    span: Span,
    /// The length of the prefix that all keys of the owner share.
    prefix: usize,
    /// Only changes after this timestamp are needed; zero means all rows.
    after: Timestamp,
    /// The base may have rows of these keys, so an empty span needs a file, too.
    covers_base: bool,
}

/// The time of the last recovery; zero if there was none.
async fn last_recovery(txn: &Txn) -> Result<Timestamp, SqlError> {
    let stored = txn.get(vec![super::recovery_key()]).await?.pop().flatten();
    let bytes = stored.and_then(|bytes| bytes[..].try_into().ok());
    Ok(bytes.map_or(Timestamp::ZERO, |bytes| Timestamp(u64::from_be_bytes(bytes))))
}

impl Part {
    /// All commit tokens.
    fn of_tokens(owner: usize) -> Self {
        let span = tokens::all();
        Self { owner, prefix: span.start.len(), span, after: Timestamp::ZERO, covers_base: false }
    }
}

/// Rows that become one file.
struct Run {
    rows: Rows,
    /// The first key of the file.
    start: Bytes,
    /// The rows are changes since the base.
    changes: bool,
}

/// Makes and lists backups.
pub struct Backups {
    pub(super) kv: Arc<KvClient>,
    catalog: Arc<CatalogStore>,
    cluster: Arc<Cluster>,
    jobs: Arc<Jobs>,
    pub(super) schedules: Arc<Schedules>,
    /// The timestamp of the newest backup that was made here or by a schedule.
    pub newest: AtomicU64,
    /// The number of backups that have failed here.
    pub failures: AtomicU64,
    /// How often old backups could not be deleted here.
    pub retention_failures: AtomicU64,
    /// Whether a backup of the cluster leaves out damaged tables, instead of failing.
    pub skips_damaged: AtomicBool,
}

impl Backups {
    /// Creates the service of one gateway.
    pub fn new(
        kv: &Arc<KvClient>,
        catalog: &Arc<CatalogStore>,
        cluster: &Arc<Cluster>,
        jobs: &Arc<Jobs>,
        schedules: &Arc<Schedules>,
    ) -> Arc<Self> {
        Arc::new(Self {
            kv: kv.clone(),
            catalog: catalog.clone(),
            cluster: cluster.clone(),
            jobs: jobs.clone(),
            schedules: schedules.clone(),
            newest: AtomicU64::new(0),
            failures: AtomicU64::new(0),
            retention_failures: AtomicU64::new(0),
            skips_damaged: AtomicBool::new(false),
        })
    }

    /// Lists the backups at a URL, the oldest first, with a warning for each unreadable one.
    ///
    /// # Errors
    /// The URL cannot be read, or none of its backups can.
    pub async fn list(&self, url: &str) -> Result<(Vec<Summary>, Vec<SqlError>), SqlError> {
        super::listing::list(&*store::open(url)?).await
    }

    /// Backs up the named tables, or all, as of now. Also returns warnings for the client.
    ///
    /// # Errors
    /// `42P01` for a table that does not exist, `XX001` for a damaged one, `72000` if old versions
    /// were removed before the backup finished, or an error from writing to the URL.
    pub async fn backup(
        &self,
        tables: &[QualifiedName],
        url: &str,
        wanted: Wanted,
    ) -> Result<(Summary, Vec<SqlError>), SqlError> {
        let job = statement(tables, url, wanted);
        let made = async { self.backup_as(job, store::open(url)?, tables, wanted).await }.await;
        match &made {
            Ok((summary, _)) => self.newest.fetch_max(summary.timestamp.0, Ordering::Relaxed),
            Err(_) => self.failures.fetch_add(1, Ordering::Relaxed),
        };
        made
    }

    /// Like [`Self::backup`], for a store that is already open.
    pub async fn backup_into(
        &self,
        store: Arc<dyn Store>,
        tables: &[QualifiedName],
        wanted: Wanted,
    ) -> Result<(Summary, Vec<SqlError>), SqlError> {
        self.backup_as(String::from("BACKUP"), store, tables, wanted).await
    }

    async fn backup_as(
        &self,
        job: String,
        store: Arc<dyn Store>,
        tables: &[QualifiedName],
        wanted: Wanted,
    ) -> Result<(Summary, Vec<SqlError>), SqlError> {
        check_destination(&*store, &self.cluster_id()).await?;
        let mut warnings = Vec::new();
        let mut base = match wanted.changes {
            true => Base::newest(&*store, &self.cluster_id(), &mut warnings).await?,
            false => None,
        };
        let txn = self.begin_snapshot().await?;
        if let Some(base_time) = base.as_ref().map(|base| base.timestamp)
            && base_time <= last_recovery(&txn).await?
        {
            let why = "a full backup is made: the cluster was recovered since the last one";
            warnings.push(super::manifest::warning(why.to_owned()));
            base = None;
        }
        let export = self.export(txn, tables, store, base, wanted.history);
        Ok((self.jobs.run(job, export).await?, warnings))
    }

    /// The cluster's id, in hexadecimal.
    pub(super) fn cluster_id(&self) -> String {
        hex::encode(self.kv.sender().cluster_id())
    }

    /// Writes the snapshot of `txn`, or its changes since `base`.
    pub async fn export(
        &self,
        txn: Txn,
        tables: &[QualifiedName],
        store: Arc<dyn Store>,
        base: Option<Base>,
        history: bool,
    ) -> Result<Summary, SqlError> {
        let present = self.cluster.report().await?.format;
        let formats = Formats { present, origin: origin(&self.kv).await? };
        let timestamp = txn.read_ts();
        let catalog = formats.saved(Arc::new(read_stored(&txn).await?));
        // Reading a page compares definitions with this gateway's catalog, which must not be older.
        self.catalog.refresh().await?;
        let all: Vec<&TableDef> = catalog.tables().map(|table| &**table).collect();
        let skips_damaged = self.skips_damaged.load(Ordering::Relaxed);
        let definitions = chosen(&catalog, &with_descendants(&all, tables), skips_damaged)?;
        let mut others = read_definitions(&txn, &catalog).await?;
        let mut folding = Vec::new();
        if !tables.is_empty() {
            folding = folding_databases(&others);
            others.only_for(&definitions.iter().collect::<Vec<_>>());
        }
        let folder = store::name(timestamp);
        store.create(&folder).await?;
        let before = base.as_ref().map_or(Timestamp::ZERO.next(), |base| base.timestamp);
        let history_after = if history { before } else { Timestamp::ZERO };
        let mut manifest = Manifest {
            format: format_of(history, base.is_some()),
            cluster_format: present,
            kind: if base.is_some() { Kind::Incremental } else { Kind::Full },
            timestamp,
            tables: definitions.iter().map(TableBackup::without_files).collect(),
            tokens: Vec::new(),
            definitions: others,
            cluster: self.cluster_id(),
            named: Some(tables.to_vec()),
            base: base.as_ref().map(|base| (base.folder.clone(), base.length)),
            schedules: if tables.is_empty() { self.schedules.list().await? } else { Vec::new() },
            subscriptions: match tables.is_empty() {
                true => quorate_services::subscriptions::saved(&txn, &catalog).await?,
                false => Vec::new(),
            },
            folding,
            since: None,
            earlier: None,
            unauthenticated: false,
        };
        let export = Export::new(txn, (store, folder), &self.kv, history_after, &manifest);
        let mut stored = definitions;
        let mut schema_since = Timestamp::ZERO;
        let mut earlier = None;
        if history {
            let has_changed;
            (schema_since, has_changed) = unchanged_since(&export.txn, history_after).await?;
            if has_changed || !manifest.definitions.sequences.is_empty() {
                let past =
                    CatalogHistory::read(&export.txn, history_after, (tables, &stored), formats);
                let past = earlier.insert(past.await.map_err(too_late)?);
                stored.extend(past.former_tables(&stored)?);
            }
        }
        let count = manifest.tables.len();
        let written = self.write_tables(&export, stored, base.as_ref(), tables.is_empty());
        (manifest.tables, manifest.tokens) = written.await?;
        let former = manifest.tables.split_off(count);
        let mut rows_since = Timestamp(export.history_since.load(Ordering::Relaxed));
        if history && base.is_none() {
            // The cluster knows nothing of the time before its first definition or its recovery.
            let unchanged = if count == 0 { timestamp } else { Timestamp::ZERO };
            let first = earlier.as_ref().map_or(unchanged, |past| past.first);
            rows_since = rows_since.max(first).max(last_recovery(&export.txn).await?);
        }
        manifest.since = history.then_some(rows_since.max(schema_since).min(timestamp));
        if let Some(past) = earlier {
            let since = rows_since.max(past.since.min(schema_since)).min(timestamp);
            let catalog = past.write(&*export.store, &export.folder).await?;
            manifest.earlier =
                Some(Earlier { since, catalog, origin: Some(formats.origin), tables: former });
        }
        manifest.write(&*export.store, &export.folder).await?;
        Ok(manifest.summary())
    }

    /// Writes the rows of tables, and the commit tokens if they are wanted.
    async fn write_tables(
        &self,
        export: &Arc<Export>,
        definitions: Vec<TableDef>,
        base: Option<&Base>,
        with_tokens: bool,
    ) -> Result<(Vec<TableBackup>, Vec<FileInfo>), SqlError> {
        let (splits, mut parts) = self.parts(&definitions, base).await?;
        parts.extend(with_tokens.then(|| Part::of_tokens(definitions.len())));
        let statistics =
            quorate_services::statistics::stored::of_tables(&export.txn, &definitions).await?;
        let mut files = export.write_all(parts, definitions.len() + 1).await?;
        let tokens = files.pop().unwrap_or_default();
        let tables = definitions.into_iter().zip(splits).zip(files).zip(statistics);
        let merges = self.merging_ranges().await?;
        let tables = tables.map(|(((definition, splits), files), statistics)| {
            let apart = kept_apart(&definition, &splits, &merges);
            TableBackup { definition, splits, apart, files, statistics }
        });
        Ok((tables.collect(), tokens))
    }

    /// The start keys of ranges that may be merged with their predecessor.
    async fn merging_ranges(&self) -> Result<Vec<Bytes>, SqlError> {
        let placed = self.cluster.placed_ranges(&Bytes::new(), &Bytes::new()).await?;
        // A range without a status has only just been split.
        Ok(placed.into_iter().filter(|p| !p.apart).map(|p| p.descriptor.start).collect())
    }

    /// Begins a transaction whose snapshot includes everything acknowledged so far (rule Z1).
    pub async fn begin_snapshot(&self) -> Result<Txn, SqlError> {
        let txn = Txn::begin(self.kv.clone(), false);
        txn.defer().await;
        check_own_clock(self.kv.clock())?;
        txn.set_as_of(self.kv.clock().now())?;
        Ok(txn.statement(StatementInfo::default()))
    }

    /// Divides the tables' rows at range boundaries. Also returns the boundaries of each table.
    async fn parts(
        &self,
        definitions: &[TableDef],
        base: Option<&Base>,
    ) -> Result<(Vec<Vec<String>>, Vec<Part>), SqlError> {
        let mut splits = Vec::new();
        let mut parts = Vec::new();
        for (owner, table) in definitions.iter().enumerate() {
            let prefix = prefix_of(table);
            let mut starts = self.range_starts(&prefix).await?;
            // The ranges of a group also begin within its other tables.
            starts.retain(|start| {
                table.has_key(start)
                    || Bucket::of(start).is_some_and(|bucket| bucket.start() == *start)
            });
            for span in table.row_spans().into_iter().flat_map(|rows| cut_at(rows, &starts)) {
                let cut = match base {
                    Some(base) => base.cut(table.storage_id, &prefix, span),
                    None => vec![(span, Timestamp::ZERO)],
                };
                let part = |(span, after): (Span, Timestamp)| {
                    let covers_base = !after.is_zero() || base.is_some_and(|base| base.partial);
                    Part { owner, span, prefix: prefix.len(), after, covers_base }
                };
                parts.extend(cut.into_iter().map(part));
            }
            splits.push(starts.iter().map(|start| hex::encode(&start[prefix.len()..])).collect());
        }
        Ok((splits, parts))
    }

    /// The start keys of ranges that begin with this prefix.
    async fn range_starts(&self, prefix: &Bytes) -> Result<Vec<Bytes>, SqlError> {
        let mut starts = Vec::new();
        let mut key = prefix.clone();
        loop {
            let route = self.kv.sender().route(&key).await.map_err(|error| {
                SqlError::new(SqlState::CANNOT_CONNECT_NOW, "a range is not available")
                    .with_detail(error.to_string())
            })?;
            let range = route.range;
            if range.start.starts_with(prefix) {
                starts.push(range.start.clone());
            }
            if !range.end.starts_with(prefix) {
                return Ok(starts);
            }
            key = range.end.clone();
        }
    }
}

/// Cuts a span at those of some ascending keys that lie inside it.
fn cut_at(span: Span, keys: &[Bytes]) -> Vec<Span> {
    let later = keys[keys.partition_point(|key| *key <= span.start)..].iter();
    let inside = later.take_while(|key| **key < span.end);
    let bounds = Vec::from_iter([&span.start].into_iter().chain(inside).chain([&span.end]));
    bounds.windows(2).map(|pair| Span::new(pair[0].clone(), pair[1].clone())).collect()
}

/// The pause factor that leaves most of a machine with `cores` cores to clients.
#[expect(clippy::cast_precision_loss, reason = "few cores and few tasks")]
fn rest(cores: usize) -> f64 {
    (PARALLEL as f64 / (cores as f64 * SHARE) - 1.0).max(0.0)
}

/// Adds a backup-specific detail to the error for garbage-collected versions.
fn too_late(error: SqlError) -> SqlError {
    match error.sqlstate == too_old().sqlstate {
        true => error.with_detail("Old versions of rows could not be kept until all were read."),
        false => error,
    }
}

impl Export {
    fn new(
        txn: Txn,
        (store, folder): (Arc<dyn Store>, String),
        kv: &KvClient,
        history_after: Timestamp,
        manifest: &Manifest,
    ) -> Arc<Self> {
        Arc::new(Self {
            txn,
            store,
            folder,
            files: AtomicU64::new(1),
            clock: kv.clock().clone(),
            rest: rest(std::thread::available_parallelism().map_or(1, usize::from)),
            history_after,
            history_since: AtomicU64::new(0),
            so_far: Mutex::new(SoFar { manifest: manifest.clone(), new: 0 }),
        })
    }

    /// Writes all parts, several at a time. Returns the files of each owner, unordered.
    async fn write_all(
        self: &Arc<Self>,
        parts: Vec<Part>,
        owners: usize,
    ) -> Result<Vec<Vec<FileInfo>>, SqlError> {
        let mut files = vec![Vec::new(); owners];
        let written = parts.into_iter().map(|part| self.clone().write(part));
        let mut written = futures::stream::iter(written).buffer_unordered(PARALLEL);
        while let Some((owner, more)) = written.try_next().await? {
            files[owner].extend(more);
        }
        Ok(files)
    }

    fn write(
        self: Arc<Self>,
        part: Part,
    ) -> BoxFuture<'static, Result<(usize, Vec<FileInfo>), SqlError>> {
        Box::pin(async move {
            let mut files = Vec::new();
            let mut run: Option<Run> = None;
            let mut left = Some(part.span.clone());
            let mut read = 0;
            while let Some(span) = left {
                quorate_services::jobs::step(read).await?;
                let began = self.clock.monotonic();
                let page = self.page(span, part.after).await?;
                self.history_since.fetch_max(page.history_since.0, Ordering::Relaxed);
                (left, read) = (page.resume.clone(), page.rows.len());
                let start = page.covered.start.clone();
                // A file holds either all rows of its span or only changes.
                if run.as_ref().is_some_and(|run| run.changes == page.whole)
                    && let Some(before) = run.take()
                {
                    files.extend(self.finish(&part, before, &start).await?);
                }
                let rows = Rows::default();
                let changes = !page.whole;
                let now = run.get_or_insert_with(|| Run { rows, start, changes });
                match self.history_after.is_zero() {
                    true => add(&mut now.rows, &page, part.prefix)?,
                    false => add_history(&mut now.rows, &page, part.after, part.prefix)?,
                }
                if (now.rows.bytes() >= FILE_BYTES || left.is_none())
                    && let Some(done) = run.take()
                {
                    files.extend(self.finish(&part, done, &page.covered.end).await?);
                }
                let worked = (self.clock.monotonic() - began).min(PAGE_WORK_MAX);
                let rest = runtime::pause(worked.mul_f64(self.rest));
                quorate_services::jobs::unless_canceled(rest.map(Ok)).await?;
            }
            quorate_services::jobs::step(read).await?;
            Ok((part.owner, files))
        })
    }

    /// Writes the file of a run that ends before `end`, unless the file is not needed.
    async fn finish(
        &self,
        part: &Part,
        run: Run,
        end: &Bytes,
    ) -> Result<Option<FileInfo>, SqlError> {
        // An empty file records that all of the base's rows in the span were deleted.
        let says = run.rows.bytes() > 0 || (part.covers_base && !run.changes);
        if !says {
            return Ok(None);
        }
        let name = format!("{:08}.zst", self.files.fetch_add(1, Ordering::Relaxed));
        let rows = run.rows;
        let made = runtime::compute(move || rows.into_file(name)).await;
        let (mut info, bytes) = made.map_err(|e| SqlError::internal(e.to_string()))??;
        info.span =
            Some((hex::encode(&run.start[part.prefix..]), hex::encode(&end[part.prefix..])));
        info.changes = run.changes;
        info.history = !self.history_after.is_zero();
        self.store.put(&self.folder, &info.name, bytes).await?;
        self.note(part.owner, &info).await?;
        Ok(Some(info))
    }

    /// Records a finished file, and writes a partial manifest at intervals.
    async fn note(&self, owner: usize, file: &FileInfo) -> Result<(), SqlError> {
        let partial = {
            let mut so_far = self.so_far.lock();
            if let Some(table) = so_far.manifest.tables.get_mut(owner) {
                table.files.push(file.clone());
            }
            so_far.new += 1;
            if so_far.new < NOTED_EVERY {
                return Ok(());
            }
            so_far.new = 0;
            so_far.manifest.clone()
        };
        partial.write_partial(&*self.store, &self.folder).await
    }

    /// Reads a page of rows. Retries if a schema change comes between the reads of the two catalogs
    /// that are compared.
    async fn page(&self, span: Span, after: Timestamp) -> Result<Changes, SqlError> {
        let past = Past { changes_after: after, history_after: self.history_after };
        retrying(|| self.txn.changes(span.clone(), past)).await.map_err(too_late)
    }
}

/// Adds a page to the rows of a file, in the order of their keys.
fn add(out: &mut Rows, page: &Changes, prefix: usize) -> Result<(), SqlError> {
    if page.whole {
        return page.rows.iter().try_for_each(|(key, value)| out.push(&key[prefix..], value));
    }
    let mut gone = page.deleted.iter().peekable();
    for (key, value) in &page.rows {
        while let Some(gone) = gone.next_if(|gone| *gone < key) {
            out.push(&gone[prefix..], GONE)?;
        }
        out.push(&key[prefix..], &[&[PRESENT], &value[..]].concat())?;
    }
    gone.try_for_each(|gone| out.push(&gone[prefix..], GONE))
}

/// The oldest format that has what a backup needs.
fn format_of(history: bool, is_incremental: bool) -> u32 {
    match (history, is_incremental) {
        (true, _) => HISTORY_FORMAT,
        (false, true) => CHANGES_FORMAT,
        (false, false) => FORMAT,
    }
}

/// The keys at which a table was split manually.
fn kept_apart(definition: &TableDef, splits: &[String], merges: &[Bytes]) -> Vec<String> {
    let prefix = prefix_of(definition);
    let merges = merges.iter().filter_map(|start| start.strip_prefix(&prefix[..]));
    let merges: Vec<String> = merges.map(hex::encode).collect();
    splits.iter().filter(|split| !merges.contains(split)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_leaves_a_small_machine_to_its_clients() {
        let busy = |cores: usize| PARALLEL as f64 / (1.0 + rest(cores));
        assert!(busy(2) < 0.5, "{}", busy(2));
        assert!(busy(8) < 2.0, "{}", busy(8));
        assert!((busy(64) - PARALLEL as f64).abs() < 0.01);
    }
}
