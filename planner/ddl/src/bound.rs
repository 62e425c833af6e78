//! A statement that is bound to the ids of its objects and to the rights that its role needs.

use quorate_bind::SystemTables;
use quorate_catalog::roles::On;
use quorate_catalog::store::impact::schema_changed;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId};
use quorate_proto::Timestamp;
use quorate_types::error::{SqlError, SqlResult};

use crate::rights::{Needs, Origin, Requirement};
use crate::statement::DdlOp;
use crate::subjects::Subjects;

/// A statement, or one part of it, that is ready to be applied.
#[derive(Debug, Clone)]
pub struct BoundDdl {
    /// The statement, with resolved names and texts.
    pub op: DdlOp,
    /// The role that runs it.
    pub role: ObjectId,
    /// What the statement says without an effect.
    pub warnings: Vec<SqlError>,
    origin: Origin,
    subjects: Subjects,
    requirements: Vec<Requirement>,
    /// The database that it was bound in.
    database: On,
    /// The stamp of the catalog that it was bound in.
    bound_in: (u64, u64),
}

impl BoundDdl {
    /// Binds a user's statement whose names are resolved.
    pub fn new(op: DdlOp, catalog: &CatalogSnapshot, role: ObjectId) -> Self {
        Self::with_origin(op, Origin::Written, catalog, role)
    }

    /// The same for a statement of any origin.
    pub fn with_origin(
        mut op: DdlOp,
        origin: Origin,
        catalog: &CatalogSnapshot,
        role: ObjectId,
    ) -> Self {
        let subjects = Subjects::of(op.names(), catalog);
        let requirements = Needs::of(catalog, role, |needs| needs.statement(&op, origin));
        Self {
            op,
            role,
            warnings: Vec::new(),
            origin,
            subjects,
            requirements,
            database: catalog.database(),
            bound_in: catalog.stamp(),
        }
    }

    /// The origin of one of the statement's parts.
    pub fn origin_of(&self, part: &DdlOp) -> Origin {
        if *part == self.op { self.origin } else { Origin::Derived }
    }

    /// Checks that the statement may be applied to a catalog, which may be newer than the one that
    /// it was bound in.
    ///
    /// # Errors
    /// `42501` if the role lacks a right; `40001` if a name now stands for another object.
    pub fn check(&self, catalog: &CatalogSnapshot) -> SqlResult<()> {
        let check = |need: &Requirement| need.check(catalog, self.role);
        if catalog.stamp() == self.bound_in {
            return self.requirements.iter().try_for_each(check);
        }
        // A statement on roles or databases is applied to the whole catalog, which has no home.
        let is_elsewhere = catalog.home().is_some() && catalog.database() != self.database;
        if is_elsewhere {
            return Err(schema_changed());
        }
        self.subjects.still_in(catalog)?;
        // The statement may reach more objects now, for example by `CASCADE`.
        let now = Needs::of(catalog, self.role, |needs| needs.statement(&self.op, self.origin));
        now.iter().try_for_each(check)
    }

    /// [`DdlOp::apply`] for the objects that the statement is bound to.
    ///
    /// # Errors
    /// Those of the statement; `40001` if a name now stands for another object.
    pub fn apply(
        &self,
        catalog: &CatalogSnapshot,
        system: &dyn SystemTables,
        ids: &mut dyn FnMut() -> u64,
        now: Timestamp,
    ) -> SqlResult<CatalogChange> {
        let subjects = self.subjects.still_in(catalog)?;
        let mut change = self.op.apply_to(catalog, &subjects, system, ids, now)?;
        change.notices.extend(self.warnings.iter().cloned());
        Ok(change)
    }
}
