//! What can be done with a relation, an index or an access method.

use quorate_bind::ViewBase;
use quorate_catalog::built_in::PG_AM;
use quorate_catalog::triggers::TriggerEvent;
use quorate_catalog::{CatalogSnapshot, ObjectId};
use quorate_ddl::indexes::shape::Shape;
use quorate_types::keyenc::Datum;

use super::{SessionValues, oid, oid_of, text_of};

/// Each property with the access methods that have it in PostgreSQL.
type Properties = &'static [(&'static str, &'static str)];

const OF_METHODS: Properties = &[
    ("can_order", "btree"),
    ("can_unique", "btree"),
    ("can_multi_col", "btree gist gin brin bloom"),
    ("can_exclude", "btree hash gist spgist"),
    ("can_include", "btree gist spgist"),
];

const OF_INDEXES: Properties = &[
    ("clusterable", "btree gist"),
    ("index_scan", "btree hash gist spgist hnsw ivfflat"),
    ("bitmap_scan", "btree hash gist gin spgist brin bloom"),
    ("backward_scan", "btree hash"),
];

const OF_COLUMNS: Properties = &[
    ("orderable", "btree"),
    ("distance_orderable", "hnsw ivfflat"),
    ("returnable", "btree"),
    ("search_array", "btree"),
    ("search_nulls", "btree gist spgist brin"),
];

/// The bits of `pg_relation_is_updatable`.
const UPDATE: i64 = 4;
const INSERT: i64 = 8;
const DELETE: i64 = 16;

fn has(properties: Properties, property: &str, method: &str) -> Option<bool> {
    let (_, methods) = properties.iter().find(|(name, _)| *name == property)?;
    Some(methods.split(' ').any(|known| known == method))
}

fn of_column(catalog: &CatalogSnapshot, oid: u32, number: u32, property: &str) -> Option<bool> {
    let (table, index) = catalog.index_by_oid(oid)?;
    let Shape { keys, include, .. } = Shape::of(table, index);
    let place = number.checked_sub(1)?;
    let Some(key) = keys.get(place as usize) else {
        let is_included = (place as usize) < keys.len() + include.len();
        let is_known = is_included && !property.starts_with("search");
        return has(OF_COLUMNS, property, "")
            .filter(|_| is_known)
            .map(|_| property == "returnable");
    };
    let is_ordered = index.method() == "btree";
    let descending = key.options.descending;
    let nulls_first = key.options.nulls_first.unwrap_or(descending);
    match property {
        "asc" | "desc" => Some(is_ordered && descending == (property == "desc")),
        "nulls_first" | "nulls_last" => {
            Some(is_ordered && nulls_first == (property == "nulls_first"))
        }
        _ => has(OF_COLUMNS, property, index.method()),
    }
}

/// The statements that can write to a relation, or to one of its columns.
fn writes(catalog: &CatalogSnapshot, id: ObjectId, column: Option<u32>, by_triggers: bool) -> i64 {
    let Some(view) = catalog.view_by_id(id) else {
        let is_table = catalog.table_by_id(id).is_some_and(|table| table.materialized.is_none());
        return if is_table { UPDATE | INSERT | DELETE } else { 0 };
    };
    let base = ViewBase::of(catalog, &view.sql, &view.reads).ok();
    let writable = base.and_then(|base| base.writable(catalog));
    let is_wanted = |(number, is_writable): (u32, &bool)| {
        *is_writable && column.is_none_or(|column| column == number)
    };
    let automatic = writable.map_or(0, |columns| match (1..).zip(&columns).any(is_wanted) {
        true => UPDATE | INSERT | DELETE,
        false => DELETE,
    });
    let triggers = view.rules.triggers.iter().filter(|def| by_triggers && def.is_for_each_row);
    triggers.flat_map(|def| &def.events).fold(automatic, |all, event| match event {
        TriggerEvent::Update => all | UPDATE,
        TriggerEvent::Insert => all | INSERT,
        _ => all | DELETE,
    })
}

pub(super) fn call(session: &SessionValues, name: &str, args: &[Datum<'_>]) -> Datum<'static> {
    let catalog = session.names().0;
    let object = oid_of(&args[0]).unwrap_or(0);
    let id = ObjectId::of_oid(object);
    let number = args.get(1).and_then(oid_of).unwrap_or(0);
    let by_triggers = args.last() == Some(&Datum::Bool(true));
    let property = args.last().map_or("", text_of).to_lowercase();
    let answer = match name {
        "pg_partition_root" => {
            let table = id.and_then(|id| catalog.table_by_id(id));
            let root = std::iter::successors(table, |table| {
                catalog.table_by_id(table.partition_of.as_ref()?.parent)
            });
            return oid(root
                .last()
                .filter(|root| root.partitioning.is_some())
                .map(|of| of.id.oid()));
        }
        "pg_relation_is_updatable" => {
            return Datum::Int(id.map_or(0, |id| writes(catalog, id, None, by_triggers)));
        }
        "pg_column_is_updatable" => Some(id.filter(|_| number > 0).is_some_and(|id| {
            writes(catalog, id, Some(number), by_triggers) & (UPDATE | DELETE) == UPDATE | DELETE
        })),
        "pg_indexam_has_property" => {
            let method = PG_AM.get(object).filter(|row| row.text("amtype") == "i");
            method.and_then(|row| has(OF_METHODS, &property, row.text("amname")))
        }
        "pg_index_has_property" => {
            let index = catalog.index_by_oid(object);
            index.and_then(|(_, index)| has(OF_INDEXES, &property, index.method()))
        }
        _ => of_column(catalog, object, number, &property),
    };
    answer.map_or(Datum::Null, Datum::Bool)
}
