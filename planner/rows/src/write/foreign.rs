//! Foreign keys (rules K1, K2). When a statement has buffered its writes, the parent rows
//! must exist, and no row may reference a key that it removed. The commit validates both again, so
//! if one transaction inserts a child while another deletes its parent, one of them fails.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_bind::tree::{Effect, Modify, SystemTable};
use quorate_bind::{Binder, Context, Purpose, Referring, SystemTables};
use quorate_catalog::defs::{Action, ForeignKeyDef};
use quorate_catalog::foreign_keys::{key_index, referring};
use quorate_catalog::kv::Span;
use quorate_catalog::named::public_alone;
use quorate_catalog::{ColumnId, TableDef};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::{self, Datum, owned};
use quorate_types::text::to_text;

use super::entries::value_in;
use super::queue::Later;
use super::shape::Row;
use super::{Target, Unsettled};
use crate::ops::reads::GETS_PER_REQUEST;
use crate::plan::Planning;
use crate::{Engine, Executable, Execution, Placement, Run};

/// The foreign keys that a statement must enforce.
#[derive(Debug, Default)]
pub struct References {
    /// The table's own foreign keys, with the tables that they reference.
    parents: Vec<(ForeignKeyDef, Arc<TableDef>)>,
    /// The foreign keys that reference the table, with the tables that have them.
    children: Vec<(ForeignKeyDef, Arc<TableDef>)>,
    /// The referential actions, by index in `children` and by whether the parent is updated.
    actions: Mutex<HashMap<(usize, bool), Arc<Executable>>>,
    engine: Option<Arc<dyn Engine>>,
}

impl References {
    /// The foreign keys of one of a command's tables that the command may break.
    pub fn of(
        Planning { catalog, engine, .. }: Planning<'_>,
        modify: &Modify,
        table: &TableDef,
    ) -> Self {
        let actions = || modify.actions.iter().chain(modify.conflict.iter().map(|own| &own.action));
        let has = |effect: Effect| actions().any(|own| own.effect == effect);
        let changes = |columns: &[ColumnId]| {
            let assigned =
                actions().filter(|own| own.effect == Effect::Update).flat_map(|own| &own.values);
            let mut names = assigned.map(|(place, _)| &modify.table.columns[*place].name);
            let columns: Vec<_> = columns.iter().filter_map(|id| table.column(*id)).collect();
            // A row may also move to another partition, and a generated column may follow others.
            let may_follow =
                table.id != modify.table.id || columns.iter().any(|own| own.generated.is_some());
            names.any(|name| may_follow || columns.iter().any(|own| own.name == *name))
        };
        let parent =
            |key: &ForeignKeyDef| Some((key.clone(), catalog.table_by_id(key.parent)?.clone()));
        let parents =
            table.foreign_keys.iter().filter(|key| has(Effect::Insert) || changes(&key.columns));
        let children = referring(catalog, table.id)
            .filter(|(child, key)| {
                child.partitioning.is_none()
                    && (has(Effect::Delete) || changes(&key.parent_columns))
            })
            .map(|(child, key)| (key.clone(), Arc::clone(child)));
        let (parents, children) = (parents.filter_map(parent).collect(), children.collect());
        Self { parents, children, actions: Mutex::default(), engine: engine.cloned() }
    }

    /// Whether removing a key may change the rows that reference it.
    pub fn has_actions(&self) -> bool {
        let writes = |action| !matches!(action, Action::NoAction | Action::Restrict);
        self.children.iter().any(|(key, _)| writes(key.on_delete) || writes(key.on_update))
    }

    fn action(&self, place: usize, is_update: bool, run: &Run) -> SqlResult<Arc<Executable>> {
        if let Some(known) = self.actions.lock().get(&(place, is_update)) {
            return Ok(Arc::clone(known));
        }
        let (key, table) = &self.children[place];
        let action = if is_update { key.on_update } else { key.on_delete };
        let planned =
            planned(Referring { table, key, action, is_update }, run, self.engine.as_ref())?;
        Ok(Arc::clone(self.actions.lock().entry((place, is_update)).or_insert(planned)))
    }
}

/// The referenced values, by foreign key and by the key of the parent row.
type Wanted = BTreeMap<(usize, Bytes), Vec<Datum<'static>>>;

/// The keys that a statement's rows reference, and the referenced keys that it removed.
#[derive(Debug, Default)]
pub struct Touched {
    wanted: Wanted,
    /// New values of unique constraints that can be deferred.
    unique: Vec<Later>,
    gone: Vec<Gone>,
}

/// The foreign key, the removed values, and the values that replace them.
type Gone = (usize, Vec<Datum<'static>>, Option<Vec<Datum<'static>>>);

/// Orders changes of keys so that no row follows two of them: 2 to 3 comes before 1 to 2.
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
    row: &Row,
    columns: &[ColumnId],
) -> SqlResult<Vec<Datum<'static>>> {
    columns.iter().map(|id| value_in(table, row, *id).map(owned)).collect()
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
    /// Merges another batch's checks.
    pub fn add(&mut self, more: Self) {
        self.wanted.extend(more.wanted);
        self.gone.extend(more.gone);
        self.unique.extend(more.unique);
    }
}

impl Unsettled {
    /// Records the checks for an inserted or updated row.
    pub(super) fn written(
        &mut self,
        target: &Arc<Target>,
        row: &Row,
        old: Option<&Row>,
    ) -> SqlResult<()> {
        let Target { def: table, references, .. } = &**target;
        if table.indexes.iter().any(|index| index.deferred.is_some()) {
            super::unique::note(table, row, &mut self.of(target).unique)?;
        }
        for (i, (key, parent)) in references.parents.iter().enumerate() {
            let before = old.map(|old| values(table, old, &key.columns)).transpose()?;
            let values = values(table, row, &key.columns)?;
            let nulls = values.iter().filter(|value| matches!(value, Datum::Null)).count();
            if key.full && nulls > 0 && nulls < values.len() {
                let detail = "MATCH FULL does not allow mixing of null and nonnull key values.";
                return Err(refers_to_none(table, key).with_detail(detail));
            }
            if nulls > 0
                || before.as_ref() == Some(&values)
                    && !key.deferrable
                    && key.on_delete != Action::SetDefault
                    && key.on_update != Action::SetDefault
            {
                continue;
            }
            match key_of(parent, &key.parent_columns, &values)? {
                Some(wanted) => drop(self.of(target).wanted.insert((i, wanted), values)),
                None => return Err(missing_parent(table, key, parent, &values)),
            }
        }
        Ok(())
    }

    /// Records a deleted or updated parent key.
    pub(super) fn replaced(
        &mut self,
        target: &Arc<Target>,
        old: &Row,
        new: Option<&Row>,
    ) -> SqlResult<()> {
        let Target { def: table, references, .. } = &**target;
        for (i, (key, _)) in references.children.iter().enumerate() {
            let before = values(table, old, &key.parent_columns)?;
            let after = new.map(|new| values(table, new, &key.parent_columns)).transpose()?;
            if !before.contains(&Datum::Null) && after.as_ref() != Some(&before) {
                self.of(target).gone.push((i, before, after));
            }
        }
        Ok(())
    }
}

impl Touched {
    /// Checks the keys against the transaction's writes, and takes the referential actions.
    pub async fn settle(self, target: &Target, run: &Run) -> SqlResult<()> {
        let (references, table, txn) = (&target.references, &target.def, &run.txn);
        for note in self.unique {
            if Box::pin(super::unique::check(table, &note, run)).await?
                && let Some(deferred) = run.session.deferred()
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
                    if let Some(deferred) = run.session.deferred().filter(|d| d.waits(of)) {
                        let (child, key) = (table.id, of.name.clone());
                        deferred.add(Later { child, key, values: (*values).clone(), gone: false });
                        continue;
                    }
                    return Err(missing_parent(table, of, parent, values));
                }
                txn.keep_present(key.clone())?;
            }
        }
        for (i, before, after) in in_order(self.gone, references, table)? {
            let (key, child) = &references.children[i];
            let action = if after.is_some() { key.on_update } else { key.on_delete };
            // Only `NO ACTION` accepts that another row now has the removed key.
            if action == Action::NoAction
                && let Some(same) = key_of(table, &key.parent_columns, &before)?
                && txn.get(vec![same]).await?.iter().any(Option::is_some)
            {
                continue;
            }
            let (start, end) = span_of(child, key, &before)?;
            txn.keep(Span::new(start, end))?;
            let planned = references.action(i, after.is_some(), run)?;
            if finds_row(&planned, run, [before.clone(), after.unwrap_or_default()].concat())
                .await?
            {
                let deferred = run.session.deferred().filter(|d| d.waits(key));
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

/// The expressions of tables cannot read system tables.
struct NoSystemTables;

impl SystemTables for NoSystemTables {
    fn table(&self, _: &str, _: &str, _: &Context<'_>) -> SqlResult<Option<Arc<SystemTable>>> {
        Ok(None)
    }

    fn oid(&self, _: &str) -> Option<u32> {
        None
    }
}

/// Plans the statement for the rows that reference a removed key.
pub(super) fn planned(
    rows: Referring<'_>,
    run: &Run,
    engine: Option<&Arc<dyn Engine>>,
) -> SqlResult<Arc<Executable>> {
    let (catalog, path) = (&run.catalog, &public_alone());
    let binder = Binder::new(
        Context { catalog, path, database: "", system: &NoSystemTables },
        Purpose::default(),
        Vec::new(),
    );
    let planning = Planning { catalog, statistics: None, engine, placement: Placement::BySize };
    Executable::new(planning.plan(binder.referring(rows)?)?)
}

/// Runs a referential action. Returns whether it found a row that violates the key.
pub(super) fn finds_row<'a>(
    statement: &'a Arc<Executable>,
    run: &'a Run,
    params: Vec<Datum<'static>>,
) -> futures::future::BoxFuture<'a, SqlResult<bool>> {
    Box::pin(async move {
        match statement.execute(run.clone(), params, false).await? {
            Execution::Rows(mut rows) => rows.next().await,
            Execution::Command { .. } => Ok(false),
        }
    })
}

/// `(a, b)=(1, 2)`
pub(super) fn shown(table: &TableDef, columns: &[ColumnId], values: &[Datum<'static>]) -> String {
    let columns: Vec<_> = columns.iter().filter_map(|id| table.column(*id)).collect();
    let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
    let texts = columns
        .iter()
        .zip(values)
        .map(|(column, value)| to_text(value, column.ty).ok().flatten().unwrap_or_default());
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
