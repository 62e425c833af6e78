//! The changes of the catalog that no client asks for: the later phases of a statement, and
//! maintenance. A step names its objects by id, and needs no rights.

use std::sync::Arc;

use quorate_bind::SystemTables;
use quorate_catalog::databases::scopes::kept_in;
use quorate_catalog::indexes::training::Training;
use quorate_catalog::{CatalogChange, CatalogSnapshot, IndexId, KeptPlacement, ObjectId, Work};
use quorate_proto::Timestamp;
use quorate_types::error::SqlResult;

use crate::apply::{leave_altered_alone, raise_version};
use crate::renames;
use crate::tables::buckets::{BucketChange, BucketCopy};
use crate::tables::{places, work};
use crate::types::reshaping::{FieldEffect, follow_row_types};

/// A change of the catalog that the server makes on its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Begins the bulk load of a new index, or begins it again (rule I2).
    Load(Work),
    /// Gives a vector index that is being loaded the centroids that have been stored (rule V1).
    Train(ObjectId, Training),
    /// Advances a new index towards write-only (rules D1 and I2).
    Advance(Work),
    /// Completes a change whose scan of the rows has succeeded.
    Finish(Work),
    /// Reverts a pending change. A change that is already complete stays.
    TakeBack(Work),
    /// The first phase of `DROP INDEX`: readers stop using these indexes of these tables.
    Withdraw(Vec<(ObjectId, IndexId)>),
    /// Reserves a table for a transaction block that alters it. Other writers wait until the block
    /// ends.
    Hold(ObjectId),
    /// Keeps writers from a shard group, for the end of its copy into other buckets (rule G6).
    HoldGroup(BucketChange),
    /// Gives the tables of a group that is held their copies, and ends the hold.
    PublishBuckets(BucketCopy),
    /// Freezes a reference table.
    Freeze(ObjectId),
    /// Thaws a reference table.
    Thaw(ObjectId),
    /// Places new storage ahead of its first row (rule I9).
    KeepPlacements(Vec<KeptPlacement>),
    /// Deletes the kept placements of these cleared storages, and those that tables have now.
    ForgetPlacements(Vec<ObjectId>),
}

impl Step {
    /// Computes the whole effect of the step. `now` is a reading of the clock.
    pub fn apply(
        &self,
        catalog: &CatalogSnapshot,
        system: &dyn SystemTables,
        now: Timestamp,
    ) -> SqlResult<CatalogChange> {
        let mut change = self.direct_change(catalog, now)?;
        // Queries see the columns of a table that is copied only when the copy is complete.
        if let Self::Finish(work) = self
            && catalog.table_by_id(work.table()).is_some_and(|table| table.is_copied())
        {
            let seen = Arc::new(catalog.clone()).around(work.table());
            let mut finishing = self.direct_change(&seen, now)?;
            let known = finishing.writes.len();
            renames::follow(&seen, system, &mut finishing)?;
            let home = seen.home().clone().filter(|_| catalog.home().is_none());
            change.writes.extend(kept_in(&home, finishing.writes.split_off(known))?);
        }
        Ok(change)
    }

    /// The part of [`Self::apply`] that needs no binder.
    pub fn direct_change(
        &self,
        catalog: &CatalogSnapshot,
        now: Timestamp,
    ) -> SqlResult<CatalogChange> {
        let mut change = CatalogChange { version: catalog.version(), ..CatalogChange::default() };
        match self {
            Self::Load(pending) => work::load(catalog, *pending, &mut change),
            Self::Train(table, training) => work::train(catalog, *table, training, &mut change),
            Self::Advance(pending) => work::advance(catalog, *pending, &mut change),
            Self::Finish(pending) => work::finish(catalog, *pending, now, &mut change),
            Self::TakeBack(pending) => work::take_back(catalog, *pending, &mut change),
            Self::Withdraw(indexes) => work::withdraw(catalog, indexes, &mut change),
            Self::Hold(table) => work::hold(catalog, *table, &mut change),
            Self::HoldGroup(group) => group.hold(catalog, &mut change),
            Self::PublishBuckets(copy) => copy.publish(catalog, now, &mut change),
            Self::Freeze(table) => work::set_frozen(catalog, *table, true, &mut change),
            Self::Thaw(table) => work::set_frozen(catalog, *table, false, &mut change),
            Self::KeepPlacements(kept) => places::keep(catalog, kept, &mut change),
            Self::ForgetPlacements(cleared) => {
                places::forget(catalog, cleared, &mut change);
                Ok(())
            }
        }?;
        match self {
            Self::Finish(_) | Self::TakeBack(_) => {
                follow_row_types(FieldEffect::MovesFields, catalog, &mut change)?;
            }
            Self::PublishBuckets(_) => {}
            _ => leave_altered_alone(catalog, &change)?,
        }
        raise_version(catalog, &mut change);
        Ok(change)
    }
}
