//! Values, types and notices as forwarded statements carry them.

use bytes::Bytes;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::keyenc::{Datum, owned};
use quorate_planner::plan::Prepared;
use quorate_planner::types::PgType;
use quorate_planner::types::notice::Notice;
use quorate_planner::types::value::{value_bytes, value_from};
use quorate_proto::pb::sql_value::Value;
use quorate_proto::pb::{self};

const SEVERITIES: [&str; 5] = ["DEBUG", "LOG", "INFO", "NOTICE", "WARNING"];

fn malformed() -> SqlError {
    SqlError::internal("a malformed message about a forwarded statement")
}

/// The types of a plan's parameters and columns.
pub(super) fn types_of(plan: &Prepared) -> Vec<i64> {
    let columns = plan.columns.iter().flat_map(|columns| columns.iter().map(|column| column.ty));
    let number = |ty: PgType| i64::from(ty.oid()) << 32 | i64::from(ty.typmod().cast_unsigned());
    plan.param_types.iter().copied().chain(columns).map(number).collect()
}

pub(super) fn value(datum: &Datum<'_>) -> pb::SqlValue {
    let value = match datum {
        Datum::Null => None,
        Datum::Bool(value) => Some(Value::Bool(*value)),
        Datum::Int(value) => Some(Value::Int(*value)),
        Datum::Float4(value) => Some(Value::Float4(*value)),
        Datum::Float8(value) => Some(Value::Float8(*value)),
        Datum::Decimal(value) => Some(Value::Decimal(value.to_le_bytes().to_vec().into())),
        Datum::Bytes(value) => Some(Value::Bytes(Bytes::copy_from_slice(value))),
        Datum::Interval(_) => {
            let mut bytes = Vec::new();
            // Bytes that are missing fail when they are read.
            let _ = value_bytes(datum, PgType::Interval, &mut bytes);
            Some(Value::Interval(bytes.into()))
        }
    };
    pb::SqlValue { value }
}

pub(super) fn datum_of(value: pb::SqlValue) -> Result<Datum<'static>, SqlError> {
    Ok(match value.value {
        None => Datum::Null,
        Some(Value::Bool(value)) => Datum::Bool(value),
        Some(Value::Int(value)) => Datum::Int(value),
        Some(Value::Float4(value)) => Datum::Float4(value),
        Some(Value::Float8(value)) => Datum::Float8(value),
        Some(Value::Decimal(bytes)) => {
            Datum::Decimal(i128::from_le_bytes(bytes[..].try_into().map_err(|_| malformed())?))
        }
        Some(Value::Bytes(bytes)) => Datum::Bytes(bytes.to_vec().into()),
        Some(Value::Interval(bytes)) => owned(value_from(&bytes, PgType::Interval)?),
    })
}

fn optional_fields(error: &mut SqlError) -> [&mut Option<String>; 8] {
    let fields = &mut **error;
    [
        &mut fields.detail,
        &mut fields.hint,
        &mut fields.context,
        &mut fields.schema,
        &mut fields.table,
        &mut fields.column,
        &mut fields.data_type,
        &mut fields.constraint,
    ]
}

pub(super) fn error(fields: SqlError) -> pb::SqlNotice {
    notice(Notice { severity: "ERROR", fields })
}

pub(super) fn notice(Notice { severity, mut fields }: Notice) -> pb::SqlNotice {
    let text = |text: &mut Option<String>| value(&text.take().map_or(Datum::Null, Datum::from));
    pb::SqlNotice {
        severity: severity.to_owned(),
        sqlstate: fields.sqlstate.code().to_owned(),
        message: fields.message.clone(),
        fields: optional_fields(&mut fields).map(text).into(),
    }
}

pub(super) fn notice_of(notice: pb::SqlNotice) -> Result<Notice, SqlError> {
    let severity = SEVERITIES
        .into_iter()
        .find(|severity| *severity == notice.severity)
        .ok_or_else(malformed)?;
    Ok(Notice { severity, fields: error_of(notice)? })
}

pub(super) fn error_of(notice: pb::SqlNotice) -> Result<SqlError, SqlError> {
    let sqlstate = SqlState::parse(&notice.sqlstate).ok_or_else(malformed)?;
    let mut fields = SqlError::new(sqlstate, notice.message);
    for (field, text) in optional_fields(&mut fields).into_iter().zip(notice.fields) {
        if let Some(Value::Bytes(text)) = text.value {
            *field = Some(String::from_utf8_lossy(&text).into_owned());
        }
    }
    Ok(fields)
}
