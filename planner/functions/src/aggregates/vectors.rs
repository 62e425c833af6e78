//! `sum` and `avg` of vectors.

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::simple::vector::{Precision, numbers};

use super::Accumulator;
use crate::extensions::vector::computed;

/// As in pgvector, a sum is rounded to its type after each row, and that of an average is not.
#[derive(Debug)]
pub(super) struct VectorSum {
    precision: Precision,
    is_average: bool,
    sums: Vec<f64>,
    count: u64,
}

impl VectorSum {
    pub(super) fn new(precision: Precision, is_average: bool) -> Self {
        Self { precision, is_average, sums: Vec::new(), count: 0 }
    }
}

impl Accumulator for VectorSum {
    fn add(&mut self, args: &[Datum<'_>]) -> SqlResult<()> {
        let vector = self.precision.widened(args[0].bytes()?);
        let [expected, found] = [self.sums.len(), numbers(&vector).len()];
        self.count += 1;
        if self.count == 1 {
            self.sums.extend(numbers(&vector).map(f64::from));
            return Ok(());
        } else if expected != found {
            let message = format!("expected {expected} dimensions, not {found}");
            return Err(SqlError::new(SqlState::DATA_EXCEPTION, message));
        }
        for (sum, number) in self.sums.iter_mut().zip(numbers(&vector)) {
            *sum = match self.is_average {
                true => *sum + f64::from(number),
                false => self.precision.round(*sum as f32 + number).into(),
            };
        }
        Ok(())
    }

    fn result(&self) -> SqlResult<Datum<'static>> {
        if self.count == 0 {
            return Ok(Datum::Null);
        }
        let divisor = if self.is_average { self.count as f64 } else { 1.0 };
        computed(
            self.precision,
            &Vec::from_iter(self.sums.iter().map(|sum| (sum / divisor) as f32)),
        )
    }

    fn bytes(&self) -> usize {
        size_of_val(&self.sums[..])
    }
}
