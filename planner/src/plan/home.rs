//! Learns a statement's tables, and which of its values is its shard key, from the keys that its
//! executions touch. So it also works for calls of routines. A wrong guess only costs time.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_catalog::{CatalogSnapshot, ObjectId, TableDef};
use quorate_syntax::fingerprint::{Literal, take_values};
use quorate_txn::keys::{Bucket, table_and_index};
use quorate_types::keyenc::Datum;

use super::Prepared;
use super::reach::Reach;

/// The first executions, which are all observed.
const OBSERVED_FIRST: u32 = 3;
/// After those, one in so many is.
const OBSERVED_ONE_IN: u32 = 128;
/// The same for a statement that uses a group, while its shard key is not known.
const RELEARNED_ONE_IN: u32 = 16;
/// The most values of a statement that are candidates.
const VALUES_MAX: usize = 32;
/// What a value gains by giving the right bucket. Each observation takes a quarter from all.
const HIT: u8 = 64;
/// The score from which a value counts as the shard key: that of two hits.
const SCORE_MIN: u8 = HIT + HIT / 4 * 3;
/// After so many forwarded executions in a row that needed a single call, a statement stays.
const SINGLE_CALLS_MAX: u32 = 4;
/// For how many executions it then stays, and also after one that needed its own session.
const STAYS: u32 = 128;
/// So many executions in blocks are forwarded, until one shows again what it needs here.
const GOES: u32 = 128;
/// So many stay after one was given back, which a single busy row can cause.
const STAYS_IN_BLOCKS: u32 = 32;
/// The most shapes of calls that are known, and the longest text of such a call.
const CALLS_MAX: (usize, usize) = (1_024, 8 << 10);

/// What is known of calls whose arguments are literals. They have a plan for each set of values, so
/// their plans cannot learn anything.
#[derive(Debug, Default)]
pub struct Calls(Mutex<HashMap<String, Arc<Home>>>);

/// One such call.
#[derive(Debug)]
pub struct Call {
    home: Arc<Home>,
    literals: Vec<Literal>,
}

impl Calls {
    /// The call that a statement is, if it may be one.
    pub fn find(&self, plan: &Prepared, text: &str) -> Option<Call> {
        if !plan.param_types.is_empty() || !plan.may_call_routines() || text.len() > CALLS_MAX.1 {
            return None;
        }
        let ((shape, literals), mut all) = (take_values(text), self.0.lock());
        if all.len() == CALLS_MAX.0 && !all.contains_key(&shape) {
            all.clear();
        }
        Some(Call { home: all.entry(shape).or_default().clone(), literals })
    }
}

/// What is known of a statement's shard key.
#[derive(Debug, Default)]
pub(super) struct Home(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    executions: u32,
    /// A table of the group that the statement begins in.
    table: Option<Arc<TableDef>>,
    scores: [u8; VALUES_MAX],
    /// The tables of the last observed execution.
    reach: Option<Arc<Reach>>,
    /// The last forwarded executions that needed a single call.
    single_calls: u32,
    /// The next executions that are not forwarded.
    stays: u32,
    /// The last execution in a block has needed several calls to the leader of its rows.
    was_slow_in_block: bool,
    /// The next executions in blocks that are forwarded.
    goes: u32,
    /// The next executions in blocks that stay, whatever they need.
    stays_in_blocks: u32,
}

/// Where an execution should run.
#[derive(Debug)]
pub enum Course {
    /// Here, and [`Prepared::learn`] should be given its keys.
    Observe,
    /// At the leader of these tables, if they are known and have one.
    Follow(Option<Arc<Reach>>),
    /// At the leader of this key.
    Go(Bytes),
}

/// The client's parameters and the lifted literals of an execution, or else its call.
pub type Values<'a> = (&'a [Datum<'static>], &'a [Literal], Option<&'a Call>);

impl Prepared {
    /// Whether the statement needs its own session.
    pub fn has_to_stay(&self) -> bool {
        self.explain.is_some() || self.advisory || self.current_of.is_some()
    }

    fn home<'a>(&'a self, call: Option<&'a Call>) -> &'a Mutex<Known> {
        call.map_or(&self.home.0, |call| &call.home.0)
    }

    /// The bucket that a value of the statement would have as the shard key of a table.
    fn bucket(
        &self,
        table: &TableDef,
        (params, lifted, call): Values<'_>,
        at: usize,
    ) -> Option<Bucket> {
        let (group, ty) = (table.group()?, table.shard_key()?.ty);
        if let Some(call) = call {
            return group.bucket_of(&call.literals.get(at)?.value_as(ty).ok()?, ty).ok();
        }
        match at.checked_sub(self.param_types.len()) {
            None => group.bucket_of(params.get(at)?, ty).ok(),
            Some(at) => {
                let value = lifted.get(at)?.value_as(*self.lifted_types.get(at)?).ok()?;
                group.bucket_of(&value, ty).ok()
            }
        }
    }

    /// Counts an execution, and chooses where it runs.
    pub fn course(&self, values: Values<'_>) -> Course {
        let mut known = self.home(values.2).lock();
        known.executions = known.executions.wrapping_add(1);
        let is_lost = known.table.is_some() && known.scores.iter().all(|score| *score < SCORE_MIN);
        let one_in = if is_lost { RELEARNED_ONE_IN } else { OBSERVED_ONE_IN };
        if known.executions <= OBSERVED_FIRST || known.executions.is_multiple_of(one_in) {
            return Course::Observe;
        }
        let best = known.scores.iter().enumerate().rev().max_by_key(|(_, score)| **score);
        let key = best.filter(|(_, score)| **score >= SCORE_MIN).and_then(|(at, _)| {
            let table = known.table.as_ref()?;
            Some(self.bucket(table, values, at)?.key(&table.prefix()))
        });
        key.map_or_else(|| Course::Follow(known.reach.clone()), Course::Go)
    }

    /// Takes the keys that an execution has touched, and the first one that it has written. An
    /// execution with a single round of calls gains nothing by running elsewhere.
    pub fn learn(
        &self,
        catalog: &CatalogSnapshot,
        values: Values<'_>,
        (keys, written): (&[Bytes], Option<&Bytes>),
        rounds: u64,
    ) {
        let table_of = |key: &Bytes| catalog.table_of_storage(ObjectId(table_and_index(key)?.0));
        let keys = keys.iter().filter(|_| rounds > 1);
        let first = keys.clone().find_map(|key| Some((Bucket::of(key)?, table_of(key)?)));
        let tables = written.filter(|_| rounds > 1).into_iter().chain(keys).filter_map(table_of);
        let mut known = self.home(values.2).lock();
        known.reach = Reach::of(tables);
        for (at, score) in known.scores.iter_mut().enumerate() {
            let is_hit =
                first.is_some_and(|(bucket, table)| self.bucket(table, values, at) == Some(bucket));
            *score = (*score - *score / 4).saturating_add(if is_hit { HIT } else { 0 });
        }
        if let Some((_, table)) = first {
            known.table = Some(table.clone());
        }
    }

    /// Counts an execution that could be forwarded, and returns whether it should be.
    pub fn gains_elsewhere(&self, call: Option<&Call>) -> bool {
        let stays = &mut self.home(call).lock().stays;
        stays.checked_sub(1).map(|left| *stays = left).is_none()
    }

    /// Takes the rounds of calls that a forwarded execution would have needed in its own session.
    pub fn was_forwarded(&self, call: Option<&Call>, rounds: u64) {
        let mut known = self.home(call).lock();
        known.single_calls = if rounds > 1 { 0 } else { known.single_calls.saturating_add(1) };
        if known.single_calls >= SINGLE_CALLS_MAX {
            known.stays = STAYS;
        }
    }

    /// Counts an execution in a block that could be forwarded, and returns whether it should be.
    pub fn gains_in_block(&self, call: Option<&Call>) -> bool {
        let goes = &mut self.home(call).lock().goes;
        goes.checked_sub(1).map(|left| *goes = left).is_some()
    }

    /// Takes the rounds of calls that an execution in a block has needed in its own session. One
    /// slow execution may only have waited for a lock.
    pub fn ran_in_block(&self, call: Option<&Call>, rounds: u64) {
        let mut known = self.home(call).lock();
        let was_slow = std::mem::replace(&mut known.was_slow_in_block, rounds > 1);
        known.stays_in_blocks = known.stays_in_blocks.saturating_sub(1);
        if was_slow && rounds > 1 && known.stays_in_blocks == 0 {
            known.goes = GOES;
        }
    }

    /// Keeps the statement in its blocks for a while.
    pub fn was_given_back(&self, call: Option<&Call>) {
        let mut known = self.home(call).lock();
        (known.goes, known.stays_in_blocks) = (0, STAYS_IN_BLOCKS);
    }

    /// Keeps the statement here for a while.
    pub fn was_unsuited(&self, call: Option<&Call>) {
        self.home(call).lock().stays = STAYS;
    }
}
