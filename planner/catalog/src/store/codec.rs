//! The rows of the system keyspace that keep the catalog.
//!
//! One row per schema, table, view, user-defined type, sequence, routine, listed object and role,
//! under its id: a format byte and the definition as JSON. Each object's privileges have a row in
//! the same format, and so has the placement of storage without a table.
//! One more row holds the catalog version. Every DDL statement writes it, so that two conflict.
//! Another holds the level to which the migration has lifted the rows.

use std::sync::Arc;

use bytes::Bytes;
use quorate_txn::keys::{self, SystemClass};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::kept_placement::KeptPlacement;
use super::objects::Object;
use super::snapshot::CatalogSnapshot;
use super::type_rows::TypeRow;
use crate::collations::CollationDef;
use crate::ids::ObjectId;
use crate::kv::{Span, WriteOp};
use crate::listed::ListedDef;
use crate::references::Referrer;
use crate::roles::{AccessDef, FIRST, On, RoleDef, SystemSettings};
use crate::routines::RoutineDef;
use crate::schemas::SchemaDef;
use crate::sequences::SequenceDef;
use crate::tables::TableDef;
use crate::types::TypeDef;
use crate::views::ViewDef;

/// The key tag of the version.
const VERSION_TAG: u8 = 0x00;

/// The key tag of tables.
const TABLE_TAG: u8 = 0x01;

/// The key tag of user-defined types.
const TYPE_TAG: u8 = 0x02;

/// The key tag of sequences.
const SEQUENCE_TAG: u8 = 0x03;

/// The key tag of views.
const VIEW_TAG: u8 = 0x04;

/// The key tag of schemas.
const SCHEMA_TAG: u8 = 0x05;

/// The key tag of roles.
const ROLE_TAG: u8 = 0x06;

/// The key tag of an object's privileges.
const ACCESS_TAG: u8 = 0x07;

/// The key tag of the settings of `ALTER SYSTEM`.
const SYSTEM_TAG: u8 = 0x08;

/// The key tag of functions and procedures.
const ROUTINE_TAG: u8 = 0x09;

/// The key tag of kept placements.
const PLACEMENT_TAG: u8 = 0x0a;

/// The key tag of listed objects.
const LISTED_TAG: u8 = 0x0b;

/// The key tag of the level.
const LEVEL_TAG: u8 = 0x0c;

/// The byte after the privileges tag if the object is a relation, type or schema.
const OF_OBJECT: u8 = 0;

/// The same for a database.
const OF_DATABASE: u8 = 1;

/// The same for the schema `public` of a database.
const OF_PUBLIC: u8 = 2;

/// The first byte of every value.
const FORMAT: u8 = 1;

/// The keys of the whole catalog.
pub fn catalog_span() -> Span {
    let start = keys::system_prefix(SystemClass::Catalog);
    let end = keys::prefix_end(&start);
    Span::new(start, end)
}

/// The row every DDL statement reads and writes.
pub fn version_key() -> Bytes {
    keys::system_key(SystemClass::Catalog, &[VERSION_TAG])
}

fn key_of(tag: u8, id: ObjectId) -> Bytes {
    let mut rest = vec![tag];
    rest.extend_from_slice(&id.0.to_be_bytes());
    keys::system_key(SystemClass::Catalog, &rest)
}

/// The row of a table.
pub fn table_key(id: ObjectId) -> Bytes {
    key_of(TABLE_TAG, id)
}

/// The row of a type.
pub fn type_key(id: ObjectId) -> Bytes {
    key_of(TYPE_TAG, id)
}

/// The row of a view.
pub fn view_key(id: ObjectId) -> Bytes {
    key_of(VIEW_TAG, id)
}

/// The write that keeps a view's definition.
pub fn put_view(view: &ViewDef) -> SqlResult<WriteOp> {
    Ok(WriteOp::put(view_key(view.id), definition(view)?))
}

/// The row of a schema.
pub fn schema_key(id: ObjectId) -> Bytes {
    key_of(SCHEMA_TAG, id)
}

/// The write that keeps a schema's definition.
pub fn put_schema(def: &SchemaDef) -> SqlResult<WriteOp> {
    Ok(WriteOp::put(schema_key(def.id), definition(def)?))
}

/// The write that makes `version` the catalog's.
pub fn put_version(version: u64) -> WriteOp {
    let mut value = vec![FORMAT];
    value.extend_from_slice(&version.to_be_bytes());
    WriteOp::put(version_key(), value)
}

/// The row of the level.
pub fn level_key() -> Bytes {
    keys::system_key(SystemClass::Catalog, &[LEVEL_TAG])
}

/// The write that records the level of the catalog's rows.
pub fn put_level(level: u32) -> WriteOp {
    WriteOp::put(level_key(), [&[FORMAT][..], level.to_string().as_bytes()].concat())
}

/// The row of a sequence.
pub fn sequence_key(id: ObjectId) -> Bytes {
    key_of(SEQUENCE_TAG, id)
}

/// The row of a routine.
pub fn routine_key(id: ObjectId) -> Bytes {
    key_of(ROUTINE_TAG, id)
}

/// The write that stores a routine's definition.
pub fn put_routine(def: &RoutineDef) -> SqlResult<WriteOp> {
    Ok(WriteOp::put(routine_key(def.id), definition(def)?))
}

/// The row of a listed object.
pub fn listed_key(id: ObjectId) -> Bytes {
    key_of(LISTED_TAG, id)
}

/// The write that stores a listed object's definition.
pub fn put_listed(def: &ListedDef) -> SqlResult<WriteOp> {
    Ok(WriteOp::put(listed_key(def.id), definition(def)?))
}

/// The row of the placement that is kept for a storage.
pub fn kept_placement_key(storage: ObjectId) -> Bytes {
    key_of(PLACEMENT_TAG, storage)
}

/// The write that keeps the placement of a storage.
pub fn put_kept_placement(kept: &KeptPlacement) -> SqlResult<WriteOp> {
    Ok(WriteOp::put(kept_placement_key(kept.storage), definition(kept)?))
}

/// The row of a role.
pub fn role_key(id: ObjectId) -> Bytes {
    key_of(ROLE_TAG, id)
}

/// The write that keeps a role.
pub fn put_role(def: &RoleDef) -> SqlResult<WriteOp> {
    Ok(WriteOp::put(role_key(def.id), definition(def)?))
}

/// The write that keeps the settings of `ALTER SYSTEM`.
pub fn put_system(settings: &SystemSettings) -> SqlResult<WriteOp> {
    Ok(WriteOp::put(keys::system_key(SystemClass::Catalog, &[SYSTEM_TAG]), definition(settings)?))
}

/// The row of an object's privileges.
pub fn access_key(on: On) -> Bytes {
    let (sort, id) = match on {
        On::Object(id) => (OF_OBJECT, id),
        On::Database(id) => (OF_DATABASE, id),
        On::Public(id) => (OF_PUBLIC, id),
    };
    let mut rest = vec![ACCESS_TAG, sort];
    rest.extend_from_slice(&id.0.to_be_bytes());
    keys::system_key(SystemClass::Catalog, &rest)
}

/// The write that keeps an object's privileges.
pub fn put_access(def: &AccessDef) -> SqlResult<WriteOp> {
    Ok(WriteOp::put(access_key(def.on), definition(def)?))
}

/// The object whose definition is in a row; `None` if it is another row.
pub fn object_in(key: &[u8]) -> Option<ObjectId> {
    let prefix = keys::system_prefix(SystemClass::Catalog);
    let (tag, id) = key.strip_prefix(prefix.as_ref())?.split_first()?;
    let defines =
        [TABLE_TAG, TYPE_TAG, SEQUENCE_TAG, VIEW_TAG, SCHEMA_TAG, ROUTINE_TAG, LISTED_TAG]
            .contains(tag);
    defines.then(|| id.try_into().ok().map(|id| ObjectId(u64::from_be_bytes(id)))).flatten()
}

/// The object whose rights are in a row; `None` if it is another row.
pub fn rights_in(key: &[u8]) -> Option<ObjectId> {
    let rest = key.strip_prefix(keys::system_prefix(SystemClass::Catalog).as_ref())?;
    let id = rest.strip_prefix(&[ACCESS_TAG, OF_OBJECT])?;
    id.try_into().ok().map(|id| ObjectId(u64::from_be_bytes(id)))
}

/// The levels of JSON that `serde_json` reads.
const LEVELS_MAX: usize = 127;

/// The deepest nesting in a JSON text.
fn levels_of(json: &[u8]) -> usize {
    let mut level = 0;
    let mut deepest = 0;
    let mut is_quoted = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match (byte, is_quoted) {
            (b'"', _) => is_quoted = !is_quoted,
            (b'\\', true) => _ = bytes.next(),
            (b'{' | b'[', false) => level += 1,
            (b'}' | b']', false) => level -= 1,
            _ => {}
        }
        deepest = usize::max(deepest, level);
    }
    deepest
}

fn definition(def: &impl Serialize) -> SqlResult<Vec<u8>> {
    let mut value = vec![FORMAT];
    serde_json::to_writer(&mut value, def).map_err(|error| match error.to_string() {
        why if why.contains("Simple::Tid") => {
            SqlError::unsupported("a column of type tid").with_hint("Use text.")
        }
        why => SqlError::internal(format!("a definition: {why}")),
    })?;
    if levels_of(&value) > LEVELS_MAX {
        return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "types are nested too deeply"));
    }
    Ok(value)
}

/// The write that keeps a table's definition.
pub fn put_table(table: &TableDef) -> SqlResult<WriteOp> {
    table.check_usable()?;
    Ok(WriteOp::put(table_key(table.id), definition(table)?))
}

/// The write that keeps a type's definition.
pub fn put_type(def: &TypeDef) -> SqlResult<WriteOp> {
    Ok(WriteOp::put(type_key(def.id), definition(def)?))
}

/// The write that keeps a collation's definition.
pub fn put_collation(def: &CollationDef) -> SqlResult<WriteOp> {
    Ok(WriteOp::put(type_key(def.id), definition(&TypeRow::from(def.clone()))?))
}

/// The write that keeps a sequence's definition.
pub fn put_sequence(def: &SequenceDef) -> SqlResult<WriteOp> {
    Ok(WriteOp::put(sequence_key(def.id), definition(def)?))
}

/// What a row of the catalog defines.
#[derive(Debug, Clone)]
pub enum Definition {
    /// A table.
    Table(Box<TableDef>),
    /// A type.
    Type(TypeDef),
    /// A collation.
    Collation(CollationDef),
    /// A sequence.
    Sequence(SequenceDef),
    /// A view.
    View(ViewDef),
    /// A schema.
    Schema(SchemaDef),
    /// A function or a procedure.
    Routine(RoutineDef),
    /// A text search object, an event trigger, a publication or an extension.
    Listed(ListedDef),
}

impl Definition {
    /// The write that stores the definition.
    pub fn put(&self) -> SqlResult<WriteOp> {
        match self {
            Self::Table(def) => put_table(def),
            Self::Type(def) => put_type(def),
            Self::Collation(def) => put_collation(def),
            Self::Sequence(def) => put_sequence(def),
            Self::View(def) => put_view(def),
            Self::Schema(def) => put_schema(def),
            Self::Routine(def) => put_routine(def),
            Self::Listed(def) => put_listed(def),
        }
    }
}

/// The definition that a write keeps; `None` if it keeps none.
pub fn definition_in(write: &WriteOp) -> SqlResult<Option<Definition>> {
    let prefix = keys::system_prefix(SystemClass::Catalog);
    let (Some(rest), Some(value)) = (write.key.strip_prefix(prefix.as_ref()), &write.value) else {
        return Ok(None);
    };
    Ok(match rest.first() {
        Some(&TABLE_TAG) => Some(Definition::Table(Box::new(decode(value)?))),
        Some(&TYPE_TAG) => Some(decode::<TypeRow>(value)?.into()),
        Some(&SEQUENCE_TAG) => Some(Definition::Sequence(decode(value)?)),
        Some(&VIEW_TAG) => Some(Definition::View(decode(value)?)),
        Some(&SCHEMA_TAG) => Some(Definition::Schema(decode(value)?)),
        Some(&ROUTINE_TAG) => Some(Definition::Routine(decode(value)?)),
        Some(&LISTED_TAG) => Some(Definition::Listed(decode(value)?)),
        _ => None,
    })
}

/// The version in a row of [`version_key`]; 0 if there is none yet.
pub fn decode_version(value: Option<&[u8]>) -> SqlResult<u64> {
    let Some(value) = value else { return Ok(0) };
    match value.split_first() {
        Some((&FORMAT, rest)) => rest
            .try_into()
            .map(u64::from_be_bytes)
            .map_err(|_| SqlError::corrupt("the catalog's version is damaged")),
        _ => Err(SqlError::corrupt("the catalog's version has an unknown format")),
    }
}

/// A change of one row of the catalog.
pub(crate) enum RowChange {
    Version(u64),
    Level(Option<u32>),
    /// The object that the row had, and the one that it has now.
    Object(Option<Object>, Option<Object>),
    Role(ObjectId, Option<RoleDef>),
    Rights(On, Option<AccessDef>),
    System(SystemSettings),
    Placement(ObjectId, Option<KeptPlacement>),
}

impl RowChange {
    /// What the new value of a row changes in a catalog; `None` deletes the row.
    pub fn of(catalog: &CatalogSnapshot, key: &[u8], value: Option<&[u8]>) -> SqlResult<Self> {
        fn object<T>(
            kind: fn(Arc<T>) -> Object,
            old: Option<&Arc<T>>,
            new: Option<SqlResult<T>>,
        ) -> SqlResult<RowChange> {
            Ok(RowChange::Object(old.cloned().map(kind), new.transpose()?.map(Arc::new).map(kind)))
        }
        let rest = key
            .strip_prefix(keys::system_prefix(SystemClass::Catalog).as_ref())
            .ok_or_else(|| SqlError::corrupt("a row that is not of the catalog"))?;
        let id = ObjectId(rest.last_chunk().map_or(0, |id| u64::from_be_bytes(*id)));
        let rights = |on| Ok(Self::Rights(on, value.map(decode).transpose()?));
        let stands_in =
            |table: &&Arc<TableDef>| table.damage.iter().any(|damage| damage.key == key);
        let stand_in = object_in(key).and_then(|id| catalog.table_by_id(id)).filter(stands_in);
        let change = match rest {
            _ if stand_in.is_some() && value.is_none() => object(Object::Table, stand_in, None),
            [VERSION_TAG, ..] => Ok(Self::Version(decode_version(value)?)),
            [LEVEL_TAG, ..] => Ok(Self::Level(value.map(decode).transpose()?)),
            [TABLE_TAG, ..] => {
                object(Object::Table, catalog.table_by_id(id), value.map(sound_table))
            }
            [TYPE_TAG, ..] => {
                let old = catalog.type_by_id(id).cloned().map(Object::Type);
                let old =
                    old.or_else(|| catalog.collation_by_id(id).cloned().map(Object::Collation));
                let new = value.map(decode::<TypeRow>).transpose()?;
                Ok(Self::Object(old, new.map(|row| Definition::from(row).into())))
            }
            [SEQUENCE_TAG, ..] => {
                object(Object::Sequence, catalog.sequences.get(&id), value.map(decode))
            }
            [VIEW_TAG, ..] => object(Object::View, catalog.views.get(&id), value.map(decode)),
            [SCHEMA_TAG, ..] => object(Object::Schema, catalog.schemas.get(&id), value.map(decode)),
            [ROUTINE_TAG, ..] => {
                object(Object::Routine, catalog.routine_by_id(id), value.map(decode))
            }
            [LISTED_TAG, ..] => object(Object::Listed, catalog.listed.get(&id), value.map(decode)),
            [ROLE_TAG, ..] => Ok(Self::Role(id, value.map(decode).transpose()?)),
            [ACCESS_TAG, OF_OBJECT, ..] => rights(On::Object(id)),
            [ACCESS_TAG, OF_DATABASE, ..] => rights(On::Database(id)),
            [ACCESS_TAG, OF_PUBLIC, ..] => rights(On::Public(id)),
            [SYSTEM_TAG, ..] => {
                Ok(Self::System(value.map(decode).transpose()?.unwrap_or_default()))
            }
            [PLACEMENT_TAG, ..] => Ok(Self::Placement(id, value.map(decode).transpose()?)),
            _ => Err(SqlError::corrupt("an unknown row in the catalog")),
        }?;
        match &change {
            Self::Object(_, Some(new)) if new.id() != id => {
                Err(SqlError::corrupt("its definition has the id of another object"))
            }
            _ => Ok(change),
        }
    }

    /// What a row of roles, rights or a placement that cannot be read counts as: it grants nothing.
    pub fn denying(key: &[u8]) -> Option<Self> {
        let rest = key.strip_prefix(keys::system_prefix(SystemClass::Catalog).as_ref())?;
        let id = ObjectId(u64::from_be_bytes(*rest.last_chunk()?));
        let on = match rest {
            // Without a row, the first role would have no password.
            [ROLE_TAG, ..] => return (id != FIRST).then_some(Self::Role(id, None)),
            [PLACEMENT_TAG, ..] => return Some(Self::Placement(id, None)),
            [ACCESS_TAG, OF_OBJECT, ..] => On::Object(id),
            [ACCESS_TAG, OF_DATABASE, ..] => On::Database(id),
            [ACCESS_TAG, OF_PUBLIC, ..] => On::Public(id),
            _ => return None,
        };
        let def = AccessDef { grants: Some(Vec::new()), ..AccessDef::new(on, FIRST) };
        Some(Self::Rights(on, Some(def)))
    }
}

/// A table's definition from its row.
pub fn decode_table(value: &[u8]) -> SqlResult<TableDef> {
    decode(value)
}

/// Decodes a table's definition and checks the invariants of [`TableDef`].
fn sound_table(value: &[u8]) -> SqlResult<TableDef> {
    let mut table = decode_table(value)?;
    if table.before.as_ref().is_some_and(|before| before.id != table.id) {
        return Err(SqlError::corrupt("it was copied while it was altered, and lacks its rows"));
    }
    // A table without expressions has nothing to resolve, whatever its row says.
    let has_domain = table.columns.iter().any(|column| column.domain.is_some());
    table.resolved |= !has_domain && table.partitioning.is_none() && table.texts().is_empty();
    table.check().map_err(|why| {
        SqlError::corrupt(format!("the catalog is damaged: table {}: {why}", table.name))
    })?;
    Ok(table)
}

fn decode<T: DeserializeOwned>(value: &[u8]) -> SqlResult<T> {
    let Some((&FORMAT, json)) = value.split_first() else {
        return Err(SqlError::corrupt("a definition of an unknown format"));
    };
    serde_json::from_slice(json)
        .map_err(|e| SqlError::corrupt(format!("a definition is damaged: {e}")))
}
