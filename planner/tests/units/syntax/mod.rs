//! The tests of `planner/syntax`.

mod chains;
mod inference;
mod newer;
mod operators;
mod print;
mod table_modes;
