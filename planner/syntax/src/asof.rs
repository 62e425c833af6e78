//! `AS OF SYSTEM TIME`: the past timestamp at which a statement or transaction reads. sqlparser
//! does not know it, so it is taken off the tokens.

use quorate_txn::config::FOLLOWER_READ_TIMESTAMP_LAG;
use quorate_types::PgType;
use quorate_types::datetime::Interval;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::interval_text::parse_interval;
use quorate_types::keyenc::Datum;
use quorate_types::text::from_text;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::tokens::{error_near, is_word, position};

const WORDS: [&str; 4] = ["as", "of", "system", "time"];
const SET_OPERATORS: [&str; 3] = ["union", "intersect", "except"];
const DAY_US: i64 = 86_400_000_000;
/// The length of a month when PostgreSQL converts an interval to a duration.
const DAYS_PER_MONTH: i64 = 30;

/// The function that returns a timestamp at which followers can serve reads.
const FOLLOWERS: &str = "follower_read_timestamp";

/// A past timestamp, as written in the statement.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum AsOf {
    /// A string literal.
    Text {
        /// The literal's text.
        text: String,
        /// Whether the literal is marked `INTERVAL`.
        interval: bool,
    },
    /// `follower_read_timestamp()`: a little before now.
    Followers,
}

/// The timestamp expression that begins at a token, and its length in tokens.
fn at(tokens: &[TokenWithSpan], i: usize) -> Option<(AsOf, usize)> {
    let called = [Token::LParen, Token::RParen];
    if is_word(tokens.get(i), FOLLOWERS)
        && called
            .iter()
            .enumerate()
            .all(|(n, t)| tokens.get(i + 1 + n).is_some_and(|x| x.token == *t))
    {
        return Some((AsOf::Followers, 3));
    }
    let typed = ["interval", "timestamptz", "timestamp"];
    let named = typed.iter().find(|word| is_word(tokens.get(i), word));
    let place = i + usize::from(named.is_some());
    let Token::SingleQuotedString(text) = &tokens.get(place)?.token else { return None };
    let as_of = AsOf::Text { text: text.clone(), interval: named == Some(&"interval") };
    Some((as_of, place + 1 - i))
}

/// The timestamp after `AS OF SYSTEM TIME`, if these words are next, and the clause's length in
/// tokens.
///
/// # Errors
/// `42601` if no timestamp follows.
pub fn read(tokens: &[TokenWithSpan], i: usize, whole: &str) -> SqlResult<Option<(AsOf, usize)>> {
    if !WORDS.iter().enumerate().all(|(n, word)| is_word(tokens.get(i + n), word)) {
        return Ok(None);
    }
    let first = i + WORDS.len();
    let Some((as_of, count)) = at(tokens, first) else {
        let end = TokenWithSpan::wrap(Token::EOF);
        let error = error_near(tokens.get(first).unwrap_or(&end), whole);
        return Err(error.with_hint(
            "AS OF SYSTEM TIME is followed by a timestamp or an interval in quotes, for instance \
             '-10s', or by follower_read_timestamp().",
        ));
    };
    Ok(Some((as_of, WORDS.len() + count)))
}

/// Takes `AS OF SYSTEM TIME` off a statement, all of which then reads at that timestamp.
///
/// # Errors
/// `42601` if no timestamp follows; `0A000` for two different ones, and where it seems to apply to
/// a part of the statement: within brackets, or in some branches of a UNION only.
pub fn take(tokens: &mut Vec<TokenWithSpan>, whole: &str) -> SqlResult<Option<AsOf>> {
    let mut found: Option<AsOf> = None;
    let mut first = None;
    let (mut depth, mut i) = (0_usize, 0);
    // Whether each branch of a UNION has the clause.
    let mut branches = vec![false];
    while i < tokens.len() {
        match &tokens[i].token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            Token::Word(_) if depth == 0 && begins_branch(tokens, i) => branches.push(false),
            _ => {}
        }
        let Some((as_of, count)) = read(tokens, i, whole)? else {
            i += 1;
            continue;
        };
        let place = position(tokens[i].span.start);
        if depth > 0 {
            return Err(of_a_part(place));
        }
        if found.as_ref().is_some_and(|found| *found != as_of) {
            let what = "more than one AS OF SYSTEM TIME in a statement";
            return Err(SqlError::unsupported(what).at(place));
        }
        first.get_or_insert(place);
        found = Some(as_of);
        if let Some(says) = branches.last_mut() {
            *says = true;
        }
        tokens.drain(i..i + count);
    }
    match first {
        Some(place) if branches.contains(&false) => Err(of_a_part(place)),
        _ => Ok(found),
    }
}

/// Whether a token is the UNION, INTERSECT or EXCEPT between two queries.
fn begins_branch(tokens: &[TokenWithSpan], i: usize) -> bool {
    let before = i.checked_sub(1).and_then(|i| tokens.get(i));
    let is_name = is_word(before, "as") || before.is_some_and(|t| t.token == Token::Period);
    !is_name && SET_OPERATORS.iter().any(|word| is_word(tokens.get(i), word))
}

fn of_a_part(place: usize) -> SqlError {
    SqlError::unsupported("AS OF SYSTEM TIME for a part of a statement").at(place).with_hint(
        "Say it once, after the FROM of the whole statement (in each branch of a UNION, the \
         same): all of it reads that moment.",
    )
}

impl AsOf {
    /// Resolves the clause to microseconds since 1970. It is a timestamp in the zone of the
    /// session, or an interval before now.
    ///
    /// # Errors
    /// `22007` if it is neither; `22023` for the future.
    pub fn moment(&self, now_us: i64) -> SqlResult<i64> {
        let (text, interval) = match self {
            AsOf::Text { text, interval } => (text, *interval),
            AsOf::Followers => {
                let lag = i64::try_from(FOLLOWER_READ_TIMESTAMP_LAG.as_micros());
                return Ok(now_us.saturating_sub(lag.unwrap_or(i64::MAX)));
            }
        };
        let stamp = || match from_text(text, PgType::TimestampTz).ok()? {
            Datum::Int(at) => Some(at),
            _ => None,
        };
        let moment = match if interval { None } else { stamp() } {
            Some(at) => at,
            None => now_us.saturating_add(interval_us(text)?),
        };
        if moment > now_us {
            let message = format!("AS OF SYSTEM TIME '{text}' is in the future");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
                .with_hint("An interval is negative, for instance '-10s'."));
        }
        Ok(moment)
    }
}

fn interval_us(text: &str) -> SqlResult<i64> {
    let wrong = || {
        let message = format!("invalid input syntax for AS OF SYSTEM TIME: \"{text}\"");
        SqlError::new(SqlState::INVALID_DATETIME_FORMAT, message)
    };
    let span = parse_interval(text).map_err(|_| wrong())?;
    if minus_of_a_part(text) {
        let cure = match all_of_it(text) {
            Some(meant) => format!(" For all of this one, write '{meant}'."),
            None => String::new(),
        };
        return Err(wrong().with_hint(format!("A minus is for one part of an interval.{cure}")));
    }
    let days = i64::from(span.months) * DAYS_PER_MONTH + i64::from(span.days);
    Ok(days.saturating_mul(DAY_US).saturating_add(span.micros))
}

/// Whether a number without a sign follows one with a minus. To PostgreSQL `-1h30m` is half an hour
/// ago, which is hardly what the user means.
fn minus_of_a_part(text: &str) -> bool {
    let (mut minus, mut last) = (false, ' ');
    for c in text.chars() {
        if c.is_ascii_digit() && !last.is_ascii_digit() && !matches!(last, '.' | ':') {
            match last {
                '-' => minus = true,
                '+' => {}
                _ if minus => return true,
                _ => {}
            }
        }
        last = c;
    }
    false
}

/// An interval with a minus before each part.
fn all_of_it(text: &str) -> Option<String> {
    let span = parse_interval(&text.replace('-', "")).ok()?;
    let negative = Interval {
        months: span.months.checked_neg()?,
        days: span.days.checked_neg()?,
        micros: span.micros.checked_neg()?,
    };
    let mut out = Vec::new();
    negative.write(&mut out);
    String::from_utf8(out).ok().filter(|_| !text.contains("ago"))
}
