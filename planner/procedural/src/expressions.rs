//! Evaluates expressions, and converts values to declared types.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use quorate_bind::Declared;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::relations::Named;
use quorate_types::text::to_text;
use quorate_types::{PgType, RowType};

use crate::Request;
use crate::activation::Activation;
use crate::plans::{Lent, Plan, Visible, binder, parsed};
use crate::program::QueryId;
use crate::values::{Typed, Value};

/// The conversions whose instances a call keeps, and the largest value that one of them may hold.
const CONVERSIONS_KEPT: usize = 16;
const KEPT_BYTES_MAX: usize = 1 << 10;

fn failed_before() -> SqlError {
    SqlError::internal("an expression is used after its failure")
}

impl Lent {
    /// Copies the variables into the parameters. False if one has another type by now.
    #[inline]
    fn load(&mut self, values: &[Value]) -> SqlResult<bool> {
        let Some(scalar) = &mut self.scalar else { return Ok(false) };
        for (place, input) in self.plan.inputs.iter().enumerate() {
            let value = &values[input.variable];
            if value.ty != input.ty {
                return Ok(false);
            }
            value.read(input.field, scalar.param(place))?;
        }
        Ok(true)
    }

    #[inline]
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<SqlResult<Datum<'static>>> {
        self.plan.calls.reads.note();
        let value = self.scalar.as_mut().ok_or_else(failed_before)?.poll(cx);
        if matches!(value, Poll::Ready(Err(_))) {
            self.scalar = None;
        }
        value
    }
}

impl Activation {
    /// The value of an expression of this type that has been evaluated before and needs no session.
    #[inline]
    pub fn value_at_once(
        &mut self,
        query: QueryId,
        ty: PgType,
    ) -> SqlResult<Option<Datum<'static>>> {
        let Some(lent) =
            self.lent[query].as_mut().filter(|lent| !lent.needs_session && lent.ty == ty)
        else {
            return Ok(None);
        };
        if !lent.load(&self.values)? {
            return Ok(None);
        }
        match lent.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(value) => value.map(Some),
            Poll::Pending => Err(SqlError::internal("an expression without a session waits")),
        }
    }

    /// The value of an expression whose parameters are set.
    async fn computed(&mut self, lent: &mut Lent) -> SqlResult<Datum<'static>> {
        if !lent.needs_session {
            return poll_fn(|cx| lent.poll(cx)).await;
        }
        let calls = lent.plan.calls;
        let txn = if calls.has_routines { self.next_txn() } else { Arc::clone(&self.txn) };
        self.host.admit(&lent.plan.demands, &*txn)?;
        lent.scalar.as_mut().ok_or_else(failed_before)?.start(self.run_with(txn));
        let value = poll_fn(|cx| lent.poll(cx)).await;
        lent.scalar.iter_mut().for_each(quorate_rows::Scalar::release);
        self.follow(calls).await.and(value)
    }

    /// Follows what the calls of an expression or a statement may have done to the session.
    pub async fn follow(&mut self, calls: quorate_bind::tree::Calls) -> SqlResult<()> {
        if calls.configures && !self.nesting.is_read_only {
            self.request(Request::Refresh).await?;
        }
        self.refresh();
        Ok(())
    }

    /// The value of an expression. If it needs no plan, it is bound for the type that is `wanted`.
    pub async fn evaluate(
        &mut self,
        query: QueryId,
        wanted: Option<&Declared>,
    ) -> SqlResult<Typed> {
        let mut kept = self.lent[query].take();
        if !kept.as_mut().map_or(Ok(false), |lent| lent.load(&self.values))? {
            let plan = self.expression_plan(query, wanted)?;
            kept = Lent::of(&plan)?;
            match &mut kept {
                Some(lent) => _ = lent.load(&self.values)?,
                None => return Box::pin(self.only_value(plan, query, wanted)).await,
            }
        }
        let (mut lent, plans) = (kept.ok_or_else(failed_before)?, Arc::as_ptr(&self.plans).addr());
        let value = (self.computed(&mut lent).await?, lent.ty);
        self.lent[query] = Some(lent).filter(|_| plans == Arc::as_ptr(&self.plans).addr());
        Ok(value)
    }

    fn expression_plan(&self, query: QueryId, wanted: Option<&Declared>) -> SqlResult<Arc<Plan>> {
        let (program, values) = (&self.compiled.program, &self.values);
        self.plans.of(query, values, &*self.host, || {
            let sql = &program.queries[query];
            let (statement, visible) =
                (parsed(&sql.text)?, Visible { program, scope: sql.scope, values });
            let tree = statement.tree_with_literals().ok();
            match tree
                .and_then(|tree| binder(&*self.host).with_variables(&visible).value(&tree, wanted))
            {
                Some(value) => Plan::expression(value),
                None => Plan::statement(statement, &visible, Some(2), &*self.host),
            }
        })
    }

    async fn only_value(
        &mut self,
        mut plan: Arc<Plan>,
        query: QueryId,
        wanted: Option<&Declared>,
    ) -> SqlResult<Typed> {
        let mut outcome = loop {
            let done = self.execute(&plan, None, false).await;
            if !self.has_caught_up().await {
                break done?;
            }
            plan = self.expression_plan(query, wanted)?;
        };
        let columns = outcome.columns();
        let [column] = &*columns else {
            return Err(SqlError::syntax(format!("query returned {} columns", columns.len())));
        };
        let null = (Datum::Null, column.ty);
        let first = outcome.next().await?.and_then(|mut values| values.pop());
        match outcome.next().await? {
            Some(_) => Err(SqlError::new(
                SqlState::CARDINALITY_VIOLATION,
                "query returned more than one row",
            )),
            None => Ok(first.unwrap_or(null)),
        }
    }

    pub async fn value_as(&mut self, query: QueryId, ty: PgType) -> SqlResult<Datum<'static>> {
        let wanted = ty.into();
        let value = self.evaluate(query, Some(&wanted)).await?;
        self.converted(value, &wanted).await
    }

    pub async fn is_true(&mut self, condition: QueryId) -> SqlResult<bool> {
        Ok(self.value_as(condition, PgType::Bool).await? == Datum::Bool(true))
    }

    /// The value of an expression as a client would see it.
    pub async fn text(&mut self, query: QueryId) -> SqlResult<Option<String>> {
        let (value, ty) = self.evaluate(query, None).await?;
        match ty {
            // Their names are in the catalog.
            _ if Named::of(ty).is_some() => {
                to_text(&self.converted((value, ty), &PgType::Text.into()).await?, PgType::Text)
            }
            _ => to_text(&value, ty),
        }
    }

    /// Converts a value as an assignment does.
    pub async fn converted(
        &mut self,
        (mut value, mut from): Typed,
        to: &Declared,
    ) -> SqlResult<Datum<'static>> {
        if to.domain.is_none() && (from == to.ty || value.is_null()) {
            return Ok(value);
        }
        if let Some(given) = RowType::in_type(from)
            && let Some(row) = RowType::in_type(to.ty).filter(|row| *row != given)
            && !value.is_null()
        {
            let fields = given.unpack(value.bytes()?)?.into_iter().zip(given.types()).collect();
            value = row.pack(&Box::pin(self.fields(fields, row)).await?)?.into();
            from = to.ty;
            if to.domain.is_none() {
                return Ok(value);
            }
        }
        let types = (from, to.ty);
        let kept = self.conversions.iter().position(|(known, _)| *known == types);
        let mut lent = match kept.filter(|_| to.domain.is_none()) {
            Some(place) => self.conversions.swap_remove(place).1,
            None => Lent::of(&self.plans.conversion(from, to, &*self.host)?)?
                .ok_or_else(failed_before)?,
        };
        let is_small = value.length() <= KEPT_BYTES_MAX;
        *lent.scalar.as_mut().ok_or_else(failed_before)?.param(0) = value;
        if lent.needs_session || to.domain.is_some() {
            return Box::pin(self.computed(&mut lent)).await;
        }
        let value = poll_fn(|cx| lent.poll(cx)).await?;
        if is_small && self.conversions.len() < CONVERSIONS_KEPT {
            self.conversions.push((types, lent));
        }
        Ok(value)
    }

    /// Converts values to the fields of a row. Fields without a value are NULL.
    pub async fn fields(
        &mut self,
        values: Vec<Typed>,
        to: RowType,
    ) -> SqlResult<Vec<Datum<'static>>> {
        let (mut values, mut fields) = (values.into_iter(), Vec::new());
        for (_, ty) in &to.def().fields {
            fields.push(
                self.converted(values.next().unwrap_or((Datum::Null, *ty)), &(*ty).into()).await?,
            );
        }
        Ok(fields)
    }
}
