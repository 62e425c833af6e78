//! Chooses the node on which a statement runs.

use std::sync::Arc;

use bytes::Bytes;
use quorate_kvclient::ranges::Route;
use quorate_planner::parse::StatementKind;
use quorate_planner::plan::Prepared;
use quorate_planner::plan::home::{Call, Course, Values};
use quorate_planner::plan::reach::{Known, Reach};
use quorate_planner::session::context::Restriction;
use quorate_planner::syntax::fingerprint::Literal;
use quorate_txn::keys::TABLE_TAG;

use crate::executor::{Executor, Params, PreparedStatement};

/// Where an execution is sent.
pub struct Destination {
    /// The range that it is expected to write, with its leader; `None` in a rehearsal.
    pub(super) route: Option<Route>,
    /// The plan and the call that remember how it went.
    pub(super) plan: Arc<Prepared>,
    pub(super) call: Option<Call>,
}

/// An execution whose keys will show its tables and its shard key.
pub(super) struct Observed {
    plan: Arc<Prepared>,
    params: Params,
    lifted: Vec<Literal>,
    call: Option<Call>,
    /// The rounds of calls that the transaction had made before, and whether it had written.
    before: (u64, bool),
}

/// An execution in a block whose calls will show whether it gains on another node.
pub(super) struct Measured {
    pub plan: Arc<Prepared>,
    pub call: Option<Call>,
    pub calls_before: u64,
}

impl Executor {
    /// The other node on which a statement should run, if it `is_alone` in its transaction.
    pub fn destination(
        &mut self,
        prepared: &PreparedStatement,
        params: &Params,
        is_alone: bool,
    ) -> Option<Destination> {
        (self.forwarding.observed, self.forwarding.measured) = (None, None);
        (is_alone && self.txn.is_idle()).then(|| self.leader_for(prepared, None, params))?
    }

    /// The other node that leads the rows of a statement, if the statement may run there. Without
    /// the `current` plan, the last one decides.
    pub(super) fn leader_for(
        &mut self,
        prepared: &PreparedStatement,
        current: Option<&Arc<Prepared>>,
        params: &Params,
    ) -> Option<Destination> {
        let (statement, described) = (&prepared.statement, prepared.plan.as_ref()?);
        let is_plain = statement.kind == StatementKind::Plan && prepared.args.is_none();
        if !is_plain || statement.as_of.is_some() {
            return None;
        }
        let (settings, catalog) = (self.settings.cached(), || self.txn.catalog());
        let rehearses = settings.rehearses_forwarding && !described.has_to_stay();
        let stays = !rehearses && matches!(described.reach(catalog), Known::Stays);
        // The other node would not restrict the statement's code.
        let stays = stays || self.restriction != Restriction::None;
        // Nor would its commit check the claim of a task (rule J1).
        let stays = stays || quorate_kvclient::claims::held().is_some();
        // It would read the literals with the current settings.
        let stays = stays || statement.literal_style(&self.settings.style()).is_some();
        if stays || !settings.forwards_statements || !self.can_travel() {
            return None;
        }
        let latest = || prepared.latest.lock().as_ref().map(|planned| planned.plan.clone());
        let plan = current.cloned().or_else(latest).unwrap_or_else(|| described.clone());
        let call = self.gateway.calls.find(&plan, &statement.text);
        if rehearses {
            return Some(Destination { route: None, plan, call });
        }
        let values = (&params[..], &statement.lifted[..], call.as_ref());
        let key = match self.course(&plan, values)? {
            Course::Go(key) => key,
            Course::Follow(reach) => self.key_at_leader(&plan, &*reach?, values)?,
            Course::Observe => {
                let (params, lifted) = (params.clone(), statement.lifted.clone());
                let txn = self.txn.open().map(|open| &open.txn);
                let before =
                    txn.map_or((0, false), |txn| (txn.costs().rpc_rounds, txn.has_writes()));
                self.forwarding.observed = Some(Observed { plan, params, lifted, call, before });
                return None;
            }
        };
        let route = Some(self.gateway.kv().sender().remote_route(&key)?);
        plan.gains_elsewhere(call.as_ref()).then_some(Destination { route, plan, call })
    }

    /// Asks the plan first, and then what earlier executions have shown.
    fn course(&self, plan: &Prepared, values: Values<'_>) -> Option<Course> {
        let known = plan.reach(|| self.txn.catalog());
        let key = match known {
            Known::Stays => return None,
            Known::Tables(reach) => self.key_at_leader(plan, reach, values),
            Known::Nothing => self.key_of_only_range(),
            Known::Long => None,
        };
        let is_unknown = matches!(known, Known::Nothing);
        if key.is_some() || !(is_unknown || self.gateway.catalog().has_groups()) {
            return key.map(Course::Go);
        }
        Some(plan.course(values))
            .filter(|course| is_unknown || !matches!(course, Course::Follow(_)))
    }

    /// A key in the range of a statement's first rows, if its leader also leads the other tables.
    fn key_at_leader(&self, plan: &Prepared, reach: &Reach, values: Values<'_>) -> Option<Bytes> {
        let sender = self.gateway.kv().sender();
        let of_all = sender.common_leader(&reach.span.start, &reach.span.end);
        if of_all.is_some() && of_all == sender.connector().this_node() {
            return Some(reach.span.start.clone());
        }
        let key = plan.key_in(reach, values).or_else(|| of_all.map(|_| reach.likely_key()))?;
        let leader = sender.common_leader(&key, &key)?;
        let mut others = reach.others.iter();
        others
            .all(|span| sender.common_leader(&span.start, &span.end) == Some(leader))
            .then_some(key)
    }

    /// A key of the range that holds all tables, if there is one.
    fn key_of_only_range(&self) -> Option<Bytes> {
        let key = Bytes::from_static(&[TABLE_TAG]);
        self.gateway.kv().sender().cached_route(&key)?.range.end.is_empty().then_some(key)
    }

    /// Gives the keys of an observed statement to its plan.
    pub(crate) fn learn_from(&mut self, keys: &[Bytes]) {
        let observed = self.forwarding.observed.take().zip(self.txn.open());
        if let Some((Observed { plan, params, lifted, call, before }, open)) = observed {
            let (rounds_before, had_written) = before;
            let written = open.txn.first_written().filter(|_| !had_written);
            let rounds = open.txn.costs().rpc_rounds.saturating_sub(rounds_before);
            let rounds = rounds + u64::from(written.is_some());
            let values = (&params[..], &lifted[..], call.as_ref());
            plan.learn(open.catalog(), values, (keys, written.as_ref()), rounds);
        }
    }
}
