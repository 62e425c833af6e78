//! Functions, procedures and [`aggregates`]. This file has their definitions, [`lookup`] finds them
//! by the names and types that a statement writes, and [`syntax`] reads those.

pub mod aggregates;
pub mod built_in;
mod callees;
pub mod lookup;
pub mod syntax;

use std::borrow::Cow;

use quorate_syntax::capitals::with_quotes;
use quorate_syntax::tokens::{split, text_of, tokenize};
use quorate_types::PgType;
use quorate_types::names::QualifiedName;
use quorate_types::pseudo::Pseudo;
use serde::{Deserialize, Serialize};

use crate::ids::ObjectId;

/// Whether a routine is called in an expression or by `CALL`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RoutineKind {
    /// `FUNCTION`
    Function,
    /// `PROCEDURE`
    Procedure,
    /// `AGGREGATE`
    Aggregate,
}

impl RoutineKind {
    /// The kind's name in messages.
    pub fn word(self) -> &'static str {
        match self {
            Self::Function => "function",
            Self::Procedure => "procedure",
            Self::Aggregate => "aggregate",
        }
    }

    /// Whether the word of this kind also stands for another kind where privileges are granted.
    pub fn includes(self, other: Self) -> bool {
        self == other || (self, other) == (Self::Function, Self::Aggregate)
    }
}

/// The type of an argument or a result. It has no modifier.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RoutineType {
    /// A built-in type.
    BuiltIn(PgType),
    /// A pseudo-type.
    Pseudo(Pseudo),
    /// A user's type, or the type of a relation's rows. The catalog has its current definition.
    Defined {
        /// The type or the relation.
        id: ObjectId,
        /// Whether the values are arrays of it.
        is_array: bool,
    },
}

/// The direction in which an argument is passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Mode {
    /// `IN`
    In,
    /// `OUT`
    Out,
    /// `INOUT`
    InOut,
    /// `VARIADIC`
    Variadic,
    /// A column of `RETURNS TABLE`.
    Table,
}

impl Mode {
    /// Whether the caller gives the value.
    pub fn is_input(self) -> bool {
        matches!(self, Self::In | Self::InOut | Self::Variadic)
    }

    /// Whether the value is part of the result.
    pub fn is_output(self) -> bool {
        matches!(self, Self::Out | Self::InOut | Self::Table)
    }
}

/// An argument. `T` is its type, as it is stored or as a statement writes it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Argument<T = RoutineType> {
    /// The name, if it has one.
    pub name: Option<String>,
    /// The mode.
    pub mode: Mode,
    /// The type.
    pub ty: T,
    /// The default, as resolved SQL.
    pub default: Option<String>,
}

/// The language of a body.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Language {
    /// A list of SQL statements.
    Sql,
    /// PL/pgSQL.
    PlPgSql,
}

impl Language {
    /// `pg_language.lanname`
    pub fn name(self) -> &'static str {
        match self {
            Self::Sql => "sql",
            Self::PlPgSql => "plpgsql",
        }
    }
}

/// How a body in SQL was written, which decides when its names are looked up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum BodyForm {
    /// `AS '…'`. Each call looks the names up along its search path.
    Text,
    /// `RETURN`. The body is stored as a resolved `SELECT`.
    Return,
    /// `BEGIN ATOMIC`. The statements are stored resolved.
    #[serde(alias = "Converted")]
    Atomic,
}

/// What the author of a function promises about its results.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize,
)]
pub enum Volatility {
    /// Equal arguments always give the same result.
    Immutable,
    /// Equal arguments give the same result within a statement.
    Stable,
    /// Each call may give another result, or write.
    #[default]
    Volatile,
}

/// `PARALLEL`. It is kept for the catalog; a call always runs in its session's gateway.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the variants are the words of the clause")]
pub enum Parallel {
    #[default]
    Unsafe,
    Restricted,
    Safe,
}

/// What `ALTER FUNCTION` can change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Properties {
    /// The volatility.
    pub volatility: Volatility,
    /// `STRICT`: a NULL argument gives NULL without a call.
    pub is_strict: bool,
    /// `SECURITY DEFINER`
    pub is_security_definer: bool,
    /// `LEAKPROOF`
    pub is_leakproof: bool,
    /// `PARALLEL`
    pub parallel: Parallel,
    /// The digits of `COST`.
    pub cost: Option<String>,
    /// The digits of `ROWS`.
    pub rows: Option<String>,
    /// The settings that apply during a call.
    pub settings: Vec<(String, String)>,
}

/// A function or a procedure.
///
/// # Invariants
///
/// * Routines of one name differ in their `overload`, and in the types of their inputs.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RoutineDef {
    /// The id, from which `pg_proc.oid` is derived.
    pub id: ObjectId,
    /// The qualified name.
    pub name: QualifiedName,
    /// The number by which a stored text tells the routine from others of its name. Unlike the
    /// id, it stays the same in a restored copy.
    pub overload: u32,
    /// The kind.
    pub kind: RoutineKind,
    /// The arguments of all modes.
    pub arguments: Vec<Argument>,
    /// The type of the result: `record` for several outputs, `void` for none.
    pub result: RoutineType,
    /// `SETOF` or `TABLE`
    pub returns_set: bool,
    /// The language of the body.
    pub language: Language,
    /// The body.
    pub body: String,
    /// `None` for an aggregate, and for a body that has not been lifted yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub form: Option<BodyForm>,
    /// The body as it was written, if the migration could not choose a search path for it. Without
    /// one of its own, the routine then runs only along its schema and `public`.
    #[serde(default, alias = "resolved", skip_serializing_if = "Option::is_none")]
    pub written: Option<String>,
    /// The other clauses.
    pub properties: Properties,
    /// `COMMENT ON FUNCTION`
    pub comment: Option<String>,
    /// Set for an aggregate, which has no body.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aggregate: Option<Box<aggregates::AggregateDef>>,
}

impl RoutineDef {
    /// The arguments that a caller gives.
    pub fn inputs(&self) -> impl Iterator<Item = &Argument> + Clone {
        self.arguments.iter().filter(|argument| argument.mode.is_input())
    }

    /// The arguments that form the result.
    pub fn outputs(&self) -> impl Iterator<Item = &Argument> + Clone {
        self.arguments.iter().filter(|argument| argument.mode.is_output())
    }

    /// The types that identify the routine among those of its name.
    pub fn input_types(&self) -> Vec<RoutineType> {
        self.inputs().map(|argument| argument.ty).collect()
    }

    /// The users' functions that an aggregate is made of.
    pub fn support_functions(&self) -> impl Iterator<Item = ObjectId> {
        let all = self
            .aggregate
            .iter()
            .flat_map(|aggregate| aggregate.finish.iter().chain([&aggregate.step]));
        all.filter_map(|function| match function {
            aggregates::SupportFunction::Routine(id) => Some(*id),
            aggregates::SupportFunction::BuiltIn(_) => None,
        })
    }

    /// The defaults of the arguments.
    pub fn defaults(&self) -> impl Iterator<Item = &str> {
        self.arguments.iter().filter_map(|argument| argument.default.as_deref())
    }

    /// The statements of a body in SQL.
    pub fn statements(&self) -> Vec<&str> {
        statements_of(&self.body)
    }

    /// Whether the body was written after `RETURN` or `BEGIN ATOMIC`.
    pub fn has_standard_body(&self) -> bool {
        matches!(self.form, Some(BodyForm::Return | BodyForm::Atomic))
    }

    /// Whether the upgrade has yet to decide the form of the body.
    pub fn lacks_form(&self) -> bool {
        self.form.is_none() && self.aggregate.is_none()
    }

    /// The body for the parser. A standard one has its quotes already.
    pub fn spelled_body(&self) -> Cow<'_, str> {
        if self.has_standard_body() { Cow::Borrowed(&self.body) } else { with_quotes(&self.body) }
    }

    /// Whether the routine is a trigger function.
    pub fn is_trigger(&self) -> bool {
        self.result == RoutineType::Pseudo(Pseudo::Trigger)
    }

    /// Whether the routine is the function of event triggers.
    pub fn is_event_trigger(&self) -> bool {
        self.result == RoutineType::Pseudo(Pseudo::EventTrigger)
    }
}

/// The id of a routine that is not in the catalog.
const ANONYMOUS: ObjectId = ObjectId(u64::MAX - 1);

impl RoutineDef {
    /// The procedure that a `DO` block stands for.
    pub fn anonymous(body: &str) -> Self {
        Self {
            id: ANONYMOUS,
            name: QualifiedName::public("inline_code_block"),
            overload: 0,
            kind: RoutineKind::Procedure,
            arguments: Vec::new(),
            result: RoutineType::BuiltIn(PgType::Void),
            returns_set: false,
            language: Language::PlPgSql,
            body: body.to_owned(),
            form: None,
            written: None,
            properties: Properties::default(),
            comment: None,
            aggregate: None,
        }
    }

    /// Whether the routine is a `DO` block.
    pub fn is_anonymous(&self) -> bool {
        self.id == ANONYMOUS
    }
}

/// The statements of a body in SQL.
pub(crate) fn statements_of(body: &str) -> Vec<&str> {
    let statements = split(tokenize(body).unwrap_or_default());
    statements.iter().map(|tokens| text_of(body, tokens)).collect()
}
