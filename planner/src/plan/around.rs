//! What is around the rest of a statement when parts of it run before ([`super::with`]).

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use quorate_batch::exec::values::{Rows, ValuesTable};
use quorate_syntax::names::folded;
use quorate_syntax::walk;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::ast::{self, Query};

use crate::parse::LockClause;

/// What planning the parts of a statement leaves to the rest.
#[derive(Debug, Default)]
pub struct Around {
    /// The queries of its WITH, as the rest and later parts may read them.
    pub with: Option<ast::With>,
    /// The columns of what parts give.
    pub handed: Vec<SchemaRef>,
    /// The locking clauses of subqueries, in the order of the text.
    pub locks: VecDeque<Vec<LockClause>>,
}

impl Around {
    /// Puts the queries of the WITH around a query that reads one of them.
    pub fn put_around(&self, query: &mut Query) -> SqlResult<()> {
        let Some(with) = &self.with else { return Ok(()) };
        if !with.cte_tables.iter().any(|cte| reads(query, &folded(&cte.alias.name))) {
            return Ok(());
        }
        let mut all = with.clone();
        if let Some(own) = query.with.take() {
            let same = |cte: &ast::Cte| {
                all.cte_tables
                    .iter()
                    .any(|outer| folded(&outer.alias.name) == folded(&cte.alias.name))
            };
            if own.recursive != all.recursive || own.cte_tables.iter().any(same) {
                return Err(SqlError::unsupported("this WITH within another"));
            }
            all.cte_tables.extend(own.cte_tables);
        }
        query.with = Some(all);
        Ok(())
    }
}

/// The rows of a part, as a table. `handed`: the columns of all parts.
pub fn part_table(handed: &[SchemaRef], name: &str) -> Option<ValuesTable> {
    let place = name.strip_prefix("part_")?.parse::<usize>().ok()?;
    let schema = Arc::clone(handed.get(place)?);
    Some(ValuesTable { schema, rows: Rows::Part(place, None) })
}

/// Whether a part of a statement names a query of its WITH.
pub fn reads(node: &impl ast::Visit, name: &str) -> bool {
    times_read(node, name) > 0
}

/// How often it does.
pub fn times_read(node: &impl ast::Visit, name: &str) -> usize {
    let mut times = 0;
    let _ = walk::relations(node, |relation| {
        if let [part] = relation.0.as_slice() {
            times += usize::from(part.as_ident().is_some_and(|own| folded(own) == name));
        }
        ControlFlow::<()>::Continue(())
    });
    times
}
