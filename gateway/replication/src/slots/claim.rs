//! A session's claim on a slot. It is renewed every second, together with the confirmed position.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_kvclient::{KvClient, runtime};
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use tokio_util::task::AbortOnDropHandle;

use super::stored::{self, Progress, Quiet, Slot};
use crate::position::{Group, Lsn};

const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
struct State {
    confirmed: Lsn,
    /// `None` until a stream is opened.
    quiet: Option<Quiet>,
    progress: Option<Progress>,
    /// Why the slot can no longer be used.
    failure: Option<SqlError>,
    is_released: bool,
}

#[derive(Debug)]
struct Shared {
    kv: Arc<KvClient>,
    name: String,
    id: u64,
    state: Mutex<State>,
}

/// A claim. The slot is released when the claim is dropped, and a temporary one is dropped too.
#[derive(Debug)]
pub struct Claim {
    shared: Arc<Shared>,
    _renewing: AbortOnDropHandle<()>,
}

impl Shared {
    /// The slot with this claim's state, if the claim still holds.
    fn renewed<'s>(&self, slot: &'s mut Option<Slot>) -> SqlResult<&'s mut Slot> {
        let slot = slot.as_mut().ok_or_else(|| stored::missing(&self.name))?;
        let Some(owner) = slot.owner.as_mut().filter(|owner| owner.claim == self.id) else {
            let message = format!("another session has taken replication slot \"{}\"", self.name);
            return Err(SqlError::new(SqlState::OBJECT_IN_USE, message));
        };
        let state = self.state.lock();
        (owner.seen_at, owner.progress) = (self.kv.clock().now(), state.progress);
        slot.confirmed = slot.confirmed.max(state.confirmed);
        slot.quiet = state.quiet.clone().or(slot.quiet.take());
        Ok(slot)
    }

    async fn renew(&self) -> SqlResult<()> {
        let failure = stored::change(&self.kv, &self.name, |slot| {
            Ok(match self.renewed(slot) {
                Ok(slot) => slot.lost.as_ref().map(|why| stored::lost(&self.name, why)),
                Err(error) => Some(error),
            })
        });
        self.state.lock().failure = failure.await?;
        Ok(())
    }

    async fn release(&self) {
        let released = stored::change(&self.kv, &self.name, |stored| {
            match self.renewed(stored) {
                Ok(slot) if slot.is_temporary || !slot.is_ready => *stored = None,
                Ok(slot) => slot.owner = None,
                Err(_) => {}
            }
            Ok(())
        });
        if let Err(error) = released.await {
            tracing::debug!(%error, slot = self.name, "a slot becomes free by silence");
        }
    }
}

impl Claim {
    /// A claim that is stored, or is about to be, under this id.
    pub(super) fn new(kv: &Arc<KvClient>, name: &str, id: u64) -> Self {
        let name = name.to_owned();
        let shared = Arc::new(Shared { kv: kv.clone(), name, id, state: Mutex::default() });
        let renewed = shared.clone();
        let renewing = runtime::spawn(async move {
            loop {
                runtime::pause(RENEWAL_INTERVAL).await;
                if let Err(error) = renewed.renew().await {
                    tracing::debug!(%error, slot = renewed.name, "a claim is renewed later");
                }
            }
        });
        Self { shared, _renewing: AbortOnDropHandle::new(renewing) }
    }

    pub(crate) fn id(&self) -> u64 {
        self.shared.id
    }

    /// Records that the consumer no longer needs the transactions before a position. A position in
    /// the future counts as the present.
    pub fn confirm(&self, position: Lsn) {
        let present = Group::of(self.shared.kv.clock().last()).commit();
        let mut state = self.shared.state.lock();
        state.confirmed = state.confirmed.max(position.min(present));
    }

    /// Begins a stream that has nothing to send in a stretch.
    pub(crate) fn begin_stream(&self, quiet: Quiet) {
        self.shared.state.lock().quiet = Some(quiet);
    }

    /// Whether the stream has nothing before a position that the consumer has not confirmed.
    pub(crate) fn is_quiet_until(&self, position: Lsn) -> bool {
        self.shared.state.lock().quiet.as_ref().is_some_and(|quiet| quiet.until >= position)
    }

    /// Records that this holds for a position.
    pub(crate) fn extend_quiet(&self, position: Lsn) {
        if let Some(quiet) = &mut self.shared.state.lock().quiet {
            quiet.until = quiet.until.max(position);
        }
    }

    /// Records what the stream has reached; `None` when it has ended.
    pub fn report(&self, progress: Option<Progress>) {
        self.shared.state.lock().progress = progress;
    }

    /// Checks that the last renewal has found the slot usable.
    ///
    /// # Errors
    /// The slot is lost, is gone, or has another owner.
    pub fn check(&self) -> SqlResult<()> {
        self.shared.state.lock().failure.clone().map_or(Ok(()), Err)
    }

    /// Stores the position now.
    ///
    /// # Errors
    /// The slot's range does not answer.
    pub async fn renew(&self) -> SqlResult<()> {
        self.shared.renew().await
    }

    /// Stores the position and frees the slot, before it returns.
    pub async fn release(self) {
        self.shared.release().await;
        self.shared.state.lock().is_released = true;
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if !self.shared.state.lock().is_released {
            let shared = self.shared.clone();
            runtime::spawn_if_running(async move { shared.release().await });
        }
    }
}
