//! `LISTEN` and `NOTIFY` between the sessions of all gateways.
//!
//! # The life of a notification
//! 1. The notifying transaction writes a row for it at commit ([`PendingNotifications::write`]), so
//!    the notification exists exactly when the transaction has committed.
//! 2. Its gateway then prompts every node, and waits briefly until each has read the rows
//!    ([`Notifications::broadcast`]).
//! 3. A gateway with listeners reads the new rows (`Notifications::read`) and delivers them to its
//!    sessions. It also polls once a second, in case a prompt was lost.
//! 4. Any gateway that broadcasts deletes the rows older than `NOTIFICATION_TTL`.
//!
//! Because of step 2, a notification sent after another transaction's commit was acknowledged is
//! read after that transaction's notifications, so listeners receive them in commit order. Only a
//! node that is down, or does not answer within `NOTIFY_TIMEOUT`, may see another order.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use quorate_kvclient::internal::delete_existing;
use quorate_kvclient::{KvClient, Txn, runtime};
use quorate_planner::catalog::databases::DatabaseName;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::kv::{KvTxn as _, ScanRequest, Span, WriteOp};
use quorate_planner::memory::{Charge, Ledger};
use quorate_planner::session::notify::NotifyAccess;
use quorate_proto::pb::{self, node_request};
use quorate_txn::keys::{self, SystemClass};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::config::{
    NOTIFICATION_GAP_MAX, NOTIFICATION_POLL_INTERVAL, NOTIFICATION_TTL, NOTIFY_TIMEOUT,
};
use crate::monitor::activity::Activity;

/// The exclusive limits on the bytes of a payload and of a channel name, as in PostgreSQL.
const PAYLOAD_BYTES_MAX: usize = 8000;
const CHANNEL_BYTES_MAX: usize = 64;
/// The most notifications queued for one client; beyond it the session is terminated.
const WAITING_MAX: usize = 100_000;
/// The most memory of a node's queued notifications; beyond it the slowest client is terminated.
const QUEUED_BYTES_MAX: usize = 1 << 30;
/// A session copies about so many bytes of notifications into its output at a time.
const TAKEN_BYTES_MAX: usize = 256 << 10;

/// A notification.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notification {
    /// The database.
    home: Option<String>,
    /// The channel.
    pub channel: String,
    /// The payload.
    pub payload: String,
    /// The process id of the sending session.
    pub pid: i32,
}

impl Notification {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.channel.len() + self.payload.len()
    }
}

/// A notification that all its listeners on a node share.
#[derive(Debug)]
pub struct Queued {
    /// The notification.
    pub notification: Notification,
    /// The bytes of all that are queued on the node.
    total: Arc<AtomicUsize>,
}

impl Queued {
    fn new(notification: Notification, total: &Arc<AtomicUsize>) -> Arc<Self> {
        total.fetch_add(notification.bytes(), Ordering::Relaxed);
        Arc::new(Self { notification, total: total.clone() })
    }
}

impl Drop for Queued {
    fn drop(&mut self) {
        self.total.fetch_sub(self.notification.bytes(), Ordering::Relaxed);
    }
}

/// The notifications of a transaction, and its `LISTEN` and `UNLISTEN` statements, which take
/// effect at commit.
#[derive(Debug, Default)]
pub struct PendingNotifications(Mutex<Pending>);

#[derive(Debug, Default)]
struct Pending {
    queued: Vec<(String, String)>,
    /// The entries of `queued`, for finding duplicates.
    known: HashSet<(String, String)>,
    channels: Vec<(Option<String>, bool)>,
    /// The memory of `queued` and `known`, which counts as that of the transaction.
    bytes: usize,
    charge: Option<Charge>,
}

impl Pending {
    fn set_bytes(&mut self, bytes: usize) -> Result<(), SqlError> {
        self.charge.get_or_insert_with(|| Ledger::shared().charge()).set(bytes)?;
        self.bytes = bytes;
        Ok(())
    }
}

/// The memory of a pending notification, which is kept twice.
fn bytes_of(entry: &(String, String)) -> usize {
    2 * (size_of::<(String, String)>() + entry.0.len() + entry.1.len())
}

fn too_long(what: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("{what} too long"))
}

impl NotifyAccess for PendingNotifications {
    fn mark(&self) -> (usize, usize) {
        let pending = self.0.lock();
        (pending.queued.len(), pending.channels.len())
    }

    fn back_to(&self, (queued, channels): (usize, usize)) {
        let mut pending = self.0.lock();
        for later in pending.queued.split_off(queued) {
            pending.known.remove(&later);
            let bytes = pending.bytes - bytes_of(&later);
            // Giving memory back does not fail.
            _ = pending.set_bytes(bytes);
        }
        pending.channels.truncate(channels);
    }

    fn notify(&self, channel: &str, payload: &str) -> Result<(), SqlError> {
        if channel.len() >= CHANNEL_BYTES_MAX {
            return Err(too_long("channel name"));
        }
        if payload.len() >= PAYLOAD_BYTES_MAX {
            return Err(too_long("payload string"));
        }
        let new = (channel.to_owned(), payload.to_owned());
        let mut pending = self.0.lock();
        // Duplicates are sent once.
        if !pending.known.contains(&new) {
            let bytes = pending.bytes + bytes_of(&new);
            pending.set_bytes(bytes)?;
            pending.known.insert(new.clone());
            pending.queued.push(new);
        }
        Ok(())
    }
}

impl PendingNotifications {
    /// Records a `LISTEN` or `UNLISTEN` for the commit; `None` stands for all channels.
    pub fn listen(&self, channel: Option<String>, listens: bool) {
        self.0.lock().channels.push((channel, listens));
    }

    /// The channel changes for the session to apply.
    pub fn channels(&self) -> Vec<(Option<String>, bool)> {
        self.0.lock().channels.clone()
    }

    /// Whether there are neither notifications nor changes of channels.
    pub fn is_unused(&self) -> bool {
        let pending = self.0.lock();
        pending.queued.is_empty() && pending.channels.is_empty()
    }

    /// Whether there are no notifications.
    pub fn is_empty(&self) -> bool {
        self.0.lock().queued.is_empty()
    }

    /// Adds the rows to the transaction.
    ///
    /// # Errors
    /// The rows exceed the transaction's size limit.
    pub fn write(&self, txn: &Txn, home: &DatabaseName, pid: i32) -> Result<(), SqlError> {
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

/// A listening session.
#[derive(Debug)]
pub struct Listener {
    home: DatabaseName,
    activity: Arc<Activity>,
    channels: Mutex<BTreeSet<String>>,
    waiting: Mutex<VecDeque<Arc<Queued>>>,
    woken: Notify,
}

impl Listener {
    /// Creates a listener without channels.
    pub fn new(home: DatabaseName, activity: Arc<Activity>) -> Arc<Self> {
        let channels = Mutex::default();
        let waiting = Mutex::default();
        let woken = Notify::new();
        Arc::new(Self { home, activity, channels, waiting, woken })
    }

    /// The channels, sorted.
    pub fn channels(&self) -> Vec<String> {
        self.channels.lock().iter().cloned().collect()
    }

    /// Applies channel changes.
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

    /// Whether the listener has no channels.
    pub fn has_no_channels(&self) -> bool {
        self.channels.lock().is_empty()
    }

    /// The oldest queued notifications, as many as are sent at a time.
    pub fn take(&self) -> Vec<Arc<Queued>> {
        let mut waiting = self.waiting.lock();
        let mut taken = Vec::new();
        let mut bytes = 0;
        while bytes < TAKEN_BYTES_MAX
            && let Some(next) = waiting.pop_front()
        {
            bytes += next.notification.bytes();
            taken.push(next);
        }
        taken
    }

    fn waiting_bytes(&self) -> usize {
        self.waiting.lock().iter().map(|queued| queued.notification.bytes()).sum()
    }

    /// Ends the session of a client that does not read, rather than drop notifications silently.
    fn end(&self) {
        self.activity.end();
        *self.waiting.lock() = VecDeque::new();
    }

    /// Waits until a notification is queued.
    pub async fn notified(&self) {
        while self.waiting.lock().is_empty() {
            self.woken.notified().await;
        }
    }

    fn deliver(&self, queued: &Arc<Queued>) {
        let notification = &queued.notification;
        if self.activity.is_ended()
            || notification.home.as_deref() != self.home.as_deref()
            || !self.channels.lock().contains(&notification.channel)
        {
            return;
        }
        let mut waiting = self.waiting.lock();
        if waiting.len() >= WAITING_MAX {
            drop(waiting);
            self.end();
            return;
        }
        waiting.push_back(queued.clone());
        self.woken.notify_one();
    }
}

#[derive(Debug, Default)]
struct Seen {
    /// The keys of the rows found by the last complete read, and since then.
    keys: HashSet<Bytes>,
    /// The number of read requests made before the last read began.
    served: u64,
    /// When the last read began.
    began: Duration,
}

impl Seen {
    /// Adds the keys of a page to `there`, and returns its new rows, which count as seen from now.
    fn take_new(&mut self, rows: Vec<(Bytes, Bytes)>, there: &mut HashSet<Bytes>) -> Vec<Bytes> {
        let mut new = Vec::new();
        for (key, row) in rows {
            let known = self.keys.get(&key).cloned();
            there.insert(known.unwrap_or_else(|| {
                // A slice would keep the whole page in memory.
                let copy = Bytes::copy_from_slice(&key);
                self.keys.insert(copy.clone());
                new.push(row);
                copy
            }));
        }
        new
    }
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
    queued_bytes: Arc<AtomicUsize>,
}

impl Notifications {
    pub(crate) fn new(kv: &Arc<KvClient>) -> Arc<Self> {
        Arc::new(Self {
            kv: kv.clone(),
            listeners: Mutex::default(),
            seen: tokio::sync::Mutex::default(),
            asked: AtomicU64::default(),
            is_polling: AtomicBool::default(),
            queued_bytes: Arc::default(),
        })
    }

    fn listeners(&self) -> Vec<Arc<Listener>> {
        let mut listeners = self.listeners.lock();
        listeners.retain(|listener| listener.strong_count() > 0);
        listeners
            .iter()
            .filter_map(Weak::upgrade)
            .filter(|listener| !listener.has_no_channels())
            .collect()
    }

    /// Reads the new notifications and delivers them, page by page: all may not fit into memory.
    async fn read(&self) -> Result<(), SqlError> {
        let asked = self.asked.fetch_add(1, Ordering::SeqCst) + 1;
        let mut seen = self.seen.lock().await;
        if seen.served >= asked {
            return Ok(());
        }
        let served = self.asked.load(Ordering::SeqCst);
        let began = self.kv.clock().monotonic();
        let txn = Txn::begin(self.kv.clone(), false);
        let mut there = HashSet::new();
        let mut left = Some(Span::of_prefix(keys::system_prefix(SystemClass::Notifications)));
        while let Some(span) = left {
            let page = txn.scan(ScanRequest::all(span)).await?;
            left = page.resume;
            let gap = self.kv.clock().monotonic().saturating_sub(seen.began);
            self.deliver(seen.take_new(page.rows, &mut there), gap);
        }
        *seen = Seen { keys: there, served, began };
        Ok(())
    }

    /// Queues rows for the listeners. `gap` is the time since the last complete read began.
    fn deliver(&self, new: Vec<Bytes>, gap: Duration) {
        let listeners = self.listeners();
        if listeners.iter().all(|listener| listener.activity.is_ended()) {
            return;
        }
        if gap > NOTIFICATION_GAP_MAX {
            tracing::warn!(
                ?gap,
                "listening sessions end, because they may have missed notifications"
            );
            listeners.iter().for_each(|listener| listener.activity.end());
        }
        for row in new {
            // A row of a later release may have another form.
            let Ok(notification) = serde_json::from_slice::<Notification>(&row) else { continue };
            let queued = Queued::new(notification, &self.queued_bytes);
            listeners.iter().for_each(|listener| listener.deliver(&queued));
            if self.queued_bytes.load(Ordering::Relaxed) > QUEUED_BYTES_MAX {
                self.end_slowest();
            }
        }
    }

    /// Frees the longest queue, even if its session has no channels any more.
    fn end_slowest(&self) {
        let all = Vec::from_iter(self.listeners.lock().iter().filter_map(Weak::upgrade));
        if let Some(slowest) = all.iter().max_by_key(|listener| listener.waiting_bytes()) {
            slowest.end();
        }
    }

    /// Registers a listener, which receives no earlier notifications.
    ///
    /// # Errors
    /// The existing notifications cannot be read.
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

    /// Reads and delivers new notifications, if this gateway has listeners.
    pub async fn poll(&self) {
        if self.listeners().is_empty() {
            return;
        }
        if let Err(error) = self.read().await {
            tracing::debug!(%error, "notifications cannot be read");
        }
    }

    /// Prompts all gateways to read, after a commit with notifications.
    pub async fn broadcast(&self) {
        let request = pb::BarrierRequest { notified: true, ..pb::BarrierRequest::default() };
        let sender = self.kv.sender();
        let asked = sender.gateways().map(|node| {
            let body = node_request::Body::Barrier(request.clone());
            sender.ask_unless_down(node, body, NOTIFY_TIMEOUT)
        });
        join_all(asked).await;
        let before = self.kv.clock().physical().bound_before(NOTIFICATION_TTL);
        let old = Span::new(
            keys::system_prefix(SystemClass::Notifications),
            keys::system_key(SystemClass::Notifications, &before.0.to_be_bytes()),
        );
        let kv = self.kv.clone();
        runtime::spawn(async move {
            // Other gateways may delete the same rows. A key has the time when its commit began,
            // which may have taken long.
            let _ = delete_existing(&kv, old, Some(before)).await;
        });
    }
}

/// Polls for as long as there are listeners.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_takes_each_row_once_and_keeps_no_page() {
        let page = Bytes::from(b"a1b2".to_vec());
        let row = |at: usize| (page.slice(at..=at), page.slice(at + 1..at + 2));
        let mut seen = Seen::default();
        assert_eq!(seen.take_new(vec![row(0)], &mut HashSet::new()), [Bytes::from("1")]);
        // The first read has broken off.
        let mut there = HashSet::new();
        assert_eq!(seen.take_new(vec![row(0), row(2)], &mut there), [Bytes::from("2")]);
        assert_eq!(there, seen.keys);
        assert!(page.is_unique());
    }

    #[test]
    fn listeners_share_their_notifications_and_take_them_in_portions() {
        let listeners = [(); 3].map(|()| Listener::new(None, Arc::default()));
        let channel = String::from("jobs");
        for listener in &listeners {
            listener.change([(Some(channel.clone()), true)].iter());
        }
        let sent = Notification { home: None, channel, payload: "x".repeat(7000), pid: 1 };
        let total = Arc::new(AtomicUsize::new(0));
        for _ in 0..100 {
            let queued = Queued::new(sent.clone(), &total);
            listeners.iter().for_each(|listener| listener.deliver(&queued));
        }
        assert_eq!(total.load(Ordering::Relaxed), 100 * sent.bytes());
        for listener in &listeners {
            let portions = [(); 3].map(|()| listener.take().len());
            assert!(portions[0] < 50, "{portions:?}");
            assert_eq!(portions.iter().sum::<usize>(), 100);
        }
        assert_eq!(total.load(Ordering::Relaxed), 0);
    }
}
