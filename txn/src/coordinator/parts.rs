//! A transaction with many writes commits in parts, so that its range keeps serving other requests
//! between them (rule B1).

use bytes::Bytes;

use super::Coordinator;
use crate::config::{
    PART_BYTES_MAX, PART_KEYS_MAX, PARTS_AT_ONCE, WHOLE_BYTES_MAX, WHOLE_KEYS_MAX,
};

/// How much one request may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Parts {
    /// The most keys of a transaction that is sent in one request per range.
    pub whole_keys: usize,
    /// The most bytes of such a transaction.
    pub whole_bytes: usize,
    /// The most keys in one part of a larger transaction.
    pub keys: usize,
    /// A part of this many bytes gets no more keys.
    pub bytes: usize,
    /// The parts in flight at a time.
    pub at_once: usize,
}

impl Default for Parts {
    fn default() -> Self {
        Self {
            whole_keys: WHOLE_KEYS_MAX,
            whole_bytes: WHOLE_BYTES_MAX,
            keys: PART_KEYS_MAX,
            bytes: PART_BYTES_MAX,
            at_once: PARTS_AT_ONCE,
        }
    }
}

impl Parts {
    /// Cuts the keys into parts; `bytes` is what one of them weighs.
    pub(crate) fn cut(self, keys: Vec<Bytes>, bytes: impl Fn(&Bytes) -> usize) -> Vec<Vec<Bytes>> {
        let mut parts: Vec<Vec<Bytes>> = Vec::new();
        let mut weight = 0;
        for key in keys {
            match parts.last_mut() {
                Some(part) if part.len() < self.keys && weight < self.bytes => {
                    weight += bytes(&key);
                    part.push(key);
                }
                _ => {
                    weight = bytes(&key);
                    parts.push(vec![key]);
                }
            }
        }
        parts
    }
}

impl Coordinator {
    /// With other limits than the usual ones.
    #[must_use]
    pub fn in_parts(mut self, parts: Parts) -> Self {
        self.parts = parts;
        self.is_large = self.exceeds(parts);
        self
    }

    pub(super) fn exceeds(&self, parts: Parts) -> bool {
        let writes = &self.plan.writes;
        let bytes = || writes.iter().map(|w| w.key.len() + w.value.len()).sum::<usize>();
        writes.len() > parts.whole_keys || bytes() > parts.whole_bytes
    }

    /// What is to be locked in one range, as it is asked for.
    pub(super) fn to_prepare(&self, keys: Vec<Bytes>) -> Vec<Vec<Bytes>> {
        let bytes = |key: &Bytes| {
            let write = self.unlocked.get(key).map(|at| &self.plan.writes[*at]);
            write.map_or(0, |write| write.key.len() + write.value.len())
        };
        match self.is_large {
            true => self.parts.cut(keys, bytes),
            false => vec![keys],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_cut_by_number_and_weight() {
        let parts = Parts { keys: 3, bytes: 10, ..Parts::default() };
        let keys: Vec<Bytes> = (0..8_u8).map(|n| Bytes::from(vec![n])).collect();
        let cut = |weight: usize| {
            let parts = parts.cut(keys.clone(), |_| weight);
            assert_eq!(parts.concat(), keys);
            parts.iter().map(Vec::len).collect::<Vec<_>>()
        };
        assert_eq!(cut(1), [3, 3, 2]);
        assert_eq!(cut(6), [2, 2, 2, 2]);
        assert_eq!(cut(100), [1; 8]);
        assert!(parts.cut(Vec::new(), |_| 1).is_empty());
    }
}
