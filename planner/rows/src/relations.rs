//! The relations that a statement uses, directly or through foreign keys. The session locks and
//! pins them before the statement runs (rules W2 and D4).

use std::collections::{BTreeMap, BTreeSet};

use quorate_bind::tree::{Effect, Modify};
use quorate_catalog::kv::TableMode;
use quorate_catalog::roles::Rights;
use quorate_catalog::roles::privileges::Need;
use quorate_catalog::tables::foreign_keys::referring_to_rows;
use quorate_catalog::tables::{Action, ForeignKeyDef};
use quorate_catalog::{CatalogSnapshot, ColumnId, ObjectId, TableDef};

/// What a statement may do to the rows of a table.
struct Writes<'a> {
    inserts: bool,
    deletes: bool,
    updates: bool,
    /// The names of the columns that it may update; `None` for all.
    columns: Option<BTreeSet<&'a str>>,
}

impl<'a> Writes<'a> {
    fn of(modify: &'a Modify, leaf: &TableDef) -> Self {
        let actions =
            || modify.actions.iter().chain(modify.conflict.iter().map(|conflict| &conflict.action));
        let has = |effect| actions().any(|action| action.effect == effect);
        let values = actions()
            .filter(|action| action.effect == Effect::Update)
            .flat_map(|action| &action.values);
        let assigned = values.filter_map(|(place, _)| modify.table.columns.get(*place));
        let generated = modify.table.columns.iter().filter(|column| column.generated.is_some());
        // A trigger may change any column, and a row may move to another partition.
        let is_plain = leaf.rules.triggers.is_empty()
            && leaf.partition_of.is_none()
            && leaf.id == modify.table.id;
        let names = assigned.chain(generated).map(|column| column.name.as_str());
        Self {
            inserts: has(Effect::Insert),
            deletes: has(Effect::Delete),
            updates: has(Effect::Update),
            columns: is_plain.then(|| names.collect()),
        }
    }

    fn updates_any(&self, table: &TableDef, key: &[ColumnId]) -> bool {
        let is_among = |names: &BTreeSet<&str>| {
            key.iter()
                .filter_map(|id| table.column(*id))
                .any(|column| names.contains(column.name.as_str()))
        };
        self.updates && self.columns.as_ref().is_none_or(is_among)
    }
}

struct Relations<'a> {
    catalog: &'a CatalogSnapshot,
    modes: BTreeMap<ObjectId, TableMode>,
    /// The tables that referential actions write.
    reached: BTreeSet<ObjectId>,
}

impl Relations<'_> {
    fn add(&mut self, id: ObjectId, mode: TableMode) {
        let known = self.modes.entry(id).or_insert(mode);
        *known = mode.max(*known);
    }

    /// Adds the tables that the foreign keys of a written table lead to. Returns those among them
    /// that are newly found to be written.
    fn follow_keys(&mut self, table: &TableDef, writes: &Writes<'_>) -> Vec<ObjectId> {
        for key in &table.foreign_keys {
            if writes.inserts || writes.updates_any(table, &key.columns) {
                self.add(key.parent, TableMode::RowShare);
            }
        }
        let mut written = Vec::new();
        let children =
            (writes.deletes || writes.updates).then(|| referring_to_rows(self.catalog, table.id));
        for (child, key) in children.into_iter().flatten() {
            let ForeignKeyDef { on_delete, on_update, parent_columns, .. } = key;
            let on_update = writes.updates_any(table, parent_columns).then_some(on_update);
            for action in writes.deletes.then_some(on_delete).into_iter().chain(on_update) {
                let only_checks = matches!(action, Action::NoAction | Action::Restrict);
                self.add(
                    child.id,
                    if only_checks { TableMode::RowShare } else { TableMode::RowExclusive },
                );
                if !only_checks && self.reached.insert(child.id) {
                    written.push(child.id);
                }
            }
        }
        written
    }
}

/// The relations of a statement with these needs and commands, by id.
pub fn relations_of<'a>(
    catalog: &CatalogSnapshot,
    needs: &[Need],
    commands: impl Iterator<Item = &'a Modify>,
) -> Vec<(ObjectId, TableMode)> {
    let mut all = Relations { catalog, modes: BTreeMap::new(), reached: BTreeSet::new() };
    for Need { relation, rights, .. } in needs {
        if catalog.table_by_id(*relation).is_some() || catalog.view_by_id(*relation).is_some() {
            let locks_rows = rights.has(Rights::UPDATE);
            all.add(
                *relation,
                if locks_rows { TableMode::RowShare } else { TableMode::AccessShare },
            );
        }
    }
    let mut left = Vec::new();
    for modify in commands {
        all.add(modify.table.id, TableMode::RowExclusive);
        for leaf in &modify.leaves {
            if !leaf.def.parents.is_empty() {
                all.add(leaf.def.id, TableMode::RowExclusive);
            }
            left.extend(all.follow_keys(&leaf.def, &Writes::of(modify, &leaf.def)));
        }
    }
    let anything = Writes { inserts: false, deletes: true, updates: true, columns: None };
    while let Some(id) = left.pop() {
        left.extend(
            catalog.table_by_id(id).into_iter().flat_map(|table| all.follow_keys(table, &anything)),
        );
    }
    all.modes.into_iter().collect()
}
