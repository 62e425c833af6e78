//! The catalog as a whole: its rows, its snapshots, and what a change does to them.
//!
//! * `snapshot`: all definitions at one version, by name and by id; `objects`: their links.
//! * [`codec`]: the rows that store definitions; `type_rows`: those of types and collations;
//!   `loading`: makes a snapshot from them;
//!   `damage`, `stand_in`: the definitions that cannot be used.
//! * [`kinds`]: the kinds of definitions.
//! * [`change`]: the writes that make the next snapshot; [`impact`]: whom they disturb.
//! * [`lookups`]: what a plan depends on; `placements`: where keys belong;
//!   `kept_placements`: also those of no table, each with a `kept_placement`.

pub mod change;
pub mod codec;
mod damage;
pub mod impact;
pub(crate) mod kept_placement;
mod kept_placements;
pub mod kinds;
pub(crate) mod loading;
pub mod lookups;
pub(crate) mod objects;
mod placements;
pub(crate) mod snapshot;
pub(crate) mod stand_in;
pub(crate) mod type_rows;
