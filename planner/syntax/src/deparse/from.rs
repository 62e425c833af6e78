//! The items of `FROM`.

use sqlparser::ast::{self, JoinConstraint, JoinOperator, TableFactor};

use super::Printer;
use crate::clauses::JOIN_ALIAS;
use crate::only;
use crate::print::ToSql;
use crate::spelling::UNNAMED_RECORD;

fn parts_of(join: &JoinOperator) -> (&'static str, &JoinConstraint) {
    match join {
        JoinOperator::CrossJoin(on) => ("CROSS JOIN ", on),
        JoinOperator::Left(on) | JoinOperator::LeftOuter(on) => ("LEFT JOIN ", on),
        JoinOperator::Right(on) | JoinOperator::RightOuter(on) => ("RIGHT JOIN ", on),
        JoinOperator::FullOuter(on) => ("FULL JOIN ", on),
        JoinOperator::Join(on) | JoinOperator::Inner(on) => ("JOIN ", on),
        // The binder refuses the joins of other databases.
        _ => ("JOIN ", &JoinConstraint::None),
    }
}

impl Printer {
    pub(super) fn alias(&mut self, alias: &ast::TableAlias) {
        match &*alias.name.value {
            UNNAMED_RECORD => self.push("AS "),
            _ => self.ident(&alias.name),
        }
        self.bracketed(!alias.columns.is_empty(), |out| {
            out.list(&alias.columns, |out, column| {
                out.ident(&column.name);
                if let Some(ty) = &column.data_type {
                    out.push(" ");
                    out.data_type(ty);
                }
            });
        });
    }

    /// An item with its joins. `is_enclosed` asks for brackets around all of them.
    #[recursive::recursive]
    pub(super) fn joins(&mut self, table: &ast::TableWithJoins, is_enclosed: bool) {
        let count = table.joins.len();
        self.depth += count;
        let brackets = if self.is_sparing() { count.min(usize::from(is_enclosed)) } else { count };
        self.depth -= count;
        self.push(&"(".repeat(brackets));
        self.factor(&table.relation, false);
        for (place, join) in table.joins.iter().enumerate() {
            let (words, constraint) = parts_of(&join.join_operator);
            self.clause(5, if *constraint == JoinConstraint::Natural { "NATURAL " } else { "" });
            self.push(words);
            self.factor(&join.relation, true);
            self.constraint(constraint);
            self.push(if count - place <= brackets { ")" } else { "" });
        }
    }

    fn constraint(&mut self, constraint: &JoinConstraint) {
        match constraint {
            JoinConstraint::On(condition) => {
                self.push(" ON ");
                self.bracketed(!self.is_sparing(), |out| out.expr(condition));
            }
            JoinConstraint::Using(names) => {
                let is_alias = |name: &&ast::ObjectName| {
                    name.0[0].as_ident().is_some_and(|first| first.value == JOIN_ALIAS)
                };
                self.push(" USING ");
                let columns = names.iter().filter(|name| !is_alias(name));
                self.bracketed(true, |out| out.list(columns, Self::object));
                if let Some(alias) = names.iter().find(is_alias) {
                    self.push(" AS ");
                    self.dotted(alias.0.last().and_then(|part| part.as_ident()));
                }
            }
            JoinConstraint::Natural | JoinConstraint::None => {}
        }
    }

    fn table_function(&mut self, name: &ast::ObjectName, args: &[ast::FunctionArg]) {
        self.function_name(name);
        self.bracketed(true, |out| out.list(args, Self::argument));
    }

    fn factor(&mut self, factor: &TableFactor, is_right: bool) {
        let lateral = |is_lateral: &bool| if *is_lateral { "LATERAL " } else { "" };
        let (alias, is_numbered) = match factor {
            TableFactor::Table { name, alias, args, with_hints, with_ordinality, .. } => {
                self.push(if with_hints.iter().any(only::is_mark) { "ONLY " } else { "" });
                match args {
                    Some(list) => self.table_function(name, &list.args),
                    None => self.object(name),
                }
                (alias, *with_ordinality)
            }
            TableFactor::Function { lateral: is_lateral, name, args, with_ordinality, alias } => {
                self.push(lateral(is_lateral));
                self.table_function(name, args);
                (alias, *with_ordinality)
            }
            TableFactor::UNNEST { alias, array_exprs, with_ordinality, .. } => {
                self.enclosed_list("unnest(", array_exprs, ")");
                (alias, *with_ordinality)
            }
            TableFactor::Derived { lateral: is_lateral, subquery, alias, .. } => {
                self.push(lateral(is_lateral));
                self.subquery(subquery);
                (alias, false)
            }
            TableFactor::NestedJoin { table_with_joins, alias } => {
                self.joins(table_with_joins, is_right || alias.is_some());
                (alias, false)
            }
            other => return self.push(&other.to_sql()),
        };
        self.push(if is_numbered { " WITH ORDINALITY" } else { "" });
        if let Some(alias) = alias {
            self.push(" ");
            self.alias(alias);
        }
        if let TableFactor::Table { sample: Some(sample), .. } = factor {
            let (ast::TableSampleKind::BeforeTableAlias(sample)
            | ast::TableSampleKind::AfterTableAlias(sample)) = sample;
            self.push(&format!(" {}", sample.to_sql().trim_start()));
        }
    }
}
