//! Sequence values. A sequence's position is a stored row that rollbacks do not undo.
//!
//! With `CACHE 1`, the leader of that row's range hands out all values, so they ascend across
//! gateways (rule Q1). With a larger cache, each gateway reserves blocks. The rest of a block is
//! lost when the node stops. When a sequence is set, every gateway discards its block;
//! one that is fenced off does so on its return. A restart also begins a new generation.
//!
//! A value is returned at most once, unless the sequence is set back. A transaction that restarts a
//! sequence keeps the position to itself; others see the restart, and the values taken
//! since, when it commits.

mod ahead;
pub mod restarted;

use std::collections::HashMap;
use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quorate_kvclient::grants::Grants;
use quorate_kvclient::retry::retrying;
use quorate_kvclient::{KvClient, Txn, runtime};
use quorate_planner::catalog::names::is_temporary;
use quorate_planner::catalog::roles::privileges::check_schema;
use quorate_planner::catalog::roles::{On, Rights, Sort, denied};
use quorate_planner::catalog::sequences::decode_state;
use quorate_planner::catalog::{
    CatalogSnapshot, ObjectId, SequenceDef, SequenceState, object_named,
};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::keyenc::Datum;
use quorate_planner::kv::{KvTxn, WriteOp};
use quorate_planner::names::QualifiedName;
use quorate_planner::rows::Reply;
use quorate_planner::session::sequences::{SequenceAccess, SequenceName};
use quorate_proto::pb::{self, node_request};
use quorate_txn::config::SEQUENCE_BLOCK;
use quorate_txn::injected_bugs::Bug;

use self::ahead::Ahead;
use self::restarted::{Counter, Restarted};
use crate::cluster::Cluster;
use crate::cluster::roll_call::{Excuse, RollCall};
use crate::config::{SEQUENCE_INVALIDATE_TIMEOUT, SEQUENCE_SET_TIMEOUT};

/// Either right allows `nextval`.
const NEXT: Rights = Rights::USAGE.and(Rights::UPDATE);
/// The values that a recovery skips, unless they are more than a hundredth of those left.
const LOST_VALUES: i128 = 100_000;

#[derive(Debug)]
struct Block {
    /// [`Sequences::generation`] before the block was reserved.
    generation: (u64, u64),
    next: i64,
    left: i64,
    increment: i64,
}

/// Whether the values of a sequence come from one counter.
fn has_counter(def: &SequenceDef) -> bool {
    def.cache <= 1 && !Bug::SequenceBlocksKept.is_injected()
}

/// The blocks of sequence values that this gateway has reserved.
pub struct Sequences {
    kv: Arc<KvClient>,
    cluster: Arc<Cluster>,
    /// Gives the newest committed catalog.
    committed: Box<dyn Fn() -> Arc<CatalogSnapshot> + Send + Sync>,
    blocks: Mutex<HashMap<ObjectId, Block>>,
    /// How often blocks were discarded. One that was being reserved then may be outdated.
    discards: AtomicU64,
    /// Serializes the reservation of blocks.
    taking: tokio::sync::Mutex<()>,
}

impl Sequences {
    /// Creates the service of one gateway, without reserved values.
    pub fn new(
        kv: &Arc<KvClient>,
        cluster: &Arc<Cluster>,
        committed: impl Fn() -> Arc<CatalogSnapshot> + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self {
            kv: kv.clone(),
            cluster: cluster.clone(),
            committed: Box::new(committed),
            blocks: Mutex::default(),
            discards: AtomicU64::new(0),
            taking: tokio::sync::Mutex::default(),
        })
    }

    /// Changes when the sequence is restarted, and when this gateway returns from a fence.
    fn generation(&self, id: ObjectId) -> (u64, u64) {
        let restarts = (self.committed)().sequence_by_id(id).map_or(0, |def| def.generation);
        (restarts, self.kv.table_locks.epoch())
    }

    /// The next reserved value, if the block has one left and is of the present generation.
    fn next(&self, id: ObjectId) -> Option<i64> {
        let generation = self.generation(id);
        let mut blocks = self.blocks.lock();
        let block =
            blocks.get_mut(&id).filter(|block| block.left > 0 && block.generation == generation)?;
        let value = block.next;
        block.left -= 1;
        block.next = value.wrapping_add(block.increment);
        Some(value)
    }

    /// Discards the blocks of these sequences.
    pub fn forget(&self, ids: &[u64]) {
        let mut blocks = self.blocks.lock();
        self.discards.fetch_add(u64::from(!ids.is_empty()), Ordering::Relaxed);
        blocks.retain(|id, _| !ids.contains(&id.0));
    }

    async fn next_value(&self, def: &SequenceDef) -> Result<i64, SqlError> {
        let _one = self.taking.lock().await;
        if let Some(value) = self.next(def.id) {
            return Ok(value);
        }
        let size = if Bug::SequenceBlocksKept.is_injected() { SEQUENCE_BLOCK } else { def.cache };
        let generation = self.generation(def.id);
        let discards = self.discards.load(Ordering::Relaxed);
        let run = self.move_sequence(def, |state| def.take(state, size)).await?;
        let increment = def.increment;
        let next = run.first.wrapping_add(increment);
        let block = Block { generation, next, left: run.count - 1, increment };
        let mut blocks = self.blocks.lock();
        if self.discards.load(Ordering::Relaxed) == discards {
            blocks.insert(def.id, block);
        }
        Ok(run.first)
    }

    /// Updates the stored position of a sequence, with retries on conflicts.
    async fn move_sequence<T>(
        &self,
        def: &SequenceDef,
        step: impl Fn(SequenceState) -> Result<(T, SequenceState), SqlError>,
    ) -> Result<T, SqlError> {
        retrying(|| async {
            let txn = Txn::begin(self.kv.clone(), true);
            let (answer, after) = step(sequence_state(&txn, def).await?)?;
            txn.write(WriteOp::put(def.key(), after.encode()))?;
            txn.commit_writes().await.map(|()| answer)
        })
        .await
    }

    async fn set_value(&self, def: &SequenceDef, state: SequenceState) -> Result<(), SqlError> {
        self.move_sequence(def, |_| Ok(((), state))).await?;
        if has_counter(def) {
            return Ok(());
        }
        self.discard_everywhere(&[def.id], Excuse::Fenced, SEQUENCE_SET_TIMEOUT).await.gap().map_or(
            Ok(()),
            |gap| {
                Err(gap
                    .with_detail(
                        "The sequence is set, but values that were cached may still be used.",
                    )
                    .with_hint("Call setval again."))
            },
        )
    }

    /// Moves a sequence past the reservations that a recovery may have lost, and past a value that
    /// is known to be in use (rule U1).
    pub async fn skip_lost_values(
        &self,
        def: &SequenceDef,
        used: Option<i64>,
    ) -> Result<(), SqlError> {
        let increment = i128::from(def.increment);
        let end = if def.increment > 0 { def.max } else { def.min };
        let skip = |state: SequenceState| {
            let last = i128::from(state.last);
            let left = (i128::from(end) - last) / increment;
            let behind = used.map_or(0, |used| (i128::from(used) - last) / increment + 1);
            let steps = (behind.max(0) + LOST_VALUES.min(left / 100)).min(left);
            let last = i64::try_from(last + steps * increment).unwrap_or(end);
            Ok(((), SequenceState { last, called: state.called || steps > 0 }))
        };
        self.move_sequence(def, skip).await?;
        self.invalidate_everywhere(&[def.id]).await;
        Ok(())
    }

    /// Makes every reachable gateway discard its blocks of these sequences.
    pub(crate) async fn invalidate_everywhere(&self, ids: &[ObjectId]) {
        if !ids.is_empty() {
            self.discard_everywhere(ids, Excuse::Down, SEQUENCE_INVALIDATE_TIMEOUT).await;
        }
    }

    async fn discard_everywhere(
        &self,
        ids: &[ObjectId],
        excuse: Excuse,
        patience: Duration,
    ) -> RollCall {
        let ids: Vec<u64> = ids.iter().map(|id| id.0).collect();
        self.forget(&ids);
        let request = pb::BarrierRequest { forgotten_sequences: ids, ..Default::default() };
        let to = |node| (node, node_request::Body::Barrier(request.clone()));
        let requests = self.cluster.connector().nodes().into_iter().map(to).collect();
        Box::pin(RollCall::take(&self.kv, requests, excuse, patience)).await
    }
}

/// The stored position of a sequence, as `txn` sees it.
pub(crate) async fn sequence_state(
    txn: &Txn,
    def: &SequenceDef,
) -> Result<SequenceState, SqlError> {
    let stored = txn.get(vec![def.key()]).await?.pop().flatten();
    stored.map_or_else(|| Ok(def.beginning()), |bytes| decode_state(&bytes))
}

/// A session's last values, for `currval` and `lastval`.
#[derive(Default)]
pub struct SessionSequences {
    last: Mutex<Arc<Last>>,
    /// The running statements may be undone and run again (rule W4).
    is_tentative: AtomicBool,
    ahead: Ahead,
}

impl SessionSequences {
    /// The state of a new session with these grants.
    pub fn new(grants: &Arc<Grants>) -> Arc<Self> {
        Arc::new(Self { ahead: Ahead::new(grants), ..Self::default() })
    }

    /// Gives back the values that a statement has fetched ahead.
    pub fn end_statement(&self) {
        self.ahead.clear();
    }

    /// The calls that the session has made to counters.
    pub fn calls(&self) -> u64 {
        self.ahead.calls.load(Ordering::Relaxed)
    }

    /// Records whether the running statements may be undone and run again (rule W4).
    pub fn set_tentative(&self, is_tentative: bool) {
        self.is_tentative.store(is_tentative, Ordering::Relaxed);
    }

    /// The values now.
    pub fn saved(&self) -> LastValues {
        LastValues(self.last.lock().clone())
    }

    /// Restores earlier values.
    pub fn back_to(&self, saved: &LastValues) {
        self.last.lock().clone_from(&saved.0);
    }

    /// Forgets the values, and returns them with that of `lastval` at the end.
    pub fn take(&self) -> Vec<pb::SequenceValue> {
        let Last { of, values } = std::mem::take(Arc::make_mut(&mut self.last.lock()));
        let mut values = Vec::from_iter(values);
        values.sort_by_key(|(id, _)| (Some(*id) == of, *id));
        values
            .into_iter()
            .map(|(id, value)| pb::SequenceValue { sequence_id: id.0, value })
            .collect()
    }

    /// Adds the values that a forwarded statement has drawn.
    pub fn absorb(&self, drawn: &[pb::SequenceValue]) {
        let mut shared = self.last.lock();
        for pb::SequenceValue { sequence_id, value } in drawn {
            let last = Arc::make_mut(&mut shared);
            last.of = Some(ObjectId(*sequence_id));
            last.values.insert(ObjectId(*sequence_id), *value);
        }
    }
}

/// What `currval` and `lastval` returned at some moment.
#[derive(Debug)]
pub struct LastValues(Arc<Last>);

impl LastValues {
    /// Whether no value has been drawn or set between two moments.
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

#[derive(Debug, Default, Clone)]
struct Last {
    of: Option<ObjectId>,
    values: HashMap<ObjectId, i64>,
}

/// A statement's access to the sequences of its catalog.
#[derive(Clone)]
pub struct Access {
    sequences: Arc<Sequences>,
    catalog: Arc<CatalogSnapshot>,
    /// The node's catalog, if it is newer.
    newer: Option<Arc<CatalogSnapshot>>,
    session: Arc<SessionSequences>,
    /// The name of the session's temporary schema. `None`: the work has no session.
    temporary: Option<String>,
    role: ObjectId,
    is_read_only: bool,
    /// The statement's transaction, and the sequences that it has restarted.
    restarted: Option<(Arc<Txn>, Restarted)>,
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Access")
    }
}

impl Access {
    /// Creates the access for a statement of a session.
    pub fn new(
        sequences: Arc<Sequences>,
        catalog: Arc<CatalogSnapshot>,
        session: Arc<SessionSequences>,
        role: ObjectId,
    ) -> Self {
        Self {
            sequences,
            catalog,
            newer: None,
            session,
            temporary: None,
            role,
            is_read_only: false,
            restarted: None,
        }
    }

    /// Also checks rights in a newer catalog.
    pub fn with_rights_of(self, newer: Option<Arc<CatalogSnapshot>>) -> Self {
        Self { newer, ..self }
    }

    /// Allows the sequences of one temporary schema.
    pub fn with_temporary_schema(self, temporary: Option<String>) -> Self {
        Self { temporary, ..self }
    }

    /// No role may use a temporary sequence of another session.
    fn check_session(&self, def: &SequenceDef) -> Result<(), SqlError> {
        let schema = def.name.schema();
        if !is_temporary(schema) || self.temporary.as_deref() == Some(schema) {
            return Ok(());
        }
        let message = "cannot access temporary tables of other sessions";
        Err(match self.catalog.access().is_superuser(self.role) {
            true => SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message),
            false => denied("schema", schema),
        })
    }

    /// Uses the counters of a transaction for the sequences that it has restarted.
    pub fn after_restarts(self, txn: &Arc<Txn>, all: &Restarted) -> Self {
        Self { restarted: (!all.is_empty()).then(|| (txn.clone(), all.clone())), ..self }
    }

    /// The transaction that has restarted a sequence, with its counter.
    fn keeper(&self, def: &SequenceDef) -> Option<(&Txn, &Counter)> {
        let (txn, all) = self.restarted.as_ref()?;
        Some((&**txn, all.counter(def.id)?))
    }

    /// Finds a sequence on which the role has one of these rights.
    fn find_for(&self, name: SequenceName<'_>, wanted: Rights) -> Result<&SequenceDef, SqlError> {
        let def = self.find(name)?;
        self.check_session(def)?;
        if matches!(name, SequenceName::Text(..)) && !self.catalog.access().is_superuser(self.role)
        {
            check_schema(&self.catalog, self.role, &def.name)?;
        }
        // A `REVOKE` applies at once. The newest catalog lacks sequences that the transaction
        // created.
        let newer = self.newer.as_ref().filter(|newer| newer.sequence(&def.name).is_some());
        match self.may(&self.catalog, def, wanted)
            && newer.is_none_or(|newer| self.may(newer, def, wanted))
        {
            true => Ok(def),
            false => Err(denied("sequence", def.name.local())),
        }
    }

    fn may(&self, catalog: &CatalogSnapshot, def: &SequenceDef, wanted: Rights) -> bool {
        let access = catalog.access();
        if access.is_superuser(self.role) {
            return true;
        }
        let rights = access.rights(self.role, On::Object(def.id), Sort::Sequence);
        rights.0 & wanted.0 != 0
    }

    fn find(&self, name: SequenceName<'_>) -> Result<&SequenceDef, SqlError> {
        match name {
            SequenceName::Oid(oid) => {
                let id = ObjectId::of_oid(oid);
                id.and_then(|id| self.catalog.sequence_by_id(id)).ok_or_else(|| {
                    let table = id.and_then(|id| self.catalog.table_by_id(id));
                    match table {
                        Some(table) => not_a_sequence(&table.name),
                        None => SqlError::undefined_written_relation(&oid.to_string()),
                    }
                })
            }
            SequenceName::Text(text, names) => {
                let name = object_named(text, names)?;
                self.catalog.sequence(&name).ok_or_else(|| match self.catalog.is_taken(&name) {
                    true => not_a_sequence(&name),
                    false => SqlError::undefined_written_relation(text),
                })
            }
        }
    }
}

fn not_a_sequence(name: &QualifiedName) -> SqlError {
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a sequence"))
}

fn no_value(message: String) -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}

impl Access {
    /// The same access in a transaction that may be read-only.
    #[must_use]
    pub fn read_only_if(self, is_read_only: bool) -> Self {
        Self { is_read_only, ..self }
    }

    /// As in PostgreSQL, a read-only transaction may change a temporary sequence.
    fn check_may_change(&self, def: &SequenceDef, function: &str) -> Result<(), SqlError> {
        if self.is_read_only && !is_temporary(def.name.schema()) {
            let message = format!("cannot execute {function}() in a read-only transaction");
            return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
        }
        Ok(())
    }

    /// Records a value for `currval` and `lastval`.
    fn given(&self, sequence: ObjectId, value: i64) -> Datum<'static> {
        let mut shared = self.session.last.lock();
        let last = Arc::make_mut(&mut shared);
        last.of = Some(sequence);
        last.values.insert(sequence, value);
        Datum::Int(value)
    }
}

/// Work on a shared sequence runs in a task of its own. It may hold a lock that other sessions wait
/// for, while its statement is a portal that the client does not fetch from.
fn later(
    is_shared: bool,
    work: impl Future<Output = Result<Datum<'static>, SqlError>> + Send + 'static,
) -> Reply {
    if !is_shared {
        return Reply::Later(work.boxed());
    }
    let (sender, receiver) = tokio::sync::oneshot::channel();
    runtime::spawn_if_running(async move { drop(sender.send(work.await)) });
    Reply::Later(
        receiver
            .map(|sent| {
                sent.unwrap_or_else(|_| Err(SqlError::internal("a sequence's task has ended")))
            })
            .boxed(),
    )
}

impl SequenceAccess for Access {
    fn as_role(&self, role: ObjectId) -> Arc<dyn SequenceAccess> {
        Arc::new(Self { role, ..self.clone() })
    }

    fn next(self: Arc<Self>, of: SequenceName<'_>, is_identity: bool) -> Result<Reply, SqlError> {
        let def = if is_identity { self.find(of)? } else { self.find_for(of, NEXT)? };
        self.check_may_change(def, "nextval")?;
        let sequences = &self.sequences;
        let is_shared = self.keeper(def).is_none();
        let is_counted = is_shared && has_counter(def);
        let ready = match is_counted {
            true => self.session.ahead.try_next(&sequences.kv, def),
            false => is_shared.then(|| sequences.next(def.id)).flatten(),
        };
        if let Some(value) = ready {
            return Ok(Reply::Ready(self.given(def.id, value)));
        }
        let def = def.clone();
        Ok(later(is_shared && !is_counted, async move {
            let value = match self.keeper(&def) {
                Some((txn, counter)) => counter.next(txn, &def).await?,
                None if has_counter(&def) => {
                    self.session.ahead.next(&self.sequences.kv, &def).await?
                }
                None => self.sequences.next_value(&def).await?,
            };
            Ok(self.given(def.id, value))
        }))
    }

    fn current(&self, of: SequenceName<'_>) -> Result<i64, SqlError> {
        let def = self.find_for(of, Rights::USAGE.and(Rights::SELECT))?;
        let value = self.session.last.lock().values.get(&def.id).copied();
        value.ok_or_else(|| {
            let name = &def.name;
            no_value(format!("currval of sequence \"{name}\" is not yet defined in this session"))
        })
    }

    fn last(&self) -> Result<i64, SqlError> {
        let of =
            self.session.last.lock().of.filter(|id| self.catalog.sequence_by_id(*id).is_some());
        let of = of.ok_or_else(|| no_value("lastval is not yet defined in this session".into()))?;
        self.current(SequenceName::Oid(of.oid()))
    }

    fn place(
        self: Arc<Self>,
        of: SequenceName<'_>,
    ) -> Result<BoxFuture<'static, Result<(i64, bool), SqlError>>, SqlError> {
        let def = self.find(of)?.clone();
        self.check_session(&def)?;
        Ok(Box::pin(async move {
            let kv = &self.sequences.kv;
            let state = if let Some((txn, counter)) = self.keeper(&def) {
                counter.position(txn, &def).await?
            } else if has_counter(&def) {
                self.session.ahead.clear();
                kv.counter_position(&def).await?
            } else {
                // Other nodes may be further on. PostgreSQL shows the reserved end too.
                sequence_state(&Txn::begin(kv.clone(), true), &def).await?
            };
            Ok((state.last, state.called))
        }))
    }

    fn set(
        self: Arc<Self>,
        of: SequenceName<'_>,
        value: i64,
        called: bool,
    ) -> Result<Reply, SqlError> {
        if self.session.is_tentative.load(Ordering::Relaxed) {
            return Err(SqlError::internal("setval cannot be undone"));
        }
        let def = self.find_for(of, Rights::UPDATE)?.clone();
        self.check_may_change(&def, "setval")?;
        def.check(value)?;
        self.session.ahead.clear();
        let state = SequenceState { last: value, called };
        Ok(later(self.keeper(&def).is_none(), async move {
            match self.keeper(&def) {
                Some((_, counter)) => counter.set(state),
                None => self.sequences.set_value(&def, state).await?,
            }
            Ok(if called { self.given(def.id, value) } else { Datum::Int(value) })
        }))
    }
}
