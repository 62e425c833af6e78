//! Sorted keys on disk, for writes that do not fit into memory (rule B3 in docs/protocol.md).
//!
//! A [`Spill`] maps each key to *records*: bytes that only its user understands. The user adds
//! sorted runs, and reads the records of a key from all runs, joined in the order of their runs.
//!
//! Runs are merged eight at a time, so a look-up visits a few dozen of them at most. Each added run
//! pays for a bounded piece of that work, so no call takes long. The memory is about two bytes for
//! each key: a Bloom filter, and the first key of each block. Runs that follow each other are
//! joined instead, so ascending keys are written once.
//!
//! A [`Fifo`] keeps records in the order of their arrival instead.
//!
//! The files have no names, so they go when the last reader drops them or the process ends.

mod entries;
mod fifo;
mod file;
mod run;
mod sorter;

use std::sync::{Arc, OnceLock};

pub use entries::Entries;
pub use fifo::Fifo;
use quorate_proto::open_files::Purpose;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use run::Run;
pub use run::RunWriter;
pub use sorter::{Sorted, Sorter};

/// The number of runs that are merged into one of the next level.
const FAN_IN: usize = 8;

/// Refuses to write so many bytes, if the disk would fall below its reserve.
pub type DiskCheck = Box<dyn Fn(u64) -> SqlResult<()> + Send + Sync>;

static DISK_CHECK: OnceLock<DiskCheck> = OnceLock::new();

/// Makes all files of this process respect a reserve (rule S5). Only the first call counts.
pub fn guard_disk(check: DiskCheck) {
    DISK_CHECK.get_or_init(|| check);
}

/// Fails if writing so many bytes would take the disk below its reserve.
///
/// # Errors
/// `53100`.
pub fn check_disk(bytes: u64) -> SqlResult<()> {
    DISK_CHECK.get().map_or(Ok(()), |check| check(bytes))
}

/// Fails if one more temporary file could take an open file from storage.
///
/// # Errors
/// `53000`.
pub fn check_open_files() -> SqlResult<()> {
    if Purpose::TemporaryFile.has_room() {
        return Ok(());
    }
    let message = "could not create a temporary file: the node has too many open files";
    let error = SqlError::new(SqlState::INSUFFICIENT_RESOURCES, message);
    Err(error.with_hint("Raise the node's limit of open files, or close connections."))
}

/// A merge that is under way. Its inputs stay in use until it ends.
#[derive(Debug)]
struct Merge {
    level: u32,
    inputs: Entries,
    output: RunWriter,
}

/// See the crate.
///
/// # Invariants
/// * The runs are ordered by age, the oldest first, and their levels never rise in that order.
/// * A level has at most one merge, which reads the level's oldest runs.
#[derive(Debug, Default)]
pub struct Spill {
    runs: Vec<(u32, Arc<Run>)>,
    merges: Vec<Merge>,
    bytes: u64,
}

impl Spill {
    /// Whether no run was added.
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// The size of all added runs.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Begins the next run, which has about so many keys from `first_key` on.
    ///
    /// # Errors
    /// `53100` or `58030` if no file can be created.
    pub fn writer(&self, keys: usize, first_key: &[u8]) -> SqlResult<RunWriter> {
        let newest = self.runs.last().map(|(_, run)| &**run);
        RunWriter::new(keys, newest.filter(|run| run.is_below(first_key)))
    }

    /// Adds a run.
    ///
    /// # Errors
    /// `53100` or `58030` if the disk fails; the run is then not added.
    pub fn add(&mut self, run: RunWriter) -> SqlResult<()> {
        let run = run.finish()?;
        // Twice the pace of the additions, so each merge ends before its level is full again.
        if let Err(error) = self.advance_merges(2 * run.bytes()) {
            self.merges.clear();
            return Err(error);
        }
        self.bytes += run.bytes();
        self.runs.push((0, Arc::new(run)));
        Ok(())
    }

    /// The oldest runs of a full level as one, with their place, if they need no merge.
    fn next_join(&self) -> Option<(usize, (u32, Arc<Run>))> {
        let mut full = self.runs.chunk_by(|a, b| a.0 == b.0).filter(|runs| runs.len() >= FAN_IN);
        full.find_map(|runs| {
            let level = runs[0].0;
            self.merges.iter().all(|merge| merge.level != level).then_some(())?;
            let oldest = Vec::from_iter(runs[..FAN_IN].iter().map(|(_, run)| &**run));
            let first = self.runs.partition_point(|(other, _)| *other > level);
            Some((first, (level + 1, Arc::new(Run::joined(&oldest, FAN_IN)?))))
        })
    }

    fn advance_merges(&mut self, budget: u64) -> SqlResult<()> {
        while let Some((first, joined)) = self.next_join() {
            self.runs.splice(first..first + FAN_IN, [joined]);
        }
        for runs in self.runs.chunk_by(|a, b| a.0 == b.0).filter(|runs| runs.len() >= FAN_IN) {
            let (level, runs) = (runs[0].0, runs[..FAN_IN].iter().map(|(_, run)| run));
            if self.merges.iter().all(|merge| merge.level != level) {
                let output = RunWriter::new(runs.clone().map(|run| run.keys()).sum(), None)?;
                self.merges.push(Merge {
                    level,
                    inputs: Entries::new(runs, &[], None, false),
                    output,
                });
            }
        }
        for mut merge in std::mem::take(&mut self.merges) {
            if !merge.advance(budget)? {
                self.merges.push(merge);
                continue;
            }
            let merged = (merge.level + 1, Arc::new(merge.output.finish()?));
            let first = self.runs.partition_point(|(level, _)| *level > merge.level);
            self.runs.splice(first..first + FAN_IN, [merged]);
        }
        Ok(())
    }

    /// The records of a key, the oldest first; empty if it has none.
    ///
    /// # Errors
    /// `58030` or `XX001` if a file cannot be read.
    pub fn get(&self, key: &[u8]) -> SqlResult<Vec<u8>> {
        let (mut records, mut hash) = (Vec::new(), None);
        for (_, run) in self.runs.iter().filter(|(_, run)| run.spans(key)) {
            run.read(key, *hash.get_or_insert_with(|| run::hash(key)), &mut records)?;
        }
        Ok(records)
    }

    /// The keys from `start` up to `end`, which is exclusive, with their records. Runs that are
    /// added later are not seen.
    pub fn entries(&self, start: &[u8], end: Option<&[u8]>, reverse: bool) -> Entries {
        Entries::new(self.runs(), start, end, reverse)
    }

    fn runs(&self) -> impl Iterator<Item = &Arc<Run>> {
        self.runs.iter().map(|(_, run)| run)
    }
}

/// A copy shares the files, and begins its merges anew.
impl Clone for Spill {
    fn clone(&self) -> Self {
        Self { runs: self.runs.clone(), merges: Vec::new(), bytes: self.bytes }
    }
}

impl Merge {
    /// Writes about so many bytes. Returns whether the merge is complete.
    fn advance(&mut self, budget: u64) -> SqlResult<bool> {
        let enough = self.output.bytes() + budget;
        while self.output.bytes() < enough {
            let Some((key, records)) = self.inputs.next().transpose()? else { return Ok(true) };
            self.output.push(&key, &records)?;
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests;
