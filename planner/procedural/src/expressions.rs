//! Evaluates expressions that need no plan, and converts values to declared types.

use std::future::poll_fn;
use std::sync::Arc;

use quorate_bind::Declared;
use quorate_rows::Scalar;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::{PgType, RowType};

use crate::activation::Activation;
use crate::plans::{Plan, Work};

impl Activation {
    /// The value of an expression whose parameters are set.
    async fn value_with_session(
        &self,
        plan: &Plan,
        scalar: &mut Scalar,
    ) -> SqlResult<Datum<'static>> {
        let txn = if plan.calls.has_routines { self.next_txn() } else { Arc::clone(&self.txn) };
        self.host.admit(&plan.demands, &*txn)?;
        scalar.start(self.run_with(txn));
        let value = poll_fn(|cx| scalar.poll(cx)).await;
        scalar.release();
        value
    }

    /// Converts a value as an assignment does.
    pub async fn converted(
        &mut self,
        value: Datum<'static>,
        from: PgType,
        to: &Declared,
    ) -> SqlResult<Datum<'static>> {
        if to.domain.is_none() && (from == to.ty || value.is_null()) {
            return Ok(value);
        }
        if let (Some(from), Some(to)) = (RowType::in_type(from), RowType::in_type(to.ty))
            && from != to
            && !value.is_null()
        {
            let fields = from.unpack(value.bytes()?)?.into_iter().zip(from.types()).collect();
            return Ok(to.pack(&Box::pin(self.fields(fields, to)).await?)?.into());
        }
        let plan = self.plans.conversion(from, to, &*self.host)?;
        let Work::Expression(expression) = &plan.work else {
            return Err(SqlError::internal("a conversion with a plan"));
        };
        let mut scalar = expression.lend(1)?;
        *scalar.param(0) = value;
        let value = match expression.needs_session {
            true => Box::pin(self.value_with_session(&plan, &mut scalar)).await?,
            false => poll_fn(|cx| scalar.poll(cx)).await?,
        };
        expression.give_back(scalar);
        Ok(value)
    }

    /// Converts values to the fields of a row. Fields without a value are NULL.
    pub async fn fields(
        &mut self,
        values: Vec<(Datum<'static>, PgType)>,
        to: RowType,
    ) -> SqlResult<Vec<Datum<'static>>> {
        let (mut values, mut fields) = (values.into_iter(), Vec::new());
        for (_, ty) in &to.def().fields {
            let (value, from) = values.next().unwrap_or((Datum::Null, *ty));
            fields.push(self.converted(value, from, &(*ty).into()).await?);
        }
        Ok(fields)
    }
}
