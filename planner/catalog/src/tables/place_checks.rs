//! Finds the buckets of a table's placed tenants, and refuses places that cannot be kept.

use std::collections::BTreeMap;

use quorate_txn::keys::Bucket;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::text::from_text;
use quorate_types::{FormatSettings, style};

use super::TableDef;
use super::options::{CONSTRAINTS, invalid};
use super::places::{BINDING, LEADERS, PREFERENCE_HINT, Places, TenantPlaces, locality};
use crate::sharding::options::{KEY, REFERENCE};

impl TableDef {
    /// Whether the table says where its ranges belong.
    pub fn is_placed(&self) -> bool {
        self.replicas.is_some() || self.constraints.is_some() || self.places != Places::default()
    }

    /// The places of the tenants, by bucket.
    ///
    /// # Errors
    /// A value is not of the shard key's type, or two tenants of one bucket have different places.
    pub fn placed_buckets(&self) -> SqlResult<BTreeMap<u16, (Bucket, &TenantPlaces)>> {
        let mut buckets = BTreeMap::new();
        for (value, places) in &self.places.tenants {
            let (Some(key), Some(group)) = (self.shard_key(), self.group()) else {
                return Err(invalid(format!("the place of a tenant needs parameter \"{KEY}\"")));
            };
            let bucket = style::with(FormatSettings::default(), || {
                group.bucket_of(&from_text(value, key.ty)?, key.ty)
            })?;
            let other = buckets.insert(bucket.number, (bucket, places));
            if other.is_some_and(|(_, other)| other != places) {
                let message = format!("tenant {value} shares a bucket with one of another place");
                return Err(invalid(message).with_hint("Use more shard_buckets, or shard_bounds."));
            }
        }
        Ok(buckets)
    }

    /// Refuses places that the table cannot keep.
    pub fn check_places(&self) -> SqlResult<()> {
        let buckets = self.placed_buckets()?;
        if self.partitioning.is_some() && self.places != Places::default() {
            let what = format_args!("\"{LEADERS}\" or \"{BINDING}\" for a partitioned table");
            return Err(SqlError::unsupported(what).with_hint(format!(
                "Set it on the partitions. Constraints that they inherit need {BINDING} = false."
            )));
        }
        if !self.places.is_binding {
            return Ok(());
        }
        // A refresh fills new storage before its range can be placed.
        if self.materialized.is_some() {
            return Err(SqlError::unsupported("binding constraints for a materialized view")
                .with_hint(PREFERENCE_HINT));
        }
        if self.is_reference() {
            return Err(invalid(format!("cannot set both \"{BINDING}\" and \"{REFERENCE}\""))
                .with_hint(PREFERENCE_HINT));
        }
        let mut tenants = buckets.values().filter_map(|(_, places)| places.constraints.as_deref());
        let Some(constraints) = &self.constraints else {
            let missing = || invalid(format!("\"{BINDING}\" needs parameter \"{CONSTRAINTS}\""));
            return tenants.next().map(drop).ok_or_else(missing);
        };
        // A tenant takes the other tenants of its bucket along.
        match tenants.find(|at| !locality(at).is_within(&locality(constraints))) {
            Some(at) => Err(invalid(format!(
                "a tenant's constraints \"{at}\" are not within the binding \"{constraints}\""
            ))),
            None => Ok(()),
        }
    }
}
