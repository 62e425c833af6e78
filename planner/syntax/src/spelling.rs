//! Rewrites syntax that sqlparser lacks into tokens that it accepts. Syntax with no such spelling
//! is refused by name.

use quorate_types::error::{SqlError, SqlResult};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::reader::Reader;
use crate::tokens::{is_word, word};

/// What stands around the first bound of a BETWEEN whose bounds may stand in any order.
pub const SYMMETRIC: &str = "pg_symmetric";

/// The schema of operators that are functions of what is on their right.
pub const ONE_SIDED: &str = "quorate";

/// The call that marks how many rows there are at least.
pub const WITH_TIES: &str = "quorate_with_ties";

/// What qualifies the name of a cursor in the place of `CURRENT OF`.
pub const CURRENT_OF: &str = "quorate_current_of";

/// The column of an action that does nothing.
pub const NOTHING: &str = "quorate_nothing";

/// The only item of a select list that is empty.
pub const NO_COLUMNS: &str = "quorate_no_columns";

/// The name of the argument that `VARIADIC` precedes.
pub const VARIADIC: &str = "quorate_variadic";

/// The function whose arguments are the calls of `ROWS FROM`.
pub const ROWS_FROM: &str = "quorate_rows_from";

/// The alias of a function that has column definitions but no name.
pub const UNNAMED_RECORD: &str = "quorate_record";

/// Whose value of an identity column does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Overriding {
    /// The column decides.
    Nothing,
    /// That of its sequence.
    System,
    /// That of the statement.
    User,
}

impl Overriding {
    /// The clause of an `INSERT`, which is spelled as one of SQLite's.
    pub fn of(or: Option<sqlparser::ast::SqliteOnConflict>) -> Self {
        match or {
            Some(sqlparser::ast::SqliteOnConflict::Replace) => Self::System,
            Some(_) => Self::User,
            None => Self::Nothing,
        }
    }
}

/// Spells `OVERRIDING … VALUE` after the `INSERT` that it belongs to.
fn overriding(tokens: &[TokenWithSpan], out: &mut Vec<TokenWithSpan>) -> Option<usize> {
    let insert = out.iter().rposition(|token| is_word(Some(token), "insert"))?;
    if !is_word(out.get(insert + 1), "into") {
        return None;
    }
    let kind = if is_word(tokens.get(1), "system") { "REPLACE" } else { "IGNORE" };
    let words =
        ["OR", kind].map(|word| TokenWithSpan::new(Token::make_keyword(word), tokens[0].span));
    out.splice(insert + 1..=insert, words);
    Some(3)
}

/// Rewrites a clause of a call or of an `INSERT`, like [`clause`].
fn call_or_insert(
    tokens: &[TokenWithSpan],
    out: &mut Vec<TokenWithSpan>,
) -> SqlResult<Option<usize>> {
    let placed = |token| TokenWithSpan::new(token, tokens[0].span);
    let is = |at: usize, word| is_word(tokens.get(at), word);
    Ok(match word(&tokens[0]).as_deref() {
        Some("or") if is_word(out.last(), "insert") => {
            return Err(SqlError::syntax("syntax error at or near \"OR\""));
        }
        Some("overriding") if (is(1, "system") || is(1, "user")) && is(2, "value") => {
            overriding(tokens, out)
        }
        Some("select")
            if begins_query(out)
                && !is_word(out.last(), "as")
                && ends_select_list(tokens.get(1)) =>
        {
            out.extend([tokens[0].token.clone(), Token::make_word(NO_COLUMNS, None)].map(placed));
            Some(1)
        }
        Some("variadic")
            if out.last().is_some_and(|t| matches!(t.token, Token::LParen | Token::Comma)) =>
        {
            out.extend([Token::make_word(VARIADIC, None), Token::RArrow].map(placed));
            Some(1)
        }
        Some("rows")
            if is(1, "from") && opens(tokens.get(2)) && out.last().is_some_and(begins_item) =>
        {
            out.push(placed(Token::make_word(ROWS_FROM, None)));
            Some(2)
        }
        _ => None,
    })
}

/// The parser reads an empty select list only before `FROM`.
fn ends_select_list(next: Option<&TokenWithSpan>) -> bool {
    const CLAUSES: [&str; 8] =
        ["where", "union", "intersect", "except", "group", "having", "order", "limit"];
    next.is_none_or(|token| matches!(token.token, Token::RParen | Token::SemiColon | Token::EOF))
        || CLAUSES.iter().any(|word| is_word(next, word))
}

/// Whether an item of `FROM` may follow a token.
fn begins_item(token: &TokenWithSpan) -> bool {
    token.token == Token::Comma
        || ["from", "join", "lateral"].iter().any(|word| is_word(Some(token), word))
}

/// Words after which a query begins.
const BEFORE_QUERY: [&str; 9] =
    ["as", "union", "intersect", "except", "all", "distinct", "explain", "analyze", "verbose"];

/// Words after which ONLY stands before a table.
const BEFORE_ONLY: [&str; 4] = ["from", "join", "update", "into"];

/// The tokens as sqlparser reads them.
///
/// # Errors
/// `42601` for some malformed clauses.
pub fn known(tokens: Vec<TokenWithSpan>) -> SqlResult<Vec<TokenWithSpan>> {
    let mut out: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    // Where brackets close that are opened here.
    let mut closed = Vec::new();
    // Where bounds of BETWEEN end.
    let mut ends = Vec::new();
    let mut i = 0;
    while let Some(token) = tokens.get(i) {
        if ends.last() == Some(&i) {
            ends.pop();
            out.push(TokenWithSpan::new(Token::RParen, token.span));
        }
        let before = out.last().and_then(word);
        let before = before.as_deref();
        let next = tokens.get(i + 1);
        // `x IN ((SELECT …), 1)` is read as a list if it does not begin like a subquery.
        if before == Some("in")
            && let Some(end) = first_item_query(&tokens[i..])
        {
            closed.push(i + end);
            open(token, [token.token.clone(), Token::make_word("coalesce", None)], &mut out);
            i += 1;
            continue;
        }
        // `(row).*`, as a field of that name.
        if token.token == Token::Mul
            && out.iter().rev().take(2).map(|t| &t.token).eq([&Token::Period, &Token::RParen])
        {
            out.push(TokenWithSpan::new(Token::make_word("*", Some('"')), token.span));
            i += 1;
            continue;
        }
        if token.token == Token::Mul && crate::only::ends_with_table(&out) {
            i += 1;
            continue;
        }
        if token.token == Token::Colon {
            slice(token, next, &mut out);
            i += 1;
            continue;
        }
        if before == Some("between") && is_word(Some(token), "symmetric") {
            ends.push(i + open_symmetric(&tokens[i..], &mut out)?);
            i += 1;
        } else if is_word(Some(token), "collate") {
            let length = collation(&tokens[i..])?;
            out.extend_from_slice(&tokens[i..i + length]);
            i += length;
        } else if let Some(taken) = clause(&tokens[i..], &mut out)? {
            i += taken;
        } else {
            out.push(token.clone());
            if closed.last() == Some(&i) {
                closed.pop();
                out.push(token.clone());
            }
            i += 1;
        }
    }
    Ok(out)
}

/// Rewrites a clause that sqlparser spells differently, and returns the number of tokens consumed.
/// `None`: the word stays.
fn clause(tokens: &[TokenWithSpan], out: &mut Vec<TokenWithSpan>) -> SqlResult<Option<usize>> {
    let (token, next) = (&tokens[0], tokens.get(1));
    let before = out.last().and_then(word);
    let before = before.as_deref();
    Ok(Some(match word(token).as_deref() {
        Some("current") if before == Some("where") && is_word(next, "of") => {
            if !is_word(out.first(), "update") && !is_word(out.first(), "delete") {
                return Err(SqlError::unsupported("WHERE CURRENT OF within another statement"));
            }
            let mark = [Token::make_word(CURRENT_OF, None), Token::Period];
            out.extend(mark.map(|added| TokenWithSpan::new(added, token.span)));
            2
        }
        // `CREATE INDEX … ON ONLY t`: passed to the parser as a keyword that has no other effect
        // here.
        Some("only")
            if before == Some("on") && is_table(next) && is_word(out.first(), "create") =>
        {
            index_of_only(token, out);
            1
        }
        // `only::mark` puts it into the tree.
        Some("only") if is_table(next) && follows_table_word(out) => 1,
        // An index is built or dropped the same way with or without `CONCURRENTLY`.
        Some("concurrently") if before == Some("index") && is_word(out.first(), "drop") => 1,
        // `WHEN … THEN DO NOTHING` of a MERGE
        Some("do") if before == Some("then") && is_word(next, "nothing") => {
            do_nothing(token, out)?;
            2
        }
        Some("analyse") if before == Some("explain") => {
            out.push(TokenWithSpan::new(Token::make_keyword("ANALYZE"), token.span));
            1
        }
        Some("asymmetric") if before == Some("between") => 1,
        // `text ARRAY`
        Some("array")
            if !out.is_empty()
                && before != Some("as")
                && !opens(next)
                && !is_in_json_clause(out, next) =>
        {
            let brackets = [Token::LBracket, Token::RBracket];
            out.extend(brackets.map(|bracket| TokenWithSpan::new(bracket, token.span)));
            1
        }
        // `TABLE t`
        Some("table") if names_table(next) && begins_query(out) => {
            let keyword = Token::make_keyword;
            let all = [keyword("SELECT"), Token::Mul, keyword("FROM")];
            out.extend(all.map(|added| TokenWithSpan::new(added, token.span)));
            1
        }
        Some("fetch") if !out.is_empty() && is_of_query(next) => fetch(tokens, out),
        // `trim(leading from x)`
        Some("from") if before.is_some_and(|word| is_trim_end(word, out)) => 1,
        // `f(…) AS (a int)`
        Some("as") if out.last().is_some_and(|t| t.token == Token::RParen) && defines(tokens) => {
            let alias = Token::make_word(UNNAMED_RECORD, None);
            out.extend([token.clone(), TokenWithSpan::new(alias, token.span)]);
            1
        }
        // `'1 day'::interval PRECEDING`
        Some("interval") if ["preceding", "following"].iter().any(|end| is_word(next, end)) => {
            match out.pop_if(|before| before.token == Token::DoubleColon) {
                Some(_) => 1,
                None => return Ok(None),
            }
        }
        Some("exclude") if matches!(before, Some("row" | "following" | "preceding")) => {
            return Ok(crate::frames::spell(tokens, out));
        }
        Some("using") => using(token, next, out),
        Some("similar") if !is_word(next, "to") => similar(tokens, out),
        _ => return call_or_insert(tokens, out),
    }))
}

/// Whether columns with their types follow an `AS`, and no statement.
fn defines(tokens: &[TokenWithSpan]) -> bool {
    const STATEMENTS: [&str; 8] =
        ["select", "values", "with", "table", "insert", "update", "delete", "merge"];
    let [_, open, name, ty, ..] = tokens else { return false };
    open.token == Token::LParen
        && [name, ty].iter().all(|token| matches!(token.token, Token::Word(_)))
        && !STATEMENTS.iter().any(|first| is_word(Some(name), first))
}

fn is_in_json_clause(out: &[TokenWithSpan], next: Option<&TokenWithSpan>) -> bool {
    let back = |steps: usize| out.len().checked_sub(steps).and_then(|at| out.get(at));
    is_word(back(1), "json") && (is_word(back(2), "is") || is_word(back(2), "not"))
        || is_word(next, "wrapper")
        || is_word(back(1), "empty") && is_word(next, "on")
}

fn opens(next: Option<&TokenWithSpan>) -> bool {
    next.is_some_and(|next| matches!(next.token, Token::LBracket | Token::LParen))
}

fn is_of_query(next: Option<&TokenWithSpan>) -> bool {
    is_word(next, "first") || is_word(next, "next")
}

/// `FETCH FIRST (n) ROWS ONLY` as `LIMIT (n)`: the parser knows numbers alone. With `WITH TIES`,
/// the number stands in a call that marks it. Returns the number of tokens consumed.
fn fetch(tokens: &[TokenWithSpan], out: &mut Vec<TokenWithSpan>) -> usize {
    let ends = |at: &usize| is_word(tokens.get(*at), "row") || is_word(tokens.get(*at), "rows");
    let end = (2..tokens.len()).find(ends).unwrap_or(tokens.len());
    let is = |at: usize, word| is_word(tokens.get(end + at), word);
    let ties = is(1, "with") && is(2, "ties");
    if !ties && (end == 2 || !is(1, "only")) {
        out.push(tokens[0].clone());
        return 1;
    }
    let placed = |token| TokenWithSpan::new(token, tokens[0].span);
    out.push(placed(Token::make_keyword("LIMIT")));
    if ties {
        out.extend([Token::make_word(WITH_TIES, None), Token::LParen].map(placed));
    }
    out.extend(tokens[2..end].iter().cloned());
    if ties {
        out.extend((end == 2).then(|| placed(Token::Number("1".into(), false))));
        out.push(placed(Token::RParen));
        return end + 3;
    }
    end + 2
}

/// Whether `TABLE` begins a query here, after the words read so far.
fn begins_query(out: &[TokenWithSpan]) -> bool {
    let Some(before) = out.last() else { return true };
    match &before.token {
        Token::LParen => true,
        Token::RParen => {
            ["explain", "with", "insert"].iter().any(|first| is_word(out.first(), first))
        }
        // `INSERT INTO t TABLE u`
        Token::Word(_) if out.iter().rev().take(6).any(|token| is_word(Some(token), "insert")) => {
            true
        }
        _ => word(before).is_some_and(|word| BEFORE_QUERY.contains(&word.as_str())),
    }
}

/// Adds words and a bracket where a token stands.
fn open(token: &TokenWithSpan, words: [Token; 2], out: &mut Vec<TokenWithSpan>) {
    let opened = words.into_iter().chain([Token::LParen]);
    out.extend(opened.map(|opened| TokenWithSpan::new(opened, token.span)));
}

/// Puts the first bound of a `BETWEEN SYMMETRIC` into a call; where it ends.
fn open_symmetric(tokens: &[TokenWithSpan], out: &mut Vec<TokenWithSpan>) -> SqlResult<usize> {
    let Some(end) = and_after(tokens) else {
        return Err(SqlError::syntax("syntax error at or near \"symmetric\""));
    };
    let opened = [Token::make_word(SYMMETRIC, None), Token::LParen];
    out.extend(opened.map(|opened| TokenWithSpan::new(opened, tokens[0].span)));
    Ok(end)
}

/// Rewrites `USING`, or `USING` with an operator as a sort direction. Returns the number of tokens
/// consumed.
fn using(
    token: &TokenWithSpan,
    next: Option<&TokenWithSpan>,
    out: &mut Vec<TokenWithSpan>,
) -> usize {
    let direction = direction(next).map(Token::make_keyword);
    let length = if direction.is_some() { 2 } else { 1 };
    let given = direction.map(|word| TokenWithSpan::new(word, token.span));
    out.push(given.unwrap_or_else(|| token.clone()));
    length
}

/// Marks a `CREATE INDEX … ON ONLY t` by a word that changes nothing here.
fn index_of_only(token: &TokenWithSpan, out: &mut Vec<TokenWithSpan>) {
    let index = out.iter().position(|t| is_word(Some(t), "index")).unwrap_or(0);
    if !is_word(out.get(index + 1), "concurrently") {
        let word = Token::make_keyword("CONCURRENTLY");
        out.insert(index + 1, TokenWithSpan::new(word, token.span));
    }
}

/// What stands for `DO NOTHING` after `WHEN … THEN` of a MERGE.
fn do_nothing(token: &TokenWithSpan, out: &mut Vec<TokenWithSpan>) -> SqlResult<()> {
    let matched = out.iter().rposition(|t| is_word(Some(t), "matched"));
    let not = matched.and_then(|at| at.checked_sub(1));
    let is_of_source = matched
        .is_some_and(|at| is_word(out.get(at + 1), "by") && is_word(out.get(at + 2), "source"));
    let text = match not.is_some_and(|at| is_word(out.get(at), "not")) && !is_of_source {
        true => format!("INSERT ({NOTHING}) VALUES (1)"),
        false => format!("UPDATE SET {NOTHING} = 1"),
    };
    let respelled = crate::tokens::tokenize(&text)?.into_iter();
    out.extend(respelled.map(|added| TokenWithSpan::new(added.token, token.span)));
    Ok(())
}

/// Where the AND of a BETWEEN stands.
fn and_after(tokens: &[TokenWithSpan]) -> Option<usize> {
    let mut outside = crate::assignments::outermost(tokens);
    outside.find(|(at, depth)| *depth == 0 && is_word(tokens.get(*at), "and")).map(|(at, _)| at)
}

/// The colon of a slice. Where a bound is missing, it goes as far as there can be elements.
fn slice(colon: &TokenWithSpan, next: Option<&TokenWithSpan>, out: &mut Vec<TokenWithSpan>) {
    let bound = |end: i32| TokenWithSpan::new(Token::Number(end.to_string(), false), colon.span);
    if out.last().is_some_and(|before| before.token == Token::LBracket) {
        out.push(bound(i32::MIN));
    }
    out.push(colon.clone());
    if next.is_some_and(|next| next.token == Token::RBracket) {
        out.push(bound(i32::MAX));
    }
}

/// `similar p escape e` within `substring(x …)`, as two more arguments. Returns the number of
/// tokens consumed.
fn similar(tokens: &[TokenWithSpan], out: &mut Vec<TokenWithSpan>) -> usize {
    let escape = tokens.iter().position(|token| is_word(Some(token), "escape"));
    let end = escape.map_or(tokens.len(), |at| at + 1);
    let comma = |token: &TokenWithSpan| TokenWithSpan::new(Token::Comma, token.span);
    out.extend(tokens[..end].iter().enumerate().map(|(i, token)| match i {
        0 => comma(token),
        i if Some(i) == escape => comma(token),
        _ => token.clone(),
    }));
    end
}

/// Where the first item of a list in brackets ends, if it is a subquery and others follow it.
fn first_item_query(tokens: &[TokenWithSpan]) -> Option<usize> {
    let [open, item, first, ..] = tokens else { return None };
    let is_query = ["select", "with", "values"].iter().any(|word| is_word(Some(first), word));
    if open.token != Token::LParen || item.token != Token::LParen || !is_query {
        return None;
    }
    let end = Reader::new(&tokens[2..], "").until_closed()?.len() + 2;
    (tokens.get(end + 1)?.token == Token::Comma).then_some(end)
}

fn is_table(token: Option<&TokenWithSpan>) -> bool {
    matches!(token.map(|t| &t.token), Some(Token::Word(_) | Token::LParen))
}

/// Whether a token may begin the name of a table. After `AS table` comes a reserved word, if any.
fn names_table(token: Option<&TokenWithSpan>) -> bool {
    let Some(Token::Word(name)) = token.map(|token| &token.token) else { return false };
    let is_it = |(word, kind): (&str, &str)| {
        kind.starts_with('R') && word != "only" && name.value.eq_ignore_ascii_case(word)
    };
    name.quote_style.is_some() || !quorate_types::keywords::all().any(is_it)
}

/// Whether a table can follow what was read: `FETCH FIRST ROW ONLY` has no table.
fn follows_table_word(out: &[TokenWithSpan]) -> bool {
    match out.last().map(|t| &t.token) {
        Some(Token::Word(_)) => {
            out.last().and_then(word).is_some_and(|word| BEFORE_ONLY.contains(&word.as_str()))
        }
        Some(Token::Comma) => true,
        _ => false,
    }
}

/// Whether `FROM` stands after `trim(both`, with nothing to trim between them.
fn is_trim_end(before: &str, out: &[TokenWithSpan]) -> bool {
    let opened = |at: usize| {
        let at = out.len().checked_sub(at);
        let trim = |at: usize| at.checked_sub(1).is_some_and(|at| is_word(out.get(at), "trim"));
        at.is_some_and(|at| matches!(out[at].token, Token::LParen) && trim(at))
    };
    matches!(before, "leading" | "trailing" | "both") && opened(2)
}

/// `ORDER BY … USING <`
fn direction(operator: Option<&TokenWithSpan>) -> Option<&'static str> {
    match operator.map(|t| &t.token) {
        Some(Token::Lt) => Some("ASC"),
        Some(Token::Gt) => Some("DESC"),
        _ => None,
    }
}

/// How many tokens `COLLATE` and its name are.
fn collation(tokens: &[TokenWithSpan]) -> SqlResult<usize> {
    let is_qualified = tokens.get(2).is_some_and(|t| t.token == Token::Period);
    let length = if is_qualified { 4 } else { 2 };
    match tokens.get(length - 1).map(|t| &t.token) {
        Some(Token::Word(_)) => Ok(length),
        _ => Err(SqlError::syntax("syntax error at or near \"COLLATE\"")),
    }
}
