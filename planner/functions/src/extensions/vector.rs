//! Functions and operators of pgvector. As there, sums of products are `real` numbers.

use std::borrow::Cow;

use quorate_types::PgType;
use quorate_types::array::PgArray;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::simple::bits::digit;
use quorate_types::simple::vector::{Precision, numbers};
use quorate_vectors::Metric;

use crate::call::Call;
use crate::registry::Registry;

pub(super) fn define(all: &mut Registry) {
    for (ty, norm_name) in [("vector", "vector_norm"), ("halfvec", "l2_norm")] {
        let functions = "l2_distance|l1_distance|inner_product|cosine_distance";
        let operators = "pg_ts_phrase|pg_negative_product|pg_cosine|pg_taxicab";
        let distances = format!("{functions}|{operators}|{ty}_negative_inner_product");
        all.add(format!("{distances}({ty}, {ty}) float8"), distance);
        all.add(format!("{ty}_l2_squared_distance({ty}, {ty}) float8"), |call, v| {
            let [a, b] = pair(call, v)?;
            let squares = numbers(&a).zip(numbers(&b)).map(|(a, b)| (a - b) * (a - b));
            Ok(Datum::Float8(squares.sum::<f32>().into()))
        });
        let arithmetic = format!("pg_add|pg_sub|pg_mul|{ty}_add|{ty}_sub|{ty}_mul");
        all.add(format!("{arithmetic}({ty}, {ty}) {ty}"), combine);
        all.add(format!("pg_concat|{ty}_concat({ty}, {ty}) {ty}"), |call, v| {
            packed(call, &[unpacked(call, &v[0])?, unpacked(call, &v[1])?].concat())
        });
        all.add(format!("vector_dims({ty}) int4"), |call, v| {
            Ok(Datum::Int(precision_of(call).dimensions(v[0].bytes()?) as i64))
        });
        all.add(format!("{norm_name}({ty}) float8"), |call, v| {
            Ok(Datum::Float8(norm(&unpacked(call, &v[0])?)))
        });
        all.add(format!("l2_normalize({ty}) {ty}"), |call, v| {
            let vector = unpacked(call, &v[0])?;
            let norm = norm(&vector);
            let scaled = |x| if norm > 0.0 { (f64::from(x) / norm) as f32 } else { 0.0 };
            packed(call, &Vec::from_iter(vector.into_iter().map(scaled)))
        });
        all.add(format!("subvector({ty}, int4, int4) {ty}"), |call, v| {
            let places = v[1].int()?..v[1].int()? + v[2].int()?;
            let wanted = (1..).zip(unpacked(call, &v[0])?).filter(|(at, _)| places.contains(at));
            packed(call, &Vec::from_iter(wanted.map(|(_, number)| number)))
        });
        all.add(format!("binary_quantize({ty}) bit"), |call, v| {
            let signs = unpacked(call, &v[0])?.into_iter().map(|number| digit(number > 0.0));
            Ok(Vec::from_iter(signs).into())
        });
    }
    all.add("hamming_distance|pg_hamming(bit, bit) float8", |_, v| {
        let [both, either] = common_bits(v)?;
        Ok(Datum::Float8(either - both))
    });
    all.add("jaccard_distance|pg_jaccard(bit, bit) float8", |_, v| {
        let [both, either] = common_bits(v)?;
        Ok(Datum::Float8(if both == 0.0 { 1.0 } else { 1.0 - both / either }))
    });
}

fn precision_of(call: &Call<'_>) -> Precision {
    Precision::of(call.types[0]).unwrap_or(Precision::Single)
}

fn unpacked(call: &Call<'_>, value: &Datum<'_>) -> SqlResult<Vec<f32>> {
    Ok(precision_of(call).unpack(value.bytes()?))
}

fn packed(call: &Call<'_>, numbers: &[f32]) -> SqlResult<Datum<'static>> {
    Ok(precision_of(call).pack(numbers)?.into())
}

fn norm(numbers: &[f32]) -> f64 {
    numbers.iter().map(|x| f64::from(*x).powi(2)).sum::<f64>().sqrt()
}

/// The two arguments as stored values of `vector`, with equal lengths.
fn pair<'v>(call: &Call<'_>, v: &'v [Datum<'_>]) -> SqlResult<[Cow<'v, [u8]>; 2]> {
    let precision = precision_of(call);
    let both = [v[0].bytes()?, v[1].bytes()?];
    if both[0].len() != both[1].len() {
        let [a, b] = both.map(|bytes| precision.dimensions(bytes));
        let message = format!("different {} dimensions {a} and {b}", precision.name());
        return Err(SqlError::new(SqlState::DATA_EXCEPTION, message));
    }
    Ok(both.map(|bytes| precision.widened(bytes)))
}

/// How many bits are set in both of two strings, and in either.
fn common_bits(v: &[Datum<'_>]) -> SqlResult<[f64; 2]> {
    let [a, b] = [v[0].bytes()?, v[1].bytes()?];
    if a.len() != b.len() {
        let message = format!("different bit lengths {} and {}", a.len(), b.len());
        return Err(SqlError::new(SqlState::DATA_EXCEPTION, message));
    }
    let count = |join: fn(u8, u8) -> u8| {
        a.iter().zip(b).filter(|(a, b)| join(**a, **b) == digit(true)).count() as f64
    };
    Ok([count(|a, b| a & b), count(|a, b| a | b)])
}

/// The metric of an operator, by the name of its function.
pub fn metric_of_operator(name: &str) -> Option<Metric> {
    Some(match name {
        "pg_ts_phrase" => Metric::L2,
        "pg_negative_product" => Metric::InnerProduct,
        "pg_cosine" => Metric::Cosine,
        "pg_taxicab" => Metric::L1,
        _ => return None,
    })
}

/// The metric that a function or an operator on two vectors returns, if it returns one.
pub fn metric_of(name: &str) -> Option<Metric> {
    match name {
        "l2_distance" => Some(Metric::L2),
        "cosine_distance" => Some(Metric::Cosine),
        "l1_distance" => Some(Metric::L1),
        operator => metric_of_operator(operator),
    }
}

fn distance(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let [a, b] = pair(call, v)?;
    let distance = metric_of(call.name).unwrap_or(Metric::InnerProduct).distance(&a, &b);
    Ok(Datum::Float8(if call.name == "inner_product" { -distance } else { distance }))
}

/// The SHA-256 of some bytes, in hexadecimal.
pub fn digest(bytes: &[u8]) -> String {
    hex::encode(ring::digest::digest(&ring::digest::SHA256, bytes))
}

/// The stored result of arithmetic.
pub(crate) fn computed(precision: Precision, numbers: &[f32]) -> SqlResult<Datum<'static>> {
    let overflow =
        |_| SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow");
    Ok(precision.pack(numbers).map_err(overflow)?.into())
}

fn combine(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let [a, b] = pair(call, v)?;
    let operation: fn((f32, f32)) -> f32 = match call.name.rsplit('_').next() {
        Some("add") => |(a, b)| a + b,
        Some("sub") => |(a, b)| a - b,
        _ => |(a, b)| a * b,
    };
    computed(precision_of(call), &Vec::from_iter(numbers(&a).zip(numbers(&b)).map(operation)))
}

/// The numbers of an array that is to become a vector.
pub(crate) fn of_array(array: &Datum<'_>, element: PgType) -> SqlResult<Vec<f32>> {
    let PgArray { dimensions, items } = PgArray::from_bytes(array.bytes()?, element)?;
    if dimensions.len() > 1 {
        return Err(SqlError::new(SqlState::DATA_EXCEPTION, "array must be 1-D"));
    } else if items.contains(&Datum::Null) {
        return Err(SqlError::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            "array must not contain nulls",
        ));
    }
    let all = items.iter().map(|item| crate::cast::float(item, element).map(|x| x as f32));
    all.collect()
}

/// The `real[]` of a vector.
pub(crate) fn to_array(vector: &Datum<'_>, precision: Precision) -> SqlResult<Datum<'static>> {
    let numbers = precision.unpack(vector.bytes()?);
    PgArray::of(numbers.into_iter().map(Datum::Float4).collect()).datum(PgType::Float4)
}
