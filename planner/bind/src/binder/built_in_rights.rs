//! The privileges that a statement needs on built-in functions and languages. Only those count
//! whose grants the database has changed, so other calls cost nothing when they run.

use quorate_catalog::ObjectId;
use quorate_catalog::built_in::{PG_CAST, PG_OPERATOR, PG_PROC, Row, operator_taking};
use quorate_catalog::roles::BuiltIn;
use quorate_catalog::roles::privileges::Need;
use quorate_types::PgType;

use super::Binder;
use super::access::Access;
use super::overloads::Arguments;
use super::precedence::{meant_rows, takes};
use crate::tree::Expr;

impl Binder<'_> {
    /// Whether a call may need a privilege. The body of a built-in routine needs none of its own.
    fn is_restricted(&self) -> bool {
        !self.context.catalog.built_in_grants().is_empty()
            && !self.visible_variables().is_some_and(|variables| variables.is_built_in())
    }

    fn require_built_in(&mut self, object: &BuiltIn, role_of: Option<ObjectId>) {
        if self.context.catalog.grants_on(object).is_some() {
            let need = Need { role_of, ..object.need() };
            self.accesses.push(Access { need, is_needed: true, through: None });
        }
    }

    fn require_overloads(&mut self, name: &str, written: &Arguments, role_of: Option<ObjectId>) {
        // These calls do the work of another function.
        let inner = match name {
            "pg_resize_large_object" => Some("lo_truncate"),
            "pg_sleep_for" | "pg_sleep_until" => Some("pg_sleep"),
            _ => None,
        };
        let catalog = self.context.catalog;
        let names = [name].into_iter().chain(inner);
        for row in names.flat_map(|name| meant_rows(catalog, name, written)) {
            self.require_built_in(&BuiltIn::function(row), role_of);
        }
    }

    /// Records that the statement calls a built-in function.
    pub(super) fn require_function(&mut self, name: &str, written: &Arguments) {
        if self.is_restricted() {
            self.require_overloads(name, written, None);
        }
    }

    /// The same for a call that the grammar stands for, or that the aggregate `role_of` makes with
    /// the privileges of its owner.
    pub(super) fn require_implied(&mut self, name: &str, args: &[Expr], role_of: Option<ObjectId>) {
        if self.is_restricted() {
            let written =
                Arguments { positional: args.to_vec(), named: Vec::new(), is_variadic: false };
            self.require_overloads(name, &written, role_of);
        }
    }

    /// The same for the function of an extension's operator or cast. The others cannot be revoked.
    fn require_behind(&mut self, row: Option<Row>, column: &str) {
        let function = row.filter(|row| row.extension().is_some()).map(|row| row.number(column));
        if let Some(function) = function.and_then(|oid| PG_PROC.get(oid)) {
            self.require_built_in(&BuiltIn::function(function), None);
        }
    }

    /// Records that the statement uses an operator.
    pub(super) fn require_operator(&mut self, symbol: &str, operands: [PgType; 2]) {
        if self.is_restricted() {
            let sides = ["oprleft", "oprright"];
            let fits = |row: &Row| {
                operands.iter().zip(sides).all(|(ty, side)| takes(row.number(side), *ty))
            };
            let row =
                operator_taking(symbol, operands).or_else(|| PG_OPERATOR.named(symbol).find(fits));
            self.require_behind(row, "oprcode");
        }
    }

    /// Records that the statement converts a value.
    pub(super) fn require_cast(&mut self, from: PgType, to: PgType) {
        if self.is_restricted() {
            let is_meant = |row: &Row| {
                [from.oid(), to.oid()]
                    == ["castsource", "casttarget"].map(|side| row.number::<u32>(side))
            };
            self.require_behind(PG_CAST.rows().find(is_meant), "castfunc");
        }
    }

    /// Records that the statement runs a block of PL/pgSQL.
    pub(super) fn require_plpgsql(&mut self) {
        self.require_built_in(&BuiltIn::Language(String::from("plpgsql")), None);
    }
}
