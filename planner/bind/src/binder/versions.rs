//! The system column `xmin`. It identifies a version of a row, and is no transaction's id.

use quorate_functions::row_ids::CTID;
use quorate_functions::transactions::Question;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};

use super::items::{Attribute, Item};
use super::{Binder, error};
use crate::tree::{Expr, Kind};

/// The name of the column.
pub(super) const NAME: &str = "xmin";

/// What a statement does with versions and ids.
#[derive(Debug, Default)]
pub(super) struct Versions {
    /// How often it has named `xmin`.
    pub reads: usize,
    /// Whether its own text asks for ids of transactions.
    has_ids: bool,
}

fn is_no_id(what: &str) -> SqlError {
    SqlError::unsupported(what)
        .with_detail("xmin changes with each update of a row, but is not the id of a transaction.")
        .with_hint("Store pg_current_xact_id() in a column.")
}

impl Binder<'_> {
    /// The `xmin` of an item, or of the only table of the innermost query that has one. Every other
    /// meaning of the name comes first, because tables may have a column of that name.
    pub(super) fn row_version(&mut self, qualifier: &[String]) -> SqlResult<Option<Expr>> {
        let of_level = |items: &[Item]| -> Vec<Attribute> {
            items
                .iter()
                .filter(|item| !item.is_joined)
                .filter_map(|item| item.version.clone())
                .collect()
        };
        let found = match qualifier {
            [] => {
                let mut levels = self.open_levels().map(|level| of_level(&level.items));
                levels.find(|found| !found.is_empty()).unwrap_or_default()
            }
            _ => Vec::from_iter(self.item(qualifier)?.version.clone()),
        };
        match &found[..] {
            [] => Ok(None),
            [version] => {
                self.versions.reads += 1;
                self.check_versions()?;
                for col in version.expr.columns() {
                    self.facts[col.index()].has_versions = true;
                }
                Ok(Some(self.read(version)))
            }
            _ => error(SqlState::AMBIGUOUS_COLUMN, "column reference \"xmin\" is ambiguous"),
        }
    }

    /// Whether a value is computed from `xmin`, other than through a condition.
    #[recursive::recursive]
    pub(super) fn has_versions(&self, value: &Expr) -> bool {
        match &value.kind {
            _ if self.versions.reads == 0 || value.ty == PgType::Bool => false,
            // It contains the version, but is ordered by the key.
            _ if value.calls(CTID) => false,
            Kind::Column(col) => self.facts[col.index()].has_versions,
            Kind::Subquery(subquery) => self.has_versions(&subquery.value),
            _ => value.args.iter().any(|arg| self.has_versions(arg)),
        }
    }

    /// Refuses to sort a value, or to compare it by order, if it is computed from `xmin`.
    pub(super) fn check_has_order(&self, value: &Expr) -> SqlResult<()> {
        if self.has_versions(value) { Err(is_no_id("an order over xmin")) } else { Ok(()) }
    }

    /// Refuses a call that takes `xmin` for the id of a transaction.
    pub(super) fn note_use_of_ids(&mut self, name: &str, args: &[Expr]) -> SqlResult<()> {
        let is_xid = |arg: &Expr| arg.ty == quorate_catalog::row::version::TYPE;
        if name == "age" && self.versions.reads > 0 && args.iter().any(is_xid) {
            return Err(is_no_id("the age of xmin"));
        }
        self.versions.has_ids |= self.reader.depth == 0 && Question::of(name).is_some();
        self.check_versions()
    }

    fn check_versions(&self) -> SqlResult<()> {
        match self.versions.has_ids && self.versions.reads > 0 {
            true => Err(is_no_id("xmin in a statement that asks for the id of a transaction")),
            false => Ok(()),
        }
    }
}
