//! The actions that the coordinator's and the recovery's step machines return to their driver, and
//! the inputs that they receive from it.
//!
//! The driver owns time, routes and the network. It carries out every [`Action`] in order, as
//! soon as it is returned, and reports each result as an [`Input`]. Results may come late, twice
//! or never; a machine ignores what it does not wait for any more.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use quorate_proto::{Timestamp, pb};

use crate::config::{RETRY_PAUSE_MAX, RETRY_PAUSE_MIN};
use crate::keys::{KeySpan, Pretty};
use crate::state::Verdict;

/// One piece of work of a machine, through all its repetitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

impl CallId {
    /// The id of a request whose reply is ignored.
    pub const NOBODYS: Self = Self(0);
}

impl fmt::Display for CallId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "c{}", self.0)
    }
}

/// A timer of a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TimerId {
    /// The pause of a call is over.
    Retry(CallId),
    /// Send the coordinator's heartbeat (P11).
    Heartbeat,
    /// Stop trying to commit.
    Deadline,
    /// Stop trying to find out.
    GiveUp,
}

/// What lies in one range, as the router knows now.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Group {
    /// Of the keys asked about.
    pub keys: Vec<Bytes>,
    /// Of the checks asked about; spans that cross a border are cut there.
    pub checks: Vec<pb::ReadCheck>,
}

/// An input of a machine.
#[expect(
    clippy::large_enum_variant,
    reason = "replies are the common input; each is moved in once"
)]
#[derive(Debug, Clone, PartialEq)]
pub enum Input {
    /// Begin.
    Start,
    /// The answer to [`Action::Route`]. Empty: the routes cannot be found now.
    Routed(CallId, Vec<Group>),
    /// The range's answer to [`Action::Send`].
    Reply(CallId, pb::range_response::Body),
    /// No answer came to [`Action::Send`]: whether it was done is not known.
    Failed {
        /// The call that failed.
        call: CallId,
    },
    /// A timer is due.
    Timer(TimerId),
    /// The answer to [`Action::Clear`]: the verdict, once the lock is gone, or `None` while the
    /// transaction is undecided.
    Cleared(CallId, Option<Verdict>),
    /// The result of an [`Action::Gateway`].
    Gateway(GatewayResult),
}

/// What a commit in parts asks of its gateway. A task has one result, unless it says otherwise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GatewayTask {
    /// Read the next writes of one index, in the order of their keys.
    NextPart,
    /// Read the writes of a [`GatewayResult::Span`], which cannot be reserved as a whole.
    ReadSpan(CallId, KeySpan),
    /// Read the checks of the first rows in a span that the transaction references.
    ReadParents(KeySpan),
    /// Pack the rows that are written in a span. The spans ascend.
    PackFile(KeySpan),
    /// Make sure that the catalog pin is valid and that the clock was never off.
    CheckPin {
        /// Whether a lapsed pin may be renewed.
        may_renew: bool,
    },
    /// Read the clock once it has passed a timestamp.
    ReadClock {
        /// That timestamp.
        above: Timestamp,
    },
    /// No verdict of commit can be admitted any more. This has no result.
    ReleaseHold,
}

/// The result of a [`GatewayTask`].
#[derive(Debug, Clone, PartialEq)]
pub enum GatewayResult {
    /// The next part, which is not empty.
    Part(Vec<pb::Write>),
    /// The next part has rows of one index and is worth a reservation. It was not read.
    Span {
        /// The first and the last key, with the earliest read.
        bounds: Vec<pb::Write>,
        /// The size of its rows.
        bytes: usize,
    },
    /// The writes of such a span.
    Writes(CallId, Vec<pb::Write>),
    /// The parts have ended.
    NoMoreParts {
        /// The checks that are left, except those of referenced rows.
        checks: Vec<pb::ReadCheck>,
        /// Whether there may be such rows.
        has_parents: bool,
    },
    /// Ascending checks within one index; none if the span has no referenced row.
    Parents(Vec<pb::ReadCheck>),
    /// The rows of a span, as [`crate::sorted_rows`] packs them.
    File(Bytes),
    /// The pin and the clock are in order.
    Pinned,
    /// The clock's reading.
    Time(Timestamp),
    /// The task has failed, or the client no longer waits.
    Failed,
}

/// What the driver is to do.
#[derive(Debug, Clone, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "a step returns a few, which are run at once")]
pub enum Action {
    /// Group these by range.
    Route {
        /// The id under which to report the result.
        call: CallId,
        /// Keys.
        keys: Vec<Bytes>,
        /// Keys and spans that were read.
        checks: Vec<pb::ReadCheck>,
    },
    /// Send to the range that holds `key`. Errors that name a better route are taken in by the
    /// driver's range cache and reported too.
    Send {
        /// The id under which to report the result.
        call: CallId,
        /// Any key of the range.
        key: Bytes,
        /// The request.
        body: pb::range_request::Body,
    },
    /// Report [`Input::Timer`] at monotonic time `at`. Setting a timer again moves it.
    SetTimer {
        /// The timer.
        timer: TimerId,
        /// The time at which it fires.
        at: Duration,
    },
    /// Find the verdict of a lock in the way and have it resolved: run a
    /// [`crate::recovery::Recovery`] for it.
    Clear {
        /// The id under which to report the result.
        call: CallId,
        /// The lock.
        lock: pb::Locked,
        /// May wait for an undecided transaction (P13); else asks once.
        wait: bool,
    },
    /// Remove the keys from the anchor's record at any later time: every lock is confirmed resolved
    /// (rule P4), and nothing waits for it.
    DropLater(pb::DropRecordRequest),
    /// Do a task of the gateway.
    Gateway(GatewayTask),
    /// Answer the client. Comes once. Before acknowledging a commit, wait until the physical clock
    /// has passed its timestamp (T4).
    Answer(crate::coordinator::Outcome),
    /// Answer the request that ran into the lock. Comes once.
    Recovered(Option<Verdict>),
    /// Nothing is left to do.
    Done,
}

fn list(keys: &[Bytes]) -> String {
    let keys: Vec<_> = keys.iter().map(|key| Pretty(key).to_string()).collect();
    keys.join(",")
}

fn request(body: &pb::range_request::Body) -> String {
    use pb::range_request::Body;
    let verdict = |v: &Option<pb::Verdict>| v.as_ref().map(|v| Verdict::from_pb(v).to_string());
    let of_writes = |w: &[pb::Write]| list(&w.iter().map(|w| w.key.clone()).collect::<Vec<_>>());
    match body {
        Body::Prepare(m) => match m.record() {
            pb::RecordKind::NoRecord => format!("prepare {}", of_writes(&m.writes)),
            pb::RecordKind::Staging => format!("prepare staging {}", of_writes(&m.writes)),
            pb::RecordKind::Preparing => format!("prepare preparing {}", of_writes(&m.writes)),
        },
        Body::Commit(m) => {
            format!("commit {} checks={}", of_writes(&m.writes), m.checks.len())
        }
        Body::Verdict(m) => {
            let what = verdict(&m.verdict).unwrap_or_default();
            match m.resolve.is_empty() {
                true => format!("verdict {what}"),
                false => format!("verdict {what} resolve={}", list(&m.resolve)),
            }
        }
        Body::Seal(m) => format!("seal {}", list(&m.keys)),
        Body::StoreRowLocks(m) => format!("store {} row locks", m.locks.len()),
        Body::Promise(m) => format!("promise {}", list(&m.keys)),
        Body::Close(m) if m.record => String::from("close record"),
        Body::Close(m) => format!("close {}", Pretty(&m.key)),
        Body::Resolve(m) => {
            format!("resolve {} {}", list(&m.keys), verdict(&m.verdict).unwrap_or_default())
        }
        Body::Lookup(m) => format!("lookup wait={}ms", m.wait_ms),
        Body::Check(m) => format!("check {} upto={}", m.checks.len(), Timestamp(m.upto)),
        Body::DropRecord(_) => String::from("drop record"),
        Body::Heartbeat(_) => String::from("heartbeat"),
        Body::Hint(m) => format!("hint {} committed={}", list(&m.keys), Timestamp(m.commit_ts)),
        Body::Read(_)
        | Body::Scan(_)
        | Body::Split(_)
        | Body::TransferLeader(_)
        | Body::ChangeReplicas(_)
        | Body::RaiseSafePoint(_)
        | Body::Lock(_)
        | Body::Unlock(_)
        | Body::Merge(_)
        | Body::Freeze(_)
        | Body::IsTaking(_)
        | Body::KeepApart(_)
        | Body::ClearSpan(_)
        | Body::Ingest(_)
        | Body::Checksum(_)
        | Body::Draw(_)
        | Body::Changes(_)
        | Body::Finish(_)
        | Body::ListPrepared(_)
        | Body::CloseTimestamp(_) => String::from("not a transaction's"),
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Route { call, keys, checks } => {
                write!(f, "{call} route {} checks={}", list(keys), checks.len())
            }
            Self::Send { call, key, body } => {
                write!(f, "{call} to {}: {}", Pretty(key), request(body))
            }
            Self::SetTimer { timer, at } => write!(f, "timer {timer:?} at {}ms", at.as_millis()),
            Self::Clear { call, lock, wait } => {
                write!(f, "{call} clear {} wait={wait}", Pretty(&lock.key))
            }
            Self::DropLater(record) => write!(f, "drop later {}", Pretty(&record.anchor)),
            Self::Gateway(task) => write!(f, "gateway {task:?}"),
            Self::Answer(outcome) => write!(f, "answer {outcome}"),
            Self::Recovered(Some(verdict)) => write!(f, "recovered {verdict}"),
            Self::Recovered(None) => f.write_str("undecided"),
            Self::Done => f.write_str("done"),
        }
    }
}

/// What must be done after an error that says nothing about the transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Repeat {
    /// Group again, then send.
    Route,
    /// Send again after a pause.
    Pause,
}

/// How to continue after this error; `None` if the transaction is concerned.
pub(crate) fn repeat_after(error: &pb::RangeError) -> Option<Repeat> {
    use quorate_proto::RetryClass;
    match error.retry_class() {
        RetryClass::There => Some(Repeat::Route),
        RetryClass::Here | RetryClass::Unknown => Some(Repeat::Pause),
        RetryClass::AfterLookup | RetryClass::Transaction | RetryClass::Never => None,
    }
}

/// The calls a machine waits for.
///
/// # Invariants
/// * A call id is never used for two pieces of work, so a late report never meets another one.
#[derive(Debug)]
pub(crate) struct Calls<W> {
    next: u64,
    open: BTreeMap<CallId, (W, u32)>,
    waiting: VecDeque<W>,
    /// The longest pause before a repetition.
    pub pause_max: Duration,
}

impl<W> Default for Calls<W> {
    fn default() -> Self {
        Self {
            next: 1,
            open: BTreeMap::new(),
            waiting: VecDeque::new(),
            pause_max: RETRY_PAUSE_MAX,
        }
    }
}

impl<W> Calls<W> {
    pub fn id(&mut self) -> CallId {
        let id = CallId(self.next);
        self.next += 1;
        id
    }

    pub fn add(&mut self, work: W) -> CallId {
        let id = self.id();
        self.open.insert(id, (work, 0));
        id
    }

    pub fn get(&self, id: CallId) -> Option<&W> {
        self.open.get(&id).map(|(work, _)| work)
    }

    pub fn get_mut(&mut self, id: CallId) -> Option<&mut W> {
        self.open.get_mut(&id).map(|(work, _)| work)
    }

    pub fn remove(&mut self, id: CallId) -> Option<W> {
        self.open.remove(&id).map(|(work, _)| work)
    }

    /// To be begun when it is its turn.
    pub fn wait(&mut self, work: W) {
        self.waiting.push_back(work);
    }

    /// What can be begun now, if no more than `at_once` calls are open at a time.
    pub fn turn(&mut self, at_once: usize) -> Option<W> {
        (self.open.len() < at_once).then(|| self.waiting.pop_front()).flatten()
    }

    pub fn clear(&mut self) {
        self.open.clear();
        self.waiting.clear();
    }

    /// Nothing is open, and nothing waits.
    pub fn is_empty(&self) -> bool {
        self.open.is_empty() && self.waiting.is_empty()
    }

    pub fn works(&self) -> impl Iterator<Item = (&CallId, &W)> {
        self.open.iter().map(|(id, (work, _))| (id, work))
    }

    /// The timer for the next repetition: pauses double up to the longest.
    pub fn pause(&mut self, id: CallId, now: Duration) -> Option<Action> {
        let (_, attempts) = self.open.get_mut(&id)?;
        let pause = RETRY_PAUSE_MIN.saturating_mul(1 << (*attempts).min(16));
        *attempts += 1;
        Some(Action::SetTimer { timer: TimerId::Retry(id), at: now + pause.min(self.pause_max) })
    }
}

#[cfg(test)]
#[path = "step_tests.rs"]
mod tests;
