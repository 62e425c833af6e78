//! The exit codes of the simulator.

/// A property was violated.
pub const EXIT_VIOLATED: i32 = 1;
/// The simulator itself has failed, or was called wrongly.
pub const EXIT_BROKEN: i32 = 2;
/// Plus the number of the signal that stopped it, as shells have it.
pub const EXIT_SIGNAL: i32 = 128;
