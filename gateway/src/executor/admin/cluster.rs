//! Commands about nodes and ranges, such as `SHOW NODES`, `ALTER RANGE` and `DECOMMISSION NODE`.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use quorate_kvclient::runtime;
use quorate_planner::catalog::CatalogSnapshot;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::keyenc::Datum;
use quorate_planner::parse::reports::{MOVES, columns_of_cluster};
use quorate_planner::parse::{ClusterCommand, SplitTarget, key_span};
use quorate_planner::types::PgType;
use quorate_proto::health::lagging_nodes;
use quorate_proto::pb::moves_request::Pause;
use quorate_proto::pb::range_move::State;
use quorate_proto::pb::range_request::Body;
use quorate_proto::{NodeId, Timestamp, pb};
use quorate_services::cluster::placement::PlacedRange;

use super::Admin;
use crate::config::MAJORITY_TIMEOUT;
use crate::executor::OutColumn;
use crate::executor::outcome::{Outcome, tag};
use crate::executor::rows::{RowSource, int8, timestamptz, typed_columns};

/// The number of columns shown for planned moves.
const PLANNED: usize = 5;

/// The columns of the command's rows; `None` if it has none.
pub(crate) fn columns(command: &ClusterCommand) -> Option<Arc<[OutColumn]>> {
    shape(command).map(typed_columns)
}

fn shape(command: &ClusterCommand) -> Option<&'static [(&'static str, PgType)]> {
    Some(match command {
        ClusterCommand::ExplainStatement(_) => &[("QUERY PLAN", PgType::Text)],
        ClusterCommand::Check(_) => &super::checks::COLUMNS,
        ClusterCommand::ExplainRebalance | ClusterCommand::Decommission { .. } => &MOVES[..PLANNED],
        other => return columns_of_cluster(other),
    })
}

/// The id of a node or range; NULL for 0.
pub(super) fn id(n: u64) -> Datum<'static> {
    if n == 0 { Datum::Null } else { int8(n) }
}

pub(super) fn text(text: impl Into<String>) -> Datum<'static> {
    Datum::from(text.into())
}

/// The row of a node in `SHOW NODES`. It has no `status` if it does not answer.
fn node_row(
    node: &pb::NodeInfo,
    load: &pb::NodeLoad,
    status: Option<&pb::StatusResponse>,
    lagging: &BTreeSet<u64>,
) -> Vec<Datum<'static>> {
    let reported =
        |value: Option<&String>| value.filter(|text| !text.is_empty()).map_or(Datum::Null, text);
    let state = match (load.up, node.standing()) {
        (_, pb::NodeStanding::Leaving) => String::from("leaving"),
        (_, pb::NodeStanding::Drained) => String::from("drained"),
        _ if load.disk_full => String::from("disk full"),
        (true, _) if lagging.contains(&node.node_id) => {
            String::from(if status.is_some() { "catching up" } else { "silent" })
        }
        (true, _) => String::from("up"),
        (false, _) if status.is_some() => String::from("does not lead"),
        (false, _) if load.silent_ms == u64::MAX => String::from("silent"),
        (false, _) => format!("silent for {} s", load.silent_ms / 1_000),
    };
    vec![
        id(node.node_id),
        text(&node.sql_addr),
        text(&node.rpc_addr),
        text(state),
        text(&node.locality),
        int8(load.replicas),
        int8(load.leaders),
        int8(load.bytes),
        reported(status.map(|status| &status.version)),
        reported(status.map(|status| &status.commit)),
        status.map_or(Datum::Null, |status| int8(status.disk_used)),
        status.map_or(Datum::Null, |status| int8(status.disk_free)),
    ]
}

/// The load of a node by the descriptors of ranges; how long it has been silent is not known.
fn load_of(node_id: u64, up: bool, ranges: &[PlacedRange]) -> pb::NodeLoad {
    let is_here =
        |range: &&PlacedRange| range.descriptor.replicas.iter().any(|r| r.node_id == node_id);
    let here = || ranges.iter().filter(is_here);
    pb::NodeLoad {
        node_id,
        replicas: here().count() as u64,
        leaders: here().filter(|range| range.leader == node_id).count() as u64,
        bytes: here().map(|range| range.bytes).sum(),
        silent_ms: u64::MAX,
        up,
        disk_full: false,
    }
}

fn move_row(moved: &pb::RangeMove, columns: usize) -> Vec<Datum<'static>> {
    let state = match moved.state() {
        State::Planned => "planned",
        State::Running => "running",
        State::Done => "done",
        State::Failed => "failed",
    };
    let began = Some(Timestamp(moved.began)).filter(|began| !began.is_zero());
    let mut row = vec![
        id(moved.range_id),
        id(moved.from_node),
        id(moved.to_node),
        int8(moved.bytes),
        text(&moved.reason),
        text(state),
        timestamptz(began),
        int8(moved.took_ms),
        text(&moved.error),
    ];
    row.truncate(columns);
    row
}

impl Admin<'_> {
    /// Runs a cluster command.
    pub(crate) async fn cluster_command(
        &mut self,
        command: &ClusterCommand,
    ) -> Result<Outcome, SqlError> {
        self.may_run(command)?;
        self.gateway.check_clock()?;
        let gateway = self.gateway;
        let (done, rows) = match command {
            ClusterCommand::ShowNodes => ("SHOW", self.node_rows().await?),
            ClusterCommand::ShowRanges(of) => ("SHOW", self.range_rows(of.as_ref()).await?),
            ClusterCommand::ShowHotRanges => ("SHOW", self.hot_range_rows().await?),
            ClusterCommand::ShowMoves => {
                let moves = gateway.cluster.moves(pb::MovesRequest::default()).await?.moves;
                ("SHOW", moves.iter().map(|moved| move_row(moved, MOVES.len())).collect())
            }
            ClusterCommand::ExplainRebalance => {
                let request = pb::MovesRequest { planned: true, ..pb::MovesRequest::default() };
                let moves = gateway.cluster.moves(request).await?.moves;
                let planned = moves.iter().filter(|moved| moved.state() == State::Planned);
                ("EXPLAIN", planned.map(|moved| move_row(moved, PLANNED)).collect())
            }
            ClusterCommand::Rebalance(table) => return self.rebalance(table.as_ref()).await,
            ClusterCommand::ShowStatements => ("SHOW", self.statement_rows(false).await),
            ClusterCommand::ShowStatementsVerbose => ("SHOW", self.statement_rows(true).await),
            ClusterCommand::ExplainStatement(id) => ("EXPLAIN", self.statement_plan(*id).await?),
            ClusterCommand::ShowRates => ("SHOW", self.rate_rows().await),
            ClusterCommand::ShowEvents => ("SHOW", self.event_rows().await),
            ClusterCommand::ShowJobs => ("SHOW", self.job_rows().await?),
            ClusterCommand::Job(action, job) => return self.control_job(*action, *job).await,
            ClusterCommand::ShowSystem => {
                let settings = self.txn.catalog().access().system.0.clone().into_iter();
                ("SHOW", settings.map(|(name, value)| vec![text(name), text(value)]).collect())
            }
            ClusterCommand::PauseMoves(pause) => return self.pause_moves(*pause).await,
            ClusterCommand::FreeDroppedStorage { force } => {
                return Box::pin(self.free_dropped(*force)).await;
            }
            ClusterCommand::ShowLeader(table, key) => return self.show_leader(table, key).await,
            ClusterCommand::SplitInto(table, parts) => return self.split_into(table, *parts).await,
            ClusterCommand::Isolate { table, values, node } => {
                return self.isolate(table, values, *node).await;
            }
            ClusterCommand::Relocate { range, nodes } => {
                let request = pb::ChangeReplicasRequest { node_ids: nodes.clone(), conf: 0 };
                return self.alter_range(*range, nodes, Body::ChangeReplicas(request)).await;
            }
            ClusterCommand::TransferLeader { range, node } => {
                let request = pb::TransferLeaderRequest { node_id: *node, stay: false };
                return self.alter_range(*range, &[*node], Body::TransferLeader(request)).await;
            }
            ClusterCommand::Check(checked) => ("CHECK", Box::pin(self.check_rows(checked)).await?),
            ClusterCommand::ReplaceReplica { range, node } => {
                return self.replace_replica(*range, *node).await;
            }
            ClusterCommand::Drain(node) => return self.drain(*node, true).await,
            ClusterCommand::Recommission(node) => return self.drain(*node, false).await,
            ClusterCommand::Decommission { node, dry_run } => {
                ("DECOMMISSION", self.decommission(*node, *dry_run).await?)
            }
        };
        let shape = shape(command).unwrap_or_default();
        let rows = Some(RowSource::of_values(shape, rows));
        Ok(Outcome::Command { tag: String::from(done), rows })
    }

    fn may_run(&self, command: &ClusterCommand) -> Result<(), SqlError> {
        match command {
            ClusterCommand::ShowLeader(..)
            | ClusterCommand::ShowStatements
            | ClusterCommand::ShowStatementsVerbose
            | ClusterCommand::ExplainStatement(_) => Ok(()),
            ClusterCommand::ShowNodes
            | ClusterCommand::ShowMoves
            | ClusterCommand::ShowRates
            | ClusterCommand::ShowRanges(_)
            | ClusterCommand::ShowJobs
            | ClusterCommand::ShowEvents
                if self.reads_all_stats() =>
            {
                Ok(())
            }
            _ => self.privileges().check_superuser("look at nodes and ranges, and change them"),
        }
    }

    async fn drain(&self, node: u64, drains: bool) -> Result<Outcome, SqlError> {
        let (verb, standing) = match drains {
            true => ("DRAIN", pb::NodeStanding::Drained),
            false => ("RECOMMISSION", pb::NodeStanding::Member),
        };
        self.may_change_the_cluster(verb)?;
        self.gateway.cluster.change_standing(node, standing, false).await?;
        Ok(tag(verb))
    }

    async fn decommission(
        &self,
        node: u64,
        dry_run: bool,
    ) -> Result<Vec<Vec<Datum<'static>>>, SqlError> {
        if !dry_run {
            self.may_change_the_cluster("DECOMMISSION")?;
        }
        let pb::StandingResponse { moves, warnings, .. } =
            self.gateway.cluster.change_standing(node, pb::NodeStanding::Leaving, dry_run).await?;
        self.notices.warn_all(warnings);
        Ok(moves.iter().map(|moved| move_row(moved, PLANNED)).collect())
    }

    async fn alter_range(
        &mut self,
        range: u64,
        nodes: &[u64],
        body: Body,
    ) -> Result<Outcome, SqlError> {
        self.may_change_the_cluster("ALTER RANGE")?;
        if let Body::ChangeReplicas(_) = body {
            let keys = self.gateway.cluster.range_by_id(range).await?.descriptor;
            let placements = self.gateway.catalog().refresh().await?.placements();
            let keys = quorate_planner::kv::Span::new(keys.start, keys.end);
            self.gateway.cluster.check_binding(&placements, &keys, nodes).await?;
        }
        self.notices.warn_all(self.gateway.cluster.change_range(range, nodes, body).await?);
        Ok(tag("ALTER RANGE"))
    }

    /// Warns of tables whose constraints were set since that catalog, if too few nodes meet them.
    pub(crate) async fn warn_of_constraints(&mut self, before: &CatalogSnapshot) {
        let after = self.txn.catalog();
        let unmet = self.gateway.cluster.unmet_constraints(before, &after, self.txn.is_idle());
        self.notices.warn_all(Box::pin(unmet).await);
    }

    async fn rebalance(&self, table: Option<&SplitTarget>) -> Result<Outcome, SqlError> {
        self.may_change_the_cluster("REBALANCE")?;
        let (start, end) = self.keys_of(&self.gateway.catalog().refresh().await?, table)?;
        let request = pb::MovesRequest { rebalance: true, start, end, ..Default::default() };
        if self.gateway.cluster.moves(request).await?.paused {
            let state = SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE;
            return Err(SqlError::new(state, "moves are paused")
                .with_hint("RESUME MOVES lets replicas move again."));
        }
        Ok(tag("REBALANCE"))
    }

    /// The key span of a table or index; without a target, the whole keyspace.
    pub(super) fn keys_of(
        &self,
        catalog: &Arc<CatalogSnapshot>,
        of: Option<&SplitTarget>,
    ) -> Result<(Bytes, Bytes), SqlError> {
        let Some(target) = of else { return Ok(Default::default()) };
        key_span(&catalog.of(&self.client.home), target).map(|span| (span.start, span.end))
    }

    pub(crate) async fn pause_moves(&self, pause: bool) -> Result<Outcome, SqlError> {
        let (verb, asked) = match pause {
            true => ("PAUSE", Pause::Pause),
            false => ("RESUME", Pause::Resume),
        };
        self.may_change_the_cluster(verb)?;
        let request = pb::MovesRequest { pause: asked.into(), ..pb::MovesRequest::default() };
        self.gateway.cluster.moves(request).await?;
        Ok(tag(verb))
    }

    pub(crate) fn may_change_the_cluster(&self, what: &str) -> Result<(), SqlError> {
        self.restrictions.outside_a_block(what)?;
        self.restrictions.check_may_write(what)
    }

    /// Runs work that needs a majority. Without one, it warns and returns `None`.
    pub(super) async fn by_majority<T>(
        &self,
        work: impl Future<Output = Result<T, SqlError>>,
    ) -> Option<T> {
        let done = runtime::within(MAJORITY_TIMEOUT, work).await.and_then(Result::ok);
        if done.is_none() {
            let warning =
                SqlError::new(SqlState::WARNING, "no majority answers: the rows may be stale");
            self.notices
                .note(&warning.with_hint("If nodes are lost for good, see quorate admin recover."));
        }
        done
    }

    async fn node_rows(&self) -> Result<Vec<Vec<Datum<'static>>>, SqlError> {
        let Some(report) = self.by_majority(self.gateway.cluster.report()).await else {
            let hearsay = self.gateway.cluster.hearsay().await;
            let ranges = hearsay.ranges();
            let lagging = lagging_nodes(hearsay.nodes().into_iter().filter_map(|(_, said)| said));
            let row = |(node, status): (&pb::NodeInfo, Option<_>)| {
                node_row(node, &load_of(node.node_id, status.is_some(), &ranges), status, &lagging)
            };
            return Ok(hearsay.nodes().into_iter().map(row).collect());
        };
        let stay = report.nodes.iter().filter(|n| n.standing() != pb::NodeStanding::Removed);
        let ask = async |node: &pb::NodeInfo| {
            let load = report.loads.iter().find(|load| load.node_id == node.node_id);
            let load = load.copied().unwrap_or_default();
            let cluster = &self.gateway.cluster;
            let status = match cluster.connector().is_down(NodeId(node.node_id)) {
                true => None,
                false => cluster.brief_status_of(NodeId(node.node_id)).await,
            };
            (node.clone(), load, status)
        };
        let asked = futures::future::join_all(stay.map(ask)).await;
        let lagging = lagging_nodes(asked.iter().filter_map(|(.., status)| status.as_ref()));
        let rows = asked.iter();
        Ok(rows.map(|(node, load, said)| node_row(node, load, said.as_ref(), &lagging)).collect())
    }
}
