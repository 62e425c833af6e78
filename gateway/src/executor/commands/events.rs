//! Runs a schema change between its event triggers.

use std::sync::Arc;

use quorate_planner::catalog::listed::events::{Event, EventTrigger};
use quorate_planner::ddl::{DdlOp, Origin};
use quorate_planner::error::SqlError;
use quorate_planner::kv::KvTxn as _;
use quorate_planner::rows::{Demands, Run, supervised};
use quorate_planner::session::events::Report;
use quorate_planner::syntax::tokens::{is_word, tokenize};

use crate::executor::Executor;
use crate::executor::outcome::Outcome;

/// Whether a statement is `CREATE INDEX CONCURRENTLY`, which must not keep writers waiting.
fn is_concurrent(op: &DdlOp, text: &str) -> bool {
    let tokens = tokenize(text).unwrap_or_default();
    let is_it = |two: &[_]| is_word(two.first(), "index") && is_word(two.last(), "concurrently");
    op.tag() == "CREATE INDEX" && tokens.windows(2).take(3).any(is_it)
}

impl Executor {
    /// The event triggers that a statement fires.
    pub(super) fn event_triggers(&self, op: &DdlOp) -> Vec<EventTrigger> {
        let catalog = self.txn.catalog();
        let all = catalog.fired_by(op.tag(), self.settings.cached().is_replica);
        all.into_iter()
            .filter(|_| op.fires_events() && !self.situation.is_element)
            .cloned()
            .collect()
    }

    /// Runs a statement and its triggers in one transaction. A concurrent index build commits by
    /// itself, between the transactions of its triggers.
    pub(super) async fn ddl_with_events(
        &mut self,
        (op, text): (&DdlOp, &Arc<str>),
        triggers: &[EventTrigger],
    ) -> Result<Outcome, SqlError> {
        let is_alone = self.txn.is_idle() && is_concurrent(op, text);
        if self.txn.is_idle() && !is_alone {
            self.begin_implicit();
        }
        self.fire_event(Event::Start, triggers, (&Report::before(op), text)).await?;
        if is_alone && !self.txn.is_idle() {
            Box::pin(self.finish_implicit()).await?;
            while self.lock_for(op, Origin::Written, &[], text).await? {}
        }
        let before = self.txn.catalog();
        let done = self.ddl(op, Origin::Written).await?;
        let report = Report::after(op, [&before, &self.txn.catalog()])?;
        for event in [Event::Drop, Event::End].into_iter().filter(|event| report.has(*event)) {
            self.fire_event(event, triggers, (&report, text)).await?;
        }
        Ok(done)
    }

    async fn fire_event(
        &mut self,
        event: Event,
        triggers: &[EventTrigger],
        (report, text): (&Report, &Arc<str>),
    ) -> Result<(), SqlError> {
        for trigger in triggers.iter().filter(|trigger| trigger.event == event) {
            if self.txn.is_idle() {
                self.begin_implicit();
            }
            self.txn.next_statement(&self.settings, text);
            // The statement is not retried after a conflict.
            self.txn.running()?.txn.lock_before_writing();
            let fire = async |run: Run| supervised(&*run.session, report.fire(trigger, &run)).await;
            Box::pin(self.with_routines(&Demands::default(), fire)).await?;
        }
        Ok(())
    }
}
