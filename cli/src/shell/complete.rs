//! Completion by Tab: keywords, tables, their columns, backslash commands.

use std::sync::Arc;

use parking_lot::Mutex;
use rustyline::completion::{Completer, Pair};
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::validate::Validator;
use rustyline::{Context, Helper};

use super::error::ShellError;
use super::meta::COMMANDS;
use super::session::Session;

const KEYWORDS: &[&str] = &[
    "ALL",
    "ALTER",
    "ANALYZE",
    "AND",
    "AS",
    "ASC",
    "BACKUP",
    "BEGIN",
    "BETWEEN",
    "BY",
    "CASE",
    "CAST",
    "CHECK",
    "COLUMN",
    "COMMIT",
    "CONSTRAINT",
    "COPY",
    "CREATE",
    "CROSS",
    "DATABASE",
    "DEFAULT",
    "DELETE",
    "DESC",
    "DISTINCT",
    "DROP",
    "ELSE",
    "END",
    "EXCEPT",
    "EXISTS",
    "EXPLAIN",
    "FALSE",
    "FOREIGN",
    "FROM",
    "FULL",
    "GRANT",
    "GROUP",
    "HAVING",
    "ILIKE",
    "IN",
    "INDEX",
    "INNER",
    "INSERT",
    "INTERSECT",
    "INTO",
    "IS",
    "JOIN",
    "KEY",
    "LEFT",
    "LIKE",
    "LIMIT",
    "NOT",
    "NULL",
    "OFFSET",
    "ON",
    "OR",
    "ORDER",
    "OUTER",
    "PRIMARY",
    "REFERENCES",
    "RESTORE",
    "RETURNING",
    "REVOKE",
    "RIGHT",
    "ROLLBACK",
    "SCHEMA",
    "SELECT",
    "SET",
    "SHOW",
    "TABLE",
    "THEN",
    "TRUE",
    "TRUNCATE",
    "UNION",
    "UNIQUE",
    "UPDATE",
    "USING",
    "VALUES",
    "WHERE",
];

/// Most names that are kept.
const NAMES_MAX: usize = 20_000;

/// Tables with their columns, as they were last read from the server.
pub type Names = Arc<Mutex<Vec<(String, Vec<String>)>>>;

/// The completion source of the line editor.
#[derive(Default)]
pub struct Words {
    /// Shared with the session, which reads them.
    pub names: Names,
}

impl Words {
    /// Where the word before the cursor begins, and what it may become.
    fn candidates(&self, before: &str) -> (usize, Vec<String>) {
        let begins = |c: char| c.is_whitespace() || "(),;=<>+-*/'".contains(c);
        let from = before.rfind(begins).map_or(0, |at| at + 1);
        let word = &before[from..];
        if let Some(command) = word.strip_prefix('\\') {
            let names = COMMANDS.iter().filter_map(|(usage, _)| usage.split(' ').next());
            let fits = names.filter(|name| !name.is_empty() && name.starts_with(command));
            return (from, fits.map(|name| format!("\\{name}")).collect());
        }
        if word.is_empty() {
            return (from, Vec::new());
        }
        let names = self.names.lock();
        let fits = |name: &&String| name.starts_with(&word.to_lowercase());
        if let Some((table, column)) = word.rsplit_once('.') {
            let columns = names.iter().filter(|(name, _)| name == table).flat_map(|(_, all)| all);
            let fits = columns.filter(|name| name.starts_with(column));
            return (from + table.len() + 1, fits.cloned().collect());
        }
        let upper = word.to_uppercase();
        let as_typed = |keyword: &&str| match word.chars().all(char::is_uppercase) {
            true => (*keyword).to_owned(),
            false => keyword.to_lowercase(),
        };
        let keywords = KEYWORDS.iter().filter(|keyword| keyword.starts_with(&upper));
        let tables = names.iter().map(|(name, _)| name).filter(fits);
        let columns = names.iter().flat_map(|(_, columns)| columns).filter(fits);
        let mut found: Vec<String> = tables.chain(columns).cloned().collect();
        found.extend(keywords.map(as_typed));
        found.sort();
        found.dedup();
        (from, found)
    }
}

impl Completer for Words {
    type Candidate = Pair;

    fn complete(
        &self,
        line: &str,
        cursor: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<Pair>)> {
        let (from, found) = self.candidates(&line[..cursor]);
        let pair = |text: String| Pair { display: text.clone(), replacement: text };
        Ok((from, found.into_iter().map(pair).collect()))
    }
}

impl Hinter for Words {
    type Hint = String;
}
impl Highlighter for Words {}
impl Validator for Words {}
impl Helper for Words {}

impl Session {
    /// Reads the names that Tab completes. An open transaction is left alone.
    pub async fn read_names(&mut self) -> Result<(), ShellError> {
        if !self.is_idle() {
            return Ok(());
        }
        let sql = format!(
            "SELECT table_name, column_name FROM information_schema.columns \
             WHERE table_schema NOT IN ('pg_catalog', 'information_schema') \
             ORDER BY table_schema, table_name, ordinal_position LIMIT {NAMES_MAX}"
        );
        let Ok(rows) = self.collect(&sql).await? else { return Ok(()) };
        let mut tables: Vec<(String, Vec<String>)> = Vec::new();
        for row in rows {
            let mut cells = row.into_iter().flatten();
            let (Some(table), Some(column)) = (cells.next(), cells.next()) else { continue };
            match tables.last_mut() {
                Some((last, columns)) if *last == table => columns.push(column),
                _ => tables.push((table, vec![column])),
            }
        }
        *self.names.lock() = tables;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_completed() {
        let words = Words::default();
        let columns = ["id", "owner"].map(String::from).to_vec();
        *words.names.lock() = vec![("orders".into(), columns)];
        for (before, from, found) in [
            ("SEL", 0, vec!["SELECT"]),
            ("select * from ord", 14, vec!["order", "orders"]),
            ("select o", 7, vec!["offset", "on", "or", "order", "orders", "outer", "owner"]),
            ("select orders.o", 14, vec!["owner"]),
            (
                "select (i",
                8,
                vec!["id", "ilike", "in", "index", "inner", "insert", "intersect", "into", "is"],
            ),
            ("\\tim", 0, vec!["\\timing"]),
            ("", 0, vec![]),
            ("select ", 7, vec![]),
        ] {
            let found = (from, found.into_iter().map(String::from).collect());
            assert_eq!(words.candidates(before), found, "{before}");
        }
    }
}
