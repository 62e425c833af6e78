//! Constant folding, as PostgreSQL does it when it plans: an error in an immutable expression is
//! raised even if no row is read, unless a constant condition skips the expression.

use std::cell::Cell;

use quorate_bind::settings::{is_local_time, read_by};
use quorate_bind::tree::{CompareOp, Expr, Kind, Op, Rel};
use quorate_functions::cast::keeps_value;
use quorate_functions::registry::{Code, Volatility};
use quorate_functions::row_ids;
use quorate_functions::session::SessionValue;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::order::Comparator;
use quorate_types::{PgType, style, watchdog};

use super::questions::{is_fixed, is_variable};
use crate::eval;

/// Bytes from which on a computed value is not kept in a plan.
const CONSTANT_BYTES_MAX: usize = 64 << 10;

#[recursive::recursive]
pub(super) fn simplify_rel(rel: &mut Rel) -> SqlResult<()> {
    if let Op::Table(table) = &mut rel.op {
        table.parts.retain_mut(|(_, part)| simplify(part).is_ok());
    }
    if let Op::Filter(conditions) | Op::Join(_, conditions) = &mut rel.op {
        let mut all = Expr::all(std::mem::take(conditions));
        simplify(&mut all)?;
        if nulls_to_false(&mut all) {
            simplify(&mut all)?;
        }
        *conditions = all.conjuncts();
    } else {
        rel.op.exprs_mut().into_iter().try_for_each(simplify)?;
    }
    rel.inputs.iter_mut().try_for_each(simplify_rel)
}

/// A condition rejects a row for NULL as for false, also below `AND` and `OR`. Returns whether the
/// condition has changed.
#[recursive::recursive]
fn nulls_to_false(condition: &mut Expr) -> bool {
    match condition.kind {
        Kind::Const(Datum::Null) => {
            *condition = Expr::boolean(false);
            true
        }
        Kind::And | Kind::Or => condition
            .args
            .iter_mut()
            .fold(false, |has_changed, arg| nulls_to_false(arg) | has_changed),
        _ => false,
    }
}

/// Decides the alternatives of conditions and sort keys that depend only on the execution's
/// values, as in `$1 IS NULL OR a = $1`. `truth` returns such a condition as a constant, if it is
/// known.
#[recursive::recursive]
pub(super) fn specialize(rel: &mut Rel, truth: &dyn Fn(&Expr) -> Option<Expr>) {
    if let Op::Filter(all) | Op::Join(_, all) = &mut rel.op {
        all.iter_mut().for_each(|condition| specialize_expr(condition, truth));
    }
    if let (Op::Sort(keys), [Rel { op: Op::Compute(values), .. }]) =
        (&mut rel.op, rel.inputs.as_mut_slice())
    {
        for (col, value) in values {
            if keys.iter().any(|key| key.expr.as_column() == Some(*col)) {
                specialize_expr(value, truth);
                keys.retain(|key| key.expr.as_column() != Some(*col) || value.as_const().is_none());
            }
        }
        if keys.is_empty() {
            *rel = rel.inputs.remove(0);
        }
    }
    rel.inputs.iter_mut().for_each(|input| specialize(input, truth));
}

fn specialize_expr(expr: &mut Expr, truth: &dyn Fn(&Expr) -> Option<Expr>) {
    if is_variable(expr) && !is_fixed(expr) {
        let mut decided = expr.clone();
        if decide(&mut decided, truth) && simplify(&mut decided).is_ok() {
            *expr = decided;
        }
    }
}

/// Returns whether the expression has changed.
#[recursive::recursive]
fn decide(expr: &mut Expr, truth: &dyn Fn(&Expr) -> Option<Expr>) -> bool {
    let is_open = |expr: &Expr| is_variable(expr) && is_fixed(expr);
    if expr.kind == Kind::Coalesce
        && expr.args.len() > 1
        && !is_fixed(expr)
        && is_open(&expr.args[0])
        && let Some(is_null) = truth(&expr.args[0].clone().is_null())
    {
        match is_null == Expr::boolean(true) {
            true => drop(expr.args.remove(0)),
            false => expr.args.truncate(1),
        }
        return true;
    }
    let (branches, mut has_changed) =
        (matches!(expr.kind, Kind::And | Kind::Or | Kind::Case), false);
    for arg in &mut expr.args {
        has_changed |= match is_open(arg) {
            true if branches && arg.ty == PgType::Bool => {
                truth(arg).map(|expr| *arg = expr).is_some()
            }
            true => false,
            false => decide(arg, truth),
        };
    }
    has_changed
}

thread_local! {
    static ARE_SETTINGS_OPEN: Cell<bool> = const { Cell::new(false) };
}

/// Says, as long as it lives, whether the statement may change settings. What depends on them is
/// then left to the execution.
pub(super) struct OpenSettings(bool);

impl OpenSettings {
    pub(super) fn begin(are_open: bool) -> Self {
        Self(ARE_SETTINGS_OPEN.replace(are_open))
    }
}

impl Drop for OpenSettings {
    fn drop(&mut self) {
        ARE_SETTINGS_OPEN.set(self.0);
    }
}

/// Simplifies an expression and its subqueries.
#[recursive::recursive]
pub fn simplify(expr: &mut Expr) -> SqlResult<()> {
    watchdog::step();
    let simpler = match &mut expr.kind {
        Kind::And | Kind::Or => Some(connective(expr)?),
        Kind::Case => case(expr)?,
        Kind::Settings(settings) => {
            style::with(**settings, || simplify(&mut expr.args[0]))?;
            None
        }
        Kind::Coalesce => coalesce(expr)?,
        Kind::Session(value) if is_local_time(*value) && ARE_SETTINGS_OPEN.get() => {
            let now = Kind::Session(SessionValue::TxnTime);
            let now = Expr::new(now, PgType::TimestampTz, Vec::new());
            Some(Expr::new(Kind::Cast { is_explicit: true }, expr.ty, vec![now]))
        }
        kind => {
            if let Kind::Subquery(subquery) = kind {
                simplify(&mut subquery.value)?;
                simplify_rel(&mut subquery.rel)?;
            }
            expr.args.iter_mut().try_for_each(simplify)?;
            // A plan outlives the moment that a text such as `now` means.
            let timeless = |expr: &Expr| style::fixed(style::current(), || folded(expr));
            rewritten(expr).map_or_else(|| timeless(expr), |expr| Ok(Some(expr)))?
        }
    };
    if let Some(simpler) = simpler {
        *expr = simpler;
    }
    Ok(())
}

fn connective(expr: &mut Expr) -> SqlResult<Expr> {
    let (decides, mut kept) = (expr.kind == Kind::Or, Vec::new());
    for mut arg in std::mem::take(&mut expr.args) {
        simplify(&mut arg)?;
        match arg.as_const() {
            Some(Datum::Bool(value)) if *value == decides => return Ok(arg),
            Some(Datum::Bool(_)) => {}
            _ => kept.push(arg),
        }
    }
    Ok(if decides { factored(Expr::any(kept)) } else { Expr::all(kept) })
}

/// Takes what all alternatives have in common out of an `OR`, so that it can join or find rows.
fn factored(any: Expr) -> Expr {
    let (Kind::Or, [first, others @ ..]) = (&any.kind, any.args.as_slice()) else { return any };
    let has = |expr: &Expr, part: &Expr| {
        expr == part || expr.kind == Kind::And && expr.args.contains(part)
    };
    let mut common = first.clone().conjuncts();
    common.retain(|part| others.iter().all(|expr| has(expr, part)) && !part.is_volatile());
    if common.is_empty() {
        return listed(any);
    }
    let rest = |expr: Expr| {
        Expr::all(expr.conjuncts().into_iter().filter(|part| !common.contains(part)).collect())
    };
    let rest: Vec<Expr> = any.args.into_iter().map(rest).collect();
    if !rest.contains(&Expr::boolean(true)) {
        common.push(listed(Expr::any(rest)));
    }
    Expr::all(common)
}

/// `a = 1 OR a = 2` as `a IN (1, 2)`.
fn listed(any: Expr) -> Expr {
    let Some(value) =
        any.args.first().and_then(|expr| expr.args.first()).filter(|_| any.kind == Kind::Or)
    else {
        return any;
    };
    let is_item = |expr: &Expr| {
        matches!(expr.kind, Kind::Compare(CompareOp::Eq) | Kind::In)
            && expr.args[0] == *value
            && expr.args[1..].iter().all(Expr::is_plain)
    };
    if value.is_volatile() || value.has_subquery() || !any.args.iter().all(is_item) {
        return any;
    }
    let value = value.clone();
    Expr::test(
        Kind::In,
        [value]
            .into_iter()
            .chain(any.args.into_iter().flat_map(|expr| expr.args.into_iter().skip(1)))
            .collect::<Vec<_>>(),
    )
}

/// A branch in the place of its expression, whose type tells functions above how to read it.
fn branch(mut value: Expr, ty: PgType) -> Expr {
    value.ty = ty;
    value
}

fn case(expr: &mut Expr) -> SqlResult<Option<Expr>> {
    let mut rest = std::mem::take(&mut expr.args).into_iter();
    while let Some(mut first) = rest.next() {
        simplify(&mut first)?;
        let Some(mut then) = rest.next() else {
            expr.args.push(first);
            break;
        };
        match first.as_const() {
            Some(Datum::Bool(true)) => rest = vec![then].into_iter(),
            Some(_) => {}
            None => {
                simplify(&mut then)?;
                expr.args.extend([first, then]);
            }
        }
    }
    Ok(only_branch(expr))
}

fn only_branch(expr: &mut Expr) -> Option<Expr> {
    match expr.args.as_slice() {
        [only] if only.as_const().is_some() || only.ty == expr.ty => {
            expr.args.pop().map(|chosen| branch(chosen, expr.ty))
        }
        _ => None,
    }
}

fn coalesce(expr: &mut Expr) -> SqlResult<Option<Expr>> {
    for mut arg in std::mem::take(&mut expr.args) {
        simplify(&mut arg)?;
        let is_null = arg.as_const().map(Datum::is_null);
        expr.args.extend((is_null != Some(true)).then_some(arg));
        if is_null == Some(false) {
            break;
        }
    }
    Ok(if expr.args.is_empty() { Some(Expr::null(expr.ty)) } else { only_branch(expr) })
}

/// A simpler form of an expression whose arguments are simple.
fn rewritten(expr: &mut Expr) -> Option<Expr> {
    let is_null = |expr: &Expr| expr.as_const().is_some_and(Datum::is_null);
    match (&expr.kind, expr.args.as_mut_slice()) {
        (Kind::Collate(_), [inner]) => Some(std::mem::take(inner)),
        (Kind::Cast { .. }, [inner])
            if keeps_value(inner.ty, expr.ty)
                && inner.as_const().is_none()
                && inner.ty != PgType::RegClass
                && inner.ty != PgType::RegType =>
        {
            Some(std::mem::take(inner))
        }
        (Kind::Call(function), args) if function.0.is_strict && args.iter().any(is_null) => {
            Some(Expr::null(expr.ty))
        }
        (Kind::Call(function), [ctid]) if ctid.calls(row_ids::CTID) => match function.0.name {
            row_ids::KEY => Some(ctid.args.swap_remove(0)),
            row_ids::NUMBERED => Some(std::mem::take(ctid)),
            _ => None,
        },
        (Kind::Compare(_), args) if args.iter().any(is_null) => Some(Expr::null(expr.ty)),
        (
            Kind::Compare(op @ (CompareOp::Eq | CompareOp::Ne)),
            [value, Expr { kind: Kind::Const(Datum::Bool(truth)), .. }],
        ) if value.as_const().is_none() && value.as_column().is_none() => {
            let value = std::mem::take(value);
            Some(if *truth == (*op == CompareOp::Eq) { value } else { value.negated() })
        }
        (Kind::Not, [inner]) => match inner.kind {
            Kind::Not => inner.args.pop(),
            Kind::Compare(op) => {
                Some(Expr::test(Kind::Compare(op.negated()), std::mem::take(&mut inner.args)))
            }
            _ => None,
        },
        (Kind::Field(place), [row]) if row.kind == Kind::Row => Some(row.args.swap_remove(*place)),
        _ => None,
    }
}

/// The value of an expression whose arguments are constants.
fn folded(expr: &Expr) -> SqlResult<Option<Expr>> {
    let Some(args) =
        expr.args.iter().map(|arg| arg.as_const().map(Datum::borrowed)).collect::<Option<Vec<_>>>()
    else {
        return Ok(None);
    };
    if ARE_SETTINGS_OPEN.get() && !read_by(expr).is_empty() {
        return Ok(None);
    }
    let types: Vec<PgType> = expr.args.iter().map(|arg| arg.ty.plain()).collect();
    let compared = |op| match Comparator::of(types[0], types[1]) {
        Some(by) => eval::compare(op, by, &args[0], &args[1]).map(Some),
        None => Ok(None),
    };
    let value = match (&expr.kind, args.as_slice()) {
        (Kind::Call(function), _) if matches!(function.0.code, Code::Row(_)) => {
            let is_arithmetic = matches!(function.0.name, "pg_add" | "pg_sub");
            match (
                function.0.volatility,
                eval_later(function.0.volatility, || {
                    eval::apply(*function, &types, expr.ty, &args)
                }),
            ) {
                (Volatility::Stable, Some(Err(_))) if !is_arithmetic => None,
                (_, value) => value.transpose()?,
            }
        }
        // A text may say `now`, and reading one is not immutable in PostgreSQL either.
        (Kind::Cast { is_explicit }, [value]) if types[0].is_string() && !expr.ty.is_string() => {
            let is_time =
                quorate_types::Moment::of(expr.ty.plain()).is_some() || expr.ty == PgType::Date;
            (!is_time).then(|| eval::cast(value, types[0], expr.ty, *is_explicit)).transpose()?
        }
        (Kind::Cast { is_explicit }, [value]) => {
            Some(eval::cast(value, types[0], expr.ty, *is_explicit)?)
        }
        (Kind::Compare(op), [_, _]) => compared(*op)?,
        (Kind::Not, [Datum::Bool(value)]) => Some(Datum::Bool(!value)),
        (Kind::Not, [_]) => Some(Datum::Null),
        (Kind::IsNull, [value]) => Some(Datum::Bool(value.is_null())),
        _ => None,
    };
    Ok(value
        .filter(|value| value.length() < CONSTANT_BYTES_MAX)
        .map(|value| Expr::constant(value, expr.ty)))
}

/// A stable function of constants depends only on settings that are part of the plan's cache key.
fn eval_later<T>(volatility: Volatility, value: impl FnOnce() -> T) -> Option<T> {
    (volatility != Volatility::Volatile).then(value)
}
