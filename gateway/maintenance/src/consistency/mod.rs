//! Consistency checks: replicas against each other, indexes against their rows, and rows against
//! their constraints. They only read, and run beside other work.

mod constraints;
mod findings;
mod indexes;
mod replicas;
mod schedule;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_kvclient::{KvClient, Txn};
use quorate_planner::catalog::{CatalogSnapshot, ObjectId, TableDef};
use quorate_planner::error::{SqlResult, SqlState};
use quorate_planner::kv::Span;
use quorate_planner::plan::Planner;
use quorate_services::cluster::Cluster;
use quorate_services::jobs;
use quorate_services::schema::catalog::CatalogStore;
use quorate_services::schema::reading::Committed;

use self::constraints::ConstraintCheck;
pub use self::findings::Finding;
use self::findings::Pace;
use self::indexes::IndexCheck;
use self::replicas::ReplicaCheck;
pub use self::schedule::Schedule;

/// What is checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    /// All ranges, and the tables of all databases.
    Cluster,
    /// All ranges.
    Replicas,
    /// These tables and their ranges.
    Tables(Vec<ObjectId>),
}

/// Runs the consistency checks of a gateway.
pub struct Checker {
    kv: Arc<KvClient>,
    catalog: Arc<CatalogStore>,
    planner: Arc<Planner>,
    cluster: Arc<Cluster>,
    /// The number of differences that checks on this node have found.
    pub differences: AtomicU64,
}

impl Checker {
    /// Creates the service of one gateway.
    pub fn new(
        kv: &Arc<KvClient>,
        catalog: &Arc<CatalogStore>,
        planner: &Arc<Planner>,
        cluster: &Arc<Cluster>,
    ) -> Arc<Self> {
        Arc::new(Self {
            kv: kv.clone(),
            catalog: catalog.clone(),
            planner: planner.clone(),
            cluster: cluster.clone(),
            differences: AtomicU64::new(0),
        })
    }

    /// Returns the differences, and the parts that could not be checked.
    ///
    /// # Errors
    /// `57014` if the job is canceled; `57P03` if the ranges or the catalog cannot be listed.
    pub async fn check(&self, scope: &Scope) -> SqlResult<Vec<Finding>> {
        self.check_at(scope, &Pace::new(self.kv.clock(), 0)).await
    }

    async fn check_at(&self, scope: &Scope, pace: &Pace) -> SqlResult<Vec<Finding>> {
        let catalog = self.catalog.refresh().await?;
        let everything = || vec![Span::new(bytes::Bytes::new(), bytes::Bytes::new())];
        let (spans, tables) = match scope {
            Scope::Cluster => (everything(), catalog.tables().map(|table| table.id).collect()),
            Scope::Replicas => (everything(), Vec::new()),
            Scope::Tables(tables) => (spans_of(&catalog, tables), tables.clone()),
        };
        jobs::phase("comparing replicas");
        let replicas = ReplicaCheck::new(&self.kv, &self.cluster, &catalog, pace);
        let mut findings = replicas.run(&spans).await?;
        let mut committed = Committed::default();
        for id in tables.iter().copied() {
            // Each table has its own snapshot, so that old versions can go meanwhile.
            let txn = Arc::new(Txn::begin_fixed(self.kv.clone()));
            committed = committed.updated(&txn).await?;
            let catalog = committed.catalog.around(id);
            let (Some(table), Some(named)) =
                (catalog.table_by_id(id), committed.catalog.table_by_id(id))
            else {
                continue;
            };
            jobs::phase(&format!("checking {}", named.name.dotted()));
            match self.check_table((table, &catalog), &tables, &txn, pace).await {
                Ok(found) => {
                    findings.extend(found.into_iter().map(|finding| finding.in_table(named)))
                }
                Err(error) if error.sqlstate == SqlState::QUERY_CANCELED => return Err(error),
                Err(error) => findings.push(Finding::unchecked(&error.message).in_table(named)),
            }
        }
        let differences = findings.iter().filter(|finding| finding.is_difference).count();
        self.differences.fetch_add(differences as u64, Ordering::Relaxed);
        Ok(findings)
    }

    async fn check_table(
        &self,
        (table, catalog): (&Arc<TableDef>, &Arc<CatalogSnapshot>),
        checked: &[ObjectId],
        txn: &Arc<Txn>,
        pace: &Pace,
    ) -> SqlResult<Vec<Finding>> {
        if let Some(damage) = &table.damage {
            return Ok(vec![Finding::difference(
                None,
                &format!("it is damaged: {}", damage.reason),
            )]);
        }
        if table.before.is_some() {
            return Ok(vec![Finding::unchecked("the table is being altered")]);
        }
        let indexes = IndexCheck::new(&self.planner, (table, catalog), txn, pace)?;
        let mut findings = indexes.run().await?;
        let constraints = ConstraintCheck { planner: &self.planner, table, catalog, txn, pace };
        findings.extend(constraints.run(checked).await?);
        Ok(findings)
    }
}

/// The spans that hold some tables. A shard group counts as a whole.
fn spans_of(catalog: &CatalogSnapshot, tables: &[ObjectId]) -> Vec<Span> {
    let mut spans = Vec::new();
    for table in tables.iter().filter_map(|id| catalog.table_by_id(*id)) {
        spans.push(Span::of_prefix(table.prefix()));
        spans.extend(table.group().map(|group| group.span()));
    }
    spans.sort_by(|a, b| a.start.cmp(&b.start));
    spans.dedup();
    spans
}
