//! Messages to the client: errors, notices and rows.

use bytes::{BufMut, BytesMut};
use pgwire::messages::PgWireBackendMessage;
use pgwire::messages::copy::{CopyDone, CopyInResponse, CopyOutResponse};
use pgwire::messages::data::ParameterDescription;
use pgwire::messages::extendedquery::{CloseComplete, PortalSuspended};
use pgwire::messages::response::{
    EmptyQueryResponse, ErrorResponse, NoticeResponse, NotificationResponse, ReadyForQuery,
    TransactionStatus,
};
use pgwire::messages::startup::ParameterStatus;
use quorate_planner::encodings::TextEncoding;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::keyenc::Datum;
use quorate_planner::memory::Ledger;
use quorate_planner::types::{Format, PgType, encode_cell, recode};

use crate::executor::{Notice, OutColumn, Status};
use crate::session::output::Answer;

/// An error.
pub fn error(error: &SqlError, fatal: bool) -> PgWireBackendMessage {
    let severity = if fatal { "FATAL" } else { "ERROR" };
    PgWireBackendMessage::ErrorResponse(ErrorResponse::new(fields(severity, error)))
}

/// The fields of an error or notice (severity, SQLSTATE, message, …) in the protocol's order.
fn fields(severity: &str, error: &SqlError) -> Vec<(u8, String)> {
    let mut fields = vec![
        (b'S', severity.to_string()),
        (b'V', severity.to_string()),
        (b'C', error.sqlstate.code().to_string()),
        (b'M', clean(&error.message)),
    ];
    let mut optional = |code: u8, value: Option<String>| {
        if let Some(value) = value {
            fields.push((code, clean(&value)));
        }
    };
    optional(b'D', error.detail.clone());
    optional(b'H', error.hint.clone());
    optional(b'P', error.position.map(|p| p.to_string()));
    optional(b'W', error.context.clone());
    optional(b's', error.schema.clone());
    optional(b't', error.table.clone());
    optional(b'c', error.column.clone());
    optional(b'd', error.data_type.clone());
    optional(b'n', error.constraint.clone());
    optional(b'R', super::routines::of(error).map(str::to_owned));
    fields
}

/// A notice or warning.
fn notice(notice: &Notice) -> PgWireBackendMessage {
    let fields = fields(notice.severity, &notice.fields);
    PgWireBackendMessage::NoticeResponse(NoticeResponse::new(fields))
}

/// Strings are zero-terminated on the wire, so they must not contain a zero byte.
fn clean(text: &str) -> String {
    text.replace('\0', "")
}

/// `ReadyForQuery` with the transaction's status.
pub fn ready(status: Status) -> PgWireBackendMessage {
    let status = match status {
        Status::Idle => TransactionStatus::Idle,
        Status::InTransaction => TransactionStatus::Transaction,
        Status::Failed => TransactionStatus::Error,
    };
    PgWireBackendMessage::ReadyForQuery(ReadyForQuery::new(status))
}

/// The message of an answer.
pub fn message(answer: Answer<'_>) -> PgWireBackendMessage {
    use PgWireBackendMessage as Message;
    match answer {
        Answer::Parsed
        | Answer::Bound
        | Answer::NoRows
        | Answer::Columns(..)
        | Answer::Complete(_) => {
            unreachable!("the module `frequent` encodes these")
        }
        Answer::Closed => Message::CloseComplete(CloseComplete::new()),
        Answer::Parameters(oids) => {
            Message::ParameterDescription(ParameterDescription::new(oids.to_vec()))
        }
        Answer::Empty => Message::EmptyQueryResponse(EmptyQueryResponse::new()),
        Answer::Suspended => Message::PortalSuspended(PortalSuspended::new()),
        Answer::CopyOut { columns, binary } => {
            let (format, columns, formats) = copy_shape(columns, binary);
            Message::CopyOutResponse(CopyOutResponse::new(format, columns, formats))
        }
        Answer::CopyIn { columns, binary } => {
            let (format, columns, formats) = copy_shape(columns, binary);
            Message::CopyInResponse(CopyInResponse::new(format, columns, formats))
        }
        Answer::CopyDone => Message::CopyDone(CopyDone::new()),
        Answer::Notice(raised) => notice(raised),
        Answer::Notification(sent) => Message::NotificationResponse(NotificationResponse::new(
            sent.pid,
            sent.channel.clone(),
            sent.payload.clone(),
        )),
        Answer::Setting(name, value) => Message::ParameterStatus(ParameterStatus::new(name, value)),
        Answer::Error(why) => error(why, false),
        Answer::Fatal(why) => error(why, true),
        Answer::Ready(status) => ready(status),
    }
}

/// The format of a `COPY`, and of each of its columns.
fn copy_shape(columns: usize, binary: bool) -> (i8, i16, Vec<i16>) {
    let count = i16::try_from(columns).unwrap_or(i16::MAX);
    (i8::from(binary), count, vec![i16::from(binary); columns])
}

/// The encoding of a row's cells.
pub struct Cells<'a> {
    /// The columns.
    pub columns: &'a [OutColumn],
    /// The format of each column.
    pub formats: &'a [Format],
    /// The client's encoding, if it is not UTF-8.
    pub encoding: Option<TextEncoding>,
}

impl Cells<'_> {
    /// Converts the text of a cell to the client's encoding.
    fn recode(&self, ty: &PgType, format: Format, cell: &mut Vec<u8>) -> Result<(), SqlError> {
        let Some(encoding) = self.encoding else { return Ok(()) };
        let encode =
            |text: &[u8]| Ok(encoding.encode(&String::from_utf8_lossy(text))?.into_owned());
        *cell = match format {
            Format::Text => encode(cell)?,
            Format::Binary => recode::binary(cell, *ty, &encode)?.into_owned(),
        };
        Ok(())
    }
}

/// Appends one `DataRow`, encoded in place.
pub fn data_row<'v>(
    output: &mut BytesMut,
    values: impl Iterator<Item = &'v Datum<'static>>,
    cells: &Cells<'_>,
    scratch: &mut Vec<u8>,
) -> Result<(), SqlError> {
    let start = output.len();
    // A row can show one large value many times.
    let mut memory = Ledger::shared().working_memory();
    output.put_u8(b'D');
    output.put_i32(0);
    output.put_i16(i16::try_from(cells.columns.len()).map_err(|_| too_wide())?);
    for ((value, OutColumn { ty, .. }), format) in values.zip(cells.columns).zip(cells.formats) {
        if value.is_null() {
            output.put_i32(-1);
            continue;
        }
        scratch.clear();
        let encoded = encode_cell(value, *ty, *format, scratch)
            .and_then(|()| memory.set(output.len() - start));
        if let Err(e) = encoded.and_then(|()| cells.recode(ty, *format, scratch)) {
            output.truncate(start);
            return Err(e);
        }
        output.put_i32(i32::try_from(scratch.len()).map_err(|_| too_wide())?);
        output.put_slice(scratch);
    }
    let len = i32::try_from(output.len() - start - 1).map_err(|_| too_wide())?;
    output[start + 1..start + 5].copy_from_slice(&len.to_be_bytes());
    Ok(())
}

fn too_wide() -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "a row is too wide for the protocol")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_notice_has_its_detail_hint_and_context() {
        let fields = SqlError::new(SqlState::SUCCESSFUL_COMPLETION, "m");
        let raised = fields.with_detail("d").with_hint("h").in_context("c").into();
        let PgWireBackendMessage::NoticeResponse(sent) = notice(&raised) else {
            panic!("a notice is sent as one");
        };
        let shown = sent.fields.iter().map(|(code, text)| format!("{}={text}", char::from(*code)));
        let expected = ["S=NOTICE", "V=NOTICE", "C=00000", "M=m", "D=d", "H=h", "W=c"];
        assert_eq!(shown.collect::<Vec<_>>(), expected);
    }
}
