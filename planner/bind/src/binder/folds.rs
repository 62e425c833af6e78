//! Calls of the aggregates that users define.

use std::sync::Arc;

use quorate_catalog::ObjectId;
use quorate_catalog::roles::Rights;
use quorate_catalog::roles::privileges::Need;
use quorate_catalog::routines::aggregates::SupportFunction;
use quorate_catalog::routines::lookup::marked_overload;
use quorate_catalog::routines::{RoutineDef, RoutineKind};
use quorate_functions::operators::operator_of_function;
use quorate_types::PgType;
use quorate_types::collation::{Derived, Origin};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use sqlparser::ast;

use super::access::Access;
use super::collations::plain_array;
use super::derivation::{is_collatable, with_collation};
use super::expr::name_parts;
use super::inlining::is_strict;
use super::items::Place;
use super::literals::unknown;
use super::overloads::{Arguments, Candidate, chosen};
use super::{Binder, error};
use crate::tree::{Expr, Fold, Kind};

/// A user's aggregate with the arguments of a call.
pub(super) type Folding = (Arc<Fold>, Vec<Expr>);

fn positional(values: Vec<Expr>, is_variadic: bool) -> Arguments {
    Arguments { positional: values, named: Vec::new(), is_variadic }
}

impl Binder<'_> {
    /// Whether some user's aggregate has a name.
    pub(super) fn names_aggregate(&self, name: &ast::ObjectName) -> bool {
        let parts = name_parts(name);
        let catalog = self.context.catalog;
        let routines = match marked_overload(&parts) {
            _ if !catalog.has_routines() => return false,
            Some(_) => Vec::from_iter(catalog.stored_routine(&parts)),
            None if self.reader.is_resolved => return false,
            None => catalog.visible_routines(&self.names().of_routine(&parts).unwrap_or_default()),
        };
        routines.iter().any(|def| def.kind == RoutineKind::Aggregate)
    }

    /// The user's aggregate that a call means, if it means one.
    pub(super) fn user_aggregate(
        &mut self,
        name: &ast::ObjectName,
        written: &Arguments,
    ) -> SqlResult<Option<Folding>> {
        if !self.names_aggregate(name) {
            return Ok(None);
        }
        let found = self.routine(name, written)?.filter(|found| found.def.aggregate.is_some());
        found.map(|found| self.fold(&found, written)).transpose()
    }

    /// Checks a new aggregate with arguments of these types, and returns the type of its result.
    pub fn aggregate_result(
        mut self,
        def: &Arc<RoutineDef>,
        types: &[PgType],
    ) -> SqlResult<PgType> {
        let written = positional(types.iter().map(|ty| Expr::null(*ty)).collect(), true);
        let found = chosen(&[def], (def.name.local(), &written), self.context.catalog)?;
        let found = found.ok_or_else(|| SqlError::unsupported("an aggregate of these types"))?;
        let bind = |binder: &mut Self| binder.fold(&found, &written);
        self.in_level(Place::stored("aggregates"), bind).map(|(fold, _)| fold.result.ty)
    }

    fn fold(&mut self, found: &Candidate, written: &Arguments) -> SqlResult<Folding> {
        let def = &found.def;
        let catalog = self.context.catalog;
        let parts = def.aggregate.as_ref().ok_or_else(|| SqlError::internal("no aggregate"))?;
        let collation = self.shared_collation(written.values());
        let state = found.type_of(parts.state, catalog)?.without_modifier();
        let state = state.with_collated_texts(collation.typed());
        // No type shows a collation that orders by bytes.
        let param = |place: usize, ty: PgType| {
            let value = Expr::new(Kind::Param(place), ty, Vec::new());
            match is_collatable(ty) && collation.bytewise().is_some() {
                true => with_collation(value, Derived::new(collation, Origin::Implicit)),
                false => value,
            }
        };
        // A value may become the state, so both must be stored alike.
        let mut args = Vec::new();
        let mut params = vec![param(0, state)];
        for arg in self.with_inputs(found, written, None)?.1 {
            let ty = arg.ty.without_modifier();
            args.push(self.convert(arg, ty, false)?);
            params.push(param(params.len(), ty));
        }
        let (step, is_strict) = self.support_call(def, &parts.step, params.clone())?;
        if !is_stored_as(step.ty.without_modifier(), state) {
            let message = format!("return type of transition function is not {}", state.sql_name());
            return error(SqlState::DATATYPE_MISMATCH, message);
        }
        let initial = match &parts.initial {
            Some(text) => self.convert(unknown(text), state, false)?.as_const().cloned(),
            None if is_strict && params.get(1).is_none_or(|expr| !is_stored_as(expr.ty, state)) => {
                let message = "must not omit initial value when transition function is strict and \
                               transition type is not compatible with input type";
                return error(SqlState::INVALID_FUNCTION_DEFINITION, message);
            }
            None => Some(Datum::Null),
        };
        let initial = initial.ok_or_else(|| SqlError::unsupported("an INITCOND that varies"))?;
        let extra = args.iter().filter(|_| parts.has_extra_arguments).map(|arg| Expr::null(arg.ty));
        let mut of_finish: Vec<Expr> = params.drain(..1).chain(extra).collect();
        let result = match &parts.finish {
            Some(function) => self.support_call(def, function, of_finish)?.0,
            None => of_finish.remove(0),
        };
        let name = def.name.local().to_owned();
        let step = self.convert(step, state, false)?;
        Ok((Arc::new(Fold { name, initial, step, is_strict, result }), args))
    }

    /// The call of a function of an aggregate, and whether that function is strict.
    fn support_call(
        &mut self,
        aggregate: &RoutineDef,
        function: &SupportFunction,
        args: Vec<Expr>,
    ) -> SqlResult<(Expr, bool)> {
        let id = match function {
            SupportFunction::Routine(id) => *id,
            SupportFunction::BuiltIn(name) => {
                self.require_implied(name, &args, Some(aggregate.id));
                let value = self.named_call(name, args)?;
                let is_strict = operator_of_function(name).is_some() || is_strict(&value);
                return Ok((value, is_strict));
            }
        };
        // The owner of the aggregate, not its user, must be allowed to execute its functions.
        self.call_by_id(id, &positional(args, true), Some(aggregate.id))
    }

    /// The call of a routine that a definition names, and whether it is strict. `role_of` is the
    /// object whose owner must be allowed to execute it, in place of the statement's role.
    pub(super) fn call_by_id(
        &mut self,
        id: ObjectId,
        written: &Arguments,
        role_of: Option<ObjectId>,
    ) -> SqlResult<(Expr, bool)> {
        let catalog = self.context.catalog;
        let def = catalog.routine_by_id(id).ok_or_else(|| SqlError::internal("a lost function"))?;
        let Some(found) = chosen(&[def], (def.name.local(), written), catalog)? else {
            let message = format!("function {} does not exist", written.shown(def.name.local()));
            return error(SqlState::UNDEFINED_FUNCTION, message);
        };
        let need = Need { role_of, ..Need::of(id, Rights::EXECUTE, None) };
        self.accesses.push(Access { need, is_needed: true, through: None });
        let (call, args) = self.with_inputs(&found, written, None)?;
        let value = self.inlined_call(&call, &args).unwrap_or_else(|| self.invocation(call, args));
        Ok((value, def.properties.is_strict))
    }
}

/// Whether the values of one type without a modifier are also values of another.
fn is_stored_as(ty: PgType, state: PgType) -> bool {
    let is_text = |ty: PgType| matches!(ty.uncollated(), PgType::Text | PgType::Varchar(None));
    let plain = |ty| plain_array(ty).unwrap_or(ty);
    plain(ty) == plain(state) || is_text(ty) && is_text(state)
}
