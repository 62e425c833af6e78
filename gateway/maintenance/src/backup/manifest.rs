//! The manifest of a backup: a line of JSON and a line with its checksum. It is the last file
//! written and the first one read.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_planner::catalog::TableDef;
use quorate_planner::catalog::databases::copies::Definitions;
use quorate_planner::catalog::roles::On;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::names::QualifiedName;
use quorate_planner::rows::statistics::TableStatistics;
use quorate_proto::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use super::files::{FileInfo, checksum, damaged};
use super::store::Store;
use super::{Schedule, Summary};

/// The file's name.
pub(super) const FILE: &str = "MANIFEST";
/// The partial manifest of a running backup, from which a later backup can continue.
pub(super) const PARTIAL_FILE: &str = "PARTIAL";
/// The backup format that this release writes. The release reads this format and all earlier ones.
/// New fields get a default; a higher number keeps out releases that must not ignore them.
pub const FORMAT: u32 = 1;
/// The format of incremental backups.
pub const CHANGES_FORMAT: u32 = 2;
/// The format of backups with revision history.
pub const HISTORY_FORMAT: u32 = 3;

/// Whether a backup depends on others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// A self-contained backup.
    Full,
    /// A backup that needs its predecessors back to the last full one.
    Incremental,
}

impl Kind {
    /// The name in `SHOW BACKUPS`.
    pub fn word(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Incremental => "incremental",
        }
    }
}

/// The contents of a backup.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Manifest {
    /// The format of the backup.
    pub format: u32,
    /// The format of the cluster that wrote the backup (rule N3). The rows have this format or an
    /// older one.
    pub cluster_format: u32,
    /// Whether the backup is full or incremental.
    pub kind: Kind,
    /// The timestamp of the snapshot.
    pub timestamp: Timestamp,
    /// The tables.
    pub tables: Vec<TableBackup>,
    /// The commit tokens, if the backup covers the whole cluster.
    pub tokens: Vec<FileInfo>,
    /// The definitions other than tables.
    #[serde(default, skip_serializing_if = "Definitions::is_empty")]
    pub definitions: Definitions,
    /// The cluster id in hexadecimal. Table ids and timestamps are only meaningful in that cluster.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cluster: String,
    /// The tables that the statement has named; none for the whole cluster. A manifest may lack
    /// the list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub named: Option<Vec<QualifiedName>>,
    /// The folder of the base backup, and the length of the chain back to the full one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<(String, usize)>,
    /// The backup schedules, if the backup covers the whole cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schedules: Vec<Schedule>,
    /// The subscriptions, if the backup covers the whole cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub subscriptions: Vec<quorate_services::subscriptions::Saved>,
    /// What the lift must know of the databases' settings, if the backup has only tables.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub folding: Vec<String>,
    /// The earliest timestamp that can be restored with these tables and definitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// What earlier timestamps need.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earlier: Option<Earlier>,
    /// The manifest was unencrypted although the node has a key, so its origin is not proven. An
    /// encrypted manifest also authenticates its files, by their checksums.
    #[serde(skip)]
    pub unauthenticated: bool,
}

/// The part of a backup with history that lies before its last schema change.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Earlier {
    /// The earliest timestamp that can be restored.
    pub since: Timestamp,
    /// The versions of the catalog's rows and of the sequences' positions.
    pub catalog: FileInfo,
    /// The format of the versions that have no level, if the backup records it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<u32>,
    /// The storage that was dropped or replaced, each with one of the definitions that it had.
    pub tables: Vec<TableBackup>,
}

/// A table in a backup.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TableBackup {
    /// The definition from the catalog.
    pub definition: TableDef,
    /// The start keys of the table's ranges, without the table's prefix, in hexadecimal.
    pub splits: Vec<String>,
    /// The manual splits among them.
    #[serde(default)]
    pub apart: Vec<String>,
    /// The files with the table's rows.
    pub files: Vec<FileInfo>,
    /// The table's statistics, if it has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub statistics: Option<TableStatistics>,
}

impl TableBackup {
    /// The entry of a table whose rows are not written.
    pub fn without_files(definition: &TableDef) -> Self {
        let (splits, apart, files, statistics) = Default::default();
        Self { definition: definition.clone(), splits, apart, files, statistics }
    }
}

/// What a backup leaves out of a table's keys: the prefix of its group, or else its own.
pub fn prefix_of(table: &TableDef) -> Bytes {
    table.group().map_or_else(|| table.prefix(), |group| group.span().start)
}

/// A warning for the client.
pub fn warning(message: String) -> SqlError {
    SqlError::new(SqlState::WARNING, message)
}

/// An error's message and detail as one text: a warning has no detail.
pub fn reason(error: &SqlError) -> String {
    match &error.detail {
        Some(detail) => format!("{}. {detail}", error.message),
        None => error.message.clone(),
    }
}

/// The warning for a backup whose manifest cannot be used.
pub fn skipped(folder: &str, error: &SqlError) -> SqlError {
    warning(format!("backup \"{folder}\" is skipped: {}", reason(error)))
}

/// The part of a manifest that is decoded first, to detect a newer format.
#[derive(Deserialize)]
struct Version {
    format: u32,
}

/// The most levels of a manifest around a definition.
const OUTER_LEVELS_MAX: usize = 16;

/// Parses JSON with so many levels more than `serde_json` reads at once, which a definition alone
/// may use up.
fn tree_of(json: &str, levels: usize) -> serde_json::Result<Value> {
    let inner = |raw: &RawValue| tree_of(raw.get(), levels - 1);
    match serde_json::from_str(json) {
        Err(_) if levels > 0 && json.starts_with('[') => {
            serde_json::from_str::<Vec<&RawValue>>(json)?.into_iter().map(inner).collect()
        }
        Err(_) if levels > 0 && json.starts_with('{') => {
            let fields = serde_json::from_str::<BTreeMap<String, &RawValue>>(json)?.into_iter();
            fields.map(|(name, raw)| Ok((name, inner(raw)?))).collect()
        }
        whole => whole,
    }
}

impl Manifest {
    /// Summarizes the backup.
    pub fn summary(&self) -> Summary {
        let files = || self.tables.iter().flat_map(|table| &table.files);
        let earliest = self.earlier.as_ref().map(|earlier| earlier.since).or(self.since);
        Summary {
            timestamp: self.timestamp,
            since: earliest.unwrap_or(self.timestamp),
            kind: self.kind,
            is_whole: self.is_whole(),
            tables: self.tables.len(),
            rows: files().map(|file| file.rows).sum(),
            bytes: self.files().map(|file| file.bytes).sum(),
        }
    }

    /// Whether the backup is of the whole cluster. One without `named` shows it only by
    /// something that no backup of tables has.
    pub fn is_whole(&self) -> Option<bool> {
        let is_shown = self.tables.is_empty() || self.has_state_of_cluster();
        self.named.as_ref().map(Vec::is_empty).or(is_shown.then_some(true))
    }

    /// Whether the backup has something that no backup of tables has.
    pub(super) fn has_state_of_cluster(&self) -> bool {
        let Definitions { roles, access, system, .. } = &self.definitions;
        !self.tokens.is_empty()
            || !self.schedules.is_empty()
            || !system.is_empty()
            || !self.subscriptions.is_empty()
            || roles.iter().any(|role| role.can.login)
            || access.iter().any(|row| !matches!(row.on, On::Object(_)))
    }

    /// Whether the backup is known to be of another cluster than this one.
    pub fn is_of_other_cluster(&self, cluster: &str) -> bool {
        !self.cluster.is_empty() && self.cluster != cluster
    }

    /// The definitions of the tables, with those that only the history has.
    pub fn table_definitions(&self) -> impl Iterator<Item = &TableDef> {
        self.stored_tables().map(|table| &table.definition)
    }

    fn stored_tables(&self) -> impl Iterator<Item = &TableBackup> {
        self.tables.iter().chain(self.earlier.iter().flat_map(|earlier| &earlier.tables))
    }

    /// Writes the manifest, which makes the folder a backup.
    ///
    /// # Errors
    /// The manifest cannot be written.
    pub async fn write(&self, store: &dyn Store, folder: &str) -> Result<(), SqlError> {
        let bytes = self.encode()?;
        // A backup that could not be restored fails now.
        Self::decode(&bytes, &format!("{folder}/{FILE}"))?;
        store.put(folder, FILE, bytes).await
    }

    /// Writes the partial manifest of a running backup.
    ///
    /// # Errors
    /// The manifest cannot be written.
    pub async fn write_partial(&self, store: &dyn Store, folder: &str) -> Result<(), SqlError> {
        store.put(folder, PARTIAL_FILE, self.encode()?).await
    }

    /// Reads the manifest of a folder; `None` if the backup was interrupted and has none.
    ///
    /// # Errors
    /// The manifest is unreadable, damaged, or from a newer release.
    pub async fn read(store: &dyn Store, folder: &str) -> Result<Option<Self>, SqlError> {
        Self::read_file(store, folder, FILE).await
    }

    /// Like [`Manifest::read`], but falls back to the partial manifest and reports whether it did.
    ///
    /// # Errors
    /// As [`Manifest::read`].
    pub async fn read_any(
        store: &dyn Store,
        folder: &str,
    ) -> Result<Option<(Self, bool)>, SqlError> {
        if let Some(whole) = Self::read(store, folder).await? {
            return Ok(Some((whole, false)));
        }
        Ok(Self::read_file(store, folder, PARTIAL_FILE).await?.map(|partial| (partial, true)))
    }

    /// Whether a folder's manifest is empty. A full disk may have left such a file.
    pub async fn is_empty(store: &dyn Store, folder: &str) -> bool {
        store.get(folder, FILE).await.is_ok_and(|bytes| bytes.is_empty())
    }

    /// All files of the backup.
    pub fn files(&self) -> impl Iterator<Item = &FileInfo> {
        let catalog = self.earlier.iter().map(|earlier| &earlier.catalog);
        self.stored_tables().flat_map(|table| &table.files).chain(&self.tokens).chain(catalog)
    }

    async fn read_file(
        store: &dyn Store,
        folder: &str,
        file: &str,
    ) -> Result<Option<Self>, SqlError> {
        match store.get_marked(folder, file).await {
            Ok((bytes, unauthenticated)) => {
                let manifest = Self::decode(&bytes, &format!("{folder}/{file}"))?;
                Ok(Some(Self { unauthenticated, ..manifest }))
            }
            Err(error) if error.sqlstate == SqlState::UNDEFINED_FILE => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn encode(&self) -> Result<Bytes, SqlError> {
        let json = serde_json::to_string(self)
            .map_err(|error| SqlError::internal(format!("a manifest: {error}")))?;
        let sum = checksum(json.as_bytes());
        Ok(format!("{json}\n{sum}\n").into())
    }

    fn decode(bytes: &[u8], name: &str) -> Result<Self, SqlError> {
        let text = std::str::from_utf8(bytes).map_err(|_| damaged(name))?;
        let lines: Vec<&str> = text.split('\n').collect();
        let json = match lines[..] {
            [json, sum, ""] if sum == checksum(json.as_bytes()) => json,
            _ => return Err(damaged(name)),
        };
        let Version { format } = serde_json::from_str(json).map_err(|_| damaged(name))?;
        if format > HISTORY_FORMAT {
            let message = format!("backup \"{name}\" is of format {format}");
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                .with_detail(format!("This release reads up to format {HISTORY_FORMAT}.")));
        }
        let in_pieces = |_| tree_of(json, OUTER_LEVELS_MAX).and_then(serde_json::from_value);
        serde_json::from_str(json)
            .or_else(in_pieces)
            .map_err(|error| damaged(name).with_detail(format!("It does not parse: {error}.")))
    }

    /// Checks that a cluster of this format can store the backup's rows (rule N3).
    ///
    /// # Errors
    /// `55000` if the cluster's format is older.
    pub fn check_cluster(&self, format: u32) -> Result<(), SqlError> {
        if self.cluster_format <= format {
            return Ok(());
        }
        let message = format!(
            "the backup is of a cluster of format {}, this one has format {format}",
            self.cluster_format
        );
        Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_hint("Bring all nodes to the newer release first, without --max-format."))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn manifest() -> Manifest {
        let (name, sha256) = ("f".into(), "00".into());
        let file = FileInfo { name, rows: 2, bytes: 30, sha256, ..FileInfo::default() };
        Manifest {
            format: FORMAT,
            cluster_format: 1,
            kind: Kind::Full,
            timestamp: Timestamp(77),
            tables: Vec::new(),
            tokens: vec![file],
            definitions: Definitions::default(),
            cluster: String::new(),
            named: None,
            base: None,
            schedules: Vec::new(),
            subscriptions: Vec::new(),
            folding: Vec::new(),
            since: None,
            earlier: None,
            unauthenticated: false,
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn a_manifest_with_any_other_byte_is_damaged(at: prop::sample::Index, bits in 1_u8..) {
            let mut bytes = manifest().encode().expect("it is written").to_vec();
            prop_assert_eq!(Manifest::decode(&bytes, "m"), Ok(manifest()));
            let at = at.index(bytes.len());
            bytes[at] ^= bits;
            let state = Manifest::decode(&bytes, "m").map_err(|error| error.sqlstate);
            prop_assert_eq!(state, Err(SqlState::DATA_CORRUPTED));
            prop_assert!(Manifest::decode(&bytes[..at], "m").is_err());
        }
    }

    /// This is a stored format: later releases must read this text.
    #[test]
    fn golden_manifest_of_format_1() {
        let json = concat!(
            r#"{"format":1,"cluster_format":1,"kind":"full","timestamp":77,"tables":[],"#,
            r#""tokens":[{"name":"f","rows":2,"bytes":30,"sha256":"00"}]}"#
        );
        let stored = format!("{json}\n{}\n", checksum(json.as_bytes()));
        assert_eq!(manifest().encode().expect("it is written"), stored);
        assert_eq!(Manifest::decode(stored.as_bytes(), "m"), Ok(manifest()));
    }

    #[test]
    fn what_newer_releases_wrote_is_refused() {
        let newer =
            Manifest { format: HISTORY_FORMAT + 1, ..manifest() }.encode().expect("it is written");
        let state = Manifest::decode(&newer, "m").map_err(|error| error.sqlstate);
        assert_eq!(state, Err(SqlState::FEATURE_NOT_SUPPORTED));
        let newer = Manifest { cluster_format: 2, ..manifest() };
        assert!(newer.check_cluster(0).is_err() && newer.check_cluster(2).is_ok());
    }
}
