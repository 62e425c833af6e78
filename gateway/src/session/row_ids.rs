//! The form in which a result has its values of `ctid`.

use quorate_planner::error::SqlResult;
use quorate_planner::keyenc::Datum;
use quorate_planner::plan::OutColumn;
use quorate_planner::session::row_numbers::RowNumbers;
use quorate_planner::types::simple::row_id::{RowId, TID};

use crate::executor::{CtidOutput, Executor};

/// The columns of a result whose values change before they are sent, with their forms.
pub(super) struct SentRowIds(Vec<(usize, CtidOutput)>);

impl SentRowIds {
    /// `None` if no value changes. The binary format has room only for a number.
    pub(super) fn of(
        columns: &[OutColumn],
        executor: &Executor,
        is_binary: impl Fn(usize) -> bool,
    ) -> Option<Self> {
        let in_text = || match executor.settings.cached().ctid_output {
            CtidOutput::Version if executor.row_numbers.are_expected() => CtidOutput::Number,
            form => form,
        };
        let places = (0..columns.len()).filter(|place| columns[*place].ty == TID);
        let forms =
            places.map(|at| (at, if is_binary(at) { CtidOutput::Number } else { in_text() }));
        let changed = Vec::from_iter(forms.filter(|(_, form)| *form != CtidOutput::Version));
        (!changed.is_empty()).then_some(Self(changed))
    }

    /// A row as it is sent.
    pub(super) fn row<'v>(
        &self,
        values: impl Iterator<Item = &'v Datum<'static>>,
        numbers: &RowNumbers,
    ) -> SqlResult<Vec<Datum<'static>>> {
        let mut row = Vec::from_iter(values.cloned());
        for (place, form) in &self.0 {
            if !row[*place].is_null() {
                let bytes = row[*place].bytes()?;
                let sent = match form {
                    CtidOutput::Number => numbers.place_of(bytes)?,
                    _ => RowId::of(bytes).without_version(),
                };
                row[*place] = sent.bytes().into();
            }
        }
        Ok(row)
    }
}
