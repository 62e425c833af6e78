//! The registry: every scalar function and operator, with one record for each way to call it.
//!
//! Each file of this crate has a `define` that adds its functions. A definition is written as
//! `name(type, …) type`, with `|` between several names. These words may follow:
//!
//! * `stable`, `volatile` and `nonstrict`. Without them a function is immutable and strict.
//! * `reads=…`: which settings decide its result, if its types do not tell ([`Reads`]).
//! * `pushdown`: the filter of a scan may have it evaluated on the node that has the rows.
//! * `since=0.16.0`: the release that added it. Every new function needs this.
//!
//! The names and defaults of arguments are those of the function's row in `pg_proc`.
//!
//! A call that no record fits is refused: with `0A000` if PostgreSQL has the function
//! ([`crate::resolve::postgres`]), otherwise with `42883`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;

use quorate_types::PgType;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;

use crate::call::{Arg, Evaluator, Resolved};
use crate::session::SessionValue;

/// One way to call a function.
#[derive(Debug)]
pub struct Function {
    /// The name. An operator has that of a function: see [`crate::names::operator_symbol`].
    pub name: &'static str,
    /// The types of the arguments and of the result.
    pub signature: Signature,
    /// What computes the result.
    pub code: Code,
    /// Whether a NULL argument makes the result NULL without a call of the code.
    pub is_strict: bool,
    /// When equal arguments give equal results.
    pub volatility: Volatility,
    /// The settings that decide the result.
    pub reads: Reads,
    /// Whether a scan may send a call to other nodes, which have no session.
    pub is_pushed_down: bool,
    /// The release that added it; `None` if every release that can be in a cluster has it.
    pub since: Option<Release>,
}

/// The version of a release: major, minor and patch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release(pub [u32; 3]);

impl Release {
    /// The release of a version such as `0.16.0`.
    pub fn parse(version: &str) -> Option<Self> {
        let numbers: Vec<u32> =
            version.split('.').map(|number| number.parse().ok()).collect::<Option<_>>()?;
        numbers.try_into().ok().map(Self)
    }
}

impl fmt::Display for Release {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [major, minor, patch] = self.0;
        write!(out, "{major}.{minor}.{patch}")
    }
}

/// The settings that decide the result of a function.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reads {
    /// The settings by which the arguments become text or JSON. A stable function also reads the
    /// time zone if one of its types has a zone.
    ByTypes,
    /// `reads=cast`: those of the cast from its argument to its result.
    Cast,
    /// `reads=nothing`
    Nothing,
    /// `reads=zone`: the time zone, whatever its types.
    Zone,
    /// `reads=zone_if_zoned`: only the time zone, if one of its types has a zone.
    ZoneIfZoned,
    /// `reads=zone_if_mixed`: the same, unless all its arguments have one.
    ZoneIfMixed,
    /// `reads=zone_unless_epoch`: the same, unless the first argument is `'epoch'`.
    ZoneUnlessEpoch,
    /// `reads=search_config`: `default_text_search_config`.
    SearchConfig,
    /// `reads=thresholds`: those of `pg_trgm`.
    Thresholds,
}

/// The types of a function.
#[derive(Debug)]
pub enum Signature {
    /// Exactly these types. Overload resolution chooses among such signatures.
    Fixed(Overload),
    /// Types that depend on the arguments, as those of `coalesce` or `+` on numbers do.
    Rule(Rule),
    /// Any arguments, and a result of this type.
    Any(PgType),
}

/// The types of a function that is not polymorphic.
#[derive(Debug, PartialEq)]
pub struct Overload {
    /// The types of the arguments.
    pub args: Vec<PgType>,
    /// The type of the result.
    pub ret: PgType,
}

/// Computes the types of a call from its name and arguments; `None` if the rule does not apply.
pub type Rule = fn(&'static str, &[Arg]) -> SqlResult<Option<Resolved>>;

/// What computes a function.
#[derive(Debug, Clone)]
pub enum Code {
    /// This code, for each row.
    Row(Evaluator),
    /// This code, which returns any number of rows.
    Set(crate::call::Generator),
    /// The binder turns the call into a node of its own, as it does for `coalesce`.
    Expanded,
    /// The executor, which has the session: `nextval`, `set_config`.
    Session,
    /// A value that is fixed for a statement: `now()`.
    SessionValue(SessionValue),
    /// Always this value.
    Constant(Datum<'static>),
}

/// PostgreSQL's volatility categories.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Volatility {
    /// Equal arguments always give the same result.
    Immutable,
    /// The result may depend on settings and the catalog, but not change within a statement.
    Stable,
    /// Each call may give another result, or have an effect.
    Volatile,
}

impl Function {
    /// The types, unless they depend on the arguments.
    pub fn overload(&self) -> Option<&Overload> {
        match &self.signature {
            Signature::Fixed(overload) => Some(overload),
            Signature::Rule(_) | Signature::Any(_) => None,
        }
    }

    /// Whether a plan passes the arguments to the function. Otherwise a value takes the place of
    /// the call.
    pub fn is_called(&self) -> bool {
        !matches!(self.code, Code::SessionValue(_) | Code::Constant(_))
    }

    /// Whether a plan must evaluate each call: it may neither fold nor share one.
    pub fn is_evaluated_each_time(&self) -> bool {
        self.volatility == Volatility::Volatile || matches!(self.code, Code::Session)
    }
}

/// Functions by name, each name's in the order of their definition.
#[derive(Debug, Default)]
pub struct Registry(BTreeMap<&'static str, Vec<Function>>);

/// One definition, or an array of several that share their code.
pub(crate) trait Definitions {
    fn each(&self) -> impl Iterator<Item = &str>;
}

impl Definitions for &str {
    fn each(&self) -> impl Iterator<Item = &str> {
        [*self].into_iter()
    }
}

impl Definitions for String {
    fn each(&self) -> impl Iterator<Item = &str> {
        [self.as_str()].into_iter()
    }
}

impl<const N: usize> Definitions for [&str; N] {
    fn each(&self) -> impl Iterator<Item = &str> {
        self.iter().copied()
    }
}

impl Registry {
    /// Defines functions with fixed types.
    pub(crate) fn add(&mut self, definitions: impl Definitions, code: Evaluator) {
        self.define(definitions, None, &Code::Row(code));
    }

    /// Defines functions whose types follow a rule. Their definitions name no types.
    pub(crate) fn rule(&mut self, definitions: impl Definitions, rule: Rule, code: Evaluator) {
        self.define(definitions, Some(rule), &Code::Row(code));
    }

    /// Defines functions with [`Code::Expanded`].
    pub(crate) fn expanded(&mut self, definitions: impl Definitions, rule: Rule) {
        self.define(definitions, Some(rule), &Code::Expanded);
    }

    /// Defines functions with [`Code::Session`].
    pub(crate) fn of_session(&mut self, definitions: impl Definitions, rule: Rule) {
        self.define(definitions, Some(rule), &Code::Session);
    }

    /// Defines functions with [`Code::Constant`]. `(...)` stands for any arguments.
    pub(crate) fn constant(&mut self, definitions: impl Definitions, value: Datum<'static>) {
        self.define(definitions, None, &Code::Constant(value));
    }

    pub(crate) fn define(&mut self, all: impl Definitions, rule: Option<Rule>, code: &Code) {
        for definition in all.each() {
            self.define_one(definition, rule, code);
        }
    }

    fn define_one(&mut self, definition: &str, rule: Option<Rule>, code: &Code) {
        let (names, rest) = definition.split_once(['(', ' ']).unwrap_or((definition, ""));
        let (args, rest) = rest.split_once(')').unwrap_or(("", rest));
        let mut words = rest.split_whitespace();
        let ret = if rule.is_none() { words.next() } else { None };
        let mut is_strict = !matches!(code, Code::Constant(_));
        let mut volatility = Volatility::Immutable;
        let mut reads = Reads::ByTypes;
        let mut is_pushed_down = false;
        let mut since = None;
        for word in words {
            match word {
                "nonstrict" => is_strict = false,
                "stable" => volatility = Volatility::Stable,
                "volatile" => volatility = Volatility::Volatile,
                "reads=cast" => reads = Reads::Cast,
                "reads=nothing" => reads = Reads::Nothing,
                "reads=zone" => reads = Reads::Zone,
                "reads=zone_if_zoned" => reads = Reads::ZoneIfZoned,
                "reads=zone_if_mixed" => reads = Reads::ZoneIfMixed,
                "reads=zone_unless_epoch" => reads = Reads::ZoneUnlessEpoch,
                "reads=search_config" => reads = Reads::SearchConfig,
                "reads=thresholds" => reads = Reads::Thresholds,
                "pushdown" => is_pushed_down = true,
                _ if let Some(release) = word.strip_prefix("since=").and_then(Release::parse) => {
                    since = Some(release);
                }
                _ => unreachable!("{word} has no meaning in {definition}"),
            }
        }
        let ty = |name: &str| PgType::by_name(name.trim()).expect("definitions name known types");
        for name in names.split('|') {
            let ret = || ty(ret.expect("a definition has a rule or a result type"));
            let signature = match (rule, args) {
                (Some(rule), _) => Signature::Rule(rule),
                (None, "...") => Signature::Any(ret()),
                (None, args) => {
                    let args = args.split_terminator(',').map(ty).collect();
                    Signature::Fixed(Overload { args, ret: ret() })
                }
            };
            // The registry lives as long as the process.
            let known = self.0.get_key_value(name).map(|(name, _)| *name);
            let name = known.unwrap_or_else(|| name.to_owned().leak());
            let function = Function {
                name,
                signature,
                code: code.clone(),
                is_strict,
                volatility,
                reads,
                is_pushed_down,
                since,
            };
            self.0.entry(name).or_default().push(function);
        }
    }

    /// All records, sorted by name.
    pub fn all(&self) -> impl Iterator<Item = &Function> {
        self.0.values().flatten()
    }

    /// The records of a name.
    pub fn named(&self, name: &str) -> &[Function] {
        self.0.get(name).map_or(&[], Vec::as_slice)
    }

    /// The records that a call of a name may mean, those of a set-returning function included.
    fn called(&self, name: &str) -> impl Iterator<Item = &Function> + use<'_> {
        let as_array = self.named(&format!("{}{name}", crate::names::ROWS_OF));
        self.named(name).iter().chain(as_array)
    }

    /// The first release that has all records of a name; `None` if every release has them.
    pub fn since(&self, name: &str) -> Option<Release> {
        self.called(name).filter_map(|function| function.since).max()
    }

    /// Whether a release has added the name itself. Calls that had a meaning before keep it.
    pub fn is_added(&self, name: &str) -> bool {
        self.called(name).map(|function| function.since).min().flatten().is_some()
    }

    /// The fixed signatures of a name.
    pub fn overloads(&self, name: &str) -> impl Iterator<Item = &Overload> + use<'_> {
        self.named(name).iter().filter_map(Function::overload)
    }

    /// The record of a call whose arguments already have the resolved types. A plan keeps only the
    /// name and those types, and they may have modifiers or come from a rule. So the record is
    /// the one with that signature, or else the name's first.
    pub fn find(&self, name: &str, types: &[PgType]) -> Option<&Function> {
        let is = |(wanted, ty): (&PgType, &PgType)| {
            *wanted == ty.without_modifier() || *wanted == PgType::Text && ty.is_string()
        };
        let fits = |overload: &Overload| {
            overload.args.len() == types.len() && overload.args.iter().zip(types).all(is)
                || crate::range_model::is_model_for(&overload.args, types)
        };
        let all = self.named(name);
        all.iter().find(|function| function.overload().is_some_and(fits)).or(all.first())
    }

    /// The names of the functions that plans call.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        let called = self.0.iter().filter(|(_, all)| all.iter().any(Function::is_called));
        called.map(|(name, _)| *name)
    }

    /// The registry's own copy of a name, if plans call such a function.
    pub fn known(&self, name: &str) -> Option<&'static str> {
        self.named(name).iter().find(|function| function.is_called()).map(|function| function.name)
    }

    /// Whether a plan must evaluate each call of this name.
    pub fn is_evaluated_each_time(&self, name: &str) -> bool {
        self.named(name).iter().any(Function::is_evaluated_each_time)
    }
}

/// The functions that Quorate has.
pub static REGISTRY: LazyLock<Registry> = LazyLock::new(|| {
    let mut all = Registry::default();
    for define in crate::DEFINITIONS {
        define(&mut all);
    }
    all
});
