//! The state of one call.

use std::sync::Arc;

use quorate_catalog::kv::KvTxn;
use quorate_rows::{Nesting, RowBuffer, Run};
use quorate_types::keyenc::Datum;

use crate::plans::Plans;
use crate::values::Value;
use crate::{Compiled, Host};

pub(crate) struct Activation {
    pub host: Arc<dyn Host>,
    /// The caller's handle of the transaction.
    pub txn: Arc<dyn KvTxn>,
    /// The nesting of the routine's statements.
    pub nesting: Nesting,
    pub compiled: Arc<Compiled>,
    pub plans: Arc<Plans>,
    pub values: Vec<Value>,
    /// The next instruction.
    pub at: usize,
    /// The result of a routine that returns one value, or a set.
    pub result: Datum<'static>,
    pub set: RowBuffer,
}

impl Activation {
    /// The handle for the next statement. That of a volatile routine sees all earlier writes.
    pub fn next_txn(&self) -> Arc<dyn KvTxn> {
        if self.nesting.is_read_only { Arc::clone(&self.txn) } else { self.txn.nested() }
    }

    pub fn run_with(&self, txn: Arc<dyn KvTxn>) -> Run {
        let catalog = Arc::clone(self.host.context().catalog);
        Run { txn, session: self.host.clone(), catalog, nesting: self.nesting }
    }
}
