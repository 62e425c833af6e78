//! Scripts and data as people save them: with a byte-order mark, in UTF-16, with the line ends of
//! any system. Known binary formats are refused by name.

use std::io::{self, BufRead, BufReader, Read as _};

use encoding_rs::{Encoding, UTF_16BE, UTF_16LE};
use encoding_rs_io::DecodeReaderBytesBuilder;

/// Input that is read line by line.
pub struct Lines {
    input: Box<dyn BufRead + Send>,
    /// Whether a lone CR ends a line. That holds only until the first LF.
    splits_at_cr: bool,
    /// Whether the last line ended with a lone CR, which was replaced by LF.
    pub ended_with_cr: bool,
    /// Lines read so far.
    pub number: usize,
}

/// Signatures of files that are not scripts, with advice for each.
const NO_SCRIPTS: [(&[u8], &str); 4] = [
    (b"PGDMP", "it is a dump in pg_dump's custom format; read it with pg_restore -f - FILE"),
    (b"\x1f\x8b", "it is compressed; unpack it with gunzip -c FILE"),
    (b"\x28\xb5\x2f\xfd", "it is compressed; unpack it with zstdcat FILE"),
    (b"PK\x03\x04", "it is compressed; unpack it with unzip -p FILE"),
];

/// The encoding of text that is not in one that extends ASCII.
fn wide(head: &[u8]) -> Option<&'static Encoding> {
    match head {
        [0xff, 0xfe, ..] => Some(UTF_16LE),
        [0xfe, 0xff, ..] => Some(UTF_16BE),
        [a, 0, b, 0, ..] if *a > 0 && *b > 0 => Some(UTF_16LE),
        [0, a, 0, b, ..] if *a > 0 && *b > 0 => Some(UTF_16BE),
        _ => None,
    }
}

impl Lines {
    /// Lines of a script.
    ///
    /// # Errors
    /// The input cannot be read, or is not a script.
    pub fn of_script(mut input: Box<dyn BufRead + Send>) -> io::Result<Self> {
        let head = input.fill_buf()?;
        if let Some((_, why)) = NO_SCRIPTS.iter().find(|(magic, _)| head.starts_with(magic)) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, *why));
        }
        if let Some(encoding) = wide(head) {
            let decoded = DecodeReaderBytesBuilder::new().encoding(Some(encoding)).build(input);
            input = Box::new(BufReader::new(decoded));
        }
        if input.fill_buf()?.starts_with("\u{feff}".as_bytes()) {
            input.consume('\u{feff}'.len_utf8());
        }
        let head = input.fill_buf()?;
        let splits_at_cr = head.contains(&b'\r') && !head.contains(&b'\n');
        Ok(Self { splits_at_cr, ..Self::of_data(input) })
    }

    /// Lines of data, whatever that is.
    pub fn of_data(input: Box<dyn BufRead + Send>) -> Self {
        Self { input, splits_at_cr: false, ended_with_cr: false, number: 0 }
    }

    /// Reads the next line with its end into an empty buffer. Returns whether there was one.
    ///
    /// # Errors
    /// The input cannot be read.
    pub fn next(&mut self, line: &mut Vec<u8>) -> io::Result<bool> {
        self.ended_with_cr = false;
        if self.splits_at_cr {
            self.read_to_cr_or_lf(line)?;
        } else {
            self.input.read_until(b'\n', line)?;
        }
        self.number += usize::from(!line.is_empty());
        Ok(!line.is_empty())
    }

    fn read_to_cr_or_lf(&mut self, line: &mut Vec<u8>) -> io::Result<()> {
        for byte in self.input.by_ref().bytes() {
            let byte = byte?;
            self.ended_with_cr = byte == b'\r';
            self.splits_at_cr = byte != b'\n';
            if matches!(byte, b'\r' | b'\n') {
                line.push(b'\n');
                break;
            }
            line.push(byte);
        }
        Ok(())
    }
}

/// Why a line is no text.
pub fn not_utf8(line: &[u8], error: std::str::Utf8Error) -> String {
    let at = error.valid_up_to();
    let byte = line.get(at).copied().unwrap_or(0);
    format!(
        "this line is not UTF-8 (byte 0x{byte:02x} at place {}); save the file as UTF-8, or \
         convert it, for instance with iconv -f WINDOWS-1252 -t UTF-8\n",
        at + 1
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> io::Result<Vec<String>> {
        let mut lines = Lines::of_script(Box::new(io::Cursor::new(bytes.to_vec())))?;
        let (mut found, mut line) = (Vec::new(), Vec::new());
        while lines.next(&mut line)? {
            found.push(String::from_utf8(std::mem::take(&mut line)).expect("is UTF-8"));
        }
        assert_eq!(lines.number, found.len());
        Ok(found)
    }

    #[test]
    fn scripts_are_read_however_they_were_saved() {
        let text = "select 'ä';\nselect 2;\n";
        let utf16 = |to_bytes: fn(u16) -> [u8; 2], mark: &str| -> Vec<u8> {
            format!("{mark}{text}").encode_utf16().flat_map(to_bytes).collect()
        };
        for saved in [
            text.as_bytes().to_vec(),
            format!("\u{feff}{text}").into_bytes(),
            text.replace('\n', "\r").into_bytes(),
            utf16(u16::to_le_bytes, "\u{feff}"),
            utf16(u16::to_be_bytes, "\u{feff}"),
            utf16(u16::to_le_bytes, ""),
            utf16(u16::to_be_bytes, ""),
        ] {
            let lines = read(&saved).expect("is read");
            assert_eq!(lines, ["select 'ä';\n", "select 2;\n"], "{saved:?}");
        }
        assert_eq!(read(b"").expect("is read"), Vec::<String>::new());
        assert_eq!(read(b"a\r\nb").expect("is read"), ["a\r\n", "b"]);
    }

    #[test]
    fn what_is_no_script_is_refused_by_name() {
        for (magic, why) in NO_SCRIPTS {
            let error = read(&[magic, b"more"].concat()).expect_err("is no script");
            assert_eq!(error.to_string(), why);
        }
    }
}
