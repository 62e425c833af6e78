//! Indexes: `CREATE INDEX`, `DROP INDEX`, and the keys of constraints.

use quorate_catalog::indexes::Method;
use quorate_catalog::indexes::Noted;
use quorate_catalog::indexes::vectors::shape_of;
use quorate_catalog::names::generated::{free_name, taken};
use quorate_catalog::store::change::changed;
use quorate_catalog::tables::key_types::check_type;
use quorate_catalog::tables::recorded::RepeatedKey;
use quorate_catalog::{
    CatalogChange, CatalogSnapshot, ColumnDef, ColumnId, IndexColumn, IndexDef, IndexId,
    IndexState, TableDef, Work,
};
use quorate_functions::terms::Scheme;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use super::{IndexOp, NewExpression, NewIndex, NewPart, PartOf, rebuilds};
use crate::constraints::{NewKey, foreign_keys};
use crate::messages::{constraint_exists, exists, missing, relation_exists, short_name};
use crate::partitions;
use crate::subjects::{Subject, Subjects};

/// Columns an index may have (PostgreSQL's own limit).
const COLUMNS_MAX: usize = 32;

impl IndexOp {
    pub(crate) fn apply(
        &self,
        catalog: &CatalogSnapshot,
        subjects: &Subjects,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        match self {
            Self::Create(new) => new.create(catalog, subjects.get(&new.table), change),
            Self::Rebuild { index, if_stale: true, .. }
                if subjects.get(index).index(catalog).is_some_and(|(_, found)| !found.stale) =>
            {
                Ok(())
            }
            Self::Rebuild { index, online, .. } => {
                rebuilds::begin(catalog, subjects.get(index), *online, change)
            }
            Self::Drop { names, if_exists, .. } => names
                .iter()
                .try_for_each(|name| drop(catalog, subjects.get(name), *if_exists, change)),
        }
    }
}

impl NewIndex {
    /// Checks the operator classes of a unique index that a client makes.
    ///
    /// # Errors
    /// `0A000` for a class under which other values are equal.
    pub fn check_classes(&self, catalog: &CatalogSnapshot, table: &TableDef) -> SqlResult<()> {
        let is_taken = |name: &String| catalog.is_taken(&table.name.with_local(&short_name(name)));
        if !self.unique || self.name.as_ref().is_some_and(is_taken) {
            return Ok(());
        }
        self.parts.iter().try_for_each(|part| part.check_class(table))
    }

    /// Whether the index can be built as an inverted one.
    fn is_inverted(&self, table: &TableDef) -> bool {
        if self.inverted.is_some_and(Method::is_for_vectors) {
            let [part] = &self.parts[..] else { return false };
            return part.ty(table).and_then(|ty| shape_of(ty, part.class.as_deref())).is_some();
        }
        let has_terms = |part: &NewPart| {
            part.ty(table).and_then(|ty| Scheme::of(ty, part.class.as_deref())).is_some()
        };
        self.inverted.is_some() && !self.unique && self.parts.iter().all(has_terms)
    }

    /// Whether an ordered index stands in for the method: all parts are numbers, times or the like.
    fn is_ordered(&self, table: &TableDef) -> bool {
        use PgType::{Date, Interval, Time, Timestamp, TimestampTz, Uuid};
        let is_scalar = |ty: PgType| {
            ty.is_number()
                || matches!(ty.plain(), Date | Interval | Time | Timestamp | TimestampTz | Uuid)
        };
        let fits = match self.inverted {
            Some(Method::Brin) => true,
            Some(Method::Gist) => self.parts.len() == 1,
            _ => false,
        };
        fits && self.parts.iter().all(|part| part.ty(table).is_some_and(is_scalar))
    }

    pub(crate) fn create(
        &self,
        catalog: &CatalogSnapshot,
        subject: Subject<'_>,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        let mut table = TableDef::clone(subject.expect_table(catalog)?);
        let name = match &self.name {
            Some(name) => table.name.with_local(&short_name(name)),
            None => free_name(catalog, &table, &self.names(), "idx"),
        };
        let is_recorded =
            |index: &IndexDef| self.rebuilds && index.name == name && !index.has_entries();
        let recorded = table.indexes.iter().position(is_recorded);
        if recorded.is_none() && self.rebuilds {
            return Ok(());
        }
        if recorded.is_none() && catalog.is_taken(&name) {
            return exists(&name, self.if_not_exists, change);
        }
        let id = IndexId(table.next_index_id);
        table.next_index_id += 1;
        let ordered_as = self.inverted.filter(|_| self.is_ordered(&table));
        let is_built = ordered_as.is_some() || self.is_inverted(&table);
        if let Some(sql) = self.noted.as_ref().filter(|_| !is_built) {
            return self.record(table, self.empty(id, name), sql, change);
        }
        let new = self.empty(id, name);
        let IndexDef { noted, comment, mut recorded, .. } =
            recorded.map_or_else(|| new.clone(), |place| table.indexes.remove(place));
        let columns = parts_of(&mut table, &self.parts, self.inverted.is_some())?;
        recorded.repeated_keys = repeated_keys(&mut table, &self.parts)?;
        let by = table.partitioning.clone().filter(|_| self.unique);
        let include = self.include.iter().map(|name| column(&table, name, false).map(|c| c.id));
        let include = include.collect::<SqlResult<_>>()?;
        let predicate = self
            .predicate
            .as_ref()
            .map(|expression| compute(&mut table, expression))
            .transpose()?;
        table.indexes.push(IndexDef {
            unique: self.unique,
            state: if self.online { IndexState::DeleteOnly } else { IndexState::Building },
            predicate,
            include,
            nulls_equal: self.nulls_equal,
            hash: self.hash,
            inverted: self.inverted.filter(|_| ordered_as.is_none()),
            ordered_as,
            noted,
            comment,
            recorded,
            columns,
            ..new
        });
        if let Some(by) = by {
            by.check(&table)?;
        }
        change.work = Some(Work::Index(table.id, id));
        changed(table, change)
    }

    /// An index without columns that has the statement's parameters.
    pub(crate) fn empty(&self, id: IndexId, name: QualifiedName) -> IndexDef {
        let mut index = IndexDef::of(id, name, Vec::new());
        index.recorded.parameters = self.parameters.clone();
        index.recorded.unattached = self.unattached.to_vec();
        index
    }

    /// Records an index that cannot be built, and sends the client a notice.
    fn record(
        &self,
        mut table: TableDef,
        index: IndexDef,
        sql: &str,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        let names = self.column_names().into_iter();
        let columns = names.map(|name| column(&table, name, false).map(|column| column.id));
        let noted = Noted { sql: sql.to_owned(), columns: columns.collect::<SqlResult<_>>()? };
        let name = &index.name;
        let message = format!("index \"{name}\" is recorded but not built, so no query uses it");
        let hint = "The manual lists the indexes that are built. A vector needs dimensions.";
        change
            .notices
            .push(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message).with_hint(hint));
        if self.rebuilds {
            return Ok(());
        }
        table.indexes.push(IndexDef { noted: Some(noted), ..index });
        changed(table, change)
    }
}

/// The computed part of a table that an expression is.
pub(crate) fn compute(table: &mut TableDef, new: &NewExpression) -> SqlResult<ColumnId> {
    for name in &new.columns {
        column(table, name, false)?;
    }
    let ty = new.ty.ok_or_else(|| SqlError::internal("an expression without a type"))?;
    let same = |part: &&ColumnDef| part.generated.as_ref() == Some(&new.sql) && part.ty == ty;
    if let Some(known) = table.computed.iter().find(same) {
        return Ok(known.id);
    }
    let id = ColumnId(table.next_column_id);
    table.next_column_id += 1;
    let computed_in = quorate_catalog::meanings::CURRENT;
    let part = ColumnDef { computed_in, ..ColumnDef::of(id, new.sql.clone(), ty) };
    table.computed.push(ColumnDef { generated: Some(new.sql.clone()), hidden: true, ..part });
    Ok(id)
}

pub(crate) fn column<'t>(
    table: &'t TableDef,
    name: &str,
    constraint: bool,
) -> SqlResult<&'t ColumnDef> {
    table.column_named(name).ok_or_else(|| {
        let message = match constraint {
            true => format!("column \"{name}\" named in key does not exist"),
            false => format!("column \"{name}\" does not exist"),
        };
        SqlError::new(SqlState::UNDEFINED_COLUMN, message)
    })
}

fn check_count(count: usize) -> SqlResult<()> {
    match count > COLUMNS_MAX {
        true => Err(SqlError::new(
            SqlState::TOO_MANY_COLUMNS,
            format!("cannot use more than {COLUMNS_MAX} columns in an index"),
        )),
        false => Ok(()),
    }
}

fn id_of(table: &mut TableDef, part: &NewPart) -> SqlResult<ColumnId> {
    match &part.of {
        PartOf::Column(name) => Ok(column(table, name, false)?.id),
        PartOf::Expression(expression, _) => compute(table, expression),
    }
}

/// The parts that [`parts_of`] leaves out.
fn repeated_keys(table: &mut TableDef, parts: &[NewPart]) -> SqlResult<Vec<RepeatedKey>> {
    let ids = parts.iter().map(|part| id_of(table, part)).collect::<SqlResult<Vec<_>>>()?;
    let repeated = |(place, part): (usize, &NewPart)| {
        let original = ids[..place].iter().position(|id| *id == ids[place])?;
        let NewPart { descending, nulls_first, class, collation, of: _ } = part.clone();
        Some(RepeatedKey { place, original, descending, nulls_first, class, collation })
    };
    Ok(parts.iter().enumerate().filter_map(repeated).collect())
}

pub(crate) fn parts_of(
    table: &mut TableDef,
    parts: &[NewPart],
    is_inverted: bool,
) -> SqlResult<Vec<IndexColumn>> {
    check_count(parts.len())?;
    let mut out: Vec<IndexColumn> = Vec::new();
    for part in parts {
        let id = id_of(table, part)?;
        if !is_inverted {
            check_type(table.part(id).map_or(PgType::Unknown, |part| part.ty))?;
        }
        if out.iter().all(|known| known.column != id) {
            let NewPart { descending, nulls_first, class, collation, of: _ } = part.clone();
            out.push(IndexColumn { column: id, descending, nulls_first, class, collation });
        }
    }
    Ok(out)
}

/// The columns of a constraint.
fn key_columns(table: &TableDef, names: &[String]) -> SqlResult<Vec<IndexColumn>> {
    check_count(names.len())?;
    let mut out: Vec<IndexColumn> = Vec::new();
    for name in names {
        let column = column(table, name, true)?;
        check_type(column.ty)?;
        if out.iter().any(|known| known.column == column.id) {
            let message = format!("column \"{name}\" appears twice in a key constraint");
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        out.push(IndexColumn::of(column.id));
    }
    Ok(out)
}

/// The index of a PRIMARY KEY or UNIQUE constraint.
pub(crate) fn add_constraint(
    catalog: &CatalogSnapshot,
    table: &mut TableDef,
    key: &NewKey,
    (columns, label): (&str, &str),
) -> SqlResult<()> {
    let name = match &key.name {
        Some(name) => {
            let name = table.name.with_local(&short_name(name));
            if taken(catalog, table, &name) {
                return Err(relation_exists(&name));
            }
            let local = name.local();
            if table.checks.iter().any(|check| check.name == local)
                || table.foreign_keys.iter().any(|key| key.name == local)
            {
                return Err(constraint_exists(local, &table.name));
            }
            name
        }
        None => free_name(catalog, table, columns, label),
    };
    let index = IndexDef::of(IndexId(table.next_index_id), name, key_columns(table, &key.columns)?);
    table.next_index_id += 1;
    let nulls_equal = key.nulls_equal;
    let deferred = key.deferred;
    let unique = key.deferred.is_none();
    let include = key.include.iter().map(|name| column(table, name, true).map(|column| column.id));
    let index = IndexDef { include: include.collect::<SqlResult<_>>()?, ..index };
    table.indexes.push(IndexDef { unique, constraint: true, nulls_equal, deferred, ..index });
    Ok(())
}

/// `DROP INDEX`
pub(crate) fn drop(
    catalog: &CatalogSnapshot,
    subject: Subject<'_>,
    if_exists: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let name = subject.name;
    let Some((table, index)) = subject.index(catalog) else {
        if subject.is_relation() {
            return Err(SqlError::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("\"{name}\" is not an index"),
            ));
        }
        return missing("index", name, if_exists, change);
    };
    if index.constraint || index.id == IndexId::PRIMARY {
        return Err(SqlError::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            format!(
                "cannot drop index {name} because constraint {name} on table {} requires it",
                table.name
            ),
        )
        .with_hint(format!("You can drop constraint {name} on table {} instead.", table.name)));
    }
    partitions::change::refuse_drop(catalog, table, index)?;
    change.garbage.extend(table.index_spans(index.id));
    // A statement may drop several indexes of one table: each drop starts from the last one's.
    let pending = change.writes.iter().rposition(|w| w.key == quorate_catalog::table_key(table.id));
    let mut def = match pending {
        Some(at) => {
            let write = change.writes.remove(at);
            quorate_catalog::decode_table(&write.value.unwrap_or_default())?
        }
        None => TableDef::clone(table),
    };
    let id = index.id;
    def.indexes.retain(|i| i.id != id);
    foreign_keys::refuse_if_referred(catalog, table, &format!("index {name}"), |key| {
        let index_in =
            |table| quorate_catalog::tables::foreign_keys::key_index(table, &key.parent_columns);
        index_in(table).is_some() && index_in(&def).is_none()
    })?;
    def.forget_unused_parts();
    changed(def, change)
}
