//! Manual splits of ranges, and their removal.

use bytes::Bytes;
use quorate_kvclient::sender::Outgoing;
use quorate_planner::error::{SqlError, SqlState};
use quorate_proto::pb::{self, range_request, range_response};

use super::Cluster;
use crate::config::SPLIT_TIMEOUT;

fn refused(what: &str, why: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, what).with_detail(why)
}

impl Cluster {
    /// Splits ranges at these keys unless they are split already, and prevents merges there.
    ///
    /// # Errors
    /// `55000` if a range refuses.
    pub async fn split_at(&self, keys: Vec<Bytes>) -> Result<(), SqlError> {
        self.split(keys, false).await
    }

    /// Like [`Self::split_at`], but the ranges may merge again.
    pub(crate) async fn split_for_now(&self, keys: Vec<Bytes>) -> Result<(), SqlError> {
        self.split(keys, true).await
    }

    async fn split(&self, keys: Vec<Bytes>, by_itself: bool) -> Result<(), SqlError> {
        for key in keys {
            let split = pb::SplitRequest { key: key.clone(), by_itself };
            let request = Outgoing { key: key.clone(), body: range_request::Body::Split(split) };
            match self.kv.sender().settle(request, SPLIT_TIMEOUT).await {
                Ok(range_response::Body::Split(halves)) => {
                    let halves = halves.left.into_iter().chain(halves.right);
                    halves.for_each(|half| self.kv.sender().adopt(half, 0));
                }
                Ok(_) => return Err(SqlError::internal("a split was answered wrongly")),
                Err(_) if by_itself && self.begins_at(&key).await => {}
                Err(_) if self.begins_at(&key).await => self.keep_apart(&key, true).await?,
                Err(failure) => {
                    return Err(refused("the range could not be split", failure.to_string()));
                }
            }
        }
        Ok(())
    }

    /// Lets ranges be merged at these keys, once both sides are small.
    ///
    /// # Errors
    /// `42704` where no range begins.
    pub async fn unsplit_at(&self, keys: Vec<Bytes>) -> Result<(), SqlError> {
        for key in keys {
            if !self.begins_at(&key).await {
                let message = "no range begins at these values";
                return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message)
                    .with_hint("SHOW RANGES FROM TABLE … says where they begin."));
            }
            self.keep_apart(&key, false).await?;
        }
        Ok(())
    }

    /// Removes all manual splits within a span, for example one whose table was dropped.
    pub async fn unsplit_all(&self, start: &Bytes, end: &Bytes) -> Result<(), SqlError> {
        let inside = self.kept_apart(start, end).await?;
        self.unsplit_at(inside).await
    }

    /// The manual split points within a span.
    ///
    /// # Errors
    /// The meta range cannot be read.
    pub(crate) async fn kept_apart(
        &self,
        start: &Bytes,
        end: &Bytes,
    ) -> Result<Vec<Bytes>, SqlError> {
        let placed = self.placed_ranges(start, end).await?;
        let apart = placed.into_iter().filter(|placed| placed.apart);
        let starts = apart.map(|placed| placed.descriptor.start);
        Ok(starts.filter(|key| key >= start && (end.is_empty() || key < end)).collect())
    }

    /// Whether a range may begin within a span, by the routes known here.
    pub(crate) async fn is_split(&self, span: &quorate_planner::kv::Span) -> bool {
        let Ok(route) = self.kv.sender().route(&span.start).await else { return true };
        route.range.start == span.start || !route.range.end.is_empty() && route.range.end < span.end
    }

    async fn begins_at(&self, key: &Bytes) -> bool {
        let route = self.kv.sender().route(key).await;
        route.is_ok_and(|route| route.range.start == *key)
    }

    async fn keep_apart(&self, key: &Bytes, apart: bool) -> Result<(), SqlError> {
        let body = range_request::Body::KeepApart(pb::KeepApartRequest { apart });
        let request = Outgoing { key: key.clone(), body };
        match self.kv.sender().settle(request, SPLIT_TIMEOUT).await {
            Ok(_) => Ok(()),
            Err(failure) => Err(refused("the range could not be changed", failure.to_string())),
        }
    }
}
