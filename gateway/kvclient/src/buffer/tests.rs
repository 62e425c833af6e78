//! The write buffer: marks, views and spills.

use proptest::prelude::*;
use quorate_catalog::kv::Span;
use quorate_txn::keys::{before_columns, index_prefix};

use super::*;

fn ts(n: u64) -> Timestamp {
    Timestamp(n)
}

#[test]
fn an_insert_after_an_own_delete_expects_what_the_delete_expected() {
    let mut buffer = WriteBuffer::default();
    buffer.add(WriteOp::delete("k"), ts(1));
    buffer.add(WriteOp::insert("k", "v"), ts(2));
    let writes = buffer.to_writes();
    assert_eq!(writes.len(), 1);
    assert!(!writes[0].must_be_absent && !writes[0].delete);
    assert_eq!(writes[0].read_at, 1);
}

#[test]
fn a_delete_after_an_own_insert_still_expects_absence() {
    let mut buffer = WriteBuffer::default();
    buffer.add(WriteOp::insert("k", "v"), ts(1));
    buffer.add(WriteOp::delete("k"), ts(1));
    let writes = buffer.to_writes();
    assert!(writes[0].must_be_absent && writes[0].delete);
    assert_eq!(buffer.written().get(b"k").unwrap(), Some(None));
}

#[test]
fn own_writes_lie_over_stored_rows_in_both_directions() {
    let mut buffer = WriteBuffer::default();
    buffer.add(WriteOp::put("b", "new"), ts(1));
    buffer.add(WriteOp::delete("c"), ts(1));
    buffer.add(WriteOp::put("z", "outside"), ts(1));
    let stored =
        || ["a", "c", "d"].map(|k| (Bytes::from(k), Bytes::from("old"))).into_iter().collect();
    let span = Span::new("a", "m");
    let keys = |rows: Vec<(Bytes, Bytes)>| {
        rows.into_iter().map(|(k, _)| String::from_utf8(k.to_vec()).unwrap()).collect::<String>()
    };
    assert_eq!(
        keys(buffer.written().overlay(stored(), &span, (false, usize::MAX)).unwrap().0),
        "abd"
    );
    assert_eq!(
        keys(
            buffer
                .written()
                .overlay(stored().into_iter().rev().collect(), &span, (true, usize::MAX))
                .unwrap()
                .0
        ),
        "dba"
    );
}

#[test]
fn a_view_does_not_see_later_commands() {
    let mut buffer = WriteBuffer::default();
    buffer.add(WriteOp::put("k", "1"), ts(1));
    let first = buffer.view();
    let mark = buffer.mark();
    buffer.add(WriteOp::put("k", "2"), ts(1));
    let second = buffer.view();
    buffer.add(WriteOp::delete("k"), ts(1));
    buffer.add(WriteOp::put("l", "3"), ts(1));
    let seen =
        |buffer: &WriteBuffer, view| [b"k", b"l"].map(|key| buffer.seen_by(view).get(key).unwrap());
    assert_eq!(seen(&buffer, Some(&first)), [Some(Some("1".into())), None]);
    assert_eq!(seen(&buffer, Some(&second)), [Some(Some("2".into())), None]);
    assert_eq!(seen(&buffer, None), [Some(None), Some(Some("3".into()))]);
    buffer.roll_back(mark);
    buffer.add(WriteOp::put("k", "4"), ts(1));
    buffer.release(mark);
    assert_eq!(seen(&buffer, Some(&first)), [Some(Some("1".into())), None]);
}

#[test]
fn a_view_costs_only_the_values_that_are_replaced_while_it_lives() {
    let mut buffer = WriteBuffer::default();
    for i in 0..1_000_u32 {
        buffer.add(WriteOp::put(i.to_be_bytes().to_vec(), ""), ts(1));
    }
    buffer.add(WriteOp::put("k", ""), ts(1));
    let (before, _lasting) = (buffer.bytes(), buffer.view());
    for _ in 0..1_000 {
        let _passing = buffer.view();
        buffer.add(WriteOp::put("k", ""), ts(1));
    }
    assert_eq!(buffer.bytes(), before + 2 * ENTRY_OVERHEAD);
}

#[test]
fn a_released_mark_costs_nothing_also_inside_a_savepoint() {
    let mut buffer = WriteBuffer::default();
    let savepoint = buffer.mark();
    buffer.add(WriteOp::put("k", ""), ts(1));
    let before = (buffer.bytes(), buffer.log.len());
    for _ in 0..1_000 {
        let statement = buffer.mark();
        buffer.add(WriteOp::put("k", ""), ts(1));
        buffer.release(statement);
    }
    assert_eq!((buffer.bytes(), buffer.log.len()), before);
    buffer.roll_back(savepoint);
    assert_eq!((buffer.to_writes().len(), buffer.bytes()), (0, 0));
}

#[test]
fn the_anchor_is_the_first_written_key() {
    let mut buffer = WriteBuffer::default();
    buffer.add(WriteOp::put("m", "1"), ts(1));
    buffer.add(WriteOp::put("a", "1"), ts(1));
    assert_eq!(buffer.anchor(), Some(&Bytes::from("m")));
}

#[test]
fn what_was_written_since_a_mark_is_taken_back() {
    let mut buffer = WriteBuffer::default();
    let first = buffer.mark();
    buffer.add(WriteOp::put("m", "1"), ts(1));
    let (writes, bytes) = (buffer.to_writes(), buffer.bytes());
    let second = buffer.mark();
    for _ in 0..2 {
        buffer.add(WriteOp::put("m", "22"), ts(2));
        buffer.add(WriteOp::insert("a", "1"), ts(2));
        buffer.add(WriteOp::delete("m"), ts(2));
        buffer.roll_back(second);
        assert_eq!((buffer.to_writes(), buffer.bytes()), (writes.clone(), bytes));
        assert_eq!(buffer.anchor(), Some(&Bytes::from("m")));
    }
    buffer.roll_back(first);
    assert_eq!((buffer.to_writes().len(), buffer.bytes(), buffer.anchor()), (0, 0, None));
    buffer.add(WriteOp::put("z", "1"), ts(3));
    buffer.release(first);
    assert_eq!((buffer.bytes(), buffer.anchor()), (3 + ENTRY_OVERHEAD, Some(&"z".into())));
}

#[test]
fn bytes_are_accounted_when_a_value_is_replaced() {
    let mut buffer = WriteBuffer::default();
    buffer.add(WriteOp::put("k", vec![0; 100]), ts(1));
    buffer.add(WriteOp::put("k", vec![0; 10]), ts(1));
    assert_eq!(buffer.bytes(), 2 + 10 + ENTRY_OVERHEAD);
}

#[test]
fn an_overlay_stops_when_it_has_enough_rows() {
    let mut buffer = WriteBuffer::default();
    for key in ["a", "b", "c", "d"] {
        buffer.add(WriteOp::put(key, "new"), ts(1));
    }
    let span = Span::new("a", "z");
    let (rows, is_cut) = buffer.written().overlay(Vec::new(), &span, (true, 2)).unwrap();
    assert_eq!((rows.len(), &rows[1].0[..], is_cut), (2, &b"c"[..], true));
}

#[test]
fn ascending_keys_enter_no_tree() {
    let mut buffer = WriteBuffer::default();
    let key = |number: u32| number.to_be_bytes().to_vec();
    let statement = buffer.mark();
    (1..=1_000).for_each(|number| buffer.add(WriteOp::insert(key(2 * number), ""), ts(1)));
    buffer.add(WriteOp::insert(key(1), ""), ts(1));
    buffer.release(statement);
    assert_eq!(buffer.writes.keys_in_tree(), 2);
    assert_eq!(buffer.written().get(&key(500)).unwrap(), Some(Some(Bytes::new())));
    assert_eq!(buffer.written().get(&key(501)).unwrap(), None);
    let last = buffer.written().last_key(&Span::new(key(0), key(10))).unwrap();
    assert_eq!(last, Some(key(8).into()));
    buffer.add(WriteOp::insert(key(501), ""), ts(1));
    assert_eq!(buffer.writes.keys_in_tree(), 1_002);
    assert!(buffer.to_writes().is_sorted_by(|one, next| one.key < next.key));
}

#[derive(Debug, Clone)]
enum Step {
    Write(u8, Option<u8>, bool),
    Mark,
    RollBack(usize),
    Release(usize),
    View,
    Spill,
    /// Two keys above all earlier ones.
    Run,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (0u8..6, any::<Option<u8>>(), any::<bool>())
            .prop_map(|(k, v, new)| Step::Write(k, v, new)),
        2 => Just(Step::Mark),
        1 => (0usize..3).prop_map(Step::RollBack),
        1 => (0usize..3).prop_map(Step::Release),
        1 => Just(Step::View),
        2 => Just(Step::Spill),
        1 => Just(Step::Run),
    ]
}

/// All that the users of a buffer can observe after each step.
fn observed(steps: &[Step], spills: bool) -> Vec<String> {
    let (mut buffer, mut marks, mut views, mut seen) =
        (WriteBuffer::default(), Vec::new(), Vec::new(), Vec::new());
    for (number, step) in (1..).zip(steps) {
        match *step {
            Step::Write(key, value, must_be_absent) => {
                let (key, value) = (vec![key].into(), value.map(|value| vec![value].into()));
                buffer.add(WriteOp { key, value, must_be_absent }, ts(number));
            }
            Step::Run => {
                let first = buffer.greatest.first().map_or(0, |greatest| greatest + 1);
                let run =
                    [first, first + 1].map(|key| (WriteOp::insert(vec![key], "run"), ts(number)));
                match spills {
                    true => buffer.adopt(run.into()).unwrap(),
                    false => run.into_iter().for_each(|(op, read_at)| buffer.add(op, read_at)),
                }
            }
            Step::Mark => marks.push(buffer.mark()),
            Step::RollBack(place) if place < marks.len() => {
                buffer.roll_back(marks[place]);
                marks.truncate(place + 1);
            }
            Step::Release(place) if place < marks.len() => {
                buffer.release(marks.split_off(place)[0])
            }
            Step::View => views.push(buffer.view()),
            Step::Spill if spills => buffer.spill().unwrap(),
            Step::RollBack(_) | Step::Release(_) | Step::Spill => {}
        }
        let span = Span::new(vec![1], vec![5]);
        for view in views.iter().map(Some).chain([None]) {
            let written = buffer.seen_by(view);
            let is_later = view.map(|view| buffer.is_written_since(&[2], view).unwrap());
            let stored = vec![(Bytes::from(vec![3]), Bytes::from("stored"))];
            let rows = written.overlay(stored, &span, (number % 2 == 0, 3)).unwrap();
            seen.push(format!("{:?}", (written.get(&[2]), written.touches(&span), is_later, rows)));
        }
        let all = SpilledWrites::merged(buffer.spilled_writes(), buffer.to_writes());
        let all: Vec<_> = all.map(Result::unwrap).collect();
        seen.push(format!("{:?}", (all, buffer.is_new(&[2]), buffer.is_empty())));
    }
    seen
}

proptest! {
    #[test]
    fn spilling_changes_nothing_that_can_be_observed(
        steps in proptest::collection::vec(step(), 1..60),
    ) {
        prop_assert_eq!(observed(&steps, true), observed(&steps, false));
    }

    #[test]
    fn a_span_of_rows_sums_up_all_its_writes(steps in proptest::collection::vec(step(), 1..30)) {
        let mut buffer = WriteBuffer::default();
        let mut mark = buffer.mark();
        for (number, step) in (0_u8..).zip(steps) {
            match step {
                Step::Write(near, value, is_read) => {
                    let index = index_prefix(7, u32::from(number / 20));
                    let key = [&index[..], &[number + near / 2]].concat().into();
                    let value = value.map(|length| vec![0; length.into()].into());
                    let read_at = ts(u64::from(is_read) * u64::from(50 - number));
                    buffer.add(WriteOp { key, value, must_be_absent: false }, read_at);
                }
                Step::Mark => mark = buffer.mark(),
                Step::RollBack(_) => buffer.roll_back(mark),
                Step::Release(_) | Step::View | Step::Spill | Step::Run => buffer.spill().unwrap(),
            }
        }
        let (spilled, later) = (buffer.spilled_writes(), buffer.to_writes());
        let spans = spilled.iter().flat_map(|spilled| spilled.spans_of_rows(&later, (4, 1_000)));
        let spans = Vec::from_iter(spans);
        let all = Vec::from_iter(SpilledWrites::merged(spilled, later).map(Result::unwrap));
        prop_assert!(spans.is_sorted_by(|one, next| one.last < next.first));
        for span in spans {
            let keys = &span.first..=&span.last;
            let inside = all.iter().filter(|write| keys.contains(&&write.key));
            let bytes = inside.clone().map(|write| write.key.len() + write.value.len());
            let read_at = inside.clone().map(|write| ts(write.read_at)).filter(|at| !at.is_zero());
            prop_assert!(inside.clone().all(|write| !write.delete));
            prop_assert_eq!(before_columns(&span.first), before_columns(&span.last));
            prop_assert_eq!((inside.count(), bytes.sum::<usize>()), (span.keys, span.bytes));
            prop_assert_eq!(read_at.min(), span.read_at);
        }
    }
}
