//! The conversions that PostgreSQL shows in a definition, and its forms of `IN` and `BETWEEN`. They
//! change no value: each cast is one that the operator or function applies anyway.

use quorate_functions::call::Arg;
use quorate_functions::json::standard;
use quorate_functions::registry::REGISTRY;
use quorate_functions::resolve;
use quorate_syntax::deparse::unnested;
use quorate_syntax::names::folded;
use quorate_types::PgType::{self, Char, Float4, Float8, Numeric, Text, Unknown, Varchar};
use quorate_types::array::{array_of, element_of};
use sqlparser::ast::{self, BinaryOperator as Op, Expr, FunctionArg, FunctionArgExpr, Value};

use super::constants::{cast, data_type};
use super::rewrite::{Rewriter, taken};
use crate::binder::signed_number;
use crate::places::address;

/// The longest operand that is written twice. Repeating nested ones would take exponential space.
const REPEATED_BYTES_MAX: usize = 200;

/// The type in which PostgreSQL's operator takes an operand beside another one.
fn operand_type(ty: PgType, other: PgType, is_comparison: bool) -> PgType {
    match (ty, other) {
        (Varchar(_), Char(_)) if is_comparison => Char(None),
        (Varchar(_), Text | Varchar(_) | Unknown) | (Char(_), Text) => Text,
        (Varchar(_) | Char(_), _) if !is_comparison && element_of(other).is_none() => Text,
        (_, Numeric(_)) if ty.is_integer() => Numeric(None),
        (_, Float4 | Float8) if ty.is_integer() || matches!(ty, Numeric(_)) => Float8,
        _ => ty,
    }
}

fn is_comparison(op: &Op) -> bool {
    matches!(op, Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq)
}

/// Whether an expression is a literal, with or without a cast.
fn is_constant(expr: &Expr) -> bool {
    match unnested(expr) {
        Expr::Cast { expr, .. } => matches!(**expr, Expr::Value(_)),
        other => matches!(other, Expr::Value(_)),
    }
}

/// A number that PostgreSQL shows in quotes: a negative one, or an integer that is no `integer`.
fn quoted_number(expr: &Expr, ty: PgType) -> Option<Value> {
    let digits =
        signed_number(expr).filter(|digits| !matches!(expr, Expr::Nested(_)) && digits != "-0")?;
    let is_bare =
        !digits.starts_with('-') && (ty == PgType::Int4 || digits.contains(['.', 'e', 'E']));
    (!is_bare).then_some(Value::SingleQuotedString(digits))
}

fn is_cast_to_char(expr: &Expr) -> bool {
    let Expr::Cast { data_type, .. } = unnested(expr) else { return false };
    data_type.to_string().starts_with("char")
}

impl Rewriter<'_> {
    /// The type of an expression of the original tree, without a modifier.
    fn type_of(&self, expr: &Expr) -> Option<PgType> {
        self.notes.types.get(&address(expr)).map(PgType::without_modifier)
    }

    /// Gives a column of `JSON_TABLE` the function that its type has chosen.
    pub(super) fn name_json_column(&self, expr: &mut Expr) {
        if let Some(ty) = self.type_of(expr)
            && let Expr::Function(call) = expr
            && let [_, ast::ObjectNamePart::Identifier(name)] = &mut call.name.0[..]
            && name.value == standard::COLUMN
        {
            standard::of_column(ty).clone_into(&mut name.value);
        }
    }

    /// Shows that an expression of type `from` is converted.
    fn show(&self, expr: &mut Expr, from: PgType, to: PgType) {
        let Some(written) = data_type(to, self.catalog).filter(|_| from != to) else { return };
        let mut inner = &mut *expr;
        while let Expr::Nested(nested) = inner {
            inner = nested;
        }
        match inner {
            Expr::Cast { data_type, .. } if from == Unknown => *data_type = written,
            _ if from == Unknown => {}
            _ => *expr = cast(taken(expr), written),
        }
    }

    fn operands(&self, [left, right]: [&mut Expr; 2], types: [PgType; 2], is_comparison: bool) {
        for (side, [ty, other]) in [(left, types), (right, [types[1], types[0]])] {
            let wanted = match (ty, other) {
                (Unknown, Varchar(_)) => Text,
                // The cast would keep a query from its indexes, and from fast arithmetic.
                (_, Numeric(_)) if self.is_query && !is_constant(side) => ty,
                _ => operand_type(ty, other, is_comparison),
            };
            self.show(side, ty, wanted);
        }
    }

    fn pair(&self, left: &mut Expr, right: &mut Expr, is_comparison: bool) -> Option<()> {
        let types = [self.type_of(left)?, self.type_of(right)?];
        self.operands([left, right], types, is_comparison);
        Some(())
    }

    /// Shows that a branch is converted to the type of the whole.
    fn branch(&self, branch: &mut Expr, ty: PgType) {
        if let Some(from) = self.type_of(branch).filter(|from| *from != Unknown) {
            let is_alike = from.is_number() && ty.is_number() || from.is_string() && ty.is_string();
            self.show(branch, from, if is_alike { ty } else { from });
        }
    }

    /// Adds the casts of an expression whose parts have theirs.
    pub(super) fn add_casts(&self, expr: &mut Expr) -> Option<()> {
        let ty = self.type_of(expr)?;
        if let Some(value) = quoted_number(expr, ty) {
            *expr = cast(Expr::value(value), data_type(ty, self.catalog)?);
            return Some(());
        }
        match expr {
            Expr::BinaryOp { op: Op::And | Op::Or, .. } => {}
            Expr::BinaryOp { left, op, right } if op.to_string().contains('~') => {
                self.pattern(left, right);
            }
            Expr::BinaryOp { left, op, right } => self.pair(left, right, is_comparison(op))?,
            Expr::IsDistinctFrom(left, right) | Expr::IsNotDistinctFrom(left, right) => {
                self.pair(left, right, true)?;
            }
            Expr::Like { expr, pattern, .. } | Expr::ILike { expr, pattern, .. } => {
                self.pattern(expr, pattern);
            }
            Expr::Trim { expr, .. } | Expr::Substring { expr, .. } => self.branch(expr, Text),
            Expr::AnyOp { left, right, .. } | Expr::AllOp { left, right, .. }
                if self
                    .type_of(right)
                    .is_some_and(|ty| ty == Unknown || element_of(ty) == Some(Text))
                    && !is_cast_to_char(right) =>
            {
                self.as_text(left);
            }
            Expr::Between { .. } => *expr = self.between(expr)?,
            Expr::InList { .. } => *expr = self.in_list(expr)?,
            Expr::Case { conditions, else_result, .. } => {
                let results = conditions.iter_mut().map(|branch| &mut branch.result);
                results.chain(else_result.as_deref_mut()).for_each(|part| self.branch(part, ty));
                let null = cast(Expr::value(Value::Null), data_type(ty, self.catalog)?);
                else_result.get_or_insert(Box::new(null));
            }
            Expr::Function(call) => self.arguments(call, ty)?,
            _ => {}
        }
        Some(())
    }

    /// The blanks at the end of a `char(n)` count in the value that is matched.
    fn pattern(&self, value: &mut Expr, pattern: &mut Expr) {
        self.as_text(value);
        self.branch(pattern, Text);
    }

    fn as_text(&self, expr: &mut Expr) {
        if let Some(from @ Varchar(_)) = self.type_of(expr) {
            self.show(expr, from, Text);
        }
    }

    fn comparison(&self, left: &Expr, op: Op, right: &Expr) -> Option<Expr> {
        let types = [self.type_of(left)?, self.type_of(right)?];
        let (mut left, mut right) = (Box::new(left.clone()), Box::new(right.clone()));
        self.operands([&mut left, &mut right], types, true);
        Some(Expr::BinaryOp { left, op, right })
    }

    /// Two comparisons, if the value is a mere name or the like, which may be repeated.
    fn between(&self, between: &Expr) -> Option<Expr> {
        let Expr::Between { expr, negated, low, high } = between else { return None };
        let is_nested = |part: &Expr| match part {
            Expr::Between { .. } => std::ops::ControlFlow::Break(()),
            _ => std::ops::ControlFlow::Continue(()),
        };
        let is_costly = quorate_syntax::walk::has_query(&**expr)
            || quorate_syntax::walk::expressions(&**expr, is_nested).is_break()
            || expr.to_string().len() > REPEATED_BYTES_MAX;
        let [above, op, below] =
            if *negated { [Op::Lt, Op::Or, Op::Gt] } else { [Op::GtEq, Op::And, Op::LtEq] };
        let left = Box::new(self.comparison(expr, above, low).filter(|_| !is_costly)?);
        let right = Box::new(self.comparison(expr, below, high)?);
        Some(Expr::Nested(Box::new(Expr::BinaryOp { left, op, right })))
    }

    /// `= ANY` of an array, if all items are constants of the value's type.
    fn in_list(&self, in_list: &Expr) -> Option<Expr> {
        let Expr::InList { expr, list, negated } = in_list else { return None };
        let compare_op = if *negated { Op::NotEq } else { Op::Eq };
        if let [only] = list.as_slice() {
            return self.comparison(expr, compare_op, only);
        }
        let ty = self.type_of(expr)?;
        let item = |item: &Expr| {
            let (from, mut item) = (self.type_of(item)?, item.clone());
            let widens = from == PgType::Int4 && matches!(ty, PgType::Int8 | Numeric(_) | Float8);
            let is_kept = from == ty || from == PgType::Int4 && ty == PgType::Int2;
            let is_typed = from == Unknown && ty != Unknown;
            (is_constant(&item) && (widens || is_kept || is_typed)).then(|| {
                self.show(&mut item, from, if is_kept { from } else { ty });
                item
            })
        };
        let elem = list.iter().map(item).collect::<Option<_>>()?;
        let (mut left, mut right) = (expr.clone(), Expr::Array(ast::Array { elem, named: true }));
        if matches!(ty, Varchar(_)) {
            self.show(&mut left, ty, Text);
            self.show(&mut right, ty, array_of(Text).ok()?);
        }
        Some(match (negated, Box::new(right)) {
            (false, right) => Expr::AnyOp { left, compare_op, right, is_some: false },
            (true, right) => Expr::AllOp { left, compare_op, right },
        })
    }

    fn arguments(&self, call: &mut ast::Function, result: PgType) -> Option<()> {
        let name = folded(call.name.0.last()?.as_ident()?);
        let ast::FunctionArguments::List(list) = &mut call.args else { return None };
        let args = list.args.iter_mut().map(|arg| match arg {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value),
            _ => None,
        });
        let args: Vec<&mut Expr> = args.collect::<Option<_>>()?;
        match name.as_str() {
            "coalesce" | "greatest" | "least" => {
                args.into_iter().for_each(|arg| self.branch(arg, result));
            }
            "nullif" | "min" | "max" | "string_agg" | "length" | "char_length" | "octet_length" => {
                args.into_iter().for_each(|arg| self.as_text(arg));
            }
            _ => {
                let arg = |arg: &&mut Expr| Some(Arg { ty: self.type_of(arg)?, literal: None });
                let types: Vec<Arg> = args.iter().map(arg).collect::<Option<_>>()?;
                let wanted = resolve::function(REGISTRY.named(&name).first()?.name, &types).ok()?;
                let overload = REGISTRY.find(&name, &wanted.args)?.overload()?;
                for (arg, ty) in args.into_iter().zip(overload.args.iter()) {
                    self.branch(arg, *ty);
                }
            }
        }
        Some(())
    }
}
