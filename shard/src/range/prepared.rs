//! The requests for transactions that clients prepare (rules P17 to P19).

use std::sync::Arc;

use quorate_proto::pb::command::Body as Command;
use quorate_proto::pb::range_response::Body as Answer;
use quorate_proto::{Timestamp, pb};
use quorate_txn::apply::{Floors, StateView};
use quorate_txn::leader::{LeaderState, ReadSet};
use tokio::time::Instant;

use super::errors::Outcome;
use super::fences::AdmitUntil;
use super::reads::Tried;
use super::replica::Replica;
use super::requests::Attempt;
use crate::engine::KeySpan;
use crate::mvcc::EngineView;

impl Replica {
    pub(super) async fn store_row_locks(
        &self,
        epoch: Option<pb::Epoch>,
        request: pb::StoreRowLocksRequest,
        deadline: Instant,
    ) -> Outcome {
        let keys = Vec::from_iter(request.locks.iter().map(|lock| lock.key.clone()));
        self.check_room(keys.iter().map(|key| key.len() as u64).sum())?;
        let command = Command::StoreRowLocks(request);
        self.replicate(epoch, &Vec::from_iter(&keys), command, deadline).await
    }

    pub(super) async fn promise(
        &self,
        epoch: Option<pb::Epoch>,
        request: pb::PromiseRequest,
        deadline: Instant,
    ) -> Outcome {
        let anchor = request.txn.as_ref().map(|txn| txn.anchor.clone()).unwrap_or_default();
        let until = AdmitUntil::of(request.txn.as_ref(), request.admit_until);
        self.replicate_until(epoch, &[&anchor], Command::Promise(request), until, deadline).await
    }

    /// No disk refuses the verdict. The resolves of its locks wait for room (rule S10).
    pub(super) async fn finish(
        self: &Arc<Self>,
        epoch: Option<pb::Epoch>,
        request: pb::FinishRequest,
        deadline: Instant,
    ) -> Outcome {
        let anchor = request.txn.as_ref().map(|txn| txn.anchor.clone()).unwrap_or_default();
        let admit = |leader: &mut LeaderState,
                     _: &Floors,
                     view: &dyn StateView,
                     clock: &mut dyn FnMut() -> Timestamp| {
            leader.admit_finish(&request, view, clock)
        };
        self.write(epoch, (&[&anchor], &[], true), &admit, deadline).await
    }

    /// The list has every promise that was answered, or applied before a fence (rule P20).
    pub(super) fn list_prepared(
        &self,
        epoch: Option<pb::Epoch>,
        request: &pb::ListPreparedRequest,
    ) -> Tried {
        let term = self.lead()?;
        let list = {
            let mut core = self.core.lock();
            let span = KeySpan::new(request.start.clone(), request.end.clone());
            if let Some(wait) = self.enter(&core, epoch, ReadSet::Span(&span))? {
                return Ok(wait);
            }
            let rows = self.node.engine.current();
            let view = EngineView::new(&*rows, core.span());
            let leader = self.leader(&mut core, term)?;
            leader.list_prepared(request, &view).map_err(|e| self.broken(&e))??
        };
        self.still_leads(term)?;
        Ok(Attempt::Done(Answer::ListPrepared(list)))
    }
}
