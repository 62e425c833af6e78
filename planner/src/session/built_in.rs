//! Privileges on the kinds of objects that users cannot create, such as tablespaces.

use quorate_catalog::ObjectId;
use quorate_catalog::built_in::{PG_LANGUAGE, PG_PROC};
use quorate_catalog::names::Names;
use quorate_catalog::roles::BuiltIn;
use quorate_catalog::routines::syntax::routine_named;
use quorate_functions::fixed::is_built_in;
use quorate_functions::registry::REGISTRY;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::simple::procedure;

use super::{SessionValues, oid_of};

/// What an argument names.
pub(super) enum Named<'a> {
    Oid(u32),
    Text(&'a str),
}

/// A kind of object with a `has_…_privilege` function.
pub(super) struct Kind {
    function: &'static str,
    word: &'static str,
    privileges: &'static [&'static str],
    /// Whether everybody has the privileges on an object; `None` if there is no such object.
    is_public: fn(&Named<'_>) -> Option<bool>,
}

const KINDS: [Kind; 6] = [
    Kind {
        function: "has_function_privilege",
        word: "function",
        privileges: &["EXECUTE"],
        is_public: |named| match named {
            Named::Oid(oid) => is_built_in((*oid).into()).then_some(true),
            Named::Text(signature) => {
                // A `regprocedure` arrives without its arguments.
                let name = signature.split('(').next()?.trim().replace('"', "").to_lowercase();
                let name = name.trim_start_matches("pg_catalog.").trim_start_matches("public.");
                // Only the registry has the functions of extensions.
                (procedure::exists(name) || !REGISTRY.named(name).is_empty()).then_some(true)
            }
        },
    },
    Kind {
        function: "has_language_privilege",
        word: "language",
        privileges: &["USAGE"],
        is_public: |named| match named {
            Named::Text("sql" | "plpgsql" | "c" | "internal") => Some(true),
            Named::Oid(oid) => is_built_in((*oid).into()).then_some(true),
            Named::Text(_) => None,
        },
    },
    Kind {
        function: "has_tablespace_privilege",
        word: "tablespace",
        privileges: &["CREATE"],
        is_public: |named| {
            matches!(named, Named::Text("pg_default" | "pg_global") | Named::Oid(1663 | 1664))
                .then_some(false)
        },
    },
    Kind {
        function: "has_parameter_privilege",
        word: "parameter",
        privileges: &["SET", "ALTER SYSTEM"],
        is_public: |_| Some(false),
    },
    Kind {
        function: "has_server_privilege",
        word: "server",
        privileges: &["USAGE"],
        is_public: |_| None,
    },
    Kind {
        function: "has_foreign_data_wrapper_privilege",
        word: "foreign-data wrapper",
        privileges: &["USAGE"],
        is_public: |_| None,
    },
];

impl Kind {
    /// The kind that a function asks about.
    pub fn of(function: &str) -> Option<&'static Self> {
        KINDS.iter().find(|kind| kind.function == function)
    }

    /// Whether a role has one of the privileges in a list; NULL for the oid of no object.
    pub fn has_privilege(
        &self,
        is_superuser: bool,
        object: &Named<'_>,
        list: &str,
    ) -> SqlResult<Datum<'static>> {
        let is_public = (self.is_public)(object);
        if let (None, Named::Text(name)) = (is_public, object) {
            let state = match self.word {
                "function" => SqlState::UNDEFINED_FUNCTION,
                _ => SqlState::UNDEFINED_OBJECT,
            };
            return Err(SqlError::new(state, format!("{} \"{name}\" does not exist", self.word)));
        }
        let mut asks_plain = false;
        for wanted in list.split(',').map(|wanted| wanted.trim().to_uppercase()) {
            let privilege = wanted.trim_end_matches(" WITH GRANT OPTION");
            if !self.privileges.contains(&privilege) {
                let message = format!("unrecognized privilege type: \"{wanted}\"");
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
            asks_plain |= privilege == wanted;
        }
        Ok(is_public
            .map_or(Datum::Null, |is_public| Datum::Bool(is_superuser || is_public && asks_plain)))
    }
}

/// The function or language that an argument of `has_…_privilege` names, if the database has
/// changed its privileges.
pub(super) fn with_grants(names: Names<'_>, function: &str, named: &Named<'_>) -> Option<BuiltIn> {
    let catalog = names.catalog().filter(|catalog| !catalog.built_in_grants().is_empty())?;
    let objects: Vec<BuiltIn> = match (function, named) {
        ("has_function_privilege", Named::Oid(oid)) => vec![BuiltIn::function(PG_PROC.get(*oid)?)],
        ("has_function_privilege", Named::Text(text)) => {
            let rows = routine_named(text, names).ok()?.built_in_rows(catalog);
            rows.into_iter().map(BuiltIn::function).collect()
        }
        ("has_language_privilege", Named::Oid(oid)) => {
            vec![BuiltIn::language(PG_LANGUAGE.get(*oid)?)]
        }
        ("has_language_privilege", Named::Text(name)) => vec![BuiltIn::Language((*name).into())],
        _ => return None,
    };
    objects.into_iter().find(|object| catalog.grants_on(object).is_some())
}

/// `pg_relation_is_publishable`
pub(super) fn is_publishable(
    session: &SessionValues,
    relation: &Datum<'_>,
) -> SqlResult<Datum<'static>> {
    let (catalog, _) = session.names();
    let table = oid_of(relation).and_then(ObjectId::of_oid).and_then(|id| catalog.table_by_id(id));
    Ok(Datum::Bool(table.is_some_and(|table| table.is_publishable())))
}
