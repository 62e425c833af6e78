//! `ALTER TABLE`: a list of alterations, each applied to the result of the previous one.
//!
//! An alteration that must scan existing rows (a new index, a constraint to validate) blocks
//! writers until the scan is done. The definition keeps its predecessor ([`TableDef::before`]),
//! which is restored if validation fails or the gateway dies.
//!
//! An alteration that changes the rows themselves (a type, the primary key, a computed column)
//! copies them into new storage. Until the copy is done, readers use the previous definition
//! ([`TableDef::readable`]).

use quorate_catalog::expressions::texts::Role;
use quorate_catalog::expressions::{columns_of, parse, quoted, with_column_renamed};
use quorate_catalog::kv::Span;
use quorate_catalog::partitions::key_sql;
use quorate_catalog::store::change::changed;
use quorate_catalog::tables::empty::add_hidden_key;
use quorate_catalog::tables::key_types::check_type;
use quorate_catalog::{
    CatalogChange, CatalogSnapshot, ColumnDef, ColumnId, DomainUse, IndexDef, IndexId, IndexState,
    NewType, ObjectId, Referrer, TableDef,
};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::{DIGITS_MAX, PgType};

use super::change::{column_def, count_by};
use super::identity::{add_identity, drop_identity, set_identity};
use super::{Alteration, NewColumn, NewSequence, stored_key};
use crate::constraints::exclusions::refuse_change_of_excluded;
use crate::constraints::foreign_keys::{self, NewForeignKey};
use crate::constraints::{NewCheck, NewKey};
use crate::indexes::change::add_constraint;
use crate::messages::{
    constraint_exists, expect_column, has_dependents, relation_exists, second_primary_key,
    short_name, skip_if, under_way,
};
use crate::triggers::change::{drop_triggers_of, rename_in_triggers, trigger_reads};
use crate::types::reshaping;
use crate::{inheritance, partitions, schemas, sequences};

/// `ALTER TABLE`
pub(super) fn alter(
    catalog: &CatalogSnapshot,
    before: &TableDef,
    alterations: &[Alteration],
    ids: &mut dyn FnMut() -> u64,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    if before.before.is_some() {
        return Err(under_way(&before.name));
    }
    let mut table = TableDef::clone(before);
    stored_key::take_out(&mut table);
    let mut alterations = alterations.iter();
    while let Some(alteration) = alterations.next() {
        if let Alteration::AddColumn { column, constraints, .. } = alteration
            && table.column_named(&column.name).is_some()
        {
            alterations.by_ref().take(*constraints).for_each(drop);
        }
        match alteration {
            Alteration::AddIdentity(column, sequence) => {
                let id = ObjectId(ids()).unmarked();
                add_identity(catalog, &mut table, column, sequence, id, change)?;
            }
            Alteration::AddColumn { column, .. } if column.sequence.is_some() => {
                let known = table.next_column_id;
                alteration.apply(catalog, &mut table, change)?;
                let sequence = column.sequence.clone().unwrap_or_default();
                if table.next_column_id > known {
                    let name = &column.name;
                    let id = ObjectId(ids()).unmarked();
                    count_by(catalog, &mut table, name, &sequence, id, change)?;
                    let def = table.columns[expect_column(&table, &short_name(name))?].clone();
                    let default = def.default.map(|default| default.sql);
                    table.fills.push((def.id, default.unwrap_or_default()));
                }
            }
            Alteration::SetSharding(options) => options.apply(catalog, &mut table, ids)?,
            alteration => alteration.apply(catalog, &mut table, change)?,
        }
    }
    stored_key::put_in(catalog, &mut table, Some(before));
    if table == *before {
        return Ok(());
    }
    table.check_places()?;
    check_vector_indexes(&table)?;
    if must_copy(before, &table) {
        super::places::check_copy(catalog, before, &table)?;
        table.storage_id = ObjectId(ids());
    }
    if needs_work(before, &table) {
        if table.storage_id == before.storage_id {
            table.not_null_then = new_not_nulls(before, &table);
        }
        for id in table.not_null_then.clone() {
            if let Some(at) = table.position(id) {
                table.columns[at].nullable = true;
            }
        }
        if before.indexes.iter().any(IndexDef::is_being_built) {
            return Err(under_way(&before.name));
        }
        table.before = Some(Box::new(TableDef::clone(before)));
        change.work = table.alteration();
    } else {
        change.garbage.extend(gone_indexes(before, &table));
    }
    changed(table, change)
}

/// The keys of indexes that a newer definition does not have.
pub(crate) fn gone_indexes(before: &TableDef, now: &TableDef) -> Vec<Span> {
    if before.storage_id != now.storage_id {
        return before.spans();
    }
    let gone = before.indexes.iter().filter(|index| now.index(index.id).is_none());
    gone.flat_map(|index| before.index_spans(index.id)).collect()
}

/// Drops a column along with an object that it depends on. Such a statement cannot copy rows.
pub(crate) fn drop_dependent_column(
    catalog: &CatalogSnapshot,
    table: &mut TableDef,
    column: &ColumnDef,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let mut partition_keys = table.partitioning.iter().flat_map(|by| &by.keys);
    if table.primary().columns.iter().any(|part| part.column == column.id)
        || partition_keys.any(|key| columns_of(key).contains(&column.name))
    {
        let column = &column.name;
        let table = &table.name;
        let message = format!("cannot cascade to column {column} in the key of table {table}");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .with_hint("Drop the column first, with ALTER TABLE."));
    }
    drop_column(catalog, table, &column.name, false, change)
}

/// Refuses a type that a vector index on its column cannot have.
fn check_vector_indexes(table: &TableDef) -> SqlResult<()> {
    let is_unfit =
        |index: &&IndexDef| index.is_for_vectors() && table.vector_index(index).is_none();
    let Some(index) = table.indexes.iter().find(is_unfit) else { return Ok(()) };
    let message = format!("index \"{}\" does not accept the new type of its column", index.name);
    Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
        .with_detail("It needs the type of its operator class, with dimensions.")
        .with_hint("Drop the index first."))
}

/// Whether the stored form of the rows has changed.
fn must_copy(before: &TableDef, now: &TableDef) -> bool {
    let generated = |column: &&ColumnDef| {
        let old = before.column(column.id).and_then(|old| old.generated.as_ref());
        column.generated.is_some() && old.is_none()
    };
    let key = |table: &TableDef| -> Vec<ColumnId> {
        table.primary().columns.iter().map(|part| part.column).collect()
    };
    // A column may have been in no key when the statement changed its type.
    let kept = now.indexes.iter().filter(|index| before.index(index.id).is_some());
    let is_widened = kept.flat_map(|index| &index.columns).any(|part| {
        let both = before.column(part.column).zip(now.column(part.column));
        both.is_some_and(|(old, new)| !is_kept_alike(old.ty, new.ty, true))
    });
    let dimensions = |table: &TableDef, id| Some(table.vector_index(table.index(id)?)?.dimensions);
    let mut kept = before.indexes.iter().filter(|index| now.index(index.id).is_some());
    !now.fills.is_empty()
        || kept.any(|index| dimensions(before, index.id) != dimensions(now, index.id))
        || is_widened
        || now.columns.iter().any(|c| generated(&c))
        || key(before) != key(now)
        || before.sharding != now.sharding
}

/// Whether existing rows must be scanned.
fn needs_work(before: &TableDef, now: &TableDef) -> bool {
    if before.storage_id != now.storage_id {
        return true;
    }
    let builds = now.indexes.iter().any(|index| index.state == IndexState::Building);
    builds || !new_not_nulls(before, now).is_empty() || !now.valid_then.is_empty()
}

/// Columns that may not be NULL any more.
fn new_not_nulls(before: &TableDef, now: &TableDef) -> Vec<ColumnId> {
    let is_new = |column: &&ColumnDef| {
        // An added column with a value for existing rows has been checked already.
        before.column(column.id).is_some_and(|old| old.nullable && !column.nullable)
            || (before.column(column.id).is_none() && !column.nullable && column.missing.is_none())
    };
    now.columns.iter().filter(is_new).map(|column| column.id).collect()
}

fn no_constraint(table: &TableDef, name: &str) -> SqlError {
    let message = format!("constraint \"{name}\" of relation \"{}\" does not exist", table.name);
    SqlError::new(SqlState::UNDEFINED_OBJECT, message)
}

impl Alteration {
    fn apply(
        &self,
        catalog: &CatalogSnapshot,
        table: &mut TableDef,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        match self {
            Self::AddColumn { if_not_exists, column, value, computed, .. } => {
                let value = (value.as_deref(), *computed);
                add_column(catalog, table, column, *if_not_exists, value, change)
            }
            Self::DropColumn { name, if_exists, cascade } => {
                partitions::change::refuse_key_change(table, name, "drop")?;
                drop_triggers_of(table, name, cascade.is_some())?;
                forget_column(catalog, table, name, change)?;
                drop_column(catalog, table, name, *if_exists, change)
            }
            Self::RenameColumn(from, to) => rename_column(table, from, &short_name(to)),
            Self::Rename(to) => rename(catalog, table, to),
            Self::SetSchema(schema) => schemas::change::set_schema(catalog, table, schema, change),
            Self::RenameConstraint(from, to) => rename_constraint(catalog, table, from, to),
            Self::SetDefault(name, default) => {
                let at = expect_column(table, name)?;
                table.columns[at].set_default(default.clone(), catalog);
                Ok(())
            }
            Self::SetNullable(name, nullable) => set_nullable(table, name, *nullable),
            Self::SetType(name, ty, using) => {
                partitions::change::refuse_key_change(table, name, "alter")?;
                refuse_change_of_excluded(table, name)?;
                set_type(catalog, table, name, ty, using.as_deref())?;
                let column = &table.columns[expect_column(table, name)?];
                if column.identity.is_none() {
                    return Ok(());
                }
                let mut alike = NewSequence::default();
                alike.options.ty = Some(column.ty);
                set_identity(catalog, table, name, &alike, change)
            }
            Self::DropExpression(name, _) => {
                let at = expect_column(table, name)?;
                table.columns[at].generated = None;
                Ok(())
            }
            Self::DropIdentity(name, if_exists) => {
                drop_identity(catalog, table, name, *if_exists, change)
            }
            Self::SetIdentity(name, new) => set_identity(catalog, table, name, new, change),
            Self::Rewrite(old, new) => table.rewrite(&mut |sql, role| {
                let is_it = sql == old && !matches!(role, Role::Default(_) | Role::DomainCheck(_));
                Ok(is_it.then(|| new.clone()))
            }),
            Self::RetypeExpression(id, ty) => {
                check_type(*ty)?;
                table
                    .computed
                    .iter_mut()
                    .filter(|column| column.id == *id)
                    .for_each(|column| column.ty = *ty);
                Ok(())
            }
            other => other.apply_to_constraints(catalog, table, change),
        }
    }

    fn apply_to_constraints(
        &self,
        catalog: &CatalogSnapshot,
        table: &mut TableDef,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        match self {
            Self::SetDeferral(name, deferred) => set_deferral(table, name, *deferred),
            Self::AddCheck(check, not_valid) => {
                let name = add_check(table, check, false)?;
                table.valid_then.extend((!not_valid).then_some(name));
                Ok(())
            }
            Self::AddForeignKey(key, not_valid) => add_foreign_key(catalog, table, key, *not_valid),
            Self::Validate(name) => validate(table, name),
            Self::Invalidate(name) => invalidate(table, name),
            Self::Revalidate(name) => foreign_keys::revalidate(table, name),
            Self::Refit => reshaping::refit(catalog, table),
            Self::AddUnique(key) => {
                let columns = [&key.columns[..], &key.include].concat().join("_");
                add_constraint(catalog, table, key, (&columns, "key"))?;
                build_last(table);
                Ok(())
            }
            Self::AddExclusion(new) => new.add(catalog, table),
            Self::AddPrimaryKey(key) => add_primary_key(catalog, table, key),
            Self::UseIndex(key) => key.apply(catalog, table),
            Self::DropConstraint { name, if_exists, .. } => {
                refuse_dropped_key(catalog, table, name)?;
                drop_constraint(catalog, table, name, *if_exists, change)
            }
            Self::Attach(parent, bound) => {
                partitions::change::attach(catalog, table, parent, bound)
            }
            Self::Detach(parent) => partitions::change::detach(catalog, table, parent),
            Self::Inherit(parent) => inheritance::change::inherit(catalog, table, parent),
            Self::NoInherit(parent) => inheritance::change::disinherit(catalog, table, parent),
            Self::SetInherited(what, is_inherited) => {
                what.set_inherited(table, *is_inherited);
                Ok(())
            }
            Self::Descendants(known) => inheritance::change::check_known(catalog, table, known),
            Self::LookAtBound => {
                partitions::change::change_bound(table, false);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

fn rename(catalog: &CatalogSnapshot, table: &mut TableDef, to: &str) -> SqlResult<()> {
    let to = table.name.with_local(&short_name(to));
    if catalog.is_taken(&to) {
        return Err(relation_exists(&to));
    }
    table.name = to;
    Ok(())
}

fn set_nullable(table: &mut TableDef, name: &str, nullable: bool) -> SqlResult<()> {
    let at = expect_column(table, name)?;
    let id = table.columns[at].id;
    let primary = table.indexes.iter().filter(|index| table.is_primary_key(index));
    if nullable && primary.flat_map(|i| &i.columns).any(|part| part.column == id) {
        let message = format!("column \"{name}\" is in a primary key");
        return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    if nullable && table.shard_key().is_some_and(|key| key.id == id) {
        let message = format!("column \"{name}\" is a shard key");
        return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    table.columns[at].nullable = nullable;
    Ok(())
}

fn add_foreign_key(
    catalog: &CatalogSnapshot,
    table: &mut TableDef,
    key: &NewForeignKey,
    not_valid: bool,
) -> SqlResult<()> {
    let mut key = key.resolve(catalog, table)?;
    let taken = table.foreign_keys.iter().any(|known| known.name == key.name)
        || table.checks.iter().any(|check| check.name == key.name);
    if taken {
        return Err(constraint_exists(&key.name, &table.name));
    }
    key.valid = false;
    table.valid_then.extend((!not_valid).then(|| key.name.clone()));
    table.foreign_keys.push(key);
    Ok(())
}

fn validate(table: &mut TableDef, name: &str) -> SqlResult<()> {
    let check = table.checks.iter().find(|check| check.name == name).map(|check| check.valid);
    let key = table.foreign_keys.iter().find(|key| key.name == name).map(|key| key.valid);
    let valid = check.or(key).ok_or_else(|| no_constraint(table, name))?;
    table.valid_then.extend((!valid).then(|| name.to_owned()));
    Ok(())
}

fn invalidate(table: &mut TableDef, name: &str) -> SqlResult<()> {
    let missing = no_constraint(table, name);
    let check = table.checks.iter_mut().find(|check| check.name == name);
    let key = table.foreign_keys.iter_mut().find(|key| key.name == name);
    *check.map(|check| &mut check.valid).or(key.map(|key| &mut key.valid)).ok_or(missing)? = false;
    Ok(())
}

fn set_deferral(table: &mut TableDef, name: &str, deferred: Option<bool>) -> SqlResult<()> {
    if let Some(key) = table.foreign_keys.iter_mut().find(|key| key.name == name) {
        (key.deferrable, key.deferred) = (deferred.is_some(), deferred == Some(true));
        return Ok(());
    }
    if table.index_named(name).is_none() && table.checks.iter().all(|check| check.name != name) {
        return Err(no_constraint(table, name));
    }
    let message = format!("constraint \"{name}\" is not a foreign key constraint");
    Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
}

/// The index that was just added has no entries yet.
fn build_last(table: &mut TableDef) {
    if let Some(index) = table.indexes.last_mut() {
        index.state = IndexState::Building;
    }
}

fn add_column(
    catalog: &CatalogSnapshot,
    table: &mut TableDef,
    column: &NewColumn,
    if_not_exists: bool,
    (value, computed): (Option<&[u8]>, bool),
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let name = short_name(&column.name);
    if table.columns.iter().any(|known| known.name == name) {
        let message = format!("column \"{name}\" of relation \"{}\" already exists", table.name);
        if !if_not_exists {
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        let skipped = format!("{message}, skipping");
        change.notices.push(SqlError::new(SqlState::DUPLICATE_COLUMN, skipped));
        return Ok(());
    }
    let id = ColumnId(table.next_column_id);
    table.next_column_id += 1;
    let mut def = column_def(catalog, column, id)?;
    let conditions = def.domain.as_ref().is_some_and(DomainUse::has_constraints);
    if computed || conditions || def.default != column.default {
        let default = def.default.as_ref().map_or("NULL", |default| &default.sql);
        table.fills.push((id, default.to_owned()));
    }
    def.missing = value.map(<[u8]>::to_vec);
    // Hidden columns stay last.
    let at = table.columns.iter().position(|column| column.hidden).unwrap_or(table.columns.len());
    table.columns.insert(at, def);
    Ok(())
}

/// Drops the sequences that a column owns, and fails if a foreign key references the column.
fn forget_column(
    catalog: &CatalogSnapshot,
    table: &TableDef,
    name: &str,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let Some(column) = table.column_named(name) else { return Ok(()) };
    let id = column.id;
    let what = format!("column {name} of table {}", table.name);
    foreign_keys::refuse_if_referred(catalog, table, &what, |key| {
        key.parent_columns.contains(&id)
    })?;
    for def in sequences::change::owned(catalog, table.id, Some(id)) {
        sequences::change::forget(def, change);
    }
    Ok(())
}

/// Drops a column, with the indexes and constraints that name it.
pub fn drop_column(
    catalog: &CatalogSnapshot,
    table: &mut TableDef,
    name: &str,
    if_exists: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let at = match expect_column(table, name) {
        Ok(at) => at,
        Err(missing) => return skip_if(if_exists, missing, change),
    };
    let id = table.columns[at].id;
    stored_key::refuse_drop(table, &table.columns[at])?;
    super::expiry::refuse_drop(table, name)?;
    let names_it = |sql: &str| columns_of(sql).iter().any(|column| column == name);
    let generated = |column: &&ColumnDef| {
        column.id != id && column.generated.as_ref().is_some_and(|sql| names_it(sql))
    };
    let described = |column: &str| format!("column {column} of table {}", table.name);
    let others = table.columns.iter().filter(generated).map(|other| described(&other.name));
    let others = Vec::from_iter(others);
    if !others.is_empty() {
        return Err(has_dependents(&described(name), &others));
    }
    let primary = table.primary();
    if primary.columns.iter().any(|part| part.column == id) || primary.include.contains(&id) {
        drop_primary(catalog, table);
    }
    let at = expect_column(table, name)?;
    let computed = table.computed.iter().filter(|part| names_it(&part.name));
    let gone: Vec<ColumnId> = computed.map(|part| part.id).chain([id]).collect();
    table.indexes.retain(|index| {
        let noted = index.noted.iter().flat_map(|noted| &noted.columns);
        let parts = index.columns.iter().map(|part| &part.column);
        let mut all = parts.chain(&index.predicate).chain(&index.include).chain(noted);
        all.all(|column| !gone.contains(column))
    });
    table.forget_unused_parts();
    table.fills.retain(|(column, _)| *column != id);
    table.foreign_keys.retain(|key| !key.columns.contains(&id));
    table.checks.retain(|check| !columns_of(&check.sql).iter().any(|column| column == name));
    let keys = table.foreign_keys.iter().map(|key| &key.name);
    let left: Vec<&String> = table.checks.iter().map(|check| &check.name).chain(keys).collect();
    table.valid_then.retain(|name| left.contains(&name));
    table.remove_column(at);
    Ok(())
}

/// Drops the primary key. Rows are then stored under hidden ids.
fn drop_primary(catalog: &CatalogSnapshot, table: &mut TableDef) {
    table.indexes.remove(0);
    add_hidden_key(catalog, table);
}

fn rename_column(table: &mut TableDef, from: &str, to: &str) -> SqlResult<()> {
    let at = expect_column(table, from)?;
    if table.columns.iter().any(|column| column.name == to) {
        let message = format!("column \"{to}\" of relation \"{}\" already exists", table.name);
        return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
    }
    to.clone_into(&mut table.columns[at].name);
    rename_in_triggers(table, from, to)?;
    let generated = table.columns.iter_mut().filter_map(|column| column.generated.as_mut());
    let expiry = table.expiry.iter_mut().map(|expiry| &mut expiry.sql);
    for sql in table.checks.iter_mut().map(|check| &mut check.sql).chain(generated).chain(expiry) {
        *sql = with_column_renamed(sql, from, to)?;
    }
    for key in table.partitioning.iter_mut().flat_map(|by| &mut by.keys) {
        *key = key_sql(&parse(&with_column_renamed(key, from, to)?)?);
    }
    for part in &mut table.computed {
        let sql = with_column_renamed(&part.name, from, to)?;
        (part.name, part.generated) = (sql.clone(), Some(sql));
    }
    Ok(())
}

fn rename_constraint(
    catalog: &CatalogSnapshot,
    table: &mut TableDef,
    from: &str,
    to: &str,
) -> SqlResult<()> {
    let to = short_name(to);
    let full = table.name.with_local(&to);
    if table.checks.iter().any(|check| check.name == to) || catalog.is_taken(&full) {
        return Err(constraint_exists(&to, &table.name));
    }
    let check = table.checks.iter_mut().find(|check| check.name == from).map(|c| &mut c.name);
    let key = table.foreign_keys.iter_mut().find(|key| key.name == from);
    let check = check.or(key.map(|key| &mut key.name));
    let index = table.indexes.iter_mut().find(|i| i.constraint && i.name.local() == from);
    match (check, index) {
        (None, Some(index)) => index.name = full,
        (Some(name), _) => {
            name.clone_from(&to);
            table
                .valid_then
                .iter_mut()
                .filter(|name| *name == from)
                .for_each(|n| n.clone_from(&to));
        }
        (None, None) => {
            let message =
                format!("constraint \"{from}\" for table \"{}\" does not exist", table.name);
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
        }
    }
    table.checks.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(())
}

/// Whether every value of one type is kept in the same bytes as one of another; `in_key`: also
/// those of keys.
fn is_kept_alike(from: PgType, to: PgType, in_key: bool) -> bool {
    use PgType::{Int2, Int4, Int8, Numeric, Text, Varchar};
    match (from, to) {
        (from, to) if from == to => true,
        (Varchar(_) | Text, Text | Varchar(None)) => true,
        (Varchar(Some(a)), Varchar(Some(b))) => a <= b,
        (Numeric(Some((p, s))), Numeric(Some((q, t)))) => s == t && p <= q,
        (Int2, Int4 | Int8) | (Int4, Int8) => !in_key,
        (from, to) if from.plain() == to.plain() => match (from, to) {
            (_, PgType::Rounded(quorate_types::Moment::Fields(_), _)) => false,
            (_, PgType::Rounded(_, DIGITS_MAX)) => true,
            (PgType::Rounded(_, from), PgType::Rounded(_, to)) => from <= to,
            (PgType::Wide(p, s), PgType::Wide(q, t)) => s == t && p <= q,
            (from, to) => to == from.plain(),
        },
        _ => false,
    }
}

fn set_type(
    catalog: &CatalogSnapshot,
    table: &mut TableDef,
    name: &str,
    ty: &NewType,
    using: Option<&str>,
) -> SqlResult<()> {
    let at = expect_column(table, name)?;
    let collation = ty.bytewise_collation();
    let (ty, of) = ty.resolve(catalog)?;
    super::sharding::check_type_change(catalog, table, (&table.columns[at], ty))?;
    let domain = of.and_then(|def| def.domain_of(ty));
    let id = table.columns[at].id;
    let from = table.columns[at].ty;
    if table.rules.triggers.iter().any(|trigger| trigger_reads(table, trigger, name)) {
        return Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot alter type of a column used in a trigger definition",
        ));
    }
    let used = |sql: &str| columns_of(sql).iter().any(|column| column == name);
    let generated = table.columns.iter().find(|c| c.generated.as_ref().is_some_and(|s| used(s)));
    if let Some(other) = generated.filter(|_| from != ty) {
        let message = "cannot alter type of a column used by a generated column";
        let detail = format!("Column \"{name}\" is used by generated column \"{}\".", other.name);
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail));
    }
    let in_expression = from != ty && table.computed.iter().any(|part| used(&part.name));
    let free = domain.as_ref().is_none_or(|domain| !domain.has_constraints());
    let in_key = table.indexes.iter().flat_map(|i| &i.columns).any(|part| part.column == id);
    let is_reordered =
        table.locale.is_some() && table.columns[at].is_bytewise() != collation.is_some();
    if using.is_some() || !free || in_expression || is_reordered || !is_kept_alike(from, ty, in_key)
    {
        let same = || quoted(name);
        table.fills.retain(|(column, _)| *column != id);
        table.fills.push((id, using.map_or_else(same, str::to_owned)));
    }
    let column = &mut table.columns[at];
    let default = column.own_default(catalog);
    (column.ty, column.domain) = (ty, domain);
    column.set_default(default, catalog);
    (column.recorded.storage, column.recorded.compression) = (None, None);
    column.recorded.collation = collation;
    foreign_keys::still_fit(catalog, table)
}

/// Adds a CHECK constraint and returns its name. Unless `valid`, it holds for new rows only.
pub(crate) fn add_check(table: &mut TableDef, check: &NewCheck, valid: bool) -> SqlResult<String> {
    let of = table.name.local();
    let column = if let [column] = check.columns.as_slice() { column } else { "" };
    let taken = |name: &str| {
        table.checks.iter().any(|known| known.name == name) || table.index_named(name).is_some()
    };
    let mut named = check.named(of, column, taken).map_err(|error| error.on_table(&table.name))?;
    named.valid = valid;
    let name = named.name.clone();
    table.checks.push(named);
    table.checks.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(name)
}

/// Adds a primary key, which replaces the hidden row ids.
fn add_primary_key(catalog: &CatalogSnapshot, table: &mut TableDef, key: &NewKey) -> SqlResult<()> {
    if table.indexes.iter().any(|index| table.is_primary_key(index)) {
        return Err(second_primary_key(&table.name));
    }
    add_constraint(catalog, table, key, ("", "pkey"))?;
    let Some(mut index) = table.indexes.pop() else { return Ok(()) };
    index.id = IndexId::PRIMARY;
    for part in &index.columns {
        if let Some(at) = table.position(part.column) {
            table.columns[at].nullable = false;
        }
    }
    table.indexes[0] = index;
    table.columns.retain(|column| !column.hidden);
    Ok(())
}

/// Refuses to drop a unique constraint that a foreign key references.
fn refuse_dropped_key(catalog: &CatalogSnapshot, table: &TableDef, name: &str) -> SqlResult<()> {
    let Some(index) = table.index_named(name).filter(|index| index.constraint) else {
        return Ok(());
    };
    partitions::change::refuse_drop(catalog, table, index)?;
    let what = format!("constraint {name} on table {}", table.name);
    foreign_keys::refuse_if_referred(catalog, table, &what, |key| {
        quorate_catalog::tables::foreign_keys::key_index(table, &key.parent_columns)
            .is_some_and(|known| known.id == index.id)
    })
}

fn drop_constraint(
    catalog: &CatalogSnapshot,
    table: &mut TableDef,
    name: &str,
    if_exists: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    if let Some(at) = table.foreign_keys.iter().position(|key| key.name == name) {
        table.foreign_keys.remove(at);
        table.valid_then.retain(|known| known != name);
        return Ok(());
    }
    if let Some(at) = table.checks.iter().position(|check| check.name == name) {
        table.checks.remove(at);
        table.valid_then.retain(|known| known != name);
        return Ok(());
    }
    match table.indexes.iter().position(|index| index.constraint && index.name.local() == name) {
        Some(at) if table.indexes[at].id == IndexId::PRIMARY => drop_primary(catalog, table),
        Some(at) => drop(table.indexes.remove(at)),
        // PostgreSQL 18 gives such a name to a `NOT NULL` that has none. With `IF EXISTS` it means
        // the `CHECK` that migrations add on the way to a `NOT NULL`.
        None if let Some(column) = name
            .strip_prefix(table.name.local())
            .and_then(|rest| rest.strip_prefix('_')?.strip_suffix("_not_null"))
            && table
                .column_named(column)
                .is_some_and(|column| !column.nullable && column.identity.is_none())
            && !if_exists
            && table.partitioning.is_none()
            && table.partition_of.is_none() =>
        {
            set_nullable(table, column, true)?;
        }
        None => skip_if(if_exists, no_constraint(table, name), change)?,
    }
    Ok(())
}
