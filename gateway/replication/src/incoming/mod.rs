//! The parts of a subscriber that need no session (rule O6).
//!
//! * [`publisher`]: the connection to the publisher, its slot and its tables.
//! * [`messages`]: reads the stream and the messages of `pgoutput`.
//! * [`table`]: matches a published table with a local one, and words its statements.
//! * [`pending`]: reduces many changes to few statements.

pub mod messages;
pub mod pending;
pub mod publisher;
pub mod table;

use quorate_planner::error::SqlError;

/// Whether the error that a text begins with may pass by itself: a conflict, a lost connection, a
/// node that stops, or a slot that its last consumer has not left yet.
pub fn may_pass(code: &str) -> bool {
    ["40", "57", "080", "55006", "53300", "72000"].iter().any(|start| code.starts_with(start))
}

/// An error on one line, after its SQLSTATE.
pub fn described(error: &SqlError) -> String {
    let context = error.context.as_ref().map(|of| format!("({})", of.replace('\n', ", ")));
    let more = [&context, &error.detail, &error.hint].into_iter().flatten();
    more.fold(format!("{}: {}", error.sqlstate.code(), error.message), |all, part| all + " " + part)
}
