//! Log maintenance: reads back what is durable, truncates the log below it (rule S3), flushes the
//! engine in time, and compacts groups that pin old log files (rule S6).

use std::sync::atomic::Ordering;
use std::time::Duration;

use prost::Message as _;
use quorate_proto::{NodeId, Timestamp, pb};
use quorate_txn::injected_bugs::Bug;
use raft::ProgressState;

use super::config::*;
use super::group::Group;
use super::handle::{Input, NodeShared};
use super::shared::RaftMetrics;
use super::worker::Worker;
use crate::engine::{KeySpan, local};
use crate::log::{self, Truncated};

impl Worker {
    pub(super) fn look_after_logs(&mut self, now: Duration) {
        if now < self.next_look || self.failed.is_some() {
            return;
        }
        self.next_look = now + COMPACT_EVERY;
        let mut unflushed = false;
        let mut urgent = false;
        let awaited = self.awaited_nodes(now);
        self.mark_tails();
        for group in self.groups.values_mut().filter(|group| group.initialised()) {
            let needed = needed_after(&self.node, group, &awaited);
            let outcome = read_back(&self.node, group);
            if let Err(why) = outcome.and_then(|()| cut(&self.node, group, needed)) {
                self.failed = Some(why);
                return;
            }
            let behind = group.state.applied_index - group.durable;
            unflushed |= behind > 0;
            urgent |= group.bulk_bytes >= BULK_FLUSH_BYTES && group.durable < group.bulk_upto;
            urgent |= behind > UNFLUSHED_ENTRIES_MAX;
            let begins = group.raw.store().truncated().index;
            group.pinned_upto.take_if(|upto| *upto <= begins);
            urgent |= group.pinned_upto.is_some_and(|upto| group.durable < upto.min(needed));
        }
        self.look_after_followers(now);
        self.question_leaders(now);
        let due = now >= *self.node.last_flush.lock() + FLUSH_EVERY;
        if urgent || (unflushed && due) {
            flush_beside(&self.node, now);
        }
        if self.number == 0 {
            self.purge();
        }
    }

    /// Bounds the tails of all followers together, however many there are.
    fn mark_tails(&mut self) {
        let logged = self.node.metrics.log_bytes.load(Ordering::Relaxed);
        if logged >= self.tails_marked_at + FOLLOWER_TAIL_BYTES {
            self.tails_marked_at = logged;
            for group in self.groups.values_mut() {
                group.tail_marks = [group.tail_marks[1], group.last_index()];
            }
        }
    }

    /// Rule S6: the nodes for which the logs keep their entries. They respond, are busy, or install
    /// a snapshot. There are none if the log is too large or the disk is full.
    fn awaited_nodes(&self, now: Duration) -> Vec<NodeId> {
        let is_full = self.node.disks.read().full.contains_key(&self.node.config.node);
        if is_full || self.node.deps.log.used_bytes() > LOG_KEPT_BYTES_MAX {
            return Vec::new();
        }
        let present = self.contacts.all().filter(|(peer, contact)| {
            now < contact.installs_until || !self.contacts.is_absent(*peer, &self.node, now)
        });
        present.map(|(peer, _)| peer).collect()
    }

    /// Rule S6: passes the groups that pin old log files to their workers.
    fn purge(&self) {
        let node = self.node.clone();
        self.node.deps.background.run(Box::new(move || match node.deps.log.purge() {
            Ok(ranges) => {
                for range in ranges.into_iter().take(PURGE_GROUPS_MAX) {
                    node.post(range, Input::Pinned { range });
                }
            }
            Err(error) => node.deps.factory.fatal(None, &error.to_string()),
        }));
    }
}

fn read_back(node: &NodeShared, group: &mut Group) -> Result<(), String> {
    if group.durable >= group.state.applied_index {
        return Ok(());
    }
    if Bug::LogCutTooFar.is_injected() {
        group.durable = group.state.applied_index;
        return Ok(());
    }
    let key = local::range_state_key(group.range);
    let Some(bytes) = node.deps.engine.durable(&key).map_err(|e| e.to_string())? else {
        return Ok(());
    };
    let durable = pb::RangeState::decode(&bytes[..]).map_err(|e| e.to_string())?;
    group.durable = group.durable.max(durable.applied_index);
    // Garbage collection may use only the flushed state, never a newer one (rule S1).
    let flushed = match Bug::CollectedTooSoon.is_injected() {
        true => group.state.clone(),
        false => durable,
    };
    let descriptor = flushed.descriptor.unwrap_or_default();
    let span = KeySpan::new(descriptor.start, descriptor.end);
    let safe_point = Timestamp(flushed.safe_point);
    node.deps.engine.safe_points().publish(group.range, span, safe_point);
    Ok(())
}

/// A load has few entries, so the limits that count entries would keep its rows in the log.
fn has_load(group: &Group) -> bool {
    group.bulk_bytes >= BULK_BYTES_MAX
}

/// The index behind which a follower on one of these nodes goes on, now or after the snapshot that
/// is on its way. Without those entries it would need another snapshot.
fn needed_after(node: &NodeShared, group: &Group, awaited: &[NodeId]) -> u64 {
    let is_awaited = |peer: u64| {
        group.leading()
            && group.node_of(peer).is_some_and(|to| awaited.contains(&to))
            && !group.withholds_from(peer, node)
    };
    let followers = group.raw.raft.prs().iter().filter(|(peer, _)| is_awaited(**peer));
    let positions = followers.map(|(_, progress)| match progress.state {
        ProgressState::Snapshot => progress.pending_snapshot,
        ProgressState::Probe => progress.next_idx.saturating_sub(1),
        ProgressState::Replicate => progress.matched,
    });
    let begins = group.raw.store().truncated().index;
    positions.filter(|index| *index >= begins).min().unwrap_or(u64::MAX)
}

/// How far this group's log may be cut: what is durable here, and what the slowest replica has
/// unless it is too far behind; followers keep a tail for when they lead.
fn cut_upto(group: &Group) -> u64 {
    if group.pinned_upto.is_some() {
        return group.durable;
    }
    let last = group.last_index();
    let floor = last.saturating_sub(LOG_KEPT_ENTRIES_MAX);
    let kept_for = match group.leading() {
        true => group.raw.raft.prs().iter().map(|(_, p)| p.matched).min().unwrap_or(last),
        false if has_load(group) => group.bulk_upto.max(group.tail_marks[0]),
        false => group.tail_marks[0].min(last.saturating_sub(PINNING_ENTRIES_MIN - 1)),
    };
    group.durable.min(kept_for.max(floor))
}

fn cut(node: &NodeShared, group: &mut Group, needed_after: u64) -> Result<(), String> {
    let upto = cut_upto(group).min(needed_after);
    let begins = group.raw.store().truncated().index;
    let worth = match begins < group.tail_marks[0] {
        _ if group.pinned_upto.is_some() || has_load(group) => 1,
        true => PINNING_ENTRIES_MIN,
        false => COMPACT_ENTRIES_MIN,
    };
    if upto < begins + worth {
        return Ok(());
    }
    let store = &*node.deps.log;
    let term = store.term(group.range, upto).map_err(|e| e.to_string())?;
    log::truncate(store, group.range, upto, group.durable).map_err(|e| e.to_string())?;
    group.raw.mut_store().cut(Truncated { index: upto, term });
    if upto >= group.bulk_upto {
        group.bulk_bytes = 0;
    }
    RaftMetrics::add(&node.metrics.entries_compacted, upto - begins);
    Ok(())
}

/// Flushes in the background, one flush at a time.
fn flush_beside(node: &std::sync::Arc<NodeShared>, now: Duration) {
    if node.flushing.swap(true, Ordering::SeqCst) {
        return;
    }
    *node.last_flush.lock() = now;
    let node_there = node.clone();
    node.deps.background.run(Box::new(move || {
        RaftMetrics::inc(&node_there.metrics.engine_flushes);
        let outcome = node_there.deps.engine.flush();
        node_there.flushing.store(false, Ordering::SeqCst);
        if let Err(error) = outcome {
            node_there.deps.factory.fatal(None, &error.to_string());
        }
    }));
}
