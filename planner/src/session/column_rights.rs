//! The relation and the column that `has_column_privilege` and its kin ask about.

use quorate_bind::Context;
use quorate_catalog::roles::Rights;
use quorate_catalog::{ColumnDef, ObjectId};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;

use super::{SessionValues, text_of};
use crate::infoschema::System;
use crate::infoschema::lookup::Entry;

/// The system columns, from number -1 downward.
const SYSTEM_COLUMNS: [&str; 6] = ["ctid", "xmin", "cmin", "xmax", "cmax", "tableoid"];

/// Whether an argument, which is a number or a name, means a column.
fn means(column: &Datum<'_>, number: i64, name: &str) -> bool {
    column.int().map_or_else(|_| text_of(column) == name, |wanted| wanted == number)
}

/// A relation by its oid.
pub(super) struct Relation<'a> {
    context: Context<'a>,
    oid: u32,
    /// The id, if the relation is a user's table or view.
    id: Option<ObjectId>,
}

impl<'a> Relation<'a> {
    pub fn new(session: &'a SessionValues, oid: u32) -> Self {
        let (catalog, path) = session.names();
        let context = Context { catalog, path, database: &session.database, system: &System };
        let is_known =
            |id: &ObjectId| catalog.table_by_id(*id).is_some() || catalog.view_by_id(*id).is_some();
        Self { context, oid, id: ObjectId::of_oid(oid).filter(is_known) }
    }

    pub fn exists(&self) -> bool {
        self.id.is_some() || Entry::of(&self.context, "pg_class", self.oid).is_some()
    }

    /// The columns of a user's table or view that an argument means; all if there is none.
    fn meant(&self, column: Option<&Datum<'_>>) -> Vec<ColumnDef> {
        let all = self.id.into_iter().flat_map(|id| self.context.catalog.numbered_columns(id));
        let is_meant = |(number, def): &(i16, ColumnDef)| {
            column.is_none_or(|column| means(column, (*number).into(), &def.name))
        };
        all.filter(is_meant).map(|(_, def)| def).collect()
    }

    /// Whether the relation has a column.
    ///
    /// # Errors
    /// `42703` for an unknown name.
    pub fn has(&self, column: &Datum<'_>) -> SqlResult<bool> {
        let is_view = self.id.is_some_and(|id| self.context.catalog.view_by_id(id).is_some());
        let is_system = (1..).zip(SYSTEM_COLUMNS).any(|(place, name)| means(column, -place, name));
        let is_listed = || {
            let oid = Datum::Int(self.oid.into());
            let all = Entry::all(&self.context, "pg_attribute", "attrelid", &oid);
            all.iter().any(|row| means(column, row.number("attnum").into(), row.text("attname")))
        };
        let is_found = is_system && !is_view
            || if self.id.is_some() { !self.meant(Some(column)).is_empty() } else { is_listed() };
        if is_found || column.int().is_ok() {
            return Ok(is_found);
        }
        let entry = Entry::of(&self.context, "pg_class", self.oid);
        let relation = entry.as_ref().map_or("", |entry| entry.text("relname"));
        let name = text_of(column);
        let message = format!("column \"{name}\" of relation \"{relation}\" does not exist");
        Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message))
    }

    /// What a role was granted on a column, or on any.
    pub fn rights_on_columns(&self, who: ObjectId, column: Option<&Datum<'_>>) -> Rights {
        let Some(id) = self.id else { return Rights::default() };
        let access = self.context.catalog.access();
        let rights =
            self.meant(column).into_iter().map(|def| access.column_rights(who, id, def.id));
        rights.fold(Rights::default(), Rights::and)
    }
}
