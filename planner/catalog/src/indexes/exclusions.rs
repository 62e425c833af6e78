//! Exclusion constraints. Each is an index whose columns are those under `=`, then those under
//! `&&`, then those under `<>` and `-|-`. With `=` alone it is a unique key; otherwise rule K5
//! applies.

use quorate_types::error::{SqlError, SqlState};
use quorate_types::names::QualifiedName;
use quorate_types::{PgType, Simple};

use super::{Exclusion, IndexDef, Operator};
use crate::tables::TableDef;

impl Operator {
    /// All operators.
    pub const ALL: [Self; 4] = [Self::Equal, Self::Overlaps, Self::Differs, Self::Adjacent];

    /// The operator in SQL.
    pub fn sign(self) -> &'static str {
        ["=", "&&", "<>", "-|-"][self as usize]
    }
}

impl Exclusion {
    /// The number of leading columns that two conflicting rows have in common.
    pub fn equal(&self) -> usize {
        self.parts.partition_point(|(operator, _)| *operator == Operator::Equal)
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
        self.exclusion
            .iter()
            .for_each(|exclusion| places.sort_by_key(|place| exclusion.parts[*place].1));
        places
    }

    /// Whether only neighbors in the index can be the first to conflict: one range follows the
    /// equal columns.
    pub fn excludes_neighbors(&self, table: &TableDef) -> bool {
        let Some(exclusion) = &self.exclusion else { return false };
        let last = self.columns.last().and_then(|part| table.part(part.column));
        matches!(exclusion.parts[exclusion.equal()..], [(Operator::Overlaps, _)])
            && last.is_some_and(|column| matches!(column.ty, PgType::Simple(Simple::Range(_))))
    }

    /// `23P01` for stored rows that conflict.
    pub fn cannot_exclude(&self) -> SqlError {
        let message = format!("could not create exclusion constraint \"{}\"", self.name.local());
        SqlError::new(SqlState::EXCLUSION_VIOLATION, message).on_constraint(&self.name)
    }
}

/// `23P01` for a new row.
pub fn violation(
    table: &QualifiedName,
    constraint: &QualifiedName,
    [new, old]: [&str; 2],
) -> SqlError {
    let message =
        format!("conflicting key value violates exclusion constraint \"{}\"", constraint.local());
    SqlError::new(SqlState::EXCLUSION_VIOLATION, message)
        .with_detail(format!("Key {new} conflicts with existing key {old}."))
        .on_table(table)
        .on_constraint(constraint)
}
