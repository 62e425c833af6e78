//! The cluster's format (rule N3): nodes write, on disk and on the wire, only a format that all of
//! them know.
//!
//! The leader of the meta range raises it by one when every node reports that its release knows the
//! next. First each node writes the new format into its folder, so that no older release opens it
//! any more. Then the leaders of the other ranges follow, one range after the other.
//!
//! A cluster below [`quorate_proto::MIXED_FORMAT_MIN`] serves nothing, and jumps to [`JUMP_FORMAT`]
//! in one step. Every range records the format that the cluster has jumped from.
//!
//! A node that is started with `--max-format` reports no newer format than that one.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::join_all;
use quorate_proto::pb::command::Body as Command;
use quorate_proto::pb::node_request::Body as Ask;
use quorate_proto::pb::node_response::Body as Answer;
use quorate_proto::{JUMP_FORMAT, NodeId, must_rise, pb};
use tokio::time::Instant;

use super::config::{PING_TIMEOUT, RANGES_AT_ONCE, STEP_TIMEOUT};
use super::identity::Identity;
use super::{Node, runtime};
use crate::range::{META_RANGE, Replica, errors};

impl Node {
    /// The cluster's format, as far as this node knows.
    pub fn format(&self) -> u32 {
        let stored = self.ranges.replica(META_RANGE).map_or(0, |meta| meta.format());
        stored.max(self.format.load(Ordering::SeqCst))
    }

    /// Records the format of the meta range, and the format that it has jumped from.
    pub(super) fn observe_format(&self, format: u32, origin_format: u32) {
        self.origin_format.fetch_max(origin_format, Ordering::SeqCst);
        self.format.fetch_max(format, Ordering::SeqCst);
        // The folder is marked before the jump, when a read would not find the origin yet.
        if !must_rise(format.min(self.raft.folder_format())) {
            self.connector.open_ranges();
        }
    }

    /// One step of raising the formats of what is led here. `format_of_all` is the format that all
    /// replicas had at the last look, so only a range that has become active can lack it.
    pub(super) async fn raise_formats(&self, format_of_all: &mut u32) {
        if let Some(meta) = self.meta_leader_here() {
            for _ in meta.format()..self.config.accepted_format() {
                if let Err(why) = self.raise_cluster(&meta).await {
                    tracing::debug!(why = why.message, "the cluster's format stays as it is");
                    break;
                }
            }
        }
        if let Some(meta) = self.ranges.replica(META_RANGE).map(|meta| meta.state()) {
            self.observe_format(meta.format, meta.origin_format);
        }
        let format = self.format.load(Ordering::SeqCst);
        if must_rise(format) {
            return;
        }
        // The jump has not waited for a node that leaves.
        if self.raft.folder_format() < format
            && let Err(why) = self.write_format(format).await
        {
            tracing::debug!(why = why.message, "the folder keeps its format");
        }
        let mut behind =
            if *format_of_all < format { self.ranges.replicas() } else { self.active() };
        behind.retain(|replica| replica.range != META_RANGE && replica.format() < format);
        *format_of_all = if behind.is_empty() { format } else { 0 };
        behind.retain(|replica| replica.serves());
        for replicas in behind.chunks(RANGES_AT_ONCE) {
            join_all(replicas.iter().map(|replica| self.raise_range(replica, format))).await;
        }
    }

    async fn raise_range(&self, replica: &Replica, format: u32) {
        let origin_format = self.origin_format.load(Ordering::SeqCst);
        let raise = pb::RaiseFormatCommand { format, origin_format, node_ids: Vec::new() };
        let deadline = Instant::now() + STEP_TIMEOUT;
        if let Err(why) = replica.replicate_own(Command::RaiseFormat(raise), deadline).await {
            tracing::debug!(range = %replica.range, why = why.message, "keeps its format");
        }
    }

    /// Raises the cluster's format to the next one if all nodes know that.
    async fn raise_cluster(&self, meta: &Arc<Replica>) -> Result<(), pb::RangeError> {
        let present = meta.format();
        let jumps = must_rise(present);
        let next = if jumps { JUMP_FORMAT } else { present + 1 };
        if next > self.config.accepted_format() {
            return Ok(());
        }
        let mut nodes = self.stored_nodes()?;
        nodes.retain(|node| node.standing() != pb::NodeStanding::Removed);
        let node_ids = Vec::from_iter(nodes.iter().map(|node| node.node_id));
        // No replica moves before the jump, so a node that leaves would hold it back for ever.
        let is_given_up = |node: &pb::NodeInfo| {
            node.standing() == pb::NodeStanding::Leaving
                || self.incarnations.is_banned(NodeId(node.node_id))
        };
        nodes.retain(|node| !(jumps && is_given_up(node)));
        let others =
            || nodes.iter().map(|node| NodeId(node.node_id)).filter(|node| *node != self.id());
        if let Some(node) = others().find(|node| !self.knows_format(*node, next)) {
            let why = format!("{node} is away, or does not take format {next}");
            return Err(errors::unavailable(why));
        }
        self.write_format(next).await?;
        for node in others() {
            let request = Ask::WriteFormat(pb::WriteFormatRequest { format: next });
            let reply = self.call_node(node, Some(request), PING_TIMEOUT).await?;
            match reply.node.and_then(|node| node.body) {
                Some(Answer::WriteFormat(_)) => {}
                Some(Answer::Error(error)) => return Err(error),
                _ => {
                    return Err(errors::unavailable(format!("{node} did not write format {next}")));
                }
            }
        }
        let origin_format = if jumps { present } else { 0 };
        let raise = pb::RaiseFormatCommand { format: next, origin_format, node_ids };
        meta.replicate_own(Command::RaiseFormat(raise), Instant::now() + STEP_TIMEOUT).await?;
        tracing::info!(format = next, "all nodes know it: the cluster's format was raised");
        Ok(())
    }

    /// Decommissions a node that holds the jump back. Its replicas are replaced after the jump.
    pub(super) async fn give_up_for_jump(
        &self,
        meta: &Arc<Replica>,
        request: &pb::StandingRequest,
    ) -> Result<Answer, pb::RangeError> {
        let node = NodeId(request.node_id);
        if request.standing() != pb::NodeStanding::Leaving || request.dry_run {
            return Err(errors::unavailable("the cluster's format has not risen yet"));
        }
        if !self.stored_nodes()?.iter().any(|stored| stored.node_id == node.0) {
            return Err(errors::invalid(format!("there is no {node} in the cluster")));
        }
        if node == self.id() || self.knows_format(node, JUMP_FORMAT) {
            return Err(errors::invalid(format!(
                "{node} answers, and does not hold the rise back"
            )));
        }
        self.give_up(meta, node.0).await
    }

    fn knows_format(&self, node: NodeId, format: u32) -> bool {
        let now = self.ranges.clock.monotonic();
        let seen = self.seen.lock();
        seen.get(&node).is_some_and(|seen| seen.fresh(now) && seen.newest_format >= format)
    }

    /// Marks the folder so that older releases refuse it. Durable on return.
    pub(super) async fn write_format(&self, format: u32) -> Result<(), pb::RangeError> {
        if format > self.config.accepted_format() {
            let newest = self.config.accepted_format();
            return Err(errors::invalid(format!("the node takes formats up to {newest}")));
        }
        let log = self.log.clone();
        let written =
            runtime::blocking(self.config.workers_as_tasks, move || {
                match Identity::load(&*log).ok().flatten() {
                    Some(identity) if identity.format < format => {
                        Identity { format, ..identity }.store(&*log).map_err(|e| e.to_string())
                    }
                    Some(_) => Ok(()),
                    None => Err(String::from("the folder has no identity")),
                }
            });
        let written = written.await.unwrap_or_else(|| Err("writing panicked".into()));
        written.map(|()| self.raft.note_folder_format(format)).map_err(errors::unavailable)
    }
}
