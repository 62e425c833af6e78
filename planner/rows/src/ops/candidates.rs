//! Finds the rows whose entries in a vector index have the least estimated distances.
//!
//! A scan program estimates beside the data, and returns the best entries of each page.

use std::sync::Arc;

use bytes::Bytes;
use quorate_catalog::indexes::Method;
use quorate_catalog::indexes::vectors::{VectorIndex, end_of_entries};
use quorate_catalog::kv::{KvTxn, ScanProgram, ScanRequest, Span};
use quorate_catalog::{IndexId, TableDef};
use quorate_functions::vectors::{Best, Quantizer, UNRANKED};
use quorate_txn::sorted_rows::Rows;
use quorate_types::error::{SqlError, SqlResult};

use super::reads::SPANS_PER_ROUND;
use crate::plan::nearest::candidates_for;
use crate::{SearchEffort, quantizers};

/// The first byte of the program, which a [`quorate_functions::vectors::Probe`] follows. Its output
/// has the keys of entries, each with its estimate.
pub const PROGRAM_KIND: u8 = 3;

/// A search for ten rows reads so many times the root of the number of lists. On embeddings of
/// short texts, that finds 95 % of the nearest.
const PROBES_PER_ROOT: f64 = 9.0;
/// How the lists grow with the wanted rows.
const PROBES_EXPONENT: f64 = 0.15;
/// Up to so many entries, all lists are read.
const FEW_ENTRIES: f64 = 20_000.0;
/// Lists with fewer entries between them are read as one span, which the column cache can hold.
const GAP_ENTRIES: f64 = 4_096.0;

/// One execution of a search.
pub(super) struct Search {
    pub txn: Arc<dyn KvTxn>,
    pub table: Arc<TableDef>,
    pub index: IndexId,
    /// The plain keys of each given tenant, or of the whole index.
    pub scopes: Vec<Span>,
    /// Whether the list follows the start of a scope directly.
    pub are_lists_adjacent: bool,
    /// The estimated entries of a scope.
    pub entries: f64,
    /// The stored vector; `None` for NULL.
    pub query: Option<Vec<u8>>,
    pub effort: SearchEffort,
}

/// What a round has found.
pub(super) struct Candidates {
    /// The keys of the rows, the best first.
    pub rows: Vec<Bytes>,
    /// The lists that it has read.
    pub probes: usize,
    /// Whether the index has been trained.
    pub is_trained: bool,
    /// Whether these are all rows of the index.
    pub are_all: bool,
}

/// The first and the last list of each run of ascending lists that has no wider gap.
fn runs(lists: &[u16], gap: f64) -> impl Iterator<Item = [u16; 2]> {
    let runs = lists.chunk_by(move |a, b| f64::from(b - a - 1) < gap || *b == UNRANKED);
    runs.map(|run| [run[0], run[run.len() - 1]])
}

impl Search {
    /// The lists to read for so many nearest rows, among some.
    fn probes(&self, index: &VectorIndex<'_>, ranks: f64, quantizer: &Quantizer) -> usize {
        let lists = quantizer.lists();
        let usual = PROBES_PER_ROOT * (lists as f64).sqrt() * (ranks / 10.0).powf(PROBES_EXPONENT);
        match (index.def.inverted, self.effort.probes) {
            _ if !self.are_lists_adjacent => lists,
            (Some(Method::IvfFlat), Some(probes)) => probes,
            _ if self.entries <= FEW_ENTRIES || quantizer.needs_all_lists() => lists,
            (Some(Method::Hnsw), _) => (usual * self.effort.scale).ceil() as usize,
            _ => usual.ceil() as usize,
        }
    }

    /// The stored spans that have the entries of some of so many lists.
    fn spans(&self, mut wanted: Vec<u16>, lists: usize) -> Vec<Span> {
        wanted.sort_unstable();
        let gap = GAP_ENTRIES * lists as f64 / self.entries;
        let end = end_of_entries(&self.table.index_prefix(self.index));
        let mut spans = Vec::new();
        for Span { start, .. } in &self.scopes {
            let key = |list: u16| Bytes::from([&start[..], &list.to_be_bytes()].concat());
            match self.are_lists_adjacent {
                true => {
                    spans.extend(runs(&wanted, gap).map(|[a, b]| Span::new(key(a), key(b + 1))))
                }
                false => spans.push(Span::new(start.clone(), end.clone())),
            }
        }
        spans.into_iter().flat_map(|span| self.table.stored_spans(self.index, span)).collect()
    }

    /// The candidates for so many nearest rows, from at least so many lists.
    pub async fn round(self: Arc<Self>, ranks: f64, probes_min: usize) -> SqlResult<Candidates> {
        let index = self.table.index(self.index).and_then(|def| self.table.vector_index(def));
        let index = index.ok_or_else(|| SqlError::internal("the index of a plan is gone"))?;
        let quantizer = quantizers::load(&index, &*self.txn).await?;
        // Any rows will do for NULL, and the first one reports a wrong length.
        let zero = vec![0; index.dimensions * size_of::<f32>()];
        let query = self.query.as_ref().map(|query| index.precision.widened(query));
        let query = query.filter(|query| query.len() == zero.len());
        let probe = quantizer.probe(query.as_deref().unwrap_or(&zero));
        let lists = quantizer.lists();
        // The rows without a distance are the last list.
        let probes = match self.probes(&index, ranks, &quantizer).max(probes_min) {
            probes if probes >= lists => probe.lists.len(),
            probes => probes,
        };
        let is_hnsw = index.def.inverted == Some(Method::Hnsw);
        let scale = if is_hnsw { self.effort.scale.max(1.0) } else { 1.0 };
        let count = (candidates_for(ranks) + candidates_for(0.0) * (scale - 1.0)) as u32;
        let program = [&[PROGRAM_KIND][..], &probe.to_bytes(count, probes)].concat();
        let wanted = probe.lists[..probes].iter().map(|(list, _)| *list).collect();
        let mut best =
            self.best_entries(self.spans(wanted, lists), program, count as usize).await?;
        best.sort_unstable_by(|a, b| a.0.total_cmp(&b.0).then_with(|| a.1.cmp(&b.1)));
        Ok(Candidates {
            are_all: probes == probe.lists.len() && best.len() < count as usize,
            rows: best.iter().map(|(_, entry)| index.row_key(entry)).collect::<SqlResult<_>>()?,
            probes,
            is_trained: index.training.is_some(),
        })
    }

    async fn best_entries(
        &self,
        mut spans: Vec<Span>,
        program: Vec<u8>,
        count: usize,
    ) -> SqlResult<Vec<(f32, Bytes)>> {
        let program = Some(Arc::new(ScanProgram::from_bytes(program)));
        let mut best = Best::new(count);
        while !spans.is_empty() {
            let some = spans.split_off(spans.len().saturating_sub(SPANS_PER_ROUND));
            // With a limit, the scans of one node share a call.
            let request = |span| ScanRequest {
                program: program.clone(),
                rows_max: Some(u32::MAX.into()),
                ..ScanRequest::all(span)
            };
            let requests = some.into_iter().map(request).collect();
            for page in Arc::clone(&self.txn).scan_each(requests).await {
                let page = page?;
                spans.extend(page.resume.filter(|rest| !rest.is_empty()));
                let output = page.output.unwrap_or_default();
                for (key, estimate) in Rows(&output) {
                    let estimate = estimate.try_into().map_or(f32::MIN, f32::from_be_bytes);
                    best.offer(estimate, || output.slice_ref(key));
                }
            }
        }
        Ok(best.take())
    }
}
