//! `RESTORE`: from files to tables.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{BufMut, Bytes, BytesMut};
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt};
use quorate_kvclient::retry::retrying_idempotent;
use quorate_kvclient::{KvClient, Txn, runtime, tokens};
use quorate_planner::catalog::databases::copies::Definitions;
use quorate_planner::catalog::references::new_oids::NewOids;
use quorate_planner::catalog::references::renumbering::Renumbering;
use quorate_planner::catalog::{CatalogSnapshot, ObjectId, TableDef, sharding};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::{KvTxn, WriteOp};
use quorate_planner::parse::{Differences, Restored};
use quorate_planner::plan::Planner;
use quorate_planner::stored_rows::renumbered::Renumbered;
use quorate_proto::Timestamp;
use quorate_services::cluster::Cluster;
use quorate_services::schema::catalog::CatalogStore;
use quorate_services::schema::changer::SchemaChanger;
use quorate_services::statistics;
use quorate_services::subscriptions::{Saved, Subscriptions};

use super::chain::Chain;
use super::choice::{Request, check_origin};
use super::differences::admit;
use super::earlier::rewind;
use super::files::{self, FileInfo, damaged, states};
use super::left_links::{LeftLink, left_links};
use super::lifting::{bind_restored, lift, selected_warnings};
use super::lockout::check_logins;
use super::manifest::{Manifest, TableBackup, prefix_of};
use super::markers::{RestoreMarker, RestoreMarkers};
use super::pausing::pause;
use super::publish::check_names;
use super::schedules::{Schedule, Schedules};
use super::selection::{check_sound, select};
use super::store::{self, Store};
use super::table_load::{TableLoad, fill_index};
use super::token_homes::TokenHomes;
use super::{PARALLEL, Summary};

/// The most tokens of a transaction.
const TXN_ROWS: usize = 2_000;

/// The state that the parts of a restore share.
pub(super) struct Import {
    pub(super) restores: Arc<Restores>,
    store: Arc<dyn Store>,
    folder: String,
    /// Versions after this timestamp are skipped.
    pub(super) timestamp: Timestamp,
    pub(super) marker: RestoreMarker,
    /// The whole catalog as it will be after the restore, in which index expressions are bound.
    catalog: Arc<CatalogSnapshot>,
    oids: Arc<NewOids>,
    /// The number of table rows written.
    written: AtomicU64,
}

/// Restores backups.
pub struct Restores {
    pub(super) kv: Arc<KvClient>,
    pub(super) catalog: Arc<CatalogStore>,
    pub(super) planner: Arc<Planner>,
    pub(super) cluster: Arc<Cluster>,
    pub(super) schema: Arc<SchemaChanger>,
    pub(super) schedules: Arc<Schedules>,
    pub(super) markers: Arc<RestoreMarkers>,
}

fn renumbered((table, id): (&TableBackup, ObjectId)) -> TableDef {
    TableDef { id: id.unmarked(), storage_id: id, ..table.definition.clone().untrained() }
}

/// Points the values that name a table which is not restored at the table that has its name now.
/// In the backup's own cluster, those of a table that still exists stay.
fn add_namesakes(
    renumbering: &mut Renumbering,
    (saved, copies): (&[TableDef], &[TableDef]),
    (target, is_origin): (&CatalogSnapshot, bool),
) {
    prefer_originals(renumbering, (saved, copies), (target, is_origin));
    for old in saved {
        let Some(new) = target.table(&old.name) else { continue };
        let is_own = is_origin
            && (target.table_by_id(old.id).is_some() || saved.iter().any(|of| of.id == new.id));
        if !is_own {
            renumbering.objects.entry(old.id).or_insert(new.id);
        }
    }
}

/// Leaves the values that name a table with the table of that name, if its copy has another name.
/// They follow the copy only if there is no such table.
fn prefer_originals(
    renumbering: &mut Renumbering,
    (saved, copies): (&[TableDef], &[TableDef]),
    (target, is_origin): (&CatalogSnapshot, bool),
) {
    for old in saved {
        let Some(id) = renumbering.objects.get(&old.id).copied() else { continue };
        if !copies.iter().any(|copy| copy.id == id && copy.name.local() != old.name.local()) {
            continue;
        }
        if is_origin && target.table_by_id(old.id).is_some() {
            let owned =
                target.sequences().filter(|def| def.owner.is_some_and(|(of, _)| of == old.id));
            for kept in owned.map(|def| def.id).chain([old.id]) {
                renumbering.objects.remove(&kept);
            }
        } else if let Some(namesake) = target.table(&old.name)
            && !(is_origin && saved.iter().any(|of| of.id == namesake.id))
        {
            renumbering.objects.insert(old.id, namesake.id);
        }
    }
}

/// No table needs a cast to exist, so a cast whose routine conflicts with the target's is left out.
fn drop_obstructed_casts(
    others: &mut Definitions,
    (saved, copies): (&[TableBackup], &[TableDef]),
    (target, first, renumbering): (&CatalogSnapshot, u64, &Renumbering),
) -> Vec<SqlError> {
    let saved = Vec::from_iter(saved.iter().map(|table| &table.definition));
    others.drop_obstructed_casts(&saved, |some| {
        let copied = some.copied_into(target, first, renumbering.clone(), &mut copies.to_vec());
        copied.err().filter(|error| error.sqlstate == SqlState::DUPLICATE_FUNCTION)
    })
}

/// Has a materialized view bound anew if it may read relations that are not restored with it.
/// Otherwise it would not follow their columns.
fn unbind_queries(saved: &[TableBackup], tables: &mut [TableDef], is_selection: bool) {
    for (saved, table) in saved.iter().zip(tables) {
        if let (Some(old), Some(new)) = (&saved.definition.materialized, &mut table.materialized)
            && (is_selection || old.reads.len() != new.reads.len())
        {
            new.uses = None;
        }
    }
}

impl Restores {
    /// Creates the service of one gateway.
    pub fn new(
        kv: &Arc<KvClient>,
        catalog: &Arc<CatalogStore>,
        planner: &Arc<Planner>,
        cluster: &Arc<Cluster>,
        schema: &Arc<SchemaChanger>,
        schedules: &Arc<Schedules>,
        markers: &Arc<RestoreMarkers>,
    ) -> Arc<Self> {
        Arc::new(Self {
            kv: kv.clone(),
            catalog: catalog.clone(),
            planner: planner.clone(),
            cluster: cluster.clone(),
            schema: schema.clone(),
            schedules: schedules.clone(),
            markers: markers.clone(),
        })
    }

    /// Restores tables, a database, or all, as of `upto` or else from the newest backup. Also
    /// returns warnings for the client, and the foreign keys to other tables.
    ///
    /// # Errors
    /// `58P01` if there is no backup, `42P01` for a table that the backup lacks, `42P07` for a name
    /// that is taken, `55000` for a difference that is refused, `XX001` if a file is damaged. After
    /// an error nothing restored is visible.
    pub async fn restore(
        self: &Arc<Self>,
        wanted: (&Restored, Differences),
        url: &str,
        upto: Option<Timestamp>,
    ) -> Result<((Summary, Vec<SqlError>), Vec<LeftLink>), SqlError> {
        let mut left = Vec::new();
        Ok((self.restore_from(store::open(url)?, wanted, url, upto, &mut left).await?, left))
    }

    /// Like [`Self::restore`], for a store that is already open.
    pub async fn restore_from(
        self: &Arc<Self>,
        store: Arc<dyn Store>,
        (wanted, differences): (&Restored, Differences),
        url: &str,
        upto: Option<Timestamp>,
        left: &mut Vec<LeftLink>,
    ) -> Result<(Summary, Vec<SqlError>), SqlError> {
        let mut warnings = Vec::new();
        let cluster = hex::encode(self.kv.sender().cluster_id());
        let request = Request { store: &*store, url, cluster: &cluster, wanted, moment: upto };
        let (folder, mut manifest, timestamp) = request.find(&mut warnings).await?;
        if upto.is_none() {
            self.schedules.check_newest((&*store, url), timestamp).await?;
        }
        let format = self.cluster.report().await?.format;
        manifest.check_cluster(format)?;
        let origin = rewind(&mut manifest, (&*store, &folder), timestamp).await?;
        let target = self.catalog.refresh().await?;
        let of_lift = lift(&mut manifest, origin, (&target, format))?;
        let saved = Vec::from_iter(manifest.tables.iter().map(|table| table.definition.clone()));
        let token_homes = TokenHomes::of(&manifest, wanted);
        select(&mut manifest, wanted, &target)?;
        warnings.extend(selected_warnings(of_lift, (&manifest, &saved), wanted));
        let is_origin = manifest.cluster == cluster;
        let restored = Vec::from_iter(manifest.tables.iter().map(|table| &table.definition));
        check_sound(&restored)?;
        *left = left_links(&restored, &saved, &target, is_origin);
        admit(differences, left.iter().filter_map(LeftLink::loss))?;
        let chain = Chain::load(&*store, folder.clone(), manifest.clone()).await?;
        let summary = Summary { timestamp, since: timestamp, ..manifest.summary() };
        warnings.extend(check_origin(&*store, &chain)?);
        let Manifest { tables, tokens, definitions: mut others, schedules, subscriptions, .. } =
            manifest;
        let count = tables.len() as u64;
        let ids = count.max(1) + others.ids(tables.iter().map(|table| &table.definition));
        let first = self.cluster.allocate_storage_ids(ids).await?;
        let mut definitions =
            Vec::from_iter(tables.iter().zip((first..).map(ObjectId)).map(renumbered));
        let catalog = self.catalog.refresh().await?;
        check_names(&catalog, &definitions)?;
        postpone_expression_indexes(&mut definitions);
        let mut renumbering = Renumbering::default();
        let ids = tables.iter().zip(&definitions).map(|(old, new)| (old.definition.id, new.id));
        renumbering.objects.extend(ids);
        let next = ObjectId(first).unmarked().0 + count.max(1);
        let mut found = Vec::new();
        if matches!(wanted, Restored::Tables(_)) {
            let copy = (&*catalog, next, &renumbering);
            found.extend(drop_obstructed_casts(&mut others, (&tables, &definitions), copy));
        }
        let (mut others, mut renumbering) =
            others.copied_into(&catalog, next, renumbering, &mut definitions)?;
        sharding::rejoin(&catalog, &mut definitions)?;
        unbind_queries(&tables, &mut definitions, matches!(wanted, Restored::Tables(_)));
        add_namesakes(&mut renumbering, (&saved, &definitions), (&*target, is_origin));
        let oids = Arc::new(renumbering.oids(tables.iter().map(|table| &table.definition)));
        found.extend(definitions.iter().filter_map(|table| Renumbered::new(table, &oids).err()));
        warnings.extend(admit(differences, found)?);
        let catalog = Arc::new(others.added_to(&catalog, &definitions)?);
        warnings.extend(bind_restored(&catalog, &mut definitions)?);
        warnings.extend(pause(&mut definitions, &mut others, &target));
        check_logins(&others.system, &catalog, &self.cluster.report().await?.nodes)?;
        let marker = RestoreMarker::new(first, count);
        let restoring = self.markers.create(&marker).await?;
        let restored = definitions.iter().map(|table| table.id);
        self.schema.place_ahead(None, catalog.new_binding_placements(restored, &target)).await?;
        let import = Arc::new(Import {
            restores: self.clone(),
            store,
            folder,
            timestamp,
            marker,
            catalog,
            oids,
            written: AtomicU64::new(0),
        });
        let rows = import.write_tables(&chain, &tables, &definitions).await?;
        if differences == Differences::Refused {
            admit(differences, self.violated_links(&import.catalog, left).await?)?;
        }
        // Tokens are restored first, so that a client that repeats a transaction by its token finds
        // either no table or the token.
        for file in tokens {
            import.write_tokens(&file, &token_homes).await?;
        }
        warnings.extend(self.publish((marker, restoring), definitions, others).await?);
        warnings.extend(self.restore_rest((&tables, first), schedules, subscriptions).await);
        Ok((Summary { rows, bytes: chain.bytes(), ..summary }, warnings))
    }

    /// Makes the restored objects visible, and rebuilds their stale indexes. Returns the warnings.
    async fn publish(
        self: &Arc<Self>,
        (marker, restoring): (RestoreMarker, impl Send + 'static),
        definitions: Vec<TableDef>,
        others: Definitions,
    ) -> Result<Vec<SqlError>, SqlError> {
        let mut warnings = Vec::new();
        let restores = self.clone();
        // This step finishes without the client too: other gateways must learn of the commit.
        let revealed = runtime::spawn(async move {
            let _restoring = restoring;
            restores.reveal(marker, definitions, others).await
        });
        warnings.extend(revealed.await.map_err(|e| SqlError::internal(e.to_string()))??);
        warnings.extend(self.schema.upgrade().await.unwrap_or_else(|error| vec![error]));
        Ok(warnings)
    }

    /// The tables are restored even if their statistics or a schedule fail. Returns the failures.
    async fn restore_rest(
        &self,
        (tables, first): (&[TableBackup], u64),
        schedules: Vec<Schedule>,
        subscriptions: Vec<Saved>,
    ) -> Vec<SqlError> {
        let mut warnings = Vec::from_iter(self.restore_statistics(tables, first).await.err());
        for schedule in schedules {
            warnings.extend(self.schedules.restore(schedule).await.err());
        }
        warnings.extend(self.restore_subscriptions(subscriptions).await.err());
        warnings
    }

    async fn restore_subscriptions(&self, all: Vec<Saved>) -> Result<(), SqlError> {
        let subscriptions = Subscriptions::new(&self.kv, &self.cluster);
        for saved in all {
            subscriptions.restore(saved, &self.catalog.refresh().await?).await?;
        }
        Ok(())
    }

    /// Stores the statistics of the restored tables, whose ids begin with `first`.
    async fn restore_statistics(&self, tables: &[TableBackup], first: u64) -> Result<(), SqlError> {
        for (table, id) in tables.iter().zip(first..) {
            if let Some(gathered) = &table.statistics {
                statistics::stored::put(&self.kv, ObjectId(id), gathered).await?;
            }
        }
        Ok(())
    }
}

/// Leaves some indexes over expressions to a rebuild. A routine may read tables that are not loaded
/// yet. It may also fail or give duplicates, like a function whose results have changed, which must
/// not fail the restore.
fn postpone_expression_indexes(tables: &mut [TableDef]) {
    use quorate_planner::catalog::routines::lookup::without_marks;
    use quorate_planner::upgrade::meanings::changed_word;
    for TableDef { indexes, computed, .. } in tables {
        let may_differ = computed.iter().filter(|part| {
            let sql = part.generated.as_deref().unwrap_or_default();
            let calls_routine = || without_marks(sql) != sql;
            changed_word(part.computed_in, sql).is_some() || calls_routine()
        });
        let ids = Vec::from_iter(may_differ.map(|part| part.id));
        for index in indexes.iter_mut().filter(|index| index.has_entries()) {
            let mut parts = index.columns.iter().map(|part| part.column).chain(index.predicate);
            index.stale |= parts.any(|id| ids.contains(&id));
            index.is_filled =
                index.stale && (index.is_declared_unique() || index.exclusion.is_some());
        }
    }
}

/// A table without its postponed indexes, and without the expressions that only those have.
fn without_postponed(table: &TableDef) -> TableDef {
    let mut table = table.clone();
    let TableDef { indexes, computed, .. } = &mut table;
    let postponed = Vec::from_iter(indexes.extract_if(1.., |index| index.stale));
    computed.retain(|part| {
        indexes.iter().any(|index| index.uses_part(part.id))
            || !postponed.iter().any(|index| index.uses_part(part.id))
    });
    table
}

impl Import {
    /// Prepares a table's load. Rows that cannot be renumbered stay as they are, with a warning.
    pub(super) fn load(&self, table: &TableDef) -> Arc<TableLoad> {
        let renumbered = Renumbered::new(table, &self.oids).ok().flatten();
        TableLoad::new(&self.restores.kv, table, renumbered)
    }

    /// Fills the tables, and returns the number of their rows.
    async fn write_tables(
        self: &Arc<Self>,
        chain: &Chain,
        tables: &[TableBackup],
        definitions: &[TableDef],
    ) -> Result<u64, SqlError> {
        self.split(tables, definitions).await?;
        match chain.is_single() {
            true => self.write_all(tables, definitions).await?,
            false => self.write_merged(chain, tables, definitions).await?,
        }
        self.fill_constraints(definitions).await?;
        self.unsplit(tables, definitions).await?;
        Ok(self.written.load(Ordering::Relaxed))
    }

    /// Gives the postponed indexes that are constraints their entries, once all rows are there. So
    /// they refuse duplicates from the moment that their tables are visible.
    async fn fill_constraints(&self, tables: &[TableDef]) -> Result<(), SqlError> {
        for table in tables {
            for (place, index) in table.indexes.iter().enumerate().skip(1) {
                if !index.is_filled {
                    continue;
                }
                self.restores.markers.check(&self.marker).await?;
                let mut filled = table.clone();
                filled.indexes[place].stale = false;
                let filled = Arc::new(without_postponed(&filled));
                let (catalog, _) = self.catalog.beside(&table.name);
                // The rebuild warns of an index that cannot be built.
                if let Ok(backfill) = self.restores.planner.backfill(&filled, &catalog) {
                    fill_index(&self.restores.kv, (table, index), backfill).await?;
                }
            }
        }
        Ok(())
    }

    /// Recreates the range boundaries. A range that cannot be split now is split later by size.
    async fn split(
        &self,
        tables: &[TableBackup],
        definitions: &[TableDef],
    ) -> Result<(), SqlError> {
        for (table, definition) in tables.iter().zip(definitions) {
            let keys = self.keys(definition, table.splits.iter())?;
            if let Err(error) = self.restores.cluster.split_at(keys).await {
                tracing::warn!(%error, "a restored table is not split as it was");
            }
        }
        Ok(())
    }

    /// Lets automatically split ranges merge again, now that they hold their rows.
    async fn unsplit(
        &self,
        tables: &[TableBackup],
        definitions: &[TableDef],
    ) -> Result<(), SqlError> {
        for (table, definition) in tables.iter().zip(definitions) {
            let free = table.splits.iter().filter(|split| !table.apart.contains(split));
            if let Err(error) = self.restores.cluster.unsplit_at(self.keys(definition, free)?).await
            {
                tracing::warn!(%error, "ranges of a restored table stay apart");
            }
        }
        Ok(())
    }

    /// Converts the backup's split points of a table to keys of the restored table.
    fn keys<'a>(
        &self,
        definition: &TableDef,
        places: impl Iterator<Item = &'a String>,
    ) -> Result<Vec<Bytes>, SqlError> {
        let prefix = prefix_of(definition);
        let key = |place: &String| {
            let rest = hex::decode(place).map_err(|_| damaged(&self.folder))?;
            Ok(restored_key(definition, &prefix, &rest))
        };
        places.map(key).collect()
    }

    /// Writes the rows of all tables, several files at a time.
    async fn write_all(
        self: &Arc<Self>,
        tables: &[TableBackup],
        definitions: &[TableDef],
    ) -> Result<(), SqlError> {
        let mut files = Vec::new();
        for (table, definition) in tables.iter().zip(definitions) {
            let load = self.load(definition);
            files.extend(table.files.iter().map(|file| (load.clone(), file.clone())));
        }
        let written = files.into_iter().map(|(load, file)| self.clone().write(load, file));
        futures::stream::iter(written).buffer_unordered(PARALLEL).try_collect().await
    }

    /// Writes the rows of a file and their index entries.
    fn write(
        self: Arc<Self>,
        load: Arc<TableLoad>,
        file: FileInfo,
    ) -> BoxFuture<'static, Result<(), SqlError>> {
        Box::pin(async move {
            self.restores.markers.check(&self.marker).await?;
            let rows = self.rows(&self.folder, &file).await?;
            let states = states(&file, rows, self.timestamp)?;
            let rows = states.into_iter().filter_map(|(key, value)| Some((key, value?)));
            self.put(&load, &rows.collect::<Vec<_>>()).await?;
            load.end_piece().await
        })
    }

    /// Writes rows, whose keys are without the table's prefix, and their index entries.
    pub(super) async fn put(
        &self,
        load: &TableLoad,
        rows: &[(Bytes, Bytes)],
    ) -> Result<(), SqlError> {
        let table = &load.table;
        let prefix = prefix_of(table);
        let (catalog, _) = self.catalog.beside(&table.name);
        let loaded = Arc::new(without_postponed(table));
        let backfill = self.restores.planner.backfill(&loaded, &catalog)?;
        let keyed =
            rows.iter().map(|(key, value)| (restored_key(table, &prefix, key), value.clone()));
        let count = load.put(&Vec::from_iter(keyed), backfill).await?;
        self.written.fetch_add(count as u64, Ordering::Relaxed);
        Ok(())
    }

    pub(super) async fn rows(
        &self,
        folder: &str,
        file: &FileInfo,
    ) -> Result<Vec<(Bytes, Bytes)>, SqlError> {
        let bytes = match self.store.get(folder, &file.name).await {
            Err(error) if error.sqlstate == SqlState::UNDEFINED_FILE => {
                return Err(damaged(&file.name).with_detail("It is gone."));
            }
            bytes => bytes?,
        };
        let info = file.clone();
        let read = runtime::compute(move || files::rows(&info, &bytes)).await;
        read.map_err(|e| SqlError::internal(e.to_string()))?
    }

    /// Writes the commit tokens that do not exist yet, so that a transaction repeated by its token
    /// still commits only once.
    async fn write_tokens(&self, file: &FileInfo, homes: &TokenHomes) -> Result<(), SqlError> {
        let now = self.restores.kv.clock().now();
        let states = states(file, self.rows(&self.folder, file).await?, self.timestamp)?;
        let rows = states
            .into_iter()
            .filter_map(|(key, value)| Some((homes.key_for(&key, &self.catalog)?, value?)));
        let rows: Vec<_> = rows.filter(|(_, value)| tokens::is_kept(value, now)).collect();
        for rows in rows.chunks(TXN_ROWS) {
            let keys: Vec<Bytes> = rows.iter().map(|(key, _)| key.clone()).collect();
            retrying_idempotent(|| async {
                let txn = Txn::begin(self.restores.kv.clone(), true);
                let known = txn.get(keys.clone()).await?;
                let new = keys.iter().zip(rows).zip(known).filter(|(_, known)| known.is_none());
                for ((key, (_, value)), _) in new {
                    txn.write(WriteOp::put(key.clone(), value.clone()))?;
                }
                txn.commit_writes().await
            })
            .await?;
        }
        Ok(())
    }
}

/// The key for one in a backup. In a group, that still has the id of the table's old storage.
fn restored_key(table: &TableDef, prefix: &Bytes, rest: &[u8]) -> Bytes {
    let key = with_prefix(prefix, rest);
    if table.sharding.is_some() { table.adopted_key(&key) } else { key }
}

fn with_prefix(prefix: &Bytes, rest: &[u8]) -> Bytes {
    let mut key = BytesMut::with_capacity(prefix.len() + rest.len());
    key.put_slice(prefix);
    key.put_slice(rest);
    key.freeze()
}
