//! Commits changes of the catalog so that no gateway has to read them back (rule D9).
//!
//! A commit validates that the catalog has no event since the copy that the change was computed
//! from. That copy with the commit's writes is then the catalog at the commit's timestamp. The
//! barrier and the release of the table locks carry those writes, the *delta*, to the others.

use quorate_kvclient::commit::Committed as How;
use quorate_kvclient::intent::Intent;
use quorate_planner::catalog::catalog_span;
use quorate_planner::error::SqlError;
use quorate_proto::{Timestamp, pb};
use quorate_txn::injected_bugs::Bug;

use super::catalog::CatalogStore;
use super::reading::Committed;

/// A larger change is read by each gateway.
const DELTA_BYTES_MAX: usize = 256 << 10;

/// The copy after a delta, if the delta follows it.
fn followed_by(copy: &Committed, delta: &pb::CatalogDelta) -> Option<Committed> {
    let is_base = copy.catalog.version() == delta.base_version
        && (delta.unchanged_since..delta.commit_ts).contains(&copy.read_at.0);
    let row = |write: &pb::Write| (write.key.clone(), (!write.delete).then(|| write.value.clone()));
    let writes = is_base.then(|| delta.writes.iter().map(row).collect())?;
    copy.with_writes(writes, Timestamp(delta.commit_ts))
}

impl CatalogStore {
    /// Commits a transaction whose changes of the catalog were computed from `base`. A commit in
    /// parts does not validate `base`, so it must have its turn.
    ///
    /// # Errors
    /// As for any commit; `40001` if the catalog has changed since `base`.
    pub async fn commit(&self, base: &Committed, mut intent: Intent) -> Result<How, SqlError> {
        if self.kv.large.is_large(&intent) {
            return self.kv.clone().commit(intent).await;
        }
        let span = catalog_span();
        let writes = intent.writes.iter().filter(|write| span.contains(&write.key));
        let writes: Vec<pb::Write> = writes.cloned().collect();
        if !Bug::CopyUnchecked.is_injected() {
            let (start, end, read_at) = (span.start, span.end, base.read_at.0);
            intent.checks.push(pb::ReadCheck { start, end, read_at, ..Default::default() });
        }
        let (how, commit_ts) = self.kv.clone().commit_with_timestamp(intent).await?;
        let (base_version, unchanged_since) = (base.catalog.version(), base.changed_at.0);
        let delta =
            pb::CatalogDelta { base_version, unchanged_since, commit_ts: commit_ts.0, writes };
        if let Some(copy) = followed_by(base, &delta)
            && copy.catalog.version() > base_version
        {
            let bytes: usize =
                delta.writes.iter().map(|write| write.key.len() + write.value.len()).sum();
            *self.last_delta.lock() = (bytes <= DELTA_BYTES_MAX).then_some(delta);
            self.adopt_successor(copy);
        }
        Ok(how)
    }

    /// The change that has made a version, if it is the last that this gateway has committed.
    pub(super) fn delta_of(&self, version: u64) -> Option<pb::CatalogDelta> {
        self.last_delta.lock().as_ref().filter(|delta| delta.base_version + 1 == version).cloned()
    }

    /// Adopts another gateway's change, if it follows this gateway's copy.
    pub fn adopt_delta(&self, delta: &pb::CatalogDelta) {
        if let Some(copy) = followed_by(&self.committed(), delta) {
            self.adopt_successor(copy);
        }
    }
}
