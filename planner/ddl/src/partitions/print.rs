//! Prints partition keys.

use quorate_catalog::partitions::Partitioning;
use quorate_syntax::deparse::unnested;
use quorate_syntax::print::ToSql;
use quorate_syntax::tree;
use sqlparser::ast::Expr;

use crate::print::Shown;

impl Shown<'_> {
    /// `RANGE (a, b)`
    pub fn partition_key(&self, by: &Partitioning) -> String {
        let keys: Vec<String> = by.keys.iter().map(|key| self.collated_key(key)).collect();
        format!("{} ({})", by.strategy.word(), keys.join(", "))
    }

    /// As in PostgreSQL, the collation of a key stands outside its brackets.
    fn collated_key(&self, sql: &str) -> String {
        match tree::expression(sql).as_ref().map(unnested) {
            Ok(Expr::Collate { expr, collation }) => {
                format!("{} COLLATE {collation}", self.key(&unnested(expr).to_sql()))
            }
            _ => self.key(sql),
        }
    }
}
