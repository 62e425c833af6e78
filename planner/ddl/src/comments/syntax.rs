//! Reads `COMMENT ON` for all kinds of objects.

use quorate_catalog::names::reader::{ReadObjects, Reader};
use quorate_catalog::roles::Sort;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::names::QualifiedName;
use sqlparser::tokenizer::Token;

use super::Commented;
use crate::extensions::ExtensionOp;
use crate::listed::{ListedAction, ListedOp};
use crate::policies::{PolicyAction, PolicyOp};
use crate::routines::RoutineOp;
use crate::schemas::SchemaOp;
use crate::statement::DdlOp;
use crate::triggers::{TriggerAction, TriggerOp};
use crate::{listed, routines, triggers};

/// The statement after `COMMENT`.
pub fn comment(r: &mut Reader<'_>) -> SqlResult<DdlOp> {
    r.expect_word("on")?;
    if let Some(kind) = routines::syntax::kind(r) {
        let name = quorate_catalog::routines::syntax::name(r, kind)?;
        return match r.take("is") {
            true => Ok(DdlOp::Routine(RoutineOp::Comment(name, text(r)?))),
            false => Err(r.error()),
        };
    }
    if r.take("trigger") {
        let (name, table) = triggers::syntax::named(r)?;
        let text = if r.take("is") { text(r)? } else { return Err(r.error()) };
        return Ok(DdlOp::Trigger(TriggerOp {
            table,
            if_exists: false,
            action: TriggerAction::Comment(name, text),
        }));
    }
    if let Some(kind) = listed::syntax::kind(r) {
        let signature = listed::syntax::signature(r, kind)?;
        let text = if r.take("is") { text(r)? } else { return Err(r.error()) };
        return Ok(DdlOp::Listed(ListedOp::with_types(
            kind,
            vec![signature],
            ListedAction::Comment(text),
        )));
    }
    if r.take("policy") {
        let (name, table) = triggers::syntax::named(r)?;
        let text = if r.take("is") { text(r)? } else { return Err(r.error()) };
        let action = PolicyAction::Comment(name, text);
        return Ok(DdlOp::Policy(PolicyOp { table, if_exists: false, action }));
    }
    let kind = r.name()?;
    let on = match kind.as_str() {
        "table" | "view" => Commented::Table(r.object()?),
        "materialized" if r.take("view") => Commented::Table(r.object()?),
        // Quorate has no foreign tables.
        "foreign" if r.take("table") => {
            return Err(SqlError::undefined_written_relation(r.object()?.local()));
        }
        "index" => Commented::Index(r.object()?),
        "column" => {
            let (table, column) = r.column()?;
            Commented::Column(table, column)
        }
        "schema" | "extension" => {
            let name = r.name()?;
            let text = if r.take("is") { text(r)? } else { return Err(r.error()) };
            return Ok(match kind == "schema" {
                true => DdlOp::Schema(SchemaOp::Comment(name, text)),
                false => DdlOp::Extension(ExtensionOp::Comment(name, text)),
            });
        }
        "constraint" => {
            let name = r.name()?;
            r.expect_word("on")?;
            match r.take("domain") {
                true => Commented::DomainConstraint(name, r.object()?),
                false => Commented::Constraint(name, r.object()?),
            }
        }
        "sequence" => Commented::Owned(Sort::Sequence, r.object()?),
        "type" | "domain" => Commented::Owned(Sort::Type, r.object()?),
        "collation" => Commented::Owned(Sort::Collation, r.object()?),
        "database" => Commented::Owned(Sort::Database, QualifiedName::unqualified(&r.name()?)),
        "role" => Commented::Role(r.name()?),
        _ => {
            // Whatever it is called, with the types of its arguments perhaps.
            while !r.take("is") {
                if r.advance().is_none() {
                    return Err(r.error());
                }
            }
            return Ok(DdlOp::Comment { on: Commented::Other(kind), text: text(r)? });
        }
    };
    r.expect_word("is")?;
    Ok(DdlOp::Comment { on, text: text(r)? })
}

fn text(r: &mut Reader<'_>) -> SqlResult<Option<String>> {
    let error = r.error();
    let text = match r.advance().map(|t| &t.token) {
        Some(Token::SingleQuotedString(s)) => Some(s.clone()),
        Some(Token::DollarQuotedString(s)) => Some(s.value.clone()),
        Some(Token::Word(w)) if w.value.eq_ignore_ascii_case("null") => None,
        _ => return Err(error),
    };
    r.end()?;
    Ok(text)
}
