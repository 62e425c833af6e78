//! `hstore`: keys with values, both texts. It is stored in its binary wire format, with the keys in
//! the order of their lengths and then their bytes.

use super::Simple;
use crate::error::{SqlError, SqlResult};
use crate::text::no_zero;
use crate::watchdog;
use crate::watchdog::Reported as _;

/// The pairs of a value; `None` is NULL.
pub type Pairs = Vec<(String, Option<String>)>;

/// The stored form of pairs. Of equal keys the first one counts.
pub fn pack(mut pairs: Pairs) -> Vec<u8> {
    pairs.sort_by(|(a, _), (b, _)| (a.len(), a).cmp(&(b.len(), b)));
    pairs.dedup_by(|later, first| later.0 == first.0);
    let mut out = (pairs.len() as u32).to_be_bytes().to_vec();
    for text in pairs.iter().flat_map(|(key, value)| [Some(key), value.as_ref()]) {
        watchdog::step();
        out.extend(text.map_or(u32::MAX, |text| text.len() as u32).to_be_bytes());
        out.extend(text.iter().flat_map(|text| text.bytes()));
    }
    out
}

fn read(bytes: &[u8]) -> Option<Pairs> {
    let (count, mut rest) = bytes.split_first_chunk()?;
    let mut text = || {
        let (length, after) = rest.split_first_chunk()?;
        let length = Some(u32::from_be_bytes(*length)).filter(|length| *length != u32::MAX);
        let (text, after) = after.split_at_checked(length.unwrap_or(0) as usize)?;
        rest = after;
        let text = no_zero(std::str::from_utf8(text).ok()?).ok()?;
        Some(length.map(|_| text.to_owned()))
    };
    let pairs = (0..u32::from_be_bytes(*count)).reported().map(|_| Some((text()??, text()?)));
    pairs.collect::<Option<_>>().filter(|_| rest.is_empty())
}

/// The pairs of a stored value.
pub fn unpack(bytes: &[u8]) -> SqlResult<Pairs> {
    read(bytes).ok_or_else(|| super::damaged(Simple::Hstore))
}

pub(super) fn receive(bytes: &[u8]) -> Option<Vec<u8>> {
    read(bytes).map(pack)
}

/// Takes a key or a value, and tells whether it is in quotes. A bare one ends before `end`.
fn take_word(rest: &mut &str, end: char) -> Option<(String, bool)> {
    *rest = rest.trim_ascii_start();
    let is_quoted = rest.starts_with('"');
    let (mut word, mut chars) = (String::new(), rest[usize::from(is_quoted)..].chars());
    loop {
        *rest = chars.as_str();
        match chars.next() {
            Some('\\') => word.push(chars.next()?),
            Some('"') if is_quoted => {
                *rest = chars.as_str();
                return Some((word, true));
            }
            Some(c) if is_quoted || c != end && !c.is_ascii_whitespace() => word.push(c),
            _ => return (!is_quoted && !word.is_empty()).then_some((word, false)),
        }
    }
}

fn take_pair(rest: &mut &str) -> Option<(String, Option<String>)> {
    let (key, _) = take_word(rest, '=')?;
    *rest = rest.trim_ascii_start().strip_prefix("=>")?;
    let (value, is_quoted) = take_word(rest, ',')?;
    *rest = match rest.trim_ascii_start() {
        "" => "",
        more => more.strip_prefix(',')?.trim_ascii_start(),
    };
    Some((key, Some(value).filter(|value| is_quoted || !value.eq_ignore_ascii_case("null"))))
}

pub(super) fn parse(text: &str) -> SqlResult<Vec<u8>> {
    let (mut rest, mut pairs) = (no_zero(text)?.trim_ascii_start(), Pairs::new());
    while !rest.is_empty() {
        watchdog::step();
        let at = text.len() - rest.len();
        let error =
            || SqlError::syntax(format!("syntax error in hstore, in the pair at position {at}"));
        pairs.push(take_pair(&mut rest).ok_or_else(error)?);
    }
    Ok(pack(pairs))
}

pub(super) fn write(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    for (at, (key, value)) in unpack(bytes)?.iter().reported().enumerate() {
        let (comma, value) = (if at > 0 { ", " } else { "" }, value.as_deref().map(quoted));
        out.extend(
            format!("{comma}{}=>{}", quoted(key), value.as_deref().unwrap_or("NULL")).bytes(),
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn pairs_survive_their_text(
            pairs in prop::collection::vec(
                ("[a \"\\\\=>,]{0,4}", prop::option::of("NULL|[b \"\\\\,]{0,4}")),
                0..4,
            )
        ) {
            let (bytes, mut text) = (pack(pairs), Vec::new());
            write(&bytes, &mut text).expect("its bytes");
            prop_assert_eq!(parse(&String::from_utf8_lossy(&text)), Ok(bytes));
        }

        #[test]
        fn no_input_does_harm(
            text in "[aé \"\\\\=>,]{0,12}",
            bytes in prop::collection::vec(0_u8..3, 0..16),
        ) {
            let _ = (parse(&text), receive(&bytes));
        }
    }
}
