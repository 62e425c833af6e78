//! Answers a lone query for one primary key or a short span of them, which needs no transaction
//! (rule R11).

use quorate_planner::keyenc::Datum;
use quorate_planner::types::Format;

use super::Session;
use super::output::{Answer, Output, Tag};
use super::portals::Portal;
use super::row_ids::SentRowIds;
use crate::executor::{KeyQuery, PreparedStatement};

impl Session {
    /// Answers a portal that `Sync` follows, and closes it. Returns `false` if it is still to run.
    pub(super) fn answer_portal_by_key(&mut self, name: &str, out: &mut impl Output) -> bool {
        let may_try = |portal: &Portal| portal.is_fresh() && portal.prepared.may_read_by_key();
        if !self.portals.portal(name).is_some_and(may_try) {
            return false;
        }
        let Ok(portal) = self.portals.take_portal(name) else { return false };
        let is_done =
            self.answer_by_key(&portal.prepared, &portal.params, Some(&portal.formats), out);
        if !is_done {
            self.portals.put_portal(name, portal);
        }
        is_done
    }

    /// Answers a query by key, unless it has to run in a transaction. A simple query has no
    /// `formats`.
    pub(super) fn answer_by_key(
        &mut self,
        prepared: &PreparedStatement,
        params: &[Datum<'static>],
        formats: Option<&[Format]>,
        out: &mut impl Output,
    ) -> bool {
        // A second attempt gets only the time that is left.
        if !std::mem::replace(&mut self.keeps_deadline, true) {
            self.restart_deadline();
        }
        let Some(mut query) = self.executor.read_by_key(prepared, params) else { return false };
        let start = out.mark();
        let Some(rows) = self.put_key_query(&mut query, formats, out) else {
            out.back_to(start);
            return false;
        };
        self.executor.key_query_ended(&prepared.statement, &query, rows);
        self.keeps_deadline = false;
        true
    }

    /// Returns the number of rows. `None` if the result has an error or a `ctid` that must change
    /// its form, or is so large that a timeout must be able to interrupt its sending.
    fn put_key_query(
        &mut self,
        KeyQuery { columns, result, .. }: &mut KeyQuery,
        formats: Option<&[Format]>,
        out: &mut impl Output,
    ) -> Option<usize> {
        let as_text;
        let formats = match formats {
            Some(formats) => formats,
            None => {
                as_text = self.portals.formats(&[], columns.len()).ok()?;
                out.put(Answer::Columns(columns, &as_text)).ok()?;
                &as_text
            }
        };
        let is_binary = |place: usize| formats.get(place) == Some(&Format::Binary);
        if SentRowIds::of(columns, &self.executor, is_binary).is_some() {
            return None;
        }
        let rows = self.executor.text_format(columns).with(|| {
            result.put_rows(|values| out.row(values, (columns, formats)).map(|()| !out.is_full()))
        })?;
        out.put(Answer::Complete(Tag { command: None, rows })).ok()?;
        (!out.is_full()).then_some(rows)
    }
}
