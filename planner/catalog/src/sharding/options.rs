//! The storage parameters of a table in a shard group, and the other members of the group.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::group::{Buckets, ShardGroup, family};
use crate::store::objects::Link;
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::TableDef;
use crate::tables::columns::ColumnDef;
use crate::tables::options::invalid;

/// The column of the shard key.
pub const KEY: &str = "shard_key";

/// The name of the group.
pub const GROUP: &str = "shard_group";

/// The number of hashed buckets.
pub const BUCKETS: &str = "shard_buckets";

/// The bounds of ordered buckets.
pub const BOUNDS: &str = "shard_bounds";

/// Whether the table is a reference table.
pub const REFERENCE: &str = "reference";

impl TableDef {
    /// The column of the shard key.
    pub fn shard_key(&self) -> Option<&ColumnDef> {
        self.column(self.sharding.as_ref()?.key)
    }

    /// The shard group.
    pub fn group(&self) -> Option<&ShardGroup> {
        self.sharding.as_ref().map(|sharding| &sharding.group)
    }

    /// The table's parameters of this kind, as in `pg_class.reloptions`.
    pub(crate) fn shard_parameters(&self) -> Vec<String> {
        let (Some(key), Some(group)) = (self.shard_key(), self.group()) else {
            return Vec::from_iter(self.is_reference().then(|| format!("{REFERENCE}=true")));
        };
        let buckets = match &group.buckets {
            Buckets::Hash(count) => format!("{BUCKETS}={count}"),
            Buckets::Ranges { text, .. } => format!("{BOUNDS}={text}"),
        };
        let name = group.name.as_ref().map(|name| format!("{GROUP}={name}"));
        [format!("{KEY}={}", key.name)].into_iter().chain(name).chain([buckets]).collect()
    }

    /// The tables of a catalog that are in the group of this name, apart from this one.
    pub fn fellows<'c>(
        &self,
        catalog: &'c CatalogSnapshot,
        name: Option<&'c str>,
    ) -> impl Iterator<Item = &'c Arc<TableDef>> + use<'c> {
        let id = self.id;
        let tables = name.map(|_| catalog.linked_tables(Link::Sharded));
        tables.into_iter().flatten().filter(move |table| {
            table.id != id && table.group().is_some_and(|group| group.name.as_deref() == name)
        })
    }

    /// Refuses placements that contradict each other, because a group's ranges have only one.
    pub fn check_group_placement(&self, catalog: &CatalogSnapshot) -> SqlResult<()> {
        let placement = |table: &TableDef| {
            let asked = || (table.replicas, table.constraints.clone(), table.places.clone());
            table.is_placed().then(asked)
        };
        let (Some(wanted), Some(group)) = (placement(self), self.group()) else { return Ok(()) };
        let mut fellows = self.fellows(catalog, group.name.as_deref());
        let Some(other) =
            fellows.find(|table| placement(table).is_some_and(|found| found != wanted))
        else {
            return Ok(());
        };
        let name = other.name.local();
        Err(invalid(format!("table \"{name}\" sets another placement for the shard group"))
            .with_hint("Set replicas, constraints and leaders on one table of the group."))
    }
}

/// The group of a member, if a table with a shard key of this type and these buckets can join it.
pub fn joined(member: &TableDef, ty: PgType, buckets: Option<&Buckets>) -> SqlResult<ShardGroup> {
    let (Some(key), Some(group)) = (member.shard_key(), member.group()) else {
        return Err(SqlError::internal("a member of a group has no shard key"));
    };
    let name = group.name.as_deref().unwrap_or_default();
    let table = member.name.local();
    if family(key.ty) != family(ty) {
        let message = format!("a shard key of type {ty} does not fit shard group \"{name}\"");
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
            .with_detail(format!("The shard key of table \"{table}\" has type {}.", key.ty)));
    }
    if buckets.is_some_and(|buckets| *buckets != group.buckets) {
        return Err(invalid(format!("shard group \"{name}\" has other buckets"))
            .with_detail(format!("Table \"{table}\" is in that group."))
            .with_hint(format!(
                "ALTER TABLE … SET ({BUCKETS}) changes them for the whole group, if it sets \
                 nothing else and runs outside a transaction block."
            )));
    }
    Ok(group.clone())
}

/// Gives restored or copied tables their groups: those of their names in `whole`, or new ones.
///
/// # Errors
/// `22023` or `42804` if the group of a name has other buckets or another type.
pub fn rejoin(whole: &Arc<CatalogSnapshot>, tables: &mut [TableDef]) -> SqlResult<()> {
    let mut new_ids = BTreeMap::new();
    for table in tables {
        let (Some(key), Some(group)) = (table.shard_key(), table.group()) else { continue };
        let (catalog, _) = whole.beside(&table.name);
        let id = match table.fellows(&catalog, group.name.as_deref()).next() {
            Some(member) => joined(member, key.ty, Some(&group.buckets))?.id,
            None => *new_ids.entry(group.id).or_insert(table.id.0 as u32),
        };
        table.sharding.iter_mut().for_each(|sharding| sharding.group.id = id);
    }
    Ok(())
}
