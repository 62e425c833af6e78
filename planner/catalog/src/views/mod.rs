//! The definitions of views.
//!
//! A view keeps its resolved query, and how many columns its tables had: columns added later are
//! invisible to it. A materialized view is a table that remembers its query.

pub mod lookup;

use std::collections::BTreeSet;

use quorate_types::names::QualifiedName;
use serde::{Deserialize, Serialize};

use crate::ids::{ColumnId, ObjectId};
use crate::tables::columns::ColumnDef;
use crate::tables::rules::Rules;

/// The tables and views that a query reads; a table with the id its next column would have had, a
/// view or a partitioned table with the number of its columns.
pub type Reads = Vec<(ObjectId, u32)>;

/// What a query needs of the relations that it reads.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Uses {
    /// Their columns.
    pub columns: BTreeSet<(ObjectId, ColumnId)>,
    /// The tables whose primary key lets it read columns that it does not group by.
    pub keys: BTreeSet<ObjectId>,
}

/// A view.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ViewDef {
    /// The view's id.
    pub id: ObjectId,
    /// The view's name.
    pub name: QualifiedName,
    /// The view's columns.
    pub columns: Vec<ColumnDef>,
    /// The view's query.
    pub sql: String,
    /// The relations that the query reads.
    pub reads: Reads,
    /// What the query needs of them; `None` if it has not been resolved yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uses: Option<Uses>,
    /// `COMMENT ON VIEW`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
    /// Whether the query runs with the privileges of the statement's role instead of the view's
    /// owner.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub security_invoker: bool,
    /// Whether a statement's own conditions must not see the rows that the view leaves out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub security_barrier: bool,
    /// `WITH CHECK OPTION`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check_option: Option<CheckOption>,
    /// The triggers.
    #[serde(default, skip_serializing_if = "Rules::is_empty")]
    pub rules: Rules,
}

/// What a materialized view is made of.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Materialized {
    /// The view's query.
    pub sql: String,
    /// The relations that the query reads.
    pub reads: Reads,
    /// As [`ViewDef::uses`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uses: Option<Uses>,
    /// Whether the view has been populated.
    pub populated: bool,
}

/// Whose conditions a row must satisfy that is written through a view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum CheckOption {
    /// The conditions of the view, and of the views below it that have a check option.
    Local,
    /// The conditions of the view, and of all views below it.
    Cascaded,
}

impl ViewDef {
    /// A view without a comment or options.
    pub fn of(
        id: ObjectId,
        name: QualifiedName,
        columns: Vec<ColumnDef>,
        sql: String,
        reads: Reads,
    ) -> Self {
        let (uses, comment, security_invoker, security_barrier, check_option, rules) =
            Default::default();
        Self {
            id,
            name,
            columns,
            sql,
            reads,
            uses,
            comment,
            security_invoker,
            security_barrier,
            check_option,
            rules,
        }
    }
}

/// The option for [`ViewDef::security_invoker`].
pub const SECURITY_INVOKER: &str = "security_invoker";

/// The option for [`ViewDef::security_barrier`].
pub const SECURITY_BARRIER: &str = "security_barrier";

/// The option for [`ViewDef::check_option`].
pub const CHECK_OPTION: &str = "check_option";

impl CheckOption {
    /// The value of `check_option`.
    pub fn word(self) -> &'static str {
        ["local", "cascaded"][self as usize]
    }
}

/// The options of a view as `pg_class.reloptions` has them.
pub fn shown_options(view: &ViewDef) -> Vec<String> {
    let all = [
        (SECURITY_INVOKER, view.security_invoker.then_some("true")),
        (SECURITY_BARRIER, view.security_barrier.then_some("true")),
        (CHECK_OPTION, view.check_option.map(CheckOption::word)),
    ];
    all.into_iter().filter_map(|(name, value)| Some(format!("{name}={}", value?))).collect()
}
