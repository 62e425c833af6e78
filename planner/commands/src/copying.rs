//! `COPY`, with its options in brackets or as they were written before PostgreSQL 9.

use quorate_catalog::names::reader::{ReadObjects, Reader};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::tokenizer::Token;

use crate::copy::options::{Given, Unsettled};
use crate::copy::{Copy, Of};

/// The statement after `COPY`.
pub(crate) fn copy(r: &mut Reader<'_>) -> SqlResult<Copy> {
    let mut options = Unsettled::default();
    if r.take("binary") {
        options.take("format", Given::Text("binary".into()))?;
    }
    let of = match r.take_token(&Token::LParen) {
        true => match r.until_closed() {
            Some(tokens) => Of::Query(r.text_of(tokens).to_owned()),
            None => return Err(r.error()),
        },
        false => {
            let name = r.object()?;
            let columns = match r.take_token(&Token::LParen) {
                true => names(r)?,
                false => Vec::new(),
            };
            Of::Table(name, columns)
        }
    };
    let from = r.take("from");
    if !from && !r.take("to") {
        return Err(r.error());
    }
    if from && matches!(of, Of::Query(_)) {
        return Err(SqlError::syntax("syntax error at or near \"from\""));
    }
    if !(r.take("stdin") || r.take("stdout")) {
        return Err(of_server(r, from));
    }
    if r.take("using") || r.take("delimiters") {
        r.take("delimiters");
        options.take("delimiter", value(r)?)?;
    }
    r.take("with");
    match r.take_token(&Token::LParen) {
        true => in_brackets(r, &mut options)?,
        false => in_words(r, &mut options)?,
    }
    let condition = match r.take("where") {
        true => {
            let rest = r.rest();
            Some(r.text_of(rest).to_owned())
        }
        false => None,
    };
    if condition.is_some() && !from {
        return Err(SqlError::syntax("WHERE clause not allowed with COPY TO"));
    }
    r.end()?;
    Ok(Copy { of, from, options: options.settle(from)?, condition })
}

/// The error for a file or program on the server, which no role may access.
fn of_server(r: &mut Reader<'_>, from: bool) -> SqlError {
    let program = r.take("program");
    if !matches!(r.peek().map(|t| &t.token), Some(Token::SingleQuotedString(_))) {
        return r.error();
    }
    let (verb, role) = match (program, from) {
        (true, _) => ("COPY to or from an external program", "pg_execute_server_program"),
        (false, true) => ("COPY from a file", "pg_read_server_files"),
        (false, false) => ("COPY to a file", "pg_write_server_files"),
    };
    let message = format!("must be superuser or have privileges of the {role} role to {verb}");
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
        .with_detail("In Quorate, not even a superuser can use the files or programs of a node.")
        .with_hint(
            "Anyone can COPY to stdout or from stdin. psql's \\copy command also works for anyone.",
        )
}

fn names(r: &mut Reader<'_>) -> SqlResult<Vec<String>> {
    let names = r.separated(Reader::name)?;
    r.expect_token(&Token::RParen)?;
    Ok(names)
}

/// A text, word or number.
fn value(r: &mut Reader<'_>) -> SqlResult<Given> {
    let error = r.error();
    Ok(Given::Text(match r.advance().map(|token| &token.token) {
        Some(Token::SingleQuotedString(text)) => text.clone(),
        Some(Token::Number(digits, _)) => digits.clone(),
        Some(Token::Word(word)) => word.value.clone(),
        _ => return Err(error),
    }))
}

fn in_brackets(r: &mut Reader<'_>, options: &mut Unsettled) -> SqlResult<()> {
    loop {
        let name = r.name()?;
        let given = if r.take_token(&Token::Mul) {
            Given::Star
        } else if r.take_token(&Token::LParen) {
            Given::Names(names(r)?)
        } else if matches!(r.peek().map(|t| &t.token), Some(Token::Comma | Token::RParen)) {
            Given::Nothing
        } else {
            value(r)?
        };
        options.take(&name, given)?;
        if r.take_token(&Token::RParen) {
            return Ok(());
        }
        r.expect_token(&Token::Comma)?;
    }
}

fn in_words(r: &mut Reader<'_>, options: &mut Unsettled) -> SqlResult<()> {
    loop {
        let (name, given) = if r.take("binary") {
            ("format", Given::Text("binary".into()))
        } else if r.take("csv") {
            ("format", Given::Text("csv".into()))
        } else if r.take("header") {
            ("header", Given::Nothing)
        } else if r.take("freeze") {
            ("freeze", Given::Nothing)
        } else if r.take("force") {
            let name = if r.take("quote") {
                "force_quote"
            } else if r.take_all(&["not", "null"]) {
                "force_not_null"
            } else if r.take("null") {
                "force_null"
            } else {
                return Err(r.error());
            };
            if r.take_token(&Token::Mul) {
                (name, Given::Star)
            } else {
                let columns = r.separated(Reader::name)?;
                (name, Given::Names(columns))
            }
        } else {
            let known = ["delimiter", "null", "quote", "escape", "encoding"];
            let Some(name) = known.into_iter().find(|name| r.take(name)) else { return Ok(()) };
            r.take("as");
            (name, value(r)?)
        };
        options.take(name, given)?;
    }
}
