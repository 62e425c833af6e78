//! Encodings of text, by the names that PostgreSQL has for them. The tables are those of the
//! WHATWG.

mod decoder;

use std::borrow::Cow;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::LazyLock;

use encoding_rs::Encoding;

pub use self::decoder::{Malformed, TextDecoder};
use crate::error::{SqlError, SqlResult, SqlState};

/// An encoding that a client or a file may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TextEncoding {
    /// The encoding's name in PostgreSQL.
    pub name: &'static str,
    /// PostgreSQL's aliases for the encoding, without punctuation.
    other: &'static [&'static str],
    label: &'static str,
}

const fn known(
    name: &'static str,
    other: &'static [&'static str],
    label: &'static str,
) -> TextEncoding {
    TextEncoding { name, other, label }
}

/// The PostgreSQL encodings that the library converts.
const ENCODINGS: [TextEncoding; 37] = [
    TextEncoding::UTF8,
    known("SQL_ASCII", &[], "utf-8"),
    known("LATIN1", &["iso88591"], "latin1"),
    known("LATIN2", &["iso88592"], "iso-8859-2"),
    known("LATIN3", &["iso88593"], "iso-8859-3"),
    known("LATIN4", &["iso88594"], "iso-8859-4"),
    known("LATIN5", &["iso88599"], "windows-1254"),
    known("LATIN6", &["iso885910"], "iso-8859-10"),
    known("LATIN7", &["iso885913"], "iso-8859-13"),
    known("LATIN8", &["iso885914"], "iso-8859-14"),
    known("LATIN9", &["iso885915"], "iso-8859-15"),
    known("LATIN10", &["iso885916"], "iso-8859-16"),
    known("ISO_8859_5", &[], "iso-8859-5"),
    known("ISO_8859_6", &[], "iso-8859-6"),
    known("ISO_8859_7", &[], "iso-8859-7"),
    known("ISO_8859_8", &[], "iso-8859-8"),
    known("KOI8R", &["koi8"], "koi8-r"),
    known("KOI8U", &[], "koi8-u"),
    known("WIN866", &["alt", "windows866"], "ibm866"),
    known("WIN874", &["windows874"], "windows-874"),
    known("WIN1250", &["windows1250"], "windows-1250"),
    known("WIN1251", &["windows1251", "win"], "windows-1251"),
    known("WIN1252", &["windows1252"], "windows-1252"),
    known("WIN1253", &["windows1253"], "windows-1253"),
    known("WIN1254", &["windows1254"], "windows-1254"),
    known("WIN1255", &["windows1255"], "windows-1255"),
    known("WIN1256", &["windows1256"], "windows-1256"),
    known("WIN1257", &["windows1257"], "windows-1257"),
    known("WIN1258", &["windows1258", "abc", "tcvn", "tcvn5712", "vscii"], "windows-1258"),
    known("SJIS", &["shiftjis", "mskanji", "win932", "windows932"], "shift_jis"),
    known("EUC_JP", &[], "euc-jp"),
    known("EUC_KR", &[], "euc-kr"),
    known("UHC", &["win949", "windows949"], "euc-kr"),
    known("EUC_CN", &[], "gbk"),
    known("GBK", &["win936", "windows936"], "gbk"),
    known("GB18030", &[], "gb18030"),
    known("BIG5", &["win950", "windows950"], "big5"),
];

/// The control codes of ISO 8859. The library takes LATIN1 and LATIN5 for code pages of Windows,
/// which print them.
const CONTROLS: Range<u8> = 0x80..0xA0;

/// The first of the rows that EUC-JP leaves to its users.
const EUC_JP_PRIVATE: u8 = 0xF5;

/// The codes of JIS X 0212 in EUC-JP, which the library reads but does not write.
static JIS_X_0212: LazyLock<HashMap<char, [u8; 3]>> = LazyLock::new(|| {
    let read = |code: [u8; 3]| {
        let text =
            encoding_rs::EUC_JP.decode_without_bom_handling_and_without_replacement(&code)?;
        Some((text.chars().next()?, code))
    };
    let codes = (0xA1..=0xFE).flat_map(|row| (0xA1..=0xFE).map(move |cell| [0x8F, row, cell]));
    codes.filter_map(read).collect()
});

/// Reduces a name to its letters and digits, which alone are significant.
fn plain(name: &str) -> String {
    name.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_lowercase()).collect()
}

impl TextEncoding {
    /// UTF-8, the internal encoding.
    pub const UTF8: Self = known("UTF8", &["unicode"], "utf-8");

    /// Looks up the encoding that a client or a file declares.
    pub fn named(name: &str) -> Option<Self> {
        let name = plain(name);
        let is_meant =
            |known: &&Self| plain(known.name) == name || known.other.contains(&name.as_str());
        ENCODINGS.iter().find(is_meant).copied()
    }

    /// Looks up a file's encoding, which may be one that PostgreSQL clients cannot use, like
    /// UTF-16.
    pub fn of_file(name: &str) -> Option<Self> {
        let other = || Encoding::for_label(name.trim().as_bytes());
        Self::named(name).or_else(|| other().map(|found| known(found.name(), &[], found.name())))
    }

    /// Whether PostgreSQL has an encoding of this name that the library does not convert.
    pub fn is_lacking(name: &str) -> bool {
        let name = plain(name);
        ["euctw", "johab", "muleinternal", "2004"].iter().any(|lacking| name.ends_with(lacking))
    }

    /// Whether text in this encoding needs no conversion.
    pub fn is_utf8(&self) -> bool {
        self.label.eq_ignore_ascii_case("utf-8")
    }

    fn has_controls(&self) -> bool {
        matches!(self.name, "LATIN1" | "LATIN5")
    }

    fn library(&self) -> &'static Encoding {
        Encoding::for_label(self.label.as_bytes()).unwrap_or(encoding_rs::UTF_8)
    }

    /// Decodes bytes in this encoding.
    ///
    /// # Errors
    /// `22021`
    pub fn decode<'a>(&self, bytes: &'a [u8]) -> SqlResult<Cow<'a, str>> {
        if self.label == "latin1" {
            return Ok(encoding_rs::mem::decode_latin1(bytes));
        }
        let text = if bytes.is_ascii() || !self.has_controls() {
            self.library().decode_without_bom_handling_and_without_replacement(bytes)
        } else {
            let library = self.library().new_decoder_without_bom_handling();
            let mut text = Vec::new();
            let pushed = TextDecoder::new(*self, library).push(bytes, true, &mut text);
            pushed.ok().and_then(|()| String::from_utf8(text).ok()).map(Cow::Owned)
        };
        text.ok_or_else(|| {
            let message = format!("invalid byte sequence for encoding \"{}\"", self.name);
            SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message)
        })
    }

    /// Encodes text in this encoding.
    ///
    /// # Errors
    /// `22P05` for a character that the encoding does not have.
    pub fn encode<'a>(&self, text: &'a str) -> SqlResult<Cow<'a, [u8]>> {
        if text.is_ascii() || self.is_utf8() {
            return Ok(Cow::Borrowed(text.as_bytes()));
        }
        if self.label == "latin1" {
            let one = |c: char| u8::try_from(u32::from(c)).map_err(|_| self.lacks(c));
            return Ok(Cow::Owned(text.chars().map(one).collect::<SqlResult<_>>()?));
        }
        let library = self.library();
        if !self.has_controls()
            && !self.name.starts_with("EUC")
            && let (bytes, _, false) = library.encode(text)
        {
            return Ok(bytes);
        }
        let mut bytes = Vec::with_capacity(text.len());
        for c in text.chars() {
            let mut buffer = [0; 4];
            let (code, _, is_unmapped) = library.encode(c.encode_utf8(&mut buffer));
            let is_foreign =
                self.leaves_euc(&code) || self.has_controls() && CONTROLS.contains(&code[0]);
            if c.is_ascii() || self.has_controls() && c.is_control() {
                bytes.push(c as u8);
            } else if !is_unmapped && !is_foreign {
                bytes.extend_from_slice(&code);
            } else if self.name == "EUC_JP"
                && let Some(code) = JIS_X_0212.get(&c)
            {
                bytes.extend_from_slice(code);
            } else {
                return Err(self.lacks(c));
            }
        }
        Ok(Cow::Owned(bytes))
    }

    /// Whether the library's code for a character has bytes that EUC keeps for others. It has the
    /// larger code pages of Windows, and turns a yen sign into a backslash.
    fn leaves_euc(&self, code: &[u8]) -> bool {
        match (self.name, code) {
            ("EUC_JP", [0x8E, _]) => false,
            ("EUC_JP", [first, _]) if *first >= EUC_JP_PRIVATE => true,
            (name, _) => name.starts_with("EUC") && code.iter().any(|byte| *byte < 0xA1),
        }
    }

    fn lacks(&self, c: char) -> SqlError {
        let bytes = c.to_string().into_bytes();
        let bytes: Vec<String> = bytes.iter().map(|byte| format!("0x{byte:02x}")).collect();
        let message = format!(
            "character with byte sequence {} in encoding \"UTF8\" has no equivalent in encoding \
             \"{}\"",
            bytes.join(" "),
            self.name
        );
        SqlError::new(SqlState::UNTRANSLATABLE_CHARACTER, message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_is_known_by_its_names_and_to_the_library() {
        for known in ENCODINGS {
            assert_eq!(TextEncoding::named(&known.name.to_lowercase()), Some(known));
            assert!(Encoding::for_label(known.label.as_bytes()).is_some(), "{}", known.name);
        }
        assert_eq!(TextEncoding::named("ISO-8859-1").unwrap().name, "LATIN1");
        assert_eq!(TextEncoding::named("klingon"), None);
        assert!(TextEncoding::is_lacking("EUC_TW") && !TextEncoding::is_lacking("klingon"));
        assert_eq!(TextEncoding::of_file("utf-16le").unwrap().decode(b"a\0").unwrap(), "a");
        assert_eq!(TextEncoding::of_file("klingon"), None);
    }

    #[test]
    fn text_goes_there_and_back_or_is_refused() {
        for (name, text) in
            [("LATIN1", "grün"), ("WIN1252", "9 €"), ("SJIS", "東京"), ("KOI8R", "да")]
        {
            let encoding = TextEncoding::named(name).unwrap();
            let bytes = encoding.encode(text).unwrap();
            assert_ne!(&*bytes, text.as_bytes());
            assert_eq!(encoding.decode(&bytes).unwrap(), text);
        }
        let error = TextEncoding::named("latin1").unwrap().encode("9 €").unwrap_err();
        let wanted = "character with byte sequence 0xe2 0x82 0xac in encoding \"UTF8\" has no \
                      equivalent in encoding \"LATIN1\"";
        assert_eq!(error.message, wanted);
        for (name, has, lacks) in
            [("EUC_JP", "東ｱ", "¥"), ("EUC_KR", "가", "갂"), ("EUC_CN", "东", "東")]
        {
            let encoding = TextEncoding::named(name).unwrap();
            assert!(encoding.encode(has).is_ok() && encoding.encode(lacks).is_err(), "{name}");
        }
        assert!(TextEncoding::named("SJIS").unwrap().decode(&[0xff, 0xff]).is_err());
    }

    #[test]
    fn codes_have_the_characters_of_postgresql_wherever_a_piece_ends() {
        let cases: [(&str, &[u8], &str); 4] = [
            ("LATIN5", b"a\x80\xf0", "a\u{80}ğ"),
            ("EUC_CN", b"\xb0\xa1\xa4\xa2", "啊あ"),
            ("EUC_JP", b"\x8f\xb0\xa9a\x8e\xb1", "丨aｱ"),
            ("BIG5", b"\xa4\xa1E", "丑E"),
        ];
        for (name, bytes, wanted) in cases {
            let encoding = TextEncoding::named(name).unwrap();
            assert_eq!(encoding.decode(bytes).unwrap(), wanted);
            assert_eq!(&*encoding.encode(wanted).unwrap(), bytes);
            for end in 0..bytes.len() {
                let mut decoder = TextDecoder::of_file(encoding);
                let mut text = Vec::new();
                decoder.push(&bytes[..end], false, &mut text).unwrap();
                decoder.push(&bytes[end..], true, &mut text).unwrap();
                assert_eq!(text, wanted.as_bytes(), "{name} at {end}");
            }
        }
        for (name, lacks) in [("EUC_JP", "ⅰ"), ("LATIN5", "€")] {
            assert!(TextEncoding::named(name).unwrap().encode(lacks).is_err(), "{name}");
        }
    }
}
