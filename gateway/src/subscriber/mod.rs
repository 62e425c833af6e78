//! Runs subscriptions (rule O6). Every node looks for those without a worker, and claims them.
//!
//! **One transaction holds whole transactions of the publisher and the progress, which it reads,
//! compares and advances.** So a stale worker conflicts, and after any failure the progress says
//! where to go on.
//!
//! * `worker` reports a subscription's status, and starts again after errors.
//! * `copy` fills the tables that have no rows yet.
//! * `apply` turns the stream into transactions.

mod apply;
mod copy;
mod worker;

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::select;
use quorate_kvclient::runtime;
use quorate_planner::catalog::ObjectId;
use quorate_planner::error::SqlResult;
use quorate_services::subscriptions::{self, Definition, Status, Subscription};
use tokio_util::task::AbortOnDropHandle;
use worker::Worker;

use crate::Gateway;
use crate::config::MAINTENANCE_INTERVAL;

/// How often a node looks for subscriptions without a worker, if there are any subscriptions.
const SURVEY_INTERVAL: Duration = Duration::from_secs(1);

/// Gives a subscription to a worker or to none, unless it has another worker than the one seen.
async fn hand_over(
    gateway: &Gateway,
    (seen, status): (&Definition, &Status),
    worker: Option<subscriptions::Worker>,
) -> SqlResult<Option<Subscription>> {
    let claim = |status: &Status| status.worker.map(|worker| worker.claim);
    let take = |stored: &mut Option<Subscription>| {
        let is_free = |found: &&mut Subscription| {
            found.definition.is_enabled && claim(&found.status) == claim(status)
        };
        Ok(stored.as_mut().filter(is_free).map(|subscription| {
            subscription.hand_over(worker);
            subscription.clone()
        }))
    };
    gateway.subscriptions.change((seen.database, &seen.name), take).await
}

/// The workers of this node.
pub(crate) type Workers = BTreeMap<ObjectId, AbortOnDropHandle<()>>;

/// Waits a while or for a change, and starts the workers that are missing.
pub(crate) async fn supervise(gateway: &Arc<Gateway>, workers: &mut Workers) -> SqlResult<()> {
    let subscriptions = &gateway.subscriptions;
    let has_any = !subscriptions.seen().is_empty();
    let interval = if has_any { SURVEY_INTERVAL } else { MAINTENANCE_INTERVAL };
    let epochs = gateway.kv().epochs();
    let mut changes = epochs.changes();
    let statement = pin!(subscriptions.changed.notified());
    let change = pin!(changes.changed());
    runtime::within(interval, select(statement, change)).await;
    workers.retain(|_, task| !task.is_finished() && !gateway.stop.has_begun());
    let Some(epoch) = epochs.current().map(|epoch| epoch.number) else { return Ok(()) };
    let node = gateway.kv().sender().connector().this_node().map_or(0, |node| node.0);
    for (definition, status) in subscriptions.survey().await? {
        // Only its own node can tell that the worker of a live epoch has ended.
        let is_running = subscriptions.live_worker(&status).is_some_and(|worker| {
            worker.node != node || worker.epoch == epoch && workers.contains_key(&definition.id)
        });
        if is_running {
            continue;
        }
        workers.remove(&definition.id);
        let seen = (&definition, &status);
        if gateway.stop.has_begun() {
            if status.worker.is_some_and(|worker| worker.node == node) {
                hand_over(gateway, seen, None).await?;
            }
        } else if definition.is_enabled {
            let claim = (runtime::random_u128() as u64).max(1);
            let seen_at = gateway.kv().clock().now();
            let worker = subscriptions::Worker { claim, node, epoch, seen_at };
            if let Some(claimed) = hand_over(gateway, seen, Some(worker)).await? {
                let task = runtime::spawn(Worker::new(gateway, claimed).run());
                workers.insert(definition.id, AbortOnDropHandle::new(task));
            }
        }
    }
    Ok(())
}
