//! Creates, renames and drops schemas, and moves tables between them.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_catalog::kv::WriteOp;
use quorate_catalog::names::moved_name;
use quorate_catalog::names::reader::DropOptions;
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::routines::built_in::LARGE_OBJECTS;
use quorate_catalog::schemas::lookup::NO_PUBLIC;
use quorate_catalog::schemas::{SYSTEM_SCHEMAS, SchemaDef};
use quorate_catalog::store::change::changed;
use quorate_catalog::store::codec;
use quorate_catalog::views::ViewDef;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId, SequenceDef, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::{PUBLIC, QualifiedName, SchemaName};

use super::SchemaOp;
use crate::constraints::foreign_keys;
use crate::messages::{has_dependents, no_schema, note, note_cascade, short_name};
use crate::types::change::ColumnBasis;
use crate::{listed, sequences, tables};

fn check_new(catalog: &CatalogSnapshot, name: &str) -> SqlResult<()> {
    if catalog.has_schema(name) {
        let message = format!("schema \"{name}\" already exists");
        return Err(SqlError::new(SqlState::DUPLICATE_SCHEMA, message));
    }
    if name.starts_with("pg_") {
        let message = format!("unacceptable schema name \"{name}\"");
        return Err(SqlError::new(SqlState::RESERVED_NAME, message)
            .with_detail("The prefix \"pg_\" is reserved for system schemas."));
    }
    Ok(())
}

fn put(def: &SchemaDef, change: &mut CatalogChange) -> SqlResult<()> {
    change.writes.push(codec::put_schema(def)?);
    Ok(())
}

impl SchemaOp {
    pub(crate) fn apply(
        &self,
        catalog: &CatalogSnapshot,
        id: ObjectId,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        match self {
            Self::Create { name, if_not_exists, .. } => {
                let name = short_name(name);
                if *if_not_exists && catalog.has_schema(&name) {
                    let message = format!("schema \"{name}\" already exists, skipping");
                    change.notices.push(SqlError::new(SqlState::DUPLICATE_SCHEMA, message));
                    return Ok(());
                }
                // Only a superuser gets this far with that name.
                if name != LARGE_OBJECTS || catalog.has_schema(&name) {
                    check_new(catalog, &name)?;
                }
                if name == PUBLIC {
                    let dropped = catalog.schema(NO_PUBLIC).map(|def| codec::schema_key(def.id));
                    change.writes.extend(dropped.map(WriteOp::delete));
                    return Ok(());
                }
                put(&SchemaDef::new(id, SchemaName::new(&name)), change)
            }
            Self::Drop { names, if_exists, cascade } => {
                let names = Vec::from_iter(names.iter().map(|name| SchemaName::new(name)));
                drop(
                    catalog,
                    id,
                    &names,
                    DropOptions { if_exists: *if_exists, cascade: *cascade },
                    change,
                )
            }
            Self::Rename(name, to) => rename(catalog, name, &short_name(to), change),
            Self::Comment(name, text) => {
                if name == PUBLIC || SYSTEM_SCHEMAS.contains(&name.as_str()) {
                    return Ok(());
                }
                let def = catalog.schema(name).ok_or_else(|| no_schema(name))?;
                put(&SchemaDef { comment: text.clone(), ..SchemaDef::clone(def) }, change)
            }
        }
    }
}

/// Creates a session's temporary schema along with its first temporary object.
pub(crate) fn for_temporary(
    catalog: &CatalogSnapshot,
    object: &QualifiedName,
    id: ObjectId,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let schema = object.schema();
    match catalog.schema(schema) {
        Some(_) => Ok(()),
        None => put(&SchemaDef::new(id, SchemaName::new(schema)), change),
    }
}

/// What is in a schema, for messages.
fn contents(catalog: &CatalogSnapshot, schema: &SchemaName) -> Vec<String> {
    let ids = Vec::from_iter(catalog.ids_in(schema));
    let ids = || ids.iter().copied();
    let tables = ids().filter_map(|id| catalog.table_by_id(id)).map(|table| {
        let kind = if table.materialized.is_some() { "materialized view" } else { "table" };
        format!("{kind} {}", table.name.sql())
    });
    let views = ids().filter_map(|id| catalog.view_by_id(id)).map(|view| ("view", &view.name));
    let free = ids().filter_map(|id| catalog.sequence_by_id(id)).filter(|def| def.owner.is_none());
    let free = free.map(|def| ("sequence", &def.name));
    let types = ids().filter_map(|id| ColumnBasis::by_id(catalog, id));
    let others = views.chain(free).chain(types.map(|basis| (basis.word(), basis.name())));
    let others = others.map(|(kind, name)| format!("{kind} {}", name.sql()));
    let routines = ids().filter_map(|id| catalog.routine_by_id(id));
    let stored = schema.stored();
    let listed = catalog.listed_in(&stored).map(|def| def.described());
    listed.chain(tables).chain(others).chain(routines.map(|def| def.described(catalog))).collect()
}

/// Drops schemas. In the whole catalog they may be of any database.
pub(crate) fn drop(
    catalog: &CatalogSnapshot,
    id: ObjectId,
    schemas: &[SchemaName],
    DropOptions { if_exists, cascade }: DropOptions,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let mut all: Vec<String> = Vec::new();
    for name in schemas {
        let stored = name.stored();
        if SYSTEM_SCHEMAS.contains(&stored.as_str()) {
            let message = format!("cannot drop schema {name} because it is required by the system");
            return Err(SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message));
        }
        if !catalog.has_schema(&stored) {
            if !if_exists {
                return Err(no_schema(&name.local));
            }
            note(change, format!("schema \"{name}\" does not exist, skipping"));
            continue;
        }
        let inside = contents(catalog, name);
        if !inside.is_empty() && !cascade {
            return Err(has_dependents(&format!("schema {name}"), &inside));
        }
        all.extend(inside);
        match catalog.schema(&stored) {
            Some(def) => change.writes.push(WriteOp::delete(codec::schema_key(def.id))),
            None => put(&SchemaDef::new(id, SchemaName::new(NO_PUBLIC)), change)?,
        }
    }
    if all.is_empty() {
        return Ok(());
    }
    let told = change.notices.len();
    drop_contents(catalog, schemas, change)?;
    change.notices.truncate(told);
    note_cascade(change, &all);
    Ok(())
}

fn drop_contents(
    catalog: &CatalogSnapshot,
    schemas: &[SchemaName],
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let ids = BTreeSet::from_iter(schemas.iter().flat_map(|schema| catalog.ids_in(schema)));
    let ids = || ids.iter().copied();
    // A partition or a child goes with its parent, whatever its own schema is.
    let inside = ids().filter_map(|id| catalog.table_by_id(id));
    let dropped = inside.flat_map(|table| catalog.with_descendants(table));
    let dropped = BTreeSet::from_iter(dropped.map(|table| table.id));
    let is_dropped = |table: &&Arc<TableDef>| dropped.contains(&table.id);
    let tables = Vec::from_iter(dropped.iter().filter_map(|id| catalog.table_by_id(*id)));
    for basis in ids().filter_map(|id| ColumnBasis::by_id(catalog, id)) {
        // A collation is known by its name, which another database may use too.
        let is_beside = |name: &QualifiedName| name.database() == basis.name().database();
        let mut others =
            catalog.tables().filter(|table| !is_dropped(table) && is_beside(&table.name));
        if let Some(table) = others.find(|table| table.columns.iter().any(|c| basis.is_of(c))) {
            let word = basis.word();
            let name = basis.name().sql();
            let what = format!("table {} has a column of {word} {name}", table.name);
            let error =
                SqlError::unsupported(format_args!("dropping a {word} that other schemas use"));
            return Err(error.with_detail(what));
        }
        change.writes.push(WriteOp::delete(codec::type_key(basis.id())));
    }
    for schema in schemas {
        catalog.listed_in(&schema.stored()).for_each(|def| listed::change::remove(def, change));
    }
    let views = ids().filter(|id| catalog.view_by_id(*id).is_some());
    change.writes.extend(views.map(|id| WriteOp::delete(codec::view_key(id))));
    let routines = ids().filter_map(|id| catalog.routine_by_id(id));
    change.writes.extend(routines.map(|def| WriteOp::delete(codec::routine_key(def.id))));
    let names: Vec<QualifiedName> = tables.iter().map(|table| table.name.clone()).collect();
    foreign_keys::before_drop(catalog, &names, true, change)?;
    for table in tables {
        if !change.tables.contains(&table.id) {
            tables::change::remove(catalog, table, change);
        }
    }
    let free = ids().filter_map(|id| catalog.sequence_by_id(id)).filter(|def| def.owner.is_none());
    free.for_each(|def| sequences::change::forget(def, change));
    Ok(())
}

fn rename(
    catalog: &CatalogSnapshot,
    name: &str,
    to: &str,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let Some(def) = catalog.schema(name) else {
        return Err(match catalog.has_schema(name) {
            true => SqlError::unsupported(format_args!("renaming schema {name}")),
            false => no_schema(name),
        });
    };
    check_new(catalog, to)?;
    if to == PUBLIC {
        return Err(SqlError::unsupported("renaming a schema to public")
            .with_hint("Create the schema public, and move the objects there with SET SCHEMA."));
    }
    let is_inside = |object: &QualifiedName| object.schema() == name;
    if catalog.types().any(|def| is_inside(&def.name)) {
        return Err(SqlError::unsupported("renaming a schema that has types"));
    }
    if catalog.collations().any(|def| is_inside(&def.name)) {
        return Err(SqlError::unsupported("renaming a schema that has collations"));
    }
    if catalog.listed().any(|def| is_inside(&def.name)) {
        return Err(SqlError::unsupported(
            "renaming a schema that has operators or text search objects",
        ));
    }
    for view in catalog.views().filter(|view| is_inside(&view.name)) {
        let name = view.name.with_schema(to);
        change.writes.push(codec::put_view(&ViewDef { name, ..ViewDef::clone(view) })?);
    }
    for def in catalog.routines().filter(|def| is_inside(&def.name)) {
        let name = def.name.with_schema(to);
        change.writes.push(codec::put_routine(&RoutineDef { name, ..RoutineDef::clone(def) })?);
    }
    let moved: Vec<&SequenceDef> = catalog.sequences().filter(|def| is_inside(&def.name)).collect();
    for table in catalog.tables() {
        let mut new = TableDef::clone(table);
        if is_inside(&table.name) {
            move_table(&mut new, to);
        }
        move_sequences(&mut new, &moved, to);
        if new != **table {
            changed(new, change)?;
        }
    }
    put_moved(&moved, to, change)?;
    put(&SchemaDef { name: SchemaName::new(to), ..SchemaDef::clone(def) }, change)
}

/// Moves a table and its indexes to another schema.
fn move_table(table: &mut TableDef, schema: &str) {
    table.name = table.name.with_schema(schema);
    for index in &mut table.indexes {
        index.name = index.name.with_schema(schema);
    }
}

/// Defaults of a table name the schema that these sequences will be in.
fn move_sequences(table: &mut TableDef, sequences: &[&SequenceDef], schema: &str) {
    for def in sequences {
        sequences::change::rename_in(table, &def.name, &def.name.with_schema(schema));
    }
}

fn put_moved(
    sequences: &[&SequenceDef],
    schema: &str,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    for def in sequences {
        let name = def.name.with_schema(schema);
        change.writes.push(codec::put_sequence(&SequenceDef { name, ..SequenceDef::clone(def) })?);
    }
    Ok(())
}

/// `ALTER TABLE … SET SCHEMA`: sequences of its columns go with it.
pub(crate) fn set_schema(
    catalog: &CatalogSnapshot,
    table: &mut TableDef,
    schema: &str,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    if moved_name(catalog, &table.name, schema)? == table.name {
        return Ok(());
    }
    let owned: Vec<&SequenceDef> = sequences::change::owned(catalog, table.id, None).collect();
    let indexes = table.indexes.iter().map(|index| &index.name);
    let names = [&table.name].into_iter().chain(indexes).chain(owned.iter().map(|def| &def.name));
    let taken = |name: &&str| catalog.is_taken(&QualifiedName::new(schema, name));
    if let Some(name) = names.map(|name| name.local()).find(taken) {
        let message = format!("relation \"{name}\" already exists in schema \"{schema}\"");
        return Err(SqlError::new(SqlState::DUPLICATE_TABLE, message));
    }
    move_table(table, schema);
    move_sequences(table, &owned, schema);
    put_moved(&owned, schema, change)
}
