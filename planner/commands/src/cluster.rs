//! Commands about nodes and ranges: `SHOW NODES`, `ALTER RANGE … RELOCATE TO`, `DECOMMISSION NODE`
//! and so on.

use quorate_catalog::names::reader::{ReadObjects, Reader};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use sqlparser::tokenizer::Token;

use crate::split;
use crate::split::SplitTarget;

/// An action on a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobAction {
    /// `PAUSE`
    Pause,
    /// `RESUME`
    Resume,
    /// `CANCEL`
    Cancel,
}

/// What `CHECK` checks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Checked {
    /// `CLUSTER`
    Cluster,
    /// `REPLICAS`
    Replicas,
    /// `TABLE t`
    Table(QualifiedName),
}

/// A command about the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClusterCommand {
    /// `SHOW NODES`
    ShowNodes,
    /// `SHOW RANGES [FROM TABLE t | FROM INDEX i]`
    ShowRanges(Option<SplitTarget>),
    /// `SHOW HOT RANGES`
    ShowHotRanges,
    /// `SHOW LEADER FROM TABLE t FOR VALUES (…)`
    ShowLeader(QualifiedName, Vec<Option<String>>),
    /// `ALTER TABLE t SPLIT INTO n`
    SplitInto(QualifiedName, u64),
    /// `ALTER TABLE t ISOLATE VALUES (…) [TO NODE n]`
    Isolate {
        /// A table of the group.
        table: QualifiedName,
        /// The value of the shard key.
        values: Vec<Option<String>>,
        /// The node that should lead it.
        node: Option<u64>,
    },
    /// `SHOW MOVES`: replicas on their way, and those that arrived.
    ShowMoves,
    /// `EXPLAIN REBALANCE`: what would be moved now.
    ExplainRebalance,
    /// `REBALANCE [TABLE t]`
    Rebalance(Option<SplitTarget>),
    /// `SHOW STATEMENTS`: the costs of statements on all nodes.
    ShowStatements,
    /// `SHOW STATEMENTS VERBOSE`: the same with percentiles and waits.
    ShowStatementsVerbose,
    /// `EXPLAIN STATEMENT id`: the plan of one of these.
    ExplainStatement(u64),
    /// `SHOW RATES`
    ShowRates,
    /// `SHOW EVENTS`
    ShowEvents,
    /// `SHOW JOBS`
    ShowJobs,
    /// `PAUSE JOB n`, `RESUME JOB n`, `CANCEL JOB n`
    Job(JobAction, u64),
    /// `SHOW SYSTEM`: what `ALTER SYSTEM` has set.
    ShowSystem,
    /// `PAUSE MOVES`, `RESUME MOVES`. Replicas that are lost or leaving move even during a pause.
    PauseMoves(bool),
    /// `FREE DROPPED STORAGE [FORCE]`: clears dropped tables and indexes before their GC window
    /// ends.
    FreeDroppedStorage {
        /// Replication slots that hold the storage back are given up.
        force: bool,
    },
    /// `ALTER RANGE n RELOCATE TO (node, …)`
    Relocate {
        /// The range.
        range: u64,
        /// The nodes that should hold the replicas.
        nodes: Vec<u64>,
    },
    /// `ALTER RANGE n TRANSFER LEADER TO node`
    TransferLeader {
        /// The range.
        range: u64,
        /// The new leader.
        node: u64,
    },
    /// `ALTER RANGE n REPLACE REPLICA ON NODE n`
    ReplaceReplica {
        /// The range.
        range: u64,
        /// The node that gets a new copy.
        node: u64,
    },
    /// `CHECK CLUSTER`, `CHECK REPLICAS`, `CHECK TABLE t`
    Check(Checked),
    /// `DRAIN NODE n`: the node leads no ranges and receives no replicas.
    Drain(u64),
    /// `DECOMMISSION NODE n [DRY RUN]`: moves all replicas off the node, then removes it.
    Decommission {
        /// The node.
        node: u64,
        /// Only report what would be moved.
        dry_run: bool,
    },
    /// `RECOMMISSION NODE n`: reverts `DRAIN` or `DECOMMISSION`.
    Recommission(u64),
}

/// Parses what follows `SHOW`.
pub(crate) fn show(r: &mut Reader<'_>) -> SqlResult<Option<ClusterCommand>> {
    if r.take("nodes") {
        return Ok(Some(ClusterCommand::ShowNodes));
    }
    if r.take_all(&["hot", "ranges"]) {
        return Ok(Some(ClusterCommand::ShowHotRanges));
    }
    if r.take("moves") {
        return Ok(Some(ClusterCommand::ShowMoves));
    }
    if r.take_all(&["leader", "from", "table"]) {
        let table = r.object()?;
        r.expect_words(&["for", "values"])?;
        return Ok(Some(ClusterCommand::ShowLeader(table, split::row(r)?)));
    }
    if r.take("jobs") {
        return Ok(Some(ClusterCommand::ShowJobs));
    }
    if r.take_all(&["statements", "verbose"]) {
        return Ok(Some(ClusterCommand::ShowStatementsVerbose));
    }
    // Each of these words may also begin the name of a setting.
    for (word, command) in [
        ("system", ClusterCommand::ShowSystem),
        ("statements", ClusterCommand::ShowStatements),
        ("rates", ClusterCommand::ShowRates),
        ("events", ClusterCommand::ShowEvents),
    ] {
        if r.tokens.len() == r.at + 1 && r.take(word) {
            return Ok(Some(command));
        }
    }
    if !r.take("ranges") {
        return Ok(None);
    }
    if !r.take("from") {
        return Ok(Some(ClusterCommand::ShowRanges(None)));
    }
    let index = r.take("index");
    if !index && !r.take("table") {
        return Err(r.error());
    }
    let name = r.object()?;
    let target = if index { SplitTarget::Index(name) } else { SplitTarget::Table(name) };
    Ok(Some(ClusterCommand::ShowRanges(Some(target))))
}

/// Parses what follows `ALTER`; `None` if it is another statement.
pub(crate) fn alter(r: &mut Reader<'_>) -> SqlResult<Option<ClusterCommand>> {
    if !r.take("range") {
        return Ok(None);
    }
    let range = number(r)?;
    if r.take_all(&["transfer", "leader", "to"]) {
        return Ok(Some(ClusterCommand::TransferLeader { range, node: number(r)? }));
    }
    if r.take_all(&["replace", "replica", "on", "node"]) {
        return Ok(Some(ClusterCommand::ReplaceReplica { range, node: number(r)? }));
    }
    r.expect_words(&["relocate", "to"])?;
    // The brackets are optional, because a shell would need them quoted.
    let in_brackets = r.take_token(&Token::LParen);
    let mut nodes = Vec::new();
    loop {
        let node = number(r)?;
        if nodes.contains(&node) {
            let why = format!("node {node} is named twice");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, why));
        }
        nodes.push(node);
        if !r.take_token(&Token::Comma) {
            break;
        }
    }
    match in_brackets && !r.take_token(&Token::RParen) {
        true => Err(r.error()),
        false => Ok(Some(ClusterCommand::Relocate { range, nodes })),
    }
}

/// A command that begins with this word; `None` if it is another statement.
pub(crate) fn command(r: &mut Reader<'_>, verb: &str) -> SqlResult<Option<ClusterCommand>> {
    match verb {
        "check" if r.take("cluster") => return Ok(Some(ClusterCommand::Check(Checked::Cluster))),
        "check" if r.take("replicas") => return Ok(Some(ClusterCommand::Check(Checked::Replicas))),
        "check" if r.take("table") => {
            return Ok(Some(ClusterCommand::Check(Checked::Table(r.object()?))));
        }
        "free" if r.take_all(&["dropped", "storage"]) => {
            return Ok(Some(ClusterCommand::FreeDroppedStorage { force: r.take("force") }));
        }
        "check" | "free" => return Err(r.error()),
        "rebalance" => {
            let table = r.take("table").then(|| r.object()).transpose()?;
            return Ok(Some(ClusterCommand::Rebalance(table.map(SplitTarget::Table))));
        }
        "pause" | "resume" | "cancel" if r.take("job") => {
            let action = match verb {
                "pause" => JobAction::Pause,
                "resume" => JobAction::Resume,
                _ => JobAction::Cancel,
            };
            return Ok(Some(ClusterCommand::Job(action, number(r)?)));
        }
        "pause" | "resume" if r.take("moves") => {
            return Ok(Some(ClusterCommand::PauseMoves(verb == "pause")));
        }
        "explain" if r.take("rebalance") => return Ok(Some(ClusterCommand::ExplainRebalance)),
        "explain" if r.take("statement") => {
            return Ok(Some(ClusterCommand::ExplainStatement(number(r)?)));
        }
        "drain" | "decommission" | "recommission" if r.take("node") => {}
        "drain" | "decommission" | "recommission" => return Err(r.error()),
        _ => return Ok(None),
    }
    let node = number(r)?;
    Ok(Some(match verb {
        "drain" => ClusterCommand::Drain(node),
        "recommission" => ClusterCommand::Recommission(node),
        _ => ClusterCommand::Decommission { node, dry_run: r.take_all(&["dry", "run"]) },
    }))
}

/// The number of a node or range.
pub(crate) fn number(r: &mut Reader<'_>) -> SqlResult<u64> {
    let error = r.error();
    match r.advance().map(|t| &t.token) {
        Some(Token::Number(digits, _)) => digits.parse().map_err(|_| error),
        _ => Err(error),
    }
}
