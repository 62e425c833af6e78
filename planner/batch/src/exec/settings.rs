//! `current_setting` and `set_config`: the settings of a session within SQL, called by way of
//! `session_calls`.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, RecordBatch, StringArray, new_empty_array,
};
use datafusion::arrow::datatypes::{DataType, Field, SchemaRef};
use datafusion::common::ScalarValue;
use quorate_functions::session::{CLIENT_ENCODING, SET_CONFIG};
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::run::SessionValues;
use crate::error::OrSql as _;

/// The settings of a session, as functions read and change them.
pub trait SettingsAccess: fmt::Debug + Send + Sync {
    /// A setting as `SHOW` shows it.
    ///
    /// # Errors
    /// `42704` if there is none of this name.
    fn get(&self, name: &str) -> SqlResult<String>;

    /// Changes a setting for the session, or for the transaction alone. Returns the new value.
    ///
    /// # Errors
    /// As for `SET`.
    fn set(&self, name: &str, value: &str, local: bool) -> SqlResult<String>;

    /// All settings, as `pg_settings` shows them in the columns of the same names.
    fn all(&self) -> Vec<SettingRow>;

    /// The cursors that were open when the statement began.
    fn cursors(&self) -> Vec<CursorRow>;
}

/// A row of `pg_cursors`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CursorRow {
    /// The cursor's name.
    pub name: String,
    /// The statement that declared it.
    pub statement: Arc<str>,
    /// `WITH HOLD`
    pub holds: bool,
    /// `SCROLL`
    pub scrolls: bool,
    /// When it was declared, in microseconds since 1970.
    pub declared_us: i64,
}

/// The rows of `pg_cursors`.
pub(super) fn cursors(session: &SessionValues, schema: &SchemaRef) -> SqlResult<RecordBatch> {
    let rows = session.settings.as_ref().map_or_else(Vec::new, |access| access.cursors());
    let column = |field: &Arc<Field>| -> SqlResult<ArrayRef> {
        let value = |row: &CursorRow| match field.name().as_str() {
            "name" => ScalarValue::Utf8(Some(row.name.clone())),
            "statement" => ScalarValue::Utf8(Some(row.statement.to_string())),
            "is_holdable" => ScalarValue::Boolean(Some(row.holds)),
            "is_scrollable" => ScalarValue::Boolean(Some(row.scrolls)),
            "is_binary" => ScalarValue::Boolean(Some(false)),
            _ => {
                let micros = ScalarValue::TimestampMicrosecond(Some(row.declared_us), None);
                micros.cast_to(field.data_type()).unwrap_or(ScalarValue::Null)
            }
        };
        match rows.is_empty() {
            true => Ok(new_empty_array(field.data_type())),
            false => Ok(ScalarValue::iter_to_array(rows.iter().map(value)).or_sql()?),
        }
    };
    let columns = schema.fields().iter().map(column).collect::<SqlResult<_>>()?;
    Ok(RecordBatch::try_new(Arc::clone(schema), columns)?)
}

/// A row of `pg_settings`.
#[derive(Debug, Clone, Default)]
pub struct SettingRow {
    /// The setting's name.
    pub name: String,
    /// The setting's value, in `unit` if it has one.
    pub setting: String,
    /// The unit of the value.
    pub unit: Option<&'static str>,
    /// `internal` for those that cannot be set, else `user`.
    pub context: &'static str,
    /// `bool`, `integer`, `real`, `string` or `enum`
    pub vartype: &'static str,
    /// The default value.
    pub boot_val: String,
}

/// The rows of `pg_settings`.
pub(super) fn rows(session: &SessionValues, schema: &SchemaRef) -> SqlResult<RecordBatch> {
    let rows = session.settings.as_ref().map_or_else(Vec::new, |access| access.all());
    let column = |field: &Arc<Field>| -> ArrayRef {
        let value = |row: &SettingRow| match field.name().as_str() {
            "name" => Some(row.name.clone()),
            "setting" | "reset_val" => Some(row.setting.clone()),
            "unit" => row.unit.map(str::to_owned),
            "context" => Some(row.context.to_owned()),
            "vartype" => Some(row.vartype.to_owned()),
            "boot_val" => Some(row.boot_val.clone()),
            "source" if row.setting == row.boot_val => Some(String::from("default")),
            "source" => Some(String::from("session")),
            _ => Some(String::new()),
        };
        Arc::new(rows.iter().map(value).collect::<StringArray>())
    };
    let columns = schema.fields().iter().map(column).collect();
    Ok(RecordBatch::try_new(Arc::clone(schema), columns)?)
}

fn answer(
    session: &SessionValues,
    function: &str,
    args: &[Option<Arg<'_>>],
) -> SqlResult<Option<String>> {
    let access = session.settings.as_ref();
    let access = access.ok_or_else(|| SqlError::internal("there is no session"))?;
    let text = |arg: &Option<Arg<'_>>| match arg {
        Some(Arg::Text(text)) => Some((*text).to_owned()),
        _ => None,
    };
    let is = |arg: Option<&Option<Arg<'_>>>| matches!(arg, Some(Some(Arg::Bool(true))));
    let name = args.first().and_then(text);
    if function == CLIENT_ENCODING {
        return access.get("client_encoding").map(Some);
    }
    if function == SET_CONFIG {
        let missing = "SET requires parameter name";
        let name = name.ok_or_else(|| SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, missing))?;
        let value = args.get(1).and_then(text).unwrap_or_default();
        return access.set(&name, &value, is(args.get(2))).map(Some);
    }
    // The function is strict: NULL in, NULL out.
    let (Some(name), true) = (name, args.iter().all(Option::is_some)) else { return Ok(None) };
    match access.get(&name) {
        Err(error) if error.sqlstate == SqlState::UNDEFINED_OBJECT && is(args.get(1)) => Ok(None),
        other => other.map(Some),
    }
}

enum Arg<'a> {
    Text(&'a str),
    Bool(bool),
}

fn arg(array: &dyn Array, row: usize) -> Option<Arg<'_>> {
    if array.is_null(row) {
        return None;
    }
    match array.data_type() {
        DataType::Utf8 => Some(Arg::Text(array.as_string::<i32>().value(row))),
        DataType::Boolean => Some(Arg::Bool(array.as_boolean().value(row))),
        _ => None,
    }
}

/// Evaluates one of the functions for rows of arguments.
pub(super) fn call(
    session: &SessionValues,
    name: &str,
    args: &[ArrayRef],
    rows: usize,
) -> SqlResult<ArrayRef> {
    let answer = |row: usize| {
        let given: Vec<_> = args.iter().map(|array| arg(array.as_ref(), row)).collect();
        answer(session, name, &given)
    };
    let answers = (0..rows).map(answer).collect::<SqlResult<Vec<_>>>()?;
    Ok(Arc::new(StringArray::from(answers)))
}
