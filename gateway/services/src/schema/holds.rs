//! A *hold* keeps other transactions from writing a table while a block changes it. A table lock
//! does that too, but may be lost; a hold is part of the catalog.
//!
//! 1. A separate change marks the table as held. A gateway that knows this starts no write to it.
//! 2. Barrier: every gateway knows the hold, and transactions that did not can no longer commit.
//! 3. The block reads the current rows, regardless of its snapshot.
//! 4. Its commit writes the definition without the hold, if the hold is still there. If the block
//!    is rolled back or its gateway dies, the table is released like an abandoned index
//!    ([`crate::schema::abandoned`]).

use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use quorate_kvclient::runtime;
use quorate_planner::catalog::store::codec::put_table;
use quorate_planner::catalog::{ObjectId, TableDef, Work, decode_table, table_key};
use quorate_planner::ddl::Step;
use quorate_planner::error::SqlError;
use tokio::sync::oneshot;

use super::builds::BuildGuard;
use super::changer::SchemaChanger;
use super::pins::Pin;
use super::view::Rows;

/// The pending releases of tables that a session has held.
#[derive(Debug, Default)]
pub struct Releases(Mutex<Vec<oneshot::Receiver<()>>>);

impl Releases {
    /// Rolls a change back in the background. After a commit this has no effect.
    pub fn spawn(&self, changer: &Arc<SchemaChanger>, work: Work) {
        let (done, release) = oneshot::channel();
        self.0.lock().push(release);
        let changer = changer.clone();
        runtime::spawn(async move {
            changer.roll_back(work).await;
            let _ = done.send(());
        });
    }

    /// Whether [`Self::done`] has nothing to wait for.
    pub fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Waits until other sessions can write the tables again.
    pub async fn done(&self) {
        let under_way = std::mem::take(&mut *self.0.lock());
        for release in under_way {
            // A dropped sender also means that the task has ended.
            let _ = release.await;
        }
    }
}

/// The hold of one table, which is released when this is dropped.
struct Held {
    changer: Weak<SchemaChanger>,
    /// The definition with the hold.
    table: TableDef,
    /// `None` once a commit has released the table.
    releases: Option<Arc<Releases>>,
    _building: BuildGuard,
}

impl Drop for Held {
    fn drop(&mut self) {
        if let Some((changer, releases)) = self.changer.upgrade().zip(self.releases.take()) {
            releases.spawn(&changer, Work::Held(self.table.id));
        }
    }
}

/// The tables that a block holds. They stay held after `ROLLBACK TO`.
#[derive(Default)]
pub struct Holds {
    all: Vec<Held>,
    /// The rows of the tables as they were before.
    pub(super) unheld: Rows,
}

impl Holds {
    /// The number of held tables.
    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// Whether the block holds a table.
    pub fn has(&self, table: ObjectId) -> bool {
        self.unheld.contains_key(&table_key(table))
    }

    /// The committed definitions of the held tables.
    pub(super) fn tables(&self) -> impl Iterator<Item = &TableDef> {
        self.all.iter().map(|held| &held.table)
    }

    /// Records that the block's commit has released the tables.
    pub fn committed(&mut self) {
        self.all.iter_mut().for_each(|held| held.releases = None);
    }

    /// Commits the hold of a table, and returns the version that needs a barrier.
    pub(super) async fn add(
        &mut self,
        changer: &Arc<SchemaChanger>,
        id: ObjectId,
        (pin, releases): (&Pin, &Arc<Releases>),
    ) -> Result<u64, SqlError> {
        let _building = changer.builds.begin(id);
        pin.will_hold(id);
        let change = changer.commit_step(Step::Hold(id)).await.inspect_err(|_| pin.revoke())?;
        let written = change.writes.iter().find(|write| write.key == table_key(id));
        let row = written.and_then(|write| write.value.as_ref());
        let table = decode_table(row.ok_or_else(|| SqlError::internal("a hold without a row"))?)?;
        let before =
            put_table(&TableDef { held: false, version: table.version - 1, ..table.clone() })?;
        self.unheld.insert(before.key, before.value);
        let changer = Arc::downgrade(changer);
        let releases = Some(releases.clone());
        self.all.push(Held { changer, table, releases, _building });
        Ok(change.version)
    }
}
