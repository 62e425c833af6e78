//! Reads the catalog: all of it, or only what has changed since an earlier copy (rule D6).
//! Until the catalog has its level, each read lifts it in memory (rule D10).

use std::sync::Arc;

use bytes::Bytes;
use quorate_kvclient::changes::Writes;
use quorate_kvclient::{KvClient, Txn};
use quorate_planner::catalog::{CatalogSnapshot, catalog_span, decode_catalog};
use quorate_planner::error::SqlError;
use quorate_planner::infoschema::System;
use quorate_planner::kv::{KvTxn as _, WriteOp};
use quorate_planner::upgrade::{lift, moves_objects};
use quorate_proto::{MIXED_FORMAT_MIN, Timestamp};
use quorate_txn::injected_bugs::Bug;

use crate::cluster::Cluster;

/// The whole catalog at the transaction's read timestamp, with the transaction's own writes.
pub async fn read(txn: &Txn) -> Result<CatalogSnapshot, SqlError> {
    Ok(CatalogSnapshot::clone(&Committed::read(txn).await?.catalog))
}

/// The format that the cluster has jumped from, or else the oldest one that it may have served in.
pub async fn origin(kv: &Arc<KvClient>) -> Result<u32, SqlError> {
    Ok(Cluster::new(kv).origin_format().await?.unwrap_or(MIXED_FORMAT_MIN))
}

/// What a stored catalog means. It is the same pointer if the catalog has its level.
pub fn lifted(stored: &Arc<CatalogSnapshot>, origin: u32) -> Arc<CatalogSnapshot> {
    match stored.level() {
        Some(_) => stored.clone(),
        None => lift(stored, origin, &System).catalog,
    }
}

/// Whether a catalog has rows, but no level. An empty one gets its level with its first change.
pub(super) fn lacks_level(catalog: &CatalogSnapshot) -> bool {
    catalog.level().is_none() && catalog.version() > 0
}

/// Like [`read`], but not lifted.
pub async fn read_stored(txn: &Txn) -> Result<CatalogSnapshot, SqlError> {
    let rows = txn.scan_all(catalog_span()).await?;
    decode_catalog(rows.iter().map(|(key, value)| (key.as_ref(), value.as_ref())))
}

/// Checks the catalog's rows among some writes before they are committed (rule D8).
///
/// # Errors
/// `XX000` if they would damage the catalog.
pub fn check_writes(whole: &CatalogSnapshot, writes: &[WriteOp]) -> Result<(), SqlError> {
    let span = catalog_span();
    let is_checked = !Bug::CatalogUnchecked.is_injected();
    let rows = writes.iter().filter(|write| is_checked && span.contains(&write.key));
    whole.check_rows(rows.map(|write| (&write.key[..], write.value.as_deref())))
}

/// The most reads whose changes a copy remembers.
const RECENT_MAX: usize = 64;

/// A copy of the committed catalog.
#[derive(Debug, Clone, Default)]
pub struct Committed {
    /// The catalog of all databases.
    pub catalog: Arc<CatalogSnapshot>,
    /// That catalog before it was lifted.
    stored: Arc<CatalogSnapshot>,
    /// See [`origin`].
    origin: u32,
    /// No statement may run until the level is stored.
    pub(super) is_closed: bool,
    /// The copy has exactly the commits up to this timestamp. Zero if nothing has been read.
    pub read_at: Timestamp,
    /// A snapshot from this timestamp on has all those commits too.
    pub changed_at: Timestamp,
    /// The writes that the last reads found, each with the timestamp of its read.
    recent: Arc<[(Timestamp, Arc<Writes>)]>,
    /// `recent` has all writes after this timestamp.
    recent_since: Timestamp,
}

impl Committed {
    /// Reads the catalog in a transaction that has not written to it.
    pub async fn read(txn: &Txn) -> Result<Self, SqlError> {
        let stored = read_stored(txn).await?;
        let at = txn.read_ts();
        let origin = if lacks_level(&stored) { origin(txn.kv()).await? } else { MIXED_FORMAT_MIN };
        let mut copy = Self { origin, read_at: at, recent_since: at, ..Self::default() };
        copy.change_to(stored);
        Ok(copy)
    }

    fn change_to(&mut self, stored: CatalogSnapshot) {
        self.is_closed =
            lacks_level(&stored) && (self.origin < MIXED_FORMAT_MIN || moves_objects(&stored));
        self.stored = Arc::new(stored);
        self.catalog = lifted(&self.stored, self.origin);
        self.changed_at = self.read_at;
    }

    fn is_as_stored(&self) -> bool {
        Arc::ptr_eq(&self.catalog, &self.stored)
    }

    /// The copy with the changes up to a transaction's snapshot; `None` if they cannot be read.
    async fn moved_to(&self, txn: &Txn) -> Result<Option<Self>, SqlError> {
        if self.read_at.is_zero() || self.read_at > txn.read_ts() {
            return Ok(None);
        }
        let Some(writes) = txn.committed_since(catalog_span(), self.read_at).await? else {
            return Ok(None);
        };
        Ok(self.with_writes(writes, txn.read_ts()))
    }

    /// The copy at a later timestamp, given all writes up to it; `None` if it must be read whole.
    pub(super) fn with_writes(&self, writes: Writes, read_at: Timestamp) -> Option<Self> {
        let mut copy = Self { read_at, ..self.clone() };
        if !writes.is_empty() {
            let rows = writes.iter().map(|(key, value)| (&key[..], value.as_deref()));
            // Only a whole read decides which definitions are damaged (rule D8).
            let is_sound = self.catalog.damaged().next().is_none();
            copy.change_to(is_sound.then(|| self.stored.with_rows(rows))?.ok()?);
            if !self.is_as_stored() || !copy.is_as_stored() {
                // The writes do not lead from one lifted catalog to the next.
                return Some(Self { recent: Arc::default(), recent_since: read_at, ..copy });
            }
            let (forgotten, kept) =
                self.recent.split_at(usize::from(self.recent.len() == RECENT_MAX));
            copy.recent_since = forgotten.first().map_or(self.recent_since, |(at, _)| *at);
            copy.recent = kept.iter().cloned().chain([(read_at, Arc::new(writes))]).collect();
        }
        Some(copy)
    }

    /// The writes since an earlier copy, in order; `None` if they are no longer known.
    pub fn writes_since(
        &self,
        earlier: &Self,
    ) -> Option<impl Iterator<Item = &(Bytes, Option<Bytes>)>> {
        let since = earlier.read_at;
        let later = self.recent.iter().filter(move |(at, _)| *at > since);
        (self.recent_since <= since).then(|| later.flat_map(|(_, writes)| writes.iter()))
    }

    /// Like [`Self::read`], but reads only the changes since this copy if it can.
    pub async fn updated(&self, txn: &Txn) -> Result<Self, SqlError> {
        match self.moved_to(txn).await? {
            Some(copy) => Ok(copy),
            None => Self::read(txn).await,
        }
    }
}
