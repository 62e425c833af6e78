//! A body that is ready for calls with certain types, under one catalog and search path.

use std::sync::Arc;

use quorate_bind::Declared;
use quorate_bind::tree::RoutineCall;
use quorate_catalog::routines::{Language, RoutineDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::local;

use crate::plans::{Plan, Plans, Visible};
use crate::program::{Op, Program, TypeSource};
use crate::values::Value;
use crate::{Host, results, sql_body};

/// A compiled routine. Any number of sessions may run it at once.
#[derive(Debug)]
pub struct Compiled {
    pub(crate) def: Arc<RoutineDef>,
    pub(crate) program: Program,
    /// The types of the variables.
    pub(crate) declared: Vec<Declared>,
    pub(crate) result: Declared,
    pub(crate) plans: Arc<Plans>,
}

impl Compiled {
    /// Compiles the body of a call.
    ///
    /// # Errors
    /// `42601`
    pub fn new(call: &RoutineCall, host: &dyn Host) -> SqlResult<Self> {
        let (def, catalog) = (Arc::clone(&call.def), host.context().catalog);
        let program = match def.language {
            Language::Sql => sql_body::compile(&def)?,
            Language::PlPgSql => return Err(SqlError::unsupported("PL/pgSQL")),
        };
        let declared = program
            .variables
            .iter()
            .map(|variable| match variable.ty {
                TypeSource::Argument(place) => {
                    Declared::of(def.arguments[place].ty, call.types[place], catalog)
                }
            })
            .collect();
        let (result, plans) =
            (Declared::of(def.result, call.result, catalog), Plans::new(&program));
        Ok(Self { def, program, declared, result, plans })
    }

    /// Finds the errors that `CREATE FUNCTION` reports. A feature that Quorate lacks is refused
    /// when its statement runs, so that a schema with such a function still loads.
    ///
    /// # Errors
    /// Those of binding the statements of an SQL function; `42P13` if its result does not fit.
    pub fn validate(&self, host: &dyn Host) -> SqlResult<()> {
        let values: Vec<Value> =
            self.declared.iter().map(|declared| Value::null(declared.ty)).collect();
        let is_polymorphic = self.def.inputs().any(|argument| argument.ty.is_polymorphic());
        for instruction in &self.program.code {
            let (Op::Perform(query) | Op::ReturnRows(query)) = instruction.op;
            let sql = &self.program.queries[query];
            let visible = Visible { program: &self.program, scope: sql.scope, values: &values };
            let checked = match is_polymorphic {
                true => crate::plans::parsed(&sql.text).map(drop),
                false => Plan::statement(&sql.text, &visible, None, host).and_then(|plan| {
                    match instruction.op {
                        Op::ReturnRows(_) => results::check_columns(self, plan.columns()).map(drop),
                        Op::Perform(_) => Ok(()),
                    }
                }),
            };
            match checked {
                Err(error) if error.sqlstate != SqlState::FEATURE_NOT_SUPPORTED => {
                    return Err(with_context(
                        error,
                        &format!("SQL function \"{}\"", local(&self.def.name)),
                    ));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Adds a line to the context of an error. Its position is that in another text than the client's.
pub(crate) fn with_context(mut error: SqlError, line: &str) -> SqlError {
    error.position = None;
    match &mut error.context {
        Some(context) => {
            context.push('\n');
            context.push_str(line);
        }
        None => error.context = Some(line.to_owned()),
    }
    error
}
