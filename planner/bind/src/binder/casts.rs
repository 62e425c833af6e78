//! Conversions: implicit ones, assignments and explicit casts.

use quorate_catalog::names::Names;
use quorate_catalog::names::objects::Objects;
use quorate_catalog::types::listed::{system_row_type, with_brackets};
use quorate_catalog::{DomainUse, object_name, pg_type, type_oid, user_type_name};
use quorate_functions::cast::{Context, allowed, keeps_value, string};
use quorate_functions::resolve::common::common_type;
use quorate_functions::session::{OBJECT_NAME, OBJECT_OID, RELATION_OID, TYPE_OID};
use quorate_types::array::element_of;
use quorate_types::datetime::has_relative_word;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::simple::object_ids;
use quorate_types::text::from_text;
use quorate_types::{Moment, PgType, RowType, Simple, style};
use sqlparser::ast;

use super::literals::{signed_number, unknown};
use super::object_names::needs_names;
use super::search::CONFIG;
use super::{Binder, error};
use crate::tree::{Expr, Kind};

/// The function that converts a `numeric` to a [`PgType::Wide`].
pub(super) const FIT_NUMERIC: &str = "pg_fit_numeric";

fn cast(expr: Expr, to: PgType, is_explicit: bool) -> Expr {
    // A number is converted alike either way, and the written cast must equal the implicit one.
    let is_explicit = is_explicit && !(to.is_number() && expr.ty.is_number());
    Expr::new(Kind::Cast { is_explicit }, to, vec![expr])
}

/// The type as which a text is read for a column. The fields of an interval decide the units.
pub(super) fn input_type(ty: PgType) -> PgType {
    if matches!(ty, PgType::Rounded(Moment::Fields(_), _)) { ty } else { ty.without_modifier() }
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether a literal is a date or a time whose value depends on when it is read.
pub fn is_moment(text: &str, ty: PgType) -> bool {
    use PgType::{Date, Time, Timestamp, TimestampTz};
    matches!(ty, Date | Time | Timestamp | TimestampTz | PgType::Simple(Simple::TimeTz))
        && has_relative_word(text)
}

/// Whether a valid literal has such a value anywhere, also in an array, a range or a row.
pub(crate) fn has_moment(text: &str, ty: PgType) -> bool {
    has_relative_word(text) && style::fixed(style::current(), || from_text(text, ty)).is_err()
}

/// The type that a call with one argument casts to, as `int4('1')` does.
pub(super) fn type_called(name: &str, argument: PgType) -> Option<PgType> {
    let ty = PgType::by_name(name)?;
    let is_plain =
        argument == PgType::Unknown || argument.is_string() || argument.typname() == name;
    let is_cast = is_plain && super::catalog_operators::has_listed_operators(ty);
    (is_cast || quorate_functions::REGISTRY.named(name).is_empty()).then_some(ty)
}

impl Binder<'_> {
    pub(super) fn names(&self) -> Names<'_> {
        Names::new(self.context.catalog, &self.reader.path).resolved_if(self.reader.is_resolved)
    }

    /// Converts an expression, whether or not its context permits that.
    pub(super) fn convert(&mut self, expr: Expr, to: PgType, is_explicit: bool) -> SqlResult<Expr> {
        let from = expr.ty;
        if from == to || to == PgType::Unknown {
            return Ok(expr);
        }
        self.require_cast(from, to);
        if let PgType::Wide(precision, scale) = to {
            let number = self.convert(expr, to.plain(), is_explicit)?;
            return self.call(
                FIT_NUMERIC,
                vec![number, Expr::int(precision.into()), Expr::int(scale.into())],
            );
        }
        if from == PgType::Unknown {
            let read_as = match expr.kind {
                Kind::Const(_) => input_type(to),
                Kind::Param(place)
                    if place >= self.first_lifted && input_type(to) != to.without_modifier() =>
                {
                    return Err(SqlError::unsupported("a parameter in place of this literal"));
                }
                _ => to.without_modifier(),
            };
            let typed = self.typed(expr, read_as)?;
            return self.convert(typed, to, is_explicit);
        }
        if let (Kind::Row, Some(row_type)) = (&expr.kind, RowType::in_type(to))
            && row_type.types().len() == expr.args.len()
        {
            let fields = expr.args.into_iter().map(|value| (String::new(), value)).collect();
            return self.row_of_type(fields, row_type, is_explicit);
        }
        let through = |binder: &mut Self, name, expr| {
            let value = binder.call(name, vec![expr])?;
            Ok(if value.ty == to { value } else { cast(value, to, is_explicit) })
        };
        match (from, to) {
            (PgType::RegClass | PgType::Simple(Simple::Reg(_)), _) if to.is_string() => {
                through(self, OBJECT_NAME, expr)
            }
            _ if element_of(to).unwrap_or(to).is_string()
                && needs_names(&expr)
                && !self.reader.is_fixed =>
            {
                let named = self.with_names(expr)?;
                self.convert(named, to, is_explicit)
            }
            (_, PgType::Simple(Simple::Reg(_))) if from.is_string() => {
                let oid = self.call(OBJECT_OID, vec![expr, Expr::text(to.typname())])?;
                Ok(cast(oid, to, is_explicit))
            }
            (_, CONFIG) if from.is_string() && self.has_configurations() => self.config_named(expr),
            (_, PgType::RegClass) if from.is_string() => through(self, RELATION_OID, expr),
            (_, PgType::RegType) if from.is_string() => through(self, TYPE_OID, expr),
            _ if keeps_value(from, to) => Ok(expr),
            _ => Ok(cast(expr, to, is_explicit)),
        }
    }

    /// Gives a type without a modifier to a literal or a parameter that has none.
    fn typed(&mut self, mut expr: Expr, ty: PgType) -> SqlResult<Expr> {
        match &expr.kind {
            Kind::Const(Datum::Null) => {
                Ok(Expr::null(ty)).inspect(|null| self.note_literal(&expr, Some(null)))
            }
            Kind::Const(value) => self
                .typed_literal(string(value)?, ty)
                .inspect(|value| self.note_literal(&expr, Some(value))),
            Kind::Param(place) => {
                // An object's name needs the catalog, which only a function has.
                let is_name = matches!(ty, PgType::RegClass | PgType::Simple(Simple::Reg(_)))
                    || ty == CONFIG && self.has_configurations();
                let param_type = if is_name { PgType::Text } else { ty };
                let known = *self.params[*place].get_or_insert(param_type);
                if *place >= self.first_lifted && known != param_type {
                    return Err(SqlError::unsupported("a parameter for a literal of two types"));
                }
                if allowed(known, ty) != Some(Context::Implicit)
                    && !known.is_string()
                    && !ty.is_string()
                {
                    let message =
                        format!("inconsistent types deduced for parameter ${}", place + 1);
                    let error = SqlError::new(SqlState::AMBIGUOUS_PARAMETER, message);
                    return Err(error.with_detail(format!(
                        "{} versus {}",
                        known.sql_name(),
                        ty.sql_name()
                    )));
                }
                Ok(Expr { ty: known, ..expr })
            }
            Kind::Collate(_) => {
                let inner = self.typed(expr.args.remove(0), ty)?;
                Ok(Expr::new(expr.kind, inner.ty, vec![inner]))
            }
            _ => Ok(Expr { ty: PgType::Text, ..expr }),
        }
    }

    fn typed_literal(&mut self, text: &str, ty: PgType) -> SqlResult<Expr> {
        let catalog = self.context.catalog;
        let oid = |oid: u32| Datum::Int(oid.into());
        let value = match ty {
            PgType::RegClass | PgType::RegType if text == "-" => oid(0),
            PgType::RegClass | PgType::RegType if is_digits(text) => from_text(text, PgType::Oid)?,
            PgType::RegClass => match self.relation_oid(&catalog.parts_of_name(text)?)? {
                Some(found) => {
                    self.require_name(found);
                    oid(found)
                }
                None => {
                    return Err(SqlError::undefined_written_relation(text));
                }
            },
            PgType::RegType => oid(type_oid(text, self.names())?),
            PgType::Simple(Simple::Reg(kind)) => {
                let objects = Objects { catalog: self.context.catalog, path: &self.reader.path };
                object_ids::bytes_of(objects.oid(kind, text)?).into()
            }
            CONFIG => self.config_literal(text)?,
            _ if let Some(now_us) = self.written_at_us.filter(|_| self.takes_notes()) => {
                style::at(now_us, || self.read_literal(text, ty))?
            }
            _ if is_moment(text, ty) => {
                self.has_moments = true;
                return Ok(cast(Expr::text(text), ty, true));
            }
            _ => self.read_literal(text, ty)?,
        };
        Ok(Expr::constant(value, ty))
    }

    /// Converts a value for a column.
    pub(super) fn assign(&mut self, expr: Expr, to: PgType, column: &str) -> SqlResult<Expr> {
        let expr = self.assigned_by_user(expr, to)?;
        let expr = if to.uncollated().is_string() { expr } else { self.retyped(expr, to)? };
        if is_assignable(&expr, to, Context::Assignment) {
            return self.convert(expr, to, false);
        }
        let to = to.sql_name();
        let from = expr.ty.sql_name();
        let message =
            format!("column \"{column}\" is of type {to} but expression is of type {from}");
        Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
            .with_hint("You will need to rewrite or cast the expression."))
    }

    /// Converts the argument of a clause or a construct.
    pub(super) fn argument(&mut self, expr: Expr, to: PgType, of: &str) -> SqlResult<Expr> {
        if is_assignable(&expr, to, Context::Assignment) {
            return self.convert(expr, to, false);
        }
        let message = format!(
            "argument of {of} must be type {}, not type {}",
            to.sql_name(),
            expr.ty.sql_name()
        );
        error(SqlState::DATATYPE_MISMATCH, message)
    }

    pub(super) fn condition(&mut self, expr: &ast::Expr, of: &str) -> SqlResult<Expr> {
        let bound = self.expr(expr)?;
        let mut condition = self.argument(bound, PgType::Bool, of)?;
        self.follow_routines(&mut condition)?;
        Ok(condition)
    }

    /// Makes text of a literal or a parameter that nothing has given a type.
    pub(super) fn known(&mut self, expr: Expr) -> SqlResult<Expr> {
        if expr.ty == PgType::Unknown { self.convert(expr, PgType::Text, false) } else { Ok(expr) }
    }

    /// Converts values to their common type, as `CASE` and `UNION` do.
    pub(super) fn unify(
        &mut self,
        what: &str,
        mut values: Vec<Expr>,
    ) -> SqlResult<(Vec<Expr>, PgType)> {
        self.prefer_explicit(&mut values)?;
        let mut ty = common_type(what, &values.iter().map(Expr::as_arg).collect::<Vec<_>>())?;
        if values.iter().all(|expr| expr.ty == values[0].ty && expr.ty.plain() == ty) {
            ty = values[0].ty;
        }
        let values = values.into_iter().map(|value| self.convert(value, ty, false));
        Ok((values.collect::<SqlResult<_>>()?, ty))
    }

    /// `CAST(operand AS target)`
    pub(super) fn explicit_cast(
        &mut self,
        operand: &ast::Expr,
        target: &ast::DataType,
    ) -> SqlResult<Expr> {
        if let Some(array) = with_brackets(target, self.names()) {
            self.note_array_name(target);
            return self.explicit_cast(operand, &array);
        }
        let ty = match self.data_type(target) {
            Err(_) if let Some(listed) = self.listed_type(target) => {
                return self.cast_to_listed(operand, listed);
            }
            ty => ty?,
        };
        self.note_row_table(target, ty);
        let mut value = self.expr_for(operand, ty)?;
        if quorate_syntax::standard_json::is_constructor(operand) {
            value = self.json_returned(value, ty)?;
        }
        if let Some(cast) = self.user_cast(&value, ty, Context::Explicit)? {
            self.note_cast(operand, target, cast);
            value = self.apply_cast(cast, value)?;
        }
        self.cast_to(value, target)
    }

    pub(super) fn data_type(&mut self, ty: &ast::DataType) -> SqlResult<PgType> {
        self.note_type(ty);
        let found = |names: Names<'_>| {
            pg_type(ty, names).or_else(|error| self.row_type(ty, names).unwrap_or(Err(error)))
        };
        found(self.names()).or_else(|error| {
            // A text that has not been resolved yet may name a type of its author's search path.
            let catalog = self.context.catalog;
            let is_written = self.reader.depth == 0;
            let schemas =
                catalog.schemas().filter(|_| !is_written).map(|def| def.name.local.clone());
            found(Names::new(catalog, &schemas.collect::<Vec<_>>())).map_err(|_| error)
        })
    }

    /// The type of a table's or a view's rows, or of arrays of them.
    fn row_type(&self, ty: &ast::DataType, names: Names<'_>) -> Option<SqlResult<PgType>> {
        match ty {
            ast::DataType::Custom(name, modifiers) if modifiers.is_empty() => {
                let of_user = self.context.catalog.row_type(&object_name(name, names).ok()?);
                Some(Ok(of_user.or_else(|| system_row_type(ty, names))?.ty()))
            }
            ast::DataType::Array(ast::ArrayElemTypeDef::SquareBracket(inner, _)) => {
                Some(self.row_type(inner, names)?.and_then(quorate_types::array::array_of))
            }
            _ => None,
        }
    }

    pub(super) fn cast_to(&mut self, operand: Expr, target: &ast::DataType) -> SqlResult<Expr> {
        let collation = quorate_types::collation::Collated::in_type(operand.ty);
        let domain = self.domain_named(target);
        let is_bytewise =
            domain.as_ref().is_some_and(|of| self.context.catalog.bytewise_domain(of).is_some());
        let ty = self.data_type(target)?.with_collation(collation.filter(|_| !is_bytewise));
        self.note_domain_of_parameter(&operand, domain.as_ref());
        let is_new = operand.ty != ty || operand.kind == Kind::Row;
        let value = self.cast(operand, ty)?;
        let value = if is_bytewise { value } else { self.with_equality(value)? };
        let value = if is_new { self.with_checked_fields(value)? } else { value };
        match domain {
            Some(domain) => self.in_domain(value, &domain),
            None => Ok(value),
        }
    }

    pub(super) fn domain_named(&self, ty: &ast::DataType) -> Option<DomainUse> {
        match ty {
            ast::DataType::Custom(name, _) => {
                self.context.catalog.user_type(&user_type_name(name, self.names())?)?.domain()
            }
            ast::DataType::Array(ast::ArrayElemTypeDef::SquareBracket(element, _)) => {
                self.domain_named(element).map(|domain| DomainUse { is_array: true, ..domain })
            }
            _ => None,
        }
    }

    pub(super) fn cast(&mut self, operand: Expr, ty: PgType) -> SqlResult<Expr> {
        if !is_assignable(&operand, ty, Context::Explicit) {
            let message =
                format!("cannot cast type {} to {}", operand.ty.sql_name(), ty.sql_name());
            return error(SqlState::CANNOT_COERCE, message);
        }
        if let (Some(Datum::Int(whole)), PgType::Numeric(None)) = (operand.as_const(), ty)
            && operand.ty.is_integer()
        {
            // A number with limits is computed with faster, and PostgreSQL prints many such casts.
            let digits = whole.unsigned_abs().checked_ilog10().map_or(1, |log| log as u8 + 1);
            let limited = PgType::Numeric(Some((digits, 0)));
            return Ok(Expr::constant(Datum::Decimal((*whole).into()), limited));
        }
        let value = self.convert(operand, ty, true)?;
        // The node records the type and modifier even if the value stays the same.
        Ok(if value.ty == Expr::null(ty).ty && self.declared_type(&value) == ty {
            value
        } else {
            cast(value, ty, true)
        })
    }

    /// Binds an expression whose type is known to be wanted, which helps the constructors.
    pub(super) fn expr_for(&mut self, expr: &ast::Expr, ty: PgType) -> SqlResult<Expr> {
        match (super::expr::unnested(expr), ty) {
            // As a `numeric` it might have more digits than one can have here.
            (_, PgType::Float4 | PgType::Float8)
                if let Some(digits) =
                    signed_number(expr).filter(|digits| digits.contains(['e', 'E'])) =>
            {
                Ok(unknown(&digits))
            }
            (ast::Expr::Array(array), _) if element_of(ty).is_some() => self.array(array, Some(ty)),
            (row, _)
                if let Some(row_type) = RowType::in_type(ty)
                    && let Some(fields) = self.row_fields(row)? =>
            {
                let count = row_type.types().len();
                if fields.len() != count {
                    let amount = if fields.len() < count { "few" } else { "many" };
                    let message = format!("cannot cast type record to {}", ty.sql_name());
                    let error = SqlError::new(SqlState::CANNOT_COERCE, message);
                    return Err(error.with_detail(format!("Input has too {amount} columns.")));
                }
                let field = |(value, ty)| match self.user_cast(&value, ty, Context::Explicit)? {
                    Some(_) => self.converted_field(value, ty, true),
                    None => self.cast(value, ty),
                };
                let args = fields
                    .into_iter()
                    .zip(row_type.types())
                    .map(field)
                    .collect::<SqlResult<_>>()?;
                Ok(Expr::new(Kind::Row, ty, args))
            }
            _ => self.expr(expr),
        }
    }
}

pub(super) fn is_assignable(expr: &Expr, to: PgType, context: Context) -> bool {
    allowed(expr.ty, to).is_some_and(|needed| needed <= context)
}
