//! Definitions as a session sees them: with the schemas that its search path does not supply.

use std::ops::ControlFlow;

use quorate_catalog::bounds::Partitioning;
use quorate_catalog::defs::{Action, ForeignKeyDef};
use quorate_catalog::{
    CatalogSnapshot, CheckDef, ColumnId, IndexColumn, IndexDef, IndexId, TableDef,
};
use quorate_functions::REGISTRY;
use quorate_functions::resolve::postgres;
use quorate_syntax::deparse::{self, Brackets, name};
use quorate_syntax::objects::{self, Kind};
use quorate_syntax::{tree, walk};
use quorate_types::full_name::{self, PUBLIC, in_schema};
use quorate_types::keywords::is_quoted;
use quorate_types::text::{from_text, to_text};
use quorate_types::{FormatSettings, PgType, style};
use sqlparser::ast::{DataType, Expr, TimezoneInfo, Value, VisitMut};

use super::definitions::PG_CATALOG;

/// Prints definitions for one session.
#[derive(Clone, Copy)]
pub struct Shown<'a> {
    pub catalog: &'a CatalogSnapshot,
    pub path: &'a [String],
    pub brackets: Brackets,
}

fn dotted(parts: &[String]) -> String {
    parts.iter().map(|part| name(part)).collect::<Vec<_>>().join(".")
}

fn columns(table: &TableDef, ids: impl IntoIterator<Item = ColumnId>) -> String {
    let names = ids.into_iter().filter_map(|id| table.column(id)).map(|column| name(&column.name));
    names.collect::<Vec<_>>().join(", ")
}

fn deferral(deferred: Option<bool>) -> &'static str {
    match deferred {
        Some(true) => " DEFERRABLE INITIALLY DEFERRED",
        Some(false) => " DEFERRABLE",
        None => "",
    }
}

impl Shown<'_> {
    fn has_public(&self) -> bool {
        self.path.iter().any(|schema| schema == PUBLIC)
    }

    /// Adds or removes the schema of a name. Extensions have their objects in `public`.
    fn qualify(&self, kind: Kind, parts: &mut Vec<String>) {
        let exists = |schema: &str, local: &str| {
            let full = in_schema(schema, local);
            self.catalog.is_taken(&full) || self.catalog.user_type(&full).is_some()
        };
        let is_built_in = |local: &str| kind == Kind::Type && PgType::by_name(local).is_some();
        let first = |local: &str| self.path.iter().find(|schema| exists(schema, local));
        if kind == Kind::Function && self.catalog.stored_routine(parts).is_some() {
            let has_name = |schema: &&String| {
                self.catalog.routines_named(&in_schema(schema, &parts[2])).next().is_some()
            };
            let is_visible =
                self.path.iter().find(has_name) == Some(&parts[1]) && !postgres::knows(&parts[2]);
            return drop(parts.drain(..=usize::from(is_visible)));
        }
        let needs_public = match (kind, parts.as_slice()) {
            (Kind::Collation, [schema, local])
                if first(&format!("{local}{}", quorate_catalog::collations::MARK))
                    == Some(schema) =>
            {
                return drop(parts.remove(0));
            }
            (Kind::Collation, _) => false,
            (Kind::Function, [local]) => {
                let is_extension = !postgres::knows(local) && !REGISTRY.named(local).is_empty();
                is_extension && !is_quoted(local) && !self.has_public()
            }
            (Kind::Function, [schema, _]) if schema == PUBLIC && self.has_public() => {
                return drop(parts.remove(0));
            }
            (Kind::Type, [local]) if quorate_types::simple::is_of_extension(local) => {
                !self.has_public()
            }
            (_, [local]) => {
                !is_built_in(local)
                    && exists(PUBLIC, local)
                    && first(local).is_none_or(|s| s != PUBLIC)
            }
            (Kind::Relation | Kind::Type, [schema, local])
                if schema == PG_CATALOG && first(local).is_none()
                    || first(local) == Some(schema) && !is_built_in(local) =>
            {
                return drop(parts.remove(0));
            }
            _ => false,
        };
        if needs_public {
            parts.insert(0, PUBLIC.to_owned());
        }
    }

    /// A stored expression, or a list of them. Any other text stays as it is.
    pub fn expression(&self, sql: &str) -> String {
        // The bound of a default partition is not the name of a column.
        if sql == "DEFAULT" {
            return sql.to_owned();
        }
        let parsed = tree::expression(sql).map(|expr| vec![expr]).ok().or_else(|| {
            if let Ok(Expr::Tuple(all)) = tree::expression(&format!("({sql})")) {
                Some(all)
            } else {
                None
            }
        });
        let Some(all) = parsed else { return sql.to_owned() };
        all.into_iter().map(|expr| self.printed(expr)).collect::<Vec<_>>().join(", ")
    }

    /// Writes names and moments as the session does.
    pub(super) fn localize(&self, tree: &mut impl VisitMut) {
        objects::visit_mut(tree, &mut |kind, parts| self.qualify(kind, parts));
        let _ = walk::expressions_mut(tree, |part| {
            if let Expr::Cast {
                expr,
                data_type: DataType::Timestamp(_, TimezoneInfo::WithTimeZone),
                ..
            } = part
                && let Expr::Value(literal) = &mut **expr
                && let Value::SingleQuotedString(text) = &mut literal.value
                && text.ends_with("+00")
            {
                let local = style::with(FormatSettings::of_zone(style::current().zone), || {
                    to_text(&from_text(text, PgType::TimestampTz)?, PgType::TimestampTz)
                });
                local.into_iter().flatten().for_each(|local| *text = local);
            }
            ControlFlow::<()>::Continue(())
        });
    }

    fn printed(&self, mut expr: Expr) -> String {
        self.localize(&mut expr);
        deparse::expression(&expr, self.brackets)
    }

    /// A stored query, as `pg_get_viewdef` shows it.
    pub fn query(&self, sql: &str) -> String {
        let Ok(mut query) = tree::query(sql) else { return format!(" {sql};") };
        self.localize(&mut *query);
        deparse::query(&query, self.brackets) + ";"
    }

    fn relation(&self, full: &str, is_qualified: bool) -> String {
        let mut parts = <[&str; 2]>::from(full_name::parts(full)).map(String::from).to_vec();
        if !is_qualified || quorate_catalog::named::is_temporary(&parts[0]) {
            self.qualify(Kind::Relation, &mut parts);
        }
        dotted(&parts)
    }

    /// An expression in a list of keys, where it needs brackets unless it is a name or a call.
    fn key(&self, sql: &str) -> String {
        let Ok(expr) = tree::expression(sql) else { return format!("({sql})") };
        let is_plain = matches!(
            deparse::unnested(&expr),
            Expr::Identifier(_)
                | Expr::Function(_)
                | Expr::Substring { .. }
                | Expr::Extract { .. }
                | Expr::Trim { .. }
                | Expr::Position { .. }
                | Expr::Ceil { .. }
                | Expr::Floor { .. }
        );
        let text = self.printed(expr);
        if is_plain { text } else { format!("({text})") }
    }

    /// A column or an expression of an index.
    pub fn index_part(&self, table: &TableDef, id: ColumnId) -> String {
        match table.part(id) {
            Some(part) if part.hidden && part.generated.is_some() => self.key(&part.name),
            _ => columns(table, [id]),
        }
    }

    fn index_column(&self, table: &TableDef, part: &IndexColumn) -> String {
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
            name(full_name::local(&index.name)),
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

    /// A primary key, a unique constraint or an exclusion constraint.
    pub fn unique(&self, table: &TableDef, index: &IndexDef) -> String {
        let more = columns(table, index.include.iter().copied());
        let more = if more.is_empty() { more } else { format!(" INCLUDE ({more})") };
        if let Some(exclusion) = &index.exclusion {
            let part = |at: usize| {
                format!(
                    "{} WITH {}",
                    self.index_column(table, &index.columns[at]),
                    exclusion.parts[at].0.sign()
                )
            };
            let parts = Vec::from_iter(index.written_order().into_iter().map(part)).join(", ");
            let predicate = index.predicate.and_then(|id| table.part(id));
            let only = predicate.map(|it| format!(" WHERE ({})", self.expression(&it.name)));
            let (only, deferral) = (only.unwrap_or_default(), deferral(index.deferred));
            return format!("EXCLUDE USING {} ({parts}){more}{only}{deferral}", exclusion.method);
        }
        let word = match (table.is_primary_key(index), index.nulls_equal) {
            (true, _) => "PRIMARY KEY",
            (false, true) => "UNIQUE NULLS NOT DISTINCT",
            (false, false) => "UNIQUE",
        };
        let keys = columns(table, index.columns.iter().map(|part| part.column));
        format!("{word} ({keys}){more}{}", deferral(index.deferred))
    }

    /// A check of a table or a domain.
    pub fn check(&self, check: &CheckDef) -> String {
        let state = if check.valid { "" } else { " NOT VALID" };
        format!("CHECK ({}){state}", self.expression(&check.sql))
    }

    /// A foreign key.
    pub fn foreign_key(&self, table: &TableDef, key: &ForeignKeyDef) -> Option<String> {
        let parent = self.catalog.table_by_id(key.parent)?;
        let mut text = format!(
            "FOREIGN KEY ({}) REFERENCES {}({}){}",
            columns(table, key.columns.iter().copied()),
            self.relation(&parent.name, false),
            columns(parent, key.parent_columns.iter().copied()),
            if key.full { " MATCH FULL" } else { "" },
        );
        for (on, action) in [("UPDATE", key.on_update), ("DELETE", key.on_delete)] {
            let action = match action {
                Action::NoAction => continue,
                Action::Restrict => "RESTRICT",
                Action::Cascade => "CASCADE",
                Action::SetNull => "SET NULL",
                Action::SetDefault => "SET DEFAULT",
            };
            text.push_str(&format!(" ON {on} {action}"));
        }
        text.push_str(deferral(key.deferrable.then_some(key.deferred)));
        Some(text + if key.valid { "" } else { " NOT VALID" })
    }

    /// `RANGE (a, b)`
    pub fn partition_key(&self, by: &Partitioning) -> String {
        let keys: Vec<String> = by.keys.iter().map(|key| self.key(key)).collect();
        format!("{} ({})", by.strategy.word(), keys.join(", "))
    }
}
