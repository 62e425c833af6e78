//! The values of rows and events in temporary files (rule B3).

use bytes::{Buf as _, BufMut as _, Bytes};
use quorate_types::datetime::Interval;
use quorate_types::keyenc::Datum;

/// The memory of waiting rows or events, beyond which the later ones go to disk.
pub(crate) const MEMORY_BYTES: usize = 4 << 20;

const NULL: u8 = 0;
const BOOL: u8 = 1;
const INT: u8 = 2;
const FLOAT4: u8 = 3;
const FLOAT8: u8 = 4;
const DECIMAL: u8 = 5;
const BYTES: u8 = 6;
const INTERVAL: u8 = 7;

pub(crate) fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    out.put_u64(bytes.len() as u64);
    out.put_slice(bytes);
}

pub(crate) fn take_bytes(record: &mut Bytes) -> Vec<u8> {
    let length = record.get_u64() as usize;
    record.split_to(length).to_vec()
}

/// Appends the number of some values, and then each after a byte for its kind.
pub(crate) fn put_values<'v>(
    values: impl ExactSizeIterator<Item = &'v Datum<'static>>,
    out: &mut Vec<u8>,
) {
    out.put_u32(values.len() as u32);
    for value in values {
        let mut put = |kind, bytes: &[u8]| {
            out.put_u8(kind);
            out.put_slice(bytes);
        };
        match value {
            Datum::Null => put(NULL, &[]),
            Datum::Bool(value) => put(BOOL, &[u8::from(*value)]),
            Datum::Int(value) => put(INT, &value.to_be_bytes()),
            Datum::Float4(value) => put(FLOAT4, &value.to_be_bytes()),
            Datum::Float8(value) => put(FLOAT8, &value.to_be_bytes()),
            Datum::Decimal(value) => put(DECIMAL, &value.to_be_bytes()),
            Datum::Bytes(value) => {
                put(BYTES, &[]);
                put_bytes(value, out);
            }
            Datum::Interval(Interval { months, days, micros }) => {
                put(INTERVAL, &months.to_be_bytes());
                out.put_i32(*days);
                out.put_i64(*micros);
            }
        }
    }
}

/// Reads what [`put_values`] has written. The files have checksums, so it is as it was written.
pub(crate) fn take_values(record: &mut Bytes) -> Vec<Datum<'static>> {
    let count = record.get_u32();
    let value = |_| match record.get_u8() {
        BOOL => Datum::Bool(record.get_u8() != 0),
        INT => Datum::Int(record.get_i64()),
        FLOAT4 => Datum::Float4(record.get_f32()),
        FLOAT8 => Datum::Float8(record.get_f64()),
        DECIMAL => Datum::Decimal(record.get_i128()),
        BYTES => take_bytes(record).into(),
        INTERVAL => {
            let months = record.get_i32();
            let days = record.get_i32();
            Datum::Interval(Interval { months, days, micros: record.get_i64() })
        }
        _ => Datum::Null,
    };
    (0..count).map(value).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_value_is_read_as_it_was_written() {
        let interval = Datum::Interval(Interval { months: -1, days: 2, micros: i64::MIN });
        let mut values = vec![Datum::Null, Datum::Bool(true), Datum::Int(-7), interval];
        values.extend([Datum::Float4(0.5), Datum::Float8(-1e300), Datum::Decimal(i128::MIN)]);
        values.extend([vec![], vec![0, 255]].map(Datum::from));
        let mut out = Vec::new();
        put_values(values.iter(), &mut out);
        put_values([].iter(), &mut out);
        let mut record = Bytes::from(out);
        assert_eq!([take_values(&mut record), take_values(&mut record)], [values, vec![]]);
        assert!(record.is_empty());
    }
}
