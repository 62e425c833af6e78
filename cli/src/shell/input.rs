//! Scripts in UTF-8, or in UTF-16 with a byte-order mark. Known binary formats are refused by name.

use std::io::{self, BufRead, BufReader};

use encoding_rs::Encoding;
use encoding_rs_io::DecodeReaderBytesBuilder;

/// Input that is read line by line.
pub struct Lines {
    input: Box<dyn BufRead + Send>,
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
        // A backslash command would take the rest of such a file for its arguments.
        if head.contains(&b'\r') && !head.contains(&b'\n') && head.contains(&b'\\') {
            let why = "its lines end with CR alone; save it with LF or CRLF";
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        if Encoding::for_bom(head).is_some() {
            let mut decoder = DecodeReaderBytesBuilder::new();
            let decoded = decoder.utf8_passthru(true).strip_bom(true).build(input);
            input = Box::new(BufReader::new(decoded));
        }
        Ok(Self::of_data(input))
    }

    /// Lines of data, whatever that is.
    pub fn of_data(input: Box<dyn BufRead + Send>) -> Self {
        Self { input, number: 0 }
    }

    /// Reads the next line with its end into an empty buffer. Returns whether there was one.
    ///
    /// # Errors
    /// The input cannot be read.
    pub fn next(&mut self, line: &mut Vec<u8>) -> io::Result<bool> {
        self.input.read_until(b'\n', line)?;
        self.number += usize::from(!line.is_empty());
        Ok(!line.is_empty())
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
            utf16(u16::to_le_bytes, "\u{feff}"),
            utf16(u16::to_be_bytes, "\u{feff}"),
        ] {
            let lines = read(&saved).expect("is read");
            assert_eq!(lines, ["select 'ä';\n", "select 2;\n"], "{saved:?}");
        }
        assert_eq!(read(b"").expect("is read"), Vec::<String>::new());
        assert_eq!(read(b"a\r\nb").expect("is read"), ["a\r\n", "b"]);
        let error = read(b"\\echo a\rselect 2;\r").expect_err("the command would take all");
        assert!(error.to_string().contains("CR alone"), "{error}");
    }

    #[test]
    fn what_is_no_script_is_refused_by_name() {
        for (magic, why) in NO_SCRIPTS {
            let error = read(&[magic, b"more"].concat()).expect_err("is no script");
            assert_eq!(error.to_string(), why);
        }
    }
}
