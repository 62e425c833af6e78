//! The plans of the SQL in a body, and their cache.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use quorate_bind::tree::{
    Body, Calls, Expr, Input, Kind, Op, OutColumn, Procedure, TransitionTable,
};
use quorate_bind::{Binder, BoundValue, Declared, Precedence, Variables};
use quorate_catalog::store::lookups::Dependencies;
use quorate_commands::{Statement, StatementKind, parse};
use quorate_rows::plan::{Variants, simplify};
use quorate_rows::statistics::Basis;
use quorate_rows::{Demands, Scalar};
use quorate_types::collation::CollationId;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::names::QualifiedName;
use quorate_types::simple::composite::Lease;
use quorate_types::{PgType, RowType, style};

use crate::Host;
use crate::program::{Program, QueryId, Scope, VariableId};
use crate::values::Value;

/// The plans that one query keeps for different types of its records.
const PLANS_MAX: usize = 8;

/// The instances that an expression keeps for its next evaluations.
const POOL_MAX: usize = 16;

/// The variables that a query can read.
pub(crate) struct Visible<'a> {
    pub program: &'a Program,
    pub scope: Scope,
    pub values: &'a [Value],
}

impl Variables for Visible<'_> {
    fn find(&self, name: &[String]) -> Option<(usize, usize)> {
        let has_fields = |variable: usize| {
            let ty = self.values[variable].ty;
            ty == PgType::Unknown || RowType::in_type(ty).is_some()
        };
        self.program.find(self.scope, name, has_fields)
    }

    fn type_of(&self, variable: usize) -> PgType {
        self.values[variable].ty
    }

    fn collation_of(&self, variable: usize) -> CollationId {
        self.program.collations.get(variable).copied().unwrap_or_default()
    }

    fn precedence(&self) -> Precedence {
        self.program.precedence
    }

    fn is_resolved(&self) -> bool {
        self.program.is_resolved
    }

    fn is_built_in(&self) -> bool {
        self.program.is_built_in
    }

    fn transition_tables(&self) -> &[TransitionTable] {
        &self.program.transition_tables
    }
}

/// The values after `USING`, which a dynamic statement reads as `$n`.
pub(crate) struct Using<'a>(pub &'a [Value], pub &'a Program);

impl Variables for Using<'_> {
    fn find(&self, name: &[String]) -> Option<(usize, usize)> {
        let place = name[0].strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)?;
        (place < self.0.len()).then_some((place, 1))
    }

    fn type_of(&self, variable: usize) -> PgType {
        self.0[variable].ty
    }

    fn precedence(&self) -> Precedence {
        Precedence::Column
    }

    fn transition_tables(&self) -> &[TransitionTable] {
        &self.1.transition_tables
    }
}

#[derive(Debug)]
pub(crate) struct Plan {
    pub inputs: Vec<Input>,
    pub demands: Demands,
    pub calls: Calls,
    pub work: Work,
}

#[derive(Debug)]
pub(crate) enum Work {
    Expression(Expression),
    Statement {
        plans: Variants,
        columns: Option<Arc<[OutColumn]>>,
        procedure: Option<Procedure>,
    },
    /// A statement without a plan, such as DDL, and the variables that its query may read.
    Command(Box<Statement>, Scope),
}

/// An expression that is evaluated without a plan.
pub(crate) struct Expression {
    expr: Expr,
    pub ty: PgType,
    /// Whether it needs the session or privileges.
    pub needs_session: bool,
    /// The fields of a row that have a domain, with their places.
    pub domain_fields: Arc<[(usize, Declared)]>,
    pool: Mutex<Vec<Scalar>>,
}

impl std::fmt::Debug for Expression {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.expr.fmt(f)
    }
}

/// An instance of an expression, which goes back to the pool unless an evaluation has failed.
pub(crate) struct Lent {
    pub plan: Arc<Plan>,
    pub scalar: Option<Scalar>,
    pub ty: PgType,
    pub needs_session: bool,
}

impl Lent {
    /// `None` if the plan is that of a statement.
    pub fn of(plan: &Arc<Plan>) -> SqlResult<Option<Box<Self>>> {
        let Work::Expression(expression) = &plan.work else { return Ok(None) };
        let pooled = expression.pool.lock().pop();
        let scalar = pooled.map_or_else(|| Scalar::new(&expression.expr, plan.inputs.len()), Ok)?;
        Ok(Some(Box::new(Self {
            plan: Arc::clone(plan),
            scalar: Some(scalar),
            ty: expression.ty,
            needs_session: expression.needs_session,
        })))
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        if let (Work::Expression(expression), Some(mut scalar)) =
            (&self.plan.work, self.scalar.take())
        {
            scalar.release();
            let mut pool = expression.pool.lock();
            if pool.len() < POOL_MAX {
                pool.push(scalar);
            }
        }
    }
}

/// The only statement of a text.
pub(crate) fn parsed(text: &str) -> SqlResult<Statement> {
    parse(text)?.pop().ok_or_else(|| SqlError::internal("a text without a statement"))
}

/// Whether a command may name a transition table. The session would look for a stored relation.
fn reads_transition_table(statement: &Statement, variables: &dyn Variables) -> bool {
    let is_named = |name: &str| {
        quorate_catalog::expressions::mentions(&statement.text, &QualifiedName::public(name))
    };
    variables.transition_tables().iter().any(|table| is_named(&table.name))
}

pub(crate) fn binder(host: &dyn Host) -> Binder<'_> {
    Binder::new(host.context(), host.purpose(), Vec::new())
}

impl Plan {
    /// Plans a statement. A query returns no more than `limit` rows.
    pub fn statement(
        statement: Statement,
        variables: &dyn Variables,
        limit: Option<i32>,
        host: &dyn Host,
    ) -> SqlResult<Self> {
        let binder = binder(host).with_variables(variables);
        let explains =
            statement.text.get(..7).is_some_and(|start| start.eq_ignore_ascii_case("explain"));
        let mut bound = match &statement.kind {
            _ if statement.as_of.is_some() => {
                return Err(SqlError::unsupported("AS OF SYSTEM TIME in a routine"));
            }
            StatementKind::Do(body, tag) => binder.block(body, tag)?,
            StatementKind::Plan if !explains => {
                binder.leasing_row_types().statement(&statement.tree_with_literals()?)?
            }
            _ if reads_transition_table(&statement, variables) => {
                return Err(SqlError::unsupported("a transition table in this command"));
            }
            _ => {
                let (inputs, demands, calls) = Default::default();
                return Ok(Self {
                    inputs,
                    demands,
                    calls,
                    work: Work::Command(Box::new(statement), None),
                });
            }
        };
        // A variable may keep a value longer than the plan exists.
        bound.results.iter().flatten().for_each(|column| Lease::forever(column.ty));
        if bound.current_of.is_some() {
            return Err(SqlError::unsupported("WHERE CURRENT OF in a routine"));
        }
        if let (Body::Query(query), Some(rows)) = (&mut bound.body, limit) {
            let count = Expr::int(rows);
            let offset = Expr::null(PgType::Int8);
            query.rel =
                std::mem::take(&mut query.rel).then(Op::Limit { count, offset, ties: Vec::new() });
        }
        let inputs = std::mem::take(&mut bound.inputs);
        let columns = bound.results.take().map(Arc::from);
        let demands = Demands::of(&bound, host.context().catalog);
        let calls = bound.calls;
        let procedure = bound.procedure.take();
        let plans = Variants::new(host.planning(), bound, &[], false)?;
        Ok(Self { inputs, demands, calls, work: Work::Statement { plans, columns, procedure } })
    }

    pub fn expression(
        BoundValue { mut expr, domain_fields, inputs, needs, mut calls }: BoundValue,
    ) -> SqlResult<Self> {
        let ty = expr.ty;
        calls.reads.add_expr(&expr);
        simplify(&mut expr)?;
        let needs_session = !needs.is_empty()
            || expr.needs_session()
            || expr.contains(&|part| matches!(part.kind, Kind::Session(_)));
        let domain_fields = domain_fields.into();
        let pool = Mutex::default();
        let work = Work::Expression(Expression { expr, ty, needs_session, domain_fields, pool });
        Ok(Self { inputs, demands: Demands { needs, ..Demands::default() }, calls, work })
    }

    pub fn in_scope(mut self, visible: Scope) -> Self {
        if let Work::Command(_, scope) = &mut self.work {
            *scope = visible;
        }
        self
    }

    /// The variable, if the plan is that of an expression which is nothing else.
    pub fn only_variable(&self) -> Option<VariableId> {
        let Work::Expression(Expression { expr, .. }) = &self.work else { return None };
        let Kind::Param(place) = &expr.kind else { return None };
        self.inputs.get(*place).filter(|input| input.field.is_none()).map(|input| input.variable)
    }

    /// The result columns, if the statement returns rows.
    pub fn columns(&self) -> Option<&[OutColumn]> {
        if let Work::Statement { columns, .. } = &self.work { columns.as_deref() } else { None }
    }

    /// Whether the variables still have the types, and the tables the statistics, of the plan.
    #[inline]
    pub fn fits(&self, values: &[Value]) -> bool {
        self.inputs.iter().all(|input| values[input.variable].ty == input.ty)
            && match &self.work {
                Work::Statement { plans, .. } => {
                    plans.first().planned().bases.iter().all(Basis::holds)
                }
                Work::Expression(_) | Work::Command(..) => true,
            }
    }
}

/// A plan, and the parts of the catalog that it was made from.
type Kept = (Arc<Plan>, Dependencies);

/// A type, and the plan that converts to it.
type Conversion = (Declared, Kept);

/// The plans of a program under one set of settings.
#[derive(Debug)]
pub(crate) struct Plans {
    queries: Vec<RwLock<Vec<Kept>>>,
    conversions: RwLock<HashMap<PgType, Vec<Conversion>>>,
}

impl Plans {
    pub fn new(program: &Program) -> Arc<Self> {
        Arc::new(Self {
            queries: program.queries.iter().map(|_| RwLock::default()).collect(),
            conversions: RwLock::default(),
        })
    }

    /// The plan of a query for the current role, and the current types of its variables.
    pub fn of(
        &self,
        query: QueryId,
        values: &[Value],
        host: &dyn Host,
        make: impl FnOnce() -> SqlResult<Plan>,
    ) -> SqlResult<Arc<Plan>> {
        let catalog = host.context().catalog;
        let fits = |(plan, dependencies): &&Kept| {
            plan.fits(values)
                && plan.demands.viewer.is_none_or(|viewer| host.purpose().viewer == Some(viewer))
                && dependencies.hold_in(catalog)
        };
        if let Some((plan, _)) = self.queries[query].read().iter().find(fits) {
            return Ok(Arc::clone(plan));
        }
        // All sessions use the plan, so no literal in it may mean the present.
        let timeless = || style::fixed(style::current(), make);
        let (plan, dependencies) = Dependencies::record(catalog, timeless);
        let plan = Arc::new(plan?);
        let mut kept = self.queries[query].write();
        kept.truncate(PLANS_MAX - 1);
        kept.insert(0, (Arc::clone(&plan), dependencies));
        Ok(plan)
    }

    pub fn conversion(&self, from: PgType, to: &Declared, host: &dyn Host) -> SqlResult<Arc<Plan>> {
        let catalog = host.context().catalog;
        let fits =
            |(known, (_, dependencies)): &&Conversion| known == to && dependencies.hold_in(catalog);
        if let Some((_, (plan, _))) =
            self.conversions.read().get(&from).into_iter().flatten().find(fits)
        {
            return Ok(Arc::clone(plan));
        }
        let make = || Plan::expression(binder(host).conversion(from, to)?);
        let (plan, dependencies) = Dependencies::record(catalog, make);
        let plan = Arc::new(plan?);
        let mut all = self.conversions.write();
        let kept = all.entry(from).or_default();
        kept.retain(|(known, _)| known != to);
        kept.push((to.clone(), (Arc::clone(&plan), dependencies)));
        Ok(plan)
    }
}
