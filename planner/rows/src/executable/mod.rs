//! Executions of a planned statement, on instances that are built once and used many times.
//!
//! # Invariants
//!
//! * An instance is either in the pool or in use by one execution, never both.
//! * An instance in the pool holds nothing of a transaction or a session.

mod by_key;
mod encoder;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

pub use by_key::KeyResult;
pub use encoder::{Encoded, Encoder};
use parking_lot::Mutex;
use quorate_bind::tree::{BoundTrigger, Calls, Command, CteId};
use quorate_catalog::triggers::Timing;
use quorate_functions::session::SessionValue;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::watchdog::Interrupt;
use quorate_types::{FormatSettings, style, watchdog};

use crate::guard::guarded;
use crate::ops::by_key::KeyProgram;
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
    #[expect(clippy::vec_box, reason = "an instance is moved for each execution")]
    key_programs: Option<Mutex<Vec<Box<KeyProgram>>>>,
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
    /// Routines run between the rows, and must see those that are written already.
    is_eager: bool,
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

/// The rows of a result. They are computed as they are asked for, unless they are in a buffer.
pub struct Rows(Source);

enum Source {
    Running(Loan, Arc<dyn Session>),
    /// Rows, and how many of them have been returned.
    Buffered(Spool, usize),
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

impl Supervision<'_> {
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
    let now_us = session.value(SessionValue::TxnTime).int().unwrap_or_default();
    Supervision { interrupt: session.interrupt(), style: session.style(), now_us }.run(step)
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
    pub fn new(planned: Planned) -> SqlResult<Arc<Self>> {
        let actions = ActionPlans::new(planned.engine.clone());
        let mut triggers: Vec<BoundTrigger> = Vec::new();
        for bound in planned.writing().flat_map(|modify| &modify.triggers) {
            match triggers.iter_mut().find(|known| known.trigger.is(&bound.trigger)) {
                Some(known) => known.events.extend(&bound.events),
                None => triggers.push(bound.clone()),
            }
        }
        let planned = Arc::new(planned);
        let built = AtomicU64::new(0);
        let key_programs = KeyProgram::fits(&planned).then(Mutex::default);
        let pool = Mutex::default();
        let executable = Self { planned, pool, key_programs, built, actions, triggers };
        executable.pool.lock().push(executable.build(false)?);
        Ok(Arc::new(executable))
    }

    /// The plan.
    pub fn planned(&self) -> &Planned {
        &self.planned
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
        Ok(Box::new(Instance { frame, root, writes, early, is_eager: planned.calls.may_write }))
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
            return Ok(Execution::Rows(Rows(Source::Running(loan, session))));
        }
        let mut instance = loan.instance.take().expect("it has just been lent");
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
        Ok(Rows(Source::Running(self.lend(run, params, false)?, session)))
    }
}

impl Instance {
    /// Runs all parts of a statement that writes. Each part sees the tables as they were before the
    /// statement: it reads through a view if it `is_eager`, and else writes after the last row.
    async fn write(&mut self) -> SqlResult<(Execution, Events)> {
        let Self { frame, root, writes, early, is_eager } = self;
        let mut pending = Pending::new(*is_eager);
        let (before, after) = writes.split_at_mut(*early);
        for (id, writer) in before {
            frame.shared[id.0].rows = writer.run(frame, &mut pending).await?.1.rows;
        }
        let execution = match root {
            Root::Change(writer) => {
                let (count, rows) = writer.run(frame, &mut pending).await?;
                Execution::Command {
                    command: writer.command,
                    count,
                    returning: writer.returns().then_some(Rows(Source::Buffered(rows, 0))),
                }
            }
            Root::Query(source, outputs) => {
                let mut rows = RowBuffer::default();
                while poll_fn(|cx| source.next(frame, cx)).await? {
                    rows.save(frame, outputs)?;
                }
                Execution::Rows(rows.into())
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
        Self(Source::Buffered(rows.into(), 0))
    }
}

impl Rows {
    /// The size of the parameters that the query keeps while it runs.
    pub fn parameter_bytes(&self) -> usize {
        let Source::Running(Loan { instance: Some(instance), .. }, _) = &self.0 else { return 0 };
        instance.frame.params.iter().map(|slot| instance.frame[*slot].length()).sum()
    }

    /// Checks that the remaining rows are those that a session with this style would get.
    ///
    /// # Errors
    /// `0A000` if the query depends on a setting that had another value at its start.
    pub fn check_style(&self, style: &FormatSettings) -> SqlResult<()> {
        let Source::Running(loan, session) = &self.0 else { return Ok(()) };
        let calls = loan.owner.planned.calls;
        let known = if calls.may_configure() { session.newest_style() } else { session.style() };
        let Some(setting) = calls.reads.changed(&known, style) else { return Ok(()) };
        Err(SqlError::unsupported("changing a setting on which an open cursor depends")
            .with_detail(format!("The cursor was opened with {}.", setting.shown(&known))))
    }

    /// What the calls may do in the rows that are not computed yet.
    pub fn calls(&self) -> Calls {
        match &self.0 {
            Source::Running(loan, _) => loan.owner.planned.calls,
            Source::Buffered(..) => Calls::default(),
        }
    }

    /// Gives this style to the routines that the remaining rows call, unless [`Self::check_style`]
    /// refuses it.
    pub fn follow_style(&mut self, style: &FormatSettings) {
        if self.calls().has_routines
            && self.check_style(style).is_ok()
            && let Source::Running(Loan { instance: Some(instance), .. }, session) = &mut self.0
            && session.newest_style() != *style
            && let Some(run) = &mut instance.frame.run
        {
            *session = session.in_style(*style);
            run.session = Arc::clone(session);
        }
    }

    /// Moves to the next row.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Next {
        let next = match &mut self.0 {
            Source::Buffered(spool, at) => {
                if *at >= spool.rows.len() {
                    *at = 0;
                    spool.refill()?;
                }
                *at += 1;
                return Poll::Ready(Ok(*at <= spool.rows.len()));
            }
            Source::Running(loan, session) => match loan.instance.as_deref_mut() {
                Some(Instance { frame, root: Root::Query(rows, _), .. }) => {
                    let next = loan.owner.step(&**session, || rows.next(frame, cx));
                    // A failure may have left it in any state.
                    frame.is_spent |= matches!(next, Poll::Ready(Err(_)));
                    next
                }
                _ => Poll::Ready(Ok(false)),
            },
        };
        if matches!(next, Poll::Ready(Ok(false) | Err(_))) {
            *self = RowBuffer::default().into();
        }
        next
    }

    /// Moves to the next row, and returns whether there is one.
    pub async fn next(&mut self) -> SqlResult<bool> {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    /// The values of the current row.
    pub fn values(&self) -> impl Iterator<Item = &Datum<'static>> {
        let (buffered, running) = match &self.0 {
            Source::Buffered(Spool { rows, .. }, at) => {
                (at.checked_sub(1).filter(|at| *at < rows.len()).map(|at| rows.row(at)), None)
            }
            Source::Running(loan, _) => match loan.instance.as_deref() {
                Some(Instance { frame, root: Root::Query(_, outputs), .. }) => {
                    (None, Some(outputs.iter().map(|slot| &frame[*slot])))
                }
                _ => (None, None),
            },
        };
        buffered.into_iter().flatten().chain(running.into_iter().flatten())
    }
}
