//! What one transaction on the catalog does, and the inputs from which its effect is computed.

use std::sync::Arc;

use quorate_planner::catalog::databases::DatabaseName;
use quorate_planner::catalog::databases::scopes::kept_in;
use quorate_planner::catalog::roles::FIRST;
use quorate_planner::catalog::{CatalogChange, CatalogSnapshot, Link, ObjectId};
use quorate_planner::ddl::grants::change::settle;
use quorate_planner::ddl::{BoundDdl, DdlOp, Step};
use quorate_planner::error::SqlError;
use quorate_planner::infoschema::System;
use quorate_proto::Timestamp;

use super::upgrade::first_level;

/// A change of the catalog.
#[derive(Debug, Clone)]
pub(super) enum Operation {
    /// A client's statement.
    Statement {
        bound: Box<BoundDdl>,
        /// The database in which it resolves its names; `None` for the whole catalog.
        home: Option<DatabaseName>,
    },
    /// A step that the server takes.
    Step(Step),
}

/// What an operation depends on besides the catalog.
#[derive(Debug, Clone, Copy)]
pub(super) struct Inputs {
    /// The first id for new objects.
    pub first_id: u64,
    pub now: Timestamp,
    /// The cluster's format.
    pub format: u32,
}

impl Operation {
    pub fn statement(bound: BoundDdl, home: Option<&DatabaseName>) -> Self {
        let home = home.filter(|_| !bound.op.is_of_all()).cloned();
        Self::Statement { bound: Box::new(bound), home }
    }

    /// Checks that a statement may be applied to a catalog.
    pub fn check(&self, catalog: &CatalogSnapshot) -> Result<(), SqlError> {
        if let Self::Statement { bound, .. } = self { bound.check(catalog) } else { Ok(()) }
    }

    /// The statement, if this is one.
    pub fn op(&self) -> Option<&DdlOp> {
        if let Self::Statement { bound, .. } = self { Some(&bound.op) } else { None }
    }

    /// The role that owns new objects.
    pub fn role(&self) -> ObjectId {
        if let Self::Statement { bound, .. } = self { bound.role } else { FIRST }
    }

    /// The part of the whole catalog that the operation is applied to.
    pub fn scope(&self, whole: &Arc<CatalogSnapshot>) -> Arc<CatalogSnapshot> {
        match self {
            Self::Statement { home: Some(home), .. } => whole.of(home),
            _ => whole.clone(),
        }
    }

    /// Whether a change of this operation concerns only temporary objects.
    pub fn is_temporary(&self, change: &CatalogChange, catalog: &CatalogSnapshot) -> bool {
        change.is_temporary(self.op().is_some_and(|op| op.temporary().is_some()), catalog)
    }

    /// The effect on the catalog of [`Self::scope`] in its stored form, and the number of ids that
    /// it takes.
    pub fn apply(
        &self,
        catalog: &CatalogSnapshot,
        inputs: Inputs,
    ) -> Result<(CatalogChange, u64), SqlError> {
        let mut used = 0;
        let mut ids = || {
            used += 1;
            inputs.first_id + used - 1
        };
        let (mut change, owner) = match self {
            Self::Statement { bound, .. } => {
                let BoundDdl { op, role, .. } = &**bound;
                (bound.apply(catalog, &System, &mut ids, inputs.now)?, op.maker(catalog, *role)?)
            }
            Self::Step(step) => (step.apply(catalog, &System, inputs.now)?, FIRST),
        };
        settle(catalog, owner, &mut change)?;
        if catalog.linked(Link::Placed).next().is_some() {
            change.keep_placements(catalog)?;
        }
        change.writes = kept_in(catalog.home(), change.writes)?;
        change.record_format(inputs.format)?;
        if !change.writes.is_empty() {
            change.writes.extend(first_level(catalog, inputs.format));
        }
        Ok((change, used))
    }
}
