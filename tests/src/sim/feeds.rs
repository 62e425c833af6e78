//! A consumer keeps a copy of the bank from a slot's snapshot and its stream (rules O1 to O4). It
//! changes its node, also inside transactions, and falls behind. After each transaction the copy is
//! a whole bank, and at the end it has every acknowledged transfer once.

use std::sync::Arc;
use std::time::Duration;

use quorate_gateway::replication::command::{NewSlot, SnapshotUse};
use quorate_gateway::replication::plugins::Writing;
use quorate_gateway::replication::position::Lsn;
use quorate_gateway::replication::session::{Opened, SessionSlots};
use quorate_gateway::replication::stream::{Batch, Part};
use quorate_planner::catalog::ObjectId;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::functions::transactions::snapshot_name;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::sync::mpsc;

use super::bank::{Bank, STUCK_AFTER};
use super::checks::{Seen, Transfer, bank_sum, no_lost_acked_write};
use super::client::Failed;
use super::machine::Up;
use super::{runtime, system};

/// The longest time with one node, and between two connections.
const SPAN_MAX_MS: u64 = 4_000;
/// One connection in so many begins with a new slot.
const CONNECTIONS_PER_SLOT: u32 = 8;

struct Consumer {
    bank: Arc<Bank>,
    slot: String,
    copy: Seen,
    /// The copy has the transactions before this position. There is none without a slot.
    position: Option<Lsn>,
}

fn slots_of(up: &Up) -> Arc<SessionSlots> {
    SessionSlots::new(&up.gateway.slots, ObjectId(0))
}

/// Applies a line of `test_decoding`. The error says how it does not fit the copy.
fn apply(copy: &mut Seen, line: &str) -> Result<(), String> {
    let words = Vec::from_iter(line.split(' '));
    let values = words.iter().filter_map(|word| word.split_once("]:")?.1.parse().ok());
    let values: Vec<i64> = values.collect();
    let fits = match (&words[..], &values[..]) {
        ([_, "public.ledger:", "INSERT:", ..], &[id, from, to, amount]) => {
            copy.ledger.insert(id, Transfer { from, to, amount }).is_none()
        }
        ([_, "public.accounts:", kind, ..], &[id, balance]) => {
            copy.balances.insert(id, balance).is_some() == (*kind == "UPDATE:")
        }
        ([_, "public.accounts:", "DELETE:", ..], &[id]) => copy.balances.remove(&id).is_some(),
        ([_, table, ..], _) => !["public.ledger:", "public.accounts:"].contains(table),
        _ => false,
    };
    if fits { Ok(()) } else { Err(format!("the copy does not fit \"{line}\"")) }
}

impl Consumer {
    fn check(&self, found: Result<(), String>) {
        if let Err(why) = found {
            self.bank.trace().violation(format_args!("slot {}: {why}", self.slot));
        }
    }

    /// Replaces the slot, and copies its snapshot through another node.
    async fn subscribe(&mut self, up: &Up, reader: &Up) -> Result<(), Failed> {
        self.position = None;
        let slots = slots_of(up);
        match slots.drop_slot(&self.slot, true).await {
            Err(error) if error.sqlstate == SqlState::UNDEFINED_OBJECT => {}
            dropped => dropped.map_err(Failed::Sql)?,
        }
        let name = self.slot.clone();
        let plugin = String::from("test_decoding");
        let new = NewSlot { name, plugin, is_temporary: false, snapshot: SnapshotUse::Export };
        let group = slots.create_slot(&new).await.map_err(Failed::Sql)?;
        let begin = format!("BEGIN; SET TRANSACTION SNAPSHOT '{}'", snapshot_name(group.last().0));
        (self.copy, _) = self.bank.see(reader, &begin).await?;
        self.position = Some(group.end());
        Ok(())
    }

    fn take(&mut self, batch: Batch, pending: &mut Vec<String>) {
        for message in batch.messages {
            pending.push(String::from_utf8_lossy(&message.data).into_owned());
            if message.part == Part::Commit {
                let applied = pending.drain(..).try_for_each(|line| apply(&mut self.copy, &line));
                self.check(
                    applied.and_then(|()| bank_sum::check(&self.copy, self.bank.accounts())),
                );
                self.position = Some(message.position);
            }
        }
        self.position = self.position.max(Some(batch.complete));
    }

    /// Follows the stream up to a position.
    async fn follow(&mut self, up: &Up, from: Lsn, upto: Lsn) -> Result<(), SqlError> {
        let writing = Writing { style: Default::default(), encoding: None };
        let Opened { claim, stream } =
            slots_of(up).open((&self.slot, from), &Vec::new(), writing).await?;
        let (sender, mut batches) = mpsc::channel(1);
        let taking = async {
            let mut pending = Vec::new();
            while let Some(batch) = batches.recv().await.filter(|_| self.position < Some(upto)) {
                self.take(batch, &mut pending);
                claim.confirm(self.position.unwrap_or(from));
            }
        };
        let ended = runtime::unless(taking, stream.run(sender, None)).await;
        ended.unwrap_or(Ok(()))
    }

    /// One connection, which ends at a position or with its node.
    async fn connect(&mut self, (up, reader): (&Up, &Up), upto: Lsn) {
        let work = async {
            if self.position.is_none() {
                self.subscribe(up, reader).await?;
            }
            let from = self.position.unwrap_or_default();
            self.follow(up, from, upto).await.map_err(Failed::Sql)
        };
        match runtime::unless(up.life.over.cancelled(), work).await {
            Some(Err(Failed::Sql(error)))
                if error.sqlstate == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE
                    && self.position.is_some() =>
            {
                self.check(Err(error.to_string()));
            }
            Some(Err(why)) => self.bank.trace().event(format_args!("slot {}: {why}", self.slot)),
            Some(Ok(())) | None => {}
        }
    }

    /// Catches up with the bank, which has stopped.
    async fn finish(&mut self) {
        let outcomes = self.bank.outcomes_before(system::now());
        let mut end = None;
        for attempt in 0.. {
            if let Some(up) = self.bank.up_from(attempt) {
                let upto = *end.get_or_insert(up.gateway.slots.after_all_commits().await.end());
                self.connect((&up, &up), upto).await;
                if self.position >= end {
                    break;
                }
            }
            runtime::pause(Duration::from_millis(200)).await;
        }
        self.check(no_lost_acked_write::check(&self.copy, &outcomes));
    }
}

/// One consumer, until the bank stops.
pub(super) async fn work(bank: Arc<Bank>, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let slot = format!("copy_{seed}");
    let mut consumer = Consumer { bank: bank.clone(), slot, copy: Seen::default(), position: None };
    while !bank.stopped() {
        if let (Some(up), Some(reader)) = (bank.up_from(rng.random()), bank.up_from(rng.random())) {
            let span = Duration::from_millis(rng.random_range(1..SPAN_MAX_MS));
            runtime::within(span, consumer.connect((&up, &reader), Lsn(u64::MAX))).await;
        }
        runtime::pause(Duration::from_millis(rng.random_range(1..SPAN_MAX_MS))).await;
        consumer.position.take_if(|_| rng.random_ratio(1, CONNECTIONS_PER_SLOT));
    }
    if runtime::within(STUCK_AFTER, consumer.finish()).await.is_none() {
        consumer.check(Err(String::from("the stream is stuck")));
    }
}
