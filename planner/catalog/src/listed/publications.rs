//! Publications: which changes of which tables a consumer of the stream gets.

use std::sync::Arc;

use quorate_types::error::{SqlError, SqlResult, SqlState};
use serde::{Deserialize, Serialize};

use super::{Listed, ListedDef};
use crate::extensions::home::Home;
use crate::ids::{ColumnId, ObjectId};
use crate::indexes::IndexDef;
use crate::names::is_temporary;
use crate::routines::built_in::LARGE_OBJECTS;
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::TableDef;
use crate::tables::recorded::ReplicaIdentity;

/// A kind of change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Operation {
    /// A row is added.
    Insert,
    /// A row is changed.
    Update,
    /// A row is removed.
    Delete,
    /// All rows are removed.
    Truncate,
}

impl Operation {
    /// The changes of single rows.
    pub const OF_ROWS: [Self; 3] = [Self::Insert, Self::Update, Self::Delete];
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::Insert, Self::Update, Self::Delete, Self::Truncate];

    /// The word in the option `publish`.
    pub fn word(self) -> &'static str {
        ["insert", "update", "delete", "truncate"][self as usize]
    }
}

/// A table that a publication names.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Member {
    /// The table.
    pub table: ObjectId,
    /// The published columns, ascending; `None` for all.
    pub columns: Option<Vec<ColumnId>>,
    /// The condition of the published rows. It names nothing but columns and built-in objects.
    pub filter: Option<String>,
}

/// A publication.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Publication {
    /// `FOR ALL TABLES`
    pub has_all_tables: bool,
    /// `publish`
    pub operations: Vec<Operation>,
    /// `publish_via_partition_root`
    pub is_via_root: bool,
    /// `FOR TABLE`, by id.
    pub members: Vec<Member>,
    /// `FOR TABLES IN SCHEMA`
    pub schemas: Vec<Home>,
}

/// What one publication publishes of a table.
#[derive(Debug, Clone, Copy)]
pub struct Published<'a> {
    /// The publication.
    pub publication: &'a Publication,
    /// The table under whose name the changes appear: the table itself, or one above it.
    pub shown_as: &'a Arc<TableDef>,
    /// The number of levels between the two.
    pub levels: usize,
    /// The published columns of `shown_as`; `None` for all.
    pub columns: Option<&'a [ColumnId]>,
    /// The condition on the rows of `shown_as`.
    pub filter: Option<&'a str>,
}

/// The columns by which a consumer finds the row that an update or a delete means.
#[derive(Debug, Clone, Copy)]
pub enum Identity<'a> {
    /// All columns.
    Full,
    /// The columns of a unique index.
    Key(&'a IndexDef),
}

/// The refusal of a change that a publication without some kinds of changes would send wrongly.
pub fn partly_published(change: &str, table: &TableDef) -> SqlError {
    let name = table.name.local();
    SqlError::unsupported(format_args!("{change} in the partly published table \"{name}\""))
        .with_hint("Let the table's publications publish inserts, updates and deletes.")
}

impl TableDef {
    /// Whether a publication can have the table.
    pub fn is_publishable(&self) -> bool {
        let schema = self.name.schema();
        self.materialized.is_none()
            && !self.recorded.is_unlogged
            && !is_temporary(schema)
            && schema != LARGE_OBJECTS
    }

    /// The replica identity, if the table has one.
    pub fn identity(&self) -> Option<Identity<'_>> {
        let mut indexes = self.indexes.iter().filter(|index| index.deferred.is_none());
        match self.recorded.replica_identity {
            ReplicaIdentity::Nothing => None,
            ReplicaIdentity::Full => Some(Identity::Full),
            ReplicaIdentity::Default => {
                indexes.find(|index| self.is_primary_key(index)).map(Identity::Key)
            }
            ReplicaIdentity::Index => {
                indexes.find(|index| index.recorded.is_replica_identity).map(Identity::Key)
            }
        }
    }
}

impl Publication {
    /// The entry of a table that the publication names.
    pub fn member(&self, table: ObjectId) -> Option<&Member> {
        let place = self.members.binary_search_by_key(&table, |member| member.table);
        place.ok().map(|place| &self.members[place])
    }

    /// Whether the publication has all tables of a table's schema.
    fn has_schema_of(&self, catalog: &CatalogSnapshot, table: &TableDef) -> bool {
        let is_its_schema = |home: &Home| catalog.name_of_home(*home) == Some(table.name.schema());
        self.has_all_tables || self.schemas.iter().any(is_its_schema)
    }

    /// What is published of a table, by itself or as a partition of another.
    pub fn of<'a>(
        &'a self,
        catalog: &'a CatalogSnapshot,
        table: &'a Arc<TableDef>,
    ) -> Option<Published<'a>> {
        let is_named = |(_, table): &(usize, &Arc<TableDef>)| {
            self.member(table.id).is_some() || self.has_schema_of(catalog, table)
        };
        let line = std::iter::once(table).chain(catalog.ancestors(table)).enumerate();
        let highest = line.filter(is_named).last().filter(|_| table.is_publishable())?;
        let (levels, shown_as) = if self.is_via_root { highest } else { (0, table) };
        let member = self.member(shown_as.id).filter(|_| !self.has_schema_of(catalog, shown_as));
        Some(Published {
            publication: self,
            shown_as,
            levels,
            columns: member.and_then(|member| member.columns.as_deref()),
            filter: member.and_then(|member| member.filter.as_deref()),
        })
    }

    /// The tables under whose names changes appear.
    pub fn tables<'a>(
        &'a self,
        catalog: &'a CatalogSnapshot,
    ) -> impl Iterator<Item = Published<'a>> {
        let all = catalog.tables().filter(|table| self.is_via_root || table.partitioning.is_none());
        all.filter_map(|table| self.of(catalog, table)).filter(|published| published.levels == 0)
    }
}

impl CatalogSnapshot {
    /// The publications with their definitions.
    pub fn publications(&self) -> impl Iterator<Item = (&ListedDef, &Publication)> {
        self.listed().filter_map(|def| match &def.body {
            Listed::Publication(publication) => Some((def, &**publication)),
            _ => None,
        })
    }

    /// The publication of a name.
    ///
    /// # Errors
    /// `42704`
    pub fn publication(&self, name: &str) -> SqlResult<&Publication> {
        let found = self.publications().find(|(def, _)| def.name.local() == name);
        found.map(|(_, publication)| publication).ok_or_else(|| {
            let message = format!("publication \"{name}\" does not exist");
            SqlError::new(SqlState::UNDEFINED_OBJECT, message)
        })
    }

    /// What the publications of one kind of change publish of a table.
    pub fn publishing<'a>(
        &'a self,
        table: &'a Arc<TableDef>,
        operation: Operation,
    ) -> impl Iterator<Item = Published<'a>> {
        let all = self.publications().filter(move |(_, of)| of.operations.contains(&operation));
        all.filter_map(move |(_, publication)| publication.of(self, table))
    }

    /// Whether a publication of a table has some kinds of row changes, and lacks one of these.
    /// Its consumer cannot follow a change that is sent as another kind (rule O5).
    pub fn publishes_without(&self, table: &Arc<TableDef>, needed: &[Operation]) -> bool {
        self.publications().any(|(_, publication)| {
            let has = |operation| publication.operations.contains(operation);
            Operation::OF_ROWS.iter().any(has)
                && !needed.iter().all(has)
                && publication.of(self, table).is_some()
        })
    }

    /// What each publication of a table publishes of it, with the publication's name.
    pub fn publications_of<'a>(
        &'a self,
        table: &'a Arc<TableDef>,
    ) -> impl Iterator<Item = (&'a str, Published<'a>)> {
        let of = move |(def, publication): (&'a ListedDef, &'a Publication)| {
            Some((def.name.local(), publication.of(self, table)?))
        };
        self.publications().filter_map(of)
    }

    /// All that decides whether and how the changes of a table are sent.
    fn sent_form<'a>(&'a self, table: &'a Arc<TableDef>) -> impl PartialEq + 'a {
        let shape = |table: &'a Arc<TableDef>| {
            let columns = table.visible_columns().map(|column| {
                let domain = column.domain.as_ref().map(|domain| domain.oid);
                (column.id, &column.name, column.ty, domain, column.generated.is_some())
            });
            let key = table.identity().map(|identity| match identity {
                Identity::Key(index) => Vec::from_iter(index.columns.iter().map(|of| of.column)),
                Identity::Full => Vec::new(),
            });
            (&table.name, Vec::from_iter(columns), key)
        };
        let choice = |(name, of): (&'a str, Published<'a>)| {
            let Publication { operations, is_via_root, .. } = of.publication;
            (name, operations, is_via_root, shape(of.shown_as), of.columns, of.filter)
        };
        (shape(table), Vec::from_iter(self.publications_of(table).map(choice)))
    }

    /// Whether another catalog would send the changes of a table as this one does.
    pub fn sends_alike(&self, other: &Self, table: ObjectId) -> bool {
        let both = self.table_by_id(table).zip(other.table_by_id(table));
        both.is_some_and(|(here, there)| self.sent_form(here) == other.sent_form(there))
    }

    /// Checks that a consumer could find the rows that an update or a delete changes.
    ///
    /// # Errors
    /// `55000` without a replica identity, `42P10` if a column list lacks a part of it.
    pub fn check_identity(&self, table: &Arc<TableDef>, operation: Operation) -> SqlResult<()> {
        let name = table.name.local();
        let (verb, gerund) = match operation {
            Operation::Update => ("update", "updating"),
            _ => ("delete from", "deleting from"),
        };
        for Published { shown_as, columns, .. } in self.publishing(table, operation) {
            let is_listed = |id: ColumnId| {
                let shown = table.column(id).and_then(|column| shown_as.column_named(&column.name));
                columns.is_none_or(|listed| shown.is_some_and(|shown| listed.contains(&shown.id)))
            };
            let is_covered = match table.identity() {
                Some(Identity::Full) => columns.is_none(),
                Some(Identity::Key(index)) => index.columns.iter().all(|of| is_listed(of.column)),
                None => {
                    let message = format!(
                        "cannot {verb} table \"{name}\" because it does not have a replica \
                         identity and publishes {}s",
                        operation.word()
                    );
                    let hint = format!(
                        "To enable {gerund} the table, set REPLICA IDENTITY using ALTER TABLE."
                    );
                    let state = SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE;
                    return Err(SqlError::new(state, message).with_hint(hint));
                }
            };
            if !is_covered {
                let message = format!("cannot {verb} table \"{name}\"");
                return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
                    .with_detail(
                        "Column list used by the publication does not cover the replica identity.",
                    ));
            }
        }
        Ok(())
    }
}
