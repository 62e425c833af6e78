//! The placement constraints of tables, as statements meet them: warnings, the wait for binding
//! constraints, and the refusal of moves that break them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_kvclient::runtime;
use quorate_planner::catalog::tables::places::PREFERENCE_HINT;
use quorate_planner::catalog::{CatalogSnapshot, Link, TableDef};
use quorate_planner::ddl::tables::binding::Placing;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::Span;
use quorate_proto::{Locality, PlacedSpan, Placements, pb};

use super::Cluster;
use super::placement::locality;

/// How long a statement waits for the replicas of a table with binding constraints.
const BINDING_PATIENCE: Duration = Duration::from_secs(30);
const BINDING_PAUSE: Duration = Duration::from_millis(200);

/// The number of nodes in a locality that are not leaving.
fn staying_within(report: &pb::ReportResponse, within: &Locality) -> u64 {
    let stays = |node: &&pb::NodeInfo| {
        matches!(node.standing(), pb::NodeStanding::Member | pb::NodeStanding::Drained)
    };
    report.nodes.iter().filter(stays).filter(|node| locality(node).is_within(within)).count() as u64
}

/// The spans whose constraints at least one node meets.
fn attainable(report: &pb::ReportResponse, spans: &[PlacedSpan]) -> Vec<PlacedSpan> {
    let is_met = |span: &&PlacedSpan| staying_within(report, &span.placement.within) > 0;
    spans.iter().filter(is_met).cloned().collect()
}

/// A warning for each of a table's constraints that fewer nodes meet than it has replicas.
fn shortages(
    report: &pb::ReportResponse,
    catalog: &CatalogSnapshot,
    table: &TableDef,
) -> Vec<String> {
    let replicas = catalog.replicas_of(table).map_or(report.replication_factor, u64::from);
    let shortage = |constraints: &str| {
        let within: Locality = constraints.parse().ok()?;
        let meeting = staying_within(report, &within);
        let nodes = match meeting {
            0 => String::from("no node meets"),
            _ if meeting >= replicas => return None,
            _ => format!("only {meeting} of the {replicas} nodes that are needed meet"),
        };
        let outcome = match (table.places.is_binding, meeting) {
            (false, _) => "replicas are placed on other nodes until enough do",
            (true, 0) => "its replicas stay on other nodes until one does",
            (true, _) => "it has fewer replicas until enough do",
        };
        let name = table.name.dotted();
        Some(format!("{nodes} the constraints \"{within}\" of table \"{name}\"; {outcome}"))
    };
    let of_tenants = table.places.tenants.values().flat_map(|at| at.constraints.as_deref());
    catalog.constraints_of(table).into_iter().chain(of_tenants).filter_map(shortage).collect()
}

/// A warning for each table that has got two replicas.
fn pairs(before: &CatalogSnapshot, after: &CatalogSnapshot) -> Vec<String> {
    let is_pair = |table: &&Arc<TableDef>| table.replicas == Some(2);
    let placed = after.linked_tables(Link::Placed).filter(is_pair);
    let new = placed.filter(|table| before.table_by_id(table.id).filter(is_pair).is_none());
    let warning = |table: &Arc<TableDef>| {
        let name = table.name.dotted();
        format!("table \"{name}\" has two replicas, so the loss of either node stops it")
    };
    new.map(warning).collect()
}

/// A warning for each partition that has come to ignore a placement of a table above it.
fn grouped_partitions(before: &CatalogSnapshot, after: &CatalogSnapshot) -> BTreeSet<String> {
    let placed = after.linked_tables(Link::Placed).filter(|table| table.partitioning.is_some());
    let warning = |table: Arc<TableDef>| {
        let ignored = after.ignored_placement_of(&table);
        let known = |old: &Arc<TableDef>| before.ignored_placement_of(old) == ignored;
        (!ignored.is_empty() && !before.table_by_id(table.id).is_some_and(known)).then(|| {
            format!(
                "partition \"{}\" is in a shard group, so it does not take the {} of the tables \
                 above it; set them on the partition itself",
                table.name.dotted(),
                ignored.join(" and ")
            )
        })
    };
    placed.flat_map(|table| after.with_partitions(table)).filter_map(warning).collect()
}

impl Cluster {
    /// Warnings for the tables whose constraints apply anew since `before`. If the change is
    /// committed, this first waits for the replicas of those with binding constraints.
    /// There are no warnings if the nodes cannot be listed: the change is already made.
    pub async fn unmet_constraints(
        &self,
        before: &CatalogSnapshot,
        after: &CatalogSnapshot,
        is_committed: bool,
    ) -> Vec<String> {
        let is_changed = |table: &&Arc<TableDef>| {
            (after.constraints_of(table).is_some() || !table.places.tenants.is_empty())
                && before.table_by_id(table.id).is_none_or(|old| {
                    (&old.constraints, old.replicas) != (&table.constraints, table.replicas)
                        || old.places != table.places
                        || table.places.is_binding && old.storage_id != table.storage_id
                })
        };
        let changed = Vec::from_iter(after.linked_tables(Link::Placed).filter(is_changed));
        let mut warnings = pairs(before, after);
        warnings.extend(grouped_partitions(before, after));
        if changed.is_empty() {
            return warnings;
        }
        let Ok(report) = self.report().await else { return warnings };
        let patience = if is_committed { BINDING_PATIENCE } else { Duration::ZERO };
        let deadline = self.kv.clock().monotonic() + patience;
        for table in changed {
            let shortages = shortages(&report, after, table);
            let spans = attainable(&report, &after.replica_spans(table));
            if self.first_outside(&report, &spans, deadline).await.is_some() {
                let name = table.name.dotted();
                let until = match is_committed {
                    true => "SHOW MOVES lists no more moves for it",
                    false => "some seconds after the commit",
                };
                warnings.push(format!(
                    "rows of table \"{name}\" can be outside its binding constraints until {until}"
                ));
            }
            warnings.extend(shortages);
        }
        warnings
    }

    /// Refuses binding constraints that no node meets, because their rows would be elsewhere. Those
    /// that would cost replicas must be declared as binding.
    ///
    /// # Errors
    /// `55000`, or the nodes cannot be listed.
    pub async fn check_attainable(&self, placing: &Placing) -> Result<(), SqlError> {
        for constraints in &placing.bound {
            let report = self.report().await?;
            let meeting = constraints.parse().map_or(0, |within| staying_within(&report, &within));
            let replicas = placing.replicas.map_or(report.replication_factor, u64::from);
            let needed = replicas.min(staying_within(&report, &Locality::default()));
            let (nodes, way_out) = match meeting {
                0 => (String::from("no node meets"), ""),
                _ if meeting >= needed || placing.is_explicit => continue,
                _ => (
                    format!("only {meeting} of the {needed} nodes that are needed meet"),
                    " To accept fewer replicas, add binding_constraints = true.",
                ),
            };
            let message = format!("{nodes} the binding constraints \"{constraints}\"");
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint(format!(
                    "Start nodes with that --locality. {PREFERENCE_HINT}{way_out}"
                )));
        }
        Ok(())
    }

    /// Whether a node is within a locality, or that is not known.
    pub async fn may_have_node_in(&self, locality: &str) -> bool {
        let (Ok(within), Ok(report)) = (locality.parse(), self.report().await) else { return true };
        staying_within(&report, &within) > 0
    }

    /// Waits until the ranges of these spans meet their binding constraints. Constraints that no
    /// node meets are left out: a dump or a backup has brought them, and the statement warns.
    ///
    /// # Errors
    /// `55000` if the replicas do not arrive in time.
    pub(crate) async fn wait_for_binding(&self, spans: &[PlacedSpan]) -> Result<(), SqlError> {
        let report = self.report().await?;
        let spans = attainable(&report, spans);
        let deadline = self.kv.clock().monotonic() + BINDING_PATIENCE;
        let Some(late) = self.first_outside(&report, &spans, deadline).await else { return Ok(()) };
        let within = &late.placement.within;
        let message = format!("new storage is not within its binding constraints \"{within}\" yet");
        Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_hint("Check that the nodes there are up, and that moves are not paused."))
    }

    /// Waits until the ranges of these spans meet their binding constraints. Returns the first span
    /// whose ranges do not by the deadline.
    async fn first_outside<'a>(
        &self,
        report: &pb::ReportResponse,
        spans: &'a [PlacedSpan],
        deadline: Duration,
    ) -> Option<&'a PlacedSpan> {
        for placed in spans.iter().filter(|span| span.placement.is_binding) {
            let is_admitted = |replica: &pb::Replica| {
                let node = report.nodes.iter().find(|node| node.node_id == replica.node_id);
                node.is_some_and(|node| placed.placement.admits(&locality(node)))
            };
            let has_arrived = |range: &pb::RangeDescriptor| {
                let is_inside =
                    range.start >= placed.start && !range.end.is_empty() && range.end <= placed.end;
                is_inside && range.replicas.iter().all(is_admitted)
            };
            loop {
                let ranges = self.placed_ranges(&placed.start, &placed.end).await;
                if ranges.is_ok_and(|all| all.iter().all(|range| has_arrived(&range.descriptor))) {
                    break;
                }
                if self.kv.clock().monotonic() >= deadline {
                    return Some(placed);
                }
                runtime::pause(BINDING_PAUSE).await;
            }
        }
        None
    }

    /// Refuses nodes that are outside of the binding constraints of any key of a span.
    ///
    /// # Errors
    /// `22023`, or the nodes cannot be listed.
    pub async fn check_binding(
        &self,
        placements: &Placements,
        keys: &Span,
        to: &[u64],
    ) -> Result<(), SqlError> {
        let report = self.report().await?;
        let overlapping = placements
            .spans
            .iter()
            .filter(|span| keys.start < span.end && (keys.end.is_empty() || span.start < keys.end));
        for placement in overlapping.map(|span| &span.placement) {
            let mut nodes = report.nodes.iter().filter(|node| to.contains(&node.node_id));
            if let Some(node) = nodes.find(|node| !placement.admits(&locality(node))) {
                let within = &placement.within;
                let message = format!(
                    "node {} is outside the binding constraints \"{within}\"",
                    node.node_id
                );
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
        }
        Ok(())
    }
}
