//! Arrays: their text, wire and storage formats.
//!
//! The stored bytes sort as PostgreSQL sorts arrays: the elements as key columns, a zero byte, then
//! the number of dimensions, and the length and lower bound of each. The elements follow a second
//! time if the key encoding loses information (the display scale of a `numeric`).

use std::borrow::Cow;

use crate::element::Element;
use crate::error::{SqlError, SqlResult, SqlState};
use crate::keyenc::{self, Datum};
use crate::value::{value_bytes, value_from};
use crate::watchdog::Reported as _;
use crate::{PgType, binary, text, watchdog};

/// Dimensions an array may have, as in PostgreSQL.
const DIMENSIONS_MAX: usize = 6;
/// The byte after the last element.
const END: u8 = 0;

/// An array.
#[derive(Debug, Clone, PartialEq)]
pub struct PgArray {
    /// Length and lower bound of each dimension; none if it is empty.
    pub dimensions: Vec<(i32, i32)>,
    /// The elements, the last dimension running fastest.
    pub items: Vec<Datum<'static>>,
}

fn corrupt() -> SqlError {
    SqlError::corrupt("a stored array is damaged")
}

/// Whether the key encoding of this element type is lossy or does not exist.
fn is_kept_twice(element: PgType) -> bool {
    !keyenc::can_be_key(element) || keyenc::is_lossy(element) || element == PgType::Char(None)
}

/// Whether arrays of two element types store equal elements as equal bytes. A modifier changes the
/// bytes of a `numeric` and of a `char(n)`.
pub fn have_one_layout(left: PgType, right: PgType) -> bool {
    match (left, right) {
        (PgType::Numeric(left), PgType::Numeric(right)) => {
            left.map(|(_, scale)| scale) == right.map(|(_, scale)| scale)
        }
        (PgType::Char(left), PgType::Char(right)) => left == right,
        _ => left.without_modifier() == right.without_modifier(),
    }
}

impl PgArray {
    /// A list with these elements.
    pub fn of(items: Vec<Datum<'static>>) -> Self {
        let length = i32::try_from(items.len()).unwrap_or(i32::MAX);
        let dimensions = if items.is_empty() { vec![] } else { vec![(length, 1)] };
        Self { dimensions, items }
    }

    /// The bytes that arrays are compared by.
    pub fn key(&self, element: PgType) -> SqlResult<Vec<u8>> {
        let mut out = Vec::new();
        for item in &self.items {
            watchdog::progress(item.length());
            keyenc::encode_part(item, element, &mut out)?;
        }
        out.extend_from_slice(&[END, self.dimensions.len() as u8]);
        for (length, lower) in &self.dimensions {
            out.extend_from_slice(&(*length as u32 ^ 1 << 31).to_be_bytes());
            out.extend_from_slice(&(*lower as u32 ^ 1 << 31).to_be_bytes());
        }
        Ok(out)
    }

    /// Encodes the value for storage.
    ///
    /// # Errors
    /// `54000` for too many dimensions, or unless every upper bound is below the greatest
    /// `integer`.
    pub fn to_bytes(&self, element: PgType) -> SqlResult<Vec<u8>> {
        check_dimensions(self.dimensions.len())?;
        let overflows = |(length, lower): &&(i32, i32)| lower.checked_add(*length).is_none();
        if let Some((_, lower)) = self.dimensions.iter().find(overflows) {
            let message = format!("array lower bound is too large: {lower}");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let mut out = self.key(element)?;
        if is_kept_twice(element) {
            for item in self.items.iter().filter(|item| !matches!(item, Datum::Null)) {
                let mut value = Vec::new();
                value_bytes(item, element, &mut value)?;
                watchdog::progress(value.len());
                let length = u32::try_from(value.len()).map_err(|_| too_large())?;
                out.extend_from_slice(&length.to_be_bytes());
                out.extend_from_slice(&value);
            }
        }
        Ok(out)
    }

    /// Converts the array to a value.
    pub fn datum(&self, element: PgType) -> SqlResult<Datum<'static>> {
        Ok(Datum::Bytes(Cow::Owned(self.to_bytes(element)?)))
    }

    /// Decodes a stored array.
    pub fn from_bytes(bytes: &[u8], element: PgType) -> SqlResult<Self> {
        let (mut rest, mut items) = (bytes, Vec::new());
        let as_key = if keyenc::can_be_key(element) { element } else { PgType::Bytea };
        while *rest.first().ok_or_else(corrupt)? != END {
            let (item, after) = keyenc::decode(rest, as_key)?;
            watchdog::progress(item.length());
            items.push(item);
            rest = after;
        }
        let (&count, mut rest) = rest[1..].split_first().ok_or_else(corrupt)?;
        let mut dimensions = Vec::new();
        for _ in 0..count {
            let (length, after) = rest.split_first_chunk::<4>().ok_or_else(corrupt)?;
            let (lower, after) = after.split_first_chunk::<4>().ok_or_else(corrupt)?;
            let number = |bytes: &[u8; 4]| (u32::from_be_bytes(*bytes) ^ 1 << 31) as i32;
            dimensions.push((number(length), number(lower)));
            rest = after;
        }
        // A stored `bpchar[]` that was converted from `char(n)[]` may lack the second copy.
        if is_kept_twice(element) && !(element == PgType::Char(None) && rest.is_empty()) {
            for item in items.iter_mut().filter(|item| !matches!(item, Datum::Null)) {
                let (length, after) = rest.split_first_chunk::<4>().ok_or_else(corrupt)?;
                let length = u32::from_be_bytes(*length) as usize;
                let (value, after) = after.split_at_checked(length).ok_or_else(corrupt)?;
                *item = keyenc::owned(value_from(value, element)?);
                rest = after;
            }
        }
        if rest.is_empty() { Ok(Self { dimensions, items }) } else { Err(corrupt()) }
    }

    /// Parses a text like `{1,2,NULL}` or `[0:1]={{a,"b c"},{d,e}}`.
    pub fn parse(input: &str, element: PgType) -> SqlResult<Self> {
        Reader { input, rest: input.trim_start(), element }.array()
    }

    /// Parses the text of an `int2vector` or `oidvector`: `1 2 3`.
    pub fn parse_vector(input: &str, element: PgType) -> SqlResult<Self> {
        let item = |word: &str| text::from_text(word, element);
        let items =
            input.split_ascii_whitespace().reported().map(item).collect::<SqlResult<Vec<_>>>()?;
        Ok(Self::vector(items))
    }

    /// An array that counts from 0.
    pub fn vector(items: Vec<Datum<'static>>) -> Self {
        let mut array = Self::of(items);
        array.dimensions.iter_mut().for_each(|(_, lower)| *lower = 0);
        array
    }

    /// Checks that the array can be an `int2vector` or `oidvector`.
    ///
    /// # Errors
    /// `42846` if an element is NULL.
    pub fn check_vector(&self) -> SqlResult<()> {
        if self.items.iter().any(|item| matches!(item, Datum::Null)) {
            let message = "cannot cast an array with nulls to int2vector or oidvector";
            return Err(SqlError::new(SqlState::CANNOT_COERCE, message));
        }
        Ok(())
    }

    /// Appends the array in the text format of an `int2vector` or `oidvector`.
    pub fn write_vector(&self, element: PgType, out: &mut Vec<u8>) -> SqlResult<()> {
        self.check_vector()?;
        for (i, item) in self.items.iter().enumerate() {
            if i > 0 {
                out.push(b' ');
            }
            out.extend_from_slice(text_of(item, element)?.as_bytes());
        }
        Ok(())
    }

    /// The bounds as text, such as `[0:1][1:3]`. Those of a stored array may exceed an `integer`.
    pub fn bounds_text(&self) -> String {
        let text = |(length, lower): &(i32, i32)| {
            format!("[{lower}:{}]", i64::from(*lower) + i64::from(*length) - 1)
        };
        self.dimensions.iter().map(text).collect()
    }

    /// Appends the array as text.
    pub fn write(&self, element: PgType, out: &mut Vec<u8>) -> SqlResult<()> {
        if self.items.is_empty() {
            out.extend_from_slice(b"{}");
            return Ok(());
        }
        if self.dimensions.iter().any(|(_, lower)| *lower != 1) {
            out.extend_from_slice(self.bounds_text().as_bytes());
            out.push(b'=');
        }
        let mut at = 0;
        self.write_level(0, &mut at, element, out)
    }

    fn write_level(
        &self,
        level: usize,
        at: &mut usize,
        element: PgType,
        out: &mut Vec<u8>,
    ) -> SqlResult<()> {
        out.push(b'{');
        for i in (0..self.dimensions[level].0).reported() {
            if i > 0 {
                out.push(delimiter(element));
            }
            if level + 1 < self.dimensions.len() {
                self.write_level(level + 1, at, element, out)?;
                continue;
            }
            match &self.items[*at] {
                Datum::Null => out.extend_from_slice(b"NULL"),
                item => write_item(&text_of(item, element)?, delimiter(element), out),
            }
            *at += 1;
        }
        out.push(b'}');
        Ok(())
    }

    /// Decodes an array from the binary wire format.
    pub fn from_binary(bytes: &[u8], element: PgType) -> SqlResult<Self> {
        let wrong = || {
            let message = "incorrect binary data format in an array";
            SqlError::new(SqlState::INVALID_BINARY_REPRESENTATION, message)
        };
        let mut rest = bytes;
        let mut next = || -> SqlResult<i32> {
            let (head, after) = rest.split_first_chunk::<4>().ok_or_else(wrong)?;
            rest = after;
            Ok(i32::from_be_bytes(*head))
        };
        let (count, _has_null, _oid) = (next()?, next()?, next()?);
        let count = usize::try_from(count).ok().filter(|n| *n <= DIMENSIONS_MAX);
        let mut dimensions = Vec::new();
        for _ in 0..count.ok_or_else(wrong)? {
            dimensions.push((next()?, next()?));
        }
        let total = dimensions.iter().try_fold(1_usize, |all, (length, _)| {
            usize::try_from(*length).ok().and_then(|length| all.checked_mul(length))
        });
        let total = if dimensions.is_empty() { 0 } else { total.ok_or_else(wrong)? };
        let mut items = Vec::new();
        for _ in (0..total).reported() {
            let (length, after) = rest.split_first_chunk::<4>().ok_or_else(wrong)?;
            rest = after;
            let Ok(length) = usize::try_from(i32::from_be_bytes(*length)) else {
                items.push(Datum::Null);
                continue;
            };
            let (value, after) = rest.split_at_checked(length).ok_or_else(wrong)?;
            rest = after;
            items.push(binary::from_binary(value, element)?);
        }
        if !rest.is_empty() {
            return Err(wrong());
        }
        if items.is_empty() {
            dimensions.clear();
        }
        Ok(Self { dimensions, items })
    }

    /// Appends the bytes for a client.
    pub fn write_binary(&self, element: PgType, out: &mut Vec<u8>) -> SqlResult<()> {
        let has_null = self.items.iter().any(|item| matches!(item, Datum::Null));
        out.extend_from_slice(&(self.dimensions.len() as i32).to_be_bytes());
        out.extend_from_slice(&i32::from(has_null).to_be_bytes());
        out.extend_from_slice(&element.oid().to_be_bytes());
        for (length, lower) in &self.dimensions {
            out.extend_from_slice(&length.to_be_bytes());
            out.extend_from_slice(&lower.to_be_bytes());
        }
        for item in self.items.iter().reported() {
            let bytes = match item {
                Datum::Null => None,
                item => binary::to_binary(item, element)?,
            };
            match bytes {
                None => out.extend_from_slice(&(-1_i32).to_be_bytes()),
                Some(bytes) => {
                    let length = i32::try_from(bytes.len()).map_err(|_| too_large())?;
                    out.extend_from_slice(&length.to_be_bytes());
                    out.extend_from_slice(&bytes);
                }
            }
        }
        Ok(())
    }
}

/// Refuses more dimensions than an array may have.
pub fn check_dimensions(count: usize) -> SqlResult<()> {
    if count > DIMENSIONS_MAX {
        let message = format!(
            "number of array dimensions ({count}) exceeds the maximum allowed ({DIMENSIONS_MAX})"
        );
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}

fn too_large() -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "array size exceeds the maximum allowed")
}

/// The text of an element that is not NULL.
pub fn text_of(item: &Datum<'_>, element: PgType) -> SqlResult<String> {
    text::to_text(item, element)?.ok_or_else(corrupt)
}

/// What stands between the elements in the text of an array. A `box` has commas outside brackets.
fn delimiter(element: PgType) -> u8 {
    if matches!(element, PgType::Simple(ty) if ty.record().name == "box") { b';' } else { b',' }
}

/// An element's text, in quotes if it could be read as something else.
fn write_item(text: &str, delimiter: u8, out: &mut Vec<u8>) {
    let special = |b: u8| matches!(b, b'{' | b'}' | b'"' | b'\\') || b == delimiter || is_space(b);
    if !text.is_empty() && !text.eq_ignore_ascii_case("null") && !text.bytes().any(special) {
        out.extend_from_slice(text.as_bytes());
        return;
    }
    out.push(b'"');
    for byte in text.bytes() {
        if matches!(byte, b'"' | b'\\') {
            out.push(b'\\');
        }
        out.push(byte);
    }
    out.push(b'"');
}

fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r' | 0x0B | 0x0C)
}

/// Reads the text of an array.
struct Reader<'a> {
    input: &'a str,
    rest: &'a str,
    element: PgType,
}

impl Reader<'_> {
    fn malformed(&self, detail: &str) -> SqlError {
        let message = format!("malformed array literal: \"{}\"", self.input);
        SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message).with_detail(detail)
    }

    fn skip_space(&mut self) {
        self.rest = self.rest.trim_start_matches(|c: char| c.is_ascii() && is_space(c as u8));
    }

    fn take(&mut self, c: char) -> bool {
        self.skip_space();
        let after = self.rest.strip_prefix(c);
        self.rest = after.unwrap_or(self.rest);
        after.is_some()
    }

    fn array(mut self) -> SqlResult<PgArray> {
        let mut bounds = Vec::new();
        while self.take('[') {
            let (bound, after) = self
                .rest
                .split_once(']')
                .ok_or_else(|| self.malformed("Missing \"]\" after array dimensions."))?;
            let (lower, upper) = bound.split_once(':').unwrap_or(("1", bound));
            let numbers = lower.trim().parse::<i32>().ok().zip(upper.trim().parse::<i32>().ok());
            let wrong =
                || self.malformed("\"[\" must introduce explicitly-specified array dimensions.");
            let (lower, upper) = numbers.ok_or_else(wrong)?;
            if upper < lower {
                let message = "upper bound cannot be less than lower bound";
                return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
            }
            bounds.push((upper.saturating_sub(lower).saturating_add(1), lower));
            self.rest = after;
        }
        if !bounds.is_empty() && !self.take('=') {
            return Err(self.malformed("Missing \"=\" after array dimensions."));
        }
        if !self.take('{') {
            let detail = "Array value must start with \"{\" or dimension information.";
            return Err(self.malformed(detail));
        }
        let (mut lengths, mut items) = (Vec::new(), Vec::new());
        self.level(0, &mut lengths, &mut items)?;
        self.skip_space();
        if !self.rest.is_empty() {
            return Err(self.malformed("Junk after closing right brace."));
        }
        if items.is_empty() {
            return Ok(PgArray { dimensions: vec![], items });
        }
        let dimensions: Vec<(i32, i32)> = lengths.iter().map(|n| (n.unwrap_or(0), 1)).collect();
        if bounds.is_empty() {
            return Ok(PgArray { dimensions, items });
        }
        if !bounds.iter().map(|(n, _)| n).eq(dimensions.iter().map(|(n, _)| n)) {
            return Err(self.malformed("Specified array dimensions do not match array contents."));
        }
        Ok(PgArray { dimensions: bounds, items })
    }

    /// Parses the items between two braces. The opening brace is already consumed.
    fn level(
        &mut self,
        level: usize,
        lengths: &mut Vec<Option<i32>>,
        items: &mut Vec<Datum<'static>>,
    ) -> SqlResult<()> {
        check_dimensions(level + 1)?;
        if lengths.len() == level {
            lengths.push(None);
        }
        let ragged = "Multidimensional arrays must have sub-arrays with matching dimensions.";
        let mut count = 0;
        if !self.take('}') {
            loop {
                if self.take('{') {
                    if lengths.len() == level + 1 && !items.is_empty() {
                        return Err(self.malformed(ragged));
                    }
                    self.level(level + 1, lengths, items)?;
                } else if lengths.len() > level + 1 {
                    return Err(self.malformed(ragged));
                } else {
                    items.push(self.item()?);
                }
                count += 1;
                if self.take(delimiter(self.element).into()) {
                    continue;
                }
                if self.take('}') {
                    break;
                }
                return Err(self.malformed("Unexpected end of input."));
            }
        }
        match lengths[level] {
            Some(before) if before != count => Err(self.malformed(ragged)),
            _ => {
                lengths[level] = Some(count);
                Ok(())
            }
        }
    }

    fn item(&mut self) -> SqlResult<Datum<'static>> {
        watchdog::step();
        self.skip_space();
        let quoted = self.rest.starts_with('"');
        let (mut value, mut chars, mut kept) = (String::new(), self.rest.char_indices(), 0);
        if quoted {
            chars.next();
        }
        let end = loop {
            match chars.next() {
                None => return Err(self.malformed("Unexpected end of input.")),
                Some((_, '\\')) => {
                    let escaped = chars.next();
                    value.extend(escaped.map(|(_, c)| c));
                    kept = value.len();
                }
                Some((at, '"')) if quoted => break at + 1,
                Some((_, '"')) => return Err(self.malformed("Incorrectly quoted array element.")),
                Some((at, c)) if !quoted && [delimiter(self.element).into(), '}'].contains(&c) => {
                    break at;
                }
                Some((_, '{')) if !quoted => {
                    return Err(self.malformed("Unexpected \"{\" character."));
                }
                Some((_, c)) => value.push(c),
            }
        };
        self.rest = &self.rest[end..];
        if !quoted {
            let bare = value[kept..].trim_end_matches(|c: char| c.is_ascii() && is_space(c as u8));
            value.truncate(kept + bare.len());
            if value.is_empty() {
                return Err(self.malformed("Unexpected \",\" character."));
            }
            if kept == 0 && value.eq_ignore_ascii_case("null") {
                return Ok(Datum::Null);
            }
        }
        text::from_text(&value, self.element)
    }
}

/// The element type of an array type.
pub fn element_of(ty: PgType) -> Option<PgType> {
    match ty {
        PgType::Array(element) => Some(element.ty()),
        _ => None,
    }
}

/// The type of arrays of these.
pub fn array_of(element: PgType) -> SqlResult<PgType> {
    Element::of(element).map(PgType::Array).ok_or_else(|| {
        SqlError::unsupported(format_args!("an array of type {}", element.sql_name()))
    })
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::*;

    use super::*;

    fn shown(input: &str, element: PgType) -> Result<String, String> {
        let array = PgArray::parse(input, element).map_err(|error| error.sqlstate.to_string())?;
        let kept = PgArray::from_bytes(&array.to_bytes(element).expect("bytes"), element);
        assert_eq!(kept.as_ref(), Ok(&array), "{input}");
        let mut sent = Vec::new();
        array.write_binary(element, &mut sent).expect("binary");
        assert_eq!(PgArray::from_binary(&sent, element).as_ref(), Ok(&array), "{input}");
        let mut out = Vec::new();
        array.write(element, &mut out).expect("text");
        Ok(String::from_utf8(out).expect("UTF-8"))
    }

    #[test]
    fn an_array_of_char_n_that_was_stored_as_bpchar_can_be_read() {
        let stored = PgArray::parse("{de,f,NULL}", PgType::Char(Some(2))).unwrap();
        let stored = stored.to_bytes(PgType::Char(Some(2))).unwrap();
        let read = PgArray::from_bytes(&stored, PgType::Char(None)).unwrap();
        assert_eq!(read, PgArray::parse("{de,f,NULL}", PgType::Char(None)).unwrap());
    }

    #[test]
    fn bounds_that_overflow_are_refused_but_can_be_read() {
        let array = PgArray { dimensions: vec![(2, i32::MAX)], items: vec![Datum::Int(1); 2] };
        let error = array.to_bytes(PgType::Int4).unwrap_err();
        assert_eq!(error.sqlstate, SqlState::PROGRAM_LIMIT_EXCEEDED);
        let stored = PgArray::from_bytes(&array.key(PgType::Int4).unwrap(), PgType::Int4).unwrap();
        let mut out = Vec::new();
        stored.write(PgType::Int4, &mut out).unwrap();
        assert_eq!(out, b"[2147483647:2147483648]={1,1}");
    }

    #[test]
    fn texts_are_read_and_written_as_postgres_does() {
        let int = |input| shown(input, PgType::Int4);
        assert_eq!(int(" { 1 , 2,NULL } ").as_deref(), Ok("{1,2,NULL}"));
        assert_eq!(int("{}").as_deref(), Ok("{}"));
        assert_eq!(int("{{1,2},{3,4}}").as_deref(), Ok("{{1,2},{3,4}}"));
        assert_eq!(int("[0:1]={5,6}").as_deref(), Ok("[0:1]={5,6}"));
        for wrong in ["", "1", "{1", "{1}}", "{1,}", "{{1},{2,3}}", "{1,{2}}", "[1:3]={1}", "{a}"] {
            assert_eq!(int(wrong), Err("22P02".into()), "{wrong}");
        }
        let text = |input| shown(input, PgType::Text);
        let odd = r#"{a,"b c","NULL","","x\"y","z\\",ä}"#;
        assert_eq!(text(odd).as_deref(), Ok(odd));
        assert_eq!(text(r"{a\,b, c d }").as_deref(), Ok(r#"{"a,b","c d"}"#));
        assert_eq!(shown("{1.50,2}", PgType::Numeric(None)).as_deref(), Ok("{1.50,2}"));
    }

    proptest! {
        #[test]
        fn bytes_order_as_the_arrays_do(
            a in vec(option::of(-3_i64..3), 0..4),
            b in vec(option::of(-3_i64..3), 0..4),
        ) {
            let bytes = |items: &[Option<i64>]| {
                let items = items.iter().map(|n| n.map_or(Datum::Null, Datum::Int)).collect();
                PgArray::of(items).to_bytes(PgType::Int4).expect("bytes")
            };
            // NULL comes after every number.
            let order = |items: &[Option<i64>]| -> Vec<i64> {
                items.iter().map(|n| n.unwrap_or(i64::MAX)).collect()
            };
            prop_assert_eq!(bytes(&a).cmp(&bytes(&b)), order(&a).cmp(&order(&b)));
        }

        #[test]
        fn any_text_is_read_or_refused(input in r#"[\[\]{}=:,"\\ a0-2]{0,16}"#) {
            let _ = PgArray::parse(&input, PgType::Text);
        }
    }
}
