//! What DDL does to tables.

use quorate_proto::Timestamp;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::text::cut_name;
use quorate_types::{PgType, full_name};

use crate::change::CatalogChange;
pub use crate::change::changed;
use crate::defs::{
    ColumnDef, ColumnId, DefaultExpr, IndexColumn, IndexDef, IndexId, ObjectId, TableDef,
};
use crate::indexes::add_constraint;
use crate::kv::WriteOp;
use crate::naming::{free_name, taken};
use crate::operations::{DdlOp, NewColumn, NewKey, NewSequence};
use crate::options::TableOptions;
use crate::sequences::{self, SequenceOptions};
use crate::sharding::stored_key;
use crate::snapshot::CatalogSnapshot;
use crate::user_types::TypeKind;
use crate::{alter_table, codec, like};

/// Columns a table may have (PostgreSQL's own limit).
const COLUMNS_MAX: usize = 1600;
/// Name of the row id of tables without a primary key.
pub const HIDDEN_KEY: &str = "_rowid";

/// `CREATE TABLE`, from a time on.
pub(super) fn create_table(
    catalog: &CatalogSnapshot,
    op: &DdlOp,
    ids: &mut dyn FnMut() -> u64,
    now: Timestamp,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let DdlOp::CreateTable {
        exclusions: _,
        name,
        if_not_exists,
        columns,
        primary_key,
        uniques,
        checks,
        foreign_keys,
        options,
        likes,
        partitioning,
        partition_of,
    } = op
    else {
        return Err(SqlError::internal("no CREATE TABLE"));
    };
    let name = short_name(name);
    if catalog.is_taken(&name) {
        exists(&name, *if_not_exists, change)?;
    } else if catalog.user_type(&name).is_some() {
        let message = format!("type \"{name}\" already exists");
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message).with_hint(
            "A relation has an associated type of the same name, so you must use a \
             name that doesn't conflict with any existing type.",
        ));
    } else {
        let own = (columns.as_slice(), primary_key.as_ref(), uniques.as_slice());
        let (columns, primary_key, uniques) = like::parts(catalog, likes, own)?;
        let keys = (primary_key.as_ref(), uniques.as_slice());
        let mut table = new_table(catalog, &name, &columns, keys, ObjectId(ids()))?;
        for like in likes {
            like.complete(catalog, &mut table)?;
        }
        for column in &columns {
            if let Some(sequence) = &column.sequence {
                let id = ObjectId(ids()).unmarked();
                count_by(catalog, &mut table, &column.name, sequence, id, change)?;
            }
        }
        for check in checks {
            alter_table::add_check(&mut table, check, true)?;
        }
        for key in foreign_keys {
            table.foreign_keys.push(key.resolve(catalog, &table)?);
        }
        if let Some((parent, bound)) = partition_of.as_deref() {
            table.foreign_keys.extend(catalog.foreign_keys_like(parent, &table));
            catalog.make_partition(&mut table, parent, bound)?;
        }
        if let Some(by) = partitioning {
            by.check(&table)?;
            table.partitioning = Some((**by).clone());
        }
        options.apply(&mut table);
        options.sharding.apply(catalog, &mut table, ids)?;
        stored_key::put_in(catalog, &mut table, None);
        table.storage_since = now;
        change.tables.push(table.id);
        change.writes.push(codec::put_table(&table)?);
    }
    Ok(())
}

/// A name cut to the length names may have.
pub(super) fn short_name(name: &str) -> String {
    full_name::map_local(name, |name| cut_name(name).to_owned())
}

pub(super) fn exists(name: &str, allowed: bool, change: &mut CatalogChange) -> SqlResult<()> {
    let error = |message| SqlError::new(SqlState::DUPLICATE_TABLE, message);
    if !allowed {
        return Err(error(format!("relation \"{name}\" already exists")));
    }
    change.notices.push(error(format!("relation \"{name}\" already exists, skipping")));
    Ok(())
}

pub(super) fn table_of(catalog: &CatalogSnapshot, id: ObjectId) -> SqlResult<TableDef> {
    let table = catalog.table_by_id(id);
    table
        .map(|t| TableDef::clone(t))
        .ok_or_else(|| SqlError::new(SqlState::UNDEFINED_TABLE, "the table was dropped"))
}

pub(super) fn set_options(
    catalog: &CatalogSnapshot,
    name: &str,
    if_exists: bool,
    options: &TableOptions,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let table = match catalog.expect_table(name) {
        Ok(table) => table,
        Err(missing) if if_exists => {
            let skipped = format!("{}, skipping", missing.message);
            change.notices.push(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, skipped));
            return Ok(());
        }
        Err(missing) => return Err(missing),
    };
    let mut table = TableDef::clone(table);
    if options.apply(&mut table) {
        table.check_group_placement(catalog)?;
        change.tables.push(table.id);
        change.writes.push(codec::put_table(&table)?);
    }
    Ok(())
}

/// The definition of a table with these columns, this primary key and these unique keys.
pub fn new_table(
    catalog: &CatalogSnapshot,
    name: &str,
    columns: &[NewColumn],
    (primary_key, uniques): (Option<&NewKey>, &[NewKey]),
    id: ObjectId,
) -> SqlResult<TableDef> {
    if columns.len() > COLUMNS_MAX {
        let message = format!("tables can have at most {COLUMNS_MAX} columns");
        return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
    }
    let mut defs: Vec<ColumnDef> = Vec::with_capacity(columns.len() + 1);
    for column in columns {
        let column_name = short_name(&column.name);
        if defs.iter().any(|c| c.name == column_name) {
            return Err(SqlError::new(
                SqlState::DUPLICATE_COLUMN,
                format!("column \"{column_name}\" specified more than once"),
            ));
        }
        defs.push(column_def(catalog, column, ColumnId(defs.len() as u32 + 1))?);
    }
    let mut table = bare_table(id, name, defs);
    match primary_key {
        Some(key) => {
            add_constraint(catalog, &mut table, key, ("", "pkey"))?;
            for part in table.indexes[0].columns.clone() {
                if let Some(at) = table.position(part.column) {
                    table.columns[at].nullable = false;
                }
            }
        }
        None => add_hidden_key(catalog, &mut table),
    }
    for key in uniques {
        let columns = [&key.columns[..], &key.include].concat().join("_");
        add_constraint(catalog, &mut table, key, (&columns, "key"))?;
    }
    Ok(table)
}

/// A table that has no key yet.
pub(crate) fn bare_table(id: ObjectId, name: &str, defs: Vec<ColumnDef>) -> TableDef {
    TableDef {
        id: id.unmarked(),
        name: name.to_owned(),
        version: 1,
        storage_id: id,
        next_column_id: defs.len() as u32 + 1,
        columns: defs,
        indexes: Vec::new(),
        next_index_id: IndexId::PRIMARY.0,
        comment: None,
        gc_window_s: None,
        replicas: None,
        constraints: None,
        storage_since: Timestamp::ZERO,
        checks: Vec::new(),
        foreign_keys: Vec::new(),
        computed: Vec::new(),
        before: None,
        not_null_then: Vec::new(),
        valid_then: Vec::new(),
        held: false,
        partitioning: None,
        partition_of: None,
        materialized: None,
        fills: Vec::new(),
        resolved: true,
        sharding: None,
        reference: None,
        rules: Default::default(),
        damage: None,
    }
}

/// The definition of a column with its type looked up.
pub(super) fn column_def(
    catalog: &CatalogSnapshot,
    column: &NewColumn,
    id: ColumnId,
) -> SqlResult<ColumnDef> {
    let (ty, of) = column.ty.resolve(catalog)?;
    if matches!(ty, PgType::Unknown | PgType::Void) {
        let message = format!("column \"{}\" has pseudo-type {ty}", column.name);
        return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    let inherited =
        of.as_ref().filter(|def| def.ty().oid() == ty.oid()).and_then(|def| match &def.kind {
            TypeKind::Domain(domain) => domain.default.clone(),
            _ => None,
        });
    Ok(ColumnDef {
        nullable: column.nullable,
        default: column.default.clone().or(inherited),
        domain: of.and_then(|def| def.domain_of(ty)),
        generated: column.generated.clone(),
        ..ColumnDef::of(id, short_name(&column.name), ty)
    })
}

/// Adds the hidden row id, generated on insert, that identifies rows without a primary key.
pub(super) fn add_hidden_key(catalog: &CatalogSnapshot, table: &mut TableDef) {
    let id = ColumnId(table.next_column_id);
    table.next_column_id += 1;
    let mut name = HIDDEN_KEY.to_owned();
    while table.columns.iter().any(|c| c.name == name) {
        name.insert(0, '_');
    }
    let column = ColumnDef::of(id, name, PgType::Uuid);
    table.columns.push(ColumnDef { nullable: false, hidden: true, ..column });
    let name = free_name(catalog, table, "", "rowid");
    let index = IndexDef::of(IndexId::PRIMARY, name, vec![IndexColumn::of(id)]);
    table.indexes.insert(0, IndexDef { unique: true, ..index });
    table.next_index_id = table.next_index_id.max(IndexId::PRIMARY.0 + 1);
}

/// Creates a sequence for a column and makes the column's default call it.
pub(super) fn count_by(
    catalog: &CatalogSnapshot,
    table: &mut TableDef,
    column: &str,
    new: &NewSequence,
    id: ObjectId,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let column = short_name(column);
    let Some(at) = table.columns.iter().position(|known| known.name == column) else {
        return Err(SqlError::internal("the column of a sequence is gone"));
    };
    let name = match &new.options.name {
        Some(name) if taken(catalog, table, name) => {
            return exists(name, false, change);
        }
        Some(name) => name.clone(),
        None => free_name(catalog, table, &column, "seq"),
    };
    let options = SequenceOptions { ty: Some(table.columns[at].ty), ..new.options.clone() };
    let mut def = options.create(id, name)?;
    let column = &mut table.columns[at];
    def.owner = Some((table.id, column.id));
    column.default = Some(DefaultExpr { sql: sequences::next_value_of(&def.name) });
    (column.nullable, column.identity) = (false, new.identity);
    change.writes.push(codec::put_sequence(&def)?);
    Ok(())
}

/// `TRUNCATE … RESTART IDENTITY`
pub(super) fn restart_sequences(
    catalog: &CatalogSnapshot,
    table: ObjectId,
    change: &mut CatalogChange,
) {
    for def in sequences::owned(catalog, table, None) {
        change.writes.push(WriteOp::put(def.key(), def.beginning().encode()));
        change.sequences.push(def.id);
    }
}

pub(super) fn drop_table(
    catalog: &CatalogSnapshot,
    name: &str,
    if_exists: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let wrong = |hint: Option<&str>| {
        let message = format!("\"{name}\" is not a table");
        let error = SqlError::new(SqlState::WRONG_OBJECT_TYPE, message);
        Err(hint.into_iter().fold(error, SqlError::with_hint))
    };
    let Some(table) = catalog.table(name) else {
        if catalog.view(name).is_some() {
            return wrong(Some("Use DROP VIEW to remove a view."));
        }
        if catalog.is_taken(name) {
            return wrong(None);
        }
        return missing("table", name, if_exists, change);
    };
    if table.materialized.is_some() {
        return wrong(Some("Use DROP MATERIALIZED VIEW to remove a materialized view."));
    }
    if !change.tables.contains(&table.id) {
        remove(catalog, table, change);
    }
    Ok(())
}

/// Drops a table with the sequences of its columns.
pub(super) fn remove(catalog: &CatalogSnapshot, table: &TableDef, change: &mut CatalogChange) {
    change.tables.push(table.id);
    // The rows of a damaged table may be another's. The search for leaks frees them if not.
    change.garbage.extend(table.spans().into_iter().filter(|_| table.damage.is_none()));
    let key = table.damage.as_ref().map_or_else(|| codec::table_key(table.id), |it| it.key.clone());
    change.writes.push(WriteOp::delete(key));
    for def in sequences::owned(catalog, table.id, None) {
        sequences::forget(def, change);
    }
}

/// New storage from a time on, for a table that keeps its definition.
pub(super) fn empty(
    table: &mut TableDef,
    (storage, since): (ObjectId, Timestamp),
    change: &mut CatalogChange,
) {
    change.garbage.extend(table.spans());
    (table.storage_id, table.storage_since) = (storage, since);
}

/// The table gets new storage from a time on.
pub(super) fn truncate(
    catalog: &CatalogSnapshot,
    name: &str,
    (storage, since): (ObjectId, Timestamp),
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let mut table = TableDef::clone(catalog.expect_table(name)?);
    if table.materialized.is_some() {
        let message = format!("\"{name}\" is not a table");
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    empty(&mut table, (storage, since), change);
    changed(table, change)
}

pub(super) fn missing(
    kind: &str,
    name: &str,
    allowed: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let relations = ["table", "relation", "view", "materialized view"];
    let state = if relations.contains(&kind) {
        SqlState::UNDEFINED_TABLE
    } else {
        SqlState::UNDEFINED_OBJECT
    };
    let message = format!("{kind} \"{name}\" does not exist");
    if !allowed {
        return Err(SqlError::new(state, message));
    }
    change.notices.push(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message + ", skipping"));
    Ok(())
}
