//! `DROP OWNED`: drops what some roles own in a database, and revokes what they were granted there.

use std::collections::BTreeSet;

use quorate_catalog::kv::WriteOp;
use quorate_catalog::listed::ListedKind;
use quorate_catalog::references::{Part, Referrer as _};
use quorate_catalog::roles::defaults::change_entry;
use quorate_catalog::roles::grants::take_grant;
use quorate_catalog::roles::predefined::ROLES;
use quorate_catalog::roles::{AccessDef, FIRST, Grant, On, Rights};
use quorate_catalog::schemas::lookup::NO_PUBLIC;
use quorate_catalog::store::change::{after, changed};
use quorate_catalog::store::codec;
use quorate_catalog::{CatalogChange, CatalogSnapshot, Link, ObjectId, TableDef};
use quorate_proto::Timestamp;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::{PUBLIC, QualifiedName};

use super::change::{give, is_in_reach};
use crate::apply::unused_ids;
use crate::collations::CollationOp;
use crate::extensions::ExtensionOp;
use crate::messages::note;
use crate::routines::RoutineOp;
use crate::schemas::SchemaOp;
use crate::sequences::SequenceOp;
use crate::statement::DdlOp;
use crate::tables::TableOp;
use crate::types::{DropMode, TypeOp};
use crate::views::ViewOp;

/// The statement, with the catalog that its steps so far have left.
struct Removal<'a> {
    roles: Vec<ObjectId>,
    /// The role that executes it. As a mere member of the roles, it undoes nobody else's decisions.
    issuer: ObjectId,
    left: CatalogSnapshot,
    change: &'a mut CatalogChange,
}

pub(super) fn drop_owned(
    catalog: &CatalogSnapshot,
    names: &[String],
    cascade: bool,
    issuer: ObjectId,
    ids: &mut dyn FnMut() -> u64,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let roles = names.iter().map(|name| Ok(catalog.access().expect_role(name)?.id));
    let roles: Vec<ObjectId> = roles.collect::<SqlResult<_>>()?;
    let is_built_in = |id: &&ObjectId| **id == FIRST || ROLES.iter().any(|role| role.id == **id);
    if let Some(built_in) = roles.iter().find(is_built_in) {
        let message = format!(
            "cannot drop objects owned by role {} because they are required by the database system",
            catalog.access().name_of(*built_in)
        );
        return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
    }
    let mut removal = Removal { roles, issuer, left: catalog.clone(), change };
    removal.drop_objects(cascade)?;
    removal.drop_public(ids)?;
    removal.report_dependents(catalog, cascade)?;
    removal.leave_policies()?;
    removal.revoke()
}

fn not_revoked(object: &str) -> SqlError {
    SqlError::new(SqlState::WARNING, format!("not all privileges could be revoked for {object}"))
}

impl Removal<'_> {
    fn owns(&self, id: ObjectId) -> bool {
        self.roles.contains(&self.left.access().owner(On::Object(id)))
    }

    fn acts_for(&self, role: ObjectId) -> bool {
        self.left.access().has_rights_of(self.issuer, role)
    }

    fn owned<'n>(
        &self,
        objects: impl Iterator<Item = (ObjectId, &'n QualifiedName)>,
    ) -> Vec<QualifiedName> {
        objects.filter(|(id, _)| self.owns(*id)).map(|(_, name)| name.clone()).collect()
    }

    fn add(&mut self, step: CatalogChange) -> SqlResult<()> {
        if step.work.is_some() {
            return Err(SqlError::unsupported("DROP OWNED of a type that a primary key uses"));
        }
        self.left = after(&self.left, &step)?;
        let version_key = codec::put_version(0).key;
        self.change.writes.extend(step.writes.into_iter().filter(|write| write.key != version_key));
        self.change.garbage.extend(step.garbage);
        self.change.sequences.extend(step.sequences);
        self.change.tables.extend(step.tables);
        Ok(())
    }

    fn run(&mut self, op: &DdlOp) -> SqlResult<()> {
        for part in op.parts(&self.left)? {
            self.add(part.direct_change(&self.left, &mut unused_ids(), Timestamp::ZERO)?)?;
        }
        Ok(())
    }

    /// Drops each kind of object with `CASCADE`, since the objects may depend on each other.
    fn drop_objects(&mut self, drops_others: bool) -> SqlResult<()> {
        let if_exists = false;
        let cascade = true;
        let names = self.owned(self.left.views().map(|def| (def.id, &def.name)));
        self.run(&DdlOp::View(ViewOp::Drop { names, if_exists, cascade, materialized: false }))?;
        let stored = self.left.linked_tables(Link::Materialized);
        let names = self.owned(stored.map(|def| (def.id, &def.name)));
        self.run(&DdlOp::View(ViewOp::Drop { names, if_exists, cascade, materialized: true }))?;
        let names = self.owned(self.left.tables().map(|def| (def.id, &def.name)));
        self.run(&DdlOp::Table(TableOp::Drop { names, if_exists, cascade }))?;
        let routines = self.left.routines().map(|def| def.id).collect();
        self.drop_by_id(routines, |id| WriteOp::delete(codec::routine_key(id)))?;
        let names = self.owned(self.left.sequences().map(|def| (def.id, &def.name)));
        self.run(&DdlOp::Sequence(SequenceOp::Drop { names, if_exists, cascade }))?;
        let names = self.owned(self.left.types().map(|def| (def.id, &def.name)));
        let mode = DropMode { if_exists: true, domain: false, cascade };
        self.run(&DdlOp::Type(TypeOp::Drop { names, mode }))?;
        let names = self.owned(self.left.collations().map(|def| (def.id, &def.name)));
        self.run(&DdlOp::Collation(CollationOp::Drop { names, if_exists, cascade }))?;
        let listed = self.left.listed().filter(|def| def.kind() != ListedKind::Extension);
        let listed = listed.map(|def| def.id).collect();
        self.drop_by_id(listed, |id| WriteOp::delete(codec::listed_key(id)))?;
        let extensions = self.left.extensions().filter(|created| self.owns(created.def.id));
        let names = extensions.map(|created| created.def.name.local().to_owned()).collect();
        self.run(&DdlOp::Extension(ExtensionOp::Drop { names, if_exists, cascade: drops_others }))?;
        let schemas = self.left.schemas().filter(|def| self.owns(def.id));
        let names = schemas.map(|def| def.name.local.clone()).collect();
        self.run(&DdlOp::Schema(SchemaOp::Drop { names, if_exists, cascade }))
    }

    /// Drops the schema `public` if one of the roles owns it, and not just its database.
    fn drop_public(&mut self, ids: &mut dyn FnMut() -> u64) -> SqlResult<()> {
        let access = self.left.access();
        let public = self.public();
        if access.follows_database(public) || !self.roles.contains(&access.owner(public)) {
            return Ok(());
        }
        let names = vec![PUBLIC.to_owned()];
        let op = DdlOp::Schema(SchemaOp::Drop { names, if_exists: true, cascade: true });
        self.add(op.direct_change(&self.left, ids, Timestamp::ZERO)?)
    }

    fn public(&self) -> On {
        On::Public(self.left.database_id(self.left.home().as_deref()))
    }

    /// Drops the owned ones of some objects that have nothing but their row, with their dependents.
    fn drop_by_id(&mut self, ids: Vec<ObjectId>, delete: fn(ObjectId) -> WriteOp) -> SqlResult<()> {
        let owned = ids.into_iter().filter(|id| self.owns(*id));
        let writes = owned.map(delete).collect();
        let mut step = CatalogChange { writes, ..CatalogChange::default() };
        let op = RoutineOp::Drop { names: Vec::new(), if_exists: false, cascade: true };
        DdlOp::Routine(op).drop_dependents(&self.left, &mut step)?;
        self.add(step)
    }

    /// Names the objects of other roles that were dropped, or have lost a part.
    fn report_dependents(&mut self, before: &CatalogSnapshot, cascade: bool) -> SqlResult<()> {
        let goes_anyway = |id: ObjectId| {
            let holder = before.sequence_by_id(id).and_then(|def| def.owner);
            let table = before.table_by_id(holder.map_or(id, |(table, _)| table));
            let mut parents = table.into_iter().flat_map(|table| before.ancestors(table));
            // A publication loses its tables silently.
            let is_shortened = self.left.listed_by_id(id).is_some();
            let is_marker = self.left.schema(NO_PUBLIC).is_some_and(|marker| marker.id == id);
            self.owns(id) || is_shortened || is_marker || parents.any(|parent| self.owns(parent.id))
        };
        let written = self.change.writes.iter().filter_map(|write| codec::object_in(&write.key));
        let dependents = BTreeSet::from_iter(written.filter(|id| !goes_anyway(*id)));
        let described = |id: ObjectId| {
            let stays = self.left.name_by_id(id).is_some();
            format!("{}{}", if stays { "a part of " } else { "" }, before.described(id))
        };
        let dependents = Vec::from_iter(dependents.into_iter().map(described));
        if !dependents.is_empty() && !cascade {
            let message = "cannot drop desired object(s) because other objects depend on them";
            let lines = dependents.iter().map(|what| format!("{what} depends on them"));
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_detail(Vec::from_iter(lines).join("\n"))
                .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
        }
        for what in dependents {
            note(self.change, format!("drop cascades to {what}"));
        }
        Ok(())
    }

    /// A policy that loses its last role is dropped: without roles it would apply to everybody.
    fn leave_policies(&mut self) -> SqlResult<()> {
        for table in self.left.linked_tables(Link::Policies) {
            let mut left = TableDef::clone(table);
            left.rules.policies.retain_mut(|policy| {
                let is_for_everybody = policy.roles.is_empty();
                policy.roles.retain(|role| !self.roles.contains(role));
                is_for_everybody || !policy.roles.is_empty()
            });
            let owner = self.left.access().owner(On::Object(table.id));
            match left == **table {
                true => {}
                false if self.acts_for(owner) => changed(left, self.change)?,
                false => self.change.notices.push(not_revoked(&self.left.described(table.id))),
            }
        }
        Ok(())
    }

    /// Revokes the privileges on what is left of this database, and on all databases.
    fn revoke(&mut self) -> SqlResult<()> {
        let database = self.left.database();
        let public = self.public();
        let owner = self.left.access().owner(database);
        // A schema `public` may still have an owner although it has been dropped.
        if self.roles.contains(&self.left.access().owner(public)) && !self.roles.contains(&owner) {
            let mut step = CatalogChange::default();
            give(self.left.access(), public, owner, &mut step)?;
            self.add(step)?;
        }
        for def in self.left.access().objects().filter(|def| is_in_reach(&self.left, def.on)) {
            let mut left = AccessDef::clone(def);
            let of_columns = left.columns.iter_mut().map(|(_, grants)| grants);
            for grants in left.grants.iter_mut().chain(of_columns) {
                self.take_grants(grants, def.owner);
            }
            left.columns.retain(|(_, grants)| !grants.is_empty());
            if def.on == database {
                left.built_in.retain_mut(|entry| {
                    self.take_grants(&mut entry.grants, FIRST);
                    entry.grants != entry.object.first_grants()
                });
                left.defaults.retain(|entry| !self.roles.contains(&entry.maker));
                for entry in left.defaults.clone() {
                    let key = (entry.maker, entry.scope, entry.sort);
                    change_entry(&mut left.defaults, key, |grants| {
                        self.take_grants(grants, entry.maker)
                    });
                }
            }
            let mut named = left.named_roles().into_iter().filter(|(part, _)| *part == Part::Grant);
            if named.any(|(_, role)| role != def.owner && self.roles.contains(&role)) {
                self.change.notices.push(not_revoked(&self.left.object_in_words(def.on)));
            }
            if left != **def {
                self.change.writes.push(codec::put_access(&left)?);
            }
        }
        Ok(())
    }

    /// Revokes the grants to and by the roles, and those that depend on them. Owners keep theirs.
    fn take_grants(&self, grants: &mut Vec<Grant>, owner: ObjectId) {
        let is_named = |role: ObjectId| role != owner && self.roles.contains(&role);
        for grant in grants.clone() {
            if (grant.to.is_some_and(is_named) || is_named(grant.by)) && self.acts_for(grant.by) {
                // With `CASCADE` it cannot fail.
                drop(take_grant(
                    grants,
                    owner,
                    &Grant { options: Rights::default(), ..grant },
                    true,
                ));
            }
        }
    }
}
