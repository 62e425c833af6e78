//! The values of sequences.

use quorate_catalog::sequences::Run;
use quorate_catalog::{ObjectId, SequenceDef, SequenceState};
use quorate_ddl::sequences::SequenceOptions;
use quorate_types::names::QualifiedName;

fn def(options: &SequenceOptions) -> SequenceDef {
    options.create(ObjectId(1), QualifiedName::public("s")).expect("a sequence")
}

#[test]
fn values_follow_one_another_to_the_end() {
    let options = SequenceOptions { max: Some(Some(5)), ..SequenceOptions::default() };
    let def = def(&options);
    let (run, state) = def.take(def.beginning(), 3).expect("values");
    assert_eq!((run, state.last), (Run { first: 1, count: 3 }, 3));
    let (run, state) = def.take(state, 9).expect("values");
    assert_eq!((run, state.last), (Run { first: 4, count: 2 }, 5));
    let over = def.take(state, 1).map_err(|error| error.sqlstate.to_string());
    assert_eq!(over, Err("2200H".into()));
    let again = SequenceDef { cycle: true, ..def };
    assert_eq!(again.take(state, 1).expect("from the start").0.first, 1);
    assert_eq!(SequenceState::decode(&state.encode()), Some(state));
}

#[test]
fn a_sequence_may_fall_and_end_at_the_least_number() {
    let options = SequenceOptions { increment: Some(-3), ..SequenceOptions::default() };
    let def = def(&options);
    assert_eq!((def.start, def.max, def.min), (-1, -1, i64::MIN));
    let state = SequenceState { last: i64::MIN + 4, called: true };
    let (run, state) = def.take(state, 10).expect("one more");
    assert_eq!(run, Run { first: i64::MIN + 1, count: 1 });
    assert!(def.take(state, 1).is_err());
}
