//! [`KeptPlacement`]: the row of the catalog that places a storage without a table (rule I9).

use quorate_proto::{PlacedSpan, Placement};
use serde::{Deserialize, Serialize};

use crate::ids::ObjectId;
use crate::kv::Span;
use crate::sharding::group::{ShardGroup, storage_spans};
use crate::tables::places::locality;

/// Where the replicas of a span belong.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct KeptSpan {
    start: Vec<u8>,
    end: Vec<u8>,
    replicas: Option<usize>,
    constraints: String,
    is_binding: bool,
}

/// Where the replicas of one storage belong.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptPlacement {
    /// The storage.
    pub storage: ObjectId,
    group: Option<ShardGroup>,
    spans: Vec<KeptSpan>,
}

impl KeptPlacement {
    /// The placement of a storage that lies in this group, if any.
    pub(crate) fn new(
        storage: ObjectId,
        group: Option<ShardGroup>,
        spans: Vec<PlacedSpan>,
    ) -> Self {
        let kept = |PlacedSpan { start, end, placement }| KeptSpan {
            start: start.to_vec(),
            end: end.to_vec(),
            replicas: placement.copies,
            constraints: placement.within.to_string(),
            is_binding: placement.is_binding,
        };
        Self { storage, group, spans: spans.into_iter().map(kept).collect() }
    }

    /// The keys of the storage. Those outside of its group come first.
    pub fn keys(&self) -> Vec<Span> {
        storage_spans(self.storage, self.group.as_ref())
    }

    /// The spans that it places. In a group, these are whole buckets.
    pub fn spans(&self) -> impl Iterator<Item = PlacedSpan> {
        self.spans.iter().map(|span| PlacedSpan {
            start: span.start.clone().into(),
            end: span.end.clone().into(),
            placement: Placement {
                copies: span.replicas,
                within: locality(&span.constraints),
                is_binding: span.is_binding,
                ..Placement::default()
            },
        })
    }

    /// Whether any of its constraints are binding.
    pub fn is_binding(&self) -> bool {
        self.spans.iter().any(|span| span.is_binding)
    }
}
