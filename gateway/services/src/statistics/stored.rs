//! Statistics in the system keyspace.
//!
//! | key after the class | value |
//! |---|---|
//! | `00` | the newest edition |
//! | `01`, storage id | the edition of the storage's statistics |
//! | `02`, storage id | the statistics, as JSON |
//!
//! One transaction raises the newest edition and writes the other two keys, so a gateway reads one
//! key to learn that nothing has changed.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_kvclient::internal::write_all;
use quorate_kvclient::retry::retrying;
use quorate_kvclient::{KvClient, Txn};
use quorate_planner::catalog::{ObjectId, TableDef};
use quorate_planner::error::SqlError;
use quorate_planner::kv::{KvTxn as _, ScanRequest, Span, WriteOp};
use quorate_planner::rows::statistics::TableStatistics;
use quorate_txn::keys::{SystemClass, system_key};

const NEWEST: u8 = 0;
const EDITION: u8 = 1;
const BODY: u8 = 2;

/// The statistics that one request reads.
const BODIES_PER_REQUEST: usize = 16;

fn prefix(kind: u8) -> Bytes {
    system_key(SystemClass::Statistics, &[kind])
}

fn key(kind: u8, storage: ObjectId) -> Bytes {
    [&prefix(kind)[..], &storage.0.to_be_bytes()].concat().into()
}

/// The number that some bytes end with.
fn number(bytes: &[u8]) -> u64 {
    bytes.last_chunk().map_or(0, |last| u64::from_be_bytes(*last))
}

async fn newest(txn: &Txn) -> Result<u64, SqlError> {
    Ok(txn.get(vec![prefix(NEWEST)]).await?.pop().flatten().map_or(0, |stored| number(&stored)))
}

/// The statistics of some storages. Those that cannot be read count as missing, and are gathered
/// again.
async fn get(txn: &Txn, storages: &[ObjectId]) -> Result<Vec<Option<TableStatistics>>, SqlError> {
    let mut all = Vec::with_capacity(storages.len());
    for some in storages.chunks(BODIES_PER_REQUEST) {
        let values = txn.get(some.iter().map(|storage| key(BODY, *storage)).collect()).await?;
        all.extend(values.into_iter().map(|value| serde_json::from_slice(&value?).ok()));
    }
    Ok(all)
}

/// The statistics of some tables.
pub async fn of_tables(
    txn: &Txn,
    tables: &[TableDef],
) -> Result<Vec<Option<TableStatistics>>, SqlError> {
    get(txn, &Vec::from_iter(tables.iter().map(|table| table.storage_id))).await
}

/// Stores the statistics of a storage, and returns their edition.
pub async fn put(
    kv: &Arc<KvClient>,
    storage: ObjectId,
    statistics: &TableStatistics,
) -> Result<u64, SqlError> {
    let body =
        serde_json::to_vec(statistics).map_err(|error| SqlError::internal(error.to_string()))?;
    let body = Bytes::from(body);
    retrying(|| async {
        let txn = Txn::begin(kv.clone(), true);
        let edition = newest(&txn).await? + 1;
        for key in [prefix(NEWEST), key(EDITION, storage)] {
            txn.write(WriteOp::put(key, edition.to_be_bytes().to_vec()))?;
        }
        txn.write(WriteOp::put(key(BODY, storage), body.clone()))?;
        txn.commit_writes().await.map(|()| edition)
    })
    .await
}

/// The editions that a gateway has seen.
#[derive(Debug, Default)]
pub(super) struct Editions {
    newest: u64,
    of_storages: BTreeMap<ObjectId, u64>,
}

impl Editions {
    /// Records an edition, and returns whether it is newer than the known one.
    pub fn adopt(&mut self, storage: ObjectId, edition: u64) -> bool {
        let known = self.of_storages.entry(storage).or_default();
        std::mem::replace(known, edition.max(*known)) < edition
    }

    /// Calls `each` for the statistics that are new. An interrupted call keeps what it has loaded.
    pub async fn load(
        &mut self,
        kv: &Arc<KvClient>,
        each: impl Fn(ObjectId, TableStatistics),
    ) -> Result<(), SqlError> {
        let txn = Txn::begin(kv.clone(), false);
        let newest = newest(&txn).await?;
        let mut left = (newest != self.newest).then(|| Span::new(prefix(EDITION), prefix(BODY)));
        while let Some(span) = left {
            let page = txn.scan(ScanRequest::all(span)).await?;
            let all = page.rows.iter().map(|(key, value)| (ObjectId(number(key)), number(value)));
            let is_new = |(id, edition): &(ObjectId, u64)| self.of_storages.get(id) < Some(edition);
            for some in all.filter(is_new).collect::<Vec<_>>().chunks(BODIES_PER_REQUEST) {
                let storages: Vec<ObjectId> = some.iter().map(|(storage, _)| *storage).collect();
                for ((storage, edition), stored) in some.iter().zip(get(&txn, &storages).await?) {
                    stored.into_iter().for_each(|statistics| each(*storage, statistics));
                    self.of_storages.insert(*storage, *edition);
                }
            }
            left = page.resume;
        }
        self.newest = newest;
        Ok(())
    }

    /// Deletes the statistics of storages that do not exist.
    pub async fn retain(
        &mut self,
        kv: &Arc<KvClient>,
        exists: impl Fn(ObjectId) -> bool,
    ) -> Result<(), SqlError> {
        let gone = self.of_storages.keys().filter(|storage| !exists(**storage));
        let deletes =
            gone.flat_map(|id| [EDITION, BODY].map(|kind| WriteOp::delete(key(kind, *id))));
        let deletes = deletes.collect();
        write_all(kv, deletes).await?;
        self.of_storages.retain(|storage, _| exists(*storage));
        Ok(())
    }
}
