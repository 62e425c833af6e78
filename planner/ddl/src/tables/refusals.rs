//! What a client's statement on a table or an index must not do. The changes that follow from a
//! statement, such as those of its partitions, are not checked.

use quorate_catalog::names::is_temporary;
use quorate_catalog::tables::foreign_keys::referring;
use quorate_catalog::{CatalogSnapshot, IndexDef, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use super::parameters::check_for_index;
use super::recording::Recording;
use super::{Alteration, TableOp};
use crate::bind::Build;
use crate::indexes::{IndexOp, NewIndex};
use crate::messages::no_inherit;
use crate::partitions::{indexes, inherited};
use crate::statement::DdlOp;

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message)
}

impl DdlOp {
    /// Refuses what PostgreSQL refuses, although the change could be made.
    pub(crate) fn check_allowed(&self, build: &Build<'_>) -> SqlResult<()> {
        let catalog: &CatalogSnapshot = build.catalog;
        match self {
            Self::Table(TableOp::Create { name, partition_of, options, .. }) => {
                if is_temporary(name.schema())
                    && options.recordings.contains(&Recording::Unlogged(true))
                {
                    let message = "only temporary relations may be created in temporary schemas";
                    return Err(invalid(message));
                }
                let parent = partition_of.as_ref().and_then(|of| catalog.table(&of.0));
                parent.map_or(Ok(()), |parent| inherited::check_lifetime("create", name, parent))
            }
            Self::Table(TableOp::SetOptions { table, options, .. }) => {
                options.recordings.iter().try_for_each(|one| check_recording(catalog, table, one))
            }
            Self::Table(TableOp::Alter { table: name, alterations, .. })
            | Self::Table(TableOp::AlterRelation { name, alterations, .. }) => {
                let table = catalog.table(name);
                alterations.iter().try_for_each(|alteration| match (alteration, table) {
                    (Alteration::Then(op), _) => op.check_allowed(build),
                    (Alteration::AttachIndex(index), _) if catalog.is_taken(name) => {
                        indexes::check_attached(build, name, index)
                    }
                    (_, Some(table)) => {
                        inherited::check_alteration(catalog, table, alteration)?;
                        let is_only = alterations.contains(&Alteration::Only);
                        crate::inheritance::refusals::check(catalog, table, alteration, is_only)?;
                        check_alteration(table, alteration, alterations)
                    }
                    _ => Ok(()),
                })
            }
            Self::Index(IndexOp::Create(new)) if !new.rebuilds => check_parameters(new),
            Self::Index(IndexOp::Drop { names, .. }) => indexes::check_dropped(catalog, names),
            _ => Ok(()),
        }
    }
}

fn check_parameters(new: &NewIndex) -> SqlResult<()> {
    let written = new.noted.as_ref().and_then(|sql| sql.split(' ').nth(1));
    let method = written.unwrap_or(if new.hash { "hash" } else { "btree" });
    new.parameters.0.iter().try_for_each(|(name, value)| check_for_index(method, name, value))
}

/// Checks one of the alterations of a table.
fn check_alteration(table: &TableDef, one: &Alteration, all: &[Alteration]) -> SqlResult<()> {
    let of = table.name.local();
    let is_partitioned = table.partitioning.is_some();
    let identifies = |name: &str| {
        let is_dropped = |index: &IndexDef| {
            all.iter().any(|other| match other {
                Alteration::DropConstraint { name, .. } => name == index.name.local(),
                _ => false,
            })
        };
        let id = table.column_named(name).map(|column| column.id);
        table.indexes.iter().any(|index| {
            index.recorded.is_replica_identity
                && !table.is_primary_key(index)
                && !is_dropped(index)
                && index.columns.iter().any(|part| Some(part.column) == id)
        })
    };
    Err(match one {
        Alteration::AddCheck(check, _) if is_partitioned && check.no_inherit => {
            no_inherit(&table.name)
        }
        Alteration::AddForeignKey(key, _) if is_partitioned && all.contains(&Alteration::Only) => {
            let message = format!(
                "cannot use ONLY for foreign key on partitioned table \"{of}\" referencing \
                 relation \"{}\"",
                key.parent.local()
            );
            SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
        }
        Alteration::SetNullable(name, true) if identifies(name) => {
            invalid(format!("column \"{name}\" is in index used as replica identity"))
        }
        Alteration::DropExpression(name, false)
            if table.column_named(name).is_some_and(|column| column.generated.is_none()) =>
        {
            let message =
                format!("column \"{name}\" of relation \"{of}\" is not a stored generated column");
            SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        }
        _ => return Ok(()),
    })
}

fn check_recording(
    catalog: &CatalogSnapshot,
    relation: &QualifiedName,
    recording: &Recording,
) -> SqlResult<()> {
    match (recording, catalog.index(relation)) {
        (Recording::Parameter(name, Some(value)), Some((_, index))) => {
            check_for_index(index.method(), name, value)
        }
        (Recording::ColumnParameters(..), Some(_)) => {
            let message = format!(
                "ALTER action ALTER COLUMN ... SET cannot be performed on relation \"{}\"",
                relation.local()
            );
            Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
        }
        (Recording::Unlogged(is_unlogged), _) if let Some(table) = catalog.table(relation) => {
            check_logging(catalog, table, *is_unlogged)
        }
        _ => Ok(()),
    }
}

/// `SET LOGGED` and `SET UNLOGGED` must not let a logged table reference an unlogged one.
fn check_logging(catalog: &CatalogSnapshot, table: &TableDef, is_unlogged: bool) -> SqlResult<()> {
    let differs = |other: &&std::sync::Arc<TableDef>| {
        other.id != table.id && other.recorded.is_unlogged != is_unlogged
    };
    let mut children = referring(catalog, table.id).map(|(child, _)| child);
    let mut parents = table.foreign_keys.iter().filter_map(|key| catalog.table_by_id(key.parent));
    let (other, new, old) = match is_unlogged {
        true => (children.find(differs), "unlogged", "logged"),
        false => (parents.find(differs), "logged", "unlogged"),
    };
    let Some(other) = other.filter(|_| table.recorded.is_unlogged != is_unlogged) else {
        return Ok(());
    };
    Err(invalid(format!(
        "could not change table \"{}\" to {new} because it references {old} table \"{}\"",
        table.name.local(),
        other.name.local()
    )))
}
