//! Keeps the plan of a task that waits for its first request, as one side of a long join does.
//!
//! `datafusion-distributed` forgets a plan that nobody has named for ten minutes, and has no
//! setting for that. A second plan for the same task is refused, but counts as a use of the first.

use std::time::Duration;

use datafusion_distributed::{MaybeEncoded, SetPlanRequest, TaskKey, Worker};
use futures::{StreamExt as _, stream};
use http::{HeaderMap, HeaderValue};
use url::Url;

/// The header that names the task of a plan.
const TASK_HEADER: &str = "quorate-task";
const RENEWAL_INTERVAL: Duration = Duration::from_mins(3);

/// Names a task in the request that carries its plan.
pub(super) fn name_task(headers: &mut HeaderMap, task: &TaskKey) {
    let name = format!("{} {} {}", task.query_id, task.stage_id, task.task_number);
    headers.extend(
        HeaderValue::from_str(&name).map(|name| (http::HeaderName::from_static(TASK_HEADER), name)),
    );
}

/// The task that a request names.
pub(super) fn named_task(headers: &HeaderMap) -> Option<TaskKey> {
    let mut parts = headers.get(TASK_HEADER)?.to_str().ok()?.split(' ');
    Some(TaskKey {
        query_id: parts.next()?.parse().ok()?,
        stage_id: parts.next()?.parse().ok()?,
        task_number: parts.next()?.parse().ok()?,
    })
}

fn empty_plan(task_key: TaskKey) -> Option<SetPlanRequest> {
    Some(SetPlanRequest {
        task_key,
        task_count: 1,
        plan: MaybeEncoded::Encoded(Vec::new()),
        work_unit_feed_declarations: Vec::new(),
        target_worker_url: Url::parse("http://unused").ok()?,
        query_start_time_ns: 0,
    })
}

async fn renew(worker: &Worker, task: TaskKey) {
    if let Some(plan) = empty_plan(task) {
        drop(worker.coordinator_channel(HeaderMap::new(), plan, stream::empty().boxed()).await);
    }
}

/// Keeps the plan of a task until the future is dropped.
pub(super) async fn keep(worker: Worker, task: TaskKey) {
    loop {
        tokio::time::sleep(RENEWAL_INTERVAL).await;
        renew(&worker, task).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use datafusion::arrow::datatypes::Schema;
    use datafusion::physical_plan::empty::EmptyExec;
    use datafusion_distributed::{ExecuteTaskRequest, ProducerHead};

    use super::*;
    use crate::physical::streams::Physical;

    const TASK: TaskKey =
        TaskKey { query_id: uuid::Uuid::from_u128(7), stage_id: 2, task_number: 0 };

    /// Whether a worker still has a plan after something has happened.
    fn has_plan_after(meanwhile: impl AsyncFnOnce(Worker)) -> bool {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let worker = Worker::default();
            let plan: Physical = Arc::new(EmptyExec::new(Arc::new(Schema::empty())));
            let plan = MaybeEncoded::Decoded(plan);
            let request = SetPlanRequest { plan, ..empty_plan(TASK).unwrap() };
            let open = stream::pending().boxed();
            let _answers = worker.coordinator_channel(HeaderMap::new(), request, open).await;
            meanwhile(worker.clone()).await;
            let request = ExecuteTaskRequest {
                task_key: TASK,
                target_partition_start: 0,
                target_partition_end: 1,
                producer_head: ProducerHead::None,
            };
            worker.execute_task(request).await.is_ok()
        })
    }

    #[test]
    fn a_renewal_leaves_the_plan_of_the_named_task() {
        let mut headers = HeaderMap::new();
        name_task(&mut headers, &TASK);
        assert_eq!(named_task(&headers), Some(TASK));
        assert!(has_plan_after(async |worker| renew(&worker, TASK).await));
    }

    /// The library reads the system's clock. Run this after an upgrade of the library.
    #[test]
    #[ignore = "takes eleven minutes"]
    fn only_a_kept_plan_outlasts_ten_minutes() {
        const WAIT: Duration = Duration::from_secs(630);
        let left = std::thread::spawn(|| has_plan_after(async |_| tokio::time::sleep(WAIT).await));
        assert!(has_plan_after(async |worker| {
            drop(tokio::time::timeout(WAIT, keep(worker, TASK)).await);
        }));
        assert!(!left.join().unwrap());
    }
}
