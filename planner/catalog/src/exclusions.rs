//! Exclusion constraints. Each is an index whose columns are those under `=`, then those under
//! `&&`, then those under `<>`. With `=` alone it is a unique key; otherwise rule K5 applies.

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::{beside, local};
use quorate_types::{PgType, Simple};
use serde::{Deserialize, Serialize};

use crate::ddl::short_name;
use crate::defs::{ColumnId, IndexDef, IndexId, IndexState, TableDef};
use crate::expressions::columns_of;
use crate::indexes::{NewIndex, column, compute, parts_of};
use crate::naming::{free_name, taken};
use crate::snapshot::CatalogSnapshot;

/// An operator under which two rows must not agree, in the order of the index's columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Operator {
    /// `=`
    Equal,
    /// `&&` of ranges or multiranges
    Overlaps,
    /// `<>`
    Differs,
}

impl Operator {
    /// All operators.
    pub const ALL: [Self; 3] = [Self::Equal, Self::Overlaps, Self::Differs];

    /// The operator in SQL.
    pub fn sign(self) -> &'static str {
        ["=", "&&", "<>"][self as usize]
    }
}

/// What makes an index an exclusion constraint.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Exclusion {
    /// `USING`. Kept for the catalog's sake.
    pub method: String,
    /// For each column of the index: its operator, and its place in the written constraint.
    pub parts: Vec<(Operator, usize)>,
}

impl Exclusion {
    /// The number of leading columns that two conflicting rows have in common.
    pub fn equal(&self) -> usize {
        self.parts.partition_point(|(operator, _)| *operator == Operator::Equal)
    }
}

/// An `EXCLUDE` clause.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NewExclusion {
    /// The name, the parts and the predicate.
    pub index: NewIndex,
    /// `USING`
    pub method: String,
    /// The operator of each part.
    pub operators: Vec<Operator>,
    /// If it is `DEFERRABLE`: whether it is `INITIALLY DEFERRED`.
    pub deferred: Option<bool>,
}

impl NewExclusion {
    /// Adds the constraint to a table, with an index that has yet to be built.
    pub(super) fn add(&self, catalog: &CatalogSnapshot, table: &mut TableDef) -> SqlResult<()> {
        let (new, refuse) = (&self.index, |what| Err(SqlError::unsupported(what)));
        if table.partitioning.is_some() {
            return refuse("an exclusion constraint on a partitioned table");
        }
        let name = match &new.name {
            Some(name) => beside(&table.name, &short_name(name)),
            None => free_name(catalog, table, &new.names(), "excl"),
        };
        if taken(catalog, table, &name) {
            let message = format!("relation \"{}\" already exists", local(&name));
            return Err(SqlError::new(SqlState::DUPLICATE_TABLE, message));
        }
        let mut parts: Vec<_> = self.operators.iter().copied().zip(0..).collect();
        parts.sort_unstable();
        let sorted = Vec::from_iter(parts.iter().map(|(_, place)| new.parts[*place].clone()));
        let columns = parts_of(table, &sorted, false)?;
        if columns.len() < parts.len() {
            return refuse("an exclusion constraint that names a column twice");
        }
        for (part, (operator, _)) in columns.iter().zip(&parts) {
            let ty = table.part(part.column).map_or(PgType::Unknown, |it| it.ty);
            let is_range = matches!(ty, PgType::Simple(Simple::Range(_) | Simple::Multirange(_)));
            if *operator == Operator::Overlaps && !is_range {
                return refuse("an exclusion constraint with && on other types than ranges");
            }
        }
        let include = new.include.iter().map(|name| column(table, name, true).map(|it| it.id));
        let include = include.collect::<SqlResult<_>>()?;
        let predicate = new.predicate.as_ref().map(|it| compute(table, it)).transpose()?;
        let exclusion = Exclusion { method: self.method.clone(), parts };
        table.indexes.push(IndexDef {
            unique: exclusion.equal() == columns.len() && self.deferred.is_none(),
            constraint: true,
            state: IndexState::Building,
            predicate,
            include,
            deferred: self.deferred,
            exclusion: Some(exclusion),
            ..IndexDef::of(IndexId(table.next_index_id), name, columns)
        });
        table.next_index_id += 1;
        Ok(())
    }
}

impl IndexDef {
    /// The exclusion constraint, if rule K5 enforces it.
    pub fn searched_exclusion(&self) -> Option<&Exclusion> {
        self.exclusion.as_ref().filter(|_| !self.unique)
    }

    /// The places of the columns in the order in which they were written.
    pub fn written_order(&self) -> Vec<usize> {
        let mut places = Vec::from_iter(0..self.columns.len());
        self.exclusion.iter().for_each(|it| places.sort_by_key(|place| it.parts[*place].1));
        places
    }

    /// Whether only neighbors in the index can be the first to conflict: one range follows the
    /// equal columns.
    pub fn excludes_neighbors(&self, table: &TableDef) -> bool {
        let Some(exclusion) = &self.exclusion else { return false };
        let last = self.columns.last().and_then(|part| table.part(part.column));
        matches!(exclusion.parts[exclusion.equal()..], [(Operator::Overlaps, _)])
            && last.is_some_and(|it| matches!(it.ty, PgType::Simple(Simple::Range(_))))
    }

    /// `23P01` for stored rows that conflict.
    pub fn cannot_exclude(&self) -> SqlError {
        let message = format!("could not create exclusion constraint \"{}\"", local(&self.name));
        SqlError::new(SqlState::EXCLUSION_VIOLATION, message).on_constraint(&self.name)
    }
}

/// `23P01` for a new row.
pub fn violation(table: &str, constraint: &str, [new, old]: [&str; 2]) -> SqlError {
    let message =
        format!("conflicting key value violates exclusion constraint \"{}\"", local(constraint));
    SqlError::new(SqlState::EXCLUSION_VIOLATION, message)
        .with_detail(format!("Key {new} conflicts with existing key {old}."))
        .on_table(table)
        .on_constraint(constraint)
}

/// Refuses another type for a column of a constraint under rule K5: the converted rows would not be
/// tested.
pub(super) fn refuse_type_change(table: &TableDef, name: &str) -> SqlResult<()> {
    let reads = |id: ColumnId| match table.part(id) {
        Some(part) if part.hidden => columns_of(&part.name).iter().any(|it| it == name),
        part => part.is_some_and(|it| it.name == name),
    };
    let all = table.indexes.iter().filter(|index| index.searched_exclusion().is_some());
    let mut ids = all.flat_map(|it| it.columns.iter().map(|part| part.column).chain(it.predicate));
    match ids.any(reads) {
        true => {
            Err(SqlError::unsupported("changing the type of a column of an exclusion constraint")
                .with_hint("Drop the constraint, and add it again afterwards."))
        }
        false => Ok(()),
    }
}
