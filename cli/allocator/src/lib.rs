//! The global allocator of a program that links this crate. It has a crate of its own, so that
//! development builds can optimize it.

mod recycling;

use quorate_types::allocator::Counting;

/// A query is many small allocations on several threads; the system's allocator took two fifths of
/// the CPU time of TPC-C.
#[global_allocator]
static ALLOCATOR: Counting<recycling::Recycling> = Counting(recycling::Recycling);
