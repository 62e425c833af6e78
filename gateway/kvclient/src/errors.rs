//! Converts errors between the gateway and ranges into errors for clients. One table maps every
//! kind of [`pb::RangeError`] to its SQLSTATE. Keys and the statements of other sessions enter a
//! detail only as quotes, which stay hidden until the session has checked the rights of its role.

use std::time::Duration;

use bytes::Bytes;
use quorate_proto::pb::range_error::Kind;
use quorate_proto::{Timestamp, pb};
use quorate_txn::clock::{NodeClock, Standing};
use quorate_txn::keys::advisory_lock;
use quorate_types::error::{Cause, SqlError, SqlState};
use quorate_types::quotes::{Detail, Secret};

use super::KvClient;
use super::locks::CutOff;
use super::sender::Failure;
use super::table_locks::is_lease_key;
use crate::claims::{self, is_claim_key};

/// A changed row, and its writer if known.
#[derive(Debug, Clone)]
pub struct Change {
    /// The row.
    pub key: Bytes,
    /// The transaction that changed it.
    pub writer: Option<pb::LockOwner>,
}

/// The reason why a transaction cannot advance its read timestamp.
#[derive(Debug, Clone)]
pub enum Stuck {
    /// A row that the transaction has read has changed.
    Changed(Change),
    /// The timestamp has been advanced too often.
    TooOften,
    /// Several nodes read at the timestamp.
    Shared,
    /// A function has returned the snapshot to the client, so its timestamp is fixed.
    Fixed,
}

/// `40001`, with the advice to try again.
pub(crate) fn retryable(message: &str) -> SqlError {
    SqlError::new(SqlState::SERIALIZATION_FAILURE, message)
        .with_hint("The transaction might succeed if retried.")
}

/// The error of a transaction that a recovery has aborted.
pub(crate) fn recovered() -> SqlError {
    retryable("the transaction was aborted by another that waited for it too long")
}

/// Names a key. `pg_locks` shows every role the keys of advisory locks and table locks.
fn quoted_key(kv: &KvClient, key: &[u8]) -> Detail {
    let substitute = match kv.describe(key) {
        _ if advisory_lock(key).is_some() => return kv.name(key).into(),
        Some(names) => format!("A key of table \"{}\"", names.table),
        None => String::from("A key"),
    };
    Detail::quote(Secret::Key(key.to_vec()), kv.name(key), substitute)
}

/// The statement of another session, after an introduction.
fn quoted_statement(introduction: &str, who: &pb::LockOwner) -> Detail {
    let quote = format!("{introduction}: {}", String::from_utf8_lossy(&who.statement));
    Detail::quote(Secret::StatementOf(who.role), quote, String::new())
}

/// Describes the reason for an error's detail.
fn describe_change(kv: &KvClient, change: &Change) -> Detail {
    let changed = quoted_key(kv, &change.key) + " was changed";
    match &change.writer {
        Some(writer) => {
            changed + " by " + session(writer) + quoted_statement(", whose last write was", writer)
        }
        None => changed,
    }
}

fn stuck_because(kv: &KvClient, stuck: &Stuck) -> Detail {
    match stuck {
        Stuck::Changed(change) => {
            Detail::from("what it had read before is not the same any more, ")
                + describe_change(kv, change)
        }
        Stuck::Shared => "several nodes read at its timestamp".into(),
        Stuck::Fixed => "its snapshot has been shown or exported".into(),
        Stuck::TooOften => "its read timestamp was moved too often".into(),
    }
}

/// `40001` for an event that may precede the transaction, when the read timestamp cannot advance.
pub fn uncertain(kv: &KvClient, event: &Change, stuck: &Stuck) -> SqlError {
    let message = "could not serialize access: a row changed within the clock uncertainty window";
    let event = describe_change(kv, event);
    let why = stuck_because(kv, stuck);
    SqlError::new(SqlState::SERIALIZATION_FAILURE, message)
        .with_quotes(event + ". The transaction cannot read at a later time: " + why + ".")
        .with_hint(
            "The transaction might succeed if retried. A READ ONLY block does not fail in this \
             way, and no block does after SET quorate.certain_snapshots = on.",
        )
}

/// The error for a clock that is out of bounds (rule T3).
pub fn clock(error: &impl ToString) -> SqlError {
    SqlError::new(SqlState::CANNOT_CONNECT_NOW, "the clocks of the cluster disagree")
        .with_detail(error.to_string())
        .with_hint("Check time synchronisation on every node.")
}

/// Checks that the node's own clock is not off (rule T3).
///
/// # Errors
/// `57P03` if the clock is off.
pub fn check_own_clock(clock: &NodeClock) -> Result<(), SqlError> {
    let standing = clock.standing();
    if !matches!(standing, Standing::Off { .. }) {
        return Ok(());
    }
    let limit = clock.max_offset();
    let detail = format!(
        "Clocks may be {limit:?} apart (max_clock_offset); this node runs no statements until its \
         clock agrees with most others'."
    );
    Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, format!("this node's clock is {standing}"))
        .with_detail(detail)
        .with_hint("Connect to another node, and check time synchronisation on this one."))
}

/// `40001` for a transaction with a timestamp from a period when its node's clock was off.
pub fn clock_was_off() -> SqlError {
    let message = "could not serialize access: this node's clock was off meanwhile";
    retryable(message)
        .with_detail("What the transaction has read may be of another time than its snapshot.")
}

fn lock_lost(detail: Detail) -> SqlError {
    retryable("could not serialize access: a lock was lost").with_quotes(detail)
}

/// `40001` for a transaction whose table locks have ended before it (rules W5 and W6).
pub fn table_lock_lost() -> SqlError {
    lock_lost("Other nodes have ended its table locks, because this node did not answer.".into())
}

/// `40001` for a write that met a newer event.
pub fn conflict(kv: &KvClient, key: &[u8]) -> SqlError {
    match kv.describe(key) {
        _ if is_lease_key(key) => table_lock_lost(),
        _ if is_claim_key(key) && claims::held().is_some() => SqlError::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "another node has taken over this task",
        ),
        Some(names) => names.conflict().with_quotes(quoted_key(kv, key) + "."),
        None => SqlError::new(
            SqlState::SERIALIZATION_FAILURE,
            "could not serialize access due to concurrent update",
        )
        .caused_by(Cause::ConcurrentChange)
        .with_quotes(quoted_key(kv, key) + "."),
    }
}

/// The most characters of a statement that other sessions see.
const STATEMENT_SHOWN: usize = 160;

/// Shortens a text for display.
pub fn shortened(text: &str) -> String {
    let is_plain = |bytes: &[u8]| {
        let pairs = bytes.iter().zip(bytes.iter().skip(1));
        pairs.fold(true, |is_plain, (a, b)| is_plain & (*a >= b' ') & ((*a != b' ') | (*b != b' ')))
    };
    if text.len() <= STATEMENT_SHOWN && is_plain(text.as_bytes()) {
        return text.trim_ascii().to_owned();
    }
    let some = &text[..text.floor_char_boundary(4 * STATEMENT_SHOWN)];
    let mut line = String::with_capacity(some.len());
    for word in some.split_ascii_whitespace() {
        if line.len() > STATEMENT_SHOWN && line.is_ascii() {
            break;
        }
        if !line.is_empty() {
            line.push(' ');
        }
        line.push_str(word);
    }
    let longer = line.len() > STATEMENT_SHOWN;
    if let Some((end, _)) = longer.then(|| line.char_indices().nth(STATEMENT_SHOWN)).flatten() {
        line.truncate(end);
        line.push('…');
    }
    line
}

fn session(who: &pb::LockOwner) -> String {
    match &*String::from_utf8_lossy(&who.application) {
        "" => format!("a session of node {}", who.node_id),
        name => format!("\"{name}\" of node {}", who.node_id),
    }
}

/// Describes the holder of a lock, or a waiter.
fn describe_owner(who: &pb::LockOwner) -> Detail {
    Detail::from(session(who)) + quoted_statement(" with", who)
}

fn people(who: &[pb::LockOwner]) -> Detail {
    let shown = Detail::joined(who.iter().take(3).map(describe_owner), "; ");
    match who.len().saturating_sub(3) {
        0 => shown,
        more => shown + format!("; and {more} more"),
    }
}

/// `55P03` for a row locked by others, with the time waited if the statement may wait.
pub fn not_available(kv: &KvClient, busy: &pb::Busy, waited: Option<Duration>) -> SqlError {
    let names = kv.describe(&busy.key);
    let message = match (waited, &names) {
        (Some(_), _) => String::from("canceling statement due to lock timeout"),
        (None, Some(names)) => {
            format!("could not obtain lock on row in relation \"{}\"", names.table)
        }
        (None, None) => String::from("could not obtain lock on row"),
    };
    let waited = waited.map_or(String::new(), |waited| format!(" after {} ms", waited.as_millis()));
    let blockers = match busy.blockers.is_empty() {
        true => Detail::from("a transaction that commits or is prepared"),
        false => people(&busy.blockers),
    };
    let held = quoted_key(kv, &busy.key) + format!(" is held or queued for{waited} by ");
    let error =
        SqlError::new(SqlState::LOCK_NOT_AVAILABLE, message).with_quotes(held + blockers + ".");
    match names {
        Some(names) => error.on_table(&names.table),
        None => error,
    }
}

/// Adds to an error that a prepared transaction holds something.
pub(crate) fn with_prepared(error: SqlError, what: Detail, name: &str) -> SqlError {
    error
        .with_quotes(what + format!(" is held by the prepared transaction \"{name}\"."))
        .with_hint("See pg_prepared_xacts. COMMIT PREPARED or ROLLBACK PREPARED ends it.")
}

/// The same for a lock on a key, if a prepared transaction has it.
pub(crate) fn held_by_prepared(kv: &KvClient, error: SqlError, lock: &pb::Locked) -> SqlError {
    match super::prepared::names::holder_of(lock) {
        Some(name) => with_prepared(error, quoted_key(kv, &lock.key), &name),
        None => error,
    }
}

/// Adds to the error of an interrupted statement the lock it was waiting for.
pub fn waited_for(kv: &KvClient, error: SqlError, wait: &CutOff) -> SqlError {
    let row = quoted_key(kv, &wait.key);
    let ms = wait.waited.as_millis();
    let error = error.with_quotes(match wait.blockers.as_slice() {
        [] => Detail::from(format!("It waited for {ms} ms. ")) + row + " was to be locked.",
        who => row + format!(" is held or queued for after {ms} ms by ") + people(who) + ".",
    });
    match kv.describe(&wait.key) {
        Some(names) => error.on_table(&names.table),
        None => error,
    }
}

/// `40P01`; the first wait of the cycle is the victim's.
pub fn deadlock(kv: &KvClient, cycle: &[pb::RowLock]) -> SqlError {
    let line = |lock: &pb::RowLock| {
        let waiter = lock.owner.as_ref().map(describe_owner).unwrap_or_default();
        waiter + format!(" waits since {} ms for ", lock.age_ms) + quoted_key(kv, &lock.key) + "."
    };
    SqlError::new(SqlState::DEADLOCK_DETECTED, "deadlock detected")
        .with_quotes(Detail::joined(cycle.iter().map(line), "\n"))
        .with_hint("Each waits for the next, the last for the first. Run the transaction again.")
}

/// `40001` for a row that changed while the transaction waited for its lock.
pub fn overtaken(kv: &KvClient, row: &Change, waited: Duration, stuck: Option<&Stuck>) -> SqlError {
    let why = stuck.map_or(Detail::default(), |stuck| {
        Detail::from(" The transaction cannot go on at a later time: ")
            + stuck_because(kv, stuck)
            + "."
    });
    let got = format!(". Its lock was got after {} ms.", waited.as_millis());
    conflict(kv, &row.key).with_quotes(describe_change(kv, row) + got + why)
}

/// `23505` found at commit.
pub fn already_exists(kv: &KvClient, key: &[u8]) -> SqlError {
    if let Some(token) = super::tokens::token_of(key) {
        return super::tokens::used(&token);
    }
    match kv.describe(key) {
        Some(names) => names.unique_violation(),
        None => SqlError::new(SqlState::UNIQUE_VIOLATION, "duplicate key value"),
    }
}

/// `40003`: the outcome of the commit is unknown.
pub fn unknown(why: &str) -> SqlError {
    SqlError::new(
        SqlState::STATEMENT_COMPLETION_UNKNOWN,
        "the outcome of the transaction is not known",
    )
    .with_detail(format!("It may or may not have been committed: {why}."))
    .with_hint("Check for its effects before running it again.")
}

/// Converts a range's error for a statement that has not begun to commit.
pub fn of_range(kv: &KvClient, error: &pb::RangeError) -> SqlError {
    let text = error.message.clone();
    match &error.kind {
        Some(Kind::Conflict(c)) if c.writer.is_some() && !is_lease_key(&c.key) => {
            let change = Change { key: c.key.clone(), writer: c.writer.clone() };
            conflict(kv, &c.key).with_quotes(describe_change(kv, &change) + ".")
        }
        Some(Kind::Conflict(c)) => conflict(kv, &c.key),
        Some(Kind::AlreadyExists(e)) => already_exists(kv, &e.key),
        Some(Kind::Uncertain(u)) => {
            let change = Change { key: u.key.clone(), writer: u.writer.clone() };
            uncertain(kv, &change, &Stuck::TooOften)
        }
        Some(Kind::Locked(l)) => held_by_prepared(kv, conflict(kv, &l.key), l),
        Some(Kind::Busy(busy)) if busy.blockers.is_empty() => {
            lock_lost(quoted_key(kv, &busy.key) + " is no longer locked by this session.")
        }
        Some(Kind::Busy(busy)) => {
            let held = quoted_key(kv, &busy.key) + " is held or queued for by ";
            conflict(kv, &busy.key).with_quotes(held + people(&busy.blockers) + ".")
        }
        Some(Kind::Refused(_)) => recovered(),
        Some(Kind::TooOld(old)) => {
            let now = kv.clock().physical();
            let oldest = Timestamp(old.floor);
            let ago = now.to_duration().saturating_sub(oldest.to_duration()).as_secs();
            too_old().with_detail(format!(
                "Versions of more than {ago} seconds ago are not kept here any more."
            ))
        }
        Some(Kind::DiskFull(full)) => disk_full(full),
        Some(Kind::ClockSkew(_)) => clock(&format!("{text}.")),
        Some(
            Kind::NotLeader(_)
            | Kind::StaleRoute(_)
            | Kind::Unavailable(_)
            | Kind::Unknown(_)
            | Kind::WrongCluster(_),
        ) => SqlError::new(SqlState::CANNOT_CONNECT_NOW, "a range is not available")
            .with_detail(text),
        Some(Kind::Invalid(pb::Invalid { is_too_large: true })) => {
            SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text)
        }
        Some(Kind::Invalid(_)) => of_program(&text).unwrap_or_else(|| SqlError::internal(text)),
        None => SqlError::internal(text),
    }
}

/// The error of a scan program, which a range sends as its code and its message.
fn of_program(text: &str) -> Option<SqlError> {
    let (code, message) = text.split_once(": ")?;
    let state = SqlState::parse(code).filter(|_| !code.starts_with("XX"))?;
    Some(SqlError::new(state, message.to_owned()))
}

/// `72000` for a timestamp whose versions have been garbage-collected.
pub fn too_old() -> SqlError {
    let state = SqlState::parse("72000").expect("five digits are a SQLSTATE");
    SqlError::new(state, "snapshot too old")
}

/// `57P03` while most replicas of a range do not answer.
pub fn no_majority(silent: &str, doing: &str) -> SqlError {
    let message = format!("a range has lost its majority while {doing}: {silent} did not answer");
    SqlError::new(SqlState::CANNOT_CONNECT_NOW, message)
        .with_hint("It serves again when most of its replicas are back.")
}

/// Converts the final failure of a read.
pub fn of_read(kv: &KvClient, failure: &Failure) -> SqlError {
    match failure {
        Failure::Range(error) => of_range(kv, error),
        Failure::Lost { why, .. } => {
            SqlError::new(SqlState::CANNOT_CONNECT_NOW, "a range is not available")
                .with_detail(why.clone())
        }
    }
}

/// `53100` for a disk that has reached its reserve (rule S5).
pub(crate) fn disk_full(full: &pb::DiskFull) -> SqlError {
    SqlError::new(SqlState::DISK_FULL, "the disk is full")
        .with_detail(format!(
            "{} bytes are free and {} are kept in reserve on node {}.",
            full.free, full.reserve, full.node_id
        ))
        .with_hint(
            "Add space, or drop or truncate tables; reads go on. A change also \
             needs room for the rows that it replaces or deletes.",
        )
}

#[cfg(test)]
mod tests {
    use super::{SqlError, SqlState, of_program};

    #[test]
    fn an_error_of_a_scan_program_keeps_its_code() {
        let sent = SqlError::new(SqlState::OUT_OF_MEMORY, "out of memory: a filter").to_string();
        let error = of_program(&sent).expect("it has a code");
        assert_eq!(error.sqlstate, SqlState::OUT_OF_MEMORY);
        assert_eq!(error.to_string(), sent);
        assert!(of_program("range: it names no transaction").is_none());
    }
}
