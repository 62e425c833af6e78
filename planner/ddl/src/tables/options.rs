//! Storage parameters of tables: `WITH (…)` and `ALTER TABLE … SET (…)`. `gc_window`, `replicas`
//! and `constraints` take effect, as do those of [`super::sharding`], `places` and `expiry`.
//! PostgreSQL's own storage parameters are only recorded.

use quorate_catalog::TableDef;
use quorate_catalog::names::reader::Reader;
use quorate_catalog::names::syntax::folded;
use quorate_catalog::tables::options::{CONSTRAINTS, GC_WINDOW, REPLICAS, invalid};
use quorate_syntax::print::ToSql;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::text::from_text;
use sqlparser::ast;
use sqlparser::tokenizer::Token;

use super::expiry::ExpiryOptions;
use super::parameters::{check_for_table, unrecognized};
use super::places::{PlaceOptions, locality};
use super::recording::Recording;
use super::sharding::ShardOptions;

pub(super) fn table_options(with: &ast::CreateTableOptions) -> SqlResult<TableOptions> {
    let given = match with {
        ast::CreateTableOptions::None => return Ok(TableOptions::default()),
        ast::CreateTableOptions::With(given) => given,
        other => return Err(SqlError::unsupported(other)),
    };
    let parameter = |option: &ast::SqlOption| match option {
        ast::SqlOption::KeyValue { key, value } => Ok((folded(key), Some(parameter_value(value)))),
        other => Err(SqlError::unsupported(other)),
    };
    of_table(&given.iter().map(parameter).collect::<SqlResult<_>>()?)
}

/// The value of a storage parameter as a text.
pub(crate) fn parameter_value(value: &ast::Expr) -> String {
    match value {
        ast::Expr::Value(value) => match &value.value {
            ast::Value::SingleQuotedString(text) | ast::Value::EscapedStringLiteral(text) => {
                text.clone()
            }
            ast::Value::DollarQuotedString(text) => text.value.clone(),
            other => other.to_sql(),
        },
        ast::Expr::Identifier(name) if name.quote_style.is_some() => name.value.clone(),
        ast::Expr::Identifier(name) => name.value.to_lowercase(),
        other => other.to_sql(),
    }
}

/// The maximum number of replicas: more would cost more than they gain.
const REPLICAS_MAX: u32 = 9;

/// The least window, in seconds: what a transaction may have to be compared with stays that long.
const GC_WINDOW_MIN_S: u64 = quorate_txn::config::TXN_FLOOR_LAG.as_secs();

/// The greatest window: ten years.
const GC_WINDOW_MAX_S: u64 = 10 * 365 * DAY_S;

const DAY_S: u64 = 86_400;

/// The length of a month when PostgreSQL converts an interval to a duration.
const DAYS_PER_MONTH: i64 = 30;

/// Parameters of PostgreSQL that have no effect here (chapter "CREATE TABLE" of its manual).
const WITHOUT_EFFECT: [&str; 6] = [
    "fillfactor",
    "parallel_workers",
    "toast_tuple_target",
    "user_catalog_table",
    "log_autovacuum_min_duration",
    "vacuum_index_cleanup",
];

/// Prefixes of further PostgreSQL parameters that have no effect.
const WITHOUT_EFFECT_PREFIXES: [&str; 3] = ["autovacuum_", "vacuum_", "toast."];

/// What a statement sets.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct TableOptions {
    /// The window in seconds; `Some(None)`: the cluster's again.
    pub gc_window_s: Option<Option<u64>>,
    /// How many replicas; `Some(None)`: the cluster's number again.
    pub replicas: Option<Option<u32>>,
    /// Placement constraints; `Some(None)` removes them.
    pub constraints: Option<Option<String>>,
    /// The places of the leaders and of tenants.
    pub places: Box<PlaceOptions>,
    /// What happens to a temporary table when a transaction commits.
    pub on_commit: Option<OnCommit>,
    /// The shard key and group. `ALTER TABLE` sets them by an alteration, which copies the rows.
    pub sharding: Box<ShardOptions>,
    /// When rows expire.
    pub expiry: Box<ExpiryOptions>,
    /// What has no effect.
    pub recordings: Vec<Recording>,
    /// `ONLY`: the partitions record nothing.
    pub is_only: bool,
}

/// What happens to a temporary table at each commit, unless its rows stay.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum OnCommit {
    /// `ON COMMIT DELETE ROWS`
    DeleteRows,
    /// `ON COMMIT DROP`
    Drop,
}

impl TableOptions {
    /// Takes one parameter; no value resets it.
    ///
    /// # Errors
    /// `22023` for one that does not exist or a value it cannot have.
    pub fn take(&mut self, name: &str, value: Option<&str>) -> SqlResult<()> {
        if self.places.take(name, value)? {
            return Ok(());
        }
        let name = name.to_lowercase();
        let name = name.as_str();
        match name {
            GC_WINDOW => replace_once(&mut self.gc_window_s, name, value.map(seconds).transpose()?),
            REPLICAS => replace_once(&mut self.replicas, name, value.map(replicas).transpose()?),
            CONSTRAINTS => {
                let at = value.map(|text| locality(name, text)).transpose()?;
                replace_once(&mut self.constraints, name, at)
            }
            _ if self.sharding.take(name, value)? || self.expiry.take(name, value)? => Ok(()),
            _ => {
                check_without_effect(name, value)?;
                // There are no TOAST tables to have parameters.
                if name != "oids" && !name.starts_with("toast.") {
                    let value = value.map(str::to_owned);
                    self.recordings.push(Recording::Parameter(name.to_owned(), value));
                }
                Ok(())
            }
        }
    }

    /// Applies the options to a definition.
    ///
    /// # Errors
    /// They name a column or an index that the table lacks.
    pub fn apply(&self, table: &mut TableDef) -> SqlResult<()> {
        table.gc_window_s = self.gc_window_s.unwrap_or(table.gc_window_s);
        table.replicas = self.replicas.unwrap_or(table.replicas);
        table.constraints = self.constraints.clone().unwrap_or_else(|| table.constraints.clone());
        self.places.apply(&mut table.places);
        self.expiry.apply(table)?;
        self.recordings.iter().try_for_each(|recording| recording.apply(table))
    }

    /// Whether the statement changes where the table's ranges belong.
    pub(crate) fn changes_placement(&self) -> bool {
        self.replicas.is_some() || self.constraints.is_some() || self.places != Box::default()
    }
}

/// Sets a parameter that the statement has not set yet.
pub(super) fn replace_once<T>(slot: &mut Option<T>, name: &str, value: T) -> SqlResult<()> {
    match slot.replace(value) {
        Some(_) => Err(invalid(format!("parameter \"{name}\" specified more than once"))),
        None => Ok(()),
    }
}

fn is_without_effect(name: &str) -> bool {
    WITHOUT_EFFECT.contains(&name)
        || WITHOUT_EFFECT_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

fn check_without_effect(name: &str, value: Option<&str>) -> SqlResult<()> {
    if name == "oids" && matches!(value, Some("false" | "off" | "no" | "0") | None) {
        return Ok(());
    }
    match is_without_effect(name) {
        true => Ok(()),
        false => Err(unrecognized(name)),
    }
}

fn replicas(text: &str) -> SqlResult<u32> {
    let count = text.trim().parse().ok().filter(|count| (1..=REPLICAS_MAX).contains(count));
    count.ok_or_else(|| {
        invalid(format!("invalid value for parameter \"{REPLICAS}\": \"{text}\""))
            .with_detail(format!("Valid values are between 1 and {REPLICAS_MAX}."))
    })
}

/// A window: a number of seconds, or an interval.
fn seconds(text: &str) -> SqlResult<u64> {
    let wrong = || {
        invalid(format!("invalid value for parameter \"{GC_WINDOW}\": \"{text}\""))
            .with_hint("It is a number of seconds or an interval, for instance '1 hour'.")
    };
    let seconds = match (text.trim().parse::<u64>(), from_text(text, PgType::Interval)) {
        (Ok(seconds), _) => seconds,
        (_, Ok(Datum::Interval(span))) => {
            let days = i64::from(span.months) * DAYS_PER_MONTH + i64::from(span.days);
            let parts = i128::from(days) * i128::from(DAY_S) * 1_000_000 + i128::from(span.micros);
            u64::try_from(parts / 1_000_000).map_err(|_| wrong())?
        }
        _ => return Err(wrong()),
    };
    if (GC_WINDOW_MIN_S..=GC_WINDOW_MAX_S).contains(&seconds) {
        return Ok(seconds);
    }
    Err(wrong().with_detail(format!(
        "Valid values are between {GC_WINDOW_MIN_S} and {GC_WINDOW_MAX_S} seconds."
    )))
}

/// Names with their values; one without is reset.
pub type Parameters = Vec<(String, Option<String>)>;

/// `SET (…)` or `RESET (…)`, if that is next.
pub(super) fn parameters(r: &mut Reader<'_>) -> SqlResult<Option<Parameters>> {
    let from = r.at;
    let set = r.take("set");
    if !(set || r.take("reset")) || !r.take_token(&Token::LParen) {
        r.at = from;
        return Ok(None);
    }
    list(r, set).map(Some)
}

/// The parameters after an opening bracket, with values if they are `set`.
pub(crate) fn list(r: &mut Reader<'_>, set: bool) -> SqlResult<Parameters> {
    let mut given = Vec::new();
    loop {
        let mut name = r.name()?;
        while r.take_token(&Token::Period) {
            name = format!("{name}.{}", r.name()?);
        }
        let value = match set {
            true => Some(value(r)?),
            false => None,
        };
        given.push((name, value));
        if r.take_token(&Token::RParen) {
            break;
        }
        r.expect_token(&Token::Comma)?;
    }
    Ok(given)
}

/// Interprets storage parameters for a table.
pub(crate) fn of_table(given: &Parameters) -> SqlResult<TableOptions> {
    let mut options = TableOptions::default();
    for (name, value) in given {
        options.take(name, value.as_deref())?;
    }
    for (place, (name, value)) in given.iter().enumerate() {
        let Some(value) = value.as_ref().filter(|_| is_without_effect(&name.to_lowercase())) else {
            continue;
        };
        check_for_table(name, value)?;
        if given[..place].iter().any(|(earlier, _)| earlier == name) {
            return Err(invalid(format!("parameter \"{name}\" specified more than once")));
        }
    }
    Ok(options)
}

/// A value after `=`; a parameter that stands alone is switched on.
fn value(r: &mut Reader<'_>) -> SqlResult<String> {
    if !r.take_token(&Token::Eq) {
        return Ok(String::from("true"));
    }
    let error = r.error();
    let sign = if r.take_token(&Token::Minus) { "-" } else { "" };
    match r.advance().map(|t| &t.token) {
        Some(Token::Number(n, _)) => Ok(format!("{sign}{n}")),
        Some(Token::SingleQuotedString(s)) => Ok(s.clone()),
        Some(Token::Word(w)) if w.quote_style.is_some() => Ok(w.value.clone()),
        Some(Token::Word(w)) => Ok(w.value.to_lowercase()),
        _ => Err(error),
    }
}
