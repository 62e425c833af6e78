//! The counts of tasks. They travel to the gateway as DataFusion's metrics.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use parking_lot::Mutex;
use quorate_catalog::kv::KvTxn;
use quorate_rows::actual::StageCounts;

use crate::counters::{Counter, Counters, Figure};

/// The sums of some counters.
#[derive(Debug, Default)]
pub struct Tally(Mutex<BTreeMap<(Figure, usize), u64>>);

impl Counters for Tally {
    fn add(&self, figure: Figure, counter: usize, count: u64) {
        *self.0.lock().entry((figure, counter)).or_default() += count;
    }
}

impl Tally {
    pub fn metrics(&self) -> MetricsSet {
        let metrics = ExecutionPlanMetricsSet::new();
        for (key, count) in self.0.lock().iter() {
            let name = serde_json::json!(key).to_string();
            MetricBuilder::new(&metrics).global_counter(name).add(*count as usize);
        }
        metrics.clone_inner()
    }

    /// Adds the counts among the metrics of an operator.
    pub fn absorb(&self, metrics: &MetricsSet) {
        for value in metrics.iter().map(|metric| metric.value()) {
            if let Ok((figure, counter)) = serde_json::from_str(value.name()) {
                self.add(figure, counter, value.as_usize() as u64);
            }
        }
    }
}

/// Passes the counts of an accepted attempt to its statement, when it is dropped.
pub struct Report {
    tally: Arc<Tally>,
    stages: Vec<StageCounts>,
    statement: Option<Statement>,
}

type Statement = (Arc<Vec<Counter>>, Arc<dyn KvTxn>);

impl Report {
    pub fn new(tally: Arc<Tally>, stages: Vec<StageCounts>) -> Self {
        Self { tally, stages, statement: None }
    }

    pub fn accept(&mut self, counters: Arc<Vec<Counter>>, txn: Arc<dyn KvTxn>) {
        self.statement = Some((counters, txn));
    }
}

impl Drop for Report {
    fn drop(&mut self) {
        let Some((counters, txn)) = &self.statement else { return };
        for (&(figure, number), &count) in self.tally.0.lock().iter() {
            match (figure, self.stages.get_mut(number)) {
                (Figure::RowsSent, Some(stage)) => stage.rows = count,
                (Figure::BytesSent, Some(stage)) => stage.bytes = count,
                _ => counters.add(figure, number, count),
            }
            if figure == Figure::Examined {
                txn.count_shared_rows(count);
            }
        }
        let root = counters.first().and_then(|counter| counter.meter.as_ref());
        root.into_iter().for_each(|meter| meter.ran_stages(self.stages.clone()));
    }
}
