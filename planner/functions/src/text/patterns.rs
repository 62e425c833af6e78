//! Operators and functions of regular expressions, over [`quorate_types::pattern`].

use quorate_types::array::PgArray;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::pattern::{Groups, Options, Pattern};
use quorate_types::watchdog::Reported as _;
use quorate_types::{PgType, watchdog};

use crate::call::{Call, of_string, string};
use crate::registry::Registry;

pub(crate) fn define(all: &mut Registry) {
    all.add("pg_match(text, text) bool", |_, v| matches(v, false, false));
    all.add("pg_imatch(text, text) bool", |_, v| matches(v, true, false));
    all.add("pg_not_match(text, text) bool", |_, v| matches(v, false, true));
    all.add("pg_not_imatch(text, text) bool", |_, v| matches(v, true, true));
    all.add(["similar_to_escape(text) text", "similar_to_escape(text, text) text"], |_, v| {
        let escape = v.get(1).map(string).transpose()?;
        similar_to_escape(string(&v[0])?, escape).map(of_string)
    });
    all.add(
        [
            "regexp_replace(text, text, text) text",
            "regexp_replace(text, text, text, text) text",
            "regexp_replace(text, text, text, int4) text",
            "regexp_replace(text, text, text, int4, int4) text",
            "regexp_replace(text, text, text, int4, int4, text) text",
        ],
        replace,
    );
    all.add(["regexp_like(text, text) bool", "regexp_like(text, text, text) bool"], |_, v| {
        let (pattern, _) = flagged(v, 2, Some("regexp_like()"))?;
        Ok(Datum::Bool(pattern.is_match(string(&v[0])?)))
    });
    all.add(
        [
            "regexp_count(text, text) int4",
            "regexp_count(text, text, int4) int4",
            "regexp_count(text, text, int4, text) int4",
        ],
        |_, v| {
            let start = positive(v, 2, "start")?;
            let (pattern, _) = flagged(v, 3, Some("regexp_count()"))?;
            let count = Matches::new(&pattern, string(&v[0])?, start).count();
            Ok(Datum::Int(i64::try_from(count).unwrap_or(i64::MAX)))
        },
    );
    define_extraction(all);
}

fn define_extraction(all: &mut Registry) {
    all.add(
        [
            "regexp_instr(text, text) int4",
            "regexp_instr(text, text, int4) int4",
            "regexp_instr(text, text, int4, int4) int4",
            "regexp_instr(text, text, int4, int4, int4) int4",
            "regexp_instr(text, text, int4, int4, int4, text) int4",
            "regexp_instr(text, text, int4, int4, int4, text, int4) int4",
        ],
        place,
    );
    all.add(
        ["regexp_match(text, text) text[]", "regexp_match(text, text, text) text[]"],
        |_, v| {
            let (pattern, _) = flagged(v, 2, Some("regexp_match()"))?;
            match pattern.find(string(&v[0])?, 0) {
                Some(groups) => list_of(&groups, string(&v[0])?),
                None => Ok(Datum::Null),
            }
        },
    );
    all.add(
        [
            "regexp_split_to_array(text, text) text[]",
            "regexp_split_to_array(text, text, text) text[]",
        ],
        |_, v| {
            let parts = split(v)?.into_iter().map(of_string).collect();
            PgArray::of(parts).datum(PgType::Text)
        },
    );
    all.add(
        [
            "regexp_substr(text, text) text",
            "regexp_substr(text, text, int4) text",
            "regexp_substr(text, text, int4, int4) text",
            "regexp_substr(text, text, int4, int4, text) text",
            "regexp_substr(text, text, int4, int4, text, int4) text",
        ],
        |_, v| {
            let text = string(&v[0])?;
            let found = nth(v, [4, 5], "regexp_substr()")?;
            Ok(found.map_or(Datum::Null, |(from, to)| of_string(&text[from..to])))
        },
    );
}

fn matches(v: &[Datum<'_>], fold: bool, negated: bool) -> SqlResult<Datum<'static>> {
    let options = Options { fold, ..Options::default() };
    let pattern = Pattern::of(string(&v[1])?, options)?;
    Ok(Datum::Bool(pattern.is_match(string(&v[0])?) != negated))
}

/// `substring(text from pattern)`: the first group if there is one, else the whole match.
pub fn substring(v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (text, pattern) = (string(&v[0])?, string(&v[1])?);
    let pattern = match v.get(2) {
        Some(escape) => similar_to_escape(pattern, Some(string(escape)?))?,
        None => pattern.to_owned(),
    };
    let groups = Pattern::of(&pattern, Options::default())?.find(text, 0);
    let found = groups.and_then(|groups| groups.get(1).copied().unwrap_or(groups[0]));
    Ok(found.map_or(Datum::Null, |(from, to)| of_string(&text[from..to])))
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// The groups of a match, or all of it if there are none, as an array.
fn list_of(groups: &Groups, text: &str) -> SqlResult<Datum<'static>> {
    watchdog::step();
    let shown = if groups.len() > 1 { &groups[1..] } else { &groups[..] };
    let group = |group: &Option<(usize, usize)>| {
        group.map_or(Datum::Null, |(from, to)| of_string(&text[from..to]))
    };
    PgArray::of(shown.iter().map(group).collect()).datum(PgType::Text)
}

/// What `regexp_matches` gives: the first match, or each with the option `g`.
pub fn all(v: &[Datum<'_>]) -> SqlResult<Vec<Datum<'static>>> {
    let text = string(&v[0])?;
    let (pattern, every) = flagged(v, 2, None)?;
    let count = if every { usize::MAX } else { 1 };
    Matches::new(&pattern, text, 1).take(count).map(|groups| list_of(&groups, text)).collect()
}

/// The parts of a text between the matches of a pattern; empty matches only count between
/// characters.
pub fn split(v: &[Datum<'_>]) -> SqlResult<Vec<String>> {
    let text = string(&v[0])?;
    let (pattern, _) = flagged(v, 2, Some("regexp_split_to_table()"))?;
    let (mut parts, mut taken, mut before) = (Vec::new(), 0, 0);
    for (from, to) in Matches::new(&pattern, text, 1).filter_map(|groups| groups[0]) {
        watchdog::step();
        if from < text.len() && to > before {
            parts.push(text[taken..from].to_owned());
            taken = to;
        }
        before = to;
    }
    parts.push(text[taken..].to_owned());
    Ok(parts)
}

/// The pattern in the second argument with the options in a later one, and whether `g` is among
/// them. `alone`: the function that takes no `g`.
fn flagged(
    v: &[Datum<'_>],
    at: usize,
    alone: Option<&str>,
) -> SqlResult<(std::sync::Arc<Pattern>, bool)> {
    let (mut options, mut all) = (Options::default(), false);
    for letter in v.get(at).map(string).transpose()?.unwrap_or("").chars() {
        if letter == 'g' {
            all = true;
        } else if !options.set(letter)? {
            return Err(invalid(format!("invalid regular expression option: \"{letter}\"")));
        }
    }
    if let Some(name) = alone.filter(|_| all) {
        return Err(invalid(format!("{name} does not support the \"global\" option")));
    }
    Ok((Pattern::of(string(&v[1])?, options)?, all))
}

/// A number of at least 1; 1 if it is not there.
fn positive(v: &[Datum<'_>], at: usize, name: &str) -> SqlResult<usize> {
    let n = v.get(at).map(Datum::int).transpose()?.unwrap_or(1);
    match usize::try_from(n) {
        Ok(n) if n > 0 => Ok(n),
        _ => Err(invalid(format!("invalid value for parameter \"{name}\": {n}"))),
    }
}

/// The place of the n-th character, counted from 1; `None` if it is after the end.
fn byte_of(text: &str, nth: usize) -> Option<usize> {
    let ends = std::iter::once(text.len());
    text.char_indices().map(|(at, _)| at).chain(ends).nth(nth - 1)
}

/// One match after another; each begins where the one before ends, or a character later if that
/// was empty.
struct Matches<'a> {
    pattern: &'a Pattern,
    text: &'a str,
    from: Option<usize>,
}

impl<'a> Matches<'a> {
    fn new(pattern: &'a Pattern, text: &'a str, start: usize) -> Self {
        Self { pattern, text, from: byte_of(text, start) }
    }
}

impl Iterator for Matches<'_> {
    type Item = Groups;

    fn next(&mut self) -> Option<Groups> {
        let groups = self.pattern.find(self.text, self.from?)?;
        let (from, to) = groups[0]?;
        self.from = match self.text[to..].chars().next() {
            _ if to > from => Some(to),
            Some(next) => Some(to + next.len_utf8()),
            None => None,
        };
        Some(groups)
    }
}

/// Where the match, or the group of it, is that the arguments ask for: after text and pattern come
/// the start and which match, then, at the given positions, the options and the group.
fn nth(
    v: &[Datum<'_>],
    [options, group]: [usize; 2],
    name: &str,
) -> SqlResult<Option<(usize, usize)>> {
    let (start, wanted) = (positive(v, 2, "start")?, positive(v, 3, "n")?);
    let group = v.get(group).map(Datum::int).transpose()?.unwrap_or(0);
    let group = usize::try_from(group)
        .map_err(|_| invalid(format!("invalid value for parameter \"subexpr\": {group}")))?;
    let (pattern, _) = flagged(v, options, Some(name))?;
    let Some(groups) = Matches::new(&pattern, string(&v[0])?, start).nth(wanted - 1) else {
        return Ok(None);
    };
    // Without groups the whole match is the first.
    let group = if groups.len() == 1 && group == 1 { 0 } else { group };
    Ok(groups.get(group).copied().flatten())
}

/// `regexp_instr`: the number of the character where a match begins, or of the one after it.
fn place(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let after = match v.get(4).map(Datum::int).transpose()?.unwrap_or(0) {
        0 => false,
        1 => true,
        other => {
            return Err(invalid(format!("invalid value for parameter \"endoption\": {other}")));
        }
    };
    let found = nth(v, [5, 6], "regexp_instr()")?;
    let Some((from, to)) = found else { return Ok(Datum::Int(0)) };
    let before = string(&v[0])?[..if after { to } else { from }].chars().count();
    Ok(Datum::Int(i64::try_from(before + 1).unwrap_or(i64::MAX)))
}

/// `regexp_replace(text, pattern, replacement)` with options, or with a start, which match to
/// replace (0: all) and options.
fn replace(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let text = string(&v[0])?;
    let by_place = call.types.get(3).is_some_and(|ty| ty.is_integer());
    let (pattern, all) = flagged(v, if by_place { 5 } else { 3 }, None)?;
    let start = if by_place { positive(v, 3, "start")? } else { 1 };
    let wanted = match v.get(4) {
        Some(n) => match n.int()? {
            n if n < 0 => return Err(invalid(format!("invalid value for parameter \"n\": {n}"))),
            n => usize::try_from(n).unwrap_or(usize::MAX),
        },
        None => usize::from(!all),
    };
    let by = string(&v[2])?;
    let (mut out, mut copied) = (String::new(), 0);
    for (i, groups) in Matches::new(&pattern, text, start).enumerate() {
        if wanted > 0 && i + 1 < wanted {
            continue;
        }
        let Some((from, to)) = groups[0] else { break };
        out.push_str(&text[copied..from]);
        write_replacement(by, text, &groups, &mut out);
        super::strings::check_size(out.len())?;
        copied = to;
        if wanted > 0 {
            break;
        }
    }
    out.push_str(&text[copied..]);
    Ok(of_string(out))
}

/// Writes a replacement: `\1` is the first group, `\&` the whole match.
fn write_replacement(by: &str, text: &str, groups: &Groups, out: &mut String) {
    let mut rest = by.chars().reported().peekable();
    while let Some(c) = rest.next() {
        let next = if c == '\\' { rest.peek().copied() } else { None };
        let group = match next {
            Some('&') => Some(0),
            Some(digit @ '1'..='9') => digit.to_digit(10).map(|n| n as usize),
            _ => None,
        };
        if let Some(group) = group {
            rest.next();
            if let Some((from, to)) = groups.get(group).copied().flatten() {
                out.push_str(&text[from..to]);
            }
            continue;
        }
        if next == Some('\\') {
            rest.next();
        }
        out.push(c);
    }
}

/// A pattern of SQL's SIMILAR TO as a regular expression; two marks of an escape character and a
/// double quote are around what `substring` takes.
fn similar_to_escape(pattern: &str, escape: Option<&str>) -> SqlResult<String> {
    let mut escapes = escape.unwrap_or("\\").chars();
    let escape = escapes.next();
    if escapes.next().is_some() {
        let invalid = SqlError::new(SqlState::INVALID_ESCAPE_SEQUENCE, "invalid escape string");
        return Err(invalid.with_hint("Escape string must be empty or one character."));
    }
    let mut out = String::from("^(?:");
    let (mut escaped, mut inside, mut marks) = (false, false, 0);
    for c in pattern.chars().reported() {
        if std::mem::take(&mut escaped) {
            if c != '"' || inside {
                out.extend(['\\', c]);
                continue;
            }
            out.push_str(match marks {
                0 => "){1,1}?(",
                1 => "){1,1}(?:",
                _ => {
                    let message = "SQL regular expression may not contain more than two \
                                   escape-double-quote separators";
                    return Err(SqlError::new(SqlState::INVALID_USE_OF_ESCAPE, message));
                }
            });
            marks += 1;
            continue;
        }
        match c {
            c if Some(c) == escape => escaped = true,
            '\\' => out.push_str("\\\\"),
            c if inside => {
                out.push(c);
                inside = c != ']';
            }
            '[' => {
                out.push(c);
                inside = true;
            }
            '%' => out.push_str(".*"),
            '_' => out.push('.'),
            '(' => out.push_str("(?:"),
            '.' | '^' | '$' => out.extend(['\\', c]),
            other => out.push(other),
        }
    }
    out.push_str(")$");
    Ok(out)
}
