//! The stream of a slot: polls windows of time, and sends each group as a transaction.
//!
//! * `window` collects the changes of all ranges, and the versions of the catalog.
//! * `decoder` reads each group by its catalog, through a `relation` for each table.
//! * `timeline` follows the records of a key, and `transaction` orders the messages of a group.

mod decoder;
mod relation;
mod timeline;
mod transaction;
mod window;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use decoder::{Before, Decoder};
use quorate_kvclient::errors::too_old;
use quorate_kvclient::polls::{Poller, Wanted};
use quorate_kvclient::{Txn, runtime};
use quorate_planner::catalog::stream_records::StreamRecord;
use quorate_planner::catalog::{CatalogSnapshot, ObjectId};
use quorate_planner::error::{SqlError, SqlResult, SqlState};
use quorate_planner::types::style;
use quorate_proto::Timestamp;
use quorate_services::schema::reading;
use quorate_services::subscriptions;
pub use relation::Shape;
use tokio::sync::mpsc;
use transaction::{Described, Entry, Phase, Transaction};
use window::{Version, Window};

use crate::database::catalog_of;
use crate::plugins::{LogicalMessage, Plugin};
use crate::position::{Group, Lsn};
use crate::slots::{Slots, lost};

/// The time between two polls of a stream that has caught up.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A poll ends so long before the present, when most commits have their verdicts.
const POLL_LAG: Duration = Duration::from_millis(20);
/// The length of the first window, and of the shortest one.
const WINDOW_MIN: Duration = Duration::from_millis(500);
/// The size of a window's changes that its length aims at.
const WINDOW_BYTES: usize = 8 << 20;
/// The size at which messages are passed on.
const BATCH_BYTES: usize = 64 << 10;

/// The role of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The description of the next message's table. The protocol sends it without a position.
    Description,
    /// The beginning of a transaction, a change or a logical message.
    Content,
    /// The end of a transaction.
    Commit,
}

/// A message of the plugin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    /// The position.
    pub position: Lsn,
    /// The group.
    pub group: Group,
    /// The role.
    pub part: Part,
    /// The content.
    pub data: Bytes,
}

/// Some messages.
#[derive(Debug, Default)]
pub struct Batch {
    /// The messages; none if only time has passed.
    pub messages: Vec<Message>,
    /// A consumer that has this batch and all earlier ones has every transaction before here.
    pub complete: Lsn,
}

/// Gathers messages into batches. It stops when its receiver is gone.
struct Output {
    sender: mpsc::Sender<Batch>,
    batch: Batch,
    bytes: usize,
    /// The last description that was sent of each table.
    described: BTreeMap<ObjectId, Arc<Described>>,
}

impl Output {
    async fn flush(&mut self) -> SqlResult<()> {
        let next = Batch { messages: Vec::new(), complete: self.batch.complete };
        self.bytes = 0;
        let sent = self.sender.send(std::mem::replace(&mut self.batch, next)).await;
        sent.map_err(|_| SqlError::new(SqlState::CONNECTION_FAILURE, "the consumer has left"))
    }

    async fn put(
        &mut self,
        (group, position): (Group, Lsn),
        part: Part,
        data: impl Into<Bytes>,
    ) -> SqlResult<()> {
        let data = data.into();
        self.bytes += data.len() + size_of::<Message>();
        self.batch.messages.push(Message { position, group, part, data });
        if self.bytes >= BATCH_BYTES { self.flush().await } else { Ok(()) }
    }

    /// Describes a table, unless the consumer has that description.
    async fn describe(&mut self, at: (Group, Lsn), table: &Arc<Described>) -> SqlResult<()> {
        let known = self.described.insert(table.shape.table.id, table.clone());
        if known.is_none_or(|known| !Arc::ptr_eq(&known, table) && known.messages != table.messages)
        {
            for message in &table.messages {
                self.put(at, Part::Description, message.clone()).await?;
            }
        }
        Ok(())
    }

    /// Describes the tables again that a new version concerns, as PostgreSQL does. Only then does
    /// its subscriber notice that a table has left the subscription.
    fn forget_descriptions(&mut self, old: &Version, new: &Version) {
        let bodies = |catalog| CatalogSnapshot::publications(catalog).map(|(_, body)| body);
        match bodies(&old.catalog).eq(bodies(&new.catalog)) {
            true => new.changed.iter().for_each(|table| drop(self.described.remove(table))),
            false => self.described.clear(),
        }
    }

    async fn put_entry(
        &mut self,
        plugin: &dyn Plugin,
        at: (Group, Lsn),
        entry: Entry,
    ) -> SqlResult<()> {
        let data = match entry {
            Entry::Message(record) => record,
            Entry::Change(table, data) => {
                self.describe(at, &table).await?;
                return self.put(at, Part::Content, data).await;
            }
            Entry::Truncation(tables) => {
                for table in &tables {
                    self.describe(at, table).await?;
                }
                let shapes = Vec::from_iter(tables.iter().map(|table| table.shape.clone()));
                return self.put(at, Part::Content, plugin.truncate(&shapes)).await;
            }
        };
        let Some(StreamRecord::Message { is_transactional, prefix, content }) =
            StreamRecord::decode(data)
        else {
            return Err(SqlError::internal("a logical message without its record"));
        };
        let message = LogicalMessage { is_transactional, prefix: &prefix, content: &content };
        self.put(at, Part::Content, plugin.message(at.1, message)?).await
    }

    /// Sends a transaction, unless it is empty.
    async fn send(
        &mut self,
        plugin: &dyn Plugin,
        group: Group,
        mut all: Transaction,
    ) -> SqlResult<()> {
        while let Some(entry) = all.pop_of(Phase::Loose)? {
            self.put_entry(plugin, (group, group.row(all.count)), entry).await?;
        }
        if all.count == 0 {
            return Ok(());
        }
        // The beginning lies below the first row, so that confirming it confirms no row.
        self.put((group, group.row(all.count)), Part::Content, plugin.begin(group)?).await?;
        while let Some(entry) = all.pop_earlier()? {
            self.put_entry(plugin, (group, group.row(all.count)), entry).await?;
        }
        for phase in Phase::OF_A_STEP {
            while let Some(entry) = all.pop_of(phase)? {
                self.put_entry(plugin, (group, group.row(all.count)), entry).await?;
            }
        }
        let commit = style::with(plugin.writing().style, || plugin.commit(group))?;
        self.put((group, group.end()), Part::Commit, commit).await
    }
}

/// A slot's stream from a position on.
///
/// # Invariants
/// * Every group up to `after` has been sent whole or was not asked for, and no part of a later
///   one has been sent when a poll begins.
/// * `version`, `wanted` and `decoder` are of the catalog after `after`.
pub struct Stream {
    slots: Arc<Slots>,
    name: String,
    database: ObjectId,
    plugin: Box<dyn Plugin>,
    after: Group,
    /// The position at which the consumer has started.
    pub start: Lsn,
    version: Version,
    wanted: Wanted,
    decoder: Decoder,
    /// The length of the next window.
    length: Duration,
    /// The next window reaches at least this far, so that a range which lacks the index for its
    /// beginning is scanned only once.
    indexed_after: Timestamp,
}

/// Whether an error may pass by itself, as when a range has no leader.
fn may_pass(error: &SqlError) -> bool {
    error.sqlstate == SqlState::CANNOT_CONNECT_NOW || error.sqlstate.code().starts_with("40")
}

fn explained(name: &str, error: SqlError) -> SqlError {
    match error.sqlstate == too_old().sqlstate {
        true => lost(name, "The old versions of rows that it needs are gone."),
        false => error,
    }
}

impl Stream {
    /// Opens the stream of a slot, which has a name and a database.
    ///
    /// # Errors
    /// `42704` if a publication does not exist, `55000` if the position is too old.
    pub async fn open(
        slots: &Arc<Slots>,
        (name, database): (&str, ObjectId),
        plugin: Box<dyn Plugin>,
        start: Lsn,
    ) -> SqlResult<Self> {
        let clock = slots.kv.clock();
        let after = Group::before(start);
        if after.start() > clock.now().bound_after(clock.max_offset()) {
            let message = format!("requested starting point {start} is ahead of this cluster");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        runtime::wait_until_passed(clock, after.last()).await;
        let origin = reading::origin(&slots.kv).await?;
        let version = Version::read(&Poller::new(&slots.kv), (database, origin), after).await;
        let version = version.map_err(|error| explained(name, error))?;
        let stream = Self {
            slots: slots.clone(),
            name: name.to_owned(),
            database,
            after,
            start,
            wanted: version.wanted(database, plugin.selection()),
            decoder: Decoder::new(version.catalog.clone(), &*plugin),
            version,
            plugin,
            length: WINDOW_MIN,
            indexed_after: Timestamp::ZERO,
        };
        Self::check_publications(slots, database, &*stream.plugin, &stream.version).await?;
        if stream.plugin.selection().is_only_local {
            // No change has an origin, so those of a subscription would go back to their source.
            let all = subscriptions::definitions(&Txn::begin(slots.kv.clone(), true)).await?;
            if all.iter().any(|subscription| subscription.database == database) {
                let what = "leaving out the changes that this database's subscriptions have made";
                return Err(SqlError::unsupported(what));
            }
        }
        Ok(stream)
    }

    /// Refuses to go past a commit that drops or renames a publication of the consumer, which
    /// would miss the changes until one of that name exists again.
    fn check_still_published(&self, next: &Version) -> SqlResult<()> {
        let names = self.plugin.selection().publications.iter().flatten();
        let mut known = names.filter(|name| self.version.catalog.publication(name).is_ok());
        known.try_for_each(|name| next.catalog.publication(name).map(drop)).map_err(|error| {
            error.with_hint(
                "Use other publications, or skip ahead with pg_replication_slot_advance.",
            )
        })
    }

    /// A publication publishes nothing of the time before it was created. One that does not exist
    /// now either is an error: the consumer would confirm changes that it never got.
    async fn check_publications(
        slots: &Slots,
        database: ObjectId,
        plugin: &dyn Plugin,
        version: &Version,
    ) -> SqlResult<()> {
        for name in plugin.selection().publications.iter().flatten() {
            let is_in = |whole| catalog_of(&whole, database)?.publication(name).map(drop);
            if version.catalog.publication(name).is_err() && is_in(slots.catalog.current()).is_err()
            {
                is_in(slots.catalog.refresh().await?)?;
            }
        }
        Ok(())
    }

    /// Sends the next window, which ends at a group or before it.
    async fn advance(&mut self, limit: Group, output: &mut Output) -> SqlResult<()> {
        let plugin = &*self.plugin;
        let poller = Poller::new(&self.slots.kv);
        let end = self.after.last().bound_after(self.length).max(self.indexed_after);
        let groups = (self.after, Group::of(end).min(limit));
        let asked = (self.database, plugin.selection());
        let mut window =
            Window::poll(&poller, asked, (&self.version, &self.wanted), groups).await?;
        while let Some((group, version)) = window.next_group()? {
            let changes = (&mut window, group);
            let transaction = match version {
                None => self.decoder.transaction((plugin, &poller), changes, None).await?,
                Some(version) => {
                    self.check_still_published(&version)?;
                    Self::check_publications(&self.slots, self.database, plugin, &version).await?;
                    let mut next = Decoder::new(version.catalog.clone(), plugin);
                    let before = Some(Before {
                        decoder: &mut self.decoder,
                        version: &self.version,
                        changed: &version.changed,
                    });
                    let transaction = next.transaction((plugin, &poller), changes, before).await?;
                    output.forget_descriptions(&self.version, &version);
                    self.wanted = version.wanted(self.database, plugin.selection());
                    (self.version, self.decoder) = (version, next);
                    transaction
                }
            };
            output.send(plugin, group, transaction).await?;
            (self.after, output.batch.complete) = (group, group.end());
            tokio::task::coop::consume_budget().await;
        }
        (self.after, output.batch.complete) = (window.upto, window.upto.end());
        self.indexed_after = window.indexed_after;
        self.length = match window.bytes {
            _ if plugin.selection().scans => Duration::from_secs(u32::MAX.into()),
            bytes if bytes > WINDOW_BYTES || window.upto == limit => self.length / 2,
            _ => self.length * 2,
        }
        .max(WINDOW_MIN);
        output.flush().await
    }

    /// Sends batches until their receiver is gone, or up to a group. Without a last group, it
    /// outlasts ranges that do not answer.
    ///
    /// # Errors
    /// `55000` if the versions are gone; a change cannot be decoded; the disk is full.
    pub async fn run(mut self, sender: mpsc::Sender<Batch>, last: Option<Group>) -> SqlResult<()> {
        let batch = Batch { messages: Vec::new(), complete: self.start };
        let mut output = Output { sender, batch, bytes: 0, described: BTreeMap::new() };
        let clock = self.slots.kv.clock().clone();
        while last.is_none_or(|last| self.after < last) && !output.sender.is_closed() {
            let began = clock.monotonic();
            let limit = last.unwrap_or_else(|| Group::of(clock.now().bound_before(POLL_LAG)));
            let advanced = match self.after < limit {
                true => self.advance(limit, &mut output).await,
                false => Ok(()),
            };
            match advanced {
                Ok(()) if self.after < limit || last.is_some() => continue,
                Ok(()) => {}
                Err(_) if output.sender.is_closed() => break,
                Err(error) if last.is_none() && may_pass(&error) => {
                    tracing::debug!(%error, slot = self.name, "a poll is repeated");
                }
                Err(error) => return Err(explained(&self.name, error)),
            }
            runtime::pause(POLL_INTERVAL.saturating_sub(clock.monotonic() - began)).await;
        }
        Ok(())
    }
}
