//! `xid8`, the id of a transaction, and `pg_snapshot` with its older name `txid_snapshot`.

use std::fmt;

use super::{Functions, Io, Kind, Order, Record, Simple, damaged, plain, wrong};
use crate::error::SqlResult;
use crate::watchdog::Reported as _;

pub(super) const XID8: Record = Record {
    ty: Simple::Xid8,
    name: "xid8",
    array: "_xid8",
    sql_names: ("xid8", "xid8[]"),
    oids: (5069, 271),
    length: 8,
    kind: Kind::Own,
    order: Order::ByBytes,
    io: Io::Own(Functions {
        parse: |text| text.trim().parse().map(bytes_of).map_err(|_| wrong(Simple::Xid8, text)),
        write: |bytes, out| plain(id_of(bytes)?.to_string().as_bytes(), out),
        receive: |bytes| (bytes.len() == 8).then(|| bytes.to_vec()),
        send: plain,
    }),
};

/// A value is stored in PostgreSQL's binary format.
const SNAPSHOT_IO: Io = Io::Own(Functions {
    parse: |text| {
        let snapshot = Snapshot::parse(text).ok_or_else(|| wrong(Simple::Snapshot, text))?;
        Ok(snapshot.to_bytes())
    },
    write: |bytes, out| plain(Snapshot::from_bytes(bytes)?.to_string().as_bytes(), out),
    receive: |bytes| Some(Snapshot::from_bytes(bytes).ok()?.to_bytes()),
    send: plain,
});

pub(super) const SNAPSHOT: Record = Record {
    ty: Simple::Snapshot,
    name: "pg_snapshot",
    array: "_pg_snapshot",
    sql_names: ("pg_snapshot", "pg_snapshot[]"),
    oids: (5038, 5039),
    length: -1,
    kind: Kind::Own,
    order: Order::None,
    io: SNAPSHOT_IO,
};

pub(super) const TXID_SNAPSHOT: Record = Record {
    ty: Simple::TxidSnapshot,
    name: "txid_snapshot",
    array: "_txid_snapshot",
    sql_names: ("txid_snapshot", "txid_snapshot[]"),
    oids: (2970, 2949),
    ..SNAPSHOT
};

/// The `xid8` of a number.
pub fn bytes_of(id: u64) -> Vec<u8> {
    id.to_be_bytes().to_vec()
}

/// The number that an `xid8` is.
pub fn id_of(bytes: &[u8]) -> SqlResult<u64> {
    bytes.try_into().map(u64::from_be_bytes).map_err(|_| damaged(Simple::Xid8))
}

/// The transactions that had ended at some time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshot {
    /// All with a lower id had ended.
    pub xmin: u64,
    /// None from this id on had ended.
    pub xmax: u64,
    /// The ids between the two that were in progress, ascending.
    pub open: Vec<u64>,
}

impl Snapshot {
    fn checked(xmin: u64, xmax: u64, mut open: Vec<u64>) -> Option<Self> {
        open.dedup();
        let is_valid = (1..=xmax).contains(&xmin)
            && open.is_sorted()
            && open.iter().all(|id| (xmin..xmax).contains(id));
        is_valid.then_some(Self { xmin, xmax, open })
    }

    fn parse(text: &str) -> Option<Self> {
        let [xmin, xmax, open] = Vec::from_iter(text.splitn(4, ':'))[..] else { return None };
        let open = open.split_terminator(',').reported().map(|id| id.trim_start().parse().ok());
        Self::checked(
            xmin.trim_start().parse().ok()?,
            xmax.parse().ok()?,
            open.collect::<Option<_>>()?,
        )
    }

    /// Reads a stored value.
    pub fn from_bytes(bytes: &[u8]) -> SqlResult<Self> {
        let read = || {
            let (count, rest) = bytes.split_first_chunk()?;
            let ([xmin, xmax, open @ ..], []) = rest.as_chunks() else { return None };
            let open = Vec::from_iter(open.iter().copied().map(u64::from_be_bytes));
            (u32::from_be_bytes(*count) as usize == open.len()).then_some(())?;
            Self::checked(u64::from_be_bytes(*xmin), u64::from_be_bytes(*xmax), open)
        };
        read().ok_or_else(|| damaged(Simple::Snapshot))
    }

    /// The stored value.
    pub fn to_bytes(&self) -> Vec<u8> {
        let ids = [self.xmin, self.xmax].into_iter().chain(self.open.iter().copied());
        let count = (self.open.len() as u32).to_be_bytes();
        count.into_iter().chain(ids.flat_map(u64::to_be_bytes)).collect()
    }

    /// Whether a transaction had ended.
    pub fn has_ended(&self, id: u64) -> bool {
        id < self.xmax && self.open.binary_search(&id).is_err()
    }
}

impl fmt::Display for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:", self.xmin, self.xmax)?;
        let mut open = self.open.iter().reported().enumerate();
        open.try_for_each(|(place, id)| write!(f, "{}{id}", if place > 0 { "," } else { "" }))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn what_is_read_is_written_and_stored_alike(text in "[0-9]{0,2}:?[0-9]{0,3}:[0-9,]{0,9}") {
            if let Some(snapshot) = Snapshot::parse(&text) {
                prop_assert_eq!(Snapshot::parse(&snapshot.to_string()), Some(snapshot.clone()));
                prop_assert_eq!(Snapshot::from_bytes(&snapshot.to_bytes()), Ok(snapshot));
            }
        }
    }
}
