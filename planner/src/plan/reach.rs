//! The tables of a statement, by which a gateway finds the node that leads its rows. A wrong guess
//! only costs time.

use std::sync::Arc;

use bytes::Bytes;
use quorate_catalog::kv::Span;
use quorate_catalog::{CatalogSnapshot, IndexId, TableDef};
use quorate_txn::keys::prefix_end;

use super::Prepared;
use super::home::Values;

/// A statement with more tables stays in its session.
const TABLES_MAX: usize = 16;

/// The keys that a statement may touch. Reference tables are left out, since all nodes have them.
#[derive(Debug)]
pub struct Reach {
    /// The table that the statement writes first, or else the one that it reads first.
    table: Arc<TableDef>,
    /// The keys of that table, or of its shard group.
    pub span: Span,
    /// The keys of the other tables.
    pub others: Vec<Span>,
}

/// What a plan tells about the tables of its statement.
#[derive(Debug)]
pub enum Known {
    /// The statement gains nothing on another node.
    Stays,
    /// The statement only calls routines, whose tables its executions will show.
    Nothing,
    /// The statement is estimated to be long, or has many tables.
    Long,
    /// The tables that the statement uses itself.
    Tables(Arc<Reach>),
}

fn span_of(table: &TableDef) -> Span {
    table.group().map_or_else(|| Span::of_prefix(table.prefix()), |group| group.span())
}

impl Reach {
    /// `None` for no table, or too many.
    pub(super) fn of<'a>(tables: impl Iterator<Item = &'a Arc<TableDef>>) -> Option<Arc<Self>> {
        let mut tables = tables.filter(|table| !table.is_reference());
        let table = Arc::clone(tables.next()?);
        let (span, mut others) =
            (span_of(&table), Vec::from_iter(tables.map(|table| span_of(table))));
        others.sort_unstable();
        others.dedup();
        others.retain(|other| *other != span);
        (others.len() < TABLES_MAX).then(|| Arc::new(Self { table, span, others }))
    }

    /// A key next to the newest rows, for an execution whose values locate none.
    pub fn likely_key(&self) -> Bytes {
        match self.table.group() {
            Some(_) => self.span.start.clone(),
            None => prefix_end(&self.table.index_prefix(IndexId::PRIMARY)),
        }
    }
}

impl Prepared {
    /// What the plan tells about the statement's tables.
    pub fn reach(&self, catalog: impl FnOnce() -> Arc<CatalogSnapshot>) -> &Known {
        self.reach.get_or_init(|| self.find_reach(&catalog()))
    }

    fn find_reach(&self, catalog: &CatalogSnapshot) -> Known {
        let (outline, is_read) =
            (self.plans.first().planned().outline(), self.writes_by().is_none());
        let takes_one_call = is_read && self.locks_rows().is_none() && outline.tables.len() < 2;
        let thaws = !is_read && outline.tables.first().is_some_and(|table| table.is_reference());
        if self.has_to_stay() || thaws || takes_one_call && !self.may_call_routines() {
            return Known::Stays;
        }
        let used = self.demands.relations.iter().filter_map(|(id, _)| catalog.table_by_id(*id));
        let tables = outline.tables.iter().chain(used.filter(|table| table.partitioning.is_none()));
        match Reach::of(tables).filter(|_| outline.is_short) {
            Some(reach) => Known::Tables(reach),
            None if outline.is_short && outline.tables.is_empty() => Known::Nothing,
            None => Known::Long,
        }
    }

    /// A key next to the rows of an execution in the first table, if its values locate them.
    pub fn key_in(&self, reach: &Reach, (params, lifted, _): Values<'_>) -> Option<Bytes> {
        let value = |place: usize| match place.checked_sub(self.param_types.len()) {
            None => params.get(place).cloned(),
            Some(place) => lifted.get(place)?.value_as(*self.lifted_types.get(place)?).ok(),
        };
        self.plans.first().planned().key_in(&reach.table, &value)
    }
}
