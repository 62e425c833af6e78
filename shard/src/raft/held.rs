//! Proposals that are held back, so that several share a log write and a frame (rule P10).
//!
//! # Invariants
//! * The proposals for a worker reach it in their order: none overtakes one that is held.
//! * A held proposal is released by the end of its gathering, or else by the worker's timer.

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::pin::pin;

use quorate_proto::RangeId;

use super::handle::{Input, NodeShared, RaftHandle};

/// A command on its way into a log.
pub(crate) struct Proposal {
    pub range: RangeId,
    pub term: u64,
    pub token: u64,
    pub data: Vec<u8>,
}

/// How soon a command must enter the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Urgency {
    /// At once.
    Now,
    /// With the worker's next proposal, or after a few milliseconds.
    Later,
}

thread_local! {
    /// While this thread gathers proposals: whether one of them is urgent.
    static GATHERING: Cell<Option<bool>> = const { Cell::new(None) };
}

/// Gathers the proposals of this thread until it is dropped.
struct Gathering<'a>(&'a NodeShared);

impl Drop for Gathering<'_> {
    fn drop(&mut self) {
        if GATHERING.take() == Some(true) {
            (0..self.0.held.len()).for_each(|worker| self.0.release(worker));
        }
    }
}

impl NodeShared {
    /// Sends a proposal to its worker, or holds it. `false` once the worker has stopped.
    pub(super) fn submit(&self, proposal: Proposal, urgency: Urgency) -> bool {
        let (range, worker) = (proposal.range, self.worker_of(proposal.range));
        let mut held = self.held[worker].lock();
        match urgency {
            _ if self.has_stopped(worker) => return false,
            Urgency::Later => self.timers[worker].notify_one(),
            Urgency::Now if GATHERING.get().is_some() => GATHERING.set(Some(true)),
            Urgency::Now => {
                return self.post(range, Input::Propose(std::mem::take(&mut held), Some(proposal)));
            }
        }
        held.push(proposal);
        true
    }

    /// Sends a worker the proposals that are held for it.
    pub(super) fn release(&self, worker: usize) {
        let mut held = self.held[worker].lock();
        if let Some(range) = held.first().map(|first| first.range) {
            self.post(range, Input::Propose(std::mem::take(&mut held), None));
        }
    }
}

impl RaftHandle {
    /// Runs some work, and holds the proposals that it makes until it waits.
    pub async fn gather<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|context| {
            GATHERING.set(Some(false));
            let _gathering = Gathering(&self.shared);
            work.as_mut().poll(context)
        })
        .await
    }

    /// Releases the held proposals of a range, because a request waits for them.
    pub fn hurry(&self, range: RangeId) {
        self.shared.release(self.shared.worker_of(range));
    }
}
