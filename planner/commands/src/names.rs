//! Resolves the names that a command has as they were written.

use std::sync::Arc;

use quorate_catalog::names::Names;
use quorate_ddl::indexes::reindex::Reindex;
use quorate_types::error::SqlResult;
use quorate_types::names::QualifiedName;

use crate::cluster::{Checked, ClusterCommand};
use crate::copy::Of;
use crate::kind::StatementKind;
use crate::split::SplitTarget;

impl SplitTarget {
    fn name_mut(&mut self) -> &mut QualifiedName {
        let (Self::Table(name) | Self::Index(name)) = self;
        name
    }
}

impl StatementKind {
    /// The existing relations that a command other than a schema change names.
    fn relations(&mut self) -> Vec<&mut QualifiedName> {
        match self {
            Self::Copy(copy) => match &mut Arc::make_mut(copy).of {
                Of::Table(name, _) => vec![name],
                Of::Query(_) => Vec::new(),
            },
            Self::LockTable(lock) => lock.tables.iter_mut().collect(),
            Self::Maintenance(maintenance) => maintenance.tables.iter_mut().collect(),
            Self::CreateStatistics(name, None)
            | Self::Reindex(Reindex::Index(name) | Reindex::Table(name))
            | Self::Cluster(
                ClusterCommand::Check(Checked::Table(name))
                | ClusterCommand::ShowLeader(name, _)
                | ClusterCommand::SplitInto(name, _)
                | ClusterCommand::Isolate { table: name, .. },
            ) => vec![name],
            Self::SplitAt(target, _)
            | Self::UnsplitAt(target, _)
            | Self::Cluster(
                ClusterCommand::ShowRanges(Some(target)) | ClusterCommand::Rebalance(Some(target)),
            ) => vec![target.name_mut()],
            _ => Vec::new(),
        }
    }

    /// Whether [`Self::resolve_names`] has anything to resolve.
    pub fn has_names(&mut self) -> bool {
        matches!(self, Self::Ddl(_) | Self::CreateStatistics(..)) || !self.relations().is_empty()
    }

    /// Resolves the written names. A query's names are resolved when it is bound.
    ///
    /// # Errors
    /// `3F000` for a schema that does not exist; the errors of a type's name.
    pub fn resolve_names(&mut self, names: Names<'_>) -> SqlResult<()> {
        match self {
            Self::Ddl(op) => op.resolve_names(names),
            Self::CreateStatistics(table, Some(name)) => {
                *table = names.resolve(table)?;
                names.created(name).map(|new| *name = new)
            }
            _ => self
                .relations()
                .into_iter()
                .try_for_each(|name| names.resolve(name).map(|found| *name = found)),
        }
    }
}
