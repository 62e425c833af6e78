//! The tests of `planner/catalog`.

mod bounds;
mod ddl;
mod encodings;
mod hba;
mod lifting;
mod options;
mod placements;
mod regrouped;
mod roles;
mod row;
mod search_path;
mod sequences;
mod sharding;
