//! What the constructs of SQL/JSON need beyond a call of their function.

use quorate_functions::json::standard::{COLUMN, of_column};
use quorate_types::error::SqlResult;
use quorate_types::{PgType, Simple};

use super::Binder;
use crate::tree::Expr;

/// Whether a call is that of `JSON_VALUE` or its kin with all clauses.
pub(super) fn is_question(name: &str, args: &[Expr]) -> bool {
    matches!(name, "json_exists" | "json_value" | "json_query" | COLUMN) && args.len() == 6
}

impl Binder<'_> {
    /// Such a call. JSON has a date or a time only as a string, so the names of those variables
    /// follow as further arguments.
    pub(super) fn json_question(&mut self, name: &str, mut args: Vec<Expr>) -> SqlResult<Expr> {
        use PgType::{Date, Time, Timestamp, TimestampTz};
        let is_moment = |pair: &&[Expr]| {
            let ty = pair[1].ty.without_modifier();
            matches!(ty, Date | Time | Timestamp | TimestampTz | PgType::Simple(Simple::TimeTz))
        };
        let pairs = args[2].args.chunks_exact(2).filter(|_| args[2].calls("jsonb_build_object"));
        let names = Vec::from_iter(pairs.filter(is_moment).map(|pair| pair[0].clone()));
        args.extend(names);
        let name = if name == COLUMN { of_column(args[4].ty) } else { name };
        self.call(name, args)
    }

    /// The result of a constructor, on its way to the type after `RETURNING`. Unlike a cast, that
    /// cuts no text and reads no escapes.
    pub(super) fn json_returned(&mut self, value: Expr, ty: PgType) -> SqlResult<Expr> {
        match ty {
            PgType::Bytea => {
                let text = self.cast(value, PgType::Text)?;
                self.call("convert_to", vec![text, Expr::text("UTF8")])
            }
            PgType::Varchar(Some(_)) | PgType::Char(Some(_)) => {
                let text = self.cast(value, PgType::Text)?;
                self.convert(text, ty, false)
            }
            _ => Ok(value),
        }
    }
}
