//! Reads the tables in one snapshot, and checks that there is no orphan and no duplicate, that the
//! indexes agree with the rows, and that the journal and the trail add up to the rows.

use std::collections::{BTreeMap, BTreeSet};

use super::{CODES, ITEMS, JOURNAL, OWNERS, PARTS, SLOTS, TAGS, TRAIL, TRAIL_MARK};
use crate::verify::session::{Attempt, Failure, Link};

/// A row of any of the tables.
#[derive(Clone, Debug, Default)]
struct Row {
    id: i64,
    /// An item's owner or a part's item; 0 for an owner.
    parent: i64,
    amount: i64,
    /// The code of an owner or a part, or the slot of an active item.
    key: Option<i64>,
    tags: Vec<i64>,
}

/// The sums of the journal's entries for one row.
#[derive(Clone, Copy, Debug)]
struct Sums {
    parent: i64,
    added: i64,
    amount: i64,
}

/// A query that uses an index, and the ids that it must find.
struct Lookup {
    sql: String,
    expected: Vec<i64>,
}

/// A snapshot of the tables.
#[derive(Default)]
pub struct Audit {
    owners: Vec<Row>,
    items: Vec<Row>,
    parts: Vec<Row>,
    journal: BTreeMap<i64, Sums>,
    /// For each row, how often the trigger saw it added and the amount that it saw, in sum.
    trail: BTreeMap<i64, (i64, i64)>,
    /// Each look-up with the ids that it found.
    lookups: Vec<(Lookup, Vec<i64>)>,
}

async fn numbers(link: &mut impl Link, sql: &str) -> Result<Vec<Vec<Option<i64>>>, Failure> {
    let (rows, _) = link.run(sql).await?;
    Ok(rows.iter().map(|row| row.iter().map(|text| text.parse().ok()).collect()).collect())
}

fn number(values: &[Option<i64>], place: usize) -> i64 {
    values.get(place).copied().flatten().unwrap_or_default()
}

async fn rows(link: &mut impl Link, table: &str, columns: &str) -> Result<Vec<Row>, Failure> {
    let rows = numbers(link, &format!("SELECT id, {columns} FROM {table} WHERE id > 0")).await?;
    let row = |values: Vec<Option<i64>>| Row {
        id: number(&values, 0),
        parent: number(&values, 1),
        amount: number(&values, 2),
        key: values.get(3).copied().flatten(),
        tags: values.into_iter().skip(4).flatten().collect(),
    };
    Ok(rows.into_iter().map(row).collect())
}

fn lookup(table: &str, condition: &str, rows: &[Row], matches: impl Fn(&Row) -> bool) -> Lookup {
    let mut expected: Vec<i64> = rows.iter().filter(|row| matches(row)).map(|row| row.id).collect();
    expected.sort_unstable();
    Lookup { sql: format!("SELECT id FROM {table} WHERE {condition}"), expected }
}

fn check_unique(rows: &[Row], what: &str) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    match rows.iter().filter_map(|row| row.key).find(|key| !seen.insert(*key)) {
        Some(key) => Err(format!("duplicate: two {what} {key}")),
        None => Ok(()),
    }
}

fn check_parents(
    children: &[Row],
    reference: impl Fn(&Row) -> Option<i64>,
    parents: &BTreeSet<i64>,
    what: &str,
) -> Result<(), String> {
    for child in children {
        if let Some(missing) = reference(child).filter(|key| !parents.contains(key)) {
            return Err(format!(
                "orphan: row {} references the missing {what} {missing}",
                child.id
            ));
        }
    }
    Ok(())
}

impl Audit {
    /// The queries through each index, for an audit whose rows have been read.
    fn lookups(&self) -> Vec<Lookup> {
        let (owners, items, parts) = (&self.owners, &self.items, &self.parts);
        let list = |count| (0..count).map(|key: i64| key.to_string()).collect::<Vec<_>>().join(",");
        let (codes, slots) = (list(CODES), list(SLOTS));
        let has_key = |row: &Row| row.key.is_some();
        let mut lookups = vec![
            lookup(OWNERS, &format!("code IN ({codes})"), owners, has_key),
            lookup(ITEMS, &format!("slot IN ({slots}) AND active"), items, has_key),
            lookup(ITEMS, "owner > 0", items, |_| true),
            lookup(PARTS, "item > 0", parts, |_| true),
            lookup(PARTS, &format!("code IN ({codes})"), parts, has_key),
        ];
        for tag in 0..TAGS {
            let condition = format!("tags @> '{{{tag}}}'");
            lookups.push(lookup(ITEMS, &condition, items, |row| row.tags.contains(&tag)));
        }
        lookups
    }

    /// The queries that are meant to use an index.
    pub fn indexed_queries() -> Vec<String> {
        Self::default().lookups().into_iter().map(|lookup| lookup.sql).collect()
    }

    /// Returns the first violation.
    pub(super) fn check(&self) -> Result<(), String> {
        check_unique(&self.owners, "owners have the code")?;
        check_unique(&self.items, "active items have the slot")?;
        let ids = |rows: &[Row]| rows.iter().map(|row| row.id).collect();
        let codes = self.owners.iter().filter_map(|owner| owner.key).collect();
        check_parents(&self.items, |item| Some(item.parent), &ids(&self.owners), "owner")?;
        check_parents(&self.parts, |part| Some(part.parent), &ids(&self.items), "item")?;
        check_parents(&self.parts, |part| part.key, &codes, "code")?;
        for (Lookup { sql, expected }, found) in &self.lookups {
            if found != expected {
                return Err(format!("index: {sql} finds {found:?}, a scan finds {expected:?}"));
            }
        }
        self.check_journal()?;
        self.check_trail()
    }

    fn check_trail(&self) -> Result<(), String> {
        if !self.trail.contains_key(&TRAIL_MARK) {
            return Ok(());
        }
        let rows = self.owners.iter().chain(&self.items).chain(&self.parts);
        let rows: BTreeMap<i64, _> = rows.map(|row| (row.id, (1, row.amount))).collect();
        let mut ids = rows.keys().chain(self.trail.keys()).filter(|id| **id != TRAIL_MARK);
        match ids.find(|id| rows.get(id) != self.trail.get(id)) {
            Some(id) => Err(format!(
                "trigger: the count and amount of row {id} are {:?}, the trail adds up to {:?}",
                rows.get(id),
                self.trail.get(id)
            )),
            None => Ok(()),
        }
    }

    /// Whether a row must exist: it was added and not deleted, and so were its ancestors.
    fn must_exist(&self, id: i64) -> bool {
        let entry = |id: &i64| self.journal.get(id);
        let lineage = std::iter::successors(Some(id), |id| Some(entry(id)?.parent));
        // A part has two ancestors.
        let mut lineage = lineage.take_while(|id| *id != 0).take(3);
        lineage.all(|id| entry(&id).is_some_and(|sums| sums.added == 1))
    }

    fn check_journal(&self) -> Result<(), String> {
        let rows = self.owners.iter().chain(&self.items).chain(&self.parts);
        let mut rows: BTreeMap<i64, &Row> = rows.map(|row| (row.id, row)).collect();
        for (id, sums) in &self.journal {
            if sums.added != 1 {
                return Err(format!("answers: row {id} was added {} times in sum", sums.added));
            }
            let expected = self.must_exist(*id).then_some((sums.parent, sums.amount));
            let found = rows.remove(id).map(|row| (row.parent, row.amount));
            if found != expected {
                return Err(format!(
                    "answers: the parent and amount of row {id} are {found:?}, the answers add up \
                     to {expected:?}"
                ));
            }
        }
        match rows.keys().next() {
            Some(id) => Err(format!("answers: row {id} exists, but was not added or was deleted")),
            None => Ok(()),
        }
    }
}

impl Attempt for Audit {
    async fn send(&mut self, link: &mut impl Link) -> Result<(), Failure> {
        link.run("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY").await?;
        // PostgreSQL would scan tables of this size.
        link.run("SET LOCAL enable_seqscan = off").await?;
        self.owners = rows(link, OWNERS, "0, amount, code").await?;
        let columns = "owner, amount, CASE WHEN active THEN slot END, tags[1], tags[2]";
        self.items = rows(link, ITEMS, columns).await?;
        self.parts = rows(link, PARTS, "item, amount, code").await?;
        for lookup in self.lookups() {
            let found = numbers(link, &lookup.sql).await?;
            let mut found: Vec<i64> = found.iter().map(|row| number(row, 0)).collect();
            found.sort_unstable();
            self.lookups.push((lookup, found));
        }
        let sql = format!(
            "SELECT id, max(parent), sum(added), sum(amount) FROM {JOURNAL} GROUP BY id \
             HAVING sum(added) <> 0"
        );
        for row in numbers(link, &sql).await? {
            let [id, parent, added, amount] = [0, 1, 2, 3].map(|place| number(&row, place));
            self.journal.insert(id, Sums { parent, added, amount });
        }
        let sql = format!(
            "SELECT id, sum(added), sum(amount) FROM {TRAIL} GROUP BY id \
             HAVING sum(added) <> 0 OR sum(amount) <> 0"
        );
        for row in numbers(link, &sql).await? {
            self.trail.insert(number(&row, 0), (number(&row, 1), number(&row, 2)));
        }
        link.run("COMMIT").await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An owner with an item and a part, and an item whose owner was deleted.
    fn sound() -> Audit {
        let row = |id, parent| Row { id, parent, amount: 5, key: Some(0), tags: Vec::new() };
        let sums = |parent| Sums { parent, added: 1, amount: 5 };
        Audit {
            owners: vec![row(1, 0)],
            items: vec![row(2, 1)],
            parts: vec![row(3, 2)],
            journal: [(1, sums(0)), (2, sums(1)), (3, sums(2)), (5, sums(4))].into(),
            trail: [(TRAIL_MARK, (1, 0)), (1, (1, 5)), (2, (1, 5)), (3, (1, 5))].into(),
            lookups: Vec::new(),
        }
    }

    type Damage = fn(&mut Audit);

    #[test]
    fn each_kind_of_damage_is_found() {
        assert_eq!(sound().check(), Ok(()));
        let damages: [(&str, Damage); 12] = [
            ("trigger", |audit| audit.trail.retain(|id, _| *id != 2)),
            ("trigger", |audit| audit.trail.extend([(2, (2, 10))])),
            ("trigger", |audit| audit.trail.extend([(5, (1, 5))])),
            ("duplicate", |audit| audit.owners.push(Row { id: 9, ..audit.owners[0].clone() })),
            ("duplicate", |audit| audit.items.push(Row { id: 9, ..audit.items[0].clone() })),
            ("orphan", |audit| audit.owners.clear()),
            ("orphan", |audit| audit.parts[0].key = Some(1)),
            ("index", |audit| audit.lookups.push((audit.lookups().remove(0), Vec::new()))),
            ("answers", |audit| audit.parts.clear()),
            ("answers", |audit| audit.items[0].amount += 1),
            ("answers", |audit| audit.journal.retain(|id, _| *id != 3)),
            ("answers", |audit| {
                audit.journal.insert(4, Sums { parent: 0, added: -1, amount: 0 });
            }),
        ];
        for (kind, damage) in damages {
            let mut audit = sound();
            damage(&mut audit);
            let finding = audit.check().expect_err(kind);
            assert!(finding.starts_with(kind), "{kind}: {finding}");
        }
    }
}
