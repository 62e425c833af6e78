//! `FREE DROPPED STORAGE`: the cure for a full disk (rule S10).

use quorate_planner::error::{SqlError, SqlState};
use quorate_proto::Timestamp;

use super::Admin;
use crate::executor::outcome::{Outcome, tag};

const INCOMPLETE: &str =
    "some dropped storage may be left, because a node is down or a load is under way";

impl Admin<'_> {
    /// Clears the storage of dropped tables and indexes. With `force` it gives up the slots that
    /// hold a large one back.
    pub(super) async fn free_dropped(&mut self, force: bool) -> Result<Outcome, SqlError> {
        self.may_change_the_cluster("FREE DROPPED STORAGE")?;
        let gateway = self.gateway;
        let dropped = gateway.schema.dropped_storage(&*gateway.markers).await?;
        let mut warnings = Vec::from_iter((!dropped.is_complete).then(|| INCOMPLETE.to_owned()));
        let last_drop = dropped.large.iter().map(|(_, since)| *since).max().unwrap_or_default();
        let mut slowest = gateway.slots.slowest(last_drop).await?;
        if force {
            let lost = gateway.slots.lose_behind(last_drop).await?;
            warnings.extend(lost.iter().map(|name| format!("replication slot \"{name}\" is lost")));
            slowest = gateway.slots.slowest(Timestamp::ZERO).await?;
        }
        if let Some((_, name)) = slowest.as_ref().filter(|(passed, _)| *passed < last_drop) {
            warnings.push(format!(
                "replication slot \"{name}\" holds dropped storage back; FORCE would give it up"
            ));
        }
        self.notices.warn_all(warnings);
        let upto = slowest.map_or(Timestamp::MAX, |(passed, _)| passed);
        if !gateway.schema.clear_at_once(&*gateway.markers, &dropped, upto).await? {
            let message = "some dropped storage could not be freed";
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_detail("A range is not available, or still has locks of a transaction.")
                .with_hint("Try again."));
        }
        Ok(tag("FREE"))
    }
}
