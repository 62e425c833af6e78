//! Reads a system table: all of it, or the rows for the value of a key.

use quorate_bind::tree::{Col, Cols, CompareOp, Expr, Kind, Op, SystemRows};
use quorate_types::PgType;

use super::pushdown::{parses_text, reads_any};
use super::{Node, Plan, SystemKey};

/// The cost of building a row, and of beginning to build any.
const ROW: f64 = 3.0;
const START: f64 = 30.0;
/// The conditions that are tried as keys.
const KEYS_MAX: usize = 4;

/// Whether equal values of two types are equal datums.
fn are_alike(a: PgType, b: PgType) -> bool {
    let is_text = |ty| matches!(ty, PgType::Name | PgType::Text | PgType::Varchar(None));
    let is_oid = |ty| matches!(ty, PgType::Oid | PgType::RegClass | PgType::Int4 | PgType::Int8);
    is_text(a) && is_text(b) || is_oid(a) && is_oid(b)
}

/// The column whose value an expression has.
fn column_of(expr: &Expr) -> Option<Col> {
    match (&expr.kind, expr.args.as_slice()) {
        (Kind::Cast { .. }, [value]) if are_alike(expr.ty, value.ty) => column_of(value),
        _ => expr.as_column(),
    }
}

/// The plan for all rows of a system table that has keys.
pub(super) fn whole(op: &Op) -> Option<Plan> {
    let Op::System(table, _) = op else { return None };
    let SystemRows::Keyed(source) = &table.rows else { return None };
    let rows = source.estimate(&[])?.max(1.0);
    Some(Plan {
        is_known: true,
        ..Plan::new(Node::Op(op.clone()), Vec::new(), rows, START + rows * ROW)
    })
}

/// The plan that finds the rows of a system table by a key, if conditions give its values. The
/// conditions must still be tested.
pub(super) fn search(op: &Op, conditions: &[Expr]) -> Option<Plan> {
    let Op::System(table, columns) = op else { return None };
    let SystemRows::Keyed(source) = &table.rows else { return None };
    let all: Cols = columns.iter().map(|(_, col)| *col).collect();
    let key = |column: &Expr, value: &Expr, is_pattern| {
        let (place, _) = columns.iter().find(|(_, col)| Some(*col) == column_of(column))?;
        // The value is computed before other conditions are tested, so it must not fail on a row.
        let is_known = !reads_any(value, &all)
            && !value.is_volatile()
            && !parses_text(value, &value.columns())
            && are_alike(column.ty, value.ty);
        (is_known && source.estimate(&[*place]).is_some())
            .then(|| (SystemKey { place: *place, is_pattern }, value.clone()))
    };
    let keys = conditions.iter().filter_map(|one| match (&one.kind, one.args.as_slice()) {
        _ if one.has_subquery() => None,
        (Kind::Compare(CompareOp::Eq), [a, b]) => key(a, b, false).or_else(|| key(b, a, false)),
        (Kind::Call(function), [a, b]) if function.0.name == "pg_match" => key(a, b, true),
        _ => None,
    });
    let mut keys = Vec::from_iter(keys);
    keys.sort_by_key(|(key, value)| (key.is_pattern, value.columns().len()));
    keys.truncate(KEYS_MAX);
    let singles = keys.iter().map(|key| vec![key.clone()]);
    let pairs = keys.iter().flat_map(|a| keys.iter().map(move |b| vec![a.clone(), b.clone()]));
    let estimated = singles.chain(pairs).filter_map(|keys| {
        let places = Vec::from_iter(keys.iter().map(|(key, _)| key.place));
        Some((source.estimate(&places)?.max(1.0), keys))
    });
    let (rows, keys) = estimated.min_by(|a, b| a.0.total_cmp(&b.0))?;
    let node = Node::SystemSearch(op.clone(), keys);
    Some(Plan { is_known: true, ..Plan::new(node, Vec::new(), rows, START + rows * ROW) })
}
