//! The tests of `planner/syntax`.

mod capitals;
mod chains;
mod inference;
mod legacy_strings;
mod newer;
mod operators;
mod print;
mod standard_xml;
mod table_modes;
