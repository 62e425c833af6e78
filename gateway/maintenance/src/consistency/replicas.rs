//! Compares the replicas of ranges by their checksums (rule C1). A piece that differs is summed
//! again key by key.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use parking_lot::Mutex;
use quorate_kvclient::KvClient;
use quorate_kvclient::sender::Outgoing;
use quorate_planner::catalog::{CatalogSnapshot, describe_key};
use quorate_planner::error::SqlResult;
use quorate_planner::kv::Span;
use quorate_proto::NodeId;
use quorate_proto::pb::{self, node_request, node_response, range_request, range_response};
use quorate_services::cluster::Cluster;
use quorate_txn::keys::Pretty;

use super::findings::{Finding, KEYS_MAX, Pace};
use crate::config::CHECKSUM_TIMEOUT;

/// The ranges that a check by command compares at a time.
const RANGES_AT_ONCE: usize = 8;
/// A replica has no checksum for an entry that a snapshot replaced, so pieces are summed again.
const ATTEMPTS_MAX: u32 = 3;

/// The checksums of some consecutive pieces.
struct Round {
    range: u64,
    /// The number of voters, including those that did not answer.
    voters: usize,
    /// The checksums of each node that has all of them.
    sums: BTreeMap<u64, Vec<pb::Checksum>>,
    /// The end of the last piece.
    resume: Bytes,
}

/// One comparison of replicas.
pub(super) struct ReplicaCheck<'a> {
    kv: &'a KvClient,
    cluster: &'a Cluster,
    catalog: &'a CatalogSnapshot,
    pace: &'a Pace,
    /// The nodes that are no longer waited for, each with the range at which that began.
    silent: Mutex<BTreeMap<u64, u64>>,
}

/// Each node whose value is not that of a majority of the voters, with that value if there is one.
fn outvoted<T: Copy + Eq>(values: &[(u64, T)], voters: usize) -> Vec<(u64, T, Option<T>)> {
    let count = |wanted: T| values.iter().filter(|(_, value)| *value == wanted).count();
    let majority = values.iter().map(|(_, value)| *value).find(|value| count(*value) > voters / 2);
    let wrong =
        values.iter().filter(|(_, value)| Some(*value) != majority && count(*value) < values.len());
    wrong.map(|(node, value)| (*node, *value, majority)).collect()
}

impl<'a> ReplicaCheck<'a> {
    pub fn new(
        kv: &'a KvClient,
        cluster: &'a Cluster,
        catalog: &'a CatalogSnapshot,
        pace: &'a Pace,
    ) -> Self {
        Self { kv, cluster, catalog, pace, silent: Mutex::default() }
    }

    pub async fn run(&self, spans: &[Span]) -> SqlResult<Vec<Finding>> {
        let mut parts = Vec::new();
        for Span { start, end } in spans {
            // The list may be out of date. It only decides what runs at the same time.
            let ranges = self.cluster.placed_ranges(start, end).await?;
            let cuts = ranges.into_iter().map(|range| range.descriptor.start);
            let cuts = cuts.filter(|cut| cut > start && (end.is_empty() || cut < end));
            let mut bounds = Vec::from_iter(cuts.chain([start.clone()]).collect::<BTreeSet<_>>());
            bounds.push(end.clone());
            parts.extend(bounds.windows(2).map(|pair| (pair[0].clone(), pair[1].clone())));
        }
        let mut findings = Vec::new();
        for some in parts.chunks(if self.pace.is_slow() { 1 } else { RANGES_AT_ONCE }) {
            let checks = Vec::from_iter(some.iter().cloned().map(|part| self.compare(part)));
            findings.extend(try_join_all(checks).await?.into_iter().flatten());
        }
        let why = "the node gave no checksums here, and was not asked for later ones";
        let silent = |(node, range)| Finding::unchecked(why).in_replica(range, Some(node));
        findings.extend(std::mem::take(&mut *self.silent.lock()).into_iter().map(silent));
        Ok(findings)
    }

    async fn compare(&self, (mut start, end): (Bytes, Bytes)) -> SqlResult<Vec<Finding>> {
        let mut findings = Vec::new();
        loop {
            let round = match self.round(&start, &end, false).await {
                Ok(round) => round,
                Err(why) => {
                    findings.push(self.at_key(Finding::unchecked(&why), &start));
                    return Ok(findings);
                }
            };
            for (at, piece) in round.sums.values().next().into_iter().flatten().enumerate() {
                let sums = round.sums.iter().map(|(node, sums)| (*node, sums[at].sum));
                let wrong = outvoted(&Vec::from_iter(sums), round.voters);
                if wrong.is_empty() || findings.len() >= KEYS_MAX {
                    continue;
                }
                let keys = self.differing_keys(piece).await;
                for (node, ..) in wrong.into_iter().filter(|_| keys.is_empty()) {
                    let finding = Finding::difference(None, "the replica differed after this key");
                    let finding = finding.in_replica(round.range, Some(node));
                    findings.push(self.at_key(finding, &piece.start));
                }
                findings.extend(keys);
                findings.truncate(KEYS_MAX);
            }
            self.pace.step(0).await?;
            if round.resume == end {
                return Ok(findings);
            }
            start = round.resume;
        }
    }

    /// The keys of a piece on which the replicas disagree now.
    async fn differing_keys(&self, piece: &pb::Checksum) -> Vec<Finding> {
        let mut start = piece.start.clone();
        let mut findings = Vec::new();
        while let Ok(round) = self.round(&start, &piece.end, true).await {
            let lists = || round.sums.values().flatten();
            let unlisted_from = lists().filter_map(|list| list.unlisted_from.as_ref()).min();
            let keys = lists().flat_map(|list| &list.keys).map(|listed| &listed.key);
            let keys = keys.filter(|key| unlisted_from.is_none_or(|first| *key < first));
            for key in BTreeSet::from_iter(keys) {
                let sums = round.sums.iter().map(|(node, lists)| {
                    let found = lists[0].keys.binary_search_by(|listed| listed.key.cmp(key));
                    (*node, found.ok().map(|at| lists[0].keys[at].sum))
                });
                for (node, sum, majority) in outvoted(&Vec::from_iter(sums), round.voters) {
                    let problem = match (sum, majority) {
                        (_, None) => "the replicas differ, and no version has a majority",
                        (None, _) => "the replica lacks the key",
                        (_, Some(None)) => "the replica has a key that the majority lacks",
                        _ => "the replica differs from the majority",
                    };
                    let finding = Finding::difference(None, problem);
                    findings.push(self.at_key(finding.in_replica(round.range, Some(node)), key));
                }
                if findings.len() >= KEYS_MAX {
                    return findings;
                }
            }
            if round.resume == piece.end {
                break;
            }
            start = round.resume;
        }
        findings
    }

    fn at_key(&self, finding: Finding, key: &[u8]) -> Finding {
        let Some(found) = describe_key(self.catalog, key) else {
            return Finding { key: Some(Pretty(key).to_string()), ..finding };
        };
        let table = Some(found.table.dotted());
        let key = Some(found.key());
        Finding { table, key, ..finding }.in_part(&found.index.dotted())
    }

    /// Has the first pieces of a span summed, and collects the results.
    async fn round(&self, start: &Bytes, end: &Bytes, each_key: bool) -> Result<Round, String> {
        let request = pb::ChecksumRequest { start: start.clone(), end: end.clone(), each_key };
        let request = Outgoing { key: start.clone(), body: range_request::Body::Checksum(request) };
        let mut attempts = 0;
        loop {
            let answer = self.kv.sender().settle(request.clone(), CHECKSUM_TIMEOUT).await;
            let range_response::Body::Checksum(pb::ChecksumResponse {
                descriptor: Some(range),
                indexes,
                resume,
            }) = answer.map_err(|failure| failure.to_string())?
            else {
                return Err(String::from("the leader gave another answer"));
            };
            let voters = range.replicas.iter().filter(|replica| replica.votes());
            let mut nodes = Vec::from_iter(voters.map(|replica| replica.node_id));
            let voters = nodes.len();
            let range = range.range_id;
            nodes.retain(|node| !self.silent.lock().contains_key(node));
            let asked = Vec::from_iter(nodes.iter().map(|node| self.ask(*node, range, &indexes)));
            let sums = BTreeMap::from_iter(join_all(asked).await.into_iter().flatten());
            nodes.retain(|node| !sums.contains_key(node));
            attempts += 1;
            if nodes.is_empty() || attempts == ATTEMPTS_MAX {
                for node in nodes {
                    self.silent.lock().entry(node).or_insert(range);
                }
                return Ok(Round { range, voters, sums, resume });
            }
        }
    }

    async fn ask(
        &self,
        node: u64,
        range_id: u64,
        indexes: &[u64],
    ) -> Option<(u64, Vec<pb::Checksum>)> {
        let request = pb::ChecksumsRequest { range_id, indexes: indexes.to_vec() };
        let body = Some(node_request::Body::Checksums(request));
        let reply = self.kv.sender().call(NodeId(node), Vec::new(), body, CHECKSUM_TIMEOUT).await;
        let node_response::Body::Checksums(answer) = reply.ok()?.node?.body? else { return None };
        (answer.checksums.len() == indexes.len()).then_some((node, answer.checksums))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_of_all_voters_decides_which_replica_is_wrong() {
        assert_eq!(outvoted(&[(1, 'a'), (2, 'a'), (3, 'a')], 3), []);
        assert_eq!(outvoted(&[(1, 'a')], 3), []);
        assert_eq!(outvoted(&[(1, 'b'), (2, 'a'), (3, 'a')], 3), [(1, 'b', Some('a'))]);
        assert_eq!(outvoted(&[(1, 'b'), (2, 'a')], 3), [(1, 'b', None), (2, 'a', None)]);
        assert_eq!(outvoted(&[(1, 'b'), (2, 'a'), (3, 'a')], 5).len(), 3);
    }
}
