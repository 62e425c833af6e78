//! What a run assumes about its table. The run ends when any of it changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_planner::catalog::expressions::texts::has_call;
use quorate_planner::catalog::expressions::{parse, printed, with_settings_parts};
use quorate_planner::catalog::roles::{On, Rights, Sort};
use quorate_planner::catalog::tables::Action;
use quorate_planner::catalog::tables::expiry::Expiry;
use quorate_planner::catalog::tables::foreign_keys::referring_to_rows;
use quorate_planner::catalog::triggers::{TriggerDef, TriggerEvent, TriggerFunction};
use quorate_planner::catalog::{CatalogSnapshot, ObjectId, TableDef};
use quorate_planner::functions::time::crontab;
use quorate_planner::names::QualifiedName;
use quorate_services::timetable::{Entry, Window};

use crate::executor::expires_rows;

const SCHEDULE: &str = "@hourly";

#[derive(PartialEq, Eq)]
pub(super) struct Table {
    pub id: ObjectId,
    /// With its database.
    pub name: QualifiedName,
    /// How a statement names it. Children do not inherit the expiry.
    pub sql: String,
    pub owner: String,
    /// The expiry, whose expression is without the settings that it states.
    pub expiry: Expiry,
    /// The stated settings, as `name=value`.
    pub settings: Vec<String>,
    /// The oids of the partitions that have another expiry.
    pub excluded: Vec<u32>,
    /// A trigger or an index that would run another role's code with the owner's rights.
    pub untrusted_code: Option<String>,
}

impl Table {
    /// `None` if the table's rows do not expire now. The catalog is that of the table's database.
    pub fn of(catalog: &CatalogSnapshot, id: ObjectId) -> Option<Self> {
        let def = catalog.table_by_id(id).filter(|_| expires_rows(catalog))?;
        let mut expiry = def.expiry.as_deref().filter(|expiry| !expiry.is_paused)?.clone();
        let mut settings = Vec::new();
        if let Some((inner, stated)) =
            parse(&expiry.sql).ok().as_ref().and_then(with_settings_parts)
        {
            settings.extend(stated.into_iter().map(str::to_owned));
            expiry.sql = printed(inner);
        }
        let owner = catalog.access().owner(On::Object(id));
        let partitions = catalog.with_partitions(def).into_iter().skip(1);
        let excluded = partitions.filter(|part| part.expiry.is_some());
        let excluded = excluded.flat_map(|part| catalog.with_partitions(&part));
        Some(Self {
            id,
            name: def.name.with_database(catalog.home().as_deref()),
            sql: def.sql_without_children(),
            owner: catalog.access().name_of(owner).to_owned(),
            expiry,
            settings,
            excluded: excluded.map(|part| part.id.oid()).collect(),
            untrusted_code: untrusted_code(catalog, def, owner),
        })
    }
}

impl Entry for Table {
    fn id(&self) -> u64 {
        self.id.0
    }

    fn is_due(&self, window: Window) -> bool {
        let line = self.expiry.schedule.as_deref().unwrap_or(SCHEDULE);
        crontab::is_due(line, window.since, window.until)
    }
}

/// Whether an expression names an object whose owner lacks the rights of a role.
fn names_a_strangers(catalog: &CatalogSnapshot, sql: &str, role: ObjectId) -> bool {
    let access = catalog.access();
    let owner_of = |id: ObjectId| match catalog.listed_by_id(id) {
        Some(def) => catalog.owner_of_listed(def),
        None => access.owner(On::Object(id)),
    };
    catalog.named_in(sql).into_iter().any(|id| !access.has_rights_of(owner_of(id), role))
}

/// Whether somebody who lacks the rights of a role can create triggers on a table.
fn is_open_to_strangers(catalog: &CatalogSnapshot, table: ObjectId, role: ObjectId) -> bool {
    let access = catalog.access();
    let on = On::Object(table);
    let may_create = |id: ObjectId| {
        id == access.owner(on) || access.rights(id, on, Sort::Table).has(Rights::TRIGGER)
    };
    access.roles().any(|other| !access.has_rights_of(other.id, role) && may_create(other.id))
}

/// Whether a delete through a partition's parent computes an expression of another role.
fn has_strangers_index(catalog: &CatalogSnapshot, table: &TableDef, role: ObjectId) -> bool {
    let access = catalog.access();
    let owner = access.owner(On::Object(table.id));
    let is_apart = |parent: ObjectId| access.owner(On::Object(parent)) != owner;
    let mut texts = table.computed.iter().filter_map(|column| column.generated.as_deref());
    !access.has_rights_of(owner, role)
        && catalog.ancestors(table).any(|parent| is_apart(parent.id))
        && texts.any(|sql| names_a_strangers(catalog, sql, role))
}

/// Searches the tables that a delete can change. The privileges `TRIGGER` and `REFERENCES` must not
/// be enough to become the owner, who has not even asked for this delete.
fn untrusted_code(
    catalog: &CatalogSnapshot,
    table: &Arc<TableDef>,
    owner: ObjectId,
) -> Option<String> {
    let access = catalog.access();
    let is_trusted = |id: ObjectId| {
        catalog.routine_by_id(id).is_none_or(|routine| {
            routine.properties.is_security_definer
                || access.has_rights_of(access.owner(On::Object(id)), owner)
        })
    };
    // A condition is code itself, regardless of the owners of its functions.
    let is_strangers = |trigger: &TriggerDef, table: ObjectId| {
        let is_code = |sql: &str| has_call(sql) || names_a_strangers(catalog, sql, owner);
        trigger.condition.as_deref().is_some_and(is_code)
            && (trigger.has_strangers_condition || is_open_to_strangers(catalog, table, owner))
    };
    let is_untrusted = |trigger: &TriggerDef, table: ObjectId| {
        let fires =
            |event: &TriggerEvent| matches!(event, TriggerEvent::Delete | TriggerEvent::Update);
        let mut called = trigger.condition.iter().flat_map(|sql| catalog.named_in(sql));
        trigger.events.iter().any(fires)
            && (matches!(trigger.function, TriggerFunction::Routine(id) if !is_trusted(id))
                || !called.all(is_trusted)
                || is_strangers(trigger, table))
    };
    let mut seen = BTreeSet::new();
    let mut reached = vec![table.clone()];
    while let Some(table) = reached.pop() {
        if !seen.insert(table.id) {
            continue;
        }
        if has_strangers_index(catalog, &table, owner) {
            return Some(format!("an index on {}", table.name.dotted()));
        }
        for holder in catalog.ancestors(&table).chain([&table]) {
            let mut triggers = holder.rules.triggers.iter();
            if let Some(trigger) = triggers.find(|trigger| is_untrusted(trigger, holder.id)) {
                return Some(format!("trigger {} on {}", trigger.name, holder.name.dotted()));
            }
        }
        let acts = |action| !matches!(action, Action::NoAction | Action::Restrict);
        let keys = referring_to_rows(catalog, table.id);
        let children = keys.filter(|(_, key)| acts(key.on_delete) || acts(key.on_update));
        reached
            .extend(children.map(|(child, _)| child).chain(catalog.partitions(table.id)).cloned());
    }
    None
}
