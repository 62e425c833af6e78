//! Preparing statements, with the cache in front.

use std::ops::ControlFlow;
use std::sync::{Arc, LazyLock};

use quorate_batch::guard::guarded;
use quorate_batch::statistics::Statistics;
use quorate_bind::{Statement, StatementKind};
use quorate_catalog::named::{Path, public_alone, with_names_of};
use quorate_catalog::{CatalogSnapshot, DdlOp};
use quorate_functions::advisory::Function;
use quorate_syntax::fingerprint::Literal;
use quorate_syntax::walk;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::{FormatSettings, PgType, style};
use sqlparser::ast;

use super::around::Around;
use super::build::{Build, Scope};
use super::engine::Engine;
use super::with::{self, With};
use super::{Body, Prepared, current, explain, locks, merge, partitions, privileges};
use crate::cache::{CacheStats, PlanCache};
use crate::dml;
use crate::parse::{Parsed, Trees as _, search_path};

/// Settings of a session that change what a statement means.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Settings {
    /// `current_database()`
    pub database: String,
    /// How it reads and writes values as text.
    pub style: FormatSettings,
    /// Where names without a schema are looked for.
    pub path: Path,
    /// Whether the statement reads at a past timestamp, when newer indexes did not exist: rows are
    /// found by primary keys alone.
    pub past: bool,
    /// The statement fills a materialized view.
    pub fills: bool,
    /// Whether the statement is the query of a cursor.
    pub cursor: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            database: "quorate".into(),
            style: FormatSettings::default(),
            path: public_alone(),
            past: false,
            fills: false,
            cursor: false,
        }
    }
}

/// Tunables of a planner.
#[derive(Debug, Clone, Copy)]
pub struct PlannerConfig {
    /// Planned statements it keeps.
    pub cached_statements_max: usize,
}

impl Default for PlannerConfig {
    fn default() -> Self {
        Self { cached_statements_max: 4096 }
    }
}

/// What a plan depends on.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct CacheKey {
    statement: Arc<str>,
    /// The text itself, not the fingerprint.
    literal: bool,
    catalog: (u64, u64),
    settings: Settings,
    params: Vec<Option<PgType>>,
}

/// Plans statements and keeps the plans.
#[derive(Debug)]
pub struct Planner {
    engine: Arc<Engine>,
    cache: PlanCache<CacheKey, Prepared>,
    statistics: Statistics,
}

static SHARED: LazyLock<Arc<Engine>> =
    LazyLock::new(|| Engine::new().expect("DataFusion takes our functions and options"));

impl Engine {
    /// The engine of this process: DataFusion's set-up holds nothing of any session.
    pub fn shared() -> &'static Arc<Engine> {
        &SHARED
    }
}

impl Planner {
    /// A planner with an empty cache.
    pub fn new(config: PlannerConfig) -> Self {
        Self {
            engine: Arc::clone(Engine::shared()),
            cache: PlanCache::new(config.cached_statements_max),
            statistics: Statistics::default(),
        }
    }

    /// What it knows of the rows of tables.
    pub fn statistics(&self) -> &Statistics {
        &self.statistics
    }

    /// A plan that is kept, unless newer statistics may give a better one.
    fn kept(&self, key: &CacheKey) -> Option<Arc<Prepared>> {
        let found = self.cache.get(key)?;
        if found.is_current() {
            return Some(found);
        }
        self.cache.remove(key);
        None
    }

    /// Keeps a plan for others.
    fn keep(&self, key: CacheKey, prepared: Prepared) -> Arc<Prepared> {
        let text = key.statement.len();
        self.cache.insert(key, Arc::new(prepared), text)
    }

    /// Counters of the cache.
    pub fn cache_stats(&self) -> CacheStats {
        self.cache.stats()
    }

    /// Finds a statement's plan or makes it. `params` are the types the client gave.
    pub fn prepare(
        &self,
        statement: &Statement,
        catalog: &Arc<CatalogSnapshot>,
        settings: &Settings,
        params: &[Option<PgType>],
    ) -> SqlResult<Arc<Prepared>> {
        if statement.kind != StatementKind::Plan {
            return Err(SqlError::internal("a statement without a plan"));
        }
        let plan = || self.prepare_plan(statement, catalog, settings, params);
        let plan = || with_names_of(catalog, &settings.path, plan);
        style::with(settings.style, plan).map_err(|error| statement.located(error))
    }

    /// The planning of what is of no session.
    pub(crate) fn build<'a>(&'a self, catalog: &'a Arc<CatalogSnapshot>) -> Build<'a> {
        Build::new(&self.engine, catalog, "")
    }

    /// Settles what DDL leaves to planning: defaults are values of their columns, conditions are
    /// conditions, and a date or time among defaults is for everybody what it is in this session.
    ///
    /// # Errors
    /// What a default or condition says; `0A000` for a default that names a column or holds a
    /// query.
    pub fn settle_ddl(
        &self,
        op: &DdlOp,
        catalog: &Arc<CatalogSnapshot>,
        settings: &Settings,
    ) -> SqlResult<DdlOp> {
        let mut build = Build::new(&self.engine, catalog, &settings.database);
        let settle = || super::ddl::settle(op, &settings.path, &mut build);
        style::with(settings.style, || with_names_of(catalog, &settings.path, settle))
    }

    fn prepare_plan(
        &self,
        statement: &Statement,
        catalog: &Arc<CatalogSnapshot>,
        settings: &Settings,
        params: &[Option<PgType>],
    ) -> SqlResult<Arc<Prepared>> {
        let key = |text: &Arc<str>, literal: bool| CacheKey {
            statement: Arc::clone(text),
            literal,
            catalog: catalog.stamp(),
            settings: settings.clone(),
            params: params.to_vec(),
        };
        let lifted_key = key(&statement.fingerprint, false);
        let tells =
            statement.lifted.iter().any(|literal| catalog.is_in_condition(|| shown(literal)));
        if !tells && let Some(found) = self.kept(&lifted_key) {
            return Ok(found);
        }
        let literal_key = key(&statement.text, true);
        if !statement.lifted.is_empty()
            && let Some(found) = self.kept(&literal_key)
        {
            return Ok(found);
        }
        let mut types = params.to_vec();
        types.resize(statement.params.max(params.len()), None);
        let own = types.len();
        types.extend(statement.lifted_types());
        let parsed = statement.parse_plan()?;
        let planned = guarded(|| self.plan(parsed, catalog, settings, (types, own)))
            .and_then(|planned| planned);
        match planned {
            Ok(prepared) if !tells => Ok(self.keep(lifted_key, prepared)),
            Err(error) if statement.lifted.is_empty() => Err(error),
            // Where a literal decides the plan, the statement is planned with its literals.
            _ => {
                let mut types = params.to_vec();
                types.resize(own, None);
                let parsed = statement.parse_literal()?;
                let mut prepared = guarded(|| self.plan(parsed, catalog, settings, (types, own)))??;
                prepared.literal = true;
                Ok(self.keep(literal_key, prepared))
            }
        }
    }

    /// Plans a statement; of its parameters the first `own` are the client's.
    fn plan(
        &self,
        mut parsed: Parsed,
        catalog: &Arc<CatalogSnapshot>,
        settings: &Settings,
        (params, own): (Vec<Option<PgType>>, usize),
    ) -> SqlResult<Prepared> {
        search_path::apply(&settings.path, &mut parsed.statement, catalog)?;
        let needs = privileges::of(&parsed, catalog);
        let mut build = Build {
            params,
            first_literal: own,
            locks: parsed.locks,
            past: settings.past,
            overriding: parsed.overriding,
            fills: settings.fills,
            cursor: settings.cursor,
            statistics: Some(&self.statistics),
            parts_of: Some(dml::parts::as_read),
            around: Around { locks: parsed.inner_locks.into(), ..Around::default() },
            ..Build::new(&self.engine, catalog, &settings.database)
        };
        let advisory = asks_for_advisory_locks(&parsed.statement);
        let current_of = current::by_key(&mut build, &mut parsed.statement)?;
        let (body, columns) = plan_statement(&mut build, parsed.statement)?;
        let all_types = build.param_types();
        let param_types = all_types[..own.min(all_types.len())].to_vec();
        let locks = build.locks.iter().map(|clause| clause.strength).max().max(build.locked);
        Ok(Prepared {
            param_types,
            columns: columns.map(Arc::from),
            all_types,
            literal: false,
            locks,
            advisory,
            body,
            needs,
            keyed_by: build.keyed_by,
            current_of,
            bases: build.bases.take(),
        })
    }
}

fn asks_for_advisory_locks(statement: &ast::Statement) -> bool {
    let asks = walk::expressions(statement, |expr| match expr {
        ast::Expr::Function(call) => {
            let name = call.name.to_string().to_lowercase();
            match Function::named(name.trim_start_matches("pg_catalog.")) {
                Some(_) => ControlFlow::Break(()),
                None => ControlFlow::Continue(()),
            }
        }
        _ => ControlFlow::Continue(()),
    });
    asks.is_break()
}

type Planned = (Body, Option<Vec<super::OutColumn>>);

fn plan_statement(build: &mut Build<'_>, statement: ast::Statement) -> SqlResult<Planned> {
    if let ast::Statement::Explain { statement, analyze, verbose, .. } = statement {
        let (inner, _) = plan_statement(build, *statement)?;
        let body = Body::Explain { inner: Box::new(inner), analyze, verbose };
        return Ok((body, Some(explain::columns())));
    }
    let (parts, statement) = with::parts(build, statement)?;
    if let ast::Statement::Merge(merge) = statement {
        return Ok((Body::With(merge::plan(build, merge, parts)?), None));
    }
    let (parts, statement) = match partitions::plan(build, statement, parts)? {
        Ok(planned) => return Ok(planned),
        Err(other) => other,
    };
    let (body, columns) = plan_main(build, statement)?;
    match parts.is_empty() {
        true => Ok((body, columns)),
        false => Ok((
            Body::With(With { parts, main: Box::new(body), merged: None, spread: None }),
            columns,
        )),
    }
}

/// Plans what is left of a statement without its parts.
fn plan_main(build: &mut Build<'_>, statement: ast::Statement) -> SqlResult<Planned> {
    match statement {
        ast::Statement::Query(query) => {
            locks::check(build, &query)?;
            let scope = Scope::default().for_client();
            let mut plan = build.logical(ast::Statement::Query(query), scope)?;
            if build.cursor {
                (plan, build.keyed_by) = locks::keyed(plan, &build.locks)?;
            }
            let plan = locks::lock_rows(plan, &build.locks)?;
            let template = build.template(plan)?;
            let columns = build.columns(&template)?;
            Ok((Body::Query(template), Some(columns)))
        }
        ast::Statement::Insert(insert) => {
            let plan = dml::plan::insert(build, insert)?;
            writes(plan)
        }
        ast::Statement::Update(update) => {
            let plan = dml::plan::update(build, update)?;
            writes(plan)
        }
        ast::Statement::Delete(delete) => {
            let plan = dml::plan::delete(build, delete)?;
            writes(plan)
        }
        other => {
            let text = other.to_string();
            let word = text.split_whitespace().next().unwrap_or("this").to_uppercase();
            Err(SqlError::unsupported(format_args!("the statement {word}")))
        }
    }
}

fn writes(plan: dml::DmlPlan) -> SqlResult<Planned> {
    let columns = plan.returning.as_ref().map(|returning| returning.columns.clone());
    Ok((Body::Dml(Box::new(plan)), columns))
}

/// A lifted literal as the catalog keeps those of index conditions.
fn shown(literal: &Literal) -> String {
    let value = quorate_batch::scalar::of_literal(literal, PgType::Text);
    value.map(|value| value.to_string()).unwrap_or_default()
}
