//! What the leaders of the two ranges of a merge do.

use std::sync::Arc;

use quorate_proto::pb::command::Body as Command;
use quorate_proto::pb::range_request::Body as Ask;
use quorate_proto::pb::range_response::Body as Answer;
use quorate_proto::{NodeId, Timestamp, pb};
use tokio::time::Instant;

use super::apply::has_taken;
use crate::engine::{Cf, EngineError, EngineSnapshot, KeySpan};
use crate::range::before_epochs::grace_to_pb;
use crate::range::config::MERGED_BYTES_MAX;
use crate::range::errors::{self, Outcome};
use crate::range::metrics::RangeMetrics;
use crate::range::replica::{Core, Replica, span_of, version_of};

/// All rows of a span, unless they are too many.
fn rows_of(
    snapshot: &dyn EngineSnapshot,
    span: &KeySpan,
) -> Result<Option<Vec<pb::StoredRow>>, EngineError> {
    let (mut rows, mut bytes) = (Vec::new(), 0);
    for (family, cf) in (0..).zip(Cf::DATA) {
        let mut iter = snapshot.iter(cf, &cf.bound(&span.start), &cf.bound(&span.end));
        iter.seek_first();
        while let Some((key, value)) = iter.item() {
            bytes += key.len() + value.len();
            if bytes > MERGED_BYTES_MAX {
                return Ok(None);
            }
            let (key, value) = (key.to_vec().into(), value.to_vec().into());
            rows.push(pb::StoredRow { family, key, value });
            iter.next();
        }
        iter.status()?;
    }
    Ok(Some(rows))
}

fn same(a: Option<&pb::Freezer>, b: &pb::Freezer) -> bool {
    a == Some(b)
}

impl Core {
    /// Whether the range may begin another merge, as the left or the right one.
    fn may_merge(&self) -> Result<(), pb::RangeError> {
        if self.is_meta() {
            return Err(errors::invalid("the meta range is not merged"));
        }
        if self.state.descriptor.as_ref().is_some_and(pb::RangeDescriptor::is_joint) {
            return Err(errors::unavailable("a replica of the range is being replaced"));
        }
        match self.splitting.is_some() || self.state.taking.is_some() {
            true => Err(errors::unavailable("the range is being split or merged")),
            false => Ok(()),
        }
    }
}

// ------------------------------------------------------------ the right range

impl Replica {
    /// Freezes the range and returns its whole content.
    pub(crate) async fn freeze(
        self: &Arc<Self>,
        request: &pb::FreezeRequest,
        deadline: Instant,
    ) -> Outcome {
        let Some(by) = &request.by else { return Err(errors::invalid("by nobody")) };
        let term = self.lead()?;
        if self.safe_point() > Timestamp(request.safe_point_max) {
            return Err(errors::invalid("the range has given up moments that the other one keeps"));
        }
        if self.core.lock().leader.as_ref().is_some_and(|leader| leader.has_parts()) {
            return Err(errors::invalid("the range grows by a large transaction"));
        }
        // Check the size before any request has to wait for the freeze.
        self.all_rows()?;
        let waiter = {
            let mut core = self.core.lock();
            if !self.leader(&mut core, term)?.serves() {
                return Err(errors::no_lease(self.range));
            }
            if same(core.state.frozen.as_ref(), by) {
                None
            } else {
                core.may_merge()?;
                // From here on no lease read of the range is served.
                core.splitting = Some(core.descriptor().start);
                let command = Command::Freeze(pb::FreezeCommand { by: Some(by.clone()) });
                let proposed = self.propose(&mut core, term, None, command);
                if proposed.is_err() {
                    core.splitting = None;
                }
                Some(proposed?)
            }
        };
        if let Some(waiter) = waiter {
            self.applied(waiter, deadline).await?;
        }
        let rows = self.all_rows()?;
        let frozen = {
            let mut core = self.core.lock();
            if !same(core.state.frozen.as_ref(), by) {
                return Err(errors::unavailable("the range goes on"));
            }
            let state = core.state.clone();
            let leader = self.leader(&mut core, term)?;
            if !leader.serves() {
                return Err(errors::no_lease(self.range));
            }
            pb::FrozenRange {
                descriptor: state.descriptor,
                rows,
                bytes: state.bytes,
                safe_point: state.safe_point,
                txn_floor: state.txn_floor,
                delete_watermark: state.delete_watermark,
                max_read_ts: leader.max_read_ts().0.max(state.read_upto),
                clock: self.node.clock.now().0,
                by: state.frozen,
                grace_ms: grace_to_pb(leader.grace_left(self.node.clock.monotonic())),
                row_locks: leader
                    .hand_over_row_locks(std::iter::empty(), self.node.clock.monotonic()),
            }
        };
        self.still_leads(term)?;
        Ok(Answer::Freeze(pb::FreezeResponse { range: Some(frozen) }))
    }

    fn all_rows(&self) -> Result<Vec<pb::StoredRow>, pb::RangeError> {
        let span = span_of(&self.descriptor());
        match rows_of(&*self.node.engine.snapshot(), &span) {
            Ok(Some(rows)) => Ok(rows),
            Ok(None) => Err(errors::invalid("the range has too many rows to be merged")),
            Err(error) => {
                self.node.events.failed(None, &error.to_string());
                Err(errors::unavailable(error.to_string()))
            }
        }
    }

    /// Resumes the range: the freezer has not merged it and never will.
    pub(crate) async fn thaw(&self, by: pb::Freezer, deadline: Instant) -> Outcome {
        let command = Command::Thaw(pb::ThawCommand { by: Some(by) });
        self.replicate_own(command, deadline).await
    }
}

// ------------------------------------------------------------ the left range

impl Replica {
    /// Merges the right neighbour into this range.
    pub(crate) async fn merge(
        self: &Arc<Self>,
        request: &pb::MergeRequest,
        deadline: Instant,
    ) -> Outcome {
        let Ok(_alone) = self.merging.try_lock() else {
            return Err(errors::unavailable("the range is being merged"));
        };
        let term = self.lead()?;
        {
            let mut core = self.core.lock();
            if !self.leader(&mut core, term)?.serves() {
                return Err(errors::no_lease(self.range));
            }
            core.may_merge()?;
        }
        let cluster = self.cluster()?;
        let left = self.descriptor();
        if left.end.is_empty() {
            return Err(errors::invalid("there is no range behind the last one"));
        }
        let right = cluster.owner(&left.end).await?;
        let known = right.descriptor.clone().unwrap_or_default();
        if known.start != left.end || known.range_id != request.right_range_id {
            return Err(errors::unavailable("another range begins behind this one"));
        }
        // Replicas of the right range are removed in the middle of it, which flushes what is left.
        cluster.flush().await?;
        let taking = pb::Taking { right_range_id: known.range_id, at: left.end };
        let begin = Command::BeginMerge(pb::BeginMergeCommand { taking: Some(taking) });
        self.replicate_own(begin, deadline).await?;
        let outcome = self.take_over(&right, deadline).await;
        // If that fails, a maintenance task ends the merge.
        let ended = self.end_merge(deadline).await;
        if outcome.is_ok() {
            RangeMetrics::inc(&self.node.metrics.merges);
            ended?;
        }
        outcome
    }

    async fn take_over(&self, right: &pb::RangeRoute, deadline: Instant) -> Outcome {
        let cluster = self.cluster()?;
        let left = self.descriptor();
        let known = right.descriptor.clone().unwrap_or_default();
        let hull = KeySpan::new(left.start.clone(), known.end);
        let safe_point_max = cluster.safe_point_max(&hull);
        if self.safe_point() > safe_point_max {
            return Err(errors::invalid("the range has given up moments that the other one keeps"));
        }
        let by =
            pb::Freezer { range_id: left.range_id, version: version_of(&left), start: left.start };
        let freeze = pb::FreezeRequest { by: Some(by), safe_point_max: safe_point_max.0 };
        let request = pb::RangeRequest {
            range: Some(pb::RangeRef { range_id: known.range_id, epoch: None }),
            body: Some(Ask::Freeze(freeze)),
        };
        // The responder's clock has been observed on return (rule R3).
        let answer = cluster.ask(NodeId(right.leader_node_id), request).await?;
        let Answer::Freeze(pb::FreezeResponse { range: Some(frozen) }) = answer else {
            return Err(errors::unavailable("the other range gave another answer"));
        };
        if frozen.safe_point > safe_point_max.0 {
            return Err(errors::unavailable("the other range has just given moments up"));
        }
        let command = Command::Merge(pb::MergeCommand { right: Some(frozen) });
        self.replicate_own(command, deadline).await
    }

    /// Clears the record of the merge once the meta range knows of it, or abandons the merge.
    async fn end_merge(&self, deadline: Instant) -> Result<(), pb::RangeError> {
        self.lead()?;
        let state = self.state();
        let Some(taking) = &state.taking else { return Ok(()) };
        let merged = has_taken(&state, taking);
        if merged {
            let leader_node_id = self.node.id().0;
            let route = pb::RangeRoute { descriptor: state.descriptor.clone(), leader_node_id };
            self.cluster()?.report(route).await?;
        }
        let right_range_id = taking.right_range_id;
        let command = Command::EndMerge(pb::EndMergeCommand { right_range_id, merged });
        self.replicate_own(command, deadline).await.map(drop)
    }

    /// Like `end_merge`, for a merge that its leader did not finish.
    pub(crate) async fn end_old_merge(&self, deadline: Instant) -> Result<(), pb::RangeError> {
        match self.merging.try_lock() {
            Ok(_alone) => self.end_merge(deadline).await,
            Err(_) => Ok(()),
        }
    }

    /// Whether the other range must go on waiting.
    pub(crate) fn is_taking(&self, request: &pb::IsTakingRequest) -> Outcome {
        let term = self.lead()?;
        let taking = {
            let mut core = self.core.lock();
            if !self.leader(&mut core, term)?.serves() {
                return Err(errors::no_lease(self.range));
            }
            let taking = core.state.taking.as_ref();
            taking.is_some_and(|taking| taking.right_range_id == request.right_range_id)
        };
        self.still_leads(term)?;
        Ok(Answer::IsTaking(pb::IsTakingResponse { taking }))
    }

    /// Sets whether the range is excluded from automatic merges with its left neighbour.
    pub(crate) async fn keep_apart(&self, apart: bool, deadline: Instant) -> Outcome {
        let command = Command::KeepApart(pb::KeepApartCommand { apart });
        self.replicate_own(command, deadline).await
    }
}
