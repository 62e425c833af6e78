//! The scalar functions and operators of SQL, on single values.
//!
//! * [`registry`]: one record for each function, with all that the other crates know of it.
//! * [`resolve`]: which record a call means, by PostgreSQL's rules; [`cast`]: conversions.
//! * [`call`]: what the code of a function receives.
//! * [`session`], [`advisory`], [`inquiries`]: what the executor computes; [`fixed`]: constants.
//! * [`aggregates`]: accumulators; [`sets`]: functions that return rows.
//! * [`terms`]: what inverted indexes store of a value, and look up for a condition.
//! * The other modules hold the code, by subject.

pub mod advisory;
pub mod aggregates;
pub mod arrays;
pub mod call;
pub mod cast;
mod enumerated;
pub mod extensions;
pub mod fixed;
pub mod geometry;
mod hashes;
pub mod inquiries;
pub mod json;
pub mod math;
pub mod names;
mod network;
pub mod operators;
mod positions;
mod range_model;
pub mod ranges;
mod records;
pub mod registry;
pub mod replication;
pub mod resolve;
pub mod row_ids;
pub mod search;
pub mod session;
pub mod sets;
pub mod sort_keys;
pub mod terms;
pub mod text;
pub mod time;
pub mod transactions;
mod typed;
pub mod xml;

pub use quorate_vectors as vectors;

pub use range_model::subtype_of;
pub use registry::REGISTRY;

/// What fills the registry. The first record of a name computes the calls that have no fixed
/// signature, so the general definitions come before those for single types.
const DEFINITIONS: &[fn(&mut registry::Registry)] = &[
    operators::define,
    text::strings::define,
    text::patterns::define,
    text::bytes::define,
    math::define,
    time::define,
    text::format::define,
    json::define,
    arrays::define,
    network::define,
    search::define,
    json::edit::define,
    arrays::ordered::define,
    enumerated::define,
    math::degrees::define,
    records::define,
    arrays::subscripts::define,
    session::define,
    fixed::define,
    network::addresses::define,
    text::bits::define,
    text::crypto::define,
    math::money::define,
    json::paths::define,
    json::standard::define,
    ranges::define,
    math::sampling::define,
    search::vectors::define,
    text::collations::define,
    time::of_day::define,
    text::like::define,
    sets::define,
    text::trigrams::define,
    extensions::define,
    hashes::define,
    positions::define,
    row_ids::define,
    sort_keys::define,
    inquiries::define,
    transactions::define,
    replication::define,
    xml::define,
    geometry::define,
];
