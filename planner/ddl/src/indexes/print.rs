//! Prints indexes.

use quorate_catalog::{ColumnId, IndexColumn, IndexDef, IndexId, TableDef};
use quorate_syntax::deparse::{Brackets, name};

use crate::print::{Shown, columns};

impl Shown<'_> {
    /// A column or an expression of an index.
    pub fn index_part(&self, table: &TableDef, id: ColumnId) -> String {
        match table.part(id) {
            Some(part) if part.hidden && part.generated.is_some() => self.key(&part.name),
            _ => columns(table, [id]),
        }
    }

    pub(crate) fn index_column(&self, table: &TableDef, part: &IndexColumn) -> String {
        let mut text = self.index_part(table, part.column);
        if let Some(class) = &part.class {
            let class = class.strip_prefix("public.").unwrap_or(class);
            let needs_public = (class.ends_with("_trgm_ops") || class.starts_with("vector_"))
                && !self.has_public();
            text = format!("{text} {}{class}", if needs_public { "public." } else { "" });
        }
        text.push_str(if part.descending { " DESC" } else { "" });
        match part.nulls_first.filter(|first| *first != part.descending) {
            Some(first) => text + if first { " NULLS FIRST" } else { " NULLS LAST" },
            None => text,
        }
    }

    /// An index as `CREATE INDEX` would make it.
    pub fn index(&self, table: &TableDef, index: &IndexDef) -> String {
        let is_unique = index.is_declared_unique() || index.id == IndexId::PRIMARY;
        let mut text = format!(
            "CREATE {}INDEX {} ON {}{} ",
            if is_unique { "UNIQUE " } else { "" },
            name(index.name.local()),
            if table.partitioning.is_some() { "ONLY " } else { "" },
            self.relation(&table.name, self.brackets == Brackets::All),
        );
        if let Some(noted) = &index.noted {
            return text + &noted.sql;
        }
        let parts: Vec<_> = index
            .written_order()
            .into_iter()
            .map(|at| self.index_column(table, &index.columns[at]))
            .collect();
        text.push_str(&format!("USING {} ({})", index.method(), parts.join(", ")));
        if !index.include.is_empty() {
            text.push_str(&format!(" INCLUDE ({})", columns(table, index.include.iter().copied())));
        }
        text.push_str(if index.nulls_equal { " NULLS NOT DISTINCT" } else { "" });
        if let Some(predicate) = index.predicate.and_then(|id| table.part(id)) {
            text.push_str(&format!(" WHERE {}", self.expression(&predicate.name)));
        }
        text
    }
}
