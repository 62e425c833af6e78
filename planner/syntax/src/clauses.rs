//! Clauses of queries that sqlparser reads only in another order or with more brackets.

use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::tokens::{is_word, word};

type Tokens = Vec<TokenWithSpan>;

/// The `WITH` query that stands for the `SEARCH` and `CYCLE` clauses of the one before it. Its
/// outputs are calls of `depth` or `breadth`, `cycle` and `mark`, named like the added columns.
pub const WALK: &str = "quorate_walk";

/// What qualifies the alias of `USING (…) AS x`, which becomes an item of the list.
pub const JOIN_ALIAS: &str = "quorate_alias";

/// The tokens as sqlparser reads them.
pub(crate) fn known(mut tokens: Tokens) -> Tokens {
    for at in (1..tokens.len()).rev() {
        let Some(Token::Word(word)) = tokens.get(at).map(|token| &token.token) else { continue };
        let is =
            |wanted: &str| word.quote_style.is_none() && word.value.eq_ignore_ascii_case(wanted);
        if is("for") {
            lock_behind_limit(&mut tokens, at);
        } else if is("qualify") {
            alias_named_qualify(&mut tokens, at);
        } else if is("gist_trgm_ops") {
            signature_length(&mut tokens, at);
        } else if is("json_table") {
            crate::standard_json::table::spell(&mut tokens, at);
        } else if is("using") {
            join_alias(&mut tokens, at);
        } else if (is("search") || is("cycle"))
            && (tokens[at - 1].token == Token::RParen
                || is_word(tokens.get(at.saturating_sub(2)), "set"))
            && let Some((length, new)) = walk(&tokens[at..])
        {
            tokens.splice(at..at + length, new);
        }
    }
    nested_joins(tokens)
}

/// The place of the first token outside brackets that is one of some words or closes a bracket.
fn end_before(tokens: &[TokenWithSpan], words: &[&str]) -> usize {
    let mut depth = 0;
    let end = tokens.iter().position(|token| {
        depth += i32::from(token.token == Token::LParen) - i32::from(token.token == Token::RParen);
        depth < 0 || depth == 0 && words.iter().any(|word| is_word(Some(token), word))
    });
    end.unwrap_or(tokens.len())
}

/// `FOR UPDATE LIMIT 1` as `LIMIT 1 FOR UPDATE`.
fn lock_behind_limit(tokens: &mut [TokenWithSpan], at: usize) {
    if is_word(tokens.get(at + 1), "update") || is_word(tokens.get(at + 1), "share") {
        let end = at + end_before(&tokens[at..], &["on", "returning"]);
        let limit = end_before(&tokens[at..end], &["limit", "offset", "fetch"]);
        tokens[at..end].rotate_left(limit);
    }
}

/// Quotes `qualify` where no condition follows it: PostgreSQL does not reserve the word.
fn alias_named_qualify(tokens: &mut Tokens, at: usize) {
    const NEXT: &str = "where on using join inner cross full natural group having order limit \
        offset union intersect except from";
    let next = tokens.get(at + 1);
    let is_outer_join = ["join", "outer"].iter().any(|word| is_word(tokens.get(at + 2), word));
    let ends = |next: &TokenWithSpan| {
        matches!(next.token, Token::Comma | Token::RParen | Token::SemiColon | Token::EOF)
    };
    if next.is_none_or(ends)
        || NEXT.split_whitespace().any(|word| is_word(next, word))
        || is_outer_join
    {
        tokens[at].token = Token::make_word("qualify", Some('"'));
    }
}

/// Removes `(siglen = n)` after an operator class. It sizes signatures, which no index here has.
fn signature_length(tokens: &mut Tokens, at: usize) {
    if is_word(tokens.get(at + 2), "siglen")
        && tokens[at + 1].token == Token::LParen
        && tokens.get(at + 5).is_some_and(|last| last.token == Token::RParen)
    {
        tokens.drain(at + 1..=at + 5);
    }
}

fn join_alias(tokens: &mut Tokens, at: usize) {
    let is_listed = |token: &&TokenWithSpan| matches!(token.token, Token::Word(_) | Token::Comma);
    let close = at + 2 + tokens.iter().skip(at + 2).take_while(is_listed).count();
    let is =
        |place: usize, wanted: Token| tokens.get(place).is_some_and(|token| token.token == wanted);
    let is_query = ["select", "table"].iter().any(|word| is_word(tokens.get(at + 2), word));
    let has_alias = is(at + 1, Token::LParen)
        && is(close, Token::RParen)
        && is_word(tokens.get(close + 1), "as")
        && close + 2 < tokens.len();
    if has_alias && !is_query && tokens[..at].iter().any(|token| is_word(Some(token), "join")) {
        let placed = |token| TokenWithSpan::new(token, tokens[close].span);
        let new = [
            placed(Token::Comma),
            placed(Token::make_word(JOIN_ALIAS, None)),
            placed(Token::Period),
            tokens[close + 2].clone(),
            placed(Token::RParen),
        ];
        tokens.splice(close..close + 3, new);
    }
}

/// The length of a `SEARCH` or `CYCLE` clause at the start, and its `WITH` query.
fn walk(tokens: &[TokenWithSpan]) -> Option<(usize, Tokens)> {
    let placed = |token| TokenWithSpan::new(token, tokens[0].span);
    let named = |name: &str| placed(Token::make_word(name, None));
    let call = |name: &str, args: &[TokenWithSpan], column: &TokenWithSpan| {
        [
            &[named(name), placed(Token::LParen)],
            args,
            &[placed(Token::RParen), named("AS"), column.clone()],
        ]
        .concat()
    };
    let is_search = is_word(tokens.first(), "search");
    let first = if is_search { is_word(tokens.get(2), "first").then_some(4)? } else { 1 };
    let set = first
        + tokens
            .get(first..)?
            .iter()
            .step_by(2)
            .position(|token| !matches!(token.token, Token::Word(_)))
            .unwrap_or(tokens.len())
            * 2;
    let set = tokens
        .iter()
        .take(set)
        .position(|token| is_word(Some(token), "set"))
        .filter(|set| *set > first)?;
    let kind = if is_search { word(&tokens[1])? } else { String::from("cycle") };
    let (mut list, mut length) = (call(&kind, &tokens[first..set], tokens.get(set + 1)?), set + 2);
    if !is_search {
        let using = length + end_before(&tokens[length..], &["using"]);
        let marks = tokens[length..using].iter().skip(1).map(|token| {
            if is_word(Some(token), "default") { placed(Token::Comma) } else { token.clone() }
        });
        list.push(placed(Token::Comma));
        list.extend(call("mark", &marks.collect::<Tokens>(), tokens.get(using + 1)?));
        length = using + 2;
    }
    let head =
        [placed(Token::Comma), named(WALK), named("AS"), placed(Token::LParen), named("SELECT")];
    Some((length, [&head[..], &list, &[placed(Token::RParen)]].concat()))
}

/// `a JOIN b JOIN c ON x ON y` as `a JOIN (b JOIN c ON x) ON y`.
fn nested_joins(tokens: Tokens) -> Tokens {
    if tokens.iter().filter(|token| is_word(Some(token), "join")).nth(1).is_none() {
        return tokens;
    }
    // Each join that waits for its condition: its depth, where its right side begins, and whether
    // that side is a join.
    let (mut out, mut waiting, mut depth) =
        (Tokens::new(), Vec::<(usize, usize, bool)>::new(), 0_usize);
    for token in tokens {
        match (&token.token, word(&token).as_deref()) {
            (Token::LParen, _) => depth += 1,
            (Token::RParen, _) => {
                waiting.retain(|join| join.0 < depth);
                depth = depth.saturating_sub(1);
            }
            (_, Some("join")) => {
                waiting
                    .last_mut()
                    .filter(|join| join.0 == depth)
                    .into_iter()
                    .for_each(|join| join.2 = true);
                let kind = out.iter().rev().map_while(word).find(|keyword| {
                    !["inner", "left", "right", "full", "outer"].contains(&keyword.as_str())
                });
                waiting.extend(
                    (!matches!(kind.as_deref(), Some("cross" | "natural"))).then_some((
                        depth,
                        out.len() + 1,
                        false,
                    )),
                );
            }
            (_, Some("on" | "using"))
                if let Some((_, right, true)) = waiting.pop_if(|join| join.0 == depth) =>
            {
                out.insert(right, TokenWithSpan::new(Token::LParen, token.span));
                out.push(TokenWithSpan::new(Token::RParen, token.span));
            }
            _ => {}
        }
        out.push(token);
    }
    out
}
