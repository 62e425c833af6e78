//! Comparisons: both sides brought to one type, and to what DataFusion compares as PostgreSQL does.

use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::expr::{Between, InList, InSubquery, SetComparison, SetQuantifier};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlanBuilder, Operator, Subquery};
use quorate_batch::error::OrSql as _;
use quorate_batch::functions::adapter::{call, called};
use quorate_batch::functions::once;
use quorate_functions::call::Arg;
use quorate_functions::resolve::common::common_type;
use quorate_functions::{cast, resolve};
use quorate_syntax::balanced::balanced;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::numeric::Numeric;
use quorate_types::{PgType, Simple};

use super::coerce::{arg, bare, convert, implicit, shared, tagged};

/// Whether an operator is `=`, `<>`, `<`, `<=`, `>` or `>=`.
pub fn is_comparison(op: Operator) -> bool {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq)
}

/// Whether values of a type are compared, grouped and sorted by a key instead.
pub fn needs_key(ty: PgType) -> bool {
    match ty {
        PgType::Array(element) => needs_key(element.ty()) || element.ty() == PgType::Char(None),
        ty => quorate_types::keyenc::is_lossy(ty),
    }
}

/// What an expression is sorted and partitioned by.
pub fn sort_key(expr: Expr, schema: &DFSchema) -> SqlResult<Expr> {
    let ty = arg(&expr, schema)?.ty;
    let ours = |e: &Expr| matches!(e, Expr::ScalarFunction(f) if called(&f.func) == Some("pg_key"));
    if (needs_key(ty) || matches!(ty, PgType::Char(_))) && !ours(&expr) {
        return Ok(call("pg_key", vec![expr]));
    }
    Ok(expr)
}

/// Both sides as DataFusion can compare them.
pub fn comparison_sides(
    op: Operator,
    left: Expr,
    right: Expr,
    schemas: (&DFSchema, &DFSchema),
) -> SqlResult<(Expr, Expr)> {
    let (a, b) = (arg(&left, schemas.0)?, arg(&right, schemas.1)?);
    let (left, right) = (bare(left), bare(right));
    let keyed =
        |e: &Expr| matches!(e, Expr::ScalarFunction(f) if called(&f.func) == Some("pg_key"));
    if a.ty == b.ty && keyed(&left) && keyed(&right) {
        return Ok((left, right));
    }
    let symbol = op.to_string();
    let mut ty = resolve::comparable(&a, &b, &symbol)?;
    if let Some(exact) = literal_in_columns_digits(&a, &b) {
        ty = exact;
    }
    let is_parameter = |e: &Expr| matches!(e, Expr::Placeholder(_));
    // A parameter may have more digits than the column: the number decides, not its rounding.
    if matches!(ty, PgType::Numeric(_)) && (is_parameter(&left) || is_parameter(&right)) {
        ty = PgType::Numeric(None);
    }
    if let PgType::Char(n) = ty {
        return char_sides(op, (left, a.ty), (right, b.ty), n);
    }
    let left = convert(left, a.ty, ty, false)?;
    let right = convert(right, b.ty, ty, false)?;
    if needs_key(ty) {
        return Ok((call("pg_key", vec![left]), call("pg_key", vec![right])));
    }
    Ok((left, right))
}

/// A literal whose digits fit a column's type takes that type, so that the column stays bare.
fn literal_in_columns_digits(a: &Arg, b: &Arg) -> Option<PgType> {
    let (column, from, literal) = match (&a.literal, &b.literal) {
        (None, Some(literal)) => (a, b.ty, literal),
        (Some(literal), None) => (b, a.ty, literal),
        _ => return None,
    };
    let PgType::Numeric(Some((p, s))) = column.ty else { return None };
    let value = match (from, literal) {
        (PgType::Unknown, Datum::Bytes(text)) => {
            Numeric::parse(std::str::from_utf8(text).ok()?).ok()?
        }
        (ty, value) if ty.is_integer() || matches!(ty, PgType::Numeric(_)) => {
            cast::number(value, ty).ok()?
        }
        _ => return None,
    };
    let Numeric::Finite { scale, .. } = value else { return None };
    let fits = i8::try_from(scale).is_ok_and(|t| t <= s) && value.to_decimal(p, s).is_ok();
    fits.then_some(column.ty)
}

/// `char(n)` is compared without its blanks; equality with it by padding the other side.
fn char_sides(
    op: Operator,
    (left, l): (Expr, PgType),
    (right, r): (Expr, PgType),
    n: Option<u32>,
) -> SqlResult<(Expr, Expr)> {
    let equality = matches!(
        op,
        Operator::Eq | Operator::NotEq | Operator::IsDistinctFrom | Operator::IsNotDistinctFrom
    );
    if l == r && equality && n.is_some() {
        return Ok((left, right));
    }
    let bare = PgType::Char(None);
    let own = |e: Expr, ty: PgType| {
        if matches!(ty, PgType::Char(_)) { Ok(e) } else { convert(e, ty, bare, false) }
    };
    let (left, right) = (own(left, l)?, own(right, r)?);
    match n.filter(|_| equality) {
        Some(n) => {
            let length = || {
                let value = ScalarValue::Int32(i32::try_from(n).ok());
                tagged(value, PgType::Int4)
            };
            let pad = |e: Expr, ty: PgType| match ty {
                PgType::Char(Some(m)) if m == n => e,
                _ => call("pg_pad", vec![e, length()]),
            };
            Ok((pad(left, l), pad(right, r)))
        }
        None => Ok((call("pg_key", vec![left]), call("pg_key", vec![right]))),
    }
}

/// A comparison.
pub fn compare(op: Operator, left: Expr, right: Expr, schema: &DFSchema) -> SqlResult<Expr> {
    // Whether a value is distinct from NULL is known without an order of its type.
    if matches!(op, Operator::IsDistinctFrom | Operator::IsNotDistinctFrom) {
        for (value, other) in [(&left, &right), (&right, &left)] {
            if matches!(other, Expr::Literal(ScalarValue::Null, _))
                && matches!(arg(value, schema)?.ty, PgType::Json | PgType::Simple(Simple::JsonPath))
            {
                let test =
                    if op == Operator::IsDistinctFrom { Expr::is_not_null } else { Expr::is_null };
                return Ok(test(value.clone()));
            }
        }
    }
    let (left, right) = comparison_sides(op, left, right, (schema, schema))?;
    Ok(Expr::BinaryExpr(BinaryExpr::new(Box::new(left), op, Box::new(right))))
}

/// `BETWEEN`
pub fn range(between: Between, schema: &DFSchema) -> SqlResult<Expr> {
    let Between { mut expr, negated, low, high } = between;
    if matches!(*expr, Expr::Placeholder(_)) {
        // What the first comparison makes of a parameter holds for the second.
        let (subject, bound) = (arg(&expr, schema)?, arg(&low, schema)?);
        if subject.ty == PgType::Unknown && bound.ty != PgType::Unknown {
            let ty = resolve::comparable(&subject, &bound, ">=")?;
            *expr = convert(*expr, subject.ty, ty, false)?;
        }
    }
    let inside = |value: Expr| {
        let above = compare(Operator::GtEq, value.clone(), *low, schema)?;
        Ok(above.and(compare(Operator::LtEq, value, *high, schema)?))
    };
    // PostgreSQL computes a volatile operand for each bound, too.
    let inside = if once::is_large(&expr) { shared(*expr, schema, inside) } else { inside(*expr) }?;
    Ok(if negated { Expr::Not(Box::new(inside)) } else { inside })
}

/// Untyped items of a list take the type that the subject and all constants have together.
fn settle_items(list: &mut InList, schema: &DFSchema) -> SqlResult<()> {
    let constant = |e: &&mut Expr| e.column_refs().is_empty();
    let items = list.list.iter_mut().filter(constant);
    let mut open: Vec<&mut Expr> = std::iter::once(list.expr.as_mut()).chain(items).collect();
    if open.len() < 3 {
        return Ok(());
    }
    let args = open.iter().map(|e| arg(e, schema)).collect::<SqlResult<Vec<_>>>()?;
    let Ok(ty) = common_type("IN", &args) else { return Ok(()) };
    // Blanks at the end of a `char` are seen to where it is compared.
    if matches!(ty, PgType::Char(_)) || args.iter().all(|a| a.ty == PgType::Unknown) {
        return Ok(());
    }
    for (expr, arg) in open.iter_mut().zip(&args).filter(|(_, arg)| arg.ty == PgType::Unknown) {
        **expr = convert(std::mem::take(&mut **expr), arg.ty, ty.without_modifier(), false)?;
    }
    Ok(())
}

/// `IN` with a list.
pub fn in_list(mut list: InList, schema: &DFSchema) -> SqlResult<Expr> {
    // An untyped literal has one type beside the constants, and one beside each of the others.
    let columns = list.list.iter().filter(|item| item.any_column_refs()).count();
    if matches!(*list.expr, Expr::Literal(..))
        && (1..list.list.len()).contains(&columns)
        && arg(&list.expr, schema)?.ty == PgType::Unknown
    {
        let (others, constants) = list.list.into_iter().partition(Expr::any_column_refs);
        let part = |items| in_list(InList::new(list.expr.clone(), items, false), schema);
        let any = part(constants)?.or(part(others)?);
        return Ok(if list.negated { Expr::Not(Box::new(any)) } else { any });
    }
    settle_items(&mut list, schema)?;
    let InList { mut expr, list, negated } = list;
    if let (Expr::Placeholder(_), Some(first)) = (&*expr, list.first()) {
        // What the first comparison makes of a parameter holds for the others.
        let (subject, item) = (arg(&expr, schema)?, arg(first, schema)?);
        if subject.ty == PgType::Unknown && item.ty != PgType::Unknown {
            let ty = resolve::comparable(&subject, &item, "=")?.without_modifier();
            *expr = convert(*expr, subject.ty, ty, false)?;
        }
    }
    let subject = arg(&expr, schema)?;
    let mut common = subject.clone();
    // An untyped text is another value for each type it is compared with.
    let mut plain = subject.ty != PgType::Unknown || are_of_one_type(&list, schema)?;
    for item in &list {
        let item_arg = arg(item, schema)?;
        // A literal on the left is no column that all items could be brought to.
        let exact = match subject.literal {
            None => literal_in_columns_digits(&subject, &item_arg),
            Some(_) => None,
        };
        // What does not go together is compared one by one, and the first that fails tells why.
        let Some(ty) = exact.or_else(|| resolve::comparable(&common, &item_arg, "=").ok()) else {
            plain = false;
            break;
        };
        plain &= !needs_key(ty) && !matches!(ty, PgType::Char(_));
        // DataFusion tries a list on no rows to see if it is constant; a CASE passes that test.
        plain &= !item.any_column_refs() && !item.contains_outer() && !item.is_volatile();
        plain &= !(matches!(ty, PgType::Numeric(_)) && matches!(item, Expr::Placeholder(_)));
        if exact.is_none() || common.ty == PgType::Unknown {
            common = Arg { ty, literal: None };
        }
    }
    if plain {
        let ty = common.ty;
        let expr = implicit(*expr, ty, schema)?;
        let list =
            list.into_iter().map(|e| implicit(e, ty, schema)).collect::<SqlResult<Vec<_>>>()?;
        return Ok(Expr::InList(InList::new(Box::new(expr), list, negated)));
    }
    let any = shared(*expr, schema, |value| {
        let sides = |item| comparison_sides(Operator::Eq, value.clone(), item, (schema, schema));
        let any = any_equal(list.into_iter().map(sides).collect::<SqlResult<_>>()?);
        any.ok_or_else(|| SqlError::syntax("syntax error at or near \")\""))
    })?;
    Ok(if negated { Expr::Not(Box::new(any)) } else { any })
}

/// Whether the sides of any pair are equal. Many constants that are compared with the same
/// expression become a list, which is planned in linear time and looked up in a set.
fn any_equal(pairs: Vec<(Expr, Expr)>) -> Option<Expr> {
    const COMPARISONS_MAX: usize = 512;
    let is_constant =
        |item: &Expr| !item.any_column_refs() && !item.contains_outer() && !item.is_volatile();
    let mut groups: Vec<(Expr, Vec<Expr>)> = Vec::new();
    let mut conditions = Vec::new();
    let is_long = pairs.len() > COMPARISONS_MAX;
    for (left, right) in pairs {
        if !is_long || !is_constant(&right) {
            conditions.push(left.eq(right));
        } else if let Some((_, items)) = groups.iter_mut().find(|(own, _)| *own == left) {
            items.push(right);
        } else {
            groups.push((left, vec![right]));
        }
    }
    conditions.extend(groups.into_iter().map(|(left, items)| left.in_list(items, false)));
    balanced(conditions, Expr::or)
}

/// Whether all items have the same type, or none has one.
fn are_of_one_type(items: &[Expr], schema: &DFSchema) -> SqlResult<bool> {
    let types = items.iter().map(|item| arg(item, schema).map(|arg| arg.ty));
    let types = types.collect::<SqlResult<Vec<_>>>()?;
    Ok(types.windows(2).all(|pair| pair[0] == pair[1]))
}

/// A subquery whose column is brought to what an expression is compared with.
fn subquery_sides(
    op: Operator,
    expr: Expr,
    subquery: Subquery,
    schema: &DFSchema,
) -> SqlResult<(Expr, Subquery)> {
    let inner = subquery.subquery.schema();
    let column = Expr::Column(
        inner
            .columns()
            .first()
            .cloned()
            .ok_or_else(|| SqlError::syntax("subquery has no columns"))?,
    );
    let (left, right) = comparison_sides(op, expr, column.clone(), (schema, inner))?;
    if right == column {
        return Ok((left, subquery));
    }
    let plan = LogicalPlanBuilder::from(subquery.subquery.as_ref().clone())
        .project(vec![right.alias("value")])
        .or_sql()?
        .build()
        .or_sql()?;
    Ok((left, subquery.with_plan(std::sync::Arc::new(plan))))
}

/// `IN` with a subquery.
pub fn in_subquery(query: InSubquery, schema: &DFSchema) -> SqlResult<Expr> {
    let InSubquery { expr, subquery, negated } = query;
    let (expr, subquery) = subquery_sides(Operator::Eq, *expr, subquery, schema)?;
    Ok(Expr::InSubquery(InSubquery::new(Box::new(expr), subquery, negated)))
}

/// `= ANY` is `IN` and `<> ALL` is `NOT IN`; DataFusion gets the others wrong.
pub fn set_comparison(comparison: SetComparison, schema: &DFSchema) -> SqlResult<Expr> {
    let SetComparison { expr, subquery, op, quantifier } = comparison;
    let negated = match (op, quantifier) {
        (Operator::Eq, SetQuantifier::Any) => false,
        (Operator::NotEq, SetQuantifier::All) => true,
        _ => {
            return Err(SqlError::unsupported(format_args!("{op} {quantifier} of a subquery")));
        }
    };
    in_subquery(InSubquery { expr, subquery, negated }, schema)
}
