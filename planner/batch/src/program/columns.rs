//! The blocks of the column cache as Arrow arrays, and how a program reads them.

use std::any::Any;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _};
use datafusion::arrow::compute::concat;
use datafusion::arrow::datatypes::DataType;
use quorate_catalog::row::{Decoding, TableDecoder};
use quorate_proto::programs::{ColumnDecoder, ColumnReader, Columns, Piece};
use quorate_types::error::{SqlError, SqlResult};

use super::bounds::{Bounds, Comparison};
use super::{KeyFilter, QueryRun};
use crate::values;

/// The memory of a column besides its array: its layout and its bounds.
const COLUMN_BYTES: usize = 512;

#[derive(Debug)]
struct Arrays {
    decoding: Arc<Decoding>,
    arrays: Vec<ArrayRef>,
    /// For each array, from the first filter on that asks.
    bounds: Vec<OnceLock<Option<Bounds>>>,
    bytes: usize,
}

/// An array without memory that its values do not need.
pub(super) fn compact(mut array: ArrayRef) -> ArrayRef {
    match array.data_type() {
        DataType::Utf8View => Arc::new(array.as_string_view().gc()),
        DataType::BinaryView => Arc::new(array.as_binary_view().gc()),
        _ => {
            array.shrink_to_fit();
            array
        }
    }
}

impl Arrays {
    fn shared(decoding: &Arc<Decoding>, arrays: Vec<ArrayRef>) -> Arc<dyn Columns> {
        let arrays = Vec::from_iter(arrays.into_iter().map(compact));
        let bytes = arrays.iter().map(|array| array.get_array_memory_size() + COLUMN_BYTES).sum();
        let bounds = arrays.iter().map(|_| OnceLock::new()).collect();
        Arc::new(Self { decoding: Arc::clone(decoding), arrays, bounds, bytes })
    }

    fn of(columns: &dyn Columns) -> Option<&Self> {
        (columns as &dyn Any).downcast_ref()
    }

    fn bounds(&self, place: usize) -> Option<&Bounds> {
        self.bounds[place].get_or_init(|| Bounds::of(&self.arrays[place])).as_ref()
    }
}

impl Columns for Arrays {
    fn bytes(&self) -> usize {
        self.bytes
    }

    fn decoder(&self) -> Option<Box<dyn ColumnDecoder>> {
        Decoder::boxed(Arc::clone(&self.decoding))
    }

    fn merged(&self, new: &dyn Columns, pieces: &[Piece]) -> Option<Arc<dyn Columns>> {
        let merge = |(old, new): (&ArrayRef, &ArrayRef)| {
            let slice = |Piece { is_new, rows }: &Piece| {
                if *is_new { new } else { old }.slice(rows.start, rows.len())
            };
            // There may be no piece.
            let slices = Vec::from_iter(pieces.iter().map(slice).chain([new.slice(0, 0)]));
            concat(&Vec::from_iter(slices.iter().map(AsRef::as_ref))).ok()
        };
        let arrays = self.arrays.iter().zip(&Self::of(new)?.arrays).map(merge);
        Some(Self::shared(&self.decoding, arrays.collect::<Option<_>>()?))
    }

    fn equals(&self, rows: Range<usize>, other: &dyn Columns) -> bool {
        let slices = self.arrays.iter().map(|array| array.slice(rows.start, rows.len()));
        Self::of(other).is_some_and(|other| Vec::from_iter(slices) == other.arrays)
    }
}

struct Decoder(TableDecoder);

impl Decoder {
    fn boxed(decoding: Arc<Decoding>) -> Option<Box<dyn ColumnDecoder>> {
        Some(Box::new(Self(TableDecoder::new(decoding, 0).ok()?)))
    }
}

impl ColumnDecoder for Decoder {
    fn row(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        self.0.append(key, value).ok()
    }

    fn finish(mut self: Box<Self>) -> Option<Arc<dyn Columns>> {
        let (_, arrays, _) = self.0.finish().ok()?.into_parts();
        Some(Arrays::shared(self.0.decoding(), arrays))
    }
}

impl QueryRun {
    /// The arrays, and the place among them of each column that the program reads.
    fn find<'a>(&self, columns: &'a dyn Columns) -> Option<(&'a Arrays, Vec<usize>)> {
        let arrays = Arrays::of(columns)?;
        Some((arrays, self.decoder.decoding().layout().places_in(arrays.decoding.layout())?))
    }

    fn read_arrays(&mut self, columns: &dyn Columns, rows: Range<usize>) -> SqlResult<bool> {
        let (cached, places) =
            self.find(columns).ok_or_else(|| SqlError::internal("a column is not cached"))?;
        let bounds = |column: usize| places.get(column).and_then(|place| cached.bounds(*place));
        let rules_out = |comparison: &Comparison<'_>| {
            bounds(comparison.column).is_some_and(|bounds| comparison.rules_out(bounds))
        };
        let joins_nothing = |(column, keys): &(usize, KeyFilter)| {
            bounds(*column).is_some_and(|bounds| bounds.exclude(keys))
        };
        let (comparisons, is_safe) = Comparison::all_in(&self.filter);
        if comparisons.iter().any(rules_out)
            || is_safe && self.key_filters.iter().any(joins_nothing)
        {
            return Ok(true);
        }
        self.flush()?;
        let slices = places.iter().map(|place| cached.arrays[*place].slice(rows.start, rows.len()));
        let batch = values::batch(self.decoder.schema(), slices.collect(), rows.len())?;
        self.keep_matching(&batch).map(|()| false)
    }
}

impl ColumnReader for QueryRun {
    fn can_read(&self, columns: &dyn Columns) -> bool {
        self.find(columns).is_some()
    }

    fn decoder(&self, besides: Option<&dyn Columns>) -> Option<Box<dyn ColumnDecoder>> {
        let besides = besides.and_then(Arrays::of).map(|arrays| arrays.decoding.layout());
        Decoder::boxed(Arc::new(Decoding::new(self.decoder.decoding().layout().widened(besides))))
    }

    fn read(&mut self, columns: &dyn Columns, rows: Range<usize>) -> Result<bool, String> {
        self.read_arrays(columns, rows).map_err(|error| error.to_string())
    }
}
