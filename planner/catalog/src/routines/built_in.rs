//! The built-in functions that are written in PL/pgSQL, because they run statements.

use std::sync::{Arc, LazyLock};

use quorate_types::PgType;
use quorate_types::names::QualifiedName;
use quorate_types::pseudo::Pseudo;

use super::{Argument, Mode, RoutineDef, RoutineKind, RoutineType, Volatility};
use crate::ids::ObjectId;
use crate::schemas::PG_CATALOG;

/// Each definition is a line `name(argument type, …) result flag…`, and the body in the lines up to
/// an empty one. A result `table` has the `OUT` arguments as its columns.
const SOURCES: [&str; 6] = [
    include_str!("built_in/search.sql"),
    include_str!("built_in/large_objects.sql"),
    include_str!("built_in/events.sql"),
    include_str!("built_in/owned_objects.sql"),
    include_str!("built_in/figures.sql"),
    include_str!("built_in/tablefunc.sql"),
];

/// The schema of the tables that hold large objects.
pub const LARGE_OBJECTS: &str = "pg_large_objects";

/// Whether a relation is internal storage. The system tables do not list it, and only built-in
/// routines and superusers write it.
pub fn is_internal(name: &QualifiedName) -> bool {
    name.schema() == LARGE_OBJECTS
}

/// The setting in which a built-in `SECURITY DEFINER` routine finds the oid of its caller.
pub const CALLER: &str = "large_objects.caller";

/// The id of the first one. No object of a catalog has such an id.
const FIRST_ID: u64 = u64::MAX - 1_000;

fn argument(text: &str) -> Option<Argument> {
    let (mode, text) =
        text.strip_prefix("OUT ").map_or((Mode::In, text), |rest| (Mode::Table, rest));
    let (name, ty) = text.split_once(' ')?;
    let ty = RoutineType::BuiltIn(PgType::parse_display(ty)?);
    Some(Argument { name: Some(name.to_owned()), mode, ty, default: None })
}

fn definition(id: u64, text: &str) -> Option<RoutineDef> {
    let (head, body) = text.split_once('\n')?;
    let (name, rest) = head.split_once('(')?;
    let (arguments, rest) = rest.split_once(") ")?;
    let (result, flags) = rest.split_once(' ').unwrap_or((rest, ""));
    let mut def = RoutineDef {
        id: ObjectId(id),
        name: QualifiedName::new(PG_CATALOG, name),
        kind: RoutineKind::Function,
        arguments: arguments.split_terminator(", ").map(argument).collect::<Option<_>>()?,
        result: PgType::parse_display(result)
            .map_or(RoutineType::Pseudo(Pseudo::Record), RoutineType::BuiltIn),
        returns_set: result == "table",
        ..RoutineDef::anonymous(body)
    };
    def.properties.is_strict = true;
    for flag in flags.split_terminator(' ') {
        match flag {
            "set" => def.returns_set = true,
            "stable" => def.properties.volatility = Volatility::Stable,
            "definer" => {
                def.properties.is_security_definer = true;
                def.properties.settings.push(("search_path".into(), "pg_catalog, pg_temp".into()));
            }
            _ => return None,
        }
    }
    Some(def)
}

static ALL: LazyLock<Vec<Arc<RoutineDef>>> = LazyLock::new(|| {
    let texts = SOURCES.iter().flat_map(|source| source.split("\n\n"));
    let texts = texts.filter(|text| !text.starts_with("--"));
    (FIRST_ID..).zip(texts).map(|(id, text)| Arc::new(definition(id, text).expect(text))).collect()
});

/// The built-in routines of a name.
pub fn named(name: &str) -> impl Iterator<Item = &'static Arc<RoutineDef>> {
    ALL.iter().filter(move |def| def.name.local() == name)
}

impl RoutineDef {
    /// Whether the routine is built in.
    pub fn is_built_in(&self) -> bool {
        self.name.schema() == PG_CATALOG && self.id.0 >= FIRST_ID
    }
}
