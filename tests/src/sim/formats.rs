//! The cluster's format rises under load and faults (rule N3). Every node holds it back until its
//! first restart, as an operator does with `--max-format`.

use std::sync::Arc;
use std::time::Duration;

use quorate_proto::{Feature, MIXED_FORMAT_MIN, NEWEST_FORMAT};

use super::machine::Machine;
use super::run::until;
use super::runtime;
use super::scenario::Scenario;

/// The format that is held at first: the oldest that serves, or the last one without epochs.
pub(super) fn held(scenario: &Scenario) -> Option<u32> {
    match scenario.is_before_epochs {
        true => Some(Feature::Epochs.format() - 1),
        false => scenario.raises_format.then_some(MIXED_FORMAT_MIN),
    }
}

/// Restarts one node after the other within this time, unless it has crashed before.
pub(super) async fn release_holds(machines: Vec<Arc<Machine>>, within: Duration) {
    for machine in &machines {
        runtime::pause(within / u32::try_from(machines.len()).unwrap_or(u32::MAX)).await;
        if let Some(up) = machine.up().filter(|up| up.format_max.is_some()) {
            up.life.leave.cancel();
        }
    }
}

/// Fails if the format has risen although a node that serves holds it back.
pub(super) fn check_holds(machines: &[Arc<Machine>]) -> Result<(), String> {
    let serving = || machines.iter().filter_map(|machine| machine.up());
    let Some(held) = serving().find_map(|up| up.format_max) else { return Ok(()) };
    match serving().map(|up| up.node.format()).max() {
        Some(format) if format > held => Err(format!("format {format} although {held} is held")),
        _ => Ok(()),
    }
}

/// Waits until every node has the newest format.
pub(super) async fn have_risen(machines: &[Arc<Machine>]) -> Result<(), String> {
    let has_risen =
        |machine: &Arc<Machine>| machine.up().is_some_and(|up| up.node.format() == NEWEST_FORMAT);
    until("the format has risen", || machines.iter().all(has_risen).then_some(())).await
}
