//! Sends and answers a node's rounds (rules E1 to E4). They travel in frames of the control lane,
//! and wait for no worker and no disk.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_proto::client::Lane;
use quorate_proto::pb::liveness::Body;
use quorate_proto::{Epochs, NodeEpoch, NodeId, Timestamp, pb};
use quorate_txn::liveness::{Asking, Grantor, Now};

use super::handle::{Input, NodeShared, RaftHandle};
use crate::range::META_RANGE;

impl NodeShared {
    /// Lets promises expire, and sends a round if one is due. Returns the next pause.
    pub(crate) fn step_rounds(&self) -> Duration {
        let now = self.deps.clock.monotonic();
        let is_deaf = self.liveness.is_deaf(now);
        let pause = {
            let mut rounds = self.rounds.lock();
            if self.folder_has_epochs() {
                rounds.expect_rounds_of_all();
            }
            rounds.look(now, is_deaf)
        };
        if self.deps.clock.may_have_slept() {
            self.rounds.lock().distrust();
            self.renew_promises();
            if let Some(epochs) = self.liveness.epochs.get().filter(|of| !of.newest().is_none()) {
                epochs.lapse();
            }
        }
        self.follow_news();
        pause
    }

    fn follow_news(&self) {
        let news = {
            let mut rounds = self.rounds.lock();
            if let Some(epochs) = self.liveness.epochs.get() {
                epochs.set_silent(rounds.silences(self.deps.clock.monotonic()));
            }
            rounds.take_news()
        };
        if news.wants_round {
            self.send_round(&[]);
        }
        if news.has_changed {
            self.post_to_all(|| Input::Tick);
        }
    }

    /// Whether the node can do the work that its promises are for.
    fn is_well(&self, now: Duration) -> bool {
        self.may_lead.load(Ordering::SeqCst)
            && !self.liveness.disk_hangs.load(Ordering::Relaxed)
            && !self.watched.iter().any(|worker| worker.is_hung(now))
    }

    fn send_round(&self, states: &[pb::EpochState]) {
        let now = Now::of(&self.deps.clock);
        let epochs = self.liveness.epochs.get();
        let wanted = epochs.filter(|epochs| epochs.retired().is_none());
        let epoch = wanted.map_or(NodeEpoch::NONE, |epochs| epochs.newest());
        let asking = Asking {
            is_well: self.is_well(now.monotonic),
            epoch: epoch.number,
            admit_until: wanted.map_or(0, |epochs| epochs.latest_deadline(epoch).0),
            digest: epochs.map_or(0, |epochs| epochs.digest()),
        };
        let messages = self.rounds.lock().begin(asking, now.monotonic);
        for (to, message) in messages {
            self.send_liveness(to, pb::Liveness { states: states.to_vec(), ..message });
        }
        let life = self.rounds.lock().life();
        let round = pb::Round { life, epoch: asking.epoch, ..pb::Round::default() };
        if asking.is_well
            && let Some(admit_until) = self.renew(self.config.node, &round)
        {
            self.trust_grant(asking.epoch, Grantor::valid_until(now), admit_until);
        }
    }

    /// Rule E2: renews an epoch if this node leads the meta range, in its grantor's term.
    fn renew(&self, node: NodeId, round: &pb::Round) -> Option<Timestamp> {
        let clock = &self.deps.clock;
        let mut grantor = self.liveness.grantor.lock();
        let grantor = grantor.as_mut()?;
        let now = Now::of(clock);
        let lease = self.groups.read().get(&META_RANGE)?.lease();
        let has_lease = lease.term == grantor.term()
            && lease.valid_at(clock.monotonic())
            && !clock.may_have_slept();
        grantor.renew(node, round, has_lease, now)
    }

    fn trust_grant(&self, number: u64, valid_until: Duration, admit_until: Timestamp) {
        if let Some(epochs) = self.liveness.epochs.get()
            && !self.deps.clock.may_have_slept()
        {
            epochs.renew(number, valid_until, admit_until);
        }
    }

    fn send_liveness(&self, to: NodeId, message: pb::Liveness) {
        let frame = pb::RaftFrame { liveness: Some(message), ..pb::RaftFrame::default() };
        self.send_uncounted(to, Lane::Control, frame);
    }

    /// Handles a round or an answer in a frame of `sender`, or passes it on.
    pub(super) fn receive_liveness(&self, sender: NodeId, message: pb::Liveness) {
        let from = NodeId(message.from_node);
        let is_direct = from == sender;
        if message.to_node != self.config.node.0 {
            if is_direct {
                self.send_liveness(NodeId(message.to_node), message);
            }
            return;
        }
        let epochs = self.liveness.epochs.get();
        if let Some(epochs) = epochs {
            epochs.learn(&message.states);
        }
        let now = self.deps.clock.monotonic();
        match message.body {
            Some(Body::Round(mut round)) => {
                // A node that is slow itself would lead no better than a peer that hangs.
                let is_slow = self.watched.iter().any(|worker| worker.is_slow(now));
                round.asks |= is_slow && self.rounds.lock().hears(from);
                if let Some(epochs) = epochs.filter(|_| round.epoch != 0) {
                    let epoch = NodeEpoch::new(from, round.epoch);
                    epochs.note_deadline(epoch, Timestamp(round.admit_until));
                }
                let mut answer = self.rounds.lock().answer(from, &round, is_direct, now);
                if let Some(admit_until) = self.renew(from, &round) {
                    answer.epoch = round.epoch;
                    answer.admit_until = admit_until.0;
                }
                let differing = epochs.filter(|epochs| epochs.digest() != round.digest);
                let answer = pb::Liveness {
                    from_node: message.to_node,
                    to_node: message.from_node,
                    body: Some(Body::Support(answer)),
                    states: differing.map(|epochs| epochs.states()).unwrap_or_default(),
                };
                self.send_liveness(sender, answer);
            }
            Some(Body::Support(answer)) => {
                let valid_until = self.rounds.lock().note_answer(from, &answer, is_direct, now);
                self.renew_promises();
                if let Some(valid_until) = valid_until {
                    self.trust_grant(answer.epoch, valid_until, Timestamp(answer.admit_until));
                }
            }
            None => {}
        }
        self.follow_news();
    }
}

impl RaftHandle {
    /// Lets the rounds renew these epochs, and report to them. Only the first call has an effect.
    pub fn set_epochs(&self, epochs: Arc<Epochs>) {
        // A node has one handle.
        let _ = self.shared.liveness.epochs.set(epochs);
    }

    /// Names the nodes that get rounds.
    pub fn set_members(&self, members: &[NodeId]) {
        self.shared.rounds.lock().set_members(members);
    }

    /// A node whose disk hangs asks for no promise (rule S11).
    pub fn set_disk_hangs(&self, hangs: bool) {
        self.shared.liveness.disk_hangs.store(hangs, Ordering::Relaxed);
    }

    /// Whether the node asks for promises.
    pub fn is_well(&self) -> bool {
        self.shared.is_well(self.shared.deps.clock.monotonic())
    }

    /// Whether any peer answers the node's rounds.
    pub fn is_answered(&self) -> bool {
        self.shared.rounds.lock().is_answered(self.shared.deps.clock.monotonic())
    }

    /// Sends a round now, with rows that the others may lack.
    pub fn send_round(&self, states: &[pb::EpochState]) {
        self.shared.send_round(states);
    }

    /// The promises of this node as the leader of the meta range.
    pub(crate) fn grantor(&self) -> &Mutex<Option<Grantor>> {
        &self.shared.liveness.grantor
    }
}
