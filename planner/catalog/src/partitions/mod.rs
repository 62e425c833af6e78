//! Partitioning strategies and partition bounds.

pub mod keys;
pub mod lookup;
mod parameters;

use quorate_types::error::{SqlError, SqlResult, SqlState};
use serde::{Deserialize, Serialize};

use crate::expressions::{columns_of, printed, quoted};
use crate::ids::{ColumnId, ObjectId};

/// Which rows of which table a partition has.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PartitionOf {
    /// The table.
    pub parent: ObjectId,
    /// The rows.
    pub bound: Bound,
    /// The bound's key spans, in the encoding of indexes; none for the default partition.
    pub spans: Vec<KeySpan>,
    /// The columns of the partition that the keys are made of; none if expressions are among them.
    pub columns: Vec<ColumnId>,
}

/// A partitioning strategy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Strategy {
    /// `PARTITION BY RANGE`
    Range,
    /// `PARTITION BY LIST`
    List,
    /// `PARTITION BY HASH`
    Hash,
}

impl Strategy {
    /// The strategy's SQL keyword.
    pub fn word(self) -> &'static str {
        match self {
            Self::Range => "RANGE",
            Self::List => "LIST",
            Self::Hash => "HASH",
        }
    }
}

/// What makes a table a partitioned one.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Partitioning {
    /// The strategy.
    pub strategy: Strategy,
    /// The partition key: columns and expressions, as SQL.
    pub keys: Vec<String>,
    /// The cluster's format when the rows were routed ([`crate::meanings`]); 0 if it is not known.
    #[serde(default)]
    pub computed_in: u32,
}

/// An end of a range, in one of the keys.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Edge {
    /// `MINVALUE`
    Min,
    /// `MAXVALUE`
    Max,
    /// A value, as SQL.
    Value(String),
}

/// The rows of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Bound {
    /// `FOR VALUES FROM … TO …`
    Range(Vec<Edge>, Vec<Edge>),
    /// `FOR VALUES IN …`
    List(Vec<String>),
    /// `FOR VALUES WITH (MODULUS …, REMAINDER …)`
    Hash(u64, u64),
    /// `DEFAULT`: the rows that belong to no other partition.
    Default,
}

/// From a key on, and up to another one; NULL, the last key, ends at an empty one.
pub type KeySpan = (Vec<u8>, Vec<u8>);

/// A pseudo-constraint among those to validate: the rows of a table that becomes a partition must
/// be within its bound. No real constraint has this name.
pub const BOUND: &str = "\u{FFFE}bound";

/// Whether keys are in both.
pub fn overlap(a: &KeySpan, b: &KeySpan) -> bool {
    let start = (&a.0).max(&b.0);
    [&a.1, &b.1].into_iter().all(|end| end.is_empty() || start < end)
}

fn is_null(value: &str) -> bool {
    value.eq_ignore_ascii_case("null")
}

/// `keys < edges`, or with the last word the other way round; `strict`: equal ones are not among
/// them.
fn beyond(keys: &[String], edges: &[Edge], (sign, strict): (char, bool)) -> String {
    let Some((key, rest)) = keys.split_first() else { return (!strict).to_string() };
    let (over, under) =
        if sign == '<' { (&Edge::Max, &Edge::Min) } else { (&Edge::Min, &Edge::Max) };
    match &edges[0] {
        edge if edge == over => String::from("true"),
        edge if edge == under => String::from("false"),
        Edge::Value(value) if rest.is_empty() => {
            format!("{key} {sign}{} {value}", if strict { "" } else { "=" })
        }
        Edge::Value(value) => {
            let rest = beyond(rest, &edges[1..], (sign, strict));
            format!("({key} {sign} {value} OR ({key} = {value} AND {rest}))")
        }
        Edge::Min | Edge::Max => String::from("false"),
    }
}

impl Bound {
    /// The condition that rows within the bound satisfy, never NULL; `None` for the default
    /// partition.
    pub fn condition(&self, keys: &[String]) -> Option<String> {
        match self {
            Self::Range(from, to) => {
                let mut parts: Vec<String> =
                    keys.iter().map(|key| format!("{key} IS NOT NULL")).collect();
                for part in [beyond(keys, from, ('>', false)), beyond(keys, to, ('<', true))] {
                    parts.extend(Some(part).filter(|part| part != "true"));
                }
                Some(parts.join(" AND "))
            }
            Self::List(values) => {
                let key = keys.first()?;
                let known: Vec<&str> =
                    values.iter().map(String::as_str).filter(|value| !is_null(value)).collect();
                let listed = format!("({key} IS NOT NULL AND {key} IN ({}))", known.join(", "));
                Some(match (known.len() < values.len(), known.is_empty()) {
                    (_, true) => format!("{key} IS NULL"),
                    (true, _) => format!("({key} IS NULL OR {listed})"),
                    (false, _) => listed,
                })
            }
            Self::Hash(modulus, rest) => {
                Some(format!("pg_row_hash({modulus}, {}) = {rest}", keys.join(", ")))
            }
            Self::Default => None,
        }
    }

    /// The bound as SQL.
    pub fn sql(&self) -> String {
        let edges = |edges: &[Edge]| {
            let edge = |edge: &Edge| match edge {
                Edge::Min => String::from("MINVALUE"),
                Edge::Max => String::from("MAXVALUE"),
                Edge::Value(value) => value.clone(),
            };
            edges.iter().map(edge).collect::<Vec<_>>().join(", ")
        };
        match self {
            Self::Range(from, to) => {
                format!("FOR VALUES FROM ({}) TO ({})", edges(from), edges(to))
            }
            Self::List(values) => format!("FOR VALUES IN ({})", values.join(", ")),
            Self::Hash(modulus, rest) => {
                format!("FOR VALUES WITH (modulus {modulus}, remainder {rest})")
            }
            Self::Default => String::from("DEFAULT"),
        }
    }

    /// Checks that the bound suits this partitioning.
    ///
    /// # Errors
    /// `42P16`
    pub fn check(&self, by: &Partitioning) -> SqlResult<()> {
        let wrong =
            |message: String| Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        match (self, by.strategy) {
            (Self::Range(from, to), Strategy::Range) => {
                for (word, edges) in [("FROM", from), ("TO", to)] {
                    if edges.len() != by.keys.len() {
                        return wrong(format!(
                            "{word} must specify exactly one value per partitioning column"
                        ));
                    }
                }
                Ok(())
            }
            (Self::Hash(modulus, rest), Strategy::Hash) if rest >= modulus => {
                wrong("remainder for hash partition must be less than modulus".into())
            }
            (Self::Default, Strategy::Hash) => {
                wrong("a hash-partitioned table may not have a default partition".into())
            }
            (Self::Hash(..), Strategy::Hash)
            | (Self::List(_), Strategy::List)
            | (Self::Default, _) => Ok(()),
            _ => wrong(format!(
                "invalid bound specification for a {} partition",
                by.strategy.word().to_lowercase()
            )),
        }
    }
}

impl Partitioning {
    /// The columns that it reads.
    pub fn columns(&self) -> Vec<String> {
        self.keys.iter().flat_map(|key| columns_of(key)).collect()
    }
}

/// A column or an expression as a key.
pub fn key_sql(expr: &sqlparser::ast::Expr) -> String {
    use sqlparser::ast::Expr;
    match quorate_syntax::deparse::unnested(expr) {
        Expr::Identifier(name) => quoted(&quorate_syntax::names::folded(name)),
        other => printed(other),
    }
}
