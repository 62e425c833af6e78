//! Cursors: `DECLARE`, `FETCH`, `MOVE`, `CLOSE`.

use std::sync::Arc;

use quorate_catalog::names::reader::Reader;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::tokenizer::Token;

use crate::kind::StatementKind;

/// A `DECLARE … CURSOR`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Declare {
    /// The cursor's name.
    pub name: String,
    /// `SCROLL` or `NO SCROLL`, if either is given.
    pub scrolls: Option<bool>,
    /// `WITH HOLD`
    pub holds: bool,
    /// The query.
    pub query: Arc<str>,
    /// The number of characters before the query in the text.
    pub offset: usize,
}

/// The rows to fetch, relative to the cursor's position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// So many rows forward, or backward if negative; 0: the current row.
    Ahead(i64),
    /// All remaining rows.
    All,
    /// All earlier rows, backwards.
    AllBack,
    /// The row with this number, counted from the end if negative.
    Absolute(i64),
    /// The row at this offset from the current one.
    Relative(i64),
}

/// A `FETCH` or `MOVE`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fetch {
    /// The cursor.
    pub cursor: String,
    /// Which rows.
    pub direction: Direction,
    /// `MOVE`: the rows are not returned.
    pub moves: bool,
}

/// What follows `CLOSE`, `DECLARE`, `FETCH` or `MOVE`.
pub(crate) fn command(first: &str, r: &mut Reader<'_>) -> SqlResult<StatementKind> {
    match first {
        "close" => close(r),
        "declare" => declare(r),
        _ => fetch(r, first == "move"),
    }
}

fn declare(r: &mut Reader<'_>) -> SqlResult<StatementKind> {
    let name = r.name()?;
    let mut scrolls = None;
    loop {
        if r.take("binary") {
            return Err(SqlError::unsupported("a binary cursor")
                .with_hint("Ask for the format when rows are fetched."));
        } else if r.take_all(&["no", "scroll"]) {
            scrolls = Some(false);
        } else if r.take("scroll") {
            scrolls = Some(true);
        } else if !r.take("insensitive") && !r.take("asensitive") {
            break;
        }
    }
    r.expect_word("cursor")?;
    let holds = r.take_all(&["with", "hold"]);
    let _ = r.take_all(&["without", "hold"]);
    if !r.take("for") || r.peek().is_none() {
        return Err(r.error());
    }
    let offset = r.peek().map_or(0, |first| r.position(first) - 1);
    let rest = r.rest();
    let query = r.text_of(rest).into();
    Ok(StatementKind::Declare(Declare { name, scrolls, holds, query, offset }))
}

fn number(r: &mut Reader<'_>) -> SqlResult<Option<i64>> {
    let negative = r.take_token(&Token::Minus);
    if !negative {
        r.take_token(&Token::Plus);
    }
    match r.peek().map(|token| &token.token) {
        Some(Token::Number(digits, _)) => {
            let error = r.error();
            let number: i64 = digits.parse().map_err(|_| error)?;
            r.advance();
            Ok(Some(if negative { -number } else { number }))
        }
        _ if negative => Err(r.error()),
        _ => Ok(None),
    }
}

fn fetch(r: &mut Reader<'_>, moves: bool) -> SqlResult<StatementKind> {
    let needed = |r: &mut Reader<'_>| number(r)?.ok_or_else(|| r.error());
    let direction = if r.take("next") {
        Direction::Ahead(1)
    } else if r.take("prior") {
        Direction::Ahead(-1)
    } else if r.take("first") {
        Direction::Absolute(1)
    } else if r.take("last") {
        Direction::Absolute(-1)
    } else if r.take("absolute") {
        Direction::Absolute(needed(r)?)
    } else if r.take("relative") {
        Direction::Relative(needed(r)?)
    } else if r.take("all") {
        Direction::All
    } else if r.take("forward") {
        match r.take("all") {
            true => Direction::All,
            false => Direction::Ahead(number(r)?.unwrap_or(1)),
        }
    } else if r.take("backward") {
        match r.take("all") {
            true => Direction::AllBack,
            false => Direction::Ahead(number(r)?.map_or(-1, |count| -count)),
        }
    } else {
        Direction::Ahead(number(r)?.unwrap_or(1))
    };
    let _ = r.take("from") || r.take("in");
    Ok(StatementKind::Fetch(Fetch { cursor: r.name()?, direction, moves }))
}

fn close(r: &mut Reader<'_>) -> SqlResult<StatementKind> {
    Ok(StatementKind::CloseCursor(if r.take("all") { None } else { Some(r.name()?) }))
}
