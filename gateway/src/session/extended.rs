//! The extended query protocol: `Parse`, and `Execute` of a portal.

use quorate_planner::error::SqlError;

use super::output::{Answer, Output, Tag};
use super::portals::{Failure, Portal};
use super::statement_retry::Replay;
use super::{Session, counted, duplicate};
use crate::executor::{Outcome, Params};

impl Session {
    pub(super) async fn parse(
        &mut self,
        name: String,
        text: &str,
        types: &[u32],
        out: &mut impl Output,
    ) -> Result<(), Failure> {
        if !name.is_empty() && self.portals.statement(&name).is_some() {
            return Err(duplicate(&name).into());
        }
        self.restart_deadline();
        let mut statements = self.executor.split(text)?;
        if statements.len() > 1 {
            return Err(SqlError::syntax(
                "cannot insert multiple commands into a prepared statement",
            )
            .into());
        }
        let statement = statements.pop().ok_or_else(|| SqlError::syntax("no statement"))?;
        let prepared = self.prepare(statement, types).await?;
        self.executor.listed.add(&name, &prepared, None);
        self.portals.put_statement(name, prepared);
        self.put_reports(out)?;
        Ok(out.put(Answer::Parsed)?)
    }

    pub(super) async fn execute_named<O: Output>(
        &mut self,
        name: &str,
        limit: usize,
        out: &mut O,
    ) -> Result<(), Failure> {
        self.replay = None;
        let alone = limit == usize::MAX && self.executor.txn.is_idle();
        let bound = (alone || self.block.is_some()).then(|| self.portals.bound(name)).flatten();
        let repeats =
            alone && bound.as_ref().is_some_and(|bound| self.may_repeat(bound.prepared.kind()));
        let bound = bound.filter(|_| repeats || self.block.is_some());
        let (before, mut retry) = (out.mark(), self.retry());
        self.can_repeat = repeats;
        while let Err(failure) = self.execute_portal(name, limit, out).await {
            let Some(bound) = &bound else { return Err(failure) };
            match repeats {
                true => Box::pin(self.retry_after(failure, before, &mut retry, out)).await?,
                false => {
                    let replay =
                        self.replay_block(failure, &bound.prepared, before, &mut retry, out);
                    Box::pin(replay).await?;
                }
            }
            self.portals.put_portal(name, bound.portal());
        }
        if let Some(bound) = bound.filter(|_| repeats) {
            // The commit at `Sync` may have a conflict too.
            let (name, after) = (name.to_owned(), out.mark());
            self.replay = Some(Replay { name, bound, before, after, retry });
        }
        Ok(())
    }

    pub(super) async fn execute_portal<O: Output>(
        &mut self,
        name: &str,
        limit: usize,
        out: &mut O,
    ) -> Result<(), Failure> {
        if self.portals.has_failed(name) && self.portals.portal(name).is_none() {
            self.executor.txn.refuse_failed()?;
        }
        // The portal is out of the map while it runs and goes back unless it fails.
        let mut portal = self.portals.take_portal(name)?;
        let (idle, fresh) = (self.executor.txn.is_idle(), portal.is_fresh());
        if !fresh
            && let Err(error) = self.executor.txn.refuse_when_failed(&portal.prepared.statement)
        {
            self.portals.put_portal(name, portal);
            return Err(error.into());
        }
        let params = if self.block.is_some() { portal.params.clone() } else { Params::default() };
        if fresh {
            if !self.begin_portal(&mut portal, limit != usize::MAX, out).await? {
                self.portals.put_portal(name, portal);
                return Ok(());
            }
        } else {
            self.executor.recorder.resume_statement();
            // Each portion gets the full statement timeout.
            self.restart_deadline();
            if let Some(rows) = &mut portal.rows {
                rows.continue_with(&self.executor.settings)?;
            }
        }
        let from = out.mark();
        let (sent, finished) = match &mut portal.rows {
            Some(rows) => {
                let result = (fresh.then_some(&portal.prepared.statement), rows);
                self.send_rows(result, &portal.formats, limit, out).await?
            }
            None => (0, true),
        };
        portal.sent += sent;
        let mut changed = sent;
        if finished {
            let mark = out.mark();
            changed = changed.max(portal.tag.as_deref().map_or(0, counted));
            out.put(Answer::Complete(Tag { command: portal.tag.as_deref(), rows: sent }))?;
            // Only answers that the next `Sync` commits may still be retracted.
            let held = self.held.filter(|held| out.length_since(*held).is_some());
            self.held = self.executor.txn.is_implicit().then(|| held.unwrap_or(mark));
        } else {
            out.put(Answer::Suspended)?;
        }
        self.executor.statement_ended(changed);
        match (fresh, finished) {
            (true, true) => {
                let given = self.given(out, from);
                self.remember(&portal.prepared, idle, params, &portal.formats, given);
            }
            // An exhausted portal returns nothing more.
            (false, true) if sent == 0 => {}
            // Results fetched in portions cannot be compared, so the block cannot be retried.
            _ => self.block = None,
        }
        self.portals.put_portal(name, portal);
        Ok(())
    }

    /// Runs the statement of a portal; `false` if there is none.
    async fn begin_portal<O: Output>(
        &mut self,
        portal: &mut Portal,
        in_portions: bool,
        out: &mut O,
    ) -> Result<bool, Failure> {
        // The portal is closed by a rollback of anything that it may have seen.
        portal.savepoints = self.executor.txn.savepoints_set();
        let (prepared, params) = (portal.prepared.clone(), std::mem::take(&mut portal.params));
        match self.run(&prepared, params, in_portions, out).await? {
            Outcome::Empty => {
                out.put(Answer::Empty)?;
                return Ok(false);
            }
            Outcome::Command { tag, rows } => (portal.tag, portal.rows) = (Some(tag), rows),
            Outcome::Rows(rows) => portal.rows = Some(rows),
            Outcome::Copy(copying) => portal.tag = Some(Box::pin(self.copy(copying, out)).await?),
        }
        self.put_reports(out)?;
        self.forget_statements();
        Ok(true)
    }
}
