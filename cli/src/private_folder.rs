//! A temporary folder for a copy of data.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

/// A folder that no other user of the machine can enter. It is removed when it is dropped, even
/// while the background threads of a stopped node create files in it.
pub struct PrivateFolder(PathBuf);

impl PrivateFolder {
    /// Creates a folder with a random name.
    ///
    /// # Errors
    /// The system refuses.
    pub fn create(prefix: &str, parent: &Path) -> io::Result<Self> {
        let mode = Permissions::from_mode(0o700);
        let folder =
            tempfile::Builder::new().prefix(prefix).permissions(mode).tempdir_in(parent)?;
        Ok(Self(folder.keep()))
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.0
    }

    fn remove(&self) -> io::Result<()> {
        // Under another name it gets no further files, except from calls that have begun.
        let aside = self.0.with_extension("removed");
        fs::rename(&self.0, &aside)?;
        loop {
            match fs::remove_dir_all(&aside) {
                Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {}
                done => return done,
            }
        }
    }
}

impl Drop for PrivateFolder {
    fn drop(&mut self) {
        if let Err(error) = self.remove() {
            eprintln!("quorate: cannot remove {}: {error}", self.0.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn it_is_removed_while_files_are_created_in_it() {
        let parent = tempfile::tempdir().unwrap();
        for _ in 0..20 {
            let folder = PrivateFolder::create("copy-", parent.path()).unwrap();
            let path = folder.path().to_owned();
            let create = |number: u32| fs::write(path.join(number.to_string()), "");
            let begun = Barrier::new(2);
            std::thread::scope(|scope| {
                scope.spawn(|| {
                    let first = (0..100).try_for_each(create);
                    begun.wait();
                    first.and_then(|()| (100..10_000).try_for_each(create))
                });
                begun.wait();
                drop(folder);
            });
            assert_eq!(fs::read_dir(parent.path()).unwrap().count(), 0);
        }
    }
}
