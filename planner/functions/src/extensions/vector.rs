//! Functions and operators of `vector`. As in pgvector, sums of products are `real` numbers.

use quorate_types::PgType;
use quorate_types::array::PgArray;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::simple::vector::{numbers, pack};

use crate::call::Call;
use crate::registry::Registry;

pub(super) fn define(all: &mut Registry) {
    let functions = "l2_distance|l1_distance|inner_product|cosine_distance";
    let operators = "pg_ts_phrase|pg_negative_product|pg_taxicab";
    all.add(format!("{functions}|{operators}(vector, vector) float8"), distance);
    all.add("pg_add|pg_sub|pg_mul(vector, vector) vector", combine);
    all.add("pg_concat(vector, vector) vector", |_, v| {
        Ok(pack(&Vec::from_iter(numbers(v[0].bytes()?).chain(numbers(v[1].bytes()?))))?.into())
    });
    all.add("vector_dims(vector) int4", |_, v| Ok(Datum::Int(numbers(v[0].bytes()?).len() as i64)));
    all.add("vector_norm(vector) float8", |_, v| Ok(Datum::Float8(norm(v[0].bytes()?))));
    all.add("l2_normalize(vector) vector", |_, v| {
        let (all, norm) = (numbers(v[0].bytes()?), norm(v[0].bytes()?));
        let scaled = |x| if norm > 0.0 { (f64::from(x) / norm) as f32 } else { 0.0 };
        Ok(pack(&Vec::from_iter(all.map(scaled)))?.into())
    });
    all.add("subvector(vector, int4, int4) vector", |_, v| {
        let (first, count) = (v[1].int()?, v[2].int()?);
        let wanted = (1..)
            .zip(numbers(v[0].bytes()?))
            .filter(|numbered| (first..first + count).contains(&numbered.0));
        Ok(pack(&Vec::from_iter(wanted.map(|(_, x)| x)))?.into())
    });
}

fn norm(bytes: &[u8]) -> f64 {
    numbers(bytes).map(|x| f64::from(x).powi(2)).sum::<f64>().sqrt()
}

fn pairs<'v>(v: &'v [Datum<'_>]) -> SqlResult<impl Iterator<Item = (f32, f32)> + Clone + 'v> {
    let (a, b) = (numbers(v[0].bytes()?), numbers(v[1].bytes()?));
    if a.len() != b.len() {
        let message = format!("different vector dimensions {} and {}", a.len(), b.len());
        return Err(SqlError::new(SqlState::DATA_EXCEPTION, message));
    }
    Ok(a.zip(b))
}

fn distance(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    fn sum(pairs: impl Iterator<Item = (f32, f32)>, term: impl Fn(f32, f32) -> f32) -> f64 {
        pairs.fold(0.0, |sum, (a, b)| sum + term(a, b)).into()
    }
    let pairs = pairs(v)?;
    let product = || sum(pairs.clone(), |a, b| a * b);
    Ok(Datum::Float8(match call.name {
        "inner_product" => product(),
        "pg_negative_product" => -product(),
        "l1_distance" | "pg_taxicab" => sum(pairs, |a, b| (a - b).abs()),
        "cosine_distance" => {
            let squares = sum(pairs.clone(), |a, _| a * a) * sum(pairs.clone(), |_, b| b * b);
            1.0 - (product() / squares.sqrt()).clamp(-1.0, 1.0)
        }
        _ => sum(pairs, |a, b| (a - b) * (a - b)).sqrt(),
    }))
}

fn combine(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let all = Vec::from_iter(pairs(v)?.map(|(a, b)| match call.name {
        "pg_add" => a + b,
        "pg_sub" => a - b,
        _ => a * b,
    }));
    let overflow =
        |_| SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range: overflow");
    Ok(pack(&all).map_err(overflow)?.into())
}

/// The vector of an array of numbers.
pub(crate) fn of_array(array: &Datum<'_>, element: PgType) -> SqlResult<Vec<u8>> {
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
    pack(&all.collect::<SqlResult<Vec<_>>>()?)
}

/// The `real[]` of a vector.
pub(crate) fn to_array(vector: &Datum<'_>) -> SqlResult<Datum<'static>> {
    PgArray::of(numbers(vector.bytes()?).map(Datum::Float4).collect()).datum(PgType::Float4)
}
