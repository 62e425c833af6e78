//! The binder: turns the syntax tree of a query or a write into a typed [`tree`], by PostgreSQL's
//! rules. [`resolve`] uses it to give the texts of definitions their stored form.

mod binder;
pub mod implication;
mod internal;
mod places;

pub mod resolve;
pub mod settings;
pub mod tree;

pub use binder::{
    Binder, BoundValue, Context, Declared, Definition, Precedence, Purpose, Referring,
    SystemTables, Variables, ViewBase, Violation, has_function, has_operator, is_collatable,
    is_moment,
};
pub use internal::checked_tokens;
