//! The queries of views, which are bound when a view is made and after changes that they may feel.

use std::ops::ControlFlow;
use std::sync::Arc;

use quorate_bind::tree::{Body, Bound};
use quorate_bind::{Binder, ViewBase};
use quorate_catalog::names::{Names, is_temporary, public_alone};
use quorate_catalog::roles::Rights;
use quorate_catalog::roles::privileges::{Need, check_needs};
use quorate_catalog::store::change::after;
use quorate_catalog::store::codec::object_in;
use quorate_catalog::views::lookup::reading;
use quorate_catalog::views::{Materialized, Reads, ViewDef};
use quorate_catalog::{CatalogChange, CatalogSnapshot, ObjectId, TypeDef, user_type_name};
use quorate_proto::Timestamp;
use quorate_syntax::deparse::unnested;
use quorate_syntax::walk;
use quorate_types::PgType;
use quorate_types::array::element_of;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use sqlparser::ast::{self, SelectItem, SetExpr, Statement};

use super::options::ViewOptions;
use super::row_functions::RowFunctions;
use super::{NewQuery, NewRelation, RelationKind, SchemaChoice, ViewOp};
use crate::bind::Build;
use crate::steps::Step;

impl ViewOp {
    pub(crate) fn bind(&mut self, build: &Build<'_>) -> SqlResult<()> {
        let Self::Create(new) = self else { return Ok(()) };
        settle(new, build)?;
        follow_temporary_reads(new, build)?;
        check_options(build.catalog, &new.options, (&new.query.sql, &new.query.reads))?;
        if new.replace {
            refuse_circle(build.catalog, &new.name, &new.query.reads)?;
        }
        Ok(())
    }
}

/// Makes a view temporary if it reads a temporary relation. Refuses one that is meant to last.
fn follow_temporary_reads(new: &mut NewRelation, build: &Build<'_>) -> SqlResult<()> {
    let catalog = build.catalog;
    let reads_temporary = new.query.reads.iter().any(|(id, _)| {
        let table = catalog.table_by_id(*id).map(|table| &table.name);
        let name = table.or_else(|| Some(&catalog.view_by_id(*id)?.name));
        name.is_some_and(|name| is_temporary(name.schema()))
    });
    match new.kind {
        _ if !reads_temporary => Ok(()),
        RelationKind::Materialized => {
            let message = "materialized views must not use temporary tables or views";
            Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
        }
        RelationKind::View if !is_temporary(new.name.schema()) => {
            let of_session = build.path.iter().find(|schema| is_temporary(schema));
            let Some(schema) = of_session.filter(|_| new.schema_choice == SchemaChoice::Path)
            else {
                let message = "cannot create temporary relation in non-temporary schema";
                return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message)
                    .with_hint("The view reads a temporary relation. Leave its schema out."));
            };
            new.name = new.name.with_schema(schema);
            new.schema_choice = SchemaChoice::TemporaryReads;
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Binds a query that the catalog keeps. It sees the relations as `known` describes them.
pub(crate) fn bound(sql: &str, known: &Reads, build: &Build<'_>) -> SqlResult<Bound> {
    // A definition may name a materialized view that has no rows yet.
    let purpose = quorate_bind::Purpose { fills: true, ..Default::default() };
    bound_by(build.binder(purpose, Vec::new()).within_view(known), sql)
}

/// Binds a query, and refuses it if the catalog cannot keep it.
pub(crate) fn bound_by(binder: Binder<'_>, sql: &str) -> SqlResult<Bound> {
    let bound = binder.statement(&Statement::Query(quorate_syntax::tree::query(sql)?))?;
    if !bound.params.is_empty() {
        return Err(SqlError::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $1"));
    }
    if !bound.writes.is_empty() || matches!(bound.body, Body::Modify(_)) {
        return Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "views must not contain data-modifying statements in WITH",
        ));
    }
    if bound.locks.is_some() {
        return Err(SqlError::unsupported("a locking clause in a view"));
    }
    if bound.has_moments {
        // PostgreSQL keeps the moment at which the query was written.
        return Err(SqlError::unsupported("'today' or its like in a query that is kept")
            .with_hint("Write CURRENT_DATE or now()."));
    }
    Ok(bound)
}

/// For the first columns of a query, the domain without constraints that each is cast to. Such a
/// cast leaves no trace in the bound query.
fn plain_domains(query: &ast::Query, build: &Build<'_>) -> Vec<Option<ObjectId>> {
    let domain_of = |expr: &ast::Expr| {
        let ast::Expr::Cast { data_type: ast::DataType::Custom(name, _), .. } = unnested(expr)
        else {
            return None;
        };
        let name = user_type_name(name, Names::new(build.catalog, build.path))?;
        let def = build.catalog.user_type(&name)?;
        let is_plain =
            def.domain()?.levels().all(|level| level.nullable && level.checks.is_empty());
        is_plain.then_some(def.id)
    };
    let column = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
            Some(domain_of(expr))
        }
        _ => None,
    };
    match &*query.body {
        SetExpr::Query(inner) => plain_domains(inner, build),
        SetExpr::Select(select) => select.projection.iter().map_while(column).collect(),
        _ => Vec::new(),
    }
}

/// Checks `USAGE` on each domain that the query casts to, if a column has only its base type. That
/// column may hold the cast's values.
fn check_lost_domains(query: &NewQuery, build: &Build<'_>) -> SqlResult<()> {
    let Some(author) = build.author else { return Ok(()) };
    let scalar = |ty: PgType| element_of(ty).unwrap_or(ty).oid();
    let has_column_of = |ty: PgType| {
        let mut columns = query.columns.iter().zip(&query.domains);
        columns.any(|((_, column), domain)| domain.is_none() && scalar(*column) == scalar(ty))
    };
    let mut needs = Vec::new();
    let _ = walk::expressions_mut(&mut *quorate_syntax::tree::query(&query.sql)?, |expr| {
        if let ast::Expr::Cast { data_type, .. } = expr
            && let Some(def) = type_in(data_type, build)
            && def.domain().is_some()
            && has_column_of(def.ty())
        {
            needs.push(Need::of(def.id, Rights::USAGE, None));
        }
        ControlFlow::<()>::Continue(())
    });
    check_needs(build.catalog, author, &needs)
}

/// The user's type that a written type is, or is an array of.
fn type_in<'c>(written: &ast::DataType, build: &Build<'c>) -> Option<&'c Arc<TypeDef>> {
    match written {
        ast::DataType::Custom(name, _) => {
            build.catalog.user_type(&user_type_name(name, Names::new(build.catalog, build.path))?)
        }
        ast::DataType::Array(ast::ArrayElemTypeDef::SquareBracket(element, _)) => {
            type_in(element, build)
        }
        _ => None,
    }
}

/// Finds out the columns of a query and what it reads, and gives that of a view its stored form.
pub(crate) fn settle(new: &mut NewRelation, build: &Build<'_>) -> SqlResult<()> {
    let query = &mut new.query;
    let bound = bound(&query.sql, &Reads::new(), build)?;
    query.domains = bound.domains();
    if new.kind == RelationKind::Table {
        let casts = plain_domains(&*quorate_syntax::tree::query(&query.sql)?, build);
        query.domains.iter_mut().zip(casts).for_each(|(known, cast)| *known = known.or(cast));
    }
    query.collations = bound.results.iter().flatten().map(|column| column.collation).collect();
    query.columns =
        bound.results.into_iter().flatten().map(|column| (column.name, column.ty)).collect();
    if new.kind == RelationKind::Table {
        check_lost_domains(query, build)?;
    }
    query.reads = bound.reads;
    if new.kind != RelationKind::Table {
        let resolved = build.resolver().query(&query.sql, &query.reads, &new.columns)?;
        (query.sql, query.uses) = (resolved.sql, Some(resolved.uses));
    }
    Ok(())
}

/// `42P17` if a view would read itself.
pub(crate) fn refuse_circle(
    catalog: &CatalogSnapshot,
    name: &QualifiedName,
    reads: &Reads,
) -> SqlResult<()> {
    let Some(view) = catalog.view(name) else { return Ok(()) };
    let mut readers = vec![view.id];
    loop {
        let more = reading(catalog, &readers).into_iter().map(|(id, _)| id);
        let more: Vec<ObjectId> = more.filter(|id| !readers.contains(id)).collect();
        if more.is_empty() {
            break;
        }
        readers.extend(more);
    }
    match reads.iter().any(|(id, _)| readers.contains(id)) {
        true => {
            let message = format!("infinite recursion detected in rules for relation \"{name}\"");
            Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message))
        }
        false => Ok(()),
    }
}

/// The views that would not give what they gave after a change.
pub(crate) fn broken_by(change: &CatalogChange, build: &Build<'_>) -> SqlResult<Vec<Arc<ViewDef>>> {
    let written: Vec<ObjectId> =
        change.writes.iter().filter_map(|write| object_in(&write.key)).collect();
    let mut readers =
        Vec::from_iter(reading(build.catalog, &written).into_iter().map(|(id, _)| id));
    let functions = RowFunctions::of(build.catalog, &written);
    let mut callers = functions.callers(build.catalog);
    callers.retain(|id| !readers.contains(id));
    readers.append(&mut callers);
    if readers.is_empty() {
        return Ok(Vec::new());
    }
    let works = |catalog: &Arc<CatalogSnapshot>, view: &Arc<ViewDef>| {
        let results =
            bound(&view.sql, &view.reads, &Build { path: &public_alone(), ..build.of(catalog) })
                .map(|bound| bound.results);
        results.is_ok_and(|all| {
            all.iter()
                .flatten()
                .map(|column| column.ty)
                .eq(view.columns.iter().map(|column| column.ty))
        })
    };
    let mut newer = after(build.catalog, change)?;
    if let Some(work) = change.work {
        newer = after(&newer, &Step::Finish(work).apply(&newer, build.system, Timestamp::ZERO)?)?;
    }
    let newer = Arc::new(newer);
    let broken = readers.iter().filter_map(|id| {
        let old = as_view(build.catalog, *id)?;
        let new = as_view(&newer, *id)?;
        let is_broken =
            !works(&newer, &new) || functions.shift_columns(&old.sql, build.catalog, &newer);
        (is_broken && works(build.catalog, &old)).then_some(old)
    });
    Ok(broken.collect())
}

/// A view, materialized or not.
fn as_view(catalog: &CatalogSnapshot, id: ObjectId) -> Option<Arc<ViewDef>> {
    let Some(table) = catalog.table_by_id(id) else { return catalog.view_by_id(id).cloned() };
    let Materialized { sql, reads, .. } = table.materialized.clone()?;
    let name = table.name.clone();
    let columns = table.visible_columns().cloned().collect();
    Some(Arc::new(ViewDef::of(id, name, columns, sql, reads)))
}

pub(crate) fn in_the_way(what: &str, view: &ViewDef) -> SqlError {
    let message = format!("cannot {what} because other objects depend on it");
    SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
        .with_detail(format!("view {} depends on it", view.name))
        .with_hint("Drop the view, and make it again afterwards.")
}

/// Refuses a check option for a view that is not automatically updatable.
pub(crate) fn check_options(
    catalog: &CatalogSnapshot,
    options: &ViewOptions,
    (sql, reads): (&str, &Reads),
) -> SqlResult<()> {
    let why = match options.checks().then(|| ViewBase::of(catalog, sql, reads)) {
        Some(Ok(base)) if base.places.iter().all(Option::is_none) => {
            "The view has no updatable columns.".into()
        }
        Some(Err(why)) => why,
        _ => return Ok(()),
    };
    let message = "WITH CHECK OPTION is supported only on automatically updatable views";
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint(why))
}
