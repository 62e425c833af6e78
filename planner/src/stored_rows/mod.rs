//! What a schema change does with the rows that a table already has: [`validate`] checks them, and
//! [`backfill`] makes their entries. A copy has them [`renumbered`].

pub mod backfill;
pub mod filter;
pub mod renumbered;
pub mod validate;
