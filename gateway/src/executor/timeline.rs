//! What a session's transaction did and what it cost, statement by statement: `SHOW LAST
//! TRANSACTION`.

use std::sync::Arc;
use std::time::Duration;

use quorate_kvclient::commit::Committed;
use quorate_kvclient::costs::Costs;
use quorate_kvclient::errors::shortened;
use quorate_proto::NodeId;

/// The most events kept for a transaction; later ones are only counted.
const EVENTS_MAX: usize = 1_000;
/// A timeline keeps the room for so many events from one transaction to the next.
const EVENTS_KEPT: usize = 32;
/// The longest statement text that is kept unshortened, in bytes.
const TEXT_SHARED_MAX: usize = 1_000;

/// The columns of `SHOW LAST TRANSACTION`.
pub const COLUMNS: &[&str] = &[
    "at_ms",
    "took_ms",
    "event",
    "rpc_rounds",
    "consensus_rounds",
    "rows_read",
    "lock_ms",
    "clock_wait_ms",
    "moved",
    "begun_again",
    "follower_reads",
];

#[derive(Debug, Clone)]
enum What {
    /// A statement, with the other node that has run it for a block.
    Statement(Arc<str>, Option<NodeId>),
    Commit(Committed),
    RolledBack,
    Failed(String),
    RunAgain(&'static str),
    Forwarded(NodeId),
    LeftOut(usize),
}

#[derive(Debug, Clone)]
struct Event {
    at: Duration,
    took: Option<Duration>,
    what: What,
    /// The transaction's costs before and after the event.
    before: Costs,
    after: Costs,
}

/// The events of a transaction.
#[derive(Debug, Clone, Default)]
pub struct Timeline {
    began: Duration,
    events: Vec<Event>,
    /// A statement is running.
    running: bool,
}

impl Timeline {
    /// Starts the timeline of another transaction.
    pub fn restart(&mut self, now: Duration) {
        (self.began, self.running) = (now, false);
        self.events.clear();
        self.events.shrink_to(EVENTS_KEPT);
    }

    fn push(&mut self, at: Duration, what: What, costs: Costs) {
        if self.events.len() < EVENTS_MAX {
            self.events.push(Event { at, took: None, what, before: costs, after: costs });
            return;
        }
        match self.events.last_mut() {
            Some(Event { what: What::LeftOut(count), .. }) => *count += 1,
            _ => self.events.push(Event {
                at,
                took: None,
                what: What::LeftOut(1),
                before: costs,
                after: costs,
            }),
        }
    }

    /// Records the start of a statement.
    pub fn statement(&mut self, now: Duration, text: &Arc<str>, costs: Costs) {
        // Only the start of the text is shown, and a transaction may have many statements.
        let text = match text.len() > TEXT_SHARED_MAX {
            true => Arc::from(shortened(text)),
            false => text.clone(),
        };
        self.push(now, What::Statement(text, None), costs);
        self.running = true;
    }

    /// Records that a statement, usually the last one, continues.
    pub fn resumed(&mut self) {
        self.running = true;
    }

    /// Records that the last statement has returned all its rows. The first call returns its
    /// duration.
    pub fn ended(&mut self, now: Duration, costs: Costs) -> Option<Duration> {
        let ended = std::mem::take(&mut self.running);
        let last = self.events.last_mut().filter(|l| matches!(l.what, What::Statement(..)))?;
        last.took = Some(now.saturating_sub(last.at));
        last.after = costs;
        last.took.filter(|_| ended)
    }

    /// Records a commit, with the time and the costs at its start and at its end.
    pub fn commit(
        &mut self,
        (since, before): (Duration, Costs),
        (now, after): (Duration, Costs),
        done: Result<Committed, String>,
    ) {
        self.push(since, done.map_or_else(What::Failed, What::Commit), before);
        if let Some(last) = self.events.last_mut() {
            last.took = Some(now.saturating_sub(since));
            last.after = after;
        }
    }

    /// Records a rollback.
    pub fn rolled_back(&mut self, now: Duration) {
        self.push(now, What::RolledBack, Costs::default());
    }

    /// Records an error of the running statement. A repeated report is ignored.
    pub fn failed(&mut self, now: Duration, error: String, costs: Costs) {
        if self.running {
            self.ended(now, costs);
            self.push(now, What::Failed(error), costs);
        }
    }

    /// Records that another node has run and committed the statement.
    pub fn forwarded(&mut self, now: Duration, node: NodeId, costs: Costs) {
        self.ended(now, costs);
        self.push(now, What::Forwarded(node), Costs::default());
    }

    /// Records that another node has run the last statement.
    pub fn runs_on(&mut self, node: NodeId) {
        if let Some(Event { what: What::Statement(_, place), .. }) = self.events.last_mut() {
            *place = Some(node);
        }
    }

    /// Records a retry.
    pub fn run_again(&mut self, now: Duration, why: &'static str) {
        self.push(now, What::RunAgain(why), Costs::default());
    }

    /// The rows of `SHOW LAST TRANSACTION`.
    pub fn rows(&self) -> Vec<Vec<String>> {
        self.events.iter().map(|event| self.row(event)).collect()
    }

    fn row(&self, event: &Event) -> Vec<String> {
        let what = match &event.what {
            What::Statement(text, None) => shortened(text),
            What::Statement(text, Some(node)) => {
                format!("{} (forwarded to node {})", shortened(text), node.0)
            }
            What::Commit(Committed::Nothing) => String::from("COMMIT (nothing was written)"),
            What::Commit(Committed::InOneRange) => String::from("COMMIT (one range)"),
            What::Commit(Committed::InRanges) => String::from("COMMIT (many ranges)"),
            What::RolledBack => String::from("ROLLBACK"),
            What::Failed(error) => format!("failed: {error}"),
            What::RunAgain(why) => format!("run again: {why}"),
            What::Forwarded(node) => format!("COMMIT (forwarded to node {})", node.0),
            What::LeftOut(count) => format!("{count} more events"),
        };
        let cost = event.after.since(&event.before);
        vec![
            millis(event.at.saturating_sub(self.began)),
            event.took.map(millis).unwrap_or_default(),
            what,
            cost.rpc_rounds.to_string(),
            cost.consensus_rounds.to_string(),
            cost.rows_read.to_string(),
            millis(cost.locking),
            millis(cost.clock_wait),
            cost.moves.to_string(),
            cost.begun_again.to_string(),
            cost.follower_reads.to_string(),
        ]
    }
}

/// Formats milliseconds with three decimals.
fn millis(span: Duration) -> String {
    format!("{}.{:03}", span.as_millis(), span.as_micros() % 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_event_shows_what_it_has_cost() {
        let ms = Duration::from_millis;
        let mut timeline = Timeline::default();
        timeline.restart(ms(100));
        let mut costs = Costs { rpc_rounds: 5, ..Costs::default() };
        timeline.statement(ms(101), &Arc::from("select 1"), costs);
        costs.rpc_rounds = 7;
        costs.locking = ms(3);
        timeline.ended(ms(104), costs);
        let before = (ms(110), costs);
        costs.rpc_rounds += 1;
        costs.consensus_rounds += 1;
        costs.clock_wait += Duration::from_micros(5);
        timeline.commit(before, (ms(112), costs), Ok(Committed::InOneRange));
        let rows = timeline.rows();
        assert_eq!(
            rows[0],
            ["1.000", "3.000", "select 1", "2", "0", "0", "3.000", "0.000", "0", "0", "0"]
        );
        assert_eq!(rows[1][1..5], ["2.000", "COMMIT (one range)", "1", "1"]);
        assert_eq!(rows[1][7], "0.005");
    }

    #[test]
    fn what_failed_shows_what_it_has_cost_until_then() {
        let ms = Duration::from_millis;
        let mut timeline = Timeline::default();
        timeline.restart(ms(0));
        let mut costs = Costs::default();
        timeline.statement(ms(1), &Arc::from("select 1"), costs);
        costs.locking = ms(9);
        for _ in 0..2 {
            timeline.failed(ms(10), String::from("no"), costs);
        }
        timeline.resumed();
        timeline.failed(ms(10), String::from("no more"), costs);
        let before = costs;
        costs.consensus_rounds = 1;
        timeline.commit((ms(11), before), (ms(13), costs), Err(String::from("lost")));
        let rows = timeline.rows();
        assert_eq!(rows.len(), 4);
        assert_eq!(rows[0][1..3], ["9.000", "select 1"]);
        assert_eq!(rows[0][6], "9.000");
        assert_eq!(rows[1][2], "failed: no");
        assert_eq!(rows[2][2], "failed: no more");
        assert_eq!(rows[3][1..5], ["2.000", "failed: lost", "0", "1"]);
    }

    #[test]
    fn of_a_long_text_only_the_beginning_is_kept() {
        let text: Arc<str> = Arc::from(format!("select {}", "1, ".repeat(1_000)));
        let mut timeline = Timeline::default();
        timeline.statement(Duration::ZERO, &text, Costs::default());
        let What::Statement(kept, _) = &timeline.events[0].what else { panic!("a statement") };
        assert!(kept.len() < TEXT_SHARED_MAX);
        assert_eq!(timeline.rows()[0][2], quorate_kvclient::errors::shortened(&text));
    }

    #[test]
    fn a_long_transaction_is_cut_off() {
        let mut timeline = Timeline::default();
        for _ in 0..EVENTS_MAX + 5 {
            timeline.rolled_back(Duration::ZERO);
        }
        assert_eq!(timeline.rows().len(), EVENTS_MAX + 1);
        assert_eq!(timeline.rows()[EVENTS_MAX][2], "5 more events");
    }
}
