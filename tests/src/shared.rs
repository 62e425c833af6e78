//! One three-node cluster for the tests that only need SQL, with a database for each test.
//!
//! The tests run side by side, so their roles and other databases need names of their own. A test
//! that stops nodes or changes settings of the cluster starts a [`Cluster`] of its own.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OnceCell, Semaphore};

use crate::bank;
use crate::cluster::Cluster;
use crate::permit::Permit;

/// The tests that use the cluster at one time.
const USERS_MAX: u32 = 3;

/// Statics are never dropped, so the tests that use or wait for the cluster own it: the last of
/// them kills the nodes and removes their folders.
static CLUSTER: Mutex<Weak<OnceCell<Cluster>>> = Mutex::new(Weak::new());

static USERS: Semaphore = Semaphore::const_new(USERS_MAX as usize);

/// An empty database on the shared cluster.
pub struct Database {
    name: String,
    cluster: Arc<OnceCell<Cluster>>,
    _share: Permit,
}

impl Database {
    /// Waits for a share of the cluster, starts it if necessary, and creates a database. Needs no
    /// permit.
    pub async fn create() -> Database {
        Database::with_shares(1).await
    }

    /// Like [`Database::create`], while no other test uses the cluster. For tests that read reports
    /// of the whole cluster, such as `pg_locks`.
    pub async fn alone() -> Database {
        Database::with_shares(USERS_MAX).await
    }

    async fn with_shares(count: u32) -> Database {
        static CREATED: AtomicU64 = AtomicU64::new(0);
        let cluster = current();
        let share = Permit::take(&USERS, count).await;
        let url = cluster.get_or_init(Cluster::steady).await.url(0);
        let name = format!("test_{}", CREATED.fetch_add(1, Ordering::Relaxed));
        let client = bank::connect(&url).await.expect("the shared cluster answers");
        let create = format!("CREATE DATABASE {name}");
        client.batch_execute(&create).await.expect("a database can be created");
        Database { name, cluster, _share: share }
    }

    fn cluster(&self) -> &Cluster {
        self.cluster.get().expect("it was started")
    }

    /// Connection URL of the database at a node.
    pub fn url(&self, node: usize) -> String {
        self.cluster().database_url(node, &self.name)
    }

    /// Connection URLs of the database at all three nodes.
    pub fn urls(&self) -> Vec<String> {
        (0..3).map(|node| self.url(node)).collect()
    }
}

fn current() -> Arc<OnceCell<Cluster>> {
    let mut known = CLUSTER.lock();
    let cluster = known.upgrade().unwrap_or_default();
    *known = Arc::downgrade(&cluster);
    cluster
}

impl Drop for Database {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.cluster().print_logs();
        }
    }
}
