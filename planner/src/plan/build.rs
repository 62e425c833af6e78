//! From one statement to a plan template: names, parameter types, passes.

use std::cell::RefCell;
use std::collections::HashSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::datatypes::FieldRef;
use datafusion::catalog::TableProvider;
use datafusion::catalog::default_table_source::provider_as_source;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan, TableSource};
use quorate_batch::error::OrSql as _;
use quorate_batch::exec::Slot;
use quorate_batch::statistics::{Basis, Statistics};
use quorate_catalog::defs::{Reads, ViewDef};
use quorate_catalog::views::refuse_write;
use quorate_catalog::{CatalogSnapshot, ObjectId, TableDef};
use quorate_syntax::locking::LockStrength;
use quorate_syntax::names::folded;
use quorate_syntax::walk;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::{PUBLIC, in_schema};
use sqlparser::ast;

use super::around::Around;
use super::engine::{Engine, Names, PartsOf};
use super::informed::informed;
use super::instance::Template;
use crate::names::{self, Output};
use crate::parse::{LockClause, Overriding};

/// Parameters a statement may have (the wire protocol's limit).
const PARAMS_MAX: usize = 65_535;

/// A column of a result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutColumn {
    /// The column's name.
    pub name: String,
    /// The column's type, with the modifier if it is a plain column.
    pub ty: PgType,
    /// The table it is a column of; 0 if it is none.
    pub table_oid: u32,
    /// Which column of the table, from 1; 0 if it is none.
    pub column_no: i16,
}

/// What planning one statement knows and learns.
pub struct Build<'a> {
    /// DataFusion.
    pub engine: &'a Arc<Engine>,
    /// The tables.
    pub catalog: &'a Arc<CatalogSnapshot>,
    /// `current_database()`
    pub database: &'a str,
    /// Types of the parameters, as far as they are known.
    pub params: Vec<Option<PgType>>,
    /// From this one on they are literals of its text.
    pub first_literal: usize,
    /// The statement's locking clauses.
    pub locks: Vec<LockClause>,
    /// Whether the statement reads at a past timestamp.
    pub past: bool,
    /// `OVERRIDING … VALUE`
    pub overriding: Overriding,
    /// The columns of the query that was planned last.
    pub outputs: Vec<Output>,
    /// The tables and views that it names.
    pub reads: Reads,
    /// The view whose query it is: columns that are younger are not there.
    pub inside: Option<Arc<ViewDef>>,
    /// Whether the statement fills a materialized view.
    pub fills: bool,
    /// Whether the statement is the query of a cursor.
    pub cursor: bool,
    /// whose rows end with the primary key of this table.
    pub keyed_by: Option<ObjectId>,
    /// What finds the computed parts of indexes, by which its rows may be found.
    pub parts_of: Option<PartsOf>,
    /// What is around it, and what of it runs before the rest.
    pub around: Around,
    /// The strongest lock of a subquery.
    pub locked: Option<LockStrength>,
    /// What is known of the rows of tables,
    pub statistics: Option<&'a Statistics>,
    /// and what of that it has gone by.
    pub bases: RefCell<Vec<Basis>>,
}

/// What [`Scope::own`] is called: no table that a client names is taken for it, in whatever
/// subquery.
pub const OWN_TABLE: &str = "\"quorate_own\".\"rows\"";

/// Names of one SELECT that are not in the catalog.
#[derive(Default)]
pub struct Scope {
    /// The table called [`OWN_TABLE`].
    pub own: Option<Arc<dyn TableSource>>,
    /// The rows go to the client, which receives the column names from [`Build::columns`].
    pub for_client: bool,
}

impl Scope {
    /// With a table of the statement's own.
    pub fn of(own: impl TableProvider + 'static) -> Self {
        Self { own: Some(provider_as_source(Arc::new(own))), for_client: false }
    }

    /// The same for rows that go to the client.
    #[must_use]
    pub fn for_client(self) -> Self {
        Self { for_client: true, ..self }
    }
}

impl<'a> Build<'a> {
    /// The planning of a statement without parameters.
    pub fn new(
        engine: &'a Arc<Engine>,
        catalog: &'a Arc<CatalogSnapshot>,
        database: &'a str,
    ) -> Self {
        Self {
            engine,
            catalog,
            database,
            params: vec![],
            first_literal: usize::MAX,
            locks: vec![],
            past: false,
            overriding: Overriding::Nothing,
            outputs: vec![],
            reads: vec![],
            inside: None,
            fills: false,
            cursor: false,
            keyed_by: None,
            parts_of: None,
            around: Around::default(),
            locked: None,
            statistics: None,
            bases: RefCell::default(),
        }
    }

    /// What the names of the statement stand for, beside a table of its own.
    pub fn names(&self, own: Option<Arc<dyn TableSource>>) -> Names<'a> {
        let mut names = Names::new(self.engine, self.catalog, self.database);
        names.past = self.past;
        names.parts_of = self.parts_of;
        names.own = own;
        names.handed.clone_from(&self.around.handed);
        names.inside.clone_from(&self.inside);
        names
    }
}

impl Build<'_> {
    /// The table of a name in a statement that writes to it.
    pub fn target(&self, name: &ast::ObjectName) -> SqlResult<Arc<TableDef>> {
        let parts: Vec<String> =
            name.0.iter().filter_map(|part| part.as_ident()).map(folded).collect();
        let (schema, table) = match parts.as_slice() {
            [table] => (PUBLIC, table),
            [schema, table] => (schema.as_str(), table),
            [_, schema, table] => (schema.as_str(), table),
            _ => return Err(SqlError::syntax("improper qualified name")),
        };
        if schema == "pg_catalog" || schema == "information_schema" {
            let message = format!("permission denied: \"{table}\" is a system catalog");
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        let full = in_schema(schema, table);
        let found = self.catalog.table(&full);
        if found.is_some_and(|table| table.partitioning.is_some()) {
            let what = "this statement on a partitioned table";
            return Err(SqlError::unsupported(what).with_hint("Name the partition."));
        }
        if let Some(table) = found.filter(|_| !self.fills) {
            refuse_write(table)?;
        }
        if found.is_none() && self.catalog.view(&full).is_some() {
            return Err(SqlError::unsupported("writing to a view"));
        }
        found.cloned().ok_or_else(|| {
            let message = format!("relation \"{}\" does not exist", parts.join("."));
            SqlError::new(SqlState::UNDEFINED_TABLE, message)
        })
    }

    /// The table of a name, if that is partitioned.
    pub fn partitioned(&self, name: &ast::ObjectName) -> Option<Arc<TableDef>> {
        let parts: Vec<String> =
            name.0.iter().filter_map(|part| part.as_ident()).map(folded).collect();
        let full = match parts.as_slice() {
            [table] => in_schema(PUBLIC, table),
            [.., schema, table] => in_schema(schema, table),
            [] => return None,
        };
        self.catalog.table(&full).filter(|table| table.partitioning.is_some()).cloned()
    }

    /// DataFusion's plan of a query, with all parameter types settled.
    pub fn logical(&mut self, statement: ast::Statement, scope: Scope) -> SqlResult<LogicalPlan> {
        let mut statement = statement;
        if let ast::Statement::Query(query) = &mut statement {
            self.around.put_around(query)?;
        }
        super::qualified::strip(&mut statement, self.catalog)?;
        super::calls::check(&statement, self.engine.state())?;
        let names = self.names(scope.own);
        if let ast::Statement::Query(query) = &mut statement {
            self.outputs = names::bind(query, &names, scope.for_client)?;
            self.reads = std::mem::take(&mut *names.reads.lock());
        }
        super::meaning::readable(&mut statement)?;
        self.check_unread(&statement, &names)?;
        let plan = self.engine.logical(statement.clone(), &names, &self.params).map_err(shown)?;
        let typed = match self.params.iter().all(|ty| is_known(*ty)) {
            true => Ok(None),
            false => self.typed(&plan).map(Some),
        };
        // Where it has no meaning, the reason is not that parameters would be text.
        let (typed, wrong) = typed.map_or_else(|error| (None, Some(error)), |typed| (typed, None));
        let has_literals = self.params.iter().skip(self.first_literal).any(|ty| !is_known(*ty));
        if let Some(wrong) = wrong.as_ref().filter(|_| has_literals) {
            // It is planned again as it is written.
            return Err(wrong.clone());
        }
        if self.learn(typed.as_ref().unwrap_or(&plan))? {
            let again = self.engine.logical(statement, &names, &self.params);
            let fails = |plan: &LogicalPlan| super::meaning::meaning(plan.clone()).is_err();
            return match wrong {
                Some(wrong) if again.as_ref().map_or(true, fails) => Err(shown(wrong)),
                _ => again.map_err(shown),
            };
        }
        Ok(plan)
    }

    /// Queries of a WITH that nothing reads have to make sense, too.
    fn check_unread(&self, statement: &ast::Statement, names: &Names<'_>) -> SqlResult<()> {
        let ast::Statement::Query(query) = statement else { return Ok(()) };
        let Some(with) = &query.with else { return Ok(()) };
        for (i, of) in with.cte_tables.iter().enumerate() {
            let read = walk::relations(statement, |relation| match relation.0.as_slice() {
                [part] if part.as_ident().is_some_and(|name| *name == of.alias.name) => {
                    ControlFlow::Break(())
                }
                _ => ControlFlow::Continue(()),
            });
            if read.is_break() {
                continue;
            }
            let mut alone = of.query.clone();
            if i > 0 {
                let mut before = with.clone();
                before.cte_tables.truncate(i);
                before.cte_tables.extend(alone.with.take().into_iter().flat_map(|w| w.cte_tables));
                alone.with = Some(before);
            }
            let alone = ast::Statement::Query(alone);
            let plan = self.engine.logical(alone, names, &self.params).map_err(shown)?;
            super::meaning::meaning(plan)?;
        }
        Ok(())
    }

    /// The plan with the types that its parameters take where they stand: what DataFusion found is
    /// forgotten, and PostgreSQL's meaning tells them.
    fn typed(&self, plan: &LogicalPlan) -> SqlResult<LogicalPlan> {
        let forget = |expr: Expr| {
            let Expr::Placeholder(mut placeholder) = expr else { return Ok(Transformed::no(expr)) };
            if let Some(Slot::Param(i)) = Slot::parse(&placeholder.id)
                && !is_known(self.params.get(i).copied().flatten())
            {
                placeholder.field = None;
            }
            Ok(Transformed::yes(Expr::Placeholder(placeholder)))
        };
        let open = plan
            .clone()
            .transform_up_with_subqueries(|node| match node {
                // Nodes of ours and VALUES are typed already.
                LogicalPlan::Extension(_) | LogicalPlan::Values(_) => Ok(Transformed::no(node)),
                node => node.map_expressions(|expr| expr.transform_up(forget)),
            })
            .or_sql()?;
        super::meaning::meaning(open.data)
    }

    /// The template of a plan.
    pub fn template(&self, mut plan: LogicalPlan) -> SqlResult<Arc<Template>> {
        if let Some(statistics) = self.statistics {
            let bases;
            (plan, bases) = informed(plan, statistics)?;
            self.bases.borrow_mut().extend(bases);
        }
        Template::new(Arc::clone(self.engine), self.engine.optimize(plan)?)
    }

    /// Sets the type of a parameter that a target column gives it.
    pub fn expect(&mut self, expr: &ast::Expr, ty: PgType) {
        if let Some(i) = parameter_index(expr) {
            if self.params.len() <= i {
                self.params.resize(i + 1, None);
            }
            let known = &mut self.params[i];
            if !is_known(*known) {
                *known = Some(ty.without_modifier());
            }
        }
    }

    /// The types of all parameters.
    pub fn param_types(&self) -> Vec<PgType> {
        self.params.iter().map(|ty| ty.unwrap_or(PgType::Text)).collect()
    }

    /// Takes over what DataFusion found out about parameters; whether the plan must be made again.
    fn learn(&mut self, plan: &LogicalPlan) -> SqlResult<bool> {
        let mut found: Vec<(usize, Option<PgType>)> = Vec::new();
        plan.apply_with_subqueries(|node| {
            let limit = matches!(node, LogicalPlan::Limit(_));
            node.apply_expressions(|expr| {
                expr.apply(|expr| {
                    if let Expr::Cast(cast) = expr
                        && let Expr::Placeholder(inner) = cast.expr.as_ref()
                        && inner.field.is_none()
                        && let Some(Slot::Param(i)) = Slot::parse(&inner.id)
                    {
                        found.push((i, PgType::of_field(&cast.field).ok()));
                    }
                    if let Expr::Placeholder(placeholder) = expr
                        && let Some(Slot::Param(i)) = Slot::parse(&placeholder.id)
                    {
                        let field = placeholder.field.as_ref();
                        let known = field.and_then(|field| PgType::of_field(field).ok());
                        found.push((i, known.or(limit.then_some(PgType::Int8))));
                    }
                    Ok(TreeNodeRecursion::Continue)
                })
            })
        })
        .or_sql()?;
        let before = self.params.clone();
        let here: HashSet<usize> = found.iter().map(|(i, _)| *i).collect();
        for (i, ty) in found {
            if i >= PARAMS_MAX {
                let message = format!("there is no parameter ${}", i + 1);
                return Err(SqlError::new(SqlState::UNDEFINED_PARAMETER, message));
            }
            if self.params.len() <= i {
                self.params.resize(i + 1, None);
            }
            let known = &mut self.params[i];
            if !is_known(*known) {
                *known = ty.filter(|ty| *ty != PgType::Unknown).map(|ty| ty.without_modifier());
            }
        }
        // What nothing gave a type is text, as for PostgreSQL; other parts of the statement have
        // parameters of their own.
        for i in here.into_iter().filter(|i| !is_known(before.get(*i).copied().flatten())) {
            let known = &mut self.params[i];
            if !is_known(*known) {
                *known = Some(PgType::Text);
            }
        }
        Ok(before != self.params)
    }

    /// The columns of the result of the query that was planned last.
    pub fn columns(&self, template: &Template) -> SqlResult<Vec<OutColumn>> {
        let column = |(output, field): (&Output, &FieldRef)| {
            let ty = match PgType::shown_of_field(field)? {
                PgType::Unknown => PgType::Text,
                ty => ty,
            };
            let place = output.origin.map_or((0, 0), |at| (at.table_oid, at.column_no));
            let (table_oid, column_no) = place;
            Ok(OutColumn { name: output.name.clone(), ty, table_oid, column_no })
        };
        self.outputs.iter().zip(template.schema().fields()).map(column).collect()
    }
}

/// Whether a parameter has a type.
fn is_known(ty: Option<PgType>) -> bool {
    ty.is_some_and(|ty| ty != PgType::Unknown)
}

/// An error of DataFusion's, which may tell names as they are in the plan.
fn shown(mut error: SqlError) -> SqlError {
    error.message = names::shown(&error.message);
    error
}

/// The parameter an expression is, counted from 0.
pub fn parameter_index(expr: &ast::Expr) -> Option<usize> {
    match expr {
        ast::Expr::Value(value) => match &value.value {
            ast::Value::Placeholder(id) => match Slot::parse(id)? {
                Slot::Param(i) if i < PARAMS_MAX => Some(i),
                _ => None,
            },
            _ => None,
        },
        ast::Expr::Nested(inner) => parameter_index(inner),
        _ => None,
    }
}
