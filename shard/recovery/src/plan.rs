//! Chooses, for each span without a majority, the replica that becomes its only voter.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use quorate_proto::pb;

use crate::Surveys;
use crate::spans::{Gaps, Span, overlap, span_of};

/// The range of the meta keyspace.
pub const META_RANGE: u64 = 1;
/// Ids that the lost nodes may have given out without any survivor's knowledge.
const IDS_SKIPPED: u64 = 10_000;

/// A replica on a surviving node.
#[derive(Clone, Copy)]
struct Found<'a> {
    node: u64,
    range: &'a pb::RangeDescriptor,
    state: &'a pb::SurveyedReplica,
}

fn epoch(range: &pb::RangeDescriptor) -> (u64, u64) {
    range.epoch.map_or((0, 0), |epoch| (epoch.version, epoch.conf))
}

impl Found<'_> {
    fn is_member_of(&self, range: &pb::RangeDescriptor) -> bool {
        range
            .replicas
            .iter()
            .any(|replica| (replica.node_id, replica.peer_id) == (self.node, self.state.peer_id))
    }
}

/// The replicas that have the newest state of some keys.
struct Choice<'a> {
    /// All replicas, the newest first.
    all: Vec<Found<'a>>,
    /// The ranges that have a majority, by id.
    whole: BTreeMap<u64, &'a pb::RangeDescriptor>,
    /// The replicas that replace a majority, each with its keys.
    chosen: Vec<(Found<'a>, Vec<Span>)>,
    /// The keys without any replica.
    missing: Vec<Span>,
    /// The descriptors that the surviving replicas of the meta range list.
    routes: Vec<&'a pb::RangeDescriptor>,
}

impl<'a> Choice<'a> {
    fn of(surveys: &'a Surveys) -> Self {
        let mut all = Vec::new();
        for (node, survey) in surveys {
            let found = |state: &'a pb::SurveyedReplica| {
                Some(Found { node: *node, range: state.descriptor.as_ref()?, state })
            };
            all.extend(survey.replicas.iter().filter_map(found));
        }
        all.sort_by_key(|found| {
            Reverse((epoch(found.range), found.state.last_term, found.state.last_index))
        });
        let mut by_range = BTreeMap::<u64, Vec<Found<'_>>>::new();
        all.iter().for_each(|found| by_range.entry(found.range.range_id).or_default().push(*found));
        let routes = surveys.values().flat_map(|survey| &survey.routes).collect();
        let (whole, chosen, missing) = Default::default();
        let mut choice = Self { all, whole, chosen, missing, routes };
        let mut gaps = Gaps::everything();
        for found in choice.all.clone() {
            // A member of a range with a majority catches up by itself.
            if choice.stays(&found) {
                continue;
            }
            let (span, peers) = (span_of(found.range), &by_range[&found.range.range_id]);
            let pieces = gaps.take(&span);
            let was_merged =
                found.state.is_frozen && choice.newer_than(found.range, &span).is_some();
            if pieces == [span] && has_majority(found.range, peers) && !was_merged {
                choice.whole.insert(found.range.range_id, found.range);
            } else if !pieces.is_empty() {
                choice.chosen.push((found, pieces));
            }
        }
        Self { missing: gaps.into_spans(), ..choice }
    }

    fn stays(&self, found: &Found<'_>) -> bool {
        self.whole.get(&found.range.range_id).is_some_and(|range| found.is_member_of(range))
    }

    fn listed(&self, span: &Span) -> impl Iterator<Item = &pb::RangeDescriptor> {
        self.routes.iter().copied().filter(move |route| overlap(span, route))
    }

    /// The highest version of the listed ranges that have replaced a range on some keys.
    fn newer_than(&self, range: &pb::RangeDescriptor, span: &Span) -> Option<u64> {
        let is_newer = |route: &&pb::RangeDescriptor| match route.range_id == range.range_id {
            true => epoch(route).0 > epoch(range).0,
            false => epoch(route).0 >= epoch(range).0,
        };
        self.listed(span).filter(is_newer).map(|route| epoch(route).0).max()
    }

    /// The descriptor of a range with one voter. Its epoch is above all that are listed for its
    /// keys. Its version stays where it can, so that a merge under way comes to its normal end.
    fn descriptor(
        &self,
        (range, span): (&pb::RangeDescriptor, Span),
        (range_id, node_id, peer_id): (u64, u64, u64),
    ) -> pb::RangeDescriptor {
        let newer = self.newer_than(range, &span);
        let newest = newer.unwrap_or(epoch(range).0);
        let version = newest + u64::from(newer.is_some() || span != span_of(range));
        let confs = self.listed(&span).map(|route| epoch(route).1);
        let conf = confs.fold(epoch(range).1, u64::max) + 1;
        pb::RangeDescriptor {
            range_id,
            start: span.start,
            end: span.end,
            epoch: Some(pb::Epoch { conf, version }),
            replicas: vec![pb::Replica { node_id, peer_id, role: pb::ReplicaRole::Voter.into() }],
        }
    }
}

/// Whether most voters of a range are among its surviving replicas.
fn has_majority(range: &pb::RangeDescriptor, survivors: &[Found<'_>]) -> bool {
    range.is_majority(|voter| {
        let is_voter =
            |found: &Found<'_>| (found.node, found.state.peer_id) == (voter.node_id, voter.peer_id);
        survivors.iter().any(is_voter)
    })
}

/// The chosen replicas that have not applied their whole logs: node, range and applied index.
pub fn behind(surveys: &Surveys) -> Vec<(u64, u64, u64)> {
    let chosen = Choice::of(surveys).chosen.into_iter().map(|(found, _)| found);
    let behind = chosen.filter(|found| found.state.applied_index < found.state.last_index);
    behind.map(|found| (found.node, found.range.range_id, found.state.applied_index)).collect()
}

/// An id well above all that the survivors know of.
pub fn unused_id(surveys: &Surveys) -> u64 {
    let largest = |survey: &pb::RecoveryResponse| {
        let local = survey.replicas.iter().filter_map(|replica| replica.descriptor.as_ref());
        let ids = local.chain(&survey.routes).flat_map(|range| {
            range.replicas.iter().map(|replica| replica.peer_id).chain([range.range_id])
        });
        ids.fold(survey.next_id, u64::max)
    };
    surveys.values().map(largest).max().unwrap_or(0) + IDS_SKIPPED
}

/// Makes the plan. New ranges and replicas get their ids from `first_id` on.
pub fn make(surveys: &Surveys, first_id: u64) -> pb::RecoveryPlan {
    let choice = Choice::of(surveys);
    let mut plan = pb::RecoveryPlan { next_id: first_id, ..pb::RecoveryPlan::default() };
    let mut new_id = || {
        plan.next_id += 1;
        plan.next_id - 1
    };
    for (found, pieces) in &choice.chosen {
        let keeps_id = pieces[..] == [span_of(found.range)];
        for piece in pieces {
            let ids = match keeps_id {
                true => (found.range.range_id, found.node, found.state.peer_id),
                false => (new_id(), found.node, new_id()),
            };
            plan.ranges.push(pb::RecoveredRange {
                descriptor: Some(choice.descriptor((found.range, piece.clone()), ids)),
                source: Some(found.state.clone()),
            });
        }
    }
    for span in &choice.missing {
        let is_in_the_way = |found: &&Found<'_>| choice.stays(found) && overlap(span, found.range);
        let taken: Vec<u64> =
            choice.all.iter().filter(is_in_the_way).map(|found| found.node).collect();
        let node = surveys.keys().min_by_key(|node| taken.contains(node)).copied().unwrap_or(0);
        let range_id = if span.start.is_empty() { META_RANGE } else { new_id() };
        let unknown = (&pb::RangeDescriptor::default(), span.clone());
        let descriptor = Some(choice.descriptor(unknown, (range_id, node, new_id())));
        plan.ranges.push(pb::RecoveredRange { descriptor, source: None });
    }
    plan.ranges
        .sort_by_key(|range| range.descriptor.as_ref().map(|descriptor| descriptor.start.clone()));
    plan.dropped = choice.all.iter().filter_map(|found| dropped(&choice, found, &plan)).collect();
    let formats = choice.all.iter().map(|found| found.state.format);
    plan.format = formats.max().unwrap_or_default();
    let origins = choice.all.iter().map(|found| found.state.origin_format);
    plan.origin_format = origins.max().unwrap_or_default();
    // Equal plans of two commands may count as one. A later plan has higher epochs.
    let mut hasher = DefaultHasher::new();
    format!("{plan:?}").hash(&mut hasher);
    pb::RecoveryPlan { id: hasher.finish(), ..plan }
}

/// The removal of a replica that the plan's ranges replace. Its rows go, unless a range on its node
/// takes them over.
fn dropped(
    choice: &Choice<'_>,
    found: &Found<'_>,
    plan: &pb::RecoveryPlan,
) -> Option<pb::DroppedReplica> {
    let span = span_of(found.range);
    let ranges = plan.ranges.iter().filter_map(|range| range.descriptor.as_ref());
    let ranges: Vec<_> = ranges.filter(|range| overlap(&span, range)).collect();
    let is_kept = |descriptor: &&pb::RangeDescriptor| {
        found.is_member_of(descriptor) && span_of(descriptor) == span
    };
    if choice.stays(found) || ranges.is_empty() || ranges.iter().any(is_kept) {
        return None;
    }
    let mut cleared = Gaps::of(span);
    for range in ranges.iter().filter(|range| range.replicas[0].node_id == found.node) {
        cleared.take(&span_of(range));
    }
    Some(pb::DroppedReplica {
        node_id: found.node,
        range_id: found.range.range_id,
        peer_id: found.state.peer_id,
        conf: epoch(found.range).1,
        cleared: cleared.into_spans(),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::spans::contains;

    /// A replica of a range on nodes 1 to 3.
    fn replica(node: u64, id: u64, keys: (&str, &str), version: u64) -> (u64, pb::SurveyedReplica) {
        let voter = |node_id| pb::Replica { node_id, peer_id: id * 10 + node_id, role: 0 };
        let descriptor = pb::RangeDescriptor {
            range_id: id,
            start: keys.0.to_owned().into(),
            end: keys.1.to_owned().into(),
            epoch: Some(pb::Epoch { conf: 3, version }),
            replicas: (1..=3).map(voter).collect(),
        };
        let peer_id = id * 10 + node;
        (node, pb::SurveyedReplica { descriptor: Some(descriptor), peer_id, ..Default::default() })
    }

    fn surveys(replicas: impl IntoIterator<Item = (u64, pb::SurveyedReplica)>) -> Surveys {
        let mut surveys = Surveys::new();
        for (node, replica) in replicas {
            surveys.entry(node).or_default().replicas.push(replica);
        }
        surveys
    }

    fn shown(plan: &pb::RecoveryPlan) -> Vec<String> {
        let line = |range: &pb::RecoveredRange| {
            let to = range.descriptor.clone().unwrap();
            let from = range.source.iter().flat_map(|replica| &replica.descriptor).next();
            let (start, end) = (to.start.escape_ascii(), to.end.escape_ascii());
            let (id, node, from) =
                (to.range_id, to.replicas[0].node_id, from.map(|descriptor| descriptor.range_id));
            format!("{id} [{start},{end}) {:?} at {node} from {from:?}", epoch(&to))
        };
        plan.ranges.iter().map(line).collect()
    }

    const META: (&str, &str) = ("", "\x02");

    #[test]
    fn only_ranges_without_a_majority_are_recovered() {
        let (left, right) = (("\x02", "m"), ("m", ""));
        let whole = [1, 2].map(|node| [replica(node, 1, META, 1), replica(node, 2, left, 2)]);
        let found = surveys(whole.concat().into_iter().chain([replica(2, 3, right, 2)]));
        let plan = make(&found, 100);
        assert_eq!(shown(&plan), ["3 [m,) (2, 4) at 2 from Some(3)"]);
        assert_eq!((plan.dropped.len(), plan.next_id), (0, 100));
    }

    #[test]
    fn a_lost_meta_range_gets_the_format_and_the_origin_of_the_others() {
        let (node, found) = replica(1, 2, ("\x02", ""), 1);
        let risen = pb::SurveyedReplica { format: 48, origin_format: 32, ..found };
        let plan = make(&surveys([(node, risen)]), 100);
        assert_eq!((plan.format, plan.origin_format), (48, 32));
    }

    #[test]
    fn a_missed_split_gives_no_key_two_owners() {
        let stale = replica(1, 2, ("\x02", ""), 1);
        let plan = make(&surveys([stale, replica(2, 3, ("m", "t"), 3)]), 100);
        let expected = [
            "1 [,\\x02) (1, 1) at 1 from None",
            "100 [\\x02,m) (2, 4) at 1 from Some(2)",
            "3 [m,t) (3, 4) at 2 from Some(3)",
            "102 [t,) (2, 4) at 1 from Some(2)",
        ];
        assert_eq!(shown(&plan), expected);
        let cleared = Span { start: "m".into(), end: "t".into() };
        assert_eq!((plan.dropped.len(), &plan.dropped[0].cleared[..]), (1, &[cleared][..]));
    }

    #[test]
    fn the_higher_last_term_wins_and_the_epoch_passes_the_listed_ones() {
        let with_log = |node, last_term, last_index| {
            let (node, mut replica) = replica(node, 2, ("\x02", ""), 1);
            let voters = &mut replica.descriptor.as_mut().unwrap().replicas;
            voters.extend([4, 5].map(|node_id| pb::Replica { node_id, ..Default::default() }));
            (node, pb::SurveyedReplica { last_term, last_index, ..replica })
        };
        let mut found = surveys([with_log(1, 6, 90), with_log(2, 7, 50)]);
        assert_eq!(behind(&found), [(2, 2, 0)]);
        found.entry(1).or_default().routes.extend(replica(1, 9, ("k", ""), 5).1.descriptor);
        let plan = make(&found, 100);
        assert_eq!(shown(&plan)[1], "2 [\\x02,) (6, 4) at 2 from Some(2)");
        assert_eq!(plan.dropped.iter().map(|replica| replica.node_id).collect::<Vec<_>>(), [1]);
    }

    proptest! {
        #[test]
        fn every_key_gets_one_owner_with_its_newest_state(
            drawn in proptest::collection::vec((0_u8..8, 1_u8..5, 1_u64..50), 1..8),
        ) {
            let key = |n: u8| char::from(b'a' + n).to_string();
            let found = surveys(drawn.iter().zip(2..).map(|((start, length, version), id)| {
                replica(id + 10, id, (&key(*start), &key(start + length)), *version)
            }));
            let plan = make(&found, 1_000);
            for key in (0..14).map(key) {
                let has_key = |range: &&pb::RangeDescriptor| contains(range, key.as_bytes());
                let owns =
                    |range: &&pb::RecoveredRange| range.descriptor.iter().any(|d| has_key(&d));
                let owners: Vec<_> = plan.ranges.iter().filter(owns).collect();
                prop_assert_eq!(owners.len(), 1);
                let replicas = found.values().flat_map(|response| &response.replicas);
                let all = replicas.flat_map(|replica| &replica.descriptor);
                let source = owners[0].source.iter().flat_map(|replica| &replica.descriptor).next();
                prop_assert_eq!(source.map(epoch), all.filter(has_key).map(epoch).max());
            }
        }
    }
}
