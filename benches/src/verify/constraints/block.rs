//! A transaction of the workload: its statements, its savepoints, and its entries in the journal.

use rand::Rng as _;
use rand::rngs::StdRng;

use super::changes::Change;
use super::{Constraints, JOURNAL};
use crate::args::Isolation;
use crate::verify::session::{Attempt, Failure, Link, Rows, commit};

const STEPS_MAX: usize = 4;

/// The class of constraint violations, after which a block goes on from a savepoint.
const CLASS_VIOLATION: &str = "23";

/// What a block does around a statement.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Savepoint {
    None,
    /// The block rolls back to the savepoint only if the statement violates a constraint.
    Released,
    RolledBack,
}

/// A block, or a single statement outside of one.
pub struct Block<'a> {
    workload: &'a Constraints,
    level: Isolation,
    steps: Vec<(Change, Savepoint)>,
    last_statement: String,
}

impl<'a> Block<'a> {
    pub(super) fn draw(workload: &'a Constraints, level: Isolation, rng: &mut StdRng) -> Self {
        let step = |rng: &mut StdRng| {
            let savepoint = match rng.random_range(0..8) {
                0 => Savepoint::RolledBack,
                1..4 => Savepoint::Released,
                _ => Savepoint::None,
            };
            (Change::draw(workload.next_number(), rng), savepoint)
        };
        let steps = (0..rng.random_range(1..=STEPS_MAX)).map(|_| step(rng)).collect();
        Self { workload, level, steps, last_statement: String::new() }
    }

    /// The last statement of the workload that was sent.
    pub fn last_statement(&self) -> &str {
        &self.last_statement
    }

    async fn run(&mut self, link: &mut impl Link, sql: &str) -> Result<(Rows, u64), Failure> {
        sql.clone_into(&mut self.last_statement);
        link.run(sql).await
    }

    /// Sends a statement, and returns its entries for the journal.
    async fn change(&mut self, link: &mut impl Link, change: &Change) -> Result<Rows, Failure> {
        match change {
            Change::Returning(sql) | Change::With(sql) => {
                let (rows, count) = self.run(link, sql).await?;
                if count != rows.len() as u64 {
                    let returned = rows.len();
                    self.workload.report(format!("{sql} counted {count} of {returned} rows"));
                }
                Ok(rows)
            }
            Change::Counted { pick, command, added, amount } => {
                let Some(id) = self.run(link, pick).await?.0.into_iter().flatten().next() else {
                    return Ok(Rows::new());
                };
                let (_, count) = self.run(link, &format!("{command} WHERE id = {id}")).await?;
                let entry = vec![id, String::from("0"), added.to_string(), amount.to_string()];
                Ok((0..count).map(|_| entry.clone()).collect())
            }
        }
    }

    async fn step(
        &mut self,
        link: &mut impl Link,
        change: &Change,
        savepoint: Savepoint,
    ) -> Result<Rows, Failure> {
        if savepoint == Savepoint::None {
            return self.change(link, change).await;
        }
        link.run("SAVEPOINT step").await?;
        match self.change(link, change).await {
            Ok(entries) if savepoint == Savepoint::Released => {
                return link.run("RELEASE step").await.map(|_| entries);
            }
            Ok(_) => {}
            Err(Failure(Some(code))) if code.starts_with(CLASS_VIOLATION) => {}
            Err(failure) => return Err(failure),
        }
        link.run("ROLLBACK TO step").await.map(|_| Rows::new())
    }
}

impl Attempt for Block<'_> {
    async fn send(&mut self, link: &mut impl Link) -> Result<(), Failure> {
        let steps = std::mem::take(&mut self.steps);
        if let [(Change::Returning(sql), Savepoint::None)] = &steps[..] {
            let number = self.workload.next_number();
            let sql = format!(
                "WITH entries (id, parent, added, amount) AS ({sql}) \
                 INSERT INTO {JOURNAL} SELECT {number}, * FROM entries"
            );
            link.commits();
            return self.run(link, &sql).await.map(drop);
        }
        link.run(self.level.begin()).await?;
        let mut entries = Vec::new();
        for (change, savepoint) in &steps {
            for entry in self.step(link, change, *savepoint).await? {
                entries.push(format!("({}, {})", self.workload.next_number(), entry.join(", ")));
            }
        }
        if !entries.is_empty() {
            self.run(link, &format!("INSERT INTO {JOURNAL} VALUES {}", entries.join(", "))).await?;
        }
        commit(link).await
    }
}
