//! The SQL texts that definitions contain.

use crate::defs::TableDef;
use crate::user_types::{TypeDef, TypeKind};

impl TableDef {
    /// The table's expressions, and the query of a materialized view.
    pub fn texts(&self) -> impl Iterator<Item = &str> {
        let columns = self.columns.iter().chain(&self.computed);
        let values = columns.flat_map(|column| {
            column.default.iter().map(|default| &default.sql).chain(&column.generated)
        });
        let checks = self.checks.iter().map(|check| &check.sql);
        let keys = self.partitioning.iter().flat_map(|by| &by.keys);
        let query = self.materialized.iter().map(|query| &query.sql);
        values.chain(checks).chain(keys).chain(query).map(String::as_str)
    }
}

impl TypeDef {
    /// The default and the conditions of a domain.
    pub fn texts(&self) -> Vec<&str> {
        let TypeKind::Domain(domain) = &self.kind else { return Vec::new() };
        let default = domain.default.iter().map(|default| default.sql.as_str());
        default.chain(domain.checks.iter().map(|check| check.sql.as_str())).collect()
    }
}
