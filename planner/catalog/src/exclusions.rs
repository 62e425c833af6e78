//! Exclusion constraints. Each is an index whose columns are those under `=`, then those under
//! `&&`, then those under `<>`. With `=` alone it is a unique key; otherwise rule K5 applies.

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::{beside, local};
use quorate_types::{PgType, Simple};

use crate::ddl::short_name;
use crate::defs::{ColumnId, IndexDef, IndexId, IndexState, TableDef};
use crate::expressions::columns_of;
pub use crate::indexes::NewExclusion;
use crate::indexes::{column, compute, parts_of};
use crate::naming::{free_name, taken};
pub use crate::rules::{Exclusion, Operator};
use crate::snapshot::CatalogSnapshot;

impl Operator {
    /// All operators.
    pub const ALL: [Self; 3] = [Self::Equal, Self::Overlaps, Self::Differs];

    /// The operator in SQL.
    pub fn sign(self) -> &'static str {
        ["=", "&&", "<>"][self as usize]
    }
}

impl Exclusion {
    /// The number of leading columns that two conflicting rows have in common.
    pub fn equal(&self) -> usize {
        self.parts.partition_point(|(operator, _)| *operator == Operator::Equal)
    }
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
        let mut sorted = Vec::from_iter(parts.iter().map(|(_, place)| new.parts[*place].clone()));
        for part in &mut sorted {
            part.check_class(table)?;
            part.class = None;
        }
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

impl TableDef {
    /// Refuses another type for a column of a constraint under rule K5: the converted rows
    /// would not be tested.
    pub(super) fn refuse_change_of_excluded(&self, name: &str) -> SqlResult<()> {
        let reads = |id: ColumnId| match self.part(id) {
            Some(part) if part.hidden => columns_of(&part.name).iter().any(|it| it == name),
            part => part.is_some_and(|it| it.name == name),
        };
        let all = self.indexes.iter().filter(|index| index.searched_exclusion().is_some());
        let mut ids =
            all.flat_map(|it| it.columns.iter().map(|part| part.column).chain(it.predicate));
        match ids.any(reads) {
            true => Err(SqlError::unsupported(
                "changing the type of a column of an exclusion constraint",
            )
            .with_hint("Drop the constraint, and add it again afterwards.")),
            false => Ok(()),
        }
    }
}
