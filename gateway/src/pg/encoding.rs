//! Messages from and to a client whose text is not UTF-8.
//!
//! Binary parameters are left to the session: only the statement knows their types.

use bytes::{BufMut as _, BytesMut};
use quorate_planner::encodings::TextEncoding;
use quorate_planner::error::SqlError;

use super::wire::WireError;

/// A message being copied, with its text in another encoding.
struct Rewrite<'a, F> {
    rest: &'a [u8],
    out: BytesMut,
    recode: F,
}

impl<'a, F: Fn(&[u8], &mut BytesMut) -> Result<(), SqlError>> Rewrite<'a, F> {
    /// Copies bytes; `None` if there are not enough.
    fn bytes(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(count)?;
        self.rest = rest;
        self.out.extend_from_slice(taken);
        Some(taken)
    }

    /// Copies a two-byte number.
    fn count(&mut self) -> Option<usize> {
        let bytes = self.bytes(2)?;
        Some(usize::from(u16::from_be_bytes([bytes[0], bytes[1]])))
    }

    /// Recodes `count` bytes.
    fn text(&mut self, count: usize) -> Option<Result<(), SqlError>> {
        let (text, rest) = self.rest.split_at_checked(count)?;
        self.rest = rest;
        Some((self.recode)(text, &mut self.out))
    }

    /// Recodes a zero-terminated string.
    fn ended(&mut self) -> Option<Result<(), SqlError>> {
        let end = self.rest.iter().position(|byte| *byte == 0)?;
        self.text(end + 1)
    }

    /// Recodes two zero-terminated strings.
    fn both_ended(&mut self) -> Option<Result<(), SqlError>> {
        match self.ended()? {
            Ok(()) => self.ended(),
            refused => Some(refused),
        }
    }

    /// Recodes the parameters of a `Bind` that are text.
    fn parameters(&mut self) -> Option<Result<(), SqlError>> {
        let formats = self.count()?;
        let formats = self.bytes(2 * formats)?.to_vec();
        for i in 0..self.count()? {
            let format = match formats.len() {
                0 => 0,
                2 => formats[1],
                _ => *formats.get(2 * i + 1)?,
            };
            let (length, rest) = self.rest.split_first_chunk::<4>()?;
            let count = usize::try_from(i32::from_be_bytes(*length)).ok();
            match count.filter(|_| format == 0) {
                Some(count) => {
                    self.rest = rest;
                    let at = self.out.len();
                    self.out.put_i32(0);
                    if let Err(error) = self.text(count)? {
                        return Some(Err(error));
                    }
                    let length = i32::try_from(self.out.len() - at - 4).ok()?;
                    self.out[at..at + 4].copy_from_slice(&length.to_be_bytes());
                }
                None => {
                    self.bytes(4 + count.unwrap_or_default())?;
                }
            }
        }
        Some(Ok(()))
    }
}

/// Fills in the length field of a message.
fn measured(message: &mut BytesMut, start: usize) {
    let length = i32::try_from(message.len() - start - 1).unwrap_or(i32::MAX);
    message[start + 1..start + 5].copy_from_slice(&length.to_be_bytes());
}

/// Converts the text in a client's message to UTF-8. A malformed message is left unchanged, and is
/// refused when its shape is checked.
pub(super) fn incoming(encoding: TextEncoding, frame: BytesMut) -> Result<BytesMut, WireError> {
    let Some((head, body)) = frame.split_at_checked(5) else { return Ok(frame) };
    if body.is_ascii() {
        return Ok(frame);
    }
    let recode = |text: &[u8], out: &mut BytesMut| {
        out.extend_from_slice(encoding.decode(text)?.as_bytes());
        Ok(())
    };
    let mut rewrite = Rewrite { rest: body, out: BytesMut::from(head), recode };
    let done = match head[0] {
        b'Q' | b'E' | b'f' => rewrite.ended(),
        b'D' | b'C' => rewrite.bytes(1).is_some().then(|| rewrite.ended()).flatten(),
        b'P' => rewrite.both_ended(),
        b'B' => match rewrite.both_ended() {
            Some(Ok(())) => rewrite.parameters(),
            other => other,
        },
        _ => None,
    };
    match done {
        Some(Ok(())) => {
            let rest = rewrite.rest;
            rewrite.out.extend_from_slice(rest);
            measured(&mut rewrite.out, 0);
            Ok(rewrite.out)
        }
        Some(Err(error)) => Err(WireError::Protocol(error.message.clone())),
        None => Ok(frame),
    }
}

/// Converts the text of the message at `start` to the client's encoding, with a question mark for
/// each character that the encoding lacks.
pub(super) fn outgoing(encoding: TextEncoding, output: &mut BytesMut, start: usize) {
    let Some((head, body)) = output[start..].split_at_checked(5) else { return };
    if body.is_ascii() || !matches!(head[0], b'E' | b'N' | b'S' | b'C' | b'A' | b'T') {
        return;
    }
    let recode = |text: &[u8], out: &mut BytesMut| {
        for c in String::from_utf8_lossy(text).chars() {
            let bytes =
                encoding.encode(c.encode_utf8(&mut [0; 4])).map(|encoded| encoded.into_owned());
            out.extend_from_slice(&bytes.unwrap_or_else(|_| vec![b'?']));
        }
        Ok(())
    };
    let mut rewrite = Rewrite { rest: body, out: BytesMut::from(head), recode };
    // The number of bytes before and between the strings.
    let between = match head[0] {
        b'A' => rewrite.bytes(4).map_or(0, |_| 0),
        b'T' => rewrite.bytes(2).map_or(0, |_| 18),
        _ => 0,
    };
    while rewrite.ended().is_some() && rewrite.bytes(between).is_some() {}
    let rest = rewrite.rest;
    rewrite.out.extend_from_slice(rest);
    measured(&mut rewrite.out, 0);
    let message = rewrite.out;
    output.truncate(start);
    output.extend_from_slice(&message);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn latin1() -> TextEncoding {
        TextEncoding::named("LATIN1").unwrap()
    }

    fn frame(kind: u8, body: &[u8]) -> BytesMut {
        let mut frame = BytesMut::from(&[kind, 0, 0, 0, 0][..]);
        frame.extend_from_slice(body);
        measured(&mut frame, 0);
        frame
    }

    #[test]
    fn text_in_messages_is_recoded_and_numbers_are_not() {
        let parsed = incoming(latin1(), frame(b'P', b"\xfc\0SELECT '\xfc'\0\x00\x01\0\0\0\xff"));
        let wanted = "ü\0SELECT 'ü'\0";
        assert_eq!(parsed.unwrap()[5..], *[wanted.as_bytes(), b"\x00\x01\0\0\0\xff"].concat());
        let bind = b"\0\0\0\x02\0\0\0\x01\0\x03\0\0\0\x01\xfc\0\0\0\x01\xfc\xff\xff\xff\xff\0\0";
        let wanted =
            b"\0\0\0\x02\0\0\0\x01\0\x03\0\0\0\x02\xc3\xbc\0\0\0\x01\xfc\xff\xff\xff\xff\0\0";
        // Three parameters need three formats, or one.
        assert_eq!(incoming(latin1(), frame(b'B', bind)).unwrap()[5..], *bind);
        let formats = |body: &[u8]| [&body[..3], b"\x03\0\0\0\x01\0\0", &body[8..]].concat();
        let bound = incoming(latin1(), frame(b'B', &formats(bind))).unwrap();
        assert_eq!(bound[5..], *formats(wanted));
        assert_eq!(bound, frame(b'B', &formats(wanted)));
    }

    #[test]
    fn names_of_columns_and_errors_are_recoded() {
        let mut output = BytesMut::from("before");
        let field = [&[0xff; 18][..]].concat();
        let fields = [&b"\0\x02"[..], "ü\0".as_bytes(), &field, b"b\0", &field].concat();
        output.extend_from_slice(&frame(b'T', &fields));
        outgoing(latin1(), &mut output, 6);
        let wanted = [&b"\0\x02"[..], b"\xfc\0", &field, b"b\0", &field].concat();
        assert_eq!(output[6..], *frame(b'T', &wanted));
        let mut output = frame(b'E', "Mgrün €\0\0".as_bytes());
        outgoing(latin1(), &mut output, 0);
        assert_eq!(output, frame(b'E', b"Mgr\xfcn ?\0\0"));
    }

    proptest! {
        #[test]
        fn any_message_is_taken_without_a_panic(
            kind in prop::sample::select(b"QPBDCEfdXT".to_vec()),
            body in prop::collection::vec(prop::sample::select(vec![0u8, 1, 2, 200, 255]), 0..32),
        ) {
            let _ = incoming(latin1(), frame(kind, &body));
            let _ = incoming(TextEncoding::named("SJIS").unwrap(), frame(kind, &body));
            outgoing(latin1(), &mut frame(kind, &body), 0);
        }
    }
}
