//! An operator compares the replicas during the faults. No comparison may find a difference (rule
//! C1).

use std::sync::Arc;
use std::time::Duration;

use super::bank::Bank;
use super::client::Client;
use super::runtime;
use super::trace::Trace;

/// Compares all replicas again and again, at one machine after the other.
pub(super) async fn work(bank: Arc<Bank>, trace: Arc<Trace>) {
    for turn in (0..).take_while(|_| !bank.stopped()) {
        runtime::pause(Duration::from_millis(300)).await;
        let Some(Ok(mut client)) = bank.up_from(turn).as_ref().map(Client::connect) else {
            continue;
        };
        let Ok((rows, _)) = client.texts("CHECK REPLICAS").await else { continue };
        let is_unchecked =
            |row: &&Vec<String>| row.iter().any(|cell| cell.starts_with("not checked"));
        if let Some(row) = rows.iter().find(|row| !is_unchecked(row)) {
            trace.violation(format!("a check finds that replicas differ: {row:?}"));
        }
    }
}
