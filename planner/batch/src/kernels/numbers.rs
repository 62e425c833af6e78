//! [`Numbers`]: a column of integers, decimals, dates or timestamps as scaled integers.

use std::cmp::Ordering;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array as _, ArrayRef, AsArray as _, BooleanArray, LargeBinaryBuilder, PrimitiveArray,
};
use datafusion::arrow::buffer::{BooleanBuffer, NullBuffer};
use datafusion::arrow::datatypes::{
    ArrowPrimitiveType, DataType, Date32Type, Decimal128Type, Int16Type, Int32Type, Int64Type,
    TimestampMicrosecondType,
};
use quorate_types::PgType;
use quorate_types::numeric::{Numeric, small_from_bytes};

/// The digits that a value has at most. This keeps the mantissa of NaN out.
const DIGITS_MAX: u32 = 38;

/// Finite values with one scale. The value of a NULL means nothing.
#[derive(Debug, Clone)]
pub(super) struct Numbers {
    values: Vec<i128>,
    nulls: Option<NullBuffer>,
    /// The digits after the point, which a `numeric` also shows.
    pub scale: u32,
}

/// A product, which is quick for factors of 64 bits.
#[inline]
pub(super) fn product(a: i128, b: i128) -> Option<i128> {
    match (i64::try_from(a), i64::try_from(b)) {
        (Ok(a), Ok(b)) => Some(i128::from(a) * i128::from(b)),
        _ => a.checked_mul(b),
    }
}

impl Numbers {
    /// The values of an array of a type. `None` if one is not finite, or their scales differ.
    pub fn of(array: &ArrayRef, ty: PgType) -> Option<Self> {
        fn all<T: ArrowPrimitiveType<Native: Into<i128>>>(array: &ArrayRef) -> Option<Vec<i128>> {
            Some(
                array
                    .as_primitive_opt::<T>()?
                    .values()
                    .iter()
                    .map(|value| (*value).into())
                    .collect(),
            )
        }
        let (values, scale) = match array.data_type() {
            DataType::Int16 => (all::<Int16Type>(array)?, 0),
            DataType::Int32 => (all::<Int32Type>(array)?, 0),
            DataType::Int64 => (all::<Int64Type>(array)?, 0),
            DataType::Date32 => (all::<Date32Type>(array)?, 0),
            DataType::Timestamp(..) => (all::<TimestampMicrosecondType>(array)?, 0),
            DataType::Decimal128(_, scale) => {
                (all::<Decimal128Type>(array)?, u32::try_from(*scale).ok()?)
            }
            DataType::LargeBinary => Self::of_unlimited(array)?,
            _ => return None,
        };
        Self { values, nulls: array.nulls().cloned(), scale }.fitted(ty)
    }

    fn of_unlimited(array: &ArrayRef) -> Option<(Vec<i128>, u32)> {
        let mut shared = None;
        let mut mantissa = |bytes| {
            let (mantissa, scale) = small_from_bytes(bytes)?;
            (*shared.get_or_insert(scale) == scale).then_some(mantissa)
        };
        let values =
            array.as_binary::<i64>().iter().map(|bytes| bytes.map_or(Some(0), &mut mantissa));
        Some((values.collect::<Option<_>>()?, shared.unwrap_or(0).into()))
    }

    /// The values, or so many copies of the only one.
    pub fn repeated(self, rows: usize) -> Self {
        if self.values.len() == rows {
            return self;
        }
        let nulls = (!self.is_valid(0)).then(|| NullBuffer::new_null(rows));
        Self { values: vec![self.values[0]; rows], nulls, ..self }
    }

    #[inline]
    fn is_valid(&self, row: usize) -> bool {
        self.nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row))
    }

    pub fn has_values(&self) -> bool {
        self.nulls.as_ref().is_none_or(|nulls| nulls.null_count() < nulls.len())
    }

    pub fn are_null(&self) -> BooleanArray {
        BooleanBuffer::collect_bool(self.values.len(), |row| !self.is_valid(row)).into()
    }

    /// Changes each value, given its row. `None` if that fails for one that is not NULL.
    #[inline]
    fn changed(mut self, change: impl Fn(i128, usize) -> Option<i128>) -> Option<Self> {
        for (row, value) in self.values.iter_mut().enumerate() {
            match change(*value, row) {
                Some(changed) => *value = changed,
                None if self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) => *value = 0,
                None => return None,
            }
        }
        Some(self)
    }

    #[inline]
    pub fn map(self, change: impl Fn(i128) -> Option<i128>) -> Option<Self> {
        self.changed(|value, _| change(value))
    }

    /// Combines the mantissas of each row. The result keeps this scale.
    #[inline]
    pub fn zip(
        mut self,
        other: &Self,
        combine: impl Fn(i128, i128) -> Option<i128>,
    ) -> Option<Self> {
        self.nulls = NullBuffer::union(self.nulls.as_ref(), other.nulls.as_ref());
        self.changed(|value, row| combine(value, other.values[row]))
    }

    /// The same values with at least as many digits after the point.
    pub fn rescaled(self, scale: u32) -> Option<Self> {
        match scale.checked_sub(self.scale)? {
            0 => Some(self),
            more => {
                let factor = 10_i128.checked_pow(more)?;
                Self { scale, ..self }.map(|value| product(value, factor))
            }
        }
    }

    /// Two columns with the greater of their scales.
    pub fn aligned(self, other: Self) -> Option<[Self; 2]> {
        let scale = self.scale.max(other.scale);
        Some([self.rescaled(scale)?, other.rescaled(scale)?])
    }

    /// The values as those of a type, unless one would be rounded, out of range or infinite.
    pub fn fitted(self, ty: PgType) -> Option<Self> {
        use quorate_types::datetime::{check_date, check_timestamp};
        let within = |numbers: Self, least: i128, greatest: i128| {
            numbers.map(|value| (least..=greatest).contains(&value).then_some(value))
        };
        let most = |digits: u32| 10_i128.pow(digits.min(DIGITS_MAX)) - 1;
        match ty {
            PgType::Numeric(None) if self.scale <= DIGITS_MAX => {
                within(self, -most(DIGITS_MAX), most(DIGITS_MAX))
            }
            PgType::Numeric(Some((digits, scale))) => {
                let most = most(digits.into());
                within(self.rescaled(u32::try_from(scale).ok()?)?, -most, most)
            }
            _ if self.scale > 0 => None,
            PgType::Int2 => within(self, i16::MIN.into(), i16::MAX.into()),
            PgType::Int4 => within(self, i32::MIN.into(), i32::MAX.into()),
            PgType::Int8 => within(self, i64::MIN.into(), i64::MAX.into()),
            PgType::Date => self.map(|days| check_date(days.try_into().ok()?).ok().map(Into::into)),
            PgType::Timestamp | PgType::TimestampTz => {
                self.map(|micros| check_timestamp(micros.try_into().ok()?).ok().map(Into::into))
            }
            _ => None,
        }
    }

    /// Whether the order of the two values of each row is one that is wanted.
    pub fn compare(
        self,
        other: Self,
        is_wanted: impl Fn(Ordering) -> bool,
    ) -> Option<BooleanArray> {
        let [a, b] = self.aligned(other)?;
        let wanted = [Ordering::Less, Ordering::Equal, Ordering::Greater].map(is_wanted);
        let holds = |row: usize| wanted[(a.values[row].cmp(&b.values[row]) as isize + 1) as usize];
        let nulls = NullBuffer::union(a.nulls.as_ref(), b.nulls.as_ref());
        Some(BooleanArray::new(BooleanBuffer::collect_bool(a.values.len(), holds), nulls))
    }

    /// These values where a row is chosen, and else the others. `None` if their scales differ.
    pub fn or_else(self, is_chosen: &BooleanBuffer, otherwise: &Self) -> Option<Self> {
        let scale = match (self.has_values(), otherwise.has_values()) {
            (true, true) if self.scale != otherwise.scale => return None,
            (true, _) => self.scale,
            (false, _) => otherwise.scale,
        };
        let source = |row| if is_chosen.value(row) { &self } else { otherwise };
        let rows = self.values.len();
        let values = (0..rows).map(|row| source(row).values[row]).collect();
        let valid = || BooleanBuffer::collect_bool(rows, |row| source(row).is_valid(row)).into();
        let nulls = (self.nulls.is_some() || otherwise.nulls.is_some()).then(valid);
        Some(Self { values, nulls, scale })
    }

    /// An array of a type to which the values are [fitted](Self::fitted).
    pub fn into_array(self, ty: PgType) -> Option<ArrayRef> {
        fn array<T: ArrowPrimitiveType>(
            Numbers { values, nulls, .. }: Numbers,
            ty: DataType,
            narrow: impl Fn(i128) -> T::Native,
        ) -> ArrayRef {
            let values = Vec::from_iter(values.into_iter().map(narrow));
            Arc::new(PrimitiveArray::<T>::new(values.into(), nulls).with_data_type(ty))
        }
        Some(match ty.arrow() {
            ty @ DataType::Int16 => array::<Int16Type>(self, ty, |value| value as i16),
            ty @ DataType::Int32 => array::<Int32Type>(self, ty, |value| value as i32),
            ty @ DataType::Int64 => array::<Int64Type>(self, ty, |value| value as i64),
            ty @ DataType::Date32 => array::<Date32Type>(self, ty, |value| value as i32),
            ty @ DataType::Timestamp(..) => {
                array::<TimestampMicrosecondType>(self, ty, |value| value as i64)
            }
            ty @ DataType::Decimal128(..) => array::<Decimal128Type>(self, ty, |value| value),
            DataType::LargeBinary => self.into_unlimited()?,
            _ => return None,
        })
    }

    /// The values as [addends](crate::aggregates::addends).
    pub fn into_addends(self) -> Option<ArrayRef> {
        crate::aggregates::addends::array(&self.values, self.scale.try_into().ok()?, self.nulls)
    }

    fn into_unlimited(self) -> Option<ArrayRef> {
        let (scale, mut bytes) = (i8::try_from(self.scale).ok()?, Vec::new());
        let mut builder = LargeBinaryBuilder::with_capacity(self.values.len(), 0);
        for (row, value) in self.values.iter().enumerate() {
            if self.is_valid(row) {
                bytes.clear();
                Numeric::of_decimal(*value, scale).write_bytes(&mut bytes);
                builder.append_value(&bytes);
            } else {
                builder.append_null();
            }
        }
        Some(Arc::new(builder.finish()))
    }
}
