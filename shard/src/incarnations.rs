//! Node incarnations (rule N1): the starts of this data folder, how far each got, and what this
//! node knows of the incarnations of its peers. A folder that lacks progress that a peer has seen
//! is an older copy.
//!
//! Synced appends to the Raft log are numbered, and every frame of Raft traffic carries the last
//! durable number. So a peer that received an acknowledgement knows how far the folder got.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use quorate_proto::{NodeId, pb};
use quorate_txn::injected_bugs::Bug;

use crate::log::{LogBatch, LogError, LogStore};

const OWN_KEY: &[u8] = b"node/lives";
const BATCHES_PREFIX: &[u8] = b"node/batches/";
const PEERS_PREFIX: &[u8] = b"node/heard/";
const BANNED_KEY: &[u8] = b"node/banned";

/// The number of incarnations that a folder remembers. Earlier ones got no further than the oldest
/// of these.
const INCARNATIONS_MAX: usize = 64;

/// Why the incarnations that a node reports are rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Missing {
    /// The node lacks all or part of a known incarnation: its folder is an older copy.
    Later,
    /// The report comes from an earlier incarnation of a node that now has a later one.
    Replaced,
    /// A recovery has gone on without the node (rule U1).
    Lost,
}

/// A node's own incarnations, and those that it has seen of its peers.
///
/// # Invariants
/// * Every own incarnation that was reported is durable, and got as far as it states.
/// * The known progress of a peer only grows, or continues in an incarnation that contains it.
#[derive(Debug)]
pub struct Incarnations {
    /// Oldest first. The last one is the current incarnation, with the number at which it began.
    own_lives: Vec<pb::FolderLife>,
    numbered: AtomicU64,
    durable: AtomicU64,
    peers: Mutex<BTreeMap<NodeId, Peer>>,
    banned: parking_lot::RwLock<BTreeSet<u64>>,
}

#[derive(Debug, Clone, Default)]
struct Peer {
    lives: Vec<pb::FolderLife>,
    unsaved: bool,
}

impl Incarnations {
    /// Begins a new incarnation of the folder and persists it. `nonce` is drawn anew each time.
    ///
    /// # Errors
    /// [`LogError`].
    pub fn begin(log: &dyn LogStore, nonce: u64) -> Result<Self, LogError> {
        let lives = |bytes: Bytes| {
            let decoded = pb::FolderLives::decode(bytes);
            decoded
                .map(|reported| reported.lives)
                .map_err(|e| LogError::Damaged(format!("lives: {e}")))
        };
        let mut own_lives = log.meta(OWN_KEY).map(lives).transpose()?.unwrap_or_default();
        let reached = reached(log);
        if let Some(last) = own_lives.last_mut() {
            last.batches = last.batches.max(reached);
        }
        own_lives.push(pb::FolderLife { nonce, batches: reached });
        own_lives.drain(..own_lives.len().saturating_sub(INCARNATIONS_MAX));
        let mut peers = BTreeMap::new();
        for (key, value) in log.meta_with_prefix(PEERS_PREFIX) {
            if let Some(node) = key.get(PEERS_PREFIX.len()..).and_then(|id| id.try_into().ok()) {
                let node = NodeId(u64::from_be_bytes(node));
                peers.insert(node, Peer { lives: lives(value)?, unsaved: false });
            }
        }
        let mut batch = LogBatch::new();
        let reported = pb::FolderLives { lives: own_lives.clone(), ..pb::FolderLives::default() };
        batch.put_meta(OWN_KEY, reported.encode_to_vec());
        log.append(&mut batch)?;
        let (numbered, durable) = (AtomicU64::new(reached), AtomicU64::new(reached));
        let banned = pb::Ids::decode(log.meta(BANNED_KEY).unwrap_or_default());
        let banned = banned.map_err(|e| LogError::Damaged(format!("banned nodes: {e}")))?;
        let banned = BTreeSet::from_iter(banned.ids).into();
        Ok(Self { own_lives, numbered, durable, peers: Mutex::new(peers), banned })
    }

    /// Refuses these nodes from now on, also after a restart (rule U1).
    ///
    /// # Errors
    /// [`LogError`].
    pub fn ban(&self, log: &dyn LogStore, nodes: &[u64]) -> Result<(), LogError> {
        self.banned.write().extend(nodes);
        let mut batch = LogBatch::new();
        batch.put_meta(BANNED_KEY, pb::Ids { ids: self.banned() }.encode_to_vec());
        log.append(&mut batch)
    }

    /// The nodes that recoveries have declared lost.
    pub fn banned(&self) -> Vec<u64> {
        self.banned.read().iter().copied().collect()
    }

    /// Whether a recovery has declared the node lost.
    pub fn is_banned(&self, node: NodeId) -> bool {
        self.banned.read().contains(&node.0) && !Bug::LostNodeLetIn.is_injected()
    }

    /// Numbers a batch that is about to be appended by one of the writers, each of which appends
    /// one after the other.
    pub fn number(&self, batch: &mut LogBatch, writer: usize) -> u64 {
        let number = self.numbered.fetch_add(1, Ordering::SeqCst) + 1;
        let key = [BATCHES_PREFIX, &(writer as u64).to_be_bytes()].concat();
        batch.put_meta(key, number.to_be_bytes().to_vec());
        number
    }

    /// Records that the batch with this number was appended and synced.
    pub fn synced(&self, number: u64) {
        self.durable.fetch_max(number, Ordering::SeqCst);
    }

    /// The current incarnation, with its progress so far.
    pub fn current(&self) -> pb::FolderLife {
        let life = self.own_lives.last().copied().unwrap_or_default();
        pb::FolderLife { batches: self.durable.load(Ordering::SeqCst), ..life }
    }

    /// All incarnations, to be reported to peers.
    pub fn all(&self) -> Vec<pb::FolderLife> {
        let mut all = self.own_lives.clone();
        all.pop();
        all.push(self.current());
        all
    }

    /// Records the incarnations that a peer reports. A report with `only_asks` is checked but not
    /// recorded.
    ///
    /// # Errors
    /// The report contradicts what is known of the node, so its messages must be ignored.
    pub fn observe(&self, node: NodeId, reported: &pb::FolderLives) -> Result<(), Missing> {
        if self.is_banned(node) {
            return Err(Missing::Lost);
        }
        let (reported, only_asks) = (&reported.lives, reported.only_asks);
        let Some(current) = reported.last() else { return Ok(()) };
        let mut peers = self.peers.lock();
        let known = peers.entry(node).or_default();
        let (last, earlier) = match known.lives.split_last() {
            Some((last, earlier)) => (*last, earlier),
            None => (pb::FolderLife::default(), &[][..]),
        };
        if last.nonce == current.nonce {
            return Ok(());
        }
        if earlier.iter().any(|life| life.nonce == current.nonce) {
            return Err(Missing::Replaced);
        }
        if !contains(reported, last) && !Bug::OlderCopyLetIn.is_injected() {
            return Err(Missing::Later);
        }
        if !only_asks {
            *known = Peer { lives: reported.clone(), unsaved: true };
        }
        Ok(())
    }

    /// Records the progress in a frame from a node, and returns whether to accept the frame. A new
    /// incarnation must be reported to this node before its frames reach the replicas.
    pub fn observe_frame(&self, node: NodeId, life: Option<pb::FolderLife>) -> bool {
        if self.is_banned(node) {
            return false;
        }
        let Some(life) = life else { return true };
        let mut peers = self.peers.lock();
        let Some(known) = peers.get_mut(&node) else { return true };
        match known.lives.last_mut().filter(|last| last.nonce == life.nonce) {
            Some(last) if last.batches < life.batches => {
                last.batches = life.batches;
                known.unsaved = true;
                true
            }
            known => known.is_some(),
        }
    }

    /// The last append number seen from a node.
    pub fn progress_of(&self, node: NodeId) -> u64 {
        let peers = self.peers.lock();
        peers.get(&node).and_then(|peer| peer.lives.last()).map_or(0, |last| last.batches)
    }

    /// Whether the node reports another incarnation than the known one.
    pub fn is_new(&self, node: NodeId, reported: &[pb::FolderLife]) -> bool {
        let peers = self.peers.lock();
        let known = peers.get(&node).and_then(|peer| peer.lives.last());
        known.is_some_and(|known| reported.last().is_some_and(|life| life.nonce != known.nonce))
    }

    /// Adds to the batch what was observed since the last call.
    pub fn save(&self, batch: &mut LogBatch) {
        for (node, peer) in self.peers.lock().iter_mut().filter(|(_, peer)| peer.unsaved) {
            let key = [PEERS_PREFIX, &node.0.to_be_bytes()].concat();
            let lives = pb::FolderLives { lives: peer.lives.clone(), ..Default::default() };
            batch.put_meta(key, lives.encode_to_vec());
            peer.unsaved = false;
        }
    }
}

/// The number of the last synced append.
pub fn reached(log: &dyn LogStore) -> u64 {
    let numbers = log.meta_with_prefix(BATCHES_PREFIX).into_iter();
    let numbers = numbers.filter_map(|(_, number)| number[..].try_into().ok());
    numbers.map(u64::from_be_bytes).max().unwrap_or_default()
}

/// Whether a folder with these incarnations contains all its known progress.
fn contains(reported: &[pb::FolderLife], known: pb::FolderLife) -> bool {
    if known.nonce == 0 {
        return true;
    }
    match reported.iter().find(|life| life.nonce == known.nonce) {
        Some(life) => life.batches >= known.batches,
        // The folder has forgotten that incarnation if it has had this many since.
        None => {
            reported.len() == INCARNATIONS_MAX
                && reported.first().is_some_and(|l| known.batches <= l.batches)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::MemLog;

    const NODE: NodeId = NodeId(3);

    fn append(lives: &Incarnations, log: &MemLog, writer: usize) {
        let mut batch = LogBatch::new();
        let number = lives.number(&mut batch, writer);
        log.append(&mut batch).expect("in memory");
        lives.synced(number);
    }

    fn witness() -> Incarnations {
        Incarnations::begin(&MemLog::new(), 99).expect("in memory")
    }

    fn reported(lives: &Incarnations) -> pb::FolderLives {
        pb::FolderLives { lives: lives.all(), ..pb::FolderLives::default() }
    }

    #[test]
    fn a_folder_goes_on_where_it_ended() {
        let log = MemLog::new();
        let first = Incarnations::begin(&log, 1).expect("in memory");
        let peer = witness();
        assert_eq!(peer.observe(NODE, &reported(&first)), Ok(()));
        append(&first, &log, 0);
        append(&first, &log, 1);
        assert!(peer.observe_frame(NODE, Some(first.current())));
        log.crash();
        let second = Incarnations::begin(&log, 2).expect("in memory");
        let ends: Vec<_> = second.all().iter().map(|life| (life.nonce, life.batches)).collect();
        assert_eq!(ends, [(1, 2), (2, 2)]);
        assert!(!peer.observe_frame(NODE, Some(second.current())));
        assert_eq!(peer.observe(NODE, &reported(&second)), Ok(()));
        assert!(peer.observe_frame(NODE, Some(second.current())));
        // A delayed frame, or one from a process that was presumed dead.
        assert!(!peer.observe_frame(NODE, Some(first.current())));
        assert_eq!(peer.observe(NODE, &reported(&first)), Err(Missing::Replaced));
    }

    #[test]
    fn a_peer_that_knows_a_later_incarnation_detects_an_older_copy() {
        let log = MemLog::new();
        let first = Incarnations::begin(&log, 1).expect("in memory");
        append(&first, &log, 0);
        let copy = log.after_crash();
        let (peer, knows_less) = (witness(), witness());
        assert_eq!(knows_less.observe(NODE, &reported(&first)), Ok(()));
        append(&first, &log, 0);
        assert_eq!(peer.observe(NODE, &reported(&first)), Ok(()));
        let restored = Incarnations::begin(&copy, 2).expect("in memory");
        assert_eq!(peer.observe(NODE, &reported(&restored)), Err(Missing::Later));
        assert_eq!(knows_less.observe(NODE, &reported(&restored)), Ok(()));
        // The copy stays rejected however far it gets by itself.
        for _ in 0..9 {
            append(&restored, &copy, 0);
        }
        assert_eq!(peer.observe(NODE, &reported(&restored)), Err(Missing::Later));
        // The original folder does not continue the copy either.
        let second = Incarnations::begin(&log, 3).expect("in memory");
        assert_eq!(peer.observe(NODE, &reported(&second)), Ok(()));
        assert_eq!(knows_less.observe(NODE, &reported(&second)), Err(Missing::Later));
    }

    /// The witness may have missed the last incarnation of the true folder.
    #[test]
    fn a_copy_that_only_asked_does_not_shut_the_true_folder_out() {
        let log = MemLog::new();
        let first = Incarnations::begin(&log, 1).expect("in memory");
        append(&first, &log, 0);
        let (peer, copy) = (witness(), log.after_crash());
        assert_eq!(peer.observe(NODE, &reported(&first)), Ok(()));
        let second = Incarnations::begin(&log, 2).expect("in memory");
        append(&second, &log, 0);
        let restored = Incarnations::begin(&copy, 3).expect("in memory");
        let asks = |lives| pb::FolderLives { only_asks: true, ..reported(lives) };
        assert_eq!(peer.observe(NODE, &asks(&restored)), Ok(()));
        assert_eq!(peer.observe(NODE, &asks(&second)), Ok(()));
        // The first incarnation that participates does shut the other out.
        assert_eq!(peer.observe(NODE, &reported(&restored)), Ok(()));
        assert_eq!(peer.observe(NODE, &asks(&second)), Err(Missing::Later));
    }

    #[test]
    fn peer_incarnations_survive_a_crash() {
        let (log, second_log) = (MemLog::new(), MemLog::new());
        let other = Incarnations::begin(&log, 1).expect("in memory");
        let copy = log.after_crash();
        append(&other, &log, 0);
        let peer = Incarnations::begin(&second_log, 99).expect("in memory");
        assert_eq!(peer.observe(NODE, &reported(&other)), Ok(()));
        let mut batch = LogBatch::new();
        peer.save(&mut batch);
        second_log.append(&mut batch).expect("in memory");
        peer.save(&mut batch);
        assert!(batch.is_empty(), "nothing is new");
        second_log.crash();
        let peer = Incarnations::begin(&second_log, 100).expect("in memory");
        let restored = Incarnations::begin(&copy, 2).expect("in memory");
        assert_eq!(peer.observe(NODE, &reported(&restored)), Err(Missing::Later));
    }

    #[test]
    fn lives_long_ago_are_taken_for_ended() {
        let log = MemLog::new();
        let first = Incarnations::begin(&log, 1000).expect("in memory");
        append(&first, &log, 0);
        let peer = witness();
        assert_eq!(peer.observe(NODE, &reported(&first)), Ok(()));
        let mut last = first;
        for nonce in 1..=200 {
            last = Incarnations::begin(&log, nonce).expect("in memory");
            append(&last, &log, 0);
        }
        assert_eq!(last.all().len(), INCARNATIONS_MAX);
        assert_eq!(peer.observe(NODE, &reported(&last)), Ok(()));
        // A report without incarnations contradicts nothing.
        assert_eq!(peer.observe(NODE, &pb::FolderLives::default()), Ok(()));
        assert!(peer.observe_frame(NODE, None));
    }
}
