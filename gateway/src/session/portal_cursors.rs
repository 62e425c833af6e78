//! `MOVE` and `CLOSE` on a portal of the protocol, which is a cursor that moves forward.

use std::sync::Arc;

use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::parse::{Direction, Fetch, StatementKind};

use super::Session;
use super::output::Output;
use super::portals::Portal;
use crate::executor::{Outcome, PreparedStatement, RowSource};

impl Session {
    /// Runs such a statement if it names a portal.
    pub(super) async fn use_portal(
        &mut self,
        prepared: &Arc<PreparedStatement>,
        out: &impl Output,
    ) -> Result<Option<Outcome>, SqlError> {
        let (StatementKind::Fetch(Fetch { cursor: name, .. })
        | StatementKind::CloseCursor(Some(name))) = prepared.kind()
        else {
            return Ok(None);
        };
        if self.portals.portal(name).is_none() || self.executor.cursors.columns(name).is_some() {
            return Ok(None);
        }
        self.executor.txn.refuse_when_failed(&prepared.statement)?;
        // What a portal has skipped cannot be compared, so the block cannot be retried.
        self.block = None;
        let mut portal = self.portals.take_portal(name)?;
        let StatementKind::Fetch(fetch) = prepared.kind() else {
            return Ok(Some(Outcome::Command { tag: String::from("CLOSE CURSOR"), rows: None }));
        };
        let count = Box::pin(self.skip(&mut portal, fetch, out)).await?;
        self.portals.put_portal(name, portal);
        Ok(Some(Outcome::Command { tag: format!("MOVE {count}"), rows: None }))
    }

    async fn skip(
        &mut self,
        portal: &mut Portal,
        fetch: &Fetch,
        out: &impl Output,
    ) -> Result<i64, SqlError> {
        let wanted = match fetch.direction {
            _ if !fetch.moves => {
                let refusal = SqlError::unsupported("FETCH from a portal of the protocol");
                return Err(refusal.with_hint("Send an Execute message, or use DECLARE."));
            }
            Direction::Ahead(count @ 1..) => count,
            Direction::All => i64::MAX,
            _ => {
                let state = SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE;
                return Err(SqlError::new(state, "cursor can only scan forward"));
            }
        };
        if portal.prepared.columns().is_none() {
            return Err(SqlError::unsupported("MOVE on a portal that returns no rows"));
        }
        if portal.is_fresh() {
            portal.savepoints = self.executor.txn.savepoints_set();
            let params = std::mem::take(&mut portal.params);
            match self.run(&portal.prepared, params, true, out).await? {
                Outcome::Rows(rows) => portal.rows = Some(rows),
                Outcome::Command { tag, rows } => (portal.tag, portal.rows) = (Some(tag), rows),
                Outcome::Empty | Outcome::Copy(_) => {}
            }
        } else {
            self.restart_deadline();
        }
        let rows: Option<&mut RowSource> = portal.rows.as_mut();
        let skipping = std::pin::pin!(async {
            let (Some(rows), mut count) = (rows, 0) else { return Ok(0) };
            while count < wanted && rows.next().await? {
                count += 1;
            }
            Ok(count)
        });
        let signals = (&*self.executor.client.interrupts, &*self.cancelled);
        super::interruptible(skipping, signals, out).await
    }
}
