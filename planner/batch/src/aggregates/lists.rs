//! `array_agg`, `json_agg` and `jsonb_agg`: all values of a group, NULL included.

use std::collections::HashSet;

use datafusion::arrow::array::ArrayRef;
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::Accumulator;
use quorate_functions::cast::of_string;
use quorate_functions::json::{self, values as json_values};
use quorate_types::array::{PgArray, element_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::{Datum, encode_part, owned};
use quorate_types::value::{value_bytes, value_from};
use quorate_types::{FormatSettings, PgType, Simple, style};

use super::sort_key;
use crate::error::{OrDf as _, OrSql as _};
use crate::scalar::Scalar as _;

/// Whether an aggregate is one of this module's.
pub fn is_one(name: &str) -> bool {
    matches!(name, "array_agg" | "json_agg" | "jsonb_agg")
}

/// A value in the bytes of a row, with what it is sorted by.
type Item = (Vec<u8>, Option<Vec<u8>>);

/// The values so far. They are put in the order asked for at the end.
#[derive(Debug)]
pub struct Listed {
    ty: PgType,
    ret: PgType,
    distinct: bool,
    /// For each sort key: whether `DESC`, and whether NULLs come first.
    order: Vec<(bool, bool)>,
    items: Vec<Item>,
    /// With `DISTINCT`: the comparison keys of the values seen so far.
    seen: HashSet<Vec<u8>>,
    /// How values look in JSON.
    style: FormatSettings,
}

impl Listed {
    /// An empty accumulator for values of type `ty`.
    pub fn new(
        ty: PgType,
        ret: PgType,
        distinct: bool,
        order: Vec<(bool, bool)>,
        style: FormatSettings,
    ) -> Self {
        Self { ty, ret, distinct, order, items: Vec::new(), seen: HashSet::new(), style }
    }

    fn is_new(&mut self, value: &Datum<'_>) -> SqlResult<bool> {
        let mut key = Vec::new();
        Ok(!self.distinct
            || encode_part(value, self.ty, &mut key).map(|()| self.seen.insert(key))?)
    }

    fn update(&mut self, values: &[ArrayRef]) -> SqlResult<()> {
        for row in 0..values[0].len() {
            let value = match values[0].data_type() {
                datafusion::arrow::datatypes::DataType::Null => Datum::Null,
                _ => Datum::of_cell(values[0].as_ref(), row)?,
            };
            let bytes = match &value {
                Datum::Null => None,
                value => {
                    let mut bytes = Vec::new();
                    value_bytes(value, self.ty, &mut bytes)?;
                    Some(bytes)
                }
            };
            if !self.is_new(&value)? {
                continue;
            }
            let key = match self.distinct && self.order.is_empty() {
                // PostgreSQL sorts to find what is distinct.
                true => PgArray::of(vec![owned(value)]).key(self.ty)?,
                false => sort_key(&self.order, values.get(1..).unwrap_or_default(), row)?,
            };
            self.items.push((key, bytes));
        }
        Ok(())
    }

    fn list(&mut self) -> SqlResult<ScalarValue> {
        if self.items.is_empty() {
            return ScalarValue::try_from(&self.ret.arrow()).or_sql();
        }
        self.items.sort_by(|a, b| a.0.cmp(&b.0));
        let value = |(_, bytes): &Item| match bytes {
            Some(bytes) => value_from(bytes, self.ty).map(owned),
            None => Ok(Datum::Null),
        };
        let values = self.items.iter().map(value).collect::<SqlResult<Vec<_>>>()?;
        if let Some(element) = element_of(self.ret) {
            let all = if element_of(self.ty).is_some() {
                stacked(&values, element)?
            } else {
                PgArray::of(values)
            };
            return all.datum(element)?.to_scalar(self.ret);
        }
        let mut text = String::from("[");
        for (i, value) in values.iter().enumerate() {
            let value = json_values::to_json(value, self.ty)?;
            let line = value.strip_prefix(json::OWN_LINE);
            if i > 0 {
                let own = line.is_some()
                    || value != "null"
                        && matches!(self.ty, PgType::Array(_) | PgType::Simple(Simple::Row(_)));
                text.push_str(if own { ", \n " } else { ", " });
            }
            text.push_str(line.unwrap_or(&value));
        }
        text.push(']');
        let text = match self.ret {
            PgType::Jsonb => quorate_types::json::to_jsonb(&text)?,
            _ => text,
        };
        of_string(text).to_scalar(self.ret)
    }
}

impl Accumulator for Listed {
    fn update_batch(&mut self, values: &[ArrayRef]) -> DfResult<()> {
        self.update(values).or_df()
    }

    fn evaluate(&mut self) -> DfResult<ScalarValue> {
        style::with(self.style, || self.list()).or_df()
    }

    fn size(&self) -> usize {
        let item = |(key, value): &Item| key.len() + value.as_ref().map_or(0, Vec::len) + 48;
        size_of::<Self>() + self.items.iter().map(item).sum::<usize>()
    }

    fn state(&mut self) -> DfResult<Vec<ScalarValue>> {
        let bytes = serde_json::to_vec(&self.items)
            .map_err(|error| SqlError::internal(format!("parts of a list: {error}")))
            .or_df()?;
        Ok(vec![ScalarValue::LargeBinary(Some(bytes))])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> DfResult<()> {
        for row in 0..states[0].len() {
            let Datum::Bytes(bytes) = Datum::of_cell(states[0].as_ref(), row).or_df()? else {
                continue;
            };
            let items: Vec<Item> = serde_json::from_slice(&bytes)
                .map_err(|error| SqlError::internal(format!("parts of a list: {error}")))
                .or_df()?;
            for item in items {
                let value = item
                    .1
                    .as_ref()
                    .map_or(Ok(Datum::Null), |own| value_from(own, self.ty))
                    .or_df()?;
                if self.is_new(&value).or_df()? {
                    self.items.push(item);
                }
            }
        }
        Ok(())
    }
}

/// Arrays of one shape as an array with one more dimension.
fn stacked(arrays: &[Datum<'_>], element: PgType) -> SqlResult<PgArray> {
    let refused = |state, which| Err(SqlError::new(state, format!("cannot accumulate {which}")));
    let mut all = PgArray { dimensions: vec![(arrays.len() as i32, 1)], items: Vec::new() };
    for array in arrays {
        let Datum::Bytes(bytes) = array else {
            return refused(SqlState::NULL_VALUE_NOT_ALLOWED, "null arrays");
        };
        let array = PgArray::from_bytes(bytes, element)?;
        if all.items.is_empty() {
            all.dimensions.extend(&array.dimensions);
        }
        if array.items.is_empty() || all.dimensions[1..] != array.dimensions {
            return refused(
                SqlState::ARRAY_SUBSCRIPT_ERROR,
                "empty arrays, or of other dimensions",
            );
        }
        all.items.extend(array.items);
    }
    Ok(all)
}
