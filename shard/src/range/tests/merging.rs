//! L5: a range merges its right neighbour.

use quorate_txn::injected_bugs::Bug;

use super::super::merge::apply;
use super::*;
use quorate_txn::injected_bugs::assert_found;

const RIGHT: RangeId = RangeId(5000);

impl Bench {
    /// Splits at "m"; both halves serve.
    async fn split(&mut self) -> Arc<Replica> {
        let split = Ask::Split(pb::SplitRequest { key: key("m"), by_itself: false });
        let answer = self.carry_out(split).await;
        assert!(matches!(answer, Answer::Split(_)), "{answer:?}");
        let right = self.ranges.replica(RIGHT).expect("it was made");
        for _ in 0..500 {
            if right.serves() {
                return right;
            }
            self.physical.advance(STEP);
            pass(&mut self.driver);
            tokio::task::yield_now().await;
        }
        panic!("the right half never serves");
    }

    /// Sends a request to a range and applies whatever comes of it.
    async fn ask(&mut self, range: RangeId, body: Ask) -> Answer {
        let replica = self.ranges.replica(range).expect("it is here");
        let range = pb::RangeRef { range_id: range.0, epoch: replica.descriptor().epoch };
        let request = pb::RangeRequest { range: Some(range), body: Some(body) };
        let ranges = self.ranges.clone();
        let ends = Instant::now() + Duration::from_secs(30);
        let answer = tokio::spawn(async move { ranges.serve(request, ends).await });
        while !answer.is_finished() {
            tokio::task::yield_now().await;
            pass(&mut self.driver);
        }
        answer.await.expect("no panic").body.expect("it answers")
    }

    fn merge(&self) -> Ask {
        Ask::Merge(pb::MergeRequest { right_range_id: RIGHT.0 })
    }

    fn greatest_read(&self) -> Timestamp {
        let core = self.replica.core.lock();
        core.leader.as_ref().map(LeaderState::max_read_ts).expect("it leads")
    }
}

fn freezer(version: u64) -> pb::Freezer {
    pb::Freezer { range_id: FIRST_DB_RANGE.0, start: keys::DB_START.into(), version }
}

/// Everything that reads and commits depend on comes with the keys: rows, old versions, locks,
/// floors, the greatest read.
#[tokio::test]
async fn a_range_takes_its_neighbour_over_with_all_it_has() {
    let mut bench = Bench::new(None).await;
    let right = bench.split().await;
    let commit = bench.commit(1, "z");
    let Answer::Commit(first) = bench.ask(RIGHT, commit).await else { panic!("a commit") };
    let between = Timestamp(first.verdict.expect("committed").committed_ts);
    let commit = bench.commit(2, "z");
    bench.ask(RIGHT, commit).await;
    let now = bench.now();
    let lock = Ask::Prepare(pb::PrepareRequest {
        txn: Some(meta(3, "x", now)),
        writes: vec![put("x", now)],
        record: pb::RecordKind::Staging as i32,
        keys: vec![key("x")],
        ..pb::PrepareRequest::default()
    });
    let answer = bench.ask(RIGHT, lock).await;
    assert!(matches!(answer, Answer::Prepare(_)), "{answer:?}");
    let ahead = bench.physical.now().bound_after(MAX_CLOCK_OFFSET / 2);
    let read = bench.read("z", ahead);
    bench.ask(RIGHT, read).await;
    let versions = [&bench.replica, &right].map(|r| super::super::version_of(&r.descriptor()));

    let merge = bench.merge();
    let answer = bench.ask(FIRST_DB_RANGE, merge).await;
    let Answer::Merge(merged) = answer else { panic!("{answer:?}") };
    let merged = merged.descriptor.expect("its descriptor");
    assert!(merged.end.is_empty() && bench.ranges.replica(RIGHT).is_none());
    assert!(versions.iter().all(|version| *version < merged.epoch.expect("it has one").version));
    assert!(bench.greatest_read() >= ahead, "what was read there is not written below");
    let state = bench.replica.state();
    assert!(state.taking.is_none() && state.read_upto >= ahead.0);
    for (at, present) in [(bench.now(), true), (between, true), (Timestamp(between.0 - 1), false)] {
        let answer = bench.send(bench.read("z", at), CALL_TIMEOUT).await;
        let Answer::Read(read) = answer else { panic!("{answer:?}") };
        assert_eq!(read.values[0].present, present, "at {at}");
    }
    let answer = bench.send(bench.read("x", bench.now()), CALL_TIMEOUT).await;
    assert!(matches!(kind(answer), Kind::Locked(_)), "the lock came as well");
    // Until the clock has passed that.
    bench.physical.advance(MAX_CLOCK_OFFSET);
    let commit = bench.commit(4, "y");
    assert!(matches!(bench.carry_out(commit).await, Answer::Commit(_)));
}

/// From the proposal of the freeze on nothing of the right range is served, and what was on its way
/// is not applied.
#[tokio::test]
async fn a_range_that_has_stopped_serves_nothing_until_it_goes_on() {
    let mut bench = Bench::new(None).await;
    let right = bench.split().await;
    let commit = bench.commit(1, "z");
    bench.ask(RIGHT, commit).await;
    let by = freezer(super::super::version_of(&bench.replica.descriptor()));
    let freeze = |by: &pb::Freezer| {
        Ask::Freeze(pb::FreezeRequest { by: Some(by.clone()), safe_point_max: u64::MAX })
    };
    let answer = bench.ask(RIGHT, freeze(&by)).await;
    let Answer::Freeze(frozen) = answer else { panic!("{answer:?}") };
    let range = frozen.range.expect("all of it");
    assert!(range.rows.iter().any(|row| row.key == key("z")) && range.by.as_ref() == Some(&by));
    assert!(!right.serves());
    // Asked again, it answers the same.
    assert!(matches!(bench.ask(RIGHT, freeze(&by)).await, Answer::Freeze(_)));
    let ends = || Instant::now() + CALL_TIMEOUT;
    let epoch = right.descriptor().epoch;
    let ask = |body: Ask| {
        let range = Some(pb::RangeRef { range_id: RIGHT.0, epoch });
        let request = pb::RangeRequest { range, body: Some(body) };
        let ranges = bench.ranges.clone();
        async move { ranges.serve(request, ends()).await.body.expect("it answers") }
    };
    let read = ask(bench.read("z", bench.now())).await;
    assert!(matches!(kind(read), Kind::Unavailable(_)));
    let commit = ask(bench.commit(2, "z")).await;
    assert!(matches!(kind(commit), Kind::Unavailable(_)));
    // A thaw for another freezer changes nothing.
    let thaw = |by: pb::Freezer| {
        let right = right.clone();
        tokio::spawn(async move { right.thaw(by, Instant::now() + CALL_TIMEOUT).await })
    };
    for (by, goes_on) in [(freezer(by.version + 7), false), (by, true)] {
        let thawed = thaw(by);
        while !thawed.is_finished() {
            tokio::task::yield_now().await;
            pass(&mut bench.driver);
        }
        assert_eq!(thawed.await.expect("no panic").is_ok(), goes_on);
        assert_eq!(right.serves(), goes_on);
    }
    let read = bench.read("z", bench.now());
    assert!(matches!(bench.ask(RIGHT, read).await, Answer::Read(_)));
}

// ---------------------------------------------------------------- the states alone

fn state(id: u64, start: &str, end: &str, version: u64) -> pb::RangeState {
    let bound = |name: &str| if name.is_empty() { Bytes::new() } else { key(name) };
    let descriptor = pb::RangeDescriptor {
        range_id: id,
        start: bound(start),
        end: bound(end),
        epoch: Some(pb::Epoch { conf: 1, version }),
        ..pb::RangeDescriptor::default()
    };
    pb::RangeState { descriptor: Some(descriptor), ..pb::RangeState::default() }
}

fn begin(left: &mut pb::RangeState) {
    let taking = Some(pb::Taking { right_range_id: 7, at: key("m") });
    apply::begin(&pb::BeginMergeCommand { taking }, left).expect("it begins");
}

/// The merge command for the left range, with the frozen state of the right one.
fn merge_of(left: &pb::RangeState, right: &mut pb::RangeState) -> pb::MergeCommand {
    let known = left.descriptor.clone().expect("set");
    let version = super::super::version_of(&known);
    let by = pb::Freezer { range_id: known.range_id, start: known.start, version };
    apply::freeze(&pb::FreezeCommand { by: Some(by.clone()) }, right).expect("it stops");
    let descriptor = right.descriptor.clone();
    let right = Some(pb::FrozenRange { descriptor, by: Some(by), ..pb::FrozenRange::default() });
    pb::MergeCommand { right }
}

/// A leader that was replaced in the middle of a merge, and leads again after others have given it
/// up and begun another, still has what the right range was at first.
#[test]
fn what_a_range_was_for_an_earlier_attempt_is_not_taken_over() {
    let (mut left, mut right) = (state(2, "a", "m", 5), state(7, "m", "", 6));
    begin(&mut left);
    let first = merge_of(&left, &mut right);
    apply::end(&pb::EndMergeCommand { right_range_id: 7, merged: false }, &mut left)
        .expect("it gives up");
    let by = right.frozen.clone();
    apply::thaw(&pb::ThawCommand { by }, &mut right).expect("it goes on, and is written");
    begin(&mut left);
    let second = merge_of(&left, &mut right);
    assert_eq!(apply::takes_over(&first, &left), None);
    assert!(apply::takes_over(&second, &left).is_some());
    apply::merge(&second, &mut left, &mut Batch::new()).expect("decodes").expect("it is taken");
    assert_eq!(apply::takes_over(&second, &left), None, "once");
    assert_eq!(super::super::version_of(left.descriptor.as_ref().expect("set")), 10);
    // A merge that was applied cannot be abandoned.
    let end = |merged| pb::EndMergeCommand { right_range_id: 7, merged };
    apply::end(&end(false), &mut left).expect_err("it has taken it over");
    apply::end(&end(true), &mut left).expect("it has");
}

#[test]
fn planted_mistakes_of_merges_are_found() {
    let test = what_a_range_was_for_an_earlier_attempt_is_not_taken_over;
    assert_found("L5", Bug::MergeOfAnEarlierAttempt, test);
    let test = a_range_takes_its_neighbour_over_with_all_it_has;
    assert_found("L5", Bug::MergedReadsForgotten, test);
}
