//! Restores tables from a chain of backups. The rows of all backups are merged in key order, and
//! the newest backup that covers a key determines its value.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt};
use quorate_planner::catalog::TableDef;
use quorate_planner::error::SqlError;

use super::PARALLEL;
use super::chain::{Chain, Layer};
use super::files::{FileInfo, State, states};
use super::import::Import;
use super::manifest::TableBackup;
use super::table_load::TableLoad;

/// The approximate limit on files in memory: each merge holds one file of every backup.
const FILES_MAX: usize = 32;
/// The most parts of a table that are merged independently.
const PARTS_MAX: usize = 16;
/// The bytes of rows that are collected before they are written.
const BATCH_BYTES: usize = 2 << 20;

/// The read position in the files of one backup.
struct Cursor {
    layer: Layer,
    files: VecDeque<(Bytes, Bytes, FileInfo)>,
    /// The next keys, each with its value unless it was deleted.
    rows: VecDeque<State>,
}

/// The next key across the cursors, which are ordered oldest first, with its value if it has one.
fn next(cursors: &mut [Cursor]) -> Option<State> {
    let key = cursors.iter().filter_map(|cursor| cursor.rows.front()).map(|(key, _)| key).min()?;
    let key = key.clone();
    let (mut value, mut known) = (None, false);
    for cursor in cursors.iter_mut().rev() {
        let row = match cursor.rows.front() {
            Some((first, _)) if *first == key => cursor.rows.pop_front(),
            _ => None,
        };
        if known {
            continue;
        }
        known = row.is_some() || cursor.layer.is_whole_at(&key);
        value = row.and_then(|(_, value)| value);
    }
    Some((key, value))
}

impl Import {
    /// Writes the rows of all tables.
    pub(super) async fn write_merged(
        self: &Arc<Self>,
        chain: &Chain,
        tables: &[TableBackup],
        definitions: &[TableDef],
    ) -> Result<(), SqlError> {
        let (mut parts, mut most) = (Vec::new(), 1);
        for (table, definition) in tables.iter().zip(definitions) {
            let layers = chain.layers(table.definition.storage_id)?;
            let Some(oldest) = layers.first() else { continue };
            most = most.max(layers.len());
            let step = oldest.files.len().div_ceil(PARTS_MAX).max(1);
            let inner = oldest.files.iter().skip(step).step_by(step).map(|(start, ..)| start);
            let mut bounds = vec![Some(Bytes::new())];
            bounds.extend(inner.cloned().map(Some));
            bounds.push(None);
            let load = self.load(definition);
            for pair in bounds.windows(2) {
                let from = pair[0].clone().unwrap_or_default();
                parts.push((load.clone(), layers.clone(), from, pair[1].clone()));
            }
        }
        let parallel = (FILES_MAX / most).clamp(1, PARALLEL);
        let written = parts
            .into_iter()
            .map(|(load, layers, from, upto)| self.clone().merge(load, layers, from, upto));
        futures::stream::iter(written).buffer_unordered(parallel).try_collect().await
    }

    /// Writes the rows of a table between two keys.
    fn merge(
        self: Arc<Self>,
        load: Arc<TableLoad>,
        layers: Vec<Layer>,
        from: Bytes,
        upto: Option<Bytes>,
    ) -> BoxFuture<'static, Result<(), SqlError>> {
        Box::pin(async move {
            let overlaps = |(start, end, _): &(Bytes, Bytes, FileInfo)| {
                (end.is_empty() || *end > from) && upto.as_ref().is_none_or(|upto| start < upto)
            };
            let cursor = |layer: Layer| {
                let files = layer.files.iter().filter(|file| overlaps(file)).cloned().collect();
                Cursor { layer, files, rows: VecDeque::new() }
            };
            let mut cursors: Vec<Cursor> = layers.into_iter().map(cursor).collect();
            let mut rows = Vec::new();
            let mut bytes = 0;
            loop {
                for cursor in &mut cursors {
                    while cursor.rows.is_empty()
                        && let Some((_, _, file)) = cursor.files.pop_front()
                    {
                        let read = self.rows(&cursor.layer.folder, &file).await?;
                        let inside = |(key, _): &State| {
                            *key >= from && upto.as_ref().is_none_or(|upto| key < upto)
                        };
                        let found = states(&file, read, self.timestamp)?;
                        cursor.rows = found.into_iter().filter(inside).collect();
                    }
                }
                let found = next(&mut cursors);
                let done = found.is_none();
                if let Some((key, Some(value))) = found {
                    bytes += key.len() + value.len();
                    rows.push((key, value));
                }
                if bytes >= BATCH_BYTES || done {
                    bytes = 0;
                    self.restores.markers.check(&self.marker).await?;
                    self.put(&load, &std::mem::take(&mut rows)).await?;
                }
                if done {
                    return load.end_piece().await;
                }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;

    type Rows = BTreeMap<u8, Option<u8>>;

    /// A backup whose only file covers these keys.
    fn cursor(start: u8, end: u8, changes: bool, rows: &Rows) -> Cursor {
        let key = |n: u8| Bytes::from(vec![n]);
        let info = FileInfo { changes, ..FileInfo::default() };
        let files = vec![(key(start), key(end), info)];
        let inside = rows
            .iter()
            .filter(|(n, value)| (start..end).contains(*n) && (changes || value.is_some()));
        let rows = inside.map(|(n, value)| (key(*n), value.map(key))).collect();
        Cursor { layer: Layer { folder: String::new(), files }, files: VecDeque::new(), rows }
    }

    proptest! {
        /// Rule Z2.
        #[test]
        fn the_newest_backup_that_speaks_of_a_key_says_what_it_is(
            layers in vec((0_u8..9, 0_u8..9, any::<bool>(),
                btree_map(0_u8..9, any::<Option<u8>>(), 0..6)), 1..5),
        ) {
            let (mut cursors, mut model) = (Vec::new(), BTreeMap::new());
            for (start, end, changes, rows) in &layers {
                cursors.push(cursor(*start, *end, *changes, rows));
                for n in *start..*end {
                    match rows.get(&n) {
                        Some(Some(value)) => { model.insert(n, *value); }
                        Some(None) => { model.remove(&n); }
                        None if !changes => { model.remove(&n); }
                        None => {}
                    }
                }
            }
            let mut merged = BTreeMap::new();
            while let Some((key, value)) = next(&mut cursors) {
                merged.extend(value.map(|value| (key[0], value[0])));
            }
            prop_assert_eq!(merged, model);
        }
    }
}
