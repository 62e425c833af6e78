//! Pseudo-types: a routine may declare them, but no column has one.

use serde::{Deserialize, Serialize};

/// A pseudo-type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Pseudo {
    /// The result of a trigger function.
    Trigger,
    /// A row whose fields are known only from its value.
    Record,
    /// `refcursor`, as routines have stored it since before it was a type.
    RefCursor,
    /// Any type.
    AnyElement,
    /// An array of the type that `anyelement` stands for.
    AnyArray,
    /// As `anyelement`, but no array.
    AnyNonArray,
    /// As `anyelement`, but an enumerated type.
    AnyEnum,
    /// The common type of the arguments that declare it.
    AnyCompatible,
    /// An array of the type that `anycompatible` stands for.
    AnyCompatibleArray,
    /// The result of an event trigger's function.
    EventTrigger,
}

/// Each pseudo-type with its name and oid, in the order of the variants.
const ALL: [(Pseudo, &str, u32); 10] = [
    (Pseudo::Trigger, "trigger", 2279),
    (Pseudo::Record, "record", 2249),
    (Pseudo::RefCursor, "refcursor", 1790),
    (Pseudo::AnyElement, "anyelement", 2283),
    (Pseudo::AnyArray, "anyarray", 2277),
    (Pseudo::AnyNonArray, "anynonarray", 2776),
    (Pseudo::AnyEnum, "anyenum", 3500),
    (Pseudo::AnyCompatible, "anycompatible", 5077),
    (Pseudo::AnyCompatibleArray, "anycompatiblearray", 5078),
    (Pseudo::EventTrigger, "event_trigger", 3838),
];

impl Pseudo {
    /// All pseudo-types.
    pub fn all() -> impl Iterator<Item = Self> {
        ALL.into_iter().map(|(pseudo, ..)| pseudo)
    }

    /// The pseudo-type of a name, which may have the schema `pg_catalog`.
    pub fn named(name: &str) -> Option<Self> {
        Self::all().find(|pseudo| pseudo.name() == name.trim_start_matches("pg_catalog."))
    }

    /// The name in SQL.
    pub fn name(self) -> &'static str {
        ALL[self as usize].1
    }

    /// `pg_type.oid`
    pub fn oid(self) -> u32 {
        ALL[self as usize].2
    }

    /// Whether the arguments of a call decide which type it stands for.
    pub fn is_polymorphic(self) -> bool {
        !matches!(self, Self::Trigger | Self::EventTrigger | Self::Record | Self::RefCursor)
    }
}
