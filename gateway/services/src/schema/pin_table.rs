//! The pins of a gateway's transactions, as a pure data structure (rule D4).
//!
//! A pin lists the relations that its transaction uses. It moves along with the gateway's catalog
//! as long as no change disturbs one of those uses. Otherwise it is *stuck* at the last version
//! before that change, and the barrier of a later version waits for it or revokes it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_kvclient::copies::Lease;
use quorate_kvclient::table_locks::TableLock;
use quorate_planner::catalog::store::impact::{disturbs_readers, disturbs_writers};
use quorate_planner::catalog::{CatalogSnapshot, ObjectId};
use quorate_planner::kv::TableMode;
use quorate_planner::syntax::table_modes::TableModes;
use quorate_proto::NodeEpoch;
use quorate_txn::injected_bugs::Bug;

use super::reading::Committed;

/// The state of one pin.
#[derive(Debug, Default)]
pub struct PinState {
    /// The relations, each with the mode of the lock that tells how it is used.
    pub uses: BTreeSet<TableLock>,
    /// The tables that the transaction itself holds.
    pub holds: Vec<ObjectId>,
    /// The reference tables that the commit relies on to stay frozen or thawed (rule G2).
    pub watched: Vec<ObjectId>,
    /// The catalog that the pin is stuck at.
    pub stuck: Option<Committed>,
    /// The transaction may have run without a change that was already acknowledged.
    pub has_lapsed: bool,
    pub is_revoked: bool,
    /// The liveness epoch in which its commit has begun.
    pub committing: Option<NodeEpoch>,
    /// Raised when the snapshots so far lose their right to move.
    pub epoch: u32,
}

impl PinState {
    /// Whether the change from one catalog to another disturbs one of these uses.
    pub fn is_disturbed<'a>(
        &self,
        (old, new): (&Arc<CatalogSnapshot>, &Arc<CatalogSnapshot>),
        uses: impl IntoIterator<Item = &'a TableLock>,
    ) -> bool {
        let disturbs = |&(id, mode): &TableLock| {
            disturbs_readers(old, new, id)
                || mode == TableMode::RowExclusive && disturbs_writers((old, new), id, &self.holds)
        };
        let state = |catalog: &CatalogSnapshot, id| catalog.table_by_id(id)?.reference;
        old.version() != new.version()
            && !Bug::PinsCarriedOver.is_injected()
            && (uses.into_iter().any(disturbs)
                || self.watched.iter().any(|id| state(old, *id) != state(new, *id)))
    }
}

/// The open pins, and the leases of the versions that they are at.
#[derive(Debug, Default)]
pub struct PinTable {
    pub current: Committed,
    pub open: BTreeMap<u64, PinState>,
    next: u64,
    /// An empty set whose memory the next pin takes.
    spare_uses: BTreeSet<TableLock>,
    /// The epoch of all leases.
    epoch: NodeEpoch,
    /// The end of each version's lease.
    good_until: BTreeMap<u64, Duration>,
    /// The gateway stops, and no version has a lease any more (rule N12).
    pub is_given_up: bool,
}

impl PinTable {
    /// Opens a pin without uses.
    pub fn pin(&mut self) -> u64 {
        self.next += 1;
        let uses = std::mem::take(&mut self.spare_uses);
        self.open.insert(self.next, PinState { uses, ..PinState::default() });
        self.next
    }

    /// Ends a pin.
    pub fn unpin(&mut self, id: u64) {
        if let Some(PinState { mut uses, .. }) = self.open.remove(&id) {
            // Unlike `clear`, this keeps the root of the tree.
            while uses.pop_first().is_some() {}
            self.spare_uses = uses;
        }
    }

    /// The catalog that a pin is at.
    pub fn catalog_of<'a>(&'a self, pin: &'a PinState) -> &'a Committed {
        pin.stuck.as_ref().unwrap_or(&self.current)
    }

    /// Whether the catalog has been read at least once.
    pub fn is_loaded(&self) -> bool {
        !self.good_until.is_empty()
    }

    /// The lease of a copy's version.
    pub fn lease_of(&self, copy: &Committed) -> Lease {
        let until = self.good_until.get(&copy.catalog.version()).filter(|_| !self.is_given_up);
        Lease { epoch: self.epoch, until: until.copied().unwrap_or_default() }
    }

    /// The lease of the newest version.
    pub fn lease(&self) -> Lease {
        self.lease_of(&self.current)
    }

    /// Ends all leases.
    pub fn end_leases(&mut self) {
        self.good_until.values_mut().for_each(|until| *until = Duration::ZERO);
    }

    /// Takes a copy that was just read as the newest, and extends its lease. Returns `false` if a
    /// newer one is known. Pins move to another version only if the lease so far `is_fresh`.
    /// Otherwise a barrier may have left this gateway out (rule E7).
    pub fn adopt(&mut self, copy: &Committed, is_fresh: bool, lease: Lease) -> bool {
        let version = copy.catalog.version();
        if version < self.current.catalog.version() {
            return false;
        }
        if std::mem::replace(&mut self.epoch, lease.epoch) != lease.epoch {
            self.end_leases();
        }
        let old = std::mem::replace(&mut self.current, copy.clone());
        for pin in self.open.values_mut().filter(|_| version > old.catalog.version()) {
            if !is_fresh && pin.uses.is_empty() {
                pin.epoch += 1;
            } else if !is_fresh
                || pin.stuck.is_none() && pin.is_disturbed((&old.catalog, &copy.catalog), &pin.uses)
            {
                pin.has_lapsed |= !is_fresh;
                pin.stuck.get_or_insert_with(|| old.clone());
            }
        }
        let known = self.good_until.entry(version).or_default();
        *known = lease.until.max(*known);
        let stuck =
            self.open.values().filter_map(|pin| Some(pin.stuck.as_ref()?.catalog.version()));
        let needed: BTreeSet<u64> = stuck.chain([version]).collect();
        self.good_until.retain(|version, _| needed.contains(version));
        true
    }

    /// Moves a stuck pin to the newest catalog if only its plain reads stand in the way, and
    /// forgets those. Returns whether it has moved.
    pub fn forget_reads(&mut self, id: u64) -> bool {
        let Some(pin) = self.open.get_mut(&id) else { return false };
        let Some(stuck) = &pin.stuck else { return false };
        let kept = pin.uses.iter().filter(|(_, mode)| *mode != TableMode::AccessShare);
        let kept: BTreeSet<TableLock> = kept.copied().collect();
        if pin.has_lapsed && !kept.is_empty()
            || pin.is_disturbed((&stuck.catalog, &self.current.catalog), &kept)
        {
            return false;
        }
        let holds = std::mem::take(&mut pin.holds);
        let epoch = pin.epoch + 1;
        *pin = PinState { uses: kept, holds, epoch, ..PinState::default() };
        true
    }

    /// Whether a commit has begun that uses a table in a way which this lock excludes.
    pub fn commits_against(&self, (table, strong): TableLock) -> bool {
        let conflicts = |&(id, mode): &TableLock| {
            id == table
                && mode != TableMode::AccessShare
                && TableModes::of(mode).conflict_with(strong)
        };
        self.open.values().any(|pin| pin.committing.is_some() && pin.uses.iter().any(conflicts))
    }

    /// The pins that an epoch answers for. The commits of earlier epochs are fenced (rule E9).
    fn of_epoch(
        open: &mut BTreeMap<u64, PinState>,
        epoch: NodeEpoch,
    ) -> impl Iterator<Item = &mut PinState> {
        open.values_mut().filter(move |pin| pin.committing.is_none_or(|of| of >= epoch))
    }

    /// Whether a commit of this epoch, or of a later one, is not settled.
    pub fn has_commit(&mut self, epoch: NodeEpoch) -> bool {
        Self::of_epoch(&mut self.open, epoch).any(|pin| pin.committing.is_some())
    }

    /// Whether a pin below this version may still commit in this epoch or a later one. With
    /// `revoke`, revokes those that have not begun to.
    pub fn older_may_commit(&mut self, version: u64, epoch: NodeEpoch, revoke: bool) -> bool {
        let mut may = false;
        for pin in Self::of_epoch(&mut self.open, epoch) {
            if pin.stuck.as_ref().unwrap_or(&self.current).catalog.version() < version {
                pin.is_revoked |= revoke && pin.committing.is_none();
                may |= !pin.is_revoked;
            }
        }
        may
    }
}
