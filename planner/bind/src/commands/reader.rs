//! The reader of commands.

use quorate_catalog::named::Names;

/// Reads a command, and looks up its names.
pub(crate) type Reader<'a> = quorate_syntax::reader::Reader<'a, Names<'a>>;
