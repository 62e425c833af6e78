//! Casts to the types that only `pg_type` lists: pseudo-types, the domains of
//! `information_schema`, and the types of PostgreSQL's internals.

use quorate_catalog::built_in::Row;
use quorate_catalog::schemas::INFORMATION_SCHEMA;
use quorate_catalog::types::listed::{column_type, row_of};
use quorate_catalog::{CheckDef, DomainUse};
use quorate_types::array::{array_of, element_of};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::names::QualifiedName;
use quorate_types::{Moment, PgType};
use sqlparser::ast::{self, ArrayElemTypeDef, DataType};

use super::Binder;
use super::precedence::takes;
use crate::tree::Expr;

/// The base type of a built-in domain, with the name and the condition of its constraint.
fn definition(domain: Row) -> (PgType, Option<(&'static str, &'static str)>) {
    let base = column_type(domain.oid());
    match domain.text("typname") {
        "cardinal_number" => (base, Some(("cardinal_number_domain_check", "VALUE >= 0"))),
        "yes_or_no" => {
            (PgType::Varchar(Some(3)), Some(("yes_or_no_check", "VALUE IN ('YES', 'NO')")))
        }
        "time_stamp" => (Moment::of(base).map_or(base, |of| PgType::Rounded(of, 2)), None),
        _ => (base, None),
    }
}

impl Binder<'_> {
    /// The row of a type, or of its elements together with `true`.
    pub(super) fn listed_type(&self, ty: &DataType) -> Option<(Row, bool)> {
        match ty {
            DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => {
                self.listed_type(element).map(|(row, _)| (row, true))
            }
            _ => row_of(ty, self.names()).map(|row| (row, false)),
        }
    }

    pub(super) fn cast_to_listed(
        &mut self,
        operand: &ast::Expr,
        (row, is_array): (Row, bool),
    ) -> SqlResult<Expr> {
        if row.text("typtype") == "d" {
            return self.cast_to_built_in_domain(operand, row, is_array);
        }
        let value = self.expr(operand)?;
        let name = row.text("typname");
        let given = if is_array { element_of(value.ty) } else { Some(value.ty) };
        // A pseudo-type leaves a value that it admits as it is.
        let is_admitted = match given {
            Some(PgType::Unknown) => name == "unknown",
            given => given.is_some_and(|ty| takes(row.oid(), ty)),
        };
        if is_admitted {
            return Ok(value);
        }
        if !value.as_const().is_some_and(Datum::is_null) {
            return Err(SqlError::unsupported(format_args!("this cast to the type {name}")));
        }
        let has_elements = is_array || matches!(name, "anyarray" | "anycompatiblearray");
        Ok(Expr::null(if has_elements { array_of(PgType::Text)? } else { PgType::Text }))
    }

    fn cast_to_built_in_domain(
        &mut self,
        operand: &ast::Expr,
        row: Row,
        is_array: bool,
    ) -> SqlResult<Expr> {
        let (base, constraint) = definition(row);
        let ty = if is_array { array_of(base)? } else { base };
        let value = self.expr_for(operand, ty)?;
        let value = self.cast(value, ty)?;
        let check = |(name, sql): (&str, &str)| CheckDef {
            name: name.to_owned(),
            sql: sql.to_owned(),
            valid: true,
            no_inherit: false,
            is_only_inherited: false,
            comment: None,
        };
        let domain = DomainUse {
            oid: row.oid(),
            name: QualifiedName::new(INFORMATION_SCHEMA, row.text("typname")),
            nullable: true,
            checks: Vec::from_iter(constraint.map(check)),
            base: None,
            is_array,
        };
        self.in_domain(value, &domain)
    }
}
