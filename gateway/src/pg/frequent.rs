//! The messages of every statement, decoded in place and encoded straight into the output. All
//! others go through `pgwire`.

use std::borrow::Cow;
use std::fmt::Write as _;

use bytes::{BufMut as _, BytesMut};
use quorate_planner::encodings::TextEncoding;
use quorate_planner::types::Format;

use super::shape::Body;
use crate::executor::Status;
use crate::session::Request;
use crate::session::output::Answer;
use crate::session::portals::{Binding, Parameters};

fn name<'a>(body: &mut Body<'a>) -> Option<Cow<'a, str>> {
    body.string().map(String::from_utf8_lossy)
}

fn format_codes<'a>(body: &mut Body<'a>) -> Option<&'a [[u8; 2]]> {
    Some(body.array(2)?.as_chunks().0)
}

/// The request of a well-formed `Bind`, `Describe` of a portal, `Execute` or `Sync`.
pub fn request(frame: &[u8], encoding: Option<TextEncoding>) -> Option<Request<'_>> {
    let body = &mut Body(frame.get(5..)?);
    let request = match frame[0] {
        b'B' => {
            let (portal, statement) = (name(body)?, name(body)?);
            let (parameter_formats, count) = (format_codes(body)?, body.count()?);
            let values = body.0;
            (0..count).try_for_each(|_| body.value())?;
            let parameters = Parameters { count, values };
            let result_formats = format_codes(body)?;
            Request::Bind(Binding {
                portal,
                statement,
                parameter_formats,
                parameters,
                result_formats,
                encoding,
            })
        }
        b'D' if body.take(1)? == b"P" => {
            Request::DescribePortal(str::from_utf8(body.string()?).ok()?)
        }
        b'E' => {
            let (portal, limit) = (name(body)?, i32::from_be_bytes(*body.take(4)?.first_chunk()?));
            let rows_max = usize::try_from(limit).ok().filter(|rows| *rows > 0);
            Request::Execute { portal, rows_max: rows_max.unwrap_or(usize::MAX) }
        }
        b'S' => Request::Sync,
        _ => return None,
    };
    body.end().map(|()| request)
}

/// The complete messages at the start of some input.
pub fn frames(mut input: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = u32::from_be_bytes(*input.get(1..)?.first_chunk()?);
        input.split_off(..=usize::try_from(length).ok().filter(|length| *length >= 4)?)
    })
}

/// The requests of those messages, up to the first one that is decoded elsewhere.
pub fn requests(input: &[u8]) -> impl Iterator<Item = Request<'_>> {
    frames(input).map_while(|frame| request(frame, None))
}

/// Whether some input starts with a statement that another follows before any `Sync`.
pub fn is_pipeline(input: &[u8]) -> bool {
    frames(input).map(|frame| frame[0]).filter(|kind| *kind != b'D').take(3).eq(*b"BEB")
        && input[0] == b'B'
}

fn message(output: &mut BytesMut, kind: u8, put_body: impl FnOnce(&mut BytesMut)) {
    output.put_slice(&[kind, 0, 0, 0, 0]);
    let start = output.len() - 4;
    put_body(output);
    let length = u32::try_from(output.len() - start).expect("these messages are short");
    output[start..start + 4].copy_from_slice(&length.to_be_bytes());
}

/// Appends an answer, and returns whether it is one of those that are encoded here.
pub fn put(output: &mut BytesMut, answer: &Answer<'_>) -> bool {
    match answer {
        Answer::Parsed => message(output, b'1', |_| {}),
        Answer::Bound => message(output, b'2', |_| {}),
        Answer::NoRows => message(output, b'n', |_| {}),
        Answer::Complete(tag) => message(output, b'C', |body| {
            // A buffer grows as needed, so writing to it cannot fail.
            let _ = write!(body, "{tag}\0");
        }),
        Answer::Ready(status) => message(output, b'Z', |body| {
            body.put_u8(match status {
                Status::Idle => b'I',
                Status::InTransaction => b'T',
                Status::Failed => b'E',
            });
        }),
        Answer::Columns(columns, formats) => message(output, b'T', |body| {
            body.put_u16(u16::try_from(columns.len()).unwrap_or(u16::MAX));
            for (place, column) in columns.iter().enumerate() {
                column.name.split('\0').for_each(|part| body.put_slice(part.as_bytes()));
                body.put_u8(0);
                body.put_u32(column.table_oid);
                body.put_i16(column.column_no);
                body.put_u32(column.ty.oid());
                body.put_i16(column.ty.typlen());
                body.put_i32(column.ty.typmod());
                body.put_i16(i16::from(formats.get(place) == Some(&Format::Binary)));
            }
        }),
        _ => return false,
    }
    true
}

#[cfg(test)]
mod tests {
    use pgwire::messages::{DecodeContext, PgWireFrontendMessage, ProtocolVersion};
    use proptest::prelude::*;

    use super::super::shape;
    use super::*;

    /// Small numbers and zeros produce bodies that are nearly valid.
    static BYTES: [u8; 7] = [0, 0, 0, 0, 0, 1, 255];

    proptest! {
        #[test]
        fn a_bind_is_read_as_pgwire_reads_it(
            body in prop::collection::vec(prop::sample::select(&BYTES[..]), 8..18),
        ) {
            let length = u32::try_from(body.len() + 4).unwrap().to_be_bytes();
            let frame = [&b"B"[..], &length, &body].concat();
            let ours = request(&frame, None);
            prop_assert_eq!(ours.is_some(), shape::fits(b'B', &body));
            let Some(Request::Bind(ours)) = ours else { return Ok(()) };
            let mut context = DecodeContext::default();
            context.protocol_version = ProtocolVersion::PROTOCOL3_0;
            (context.awaiting_frontend_ssl, context.awaiting_frontend_startup) = (false, false);
            let theirs = PgWireFrontendMessage::decode(&mut BytesMut::from(&frame[..]), &context);
            let Ok(Some(PgWireFrontendMessage::Bind(theirs))) = theirs else { panic!("no Bind") };
            prop_assert_eq!(ours.statement, theirs.statement_name.unwrap_or_default());
            prop_assert!(ours.parameters.eq(theirs.parameters.iter().map(Option::as_deref)));
            let codes = ours.result_formats.iter().map(|code| i16::from_be_bytes(*code));
            prop_assert!(codes.eq(theirs.result_column_format_codes));
        }
    }
}
