//! One three-node cluster for the tests that only need SQL, with a database for each test.
//!
//! The tests take turns, because a schema change aborts writers in every database, and because
//! reports such as `SHOW LOCKS` cover the whole cluster. A test that stops nodes, or changes roles
//! or settings of the cluster, starts a [`Cluster`] of its own.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::bank;
use crate::cluster::Cluster;
use crate::permit::Permit;

/// The cluster, once a test has started it.
type Slot = Mutex<Option<Cluster>>;

/// Statics are never dropped, so the tests that use or wait for the cluster own it: the last of
/// them kills the nodes and removes their folders.
static SLOT: Mutex<Weak<Slot>> = Mutex::new(Weak::new());

static TURN: Semaphore = Semaphore::const_new(1);

/// An empty database, and the sole use of the shared cluster until it is dropped.
pub struct Database {
    name: String,
    cluster: Option<Cluster>,
    slot: Arc<Slot>,
    _turn: Permit,
}

impl Database {
    /// Waits for the cluster, starts it if necessary, and creates a database. Needs no permit.
    pub async fn create() -> Database {
        static CREATED: AtomicU64 = AtomicU64::new(0);
        let slot = slot();
        let turn = Permit::take(&TURN, 1).await;
        let running = slot.lock().take();
        let cluster = match running {
            Some(cluster) => cluster,
            None => Cluster::three().await,
        };
        let name = format!("test_{}", CREATED.fetch_add(1, Ordering::Relaxed));
        let client = bank::connect(&cluster.url(0)).await.expect("the shared cluster answers");
        let create = format!("CREATE DATABASE {name}");
        client.batch_execute(&create).await.expect("a database can be created");
        Database { name, cluster: Some(cluster), slot, _turn: turn }
    }

    /// Connection URL of the database at a node.
    pub fn url(&self, node: usize) -> String {
        self.cluster.as_ref().expect("only drop takes it").database_url(node, &self.name)
    }

    /// Connection URLs of the database at all three nodes.
    pub fn urls(&self) -> Vec<String> {
        (0..3).map(|node| self.url(node)).collect()
    }
}

fn slot() -> Arc<Slot> {
    let mut current = SLOT.lock();
    let slot = current.upgrade().unwrap_or_default();
    *current = Arc::downgrade(&slot);
    slot
}

impl Drop for Database {
    fn drop(&mut self) {
        // A failed test drops the cluster, which prints its logs; the next test starts a new one.
        if !std::thread::panicking() {
            *self.slot.lock() = self.cluster.take();
        }
    }
}
