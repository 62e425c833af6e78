//! The catalog's own history in a backup `WITH revision_history`, so that moments before a schema
//! change can be restored (rule Z2). One file holds the versions of the catalog's rows and of the
//! sequences' positions. Storage that tables have given up since is backed up like a table.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use quorate_kvclient::Txn;
use quorate_kvclient::changes::{Event, Past};
use quorate_planner::catalog::databases::copies::Definitions;
use quorate_planner::catalog::databases::selection::with_descendants;
use quorate_planner::catalog::names::is_temporary;
use quorate_planner::catalog::sequences::decode_state;
use quorate_planner::catalog::store::codec::{self, Definition};
use quorate_planner::catalog::{
    CatalogSnapshot, SequenceState, TableDef, catalog_span, decode_catalog,
};
use quorate_planner::error::SqlError;
use quorate_planner::kv::{Span, WriteOp};
use quorate_planner::names::QualifiedName;
use quorate_planner::upgrade::backups::folding_databases;
use quorate_proto::{MIXED_FORMAT_MIN, Timestamp};
use quorate_txn::keys::next_key;

use super::files;
use super::files::{FileInfo, Rows, damaged, states};
use super::history::{push_versions, versions};
use super::lifting::Formats;
use super::manifest::{Manifest, TableBackup};
use super::selection::{chosen, lasting};
use super::store::Store;

pub(super) const FILE: &str = "catalog.zst";

/// The versions of definitions and sequences during the time that a backup covers.
pub(super) struct CatalogHistory {
    /// The versions are complete from this timestamp on.
    pub since: Timestamp,
    /// The timestamp of the oldest version of any definition.
    pub first: Timestamp,
    versions: Vec<Event>,
}

impl CatalogHistory {
    /// Reads the history after a timestamp. With `names`, it keeps only what these tables need,
    /// which are `tables` now.
    pub async fn read(
        txn: &Txn,
        after: Timestamp,
        (names, tables): (&[QualifiedName], &[TableDef]),
        formats: Formats,
    ) -> Result<Self, SqlError> {
        let mut history = Self { since: after, first: after, versions: Vec::new() };
        history.add(txn, catalog_span(), after).await?;
        history.first = history.versions.iter().map(|event| event.ts).min().unwrap_or(after);
        if !names.is_empty() {
            history.versions = history.needed_by(names, tables, formats)?;
        }
        let mut positions = BTreeSet::new();
        for definition in history.definitions() {
            if let Definition::Sequence(sequence) = definition? {
                positions.insert(sequence.key());
            }
        }
        for key in positions {
            history.add(txn, Span::new(key.clone(), next_key(&key)), after).await?;
        }
        Ok(history)
    }

    async fn add(&mut self, txn: &Txn, span: Span, after: Timestamp) -> Result<(), SqlError> {
        let mut left = Some(span);
        while let Some(span) = left {
            let past = Past { changes_after: Timestamp::ZERO, history_after: after };
            let page = txn.changes(span, past).await?;
            self.since = self.since.max(page.history_since);
            self.versions.extend(versions(&page, Timestamp::ZERO));
            left = page.resume;
        }
        Ok(())
    }

    fn definitions(&self) -> impl Iterator<Item = Result<Definition, SqlError>> {
        self.versions.iter().filter_map(|Event { key, value, .. }| {
            codec::definition_in(&WriteOp::put(key.clone(), value.clone()?)).transpose()
        })
    }

    /// The versions of a catalog that has, at each moment, what a backup of some tables would hold.
    fn needed_by(
        &self,
        names: &[QualifiedName],
        tables: &[TableDef],
        formats: Formats,
    ) -> Result<Vec<Event>, SqlError> {
        let mut moments = BTreeMap::<_, BTreeMap<_, _>>::new();
        for Event { key, ts, value } in &self.versions {
            let moment = if *ts <= self.since { Timestamp::ZERO } else { *ts };
            moments.entry(moment).or_default().insert(&key[..], value.as_deref());
        }
        let mut stored = Arc::new(CatalogSnapshot::default());
        let mut before = BTreeMap::new();
        let mut versions = Vec::new();
        for (ts, rows) in moments {
            stored = Arc::new(stored.with_rows(rows)?);
            let catalog = formats.saved(stored.clone());
            let all: Vec<&TableDef> = catalog.tables().map(|table| &**table).collect();
            let is_meant = |table: &&&TableDef| {
                names.contains(&table.name) || tables.iter().any(|known| known.id == table.id)
            };
            let named = Vec::from_iter(all.iter().filter(is_meant).map(|table| table.name.clone()));
            let kept = match named.is_empty() {
                true => Vec::new(),
                false => chosen(&catalog, &with_descendants(&all, &named), false)?,
            };
            let mut others = Definitions::of(&catalog);
            others.only_for(&Vec::from_iter(&kept));
            let mut now = BTreeMap::new();
            let rest = others.writes()?.into_iter().chain(catalog.level().map(codec::put_level));
            for write in kept.iter().map(codec::put_table).chain(rest.map(Ok)) {
                let WriteOp { key, value, .. } = write?;
                let is_row = catalog_span().contains(&key);
                now.extend(value.filter(|_| is_row).map(|value| (key, value)));
            }
            let keys: BTreeSet<&Bytes> = before.keys().chain(now.keys()).collect();
            let changed = keys.into_iter().filter(|key| before.get(*key) != now.get(*key));
            versions.extend(changed.map(|key| Event {
                key: key.clone(),
                ts,
                value: now.get(key).cloned(),
            }));
            before = now;
        }
        versions.sort_by(|a, b| (&a.key, a.ts).cmp(&(&b.key, b.ts)));
        Ok(versions)
    }

    /// One definition for each storage that a table had, and that none of these has.
    pub fn former_tables(&self, tables: &[TableDef]) -> Result<Vec<TableDef>, SqlError> {
        let mut former = BTreeMap::new();
        for definition in self.definitions() {
            if let Definition::Table(table) = definition?
                && !is_temporary(table.name.schema())
            {
                let table = table.without_unfinished_work();
                former.insert(table.storage_id, table);
            }
        }
        tables.iter().for_each(|table| drop(former.remove(&table.storage_id)));
        Ok(former.into_values().collect())
    }

    /// Writes the file of the versions.
    pub async fn write(self, store: &dyn Store, folder: &str) -> Result<FileInfo, SqlError> {
        let mut rows = Rows::default();
        push_versions(&mut rows, self.versions, 0)?;
        let (info, bytes) = rows.into_file(FILE.to_owned())?;
        store.put(folder, FILE, bytes).await?;
        Ok(FileInfo { history: true, ..info })
    }
}

/// Gives a manifest the tables and definitions of an earlier moment, and the positions that its
/// sequences had then. Returns the format that those definitions have.
///
/// # Errors
/// `XX001` if the file of the catalog is damaged.
pub(super) async fn rewind(
    manifest: &mut Manifest,
    (store, folder): (&dyn Store, &str),
    moment: Timestamp,
) -> Result<u32, SqlError> {
    if moment < manifest.timestamp {
        manifest.subscriptions.iter_mut().for_each(quorate_services::subscriptions::Saved::detach);
    }
    let Some(earlier) = manifest.earlier.take().filter(|_| moment < manifest.timestamp) else {
        return Ok(manifest.cluster_format);
    };
    let file = &earlier.catalog;
    let rows = states(file, files::rows(file, &store.get(folder, &file.name).await?)?, moment)?;
    let rows: BTreeMap<_, _> = rows.into_iter().filter_map(|(k, v)| Some((k, v?))).collect();
    let span = catalog_span();
    let catalog = decode_catalog(rows.range(span.start..span.end).map(|(k, v)| (&k[..], &v[..])))?;
    let has_changed = manifest.since.is_some_and(|since| moment < since);
    if has_changed {
        let later = std::mem::replace(&mut manifest.definitions, Definitions::of(&catalog));
        // The lift needs the later settings, under the names that the databases had.
        let schemas = manifest.definitions.schemas.clone();
        manifest.folding.extend(folding_databases(&Definitions { schemas, ..later }));
    }
    for sequence in &mut manifest.definitions.sequences {
        let stored = rows.get(&sequence.definition.key()).map(|row| decode_state(row));
        SequenceState { last: sequence.last, called: sequence.called } =
            stored.transpose()?.unwrap_or_else(|| sequence.definition.beginning());
    }
    if !has_changed {
        return Ok(manifest.cluster_format);
    }
    let stored = std::mem::take(&mut manifest.tables).into_iter().chain(earlier.tables);
    let mut stored: BTreeMap<_, _> =
        stored.map(|backup| (backup.definition.storage_id, backup)).collect();
    for definition in lasting(&catalog) {
        let definition = TableDef::clone(definition).without_unfinished_work();
        if definition.damage.is_some() {
            manifest.tables.push(TableBackup::without_files(&definition));
            continue;
        }
        let table = stored.remove(&definition.storage_id).ok_or_else(|| damaged(&file.name))?;
        let statistics = table.statistics.filter(|_| table.definition == definition);
        manifest.tables.push(TableBackup { definition, statistics, ..table });
    }
    let origin = earlier.origin.unwrap_or(manifest.cluster_format.min(MIXED_FORMAT_MIN));
    Ok(catalog.level().unwrap_or(origin))
}
