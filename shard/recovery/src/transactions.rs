//! Finds the transactions that a recovery may leave half applied. Rule P3 would abort them without
//! a word, although their missing record or lock may have been on the lost nodes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_proto::pb;

use crate::Surveys;
use crate::spans::contains;

/// The transactions that lack their record or a lock in a recovered range, each with the key at
/// which something is missing.
pub fn doubtful(surveys: &Surveys, plan: &pb::RecoveryPlan) -> Vec<pb::TransactionKey> {
    let ranges = || plan.ranges.iter().filter_map(|range| range.descriptor.as_ref());
    let is_recovered = |key: &Bytes| ranges().any(|range| contains(range, key));
    let all = |of: fn(&pb::RecoveryResponse) -> &Vec<pb::TransactionKey>| {
        let found = surveys.values().flat_map(of);
        found.map(|key| (&key.txn_id, &key.key)).collect::<BTreeSet<_>>()
    };
    let (present, expected) =
        (all(|response| &response.present), all(|response| &response.expected));
    let missing = expected.difference(&present).filter(|(_, key)| is_recovered(key));
    let one_each: BTreeMap<_, _> = missing.copied().collect();
    let entry =
        |(id, key): (&Bytes, &Bytes)| pb::TransactionKey { txn_id: id.clone(), key: key.clone() };
    one_each.into_iter().map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_missing_in_a_recovered_range_is_doubtful() {
        let at = |id: &'static str, key: &'static str| pb::TransactionKey {
            txn_id: id.into(),
            key: key.into(),
        };
        let expected = vec![at("whole", "n"), at("half", "o"), at("elsewhere", "a")];
        let first = pb::RecoveryResponse { expected, ..Default::default() };
        let second = pb::RecoveryResponse { present: vec![at("whole", "n")], ..Default::default() };
        let descriptor = Some(pb::RangeDescriptor { start: "m".into(), ..Default::default() });
        let ranges = vec![pb::RecoveredRange { descriptor, source: None }];
        let plan = pb::RecoveryPlan { ranges, ..Default::default() };
        assert_eq!(doubtful(&Surveys::from([(1, first), (2, second)]), &plan), [at("half", "o")]);
    }
}
