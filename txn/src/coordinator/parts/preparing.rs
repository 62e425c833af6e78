//! Sends the parts, a few at a time, and splits a range that has got many of them (rule I1).

use bytes::Bytes;
use quorate_proto::{Timestamp, pb};

use super::PartsCoordinator;
use super::calls::{Call, Work};
use super::plan::Piece;
use crate::config::PARTS_AT_ONCE;
use crate::keys::{Bucket, SystemClass, system_prefix};
use crate::step::{CallId, GatewayTask, Group};

/// The part that is sent next.
#[derive(Debug)]
enum Next {
    NotAsked,
    /// The gateway reads it, or its range is looked up or split. After the last, the clock is read.
    Awaited,
    /// A split comes first. It waits for the parts in flight, because it would refuse them.
    BehindSplit(Piece),
    /// The last part was sent.
    None,
}

/// How far the parts have been sent.
#[derive(Debug)]
pub(super) struct Load {
    next: Next,
    /// Whether the first part has its locks, and so the record exists.
    is_open: bool,
    /// A key of the range that gets the parts now, and the bytes that it has got.
    range_key: Bytes,
    range_bytes: usize,
}

impl Load {
    pub fn new(anchor: Bytes) -> Self {
        Self { next: Next::NotAsked, is_open: false, range_key: anchor, range_bytes: 0 }
    }

    pub fn end(&mut self) {
        self.next = Next::None;
    }
}

impl PartsCoordinator {
    pub(super) fn go_on_preparing(&mut self) {
        let in_flight = self.calls.works().count();
        let room = if self.load.is_open { PARTS_AT_ONCE } else { 1 };
        match &mut self.load.next {
            Next::NotAsked if in_flight < room => {
                self.load.next = Next::Awaited;
                self.ask(GatewayTask::NextPart);
            }
            Next::BehindSplit(part) if in_flight == 0 => {
                let part = std::mem::take(part);
                let first_key = &part.writes[0].key;
                let at = Bucket::of(first_key).map_or_else(|| first_key.clone(), Bucket::start);
                self.load.next = Next::Awaited;
                self.begin(Work::Split(at, part));
            }
            Next::None if in_flight == 0 && self.checks.has_parents() => {
                self.load.next = Next::Awaited;
                self.ask(GatewayTask::ReadClock { above: self.least_commit_ts });
            }
            Next::None if in_flight == 0 => self.pin(),
            Next::NotAsked | Next::Awaited | Next::BehindSplit(_) | Next::None => {}
        }
    }

    pub(super) fn got_part(&mut self, part: Piece) {
        self.begin(Work::Locate(self.load.range_key.clone(), part));
    }

    /// A new part lies in the range of the one before it if `groups` is a single one.
    pub(super) fn located(&mut self, part: Piece, groups: &[Group]) {
        if groups.len() == 1 && self.load.range_bytes >= self.plan.split_bytes {
            self.load.next = Next::BehindSplit(part);
        } else {
            self.send_part(part, groups.len() > 1);
        }
    }

    /// Sends a new part, which may be the first of its range.
    pub(super) fn send_part(&mut self, part: Piece, begins_range: bool) {
        let first_key = &part.writes[0].key;
        if begins_range {
            self.load.range_key = Bytes::copy_from_slice(first_key);
            self.load.range_bytes = 0;
        }
        self.load.range_bytes += part.bytes();
        self.load.next = Next::NotAsked;
        if first_key.starts_with(&system_prefix(SystemClass::Catalog)) {
            // All gateways would wait for this part while the files are sent. It comes first.
            self.plan.reserved_bytes_min = None;
        }
        match part.unread_bytes {
            Some(_) => self.send_pieces(vec![part]),
            None => self.send_pieces(self.plan.pieces_of(part.writes)),
        }
    }

    /// The gateway has read the writes of a span.
    pub(super) fn got_writes(&mut self, call: CallId, writes: Vec<pb::Write>) {
        if let Some(Call { work: Work::Read { may_reserve, .. }, .. }) = self.calls.remove(call) {
            let plan = &self.plan;
            self.send_pieces(if may_reserve {
                plan.pieces_of(writes)
            } else {
                plan.parts_of(writes)
            });
        }
    }

    /// Sends pieces one after the other, beginning with the last.
    pub(super) fn send_pieces(&mut self, mut rest: Vec<Piece>) {
        if let Some(piece) = rest.pop() {
            self.begin(Work::Prepare { piece, rest });
        }
    }

    /// A piece has its lock.
    pub(super) fn prepared(&mut self, piece: &Piece, min_commit_ts: Timestamp) {
        self.least_commit_ts = self.least_commit_ts.max(min_commit_ts);
        self.load.is_open = true;
        if piece.reserves {
            self.reserved.add(piece.span());
        }
    }
}

/// The number of writes that lie in the range of the first one.
pub(super) fn leading(writes: &[pb::Write], groups: &[Group]) -> usize {
    let common = |group: &Group| {
        group.keys.iter().zip(writes).take_while(|(key, write)| **key == write.key).count()
    };
    groups.iter().map(common).max().unwrap_or_default().max(1)
}
