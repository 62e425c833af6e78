//! Decoding of a text that arrives in pieces.

use encoding_rs::{Decoder, DecoderResult, Encoding};

use super::{CONTROLS, TextEncoding};

/// Bytes that are no text in their encoding.
#[derive(Debug)]
pub struct Malformed;

/// Turns the pieces of a text into UTF-8.
#[derive(Debug)]
pub struct TextDecoder {
    library: Decoder,
    declared: &'static Encoding,
    has_controls: bool,
}

impl TextDecoder {
    /// A decoder for a file, in which a byte-order mark overrides the encoding.
    pub fn of_file(encoding: TextEncoding) -> Self {
        Self::new(encoding, encoding.library().new_decoder())
    }

    pub(super) fn new(encoding: TextEncoding, library: Decoder) -> Self {
        Self { library, declared: encoding.library(), has_controls: encoding.has_controls() }
    }

    /// Appends the UTF-8 of the next piece to `text`; `last`: there are no more.
    ///
    /// # Errors
    /// At the first malformed code, when all before it has been appended.
    pub fn push(&mut self, bytes: &[u8], last: bool, text: &mut Vec<u8>) -> Result<(), Malformed> {
        let mut from = 0;
        let scanned = if self.has_controls { bytes } else { &[] };
        for (at, byte) in scanned.iter().enumerate().filter(|(_, byte)| CONTROLS.contains(*byte)) {
            self.decode(&bytes[from..=at], false, text)?;
            from = at + 1;
            if self.library.encoding() == self.declared {
                let begins_character = |byte: &u8| !(0x80..0xC0).contains(byte);
                text.truncate(text.iter().rposition(begins_character).unwrap_or(0));
                text.extend_from_slice(char::from(*byte).encode_utf8(&mut [0; 4]).as_bytes());
            }
        }
        self.decode(&bytes[from..], last, text)
    }

    fn decode(&mut self, mut rest: &[u8], last: bool, text: &mut Vec<u8>) -> Result<(), Malformed> {
        loop {
            let needed = self.library.max_utf8_buffer_length_without_replacement(rest.len());
            let start = text.len();
            text.resize(start + needed.unwrap_or(rest.len() * 3 + 16), 0);
            let (result, read, written) =
                self.library.decode_to_utf8_without_replacement(rest, &mut text[start..], last);
            text.truncate(start + written);
            rest = &rest[read..];
            match result {
                DecoderResult::InputEmpty => return Ok(()),
                DecoderResult::OutputFull => {}
                DecoderResult::Malformed(..) => return Err(Malformed),
            }
        }
    }
}
