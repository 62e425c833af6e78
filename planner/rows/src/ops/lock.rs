//! Row locks. Rows are locked in the order of the result, and no more than the result takes.

use std::sync::Arc;
use std::task::{Context, ready};

use bytes::Bytes;
use futures::future::BoxFuture;
use quorate_bind::tree::{Col, Expr, Kind, Op};
use quorate_catalog::IndexId;
use quorate_catalog::kv::{KvTxn, RowLock};
use quorate_types::error::SqlResult;

use super::reads::GETS_PER_REQUEST;
use super::{Boxed, Builder, Next, Operator, Reset, Wanted, finish, row, slots};
use crate::plan::{Node, Plan, Planned};
use crate::{Frame, RowBuffer, Slot};

struct Lock {
    input: Boxed,
    keys: Arc<[(Slot, RowLock)]>,
    columns: Vec<Slot>,
    /// How many more rows the result takes.
    left: u64,
    /// The most rows that are locked together.
    at_once: u64,
    rows: RowBuffer,
    /// For each row, the key in each of the tables.
    row_keys: Vec<Option<Bytes>>,
    is_input_done: bool,
    locking: Option<BoxFuture<'static, SqlResult<Vec<bool>>>>,
    /// For each row of `rows` that has not been looked at, whether it was locked; the next one
    /// last.
    locked: Vec<bool>,
}

/// Locks the keys of some rows, and returns for each row whether it got all its locks.
async fn lock(
    txn: Arc<dyn KvTxn>,
    row_keys: Vec<Option<Bytes>>,
    locks: Arc<[(Slot, RowLock)]>,
) -> SqlResult<Vec<bool>> {
    let rows = || row_keys.chunks(locks.len());
    let mut kept = vec![true; rows().len()];
    for (place, &(_, how)) in locks.iter().enumerate() {
        let keys: Vec<Bytes> = rows()
            .zip(&kept)
            .filter(|(_, kept)| **kept)
            .filter_map(|(row, _)| row[place].clone())
            .collect();
        if !keys.is_empty() {
            let skipped = txn.lock(keys, how).await?;
            rows().zip(&mut kept).for_each(|(row, kept)| {
                *kept &= row[place].as_ref().is_none_or(|key| !skipped.contains(key))
            });
        }
    }
    kept.reverse();
    Ok(kept)
}

impl Operator for Lock {
    fn next(&mut self, frame: &mut Frame, cx: &mut Context<'_>) -> Next {
        // A statement that is a transaction of its own commits at once, which checks its writes.
        if self.keys[0].1.for_write && !frame.run()?.txn.locks_before_writing() {
            return self.input.next(frame, cx);
        }
        loop {
            if self.locking.is_some() {
                self.locked = ready!(finish(&mut self.locking, cx))?;
            }
            while let Some(is_locked) = self.locked.pop() {
                self.rows.load(self.rows.len() - self.locked.len() - 1, frame, &self.columns);
                if is_locked {
                    self.left = self.left.saturating_sub(1);
                    return row(true);
                }
            }
            if self.row_keys.is_empty() {
                self.rows.clear();
            }
            while !self.is_input_done && (self.rows.len() as u64) < self.left.clamp(1, self.at_once)
            {
                self.is_input_done = !ready!(self.input.next(frame, cx))?;
                if !self.is_input_done {
                    self.rows.save(frame, &self.columns)?;
                    self.row_keys
                        .extend(self.keys.iter().map(|(slot, _)| frame.key_in(*slot).ok()));
                }
            }
            if self.rows.is_empty() {
                return row(false);
            }
            let (txn, locks) = (Arc::clone(&frame.run()?.txn), Arc::clone(&self.keys));
            self.locking = Some(Box::pin(lock(txn, std::mem::take(&mut self.row_keys), locks)));
        }
    }

    fn reset(&mut self, how: Reset) {
        (self.left, self.is_input_done, self.locking) = (u64::MAX, false, None);
        self.rows.clear();
        self.row_keys.clear();
        self.locked.clear();
        self.input.reset(how);
    }

    fn expect(&mut self, wanted: Wanted) {
        self.left = wanted.rows;
        self.input.expect(wanted.roughly());
    }
}

/// Whether a statement calls a volatile routine while it finds its rows.
fn searches_with_routine(planned: &Planned) -> bool {
    let is_call = |part: &Expr| matches!(&part.kind, Kind::Routine(call) if call.is_volatile());
    let has_call = |expr: &Expr| expr.contains(&is_call);
    let values = planned.subplans.iter().flat_map(|one| one.values.iter().chain(&one.probes));
    let outputs = planned.ctes.iter().flatten().flat_map(|query| &query.outputs);
    let mut is_found = values.chain(outputs).any(has_call);
    for plan in planned.trees() {
        plan.visit(&mut |node| is_found |= node.exprs().into_iter().any(has_call));
    }
    is_found
}

/// Whether a plan has at most one row, because it names a unique key.
fn has_one_row(mut plan: &Plan) -> bool {
    while let Node::Op(Op::Compute(_) | Op::Filter(_)) | Node::Gate(_) = plan.node {
        plan = &plan.inputs[0];
    }
    matches!(&plan.node, Node::Scan(scan) if scan.names_one_row())
}

impl Builder<'_> {
    /// The source of a command. If it has at most one row, the lock of the column `key` is returned
    /// instead of taken.
    pub(crate) fn source(&mut self, plan: &Plan, key: Col) -> SqlResult<(Boxed, Option<RowLock>)> {
        if let Node::Op(Op::Lock(locks)) = &plan.node
            && let [(locked, how)] = &locks[..]
            && how.for_write
            && locked.as_column() == Some(key)
            && has_one_row(&plan.inputs[0])
            && !self.counts
        {
            self.offer_lock(plan, locks);
            return Ok((self.operator(&plan.inputs[0])?, Some(*how)));
        }
        Ok((self.operator(plan)?, None))
    }

    /// Lets the scan below a lock take it together with its read, if all its rows get it.
    fn offer_lock(&mut self, plan: &Plan, locks: &[(Expr, RowLock)]) {
        let mut below = &plan.inputs[0];
        while let Node::Op(Op::Compute(_)) = below.node {
            below = &below.inputs[0];
        }
        if let (Node::Scan(scan), [(key, how)]) = (&below.node, locks)
            && key.as_column().is_some_and(|col| scan.table.key == Some(col))
            && scan.access.index == IndexId::PRIMARY
            && scan.filter.is_empty()
            && scan.is_plain()
        {
            self.locked_scan = Some((Arc::clone(scan), *how));
        }
    }

    pub(super) fn lock(&mut self, plan: &Plan, locks: &[(Expr, RowLock)]) -> SqlResult<Boxed> {
        self.offer_lock(plan, locks);
        let (input, values) = self.typed(&plan.inputs[0], locks.iter().map(|(key, _)| key))?;
        let keys =
            values.into_iter().zip(locks).map(|((slot, _), (_, how))| (slot, *how)).collect();
        // An only row stays in its slots while it is locked.
        let is_single = has_one_row(&plan.inputs[0]);
        let columns = if is_single { Vec::new() } else { slots(&plan.live) };
        let (rows, row_keys, locked) = Default::default();
        // A volatile routine must see what the statement has written for the rows before.
        let is_observed = self.planned.writing().next().is_some()
            && plan.is_volatile(&self.planned.subplans)
            && searches_with_routine(self.planned);
        Ok(Box::new(Lock {
            input,
            keys,
            columns,
            left: u64::MAX,
            at_once: if is_observed || is_single { 1 } else { GETS_PER_REQUEST as u64 },
            rows,
            row_keys,
            is_input_done: false,
            locking: None,
            locked,
        }))
    }
}
