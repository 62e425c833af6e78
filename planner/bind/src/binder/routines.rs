//! Calls of the functions that users define.

use std::sync::Arc;

use quorate_catalog::roles::Rights;
use quorate_catalog::roles::privileges::Need;
use quorate_catalog::routines::lookup::marked_overload;
use quorate_catalog::routines::{RoutineDef, RoutineKind, RoutineType, built_in};
use quorate_functions::resolve::postgres;
use quorate_types::collation::CollationId;
use quorate_types::error::{Mention, SqlError, SqlResult, SqlState};
use quorate_types::pseudo::Pseudo;
use quorate_types::simple::composite::Lease;
use quorate_types::{PgType, RowType};
use sqlparser::ast;

use super::access::Access;
use super::expr::name_parts;
use super::items::Place;
use super::overloads::{Arguments, Candidate, chosen};
use super::parts::Call;
use super::precedence::Contest;
use super::stored::DEFAULT;
use super::variables::Declared;
use super::{Binder, error};
use crate::tree::{Body, Bound, Expr, Kind, Op, Procedure, Query, Rel, RoutineCall};

/// The list of columns after a function in `FROM`; `None` elsewhere.
type Columns<'c> = Option<&'c [(String, PgType)]>;

/// The type of the rows that a list of columns declares, if there is one.
fn listed_type(def: &RoutineDef, columns: Columns<'_>) -> SqlResult<Option<PgType>> {
    let is_record = def.result == RoutineType::Pseudo(Pseudo::Record);
    let has_outputs = def.outputs().next().is_some();
    let why = match columns {
        Some([]) if is_record && !has_outputs => "is required for functions returning \"record\"",
        Some([]) | None => return Ok(None),
        Some(_) if has_outputs => "is redundant for a function with OUT parameters",
        Some(_) if !is_record => "is only allowed for functions returning \"record\"",
        Some(fields) => {
            return RowType::check(fields).map(|()| Some(RowType::anonymous(fields.to_vec()).ty()));
        }
    };
    Err(SqlError::syntax(format!("a column definition list {why}")))
}

impl Binder<'_> {
    /// The routine that a call means, unless it means a built-in function or none.
    pub(super) fn routine(
        &mut self,
        name: &ast::ObjectName,
        written: &Arguments,
    ) -> SqlResult<Option<Candidate>> {
        let parts = name_parts(name);
        let catalog = self.context.catalog;
        let is_marked = marked_overload(&parts).is_some();
        let routines = match is_marked {
            true => Vec::from_iter(catalog.stored_routine(&parts)),
            false if self.reader.is_resolved || !catalog.has_routines() => {
                return Ok(None);
            }
            false => catalog.visible_routines(&self.names().of_routine(&parts).unwrap_or_default()),
        };
        let shown = parts[usize::from(is_marked)..].join(".");
        let found = chosen(&routines, (&shown, written), catalog)?;
        let path = self.names().path();
        let is_hidden = |routine: &Candidate| match parts.as_slice() {
            [name] => {
                let domains = &Vec::from_iter(written.values().map(|value| self.domain_of(value)));
                Contest { catalog, path, name, written, domains, routine }.built_in_wins()
            }
            _ => false,
        };
        let Some(found) = found.filter(|routine| !is_hidden(routine)) else {
            let is_built_in = matches!(parts.as_slice(), [name] if postgres::knows(name));
            if is_marked || !routines.is_empty() && !is_built_in && !written.named.is_empty() {
                return Err(SqlError::new(
                    SqlState::UNDEFINED_FUNCTION,
                    format!("function {} does not exist", written.shown(&shown)),
                )
                .about(Mention::Function, &shown));
            }
            return Ok(None);
        };
        self.note_routine(name, found.def.id);
        self.require_name(found.def.id.oid());
        // The user of a view, not its owner, must be allowed to execute its functions.
        let need = Need::of(found.def.id, Rights::EXECUTE, None);
        self.accesses.push(Access { need, is_needed: true, through: None });
        Ok(Some(found))
    }

    /// Notes the call of a built-in function, and returns that if it is written in PL/pgSQL.
    fn built_in_routine(
        &mut self,
        name: &ast::ObjectName,
        written: &Arguments,
    ) -> SqlResult<Option<Candidate>> {
        let name = self.function_name(name)?;
        self.require_function(&name, written);
        chosen(&Vec::from_iter(built_in::named(&name)), (&name, written), self.context.catalog)
    }

    /// The call of a user's function; `None` if the name means none.
    pub(super) fn routine_call(
        &mut self,
        name: &ast::ObjectName,
        written: &Arguments,
        columns: Columns<'_>,
    ) -> SqlResult<Option<Expr>> {
        let found = match self.routine(name, written)? {
            None => self.built_in_routine(name, written)?,
            found => found,
        };
        let Some(found) = found else { return Ok(None) };
        if found.def.kind == RoutineKind::Procedure {
            let message = format!("{} is a procedure", written.shown(&name_parts(name).join(".")));
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
                .with_hint("To call a procedure, use CALL."));
        } else if found.def.aggregate.is_some() {
            let message = "aggregate functions are not allowed in functions in FROM";
            return error(SqlState::GROUPING_ERROR, message);
        } else if found.def.is_trigger() || found.def.is_event_trigger() {
            return error(
                SqlState::FEATURE_NOT_SUPPORTED,
                "trigger functions can only be called as triggers",
            );
        }
        let (call, args) = self.with_inputs(&found, written, columns)?;
        // In `FROM` a function runs once, and may name its output.
        let inlined = if columns.is_none() { self.inlined_call(&call, &args) } else { None };
        Ok(Some(inlined.unwrap_or_else(|| self.invocation(call, args))))
    }

    /// `row.name` as the call `name(row)`, if a user's function takes the row.
    pub(super) fn called_as_column(&mut self, name: &str, row: Expr) -> SqlResult<Option<Expr>> {
        let written = Arguments { positional: vec![row], named: Vec::new(), is_variadic: false };
        let function = ast::ObjectName::from(vec![ast::Ident::with_quote('"', name)]);
        let Ok(Some(found)) = self.routine(&function, &written) else { return Ok(None) };
        if found.def.returns_set || self.notes.is_some() {
            let what = "a function as a column in a definition, or one that returns a set";
            return Err(SqlError::unsupported(what).with_hint(format!("Write {name}(…).")));
        }
        self.routine_call(&function, &written, None)
    }

    /// `CALL`
    pub(super) fn call_statement(mut self, written: &ast::Function) -> SqlResult<Bound> {
        let (call, args, outputs) = self.in_level(Place::stored("CALL arguments"), |binder| {
            let call = Call::of(written)?;
            let name = name_parts(call.name).join(".");
            let written = binder.arguments("", call.args)?;
            let Some(found) = binder.routine(call.name, &written)? else {
                return error(
                    SqlState::UNDEFINED_FUNCTION,
                    format!("procedure {} does not exist", written.shown(&name)),
                );
            };
            if found.def.kind != RoutineKind::Procedure {
                let error = SqlError::new(
                    SqlState::WRONG_OBJECT_TYPE,
                    format!("{} is not a procedure", written.shown(&name)),
                );
                return Err(error.with_hint("To call a function, use SELECT."));
            }
            let param = |place| {
                let (_, value) = found
                    .places
                    .iter()
                    .zip(written.values())
                    .find(|(given, _)| **given == place)?;
                if let Kind::Param(param) = value.kind { Some(param) } else { None }
            };
            let outputs = found
                .def
                .arguments
                .iter()
                .enumerate()
                .filter(|(_, argument)| argument.mode.is_output());
            let outputs = outputs.map(|(place, _)| param(place)).collect();
            binder.with_inputs(&found, &written, None).map(|(call, args)| (call, args, outputs))
        })?;
        self.procedure(call, args, Procedure { tag: "CALL", outputs })
    }

    /// Binds a `DO` block.
    pub fn block(mut self, body: &str, tag: &'static str) -> SqlResult<Bound> {
        // Other commands run as a block that no user has written.
        if tag == "DO" {
            self.require_plpgsql();
        }
        let call =
            RoutineCall::new(Arc::new(RoutineDef::anonymous(body)), Arc::default(), PgType::Void)?;
        self.procedure(call, Vec::new(), Procedure { tag, outputs: Vec::new() })
    }

    /// A query whose only row has the outputs of a procedure.
    fn procedure(
        mut self,
        call: RoutineCall,
        args: Vec<Expr>,
        procedure: Procedure,
    ) -> SqlResult<Bound> {
        let value = self.invocation(call, args);
        let call = self.single("result", value);
        let outputs = self.all_fields(self.column(call.column)).ok();
        let results = outputs.as_ref().map(|outputs| self.results(outputs));
        let rel = Rel::leaf(Op::Sets(vec![call], None));
        let outputs = self.as_declared(outputs.unwrap_or_default())?;
        Ok(Bound {
            procedure: Some(procedure),
            ..self.finish(Body::Query(Query { rel, outputs }), results, None)?
        })
    }

    pub(super) fn invocation(&mut self, mut call: RoutineCall, args: Vec<Expr>) -> Expr {
        call.follows_setting = self.calls.configures;
        self.calls.has_routines = true;
        self.calls.may_write |= call.is_volatile();
        let ty = call.result;
        Expr::new(Kind::Routine(Arc::new(call)), ty, args)
    }

    /// The types of a call, and the values of its inputs in the order of their declaration.
    pub(super) fn with_inputs(
        &mut self,
        found: &Candidate,
        written: &Arguments,
        columns: Columns<'_>,
    ) -> SqlResult<(RoutineCall, Vec<Expr>)> {
        let def = Arc::clone(&found.def);
        let catalog = self.context.catalog;
        let mut types = Vec::new();
        let mut args = Vec::new();
        let shared = self.shared_collation(written.values());
        // As in PostgreSQL, a standard body has the collations with which it was defined.
        let collation = if def.has_standard_body() { CollationId::Default } else { shared };
        let collated = |ty: PgType| ty.with_collated_texts(collation.typed());
        for (place, argument) in def.arguments.iter().enumerate() {
            let mut ty = collated(found.type_of(argument.ty, catalog)?);
            let wanted = found.wanted.iter().copied().map(collated);
            let all = found.places.iter().zip(written.values().zip(wanted));
            let mut values = Vec::new();
            for (_, (value, wanted)) in all.filter(|(known, _)| **known == place) {
                values.push(self.convert(value.clone(), wanted, false)?);
                ty = if found.is_element(place) { ty } else { wanted };
            }
            types.push(ty);
            let value = match (values.pop(), &argument.default) {
                (Some(last), _) if found.is_element(place) => {
                    values.push(last);
                    self.call("pg_array", values)?
                }
                (Some(value), _) if argument.mode.is_input() => value,
                (None, Some(sql)) => self
                    .stored_expr((sql, DEFAULT), None, |binder, expr| binder.expr_for(expr, ty))?,
                _ => continue,
            };
            args.push(self.coerced(value, &Declared::of(argument.ty, ty, catalog))?);
        }
        let result =
            listed_type(&def, columns)?.map_or_else(|| found.type_of(def.result, catalog), Ok)?;
        // The routine's compiled body and its cursors outlive the statement.
        types.iter().chain([&result]).for_each(|ty| Lease::forever(*ty));
        let result = result.with_collated_texts(shared.typed());
        Ok((RoutineCall { collation, ..RoutineCall::new(def, types.into(), result)? }, args))
    }
}
