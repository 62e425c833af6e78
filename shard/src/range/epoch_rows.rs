//! The rows in which the meta range keeps the liveness epochs of the nodes.

use quorate_proto::pb;
use quorate_txn::keys;

use super::meta::{get, nodes, put, walk};
use crate::engine::{Batch, EngineSnapshot};

/// All rows, by node.
///
/// # Errors
/// The rows do not decode.
pub(crate) fn all(view: &dyn EngineSnapshot) -> Result<Vec<pb::EpochState>, String> {
    let mut found = Vec::new();
    let upto = keys::next_key(&keys::meta_epoch(u64::MAX));
    walk(view, &keys::meta_epoch(0), &upto, &mut |state: pb::EpochState| {
        found.push(state);
        true
    })?;
    Ok(found)
}

/// Raises the fields of a row. An epoch does not begin if another has begun since the proposal.
pub(super) fn apply(
    command: &pb::EpochCommand,
    view: &dyn EngineSnapshot,
    batch: &mut Batch,
) -> Result<(), String> {
    let raised = command.state.unwrap_or_default();
    let key = keys::meta_epoch(raised.node_id);
    let mut row: pb::EpochState = get(view, &key)?.unwrap_or_default();
    if raised.begun == 0 || row.begun == command.previous {
        row.merge(&raised);
        put(batch, &key, &row);
    }
    Ok(())
}

/// At the rise to the format with epochs, notes that every node may hold things in the old way.
pub(super) fn introduce(view: &dyn EngineSnapshot, batch: &mut Batch) -> Result<(), String> {
    let registered = nodes(view)?.into_iter().map(|node| node.node_id);
    // The first node may not have registered its addresses yet.
    for node_id in registered.chain([super::BOOTSTRAP_NODE.0]) {
        put(batch, &keys::meta_epoch(node_id), &pb::EpochState { node_id, ..Default::default() });
    }
    Ok(())
}

/// Rule U1: the recovered rows may lack epochs that have begun. So each node gets a live epoch that
/// no process holds, which ends in the usual way. That of a lost node is above all that it had.
pub(crate) fn recover(
    plan: &pb::RecoveryPlan,
    view: &dyn EngineSnapshot,
    batch: &mut Batch,
) -> Result<(), String> {
    for node_id in plan.lost.iter().chain(&plan.survivors).copied() {
        let key = keys::meta_epoch(node_id);
        let fresh = pb::EpochState { node_id, has_switched: true, ..Default::default() };
        let row = get(view, &key)?.unwrap_or(fresh);
        if row.begun != u64::MAX {
            let ended = row.begun + 1;
            let begun = if plan.lost.contains(&node_id) { u64::MAX } else { ended + 1 };
            put(batch, &key, &pb::EpochState { begun, ended, life: 0, ..row });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::{Engine, MemEngine};

    fn write(
        engine: &MemEngine,
        change: impl FnOnce(&dyn EngineSnapshot, &mut Batch) -> Result<(), String>,
    ) -> Vec<pb::EpochState> {
        let mut batch = Batch::new();
        change(&*engine.snapshot(), &mut batch).expect("in memory");
        engine.write(&batch).expect("in memory");
        all(&*engine.snapshot()).expect("in memory")
    }

    fn begin(engine: &MemEngine, begun: u64, previous: u64) -> u64 {
        let state = Some(pb::EpochState { node_id: 1, begun, ..Default::default() });
        let command = pb::EpochCommand { state, previous };
        write(engine, |view, batch| apply(&command, view, batch))[0].begun
    }

    #[test]
    fn of_two_concurrent_begins_only_the_first_applies() {
        let engine = MemEngine::new();
        assert_eq!([begin(&engine, 10, 0), begin(&engine, 20, 0)], [10, 10]);
        assert_eq!(begin(&engine, 30, 10), 30);
    }

    #[test]
    fn a_recovery_ends_the_epochs_that_its_rows_have_missed() {
        let engine = MemEngine::new();
        begin(&engine, 10, 0);
        let plan = pb::RecoveryPlan { survivors: vec![1], lost: vec![2], ..Default::default() };
        let rows = write(&engine, |view, batch| recover(&plan, view, batch));
        assert!(rows.iter().all(|row| row.live().is_some() && row.needs_fence()));
        assert!(rows[0].has_ended(10));
        assert!(rows[1].has_ended(500));
    }
}
