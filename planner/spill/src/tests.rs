//! Spill files against a map in memory.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::os::unix::fs::FileExt as _;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use quorate_types::error::SqlState;

use super::*;

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

thread_local! {
    /// The comparisons of two runs by the merges of this thread.
    pub(crate) static COMPARISONS: Cell<usize> = const { Cell::new(0) };
}

fn add(spill: &mut Spill, run: &Model) {
    let first_key = run.keys().next().cloned().unwrap_or_default();
    let mut writer = spill.writer(run.len(), &first_key).unwrap();
    run.iter().for_each(|(key, records)| writer.push(key, records).unwrap());
    spill.add(writer).unwrap();
}

fn key() -> impl Strategy<Value = Vec<u8>> {
    vec(0u8..4, 0..4)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn runs_read_like_one_map_while_they_are_merged(
        runs in vec(btree_map(key(), vec(any::<u8>(), 1..20), 0..30), 1..90),
        start in key(),
        end in proptest::option::of(key()),
    ) {
        let (mut spill, mut model) = (Spill::default(), Model::new());
        for run in runs {
            add(&mut spill, &run);
            run.into_iter().for_each(|(key, more)| model.entry(key).or_default().extend(more));
            let expected = model.get(&start).cloned().unwrap_or_default();
            prop_assert_eq!(spill.get(&start).unwrap(), expected);
        }
        for (key, records) in &model {
            prop_assert_eq!(&spill.get(key).unwrap(), records);
        }
        model.retain(|key, _| *key >= start && end.as_ref().is_none_or(|end| key < end));
        let mut expected: Vec<_> = model.into_iter().collect();
        for reverse in [false, true] {
            let entries = spill.entries(&start, end.as_deref(), reverse).map(Result::unwrap);
            let found: Vec<_> = entries.map(|(key, all)| (key.to_vec(), all.to_vec())).collect();
            prop_assert_eq!(&found, &expected);
            expected.reverse();
        }
    }
}

#[test]
fn the_number_of_runs_grows_with_the_logarithm_of_the_size() {
    let (mut spill, mut most) = (Spill::default(), 0);
    for number in 0..1_000u32 {
        let keys = (0..10u32).map(|step| (step * 1_000 + number).to_be_bytes().to_vec());
        add(&mut spill, &keys.map(|key| (key, vec![1])).collect());
        most = most.max(spill.runs.len());
    }
    // Three full levels, each with the runs that arrive while its oldest ones are merged.
    assert!(most <= 3 * (FAN_IN + FAN_IN / 2) + 1, "{most} runs");
    assert_eq!(spill.entries(&[], None, false).count(), 10_000);
}

#[test]
fn a_merge_does_not_compare_all_runs_for_a_key() {
    let comparisons_for_a_key = |key_of: fn(u32, u32) -> u32| {
        let mut sorter = Sorter::new(usize::MAX);
        for run in 0..64 {
            let mut other = Sorter::new(usize::MAX);
            (0..100).for_each(|nth| other.push(&key_of(run, nth).to_be_bytes(), &[]).unwrap());
            sorter.absorb(other).unwrap();
        }
        COMPARISONS.set(0);
        assert_eq!(sorter.finish().unwrap().count(), 6_400);
        COMPARISONS.get() / 6_400
    };
    assert_eq!(comparisons_for_a_key(|run, nth| run * 100 + nth), 1);
    assert_eq!(comparisons_for_a_key(|run, nth| nth * 64 + run), 7);
}

#[test]
fn ascending_runs_are_written_once_into_one_file() {
    let mut spill = Spill::default();
    let key = |number: u32| number.to_be_bytes().to_vec();
    for run in 0..600 {
        add(&mut spill, &(0..10).map(|nth| (key(20 * run + 2 * nth), key(run))).collect());
    }
    assert!(spill.runs.len() < 3 * FAN_IN);
    assert!(spill.runs().all(|run| run.file().metadata().unwrap().len() == spill.bytes()));
    for number in 0..12_000 {
        let expected = if number % 2 == 0 { key(number / 20) } else { Vec::new() };
        assert_eq!(spill.get(&key(number)).unwrap(), expected);
    }
    let found = spill.entries(&[], None, false).within(&key(101), Some(&key(9_000)));
    assert!(found.map(|entry| entry.unwrap().0).eq((102..9_000).step_by(2).map(key)));
}

#[test]
fn a_damaged_file_is_an_error() {
    let mut spill = Spill::default();
    add(&mut spill, &Model::from([(b"key".to_vec(), b"value".to_vec())]));
    spill.runs[0].1.file().write_all_at(b"V", 11).unwrap();
    assert_eq!(spill.get(b"key").unwrap_err().sqlstate, SqlState::DATA_CORRUPTED);
    assert!(spill.entries(&[], None, false).next().unwrap().is_err());
}

proptest! {
    #[test]
    fn a_sorter_joins_the_records_of_a_key_in_order_with_any_memory(
        rows in proptest::collection::vec(
            (proptest::collection::vec(0..2_u8, 0..20), any::<u8>()),
            0..200,
        ),
        memory in prop_oneof![Just(usize::MAX), 1..2000_usize],
    ) {
        let mut sorter = Sorter::new(memory);
        let mut expected = std::collections::BTreeMap::<Vec<u8>, Vec<u8>>::new();
        for (key, record) in rows {
            sorter.push(&key, &[&[record], &[]]).unwrap();
            expected.entry(key).or_default().push(record);
        }
        let sorted = sorter.finish().unwrap().map(Result::unwrap);
        let sorted = sorted.map(|(key, records)| (key.to_vec(), records.to_vec()));
        prop_assert_eq!(Vec::from_iter(sorted), Vec::from_iter(expected));
    }
}

proptest::proptest! {
    #[test]
    fn a_fifo_returns_its_records_in_order(steps in proptest::collection::vec(0usize..40, 0..200)) {
        let mut fifo = Fifo::default();
        let mut model = std::collections::VecDeque::new();
        let take = |record: &mut bytes::Bytes| record.split_to(usize::from(record[0])).to_vec();
        // A short record stands for a read.
        for (number, length) in steps.into_iter().chain([0; 200]).enumerate() {
            if length < 12 {
                proptest::prop_assert_eq!(fifo.pop(take).unwrap(), model.pop_front());
            } else {
                let record = [vec![length as u8], vec![number as u8; length - 1]].concat();
                fifo.push(|out| out.extend(&record)).unwrap();
                model.push_back(record);
            }
        }
    }
}
