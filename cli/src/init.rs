//! `quorate init`: has nodes that wait with `--join` create their cluster, once.

use std::sync::Arc;
use std::time::Duration;

use quorate_planner::catalog::roles::FIRST_NAME;
use quorate_proto::pb::node_request::Body as Ask;
use quorate_proto::pb::node_response::Body as Answer;
use quorate_proto::tls::{self, CertError, Certs};
use quorate_proto::{NodeService as _, RemoteNode, pb};
use tokio::time::{Instant, sleep};

use crate::args::InitArgs;
use crate::output::say;

/// How long a node may take, which asks its seeds and may pass the request on.
const CALL_TIMEOUT_MS: u32 = 10_000;
/// The pause between attempts is drawn, so that two commands do not keep refusing each other.
const PAUSE_MS: std::ops::Range<u64> = 100..500;

/// Why no cluster was created.
#[derive(Debug, thiserror::Error)]
pub enum InitError {
    /// The certificates cannot be used.
    #[error("{0}")]
    Certs(#[from] CertError),
    /// The time is over.
    #[error("the node has no cluster: {0}")]
    TimedOut(String),
}

async fn ask(node: &RemoteNode, request: Ask) -> Result<pb::Reply, String> {
    let request = Some(pb::NodeRequest { body: Some(request) });
    let call = pb::Call { node: request, timeout_ms: CALL_TIMEOUT_MS, ..pb::Call::default() };
    node.call(call).await.map_err(|error| match tls::node_certs() {
        Some(_) => error.to_string(),
        None => format!("{error} (a secure node is asked with --certs-dir)"),
    })
}

/// Succeeds if the node has a cluster. Otherwise it asks for one, unless that is `accepted`.
async fn attempt(node: &RemoteNode, accepted: &mut bool) -> Result<(), String> {
    let mut reply = ask(node, Ask::Status(pb::StatusRequest { ranges: false })).await?;
    match reply.node.take().and_then(|node| node.body) {
        Some(Answer::Status(_)) => return Ok(()),
        Some(Answer::Newcomer(newcomer)) if !newcomer.is_taken && !*accepted => {
            reply = ask(node, Ask::Init(pb::InitRequest {})).await?;
            *accepted = reply.error.is_none();
        }
        Some(Answer::Newcomer(_)) => reply.error = None,
        _ => {}
    }
    Err(reply.error.map_or(String::from("it is creating or joining one"), |error| error.message))
}

/// Returns when the node has a cluster, also if that existed before.
///
/// # Errors
/// [`InitError`]
pub async fn run(args: &InitArgs) -> Result<(), InitError> {
    if let Some(dir) = &args.certs_dir {
        let certs = Certs::of_node(dir).or_else(|_| Certs::of_user(dir, FIRST_NAME))?;
        tls::identify(Arc::new(certs));
    }
    let node = RemoteNode::new(args.rpc_addr.clone());
    let began = Instant::now();
    let mut accepted = false;
    while let Err(why) = attempt(&node, &mut accepted).await {
        if began.elapsed() >= args.timeout {
            return Err(InitError::TimedOut(why));
        }
        sleep(Duration::from_millis(rand::random_range(PAUSE_MS))).await;
    }
    match accepted {
        true => say!("The cluster is created."),
        false => say!("The cluster exists already."),
    }
    Ok(())
}
