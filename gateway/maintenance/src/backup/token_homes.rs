//! The databases that the commit tokens of a backup are restored into (rule Z3).

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_kvclient::tokens;
use quorate_planner::catalog::databases::MAIN;
use quorate_planner::catalog::{CatalogSnapshot, ObjectId};
use quorate_planner::names::PUBLIC;
use quorate_planner::parse::Restored;

use super::manifest::Manifest;

/// The databases whose tokens are restored. A restore gives them new ids.
pub(super) struct TokenHomes {
    /// The name that each gets, by its id in the backup.
    names: BTreeMap<ObjectId, String>,
    /// Whether the rows that count for all databases are restored.
    has_shared: bool,
}

impl TokenHomes {
    /// For a manifest of which nothing is selected yet.
    pub fn of(manifest: &Manifest, wanted: &Restored) -> Self {
        let publics = manifest.definitions.schemas.iter().filter(|def| def.name.local == PUBLIC);
        let others = publics.filter_map(|def| Some((def.id, def.name.database.as_deref()?)));
        let restored = others.chain([(ObjectId(0), MAIN)]).filter_map(|(id, name)| match wanted {
            Restored::All => Some((id, name.to_owned())),
            Restored::Database(from, to) if from == name || from == "postgres" && name == MAIN => {
                Some((id, to.as_ref().unwrap_or(from).clone()))
            }
            Restored::Database(..) | Restored::Tables(_) => None,
        });
        Self { names: restored.collect(), has_shared: matches!(wanted, Restored::All) }
    }

    /// The key for one in the backup, if its token is restored. The catalog has the new databases.
    pub fn key_for(&self, saved: &[u8], catalog: &CatalogSnapshot) -> Option<Bytes> {
        let (database, name) = tokens::split(saved);
        let Some(database) = database else {
            return self.has_shared.then(|| tokens::key_of(None, name));
        };
        Some(tokens::key_of(Some(catalog.database_id(Some(self.names.get(&database)?))), name))
    }
}
