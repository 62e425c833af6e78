//! The output plugins: how a stream writes its transactions.

pub(crate) mod pgoutput;
mod test_decoding;

use std::sync::Arc;

pub use pgoutput::EPOCH_US;

use quorate_planner::catalog::CatalogSnapshot;
use quorate_planner::encodings::TextEncoding;
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::keyenc::Datum;
use quorate_planner::session::replication::PluginOptions;
use quorate_planner::types::FormatSettings;
use quorate_planner::types::text::parse_bool;

use crate::position::{Group, Lsn};
use crate::stream::Shape;

/// How a consumer wants its texts.
#[derive(Debug, Clone, Copy)]
pub struct Writing {
    /// The styles of dates and other values.
    pub style: FormatSettings,
    /// The encoding, if it is not UTF-8.
    pub encoding: Option<TextEncoding>,
}

/// The values of a table's visible columns.
pub type Row<'r> = &'r [Datum<'static>];

/// The change of a row.
#[derive(Debug, Clone, Copy)]
pub enum Change<'r> {
    /// The new row.
    Insert(Row<'r>),
    /// The old row if the consumer needs its identity, and the new one.
    Update(Option<Row<'r>>, Row<'r>),
    /// The old row.
    Delete(Row<'r>),
}

/// A message of `pg_logical_emit_message`.
#[derive(Debug, Clone, Copy)]
pub struct LogicalMessage<'m> {
    /// Whether it belongs to its sender's transaction.
    pub is_transactional: bool,
    /// The prefix.
    pub prefix: &'m [u8],
    /// The content.
    pub content: &'m [u8],
}

/// What a consumer has asked for.
#[derive(Debug, Clone, Default)]
pub struct Selection {
    /// The names of the publications; `None` for all changes of all tables.
    pub publications: Option<Vec<String>>,
    /// Whether the consumer wants no changes that came from a subscription.
    pub is_only_local: bool,
    /// Whether logical messages are sent.
    pub has_messages: bool,
    /// Whether the ranges scan for changes. Tests compare that with the index of changes.
    pub scans: bool,
}

/// An output format. The stream calls it with the [`Writing::style`] in effect.
pub trait Plugin: Send + Sync {
    /// What the options have asked for.
    fn selection(&self) -> &Selection;

    /// How texts are written.
    fn writing(&self) -> Writing;

    /// Whether the output is no text.
    fn is_binary(&self) -> bool;

    /// The beginning of a transaction.
    fn begin(&self, group: Group) -> SqlResult<Vec<u8>>;

    /// The end of a transaction.
    fn commit(&self, group: Group) -> SqlResult<Vec<u8>>;

    /// The messages that a consumer needs before the first change of a table.
    fn describe(&self, catalog: &CatalogSnapshot, shape: &Shape) -> SqlResult<Vec<Vec<u8>>>;

    /// A change of a row.
    fn change(&self, shape: &Shape, change: Change<'_>, out: &mut Vec<u8>) -> SqlResult<()>;

    /// The truncation of some tables.
    fn truncate(&self, shapes: &[Arc<Shape>]) -> Vec<u8>;

    /// A logical message.
    fn message(&self, position: Lsn, message: LogicalMessage<'_>) -> SqlResult<Vec<u8>>;
}

/// Checks that there is a plugin of a name.
///
/// # Errors
/// `58P01`, as for a library that PostgreSQL lacks.
pub fn check_name(name: &str) -> SqlResult<()> {
    if ["pgoutput", "test_decoding"].contains(&name) {
        return Ok(());
    }
    let message = format!("output plugin \"{name}\" does not exist");
    Err(SqlError::new(SqlState::UNDEFINED_FILE, message)
        .with_hint("The plugins are pgoutput and test_decoding."))
}

/// A plugin with its options.
///
/// # Errors
/// `22023` for an option that it does not know, `0A000` for one that it refuses.
pub fn open(name: &str, options: &PluginOptions, writing: Writing) -> SqlResult<Box<dyn Plugin>> {
    check_name(name)?;
    Ok(match name {
        "pgoutput" => Box::new(pgoutput::PgOutput::new(options, writing)?),
        _ => Box::new(test_decoding::TestDecoding::new(options, writing)?),
    })
}

fn invalid(message: String) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// The value of an option that is true if it has none.
fn truth(name: &str, value: Option<&str>) -> SqlResult<bool> {
    value.map_or(Ok(true), |value| {
        let message = format!("could not parse value \"{value}\" for parameter \"{name}\"");
        parse_bool(value).map_err(|_| invalid(message))
    })
}

impl Writing {
    /// Appends a text in the consumer's encoding.
    fn put(&self, text: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
        match self.encoding {
            Some(encoding) => {
                out.extend_from_slice(&encoding.encode(&String::from_utf8_lossy(text))?)
            }
            None => out.extend_from_slice(text),
        }
        Ok(())
    }
}
