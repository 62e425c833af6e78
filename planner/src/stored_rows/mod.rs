//! What a schema change does with the rows that a table already has: [`validate`] checks them, and
//! [`backfill`] makes their entries.

pub mod backfill;
pub mod validate;
