//! DDL as a pure function: a statement and a snapshot give the writes that make the next one.

use quorate_bind::SystemTables;
use quorate_catalog::names::is_temporary;
use quorate_catalog::store::codec::{self, Definition};
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId, TableDef, TypeDef};
use quorate_proto::Timestamp;
use quorate_types::error::{SqlError, SqlResult};

use crate::statement::DdlOp;
use crate::subjects::Subjects;
use crate::types::reshaping::follow_row_types;
use crate::{comments, extensions, listed, messages, policies, renames, schemas, texts};

impl DdlOp {
    /// Computes the whole effect of the statement on a catalog: its direct change, and the texts
    /// that name what it renames. `ids` returns fresh ids; `now` is a reading of the clock.
    pub fn apply(
        &self,
        catalog: &CatalogSnapshot,
        system: &dyn SystemTables,
        ids: &mut dyn FnMut() -> u64,
        now: Timestamp,
    ) -> SqlResult<CatalogChange> {
        self.apply_to(catalog, &Subjects::of(self.clone().names(), catalog), system, ids, now)
    }

    pub(crate) fn apply_to(
        &self,
        catalog: &CatalogSnapshot,
        subjects: &Subjects,
        system: &dyn SystemTables,
        ids: &mut dyn FnMut() -> u64,
        now: Timestamp,
    ) -> SqlResult<CatalogChange> {
        let mut change = self.change_of(catalog, subjects, ids, now)?;
        if !self.is_of_all() {
            let notices = texts::settings_notices(&texts::new_texts(self, &change, catalog));
            change.notices.extend(notices);
            policies::bind::protect_columns(self, catalog, system, &mut change)?;
            renames::follow(catalog, system, &mut change)?;
        }
        Ok(change)
    }

    /// The part of [`Self::apply`] that needs no binder.
    pub fn direct_change(
        &self,
        catalog: &CatalogSnapshot,
        ids: &mut dyn FnMut() -> u64,
        now: Timestamp,
    ) -> SqlResult<CatalogChange> {
        self.change_of(catalog, &Subjects::of(self.clone().names(), catalog), ids, now)
    }

    fn change_of(
        &self,
        catalog: &CatalogSnapshot,
        subjects: &Subjects,
        ids: &mut dyn FnMut() -> u64,
        now: Timestamp,
    ) -> SqlResult<CatalogChange> {
        let mut change = CatalogChange { version: catalog.version(), ..CatalogChange::default() };
        match self {
            Self::Table(op) => op.apply(catalog, subjects, ids, now, &mut change),
            Self::Index(op) => op.apply(catalog, subjects, &mut change),
            Self::View(op) => op.apply(catalog, subjects, ids, now, &mut change),
            Self::Sequence(op) => op.apply(catalog, subjects, ids, &mut change),
            Self::Type(op) => op.apply(catalog, subjects, ids, &mut change),
            Self::Collation(op) => op.apply(catalog, ids, &mut change),
            Self::Extension(op) => op.apply(catalog, ObjectId(ids()).unmarked(), &mut change),
            Self::Listed(op) => op.apply(catalog, ObjectId(ids()).unmarked(), &mut change),
            Self::Schema(op) => op.apply(catalog, ObjectId(ids()).unmarked(), &mut change),
            Self::Routine(op) => op.apply(catalog, ObjectId(ids()).unmarked(), &mut change),
            Self::Trigger(op) => op.apply(catalog, subjects, &mut change),
            Self::Policy(op) => {
                op.apply(catalog, subjects, ObjectId(ids()).unmarked(), &mut change)
            }
            Self::Database(op) => op.apply(catalog, ObjectId(ids()).unmarked(), &mut change),
            Self::Role(op) => op.apply(catalog, ObjectId(ids()).unmarked(), &mut change),
            Self::Access(op) => op.apply(catalog, ids, &mut change),
            Self::Comment { on, text } => {
                comments::change::comment(catalog, subjects, on, text.as_deref(), &mut change)
            }
        }?;
        if matches!(self, Self::Routine(_) | Self::Type(_)) {
            extensions::members::check_new_names(catalog, &change)?;
        }
        if let Some((name, _)) = self.temporary().filter(|_| !change.writes.is_empty()) {
            schemas::change::for_temporary(catalog, name, ObjectId(ids()).unmarked(), &mut change)?;
        }
        self.drop_dependents(catalog, &mut change)?;
        if !self.is_of_all() {
            listed::publications::follow(catalog, self.cascades() == Some(true), &mut change)?;
            extensions::change::forget_privileges(catalog, &mut change)?;
            extensions::members::check_cron_stays(catalog, &change)?;
        }
        follow_row_types(self.field_effect(), catalog, &mut change)?;
        if matches!(self, Self::Table(_) | Self::View(_) | Self::Type(_)) {
            check_rows_last(catalog, &change)?;
        }
        leave_altered_alone(catalog, &change)?;
        if self.changes_meaning() {
            raise_version(catalog, &mut change);
        }
        Ok(change)
    }
}

/// Refuses to let a permanent table or type begin to store rows of a temporary table. A backup
/// would lack that table, and could not be restored. One that does so already may go on.
fn check_rows_last(catalog: &CatalogSnapshot, change: &CatalogChange) -> SqlResult<()> {
    let of_table = |def: &TableDef| {
        Vec::from_iter(def.columns.iter().flat_map(|column| catalog.tables_in(column.ty)))
    };
    let of_type = |def: &TypeDef| Vec::from_iter(catalog.tables_in(def.ty()));
    for write in &change.writes {
        let (name, stored, known) = match codec::definition_in(write)? {
            Some(Definition::Table(def)) => {
                let known = catalog.table_by_id(def.id).map(|old| of_table(old));
                (def.name.clone(), of_table(&def), known)
            }
            Some(Definition::Type(def)) => {
                let known = catalog.type_by_id(def.id).map(|old| of_type(old));
                (def.name.clone(), of_type(&def), known)
            }
            _ => continue,
        };
        let known = known.unwrap_or_default();
        let ids = stored.into_iter().filter(|id| !known.contains(id));
        let mut tables = ids.filter_map(|id| catalog.table_by_id(id));
        if !is_temporary(name.schema()) && tables.any(|table| is_temporary(table.name.schema())) {
            let what = format!("storing rows of a temporary table in \"{}\"", name.local());
            return Err(SqlError::unsupported(what));
        }
    }
    Ok(())
}

/// Makes a change that writes anything the next version of the catalog.
pub(crate) fn raise_version(catalog: &CatalogSnapshot, change: &mut CatalogChange) {
    if !change.writes.is_empty() {
        change.version = catalog.version() + 1;
        change.writes.push(codec::put_version(change.version));
    }
}

/// Refuses to change a table that is being altered, because a failed alteration restores the
/// previous definition.
pub(crate) fn leave_altered_alone(
    catalog: &CatalogSnapshot,
    change: &CatalogChange,
) -> SqlResult<()> {
    let mut tables = change.tables.iter().filter_map(|id| catalog.table_by_id(*id));
    match tables.find(|table| table.before.is_some() || table.held) {
        Some(table) => Err(messages::under_way(&table.name)),
        None => Ok(()),
    }
}

/// Applies a statement with ids that no object has. `None` if it fails: that is reported when it is
/// executed, because the catalog may be another one then.
pub fn trial(
    apply: impl FnOnce(&mut dyn FnMut() -> u64) -> SqlResult<CatalogChange>,
) -> Option<CatalogChange> {
    apply(&mut unused_ids()).ok()
}

/// No object has an id from this one on.
pub const FIRST_UNUSED_ID: u64 = 1 << 32;

/// A source of ids that no object has.
pub fn unused_ids() -> impl FnMut() -> u64 {
    let mut unused = FIRST_UNUSED_ID..;
    move || unused.next().unwrap_or(u64::MAX)
}
