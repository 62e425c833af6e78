//! `CREATE VIEW` and `CREATE TABLE … AS`, `SELECT … INTO`, and what is done with views afterwards.
//! Their queries are kept as they were written.

use quorate_catalog::expressions::quoted;
use quorate_catalog::names::is_temporary;
use quorate_catalog::names::reader::{DropOptions, ReadObjects, Reader};
use quorate_catalog::views::CheckOption;
use quorate_syntax::tokens::{is_word, text_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::options::ViewOptions;
use super::{NewQuery, NewRelation, RelationKind, SchemaChoice, ViewOp};
use crate::statement::DdlOp;
use crate::tables;
use crate::tables::options::{OnCommit, TableOptions};

/// The statement after `CREATE`, `DROP` or `REFRESH`; `None` if it is about something else.
pub fn statement(verb: &str, r: &mut Reader<'_>) -> SqlResult<Option<DdlOp>> {
    match verb {
        "create" => create(r),
        "refresh" => refresh(r).map(Some),
        "alter" => Ok(None),
        _ => {
            let materialized = r.take("materialized");
            if !r.take("view") {
                return Ok(None);
            }
            let (names, DropOptions { if_exists, cascade }) = r.dropped()?;
            Ok(Some(DdlOp::View(ViewOp::Drop { names, if_exists, cascade, materialized })))
        }
    }
}

fn refresh(r: &mut Reader<'_>) -> SqlResult<DdlOp> {
    r.expect_words(&["materialized", "view"])?;
    let concurrently = r.take("concurrently");
    let name = r.object()?;
    let with_data = with_data(r);
    r.end()?;
    Ok(DdlOp::View(ViewOp::Refresh { name, concurrently, with_data }))
}

/// `WITH DATA` or `WITH NO DATA`.
fn with_data(r: &mut Reader<'_>) -> bool {
    let none = r.take_all(&["with", "no", "data"]);
    let _ = r.take_all(&["with", "data"]);
    !none
}

fn create(r: &mut Reader<'_>) -> SqlResult<Option<DdlOp>> {
    let replace = r.take_all(&["or", "replace"]);
    let temporary = r.take("temporary") || r.take("temp");
    let recursive = r.take("recursive");
    r.take("unlogged");
    let kind = if r.take_all(&["materialized", "view"]) {
        RelationKind::Materialized
    } else if r.take("view") {
        RelationKind::View
    } else if r.take("table") {
        RelationKind::Table
    } else {
        return Ok(None);
    };
    let if_not_exists = r.take_all(&["if", "not", "exists"]);
    let is_table = kind == RelationKind::Table;
    let name = match r.new_relation(temporary) {
        // Other forms of CREATE TABLE report what is wrong with a name.
        Err(_) if is_table => return Ok(None),
        name => name?,
    };
    let columns = match r.take_token(&Token::LParen) {
        true => match names(r) {
            Some(names) => names,
            None if is_table => return Ok(None),
            None => return Err(r.error()),
        },
        false => Vec::new(),
    };
    let (mut options, storage) = options(r, kind)?;
    let on_commit = on_commit(r, &name)?;
    if r.take("tablespace") {
        r.name()?;
    }
    if !r.take("as") {
        return if is_table { Ok(None) } else { Err(r.error()) };
    }
    let (tokens, with_data) = query_in(r.rest(), kind, &mut options)?;
    if tokens.is_empty() {
        return Err(r.error());
    }
    let mut query = NewQuery::of(r.text_of(tokens));
    if recursive {
        let list = columns.iter().map(|name| quoted(name)).collect::<Vec<_>>().join(", ");
        let view = quoted(name.local());
        let sql = query.sql;
        query.sql = format!("WITH RECURSIVE {view} ({list}) AS ({sql}) SELECT {list} FROM {view}");
    }
    Ok(Some(DdlOp::View(ViewOp::Create(NewRelation {
        is_select: false,
        schema_choice: SchemaChoice::of(&name),
        name,
        kind,
        replace,
        if_not_exists,
        columns,
        query,
        with_data,
        on_commit,
        options,
        storage,
    }))))
}

/// `WITH (…)`: the options of a view, or the storage parameters of a table.
fn options(r: &mut Reader<'_>, kind: RelationKind) -> SqlResult<(ViewOptions, TableOptions)> {
    if !r.take("with") {
        return Ok(Default::default());
    }
    r.expect_token(&Token::LParen)?;
    let given = tables::options::list(r, true)?;
    Ok(match kind {
        RelationKind::View => (ViewOptions::of(&given)?, TableOptions::default()),
        _ => (ViewOptions::default(), tables::options::of_table(&given)?),
    })
}

fn on_commit(r: &mut Reader<'_>, table: &QualifiedName) -> SqlResult<Option<OnCommit>> {
    if !r.take_all(&["on", "commit"]) {
        return Ok(None);
    }
    if !is_temporary(table.schema()) {
        let message = "ON COMMIT can only be used on temporary tables";
        return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    if r.take("drop") {
        return Ok(Some(OnCommit::Drop));
    }
    if r.take_all(&["delete", "rows"]) {
        return Ok(Some(OnCommit::DeleteRows));
    }
    if r.take_all(&["preserve", "rows"]) { Ok(None) } else { Err(r.error()) }
}

/// The query after `AS`, and whether it is run at once. A check option joins the options.
fn query_in<'t>(
    tokens: &'t [TokenWithSpan],
    kind: RelationKind,
    options: &mut ViewOptions,
) -> SqlResult<(&'t [TokenWithSpan], bool)> {
    let ends = |words: &[&str]| {
        let from = tokens.len().checked_sub(words.len())?;
        let mut words = words.iter().enumerate();
        words.all(|(i, word)| is_word(tokens.get(from + i), word)).then_some(from)
    };
    if kind == RelationKind::View {
        let local = ends(&["with", "local", "check", "option"]).map(|at| (at, CheckOption::Local));
        let cascaded =
            ends(&["with", "cascaded", "check", "option"]).or(ends(&["with", "check", "option"]));
        let Some((from, option)) = local.or(cascaded.map(|at| (at, CheckOption::Cascaded))) else {
            return Ok((tokens, true));
        };
        if options.check_option.replace(Some(option)).is_some() {
            let message = "parameter \"check_option\" specified more than once";
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        return Ok((&tokens[..from], true));
    }
    if let Some(from) = ends(&["with", "no", "data"]) {
        return Ok((&tokens[..from], false));
    }
    Ok((ends(&["with", "data"]).map_or(tokens, |from| &tokens[..from]), true))
}

/// Names up to the closing bracket; `None` if there is anything else between.
fn names(r: &mut Reader<'_>) -> Option<Vec<String>> {
    let mut names = Vec::new();
    loop {
        names.push(r.name().ok()?);
        if r.take_token(&Token::RParen) {
            return Some(names);
        }
        if !r.take_token(&Token::Comma) {
            return None;
        }
    }
}

/// `SELECT … INTO name …`; `None` if that is not what the tokens are.
pub fn select_into(tokens: &[TokenWithSpan], text: &str) -> SqlResult<Option<DdlOp>> {
    let mut depth = 0;
    let mut found = None;
    for (at, token) in tokens.iter().enumerate() {
        match &token.token {
            Token::LParen => depth += 1,
            Token::RParen => depth -= 1,
            Token::Word(_) if depth == 0 => {
                if is_word(Some(token), "into") {
                    found = Some(at);
                    break;
                }
                if ["insert", "merge", "from"].iter().any(|word| is_word(Some(token), word)) {
                    break;
                }
            }
            _ => {}
        }
    }
    let Some(at) = found else { return Ok(None) };
    let mut r = Reader::new(&tokens[at + 1..], text);
    let temporary = r.take("temporary") || r.take("temp");
    r.take("unlogged");
    r.take("table");
    let name = r.new_relation(temporary)?;
    let sql = format!("{} {}", text_of(text, &tokens[..at]), text_of(text, r.rest()));
    Ok(Some(DdlOp::View(ViewOp::Create(NewRelation {
        schema_choice: SchemaChoice::of(&name),
        name,
        kind: RelationKind::Table,
        is_select: true,
        replace: false,
        if_not_exists: false,
        columns: Vec::new(),
        query: NewQuery::of(&sql),
        with_data: true,
        on_commit: None,
        options: ViewOptions::default(),
        storage: TableOptions::default(),
    }))))
}
