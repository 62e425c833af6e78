//! Resolves the definitions that formats before 17 stored as they were written.

use std::ops::ControlFlow;
use std::sync::Arc;

use quorate_bind::SystemTables;
use quorate_bind::resolve::ResolvedQuery;
use quorate_bind::settings::assign;
use quorate_catalog::expressions::texts::Role;
use quorate_catalog::expressions::{parse, with_settings_parts};
use quorate_catalog::names::{Path, public_alone};
use quorate_catalog::store::change::changed;
use quorate_catalog::store::codec;
use quorate_catalog::views::{Reads, ViewDef};
use quorate_catalog::{
    CatalogChange, CatalogSnapshot, ColumnDef, ObjectId, Referrer, TableDef, TypeDef, TypeKind,
};
use quorate_ddl::bind::Build;
use quorate_ddl::views_in_order;
use quorate_syntax::deparse::{self, Brackets};
use quorate_syntax::names::folded;
use quorate_syntax::{tree, walk};
use quorate_types::error::SqlResult;
use quorate_types::names::{PUBLIC, QualifiedName};
use quorate_types::{FormatSettings, style};
use sqlparser::ast::{self, Expr, SelectItem, SetExpr, TableFactor};

use crate::{regrouped, warning};

/// Converts one kind of definition in a database.
type Step = fn(&Arc<CatalogSnapshot>, &dyn SystemTables, &mut CatalogChange) -> SqlResult<()>;

/// Takes a step with the settings of a session that has changed none, which the texts have meant.
pub(crate) fn run(
    step: Step,
    catalog: &CatalogSnapshot,
    system: &dyn SystemTables,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let mut settings = FormatSettings::default();
    for (name, value) in catalog.access().settings(catalog.database(), None) {
        // Most settings decide nothing about an expression.
        let _ = assign(&mut settings, &format!("{name}={value}"));
    }
    style::with(settings, || step(&Arc::new(catalog.clone()), system, change))
}

/// The conversion of one definition.
struct Conversion<'a> {
    catalog: &'a Arc<CatalogSnapshot>,
    system: &'a dyn SystemTables,
    name: &'a QualifiedName,
    change: &'a mut CatalogChange,
}

impl Conversion<'_> {
    /// Runs `resolve` with each search path that the author may have had, until it succeeds. A
    /// failure is reported.
    fn attempt<T>(&mut self, sql: &str, resolve: impl Fn(&Build<'_>) -> SqlResult<T>) -> Option<T> {
        let home = [PUBLIC, self.name.schema()].map(String::from);
        let others = self.catalog.schemas().map(|schema| schema.name.local.clone());
        let paths: [Path; 2] = [public_alone(), home.into_iter().chain(others).collect()];

        let [first, second] =
            paths.each_ref().map(|path| Build::stored(self.catalog, path, self.system));
        let error = match resolve(&first).or_else(|_| resolve(&second)) {
            Ok(resolved) => return Some(resolved),
            Err(error) => error,
        };
        let name = self.name.sql();
        self.change.notices.push(
            warning(format!("a definition of {name} cannot be converted: {}", error.message))
                .with_detail(format!("It stays as it was stored: {sql}"))
                .with_hint("Drop it, and create it again."),
        );
        None
    }

    fn expression(&mut self, sql: &str, table: Option<&TableDef>, role: &Role) -> Option<String> {
        let resolved = self.attempt(sql, |build| {
            let resolved = build.resolver().expression(sql, table, role);
            resolved.or_else(|error| build.repaired(sql, table, role).ok_or(error))
        })?;
        // Indexes are rebuilt, but rows stay where and as they are.
        if matches!(role, Role::PartitionKey | Role::Generated(_)) {
            let has_settings =
                parse(&resolved).is_ok_and(|expr| with_settings_parts(&expr).is_some());
            let meaning = regrouped::in_text(sql).map(|word| format!("another meaning of {word}"));
            let name = self.name.sql();
            for cause in meaning.into_iter().chain(has_settings.then(|| "other settings".into())) {
                self.change.notices.push(
                    warning(format!("the rows of {name} may have been written with {cause}"))
                        .with_detail(format!("Every writer now computes {resolved}."))
                        .with_hint("The page on upgrading in the manual says how to correct them."),
                );
            }
        }
        Some(resolved)
    }

    /// Resolves the expressions of a definition, and returns whether none has stayed as it was.
    fn expressions(
        &mut self,
        def: &mut impl Referrer,
        table: Option<&TableDef>,
    ) -> SqlResult<bool> {
        let mut is_complete = true;
        def.rewrite(&mut |sql, role| {
            let resolved = self.expression(sql, table, role);
            is_complete &= resolved.is_some();
            Ok(resolved)
        })?;
        Ok(is_complete)
    }

    /// The stored form of a query whose columns must keep their types.
    fn query(&mut self, id: ObjectId, sql: &str, reads: &Reads) -> Option<ResolvedQuery> {
        let columns = self.catalog.columns_by_id(id);
        let names: Vec<String> = columns.iter().map(|column| column.name.clone()).collect();
        self.attempt(sql, |build| {
            let resolved = |sql: &str| build.resolver().query(sql, reads, &names);
            let keeps_types = |query: &ResolvedQuery| {
                let types = query.columns.iter().map(|(_, ty)| ty.oid());
                types.eq(columns.iter().map(|column| column.ty.oid()))
            };
            match resolved(sql) {
                Ok(query) if keeps_types(&query) => Ok(query),
                // The view converts the values of a query whose types have been corrected.
                first => resolved(&as_of_format_12(sql, build.catalog)?)
                    .ok()
                    .filter(keeps_types)
                    .map_or(first, Ok),
            }
        })
    }
}

pub(crate) fn domains(
    catalog: &Arc<CatalogSnapshot>,
    system: &dyn SystemTables,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    for def in catalog.types().filter(|def| !def.is_resolved()) {
        let mut new = TypeDef::clone(def);
        let mut conversion = Conversion { catalog, system, name: &def.name, change };
        let resolved = conversion.expressions(&mut new, None)?;
        if let TypeKind::Domain(domain) = &mut new.kind {
            domain.resolved = resolved;
        }
        if new != **def {
            change.writes.push(codec::put_type(&new)?);
        }
    }
    Ok(())
}

/// Each writer computed the entries of an index with its own settings, so they are all rebuilt.
pub(crate) fn tables(
    catalog: &Arc<CatalogSnapshot>,
    system: &dyn SystemTables,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    for table in catalog.tables().filter(|table| !table.resolved) {
        let mut new = TableDef::clone(table);
        let mut conversion = Conversion { catalog, system, name: &table.name, change };
        new.resolved = conversion.expressions(&mut new, Some(table))?;
        // A table that has been lifted before has its marks, and records format 45.
        for part in table.computed.iter().filter(|part| part.computed_in < 45) {
            for index in new.indexes.iter_mut().filter(|index| index.has_entries()) {
                index.stale |= index.uses_part(part.id);
            }
        }
        if new != **table {
            changed(new, change)?;
        }
    }
    Ok(())
}

pub(crate) fn views(
    before: &Arc<CatalogSnapshot>,
    system: &dyn SystemTables,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    let mut catalog = Arc::clone(before);
    for view in views_in_order(before).iter().filter(|view| view.uses.is_none()) {
        let mut conversion = Conversion { catalog: &catalog, system, name: &view.name, change };
        let Some(query) = conversion.query(view.id, &view.sql, &view.reads) else { continue };
        let mut new = ViewDef::clone(view);
        (new.sql, new.reads, new.uses) = (query.sql, query.reads, Some(query.uses));
        change.writes.push(codec::put_view(&new)?);
        Arc::make_mut(&mut catalog).replace_view(new);
    }
    for table in catalog.tables().filter(|table| table.damage.is_none()) {
        let mut conversion = Conversion { catalog: &catalog, system, name: &table.name, change };
        if let Some(mut stored) = table.materialized.clone().filter(|query| query.uses.is_none())
            && let Some(query) = conversion.query(table.id, &stored.sql, &stored.reads)
        {
            (stored.sql, stored.reads, stored.uses) = (query.sql, query.reads, Some(query.uses));
            changed(TableDef { materialized: Some(stored), ..TableDef::clone(table) }, change)?;
        }
    }
    Ok(())
}

/// A query with the meaning that releases up to format 12 gave to two of its forms.
fn as_of_format_12(sql: &str, catalog: &CatalogSnapshot) -> SqlResult<String> {
    struct Items<'a>(&'a CatalogSnapshot);
    impl ast::VisitorMut for Items<'_> {
        type Break = ();

        fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
            let new = renamed_table(factor, self.0).or_else(|| unnested_rows(factor));
            new.into_iter().for_each(|new| *factor = new);
            ControlFlow::Continue(())
        }
    }
    let mut query = tree::query(sql)?;
    let _ = walk::visit_mut(&mut *query, &mut Items(catalog));
    Ok(deparse::query(&query, Brackets::All))
}

/// The first item of a query's `FROM`.
fn first_item(query: &ast::Query) -> Option<(&ast::Select, &TableFactor)> {
    let SetExpr::Select(select) = &*query.body else { return None };
    Some((select, &select.from.first()?.relation))
}

/// After a column was renamed, a subquery gave the table its earlier names. A primary key does not
/// show through one, so it becomes the table with a list of aliases.
fn renamed_table(factor: &TableFactor, catalog: &CatalogSnapshot) -> Option<TableFactor> {
    let TableFactor::Derived { subquery, alias: Some(alias), .. } = factor else { return None };
    let (select, mut table) = first_item(subquery).map(|(select, item)| (select, item.clone()))?;
    let TableFactor::Table { name, alias: written @ None, args: None, .. } = &mut table else {
        return None;
    };
    let [schema, local] = name.0.as_slice() else { return None };
    let def = catalog
        .table(&QualifiedName::new(&folded(schema.as_ident()?), &folded(local.as_ident()?)))?;
    let column = |(item, column): (&SelectItem, &ColumnDef)| {
        let (read, seen) = match item {
            SelectItem::UnnamedExpr(Expr::Identifier(name)) => (name, name),
            SelectItem::ExprWithAlias { expr: Expr::Identifier(name), alias } => (name, alias),
            _ => return None,
        };
        let seen = ast::TableAliasColumnDef { name: seen.clone(), data_type: None };
        (folded(read) == column.name).then_some(seen)
    };
    let columns = select.projection.iter().zip(def.visible_columns()).map(column);
    let columns: Vec<_> = columns.collect::<Option<_>>()?;
    let list: Vec<String> = select.projection.iter().map(ToString::to_string).collect();
    let is_plain = subquery.to_string() == format!("SELECT {} FROM {name}", list.join(", "));
    let is_whole = is_plain && alias.columns.is_empty() && columns.len() == list.len();
    *written = Some(ast::TableAlias { columns, ..alias.clone() });
    is_whole.then_some(table)
}

/// `unnest` of an array of composite values gave one column, not one for each field.
fn unnested_rows(factor: &TableFactor) -> Option<TableFactor> {
    let TableFactor::UNNEST { alias, array_exprs, with_ordinality: false, .. } = factor else {
        return None;
    };
    let [array] = array_exprs.as_slice() else { return None };
    let name = alias.as_ref().map_or(String::from("unnest"), |alias| folded(&alias.name));
    let listed = alias.as_ref().and_then(|alias| alias.columns.first());
    let column = listed.map_or(name.clone(), |column| folded(&column.name));
    let [name, column] = [name, column].map(|name| deparse::name(&name));
    let array = deparse::expression(array, Brackets::All);
    let query =
        tree::query(&format!("SELECT FROM LATERAL (SELECT unnest({array}) AS {column}) {name}"));
    first_item(&*query.ok()?).map(|(_, item)| item.clone())
}
