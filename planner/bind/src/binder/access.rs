//! Whose names and privileges apply, and which privileges a statement needs.

use std::sync::Arc;

use quorate_catalog::names::Path;
use quorate_catalog::roles::privileges::Need;
use quorate_catalog::views::Reads;
use quorate_catalog::{ColumnId, ObjectId};

/// The author of the text that is being bound: the client, or the owner of a definition.
#[derive(Debug, Clone, Default)]
pub(super) struct Reader {
    /// The view whose owner's privileges apply; `None` for those of the statement's role.
    pub role_of: Option<ObjectId>,
    pub path: Path,
    /// Whether the text is a stored definition, which has no parameters.
    pub is_stored: bool,
    /// Whether the text's values are stored too, so that they cannot depend on the session.
    pub is_fixed: bool,
    /// Whether the text calls users' routines only by their stored names.
    pub is_resolved: bool,
    /// The relations as they were when the definition was made.
    pub known: Reads,
    /// The outermost query level, and the first `WITH` query, that the text can see.
    pub first_level: usize,
    pub first_named: usize,
    pub depth: usize,
}

impl Reader {
    pub fn of_statement(path: &Path) -> Self {
        Self { path: Arc::clone(path), ..Self::default() }
    }
}

/// One use of a relation, with the privilege that it needs.
#[derive(Debug)]
pub(super) struct Access {
    pub need: Need,
    /// False for the table of a write, until one of its columns is read.
    pub is_needed: bool,
    /// The access to the view through which this one is made.
    pub through: Option<usize>,
}

impl Access {
    pub fn read(&mut self, column: ColumnId) {
        self.is_needed = true;
        if let Some(columns) = self.need.columns.as_mut().filter(|listed| !listed.contains(&column))
        {
            columns.push(column);
        }
    }
}
