//! Calls of a routine whose body is resolved, although its author may have meant it to follow the
//! caller's search path. Where the two differ, either could use a wrong table.

use std::collections::BTreeSet;

use quorate_catalog::ObjectId;
use quorate_catalog::names::is_temporary;
use quorate_catalog::roles::On;
use quorate_catalog::routines::{BodyForm, RoutineDef, Volatility};
use quorate_syntax::tree;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use super::Binder;
use crate::resolve::Resolver;

impl Binder<'_> {
    /// Refuses a call if the caller's path gives the body other objects than the upgrade did. If
    /// the body only reads, temporary objects and those that another ordinary role controls do not
    /// count.
    pub(super) fn check_converted(&self, def: &RoutineDef) -> SqlResult<()> {
        let (Some(BodyForm::Converted), Some(written)) = (def.form, &def.written) else {
            return Ok(());
        };
        let has_path = def.properties.settings.iter().any(|(name, _)| name == "search_path");
        let is_immutable = def.properties.volatility == Volatility::Immutable;
        if has_path || is_immutable || self.reader.is_stored || self.notes.is_some() {
            return Ok(());
        }
        let resolver = Resolver {
            context: self.context,
            renamed: None,
            simplify: &|_| Ok(()),
            author: None,
            now_us: None,
            variables: None,
        };
        let as_written = RoutineDef { body: written.clone(), ..def.clone() };
        let Ok(body) = resolver.body(&as_written) else { return Ok(()) };
        let catalog = self.context.catalog;
        let objects = |def: &RoutineDef| -> BTreeSet<ObjectId> {
            def.statements().into_iter().flat_map(|sql| catalog.named_in(sql)).collect()
        };
        let writes = |sql: &&str| tree::query_or_write(sql).is_ok_and(|of| tree::writes(&of));
        let is_writing = def.statements().iter().any(writes);
        let owner = |id| catalog.access().owner(On::Object(id));
        let is_trusted =
            |id| owner(id) == owner(def.id) || catalog.access().is_superuser(owner(id));
        let is_in_trusted_schema = |name: &QualifiedName| {
            let schema = catalog.schemas().find(|schema| schema.name.local == name.schema());
            !is_temporary(name.schema()) && schema.is_none_or(|schema| is_trusted(schema.id))
        };
        let counts = |id: &ObjectId| {
            is_writing
                || is_trusted(*id) && catalog.name_by_id(*id).is_some_and(is_in_trusted_schema)
        };
        let others = &objects(&RoutineDef { body, ..as_written }) - &objects(def);
        let Some(other) = others.into_iter().find(counts) else { return Ok(()) };
        let name = def.name.sql();
        let message = format!("{} {name} no longer follows the search path", def.kind.word());
        let schema = catalog.name_by_id(other).map_or("", |name| name.schema());
        Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail(format!(
                "An upgrade has bound its names. This path finds one in schema \"{schema}\"."
            ))
            .with_hint("Create it again with CREATE OR REPLACE, or give it SET search_path."))
    }
}
