//! The tests of the planner's largest crates. Inside those crates, they would have them compiled a
//! second time.
#![allow(missing_docs, reason = "a test's name says what it shows")]

mod bind;
mod catalog;
mod functions;
mod syntax;
