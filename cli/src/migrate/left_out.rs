//! The objects that a move leaves out: those that the operator skips, and those that cannot be
//! created without them.

use std::collections::{BTreeMap, BTreeSet};

use super::args::SourceArgs;
use super::dump::{Dumper, Step};
use super::error::{MigrateError, Outcome};

/// The errors for a relation, an object, a routine, a schema, a column or a key that is missing.
const MISSING: [&str; 6] = ["42P01", "42704", "42883", "3F000", "42703", "42830"];

/// Whether an error says that something is missing.
pub fn is_missing(code: Option<&str>) -> bool {
    code.is_some_and(|code| MISSING.contains(&code))
}

/// Finds out why a step has failed.
pub struct LeftOut<'a> {
    options: &'a SourceArgs,
    dumper: &'a Dumper,
    /// The objects that each one needs, once that has been asked.
    needs: Option<BTreeMap<String, BTreeSet<String>>>,
}

impl<'a> LeftOut<'a> {
    /// For the objects that some options skip.
    pub fn new(options: &'a SourceArgs, dumper: &'a Dumper) -> Self {
        Self { options, dumper, needs: None }
    }

    /// The skipped object for want of which a step has failed, if there is one. A step that
    /// succeeds all the same is kept, since the operator may have replaced that object.
    pub async fn cause(&mut self, step: &Step, error: &MigrateError) -> Outcome<Option<String>> {
        if self.options.skip.is_empty() || !is_missing(error.code()) {
            return Ok(None);
        }
        let needs = match &mut self.needs {
            Some(known) => known,
            none => none.insert(self.dumper.needs().await?),
        };
        let mut seen = BTreeSet::new();
        let mut left = vec![&step.object];
        while let Some(object) = left.pop() {
            if self.options.skips(object) {
                return Ok(Some(object.clone()));
            }
            left.extend(needs.get(object).into_iter().flatten().filter(|next| seen.insert(*next)));
        }
        Ok(None)
    }
}
