//! DataFusion, set up once: functions, options, the order of passes; and the steps from a parsed
//! statement to an optimized logical plan and from that to a physical one.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::catalog::TableProvider;
use datafusion::catalog::cte_worktable::CteWorkTable;
use datafusion::catalog::default_table_source::{DefaultTableSource, provider_as_source};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{Result as DfResult, TableReference};
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::{SessionState, SessionStateBuilder, TaskContext};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::planner::{
    ContextProvider, ExprPlanner, RelationPlanner, TypePlanner,
};
use datafusion::logical_expr::{
    AggregateUDF, Expr, HigherOrderUDF, LogicalPlan, ScalarUDF, TableSource, WindowUDF,
};
use datafusion::optimizer::Optimizer;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_planner::{DefaultPhysicalPlanner, PhysicalPlanner};
use datafusion::prelude::SessionConfig;
use datafusion::sql::planner::{ParserOptions, PlannerContext, SqlToRel};
use parking_lot::Mutex;
use quorate_batch::at_once::run_to_end;
use quorate_batch::error::{OrDf as _, OrSql as _, to_datafusion};
use quorate_batch::exec::access::Parts;
use quorate_batch::exec::run::ParameterUdf;
use quorate_batch::exec::values::{Rows, ValuesTable};
use quorate_batch::exec::{RunCell, Slot, bound_to_session, lazy};
use quorate_batch::functions::once;
use quorate_batch::infoschema;
use quorate_batch::memory::QueryPool;
use quorate_batch::optimizer::{self as rules, constants, extremes};
use quorate_batch::table::KvTable;
use quorate_catalog::defs::{Reads, ViewDef};
use quorate_catalog::{CatalogSnapshot, IndexId, TableDef};
use quorate_syntax::names::OWN_SCHEMA;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::{PUBLIC, in_schema};
use quorate_types::memory::spill_folder;
use quorate_types::{PgType, watchdog};
use sqlparser::ast;

use super::around::part_table;
use super::correlated;
use super::nodes::Nodes;
use crate::plan::meaning as semantics;
use crate::semantics::large_constants;

/// Temporary files of all statements together; beyond it they fail with `53200`.
const SPILL_BYTES_MAX: u64 = 1 << 30;

/// DataFusion's state and ours around it.
pub struct Engine {
    state: SessionState,
    /// Ours first: what an operator or bracket means is PostgreSQL's to say.
    planners: Vec<Arc<dyn ExprPlanner>>,
    options: ParserOptions,
    /// The optimizer's rules that make joins of subqueries, and what they build upon.
    decorrelation: Optimizer,
}

impl fmt::Debug for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Engine")
    }
}

fn config() -> SessionConfig {
    let mut config = SessionConfig::new()
        .with_target_partitions(1)
        .with_create_default_catalog_and_schema(false)
        .with_information_schema(false);
    let options = config.options_mut();
    options.execution.planning_concurrency = 1;
    // Of `IS NOT FALSE` the physical plan does not know that it is never NULL.
    options.execution.skip_physical_aggregate_schema_check = true;
    options.optimizer.enable_dynamic_filter_pushdown = false;
    options.optimizer.enable_topk_dynamic_filter_pushdown = false;
    options.optimizer.enable_join_dynamic_filter_pushdown = false;
    options.optimizer.enable_aggregate_dynamic_filter_pushdown = false;
    options.optimizer.repartition_joins = false;
    options.optimizer.repartition_aggregations = false;
    options.optimizer.repartition_sorts = false;
    options.optimizer.repartition_windows = false;
    options.optimizer.expand_views_at_output = false;
    // A subquery's rows keep their order for the query that reads them.
    options.sql_parser.enable_subquery_sort_elimination = false;
    options.sql_parser.map_string_types_to_utf8view = false;
    options.sql_parser.parse_float_as_decimal = true;
    options.sql_parser.support_varchar_with_length = true;
    options.sql_parser.default_null_ordering = "nulls_max".into();
    config
}

/// What all statements of the process share: files for what does not fit into memory.
fn runtime_env() -> DfResult<Arc<RuntimeEnv>> {
    let mode = spill_folder().map(|folder| DiskManagerMode::Directories(vec![folder]));
    let disk = DiskManagerBuilder::default()
        .with_mode(mode.unwrap_or_default())
        .with_max_temp_directory_size(SPILL_BYTES_MAX);
    RuntimeEnvBuilder::new().with_disk_manager_builder(disk).build_arc()
}

impl Engine {
    /// Sets DataFusion up.
    pub fn new() -> SqlResult<Arc<Self>> {
        let state = SessionStateBuilder::new()
            .with_config(config())
            .with_default_features()
            .with_optimizer_rules(rules::logical())
            .with_physical_optimizer_rules(rules::physical())
            .with_runtime_env(runtime_env().or_sql()?)
            .build();
        let state = semantics::register(state)?;

        let mut options = ParserOptions::new();
        options.parse_float_as_decimal = true;
        options.support_varchar_with_length = true;
        options.map_string_types_to_utf8view = false;
        options.enable_ident_normalization = true;
        let decorrelation = rules::decorrelation();
        let ours: Arc<dyn ExprPlanner> = Arc::new(crate::semantics::Operators);
        let planners = std::iter::once(ours).chain(state.expr_planners().iter().cloned()).collect();
        Ok(Arc::new(Self { state, planners, options, decorrelation }))
    }

    /// The context of executions that take their memory from an account. It names no functions: a
    /// physical plan holds its own.
    pub fn task_context(
        &self,
        memory_pool: Arc<QueryPool>,
        config: SessionConfig,
    ) -> Arc<TaskContext> {
        let runtime = RuntimeEnv { memory_pool, ..self.state.runtime_env().as_ref().clone() };
        Arc::new(TaskContext::new(
            None,
            String::new(),
            config,
            HashMap::new(),
            HashMap::new(),
            HashMap::new(),
            HashMap::new(),
            Arc::new(runtime),
        ))
    }

    /// DataFusion's state.
    pub fn state(&self) -> &SessionState {
        &self.state
    }

    /// From a statement of the parser to DataFusion's plan, before any pass.
    pub fn logical(
        &self,
        statement: ast::Statement,
        names: &Names<'_>,
        params: &[Option<PgType>],
    ) -> SqlResult<LogicalPlan> {
        let types = params.iter().map(|ty| ty.map(|ty| Arc::new(ty.field("", true)))).collect();
        let mut context = PlannerContext::new().with_prepare_param_data_types(types);
        let planner = SqlToRel::new_with_options(names, self.options);
        let plan = planner.sql_statement_to_plan_with_context(statement, &mut context).or_sql()?;
        bind_session_functions(plan)
    }

    /// Our passes and DataFusion's over a plan: analysis, PostgreSQL's meaning, optimization.
    pub fn optimize(&self, plan: LogicalPlan) -> SqlResult<LogicalPlan> {
        let plan = self.analyze(plan)?;
        constants::check(&plan, &self.state)?;
        let rest = |plan| {
            let plan = extremes::by_index(plan)?;
            self.state
                .optimizer()
                .optimize(plan, &self.state, |_, _| watchdog::check_now())
                .or_sql()
        };
        if !correlated::has_subqueries(&plan).or_sql()? {
            return rest(plan);
        }
        let joined =
            self.decorrelation.optimize(plan.clone(), &self.state, |_, _| watchdog::check_now());
        let joined = joined.or_sql().and_then(correlated::sound);
        // What it gets lost in are applies too.
        joined
            .and_then(|plan| rest(correlated::after(plan, self)?))
            .or_else(|_| rest(correlated::after(plan, self)?))
    }

    /// Analysis and PostgreSQL's meaning only: what the types of the result are.
    pub fn analyze(&self, plan: LogicalPlan) -> SqlResult<LogicalPlan> {
        let plan = correlated::before(semantics::meaning(plan)?, self)?;
        super::rewrite::limits(semantics::checked(plan, &self.state)?)
    }

    /// A physical plan whose parameters read `cell`.
    pub fn physical(
        &self,
        logical: &LogicalPlan,
        cell: &Arc<RunCell>,
    ) -> SqlResult<Arc<dyn ExecutionPlan>> {
        let bound = bind(logical.clone(), cell)?;
        let planner = physical_planner(cell);
        run_to_end(planner.create_physical_plan(&bound, &self.state))?.or_sql()
    }
}

/// The planner of a plan whose parameters read `cell`.
pub(super) fn physical_planner(cell: &Arc<RunCell>) -> DefaultPhysicalPlanner {
    let nodes = Nodes { cell: Arc::clone(cell) };
    DefaultPhysicalPlanner::with_extension_planners(vec![Arc::new(nodes)])
}

/// Gives placeholders and tables the cell of a plan instance.
pub(super) fn bind(plan: LogicalPlan, cell: &Arc<RunCell>) -> SqlResult<LogicalPlan> {
    let bound = plan.transform_up_with_subqueries(|node| {
        watchdog::step();
        let mut changed = false;
        let node = match node {
            LogicalPlan::TableScan(mut scan) => {
                if let Some(source) = bound_source(&scan.source, cell) {
                    scan.source = source;
                    changed = true;
                }
                LogicalPlan::TableScan(scan)
            }
            other => other,
        };
        // The conditions of a scan are split once more before they are computed.
        let scans = matches!(node, LogicalPlan::TableScan(_));
        let truth = matches!(node, LogicalPlan::Filter(_) | LogicalPlan::Join(_));
        let names = NamePreserver::new(&node);
        let mut node = node.map_expressions(|expr| {
            // The name of an aggregate with a FILTER has the parameters in it.
            let name = names.save(&expr);
            let bound = bind_expr(expr, cell)?.update_data(|expr| name.restore(expr));
            let is_lazy = !scans && lazy::is_needed(&bound.data)?;
            if !is_lazy && !once::occurs(&bound.data) {
                return Ok(bound);
            }
            let (name, mut expr) = (names.save(&bound.data), bound.data);
            if is_lazy {
                expr = lazy::conditions(expr, truth)?.data;
            }
            Ok(Transformed::yes(name.restore(once::bind(expr)?.data)))
        })?;
        node.transformed |= changed;
        Ok(node)
    });
    bound.data().or_sql()
}

fn bound_source(
    source: &Arc<dyn TableSource>,
    cell: &Arc<RunCell>,
) -> Option<Arc<dyn TableSource>> {
    let any: &dyn std::any::Any = source.as_ref();
    let provider = &any.downcast_ref::<DefaultTableSource>()?.table_provider;
    if let Some(table) = provider.downcast_ref::<KvTable>() {
        let mut table = table.clone();
        table.cell = Some(Arc::clone(cell));
        return Some(provider_as_source(Arc::new(table)));
    }
    let table = provider.downcast_ref::<ValuesTable>()?;
    let rows = match table.rows {
        Rows::Input(_) => Rows::Input(Some(Arc::clone(cell))),
        Rows::Part(place, _) => Rows::Part(place, Some(Arc::clone(cell))),
        Rows::Settings(_) => Rows::Settings(Some(Arc::clone(cell))),
        Rows::Cursors(_) => Rows::Cursors(Some(Arc::clone(cell))),
        Rows::Activity(_) => Rows::Activity(Some(Arc::clone(cell))),
        Rows::Statements(_) => Rows::Statements(Some(Arc::clone(cell))),
        Rows::Copies(_) => Rows::Copies(Some(Arc::clone(cell))),
        Rows::Fixed(_) => return None,
    };
    Some(provider_as_source(Arc::new(ValuesTable { schema: Arc::clone(&table.schema), rows })))
}

fn bind_expr(expr: Expr, cell: &Arc<RunCell>) -> DfResult<Transformed<Expr>> {
    expr.transform_up(|expr| {
        if large_constants::are_copied_by(&expr) {
            return expr.map_children(large_constants::checked);
        }
        if let Some(bound) = bound_to_session(&expr, cell) {
            return Ok(Transformed::yes(bound));
        }
        let Expr::Placeholder(placeholder) = &expr else { return Ok(Transformed::no(expr)) };
        let (Some(slot), Some(field)) = (Slot::parse(&placeholder.id), &placeholder.field) else {
            let message = format!("could not determine data type of parameter {}", placeholder.id);
            return Err(to_datafusion(SqlError::new(SqlState::INDETERMINATE_DATATYPE, message)));
        };
        let function = ParameterUdf::new(slot, field, Arc::clone(cell));
        Ok(Transformed::yes(Expr::ScalarFunction(ScalarFunction::new_udf(
            Arc::new(ScalarUDF::new_from_impl(function)),
            vec![],
        ))))
    })
}

/// Functions that read the session become placeholders, so that no pass computes them early.
fn bind_session_functions(plan: LogicalPlan) -> SqlResult<LogicalPlan> {
    let bound = plan.transform_up_with_subqueries(|node| {
        watchdog::step();
        // Nodes above know the columns of aggregates and windows by their expressions.
        let names = NamePreserver::new(&node);
        let bound = node.map_expressions(|expr| {
            let name = names.save(&expr);
            let bound = expr.transform_up(quorate_batch::functions::session_placeholder)?;
            Ok(bound.update_data(|expr| name.restore(expr)))
        });
        bound?.map_data(|node| node.recompute_schema())
    });
    bound.data().or_sql()
}

/// Finds the computed parts of a table's indexes, as conditions have them.
pub type PartsOf = fn(&Arc<CatalogSnapshot>, &str, &TableDef) -> Parts;

/// What names in a statement stand for.
pub struct Names<'a> {
    engine: &'a Engine,
    catalog: &'a Arc<CatalogSnapshot>,
    database: &'a str,
    /// A table of the statement's own ([`OWN_TABLE`](super::build::OWN_TABLE)).
    pub own: Option<Arc<dyn TableSource>>,
    /// The columns of what parts of the statement give that run before it.
    pub handed: Vec<SchemaRef>,
    /// Whether a moment of the past is read.
    pub past: bool,
    /// What finds the computed parts of indexes.
    pub parts_of: Option<PartsOf>,
    /// The tables and views that the statement itself names.
    pub reads: Mutex<Reads>,
    /// The view whose query it is.
    pub inside: Option<Arc<ViewDef>>,
    /// Tables found before: those of the catalog are made of all it holds.
    found: Mutex<HashMap<TableReference, Arc<dyn TableSource>>>,
}

impl<'a> Names<'a> {
    /// The tables there are.
    pub fn catalog(&self) -> &CatalogSnapshot {
        self.catalog
    }

    /// The names of a catalog.
    pub fn new(engine: &'a Engine, catalog: &'a Arc<CatalogSnapshot>, database: &'a str) -> Self {
        Self {
            engine,
            catalog,
            database,
            own: None,
            handed: vec![],
            past: false,
            parts_of: None,
            reads: Mutex::default(),
            inside: None,
            found: Mutex::default(),
        }
    }

    /// `current_database()`
    pub fn database(&self) -> &str {
        self.database
    }

    /// The view of a name, and its query.
    ///
    /// # Errors
    /// The query has no meaning any more.
    pub fn view(
        &self,
        schema: Option<&str>,
        name: &str,
    ) -> SqlResult<Option<(Arc<ViewDef>, ast::Query)>> {
        let full = in_schema(schema.unwrap_or(PUBLIC), name);
        if let Some(def) = self.catalog.sequence(&full) {
            return super::views::of_sequence(def, self.catalog).map(Some);
        }
        if let Some(table) = self.catalog.table(&full).filter(|table| table.partitioning.is_some())
        {
            return super::partitioned::as_query(table, self.catalog).map(Some);
        }
        let view = self.catalog.view(&full);
        view.map(|view| Ok((Arc::clone(view), super::views::query_of(&view.sql, self.catalog)?)))
            .transpose()
    }

    /// The table of a name.
    pub fn source(&self, name: &TableReference) -> DfResult<Arc<dyn TableSource>> {
        if let Some(found) = self.found.lock().get(name) {
            return Ok(Arc::clone(found));
        }
        let source = self.find(name)?;
        self.found.lock().insert(name.clone(), Arc::clone(&source));
        Ok(source)
    }

    fn find(&self, name: &TableReference) -> DfResult<Arc<dyn TableSource>> {
        let table = name.table();
        if name.schema() == Some(OWN_SCHEMA)
            && let Some(table) = part_table(&self.handed, table)
        {
            return Ok(provider_as_source(Arc::new(table)));
        }
        if let (Some(OWN_SCHEMA), Some(own)) = (name.schema(), &self.own) {
            return Ok(Arc::clone(own));
        }
        let missing = || {
            let full = match name.schema() {
                Some(schema) => format!("{schema}.{table}"),
                None => table.to_owned(),
            };
            let message = format!("relation \"{full}\" does not exist");
            SqlError::new(SqlState::UNDEFINED_TABLE, message)
        };
        if let Some(def) = self.catalog.table(&in_schema(name.schema().unwrap_or(PUBLIC), table)) {
            let def = TableDef::readable(def);
            let def = if self.past { Arc::new(without_indexes(&def)) } else { def };
            let parts = match self.parts_of {
                Some(parts_of) if !def.computed.is_empty() => {
                    parts_of(self.catalog, self.database, &def)
                }
                _ => vec![],
            };
            let provider = KvTable::new(def, false).with_parts(parts);
            return Ok(provider_as_source(Arc::new(provider)));
        }
        let schema = name.schema().unwrap_or("pg_catalog");
        let provider: Arc<dyn TableProvider> = Arc::new(
            infoschema::table(schema, table, self.catalog, self.database)
                .or_df()?
                .ok_or_else(missing)
                .or_df()?,
        );
        Ok(provider_as_source(provider))
    }
}

/// The table with its primary key alone: other indexes may be younger than what is read.
fn without_indexes(table: &TableDef) -> TableDef {
    let mut table = table.clone();
    table.indexes.retain(|index| index.id == IndexId::PRIMARY);
    table
}

impl ContextProvider for Names<'_> {
    fn get_table_source(&self, name: TableReference) -> DfResult<Arc<dyn TableSource>> {
        self.source(&name)
    }

    fn create_cte_work_table(
        &self,
        name: &str,
        schema: SchemaRef,
    ) -> DfResult<Arc<dyn TableSource>> {
        Ok(provider_as_source(Arc::new(CteWorkTable::new(name, schema))))
    }

    fn get_expr_planners(&self) -> &[Arc<dyn ExprPlanner>] {
        &self.engine.planners
    }

    fn get_relation_planners(&self) -> &[Arc<dyn RelationPlanner>] {
        self.engine.state.relation_planners()
    }

    fn get_type_planner(&self) -> Option<Arc<dyn TypePlanner>> {
        Some(Arc::new(crate::semantics::TypeNames))
    }

    fn get_function_meta(&self, name: &str) -> Option<Arc<ScalarUDF>> {
        crate::semantics::function_named(&self.engine.state, name)
    }

    fn get_higher_order_meta(&self, name: &str) -> Option<Arc<HigherOrderUDF>> {
        let known = quorate_functions::resolve::postgres::knows(name);
        self.engine.state.higher_order_functions().get(name).filter(|_| known).cloned()
    }

    fn get_aggregate_meta(&self, name: &str) -> Option<Arc<AggregateUDF>> {
        let known = quorate_functions::resolve::postgres::knows(name);
        self.engine.state.aggregate_functions().get(name).filter(|_| known).cloned()
    }

    fn get_window_meta(&self, name: &str) -> Option<Arc<WindowUDF>> {
        let known = quorate_functions::resolve::postgres::knows(name);
        self.engine.state.window_functions().get(name).filter(|_| known).cloned()
    }

    fn get_variable_type(&self, _variable_names: &[String]) -> Option<DataType> {
        None
    }

    fn options(&self) -> &ConfigOptions {
        self.engine.state.config_options()
    }

    fn udf_names(&self) -> Vec<String> {
        self.engine.state.scalar_functions().keys().cloned().collect()
    }

    fn higher_order_function_names(&self) -> Vec<String> {
        self.engine.state.higher_order_functions().keys().cloned().collect()
    }

    fn udaf_names(&self) -> Vec<String> {
        self.engine.state.aggregate_functions().keys().cloned().collect()
    }

    fn udwf_names(&self) -> Vec<String> {
        self.engine.state.window_functions().keys().cloned().collect()
    }
}
