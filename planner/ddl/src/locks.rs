//! The locks that a schema change needs (rule W2), found by a trial run.

use std::sync::Arc;

use quorate_bind::SystemTables;
use quorate_catalog::kv::TableMode;
use quorate_catalog::store::change::after;
use quorate_catalog::store::impact::{self, LockSet};
use quorate_catalog::store::lookups::Dependencies;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId};
use quorate_proto::Timestamp;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use crate::apply::{FIRST_UNUSED_ID, unused_ids};
use crate::bound::BoundDdl;
use crate::indexes::IndexOp;
use crate::statement::DdlOp;
use crate::tables::work::finished;
use crate::tables::{Alteration, TableOp};
use crate::views::ViewOp;

/// The result of a trial run.
#[derive(Debug, Default)]
pub struct Trial {
    /// The locks of the parts that succeeded.
    pub locks: LockSet,
    /// Whether a part reads or copies the rows of a table.
    pub has_work: bool,
    /// The error of the part that failed. Another transaction may be about to remove its cause.
    pub error: Option<SqlError>,
}

/// Whether a change only validates constraints, which writers already obey.
pub fn only_validates(op: &DdlOp) -> bool {
    let validates = |alteration: &Alteration| match alteration {
        Alteration::Validate(_) | Alteration::Only | Alteration::Descendants(_) => true,
        Alteration::Then(op) => only_validates(op),
        _ => false,
    };
    let DdlOp::Table(TableOp::Alter { alterations, .. }) = op else { return false };
    alterations.iter().all(validates)
}

/// The tables that a statement names as its subject.
fn subjects(op: &DdlOp, catalog: &CatalogSnapshot) -> Vec<ObjectId> {
    let names = match op {
        DdlOp::Table(TableOp::Alter { table: name, .. })
        | DdlOp::Table(TableOp::SetOptions { table: name, .. })
        | DdlOp::Table(TableOp::AlterRelation { name, .. })
        | DdlOp::Index(IndexOp::Rebuild { index: name, .. })
        | DdlOp::View(ViewOp::Refresh { name, .. }) => std::slice::from_ref(name),
        DdlOp::Index(IndexOp::Create(new)) => std::slice::from_ref(&new.table),
        DdlOp::Trigger(op) => std::slice::from_ref(&op.table),
        DdlOp::Policy(op) => std::slice::from_ref(&op.table),
        DdlOp::Table(TableOp::Drop { names, .. })
        | DdlOp::Index(IndexOp::Drop { names, .. })
        | DdlOp::Table(TableOp::Truncate { names, .. }) => names,
        _ => &[],
    };
    let table = |name: &QualifiedName| catalog.table(name).or_else(|| Some(catalog.index(name)?.0));
    names.iter().filter_map(table).map(|table| table.id).collect()
}

impl Trial {
    /// Tries a statement as its role.
    pub fn of(bound: &BoundDdl, catalog: &Arc<CatalogSnapshot>, system: &dyn SystemTables) -> Self {
        let op = &bound.op;
        let mut trial = Self::default();
        let (tried, dependencies) =
            Dependencies::record(catalog, || trial.run(bound, catalog, system));
        trial.add_dependencies(catalog, dependencies.objects());
        // Queries go on while a table is filled anew.
        if matches!(op, DdlOp::View(ViewOp::Refresh { .. })) {
            trial.locks.limit(TableMode::Exclusive);
        }
        trial.error = tried.err();
        // A statement that fails or changes nothing may do otherwise after another one has ended.
        if trial
            .error
            .as_ref()
            .is_none_or(|error| error.sqlstate != SqlState::INSUFFICIENT_PRIVILEGE)
        {
            let likes =
                if let DdlOp::Table(TableOp::Create { likes, .. }) = op { &likes[..] } else { &[] };
            for source in likes.iter().filter_map(|like| catalog.id_of_relation(&like.source)) {
                trial.locks.add(catalog, source, TableMode::RowShare);
            }
            for table in subjects(op, catalog) {
                trial.locks.add(catalog, table, TableMode::ShareUpdateExclusive);
            }
        }
        trial
    }

    /// Keeps the types, collations, routines and schemas among these objects from being dropped.
    pub fn add_dependencies(
        &mut self,
        catalog: &CatalogSnapshot,
        objects: impl Iterator<Item = ObjectId>,
    ) {
        let is_relation =
            |id| catalog.table_by_id(id).is_some() || catalog.view_by_id(id).is_some();
        for id in objects.filter(|id| !is_relation(*id)) {
            self.locks.add(catalog, id, TableMode::AccessShare);
        }
    }

    fn run(
        &mut self,
        bound: &BoundDdl,
        catalog: &CatalogSnapshot,
        system: &dyn SystemTables,
    ) -> SqlResult<()> {
        bound.check(catalog)?;
        let mut ids = unused_ids();
        let mut before = catalog.clone();
        for part in bound.op.parts(catalog)? {
            let origin = bound.origin_of(&part);
            let bound = BoundDdl::with_origin(part.clone(), origin, &before, bound.role);
            bound.check(&before)?;
            let change = bound.apply(&before, system, &mut ids, Timestamp::ZERO)?;
            let mut next = after(&before, &change)?;
            if let Some(work) = change.work {
                next = finished(&next, work, Timestamp::ZERO)?;
                self.add_work(&part, &before, work.table());
            }
            self.locks.add_change((&before, &next), &change);
            before = next;
        }
        // Objects that an earlier part has made need no lock.
        self.locks.0.retain(|id, _| !is_made_up(*id));
        Ok(())
    }

    fn add_work(&mut self, part: &DdlOp, catalog: &CatalogSnapshot, table: ObjectId) {
        self.has_work = true;
        if !only_validates(part) {
            self.locks.add_table(catalog, table, TableMode::ShareRowExclusive);
        }
        for key in catalog.table_by_id(table).iter().flat_map(|table| &table.foreign_keys) {
            if !key.valid {
                self.locks.add(catalog, key.parent, TableMode::RowShare);
            }
        }
    }
}

fn is_made_up(tag: ObjectId) -> bool {
    impact::is_object(tag) && tag.0 >= FIRST_UNUSED_ID
}

/// The locks on tables for one step of an index build, without the work that follows it. There are
/// none if the step will fail.
pub fn of_index_step(catalog: &CatalogSnapshot, change: SqlResult<CatalogChange>) -> LockSet {
    let mut locks = LockSet::default();
    let with_result = |change: CatalogChange| Ok((after(catalog, &change)?, change));
    if let Ok((next, change)) = change.and_then(with_result) {
        locks.add_change((catalog, &next), &change);
    }
    locks.0.retain(|_, mode| *mode >= TableMode::Share);
    locks
}
