//! Backups in a folder of the node that runs the statement.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use bytes::Bytes;
use quorate_types::error::{SqlError, SqlState};
use tokio::fs::{self, File};
use tokio::io::AsyncWriteExt;

use crate::Store;

/// A file of so many bytes may use the reserve. Retention writes such files before it frees space.
const SMALL_BYTES: usize = 512;

/// The free space that the node keeps on its disk (rule S5).
#[derive(Clone)]
pub struct Reserve {
    /// A folder on that disk.
    pub beside: PathBuf,
    /// Fails if writing so many bytes would take the disk below the reserve.
    pub check: fn(u64) -> Result<(), SqlError>,
}

static RESERVE: OnceLock<Reserve> = OnceLock::new();

/// Makes the backups of this process respect a reserve. Only the first call counts.
pub fn guard_disk(reserve: Reserve) {
    RESERVE.get_or_init(|| reserve);
}

/// The operations with which a backup changes a file system. Tests make each of them fail.
#[async_trait]
pub trait Disk: Send + Sync {
    /// Creates one folder, open to the node's user alone: a backup holds all data.
    async fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// Creates an empty file.
    async fn create(&self, path: &Path) -> io::Result<File>;
    /// Writes all bytes.
    async fn write(&self, file: &mut File, bytes: &[u8]) -> io::Result<()>;
    /// Makes a file's content, or a folder's entries, durable.
    async fn sync(&self, file: &File) -> io::Result<()>;
    /// Renames a file.
    async fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
}

/// The node's file system.
pub struct SystemDisk;

#[async_trait]
impl Disk for SystemDisk {
    async fn create_dir(&self, path: &Path) -> io::Result<()> {
        fs::DirBuilder::new().mode(0o700).create(path).await
    }

    async fn create(&self, path: &Path) -> io::Result<File> {
        File::create(path).await
    }

    async fn write(&self, file: &mut File, bytes: &[u8]) -> io::Result<()> {
        file.write_all(bytes).await?;
        // tokio writes in the background. Only `flush` returns the error of the last write;
        // `sync_all` does not.
        file.flush().await
    }

    async fn sync(&self, file: &File) -> io::Result<()> {
        file.sync_all().await
    }

    async fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to).await
    }
}

/// A backup destination in the file system.
pub struct Folder {
    path: PathBuf,
    disk: Arc<dyn Disk>,
    /// Numbers the temporary files: two tasks of a backup may write the same file at once.
    puts: AtomicU64,
    reserve: Option<Reserve>,
}

impl Folder {
    /// A destination on the node's file system.
    pub fn new(path: PathBuf) -> Self {
        Self::on(Arc::new(SystemDisk), path)
    }

    /// A destination that is written through `disk`.
    pub fn on(disk: Arc<dyn Disk>, path: PathBuf) -> Self {
        Self { path, disk, puts: AtomicU64::new(0), reserve: RESERVE.get().cloned() }
    }

    /// Fails if the destination is on the node's disk, and a file would take some of its reserve.
    async fn check_reserve(&self, bytes: usize) -> Result<(), SqlError> {
        let Some(reserve) = self.reserve.as_ref().filter(|_| bytes > SMALL_BYTES) else {
            return Ok(());
        };
        match (fs::metadata(&self.path).await, fs::metadata(&reserve.beside).await) {
            (Ok(here), Ok(data)) if here.dev() == data.dev() => (reserve.check)(bytes as u64),
            _ => Ok(()),
        }
    }

    async fn sync_parent(&self, path: &Path) -> io::Result<()> {
        let Some(parent) = path.parent() else { return Ok(()) };
        self.disk.sync(&File::open(parent).await?).await
    }

    /// Creates one folder durably, or not at all.
    async fn make(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir(path).await?;
        let synced = self.sync_parent(path).await;
        if synced.is_err() {
            // Otherwise the next backup would find the folder and not sync it.
            let _ = fs::remove_dir(path).await;
        }
        synced
    }
}

#[async_trait]
impl Store for Folder {
    /// Also creates the destination, but only if its parent exists: a mistyped path or an unmounted
    /// disk is an error.
    async fn create(&self, folder: &str) -> Result<(), SqlError> {
        match self.make(&self.path).await {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                return Err(failed("make", &self.path, &error));
            }
            _ => {}
        }
        let path = self.path.join(folder);
        self.make(&path).await.map_err(|error| failed("make", &path, &error))
    }

    async fn put(&self, folder: &str, file: &str, bytes: Bytes) -> Result<(), SqlError> {
        self.check_reserve(bytes.len()).await?;
        let path = self.path.join(folder).join(file);
        let number = self.puts.fetch_add(1, Ordering::Relaxed);
        let partial = path.with_extension(format!("{number}.partial"));
        let write = async {
            let mut file = self.disk.create(&partial).await?;
            self.disk.write(&mut file, &bytes).await?;
            self.disk.sync(&file).await?;
            self.disk.rename(&partial, &path).await
        };
        let (error, left) = match write.await {
            Err(error) => (error, &partial),
            Ok(()) => match self.sync_parent(&path).await {
                Ok(()) => return Ok(()),
                Err(error) => (error, &path),
            },
        };
        // If this fails too, what stays is a temporary file that nothing reads, or a complete one.
        let _ = fs::remove_file(left).await;
        Err(failed("write", &path, &error))
    }

    async fn get(&self, folder: &str, file: &str) -> Result<Bytes, SqlError> {
        let path = self.path.join(folder).join(file);
        let bytes = fs::read(&path).await.map_err(|error| failed("read", &path, &error))?;
        Ok(bytes.into())
    }

    async fn sizes(&self, folder: &str) -> Result<BTreeMap<String, u64>, SqlError> {
        let path = self.path.join(folder);
        let mut sizes = BTreeMap::new();
        for name in names(&path).await? {
            match fs::metadata(path.join(&name)).await {
                Ok(file) if file.is_dir() => {}
                Ok(file) => sizes.extend([(name, file.len())]),
                // A running backup has renamed its temporary file.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(failed("read", &path.join(name), &error)),
            }
        }
        Ok(sizes)
    }

    async fn delete(&self, folder: &str, file: &str) -> Result<(), SqlError> {
        let path = self.path.join(folder).join(file);
        let delete = async {
            fs::remove_file(&path).await?;
            self.sync_parent(&path).await?;
            fs::remove_dir(self.path.join(folder)).await
        };
        use io::ErrorKind::{DirectoryNotEmpty, NotFound};
        match delete.await {
            Err(error) if !matches!(error.kind(), NotFound | DirectoryNotEmpty) => {
                Err(failed("delete", &path, &error))
            }
            _ => Ok(()),
        }
    }

    async fn folders(&self) -> Result<Vec<String>, SqlError> {
        names(&self.path).await
    }
}

/// The entries of a folder.
async fn names(folder: &Path) -> Result<Vec<String>, SqlError> {
    let list = async {
        let mut names = Vec::new();
        let mut entries = fs::read_dir(folder).await?;
        while let Some(entry) = entries.next_entry().await? {
            names.extend(entry.file_name().into_string());
        }
        Ok(names)
    };
    list.await.map_err(|error| failed("read", folder, &error))
}

/// Converts an I/O error as PostgreSQL does for its own files.
fn failed(what: &str, path: &Path, error: &io::Error) -> SqlError {
    let state = match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => SqlState::UNDEFINED_FILE,
        io::ErrorKind::AlreadyExists => SqlState::DUPLICATE_FILE,
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
            SqlState::INSUFFICIENT_PRIVILEGE
        }
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => SqlState::DISK_FULL,
        _ => SqlState::IO_ERROR,
    };
    SqlError::new(state, format!("could not {what} \"{}\": {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_folder_on_the_disk_of_the_node_leaves_the_reserve() {
        let dir = tempfile::tempdir().unwrap();
        let mut folder = Folder::new(dir.path().to_path_buf());
        folder.create("b").await.unwrap();
        for (beside, is_refused) in [(dir.path(), true), (Path::new("/dev/null"), false)] {
            folder.reserve = Some(Reserve {
                beside: beside.to_path_buf(),
                check: |_| Err(SqlError::new(SqlState::DISK_FULL, String::from("full"))),
            });
            let put = folder.put("b", "rows", Bytes::from(vec![0; SMALL_BYTES + 1])).await;
            assert_eq!(put.is_err(), is_refused);
            folder.put("b", "owner", Bytes::from_static(b"me")).await.unwrap();
        }
    }

    /// Every write to `/dev/full` fails as on a full disk.
    #[tokio::test]
    async fn the_error_of_the_last_write_is_returned() {
        let mut file = SystemDisk.create(Path::new("/dev/full")).await.unwrap();
        let error = SystemDisk.write(&mut file, b"one short write").await.unwrap_err();
        assert_eq!(failed("write", Path::new("f"), &error).sqlstate, SqlState::DISK_FULL);
    }
}
