//! Rule I4: what a range ingests, and what it refuses.

use quorate_proto::pb::range_error::Kind;
use quorate_txn::sorted_rows;

use super::*;
use crate::engine::{Batch, Cf};

fn ingestion(names: &[&str], begun_at: Timestamp) -> Ask {
    let mut rows = Vec::new();
    names.iter().for_each(|name| sorted_rows::push(&mut rows, &key(name), b"loaded"));
    Ask::Ingest(pb::IngestRequest { rows: rows.into(), begun_at: begun_at.0, ..Default::default() })
}

async fn value_at(bench: &Bench, name: &str, read_ts: Timestamp) -> Option<Bytes> {
    let Answer::Read(read) = bench.send(bench.read(name, read_ts), CALL_TIMEOUT).await else {
        panic!("{name} cannot be read");
    };
    read.values[0].present.then(|| read.values[0].value.clone())
}

fn refusal(answer: Answer) -> Kind {
    let Answer::Error(pb::RangeError { kind: Some(kind), .. }) = answer else {
        panic!("{answer:?}")
    };
    kind
}

#[tokio::test]
async fn rows_are_ingested_once_and_after_all_earlier_reads() {
    let mut bench = Bench::new(None).await;
    let before = bench.now();
    assert_eq!(value_at(&bench, "b", before).await, None);
    let first = bench.carry_out(ingestion(&["a", "b", "d"], before)).await;
    assert!(matches!(first, Answer::Ingest(_)), "{first:?}");
    assert_eq!(value_at(&bench, "b", before).await, None);
    assert_eq!(value_at(&bench, "b", bench.now()).await, Some(Bytes::from("loaded")));
    // A retry gets the same answer, also for a piece.
    for names in [&["a", "b", "d"][..], &["b", "d"]] {
        assert_eq!(bench.carry_out(ingestion(names, before)).await, first);
    }
    let other_rows = bench.carry_out(ingestion(&["c", "e"], before)).await;
    assert!(matches!(refusal(other_rows), Kind::Conflict(_)));
    let unsorted = bench.carry_out(ingestion(&["y", "x"], before)).await;
    assert!(matches!(refusal(unsorted), Kind::Invalid(_)));
}

#[tokio::test]
async fn a_late_copy_overwrites_no_newer_row() {
    let mut bench = Bench::new(None).await;
    let request = ingestion(&["a", "b"], bench.now());
    bench.carry_out(request.clone()).await;
    let update = bench.commit(1, "b");
    bench.carry_out(update).await;
    let updated = value_at(&bench, "b", bench.now()).await;
    assert_ne!(updated, Some(Bytes::from("loaded")));
    assert!(matches!(refusal(bench.carry_out(request.clone()).await), Kind::Conflict(_)));
    assert_eq!(value_at(&bench, "b", bench.now()).await, updated);

    // Without a trace of the rows, the safe point refuses it.
    let clear =
        pb::ClearSpanRequest { start: key("a"), end: key("c"), unused_since: 2, at_once: false };
    bench.carry_out(Ask::ClearSpan(clear)).await;
    let old = bench.carry_out(ingestion(&["a", "b"], Timestamp(1))).await;
    assert!(matches!(refusal(old), Kind::TooOld(_)));
}

#[tokio::test]
async fn a_late_copy_would_undo_an_update_if_the_span_were_not_tested() {
    quorate_txn::injected_bugs::Bug::IngestedAgain.inject();
    let mut bench = Bench::new(None).await;
    let request = ingestion(&["a", "b"], bench.now());
    bench.carry_out(request.clone()).await;
    let update = bench.commit(1, "b");
    bench.carry_out(update).await;
    bench.carry_out(request).await;
    assert_eq!(value_at(&bench, "b", bench.now()).await, Some(Bytes::from("loaded")));
}

/// I8: the anchor of a ticket is a key among the rows, which is deleted although it has none.
#[tokio::test]
async fn a_file_waits_for_a_lock_that_leaves_no_row() {
    let mut bench = Bench::new(None).await;
    let request = ingestion(&["a", "c"], bench.now());
    let Ask::Commit(mut ticket) = bench.commit(1, "b") else { panic!("a commit") };
    ticket.writes[0].delete = true;
    let in_flight = bench.begin(Ask::Commit(ticket)).await;
    let ingested = bench.carry_out(request).await;
    assert!(matches!(ingested, Answer::Ingest(_)), "{ingested:?}");
    assert!(matches!(in_flight.await.expect("no panic"), Answer::Commit(_)));
}

#[tokio::test]
async fn a_replay_stores_a_file_again_only_if_some_of_its_rows_are_gone() {
    let bench = Bench::new(None).await;
    let engine = &bench.ranges.engine;
    let mut rows = Vec::new();
    for number in 100..400 {
        sorted_rows::push(&mut rows, &key(&number.to_string()), &[7; 1_000]);
    }
    let file = pb::IngestCommand { rows: rows.into(), commit_ts: 9, ..Default::default() };
    let writes_of_replay = || {
        let before = engine.metrics().writes;
        bench.replica.apply_ingest(&file).unwrap();
        engine.metrics().writes - before
    };
    assert_eq!([writes_of_replay(), writes_of_replay()], [1, 0]);
    let mut clearing = Batch::new();
    clearing.delete(Cf::Latest, &key("399"));
    engine.write(&clearing).unwrap();
    assert_eq!([writes_of_replay(), writes_of_replay()], [1, 0]);
}

/// The builder of an index asks this twice, after its own files have gone into the same range.
#[tokio::test]
async fn an_index_without_changes_is_not_scanned_for_them() {
    let mut bench = Bench::new(None).await;
    let rows = ingestion(&["table001idx1a", "table001idx1b"], bench.now());
    bench.carry_out(rows).await;
    let changes = async |bench: &Bench, after: Timestamp| {
        let request = pb::ScanRequest {
            start: key("table001idx1"),
            end: key("table001idx2"),
            read_ts: bench.now().0,
            changed_after: after.0,
            ..Default::default()
        };
        let before = bench.ranges.engine.metrics().reads;
        let answer = bench.send(Ask::Scan(request), CALL_TIMEOUT).await;
        let Answer::Scan(page) = answer else { panic!("{answer:?}") };
        assert!(page.done && page.only_changes);
        (page.rows.len(), page.deleted.len(), bench.ranges.engine.metrics().reads > before)
    };
    let mut after = bench.now();
    let entries = ingestion(&["table001idx2a"], after);
    bench.carry_out(entries).await;
    assert_eq!(changes(&bench, after).await, (0, 0, false));

    let mut deletion = bench.commit(1, "table001idx1a");
    if let Ask::Commit(commit) = &mut deletion {
        commit.writes[0].delete = true;
    }
    bench.carry_out(deletion).await;
    assert_eq!(changes(&bench, after).await, (0, 1, true));
    after = bench.now();
    let update = bench.commit(2, "table001idx1b");
    bench.carry_out(update).await;
    assert_eq!(changes(&bench, after).await, (1, 0, true));
    after = bench.now();
    let file = ingestion(&["table001idx1c"], after);
    bench.carry_out(file).await;
    assert_eq!(changes(&bench, after).await, (1, 0, true));
    assert_eq!(changes(&bench, bench.now()).await, (0, 0, false));
    bench.replica.note_foreign_rows(&first_state());
    assert_eq!(changes(&bench, bench.now()).await, (0, 0, true));
}
