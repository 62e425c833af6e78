//! The actions of `ALTER TABLE` that have no effect in Quorate, and are only
//! [recorded](quorate_catalog::tables::recorded).

use quorate_catalog::built_in::PG_TYPE;
use quorate_catalog::names::reader::Reader;
use quorate_catalog::tables::options::invalid;
use quorate_catalog::tables::recorded::{RecordedIndex, ReplicaIdentity};
use quorate_catalog::{IndexDef, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::options;
use super::parameters::{fits_column, fits_table, unrecognized};
use crate::messages::expect_column;
use crate::sequences;

/// The greatest statistics target.
const STATISTICS_MAX: i64 = 10_000;

/// One such action.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Recording {
    /// A storage parameter of a table or an index; without a value it is reset.
    Parameter(String, Option<String>),
    /// `SET UNLOGGED`, `SET LOGGED`
    Unlogged(bool),
    /// `REPLICA IDENTITY`, with the index that it uses.
    ReplicaIdentity(ReplicaIdentity, Option<String>),
    /// `CLUSTER ON`, `SET WITHOUT CLUSTER`
    Cluster(Option<String>),
    /// `SET STATISTICS` of a column.
    Statistics(String, Option<u16>),
    /// `SET STORAGE` of a column.
    Storage(String, char),
    /// `SET COMPRESSION` of a column.
    Compression(String, Option<char>),
    /// `SET (…)` and `RESET (…)` of a column.
    ColumnParameters(String, options::Parameters),
}

/// Gives a mark to the index of a name, and takes it from the others.
fn mark_index(
    table: &mut TableDef,
    name: Option<&str>,
    mark: impl Fn(&mut RecordedIndex) -> &mut bool,
) -> SqlResult<()> {
    if let Some(name) = name.filter(|name| table.index_named(name).is_none()) {
        let message =
            format!("index \"{name}\" for table \"{}\" does not exist", table.name.local());
        return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
    }
    for index in &mut table.indexes {
        *mark(&mut index.recorded) = Some(index.name.local()) == name;
    }
    Ok(())
}

/// Refuses an index whose keys do not identify each row.
fn check_identifies(table: &TableDef, index: &IndexDef) -> SqlResult<()> {
    let name = index.name.local();
    let places = index.written_order().into_iter();
    let columns = Vec::from_iter(places.map(|place| table.column(index.columns[place].column)));
    let unfit = [
        (!index.unique, "non-unique", SqlState::WRONG_OBJECT_TYPE),
        (index.deferred.is_some(), "non-immediate", SqlState::FEATURE_NOT_SUPPORTED),
        (
            columns.iter().any(|column| column.is_none_or(|column| column.hidden)),
            "expression",
            SqlState::FEATURE_NOT_SUPPORTED,
        ),
        (index.predicate.is_some(), "partial", SqlState::FEATURE_NOT_SUPPORTED),
    ];
    if let Some((_, kind, state)) = unfit.into_iter().find(|(applies, ..)| *applies) {
        let message = format!("cannot use {kind} index \"{name}\" as replica identity");
        return Err(SqlError::new(state, message));
    }
    let Some(column) = columns.into_iter().flatten().find(|column| column.nullable) else {
        return Ok(());
    };
    let message = format!(
        "index \"{name}\" cannot be used as replica identity because column \"{}\" is nullable",
        column.name
    );
    Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
}

impl Recording {
    /// The next action, if it is one for a whole table.
    pub(super) fn read(r: &mut Reader<'_>) -> SqlResult<Option<Self>> {
        Ok(Some(if r.take_all(&["cluster", "on"]) {
            Self::Cluster(Some(r.name()?))
        } else if r.take_all(&["set", "without", "cluster"]) {
            Self::Cluster(None)
        } else if r.take_all(&["set", "logged"]) {
            Self::Unlogged(false)
        } else if r.take_all(&["set", "unlogged"]) {
            Self::Unlogged(true)
        } else if r.take_all(&["replica", "identity"]) {
            let error = r.error();
            let identity = match r.name()?.as_str() {
                "default" => ReplicaIdentity::Default,
                "nothing" => ReplicaIdentity::Nothing,
                "full" => ReplicaIdentity::Full,
                "using" if r.take("index") => ReplicaIdentity::Index,
                _ => return Err(error),
            };
            let index = (identity == ReplicaIdentity::Index).then(|| r.name()).transpose()?;
            Self::ReplicaIdentity(identity, index)
        } else {
            return Ok(None);
        }))
    }

    /// The next action, if it is one for a column.
    pub(super) fn read_for(column: &str, r: &mut Reader<'_>) -> SqlResult<Option<Self>> {
        let column = column.to_owned();
        Ok(Some(if r.take_all(&["set", "statistics"]) {
            match sequences::syntax::number(r)? {
                target @ ..-1 => {
                    return Err(invalid(format!("statistics target {target} is too low")));
                }
                target => Self::Statistics(column, target.min(STATISTICS_MAX).try_into().ok()),
            }
        } else if r.take_all(&["set", "storage"]) {
            let letter = match r.name()?.to_lowercase().as_str() {
                "plain" => 'p',
                "external" => 'e',
                "extended" | "default" => 'x',
                "main" => 'm',
                other => return Err(invalid(format!("invalid storage type \"{other}\""))),
            };
            Self::Storage(column, letter)
        } else if r.take_all(&["set", "compression"]) {
            match r.name()?.as_str() {
                "default" => Self::Compression(column, None),
                method @ ("pglz" | "lz4") => Self::Compression(column, method.chars().next()),
                other => return Err(invalid(format!("invalid compression method \"{other}\""))),
            }
        } else if let Some(given) = options::parameters(r)? {
            Self::ColumnParameters(column, given)
        } else {
            return Ok(None);
        }))
    }

    /// Whether the action of a partitioned table is also that of its partitions.
    pub(crate) fn reaches_partitions(&self) -> bool {
        matches!(self, Self::Statistics(..) | Self::Storage(..))
    }

    /// Records the action for a table.
    pub(super) fn apply(&self, table: &mut TableDef) -> SqlResult<()> {
        match self {
            Self::Parameter(name, Some(_)) if table.partitioning.is_some() => {
                return Err(unrecognized(name));
            }
            Self::Parameter(name, Some(value)) if !fits_table(name, value) => {}
            Self::Cluster(Some(name))
                if table.index_named(name).is_some_and(|index| {
                    index.predicate.is_some() || !matches!(index.method(), "btree" | "gist")
                }) => {}
            Self::Parameter(name, value) => table.recorded.parameters.set(name, value.as_deref()),
            Self::Unlogged(is_unlogged) => table.recorded.is_unlogged = *is_unlogged,
            Self::ReplicaIdentity(identity, index) => {
                let named = index.as_deref().and_then(|name| table.index_named(name));
                named.map_or(Ok(()), |index| check_identifies(table, index))?;
                table.recorded.replica_identity = *identity;
                mark_index(table, index.as_deref(), |index| &mut index.is_replica_identity)?;
            }
            Self::Cluster(index) => {
                mark_index(table, index.as_deref(), |index| &mut index.is_clustered)?;
            }
            Self::Statistics(column, _)
            | Self::Storage(column, _)
            | Self::Compression(column, _)
            | Self::ColumnParameters(column, _) => {
                let place = expect_column(table, column)?;
                let row = PG_TYPE.get(table.columns[place].ty.oid());
                let is_plain = row.is_none_or(|row| row.text("typstorage") == "p");
                let recorded = &mut table.columns[place].recorded;
                match self {
                    Self::Storage(..) | Self::Compression(..) if is_plain => {}
                    Self::Statistics(_, target) => recorded.statistics = *target,
                    Self::Storage(_, letter) => recorded.storage = Some(*letter),
                    Self::Compression(_, letter) => recorded.compression = *letter,
                    Self::ColumnParameters(_, given) => given.iter().for_each(|(name, value)| {
                        let value = value.as_deref().filter(|value| fits_column(name, value));
                        recorded.parameters.set(name, value);
                    }),
                    _ => {}
                }
            }
        }
        Ok(())
    }
}
