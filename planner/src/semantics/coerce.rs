//! One expression after another gets PostgreSQL's types and meaning. Children come first.

use datafusion::arrow::datatypes::FieldRef;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, Result as DfResult, ScalarValue};
use datafusion::logical_expr::expr::{Case, Cast, Like, ScalarFunction};
use datafusion::logical_expr::{
    Aggregate, BinaryExpr, Expr, ExprSchemable, Operator, ReturnFieldArgs,
};
use quorate_batch::error::{OrDf as _, OrSql as _};
use quorate_batch::functions::adapter::{arg_of, call, called};
use quorate_batch::functions::once::{self, Pass};
use quorate_functions::call::{Arg, Resolved};
use quorate_functions::cast::{Context, allowed, is_text};
use quorate_functions::resolve::common::common_type;
use quorate_functions::session::{RELATION_NAME, RELATION_OID};
use quorate_functions::{REGISTRY, resolve};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::{PgType, Simple, TYPE_KEY, watchdog};

use super::compare::{compare, in_list, in_subquery, is_comparison, range, set_comparison};
use super::windows;

/// Operators of a chain that stays whole. Only such a chain is folded or finds an index.
const CHAIN_MAX: usize = 48;
/// Operators in each further piece of a longer one.
const PIECE_MAX: usize = 12;

/// What an expression is taken for: its type, and its value if it is a literal.
pub fn arg(expr: &Expr, schema: &DFSchema) -> SqlResult<Arg> {
    match expr {
        Expr::Alias(alias) => return arg(&alias.expr, schema),
        Expr::Placeholder(p) if p.field.is_none() => {
            return Ok(Arg { ty: PgType::Unknown, literal: None });
        }
        _ => {}
    }
    arg_of(&field_of(expr, schema).or_sql()?, literal_of(expr))
}

fn literal_of(expr: &Expr) -> Option<&ScalarValue> {
    match expr {
        Expr::Literal(value, _) => Some(value),
        _ => None,
    }
}

/// The field of an expression, whatever its name. DataFusion's own way makes the name of every
/// expression within, which takes quadratic time in chains of our functions.
fn field_of(expr: &Expr, schema: &DFSchema) -> DfResult<FieldRef> {
    match expr {
        Expr::ScalarFunction(ScalarFunction { func, args })
            if once::is_one(func)
                && let [_, body] = &args[..] =>
        {
            field_of(body, schema)
        }
        Expr::ScalarFunction(ScalarFunction { func, args }) if called(func).is_some() => {
            let fields =
                args.iter().map(|arg| field_of(arg, schema)).collect::<DfResult<Vec<_>>>()?;
            let literals: Vec<_> = args.iter().map(literal_of).collect();
            func.return_field_from_args(ReturnFieldArgs {
                arg_fields: &fields,
                scalar_arguments: &literals,
            })
        }
        _ => Ok(expr.to_field(schema)?.1),
    }
}

/// The metadata that tells a type.
pub fn told(ty: PgType) -> FieldMetadata {
    FieldMetadata::from(ty.metadata())
}

/// A literal of a type.
pub fn tagged(value: ScalarValue, ty: PgType) -> Expr {
    Expr::Literal(value, Some(FieldMetadata::from(ty.metadata())))
}

/// What the field of an expression tells of its type.
pub fn told_type(expr: &Expr, schema: &DFSchema) -> DfResult<Option<String>> {
    Ok(field_of(expr, schema)?.metadata().get(TYPE_KEY).cloned())
}

/// The same of a branch. One whose label hides what its value tells needs that label around it.
fn told_by_branch(expr: &Expr, schema: &DFSchema) -> DfResult<Option<String>> {
    let has_label = matches!(expr, Expr::ScalarFunction(f) if called(&f.func) == Some("pg_label"));
    Ok(told_type(expr, schema)?.or_else(|| has_label.then(String::new)))
}

/// The expression with a field that tells exactly this, its type or nothing: unions and clients
/// look at it. The value stays as it is.
pub fn labelled(expr: Expr, ty: Option<PgType>, schema: &DFSchema) -> SqlResult<Expr> {
    let label = ty.map(|ty| ty.tag());
    if told_type(&expr, schema).or_sql()? == label {
        return Ok(expr);
    }
    let expr = unlabelled(expr);
    if let Expr::Literal(value, _) = expr {
        return Ok(Expr::Literal(value, ty.map(told)));
    }
    Ok(label_on(expr, ty))
}

fn label_on(expr: Expr, ty: Option<PgType>) -> Expr {
    let label = ty.map_or_else(String::new, |ty| ty.tag());
    call("pg_label", vec![expr, tagged(ScalarValue::Utf8(Some(label)), PgType::Text)])
}

/// The expression without a label, for where only the value counts. Arrays and JSON keep theirs:
/// their bytes mean nothing without it.
pub fn bare(expr: Expr) -> Expr {
    let label = match &expr {
        Expr::ScalarFunction(f) if called(&f.func) == Some("pg_label") => f.args.get(1),
        _ => return expr,
    };
    let told = match label.and_then(literal_of) {
        Some(ScalarValue::Utf8(Some(name))) => PgType::parse_display(name),
        _ => None,
    };
    match told {
        Some(
            PgType::Array(_) | PgType::Json | PgType::Jsonb | PgType::Enum(_) | PgType::Simple(_),
        ) => expr,
        _ => unlabelled(expr),
    }
}

fn unlabelled(expr: Expr) -> Expr {
    match expr {
        Expr::ScalarFunction(mut f) if called(&f.func) == Some("pg_label") => f.args.swap_remove(0),
        other => other,
    }
}

/// What the field of several values brought to one type has to tell: a modifier if all of them
/// have it, and what the Arrow type does not.
pub fn to_tell(ty: PgType, values: &[Option<String>]) -> Option<PgType> {
    let name = ty.tag();
    let agreed = values.iter().all(|told| told.as_ref() == Some(&name));
    let modified = agreed && ty != ty.without_modifier();
    (modified || PgType::of_arrow(&ty.arrow()) != Some(ty)).then_some(ty)
}

/// The result of several values brought to one type.
fn joined(expr: Expr, ty: PgType, values: &[Option<String>], schema: &DFSchema) -> SqlResult<Expr> {
    if let Some(ty) = to_tell(ty, values) {
        return labelled(expr, Some(ty), schema);
    }
    // DataFusion takes the field of one of the values, with all that it tells.
    let name = ty.tag();
    let other = |told: &Option<String>| told.as_ref().is_some_and(|told| *told != name);
    Ok(if values.iter().any(other) { label_on(expr, None) } else { expr })
}

/// The whole expression with PostgreSQL's meaning.
pub fn expression(expr: Expr, schema: &DFSchema) -> DfResult<Transformed<Expr>> {
    // What DataFusion has made of `GROUPING(…)` counts in types of its own.
    let set = Aggregate::INTERNAL_GROUPING_ID;
    if schema.has_column_with_unqualified_name(set)
        && expr.column_refs().iter().any(|c| c.name == set)
    {
        return Ok(Transformed::no(expr));
    }
    expr.transform_up(|e| Ok(Transformed::yes(node(e, schema).or_df()?)))
}

/// The expression that `body` builds around an operand that it reads several times.
pub fn shared(
    operand: Expr,
    schema: &DFSchema,
    body: impl FnOnce(Expr) -> SqlResult<Expr>,
) -> SqlResult<Expr> {
    if !once::is_large(&operand) && !once::is_volatile(&operand) {
        return body(operand);
    }
    let field = field_of(&operand, schema).or_sql()?;
    once::with(Pass::Meaning, (operand, &field), body)
}

fn node(expr: Expr, schema: &DFSchema) -> SqlResult<Expr> {
    watchdog::step();
    Ok(match expr {
        Expr::Literal(value, None) => literal(value)?,
        Expr::BinaryExpr(binary) => binary_expr(binary, schema)?,
        Expr::Not(inner) => Expr::Not(Box::new(boolean(*inner, "NOT", schema)?)),
        Expr::IsTrue(e) => Expr::IsTrue(Box::new(boolean(*e, "IS TRUE", schema)?)),
        Expr::IsFalse(e) => Expr::IsFalse(Box::new(boolean(*e, "IS FALSE", schema)?)),
        Expr::IsNotTrue(e) => Expr::IsNotTrue(Box::new(boolean(*e, "IS NOT TRUE", schema)?)),
        Expr::IsNotFalse(e) => Expr::IsNotFalse(Box::new(boolean(*e, "IS NOT FALSE", schema)?)),
        Expr::IsUnknown(e) => Expr::IsUnknown(Box::new(boolean(*e, "IS UNKNOWN", schema)?)),
        Expr::IsNotUnknown(e) => {
            Expr::IsNotUnknown(Box::new(boolean(*e, "IS NOT UNKNOWN", schema)?))
        }
        Expr::IsNull(row) if is_row(&row, schema) => row_is(*row, true),
        Expr::IsNotNull(row) if is_row(&row, schema) => row_is(*row, false),
        Expr::Negative(inner) => our_call("pg_neg", vec![*inner], schema)?,
        Expr::Between(between) => range(between, schema)?,
        Expr::Case(Case { expr: Some(subject), when_then_expr, else_expr }) => {
            let case = |subject| Case::new(Some(Box::new(subject)), when_then_expr, else_expr);
            shared(*subject, schema, |subject| case_expr(case(subject), schema))?
        }
        Expr::Case(case) => case_expr(case, schema)?,
        Expr::Cast(cast) => {
            let to = PgType::of_field(&cast.field)?;
            explicit_cast(*cast.expr, to, schema)?
        }
        Expr::TryCast(_) => return Err(SqlError::unsupported("TRY_CAST")),
        Expr::Like(like) => like_expr(like, schema)?,
        Expr::ScalarFunction(function) => scalar_function(function, schema)?,
        Expr::AggregateFunction(function) => windows::aggregate(function, schema)?,
        Expr::WindowFunction(function) => windows::window(*function, schema)?,
        Expr::InList(list) => in_list(list, schema)?,
        Expr::InSubquery(query) => in_subquery(query, schema)?,
        Expr::SetComparison(comparison) => set_comparison(comparison, schema)?,
        // Its type was read before the pass knew what can be NULL.
        Expr::OuterReferenceColumn(field, column) => {
            let field = field.as_ref().clone().with_nullable(true);
            Expr::OuterReferenceColumn(std::sync::Arc::new(field), column)
        }
        Expr::Unnest(_)
        | Expr::HigherOrderFunction(_)
        | Expr::Lambda(_)
        | Expr::LambdaVariable(_)
        | Expr::ScalarVariable(..) => {
            return Err(SqlError::unsupported("an array or variable expression"));
        }
        other => other,
    })
}

fn is_row(expr: &Expr, schema: &DFSchema) -> bool {
    arg(expr, schema).is_ok_and(|arg| matches!(arg.ty, PgType::Simple(Simple::Row(_))))
}

/// Whether all fields of a row are NULL, or none is.
fn row_is(row: Expr, null: bool) -> Expr {
    call("pg_row_is", vec![row, tagged(ScalarValue::Boolean(Some(null)), PgType::Bool)])
}

/// Literals as the SQL text has them: integers are as small as they can be from `integer` on.
fn literal(value: ScalarValue) -> SqlResult<Expr> {
    Ok(match value {
        ScalarValue::Int64(Some(v)) => match i32::try_from(v) {
            Ok(small) => Expr::Literal(ScalarValue::Int32(Some(small)), None),
            Err(_) => Expr::Literal(ScalarValue::Int64(Some(v)), None),
        },
        ScalarValue::UInt64(Some(v)) => {
            Expr::Literal(ScalarValue::Decimal128(Some(i128::from(v)), 20, 0), None)
        }
        ScalarValue::Decimal128(Some(v), _, s) if s < 0 => {
            let power = 10i128.checked_pow(u32::from(s.unsigned_abs()));
            let whole = power.and_then(|p| v.checked_mul(p));
            let whole = whole.ok_or_else(|| SqlError::unsupported("a number this large"))?;
            Expr::Literal(ScalarValue::Decimal128(Some(whole), 38, 0), None)
        }
        ScalarValue::Decimal256(Some(v), _, s) => match (v.to_i128(), u16::try_from(s)) {
            (Some(small), Ok(_)) if s <= 38 => {
                Expr::Literal(ScalarValue::Decimal128(Some(small), 38, s), None)
            }
            (_, Ok(scale)) => {
                let number = quorate_types::numeric::Numeric::Finite { mantissa: v, scale };
                Expr::Literal(ScalarValue::LargeBinary(Some(number.to_bytes())), None)
            }
            _ => return Err(SqlError::unsupported("a number this large")),
        },
        other => Expr::Literal(other, None),
    })
}

/// An expression brought to a type as an operand is.
pub fn implicit(expr: Expr, to: PgType, schema: &DFSchema) -> SqlResult<Expr> {
    let from = arg(&expr, schema)?.ty;
    convert(expr, from, to, false)
}

/// Converts, whether or not there is an implicit cast.
pub fn convert(expr: Expr, from: PgType, to: PgType, explicit: bool) -> SqlResult<Expr> {
    if from == to {
        return Ok(expr);
    }
    match expr {
        Expr::Literal(value, _) => {
            let value = quorate_batch::scalar::convert_literal(&value, from, to, explicit)?;
            return Ok(tagged(value, to));
        }
        Expr::Placeholder(mut placeholder) if from == PgType::Unknown => {
            let base = to.without_modifier();
            placeholder.field = Some(std::sync::Arc::new(base.field("", true)));
            return convert(Expr::Placeholder(placeholder), base, to, explicit);
        }
        _ => {}
    }
    if from == PgType::RegClass && to.is_string() {
        return convert(call(RELATION_NAME, vec![expr]), PgType::Text, to, explicit);
    }
    if to == PgType::RegClass && from.is_string() {
        return Ok(call(RELATION_OID, vec![convert(expr, from, PgType::Text, explicit)?]));
    }
    let wider = matches!(
        (from, to),
        (PgType::Int2, PgType::Int4 | PgType::Int8)
            | (PgType::Int4 | PgType::Oid, PgType::Int8)
            | (PgType::Int2 | PgType::Int4 | PgType::Float4, PgType::Float8)
    );
    if wider {
        return Ok(Expr::Cast(Cast::new(Box::new(expr), to.arrow())));
    }
    // Nothing to do to the value; where the type is to be told, a label tells it.
    let cuts = to != to.without_modifier() || matches!(to, PgType::Name | PgType::Byte);
    if is_kept_alike(from, to) && !cuts && !explicit {
        return Ok(expr);
    }
    let name = if explicit { "pg_cast" } else { "pg_assign" };
    let target = tagged(ScalarValue::Utf8(Some(to.tag())), PgType::Text);
    Ok(call(name, vec![expr, target]))
}

/// Whether values of both types are the same in arrays of Arrow.
fn is_kept_alike(from: PgType, to: PgType) -> bool {
    from.arrow() == to.arrow()
        && match (from, to) {
            (PgType::Array(_), _) | (_, PgType::Array(_)) => {
                // Numbers with limits are kept otherwise than those without.
                from.without_modifier() == to.without_modifier()
                    && matches!(from, PgType::Array(quorate_types::Element::Varchar(_)))
            }
            (PgType::Simple(from), PgType::Simple(to)) => from.with_length(None) == to,
            (PgType::Json, PgType::Jsonb) => false,
            _ => true,
        }
}

fn explicit_cast(expr: Expr, to: PgType, schema: &DFSchema) -> SqlResult<Expr> {
    let from = arg(&expr, schema)?.ty;
    if allowed(from, to).is_none() {
        return Err(SqlError::new(
            SqlState::CANNOT_COERCE,
            format!("cannot cast type {} to {}", from.sql_name(), to.sql_name()),
        ));
    }
    if from == to { Ok(expr) } else { convert(bare(expr), from, to, true) }
}

/// An expression brought to the type of the column it is assigned to.
pub fn assignment(expr: Expr, from: PgType, to: PgType, column: &str) -> SqlResult<Expr> {
    match allowed(from, to) {
        Some(Context::Implicit | Context::Assignment) => convert(expr, from, to, false),
        _ => Err(SqlError::new(
            SqlState::DATATYPE_MISMATCH,
            format!(
                "column \"{column}\" is of type {} but expression is of type {}",
                to.sql_name(),
                from.sql_name()
            ),
        )
        .with_hint("You will need to rewrite or cast the expression.")),
    }
}

/// A condition.
pub fn boolean(expr: Expr, place: &str, schema: &DFSchema) -> SqlResult<Expr> {
    let ty = arg(&expr, schema)?.ty;
    match ty {
        PgType::Bool => Ok(expr),
        PgType::Unknown => convert(expr, ty, PgType::Bool, false),
        other => Err(SqlError::new(
            SqlState::DATATYPE_MISMATCH,
            format!("argument of {place} must be type boolean, not type {}", other.sql_name()),
        )),
    }
}

fn binary_expr(binary: BinaryExpr, schema: &DFSchema) -> SqlResult<Expr> {
    let BinaryExpr { left, op, right } = binary;
    let (left, right) = (*left, *right);
    let name = match op {
        Operator::And | Operator::Or => {
            let place = if op == Operator::And { "AND" } else { "OR" };
            let left = boolean(left, place, schema)?;
            let right = boolean(right, place, schema)?;
            return Ok(Expr::BinaryExpr(BinaryExpr::new(Box::new(left), op, Box::new(right))));
        }
        op if is_comparison(op) => return compare(op, left, right, schema),
        Operator::IsDistinctFrom | Operator::IsNotDistinctFrom => {
            return compare(op, left, right, schema);
        }
        Operator::LikeMatch
        | Operator::ILikeMatch
        | Operator::NotLikeMatch
        | Operator::NotILikeMatch => {
            let negated = matches!(op, Operator::NotLikeMatch | Operator::NotILikeMatch);
            let fold = matches!(op, Operator::ILikeMatch | Operator::NotILikeMatch);
            let like = Like::new(negated, Box::new(left), Box::new(right), None, fold);
            return like_expr(like, schema);
        }
        Operator::Plus => "pg_add",
        Operator::Minus => "pg_sub",
        Operator::Multiply => "pg_mul",
        Operator::Divide => "pg_div",
        Operator::Modulo => "pg_mod",
        Operator::StringConcat => "pg_concat",
        Operator::BitwiseAnd => "pg_bitand",
        Operator::BitwiseOr => "pg_bitor",
        Operator::BitwiseXor => "pg_bitxor",
        Operator::BitwiseShiftLeft => "pg_shl",
        Operator::BitwiseShiftRight => "pg_shr",
        other => return Err(SqlError::unsupported(format_args!("the operator {other}"))),
    };
    our_call(name, vec![left, right], schema)
}

/// What LIKE and regular expressions look into, blanks of `char(n)` and all.
fn matched_text(expr: Expr, schema: &DFSchema) -> SqlResult<Expr> {
    match arg(&expr, schema)?.ty {
        PgType::Char(_) => Ok(call("pg_raw", vec![bare(expr)])),
        _ => pattern_text(expr, schema),
    }
}

/// What they look for: a `char(n)` is taken as a text, without its blanks.
fn pattern_text(expr: Expr, schema: &DFSchema) -> SqlResult<Expr> {
    match arg(&expr, schema)?.ty {
        ty if is_text(ty) => convert(bare(expr), ty, PgType::Text, false),
        PgType::Bytea => Err(SqlError::unsupported("a pattern of bytes")),
        ty => Err(SqlError::new(
            SqlState::UNDEFINED_FUNCTION,
            format!("operator does not exist: {} ~~ text", ty.sql_name()),
        )),
    }
}

/// The expression without a cast that DataFusion put around it by itself: the types that SQL text
/// names are recognized by their metadata.
pub fn without_silent_cast(expr: Expr) -> Expr {
    match expr {
        Expr::Cast(cast)
            if !cast.field.metadata().contains_key(quorate_types::TYPE_KEY)
                && matches!(*cast.expr, Expr::Literal(..) | Expr::Placeholder(_)) =>
        {
            *cast.expr
        }
        Expr::Literal(value, metadata)
            if value.is_null()
                && metadata
                    .as_ref()
                    .is_none_or(|m| !m.inner().contains_key(quorate_types::TYPE_KEY)) =>
        {
            Expr::Literal(ScalarValue::Null, metadata)
        }
        other => other,
    }
}

fn case_expr(case: Case, schema: &DFSchema) -> SqlResult<Expr> {
    let Case { expr, when_then_expr, else_expr } = case;
    // PostgreSQL looks at ELSE first; without one it is NULL, which has no type of its own.
    let null = Expr::Literal(ScalarValue::Null, None);
    let results = || {
        let otherwise = else_expr.as_deref().unwrap_or(&null);
        std::iter::once(otherwise).chain(when_then_expr.iter().map(|(_, then)| then.as_ref()))
    };
    let types = results().map(|value| arg(value, schema)).collect::<SqlResult<Vec<_>>>()?;
    let told = results()
        .map(|value| told_by_branch(value, schema))
        .collect::<DfResult<Vec<_>>>()
        .or_sql()?;
    let ty = common_type("CASE", &types)?;
    let mut whens = Vec::with_capacity(when_then_expr.len());
    for (when, then) in when_then_expr {
        let when = match &expr {
            Some(subject) => {
                let mut subject = (**subject).clone();
                // Without a type it is text, which makes a text of a `citext`.
                if arg(&subject, schema)?.ty == PgType::Unknown
                    && arg(&when, schema)?.ty == PgType::Simple(Simple::Citext)
                {
                    subject = implicit(subject, PgType::Text, schema)?;
                }
                compare(Operator::Eq, subject, *when, schema)?
            }
            None => boolean(*when, "CASE/WHEN", schema)?,
        };
        whens.push((Box::new(when), Box::new(value_of(*then, ty, schema)?)));
    }
    let otherwise = else_expr.map(|e| value_of(*e, ty, schema)).transpose()?;
    let case = Expr::Case(Case::new(None, whens, otherwise.map(Box::new)));
    joined(case, ty, &told, schema)
}

/// A branch of an expression whose type is labelled on the enclosing expression.
fn value_of(expr: Expr, ty: PgType, schema: &DFSchema) -> SqlResult<Expr> {
    implicit(expr, ty, schema).map(bare)
}

fn like_expr(like: Like, schema: &DFSchema) -> SqlResult<Expr> {
    // What is compared in small letters is so here, too.
    let insensitive =
        like.case_insensitive || arg(&like.expr, schema)?.ty == PgType::Simple(Simple::Citext);
    let expr = matched_text(*like.expr, schema)?;
    let mut pattern = pattern_text(*like.pattern, schema)?;
    let escape = like.escape_char.filter(|c| *c != '\\');
    if let Some(escape) = escape.or_else(|| ends_in_escape(&pattern).then_some('\\')) {
        let escape = tagged(ScalarValue::Utf8(Some(escape.to_string())), PgType::Text);
        pattern = call("pg_like_escape", vec![pattern, escape]);
    }
    // Without regard to case both are compared in small letters, of any script.
    let small = |e: Expr| if insensitive { call("lower", vec![e]) } else { e };
    let (expr, pattern) = (Box::new(small(expr)), Box::new(small(pattern)));
    Ok(Expr::Like(Like::new(like.negated, expr, pattern, None, false)))
}

/// Whether a constant pattern ends with a `\` that stands for nothing: an error for any value that
/// is matched against it.
fn ends_in_escape(pattern: &Expr) -> bool {
    let Expr::Literal(ScalarValue::Utf8(Some(text)), _) = pattern else { return false };
    text.chars().rev().take_while(|c| *c == '\\').count() % 2 == 1
}

fn scalar_function(function: ScalarFunction, schema: &DFSchema) -> SqlResult<Expr> {
    let ScalarFunction { func, args } = function;
    if let Some(name) = called(&func) {
        return match <[Expr; 2]>::try_from(args) {
            Ok([left, right]) if !quorate_functions::names::operator_symbol(name).is_empty() => {
                chained(left, schema, |left| our_call(name, vec![left, right], schema))
            }
            args => our_call(name, args.map_or_else(|args| args, Vec::from), schema),
        };
    }
    let name = func.name().to_owned();
    if REGISTRY.is_value(&name) || name == "quorate_parameter" || once::is_one(&func) {
        return Ok(Expr::ScalarFunction(ScalarFunction { func, args }));
    }
    // What DataFusion's planner made of a construct of the grammar.
    let ours = match name.as_str() {
        "date_part" => Some("extract"),
        other => REGISTRY.known(other),
    };
    match ours {
        Some(ours) => our_call(ours, args, schema),
        None => Err(SqlError::unsupported(format_args!("the function {name}"))),
    }
}

/// Calls that are nested in their first arguments, as the operators of `a + b + c` are.
fn chain_length(expr: &Expr) -> usize {
    fn first(expr: &Expr) -> Option<&Expr> {
        let Expr::ScalarFunction(call) = expr else { return None };
        called(&call.func).and(call.args.first())
    }
    std::iter::successors(first(expr), |expr| first(expr)).count()
}

/// The next operator of a chain. DataFusion's passes take cubic time in the depth of calls, so a
/// long chain is cut into pieces, each of which has the result of the one before as its operand.
fn chained(
    left: Expr,
    schema: &DFSchema,
    operator: impl FnOnce(Expr) -> SqlResult<Expr>,
) -> SqlResult<Expr> {
    let operand = match once::parts(left) {
        (left, None) if chain_length(&left) < CHAIN_MAX => return operator(left),
        (operand, Some(piece)) if (1..PIECE_MAX).contains(&chain_length(&piece)) => {
            return Ok(once::of_parts(operand, operator(piece)?));
        }
        (operand, Some(body)) if chain_length(&body) == 0 => {
            return operator(once::of_parts(operand, body));
        }
        (operand, Some(piece)) => once::of_parts(operand, piece),
        (left, None) => left,
    };
    let field = field_of(&operand, schema).or_sql()?;
    once::with(Pass::Meaning, (operand, &field), operator)
}

fn operator_of(name: &str) -> Option<Operator> {
    Some(match name {
        "pg_eq" | "pg_using" => Operator::Eq,
        "pg_ne" => Operator::NotEq,
        "pg_distinct" => Operator::IsDistinctFrom,
        "pg_same" => Operator::IsNotDistinctFrom,
        "pg_lt" => Operator::Lt,
        "pg_le" => Operator::LtEq,
        "pg_gt" => Operator::Gt,
        "pg_ge" => Operator::GtEq,
        _ => return None,
    })
}

fn our_call(name: &'static str, mut args: Vec<Expr>, schema: &DFSchema) -> SqlResult<Expr> {
    if name == "pg_using" {
        let types = args.iter().map(|e| arg(e, schema)).collect::<SqlResult<Vec<_>>>()?;
        common_type("JOIN/USING", &types)?;
    }
    if let (Some(op), 2) = (operator_of(name), args.len()) {
        let right = args.pop().unwrap_or_default();
        let left = args.pop().unwrap_or_default();
        return compare(op, left, right, schema);
    }
    let types = args.iter().map(|e| arg(e, schema)).collect::<SqlResult<Vec<_>>>()?;
    let resolved = resolve::function(name, &types)?;
    resolve::check_arguments(name, &types, &resolved)?;
    match name {
        "coalesce" => return coalesce(args, &resolved, schema),
        "nullif" => return nullif(args, schema),
        "pg_element" => return Ok(args.swap_remove(0)),
        "pg_cast" | "pg_assign" | "pg_key" | "pg_pad" | "pg_raw" => return Ok(call(name, args)),
        "pg_match" | "pg_imatch" | "pg_not_match" | "pg_not_imatch" => {
            let name = match (types[0].ty, name) {
                (PgType::Simple(Simple::Citext), "pg_match") => "pg_imatch",
                (PgType::Simple(Simple::Citext), "pg_not_match") => "pg_not_imatch",
                _ => name,
            };
            let (pattern, text) = (args.pop().unwrap_or_default(), args.pop().unwrap_or_default());
            let texts = vec![matched_text(text, schema)?, pattern_text(pattern, schema)?];
            return Ok(call(name, texts));
        }
        "pg_label" => {
            let told = (types[1].text() != Some("")).then_some(resolved.ret);
            return labelled(args.swap_remove(0), told, schema);
        }
        "pg_typeof" if args.len() == 1 => {
            let ty = types[0].ty.without_modifier().tag();
            args.push(tagged(ScalarValue::Utf8(Some(ty)), PgType::Text));
            return Ok(call(name, args));
        }
        "pg_typeof" => return Ok(call(name, args)),
        _ => {}
    }
    let extreme = matches!(name, "greatest" | "least");
    let values = if extreme { args.as_slice() } else { &[] };
    let told =
        values.iter().map(|e| told_type(e, schema)).collect::<DfResult<Vec<_>>>().or_sql()?;
    let mut converted = Vec::with_capacity(args.len());
    for ((arg, from), to) in args.into_iter().zip(&types).zip(&resolved.args) {
        let to = match (from.ty, *to) {
            // Strings of one Arrow type pass as they are.
            (from, PgType::Text) if from.is_string() && !matches!(from, PgType::Char(_)) => from,
            (_, to) => to,
        };
        converted.push(bare(convert(arg, from.ty, to, false)?));
    }
    let done = call(quorate_functions::names::planned_name(name), converted);
    if extreme { joined(done, resolved.ret, &told, schema) } else { Ok(done) }
}

/// The first value that is not NULL; the others are not computed.
fn coalesce(args: Vec<Expr>, resolved: &Resolved, schema: &DFSchema) -> SqlResult<Expr> {
    let ty = resolved.ret;
    let told =
        args.iter().map(|e| told_by_branch(e, schema)).collect::<DfResult<Vec<_>>>().or_sql()?;
    let mut values =
        args.into_iter().map(|e| value_of(e, ty, schema)).collect::<SqlResult<Vec<_>>>()?;
    let Some(last) = values.pop() else { return Err(SqlError::internal("COALESCE of nothing")) };
    if values.is_empty() {
        return joined(last, ty, &told, schema);
    }
    // A row of NULLs is there.
    let is_there = |value: Expr| match ty {
        PgType::Simple(Simple::Row(_)) => call("pg_key", vec![value]).is_not_null(),
        _ => value.is_not_null(),
    };
    let mut rest = last;
    for value in values.into_iter().rev() {
        rest = shared(value, schema, |value| {
            Ok(with_first_branch(is_there(value.clone()), value, rest))
        })?;
    }
    joined(rest, ty, &told, schema)
}

/// `CASE WHEN when THEN then ELSE otherwise END`, as one `CASE` if `otherwise` is one too.
fn with_first_branch(when: Expr, then: Expr, otherwise: Expr) -> Expr {
    let mut case = match otherwise {
        Expr::Case(case @ Case { expr: None, .. }) => case,
        other => Case::new(None, vec![], Some(Box::new(other))),
    };
    case.when_then_expr.insert(0, (Box::new(when), Box::new(then)));
    Expr::Case(case)
}

fn nullif(mut args: Vec<Expr>, schema: &DFSchema) -> SqlResult<Expr> {
    let (Some(other), Some(value)) = (args.pop(), args.pop()) else {
        return Err(SqlError::internal("NULLIF of nothing"));
    };
    let ty = resolve::nullif_type(&arg(&value, schema)?, &arg(&other, schema)?)?;
    let told = told_by_branch(&value, schema).or_sql()?;
    let case = shared(value, schema, |value| {
        let equal = compare(Operator::Eq, value.clone(), other, schema)?;
        let value = value_of(value, ty, schema)?;
        let null = tagged(ScalarValue::try_from(&ty.arrow()).or_sql()?, ty);
        let whens = vec![(Box::new(equal), Box::new(null))];
        Ok(Expr::Case(Case::new(None, whens, Some(Box::new(value)))))
    })?;
    joined(case, ty, &[told], schema)
}
