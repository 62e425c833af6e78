//! Creates, alters and drops routines.

use quorate_catalog::kv::WriteOp;
use quorate_catalog::routines::lookup::{RoutineName, WrittenType};
use quorate_catalog::routines::{
    Argument, Language, Mode, Properties, RoutineDef, RoutineKind, RoutineType,
};
use quorate_catalog::store::codec;
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId, names};
use quorate_types::PgType;
use quorate_types::array::element_of;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::{PUBLIC, QualifiedName};
use quorate_types::pseudo::Pseudo;

use super::{NewRoutine, Property, RoutineAlteration, RoutineOp};

/// The most arguments of a routine, as in PostgreSQL.
pub const ARGUMENTS_MAX: usize = 100;

fn invalid<T>(message: impl Into<String>) -> SqlResult<T> {
    Err(SqlError::new(SqlState::INVALID_FUNCTION_DEFINITION, message))
}

/// The notice for a statement about a built-in function, which has no effect.
pub(crate) fn built_in_notice(name: &RoutineName) -> SqlError {
    let message = format!("function {} is built in, skipping", name.written.join("."));
    SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message)
}

fn set_setting(properties: &mut Properties, name: String, value: String) {
    match properties.settings.iter_mut().find(|(known, _)| known.eq_ignore_ascii_case(&name)) {
        Some((_, old)) => *old = value,
        None => properties.settings.push((name, value)),
    }
}

fn set_properties(def: &mut RoutineDef, clauses: &[Property]) -> SqlResult<()> {
    let properties = &mut def.properties;
    for clause in clauses {
        let is_for_any = matches!(
            clause,
            Property::SecurityDefiner(_)
                | Property::Set(..)
                | Property::Reset(_)
                | Property::Setting(..)
        );
        match clause.clone() {
            _ if def.kind == RoutineKind::Procedure && !is_for_any => {
                return invalid("invalid attribute in procedure definition");
            }
            Property::Rows(_) if !def.returns_set => {
                let message = "ROWS is not applicable when function does not return a set";
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
            Property::Volatility(volatility) => properties.volatility = volatility,
            Property::Strict(is_on) => properties.is_strict = is_on,
            Property::SecurityDefiner(is_on) => properties.is_security_definer = is_on,
            Property::Leakproof(is_on) => properties.is_leakproof = is_on,
            Property::Parallel(parallel) => properties.parallel = parallel,
            Property::Cost(digits) => properties.cost = Some(digits),
            Property::Rows(digits) => properties.rows = Some(digits),
            Property::Set(name, values) => set_setting(properties, name, values.join(", ")),
            Property::Setting(name, value) => set_setting(properties, name, value),
            Property::Reset(name) => properties.settings.retain(|(known, _)| {
                name.as_ref().is_some_and(|name| !name.eq_ignore_ascii_case(known))
            }),
        }
    }
    Ok(())
}

fn check_arguments(def: &RoutineDef, catalog: &CatalogSnapshot) -> SqlResult<()> {
    if def.inputs().count() > ARGUMENTS_MAX {
        let message = format!("functions cannot have more than {ARGUMENTS_MAX} arguments");
        return Err(SqlError::new(SqlState::TOO_MANY_ARGUMENTS, message));
    }
    for (place, argument) in def.arguments.iter().enumerate() {
        let earlier = &def.arguments[..place];
        let mode = argument.mode;
        let clashes = |other: &Argument| {
            other.name == argument.name
                && (other.mode.is_input() && mode.is_input()
                    || other.mode.is_output() && mode.is_output())
        };
        if let Some(name) = argument.name.as_ref().filter(|_| earlier.iter().any(clashes)) {
            return invalid(format!("parameter name \"{name}\" used more than once"));
        }
        let is_passed = mode.is_input() || def.kind == RoutineKind::Procedure;
        let follows_default = earlier.iter().any(|other| other.default.is_some());
        let is_array = match argument.ty {
            RoutineType::Pseudo(pseudo) => {
                matches!(pseudo, Pseudo::AnyArray | Pseudo::AnyCompatibleArray)
            }
            ty => ty.values(catalog)?.and_then(element_of).is_some(),
        };
        if is_passed && earlier.iter().any(|other| other.mode == Mode::Variadic) {
            return invalid("VARIADIC parameter must be the last input parameter");
        } else if mode == Mode::Variadic && !is_array {
            return invalid("VARIADIC parameter must be an array");
        } else if argument.default.is_some() && !mode.is_input() {
            return invalid("only input parameters can have default values");
        } else if is_passed && follows_default && argument.default.is_none() {
            return invalid(
                "input parameters after one with a default value must also have defaults",
            );
        }
    }
    Ok(())
}

fn check_pseudo_types(def: &RoutineDef) -> SqlResult<()> {
    let mut results = def.outputs().map(|argument| argument.ty).chain([def.result]);
    let family = |ty: RoutineType| {
        let is_common =
            matches!(ty, RoutineType::Pseudo(Pseudo::AnyCompatible | Pseudo::AnyCompatibleArray));
        ty.is_polymorphic().then_some(is_common)
    };
    if results.any(|ty| {
        ty.is_polymorphic() && !def.inputs().any(|argument| family(argument.ty) == family(ty))
    }) {
        return invalid("cannot determine result data type");
    }
    let takes =
        |pseudo| def.arguments.iter().any(|argument| argument.ty == RoutineType::Pseudo(pseudo));
    match def.language {
        Language::Sql if def.is_trigger() => invalid("SQL functions cannot return type trigger"),
        Language::Sql if def.is_event_trigger() => {
            invalid("SQL functions cannot return type event_trigger")
        }
        _ if takes(Pseudo::EventTrigger) => {
            Err(SqlError::unsupported("an argument of type event_trigger"))
        }
        Language::Sql if takes(Pseudo::Trigger) || takes(Pseudo::Record) => {
            invalid("SQL functions cannot have arguments of a pseudo-type")
        }
        _ if def.has_standard_body()
            && def.inputs().any(|argument| argument.ty.is_polymorphic()) =>
        {
            invalid("SQL function with unquoted function body cannot have polymorphic arguments")
        }
        _ if takes(Pseudo::Trigger) => Err(SqlError::unsupported("an argument of type trigger")),
        _ if (def.is_trigger() || def.is_event_trigger()) && !def.arguments.is_empty() => {
            invalid("trigger functions cannot have declared arguments")
        }
        _ => Ok(()),
    }
}

/// Refuses a replacement that would break the callers of `old`.
fn check_replaces(new: &RoutineDef, old: &RoutineDef, catalog: &CatalogSnapshot) -> SqlResult<()> {
    if new.kind != old.kind {
        let detail = format!("\"{}\" is a {}.", old.name.local(), old.kind.word());
        let error = SqlError::new(SqlState::WRONG_OBJECT_TYPE, "cannot change routine kind");
        return Err(error.with_detail(detail));
    }
    let fields = |def: &RoutineDef| -> Vec<_> {
        let outputs = def.outputs().filter(|_| def.result == RoutineType::Pseudo(Pseudo::Record));
        outputs.map(|argument| (argument.name.clone(), argument.ty)).collect()
    };
    let renamed = old
        .inputs()
        .zip(new.inputs())
        .find_map(|(old, new)| old.name.as_ref().filter(|name| new.name.as_ref() != Some(name)));
    let message = if (new.result, new.returns_set) != (old.result, old.returns_set)
        || fields(new) != fields(old)
    {
        String::from("cannot change return type of existing function")
    } else if let Some(name) = renamed {
        format!("cannot change name of input parameter \"{name}\"")
    } else if new.defaults().count() < old.defaults().count() {
        String::from("cannot remove parameter defaults from existing function")
    } else {
        return Ok(());
    };
    let word = old.kind.word().to_uppercase();
    let signature = old.signature(catalog, &[PUBLIC.to_owned()]);
    invalid(message).map_err(|e| e.with_hint(format!("Use DROP {word} {signature} first.")))
}

fn free_overload(catalog: &CatalogSnapshot, name: &QualifiedName) -> u32 {
    let is_free = |number: &u32| catalog.routines_named(name).all(|def| def.overload != *number);
    (0..).find(is_free).unwrap_or(u32::MAX)
}

impl NewRoutine {
    /// The definition, with the identity of the routine that it replaces or else with `id`.
    ///
    /// # Errors
    /// `42P13` for a definition that contradicts itself or its predecessor, `42723`, `42704`.
    pub fn definition(&self, catalog: &CatalogSnapshot, id: ObjectId) -> SqlResult<RoutineDef> {
        let resolved = |Argument { name, mode, ty, default }: &Argument<WrittenType>| {
            let name = name.clone();
            let default = default.clone();
            Ok(Argument { name, mode: *mode, ty: ty.resolve(catalog)?, default })
        };
        let arguments: Vec<Argument> =
            self.arguments.iter().map(resolved).collect::<SqlResult<_>>()?;
        let inputs: Vec<_> = arguments.iter().map(|argument| argument.ty).collect();
        let aggregate = self
            .aggregate
            .as_ref()
            .map(|aggregate| aggregate.resolve(&inputs, catalog).map(Box::new));
        let aggregate = aggregate.transpose()?;
        let mut def = RoutineDef {
            id,
            name: self.name.clone(),
            overload: free_overload(catalog, &self.name),
            kind: self.kind,
            result: match (&aggregate, &self.result) {
                (Some(aggregate), None) => aggregate.declared_result(catalog),
                _ => self.result(&arguments, catalog)?,
            },
            aggregate,
            arguments,
            returns_set: self.returns_set,
            language: self.language,
            body: self.body.clone(),
            form: self.form,
            written: None,
            properties: Properties::default(),
            comment: None,
        };
        check_arguments(&def, catalog)?;
        check_pseudo_types(&def)?;
        set_properties(&mut def, &self.properties)?;
        let types = def.input_types();
        match catalog.routines_named(&self.name).find(|old| old.input_types() == types) {
            None => Ok(def),
            Some(old) if self.replaces => {
                check_replaces(&def, old, catalog)?;
                let id = old.id;
                let overload = old.overload;
                let comment = old.comment.clone();
                Ok(RoutineDef { id, overload, comment, ..def })
            }
            Some(_) => {
                let name = self.name.local();
                let message =
                    format!("function \"{name}\" already exists with same argument types");
                Err(SqlError::new(SqlState::DUPLICATE_FUNCTION, message))
            }
        }
    }

    fn result(&self, arguments: &[Argument], catalog: &CatalogSnapshot) -> SqlResult<RoutineType> {
        let outputs: Vec<_> =
            arguments.iter().filter(|argument| argument.mode.is_output()).collect();
        let implied = match (self.kind, outputs.as_slice()) {
            (RoutineKind::Procedure, []) => Some(RoutineType::BuiltIn(PgType::Void)),
            (RoutineKind::Function | RoutineKind::Aggregate, []) => None,
            (RoutineKind::Function, [only]) => Some(only.ty),
            _ => Some(RoutineType::Pseudo(Pseudo::Record)),
        };
        match (self.result.as_ref().map(|ty| ty.resolve(catalog)).transpose()?, implied) {
            (None, None) => invalid("function result type must be specified"),
            (Some(written), Some(implied)) if written != implied => {
                let ty = implied.sql(catalog, &[PUBLIC.to_owned()]);
                invalid(format!("function result type must be {ty} because of OUT parameters"))
            }
            (Some(ty), _) | (_, Some(ty)) => Ok(ty),
        }
    }
}

impl RoutineOp {
    pub(crate) fn apply(
        &self,
        catalog: &CatalogSnapshot,
        id: ObjectId,
        change: &mut CatalogChange,
    ) -> SqlResult<()> {
        let def = match self {
            Self::Create(new) => new.definition(catalog, id)?,
            Self::Alter(name, alteration) => altered(catalog, name.find(catalog)?, alteration)?,
            Self::Comment(name, text) => {
                let Some(def) = name.find_defined(catalog)? else {
                    change.notices.push(built_in_notice(name));
                    return Ok(());
                };
                let comment = text.clone().filter(|text| !text.is_empty());
                RoutineDef { comment, ..RoutineDef::clone(def) }
            }
            Self::Drop { names, if_exists, .. } => {
                return names.iter().try_for_each(|name| drop(catalog, name, *if_exists, change));
            }
        };
        change.writes.push(codec::put_routine(&def)?);
        Ok(())
    }
}

fn altered(
    catalog: &CatalogSnapshot,
    old: &RoutineDef,
    alteration: &RoutineAlteration,
) -> SqlResult<RoutineDef> {
    let mut def = old.clone();
    def.name = match alteration {
        RoutineAlteration::Set(_) if old.aggregate.is_some() => {
            return Err(old.is_aggregate_error());
        }
        RoutineAlteration::Set(properties) => {
            return set_properties(&mut def, properties).map(|()| def);
        }
        RoutineAlteration::SetSchema(schema) if schema == old.name.schema() => return Ok(def),
        RoutineAlteration::SetSchema(schema) => names::moved_name(catalog, &old.name, schema)?,
        RoutineAlteration::Rename(name) => old.name.with_local(name),
    };
    if catalog.routines_named(&def.name).any(|other| other.input_types() == def.input_types()) {
        let schema = def.name.schema().to_owned();
        let signature = def.signature(catalog, std::slice::from_ref(&schema));
        let message = format!("function {signature} already exists in schema \"{schema}\"");
        return Err(SqlError::new(SqlState::DUPLICATE_FUNCTION, message));
    }
    Ok(RoutineDef { overload: free_overload(catalog, &def.name), ..def })
}

fn drop(
    catalog: &CatalogSnapshot,
    name: &RoutineName,
    if_exists: bool,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let missing = [SqlState::UNDEFINED_FUNCTION, SqlState::UNDEFINED_OBJECT];
    match name.find(catalog) {
        Ok(def) if name.kind.is_some_and(|kind| kind != def.kind) => {
            return Err(def.is_aggregate_error());
        }
        Ok(def) => change.writes.push(WriteOp::delete(codec::routine_key(def.id))),
        Err(error) if if_exists && missing.contains(&error.sqlstate) => {
            let message = match name.arguments {
                Some(_) => format!("{}, skipping", error.message),
                None => {
                    format!("{} {}() does not exist, skipping", name.word(), name.written.join("."))
                }
            };
            change.notices.push(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
        }
        Err(error) => return Err(error),
    }
    Ok(())
}
