//! `money`: cents in 64 bits, written as in the locale `C`.

use super::{Simple, damaged, wrong};
use crate::error::{SqlError, SqlResult, SqlState};

/// The bytes of an amount.
pub fn bytes_of(cents: i64) -> Vec<u8> {
    (cents ^ i64::MIN).to_be_bytes().to_vec()
}

/// The amount of such bytes.
pub fn cents(bytes: &[u8]) -> SqlResult<i64> {
    let bytes = bytes.try_into().map_err(|_| damaged(Simple::Money))?;
    Ok(i64::from_be_bytes(bytes) ^ i64::MIN)
}

fn behind_currency(text: &str) -> &str {
    let text = text.trim_ascii_start();
    text.strip_prefix('$').unwrap_or(text).trim_ascii_start()
}

pub(super) fn parse(text: &str) -> SqlResult<Vec<u8>> {
    let signed = behind_currency(text);
    let rest = behind_currency(signed.strip_prefix(['-', '(', '+']).unwrap_or(signed));
    let number = rest.trim_end_matches(|c: char| c.is_ascii_whitespace() || ")-+$".contains(c));
    let is_negative = signed.starts_with(['-', '(']) || rest[number.len()..].contains('-');
    let number = number.replace(',', "");
    let (whole, fraction) = number.split_once('.').unwrap_or((&number, ""));
    if !whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
        return Err(wrong(Simple::Money, text));
    }
    let mills = format!("{whole}{fraction:0<3.3}").parse::<i128>().unwrap_or(i128::MAX);
    let cents = mills.saturating_add(5) / 10;
    i64::try_from(if is_negative { -cents } else { cents }).map(bytes_of).map_err(|_| {
        let message = format!("value \"{text}\" is out of range for type money");
        SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message)
    })
}

pub(super) fn write(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    let cents = cents(bytes)?;
    let whole = (cents.unsigned_abs() / 100).to_string();
    out.extend_from_slice(if cents < 0 { b"-$" } else { b"$" });
    out.extend(whole.as_bytes().rchunks(3).rev().collect::<Vec<_>>().join(&b','));
    out.extend(format!(".{:02}", cents.unsigned_abs() % 100).bytes());
    Ok(())
}

pub(super) fn receive(bytes: &[u8]) -> Option<Vec<u8>> {
    Some(bytes_of(i64::from_be_bytes(bytes.try_into().ok()?)))
}

pub(super) fn send(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    out.extend_from_slice(&cents(bytes)?.to_be_bytes());
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn amounts_come_back_and_keep_their_order(a: i64, b: i64) {
            let mut text = Vec::new();
            write(&bytes_of(a), &mut text).unwrap();
            prop_assert_eq!(parse(std::str::from_utf8(&text).unwrap()).unwrap(), bytes_of(a));
            prop_assert_eq!(bytes_of(a).cmp(&bytes_of(b)), a.cmp(&b));
        }
    }
}
