//! The rules for DataFusion's physical plans.
//!
//! A plan runs in the task of its statement, on one partition (`concat`), lets other tasks run
//! (`yielding`), and copes with long values (`wide_rows`).

mod concat;
mod wide_rows;
mod yielding;

use std::sync::Arc;

use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::combine_partial_final_agg::CombinePartialFinalAggregate;
pub use wide_rows::BatchRows;

/// The rules in their order.
pub fn rules() -> Vec<Arc<dyn PhysicalOptimizerRule + Send + Sync>> {
    vec![
        Arc::new(CombinePartialFinalAggregate::new()),
        Arc::new(concat::WithoutTasks),
        Arc::new(yielding::Yielding),
    ]
}
