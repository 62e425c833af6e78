//! Runs a statement of a transaction block on the node that leads its rows, on a copy of the
//! transaction (rule G5). Nothing commits there, so after any obstacle the statement runs here.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_kvclient::Txn;
use quorate_kvclient::table_locks::{locks_from_pb, locks_to_pb};
use quorate_planner::error::SqlError;
use quorate_planner::kv::KvTxn as _;
use quorate_planner::plan::Prepared;
use quorate_proto::NodeId;
use quorate_proto::pb::statement_response::Outcome as Remote;
use quorate_proto::pb::{self};

use super::destination::Measured;
use super::guest::is_final;
use super::{Destination, messages};
use crate::executor::transaction::State;
use crate::executor::{Executor, Outcome, Params, PreparedStatement, Situation};

impl Executor {
    /// The other node on which a statement of a block should run. That is the leader of its rows,
    /// once the statement has needed several calls here.
    pub(in crate::executor) fn destination_in_block(
        &mut self,
        prepared: &PreparedStatement,
        plan: &Arc<Prepared>,
        params: &Params,
    ) -> Option<Destination> {
        let is_of_client = self.nesting.depth == 0 && self.guest.is_none();
        let is_in_block = matches!(self.txn.state, State::Block(_));
        if !(is_in_block && is_of_client) || self.situation.is_tentative {
            return None;
        }
        // Such a query computes only the rows that its client fetches.
        if self.situation.in_portions && plan.writes_by().is_none() {
            return None;
        }
        let destination = self.leader_for(prepared, Some(plan), params)?;
        if destination.route.is_none() || plan.gains_in_block(destination.call.as_ref()) {
            return Some(destination);
        }
        let Destination { plan, call, .. } = destination;
        self.forwarding.measured = Some(Measured { plan, call, calls_before: self.calls_made() });
        None
    }

    /// The sequential calls of the transaction, and those of the session for sequence values.
    fn calls_made(&self) -> u64 {
        self.txn.open().map_or(0, |open| open.txn.costs().rpc_rounds) + self.sequences.calls()
    }

    /// Tells the plan of the statement that has just ended how many calls it has needed.
    pub(crate) fn learn_calls(&mut self) {
        let Some(Measured { plan, call, calls_before }) = self.forwarding.measured.take() else {
            return;
        };
        // The other node gives back a statement that defers a check.
        if self.txn.open().is_some_and(|open| open.deferred.is_empty()) {
            plan.ran_in_block(call.as_ref(), self.calls_made().saturating_sub(calls_before));
        }
    }

    /// The version of the transaction's catalog, if a copy of the transaction can stand for it.
    fn lendable_catalog(&self) -> Option<u64> {
        let open = self.txn.open()?;
        let base = &open.schema.view.base;
        let is_lendable = !open.schema.has_changes()
            && self.gateway.catalog().is_current(base)
            && (open.txn.takes_snapshot() || open.txn.read_ts() >= base.changed_at)
            && !open.deferred.has_modes()
            && !open.deferred.vacated.is_watched()
            // The stand-in would wait for this session.
            && self.txn.locks.held().iter().all(|(_, mode)| mode.is_weak());
        is_lendable.then(|| base.catalog.version())
    }

    /// Runs the statement that has just begun on another node. `None` if it has to run here.
    ///
    /// # Errors
    /// That of the statement.
    pub(in crate::executor) async fn forward_in_block(
        &mut self,
        prepared: &PreparedStatement,
        params: &Params,
        destination: Destination,
    ) -> Result<Option<Outcome>, SqlError> {
        let outcome = self.lend_to(destination, prepared, params).await;
        outcome.inspect_err(|error| self.statement_failed(error))
    }

    async fn lend_to(
        &mut self,
        Destination { route, plan, call }: Destination,
        prepared: &PreparedStatement,
        params: &Params,
    ) -> Result<Option<Outcome>, SqlError> {
        let (Some(route), txn) = (self.route_or_any(route).await, self.current_txn()?) else {
            return Ok(None);
        };
        let (Some(catalog_version), Some(mut request)) =
            (self.lendable_catalog(), self.request(prepared, &plan, params))
        else {
            return Ok(None);
        };
        let Some((mut loan, copy)) = txn.lend(&route).await? else { return Ok(None) };
        let text = std::mem::take(&mut request.text);
        request.block = Some(pb::OpenBlock { text, catalog_version, txn: Some(copy) });
        let exclusions = self.gateway.kv().table_locks.exclusions();
        let mut response = self.exchange(&route, request, false, std::future::pending()).await?;
        if response.outcome() != Remote::Unknown {
            loan.answered(&mut response);
        }
        let result = response.block.take().filter(|result| self.take_relations(result, exclusions));
        if !result.map_or(Ok(false), |result| loan.accept(result))? {
            plan.was_given_back(call.as_ref());
            self.gateway.metrics.returned.fetch_add(1, Ordering::Relaxed);
            return Ok(None);
        }
        self.gateway.metrics.forwarded.fetch_add(1, Ordering::Relaxed);
        self.recorder.runs_on(NodeId(route.leader_node_id));
        let outcome = self.outcome_of(&plan, response)?;
        txn.mark_returned();
        Ok(Some(outcome))
    }

    /// Locks and pins the relations that the other node has used. Returns `false` if one has
    /// changed, or a strong table lock may have come between that node's locks and these.
    fn take_relations(&self, result: &pb::BlockResult, exclusions_before: u64) -> bool {
        let (Some(open), Some(relations)) = (self.txn.open(), locks_from_pb(&result.relations))
        else {
            return false;
        };
        let (locks, mark) = (&self.txn.locks, self.txn.locks.mark());
        let is_taken = locks.try_lock(&relations)
            && self.gateway.kv().table_locks.exclusions() == exclusions_before
            && open.usage.pin.add_uses(&open.schema.view.base, &relations);
        if !is_taken {
            locks.back_to(mark);
        }
        is_taken
    }

    /// Runs a statement of another node's block. `None` if it has to run there.
    pub(crate) async fn run_for_block(
        &mut self,
        statement: (&Arc<PreparedStatement>, &pb::StatementRequest),
        limit: Duration,
    ) -> Option<pb::StatementResponse> {
        let response = self.run_on_copy(statement, limit).await;
        self.abandon_forwarded();
        self.txn.leave();
        self.take_notices();
        response
    }

    async fn run_on_copy(
        &mut self,
        (prepared, request): (&Arc<PreparedStatement>, &pb::StatementRequest),
        limit: Duration,
    ) -> Option<pb::StatementResponse> {
        let block = request.block.as_ref()?;
        let (txn, borrowed) = Txn::borrow(self.gateway.kv().clone(), block.txn.as_ref()?)?;
        self.recorder.begin_transaction(false);
        self.txn.begin_borrowed(txn);
        let has_catalog = |executor: &Self| {
            let version = executor.txn.open().map(|open| open.schema.view.base.catalog.version());
            version == Some(block.catalog_version)
        };
        if !has_catalog(self) {
            return None;
        }
        self.advisory.grants.forget_last();
        self.stand_in_for(request, limit);
        let situation = Situation { is_text: true, ..Situation::default() };
        let running = self.run_for_rows(prepared, request, situation);
        let ran = quorate_kvclient::runtime::within(limit, running).await;
        self.take_over_settings();
        self.sequences.end_statement();
        let is_within_limits = self.check_notices().is_ok();
        let (ran, effects) = self.take_effects(ran);
        let mut response = match ran {
            Ok(pb::StatementResponse { tag, rows, .. }) => {
                pb::StatementResponse { outcome: Remote::Done.into(), tag, rows, ..effects }
            }
            Err(error) if is_final(&error) => {
                pb::StatementResponse { error: Some(messages::error(error)), ..effects }
            }
            Err(_) => return None,
        };
        if !(is_within_limits && has_catalog(self) && self.txn.open()?.deferred.is_unused()) {
            return None;
        }
        response.costs = self.statement_costs().ok();
        response.block = Some(pb::BlockResult {
            has_grant: !self.advisory.grants.last().is_zero(),
            relations: locks_to_pb(&self.txn.open()?.pin.uses()),
            ..borrowed.hand_back(response.error.is_some())?
        });
        Some(response)
    }
}
