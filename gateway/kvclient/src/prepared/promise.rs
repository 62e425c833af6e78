//! The gateway's side of `PREPARE TRANSACTION`. [`PromiseCoordinator`] decides; this module tells
//! it what the transaction has written, locked and read (rule P17).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quorate_catalog::ObjectId;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::{NodeEpoch, Timestamp, pb};
use quorate_txn::config::{PREPARED_BYTES_MAX, PREPARED_KEY_BYTES_MAX, PREPARED_KEYS_MAX};
use quorate_txn::coordinator::promise::{PromiseCoordinator, PromisePlan};
use quorate_txn::coordinator::{AbortReason, Outcome};
use quorate_txn::keys::{self, KeySpan, SystemClass, next_key, table_and_index};
use quorate_txn::leader::prepared_lock_bytes;
use quorate_txn::state::TxnMeta;
use quorate_txn::step::{Action, Input};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use tokio::sync::oneshot;

use super::names::{all_anchors, anchor_of, name_of};
use crate::buffer::SpilledWrites;
use crate::commit::{Driver, Machine, Reached};
use crate::intent::{Hold, Intent, since_first_read};
use crate::large::Parents;
use crate::table_locks::{TableLock, locks_to_pb};
use crate::written::rows_in;
use crate::{KvClient, Txn, errors, runtime};

/// A transaction whose locks take no more memory is limited by the number of transactions alone.
const SMALL_LOCK_BYTES: u64 = 64 << 10;

impl Machine for PromiseCoordinator {
    const SHARES_CALLS: bool = false;

    fn txn(&self) -> Option<&TxnMeta> {
        Some(PromiseCoordinator::txn(self))
    }

    fn step(&mut self, now: Duration, input: Input) -> Vec<Action> {
        PromiseCoordinator::step(self, now, input)
    }
}

/// A transaction that is within the limits, and about to be prepared.
pub struct Preparation {
    kv: Arc<KvClient>,
    plan: PromisePlan,
    description: pb::PreparedDescription,
    times_off: u64,
}

/// Counts what a transaction takes of the limits.
#[derive(Default)]
struct Size {
    keys: usize,
    key_bytes: usize,
    bytes: usize,
}

impl Size {
    fn add(&mut self, key: &[u8], value: &[u8]) -> SqlResult<()> {
        self.keys += 1;
        self.key_bytes += key.len();
        self.bytes += key.len() + value.len();
        let limit = match () {
            () if self.keys > PREPARED_KEYS_MAX => {
                format!("{PREPARED_KEYS_MAX} rows and index entries")
            }
            () if self.key_bytes > PREPARED_KEY_BYTES_MAX => {
                format!("{} MiB of keys", PREPARED_KEY_BYTES_MAX >> 20)
            }
            () if self.bytes > PREPARED_BYTES_MAX => format!("{} MiB", PREPARED_BYTES_MAX >> 20),
            () => return Ok(()),
        };
        let message = "the transaction is too large to be prepared";
        Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
            .with_detail(format!("A prepared transaction writes and locks at most {limit}.")))
    }
}

/// Whether a write is part of a change of rows. Other keys of the system have no table locks, and
/// the cluster's own work would wait for them.
fn may_be_prepared(key: &[u8]) -> bool {
    let is_in = |class| key.starts_with(&keys::system_prefix(class));
    table_and_index(key).is_some()
        || is_in(SystemClass::CommitTokens)
        || is_in(SystemClass::StreamRecords)
}

/// Adds the checks of the referenced rows, up to one more than can be locked.
fn add_parents(parents: &Parents, checks: &mut Vec<pb::ReadCheck>) -> SqlResult<()> {
    let end = checks.len() + PREPARED_KEYS_MAX + 1;
    let mut left = KeySpan::default();
    while checks.len() < end {
        let some = parents.checks_in(&left, end - checks.len())?;
        let Some(last) = some.last() else { break };
        left.start = next_key(&last.start);
        checks.extend(some);
    }
    Ok(())
}

/// The locks to store: on the rows that are locked or validated, unless their writes exclude as
/// much. A validated row whose lock is not known was escalated, or needed none.
fn row_locks(
    held: Vec<(Bytes, pb::LockMode)>,
    checks: &[pb::ReadCheck],
    writes: &[pb::Write],
) -> Vec<pb::StoredRowLock> {
    let mut modes = BTreeMap::new();
    for check in checks.iter().filter(|check| check.end.is_empty()) {
        let mode = modes.entry(check.start.clone()).or_insert(pb::LockMode::KeyShare);
        if !check.present {
            *mode = pb::LockMode::Update;
        }
    }
    for (key, held) in held {
        let is_changeable = held == pb::LockMode::KeyShare;
        let mode = modes.entry(key).or_insert(held);
        if !is_changeable {
            *mode = held;
        }
    }
    let is_needed = |(key, mode): &(Bytes, pb::LockMode)| {
        let write = writes.binary_search_by(|write| write.key.cmp(key)).ok().map(|at| &writes[at]);
        let is_update = |write: &pb::Write| !write.delete && !write.must_be_absent;
        table_and_index(key).is_some()
            && write.is_none_or(|write| *mode == pb::LockMode::Update && is_update(write))
    };
    let lock = |(key, mode): (Bytes, pb::LockMode)| pb::StoredRowLock { key, mode: mode.into() };
    modes.into_iter().filter(is_needed).map(lock).collect()
}

impl Txn {
    /// Collects what the transaction has to store if a role prepares it in a database.
    ///
    /// # Errors
    /// `54000` beyond the limits, `0A000` if it has changed more than rows.
    pub fn preparation(
        &self,
        name: &str,
        (owner, database): (ObjectId, ObjectId),
    ) -> SqlResult<Preparation> {
        let Intent { id, anchor, writes, spilled, mut checks, parents, lock_owner, who, .. } =
            self.intent_at(anchor_of(name));
        let mut size = Size::default();
        let admit = |write: SqlResult<pb::Write>| {
            let write = write?;
            if !may_be_prepared(&write.key) {
                let message = "cannot PREPARE a transaction that has changed more than tables";
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            size.add(&write.key, &write.value).map(|()| write)
        };
        let mut writes: Vec<_> =
            SpilledWrites::merged(spilled, writes).map(admit).collect::<SqlResult<_>>()?;
        parents.iter().try_for_each(|parents| add_parents(parents, &mut checks))?;
        let row_locks = row_locks(self.locks.modes(), &checks, &writes);
        row_locks.iter().try_for_each(|lock| size.add(&lock.key, &[]))?;
        since_first_read(&mut writes, &mut checks);
        let txn = TxnMeta { id, anchor, commit_start: Timestamp::ZERO, epoch: Default::default() };
        let description = Bytes::new();
        Ok(Preparation {
            kv: self.kv.clone(),
            plan: PromisePlan { txn, writes, row_locks, checks, description, lock_owner, who },
            description: pb::PreparedDescription {
                owner: owner.0,
                database: database.0,
                sql_id: self.assigned_id().unwrap_or_default(),
                ..Default::default()
            },
            times_off: self.times_off,
        })
    }
}

impl Preparation {
    /// Adds checks that leave no lock.
    pub fn validate(&mut self, checks: Vec<pb::ReadCheck>) {
        self.plan.checks.extend(checks);
    }

    /// Records the table locks, and the catalog that the transaction has written under (rule P20).
    pub fn keep_definitions(&mut self, tables: &[TableLock], catalog_version: u64) {
        self.description.tables = locks_to_pb(tables);
        self.description.catalog_version = catalog_version;
    }

    /// Locks stay in the memory of their leaders for days, and one node may lead all their ranges.
    async fn check_memory(&self) -> SqlResult<()> {
        let PromisePlan { txn, writes, row_locks, .. } = &self.plan;
        let needed = prepared_lock_bytes(&txn.anchor, writes.iter().map(|write| &write.key))
            + prepared_lock_bytes(&txn.anchor, row_locks.iter().map(|lock| &lock.key));
        if needed <= SMALL_LOCK_BYTES {
            return Ok(());
        }
        let taken = self.kv.list_anchors(all_anchors(), false).await?.lock_bytes;
        let limit = self.kv.large.limits().prepared_lock_bytes;
        if taken + needed <= limit {
            return Ok(());
        }
        let detail = format!("They take {taken} of {limit} bytes, and this one needs {needed}.");
        let message = "out of memory for the locks of prepared transactions";
        Err(SqlError::new(SqlState::OUT_OF_MEMORY, message)
            .with_detail(detail)
            .with_hint("Commit or roll back transactions that pg_prepared_xacts lists."))
    }

    /// Prepares the transaction. The arguments are those of a commit (rules P6 and E8). The work
    /// goes on if the caller stops waiting.
    ///
    /// # Errors
    /// As for a commit, `42710` if the name is in use, and `53200` if there are too many locks.
    pub async fn promise(self, start: Timestamp, epoch: NodeEpoch, hold: Hold) -> SqlResult<()> {
        self.check_memory().await?;
        let Self { kv, mut plan, mut description, times_off } = self;
        let _waited_for = kv.commits_waited_for.token();
        description.prepared_at = kv.clock().physical().0;
        plan.description = description.encode_to_vec().into();
        plan.txn.commit_start = start;
        plan.txn.epoch = epoch;
        plan.checks.extend(crate::claims::check(|| kv.clock().now()));
        let rows = rows_in(&plan.writes);
        let (client, outcome) = oneshot::channel();
        let mut driver = Driver::new(kv.clone(), PromiseCoordinator::new(plan)).since(times_off);
        runtime::spawn_in_trace(kv.left_over.track_future(async move {
            if let Reached::Answer(outcome) = driver.run().await {
                // No copy of the promise can be admitted once the outcome is known.
                let hold = Some(hold).filter(|_| outcome == Outcome::Unknown);
                let _ = client.send(outcome);
                driver.finish().await;
                drop(hold);
            }
        }));
        match outcome.await {
            Ok(Outcome::Prepared) => {
                kv.written.add(rows);
                Ok(())
            }
            Ok(Outcome::Aborted(reason)) => {
                Err(in_use(&reason).unwrap_or_else(|| kv.aborted(&reason)))
            }
            Ok(Outcome::Committed(_) | Outcome::Unknown) | Err(_) => Err(errors::unknown("")
                .with_detail("It may or may not have been prepared: no answer came in time.")
                .with_hint("pg_prepared_xacts lists it if it was prepared.")),
        }
    }
}

/// `42710` if another transaction has the lock on the name.
fn in_use(reason: &AbortReason) -> Option<SqlError> {
    let AbortReason::Error(error) = reason else { return None };
    let Some(Kind::Locked(lock)) = &error.kind else { return None };
    let message = format!("transaction identifier \"{}\" is already in use", name_of(&lock.key)?);
    Some(SqlError::new(SqlState::DUPLICATE_OBJECT, message))
}

#[cfg(test)]
mod tests {
    use pb::LockMode::{KeyShare, NoKeyUpdate, Share, Update};
    use quorate_catalog::kv::{KvTxn as _, WriteOp};

    use super::*;
    use crate::large::Limits;

    /// Prepares the writes of so many rows of a table.
    async fn prepare(kv: &Arc<KvClient>, table: u64, rows: u8) -> SqlResult<()> {
        let txn = Txn::begin(kv.clone(), true);
        for row in 0..rows {
            let key = Bytes::from([&keys::index_prefix(table, 1)[..], &[row]].concat());
            txn.write(WriteOp::put(key, "v"))?;
        }
        let preparation = txn.preparation(&table.to_string(), (ObjectId(1), ObjectId(1)))?;
        preparation.promise(kv.clock().now(), kv.epochs().newest(), Arc::new(())).await
    }

    #[tokio::test]
    async fn the_locks_of_all_prepared_transactions_are_limited() {
        let (_node, kv) = crate::tests::cluster();
        kv.large.set_limits(Limits { prepared_lock_bytes: 200 << 10, ..Limits::default() });
        prepare(&kv, 1, 200).await.unwrap();
        prepare(&kv, 2, 200).await.unwrap();
        assert_eq!(prepare(&kv, 3, 200).await.unwrap_err().sqlstate, SqlState::OUT_OF_MEMORY);
        prepare(&kv, 4, 100).await.expect("a small one is not refused");
        for name in ["1", "4"] {
            kv.finish_prepared(kv.prepared_named(name).await.unwrap(), false).await.unwrap();
        }
        prepare(&kv, 3, 200).await.unwrap();
    }

    #[test]
    fn a_row_keeps_the_strongest_lock_that_its_write_does_not_replace() {
        let key = |row: u8| Bytes::from([&keys::index_prefix(7, 1)[..], &[row]].concat());
        let write = |row, delete| pb::Write { key: key(row), delete, ..Default::default() };
        let check = |row, present| pb::ReadCheck { start: key(row), present, ..Default::default() };
        let held = [(1, NoKeyUpdate), (2, Update), (3, Update), (4, Share), (5, KeyShare)];
        let checks = [check(4, false), check(5, false), check(6, true), check(7, false)];
        let writes = [write(1, false), write(2, false), write(3, true)];
        let locks = row_locks(held.map(|(row, mode)| (key(row), mode)).into(), &checks, &writes);
        let locks = Vec::from_iter(locks.iter().map(|lock| (lock.key.clone(), lock.mode())));
        let expected = [(2, Update), (4, Share), (5, Update), (6, KeyShare), (7, Update)];
        assert_eq!(locks, expected.map(|(row, mode)| (key(row), mode)));
    }
}
