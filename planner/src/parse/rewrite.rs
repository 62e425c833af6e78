//! Syntax that DataFusion does not take, put into syntax that it does: rows compared column by
//! column, `FETCH FIRST`.

use std::ops::ControlFlow;

use quorate_syntax::balanced::balanced;
use quorate_syntax::spelling::{ONE_SIDED, SYMMETRIC};
use quorate_syntax::walk;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::watchdog;
use sqlparser::ast::{self, BinaryOperator as Op, Expr, VisitMut, VisitorMut};

/// Rewrites rows and `FETCH FIRST`.
pub fn plain(statement: &mut impl VisitMut) -> SqlResult<()> {
    struct Plain;
    impl VisitorMut for Plain {
        type Break = SqlError;

        fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<SqlError> {
            quorate_syntax::regroup::regroup(expr);
            exact_float(expr);
            ControlFlow::Continue(())
        }

        fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<SqlError> {
            if let Err(error) = super::calls::in_places(expr) {
                return ControlFlow::Break(error);
            }
            if let Some(plain) = grammar(expr) {
                *expr = plain;
            }
            sign_apart(expr);
            match rows(expr) {
                Ok(Some(plain)) => *expr = plain,
                Ok(None) => {}
                Err(error) => return ControlFlow::Break(error),
            }
            ControlFlow::Continue(())
        }

        fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<SqlError> {
            let simple = query.fetch.as_ref().is_some_and(|f| !f.with_ties && !f.percent);
            if !simple {
                return ControlFlow::Continue(());
            }
            let (offset, limited) = match query.limit_clause.take() {
                None => (None, false),
                Some(ast::LimitClause::LimitOffset { limit, offset, .. }) => {
                    (offset, limit.is_some())
                }
                Some(_) => (None, true),
            };
            if limited {
                let message = "multiple LIMIT clauses not allowed";
                return ControlFlow::Break(SqlError::syntax(message));
            }
            let quantity = query.fetch.take().and_then(|f| f.quantity);
            let one = || Expr::value(ast::Value::Number("1".into(), false));
            let limit = Some(quantity.unwrap_or_else(one));
            query.limit_clause =
                Some(ast::LimitClause::LimitOffset { limit, offset, limit_by: vec![] });
            ControlFlow::Continue(())
        }
    }
    match walk::visit_mut(statement, &mut Plain) {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

/// Brings constructs of the grammar back to the calls they stand for, in what was written out and
/// parsed once more: a call of `substring` reads as the construct.
pub fn calls_again(part: &mut impl VisitMut) {
    struct Again;
    impl VisitorMut for Again {
        type Break = ();

        fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
            if let Some(plain) = grammar(expr) {
                *expr = plain;
            }
            ControlFlow::Continue(())
        }
    }
    // It never breaks off.
    let _ = walk::visit_mut(part, &mut Again);
}

/// A number with an exponent that is cast to a float is read as a float: as a `numeric` it might
/// have more digits than one can have here.
fn exact_float(expr: &mut Expr) {
    let Expr::Cast { expr: inner, data_type, .. } = expr else { return };
    let float = matches!(
        data_type,
        ast::DataType::Float(_)
            | ast::DataType::Float4
            | ast::DataType::Float8
            | ast::DataType::Real
            | ast::DataType::DoublePrecision
    );
    if let Some(text) = exponent(inner).filter(|_| float) {
        **inner = Expr::value(ast::Value::SingleQuotedString(text));
    }
}

/// Puts an operand that begins with a sign in brackets: `- -1` would be written as a comment.
fn sign_apart(expr: &mut Expr) {
    let Expr::UnaryOp { expr: inner, .. } = expr else { return };
    if matches!(&**inner, Expr::UnaryOp { op, .. } if *op != ast::UnaryOperator::Not) {
        let signed = std::mem::replace(inner.as_mut(), Expr::Tuple(vec![]));
        **inner = Expr::Nested(Box::new(signed));
    }
}

/// The text of a number with an exponent.
pub fn exponent(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Value(value) => match &value.value {
            ast::Value::Number(n, _) if n.contains(['e', 'E']) => Some(n.clone()),
            _ => None,
        },
        Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr } => {
            exponent(expr).map(|n| format!("-{n}"))
        }
        Expr::Nested(inner) => exponent(inner),
        _ => None,
    }
}

/// Constructs of the grammar as the calls and casts they stand for.
fn grammar(expr: &mut Expr) -> Option<Expr> {
    match expr {
        Expr::Interval(interval) => interval_as_cast(interval),
        Expr::Substring { expr, substring_from, substring_for, shorthand, .. } => {
            let one = || Box::new(Expr::value(ast::Value::Number("1".into(), false)));
            let from = substring_from.take().unwrap_or_else(one);
            let mut args = vec![(**expr).clone(), *from];
            args.extend(substring_for.take().map(|e| *e));
            Some(function(if *shorthand { "substr" } else { "substring" }, args))
        }
        Expr::Extract { field, expr, .. } => {
            let field = field.to_string().trim_matches('\'').to_lowercase();
            let field = Expr::value(ast::Value::SingleQuotedString(field));
            Some(function("extract", vec![field, (**expr).clone()]))
        }
        Expr::SimilarTo { negated, expr, pattern, escape_char } => {
            let mut args = vec![(**pattern).clone()];
            args.extend(escape_char.take().map(Expr::Value));
            let op = if *negated { Op::PGRegexNotMatch } else { Op::PGRegexMatch };
            Some(binary((**expr).clone(), op, function("similar_to_escape", args)))
        }
        Expr::Like { pattern, escape_char, .. } | Expr::ILike { pattern, escape_char, .. } => {
            // DataFusion takes one character only.
            if let Some(escape) = escape_char.take_if(|escape| !is_character(&escape.value)) {
                let args = vec![(**pattern).clone(), Expr::Value(escape)];
                **pattern = function("pg_like_escape", args);
            }
            None
        }
        Expr::AtTimeZone { timestamp, time_zone } => {
            Some(function("timezone", vec![(**time_zone).clone(), (**timestamp).clone()]))
        }
        Expr::Value(value) => match &value.value {
            ast::Value::UnicodeStringLiteral(text) => {
                Some(Expr::value(ast::Value::SingleQuotedString(text.clone())))
            }
            ast::Value::HexStringLiteral(digits) => {
                one_sided_call("pg_bits", text(&format!("x{digits}")))
            }
            ast::Value::SingleQuotedByteStringLiteral(digits) => {
                one_sided_call("pg_bits", text(&format!("b{digits}")))
            }
            _ => None,
        },
        Expr::UnaryOp { op, expr } => one_sided(op, expr),
        Expr::Between { .. } => symmetric(expr),
        Expr::IsNormalized { expr, form, negated } => {
            let mut args = vec![(**expr).clone()];
            let form = form.map(|form| ast::Value::SingleQuotedString(form.to_string()));
            args.extend(form.map(Expr::value));
            let is = function("is_normalized", args);
            Some(match negated {
                true => Expr::UnaryOp { op: ast::UnaryOperator::Not, expr: Box::new(is) },
                false => is,
            })
        }
        Expr::Overlay { expr, overlay_what, overlay_from, overlay_for } => {
            let args = [expr, overlay_what, overlay_from].into_iter().chain(overlay_for);
            Some(function("overlay", args.map(|arg| (**arg).clone()).collect()))
        }
        Expr::Function(call) => special_call(call),
        _ => None,
    }
}

/// Calls whose arguments, or whose meaning, the grammar decides.
fn special_call(call: &mut ast::Function) -> Option<Expr> {
    super::ordered_sets::without_constants(call);
    super::ordered_sets::as_array(call);
    let name = call.name.to_string().to_lowercase();
    if matches!(name.as_str(), "uuidv7" | "uuid_generate_v7") && arguments(call)?.is_empty() {
        return Some(function("pg_uuid_at", vec![function("clock_timestamp", vec![])]));
    }
    if name == "age"
        && let [since] = arguments(call)?.as_slice()
    {
        return Some(function("age", vec![function("current_date", vec![]), since.clone()]));
    }
    if name == "normalize" {
        form_as_text(call);
    }
    if let Some(rounded) = clock_with_digits(call, &name) {
        return Some(rounded);
    }
    if let "bool_and" | "bool_or" | "every" = name.as_str() {
        argument_as_bool(call);
    }
    None
}

/// `INTERVAL '1' DAY`
fn interval_as_cast(interval: &ast::Interval) -> Option<Expr> {
    let Expr::Value(value) = interval.value.as_ref() else { return None };
    let ast::Value::SingleQuotedString(text) = &value.value else { return None };
    if interval.last_field.is_some() || interval.leading_precision.is_some() {
        return None;
    }
    let text = match &interval.leading_field {
        Some(unit) => format!("{text} {}", unit.to_string().to_lowercase()),
        None => text.clone(),
    };
    Some(Expr::Cast {
        kind: ast::CastKind::Cast,
        expr: Box::new(Expr::value(ast::Value::SingleQuotedString(text))),
        data_type: ast::DataType::Interval { fields: None, precision: None },
        array: false,
        format: None,
    })
}

/// A BETWEEN whose bounds may stand in any order.
fn symmetric(between: &Expr) -> Option<Expr> {
    let Expr::Between { expr, negated, low, high } = between else { return None };
    let Expr::Function(call) = low.as_ref() else { return None };
    if !call.name.to_string().eq_ignore_ascii_case(SYMMETRIC) {
        return None;
    }
    let [low] = arguments(call)?.try_into().ok()?;
    let between = |low: &Expr, high: &Expr| Expr::Between {
        expr: expr.clone(),
        negated: *negated,
        low: Box::new(low.clone()),
        high: Box::new(high.clone()),
    };
    let op = if *negated { Op::And } else { Op::Or };
    Some(binary(between(&low, high), op, between(high, &low)))
}

/// The arguments of a call, where they are plain.
fn arguments(call: &ast::Function) -> Option<Vec<Expr>> {
    let ast::FunctionArguments::List(list) = &call.args else { return None };
    let plain = |arg: &ast::FunctionArg| match arg {
        ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(e)) => Some(e.clone()),
        _ => None,
    };
    list.args.iter().map(plain).collect()
}

/// `normalize(x, NFD)`
fn form_as_text(call: &mut ast::Function) {
    if let ast::FunctionArguments::List(list) = &mut call.args
        && let [_, ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(form))] =
            list.args.as_mut_slice()
        && let Expr::Identifier(name) = form
        && ["NFC", "NFD", "NFKC", "NFKD"].iter().any(|form| name.value.eq_ignore_ascii_case(form))
    {
        *form = Expr::value(ast::Value::SingleQuotedString(name.value.to_uppercase()));
    }
}

/// `CURRENT_TIMESTAMP(3)` and its kin: the moment with so many digits.
fn clock_with_digits(call: &ast::Function, name: &str) -> Option<Expr> {
    use ast::TimezoneInfo::{None as Local, Tz};
    let [digits]: [Expr; 1] = arguments(call)?.try_into().ok()?;
    let Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(digits, _), .. }) = digits
    else {
        return None;
    };
    let digits = digits.parse().ok();
    let data_type = match name {
        "current_timestamp" => ast::DataType::Timestamp(digits, Tz),
        "localtimestamp" => ast::DataType::Timestamp(digits, Local),
        "current_time" => ast::DataType::Time(digits, Tz),
        "localtime" => ast::DataType::Time(digits, Local),
        _ => return None,
    };
    let moment = Box::new(function(name, vec![]));
    let kind = ast::CastKind::DoubleColon;
    Some(Expr::Cast { kind, expr: moment, data_type, array: false, format: None })
}

fn argument_as_bool(call: &mut ast::Function) {
    if let ast::FunctionArguments::List(list) = &mut call.args
        && let [ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(arg))] =
            list.args.as_mut_slice()
        && let Some(typed) = untyped_as_bool(arg)
    {
        *arg = typed;
    }
}

/// DataFusion asks for the type of a parameter or a text before it has one.
fn untyped_as_bool(expr: &Expr) -> Option<Expr> {
    use ast::Value::{Placeholder, SingleQuotedString};
    let Expr::Value(value) = expr else { return None };
    matches!(value.value, Placeholder(_) | SingleQuotedString(_)).then(|| Expr::Cast {
        kind: ast::CastKind::Cast,
        expr: Box::new(expr.clone()),
        data_type: ast::DataType::Boolean,
        array: false,
        format: None,
    })
}

/// An operator in front of what it is a function of.
fn one_sided(op: &ast::UnaryOperator, expr: &Expr) -> Option<Expr> {
    let name = match op {
        ast::UnaryOperator::BitwiseNot => "pg_bitnot",
        ast::UnaryOperator::PGSquareRoot => {
            return one_sided_call("sqrt", function("float8", vec![expr.clone()]));
        }
        ast::UnaryOperator::Not => {
            return Some(Expr::UnaryOp { op: *op, expr: Box::new(untyped_as_bool(expr)?) });
        }
        ast::UnaryOperator::PGCubeRoot => "cbrt",
        ast::UnaryOperator::PGAbs => "abs",
        ast::UnaryOperator::PGPrefixFactorial => "pg_ts_not",
        // The least numbers of a type: without the sign they would be of the next.
        ast::UnaryOperator::Minus if is_least(expr) => return Some(number(format!("-{expr}"))),
        // A number keeps its sign.
        _ if is_number(expr) => return None,
        ast::UnaryOperator::Minus if signed_number(expr).is_some() => return negated(expr),
        ast::UnaryOperator::Minus => "pg_neg",
        ast::UnaryOperator::Plus => "pg_plus",
        _ => return None,
    };
    one_sided_call(name, expr.clone())
}

/// A call as an operator with a side that does not count: a call would give a column its name.
fn one_sided_call(name: &str, arg: Expr) -> Option<Expr> {
    let op = Op::PGCustomBinaryOperator(vec![ONE_SIDED.to_owned(), name.to_owned()]);
    Some(binary(Expr::value(ast::Value::Null), op, arg))
}

/// A value that is taken for one element of an array: the pass refuses it if it is an array itself.
pub(super) fn element(value: Expr) -> Expr {
    match value {
        Expr::Value(ref own) if !matches!(own.value, ast::Value::Placeholder(_)) => value,
        value => function("pg_element", vec![value]),
    }
}

/// A literal without a type.
pub(crate) fn text(text: &str) -> Expr {
    Expr::value(ast::Value::SingleQuotedString(text.to_owned()))
}

fn is_least(expr: &Expr) -> bool {
    is_number(expr) && ["2147483648", "9223372036854775808"].contains(&&*expr.to_string())
}

/// The digits of a number in any brackets, and whether a minus stands before them.
fn signed_number(expr: &Expr) -> Option<(&str, bool)> {
    match expr {
        Expr::Nested(inner) => signed_number(inner),
        Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr } => {
            signed_number(expr).map(|(digits, is_negative)| (digits, !is_negative))
        }
        Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(text, _), .. }) => {
            Some(text.strip_prefix('-').map_or((text, false), |digits| (digits, true)))
        }
        _ => None,
    }
}

/// A minus becomes part of a number, as in PostgreSQL's parser: `-(-1)` is the constant 1.
fn negated(expr: &Expr) -> Option<Expr> {
    let (digits, was_negative) = signed_number(expr)?;
    let plain = number(digits.to_owned());
    Some(match was_negative {
        true => plain,
        false if is_least(&plain) => number(format!("-{digits}")),
        false => Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr: Box::new(plain) },
    })
}

fn number(text: String) -> Expr {
    Expr::value(ast::Value::Number(text, false))
}

fn is_number(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(value) if matches!(value.value, ast::Value::Number(..)))
}

fn is_character(value: &ast::Value) -> bool {
    matches!(value, ast::Value::SingleQuotedString(text) if text.chars().count() == 1)
}

pub(crate) fn function(name: &str, args: Vec<Expr>) -> Expr {
    let unnamed = |e| ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(e));
    Expr::Function(ast::Function {
        name: ast::ObjectName::from(vec![ast::Ident::new(name)]),
        uses_odbc_syntax: false,
        parameters: ast::FunctionArguments::None,
        args: ast::FunctionArguments::List(ast::FunctionArgumentList {
            duplicate_treatment: None,
            args: args.into_iter().map(unnamed).collect(),
            clauses: vec![],
        }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: vec![],
    })
}

/// The columns of a row.
pub(crate) fn columns(expr: &Expr) -> Option<Vec<Expr>> {
    match expr {
        Expr::Tuple(columns) => Some(columns.clone()),
        Expr::Nested(inner) => columns(inner),
        Expr::Function(call) if call.name.to_string().eq_ignore_ascii_case("row") => {
            let ast::FunctionArguments::List(list) = &call.args else { return None };
            let column = |arg: &ast::FunctionArg| match arg {
                ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(e)) => Some(e.clone()),
                _ => None,
            };
            list.args.iter().map(column).collect()
        }
        _ => None,
    }
}

fn rows(expr: &Expr) -> SqlResult<Option<Expr>> {
    match expr {
        // A row is NULL if all its columns are, and not NULL if none is.
        Expr::IsNull(row) => Ok(columns(row).and_then(|row| of_each(row, Expr::IsNull))),
        Expr::IsNotNull(row) => Ok(columns(row).and_then(|row| of_each(row, Expr::IsNotNull))),
        Expr::BinaryOp { left, op, right } => match (columns(left), columns(right)) {
            (Some(mut left), Some(right)) if *op == Op::Overlaps => {
                left.extend(right);
                if left.len() != 4 {
                    let message = "wrong number of parameters on left side of OVERLAPS expression";
                    return Err(SqlError::syntax(message));
                }
                Ok(Some(function("overlaps", left)))
            }
            (Some(left), Some(right)) => compare(op, &left, &right),
            (Some(_), None) if is_plain_value(right) => Err(no_operator("record", op, "integer")),
            (None, Some(_)) if is_plain_value(left) => Err(no_operator("integer", op, "record")),
            _ => Ok(None),
        },
        // Whether NULLs in them are equal depends in PostgreSQL on which items are constants.
        Expr::InList { expr, list, .. } if is_cast_row(expr) && list.iter().any(is_cast_row) => {
            Err(SqlError::unsupported("IN of row constructors with casts")
                .with_hint("Leave the casts out."))
        }
        Expr::InList { expr, list, negated } => {
            let Some(left) = columns(expr) else { return Ok(None) };
            let mut equals = Vec::with_capacity(list.len());
            for item in list {
                let Some(right) = columns(item) else { return Ok(None) };
                let Some(equal) = compare(&Op::Eq, &left, &right)? else { return Ok(None) };
                watchdog::step();
                equals.push(equal);
            }
            let any = balanced(equals, |left, right| binary(left, Op::Or, right));
            Ok(any.map(|any| match negated {
                true => Expr::UnaryOp {
                    op: ast::UnaryOperator::Not,
                    expr: Box::new(Expr::Nested(Box::new(any))),
                },
                false => Expr::Nested(Box::new(any)),
            }))
        }
        _ => Ok(None),
    }
}

/// `ROW(…)::type`, of a type that a user made.
fn is_cast_row(expr: &Expr) -> bool {
    matches!(expr, Expr::Cast { expr, data_type: ast::DataType::Custom(..), .. }
        if columns(expr).is_some() || is_cast_row(expr))
}

/// A condition on each column of a row.
fn of_each(columns: Vec<Expr>, condition: fn(Box<Expr>) -> Expr) -> Option<Expr> {
    let conditions = columns.into_iter().map(|column| condition(Box::new(column)));
    balanced(conditions.collect(), |left, right| binary(left, Op::And, right))
}

/// Whether it is a number: a value that is no row.
fn is_plain_value(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(value) if matches!(value.value, ast::Value::Number(..)))
}

fn no_operator(left: &str, op: &Op, right: &str) -> SqlError {
    SqlError::new(
        quorate_types::error::SqlState::UNDEFINED_FUNCTION,
        format!("operator does not exist: {left} {op} {right}"),
    )
}

fn binary(left: Expr, op: Op, right: Expr) -> Expr {
    Expr::Nested(Box::new(Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) }))
}

/// Two rows compared column by column, from the left.
pub(super) fn compare(op: &Op, left: &[Expr], right: &[Expr]) -> SqlResult<Option<Expr>> {
    if !matches!(op, Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq) {
        return Ok(None);
    }
    if left.len() != right.len() {
        return Err(SqlError::syntax("unequal number of entries in row expressions"));
    }
    let strict = match op {
        Op::LtEq => Op::Lt,
        Op::GtEq => Op::Gt,
        other => other.clone(),
    };
    let mut result: Option<Expr> = None;
    for (i, (l, r)) in left.iter().zip(right).enumerate().rev() {
        let last = i + 1 == left.len();
        let pair = |op: Op| binary(l.clone(), op, r.clone());
        result = Some(match (op, result) {
            (Op::Eq, Some(rest)) => binary(pair(Op::Eq), Op::And, rest),
            (Op::NotEq, Some(rest)) => binary(pair(Op::NotEq), Op::Or, rest),
            (_, Some(rest)) => {
                let tie = binary(pair(Op::Eq), Op::And, rest);
                binary(pair(strict.clone()), Op::Or, tie)
            }
            (op, None) if last => pair(op.clone()),
            (_, None) => return Ok(None),
        });
    }
    Ok(result)
}
