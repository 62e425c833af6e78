//! `crosstab` and `connectby` of the extension `tablefunc`. A built-in routine returns each row as
//! an array of texts, which are read as the columns that the caller has listed.

use quorate_functions::resolve::undefined_function;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::{PgType, RowType};
use sqlparser::ast;

use super::Binder;
use super::overloads::Arguments;
use super::query::Output;
use crate::tree::{Expr, Kind, SetCall};

/// The columns of `crosstab2`, `crosstab3` and `crosstab4`.
fn fixed_columns(name: &str) -> Option<Vec<(String, PgType)>> {
    let count: usize =
        name.strip_prefix("crosstab")?.parse().ok().filter(|count| (2..=4).contains(count))?;
    let categories = (1..=count).map(|number| format!("category_{number}"));
    Some(
        [String::from("row_name")]
            .into_iter()
            .chain(categories)
            .map(|name| (name, PgType::Text))
            .collect(),
    )
}

/// The arguments of `pg_connectby`, and the number of its columns.
fn of_connectby(mut args: Vec<Expr>) -> (Vec<Expr>, usize) {
    let is_ordered = args.len() == 7 || args.len() == 6 && !args[4].ty.is_integer();
    if !is_ordered {
        args.insert(3, Expr::text(""));
    }
    let has_branch = args.len() == 7;
    args.resize(7, Expr::text("~"));
    args.push(Expr::boolean(has_branch));
    (args, 3 + usize::from(has_branch) + usize::from(is_ordered))
}

impl Binder<'_> {
    /// The call of such a function, with its outputs; `None` for another function.
    pub(super) fn listed_cells(
        &mut self,
        name: &str,
        args: &[Expr],
        defined: &[(String, PgType)],
    ) -> SqlResult<Option<(SetCall, Vec<Output>)>> {
        let fixed = fixed_columns(name).filter(|_| defined.is_empty());
        let columns = fixed.as_deref().unwrap_or(defined);
        let width = Expr::int(columns.len() as i32);
        let (function, positional, is_fitting) = match (name, args) {
            ("crosstab", [source, unused]) if unused.ty.is_integer() => {
                ("pg_crosstab", vec![width, source.clone()], columns.len() > 1)
            }
            ("crosstab", [_] | [_, _]) => {
                ("pg_crosstab", [&[width], args].concat(), columns.len() > 1)
            }
            (_, [source]) if fixed.is_some() => ("pg_crosstab", vec![width, source.clone()], true),
            ("connectby", _) if (5..=7).contains(&args.len()) => {
                let (args, count) = of_connectby(args.to_vec());
                ("pg_connectby", args, columns.len() == count)
            }
            _ => return Ok(None),
        };
        if !is_fitting {
            return Err(SqlError::syntax(format!(
                "{name} needs a column definition list that fits its result"
            )));
        }
        let function =
            ast::ObjectName::from(["pg_catalog", function].map(ast::Ident::new).to_vec());
        let written = Arguments { positional, named: Vec::new(), is_variadic: false };
        let value = self.routine_call(&function, &written, Some(&[]))?;
        let value = value.ok_or_else(|| {
            undefined_function(name, &Vec::from_iter(args.iter().map(Expr::as_arg)))
        })?;
        let call = self.single(name, value);
        let mut cells = self.column(call.column);
        if let Some(ty) = RowType::in_type(cells.ty).and_then(|row| row.types().next()) {
            cells = Expr::new(Kind::Field(0), ty, vec![cells]);
        }
        let mut outputs = Vec::new();
        for ((name, ty), number) in columns.iter().zip(1..) {
            let text = self.call("pg_subscript", vec![cells.clone(), Expr::int(number)])?;
            outputs.push(Output { name: name.clone(), expr: self.convert(text, *ty, false)? });
        }
        Ok(Some((call, outputs)))
    }
}
