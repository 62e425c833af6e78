//! Creates, empties and drops tables.

use quorate_catalog::kv::WriteOp;
use quorate_catalog::names::generated::{free_name, taken};
use quorate_catalog::store::change::changed;
use quorate_catalog::store::codec;
use quorate_catalog::tables::empty::{add_hidden_key, bare_table};
use quorate_catalog::tables::recorded::RecordedColumn;
use quorate_catalog::{
    CatalogChange, CatalogSnapshot, ColumnDef, ColumnId, DefaultExpr, IndexId, ObjectId, TableDef,
    TypeKind,
};
use quorate_proto::Timestamp;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use super::options::TableOptions;
use super::recording::Recording;
use super::{NewColumn, NewSequence, TableOp, alter, alter_relation, like, stored_key};
use crate::constraints::{NewKey, foreign_keys};
use crate::indexes::change::add_constraint;
use crate::messages::{exists, missing, short_name, shortened, skip_if};
use crate::partitions::change::make_partition;
use crate::sequences::SequenceOptions;
use crate::subjects::{Subject, Subjects};
use crate::{inheritance, sequences};

impl TableOp {
    pub(crate) fn apply(
        &self,
        catalog: &CatalogSnapshot,
        subjects: &Subjects,
        ids: &mut dyn FnMut() -> u64,
        now: Timestamp,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        match self {
            Self::Create { .. } => create_table(catalog, self, ids, now, change),
            Self::Drop { names, if_exists, cascade } => {
                let children = inheritance::change::dropped_with(catalog, names, *cascade, change)?;
                let all = names.iter().chain(children.iter().map(|child| &child.name));
                foreign_keys::before_drop(
                    catalog,
                    &Vec::from_iter(all.cloned()),
                    *cascade,
                    change,
                )?;
                children.iter().for_each(|child| remove(catalog, child, change));
                names.iter().try_for_each(|name| {
                    drop_table(catalog, subjects.get(name), *if_exists, change)
                })
            }
            Self::Truncate { names, only, restart, cascade } => {
                refuse_partitioned(catalog, only)?;
                let names = foreign_keys::truncated(catalog, names, *cascade, change)?;
                truncate_all(catalog, &names, *restart, (ids, now), change)
            }
            Self::SetOptions { table, if_exists, options } => {
                set_options(catalog, subjects.get(table), *if_exists, options, change)
            }
            Self::Alter { table: name, if_exists, alterations }
            | Self::AlterRelation { name, if_exists, alterations, .. } => {
                if let Self::AlterRelation { tag, .. } = self {
                    alter_relation::check_kind(catalog, name, tag)?;
                }
                let subject = subjects.get(name);
                alter_relation::alter(catalog, subject, (*if_exists, alterations), ids, change)
            }
        }
    }
}

pub(crate) fn truncate_all(
    catalog: &CatalogSnapshot,
    names: &[QualifiedName],
    restart: bool,
    (ids, now): (&mut dyn FnMut() -> u64, Timestamp),
    change: &mut CatalogChange,
) -> SqlResult<()> {
    for name in names {
        if let Some(table) = catalog.table(name).filter(|_| restart) {
            restart_sequences(catalog, table.id, change)?;
        }
        truncate(catalog, name, (ObjectId(ids()), now), change)?;
    }
    Ok(())
}

/// `TRUNCATE ONLY` must not empty the partitions of a table.
pub(crate) fn refuse_partitioned(
    catalog: &CatalogSnapshot,
    only: &[QualifiedName],
) -> SqlResult<()> {
    if only.iter().filter_map(|name| catalog.table(name)).all(|table| table.partitioning.is_none())
    {
        return Ok(());
    }
    let message = "cannot truncate only a partitioned table";
    Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).with_hint(
        "Do not specify the ONLY keyword, or use TRUNCATE ONLY on the partitions directly.",
    ))
}

/// Columns a table may have (PostgreSQL's own limit).
const COLUMNS_MAX: usize = 1600;

/// `CREATE TABLE`, from a time on.
pub(crate) fn create_table(
    catalog: &CatalogSnapshot,
    op: &TableOp,
    ids: &mut dyn FnMut() -> u64,
    now: Timestamp,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let TableOp::Create {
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
        parents,
    } = op
    else {
        return Err(SqlError::internal("no CREATE TABLE"));
    };
    let name = shortened(name);
    if catalog.is_taken(&name) {
        exists(&name, *if_not_exists, change)?;
    } else if catalog.user_type(&name).is_some() {
        let message = format!("type \"{name}\" already exists");
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message).with_hint(
            "A relation has an associated type of the same name, so you must use a \
             name that doesn't conflict with any existing type.",
        ));
    } else {
        let declared = (columns.as_slice(), primary_key.as_ref(), uniques.as_slice());
        let (columns, primary_key, uniques) = like::parts(catalog, &name, likes, declared)?;
        let keys = (primary_key.as_ref(), uniques.as_slice());
        let parents = inheritance::create::Parents::named(catalog, parents, &name)?;
        let merged = parents.columns_with(&columns, change);
        let mut table = new_table(catalog, &name, &merged, keys, ObjectId(ids()))?;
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
            alter::add_check(&mut table, check, true)?;
        }
        parents.complete(catalog, &mut table, &columns)?;
        for key in foreign_keys {
            table.foreign_keys.push(key.resolve(catalog, &table)?);
        }
        if let Some((parent, bound)) = partition_of.as_deref() {
            table.foreign_keys.extend(catalog.foreign_keys_like(parent, &table));
            make_partition(catalog, &mut table, parent, bound)?;
        }
        if let Some(by) = partitioning {
            by.check(&table)?;
            if !table.parents.is_empty() {
                let message = "cannot create partitioned table as inheritance child";
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            table.partitioning = Some((**by).clone());
        }
        options.apply(&mut table)?;
        options.sharding.apply(catalog, &mut table, ids)?;
        table.check_places()?;
        stored_key::put_in(catalog, &mut table, None);
        table.storage_since = now;
        change.tables.push(table.id);
        change.writes.push(codec::put_table(&table)?);
    }
    Ok(())
}

pub(super) fn table_of(catalog: &CatalogSnapshot, id: ObjectId) -> SqlResult<TableDef> {
    let table = catalog.table_by_id(id);
    table
        .map(|t| TableDef::clone(t))
        .ok_or_else(|| SqlError::new(SqlState::UNDEFINED_TABLE, "the table was dropped"))
}

pub(crate) fn set_options(
    catalog: &CatalogSnapshot,
    subject: Subject<'_>,
    if_exists: bool,
    options: &TableOptions,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    if let Some((table, index)) = subject.index(catalog) {
        return set_index_parameters(table, index.id, options, change);
    }
    let before = match subject.expect_table(catalog) {
        Ok(table) => table,
        // Views and sequences have no storage to record anything of.
        Err(_) if subject.is_relation() && !options.recordings.is_empty() => return Ok(()),
        Err(missing) => return skip_if(if_exists, missing, change),
    };
    let mut table = TableDef::clone(before);
    options.apply(&mut table)?;
    if table != **before {
        table.check_places()?;
        table.check_group_placement(catalog)?;
        change.tables.push(table.id);
        change.writes.push(codec::put_table(&table)?);
    }
    Ok(())
}

fn set_index_parameters(
    table: &TableDef,
    id: IndexId,
    options: &TableOptions,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    if options.recordings.is_empty() {
        return Err(SqlError::unsupported("this parameter of an index"));
    }
    let mut table = table.clone();
    for index in table.indexes.iter_mut().filter(|index| index.id == id) {
        for recording in &options.recordings {
            if let Recording::Parameter(name, value) = recording {
                index.recorded.parameters.set(name, value.as_deref());
            }
        }
    }
    changed(table, change)
}

/// The definition of a table with these columns, this primary key and these unique keys.
pub fn new_table(
    catalog: &CatalogSnapshot,
    name: &QualifiedName,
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
    let mut table = TableDef { locale: catalog.default_order(), ..bare_table(id, name, defs) };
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

/// The definition of a column with its type looked up.
pub(super) fn column_def(
    catalog: &CatalogSnapshot,
    column: &NewColumn,
    id: ColumnId,
) -> SqlResult<ColumnDef> {
    let (ty, of) = column.ty.resolve(catalog)?;
    let collation = column.ty.bytewise_collation().or_else(|| of.as_ref()?.recorded_collation());
    if matches!(ty, PgType::Unknown | PgType::Void) {
        let message = format!("column \"{}\" has pseudo-type {ty}", column.name);
        return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    let inherited =
        of.as_ref().filter(|def| def.ty().oid() == ty.oid()).and_then(|def| match &def.kind {
            TypeKind::Domain(domain) => domain.default.clone(),
            _ => None,
        });
    let domain = of.and_then(|def| def.domain_of(ty));
    let has_own_default = column.default.is_some() && domain.is_some();
    Ok(ColumnDef {
        nullable: column.nullable,
        default: column.default.clone().or(inherited),
        domain,
        generated: column.generated.clone(),
        computed_in: column.generated.as_ref().map_or(0, |_| quorate_catalog::meanings::CURRENT),
        recorded: RecordedColumn { collation, has_own_default, ..RecordedColumn::default() },
        ..ColumnDef::of(id, short_name(&column.name), ty)
    })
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
    column.default = Some(DefaultExpr { sql: sequences::change::next_value_of(&def.name) });
    (column.nullable, column.identity) = (false, new.identity);
    change.writes.push(codec::put_sequence(&def)?);
    Ok(())
}

/// `TRUNCATE … RESTART IDENTITY`
fn restart_sequences(
    catalog: &CatalogSnapshot,
    table: ObjectId,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    for def in sequences::change::owned(catalog, table, None) {
        change.writes.push(WriteOp::put(def.key(), def.beginning().encode()));
        change.sequences.push(def.id);
        if def.cache > 1 {
            // This ends the blocks of the gateways that miss the request to discard them.
            let mut def = def.clone();
            def.generation += 1;
            change.writes.push(codec::put_sequence(&def)?);
        }
    }
    Ok(())
}

fn drop_table(
    catalog: &CatalogSnapshot,
    subject: Subject<'_>,
    if_exists: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let name = subject.name;
    let wrong = |hint: Option<&str>| {
        let message = format!("\"{name}\" is not a table");
        let error = SqlError::new(SqlState::WRONG_OBJECT_TYPE, message);
        Err(hint.into_iter().fold(error, SqlError::with_hint))
    };
    let Some(table) = subject.table(catalog) else {
        if subject.view(catalog).is_some() {
            return wrong(Some("Use DROP VIEW to remove a view."));
        }
        if subject.is_relation() {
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
pub(crate) fn remove(catalog: &CatalogSnapshot, table: &TableDef, change: &mut CatalogChange) {
    change.tables.push(table.id);
    // The rows of a damaged table may be another's. The search for leaks frees them if not.
    change.garbage.extend(table.spans().into_iter().filter(|_| table.damage.is_none()));
    let key = table
        .damage
        .as_ref()
        .map_or_else(|| quorate_catalog::table_key(table.id), |damage| damage.key.clone());
    change.writes.push(WriteOp::delete(key));
    for def in sequences::change::owned(catalog, table.id, None) {
        sequences::change::forget(def, change);
    }
}

/// New storage from a time on, for a table that keeps its definition.
pub(crate) fn empty(
    table: &mut TableDef,
    (storage, since): (ObjectId, Timestamp),
    change: &mut CatalogChange,
) {
    change.garbage.extend(table.spans());
    (table.storage_id, table.storage_since) = (storage, since);
}

/// The table gets new storage from a time on.
fn truncate(
    catalog: &CatalogSnapshot,
    name: &QualifiedName,
    (storage, since): (ObjectId, Timestamp),
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let mut table = TableDef::clone(catalog.expect_table(name)?);
    if table.materialized.is_some() {
        let message = format!("\"{name}\" is not a table");
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    table.recorded.truncations += 1;
    empty(&mut table, (storage, since), change);
    changed(table, change)
}
