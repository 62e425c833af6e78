//! Aggregates that users define: a state, a function that takes it from row to row, and one that
//! makes the result of it.

use quorate_types::array::element_of;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::PUBLIC;
use quorate_types::pseudo::Pseudo;
use quorate_types::{PgType, RowType};
use serde::{Deserialize, Serialize};

use super::lookup::{RoutineName, WrittenType};
use super::{RoutineDef, RoutineKind, RoutineType};
use crate::ids::ObjectId;
use crate::store::snapshot::CatalogSnapshot;

/// A function that an aggregate calls.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum SupportFunction {
    /// A user's function.
    Routine(ObjectId),
    /// A function of `pg_catalog`.
    BuiltIn(String),
}

/// What an aggregate is made of. `T` and `F` are a type and a function, as they are stored or as a
/// statement writes them.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AggregateDef<T = RoutineType, F = SupportFunction> {
    /// `STYPE`
    pub state: T,
    /// `INITCOND`
    pub initial: Option<String>,
    /// `SFUNC`
    pub step: F,
    /// `FINALFUNC`
    pub finish: Option<F>,
    /// `FINALFUNC_EXTRA`: that function also gets a NULL for each argument of the aggregate.
    pub has_extra_arguments: bool,
}

/// The clauses of `CREATE AGGREGATE`.
pub type NewAggregate = AggregateDef<WrittenType, RoutineName>;

/// Whether a function's argument takes values of a type as they are.
fn accepts(declared: RoutineType, given: RoutineType, catalog: &CatalogSnapshot) -> bool {
    let values = |ty: RoutineType| ty.values(catalog).ok().flatten();
    let is_array = |ty| {
        matches!(ty, RoutineType::Pseudo(Pseudo::AnyArray | Pseudo::AnyCompatibleArray))
            || values(ty).and_then(element_of).is_some()
    };
    match (values(declared), values(given)) {
        _ if declared == given => true,
        _ if declared.is_polymorphic() => !is_array(declared) || is_array(given),
        (None, Some(given)) => RowType::in_type(given).is_some(),
        (Some(declared), Some(given)) => {
            declared == given.without_modifier()
                || declared == PgType::Text && matches!(given, PgType::Varchar(_))
        }
        (_, None) => false,
    }
}

/// The function of a name for these arguments.
fn support_function(
    name: &RoutineName,
    types: &[RoutineType],
    catalog: &CatalogSnapshot,
) -> SqlResult<SupportFunction> {
    let fits = |def: &RoutineDef| {
        def.kind == RoutineKind::Function
            && def.inputs().count() == types.len()
            && def
                .inputs()
                .zip(types)
                .all(|(argument, given)| accepts(argument.ty, *given, catalog))
    };
    let fitting = catalog.visible_routines(&name.candidates).into_iter().filter(|def| fits(def));
    match (fitting.min_by_key(|def| def.input_types() != types), name.written.last()) {
        (Some(def), _) if def.returns_set => {
            let message = format!("{} returns a set", def.described(catalog));
            Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message))
        }
        (Some(def), _) => Ok(SupportFunction::Routine(def.id)),
        (None, Some(last)) if name.is_built_in() => Ok(SupportFunction::BuiltIn(last.clone())),
        (None, _) => {
            let types: Vec<_> = types.iter().map(|ty| ty.sql(catalog, &[PUBLIC.into()])).collect();
            let call = format!("{}({})", name.written.join("."), types.join(", "));
            let message = format!("function {call} does not exist");
            Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message))
        }
    }
}

impl NewAggregate {
    /// The definition for an aggregate with these inputs.
    ///
    /// # Errors
    /// `42883`, `42704`; `42P13` if no input decides the type of the state.
    pub fn resolve(
        &self,
        inputs: &[RoutineType],
        catalog: &CatalogSnapshot,
    ) -> SqlResult<AggregateDef> {
        let state = self.state.resolve(catalog)?;
        if state.is_polymorphic() && !inputs.iter().any(|ty| ty.is_polymorphic()) {
            let message = "cannot determine transition data type";
            return Err(SqlError::new(SqlState::INVALID_FUNCTION_DEFINITION, message));
        }
        let all = [&[state], inputs].concat();
        let of_finish = if self.has_extra_arguments { &all[..] } else { &all[..1] };
        let finish = self.finish.as_ref().map(|name| support_function(name, of_finish, catalog));
        Ok(AggregateDef {
            state,
            initial: self.initial.clone(),
            step: support_function(&self.step, &all, catalog)?,
            finish: finish.transpose()?,
            has_extra_arguments: self.has_extra_arguments,
        })
    }
}

impl AggregateDef {
    /// The type of the result, as far as the declarations tell it.
    pub fn declared_result(&self, catalog: &CatalogSnapshot) -> RoutineType {
        let finish = match &self.finish {
            Some(SupportFunction::Routine(id)) => catalog.routine_by_id(*id),
            _ => None,
        };
        let declared = finish.map(|def| def.result);
        declared.filter(|ty| !ty.is_polymorphic()).unwrap_or(self.state)
    }
}
