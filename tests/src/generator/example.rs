//! Turns a difference into a script that shows it on fresh tables, with as few rows as possible.

use std::io;

use super::answer::Answer;
use super::pair::{Case, Outcome, Pair};
use super::schema::Table;
use super::shrink::is_same_kind;
use super::tree::Node;
use crate::wire::Mode;

/// How often rows are taken away before the rest is shown as it is.
const ATTEMPTS_MAX: usize = 60;

/// A difference on tables of its own.
pub struct Example {
    tables: Vec<Table>,
    case: Case,
    outcome: Outcome,
    /// Whether the difference was reproduced on fresh tables.
    is_repeated: bool,
}

/// Looks for the smallest tables on which the servers still differ.
pub async fn example(
    pair: &mut Pair,
    tables: &[Table],
    case: Case,
    outcome: Outcome,
) -> io::Result<Example> {
    let used: Vec<&str> = case.steps.iter().flat_map(Node::tables).collect();
    let mut needed = Vec::new();
    for table in tables.iter().filter(|table| used.contains(&table.name)) {
        needed.push(with_current_rows(pair, table).await?);
    }
    let suffix = pair.suffix.clone();
    pair.suffix.push('x');
    let found = on_fresh_tables(pair, &needed, &case, &outcome).await;
    let tidied = drop_tables(pair, &needed).await;
    pair.suffix = suffix;
    let found = found?;
    tidied?;
    let is_repeated = found.is_some();
    let (tables, outcome) = found.unwrap_or((needed, outcome));
    Ok(Example { tables, case, outcome, is_repeated })
}

/// The table as it is now, after the writes since it was made.
async fn with_current_rows(pair: &mut Pair, table: &Table) -> io::Result<Table> {
    let sql = table.contents().write(&pair.suffix, super::tree::Form::Constants).sql;
    let answer = pair.theirs.run(&sql).await?;
    let splits = table.splits.iter().copied().filter(|row| *row < answer.rows.len()).collect();
    Ok(Table { rows: answer.rows, splits, ..table.clone() })
}

/// Plain tables first, then those with their indexes and splits.
async fn on_fresh_tables(
    pair: &mut Pair,
    tables: &[Table],
    case: &Case,
    outcome: &Outcome,
) -> io::Result<Option<(Vec<Table>, Outcome)>> {
    let sql = case.sql();
    let plain: Vec<Table> = tables.iter().map(|table| table.bare(&sql)).collect();
    let whole: Vec<Table> = tables
        .iter()
        .map(|table| Table { indexes: Vec::new(), splits: Vec::new(), ..table.clone() })
        .collect();
    let case = Case { asks_twins: false, ..case.clone() };
    for tables in [plain, whole, tables.to_vec()] {
        make_tables(pair, &tables).await?;
        let found = pair.compare(std::slice::from_ref(&case)).await?.remove(0);
        if is_same_kind(&outcome.verdict, &found.verdict) {
            return fewer_rows(pair, tables, &case, found).await.map(Some);
        }
    }
    Ok(None)
}

async fn make_tables(pair: &mut Pair, tables: &[Table]) -> io::Result<()> {
    drop_tables(pair, tables).await?;
    for table in tables {
        for sql in std::iter::once(table.create(&pair.suffix)).chain(table.fill(&pair.suffix)) {
            pair.run(&sql).await?;
        }
        for sql in table.index(&pair.suffix) {
            pair.run(&sql).await?;
        }
        for sql in table.split(&pair.suffix) {
            pair.ours.run(&sql).await?;
        }
    }
    Ok(())
}

async fn drop_tables(pair: &mut Pair, tables: &[Table]) -> io::Result<()> {
    for table in tables {
        pair.run(&format!("DROP TABLE IF EXISTS {}{}", table.name, pair.suffix)).await?;
    }
    Ok(())
}

async fn fewer_rows(
    pair: &mut Pair,
    mut tables: Vec<Table>,
    case: &Case,
    mut outcome: Outcome,
) -> io::Result<(Vec<Table>, Outcome)> {
    let mut attempts = 0;
    for table in &mut tables {
        let mut size = table.rows.len();
        while size > 0 {
            let mut from = 0;
            while from < table.rows.len() && attempts < ATTEMPTS_MAX {
                attempts += 1;
                let mut fewer = table.clone();
                let upto = (from + size).min(fewer.rows.len());
                fewer.rows.drain(from..upto);
                refill(pair, &fewer).await?;
                let found = pair.compare(std::slice::from_ref(case)).await?.remove(0);
                if is_same_kind(&outcome.verdict, &found.verdict) {
                    *table = fewer;
                    outcome = found;
                } else {
                    from = upto;
                }
            }
            size /= 2;
        }
        refill(pair, table).await?;
        let rows = table.rows.len();
        table.splits.retain(|row| *row < rows);
    }
    Ok((tables, outcome))
}

async fn refill(pair: &mut Pair, table: &Table) -> io::Result<()> {
    pair.run(&format!("DELETE FROM {}{}", table.name, pair.suffix)).await?;
    if let Some(sql) = table.fill(&pair.suffix) {
        pair.run(&sql).await?;
    }
    Ok(())
}

impl Example {
    /// A difference in a statement that needs no tables, or makes them.
    pub fn of_statement(case: &Case, outcome: &Outcome) -> Example {
        let (case, outcome) = (case.clone(), outcome.clone());
        Example { tables: Vec::new(), case, outcome, is_repeated: true }
    }

    /// How long the statements are.
    pub fn size(&self) -> usize {
        self.case.sql().len()
    }

    /// The statements in one line.
    pub fn sql(&self) -> String {
        self.case.sql()
    }

    /// Both answers, PostgreSQL's first.
    pub fn answers(&self) -> (&Answer, &Answer) {
        (&self.outcome.theirs, &self.outcome.ours)
    }

    /// How the statement must be sent, as a comment; empty if that does not matter.
    pub fn way(&self) -> &'static str {
        match (self.case.mode, self.case.has_parameters) {
            (Mode::Simple, _) => "",
            (Mode::ExtendedText, false) => " -- through the extended protocol",
            (Mode::ExtendedText, true) => " -- the constants being text parameters",
            (Mode::ExtendedBinary, false) => " -- with binary results",
            (Mode::ExtendedBinary, true) => " -- the constants being binary parameters",
        }
    }

    /// The script: tables, both answers as comments, the statements.
    pub fn script(&self) -> String {
        let mut lines = Vec::new();
        for table in &self.tables {
            lines.push(table.create(""));
            lines.extend(table.fill(""));
            lines.extend(table.index(""));
            lines.extend(table.split(""));
        }
        let mut text: String = lines.iter().map(|line| format!("{line};\n")).collect();
        text.push_str(&format!("-- PostgreSQL: {}\n", self.outcome.theirs.summary()));
        text.push_str(&format!("-- Quorate:    {}\n", self.outcome.ours.summary()));
        if !self.way().is_empty() {
            text.push_str(&format!("{}\n", self.way().trim_start()));
        }
        if !self.is_repeated {
            text.push_str("-- Not seen again on fresh tables.\n");
        }
        if self.case.is_transaction() {
            text.push_str("BEGIN;\n");
        }
        for step in &self.case.steps {
            text.push_str(&format!("{};\n", step.sql()));
        }
        if self.case.is_transaction() {
            text.push_str("ROLLBACK;\n");
        }
        for table in &self.tables {
            text.push_str(&format!("DROP TABLE {};\n", table.name));
        }
        text
    }
}
