//! Constants and parameters.

use quorate_syntax::fingerprint::PARAMS_MAX;
use quorate_types::error::{Mention, SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::numeric::Numeric;
use quorate_types::text::from_text;
use quorate_types::{FormatSettings, NUMERIC_PRECISION_MAX, PgType, Simple, style};
use sqlparser::ast::{self, UnaryOperator, Value};
use sqlparser::tokenizer::Location;

use super::{Binder, error};
use crate::tree::{Expr, Kind};

/// The digits of a number with the signs before it, which belong to the constant.
pub(crate) fn signed_number(expr: &ast::Expr) -> Option<String> {
    match expr {
        ast::Expr::Nested(inner) => signed_number(inner),
        ast::Expr::UnaryOp { op: UnaryOperator::Minus, expr } => {
            signed_number(expr).map(|digits| {
                digits.strip_prefix('-').map_or_else(|| format!("-{digits}"), String::from)
            })
        }
        ast::Expr::Value(ast::ValueWithSpan { value: Value::Number(digits, _), span: _ }) => {
            Some(digits.replace('_', ""))
        }
        _ => None,
    }
}

/// A number, in the first of `integer`, `bigint` and `numeric` that holds it.
pub(super) fn number(digits: &str) -> SqlResult<Expr> {
    if let Ok(value) = digits.parse::<i64>() {
        let ty = if i32::try_from(value).is_ok() { PgType::Int4 } else { PgType::Int8 };
        return Ok(Expr::constant(Datum::Int(value), ty));
    }
    let value = Numeric::parse(digits)?;
    // A number with limits is computed with faster.
    if let Numeric::Finite { ref mantissa, scale } = value
        && let Some(small) = mantissa.to_i128()
        && let digits = small.unsigned_abs().checked_ilog10().map_or(1, |log| log + 1)
        && let precision @ ..NUMERIC_PRECISION_MAX = digits.max(scale.into())
    {
        let ty = PgType::Numeric(Some((precision as u8, scale as i8)));
        return Ok(Expr::constant(Datum::Decimal(small), ty));
    }
    Ok(Expr::constant(value.to_bytes(), PgType::Numeric(None)))
}

/// A string literal, which gets its type from its context.
pub(super) fn unknown(text: &str) -> Expr {
    Expr::constant(text.to_owned(), PgType::Unknown)
}

impl Binder<'_> {
    pub(super) fn literal(&mut self, value: &Value) -> SqlResult<Expr> {
        let bits = |text: String| {
            let ty = PgType::Simple(Simple::Bit(None));
            Ok(Expr::constant(from_text(&text, ty)?, ty))
        };
        match value {
            Value::Null => Ok(Expr::null(PgType::Unknown)),
            Value::Boolean(value) => Ok(Expr::boolean(*value)),
            Value::Number(digits, _) => number(&digits.replace('_', "")),
            Value::SingleQuotedString(text)
            | Value::EscapedStringLiteral(text)
            | Value::UnicodeStringLiteral(text)
            | Value::DollarQuotedString(ast::DollarQuotedString { value: text, tag: _ }) => {
                Ok(unknown(text))
            }
            Value::NationalStringLiteral(text) => {
                Ok(Expr::constant(text.clone(), PgType::Char(None)))
            }
            Value::HexStringLiteral(digits) => bits(format!("x{digits}")),
            Value::SingleQuotedByteStringLiteral(digits) => bits(format!("b{digits}")),
            Value::Placeholder(name) => self.parameter(name),
            other => Err(SqlError::syntax(format!("syntax error at or near \"{other}\""))),
        }
    }

    fn parameter(&mut self, name: &str) -> SqlResult<Expr> {
        let Some(number) = name.strip_prefix('$').and_then(|digits| digits.parse::<usize>().ok())
        else {
            return Err(SqlError::syntax(format!("syntax error at or near \"{name}\"")));
        };
        if let Some(value) = self.variable(&[name.to_owned()])? {
            return Ok(value);
        }
        if !(1..=PARAMS_MAX).contains(&number) || self.reader.is_stored || self.variables.is_some()
        {
            return error(SqlState::UNDEFINED_PARAMETER, format!("there is no parameter {name}"));
        }
        if self.params.len() < number {
            self.params.resize(number, None);
        }
        // A string gets a type anew for each use, as on the left of `BETWEEN`.
        let is_string = self.lifted_strings.binary_search(&(number - 1)).is_ok();
        let ty = self.params[number - 1].filter(|_| !is_string).unwrap_or(PgType::Unknown);
        Ok(Expr::new(Kind::Param(number - 1), ty, Vec::new()))
    }

    /// Records a place at which the text has a parameter.
    pub(super) fn note_parameter(&mut self, value: &Expr, at: Location) {
        if let Kind::Param(number) = value.kind {
            let (first, is_repeated) = self.first_uses.entry(number).or_insert((at, false));
            *is_repeated |= *first != at;
        }
    }

    /// Converts a parameter that has its type from another place in the text, if this place needs a
    /// text instead or the other way round. PostgreSQL refuses such a statement.
    pub(super) fn retyped(&mut self, value: Expr, to: PgType) -> SqlResult<Expr> {
        let is_repeated = matches!(value.kind, Kind::Param(number)
            if self.first_uses.get(&number).is_some_and(|(_, is_repeated)| *is_repeated));
        let is_typed = value.ty != PgType::Unknown && to != PgType::Unknown;
        match is_repeated && is_typed && value.ty.is_string() != to.is_string() {
            true => self.convert(value, to.without_modifier(), false),
            false => Ok(value),
        }
    }

    /// Says that the parameters from this place on stand for literals.
    #[must_use]
    pub fn with_lifted(self, first_lifted: usize) -> Self {
        let lifted = first_lifted..self.params.len();
        let lifted_strings = lifted.filter(|place| self.params[*place].is_none()).collect();
        Self { first_lifted, lifted_strings, ..self }
    }

    /// Reads the statement's own literals with these settings instead of the current ones.
    #[must_use]
    pub fn with_literal_style(self, literal_style: Option<FormatSettings>) -> Self {
        Self { literal_style, ..self }
    }

    /// The value of a quoted literal.
    pub(super) fn read_literal(&self, text: &str, ty: PgType) -> SqlResult<Datum<'static>> {
        let read = || from_text(text, ty).map_err(|error| error.about(Mention::Literal, text));
        match self.literal_style.filter(|_| self.reader.depth == 0 && self.inlining.is_empty()) {
            Some(prepared_in) => style::with(prepared_in, read),
            None => read(),
        }
    }

    /// A new parameter after those of the statement's text.
    pub(super) fn extra_parameter(&mut self, ty: PgType) -> Expr {
        self.params.push(Some(ty));
        Expr::new(Kind::Param(self.params.len() - 1), ty, Vec::new())
    }
}
