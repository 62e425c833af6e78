//! Checks that inspect the whole cluster from outside: each time before time passes, and at the
//! end.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_proto::pb;
use quorate_shard::engine::KeySpan;
use quorate_txn::keys::Pretty;

use super::checks::one_leaseholder::Holder;
use super::checks::tolerance_is_kept::Changes;
use super::checks::{
    epochs_end_last, hlc_monotonic, one_leaseholder, ranges_tile_the_keyspace, replicas_agree,
};
use super::machine::Machine;
use super::system;
use super::trace::Trace;

/// Replicas of each range, unless two machines fail at once.
pub const COPIES: usize = 3;

/// How long the known ranges may fail to tile the keyspace: the node that applied a split or a
/// merge may be down, or have a slow disk.
const UNTILED_MAX: Duration = Duration::from_secs(20);

/// What earlier looks have found.
#[derive(Debug, Default)]
pub struct Findings {
    /// Since when the ranges have not tiled the keyspace.
    untiled: Option<Duration>,
    members: BTreeMap<u64, Changes>,
}

/// Inspects the machines while all tasks are idle.
pub fn look(machines: &[Arc<Machine>], copies: usize, trace: &Trace, findings: &mut Findings) {
    let mut holders = Vec::new();
    let mut epochs = Vec::new();
    // Of each range the newest descriptor that any replica has applied.
    let mut newest: BTreeMap<u64, pb::RangeDescriptor> = BTreeMap::new();
    for machine in machines {
        let Some(up) = machine.up() else { continue };
        epochs.push(up.node.epochs().clone());
        let reading = up.node.clock().last();
        // Above its bound it serves nothing (rule T3), and another incarnation may begin below.
        let served = reading.min(up.node.ranges().clock_bound());
        let before = machine.swap_last_reading(served);
        if let Err(why) = hlc_monotonic::check(before, reading) {
            trace.violation(format_args!("m{}: {why}", machine.number));
        }
        for replica in up.node.ranges().replicas() {
            let descriptor = replica.descriptor();
            if replica.serves() {
                holders.push(Holder { node: up.node.id(), descriptor: descriptor.clone() });
            }
            let changes = findings.members.entry(descriptor.range_id).or_default();
            changes.note(&descriptor, copies).unwrap_or_else(|why| trace.violation(why));
            let known = newest.entry(descriptor.range_id).or_default();
            if version(known) < version(&descriptor) {
                *known = descriptor;
            }
        }
    }
    if let Err(why) = one_leaseholder::check(&holders).and(epochs_end_last::check(&epochs)) {
        trace.violation(why);
    }
    let standing = without_ended(newest.into_values().collect());
    match ranges_tile_the_keyspace::check(standing) {
        Ok(()) => findings.untiled = None,
        Err(why) => {
            let since = *findings.untiled.get_or_insert(system::now());
            if system::now() >= since + UNTILED_MAX {
                trace.violation(format_args!("for {UNTILED_MAX:?}: {why}"));
            }
        }
    }
}

/// Ranges that were not taken over: the first key of the others is in one that is newer (rule L5).
fn without_ended(ranges: Vec<pb::RangeDescriptor>) -> Vec<pb::RangeDescriptor> {
    let has = |range: &pb::RangeDescriptor, key: &[u8]| {
        range.start <= key && (range.end.is_empty() || key < &range.end[..])
    };
    let ended = |range: &pb::RangeDescriptor| {
        let newer = |other: &&pb::RangeDescriptor| version(other) > version(range);
        ranges.iter().filter(newer).any(|other| has(other, &range.start))
    };
    ranges.iter().filter(|range| !ended(range)).cloned().collect()
}

fn version(descriptor: &pb::RangeDescriptor) -> u64 {
    descriptor.epoch.map_or(0, |epoch| epoch.version)
}

/// Records the state of every replica, to help diagnose a violation.
pub fn describe(machines: &[Arc<Machine>], trace: &Trace) {
    for up in machines.iter().filter_map(|machine| machine.up()) {
        for replica in up.node.ranges().replicas() {
            let state = replica.state();
            let range = state.descriptor.unwrap_or_default();
            let nodes: Vec<u64> = range.replicas.iter().map(|r| r.node_id).collect();
            trace.event(format_args!(
                "m{} has {}: {} to {}, {:?}, on {nodes:?}, applied {}{}{}{}",
                up.life.machine,
                replica.range,
                Pretty(&range.start),
                Pretty(&range.end),
                range.epoch.unwrap_or_default(),
                state.applied_index,
                if replica.serves() { ", serves" } else { "" },
                if state.frozen.is_some() { ", has stopped" } else { "" },
                if state.taking.is_some() { ", takes another over" } else { "" },
            ));
        }
    }
}

/// The ranges that are led now.
pub fn led(machines: &[Arc<Machine>]) -> Vec<pb::RangeDescriptor> {
    let ups = machines.iter().filter_map(|machine| machine.up());
    let replicas = ups.flat_map(|up| up.node.ranges().replicas());
    replicas.filter(|replica| replica.serves()).map(|replica| replica.descriptor()).collect()
}

/// Whether every key is in a range that is led now.
pub fn all_led(machines: &[Arc<Machine>]) -> bool {
    ranges_tile_the_keyspace::check(led(machines)).is_ok()
}

/// Whether every replica of a range that is led has applied the same entry.
pub fn at_rest(machines: &[Arc<Machine>]) -> bool {
    led(machines).iter().all(|range| {
        let has = |machine: &&Arc<Machine>| {
            range.replicas.iter().any(|replica| replica.node_id == machine.number as u64)
        };
        let applied = machines.iter().filter(has).map(|machine| {
            let replica =
                machine.up()?.node.ranges().replica(quorate_proto::RangeId(range.range_id));
            Some(replica?.state().applied_index)
        });
        let applied: Vec<_> = applied.collect();
        applied.iter().all(|index| index.is_some() && *index == applied[0])
    })
}

/// Whether replicas at the same entry hold the same rows.
///
/// # Errors
/// Which do not.
pub fn agree(machines: &[Arc<Machine>]) -> Result<(), String> {
    let mut contents = Vec::new();
    for machine in machines {
        let Some(up) = machine.up() else { continue };
        let ranges = up.node.ranges();
        let snapshot = ranges.engine.snapshot();
        for replica in ranges.replicas() {
            let state = replica.state();
            let descriptor = state.descriptor.clone().unwrap_or_default();
            let span = KeySpan::new(descriptor.start, descriptor.end);
            let safe_point = quorate_proto::Timestamp(state.safe_point);
            let at = (machine.number, replica.range.0, state.applied_index, safe_point);
            let content = replicas_agree::content(&*snapshot, &span, at);
            contents.push(content.map_err(|e| e.to_string())?);
        }
    }
    replicas_agree::check(&contents)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_that_was_taken_over_does_not_count() {
        let range = |id, start: &'static str, end: &'static str, version| pb::RangeDescriptor {
            range_id: id,
            start: start.into(),
            end: end.into(),
            epoch: Some(pb::Epoch { conf: 1, version }),
            ..pb::RangeDescriptor::default()
        };
        let ids = |ranges| {
            let ids = without_ended(ranges).into_iter().map(|range| range.range_id);
            ids.collect::<Vec<_>>()
        };
        let split = vec![range(2, "", "m", 5), range(3, "m", "", 5)];
        assert_eq!(ids(split), [2, 3]);
        let merged = vec![range(2, "", "", 7), range(3, "m", "", 6)];
        assert_eq!(ids(merged), [2]);
        let split_again = vec![range(2, "", "k", 8), range(3, "m", "", 6), range(4, "k", "", 8)];
        assert_eq!(ids(split_again), [2, 4]);
    }
}
