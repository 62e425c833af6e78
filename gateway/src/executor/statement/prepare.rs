//! Prepares statements, for the extended protocol and for `PREPARE` and `EXECUTE` in SQL. Both
//! share one set of names.

use std::sync::Arc;

use parking_lot::Mutex;
use quorate_planner::catalog::ObjectId;
use quorate_planner::catalog::names::Names;
use quorate_planner::catalog::store::lookups::Dependencies;
use quorate_planner::catalog::{CatalogSnapshot, qualified_user_type, type_named};
use quorate_planner::ddl::DdlOp;
use quorate_planner::ddl::tables::bind::{OpenDefault, open_defaults, with_values};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::functions::cast::{Context, allowed};
use quorate_planner::keyenc::Datum;
use quorate_planner::parse::{Statement, StatementKind, parse};
use quorate_planner::plan::Prepared;
use quorate_planner::rows::Placement;
use quorate_planner::syntax::capitals::with_quotes;
use quorate_planner::syntax::legacy_strings::as_standard;
use quorate_planner::types::PgType;
use quorate_planner::types::datetime::has_relative_word;

use super::prepared::{PreparedStatement, Settled};
use crate::executor::Executor;
use crate::executor::admin::{backups, cluster, schedules, show, subscriptions};
use crate::executor::outcome::Outcome;
use crate::executor::rows::Params;
use crate::executor::transaction::{State, tokens};

/// The number of texts of `BEGIN` and `COMMIT` that a session keeps parsed, and the length of each.
const BOUNDARIES_MAX: usize = 4;
const BOUNDARY_BYTES_MAX: usize = 100;

/// Checks the statements of a text under `standard_conforming_strings = off`.
fn with_legacy_strings(statements: Vec<Statement>) -> Result<Vec<Statement>, SqlError> {
    let has_body = |statement: &Statement| match &statement.kind {
        StatementKind::Ddl(op) => matches!(op.tag(), "CREATE FUNCTION" | "CREATE PROCEDURE"),
        kind => matches!(kind, StatementKind::Do(..)),
    };
    // Other sessions compile a body too, so it is always read with standard strings.
    match statements.iter().any(|statement| has_body(statement) && statement.text.contains('\\')) {
        true => Err(SqlError::unsupported(
            "a backslash in a body under standard_conforming_strings = off",
        )
        .with_hint("Turn the setting on.")),
        false => Ok(statements),
    }
}

impl Executor {
    /// Parses a text into statements.
    pub fn split(&mut self, text: &str) -> Result<Vec<Statement>, SqlError> {
        if let Some((_, known)) = self.boundaries.iter().find(|(known, _)| **known == *text) {
            return Ok(vec![known.clone()]);
        }
        // The node quotes its own texts by the standard, whatever a database's owner has set.
        let is_standard = self.client.is_internal || self.settings.cached().has_standard_strings;
        let statements = match is_standard {
            true => self.client.watched(|| parse(&with_quotes(text)))?,
            false => {
                let parsed = self.client.watched(|| parse(&with_quotes(&as_standard(text))));
                with_legacy_strings(parsed?)?
            }
        };
        if let [only] = &statements[..]
            && matches!(only.kind, StatementKind::Begin(_) | StatementKind::Commit(_))
            && only.notices.is_empty()
            && text.len() <= BOUNDARY_BYTES_MAX
            && self.boundaries.len() < BOUNDARIES_MAX
        {
            self.boundaries.push((text.into(), only.clone()));
        }
        statements.iter().flat_map(|one| &one.notices).for_each(|notice| self.notices.note(notice));
        Ok(statements)
    }

    /// Prepares a statement, and infers the parameter types that the client left open.
    ///
    /// # Errors
    /// Planning errors; `25P02` in a failed block.
    pub async fn prepare(
        &mut self,
        mut statement: Statement,
        param_types: &[Option<PgType>],
    ) -> Result<Arc<PreparedStatement>, SqlError> {
        self.txn.refuse_when_failed(&statement)?;
        if matches!(
            statement.kind,
            StatementKind::Plan | StatementKind::Begin(_) | StatementKind::Do(..)
        ) {
            self.gateway.ready().await?;
        }
        if self.nesting.depth == 0 {
            self.txn.forget_reads();
        }
        self.txn.check_database()?;
        let written = statement.kind.has_names().then(|| statement.clone());
        if let StatementKind::Ddl(op) = &mut statement.kind {
            self.txn.catch_up();
            op.default_to_temporary(self.settings.path());
        }
        self.update_plan_settings(&statement);
        statement.prepared_in = Some(self.planner_settings.style);
        let mut settled = written.map(|written| {
            Box::new(Settled {
                written,
                catalog: Arc::downgrade(&self.txn.catalog()),
                path: self.planner_settings.path.clone(),
                objects: Vec::new(),
                now_us: None,
            })
        });
        self.planner().resolve_names(&mut statement).await?;
        let param_types = param_types.to_vec();
        let mut latest = None;
        let (plan, columns) = match &statement.kind {
            StatementKind::Plan | StatementKind::Do(..) => {
                let (plan, catalog) = self.described(&statement, &param_types).await?;
                latest = Some(self.planner().planned(&plan, &catalog));
                let columns = plan.columns.clone();
                (Some(plan), columns)
            }
            StatementKind::Ddl(op) => {
                let dumped = self.settings.cached().loads_dump.then(|| op.as_dumped()).flatten();
                let dumped = dumped.map(Box::new);
                let op = dumped.as_deref().unwrap_or(op);
                let planner = self.gateway.planner();
                let catalog = self.txn.catalog();
                let clock = self.gateway.kv().clock();
                let now_us = self.begun_us().unwrap_or_else(|| clock.physical().to_micros());
                let bind =
                    || planner.settle_ddl(op, &catalog, &self.planner_settings, Some(now_us));
                let settle = || self.client.watched(bind);
                let (op, dependencies) = Dependencies::record(&catalog, settle);
                if let Some(settled) = &mut settled {
                    settled.objects = dependencies.objects().collect();
                    settled.now_us = has_relative_word(&statement.text).then_some(now_us);
                }
                let op = Box::pin(self.with_new_values(op?)).await?;
                statement.kind = StatementKind::Ddl(op);
                (None, None)
            }
            StatementKind::Show(name) => (None, Some(show::columns(name.as_deref())?)),
            StatementKind::TxnStatus(txn_status) => (None, Some(tokens::columns(txn_status))),
            StatementKind::Fetch(fetch) if !fetch.moves => {
                (None, self.cursors.columns(&fetch.cursor))
            }
            StatementKind::Backup(command) => (None, Some(backups::columns(command))),
            StatementKind::Schedule(command) => (None, schedules::columns(command)),
            StatementKind::Subscription(command) => (None, subscriptions::columns(command)),
            StatementKind::Cluster(command) => (None, cluster::columns(command)),
            _ => (None, None),
        };
        let query = match &statement.kind {
            StatementKind::Declare(declare) => Some(self.declared(declare, &param_types).await?),
            _ => None,
        };
        Ok(Arc::new(PreparedStatement {
            statement,
            param_types,
            plan,
            latest: Arc::new(Mutex::new(latest)),
            columns,
            query,
            args: None,
            declared: Vec::new(),
            settled,
        }))
    }

    /// When the open transaction began.
    pub(crate) fn begun_us(&self) -> Option<i64> {
        self.txn.open().map(|open| open.txn.begun_at().to_micros())
    }

    /// A prepared command with its names as the catalog and the search path resolve them now.
    pub(crate) async fn resolved_now(
        &mut self,
        prepared: &Arc<PreparedStatement>,
    ) -> Result<Arc<PreparedStatement>, SqlError> {
        let is_other_time = |now_us: i64| {
            self.begun_us().map_or(now_us < self.statement_time_us, |begun_us| begun_us != now_us)
        };
        let is_outdated = |settled: &&Settled| {
            settled.catalog.as_ptr() != Arc::as_ptr(&self.txn.catalog())
                || settled.path != self.planner_settings.path
                || settled.now_us.is_some_and(is_other_time)
        };
        match prepared.settled.as_deref().filter(is_outdated) {
            Some(settled) => Box::pin(self.prepare(settled.written.clone(), &[])).await,
            None => Ok(prepared.clone()),
        }
    }

    /// Plans a statement, and locks its relations so that it keeps the result columns whose
    /// description the client receives.
    async fn described(
        &mut self,
        statement: &Statement,
        param_types: &[Option<PgType>],
    ) -> Result<(Arc<Prepared>, Arc<CatalogSnapshot>), SqlError> {
        loop {
            let (plan, catalog) = self.planner().plan_and_catalog(statement, param_types).await?;
            let relations = &plan.demands.relations;
            let locks = &self.txn.locks;
            if self.planner_settings.past {
                return Ok((plan, catalog));
            }
            let mark = locks.mark();
            if !locks.try_lock(relations) {
                let now = self.gateway.kv().clock().physical().to_micros();
                self.client.activity.set_active(&statement.text, now);
                let info = self.txn.statement_info(&self.settings, &statement.text);
                Box::pin(locks.lock(relations, &info)).await?;
                self.txn.catch_up();
            }
            let has_new_locks = self.txn.locks.mark() > mark;
            self.txn.use_catalog_for(relations);
            if !has_new_locks || Arc::ptr_eq(&catalog, &self.txn.catalog()) {
                return Ok((plan, catalog));
            }
        }
    }

    /// Like [`Executor::prepare`], with the parameter types as the protocol gives them.
    ///
    /// # Errors
    /// As for [`Executor::prepare`], and `42704` for an unknown type.
    pub async fn prepare_described(
        &mut self,
        statement: Statement,
        oids: &[u32],
    ) -> Result<Arc<PreparedStatement>, SqlError> {
        let unknown = PgType::Unknown.oid();
        // The process knows the types of all databases, and an error would show their labels.
        let is_here = |oid: u32| {
            ObjectId::of_oid(oid).is_none()
                || self.txn.catalog().type_name(oid).is_some()
                || self.newest_catalog().type_name(oid).is_some()
        };
        let base_type = |oid: u32| {
            let catalog = self.newest_catalog();
            let domain = catalog.type_by_id(ObjectId::of_oid(oid)?)?;
            domain.domain().filter(|domain| domain.oid == oid).map(|_| domain.ty())
        };
        let ty = |oid: &u32| match *oid {
            oid if let Some(ty) = base_type(oid) => Ok(Some(ty.without_modifier())),
            oid if oid == 0 || oid == unknown => Ok(None),
            oid => PgType::by_oid(oid).filter(|_| is_here(oid)).map(Some).ok_or_else(|| {
                let message = format!("type with OID {oid} does not exist");
                SqlError::new(SqlState::UNDEFINED_OBJECT, message)
            }),
        };
        let types = oids.iter().map(ty).collect::<Result<Vec<_>, _>>()?;
        self.prepare(statement, &types).await
    }

    /// Updates the planner's settings that do not depend on the statement.
    pub(crate) fn follow_settings(&mut self) {
        self.follow_role();
        self.planner_settings.style = self.settings.style();
        self.planner().update_path();
    }

    /// Updates the planner's settings for a statement.
    pub(crate) fn update_plan_settings(&mut self, statement: &Statement) {
        self.temporary.settle(statement);
        self.follow_settings();
        self.planner_settings.past = self.txn.reads_history(statement);
        self.planner_settings.cursor = statement.of_cursor;
        self.planner_settings.checks_bodies = self.settings.cached().checks_bodies;
        let placement = &mut self.planner_settings.placement;
        if self.settings.cached().forces_parallel {
            *placement = Placement::Parallel;
        } else if *placement == Placement::Parallel {
            *placement = Placement::BySize;
        }
    }

    /// Prepares the body of a `PREPARE` and returns it with its name; `None` for other statements.
    ///
    /// # Errors
    /// Planning errors, with positions relative to the whole text.
    pub async fn prepare_named(
        &mut self,
        prepared: &PreparedStatement,
    ) -> Result<Option<(String, Arc<PreparedStatement>)>, SqlError> {
        let StatementKind::Prepare { name, types, body, offset } = &prepared.statement.kind else {
            return Ok(None);
        };
        self.txn.refuse_when_failed(&prepared.statement)?;
        let moved = |error: SqlError| match error.position {
            Some(place) => error.at(place + offset),
            None => error,
        };
        let mut declared = Vec::new();
        for ty in types {
            declared.push(Some(self.type_of_parameter(ty).await?));
        }
        let mut statements = parse(body).map_err(moved)?;
        let statement = match (statements.pop(), statements.is_empty()) {
            (Some(statement), true) if statement.kind == StatementKind::Plan => statement,
            _ => return Err(SqlError::syntax("only a query or a write can be prepared")),
        };
        let mut named = self.prepare(statement, &declared).await.map_err(moved)?;
        if let Some(named) = Arc::get_mut(&mut named) {
            let catalog = self.txn.catalog();
            let names = Names::new(&catalog, &self.planner_settings.path);
            let qualified = |ty: &String| {
                let is_built_in = type_named(ty, Names::UNKNOWN).is_ok();
                qualified_user_type(ty, names)
                    .filter(|_| !is_built_in)
                    .unwrap_or_else(|| ty.clone())
            };
            named.declared = types.iter().map(qualified).collect();
        }
        Ok(Some((name.clone(), named)))
    }

    /// The type that a `PREPARE` declares. The binder looks up one that a user has defined.
    async fn type_of_parameter(&mut self, name: &str) -> Result<PgType, SqlError> {
        let unknown = match type_named(name, Names::UNKNOWN) {
            Err(error) if error.sqlstate == SqlState::UNDEFINED_OBJECT => error,
            known => return known.map(|ty| ty.without_modifier()),
        };
        let Some(cast) = parse(&format!("SELECT $1::{name}"))?.pop() else { return Err(unknown) };
        let cast = self.prepare(cast, &[]).await.map_err(|_| unknown.clone())?;
        cast.columns.as_ref().and_then(|all| all.first()).map(|column| column.ty).ok_or(unknown)
    }

    /// Prepares the `EXPLAIN` of a prepared statement, with the same parameters.
    ///
    /// # Errors
    /// Planning errors, and those of the options in `explain`.
    pub async fn prepare_explained(
        &mut self,
        explain: &str,
        prepared: &PreparedStatement,
    ) -> Result<Arc<PreparedStatement>, SqlError> {
        let types: Vec<_> = prepared.param_types().iter().copied().map(Some).collect();
        let statement = parse(&format!("{explain} {}", prepared.statement.text))?.pop();
        self.prepare(statement.ok_or_else(|| SqlError::internal("no EXPLAIN"))?, &types).await
    }

    /// Evaluates the arguments of an `EXECUTE`.
    pub(crate) async fn argument_values(
        &mut self,
        prepared: &PreparedStatement,
        args: &[String],
    ) -> Result<Params, SqlError> {
        if args.is_empty() {
            return Ok(Params::default());
        }
        self.txn.use_newest_catalog();
        let catalog = self.txn.catalog();
        let types: Vec<_> =
            prepared.param_types().iter().map(|ty| catalog.redefined(*ty)).collect();
        let plain = format!("SELECT {}", args.join(", "));
        let given = self.prepare(one(&plain)?, &[]).await?;
        let given: Vec<PgType> = given.columns().unwrap_or_default().iter().map(|c| c.ty).collect();
        if given.len() != types.len() {
            return Err(SqlError::syntax("an argument of EXECUTE is one expression"));
        }
        let mut casts = Vec::with_capacity(args.len());
        for (i, ((arg, from), to)) in args.iter().zip(given).zip(&types).enumerate() {
            let untyped = arg.starts_with('\'') || arg.eq_ignore_ascii_case("null");
            let fits = matches!(allowed(from, *to), Some(Context::Implicit | Context::Assignment));
            if !untyped && !fits {
                return Err(SqlError::new(
                    SqlState::DATATYPE_MISMATCH,
                    format!(
                        "parameter ${} of type {} cannot be coerced to the expected type {}",
                        i + 1,
                        from.sql_name(),
                        to.sql_name()
                    ),
                )
                .with_hint("You will need to rewrite or cast the expression."));
            }
            let user_type = prepared
                .declared
                .get(i)
                .filter(|declared| type_named(declared, Names::UNKNOWN).is_err());
            let ty = user_type.cloned().unwrap_or_else(|| to.without_modifier().to_string());
            casts.push(format!("CAST({arg} AS {ty})"));
        }
        self.computed(&casts).await.map(Params::from)
    }

    /// Evaluates the defaults that new columns get in existing rows, and adds them to the change.
    pub(crate) async fn with_new_values(&mut self, op: DdlOp) -> Result<DdlOp, SqlError> {
        let open = open_defaults(&op, &self.txn.catalog())?;
        if open.is_empty() {
            return Ok(op);
        }
        let cast = |default: &OpenDefault| format!("CAST({} AS {})", default.sql, default.ty);
        let casts: Vec<String> = open.iter().map(cast).collect();
        let values = self.computed(&casts).await?;
        with_values(op, open.iter().map(|default| default.ty).zip(values).collect())
    }

    /// Evaluates expressions without columns.
    async fn computed(&mut self, expressions: &[String]) -> Result<Vec<Datum<'static>>, SqlError> {
        let select = format!("SELECT {}", expressions.join(", "));
        let computed = self.prepare(one(&select)?, &[]).await?;
        if matches!(self.txn.state, State::Idle) {
            self.begin_implicit();
        }
        let plan = self.plan_to_run(&computed.statement).await?;
        let outcome = self.execute(&computed.statement, &plan, Params::default(), false).await?;
        let Outcome::Rows(mut rows) = outcome else {
            return Err(SqlError::internal("a SELECT gives rows"));
        };
        if !rows.next().await? {
            return Err(SqlError::internal("a SELECT without FROM gives a row"));
        }
        let values = rows.values().cloned().collect();
        self.statement_ended(1);
        Ok(values)
    }
}

fn one(text: &str) -> Result<Statement, SqlError> {
    let mut statements = parse(text)?;
    match (statements.pop(), statements.is_empty()) {
        (Some(statement), true) => Ok(statement),
        _ => Err(SqlError::syntax("an argument of EXECUTE is one expression")),
    }
}
