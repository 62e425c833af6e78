//! Replication slots, and the versions that they hold (rule O4).

mod claim;
mod stored;

use std::sync::Arc;
use std::time::Duration;

pub use claim::Claim;
use parking_lot::Mutex;
use quorate_kvclient::internal::delete_all;
use quorate_kvclient::retry::retrying;
use quorate_kvclient::{KvClient, Txn, runtime};
use quorate_planner::catalog::stream_records::all_records;
use quorate_planner::catalog::{CatalogSnapshot, ObjectId};
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::kv::KvTxn as _;
use quorate_planner::session::replication::{SlotRow, SlotUser};
use quorate_proto::Timestamp;
use quorate_services::cluster::Cluster;
use quorate_services::schema::catalog::CatalogStore;
use stored::Owner;
pub use stored::{Consumer, Progress};
pub(crate) use stored::{Slot, lost};

use crate::command::NewSlot;
use crate::database::catalog_of;
use crate::plugins;
use crate::position::{Group, Lsn};

/// The time between two reads of all slots, while there are some.
pub const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// A slot that ends with its session is dropped when that has been silent for so long.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);
/// Longer than the ten seconds between two reports of a PostgreSQL subscriber.
const CATCH_UP_TIME: Duration = Duration::from_secs(15);
/// The most slots of a cluster. `max_replication_slots` shows it.
pub const SLOTS_MAX: usize = 1_000;
/// The longest name, as in PostgreSQL.
const NAME_BYTES_MAX: usize = 63;

/// What a gateway has last read of the slots.
#[derive(Debug, Clone, Default)]
pub struct Seen {
    /// No slot needs the changes up to this timestamp, not even one that was created since. It is
    /// zero before the first read.
    pub oldest: Timestamp,
    /// The slots.
    pub slots: Arc<[SlotRow]>,
}

/// The age beyond which a slot is lost, according to a catalog; zero for no limit.
pub type AgeLimit = fn(&CatalogSnapshot) -> Duration;

/// A gateway's access to the slots.
pub struct Slots {
    pub(crate) kv: Arc<KvClient>,
    pub(crate) catalog: Arc<CatalogStore>,
    pub(crate) cluster: Arc<Cluster>,
    seen: Mutex<Seen>,
}

impl std::fmt::Debug for Slots {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Slots")
    }
}

/// Checks that a slot may have a name.
pub fn check_name(name: &str) -> SqlResult<()> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
    let (state, flaw) = match name.len() {
        0 => (SqlState::INVALID_NAME, "is too short"),
        1..=NAME_BYTES_MAX if name.bytes().all(is_allowed) => return Ok(()),
        1..=NAME_BYTES_MAX => (SqlState::INVALID_NAME, "contains invalid character"),
        _ => (SqlState::NAME_TOO_LONG, "is too long"),
    };
    Err(SqlError::new(state, format!("replication slot name \"{name}\" {flaw}")).with_hint(
        "Replication slot names may only contain lower case letters, numbers, and the underscore \
         character.",
    ))
}

fn row_of(name: &str, slot: &Slot, now: Timestamp) -> SlotRow {
    let age_us = |position| (now.to_micros() - Group::before(position).last().to_micros()).max(0);
    let user = |Owner { consumer, progress, .. }: &Owner| {
        let Consumer { pid, role, application, address } = consumer.clone();
        let positions = progress
            .map_or([Lsn(0); 4], |of| [of.sent, of.reported[0], of.reported[1], of.reported[2]]);
        SlotUser {
            pid,
            role,
            application,
            address,
            started_us: progress.map(|progress| progress.started_us),
            replied_us: progress.and_then(|progress| progress.replied_us),
            positions: positions.map(|at| (at.0 > 0).then(|| (at.0, age_us(at)))),
        }
    };
    SlotRow {
        name: name.to_owned(),
        plugin: slot.plugin.clone(),
        database: slot.database,
        is_temporary: slot.is_temporary,
        confirmed: slot.confirmed.0,
        lag_us: (now.to_micros() - slot.passed().to_micros()).max(0),
        is_lost: slot.lost.is_some(),
        user: slot.live_owner(now).map(user),
    }
}

impl Slots {
    /// The slots, before any has been read.
    pub fn new(
        kv: &Arc<KvClient>,
        catalog: &Arc<CatalogStore>,
        cluster: &Arc<Cluster>,
    ) -> Arc<Self> {
        Arc::new(Self {
            kv: kv.clone(),
            catalog: catalog.clone(),
            cluster: cluster.clone(),
            seen: Mutex::default(),
        })
    }

    /// What this gateway has last read.
    pub fn seen(&self) -> Seen {
        self.seen.lock().clone()
    }

    /// The position after the commits that this node's clock has passed.
    pub fn present(&self) -> Lsn {
        Group::of(self.kv.clock().now()).end()
    }

    /// A group that no commit follows which any node has acknowledged so far.
    pub async fn after_all_commits(&self) -> Group {
        let clock = self.kv.clock();
        runtime::wait_until_passed(clock, clock.now().bound_after(clock.max_offset())).await;
        Group::of(clock.now())
    }

    async fn read_all(&self) -> SqlResult<Vec<(String, Slot)>> {
        retrying(|| async { stored::all(&Txn::begin(self.kv.clone(), true)).await }).await
    }

    /// The slots as they are now.
    ///
    /// # Errors
    /// Their range does not answer.
    pub async fn rows(&self) -> SqlResult<Vec<SlotRow>> {
        let all = self.read_all().await?;
        let now = self.kv.clock().now();
        Ok(all.iter().map(|(name, slot)| row_of(name, slot, now)).collect())
    }

    fn owner(&self, claim: &Claim, consumer: &Consumer) -> Owner {
        let seen_at = self.kv.clock().now();
        Owner { claim: claim.id(), consumer: consumer.clone(), seen_at, progress: None }
    }

    fn new_claim(&self, name: &str) -> Claim {
        Claim::new(&self.kv, name, runtime::random_u128() as u64)
    }

    /// Creates a slot. Returns its claim, and the last group of its snapshot.
    ///
    /// # Errors
    /// `42710` if the name is taken, `42602` if it is invalid, `58P01` for an unknown plugin.
    pub async fn create(
        &self,
        new: &NewSlot,
        database: ObjectId,
        consumer: &Consumer,
    ) -> SqlResult<(Claim, Group)> {
        let NewSlot { name, plugin, is_temporary, .. } = new;
        check_name(name)?;
        plugins::check_name(plugin)?;
        if self.read_all().await?.len() >= SLOTS_MAX {
            let message = format!("all {SLOTS_MAX} replication slots are in use");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let claim = self.new_claim(name);
        let slot = Slot {
            id: claim.id(),
            plugin: plugin.clone(),
            database,
            is_temporary: *is_temporary,
            is_ready: false,
            confirmed: self.present(),
            quiet: None,
            lost: None,
            owner: Some(self.owner(&claim, consumer)),
        };
        // The row comes first: a gateway that has not seen it holds all that follows its commit.
        stored::change(&self.kv, name, |stored| match stored.replace(slot.clone()) {
            None => Ok(()),
            Some(_) => {
                let message = format!("replication slot \"{name}\" already exists");
                Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message))
            }
        })
        .await?;
        let group = self.after_all_commits().await;
        // A node with a slow clock must not commit into the snapshot after the answer.
        self.after_all_commits().await;
        stored::change(&self.kv, name, |stored| {
            let stored = stored.as_mut().filter(|stored| stored.id == slot.id);
            let stored = stored.ok_or_else(|| stored::missing(name))?;
            (stored.confirmed, stored.is_ready) = (group.end(), true);
            Ok(())
        })
        .await?;
        Ok((claim, group))
    }

    /// Changes a slot that no session has, apart from that of a claim.
    pub(crate) async fn change_free<T>(
        &self,
        name: &str,
        claim: Option<u64>,
        edit: impl Fn(&mut Option<Slot>, &Slot) -> SqlResult<T> + Sync,
    ) -> SqlResult<T> {
        stored::change(&self.kv, name, |stored| {
            let slot = stored.clone().ok_or_else(|| stored::missing(name))?;
            slot.check_free(name, claim, self.kv.clock().now())?;
            edit(stored, &slot)
        })
        .await
    }

    /// Takes a slot for a consumer. An earlier owner that has gone silent loses it.
    pub(crate) async fn claim(&self, name: &str, consumer: &Consumer) -> SqlResult<Claim> {
        let claim = self.new_claim(name);
        self.change_free(name, None, |stored, slot| {
            slot.check_usable(name)?;
            *stored = Some(Slot { owner: Some(self.owner(&claim, consumer)), ..slot.clone() });
            Ok(())
        })
        .await?;
        Ok(claim)
    }

    /// Gives up all slots, because commits may have been lost (rule U1).
    ///
    /// # Errors
    /// Their range does not answer.
    pub async fn lose_all(&self) -> SqlResult<()> {
        const WHY: &str = "The cluster has recovered from a lost majority, which can lose commits.";
        for (name, _) in self.read_all().await? {
            stored::change(&self.kv, &name, |slot| {
                slot.iter_mut().for_each(|slot| slot.lost = Some(WHY.to_owned()));
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    /// The slot that needs the oldest changes, and the time after which it needs them. Slots with a
    /// consumer first get some seconds to pass `wanted`.
    ///
    /// # Errors
    /// Their range does not answer.
    pub async fn slowest(&self, wanted: Timestamp) -> SqlResult<Option<(Timestamp, String)>> {
        let deadline = self.kv.clock().monotonic() + CATCH_UP_TIME;
        loop {
            let mut all = self.read_all().await?;
            all.retain(|(_, slot)| slot.lost.is_none());
            let is_awaited = |slot: &Slot| slot.owner.is_some() && slot.passed() < wanted;
            if !all.iter().any(|(_, slot)| is_awaited(slot))
                || self.kv.clock().monotonic() > deadline
            {
                return Ok(all.into_iter().map(|(name, slot)| (slot.passed(), name)).min());
            }
            runtime::pause(WATCH_INTERVAL).await;
        }
    }

    /// Gives up the slots that still need changes from before a time, and returns their names.
    ///
    /// # Errors
    /// Their range does not answer.
    pub async fn lose_behind(&self, time: Timestamp) -> SqlResult<Vec<String>> {
        const WHY: &str = "FREE DROPPED STORAGE has cleared rows that its consumer had not read.";
        let is_behind = |slot: &Slot| slot.lost.is_none() && slot.passed() < time;
        let mut lost = Vec::new();
        for (name, _) in self.read_all().await?.into_iter().filter(|(_, slot)| is_behind(slot)) {
            let is_lost = stored::change(&self.kv, &name, |slot| {
                let behind = slot.as_mut().filter(|slot| is_behind(slot));
                Ok(behind.map(|slot| slot.lost = Some(WHY.to_owned())).is_some())
            });
            if is_lost.await? {
                lost.push(name);
            }
        }
        Ok(lost)
    }

    /// What is to become of a slot: it stays, is lost by its age, or goes with its session or its
    /// database.
    fn fate_of(&self, slot: &Slot, age_limit: AgeLimit) -> Option<Slot> {
        let catalog = self.catalog.current();
        let now = self.kv.clock().now();
        let is_silent = |owner: &Owner| owner.seen_at < now.bound_before(ABANDONED_AFTER);
        let ends_with_session = slot.is_temporary || !slot.is_ready;
        if ends_with_session && slot.owner.as_ref().is_none_or(is_silent) {
            return None;
        }
        catalog_of(&catalog, slot.database).ok()?;
        let limit = age_limit(&catalog);
        let is_too_old = slot.passed() < now.bound_before(limit);
        let why = (is_too_old && !limit.is_zero()).then(|| {
            let seconds = limit.as_secs();
            format!("Its consumer was more than {seconds} s behind (quorate.max_slot_age).")
        });
        Some(Slot { lost: slot.lost.clone().or(why), ..slot.clone() })
    }

    /// Reads the slots for their hold, and ends those that are due.
    pub async fn look(&self, age_limit: AgeLimit) -> SqlResult<()> {
        let txn = Txn::begin_fixed(self.kv.clone());
        let all = stored::all(&txn).await?;
        let kept = all.iter().filter(|(_, slot)| slot.lost.is_none());
        let needed = kept.map(|(_, slot)| slot.passed());
        let slots = all.iter().map(|(name, slot)| row_of(name, slot, txn.read_ts())).collect();
        *self.seen.lock() = Seen { oldest: needed.fold(txn.read_ts(), Timestamp::min), slots };
        for (name, slot) in &all {
            if self.fate_of(slot, age_limit).as_ref() == Some(slot) {
                continue;
            }
            // The slot may be newer than this gateway's catalog.
            self.catalog.refresh().await?;
            let has_lost = stored::change(&self.kv, name, |stored| {
                let Some(same) = stored.take_if(|stored| stored.id == slot.id) else {
                    return Ok(false);
                };
                *stored = self.fate_of(&same, age_limit);
                Ok(stored.as_ref().is_some_and(|stored| stored.lost != same.lost))
            });
            if has_lost.await? {
                tracing::warn!(slot = name, "a replication slot is lost, because it is too old");
            }
        }
        Ok(())
    }

    /// Deletes the records of the stream. Slots read them as old versions.
    pub async fn sweep(&self) -> SqlResult<()> {
        delete_all(&self.kv, all_records()).await
    }
}
