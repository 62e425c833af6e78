//! What a statement knows of a published table, and of the rows that it has moved in it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_catalog::listed::publications::Operation;
use quorate_catalog::{CatalogSnapshot, IndexId, ObjectId, TableDef};
use quorate_types::error::{SqlError, SqlResult};

use super::exclusion::{column_keys, entries_conflict};

/// The most rows of one group of an exclusion constraint that a statement may move. Each is
/// compared with the earlier ones.
const MOVES_IN_GROUP_MAX: usize = 2_000;
/// The same for all groups, whose entries stay in memory.
const MOVES_MAX: usize = 200_000;

/// How a table is published.
#[derive(Debug)]
pub(super) struct Streamed {
    /// A publication lacks some kinds of changes or some rows, so the net effect of two changes of
    /// a row is not what its consumer would get. Each change after the first has a record.
    pub is_selective: bool,
}

impl Streamed {
    /// `None` if no publication has the table.
    pub fn of(catalog: &CatalogSnapshot, table: &Arc<TableDef>) -> Option<Self> {
        catalog.publications_of(table).next()?;
        let is_filtered = catalog.publications_of(table).any(|(_, of)| of.filter.is_some());
        let is_selective = is_filtered || catalog.publishes_without(table, &Operation::OF_ROWS);
        Some(Self { is_selective })
    }
}

/// What a statement has recorded.
#[derive(Debug, Default)]
pub(super) struct Recorded {
    /// The id of the first record.
    pub first: Option<u128>,
    /// The entries of exclusion constraints that rows have left and taken, by their groups.
    moves: BTreeMap<(ObjectId, IndexId, Vec<u8>), [Vec<Bytes>; 2]>,
    move_count: usize,
}

/// How an update depends on the earlier rows of its statement. A statement checks its constraints
/// at its end, and a subscriber after each row.
#[derive(Debug, Default)]
pub(super) struct Dependence {
    /// One of them has taken a value that this row gives up.
    pub is_overtaken: bool,
    /// This row takes a value that one of them has given up.
    pub follows: bool,
}

pub(super) fn unordered(what: &str, table: &TableDef) -> SqlError {
    let name = table.name.local();
    SqlError::unsupported(format_args!("an update that {what} of the published table \"{name}\""))
        .with_detail("A subscriber applies one row after the other, and checks each.")
        .with_hint("Move the rows to unused values first, with a statement of its own.")
}

impl Recorded {
    /// Notes that a row leaves one entry of an exclusion constraint, and takes another.
    pub fn note_move(
        &mut self,
        (table, index): (&TableDef, IndexId),
        keys: [Option<&[u8]>; 2],
        found: &mut Dependence,
    ) -> SqlResult<()> {
        let index = table.indexes.iter().find(|of| of.id == index);
        let Some((index, exclusion)) = index.and_then(|of| Some((of, of.exclusion.as_ref()?)))
        else {
            return Ok(());
        };
        let mut noted = Vec::new();
        for (side, key) in keys.into_iter().enumerate() {
            let Some(key) = key else { continue };
            let equal = column_keys(table, index, key)?[..exclusion.equal()].concat();
            let group = (table.id, index.id, equal);
            let others = self.moves.get(&group).map_or(&[][..], |both| &both[1 - side]);
            if others.len() >= MOVES_IN_GROUP_MAX || self.move_count >= MOVES_MAX {
                return Err(unordered("moves so many rows under an exclusion constraint", table));
            }
            for other in others {
                let conflicts = entries_conflict(table, (index, exclusion), [key, other])?;
                *[&mut found.is_overtaken, &mut found.follows][side] |= conflicts;
            }
            noted.push((group, side, Bytes::copy_from_slice(key)));
        }
        for (group, side, key) in noted {
            self.moves.entry(group).or_default()[side].push(key);
        }
        self.move_count += 1;
        Ok(())
    }
}
