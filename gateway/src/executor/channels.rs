//! `LISTEN`, `UNLISTEN` and `NOTIFY` of a session.

use std::sync::Arc;

use quorate_planner::error::SqlError;
use quorate_planner::exec::run::NotifyAccess as _;
use quorate_planner::parse::ChannelCommand;

use super::commands::tag;
use super::{Executor, Outcome, State};
use crate::kvclient::Txn;
use crate::notifications::{Listener, Notification, PendingNotifications};

impl Executor {
    pub(super) fn channel(&mut self, command: &ChannelCommand) -> Result<Outcome, SqlError> {
        if self.is_idle() {
            self.begin_implicit();
        }
        if let State::Implicit(open) | State::Block(open) = &self.state {
            match command {
                ChannelCommand::Listen(channel) => {
                    open.notifications.listen(Some(channel.clone()), true)
                }
                ChannelCommand::Unlisten(channel) => {
                    open.notifications.listen(channel.clone(), false)
                }
                ChannelCommand::Notify(channel, payload) => {
                    open.notifications.notify(channel, payload)?
                }
            }
        }
        Ok(tag(command.tag()))
    }

    /// What a transaction says goes with it, and its session hears that if it listens from now on.
    pub(super) async fn before_saying(
        &mut self,
        notifications: &PendingNotifications,
        txn: &Txn,
    ) -> Result<(), SqlError> {
        let changes = notifications.channels();
        if changes.iter().any(|(_, listens)| *listens) {
            let new = || Listener::new(self.home.clone(), self.activity.clone());
            let listener = self.listener.get_or_insert_with(new).clone();
            self.gateway.notifications.add_listener(&listener).await?;
        }
        if let Some(listener) = &self.listener {
            // Should the commit fail, it hears too much rather than too little.
            listener.change(changes.iter().filter(|(_, listens)| *listens));
        }
        notifications.write(txn, &self.home, self.backend_pid)
    }

    /// The commit has gone well: everybody hears what was said.
    pub(super) async fn after_saying(&self, notifications: &PendingNotifications) {
        if let Some(listener) = &self.listener {
            listener.change(notifications.channels().iter());
        }
        if !notifications.is_empty() {
            self.gateway.notifications.broadcast().await;
        }
    }

    /// It listens to nothing any more.
    pub(super) fn unlisten(&mut self) {
        self.listener = None;
    }

    /// What others have said since the last call.
    pub fn take_notifications(&self) -> Vec<Notification> {
        self.listener.as_ref().map_or_else(Vec::new, |listener| listener.take())
    }

    /// What tells that others have said something.
    pub fn listener(&self) -> Option<Arc<Listener>> {
        self.listener.clone()
    }
}
