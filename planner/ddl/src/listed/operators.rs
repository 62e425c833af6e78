//! Checks new operators and casts.

use quorate_bind::{has_function, has_operator};
use quorate_catalog::CatalogSnapshot;
use quorate_catalog::built_in::PG_CAST;
use quorate_catalog::listed::Listed;
use quorate_catalog::listed::operators::{Cast, CastContext, Operator};
use quorate_catalog::names::public_alone;
use quorate_catalog::routines::aggregates::SupportFunction;
use quorate_catalog::routines::lookup::RoutineName;
use quorate_catalog::routines::{RoutineKind, RoutineType};
use quorate_catalog::types::TypeKind;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};

/// `CREATE OPERATOR`, apart from its signature.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NewOperator {
    pub(super) function: RoutineName,
    pub(super) hints: Vec<(String, String)>,
}

/// `CREATE CAST`, apart from its types.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NewCast {
    pub(super) function: Option<RoutineName>,
    pub(super) context: CastContext,
}

/// Types as messages list them.
pub(super) fn shown(types: &[RoutineType], catalog: &CatalogSnapshot) -> Vec<String> {
    types.iter().map(|ty| ty.sql(catalog, &public_alone())).collect()
}

fn invalid(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message)
}

/// The function of a name that takes exactly these types.
pub(super) fn function_taking(
    name: &RoutineName,
    types: &[RoutineType],
    catalog: &CatalogSnapshot,
) -> SqlResult<SupportFunction> {
    let local = name.written.last().cloned().unwrap_or_default();
    let call = format!("{}({})", name.written.join("."), shown(types, catalog).join(", "));
    let is_implemented = has_function(&local);
    let built_in = SupportFunction::BuiltIn(local);
    let has_row = name.is_built_in() && built_in.row(types, catalog).is_some();
    let mut routines = catalog.visible_routines(&name.candidates).into_iter();
    match routines.find(|def| def.input_types() == types) {
        _ if has_row && is_implemented && name.written.len() == 1 => Ok(built_in),
        Some(def) if def.kind != RoutineKind::Function || def.returns_set || def.is_trigger() => {
            Err(SqlError::unsupported(format_args!("{call} behind an operator or a cast"))
                .with_hint("Use a plain function that returns one value."))
        }
        Some(def) => Ok(SupportFunction::Routine(def.id)),
        None if has_row && is_implemented => Ok(built_in),
        None if has_row => Err(SqlError::unsupported(format_args!("function {call}"))),
        None => Err(SqlError::new(
            SqlState::UNDEFINED_FUNCTION,
            format!("function {call} does not exist"),
        )),
    }
}

/// The types that the function of a cast takes: those that are written, or else the source.
fn inputs_of(
    name: &RoutineName,
    types: &[RoutineType],
    catalog: &CatalogSnapshot,
) -> SqlResult<Vec<RoutineType>> {
    match &name.arguments {
        Some(all) => all.iter().map(|argument| argument.ty.resolve(catalog)).collect(),
        None => Ok(types[..1].to_vec()),
    }
}

impl NewOperator {
    pub(super) fn definition(
        &self,
        symbol: &str,
        operands: Vec<RoutineType>,
        catalog: &CatalogSnapshot,
    ) -> SqlResult<Listed> {
        let function = function_taking(&self.function, &operands, catalog)?;
        let values = operands.iter().map(|ty| Ok(ty.values(catalog)?.unwrap_or(PgType::Unknown)));
        let values: Vec<PgType> = values.collect::<SqlResult<_>>()?;
        if matches!(function, SupportFunction::BuiltIn(_)) && values.contains(&PgType::Unknown) {
            return Err(SqlError::unsupported("a polymorphic operator with a built-in function"));
        }
        // Indexes, joins, `IN` and the planner's own statements all mean the built-in operator.
        if has_operator(symbol, &values) {
            let types = shown(&operands, catalog).join(" and ");
            let what = format_args!("an operator that hides the built-in {symbol} for {types}");
            return Err(SqlError::unsupported(what).with_hint("Choose another symbol."));
        }
        if self.hints.iter().any(|(hint, other)| hint == "negator" && other == symbol) {
            let message = "operator cannot be its own negator";
            return Err(SqlError::new(SqlState::INVALID_FUNCTION_DEFINITION, message));
        }
        let hints = self.hints.clone();
        Ok(Listed::Operator(Box::new(Operator {
            symbol: symbol.into(),
            operands,
            function,
            hints,
        })))
    }
}

/// Whether values of a type serve as those of another without a conversion.
fn is_alike(a: u32, b: u32) -> bool {
    let is_text = |oid| [PgType::Text.oid(), PgType::Varchar(None).oid()].contains(&oid);
    a == b || is_text(a) && is_text(b)
}

impl NewCast {
    fn function(
        &self,
        types: [RoutineType; 2],
        catalog: &CatalogSnapshot,
    ) -> SqlResult<Option<SupportFunction>> {
        let Some(name) = &self.function else { return Ok(None) };
        let inputs = inputs_of(name, &types, catalog)?;
        let function = function_taking(name, &inputs, catalog)?;
        let [source, target] = types.map(|ty| ty.oid(catalog));
        match inputs[..] {
            [] => Err(invalid("cast function must take one to three arguments")),
            [input] if !is_alike(input.oid(catalog), source) => Err(invalid(
                "argument of cast function must match or be binary-coercible from source data type",
            )),
            [_] if !is_alike(function.oids(&inputs, catalog)[1], target) => Err(invalid(
                "return data type of cast function must match or be binary-coercible to target \
                 data type",
            )),
            [input] if input == types[0] || matches!(function, SupportFunction::Routine(_)) => {
                Ok(Some(function))
            }
            _ => Err(SqlError::unsupported("a cast function that takes more than the value")),
        }
    }

    pub(super) fn definition(
        &self,
        types: [RoutineType; 2],
        catalog: &CatalogSnapshot,
    ) -> SqlResult<Listed> {
        for ty in types {
            match ty {
                RoutineType::Pseudo(pseudo) => {
                    let message = format!("data type {} is a pseudo-type", pseudo.name());
                    return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
                }
                RoutineType::Defined { id, .. }
                    if catalog.type_by_id(id).is_none_or(|def| def.domain().is_some()) =>
                {
                    return Err(SqlError::unsupported("a cast of a domain, or of a table's rows")
                        .with_hint("Call the function by its name."));
                }
                _ => {}
            }
        }
        let function = self.function(types, catalog)?;
        if types[0] == types[1] {
            return Err(invalid("source data type and target data type are the same"));
        }
        // PostgreSQL also calls such a function whenever it writes the value as JSON.
        if let RoutineType::Defined { id, is_array: false } = types[0]
            && catalog.type_by_id(id).is_some_and(|def| !matches!(def.kind, TypeKind::Composite(_)))
            && function.is_some()
            && types[1].oid(catalog) == PgType::Json.oid()
        {
            return Err(SqlError::unsupported("a function that casts this type to json")
                .with_hint("Call the function by its name."));
        }
        let oids = types.map(|ty| ty.oid(catalog));
        let mut built_in = PG_CAST.rows();
        if built_in
            .any(|row| ["castsource", "casttarget"].map(|side| row.number::<u32>(side)) == oids)
            || catalog.casts().any(|(_, cast)| cast.types == types)
        {
            let message = format!(
                "cast from type {} already exists",
                shown(&types, catalog).join(" to type ")
            );
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        Ok(Listed::Cast(Box::new(Cast { types, function, context: self.context })))
    }
}
