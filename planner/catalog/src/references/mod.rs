//! What the names in a stored definition refer to, by id.
//!
//! The binder finds the references, so they are exact. A view stores those of its query, and is
//! bound through them. The names in the text serve people and older releases: when an object gets
//! another name, [`follow`] writes that name at each reference.

mod render;
mod stored;

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_types::PgType;
use quorate_types::error::SqlResult;

use crate::change::CatalogChange;
use crate::codec::{self, Definition};
use crate::defs::{ColumnDef, ObjectId, Reads, TableDef, ViewDef};
use crate::snapshot::CatalogSnapshot;
use crate::user_types::{TypeDef, TypeKind};
use crate::{after, alter_table, ddl};

pub use render::qualified;
pub use stored::{Form, Reference};

/// What kind of SQL a stored text is.
#[derive(Debug, Clone, Copy)]
pub enum Text<'a> {
    /// A query, with the relations as it knows them.
    Query(&'a Reads),
    /// An expression.
    Expression {
        /// The table whose columns it may read.
        table: &'a str,
        /// The columns of that table.
        columns: &'a [ColumnDef],
        /// The type that its value is converted to.
        ty: Option<PgType>,
    },
}

/// Binds a text in a catalog and returns its references; `None` if it cannot be bound.
pub type Finder<'a> = &'a dyn Fn(&Arc<CatalogSnapshot>, &str, Text<'_>) -> Option<Vec<Reference>>;

/// The references with other ids; none if an id has no counterpart.
pub fn renumbered(
    references: &[Reference],
    new: impl Fn(ObjectId) -> Option<ObjectId>,
) -> Vec<Reference> {
    let all = references.iter().map(|own| Some(Reference { id: new(own.id)?, ..*own }));
    all.collect::<Option<_>>().unwrap_or_default()
}

impl CatalogSnapshot {
    /// The name of a relation or a type.
    pub fn name_by_id(&self, id: ObjectId) -> Option<&str> {
        let relation = || {
            self.table_by_id(id).map(|own| &own.name).or_else(|| Some(&self.view_by_id(id)?.name))
        };
        let sequence = || self.sequences().find(|own| own.id == id).map(|own| &own.name);
        relation()
            .or_else(sequence)
            .or_else(|| Some(&self.type_by_id(id)?.name))
            .map(String::as_str)
    }

    fn type_by_id(&self, id: ObjectId) -> Option<&Arc<TypeDef>> {
        self.types().find(|own| own.id == id)
    }

    /// The columns that a query sees in a table or a view.
    fn columns_by_id(&self, id: ObjectId) -> Vec<ColumnDef> {
        match self.table_by_id(id) {
            Some(table) => TableDef::readable(table).visible_columns().cloned().collect(),
            None => self.view_by_id(id).map(|view| view.columns.clone()).unwrap_or_default(),
        }
    }
}

/// The id of a definition that SQL text must name differently than before.
fn renamed(before: &CatalogSnapshot, definition: &Definition) -> Option<ObjectId> {
    let (id, name) = match definition {
        Definition::Table(def) => (def.id, &def.name),
        Definition::View(def) => (def.id, &def.name),
        Definition::Type(def) => (def.id, &def.name),
        Definition::Sequence(def) => (def.id, &def.name),
        Definition::Schema(_) => return None,
    };
    let known = before.name_by_id(id)?;
    let keeps = |columns: &[ColumnDef]| {
        let is_there =
            |old: &ColumnDef| columns.iter().any(|own| own.id == old.id && own.name == old.name);
        before.columns_by_id(id).iter().all(is_there)
    };
    let is_same = match definition {
        Definition::Table(def) => keeps(&def.columns),
        Definition::View(def) => keeps(&def.columns),
        Definition::Type(def) => before.type_by_id(id).is_some_and(|old| old.ty() == def.ty()),
        Definition::Sequence(_) | Definition::Schema(_) => true,
    };
    (known != name || !is_same).then_some(id)
}

/// Adds to a change the definitions that name what it renames.
///
/// # Errors
/// `55006` if one of them is a table that is being altered.
pub fn follow(
    before: &CatalogSnapshot,
    change: &mut CatalogChange,
    find: Finder<'_>,
) -> SqlResult<()> {
    let mut ids = BTreeSet::new();
    for write in &change.writes {
        ids.extend(codec::definition_in(write)?.and_then(|own| renamed(before, &own)));
    }
    if ids.is_empty() {
        return Ok(());
    }
    let (before, after) = (Arc::new(before.clone()), Arc::new(after::after(before, change)?));
    let names = ids.iter().flat_map(|id| render::spellings(&before, *id)).collect();
    Following { before, after, ids, names, find }.write(change)
}

/// Removes the references from the definitions of a change, for a cluster with an older format.
pub fn forget(change: &mut CatalogChange) -> SqlResult<()> {
    for write in &mut change.writes {
        let Some(mut definition) = codec::definition_in(write)? else { continue };
        if let Some(references) = references_of(&mut definition).filter(|own| !own.is_empty()) {
            references.clear();
            *write = definition.put()?;
        }
    }
    Ok(())
}

/// Whether a change stores references.
pub fn are_stored(change: &CatalogChange) -> bool {
    let mut definitions =
        change.writes.iter().filter_map(|write| codec::definition_in(write).ok()?);
    definitions.any(|mut own| references_of(&mut own).is_some_and(|own| !own.is_empty()))
}

fn references_of(definition: &mut Definition) -> Option<&mut Vec<Reference>> {
    match definition {
        Definition::View(view) => Some(&mut view.references),
        Definition::Table(table) => table.materialized.as_mut().map(|own| &mut own.references),
        _ => None,
    }
}

/// A change in which some objects are renamed.
struct Following<'a> {
    before: Arc<CatalogSnapshot>,
    after: Arc<CatalogSnapshot>,
    ids: BTreeSet<ObjectId>,
    /// An expression that has none of these words need not be bound.
    names: Vec<String>,
    find: Finder<'a>,
}

impl Following<'_> {
    fn write(&self, change: &mut CatalogChange) -> SqlResult<()> {
        for view in self.after.views() {
            let mut new = ViewDef::clone(view);
            self.query(&mut new.sql, &mut new.references, &view.reads)?;
            if new != **view {
                change.writes.push(codec::put_view(&new)?);
            }
        }
        for def in self.after.types() {
            let (mut new, Some(old)) = (TypeDef::clone(def), self.before.type_by_id(def.id)) else {
                continue;
            };
            if let TypeKind::Domain(domain) = &mut new.kind {
                domain
                    .checks
                    .iter_mut()
                    .try_for_each(|own| self.of_domain(&mut own.sql, old.ty()))?;
                domain
                    .default
                    .iter_mut()
                    .try_for_each(|own| self.expression(&mut own.sql, ("", &[]), Some(old.ty())))?;
            }
            if new != **def {
                change.writes.push(codec::put_type(&new)?);
            }
        }
        for table in self.after.tables() {
            let (mut new, Some(old)) = (TableDef::clone(table), self.before.table_by_id(table.id))
            else {
                continue;
            };
            self.table(&mut new, old)?;
            if new == **table {
                continue;
            }
            if old.before.is_some() || old.held {
                return Err(alter_table::under_way(&old.name));
            }
            ddl::changed(new, change)?;
        }
        Ok(())
    }

    fn table(&self, table: &mut TableDef, old: &TableDef) -> SqlResult<()> {
        let row = (old.name.as_str(), old.columns.as_slice());
        for column in table.columns.iter_mut().chain(&mut table.computed) {
            let Some(ty) = old.part(column.id).map(|own| own.ty) else { continue };
            column
                .default
                .iter_mut()
                .try_for_each(|own| self.expression(&mut own.sql, row, Some(ty)))?;
            column.generated.iter_mut().try_for_each(|sql| self.expression(sql, row, Some(ty)))?;
            let checks = column.domain.iter_mut().flat_map(|own| &mut own.checks);
            checks.into_iter().try_for_each(|own| self.of_domain(&mut own.sql, ty))?;
        }
        let parts = table.computed.iter_mut().map(|part| &mut part.name);
        let checks = table.checks.iter_mut().map(|check| &mut check.sql);
        parts.chain(checks).try_for_each(|sql| self.expression(sql, row, None))?;
        table
            .materialized
            .iter_mut()
            .try_for_each(|own| self.query(&mut own.sql, &mut own.references, &own.reads))
    }

    fn of_domain(&self, sql: &mut String, ty: PgType) -> SqlResult<()> {
        let value = ColumnDef::of(crate::ColumnId(0), String::from("value"), ty);
        self.expression(sql, ("", &[value]), None)
    }

    fn may_name(&self, sql: &str) -> bool {
        self.names.iter().any(|name| crate::expressions::may_contain(sql, name))
    }

    fn expression(
        &self,
        sql: &mut String,
        (table, columns): (&str, &[ColumnDef]),
        ty: Option<PgType>,
    ) -> SqlResult<()> {
        if self.may_name(sql)
            && let Some(references) =
                (self.find)(&self.before, sql, Text::Expression { table, columns, ty })
        {
            *sql = render::after_change(
                sql,
                (&references, &Reads::new()),
                [&self.before, &self.after],
            )?;
        }
        Ok(())
    }

    fn query(
        &self,
        sql: &mut String,
        references: &mut Vec<Reference>,
        reads: &Reads,
    ) -> SqlResult<()> {
        // A query that an earlier release stored has no references.
        let is_unknown = references.is_empty() && self.may_name(sql);
        let found =
            is_unknown.then(|| (self.find)(&self.before, sql, Text::Query(reads))).flatten();
        let known = found.as_ref().unwrap_or(references);
        if known.iter().any(|own| self.ids.contains(&own.id)) {
            *sql = render::after_change(sql, (known, reads), [&self.before, &self.after])?;
            *references = (self.find)(&self.after, sql, Text::Query(reads)).unwrap_or_default();
        }
        Ok(())
    }
}
