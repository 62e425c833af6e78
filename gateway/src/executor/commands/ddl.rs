//! Runs a schema change as a session issues it: part by part, in a block or by itself.

use std::sync::Arc;

use quorate_planner::catalog::ObjectId;
use quorate_planner::catalog::expressions::quoted;
use quorate_planner::catalog::names::{Names, is_temporary};
use quorate_planner::catalog::triggers::Timing;
use quorate_planner::ddl::locks::only_validates;
use quorate_planner::ddl::rights::check_creates;
use quorate_planner::ddl::schemas::SchemaOp;
use quorate_planner::ddl::tables::TableOp;
use quorate_planner::ddl::tables::buckets::BucketChange;
use quorate_planner::ddl::tables::options::OnCommit;
use quorate_planner::ddl::{BoundDdl, DdlOp, Origin};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::KvTxn as _;
use quorate_planner::names::QualifiedName;
use quorate_planner::parse::{StatementKind, parse};
use quorate_planner::plan::BoundTrigger;
use quorate_planner::rows::write::triggers::of_statement;
use quorate_planner::rows::{Demands, Run, supervised};
use quorate_planner::session::link::{Overrides, nested};
use quorate_replication::slots::Claim;
use quorate_services::jobs;
use quorate_services::schema::in_block::Block;
use quorate_services::schema::step_locks::is_online;
use quorate_services::schema::{Author, password};

use super::pending_triggers::PendingTriggers;
use crate::executor::Executor;
use crate::executor::Situation;
use crate::executor::outcome::{Outcome, tag};
use crate::executor::statement::prepared::PreparedStatement;
use crate::executor::transaction::{Open, State};

/// Whether a statement with these parts runs as in a block: its parts must be atomic, or it
/// validates constraints, which needs no separate first part.
pub(super) fn needs_transaction(op: &DdlOp, parts: &[DdlOp]) -> bool {
    parts.len() > 1 || op.has_later_work() || only_validates(op)
}

/// Fails if a transaction has dropped a table whose deferred triggers have not run.
fn refuse_dropped_triggers(open: &Open) -> Result<(), SqlError> {
    let mut tables = open.deferred.tables_with_triggers().into_iter();
    if tables.all(|id| open.catalog().table_by_id(id).is_some()) {
        return Ok(());
    }
    let message = "cannot drop a table that has pending trigger events";
    Err(SqlError::new(SqlState::OBJECT_IN_USE, message))
}

impl Executor {
    /// Runs a client's schema change once it has its locks. It is prepared again if the catalog has
    /// changed until then.
    pub(crate) async fn prepared_ddl(
        &mut self,
        prepared: &Arc<PreparedStatement>,
    ) -> Result<Outcome, SqlError> {
        let mut prepared = prepared.clone();
        loop {
            prepared = self.resolved_now(&prepared).await?;
            let (StatementKind::Ddl(op), Some(settled)) = (prepared.kind(), &prepared.settled)
            else {
                return Err(SqlError::internal("a schema change that is not prepared"));
            };
            self.refuse_foreign_temporary(op)?;
            if self.situation.may_be_followed && !self.commits_by_itself(op) {
                // A failure later in the pipeline must undo the change.
                self.situation.in_list = true;
                if self.txn.is_idle() {
                    self.begin_implicit();
                    self.txn.note_leading_change(true);
                }
            }
            let text = &prepared.statement.text;
            let is_stale = self.lock_for(op, Origin::Written, &settled.objects, text).await?;
            // `'now'` means the start of the transaction, which may only just have begun.
            let times = settled.now_us.zip(self.begun_us());
            if !is_stale && times.is_none_or(|(now_us, begun_us)| now_us == begun_us) {
                let triggers = self.event_triggers(op);
                return match triggers.is_empty() {
                    true => self.ddl(op, Origin::Written).await,
                    false => Box::pin(self.ddl_with_events((op, text), &triggers)).await,
                };
            }
        }
    }

    /// Only a superuser may change or drop the temporary objects of another session.
    fn refuse_foreign_temporary(&self, op: &DdlOp) -> Result<(), SqlError> {
        let privileges = self.privileges();
        let session = self.temporary.session;
        op.existing_names().iter().try_for_each(|name| session.check_name(&privileges, name))
    }

    /// Whether a schema change is a transaction of its own even at the start of a pipeline: it
    /// cannot run in a block, or only so lets writers go on.
    fn commits_by_itself(&self, op: &DdlOp) -> bool {
        matches!(op, DdlOp::Database(_))
            || is_online(op)
            || BucketChange::of(op, &self.txn.catalog()).is_some()
    }

    /// Runs a schema change that has its locks, and releases them unless a transaction is open.
    pub(super) async fn ddl(&mut self, op: &DdlOp, origin: Origin) -> Result<Outcome, SqlError> {
        let done = Box::pin(self.run_parts(op, origin)).await;
        if self.txn.is_idle() {
            self.txn.locks.back_to(0);
        }
        done
    }

    async fn run_parts(&mut self, op: &DdlOp, origin: Origin) -> Result<Outcome, SqlError> {
        let placed = Box::pin(self.with_default_binding(op)).await?;
        let op = placed.as_ref().unwrap_or(op);
        let notice = password::notice(op);
        let bound = self.privileges().issued(&self.settings, op, origin)?;
        self.txn.check_database()?;
        let op = &bound.op;
        notice.iter().for_each(|notice| self.notices.note(notice));
        if let DdlOp::Database(database) = op {
            Box::pin(self.check_database_statement(&bound, database)).await?;
        }
        if op.temporary().is_some() {
            self.check_may_create_temporary()?;
        }
        Box::pin(self.check_other_large_objects(&bound)).await?;
        Box::pin(self.settle_large_objects(op)).await?;
        let is_new = op.temporary().is_some_and(|(name, _)| !self.txn.catalog().is_taken(name));
        if matches!(op.temporary(), Some((_, Some(OnCommit::Drop)))) && self.txn.is_idle() {
            // The statement's own commit drops the table.
            self.begin_implicit();
        }
        let before = self.txn.catalog();
        let script = self.cron_script(op)?;
        let done = match op.fills() {
            Some(relation) => Box::pin(self.create_from_query(&bound, relation)).await?,
            None => {
                let ops = op.parts(&self.txn.catalog())?;
                let pending = PendingTriggers::of(self.txn.open());
                pending.refuse_altered(op, &ops, &before)?;
                if (needs_transaction(op, &ops) || script.is_some()) && self.txn.is_idle() {
                    self.begin_implicit();
                }
                for part in &ops {
                    let origin = bound.origin_of(part);
                    let placed = Box::pin(self.with_default_binding(part)).await?;
                    let part = placed.as_ref().unwrap_or(part);
                    let part = self.privileges().issued(&self.settings, part, origin)?;
                    let (triggers, needs) = self.gateway.planner().truncate_triggers(
                        &part.op,
                        &self.txn.catalog(),
                        &self.planner_settings,
                    )?;
                    self.privileges().check_needs(&needs)?;
                    Box::pin(self.fire(&triggers, Timing::Before)).await?;
                    self.change_schema(part).await?;
                    Box::pin(self.fire(&triggers, Timing::After)).await?;
                }
                if matches!(op, DdlOp::Table(TableOp::Truncate { .. })) {
                    pending.refuse_truncated([&before, &self.txn.catalog()])?;
                }
                tag(op.tag())
            }
        };
        if let DdlOp::Schema(SchemaOp::Create { name, elements, .. }) = op
            && !elements.is_empty()
        {
            let owner = op.maker(&self.txn.catalog(), self.privileges().role)?;
            self.create_elements(name, owner, elements).await?;
        }
        if let Some(script) = script {
            self.run_script(script).await?;
        }
        if let DdlOp::Database(database) = op {
            Box::pin(self.limit_new_database(database)).await?;
        }
        // The statement itself may have dropped the schema.
        if self.temporary.is_stored && self.txn.catalog().schema(&self.temporary.schema).is_none() {
            self.temporary.is_stored = false;
        }
        if is_new {
            self.temporary.made(op, &self.txn.catalog(), self.txn.savepoints_set());
        }
        if let Some(warning) = op.warning_of_pause().filter(|_| self.settings.cached().loads_dump) {
            self.notices.note(&warning);
        }
        self.admin().warn_of_constraints(&before).await;
        Box::pin(self.warn_of_setting(op)).await;
        Ok(done)
    }

    /// An element of `CREATE SCHEMA` gets this far if it is a view over a temporary relation.
    fn check_may_create_temporary(&self) -> Result<(), SqlError> {
        if self.situation.is_element {
            let message = "cannot create temporary relation in non-temporary schema";
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        self.restriction.check_lasting("create temporary table")
    }

    /// Makes a table's first constraints bind, and refuses those that no node meets. A dump says
    /// which of its constraints bind, and must load into any cluster.
    async fn with_default_binding(&mut self, op: &DdlOp) -> Result<Option<DdlOp>, SqlError> {
        let Some(placing) = op.placing(&self.txn.catalog()) else { return Ok(None) };
        if self.settings.cached().checks_bodies {
            self.gateway.cluster.check_attainable(&placing).await?;
            return Ok(Some(placing.op));
        }
        if !placing.is_explicit && !placing.bound.is_empty() {
            let message = "with check_function_bodies off, as in a dump, only constraints with \
                           binding_constraints = true bind";
            self.notices.note(&SqlError::new(SqlState::WARNING, message));
        }
        Ok(None)
    }

    /// Runs the statements in a `CREATE SCHEMA` as the schema's owner, with the schema first in the
    /// search path.
    fn create_elements<'a>(
        &'a mut self,
        schema: &'a str,
        owner: ObjectId,
        elements: &'a [String],
    ) -> futures::future::BoxFuture<'a, Result<(), SqlError>> {
        let path =
            std::iter::once(schema).chain(self.planner_settings.path.iter().map(|entry| &**entry));
        let path: Arc<[String]> =
            path.filter(|entry| !is_temporary(entry)).map(String::from).collect();
        let setting = path.iter().map(|entry| quoted(entry)).collect::<Vec<_>>().join(", ");
        let role = (owner != self.privileges().role).then_some(owner);
        let overrides = Overrides { role, settings: vec![("search_path".into(), setting)] };
        nested(async move {
            let has_begun_block = self.txn.enter_implicit_block();
            let create = async {
                for text in elements {
                    let statement = parse(text)?.swap_remove(0);
                    let catalog = self.txn.catalog();
                    if let StatementKind::Ddl(mut op) = statement.kind.clone() {
                        op.resolve_names(Names::new(&catalog, &path))?;
                        op.check_is_element_of(schema)?;
                    }
                    let situation = Situation { is_element: true, ..Situation::default() };
                    self.nested_command(statement, &overrides, situation).await?;
                }
                Ok(())
            };
            let created = create.await;
            if has_begun_block {
                self.txn.leave_implicit_block();
            }
            created
        })
    }

    /// Fires the triggers of a `TRUNCATE`, in the same transaction as that.
    async fn fire(&mut self, triggers: &[BoundTrigger], timing: Timing) -> Result<(), SqlError> {
        if triggers.is_empty() {
            return Ok(());
        }
        if self.txn.is_idle() {
            self.begin_implicit();
        }
        self.txn.next_statement(&self.settings, &Arc::from("TRUNCATE"));
        // The statement is not retried after a conflict.
        self.txn.running()?.txn.lock_before_writing();
        let fire = async |run: Run| {
            let work = async {
                for firing in of_statement(triggers, timing, &run).await? {
                    firing.run(&run).await?;
                }
                Ok(())
            };
            supervised(&*run.session, work).await
        };
        self.with_routines(&Demands::default(), fire).await
    }

    /// Runs a command that only sends a notice.
    pub(super) fn noted(&self, done: &str, why: &SqlError) -> Outcome {
        self.notices.note(why);
        tag(done)
    }

    /// `CREATE STATISTICS`, which only checks its table and the right to create the object.
    pub(super) fn create_statistics(
        &self,
        table: &QualifiedName,
        name: Option<&QualifiedName>,
    ) -> Result<Outcome, SqlError> {
        let catalog = self.txn.catalog();
        catalog.expect_table(table)?;
        check_creates(&catalog, self.privileges().role, name.unwrap_or(table))?;
        let message = "statistics over several columns are not kept, skipping";
        let notice = SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message);
        Ok(self.noted("CREATE STATISTICS", &notice))
    }

    /// This session as the author of a schema change.
    pub(super) fn author(&self, bound: &BoundDdl) -> Author {
        let session = Some(self.temporary.session.0);
        Author { role: bound.role, style: self.settings.style(), session }
    }

    /// Runs a schema change. Returns whether anything changed.
    pub(super) async fn change_schema(&mut self, bound: BoundDdl) -> Result<bool, SqlError> {
        if self.situation.in_list && self.txn.is_idle() {
            self.begin_implicit();
        }
        self.txn.next_statement(&self.settings, &Arc::from("a change of the schema"));
        if let State::Implicit(open) = &self.txn.state {
            // A transaction with a schema change is costly to retry after a conflict.
            open.txn.lock_before_writing();
        }
        let author = self.author(&bound);
        let session = self.txn.locks.session();
        let interrupts = self.client.interrupts.clone();
        let (notices, changed) = match &mut self.txn.state {
            State::Block(open) | State::Implicit(open) => {
                let Open { txn, pin, schema: pending, holds, .. } = &mut **open;
                let releases = &self.releases;
                let block = Block { txn, session, pin, pending, holds, releases };
                let change = Box::pin(self.gateway.schema.change_in_block(block, bound, author));
                jobs::obeying(interrupts, change).await?
            }
            State::Idle | State::Failed(_) => {
                let home = Some(&self.client.home);
                let locker = self.locker(bound.op.tag());
                let _slot = Box::pin(self.slot_for(&bound)).await?;
                let change = Box::pin(self.gateway.schema.change_for(bound, home, author, &locker));
                (jobs::obeying(interrupts, change).await?, true)
            }
        };
        self.txn.open().map_or(Ok(()), refuse_dropped_triggers)?;
        notices.iter().for_each(|notice| self.notices.note(notice));
        Ok(changed)
    }

    /// A slot for a change of buckets, so that the ranges find their changes without a scan.
    async fn slot_for(&self, bound: &BoundDdl) -> Result<Option<Claim>, SqlError> {
        let catalog = self.txn.catalog();
        let Some(change) = BucketChange::of(&bound.op, &catalog) else {
            return Ok(None);
        };
        bound.check(&catalog)?;
        change.check(&catalog)?;
        Ok(self.slots.index_changes("new_buckets").await)
    }
}
