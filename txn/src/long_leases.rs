//! Longer leases for the tests of SQL, in which no node fails. A busy machine can stall a node for
//! longer than a lease, which must not change the result of such a test.
//!
//! All nodes of a cluster must agree on the lengths. So the switch works only with the feature
//! `injected-bugs`, which no release has.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The environment variable that asks a test build for long leases.
pub const VARIABLE: &str = "QUORATE_TEST_LONG_LEASES";

const FACTOR: u32 = 10;

static IS_ON: AtomicBool = AtomicBool::new(false);

/// Lengthens the leases of all nodes in this process. Call it before the first one starts.
pub fn switch_on() {
    IS_ON.store(true, Ordering::Relaxed);
}

/// The length that a lease, or a wait for its end, has in this process.
#[inline]
pub fn lease(length: Duration) -> Duration {
    match cfg!(feature = "injected-bugs") && IS_ON.load(Ordering::Relaxed) {
        true => length * FACTOR,
        false => length,
    }
}
