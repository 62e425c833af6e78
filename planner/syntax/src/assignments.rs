//! `SET a[1] = x` and `SET r.field = x`, which sqlparser does not read, as assignments to the whole
//! column: `SET a = pg_set_element(t.a, x, 1)`. Likewise `INSERT INTO t (a[1])`.

use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::tokens::{is_word, word};

type Tokens = Vec<TokenWithSpan>;

/// The column so far, in the expression that stands after the name of a column of an `INSERT`.
pub const WHOLE: &str = "quorate_whole";
/// The inserted value in that expression.
pub const PART: &str = "quorate_part";

/// Rewrites each assignment list that assigns to an element or field.
pub fn to_calls(mut tokens: Tokens) -> Tokens {
    let verbs = ["update", "insert", "merge", "with", "explain"];
    if !verbs.iter().any(|verb| is_word(tokens.first(), verb)) {
        return tokens;
    }
    for at in (0..tokens.len()).rev() {
        if is_word(tokens.get(at), "set") {
            let end = at + 1 + end_of_list(&tokens[at + 1..]);
            let new =
                table_before(&tokens[..at]).and_then(|table| list(&tokens[at + 1..end], table));
            if let Some(new) = new {
                tokens.splice(at + 1..end, new);
            }
        } else if is_word(tokens.get(at), "insert")
            && let Some((places, new)) = inserted(&tokens, at)
        {
            tokens.splice(places, new);
        }
    }
    tokens
}

/// The columns of the `INSERT` at some place, if one has a path, and the list that replaces them.
fn inserted(tokens: &[TokenWithSpan], insert: usize) -> Option<(std::ops::Range<usize>, Tokens)> {
    let begins_rows = |token: &TokenWithSpan| {
        ["values", "select", "default", "with", "table"]
            .iter()
            .any(|word| is_word(Some(token), word))
    };
    let open = insert
        + tokens[insert..]
            .iter()
            .position(|token| token.token == Token::LParen || begins_rows(token))?;
    if tokens[open].token != Token::LParen
        || tokens
            .get(open + 1)
            .is_none_or(|first| begins_rows(first) || first.token == Token::LParen)
    {
        return None;
    }
    let end = open + outermost(&tokens[open..]).next()?.0;
    let (mut rest, mut all) = (&tokens[open + 1..end], Vec::new());
    let placed = |token| TokenWithSpan::new(token, tokens[open].span);
    while !rest.is_empty() {
        let one;
        (one, rest) = split_once(rest, &Token::Comma).unwrap_or((rest, &[]));
        let (column, path) = one.split_at_checked(1)?;
        let mut name = column.to_vec();
        if !path.is_empty() {
            let [whole, part] = [WHOLE, PART].map(|word| [placed(Token::make_word(word, None))]);
            let call: Vec<_> = changed(&whole, path, &part)?
                .iter()
                .map(|token| crate::print::token(&token.token).into_owned())
                .collect();
            name.extend([Token::Period, Token::make_word(&call.join(" "), Some('"'))].map(placed));
        }
        all.push(name);
    }
    all.iter().any(|name| name.len() > 1).then(|| (open + 1..end, all.join(&placed(Token::Comma))))
}

/// The places of tokens that are in no brackets and no CASE; those that close count as outside.
pub(crate) fn outermost(tokens: &[TokenWithSpan]) -> impl Iterator<Item = (usize, i32)> {
    let depths = tokens.iter().scan(0, |depth, token| {
        match token.token {
            Token::LParen | Token::LBracket => *depth += 1,
            Token::RParen | Token::RBracket => *depth -= 1,
            _ => {
                *depth +=
                    i32::from(is_word(Some(token), "case")) - i32::from(is_word(Some(token), "end"))
            }
        }
        Some(*depth)
    });
    depths.enumerate().filter(|(_, depth)| *depth <= 0)
}

fn end_of_list(tokens: &[TokenWithSpan]) -> usize {
    let ends = |at: usize| {
        matches!(word(&tokens[at]).as_deref(), Some("from" | "where" | "returning" | "when"))
            && !is_word(tokens[..at].last(), "distinct")
    };
    outermost(tokens).find(|(at, depth)| *depth < 0 || ends(*at)).map_or(tokens.len(), |(at, _)| at)
}

fn split_once<'a>(
    tokens: &'a [TokenWithSpan],
    by: &Token,
) -> Option<(&'a [TokenWithSpan], &'a [TokenWithSpan])> {
    let (at, _) = outermost(tokens).find(|(at, _)| tokens[*at].token == *by)?;
    Some((&tokens[..at], &tokens[at + 1..]))
}

/// What the table is called whose `SET` follows these tokens.
fn table_before(tokens: &[TokenWithSpan]) -> Option<&TokenWithSpan> {
    if !is_word(tokens.last(), "update") {
        return tokens.last();
    }
    let into = tokens.iter().rposition(|token| is_word(Some(token), "into"))?;
    let is_of_name = |token: &&TokenWithSpan| {
        let ends = ["values", "select", "default", "with", "using"];
        token.token != Token::LParen && !ends.iter().any(|end| is_word(Some(token), end))
    };
    tokens[into + 1..].iter().take_while(is_of_name).last()
}

fn list(mut rest: &[TokenWithSpan], table: &TokenWithSpan) -> Option<Tokens> {
    let sign = |token| TokenWithSpan::new(token, table.span);
    // Each target with its value, and whether that is made of parts.
    let mut all: Vec<(&[TokenWithSpan], Tokens, bool)> = Vec::new();
    while !rest.is_empty() {
        let one;
        (one, rest) = split_once(rest, &Token::Comma).unwrap_or((rest, &[]));
        let (target, value) = split_once(one, &Token::Eq)?;
        let (column, path) = target.split_at_checked(1)?;
        if path.is_empty() || column[0].token == Token::LParen {
            all.push((target, value.to_vec(), false));
            continue;
        }
        let old = match all
            .iter()
            .position(|assignment| assignment.2 && assignment.0[0].token == column[0].token)
        {
            Some(at) => all.remove(at).1,
            None => vec![table.clone(), sign(Token::Period), column[0].clone()],
        };
        all.push((column, changed(&old, path, value)?, true));
    }
    let each =
        all.iter().map(|(target, value, _)| [target, &[sign(Token::Eq)][..], value].concat());
    all.iter()
        .any(|assignment| assignment.2)
        .then(|| each.collect::<Vec<_>>().join(&sign(Token::Comma)))
}

/// A value with another one at the end of a path into it.
fn changed(
    old: &[TokenWithSpan],
    mut path: &[TokenWithSpan],
    new: &[TokenWithSpan],
) -> Option<Tokens> {
    let Some(first) = path.first() else { return Some(new.to_vec()) };
    let sign = |token| vec![TokenWithSpan::new(token, first.span)];
    let mut places = Vec::new();
    while path.first().is_some_and(|next| next.token == Token::LBracket) {
        let inside;
        (inside, path) = split_once(path, &Token::RBracket)?;
        let slice = split_once(&inside[1..], &Token::Colon);
        places.push(slice.map_or((None, &inside[1..]), |(from, to)| (Some(from), to)));
    }
    let (get, set, args): (_, _, Vec<Tokens>) = if places.is_empty() {
        let [Token::Period, Token::Word(name)] = [&first.token, &path.get(1)?.token] else {
            return None;
        };
        let name =
            if name.quote_style.is_some() { name.value.clone() } else { name.value.to_lowercase() };
        path = &path[2..];
        ("pg_field", "pg_set_field", vec![sign(Token::SingleQuotedString(name))])
    } else if places.iter().any(|(from, _)| from.is_some()) {
        let one = sign(Token::Number("1".into(), false));
        let bounds =
            places.iter().flat_map(|(from, to)| [from.unwrap_or(&one).to_vec(), to.to_vec()]);
        ("pg_slice", "pg_set_slice", bounds.collect())
    } else {
        ("pg_subscript", "pg_set_element", places.iter().map(|(_, at)| at.to_vec()).collect())
    };
    let call = |name, before: &[Tokens]| {
        let args = [before, &args].concat().join(&sign(Token::Comma)[..]);
        [sign(Token::make_word(name, None)), sign(Token::LParen), args, sign(Token::RParen)]
            .concat()
    };
    let part = changed(&call(get, &[old.to_vec()]), path, new)?;
    Some(call(set, &[old.to_vec(), part]))
}
