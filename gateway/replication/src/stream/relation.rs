//! A published table at one version of the catalog: how its rows are read, and what is sent.

use std::sync::Arc;

use quorate_planner::catalog::expressions::columns_of;
use quorate_planner::catalog::listed::publications::{Identity, Operation, Published};
use quorate_planner::catalog::tables::recorded::ReplicaIdentity;
use quorate_planner::catalog::{CatalogSnapshot, ColumnId, IndexDef, IndexId, TableDef};
use quorate_planner::error::{SqlError, SqlResult};
use quorate_planner::infoschema::sent_columns;
use quorate_planner::keyenc::{Datum, drops_blanks, is_lossy};
use quorate_planner::row::{Decoding, RowLayout};
use quorate_planner::stored_rows::filter::RowFilter;

use crate::plugins::Selection;

/// A table as its consumer sees it. A *place* is that of a column in `table`.
#[derive(Debug)]
pub struct Shape {
    /// The table under whose name the changes appear.
    pub table: Arc<TableDef>,
    /// The places of the published columns.
    pub sent: Vec<usize>,
    /// The kind of replica identity.
    pub identity_kind: ReplicaIdentity,
    /// The places of the identity's columns; none if the table has no identity.
    pub identity: Vec<usize>,
}

impl Shape {
    /// Whether a column is a part of the replica identity.
    pub fn identifies(&self, place: usize) -> bool {
        self.identity_kind == ReplicaIdentity::Full || self.identity.contains(&place)
    }

    /// Whether the identity is a unique key.
    pub fn has_key(&self) -> bool {
        self.identity_kind != ReplicaIdentity::Full && !self.identity.is_empty()
    }
}

/// What a consumer's publications publish of a table that stores rows.
pub(super) struct Publishing<'a> {
    pub table: Arc<TableDef>,
    /// The publications that have the table; `None` if the consumer takes everything.
    all: Option<Vec<Published<'a>>>,
}

/// The unique indexes in which one row can take the entry of another.
pub(super) fn other_keys(table: &TableDef) -> impl Iterator<Item = &IndexDef> {
    let others = table.indexes.iter().filter(|index| index.id != IndexId::PRIMARY);
    others.filter(|index| index.unique && index.has_entries())
}

/// Whether an update can change the primary key to an equal one, such as 1.5 to 1.50.
fn has_lossy_key(table: &TableDef) -> bool {
    let key = table.indexes.iter().filter(|index| index.id == IndexId::PRIMARY);
    let mut columns = key.flat_map(|index| &index.columns).filter_map(|of| table.column(of.column));
    columns.any(|column| is_lossy(column.ty) || drops_blanks(column.ty))
}

impl<'a> Publishing<'a> {
    /// `None` if the consumer gets nothing of the table.
    pub fn of(
        catalog: &'a CatalogSnapshot,
        table: &'a Arc<TableDef>,
        selection: &Selection,
    ) -> Option<Self> {
        let all = selection.publications.as_ref().map(|names| {
            let named = names.iter().filter_map(|name| catalog.publication(name).ok());
            Vec::from_iter(named.filter_map(|publication| publication.of(catalog, table)))
        });
        let is_published = all.as_ref().map_or(table.is_publishable(), |all| !all.is_empty());
        (is_published && table.damage.is_none())
            .then(|| Self { table: TableDef::readable(table), all })
    }

    /// The publications that send the changes under the highest name. Only they choose columns and
    /// rows.
    fn highest(&self) -> impl Iterator<Item = &Published<'a>> {
        let all = self.all.iter().flatten();
        let levels = all.clone().map(|published| published.levels).max();
        all.filter(move |published| Some(published.levels) == levels)
    }

    /// The table under whose name the changes appear.
    pub fn shown_as(&self) -> Arc<TableDef> {
        let highest = self.highest().next();
        highest.map_or_else(|| self.table.clone(), |of| TableDef::readable(of.shown_as))
    }

    /// Whether a publication sends the changes of partitions under the name of this table.
    pub fn is_shown_partitioned(&self) -> bool {
        self.all.as_ref().is_none_or(|all| all.iter().any(|of| of.publication.is_via_root))
    }

    /// Whether changes of a kind are sent.
    pub fn has(&self, operation: Operation) -> bool {
        let has = |published: &Published<'_>| published.publication.operations.contains(&operation);
        self.all.as_ref().is_none_or(|all| all.iter().any(has))
    }

    /// Whether updates or deletes are published of a table without an identity. Its transaction may
    /// have begun under other definitions, so the whole old row stands in.
    fn lacks_identity(&self) -> bool {
        self.all.is_some()
            && (self.has(Operation::Update) || self.has(Operation::Delete))
            && self.table.identity().is_none()
            && self.shown_as().identity().is_none()
    }

    /// Whether an update can be sent without a look at the old row.
    pub fn is_keyed(&self) -> bool {
        let is_by_key = |table: &TableDef| match table.identity() {
            Some(Identity::Key(index)) => index.id == IndexId::PRIMARY,
            Some(Identity::Full) => false,
            None => true,
        };
        !self.lacks_identity()
            && Operation::OF_ROWS.iter().all(|operation| self.has(*operation))
            && !has_lossy_key(&self.table)
            && is_by_key(&self.table)
            && is_by_key(&self.shown_as())
            && other_keys(&self.table).next().is_none()
            && self.table.indexes.iter().all(|index| index.exclusion.is_none())
            && self.highest().all(|published| published.filter.is_none())
    }

    pub fn shape(&self) -> SqlResult<Shape> {
        let table = self.shown_as();
        let places = |ids: &mut dyn Iterator<Item = ColumnId>| {
            Vec::from_iter(ids.filter_map(|id| table.position(id)))
        };
        let mut lists =
            self.highest().map(|of| places(&mut sent_columns(of).map(|column| column.id)));
        let all = || places(&mut table.visible_columns().map(|column| column.id));
        let sent = lists.next().unwrap_or_else(all);
        if lists.any(|other| other != sent) {
            return Err(SqlError::unsupported(format_args!(
                "using different column lists for table \"{}\" in different publications",
                table.name
            )));
        }
        if self.lacks_identity() {
            return Ok(Shape {
                sent,
                identity_kind: ReplicaIdentity::Full,
                identity: all(),
                table,
            });
        }
        // A partition may have an identity that the table above it lacks.
        let owner = if table.identity().is_some() { &table } else { &self.table };
        let identity = match owner.identity() {
            Some(Identity::Key(index)) => {
                let columns = index.columns.iter().filter_map(|part| owner.column(part.column));
                let shown = columns.filter_map(|column| table.column_named(&column.name));
                places(&mut shown.map(|column| column.id))
            }
            Some(Identity::Full) => all(),
            None => Vec::new(),
        };
        Ok(Shape { sent, identity_kind: owner.recorded.replica_identity, identity, table })
    }

    /// The filter for a kind of change; `None` if a publication has every row.
    fn filter(
        &self,
        catalog: &Arc<CatalogSnapshot>,
        operation: Operation,
    ) -> SqlResult<Option<RowFilter>> {
        let publishing = self.highest().filter(|of| of.publication.operations.contains(&operation));
        let conditions: Option<Vec<&str>> = publishing.map(|of| of.filter).collect();
        // A filter has the names that the columns get when an alteration is complete.
        let table = self.highest().next().map(|published| published.shown_as);
        let given = conditions.filter(|conditions| !conditions.is_empty()).zip(table);
        given.map(|(conditions, table)| RowFilter::new(catalog, table, &conditions)).transpose()
    }
}

/// Reads the rows of a published table.
pub(super) struct Relation {
    pub shape: Arc<Shape>,
    /// Which kinds of changes are sent, by [`Operation`].
    pub operations: [bool; 4],
    /// Whether the rows have constraints besides their key that an order of changes can violate.
    pub has_other_keys: bool,
    /// The places of the columns that exclusion constraints read.
    pub excluding: Vec<usize>,
    filters: [Option<RowFilter>; 3],
    decoding: Decoding,
    /// The place of each decoded column.
    places: Vec<usize>,
}

impl Relation {
    pub fn new(catalog: &Arc<CatalogSnapshot>, publishing: &Publishing<'_>) -> SqlResult<Self> {
        let shape = publishing.shape()?;
        let stored = &publishing.table;
        let in_stored = |(place, column): (usize, &quorate_planner::catalog::ColumnDef)| {
            Some((place, stored.column_named(&column.name)?.id))
        };
        let (places, ids): (Vec<_>, Vec<_>) =
            shape.table.visible_columns().enumerate().filter_map(in_stored).unzip();
        let exclusions = stored.indexes.iter().filter(|of| of.exclusion.is_some() && !of.unique);
        let parts =
            exclusions.flat_map(|of| of.columns.iter().map(|of| of.column).chain(of.predicate));
        let names = parts.filter_map(|id| stored.part(id)).flat_map(|part| match &part.generated {
            Some(sql) if part.hidden => columns_of(sql),
            _ => vec![part.name.clone()],
        });
        let excluding = names.filter_map(|name| shape.table.column_named(&name));
        let excluding = Vec::from_iter(excluding.filter_map(|of| shape.table.position(of.id)));
        let filter = |operation| publishing.filter(catalog, operation);
        Ok(Self {
            operations: Operation::ALL.map(|operation| publishing.has(operation)),
            has_other_keys: other_keys(stored).next().is_some() || !excluding.is_empty(),
            excluding,
            filters: [
                filter(Operation::Insert)?,
                filter(Operation::Update)?,
                filter(Operation::Delete)?,
            ],
            decoding: Decoding::new(RowLayout::new(stored, &ids)?),
            places,
            shape: Arc::new(shape),
        })
    }

    /// The visible columns of a stored row.
    pub fn decode(&self, key: &[u8], value: &[u8]) -> SqlResult<Vec<Datum<'static>>> {
        let mut row = vec![Datum::Null; self.places.last().map_or(0, |last| last + 1)];
        self.decoding.decode(key, value, |at, value| {
            row[self.places[at]].assign(value);
            Ok(())
        })?;
        row.resize(self.shape.table.visible_columns().count(), Datum::Null);
        Ok(row)
    }

    /// Whether a change of a kind is sent for a row.
    pub fn passes(&mut self, operation: Operation, row: &[Datum<'_>]) -> SqlResult<bool> {
        let filter = self.filters.get_mut(operation as usize).and_then(Option::as_mut);
        Ok(self.operations[operation as usize] && filter.map_or(Ok(true), |of| of.passes(row))?)
    }
}
