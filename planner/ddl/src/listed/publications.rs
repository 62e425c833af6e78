//! Creates and changes publications, and keeps them in step with their tables.

use std::collections::BTreeSet;

use quorate_catalog::expressions::{columns_of, with_columns_renamed};
use quorate_catalog::extensions::Home;
use quorate_catalog::listed::publications::{Member, Operation, Publication};
use quorate_catalog::listed::{Listed, ListedDef};
use quorate_catalog::names::{Names, is_temporary};
use quorate_catalog::store::change::after;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ColumnDef, ColumnId, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::{PUBLIC, QualifiedName};

use super::change::{depended_on, put};
use crate::messages::{no_column, no_schema, note};

/// What a statement does with a publication.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Verb {
    Create,
    Add,
    Set,
    Drop,
    SetOptions,
}

/// A table as a statement names it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct NamedTable {
    pub name: QualifiedName,
    pub is_only: bool,
    pub columns: Option<Vec<String>>,
    pub filter: Option<String>,
}

/// `CREATE PUBLICATION`, or an `ALTER PUBLICATION` that changes what is published.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct PublicationChange {
    pub(super) verb: Verb,
    pub(super) has_all_tables: bool,
    pub(super) tables: Vec<NamedTable>,
    /// `None` is the current schema, until the names are resolved.
    pub(super) schemas: Vec<Option<String>>,
    pub(super) operations: Option<Vec<Operation>>,
    pub(super) is_via_root: Option<bool>,
}

fn error<T>(state: SqlState, message: String) -> SqlResult<T> {
    Err(SqlError::new(state, message))
}

fn publishable<'c>(catalog: &'c CatalogSnapshot, name: &QualifiedName) -> SqlResult<&'c TableDef> {
    if let Some(table) = catalog.table(name).filter(|table| table.is_publishable()) {
        return Ok(table);
    } else if !catalog.is_taken(name) {
        return Err(SqlError::undefined_relation(name));
    }
    let message = format!("cannot add relation \"{}\" to publication", name.local());
    Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
        .with_detail("Only permanent tables that are logged can be published."))
}

fn column_of<'t>(table: &'t TableDef, name: &str) -> SqlResult<&'t ColumnDef> {
    table.column_named(name).ok_or_else(|| no_column(name, &table.name))
}

fn column_list(table: &TableDef, names: &[String]) -> SqlResult<Vec<ColumnId>> {
    let mut ids = Vec::new();
    for name in names {
        let column = column_of(table, name)?;
        if column.generated.is_some() {
            let message =
                format!("cannot use generated column \"{name}\" in publication column list");
            return error(SqlState::INVALID_COLUMN_REFERENCE, message);
        } else if ids.contains(&column.id) {
            let message = format!("duplicate column \"{name}\" in publication column list");
            return error(SqlState::DUPLICATE_OBJECT, message);
        }
        ids.push(column.id);
    }
    ids.sort_unstable();
    Ok(ids)
}

fn home(catalog: &CatalogSnapshot, schema: &str) -> SqlResult<Home> {
    match catalog.schema(schema) {
        _ if schema == PUBLIC && catalog.has_schema(PUBLIC) => Ok(Home::Public),
        Some(def) if !is_temporary(schema) => Ok(Home::Schema(def.id)),
        _ if catalog.has_schema(schema) || schema.starts_with("pg_") => {
            let message = format!("cannot add schema \"{schema}\" to publication");
            error(SqlState::INVALID_PARAMETER_VALUE, message)
        }
        _ => Err(no_schema(schema)),
    }
}

impl NamedTable {
    fn member(&self, catalog: &CatalogSnapshot) -> SqlResult<Member> {
        let table = publishable(catalog, &self.name)?;
        for name in self.filter.iter().flat_map(|sql| columns_of(sql)) {
            column_of(table, &name)?;
        }
        let columns = self.columns.as_ref().map(|names| column_list(table, names)).transpose()?;
        Ok(Member { table: table.id, columns, filter: self.filter.clone() })
    }
}

/// Refuses the column lists and filters that would have no effect.
fn check_clauses(
    catalog: &CatalogSnapshot,
    publication: &Publication,
    name: &str,
) -> SqlResult<()> {
    for Member { table, columns, filter } in &publication.members {
        let Some(table) = catalog.table_by_id(*table) else { continue };
        let has_clause = columns.is_some() || filter.is_some();
        let detail = if has_clause && table.partitioning.is_some() && !publication.is_via_root {
            "A partitioned table needs publish_via_partition_root for that."
        } else if columns.is_some() && !publication.schemas.is_empty() {
            "Column lists cannot be specified in publications containing FOR TABLES IN SCHEMA."
        } else {
            continue;
        };
        let message = format!(
            "cannot use a column list or a WHERE clause for relation \"{}\" in publication \
             \"{name}\"",
            table.name.local()
        );
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).with_detail(detail));
    }
    Ok(())
}

impl PublicationChange {
    pub(super) fn new(verb: Verb) -> Self {
        Self {
            verb,
            has_all_tables: false,
            tables: Vec::new(),
            schemas: Vec::new(),
            operations: None,
            is_via_root: None,
        }
    }

    pub(super) fn resolve_names(&mut self, names: Names<'_>) -> SqlResult<()> {
        for table in &mut self.tables {
            table.name = names.resolve(&table.name)?;
        }
        for schema in self.schemas.iter_mut().filter(|schema| schema.is_none()) {
            let current = names.path().iter().find(|schema| !is_temporary(schema));
            let message = "no schema has been selected for CURRENT_SCHEMA";
            let missing = || SqlError::new(SqlState::INVALID_SCHEMA_NAME, message);
            *schema = Some(current.ok_or_else(missing)?.clone());
        }
        Ok(())
    }

    /// Adds the present descendants of the tables that are named without `ONLY`.
    pub(crate) fn add_children(&mut self, catalog: &CatalogSnapshot) {
        let mut known = BTreeSet::from_iter(self.tables.iter().map(|table| table.name.clone()));
        let mut added = Vec::new();
        for named in self.tables.iter().filter(|table| !table.is_only) {
            let table = catalog.table(&named.name).filter(|table| table.partitioning.is_none());
            let all = table.into_iter().flat_map(|table| catalog.with_descendants(table));
            let new = all.filter(|table| known.insert(table.name.clone()));
            added.extend(new.map(|table| NamedTable { name: table.name.clone(), ..named.clone() }));
        }
        self.tables.extend(added);
    }

    /// Calls `bind` with each row filter and its table.
    pub(crate) fn bind_filters(
        &mut self,
        catalog: &CatalogSnapshot,
        bind: impl Fn(&mut String, &TableDef) -> SqlResult<()>,
    ) -> SqlResult<()> {
        for NamedTable { name, filter, .. } in &mut self.tables {
            if let Some(sql) = filter {
                bind(sql, publishable(catalog, name)?)?;
            }
        }
        Ok(())
    }

    fn add(&self, catalog: &CatalogSnapshot, to: &mut Publication, name: &str) -> SqlResult<()> {
        let taken = |kind: &str, object: &str| {
            let message =
                format!("{kind} \"{object}\" is already member of publication \"{name}\"");
            error(SqlState::DUPLICATE_OBJECT, message)
        };
        let known = to.clone();
        for table in &self.tables {
            let member = table.member(catalog)?;
            let is_plain = member.columns.is_none() && member.filter.is_none();
            match to.members.binary_search_by_key(&member.table, |other| other.table) {
                Err(place) => to.members.insert(place, member),
                // A statement may name a table twice.
                Ok(place)
                    if is_plain
                        && to.members[place] == member
                        && known.member(member.table).is_none() => {}
                Ok(_) => return taken("relation", table.name.local()),
            }
        }
        for schema in self.schemas.iter().flatten() {
            let home = home(catalog, schema)?;
            if known.schemas.contains(&home) {
                return taken("schema", schema);
            } else if !to.schemas.contains(&home) {
                to.schemas.push(home);
            }
        }
        Ok(())
    }

    fn remove(&self, catalog: &CatalogSnapshot, from: &mut Publication) -> SqlResult<()> {
        let known = from.clone();
        for NamedTable { name, .. } in &self.tables {
            let table = catalog.id_of_relation(name);
            let table = table.ok_or_else(|| SqlError::undefined_relation(name))?;
            if known.member(table).is_none() {
                let name = name.local();
                let message = format!("relation \"{name}\" is not part of the publication");
                return error(SqlState::UNDEFINED_OBJECT, message);
            }
            from.members.retain(|member| member.table != table);
        }
        for schema in self.schemas.iter().flatten() {
            let home = home(catalog, schema)?;
            if !known.schemas.contains(&home) {
                let message =
                    format!("tables from schema \"{schema}\" are not part of the publication");
                return error(SqlState::UNDEFINED_OBJECT, message);
            }
            from.schemas.retain(|other| *other != home);
        }
        Ok(())
    }

    /// The publication of a name after this change. `old` is `None` for a new one.
    pub(super) fn applied(
        &self,
        catalog: &CatalogSnapshot,
        old: Option<&Publication>,
        name: &str,
    ) -> SqlResult<Listed> {
        let mut new = old.cloned().unwrap_or_else(|| Publication {
            has_all_tables: self.has_all_tables,
            operations: Operation::ALL.to_vec(),
            is_via_root: false,
            members: Vec::new(),
            schemas: Vec::new(),
        });
        new.operations = self.operations.clone().unwrap_or(new.operations);
        new.is_via_root = self.is_via_root.unwrap_or(new.is_via_root);
        match self.verb {
            Verb::SetOptions => {}
            Verb::Add | Verb::Set | Verb::Drop if new.has_all_tables => {
                let message = format!("publication \"{name}\" is defined as FOR ALL TABLES");
                return error(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
            }
            Verb::Create | Verb::Add => self.add(catalog, &mut new, name)?,
            Verb::Set => {
                new.members.clear();
                new.schemas.clear();
                self.add(catalog, &mut new, name)?;
            }
            Verb::Drop => self.remove(catalog, &mut new)?,
        }
        check_clauses(catalog, &new, name)?;
        Ok(Listed::Publication(Box::new(new)))
    }
}

/// Adapts a member to a change of its table. Returns a column that it needs and that is gone.
fn follow_table(member: &mut Member, [old, new]: [&TableDef; 2]) -> SqlResult<Option<String>> {
    let name = old.name.local();
    if new.recorded.is_unlogged {
        let message = format!("cannot change table \"{name}\" to unlogged because it is published");
        return error(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
    }
    let filtered = member.filter.iter().flat_map(|sql| columns_of(sql));
    let filtered = Vec::from_iter(filtered.filter_map(|name| old.column_named(&name)));
    let listed = member.columns.iter().flatten().filter_map(|id| old.column(*id));
    let mut used = listed.chain(filtered.iter().copied());
    if let Some(gone) = used.find(|column| new.column(column.id).is_none()) {
        return Ok(Some(format!("column {} of table {}", gone.name, old.name.sql())));
    }
    let is_retyped = |column: &&ColumnDef| {
        new.column(column.id).is_some_and(|kept| kept.ty.oid() != column.ty.oid())
    };
    if filtered.iter().any(is_retyped) {
        let message = "cannot alter type of a column used by a publication WHERE clause";
        return error(SqlState::FEATURE_NOT_SUPPORTED, message.to_owned());
    }
    let renamed = |name: &str| {
        let kept = new.column(old.column_named(name)?.id)?;
        (kept.name != name).then(|| kept.name.clone())
    };
    if let Some(sql) = &mut member.filter
        && filtered.iter().any(|column| renamed(&column.name).is_some())
    {
        *sql = with_columns_renamed(sql, renamed)?;
    }
    Ok(None)
}

/// Adds to a change what it means for publications: tables and schemas that are gone, and columns
/// that are dropped or renamed.
pub(crate) fn follow(
    before: &CatalogSnapshot,
    cascade: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    if before.publications().next().is_none() || change.writes.is_empty() {
        return Ok(());
    }
    let left = after(before, change)?;
    for (known, _) in left.publications() {
        let mut def = known.clone();
        let ListedDef { name, body, .. } = &mut def;
        let Listed::Publication(publication) = body else { continue };
        publication.schemas.retain(|home| left.name_of_home(*home).is_some());
        for mut member in std::mem::take(&mut publication.members) {
            let Some(new) = left.table_by_id(member.table) else { continue };
            let old = before.table_by_id(member.table).filter(|_| change.tables.contains(&new.id));
            let gone = old.map(|old| follow_table(&mut member, [old, new])).transpose()?;
            let Some(column) = gone.flatten() else {
                publication.members.push(member);
                continue;
            };
            let table = new.name.sql();
            let name = name.local();
            let dependent = format!("publication of table {table} in publication {name}");
            if !cascade {
                return Err(depended_on(&column, &dependent));
            }
            note(change, format!("drop cascades to {dependent}"));
        }
        // A publication that stays as it is must not become a dependency of the change.
        if def != *known {
            put(&left, &def, change)?;
        }
    }
    Ok(())
}
