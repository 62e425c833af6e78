//! Releases up to 0.13.0 stored a literal such as `'now'` as it was written, and read it at each
//! use. A dump of it would be read once, so it becomes a cast from text.

use std::sync::Arc;

use quorate_bind::resolve::Resolver;
use quorate_bind::{SystemTables, is_moment};
use quorate_catalog::expressions::texts::Role;
use quorate_catalog::names::public_alone;
use quorate_catalog::references::Text;
use quorate_catalog::routines::RoutineDef;
use quorate_catalog::{CatalogChange, CatalogSnapshot, TableDef};
use quorate_ddl::bind::Build;
use quorate_syntax::deparse::{self, Brackets};
use quorate_syntax::print::ToSql;
use quorate_syntax::tree;
use quorate_types::PgType;
use quorate_types::datetime::has_relative_word;
use quorate_types::error::SqlResult;
use sqlparser::ast::Expr;

use super::respell_all;

/// This role takes a value of any type and, unlike an index, one that can change.
const ANY_VALUE: Role = Role::Expiry;

fn in_expression(
    resolver: &Resolver<'_>,
    sql: &str,
    table: Option<&TableDef>,
    role: &Role,
) -> Option<String> {
    let mut expr = tree::expression(sql).ok()?;
    let has_any = resolver.moments_of_expression(&mut expr, table, role);
    has_any.then(|| deparse::expression(&expr, Brackets::All))
}

/// A default that is only such a literal was stored without its type.
fn in_default(resolver: &Resolver<'_>, sql: &str, ty: PgType) -> Option<String> {
    let ty = ty.without_modifier();
    let is_bare = is_moment(sql, ty) && matches!(tree::expression(sql), Ok(Expr::Value(_)));
    let typed = if is_bare { format!("{sql}::{ty}") } else { sql.to_owned() };
    in_expression(resolver, &typed, None, &ANY_VALUE)
}

fn in_body(resolver: &Resolver<'_>, def: &RoutineDef) -> Option<String> {
    let spelled = |sql: &str| {
        let mut statement = tree::query_or_write(sql).ok()?;
        resolver.moments_of_statement(def, &mut statement).then(|| statement.to_sql())
    };
    let old = def.statements();
    let new = Vec::from_iter(old.iter().map(|sql| spelled(sql).unwrap_or_else(|| (*sql).into())));
    (new != old).then(|| new.join(";\n"))
}

/// Spells out such literals in the definitions of a database.
pub(crate) fn moments(
    before: &CatalogSnapshot,
    system: &dyn SystemTables,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let catalog = Arc::new(before.clone());
    let path = public_alone();
    let resolver = &Build::stored(&catalog, &path, system).resolver();
    respell_all(before, change, &|holder, sql, text| match text {
        _ if !has_relative_word(sql) => None,
        Text::Expression(Role::Default(column)) => in_default(resolver, sql, column.ty),
        Text::Argument(_, ty) => in_default(resolver, sql, ty.values(before).ok()??),
        Text::Expression(Role::Check) | Text::Policy => {
            in_expression(resolver, sql, holder.table, &ANY_VALUE)
        }
        Text::Expression(role @ Role::Trigger) => in_expression(resolver, sql, holder.table, role),
        Text::Expression(role @ Role::DomainCheck(_)) => in_expression(resolver, sql, None, role),
        Text::Body(_) => in_body(resolver, holder.routine.filter(|def| def.has_standard_body())?),
        Text::Expression(_) | Text::Query => None,
    })
}
