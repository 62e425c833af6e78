//! The file system that raft-engine uses. It records how far each queue is synced, and ends the
//! process when a sync fails.
//!
//! # Invariants
//! * Nothing happens in this process after a failed sync (rule S5). The system may have dropped
//!   what it could not write, so another sync would succeed without it. And raft-engine counts a
//!   write as done before the sync of its group: a panic here would wake the other writers of the
//!   group, and they would acknowledge what is lost.
//! * Before a file is deleted, all writes are synced: the record that makes the file obsolete (a
//!   cut, or a copy in a newer file) may have been written without a sync.
//! * The creation or deletion of a file is durable before anything else happens.

use std::fs::File;
use std::io::{self, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use raft_engine::env::{DefaultFileSystem, FileSystem, Handle, Permission, WriteExt};

use super::record;
use super::synced::{Position, Queue, SyncedFile};

type PlainFile = <DefaultFileSystem as FileSystem>::Handle;
type PlainReader = <DefaultFileSystem as FileSystem>::Reader;
type PlainWriter = <DefaultFileSystem as FileSystem>::Writer;

/// New space is filled with zeros only after a write below this size, to spare most of a load.
const SMALL_WRITE_BYTES: usize = 64 << 10;
/// The step in which raft-engine extends a file, unless one write needs more.
const FILLED_BYTES_MAX: usize = 2 << 20;

/// The files of one log.
#[derive(Debug)]
pub(super) struct LogFiles {
    synced: Arc<SyncedFile>,
    /// The last file of each queue.
    written: Mutex<[Weak<LogFile>; 2]>,
}

impl LogFiles {
    /// The files in an existing folder.
    ///
    /// # Errors
    /// An I/O error.
    pub fn new(dir: &Path) -> io::Result<Self> {
        Ok(Self { synced: Arc::new(SyncedFile::open(dir)?), written: Mutex::default() })
    }

    /// How far the log is synced.
    pub fn synced(&self) -> Position {
        self.synced.get(Queue::Append)
    }

    /// Syncs all writes; required before a file is deleted.
    fn sync_all(&self) -> io::Result<()> {
        let written = self.written.lock().clone();
        written.iter().filter_map(Weak::upgrade).try_for_each(|file| file.sync())?;
        self.synced.sync()
    }

    fn file(&self, path: &Path, file: PlainFile) -> LogFile {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let place = |queue| record::file_number(name, queue).map(|number| (queue, number));
        LogFile {
            path: path.to_owned(),
            place: Queue::ALL.into_iter().find_map(place),
            file: Arc::new(file),
            written: AtomicU64::new(0),
            synced: self.synced.clone(),
        }
    }
}

impl FileSystem for LogFiles {
    type Handle = LogFile;
    type Reader = PlainReader;
    type Writer = LogWriter;

    fn create<P: AsRef<Path>>(&self, path: P) -> io::Result<LogFile> {
        let file = self.file(path.as_ref(), DefaultFileSystem.create(&path)?);
        sync_folder_of(path.as_ref());
        Ok(file)
    }

    fn open<P: AsRef<Path>>(&self, path: P, permission: Permission) -> io::Result<LogFile> {
        Ok(self.file(path.as_ref(), DefaultFileSystem.open(&path, permission)?))
    }

    fn delete<P: AsRef<Path>>(&self, path: P) -> io::Result<()> {
        self.sync_all()?;
        DefaultFileSystem.delete(&path)?;
        sync_folder_of(path.as_ref());
        Ok(())
    }

    fn rename<P: AsRef<Path>>(&self, from: P, to: P) -> io::Result<()> {
        self.sync_all()?;
        DefaultFileSystem.rename(&from, &to)?;
        sync_folder_of(to.as_ref());
        Ok(())
    }

    fn new_reader(&self, file: Arc<LogFile>) -> io::Result<PlainReader> {
        DefaultFileSystem.new_reader(file.file.clone())
    }

    fn new_writer(&self, file: Arc<LogFile>) -> io::Result<LogWriter> {
        let writer = DefaultFileSystem.new_writer(file.file.clone())?;
        if let Some((queue, _)) = file.place {
            // The one before was synced when it was closed.
            self.written.lock()[queue as usize] = Arc::downgrade(&file);
        }
        Ok(LogWriter { writer, file, last_bytes: 0 })
    }
}

fn sync_folder_of(path: &Path) {
    let folder = path.parent().unwrap_or(path);
    let synced = File::open(folder).and_then(|folder| folder.sync_all());
    synced.unwrap_or_else(|error| stop(folder, &error));
}

fn stop(path: &Path, error: &io::Error) -> ! {
    let path = path.display();
    tracing::error!(%path, %error, "the Raft log cannot be synced: the process ends at once");
    std::process::abort()
}

/// One file.
pub(super) struct LogFile {
    path: PathBuf,
    /// The file's queue and number, unless it is kept for reuse.
    place: Option<(Queue, u64)>,
    file: Arc<PlainFile>,
    /// The end of the written data.
    written: AtomicU64,
    synced: Arc<SyncedFile>,
}

impl Handle for LogFile {
    fn truncate(&self, offset: usize) -> io::Result<()> {
        self.file.truncate(offset)
    }

    fn file_size(&self) -> io::Result<usize> {
        self.file.file_size()
    }

    fn sync(&self) -> io::Result<()> {
        let offset = self.written.load(Ordering::SeqCst);
        let synced = self.file.sync().and_then(|()| match self.place {
            Some((queue, file)) => self.synced.advance(queue, Position { file, offset }),
            None => Ok(()),
        });
        synced.map_err(|error| stop(&self.path, &error))
    }
}

/// Writes one file from its beginning or its end. Nothing after the writer's position belongs to
/// the log.
pub(super) struct LogWriter {
    writer: PlainWriter,
    file: Arc<LogFile>,
    /// The size of the last write.
    last_bytes: usize,
}

impl LogWriter {
    /// Records the writer's position.
    fn stands(&mut self) -> io::Result<u64> {
        let offset = self.writer.stream_position()?;
        self.file.written.store(offset, Ordering::SeqCst);
        Ok(offset)
    }
}

impl Write for LogWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.writer.write(bytes)?;
        self.last_bytes = written;
        self.stands()?;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer.flush()
    }
}

impl Seek for LogWriter {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.writer.seek(to)?;
        self.stands()
    }
}

impl WriteExt for LogWriter {
    fn truncate(&mut self, offset: usize) -> io::Result<()> {
        self.writer.truncate(offset)?;
        self.stands().map(drop)
    }

    /// A sync into space that is only allocated writes the inode too.
    fn allocate(&mut self, offset: usize, size: usize) -> io::Result<()> {
        self.writer.allocate(offset, size)?;
        let takes_commits = matches!(self.file.place, Some((Queue::Append, _)));
        if !takes_commits || self.last_bytes >= SMALL_WRITE_BYTES || size > FILLED_BYTES_MAX {
            return Ok(());
        }
        let mut filler = DefaultFileSystem.new_writer(self.file.file.clone())?;
        filler.seek(SeekFrom::Start(offset as u64))?;
        filler.write_all(&vec![0; size])
    }
}
