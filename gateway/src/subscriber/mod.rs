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
use std::sync::Arc;
use std::time::Duration;

use quorate_kvclient::runtime;
use quorate_planner::catalog::ObjectId;
use quorate_planner::error::SqlResult;
use quorate_services::subscriptions::{self, Definition, Subscription};
use tokio_util::task::AbortOnDropHandle;
use worker::Worker;

use crate::Gateway;
use crate::config::MAINTENANCE_INTERVAL;

/// How often a node looks for subscriptions without a worker, if there are any subscriptions.
const SURVEY_INTERVAL: Duration = Duration::from_secs(1);

/// Makes this node the worker of a subscription, unless another has been faster.
async fn claim(gateway: &Gateway, seen: &Definition) -> SqlResult<Option<Subscription>> {
    let claim = (runtime::random_u128() as u64).max(1);
    let node = gateway.kv().sender().connector().this_node().map_or(0, |node| node.0);
    let take = |stored: &mut Option<Subscription>| {
        let seen_at = gateway.kv().clock().now();
        let is_free = |found: &&mut Subscription| {
            found.definition.is_enabled && found.status.live_worker(seen_at).is_none()
        };
        Ok(stored.as_mut().filter(is_free).map(|subscription| {
            subscription.hand_over(Some(subscriptions::Worker { claim, node, seen_at }));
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
    runtime::within(interval, subscriptions.changed.notified()).await;
    workers.retain(|_, task| !task.is_finished() && !gateway.stop.has_begun());
    for (definition, status) in subscriptions.survey().await? {
        if gateway.stop.has_begun() || status.live_worker(gateway.kv().clock().now()).is_some() {
            continue;
        }
        workers.remove(&definition.id);
        if definition.is_enabled
            && let Some(claimed) = claim(gateway, &definition).await?
        {
            let task = runtime::spawn(Worker::new(gateway, claimed).run());
            workers.insert(definition.id, AbortOnDropHandle::new(task));
        }
    }
    Ok(())
}
