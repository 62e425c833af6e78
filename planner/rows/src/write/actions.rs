//! Runs the events of a statement from a queue (rules K1 and K2).
//!
//! A referential action is a statement of its own. Its events go to the end of the queue, as in
//! PostgreSQL, so a cascade proceeds level by level and its depth costs no stack.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_bind::tree::SystemTable;
use quorate_bind::{Binder, Context, Purpose, Referring, SystemTables};
use quorate_catalog::ObjectId;
use quorate_catalog::defs::Action;
use quorate_catalog::named::public_alone;
use quorate_types::error::SqlResult;
use quorate_types::watchdog;

use super::events::{Cause, Event, Events, Referenced, Removed};
use super::foreign::{ForeignKey, Key};
use super::queue::Check;
use super::unique;
use crate::ops::reads::{GETS_PER_REQUEST, get_all};
use crate::plan::Planning;
use crate::{Demands, Engine, Executable, Placement, RowBuffer, Run};

/// What a statement does with the children of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Task {
    Find,
    OnDelete,
    OnUpdate,
}

#[derive(Debug)]
struct ActionPlan {
    demands: Demands,
    executable: Arc<Executable>,
}

/// The plans for the actions that follow from one outermost statement, at any depth.
#[derive(Debug, Default)]
pub(crate) struct ActionPlans {
    engine: Option<Arc<dyn Engine>>,
    /// By the table and the name of the foreign key.
    plans: Mutex<HashMap<(ObjectId, String, Task), Arc<ActionPlan>>>,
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

impl ActionPlans {
    pub fn new(engine: Option<Arc<dyn Engine>>) -> Self {
        Self { engine, plans: Mutex::default() }
    }

    /// The statement for a task, if the session permits it.
    fn admitted(
        &self,
        foreign_key: &ForeignKey,
        task: Task,
        run: &Run,
    ) -> SqlResult<Arc<Executable>> {
        let plan = self.plan(foreign_key, task, run)?;
        run.session.admit(&plan.demands, &*run.txn)?;
        Ok(Arc::clone(&plan.executable))
    }

    fn plan(&self, foreign_key: &ForeignKey, task: Task, run: &Run) -> SqlResult<Arc<ActionPlan>> {
        let ForeignKey { def, child, types, .. } = foreign_key;
        let cache_key = (child.id, def.name.clone(), task);
        if let Some(known) = self.plans.lock().get(&cache_key) {
            return Ok(Arc::clone(known));
        }
        let is_update = task == Task::OnUpdate;
        let action =
            if task == Task::Find { Action::NoAction } else { foreign_key.action(is_update) };
        let (catalog, path) = (&run.catalog, &public_alone());
        let context = Context { catalog, path, database: "", system: &NoSystemTables };
        let binder = Binder::new(context, Purpose::default(), Vec::new());
        let bound =
            binder.referring(Referring { table: child, key: def, types, action, is_update })?;
        let engine = self.engine.as_ref();
        let planning = Planning { catalog, statistics: None, engine, placement: Placement::BySize };
        // A constraint is enforced whatever privileges the client has on the child.
        let demands = Demands { needs: Vec::new(), ..Demands::of(&bound) };
        let executable = Executable::new(planning.plan(bound)?)?;
        let plan = Arc::new(ActionPlan { demands, executable });
        self.plans.lock().insert(cache_key, Arc::clone(&plan));
        Ok(plan)
    }

    /// Whether a row references a key. The commit validates the answer (rule K2).
    pub(super) async fn has_children(
        &self,
        foreign_key: &ForeignKey,
        key: &Key,
        run: &Run,
    ) -> SqlResult<bool> {
        let Some(search) = foreign_key.search(key)? else { return Ok(false) };
        run.txn.keep(search.span)?;
        self.admitted(foreign_key, Task::Find, run)?.query(run.clone(), search.values)?.next().await
    }

    /// Runs the events of a statement, and all that follow from them.
    pub async fn run(&self, events: Events, run: &Run) -> SqlResult<()> {
        if events.is_empty() {
            return Ok(());
        }
        let events = events.into_ordered()?.into();
        Queue { plans: self, run, events, changed_tables: HashSet::new() }.drain().await
    }
}

impl Events {
    /// Runs the checks for rows that [`Executable::insert`] has written.
    pub async fn check(self, run: &Run) -> SqlResult<()> {
        ActionPlans::default().run(self, run).await
    }
}

struct Queue<'a> {
    plans: &'a ActionPlans,
    run: &'a Run,
    events: VecDeque<Event>,
    /// The tables in which actions have changed rows.
    changed_tables: HashSet<ObjectId>,
}

impl Queue<'_> {
    async fn drain(mut self) -> SqlResult<()> {
        // The parents of consecutive events are read in one request.
        let mut batch = Vec::new();
        while let Some(event) = self.events.pop_front() {
            watchdog::step();
            match event {
                Event::Referenced(referenced) => {
                    batch.push(referenced);
                    if batch.len() == GETS_PER_REQUEST {
                        self.check_parents(std::mem::take(&mut batch)).await?;
                    }
                }
                Event::Removed(removed) => {
                    self.check_parents(std::mem::take(&mut batch)).await?;
                    Box::pin(self.act(removed)).await?;
                }
                Event::Unique(values) => {
                    if Box::pin(unique::check(&values, self.run)).await?
                        && let Some(deferred) = self.run.session.deferred()
                    {
                        deferred.add(Check::Unique(values));
                    }
                }
            }
        }
        self.check_parents(batch).await
    }

    async fn check_parents(&self, batch: Vec<Referenced>) -> SqlResult<()> {
        for missing in without_parents(batch, self.run).await? {
            let Referenced { foreign_key, key, .. } = &missing;
            if let Some(deferred) = self.run.session.deferred()
                && deferred.waits(&foreign_key.def)
            {
                deferred.add(Check::Foreign(missing));
                continue;
            }
            // An action may have deleted or changed the row since it was written.
            let may_be_gone = self.changed_tables.contains(&foreign_key.child.id);
            if !may_be_gone || Box::pin(self.plans.has_children(foreign_key, key, self.run)).await?
            {
                return Err(missing.violation());
            }
        }
        Ok(())
    }

    async fn act(&mut self, removed: Removed) -> SqlResult<()> {
        let Removed { foreign_key, key, new } = removed;
        let is_update = new.is_some();
        let action = foreign_key.action(is_update);
        if !matches!(action, Action::NoAction | Action::Restrict) {
            let Some(search) = foreign_key.search(&key)? else { return Ok(()) };
            self.run.txn.keep(search.span)?;
            let task = if is_update { Task::OnUpdate } else { Task::OnDelete };
            let plan = self.plans.admitted(&foreign_key, task, self.run)?;
            let params = search.values.into_iter().chain(new.into_iter().flatten()).collect();
            let (count, events) =
                plan.write(self.run.clone(), params, RowBuffer::default()).await?;
            if count == 0 {
                return Ok(());
            }
            self.changed_tables.insert(foreign_key.child.id);
            self.events.extend(events.into_ordered()?);
            // A child keeps the removed key if that is its default, if the new key rounds to it, or
            // if it is computed from other columns.
            let converts = foreign_key.types.iter().any(|types| types.child != types.parent);
            let columns = foreign_key.def.columns.iter();
            let mut columns = columns.filter_map(|id| foreign_key.child.column(*id));
            let may_keep_key = action == Action::SetDefault
                || action == Action::Cascade && is_update && converts
                || columns.any(|column| column.generated.is_some());
            if !may_keep_key {
                return Ok(());
            }
        }
        // Only `RESTRICT` refuses that another row now has the removed key.
        if action != Action::Restrict
            && let Some(entry) = foreign_key.parent_entry(&key)?
            && self.run.txn.get(vec![entry]).await?.iter().any(Option::is_some)
        {
            return Ok(());
        }
        if !self.plans.has_children(&foreign_key, &key, self.run).await? {
            return Ok(());
        }
        let may_wait = action != Action::Restrict;
        let orphaned = Referenced::new(foreign_key, key, Cause::Parent)?;
        match self.run.session.deferred() {
            Some(deferred) if may_wait && deferred.waits(&orphaned.foreign_key.def) => {
                deferred.add(Check::Foreign(orphaned));
                Ok(())
            }
            _ => Err(orphaned.violation()),
        }
    }
}

/// Reads the parents of some keys, and returns the keys that have none. The commit validates that
/// the other parents still exist (rule K1).
pub(super) async fn without_parents(
    mut keys: Vec<Referenced>,
    run: &Run,
) -> SqlResult<Vec<Referenced>> {
    let entries: Vec<_> = keys.iter().filter_map(|key| key.entry.clone()).collect();
    let parents = get_all(&*run.txn, &entries).await?;
    for (entry, _) in entries.into_iter().zip(&parents).filter(|(_, parent)| parent.is_some()) {
        run.txn.keep_present(entry)?;
    }
    let mut parents = parents.into_iter();
    keys.retain(|key| key.entry.is_none() || parents.next().flatten().is_none());
    Ok(keys)
}
