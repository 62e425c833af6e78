//! `FREE DROPPED STORAGE`: the cure for a full disk (rule S10).

use quorate_planner::error::{SqlError, SqlState};
use quorate_proto::Feature;

use super::Admin;
use crate::executor::outcome::{Outcome, tag};

const NOT_SEARCHED: &str = "tables that were dropped just now may be left, because a node is down \
                            or a load is under way";

impl Admin<'_> {
    /// Clears the storage of dropped tables and indexes, and gives up the slots that need it.
    pub(super) async fn free_dropped(&mut self) -> Result<Outcome, SqlError> {
        self.may_change_the_cluster("FREE DROPPED STORAGE")?;
        let gateway = self.gateway;
        gateway.cluster.require(Feature::EarlyClears).await?;
        let (records, has_searched) = gateway.schema.dropped_storage(&*gateway.markers).await?;
        let mut warnings = Vec::from_iter((!has_searched).then(|| NOT_SEARCHED.to_owned()));
        if let Some(last_drop) = records.iter().map(|(_, since)| *since).max() {
            let lost = gateway.slots.lose_behind(last_drop).await?;
            warnings.extend(lost.iter().map(|name| format!("replication slot \"{name}\" is lost")));
        }
        self.notices.warn_all(warnings);
        if !gateway.schema.clear_at_once(&*gateway.markers, records).await? {
            let message = "some dropped storage could not be freed";
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_detail("A range is not available, or still has locks of a transaction.")
                .with_hint("Try again."));
        }
        Ok(tag("FREE"))
    }
}
