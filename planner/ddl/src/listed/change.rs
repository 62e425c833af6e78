//! Creates, changes and drops listed objects.

use quorate_catalog::listed::search::built_in_config;
use quorate_catalog::listed::{Listed, ListedDef, ListedKind};
use quorate_catalog::names::is_temporary;
use quorate_catalog::store::change::after;
use quorate_catalog::store::codec;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use super::{ListedAction, ListedOp, search};

pub(super) fn missing(kind: &str, name: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("{kind} \"{name}\" does not exist"))
}

/// The notice about something that cannot be dropped because it is missing, or else the error.
pub(super) fn skipped(kind: &str, name: &str, if_exists: bool) -> SqlResult<SqlError> {
    let error = missing(kind, name);
    let message = format!("{}, skipping", error.message);
    if if_exists { Ok(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message)) } else { Err(error) }
}

pub(super) fn depended_on(what: &str, dependent: &str) -> SqlError {
    let message = format!("cannot drop {what} because other objects depend on it");
    SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
        .with_detail(format!("{dependent} depends on {what}"))
}

pub(super) fn store(
    catalog: &CatalogSnapshot,
    all: Vec<ListedDef>,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let mut row = catalog.access().row_of(catalog.database());
    if row.listed != all {
        row.listed = all;
        change.writes.push(codec::put_access(&row)?);
    }
    Ok(())
}

/// Drops some objects, and with `cascade` the listed ones that need them.
fn remove<'a>(
    catalog: &'a CatalogSnapshot,
    mut gone: Vec<&'a ListedDef>,
    cascade: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    for def in catalog.listed() {
        let is_needed =
            |of: &&&ListedDef| of.kind() == ListedKind::Dictionary && search::asks(def, &of.name);
        if let Some(needed) = gone.iter().find(is_needed).filter(|_| !gone.contains(&def)) {
            if !cascade {
                return Err(depended_on(&needed.described(), &def.described()));
            }
            let message = format!("drop cascades to {}", def.described());
            change.notices.push(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
            gone.push(def);
        }
    }
    for config in gone.iter().filter(|def| def.kind() == ListedKind::Configuration) {
        if let Some(user) = search::user_of(catalog, config) {
            let error = depended_on(&config.described(), &catalog.described(user));
            return Err(error.with_hint("Drop that first. CASCADE does not."));
        }
    }
    store(
        catalog,
        catalog.listed().iter().filter(|def| !gone.contains(def)).cloned().collect(),
        change,
    )
}

/// Refuses to give an ordinary role what only a superuser may create.
pub(crate) fn check_new_owner(
    catalog: &CatalogSnapshot,
    def: &ListedDef,
    owner: ObjectId,
) -> SqlResult<()> {
    let what = match &def.body {
        _ if catalog.access().is_superuser(owner) => return Ok(()),
        Listed::Publication(all) if all.has_all_tables || !all.schemas.is_empty() => {
            "a publication of all tables or of a schema"
        }
        Listed::EventTrigger(_) => "an event trigger",
        _ => return Ok(()),
    };
    let message = format!("permission denied to change owner of {}", def.described());
    Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
        .with_hint(format!("The owner of {what} must be a superuser.")))
}

/// `DROP OWNED`: drops the objects of these roles.
pub(crate) fn drop_owned(
    catalog: &CatalogSnapshot,
    roles: &[ObjectId],
    cascade: bool,
) -> SqlResult<CatalogChange> {
    let is_owned = |def: &&ListedDef| def.owner.is_some_and(|owner| roles.contains(&owner));
    let gone = Vec::from_iter(catalog.listed().iter().filter(is_owned));
    let mut change = CatalogChange::default();
    if !gone.is_empty() {
        remove(catalog, gone, cascade, &mut change)?;
    }
    Ok(change)
}

/// Adds to a change that drops schemas the objects in them, and to one that drops functions their
/// event triggers.
pub(crate) fn follow_drops(
    before: &CatalogSnapshot,
    cascade: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    if before.listed().is_empty() || change.writes.is_empty() {
        return Ok(());
    }
    let left = after(before, change)?;
    let mut gone = Vec::new();
    for def in left.listed() {
        match &def.body {
            Listed::EventTrigger(trigger) if left.routine_by_id(trigger.function).is_some() => {}
            Listed::EventTrigger(trigger) if !cascade => {
                return Err(depended_on(&before.described(trigger.function), &def.described()));
            }
            Listed::EventTrigger(_) => gone.push(def),
            Listed::Publication(_) => {}
            _ => gone.extend(Some(def).filter(|def| !left.has_schema(def.name.schema()))),
        }
    }
    remove(&left, gone, true, change)
}

impl ListedOp {
    fn find<'c>(
        &self,
        catalog: &'c CatalogSnapshot,
        name: &QualifiedName,
    ) -> SqlResult<Option<&'c ListedDef>> {
        let is_built_in = match self.kind {
            ListedKind::Configuration => built_in_config(name).is_some(),
            ListedKind::Dictionary => catalog
                .dictionary_name(name, &self.path)
                .is_some_and(|found| catalog.find_listed(self.kind, &found, &[]).is_none()),
            ListedKind::EventTrigger | ListedKind::Publication => false,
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
    ) -> SqlResult<Vec<ListedDef>> {
        let name = self.names[0].clone();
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
        let mut all = catalog.listed().to_vec();
        // A restore may have brought oids that this cluster has yet to give out.
        let oid = all.iter().map(|def| def.oid.saturating_add(1)).fold(id.oid(), u32::max);
        all.push(ListedDef { oid, name, owner: self.author, comment: None, body });
        Ok(all)
    }

    fn alter(
        &self,
        catalog: &CatalogSnapshot,
        change: &mut CatalogChange,
    ) -> SqlResult<Vec<ListedDef>> {
        let name = &self.names[0];
        let old =
            self.find(catalog, name)?.ok_or_else(|| missing(self.kind.words(), name.local()))?;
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
                new.owner = Some(owner);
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
        Ok(catalog
            .listed()
            .iter()
            .map(|def| if def == old { &new } else { def })
            .cloned()
            .collect())
    }

    pub(crate) fn apply(
        &self,
        catalog: &CatalogSnapshot,
        id: ObjectId,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        let all = match &self.action {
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
            ListedAction::Publish(new) if self.creates() => {
                self.create(catalog, id, new.applied(catalog, None, self.names[0].local())?)?
            }
            ListedAction::Drop { if_exists, cascade } => {
                let mut gone = Vec::new();
                for name in &self.names {
                    match self.find(catalog, name)? {
                        Some(def) => gone.push(def),
                        None => change.notices.push(skipped(
                            self.kind.words(),
                            name.local(),
                            *if_exists,
                        )?),
                    }
                }
                return remove(catalog, gone, *cascade, change);
            }
            _ => self.alter(catalog, change)?,
        };
        store(catalog, all, change)
    }
}
