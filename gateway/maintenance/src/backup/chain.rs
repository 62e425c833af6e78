//! Backup chains: a full backup followed by incremental ones (rule Z2).

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_planner::catalog::ObjectId;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::Span;
use quorate_proto::Timestamp;

use super::files::{FileInfo, damaged};
use super::manifest::{Manifest, reason, warning};
use super::store::{self, Store};

/// The number of incremental backups after which a full one is taken: a restore reads them all.
const LENGTH_MAX: usize = 100;

/// The key spans of a table that a backup covers, without the table's prefix.
type Known = Vec<(Bytes, Bytes)>;

/// The backup that an incremental backup builds on.
#[derive(Debug)]
pub struct Base {
    /// The folder of the base.
    pub folder: String,
    /// The timestamp of the base.
    pub timestamp: Timestamp,
    /// The number of incremental backups in the chain, including the new one.
    pub length: usize,
    /// The base was interrupted, or is still running and may get more files.
    pub partial: bool,
    /// The covered spans of each table storage; `None` means all keys.
    known: BTreeMap<ObjectId, Option<Known>>,
}

impl Base {
    /// Finds the newest backup of this cluster that can serve as a base. An interrupted full backup
    /// serves for the keys it has. If that backup, or one that it needs, is damaged, missing or not
    /// encrypted with the node's key, there is no base and a warning gives the reason.
    ///
    /// # Errors
    /// The destination cannot be read, or is encrypted and the node has no key.
    pub async fn newest(
        store: &dyn Store,
        cluster: &str,
        warnings: &mut Vec<SqlError>,
    ) -> Result<Option<Self>, SqlError> {
        let unusable = [SqlState::DATA_CORRUPTED, SqlState::UNDEFINED_FILE];
        match Self::find(store, cluster).await {
            Err(error) if unusable.contains(&error.sqlstate) => {
                warnings.push(warning(format!("a full backup is made: {}", reason(&error))));
                Ok(None)
            }
            found => found,
        }
    }

    async fn find(store: &dyn Store, cluster: &str) -> Result<Option<Self>, SqlError> {
        let folders = match store::backups(store).await {
            // The first backup creates the destination.
            Err(error) if error.sqlstate == SqlState::UNDEFINED_FILE => return Ok(None),
            folders => folders?,
        };
        for folder in folders.into_iter().rev() {
            let Some((manifest, partial)) = Manifest::read_any(store, &folder).await? else {
                continue;
            };
            if manifest.cluster != cluster || (partial && manifest.base.is_some()) {
                continue;
            }
            let length = manifest.base.as_ref().map_or(0, |(_, length)| *length) + 1;
            if length > LENGTH_MAX {
                return Ok(None);
            }
            let base = Self::of(folder.clone(), &manifest, length, partial)?;
            Chain::load(store, folder, manifest).await?.check(store).await?;
            return Ok(Some(base));
        }
        Ok(None)
    }

    fn of(
        folder: String,
        manifest: &Manifest,
        length: usize,
        partial: bool,
    ) -> Result<Self, SqlError> {
        let mut known = BTreeMap::new();
        for table in &manifest.tables {
            let spans = match partial {
                false => None,
                true => {
                    let spans = table.files.iter().filter_map(|file| file.keys().transpose());
                    let mut spans = spans.collect::<Result<Known, _>>()?;
                    spans.sort();
                    Some(spans)
                }
            };
            known.insert(table.definition.storage_id, spans);
        }
        Ok(Self { folder, timestamp: manifest.timestamp, length, partial, known })
    }

    /// Splits a span of a storage with this prefix at the bounds of what the base covers. Returns
    /// each part with the timestamp after which its changes suffice.
    pub fn cut(&self, storage: ObjectId, prefix: &[u8], span: Span) -> Vec<(Span, Timestamp)> {
        let known = match self.known.get(&storage) {
            None => return vec![(span, Timestamp::ZERO)],
            Some(None) => return vec![(span, self.timestamp)],
            Some(Some(known)) => known,
        };
        let key = |rest: &Bytes| Bytes::from([prefix, rest].concat());
        let mut parts = Vec::new();
        let mut at = span.start;
        for (start, end) in known {
            let start = key(start).max(at.clone());
            let end =
                if end.is_empty() { span.end.clone() } else { key(end).min(span.end.clone()) };
            if start >= end {
                continue;
            }
            parts.push((Span::new(at, start.clone()), Timestamp::ZERO));
            parts.push((Span::new(start, end.clone()), self.timestamp));
            at = end;
        }
        parts.push((Span::new(at, span.end), Timestamp::ZERO));
        parts.retain(|(span, _)| !span.is_empty());
        parts
    }
}

/// The files of a table in one backup, ordered by first key.
#[derive(Debug, Clone, Default)]
pub struct Layer {
    /// The folder of the backup.
    pub folder: String,
    /// Each file with the key span it covers.
    pub files: Vec<(Bytes, Bytes, FileInfo)>,
}

impl Layer {
    fn of(folder: &str, files: &[FileInfo]) -> Result<Self, SqlError> {
        let mut sorted = Vec::with_capacity(files.len());
        for file in files {
            let (start, end) = file.keys()?.ok_or_else(|| {
                let message = format!("backup \"{folder}\" does not say which keys its files have");
                SqlError::new(SqlState::DATA_CORRUPTED, message)
            })?;
            sorted.push((start, end, file.clone()));
        }
        sorted.sort_by(|a, b| a.0.cmp(&b.0));
        Ok(Self { folder: folder.to_owned(), files: sorted })
    }

    /// Whether the file that covers this key holds all rows, rather than changes.
    pub fn is_whole_at(&self, key: &[u8]) -> bool {
        let after = self.files.partition_point(|(start, ..)| &start[..] <= key);
        let file = after.checked_sub(1).map(|at| &self.files[at]);
        file.is_some_and(|(_, end, file)| !file.changes && (end.is_empty() || key < &end[..]))
    }
}

/// The backups a restore needs, the full one first.
#[derive(Debug)]
pub struct Chain(Vec<(String, Manifest)>);

impl Chain {
    /// Loads the chain that ends with this backup.
    ///
    /// # Errors
    /// `58P01` if a backup of the chain is missing.
    pub async fn load(
        store: &dyn Store,
        folder: String,
        manifest: Manifest,
    ) -> Result<Self, SqlError> {
        let mut chain = vec![(folder, manifest)];
        while let Some((name, newest)) = chain.last()
            && let Some((base, _)) = newest.base.clone()
        {
            let Some((manifest, _)) = Manifest::read_any(store, &base).await? else {
                let message = format!("backup \"{name}\" needs \"{base}\", which is gone");
                return Err(SqlError::new(SqlState::UNDEFINED_FILE, message)
                    .with_hint("Restore an older one by AS OF SYSTEM TIME."));
            };
            chain.push((base, manifest));
        }
        chain.reverse();
        Ok(Self(chain))
    }

    /// The first backup that is not encrypted although the node has a key.
    pub fn unauthenticated(&self) -> Option<&str> {
        let found = self.0.iter().find(|(_, manifest)| manifest.unauthenticated);
        found.map(|(folder, _)| folder.as_str())
    }

    /// Checks that another backup may build on this chain: all files exist with the right sizes,
    /// and are encrypted if the new backup will be. Their content is not read.
    async fn check(&self, store: &dyn Store) -> Result<(), SqlError> {
        if let Some(folder) = self.unauthenticated() {
            let message = format!("backup \"{folder}\" is not encrypted");
            return Err(SqlError::new(SqlState::DATA_CORRUPTED, message));
        }
        for (folder, manifest) in &self.0 {
            let sizes = store.sizes(folder).await?;
            if let Some(file) = manifest.files().find(|f| sizes.get(&f.name) != Some(&f.bytes)) {
                let error = damaged(&format!("{folder}/{}", file.name));
                return Err(error.with_detail("It is gone, or has another size."));
            }
        }
        Ok(())
    }

    /// Whether the chain is a single backup.
    pub fn is_single(&self) -> bool {
        self.0.len() == 1
    }

    /// The total size of the chain's files.
    pub fn bytes(&self) -> u64 {
        self.0.iter().map(|(_, manifest)| manifest.summary().bytes).sum()
    }

    /// The files of a storage in each backup, the oldest backup first.
    ///
    /// # Errors
    /// `XX001`
    pub fn layers(&self, storage: ObjectId) -> Result<Vec<Layer>, SqlError> {
        let mut layers = Vec::new();
        for (folder, manifest) in &self.0 {
            let mut tables = manifest.tables.iter();
            match tables.find(|table| table.definition.storage_id == storage) {
                // The next backup that has the table has all of its rows, and does not record
                // which of the older ones are gone.
                None => layers.clear(),
                Some(table) if table.files.is_empty() => {}
                Some(table) => layers.push(Layer::of(folder, &table.files)?),
            }
        }
        Ok(layers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_cut_off_backup_has_is_read_for_changes_alone() {
        let known = [(ObjectId(1), None), (ObjectId(2), Some(vec![("b".into(), "d".into())]))];
        let base = Base {
            folder: String::new(),
            timestamp: Timestamp(7),
            length: 1,
            partial: true,
            known: known.into_iter().collect(),
        };
        let cut = |table, start: &'static str, end: &'static str| {
            let parts = base.cut(ObjectId(table), b"p", Span::new(start, end));
            let text = |key: Bytes| String::from_utf8(key.to_vec()).unwrap();
            let part = |(span, ts): (Span, Timestamp)| {
                format!("{}-{}@{}", text(span.start), text(span.end), ts.0)
            };
            parts.into_iter().map(part).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(cut(1, "pa", "pz"), "pa-pz@7");
        assert_eq!(cut(2, "pa", "pz"), "pa-pb@0 pb-pd@7 pd-pz@0");
        assert_eq!(cut(2, "pc", "pcc"), "pc-pcc@7");
        assert_eq!(cut(2, "pe", "pz"), "pe-pz@0");
        assert_eq!(cut(3, "pa", "pz"), "pa-pz@0");
    }

    #[test]
    fn a_layer_is_whole_where_it_has_a_file_of_rows() {
        let file = |start: &'static str, end: &'static str, changes| {
            (Bytes::from(start), Bytes::from(end), FileInfo { changes, ..FileInfo::default() })
        };
        let files = vec![file("b", "d", false), file("d", "f", true), file("g", "", false)];
        let layer = Layer { folder: String::new(), files };
        let whole: Vec<bool> = ["a", "b", "cc", "d", "f", "g", "z"]
            .map(|key| layer.is_whole_at(key.as_bytes()))
            .into();
        assert_eq!(whole, [false, true, true, false, false, true, true]);
    }
}
