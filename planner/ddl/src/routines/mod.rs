//! Functions, procedures and aggregates: `CREATE`, `ALTER`, `DROP` and `COMMENT`.

mod aggregate_syntax;
pub mod bind;
pub(crate) mod change;
pub mod moving;
mod print;
mod rights;
pub mod syntax;

use quorate_catalog::routines::aggregates::NewAggregate;
use quorate_catalog::routines::lookup::{RoutineName, WrittenType};
use quorate_catalog::routines::{Argument, BodyForm, Language, Parallel, RoutineKind, Volatility};
use quorate_types::names::QualifiedName;

use crate::names::Name;

/// A clause that `CREATE FUNCTION` and `ALTER FUNCTION` both take.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Property {
    /// `IMMUTABLE`, `STABLE` or `VOLATILE`
    Volatility(Volatility),
    /// `STRICT` or `CALLED ON NULL INPUT`
    Strict(bool),
    /// `SECURITY DEFINER` or `SECURITY INVOKER`
    SecurityDefiner(bool),
    /// `LEAKPROOF` or `NOT LEAKPROOF`
    Leakproof(bool),
    /// `PARALLEL`
    Parallel(Parallel),
    /// `COST`
    Cost(String),
    /// `ROWS`
    Rows(String),
    /// `SET`: a setting and its values; none for `FROM CURRENT`.
    Set(String, Vec<String>),
    /// `SET`, once the session has checked the values and joined them to one.
    Setting(String, String),
    /// `RESET`; `None` for `ALL`.
    Reset(Option<String>),
}

/// What `CREATE FUNCTION` or `CREATE PROCEDURE` says.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NewRoutine {
    /// The name.
    pub name: QualifiedName,
    /// The kind.
    pub kind: RoutineKind,
    /// `OR REPLACE`
    pub replaces: bool,
    /// The arguments, with the columns of `RETURNS TABLE`.
    pub arguments: Vec<Argument<WrittenType>>,
    /// The type after `RETURNS`.
    pub result: Option<WrittenType>,
    /// `SETOF` or `TABLE`
    pub returns_set: bool,
    /// The language.
    pub language: Language,
    /// The body.
    pub body: String,
    /// How a body in SQL is written.
    pub form: Option<BodyForm>,
    /// The other clauses.
    pub properties: Vec<Property>,
    /// The clauses of `CREATE AGGREGATE`.
    pub aggregate: Option<Box<NewAggregate>>,
    /// The clauses for moving frames.
    pub moving: Option<Box<moving::Moving>>,
}

/// What `ALTER FUNCTION` does.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum RoutineAlteration {
    /// `RENAME TO`
    Rename(String),
    /// `SET SCHEMA`
    SetSchema(String),
    /// Any other clauses.
    Set(Vec<Property>),
}

/// A change of routines.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum RoutineOp {
    /// `CREATE`
    Create(NewRoutine),
    /// `ALTER`
    Alter(RoutineName, RoutineAlteration),
    /// `DROP`
    Drop {
        /// The routines; at least one.
        names: Vec<RoutineName>,
        /// `IF EXISTS`
        if_exists: bool,
        /// `CASCADE`
        cascade: bool,
    },
    /// `COMMENT ON`
    Comment(RoutineName, Option<String>),
}

impl RoutineOp {
    pub(crate) fn names(&mut self) -> Vec<Name<'_>> {
        let required = |name| Name::Routine { name, if_exists: false };
        match self {
            Self::Create(NewRoutine { name, arguments, result, aggregate, moving, .. }) => {
                let mut names = vec![Name::New(name)];
                let types = arguments.iter_mut().map(|argument| &mut argument.ty).chain(result);
                names.extend(types.map(Name::Declared));
                if let Some(NewAggregate { state, step, finish, .. }) = aggregate.as_deref_mut() {
                    names.push(Name::Declared(state));
                    names.extend(finish.iter_mut().chain([step]).map(required));
                }
                names.extend(moving.iter_mut().flat_map(|moving| moving.names()));
                names
            }
            Self::Alter(name, _) | Self::Comment(name, _) => vec![required(name)],
            Self::Drop { names, if_exists, .. } => {
                names.iter_mut().map(|name| Name::Routine { name, if_exists: *if_exists }).collect()
            }
        }
    }

    /// The command's tag.
    pub fn tag(&self) -> &'static str {
        let (tags, kind) = match self {
            Self::Comment(..) => return "COMMENT",
            Self::Create(new) => {
                (["CREATE FUNCTION", "CREATE PROCEDURE", "CREATE AGGREGATE", ""], Some(new.kind))
            }
            Self::Alter(name, _) => (
                ["ALTER FUNCTION", "ALTER PROCEDURE", "ALTER AGGREGATE", "ALTER ROUTINE"],
                name.kind,
            ),
            Self::Drop { names, .. } => (
                ["DROP FUNCTION", "DROP PROCEDURE", "DROP AGGREGATE", "DROP ROUTINE"],
                names.first().and_then(|name| name.kind),
            ),
        };
        tags[kind.map_or(3, |kind| kind as usize)]
    }

    /// The clauses that the statement sets.
    pub fn properties_mut(&mut self) -> &mut [Property] {
        match self {
            Self::Create(NewRoutine { properties, .. })
            | Self::Alter(_, RoutineAlteration::Set(properties)) => properties,
            _ => &mut [],
        }
    }
}
