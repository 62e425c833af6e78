//! Large queries on several nodes, through `datafusion-distributed`.
//!
//! `exchanges` divides the steps into *stages*. A stage has one *task* on each node that leads a
//! range of the query, or a single task on the gateway. `stage` is its operator, `client` and
//! `server` carry plans and rows between nodes, `host` owns what a node holds for a query,
//! `waiting` keeps the plans that are not run yet, and `report` collects what tasks have counted.
//!
//! # Invariants
//! * Tasks read through a copy of the statement's snapshot, and no row is returned before the
//!   transaction has recorded their reads (rule R8).
//! * A stream of rows ends with a confirmation from its task, or with an error.
//! * All tasks run one release on one kind of processor, so they hash and compute alike.

mod client;
mod exchanges;
mod failure;
mod host;
mod report;
mod server;
mod stage;
mod waiting;

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use datafusion::arrow::array::RecordBatch;
use datafusion::catalog::Session;
use datafusion::common::Result as DfResult;
use datafusion::execution::context::QueryPlanner;
use datafusion::execution::{SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion_distributed::{
    DistributedExt as _, RouteTasksEvent, RouteTasksEventResponse, SessionStateBuilderExt as _,
};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use http::{HeaderMap, HeaderValue};
use quorate_catalog::kv::{SharedSnapshot, Span};
use quorate_types::FormatSettings;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use serde::{Deserialize, Serialize};
use tokio::runtime::Runtime;
pub use tonic::service::Routes;
use url::Url;

pub(crate) use self::exchanges::can_distribute;
pub(crate) use self::failure::is_final;
use self::host::Host;
use self::report::{Report, Tally};
pub use self::server::{OpenSnapshot, running_queries, service};
use self::stage::Codec;
use crate::context::{CONFIG, Context};
use crate::counters::Counter;
use crate::error::OrSql as _;
use crate::physical::streams::{self, Physical};
use crate::steps::Step;
use crate::threads::{self, Supervisor};

/// The header with the release of a request's sender.
const RELEASE_HEADER: &str = "quorate-release";
/// The header with the [`Surroundings`] of a query.
const QUERY_HEADER: &str = "quorate-query";
/// The second attempt reads after the clock readings of all nodes, so nothing is uncertain.
const ATTEMPTS: usize = 2;

/// This program's release, DataFusion version and processor, if the process serves tasks.
static RELEASE: OnceLock<String> = OnceLock::new();

type Rows = BoxStream<'static, SqlResult<RecordBatch>>;

/// What all tasks of one attempt share.
#[derive(Debug, Serialize, Deserialize)]
struct Surroundings {
    id: u128,
    snapshot: Vec<u8>,
    style: FormatSettings,
    now: i64,
    partitions: usize,
}

impl Surroundings {
    fn headers(&self) -> Option<HeaderMap> {
        let query = STANDARD.encode(serde_json::to_vec(self).ok()?);
        let mut headers = HeaderMap::new();
        headers.insert(RELEASE_HEADER, HeaderValue::from_str(RELEASE.get()?).ok()?);
        headers.insert(QUERY_HEADER, HeaderValue::from_str(&query).ok()?);
        Some(headers)
    }

    /// `None` for a request of another release.
    fn of(headers: &HeaderMap) -> Option<Self> {
        headers.get(RELEASE_HEADER).zip(RELEASE.get()).filter(|(theirs, ours)| theirs == ours)?;
        serde_json::from_slice(&STANDARD.decode(headers.get(QUERY_HEADER)?).ok()?).ok()
    }
}

/// Hands a finished plan to the planner of `datafusion-distributed`, which numbers its stages.
#[derive(Debug)]
struct Finished(Physical);

#[async_trait]
impl QueryPlanner for Finished {
    async fn create_physical_plan(&self, _: &LogicalPlan, _: &dyn Session) -> DfResult<Physical> {
        Ok(Arc::clone(&self.0))
    }
}

/// A query that may run on several nodes.
pub(crate) struct Distribution {
    pub root: Step,
    /// The surroundings on the gateway. Each attempt gets a supervisor and counters of its own.
    pub context: Context,
    pub counters: Arc<Vec<Counter>>,
    pub runtime: &'static Runtime,
    pub style: FormatSettings,
    pub now: i64,
}

/// The builder of a task's session, with all that its exchanges need.
fn with_exchanges(
    builder: SessionStateBuilder,
    host: &Arc<Host>,
    headers: HeaderMap,
) -> DfResult<SessionStateBuilder> {
    let mut builder = builder
        .with_runtime_env(host.resources())
        .with_distributed_user_codec(Codec)
        .with_distributed_channel_resolver(client::Channels(Arc::downgrade(host)))
        .with_distributed_passthrough_headers(headers)?;
    builder.config().get_or_insert_default().set_extension(Arc::new(Arc::downgrade(host)));
    Ok(builder)
}

impl Distribution {
    /// The rows of the query. An error before the first one that is not [final](is_final) means
    /// that the gateway should run the query by itself.
    pub fn rows(self) -> Rows {
        stream::once(self.first_rows()).try_flatten().boxed()
    }

    async fn first_rows(self) -> SqlResult<Rows> {
        let txn = Arc::clone(&self.context.txn);
        let spans: Vec<Span> = self.root.scans().flat_map(|scan| scan.shares.concat()).collect();
        let stays = || SqlError::unsupported("running this query on other nodes");
        for attempt in 1..=ATTEMPTS {
            let shared = txn.share(&spans).await?.ok_or_else(stays)?;
            let (rows, mut report) = self.start(&shared)?.ok_or_else(stays)?;
            // The counts of the tasks arrive with the end, and a reader with a limit stops before.
            let mut rows = rows.fuse();
            let first: SqlResult<Vec<_>> = rows.by_ref().take(2).try_collect().await;
            let error = match first {
                Ok(_) if !txn.accept_shared(&spans, shared.read_ts)? => break,
                Ok(first) => {
                    report.accept(Arc::clone(&self.counters), txn);
                    let rows = stream::iter(first).map(Ok).chain(rows);
                    let reporting = stream::once(async move { drop(report) });
                    return Ok(rows.chain(reporting.filter_map(async |()| None)).boxed());
                }
                Err(error) => error,
            };
            let is_uncertain = error.sqlstate == SqlState::SERIALIZATION_FAILURE;
            if !is_uncertain || attempt == ATTEMPTS || !txn.pass_uncertainty().await? {
                if !is_uncertain && !is_final(&error) {
                    let why = error.detail.as_ref().unwrap_or(&error.message);
                    tracing::warn!(why, "a query on several nodes runs again on its gateway");
                }
                return Err(error);
            }
        }
        Err(stays())
    }

    /// Starts the tasks. `None` if the query cannot be sent.
    fn start(&self, shared: &SharedSnapshot) -> SqlResult<Option<(Rows, Report)>> {
        let partitions = self.context.partitions;
        let surroundings = Surroundings {
            id: uuid::Uuid::new_v4().as_u128(),
            snapshot: shared.copy.clone(),
            style: self.style,
            now: self.now,
            partitions,
        };
        let url = |address| Url::parse(&format!("http://{address}")).ok();
        let (Some(headers), Some(urls), Some(root)) = (
            surroundings.headers(),
            shared.addresses.iter().map(url).collect::<Option<Vec<_>>>(),
            exchanges::distributed(&self.root, shared),
        ) else {
            return Ok(None);
        };
        let (plan, stages) = stage::cut(root, partitions)?;
        let tally = Arc::new(Tally::default());
        let supervisor = Supervisor::new(self.style, self.now);
        let context = Context { supervisor: Some(Arc::clone(&supervisor)), ..self.context.clone() };
        let host = Host::new(context, Some(Arc::clone(&tally)));
        let route = move |stage: RouteTasksEvent<'_>| {
            Some(Ok(RouteTasksEventResponse::new(urls.get(..stage.task_count)?.to_vec())))
        };
        let builder = SessionStateBuilder::new()
            .with_config(CONFIG.clone())
            .with_query_planner(Arc::new(Finished(plan)))
            .with_distributed_planner()
            .with_distributed_route_tasks_handler(route);
        let builder = with_exchanges(builder, &host, headers).or_sql()?;
        let output = stream::once(async move {
            let state: SessionState = builder.build();
            let unused = LogicalPlan::default();
            let plan = state.query_planner().create_physical_plan(&unused, &state).await?;
            DfResult::<_>::Ok(streams::lazily(&plan, 0, state.task_ctx()))
        });
        let output = output.try_flatten().map_err(move |error| {
            let _lives_as_long = &host;
            failure::received(error)
        });
        Ok(Some((threads::run(self.runtime, &supervisor, output), Report::new(tally, stages))))
    }
}
