//! The storage parameters that let rows expire.

use std::time::Duration;

use quorate_bind::tree::Expr;
use quorate_catalog::TableDef;
use quorate_catalog::expressions::texts::Role;
use quorate_catalog::expressions::{WITH_SETTINGS, columns_of, parse, with_settings_parts};
use quorate_catalog::names::is_temporary;
use quorate_catalog::routines::Volatility;
use quorate_catalog::tables::expiry::{
    DELETE_BATCH, DELETE_RATE, EXPRESSION, PAUSE, SCHEDULE, SELECT_BATCH, SELECT_RATE,
    pause_warning,
};
use quorate_catalog::tables::options::invalid;
use quorate_functions::time::crontab;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::text::from_text;

use super::TableOp;
use super::options::replace_once;
use crate::bind::Build;
use crate::statement::DdlOp;

/// The parameter whose reset removes all of them.
const ALL: &str = "ttl";
/// The most rows in a batch.
const BATCH_MAX: u32 = 10_000;
/// A schedule must name a time after this one, which is the start of 2025.
const EARLIEST: Duration = Duration::from_secs(1_735_689_600);

/// What a statement sets. `Some(None)` resets a parameter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct ExpiryOptions {
    is_on: Option<bool>,
    sql: Option<Option<String>>,
    schedule: Option<Option<String>>,
    is_paused: Option<bool>,
    select_batch: Option<Option<u32>>,
    delete_batch: Option<Option<u32>>,
    select_rate: Option<Option<u32>>,
    delete_rate: Option<Option<u32>>,
}

fn wrong(name: &str, text: &str) -> SqlError {
    invalid(format!("invalid value for parameter \"{name}\": \"{text}\""))
}

fn flag(name: &str, value: Option<&str>) -> SqlResult<bool> {
    value.map_or(Ok(false), |text| match from_text(text, PgType::Bool) {
        Ok(Datum::Bool(is_on)) => Ok(is_on),
        _ => Err(wrong(name, text)),
    })
}

fn number(name: &str, value: Option<&str>, (least, most): (u32, u32)) -> SqlResult<Option<u32>> {
    let read = |text: &str| {
        let number = text.trim().parse().ok().filter(|number| (least..=most).contains(number));
        let detail = format!("Valid values are between {least} and {most}.");
        number.ok_or_else(|| wrong(name, text).with_detail(detail))
    };
    value.map(read).transpose()
}

impl ExpiryOptions {
    /// Takes a parameter if it is one of these; no value resets it.
    pub(super) fn take(&mut self, name: &str, value: Option<&str>) -> SqlResult<bool> {
        let batch = || number(name, value, (1, BATCH_MAX));
        let rate = || number(name, value, (0, u32::MAX));
        match name {
            ALL => replace_once(&mut self.is_on, name, flag(name, value)?),
            EXPRESSION => {
                value.map(parse).transpose().map_err(without_position)?;
                replace_once(&mut self.sql, name, value.map(str::to_owned))
            }
            SCHEDULE => {
                let line = value.map(|line| crontab::to_store(line, EARLIEST.as_secs()));
                replace_once(&mut self.schedule, name, line.transpose()?)
            }
            PAUSE => replace_once(&mut self.is_paused, name, flag(name, value)?),
            SELECT_BATCH => replace_once(&mut self.select_batch, name, batch()?),
            DELETE_BATCH => replace_once(&mut self.delete_batch, name, batch()?),
            SELECT_RATE => replace_once(&mut self.select_rate, name, rate()?),
            DELETE_RATE => replace_once(&mut self.delete_rate, name, rate()?),
            "ttl_expire_after" => Err(SqlError::unsupported(name).with_hint(format!(
                "Add a column with the default now() + interval '…', and name it in {EXPRESSION}."
            ))),
            "ttl_disable_changefeed_replication"
            | "ttl_label_metrics"
            | "ttl_row_stats_poll_interval" => Err(SqlError::unsupported(name)),
            _ => return Ok(false),
        }?;
        Ok(true)
    }

    /// Whether the statement sets none of them.
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn apply(&self, table: &mut TableDef) -> SqlResult<()> {
        if self.is_empty() {
            return Ok(());
        }
        if table.materialized.is_some() || is_temporary(table.name.schema()) {
            return Err(SqlError::unsupported("expiry in a materialized view or temporary table"));
        }
        let kept = table.expiry.take().filter(|_| self.is_on != Some(false));
        let mut new = kept.filter(|_| self.sql != Some(None)).unwrap_or_default();
        new.sql = self.sql.clone().flatten().unwrap_or(new.sql);
        new.schedule = self.schedule.clone().unwrap_or(new.schedule);
        new.is_paused = self.is_paused.unwrap_or(new.is_paused);
        new.select_batch = self.select_batch.unwrap_or(new.select_batch);
        new.delete_batch = self.delete_batch.unwrap_or(new.delete_batch);
        new.select_rate = self.select_rate.unwrap_or(new.select_rate);
        new.delete_rate = self.delete_rate.unwrap_or(new.delete_rate);
        match (new.sql.is_empty(), self.is_on) {
            (true, None | Some(false)) if new == Box::default() => {}
            (true, _) => return Err(invalid(format!("parameter \"{EXPRESSION}\" must be set"))),
            (false, Some(false)) => {
                return Err(invalid(format!("\"{EXPRESSION}\" is set, but \"{ALL}\" is off")));
            }
            (false, _) => table.expiry = Some(new),
        }
        Ok(())
    }

    /// Gives the expression its stored form.
    pub(super) fn bind(&mut self, table: &TableDef, build: &Build<'_>) -> SqlResult<()> {
        let Some(Some(sql)) = &mut self.sql else { return Ok(()) };
        // With a constant in place of `'tomorrow'`, all rows would expire on that day.
        let timeless = Build { now_us: None, ..*build };
        timeless.resolve(sql, Some(table), &Role::Expiry).map_err(without_position)?;
        // A run could not give its session these settings by their recorded name.
        let expr = parse(sql)?;
        let mut settings = with_settings_parts(&expr).into_iter().flat_map(|parts| parts.1);
        if settings.any(|setting| setting.starts_with("pg_trgm.")) {
            return Err(SqlError::unsupported(format_args!("a threshold in {EXPRESSION}")));
        }
        check(sql, table, build)
    }
}

impl DdlOp {
    /// The statement as a dump means it, if it creates a table whose rows expire. The expiry is
    /// paused, because the triggers and foreign keys that keep rows come after the rows. Settings
    /// that the expression does not state are the defaults, and not those of the session.
    pub fn as_dumped(&self) -> Option<Self> {
        let Self::Table(TableOp::Create { options, .. }) = self else { return None };
        let sql = options.expiry.sql.as_ref()?.as_ref()?;
        let is_stated = with_settings_parts(&parse(sql).ok()?).is_some();
        let sql = if is_stated { sql.clone() } else { format!("{WITH_SETTINGS}({sql}\n)") };
        let mut dumped = self.clone();
        if let Self::Table(TableOp::Create { options, .. }) = &mut dumped {
            options.expiry.sql = Some(Some(sql));
            options.expiry.is_paused.get_or_insert(true);
        }
        Some(dumped)
    }

    /// The warning for a statement of a dump that creates a table with its expiry paused.
    pub fn warning_of_pause(&self) -> Option<SqlError> {
        let Self::Table(TableOp::Create { name, options, .. }) = self else { return None };
        (options.expiry.is_paused == Some(true)).then(|| pause_warning(name))
    }
}

/// A position within the parameter's text is none within the statement.
fn without_position(mut error: SqlError) -> SqlError {
    error.position = None;
    error.in_context(format!("parameter \"{EXPRESSION}\""))
}

/// Checks that an expression gives each row of a table an instant.
pub(super) fn check(sql: &str, table: &TableDef, build: &Build<'_>) -> SqlResult<()> {
    let definition = build.plain().over_row(table, &[(sql, None)], Role::Expiry.place())?;
    let value = &definition.bound.1[0];
    if value.ty.without_modifier() != PgType::TimestampTz {
        let ty = value.ty.sql_name();
        let message = format!("{EXPRESSION} must be type timestamp with time zone, not type {ty}");
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
            .with_hint("A timestamp without a zone needs AT TIME ZONE."));
    }
    // A dump could not create the table before a function of its rows, nor that before the table.
    let is_row = |part: &Expr| part.ty.oid() == table.id.row_type_oids().0;
    if value.contains(&is_row)
        || columns_of(sql).iter().any(|name| table.column_named(name).is_none())
    {
        return Err(SqlError::unsupported(format_args!(
            "a whole row or a system column in {EXPRESSION}"
        )));
    }
    if value.volatility() == Volatility::Volatile {
        let message = format!("functions in {EXPRESSION} must not be volatile");
        return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    build.check_calls(&definition)
}

/// Refuses to drop a column that the expiry reads.
pub(super) fn refuse_drop(table: &TableDef, column: &str) -> SqlResult<()> {
    let read = table.expiry.iter().flat_map(|expiry| columns_of(&expiry.sql));
    if read.into_iter().all(|name| name != column) {
        return Ok(());
    }
    let message = format!("cannot drop column {column} of table {}", table.name);
    Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
        .with_detail(format!("{EXPRESSION} depends on it."))
        .with_hint("Remove the expiry first, with ALTER TABLE … RESET (ttl)."))
}
