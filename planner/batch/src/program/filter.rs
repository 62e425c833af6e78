//! The conditions of a scan that can travel: those that a node of any release evaluates as the
//! gateway does.

use std::sync::Arc;

use datafusion::arrow::datatypes::Schema;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{
    BinaryExpr, CaseExpr, CastExpr, Column, IsNullExpr, LikeExpr, Literal, NotExpr, in_list, lit,
};
use quorate_bind::settings::read_by;
use quorate_bind::tree::{Col, Expr, Kind};
use quorate_functions::call::Arg;
use quorate_functions::names::operator_symbol;
use quorate_functions::registry::{Function, REGISTRY};
use quorate_functions::resolve;
use quorate_rows::eval::cast;
use quorate_types::pattern::ASCII_DIRECTOR;
use quorate_types::{FormatSettings, PgType, style};

use super::functions;
use crate::constants::{can_fail, is_detached, operator};
use crate::values::{common_type, is_ordinary, scalar};

type Physical = Arc<dyn PhysicalExpr>;

const KEY: &str = "pg_key";

/// A filter of as many conditions as can travel, over these columns, and the other conditions.
pub(super) fn travelling(
    conditions: &[Expr],
    columns: &[Col],
    schema: &Schema,
) -> (Physical, Vec<Expr>) {
    let (mut filter, mut rest) = (None::<Physical>, Vec::new());
    for (place, condition) in conditions.iter().enumerate() {
        // A condition that can fail must see only the rows that those before it have kept.
        let may_travel = place < 32
            && is_detached(condition)
            && has_default_settings(condition)
            && (rest.is_empty() || !can_fail(condition));
        let encoded = may_travel
            .then(|| Encoder { columns, schema }.value(condition, PgType::Bool, 0))
            .flatten();
        let both = encoded.and_then(|encoded| match filter.clone() {
            None => Some(encoded),
            Some(before) if !can_fail(condition) => {
                Some(Arc::new(BinaryExpr::new(before, Operator::And, encoded)))
            }
            Some(before) => Some(Arc::new(
                CaseExpr::try_new(None, vec![(before, encoded)], Some(lit(false))).ok()?,
            )),
        });
        rest.extend(both.is_none().then(|| condition.clone()));
        filter = both.or(filter);
    }
    (filter.unwrap_or_else(|| lit(true)), rest)
}

/// Whether the session has the default value of each setting that a condition reads.
fn has_default_settings(condition: &Expr) -> bool {
    let (session, defaults) = (style::current(), FormatSettings::default());
    session == defaults
        || read_by(condition)
            .iter()
            .all(|setting| setting.shown(&session) == setting.shown(&defaults))
}

/// Whether a node can tell a type from its Arrow type, which is all that travels of a value's.
fn is_portable(ty: PgType) -> bool {
    is_ordinary(ty)
        || matches!(
            ty,
            PgType::Float4
                | PgType::Float8
                | PgType::Numeric(None)
                | PgType::Char(_)
                | PgType::Jsonb
        )
}

struct Encoder<'a> {
    columns: &'a [Col],
    schema: &'a Schema,
}

impl Encoder<'_> {
    /// An expression with the arrays of a type; `None` if it cannot travel.
    fn value(&self, expr: &Expr, ty: PgType, depth: usize) -> Option<Physical> {
        let arg = |expr: &Expr, ty| (depth < 16).then(|| self.value(expr, ty, depth + 1)).flatten();
        let encoded: Physical = match (&expr.kind, expr.args.as_slice()) {
            (Kind::Const(value), _) if is_portable(ty) => {
                Arc::new(Literal::new(scalar(value, ty).ok()?))
            }
            (Kind::Column(col), _) => {
                let place = self.columns.iter().position(|known| known == col)?;
                Arc::new(Column::new(self.schema.field(place).name(), place))
            }
            (Kind::Compare(op), [a, b]) => match common_type(a.ty, b.ty) {
                Some(ty) => Arc::new(BinaryExpr::new(arg(a, ty)?, operator(*op), arg(b, ty)?)),
                None => Arc::new(BinaryExpr::new(
                    self.key(a, b.ty, depth)?,
                    operator(*op),
                    self.key(b, a.ty, depth)?,
                )),
            },
            (Kind::In, [value, items @ ..])
                if items.iter().all(|item| {
                    item.as_const().is_some()
                        && common_type(value.ty, item.ty)
                            .is_some_and(|ty| ty.arrow() == value.ty.arrow())
                }) =>
            {
                let items = items.iter().map(|item| arg(item, value.ty)).collect::<Option<_>>()?;
                in_list(arg(value, value.ty)?, items, &false, self.schema).ok()?
            }
            (Kind::IsNull, [value]) => Arc::new(IsNullExpr::new(arg(value, value.ty)?)),
            (Kind::Not, [value]) => Arc::new(NotExpr::new(arg(value, PgType::Bool)?)),
            (Kind::And | Kind::Or, [first, rest @ ..])
                if rest.len() < 8 && !rest.iter().any(can_fail) =>
            {
                let op = if expr.kind == Kind::And { Operator::And } else { Operator::Or };
                let connect = |before, expr| {
                    let next = arg(expr, PgType::Bool)?;
                    Some(Arc::new(BinaryExpr::new(before, op, next)) as Physical)
                };
                rest.iter().try_fold(arg(first, PgType::Bool)?, connect)?
            }
            (Kind::Call(function), [text, pattern]) if function.0.name == "like" => {
                // Arrow reads a backslash before an ordinary character as itself.
                pattern
                    .as_const()?
                    .bytes()
                    .ok()
                    .filter(|bytes| !bytes.contains(&b'\\') && text.ty.is_string())?;
                Arc::new(LikeExpr::new(
                    false,
                    false,
                    arg(text, PgType::Text)?,
                    arg(pattern, PgType::Text)?,
                ))
            }
            (Kind::Call(function), _) => self.call(function.0, expr, depth)?,
            _ => return None,
        };
        match encoded.data_type(self.schema).ok()? {
            same if same == ty.arrow() => Some(encoded),
            other if other.is_signed_integer() && ty.is_integer() => {
                Some(Arc::new(CastExpr::new(encoded, ty.arrow(), None)))
            }
            _ => None,
        }
    }

    /// What Arrow compares in place of a value, if the other side has a key of the same kind.
    fn key(&self, side: &Expr, other: PgType, depth: usize) -> Option<Physical> {
        let side = match (side.as_const(), side.ty.plain(), other.plain()) {
            (Some(value), value_type, PgType::Numeric(_))
                if value_type.is_integer() || matches!(value_type, PgType::Numeric(_)) =>
            {
                Expr::constant(
                    cast(value, value_type, PgType::Numeric(None), false).ok()?,
                    PgType::Numeric(None),
                )
            }
            (_, side_type, other) if side_type.without_modifier() == other.without_modifier() => {
                side.clone()
            }
            (None, PgType::Numeric(_), other) if other.is_integer() => side.clone(),
            _ => return None,
        };
        let ty = resolve::function(KEY, &[Arg { ty: side.ty.plain(), literal: None }]).ok()?.ret;
        let value =
            self.value(&side, side.ty, depth + 1).filter(|_| depth < 16 && is_portable(side.ty))?;
        functions::call(KEY, vec![value], ty.arrow())
    }

    /// A node finds the function by its name and the types of its arguments, and has no session.
    fn call(&self, function: &'static Function, expr: &Expr, depth: usize) -> Option<Physical> {
        let (name, types) =
            (function.name, Vec::from_iter(expr.args.iter().map(|arg| arg.ty.plain())));
        let resolved = resolve::function(
            name,
            &Vec::from_iter(types.iter().map(|ty| Arg { ty: *ty, literal: None })),
        )
        .ok()?;
        let is_common = (function.is_pushed_down || !operator_symbol(name).is_empty())
            && function.since.is_none()
            && std::ptr::eq(REGISTRY.find(name, &types)?, function);
        let has_director = |arg: &Expr| {
            let bytes = arg.as_const().and_then(|value| value.bytes().ok());
            bytes.is_some_and(|bytes| bytes.starts_with(ASCII_DIRECTOR.as_bytes()))
        };
        let is_common = is_common && !expr.args.iter().any(has_director);
        let is_typed =
            resolved.args.iter().zip(&types).all(|(wanted, ty)| wanted.arrow() == ty.arrow())
                && resolved.ret.arrow() == expr.ty.arrow();
        if !(is_common
            && is_typed
            && types.iter().copied().chain([expr.ty]).all(is_portable)
            && depth < 16)
        {
            return None;
        }
        let args = expr
            .args
            .iter()
            .map(|arg| self.value(arg, arg.ty, depth + 1))
            .collect::<Option<_>>()?;
        functions::call(name, args, expr.ty.arrow())
    }
}
