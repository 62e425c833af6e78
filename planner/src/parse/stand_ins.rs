//! Functions in FROM that give the rows of a system table: the table stands in for them.

use std::ops::ControlFlow;

use quorate_syntax::names::folded;
use quorate_syntax::walk;
use sqlparser::ast::{Ident, ObjectName, Statement, TableAlias, TableFactor, VisitorMut};

/// Each function, and the table it stands for.
const TABLES: &[(&str, &str)] = &[("pg_show_all_settings", "pg_settings")];

/// Puts the tables there.
pub(super) fn put(statement: &mut Statement) {
    struct Factors;
    impl VisitorMut for Factors {
        type Break = ();

        fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
            let TableFactor::Table { name, args, alias, .. } = factor else {
                return ControlFlow::Continue(());
            };
            let called = name.0.last().and_then(|part| part.as_ident()).map(folded);
            let table = TABLES.iter().find(|(function, _)| Some(*function) == called.as_deref());
            if let Some((function, table)) = table
                && args.as_ref().is_some_and(|args| args.args.is_empty())
            {
                *args = None;
                *name = ObjectName::from(vec![Ident::new("pg_catalog"), Ident::new(*table)]);
                alias.get_or_insert_with(|| TableAlias {
                    explicit: true,
                    name: Ident::new(*function),
                    columns: vec![],
                    at: None,
                });
            }
            ControlFlow::Continue(())
        }
    }
    let _: ControlFlow<()> = walk::visit_mut(statement, &mut Factors);
}

#[cfg(test)]
mod tests {
    use crate::parse::Trees as _;
    use quorate_bind::parse;

    #[test]
    fn the_settings_are_a_table_too() {
        let sql = "SELECT name FROM pg_show_all_settings() WHERE name = 'bytea_output'";
        let parsed = parse(sql).expect("tokens").remove(0).parse_literal().expect("parses");
        let shown = parsed.statement.to_string();
        assert!(shown.contains("FROM pg_catalog.pg_settings AS pg_show_all_settings"), "{shown}");
    }
}
