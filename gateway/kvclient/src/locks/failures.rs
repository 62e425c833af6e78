//! What an owner does when a leader has not granted its request.

use std::time::Duration;

use quorate_catalog::kv::LockWait;
use quorate_proto::pb::{self, range_error::Kind};
use quorate_txn::keys::advisory_lock;
use quorate_types::error::SqlError;

use super::{Asking, Locks, Wanted, until};
use crate::config::READ_TIMEOUT;
use crate::sender::Failure;
use crate::{errors, prepared, runtime};

impl Locks {
    /// Handles a failed lock request. Returns `Ok` if it should be retried.
    pub(super) async fn handle_failure(
        &self,
        failure: Failure,
        wanted: &Wanted,
        asking: &Asking<'_>,
        failing_since: &mut Option<Duration>,
    ) -> Result<(), SqlError> {
        let now = self.kv.clock().monotonic();
        let waited = now.saturating_sub(asking.since);
        match failure {
            Failure::Range(pb::RangeError { kind: Some(Kind::Busy(busy)), .. }) => {
                if wanted.wait == LockWait::NoWait {
                    return Err(errors::not_available(&self.kv, &busy, None));
                }
                if wanted.timeout.is_some_and(|limit| waited >= limit) {
                    return Err(errors::not_available(&self.kv, &busy, Some(waited)));
                }
                *failing_since = None;
                Ok(())
            }
            Failure::Range(pb::RangeError { kind: Some(Kind::Locked(locked)), .. }) => {
                let cleared = async {
                    if locked.is_pushable {
                        runtime::pause(prepared::poll_interval(waited)).await;
                    }
                    self.kv.clear_lock(&locked).await
                };
                tokio::select! {
                    cleared = cleared => cleared,
                    cycle = self.owner.doomed() => Err(errors::deadlock(&self.kv, &cycle)),
                    () = until(wanted.timeout, waited) => {
                        let busy = pb::Busy { key: locked.key.clone(), blockers: Vec::new() };
                        let error = errors::not_available(&self.kv, &busy, wanted.timeout);
                        Err(errors::held_by_prepared(&self.kv, error, &locked))
                    }
                }
            }
            failure if failure.curable() => {
                let since = *failing_since.get_or_insert(now);
                // A new leader waits for the holders of advisory locks (rule W9).
                let key = self.owner.state.lock().asked.first().cloned().unwrap_or_default();
                if advisory_lock(&key).is_some() && wanted.timeout.is_some_and(|t| waited >= t) {
                    let busy = pb::Busy { key, blockers: Vec::new() };
                    return Err(errors::not_available(&self.kv, &busy, Some(waited)));
                }
                if let Some(silent) =
                    self.kv.sender().health.missing_majority(now.saturating_sub(since))
                {
                    return Err(errors::no_majority(&silent, "locking rows"));
                }
                if now.saturating_sub(since) > READ_TIMEOUT {
                    return Err(self.kv.read_error(failure));
                }
                runtime::pause(Duration::from_millis(10)).await;
                Ok(())
            }
            failure => Err(self.kv.read_error(failure)),
        }
    }
}
