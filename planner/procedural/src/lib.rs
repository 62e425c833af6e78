//! Compiles and runs the bodies of routines.
//!
//! 1. `parser` (PL/pgSQL) or `sql_body` turns a body into a `program`: a list of instructions over
//!    numbered variables.
//! 2. [`Compiled`] gives the variables their types for one kind of call. It keeps the `plans` of
//!    the program's SQL, each made when it first runs.
//! 3. [`call()`] makes an `activation` with the `values` of the variables. `interpreter` runs its
//!    instructions, which evaluate `expressions`, make `assignments`, run `statements`, `loops` and
//!    `cursors`, raise `errors` and collect `results`.
//!
//! The session is reached through the [`Host`] trait.

mod activation;
mod assignments;
mod call;
mod compiled;
mod conditions;
mod cursors;
mod domains;
mod errors;
mod expressions;
mod host;
mod interpreter;
mod literals;
mod loops;
mod parser;
mod plans;
mod program;
mod results;
mod sql_body;
mod statements;
mod values;

pub use call::{call, fire, nested};
pub use compiled::Compiled;
pub use host::{Host, Request, Response, Undo};
