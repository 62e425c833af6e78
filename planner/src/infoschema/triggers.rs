//! Triggers in `pg_catalog` and `information_schema`, and their definitions in SQL.

use std::sync::Arc;

use quorate_catalog::TableDef;
use quorate_catalog::triggers::{Deferral, Enabled, TriggerDef, TriggerEvent, TriggerFunction};
use quorate_ddl::print::Shown;
use quorate_ddl::triggers::print::level;
use quorate_syntax::deparse::Brackets;
use quorate_types::PgType::{Bool, Byte, Bytea, Int2, Int4, Name, Oid, Text};
use quorate_types::keyenc::Datum;
use quorate_types::simple::procedure;

use super::{About, INT2_VECTOR, Relation, boolean, oid, text, vector};

/// Each trigger with its oid and its table.
pub(crate) fn all<'a>(
    tables: impl Iterator<Item = &'a Arc<TableDef>>,
) -> impl Iterator<Item = (u32, &'a TableDef, &'a TriggerDef)> {
    tables.flat_map(|table| {
        let triggers = table.rules.triggers.iter().enumerate();
        triggers.map(move |(place, def)| (trigger_oid(table, place), &**table, def))
    })
}

/// The oid of a trigger, by its place among those of its table.
pub(super) fn trigger_oid(table: &TableDef, place: usize) -> u32 {
    (1 << 30 | table.id.oid().wrapping_mul(64)).wrapping_add(u32::try_from(place).unwrap_or(0))
}

impl About<'_> {
    /// The tables and views that have triggers.
    pub(super) fn with_triggers(&self) -> Vec<Arc<TableDef>> {
        let tables = self.tables().filter(|table| !table.rules.triggers.is_empty()).cloned();
        let views = self.views().filter(|view| !view.rules.triggers.is_empty());
        tables.chain(views.map(|view| Arc::new(view.as_table()))).collect()
    }
}

pub(super) fn relation(name: &str, about: &About<'_>) -> Option<Relation> {
    (name == "pg_trigger").then(|| pg_trigger(about))
}

fn optional(value: Option<&String>) -> Datum<'static> {
    value.map_or(Datum::Null, text)
}

/// The triggers that partitions inherit, but have enabled otherwise than their parents. Each comes
/// with its oid and that of the original. The oids count down from the last one of the partition.
fn exceptions<'a>(about: &About<'a>) -> Vec<(u32, u32, &'a TableDef, &'a TriggerDef, Enabled)> {
    let mut found = Vec::new();
    for table in about.tables().filter(|table| table.partition_of.is_some()) {
        for (place, (original, _, def)) in (0..).zip(all(about.catalog.ancestors(table))) {
            let enabled = about.catalog.enabled_for(def, table);
            let id = (1 << 30 | table.id.oid().wrapping_mul(64) | 63).wrapping_sub(place);
            found
                .extend((enabled != def.enabled).then_some((id, original, &**table, def, enabled)));
        }
    }
    found
}

fn pg_trigger(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("oid", Oid),
        ("tgrelid", Oid),
        ("tgparentid", Oid),
        ("tgname", Name),
        ("tgfoid", Oid),
        ("tgtype", Int2),
        ("tgenabled", Byte),
        ("tgdeferrable", Bool),
        ("tginitdeferred", Bool),
        ("tgnargs", Int2),
        ("tgattr", INT2_VECTOR),
        ("tgargs", Bytea),
        ("tgqual", Text),
        ("tgoldtable", Name),
        ("tgnewtable", Name),
    ]);
    let relations = about.with_triggers();
    let defined = all(relations.iter()).map(|(id, table, def)| (id, 0, table, def, def.enabled));
    for (id, parent, table, def, enabled) in defined.chain(exceptions(about)) {
        let function = match &def.function {
            TriggerFunction::Routine(id) => id.oid(),
            TriggerFunction::BuiltIn(name) => {
                procedure::find(name).and_then(|bytes| procedure::oid_of(&bytes).ok()).unwrap_or(0)
            }
        };
        let events = def.events.iter().map(|event| 4_i64 << *event as u8).sum::<i64>();
        let columns = def
            .columns
            .iter()
            .filter_map(|id| table.column(*id))
            .map(|column| table.column_number(column).into());
        out.push(vec![
            oid(id),
            oid(table.id.oid()),
            oid(parent),
            text(&def.name),
            oid(function),
            Datum::Int(events + i64::from(def.is_for_each_row) + [2, 0, 64][def.timing as usize]),
            text(["O", "R", "A", "D"][enabled as usize]),
            boolean(def.constraint.is_some_and(|deferral| deferral != Deferral::NotDeferrable)),
            boolean(def.constraint == Some(Deferral::InitiallyDeferred)),
            Datum::Int(i64::try_from(def.arguments.len()).unwrap_or_default()),
            vector(columns, Int2),
            text(
                def.arguments
                    .iter()
                    .flat_map(|argument| [argument.as_str(), "\0"])
                    .collect::<String>(),
            ),
            optional(def.condition.as_ref()),
            optional(def.old_table.as_ref()),
            optional(def.new_table.as_ref()),
        ]);
    }
    out
}

/// `information_schema.triggers`
pub(super) fn information(about: &About<'_>) -> Relation {
    let mut out = Relation::new(&[
        ("trigger_catalog", Name),
        ("trigger_schema", Name),
        ("trigger_name", Name),
        ("event_manipulation", Text),
        ("event_object_catalog", Name),
        ("event_object_schema", Name),
        ("event_object_table", Name),
        ("action_order", Int4),
        ("action_condition", Text),
        ("action_statement", Text),
        ("action_orientation", Text),
        ("action_timing", Text),
        ("action_reference_old_table", Name),
        ("action_reference_new_table", Name),
        ("action_reference_old_row", Name),
        ("action_reference_new_row", Name),
        ("created", quorate_types::PgType::TimestampTz),
    ]);
    let shown = Shown { catalog: about.catalog, path: about.path, brackets: Brackets::All };
    let relations = about.with_triggers();
    for (_, table, def) in all(relations.iter()) {
        let schema = table.name.schema();
        let name = table.name.local();
        for event in def.events.iter().filter(|event| **event != TriggerEvent::Truncate) {
            let is_earlier = |other: &&TriggerDef| {
                other.name <= def.name
                    && other.events.contains(event)
                    && (other.timing, other.is_for_each_row) == (def.timing, def.is_for_each_row)
            };
            let order = i64::try_from(table.rules.triggers.iter().filter(is_earlier).count())
                .unwrap_or_default();
            out.push(vec![
                text(about.database),
                text(schema),
                text(&def.name),
                text(event.word()),
                text(about.database),
                text(schema),
                text(name),
                Datum::Int(order),
                optional(def.condition.as_ref().map(|sql| shown.expression(sql)).as_ref()),
                text(shown.trigger_action(def)),
                text(level(def)),
                text(def.timing.words()),
                optional(def.old_table.as_ref()),
                optional(def.new_table.as_ref()),
                Datum::Null,
                Datum::Null,
                Datum::Null,
            ]);
        }
    }
    out
}
