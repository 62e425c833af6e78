//! The tests of `planner/bind`.

mod backups;
mod channels;
mod cluster;
mod databases;
mod roles;
mod schedules;
mod sets;
