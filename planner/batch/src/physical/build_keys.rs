//! Collects the keys of a join's build side into [filters](KeyFilter) for scans on its other side.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::Schema;
use datafusion::execution::TaskContext;
use parking_lot::Mutex;
use quorate_types::error::SqlResult;

use crate::program::KeyFilter;

/// A filter that is set when the build side has ended, anew for each execution.
pub type SharedFilter = Arc<Mutex<Option<KeyFilter>>>;

/// The filters of a plan, by the names of their key columns. It is part of the task context.
#[derive(Debug, Default)]
pub struct BuildKeys(pub HashMap<String, SharedFilter>);

/// The filters that the batches of one input of a join add to, each with its column.
pub(super) struct Collector(Vec<(usize, KeyFilter, SharedFilter)>);

impl Collector {
    pub fn new(context: &TaskContext, input: &Schema) -> Self {
        let all = context.session_config().get_extension::<BuildKeys>();
        let filters = input.fields().iter().enumerate().filter_map(|(place, field)| {
            let shared = all.as_ref()?.0.get(field.name())?;
            *shared.lock() = None;
            Some((place, KeyFilter::empty(), Arc::clone(shared)))
        });
        Self(filters.collect())
    }

    pub fn add(&mut self, batch: &RecordBatch) -> SqlResult<()> {
        self.0.iter_mut().try_for_each(|(place, filter, _)| filter.add(batch.column(*place)))
    }

    /// Publishes the filters, after the last batch.
    pub fn finish(self) {
        for (_, filter, shared) in self.0 {
            *shared.lock() = Some(filter.compact());
        }
    }
}
