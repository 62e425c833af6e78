//! The storage parameters that tie a table, or a tenant of its shard group, to a locality.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The locality that is preferred for a table's leaders.
pub const LEADERS: &str = "leaders";

/// Whether no replica is put outside of the constraints.
pub const BINDING: &str = "binding_constraints";
/// The way out for constraints that cannot bind.
pub const PREFERENCE_HINT: &str = "For a preference, add binding_constraints = false.";

/// The setting that prefers a locality for the leaders of a database, or of the cluster.
pub const LEADERS_SETTING: &str = "quorate.leaders";

/// What a table says of its place beyond `replicas` and `constraints`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Places {
    /// The preferred locality of the leaders.
    pub leaders: Option<String>,
    /// The constraints of the table and of its tenants are binding.
    pub is_binding: bool,
    /// What differs for some values of the shard key, by their text.
    pub tenants: BTreeMap<String, TenantPlaces>,
}

/// The place of the bucket of one value of a shard key.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TenantPlaces {
    /// The preferred locality of the leaders.
    pub leaders: Option<String>,
    /// The locality of the replicas.
    pub constraints: Option<String>,
}

/// A stored locality.
pub(crate) fn locality(text: &str) -> quorate_proto::Locality {
    text.parse().unwrap_or_default()
}
