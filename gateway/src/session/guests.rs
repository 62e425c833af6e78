//! The stand-ins for sessions of other nodes, which run their forwarded statements (rule G3).

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quorate_kvclient::runtime;
use quorate_planner::error::SqlError;
use quorate_proto::{Timestamp, pb};

use super::retry::{Next, Retry, Scope};
use crate::Gateway;
use crate::config::{FORWARDED_RUN_MAX, FORWARDING_TIMEOUT};
use crate::executor::{Attempts, Executor, PreparedStatement};

/// The most idle stand-ins.
const IDLE_MAX: usize = 128;
/// The most statements that one of them keeps prepared.
const PREPARED_MAX: usize = 64;

/// The declared types of a request, and those of its parameters and columns.
type Types = (Vec<u32>, Vec<i64>);

struct StandIn {
    /// The description of the sessions that it stands for.
    session: Bytes,
    executor: Executor,
    /// The statements by their text, each with the types that it was requested with.
    prepared: HashMap<String, (Types, Arc<PreparedStatement>)>,
}

/// The requests that have arrived.
#[derive(Default)]
struct Seen {
    /// Requests that were sent before this are forgotten.
    since: Timestamp,
    requests: BTreeSet<(Timestamp, u64)>,
}

/// Runs the statements that other nodes forward to a gateway.
pub struct Guests {
    gateway: Arc<Gateway>,
    idle: Mutex<Vec<StandIn>>,
    seen: Mutex<Seen>,
}

impl Guests {
    /// Creates the service of a gateway.
    pub fn new(gateway: Arc<Gateway>) -> Arc<Self> {
        // An earlier incarnation of this node may have run requests from before now.
        let since = gateway.kv().clock().now().bound_after(gateway.kv().clock().max_offset());
        let seen = Mutex::new(Seen { since, ..Seen::default() });
        Arc::new(Self { gateway, idle: Mutex::default(), seen })
    }

    /// Runs a statement at most once, in a task of its own.
    pub fn run<'a>(
        self: &'a Arc<Self>,
        mut request: pb::StatementRequest,
    ) -> BoxFuture<'a, pb::StatementResponse> {
        if let Some(block) = &mut request.block {
            request.text = std::mem::take(&mut block.text);
        }
        Box::pin(async move {
            if !self.is_new(&request) {
                return pb::StatementResponse::unknown();
            }
            if self.gateway.stop.has_begun() {
                return pb::StatementResponse::default();
            }
            let guests = self.clone();
            let task =
                runtime::spawn_in_trace(
                    async move { guests.serve(&request).await.unwrap_or_default() },
                );
            task.await.unwrap_or_else(|_| pb::StatementResponse::unknown())
        })
    }

    fn is_new(&self, request: &pb::StatementRequest) -> bool {
        let oldest = self.gateway.kv().clock().physical().bound_before(FORWARDING_TIMEOUT);
        let (sent_at, mut seen) = (Timestamp(request.sent_at), self.seen.lock());
        seen.since = oldest.max(seen.since);
        while seen.requests.first().is_some_and(|(sent_at, _)| *sent_at < seen.since) {
            seen.requests.pop_first();
        }
        sent_at >= seen.since && seen.requests.insert((sent_at, request.from_node))
    }

    async fn serve(
        &self,
        request: &pb::StatementRequest,
    ) -> Result<pb::StatementResponse, SqlError> {
        let found = {
            let mut idle = self.idle.lock();
            idle.iter()
                .rposition(|stand_in| stand_in.session == request.session)
                .map(|at| idle.remove(at))
        };
        let mut stand_in = match found {
            Some(stand_in) => stand_in,
            None => StandIn {
                session: Bytes::copy_from_slice(&request.session),
                executor: Executor::open_guest(self.gateway.clone(), &request.session)?,
                prepared: HashMap::new(),
            },
        };
        let response = stand_in.run(request).await;
        let mut idle = self.idle.lock();
        if idle.len() == IDLE_MAX {
            idle.remove(0);
        }
        idle.push(stand_in);
        response
    }
}

impl StandIn {
    async fn prepare(
        &mut self,
        request: &pb::StatementRequest,
    ) -> Result<Arc<PreparedStatement>, SqlError> {
        if let Some(((declared, types), prepared)) = self.prepared.get(&request.text)
            && (declared, types) == (&request.declared_types, &request.types)
        {
            return Ok(prepared.clone());
        }
        let prepared = Box::pin(self.executor.prepare_forwarded(request)).await?;
        if self.prepared.len() == PREPARED_MAX {
            self.prepared.clear();
        }
        // A text without parameters rarely comes again.
        if !request.parameters.is_empty() {
            let types = (request.declared_types.clone(), request.types.clone());
            self.prepared.insert(request.text.clone(), (types, prepared.clone()));
        }
        Ok(prepared)
    }

    /// Runs a statement, and again after conflicts. An error means that nothing was committed.
    async fn run(
        &mut self,
        request: &pb::StatementRequest,
    ) -> Result<pb::StatementResponse, SqlError> {
        let limit = Duration::from_millis(request.limit_ms.into()).min(FORWARDED_RUN_MAX);
        let (began, mut attempts) = (self.executor.recorder.now(), Attempts::default());
        self.executor.client.interrupts.set_timeout(Some(limit));
        let prepared = runtime::within(limit, self.prepare(request)).await;
        let Some(Ok(prepared)) = prepared else {
            self.executor.abandon_forwarded();
            return Ok(pb::StatementResponse::default());
        };
        if request.block.is_some() {
            let left = (began + limit).saturating_sub(self.executor.recorder.now());
            let response = Box::pin(self.executor.run_for_block((&prepared, request), left));
            return Ok(response.await.unwrap_or_default());
        }
        let mut retry = Retry::begin(began, Some(limit));
        loop {
            let left = (began + limit).saturating_sub(self.executor.recorder.now());
            let attempt = self.executor.run_forwarded((&prepared, request), left, &mut attempts);
            let error = match attempt.await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            match retry.failed(error.sqlstate, Scope::Statement, true, self.executor.recorder.now())
            {
                Next::Again { pause, .. } if attempts.had_conflict => runtime::pause(pause).await,
                // The second attempt waits for locks instead.
                Next::Again { .. } => attempts.had_conflict = true,
                Next::Report => return Err(error),
            }
            self.executor.recorder.count_repeated();
        }
    }
}
