//! The reserve of rule S5: raft-engine panics and RocksDB stops when the disk is full, so a node
//! refuses writes while there is still room for its log, flushes, compactions and deletes.
//!
//! [`DiskGuard`] watches this node's disk. [`DiskView`] holds what a leader knows of the disks of
//! all nodes, and decides what that means for a range.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use quorate_proto::{NodeId, pb};
use quorate_txn::keys::DB_START;

/// The least default reserve.
pub const RESERVE_BYTES_MIN: u64 = 1 << 30;
/// The default reserve is at least this part of the disk, in percent.
pub const RESERVE_PERCENT: u64 = 5;
/// Writes resume only when free space exceeds the reserve by this percentage of the reserve, so
/// that the state does not flip with each deleted row.
pub const RESUME_PERCENT: u64 = 10;
/// A follower accepts no entries once only this percentage of the reserve is left.
const FLOOR_PERCENT: u64 = 25;
/// The upper limit of that floor, in bytes.
const FLOOR_BYTES_MAX: u64 = 256 << 20;
/// A flush writes each byte once, and a compaction once more before it frees the first copy.
pub(crate) const WRITTEN_TIMES: u64 = 2;

/// A node checks its disk again after this many bytes of writes.
const POLL_EVERY_BYTES: u64 = 1 << 20;

/// What a node needs to keep running. It stores nothing more below that.
pub fn floor_of(reserve: u64) -> u64 {
    (reserve / 100 * FLOOR_PERCENT).min(FLOOR_BYTES_MAX)
}

/// A disk's space, in bytes, as an unprivileged process may use it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Space {
    /// Free.
    pub free: u64,
    /// The whole disk.
    pub total: u64,
}

/// The source of free-space readings; tests and the simulator have their own.
pub trait FreeSpace: Send + Sync + fmt::Debug {
    /// The space now.
    ///
    /// # Errors
    /// An I/O error.
    fn space(&self) -> io::Result<Space>;
}

/// A disk whose free space a test or the simulator sets.
#[derive(Debug)]
pub struct SetSpace(AtomicU64);

impl SetSpace {
    /// The size of the disk. Its default reserve is [`RESERVE_BYTES_MIN`].
    pub const TOTAL_BYTES: u64 = 16 << 30;

    /// Sets the bytes that are free.
    pub fn set(&self, free: u64) {
        self.0.store(free, Ordering::Relaxed);
    }
}

impl Default for SetSpace {
    fn default() -> Self {
        Self(AtomicU64::new(Self::TOTAL_BYTES))
    }
}

impl FreeSpace for SetSpace {
    fn space(&self) -> io::Result<Space> {
        Ok(Space { free: self.0.load(Ordering::Relaxed), total: Self::TOTAL_BYTES })
    }
}

/// The file system a folder is on.
#[derive(Debug)]
pub struct FolderSpace(PathBuf);

impl FolderSpace {
    /// The file system of this folder.
    pub fn new(dir: &Path) -> Self {
        Self(dir.to_owned())
    }
}

impl FreeSpace for FolderSpace {
    fn space(&self) -> io::Result<Space> {
        let stat = rustix::fs::statvfs(&self.0)?;
        Ok(Space {
            free: stat.f_bavail.saturating_mul(stat.f_frsize),
            total: stat.f_blocks.saturating_mul(stat.f_frsize),
        })
    }
}

/// How much stays free.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reserve {
    /// The larger of [`RESERVE_BYTES_MIN`] and [`RESERVE_PERCENT`].
    Default,
    /// A fixed number of bytes.
    Bytes(u64),
    /// A ballast file that occupies the reserve, so that other programs cannot use it up. The file
    /// is deleted when the rest of the disk is full.
    Ballast {
        /// The file.
        path: PathBuf,
        /// The file's length.
        bytes: u64,
    },
}

/// Whether writes are accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskState {
    /// Writes are accepted.
    Ok,
    /// Write proposals are refused with `53100`; reads, small deletes, changes of the catalog,
    /// flushes and compactions continue.
    ReserveReached {
        /// Free bytes at the last poll.
        free: u64,
        /// Bytes that must stay free.
        reserve: u64,
    },
}

impl DiskState {
    /// The state of this node's disk as a message; `None` while there is room.
    pub fn shortage(self, node: NodeId) -> Option<pb::DiskFull> {
        match self {
            Self::Ok => None,
            Self::ReserveReached { free, reserve } => {
                Some(pb::DiskFull { free, reserve, node_id: node.0 })
            }
        }
    }
}

/// The disks of this node and of the nodes that answer its pings.
#[derive(Debug, Clone, Default)]
pub struct DiskView {
    /// Nodes below their reserve.
    pub full: BTreeMap<NodeId, pb::DiskFull>,
    /// Nodes above their reserve.
    pub with_room: BTreeSet<NodeId>,
    /// What each disk has left.
    pub rooms: BTreeMap<NodeId, pb::DiskRoom>,
    /// The least that one of them has above its reserve.
    pub headroom: u64,
}

impl DiskView {
    /// Whether the voters with room can commit without the others.
    fn has_majority_with_room(&self, range: &pb::RangeDescriptor) -> bool {
        range.is_majority(|replica| self.with_room.contains(&NodeId(replica.node_id)))
    }

    /// A full disk that the range needs for a majority. The leader then admits only deletes.
    pub fn blocking(&self, range: &pb::RangeDescriptor) -> Option<pb::DiskFull> {
        let full = range.voters().find_map(|replica| self.full.get(&NodeId(replica.node_id)))?;
        (!self.has_majority_with_room(range)).then_some(*full)
    }

    /// Whether the leader sends this node no entries. The meta range is small, and every node
    /// routes by its own replica, so that one is always replicated.
    pub fn withholds_from(&self, node: NodeId, range: &pb::RangeDescriptor) -> bool {
        self.full.contains_key(&node)
            && range.start.as_ref() >= DB_START
            && self.has_majority_with_room(range)
    }

    /// Whether a full node gets the snapshot of a range with so many bytes: the range depends on
    /// that voter, and the snapshot fits into the reserves.
    pub fn sends_into_reserve(&self, to: NodeId, range: &pb::RangeDescriptor, bytes: u64) -> bool {
        let mut rooms = range.voters().filter_map(|voter| self.rooms.get(&NodeId(voter.node_id)));
        range.voters().any(|voter| voter.node_id == to.0)
            && !self.withholds_from(to, range)
            && rooms.all(|room| room.free > floor_of(room.reserve) / 2 * 3 + WRITTEN_TIMES * bytes)
    }
}

impl fmt::Display for DiskState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ok => f.write_str("ok"),
            Self::ReserveReached { free, reserve } => {
                write!(f, "the data disk has {free} bytes left and {reserve} are kept in reserve")
            }
        }
    }
}

/// Watches one disk.
///
/// # Invariants
/// * The ballast is on the disk exactly while the state is `Ok` (as far as the disk had room).
#[derive(Debug)]
pub struct DiskGuard {
    source: Arc<dyn FreeSpace>,
    reserve: Reserve,
    /// Never locked during a call to the disk.
    inner: Mutex<Inner>,
    /// Whether the ballast is on the disk. Locked during a poll.
    ballast_held: Mutex<bool>,
    /// Bytes of writes since they last caused a poll.
    unpolled_bytes: AtomicU64,
}

#[derive(Debug)]
struct Inner {
    state: DiskState,
    room: pb::DiskRoom,
    /// The effect of the entries accepted below the reserve, in this period and the one before.
    accepted: [u64; 2],
}

impl DiskGuard {
    /// Polls the disk for the first time and sets up the ballast.
    ///
    /// # Errors
    /// An I/O error.
    pub fn new(source: Arc<dyn FreeSpace>, reserve: Reserve) -> io::Result<Self> {
        let ballast_held = match &reserve {
            Reserve::Ballast { path, bytes } => {
                fs::metadata(path).is_ok_and(|file| file.len() == *bytes)
            }
            Reserve::Default | Reserve::Bytes(_) => false,
        };
        let room = pb::DiskRoom::default();
        let inner = Mutex::new(Inner { state: DiskState::Ok, room, accepted: [0; 2] });
        let ballast_held = Mutex::new(ballast_held);
        let guard =
            Self { source, reserve, inner, ballast_held, unpolled_bytes: AtomicU64::new(0) };
        guard.poll()?;
        Ok(guard)
    }

    /// The state at the last poll; cheap.
    pub fn state(&self) -> DiskState {
        self.inner.lock().state
    }

    /// The space at the last poll, less some bytes that are still to be written.
    pub fn room(&self, unwritten: u64) -> pb::DiskRoom {
        let room = self.inner.lock().room;
        pb::DiskRoom { free: room.free.saturating_sub(unwritten), ..room }
    }

    /// Polls the disk. Call it about once a second and after a flush.
    ///
    /// # Errors
    /// An I/O error; the state is unchanged.
    pub fn poll(&self) -> io::Result<DiskState> {
        let mut ballast_held = self.ballast_held.lock();
        let space = self.source.space()?;
        let reserve = self.reserve_bytes(space);
        // The ballast's bytes count as free.
        let held = if *ballast_held { reserve } else { 0 };
        let free = match self.reserve {
            Reserve::Ballast { .. } => space.free.saturating_add(held),
            Reserve::Default | Reserve::Bytes(_) => space.free,
        };
        let resume_above = reserve.saturating_add(reserve / 100 * RESUME_PERCENT);
        let enough = match self.state() {
            DiskState::Ok => free > reserve,
            DiskState::ReserveReached { .. } => free > resume_above,
        };
        let state =
            if enough { DiskState::Ok } else { DiskState::ReserveReached { free, reserve } };
        let mut inner = self.inner.lock();
        inner.state = state;
        inner.room = pb::DiskRoom { free, reserve };
        drop(inner);
        self.set_ballast(&mut ballast_held, enough)?;
        Ok(state)
    }

    /// The state for a write of `bytes` bytes. Polls when enough bytes have added up: fast writers
    /// could use up a small reserve between two periodic polls.
    pub fn state_before_writing(&self, bytes: u64) -> DiskState {
        if self.unpolled_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes >= POLL_EVERY_BYTES {
            self.unpolled_bytes.store(0, Ordering::Relaxed);
            // The periodic poll logs errors. In place, because a task that changes threads for
            // each megabyte fills the heap of every one.
            let _ = self.poll();
        }
        self.state()
    }

    /// Whether a follower has room for `bytes` bytes of entries. Leaders usually stop sending
    /// earlier. This check covers the time until they know, and a follower that catches up.
    /// `unflushed` returns the bytes that the next flush will write.
    ///
    /// Entries are applied later, so their effect stays charged for one or two periods.
    pub fn accepts_entries(&self, bytes: u64, unflushed: impl FnOnce() -> u64) -> bool {
        let DiskState::ReserveReached { free, reserve } = self.state_before_writing(bytes) else {
            return true;
        };
        let needed = floor_of(reserve) + unflushed() + bytes;
        let accepted = &mut self.inner.lock().accepted;
        let fits = free > needed + accepted[0] + accepted[1];
        accepted[0] += if fits { WRITTEN_TIMES * bytes } else { 0 };
        fits
    }

    /// Begins the next period of [`Self::accepts_entries`]. Call it about once a second.
    pub fn begin_period(&self) {
        let accepted = &mut self.inner.lock().accepted;
        *accepted = [0, accepted[0]];
    }

    fn reserve_bytes(&self, space: Space) -> u64 {
        match &self.reserve {
            Reserve::Default => RESERVE_BYTES_MIN.max(space.total / 100 * RESERVE_PERCENT),
            Reserve::Bytes(bytes) | Reserve::Ballast { bytes, .. } => *bytes,
        }
    }

    fn set_ballast(&self, is_held: &mut bool, hold: bool) -> io::Result<()> {
        let Reserve::Ballast { path, bytes } = &self.reserve else {
            return Ok(());
        };
        if hold && !*is_held {
            write_ballast(path, *bytes)?;
            *is_held = true;
        } else if !hold && *is_held {
            fs::remove_file(path)?;
            *is_held = false;
        }
        Ok(())
    }
}

/// Makes a file whose blocks are allocated, not a sparse one.
fn write_ballast(path: &Path, bytes: u64) -> io::Result<()> {
    let file = fs::File::create(path)?;
    let allocated = rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, bytes);
    if let Err(error) = allocated {
        // A partial file would be taken for the whole reserve later.
        drop(file);
        fs::remove_file(path)?;
        return Err(error.into());
    }
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_voter_gets_a_snapshot_only_if_its_range_needs_it() {
        let voter = |node_id| pb::Replica { node_id, ..Default::default() };
        let range = pb::RangeDescriptor {
            start: bytes::Bytes::from_static(DB_START),
            replicas: (1..=3).map(voter).collect(),
            ..Default::default()
        };
        let (full, free, reserve) = (NodeId(3), 900, 1_000);
        let mut view = DiskView {
            full: [(full, pb::DiskFull { free, reserve, node_id: full.0 })].into(),
            with_room: [NodeId(1), NodeId(2)].into(),
            rooms: [(full, pb::DiskRoom { free, reserve })].into(),
            headroom: 0,
        };
        assert!(!view.sends_into_reserve(full, &range, 100));
        view.with_room.remove(&NodeId(2));
        assert!(view.sends_into_reserve(full, &range, 100));
        assert!(!view.sends_into_reserve(full, &range, 300));
    }

    #[derive(Debug, Default)]
    struct FakeSpace(Mutex<Space>);

    impl FakeSpace {
        fn set(&self, free: u64) {
            *self.0.lock() = Space { free, total: 1000 << 30 };
        }
    }

    impl FreeSpace for FakeSpace {
        fn space(&self) -> io::Result<Space> {
            Ok(*self.0.lock())
        }
    }

    #[test]
    fn default_reserve_is_the_larger_of_a_gibibyte_and_five_percent() {
        let source = Arc::new(FakeSpace::default());
        source.set(51 << 30);
        let guard = DiskGuard::new(source.clone(), Reserve::Default).expect("fake");
        assert_eq!(guard.state(), DiskState::Ok);
        source.set(49 << 30);
        assert_eq!(guard.state(), DiskState::Ok, "the state is of the last look");
        let reached = guard.poll().expect("fake");
        assert!(matches!(reached, DiskState::ReserveReached { free, .. } if free == 49 << 30));
        *source.0.lock() = Space { free: 1 << 29, total: 10 << 30 };
        let small = DiskGuard::new(source, Reserve::Default).expect("fake");
        let want = DiskState::ReserveReached { free: 1 << 29, reserve: 1 << 30 };
        assert_eq!(small.state(), want);
    }

    #[test]
    fn writes_are_taken_again_only_well_above_the_reserve() {
        let source = Arc::new(FakeSpace::default());
        source.set(1000);
        let guard = DiskGuard::new(source.clone(), Reserve::Bytes(1000)).expect("fake");
        assert_ne!(guard.state(), DiskState::Ok);
        source.set(1050);
        assert_ne!(guard.poll().expect("fake"), DiskState::Ok);
        source.set(1101);
        assert_eq!(guard.poll().expect("fake"), DiskState::Ok);
        source.set(1050);
        assert_eq!(guard.poll().expect("fake"), DiskState::Ok);
    }

    #[test]
    fn ballast_is_given_back_when_the_rest_is_full_and_taken_again() {
        let dir = tempfile::tempdir().expect("a temporary folder");
        let path = dir.path().join("ballast");
        let source = Arc::new(FakeSpace::default());
        source.set(1 << 20);
        let reserve = Reserve::Ballast { path: path.clone(), bytes: 1 << 16 };
        let guard = DiskGuard::new(source.clone(), reserve).expect("fake");
        assert_eq!(fs::metadata(&path).expect("made").len(), 1 << 16);
        source.set(0);
        assert_ne!(guard.poll().expect("fake"), DiskState::Ok);
        assert!(!path.exists());
        // Freeing the ballast's own blocks does not end the shortage.
        source.set(1 << 16);
        assert_ne!(guard.poll().expect("fake"), DiskState::Ok);
        source.set(1 << 17);
        assert_eq!(guard.poll().expect("fake"), DiskState::Ok);
        assert!(path.exists());
    }

    #[test]
    fn a_follower_keeps_room_for_its_next_flush() {
        let source = Arc::new(SetSpace::default());
        let guard = DiskGuard::new(source.clone(), Reserve::Bytes(100 << 20)).expect("fake");
        source.set(10 << 20);
        assert!(!guard.accepts_entries(POLL_EVERY_BYTES, || 0), "large entries cause a poll");
        source.set(50 << 20);
        assert!(guard.accepts_entries(POLL_EVERY_BYTES, || 0));
        assert!(!guard.accepts_entries(1, || 30 << 20));
    }

    #[test]
    fn a_follower_that_catches_up_counts_the_entries_that_it_has_not_applied() {
        let source = Arc::new(SetSpace::default());
        source.set(46 << 20);
        let guard = DiskGuard::new(source, Reserve::Bytes(100 << 20)).unwrap();
        let burst = || (0..100).filter(|_| guard.accepts_entries(1 << 20, || 0)).count();
        assert_eq!(burst(), 10, "twice their size fits above the floor");
        guard.begin_period();
        assert_eq!(burst(), 0);
        guard.begin_period();
        assert_eq!(burst(), 10);
    }

    #[test]
    fn a_full_follower_is_left_out_unless_the_range_needs_it() {
        let role = pb::ReplicaRole::Voter as i32;
        let replicas = (1..=3).map(|id| pb::Replica { node_id: id, peer_id: id, role }).collect();
        let range = pb::RangeDescriptor { start: DB_START.into(), replicas, ..Default::default() };
        let view = |full: &[u64], with_room: &[u64]| DiskView {
            full: full.iter().map(|node| (NodeId(*node), pb::DiskFull::default())).collect(),
            with_room: with_room.iter().copied().map(NodeId).collect(),
            ..DiskView::default()
        };
        let decided = |view: DiskView| {
            (view.blocking(&range).is_some(), view.withholds_from(NodeId(3), &range))
        };
        assert_eq!(decided(view(&[], &[1])), (false, false), "silence is not a full disk");
        assert_eq!(decided(view(&[3], &[1, 2])), (false, true));
        assert_eq!(decided(view(&[2, 3], &[1, 4])), (true, false));
        assert_eq!(decided(view(&[3], &[1])), (true, false), "node 2 is down");
        let meta = pb::RangeDescriptor { start: bytes::Bytes::new(), ..range.clone() };
        assert!(!view(&[3], &[1, 2]).withholds_from(NodeId(3), &meta));
    }

    #[test]
    fn folder_space_is_the_file_systems() {
        let dir = tempfile::tempdir().expect("a temporary folder");
        let space = FolderSpace::new(dir.path()).space().expect("it exists");
        assert!(space.free <= space.total && space.total > 0);
        assert!(FolderSpace::new(&dir.path().join("missing")).space().is_err());
    }
}
