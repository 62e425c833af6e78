//! What a condition says about one expression of a table's columns.

use quorate_bind::tree::{Cols, CompareOp, Expr, Kind};
use quorate_functions::terms::{Relation, Scheme};
use quorate_functions::text::collations::LOWER;
use quorate_functions::text::prefixes::Syntax;
use quorate_types::array::element_of;
use quorate_types::collation::CaseRules;
use quorate_types::keyenc::Datum;

use super::pushdown::reads_any;
use crate::spans::is_enclosed;

/// A condition in terms of values that are known before the table is read.
#[derive(Debug, Clone, Copy)]
pub(super) enum Restriction<'e> {
    /// One of these values.
    Values(&'e [Expr]),
    /// An element of this array.
    Elements(&'e Expr),
    Null,
    NotNull,
    Truth(bool),
    /// The side (0 for the lower one), the value, and whether it is inclusive.
    Bound(usize, &'e Expr, bool),
    /// The expression matches a pattern.
    Prefix(Syntax, &'e Expr),
}

/// Whether evaluating an expression again may give another value. A subquery that reads nothing
/// from outside runs only once.
#[recursive::recursive]
pub(super) fn varies(expr: &Expr) -> bool {
    match &expr.kind {
        Kind::Subquery(subquery) if expr.args.is_empty() && subquery.outer_columns().is_empty() => {
            false
        }
        Kind::Subquery(_) | Kind::Call(_) | Kind::Variadic(_) | Kind::Routine(_) => {
            expr.is_volatile()
        }
        _ => expr.args.iter().any(varies),
    }
}

fn is_value(expr: &Expr, defined: &Cols) -> bool {
    !reads_any(expr, defined) && !varies(expr)
}

/// The expression that a condition is about, and what it says. Any condition says at least that it
/// is true itself.
pub(super) fn of<'e>(condition: &'e Expr, defined: &Cols) -> (&'e Expr, Restriction<'e>) {
    let is_value = |expr: &Expr| is_value(expr, defined);
    match (&condition.kind, condition.args.as_slice()) {
        (Kind::Compare(op), [left, right])
            if *op != CompareOp::Ne && is_value(left) != is_value(right) =>
        {
            let (op, subject, value) =
                if is_value(right) { (*op, left, right) } else { (op.flipped(), right, left) };
            let restriction = match op {
                CompareOp::Gt | CompareOp::Ge => Restriction::Bound(0, value, op == CompareOp::Ge),
                CompareOp::Lt | CompareOp::Le => Restriction::Bound(1, value, op == CompareOp::Le),
                _ => Restriction::Values(std::slice::from_ref(value)),
            };
            (subject, restriction)
        }
        (Kind::In, [subject, items @ ..]) if items.iter().all(is_value) => {
            (subject, Restriction::Values(items))
        }
        (Kind::AnyElement(CompareOp::Eq), [subject, array]) if is_value(array) => {
            (subject, Restriction::Elements(array))
        }
        (Kind::Call(function), [subject, pattern])
            if let Some(syntax) = Syntax::of(function.0.name)
                && is_value(pattern) =>
        {
            (subject, Restriction::Prefix(syntax, pattern))
        }
        (Kind::Same, [subject, value]) if let Some(Datum::Bool(truth)) = value.as_const() => {
            (subject, Restriction::Truth(*truth))
        }
        (Kind::IsNull, [subject]) => (subject, Restriction::Null),
        (Kind::Not, [test]) if test.kind == Kind::IsNull => (&test.args[0], Restriction::NotNull),
        (Kind::Not, [subject]) => (subject, Restriction::Truth(false)),
        _ => (condition, Restriction::Truth(true)),
    }
}

/// The expression under a cast that keeps the order of values, roughly.
pub(super) fn under_cast(subject: &Expr) -> Option<&Expr> {
    let inner = subject.args.first().filter(|_| matches!(subject.kind, Kind::Cast { .. }));
    inner.filter(|expr| is_enclosed(expr.ty, subject.ty))
}

impl<'e> Restriction<'e> {
    /// The restriction as bounds, each with its side and whether it is inclusive.
    pub fn bounds(self) -> Vec<(usize, &'e Expr, bool)> {
        match self {
            Self::Bound(side, value, is_inclusive) => vec![(side, value, is_inclusive)],
            Self::Values([value]) => vec![(0, value, true), (1, value, true)],
            _ => Vec::new(),
        }
    }
}

/// Whether a call gives the small letters that trigrams have, as far as a pattern's trigrams count.
fn lowers_like_trigrams(function: &str, args: &[Expr]) -> bool {
    let rules = || CaseRules::named(args.get(1)?.as_arg().text()?);
    function == "lower"
        || function == LOWER && matches!(rules(), Some(CaseRules::Ascii | CaseRules::ICU_ROOT))
}

/// A condition that an inverted index can answer: the indexed expression, its relation to a value,
/// and the value. `scheme_of` tells how an expression is indexed.
pub(super) fn relation<'e>(
    condition: &'e Expr,
    defined: &Cols,
    scheme_of: impl Fn(&Expr) -> Option<Scheme>,
) -> Option<(&'e Expr, Relation, &'e Expr)> {
    let [a, b] = condition.args.as_slice() else { return None };
    let (place, subject, value) = if is_value(b, defined) { (0, a, b) } else { (1, b, a) };
    if !is_value(value, defined) {
        return None;
    }
    let (subject, scheme) = match (scheme_of(subject), &subject.kind) {
        (Some(scheme), _) => (subject, scheme),
        // Trigrams are in lower case anyway, and `ILIKE` is bound as `LIKE` of `lower`.
        (None, Kind::Call(function)) if lowers_like_trigrams(function.0.name, &subject.args) => {
            let scheme =
                scheme_of(&subject.args[0]).filter(|scheme| *scheme == Scheme::Trigrams)?;
            (&subject.args[0], scheme)
        }
        _ => return None,
    };
    let relation = match (&condition.kind, place, scheme) {
        // An array of `ltree` has operators with a single path.
        (Kind::Call(_), _, Scheme::Elements) if element_of(value.ty).is_none() => return None,
        (Kind::Call(function), ..) => scheme.relation(function.0.name, place)?,
        (Kind::Compare(CompareOp::Eq), ..) if scheme.compares(subject.ty, value.ty) => {
            Relation::Equals
        }
        (Kind::AnyElement(CompareOp::Eq), 0, Scheme::Scalar)
            if scheme.compares(subject.ty, element_of(value.ty)?) =>
        {
            Relation::Overlaps
        }
        (Kind::AnyElement(CompareOp::Eq), 1, Scheme::Elements)
            if scheme.compares(element_of(subject.ty)?, value.ty) =>
        {
            Relation::Has
        }
        _ => return None,
    };
    Some((subject, relation, value))
}

/// Combinations of alternatives that an `AND` of several `OR`s is expanded to.
const COMBINATIONS_MAX: usize = 16;

/// A condition as alternatives, each of which is a list of conditions that must all hold.
#[recursive::recursive]
pub(super) fn alternatives(condition: &Expr) -> Vec<Vec<&Expr>> {
    match condition.kind {
        Kind::Or => condition.args.iter().flat_map(alternatives).collect(),
        Kind::And => condition.args.iter().fold(vec![Vec::new()], |all, arg| {
            let mut more = alternatives(arg);
            if all.len() * more.len() > COMBINATIONS_MAX {
                more = vec![vec![arg]];
            }
            all.iter()
                .flat_map(|start| more.iter().map(move |other| [&start[..], other].concat()))
                .collect()
        }),
        _ => vec![vec![condition]],
    }
}
