//! Checks a log's files before raft-engine opens them.
//!
//! A crash leaves a file that ends in zeros, in records from its earlier use, or in a write that
//! was cut off: none of it was synced, and it is truncated. Anything else that is broken is damage,
//! and then nothing is opened and nothing changed: raft-engine would cut the file off there, and
//! the node would vote, or serve, without what it has acknowledged.
//!
//! A write that was cut off can leave whole records behind broken ones if the machine goes down: a
//! disk writes in any order what was not synced. So the question is not whether anything lies
//! behind the break, but whether the break lies where the log had been synced (`synced`). A file
//! may not record that position: there, any whole record after a break means damage.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::LogError;
use super::record::{self, file_name, file_number};
use super::synced::{Position, Queue, Synced};

/// What to do about damage.
const CURE: &str = "Nothing was changed; going on would forget what was acknowledged. If the \
    node's ranges have other replicas, put its data folder aside and start it with an empty one \
    and --join: it comes back as a new node. If it has the only replicas, keep the folder: what \
    was acknowledged behind that place may be lost";

/// Checks every file of a log and truncates what was never synced. Returns whether there is a log.
///
/// # Errors
/// [`LogError::Damaged`] with file and place, [`LogError::Failed`].
pub(super) fn check(dir: &Path) -> Result<bool, LogError> {
    let failed = |e: io::Error| LogError::Failed(format!("{}: {e}", dir.display()));
    let synced = Synced::load(dir).map_err(failed)?;
    let mut found = false;
    for queue in Queue::ALL {
        found |= check_queue(dir, queue, synced.of(queue))?;
    }
    Ok(found)
}

fn check_queue(dir: &Path, queue: Queue, synced: Position) -> Result<bool, LogError> {
    let failed = |e: io::Error| LogError::Failed(format!("{}: {e}", dir.display()));
    let files = live_files(dir, queue).map_err(failed)?;
    let last = files.last().copied().unwrap_or_default();
    if last < synced.file {
        return Err(damaged(&dir.join(file_name(queue, synced.file)), "is missing"));
    }
    for &number in &files {
        let path = dir.join(file_name(queue, number));
        let file = fs::read(&path).map_err(failed)?;
        let known = Known { queue, number, last: number == last, synced };
        match known.end(&file) {
            Ok(end) if end > 0 && end == file.len() => {}
            Ok(end) => {
                tracing::debug!(path = %path.display(), end, "what was never synced is cut off");
                cut(&path, end).map_err(failed)?;
            }
            Err(at) => return Err(damaged(&path, &format!("is broken at byte {at}"))),
        }
    }
    Ok(!files.is_empty())
}

fn damaged(path: &Path, how: &str) -> LogError {
    LogError::Damaged(format!("{} {how}. {CURE}", path.display()))
}

/// The numbers of a queue's files, in order. Those before a gap are left over from a purge, and
/// raft-engine does not read them either.
fn live_files(dir: &Path, queue: Queue) -> io::Result<Vec<u64>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path: PathBuf = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str());
        let number = name.and_then(|name| file_number(name, queue));
        files.extend(number.filter(|_| path.is_file()));
    }
    files.sort_unstable();
    let gap = files.windows(2).rposition(|pair| pair[0] + 1 != pair[1]);
    files.drain(..gap.map_or(0, |at| at + 1));
    Ok(files)
}

/// Truncates a file; a file that was only begun is removed.
fn cut(path: &Path, end: usize) -> io::Result<()> {
    if end > 0 {
        let file = File::options().write(true).open(path)?;
        file.set_len(end as u64)?;
        return file.sync_all();
    }
    fs::remove_file(path)?;
    path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
}

/// What is known of a file before it is read.
#[derive(Debug, Clone, Copy)]
struct Known {
    queue: Queue,
    number: u64,
    /// The file is the one that was being written.
    last: bool,
    /// How far its queue was synced, at least.
    synced: Position,
}

impl Known {
    /// Where the file ends, without what was never synced; or else where it is damaged.
    fn end(&self, file: &[u8]) -> Result<usize, usize> {
        let Some(header) = record::header(file, self.number) else {
            // The header is synced before the first record is written.
            let signature = record::signature(self.number);
            let begun = self.synced.file == self.number
                || record::search(file, 0, signature).next().is_some();
            return if self.last && !begun { Ok(0) } else { Err(0) };
        };
        let mut end = header.bytes;
        while let Some(record) = record::read(&file[end..], header.signature)
            && !record.old
        {
            end += record.bytes;
        }
        let here = Position { file: self.number, offset: end as u64 };
        let mut behind = record::search(file, end, header.signature);
        let lost = match self.last {
            true => here < self.synced || behind.any(|record| self.shows_loss(&record, here)),
            // A file is synced and cut to its length before the next is begun.
            false => end < file.len(),
        };
        if lost { Err(end) } else { Ok(end) }
    }

    /// Whether a record behind a break shows that more was synced than what lies before it.
    fn shows_loss(&self, behind: &record::Record, here: Position) -> bool {
        match (behind.synced, self.queue) {
            (Some(synced), _) => here < synced,
            (None, Queue::Append) => true,
            // raft-engine writes these records itself. Until they are synced, the files that they
            // were copied from stay.
            (None, Queue::Rewrite) => self.synced.file != self.number,
        }
    }
}

#[cfg(test)]
#[path = "check_tests.rs"]
mod tests;
