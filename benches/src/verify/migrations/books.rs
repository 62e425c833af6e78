//! What clients know of their writes, and the comparison with what a snapshot has.
//!
//! A row is inserted with its id as value. An update negates that.

use std::collections::BTreeMap;

use super::{ARCHIVE, EVENTS, QUEUE, RECORDS, TICKETS};
use crate::verify::session::{ClientOutcome, Rows};

/// The query of an audit. It lists the rows, and the tickets that were given out twice.
pub(super) fn audit_query() -> String {
    let tables = [QUEUE, EVENTS, ARCHIVE, RECORDS];
    let rows = tables.map(|table| format!("SELECT 'row', id, value::bigint FROM {table}"));
    format!(
        "{} UNION ALL SELECT 'ticket', gate, number FROM {TICKETS} \
         GROUP BY gate, number HAVING count(*) > 1",
        rows.join(" UNION ALL ")
    )
}

/// A write of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Write {
    Insert(i64),
    Update(i64),
}

/// What is known of a write that was not refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Possible,
    /// The row was acknowledged, as the one with this number.
    Acknowledged(u64),
}

/// The writes that were acknowledged, or may have happened.
#[derive(Debug, Default)]
pub(super) struct Books {
    writes: BTreeMap<Write, Fate>,
    acknowledgements: u64,
    /// The records that exist, and that no client has tried to update.
    pub updatable: Vec<i64>,
}

impl Books {
    /// Records a write before it is sent.
    pub fn begin(&mut self, write: Write) {
        self.writes.insert(write, Fate::Possible);
    }

    pub fn settle(&mut self, write: Write, outcome: &ClientOutcome) {
        match outcome {
            ClientOutcome::Acknowledged => {
                self.acknowledgements += 1;
                self.writes.insert(write, Fate::Acknowledged(self.acknowledgements));
            }
            ClientOutcome::Refused(_) => drop(self.writes.remove(&write)),
            ClientOutcome::Unknown(_) => {}
        }
    }

    /// A mark for [`Self::check`].
    pub fn mark(&self) -> u64 {
        self.acknowledgements
    }

    /// Checks the result of [`audit_query`] in a snapshot that was asked for after a mark.
    pub fn check(&self, rows: &Rows, mark: u64) -> Result<(), String> {
        let mut found = BTreeMap::new();
        for row in rows {
            let [what, id, value] = &row[..] else { return Err(format!("a row reads {row:?}")) };
            if what == "ticket" {
                return Err(format!("two holders of lock {id} have both drawn ticket {value}"));
            }
            let id: i64 = id.parse().map_err(|_| format!("a row has the id {id:?}"))?;
            let last = match value.parse::<i64>() {
                Ok(value) if value == id => Write::Insert(id),
                Ok(value) if value == -id => Write::Update(id),
                _ => return Err(format!("row {id} has the value {value:?}")),
            };
            if !self.writes.contains_key(&last) {
                return Err(format!("row {id} has the value {value} of a write that was refused"));
            }
            if found.insert(id, last).is_some() {
                return Err(format!("row {id} exists twice"));
            }
        }
        let is_due = |fate: &Fate| matches!(fate, Fate::Acknowledged(number) if *number <= mark);
        let mut due = self.writes.iter().filter(|(_, fate)| is_due(fate));
        due.try_for_each(|(write, _)| match write {
            Write::Insert(id) if !found.contains_key(id) => {
                Err(format!("row {id} was acknowledged, and is gone"))
            }
            Write::Update(id) if found.get(id) != Some(write) => {
                Err(format!("the update of row {id} was acknowledged, and is gone"))
            }
            _ => Ok(()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_acknowledged_write_must_be_there_once_and_no_refused_one() {
        let mut books = Books::default();
        for (write, outcome) in [
            (Write::Insert(1), ClientOutcome::Acknowledged),
            (Write::Update(1), ClientOutcome::Acknowledged),
            (Write::Insert(2), ClientOutcome::Unknown(String::new())),
            (Write::Insert(3), ClientOutcome::Refused(String::new())),
        ] {
            books.begin(write);
            books.settle(write, &outcome);
        }
        let check = |rows: &[&str], mark| {
            let rows = rows.iter().map(|row| row.split(',').map(String::from).collect()).collect();
            books.check(&rows, mark).err().unwrap_or_default()
        };
        assert_eq!(check(&["row,1,-1"], 2), "");
        assert_eq!(check(&["row,1,1", "row,2,2"], 1), "");
        assert_eq!(check(&[], 0), "");
        assert_eq!(check(&[], 1), "row 1 was acknowledged, and is gone");
        assert_eq!(check(&["row,1,1"], 2), "the update of row 1 was acknowledged, and is gone");
        assert_eq!(check(&["row,1,"], 0), "row 1 has the value \"\"");
        assert_eq!(check(&["row,2,2", "row,2,2"], 0), "row 2 exists twice");
        assert!(check(&["row,3,3"], 0).ends_with("was refused"));
        assert!(check(&["ticket,0,7"], 0).ends_with("both drawn ticket 7"));
    }
}
