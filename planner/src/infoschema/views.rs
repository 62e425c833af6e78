//! The views of users in `pg_catalog` and `information_schema`.

use quorate_catalog::ObjectId;
use quorate_catalog::triggers::TriggerEvent;
use quorate_catalog::views::ViewDef;

use super::about::About;
use super::relation::{Relation, row};

/// The views, plain and materialized ones.
pub(super) fn all(about: &About<'_>) -> impl Iterator<Item = ObjectId> {
    let stored = about.tables().filter(|table| table.materialized.is_some());
    about.views().map(|view| view.id).chain(stored.map(|table| table.id))
}

const RULE_BIT: u32 = 1 << 29;

/// The oid of the rule that a view is.
pub(crate) fn rule_oid(view: ObjectId) -> u32 {
    view.oid() | RULE_BIT
}

/// The view that may have a rule with this oid.
pub(crate) fn view_of_rule(oid: u32) -> Option<ObjectId> {
    ObjectId::of_oid(oid ^ RULE_BIT)
}

pub(super) fn pg_rewrite(about: &About<'_>, out: &mut Relation) {
    for view in all(about) {
        out.add(row! {
            oid: rule_oid(view),
            rulename: "_RETURN",
            ev_class: view.oid(),
            ev_type: '1',
            ev_enabled: 'O',
            is_instead: true,
            ev_qual: "<>",
            ev_action: "<>",
        });
    }
}

pub(super) fn pg_views(about: &About<'_>, out: &mut Relation) {
    for row in about.system_relations().into_iter().filter(|row| row.text("relkind") == "v") {
        out.add(row! {
            schemaname: about.catalog.schema_of(row),
            viewname: row.text("relname"),
            viewowner: about.owner_name(quorate_catalog::roles::FIRST),
        });
    }
    for view in about.views() {
        out.add(row! {
            schemaname: view.name.schema(),
            viewname: view.name.local(),
            viewowner: about.owner_name(view.id),
            definition: about.shown().query(&view.sql),
        });
    }
}

pub(super) fn pg_matviews(about: &About<'_>, out: &mut Relation) {
    for table in about.tables() {
        let Some(materialized) = &table.materialized else { continue };
        out.add(row! {
            schemaname: table.name.schema(),
            matviewname: table.name.local(),
            matviewowner: about.owner_name(table.id),
            hasindexes: table.shown_indexes().next().is_some(),
            ispopulated: materialized.populated,
            definition: about.shown().query(&materialized.sql),
        });
    }
}

/// For each column of an automatically updatable view, whether it is updatable. Empty for others.
pub(super) fn writable_columns(about: &About<'_>, view: &ViewDef) -> Vec<bool> {
    let base = quorate_bind::ViewBase::of(about.catalog, &view.sql, &view.reads);
    base.ok().and_then(|base| base.writable(about.catalog)).unwrap_or_default()
}

/// `information_schema.views`
pub(super) fn information(about: &About<'_>, out: &mut Relation) {
    for view in about.views() {
        let is_updatable = writable_columns(about, view).contains(&true);
        let has_trigger = |event| {
            view.rules.triggers.iter().any(|def| def.is_for_each_row && def.events.contains(&event))
        };
        out.add(row! {
            table_catalog: about.database,
            table_schema: view.name.schema(),
            table_name: view.name.local(),
            view_definition: about.shown().query(&view.sql),
            check_option: view.check_option.map_or("none", |option| option.word()).to_uppercase(),
            is_updatable: is_updatable,
            is_insertable_into: is_updatable,
            is_trigger_updatable: has_trigger(TriggerEvent::Update),
            is_trigger_deletable: has_trigger(TriggerEvent::Delete),
            is_trigger_insertable_into: has_trigger(TriggerEvent::Insert),
        });
    }
}
