//! The worker of one subscription.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kvclient::runtime;
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_replication::incoming::publisher::Publisher;
use quorate_replication::incoming::{described, may_pass};
use quorate_replication::position::Lsn;
use quorate_services::subscriptions::{Definition, Status, Subscription};
use tokio_util::task::AbortOnDropHandle;

use super::apply::{self, Ending};
use super::copy;
use crate::Gateway;
use crate::session::applying::Applier;

/// How often a worker stores its status.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The first pause after an error that may pass by itself. It doubles up to the longest.
const PAUSE_MIN: Duration = Duration::from_millis(50);
/// The pause after any other error.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// A node's claim on a subscription.
pub(super) struct Worker {
    pub gateway: Arc<Gateway>,
    pub definition: Definition,
    claim: u64,
    pub status: Mutex<Status>,
}

fn not_ready(message: String) -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}

impl Worker {
    pub fn new(gateway: &Arc<Gateway>, claimed: Subscription) -> Arc<Self> {
        let Subscription { definition, progress, status, .. } = claimed;
        let status = Mutex::new(status);
        Arc::new(Self { gateway: gateway.clone(), definition, claim: progress.claim, status })
    }

    /// Works until the subscription has changed or has another worker.
    pub async fn run(self: Arc<Self>) {
        // In a task of its own, a long statement does not delay the reports.
        let working = AbortOnDropHandle::new(runtime::spawn(self.clone().work()));
        while !working.is_finished() {
            runtime::pause(REPORT_INTERVAL).await;
            if self.report().await == Ok(false) {
                return;
            }
        }
    }

    /// Stores the status, and returns whether the claim still holds.
    async fn report(&self) -> SqlResult<bool> {
        let mut status = self.status.lock().clone();
        status.worker.iter_mut().for_each(|of| of.seen_at = self.gateway.kv().clock().now());
        self.gateway.subscriptions.report(self.definition.id, &status).await
    }

    /// Notes that the publisher answers again. A failing row stays until the worker is past it.
    pub fn forget_passing_error(&self) {
        self.status.lock().error.take_if(|error| may_pass(error));
    }

    /// Checks that the owner may still write every table.
    pub fn check_owner(&self) -> SqlResult<()> {
        if self.gateway.catalog().current().access().is_superuser(self.definition.owner) {
            return Ok(());
        }
        let message = "the owner of the subscription is no longer a superuser";
        Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
    }

    /// A new session in the subscription's database.
    pub fn session(&self) -> SqlResult<Applier> {
        self.check_owner()?;
        let catalog = self.gateway.catalog().current();
        let mut names = std::iter::once(self.gateway.database()).chain(catalog.databases());
        let database =
            names.find(|name| catalog.database_id(Some(name)) == self.definition.database);
        let database = database.ok_or_else(|| not_ready(String::from("the database is gone")))?;
        Applier::open(&self.gateway, catalog.access().name_of(self.definition.owner), database)
    }

    /// The stored subscription, unless it has changed or has another worker.
    async fn stored(&self) -> SqlResult<Option<Subscription>> {
        let Definition { database, name, .. } = &self.definition;
        let found = self.gateway.subscriptions.find(*database, name).await?;
        Ok(found.filter(|stored| stored.progress.claim == self.claim))
    }

    /// Checks that the slot has every transaction that has not been applied.
    async fn check_slot(&self, publisher: &mut Publisher, stored: &Subscription) -> SqlResult<()> {
        let slot = self.definition.slot.as_deref().unwrap_or_default();
        let stale = self.status.lock().sender;
        let Some(confirmed) = publisher.free_slot(slot, stale).await? else {
            let message = format!("publisher: replication slot \"{slot}\" does not exist");
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
        };
        let position = Lsn(stored.progress.position);
        let copies = stored.tables.values().filter_map(|table| table.position);
        let furthest = Lsn(copies.fold(position.0, u64::max));
        let message = match () {
            () if position != Lsn(0) && confirmed > position => {
                format!(
                    "the slot has moved on to {confirmed}, so the changes from {position} are gone"
                )
            }
            () if publisher.present().await? < furthest => {
                format!("the publisher has not reached {furthest}, which is already applied here")
            }
            () => return Ok(()),
        };
        let hint = "Copy the tables anew, or set slot_name to go on from a slot's own position.";
        Err(not_ready(message).with_hint(hint))
    }

    /// Copies the missing tables, or else applies changes. `None` if the claim is gone.
    async fn attempt(self: &Arc<Self>, single_until: Lsn) -> SqlResult<Option<Ending>> {
        let Some(stored) = self.stored().await? else { return Ok(None) };
        self.gateway.check_clock()?;
        self.gateway.catalog().refresh().await?;
        self.check_owner()?;
        let mut publisher = Publisher::connect(&self.definition, true).await?;
        self.check_slot(&mut publisher, &stored).await?;
        if stored.tables.values().any(|table| table.position.is_none()) {
            let copied = copy::all(self, publisher, stored).await;
            self.status.lock().copy_errors += u64::from(copied.is_err());
            return copied.map(|()| Some(Ending::Again(single_until)));
        }
        let ending = apply::stream(self, publisher, stored, single_until).await;
        let has_failed = ending.as_ref().is_err_and(|error| !may_pass(error.sqlstate.code()));
        self.status.lock().apply_errors += u64::from(has_failed);
        ending.map(Some)
    }

    /// Disables the subscription, with the status that says why.
    async fn disable(&self) -> SqlResult<()> {
        let Definition { database, name, .. } = &self.definition;
        let disable = |stored: &mut Option<Subscription>| {
            if let Some(stored) = stored.as_mut().filter(|of| of.progress.claim == self.claim) {
                stored.status = self.status.lock().clone();
                stored.definition.is_enabled = false;
                stored.hand_over(None);
            }
            Ok(())
        };
        self.gateway.subscriptions.change((*database, name), disable).await
    }

    async fn work(self: Arc<Self>) {
        let mut single_until = Lsn(0);
        let mut pause = PAUSE_MIN;
        loop {
            let error = match Box::pin(self.attempt(single_until)).await {
                Ok(None) => return,
                Ok(Some(Ending::Stopped)) => return std::future::pending().await,
                Ok(Some(Ending::Again(until))) => {
                    single_until = until;
                    continue;
                }
                Err(error) => error,
            };
            let text = described(&error);
            let before = self.status.lock().error.replace(text.clone());
            let may_pass = may_pass(error.sqlstate.code());
            if before.as_ref() != Some(&text) && error.sqlstate != SqlState::SERIALIZATION_FAILURE {
                let name = &self.definition.name;
                let code = error.sqlstate.code();
                tracing::warn!(name, code, "a subscription has failed; see SHOW SUBSCRIPTIONS");
            }
            if !may_pass && self.definition.disables_on_error && self.disable().await.is_ok() {
                return;
            }
            pause = match before {
                _ if !may_pass => PAUSE_MAX,
                Some(_) => (pause * 2).min(PAUSE_MAX),
                None => PAUSE_MIN,
            };
            runtime::pause(pause).await;
        }
    }
}
