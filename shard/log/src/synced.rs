//! How far a log is synced, recorded in a file beside it.
//!
//! A file that ends in a broken record looks the same whether a crash cut the last write off or
//! something that was acknowledged is damaged. The position of the last sync distinguishes the two.
//! It is kept twice: in the file `SYNCED`, written after each sync but not synced itself, which is
//! exact unless the machine went down; and in every record, which names the last sync before it.
//!
//! # Invariants
//! * Every position recorded here as synced is synced.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use parking_lot::Mutex;

const FILE: &str = "SYNCED";
/// Two slots alternate, so that one is whole if power fails while the other is written. A disk
/// writes this many bytes atomically.
const PLACE_BYTES: u64 = 512;
const PLACES: u64 = 2;

/// raft-engine's two queues of files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Queue {
    /// What was appended.
    Append,
    /// What a purge found still needed in old files.
    Rewrite,
}

impl Queue {
    pub const ALL: [Self; 2] = [Self::Append, Self::Rewrite];

    /// The suffix of the queue's file names.
    pub fn suffix(self) -> &'static str {
        match self {
            Self::Append => ".raftlog",
            Self::Rewrite => ".rewrite",
        }
    }
}

/// A place in a queue of log files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) struct Position {
    /// The file's number; 0 before the first.
    pub file: u64,
    /// The offset in the file.
    pub offset: u64,
}

impl Position {
    pub fn encode(self) -> [u8; 16] {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&self.file.to_be_bytes());
        bytes[8..].copy_from_slice(&self.offset.to_be_bytes());
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (file, offset) = bytes.split_first_chunk::<8>()?;
        let offset = offset.try_into().ok()?;
        Some(Self { file: u64::from_be_bytes(*file), offset: u64::from_be_bytes(offset) })
    }
}

/// How far each queue is synced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Synced {
    append: Position,
    rewrite: Position,
}

impl Synced {
    /// Loads the positions recorded in a folder; none if its last user recorded none.
    ///
    /// # Errors
    /// An I/O error.
    pub fn load(dir: &Path) -> io::Result<Self> {
        let bytes = match std::fs::read(dir.join(FILE)) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            Err(error) => return Err(error),
        };
        let places = (0..PLACES).filter_map(|place| {
            let at = usize::try_from(place * PLACE_BYTES).ok()?;
            Self::decode(bytes.get(at..)?)
        });
        // Each only ever grows.
        Ok(places.fold(Self::default(), |all, one| Self {
            append: all.append.max(one.append),
            rewrite: all.rewrite.max(one.rewrite),
        }))
    }

    pub fn of(&self, queue: Queue) -> Position {
        match queue {
            Queue::Append => self.append,
            Queue::Rewrite => self.rewrite,
        }
    }

    fn of_mut(&mut self, queue: Queue) -> &mut Position {
        match queue {
            Queue::Append => &mut self.append,
            Queue::Rewrite => &mut self.rewrite,
        }
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = [self.append.encode(), self.rewrite.encode()].concat();
        bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (positions, rest) = bytes.split_first_chunk::<32>()?;
        let sum = u32::from_be_bytes(*rest.first_chunk::<4>()?);
        let (append, rewrite) = positions.split_at(16);
        let known = Self { append: Position::decode(append)?, rewrite: Position::decode(rewrite)? };
        (crc32fast::hash(positions) == sum).then_some(known)
    }
}

/// The file that records the positions.
#[derive(Debug)]
pub(super) struct SyncedFile {
    file: File,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    synced: Synced,
    writes: u64,
}

impl SyncedFile {
    /// Opens or creates the file.
    ///
    /// # Errors
    /// An I/O error.
    pub fn open(dir: &Path) -> io::Result<Self> {
        let synced = Synced::load(dir)?;
        let file = File::options().create(true).truncate(false).write(true).open(dir.join(FILE))?;
        let opened = Self { file, state: Mutex::new(State { synced, writes: 0 }) };
        // Both places, so that later writes need no space.
        opened.write(&mut opened.state.lock())?;
        opened.write(&mut opened.state.lock())?;
        opened.sync()?;
        File::open(dir)?.sync_all()?;
        Ok(opened)
    }

    pub fn get(&self, queue: Queue) -> Position {
        self.state.lock().synced.of(queue)
    }

    /// The queue has been synced up to here.
    ///
    /// # Errors
    /// An I/O error.
    pub fn advance(&self, queue: Queue, to: Position) -> io::Result<()> {
        let mut state = self.state.lock();
        let before = state.synced.of(queue);
        if to <= before {
            return Ok(());
        }
        *state.synced.of_mut(queue) = to;
        self.write(&mut state)?;
        // Synced once per log file, so that at least the last file is known after a power failure.
        if to.file > before.file { self.sync() } else { Ok(()) }
    }

    fn write(&self, state: &mut State) -> io::Result<()> {
        state.writes += 1;
        self.file.write_all_at(&state.synced.encode(), state.writes % PLACES * PLACE_BYTES)
    }

    /// Makes the recorded positions durable.
    ///
    /// # Errors
    /// An I/O error.
    pub fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_synced_is_known_again_even_if_the_last_write_was_cut_off() {
        let dir = tempfile::tempdir().expect("a temporary folder");
        assert_eq!(Synced::load(dir.path()).expect("reads"), Synced::default());
        let at = |file, offset| Position { file, offset };
        let synced = SyncedFile::open(dir.path()).expect("opens");
        synced.advance(Queue::Append, at(3, 700)).expect("writes");
        synced.advance(Queue::Rewrite, at(1, 70)).expect("writes");
        synced.advance(Queue::Append, at(3, 600)).expect("it does not go back");
        synced.advance(Queue::Append, at(3, 900)).expect("writes");
        drop(synced);
        let load = || Synced::load(dir.path()).expect("reads");
        assert_eq!(load(), Synced { append: at(3, 900), rewrite: at(1, 70) });
        let path = dir.path().join(FILE);
        let whole = std::fs::read(&path).expect("reads");
        for place in 0..2 {
            let mut cut = whole.clone();
            cut[place * 512 + 9] ^= 1;
            std::fs::write(&path, cut).expect("writes");
            assert!([at(3, 700), at(3, 900)].contains(&load().append), "{:?}", load());
        }
    }
}
