//! [`changes`]: a page of the row changes between two timestamps, for the stream (rule O1).
//!
//! The keys come from the [index of changes](super::change_index), or else from a scan: first of
//! `latest` and then of `history`, so that a version which moves between two pages is not missed.
//! A change may be in several pages.

use bytes::{Buf as _, Bytes};
use quorate_proto::{RangeId, Timestamp, pb};
use quorate_txn::apply::ViewError;
use quorate_txn::injected_bugs::Bug;
use quorate_txn::keys::table_and_index;
use quorate_txn::leader::DecidedLock;
use quorate_txn::state::cf_bound;

use super::change_index::{self, Place, Sides};
use super::engine_failed;
use super::read::{first_interval_after, interval_at, value_of};
use super::version::read_version;
use crate::engine::{Cf, EngineSnapshot};

/// What a change adds to the size of a page, besides its key and its rows.
const CHANGE_BYTES: usize = 24;

/// Where a page begins.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Resume {
    Index(Place),
    /// At this key of `latest`.
    Latest(Bytes),
    /// At this key of `history`.
    History(Bytes),
}

impl Resume {
    fn encode(&self) -> Bytes {
        match self {
            Self::Index(place) => [&[0][..], &place.skipped.to_be_bytes(), &place.entry].concat(),
            Self::Latest(key) => [&[1][..], key].concat(),
            Self::History(key) => [&[2][..], key].concat(),
        }
        .into()
    }

    fn decode(mut token: Bytes) -> Option<Self> {
        Some(match token.try_get_u8().ok()? {
            0 => Self::Index(Place { skipped: token.try_get_u32().ok()?, entry: token }),
            1 => Self::Latest(token),
            2 => Self::History(token),
            _ => return None,
        })
    }
}

/// How a replica can find the keys of changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// The replica has applied no event in the interval.
    Nothing,
    /// The entries of this range are complete for the interval.
    Index(RangeId),
    /// Only a scan finds them all.
    Scan,
}

struct Page<'a> {
    view: &'a dyn EngineSnapshot,
    request: &'a pb::ChangesRequest,
    found: pb::ChangesResponse,
    /// The bytes that the page may still take. A row that is only looked at counts half.
    room: usize,
}

impl Page<'_> {
    fn covers(&self, ts: Timestamp) -> bool {
        self.request.after < ts.0 && ts.0 <= self.request.upto
    }

    fn wants(&self, key: &[u8], sides: Sides) -> bool {
        let pb::ChangesRequest { spans, storages, .. } = self.request;
        let span = spans.get(spans.partition_point(|span| span.end <= key));
        span.is_some_and(|span| span.start <= key)
            && sides.are_streamed(key)
            && table_and_index(key).is_none_or(|(id, _)| storages.binary_search(&id).is_ok())
    }

    fn is_keyed(&self, key: &[u8]) -> bool {
        table_and_index(key).is_some_and(|(id, _)| self.request.keyed.binary_search(&id).is_ok())
    }

    fn look_at(&mut self, bytes: usize) {
        self.found.rows_read += 1;
        self.room = self.room.saturating_sub(bytes / 2);
    }

    fn current(&self, key: &[u8]) -> Result<Option<(Timestamp, Bytes)>, ViewError> {
        let Some(stored) = self.view.get(Cf::Latest, key).map_err(engine_failed)? else {
            return Ok(None);
        };
        read_version(&stored, |version| Some((version.commit_ts, stored.slice_ref(version.value))))
    }

    /// The version that begins at a timestamp.
    fn begun_at(&self, key: &[u8], ts: Timestamp) -> Result<Option<Bytes>, ViewError> {
        if let Some((_, value)) = self.current(key)?.filter(|(start, _)| *start == ts) {
            return Ok(Some(value));
        }
        let found = first_interval_after(self.view, key, ts)?;
        Ok(found.filter(|interval| interval.start == ts).map(|interval| interval.value))
    }

    /// The version that ends at a timestamp.
    fn ended_at(&self, key: &[u8], ts: Timestamp) -> Result<Option<Bytes>, ViewError> {
        let found = first_interval_after(self.view, key, Timestamp(ts.0 - 1))?;
        Ok(found.filter(|interval| interval.end == ts).map(|interval| interval.value))
    }

    fn push(&mut self, key: &[u8], ts: Timestamp, existed: bool, rows: [Option<Bytes>; 2]) {
        let [mut old, new] = rows;
        let sides = match (existed, &new) {
            (true, Some(_)) => Sides::BOTH,
            (true, None) => Sides::OLD,
            (false, Some(_)) => Sides::NEW,
            (false, None) => return,
        };
        if sides.are_streamed(key) {
            old.take_if(|_| sides == Sides::BOTH && self.is_keyed(key));
            let bytes: usize = old.iter().chain(&new).map(Bytes::len).sum();
            self.room = self.room.saturating_sub(bytes + key.len() + CHANGE_BYTES);
            let key = Bytes::copy_from_slice(key);
            self.found.changes.push(pb::RowChange { key, ts: ts.0, existed, old, new });
        }
    }

    /// Adds the event of a key whose sides are not known.
    fn add_unknown(&mut self, key: &[u8], ts: Timestamp) -> Result<(), ViewError> {
        let rows = [self.ended_at(key, ts)?, self.begun_at(key, ts)?];
        self.push(key, ts, rows[0].is_some(), rows);
        Ok(())
    }

    /// Adds the commits that are still locks (rule P10).
    fn add_decided(&mut self, decided: &[DecidedLock]) -> Result<(), ViewError> {
        for lock in decided.iter().filter(|_| !Bug::DecidedUnstreamed.is_injected()) {
            if !self.covers(lock.commit_ts) || !self.wants(&lock.key, Sides::BOTH) {
                continue;
            }
            match value_of(self.view, lock)? {
                Some(new) => {
                    let old = self.current(&lock.key)?.map(|(_, value)| value);
                    self.push(&lock.key, lock.commit_ts, old.is_some(), [old, new]);
                }
                None => self.add_unknown(&lock.key, lock.commit_ts)?,
            }
        }
        Ok(())
    }

    fn read_index(&mut self, from: &Place) -> Result<Option<Resume>, ViewError> {
        let view = self.view;
        let upto = Timestamp(self.request.upto);
        let rest = change_index::read(view, from, upto, |ts, key, sides| {
            if self.room == 0 {
                return Ok(false);
            }
            self.look_at(key.len());
            if self.wants(key, sides) {
                let existed = sides.has(Sides::OLD);
                let needs_old = existed && !(sides == Sides::BOTH && self.is_keyed(key));
                let old = if needs_old { self.ended_at(key, ts)? } else { None };
                let new = if sides.has(Sides::NEW) { self.begun_at(key, ts)? } else { None };
                self.push(key, ts, existed, [old, new]);
            }
            Ok(true)
        })?;
        Ok(rest.map(Resume::Index))
    }

    /// Adds the rows that were inserted and have not changed since.
    fn scan_latest(&mut self, from: &Bytes) -> Result<Option<Resume>, ViewError> {
        for span in self.request.spans.iter().filter(|span| span.end > *from) {
            let mut rows = self.view.iter(Cf::Latest, from.max(&span.start), &span.end);
            rows.seek_first();
            while let Some((key, stored)) = rows.item() {
                if self.room == 0 {
                    return Ok(Some(Resume::Latest(Bytes::copy_from_slice(key))));
                }
                self.look_at(key.len() + stored.len());
                let ts = read_version(stored, |version| version.commit_ts)?;
                if self.covers(ts)
                    && self.wants(key, Sides::NEW)
                    && self.ended_at(key, ts)?.is_none()
                {
                    let new = read_version(stored, |row| Bytes::copy_from_slice(row.value))?;
                    self.push(key, ts, false, [None, Some(new)]);
                }
                rows.next();
            }
            rows.status().map_err(engine_failed)?;
        }
        self.scan_history(&Bytes::new())
    }

    /// Adds the beginnings and the ends of the versions that have ended.
    fn scan_history(&mut self, from: &Bytes) -> Result<Option<Resume>, ViewError> {
        for span in &self.request.spans {
            let [lower, upper] = [cf_bound(&span.start).max(from.clone()), cf_bound(&span.end)];
            if lower >= upper {
                continue;
            }
            let mut versions = self.view.iter(Cf::History, &lower, &upper);
            versions.seek_first();
            let mut last_end = None;
            while let Some((key, interval)) = interval_at(&*versions)? {
                if let Some((place, _)) = versions.item().filter(|_| self.room == 0) {
                    return Ok(Some(Resume::History(Bytes::copy_from_slice(place))));
                }
                self.look_at(key.len() + interval.value.len());
                let follows = last_end == Some((key.clone(), interval.start));
                for ts in [interval.start, interval.end].into_iter().skip(follows.into()) {
                    if self.covers(ts) && self.wants(&key, Sides::BOTH) {
                        self.add_unknown(&key, ts)?;
                    }
                }
                last_end = Some((key, interval.end));
                versions.next();
            }
        }
        Ok(None)
    }
}

/// A page of the changes that a request asks for, of about so many bytes.
///
/// # Errors
/// [`ViewError`]: stop the node.
pub fn changes(
    view: &dyn EngineSnapshot,
    request: &pb::ChangesRequest,
    source: Source,
    decided: &[DecidedLock],
    bytes_max: usize,
) -> Result<pb::ChangesResponse, ViewError> {
    let mut page = Page { view, request, found: pb::ChangesResponse::default(), room: 0 };
    let resume = Resume::decode(request.resume.clone());
    // A lock that is resolved later may land before the place where the next page begins.
    page.add_decided(decided)?;
    page.room = bytes_max.max(1);
    let is_of = |place: &Place, range| place.parts().is_some_and(|(of, _)| of == range);
    let rest = match (resume, source) {
        (_, Source::Nothing) => None,
        (Some(Resume::Latest(from)), _) => page.scan_latest(&from)?,
        (Some(Resume::History(from)), _) => page.scan_history(&from)?,
        (_, Source::Scan) => page.scan_latest(&Bytes::new())?,
        (Some(Resume::Index(from)), Source::Index(range)) if is_of(&from, range) => {
            page.read_index(&from)?
        }
        (_, Source::Index(range)) => {
            page.read_index(&Place::after(range, Timestamp(request.after)))?
        }
    };
    page.found.resume = rest.as_ref().map(Resume::encode).unwrap_or_default();
    Ok(page.found)
}
