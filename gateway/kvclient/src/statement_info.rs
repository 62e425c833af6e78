//! The description of a statement that a session passes to its transaction.

use std::sync::Arc;
use std::time::Duration;

use quorate_proto::{NodeId, Timestamp, pb};

use super::{KvClient, errors};

/// The application of work that is tried again later, and so is the victim of its deadlocks. Only
/// work from format 32 on may use it, because all gateways must choose the same victim.
pub const GIVES_WAY: &str = "quorate background";

/// The session's description of a statement.
#[derive(Debug, Clone, Default)]
pub struct StatementInfo {
    /// The session's application.
    pub application: Arc<str>,
    /// The statement's text.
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
        Arc::ptr_eq(&self.statement, &other.statement)
            && Arc::ptr_eq(&self.application, &other.application)
            && (self.session, self.origin) == (other.session, other.origin)
    }
}

impl KvClient {
    /// Describes the owner of a statement's locks for other sessions.
    pub fn who(&self, began: Timestamp, info: &StatementInfo) -> pb::LockOwner {
        pb::LockOwner {
            node_id: info.origin.or(self.sender().connector().this_node()).map_or(0, |node| node.0),
            began: began.0,
            application: errors::shortened(&info.application).into(),
            statement: errors::shortened(&info.statement).into(),
            session: info.session,
            ..pb::LockOwner::default()
        }
    }
}
