//! What request tasks read of a replica without asking its worker: [`GroupShared`]; and the
//! node-wide counters, [`RaftMetrics`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_proto::{PeerId, RangeId};

use super::before_epochs::quiet::SharedLease;
use super::config::lease_length;
use super::machine::LeaseState;
use super::promises::Supporters;
use crate::counters::counters;

/// The lease of a cohort, and since when a group is in it.
type LeaseShare = (Arc<SharedLease>, Duration);

/// A replica's lease, and what renews it without the worker.
#[derive(Debug, Default)]
struct Lease {
    state: LeaseState,
    /// Set from the election of this replica on, if its range has epochs.
    supporters: Option<Arc<Supporters>>,
    /// Before epochs, set while the group is led here and quiet.
    share: Option<LeaseShare>,
}

/// One replica as request tasks see it. Written by its worker only.
///
/// # Invariants
/// * `lease_end` is non-zero only while `serving`.
/// * The term never goes back.
#[derive(Debug)]
pub struct GroupShared {
    range: RangeId,
    peer: PeerId,
    lease: Mutex<Lease>,
    queued_bytes: AtomicU64,
    takes_part: AtomicBool,
    replayed: AtomicBool,
}

impl GroupShared {
    pub(crate) fn new(range: RangeId, peer: PeerId) -> Self {
        Self {
            range,
            peer,
            lease: Mutex::default(),
            queued_bytes: AtomicU64::new(0),
            takes_part: AtomicBool::new(true),
            replayed: AtomicBool::new(false),
        }
    }

    /// The range.
    pub fn range(&self) -> RangeId {
        self.range
    }

    /// The replica's own peer id.
    pub fn peer(&self) -> PeerId {
        self.peer
    }

    /// Role, term and lease in one consistent copy.
    pub fn lease(&self) -> LeaseState {
        let Lease { state, supporters, share } = &*self.lease.lock();
        if !state.serving {
            return *state;
        }
        let shared = share.as_ref().and_then(|(lease, since)| lease.start(*since));
        let renewed = shared.map(|start| start + lease_length());
        let renewed = renewed.max(supporters.as_ref().map(|supporters| supporters.end()));
        LeaseState { lease_end: state.lease_end.max(renewed.unwrap_or_default()), ..*state }
    }

    /// Lets these promises renew the lease of the current term.
    pub(crate) fn rest_lease_on(&self, supporters: Arc<Supporters>) {
        self.lease.lock().supporters = Some(supporters);
    }

    /// Lets the lease of a cohort renew this one from a time on, or with `None` no longer.
    pub(crate) fn share_lease(&self, shared: Option<LeaseShare>) {
        self.lease.lock().share = shared;
    }

    /// Whether the replica votes, appends and leads.
    pub fn takes_part(&self) -> bool {
        self.takes_part.load(Ordering::SeqCst)
    }

    /// Makes the replica wait until it is admitted (rule N1).
    pub(crate) fn wait_outside(&self) {
        self.takes_part.store(false, Ordering::SeqCst);
    }

    /// Whether everything is applied that was known to be committed when the replica started.
    pub fn has_replayed(&self) -> bool {
        self.replayed.load(Ordering::SeqCst)
    }

    pub(crate) fn replayed(&self) {
        self.replayed.store(true, Ordering::SeqCst);
    }

    pub(crate) fn let_in(&self) {
        self.takes_part.store(true, Ordering::SeqCst);
    }

    pub(crate) fn publish(&self, state: LeaseState) {
        assert!(
            state.serving || state.lease_end.is_zero(),
            "lease_end is non-zero only while serving"
        );
        let Lease { state: slot, supporters, share } = &mut *self.lease.lock();
        if slot.term != state.term {
            (*supporters, *share) = (None, None);
        }
        assert!(slot.term <= state.term, "the term never goes back");
        *slot = state;
    }

    /// Counts a proposal on its way into the log; `false` if too much is waiting.
    pub(crate) fn reserve(&self, bytes: u64, bytes_max: u64) -> bool {
        let before = self.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
        if before > bytes_max {
            self.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
            return false;
        }
        true
    }

    pub(crate) fn release(&self, bytes: u64) {
        self.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

counters! {
    /// What the driver of replication did.
    RaftMetrics {
        /// Entries proposed here and appended: consensus rounds asked for.
        proposals,
        /// Proposals that did not enter the log.
        proposals_rejected,
        /// Passes of a worker that had something to do.
        passes,
        /// Ready groups, summed over the passes.
        ready_groups,
        /// Synced appends to the Raft log.
        log_syncs,
        /// Microseconds spent in the synced appends of entries and votes.
        log_sync_us,
        /// The appends that took 100 ms or more.
        log_syncs_slow,
        /// Appends to the Raft log without a sync.
        log_writes_unsynced,
        /// Entries appended to the Raft log.
        log_entries,
        /// Bytes of commands appended to the Raft log.
        log_bytes,
        /// Entries applied.
        entries_applied,
        /// Batches written to the engine.
        engine_writes,
        /// Flushes of the engine asked for by the driver.
        engine_flushes,
        /// Messages sent.
        messages_sent,
        /// Frames sent.
        frames_sent,
        /// Messages received.
        messages_received,
        /// Messages that no replica wanted.
        messages_ignored,
        /// Appends not sent, because the follower's disk is below its reserve.
        appends_withheld,
        /// Appends dropped, because the disk here is almost exhausted.
        appends_dropped,
        /// Elections started here.
        campaigns,
        /// Elections won here.
        elections_won,
        /// Terms lost here.
        terms_lost,
        /// Transfers that ended with this node out of the lead.
        transfers,
        /// Snapshots sent whole.
        snapshots_sent,
        /// Snapshots that failed on the way.
        snapshots_failed,
        /// Snapshots installed here.
        snapshots_installed,
        /// Groups that went quiet.
        groups_quieted,
        /// Groups woken from quiet.
        groups_woken,
        /// Log entries cut off below flushed data.
        entries_compacted,
    }
}
