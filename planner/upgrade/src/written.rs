//! Resolves the definitions that earlier releases stored as they were written.

use std::ops::ControlFlow;
use std::sync::Arc;

use quorate_bind::SystemTables;
use quorate_bind::resolve::ResolvedQuery;
use quorate_bind::settings::assign;
use quorate_bind::tree::{Expr as Bound, Kind};
use quorate_catalog::expressions::texts::Role;
use quorate_catalog::expressions::{parse, with_settings_parts};
use quorate_catalog::names::{Path, public_alone};
use quorate_catalog::store::change::after;
use quorate_catalog::store::{self, codec};
use quorate_catalog::views::{Reads, ViewDef};
use quorate_catalog::{
    CatalogChange, CatalogSnapshot, ColumnDef, ObjectId, Referrer, TableDef, TypeDef, TypeKind,
};
use quorate_ddl::bind::Build;
use quorate_ddl::views_in_order;
use quorate_syntax::deparse::{self, Brackets};
use quorate_syntax::names::folded;
use quorate_syntax::{tree, walk};
use quorate_types::array::element_of;
use quorate_types::collation::Collated;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::{PUBLIC, QualifiedName};
use quorate_types::{FormatSettings, PgType, Simple, style};
use sqlparser::ast::{self, Expr, SelectItem, SetExpr, TableFactor};

use crate::{old_bodies, regrouped};

/// Converts the definitions of one database.
pub(crate) fn convert(
    before: &CatalogSnapshot,
    system: &dyn SystemTables,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    if is_resolved(before) {
        return Ok(());
    }
    // The texts meant what they meant to a session that had changed no setting.
    let mut settings = FormatSettings::default();
    for (name, value) in before.access().settings(before.database(), None) {
        // Most settings decide nothing about an expression.
        let _ = assign(&mut settings, &format!("{name}={value}"));
    }
    let mut conversion =
        Conversion { catalog: Arc::new(before.clone()), system, warnings: Vec::new(), failures: 0 };
    style::with(settings, || {
        conversion.domains(change)?;
        conversion.catalog = Arc::new(after(before, change)?);
        conversion.tables(change)?;
        conversion.catalog = Arc::new(after(before, change)?);
        conversion.views(change)?;
        conversion.catalog = Arc::new(after(before, change)?);
        conversion.collated_calls(change)?;
        let catalog = Arc::new(after(before, change)?);
        old_bodies::convert(&catalog, system, change)
    })?;
    change.notices.append(&mut conversion.warnings);
    Ok(())
}

/// Whether all definitions have their stored form.
fn is_resolved(catalog: &CatalogSnapshot) -> bool {
    let is_done = |table: &Arc<TableDef>| {
        table.resolved && table.materialized.iter().all(|query| query.uses.is_some())
    };
    catalog.tables().all(is_done)
        && catalog.views().all(|view| view.uses.is_some())
        && catalog.types().all(|def| def.is_resolved())
        && !catalog.routines().any(|def| def.lacks_form())
}

struct Conversion<'a> {
    /// The catalog with the definitions that have been converted so far.
    catalog: Arc<CatalogSnapshot>,
    system: &'a dyn SystemTables,
    warnings: Vec<SqlError>,
    /// The number of texts that have stayed as they were.
    failures: usize,
}

impl Conversion<'_> {
    /// Runs `resolve` with each search path that the author of an object may have had, until it
    /// succeeds. A failure is reported by the object's name.
    fn attempt<T>(
        &mut self,
        (object, sql): (&QualifiedName, &str),
        resolve: impl Fn(&Build<'_>) -> SqlResult<T>,
    ) -> Option<T> {
        let home = [PUBLIC, object.schema()].map(String::from);
        let others = self.catalog.schemas().map(|schema| schema.name.local.clone());
        let paths: [Path; 2] = [public_alone(), home.into_iter().chain(others).collect()];

        let [first, second] =
            paths.each_ref().map(|path| Build::stored(&self.catalog, path, self.system));
        let error = match resolve(&first).or_else(|_| resolve(&second)) {
            Ok(resolved) => return Some(resolved),
            Err(error) => error,
        };
        self.failures += 1;
        let name = object.sql();
        let message = format!("a definition of {name} cannot be converted: {}", error.message);
        self.warnings.push(
            SqlError::new(SqlState::WARNING, message)
                .with_detail(format!("It stays as it was stored: {sql}"))
                .with_hint("Drop it, and create it again."),
        );
        None
    }

    fn expression(
        &mut self,
        (object, sql): (&QualifiedName, &str),
        table: Option<&TableDef>,
        role: &Role,
    ) -> Option<String> {
        let resolved = self.attempt((object, sql), |build| {
            let resolved = build.resolver().expression(sql, table, role);
            resolved.or_else(|error| build.repaired(sql, table, role).ok_or(error))
        })?;
        if matches!(role, Role::PartitionKey | Role::Generated(_))
            && let Some(word) = regrouped::in_text(sql)
        {
            let name = object.sql();
            let message =
                format!("the rows of {name} may have been written with another meaning of {word}");
            self.warnings.push(
                SqlError::new(SqlState::WARNING, message)
                    .with_detail(format!("Every writer now computes {resolved}."))
                    .with_hint("UPDATE computes them again."),
            );
        }
        // Indexes are rebuilt, but rows stay where and as they are.
        if matches!(role, Role::PartitionKey | Role::Generated(_))
            && parse(&resolved).is_ok_and(|expr| with_settings_parts(&expr).is_some())
        {
            let name = object.sql();
            let message = format!("the rows of {name} may have been written with other settings");
            self.warnings.push(
                SqlError::new(SqlState::WARNING, message)
                    .with_detail(format!("Every writer now computes {resolved}."))
                    .with_hint("The page on upgrading in the manual says how to correct the rows."),
            );
        }
        Some(resolved)
    }

    fn domains(&mut self, change: &mut CatalogChange) -> SqlResult<()> {
        for def in Arc::clone(&self.catalog).types().filter(|def| !def.is_resolved()) {
            let mut new = TypeDef::clone(def);
            let failures = self.failures;
            new.rewrite(&mut |sql, role| Ok(self.expression((&def.name, sql), None, role)))?;
            if let TypeKind::Domain(domain) = &mut new.kind {
                domain.resolved = self.failures == failures;
            }
            if new != **def {
                change.writes.push(codec::put_type(&new)?);
            }
        }
        Ok(())
    }

    fn tables(&mut self, change: &mut CatalogChange) -> SqlResult<()> {
        for table in Arc::clone(&self.catalog).tables().filter(|table| !table.resolved) {
            let mut new = TableDef::clone(table);
            let failures = self.failures;
            new.rewrite(&mut |sql, role| {
                Ok(self.expression((&table.name, sql), Some(table), role))
            })?;
            new.resolved = self.failures == failures;
            if new == **table {
                continue;
            }
            let path = public_alone();
            let build = Build::stored(&self.catalog, &path, self.system);
            for (old, index) in table.indexes.iter().zip(&mut new.indexes) {
                let parts = old.columns.iter().map(|part| part.column).chain(old.predicate);
                let mut parts =
                    parts.filter_map(|id| table.computed.iter().find(|part| part.id == id));
                index.stale |= parts.any(|part| {
                    let bound = build.plain().over_row(table, &[(&part.name, None)], "an index");
                    bound.is_ok_and(|bound| may_have_differed(&bound.bound.1[0]))
                        || regrouped::in_text(&part.name).is_some()
                });
            }
            store::change::changed(new, change)?;
        }
        Ok(())
    }

    /// Marks the indexes for a rebuild that pass a collated text to a routine of release 0.1.0,
    /// which compared it by its bytes.
    fn collated_calls(&self, change: &mut CatalogChange) -> SqlResult<()> {
        let path = public_alone();
        let build = Build::stored(&self.catalog, &path, self.system);
        for table in self.catalog.tables().filter(|table| table.damage.is_none()) {
            let is_affected = |part: &&ColumnDef| {
                let is_old = |id: &ObjectId| {
                    self.catalog.routine_by_id(*id).is_some_and(|def| def.lacks_form())
                };
                let sql = part.generated.as_deref().unwrap_or_default();
                let is_collated = |expr: &Bound| {
                    Collated::in_type(element_of(expr.ty).unwrap_or(expr.ty)).is_some()
                };
                self.catalog.named_in(sql).into_iter().any(|id| is_old(&id))
                    && (build.plain().over_row(table, &[(sql, None)], "an index"))
                        .is_ok_and(|bound| bound.bound.1[0].contains(&is_collated))
            };
            let affected =
                Vec::from_iter(table.computed.iter().filter(is_affected).map(|column| column.id));
            if affected.is_empty() {
                continue;
            }
            let mut new = TableDef::clone(table);
            for index in &mut new.indexes {
                let mut parts = index.columns.iter().map(|part| part.column).chain(index.predicate);
                index.stale |= parts.any(|id| affected.contains(&id));
            }
            store::change::changed(new, change)?;
        }
        Ok(())
    }

    /// The stored form of a query whose columns must keep their types.
    fn query(&mut self, id: ObjectId, sql: &str, reads: &Reads) -> Option<ResolvedQuery> {
        let name = self.catalog.name_by_id(id)?.to_owned();
        let columns = self.catalog.columns_by_id(id);
        let names: Vec<String> = columns.iter().map(|column| column.name.clone()).collect();
        self.attempt((&name, sql), |build| {
            let resolved = |sql: &str| build.resolver().query(sql, reads, &names);
            let keeps_types = |query: &ResolvedQuery| {
                query
                    .columns
                    .iter()
                    .map(|(_, ty)| ty.oid())
                    .eq(columns.iter().map(|column| column.ty.oid()))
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

    fn views(&mut self, change: &mut CatalogChange) -> SqlResult<()> {
        for view in views_in_order(&self.catalog).iter().filter(|view| view.uses.is_none()) {
            let Some(query) = self.query(view.id, &view.sql, &view.reads) else { continue };
            let mut new = ViewDef::clone(view);
            (new.sql, new.reads, new.uses) = (query.sql, query.reads, Some(query.uses));
            change.writes.push(codec::put_view(&new)?);
            Arc::make_mut(&mut self.catalog).replace_view(new);
        }
        for table in Arc::clone(&self.catalog).tables().filter(|table| table.damage.is_none()) {
            let mut new = TableDef::clone(table);
            let Some(stored) = new.materialized.as_mut().filter(|query| query.uses.is_none())
            else {
                continue;
            };
            if let Some(query) = self.query(table.id, &stored.sql, &stored.reads) {
                (stored.sql, stored.reads, stored.uses) =
                    (query.sql, query.reads, Some(query.uses));
                store::change::changed(new, change)?;
            }
        }
        Ok(())
    }
}

/// Whether an earlier release may have given an expression another value. Those releases used each
/// session's settings, and their results for inexact numbers, `citext` and others were corrected.
#[recursive::recursive]
fn may_have_differed(expr: &Bound) -> bool {
    use PgType::{Bool, Enum, Json, Jsonb, Text, Uuid, Varchar};
    let ty = element_of(expr.ty).unwrap_or(expr.ty);
    let is_plain = ty.is_integer()
        || matches!(ty, Bool | Text | Varchar(_) | Uuid | Json | Jsonb | Enum(_))
        || matches!(ty, PgType::Simple(Simple::TsVector | Simple::RegConfig));
    match (&expr.kind, expr.args.as_slice()) {
        (Kind::Settings(_), _) => true,
        (Kind::IsNull, [value]) if value.as_column().is_some() => false,
        _ => !is_plain || expr.args.iter().any(may_have_differed),
    }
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
