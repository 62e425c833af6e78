//! [`Caller`]: the connections to a node and the deadlines of its calls, apart from the sockets.
//! The simulator runs it over its own [`Dialer`].

#![expect(clippy::disallowed_methods, reason = "runtime module: it owns the attempts to connect")]

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use tokio::time::{Instant, timeout_at};

use crate::error::CallError;
use crate::service::NodeService;
use crate::{NodeId, pb};

/// How long a connection attempt may take, once the node's name is resolved.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval of keepalive pings. A frozen or partitioned peer does not break the connection by
/// itself.
pub const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// A connection is closed when such a ping is not answered in this time.
pub const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// Added to a call's own timeout for the way there and back.
pub const TRAVEL_ALLOWANCE: Duration = Duration::from_millis(500);
/// For calls that name no timeout.
const CALL_TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);

/// Which of the two connections to a node something takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Lane {
    /// For whatever may be large.
    Data,
    /// For heartbeats and keepalives, which are small and must not be late.
    Control,
}

impl Lane {
    /// The lane of a call.
    pub fn of(call: &pb::Call) -> Self {
        use pb::node_request::Body;
        let is_keepalive = match call.node.as_ref().and_then(|request| request.body.as_ref()) {
            Some(Body::Relay(relayed)) => relayed.is_keepalive,
            Some(body) => {
                matches!(body, Body::Ping(_) | Body::KeepLocks(_) | Body::AdvisoryLocks(_))
            }
            None => !call.requests.is_empty(),
        };
        let is_heartbeat = |request: &pb::RangeRequest| {
            matches!(request.body, Some(pb::range_request::Body::Heartbeat(_)))
        };
        if is_keepalive && call.requests.iter().all(is_heartbeat) {
            Self::Control
        } else {
            Self::Data
        }
    }
}

/// Makes connections to one node.
pub trait Dialer: Send + Sync + 'static {
    /// What a successful attempt returns.
    type Connection: Connection;

    /// Makes one attempt, which must end by itself: see [`CONNECT_TIMEOUT`].
    ///
    /// # Errors
    /// [`CallError::Unreachable`], [`CallError::Gone`].
    fn dial(&self, lane: Lane) -> impl Future<Output = Result<Self::Connection, CallError>> + Send;
}

/// A connection that carries many calls at a time.
pub trait Connection: Send + Sync + 'static {
    /// Sends a call and waits for its reply, without a limit: [`Caller`] drops the future.
    ///
    /// # Errors
    /// The connection has ended.
    fn exchange(&self, call: pb::Call)
    -> impl Future<Output = Result<pb::Reply, CallError>> + Send;

    /// Whether the connection has ended.
    fn is_closed(&self) -> bool;
}

/// An attempt to connect, and then its outcome.
type Attempt<C> = Shared<BoxFuture<'static, Result<Arc<C>, CallError>>>;

/// Calls one node. Connects on first use and again after a break.
///
/// # Invariants
/// * A call ends within its timeout and [`TRAVEL_ALLOWANCE`], whatever it waits for.
/// * The calls that find no connection share one attempt.
pub struct Caller<D: Dialer> {
    dialer: Arc<D>,
    /// The node that must answer; 0 if any may.
    expected: NodeId,
    /// What errors call the node.
    name: String,
    /// By [`Lane`].
    attempts: [Mutex<Option<Attempt<D::Connection>>>; 2],
}

impl<D: Dialer> Caller<D> {
    /// Nothing is dialed before the first call. If a node other than `expected` answers, the call
    /// fails and the next one connects again. `NodeId(0)` accepts any node.
    pub fn with(dialer: D, expected: NodeId, name: String) -> Self {
        let attempts = [Mutex::new(None), Mutex::new(None)];
        Self { dialer: Arc::new(dialer), expected, name, attempts }
    }

    fn slot(&self, lane: Lane) -> MutexGuard<'_, Option<Attempt<D::Connection>>> {
        self.attempts[lane as usize].lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The open connection, or else the attempt that is under way, or else a new one.
    fn connection(&self, lane: Lane) -> Attempt<D::Connection> {
        let mut slot = self.slot(lane);
        // An attempt has no outcome until somebody polls it, and all its callers may have left.
        slot.take_if(|attempt| match attempt.clone().now_or_never() {
            Some(Ok(connection)) => connection.is_closed(),
            Some(Err(_)) => true,
            None => false,
        });
        slot.get_or_insert_with(|| self.attempt(lane)).clone()
    }

    /// Connects in a task, so that the attempt outlasts an impatient caller.
    fn attempt(&self, lane: Lane) -> Attempt<D::Connection> {
        let dialer = self.dialer.clone();
        let task = tokio::spawn(async move { dialer.dial(lane).await.map(Arc::new) });
        let stopped = self.unreachable("this process stops");
        task.map(move |outcome| outcome.unwrap_or(Err(stopped))).boxed().shared()
    }

    /// Gives up a connection on which the wrong node has answered. Only a refusal proves that the
    /// call had no effect.
    fn leave(&self, lane: Lane, connection: &Arc<D::Connection>, reply: &pb::Reply) -> CallError {
        self.slot(lane).take_if(|attempt| {
            let Some(Ok(current)) = attempt.peek() else { return false };
            Arc::ptr_eq(current, connection)
        });
        let node = self.name.clone();
        match reply.error {
            Some(_) => CallError::Gone { node, why: String::from("another node is there") },
            None => CallError::Broken { node },
        }
    }

    fn unreachable(&self, why: &str) -> CallError {
        CallError::Unreachable { node: self.name.clone(), why: String::from(why) }
    }
}

#[async_trait]
impl<D: Dialer> NodeService for Caller<D> {
    async fn call(&self, call: pb::Call) -> Result<pb::Reply, CallError> {
        let timeout = match call.timeout_ms {
            0 => CALL_TIMEOUT_DEFAULT,
            ms => Duration::from_millis(u64::from(ms)) + TRAVEL_ALLOWANCE,
        };
        let lane = Lane::of(&call);
        let deadline = Instant::now() + timeout;
        let connection = timeout_at(deadline, self.connection(lane))
            .await
            .map_err(|_| self.unreachable("it has not accepted a connection in time"))??;
        let call = pb::Call { to_node: self.expected.0, ..call };
        let outcome = timeout_at(deadline, connection.exchange(call)).await;
        match outcome {
            Ok(Ok(reply)) if ![0, reply.node_id].contains(&self.expected.0) => {
                Err(self.leave(lane, &connection, &reply))
            }
            Ok(outcome) => outcome,
            Err(_) => Err(CallError::TimedOut {
                node: self.name.clone(),
                timeout_ms: u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX),
            }),
        }
    }
}
