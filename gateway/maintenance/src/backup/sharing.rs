//! Keeps the backups of a schedule in one place (rule Z3). Any node may run a schedule, and a
//! `file://` URL names another directory on each node that does not mount the same one.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use quorate_kvclient::runtime;
use quorate_planner::error::{SqlError, SqlState};
use quorate_proto::pb::{self, node_request, node_response};
use quorate_proto::{NodeId, Timestamp};

use super::listing::check_destination;
use super::store::{self, Store};
use super::{Schedule, Schedules};

/// The file that one node writes and the others look for.
const PROBE_FILE: &str = "PROBE";
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// Looks for the probe of another node.
pub async fn answer_probe(request: &pb::ProbeRequest) -> pb::ProbeResponse {
    let store = store::open(&request.url).ok().filter(|_| store::is_local(&request.url));
    let Some(store) = store else { return pb::ProbeResponse::default() };
    let files = store.sizes(&request.folder).await;
    pb::ProbeResponse { is_missing: !files.is_ok_and(|files| files.contains_key(PROBE_FILE)) }
}

/// Whether a store has the last backup of a schedule.
async fn has_last(store: &dyn Store, schedule: &Schedule) -> bool {
    let Some(last) = schedule.last else { return false };
    store.sizes(&store::name(last)).await.is_ok_and(|files| !files.is_empty())
}

impl Schedules {
    /// Fails if the location would refuse every backup of a schedule. One that cannot be read now
    /// may work later.
    pub(super) async fn check_location(&self, schedule: &Schedule) -> Result<(), SqlError> {
        let cluster = hex::encode(self.kv.sender().cluster_id());
        match check_destination(&*store::open(&schedule.url)?, &cluster).await {
            Err(error) if error.sqlstate != SqlState::IO_ERROR => Err(error),
            _ => self.check_shared(schedule).await,
        }
    }

    /// Fails if a backup by this node could end up apart from the schedule's other backups.
    ///
    /// # Errors
    /// `55000` if another node does not see this node's directory.
    pub(super) async fn check_shared(&self, schedule: &Schedule) -> Result<(), SqlError> {
        let url = &schedule.url;
        let store = store::open(url)?;
        if !store::is_local(url) || has_last(&*store, schedule).await {
            return Ok(());
        }
        let nodes = self.cluster.members().await?;
        if nodes.len() < 2 {
            return Ok(());
        }
        let folder = format!("probe-{:032x}", runtime::random_u128());
        let written = async {
            store.create(&folder).await?;
            store.put(&folder, PROBE_FILE, Bytes::new()).await
        };
        if written.await.is_err() {
            // No backup can be written either, and each attempt says why.
            return Ok(());
        }
        let request = pb::ProbeRequest { url: url.clone(), folder: folder.clone() };
        let answers = join_all(nodes.into_iter().map(|node| self.lacks(node, &request))).await;
        store.delete(&folder, PROBE_FILE).await?;
        let Some(NodeId(node)) = answers.into_iter().flatten().next() else { return Ok(()) };
        let message = format!("\"{url}\" is another directory on node {node}");
        Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(
            "Any node may run a schedule. Mount one directory on all nodes, or use a bucket.",
        ))
    }

    /// The node, if it says that it lacks the probe. One that is silent now runs the same check
    /// before its first backup.
    async fn lacks(&self, node: NodeId, request: &pb::ProbeRequest) -> Option<NodeId> {
        let body = Some(node_request::Body::Probe(request.clone()));
        let reply = self.kv.sender().call(node, Vec::new(), body, PROBE_TIMEOUT).await;
        match reply.ok()?.node?.body? {
            node_response::Body::Probe(answer) => answer.is_missing.then_some(node),
            _ => None,
        }
    }

    /// Fails if a schedule has made a later backup at this URL, which this node does not see.
    ///
    /// # Errors
    /// `58P01`
    pub(super) async fn check_newest(
        &self,
        (store, url): (&dyn Store, &str),
        newest: Timestamp,
    ) -> Result<(), SqlError> {
        for schedule in self.list().await? {
            let is_here = schedule.url.trim_end_matches('/') == url.trim_end_matches('/');
            if let Some(last) = schedule.last.filter(|last| is_here && *last > newest)
                && !has_last(store, &schedule).await
            {
                let [last, newest] = [last, newest].map(store::shown);
                let name = &schedule.name;
                let message = format!(
                    "the backup that schedule \"{name}\" made at {last} is not at \"{url}\""
                );
                return Err(SqlError::new(SqlState::UNDEFINED_FILE, message).with_hint(format!(
                    "Another node may have it. AS OF SYSTEM TIME '{newest}' selects an older one."
                )));
            }
        }
        Ok(())
    }
}
