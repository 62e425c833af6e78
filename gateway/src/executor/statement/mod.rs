//! The path of a statement: `prepare` turns text into a [`prepared`] statement, with a plan from
//! [`planning`], and `run` executes it.

mod attempts;
pub(super) mod by_key;
pub(super) mod certainty;
pub(super) mod listed;
mod logging;
mod past;
pub(super) mod planning;
mod prepare;
pub(super) mod prepared;
pub(super) mod requests;
mod run;
pub(super) mod surroundings;
mod tentative;
