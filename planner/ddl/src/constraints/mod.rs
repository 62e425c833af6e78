//! The constraints of tables and domains.

pub(crate) mod exclusion_syntax;
pub(crate) mod exclusions;
pub mod foreign_keys;
pub mod print;
pub(crate) mod syntax;
pub(crate) mod use_index;

use quorate_catalog::CheckDef;
use quorate_catalog::indexes::Operator;
use quorate_catalog::names::generated::constraint_name;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use crate::indexes::NewIndex;
use crate::messages::short_name;

/// A condition of a `CREATE` or `ALTER`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NewCheck {
    /// The constraint's name, if it was given one.
    pub name: Option<String>,
    /// The condition.
    pub sql: String,
    /// The columns it names.
    pub columns: Vec<String>,
    /// `NO INHERIT`
    pub no_inherit: bool,
}

impl NewCheck {
    /// The constraint under its name, or one made of `base`.
    ///
    /// # Errors
    /// `42710` if the name it was given is taken.
    pub(crate) fn named(
        &self,
        of: &str,
        column: &str,
        taken: impl Fn(&str) -> bool,
    ) -> SqlResult<CheckDef> {
        let name = match &self.name {
            Some(name) if taken(name) => {
                let message = format!("constraint \"{name}\" already exists");
                return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
            }
            Some(name) => short_name(name),
            None => constraint_name(of, column, "check", taken),
        };
        Ok(CheckDef {
            name,
            sql: self.sql.clone(),
            valid: true,
            no_inherit: self.no_inherit,
            is_only_inherited: false,
            comment: None,
        })
    }
}

/// A PRIMARY KEY or UNIQUE constraint of a `CREATE TABLE`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NewKey {
    /// The constraint's name, if it was given one.
    pub name: Option<String>,
    /// The constraint's columns.
    pub columns: Vec<String>,
    /// `NULLS NOT DISTINCT`
    pub nulls_equal: bool,
    /// If it is `DEFERRABLE`: whether `INITIALLY DEFERRED`.
    pub deferred: Option<bool>,
    /// `INCLUDE`
    pub include: Vec<String>,
    /// A primary key is written with `DEFERRABLE`, which only a dump may do.
    pub ignores_deferral: bool,
}

/// An `EXCLUDE` clause.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NewExclusion {
    /// The name, the parts and the predicate.
    pub index: NewIndex,
    /// `USING`
    pub method: String,
    /// The operator of each part.
    pub operators: Vec<Operator>,
    /// If it is `DEFERRABLE`: whether it is `INITIALLY DEFERRED`.
    pub deferred: Option<bool>,
}
