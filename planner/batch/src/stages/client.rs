//! The connections over which a node sends plans to tasks, and receives their rows.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{self, Poll, ready};

use async_trait::async_trait;
use bytes::Bytes;
use datafusion::common::Result as DfResult;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion_distributed::grpc::{BoxCloneSyncChannel, create_worker_client};
use datafusion_distributed::{
    ChannelResolver, CoordinatorToWorkerMsg, ExecuteTaskRequest, GetWorkerInfoRequest,
    GetWorkerInfoResponse, SetPlanRequest, WorkerChannel, WorkerToCoordinatorMsg,
};
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use http::{HeaderMap, Response};
use http_body::Frame;
use parking_lot::Mutex;
use quorate_proto::RemoteNode;
use quorate_types::error::SqlError;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::ServiceExt as _;
use url::Url;

use super::host::{Host, alive};
use super::report::Tally;
use crate::error::OrDf as _;
use crate::physical::streams::Batches;

/// A connection to each node, by its address. It connects again after a break.
static CONNECTIONS: Mutex<BTreeMap<String, Channel>> = Mutex::new(BTreeMap::new());

/// The body of a response, which fails unless it ends with a status. gRPC's client takes a stream
/// that was reset without an error for a complete one.
struct Confirmed {
    body: Body,
    has_status: bool,
}

impl http_body::Body for Confirmed {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let cut_off = || Status::unavailable("the stream has ended without a status");
        Poll::Ready(match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
            Some(Ok(frame)) => {
                self.has_status |= frame.trailers_ref().is_some_and(has_status);
                Some(Ok(frame))
            }
            // The client also takes a canceled stream for a complete one.
            Some(Err(error)) => Some(Err(Status::unavailable(error.message()))),
            None => (!self.has_status).then(|| Err(cut_off())),
        })
    }
}

fn has_status(headers: &HeaderMap) -> bool {
    headers.contains_key(Status::GRPC_STATUS)
}

fn confirmed(response: Response<Body>) -> Response<Body> {
    let has_status = has_status(response.headers());
    response.map(|body| Body::new(Confirmed { body, has_status }))
}

/// The connections of one query.
pub struct Channels(pub Weak<Host>);

#[async_trait]
impl ChannelResolver for Channels {
    async fn get_worker_client_for_url(&self, url: &Url) -> DfResult<Box<dyn WorkerChannel>> {
        let query = alive(&self.0).or_df()?;
        let Host { context, gateway_tally, .. } = &*query;
        let host = url.host_str().unwrap_or_default();
        let address = format!("{host}:{}", url.port_or_known_default().unwrap_or_default());
        let mut connections = CONNECTIONS.lock();
        let channel = match connections.get(&address) {
            Some(channel) => channel.clone(),
            None => {
                let _main = context.supervisor.as_ref().map(|supervisor| supervisor.enter_main());
                let channel = RemoteNode::bulk_channel(&address);
                let channel =
                    channel.map_err(|error| SqlError::internal(error.to_string())).or_df()?;
                connections.entry(address).or_insert(channel).clone()
            }
        };
        let inner = create_worker_client(BoxCloneSyncChannel::new(channel.map_response(confirmed)));
        Ok(match gateway_tally {
            Some(tally) => Box::new(Tallying { inner, tally: Arc::clone(tally) }),
            None => inner,
        })
    }
}

/// The gateway's channel to a task, which adds up the counts that the task sends at its end.
struct Tallying {
    inner: Box<dyn WorkerChannel>,
    tally: Arc<Tally>,
}

#[async_trait]
impl WorkerChannel for Tallying {
    async fn coordinator_channel(
        &mut self,
        mut headers: HeaderMap,
        plan: SetPlanRequest,
        messages: BoxStream<'static, CoordinatorToWorkerMsg>,
        metrics: ExecutionPlanMetricsSet,
        task: &Arc<TaskContext>,
    ) -> DfResult<BoxStream<'static, DfResult<WorkerToCoordinatorMsg>>> {
        super::waiting::name_task(&mut headers, &plan.task_key);
        let answers =
            self.inner.coordinator_channel(headers, plan, messages, metrics, task).await?;
        let tally = Arc::clone(&self.tally);
        let count = move |answer: &WorkerToCoordinatorMsg| {
            if let WorkerToCoordinatorMsg::TaskMetrics(task) = answer {
                task.pre_order_plan_metrics.iter().for_each(|metrics| tally.absorb(metrics));
            }
        };
        Ok(answers.inspect_ok(count).boxed())
    }

    async fn execute_task(
        &mut self,
        headers: HeaderMap,
        request: ExecuteTaskRequest,
        metrics: ExecutionPlanMetricsSet,
        task: &Arc<TaskContext>,
    ) -> DfResult<Vec<Batches>> {
        self.inner.execute_task(headers, request, metrics, task).await
    }

    async fn get_worker_info(
        &mut self,
        request: GetWorkerInfoRequest,
    ) -> DfResult<GetWorkerInfoResponse> {
        self.inner.get_worker_info(request).await
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures::executor::block_on;
    use http_body::Body as _;

    use super::*;

    #[test]
    fn a_response_that_ends_without_a_status_is_an_error() {
        let mut body = confirmed(Response::new(Body::new(String::from("rows")))).into_body();
        let mut next = || block_on(poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)));
        assert!(next().is_some_and(|frame| frame.is_ok()));
        assert!(next().is_some_and(|frame| frame.is_err()));
    }
}
