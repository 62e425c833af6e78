//! Executions of a planned statement, on instances that are built once and used many times.
//!
//! # Invariants
//!
//! * An instance is either in the pool or in use by one execution, never both.
//! * An instance in the pool holds nothing of a transaction or a session.

mod basis;
mod by_key;
mod encoder;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

pub use basis::Basis;
use basis::{Early, Tally};
use by_key::KeyPrograms;
pub use by_key::KeyResult;
pub use encoder::{Encoded, Encoder};
use parking_lot::Mutex;
use quorate_bind::settings::ReadSettings;
use quorate_bind::tree::{BoundTrigger, Calls, Command, CteId};
use quorate_catalog::triggers::Timing;
use quorate_functions::session::SessionValue;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::watchdog::Interrupt;
use quorate_types::{FormatSettings, style, watchdog};

use crate::guard::guarded;
use crate::ops::by_key::Reach;
use crate::ops::with::Shared;
use crate::ops::{Boxed, Builder, Next, Reset};
use crate::plan::{Main, Planned};
use crate::spool::Spool;
use crate::write::{ActionPlans, Events, Pending, Writer};
use crate::{Frame, RowBuffer, Run, Session, Slot};

/// Instances that a statement keeps for its next executions.
const POOL_MAX: usize = 16;

/// A planned statement that can be executed, also by several sessions at once.
pub struct Executable {
    planned: Arc<Planned>,
    #[expect(clippy::vec_box, reason = "an instance is moved for each execution")]
    pool: Mutex<Vec<Box<Instance>>>,
    /// The same for a query by key, if the statement is one.
    key_programs: Option<KeyPrograms>,
    is_self_contained: bool,
    needs_one_call: bool,
    built: AtomicU64,
    actions: ActionPlans,
    /// The statement triggers of all commands, each once.
    triggers: Vec<BoundTrigger>,
}

struct Instance {
    frame: Frame,
    root: Root,
    /// The `WITH` queries that write, in the order in which they run.
    writes: Vec<(CteId, Writer)>,
    /// How many of them run before the root.
    early: usize,
    calls: Calls,
}

/// A `WITH` query that writes, and the `WITH` queries that it reads.
type Part = ((CteId, Writer), Vec<CteId>);

/// Takes the wanted parts and all that they read, each after those that it reads.
fn take_parts(parts: &mut Vec<Part>, mut wanted: Vec<CteId>) -> Vec<(CteId, Writer)> {
    for ((id, _), read) in parts.iter().rev() {
        if wanted.contains(id) {
            wanted.extend_from_slice(read);
        }
    }
    parts.extract_if(.., |((id, _), _)| wanted.contains(id)).map(|(write, _)| write).collect()
}

enum Root {
    Query(Boxed, Vec<Slot>),
    Change(Box<Writer>),
}

/// What an execution gives.
pub enum Execution {
    /// The rows of a query.
    Rows(Rows),
    /// The result of a command that writes.
    Command {
        /// The command.
        command: Command,
        /// The rows that it has written.
        count: u64,
        /// The rows of `RETURNING`.
        returning: Option<Rows>,
    },
}

impl Execution {
    fn of(writer: &Writer, (count, rows): (u64, Spool)) -> Self {
        let returning = writer.returns().then(|| Rows::of(Source::Buffered(rows, 0)));
        Self::Command { command: writer.command, count, returning }
    }
}

/// The rows of a result. They are computed as they are asked for, unless they are in a buffer.
pub struct Rows {
    source: Source,
    /// The settings that routines have read for the current row, or after the last one.
    noted: ReadSettings,
    /// The same so far for the next row.
    noting: ReadSettings,
    /// The settings on which a buffer depends, if it stands for a running query.
    early: Option<Box<Early>>,
}

enum Source {
    Running(Loan, Arc<dyn Session>),
    /// Rows, and how many of them have been returned.
    Buffered(Spool, usize),
    /// The result of a query by key, and whether its first row has been returned.
    ByKey(KeyResult, bool),
}

/// An instance in use. Dropping the loan gives the instance back, unless it has failed.
struct Loan {
    owner: Arc<Executable>,
    instance: Option<Box<Instance>>,
}

impl Drop for Loan {
    fn drop(&mut self) {
        let Some(mut instance) = self.instance.take().filter(|instance| !instance.frame.is_spent)
        else {
            return;
        };
        let Instance { frame, root, writes, .. } = &mut *instance;
        match root {
            Root::Query(rows, _) => rows.reset(Reset::Release),
            Root::Change(writer) => writer.release(),
        }
        writes.iter_mut().for_each(|(_, writer)| writer.release());
        frame.release();
        let mut pool = self.owner.pool.lock();
        if pool.len() < POOL_MAX {
            pool.push(instance);
        }
    }
}

/// The settings and limits of a session under which expressions are computed.
#[derive(Debug, Clone, Copy)]
pub struct Supervision<'a> {
    /// The timeout and cancel requests.
    pub interrupt: Option<&'a Arc<dyn Interrupt>>,
    /// How values are read and written as text.
    pub style: FormatSettings,
    /// The start of the transaction, in microseconds since 1970.
    pub now_us: i64,
}

impl<'a> Supervision<'a> {
    /// The supervision of a session's statements.
    pub fn of(session: &'a dyn Session) -> Self {
        let now_us = session.value(SessionValue::TxnTime).int().unwrap_or_default();
        Self { interrupt: session.interrupt(), style: session.style(), now_us }
    }

    /// Runs a step of an execution. A panic becomes an error.
    pub(crate) fn run<T>(self, step: impl FnOnce() -> Poll<SqlResult<T>>) -> Poll<SqlResult<T>> {
        let step = || guarded(|| style::with(self.style, || style::at(self.now_us, step)));
        watchdog::watched(self.interrupt, step).flatten()?
    }
}

/// Runs a step of an execution under the supervision of a session.
pub(crate) fn within<T>(
    session: &dyn Session,
    step: impl FnOnce() -> Poll<SqlResult<T>>,
) -> Poll<SqlResult<T>> {
    Supervision::of(session).run(step)
}

/// Runs a step, and adds the settings that its routines have read to `all`.
fn noting_in<T>(all: &mut ReadSettings, step: impl FnOnce() -> T) -> T {
    let (done, reads) = ReadSettings::noted_by(step);
    *all = all.with(reads);
    reads.note();
    done
}

/// Runs a future as `within` runs a step.
pub async fn supervised<T>(
    session: &dyn Session,
    work: impl Future<Output = SqlResult<T>>,
) -> SqlResult<T> {
    let mut work = pin!(work);
    poll_fn(|cx| within(session, || work.as_mut().poll(cx))).await
}

impl std::fmt::Debug for Executable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.planned.fmt(f)
    }
}

impl Executable {
    /// Builds the first instance, so that what cannot be executed is refused now.
    pub fn new(mut planned: Planned) -> SqlResult<Arc<Self>> {
        let actions = ActionPlans::new(planned.engine.clone());
        let mut triggers: Vec<BoundTrigger> = Vec::new();
        for bound in planned.writing().flat_map(|modify| &modify.triggers) {
            match triggers.iter_mut().find(|known| known.trigger.is(&bound.trigger)) {
                Some(known) => known.events.extend(&bound.events),
                None => triggers.push(bound.clone()),
            }
        }
        let is_self_contained = planned.is_self_contained();
        let planned = Arc::new(planned);
        let built = AtomicU64::new(0);
        let key_programs = KeyPrograms::of(&planned);
        let reads_one_key =
            key_programs.as_ref().is_some_and(|programs| programs.reach == Reach::Key);
        let pool = Mutex::default();
        let needs_one_call = reads_one_key || is_self_contained && planned.writes_in_one_call();
        let executable = Self {
            planned,
            pool,
            key_programs,
            is_self_contained,
            needs_one_call,
            built,
            actions,
            triggers,
        };
        executable.pool.lock().push(executable.build(false)?);
        Ok(Arc::new(executable))
    }

    /// The plan.
    pub fn planned(&self) -> &Planned {
        &self.planned
    }

    /// Whether the statement has no join or subquery, calls no function of the session, and runs no
    /// other statements.
    pub fn is_self_contained(&self) -> bool {
        self.is_self_contained
    }

    /// Whether such a statement needs one call to the leader of its rows, and queues no checks.
    pub fn needs_one_call(&self) -> bool {
        self.needs_one_call
    }

    /// How many instances have been built.
    pub fn built(&self) -> u64 {
        self.built.load(Ordering::Relaxed)
    }

    /// Runs a step as [`within`] does, in the style that the statement's earlier steps have set.
    fn step<T>(
        &self,
        session: &dyn Session,
        step: impl FnOnce() -> Poll<SqlResult<T>>,
    ) -> Poll<SqlResult<T>> {
        within(session, || {
            if self.planned.calls.may_configure() {
                style::switch(session.newest_style());
            }
            step()
        })
    }

    fn build(&self, counts: bool) -> SqlResult<Box<Instance>> {
        let planned = &self.planned;
        let mut frame = Frame::new(planned.columns.len(), planned.params);
        let mut builder = Builder::new(&mut frame, planned, counts);
        let shared = planned.ctes.iter().map(|selection| {
            selection
                .as_ref()
                .map_or(Ok(Shared::default()), |query| Shared::new(&mut builder, query))
        });
        let shared = shared.collect::<SqlResult<_>>()?;
        let mut parts: Vec<Part> = Vec::new();
        for (id, change) in &planned.writes {
            let known = builder.read_ctes.len();
            let mut writer = Writer::new(&mut builder, change)?;
            writer.is_read_back = true;
            parts.push(((*id, writer), builder.read_ctes.split_off(known)));
        }
        let root = match &planned.main {
            Main::Change(change) => Root::Change(Box::new(Writer::new(&mut builder, change)?)),
            Main::Query(query) => {
                let rows = builder.operator(&query.plan)?;
                builder
                    .computed(rows, &query.outputs)
                    .map(|(rows, outputs)| Root::Query(rows, outputs))?
            }
        };
        let mut writes = take_parts(&mut parts, builder.read_ctes);
        let early = writes.len();
        // As in PostgreSQL, the parts that the root does not read follow it, the last one first.
        while let Some(last) = parts.last().map(|((id, _), _)| *id) {
            writes.extend(take_parts(&mut parts, vec![last]));
        }
        (frame.shared, frame.is_spent) = (shared, counts);
        self.built.fetch_add(1, Ordering::Relaxed);
        Ok(Box::new(Instance { frame, root, writes, early, calls: planned.calls }))
    }

    fn lend(
        self: &Arc<Self>,
        mut run: Run,
        params: impl IntoIterator<Item = Datum<'static>>,
        counts: bool,
    ) -> SqlResult<Loan> {
        if self.planned.calls.may_write {
            // The statement must not see what its routines write, nor what it writes for them.
            run.txn = run.txn.view();
        }
        self.planned.calls.reads.note();
        let pooled = if counts { None } else { self.pool.lock().pop() };
        let mut instance = pooled.map_or_else(|| self.build(counts), Ok)?;
        instance.frame.start(run, params);
        Ok(Loan { owner: Arc::clone(self), instance: Some(instance) })
    }

    /// Executes the statement. With `counts`, its operators count their rows for `EXPLAIN ANALYZE`.
    pub async fn execute(
        self: &Arc<Self>,
        run: Run,
        params: impl IntoIterator<Item = Datum<'static>>,
        counts: bool,
    ) -> SqlResult<Execution> {
        let session = Arc::clone(&run.session);
        let mut loan = self.lend(run, params, counts)?;
        if self.planned.writing().next().is_none() && !self.planned.calls.may_write {
            return Ok(Execution::Rows(Rows::of(Source::Running(loan, session))));
        }
        let mut instance = loan.instance.take().expect("it has just been lent");
        if let Instance { frame, root: Root::Change(writer), .. } = &mut *instance
            && writer.patches_one_row()
        {
            let written = {
                let mut work = pin!(writer.patch_one_row(frame));
                poll_fn(|cx| self.step(&*session, || work.as_mut().poll(cx))).await?
            };
            let execution = Execution::of(writer, written);
            loan.instance = Some(instance);
            return Ok(execution);
        }
        let work = async {
            let run = instance.frame.run()?.clone();
            let triggers = self.statement_triggers();
            if !triggers.is_empty() {
                Box::pin(self.begin_statement(&run)).await?;
            }
            let (execution, mut events) = instance.write().await?;
            events.end_statement(triggers, &run).await?;
            let run =
                if self.planned.calls.may_write { Run { txn: run.txn.live(), ..run } } else { run };
            self.actions.run(events, &run).await.map(|()| execution)
        };
        // `supervised` would hold the future twice.
        let mut work = Box::pin(work);
        let execution = poll_fn(move |cx| self.step(&*session, || work.as_mut().poll(cx))).await?;
        loan.instance = Some(instance);
        Ok(execution)
    }

    pub(crate) fn statement_triggers(&self) -> &[BoundTrigger] {
        &self.triggers
    }

    /// Fires the `BEFORE` triggers of the statement. The caller of [`Self::insert`] does this
    /// before its first rows.
    pub async fn begin_statement(&self, run: &Run) -> SqlResult<()> {
        for firing in
            crate::write::triggers::of_statement(&self.triggers, Timing::Before, run).await?
        {
            firing.run(run).await?;
        }
        Ok(())
    }

    /// Runs the events of all rows that [`Self::insert`] has written, and the `AFTER` triggers of
    /// the statement.
    pub async fn end_statement(&self, mut events: Events, run: &Run) -> SqlResult<()> {
        events.end_statement(&self.triggers, run).await?;
        self.actions.run(events, run).await
    }

    /// Executes an `INSERT` of rows that the caller supplies. Returns how many it has written, and
    /// the events that the caller has to check after its last rows.
    pub async fn insert(self: &Arc<Self>, run: Run, rows: RowBuffer) -> SqlResult<(u64, Events)> {
        self.write(run, Vec::new(), rows).await
    }

    /// Executes a command without running its events. Returns them with its number of rows.
    pub(crate) async fn write(
        self: &Arc<Self>,
        run: Run,
        params: Vec<Datum<'static>>,
        input: RowBuffer,
    ) -> SqlResult<(u64, Events)> {
        let session = Arc::clone(&run.session);
        let mut loan = self.lend(run, params, false)?;
        let mut instance = loan.instance.take().expect("it has just been lent");
        instance.frame.input = input;
        let (execution, events) = {
            let mut work = pin!(instance.write());
            poll_fn(|cx| self.step(&*session, || work.as_mut().poll(cx))).await?
        };
        loan.instance = Some(instance);
        Ok((if let Execution::Command { count, .. } = execution { count } else { 0 }, events))
    }

    /// Starts a query that writes nothing.
    pub(crate) fn query(
        self: &Arc<Self>,
        run: Run,
        params: Vec<Datum<'static>>,
    ) -> SqlResult<Rows> {
        let session = Arc::clone(&run.session);
        Ok(Rows::of(Source::Running(self.lend(run, params, false)?, session)))
    }
}

impl Instance {
    /// Runs all parts of a statement that writes. Each part sees the tables as they were before the
    /// statement: it reads through a view if routines write, and else writes after the last row.
    async fn write(&mut self) -> SqlResult<(Execution, Events)> {
        let Self { frame, root, writes, early, calls } = self;
        // Routines run between the rows, and must see those that are written already.
        let mut pending = Pending::new(calls.may_write);
        let is_query = writes.is_empty();
        let (before, after) = writes.split_at_mut(*early);
        for (id, writer) in before {
            frame.shared[id.0].rows = writer.run(frame, &mut pending).await?.1.rows;
        }
        let execution = match root {
            Root::Change(writer) => {
                let written = writer.run(frame, &mut pending).await?;
                Execution::of(writer, written)
            }
            Root::Query(source, outputs) => {
                let mut rows = RowBuffer::default();
                let mut tally = Tally::default();
                let mut noted = ReadSettings::default();
                while poll_fn(|cx| noting_in(&mut noted, || source.next(frame, cx))).await? {
                    rows.save(frame, outputs)?;
                    tally.add_row(std::mem::take(&mut noted));
                }
                let mut rows = Rows::from(rows);
                // PostgreSQL too runs a statement that writes to its end.
                if is_query {
                    rows.early = tally.finish(noted, *calls, &*frame.run()?.session);
                }
                Execution::Rows(rows)
            }
        };
        for (id, writer) in after {
            frame.shared[id.0].rows = writer.run(frame, &mut pending).await?.1.rows;
        }
        // A client must not see the rows of a statement whose commit then finds a duplicate.
        let shows_rows = !matches!(execution, Execution::Command { returning: None, .. });
        let run = frame.run()?.clone();
        Ok((execution, pending.apply(&run, shows_rows || !writes.is_empty()).await?))
    }
}

impl From<RowBuffer> for Rows {
    fn from(rows: RowBuffer) -> Self {
        Self::of(Source::Buffered(rows.into(), 0))
    }
}

impl From<KeyResult> for Rows {
    fn from(result: KeyResult) -> Self {
        result.count();
        Self::of(Source::ByKey(result, false))
    }
}

impl Rows {
    fn of(source: Source) -> Self {
        let none = ReadSettings::default();
        Self { source, noted: none, noting: none, early: None }
    }

    /// Computes and takes rows until they have about so many bytes. They remember the settings on
    /// which they depend.
    pub async fn take_ahead(&mut self, bytes_max: usize) -> SqlResult<Self> {
        if self.early.is_some() {
            return Ok(std::mem::replace(self, RowBuffer::default().into()));
        }
        let query = match &self.source {
            Source::Running(loan, session) => Some((loan.owner.planned.calls, Arc::clone(session))),
            Source::Buffered(..) | Source::ByKey(..) => None,
        };
        let mut buffer = RowBuffer::default();
        let mut tally = Tally::default();
        while buffer.bytes() < bytes_max && self.next().await? {
            buffer.keep(self.values())?;
            tally.add_row(self.noted);
        }
        let mut taken = Self::from(buffer);
        if let Some((calls, session)) = query {
            taken.early = tally.finish(self.noted, calls, &*session);
        }
        Ok(taken)
    }

    /// The size of the parameters that the query keeps while it runs.
    pub fn parameter_bytes(&self) -> usize {
        let Source::Running(Loan { instance: Some(instance), .. }, _) = &self.source else {
            return 0;
        };
        instance.frame.params.iter().map(|slot| instance.frame[*slot].length()).sum()
    }

    /// Checks that the remaining rows are those that a session with this style would get.
    ///
    /// # Errors
    /// `0A000` if the query depends on a setting that had another value at its start.
    pub fn check_style(&self, style: &FormatSettings) -> SqlResult<()> {
        self.basis_of(|calls| calls.reads, Early::of_rest).map_or(Ok(()), |of| of.check(style))
    }

    /// The same for the case that no row remains.
    ///
    /// # Errors
    /// `0A000` if the query's conditions depend on such a setting.
    pub fn check_end(&self, style: &FormatSettings) -> SqlResult<()> {
        let basis = self.basis_of(|calls| calls.conditions_read, Early::of_end);
        basis.map_or(Ok(()), |basis| basis.check(style))
    }

    /// The settings on which the current row depends, if there are any.
    pub fn basis(&self) -> Option<Basis> {
        self.basis_of(|calls| calls.reads.with(self.noted), Early::of_current)
    }

    fn basis_of(
        &self,
        running: impl FnOnce(Calls) -> ReadSettings,
        buffered: fn(&Early) -> Basis,
    ) -> Option<Basis> {
        let Source::Running(loan, session) = &self.source else {
            return self.early.as_deref().map(buffered);
        };
        let calls = loan.owner.planned.calls;
        Basis::of(running(calls), calls, &**session)
    }

    /// What the calls may do in the rows that are not computed yet, and the settings on which the
    /// remaining rows depend.
    pub fn calls(&self) -> Calls {
        match (&self.source, &self.early) {
            (Source::Running(loan, _), _) => loan.owner.planned.calls,
            (_, Some(early)) => Calls { reads: early.of_rest().reads(), ..Calls::default() },
            (_, None) => Calls::default(),
        }
    }

    /// Gives this style to the routines that the remaining rows call, unless [`Self::check_style`]
    /// refuses it.
    pub fn follow_style(&mut self, style: &FormatSettings) {
        if self.calls().has_routines
            && self.check_style(style).is_ok()
            && let Source::Running(Loan { instance: Some(instance), .. }, session) =
                &mut self.source
            && session.newest_style() != *style
            && let Some(run) = &mut instance.frame.run
        {
            *session = session.in_style(*style);
            run.session = Arc::clone(session);
        }
    }

    /// Moves to the next row.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Next {
        let next = match &mut self.source {
            Source::Buffered(spool, at) => {
                self.early.take_if(|early| early.advance());
                if *at >= spool.rows.len() {
                    *at = 0;
                    spool.refill()?;
                }
                *at += 1;
                return Poll::Ready(Ok(*at <= spool.rows.len()));
            }
            Source::ByKey(result, is_returned) => match std::mem::replace(is_returned, true) {
                true => result.advance(),
                false => Poll::Ready(Ok(result.has_row())),
            },
            Source::Running(loan, session) => match loan.instance.as_deref_mut() {
                Some(Instance { frame, root: Root::Query(rows, _), .. }) => {
                    let step = || loan.owner.step(&**session, || rows.next(frame, cx));
                    let next = noting_in(&mut self.noting, step);
                    // A failure may have left it in any state.
                    frame.is_spent |= matches!(next, Poll::Ready(Err(_)));
                    next
                }
                _ => Poll::Ready(Ok(false)),
            },
        };
        if next.is_ready() {
            self.noted = std::mem::take(&mut self.noting);
        }
        if matches!(next, Poll::Ready(Ok(false) | Err(_))) {
            self.source = Source::Buffered(Spool::default(), 0);
        }
        next
    }

    /// Moves to the next row, and returns whether there is one.
    pub async fn next(&mut self) -> SqlResult<bool> {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    /// The values of the current row.
    pub fn values(&self) -> impl Iterator<Item = &Datum<'static>> {
        let (buffered, computed) = match &self.source {
            Source::Buffered(Spool { rows, .. }, at) => {
                (at.checked_sub(1).filter(|at| *at < rows.len()).map(|at| rows.row(at)), None)
            }
            Source::ByKey(result, _) => (None, result.slots()),
            Source::Running(loan, _) => match loan.instance.as_deref() {
                Some(Instance { frame, root: Root::Query(_, outputs), .. }) => {
                    (None, Some((frame, &outputs[..])))
                }
                _ => (None, None),
            },
        };
        let computed = computed.map(|(frame, slots)| slots.iter().map(move |slot| &frame[*slot]));
        buffered.into_iter().flatten().chain(computed.into_iter().flatten())
    }
}
