//! Typed expressions.

use std::cmp::Ordering;
use std::sync::Arc;

use quorate_catalog::routines::{self, RoutineDef};
use quorate_functions::call::Arg;
use quorate_functions::registry::{self, Code, Volatility};
use quorate_functions::session::SessionValue;
use quorate_types::collation::{CollationId, Derived};
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::pseudo::Pseudo;
use quorate_types::{FormatSettings, PgType, RowType};
use serde::{Deserialize, Serialize};

use super::{Col, Cols, Rel};

/// An expression. Its [`Kind`] says what its arguments mean. One that needs neither the session
/// nor a plan can be serialized, for a node of the same release.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Expr {
    /// The operation.
    pub kind: Kind,
    /// The type of the result.
    pub ty: PgType,
    /// The operands.
    pub args: Vec<Expr>,
}

/// An expression equals itself even if it has a NaN, and `0` is another constant than `-0`.
impl PartialEq for Expr {
    #[recursive::recursive]
    fn eq(&self, other: &Self) -> bool {
        let is_same = match (self.as_const(), other.as_const()) {
            (Some(Datum::Float4(a)), Some(Datum::Float4(b))) => a.to_bits() == b.to_bits(),
            (Some(Datum::Float8(a)), Some(Datum::Float8(b))) => a.to_bits() == b.to_bits(),
            _ => self.kind == other.kind,
        };
        is_same && self.ty == other.ty && self.args == other.args
    }
}

/// The operation of an expression.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Kind {
    /// A constant. One of type `unknown` is a literal that its context has not typed yet.
    Const(#[serde(with = "super::serialized")] Datum<'static>),
    /// A column.
    Column(Col),
    /// `$n`, counted from 0.
    #[serde(skip)]
    Param(usize),
    /// A value that is fixed for the statement.
    #[serde(skip)]
    Session(SessionValue),
    /// A call of a scalar function or operator.
    Call(Function),
    /// A call whose last argument is an array of further arguments.
    Variadic(Function),
    /// A call of a user's routine with its inputs. One that returns a set is the only argument of
    /// a [`SetCall`](super::SetCall) without a function.
    #[serde(skip)]
    Routine(Arc<RoutineCall>),
    /// A conversion of the argument to the expression's type.
    Cast {
        /// An explicit cast truncates where an assignment fails.
        is_explicit: bool,
    },
    /// The argument, with a collation that does not follow from it.
    Collate(Derived),
    /// A comparison of two arguments whose types have a comparator.
    Compare(CompareOp),
    /// `IS NOT DISTINCT FROM`, with arguments as for a comparison.
    Same,
    /// Whether the first argument equals one of the others.
    In,
    /// Whether the comparison holds for the first argument and some element of the second.
    AnyElement(CompareOp),
    /// Whether the second argument is true for some element of the first, which it reads as the
    /// operand of [`Scope::Element`].
    SomeElement,
    /// `AND` of any number of arguments.
    And,
    /// `OR` of any number of arguments.
    Or,
    /// `NOT`
    Not,
    /// `IS NULL`, which does not look into composite values.
    IsNull,
    /// Pairs of a condition and a result, then the result of `ELSE`.
    Case,
    /// The first argument that is not NULL.
    Coalesce,
    /// A composite value of the arguments.
    Row,
    /// A field of a composite value.
    Field(usize),
    /// Evaluates all arguments but the last once, and then the last, which reads them as operands.
    Let(Scope),
    /// An argument of the nearest enclosing `Let` of this scope.
    Operand(Scope, usize),
    /// The argument, evaluated with these settings instead of the session's.
    Settings(Box<FormatSettings>),
    /// A subquery.
    #[serde(skip)]
    Subquery(Box<Subquery>),
    /// The place of a literal in its text. It is the argument of a constant that has no type yet,
    /// and only while a definition is resolved.
    #[serde(skip)]
    Written(Offset),
    /// A subquery after planning: its place among the plans, and the outer columns that it reads.
    #[serde(skip)]
    Planned(usize, Vec<Col>),
}

/// A byte offset that does not count when expressions are compared.
#[derive(Debug, Clone, Copy)]
pub struct Offset(pub u64);

impl PartialEq for Offset {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// The author of the body of a [`Kind::Let`]. Scopes keep operands from capturing each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    /// The binder, for a construct that reads an operand twice.
    Construct,
    /// The author of a domain, who calls the operand `VALUE`.
    Domain,
    /// The binder, for an operator that is applied to each element of an array.
    Element,
}

/// A record of the function registry.
#[derive(Clone, Copy)]
pub struct Function(pub &'static registry::Function);

impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.0, other.0)
    }
}

impl std::fmt::Debug for Function {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.0.name)
    }
}

/// A routine with the types that a call gives it.
#[derive(Debug, Clone, PartialEq)]
pub struct RoutineCall {
    /// The definition.
    pub def: Arc<RoutineDef>,
    /// The types of its arguments of all modes.
    pub types: Arc<[PgType]>,
    /// The type of the result, or of each of its rows.
    pub result: PgType,
    /// The collation of the arguments, which the texts in the body have.
    pub collation: CollationId,
    /// For a trigger's function: the relations of `REFERENCING`.
    pub transition_tables: Vec<super::TransitionTable>,
    /// The statement calls `set_config` before, so the call must stay in its place.
    pub follows_setting: bool,
}

impl RoutineCall {
    /// A call with these types of arguments. Several outputs form a row; `declared` is the type of
    /// any other result.
    ///
    /// # Errors
    /// `54001` if that row is nested too deeply.
    pub fn new(def: Arc<RoutineDef>, types: Arc<[PgType]>, declared: PgType) -> SqlResult<Self> {
        let outputs = def
            .arguments
            .iter()
            .zip(types.iter())
            .filter(|(argument, _)| argument.mode.is_output());
        let fields: Vec<_> = (1..)
            .zip(outputs)
            .map(|(number, (argument, ty))| {
                (
                    argument.name.clone().unwrap_or_else(|| format!("column{number}")),
                    ty.uncollated(),
                )
            })
            .collect();
        let is_row =
            def.result == routines::RoutineType::Pseudo(Pseudo::Record) && !fields.is_empty();
        RowType::check(&fields)?;
        Ok(Self {
            result: if is_row { RowType::anonymous(fields).ty() } else { declared },
            transition_tables: Vec::new(),
            collation: CollationId::Default,
            follows_setting: false,
            def,
            types,
        })
    }

    /// Whether the routine may write.
    pub fn is_volatile(&self) -> bool {
        self.def.properties.volatility == routines::Volatility::Volatile
    }
}

/// A subquery in an expression.
#[derive(Debug, Clone, PartialEq)]
pub struct Subquery {
    /// What the expression makes of the rows.
    pub kind: SubqueryKind,
    /// The rows.
    pub rel: Rel,
    /// The expression that is evaluated for each row.
    pub value: Expr,
}

/// What an expression makes of the values of a subquery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SubqueryKind {
    /// The only value, or NULL.
    Scalar,
    /// Whether there is a row.
    Exists,
    /// An array of all values.
    Array,
    /// The `OR` of all values. They read the expression's arguments as operands.
    Any,
}

/// A comparison operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum CompareOp {
    /// `=`
    Eq,
    /// `<>`
    Ne,
    /// `<`
    Lt,
    /// `<=`
    Le,
    /// `>`
    Gt,
    /// `>=`
    Ge,
}

impl CompareOp {
    /// The operator in SQL.
    pub fn symbol(self) -> &'static str {
        ["=", "<>", "<", "<=", ">", ">="][self as usize]
    }

    /// The operator that is true where this one is false.
    #[must_use]
    pub fn negated(self) -> Self {
        [Self::Ne, Self::Eq, Self::Ge, Self::Gt, Self::Le, Self::Lt][self as usize]
    }

    /// The operator for exchanged operands.
    #[must_use]
    pub fn flipped(self) -> Self {
        [Self::Eq, Self::Ne, Self::Gt, Self::Ge, Self::Lt, Self::Le][self as usize]
    }

    /// Whether the operator is true for operands in this order.
    pub fn holds(self, order: Ordering) -> bool {
        match self {
            Self::Eq => order.is_eq(),
            Self::Ne => order.is_ne(),
            Self::Lt => order.is_lt(),
            Self::Le => order.is_le(),
            Self::Gt => order.is_gt(),
            Self::Ge => order.is_ge(),
        }
    }
}

impl Default for Expr {
    fn default() -> Self {
        Self::null(PgType::Unknown)
    }
}

impl Expr {
    /// An expression of its parts.
    pub fn new(kind: Kind, ty: PgType, args: Vec<Expr>) -> Self {
        let ty = if let PgType::Wide(..) = ty { ty.plain() } else { ty };
        Self { kind, ty, args }
    }

    /// A constant.
    pub fn constant(value: impl Into<Datum<'static>>, ty: PgType) -> Self {
        Self::new(Kind::Const(value.into()), ty, Vec::new())
    }

    /// NULL of a type.
    pub fn null(ty: PgType) -> Self {
        Self::constant(Datum::Null, ty)
    }

    /// `true` or `false`.
    pub fn boolean(value: bool) -> Self {
        Self::constant(Datum::Bool(value), PgType::Bool)
    }

    /// An `integer`.
    pub fn int(value: i32) -> Self {
        Self::constant(Datum::Int(value.into()), PgType::Int4)
    }

    /// The `oid` of an object.
    pub fn oid(id: quorate_catalog::ObjectId) -> Self {
        Self::constant(Datum::Int(id.oid().into()), PgType::Oid)
    }

    /// A `text`.
    pub fn text(value: &str) -> Self {
        Self::constant(value.to_owned(), PgType::Text)
    }

    /// A column.
    pub fn column(col: Col, ty: PgType) -> Self {
        Self::new(Kind::Column(col), ty, Vec::new())
    }

    /// An expression of type `boolean`.
    pub fn test(kind: Kind, args: impl Into<Vec<Expr>>) -> Self {
        Self::new(kind, PgType::Bool, args.into())
    }

    /// `NOT` of the expression.
    #[must_use]
    pub fn negated(self) -> Self {
        Self::test(Kind::Not, [self])
    }

    /// `IS NULL` of the expression.
    #[must_use]
    pub fn is_null(self) -> Self {
        Self::test(Kind::IsNull, [self])
    }

    /// `AND` of the conditions.
    pub fn all(conditions: Vec<Expr>) -> Self {
        Self::connected(Kind::And, conditions)
    }

    /// `OR` of the conditions.
    pub fn any(conditions: Vec<Expr>) -> Self {
        Self::connected(Kind::Or, conditions)
    }

    fn connected(kind: Kind, conditions: Vec<Expr>) -> Self {
        let mut args = Vec::with_capacity(conditions.len());
        for condition in conditions {
            match condition.kind == kind {
                true if args.is_empty() => args = condition.args,
                true => args.extend(condition.args),
                false => args.push(condition),
            }
        }
        match args.len() {
            0 => Self::boolean(kind == Kind::And),
            1 => args.swap_remove(0),
            _ => Self::test(kind, args),
        }
    }

    /// The conditions that must all hold for this one to hold.
    pub fn conjuncts(self) -> Vec<Expr> {
        match self.kind {
            Kind::And => self.args,
            Kind::Const(Datum::Bool(true)) => Vec::new(),
            _ => vec![self],
        }
    }

    /// The column that the expression is.
    pub fn as_column(&self) -> Option<Col> {
        if let Kind::Column(col) = self.kind { Some(col) } else { None }
    }

    /// The constant that the expression is.
    pub fn as_const(&self) -> Option<&Datum<'static>> {
        if let Kind::Const(value) = &self.kind { Some(value) } else { None }
    }

    /// The expression as overload resolution sees it.
    pub fn as_arg(&self) -> Arg {
        Arg { ty: self.ty.plain(), literal: self.as_const().cloned() }
    }

    /// Whether reading the expression again costs nothing and gives the same value.
    pub fn is_plain(&self) -> bool {
        matches!(self.kind, Kind::Const(_) | Kind::Column(_) | Kind::Param(_) | Kind::Session(_))
    }

    /// Whether a test holds for the expression or a part of it, outside subqueries.
    #[recursive::recursive]
    pub fn contains(&self, test: &dyn Fn(&Expr) -> bool) -> bool {
        test(self) || self.args.iter().any(|arg| arg.contains(test))
    }

    /// Whether the expression has a subquery.
    pub fn has_subquery(&self) -> bool {
        self.contains(&|part| matches!(part.kind, Kind::Subquery(_) | Kind::Planned(..)))
    }

    /// Whether the expression is a call of the built-in function with a name.
    pub fn calls(&self, name: &str) -> bool {
        matches!(&self.kind, Kind::Call(function) if function.0.name == name)
    }

    /// Whether each evaluation may give another value, or has an effect.
    pub fn is_volatile(&self) -> bool {
        self.contains(&|part| match &part.kind {
            Kind::Call(function) | Kind::Variadic(function) => {
                function.0.volatility == Volatility::Volatile
            }
            Kind::Routine(call) => call.is_volatile() || call.follows_setting,
            Kind::Subquery(subquery) => subquery.value.is_volatile() || subquery.rel.is_volatile(),
            _ => false,
        })
    }

    /// Whether the expression calls a function that needs the session.
    pub fn needs_session(&self) -> bool {
        self.contains(&|part| match &part.kind {
            Kind::Call(function) => matches!(function.0.code, Code::Session),
            kind => matches!(kind, Kind::Routine(_)),
        })
    }

    /// The highest volatility of the expression's parts, outside subqueries.
    #[recursive::recursive]
    pub fn volatility(&self) -> routines::Volatility {
        use routines::Volatility::{Immutable, Stable, Volatile};
        let of_top = match &self.kind {
            Kind::Routine(call) => call.def.properties.volatility,
            Kind::Call(function) | Kind::Variadic(function) => match function.0.volatility {
                Volatility::Volatile => Volatile,
                _ if matches!(function.0.code, Code::Session) => Stable,
                _ => Immutable,
            },
            Kind::Session(_) => Stable,
            _ => Immutable,
        };
        self.args.iter().map(Self::volatility).fold(of_top, Ord::max)
    }

    /// The routine that the expression calls, if that returns a set.
    pub fn as_set_routine(&self) -> Option<&Arc<RoutineCall>> {
        match &self.kind {
            Kind::Routine(call) if call.def.returns_set => Some(call),
            _ => None,
        }
    }

    /// Adds the columns that the expression reads from outside itself.
    #[recursive::recursive]
    pub fn add_columns(&self, to: &mut Cols) {
        match &self.kind {
            Kind::Column(col) => drop(to.insert(*col)),
            Kind::Planned(_, outer) => to.extend(outer),
            Kind::Subquery(subquery) => to.extend(subquery.outer_columns()),
            _ => {}
        }
        self.args.iter().for_each(|arg| arg.add_columns(to));
    }

    /// The columns that the expression reads from outside itself.
    pub fn columns(&self) -> Cols {
        let mut all = Cols::new();
        self.add_columns(&mut all);
        all
    }

    /// Replaces the largest parts for which `new` has a replacement, also within subqueries.
    #[recursive::recursive]
    pub fn replace(&mut self, new: &mut dyn FnMut(&Expr) -> Option<Expr>) {
        if let Some(replacement) = new(self) {
            *self = replacement;
            return;
        }
        if let Kind::Subquery(subquery) = &mut self.kind {
            subquery.value.replace(new);
            subquery.rel.replace(new);
        }
        self.args.iter_mut().for_each(|arg| arg.replace(new));
    }
}

impl Subquery {
    /// The columns of enclosing queries that the subquery reads.
    pub fn outer_columns(&self) -> Cols {
        let mut used = self.value.columns();
        self.rel.add_used(&mut used);
        &used - &self.rel.defined()
    }
}
