//! Partitioned tables and their partitions in `pg_catalog`.

use std::collections::HashMap;
use std::sync::Arc;

use quorate_catalog::built_in::{self, Row};
use quorate_catalog::expressions::quoted;
use quorate_catalog::names::public_alone;
use quorate_catalog::partitions::{Bound, Strategy};
use quorate_catalog::{ColumnDef, ColumnId, TableDef};
use quorate_ddl::bind::Build;
use quorate_ddl::partitions::key_types;
use quorate_types::PgType;

use super::System;
use super::about::About;
use super::attributes::collation_of;
use super::indexes::parent_index;
use super::relation::{Relation, row};

pub(super) fn pg_inherits(about: &About<'_>, out: &mut Relation) {
    for table in about.tables() {
        for (parent, number) in table.parents.iter().zip(1_i32..) {
            out.add(row! { inhrelid: table.id.oid(), inhparent: parent.oid(), inhseqno: number });
        }
        let Some(of) = &table.partition_of else { continue };
        out.add(row! { inhrelid: table.id.oid(), inhparent: of.parent.oid(), inhseqno: 1 });
        for index in table.shown_indexes() {
            if let Some((parent, other)) = parent_index(about, table, index) {
                let child = table.index_oid(index);
                let parent = parent.index_oid(other);
                out.add(row! { inhrelid: child, inhparent: parent, inhseqno: 1 });
            }
        }
    }
}

/// The column that a part of a partition key is; `None` for an expression.
fn key_column<'t>(table: &'t TableDef, key: &str) -> Option<&'t ColumnDef> {
    table.visible_columns().find(|column| quoted(&column.name) == key)
}

pub(super) fn pg_partitioned_table(about: &About<'_>, out: &mut Relation) {
    for table in about.tables() {
        let Some(by) = &table.partitioning else { continue };
        let is_default = |partition: &&Arc<TableDef>| {
            partition.partition_of.as_ref().is_some_and(|of| of.bound == Bound::Default)
        };
        let default = about.catalog.partitions(table.id).find(is_default);
        let method = if by.strategy == Strategy::Hash { "hash" } else { "btree" };
        let columns = Vec::from_iter(by.keys.iter().map(|key| key_column(table, key)));
        let path = public_alone();
        let types = key_types(table, &Build::stored(about.catalog, &path, &System));
        let key = |(column, ty): (&Option<&ColumnDef>, PgType)| {
            column.cloned().unwrap_or_else(|| ColumnDef::of(ColumnId(0), String::new(), ty))
        };
        let keys = Vec::from_iter(columns.iter().zip(types.unwrap_or_default()).map(key));
        let each = |value: &dyn Fn(&ColumnDef) -> u32| Vec::from_iter(keys.iter().map(value));
        let number = |column: &Option<&ColumnDef>| column.map_or(0, |of| table.column_number(of));
        let expressions = by.keys.iter().filter(|key| key_column(table, key).is_none());
        let expressions = Vec::from_iter(expressions.map(String::as_str)).join(", ");
        out.add(row! {
            partrelid: table.id.oid(),
            partstrat: by.strategy.word()[..1].to_lowercase(),
            partnatts: by.keys.len(),
            partdefid: default.map_or(0, |table| table.id.oid()),
            partattrs: Vec::from_iter(columns.iter().map(number)),
            partclass: each(&|column| {
                built_in::default_class(method, column.ty).map_or(0, Row::oid)
            }),
            partcollation: each(&collation_of),
            partexprs: Some(expressions).filter(|all| !all.is_empty()),
        });
    }
}

/// Each table that is partitioned or a partition, with all that is within it, itself first.
pub(super) fn within(about: &About<'_>, out: &mut Relation) {
    let is_part =
        |table: &&Arc<TableDef>| table.partitioning.is_some() || table.partition_of.is_some();
    for root in about.tables().filter(is_part) {
        let mut levels = HashMap::new();
        for table in about.catalog.with_partitions(root) {
            let parent = table.partition_of.as_ref().map(|of| of.parent);
            let level = parent.and_then(|id| levels.get(&id)).map_or(0, |level| level + 1);
            levels.insert(table.id, level);
            out.add(row! {
                quorate_root: root.id.oid(),
                relid: table.id.oid(),
                parentrelid: parent.map(|parent| parent.oid()),
                isleaf: table.partitioning.is_none(),
                level: level,
            });
        }
    }
}
