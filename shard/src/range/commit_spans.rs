//! [`CommitSpans`]: the keys at which a split would make a range's commits span two ranges.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_proto::pb::{self, command::Body as Command};

/// One in this many commits is sampled.
const SAMPLE_EVERY: u64 = 8;
/// The number of newest samples that are kept.
const SAMPLES: u64 = 128;
/// With fewer samples, no key counts as crossed.
const SAMPLES_MIN: usize = 16;

/// The least and the greatest key of a commit; `None` for one over several ranges.
type Extent = Option<(Bytes, Bytes)>;

/// The last commits of a range. Every replica samples them, so a new leader knows them too.
#[derive(Debug, Default)]
pub(crate) struct CommitSpans {
    count: AtomicU64,
    samples: Mutex<Vec<Extent>>,
}

/// A copy of the samples.
#[derive(Debug)]
pub(crate) struct Crossings(Vec<Extent>);

fn extent(commit: &pb::CommitCommand) -> Extent {
    let writes = commit.writes.iter().filter(|write| write.receipt().is_none());
    let keys = writes.map(|write| &write.key).chain(commit.checks.iter().map(|check| &check.start));
    // A slice would keep the whole log entry alive.
    Some((Bytes::copy_from_slice(keys.clone().min()?), Bytes::copy_from_slice(keys.max()?)))
}

impl CommitSpans {
    /// Counts a command that is being applied, if it commits or prepares.
    pub fn note(&self, command: &Command) {
        let commit = match command {
            Command::Commit(commit) => Some(commit),
            Command::Prepare(_) => None,
            _ => return,
        };
        let number = self.count.fetch_add(1, Ordering::Relaxed);
        if number.is_multiple_of(SAMPLE_EVERY) {
            let (extent, mut samples) = (commit.and_then(extent), self.samples.lock());
            match samples.get_mut((number / SAMPLE_EVERY % SAMPLES) as usize) {
                Some(sample) => *sample = extent,
                None => samples.push(extent),
            }
        }
    }

    /// The commits and prepares so far.
    pub fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    pub fn crossings(&self) -> Crossings {
        Crossings(self.samples.lock().clone())
    }
}

impl Crossings {
    /// The percentage of the commits that a split before this key would turn into ones over two
    /// ranges.
    pub fn percent_at(&self, key: &[u8]) -> usize {
        let crosses =
            |(least, greatest): &&(Bytes, Bytes)| &least[..] < key && key <= &greatest[..];
        match self.0.len() {
            ..SAMPLES_MIN => 0,
            count => 100 * self.0.iter().flatten().filter(crosses).count() / count,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commit(keys: [&'static str; 2]) -> Command {
        let write = |key: &'static str| pb::LoggedWrite { key: key.into(), ..Default::default() };
        Command::Commit(pb::CommitCommand { writes: keys.map(write).into(), ..Default::default() })
    }

    #[test]
    fn a_key_is_crossed_by_the_recent_commits_with_keys_on_both_sides() {
        let spans = CommitSpans::default();
        let note = |command: Command, samples| {
            (0..samples * SAMPLE_EVERY).for_each(|_| spans.note(&command));
            ["b", "c", "d", "e"].map(|key| spans.crossings().percent_at(key.as_bytes()))
        };
        assert_eq!(note(commit(["d", "b"]), 8), [0; 4], "too few");
        assert_eq!(note(commit(["d", "f"]), 24), [0, 25, 25, 75]);
        assert_eq!(note(Command::Prepare(pb::PrepareCommand::default()), SAMPLES), [0; 4]);
    }
}
