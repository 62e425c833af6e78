//! The rules for DataFusion's physical plans.
//!
//! A plan runs in the task of its statement, on one partition (`concat`), lets other tasks run
//! (`yielding`), copes with long values (`wide_rows`), and passes the keys of its joins to its
//! scans (`build_keys`).

mod build_keys;
mod concat;
mod wide_rows;
mod yielding;

use std::sync::Arc;

pub use build_keys::{BuildKeys, SharedFilter};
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
