//! Tells a data folder from a foreign one.

use std::fs;
use std::path::Path;

use rocksdb::{DB, Options};

use super::rocks_files::storage;
use super::{Cf, EngineError};

/// Refuses a foreign folder before RocksDB writes into it. Returns whether the folder is new.
pub(super) fn check_folder(dir: &Path) -> Result<bool, EngineError> {
    let failed = |e: std::io::Error| EngineError::Storage(format!("{}: {e}", dir.display()));
    fs::create_dir_all(dir).map_err(failed)?;
    if !dir.join("CURRENT").exists() {
        let mut others = fs::read_dir(dir).map_err(failed)?;
        // Leftovers of an open that a crash interrupted are RocksDB's own.
        let foreign = others.find_map(|entry| {
            let name = entry.ok()?.file_name().into_string().ok()?;
            let ours = ["LOG", "LOCK", "IDENTITY", "MANIFEST-", "OPTIONS-"]
                .iter()
                .any(|prefix| name.starts_with(prefix))
                || name.ends_with(".log")
                || name.ends_with(".dbtmp");
            (!ours).then_some(name)
        });
        return match foreign {
            None => Ok(true),
            Some(name) => Err(EngineError::WrongFolder(format!(
                "{} is neither empty nor a Quorate data folder: it contains `{name}`",
                dir.display()
            ))),
        };
    }
    let known = |name: &str| {
        name == rocksdb::DEFAULT_COLUMN_FAMILY_NAME || Cf::ALL.iter().any(|cf| cf.name() == name)
    };
    let families = DB::list_cf(&Options::default(), dir).map_err(storage)?;
    if families == [rocksdb::DEFAULT_COLUMN_FAMILY_NAME] {
        // A foreign database, or ours if a crash came before the families were created.
        let db = DB::open_for_read_only(&Options::default(), dir, false).map_err(storage)?;
        let mut rows = db.raw_iterator();
        rows.seek_to_first();
        if rows.valid() {
            return Err(EngineError::WrongFolder(format!(
                "{} holds a RocksDB database that is not Quorate's",
                dir.display()
            )));
        }
        rows.status().map_err(storage)?;
    }
    match families.iter().find(|name| !known(name)) {
        None => Ok(false),
        Some(name) => Err(EngineError::WrongFolder(format!(
            "{} has a column family `{name}`, which this release does not know: it was written \
             by a newer release or is not Quorate's",
            dir.display()
        ))),
    }
}
