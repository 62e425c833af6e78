//! Asks all gateways for their clocks, which gives a timestamp above every acknowledged commit
//! (rule R10 in docs/protocol.md).

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::join_all;
use quorate_proto::{NodeId, Timestamp};
use quorate_txn::injected_bugs::Bug;

use crate::table_locks::Grantors;
use crate::{KvClient, runtime};

/// The rounds of a gateway. One runs at a time, and serves all sessions that asked before it began.
#[derive(Debug, Default)]
pub(crate) struct ClockRounds {
    begun: AtomicU64,
    /// The number of the last round that has ended, and its result if all gateways have answered.
    last: tokio::sync::Mutex<(u64, Option<EarlierCommits>)>,
}

/// What is known of the commits that were acknowledged before a question.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EarlierCommits {
    /// None of them is above this timestamp. The clock has passed it.
    pub end: Timestamp,
    /// The cluster has never had another gateway.
    pub are_local: bool,
}

impl KvClient {
    /// A bound on the commits before a snapshot whose uncertainty window has this end. The call
    /// takes one round trip. If a gateway is silent, it lasts until the window has passed.
    pub(crate) async fn earlier_commits(&self, window_end: Timestamp) -> EarlierCommits {
        let clock = self.clock();
        if Bug::ClocksUnasked.is_injected() {
            return EarlierCommits { end: clock.last(), are_local: false };
        }
        let patience = match self.sender().connector().nodes().len() {
            1 => clock.max_offset(),
            _ => clock.wait_until_passed(window_end),
        };
        if !patience.is_zero()
            && let Some(Some(known)) = runtime::within(patience, self.shared_round()).await
        {
            return known;
        }
        runtime::wait_until_passed(clock, window_end).await;
        EarlierCommits { end: window_end, are_local: false }
    }

    async fn shared_round(&self) -> Option<EarlierCommits> {
        let rounds = &self.clock_rounds;
        let begun_before = rounds.begun.load(Ordering::SeqCst);
        let mut last = rounds.last.lock().await;
        if last.0 <= begun_before {
            let number = rounds.begun.fetch_add(1, Ordering::SeqCst) + 1;
            *last = (number, self.round().await);
        }
        last.1
    }

    /// The gateways of the previous list are asked while the new one is read.
    async fn round(&self) -> Option<EarlierCommits> {
        let host = self.table_locks.host()?;
        let expected = host.last_members();
        let (listed, mut answered) = futures::join!(host.grantors(), self.read_clocks(&expected));
        let Grantors { members, removed, all_time, epochs, .. } = listed.ok()?;
        answered.extend(self.read_clocks(&(&members - &expected)).await);
        let are_fenced = removed.is_empty() && !epochs.iter().any(|state| state.needs_fence());
        let is_complete = are_fenced && members.is_subset(&answered);
        is_complete.then(|| EarlierCommits { end: self.clock().now(), are_local: all_time == 1 })
    }

    /// Returns the nodes whose clocks this node has observed.
    async fn read_clocks(&self, nodes: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let read = async |node: NodeId| {
            if self.sender().connector().this_node() == Some(node) {
                return Some(node);
            }
            let call = self.sender().try_call(node, Vec::new(), None, self.clock().max_offset());
            call.await.is_ok_and(|reply| reply.error.is_none()).then_some(node)
        };
        join_all(nodes.iter().copied().map(read)).await.into_iter().flatten().collect()
    }
}
