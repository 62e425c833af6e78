//! The life of a node's liveness epochs: as their holder, and as the leader of the meta range
//! (rules E1 to E3). The rounds renew them.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quorate_proto::pb::command::Body as Command;
use quorate_proto::pb::epoch_request::Step;
use quorate_proto::pb::node_request::Body as Ask;
use quorate_proto::pb::node_response::Body as Answer;
use quorate_proto::{Connector as _, Epochs, Feature, NodeEpoch, NodeId, Timestamp, pb};
use quorate_txn::config::RAFT_TICK;
use quorate_txn::liveness::{Grantor, Now};
use tokio::time::Instant;

use super::Node;
use super::config::{HAND_OVER_TIMEOUT, META_RETRY, PING_TIMEOUT, STEP_TIMEOUT};
use crate::range::{META_RANGE, Replica, epoch_rows, errors};

impl Node {
    /// The epochs of this process and of all nodes.
    pub fn epochs(&self) -> &Arc<Epochs> {
        &self.ranges.epochs
    }

    // ------------------------------------------------------------ as a holder

    /// Begins an epoch whenever the process has none, until it retires.
    pub(super) async fn hold_epochs(&self) {
        self.serve_before_epochs().await;
        let epochs = self.epochs();
        while epochs.retired().is_none() {
            epochs.give_up();
            let Some(epoch) = self.begin_epoch().await else {
                tokio::time::sleep(META_RETRY).await;
                continue;
            };
            tracing::debug!(%epoch, "an epoch has begun");
            epochs.begin(epoch.number);
            self.raft.send_round(&[]);
            tokio::select! {
                biased;
                () = epochs.lost(epoch) => {}
                () = self.switch_to_epochs() => epochs.lost(epoch).await,
            }
            if epochs.retired().is_none() {
                tracing::warn!(
                    node = %self.id(),
                    "the others have ended this node's epoch: its open writes and locks are lost"
                );
            }
        }
        self.end_epoch().await;
    }

    /// Returns when the cluster has epochs. A node whose folder has their format may have begun one
    /// before its restart, so it does without only if the meta range's leader lacks the format.
    async fn serve_before_epochs(&self) {
        let epochs = self.epochs();
        while !Feature::Epochs.is_in(self.format()) && epochs.states().is_empty() {
            if epochs.current().is_none() && epochs.retired().is_none() {
                let ask = Ask::Report(pb::ReportRequest::default());
                match self.at_meta(ask, false, Instant::now() + STEP_TIMEOUT).await {
                    Ok(Answer::Report(report)) if Feature::Epochs.is_in(report.format) => return,
                    Ok(Answer::Report(_)) => epochs.renew(0, Duration::MAX, Timestamp::ZERO),
                    _ => {}
                }
            }
            tokio::time::sleep(META_RETRY).await;
        }
    }

    /// Returns this node's row after a step.
    async fn take_epoch_step(&self, step: Step, timeout: Duration) -> Option<pb::EpochState> {
        let request = pb::EpochRequest { node_id: self.id().0, step: Some(step) };
        self.at_meta(Ask::Epoch(request), false, Instant::now() + timeout).await.ok()?;
        self.epochs().state(self.id())
    }

    async fn begin_epoch(&self) -> Option<NodeEpoch> {
        // An epoch that no round renews would only hold up barriers until it ends.
        let is_answered = self.raft.is_answered() || self.meta_leader_here().is_some();
        if !self.raft.is_well() || !is_answered {
            return None;
        }
        let life = self.incarnations.current();
        let begin = pb::BeginEpoch { life: Some(life), asked_at: self.ranges.clock.now().0 };
        let state = self.take_epoch_step(Step::Begin(begin), STEP_TIMEOUT).await?;
        state.live().filter(|_| state.life == life.nonce)
    }

    /// Returns when the meta range knows that this node holds nothing from before epochs.
    async fn switch_to_epochs(&self) {
        while self.epochs().state(self.id()).is_some_and(|state| !state.has_switched) {
            if let Some(gateway) = self.gateway.get() {
                gateway.switch_to_epochs().await;
            }
            if self.take_epoch_step(Step::Switched(true), STEP_TIMEOUT).await.is_none() {
                tokio::time::sleep(META_RETRY).await;
            }
        }
    }

    /// Ends the epoch of a process that has retired, so that nobody waits for its silence.
    pub(super) async fn end_epoch(&self) {
        let epoch = self.epochs().newest();
        if let Some(is_settled) = self.epochs().retired()
            && !epoch.is_none()
            && !self.epochs().has_ended(epoch)
        {
            let step = Step::Retire(pb::RetireEpoch { number: epoch.number, is_settled });
            self.take_epoch_step(step, HAND_OVER_TIMEOUT).await;
        }
    }

    // ------------------------------------------------------------ as the meta range's leader

    /// Tells the rounds who the members are, and ends the epochs whose promises have expired.
    pub(super) async fn watch_epochs(&self) {
        let mut loaded = None;
        loop {
            let mut members = self.connector.nodes();
            members.extend(self.connector.book().iter().map(|node| NodeId(node.node_id)));
            self.raft.set_members(&members);
            match self.ranges.replica(META_RANGE).filter(|meta| meta.group.lease().leader) {
                Some(meta) => {
                    let version = Some((meta.group.lease().term, meta.applied_index()));
                    if loaded != version && self.load_epochs(&meta).is_ok() {
                        loaded = version;
                    }
                    self.end_overdue_epochs(&meta).await;
                }
                None => *self.raft.grantor().lock() = None,
            }
            tokio::time::sleep(RAFT_TICK).await;
        }
    }

    /// Reads the rows under the lease, gives them to the grantor of this term, and spreads what is
    /// new. Returns the term and the rows.
    pub(super) fn load_epochs(
        &self,
        meta: &Replica,
    ) -> Result<(u64, Vec<pb::EpochState>), pb::RangeError> {
        let term = meta.lead()?;
        let states = epoch_rows::all(&*self.ranges.engine.snapshot());
        let states = states.map_err(errors::unavailable)?;
        let is_new_term = {
            let mut grantor = self.raft.grantor().lock();
            meta.still_leads(term)?;
            let now = self.ranges.clock.monotonic();
            grantor.take_if(|grantor| grantor.term() != term);
            let is_new_term = grantor.is_none();
            grantor.get_or_insert_with(|| Grantor::new(term, now)).load(&states, now);
            is_new_term
        };
        if self.epochs().learn(&states) || is_new_term {
            self.raft.send_round(&states);
        }
        Ok((term, states))
    }

    async fn end_overdue_epochs(&self, meta: &Replica) {
        let Some((term, commands)) = self.overdue_epochs(meta) else { return };
        for row in commands.iter().filter_map(|command| command.state).filter(|row| row.ended != 0)
        {
            tracing::info!(node = row.node_id, "ends the epoch of a node that has not renewed it");
        }
        let deadline = Instant::now() + STEP_TIMEOUT;
        let write = |command| meta.replicate_in(term, Command::Epoch(command), deadline);
        let outcomes = join_all(commands.into_iter().map(write)).await;
        let outcome = outcomes.into_iter().try_for_each(|outcome| outcome.map(drop));
        if let Err(why) = outcome.and_then(|()| self.load_epochs(meta)) {
            tracing::debug!(why = why.message, "an epoch is ended later");
        }
    }

    fn overdue_epochs(&self, meta: &Replica) -> Option<(u64, Vec<pb::EpochCommand>)> {
        let leading = meta.lead().ok();
        let mut grantor = self.raft.grantor().lock();
        let grantor = grantor.as_mut()?;
        let can_renew = leading == Some(grantor.term()) && self.raft.is_well();
        let is_removed = |node| self.membership.is_removed(node);
        let commands = grantor.look(is_removed, can_renew, Now::of(&self.ranges.clock));
        (!commands.is_empty()).then(|| (grantor.term(), commands))
    }

    /// Whether this is a node's present incarnation. Pings report that only over the direct link,
    /// so a node that has restarted behind a broken one is asked through a relay.
    async fn admits_start(&self, node: NodeId, life: Option<pb::FolderLife>) -> bool {
        if node == self.id() {
            // What a node has recorded of itself, as its own seed, may be of an earlier start.
            return life.is_some_and(|of| of.nonce == self.incarnations.current().nonce);
        }
        if self.incarnations.observe_frame(node, life) {
            return true;
        }
        let ping = Some(Ask::Ping(pb::PingRequest::default()));
        let Ok(reply) = Box::pin(self.ask(node, ping, PING_TIMEOUT)).await else { return false };
        let Some(Answer::Ping(answer)) = reply.node.and_then(|of| of.body) else { return false };
        reply.node_id == node.0
            && self.check_peer(node, &answer.lives.unwrap_or_default()).is_none()
            && self.incarnations.observe_frame(node, life)
    }

    /// Serves a request about a node's epochs.
    pub(super) async fn step_epoch(
        &self,
        meta: &Replica,
        request: pb::EpochRequest,
        deadline: Instant,
    ) -> Result<Answer, pb::RangeError> {
        let node = NodeId(request.node_id);
        let step = request.step.ok_or_else(|| errors::invalid("a request without a step"))?;
        if !Feature::Epochs.is_in(meta.format()) {
            return Err(errors::unavailable("the cluster has no epochs yet"));
        }
        // Rules N1 and N4: an older copy of a folder must not end the epoch of the original.
        if let Step::Begin(begin) = step
            && (self.membership.is_removed(node) || !self.admits_start(node, begin.life).await)
        {
            return Err(errors::unavailable(format!("this start of {node} is not admitted")));
        }
        let (term, _) = self.load_epochs(meta)?;
        let command = {
            let mut grantor = self.raft.grantor().lock();
            let grantor = grantor.as_mut().filter(|grantor| grantor.term() == term);
            let grantor = grantor.ok_or_else(|| errors::no_lease(META_RANGE))?;
            grantor.step(node, step, Now::of(&self.ranges.clock))
        };
        if let Some(command) = command {
            meta.replicate_in(term, Command::Epoch(command), deadline).await?;
        }
        let (_, states) = self.load_epochs(meta)?;
        Ok(Answer::Epoch(pb::EpochResponse { states }))
    }

    /// Waits for the end of the epochs that no rounds renew. Another leader of the meta range would
    /// begin their waits anew.
    pub(super) async fn outlast_silent_epochs(&self) {
        let mut changes = self.epochs().changes();
        while self.has_silent_epoch() && changes.changed().await.is_ok() {}
    }

    /// Whether an epoch is live although no peer reaches its node.
    pub(super) fn has_silent_epoch(&self) -> bool {
        let epochs = self.epochs();
        let is_ending = |of: NodeEpoch| epochs.is_unreached(of.node);
        epochs.states().iter().filter_map(pb::EpochState::live).any(is_ending)
    }
}
