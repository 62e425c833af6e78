//! Runs the events of a statement from a queue (rules K1 and K2).
//!
//! The events are checks, referential actions and `AFTER` triggers.
//!
//! A referential action is a statement of its own. Its events go to the end of the queue, as in
//! PostgreSQL, so a cascade proceeds level by level and its depth costs no stack.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_bind::tree::SystemTable;
use quorate_bind::{Binder, Context, Purpose, Referring, SystemTables};
use quorate_catalog::ObjectId;
use quorate_catalog::names::public_alone;
use quorate_catalog::store::lookups::Dependencies;
use quorate_catalog::tables::Action;
use quorate_catalog::triggers::{Timing, TriggerEvent};
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::watchdog;

use super::claims::reference;
use super::event_list::EventList;
use super::events::{Cause, Changed, Event, Events, Referenced, Removed};
use super::foreign::{ForeignKey, Key};
use super::queue::Check;
use super::triggers::of_statement;
use super::unique;
use crate::ops::reads::GETS_PER_REQUEST;
use crate::plan::Planning;
use crate::{Demands, Engine, Executable, Firing, Placement, RowBuffer, Run, Transition};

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
    /// The outermost plan outlives changes of the tables that only its actions use.
    dependencies: Dependencies,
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

    fn view(&self, _: &str, _: &str) -> Option<String> {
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
        if let Some(known) = self.plans.lock().get(&cache_key)
            && known.dependencies.hold_in(&run.catalog)
        {
            return Ok(Arc::clone(known));
        }
        let is_update = task == Task::OnUpdate;
        let action =
            if task == Task::Find { Action::NoAction } else { foreign_key.action(is_update) };
        let catalog = &run.catalog;
        let path = &public_alone();
        let context = Context { catalog, path, database: "", system: &NoSystemTables };
        let binder = Binder::new(context, Purpose::default(), Vec::new());
        let engine = self.engine.as_ref();
        let planning = Planning { catalog, statistics: None, engine, placement: Placement::BySize };
        let (planned, dependencies) = Dependencies::record(catalog, || {
            let bound =
                binder.referring(Referring { table: child, key: def, types, action, is_update })?;
            // A constraint is enforced whatever privileges anybody has on the child.
            let mut demands = Demands::of(&bound, catalog);
            demands.needs.retain(|need| task != Task::Find && need.is_call());
            Executable::new(planning.plan(bound)?).map(|executable| (demands, executable))
        });
        let (demands, executable) = planned?;
        let plan = Arc::new(ActionPlan { demands, executable, dependencies });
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
        let plan = self.admitted(foreign_key, Task::Find, run)?;
        let is_found = plan.query(run.clone(), search.values)?.next().await?;
        // Only now: the search may have advanced the read timestamp past a change of the span.
        search.spans.into_iter().try_for_each(|span| run.txn.keep(span)).map(|()| is_found)
    }

    /// Runs the events of a statement, and all that follow from them.
    pub async fn run(&self, events: Events, run: &Run) -> SqlResult<()> {
        if events.is_empty() {
            return Ok(());
        }
        let (changed_tables, begun, ending, transitions) = Default::default();
        let mut queue = Queue {
            plans: self,
            run: run.clone(),
            has_waited: true,
            events: EventList::default(),
            changed_tables,
            has_fired: false,
            begun,
            ending,
            transitions,
        };
        queue.extend(events)?;
        queue.drain().await
    }
}

/// The queued checks above which a deferred key is queued only if it has no parent yet.
const DEFERRED_MAX: usize = 10_000;

struct Queue<'a> {
    plans: &'a ActionPlans,
    run: Run,
    /// Whether the statement may have waited for a row since it took its snapshot.
    has_waited: bool,
    events: EventList,
    /// The tables in which actions have changed rows.
    changed_tables: HashSet<ObjectId>,
    /// Whether a trigger has run, which may have changed any table.
    has_fired: bool,
    /// The statement triggers that have run before actions. Each runs once.
    begun: HashSet<TriggerKey>,
    /// How often each statement trigger is queued. It runs after the last of these statements.
    ending: HashMap<(TriggerKey, usize), usize>,
    /// The transition tables that no trigger has been given yet, so that actions still add to them.
    transitions: HashMap<Changed, Arc<Transition>>,
}

/// A trigger by its table and its name, with an event.
type TriggerKey = (ObjectId, String, TriggerEvent);

fn key_of(firing: &Firing) -> TriggerKey {
    (firing.trigger.table.id, firing.trigger.def.name.clone(), firing.event)
}

/// A statement trigger runs once for each set of transition tables.
fn ending_of(firing: &Firing) -> (TriggerKey, usize) {
    (key_of(firing), firing.transition.as_ref().map_or(0, |rows| Arc::as_ptr(rows).addr()))
}

impl Queue<'_> {
    fn extend(&mut self, mut events: Events) -> SqlResult<()> {
        for (changed, more) in std::mem::take(&mut events.changed) {
            let mut sides = self.transitions.entry(changed).or_default().rows.write();
            for (rows, more) in sides.iter_mut().zip(more) {
                match rows.is_empty() {
                    true => *rows = more,
                    false => (0..more.len()).try_for_each(|row| rows.keep(more.row(row)))?,
                }
            }
        }
        let mut ordered = events.into_ordered()?;
        while let Some(mut event) = ordered.pop()? {
            if let Event::Fire(firing) = &mut event {
                if firing.trigger.def.has_transition_tables() {
                    let changed = (firing.trigger.table.id, firing.event);
                    firing.transition =
                        Some(Arc::clone(self.transitions.entry(changed).or_default()));
                }
                if !firing.trigger.def.is_for_each_row {
                    *self.ending.entry(ending_of(firing)).or_default() += 1;
                }
            }
            self.events.push(event)?;
        }
        Ok(())
    }

    async fn fire(&mut self, firing: Firing) -> SqlResult<()> {
        if !firing.trigger.def.is_for_each_row
            && let Some(queued) = self.ending.get_mut(&ending_of(&firing))
        {
            *queued -= 1;
            if *queued > 0 {
                return Ok(());
            }
        }
        if let Some(deferred) =
            self.run.session.deferred().filter(|deferred| deferred.defers_trigger(&firing))
        {
            self.run.session.check_may_defer_trigger()?;
            deferred.add(Check::Trigger(firing));
            return Ok(());
        }
        if let Some(given) = &firing.transition {
            self.transitions.retain(|_, open| !Arc::ptr_eq(open, given));
        }
        self.has_fired = true;
        firing.run(&self.run).await
    }

    /// Runs the statement of a referential action, and returns its number of rows.
    async fn write(
        &mut self,
        plan: &Arc<Executable>,
        run: Run,
        params: Vec<Datum<'static>>,
    ) -> SqlResult<u64> {
        let triggers = plan.statement_triggers();
        if !triggers.is_empty() {
            for firing in Box::pin(of_statement(triggers, Timing::Before, &run)).await? {
                if self.begun.insert(key_of(&firing)) {
                    firing.run(&run).await?;
                }
            }
        }
        self.has_fired |= plan.planned().calls.may_write;
        let (count, mut events) = plan.write(run, params, RowBuffer::default()).await?;
        self.has_waited |= count > 0;
        events.end_statement(triggers, &self.run).await?;
        self.extend(events).map(|()| count)
    }

    async fn drain(mut self) -> SqlResult<()> {
        // The parents of consecutive events are read in one request.
        let mut batch = Vec::new();
        while let Some(event) = self.events.pop()? {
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
                Event::Fire(firing) => {
                    self.check_parents(std::mem::take(&mut batch)).await?;
                    Box::pin(self.fire(firing)).await?;
                }
                Event::Unique(values) => {
                    if Box::pin(unique::check(&values, &self.run)).await?
                        && let Some(deferred) = self.run.session.deferred()
                    {
                        deferred.add(Check::Unique(values));
                    }
                }
            }
        }
        self.check_parents(batch).await
    }

    async fn check_parents(&self, mut batch: Vec<Referenced>) -> SqlResult<()> {
        // A deferred key locks its parent only at the commit, unless that takes too much memory.
        if let Some(deferred) =
            self.run.session.deferred().filter(|deferred| deferred.count() < DEFERRED_MAX)
        {
            let later = batch.extract_if(.., |key| deferred.waits(&key.foreign_key));
            later.for_each(|key| deferred.add(Check::Foreign(key)));
        }
        for missing in without_parents(batch, &self.run).await? {
            let Referenced { foreign_key, key, .. } = &missing;
            if let Some(deferred) = self.run.session.deferred()
                && deferred.waits(foreign_key)
            {
                deferred.add(Check::Foreign(missing));
                continue;
            }
            // An action may have deleted or changed the row since it was written.
            let may_be_gone = self.has_fired || self.changed_tables.contains(&foreign_key.child.id);
            if !may_be_gone
                || Box::pin(self.plans.has_children(foreign_key, key, &self.run)).await?
            {
                return Err(missing.violation());
            }
        }
        Ok(())
    }

    async fn act(&mut self, removed: Removed) -> SqlResult<()> {
        // The transactions that the statement has waited for may have added children.
        if std::mem::take(&mut self.has_waited)
            && let Some(latest) = self.run.txn.latest()
        {
            self.run.txn = latest;
        }
        let Removed { foreign_key, key, new } = removed;
        let is_update = new.is_some();
        let action = foreign_key.action(is_update);
        if !matches!(action, Action::NoAction | Action::Restrict) {
            let Some(search) = foreign_key.search(&key)? else { return Ok(()) };
            let task = if is_update { Task::OnUpdate } else { Task::OnDelete };
            // As in PostgreSQL, the child's expressions and `BEFORE` triggers run as its owner.
            let mut run = self.run.clone();
            run.session = run.session.as_owner(foreign_key.child.id);
            let plan = self.plans.admitted(&foreign_key, task, &run)?;
            let params = search.values.into_iter().chain(new.into_iter().flatten()).collect();
            let changes_rows = plan.planned().calls.may_write;
            let count = self.write(&plan, run, params).await?;
            // After the search, as in `has_children`.
            search.spans.into_iter().try_for_each(|span| self.run.txn.keep(span))?;
            if count == 0 && !changes_rows {
                return Ok(());
            }
            self.changed_tables.insert(foreign_key.child.id);
            // A trigger may have skipped a child, or set its key back.
            // A child keeps the removed key if that is its default, if the new key rounds to it, or
            // if it is computed from other columns.
            let converts = foreign_key.types.iter().any(|types| types.child != types.parent);
            let columns = foreign_key.def.columns.iter();
            let mut columns = columns.filter_map(|id| foreign_key.child.column(*id));
            let may_keep_key = changes_rows
                || action == Action::SetDefault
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
        if !self.plans.has_children(&foreign_key, &key, &self.run).await? {
            return Ok(());
        }
        let may_wait = action != Action::Restrict;
        let orphaned = Referenced::new(foreign_key, key, Cause::Parent)?;
        match self.run.session.deferred() {
            Some(deferred) if may_wait && deferred.waits(&orphaned.foreign_key) => {
                deferred.add(Check::Foreign(orphaned));
                Ok(())
            }
            _ => Err(orphaned.violation()),
        }
    }
}

/// Locks the parents of some keys, and returns the keys that have none. The commit validates that
/// the other parents still exist (rule K1).
pub(super) async fn without_parents(
    mut keys: Vec<Referenced>,
    run: &Run,
) -> SqlResult<Vec<Referenced>> {
    if keys.is_empty() {
        return Ok(keys);
    }
    let entries: Vec<_> = keys.iter().filter_map(|key| key.entry.clone()).collect();
    let parents = reference(&*run.txn, &run.catalog, &entries).await?;
    for (entry, _) in entries.into_iter().zip(&parents).filter(|(_, is_found)| **is_found) {
        run.txn.keep_present(entry)?;
    }
    let mut parents = parents.into_iter();
    keys.retain(|key| key.entry.is_none() || parents.next() != Some(true));
    Ok(keys)
}
