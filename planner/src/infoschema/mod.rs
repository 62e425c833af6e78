//! `pg_catalog` and `information_schema`. A table has PostgreSQL's columns (`layout`). Its rows
//! are the built-in ones (`built_in`), and those that a function of `SOURCES` makes of the
//! definitions. Some views are queries (`queries`), and the session fills the `LIVE` ones.

mod about;
pub(crate) mod attributes;
mod built_in;
mod classes;
pub(crate) mod comments;
pub(crate) mod constraints;
mod databases;
mod depend;
mod extensions;
mod indexes;
mod keys;
mod layout;
mod listed;
pub(crate) mod lookup;
mod partitions;
mod policies;
mod privileges;
pub(crate) mod publications;
mod queries;
mod relation;
mod roles;
pub(crate) mod routines;
mod shared_depend;
mod standard;
pub(crate) mod triggers;
mod types;
pub(crate) mod views;

pub use publications::sent_columns;
pub use types::type_oid;

use std::sync::Arc;

use quorate_bind::tree::{SystemRows, SystemTable};
use quorate_bind::{Context, SystemTables};
use quorate_catalog::CatalogSnapshot;
use quorate_catalog::names::Path;
use quorate_catalog::names::objects::Objects;
use quorate_catalog::schemas::{INFORMATION_SCHEMA, PG_CATALOG};
use quorate_catalog::store::lookups;
use quorate_commands::reports;
use quorate_ddl::print::{Shown, Subject};
use quorate_syntax::deparse::Brackets;
use quorate_types::error::SqlResult;
use quorate_types::relations::Names;
use quorate_types::{Element, PgType};

use self::about::About;
use self::keys::Key;
use self::layout::Layout;
use self::relation::Relation;

/// Adds the rows that a table has for the definitions.
type Fill = fn(&About<'_>, &mut Relation);

/// Where the rows of a table come from.
struct Source {
    name: &'static str,
    fill: Fill,
    /// The columns by which rows are found without making all.
    keys: &'static [(&'static str, Key)],
    /// The usual number of rows for each relation.
    rows_each: f64,
}

const fn whole(name: &'static str, fill: Fill) -> Source {
    Source { name, fill, keys: &[], rows_each: 1.0 }
}

const fn keyed(
    name: &'static str,
    fill: Fill,
    rows_each: f64,
    keys: &'static [(&'static str, Key)],
) -> Source {
    Source { name, fill, keys, rows_each }
}

const BY_OID: &[(&str, Key)] = &[("oid", Key::Oid)];
const BY_TABLE_NAME: &[(&str, Key)] = &[("table_name", Key::Name), ("table_schema", Key::Schema)];

/// No name occurs in both schemas. A table that is not listed has only its built-in rows, if any.
const SOURCES: &[Source] = &[
    keyed(
        "pg_class",
        classes::pg_class,
        2.0,
        &[("oid", Key::Oid), ("relname", Key::Name), ("relnamespace", Key::Schema)],
    ),
    keyed("pg_attribute", attributes::pg_attribute, 9.0, &[("attrelid", Key::Oid)]),
    keyed("pg_attrdef", attributes::pg_attrdef, 1.0, &[("adrelid", Key::Oid)]),
    keyed("pg_index", indexes::pg_index, 1.5, &[("indrelid", Key::Oid), ("indexrelid", Key::Oid)]),
    keyed(
        "pg_constraint",
        constraints::pg_constraint,
        1.5,
        &[
            ("conrelid", Key::Oid),
            ("oid", Key::Oid),
            ("confrelid", Key::Parent),
            ("connamespace", Key::Schema),
        ],
    ),
    keyed("pg_trigger", triggers::pg_trigger, 0.5, &[("tgrelid", Key::Oid), ("oid", Key::Oid)]),
    keyed("pg_description", comments::pg_description, 0.5, &[("objoid", Key::Oid)]),
    keyed(
        "pg_inherits",
        partitions::pg_inherits,
        0.5,
        &[("inhrelid", Key::Oid), ("inhparent", Key::Parent)],
    ),
    keyed(
        "pg_partitioned_table",
        partitions::pg_partitioned_table,
        0.1,
        &[("partrelid", Key::Oid)],
    ),
    keyed("pg_sequence", classes::pg_sequence, 0.5, &[("seqrelid", Key::Oid)]),
    keyed(
        "pg_tables",
        classes::pg_tables,
        1.0,
        &[("tablename", Key::Name), ("schemaname", Key::Schema)],
    ),
    keyed(
        "pg_indexes",
        indexes::pg_indexes,
        1.5,
        &[("tablename", Key::Name), ("indexname", Key::Name), ("schemaname", Key::Schema)],
    ),
    keyed(
        "pg_type",
        types::pg_type,
        2.0,
        &[("oid", Key::Type), ("typname", Key::Name), ("typrelid", Key::Oid)],
    ),
    keyed("pg_proc", routines::pg_proc, 0.5, &[("oid", Key::Oid), ("proname", Key::Name)]),
    keyed(
        "pg_namespace",
        databases::pg_namespace,
        1.0,
        &[("oid", Key::Oid), ("nspname", Key::SchemaName)],
    ),
    keyed("pg_opclass", |_, _| {}, 0.0, BY_OID),
    keyed("pg_operator", listed::pg_operator, 0.0, BY_OID),
    keyed("tables", standard::tables, 1.0, BY_TABLE_NAME),
    keyed("columns", standard::columns, 6.0, BY_TABLE_NAME),
    keyed("table_constraints", standard::table_constraints, 3.0, BY_TABLE_NAME),
    keyed("key_column_usage", standard::key_column_usage, 1.5, BY_TABLE_NAME),
    whole("pg_aggregate", routines::pg_aggregate),
    whole("pg_auth_members", roles::pg_auth_members),
    whole("pg_authid", roles::pg_roles),
    whole("pg_available_extensions", extensions::pg_available_extensions),
    whole("pg_cast", listed::pg_cast),
    whole("pg_collation", databases::pg_collation),
    whole("pg_database", databases::pg_database),
    whole("pg_db_role_setting", roles::pg_db_role_setting),
    whole("pg_default_acl", roles::pg_default_acl),
    whole("pg_depend", depend::pg_depend),
    whole("pg_enum", types::pg_enum),
    whole("pg_extension", extensions::pg_extension),
    whole("pg_get_keywords", databases::pg_get_keywords),
    whole("pg_matviews", views::pg_matviews),
    whole("pg_policies", policies::pg_policies),
    whole("pg_policy", policies::pg_policy),
    whole("pg_publication", publications::pg_publication),
    whole("pg_publication_namespace", publications::pg_publication_namespace),
    whole("pg_publication_rel", publications::pg_publication_rel),
    whole("pg_publication_tables", publications::pg_publication_tables),
    whole("pg_range", types::pg_range),
    whole("pg_rewrite", views::pg_rewrite),
    whole("pg_roles", roles::pg_roles),
    whole("pg_shadow", roles::pg_user),
    whole("pg_shdepend", shared_depend::pg_shdepend),
    whole("pg_shdescription", comments::pg_shdescription),
    whole("pg_statio_all_tables", classes::uncounted),
    whole("pg_statio_user_tables", classes::uncounted),
    whole("pg_event_trigger", listed::pg_event_trigger),
    whole("pg_ts_config", listed::pg_ts_config),
    whole("pg_ts_config_map", listed::pg_ts_config_map),
    whole("pg_ts_dict", listed::pg_ts_dict),
    whole("pg_user", roles::pg_user),
    whole("pg_views", views::pg_views),
    whole("quorate_partitions", partitions::within),
    whole("quorate_privileges", privileges::privileges),
    whole("attributes", standard::attributes),
    whole("check_constraints", standard::check_constraints),
    whole("constraint_column_usage", standard::constraint_column_usage),
    whole("domains", standard::domains),
    whole("parameters", standard::parameters),
    whole("referential_constraints", standard::referential_constraints),
    whole("routines", standard::routines),
    whole("sequences", standard::sequences),
    whole("triggers", triggers::information),
    whole("views", views::information),
];

/// The tables whose rows the session supplies.
const LIVE: [&str; 23] = [
    "pg_cursors",
    "pg_locks",
    "pg_prepared_statements",
    "pg_prepared_xacts",
    "pg_replication_slots",
    "pg_settings",
    "pg_shard_advice",
    "pg_stat_activity",
    "pg_stat_all_indexes",
    "pg_stat_all_tables",
    "pg_stat_database",
    "pg_stat_progress_copy",
    "pg_stat_progress_create_index",
    "pg_stat_replication",
    "pg_stat_statements",
    "pg_stat_subscription",
    "pg_stat_subscription_stats",
    "pg_stat_user_indexes",
    "pg_stat_user_tables",
    "pg_stats",
    "pg_subscription",
    "pg_subscription_rel",
    "pg_timezone_names",
];

/// An array of texts as a value.
pub(crate) fn texts(
    items: impl IntoIterator<Item = String>,
) -> quorate_types::keyenc::Datum<'static> {
    relation::Value::from(Vec::from_iter(items)).into_datum(PgType::Array(Element::Text))
}

/// What prints definitions for a session.
pub(crate) fn shown<'a>(catalog: &'a Arc<CatalogSnapshot>, path: &'a [String]) -> Shown<'a> {
    Shown { catalog, system: &System, path, brackets: Brackets::All, subject: Subject::None }
}

/// What gives objects their names in a session.
pub fn names_of(catalog: &Arc<CatalogSnapshot>, path: &Path) -> Names {
    let catalog = Arc::clone(catalog);
    let path = Arc::clone(path);
    Arc::new(move |kind, oid| Objects { catalog: &catalog, path: &path }.name(kind, oid))
}

/// The system tables, for the binder.
pub struct System;

impl SystemTables for System {
    fn table(
        &self,
        schema: &str,
        name: &str,
        context: &Context<'_>,
    ) -> SqlResult<Option<Arc<SystemTable>>> {
        let live = |columns: &[(&str, PgType)]| {
            let columns = columns.iter().map(|(name, ty)| ((*name).to_owned(), *ty)).collect();
            SystemTable { name: name.to_owned(), columns, rows: SystemRows::Live }
        };
        let table = match schema {
            PG_CATALOG if let Some(columns) = reports::columns_of_table(name) => {
                Some(live(columns))
            }
            PG_CATALOG | INFORMATION_SCHEMA => {
                Layout::of(schema, name).map(|layout| match LIVE.contains(&name) {
                    true => live(&layout.columns),
                    false => {
                        keys::table(layout, SOURCES.iter().find(|of| of.name == name), context)
                    }
                })
            }
            _ => None,
        };
        if table.is_some() {
            lookups::depend_on_all();
        }
        Ok(table.map(Arc::new))
    }

    fn view(&self, schema: &str, name: &str) -> Option<String> {
        queries::query(schema, name)
    }
}
