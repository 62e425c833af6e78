//! Logical replication (rules O1 to O5 in docs/protocol.md).
//!
//! **A slot's snapshot and its stream together hold every commit exactly once.** The stream depends
//! only on the versions of rows, so every node sends the same messages at the same positions.
//!
//! * [`position`]: positions in the stream, which are timestamps.
//! * [`slots`]: the stored slots, their consumers, and the versions that they hold.
//! * [`stream`]: polls the ranges, and puts the changes together as transactions.
//! * [`plugins`]: the formats `pgoutput` and `test_decoding`.
//! * [`command`]: the commands of a replication connection.
//! * [`feed`]: the messages of the streaming protocol.
//! * [`session`]: a session's slots, and its SQL functions.
//! * [`incoming`]: the other direction, as far as it needs no session.

#![allow(clippy::result_large_err, reason = "an SQL error carries its details")]

pub mod command;
mod database;
pub mod feed;
pub mod incoming;
pub mod plugins;
pub mod position;
pub mod session;
pub mod slots;
pub mod stream;
