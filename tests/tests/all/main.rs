//! The one integration-test binary of this crate; a module per subject.
#![allow(clippy::disallowed_methods, reason = "tests run real processes in real time")]
#![allow(missing_docs, reason = "a test's name says what it shows")]

mod advice;
mod advisory;
mod anomalies;
mod backup;
mod certificates;
mod clocks;
mod compare;
mod compat;
mod conformity;
mod consistency;
mod copying;
mod counts;
mod crash;
mod damage;
mod definitions;
mod disk;
mod drain;
mod dumps;
mod explained;
mod forwarding;
mod functions;
mod groups;
mod harness;
mod large;
mod limits;
mod metrics;
mod nesting;
mod package;
mod past;
mod pipelines;
mod placement;
mod quoting;
mod recovery;
mod references;
mod security;
mod sessions;
mod simulation;
mod sizes;
mod slt;
mod startup;
mod texts;
mod tls;
mod tpcc;
mod verify;
