//! `DO` blocks, as migration tools write them: statements, `IF`, `RAISE`, and exception handlers.
//! Anything else of PL/pgSQL is refused by its name.

use std::sync::Arc;

use quorate_syntax::tokens::{tokenize, word};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::reader::Reader;

/// What a `DO` block does.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DoBlock {
    /// The steps, in order.
    pub steps: Vec<Step>,
    /// The exception handlers. When a step fails, all earlier steps are undone and the first
    /// matching handler runs.
    pub handlers: Vec<Handler>,
}

/// A step of a block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Runs a statement; its rows are not wanted.
    Run(Arc<str>),
    /// Goes on with the steps of the first condition that is true.
    If(Vec<(Arc<str>, Vec<Step>)>),
    /// Raises a notice or an error.
    Raise(SqlState, String),
}

/// `WHEN … THEN …`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Handler {
    /// The errors; `None`: any.
    pub states: Vec<Option<SqlState>>,
    /// The handler's steps.
    pub steps: Vec<Step>,
}

/// Errors by the names that PL/pgSQL has for them.
const CONDITIONS: [(&str, &str); 20] = [
    ("duplicate_object", "42710"),
    ("duplicate_table", "42P07"),
    ("duplicate_column", "42701"),
    ("duplicate_schema", "42P06"),
    ("duplicate_database", "42P04"),
    ("duplicate_function", "42723"),
    ("duplicate_alias", "42712"),
    ("undefined_object", "42704"),
    ("undefined_table", "42P01"),
    ("undefined_column", "42703"),
    ("undefined_function", "42883"),
    ("invalid_schema_name", "3F000"),
    ("invalid_table_definition", "42P16"),
    ("integrity_constraint_violation", "23000"),
    ("unique_violation", "23505"),
    ("foreign_key_violation", "23503"),
    ("check_violation", "23514"),
    ("not_null_violation", "23502"),
    ("insufficient_privilege", "42501"),
    ("feature_not_supported", "0A000"),
];

/// What a statement in a block may begin with.
const STATEMENTS: [&str; 13] = [
    "alter", "analyze", "comment", "create", "delete", "drop", "grant", "insert", "merge",
    "revoke", "set", "truncate", "update",
];

/// Parses what follows `DO`.
pub(super) fn read(r: &mut Reader<'_>) -> SqlResult<DoBlock> {
    let language = |r: &mut Reader<'_>| match r.take("language") {
        true if r.take_token(&Token::SingleQuotedString(String::from("plpgsql"))) => Ok(()),
        true => match r.name()? {
            name if name == "plpgsql" => Ok(()),
            name => Err(SqlError::unsupported(format_args!("DO in the language {name}"))),
        },
        false => Ok(()),
    };
    language(r)?;
    let error = r.error();
    let body = match r.advance().map(|token| &token.token) {
        Some(Token::SingleQuotedString(body) | Token::EscapedStringLiteral(body)) => body.clone(),
        Some(Token::DollarQuotedString(body)) => body.value.clone(),
        _ => return Err(error),
    };
    language(r)?;
    let tokens = tokenize(&body)?;
    let mut inner = Reader::with_names(&tokens, &body, r.names);
    let block = block(&mut inner)?;
    inner.take_token(&Token::SemiColon);
    inner.end()?;
    Ok(block)
}

fn block(r: &mut Reader<'_>) -> SqlResult<DoBlock> {
    if r.take("declare") {
        return Err(refused("variables"));
    }
    if !r.take("begin") {
        return Err(r.error());
    }
    let steps = steps(r)?;
    let mut handlers = Vec::new();
    if r.take("exception") {
        while r.take("when") {
            let mut states = vec![condition(r)?];
            while r.take("or") {
                states.push(condition(r)?);
            }
            if !r.take("then") {
                return Err(r.error());
            }
            handlers.push(Handler { states, steps: self::steps(r)? });
        }
    }
    if !r.take("end") {
        return Err(r.error());
    }
    Ok(DoBlock { steps, handlers })
}

fn refused(what: &str) -> SqlError {
    SqlError::unsupported(format_args!("{what} in DO"))
        .with_hint("A block may have statements, IF, RAISE and EXCEPTION.")
}

fn condition(r: &mut Reader<'_>) -> SqlResult<Option<SqlState>> {
    if r.take("sqlstate") {
        let error = r.error();
        return match r.advance().map(|token| &token.token) {
            Some(Token::SingleQuotedString(code)) => Ok(SqlState::parse(code)),
            _ => Err(error),
        };
    }
    let name = r.name()?;
    let found = CONDITIONS.iter().find(|(known, _)| *known == name);
    match found {
        Some((_, code)) => Ok(SqlState::parse(code)),
        None if name == "others" => Ok(None),
        None => {
            let message = format!("unrecognized exception condition \"{name}\"");
            Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message))
        }
    }
}

/// The steps up to a word that ends them.
fn steps(r: &mut Reader<'_>) -> SqlResult<Vec<Step>> {
    let mut steps = Vec::new();
    loop {
        let Some(first) = r.peek().and_then(word) else { return Err(r.error()) };
        match first.as_str() {
            "end" | "exception" | "when" | "else" | "elsif" | "elseif" => return Ok(steps),
            "null" => {
                r.advance();
                semicolon(r)?;
            }
            "if" => {
                r.advance();
                steps.push(condition_steps(r)?);
            }
            "raise" => {
                r.advance();
                steps.push(raise(r)?);
            }
            "perform" => {
                r.advance();
                let rest = until(r, |token| token.token == Token::SemiColon)?;
                steps.push(Step::Run(format!("SELECT {rest}").into()));
                semicolon(r)?;
            }
            word if STATEMENTS.contains(&word) => {
                let text = until(r, |token| token.token == Token::SemiColon)?;
                steps.push(Step::Run(text.into()));
                semicolon(r)?;
            }
            other => return Err(refused(&other.to_uppercase())),
        }
    }
}

fn semicolon(r: &mut Reader<'_>) -> SqlResult<()> {
    if r.take_token(&Token::SemiColon) { Ok(()) } else { Err(r.error()) }
}

/// The text up to a token, which is not taken.
fn until<'a>(r: &mut Reader<'a>, ends: impl Fn(&TokenWithSpan) -> bool) -> SqlResult<&'a str> {
    let from = r.at;
    while r.peek().is_some_and(|token| !ends(token)) {
        r.advance();
    }
    if r.peek().is_none() || r.at == from {
        return Err(r.error());
    }
    Ok(r.text_of(&r.tokens[from..r.at]))
}

fn condition_steps(r: &mut Reader<'_>) -> SqlResult<Step> {
    let mut arms = Vec::new();
    loop {
        let condition = until(r, |token| word(token).as_deref() == Some("then"))?;
        r.advance();
        arms.push((Arc::from(condition), steps(r)?));
        if r.take("elsif") || r.take("elseif") {
            continue;
        }
        if r.take("else") {
            arms.push((Arc::from("true"), steps(r)?));
        }
        if !r.take_all(&["end", "if"]) {
            return Err(r.error());
        }
        semicolon(r)?;
        return Ok(Step::If(arms));
    }
}

/// Parses what follows `RAISE`.
fn raise(r: &mut Reader<'_>) -> SqlResult<Step> {
    let levels = [
        ("exception", "P0001"),
        ("warning", "01000"),
        ("notice", "00000"),
        ("info", "00000"),
        ("debug", "00000"),
        ("log", "00000"),
    ];
    let found = levels.into_iter().find(|(level, _)| r.take(level));
    let code = found.map_or("P0001", |(_, code)| code);
    let error = r.error();
    let Some(Token::SingleQuotedString(text)) = r.advance().map(|token| &token.token) else {
        return Err(error);
    };
    if !r.take_token(&Token::SemiColon) {
        return Err(refused("values of RAISE"));
    }
    let state = SqlState::parse(code).unwrap_or(SqlState::WARNING);
    Ok(Step::Raise(state, text.replace("%%", "%")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{StatementKind, parse};

    fn read(sql: &str) -> SqlResult<DoBlock> {
        match parse(sql)?.remove(0).kind {
            StatementKind::Do(block) => Ok(*block),
            other => panic!("{sql}: {other:?}"),
        }
    }

    #[test]
    fn what_migration_tools_write_is_read() {
        let run = |text: &str| Step::Run(text.into());
        let state = |code| SqlState::parse(code);
        let handler = |states, steps| Handler { states, steps };
        let create = "CREATE TYPE \"public\".\"e\" AS ENUM('a', 'b;')";
        let quoted = create.replace('\'', "''");
        for sql in [
            format!("DO 'BEGIN {quoted}; EXCEPTION WHEN duplicate_object THEN null; END'"),
            format!(
                "do $$ begin\n {create};\nexception\n when duplicate_object then null;\nend $$;"
            ),
            format!(
                "DO LANGUAGE plpgsql \
                 $x$BEGIN {create}; EXCEPTION WHEN SQLSTATE '42710' THEN END;$x$"
            ),
        ] {
            let handlers = vec![handler(vec![state("42710")], vec![])];
            assert_eq!(read(&sql), Ok(DoBlock { steps: vec![run(create)], handlers }), "{sql}");
        }
        let sql = "DO $$ BEGIN
            IF NOT EXISTS (SELECT 1 FROM t) THEN INSERT INTO t VALUES (1); PERFORM f(2);
            ELSIF true THEN RAISE NOTICE 'so'; ELSE NULL; END IF;
            EXCEPTION WHEN others OR unique_violation THEN RAISE EXCEPTION 'no'; END $$";
        let arms = vec![
            (
                Arc::from("NOT EXISTS (SELECT 1 FROM t)"),
                vec![run("INSERT INTO t VALUES (1)"), run("SELECT f(2)")],
            ),
            (Arc::from("true"), vec![Step::Raise(SqlState::SUCCESSFUL_COMPLETION, "so".into())]),
            (Arc::from("true"), vec![]),
        ];
        let no = Step::Raise(state("P0001").expect("a code"), "no".into());
        let handlers = vec![handler(vec![None, state("23505")], vec![no])];
        assert_eq!(read(sql), Ok(DoBlock { steps: vec![Step::If(arms)], handlers }));
    }

    #[test]
    fn what_is_more_than_that_is_refused_by_name() {
        for (body, what) in [
            ("DECLARE x int; BEGIN END", "variables in DO"),
            ("BEGIN EXECUTE 'x'; END", "EXECUTE in DO"),
            ("BEGIN FOR r IN SELECT 1 LOOP NULL; END LOOP; END", "FOR in DO"),
            ("BEGIN COMMIT; END", "COMMIT in DO"),
        ] {
            let error = read(&format!("DO $$ {body} $$")).expect_err(body);
            assert_eq!(error.sqlstate, SqlState::FEATURE_NOT_SUPPORTED);
            assert!(error.message.starts_with(what), "{error}");
        }
        for body in ["", "BEGIN", "BEGIN INSERT INTO t VALUES (1) END", "BEGIN IF x THEN END"] {
            let error = read(&format!("DO $$ {body} $$")).expect_err(body);
            assert_eq!(error.sqlstate, SqlState::SYNTAX_ERROR, "{body}");
        }
    }
}
