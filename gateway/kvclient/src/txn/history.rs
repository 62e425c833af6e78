//! The writes of a transaction as they were at earlier moments.

use bytes::Bytes;
use quorate_types::error::SqlResult;

use super::Txn;
use crate::buffer::{KeyHistory, View};

impl Txn {
    /// The present moment. While it is kept, so is the value that each key has now.
    pub fn moment(&self) -> View {
        self.state.lock().buffer.view()
    }

    /// Whether the transaction may have written since a moment.
    pub fn has_written_since(&self, moment: &View) -> bool {
        self.state.lock().buffer.is_written_after(moment)
    }

    /// All keys that are written so far, in order.
    pub fn history(&self) -> impl Iterator<Item = SqlResult<KeyHistory>> + Send + use<> {
        self.state.lock().buffer.history()
    }

    /// The values that the first writes of some keys replace. The commit fails if another
    /// transaction has changed one since this one has read it, so the present values are those.
    ///
    /// # Errors
    /// Those of a read.
    pub async fn replaced_values(&self, written: &[KeyHistory]) -> SqlResult<Vec<Option<Bytes>>> {
        let is_stored = |of: &&KeyHistory| !of.is_new && !self.locks.is_unshared(&of.key);
        let keys = Vec::from_iter(written.iter().filter(is_stored).map(|of| of.key.clone()));
        let mut stored = self.seeing_now().stored_values(&keys).await?.into_iter();
        Ok(written.iter().map(|of| is_stored(&of).then(|| stored.next()).flatten()?).collect())
    }
}
