//! Admits a write by its effect on the disks (rules S5 and S10): its own bytes, and the versions
//! that it moves to `history`.

use bytes::Bytes;
use quorate_proto::{NodeId, pb};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::{SYSTEM_TAG, SystemClass};

use super::charges::Place;
use super::errors;
use super::replica::{Ranges, Replica};
use crate::disk::WRITTEN_TIMES;
use crate::disk::{DiskGuard, DiskView, floor_of};
use crate::engine::Cf;

/// A write with a smaller effect is left to the reserve, and may change the system's keys below it.
const SMALL_BYTES: u64 = 1 << 20;

/// Disks with this much above their reserve survive any change of one range.
const ROOMY_BYTES: u64 = 8 << 30;

/// What a write is for. The earlier ones may use more of the reserve.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// A small change of the system's keys, such as the drop of a table.
    System,
    /// Rows are only deleted, notifications sent, or an advisory lock taken.
    Deletion,
    Growth,
}

impl Purpose {
    fn of(writes: &[pb::Write]) -> Self {
        let is_of_system = |write: &pb::Write| write.key.first() == Some(&SYSTEM_TAG);
        if !writes.iter().all(|write| write.delete || is_of_system(write))
            || bytes_of(writes.iter().filter(|write| !write.delete)) > SMALL_BYTES
        {
            return Self::Growth;
        }
        // Clients go on notifying and locking, and must leave the room that a drop needs.
        let puts = |write: &pb::Write, class: SystemClass| {
            !write.delete && write.key.starts_with(&[SYSTEM_TAG, class as u8])
        };
        let is_of_clients = writes.iter().all(|write| puts(write, SystemClass::Notifications))
            || writes.iter().any(|write| puts(write, SystemClass::AdvisoryGrants));
        match writes.iter().all(is_of_system) && !is_of_clients {
            true => Self::System,
            false => Self::Deletion,
        }
    }

    /// What must stay free after such a write.
    fn leaves(self, reserve: u64) -> u64 {
        match self {
            Self::System => floor_of(reserve),
            Self::Deletion => floor_of(reserve) / 2 * 3,
            Self::Growth => reserve,
        }
    }
}

fn bytes_of<'a>(writes: impl Iterator<Item = &'a pb::Write>) -> u64 {
    writes.map(|write| (write.key.len() + write.value.len()) as u64).sum()
}

/// Keeps a charge while its request is under way.
pub(super) struct Charged<'a>(&'a Ranges, Place);

impl<'a> Charged<'a> {
    fn new(node: &'a Ranges, place: Place, bytes: u64) -> Self {
        node.charges.begin_request(place.clone(), bytes);
        Self(node, place)
    }
}

impl Drop for Charged<'_> {
    fn drop(&mut self) {
        self.0.charges.end_request(self.1.clone());
        self.0.release_charge(&self.1);
    }
}

impl Ranges {
    /// Drops the charges of the locks that have been resolved, or have another leader.
    pub(crate) fn release_charges(&self) {
        self.charges.places().iter().for_each(|place| self.release_charge(place));
    }

    fn release_charge(&self, place: &Place) {
        let (range, key) = place;
        let is_locked = self.replica(*range).is_some_and(|replica| {
            replica.core.lock().leader.as_ref().is_some_and(|leader| match key.is_empty() {
                true => leader.has_parts(),
                false => leader.has_lock_at(key),
            })
        });
        if !is_locked {
            self.charges.release(place);
        }
    }
}

impl Replica {
    /// Rule S5: new rows need disks above their reserve.
    pub(super) fn check_room(&self, bytes: u64) -> Result<(), pb::RangeError> {
        let Some((disk, raft)) = self.node.disk.as_ref().zip(self.node.raft()) else {
            return Ok(());
        };
        let full = disk.state_before_writing(bytes).shortage(raft.node()).or_else(|| {
            let disks = raft.disks();
            if disks.full.is_empty() { None } else { disks.blocking(&self.descriptor()) }
        });
        full.map_or(Ok(()), |full| Err(errors::disk_full(full)))
    }

    /// Admits the writes of a commit or a prepare. The caller keeps the result until it is applied.
    pub(super) fn admit_to_disks(
        &self,
        writes: &[pb::Write],
        is_part: bool,
    ) -> Result<Vec<Charged<'_>>, pb::RangeError> {
        self.admit_effect(writes, is_part, false)
    }

    /// With `are_locked`, the values of the writes are in their locks.
    fn admit_effect(
        &self,
        writes: &[pb::Write],
        is_part: bool,
        are_locked: bool,
    ) -> Result<Vec<Charged<'_>>, pb::RangeError> {
        let (Some(disk), Some(raft), Some(first)) =
            (&self.node.disk, self.node.raft(), writes.first())
        else {
            return Ok(Vec::new());
        };
        let purpose = Purpose::of(writes);
        let bytes = bytes_of(writes.iter());
        if purpose == Purpose::Growth {
            self.check_room(bytes)?;
        }
        let disks = raft.disks();
        if disks.headroom > ROOMY_BYTES && !is_part {
            return Ok(Vec::new());
        }
        let locked = if are_locked { self.bytes_in(Cf::Locks, writes)? } else { 0 };
        let bytes = bytes + locked;
        // No write ends more than the whole range. While that bound is harmless, it spares the
        // look-ups.
        let bound = WRITTEN_TIMES * self.core.lock().state.bytes;
        let at_most = self.node.charges.total() + bound + WRITTEN_TIMES * bytes;
        let is_harmless = at_most < disks.headroom.min(ROOMY_BYTES) / 2;
        if is_harmless && !is_part {
            return Ok(Vec::new());
        }
        let mut charged = Vec::new();
        if is_harmless && writes.iter().any(|write| !write.must_be_absent) {
            charged.push(Charged::new(&self.node, (self.range, Bytes::new()), bound));
        }
        let replaced = if is_harmless { 0 } else { self.bytes_in(Cf::Latest, writes)? };
        let effect = WRITTEN_TIMES * (bytes + replaced);
        disk.state_before_writing(replaced + locked);
        let is_small = effect < SMALL_BYTES && !is_part;
        if is_small && purpose == Purpose::Growth {
            return Ok(charged);
        }
        // The charge outlives the request, which a slice would keep in memory.
        let place = (self.range, Bytes::copy_from_slice(&first.key));
        charged.push(Charged::new(&self.node, place, effect));
        let shortage = || {
            // A large transaction must not keep the table from being dropped.
            let is_cure = is_small && purpose == Purpose::System;
            let needed = if is_cure { effect } else { self.node.charges.total() };
            self.shortage((disk, &disks), purpose, needed)
        };
        if shortage().is_some() {
            self.node.release_charges();
            shortage().map_or(Ok(()), |full| Err(errors::disk_full(full)))?;
        }
        Ok(charged)
    }

    /// Admits the resolve that commits these keys. A prepared transaction may have waited for days,
    /// so the room that its locks had is gone, and they ask again.
    pub(super) fn admit_resolve(&self, keys: &[Bytes]) -> Result<Vec<Charged<'_>>, pb::RangeError> {
        let ending =
            |key: &Bytes| pb::Write { key: key.clone(), delete: true, ..Default::default() };
        let prepared = self.core.lock().leader.as_ref().map_or_else(Vec::new, |leader| {
            keys.iter().filter(|key| leader.has_prepared_lock_at(key)).map(ending).collect()
        });
        self.admit_effect(&prepared, false, true)
    }

    /// The size of the rows or locks that these writes end.
    fn bytes_in(&self, cf: Cf, writes: &[pb::Write]) -> Result<u64, pb::RangeError> {
        let rows = self.node.engine.snapshot();
        let mut bytes = 0;
        let weighs = !Bug::EffectsUnweighed.is_injected();
        for write in writes.iter().filter(|write| weighs && !write.must_be_absent) {
            let read = rows.read(cf, &write.key, &mut |row| bytes += row.len() as u64);
            read.map_err(|error| errors::unavailable(error.to_string()))?;
        }
        Ok(bytes)
    }

    /// A disk that lacks so many bytes, if it is the leader's or the range needs it for a majority.
    fn shortage(
        &self,
        (disk, disks): (&DiskGuard, &DiskView),
        purpose: Purpose,
        needed: u64,
    ) -> Option<pb::DiskFull> {
        let lack = |node: NodeId, pb::DiskRoom { free, reserve }: pb::DiskRoom| {
            let is_short = free.saturating_sub(needed) <= purpose.leaves(reserve);
            is_short.then_some(pb::DiskFull { free, reserve, node_id: node.0 })
        };
        let here = lack(self.node.id(), disk.room(self.node.engine.metrics().unflushed_bytes));
        let lack_of = |replica: &pb::Replica| {
            let node = Some(NodeId(replica.node_id)).filter(|node| *node != self.node.id())?;
            lack(node, *disks.rooms.get(&node)?)
        };
        let takes_it = |replica: &pb::Replica| {
            let node = NodeId(replica.node_id);
            let answers = disks.with_room.contains(&node) || disks.full.contains_key(&node);
            answers && lack_of(replica).is_none()
        };
        let range = self.descriptor();
        here.or_else(|| range.voters().find_map(lack_of).filter(|_| !range.is_majority(takes_it)))
    }
}
