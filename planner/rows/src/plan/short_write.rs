//! Recognizes short writes: those whose locks a pipeline may take later (rule W4 in
//! docs/protocol.md), and those that run flat.

use bytes::Bytes;
use quorate_bind::tree::{Command, Expr, Kind, Modify, Op};
use quorate_catalog::tables::foreign_keys::{key_index, referring_to_rows};
use quorate_catalog::{CatalogSnapshot, IndexId, TableDef};
use quorate_types::keyenc::Datum;

use super::{Equal, Main, Node, Plan, Planned, Scan};
use crate::spans::append_exact;

/// An `INSERT` that reads no table, or an `UPDATE` or `DELETE` by primary key. Nothing that it does
/// after asking for a lock depends on having waited for it.
#[derive(Debug)]
pub struct ShortWrite<'a> {
    /// The table.
    pub table: &'a TableDef,
    /// The values of the primary key; none for an `INSERT`.
    key: Vec<&'a Expr>,
}

impl ShortWrite<'_> {
    /// The key of the row that an execution changes, if it is known beforehand.
    pub fn row(&self, params: &[Datum<'_>]) -> Option<Bytes> {
        let mut key = self.table.index_prefix(IndexId::PRIMARY).to_vec();
        for (expr, part) in self.key.iter().zip(&self.table.primary().columns) {
            let expr = match (&expr.kind, &expr.args[..]) {
                (Kind::Cast { .. }, [uncast]) if uncast.ty.is_integer() => uncast,
                _ => expr,
            };
            let value = match &expr.kind {
                Kind::Param(place) => params.get(*place)?,
                _ => expr.as_const()?,
            };
            let ty = self.table.part(part.column)?.ty;
            append_exact(value, expr.ty, ty, &mut key).ok()?.then_some(())?;
        }
        (!self.key.is_empty()).then(|| self.table.stored_key(IndexId::PRIMARY, key.into()).ok())?
    }
}

/// Collects the scans of a plan. `None` if it has an operator that may read in another way.
fn find_scans<'a>(plan: &'a Plan, scans: &mut Vec<&'a Scan>) -> Option<()> {
    match &plan.node {
        Node::Scan(scan) => scans.push(scan),
        Node::Op(Op::Table(_)) => return None,
        Node::Op(_) | Node::Gate(_) => {}
        _ => return None,
    }
    plan.inputs.iter().try_for_each(|input| find_scans(input, scans))
}

fn primary_key_of(scan: &Scan) -> Option<Vec<&Expr>> {
    let is_by_key = scan.access.index == IndexId::PRIMARY && scan.access.is_points;
    let [keys] = &scan.access.keys[..] else { return None };
    let values = keys.equal.iter().map(|equal| match equal {
        Equal::Values(values) if is_by_key && values.len() == 1 => values.first(),
        _ => None,
    });
    values.collect()
}

/// Whether a constraint searches for rows once it has a lock: for the children of a row, for the
/// row behind a unique entry, or for the duplicates of a deferrable key.
fn searches(modify: &Modify, table: &TableDef, catalog: &CatalogSnapshot) -> bool {
    let is_assigned = |id: &_| {
        let mut values = modify.actions.iter().flat_map(|action| &action.values);
        values.any(|(place, _)| modify.table.columns[*place].id == *id)
            || table.column(*id).is_none_or(|column| column.generated.is_some())
    };
    let has_children = referring_to_rows(catalog, table.id).any(|(_, key)| match modify.command {
        Command::Insert => false,
        Command::Update => key.parent_columns.iter().any(is_assigned),
        _ => true,
    });
    let refers_to_rows = table.foreign_keys.iter().all(|key| {
        let parent = catalog.table_by_id(key.parent).filter(|table| table.partitioning.is_none());
        let index = parent.and_then(|parent| key_index(parent, &key.parent_columns));
        index.is_some_and(|index| index.id == IndexId::PRIMARY)
    });
    has_children
        || !refers_to_rows
        || table
            .indexes
            .iter()
            .any(|index| index.deferred.is_some() || index.searched_exclusion().is_some())
}

impl Planned {
    /// Whether the statement has no join or subquery, calls no function of the session, and runs no
    /// other statements.
    pub(crate) fn is_self_contained(&mut self) -> bool {
        let is_alone = self.ctes.is_empty() && self.writes.is_empty() && self.subplans.is_empty();
        if !is_alone || self.calls.has_routines || self.calls.configures || self.can_nest() {
            return false;
        }
        let (plan, mut is_plain) = match &mut self.main {
            Main::Query(query) => (&query.plan, !query.outputs.iter().any(Expr::needs_session)),
            Main::Change(change) => {
                let calls = change.modify.exprs_mut().iter().any(|expr| expr.needs_session());
                (&change.source, !calls && change.modify.triggers.is_empty())
            }
        };
        plan.visit(&mut |node| {
            let is_simple = |op: &Op| {
                matches!(op, Op::Values(..) | Op::Compute(_) | Op::Filter(_) | Op::Lock(_))
                    || matches!(op, Op::Limit { .. })
            };
            is_plain &= match node {
                Node::Op(op) => is_simple(op),
                other => matches!(other, Node::Scan(_) | Node::Gate(_)),
            };
            is_plain &= !node.exprs().into_iter().any(Expr::needs_session);
        });
        is_plain
    }

    /// Whether such a statement takes all its locks with its only read, and queues no checks.
    pub(crate) fn writes_in_one_call(&self) -> bool {
        let Main::Change(change) = &self.main else { return false };
        let ([target], mut scans) = (&change.targets[..], Vec::new()) else { return false };
        let has_one_key = |scan: &Scan| {
            scan.access.index == IndexId::PRIMARY && scan.names_one_row() && scan.filter.is_empty()
        };
        let unique_keys = target.def.indexes.iter().filter(|index| index.unique).count();
        find_scans(&change.source, &mut scans).is_some()
            && change.modify.conflict.is_none()
            && !target.queues_checks()
            && match (change.modify.command, &scans[..]) {
                (Command::Insert, []) => true,
                (Command::Update, [scan]) => has_one_key(scan) && target.keeps_keys,
                (Command::Delete, [scan]) => has_one_key(scan) && unique_keys <= 1,
                _ => false,
            }
    }

    /// The statement as a short write, if it is one. The caller rules out routines.
    pub fn short_write(&self, catalog: &CatalogSnapshot) -> Option<ShortWrite<'_>> {
        let Main::Change(change) = &self.main else { return None };
        let modify = &change.modify;
        let table = &*change.modify.table;
        let mut scans = Vec::new();
        let is_alone = self.ctes.is_empty() && self.writes.is_empty() && self.subplans.is_empty();
        let is_plain = matches!(&modify.leaves[..], [leaf] if leaf.def.id == table.id);
        if !is_alone || modify.conflict.is_some() || !is_plain {
            return None;
        }
        find_scans(&change.source, &mut scans)?;
        let key = match (modify.command, &scans[..]) {
            (Command::Insert, []) => Vec::new(),
            (Command::Update | Command::Delete, [scan]) => primary_key_of(scan)?,
            _ => return None,
        };
        (!searches(modify, table, catalog)).then_some(ShortWrite { table, key })
    }
}
