//! Cuts the sorted writes of a transaction into parts.

use std::collections::BTreeMap;
use std::iter::Peekable;

use bytes::Bytes;
use quorate_proto::pb;
use quorate_txn::keys::{SYSTEM_TAG, before_columns};
use quorate_types::error::{SqlError, SqlResult};

use crate::intent::absorb;

pub(super) type Writes = Box<dyn Iterator<Item = SqlResult<pb::Write>> + Send>;

/// The parts of a transaction, and the checks that its writes do not make needless.
pub(super) struct Parts {
    writes: Peekable<Writes>,
    /// The most keys that are read at a time, and the size at which no more are.
    keys_max: usize,
    bytes_max: usize,
    key_checks: BTreeMap<Bytes, Vec<pb::ReadCheck>>,
    span_checks: Vec<pb::ReadCheck>,
}

/// The index of a key, or its class in the system keyspace. A part stays within one, so that it
/// is in the way of few readers and goes with its index when that is dropped.
fn home(key: &[u8]) -> (Option<&[u8]>, Option<u8>) {
    (before_columns(key), key.strip_prefix(&[SYSTEM_TAG]).and_then(|rest| rest.first().copied()))
}

impl Parts {
    pub fn new(
        writes: Writes,
        checks: Vec<pb::ReadCheck>,
        (keys_max, bytes_max): (usize, usize),
    ) -> Self {
        let (of_keys, span_checks): (Vec<_>, _) =
            checks.into_iter().partition(|check| check.end.is_empty());
        let mut key_checks = BTreeMap::<_, Vec<_>>::new();
        for check in of_keys {
            key_checks.entry(check.start.clone()).or_default().push(check);
        }
        Self { writes: writes.peekable(), keys_max, bytes_max, key_checks, span_checks }
    }

    /// The first key of the next part.
    pub fn first_key(&mut self) -> SqlResult<&[u8]> {
        match self.writes.peek() {
            Some(Ok(write)) => Ok(&write.key),
            Some(Err(error)) => Err(error.clone()),
            None => Err(SqlError::internal("a commit without writes")),
        }
    }

    /// The next part; empty after the last one.
    pub fn next(&mut self) -> SqlResult<Vec<pb::Write>> {
        let mut part = Vec::<pb::Write>::new();
        let mut bytes = 0;
        while part.len() < self.keys_max && bytes < self.bytes_max {
            let belongs = |next: &SqlResult<pb::Write>| match (part.first(), next) {
                (Some(first), Ok(next)) => home(&first.key) == home(&next.key),
                _ => true,
            };
            let Some(mut write) = self.writes.next_if(belongs).transpose()? else { break };
            for check in self.key_checks.remove(&write.key).into_iter().flatten() {
                absorb(&mut write, &check);
            }
            bytes += write.key.len() + write.value.len();
            part.push(write);
        }
        Ok(part)
    }

    /// The checks that are left after the last part.
    pub fn take_checks(&mut self) -> Vec<pb::ReadCheck> {
        let of_keys = std::mem::take(&mut self.key_checks).into_values().flatten();
        of_keys.chain(self.span_checks.drain(..)).collect()
    }
}
