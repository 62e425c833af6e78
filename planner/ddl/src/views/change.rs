//! Creates, refreshes and drops the relations that are made of a query.

use quorate_catalog::kv::WriteOp;
use quorate_catalog::schemas::PG_CATALOG;
use quorate_catalog::store::change::changed;
use quorate_catalog::store::codec;
use quorate_catalog::views::{Materialized, ViewDef};
use quorate_catalog::{
    CatalogChange, CatalogSnapshot, ColumnDef, ColumnId, IndexDef, IndexId, NewType, ObjectId,
    TableDef,
};
use quorate_proto::Timestamp;
use quorate_types::PgType;
use quorate_types::array::element_of;
use quorate_types::collation::{Bytewise, CollationId};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;

use super::{NewQuery, NewRelation, RelationKind, SchemaChoice, ViewOp};
use crate::messages::{exists, missing, note, short_name, shortened};
use crate::subjects::{Subject, Subjects};
use crate::tables;
use crate::tables::{NewColumn, stored_key};

#[derive(Clone, Copy)]
struct Dropping {
    if_exists: bool,
    materialized: bool,
}

#[derive(Clone, Copy)]
struct Refreshing {
    concurrently: bool,
    with_data: bool,
}

impl ViewOp {
    pub(crate) fn apply(
        &self,
        catalog: &CatalogSnapshot,
        subjects: &Subjects,
        ids: &mut dyn FnMut() -> u64,
        now: Timestamp,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        match self {
            Self::Create(new) => new.create(catalog, ids, now, change),
            Self::Drop { names, if_exists, materialized, .. } => drop(
                catalog,
                subjects,
                names,
                Dropping { if_exists: *if_exists, materialized: *materialized },
                change,
            ),
            Self::Refresh { name, concurrently, with_data } => refresh(
                catalog,
                subjects.get(name),
                Refreshing { concurrently: *concurrently, with_data: *with_data },
                (ObjectId(ids()), now),
                change,
            ),
        }
    }
}

fn invalid(message: String) -> SqlError {
    SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message)
}

fn wrong_type(name: &QualifiedName, what: &str, hint: &str) -> SqlError {
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is not a {what}"))
        .with_hint(hint)
}

impl NewRelation {
    /// The relation's columns, with their final names.
    fn columns(&self) -> SqlResult<Vec<(String, PgType)>> {
        let mut columns = self.query.columns.clone();
        if self.columns.len() > columns.len() {
            return Err(SqlError::syntax(match self.kind {
                RelationKind::View => "CREATE VIEW specifies more column names than columns",
                _ => "too many column names were specified",
            }));
        }
        for ((name, _), given) in columns.iter_mut().zip(&self.columns) {
            *name = short_name(given);
        }
        Ok(columns)
    }

    pub(crate) fn create(
        &self,
        catalog: &CatalogSnapshot,
        ids: &mut dyn FnMut() -> u64,
        now: Timestamp,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        let name = shortened(&self.name);
        if self.schema_choice == SchemaChoice::TemporaryReads {
            note(change, format!("view \"{}\" will be a temporary view", name.local()));
        }
        match (self.kind, catalog.view(&name)) {
            (RelationKind::View, Some(view)) if self.replace => return self.replace(view, change),
            _ if catalog.is_taken(&name) => return exists(&name, self.if_not_exists, change),
            _ => {}
        }
        let id = ObjectId(ids());
        let columns = self.columns()?;
        let NewQuery { sql, reads, uses, .. } = self.query.clone();
        if self.kind == RelationKind::View {
            let columns = view_columns(&columns, &self.query.collations)?;
            let mut view =
                ViewDef { uses, ..ViewDef::of(id.unmarked(), name, columns, sql, reads) };
            self.options.apply(&mut view);
            change.writes.push(codec::put_view(&view)?);
            return Ok(());
        }
        let column = |(name, ty): &(String, PgType)| NewColumn::of(name.clone(), *ty);
        let mut columns: Vec<NewColumn> = columns.iter().map(column).collect();
        // Only its query writes to a materialized view.
        let domains = self.query.domains.iter().filter(|_| self.kind == RelationKind::Table);
        for (column, domain) in columns.iter_mut().zip(domains) {
            if let (Some(def), NewType::Known(ty)) =
                (domain.and_then(|id| catalog.type_by_id(id)), &column.ty)
                && [Some(*ty), element_of(*ty)].contains(&Some(def.ty()))
            {
                column.ty = NewType::Named { name: def.name.clone(), array: *ty != def.ty() };
            }
        }
        for (column, collation) in columns.iter_mut().zip(&self.query.collations) {
            let ty = column.ty.resolve(catalog)?.0;
            if element_of(ty).unwrap_or(ty) != PgType::Name {
                let name = |known: Bytewise| QualifiedName::new(PG_CATALOG, known.name());
                column.ty.collate(collation.bytewise().map(name));
            }
            if let NewType::Known(ty) = &mut column.ty {
                *ty = ty.with_collated_texts(collation.typed());
            }
        }
        let mut table = tables::change::new_table(catalog, &name, &columns, (None, &[]), id)?;
        table.storage_since = now;
        if self.kind == RelationKind::Materialized {
            let populated = self.with_data;
            table.materialized = Some(Materialized { sql, reads, uses, populated });
        }
        if !self.storage.expiry.is_empty() {
            return Err(SqlError::unsupported("expiry in a relation that a query creates")
                .with_hint("A table can get it afterwards, with ALTER TABLE … SET."));
        }
        self.storage.apply(&mut table)?;
        self.storage.sharding.apply(catalog, &mut table, ids)?;
        table.check_places()?;
        // The query fills the table before its range can be placed.
        if table.places.is_binding {
            return Err(SqlError::unsupported("binding constraints for the result of a query")
                .with_hint(quorate_catalog::tables::places::PREFERENCE_HINT));
        }
        stored_key::put_in(catalog, &mut table, None);
        change.tables.push(table.id);
        change.writes.push(codec::put_table(&table)?);
        Ok(())
    }

    /// `CREATE OR REPLACE VIEW`: columns may be added at the end.
    fn replace(&self, old: &ViewDef, change: &mut CatalogChange) -> SqlResult<()> {
        let mut columns = view_columns(&self.columns()?, &self.query.collations)?;
        if columns.len() < old.columns.len() {
            return Err(invalid(String::from("cannot drop columns from view")));
        }
        for (old, new) in old.columns.iter().zip(&mut columns) {
            new.default.clone_from(&old.default);
            new.recorded.has_own_default = old.recorded.has_own_default;
            let name = &old.name;
            let to = &new.name;
            if name != to {
                let message = format!("cannot change name of view column \"{name}\" to \"{to}\"");
                return Err(invalid(message).with_hint(
                    "Use ALTER VIEW ... RENAME COLUMN ... to change name of view column instead.",
                ));
            }
            if old.ty != new.ty && old.ty != new.ty.uncollated() {
                let from = old.ty.sql_name();
                let to = new.ty.sql_name();
                return Err(invalid(format!(
                    "cannot change data type of view column \"{name}\" from {from} to {to}"
                )));
            }
            if let Some(from) = &old.recorded.collation
                && let Some(to) = new.recorded.collation.as_ref().filter(|to| *to != from)
            {
                return Err(invalid(format!(
                    "cannot change collation of view column \"{name}\" from \"{from}\" to \"{to}\""
                )));
            }
        }
        let NewQuery { sql, reads, uses, .. } = self.query.clone();
        let plain = ViewDef::of(old.id, old.name.clone(), columns, sql, reads);
        let mut view =
            ViewDef { uses, comment: old.comment.clone(), rules: old.rules.clone(), ..plain };
        self.options.apply(&mut view);
        change.writes.push(codec::put_view(&view)?);
        Ok(())
    }
}

fn view_columns(
    columns: &[(String, PgType)],
    collations: &[CollationId],
) -> SqlResult<Vec<ColumnDef>> {
    let mut out: Vec<ColumnDef> = Vec::with_capacity(columns.len());
    for (i, (name, ty)) in columns.iter().enumerate() {
        if out.iter().any(|known| known.name == *name) {
            let message = format!("column \"{name}\" specified more than once");
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        let id = ColumnId(u32::try_from(i).unwrap_or(u32::MAX).saturating_add(1));
        let mut column = ColumnDef::of(id, name.clone(), *ty);
        let bytewise = collations.get(i).and_then(|collation| collation.bytewise());
        column.recorded.collation = bytewise.map(|known| known.name().to_owned());
        out.push(column);
    }
    Ok(out)
}

/// `DROP VIEW`, `DROP MATERIALIZED VIEW`
fn drop(
    catalog: &CatalogSnapshot,
    subjects: &Subjects,
    names: &[QualifiedName],
    Dropping { if_exists, materialized }: Dropping,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    const TABLE: &str = "Use DROP TABLE to remove a table.";
    let mut ids = Vec::new();
    for name in names {
        let subject = subjects.get(name);
        let table = subject.table(catalog);
        let of_query = table.filter(|table| table.materialized.is_some());
        ids.push(match (materialized, subject.view(catalog), of_query) {
            (false, Some(view), _) => view.id,
            (true, _, Some(table)) => table.id,
            (true, Some(_), _) => {
                let hint = "Use DROP VIEW to remove a view.";
                return Err(wrong_type(name, "materialized view", hint));
            }
            (false, None, Some(_)) => {
                let hint = "Use DROP MATERIALIZED VIEW to remove a materialized view.";
                return Err(wrong_type(name, "view", hint));
            }
            (true, None, None) if table.is_some() => {
                return Err(wrong_type(name, "materialized view", TABLE));
            }
            (false, None, None) if table.is_some() => return Err(wrong_type(name, "view", TABLE)),
            _ => {
                let kind = if materialized { "materialized view" } else { "view" };
                missing(kind, name, if_exists, change)?;
                continue;
            }
        });
    }
    for id in ids {
        match catalog.table_by_id(id) {
            Some(table) => tables::change::remove(catalog, table, change),
            None => change.writes.push(WriteOp::delete(codec::view_key(id))),
        }
    }
    Ok(())
}

/// `REFRESH MATERIALIZED VIEW`: new storage, to be filled by its query.
fn refresh(
    catalog: &CatalogSnapshot,
    subject: Subject<'_>,
    Refreshing { concurrently, with_data }: Refreshing,
    (storage, since): (ObjectId, Timestamp),
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let name = subject.name;
    let table = subject.expect_table(catalog)?;
    let Some(stored) = &table.materialized else {
        let message = format!("\"{name}\" is not a materialized view");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    };
    let has_only_columns = |index: &IndexDef| {
        let mut places = index.written_order().into_iter();
        places.all(|place| table.column(index.columns[place].column).is_some_and(|def| !def.hidden))
    };
    let visible =
        |index: &&IndexDef| index.unique && index.id != IndexId::PRIMARY && has_only_columns(index);
    if concurrently && !table.indexes.iter().filter(visible).any(IndexDef::is_complete) {
        let message =
            format!("cannot refresh materialized view \"{}\" concurrently", name.sql_with_schema());
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(
            "Create a unique index with no WHERE clause on one or more columns of the \
             materialized view.",
        ));
    }
    let refreshed = Materialized { populated: with_data, ..stored.clone() };
    let mut table = TableDef { materialized: Some(refreshed), ..TableDef::clone(table) };
    tables::change::empty(&mut table, (storage, since), change);
    changed(table, change)
}
