//! Reduces the changes of many transactions to a few statements for each table.
//!
//! Only the net effect on each key is kept. Deletes come first, then updates, then inserts. That
//! order can still violate a unique constraint, in which case the worker applies the same changes
//! again one by one.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use quorate_planner::error::SqlResult;

use super::messages::{Cell, RowChange, violation};
use super::table::{Key, Table, Write};

/// The net effect on one key.
#[derive(Debug, Default)]
struct Effect {
    /// The identity of the stored row, if that is deleted.
    deleted: Option<Vec<Cell>>,
    /// The new values of the stored row.
    updated: Option<Vec<Cell>>,
    /// A row that is inserted afterwards.
    inserted: Option<Vec<Cell>>,
}

/// The changes of one table that have no statement yet.
struct Changes {
    table: Arc<Table>,
    effects: Vec<Effect>,
    places: HashMap<Vec<Cell>, usize>,
}

/// Changes that have not been applied.
#[derive(Default)]
pub struct Pending {
    /// Statements that precede the changes in `tables`.
    writes: Vec<Write>,
    tables: BTreeMap<u32, Changes>,
}

/// Gives a row the values that an update has sent.
fn merge(row: &mut [Cell], new: Vec<Cell>) {
    let sent = row.iter_mut().zip(new).filter(|(_, new)| *new != Cell::Unchanged);
    sent.for_each(|(cell, new)| *cell = new);
}

impl Changes {
    fn drain(&mut self, writes: &mut Vec<Write>) -> SqlResult<()> {
        let effects = std::mem::take(&mut self.effects);
        self.places.clear();
        let rows =
            |part: fn(&Effect) -> Option<&[Cell]>| Vec::from_iter(effects.iter().filter_map(part));
        let deleted = rows(|effect| effect.deleted.as_deref());
        if !deleted.is_empty() {
            writes.push(self.table.change(&deleted, None)?);
        }
        let mut by_columns = BTreeMap::<Vec<bool>, Vec<&[Cell]>>::new();
        for row in rows(|effect| effect.updated.as_deref()) {
            let unchanged = row.iter().map(|cell| *cell == Cell::Unchanged);
            by_columns.entry(unchanged.collect()).or_default().push(row);
        }
        for updated in by_columns.values() {
            writes.push(self.table.change(updated, Some(updated))?);
        }
        let inserted = rows(|effect| effect.inserted.as_deref());
        if !inserted.is_empty() {
            writes.push(self.table.insert(&inserted)?);
        }
        Ok(())
    }

    /// Adds a change to the effect on its key. Returns the change if it has to run by itself.
    fn absorb(&mut self, change: RowChange) -> Option<RowChange> {
        let Key::Unique(columns) = &self.table.key else {
            let RowChange::Insert(row) = change else { return Some(change) };
            self.effects.push(Effect { inserted: Some(row), ..Effect::default() });
            return None;
        };
        let key_of = |row: &[Cell]| Vec::from_iter(columns.iter().map(|at| row[*at].clone()));
        let key = match &change {
            RowChange::Update(Some(old), new) if key_of(old) != key_of(new) => return Some(change),
            RowChange::Insert(row) | RowChange::Update(_, row) | RowChange::Delete(row) => {
                key_of(row)
            }
        };
        let place = *self.places.entry(key).or_insert(self.effects.len());
        if place == self.effects.len() {
            self.effects.push(Effect::default());
        }
        let Effect { deleted, updated, inserted } = &mut self.effects[place];
        let is_new = inserted.is_some();
        match (change, inserted.as_mut().or(updated.as_mut())) {
            (RowChange::Insert(row), None) => *inserted = Some(row),
            (RowChange::Update(_, new), Some(row)) => merge(row, new),
            (RowChange::Update(_, new), None) if deleted.is_none() => *updated = Some(new),
            (RowChange::Delete(_), _) if is_new => *inserted = None,
            (RowChange::Delete(old), _) if deleted.is_none() => {
                (*deleted, *updated) = (Some(old), None)
            }
            (change, _) => return Some(change),
        }
        None
    }
}

impl Pending {
    /// Adds a change of the table with a number. A table must stay the same until [`Self::take`].
    ///
    /// # Errors
    /// `08P01` for a row of another width; `55000` if the row cannot be found by a key.
    pub fn add(
        &mut self,
        (number, table): (u32, &Arc<Table>),
        mut change: RowChange,
    ) -> SqlResult<()> {
        let rows = match &change {
            RowChange::Update(old, new) => [old.as_ref(), Some(new)],
            RowChange::Insert(row) | RowChange::Delete(row) => [Some(row), None],
        };
        if rows.into_iter().flatten().any(|row| row.len() != table.columns.len()) {
            return Err(violation("a row that does not fit its table"));
        }
        // A large key that has not changed is sent only in the old row.
        if let (RowChange::Update(Some(old), new), Key::Unique(key)) = (&mut change, &table.key) {
            for place in key.iter().copied() {
                if new[place] == Cell::Unchanged {
                    new[place] = old[place].clone();
                }
            }
        }
        let changes = self.tables.entry(number).or_insert_with(|| Changes {
            table: table.clone(),
            effects: Vec::new(),
            places: HashMap::new(),
        });
        let Some(change) = changes.absorb(change) else { return Ok(()) };
        changes.drain(&mut self.writes)?;
        self.writes.push(match &change {
            RowChange::Insert(row) => table.insert(&[row])?,
            RowChange::Update(_, new) if new.iter().all(|cell| *cell == Cell::Unchanged) => {
                return Ok(());
            }
            RowChange::Update(old, new) => {
                table.change(&[old.as_ref().unwrap_or(new)], Some(&[new]))?
            }
            RowChange::Delete(old) => table.change(&[old], None)?,
        });
        Ok(())
    }

    /// Takes the statements for all changes.
    pub fn take(&mut self) -> SqlResult<Vec<Write>> {
        let Self { mut writes, tables } = std::mem::take(self);
        tables.into_values().try_for_each(|mut changes| changes.drain(&mut writes))?;
        Ok(writes)
    }
}

#[cfg(test)]
mod tests {
    use quorate_planner::names::QualifiedName;

    use super::super::table::{Column, Input};
    use super::*;

    /// A row of one-letter values; `u` is an unchanged one.
    fn row(letters: &str) -> Vec<Cell> {
        let cell =
            |letter| if letter == b'u' { Cell::Unchanged } else { Cell::Text(vec![letter].into()) };
        letters.bytes().map(cell).collect()
    }

    /// The first word and the values of each statement.
    fn reduced(changes: Vec<RowChange>) -> Vec<String> {
        let column =
            |name: &str| Column { name: name.into(), cast: "text".into(), is_indexed: false };
        let table = Arc::new(Table {
            name: QualifiedName::public("t"),
            target: "ONLY t".into(),
            columns: ["k", "a", "b"].map(column).into(),
            key: Key::Unique(vec![0]),
            has_triggers: false,
            has_other_keys: false,
        });
        let mut pending = Pending::default();
        changes.into_iter().for_each(|change| pending.add((1, &table), change).unwrap());
        let shown = |write: Write| {
            let values = match write.input {
                Input::Rows(data) => data.to_vec(),
                Input::Parameters(arrays) => arrays.concat(),
            };
            let values = String::from_utf8(values).unwrap().replace(['"', '\t'], "");
            format!("{} {}", write.sql.split(' ').next().unwrap(), values.trim())
        };
        pending.take().unwrap().into_iter().map(shown).collect()
    }

    #[test]
    fn only_the_net_effect_on_a_key_is_written() {
        use RowChange::{Delete, Insert, Update};
        let changes = vec![
            Insert(row("1ab")),
            Update(None, row("1cu")),
            Update(None, row("2ab")),
            Update(None, row("2uc")),
            Update(None, row("3au")),
            Insert(row("4ab")),
            Delete(row("4uu")),
            Update(None, row("5ab")),
            Delete(row("5uu")),
            Insert(row("5cd")),
        ];
        let expected = ["DELETE {5}", "UPDATE {2}{a}{c}", "UPDATE {3}{a}", "COPY 1cb\n5cd"];
        assert_eq!(reduced(changes), expected);
    }

    #[test]
    fn a_thousand_updates_are_one_statement() {
        let update = |count: u32| RowChange::Update(None, row(&format!("{}ab", count % 2)));
        assert_eq!(reduced((0..1000).map(update).collect()), ["UPDATE {0,1}{a,a}{b,b}"]);
    }

    #[test]
    fn a_new_key_and_a_second_insert_keep_their_order() {
        use RowChange::{Insert, Update};
        let changes = vec![
            Insert(row("1ab")),
            Update(Some(row("1uu")), row("2au")),
            Insert(row("1cd")),
            Insert(row("1ef")),
        ];
        assert_eq!(reduced(changes), ["COPY 1ab", "UPDATE {1}{2}{a}", "COPY 1cd", "COPY 1ef"]);
    }
}
