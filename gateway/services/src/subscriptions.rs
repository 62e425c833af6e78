//! The system rows of subscriptions (rule O6).
//!
//! A subscription has a definition, its [`Progress`], a row for each table, and a [`Status`]. A
//! worker's transactions read, compare and write the progress or a table's row. Every statement and
//! every takeover puts another claim into those rows, so no earlier worker commits afterwards.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_kvclient::retry::retrying;
use quorate_kvclient::{KvClient, Txn};
use quorate_planner::catalog::{CatalogSnapshot, ObjectId};
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::kv::{KvTxn, Span, WriteOp};
use quorate_planner::names::QualifiedName;
use quorate_proto::{NodeEpoch, NodeId, Timestamp};
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::{SystemClass, system_key};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::before_epochs::WORKER_TIMEOUT;
use crate::cluster::Cluster;

/// A password, which is never printed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Password(pub String);

/// What the statements have said of a subscription.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// The id, under which the other rows are stored.
    pub id: ObjectId,
    /// The database.
    pub database: ObjectId,
    /// The name.
    pub name: String,
    /// The owner. The subscription runs only while that is a superuser.
    pub owner: ObjectId,
    /// The publisher's address, without the password.
    pub connection: String,
    /// The password.
    pub password: Option<Password>,
    /// The publications.
    pub publications: Vec<String>,
    /// The publisher's slot.
    pub slot: Option<String>,
    /// Whether a worker should run.
    pub is_enabled: bool,
    /// `disable_on_error`
    pub disables_on_error: bool,
    /// `stop_lsn`: transactions that commit at or after it wait.
    pub stop: Option<u64>,
    /// `copy_chunk_bytes`
    pub chunk_bytes: Option<u64>,
}

/// How far the changes are applied. It commits with them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The only worker that may go on; 0 for none.
    pub claim: u64,
    /// All transactions that commit before this position are applied; 0 before the first.
    pub position: u64,
    /// The commit position of a transaction to skip.
    pub skip: Option<u64>,
    /// As in [`Status`], which gets it only later.
    #[serde(default)]
    pub missing_rows: u64,
}

/// How far a table is copied. It commits with the rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableState {
    /// The local table, whatever its name. A stored state may lack it.
    #[serde(default)]
    pub table: Option<ObjectId>,
    /// The only worker that may copy it.
    pub claim: u64,
    /// The rows that an unfinished copy has committed.
    pub rows: u64,
    /// Set once the table has all transactions that commit before this position; 0 without a copy.
    pub position: Option<u64>,
}

/// The state of a local table among those of a subscription. A name counts only without an id.
pub fn state_of<'s>(
    states: &'s BTreeMap<QualifiedName, TableState>,
    (name, table): (&QualifiedName, ObjectId),
) -> Option<&'s TableState> {
    let named = |id| states.get(name).filter(|state| state.table == id);
    let renamed = || states.values().find(|state| state.table == Some(table));
    named(Some(table)).or_else(renamed).or_else(|| named(None))
}

/// The node that runs a subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Worker {
    /// Tells this worker from all others.
    pub claim: u64,
    /// The node.
    pub node: u64,
    /// The number of the node's liveness epoch; 0 without one.
    #[serde(default)]
    pub epoch: u64,
    /// When it last reported.
    pub seen_at: Timestamp,
}

/// What the worker reports once a second.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The worker.
    pub worker: Option<Worker>,
    /// The process id of the last worker's session on the publisher.
    pub sender: Option<i32>,
    /// The publisher's time up to which all is applied, in microseconds since 1970.
    pub current_at_us: Option<i64>,
    /// The bytes of the running or the last copy.
    pub copied_bytes: u64,
    /// The error at which the subscription stands.
    pub error: Option<String>,
    /// The number of errors while applying changes.
    pub apply_errors: u64,
    /// The number of errors while copying tables.
    pub copy_errors: u64,
    /// The updates and deletes that have found no row, and the changes of tables that are gone.
    pub missing_rows: u64,
}

/// All rows of a subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subscription {
    /// The definition.
    pub definition: Definition,
    /// The progress.
    pub progress: Progress,
    /// The status.
    pub status: Status,
    /// The tables whose changes are applied, by the names that they had at the last refresh.
    pub tables: BTreeMap<QualifiedName, TableState>,
}

/// A subscription in a backup. It has no password, and names what has other ids after a restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    definition: Definition,
    database: Option<String>,
    owner: String,
    position: u64,
    tables: Vec<(QualifiedName, TableState)>,
}

/// The first byte of each kind of row.
#[derive(Clone, Copy)]
enum Kind {
    Definition,
    Progress,
    Status,
    Table,
}

impl std::fmt::Debug for Password {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Password")
    }
}

impl Kind {
    fn key(self, id: ObjectId, name: &str) -> Bytes {
        let rest = [&[self as u8], &id.0.to_be_bytes()[..], name.as_bytes()].concat();
        system_key(SystemClass::Subscriptions, &rest)
    }
}

fn decode<T: DeserializeOwned>(value: &[u8]) -> SqlResult<T> {
    serde_json::from_slice(value).map_err(|_| SqlError::corrupt("a subscription cannot be read"))
}

fn encode(value: &impl Serialize) -> SqlResult<Vec<u8>> {
    serde_json::to_vec(value).map_err(|error| SqlError::internal(error.to_string()))
}

async fn get<T: DeserializeOwned>(txn: &dyn KvTxn, key: Bytes) -> SqlResult<Option<T>> {
    txn.get(vec![key]).await?.pop().flatten().map(|value| decode(&value)).transpose()
}

/// The rows with a prefix, each with the rest of its key.
async fn scan<T: DeserializeOwned>(txn: &Txn, prefix: Bytes) -> SqlResult<Vec<(String, T)>> {
    let rows = txn.scan_all(Span::of_prefix(prefix.clone())).await?;
    let name = |key: &Bytes| String::from_utf8_lossy(&key[prefix.len()..]).into();
    rows.iter().map(|(key, value)| Ok((name(key), decode(value)?))).collect()
}

/// `42704`
pub fn missing(name: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("subscription \"{name}\" does not exist"))
}

/// `42710`
pub fn duplicate(name: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_OBJECT, format!("subscription \"{name}\" already exists"))
}

/// Replaces a row in a worker's transaction, if the row is as the worker knows it.
async fn replace<T>(txn: &dyn KvTxn, key: Bytes, [known, new]: [T; 2]) -> SqlResult<()>
where
    T: Serialize + DeserializeOwned + PartialEq,
{
    if get(txn, key.clone()).await? != Some(known) && !Bug::ProgressUncompared.is_injected() {
        let message = "the subscription has changed since its worker read it";
        return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message));
    }
    txn.write(WriteOp::put(key, encode(&new)?))
}

impl Definition {
    /// Moves the progress from the first value to the second, in the transaction of the changes.
    ///
    /// # Errors
    /// `40001`, now or at the commit, if another has written the progress.
    pub async fn advance(&self, txn: &dyn KvTxn, progress: [Progress; 2]) -> SqlResult<()> {
        replace(txn, Kind::Progress.key(self.id, ""), progress).await
    }

    /// Like [`Self::advance`], for the copy of a table.
    pub async fn advance_table(
        &self,
        txn: &dyn KvTxn,
        table: &QualifiedName,
        states: [TableState; 2],
    ) -> SqlResult<()> {
        replace(txn, Kind::Table.key(self.id, &table.stored()), states).await
    }
}

impl Subscription {
    /// A subscription that has no tables yet.
    pub fn new(definition: Definition) -> Self {
        let (progress, status, tables) = Default::default();
        Self { definition, progress, status, tables }
    }

    /// Gives the subscription to a worker or to none. Earlier workers can commit nothing more.
    pub fn hand_over(&mut self, worker: Option<Worker>) {
        let claim = worker.map_or(0, |worker| worker.claim);
        self.progress.claim = claim;
        self.status.worker = worker;
        let unfinished = self.tables.values_mut().filter(|table| table.position.is_none());
        unfinished.for_each(|table| table.claim = claim);
    }

    async fn read(txn: &Txn, definition: Definition) -> SqlResult<Self> {
        let key = |kind: Kind| kind.key(definition.id, "");
        let tables = scan(txn, key(Kind::Table)).await?.into_iter();
        let progress: Progress = get(txn, key(Kind::Progress)).await?.unwrap_or_default();
        let mut status: Status = get(txn, key(Kind::Status)).await?.unwrap_or_default();
        status.missing_rows = status.missing_rows.max(progress.missing_rows);
        Ok(Self {
            progress,
            status,
            tables: tables
                .map(|(name, state)| (QualifiedName::from_stored(&name), state))
                .collect(),
            definition,
        })
    }

    fn rows(&self) -> SqlResult<BTreeMap<Bytes, Vec<u8>>> {
        let Definition { id, database, name, .. } = &self.definition;
        let mut rows = BTreeMap::from([
            (Kind::Definition.key(*database, name), encode(&self.definition)?),
            (Kind::Progress.key(*id, ""), encode(&self.progress)?),
            (Kind::Status.key(*id, ""), encode(&self.status)?),
        ]);
        for (name, state) in &self.tables {
            rows.insert(Kind::Table.key(*id, &name.stored()), encode(state)?);
        }
        Ok(rows)
    }
}

/// The definitions of all subscriptions at a transaction's snapshot.
pub async fn definitions(txn: &Txn) -> SqlResult<Vec<Definition>> {
    let prefix = system_key(SystemClass::Subscriptions, &[Kind::Definition as u8]);
    Ok(scan(txn, prefix).await?.into_iter().map(|(_, definition)| definition).collect())
}

async fn all(txn: &Txn) -> SqlResult<Vec<Subscription>> {
    let mut found = Vec::new();
    for definition in definitions(txn).await? {
        found.push(Subscription::read(txn, definition).await?);
    }
    Ok(found)
}

/// The subscriptions for a backup, whose transaction has read the whole catalog.
pub async fn saved(txn: &Txn, catalog: &CatalogSnapshot) -> SqlResult<Vec<Saved>> {
    // A restore finds a table by its name.
    let under_its_name = |(name, state): (QualifiedName, TableState)| match state.table {
        Some(id) => Some((catalog.table_by_id(id)?.name.without_database(), state)),
        None => Some((name, state)),
    };
    let save = |Subscription { definition, progress, tables, .. }| {
        let mut names = catalog.databases();
        let database = names.find(|name| catalog.database_id(Some(name)) == definition.database);
        Saved {
            database: database.map(str::to_owned),
            owner: catalog.access().name_of(definition.owner).to_owned(),
            definition: Definition { password: None, is_enabled: false, ..definition },
            position: progress.position,
            tables: tables.into_iter().filter_map(under_its_name).collect(),
        }
    };
    Ok(all(txn).await?.into_iter().map(save).collect())
}

impl Saved {
    /// Forgets the slot, because the rows are restored as of another time than the progress.
    pub fn detach(&mut self) {
        self.definition.slot = None;
        self.position = 0;
        self.tables.clear();
    }
}

/// The stored subscriptions.
pub struct Subscriptions {
    kv: Arc<KvClient>,
    cluster: Arc<Cluster>,
    /// Signals that a statement of this node has changed a subscription.
    pub changed: Notify,
    /// The result of the last [`Self::survey`].
    seen: Mutex<Vec<(Definition, Status)>>,
}

impl Subscriptions {
    /// Creates the service of one gateway.
    pub fn new(kv: &Arc<KvClient>, cluster: &Arc<Cluster>) -> Arc<Self> {
        let (changed, seen) = Default::default();
        Arc::new(Self { kv: kv.clone(), cluster: cluster.clone(), changed, seen })
    }

    /// A subscription's worker, unless its epoch has ended.
    pub fn live_worker(&self, status: &Status) -> Option<Worker> {
        status.worker.filter(|worker| match NodeEpoch::new(NodeId(worker.node), worker.epoch) {
            NodeEpoch::NONE => worker.seen_at > self.kv.clock().now().bound_before(WORKER_TIMEOUT),
            epoch => !self.kv.epochs().has_ended(epoch),
        })
    }

    /// All subscriptions, each with its worker only if that is live.
    pub async fn list(&self) -> SqlResult<Vec<Subscription>> {
        let mut found = all(&Txn::begin(self.kv.clone(), true)).await?;
        for Subscription { status, .. } in &mut found {
            status.worker = self.live_worker(status);
        }
        Ok(found)
    }

    /// The subscription of a name in a database.
    pub async fn find(&self, database: ObjectId, name: &str) -> SqlResult<Option<Subscription>> {
        self.change((database, name), |stored| Ok(stored.clone())).await
    }

    /// The definition and the status of each subscription.
    pub async fn survey(&self) -> SqlResult<Vec<(Definition, Status)>> {
        let txn = Txn::begin(self.kv.clone(), true);
        let mut found = Vec::new();
        for definition in definitions(&txn).await? {
            let status = get(&txn, Kind::Status.key(definition.id, "")).await?;
            found.push((definition, status.unwrap_or_default()));
        }
        self.seen.lock().clone_from(&found);
        Ok(found)
    }

    /// What the last survey has found.
    pub fn seen(&self) -> Vec<(Definition, Status)> {
        self.seen.lock().clone()
    }

    /// Stores a worker's status, and returns whether the subscription is still that worker's.
    pub async fn report(&self, id: ObjectId, status: &Status) -> SqlResult<bool> {
        let txn = Txn::begin(self.kv.clone(), true);
        let key = Kind::Status.key(id, "");
        let claim = |status: &Status| status.worker.map(|worker| worker.claim);
        if get(&txn, key.clone()).await?.is_none_or(|stored| claim(&stored) != claim(status)) {
            return Ok(false);
        }
        txn.write(WriteOp::put(key, encode(status)?))?;
        txn.commit_writes().await.map(|()| true)
    }

    async fn try_change<T>(
        &self,
        (database, name): (ObjectId, &str),
        edit: &(impl Fn(&mut Option<Subscription>) -> SqlResult<T> + Sync),
    ) -> SqlResult<T> {
        let txn = Txn::begin(self.kv.clone(), true);
        let old = match get(&txn, Kind::Definition.key(database, name)).await? {
            Some(definition) => Some(Subscription::read(&txn, definition).await?),
            None => None,
        };
        let mut new = old.clone();
        let result = edit(&mut new)?;
        if new == old {
            return Ok(result);
        }
        let mut left = old.as_ref().map(Subscription::rows).transpose()?.unwrap_or_default();
        if let Some(new @ Subscription { definition, .. }) = &new {
            let key = Kind::Definition.key(database, &definition.name);
            if definition.name != name && get::<Definition>(&txn, key).await?.is_some() {
                return Err(duplicate(&definition.name));
            }
            // Any two changes conflict in this row.
            left.remove(&Kind::Progress.key(definition.id, ""));
            for (key, value) in new.rows()? {
                if left.remove(&key).is_none_or(|stored| stored != value) {
                    txn.write(WriteOp::put(key, value))?;
                }
            }
        }
        left.into_keys().try_for_each(|key| txn.write(WriteOp::delete(key)))?;
        txn.commit_writes().await.map(|()| result)
    }

    /// Reads a subscription, given its database and its name, and stores it as `edit` leaves it.
    /// `edit` runs again after a conflict.
    pub async fn change<T>(
        &self,
        named: (ObjectId, &str),
        edit: impl Fn(&mut Option<Subscription>) -> SqlResult<T> + Sync,
    ) -> SqlResult<T> {
        retrying(|| self.try_change(named, &edit)).await
    }

    /// Stores a subscription of a backup, unless its name is taken. It is disabled, because the
    /// cluster of the backup may still use the slot.
    pub async fn restore(&self, saved: Saved, catalog: &Arc<CatalogSnapshot>) -> SqlResult<()> {
        let Saved { definition, database, owner, position, tables } = saved;
        let restored = catalog.of(&database.as_deref().map(Arc::from));
        let database = catalog.database_id(database.as_deref());
        let owner = catalog.access().role_named(&owner);
        let owner = owner.map_or(quorate_planner::catalog::roles::FIRST, |role| role.id);
        let id = ObjectId(self.cluster.allocate_ids(1).await?);
        let mut new = Subscription::new(Definition { id, database, owner, ..definition });
        new.progress.position = position;
        new.tables.extend(tables);
        for (name, state) in &mut new.tables {
            state.table = restored.table(name).map(|table| table.id);
        }
        self.change((database, &new.definition.name), |stored| {
            stored.get_or_insert_with(|| new.clone());
            Ok(())
        })
        .await
    }

    /// Disables all subscriptions after a recovery, which may have lost rows and kept the progress.
    pub async fn disable_all(&self) -> SqlResult<()> {
        for (Definition { database, name, .. }, _) in self.survey().await? {
            let disable = |stored: &mut Option<Subscription>| {
                if let Some(subscription) = stored {
                    subscription.hand_over(None);
                    subscription.definition.is_enabled = false;
                    let why = "a recovery may have lost applied changes; copy the tables anew";
                    subscription.status.error = Some(why.to_owned());
                }
                Ok(())
            };
            self.change((database, &name), disable).await?;
        }
        Ok(())
    }
}
