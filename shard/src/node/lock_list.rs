//! Lists the locks of a node's gateway and of the ranges that it leads.

use std::collections::HashSet;

use prost::Message as _;
use quorate_proto::pb;
use quorate_txn::keys::{advisory_lock, table_and_index};

use super::Node;
use super::config::{LISTED_LOCKS_BYTES_MAX, LISTED_LOCKS_MAX};

/// Keeps what `pg_locks` shows: one of the rows that a session holds in a table in one mode, and
/// nothing of an owner but its session.
fn condensed(mut locks: Vec<pb::RowLock>) -> Vec<pb::RowLock> {
    let mut tables = HashSet::new();
    locks.retain_mut(|lock| {
        for owner in lock.owner.iter_mut().chain(&mut lock.blockers) {
            *owner = pb::LockOwner { session: owner.session, ..Default::default() };
        }
        let is_held_row = lock.granted && advisory_lock(&lock.key).is_none();
        let session = lock.owner.as_ref().map(|owner| owner.session);
        let table = table_and_index(&lock.key).filter(|_| is_held_row);
        table.is_none_or(|(table, _)| tables.insert((session, table, lock.mode)))
    });
    locks
}

impl Node {
    /// A condensed list is limited only by its bytes.
    pub(super) fn list_locks(&self, request: pb::ListLocksRequest) -> pb::ListLocksResponse {
        let limit = match request.condensed {
            true => usize::MAX,
            false => usize::try_from(request.limit).unwrap_or(usize::MAX).min(LISTED_LOCKS_MAX),
        };
        let shown = |locks| if request.condensed { condensed(locks) } else { locks };
        let gateway = self.gateway.get().filter(|_| !request.without_tables);
        let tables = gateway.map(|gateway| gateway.table_locks(request.waiting_only));
        let mut tables = shown(tables.unwrap_or_default());
        let mut list =
            pb::ListLocksResponse { locks: Vec::new(), is_cut: tables.len() > limit / 2 };
        tables.truncate(limit / 2);
        // One more shows that the list is cut.
        let more = u32::try_from(limit.saturating_add(1)).unwrap_or(u32::MAX);
        let request = pb::ListLocksRequest { limit: more, ..request };
        let rows = self.led().into_iter().flat_map(|replica| shown(replica.list_locks(request)));
        let mut bytes = 0;
        for lock in tables.into_iter().chain(rows) {
            // Keys may be long, and what does not fit into a message breaks the connection.
            bytes += lock.encoded_len();
            if bytes > LISTED_LOCKS_BYTES_MAX || list.locks.len() == limit {
                list.is_cut = true;
                break;
            }
            list.locks.push(lock);
        }
        list
    }
}
