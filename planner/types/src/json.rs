//! JSON: reading, and the forms that `jsonb` has: its text, and bytes that order as its values do.

use crate::error::{SqlError, SqlResult, SqlState};
use crate::numeric::Numeric;
use crate::watchdog;

/// The maximum nesting depth of arrays and objects.
const DEPTH_MAX: usize = 1_000;

/// A value, and where it stands in its text.
#[derive(Debug, PartialEq)]
pub struct Node {
    /// The value.
    pub value: Json,
    /// The value's start and (exclusive) end offsets.
    pub span: (usize, usize),
}

/// A JSON value.
#[derive(Debug, Clone, PartialEq)]
pub enum Json {
    /// `null`
    Null,
    /// `true`, `false`
    Bool(bool),
    /// A number with its digits
    Number(Numeric),
    /// A string
    String(String),
    /// A date or a time, which only the evaluation of a path makes of a string
    Moment(crate::moment::Moment),
    /// An array
    Array(Vec<Node>),
    /// An object, as it is written: keys may come twice
    Object(Vec<(String, Node)>),
}

impl Clone for Node {
    fn clone(&self) -> Self {
        let value = self.value.clone();
        watchdog::step();
        Self { value, span: self.span }
    }
}

impl From<Json> for Node {
    fn from(value: Json) -> Self {
        Self { value, span: (0, 0) }
    }
}

/// Reads a text.
///
/// # Errors
/// `22P02` if it is no JSON.
pub fn parse(text: &str) -> SqlResult<Node> {
    Reader { text, at: 0, is_outline: false }.document()
}

/// Reads the structure and the keys of a text, even if no `jsonb` can hold its numbers or strings.
///
/// # Errors
/// `22P02` if it is no JSON.
pub fn outline(text: &str) -> SqlResult<Node> {
    Reader { text, at: 0, is_outline: true }.document()
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
    /// Every number is read as `null`, and every escape is accepted.
    is_outline: bool,
}

impl Reader<'_> {
    fn document(mut self) -> SqlResult<Node> {
        self.space();
        let node = self.value(0)?;
        self.space();
        if self.at < self.text.len() {
            return Err(self.wrong());
        }
        Ok(node)
    }

    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    fn space(&mut self) {
        while matches!(self.peek(), Some(b' ' | b'\t' | b'\n' | b'\r')) {
            self.at += 1;
        }
    }

    fn wrong(&self) -> SqlError {
        let error = SqlError::new(
            SqlState::INVALID_TEXT_REPRESENTATION,
            "invalid input syntax for type json",
        );
        let rest = &self.text[self.text.floor_char_boundary(self.at)..];
        let is_word = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '+' | '.');
        let end = rest.find(|c| !is_word(c)).unwrap_or(rest.len());
        let end = if end == 0 { rest.chars().next().map_or(0, char::len_utf8) } else { end };
        match rest.is_empty() {
            true => error.with_detail("The input string ended unexpectedly."),
            false => error.with_detail(format!("Token \"{}\" is invalid.", &rest[..end])),
        }
    }

    fn take(&mut self, byte: u8) -> SqlResult<()> {
        if self.peek() != Some(byte) {
            return Err(self.wrong());
        }
        self.at += 1;
        Ok(())
    }

    fn word(&mut self, word: &str, value: Json) -> SqlResult<Json> {
        let after = self.at + word.len();
        let ends = !self.text.as_bytes().get(after).is_some_and(u8::is_ascii_alphanumeric);
        if self.text[self.at..].starts_with(word) && ends {
            self.at = after;
            return Ok(value);
        }
        Err(self.wrong())
    }

    fn value(&mut self, depth: usize) -> SqlResult<Node> {
        if depth > DEPTH_MAX {
            let message = format!("JSON with more than {DEPTH_MAX} levels");
            return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        let start = self.at;
        let value = match self.peek() {
            Some(b'{') => self.object(depth)?,
            Some(b'[') => self.array(depth)?,
            Some(b'"') => Json::String(self.string()?),
            Some(b't') => self.word("true", Json::Bool(true))?,
            Some(b'f') => self.word("false", Json::Bool(false))?,
            Some(b'n') => self.word("null", Json::Null)?,
            Some(b'-' | b'0'..=b'9') => self.number()?,
            _ => return Err(self.wrong()),
        };
        watchdog::step();
        Ok(Node { value, span: (start, self.at) })
    }

    #[recursive::recursive]
    fn array(&mut self, depth: usize) -> SqlResult<Json> {
        self.take(b'[')?;
        let mut items = Vec::new();
        self.space();
        while self.peek() != Some(b']') {
            if !items.is_empty() {
                self.take(b',')?;
                self.space();
            }
            items.push(self.value(depth + 1)?);
            self.space();
        }
        self.at += 1;
        Ok(Json::Array(items))
    }

    #[recursive::recursive]
    fn object(&mut self, depth: usize) -> SqlResult<Json> {
        self.take(b'{')?;
        let mut pairs = Vec::new();
        self.space();
        while self.peek() != Some(b'}') {
            if !pairs.is_empty() {
                self.take(b',')?;
                self.space();
            }
            if self.peek() != Some(b'"') {
                return Err(self.wrong());
            }
            let key = self.string()?;
            self.space();
            self.take(b':')?;
            self.space();
            pairs.push((key, self.value(depth + 1)?));
            self.space();
        }
        self.at += 1;
        Ok(Json::Object(pairs))
    }

    fn digits(&mut self) -> usize {
        let before = self.at;
        while matches!(self.peek(), Some(b'0'..=b'9')) {
            self.at += 1;
        }
        self.at - before
    }

    fn number(&mut self) -> SqlResult<Json> {
        let start = self.at;
        let wrong = |reader: &mut Self| {
            reader.at = start;
            Err(reader.wrong())
        };
        if self.peek() == Some(b'-') {
            self.at += 1;
        }
        let leading_zero = self.peek() == Some(b'0');
        let whole = self.digits();
        if whole == 0 || (leading_zero && whole > 1) {
            return wrong(self);
        }
        if self.peek() == Some(b'.') {
            self.at += 1;
            if self.digits() == 0 {
                return wrong(self);
            }
        }
        if matches!(self.peek(), Some(b'e' | b'E')) {
            self.at += 1;
            if matches!(self.peek(), Some(b'+' | b'-')) {
                self.at += 1;
            }
            if self.digits() == 0 {
                return wrong(self);
            }
        }
        if self.peek().is_some_and(|b| b.is_ascii_alphanumeric() || b == b'.') {
            return wrong(self);
        }
        if self.is_outline {
            return Ok(Json::Null);
        }
        Ok(Json::Number(Numeric::parse(&self.text[start..self.at])?))
    }

    fn string(&mut self) -> SqlResult<String> {
        self.take(b'"')?;
        let mut out = String::new();
        loop {
            let rest = &self.text[self.at..];
            let Some(stop) = rest.find(|c: char| c == '"' || c == '\\' || c < ' ') else {
                self.at = self.text.len();
                return Err(self.wrong());
            };
            out.push_str(&rest[..stop]);
            self.at += stop;
            match self.peek() {
                Some(b'"') => {
                    self.at += 1;
                    return Ok(out);
                }
                Some(b'\\') => {
                    self.at += 1;
                    let escaped = self.peek().ok_or_else(|| self.wrong())?;
                    self.at += 1;
                    out.push(match escaped {
                        b'"' | b'\\' | b'/' => char::from(escaped),
                        b'b' => '\u{8}',
                        b'f' => '\u{C}',
                        b'n' => '\n',
                        b'r' => '\r',
                        b't' => '\t',
                        b'u' => self.unicode()?,
                        _ => {
                            self.at -= 1;
                            return Err(self.wrong());
                        }
                    });
                }
                _ => return Err(self.wrong()),
            }
        }
    }

    fn four_digits(&mut self) -> SqlResult<u32> {
        let digits = self.text.get(self.at..self.at + 4);
        let code = digits.and_then(|digits| u32::from_str_radix(digits, 16).ok());
        let code = code.ok_or_else(|| self.wrong())?;
        self.at += 4;
        Ok(code)
    }

    fn unicode(&mut self) -> SqlResult<char> {
        let first = self.four_digits()?;
        let code = match first {
            0xD800..=0xDBFF if self.text[self.at..].starts_with("\\u") => {
                self.at += 2;
                let second = self.four_digits()?;
                match second {
                    0xDC00..=0xDFFF => 0x1_0000 + ((first - 0xD800) << 10) + (second - 0xDC00),
                    _ if self.is_outline => first,
                    _ => return Err(self.wrong()),
                }
            }
            first => first,
        };
        match char::from_u32(code) {
            any if self.is_outline => Ok(any.unwrap_or(char::REPLACEMENT_CHARACTER)),
            Some('\0') => {
                let message = "unsupported Unicode escape sequence";
                Err(SqlError::new(SqlState::UNTRANSLATABLE_CHARACTER, message)
                    .with_detail("\\u0000 cannot be converted to text."))
            }
            Some(c) => Ok(c),
            None => Err(self.wrong()),
        }
    }
}

/// Appends a string in quotes.
pub fn write_string(text: &str, out: &mut String) {
    watchdog::reserve(text.len());
    out.push('"');
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\u{8}' => out.push_str("\\b"),
            '\u{C}' => out.push_str("\\f"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            c if c < ' ' => {
                watchdog::step();
                out.push_str(&format!("\\u{:04x}", u32::from(c)));
            }
            c => out.push(c),
        }
    }
    out.push('"');
}

impl Json {
    /// The kind of value, as `json_typeof` names it.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "boolean",
            Self::Number(_) => "number",
            Self::String(_) | Self::Moment(_) => "string",
            Self::Array(_) => "array",
            Self::Object(_) => "object",
        }
    }

    /// Normalizes as `jsonb` does: keeps the last of equal keys, and sorts keys by length, then
    /// bytes.
    #[must_use]
    pub fn normal(self) -> Self {
        match self {
            Self::Array(items) => {
                Self::Array(items.into_iter().map(|item| item.value.normal().into()).collect())
            }
            Self::Object(mut pairs) => {
                pairs.reverse();
                pairs.sort_by(|(a, _), (b, _)| (a.len(), a).cmp(&(b.len(), b)));
                pairs.dedup_by(|later, first| later.0 == first.0);
                let normal = |(key, node): (String, Node)| (key, node.value.normal().into());
                Self::Object(pairs.into_iter().map(normal).collect())
            }
            other => other,
        }
    }

    /// Appends the text of `jsonb`.
    pub fn write(&self, out: &mut String) {
        watchdog::step();
        match self {
            Self::Null => out.push_str("null"),
            Self::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Self::Number(value) => {
                let mut digits = Vec::new();
                value.write(&mut digits);
                out.push_str(&String::from_utf8_lossy(&digits));
            }
            Self::String(value) => write_string(value, out),
            Self::Moment(moment) => write_string(&moment.text(), out),
            Self::Array(items) => {
                out.push('[');
                for (i, item) in items.iter().enumerate() {
                    out.push_str(if i > 0 { ", " } else { "" });
                    item.value.write(out);
                }
                out.push(']');
            }
            Self::Object(pairs) => {
                out.push('{');
                for (i, (key, node)) in pairs.iter().enumerate() {
                    out.push_str(if i > 0 { ", " } else { "" });
                    write_string(key, out);
                    out.push_str(": ");
                    node.value.write(out);
                }
                out.push('}');
            }
        }
    }

    /// The text of `jsonb`.
    pub fn text(&self) -> String {
        let mut out = String::new();
        self.write(&mut out);
        out
    }

    /// Appends bytes that order as PostgreSQL orders `jsonb`.
    fn write_key(&self, outermost: bool, order: Option<KeyOf<'_>>, out: &mut Vec<u8>) {
        let bytes = |text: &str, out: &mut Vec<u8>| {
            // No text of `jsonb` has a zero byte.
            match order {
                Some(order) => out.extend(order(text.as_bytes()).into_iter().chain([0])),
                None => out.extend(text.bytes().chain([0])),
            }
        };
        match self {
            Self::Array(items) if items.is_empty() && outermost => out.push(1),
            Self::Null => out.push(2),
            Self::Moment(moment) => Self::String(moment.text()).write_key(outermost, order, out),
            Self::String(value) => {
                out.push(3);
                bytes(value, out);
            }
            Self::Number(value) => {
                out.push(4);
                out.extend_from_slice(&value.key());
            }
            Self::Bool(value) => out.extend_from_slice(&[5, u8::from(*value)]),
            Self::Array(items) => {
                out.push(6);
                out.extend_from_slice(&(items.len() as u32).to_be_bytes());
                items.iter().for_each(|item| item.value.write_key(false, order, out));
            }
            Self::Object(pairs) => {
                out.push(7);
                out.extend_from_slice(&(pairs.len() as u32).to_be_bytes());
                for (key, node) in pairs {
                    bytes(key, out);
                    node.value.write_key(false, order, out);
                }
            }
        }
    }
}

/// What a `jsonb` text is compared by.
pub fn key(text: &[u8]) -> SqlResult<Vec<u8>> {
    key_under(None, text)
}

/// Makes the sort key of a string.
pub type KeyOf<'a> = &'a dyn Fn(&[u8]) -> Vec<u8>;

/// Like [`key`], with the strings in the order of a collation.
pub fn key_under(order: Option<KeyOf<'_>>, text: &[u8]) -> SqlResult<Vec<u8>> {
    let mut out = Vec::new();
    parse(string(text)?)?.value.write_key(true, order, &mut out);
    Ok(out)
}

fn string(text: &[u8]) -> SqlResult<&str> {
    std::str::from_utf8(text).map_err(|_| SqlError::corrupt("JSON that is no UTF-8"))
}

/// The text that `jsonb` makes of a JSON text.
pub fn to_jsonb(text: &str) -> SqlResult<String> {
    Ok(parse(text)?.value.normal().text())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn jsonb_has_the_form_of_postgres() {
        let cases = [
            (
                r#" {"b":1,"a" : [1.50,-0,1e3,true,null], "aa":{}, "b":"x"} "#,
                r#"{"a": [1.50, 0, 1000, true, null], "b": "x", "aa": {}}"#,
            ),
            (r#""\u00e4\ud83d\ude00\n\/""#, "\"ä😀\\n/\""),
            ("[]", "[]"),
        ];
        for (text, normal) in cases {
            assert_eq!(to_jsonb(text).as_deref(), Ok(normal));
        }
        for wrong in [
            "",
            "{",
            "[1,]",
            "{\"a\"}",
            "01",
            "1.",
            "'a'",
            "nul",
            "[1 2]",
            "\"\u{1}\"",
            "1 2",
            "{a:1}",
            "-",
            "\"\\x\"",
            "truex",
        ] {
            assert_eq!(
                parse(wrong).map_err(|e| e.sqlstate.to_string()),
                Err("22P02".into()),
                "{wrong}"
            );
        }
        let deep = "[".repeat(5_000);
        assert_eq!(parse(&deep).map_err(|e| e.sqlstate.to_string()), Err("54001".into()));
    }

    #[test]
    fn values_order_as_in_postgres() {
        let ordered = [
            "[]",
            "null",
            "\"a\"",
            "\"b\"",
            "-1",
            "1.0",
            "2",
            "false",
            "true",
            "[1]",
            "[2]",
            "[1, 1]",
            "{}",
            "{\"a\": 1}",
            "{\"a\": 2}",
            "{\"a\": 1, \"b\": 1}",
        ];
        let keys: Vec<_> = ordered.iter().map(|t| key(t.as_bytes()).expect("a key")).collect();
        assert!(keys.is_sorted());
        assert_eq!(key(b"1.0"), key(b"1"));
    }

    proptest! {
        #[test]
        fn any_text_is_read_or_refused(text in r#"[\[\]{}:,"\\ a0-2.eutrn-]{0,20}"#) {
            if let Ok(normal) = to_jsonb(&text) {
                prop_assert_eq!(to_jsonb(&normal), Ok(normal));
            }
        }
    }
}
