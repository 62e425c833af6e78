//! Reads the statements on row-level security.

use quorate_catalog::names::reader::Reader;
use quorate_catalog::policies::PolicyCommand;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::tokenizer::Token;

use super::{Clauses, PolicyAction, PolicyOp};
use crate::statement::DdlOp;
use crate::{roles, triggers};

/// The statement after `CREATE`, `ALTER` or `DROP`; `None` if it is about something else.
pub fn statement(verb: &str, r: &mut Reader<'_>) -> SqlResult<Option<DdlOp>> {
    if !r.take("policy") {
        return Ok(None);
    }
    let if_exists = verb == "drop" && r.take_all(&["if", "exists"]);
    let (name, table) = triggers::syntax::named(r)?;
    let action = match verb {
        "create" => {
            let is_restrictive = r.take("as") && is_restrictive(r)?;
            let command = command(r)?;
            PolicyAction::Create(name, command, is_restrictive, clauses(r)?)
        }
        "drop" => {
            let _ = r.take("cascade") || r.take("restrict");
            PolicyAction::Drop(name)
        }
        _ if r.take_all(&["rename", "to"]) => PolicyAction::Rename(name, r.name()?),
        _ => PolicyAction::Alter(name, clauses(r)?),
    };
    r.end().map(|()| Some(DdlOp::Policy(PolicyOp { table, if_exists, action })))
}

/// An action of `ALTER TABLE` that turns row-level security on or off, if one is next.
pub(crate) fn enabling(r: &mut Reader<'_>) -> Option<PolicyAction> {
    let forms: [(&[&str], _); 4] = [
        (&["enable"], PolicyAction::Enable(true)),
        (&["disable"], PolicyAction::Enable(false)),
        (&["force"], PolicyAction::Force(true)),
        (&["no", "force"], PolicyAction::Force(false)),
    ];
    let mut takes = |words: &[&str]| r.take_all(&[words, &["row", "level", "security"]].concat());
    forms.into_iter().find(|(words, _)| takes(words)).map(|(_, action)| action)
}

fn is_restrictive(r: &mut Reader<'_>) -> SqlResult<bool> {
    match r.name()?.as_str() {
        "permissive" => Ok(false),
        "restrictive" => Ok(true),
        other => Err(SqlError::syntax(format!("unrecognized row security option \"{other}\""))
            .with_hint("Only PERMISSIVE or RESTRICTIVE policies are supported currently.")),
    }
}

fn command(r: &mut Reader<'_>) -> SqlResult<PolicyCommand> {
    match r.take("for") {
        true => PolicyCommand::ALL
            .into_iter()
            .find(|command| r.take(command.word()))
            .ok_or_else(|| r.error()),
        false => Ok(PolicyCommand::All),
    }
}

fn clauses(r: &mut Reader<'_>) -> SqlResult<Clauses> {
    let roles = if r.take("to") { roles::syntax::roles(r)? } else { Vec::new() };
    let using = r.take("using").then(|| condition(r)).transpose()?;
    let check = r.take_all(&["with", "check"]).then(|| condition(r)).transpose()?;
    Ok(Clauses { roles, using, check })
}

fn condition(r: &mut Reader<'_>) -> SqlResult<String> {
    let tokens = r.take_token(&Token::LParen).then(|| r.until_closed()).flatten();
    let tokens = tokens.filter(|tokens| !tokens.is_empty()).ok_or_else(|| r.error())?;
    Ok(r.text_of(tokens).to_owned())
}
