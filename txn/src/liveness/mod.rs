//! Who is alive, without I/O. Each node sends a round to every other, and an answer makes promises.
//!
//! * [`Rounds`]: the short promise between each two nodes, which carries the leases of ranges.
//! * [`Grantor`]: the long promise of the meta range's leader, which carries a node's epoch.
//! * [`inquiry`]: asks the holder of an epoch what it still runs.
//!
//! All times are readings of the monotonic clock.

mod grantor;
pub mod inquiry;
mod rounds;
#[cfg(test)]
mod tests;

pub use grantor::{Grantor, Now};
pub use rounds::{Asking, News, Rounds};
