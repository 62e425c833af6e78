//! A session's wait in the node's [queue](super::queue).

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use quorate_kvclient::KvClient;
use quorate_planner::error::SqlError;
use quorate_planner::parse::StatementKind;
use quorate_services::schema::catalog::CatalogStore;
use tokio::sync::oneshot;

use super::output::Output;
use super::queue::{Entry, Host, Limits, Turn};
use super::{Request, Session, interruptible, node_stops};
use crate::executor::system_count;

/// The requests that may always run, for each core, unless the setting says otherwise.
const RUNNING_PER_CORE: usize = 16;

/// The clock and the settings of a gateway.
pub(crate) struct GatewayHost {
    kv: Arc<KvClient>,
    catalog: Arc<CatalogStore>,
    cores: usize,
}

impl GatewayHost {
    pub(crate) fn new(kv: &Arc<KvClient>, catalog: &Arc<CatalogStore>) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self { kv: kv.clone(), catalog: catalog.clone(), cores }
    }
}

impl Host for GatewayHost {
    fn now(&self) -> Duration {
        self.kv.clock().monotonic()
    }

    fn limits(&self) -> Limits {
        let catalog = self.catalog.current();
        let running = match system_count(&catalog, "quorate.running_statements") {
            0 => RUNNING_PER_CORE * self.cores,
            set => set,
        };
        Limits { running, waiting: system_count(&catalog, "quorate.max_queued_statements") }
    }
}

impl Session {
    /// Enters the queue with the client's next request.
    pub(crate) fn enter_queue(&mut self) -> Result<Entry, SqlError> {
        let may_wait = !self.has_transaction();
        let Self { executor, pass, .. } = self;
        executor.gateway().queue.enter(may_wait, || executor.is_superuser().then_some(pass))
    }

    /// Whether a request may open a transaction block. Its text is not parsed.
    pub(crate) fn may_begin_block(&self, request: &Request<'_>) -> bool {
        match request {
            Request::Text(text) => {
                let mut words = text.split(|c: char| !c.is_alphanumeric() && c != '_');
                words.any(|word| {
                    word.eq_ignore_ascii_case("begin") || word.eq_ignore_ascii_case("start")
                })
            }
            Request::Execute { portal, .. } => self
                .portals
                .portal(portal)
                .is_some_and(|portal| matches!(portal.prepared.kind(), StatementKind::Begin(_))),
            _ => false,
        }
    }

    /// Waits for the request's turn, unless it is canceled or times out.
    pub(crate) async fn wait_for_turn(
        &mut self,
        turn: oneshot::Receiver<Turn>,
        out: &impl Output,
    ) -> Result<Turn, SqlError> {
        self.forget_last()?;
        self.restart_deadline();
        let now = self.executor.gateway().kv().clock().physical().to_micros();
        self.activity().set_active(&Arc::from("-- waits in the queue of the node"), now);
        let waiting = pin!(async { turn.await.map_err(|_| node_stops()) });
        interruptible(waiting, (&self.executor.client.interrupts, &self.cancelled), out).await
    }
}
