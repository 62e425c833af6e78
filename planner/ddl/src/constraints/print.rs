//! Prints constraints.

use quorate_catalog::tables::{Action, ForeignKeyDef};
use quorate_catalog::{CheckDef, IndexDef, TableDef};

use crate::indexes::print::parameters;
use crate::indexes::shape::{Key, Shape};
use crate::print::{Shown, columns};

fn deferral(deferred: Option<bool>) -> &'static str {
    match deferred {
        Some(true) => " DEFERRABLE INITIALLY DEFERRED",
        Some(false) => " DEFERRABLE",
        None => "",
    }
}

impl Shown<'_> {
    /// A primary key, a unique constraint or an exclusion constraint.
    pub fn unique(&self, table: &TableDef, index: &IndexDef) -> String {
        let more = columns(table, index.include.iter().copied());
        let more = if more.is_empty() { more } else { format!(" INCLUDE ({more})") };
        if let Some(exclusion) = &index.exclusion {
            let part = |(key, at): (Key, usize)| {
                let sign = exclusion.parts[at].0.sign();
                format!("{} WITH {sign}", self.index_column(&key, &exclusion.method))
            };
            let keys = Shape::of(table, index).keys.into_iter().zip(index.written_order());
            let parts = Vec::from_iter(keys.map(part)).join(", ");
            let more = more + &parameters(index);
            let predicate = index.predicate.and_then(|id| table.part(id));
            let only = predicate.map(|column| {
                format!(" WHERE ({})", self.expression(&self.with_casts(&column.name)))
            });
            let only = only.unwrap_or_default();
            let deferral = deferral(index.deferred);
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
        let scope = if check.no_inherit { " NO INHERIT" } else { "" };
        format!("CHECK ({}){scope}{state}", self.expression(&check.sql))
    }

    /// A foreign key.
    pub fn foreign_key(&self, table: &TableDef, key: &ForeignKeyDef) -> Option<String> {
        let parent = self.catalog.table_by_id(key.parent)?;
        Some(foreign_key_to(table, key, parent, &self.relation(&parent.name, false)))
    }
}

/// A foreign key to a parent, whose name is written as `relation`.
pub fn foreign_key_to(
    table: &TableDef,
    key: &ForeignKeyDef,
    parent: &TableDef,
    relation: &str,
) -> String {
    let mut text = format!(
        "FOREIGN KEY ({}) REFERENCES {relation}({}){}",
        columns(table, key.columns.iter().copied()),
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
    if !key.set_on_delete.is_empty() {
        text.push_str(&format!(" ({})", columns(table, key.columns_set_on_delete())));
    }
    text.push_str(deferral(key.deferrable.then_some(key.deferred)));
    text + if key.valid { "" } else { " NOT VALID" }
}
