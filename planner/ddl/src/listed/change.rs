//! Creates, changes and drops listed objects.

use quorate_catalog::kv::WriteOp;
use quorate_catalog::listed::search::built_in_config;
use quorate_catalog::listed::{Listed, ListedDef, ListedKind};
use quorate_catalog::names::is_temporary;
use quorate_catalog::roles::On;
use quorate_catalog::routines::RoutineType;
use quorate_catalog::store::codec;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId};
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::{ListedAction, ListedOp, operators, search};
use crate::grants::change::give;

pub(super) fn missing(kind: &str, name: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("{kind} \"{name}\" does not exist"))
}

/// The notice about something that cannot be dropped because it is missing, or else the error.
pub(super) fn skipped(kind: &str, name: &str, if_exists: bool) -> SqlResult<SqlError> {
    skipping(missing(kind, name), if_exists)
}

fn skipping(error: SqlError, if_exists: bool) -> SqlResult<SqlError> {
    let message = format!("{}, skipping", error.message);
    if if_exists { Ok(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message)) } else { Err(error) }
}

pub(super) fn depended_on(what: &str, dependent: &str) -> SqlError {
    let message = format!("cannot drop {what} because other objects depend on it");
    SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
        .with_detail(format!("{dependent} depends on {what}"))
}

/// Stores a definition, unless it is unchanged.
pub(crate) fn put(
    catalog: &CatalogSnapshot,
    def: &ListedDef,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    if catalog.listed_by_id(def.id) != Some(def) {
        change.writes.push(codec::put_listed(def)?);
    }
    Ok(())
}

pub(crate) fn remove(def: &ListedDef, change: &mut CatalogChange) {
    change.writes.push(WriteOp::delete(codec::listed_key(def.id)));
}

/// The error for giving an ordinary role what only a superuser may create.
pub(super) fn wrong_owner(def: &ListedDef, what: &str) -> SqlError {
    let message = format!("permission denied to change owner of {}", def.described());
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
        .with_hint(format!("The owner of {what} must be a superuser."))
}

/// Refuses to give an event trigger to an ordinary role, even for a superuser.
pub(crate) fn check_new_owner(
    catalog: &CatalogSnapshot,
    def: &ListedDef,
    owner: ObjectId,
) -> SqlResult<()> {
    match def.kind() == ListedKind::EventTrigger && !catalog.access().is_superuser(owner) {
        true => Err(wrong_owner(def, "an event trigger")),
        false => Ok(()),
    }
}

impl ListedOp {
    /// The types after the name at a place.
    pub(super) fn types_at(
        &self,
        catalog: &CatalogSnapshot,
        place: usize,
    ) -> SqlResult<Vec<RoutineType>> {
        self.types[place].iter().map(|ty| ty.resolve(catalog)).collect()
    }

    /// The error for the name at a place, which no object has.
    fn missing_at(&self, catalog: &CatalogSnapshot, place: usize) -> SqlError {
        let name = self.names[place].local();
        let shown = || self.types_at(catalog, place).map(|types| operators::shown(&types, catalog));
        let error = match self.kind {
            ListedKind::Operator => shown().map(|mut types| {
                types.insert(types.len() - 1, name.to_owned());
                SqlError::new(
                    SqlState::UNDEFINED_FUNCTION,
                    format!("operator does not exist: {}", types.join(" ")),
                )
            }),
            ListedKind::Cast => shown().map(|types| {
                SqlError::new(
                    SqlState::UNDEFINED_OBJECT,
                    format!("cast from type {} does not exist", types.join(" to type ")),
                )
            }),
            kind => Ok(missing(kind.words(), name)),
        };
        error.unwrap_or_else(|of_type| of_type)
    }

    /// The object of the name at a place.
    pub(super) fn find<'c>(
        &self,
        catalog: &'c CatalogSnapshot,
        place: usize,
    ) -> SqlResult<Option<&'c ListedDef>> {
        let name = &self.names[place];
        let has_types = |types: &[RoutineType]| {
            self.types_at(catalog, place).is_ok_and(|wanted| wanted == types)
        };
        let is_built_in = match self.kind {
            ListedKind::Operator => {
                let mut all = catalog.visible_operators(name, &self.path).into_iter();
                return Ok(all
                    .find(|(_, operator)| has_types(&operator.operands))
                    .map(|(def, _)| def));
            }
            ListedKind::Cast => {
                return Ok(catalog
                    .casts()
                    .find(|(_, cast)| has_types(&cast.types))
                    .map(|(def, _)| def));
            }
            ListedKind::Configuration => built_in_config(name).is_some(),
            ListedKind::Dictionary => catalog
                .dictionary_name(name, &self.path)
                .is_some_and(|found| catalog.find_listed(self.kind, &found, &[]).is_none()),
            ListedKind::EventTrigger | ListedKind::Publication | ListedKind::Extension => false,
        };
        match is_built_in {
            true => Err(SqlError::unsupported(format_args!(
                "changing a built-in {}",
                self.kind.words()
            ))),
            false => Ok(catalog.find_listed(self.kind, name, &self.path)),
        }
    }

    fn create(
        &self,
        catalog: &CatalogSnapshot,
        id: ObjectId,
        body: Listed,
    ) -> SqlResult<ListedDef> {
        let name = match &body {
            Listed::Operator(operator) if self.find(catalog, 0)?.is_some() => {
                let message = format!("operator {} already exists", operator.symbol);
                return Err(SqlError::new(SqlState::DUPLICATE_FUNCTION, message));
            }
            Listed::Operator(_) | Listed::Cast(_) => {
                catalog.stored_name(self.kind, &self.names[0], &self.types_at(catalog, 0)?)?
            }
            _ => self.names[0].clone(),
        };
        if is_temporary(name.schema()) {
            return Err(SqlError::unsupported(format_args!("a temporary {}", self.kind.words())));
        }
        if catalog.find_listed(self.kind, &name, &[]).is_some() {
            let message = format!("{} \"{}\" already exists", self.kind.words(), name.local());
            // PostgreSQL finds this by the index of its catalog, and migrations catch that error.
            let is_search = self.kind.has_schema();
            let state =
                if is_search { SqlState::UNIQUE_VIOLATION } else { SqlState::DUPLICATE_OBJECT };
            return Err(SqlError::new(state, message));
        }
        // A restore may have brought oids that this cluster has yet to give out.
        let is_free = |oid: &u32| catalog.listed().all(|def| def.oid != *oid);
        let oid = (id.oid()..u32::MAX).find(is_free).unwrap_or(u32::MAX);
        Ok(ListedDef { id, oid, name, comment: None, body })
    }

    fn alter(&self, catalog: &CatalogSnapshot, change: &mut CatalogChange) -> SqlResult<ListedDef> {
        let name = &self.names[0];
        let old = self.find(catalog, 0)?.ok_or_else(|| self.missing_at(catalog, 0))?;
        let mut new = old.clone();
        match (&self.action, &mut new.body) {
            (ListedAction::Remap(types, how), Listed::Configuration(mapping)) => {
                change.notices.extend(search::remap((catalog, &self.path), mapping, types, how)?);
            }
            (ListedAction::SetOptions(changes), Listed::Dictionary(dictionary, options)) => {
                new.body = search::dictionary(dictionary.template(), options.clone(), changes)?;
            }
            (ListedAction::Switch(enabled), Listed::EventTrigger(trigger)) => {
                trigger.enabled = *enabled
            }
            (ListedAction::Publish(change), Listed::Publication(publication)) => {
                new.body = change.applied(catalog, Some(publication), name.local())?;
            }
            (ListedAction::Rename(to), _) => {
                new.name = name.with_local(to);
                if catalog.find_listed(self.kind, &new.name, &[]).is_some() {
                    let message = format!("{} \"{to}\" already exists", self.kind.words());
                    return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
                }
            }
            (ListedAction::Owner(role), _) => {
                let owner = catalog.access().expect_role(role)?.id;
                check_new_owner(catalog, old, owner)?;
                give(catalog.access(), On::Object(old.id), owner, change)?;
            }
            (ListedAction::Comment(text), _) => new.comment.clone_from(text),
            _ => return Err(SqlError::internal("an action for another kind of object")),
        }
        let is_changed = |config: &&ListedDef| {
            new.body != old.body
                && (*config == old
                    || self.kind == ListedKind::Dictionary && search::asks(config, &old.name))
        };
        let mut changed = catalog.listed_of(ListedKind::Configuration).filter(is_changed);
        changed.try_for_each(|config| search::check_unindexed(catalog, config))?;
        Ok(new)
    }

    pub(crate) fn apply(
        &self,
        catalog: &CatalogSnapshot,
        id: ObjectId,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        let def = match &self.action {
            ListedAction::CreateConfiguration(source) => self.create(
                catalog,
                id,
                search::configuration(catalog, &self.path, source.as_ref())?,
            )?,
            ListedAction::CreateDictionary(template, options) => {
                self.create(catalog, id, search::dictionary(template, Vec::new(), options)?)?
            }
            ListedAction::CreateEventTrigger(new) => {
                self.create(catalog, id, new.definition(catalog)?)?
            }
            ListedAction::CreateOperator(new) => {
                let operands = self.types_at(catalog, 0)?;
                self.create(catalog, id, new.definition(self.names[0].local(), operands, catalog)?)?
            }
            ListedAction::CreateCast(new) => {
                let types = self.types_at(catalog, 0)?;
                self.create(catalog, id, new.definition([types[0], types[1]], catalog)?)?
            }
            ListedAction::Publish(new) if self.creates() => {
                self.create(catalog, id, new.applied(catalog, None, self.names[0].local())?)?
            }
            ListedAction::Drop { if_exists, .. } => {
                for place in 0..self.names.len() {
                    match self.find(catalog, place)? {
                        Some(def) => remove(def, change),
                        None => change
                            .notices
                            .push(skipping(self.missing_at(catalog, place), *if_exists)?),
                    }
                }
                return Ok(());
            }
            _ => self.alter(catalog, change)?,
        };
        put(catalog, &def, change)
    }
}
