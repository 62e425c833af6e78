//! Sums, statistics and lists over a window frame that moves.
//!
//! Not every value can be subtracted when it leaves: a float leaves its rounding behind, NaN and
//! infinity stay, and so do the digits after the point of a `numeric`. Then the frame is
//! recomputed, as PostgreSQL does it.

use std::collections::{BTreeMap, VecDeque};

use datafusion::arrow::array::{Array, ArrayRef};
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::Accumulator;
use quorate_functions::cast::number;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::{FormatSettings, PgType};

use super::statistics;
use crate::error::{OrDf as _, to_datafusion};

/// Makes an aggregate without rows, by its name, the types of its values and result, and its style.
pub type Empty = fn(&'static str, PgType, PgType, FormatSettings) -> Box<dyn Accumulator>;

/// An aggregate and the rows of its frame.
#[derive(Debug)]
pub struct Moving {
    name: &'static str,
    ty: PgType,
    ret: PgType,
    style: FormatSettings,
    empty: Empty,
    /// Whether the aggregate lists its values, so that none can be retracted.
    lists: bool,
    /// The arguments in the order they came, a batch each.
    frame: VecDeque<Vec<ArrayRef>>,
    /// How many finite numerics of each scale the frame has.
    scales: BTreeMap<u16, usize>,
    /// The aggregate of the frame; `None` when it must be recomputed.
    total: Option<Box<dyn Accumulator>>,
}

impl Moving {
    /// `None` for another aggregate, or values that can always be subtracted.
    pub fn of(
        name: &'static str,
        ty: PgType,
        ret: PgType,
        style: FormatSettings,
        empty: Empty,
    ) -> Option<Self> {
        let lists = name == "string_agg" || super::lists::is_one(name);
        let adds = matches!(name, "sum" | "avg") || statistics::is_statistic(name);
        let stays = matches!(ty, PgType::Float4 | PgType::Float8 | PgType::Numeric(None));
        let (frame, scales) = (VecDeque::new(), BTreeMap::new());
        (lists || adds && stays).then_some(Self {
            name,
            ty,
            ret,
            style,
            empty,
            lists,
            frame,
            scales,
            total: None,
        })
    }

    /// The scale of each value that is not NULL; `None` for a float, NaN or infinity.
    fn scales_of(&self, values: &ArrayRef) -> SqlResult<Vec<Option<u16>>> {
        let scale = |row| match self.ty {
            PgType::Numeric(_) => {
                Ok(number(&Datum::of_cell(values.as_ref(), row)?, self.ty)?.scale())
            }
            _ => Ok(None),
        };
        (0..values.len()).filter(|row| values.is_valid(*row)).map(scale).collect()
    }

    fn drop_first(&mut self, mut rows: usize) {
        while let Some(first) = self.frame.front_mut() {
            let length = first[0].len();
            if length > rows {
                first.iter_mut().for_each(|values| *values = values.slice(rows, length - rows));
                return;
            }
            rows -= length;
            self.frame.pop_front();
        }
    }
}

impl Accumulator for Moving {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        for scale in self.scales_of(&values[0]).or_df()?.into_iter().flatten() {
            *self.scales.entry(scale).or_default() += 1;
        }
        self.frame.push_back(values.to_vec());
        // With the rows that are about to leave, a sum may overflow that does not without them.
        self.total.take_if(|total| total.update_batch(values).is_err());
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.drop_first(values[0].len());
        self.total.take_if(|_| self.lists);
        for scale in self.scales_of(&values[0]).or_df()? {
            let leaves_no_trace = scale.is_some_and(|scale| {
                self.scales.entry(scale).and_modify(|count| *count -= 1);
                self.scales.range(scale..).any(|(_, count)| *count > 0)
            });
            self.total.take_if(|_| !leaves_no_trace);
        }
        match &mut self.total {
            Some(total) if total.supports_retract_batch() => total.retract_batch(values),
            _ => Ok(()),
        }
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        if let Some(total) = &mut self.total {
            return total.evaluate();
        }
        let mut total = (self.empty)(self.name, self.ty, self.ret, self.style);
        self.frame.iter().try_for_each(|values| total.update_batch(values))?;
        self.total.insert(total).evaluate()
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.frame.len() * size_of::<Vec<ArrayRef>>()
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        Err(to_datafusion(SqlError::internal("a window is not computed in parts")))
    }

    fn merge_batch(&mut self, _states: &[ArrayRef]) -> DfResult<()> {
        Err(to_datafusion(SqlError::internal("a window is not computed in parts")))
    }
}
