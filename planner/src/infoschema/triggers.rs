//! Triggers in `pg_catalog` and `information_schema`.

use std::sync::Arc;

use quorate_catalog::built_in::{PG_PROC, Row};
use quorate_catalog::triggers::{Deferral, TriggerDef, TriggerEvent, TriggerFunction};
use quorate_catalog::{CatalogSnapshot, TableDef};
use quorate_ddl::print::Shown;
use quorate_ddl::triggers::print::level;

use super::about::About;
use super::constraints::{check_oid, trigger_constraint_oid};
use super::relation::{Relation, row};

/// Each trigger that tables define, with its oid and its table.
pub(super) fn all<'a>(
    tables: impl Iterator<Item = &'a Arc<TableDef>>,
) -> impl Iterator<Item = (u32, &'a TableDef, &'a TriggerDef)> {
    tables.flat_map(|table| {
        let triggers = table.rules.triggers.iter().enumerate();
        triggers.map(move |(place, def)| (trigger_oid(table, place), &**table, def))
    })
}

/// The oid of a trigger, by its place among those of its table.
pub(crate) fn trigger_oid(table: &TableDef, place: usize) -> u32 {
    check_oid(table.id, place)
}

/// A trigger of a table, which a partition may have inherited.
#[derive(Clone, Copy)]
pub(super) struct Trigger<'a> {
    pub oid: u32,
    /// The oid of the parent table's trigger; 0 if the table defines it.
    pub parent: u32,
    pub def: &'a TriggerDef,
    /// The table that defines it, whose columns it names.
    pub origin: &'a TableDef,
}

/// The triggers of a table. The oids of inherited ones count down from the last one of the table.
pub(super) fn of_table<'a>(catalog: &'a CatalogSnapshot, table: &'a TableDef) -> Vec<Trigger<'a>> {
    let defined = table.rules.triggers.iter().enumerate();
    let defined = defined.map(|(place, def)| Trigger {
        oid: trigger_oid(table, place),
        parent: 0,
        def,
        origin: table,
    });
    let parent = table.partition_of.as_ref().and_then(|of| catalog.table_by_id(of.parent));
    let above = parent.map(|parent| of_table(catalog, parent)).unwrap_or_default();
    let inherited = (0..).zip(above.into_iter().filter(|trigger| trigger.def.is_for_each_row));
    let inherited = inherited.map(|(place, trigger)| Trigger {
        oid: trigger_oid(table, 63).wrapping_sub(place),
        parent: trigger.oid,
        ..trigger
    });
    defined.chain(inherited).collect()
}

impl Trigger<'_> {
    /// The numbers of the columns after `UPDATE OF`, in a table that has the trigger.
    pub fn columns(&self, table: &TableDef) -> Vec<i16> {
        let named = self
            .def
            .columns
            .iter()
            .filter_map(|id| table.column_named(&self.origin.column(*id)?.name));
        named.map(|column| table.column_number(column)).collect()
    }

    pub fn function_oid(&self) -> u32 {
        match &self.def.function {
            TriggerFunction::Routine(id) => id.oid(),
            TriggerFunction::BuiltIn(name) => PG_PROC.named(name).next().map_or(0, Row::oid),
        }
    }
}

impl About<'_> {
    /// The tables and views that may have triggers.
    pub(super) fn with_triggers(&self) -> Vec<Arc<TableDef>> {
        let has_some = |table: &&Arc<TableDef>| {
            !table.rules.triggers.is_empty() || table.partition_of.is_some()
        };
        let views = self.views().filter(|view| !view.rules.triggers.is_empty());
        self.tables()
            .filter(has_some)
            .cloned()
            .chain(views.map(|view| Arc::new(view.as_table())))
            .collect()
    }
}

/// The definition of a trigger.
pub(crate) fn definition(shown: Shown<'_>, oid: u32) -> Option<String> {
    let catalog = shown.catalog;
    let views = catalog.views_with_triggers();
    catalog.tables_of_part(oid).chain(&views).find_map(|table| {
        let trigger = of_table(catalog, table).into_iter().find(|trigger| trigger.oid == oid)?;
        let named = TableDef { name: table.name.clone(), ..trigger.origin.clone() };
        Some(shown.trigger(&named, trigger.def))
    })
}

pub(super) fn pg_trigger(about: &About<'_>, out: &mut Relation) {
    for table in about.with_triggers() {
        for (place, trigger) in of_table(about.catalog, &table).iter().enumerate() {
            let def = trigger.def;
            let events = def.events.iter().map(|event| 4_i64 << *event as u8).sum::<i64>();
            let is_constraint = def.constraint.is_some() && trigger.parent == 0;
            out.add(row! {
                oid: trigger.oid,
                tgrelid: table.id.oid(),
                tgparentid: trigger.parent,
                tgname: &def.name,
                tgfoid: trigger.function_oid(),
                tgtype: events + i64::from(def.is_for_each_row) + [2, 0, 64][def.timing as usize],
                tgenabled: ["O", "R", "A", "D"][about.catalog.enabled_for(def, &table) as usize],
                tgconstraint: if is_constraint { trigger_constraint_oid(&table, place) } else { 0 },
                tgdeferrable: def.constraint.is_some_and(|when| when != Deferral::NotDeferrable),
                tginitdeferred: def.constraint == Some(Deferral::InitiallyDeferred),
                tgnargs: def.arguments.len(),
                tgattr: trigger.columns(&table),
                tgargs: String::from_iter(def.arguments.iter().flat_map(|text| [text, "\0"])),
                tgqual: def.condition.as_ref(),
                tgoldtable: def.old_table.as_ref(),
                tgnewtable: def.new_table.as_ref(),
            });
        }
    }
}

/// `information_schema.triggers`
pub(super) fn information(about: &About<'_>, out: &mut Relation) {
    for table in about.with_triggers() {
        let all = Vec::from_iter(of_table(about.catalog, &table).iter().map(|trigger| trigger.def));
        for (def, event) in
            all.iter().flat_map(|def| def.events.iter().map(move |event| (def, event)))
        {
            if *event == TriggerEvent::Truncate {
                continue;
            }
            let is_earlier = |other: &&&TriggerDef| {
                other.name <= def.name
                    && other.events.contains(event)
                    && (other.timing, other.is_for_each_row) == (def.timing, def.is_for_each_row)
            };
            out.add(row! {
                trigger_catalog: about.database,
                trigger_schema: table.name.schema(),
                trigger_name: &def.name,
                event_manipulation: event.word(),
                event_object_catalog: about.database,
                event_object_schema: table.name.schema(),
                event_object_table: table.name.local(),
                action_order: all.iter().filter(is_earlier).count(),
                action_condition: def.condition.as_ref().map(|sql| about.shown().expression(sql)),
                action_statement: about.shown().trigger_action(def),
                action_orientation: level(def),
                action_timing: def.timing.words(),
                action_reference_old_table: def.old_table.as_ref(),
                action_reference_new_table: def.new_table.as_ref(),
            });
        }
    }
}
