//! A transaction's own writes, held at the gateway until commit and visible to its own reads.
//!
//! Each write carries the id of its command. A mark or a view starts a new command,
//! and a key keeps an earlier value only while one of them needs it. The buffer *spills* to disk
//! when it grows large (rule B3).

mod history;
mod in_memory;
mod reading;
mod spilled;
mod stretches;

use std::collections::btree_map::Entry;
use std::sync::{Arc, Weak};

use bytes::Bytes;
pub use history::KeyHistory;
use in_memory::InMemory;
use quorate_catalog::kv::{CommandId, WriteOp};
use quorate_proto::{Timestamp, pb};
use quorate_types::error::SqlResult;
pub use reading::Written;
use spilled::Spilled;
pub use spilled::SpilledWrites;
pub use stretches::Stretch;

/// The memory that an entry takes besides its key and value.
pub(super) const ENTRY_OVERHEAD: usize = 64;

/// The value that a command has given a key; `None` if it has deleted the key.
#[derive(Debug)]
struct Version {
    command: CommandId,
    value: Option<Bytes>,
}

/// The writes to one key, with the precondition of the first.
#[derive(Debug)]
struct Buffered {
    last: Version,
    /// The versions that a mark or a view may need, the oldest first.
    earlier: Vec<Version>,
    /// The first write of this key was an insert that expects no row.
    must_be_absent: bool,
    /// The read timestamp when the key was first written (rule P14).
    read_at: Timestamp,
}

/// The writes of a transaction.
///
/// # Invariants
/// * The anchor is the first key that was written and not rolled back. (Nothing has been sent yet;
///   P12 concerns what a commit sends.)
/// * A key's precondition on the committed state is fixed by its first write.
/// * For each live view and each mark, a key keeps the last version from before it.
/// * Each key in memory with a version from after a mark is in `log`, at or after the mark's place.
#[derive(Debug, Default)]
pub struct WriteBuffer {
    /// The writes since the last spill.
    writes: InMemory,
    spilled: Spilled,
    command: CommandId,
    /// The command of the last write, which may have been rolled back.
    last_written: CommandId,
    views: Vec<Weak<CommandId>>,
    /// The marks, the oldest first.
    marks: Vec<Marked>,
    /// The keys that were written since the oldest mark.
    log: Vec<Bytes>,
    anchor: Option<Bytes>,
    /// No written key is greater, so the ascending keys of a load need no look-up.
    greatest: Bytes,
    bytes: usize,
}

/// The state of the buffer at a mark.
#[derive(Debug)]
struct Marked {
    command: CommandId,
    logged: usize,
    anchor: Option<Bytes>,
}

/// A reader that sees the writes of the commands before this one.
#[derive(Debug, Clone)]
pub struct View(Arc<CommandId>);

impl Version {
    fn cost(&self) -> usize {
        self.value.as_ref().map_or(0, Bytes::len) + ENTRY_OVERHEAD
    }
}

impl Buffered {
    fn to_write(&self, key: Bytes) -> pb::Write {
        pb::Write {
            key,
            delete: self.last.value.is_none(),
            value: self.last.value.clone().unwrap_or_default(),
            read_at: self.read_at.0,
            must_be_absent: self.must_be_absent,
            is_held: false,
            held_since: 0,
        }
    }

    /// The last version from before a command.
    fn before(&self, command: CommandId) -> Option<&Version> {
        self.earlier.iter().chain([&self.last]).rfind(|version| version.command < command)
    }

    /// The place in `earlier` of the first version from a command or a later one.
    fn place_of(&self, command: CommandId) -> usize {
        self.earlier.partition_point(|version| version.command < command)
    }

    /// Drops the earlier versions from `since` on that no view sees, and returns their cost.
    fn prune(&mut self, since: CommandId, views: &[Weak<CommandId>]) -> usize {
        let first = self.place_of(since);
        if first == self.earlier.len() {
            return 0;
        }
        // The views are in the order of their commands, and older ones see none of these versions.
        let newer = views.iter().rev().filter_map(Weak::upgrade).take_while(|view| **view > since);
        let seen = newer.filter_map(|view| Some(self.before(*view)?.command));

        let seen: Vec<CommandId> = seen.filter(|command| *command != self.last.command).collect();
        let unseen = self.earlier.extract_if(first.., |version| !seen.contains(&version.command));
        unseen.map(|version| version.cost()).sum()
    }
}

impl WriteBuffer {
    /// Adds a write at the transaction's current read timestamp.
    pub fn add(&mut self, WriteOp { key, value, must_be_absent }: WriteOp, read_at: Timestamp) {
        self.anchor.get_or_insert_with(|| key.clone());
        self.last_written = self.command;
        if key > self.greatest {
            self.greatest = key.clone();
        }
        let version = Version { command: self.command, value };
        self.bytes += version.cost();
        let mut first = |key: &Bytes, last| {
            self.bytes += 2 * key.len();
            if !self.marks.is_empty() {
                self.log.push(key.clone());
            }
            Buffered { last, earlier: Vec::new(), must_be_absent, read_at }
        };
        if self.writes.continues_with(&key) {
            let buffered = first(&key, version);
            return self.writes.append(key, buffered);
        }
        let mut known = match self.writes.tree_for(&key).entry(key) {
            Entry::Occupied(known) => known,
            Entry::Vacant(new) => {
                let buffered = first(new.key(), version);
                new.insert(buffered);
                return;
            }
        };
        let replaced = std::mem::replace(&mut known.get_mut().last, version);
        if replaced.command == self.command {
            self.bytes -= replaced.cost();
            return;
        }
        let newest_mark = self.marks.last().map(|mark| mark.command).unwrap_or_default();
        if replaced.command < newest_mark {
            self.log.push(known.key().clone());
        }
        let buffered = known.into_mut();
        buffered.earlier.push(replaced);
        self.bytes -= buffered.prune(newest_mark, &self.views);
    }

    /// Moves all writes from memory to disk.
    ///
    /// # Errors
    /// `53100` or `58030` if the disk fails; the writes then stay in memory.
    pub fn spill(&mut self) -> SqlResult<()> {
        self.spilled.add(self.writes.iter(), self.command)?;
        (self.writes, self.log, self.bytes) = Default::default();
        self.marks.iter_mut().for_each(|mark| mark.logged = 0);
        Ok(())
    }

    /// Whether all written keys are below one.
    pub fn is_below(&self, key: &[u8]) -> bool {
        &self.greatest[..] < key
    }

    /// Adds writes straight to disk, each with its read timestamp. Their keys ascend, and the
    /// buffer [is below](Self::is_below) them.
    ///
    /// # Errors
    /// `53100` or `58030` if the disk fails; none is added then.
    pub fn adopt(&mut self, run: Vec<(WriteOp, Timestamp)>) -> SqlResult<()> {
        let command = self.command;
        let buffered = |(WriteOp { key, value, must_be_absent }, read_at)| {
            let last = Version { command, value };
            (key, Buffered { last, earlier: Vec::new(), must_be_absent, read_at })
        };
        let run = Vec::from_iter(run.into_iter().map(buffered));
        let Some(((first, _), (last, _))) = run.first().zip(run.last()) else { return Ok(()) };
        assert!(self.is_below(first), "a write in memory would hide a later one of its key");
        self.spilled.add(run.iter().map(|(key, buffered)| (key, buffered)), command)?;
        self.anchor.get_or_insert_with(|| Bytes::copy_from_slice(first));
        self.greatest = Bytes::copy_from_slice(last);
        self.last_written = command;
        Ok(())
    }

    /// Takes the writes of a buffer that has no marks instead of these. No rollback undoes them.
    pub fn replace_writes(&mut self, other: Self) {
        self.writes = other.writes;
        self.spilled = other.spilled;
        self.anchor = other.anchor;
        self.greatest = other.greatest;
        self.bytes = other.bytes;
        self.log.clear();
        self.marks.iter_mut().for_each(|mark| mark.logged = 0);
    }

    /// Sets a mark to roll back to, and returns the first command after it.
    pub fn mark(&mut self) -> CommandId {
        self.command.0 += 1;
        let (command, logged) = (self.command, self.log.len());
        self.marks.push(Marked { command, logged, anchor: self.anchor.clone() });
        command
    }

    fn place_of_mark(&self, command: CommandId) -> usize {
        let place = self.marks.binary_search_by_key(&command, |mark| mark.command);
        place.expect("a mark is not used after its release")
    }

    /// Undoes every write since a mark, also for the views that were made since. The mark stays
    /// valid, and later ones are released.
    pub fn roll_back(&mut self, command: CommandId) {
        let place = self.place_of_mark(command);
        self.marks.truncate(place + 1);
        for key in self.log.drain(self.marks[place].logged..) {
            while let Some(buffered) = self.writes.get_mut(&key)
                && buffered.last.command >= command
            {
                self.bytes -= buffered.last.cost();
                if let Some(before) = buffered.earlier.pop() {
                    buffered.last = before;
                } else {
                    self.bytes -= 2 * key.len();
                    self.writes.tree_for(&key).remove(&key);
                }
            }
        }
        self.anchor.clone_from(&self.marks[place].anchor);
        if self.spilled.undo(command..=self.command) {
            self.command.0 += 1;
        }
    }

    /// Releases a mark and all later ones, and drops the versions that only they needed.
    pub fn release(&mut self, command: CommandId) {
        let place = self.place_of_mark(command);
        let written_since = self.log.split_off(self.marks[place].logged);
        self.marks.truncate(place);
        let outer_mark = self.marks.last().map(|mark| mark.command);
        for key in written_since {
            let Some(buffered) = self.writes.get_mut(&key) else { continue };
            let previous = buffered.before(command).map(|version| version.command);
            self.bytes -= buffered.prune(outer_mark.unwrap_or_default(), &self.views);
            // A key that was also written between the two marks is in the log already.
            if previous < outer_mark {
                self.log.push(key);
            }
        }
    }

    /// A reader that does not see what is written from now on.
    pub fn view(&mut self) -> View {
        self.command.0 += 1;
        let view = Arc::new(self.command);
        self.views.retain(|view| view.strong_count() > 0);
        self.views.push(Arc::downgrade(&view));
        View(view)
    }

    /// The writes that a view sees; without one, all of them.
    pub fn seen_by(&self, view: Option<&View>) -> Written<'_> {
        Written { buffer: self, before: view.map_or(CommandId(u64::MAX), |view| *view.0) }
    }

    /// All writes so far.
    pub fn written(&self) -> Written<'_> {
        self.seen_by(None)
    }

    /// Whether a key has a write that a view does not see.
    ///
    /// # Errors
    /// The spilled writes cannot be read.
    pub fn is_written_since(&self, key: &[u8], view: &View) -> SqlResult<bool> {
        let last = match self.writes.get(key) {
            Some(buffered) => Some(buffered.last.command),
            None => self.spilled.get(key)?.map(|buffered| buffered.last.command),
        };
        Ok(last.is_some_and(|command| command >= *view.0))
    }

    /// Whether the transaction has inserted the row.
    ///
    /// # Errors
    /// The spilled writes cannot be read.
    pub fn is_new(&self, key: &[u8]) -> SqlResult<bool> {
        let spilled = self.spilled.get(key)?;
        Ok(spilled.as_ref().or(self.writes.get(key)).is_some_and(|first| first.must_be_absent))
    }

    /// The first written key.
    pub fn anchor(&self) -> Option<&Bytes> {
        self.anchor.as_ref()
    }

    /// The approximate memory of the writes that are not spilled.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The number of keys that were written since the last spill.
    pub fn keys_in_memory(&self) -> usize {
        self.writes.len()
    }

    /// The size of the spilled writes.
    pub fn spilled_bytes(&self) -> u64 {
        self.spilled.bytes()
    }

    /// Whether nothing was written.
    pub fn is_empty(&self) -> bool {
        self.anchor.is_none()
    }

    /// The writes in memory, in the form that the commit sends.
    pub fn to_writes(&self) -> Vec<pb::Write> {
        self.writes.iter().map(|(key, buffered)| buffered.to_write(key.clone())).collect()
    }

    /// The writes in memory from a command on. The anchor comes first, if it is among them.
    pub fn writes_since(&self, command: CommandId) -> Vec<pb::Write> {
        let recent = self.writes.iter().filter(|(_, buffered)| buffered.last.command >= command);
        let mut writes =
            Vec::from_iter(recent.map(|(key, buffered)| buffered.to_write(key.clone())));
        if let Some(place) =
            writes.iter().position(|write| Some(&write.key) == self.anchor.as_ref())
        {
            writes.swap(0, place);
        }
        writes
    }

    /// The writes that came before [`Self::to_writes`], if any were spilled.
    pub fn spilled_writes(&self) -> Option<SpilledWrites> {
        self.spilled.writes()
    }
}

#[cfg(test)]
mod tests;
