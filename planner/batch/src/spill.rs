//! The temporary files of sorts and groups, which end at the reserve of the node's disk (rule S5).

use std::io::{self, Write};
use std::path::Path;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use datafusion::common::Result as DfResult;
use datafusion::execution::disk_manager::{DiskManager, DiskManagerMode};
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::spill_file::{SpillFile, SpillWriter, TempFileFactory};
use futures::stream::BoxStream;
use quorate_proto::threads::blocking;
use quorate_types::memory::spill_folder;

/// DataFusion's resources, except for the memory of a query.
pub static RESOURCES: LazyLock<Arc<RuntimeEnv>> = LazyLock::new(|| {
    let guarded = || {
        let mode = spill_folder().map(|folder| DiskManagerMode::Directories(vec![folder]));
        let files = DiskManager::builder()
            .with_mode(mode.unwrap_or_default())
            .with_max_temp_directory_size(u64::MAX)
            .build()?;
        let disk =
            DiskManager::builder().with_temp_file_factory(Arc::new(Guarded(Arc::new(files))));
        RuntimeEnvBuilder::new().with_disk_manager_builder(disk).build_arc()
    };
    guarded().unwrap_or_default()
});

/// A part of DataFusion's own files, with a check before each write.
struct Guarded<T>(T);

impl TempFileFactory for Guarded<Arc<DiskManager>> {
    fn create_temp_file(&self, description: &str) -> DfResult<Arc<dyn SpillFile>> {
        quorate_spill::check_open_files().map_err(io::Error::other)?;
        Ok(Arc::new(Guarded(blocking(|| self.0.create_tmp_file(description))?)))
    }
}

impl SpillFile for Guarded<Arc<dyn SpillFile>> {
    fn path(&self) -> Option<&Path> {
        self.0.path()
    }

    fn size(&self) -> Option<u64> {
        self.0.size()
    }

    fn read_stream(&self) -> DfResult<BoxStream<'static, DfResult<Bytes>>> {
        self.0.read_stream()
    }

    fn open_writer(&self) -> DfResult<Box<dyn SpillWriter>> {
        Ok(Box::new(Guarded(self.0.open_writer()?)))
    }
}

impl Write for Guarded<Box<dyn SpillWriter>> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        quorate_spill::check_disk(bytes.len() as u64).map_err(io::Error::other)?;
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl SpillWriter for Guarded<Box<dyn SpillWriter>> {
    fn finish(&mut self) -> DfResult<()> {
        blocking(|| self.0.finish())
    }
}
