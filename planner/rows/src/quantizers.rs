//! The quantizers of vector indexes. Their centroids never change, so a process reads them once and
//! finds them again by their digest (rule V1).

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_catalog::indexes::vectors::VectorIndex;
use quorate_catalog::kv::KvTxn;
use quorate_functions::vectors::{Centroids, Quantizer};
use quorate_types::error::{SqlError, SqlResult};

/// The memory beyond which the quantizers that are not in use are forgotten.
const BYTES_MAX: usize = 128 << 20;

/// A metric, the dimensions, and the digest of the centroids if there are any.
type Identity = (u8, usize, Option<String>);

static KNOWN: Mutex<BTreeMap<Identity, Arc<Quantizer>>> = Mutex::new(BTreeMap::new());

fn identity(index: &VectorIndex<'_>) -> Identity {
    let digest = index.training.map(|training| training.digest.clone());
    (index.metric as u8, index.dimensions, digest)
}

fn remember(index: &VectorIndex<'_>, centroids: Centroids) -> Arc<Quantizer> {
    let quantizer = Arc::new(Quantizer::new(index.metric, centroids));
    let mut known = KNOWN.lock();
    if known.values().map(|quantizer| quantizer.bytes()).sum::<usize>() > BYTES_MAX {
        known.retain(|_, quantizer| Arc::strong_count(quantizer) > 1);
    }
    Arc::clone(known.entry(identity(index)).or_insert(quantizer))
}

/// The quantizer of an index. It is there for as long as a result of [`load`] is kept.
pub(crate) fn loaded(index: &VectorIndex<'_>) -> Option<Arc<Quantizer>> {
    let known = KNOWN.lock().get(&identity(index)).cloned();
    let untrained = || remember(index, Centroids::origin(index.dimensions));
    known.or_else(|| index.training.is_none().then(untrained))
}

/// The quantizer of an index, whose centroids are read if that is necessary.
///
/// # Errors
/// Those of the read; `XX001` if the centroids are not those of the definition.
pub(crate) async fn load(index: &VectorIndex<'_>, txn: &dyn KvTxn) -> SqlResult<Arc<Quantizer>> {
    if let Some(quantizer) = loaded(index) {
        return Ok(quantizer);
    }
    let keys = index.centroid_keys(index.training.map_or(0, |training| training.chunks))?;
    let chunks = txn.get_constants(keys).await?;
    let is_intact = index.training.is_some_and(|training| training.fits(&chunks));
    let bytes = Vec::from_iter(chunks.into_iter().flatten()).concat();
    match Centroids::from_bytes(index.dimensions, &bytes).filter(|_| is_intact) {
        Some(centroids) => Ok(remember(index, centroids)),
        None => {
            let message = format!("the lists of index \"{}\" are damaged", index.def.name);
            Err(SqlError::corrupt(message).with_hint("Drop the index, and create it again."))
        }
    }
}
