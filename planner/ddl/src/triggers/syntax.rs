//! Reads the statements on triggers.

use quorate_catalog::names::reader::{ReadObjects, Reader};
use quorate_catalog::routines::RoutineKind;
use quorate_catalog::routines::lookup::RoutineName;
use quorate_catalog::triggers::{
    Deferral, Enabled, Timing, TriggerDef, TriggerEvent, TriggerFunction,
};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::names::QualifiedName;
use sqlparser::tokenizer::Token;

use super::{NewTrigger, Switched, TriggerAction, TriggerOp};
use crate::constraints;
use crate::statement::DdlOp;

/// `name ON table`
pub(crate) fn named(r: &mut Reader<'_>) -> SqlResult<(String, QualifiedName)> {
    let name = r.name()?;
    r.expect_words(&["on"])?;
    Ok((name, r.object()?))
}

/// The statement after `CREATE`, `ALTER` or `DROP`; `None` if it is about something else.
pub fn statement(verb: &str, r: &mut Reader<'_>) -> SqlResult<Option<DdlOp>> {
    let replaces = r.take_all(&["or", "replace"]);
    let is_constraint = r.take("constraint");
    if !r.take("trigger") {
        return Ok(None);
    }
    let if_exists = verb == "drop" && r.take_all(&["if", "exists"]);
    let (table, action) = if verb == "create" {
        create(r, replaces, is_constraint)?
    } else {
        let (name, table) = named(r)?;
        match verb {
            "drop" => {
                let _ = r.take("cascade") || r.take("restrict");
                (table, TriggerAction::Drop(name))
            }
            _ => (
                table,
                TriggerAction::Rename(
                    name,
                    r.expect_words(&["rename", "to"]).and_then(|()| r.name())?,
                ),
            ),
        }
    };
    r.end().map(|()| Some(DdlOp::Trigger(TriggerOp { table, if_exists, action })))
}

/// An action of `ALTER TABLE` that enables or disables triggers, if one is next.
pub(crate) fn enabling(r: &mut Reader<'_>) -> SqlResult<Option<TriggerAction>> {
    let forms: [(&[&str], Enabled); 4] = [
        (&["enable", "trigger"], Enabled::Origin),
        (&["enable", "replica", "trigger"], Enabled::Replica),
        (&["enable", "always", "trigger"], Enabled::Always),
        (&["disable", "trigger"], Enabled::Never),
    ];
    let Some((_, enabled)) = forms.into_iter().find(|(words, _)| r.take_all(words)) else {
        return Ok(None);
    };
    let switched = if r.take("all") {
        Switched::All
    } else if r.take("user") {
        Switched::User
    } else {
        Switched::Named(r.name()?)
    };
    Ok(Some(TriggerAction::Enable(switched, enabled)))
}

/// The events, and the columns of `UPDATE OF`.
fn events(r: &mut Reader<'_>) -> SqlResult<(Vec<TriggerEvent>, Vec<String>)> {
    let mut events = Vec::new();
    let mut columns = Vec::new();
    while events.is_empty() || r.take("or") {
        let event = TriggerEvent::ALL
            .into_iter()
            .find(|event| r.take(event.word()))
            .ok_or_else(|| r.error())?;
        if events.contains(&event) {
            return Err(SqlError::syntax("duplicate trigger events specified"));
        }
        events.push(event);
        while event == TriggerEvent::Update
            && if columns.is_empty() { r.take("of") } else { r.take_token(&Token::Comma) }
        {
            columns.push(r.name()?);
        }
    }
    events.sort();
    Ok((events, columns))
}

/// The function, and the texts that it is given.
pub(crate) fn function(r: &mut Reader<'_>) -> SqlResult<(RoutineName, Vec<String>)> {
    if !r.take_all(&["execute", "function"]) {
        r.expect_words(&["execute", "procedure"])?;
    }
    let written = r.parts()?;
    let mut arguments = Vec::new();
    r.expect_token(&Token::LParen)?;
    while !r.take_token(&Token::RParen) {
        if !arguments.is_empty() && !r.take_token(&Token::Comma) {
            return Err(r.error());
        }
        arguments.push(match r.peek().map(|next| &next.token) {
            Some(Token::Number(digits, _)) => {
                r.advance();
                digits.clone()
            }
            _ => r.string().or_else(|_| r.name())?,
        });
    }
    let candidates = vec![quorate_catalog::names::syntax::written(&written)?];
    Ok((
        RoutineName {
            written,
            candidates,
            arguments: Some(Vec::new()),
            kind: Some(RoutineKind::Function),
        },
        arguments,
    ))
}

fn create(
    r: &mut Reader<'_>,
    replaces: bool,
    is_constraint: bool,
) -> SqlResult<(QualifiedName, TriggerAction)> {
    let name = r.name()?;
    let timing = if r.take("after") {
        Timing::After
    } else if is_constraint {
        return Err(r.error());
    } else if r.take("before") {
        Timing::Before
    } else {
        r.expect_words(&["instead", "of"]).map(|()| Timing::InsteadOf)?
    };
    let (events, columns) = events(r)?;
    let table = r.expect_words(&["on"]).and_then(|()| r.object())?;
    if is_constraint && r.take("from") {
        return Err(SqlError::unsupported("FROM in a constraint trigger"));
    }
    let constraint =
        is_constraint.then(|| constraints::syntax::read_deferral(r)).transpose()?.map(|deferred| {
            match deferred {
                None => Deferral::NotDeferrable,
                Some(false) => Deferral::InitiallyImmediate,
                Some(true) => Deferral::InitiallyDeferred,
            }
        });
    let mut old_table = None;
    let mut new_table = None;
    if !is_constraint && r.take("referencing") {
        while let Some(word) = ["old", "new"].into_iter().find(|word| r.take_all(&[word, "table"]))
        {
            r.take("as");
            *(if word == "old" { &mut old_table } else { &mut new_table }) = Some(r.name()?);
        }
    }
    let is_for_each_row = r.take("for") && {
        r.take("each");
        r.take("row") || r.expect_words(&["statement"]).map(|()| false)?
    };
    if is_constraint && !is_for_each_row {
        return Err(r.error());
    }
    let condition = match r.take("when") && r.take_token(&Token::LParen) {
        true => Some(
            r.until_closed().map(|tokens| r.text_of(tokens).to_owned()).ok_or_else(|| r.error())?,
        ),
        false => None,
    };
    let (function, arguments) = function(r)?;
    let def = TriggerDef {
        exceptions: Vec::new(),
        name,
        timing,
        events,
        columns: Vec::new(),
        is_for_each_row,
        condition,
        has_strangers_condition: false,
        function: TriggerFunction::BuiltIn(String::new()),
        arguments,
        enabled: Enabled::Origin,
        constraint,
        old_table,
        new_table,
        comment: None,
    };
    Ok((table, TriggerAction::Create(Box::new(NewTrigger { replaces, def, columns, function }))))
}
