//! `SEARCH` and `CYCLE`: columns that a recursive query computes from the path to each row.

use quorate_syntax::names::folded;
use quorate_types::array::array_of;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::{PgType, RowType};
use sqlparser::ast::{self, SelectItem, SetExpr};

use super::query::Output;
use super::{Binder, error};
use crate::tree::{CompareOp, Expr, Kind};

/// One added column. Places are those of the query's own columns.
#[derive(Debug)]
pub(super) enum Added {
    /// An array of the rows on the way.
    Path(Vec<usize>),
    /// A row that begins with the depth.
    Level(Vec<usize>),
    /// The first value if the next column's path has the row already, else the second.
    Mark(Vec<usize>, Box<[Expr; 2]>),
}

impl Binder<'_> {
    /// The columns that some clauses add to these, with their values in the first term.
    pub(super) fn added_columns(
        &mut self,
        clauses: &[&ast::Cte],
        outputs: &[Output],
    ) -> SqlResult<Vec<(Added, Output)>> {
        let (mut kinds, mut all) = (Vec::new(), Vec::<(Added, Output)>::new());
        for clause in clauses {
            let calls = calls_of(clause)
                .ok_or_else(|| SqlError::syntax("syntax error in a SEARCH or CYCLE clause"))?;
            let (kind, names, name) = &calls[0];
            let places =
                names.iter().map(|name| place_of(name, outputs)).collect::<SqlResult<Vec<_>>>()?;
            let twice = (0..places.len()).find(|at| places[..*at].contains(&places[*at]));
            if let Some(at) = twice.filter(|_| self.is_strict()) {
                let word = if kind == "cycle" { "cycle" } else { "search" };
                let name = &outputs[places[at]].name;
                let message = format!("{word} column \"{name}\" specified more than once");
                return error(SqlState::DUPLICATE_COLUMN, message);
            }
            match (kind.as_str(), calls.get(1)) {
                ("cycle", Some((_, marks, path))) => {
                    let marks = if marks.is_empty() {
                        vec![Expr::boolean(true), Expr::boolean(false)]
                    } else {
                        self.exprs(marks.iter().copied())?
                    };
                    let marks = self
                        .unify("CYCLE", marks)?
                        .0
                        .try_into()
                        .map_err(|_| SqlError::syntax("CYCLE needs TO and DEFAULT"))?;
                    kinds.extend([
                        (Added::Mark(places.clone(), Box::new(marks)), name.clone()),
                        (Added::Path(places), path.clone()),
                    ]);
                }
                ("breadth", _) => kinds.push((Added::Level(places), name.clone())),
                _ => kinds.push((Added::Path(places), name.clone())),
            }
        }
        let values: Vec<Expr> = outputs.iter().map(|output| output.expr.clone()).collect();
        for (added, name) in kinds {
            if outputs
                .iter()
                .chain(all.iter().map(|(_, known)| known))
                .any(|known| known.name == name)
            {
                return Err(SqlError::syntax(format!(
                    "column name \"{name}\" already used in WITH query column list"
                )));
            }
            let expr = self.added_value(&added, &values, &[])?;
            all.push((added, Output { name, expr }));
        }
        Ok(all)
    }

    /// The value of a column for a row. `before` has the added columns of the row that led to it,
    /// from this one on; it is empty in the first term.
    pub(super) fn added_value(
        &mut self,
        added: &Added,
        row: &[Expr],
        before: &[Expr],
    ) -> SqlResult<Expr> {
        let fields =
            |places: &[usize]| places.iter().map(|place| row[*place].clone()).collect::<Vec<_>>();
        match (added, before) {
            (Added::Path(places), _) => {
                let row = self.numbered_row(fields(places))?;
                let path =
                    before.first().cloned().map_or_else(|| array_of(row.ty).map(Expr::null), Ok)?;
                self.call("array_append", vec![path, row])
            }
            (Added::Level(places), _) => {
                let depth = match before.first().filter(|expr| RowType::in_type(expr.ty).is_some())
                {
                    Some(before) => self.operator(
                        "+",
                        Expr::new(Kind::Field(0), PgType::Int8, vec![before.clone()]),
                        Expr::int(1),
                    )?,
                    None => Expr::constant(Datum::Int(0), PgType::Int8),
                };
                self.numbered_row([vec![depth], fields(places)].concat())
            }
            (Added::Mark(places, marks), [_, path, ..]) => {
                let row = self.numbered_row(fields(places))?;
                let is_new = self.call("array_position", vec![path.clone(), row])?.is_null();
                Ok(Expr::new(
                    Kind::Case,
                    marks[0].ty,
                    vec![is_new, marks[1].clone(), marks[0].clone()],
                ))
            }
            (Added::Mark(_, marks), _) => Ok(marks[1].clone()),
        }
    }

    /// The condition that the row before does not close a cycle, if the column tells that.
    pub(super) fn goes_on(&mut self, added: &Added, before: &Expr) -> SqlResult<Option<Expr>> {
        let Added::Mark(_, marks) = added else { return Ok(None) };
        self.compare(CompareOp::Ne, before.clone(), marks[0].clone()).map(Some)
    }
}

/// The name, the arguments and the column of each call in a clause.
fn calls_of(clause: &ast::Cte) -> Option<Vec<(String, Vec<&ast::Expr>, String)>> {
    let SetExpr::Select(select) = &*clause.query.body else { return None };
    let mut calls = Vec::new();
    for item in &select.projection {
        let SelectItem::ExprWithAlias { expr: ast::Expr::Function(call), alias } = item else {
            return None;
        };
        let ast::FunctionArguments::List(list) = &call.args else { return None };
        let args = list.args.iter().map(|arg| match arg {
            ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(argument)) => Some(argument),
            _ => None,
        });
        calls.push((call.name.to_string(), args.collect::<Option<_>>()?, folded(alias)));
    }
    Some(calls).filter(|calls| !calls.is_empty())
}

fn place_of(name: &ast::Expr, columns: &[Output]) -> SqlResult<usize> {
    let place = columns.iter().position(
        |output| matches!(name, ast::Expr::Identifier(name) if folded(name) == output.name),
    );
    place.map_or_else(
        || {
            error(
                SqlState::SYNTAX_ERROR,
                format!("column \"{name}\" not in WITH query column list"),
            )
        },
        Ok,
    )
}
