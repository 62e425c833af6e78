//! Programs that run beside the data: the traits a SQL engine plugs in. The shard hands bytes over
//! and knows nothing of what they mean.

use std::any::Any;
use std::fmt::Debug;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

/// Makes runs of programs.
pub trait ScanEngine: Send + Sync + 'static {
    /// Starts a program.
    ///
    /// # Errors
    /// The program cannot run, which is the sender's fault.
    fn start(&self, program: &[u8]) -> Result<Box<dyn ScanRun>, String>;

    /// The keys of the rows behind the entries of an index, as far as they can be found.
    fn row_keys(&self, _layout: &[u8], _entries: &[(&[u8], &[u8])]) -> Vec<Bytes> {
        Vec::new()
    }
}

/// One run of a program over the rows of a page.
pub trait ScanRun: Send {
    /// Takes the next row; `false`: it needs no more rows.
    ///
    /// # Errors
    /// Why the row cannot be processed.
    fn row(&mut self, key: &[u8], value: &[u8]) -> Result<bool, String>;

    /// The program's output. This is the last call.
    ///
    /// # Errors
    /// The output cannot be produced.
    fn output(&mut self) -> Result<Bytes, String>;

    /// The same run, if it can also take rows that are already decoded.
    fn column_reader(&mut self) -> Option<&mut dyn ColumnReader> {
        None
    }
}

/// A run that takes rows from the column cache, between those that it takes one by one.
pub trait ColumnReader: ScanRun {
    /// Whether all columns that the program reads are among these.
    fn can_read(&self, columns: &dyn Columns) -> bool;

    /// A decoder for the program's columns, and for those of `besides` that fit its table.
    fn decoder(&self, besides: Option<&dyn Columns>) -> Option<Box<dyn ColumnDecoder>>;

    /// Takes some rows of columns that it can read. Returns whether it has skipped them, because
    /// their least and greatest values show that it keeps none.
    ///
    /// # Errors
    /// Why the rows cannot be processed.
    fn read(&mut self, columns: &dyn Columns, rows: Range<usize>) -> Result<bool, String>;
}

/// Turns stored rows into columns. Rows that it cannot decode are not cached; a run reports why.
pub trait ColumnDecoder {
    /// Adds a row. After `None` the decoder is useless.
    fn row(&mut self, key: &[u8], value: &[u8]) -> Option<()>;

    /// The columns of all rows.
    fn finish(self: Box<Self>) -> Option<Arc<dyn Columns>>;
}

/// Consecutive rows of the old columns of a merge, or of the new ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Piece {
    /// Whether they are of the new columns.
    pub is_new: bool,
    /// Their places there.
    pub rows: Range<usize>,
}

/// Some decoded columns of some rows. They depend only on the keys and values of those rows.
pub trait Columns: Any + Debug + Send + Sync {
    /// Their memory.
    fn bytes(&self) -> usize;

    /// A decoder for the same columns of other rows.
    fn decoder(&self) -> Option<Box<dyn ColumnDecoder>>;

    /// Concatenates pieces of these rows and of what their decoder has made.
    fn merged(&self, new: &dyn Columns, pieces: &[Piece]) -> Option<Arc<dyn Columns>>;

    /// Whether some of these rows are all rows of what their decoder has made.
    fn equals(&self, rows: Range<usize>, other: &dyn Columns) -> bool;
}

/// Runs no programs: for nodes without SQL.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoPrograms;

impl ScanEngine for NoPrograms {
    fn start(&self, _program: &[u8]) -> Result<Box<dyn ScanRun>, String> {
        Err(String::from("this node runs no scan programs"))
    }
}
