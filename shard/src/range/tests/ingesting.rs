//! Rule I4: what a range ingests, and what it refuses.

use quorate_proto::pb::range_error::Kind;
use quorate_txn::sorted_rows;

use super::*;
use crate::engine::{Batch, Cf};
use crate::range::built_files;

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
    let rows = pb::IngestCommand { rows: rows.into(), commit_ts: 9, ..Default::default() };
    let later = pb::IngestCommand { commit_ts: 10, ..rows.clone() };
    let file = built_files::build(&**engine, &later).unwrap();
    let mut built = pb::IngestCommand { file, rows: Bytes::new(), ..later };
    for command in [&rows, &built] {
        let writes_of_replay = || {
            let before = engine.metrics().writes;
            assert_eq!(
                bench.replica.apply_ingest(command),
                Ok(300 * (key("100").len() as u64 + 1_000))
            );
            engine.metrics().writes - before
        };
        assert_eq!([writes_of_replay(), writes_of_replay()], [1, 0]);
        let mut clearing = Batch::new();
        clearing.delete(Cf::Latest, &key("399"));
        engine.write(&clearing).unwrap();
        assert_eq!([writes_of_replay(), writes_of_replay()], [1, 0]);
    }
    built.file.as_mut().unwrap().crc32 ^= 1;
    assert!(bench.replica.apply_ingest(&built).is_err());
}

#[test]
fn a_large_key_travels_once() {
    let mut rows = Vec::new();
    sorted_rows::push(&mut rows, &key(&"k".repeat(6 << 20)), b"");
    let command = pb::IngestCommand { rows: rows.into(), commit_ts: 9, ..Default::default() };
    assert_eq!(built_files::build(&MemEngine::new(), &command), Ok(None));
}

/// Rows that are worth a file.
fn many_rows(bench: &Bench) -> Ask {
    let names = Vec::from_iter(('a'..='z').map(String::from));
    ingestion(&Vec::from_iter(names.iter().map(String::as_str)), bench.now())
}

#[tokio::test]
async fn a_reader_waits_for_a_file_that_is_being_built() {
    let mut bench = Bench::new(None).await;
    let building = bench.begin(many_rows(&bench)).await;
    let Answer::Read(read) = bench.carry_out(bench.read("b", bench.now())).await else { panic!() };
    assert_eq!(read.values[0].value, "loaded");
    assert!(matches!(building.await.expect("no panic"), Answer::Ingest(_)));
}

#[tokio::test]
async fn a_split_during_the_build_refuses_the_file() {
    let mut bench = Bench::new(None).await;
    let building = bench.begin(many_rows(&bench)).await;
    let split = Ask::Split(pb::SplitRequest { key: key("zz"), by_itself: false });
    assert!(matches!(bench.carry_out(split).await, Answer::Split(_)));
    assert!(!building.is_finished());
    assert!(matches!(refusal(building.await.expect("no panic")), Kind::Unavailable(_)));
    assert_eq!(value_at(&bench, "b", bench.now()).await, None);
}

#[tokio::test]
async fn an_abandoned_build_frees_its_span() {
    let mut bench = Bench::new(None).await;
    bench.begin(many_rows(&bench)).await.abort();
    let commit = bench.commit(1, "b");
    assert!(matches!(bench.carry_out(commit).await, Answer::Commit(_)));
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
