//! Gives all tables of a shard group other buckets (rule G6).

use std::sync::Arc;

use quorate_catalog::names::is_temporary;
use quorate_catalog::sharding::Buckets;
use quorate_catalog::store::change::changed;
use quorate_catalog::{CatalogChange, CatalogSnapshot, IndexDef, ObjectId, TableDef};
use quorate_proto::Timestamp;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use super::change::table_of;
use super::{Alteration, TableOp, places, work};
use crate::messages::under_way;
use crate::statement::DdlOp;

/// An `ALTER TABLE` that changes nothing but the buckets of its table's group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketChange {
    /// The tables of the group as they were when the change began, ordered by id.
    pub members: Vec<Arc<TableDef>>,
    buckets: Buckets,
}

/// A change of buckets whose rows are being copied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketCopy {
    /// The change.
    pub change: BucketChange,
    /// The new storage of the first member. The others have the ids that follow.
    pub first_storage: u64,
    /// A time before the first row was copied.
    pub began: Timestamp,
}

fn members_of(catalog: &CatalogSnapshot, table: &Arc<TableDef>) -> Vec<Arc<TableDef>> {
    let name = table.group().and_then(|group| group.name.as_deref());
    let mut members = Vec::from_iter(table.fellows(catalog, name).chain([table]).cloned());
    members.sort_by_key(|member| member.id);
    members
}

impl BucketChange {
    /// The change that a statement makes, if it is one of these.
    pub fn of(op: &DdlOp, catalog: &CatalogSnapshot) -> Option<Self> {
        let DdlOp::Table(TableOp::Alter { table, alterations, .. }) = op else { return None };
        Self::of_alterations(catalog, table, alterations)
    }

    pub(super) fn of_alterations(
        catalog: &CatalogSnapshot,
        name: &QualifiedName,
        alterations: &[Alteration],
    ) -> Option<Self> {
        let ([Alteration::SetSharding(options)]
        | [Alteration::SetSharding(options), Alteration::Only]) = alterations
        else {
            return None;
        };
        let table = catalog.table(name)?;
        let buckets = options.buckets_alone(table.shard_key()?.ty)?;
        let members = members_of(catalog, table);
        let is_lasting = members.iter().all(|member| !is_temporary(member.name.schema()));
        (is_lasting && table.group()?.buckets != buckets).then_some(Self { members, buckets })
    }

    /// Refuses a change that could not be completed.
    ///
    /// # Errors
    /// `55006` if a member is being altered, `0A000` for binding constraints, and `22023` if
    /// tenants with different places would share a bucket.
    pub fn check(&self, catalog: &CatalogSnapshot) -> SqlResult<()> {
        for member in &self.members {
            member.check_usable()?;
            let is_building = member.indexes.iter().any(IndexDef::is_being_built);
            if is_building || member.before.is_some() || member.held {
                return Err(under_way(&member.name));
            }
            self.with_buckets(member).check_places()?;
        }
        let first = &self.members[0];
        places::check_copy(catalog, first, first)
    }

    fn with_buckets(&self, table: &TableDef) -> TableDef {
        let mut table = table.clone();
        table
            .sharding
            .iter_mut()
            .for_each(|sharding| sharding.group.buckets = self.buckets.clone());
        table
    }

    /// Checks that the group has the same members, each after so many changes.
    fn check_unchanged(&self, catalog: &CatalogSnapshot, changes: u64) -> SqlResult<()> {
        let first = self.members[0].id;
        let scope = Arc::new(catalog.clone()).around(first);
        let found = scope.table_by_id(first).map(|table| members_of(&scope, table));
        let found = found.iter().flatten().map(|table| (table.id, table.version));
        if found.eq(self.members.iter().map(|table| (table.id, table.version + changes))) {
            return Ok(());
        }
        let message = "the tables of the shard group were changed while they were copied";
        Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message))
    }

    /// Keeps the writers of all members away.
    pub(crate) fn hold(
        &self,
        catalog: &CatalogSnapshot,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        self.check_unchanged(catalog, 0)?;
        self.members.iter().try_for_each(|member| work::hold(catalog, member.id, change))
    }
}

impl BucketCopy {
    /// A definition of the member at a place, with its new storage and buckets.
    pub fn moved(&self, place: usize, member: &TableDef) -> TableDef {
        self.change.with_buckets(member).copied_to(ObjectId(self.first_storage + place as u64))
    }

    /// Gives the members their copies. Nothing but [`BucketChange::hold`] may have changed them.
    pub(crate) fn publish(
        &self,
        catalog: &CatalogSnapshot,
        now: Timestamp,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        self.change.check_unchanged(catalog, 1)?;
        for (place, member) in self.change.members.iter().enumerate() {
            let held = table_of(catalog, member.id)?;
            change.garbage.extend(held.spans());
            let moved = self.moved(place, &held);
            changed(TableDef { held: false, storage_since: now, ..moved }, change)?;
        }
        Ok(())
    }
}
