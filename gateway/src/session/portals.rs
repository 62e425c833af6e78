//! Prepared statements and portals of one session. The protocol and SQL (`PREPARE`, `EXECUTE`)
//! share them.

use std::borrow::Cow;
use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use foldhash::fast::RandomState;
use quorate_planner::catalog::CatalogSnapshot;
use quorate_planner::encodings::TextEncoding;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::keyenc::Datum;
use quorate_planner::session::row_numbers::RowNumbers;
use quorate_planner::types::array::element_of;
use quorate_planner::types::cell::parse_value;
use quorate_planner::types::simple::row_id::TID;
use quorate_planner::types::{Format, PgType, recode};

use super::output::{Answer, Output};
use super::transaction_retry::size_of_params;
use crate::executor::{Params, PreparedStatement, RowSource};

/// The largest parameters that are kept for retrying a statement.
const PARAMS_BYTES_MAX: usize = 1 << 20;
/// A session keeps the room to parse so many parameters.
const PARAMS_KEPT: usize = 256;

/// Named statements and portals; the empty name is the unnamed one.
#[derive(Default)]
pub struct Portals {
    statements: HashMap<String, Arc<PreparedStatement>, RandomState>,
    portals: HashMap<String, Portal, RandomState>,
    /// The unnamed portal, which nearly every statement uses.
    unnamed: Option<Portal>,
    /// The name of the portal that was taken out to run, and has not come back.
    taken: Option<String>,
    /// The formats of the last result.
    formats: Arc<[Format]>,
    /// The empty list in which the next parameters are parsed.
    parsed: Vec<Datum<'static>>,
}

/// The arguments of a `Bind` message.
#[derive(Debug)]
pub struct Binding<'a> {
    /// The name of the portal.
    pub portal: Cow<'a, str>,
    /// The name of the statement.
    pub statement: Cow<'a, str>,
    /// The parameter formats: none means text, and a single one applies to all.
    pub parameter_formats: &'a [[u8; 2]],
    /// The parameters.
    pub parameters: Parameters<'a>,
    /// The requested formats of the result columns.
    pub result_formats: &'a [[u8; 2]],
    /// The encoding of text inside binary parameters, if it is not UTF-8.
    pub encoding: Option<TextEncoding>,
}

/// The parameters of a `Bind` message; `None` is NULL.
#[derive(Debug)]
pub struct Parameters<'a> {
    /// The number of values.
    pub count: usize,
    /// Each value after its length, which is negative for NULL.
    pub values: &'a [u8],
}

impl<'a> Iterator for Parameters<'a> {
    type Item = Option<&'a [u8]>;

    fn next(&mut self) -> Option<Self::Item> {
        self.count = self.count.checked_sub(1)?;
        let length = i32::from_be_bytes(*self.values.split_off(..4)?.first_chunk()?);
        Some(usize::try_from(length).ok().and_then(|length| self.values.split_off(..length)))
    }
}

/// A bound statement, perhaps half fetched.
pub struct Portal {
    /// The statement.
    pub prepared: Arc<PreparedStatement>,
    /// The parameters, until the portal runs.
    pub params: Params,
    /// The format of each result column.
    pub formats: Arc<[Format]>,
    /// The remaining rows, once the portal has run.
    pub rows: Option<RowSource>,
    /// The command tag, once the portal has run.
    pub tag: Option<String>,
    /// Rows sent so far.
    pub sent: usize,
    /// The number of savepoints that the session had set when the portal was bound.
    pub savepoints: u64,
}

impl Portal {
    /// Whether the portal has not run yet.
    pub fn is_fresh(&self) -> bool {
        self.rows.is_none() && self.tag.is_none()
    }
}

/// The inputs of a portal, kept to recreate it for a retry.
pub struct Bound {
    /// The statement.
    pub prepared: Arc<PreparedStatement>,
    /// The parameters.
    pub params: Params,
    /// The format of each result column.
    pub formats: Arc<[Format]>,
}

impl Bound {
    /// Creates a fresh portal.
    pub fn portal(&self) -> Portal {
        let (prepared, params, formats) =
            (self.prepared.clone(), self.params.clone(), self.formats.clone());
        // The portal belongs to no block.
        Portal { prepared, params, formats, rows: None, tag: None, sent: 0, savepoints: 0 }
    }
}

impl Portals {
    pub(super) fn portal(&self, name: &str) -> Option<&Portal> {
        if name.is_empty() { self.unnamed.as_ref() } else { self.portals.get(name) }
    }

    /// The format of each result column: no code means text, and a single one applies to all.
    pub fn formats(
        &mut self,
        codes: &[[u8; 2]],
        columns: usize,
    ) -> Result<Arc<[Format]>, SqlError> {
        if codes.len() > 1 && codes.len() != columns {
            return Err(violation(format!(
                "bind message has {} result formats but query has {columns} columns",
                codes.len()
            )));
        }
        format_at(codes, 0)?;
        let formats = (0..columns).map(|place| format_at(codes, place));
        if !formats.clone().map(Result::ok).eq(self.formats.iter().copied().map(Some)) {
            self.formats = formats.collect::<Result<_, _>>()?;
        }
        Ok(self.formats.clone())
    }

    /// The inputs of a portal that has not run yet.
    pub fn bound(&self, name: &str) -> Option<Bound> {
        let portal = self.portal(name)?;
        let small = size_of_params(&portal.params) <= PARAMS_BYTES_MAX;
        (portal.is_fresh() && small).then(|| Bound {
            prepared: portal.prepared.clone(),
            params: portal.params.clone(),
            formats: portal.formats.clone(),
        })
    }

    /// A prepared statement.
    pub fn statement(&self, name: &str) -> Option<&Arc<PreparedStatement>> {
        self.statements.get(name)
    }

    /// Stores a statement, replacing the unnamed one.
    pub fn put_statement(&mut self, name: String, prepared: Arc<PreparedStatement>) {
        self.statements.insert(name, prepared);
    }

    /// Removes one statement (`DEALLOCATE`), or all.
    pub fn deallocate(&mut self, name: Option<&str>) {
        match name {
            Some(name) => {
                self.statements.remove(name);
            }
            None => self.statements.clear(),
        }
    }

    /// A simple query ends the unnamed statement and portal.
    pub fn drop_unnamed(&mut self) {
        self.statements.remove("");
        self.taken.take_if(|name| name.is_empty());
        self.unnamed = None;
    }

    /// Portals live until the end of their transaction.
    pub fn drop_portals(&mut self) {
        self.portals.clear();
        self.taken = None;
        self.unnamed = None;
    }

    /// Closes the portals bound after a savepoint, which may have read rolled-back data.
    pub fn drop_portals_since(&mut self, savepoint: u64) {
        self.portals.retain(|_, portal| portal.savepoints < savepoint);
        self.taken = None;
        self.unnamed.take_if(|portal| portal.savepoints >= savepoint);
    }

    /// Closes a portal.
    pub fn close_portal(&mut self, name: &str) {
        self.remove_portal(name);
        self.taken.take_if(|taken| taken == name);
    }

    fn remove_portal(&mut self, name: &str) -> Option<Portal> {
        if name.is_empty() { self.unnamed.take() } else { self.portals.remove(name) }
    }

    /// Creates a portal from a statement and its parameters. `savepoints` is the number that the
    /// session has set so far. `catalog` has the labels of enumerated types.
    pub(super) fn bind(
        &mut self,
        bind: Binding<'_>,
        savepoints: u64,
        numbers: Option<&RowNumbers>,
        catalog: impl FnOnce() -> Arc<CatalogSnapshot>,
    ) -> Result<(), SqlError> {
        let Binding { portal: portal_name, statement: name, .. } = bind;
        let prepared = self.find(&name)?.clone();
        if !portal_name.is_empty() && self.portals.contains_key(&*portal_name) {
            return Err(SqlError::new(
                SqlState::DUPLICATE_CURSOR,
                format!("cursor \"{portal_name}\" already exists"),
            ));
        }
        let types = prepared.parameters();
        if bind.parameters.count != types.len() {
            return Err(violation(format!(
                "bind message supplies {} parameters, but prepared statement \"{name}\" \
                 requires {}",
                bind.parameters.count,
                types.len()
            )));
        }
        let codes = bind.parameter_formats;
        if codes.len() > 1 && codes.len() != types.len() {
            return Err(violation(format!(
                "bind message has {} parameter formats but {} parameters",
                codes.len(),
                types.len()
            )));
        }
        format_at(codes, 0)?;
        let is_of_a_user = |ty: &PgType| element_of(*ty).unwrap_or(*ty).is_of_a_user();
        let catalog = types.iter().any(is_of_a_user).then(catalog);
        let mut parsed = std::mem::take(&mut self.parsed);
        for (place, (value, ty)) in bind.parameters.zip(types).enumerate() {
            let format = format_at(codes, place)?;
            let current = catalog.as_ref().map_or(*ty, |catalog| catalog.with_current_labels(*ty));
            let param = parse_parameter(value, current, format, bind.encoding)?;
            parsed.push(match numbers.filter(|_| *ty == TID && !param.is_null()) {
                Some(numbers) if format == Format::Text => numbers.value_of(param.bytes()?)?,
                _ => param,
            });
        }
        let params = if parsed.is_empty() { Params::default() } else { parsed.drain(..).collect() };
        parsed.shrink_to(PARAMS_KEPT);
        self.parsed = parsed;
        let formats =
            self.formats(bind.result_formats, prepared.columns().map_or(0, <[_]>::len))?;
        let portal =
            Portal { prepared, params, formats, rows: None, tag: None, sent: 0, savepoints };
        self.put_portal(&portal_name, portal);
        Ok(())
    }

    /// Takes a portal out to run it.
    pub fn take_portal(&mut self, name: &str) -> Result<Portal, SqlError> {
        let portal = self.remove_portal(name).ok_or_else(|| no_portal(name))?;
        self.taken = Some(name.to_owned());
        Ok(portal)
    }

    /// Whether a portal is missing because its last run has failed.
    pub fn has_failed(&self, name: &str) -> bool {
        self.taken.as_deref() == Some(name)
    }

    /// Puts a portal back.
    pub fn put_portal(&mut self, name: &str, portal: Portal) {
        self.taken.take_if(|taken| taken == name);
        match name {
            "" => self.unnamed = Some(portal),
            name => _ = self.portals.insert(name.to_owned(), portal),
        }
    }

    /// Finds a prepared statement, or fails if there is none.
    pub fn find(&self, name: &str) -> Result<&Arc<PreparedStatement>, SqlError> {
        self.statements.get(name).ok_or_else(|| {
            let message = if name.is_empty() {
                String::from("unnamed prepared statement does not exist")
            } else {
                format!("prepared statement \"{name}\" does not exist")
            };
            SqlError::new(SqlState::INVALID_SQL_STATEMENT_NAME, message)
        })
    }

    /// Describes the parameters and columns of a statement.
    pub fn describe_statement(
        &self,
        name: &str,
        has_domains: bool,
        out: &mut impl Output,
    ) -> Result<(), Failure> {
        let prepared = self.find(name)?;
        out.put(Answer::Parameters(&prepared.parameter_oids(has_domains)))?;
        Ok(describe(prepared, &[], out)?)
    }

    /// Describes the columns of a portal.
    pub fn describe_portal(&self, name: &str, out: &mut impl Output) -> Result<(), Failure> {
        let portal = self.portal(name).ok_or_else(|| no_portal(name))?;
        Ok(describe(&portal.prepared, &portal.formats, out)?)
    }
}

/// The reason why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The statement failed.
    #[error(transparent)]
    Sql(#[from] SqlError),
    /// The output is closed.
    #[error(transparent)]
    Output(#[from] io::Error),
}

fn describe(
    prepared: &PreparedStatement,
    formats: &[Format],
    out: &mut impl Output,
) -> io::Result<()> {
    out.put(match prepared.columns() {
        Some(columns) => Answer::Columns(columns, formats),
        None => Answer::NoRows,
    })
}

fn no_portal(name: &str) -> SqlError {
    let message = format!("portal \"{name}\" does not exist");
    SqlError::new(SqlState::INVALID_CURSOR_NAME, message)
}

/// A protocol violation.
pub fn violation(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::PROTOCOL_VIOLATION, message)
}

/// The format at a place: no code means text, and a single one applies to all.
fn format_at(codes: &[[u8; 2]], place: usize) -> Result<Format, SqlError> {
    match codes.get(place).or(codes.first()).map_or(0, |code| i16::from_be_bytes(*code)) {
        0 => Ok(Format::Text),
        1 => Ok(Format::Binary),
        other => Err(violation(format!("unsupported format code: {other}"))),
    }
}

fn parse_parameter(
    value: Option<&[u8]>,
    ty: PgType,
    format: Format,
    encoding: Option<TextEncoding>,
) -> Result<Datum<'static>, SqlError> {
    match value {
        Some(bytes) if let (Some(encoding), Format::Binary) = (encoding, format) => {
            let decode = |text: &[u8]| Ok(encoding.decode(text)?.into_owned().into_bytes());
            parse_value(&recode::binary(bytes, ty, &decode)?, ty, format)
        }
        Some(bytes) => parse_value(bytes, ty, format),
        None => Ok(Datum::Null),
    }
}
