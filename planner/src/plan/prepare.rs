//! Preparing statements, with the cache in front.

use std::ops::Range;
use std::sync::Arc;

use quorate_batch::DataFusion;
use quorate_bind::tree::{Bound, BoundTrigger};
use quorate_bind::{Purpose, Violation};
use quorate_catalog::databases::DatabaseName;
use quorate_catalog::names::{Path, public_alone};
use quorate_catalog::policies::Viewer;
use quorate_catalog::roles::privileges::Need;
use quorate_catalog::store::lookups::Dependencies;
use quorate_catalog::{CatalogSnapshot, TableDef};
use quorate_commands::{Statement, StatementKind};
use quorate_ddl::DdlOp;
use quorate_ddl::bind::Build;
use quorate_ddl::constraints::foreign_keys::truncated;
use quorate_ddl::tables::TableOp;
use quorate_rows::explain::Options;
use quorate_rows::guard::guarded;
use quorate_rows::plan::{Planning, Variants};
use quorate_rows::statistics::Statistics;
use quorate_rows::{Demands, Engine, Placement};
use quorate_syntax::fingerprint::Literal;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::{FormatSettings, PgType, style};
use sqlparser::ast;

use super::{Prepared, bodies, explain};
use crate::cache::{CacheStats, PlanCache};
use crate::infoschema::System;
use crate::session::host::{Bodies, Routines};
use crate::session::link::Link;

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
    /// The statement is the stored query of a materialized view.
    pub refreshes: bool,
    /// Whether the statement is the query of a cursor.
    pub cursor: bool,
    /// The statement applies a change of a subscription.
    pub replicates: bool,
    /// The statement fires no statement triggers.
    pub fires_only_for_rows: bool,
    /// Which executor runs what both can run.
    pub placement: Placement,
    /// `check_function_bodies`
    pub checks_bodies: bool,
    /// The role whose policies apply; `None` if all rows are seen.
    pub viewer: Option<Viewer>,
}

impl Settings {
    pub(crate) fn build<'a>(&'a self, catalog: &'a Arc<CatalogSnapshot>) -> Build<'a> {
        let author = self.viewer.map(|viewer| viewer.role);
        let Self { path, database, .. } = self;
        Build { catalog, path, database, system: &System, author, now_us: None }
    }

    pub(crate) fn purpose(&self) -> Purpose {
        let Self {
            past, fills, refreshes, cursor, replicates, fires_only_for_rows, viewer, ..
        } = *self;
        Purpose { past, fills, refreshes, cursor, replicates, fires_only_for_rows, viewer }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            database: "quorate".into(),
            style: FormatSettings::default(),
            path: public_alone(),
            past: false,
            fills: false,
            refreshes: false,
            cursor: false,
            replicates: false,
            fires_only_for_rows: false,
            placement: Placement::BySize,
            checks_bodies: true,
            viewer: None,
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

/// What a plan depends on, apart from the catalog. Roles share the plans that no policy concerns:
/// the settings of their keys have no viewer.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct CacheKey {
    statement: Arc<str>,
    /// The text itself, not the fingerprint.
    literal: bool,
    /// [`Statement::literal_style`]
    literal_style: Option<FormatSettings>,
    home: DatabaseName,
    settings: Settings,
    params: Vec<Option<PgType>>,
}

/// A cached plan.
#[derive(Debug)]
struct Kept {
    plan: Arc<Prepared>,
    dependencies: Dependencies,
}

/// Plans statements and keeps the plans.
#[derive(Debug)]
pub struct Planner {
    engine: Arc<dyn Engine>,
    cache: PlanCache<CacheKey, Kept>,
    statistics: Arc<Statistics>,
    bodies: Bodies,
}

impl Planner {
    /// A planner with an empty cache.
    pub fn new(config: PlannerConfig) -> Self {
        Self {
            engine: Arc::new(DataFusion),
            cache: PlanCache::new(config.cached_statements_max),
            statistics: Arc::default(),
            bodies: Bodies::default(),
        }
    }

    /// What it knows of the rows of tables.
    pub fn statistics(&self) -> &Arc<Statistics> {
        &self.statistics
    }

    /// How a session with these settings runs routines.
    pub fn routines(&self, settings: &Settings, link: Option<Arc<Link>>) -> Routines {
        Routines::new(self.bodies.clone(), settings, link)
    }

    /// A cached plan, unless its objects have changed or newer statistics may give a better one.
    fn kept(
        &self,
        key: &mut CacheKey,
        viewer: Option<Viewer>,
        catalog: &Arc<CatalogSnapshot>,
    ) -> Option<Arc<Prepared>> {
        if viewer.is_some() && !self.cache.contains(key) {
            key.settings.viewer = viewer;
        }
        let found = self.cache.get(key)?;
        if found.plan.is_current() && found.dependencies.hold_in(catalog) {
            return Some(Arc::clone(&found.plan));
        }
        self.cache.remove(key);
        None
    }

    /// Keeps a plan for others. One that another session has just kept may be for another catalog.
    fn keep(
        &self,
        mut key: CacheKey,
        (plan, dependencies): (Prepared, Dependencies),
    ) -> Arc<Prepared> {
        key.settings.viewer = plan.demands.viewer;
        let text = key.statement.len();
        let plan = Arc::new(plan);
        self.cache.insert(key, Arc::new(Kept { plan: Arc::clone(&plan), dependencies }), text);
        plan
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
        if let StatementKind::Do(body, tag) = &statement.kind {
            let bound =
                settings.build(catalog).binder(settings.purpose(), Vec::new()).block(body, tag)?;
            return Prepared::of(bound, self.planning(catalog, settings), None, (0..0, &[]))
                .map(Arc::new);
        } else if statement.kind != StatementKind::Plan {
            return Err(SqlError::internal("a statement without a plan"));
        }
        let plan = || self.prepare_plan(statement, catalog, settings, params);

        style::with(settings.style, plan).map_err(|error| statement.located(error))
    }

    pub(crate) fn planning<'a>(
        &'a self,
        catalog: &'a CatalogSnapshot,
        settings: &Settings,
    ) -> Planning<'a> {
        Planning {
            catalog,
            statistics: Some(&self.statistics),
            engine: Some(&self.engine),
            placement: settings.placement,
        }
    }

    /// Settles what DDL leaves to planning: defaults are values of their columns, conditions are
    /// conditions, and a date or time among defaults is for everybody what it is in this session.
    /// `now_us` is the time of a literal such as `'now'`; `None` if the texts are stored already.
    ///
    /// # Errors
    /// What a default or condition says; `0A000` for a default that names a column or holds a
    /// query.
    pub fn settle_ddl(
        &self,
        op: &DdlOp,
        catalog: &Arc<CatalogSnapshot>,
        settings: &Settings,
        now_us: Option<i64>,
    ) -> SqlResult<DdlOp> {
        let build = Build { now_us, ..settings.build(catalog) };
        let settled = || {
            bodies::refuse_commands(op)?;
            let op = op.bind(&build)?;
            match op.check_definition(&build) {
                // A dump loads although it has what Quorate supports only in part.
                Err(error)
                    if !settings.checks_bodies
                        && error.sqlstate == SqlState::FEATURE_NOT_SUPPORTED => {}
                checked => checked?,
            }
            if settings.checks_bodies {
                bodies::check_body(&op, &build)?;
            }
            Ok(op)
        };
        let settle = || guarded(settled).flatten();
        style::with(settings.style, settle)
    }

    fn prepare_plan(
        &self,
        statement: &Statement,
        catalog: &Arc<CatalogSnapshot>,
        settings: &Settings,
        params: &[Option<PgType>],
    ) -> SqlResult<Arc<Prepared>> {
        let literal_style = statement.literal_style(&settings.style);
        let key = |text: &Arc<str>, literal: bool| CacheKey {
            statement: Arc::clone(text),
            literal,
            literal_style,
            home: catalog.home().clone(),
            settings: Settings { viewer: None, ..settings.clone() },
            params: params.to_vec(),
        };
        let mut lifted_key = key(&statement.fingerprint, false);
        if let Some(found) = self.kept(&mut lifted_key, settings.viewer, catalog) {
            return Ok(found);
        }
        let mut literal_key = key(&statement.text, true);
        if (!statement.lifted.is_empty() || literal_style.is_some())
            && let Some(found) = self.kept(&mut literal_key, settings.viewer, catalog)
        {
            return Ok(found);
        }
        let mut types = params.to_vec();
        types.resize(statement.params.max(params.len()), None);
        let declared = types.len();
        let plan = |tree: ast::Statement, types, lifted| {
            let plan = || {
                self.plan(&tree, (catalog, settings), (types, declared), (lifted, literal_style))
            };
            let (plan, dependencies) = Dependencies::record(catalog, || guarded(plan).flatten());
            plan.map(|plan| (plan, dependencies))
        };
        if literal_style.is_some() {
            // A lifted literal would be read with the current settings.
            return Ok(
                self.keep(literal_key, plan(statement.tree_with_literals()?, types, &[][..])?)
            );
        }
        let all_types = types.iter().copied().chain(statement.lifted_types()).collect();
        match plan(statement.tree()?, all_types, &statement.lifted[..]) {
            Ok(prepared) => Ok(self.keep(lifted_key, prepared)),
            Err(error) if statement.lifted.is_empty() => Err(error),
            // Where a literal decides the meaning, the statement is planned with its literals.
            Err(_) => {
                Ok(self.keep(literal_key, plan(statement.tree_with_literals()?, types, &[])?))
            }
        }
    }

    /// Plans a statement; of its parameters the first `own` are the client's.
    fn plan(
        &self,
        tree: &ast::Statement,
        (catalog, settings): (&Arc<CatalogSnapshot>, &Settings),
        (params, declared): (Vec<Option<PgType>>, usize),
        (lifted, literal_style): (&[Literal], Option<FormatSettings>),
    ) -> SqlResult<Prepared> {
        let (explain, tree) = explain::options_of(tree)?;
        let count = params.len();
        let build = settings.build(catalog);
        let binder = build.binder(settings.purpose(), params).leasing_row_types().for_client();
        let bound = binder
            .with_literal_style(literal_style)
            .with_lifted(if lifted.is_empty() { usize::MAX } else { declared })
            .statement(tree)?;
        // The first plan is made for the literals at hand, unless the client's values come first.
        let literals =
            lifted.iter().zip(&bound.params[declared..count]).take_while(|_| declared == 0);
        let values: Vec<_> =
            literals.map_while(|(literal, ty)| literal.value_as(*ty).ok()).collect();
        let planning = self.planning(catalog, settings);
        Prepared::of(bound, planning, explain, (declared..count, &values))
    }

    /// The triggers that a statement fires, if it is a `TRUNCATE`, and the privileges for them.
    ///
    /// # Errors
    /// Those of binding their conditions.
    pub fn truncate_triggers(
        &self,
        op: &DdlOp,
        catalog: &Arc<CatalogSnapshot>,
        settings: &Settings,
    ) -> SqlResult<(Vec<BoundTrigger>, Vec<Need>)> {
        let DdlOp::Table(TableOp::Truncate { names, cascade, .. }) = op else {
            return Ok(Default::default());
        };
        // The statement reports its own errors.
        let names =
            truncated(catalog, names, *cascade, &mut Default::default()).unwrap_or_default();
        let mut all = Vec::new();
        let mut needs = Vec::new();
        for table in names.iter().filter_map(|name| catalog.table(name)) {
            let binder = settings.build(catalog).binder(settings.purpose(), Vec::new());
            let bind = || binder.truncate_triggers(table);
            let (triggers, calls) = style::with(settings.style, bind)?;
            all.extend(triggers);
            needs.extend(calls);
        }
        Ok((all, needs))
    }

    /// Plans the query for a row of a table that violates a constraint.
    pub(crate) fn violation(
        &self,
        table: &Arc<TableDef>,
        sought: (Violation<'_>, i32),
        catalog: &Arc<CatalogSnapshot>,
        style: FormatSettings,
    ) -> SqlResult<Prepared> {
        let settings = Settings { style, ..Settings::default() };
        let plan = || {
            let binder = settings.build(catalog).binder(settings.purpose(), Vec::new());
            let planning = self.planning(catalog, &settings);
            Prepared::of(binder.violation(table, sought)?, planning, None, (0..0, &[]))
        };
        style::with(settings.style, || guarded(plan).flatten())
    }
}

impl Prepared {
    /// Plans a bound statement. `lifted` are the parameters that stand for literals, and `values`
    /// those for which the first plan is made.
    fn of(
        mut bound: Bound,
        planning: Planning<'_>,
        explain: Option<Options>,
        (lifted, values): (Range<usize>, &[Datum<'static>]),
    ) -> SqlResult<Self> {
        Ok(Self {
            shows_statistics: bound.shows_statistics || explain.is_some(),
            param_types: bound.params[..lifted.start].to_vec(),
            param_domains: std::mem::take(&mut bound.param_domains),
            lifted_types: bound.params[lifted].to_vec(),
            columns: explain.map(explain::columns).or(bound.results.take()).map(Arc::from),
            advisory: bound.waits,
            tag: bound.procedure.as_ref().map(|procedure| procedure.tag),
            explain,
            demands: match explain.is_none_or(|explain| explain.analyze) {
                true => Demands::of(&bound, planning.catalog),
                false => Demands::of_explaining(&bound),
            },
            keyed_by: bound.keyed_by,
            current_of: bound.current_of.clone(),
            home: Default::default(),
            reach: Default::default(),
            plans: Variants::new(planning, bound, values, explain.is_some())?,
        })
    }
}
