//! Encodes the supplied rows of an `INSERT` apart from writing them, so that several threads can
//! work on one statement.

use std::sync::Arc;

use quorate_functions::session::SessionValue;
use quorate_types::error::{SqlError, SqlResult};

use super::{Executable, Root, supervised};
use crate::write::row_ids::RowIds;
use crate::write::{Events, Pending};
use crate::{RowBuffer, Run};

/// Encodes one batch of rows, on any thread. It does not change the transaction.
pub struct Encoder {
    insert: Arc<Executable>,
    run: Run,
    row_ids: RowIds,
}

/// The checked keys and values of some rows.
pub struct Encoded {
    rows: u64,
    pending: Pending,
}

impl Executable {
    /// An encoder for the next batch, which has up to so many rows. The statement must call no
    /// routines and draw from no sequences.
    pub fn encoder(self: &Arc<Self>, run: Run, rows: usize) -> SqlResult<Encoder> {
        let row_ids = RowIds::reserve(run.session.value(SessionValue::StatementTime).int()?, rows);
        Ok(Encoder { insert: Arc::clone(self), run, row_ids })
    }
}

impl Encoder {
    /// Encodes the rows.
    ///
    /// # Errors
    /// A row violates a constraint by itself, or with another row of the batch.
    pub async fn encode(self, rows: RowBuffer) -> SqlResult<Encoded> {
        let session = Arc::clone(&self.run.session);
        let mut loan = self.insert.lend(self.run, [], false)?;
        let mut instance = loan.instance.take().expect("it has just been lent");
        let Root::Change(writer) = &mut instance.root else {
            return Err(SqlError::internal("only an INSERT encodes rows"));
        };
        (instance.frame.input, instance.frame.row_ids) = (rows, Some(self.row_ids));
        let mut pending = Pending::new(false);
        let (rows, _) =
            supervised(&*session, writer.run(&mut instance.frame, &mut pending)).await?;
        pending.end_rows();
        loan.instance = Some(instance);
        Ok(Encoded { rows, pending })
    }
}

impl Encoded {
    /// Writes the rows, with the result of [`Executable::insert`].
    ///
    /// # Errors
    /// A unique key is taken.
    pub async fn write(mut self, run: &Run) -> SqlResult<(u64, Events)> {
        Ok((self.rows, supervised(&*run.session, self.pending.apply(run, false)).await?))
    }
}
