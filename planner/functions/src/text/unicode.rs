//! Functions of characters as Unicode has them, and of identifiers.

use quorate_types::PgType;
use quorate_types::array::PgArray;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::watchdog::Reported as _;
use unicode_normalization::UnicodeNormalization as _;

use crate::call::{of_string, string};

/// A text in one of the normal forms.
pub fn normalize(v: &[Datum<'_>]) -> SqlResult<String> {
    let text = string(&v[0])?.chars().reported();
    let form = v.get(1).map(string).transpose()?.unwrap_or("NFC");
    Ok(match form.to_uppercase().as_str() {
        "NFC" => text.nfc().collect(),
        "NFD" => text.nfd().collect(),
        "NFKC" => text.nfkc().collect(),
        "NFKD" => text.nfkd().collect(),
        _ => {
            let message = format!("invalid normalization form: {form}");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
    })
}

/// A text with `\0061`, `\+000061`, `\u0061` and `\U00000061` as the characters they stand for.
pub fn unescaped(text: &str) -> SqlResult<String> {
    let wrong = |message: &str| SqlError::syntax(message);
    let invalid = || {
        wrong("invalid Unicode escape")
            .with_hint("Unicode escapes must be \\XXXX, \\+XXXXXX, \\uXXXX, or \\UXXXXXXXX.")
    };
    let (mut out, mut rest, mut high) = (String::with_capacity(text.len()), text, None);
    while let Some(at) = rest.find('\\') {
        if high.is_some() && at > 0 {
            return Err(wrong("invalid Unicode surrogate pair"));
        }
        out.push_str(&rest[..at]);
        let escape = &rest[at + 1..];
        if let Some(more) = escape.strip_prefix('\\') {
            out.push('\\');
            rest = more;
            continue;
        }
        let (skipped, digits) = match escape.as_bytes().first() {
            Some(b'+') => (1, 6),
            Some(b'u') => (1, 4),
            Some(b'U') => (1, 8),
            _ => (0, 4),
        };
        let number = escape.get(skipped..skipped + digits).ok_or_else(invalid)?;
        if !number.bytes().all(|b| b.is_ascii_hexdigit()) {
            return Err(invalid());
        }
        let code = u32::from_str_radix(number, 16).map_err(|_| invalid())?;
        rest = &escape[skipped + digits..];
        let code = match (high.take(), code) {
            (None, 0xD800..=0xDBFF) => {
                high = Some(code);
                continue;
            }
            (Some(high), 0xDC00..=0xDFFF) => 0x10000 + ((high - 0xD800) << 10) + (code - 0xDC00),
            (Some(_), _) | (None, 0xDC00..=0xDFFF) => {
                return Err(wrong("invalid Unicode surrogate pair"));
            }
            (None, code) => code,
        };
        let found = char::from_u32(code).filter(|c| *c != '\0');
        out.push(found.ok_or_else(|| {
            let message = format!("invalid Unicode code point: {code:04X}");
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
        })?);
    }
    if high.is_some() {
        return Err(wrong("invalid Unicode surrogate pair"));
    }
    out.push_str(rest);
    Ok(out)
}

/// The parts of a name: `"SomeSchema".someTable`.
pub fn identifiers(v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let text = string(&v[0])?;
    let strict = !matches!(v.get(1), Some(Datum::Bool(false)));
    let wrong = |detail: Option<&str>| {
        let message = format!("string is not a valid identifier: \"{text}\"");
        let error = SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message);
        detail.map_or_else(|| error.clone(), |detail| error.clone().with_detail(detail))
    };
    let (mut parts, mut rest, mut after_dot) = (Vec::new(), text.trim_start(), false);
    loop {
        let part;
        if let Some(quoted) = rest.strip_prefix('"') {
            let mut end = None;
            let mut at = 0;
            while let Some(next) = quoted[at..].find('"').map(|next| at + next) {
                if quoted[next + 1..].starts_with('"') {
                    at = next + 2;
                    continue;
                }
                end = Some(next);
                break;
            }
            let end = end.ok_or_else(|| wrong(Some("String has unclosed double quotes.")))?;
            if end == 0 {
                return Err(wrong(Some("Quoted identifier must not be empty.")));
            }
            part = quoted[..end].replace("\"\"", "\"");
            rest = &quoted[end + 1..];
        } else {
            let starts = |c: char| c.is_alphabetic() || c == '_' || !c.is_ascii();
            let goes_on = |c: char| starts(c) || c.is_ascii_digit() || c == '$';
            let end = rest.find(|c| !goes_on(c)).unwrap_or(rest.len());
            if !rest.starts_with(starts) {
                return Err(match (after_dot, rest.starts_with('.')) {
                    (_, true) => wrong(Some("No valid identifier before \".\".")),
                    (true, _) => wrong(Some("No valid identifier after \".\".")),
                    _ => wrong(None),
                });
            }
            part = rest[..end].to_ascii_lowercase();
            rest = &rest[end..];
        }
        parts.push(of_string(part));
        rest = rest.trim_start();
        match rest.strip_prefix('.') {
            Some(more) => (rest, after_dot) = (more.trim_start(), true),
            None if rest.is_empty() || !strict => break,
            None => return Err(wrong(None)),
        }
    }
    PgArray::of(parts).datum(PgType::Text)
}
