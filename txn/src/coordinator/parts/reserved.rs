//! The spans that a transaction has reserved, and that have no rows yet (rule I6).

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::keys::KeySpan;

/// Each span gets one file, in the order of their keys.
#[derive(Debug, Default)]
pub(super) struct Reserved {
    ends_by_start: BTreeMap<Bytes, Bytes>,
    /// The gateway packs the next file.
    pub is_awaited: bool,
}

impl Reserved {
    pub fn add(&mut self, span: KeySpan) {
        self.ends_by_start.insert(span.start, span.end);
    }

    pub fn take_first(&mut self) -> Option<KeySpan> {
        self.ends_by_start.pop_first().map(|(start, end)| KeySpan::new(start, end))
    }
}
