//! Requests to the cluster about its nodes and ranges.

pub(crate) mod placement;
mod splits;
