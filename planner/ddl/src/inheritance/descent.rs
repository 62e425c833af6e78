//! What the alterations of a table mean for its descendants.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_catalog::expressions::columns_of;
use quorate_catalog::{CatalogSnapshot, ObjectId, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::bind::check_stands_for;
use super::mismatch;
use crate::bind::Build;
use crate::constraints::NewCheck;
use crate::messages::short_name;
use crate::parts::with_named_checks;
use crate::statement::DdlOp;
use crate::tables::Inheritable::{Check, Column};
use crate::tables::{Alteration, Inheritable, NewColumn, TableOp};

/// The tables below an altered one, while its alterations are passed on one by one.
pub(super) struct Descent<'a> {
    /// The altered table as it was, and as it will be.
    root: (&'a TableDef, &'a TableDef),
    /// The catalog of this build has the altered table as it will be.
    build: &'a Build<'a>,
    is_only: bool,
    /// Each after its parents, with its alterations so far.
    tables: Vec<(&'a Arc<TableDef>, Vec<Alteration>)>,
    /// What these tables and all their parents have by now, and whether it is only inherited.
    parts: BTreeMap<ObjectId, BTreeMap<Inheritable, bool>>,
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message)
}

/// The descendants of a table, each after its parents.
fn in_order<'c>(catalog: &'c CatalogSnapshot, root: &'c Arc<TableDef>) -> Vec<&'c Arc<TableDef>> {
    let mut all = catalog.with_descendants(root).split_off(1);
    // A child has more ancestors than any of its parents.
    all.sort_by_cached_key(|table| catalog.with_parents(table).len());
    all
}

impl<'a> Descent<'a> {
    /// The descendants that change, each with its alterations.
    pub fn of(
        (catalog, root): (&'a CatalogSnapshot, &'a Arc<TableDef>),
        build: &'a Build<'a>,
        alterations: &[Alteration],
    ) -> SqlResult<Vec<(&'a Arc<TableDef>, Vec<Alteration>)>> {
        let below = in_order(catalog, root);
        let all = below.iter().flat_map(|table| catalog.parents(table).chain([*table]));
        let mut descent = Self {
            root: (root, build.catalog.table_by_id(root.id).unwrap_or(root)),
            build,
            is_only: alterations.contains(&Alteration::Only),
            parts: all.map(|table| (table.id, Inheritable::all_of(table).collect())).collect(),
            tables: below.into_iter().map(|table| (table, Vec::new())).collect(),
        };
        let alterations = with_named_checks(root, alterations);
        let mut left = alterations.iter();
        while let Some(one) = left.next() {
            match one {
                // `IF NOT EXISTS` skips the column with its constraints.
                Alteration::AddColumn { column, constraints, .. }
                    if descent.has(root.id, &Column(short_name(&column.name))) =>
                {
                    left.by_ref().take(*constraints).for_each(drop);
                }
                _ => descent.pass(one)?,
            }
        }
        descent.tables.retain(|(_, alterations)| !alterations.is_empty());
        Ok(descent.tables)
    }

    fn has(&self, table: ObjectId, what: &Inheritable) -> bool {
        self.parts.get(&table).is_some_and(|parts| parts.contains_key(what))
    }

    fn parts_of(&mut self, table: ObjectId) -> &mut BTreeMap<Inheritable, bool> {
        self.parts.entry(table).or_default()
    }

    fn pass(&mut self, one: &Alteration) -> SqlResult<()> {
        let (before, after) = self.root;
        let has_check = |name: &String| self.has(before.id, &Check(name.clone()));
        match one {
            Alteration::AddColumn { .. } => self.add_column(one)?,
            Alteration::AddCheck(check, not_valid) if !check.no_inherit => {
                self.add_check(check, *not_valid)?;
            }
            Alteration::DropColumn { name, .. } => self.remove(&Column(name.clone()), one),
            Alteration::DropConstraint { name, .. } => self.remove(&Check(name.clone()), one),
            Alteration::RenameColumn(name, _) => {
                self.change_everywhere(&Column(name.clone()), one)?
            }
            Alteration::SetType(name, ..) => self.change_everywhere(&Column(name.clone()), one)?,
            Alteration::RenameConstraint(name, _) if has_check(name) => {
                self.change_everywhere(&Check(name.clone()), one)?;
            }
            Alteration::Validate(name) if has_check(name) => self.give_all(one, |_| true),
            Alteration::SetDefault(name, _) => self.give_all(one, |table| {
                let column = table.column_named(name);
                column.is_none_or(|of| of.identity.is_none() && of.generated.is_none())
            }),
            Alteration::SetNullable(..) | Alteration::DropExpression(..) => {
                self.give_all(one, |_| true);
            }
            Alteration::AddPrimaryKey(_) | Alteration::UseIndex(_) => {
                let key = after.indexes.iter().filter(|index| after.is_primary_key(index));
                let parts = key.flat_map(|index| &index.columns);
                for column in parts.filter_map(|part| after.column(part.column)) {
                    self.give_all(&Alteration::SetNullable(column.name.clone(), false), |_| true);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn give_all(&mut self, one: &Alteration, applies: impl Fn(&TableDef) -> bool) {
        let all = self.tables.iter_mut().filter(|(table, _)| !self.is_only && applies(table));
        all.for_each(|(_, alterations)| alterations.push(one.clone()));
    }

    /// Passes on a change that would make a table differ from its other parents.
    fn change_everywhere(&mut self, what: &Inheritable, one: &Alteration) -> SqlResult<()> {
        let below = self.tables.iter().map(|(table, _)| table.id);
        let inside = BTreeSet::from_iter(below.chain([self.root.0.id]));
        for (table, _) in &self.tables {
            if table.parents.iter().any(|id| !inside.contains(id) && self.has(*id, what)) {
                let verb = if matches!(one, Alteration::SetType(..)) { "alter" } else { "rename" };
                let (kind, name) = match what {
                    Column(name) => ("column", name),
                    Check(name) => ("constraint", name),
                };
                let of = table.name.local();
                return Err(invalid(format!(
                    "cannot {verb} inherited {kind} \"{name}\" of relation \"{of}\""
                )));
            }
        }
        self.give_all(one, |_| true);
        Ok(())
    }

    /// Adds a column or a check to the tables that lack it. `merge` is called for the others.
    fn add(
        &mut self,
        what: &Inheritable,
        one: &Alteration,
        merge: impl Fn(&TableDef) -> SqlResult<()>,
    ) -> SqlResult<()> {
        let before = self.parts.clone();
        self.parts_of(self.root.0.id).insert(what.clone(), false);
        for (table, alterations) in &mut self.tables {
            let had = |id: &ObjectId| before.get(id).is_some_and(|parts| parts.contains_key(what));
            let is_uninherited = matches!(what, Check(name)
                if table.checks.iter().any(|check| check.name == *name && check.no_inherit));
            if !had(&table.id) && !is_uninherited {
                alterations.extend([one.clone(), Alteration::SetInherited(what.clone(), true)]);
                self.parts.entry(table.id).or_default().insert(what.clone(), true);
                continue;
            }
            merge(table)?;
            if !table.parents.iter().any(had) {
                alterations.push(Alteration::SetInherited(what.clone(), false));
            }
        }
        Ok(())
    }

    fn add_column(&mut self, one: &Alteration) -> SqlResult<()> {
        let Alteration::AddColumn { column, value, computed, .. } = one else { return Ok(()) };
        let name = short_name(&column.name);
        let Some(added) = self.root.1.column_named(&name) else {
            return Err(SqlError::unsupported("adding and dropping a column of a parent at once"));
        };
        if column.sequence.as_ref().is_some_and(|sequence| sequence.identity.is_some()) {
            let message = "cannot recursively add identity column to table that has child tables";
            return Err(invalid(message));
        }
        // The children draw from the parent's sequence.
        let (column, computed) = match column.sequence {
            Some(_) => {
                let default = added.default.clone();
                (NewColumn { sequence: None, nullable: false, default, ..column.clone() }, true)
            }
            None => (column.clone(), *computed),
        };
        let value = value.clone();
        let if_not_exists = false;
        let one = Alteration::AddColumn { if_not_exists, column, value, computed, constraints: 0 };
        self.add(&Column(name.clone()), &one, |table| {
            let known = table.column_named(&name);
            known.and_then(|known| mismatch(table, known, added)).map_or(Ok(()), Err)
        })
    }

    fn add_check(&mut self, new: &NewCheck, not_valid: bool) -> SqlResult<()> {
        let Some(name) = &new.name else { return Ok(()) };
        let build = self.build;
        self.add(&Check(name.clone()), &Alteration::AddCheck(new.clone(), not_valid), |table| {
            table.checks.iter().filter(|check| check.name == *name).try_for_each(|check| {
                let state = SqlState::DUPLICATE_OBJECT;
                check_stands_for(build, (table, check), (&new.sql, !not_valid), state)
            })
        })
    }

    /// Drops a column or a check from the tables that have it for no other reason.
    fn remove(&mut self, what: &Inheritable, one: &Alteration) {
        let root = self.root.0;
        if !self.has(root.id, what) {
            return;
        }
        self.forget(root, what);
        let mut changed = BTreeSet::from([root.id]);
        for place in 0..self.tables.len() {
            let table = self.tables[place].0;
            if !table.parents.iter().any(|id| changed.contains(id)) {
                continue;
            }
            let is_only_inherited = self.parts_of(table.id).get(what) == Some(&true);
            let alteration = if self.is_only {
                Alteration::SetInherited(what.clone(), false)
            } else if is_only_inherited && !table.parents.iter().any(|id| self.has(*id, what)) {
                self.forget(table, what);
                changed.insert(table.id);
                one.clone()
            } else {
                continue;
            };
            self.tables[place].1.push(alteration);
        }
    }

    /// Notes a drop. A column takes the checks along that read it.
    fn forget(&mut self, table: &TableDef, what: &Inheritable) {
        let parts = self.parts_of(table.id);
        parts.remove(what);
        let Column(name) = what else { return };
        for check in table.checks.iter().filter(|check| columns_of(&check.sql).contains(name)) {
            parts.remove(&Check(check.name.clone()));
        }
    }
}

/// Gives the stored rows of the descendants the values that new columns have in those of the table.
pub(crate) fn share_values(alterations: &mut [Alteration]) {
    let given = |one: &Alteration| match one {
        Alteration::AddColumn { column, value, .. } => Some((column.name.clone(), value.clone())),
        _ => None,
    };
    let values = BTreeMap::from_iter(alterations.iter().filter_map(given));
    for one in alterations {
        let Alteration::Then(op) = one else { continue };
        let DdlOp::Table(TableOp::Alter { alterations, .. }) = &mut **op else { continue };
        for one in alterations {
            if let Alteration::AddColumn { column, value, .. } = one {
                *value = values.get(&column.name).cloned().flatten();
            }
        }
    }
}
