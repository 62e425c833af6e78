//! What `\d` prints below the columns of a table, and the source that `\sf` and `\sv` print.

use quorate_planner::print::{literal, quoted};

use super::error::ShellError;
use super::session::{Session, Success};

/// The titles, each with a query for its lines. `$1` stands for the table.
const SECTIONS: [(&str, &str); 5] = [
    (
        "Check constraints",
        "format('\"%s\" %s', conname, pg_get_constraintdef(oid, true)) \
         FROM pg_catalog.pg_constraint WHERE conrelid = $1 AND contype = 'c'",
    ),
    (
        "Foreign-key constraints",
        "format('\"%s\" %s', conname, pg_get_constraintdef(oid, true)) \
         FROM pg_catalog.pg_constraint WHERE conrelid = $1 AND contype = 'f'",
    ),
    (
        "Referenced by",
        "format('TABLE \"%s\" CONSTRAINT \"%s\" %s', conrelid::regclass, conname, \
         pg_get_constraintdef(oid, true)) FROM pg_catalog.pg_constraint \
         WHERE confrelid = $1 AND contype = 'f'",
    ),
    (
        "Policies",
        "format('POLICY \"%s\"', polname) \
         || coalesce(' USING ' || pg_get_expr(polqual, polrelid), '') \
         || coalesce(' WITH CHECK ' || pg_get_expr(polwithcheck, polrelid), '') \
         FROM pg_catalog.pg_policy WHERE polrelid = $1",
    ),
    (
        "Triggers",
        "regexp_replace(pg_get_triggerdef(oid, true), '^CREATE (CONSTRAINT )?TRIGGER ', '') \
         || CASE tgenabled WHEN 'D' THEN ' (disabled)' ELSE '' END \
         FROM pg_catalog.pg_trigger WHERE tgrelid = $1 AND NOT tgisinternal",
    ),
];

/// The titles of single lines, each with a query for its values.
const LINES: [(&str, &str); 5] = [
    (
        "Inherits",
        "inhparent::regclass::text FROM pg_catalog.pg_inherits, pg_catalog.pg_class c \
         WHERE inhrelid = $1 AND c.oid = inhrelid AND NOT relispartition",
    ),
    (
        "Child tables",
        "inhrelid::regclass::text FROM pg_catalog.pg_inherits, pg_catalog.pg_class c \
         WHERE inhparent = $1 AND c.oid = inhrelid AND NOT relispartition",
    ),
    (
        "Partition key",
        "pg_get_partkeydef(partrelid) FROM pg_catalog.pg_partitioned_table WHERE partrelid = $1",
    ),
    (
        "Shard key",
        "substr(o, 11) FROM pg_catalog.pg_class, unnest(reloptions) o \
         WHERE oid = $1 AND starts_with(o, 'shard_key=')",
    ),
    (
        "Options",
        "o FROM pg_catalog.pg_class, unnest(reloptions) o \
         WHERE oid = $1 AND NOT starts_with(o, 'shard_key=')",
    ),
];

impl Session {
    async fn texts_of(&mut self, query: &str) -> Result<Option<Vec<String>>, ShellError> {
        let rows = self.rows_of(&format!("SELECT {query} ORDER BY 1")).await?;
        Ok(rows.map(|rows| rows.into_iter().flatten().flatten().collect()))
    }

    /// The lines about a table's constraints, triggers and storage.
    pub(super) async fn definition_lines(
        &mut self,
        schema: &str,
        table: &str,
    ) -> Result<Vec<String>, ShellError> {
        let name = literal(&format!("{}.{}", quoted(schema), quoted(table)));
        let for_table = |query: &str| query.replace("$1", &format!("{name}::regclass"));
        let mut lines = Vec::new();
        for (title, query) in SECTIONS {
            let found = self.texts_of(&for_table(query)).await?.unwrap_or_default();
            lines.extend(found.first().map(|_| format!("{title}:")));
            lines.extend(found.iter().map(|line| format!("    {line}")));
        }
        for (title, query) in LINES {
            let found = self.texts_of(&for_table(query)).await?.unwrap_or_default();
            lines.extend(found.first().map(|_| format!("{title}: {}", found.join(", "))));
        }
        Ok(lines)
    }

    /// `\sf` and `\sv`. With `+`, the lines of the body are numbered as errors count them.
    pub async fn show_source(&mut self, command: &str, name: &str) -> Result<Success, ShellError> {
        let is_view = command.starts_with("sv");
        let object = literal(name);
        let query = match (is_view, name.contains('(')) {
            _ if name.is_empty() => return self.fail(&format!("\\{command}: a name is required")),
            (true, _) => format!(
                "format(E'CREATE OR REPLACE VIEW %I.%I AS\\n%s', n.nspname, relname, \
                 rtrim(pg_get_viewdef(c.oid, true), ';')) FROM pg_catalog.pg_class c \
                 JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace \
                 WHERE c.oid = {object}::regclass AND relkind = 'v'"
            ),
            (false, true) => format!("pg_get_functiondef({object}::regprocedure)"),
            (false, false) => format!("pg_get_functiondef({object}::regproc)"),
        };
        let Some(found) = self.texts_of(&query).await? else { return Ok(Success::No) };
        let Some(source) = found.first() else {
            return self.fail(&format!("\"{name}\" is not a view"));
        };
        let mut number = 0;
        for line in source.lines() {
            let begins_body =
                ["AS ", "BEGIN ", "RETURN "].iter().any(|word| line.starts_with(word));
            number += usize::from(number > 0 || is_view || begins_body);
            let margin = match (command.ends_with('+'), number) {
                (false, _) => String::new(),
                (true, 0) => " ".repeat(8),
                (true, _) => format!("{number:<7} "),
            };
            self.print_bytes(format!("{margin}{line}\n").as_bytes())?;
        }
        Ok(Success::Yes)
    }
}
