//! Work that reads a whole cluster: [`backup`] and restore, and the checks of its [`consistency`].
//!
//! Tests that need a whole gateway are in `gateway/src/tests`.

#![allow(
    clippy::result_large_err,
    reason = "errors carry their cure: descriptors, the lock in the way"
)]
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests own their time"))]

pub mod backup;
mod config;
pub mod consistency;
