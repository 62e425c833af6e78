//! The statements and expressions in the body of a routine. Each variable that they read becomes a
//! parameter.

use std::ops::Range;

use quorate_catalog::roles::privileges::Need;
use quorate_catalog::routines::RoutineType;
use quorate_catalog::{CatalogSnapshot, DomainUse};
use quorate_functions::cast::Context;
use quorate_syntax::offsets::byte_at;
use quorate_types::collation::CollationId;
use quorate_types::error::{Mention, SqlError, SqlResult, SqlState};
use quorate_types::{PgType, RowType};
use sqlparser::ast;

use super::Binder;
use super::casts::is_assignable;
use super::items::{Item, Place, ambiguous};
use super::query::{Output, Tail};
use crate::tree::{Calls, Expr, Input, Kind, RoutineCall};

/// The variables that are visible at a place in a body.
pub trait Variables {
    /// The variable that a name begins with, and the number of parts that name it.
    fn find(&self, name: &[String]) -> Option<(usize, usize)>;

    /// The variable's current type; `unknown` for a record without a value.
    fn type_of(&self, variable: usize) -> PgType;

    /// The variable's collation, as far as its type does not have it.
    fn collation_of(&self, _variable: usize) -> CollationId {
        CollationId::Default
    }

    /// What a name means that is also a column's.
    fn precedence(&self) -> Precedence;

    /// Whether the body is stored resolved, so that the search path does not apply.
    fn is_resolved(&self) -> bool {
        false
    }

    /// Whether the body is that of a built-in routine.
    fn is_built_in(&self) -> bool {
        false
    }

    /// The relations that only this body can read.
    fn transition_tables(&self) -> &[crate::tree::TransitionTable] {
        &[]
    }
}

/// What a name means that both a variable and a column have.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Precedence {
    /// The name is ambiguous.
    #[default]
    Neither,
    /// The variable.
    Variable,
    /// The column.
    Column,
}

/// The declared type of a variable or a result.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Declared {
    /// The type of the values; `unknown` for a record, which takes any row.
    pub ty: PgType,
    /// The domain that they must belong to.
    pub domain: Option<DomainUse>,
}

impl From<PgType> for Declared {
    fn from(ty: PgType) -> Self {
        Self { ty, domain: None }
    }
}

impl Declared {
    /// A routine's declaration, whose values have the type `ty`.
    pub fn of(declared: RoutineType, ty: PgType, catalog: &CatalogSnapshot) -> Self {
        let RoutineType::Defined { id, is_array: _ } = declared else { return ty.into() };
        Self { ty, domain: catalog.type_by_id(id).and_then(|def| def.domain_of(ty)) }
    }

    /// The fields of a routine's result that have a domain, with their places. They are its
    /// output arguments, or the columns of a table.
    pub fn domain_fields(call: &RoutineCall, catalog: &CatalogSnapshot) -> Vec<(usize, Self)> {
        let Some(row) = RowType::in_type(call.result) else { return Vec::new() };
        match call.def.result {
            RoutineType::Defined { id, is_array: _ } => {
                let columns = catalog.columns_by_id(id).into_iter();
                Self::with_domains(columns.map(|of| Self { ty: of.ty, domain: of.domain }))
            }
            _ => {
                let outputs = call.def.outputs().zip(row.types());
                Self::with_domains(outputs.map(|(output, ty)| Self::of(output.ty, ty, catalog)))
            }
        }
    }

    /// Picks the fields that have a domain, with their places.
    pub fn with_domains(fields: impl Iterator<Item = Self>) -> Vec<(usize, Self)> {
        fields.enumerate().filter(|(_, field)| field.domain.is_some()).collect()
    }
}

/// An expression that is evaluated without a plan.
#[derive(Debug)]
pub struct BoundValue {
    /// The expression.
    pub expr: Expr,
    /// The fields of a row that have a domain, with their places.
    pub domain_fields: Vec<(usize, Declared)>,
    /// What each of its parameters stands for.
    pub inputs: Vec<Input>,
    /// The privileges that it needs.
    pub needs: Vec<Need>,
    /// What its calls may do.
    pub calls: Calls,
}

/// The expression of a `SELECT` that has nothing else.
fn only_expression(statement: &ast::Statement) -> Option<&ast::Expr> {
    let ast::Statement::Query(query) = statement else { return None };
    let ast::SetExpr::Select(select) = &*query.body else { return None };
    let is_bare = query.with.is_none()
        && Tail::of(query).ok()?.is_empty()
        && select.from.is_empty()
        && select.selection.is_none()
        && select.having.is_none()
        && select.qualify.is_none()
        && select.distinct.is_none()
        && select.into.is_none()
        && select.named_window.is_empty()
        && select.group_by == ast::GroupByExpr::Expressions(Vec::new(), Vec::new());
    match select.projection.as_slice() {
        [
            ast::SelectItem::UnnamedExpr(expr) | ast::SelectItem::ExprWithAlias { expr, alias: _ },
        ] if is_bare => Some(expr),
        _ => None,
    }
}

impl<'a> Binder<'a> {
    /// Binds as in the body of a routine with these variables.
    #[must_use]
    pub fn with_variables(mut self, variables: &'a dyn Variables) -> Self {
        self.variables = Some(variables);
        if variables.is_resolved() { self.without_path() } else { self }
    }

    pub(super) fn visible_variables(&self) -> Option<&'a dyn Variables> {
        self.variables.filter(|_| self.reader.depth == 0)
    }

    fn input(&mut self, input: Input, ty: PgType) -> Expr {
        let place = self.inputs.iter().position(|known| *known == input).unwrap_or_else(|| {
            self.inputs.push(input);
            self.params.push(Some(ty));
            self.inputs.len() - 1
        });
        Expr::new(Kind::Param(place), ty, Vec::new())
    }

    /// Whether a name is that of a column or of a whole row.
    fn is_in_from(&self, name: &[String]) -> SqlResult<bool> {
        // `RETURNING` has items called `old` and `new`, which yield to a trigger's variables.
        let is_written =
            |item: &&Item| !(item.is_joined && matches!(item.name.as_deref(), Some("old" | "new")));
        Ok(match name {
            [only] => {
                self.find_column(only)?.is_some()
                    || self.find_item(name)?.filter(is_written).is_some()
            }
            [qualifier @ .., last] => self
                .find_item(qualifier)
                .ok()
                .flatten()
                .filter(is_written)
                .is_some_and(|item| !matches!(item.find(last), Ok(None))),
            [] => false,
        })
    }

    /// The value of a name, if it means a variable or a field of one.
    pub(super) fn variable(&mut self, name: &[String]) -> SqlResult<Option<Expr>> {
        let Some(variables) = self.visible_variables() else { return Ok(None) };
        let Some((variable, length)) = variables.find(name) else { return Ok(None) };
        let ty = variables.type_of(variable);
        let record = &name[length - 1];
        let def = RowType::in_type(ty).map(RowType::def);
        let fields = def.as_ref().map(|def| &def.fields);
        let field =
            name.get(length).map(|field| fields?.iter().position(|(known, _)| known == field));
        if !self.levels.is_empty() && self.is_in_from(name)? {
            match variables.precedence() {
                Precedence::Neither if field != Some(None) => {
                    return ambiguous(&name.join(".")).map_err(|error| {
                        error.with_detail(
                            "It could refer to either a PL/pgSQL variable or a table column.",
                        )
                    });
                }
                Precedence::Variable if field != Some(None) => {}
                _ => return Ok(None),
            }
        }
        let value = match (field, fields) {
            (None, _) => self.input(
                Input { variable, field: None, ty },
                if ty == PgType::Unknown { PgType::Text } else { ty },
            ),
            (Some(Some(place)), Some(fields)) => {
                self.input(Input { variable, field: Some(place), ty }, fields[place].1)
            }
            (_, Some(_)) => {
                return Err(SqlError::new(
                    SqlState::UNDEFINED_COLUMN,
                    format!("record \"{record}\" has no field \"{}\"", name[length]),
                )
                .about(Mention::Name, record));
            }
            (_, None) if ty == PgType::Unknown => return Err(Declared::not_assigned(record)),
            (_, None) => return Ok(None),
        };
        name.iter()
            .skip(length + 1)
            .try_fold(value, |row, field| super::expr::field(row, field))
            .map(Some)
    }

    /// The row variable before a `.*`, unless an item of `FROM` has the name.
    pub(super) fn starred_variable(&mut self, name: &[String]) -> SqlResult<Option<Expr>> {
        if self.visible_variables().is_none()
            || self.find_item(name).is_ok_and(|item| item.is_some())
        {
            return Ok(None);
        }
        Ok(self.variable(name)?.filter(|row| RowType::in_type(row.ty).is_some()))
    }

    pub(super) fn fields_of_variable(&mut self, name: &[String]) -> SqlResult<Option<Vec<Output>>> {
        self.starred_variable(name)?.map(|row| self.all_fields(row)).transpose()
    }

    /// Converts a value as an assignment to a variable does: by its text, if there is no cast.
    pub(super) fn coerced(&mut self, mut value: Expr, to: &Declared) -> SqlResult<Expr> {
        value = self.assigned_by_user(value, to.ty)?;
        let are_rows = [value.ty, to.ty].iter().all(|ty| RowType::in_type(*ty).is_some());
        if !are_rows && !is_assignable(&value, to.ty, Context::Assignment) {
            value = self.convert(value, PgType::Text, false)?;
        }
        let value = self.convert(value, to.ty, false)?;
        match &to.domain {
            Some(domain) => self.in_domain(value, domain),
            None => Ok(value),
        }
    }

    /// The value of a `SELECT` of one expression that needs no plan. `None` for any other
    /// statement, and for one with an error.
    pub(super) fn only_value(&mut self, statement: &ast::Statement) -> Option<Expr> {
        let expr = only_expression(statement)?;
        let bind = |binder: &mut Self| binder.expanded(expr);
        let mut outputs = self.in_level(Place::stored("simple expressions"), bind).ok()?;
        outputs.pop().filter(|_| outputs.is_empty()).map(|output| output.expr)
    }

    fn finish_value(self, expr: Expr) -> BoundValue {
        let domain_fields = match &expr.kind {
            Kind::Routine(call) => Declared::domain_fields(call, self.context.catalog),
            Kind::Row => {
                let field = |of: &Expr| Declared { ty: of.ty, domain: self.domain_use_of(of) };
                Declared::with_domains(expr.args.iter().map(field))
            }
            _ => Vec::new(),
        };
        BoundValue {
            expr,
            domain_fields,
            needs: self.needs(),
            inputs: self.inputs,
            calls: self.calls,
        }
    }

    /// Binds a `SELECT` of one expression that needs no plan, and converts the value unless it is a
    /// row. `None` for any other statement, and for one with an error.
    pub fn value(
        mut self,
        statement: &ast::Statement,
        to: Option<&Declared>,
    ) -> Option<BoundValue> {
        let value = self.only_value(statement)?;
        let value = match to
            .filter(|to| to.ty != PgType::Unknown && RowType::in_type(value.ty).is_none())
        {
            Some(to) => self.coerced(value, to),
            None => self.known(value),
        };
        Some(self.finish_value(value.ok()?))
    }

    pub(super) fn note_input(&mut self, expr: &ast::Expr, bound: &Expr) {
        let (Kind::Param(param), Some(_)) = (&bound.kind, self.visible_variables()) else { return };
        let (first, last) = match expr {
            ast::Expr::Identifier(name) => (name.span, name.span),
            ast::Expr::CompoundIdentifier(parts) => (parts[0].span, parts[parts.len() - 1].span),
            ast::Expr::Value(value) => (value.span, value.span),
            _ => return,
        };
        self.input_places.push((byte_at(first.start)..byte_at(last.end), *param));
    }

    /// The bytes of a query's text at which it reads variables, the last first.
    pub fn places_of_inputs(
        mut self,
        statement: &ast::Statement,
    ) -> SqlResult<Vec<(Range<usize>, Input)>> {
        self.bind_only(statement)?;
        self.input_places.sort_by_key(|(place, _)| std::cmp::Reverse(place.start));
        self.input_places.dedup();
        Ok(self
            .input_places
            .into_iter()
            .map(|(place, param)| (place, self.inputs[param]))
            .collect())
    }

    /// The type of a variable, from its name.
    pub fn declared(mut self, name: &str) -> SqlResult<Declared> {
        let ast::Expr::Cast { data_type, kind: _, expr: _, array: _, format: _ } =
            quorate_syntax::tree::expression(&format!("CAST(NULL AS {name})"))?
        else {
            return Err(SqlError::syntax(format!("invalid type name \"{name}\"")));
        };
        Ok(Declared { ty: self.data_type(&data_type)?, domain: self.domain_named(&data_type) })
    }

    /// Binds the conversion of the first parameter.
    pub fn conversion(mut self, from: PgType, to: &Declared) -> SqlResult<BoundValue> {
        let value = self.input(Input { variable: 0, field: None, ty: from }, from);
        self.coerced(value, to).map(|value| self.finish_value(value))
    }
}

impl Declared {
    /// The error for a field of a record that has no value.
    pub fn not_assigned(record: &str) -> SqlError {
        let message = format!("record \"{record}\" is not assigned yet");
        SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail("The tuple structure of a not-yet-assigned record is indeterminate.")
    }
}
