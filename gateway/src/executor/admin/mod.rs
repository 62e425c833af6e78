//! Administrative statements. They read the session's state but change nothing in it, apart from
//! adding notices.

pub(super) mod backups;
mod checks;
pub(super) mod cluster;
mod dropped_storage;
mod hot_ranges;
mod jobs;
mod maintenance;
mod monitoring;
mod ranges;
pub(super) mod schedules;
mod shards;
pub(super) mod show;
mod splits;
pub(super) mod subscriptions;

use super::client::Client;
use super::notices::Notices;
use super::privileges::Privileges;
use super::recorder::Recorder;
use super::settings::SessionSettings;
use super::transaction::{Restrictions, Transaction};
use crate::Gateway;

/// Runs the administrative statements of a session.
pub(crate) struct Admin<'a> {
    pub gateway: &'a std::sync::Arc<Gateway>,
    pub client: &'a Client,
    pub settings: &'a SessionSettings,
    pub txn: &'a Transaction,
    pub recorder: &'a Recorder,
    pub restrictions: Restrictions,
    pub notices: &'a Notices,
}

impl Admin<'_> {
    fn privileges(&self) -> Privileges {
        Privileges::of(self.gateway, self.client, self.settings, self.txn)
    }
}
