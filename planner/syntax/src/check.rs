//! What sqlparser takes and PostgreSQL does not: reserved words as names, joins without a
//! condition, string literals as aliases.

use std::ops::ControlFlow;

use crate::tokens::position;
use crate::walk;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::ast::{
    self, Expr, Ident, JoinConstraint, JoinOperator, ObjectName, SelectItem, Statement,
    TableFactor, Visitor,
};

/// PostgreSQL's reserved words that no expression starts with.
const RESERVED: [&str; 64] = [
    "all",
    "analyse",
    "analyze",
    "and",
    "any",
    "as",
    "asc",
    "asymmetric",
    "both",
    "check",
    "collate",
    "column",
    "constraint",
    "create",
    "deferrable",
    "desc",
    "distinct",
    "do",
    "else",
    "end",
    "except",
    "fetch",
    "for",
    "foreign",
    "from",
    "grant",
    "group",
    "having",
    "in",
    "initially",
    "intersect",
    "into",
    "lateral",
    "leading",
    "limit",
    "offset",
    "on",
    "only",
    "or",
    "order",
    "placing",
    "primary",
    "references",
    "returning",
    "select",
    "some",
    "symmetric",
    "table",
    "then",
    "to",
    "trailing",
    "union",
    "unique",
    "using",
    "variadic",
    "when",
    "where",
    "window",
    "with",
    "not",
    "null",
    "case",
    "cast",
    "array",
];

/// Relations in a FROM. Planning takes more than linear time in their number.
const RELATIONS_MAX: usize = 400;

fn is_reserved(ident: &Ident) -> bool {
    ident.quote_style.is_none() && RESERVED.contains(&ident.value.to_ascii_lowercase().as_str())
}

/// Refuses what PostgreSQL refuses.
pub(crate) fn check(statement: &Statement) -> SqlResult<()> {
    if let Statement::ExplainTable { table_name, .. } = statement {
        let first = table_name.0.first().and_then(|part| part.as_ident());
        return Err(
            first.map_or_else(|| SqlError::syntax("syntax error at or near \"explain\""), near)
        );
    }
    match walk::visit(statement, &mut Check) {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

fn near(ident: &Ident) -> SqlError {
    SqlError::syntax(format!("syntax error at or near \"{}\"", ident.value))
        .at(position(ident.span.start))
}

struct Check;

impl Check {
    fn name(&self, ident: &Ident) -> ControlFlow<SqlError> {
        if is_reserved(ident) {
            return ControlFlow::Break(near(ident));
        }
        ControlFlow::Continue(())
    }
}

impl Visitor for Check {
    type Break = SqlError;

    fn pre_visit_relation(&mut self, relation: &ObjectName) -> ControlFlow<SqlError> {
        match relation.0.first().and_then(|part| part.as_ident()) {
            Some(ident) => self.name(ident),
            None => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<SqlError> {
        match expr {
            Expr::Identifier(ident) => self.name(ident),
            Expr::CompoundIdentifier(idents) => match idents.first() {
                Some(ident) => self.name(ident),
                None => ControlFlow::Continue(()),
            },
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<SqlError> {
        match factor {
            TableFactor::Table { alias: Some(alias), .. }
            | TableFactor::Derived { alias: Some(alias), .. } => self.name(&alias.name),
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_select(&mut self, select: &ast::Select) -> ControlFlow<SqlError> {
        let relations = select.from.iter().map(|from| 1 + from.joins.len()).sum::<usize>();
        if relations > RELATIONS_MAX {
            let message = format!("more than {RELATIONS_MAX} relations in FROM");
            return ControlFlow::Break(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        for item in &select.projection {
            if let SelectItem::ExprWithAlias { alias, .. } = item
                && alias.quote_style == Some('\'')
            {
                let message = format!("syntax error at or near \"'{}'\"", alias.value);
                let error = SqlError::syntax(message).at(position(alias.span.start));
                return ControlFlow::Break(error);
            }
        }
        for join in select.from.iter().flat_map(|from| &from.joins) {
            let constraint = match &join.join_operator {
                JoinOperator::Join(c)
                | JoinOperator::Inner(c)
                | JoinOperator::Left(c)
                | JoinOperator::LeftOuter(c)
                | JoinOperator::Right(c)
                | JoinOperator::RightOuter(c)
                | JoinOperator::FullOuter(c) => c,
                _ => continue,
            };
            if *constraint == JoinConstraint::None {
                return ControlFlow::Break(SqlError::syntax("a JOIN needs ON or USING"));
            }
        }
        ControlFlow::Continue(())
    }
}
