//! Foreign keys (rules K1, K2). When a statement has buffered its writes, the rows it refers to
//! must be there, and nothing may refer to what it took away. Both are looked at again at the
//! commit: of a child that is inserted and a parent that is deleted at the same time, one
//! transaction fails.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::RecordBatch;
use datafusion::common::ScalarValue;
use futures::StreamExt;
use quorate_batch::error::OrSql as _;
use quorate_batch::exec::RunState;
use quorate_batch::exec::deferred::Later;
use quorate_batch::exec::fetch::BatchRow;
use quorate_batch::exec::scan::GETS_PER_REQUEST;
use quorate_batch::scalar::{Scalar as _, to_text};
use quorate_catalog::defs::{Action, ForeignKeyDef};
use quorate_catalog::foreign_keys::{key_index, referring};
use quorate_catalog::kv::Span;
use quorate_catalog::{CatalogSnapshot, ColumnId, TableDef, with_types_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::{self, Datum, owned};
use sqlparser::ast;

use super::plan::{delete, parse_own, quoted, update};
use super::run::DmlContext;
use super::{DmlKind, DmlPlan};
use crate::parse::Overriding;
use crate::plan::build::{Build, Scope};
use crate::plan::engine::Engine;
use crate::plan::instance::Template;

/// The foreign keys that a statement has to keep.
#[derive(Debug, Default)]
pub struct References {
    /// The table's own foreign keys, with the tables that they reference.
    parents: Vec<(ForeignKeyDef, Arc<TableDef>)>,
    /// The foreign keys that reference the table, with the tables that have them.
    children: Vec<(ForeignKeyDef, Arc<TableDef>)>,
}

impl References {
    /// The foreign keys of a table that a statement may break. `assigned`: columns that it changes.
    pub fn of(
        catalog: &CatalogSnapshot,
        table: &Arc<TableDef>,
        kind: DmlKind,
        assigned: &[usize],
    ) -> Self {
        let changes = |columns: &[ColumnId]| {
            assigned.iter().any(|place| columns.contains(&table.columns[*place].id))
        };
        let writes = |key: &&ForeignKeyDef| match kind {
            DmlKind::Insert => true,
            DmlKind::Update => changes(&key.columns),
            DmlKind::Delete => false,
        };
        let parent =
            |key: &ForeignKeyDef| Some((key.clone(), catalog.table_by_id(key.parent)?.clone()));
        let parents = table.foreign_keys.iter().filter(writes).filter_map(parent).collect();
        let children = referring(catalog, table.id)
            .filter(|(_, key)| kind == DmlKind::Delete || changes(&key.parent_columns))
            .map(|(child, key)| (key.clone(), Arc::clone(child)))
            .collect();
        Self { parents, children }
    }
}

/// A row that refers to another: the key of that, and the values.
type Wanted = BTreeMap<(usize, Bytes), Vec<Datum<'static>>>;

/// What the rows of a statement refer to, and what others may refer to that it took away.
#[derive(Debug, Default)]
pub struct Touched {
    wanted: Wanted,
    /// New values of unique constraints that can be deferred.
    unique: Vec<Later>,
    gone: Vec<Gone>,
}

/// The foreign key, the values that are gone, and those in their place.
type Gone = (usize, Vec<Datum<'static>>, Option<Vec<Datum<'static>>>);

/// Puts changes of keys so that no row follows two of them: 2 to 3 comes before 1 to 2.
fn in_order(gone: Vec<Gone>, references: &References, table: &TableDef) -> SqlResult<Vec<Gone>> {
    let (mut from, mut to) = (HashMap::new(), vec![None; gone.len()]);
    for (at, (i, before, after)) in gone.iter().enumerate() {
        let key = &references.children[*i].0;
        if let Some(after) = after.as_ref().filter(|_| key.on_update == Action::Cascade) {
            to[at] = Some((*i, key_of(table, &key.parent_columns, after)?));
        }
        from.insert((*i, key_of(table, &key.parent_columns, before)?), at);
    }
    let mut left: Vec<Option<Gone>> = gone.into_iter().map(Some).collect();
    let mut ordered = Vec::with_capacity(left.len());
    for first in 0..left.len() {
        let (mut chain, mut next) = (Vec::new(), Some(first));
        while let Some(at) = next
            && let Some(change) = left[at].take()
        {
            chain.push(change);
            next = to[at].as_ref().and_then(|key| from.get(key)).copied();
        }
        if chain.len() > 1 && next == Some(first) {
            return Err(SqlError::unsupported("keys that change places under ON UPDATE CASCADE"));
        }
        ordered.extend(chain.into_iter().rev());
    }
    Ok(ordered)
}

pub(super) fn values(
    table: &TableDef,
    batch: &RecordBatch,
    row: usize,
    columns: &[ColumnId],
) -> SqlResult<Vec<Datum<'static>>> {
    let source = BatchRow { table, batch, row };
    columns.iter().map(|id| Ok(owned(source.value(*id)?))).collect()
}

/// The key under which a unique index has these values; `None` if it cannot have them.
pub(super) fn key_of(
    table: &TableDef,
    columns: &[ColumnId],
    values: &[Datum<'static>],
) -> SqlResult<Option<Bytes>> {
    let index = key_index(table, columns).ok_or_else(|| SqlError::internal("a key is gone"))?;
    let mut key = table.index_prefix(index.id).to_vec();
    for part in &index.columns {
        let at = columns.iter().position(|id| *id == part.column);
        let column = table.column(part.column);
        let (Some(at), Some(column)) = (at, column) else {
            return Err(SqlError::internal("a column of a key is gone"));
        };
        if keyenc::encode(&values[at], column.ty, &mut key).is_err() {
            return Ok(None);
        }
    }
    Ok(Some(key.into()))
}

impl Touched {
    /// The same of more rows.
    pub fn add(&mut self, more: Self) {
        self.wanted.extend(more.wanted);
        self.gone.extend(more.gone);
        self.unique.extend(more.unique);
    }

    /// A row is written.
    pub fn written(
        &mut self,
        references: &References,
        table: &TableDef,
        batch: &RecordBatch,
        row: usize,
    ) -> SqlResult<()> {
        super::unique::note(table, batch, row, &mut self.unique)?;
        for (i, (key, parent)) in references.parents.iter().enumerate() {
            let values = values(table, batch, row, &key.columns)?;
            let nulls = values.iter().filter(|value| matches!(value, Datum::Null)).count();
            if key.full && nulls > 0 && nulls < values.len() {
                let detail = "MATCH FULL does not allow mixing of null and nonnull key values.";
                return Err(refers_to_none(table, key).with_detail(detail));
            }
            if nulls > 0 {
                continue;
            }
            match key_of(parent, &key.parent_columns, &values)? {
                Some(wanted) => drop(self.wanted.insert((i, wanted), values)),
                None => return Err(missing_parent(table, key, parent, &values)),
            }
        }
        Ok(())
    }

    /// A row goes, or is another one now.
    pub fn replaced(
        &mut self,
        references: &References,
        table: &TableDef,
        old: &RecordBatch,
        new: Option<&RecordBatch>,
        row: usize,
    ) -> SqlResult<()> {
        for (i, (key, _)) in references.children.iter().enumerate() {
            let before = values(table, old, row, &key.parent_columns)?;
            let after = new.map(|new| values(table, new, row, &key.parent_columns)).transpose()?;
            if !before.contains(&Datum::Null) && after.as_ref() != Some(&before) {
                self.gone.push((i, before, after));
            }
        }
        Ok(())
    }

    /// Looks at all of that, through what the transaction has written. What others refer to by
    /// `CASCADE` and its kind changes with it.
    pub async fn settle(self, plan: &DmlPlan, context: &DmlContext) -> SqlResult<()> {
        let (references, table, txn) = (&plan.references, &plan.table, &context.txn);
        for note in self.unique {
            if Box::pin(super::unique::check(table, &note, context)).await?
                && let Some(deferred) = &context.session.deferred
            {
                deferred.add(note);
            }
        }
        let wanted: Vec<_> = self.wanted.iter().collect();
        for some in wanted.chunks(GETS_PER_REQUEST) {
            let keys = some.iter().map(|((_, key), _)| key.clone()).collect();
            let found = txn.get(keys).await?;
            for (((i, key), values), found) in some.iter().zip(found) {
                if found.is_none() {
                    let (of, parent) = &references.parents[*i];
                    if let Some(deferred) =
                        context.session.deferred.as_ref().filter(|d| d.waits(of))
                    {
                        let (child, key) = (table.id, of.name.clone());
                        deferred.add(Later { child, key, values: (*values).clone(), gone: false });
                        continue;
                    }
                    return Err(missing_parent(table, of, parent, values));
                }
                txn.keep_present(key.clone())?;
            }
        }
        let mut plans: HashMap<usize, Planned> = HashMap::new();
        for (i, before, after) in in_order(self.gone, references, table)? {
            let (key, child) = &references.children[i];
            let action = if after.is_some() { key.on_update } else { key.on_delete };
            // Only `NO ACTION` lets another row take the place of the one that went.
            if action == Action::NoAction
                && let Some(same) = key_of(table, &key.parent_columns, &before)?
                && txn.get(vec![same]).await?.iter().any(Option::is_some)
            {
                continue;
            }
            let (start, end) = span_of(child, key, &before)?;
            txn.keep(Span::new(start, end))?;
            let planned = match plans.entry(i) {
                std::collections::hash_map::Entry::Occupied(found) => found.into_mut(),
                std::collections::hash_map::Entry::Vacant(new) => {
                    new.insert(planned(context, key, child, action, after.is_some())?)
                }
            };
            let mut params = scalars(child, key, &before)?;
            params.extend(
                after.map(|after| scalars(child, key, &after)).transpose()?.unwrap_or_default(),
            );
            if planned.run(context, params).await? {
                let deferred = context.session.deferred.as_ref().filter(|d| d.waits(key));
                let Some(deferred) = deferred.filter(|_| action == Action::NoAction) else {
                    return Err(still_referred(table, key, child, &before));
                };
                let (child, key) = (child.id, key.name.clone());
                deferred.add(Later { child, key, values: before, gone: true });
            }
        }
        Ok(())
    }
}

/// The keys under which a child may refer to these values: those of an index that begins with its
/// columns, or all of the table.
pub(super) fn span_of(
    child: &TableDef,
    key: &ForeignKeyDef,
    values: &[Datum<'static>],
) -> SqlResult<(Bytes, Bytes)> {
    let leads = |index: &&quorate_catalog::IndexDef| {
        let first = index.columns.get(..key.columns.len());
        index.is_complete()
            && first
                .is_some_and(|first| first.iter().all(|part| key.columns.contains(&part.column)))
    };
    let prefix = match child.indexes.iter().find(leads) {
        Some(index) => {
            let mut prefix = child.index_prefix(index.id).to_vec();
            for part in &index.columns[..key.columns.len()] {
                let at = key.columns.iter().position(|id| *id == part.column);
                let column = child.column(part.column);
                if let (Some(at), Some(column)) = (at, column) {
                    keyenc::encode(&values[at], column.ty, &mut prefix)?;
                }
            }
            Bytes::from(prefix)
        }
        None => child.index_prefix(child.primary().id),
    };
    let end = quorate_txn::keys::prefix_end(&prefix);
    Ok((prefix, end))
}

pub(super) fn scalars(
    child: &TableDef,
    key: &ForeignKeyDef,
    values: &[Datum<'static>],
) -> SqlResult<Vec<ScalarValue>> {
    let types = key.columns.iter().filter_map(|id| child.column(*id)).map(|column| column.ty);
    types.zip(values).map(|(ty, value)| value.to_scalar(ty.without_modifier())).collect()
}

/// What is done about the rows that refer to one that goes.
pub(super) enum Planned {
    /// They are looked for.
    Find(Arc<Template>),
    /// They change as well.
    Change(Box<DmlPlan>),
}

pub(super) fn planned(
    context: &DmlContext,
    key: &ForeignKeyDef,
    child: &TableDef,
    action: Action,
    is_update: bool,
) -> SqlResult<Planned> {
    let columns: Vec<_> = key.columns.iter().filter_map(|id| child.column(*id)).collect();
    let list = |of: &dyn Fn(usize, String) -> String, between: &str| {
        let parts = columns.iter().enumerate().map(|(i, column)| of(i + 1, quoted(&column.name)));
        parts.collect::<Vec<_>>().join(between)
    };
    let name = quoted(&child.name);
    let condition = list(&|i, column| format!("{column} = ${i}"), " AND ");
    let set = |value: &dyn Fn(usize) -> String| {
        list(&|i, column| format!("{column} = {}", value(i)), ", ")
    };
    let count = columns.len();
    let sql = match action {
        Action::NoAction | Action::Restrict => {
            format!("SELECT 1 FROM {name} WHERE {condition} LIMIT 1")
        }
        Action::Cascade if is_update => {
            let set = set(&|i| format!("${}", i + count));
            format!("UPDATE {name} SET {set} WHERE {condition}")
        }
        Action::Cascade => format!("DELETE FROM {name} WHERE {condition}"),
        Action::SetNull => {
            format!("UPDATE {name} SET {} WHERE {condition}", set(&|_| "NULL".into()))
        }
        Action::SetDefault => {
            format!("UPDATE {name} SET {} WHERE {condition}", set(&|_| "DEFAULT".into()))
        }
    };
    let types = columns.iter().map(|column| Some(column.ty.without_modifier()));
    let mut build = Build {
        params: types.clone().chain(types).collect(),
        overriding: Overriding::System,
        ..Build::new(Engine::shared(), &context.catalog, &context.session.database)
    };
    with_types_of(&context.catalog, || match parse_own(&sql)? {
        ast::Statement::Delete(statement) => {
            Ok(Planned::Change(Box::new(delete(&mut build, statement)?)))
        }
        ast::Statement::Update(statement) => {
            Ok(Planned::Change(Box::new(update(&mut build, statement)?)))
        }
        query => {
            let plan = build.logical(query, Scope::default())?;
            Ok(Planned::Find(build.template(plan)?))
        }
    })
}

impl Planned {
    /// Whether a row is in the way.
    pub(super) async fn run(
        &self,
        context: &DmlContext,
        params: Vec<ScalarValue>,
    ) -> SqlResult<bool> {
        let (txn, session) = (Arc::clone(&context.txn), context.session.clone());
        match self {
            Self::Find(query) => {
                let state = RunState { txn, params, session, input: vec![], outer: vec![] };
                let mut rows = query.execute(state)?;
                while let Some(batch) = rows.next().await.transpose().or_sql()? {
                    if batch.num_rows() > 0 {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
            Self::Change(plan) => {
                let catalog = Arc::clone(&context.catalog);
                let context = DmlContext::new(txn, params, session, catalog);
                Box::pin(super::run::run(plan, context)).await?;
                Ok(false)
            }
        }
    }
}

/// `(a, b)=(1, 2)`
pub(super) fn shown(table: &TableDef, columns: &[ColumnId], values: &[Datum<'static>]) -> String {
    let columns: Vec<_> = columns.iter().filter_map(|id| table.column(*id)).collect();
    let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
    let texts = columns.iter().zip(values).map(|(column, value)| {
        let text = value.to_scalar(column.ty).and_then(|scalar| to_text(&scalar, column.ty));
        text.ok().flatten().unwrap_or_default()
    });
    format!("({})=({})", names.join(", "), texts.collect::<Vec<_>>().join(", "))
}

fn refers_to_none(table: &TableDef, key: &ForeignKeyDef) -> SqlError {
    let message = format!(
        "insert or update on table \"{}\" violates foreign key constraint \"{}\"",
        table.name, key.name
    );
    SqlError::new(SqlState::FOREIGN_KEY_VIOLATION, message)
        .on_table(&table.name)
        .on_constraint(&key.name)
}

pub(super) fn missing_parent(
    table: &TableDef,
    key: &ForeignKeyDef,
    parent: &TableDef,
    values: &[Datum<'static>],
) -> SqlError {
    let shown = shown(table, &key.columns, values);
    let detail = format!("Key {shown} is not present in table \"{}\".", parent.name);
    refers_to_none(table, key).with_detail(detail)
}

pub(super) fn still_referred(
    table: &TableDef,
    key: &ForeignKeyDef,
    child: &TableDef,
    values: &[Datum<'static>],
) -> SqlError {
    let message = format!(
        "update or delete on table \"{}\" violates foreign key constraint \"{}\" on table \"{}\"",
        table.name, key.name, child.name
    );
    let shown = shown(table, &key.parent_columns, values);
    SqlError::new(SqlState::FOREIGN_KEY_VIOLATION, message)
        .with_detail(format!("Key {shown} is still referenced from table \"{}\".", child.name))
        .on_table(&child.name)
        .on_constraint(&key.name)
}
