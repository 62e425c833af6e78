//! The path of a statement: `prepare` turns text into a [`prepared`] statement, with a plan from
//! [`planning`], and `run` executes it. `flat` spares a statement of a block the steps that it
//! has passed before, and `by_key` a lone query its transaction.

mod attempts;
pub(super) mod by_key;
pub(super) mod certainty;
mod flat;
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
