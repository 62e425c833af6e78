//! [`Rounds`]: both sides of the short promise, which carries the leases of ranges (rule E4).

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use quorate_proto::epochs::Silence;
use quorate_proto::pb::liveness::Body;
use quorate_proto::{NodeId, pb};

use crate::config::{EPOCH_LEASE, LEASE, LEASE_WAIT, ROUND_INTERVAL};
use crate::injected_bugs::Bug;
use crate::long_leases;

/// What a node puts into a round.
#[derive(Debug, Clone, Copy, Default)]
pub struct Asking {
    /// The node's workers, disk and clock are sound. Otherwise it asks for no promise.
    pub is_well: bool,
    /// The epoch to renew, or 0.
    pub epoch: u64,
    /// The digest of the states that the node knows.
    pub digest: u64,
    /// The latest deadline of the epoch, as a timestamp (rule E8).
    pub admit_until: u64,
}

/// What has happened since the driver last asked.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct News {
    /// [`Rounds::changes`] has risen.
    pub has_changed: bool,
    /// A round should leave now.
    pub wants_round: bool,
}

#[derive(Debug, Default)]
struct Peer {
    /// The incarnation that has the promise; `None` until its first round.
    life: Option<u64>,
    support: u64,
    promised_at: Duration,
    has_expired: bool,
    /// The nodes that the peer has last listed as silent.
    misses: Vec<u64>,
    /// When the peer last answered over the direct link.
    answered_at: Option<Duration>,
    /// When it last answered in any way.
    reached_at: Option<Duration>,
    trust: Option<Trust>,
}

/// A peer's newest promise to this node.
#[derive(Debug, Clone, Copy)]
struct Trust {
    round: u64,
    support: u64,
    until: Duration,
}

fn is_recent(moment: Option<Duration>, span: Duration, now: Duration) -> bool {
    moment.is_some_and(|moment| now < moment + span)
}

/// The rounds that one incarnation of a node sends and answers.
///
/// # Invariants
/// * A promise expires no earlier than [`LEASE_WAIT`] after its round has arrived.
/// * A peer's support number changes only while its promise has expired. None is used twice.
/// * A promise is trusted for [`LEASE`] from the sending of its round.
#[derive(Debug)]
pub struct Rounds {
    node: NodeId,
    life: u64,
    peers: BTreeMap<NodeId, Peer>,
    last_support: u64,
    last_round: u64,
    /// The numbers of the recent rounds, and when each was sent.
    sent: VecDeque<(u64, Duration)>,
    next_round_at: Duration,
    looked_at: Duration,
    /// Until then, rounds that have waited during a stall of this node may still be unread.
    excused_until: Duration,
    /// No member runs a release without rounds.
    all_send_rounds: bool,
    changes: u64,
    news: News,
}

impl Rounds {
    /// The rounds of an incarnation, whose random nonce is `life`.
    pub fn new(node: NodeId, life: u64, now: Duration) -> Self {
        Self {
            node,
            life,
            peers: BTreeMap::new(),
            last_support: life >> 1,
            last_round: 0,
            sent: VecDeque::new(),
            next_round_at: now,
            looked_at: now,
            excused_until: Duration::ZERO,
            all_send_rounds: false,
            changes: 0,
            news: News::default(),
        }
    }

    fn peer(&mut self, node: NodeId) -> &mut Peer {
        self.peers.entry(node).or_insert_with(|| {
            self.last_support += 1;
            Peer { support: self.last_support, promised_at: self.looked_at, ..Peer::default() }
        })
    }

    fn note_change(&mut self) {
        self.changes += 1;
        self.news.has_changed = true;
    }

    /// The nonce of this incarnation.
    pub fn life(&self) -> u64 {
        self.life
    }

    /// Sends rounds to this node from now on.
    pub fn add_peer(&mut self, node: NodeId) {
        if node != self.node {
            self.peer(node);
        }
    }

    /// Adds all members, and forgets any other node once its promise has expired.
    pub fn set_members(&mut self, members: &[NodeId]) {
        members.iter().for_each(|node| self.add_peer(*node));
        let count = self.peers.len();
        self.peers.retain(|node, peer| !peer.has_expired || members.contains(node));
        if self.peers.len() < count {
            self.note_change();
        }
    }

    /// Records that every member's release sends rounds.
    pub fn expect_rounds_of_all(&mut self) {
        if !std::mem::replace(&mut self.all_send_rounds, true) {
            self.note_change();
        }
    }

    /// Rises with each change of silence, of a peer's report, or of a support number.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// Returns and forgets the news.
    pub fn take_news(&mut self) -> News {
        std::mem::take(&mut self.news)
    }

    // ------------------------------------------------------------ as a supporter

    /// The number under which a replica binds itself to a leader on that node.
    pub fn support_for(&mut self, peer: NodeId) -> u64 {
        self.peer(peer).support
    }

    /// Whether a binding under this number holds.
    pub fn is_promised(&self, peer: NodeId, support: u64) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.support == support && !peer.has_expired)
    }

    /// Ends all bindings to a peer, unless it still has the promise. Returns whether they ended.
    pub fn revoke(&mut self, peer: NodeId) -> bool {
        let Some(peer) = self.peers.get_mut(&peer) else { return true };
        if !peer.has_expired {
            return false;
        }
        self.last_support += 1;
        peer.support = self.last_support;
        self.note_change();
        true
    }

    /// Whether a peer must send rounds, and its promise has not expired.
    pub fn hears(&self, peer: NodeId) -> bool {
        self.all_send_rounds && self.peers.get(&peer).is_some_and(|peer| !peer.has_expired)
    }

    /// Whether the promise to a peer has expired. While a node may run a release without rounds, or
    /// go back to one, none is silent.
    pub fn is_silent(&self, peer: NodeId) -> bool {
        self.all_send_rounds && self.peers.get(&peer).is_some_and(|peer| peer.has_expired)
    }

    /// What a witness that is not silent itself has reported of a peer: whether it is silent there.
    fn report(&self, witness: NodeId, peer: NodeId) -> Option<bool> {
        let witness = self.peers.get(&witness).filter(|of| of.life.is_some() && !of.has_expired)?;
        Some(witness.misses.contains(&peer.0))
    }

    /// Whether a peer is silent at a witness, which may be this node.
    pub fn misses(&self, witness: NodeId, peer: NodeId) -> bool {
        match witness == self.node {
            true => self.is_silent(peer),
            false => self.report(witness, peer) == Some(true),
        }
    }

    fn silent(&self) -> impl Iterator<Item = NodeId> {
        self.peers.keys().copied().filter(|peer| self.is_silent(*peer))
    }

    /// The silent peers, with what the others know of them.
    pub fn silences(&self, now: Duration) -> BTreeMap<NodeId, Silence> {
        let silence = |node: NodeId| {
            let saying = |is_silent| {
                let witnesses = self.peers.keys().copied();
                witnesses.filter(move |witness| self.report(*witness, node) == Some(is_silent))
            };
            let is_majority = 2 * (1 + saying(true).count()) > 1 + self.peers.len();
            let answers = is_recent(self.peers[&node].answered_at, 2 * ROUND_INTERVAL, now);
            match saying(false).next() {
                Some(witness) => Silence::ReachedBy(witness),
                None if is_majority && !answers => Silence::Down,
                None => Silence::Unreached,
            }
        };
        self.silent().map(|node| (node, silence(node))).collect()
    }

    /// The promise to another incarnation of the peer must expire first.
    fn may_promise(&mut self, node: NodeId, life: u64, now: Duration) -> bool {
        let peer = self.peer(node);
        if peer.life.is_none_or(|known| known == life) {
            return true;
        }
        peer.has_expired |= now >= peer.promised_at + LEASE_WAIT;
        self.revoke(node)
    }

    /// Answers a round. One that has come through a third node gets no short promise, because its
    /// sender could not replicate.
    pub fn answer(
        &mut self,
        from: NodeId,
        round: &pb::Round,
        is_direct: bool,
        now: Duration,
    ) -> pb::Support {
        let mut answer =
            pb::Support { life: round.life, round: round.number, ..Default::default() };
        if !is_direct || !self.may_promise(from, round.life, now) {
            return answer;
        }
        let peer = self.peer(from);
        let is_new = peer.life.replace(round.life).is_none();
        let has_other_report = peer.misses != round.silent;
        peer.misses.clone_from(&round.silent);
        let is_back = round.asks && std::mem::take(&mut peer.has_expired);
        if round.asks {
            peer.promised_at = now;
            answer.support = peer.support;
        }
        self.news.wants_round |= is_back;
        if is_new || has_other_report || is_back {
            self.note_change();
        }
        answer
    }

    /// Lets promises expire, and returns the pause until the next look. `is_deaf` says that the
    /// node reads no messages at the moment.
    pub fn look(&mut self, now: Duration, is_deaf: bool) -> Duration {
        if is_deaf || now > self.looked_at + 2 * ROUND_INTERVAL {
            self.excused_until = now + 2 * ROUND_INTERVAL;
        }
        self.looked_at = now;
        if now >= self.next_round_at {
            self.next_round_at = now + ROUND_INTERVAL;
            self.news.wants_round = true;
        }
        let mut next = self.next_round_at;
        let mut has_changed = false;
        for peer in self.peers.values_mut().filter(|peer| !peer.has_expired) {
            let expires_at =
                (peer.promised_at + long_leases::lease(LEASE_WAIT)).max(self.excused_until);
            peer.has_expired = now >= expires_at;
            has_changed |= peer.has_expired;
            next = if peer.has_expired { next } else { next.min(expires_at) };
        }
        if has_changed {
            self.note_change();
            self.news.wants_round = true;
        }
        next - now
    }

    // ------------------------------------------------------------ as a holder

    /// Begins a round. Returns its messages, each with the node to hand it to. A node that gets no
    /// answers asks for no promise, so that others replace it.
    pub fn begin(&mut self, asking: Asking, now: Duration) -> Vec<(NodeId, pb::Liveness)> {
        self.last_round += 1;
        self.sent.retain(|(_, sent_at)| now < *sent_at + epoch_lease());
        self.sent.push_back((self.last_round, now));
        let may_ask = |answered_at| {
            asking.is_well && (now < self.excused_until || is_recent(answered_at, LEASE_WAIT, now))
        };
        let is_linked = |peer: &Peer| is_recent(peer.answered_at, 2 * ROUND_INTERVAL, now);
        let linked = Vec::from_iter(self.peers.iter().filter(|(_, peer)| is_linked(peer)));
        let turn = self.last_round.checked_rem(linked.len() as u64);
        let relay = turn.filter(|_| asking.epoch != 0).map(|turn| *linked[turn as usize].0);
        let mut messages = Vec::new();
        for (node, peer) in &self.peers {
            let round = pb::Round {
                life: self.life,
                number: self.last_round,
                asks: may_ask(peer.answered_at),
                epoch: if may_ask(peer.reached_at) { asking.epoch } else { 0 },
                silent: self.silent().map(|node| node.0).collect(),
                digest: asking.digest,
                admit_until: asking.admit_until,
            };
            let message = pb::Liveness {
                from_node: self.node.0,
                to_node: node.0,
                body: Some(Body::Round(round)),
                states: Vec::new(),
            };
            if let Some(relay) = relay.filter(|_| !is_linked(peer)) {
                messages.push((relay, message.clone()));
            }
            messages.push((*node, message));
        }
        messages
    }

    /// Records an answer. If it renews an epoch, returns until when that is valid.
    pub fn note_answer(
        &mut self,
        from: NodeId,
        answer: &pb::Support,
        is_direct: bool,
        now: Duration,
    ) -> Option<Duration> {
        let is_answered = |(round, _): &&(u64, Duration)| *round == answer.round;
        let (_, sent_at) =
            *self.sent.iter().find(is_answered).filter(|_| answer.life == self.life)?;
        let peer = self.peer(from);
        let was_linked = is_recent(peer.answered_at, LEASE_WAIT, now);
        peer.reached_at = Some(now);
        if is_direct {
            peer.answered_at = Some(now);
        }
        if answer.support != 0 && peer.trust.is_none_or(|trust| trust.round <= answer.round) {
            let pb::Support { round, support, .. } = *answer;
            let before = peer.trust.replace(Trust { round, support, until: sent_at + LEASE });
            if before.is_none_or(|before| before.support != support || before.until <= now) {
                self.note_change();
            }
        }
        // The rounds so far have asked this peer for nothing.
        self.news.wants_round |= is_direct && !was_linked;
        (answer.epoch != 0).then(|| sent_at + epoch_lease())
    }

    /// Whether any peer has answered lately. Otherwise no round asks to renew an epoch.
    pub fn is_answered(&self, now: Duration) -> bool {
        self.peers.values().any(|peer| is_recent(peer.reached_at, LEASE_WAIT, now))
    }

    /// Distrusts all rounds so far, because the monotonic clock may have stood still (rule T5).
    pub fn distrust(&mut self) {
        self.sent.clear();
        self.peers.values_mut().for_each(|peer| peer.trust = None);
    }

    /// Until when a voter's binding under this number holds; zero if it has another number.
    pub fn trusted_until(&self, voter: NodeId, support: u64) -> Duration {
        let trust = self.peers.get(&voter).and_then(|peer| peer.trust);
        trust.filter(|trust| trust.support == support).map_or(Duration::ZERO, |trust| trust.until)
    }

    /// The number of a voter's newest promise.
    pub fn support_from(&self, voter: NodeId) -> Option<u64> {
        Some(self.peers.get(&voter)?.trust?.support)
    }
}

/// How long a holder trusts a grant.
pub(super) fn epoch_lease() -> Duration {
    long_leases::lease(if Bug::EpochTooLong.is_injected() { 5 * EPOCH_LEASE } else { EPOCH_LEASE })
}
