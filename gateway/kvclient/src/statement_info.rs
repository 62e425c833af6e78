//! The description of a statement that a session passes to its transaction, and what other
//! sessions learn of it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_catalog::ObjectId;
use quorate_proto::{NodeId, Timestamp, pb};
use quorate_syntax::fingerprint::without_values_or_comments;

use super::{KvClient, errors};

/// The application of work that is tried again later, and so is the victim of its deadlocks.
pub const GIVES_WAY: &str = "quorate background";

/// The most bytes of a statement that are read to describe it.
const TEXT_READ_MAX: usize = 1_024;
/// The number of statements whose descriptions are cached, as a power of two.
const CACHE_BITS: u32 = 8;

/// The session's description of a statement.
#[derive(Debug, Clone, Default)]
pub struct StatementInfo {
    /// The session's application.
    pub application: Arc<str>,
    /// The role that the session logged in as.
    pub role: ObjectId,
    /// The statement's text. Other sessions never get its values or comments.
    pub statement: Arc<str>,
    /// `lock_timeout`
    pub lock_timeout: Option<Duration>,
    /// The session's id in deadlock detection.
    pub session: u64,
    /// The session's node, if the statement was forwarded from there.
    pub origin: Option<NodeId>,
}

impl StatementInfo {
    /// Whether both are copies of one description.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.statement, &other.statement) && self.is_same_session(other)
    }

    /// Whether both differ at most in their statement.
    pub(crate) fn is_same_session(&self, other: &Self) -> bool {
        self.role == other.role
            && Arc::ptr_eq(&self.application, &other.application)
            && (self.session, self.origin) == (other.session, other.origin)
    }
}

/// The start of a statement, without its values and comments.
fn redacted(text: &str) -> Bytes {
    let start = &text[..text.floor_char_boundary(TEXT_READ_MAX)];
    let mut shown = without_values_or_comments(start);
    if start.len() < text.len() {
        if shown == "?" {
            // The cut is inside a string, a name or a comment.
            let end = start.find(['\'', '$', '/']).or_else(|| start.rfind('"'));
            shown = without_values_or_comments(&start[..end.unwrap_or_default()]);
        }
        shown.push('…');
    }
    errors::shortened(&shown).into()
}

/// A text and its redacted form. The weak pointer keeps other texts from getting its address.
type Cached = Option<(Weak<str>, Bytes)>;

/// A cache of redacted statements by the address of their text, so that a prepared statement is not
/// tokenized at each execution.
pub(crate) struct RedactedTexts(Box<[Mutex<Cached>]>);

impl Default for RedactedTexts {
    fn default() -> Self {
        Self((0..1_usize << CACHE_BITS).map(|_| Mutex::default()).collect())
    }
}

impl RedactedTexts {
    pub(crate) fn of(&self, text: &Arc<str>) -> Bytes {
        // The cache would keep the memory of a long text.
        if text.is_empty() || text.len() > 8 * TEXT_READ_MAX {
            return redacted(text);
        }
        let hash = (text.as_ptr().addr() as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let mut slot = self.0[(hash >> (u64::BITS - CACHE_BITS)) as usize].lock();
        match &*slot {
            Some((known, shown)) if std::ptr::addr_eq(known.as_ptr(), Arc::as_ptr(text)) => {
                shown.clone()
            }
            _ => slot.insert((Arc::downgrade(text), redacted(text))).1.clone(),
        }
    }
}

impl KvClient {
    /// Describes the owner of a statement's locks for other sessions.
    pub fn who(&self, began: Timestamp, info: &StatementInfo) -> pb::LockOwner {
        pb::LockOwner {
            node_id: info.origin.or(self.sender().connector().this_node()).map_or(0, |node| node.0),
            began: began.0,
            application: errors::shortened(&info.application).into(),
            statement: self.redacted_texts.of(&info.statement),
            role: info.role.0,
            session: info.session,
            ..pb::LockOwner::default()
        }
    }
}
