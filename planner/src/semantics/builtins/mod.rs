//! Functions and operators that are one definition each: a signature, and what computes it.
//!
//! They take part in the choice among overloads like the rows of [`super::table`]. A function that
//! gives rows is defined as one that gives an array, with [`ROWS_OF`] before its name.

mod addresses;
mod bits;
mod crypto;
mod money;
mod paths;
pub mod ranges;
mod sampling;
mod search;
mod texts;
mod times;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::evaluator::Evaluator;
use crate::types::PgType;

pub use bits::cast as cast_bits;
pub use money::cast as cast_money;

/// What stands before the name of a function that gives rows.
pub const ROWS_OF: &str = "pg_rows_of_";

/// One way to call a function.
#[derive(Debug)]
pub struct Builtin {
    /// Types of its arguments.
    pub args: Vec<PgType>,
    /// Type of its result.
    pub ret: PgType,
    /// What computes it.
    pub eval: Evaluator,
    /// Whether a NULL argument makes it NULL.
    pub strict: bool,
}

/// All of them, by name.
#[derive(Debug, Default)]
pub struct Builtins(BTreeMap<String, Vec<Builtin>>);

/// Those that there are.
pub static BUILTINS: LazyLock<Builtins> = LazyLock::new(|| {
    let mut all = Builtins::default();
    for define in [
        addresses::define,
        bits::define,
        crypto::define,
        money::define,
        paths::define,
        ranges::define,
        sampling::define,
        search::define,
        texts::define,
        times::define,
    ] {
        define(&mut all);
    }
    all
});

impl Builtins {
    /// Defines `name(type, …) type`. Names may be several, between `|`; `?` at the end says that
    /// NULL arguments are looked at.
    fn add(&mut self, signature: &str, eval: Evaluator) {
        let ty = |name: &str| PgType::by_name(name.trim()).expect("signatures name known types");
        let [names, args, ret] = signature.split(['(', ')']).collect::<Vec<_>>()[..] else {
            unreachable!("{signature} is no signature");
        };
        let (strict, ret) = (!ret.ends_with('?'), ty(ret.trim_end_matches('?')));
        for name in names.split('|') {
            let args = args.split_terminator(',').map(ty).collect();
            self.0.entry(name.to_owned()).or_default().push(Builtin { args, ret, eval, strict });
        }
    }

    /// Each with its name.
    pub fn all(&self) -> impl Iterator<Item = (&str, &Builtin)> {
        self.0.iter().flat_map(|(name, own)| own.iter().map(move |one| (name.as_str(), one)))
    }

    /// The one that a call means whose arguments were brought to its types.
    pub fn find(&self, name: &str, types: &[PgType]) -> Option<&Builtin> {
        let is = |(wanted, ty): (&PgType, &PgType)| {
            *wanted == ty.without_modifier() || *wanted == PgType::Text && ty.is_string()
        };
        let fits =
            |one: &&Builtin| one.args.len() == types.len() && one.args.iter().zip(types).all(is);
        self.0.get(name)?.iter().find(fits)
    }
}
