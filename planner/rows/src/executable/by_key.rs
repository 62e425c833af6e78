//! Executions of a query by its [`KeyProgram`], which need neither a transaction nor a session.

use std::sync::Arc;
use std::task::{Poll, ready};

use bytes::Bytes;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;

use super::{Executable, POOL_MAX};
use crate::ops::by_key::{KeyProgram, ReadKey};

/// The result of a query by key. Dropping it gives its program back.
pub struct KeyResult {
    owner: Arc<Executable>,
    program: Option<Box<KeyProgram>>,
}

impl Executable {
    /// Whether the statement is a query for the row of one primary key, and does nothing else.
    pub fn reads_by_key(&self) -> bool {
        self.key_programs.is_some()
    }

    /// Executes such a query. `None` if it has to be executed in a transaction.
    pub(crate) fn read_by_key(
        self: Arc<Self>,
        params: &[Datum<'static>],
        read: ReadKey<'_>,
    ) -> Poll<SqlResult<Option<KeyResult>>> {
        let Some(pool) = &self.key_programs else { return Poll::Ready(Ok(None)) };
        let pooled = pool.lock().pop();
        let mut program = pooled.map_or_else(|| KeyProgram::new(&self.planned), Ok)?;
        // A program that has failed may be in any state, and is dropped.
        let is_done = ready!(program.run(params, read))?;
        let result = KeyResult { owner: self, program: Some(program) };
        Poll::Ready(Ok(is_done.then_some(result)))
    }
}

impl KeyResult {
    /// The values of the row, if there is one.
    pub fn row(&self) -> Option<impl Iterator<Item = &Datum<'static>>> {
        self.program.as_ref()?.row()
    }

    /// The key that was read.
    pub fn keys(&self) -> &[Bytes] {
        self.program.as_ref().map_or(&[], |program| program.keys())
    }

    /// Adds the read to the statistics of its table.
    pub fn count(&self) {
        self.program.iter().for_each(|program| program.count());
    }
}

impl Drop for KeyResult {
    fn drop(&mut self) {
        let Some((mut program, pool)) = self.program.take().zip(self.owner.key_programs.as_ref())
        else {
            return;
        };
        program.release();
        let mut pool = pool.lock();
        if pool.len() < POOL_MAX {
            pool.push(program);
        }
    }
}
