//! Runs a sqllogictest file in memory. Statements that only a session runs, such as `BEGIN` and
//! `SET`, are skipped.

use futures::executor::block_on;
use quorate_commands::{StatementKind, parse};
use quorate_rows::Placement;

use super::MemDb;

/// A comment before a query whose rows have values that are equal but look different, such as 1.5
/// and 1.50. The branches of a union run side by side in a parallel plan, so either may come first.
const TIES: &str = "# ties:";

/// What a run of a file found.
#[derive(Debug, Default)]
pub struct Report {
    /// The number of cases with the expected result.
    pub agreeing: usize,
    /// Each other case: its line, its statement and the difference.
    pub failures: Vec<String>,
}

/// Whether a file has sessions, settings or transactions, which only the gateway has.
pub fn needs_a_gateway(text: &str) -> bool {
    let of_sessions = ["connection ", "begin", "savepoint ", "set ", "# Needs a gateway"];
    text.lines().any(|line| of_sessions.iter().any(|begin| line.starts_with(begin)))
}

/// Runs the cases of a file on an empty database.
pub fn run(text: &str, placement: Placement) -> Report {
    let db = MemDb::placing(placement);
    let mut report = Report::default();
    for case in cases(text) {
        match judge(&db, &case, placement) {
            None => report.agreeing += 1,
            Some(why) => report.failures.push(format!("{}: {}  {why}", case.line, case.sql.trim())),
        }
    }
    report
}

#[derive(Debug)]
enum Expected {
    Fine,
    Error(String),
    Rows { rows: Vec<String>, sorted: bool },
}

struct Case {
    line: usize,
    sql: String,
    expected: Expected,
    has_ties: bool,
}

fn cases(text: &str) -> Vec<Case> {
    let mut out = Vec::new();
    let mut lines = text.lines().enumerate().peekable();
    let mut of_others = false;
    let mut has_ties = false;
    while let Some((line, head)) = lines.next() {
        let words: Vec<&str> = head.split_whitespace().collect();
        let expected = match words.as_slice() {
            ["statement", "error", code] => Expected::Error(code.trim_matches(['(', ')']).into()),
            ["query", "error", code] => Expected::Error(code.trim_matches(['(', ')']).into()),
            ["statement", ..] => Expected::Fine,
            ["query", rest @ ..] => {
                Expected::Rows { rows: vec![], sorted: rest.contains(&"rowsort") }
            }
            ["skipif", "quorate"] => {
                of_others = true;
                continue;
            }
            _ => {
                has_ties |= head.starts_with(TIES);
                continue;
            }
        };
        let mut sql = String::new();
        let mut results = false;
        while let Some((_, text)) = lines.next_if(|(_, l)| !l.is_empty()) {
            if text == "----" {
                results = true;
                break;
            }
            sql.push_str(text);
            sql.push('\n');
        }
        let expected = match expected {
            Expected::Rows { sorted, .. } if results => {
                let mut rows = Vec::new();
                while let Some((_, text)) = lines.next_if(|(_, l)| !l.is_empty()) {
                    rows.push(text.to_owned());
                }
                Expected::Rows { rows, sorted }
            }
            other => other,
        };
        if !std::mem::take(&mut of_others) {
            out.push(Case { line: line + 1, sql, expected, has_ties });
        }
        has_ties = false;
    }
    out
}

/// A value as the files write it.
fn shown(value: Option<&str>) -> String {
    let Some(value) = value else { return "NULL".into() };
    let plain = !value.is_empty()
        && value.trim() == value
        && !value.contains(['|', '\n', '\'', '\\'])
        && value != "NULL";
    if plain { value.to_owned() } else { format!("'{}'", value.replace('\n', "\\n")) }
}

/// A value without what `=` ignores: the padding of a `char`, and the last zeros of a fraction.
fn without_padding(value: &str) -> String {
    let value = value.trim_matches('\'').trim_end();
    value.parse::<f64>().map_or_else(|_| value.to_owned(), |number| number.to_string())
}

/// What is wrong with a case, if anything.
fn judge(db: &MemDb, case: &Case, placement: Placement) -> Option<String> {
    let runnable = match parse(&case.sql) {
        Ok(all) => all.iter().all(|s| {
            matches!(
                s.kind,
                StatementKind::Plan
                    | StatementKind::Ddl(_)
                    | StatementKind::Maintenance(_)
                    | StatementKind::Reindex(_)
            )
        }),
        Err(_) => true,
    };
    if !runnable {
        return None;
    }
    match (&case.expected, block_on(db.run(&case.sql))) {
        (Expected::Fine, Ok(_)) => None,
        (Expected::Error(code), Err(error)) if error.sqlstate.code() == code => None,
        (Expected::Error(code), Err(error)) => Some(format!("wanted {code}, got {error:?}")),
        (Expected::Error(code), Ok(answer)) => {
            Some(format!("wanted {code}, got {:?}", answer.rows))
        }
        (_, Err(error)) => Some(format!("{error:?}")),
        (Expected::Rows { rows, sorted }, Ok(answer)) => {
            let mut got: Vec<String> = answer
                .rows
                .iter()
                .map(|row| row.iter().map(|v| shown(v.as_deref())).collect::<Vec<_>>().join("|"))
                .collect();
            let mut rows: Vec<String> = rows.clone();
            if *sorted {
                got.sort();
                rows.sort();
            }
            if case.has_ties && placement == Placement::Parallel {
                got.iter_mut().chain(&mut rows).for_each(|row| *row = without_padding(row));
            }
            let same = got.len() == rows.len()
                && got
                    .iter()
                    .zip(&rows)
                    .all(|(a, b)| a == b || a.replace('\'', "") == b.replace('\'', ""));
            (!same).then(|| format!("wanted {rows:?}, got {got:?}"))
        }
    }
}
