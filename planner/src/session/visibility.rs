//! Whether the search path finds an object that is no relation, type or routine.

use quorate_bind::Context;
use quorate_catalog::schemas::PG_CATALOG;
use quorate_types::keyenc::Datum;

use super::{SessionValues, oid_of};
use crate::infoschema::System;
use crate::infoschema::lookup::Entry;

/// The tables whose objects hide those of the same name in later schemas.
const BY_NAME_ALONE: [&str; 3] = ["pg_collation", "pg_ts_config", "pg_ts_dict"];

fn is_visible(context: &Context<'_>, table: &str, oid: u32) -> Option<bool> {
    let place = |entry: &Entry| {
        let schema = Entry::of(context, "pg_namespace", entry.number("namespace"))?;
        let listed = context.path.iter().position(|listed| listed == schema.text("nspname"));
        listed.map(|place| place + 1).or((schema.text("nspname") == PG_CATALOG).then_some(0))
    };
    let entry = Entry::of(context, table, oid)?;
    let Some(found) = place(&entry) else { return Some(false) };
    if found == 0 || !BY_NAME_ALONE.contains(&table) {
        return Some(true);
    }
    let name = Datum::from(entry.text("name").to_owned());
    let namesakes = Entry::all(context, table, entry.column("name")?, &name);
    Some(namesakes.iter().filter_map(place).all(|other| other >= found))
}

/// NULL if the table has no object with the oid.
pub(super) fn call(session: &SessionValues, table: &str, oid: &Datum<'_>) -> Datum<'static> {
    let (catalog, path) = session.names();
    let context = Context { catalog, path, database: &session.database, system: &System };
    oid_of(oid).and_then(|oid| is_visible(&context, table, oid)).map_or(Datum::Null, Datum::Bool)
}
