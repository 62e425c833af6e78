//! Definitions for a session whose `search_path` lacks `public`, as that of pg_dump does: names in
//! that schema are qualified.

use std::ops::ControlFlow;

use quorate_catalog::CatalogSnapshot;
use quorate_catalog::expressions::{parts_of_name, rename_sequences};
use quorate_syntax::dialect::Postgres;
use quorate_syntax::names::folded;
use quorate_syntax::print::ToSql;
use quorate_syntax::walk;
use quorate_types::full_name::PUBLIC;
use sqlparser::ast::{
    ArrayElemTypeDef, DataType, Expr, Ident, ObjectName, ObjectNamePart, Query, VisitorMut,
};
use sqlparser::parser::Parser;

struct Qualify<'a> {
    catalog: &'a CatalogSnapshot,
    /// Names of queries of a WITH, which look like tables.
    with: Vec<String>,
}

impl Qualify<'_> {
    fn name(&self, name: &mut ObjectName, there: impl Fn(&str) -> bool) {
        if let [part] = name.0.as_slice()
            && let Some(own) = part.as_ident().map(folded)
            && there(&own)
        {
            name.0.insert(0, ObjectNamePart::Identifier(Ident::new(PUBLIC)));
        }
    }

    fn ty(&self, ty: &mut DataType) {
        match ty {
            DataType::Custom(name, _) => {
                self.name(name, |name| self.catalog.user_type(name).is_some());
            }
            // The parser would print this type in capitals.
            DataType::Regclass => {
                *ty = DataType::Custom(ObjectName::from(vec![Ident::new("regclass")]), vec![]);
            }
            DataType::Array(ArrayElemTypeDef::SquareBracket(inner, _)) => self.ty(inner),
            _ => {}
        }
    }
}

impl VisitorMut for Qualify<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let names = query.with.iter().flat_map(|with| &with.cte_tables);
        self.with.extend(names.map(|query| folded(&query.alias.name)));
        ControlFlow::Continue(())
    }

    fn pre_visit_relation(&mut self, name: &mut ObjectName) -> ControlFlow<()> {
        self.name(name, |name| {
            !self.with.iter().any(|own| own == name) && self.catalog.is_taken(name)
        });
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::Cast { data_type, .. } = expr {
            self.ty(data_type);
        }
        ControlFlow::Continue(())
    }
}

/// An expression of the catalog.
pub fn expression(sql: &str, catalog: &CatalogSnapshot) -> String {
    let parsed = Parser::new(&Postgres).try_with_sql(sql).and_then(|mut own| own.parse_expr());
    let Ok(mut expr) = parsed else { return sql.to_owned() };
    let before = expr.to_sql();
    let _ = walk::visit_mut(&mut expr, &mut Qualify { catalog, with: vec![] });
    rename_sequences(&mut expr, |text| {
        let [name] = &parts_of_name(text).ok()?[..] else { return None };
        catalog.sequences().any(|def| def.name == *name).then(|| format!("{PUBLIC}.{text}"))
    });
    let after = expr.to_sql();
    // What needs nothing stays as it was written.
    if after == before { sql.to_owned() } else { after }
}

/// A query of the catalog.
pub fn query(sql: &str, catalog: &CatalogSnapshot) -> String {
    let parsed = Parser::new(&Postgres).try_with_sql(sql).and_then(|mut own| own.parse_query());
    let Ok(mut query) = parsed else { return sql.to_owned() };
    let _ = walk::visit_mut(&mut query, &mut Qualify { catalog, with: vec![] });
    query.to_sql()
}
