//! The storage parameters that apply to a table. A partitioned table has no rows, so its
//! `gc_window`, `replicas` and `constraints` apply to the partitions that do not set them.

use std::collections::BTreeMap;
use std::iter::once;
use std::sync::Arc;

use crate::store::objects::Link;
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::TableDef;

fn shares_ranges(table: &TableDef) -> bool {
    table.group().is_some_and(|group| group.name.is_some())
}

impl CatalogSnapshot {
    /// The table and its ancestors, the nearest first.
    fn lineage<'a>(&'a self, table: &'a TableDef) -> impl Iterator<Item = &'a TableDef> {
        once(table).chain(self.ancestors(table).map(|ancestor| &**ancestor))
    }

    /// The tables whose parameters place a table. A member of a named shard group shares its ranges
    /// with other owners' tables, so its ancestors do not place it.
    fn placers<'a>(&'a self, table: &'a TableDef) -> impl Iterator<Item = &'a TableDef> {
        self.lineage(table).take(if shares_ranges(table) { 1 } else { usize::MAX })
    }

    /// The parameters that an ancestor sets and that do not place a table because of its group.
    pub fn ignored_placement_of(&self, table: &TableDef) -> Vec<&'static str> {
        let lacks_constraints = self.constraints_of(table).is_none()
            && self.lineage(table).any(|of| of.constraints.is_some());
        let lacks_replicas = self.replicas_of(table).is_none()
            && self.lineage(table).any(|of| of.replicas.is_some());
        let all = [("constraints", lacks_constraints), ("replicas", lacks_replicas)];
        all.into_iter().filter_map(|(name, is_ignored)| is_ignored.then_some(name)).collect()
    }

    /// The number of a table's replicas; `None` for that of the cluster.
    pub fn replicas_of(&self, table: &TableDef) -> Option<u32> {
        self.placers(table).find_map(|placer| placer.replicas)
    }

    /// The locality of a table's replicas; `None` if they may be anywhere.
    pub fn constraints_of<'a>(&'a self, table: &'a TableDef) -> Option<&'a str> {
        self.placers(table).find_map(|placer| placer.constraints.as_deref())
    }

    /// The seconds for which a table's old versions stay readable; `None` for the cluster's window.
    pub fn gc_window_of(&self, table: &TableDef) -> Option<u64> {
        self.lineage(table).find_map(|source| source.gc_window_s)
    }

    /// The tables that do not have the cluster's window, each with its own in seconds.
    pub fn tables_with_gc_windows(&self) -> Vec<(Arc<TableDef>, u64)> {
        let setting = self.linked_tables(Link::Placed).filter(|table| table.gc_window_s.is_some());
        let tables = setting.flat_map(|table| self.with_partitions(table));
        let tables = BTreeMap::from_iter(tables.map(|table| (table.id, table)));
        let with_window = |table: Arc<TableDef>| self.gc_window_of(&table).map(|s| (table, s));
        tables.into_values().filter_map(with_window).collect()
    }
}
