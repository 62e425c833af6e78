//! The definitions of columns, their defaults and the conditions on their values.

use quorate_types::PgType;
use quorate_types::names::QualifiedName;
use serde::{Deserialize, Serialize};

use super::recorded::{self, RecordedColumn};
use crate::ids::ColumnId;

/// A column's DEFAULT, as SQL text: it is parsed when an INSERT is planned.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DefaultExpr {
    /// An expression without columns.
    pub sql: String,
}

/// A CHECK constraint.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CheckDef {
    /// The constraint's name, unique among the constraints of the table or domain.
    pub name: String,
    /// The condition as SQL text, with the names of columns; of a domain, with `VALUE`.
    pub sql: String,
    /// Whether all rows satisfy the constraint, not only those written since it was added.
    pub valid: bool,
    /// `NO INHERIT`
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_inherit: bool,
    /// Whether only parents have declared it, so that it goes when they drop it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_only_inherited: bool,
    /// `COMMENT ON CONSTRAINT`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
}

/// A column's domain, with the constraints that its values must satisfy.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DomainUse {
    /// The domain's oid.
    pub oid: u32,
    /// The domain's name.
    pub name: QualifiedName,
    /// Whether values may be NULL.
    pub nullable: bool,
    /// The domain's CHECK constraints.
    pub checks: Vec<CheckDef>,
    /// The domain that this one is made of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<Box<DomainUse>>,
    /// Whether the values are arrays, whose elements belong to the domain.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_array: bool,
}

/// A column.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ColumnDef {
    /// The column's id, from 1, in the order the columns were added.
    pub id: ColumnId,
    /// The column's name.
    pub name: String,
    /// The column's type.
    pub ty: PgType,
    /// Whether the column may hold NULL.
    pub nullable: bool,
    /// The value for an INSERT that omits the column; without it, NULL.
    pub default: Option<DefaultExpr>,
    /// A row id of a table without a primary key: not shown, not named, filled by the system.
    pub hidden: bool,
    /// The column's domain; `ty` is then its base type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub domain: Option<DomainUse>,
    /// The stored value of rows that were written before the column was added; without it, NULL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<Vec<u8>>,
    /// `GENERATED … AS IDENTITY`; `true`: `ALWAYS`. The column's default calls the sequence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<bool>,
    /// `COMMENT ON COLUMN`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
    /// `GENERATED ALWAYS AS`: the expression that its values are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generated: Option<String>,
    /// The cluster's format when the expression's values were computed ([`crate::meanings`]); 0 if
    /// it is not known.
    #[serde(default, skip_serializing_if = "recorded::is_empty")]
    pub computed_in: u32,
    /// What is only shown.
    #[serde(default, skip_serializing_if = "recorded::is_empty")]
    pub recorded: RecordedColumn,
}

impl ColumnDef {
    /// A column that may be NULL.
    pub fn of(id: ColumnId, name: String, ty: PgType) -> Self {
        Self {
            id,
            name,
            ty,
            nullable: true,
            default: None,
            hidden: false,
            domain: None,
            missing: None,
            identity: None,
            comment: None,
            generated: None,
            computed_in: 0,
            recorded: RecordedColumn::default(),
        }
    }
}
