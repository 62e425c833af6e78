//! A body that is ready for calls with certain types, under one catalog and search path.

use std::sync::Arc;

use quorate_bind::Declared;
use quorate_bind::is_collatable;
use quorate_bind::tree::RoutineCall;
use quorate_catalog::ObjectId;
use quorate_catalog::names::Names;
use quorate_catalog::routines::{Language, RoutineDef};
use quorate_commands::StatementKind;
use quorate_syntax::reader::Reader;
use quorate_syntax::tokens::tokenize;
use quorate_types::collation::{Bytewise, CollationId};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::{PgType, RowType};

use crate::plans::{Plan, Plans, Visible};
use crate::program::{Op, Program, TypeSource, Variable};
use crate::values::Value;
use crate::{Host, parser, results, sql_body};

/// A compiled routine. Any number of sessions may run it at once.
#[derive(Debug)]
pub struct Compiled {
    pub(crate) def: Arc<RoutineDef>,
    pub(crate) program: Program,
    /// The types of the variables.
    pub(crate) declared: Vec<Declared>,
    /// For each variable that holds a row of a table: the places and the types of the fields that
    /// have a domain.
    pub(crate) domain_fields: Vec<Vec<(usize, Declared)>>,
    /// For each variable, whether it is a scalar that needs no check of its own.
    pub(crate) is_plain: Vec<bool>,
    pub(crate) result: Declared,
    /// The fields of the result that have a domain.
    pub(crate) result_fields: Vec<(usize, Declared)>,
    pub(crate) plans: Arc<Plans>,
}

fn type_of(
    source: &TypeSource,
    earlier: &[Declared],
    call: &RoutineCall,
    host: &dyn Host,
) -> SqlResult<Declared> {
    let def = &call.def;
    let context = host.context();
    let catalog = context.catalog;
    let names = Names::new(context.catalog, context.path);
    Ok(match source {
        TypeSource::Argument(place) => {
            Declared::of(def.arguments[*place].ty, call.types[*place], catalog)
        }
        TypeSource::Result => call.result.into(),
        TypeSource::Known(ty) => (*ty).into(),
        TypeSource::Record | TypeSource::Any => PgType::Unknown.into(),
        TypeSource::Written(text) => crate::plans::binder(host).declared(text)?,
        TypeSource::Like(variable, None) => earlier[*variable].clone(),
        TypeSource::Like(variable, Some(field)) => {
            let row = RowType::in_type(earlier[*variable].ty)
                .ok_or_else(|| SqlError::syntax(format!("invalid type name \"{field}%TYPE\"")))?;
            crate::values::field_of(row, field, "record")?.1.into()
        }
        TypeSource::Column(relation, name) => {
            let column = catalog.column_of(&names.existing(relation)?, name)?;
            Declared { ty: column.ty, domain: column.domain }
        }
        TypeSource::Row(relation) => {
            let name = names.existing(relation)?;
            match catalog
                .row_type(&name)
                .map(RowType::ty)
                .or_else(|| Some(catalog.user_type(&name)?.ty()))
            {
                Some(ty) => ty.into(),
                // A system table has no row type, so its variable is a record.
                None if catalog.oid_of_relation(&name).is_some() => PgType::Unknown.into(),
                None => {
                    return Err(SqlError::undefined_relation(&name));
                }
            }
        }
    })
}

/// The fields with a domain, if a variable has the row type of a table.
fn domain_fields(source: &TypeSource, ty: PgType, host: &dyn Host) -> Vec<(usize, Declared)> {
    let context = host.context();
    let names = Names::new(context.catalog, context.path);
    let named = |parts: &[String]| context.catalog.id_of_relation(&names.existing(parts).ok()?);
    let table = match source {
        _ if RowType::in_type(ty).is_none() => None,
        TypeSource::Row(relation) => named(relation),
        TypeSource::Written(text) => name_in(text).and_then(|parts| named(&parts)),
        _ => ObjectId::of_oid(ty.oid()),
    };
    let columns = table.map(|id| context.catalog.columns_by_id(id)).unwrap_or_default();
    let fields =
        columns.into_iter().map(|column| Declared { ty: column.ty, domain: column.domain });
    Declared::with_domains(fields)
}

fn name_in(text: &str) -> Option<Vec<String>> {
    Reader::new(&tokenize(text).ok()?, text).parts().ok()
}

/// The collation of a variable: its own, that of its model or domain, or that of the arguments.
fn collation_of(
    variable: &Variable,
    declared: &Declared,
    earlier: (&[Declared], &[CollationId]),
    call: &RoutineCall,
    host: &dyn Host,
) -> CollationId {
    let context = host.context();
    let catalog = context.catalog;
    let bytewise = match (&variable.collation, &variable.ty) {
        (Some(name), _) => {
            return Bytewise::named(name).map_or(CollationId::Default, CollationId::Bytewise);
        }
        (_, TypeSource::Like(model, None)) => return earlier.1[*model],
        (_, TypeSource::Like(model, Some(field))) => RowType::in_type(earlier.0[*model].ty)
            .and_then(|row| {
                catalog.bytewise_field(row, crate::values::field_of(row, field, "").ok()?.0)
            }),
        (_, TypeSource::Column(relation, name)) => {
            let relation = Names::new(catalog, context.path).existing(relation);
            relation
                .and_then(|table| catalog.column_of(&table, name))
                .ok()
                .and_then(|of| of.bytewise())
        }
        _ => declared.domain.as_ref().and_then(|domain| catalog.bytewise_domain(domain)),
    };
    match takes_collation_of(call, variable) {
        true => call.collation,
        false => bytewise.map_or(CollationId::Default, CollationId::Bytewise),
    }
}

/// As in PostgreSQL, the collation of the arguments replaces that of a type, not of a column.
fn takes_collation_of(call: &RoutineCall, variable: &Variable) -> bool {
    !matches!(variable.ty, TypeSource::Column(..) | TypeSource::Like(..))
        && (call.collation != CollationId::Default || call.types.iter().copied().any(is_collatable))
}

impl Compiled {
    /// Compiles the body of a call.
    ///
    /// # Errors
    /// `42601`
    pub fn new(call: &RoutineCall, host: &dyn Host) -> SqlResult<Self> {
        let def = Arc::clone(&call.def);
        let catalog = host.context().catalog;
        let body = def.spelled_body().into_owned();
        let spelled = RoutineDef { body, ..RoutineDef::clone(&def) };
        let mut program = match def.language {
            Language::Sql => sql_body::compile(&spelled)?,
            Language::PlPgSql => parser::compile(&spelled)?,
        };
        program.transition_tables.clone_from(&call.transition_tables);
        let mut declared = Vec::new();
        let mut collations = Vec::new();
        for variable in &program.variables {
            let Declared { ty, domain } = type_of(&variable.ty, &declared, call, host)?;
            let mut declaration = Declared { ty, domain };
            let collation =
                collation_of(variable, &declaration, (&declared, &collations), call, host);
            declaration.ty = match variable.collation {
                Some(_) => ty.uncollated(),
                None if declaration.domain.is_some() && takes_collation_of(call, variable) => {
                    ty.uncollated().with_collated_texts(collation.typed())
                }
                None => ty.with_collated_texts(collation.typed()),
            };
            declared.push(declaration);
            collations.push(collation);
        }
        program.collations = collations;
        let result = Declared::of(def.result, call.result, catalog);
        let plans = Plans::new(&program);
        let is_plain = program
            .variables
            .iter()
            .zip(&declared)
            .map(|(variable, Declared { ty, .. })| {
                !variable.is_not_null && *ty != PgType::Unknown && RowType::in_type(*ty).is_none()
            })
            .collect();
        let typed = program.variables.iter().zip(&declared);
        let domain_fields =
            typed.map(|(variable, of)| domain_fields(&variable.ty, of.ty, host)).collect();
        let result_fields = Declared::domain_fields(call, catalog);
        Ok(Self { def, program, declared, domain_fields, is_plain, result, result_fields, plans })
    }

    /// The names in PL/pgSQL are looked up only when a statement runs.
    fn check_syntax(&self) -> SqlResult<()> {
        for query in &self.program.queries {
            let tree =
                crate::plans::parsed(&query.text).and_then(|statement| match statement.kind {
                    StatementKind::Plan => statement.tree_with_literals().map(drop),
                    _ => Ok(()),
                });
            if let Err(mut error) = tree
                && error.sqlstate == SqlState::SYNTAX_ERROR
            {
                error.position = None;
                return Err(error);
            }
        }
        Ok(())
    }

    /// Finds the errors that `CREATE FUNCTION` reports. A feature that Quorate lacks is refused
    /// when its statement runs, so that a schema with such a function still loads.
    ///
    /// # Errors
    /// Those of binding the statements of an SQL function; `42P13` if its result does not fit.
    pub fn validate(&self, host: &dyn Host) -> SqlResult<()> {
        if self.def.language == Language::PlPgSql {
            return self.check_syntax();
        }
        let values: Vec<Value> =
            self.declared.iter().map(|declared| Value::null(declared.ty)).collect();
        let is_polymorphic = self.def.inputs().any(|argument| argument.ty.is_polymorphic());
        for instruction in &self.program.code {
            let (Op::Perform(query) | Op::ReturnRows(query)) = instruction.op else { continue };
            let sql = &self.program.queries[query];
            let visible = Visible { program: &self.program, scope: sql.scope, values: &values };
            let checked = match is_polymorphic {
                true => crate::plans::parsed(&sql.text).map(drop),
                false => crate::plans::parsed(&sql.text)
                    .and_then(|statement| Plan::statement(statement, &visible, None, host))
                    .and_then(|plan| match instruction.op {
                        Op::ReturnRows(_) => results::check_columns(self, plan.columns()).map(drop),
                        _ => Ok(()),
                    }),
            };
            match checked {
                Err(error) if error.sqlstate != SqlState::FEATURE_NOT_SUPPORTED => {
                    return Err(with_context(
                        error,
                        &format!("SQL function \"{}\"", self.def.name.local()),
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
