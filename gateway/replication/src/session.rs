//! The slots as one session uses them, by SQL functions or by the commands of the protocol.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use quorate_kvclient::internal::write_all;
use quorate_kvclient::runtime;
use quorate_planner::catalog::ObjectId;
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::kv::{KvTxn, WriteOp};
use quorate_planner::session::replication::{
    ChangesCall, PluginOptions, SlotAccess, SlotChange, SlotRow,
};
use quorate_proto::Feature;
use tokio::sync::mpsc;

use crate::command::{NewSlot, SnapshotUse};
use crate::plugins::{self, Writing};
use crate::position::{Group, Lsn};
use crate::slots::{Claim, Consumer, Slot, Slots};
use crate::stream::{Batch, Part, Stream};

/// A function's result ends with the transaction in which it reaches this size.
const RESULT_BYTES_ENOUGH: usize = 32 << 20;
/// The largest result, which is in memory. The protocol has no such limit.
const RESULT_BYTES_MAX: usize = 256 << 20;
/// What a message adds to a result, besides its content.
const MESSAGE_BYTES: usize = 100;
/// The time between two attempts to drop a slot that is in use.
const DROP_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A session's access to the slots.
#[derive(Debug)]
pub struct SessionSlots {
    slots: Arc<Slots>,
    database: ObjectId,
    consumer: Mutex<Consumer>,
    /// The temporary slots, which the session has until it ends.
    temporary: Mutex<BTreeMap<String, Arc<Claim>>>,
    effects: AtomicU64,
    writes: AtomicU64,
}

/// A stream that has been opened for a consumer.
pub struct Opened {
    /// The consumer's claim on the slot.
    pub claim: Arc<Claim>,
    /// The stream.
    pub stream: Stream,
}

/// Takes transactions until there are enough. Returns them, and the position after the last.
async fn collect(
    mut batches: mpsc::Receiver<Batch>,
    count: Option<usize>,
) -> SqlResult<(Vec<SlotChange>, Option<Lsn>)> {
    let mut all = Vec::new();
    let mut bytes = 0;
    let mut reached = None;
    while let Some(batch) = batches.recv().await {
        for message in batch.messages {
            bytes += message.data.len() + MESSAGE_BYTES;
            let position = message.position;
            let xid = message.group.xid();
            all.push(SlotChange { position: position.0, xid, data: message.data });
            let is_enough = bytes >= RESULT_BYTES_ENOUGH || count.is_some_and(|n| all.len() >= n);
            if message.part == Part::Commit && is_enough {
                return Ok((all, Some(position)));
            } else if bytes > RESULT_BYTES_MAX {
                let message = "a transaction is too large for the result of a function";
                return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
                    .with_hint("Read the slot with the replication protocol."));
            }
        }
        reached = Some(batch.complete);
    }
    Ok((all, reached))
}

impl SessionSlots {
    /// For a session in a database.
    pub fn new(slots: &Arc<Slots>, database: ObjectId) -> Arc<Self> {
        let (consumer, temporary, effects, writes) = Default::default();
        Arc::new(Self { slots: slots.clone(), database, consumer, temporary, effects, writes })
    }

    /// Changes how other sessions see this one in the slots that it claims from now on.
    pub fn describe(&self, edit: impl FnOnce(&mut Consumer)) {
        edit(&mut self.consumer.lock());
    }

    /// The number of calls whose effect no rollback undoes.
    pub fn effects(&self) -> u64 {
        self.effects.load(Ordering::Relaxed)
    }

    /// The number of calls that have written in their transaction.
    pub fn writes(&self) -> u64 {
        self.writes.load(Ordering::Relaxed)
    }

    fn count_write(&self) {
        self.writes.fetch_add(1, Ordering::Relaxed);
    }

    fn count_effect(&self) {
        self.effects.fetch_add(1, Ordering::Relaxed);
    }

    fn temporary_claim(&self, name: &str) -> Option<Arc<Claim>> {
        self.temporary.lock().get(name).cloned()
    }

    /// Creates a slot, and returns the last group of its snapshot.
    ///
    /// # Errors
    /// As for [`Slots::create`].
    pub async fn create_slot(&self, new: &NewSlot) -> SqlResult<Group> {
        self.count_effect();
        let consumer = self.consumer.lock().clone();
        let (claim, group) = self.slots.create(new, self.database, &consumer).await?;
        match new.is_temporary {
            true => drop(self.temporary.lock().insert(new.name.clone(), Arc::new(claim))),
            false => claim.release().await,
        }
        Ok(group)
    }

    /// Makes all nodes keep their index of changes until the claim is dropped (rule O2), by a
    /// temporary slot whose name begins with `purpose`. Polls work without it too.
    pub async fn index_changes(&self, purpose: &str) -> Option<Claim> {
        let consumer = self.consumer.lock().clone();
        let new = NewSlot {
            name: format!("{purpose}_{:08x}", runtime::random_u128() as u32),
            plugin: String::from("pgoutput"),
            is_temporary: true,
            snapshot: SnapshotUse::Nothing,
        };
        let created = self.slots.create(&new, self.database, &consumer).await;
        let created = created.inspect_err(|error| tracing::info!(%error, "polls will scan"));
        created.ok().map(|(claim, _)| claim)
    }

    /// Drops a slot. With `waits`, it waits until the slot has no consumer.
    ///
    /// # Errors
    /// `42704` if there is none, `55006` if it is in use.
    pub async fn drop_slot(&self, name: &str, waits: bool) -> SqlResult<()> {
        self.count_effect();
        let claim = self.temporary_claim(name).map(|claim| claim.id());
        loop {
            match self
                .slots
                .change_free(name, claim, |stored, _| {
                    *stored = None;
                    Ok(())
                })
                .await
            {
                Err(error) if waits && error.sqlstate == SqlState::OBJECT_IN_USE => {}
                dropped => break dropped?,
            }
            runtime::pause(DROP_RETRY_PAUSE).await;
        }
        self.temporary.lock().remove(name);
        Ok(())
    }

    /// Drops the temporary slots of the session.
    ///
    /// # Errors
    /// The cluster does not answer.
    pub async fn drop_temporary(&self) -> SqlResult<()> {
        let names = Vec::from_iter(self.temporary.lock().keys().cloned());
        for name in names {
            match self.drop_slot(&name, false).await {
                // The slot has expired, and its name may be another session's now.
                Err(error)
                    if [SqlState::UNDEFINED_OBJECT, SqlState::OBJECT_IN_USE]
                        .contains(&error.sqlstate) =>
                {
                    self.temporary.lock().remove(&name);
                }
                dropped => dropped?,
            }
        }
        Ok(())
    }

    /// A slot of this database that no other session has.
    async fn usable(&self, name: &str, claim: Option<&Claim>) -> SqlResult<Slot> {
        let slot = self.slots.change_free(name, claim.map(Claim::id), |_, slot| Ok(slot.clone()));
        let slot = slot.await?;
        self.check_slot(name, &slot).map(|()| slot)
    }

    /// Checks that a slot is of this database, and can be used.
    fn check_slot(&self, name: &str, slot: &Slot) -> SqlResult<()> {
        if slot.database != self.database {
            let message = format!("replication slot \"{name}\" was not created in this database");
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        slot.check_usable(name)
    }

    /// Claims a slot, and opens its stream at a position or at the confirmed one.
    ///
    /// # Errors
    /// The slot cannot be used, or its plugin refuses the options.
    pub async fn open(
        &self,
        (name, from): (&str, Lsn),
        options: &PluginOptions,
        writing: Writing,
    ) -> SqlResult<Opened> {
        let temporary = self.temporary_claim(name);
        // Options are refused before the slot is taken, so that the client can try again at once.
        let slot = self.usable(name, temporary.as_deref()).await?;
        let plugin = plugins::open(&slot.plugin, options, writing)?;
        let quiet = slot.quiet_for(plugin.selection());
        let start = from.max(quiet.until);
        let stream = Stream::open(&self.slots, (name, self.database), plugin, start).await?;
        let consumer = self.consumer.lock().clone();
        let claim = match temporary {
            Some(claim) => claim,
            None => Arc::new(self.slots.claim(name, &consumer).await?),
        };
        // An older node would drop the quiet stretch, after its versions have been collected.
        if self.slots.cluster.has(Feature::QuietSlots).await? {
            claim.begin_stream(quiet);
        }
        Ok(Opened { claim, stream })
    }

    async fn read_changes(&self, call: ChangesCall) -> SqlResult<Vec<SlotChange>> {
        let name = &call.slot;
        let mut slot = self.usable(name, self.temporary_claim(name).as_deref()).await?;
        slot.note_consumed_in(name, &*call.reader)?;
        let writing = Writing { style: call.style, encoding: None };
        let plugin = plugins::open(&slot.plugin, &call.options, writing)?;
        if plugin.is_binary() && !call.is_binary {
            return Err(SqlError::unsupported(format_args!(
                "reading the binary output of plugin \"{}\" as text",
                slot.plugin
            )));
        }
        let start = slot.quiet_for(plugin.selection()).until;
        let stream = Stream::open(&self.slots, (name, self.database), plugin, start).await?;
        let upto = match call.upto.map(|upto| Group::before(Lsn(upto))) {
            Some(upto) if upto.end() <= self.slots.present() => upto,
            later => later.into_iter().fold(self.slots.after_all_commits().await, Group::min),
        };
        let (sender, batches) = mpsc::channel(1);
        let (sent, found) =
            futures::join!(stream.run(sender, Some(upto)), collect(batches, call.count));
        let (mut all, reached) = sent.and(found)?;
        // A logical message may have any bytes.
        for change in all.iter_mut().filter(|_| !call.is_binary) {
            change.data = String::from_utf8_lossy(&change.data).replace('\0', "\u{fffd}").into();
        }
        if let Some((txn, position)) = call.consumer.zip(reached) {
            self.count_write();
            txn.write(slot.consume(name, position))?;
        }
        Ok(all)
    }
}

impl SlotAccess for SessionSlots {
    fn create(
        self: Arc<Self>,
        name: String,
        plugin: String,
        is_temporary: bool,
    ) -> BoxFuture<'static, SqlResult<u64>> {
        let new = NewSlot { name, plugin, is_temporary, snapshot: SnapshotUse::Nothing };
        Box::pin(async move { Ok(self.create_slot(&new).await?.end().0) })
    }

    fn remove(self: Arc<Self>, name: String) -> BoxFuture<'static, SqlResult<()>> {
        Box::pin(async move { self.drop_slot(&name, false).await })
    }

    fn advance(self: Arc<Self>, name: String, to: u64) -> BoxFuture<'static, SqlResult<u64>> {
        Box::pin(async move {
            let claim = self.temporary_claim(&name).map(|claim| claim.id());
            if Lsn(to) > self.slots.present() {
                // Another node may have returned the position.
                self.slots.after_all_commits().await;
            }
            let confirmed = Lsn(to).min(self.slots.present());
            let advanced = self.slots.change_free(&name, claim, |stored, slot| {
                self.check_slot(&name, slot)?;
                if confirmed < slot.confirmed {
                    let message = format!(
                        "cannot advance replication slot to {confirmed}, minimum is {}",
                        slot.confirmed
                    );
                    return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
                }
                *stored = Some(Slot { confirmed, ..slot.clone() });
                Ok(confirmed.0)
            });
            advanced.await
        })
    }

    fn changes(
        self: Arc<Self>,
        call: ChangesCall,
    ) -> BoxFuture<'static, SqlResult<Vec<SlotChange>>> {
        Box::pin(async move { self.read_changes(call).await })
    }

    fn emit(
        self: Arc<Self>,
        record: WriteOp,
        txn: Option<Arc<dyn KvTxn>>,
    ) -> BoxFuture<'static, SqlResult<u64>> {
        Box::pin(async move {
            match txn {
                Some(txn) => {
                    self.count_write();
                    txn.write(record)?;
                }
                None => {
                    self.count_effect();
                    write_all(&self.slots.kv, vec![record]).await?;
                }
            }
            Ok(self.slots.present().0)
        })
    }

    fn all(self: Arc<Self>) -> BoxFuture<'static, SqlResult<Vec<SlotRow>>> {
        Box::pin(async move { self.slots.rows().await })
    }
}
