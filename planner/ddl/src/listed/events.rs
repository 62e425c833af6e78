//! Statements on event triggers.

use quorate_catalog::CatalogSnapshot;
use quorate_catalog::listed::events::{Event, EventTrigger};
use quorate_catalog::listed::{Listed, ListedKind};
use quorate_catalog::names::reader::Reader;
use quorate_catalog::routines::built_in::LARGE_OBJECTS;
use quorate_catalog::routines::lookup::RoutineName;
use quorate_catalog::triggers::Enabled;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use sqlparser::tokenizer::Token;

use super::{ListedAction, ListedOp};
use crate::names::Name;
use crate::schemas::SchemaOp;
use crate::sequences::SequenceOp;
use crate::statement::DdlOp;
use crate::tables::TableOp;
use crate::{roles, triggers};

/// The first words of the tags that fire event triggers.
const VERBS: [&str; 10] = [
    "ALTER", "COMMENT", "CREATE", "DROP", "GRANT", "IMPORT", "REFRESH", "REVOKE", "SECURITY",
    "SELECT",
];

/// `CREATE EVENT TRIGGER`
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NewEventTrigger {
    event: Event,
    tags: Vec<String>,
    pub(super) function: RoutineName,
}

impl NewEventTrigger {
    pub(super) fn definition(&self, catalog: &CatalogSnapshot) -> SqlResult<Listed> {
        let def = self.function.find(catalog)?;
        if !def.is_event_trigger() {
            let message = format!("function {} must return type event_trigger", def.name.local());
            return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
        }
        let tags = self.tags.clone();
        let enabled = Enabled::Origin;
        Ok(Listed::EventTrigger(EventTrigger {
            event: self.event,
            tags,
            function: def.id,
            enabled,
        }))
    }
}

fn tag(r: &mut Reader<'_>) -> SqlResult<String> {
    let written = r.string()?;
    let tag = written.to_uppercase();
    match VERBS.iter().any(|verb| tag.split(' ').next() == Some(verb)) {
        true => Ok(tag),
        false => Err(SqlError::syntax(format!(
            "filter value \"{written}\" not recognized for filter variable \"tag\""
        ))),
    }
}

pub(super) fn create(r: &mut Reader<'_>) -> SqlResult<ListedAction> {
    r.expect_word("on")?;
    let name = r.name()?;
    let event = match Event::ALL.into_iter().find(|event| event.name() == name) {
        Some(event) => event,
        None if matches!(&*name, "table_rewrite" | "login") => {
            return Err(SqlError::unsupported(format_args!("an event trigger on {name}")));
        }
        None => return Err(SqlError::syntax(format!("unrecognized event name \"{name}\""))),
    };
    let mut tags = Vec::new();
    if r.take_all(&["when", "tag", "in"]) && r.take_token(&Token::LParen) {
        tags = r.separated(tag)?;
        r.expect_token(&Token::RParen)?;
    }
    match triggers::syntax::function(r)? {
        (function, arguments) if arguments.is_empty() => {
            Ok(ListedAction::CreateEventTrigger(Box::new(NewEventTrigger {
                event,
                tags,
                function,
            })))
        }
        _ => Err(SqlError::syntax("the function of an event trigger takes no arguments")),
    }
}

pub(super) fn alter(r: &mut Reader<'_>) -> SqlResult<ListedAction> {
    Ok(match () {
        () if r.take_all(&["owner", "to"]) => ListedAction::Owner(roles::syntax::role(r)?),
        () if r.take_all(&["rename", "to"]) => ListedAction::Rename(r.name()?),
        () if r.take("disable") => ListedAction::Switch(Enabled::Never),
        () if r.take_all(&["enable", "replica"]) => ListedAction::Switch(Enabled::Replica),
        () if r.take_all(&["enable", "always"]) => ListedAction::Switch(Enabled::Always),
        () => r.expect_word("enable").map(|()| ListedAction::Switch(Enabled::Origin))?,
    })
}

impl DdlOp {
    /// Whether the statement fires event triggers. As in PostgreSQL, those on roles, databases and
    /// event triggers do not.
    pub fn fires_events(&self) -> bool {
        match self {
            Self::Database(_) | Self::Role(_) => false,
            Self::Listed(ListedOp { kind, .. }) => *kind != ListedKind::EventTrigger,
            // Any role's first large object creates these as a superuser.
            Self::Schema(SchemaOp::Create { name, .. }) if name == LARGE_OBJECTS => false,
            Self::Table(TableOp::Create { name, .. })
            | Self::Sequence(SequenceOp::Create { name, .. })
                if name.schema() == LARGE_OBJECTS =>
            {
                false
            }
            other => {
                VERBS.iter().any(|verb| other.tag().starts_with(verb))
                    && !other.tag().ends_with("ROLE")
            }
        }
    }

    /// The relations, types and routines that the statement names.
    pub fn named_objects(&self) -> Vec<QualifiedName> {
        let of_one = |name: Name<'_>| match name {
            Name::Existing { name, .. } | Name::New(name) | Name::Collation { name, .. } => {
                vec![name.clone()]
            }
            Name::Routine { name, .. } => name.candidates.clone(),
            Name::Type(_) | Name::Declared(_) | Name::Default(_) => Vec::new(),
        };
        self.clone().names().into_iter().flat_map(of_one).collect()
    }
}
