//! Tries the source's values in a temporary cluster: some rows of each table, and all dates and
//! intervals that are near a limit.

use quorate_client::queries::{identifier, literal};

use super::replay::refusal;
use super::{Effect, Report};
use crate::migrate::error::{Outcome, explained};
use crate::migrate::inventory::{self, Table};
use crate::migrate::progress::{Progress, Unit};
use crate::migrate::servers::{Session, Side};

/// The rows of each table that are written, and their size at which no more are.
const SAMPLE_ROWS: usize = 100;
const SAMPLE_BYTES: usize = 4 << 20;
/// The most distinct values of a column that are tried.
const VALUES_MAX: usize = 200;
/// The most rows that a finding names.
const NAMED_ROWS: usize = 10;

/// The columns that can hold a date or an interval, also within another value: their table, name
/// and type, whether that is a date or a timestamp itself, and whether it can hold an interval.
const COLUMNS: &str = "
    WITH RECURSIVE parts (whole, part) AS (
        SELECT oid, typbasetype FROM pg_type UNION ALL SELECT oid, typelem FROM pg_type
        UNION ALL SELECT rngtypid, rngsubtype FROM pg_range
        UNION ALL SELECT (to_jsonb(r) ->> 'rngmultitypid')::oid, rngsubtype FROM pg_range AS r
        UNION ALL SELECT reltype, atttypid FROM pg_class JOIN pg_attribute ON attrelid = oid
    ), holders (type, is_interval) AS (
        SELECT oid, typname = 'interval' FROM pg_type
        WHERE oid < 16384 AND typname IN ('date', 'timestamp', 'timestamptz', 'interval')
        UNION SELECT whole, is_interval FROM holders JOIN parts ON part = type
    )
    SELECT n.nspname || '.' || c.relname, attname, format_type(atttypid, atttypmod),
        atttypid IN ('date'::regtype, 'timestamp'::regtype, 'timestamptz'::regtype),
        bool_or(is_interval)
    FROM pg_attribute JOIN holders ON type = atttypid
    JOIN pg_class AS c ON c.oid = attrelid AND c.relkind = 'r'
    JOIN pg_namespace AS n ON n.oid = c.relnamespace
    WHERE attnum > 0 AND NOT attisdropped GROUP BY 1, 2, 3, 4";

const READABLE: &str =
    "c.relkind = 'r' AND has_table_privilege(c.oid, 'SELECT') AND NOT row_security_active(c.oid)";

/// A column that can hold a date or an interval.
struct Timed<'r> {
    name: &'r str,
    ty: &'r str,
    is_moment: bool,
    has_intervals: bool,
}

impl Timed<'_> {
    /// The condition for a year of six digits, an interval of a million hours, or an infinite one.
    fn is_extreme(&self) -> String {
        let name = identifier(self.name);
        match (self.is_moment, self.has_intervals) {
            (true, _) => format!("{name} >= '100000-01-01' AND {name} <> 'infinity'"),
            (_, true) => format!(r"{name}::text ~ '\d{{6}}-\d\d-|\d{{7}}:|infinity'"),
            (_, false) => format!(r"{name}::text ~ '\d{{6}}-\d\d-'"),
        }
    }
}

/// Names the rows whose value of a column Quorate refuses.
async fn try_extremes(
    [source, scratch]: [&mut Session; 2],
    (table, column): (&Table, &Timed<'_>),
    report: &mut Report,
) -> Outcome {
    let key = Some(table.names(|column| column.is_key)).filter(|names| !names.is_empty());
    let key = key.unwrap_or_else(|| String::from("ctid"));
    let query = format!(
        "SELECT {}::text, count(*),
             array_to_string((array_agg(ROW({key})::text))[1:{NAMED_ROWS}], ', ')
         FROM ONLY {} WHERE {} GROUP BY 1
         ORDER BY length({0}::text) DESC, 1 DESC LIMIT {VALUES_MAX}",
        identifier(column.name),
        table.sql,
        column.is_extreme()
    );
    let values = source.rows(&query).await?;
    if values.is_empty() {
        return Ok(());
    }
    let mut writer = scratch.writer_of(table).await?;
    let mut refused = Vec::new();
    for row in &values {
        let cast = format!("SELECT {}::{}", literal(row.text(0)), column.ty);
        match writer.run(&cast).await {
            // The owner need not be able to name the type.
            Err(error) if error.code() != Some("42501") => refused.push((row, refusal(error)?)),
            _ => {}
        }
    }
    let Some((_, first)) = refused.first() else { return Ok(()) };
    let count: u64 = refused.iter().map(|(row, _)| row.count(1)).sum();
    let keys = Vec::from_iter(refused.iter().take(NAMED_ROWS).map(|(row, _)| row.text(2)));
    let problem = format!(
        "{count} rows have a value of {} that Quorate cannot store ({}), among them ({}) = {}",
        column.name,
        explained(first),
        key.replace('"', ""),
        keys.join(", ")
    );
    let remedy = "Change these values in PostgreSQL. A date or a timestamp can be 'infinity'.";
    report.add(Effect::Blocks, &format!("ROWS OF {}", table.label), &problem, remedy);
    Ok(())
}

/// Writes some rows of a table as its owner. Returns whether it has any now.
async fn try_sample(
    [source, scratch]: [&mut Session; 2],
    table: &Table,
    report: &mut Report,
) -> Outcome<bool> {
    let columns = table.names(|column| !column.is_generated);
    if columns.is_empty() {
        return Ok(false);
    }
    let sample = format!("SELECT {columns} FROM ONLY {} LIMIT {SAMPLE_ROWS}", table.sql);
    source.begin_reading(&format!("COPY ({sample}) TO STDOUT")).await?;
    let mut rows = Vec::new();
    while let Some(line) = source.line().await? {
        rows.extend_from_slice(if rows.len() < SAMPLE_BYTES { &line } else { &[] });
    }
    if rows.is_empty() {
        return Ok(false);
    }
    let wire = &mut scratch.writer_of(table).await?.wire;
    let writing = async {
        wire.begin_copy(&format!("COPY {} ({columns}) FROM STDIN", table.sql)).await?;
        wire.copy(&rows).await?;
        wire.finish_copy().await
    };
    let Err(error) = writing.await else { return Ok(true) };
    let object = format!("ROWS OF {}", table.label);
    if report.findings.iter().all(|earlier| earlier.object != object) {
        let problem = explained(&refusal(Side::Quorate.failed(error))?);
        let remedy = format!(
            "Repair that in PostgreSQL, or pass --skip '{object}' if it cannot happen in the move."
        );
        report.add(
            Effect::Blocks,
            &object,
            &format!("its first rows are refused: {problem}"),
            &remedy,
        );
    }
    Ok(false)
}

/// Tries the tables that both sides have. Returns those that have got rows.
pub(super) async fn try_all(
    [source, scratch]: [&mut Session; 2],
    report: &mut Report,
) -> Outcome<Vec<Table>> {
    let [readable, created] = [
        inventory::relations(source, READABLE).await?,
        inventory::relations(scratch, "true").await?,
    ];
    let mut tables = inventory::tables(source).await?;
    tables.retain(|table| readable.contains(&table.sql) && created.contains(&table.sql));
    let columns = source.rows(COLUMNS).await?;
    let progress = Progress::begin("trying the values", tables.len() as u64, Unit::Objects);
    let mut filled = Vec::new();
    for (table, count) in tables.into_iter().zip(1..) {
        for row in columns.iter().filter(|row| row.text(0) == table.label) {
            let [is_moment, has_intervals] = [row.is_true(3), row.is_true(4)];
            let column = Timed { name: row.text(1), ty: row.text(2), is_moment, has_intervals };
            try_extremes([source, scratch], (&table, &column), report).await?;
        }
        if try_sample([source, scratch], &table, report).await? {
            filled.push(table);
        }
        progress.set(count);
    }
    Ok(filled)
}
