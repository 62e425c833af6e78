//! The operators that are found by their rows in `pg_operator`, and computed by the functions which
//! those name. The geometric types and `cube` have only such operators, and `intarray` adds some.

use quorate_catalog::built_in::{PG_OPERATOR, PG_PROC, Row};
use quorate_functions::REGISTRY;
use quorate_functions::registry::Overload;
use quorate_functions::resolve::common::{Choice, choose};
use quorate_functions::resolve::{postgres, undefined_operator};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::{Element, PgType, Simple};

use super::Binder;
use crate::tree::Expr;

/// Whether all operators of a type are found by their rows.
pub(super) fn has_listed_operators(ty: PgType) -> bool {
    matches!(
        ty,
        PgType::Simple(Simple::Figure(_) | Simple::Cube | Simple::Earth | Simple::QueryInt)
    )
}

fn overload_of(row: Row) -> Option<Overload> {
    let oids = ["oprleft", "oprright"].map(|side| row.number::<u32>(side));
    let args =
        oids.into_iter().filter(|oid| *oid != 0).map(PgType::by_oid).collect::<Option<_>>()?;
    Some(Overload { args, ret: PgType::by_oid(row.number("oprresult"))? })
}

impl Binder<'_> {
    /// Whether an operation is one for [`Self::listed_operator`].
    pub(super) fn is_listed_operator(&self, symbol: &str, operands: &[&Expr]) -> bool {
        // A user's operator for all arrays may have one of these symbols.
        let has_intarray = || {
            self.reader.is_resolved
                || self.operators_named(symbol).is_empty()
                || self.context.catalog.extension("intarray").is_some()
        };
        operands.iter().any(|operand| has_listed_operators(operand.ty))
            || operands[0].ty == PgType::Array(Element::Int4)
                && ["+", "-", "|", "&", "#", "@@"].contains(&symbol)
                && has_intarray()
    }

    pub(super) fn listed_operator(&mut self, symbol: &str, operands: Vec<Expr>) -> SqlResult<Expr> {
        let args = Vec::from_iter(operands.iter().map(Expr::as_arg));
        let rows = PG_OPERATOR.named(symbol).filter_map(|row| Some((overload_of(row)?, row)));
        let rows = Vec::from_iter(rows);
        let best = match choose(&args, true, rows.iter().map(|(overload, _)| overload)) {
            Choice::One(best) => best,
            Choice::None => return Err(undefined_operator(symbol, &args)),
            Choice::Several => {
                let message = undefined_operator(symbol, &args)
                    .message
                    .replace("does not exist", "is not unique");
                return Err(SqlError::new(SqlState::AMBIGUOUS_FUNCTION, message));
            }
        };
        let row = rows.iter().find(|(overload, _)| overload == best).map(|(_, row)| row);
        let name =
            row.and_then(|row| PG_PROC.get(row.number("oprcode"))).map(|row| row.text("proname"));
        let name = name
            .filter(|name| !REGISTRY.named(name).is_empty())
            .ok_or_else(|| postgres::refusal(symbol, &args))?;
        let converted =
            operands.into_iter().zip(&best.args).map(|(value, ty)| self.convert(value, *ty, false));
        let values: Vec<Expr> = converted.collect::<SqlResult<_>>()?;
        self.require_implied(name, &values, None);
        self.call(name, values)
    }
}
