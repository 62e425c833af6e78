//! Every way to call a function or an operator of the registry, and values to call it with.
//!
//! A new function is covered by the tests that use this crate as soon as it is registered. A new
//! type needs values in `ordinary.txt` and `tests/extremes/values.txt`.

mod forms;
mod values;

pub use forms::{Form, aggregates, can_cast, forms, names, types};
pub use values::{ORDINARY, Values, name_of};
