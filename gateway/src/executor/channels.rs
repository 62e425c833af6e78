//! `LISTEN`, `UNLISTEN` and `NOTIFY` of a session.

use std::sync::Arc;

use quorate_kvclient::Txn;
use quorate_planner::error::SqlError;

use super::client::Client;
use crate::notifications::{Listener, Notifications, PendingNotifications, Queued};

/// The channels that a session listens on.
pub(crate) struct Channels {
    hub: Arc<Notifications>,
    /// Created by the first `LISTEN`.
    listener: Option<Arc<Listener>>,
}

impl Channels {
    pub(super) fn new(hub: Arc<Notifications>) -> Self {
        Self { hub, listener: None }
    }

    /// Adds the notifications to the transaction, and applies its `LISTEN` statements so that the
    /// session receives its own notifications.
    pub(super) async fn before_commit(
        &mut self,
        client: &Client,
        notifications: &PendingNotifications,
        txn: &Txn,
    ) -> Result<(), SqlError> {
        let changes = notifications.channels();
        if changes.iter().any(|(_, listens)| *listens) {
            let new = || Listener::new(client.home.clone(), client.activity.clone());
            let listener = self.listener.get_or_insert_with(new).clone();
            self.hub.add_listener(&listener).await?;
        }
        if let Some(listener) = &self.listener {
            // If the commit fails, the session receives too much rather than too little.
            listener.change(changes.iter().filter(|(_, listens)| *listens));
        }
        notifications.write(txn, &client.home, client.backend_pid)
    }

    /// Applies all channel changes after a successful commit, and broadcasts the notifications.
    pub(super) async fn after_commit(&self, notifications: &PendingNotifications) {
        if let Some(listener) = &self.listener {
            listener.change(notifications.channels().iter());
        }
        if !notifications.is_empty() {
            self.hub.broadcast().await;
        }
    }

    /// Stops listening on all channels.
    pub(super) fn unlisten(&mut self) {
        self.listener = None;
    }

    /// The names of the channels.
    pub(super) fn names(&self) -> Vec<String> {
        self.listener.as_ref().map_or_else(Vec::new, |listener| listener.channels())
    }

    /// The notifications that are sent next.
    pub fn take_notifications(&self) -> Vec<Arc<Queued>> {
        self.listener.as_ref().map_or_else(Vec::new, |listener| listener.take())
    }

    /// The listener to wait on for notifications.
    pub fn listener(&self) -> Option<Arc<Listener>> {
        self.listener.clone()
    }
}
