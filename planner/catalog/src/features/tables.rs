//! The feature that a table needs, with its columns, indexes, constraints and rules.

use super::{Needed, newest, types};
use crate::indexes::{IndexDef, IndexState, Method};
use crate::policies::PolicyDef;
use crate::tables::columns::{CheckDef, ColumnDef};
use crate::tables::rules::Rules;
use crate::tables::{ForeignKeyDef, TableDef};
use crate::triggers::TriggerDef;

#[rustfmt::skip]
pub(super) fn table(def: &TableDef) -> Needed {
    let TableDef {
        id: _, name: _, version: _, storage_id: _, columns, indexes, next_column_id: _,
        next_index_id: _, comment: _, gc_window_s: _, replicas: _, constraints: _,
        storage_since: _, checks, foreign_keys, computed, materialized: _, before: _,
        not_null_then: _, valid_then: _, fills: _, held: _, partitioning: _, partition_of: _,
        resolved: _, sharding: _, reference: _, rules: of_rows, locale: _, recorded: _, damage: _,
        places: _, expiry: _, parents: _,
    } = def;
    newest(columns.iter().chain(computed), column)
        .max(newest(indexes, index))
        .max(newest(checks, check))
        .max(newest(foreign_keys, foreign_key))
        .max(rules(of_rows))
}

#[rustfmt::skip]
pub(super) fn column(def: &ColumnDef) -> Needed {
    let ColumnDef {
        id: _, name: _, ty, nullable: _, default: _, hidden: _, domain: _, missing: _, identity: _,
        comment: _, generated: _, computed_in: _, recorded: _,
    } = def;
    types::ty(*ty)
}

pub(super) fn check(def: &CheckDef) -> Needed {
    let CheckDef { name: _, sql: _, valid: _, comment: _, no_inherit: _, is_only_inherited: _ } =
        def;
    None
}

#[rustfmt::skip]
fn index(def: &IndexDef) -> Needed {
    use IndexState::{Building, DeleteOnly, Loaded, Loading, Public, Unread, Withdrawn, WriteOnly};
    use Method::{Brin, Gin, Gist, Hnsw, IvfFlat, SpGist};
    let IndexDef {
        id: _, name: _, columns: _, unique: _, constraint: _, primary: _, comment: _, predicate: _,
        state: Building | Public | Unread | DeleteOnly | WriteOnly | Withdrawn | Loading | Loaded,
        inverted: None | Some(Gin | Gist | SpGist | Brin | Hnsw | IvfFlat),
        include: _, nulls_equal: _, deferred: _, hash: _, noted: _, replaces: _, oid_number: _,
        stale: _, exclusion: _, ordered_as: _, training: _, recorded: _, is_filled: _,
    } = def;
    None
}

#[rustfmt::skip]
fn foreign_key(def: &ForeignKeyDef) -> Needed {
    let ForeignKeyDef {
        name: _, position: _, columns: _, parent: _, parent_columns: _, on_delete: _, on_update: _,
        full: _, valid: _, deferrable: _, deferred: _, comment: _, set_on_delete: _,
    } = def;
    None
}

#[rustfmt::skip]
pub(super) fn rules(all: &Rules) -> Needed {
    let Rules {
        triggers, policies, has_row_security: _, forces_row_security: _, skips_foreign_keys: _,
    } = all;
    newest(triggers, trigger).max(newest(policies, policy))
}

#[rustfmt::skip]
fn policy(def: &PolicyDef) -> Needed {
    let PolicyDef {
        id: _, name: _, command: _, is_restrictive: _, roles: _, using: _, check: _, comment: _,
    } = def;
    None
}

#[rustfmt::skip]
fn trigger(def: &TriggerDef) -> Needed {
    let TriggerDef {
        name: _, timing: _, events: _, columns: _, is_for_each_row: _, condition: _, function: _,
        arguments: _, has_strangers_condition: _, enabled: _, constraint: _, old_table: _,
        new_table: _, comment: _, exceptions: _,
    } = def;
    None
}
