//! The [`Feature`] of the storage format that a change of the catalog, or a value, needs.
//!
//! It is derived from what is stored, not from the statement. The patterns here name every field
//! and every variant, so a new one does not compile until someone has decided what it needs. A
//! field that is bound to `_` needs nothing: older releases read it, or ignore it without harm.
//!
//! * `tables`: tables with their columns, indexes and rules; `objects`: all other definitions.
//! * `types`: the types of columns; `texts`: stored SQL; `values`: the values of rows.
//! * `lowering`: the form in which an older release stored the same statement.

mod lowering;
mod objects;
mod tables;
mod texts;
mod types;
mod values;

pub use quorate_proto::Feature;
use quorate_types::error::SqlResult;

pub use self::values::needed_by_value;
use crate::store::change::{CatalogChange, after};
use crate::store::codec::{RowChange, catalog_span};
use crate::store::objects::Object;
use crate::store::snapshot::CatalogSnapshot;
use crate::tables::places::LEADERS_SETTING;

/// The settings that nodes of an earlier format would not enforce.
const LIMIT_SETTINGS: [&str; 4] = [
    "max_connections",
    "superuser_reserved_connections",
    "quorate.running_statements",
    "quorate.max_queued_statements",
];

/// Collects the newest feature that some definitions need.
struct Needs<'c> {
    /// The catalog that has the definitions.
    catalog: &'c CatalogSnapshot,
    newest: Option<Feature>,
    /// The text is a default, which nodes need not compute alike.
    is_in_default: bool,
}

impl<'c> Needs<'c> {
    fn new(catalog: &'c CatalogSnapshot) -> Self {
        Self { catalog, newest: None, is_in_default: false }
    }

    fn add(&mut self, feature: Feature) {
        self.newest = self.newest.max(Some(feature));
    }

    fn add_if(&mut self, is_used: bool, feature: Feature) {
        if is_used {
            self.add(feature);
        }
    }

    fn row(&mut self, row: &RowChange) {
        match row {
            RowChange::Version(_)
            | RowChange::Object(_, None)
            | RowChange::Role(_, None)
            | RowChange::Placement(_, None)
            | RowChange::Rights(_, None) => {}
            RowChange::Object(_, Some(Object::Table(table))) => self.table(table),
            RowChange::Object(_, Some(Object::Type(def))) => self.user_type(def),
            RowChange::Object(_, Some(Object::Collation(def))) => self.collation(def),
            RowChange::Object(_, Some(Object::Sequence(sequence))) => self.sequence(sequence),
            RowChange::Object(_, Some(Object::View(view))) => self.view(view),
            RowChange::Object(_, Some(Object::Schema(schema))) => self.schema(schema),
            RowChange::Object(_, Some(Object::Routine(routine))) => self.routine(routine),
            RowChange::Object(_, Some(Object::Listed(def))) => self.listed(def),
            RowChange::Role(_, Some(role)) => self.role(role),
            RowChange::Rights(_, Some(access)) => self.access(access),
            RowChange::Placement(_, Some(_)) => self.add(Feature::KeptPlacements),
            RowChange::System(settings) => {
                self.add(Feature::SystemSettings);
                let has = |name: &str| settings.0.contains_key(name);
                self.add_if(has(LEADERS_SETTING), Feature::Regions);
                self.add_if(LIMIT_SETTINGS.into_iter().any(has), Feature::ConnectionLimits);
                self.add_if(has("max_prepared_transactions"), Feature::PreparedTransactions);
            }
        }
    }
}

impl CatalogChange {
    /// The newest feature among the definitions that the change stores in a catalog; `None` if the
    /// first format has them.
    ///
    /// # Errors
    /// `XX001` for a malformed definition.
    pub fn needs(&self, catalog: &CatalogSnapshot) -> SqlResult<Option<Feature>> {
        let changed = after(catalog, self)?;
        let span = catalog_span();
        let mut needs = Needs::new(&changed);
        for write in self.writes.iter().filter(|write| span.contains(&write.key)) {
            needs.row(&RowChange::of(catalog, &write.key, write.value.as_deref())?);
        }
        Ok(needs.newest)
    }
}

/// The newest feature that a stored expression or query needs.
pub fn needed_by_text(sql: &str, catalog: &CatalogSnapshot) -> Option<Feature> {
    let mut needs = Needs::new(catalog);
    needs.text(sql);
    needs.newest
}
