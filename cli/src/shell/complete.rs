//! Completion by Tab. The words before the cursor decide which sorts of names are offered.

use quorate_planner::names::identifier_sql;
use rustyline::completion::{Completer, Pair};
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::validate::Validator;
use rustyline::{Context, Helper};

use super::help;
use super::meta::COMMANDS;
use super::names::{Name, Names, Sort};

/// The keywords of expressions. The others come from the syntax of the statements.
const KEYWORDS: &str = "AND ASC BETWEEN CASE CAST CROSS DESC ELSE END FALSE ILIKE INNER IS LEFT \
                        OUTER RIGHT THEN TRUE";

/// The completion source of the line editor.
#[derive(Default)]
pub struct Words {
    /// Shared with the session, which reads them.
    pub names: Names,
}

/// The end of a line, taken apart.
struct Typed<'a> {
    /// The words of the statement before the last one, in upper case.
    earlier: Vec<String>,
    /// Where the last word begins.
    start: usize,
    /// The part of that word before its last dot.
    qualifier: Option<&'a str>,
    /// The part after it.
    part: &'a str,
}

impl<'a> Typed<'a> {
    fn of(before: &'a str) -> Self {
        let mut earlier = Vec::new();
        let mut start = 0;
        let mut dots = Vec::new();
        let mut quote = None;
        for (at, c) in before.char_indices() {
            match (quote, c) {
                (None, '"' | '\'') => quote = Some(c),
                (Some(open), _) => quote = quote.filter(|_| c != open),
                (None, '.') => dots.push(at),
                _ if c.is_alphanumeric() || "_$\\".contains(c) => {}
                _ => {
                    earlier.extend((start < at).then(|| before[start..at].to_uppercase()));
                    earlier.extend("(,=".contains(c).then(|| c.to_string()));
                    earlier.retain(|_| c != ';');
                    start = at + c.len_utf8();
                    dots.clear();
                }
            }
        }
        let last = dots.pop();
        let qualifier = last.map(|last| &before[dots.pop().map_or(start, |dot| dot + 1)..last]);
        Self { earlier, start, qualifier, part: &before[last.map_or(start, |dot| dot + 1)..] }
    }

    /// The sorts of names that fit here; `None` within an expression.
    fn sorts(&self) -> Option<&'static [Sort]> {
        let words = Vec::from_iter(self.earlier.iter().map(String::as_str));
        Some(match words[..] {
            [] | ["\\H" | "\\HELP", ..] => &[],
            ["SET" | "SHOW" | "RESET"]
            | ["SET", "LOCAL" | "SESSION"]
            | ["ALTER", "SYSTEM" | "ROLE" | "USER" | "DATABASE", .., "SET" | "RESET"] => {
                &[Sort::Setting]
            }
            ["\\C" | "\\CONNECT" | "\\L"] | [.., "DATABASE"] => &[Sort::Database],
            ["\\DU" | "\\PASSWORD"]
            | ["GRANT", .., "TO"]
            | ["REVOKE", .., "FROM"]
            | [.., "ROLE" | "USER"]
            | [.., "OWNER", "TO"] => &[Sort::Role],
            ["\\DN"] | [.., "SCHEMA"] => &[Sort::Schema],
            ["\\SF" | "\\DF" | "CALL"] | [.., "FUNCTION" | "PROCEDURE"] => {
                &[Sort::Function, Sort::Schema]
            }
            [command] if command.starts_with('\\') => &[Sort::Relation, Sort::Schema],
            ["UPDATE" | "TRUNCATE" | "COPY" | "ANALYZE" | "VACUUM" | "LOCK"]
            | [.., "FROM" | "JOIN" | "INTO" | "TABLE" | "VIEW" | "SEQUENCE" | "REFERENCES"] => {
                &[Sort::Relation, Sort::Schema]
            }
            _ => return None,
        })
    }
}

/// The name, or its beginning, that a typed identifier stands for.
fn unquoted(typed: &str) -> String {
    match typed.strip_prefix('"') {
        Some(rest) => rest.strip_suffix('"').unwrap_or(rest).replace("\"\"", "\""),
        None => typed.to_lowercase(),
    }
}

impl Words {
    /// Where the text to replace begins, and what it may become.
    fn candidates(&self, before: &str) -> (usize, Vec<String>) {
        let typed = Typed::of(before);
        let word = &before[typed.start..];
        if let Some(command) = word.strip_prefix('\\') {
            let names = COMMANDS.iter().filter_map(|(usage, _)| usage.split(' ').next());
            let fits = names.filter(|name| !name.is_empty() && name.starts_with(command));
            return (typed.start, fits.map(|name| format!("\\{name}")).collect());
        }
        let sorts = typed.sorts();
        let mut start = before.len() - typed.part.len();
        let mut found = match sorts {
            None if word.is_empty() => Vec::new(),
            Some([Sort::Setting]) => {
                start = typed.start;
                let names = self.names.lock();
                let settings = names.iter().filter(|of| of.sort == Sort::Setting);
                let fits = |name: &String| name.starts_with(&word.to_lowercase());
                settings.map(|of| of.name.clone()).filter(fits).collect()
            }
            _ => self.names_for(&typed, sorts),
        };
        if typed.qualifier.is_none() {
            let asks_help = typed.earlier.first().is_some_and(|first| first.starts_with("\\H"));
            let mut keywords = help::next_words(&typed.earlier[usize::from(asks_help)..]);
            if sorts.is_none() && keywords.is_empty() && !word.is_empty() {
                keywords.extend(help::keywords().chain(KEYWORDS.split_whitespace()));
            }
            let fits = keywords.into_iter().filter(|of| of.starts_with(&word.to_uppercase()));
            let is_lower =
                before.chars().rfind(|c| c.is_alphabetic()).is_some_and(char::is_lowercase);
            found.extend(fits.map(|of| if is_lower { of.to_lowercase() } else { of.to_owned() }));
        }
        found.sort();
        found.dedup();
        (start, found)
    }

    fn names_for(&self, typed: &Typed<'_>, sorts: Option<&[Sort]>) -> Vec<String> {
        let sorts = sorts.unwrap_or(&[Sort::Column, Sort::Relation, Sort::Function, Sort::Schema]);
        let beginning = unquoted(typed.part);
        let qualifier = typed.qualifier.map(unquoted);
        let names = self.names.lock();
        let is_mentioned = |table: &str| {
            let last_parts = typed.earlier.iter().filter_map(|word| word.rsplit('.').next());
            last_parts.into_iter().any(|word| word.trim_matches('"').eq_ignore_ascii_case(table))
        };
        let is_alias =
            qualifier.as_ref().is_some_and(|of| names.iter().all(|name| name.parent != *of));
        let fits = |name: &&Name| {
            let is_in_reach = match (&qualifier, name.sort) {
                (Some(_), Sort::Column) if is_alias => {
                    name.is_visible || is_mentioned(&name.parent)
                }
                (Some(qualifier), _) => name.parent == *qualifier,
                (None, Sort::Column) => name.is_visible || is_mentioned(&name.parent),
                // As in psql, the names of the system wait for their prefix.
                (None, _) => {
                    name.is_visible
                        && (!name.name.starts_with("pg_") || beginning.starts_with("pg_"))
                }
            };
            sorts.contains(&name.sort) && name.name.starts_with(&beginning) && is_in_reach
        };
        let written = |name: &Name| {
            let text = match typed.part.starts_with('"') {
                true => format!("\"{}\"", name.name.replace('"', "\"\"")),
                false if name.sort == Sort::Function && name.parent == "pg_catalog" => {
                    name.name.clone()
                }
                false => identifier_sql(&name.name),
            };
            if name.sort == Sort::Schema && sorts.len() > 1 { text + "." } else { text }
        };
        names.iter().filter(fits).map(written).collect()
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

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn words() -> Words {
        use Sort::{Column, Function, Relation, Role, Schema, Setting};
        let name = |(sort, parent, name, is_visible): (_, &str, &str, _)| Name {
            sort,
            parent: parent.into(),
            name: name.into(),
            is_visible,
        };
        let words = Words::default();
        words.names.lock().extend(
            [
                (Relation, "public", "orders", true),
                (Relation, "public", "Order lines", true),
                (Relation, "app", "invoices", false),
                (Relation, "pg_catalog", "pg_stat_activity", true),
                (Column, "orders", "owner", true),
                (Column, "pg_stat_activity", "usename", false),
                (Function, "pg_catalog", "generate_series", true),
                (Function, "app", "total", false),
                (Schema, "", "app", true),
                (Setting, "", "statement_timeout", true),
                (Setting, "", "quorate.leaders", true),
                (Role, "", "ann", true),
            ]
            .map(name),
        );
        words
    }

    #[test]
    fn words_are_completed() {
        for (before, lines) in [
            ("SEL", &["SELECT"][..]),
            ("select * from ord", &["select * from orders"]),
            ("select orders.o", &["select orders.owner"]),
            ("select o.o", &["select o.owner"]),
            ("table orders; table a", &["table orders; table app."]),
            ("select * from app.inv", &["select * from app.invoices"]),
            ("select * from inv", &[]),
            ("\\d \"Order l", &["\\d \"Order lines\""]),
            ("select * from p", &[]),
            ("select * from pg_stat", &["select * from pg_stat_activity"]),
            (
                "select from pg_stat_activity where usen",
                &["select from pg_stat_activity where usename"],
            ),
            ("select generate_s", &["select generate_series"]),
            ("\\sf app.", &["\\sf app.total"]),
            ("set statem", &["set statement_timeout"]),
            ("show statem", &["show statement_timeout", "show statements"]),
            ("ALTER SYSTEM SET quorate.l", &["ALTER SYSTEM SET quorate.leaders"]),
            ("SHOW RAN", &["SHOW RANGES"]),
            ("decom", &["decommission"]),
            ("pause j", &["pause job"]),
            ("\\h create sche", &["\\h create schedule", "\\h create schema"]),
            ("grant all on orders to a", &["grant all on orders to ann"]),
            ("select 1 whe", &["select 1 when", "select 1 where"]),
            ("\\tim", &["\\timing"]),
            ("select 'ord", &[]),
        ] {
            let (start, found) = words().candidates(before);
            let found =
                Vec::from_iter(found.iter().map(|end| format!("{}{end}", &before[..start])));
            assert_eq!(found, lines, "{before}");
        }
    }

    proptest! {
        #[test]
        fn any_line_is_completed_at_a_character(before in "[a-zä日 .\"';(\\\\]{0,20}") {
            prop_assert!(before.is_char_boundary(words().candidates(&before).0));
        }
    }
}
