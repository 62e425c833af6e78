//! Tests that run SQL in memory, also for parts that lie in the crates below.

mod asof;
mod chains;
mod cliffs;
mod constants;
mod databases;
mod dialect;
mod engine;
mod everyday;
mod executors;
mod explain;
mod kernels;
mod lazy;
mod names;
mod operators;
mod parse;
mod respell;
mod settings;
mod signatures;
mod slt;
mod spelling;
mod statistics;
mod system_keys;
mod yielding;

use quorate_types::allocator::Counting;

#[global_allocator]
static ALLOCATOR: Counting<std::alloc::System> = Counting(std::alloc::System);
