//! Starts a call, and keeps nested calls from exhausting the stack.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use quorate_bind::tree::RoutineCall;
use quorate_catalog::kv::KvTxn;
use quorate_catalog::routines::{Language, RoutineKind};
use quorate_rows::{Firing, Nesting, Returned, RowBuffer, Run};
use quorate_types::PgType;
use quorate_types::array::PgArray;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;

use crate::Host;
use crate::activation::Activation;
use crate::domains::Origin;
use crate::values::{Content, Value};

/// The most routines that may run inside one another.
const DEPTH_MAX: u16 = 2000;

/// The calls that a trigger or a block with handlers counts as. Both wait for the session or for a
/// range, and each wait takes time for every enclosing call.
pub(crate) const WAITING_DEPTH: u16 = 4;

/// A future that is polled and dropped on a stack that grows as needed.
struct Nested<'a, T>(Option<BoxFuture<'a, T>>);

impl<T> Future for Nested<'_, T> {
    type Output = T;

    #[recursive::recursive]
    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        self.0.as_mut().map_or(Poll::Pending, |future| future.as_mut().poll(cx))
    }
}

impl<T> Drop for Nested<'_, T> {
    #[recursive::recursive]
    fn drop(&mut self) {
        self.0 = None;
    }
}

/// Wraps work that may contain itself to any depth.
pub fn nested<'a, T: 'a>(future: impl Future<Output = T> + Send + 'a) -> BoxFuture<'a, T> {
    Box::pin(Nested(Some(Box::pin(future))))
}

impl Activation {
    /// An activation whose variables are NULL.
    fn new(
        host: Arc<dyn Host>,
        call: &RoutineCall,
        txn: Arc<dyn KvTxn>,
        outer: Nesting,
    ) -> SqlResult<Self> {
        if outer.depth >= DEPTH_MAX {
            let hint = format!(
                "At most {DEPTH_MAX} calls can be nested. A trigger, and a block with handlers, \
                 counts as {WAITING_DEPTH}."
            );
            return Err(SqlError::new(
                SqlState::STATEMENT_TOO_COMPLEX,
                "stack depth limit exceeded",
            )
            .with_hint(hint));
        }
        let def = &call.def;
        let is_read_only = outer.is_read_only || !call.is_volatile();
        let (host, txn) = match host.refreshed() {
            Some((host, newer)) => (host, if is_read_only { txn } else { newer }),
            None => (host, txn),
        };
        let host = host.reconfigured().unwrap_or(host).within(def)?;
        let compiled = host.compiled(call)?;
        let is_atomic = outer.is_atomic
            || def.kind == RoutineKind::Function
            || def.properties.is_security_definer
            || !def.properties.settings.is_empty();
        let program = &compiled.program;
        let mut activation = Self {
            nesting: Nesting {
                depth: outer.depth + if def.is_trigger() { WAITING_DEPTH } else { 1 },
                is_read_only,
                is_atomic,
                triggers: outer.triggers + u16::from(def.is_trigger()),
            },
            transition: None,
            plans: Arc::clone(&compiled.plans),
            values: compiled.declared.iter().map(|declared| Value::null(declared.ty)).collect(),
            origins: Vec::new(),
            lent: program.queries.iter().map(|_| None).collect(),
            conversions: Vec::new(),
            passed: Vec::new(),
            loops: (0..program.loops).map(|_| None).collect(),
            guarded: Vec::new(),
            caught: vec![None; program.handlers],
            at: 0,
            row_count: 0,
            is_outdated: false,
            charge: None,
            result: Value::null(call.result),
            set: RowBuffer::default(),
            host,
            txn,
            compiled,
        };
        activation.set_found(false);
        Ok(activation)
    }
}

/// Calls a routine with the values of its inputs.
pub fn call(
    host: Arc<dyn Host>,
    call: Arc<RoutineCall>,
    args: Vec<Datum<'static>>,
    caller: &Run,
) -> BoxFuture<'static, SqlResult<Returned>> {
    let txn = Arc::clone(&caller.txn);
    let outer = caller.nesting;
    nested(async move {
        let mut activation = Activation::new(host, &call, txn, outer)?;
        // The inputs of an event trigger's function are `TG_EVENT` and `TG_TAG`.
        let is_input =
            |place: usize| call.def.arguments.get(place).is_none_or(|of| of.mode.is_input());
        let variables = activation.values.iter_mut().enumerate();
        for ((_, variable), value) in variables.filter(|(place, _)| is_input(*place)).zip(args) {
            *variable = Value::new(value, variable.ty)?;
        }
        activation.charge_inputs()?;
        activation.interpret().await?;
        // As in PostgreSQL, a `void` function in SQL returns NULL.
        let is_void = call.result == PgType::Void && call.def.language == Language::PlPgSql;
        Ok(match call.def.returns_set {
            true => Returned::Set(std::mem::take(&mut activation.set)),
            false if is_void => Returned::Value(Datum::VOID),
            false => Returned::Value(activation.result.datum(None)?),
        })
    })
}

/// The values of `TG_NAME` and the variables after it.
fn about_trigger(Firing { trigger, event, .. }: &Firing) -> SqlResult<[Datum<'static>; 10]> {
    let def = &trigger.def;
    let schema = trigger.table.name.schema();
    let table = trigger.table.name.local();
    let text = |text: &str| Datum::from(text.to_owned());
    let count = i32::try_from(def.arguments.len()).unwrap_or(i32::MAX);
    let arguments = PgArray {
        dimensions: vec![(count, 0)],
        items: def.arguments.iter().map(|argument| text(argument)).collect(),
    };
    Ok([
        text(&def.name),
        text(def.timing.words()),
        text(if def.is_for_each_row { "ROW" } else { "STATEMENT" }),
        text(event.word()),
        Datum::Int(trigger.table.id.oid().into()),
        text(table),
        text(table),
        text(schema),
        Datum::Int(count.into()),
        if count == 0 { Datum::Null } else { arguments.datum(PgType::Text)? },
    ])
}

/// Calls the function of a trigger, and returns the fields of its row.
pub fn fire(
    host: Arc<dyn Host>,
    firing: Firing,
    caller: &Run,
) -> BoxFuture<'static, SqlResult<Option<Vec<Datum<'static>>>>> {
    let txn = Arc::clone(&caller.txn);
    let outer = caller.nesting;
    nested(async move {
        let call = firing
            .trigger
            .call
            .clone()
            .ok_or_else(|| SqlError::internal("a built-in trigger is called"))?;
        let mut activation = Activation::new(host, &call, txn, outer)?;
        let first = activation
            .compiled
            .program
            .first_of_trigger
            .ok_or_else(|| SqlError::internal("no trigger function"))?;
        let about = about_trigger(&firing)?;
        if firing.trigger.table.columns.iter().any(|column| column.domain.is_some()) {
            let origin = |variable| (variable, Origin::Trigger(Arc::clone(&firing.trigger)));
            activation.origins.extend([first, first + 1].map(origin));
        }
        let [old, new] = firing.rows;
        activation.transition = firing.transition;
        let (rows, others) = activation.values[first..].split_at_mut(2);
        for (variable, row) in rows.iter_mut().zip([new, old]) {
            *variable = Value {
                ty: call.result,
                content: row.map_or(Content::Scalar(Datum::Null), Content::Fields),
            };
        }
        others
            .iter_mut()
            .zip(about)
            .for_each(|(variable, value)| variable.content = Content::Scalar(value));
        activation.charge_inputs()?;
        activation.interpret().await?;
        Ok(match &mut activation.result.content {
            Content::Fields(fields) => Some(std::mem::take(fields)),
            Content::Scalar(_) => None,
        })
    })
}
