//! The tests of `planner/catalog`.

mod bounds;
mod ddl;
mod hba;
mod options;
mod roles;
mod row;
mod sequences;
mod sharding;
mod text_formats;
