//! DataFusion as the row executor's engine.

use quorate_bind::tree::Col;
use quorate_rows::ops::{Boxed, Builder, Wanted};
use quorate_rows::plan::{Plan, Scan};
use quorate_rows::{Engine, Frame, Placement, Pushed};
use quorate_types::error::SqlResult;

use crate::execution::Execution;
use crate::{lower, program};

/// The batch engine.
#[derive(Debug, Clone, Copy)]
pub struct DataFusion;

impl Engine for DataFusion {
    fn runs(&self, plan: &Plan) -> bool {
        lower::runs(plan)
    }

    fn takes(&self, plan: &Plan, placement: Placement) -> bool {
        lower::takes(plan, placement)
    }

    fn start(
        &self,
        plan: &Plan,
        builder: &mut Builder<'_>,
        wanted: Option<Wanted>,
    ) -> SqlResult<Option<Boxed>> {
        let placement = builder.planned.placement;
        if !lower::takes(plan, placement) {
            return Ok(None);
        }
        let limit = wanted
            .filter(|wanted| wanted.is_exact)
            .and_then(|wanted| usize::try_from(wanted.rows).ok());
        let lowered = lower::lower(plan, builder, limit)?;
        Ok(Some(Box::new(Execution::start(lowered, builder.frame.run()?, placement)?)))
    }

    fn push_down(
        &self,
        scan: &Scan,
        columns: &[(usize, Col)],
        frame: &Frame,
    ) -> SqlResult<Option<Box<dyn Pushed>>> {
        if !program::can_read(&scan.table) {
            return Ok(None);
        }
        let conditions = lower::conditions(scan, frame)?;
        let (reader, rest) = program::Reader::new(&scan.table, &conditions, columns)?;
        Ok(Some(Box::new(program::Rows { reader, is_exact: rest.is_empty() })))
    }
}
