//! Queries of views: planned when a view is made, and put in its place where it is read.

use std::sync::Arc;

use quorate_bind::{parse, parse_generated};
use quorate_catalog::after::{after, finished};
use quorate_catalog::codec::object_in;
use quorate_catalog::defs::{Materialized, Reads, ViewDef};
use quorate_catalog::named::{Path, public_alone, with_types_of};
use quorate_catalog::views::{NewQuery, reading};
use quorate_catalog::{CatalogChange, CatalogSnapshot, ColumnDef, ColumnId, ObjectId, SequenceDef};
use quorate_functions::session::SEQUENCE_PLACE;
use quorate_proto::Timestamp;
use quorate_syntax::print::literal;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::sql_with_schema;
use sqlparser::ast::{Query, Statement};

use super::build::{Build, Scope};
use super::qualified;
use crate::parse::{self, Trees as _, with_schemas};

/// The syntax tree of a query that the catalog keeps as text.
pub(super) fn query_of(sql: &str, catalog: &CatalogSnapshot) -> SqlResult<Query> {
    query_in(parse(sql)?, catalog)
}

fn query_in(mut statements: Vec<parse::Statement>, catalog: &CatalogSnapshot) -> SqlResult<Query> {
    let statement = match (statements.pop(), statements.is_empty()) {
        (Some(statement), true) => statement,
        _ => return Err(SqlError::syntax("one query is expected")),
    };
    if statement.params > 0 {
        let message = "there is no parameter $1";
        return Err(SqlError::new(SqlState::UNDEFINED_PARAMETER, message));
    }
    let parsed = statement.parse_literal()?;
    if !parsed.locks.is_empty() {
        return Err(SqlError::unsupported("a locking clause in a view"));
    }
    if parsed.has_moments {
        // PostgreSQL keeps the moment at which the query was written.
        return Err(SqlError::unsupported("'today' or its like in a query that is kept")
            .with_hint("Write CURRENT_DATE or now()."));
    }
    let mut tree = parsed.statement;
    qualified::strip(&mut tree, catalog)?;
    match tree {
        Statement::Query(query) => Ok(*query),
        _ => Err(SqlError::syntax("a query is expected")),
    }
}

/// A sequence as a relation: `SELECT last_value FROM s`.
pub(super) fn of_sequence(
    def: &SequenceDef,
    catalog: &CatalogSnapshot,
) -> SqlResult<(Arc<ViewDef>, Query)> {
    let name = literal(&sql_with_schema(&def.name));
    let place = |called: bool| format!("{SEQUENCE_PLACE}({name}, {called})");
    let sql = format!(
        "SELECT {} AS last_value, CAST(0 AS bigint) AS log_cnt, {} = 1 AS is_called",
        place(false),
        place(true)
    );
    let columns =
        [("last_value", PgType::Int8), ("log_cnt", PgType::Int8), ("is_called", PgType::Bool)];
    let columns = columns.iter().enumerate().map(|(i, (name, ty))| {
        ColumnDef::of(ColumnId(u32::try_from(i + 1).unwrap_or(u32::MAX)), (*name).to_owned(), *ty)
    });
    let query = query_in(parse_generated(&sql)?, catalog)?;
    let (id, name) = (def.id, def.name.clone());
    let view = ViewDef::of(id, name, columns.collect(), sql, vec![]);
    Ok((Arc::new(view), query))
}

/// Finds out the columns of a query, and what it reads.
pub(super) fn settle(query: &mut NewQuery, path: &Path, build: &mut Build<'_>) -> SqlResult<()> {
    if *path != public_alone() {
        // A session that reads the view may have another search path.
        query.sql = with_schemas(&query.sql, path, build.catalog)?;
    }
    let tree = Statement::Query(Box::new(query_of(&query.sql, build.catalog)?));
    let plan = build.logical(tree, Scope::default().for_client())?;
    let template = build.template(plan)?;
    let columns = build.columns(&template)?.into_iter();
    query.columns = columns.map(|column| (column.name, column.ty)).collect();
    query.reads.clone_from(&build.reads);
    Ok(())
}

/// `42P17` if a view would read itself.
pub(super) fn refuse_circle(catalog: &CatalogSnapshot, name: &str, reads: &Reads) -> SqlResult<()> {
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
pub(super) fn broken_by(change: &CatalogChange, build: &Build<'_>) -> SqlResult<Vec<Arc<ViewDef>>> {
    let written: Vec<ObjectId> =
        change.writes.iter().filter_map(|own| object_in(&own.key)).collect();
    let readers = reading(build.catalog, &written);
    if readers.is_empty() {
        return Ok(Vec::new());
    }
    let works = |catalog: &Arc<CatalogSnapshot>, view: &Arc<ViewDef>| {
        let mut query = NewQuery::of(&view.sql);
        let mut build = Build::new(build.engine, catalog, build.database);
        build.inside = Some(Arc::clone(view));
        with_types_of(catalog, || settle(&mut query, &public_alone(), &mut build)).is_ok()
            && query.columns.iter().map(|(_, ty)| *ty).eq(view.columns.iter().map(|own| own.ty))
    };
    let mut newer = after(build.catalog, change)?;
    if let Some(work) = change.work {
        newer = finished(&newer, work, Timestamp::ZERO)?;
    }
    let newer = Arc::new(newer);
    let broken = readers.iter().filter_map(|(id, _)| {
        let (old, new) = (as_view(build.catalog, *id)?, as_view(&newer, *id)?);
        (!works(&newer, &new) && works(build.catalog, &old)).then_some(old)
    });
    Ok(broken.collect())
}

/// A view, materialized or not.
fn as_view(catalog: &CatalogSnapshot, id: ObjectId) -> Option<Arc<ViewDef>> {
    let Some(table) = catalog.table_by_id(id) else { return catalog.view_by_id(id).cloned() };
    let Materialized { sql, reads, .. } = table.materialized.clone()?;
    let (name, columns) = (table.name.clone(), table.visible_columns().cloned().collect());
    Some(Arc::new(ViewDef::of(id, name, columns, sql, reads)))
}

pub(super) fn in_the_way(what: &str, view: &ViewDef) -> SqlError {
    let message = format!("cannot {what} because other objects depend on it");
    SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
        .with_detail(format!("view {} depends on it", view.name))
        .with_hint("Drop the view, and make it again afterwards.")
}
