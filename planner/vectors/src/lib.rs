//! The arithmetic of vector search. It knows nothing of SQL or of keys.
//!
//! Every sum has a fixed order and no fused operations, so all processors compute the same bits.
//! Stored entries depend on that (rule V1): a change of `codes`, `lists` or `rotation` needs a new
//! storage format.
//!
//! * `distances`: the exact distances, and the rows that they rule out.
//! * `lists`: the centroids of an index; `training`: finds them.
//! * `codes`: the entry of a vector; `rotation`: spreads a vector over the bits of its code.
//! * `selection`: finds the entries with the least estimated distances.

mod codes;
mod distances;
mod lists;
mod rotation;
mod selection;
#[cfg(test)]
mod tests;
mod training;

pub use codes::{Quantizer, UNRANKED, list_of};
pub use distances::{Metric, NearestSoFar};
pub use lists::Centroids;
pub use selection::{Best, Entries, Probe, Selection};
pub use training::{KMeans, Sample};

/// The numbers of a stored vector, which are big-endian.
fn numbers(bytes: &[u8]) -> impl ExactSizeIterator<Item = f32> {
    bytes.as_chunks().0.iter().map(|number| f32::from_be_bytes(*number))
}

/// SplitMix64. The rotation depends on it.
#[derive(Debug)]
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ mixed >> 31
    }

    fn below(&mut self, bound: usize) -> usize {
        (self.next() % bound as u64) as usize
    }
}
