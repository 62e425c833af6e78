//! `LISTEN` and `NOTIFY` between the sessions of all gateways.
//!
//! # The way of a notification
//! 1. The transaction that says it writes a row for it when it commits ([`PendingNotifications::write`]): it is
//!    there if the transaction is, and not before.
//! 2. Its gateway then tells every node, and waits a moment until each has read
//!    ([`Notifications::broadcast`]).
//! 3. A gateway with listeners reads the rows that it has not seen (`Notifications::read`) and hands them
//!    to its sessions; also once a second, should nobody have told it.
//! 4. Rows that are older than `NOTIFICATION_TTL` are deleted by whoever says something.
//!
//! Because of step 2, what is said after somebody has heard that another transaction has committed
//! is read after what that one has said: listeners hear it in the order of the commits. Only a node
//! that does not answer within `NOTIFY_TIMEOUT` may hear the two in another one.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use quorate_planner::catalog::defs::Home;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::exec::run::NotifyAccess;
use quorate_planner::kv::{KvTxn as _, ScanRequest, Span, WriteOp};
use quorate_proto::pb::{self, node_request};
use quorate_txn::keys::{self, SystemClass};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::config::{NOTIFICATION_POLL_INTERVAL, NOTIFICATION_TTL, NOTIFY_TIMEOUT};
use crate::kvclient::internal::delete_all;
use crate::kvclient::{KvClient, Txn};
use crate::monitor::activity::Activity;
use crate::runtime;

/// Bytes of a payload, and of a channel's name, less one, as in PostgreSQL.
const PAYLOAD_BYTES_MAX: usize = 8000;
const CHANNEL_BYTES_MAX: usize = 64;
/// Notifications that wait for one client; with more its session ends.
const WAITING_MAX: usize = 100_000;

/// Something that was said.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notification {
    /// In which database.
    home: Option<String>,
    /// Where.
    pub channel: String,
    /// What.
    pub payload: String,
    /// By which session.
    pub pid: i32,
}

/// What a transaction says, and the channels that its session listens to from its commit on.
#[derive(Debug, Default)]
pub struct PendingNotifications(Mutex<Pending>);

#[derive(Debug, Default)]
struct Pending {
    queued: Vec<(String, String)>,
    /// The same, to be found in.
    known: HashSet<(String, String)>,
    channels: Vec<(Option<String>, bool)>,
}

fn too_long(what: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("{what} too long"))
}

impl NotifyAccess for PendingNotifications {
    fn notify(&self, channel: &str, payload: &str) -> Result<(), SqlError> {
        if channel.len() >= CHANNEL_BYTES_MAX {
            return Err(too_long("channel name"));
        }
        if payload.len() >= PAYLOAD_BYTES_MAX {
            return Err(too_long("payload string"));
        }
        let new = (channel.to_owned(), payload.to_owned());
        let mut pending = self.0.lock();
        // The same is said once.
        if pending.known.insert(new.clone()) {
            pending.queued.push(new);
        }
        Ok(())
    }
}

impl PendingNotifications {
    /// From the commit on the session listens to a channel, or not any more; `None`: to none.
    pub fn listen(&self, channel: Option<String>, listens: bool) {
        self.0.lock().channels.push((channel, listens));
    }

    /// Where it is, for [`PendingNotifications::back_to`].
    pub fn mark(&self) -> (usize, usize) {
        let pending = self.0.lock();
        (pending.queued.len(), pending.channels.len())
    }

    /// Forgets what came later.
    pub fn back_to(&self, (queued, channels): (usize, usize)) {
        let mut pending = self.0.lock();
        for later in pending.queued.split_off(queued) {
            pending.known.remove(&later);
        }
        pending.channels.truncate(channels);
    }

    /// Changes of channels, which the session carries out.
    pub fn channels(&self) -> Vec<(Option<String>, bool)> {
        self.0.lock().channels.clone()
    }

    /// Whether something is said.
    pub fn is_empty(&self) -> bool {
        self.0.lock().queued.is_empty()
    }

    /// Adds the rows to the transaction.
    ///
    /// # Errors
    /// They are too much for it.
    pub fn write(&self, txn: &Txn, home: &Home, pid: i32) -> Result<(), SqlError> {
        let queued = self.0.lock().queued.clone();
        let mut prefix = txn.kv().clock().now().0.to_be_bytes().to_vec();
        prefix.extend_from_slice(&runtime::random_i32().to_be_bytes());
        for (number, (channel, payload)) in (0u32..).zip(queued) {
            let home = home.as_deref().map(str::to_owned);
            let row = Notification { home, channel, payload, pid };
            let row = serde_json::to_vec(&row)
                .map_err(|e| SqlError::internal(format!("a notification: {e}")))?;
            let key = keys::system_key(
                SystemClass::Notifications,
                &[&prefix[..], &number.to_be_bytes()].concat(),
            );
            txn.write(WriteOp::put(key, row))?;
        }
        Ok(())
    }
}

/// A session that listens.
#[derive(Debug)]
pub struct Listener {
    home: Home,
    activity: Arc<Activity>,
    channels: Mutex<BTreeSet<String>>,
    waiting: Mutex<VecDeque<Notification>>,
    woken: Notify,
}

impl Listener {
    /// One that listens to nothing yet.
    pub fn new(home: Home, activity: Arc<Activity>) -> Arc<Self> {
        let (channels, waiting, woken) = (Mutex::default(), Mutex::default(), Notify::new());
        Arc::new(Self { home, activity, channels, waiting, woken })
    }

    /// Carries changes out.
    pub fn change<'a>(&self, changes: impl Iterator<Item = &'a (Option<String>, bool)>) {
        let mut channels = self.channels.lock();
        for (channel, listens) in changes {
            match channel {
                Some(channel) if *listens => drop(channels.insert(channel.clone())),
                Some(channel) => drop(channels.remove(channel)),
                None => channels.clear(),
            }
        }
    }

    /// Whether it listens to anything.
    pub fn has_no_channels(&self) -> bool {
        self.channels.lock().is_empty()
    }

    /// What has come since the last call.
    pub fn take(&self) -> Vec<Notification> {
        self.waiting.lock().drain(..).collect()
    }

    /// Returns when something has come.
    pub async fn notified(&self) {
        while self.waiting.lock().is_empty() {
            self.woken.notified().await;
        }
    }

    fn deliver(&self, notification: &Notification) {
        if notification.home.as_deref() != self.home.as_deref()
            || !self.channels.lock().contains(&notification.channel)
        {
            return;
        }
        let mut waiting = self.waiting.lock();
        if waiting.len() >= WAITING_MAX {
            // Its client does not read: nothing is left out in silence.
            self.activity.end();
            return;
        }
        waiting.push_back(notification.clone());
        self.woken.notify_one();
    }
}

#[derive(Debug, Default)]
struct Seen {
    /// The keys of the rows that were there.
    keys: HashSet<Bytes>,
    /// Who asked before the last reading began.
    served: u64,
}

fn span() -> Span {
    let start = keys::system_prefix(SystemClass::Notifications);
    let end = keys::prefix_end(&start);
    Span::new(start, end)
}

/// Delivers notifications to the listeners of this gateway, and prompts other gateways to read.
pub struct Notifications {
    kv: Arc<KvClient>,
    listeners: Mutex<Vec<Weak<Listener>>>,
    /// The result of the last read. The lock serializes reads.
    seen: tokio::sync::Mutex<Seen>,
    /// The number of reads requested so far.
    asked: AtomicU64,
    is_polling: AtomicBool,
}

impl Notifications {
    pub(crate) fn new(kv: &Arc<KvClient>) -> Arc<Self> {
        Arc::new(Self {
            kv: kv.clone(),
            listeners: Mutex::default(),
            seen: tokio::sync::Mutex::default(),
            asked: AtomicU64::default(),
            is_polling: AtomicBool::default(),
        })
    }

    fn listeners(&self) -> Vec<Arc<Listener>> {
        let mut listeners = self.listeners.lock();
        listeners.retain(|listener| listener.strong_count() > 0);
        listeners.iter().filter_map(Weak::upgrade).filter(|own| !own.has_no_channels()).collect()
    }

    /// Reads what was said since the last time and hands it out.
    async fn read(&self) -> Result<(), SqlError> {
        let asked = self.asked.fetch_add(1, Ordering::SeqCst) + 1;
        let mut seen = self.seen.lock().await;
        if seen.served >= asked {
            return Ok(());
        }
        let served = self.asked.load(Ordering::SeqCst);
        let txn = Txn::begin(self.kv.clone(), false);
        let (mut there, mut left) = (HashSet::new(), Some(span()));
        let mut new = Vec::new();
        while let Some(span) = left {
            let page = txn.scan(ScanRequest::all(span)).await?;
            left = page.resume;
            for (key, row) in page.rows {
                if !seen.keys.contains(&key) {
                    new.push(row);
                }
                there.insert(key);
            }
        }
        *seen = Seen { keys: there, served };
        let listeners = self.listeners();
        for row in new {
            // A row of a later release may have another form.
            let Ok(notification) = serde_json::from_slice::<Notification>(&row) else { continue };
            listeners.iter().for_each(|listener| listener.deliver(&notification));
        }
        Ok(())
    }

    /// A session listens from now on: it hears nothing that was said before.
    ///
    /// # Errors
    /// What was said before cannot be read.
    pub async fn add_listener(self: &Arc<Self>, listener: &Arc<Listener>) -> Result<(), SqlError> {
        self.read().await?;
        let mut listeners = self.listeners.lock();
        if !listeners.iter().any(|known| known.as_ptr() == Arc::as_ptr(listener)) {
            listeners.push(Arc::downgrade(listener));
        }
        if !self.is_polling.swap(true, Ordering::SeqCst) {
            runtime::spawn(poll_while_listening(Arc::downgrade(self)));
        }
        Ok(())
    }

    /// Somebody may have said something.
    pub async fn poll(&self) {
        if self.listeners().is_empty() {
            return;
        }
        if let Err(error) = self.read().await {
            tracing::debug!(%error, "notifications cannot be read");
        }
    }

    /// After a commit that has said something: everybody reads it.
    pub async fn broadcast(&self) {
        let request = pb::BarrierRequest { notified: true, ..pb::BarrierRequest::default() };
        let sender = self.kv.sender();
        let asked = sender.connector().nodes().into_iter().map(|node| {
            let body = node_request::Body::Barrier(request.clone());
            sender.call(node, Vec::new(), Some(body), NOTIFY_TIMEOUT)
        });
        join_all(asked).await;
        let before = self.kv.clock().physical().bound_before(NOTIFICATION_TTL).0;
        let old = Span::new(
            keys::system_prefix(SystemClass::Notifications),
            keys::system_key(SystemClass::Notifications, &before.to_be_bytes()),
        );
        let kv = self.kv.clone();
        runtime::spawn(async move {
            // Others may delete the same.
            let _ = delete_all(&kv, old).await;
        });
    }
}

/// Reads for as long as somebody listens.
async fn poll_while_listening(notifications: Weak<Notifications>) {
    loop {
        runtime::pause(NOTIFICATION_POLL_INTERVAL).await;
        let Some(notifications) = notifications.upgrade() else { return };
        if notifications.listeners().is_empty() {
            notifications.is_polling.store(false, Ordering::SeqCst);
            if notifications.listeners().is_empty() {
                return;
            }
            notifications.is_polling.store(true, Ordering::SeqCst);
        }
        notifications.poll().await;
    }
}
