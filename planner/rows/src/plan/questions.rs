//! What planning asks about the values of parameters and of the session.
//!
//! # Invariants
//!
//! * A plan depends on such values only through the answers recorded here.
//! * An answer on which the result depends is recorded exactly. Estimates are recorded by their
//!   order of magnitude, and only up to a number of them.

use std::cell::RefCell;
use std::sync::Arc;

use quorate_bind::implication::is_implied;
use quorate_bind::tree::{Col, Cols, CompareOp, Expr, Kind};
use quorate_catalog::ColumnId;
use quorate_catalog::kv::Span;
use quorate_functions::arrays::elements;
use quorate_functions::session::SessionValue;
use quorate_functions::terms::{Relation, Scheme};
use quorate_functions::text::prefixes::Syntax;
use quorate_types::PgType;
use quorate_types::array::element_of;
use quorate_types::keyenc::{self, Datum};
use quorate_types::order::{Comparator, append_key};

use super::pushdown::{reads_any, rejects_nulls};
use crate::Formula;
use crate::spans::{self, Edge};
use crate::statistics::{ColumnStatistics, TableStatistics};

/// Estimates that are recorded for one plan.
const ESTIMATES_MAX: usize = 24;
/// Numbers of rows up to this one all give the same plans.
const ROWS_FEW: f64 = 16.0;
/// The rows from which on a table is worth computing a function for the values of a histogram.
const TRIED_ROWS_MIN: f64 = 10_000.0;

/// The values of one execution, as far as they are known.
#[derive(Clone, Copy, Default)]
pub struct Values<'a> {
    /// The parameters.
    pub params: &'a [Datum<'static>],
    /// The session's values.
    pub session: Option<&'a dyn Fn(SessionValue) -> Datum<'static>>,
}

/// Whether an expression has one value for a whole execution, which can be computed beforehand.
pub(super) fn is_fixed(expr: &Expr) -> bool {
    let reads = |part: &Expr| matches!(part.kind, Kind::Column(_) | Kind::Operand(..));
    !expr.contains(&reads) && !expr.has_subquery() && !expr.is_volatile() && !expr.needs_session()
}

/// Whether an expression reads a value that changes between executions.
pub(super) fn is_variable(expr: &Expr) -> bool {
    expr.contains(&|part| matches!(part.kind, Kind::Param(_) | Kind::Session(_)))
}

impl Values<'_> {
    fn plain(&self, expr: &Expr) -> Option<Datum<'static>> {
        match &expr.kind {
            Kind::Const(value) => Some(value.clone()),
            Kind::Param(place) => self.params.get(*place).cloned(),
            Kind::Session(which) => self.session.map(|session| session(*which)),
            _ => None,
        }
    }

    /// The value of an expression; `None` if it is unknown or an error.
    fn of(&self, expr: &Expr) -> Option<Datum<'static>> {
        if expr.is_plain() || !is_fixed(expr) {
            return self.plain(expr);
        }
        let mut folded = expr.clone();
        folded.replace(&mut |part| Some(Expr::constant(self.plain(part)?, part.ty)));
        let mut formula = Formula::new(Some(&folded).filter(|expr| !is_variable(expr))?, 0).ok()?;
        formula.value().ok().cloned()
    }

    /// A condition with constants for the values that are known, and its columns on the left.
    fn applied(&self, condition: &Expr) -> Expr {
        let mut folded = condition.clone();
        folded.replace(&mut |part| Some(Expr::constant(self.of(part)?, part.ty)));
        columns_first(&mut folded);
        folded
    }
}

#[recursive::recursive]
fn columns_first(expr: &mut Expr) {
    if let Kind::Compare(op) = &mut expr.kind
        && expr.args[0].as_const().is_some()
    {
        *op = op.flipped();
        expr.args.reverse();
    }
    expr.args.iter_mut().for_each(columns_first);
}

/// A condition on a column with statistics.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Test {
    Values(Vec<Expr>),
    Elements(Expr),
    /// Each bound with its side and whether it is inclusive.
    Range(Vec<(usize, Expr, bool)>),
    Prefix(Syntax, Expr),
    Terms(Scheme, Relation, Expr),
}

/// The statistics of a column.
#[derive(Debug, Clone)]
pub(super) struct Sampled {
    pub table: Arc<TableStatistics>,
    pub id: ColumnId,
    pub ty: PgType,
}

impl PartialEq for Sampled {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.table, &other.table) && self.id == other.id
    }
}

impl Sampled {
    pub fn column(&self) -> &ColumnStatistics {
        &self.table.columns[&self.id]
    }

    fn equal(&self, value: &Datum<'_>, ty: PgType) -> Option<f64> {
        let mut key = Vec::new();
        Comparator::of(self.ty, ty)?;
        let exists = spans::append_exact(value, ty, self.ty, &mut key).ok()?;
        Some(if exists { self.column().equal(&key) } else { 0.0 })
    }

    fn share(&self, test: &Test, values: &Values<'_>) -> Option<f64> {
        let within = |span: Span| match span.is_empty() {
            true => 0.0,
            false => self.column().between(&span.start, &span.end),
        };
        match test {
            Test::Values(all) => {
                all.iter().map(|expr| self.equal(&values.of(expr)?, expr.ty)).sum()
            }
            Test::Elements(array) => {
                let (array, ty) =
                    (values.of(array).filter(|value| !value.is_null())?, element_of(array.ty)?);
                elements(&array, ty).ok()?.iter().map(|value| self.equal(value, ty)).sum()
            }
            Test::Range(bounds) => {
                let mut span = Span::new(Vec::new(), vec![keyenc::NULL]);
                let mut arena = crate::Arena::default();
                for (side, bound, is_inclusive) in bounds {
                    let value = &values.of(bound)?;
                    let ty = bound.ty;
                    let edge =
                        Edge { value, ty, is_lower: *side == 0, is_inclusive: *is_inclusive };
                    spans::narrow(&mut span, (&[], self.ty), &edge, &mut arena).ok()?;
                }
                Some(within(span))
            }
            Test::Prefix(syntax, pattern) => {
                let start = syntax.prefix(values.of(pattern)?.bytes().ok()?);
                let span = spans::starting_with(&[], &start).ok()?;
                let least = self.column().starting(&span.start, &span.end);
                Some(within(span).max(least))
            }
            Test::Terms(scheme, relation, value) => {
                let query = scheme.query(*relation, &values.of(value)?, value.ty).ok()?;
                Some(self.column().terms.as_ref()?.share(&query))
            }
        }
    }
}

#[derive(Debug, Clone, PartialEq)]
enum Question {
    /// The value of a condition: 0 for false, 1 for true, 2 for NULL.
    Truth(Expr),
    /// Whether an expression has the value of a constant.
    Is(Expr, Expr),
    /// Whether a condition follows from others.
    Implied(Expr, Vec<Expr>),
    /// The value of a number, or the length of an array.
    Count(Expr),
    /// The share of rows that pass a test.
    Share(Sampled, Test),
}

impl Question {
    fn is_estimate(&self) -> bool {
        matches!(self, Self::Count(_) | Self::Share(..))
    }

    fn answer(&self, values: &Values<'_>) -> Option<f64> {
        match self {
            Self::Truth(condition) => Some(match values.of(condition)? {
                Datum::Bool(truth) => truth.into(),
                _ => 2.0,
            }),
            Self::Is(expr, wanted) => {
                Some((Expr::constant(values.of(expr)?, wanted.ty) == *wanted).into())
            }
            Self::Implied(wanted, given) => {
                let given: Vec<Expr> = given.iter().map(|expr| values.applied(expr)).collect();
                Some(follows(&values.applied(wanted), &given).into())
            }
            Self::Count(expr) => match (values.of(expr)?, element_of(expr.ty)) {
                (Datum::Int(count), _) => Some(count as f64),
                (array @ Datum::Bytes(_), Some(ty)) => {
                    Some(elements(&array, ty).ok()?.len() as f64)
                }
                _ => None,
            },
            Self::Share(column, test) => column.share(test, values).map(|share| share.min(1.0)),
        }
    }

    /// Answers of one class give the same plan.
    fn class(&self, answer: Option<f64>) -> Option<i32> {
        let magnitude = |rows: f64| (rows.max(ROWS_FEW) / ROWS_FEW).log(4.0).ceil() as i32;
        answer.map(|figure| match self {
            Self::Count(_) => magnitude(figure),
            Self::Share(column, _) => magnitude(figure * column.table.rows),
            _ => figure as i32,
        })
    }
}

/// Whether `wanted` is true for every row for which all of `given` are.
#[recursive::recursive]
fn follows(wanted: &Expr, given: &[Expr]) -> bool {
    match (&wanted.kind, wanted.args.as_slice()) {
        _ if is_implied(wanted, given) || given.iter().any(|expr| holds_for_each(expr, wanted)) => {
            true
        }
        (Kind::And, parts) => parts.iter().all(|expr| follows(expr, given)),
        (Kind::Or, parts) => parts.iter().any(|expr| follows(expr, given)),
        (Kind::Not, [test]) if test.kind == Kind::IsNull => test.args[0]
            .as_column()
            .is_some_and(|col| given.iter().any(|expr| rejects_nulls(expr, &Cols::from([col])))),
        _ => false,
    }
}

/// Whether a condition leaves an expression only some values, and `wanted` holds for each of them.
fn holds_for_each(given: &Expr, wanted: &Expr) -> bool {
    let constant = |expr: &Expr| Some((expr.as_const()?.clone(), expr.ty));
    let truth = |value| Some(vec![(Datum::Bool(value), PgType::Bool)]);
    let (subject, all): (_, Option<Vec<_>>) = match (&given.kind, given.args.as_slice()) {
        (Kind::Compare(CompareOp::Eq) | Kind::In | Kind::Same, [subject, items @ ..]) => {
            (subject, items.iter().map(constant).collect())
        }
        (Kind::AnyElement(CompareOp::Eq), [subject, array]) => {
            let items = |(array, ty): (&Datum<'static>, PgType)| {
                let all = elements(Some(array).filter(|value| !value.is_null())?, ty).ok()?;
                Some(all.into_iter().map(|value| (value, ty)).collect())
            };
            (subject, array.as_const().zip(element_of(array.ty)).and_then(items))
        }
        (Kind::IsNull, [subject]) => (subject, Some(vec![(Datum::Null, subject.ty)])),
        (Kind::Not, [subject]) => (subject, truth(false)),
        _ => (given, truth(true)),
    };
    // Equal values of other types can be told apart, as 1.5 and 1.50 can.
    let is_exact = |ty| {
        Comparator::of(subject.ty, ty) == Some(Comparator::Plain) && !keyenc::is_lossy(subject.ty)
    };
    let holds = |(value, ty): (Datum<'static>, PgType)| {
        let mut tested = wanted.clone();
        tested
            .replace(&mut |part| (part == subject).then(|| Expr::constant(value.clone(), part.ty)));
        is_exact(ty) && Values::default().of(&tested) == Some(Datum::Bool(true))
    };
    !subject.is_volatile() && all.is_some_and(|all| all.into_iter().all(holds))
}

/// The answers that a plan relies on.
#[derive(Debug, Default)]
pub(super) struct Answers(Vec<(Question, Option<i32>)>);

impl Answers {
    /// Whether the plan is the same for all values.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether other values give the same answers.
    pub fn fit(&self, values: &Values<'_>, heeds_estimates: bool) -> bool {
        let mut heeded = self.0.iter().filter(|(asked, _)| heeds_estimates || !asked.is_estimate());
        heeded.all(|(question, class)| question.class(question.answer(values)) == *class)
    }
}

/// Answers questions and records them.
pub(super) struct Asker<'a> {
    values: Values<'a>,
    answers: RefCell<Answers>,
}

impl<'a> Asker<'a> {
    pub fn new(values: Values<'a>) -> Self {
        Self { values, answers: RefCell::default() }
    }

    pub fn take_answers(&self) -> Answers {
        self.answers.take()
    }

    fn ask(&self, question: Question, is_variable: bool) -> Option<f64> {
        let answer = question.answer(&self.values);
        let mut all = self.answers.borrow_mut();
        if is_variable
            && (!question.is_estimate() || all.0.len() < ESTIMATES_MAX)
            && all.0.iter().all(|(known, _)| *known != question)
        {
            let class = question.class(answer);
            all.0.push((question, class));
        }
        answer
    }

    /// The value of a condition that reads no column, as a constant.
    pub fn truth(&self, condition: &Expr) -> Option<Expr> {
        let answer = self.ask(Question::Truth(condition.clone()), true)?;
        Some(if answer > 1.0 { Expr::null(PgType::Bool) } else { Expr::boolean(answer > 0.0) })
    }

    /// The value of a number, or the length of an array.
    pub fn count(&self, expr: &Expr) -> Option<f64> {
        is_fixed(expr).then(|| self.ask(Question::Count(expr.clone()), is_variable(expr)))?
    }

    /// The share of rows that pass a test.
    pub fn share(&self, column: &Sampled, test: Test) -> Option<f64> {
        let exprs: Vec<&Expr> = match &test {
            Test::Values(all) => all.iter().collect(),
            Test::Range(bounds) => bounds.iter().map(|(_, expr, _)| expr).collect(),
            Test::Elements(value) | Test::Prefix(_, value) | Test::Terms(.., value) => vec![value],
        };
        let matters = column.table.rows > ROWS_FEW && exprs.iter().copied().any(is_variable);
        exprs.into_iter().all(is_fixed).then_some(())?;
        self.ask(Question::Share(column.clone(), test), matters)
    }

    /// The share of pairs of rows for which a function of their column has the same value, by the
    /// bounds of its histogram. This estimate is not recorded.
    pub fn repeats(&self, column: &Sampled, function: &Expr) -> Option<f64> {
        (column.table.rows >= TRIED_ROWS_MIN).then_some(())?;
        let with_column = |value: &dyn Fn(PgType) -> Expr| {
            let mut applied = function.clone();
            applied.replace(&mut |part| match part.kind {
                Kind::Column(_) => Some(value(part.ty)),
                _ => Some(Expr::constant(self.values.plain(part)?, part.ty)),
            });
            applied
        };
        let is_known = |expr: Expr| is_fixed(&expr) && !is_variable(&expr);
        is_known(with_column(&Expr::null)).then_some(())?;
        let mut formula = Formula::new(&with_column(&|ty| Expr::column(Col(0), ty)), 1).ok()?;
        let mut results = Vec::new();
        for bound in &column.column().histogram {
            formula.set(0, &keyenc::decode(&bound.key, column.ty).ok()?.0);
            let mut key = Vec::new();
            let result = formula.value().ok()?;
            append_key(result, function.ty, &mut key).ok()?;
            results.push((!result.is_null()).then_some(key));
        }
        let pairs = |count: usize| count * count.saturating_sub(1);
        results.sort_unstable();
        let runs = results.chunk_by(|a, b| a.is_some() && a == b);
        let equal: usize = runs.map(|run| pairs(run.len())).sum();
        Some(equal as f64 / pairs(results.len()).max(1) as f64)
    }

    /// Whether `wanted` is true for every row for which all of `given` are.
    pub fn is_implied<'e>(&self, wanted: &Expr, given: impl IntoIterator<Item = &'e Expr>) -> bool {
        let columns = wanted.columns();
        let given: Vec<Expr> =
            given.into_iter().filter(|expr| reads_any(expr, &columns)).cloned().collect();
        let is_variable = given.iter().chain([wanted]).any(is_variable);
        let question = Question::Implied(wanted.clone(), given);
        question.answer(&Values::default()) == Some(1.0)
            || is_variable && self.ask(question, true) == Some(1.0)
    }

    /// Whether an expression of a query is a part of an index. It may have a parameter where the
    /// part has a constant.
    pub fn is_part(&self, expr: &Expr, part: &Expr) -> bool {
        let mut open = Vec::new();
        is_alike(expr, part, &mut open)
            && open.into_iter().all(|(expr, wanted)| {
                self.ask(Question::Is(expr.clone(), wanted.clone()), true) == Some(1.0)
            })
    }
}

/// Whether two expressions are equal if each pair in `open` is.
#[recursive::recursive]
fn is_alike<'e>(expr: &'e Expr, part: &'e Expr, open: &mut Vec<(&'e Expr, &'e Expr)>) -> bool {
    let is_text = |ty: PgType| matches!(ty, PgType::Text | PgType::Varchar(_));
    let is_same_type = match (expr.ty, part.ty) {
        (PgType::Numeric(Some((_, a))), PgType::Numeric(Some((_, b)))) => a == b,
        (a, b) => a == b || is_text(a) && is_text(b),
    };
    match (&expr.kind, &part.kind) {
        (Kind::Column(a), Kind::Column(b)) => a == b,
        (_, Kind::Const(_)) if is_variable(expr) => {
            open.push((expr, part));
            is_same_type && is_fixed(expr)
        }
        (Kind::Cast { .. }, _) | (Kind::Const(_), _) => {
            expr.kind == part.kind && expr.ty == part.ty && args_alike(expr, part, open)
        }
        _ => expr.kind == part.kind && is_same_type && args_alike(expr, part, open),
    }
}

fn args_alike<'e>(expr: &'e Expr, part: &'e Expr, open: &mut Vec<(&'e Expr, &'e Expr)>) -> bool {
    expr.args.len() == part.args.len()
        && expr.args.iter().zip(&part.args).all(|(a, b)| is_alike(a, b, open))
}
