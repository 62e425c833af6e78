//! The types with which each function can be called.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::sync::LazyLock;

use quorate_functions::call::{Arg, Resolved};
use quorate_functions::names::{ROWS_OF, operator_symbol};
use quorate_functions::registry::{Code, Function, Signature, Volatility};
use quorate_functions::{REGISTRY, aggregates, cast, resolve};
use quorate_types::collation::{Collated, Collation};
use quorate_types::enums::EnumDef;
use quorate_types::names::QualifiedName;
use quorate_types::simple::RECORDS;
use quorate_types::{EnumType, PgType, RowType};

const NAMED_TYPES: &str = "text int4 bool jsonb text[] int4[] json int2 int8 float4 float8 numeric \
    numeric(12,2) varchar bpchar character(5) name \"char\" bytea date time timestamp timestamptz \
    interval uuid oid regtype int8[] float4[] float8[] numeric[] bool[] jsonb[] timestamptz[] \
    interval[] oidvector";

/// Only the planner calls these, with arguments that it has checked or written itself.
const OF_THE_PLANNER: &str = "pg_raw pg_row_hash pg_row_is";

/// So many of the first types are common ones.
const COMMON_TYPES: usize = 7;

/// One way to call a function.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Form {
    /// The function's name in the registry.
    pub name: &'static str,
    /// The types of the arguments.
    pub args: Vec<PgType>,
    /// The type of the result.
    pub ret: PgType,
}

impl Form {
    /// The record of the registry that computes the call.
    pub fn function(&self) -> &'static Function {
        REGISTRY.find(self.name, &self.args).expect("a form has a record")
    }

    /// Whether only the executor can compute the call.
    pub fn needs_session(&self) -> bool {
        matches!(self.function().code, Code::Session)
    }

    /// Whether each call may have another result.
    pub fn is_volatile(&self) -> bool {
        self.function().volatility == Volatility::Volatile
    }

    /// Whether a rule chooses the function's types, so that it has many forms.
    pub fn follows_a_rule(&self) -> bool {
        !matches!(self.function().signature, Signature::Fixed(_))
    }

    /// The call as SQL; `None` if only a construct of the grammar leads to it.
    pub fn sql(&self, args: &[String]) -> Option<String> {
        let name = self.name.trim_start_matches(ROWS_OF);
        Some(match (operator_symbol(name), args) {
            ("", _) if name.starts_with("pg_") && !resolve::postgres::knows(name) => return None,
            ("", _) => format!("\"{}\"({})", name.replace('.', "\".\""), args.join(", ")),
            (symbol, [operand]) => format!("{symbol} ({operand})"),
            (symbol, [left, right]) => format!("({left}) {symbol} ({right})"),
            _ => return None,
        })
    }
}

impl fmt::Display for Form {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let args: Vec<String> = self.args.iter().map(|ty| crate::values::name_of(*ty)).collect();
        write!(f, "{}({})", self.name, args.join(", "))
    }
}

/// The built-in types, some arrays, a collated text, a row type and an enumerated type.
pub fn types() -> &'static [PgType] {
    static TYPES: LazyLock<Vec<PgType>> = LazyLock::new(|| {
        let named = NAMED_TYPES.split_whitespace();
        let named = named.map(|name| PgType::parse_display(name).expect("a known type"));
        let german = Collation::of_icu("de-x-icu").expect("a built-in collation");
        let pair = vec![(String::from("a"), PgType::Int4), (String::from("b"), PgType::Text)];
        let labels = ["sad", "ok"].map(String::from);
        let mood = EnumDef::new((200_000, 200_001), QualifiedName::public("mood"), &labels);
        let of_users = [
            Collated::of(PgType::Text, &german).ty(),
            RowType::anonymous(pair).ty(),
            PgType::Enum(EnumType::of(mood.expect("the labels differ"))),
        ];
        let recorded = RECORDS.iter().map(|record| PgType::Simple(record.ty));
        named.chain(recorded).chain(of_users).collect()
    });
    &TYPES
}

/// Every fixed signature. Of a function whose types follow a rule, enough forms to have each type
/// in each place that takes it.
pub fn forms() -> Vec<Form> {
    let lists = type_lists();
    let mut forms = BTreeSet::new();
    let mut with_rules = BTreeSet::new();
    for function in
        REGISTRY.all().filter(|of| !OF_THE_PLANNER.split(' ').any(|name| name == of.name))
    {
        match &function.signature {
            Signature::Fixed(fixed) => {
                forms.insert(Form { name: function.name, args: fixed.args.clone(), ret: fixed.ret })
            }
            Signature::Rule(_) => with_rules.insert(function.name),
            Signature::Any(_) => false,
        };
    }
    for name in with_rules {
        forms.extend(accepted(name, &lists, |args| resolve::function(name, args).ok()));
    }
    forms.into_iter().collect()
}

/// The names of the functions and aggregates.
pub fn names() -> BTreeSet<&'static str> {
    let functions = REGISTRY.all().map(|function| function.name.trim_start_matches(ROWS_OF));
    functions.chain(aggregates::names()).collect()
}

/// Whether there is a cast between two types.
pub fn can_cast(from: PgType, to: PgType) -> bool {
    cast::allowed(from, to).is_some()
}

/// The forms of the built-in aggregates.
pub fn aggregates() -> Vec<Form> {
    let lists = type_lists();
    let of_name = |name| accepted(name, &lists, |args| aggregates::resolve(name, args).ok());
    aggregates::names().flat_map(of_name).collect()
}

/// Lists of arguments: any type alone, twice and beside a common one, and three common ones.
fn type_lists() -> Vec<Vec<PgType>> {
    let all = types();
    let common = &all[..COMMON_TYPES];
    let mut lists = vec![Vec::new()];
    lists.extend(all.iter().flat_map(|&ty| [vec![ty], vec![ty, ty]]));
    for &first in common {
        lists.extend(all.iter().flat_map(|&ty| [vec![first, ty], vec![ty, first]]));
        for &second in common {
            lists.extend(common.iter().map(|&third| vec![first, second, third]));
        }
    }
    lists
}

fn accepted(
    name: &'static str,
    lists: &[Vec<PgType>],
    resolve: impl Fn(&[Arg]) -> Option<Resolved>,
) -> Vec<Form> {
    let mut covered = BTreeSet::new();
    let mut forms = Vec::new();
    let mut untried = VecDeque::from(lists.to_vec());
    while let Some(list) = untried.pop_front() {
        let given = Vec::from_iter(list.iter().map(|&ty| Arg { ty, literal: None }));
        let Some(Resolved { args, ret }) = resolve(&given).filter(|call| call.args == list) else {
            continue;
        };
        let covered_before = covered.len();
        covered.extend(args.iter().enumerate().map(|(place, ty)| (args.len(), place, *ty)));
        if !args.is_empty() && covered.len() == covered_before {
            continue;
        }
        if args.len() == 3 {
            untried.extend(types()[..COMMON_TYPES].iter().map(|&ty| [&args[..], &[ty]].concat()));
        }
        forms.push(Form { name, args, ret });
    }
    forms
}
