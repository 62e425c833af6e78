//! Values between the row executor and Arrow.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::common::ScalarValue;
use quorate_bind::tree::Col;
use quorate_types::PgType;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;

use crate::error::OrSql as _;

/// The value at a row of an array.
#[inline]
pub fn cell(array: &ArrayRef, row: usize) -> SqlResult<Datum<'_>> {
    if *array.data_type() == DataType::Null {
        Ok(Datum::Null)
    } else {
        Datum::of_cell(array.as_ref(), row)
    }
}

/// As [`cell`]; an array of one row stands for a constant.
#[inline]
pub fn argument(array: &ArrayRef, row: usize) -> SqlResult<Datum<'_>> {
    cell(array, if array.len() == 1 { 0 } else { row })
}

/// A value as DataFusion's.
pub fn scalar(value: &Datum<'_>, ty: PgType) -> SqlResult<ScalarValue> {
    ScalarValue::try_from_array(&value.to_array(ty)?, 0).or_sql()
}

/// A batch that may have no columns.
pub fn batch(schema: &SchemaRef, columns: Vec<ArrayRef>, rows: usize) -> SqlResult<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(SchemaRef::clone(schema), columns, &options)?)
}

/// A batch under the names of another schema.
pub fn renamed(schema: &SchemaRef, rows: &RecordBatch) -> SqlResult<RecordBatch> {
    batch(schema, rows.columns().to_vec(), rows.num_rows())
}

/// The name of a plan's column in DataFusion.
pub fn name_of(col: Col) -> String {
    format!("c{}", col.0)
}

/// The schema of a plan's columns.
pub fn schema_of(columns: &[(Col, PgType)]) -> SchemaRef {
    let field = |(col, ty): &(Col, PgType)| Field::new(name_of(*col), ty.arrow(), true);
    Arc::new(Schema::new(Vec::from_iter(columns.iter().map(field))))
}

/// Whether Arrow compares, sorts and hashes the values of a type as PostgreSQL does.
pub fn is_ordinary(ty: PgType) -> bool {
    use PgType::{
        Bool, Bytea, Date, Name, Numeric, Text, Time, Timestamp, TimestampTz, Uuid, Varchar,
    };
    let ty = ty.plain();
    ty.is_integer()
        || matches!(
            ty,
            Bool | Date
                | Time
                | Timestamp
                | TimestampTz
                | Uuid
                | Bytea
                | Text
                | Name
                | Varchar(_)
                | Numeric(Some(_))
        )
}

/// The type in which Arrow can compare the values of two types, if there is one.
pub fn common_type(a: PgType, b: PgType) -> Option<PgType> {
    match (a, b) {
        _ if !is_ordinary(a) || !is_ordinary(b) => None,
        _ if a.arrow() == b.arrow() => Some(a),
        _ if a.is_integer() && b.is_integer() => Some(PgType::Int8),
        (PgType::Numeric(Some((p, s))), PgType::Numeric(Some((q, t)))) if s == t => {
            Some(PgType::Numeric(Some((p.max(q), s))))
        }
        _ => None,
    }
}
