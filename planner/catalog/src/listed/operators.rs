//! The operators and casts of users.
//!
//! Their types tell those of one symbol apart, so each gets a stored name that is derived from
//! them. A stored text calls an operator as `OPERATOR(stored_name.schema.symbol)`.

use quorate_functions::cast::Context;
use quorate_types::PgType;
use quorate_types::error::SqlResult;
use quorate_types::hash;
use quorate_types::keyenc::Datum;
use quorate_types::names::QualifiedName;
use serde::{Deserialize, Serialize};

use super::{Listed, ListedDef, ListedKind};
use crate::built_in::{PG_PROC, Row};
use crate::routines::RoutineType;
use crate::routines::aggregates::SupportFunction;
use crate::store::snapshot::CatalogSnapshot;

/// `CREATE OPERATOR`
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Operator {
    /// The symbol.
    pub symbol: String,
    /// The types of the operands. A prefix operator has one.
    pub operands: Vec<RoutineType>,
    /// The function, which takes exactly these types.
    pub function: SupportFunction,
    /// `COMMUTATOR` and the other hints for PostgreSQL's planner. Only `pg_operator` shows them.
    pub hints: Vec<(String, String)>,
}

impl Operator {
    /// The oids of the two operands' types; 0 stands for a missing one.
    pub fn operand_oids(&self, catalog: &CatalogSnapshot) -> [u32; 2] {
        let mut oids = self.operands.iter().rev().map(|ty| ty.oid(catalog));
        let right = oids.next().unwrap_or(0);
        [oids.next().unwrap_or(0), right]
    }
}

/// Where a cast applies without being written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum CastContext {
    /// `AS IMPLICIT`
    Implicit,
    /// `AS ASSIGNMENT`
    Assignment,
    /// Nowhere.
    Explicit,
}

/// `CREATE CAST`
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Cast {
    /// The source and the target.
    pub types: [RoutineType; 2],
    /// The function; `None` for `WITH INOUT`.
    pub function: Option<SupportFunction>,
    /// Where it applies.
    pub context: CastContext,
}

impl Cast {
    /// Whether it applies in a context.
    pub fn applies_in(&self, context: Context) -> bool {
        context
            >= match self.context {
                CastContext::Implicit => Context::Implicit,
                CastContext::Assignment => Context::Assignment,
                CastContext::Explicit => Context::Explicit,
            }
    }
}

impl SupportFunction {
    /// The row of a built-in function that takes these types.
    pub fn row(&self, types: &[RoutineType], catalog: &CatalogSnapshot) -> Option<Row> {
        let Self::BuiltIn(name) = self else { return None };
        let oids = Vec::from_iter(types.iter().map(|ty| ty.oid(catalog)));
        PG_PROC.named(name).find(|row| row.oids("proargtypes") == oids)
    }

    /// The oids of the function that takes these types, and of its result.
    pub fn oids(&self, types: &[RoutineType], catalog: &CatalogSnapshot) -> [u32; 2] {
        match self {
            Self::Routine(id) => {
                [id.oid(), catalog.routine_by_id(*id).map_or(0, |def| def.result.oid(catalog))]
            }
            Self::BuiltIn(_) => {
                self.row(types, catalog).map_or([0; 2], |row| [row.oid(), row.number("prorettype")])
            }
        }
    }
}

impl CatalogSnapshot {
    /// The operators of the database.
    pub fn operators(&self) -> impl Iterator<Item = (&ListedDef, &Operator)> {
        self.listed().filter_map(|def| match &def.body {
            Listed::Operator(operator) => Some((def, &**operator)),
            _ => None,
        })
    }

    /// The casts of the database.
    pub fn casts(&self) -> impl Iterator<Item = (&ListedDef, &Cast)> {
        self.listed().filter_map(|def| match &def.body {
            Listed::Cast(cast) => Some((def, &**cast)),
            _ => None,
        })
    }

    /// The operators that a symbol stands for, in the order of the search path.
    pub fn visible_operators(
        &self,
        name: &QualifiedName,
        path: &[String],
    ) -> Vec<(&ListedDef, &Operator)> {
        let place = |def: &ListedDef| match name.is_unqualified() {
            true => path.iter().position(|schema| schema == def.name.schema()),
            false => (def.name.schema() == name.schema()).then_some(0),
        };
        let is_meant = |(def, operator): &(&ListedDef, &Operator)| {
            operator.symbol == name.local() && place(def).is_some()
        };
        let mut all = Vec::from_iter(self.operators().filter(is_meant));
        all.sort_by_key(|(def, _)| place(def));
        all
    }

    /// The operator that a stored text names with these parts.
    pub fn stored_operator(&self, parts: &[String]) -> Option<(&ListedDef, &Operator)> {
        let [stored, schema, _] = parts else { return None };
        self.operators().find(|(def, _)| def.name.local() == stored && def.name.schema() == schema)
    }

    /// A free stored name for an operator or a cast. Equal objects get the same one everywhere, so
    /// that a restore can match them.
    pub fn stored_name(
        &self,
        kind: ListedKind,
        name: &QualifiedName,
        types: &[RoutineType],
    ) -> SqlResult<QualifiedName> {
        let types = types.iter().map(|ty| ty.sql(self, &[]));
        let signature =
            Datum::from(format!("{} {}", name.local(), Vec::from_iter(types).join(",")));
        let mut number = hash::of_value(&signature, PgType::Text, 0)?;
        loop {
            let stored = name.with_local(&format!("{}_{number:016x}", kind.words()));
            // A type of an earlier object may have been renamed.
            if self.listed_named(kind, &stored).is_none() {
                return Ok(stored);
            }
            number = number.wrapping_add(1);
        }
    }
}
