//! The gRPC service through which a node runs the tasks of queries.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{self, Poll, ready};

use bytes::Bytes;
use datafusion::DATAFUSION_VERSION;
use datafusion_distributed::{Worker, WorkerQueryContext};
use futures::future::BoxFuture;
use http::{HeaderMap, Request, Response};
use http_body::Frame;
use parking_lot::Mutex;
use quorate_catalog::kv::KvTxn;
use quorate_proto::tls::incoming::require_node;
use quorate_types::error::{SqlError, SqlResult};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::server::NamedService;
use tonic::service::Routes;
use tower::{Service, ServiceExt as _};

use super::host::Host;
use super::report::Tally;
use super::{QUERY_HEADER, RELEASE, RELEASE_HEADER, Surroundings, waiting, with_exchanges};
use crate::context::{BATCH_ROWS, Context};
use crate::error::OrDf as _;
use crate::memory::QueryPool;
use crate::threads::{self, StopOnDrop, Supervisor};
use crate::wide_rows::BatchRows;

/// The method whose request lasts as long as its query.
const PLAN_METHOD: &str = "/CoordinatorChannel";

/// Opens the copy of a snapshot that a gateway has shared.
pub type OpenSnapshot = dyn Fn(&[u8]) -> SqlResult<Arc<dyn KvTxn>> + Send + Sync;

/// The memory of each query that has had tasks in this process. Their operators keep it alive.
static POOLS: Mutex<Vec<Weak<QueryPool>>> = Mutex::new(Vec::new());

/// The number of queries for which this process holds tasks.
pub fn running_queries() -> usize {
    POOLS.lock().iter().filter(|pool| pool.strong_count() > 0).count()
}

/// The queries of one node. The tasks of a query share its snapshot and its limit of memory.
struct Hosts {
    open: Box<OpenSnapshot>,
    known: Mutex<BTreeMap<u128, Weak<Host>>>,
}

impl Hosts {
    /// Call it on the main runtime.
    fn admit(&self, query: &Surroundings) -> SqlResult<Arc<Host>> {
        let mut known = self.known.lock();
        known.retain(|_, host| host.strong_count() > 0);
        if let Some(host) = known.get(&query.id).and_then(Weak::upgrade) {
            return Ok(host);
        }
        let partitions = query.partitions.max(1);
        let context = Context {
            txn: (self.open)(&query.snapshot)?,
            counters: Arc::new(Tally::default()),
            memory: QueryPool::shared(partitions),
            batch_rows: Arc::new(BatchRows::new(BATCH_ROWS)),
            supervisor: Some(Supervisor::new(query.style, query.now)),
            partitions,
            task: 0,
        };
        let mut pools = POOLS.lock();
        pools.retain(|pool| pool.strong_count() > 0);
        pools.push(Arc::downgrade(&context.memory));
        let host = Host::new(context, None);
        known.insert(query.id, Arc::downgrade(&host));
        Ok(host)
    }

    fn find(&self, headers: &HeaderMap) -> SqlResult<Arc<Host>> {
        let host =
            Surroundings::of(headers).and_then(|query| self.known.lock().get(&query.id)?.upgrade());
        host.ok_or_else(|| SqlError::internal("a task of an unknown query"))
    }
}

/// The service of a node. `release` names the program: tasks of any other are refused.
pub fn service(release: &str, open: Box<OpenSnapshot>) -> Routes {
    RELEASE.get_or_init(|| format!("{release} {DATAFUSION_VERSION} {}", std::env::consts::ARCH));
    let hosts = Arc::new(Hosts { open, known: Mutex::default() });
    let known = Arc::clone(&hosts);
    let session = move |WorkerQueryContext { builder, headers }| {
        let state = known.find(&headers).or_df().and_then(|host| {
            let passed =
                headers.iter().filter(|(name, _)| *name == RELEASE_HEADER || *name == QUERY_HEADER);
            let passed = passed.map(|(name, value)| (name.clone(), value.clone())).collect();
            with_exchanges(builder, &host, passed)
        });
        std::future::ready(state.map(|builder| builder.build()))
    };
    let plans = Worker::from_session_builder(session);
    Routes::new(Guarded { worker: plans.clone().into_worker_server(), plans, hosts })
}

/// The body of a request that stops its query when it ends.
struct Lasting {
    body: Body,
    _host: Arc<Host>,
    _stop: Option<StopOnDrop>,
    _keeping: Option<AbortOnDropHandle<()>>,
}

impl http_body::Body for Lasting {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }
}

/// The body of a response, with the number of panics before it began. `datafusion-distributed`
/// ends a stream without an error if the task that fills it panics.
struct Unbroken(Body, u64);

impl http_body::Body for Unbroken {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Poll::Ready(match ready!(Pin::new(&mut self.0).poll_frame(cx)) {
            Some(Ok(frame)) if frame.is_trailers() && threads::panics() != self.1 => {
                Some(Err(Status::internal("a task has panicked")))
            }
            next => next,
        })
    }
}

/// Admits only nodes of this release, and moves their requests to the threads of large queries.
#[derive(Clone)]
struct Guarded<S> {
    worker: S,
    /// The worker behind the service.
    plans: Worker,
    hosts: Arc<Hosts>,
}

impl<S: NamedService> NamedService for Guarded<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Guarded<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Send + 'static,
    S::Future: Send,
{
    async fn answer(self, mut request: Request<Body>) -> Result<Response<Body>, Status> {
        require_node(&tonic::Request::from_parts(
            MetadataMap::new(),
            request.extensions().clone(),
            (),
        ))?;
        let query = Surroundings::of(request.headers())
            .ok_or_else(|| Status::failed_precondition("the node runs another release"))?;
        let runtime =
            threads::runtime().ok_or_else(|| Status::unavailable("the node has no threads"))?;
        if request.uri().path().ends_with(PLAN_METHOD) {
            let host =
                self.hosts.admit(&query).map_err(|error| Status::unavailable(error.to_string()))?;
            let stop = host.context.supervisor.as_ref().map(|supervisor| supervisor.stop_on_drop());
            let keeping = waiting::named_task(request.headers())
                .map(|task| AbortOnDropHandle::new(runtime.spawn(waiting::keep(self.plans, task))));
            let lasting = |body| Lasting { body, _host: host, _stop: stop, _keeping: keeping };
            request = request.map(|body| Body::new(lasting(body)));
        }
        let panics = threads::panics();
        let answering = AbortOnDropHandle::new(runtime.spawn(self.worker.oneshot(request)));
        let Ok(response) = answering.await.map_err(|error| Status::internal(error.to_string()))?;
        Ok(match response.headers().contains_key(Status::GRPC_STATUS) {
            true => response,
            false => response.map(|body| Body::new(Unbroken(body, panics))),
        })
    }
}

impl<S> Service<Request<Body>> for Guarded<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
        + Clone
        + Send
        + 'static,
    S::Future: Send,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut task::Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let answer = self.clone().answer(request);
        Box::pin(async move { Ok(answer.await.unwrap_or_else(Status::into_http)) })
    }
}
