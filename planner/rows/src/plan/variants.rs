//! The plans of one statement for different values of its parameters.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Poll;

use parking_lot::RwLock;
use quorate_bind::tree::{Body, Bound, Command, Op};
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;

use super::questions::{Answers, Values};
use super::{Planning, prune};
use crate::executable::within;
use crate::statistics::Statistics;
use crate::{Executable, KeyReads, KeyResult, Run, Supervision};

/// The plans that a statement keeps. The oldest one gives way to a new one.
const PLANS_MAX: usize = 16;

/// A planned statement, which is planned again for values that may change the choice of its plan.
#[derive(Debug)]
pub struct Variants {
    first: Arc<Executable>,
    /// `None` if the first plan fits all values.
    others: Option<Box<Others>>,
}

#[derive(Debug)]
struct Others {
    bound: Bound,
    statistics: Option<Arc<Statistics>>,
    plans: RwLock<VecDeque<(Answers, Arc<Executable>)>>,
}

impl Others {
    /// A plan that fits some values. One that `runs_flat` spares the estimates if it has no rival.
    fn find(&self, values: &Values<'_>, runs_flat: bool) -> Option<Arc<Executable>> {
        let plans = self.plans.read();
        let fits = |(answers, plan): &&(Answers, Arc<Executable>)| {
            answers.fit(values, !(runs_flat && plan.has_no_rival()))
        };
        plans.iter().find(fits).map(|(_, plan)| Arc::clone(plan))
    }
}

/// Whether a statement inserts a list of rows, which may be long and leaves no choice.
fn is_plain_insert(bound: &Bound) -> bool {
    let Body::Modify(modify) = &bound.body else { return false };
    let reads =
        |op: &Op| matches!(op, Op::Table(_)) || op.exprs().iter().any(|expr| expr.has_subquery());
    modify.command == Command::Insert
        && bound.reads.len() <= 1
        && bound.ctes.is_empty()
        && !modify.source.contains(&reads)
}

impl Variants {
    /// Plans a statement for the parameters that are known already. One that `stays_open` can be
    /// planned again in any case.
    pub fn new(
        planning: Planning<'_>,
        mut bound: Bound,
        params: &[Datum<'static>],
        stays_open: bool,
    ) -> SqlResult<Self> {
        prune::rewrite(&mut bound)?;
        let kept = (stays_open || !is_plain_insert(&bound)).then(|| bound.clone());
        let params = if kept.is_some() { params } else { &[] };
        let (planned, answers) = planning.plan_for(bound, Values { params, session: None })?;
        let first = Executable::new(planned)?;
        let others = kept.filter(|_| stays_open || !answers.is_empty()).map(|bound| {
            let plans = RwLock::new(VecDeque::from([(answers, Arc::clone(&first))]));
            Box::new(Others { bound, statistics: planning.statistics.cloned(), plans })
        });
        Ok(Self { first, others })
    }

    /// The plan that was made first. All plans write to the same tables.
    pub fn first(&self) -> &Arc<Executable> {
        &self.first
    }

    /// The number of plans that are kept.
    pub fn count(&self) -> usize {
        self.others.as_ref().map_or(1, |others| others.plans.read().len())
    }

    /// Executes a query by key as a flat program. `None` if that fails, or if no plan for these
    /// values is kept.
    pub fn read_by_key(
        &self,
        params: &[Datum<'static>],
        supervision: Supervision<'_>,
        reads: &dyn KeyReads,
    ) -> Option<KeyResult> {
        let step = || {
            let plan = match &self.others {
                Some(others) => others.find(&Values { params, session: None }, true),
                None => Some(Arc::clone(&self.first)),
            };
            plan.map_or(Poll::Ready(Ok(None)), |plan| plan.read_by_key(params, supervision, reads))
        };
        if let Poll::Ready(Ok(result)) = supervision.run(step) { result } else { None }
    }

    /// The plan for an execution. With `is_fresh` it is a new one, which is not kept.
    pub fn for_values(
        &self,
        run: &Run,
        params: &[Datum<'static>],
        is_fresh: bool,
    ) -> SqlResult<Arc<Executable>> {
        let Some(others) = &self.others else { return Ok(Arc::clone(&self.first)) };
        let values = Values { params, session: Some(&|which| run.session.value(which)) };
        let find = || (!is_fresh).then(|| others.find(&values, false)).flatten();
        let make = || {
            let (first, statistics) = (self.first.planned(), others.statistics.as_ref());
            let (engine, placement) = (first.engine.as_ref(), first.placement);
            let planning = Planning { catalog: &run.catalog, statistics, engine, placement };
            let (planned, answers) = planning.plan_for(others.bound.clone(), values)?;
            let plan = Executable::new(planned)?;
            if !is_fresh {
                let mut plans = others.plans.write();
                plans.truncate(PLANS_MAX - 1);
                plans.push_front((answers, Arc::clone(&plan)));
            }
            Ok(plan)
        };
        match within(&*run.session, || Poll::Ready(find().map_or_else(make, Ok))) {
            Poll::Ready(plan) => plan,
            Poll::Pending => unreachable!("planning does not wait"),
        }
    }
}
