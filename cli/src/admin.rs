//! `quorate admin`: asks the nodes over their RPC addresses.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use quorate_cli::shell::{ShellError, ShellOptions};
use quorate_planner::catalog::roles::FIRST_NAME;
use quorate_proto::health::{Census, RangeHealth, lagging_nodes};
use quorate_proto::pb::{self, node_request, node_response};
use quorate_proto::tls::{self, CertError, Certs};
use quorate_proto::{CallError, NodeService, RemoteNode};

use crate::args::{AdminArgs, AdminCommand, Words};
use crate::output::{self, bytes, say, table};

/// Milliseconds a node may take to answer.
const STATUS_TIMEOUT_MS: u32 = 3_000;
/// A clock offset older than this is too stale to show.
const CLOCK_AGE_MS_MAX: u64 = 30_000;

/// Why an admin command failed.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// The node that was named cannot be reached.
    #[error("{0}")]
    Call(#[from] CallError),
    /// Like `Call`, possibly because certificates are missing.
    #[error("{0} (a closed cluster is asked with --certs-dir)")]
    Open(CallError),
    /// The certificates cannot be used.
    #[error("{0}")]
    Certs(#[from] CertError),
    /// The node's SQL port cannot be reached.
    #[error("{0}")]
    Shell(ShellError),
    /// A recovery has stopped.
    #[error("{0}")]
    Recovery(#[from] quorate_recovery::RecoveryError),
    /// An export has failed.
    #[error("{0}")]
    Export(#[from] crate::export::ExportError),
    /// A file cannot be written.
    #[error("cannot write {0}: {1}")]
    Write(PathBuf, std::io::Error),
    /// The node returned an error.
    #[error("the node refused: {0}")]
    Refused(String),
}

/// Runs an admin command.
///
/// # Errors
/// [`AdminError`] if the named node does not answer; others that do not are shown as such.
pub async fn run(args: AdminArgs) -> Result<u8, AdminError> {
    let certs_dir = args.certs_dir.as_deref();
    if let Some(dir) = certs_dir {
        let certs = Certs::of_node(dir).or_else(|_| Certs::of_user(dir, FIRST_NAME))?;
        tls::identify(Arc::new(certs));
    }
    let (verb, words) = match args.command {
        AdminCommand::Status { ranges, strict, metrics, json } => {
            let seen = gather(&args.rpc_addr).await?;
            if json {
                say!("{}", to_json(&seen));
            } else {
                output::print(format_args!("{}", to_text(&seen, ranges, metrics)));
                if certs_dir.is_none() {
                    eprintln!("This cluster is open: it answers without a certificate.");
                }
            }
            return Ok(u8::from(strict && !seen.is_ok()));
        }
        AdminCommand::Recover { lost } => match crate::recover::run(&args.rpc_addr, &lost).await? {
            true => {
                let words = Words { words: vec![String::from("CLUSTER")], json: false };
                return check(&args.rpc_addr, &words, false, certs_dir).await;
            }
            false => return Ok(0),
        },
        AdminCommand::Export(export) => return Ok(crate::export::run(export).await.map(|()| 0)?),
        AdminCommand::Debug { file } => {
            let seen = gather(&args.rpc_addr).await?;
            return crate::bundle::write(&seen, &file, certs_dir).await.map(|()| 0);
        }
        AdminCommand::Show(words) => ("SHOW", words),
        AdminCommand::Explain(words) => ("EXPLAIN", words),
        AdminCommand::Alter(words) => ("ALTER", words),
        AdminCommand::Drain(words) => ("DRAIN", words),
        AdminCommand::Decommission(words) => {
            let named = status(&args.rpc_addr).await?;
            if quorate_proto::must_rise(named.format)
                && let [kind, node] = words.words.join(" ").split(' ').collect::<Vec<_>>()[..]
                && kind.eq_ignore_ascii_case("node")
                && let Ok(node) = node.parse()
            {
                return give_up(&args.rpc_addr, named.cluster_id, node).await;
            }
            ("DECOMMISSION", words)
        }
        AdminCommand::Recommission(words) => ("RECOMMISSION", words),
        AdminCommand::Rebalance(words) => ("REBALANCE", words),
        AdminCommand::Free(words) => ("FREE", words),
        AdminCommand::Check { words, strict } => {
            return check(&args.rpc_addr, &words, strict, certs_dir).await;
        }
        AdminCommand::Pause(words) => ("PAUSE", words),
        AdminCommand::Resume(words) => ("RESUME", words),
        AdminCommand::Cancel(words) => ("CANCEL", words),
    };
    let options = statement(&args.rpc_addr, verb, &words, certs_dir).await?;
    quorate_cli::shell::run(options).await.map_err(AdminError::Shell)
}

/// Decommissions a node while the cluster serves no SQL (rule N3). That needs a node's certificate.
async fn give_up(addr: &str, cluster_id: Bytes, node_id: u64) -> Result<u8, AdminError> {
    let standing = pb::NodeStanding::Leaving.into();
    let request = pb::StandingRequest { node_id, standing, ..Default::default() };
    match ask(addr, cluster_id, node_request::Body::Standing(request)).await? {
        node_response::Body::Standing(done) if done.obstacles.is_empty() => {
            say!("Node {node_id} leaves the cluster, which no longer waits for it.");
            Ok(0)
        }
        node_response::Body::Standing(done) => Err(AdminError::Refused(done.obstacles.join("; "))),
        _ => Err(AdminError::Refused(String::from("another answer"))),
    }
}

/// Runs `CHECK`, and sums up what it has found in the last line.
async fn check(
    addr: &str,
    words: &Words,
    is_strict: bool,
    certs_dir: Option<&Path>,
) -> Result<u8, AdminError> {
    let options = statement(addr, "CHECK", words, certs_dir).await?;
    let (code, rows) =
        quorate_cli::shell::run_for_rows(options).await.map_err(AdminError::Shell)?;
    if rows.is_empty() {
        return Ok(code);
    }
    let problems = rows.iter().filter_map(|row| row.last()?.as_deref());
    let unchecked = problems.filter(|problem| problem.starts_with("not checked")).count();
    let summary = match (rows.len() - unchecked, unchecked) {
        (0, _) => format!("The check is incomplete. Parts not checked: {unchecked}."),
        (found, 0) => format!("The check has found damage. Differences: {found}."),
        (found, _) => format!(
            "The check has found damage. Differences: {found}. Parts not checked: {unchecked}."
        ),
    };
    match words.json {
        true => eprintln!("{summary}"),
        false => say!("{summary}"),
    }
    Ok(code.max(u8::from(is_strict)))
}

/// The options that run the command's words as a SQL statement on the node.
async fn statement(
    addr: &str,
    verb: &str,
    words: &Words,
    certs_dir: Option<&Path>,
) -> Result<ShellOptions, AdminError> {
    let sql_addr = status(addr).await?.node.unwrap_or_default().sql_addr;
    if sql_addr.is_empty() {
        return Err(AdminError::Refused(String::from("it serves no SQL")));
    }
    Ok(ShellOptions {
        url: format!("postgres://quorate@{sql_addr}/quorate"),
        commands: vec![format!("{verb} {}", words.words.join(" "))],
        json: words.json,
        quiet: words.json,
        certs_dir: certs_dir.map(Path::to_owned),
        ..ShellOptions::default()
    })
}

/// The status of every node, or the error that asking it returned.
pub struct Seen {
    /// The node that was named: clocks are shown as it sees them.
    pub named: u64,
    /// All nodes, by id.
    pub nodes: Vec<(pb::NodeInfo, Result<pb::StatusResponse, String>)>,
}

async fn status(addr: &str) -> Result<pb::StatusResponse, AdminError> {
    let request = node_request::Body::Status(pb::StatusRequest { ranges: true });
    match ask(addr, Bytes::new(), request).await? {
        node_response::Body::Status(status) => Ok(status),
        _ => Err(AdminError::Refused(String::from("another answer"))),
    }
}

async fn ask(
    addr: &str,
    cluster_id: Bytes,
    request: node_request::Body,
) -> Result<node_response::Body, AdminError> {
    let call = pb::Call {
        cluster_id,
        timeout_ms: STATUS_TIMEOUT_MS,
        node: Some(pb::NodeRequest { body: Some(request) }),
        known_format: quorate_proto::NEWEST_FORMAT,
        ..Default::default()
    };
    let reply =
        RemoteNode::new(addr).call(call).await.map_err(|error| match tls::node_certs() {
            None => AdminError::Open(error),
            Some(_) => AdminError::Call(error),
        })?;
    match reply.node.and_then(|n| n.body) {
        Some(node_response::Body::Error(e)) => Err(AdminError::Refused(e.message)),
        Some(answer) => Ok(answer),
        None => {
            let why = reply.error.map_or_else(|| String::from("an empty answer"), |e| e.message);
            Err(AdminError::Refused(why))
        }
    }
}

async fn gather(addr: &str) -> Result<Seen, AdminError> {
    let first = status(addr).await?;
    let first_id = first.node.as_ref().map_or(0, |n| n.node_id);
    let mut infos: BTreeMap<u64, pb::NodeInfo> =
        first.nodes.iter().map(|n| (n.node_id, n.clone())).collect();
    if let Some(node) = &first.node {
        infos.insert(node.node_id, node.clone());
    }
    let mut first = Some(first);
    let mut nodes = Vec::new();
    for (id, info) in infos {
        let answer = match first.take_if(|_| id == first_id) {
            Some(status_here) => Ok(status_here),
            None => {
                let answer = status(&info.rpc_addr).await.map_err(|e| e.to_string());
                answer.and_then(|answer| of_node(id, answer))
            }
        };
        nodes.push((info, answer));
    }
    Ok(Seen { named: first_id, nodes })
}

/// Returns the status if it comes from node `id`; another node may have taken its address.
fn of_node(id: u64, answer: pb::StatusResponse) -> Result<pb::StatusResponse, String> {
    match answer.node.as_ref().map_or(id, |node| node.node_id) {
        found if found == id => Ok(answer),
        found => Err(format!("node {found} answers at its address")),
    }
}

/// The state of a range, from the status that [`Seen::ranges`] has for it.
fn health(census: &Census, range: &pb::RangeStatus) -> RangeHealth {
    census.replication(range).health(range.expected_replicas as usize)
}

impl Seen {
    /// The status of each node that has answered.
    fn answers(&self) -> impl Iterator<Item = &pb::StatusResponse> {
        self.nodes.iter().filter_map(|(_, answer)| answer.as_ref().ok())
    }

    /// Whether every key is in a range that is `ok`.
    fn is_ok(&self) -> bool {
        self.serves_all_keys() && self.under_replicated() == 0
    }

    /// The number of ranges that have a leader, but not the data of all their replicas.
    fn under_replicated(&self) -> usize {
        let census = Census::of(self.answers());
        let led = self.ranges().into_iter().filter(|range| range.leader);
        led.filter(|range| health(&census, range) != RangeHealth::Ok).count()
    }

    /// Whether every key is in a range whose leader answers. A range is not listed at all if none
    /// of its replicas answers.
    fn serves_all_keys(&self) -> bool {
        let led = self.ranges().into_iter().filter(|range| range.leader);
        let mut served = Bytes::from_static(quorate_txn::keys::META_START);
        for range in led.filter_map(|range| range.descriptor.as_ref()) {
            if range.start > served || range.end.is_empty() {
                return range.start <= served;
            }
            served = served.max(range.end.clone());
        }
        false
    }

    /// Every range once, as reported by its leader or else by any replica.
    fn ranges(&self) -> Vec<&pb::RangeStatus> {
        let mut best: BTreeMap<u64, &pb::RangeStatus> = BTreeMap::new();
        for range in self.answers().flat_map(|status| &status.ranges) {
            let id = range.descriptor.as_ref().map_or(0, |d| d.range_id);
            let slot = best.entry(id).or_insert(range);
            if (range.leader, range.term) > (slot.leader, slot.term) {
                *slot = range;
            }
        }
        let mut ranges: Vec<_> = best.into_values().collect();
        ranges.sort_by_key(|r| r.descriptor.as_ref().map(|d| d.start.clone()));
        ranges
    }
}

/// Microseconds as milliseconds: whole ones, or two digits where they are few.
fn millis(us: i64) -> String {
    match us {
        us if us.unsigned_abs() >= 10_000 => format!("{:+}", us / 1000),
        us => format!("{:+.1}", us as f64 / 1000.0),
    }
}

/// `+3 ms ± 1`, as the named node sees it; `-` is its own clock, `?` one it has not measured.
fn clock_of(seen: &Seen, node: u64) -> String {
    if node == seen.named {
        return String::from("-");
    }
    let named = seen.nodes.iter().find(|(info, _)| info.node_id == seen.named);
    let offsets = named.and_then(|(_, answer)| Some(&answer.as_ref().ok()?.clock_offsets));
    let offset = offsets.into_iter().flatten().find(|offset| offset.node_id == node);
    match offset.filter(|offset| offset.age_ms < CLOCK_AGE_MS_MAX) {
        None => String::from("?"),
        Some(offset) => {
            let error = offset.error_us.div_ceil(1000);
            format!("{} ms ± {error}", millis(offset.offset_us))
        }
    }
}

/// The state of a responding node: up, unless its disk, its replicas or its clock restrict it.
fn state_of(status: &pb::StatusResponse, is_lagging: bool) -> String {
    let clock = status.clock.unwrap_or_default();
    let off = match clock.ahead_us {
        0 => String::from("clock off"),
        us => format!("clock off by {} ms", millis(us)),
    };
    let wall_us = status.metrics.get("clock_wall_ahead_us").map_or(0, |us| *us as i64);
    match (clock.off, clock.refuses) {
        (false, _) if status.metrics.get("disk_below_reserve").is_some_and(|full| *full > 0.0) => {
            String::from("disk full")
        }
        (false, _) if is_lagging => String::from("catching up"),
        (false, _) if wall_us.unsigned_abs() > clock.max_offset_us => {
            format!("up, wall clock off by {} ms", millis(wall_us))
        }
        (false, _) => String::from("up"),
        (true, false) => format!("{off}: does not lead"),
        (true, true) => format!("{off}: does not lead, runs no statements"),
    }
}

fn to_text(seen: &Seen, with_ranges: bool, with_metrics: bool) -> String {
    let ranges = seen.ranges();
    let led = |id: u64| ranges.iter().filter(|r| r.leader_node_id == id && r.leader).count();
    let lagging = lagging_nodes(seen.answers());
    let mut rows = Vec::new();
    for (info, answer) in &seen.nodes {
        let mut row = vec![info.node_id.to_string(), info.rpc_addr.clone(), info.sql_addr.clone()];
        match answer {
            Ok(status) => row.extend([
                state_of(status, lagging.contains(&info.node_id)),
                clock_of(seen, info.node_id),
                status.ranges.len().to_string(),
                led(info.node_id).to_string(),
                bytes(status.disk_used),
                bytes(status.disk_free),
                format!("{} s", status.uptime_ms / 1000),
                status.version.clone(),
                status.commit.clone(),
            ]),
            Err(_) => row.push(String::from("down")),
        }
        rows.push(row);
    }
    let head = [
        "node", "rpc", "sql", "state", "clock", "replicas", "leads", "used", "free", "uptime",
        "release", "commit",
    ];
    let mut out = table(&head, rows);
    let without_leader = ranges.iter().filter(|r| !r.leader).count();
    let (all, short) = (ranges.len(), seen.under_replicated());
    out +=
        &format!("\n{all} ranges, {without_leader} without a leader, {short} under-replicated\n");
    out += &format_line(seen);
    if with_ranges {
        out += &format!("\n{}", ranges_table(&Census::of(seen.answers()), &ranges));
    }
    if with_metrics {
        for (info, answer) in &seen.nodes {
            let Ok(status) = answer else { continue };
            let sorted: BTreeMap<_, _> = status.metrics.iter().collect();
            let rows = sorted.iter().map(|(k, v)| vec![(*k).clone(), v.to_string()]).collect();
            out += &format!("\nnode {}\n{}", info.node_id, table(&["metric", "value"], rows));
        }
    }
    out
}

/// The cluster's storage format, and the nodes that hold it back.
fn format_line(seen: &Seen) -> String {
    let answers =
        || seen.nodes.iter().filter_map(|(info, answer)| Some((info, answer.as_ref().ok()?)));
    let format = answers().map(|(_, status)| status.format).max().unwrap_or_default();
    let holding = answers().filter(|(_, status)| status.format_max != 0);
    let holding = holding.map(|(info, status)| {
        format!("; node {} has --max-format {}", info.node_id, status.format_max)
    });
    format!("storage format {format}{}\n", holding.collect::<String>())
}

fn ranges_table(census: &Census, ranges: &[&pb::RangeStatus]) -> String {
    let key = |key: &[u8], none: &str| {
        if key.is_empty() { none.to_string() } else { quorate_txn::keys::Pretty(key).to_string() }
    };
    let row = |range: &&pb::RangeStatus| {
        let descriptor = range.descriptor.clone().unwrap_or_default();
        let epoch = descriptor.epoch.unwrap_or_default();
        let replicas: Vec<String> =
            descriptor.replicas.iter().map(|r| r.node_id.to_string()).collect();
        vec![
            descriptor.range_id.to_string(),
            key(&descriptor.start, "(first)"),
            key(&descriptor.end, "(last)"),
            if range.leader { range.leader_node_id.to_string() } else { String::from("none") },
            replicas.join(","),
            format!("{}.{}", epoch.version, epoch.conf),
            bytes(range.bytes),
            if range.quiet { String::from("quiet") } else { String::from("active") },
            String::from(health(census, range).name()),
        ]
    };
    let head = ["range", "start", "end", "leader", "replicas", "epoch", "bytes", "state", "health"];
    table(&head, ranges.iter().map(row).collect())
}

fn offset_json(offset: &pb::ClockOffset) -> serde_json::Value {
    serde_json::json!({
        "node": offset.node_id, "offset_us": offset.offset_us,
        "error_us": offset.error_us, "refused": offset.refused,
        "age_ms": offset.age_ms,
    })
}

/// The state and the metrics of a node.
pub fn node_json(
    (info, answer): &(pb::NodeInfo, Result<pb::StatusResponse, String>),
) -> serde_json::Value {
    let mut value = serde_json::json!({
        "node": info.node_id, "rpc": info.rpc_addr, "sql": info.sql_addr,
    });
    match answer {
        Ok(status) => {
            value["up"] = true.into();
            value["release"] = status.version.clone().into();
            value["commit"] =
                Some(status.commit.clone()).filter(|commit| !commit.is_empty()).into();
            value["format"] = status.format.into();
            value["max_format"] = Some(status.format_max).filter(|format| *format != 0).into();
            value["disk_used"] = status.disk_used.into();
            value["disk_free"] = status.disk_free.into();
            value["uptime_ms"] = status.uptime_ms.into();
            value["metrics"] = serde_json::json!(status.metrics);
            let clock = status.clock.unwrap_or_default();
            value["clock"] = serde_json::json!({
                "max_offset_us": clock.max_offset_us, "off": clock.off,
                "refuses": clock.refuses, "ahead_us": clock.ahead_us,
                "others": status.clock_offsets.iter().map(offset_json).collect::<Vec<_>>(),
            });
        }
        Err(why) => {
            value["up"] = false.into();
            value["error"] = why.clone().into();
        }
    }
    value
}

fn to_json(seen: &Seen) -> serde_json::Value {
    let census = Census::of(seen.answers());
    let range = |range: &&pb::RangeStatus| {
        let descriptor = range.descriptor.clone().unwrap_or_default();
        let replicas: Vec<u64> = descriptor.replicas.iter().map(|r| r.node_id).collect();
        serde_json::json!({
            "range": descriptor.range_id,
            "start": quorate_txn::keys::Pretty(&descriptor.start).to_string(),
            "end": quorate_txn::keys::Pretty(&descriptor.end).to_string(),
            "leader": range.leader.then_some(range.leader_node_id),
            "replicas": replicas, "bytes": range.bytes, "quiet": range.quiet,
            "health": health(&census, range).name(),
        })
    };
    serde_json::json!({
        "nodes": seen.nodes.iter().map(node_json).collect::<Vec<_>>(),
        "ranges": seen.ranges().iter().map(range).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_shown_as_its_leader_tells_it_and_a_dead_node_as_down() {
        let range = |leader, term, node| pb::RangeStatus {
            descriptor: Some(pb::RangeDescriptor { range_id: 7, ..Default::default() }),
            leader,
            term,
            leader_node_id: node,
            ..Default::default()
        };
        let status = |range| pb::StatusResponse { ranges: vec![range], ..Default::default() };
        let info = |id| pb::NodeInfo { node_id: id, ..Default::default() };
        let seen = Seen {
            named: 1,
            nodes: vec![
                (info(1), Ok(status(range(false, 9, 2)))),
                (info(2), Ok(status(range(true, 3, 2)))),
                (info(3), Err(String::from("gone"))),
            ],
        };
        assert_eq!(seen.ranges().len(), 1);
        assert!(seen.ranges()[0].leader && seen.serves_all_keys());
        assert!(!Seen { named: 1, nodes: seen.nodes[..1].to_vec() }.serves_all_keys());
        let text = to_text(&seen, true, false);
        assert!(text.contains("down"), "{text}");
        assert!(text.contains("1 ranges, 0 without a leader"), "{text}");
        assert_eq!(to_json(&seen)["ranges"][0]["leader"], 2);
    }

    #[test]
    fn strict_fails_while_a_replica_is_missing_or_lacks_data() {
        let info = |node_id| pb::NodeInfo { node_id, ..Default::default() };
        let role = pb::ReplicaRole::Voter.into();
        let replicas = (1..=3).map(|id| pb::Replica { node_id: id, peer_id: id, role }).collect();
        let descriptor = Some(pb::RangeDescriptor { range_id: 7, replicas, ..Default::default() });
        let seen = |answering: u64, expected_replicas: u64, lagging: &[u64]| {
            let answer = |id: u64| {
                let range = pb::RangeStatus {
                    descriptor: descriptor.clone(),
                    leader: id == 1,
                    lagging_nodes: lagging.to_vec(),
                    expected_replicas,
                    ..Default::default()
                };
                let status = pb::StatusResponse {
                    node: Some(info(id)),
                    ranges: vec![range],
                    lagging_nodes: lagging.to_vec(),
                    ..Default::default()
                };
                (info(id), Ok(status))
            };
            Seen { named: 1, nodes: (1..=answering).map(answer).collect() }
        };
        assert!(seen(3, 3, &[]).is_ok());
        for short in [seen(2, 3, &[]), seen(3, 5, &[]), seen(3, 3, &[3])] {
            assert!(short.serves_all_keys() && !short.is_ok());
            assert_eq!(to_json(&short)["ranges"][0]["health"], "under-replicated");
        }
        let text = to_text(&seen(3, 3, &[3]), false, false);
        assert!(text.contains("catching up") && text.contains(", 1 under-replicated"), "{text}");
    }

    #[test]
    fn another_node_at_its_address_is_not_the_node() {
        let node = Some(pb::NodeInfo { node_id: 6, ..Default::default() });
        let answer = pb::StatusResponse { node, ..Default::default() };
        assert!(of_node(6, answer.clone()).is_ok());
        let why = of_node(3, answer).expect_err("it is node 6");
        assert_eq!(why, "node 6 answers at its address");
    }

    #[test]
    fn clocks_are_shown_as_the_named_node_sees_them_and_a_bad_one_in_its_own_words() {
        let info = |id| pb::NodeInfo { node_id: id, ..Default::default() };
        let offset = |node_id, offset_us, error_us| pb::ClockOffset {
            node_id,
            measured: true,
            offset_us,
            error_us,
            ..Default::default()
        };
        let named = pb::StatusResponse {
            clock_offsets: vec![offset(2, 812_345, 700), offset(3, -340, 1_200)],
            ..Default::default()
        };
        let off = pb::ClockState { off: true, ahead_us: 812_100, ..Default::default() };
        let status = |clock| pb::StatusResponse { clock: Some(clock), ..Default::default() };
        let seen = Seen {
            named: 1,
            nodes: vec![
                (info(1), Ok(named)),
                (info(2), Ok(status(off))),
                (info(3), Ok(status(pb::ClockState::default()))),
                (info(4), Ok(pb::StatusResponse::default())),
            ],
        };
        let clocks: Vec<String> = (1..=4).map(|node| clock_of(&seen, node)).collect();
        assert_eq!(clocks, ["-", "+812 ms ± 1", "-0.3 ms ± 2", "?"]);
        let text = to_text(&seen, false, false);
        assert!(text.contains("clock off by +812 ms: does not lead"), "{text}");
        let refuses = status(pb::ClockState { refuses: true, ahead_us: 0, ..off });
        let refuses = state_of(&refuses, false);
        assert_eq!(refuses, "clock off: does not lead, runs no statements");
        assert_eq!(to_json(&seen)["nodes"][0]["clock"]["others"][0]["offset_us"], 812_345);
    }
}
