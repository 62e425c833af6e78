//! The invariants of one snapshot of the mixed workload's tables.

use std::collections::{BTreeMap, BTreeSet};

use super::books::{Books, State, Writes};
use super::connection::{Connection, Failed};
use super::schema::{ACCOUNTS, BALANCE, LARGE_ROWS, QUANTITY, STOCK_ROWS, TENANTS};

/// Begins a block that reads one snapshot.
pub const BEGIN_READING: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY";
/// The most keys or rows that a finding lists.
const SHOWN_MAX: usize = 5;

/// The tables that are checked together.
#[derive(Clone, Copy)]
pub enum Part {
    Bank,
    Events,
    Others,
}

impl Part {
    pub const ALL: [Self; 3] = [Self::Bank, Self::Events, Self::Others];
}

/// Compares a snapshot with what the clients know.
pub struct Audit<'a> {
    books: &'a Books,
    /// The writes that were acknowledged before the snapshot was taken.
    before: Writes<BTreeSet<i64>>,
    /// Where the snapshot is read, for findings.
    place: &'a str,
}

fn first_few<T>(all: impl IntoIterator<Item = T>) -> Vec<T> {
    all.into_iter().take(SHOWN_MAX).collect()
}

impl<'a> Audit<'a> {
    /// An audit of a snapshot that is taken after this call.
    pub fn begin(books: &'a Books, place: &'a str) -> Self {
        Self { books, before: books.acknowledged(), place }
    }

    /// Reads these parts in one block.
    pub async fn read(&self, connection: &Connection, parts: &[Part]) -> Result<(), Failed> {
        connection.run(BEGIN_READING).await?;
        for part in parts {
            match part {
                Part::Bank => self.bank(connection).await?,
                Part::Events => self.events(connection).await?,
                Part::Others => self.others(connection).await?,
            }
        }
        connection.run("COMMIT").await
    }

    fn expect(&self, holds: bool, finding: impl FnOnce() -> String) {
        self.books.expect(holds, || format!("{}: {}", self.place, finding()));
    }

    fn compare(
        &self,
        kind: &str,
        seen: &BTreeSet<i64>,
        wanted: &BTreeSet<i64>,
        forbidden: &BTreeSet<i64>,
    ) {
        let missing = first_few(wanted.difference(seen));
        self.expect(missing.is_empty(), || format!("acknowledged {kind} are missing: {missing:?}"));
        let extra = first_few(seen.intersection(forbidden));
        self.expect(extra.is_empty(), || format!("{kind} exist that must not: {extra:?}"));
    }

    async fn bank(&self, connection: &Connection) -> Result<(), Failed> {
        let [total] = connection.row("SELECT sum(balance) FROM account").await?;
        self.expect(total == TENANTS * ACCOUNTS * BALANCE, || format!("the bank has {total}"));
        let differing = format!(
            "SELECT a.tenant, a.id FROM account a
             LEFT JOIN ledger l ON (l.tenant, l.account) = (a.tenant, a.id)
             GROUP BY a.tenant, a.id, a.balance
             HAVING a.balance <> {BALANCE} + coalesce(sum(l.amount), 0)"
        );
        let wrong = first_few(connection.numbers::<2>(&differing).await?);
        self.expect(wrong.is_empty(), || format!("balances differ from the ledger: {wrong:?}"));
        let entries =
            connection.numbers::<2>("SELECT op, count(*) FROM ledger GROUP BY op").await?;
        let odd = first_few(entries.iter().filter(|[_, count]| *count != 2));
        self.expect(odd.is_empty(), || format!("transfers without exactly two entries: {odd:?}"));
        let seen = entries.iter().map(|[op, _]| *op).collect();
        let refused = self.books.writes.transfers.having(&[State::Refused]);
        self.compare("transfers", &seen, &self.before.transfers, &refused);
        Ok(())
    }

    async fn events(&self, connection: &Connection) -> Result<(), Failed> {
        let writes = &self.books.writes;
        let loaded = "SELECT batch, count(*) FROM event WHERE NOT is_single GROUP BY batch";
        let batches = connection.numbers::<2>(loaded).await?;
        let is_whole = batches.iter().all(|[_, count]| *count == LARGE_ROWS);
        self.expect(is_whole, || format!("a load is visible in part: {batches:?}"));
        let seen = batches.iter().map(|[batch, _]| *batch).collect();
        let deleted = writes.deletes.having(&[State::Acknowledged, State::Unknown]);
        let gone = &writes.loads.having(&[State::Refused]) | &self.before.deletes;
        self.compare("loads", &seen, &(&self.before.loads - &deleted), &gone);

        let singles = connection.numbers::<1>("SELECT code FROM event WHERE is_single").await?;
        let seen = singles.into_iter().flatten().collect();
        let refused = writes.singles.having(&[State::Refused]);
        self.compare("single rows", &seen, &self.before.singles, &refused);
        let orphans = "SELECT DISTINCT batch FROM event EXCEPT SELECT id FROM parent";
        let orphans = connection.numbers::<1>(orphans).await?;
        self.expect(orphans.is_empty(), || format!("batches without a parent: {orphans:?}"));
        Ok(())
    }

    async fn others(&self, connection: &Connection) -> Result<(), Failed> {
        let writes = &self.books.writes;
        let sums = "SELECT count(*), sum(amount), min(generation), max(generation) FROM wide";
        let wide @ [.., newest] = connection.row::<4>(sums).await?;
        self.expect(wide == [LARGE_ROWS, 0, newest, newest], || format!("{sums} gives {wide:?}"));
        let most = writes.updates.having(&[State::Acknowledged, State::Unknown]).len();
        let possible = self.before.updates.len()..=most;
        let is_possible = usize::try_from(newest).is_ok_and(|count| possible.contains(&count));
        self.expect(is_possible, || format!("{newest} large updates count, not {possible:?}"));

        let sums = "SELECT count(*), sum(quantity) FROM stock";
        let stock = connection.row::<2>(sums).await?;
        self.expect(stock == [STOCK_ROWS, STOCK_ROWS * QUANTITY], || {
            format!("{sums} gives {stock:?}")
        });

        let turns = connection.numbers::<3>("SELECT op, gate, n FROM turn").await?;
        let mut writers = BTreeMap::new();
        for [op, lock, value] in &turns {
            let other = writers.insert((lock, value), op);
            self.expect(other.is_none(), || format!("two holders of lock {lock} wrote {value}"));
        }
        let seen = turns.iter().map(|[op, ..]| *op).collect();
        self.compare("turns", &seen, &self.before.turns, &writes.turns.having(&[State::Refused]));
        Ok(())
    }
}

/// Runs `CHECK TABLE` or `CHECK CLUSTER`. Returns whether it could check everything.
pub async fn check(books: &Books, connection: &Connection, sql: &str) -> Result<bool, Failed> {
    let rows = connection.rows(sql).await?;
    let is_problem =
        |row: &&Vec<String>| row.last().is_some_and(|remark| !remark.starts_with("not checked"));
    let problems = first_few(rows.iter().filter(is_problem));
    books.expect(problems.is_empty(), || format!("{sql} finds {problems:?}"));
    Ok(rows.is_empty())
}
