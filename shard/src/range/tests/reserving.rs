//! Rules I6 and I7: the rows of a transaction that become files.

use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::index_prefix;
use quorate_txn::sorted_rows;
use quorate_txn::state::Verdict;

use super::*;
use crate::engine::{Cf, local};

const ROWS: u8 = 50;

fn row(number: u8) -> Bytes {
    [&index_prefix(7, 1)[..], &[number]].concat().into()
}

impl Bench {
    /// Locks a part, and returns a timestamp at which it may commit.
    async fn lock_part(
        &mut self,
        id: u128,
        writes: Vec<pb::Write>,
        reserved_bytes: u64,
    ) -> Timestamp {
        let txn = Some(pb::TxnMeta { anchor: row(0), ..meta(id, "", self.now()) });
        let record = pb::RecordKind::Preparing.into();
        let part = pb::PrepareRequest {
            txn,
            writes,
            record,
            is_part: true,
            reserved_bytes,
            ..Default::default()
        };
        let answer = self.carry_out(Ask::Prepare(part)).await;
        assert!(matches!(answer, Answer::Prepare(_)), "{answer:?}");
        self.now()
    }

    /// Reserves the span of all rows, and returns the request that fills it.
    async fn reserve(&mut self, id: u128) -> (Ask, Timestamp) {
        let bound =
            |number| pb::Write { key: row(number), must_be_absent: true, ..Default::default() };
        let commit_ts = self.lock_part(id, vec![bound(0), bound(ROWS - 1)], 1_000).await;
        let mut rows = Vec::new();
        (0..ROWS).for_each(|number| sorted_rows::push(&mut rows, &row(number), b"loaded"));
        let rows = rows.into();
        let txn_id = TxnId(id).to_bytes();
        let file = pb::IngestRequest { rows, begun_at: 0, txn_id, commit_ts: commit_ts.0 };
        (Ask::Ingest(file), commit_ts)
    }

    fn stored_rows(&self) -> usize {
        let snapshot = self.ranges.engine.snapshot();
        (0..ROWS)
            .filter(|number| snapshot.get(Cf::Latest, &row(*number)).unwrap().is_some())
            .count()
    }

    /// The applied index that a crash would leave.
    fn durable_index(&self) -> u64 {
        let state = self.ranges.engine.durable(&local::range_state_key(FIRST_DB_RANGE)).unwrap();
        let decode = |bytes| <pb::RangeState as prost::Message>::decode(bytes).unwrap();
        state.map_or(0, |bytes| decode(bytes).applied_index)
    }

    async fn values_at(&self, read_ts: Timestamp) -> Vec<Bytes> {
        let keys = vec![row(1), row(2)];
        let read = pb::ReadRequest { keys, read_ts: read_ts.0, ..Default::default() };
        let Answer::Read(read) = self.send(Ask::Read(read), CALL_TIMEOUT).await else {
            panic!("the rows cannot be read");
        };
        read.values.into_iter().map(|value| value.value).collect()
    }
}

fn resolve(id: u128, verdict: Verdict) -> Ask {
    let txn_id = TxnId(id).to_bytes();
    let verdict = Some(verdict.to_pb());
    Ask::Resolve(pb::ResolveRequest { txn_id, keys: vec![row(0)], verdict, ingests: true })
}

#[tokio::test]
async fn an_abort_takes_the_ingested_rows_back_and_refuses_a_late_file() {
    let mut bench = Bench::new(None).await;
    let (file, _) = bench.reserve(1).await;
    bench.carry_out(file.clone()).await;
    assert_eq!((bench.stored_rows(), bench.replica.core.lock().state.bytes), (50, 1_000));
    bench.carry_out(resolve(1, Verdict::Aborted)).await;
    assert!(matches!(kind(bench.carry_out(file).await), Kind::Refused(_)));
    assert_eq!((bench.stored_rows(), bench.replica.core.lock().state.bytes), (0, 0));
}

#[tokio::test]
async fn a_split_counts_a_reservation_once_with_or_without_its_rows() {
    let mut bench = Bench::new(None).await;
    let (file, _) = bench.reserve(1).await;
    let behind = crate::engine::KeySpan::new(row(ROWS), Bytes::new());
    assert_eq!(bench.replica.divide_bytes(&behind).unwrap(), (0, 1_000));
    bench.carry_out(file).await;
    let stored = u64::from(ROWS) * (row(0).len() + "loaded".len()) as u64;
    assert_eq!(bench.replica.divide_bytes(&behind).unwrap(), (0, stored));
}

#[tokio::test]
async fn a_file_that_an_abort_has_overtaken_is_not_stored() {
    let mut bench = Bench::new(None).await;
    let (file, _) = bench.reserve(1).await;
    let abort = bench.begin(resolve(1, Verdict::Aborted)).await;
    assert!(matches!(kind(bench.carry_out(file).await), Kind::Refused(_)));
    assert!(matches!(abort.await.unwrap(), Answer::Resolve(_)));
    assert_eq!(bench.stored_rows(), 0);
}

/// Loads the rows and then changes them, and returns whether each lock was durable before its file.
async fn load_and_change() -> bool {
    let mut bench = Bench::new(None).await;
    let (file, loaded_at) = bench.reserve(1).await;
    let mut locked_at = bench.replica.applied_index();
    bench.carry_out(file).await;
    let is_first_durable = bench.durable_index() >= locked_at;
    bench.carry_out(resolve(1, Verdict::Committed(loaded_at))).await;

    let change = |number| {
        let value = Bytes::from("changed");
        let read_at = loaded_at.0;
        pb::Write { key: row(number), value, delete: number == 2, read_at, ..Default::default() }
    };
    let changed_at = bench.lock_part(2, (0..ROWS).map(change).collect(), 0).await;
    locked_at = bench.replica.applied_index();
    let reads = bench.ranges.engine.metrics().reads;
    bench.carry_out(resolve(2, Verdict::Committed(changed_at))).await;
    assert!(bench.ranges.engine.metrics().reads < reads + 5, "the rows are read in one pass");
    assert_eq!(bench.values_at(loaded_at).await, ["loaded", "loaded"]);
    assert_eq!(bench.values_at(changed_at).await, ["changed", ""]);
    is_first_durable && bench.durable_index() >= locked_at
}

#[tokio::test]
async fn no_entry_before_a_lock_is_replayed_over_its_files() {
    assert!(load_and_change().await);
    Bug::IngestedUnflushed.inject();
    assert!(!load_and_change().await);
}
