//! Schema changes as a session issues them, and the clean-up of its temporary tables.

use std::sync::Arc;
use std::time::Duration;

use quorate_kvclient::runtime;
use quorate_planner::catalog::ObjectId;
use quorate_planner::catalog::expressions::quoted;
use quorate_planner::catalog::indexes::Method;
use quorate_planner::catalog::names::{Names, is_temporary};
use quorate_planner::catalog::roles::{FIRST, On};
use quorate_planner::catalog::triggers::Timing;
use quorate_planner::ddl::databases::DatabaseOp;
use quorate_planner::ddl::grants::{AccessOp, Objects};
use quorate_planner::ddl::indexes::NewIndex;
use quorate_planner::ddl::indexes::{IndexOp, reindex};
use quorate_planner::ddl::locks::only_validates;
use quorate_planner::ddl::partitions::attach::missing_indexes;
use quorate_planner::ddl::rights::{check_creates, check_owner};
use quorate_planner::ddl::schemas::SchemaOp;
use quorate_planner::ddl::tables::TableOp;
use quorate_planner::ddl::tables::options::OnCommit;
use quorate_planner::ddl::views::ViewOp;
use quorate_planner::ddl::{BoundDdl, DdlOp};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::KvTxn as _;
use quorate_planner::names::QualifiedName;
use quorate_planner::parse::copy::Copy;
use quorate_planner::parse::{Reindex, StatementKind, parse};
use quorate_planner::plan::BoundTrigger;
use quorate_planner::rows::write::triggers::of_statement;
use quorate_planner::rows::{Demands, Run, supervised};
use quorate_planner::session::context::Restriction;
use quorate_planner::session::link::{Overrides, nested};
use quorate_planner::session::nested::NoticeSink as _;
use quorate_planner::watchdog::Interrupt as _;
use quorate_proto::{Feature, pb};
use quorate_replication::slots::Claim;
use quorate_services::jobs;
use quorate_services::schema::abandoned::drop_schema;
use quorate_services::schema::in_block::Block;
use quorate_services::schema::password;

use crate::executor::Executor;
use crate::executor::copy::BulkInsert;
use crate::executor::outcome::{Outcome, tag};
use crate::executor::rows::Params;
use crate::executor::settings::defs::ROLE;
use crate::executor::statement::prepared::PreparedStatement;
use crate::executor::transaction::{Open, State};

/// How long a rename of a database waits for its sessions to end, as in PostgreSQL.
const LEAVING_TIME: Duration = Duration::from_secs(5);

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
            if !self.lock_for(op, &settled.objects, &prepared.statement.text).await? {
                let triggers = self.event_triggers(op);
                let text = &prepared.statement.text;
                return match triggers.is_empty() {
                    true => self.ddl(op).await,
                    false => Box::pin(self.ddl_with_events((op, text), &triggers)).await,
                };
            }
        }
    }

    /// Runs a schema change that has its locks, and releases them unless a transaction is open.
    pub(super) async fn ddl(&mut self, op: &DdlOp) -> Result<Outcome, SqlError> {
        let done = Box::pin(self.run_parts(op)).await;
        if self.txn.is_idle() {
            self.txn.locks.back_to(0);
        }
        done
    }

    async fn run_parts(&mut self, op: &DdlOp) -> Result<Outcome, SqlError> {
        let for_older_nodes;
        let op = match op {
            DdlOp::Index(IndexOp::Create(new))
                if new.inverted.is_some_and(Method::is_for_vectors)
                    && !self.gateway.cluster.has(Feature::VectorIndexes).await? =>
            {
                let recorded = NewIndex { inverted: None, ..new.clone() };
                for_older_nodes = Box::new(DdlOp::Index(IndexOp::Create(recorded)));
                &*for_older_nodes
            }
            DdlOp::Index(IndexOp::Create(new))
                if new.inverted.is_some()
                    && !self.gateway.cluster.has(Feature::SearchTrees).await? =>
            {
                let mut new = new.clone();
                new.is_for_older_nodes = true;
                for_older_nodes = Box::new(DdlOp::Index(IndexOp::Create(new)));
                &*for_older_nodes
            }
            other => other,
        };
        let is_new_format =
            matches!(op, DdlOp::Access(AccessOp::Grant { on: Objects::Later { .. }, .. }))
                && self.gateway.cluster.has(Feature::DatabaseDefaults).await?;
        let notice = password::notice(op);
        let bound = self.privileges().issued(&self.settings, op, is_new_format)?;
        self.txn.check_database()?;
        let op = &bound.op;
        notice.iter().for_each(|notice| self.notices.note(notice));
        if let DdlOp::Database(database) = op {
            self.restrictions().outside_a_block(op.tag())?;
            self.refuse_own(database)?;
            if let DatabaseOp::Rename { name, to } = database {
                bound.check(&self.txn.catalog())?;
                Box::pin(self.refuse_scheduled(name)).await?;
                Box::pin(self.wait_until_unused(name, to)).await?;
            }
            if let DatabaseOp::Drop { name, .. } = database {
                Box::pin(self.refuse_subscribed(name)).await?;
            }
        }
        if op.temporary().is_some() {
            self.restriction.check_lasting("create temporary table")?;
        }
        Box::pin(self.settle_large_objects(op)).await?;
        let is_new = op.temporary().is_some_and(|(name, _)| !self.txn.catalog().is_taken(name));
        let before = self.txn.catalog();
        let done = match op.fills() {
            Some(relation) => Box::pin(self.create_from_query(&bound, relation)).await?,
            None => {
                let ops = op.parts(&self.txn.catalog())?;
                if needs_transaction(op, &ops) && self.txn.is_idle() {
                    self.begin_implicit();
                }
                for part in &ops {
                    let part = self.privileges().issued(&self.settings, part, is_new_format)?;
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
                tag(op.tag())
            }
        };
        if let DdlOp::Schema(SchemaOp::Create { name, elements, .. }) = op
            && !elements.is_empty()
        {
            let owner = op.maker(&self.txn.catalog(), self.privileges().role)?;
            self.create_elements(name, owner, elements).await?;
        }
        if is_new {
            self.temporary.made(op, &self.txn.catalog());
        }
        self.admin().warn_of_constraints(&before).await;
        Ok(done)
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
                    self.command_for_routine(statement, &overrides).await?;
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

    /// Gives tables that have become partitions the indexes of their parents that are not unique.
    /// This follows the commit, so that a table of any size can be attached and stays writable.
    pub(super) async fn index_partitions(&mut self, attached: &[ObjectId]) -> Result<(), SqlError> {
        for id in attached {
            let catalog = self.gateway.catalog().refresh().await?.of(&self.client.home);
            for (table, op) in missing_indexes(&catalog, *id) {
                let role = catalog.access().owner(On::Object(table));
                let bound = BoundDdl::new(op, &catalog, role);
                let home = Some(&self.client.home);
                let locker = self.locker("ATTACH PARTITION");
                if let Err(error) = self
                    .gateway
                    .schema
                    .change_for(bound, home, self.settings.style(), &locker)
                    .await
                {
                    let message = format!("a new partition lacks an index: {}", error.message);
                    self.notices.warn(error.sqlstate, message);
                }
            }
        }
        Ok(())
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

    /// `REINDEX`. As in PostgreSQL, tables of other owners are skipped unless they are named.
    pub(crate) async fn reindex(&mut self, asked: &Reindex) -> Result<Outcome, SqlError> {
        let catalog = self.txn.catalog();
        let role = self.privileges().role;
        let is_named = matches!(asked, Reindex::Index(_) | Reindex::Table(_));
        if let Reindex::Table(name) = asked {
            check_owner(&catalog, role, name)?;
        }
        for (table, op) in reindex::builds(asked, &catalog)? {
            if is_named
                || catalog
                    .access()
                    .has_rights_of(role, catalog.access().owner(On::Object(table.id)))
            {
                let settle =
                    || self.gateway.planner().settle_ddl(&op, &catalog, &self.planner_settings);
                let op = self.client.watched(settle)?;
                while self.lock_for(&op, &[], "REINDEX").await? {}
                self.ddl(&op).await?;
                if let Some(op) = reindex::clean_up(&self.txn.catalog(), table.id) {
                    while self.lock_for(&op, &[], "REINDEX").await? {}
                    self.ddl(&op).await?;
                }
            }
        }
        Ok(tag("REINDEX"))
    }

    /// Runs a command that only sends a notice.
    pub(super) fn noted(&self, done: &str, why: &SqlError) -> Outcome {
        self.notices.note(why);
        tag(done)
    }

    /// `CREATE STATISTICS`, which only checks the right to create the object.
    pub(super) fn create_statistics(&self, name: &QualifiedName) -> Result<Outcome, SqlError> {
        check_creates(&self.txn.catalog(), self.privileges().role, name)?;
        let message = "statistics over several columns are not kept, skipping";
        let notice = SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message);
        Ok(self.noted("CREATE STATISTICS", &notice))
    }

    /// Refuses to rename a database whose tables a schedule names. The schedule would fail, or back
    /// up the tables of the next database of that name.
    async fn refuse_scheduled(&self, database: &str) -> Result<(), SqlError> {
        let is_inside = |table: &QualifiedName| table.database() == Some(database);
        let schedules = self.gateway.schedules.list().await?;
        let Some(schedule) = schedules.iter().find(|known| known.tables.iter().any(is_inside))
        else {
            return Ok(());
        };
        let message = format!("a schedule backs up tables of database \"{database}\"");
        let hint = format!("Drop schedule \"{}\", and create it again afterwards.", schedule.name);
        Err(SqlError::new(SqlState::OBJECT_IN_USE, message).with_hint(hint))
    }

    /// Refuses to drop a database with a subscription, whose slot would stay on the publisher.
    async fn refuse_subscribed(&self, database: &str) -> Result<(), SqlError> {
        let Ok(On::Database(id)) = self.txn.catalog().database_named(database) else {
            return Ok(());
        };
        if self.gateway.subscriptions.survey().await?.iter().all(|(found, _)| found.database != id)
        {
            return Ok(());
        }
        let message =
            format!("database \"{database}\" is being used by logical replication subscription");
        Err(SqlError::new(SqlState::OBJECT_IN_USE, message))
    }

    /// Waits for the sessions of the old name to end, and for those of a dropped database of the
    /// new name. One that this misses ends at its next statement.
    async fn wait_until_unused(&self, name: &str, to: &str) -> Result<(), SqlError> {
        let is_free = self.txn.catalog().database_named(to).is_err();
        let deadline = self.gateway.kv().clock().monotonic() + LEAVING_TIME;
        loop {
            let nodes = self.gateway.sessions.ask_all(pb::SessionsRequest::default()).await;
            let mut used =
                nodes.iter().flat_map(|node| &node.sessions).map(|session| &session.database);
            let Some(used) = used.find(|used| *used == name || is_free && *used == to) else {
                return Ok(());
            };
            if self.gateway.kv().clock().monotonic() > deadline {
                let message = format!("database \"{used}\" is being accessed by other users");
                return Err(SqlError::new(SqlState::OBJECT_IN_USE, message));
            }
            runtime::pause(LEAVING_TIME / 50).await;
            self.client.interrupts.check(true)?;
        }
    }

    /// Refuses to drop or rename the session's database and the first one, and to reuse the name of
    /// the first one.
    fn refuse_own(&self, op: &DatabaseOp) -> Result<(), SqlError> {
        let first = |name: &str| name == self.gateway.database() || name == "postgres";
        let error = |state, message: String| Err(SqlError::new(state, message));
        match op {
            DatabaseOp::Create { name, .. } | DatabaseOp::Rename { to: name, .. }
                if first(name) =>
            {
                let message = format!("database \"{name}\" already exists");
                error(SqlState::DUPLICATE_DATABASE, message)
            }
            DatabaseOp::Rename { name, .. } if *name == self.client.database => error(
                SqlState::FEATURE_NOT_SUPPORTED,
                String::from("current database cannot be renamed"),
            ),
            DatabaseOp::Rename { name, .. } if first(name) => {
                Err(SqlError::unsupported("renaming the first database"))
            }
            DatabaseOp::Drop { name, .. } if *name == self.client.database => {
                let message = String::from("cannot drop the currently open database");
                error(SqlState::OBJECT_IN_USE, message)
            }
            DatabaseOp::Drop { name, .. } if first(name) => {
                let message = format!("the first database, {name}, cannot be dropped");
                error(SqlState::OBJECT_IN_USE, message)
            }
            _ => Ok(()),
        }
    }

    /// Creates or refreshes a table or materialized view from its query, in one transaction.
    async fn create_from_query(
        &mut self,
        bound: &BoundDdl,
        relation: &QualifiedName,
    ) -> Result<Outcome, SqlError> {
        let op = &bound.op;
        if self.txn.is_idle() {
            self.begin_implicit();
        }
        if !self.change_schema(bound.clone()).await? {
            return Ok(tag(op.tag()));
        }
        let catalog = self.txn.catalog();
        let Some(view) = catalog.table(relation).filter(|table| table.materialized.is_some())
        else {
            return self.fill(op, relation).await;
        };
        // The query is the owner's code. It gets no other role's rights, and leaves nothing behind.
        let settings = self.settings.saved();
        let cursors = self.cursors.shown();
        let owner = catalog.access().owner(On::Object(view.id));
        if owner != self.privileges().role {
            self.settings.set(ROLE, Some(catalog.access().name_of(owner)), true, true)?;
        }
        let outer = std::mem::replace(&mut self.restriction, Restriction::OwnersCode);
        let filled = self.fill(op, relation).await;
        self.take_over_settings();
        self.restriction = outer;
        self.settings.back_to(&settings);
        self.cursors.keep_only(&cursors);
        filled
    }

    /// Inserts the rows of its query into a new or emptied relation.
    async fn fill(&mut self, op: &DdlOp, relation: &QualifiedName) -> Result<Outcome, SqlError> {
        let sql = match op {
            DdlOp::View(ViewOp::Create(new)) => Some(new.query.sql.clone()),
            _ => {
                let catalog = self.txn.catalog();
                let table = catalog.table(relation);
                table
                    .and_then(|table| table.materialized.as_ref())
                    .map(|materialized| materialized.sql.clone())
            }
        };
        let query = parse(&sql.unwrap_or_default())?.remove(0);
        let plan = if matches!(op, DdlOp::View(ViewOp::Refresh { .. })) {
            let plan = self.plan_to_refresh(&query).await?;
            self.privileges().check_owner_may(relation, &plan)?;
            plan
        } else {
            self.plan_to_run(&query).await?
        };

        let Outcome::Rows(mut rows) = self.execute(&query, &plan, Params::new(), true).await?
        else {
            return Err(SqlError::syntax("a query is expected"));
        };
        let copy = Copy::into_table(relation);
        let insert = BulkInsert::plan(self, &copy, &query.text, true).await?;
        let mut adding = BulkInsert::begin(self, insert)?;
        while let batch = rows.take(8192, 4 << 20).await?
            && !batch.is_empty()
        {
            let batch =
                adding.plan.converted(batch, plan.columns.as_deref().unwrap_or_default())?;
            adding.add(self, batch).await?;
        }
        let count = adding.finish(self).await?;
        Ok(match op {
            DdlOp::View(ViewOp::Create(_)) => tag(format!("SELECT {count}")),
            _ => tag(op.tag()),
        })
    }

    /// Runs a schema change of the session's temporary objects, which needs no rights.
    async fn change_temporary(&mut self, op: DdlOp) -> Result<bool, SqlError> {
        let bound = BoundDdl::new(op, &self.txn.catalog(), FIRST);
        Box::pin(self.change_schema(bound)).await
    }

    /// Runs a schema change. Returns whether anything changed.
    async fn change_schema(&mut self, bound: BoundDdl) -> Result<bool, SqlError> {
        if self.situation.in_list && self.txn.is_idle() {
            self.begin_implicit();
        }
        self.txn.next_statement(&self.settings, &Arc::from("a change of the schema"));
        if let State::Implicit(open) = &self.txn.state {
            // A transaction with a schema change is costly to retry after a conflict.
            open.txn.lock_before_writing();
        }
        let style = self.settings.style();
        let session = self.txn.locks.session();
        let interrupts = self.client.interrupts.clone();
        let (notices, changed) = match &mut self.txn.state {
            State::Block(open) | State::Implicit(open) => {
                let Open { txn, pin, schema: pending, holds, .. } = &mut **open;
                let releases = &self.releases;
                let block = Block { txn, session, pin, pending, holds, releases };
                let change = Box::pin(self.gateway.schema.change_in_block(block, bound, style));
                jobs::obeying(interrupts, change).await?
            }
            State::Idle | State::Failed(_) => {
                let home = Some(&self.client.home);
                let locker = self.locker(bound.op.tag());
                let _slot = Box::pin(self.slot_for(&bound)).await?;
                let change = Box::pin(self.gateway.schema.change_for(bound, home, style, &locker));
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
        let Some(change) = self.gateway.schema.bucket_change(&bound.op, &catalog).await? else {
            return Ok(None);
        };
        bound.check(&catalog)?;
        change.check(&catalog)?;
        Ok(self.slots.index_changes("new_buckets").await)
    }

    /// `DISCARD TEMP`
    pub(crate) async fn discard_temporary(&mut self) -> Result<Outcome, SqlError> {
        if self.temporary.in_use.is_some() {
            self.temporary.on_commit.clear();
            let before = self.notices.count();
            self.change_temporary(drop_schema(&self.temporary.schema)).await?;
            self.notices.truncate(before);
        }
        Ok(tag("DISCARD TEMP"))
    }

    /// Runs the `ON COMMIT` actions of temporary tables.
    pub(crate) async fn empty_temporary(&mut self) -> Result<(), SqlError> {
        // The list is kept, so the next commit repeats an action that fails here.
        for (name, action) in self.temporary.on_commit.clone() {
            if self.txn.catalog().table(&name).is_none() {
                continue;
            }
            match action {
                OnCommit::Drop => {
                    let names = vec![name];
                    let op = DdlOp::Table(TableOp::Drop { names, if_exists: true, cascade: true });
                    for part in op.parts(&self.txn.catalog())? {
                        self.change_temporary(part).await?;
                    }
                }
                // Such a transaction has written nothing.
                OnCommit::DeleteRows if self.txn.is_historical() => {}
                OnCommit::DeleteRows => {
                    let delete = format!("DELETE FROM {}", name.sql_with_schema());
                    let statement = parse(&delete)?.swap_remove(0);
                    let plan = Box::pin(self.plan_to_run(&statement)).await?;
                    Box::pin(self.execute(&statement, &plan, Params::new(), false)).await?;
                }
            }
        }
        Ok(())
    }
}
