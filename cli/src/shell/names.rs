//! The names that Tab completes, as they were last read from the server.

use std::sync::Arc;

use parking_lot::Mutex;

use super::error::ShellError;
use super::session::Session;

/// The most names of one sort that are kept.
const NAMES_MAX: usize = 20_000;

/// What a name stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sort {
    Relation,
    Column,
    Function,
    Schema,
    Setting,
    Role,
    Database,
}

/// A name of the catalog.
#[derive(Debug, Clone)]
pub struct Name {
    pub sort: Sort,
    /// The schema, or the table of a column.
    pub parent: String,
    pub name: String,
    /// Whether it needs no qualifier.
    pub is_visible: bool,
}

/// Shared between the session, which reads them, and the line editor.
pub type Names = Arc<Mutex<Vec<Name>>>;

const VISIBLE: &str = "n.nspname = ANY (pg_catalog.current_schemas(true))";

/// A query for the parent, the name and the visibility of each name of a sort.
fn query(sort: Sort) -> String {
    let relations =
        "pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace";
    let is_readable = "c.relkind IN ('r', 'p', 'v', 'm', 'f', 'S')";
    match sort {
        Sort::Relation => {
            format!("n.nspname, c.relname, {VISIBLE} FROM {relations} WHERE {is_readable}")
        }
        Sort::Column => format!(
            "c.relname, a.attname, n.nspname NOT IN ('pg_catalog', 'information_schema') \
             FROM {relations} JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid \
             WHERE {is_readable} AND a.attnum > 0 AND NOT a.attisdropped"
        ),
        Sort::Function => format!(
            "DISTINCT n.nspname, p.proname, {VISIBLE} FROM pg_catalog.pg_proc p \
             JOIN pg_catalog.pg_namespace n ON n.oid = p.pronamespace"
        ),
        Sort::Schema => "'', nspname, true FROM pg_catalog.pg_namespace".into(),
        Sort::Setting => "'', pg_catalog.lower(name), true FROM pg_catalog.pg_settings".into(),
        Sort::Role => "'', rolname, true FROM pg_catalog.pg_roles".into(),
        Sort::Database => "'', datname, true FROM pg_catalog.pg_database".into(),
    }
}

impl Session {
    /// Reads the names again, and returns whether it could. An open transaction is left alone.
    pub async fn read_names(&mut self) -> Result<bool, ShellError> {
        use Sort::{Column, Database, Function, Relation, Role, Schema, Setting};
        if !self.is_idle() {
            return Ok(false);
        }
        let mut all = Vec::new();
        for sort in [Relation, Column, Function, Schema, Setting, Role, Database] {
            let rows = self.collect(&format!("SELECT {} LIMIT {NAMES_MAX}", query(sort))).await?;
            all.extend(rows.into_iter().flatten().filter_map(|row| {
                let [parent, name, visible] = row.try_into().ok()?;
                Some(Name { sort, parent: parent?, name: name?, is_visible: visible? == "t" })
            }));
        }
        *self.names.lock() = all;
        Ok(true)
    }
}
