//! Vector indexes and their keys (rule V1).
//!
//! The key of an entry has the shard key if the table has one, a list, and the columns of the row's
//! primary key. Its value is a code of the vector. The centroids of the lists follow the entries,
//! in a few rows that never change.

use bytes::Bytes;
use quorate_functions::extensions::vector::digest;
use quorate_functions::vectors::{Metric, list_of};
use quorate_txn::keys::plain;
use quorate_types::PgType;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::{self, Datum};
use quorate_types::simple::vector::Precision;
use quorate_types::value::corrupt;

use super::training::Training;
use super::{IndexDef, Method};
use crate::kv::WriteOp;
use crate::{ColumnId, IndexId, ObjectId, TableDef};

/// The first byte after the index's prefix in the keys of centroids. A shard key is never NULL.
const CENTROIDS: u8 = keyenc::NULL;
/// The bytes of centroids in one row.
const CHUNK_BYTES: usize = 256 << 10;

/// A vector index whose column has a type that it can index.
#[derive(Debug, Clone, Copy)]
pub struct VectorIndex<'t> {
    /// The table.
    pub table: &'t TableDef,
    /// The index.
    pub def: &'t IndexDef,
    /// The column or the expression.
    pub part: ColumnId,
    /// The distance that it orders by.
    pub metric: Metric,
    /// The size of its vectors' numbers. Entries are made from widened vectors.
    pub precision: Precision,
    /// The length of its vectors.
    pub dimensions: usize,
    /// `None` if it has one list.
    pub training: Option<&'t Training>,
}

/// The metric and the vectors of an index on a column of this type, if one can be built.
pub fn shape_of(ty: PgType, class: Option<&str>) -> Option<(Metric, Precision, usize)> {
    let precision = Precision::of(ty)?;
    let PgType::Simple(simple) = ty else { return None };
    let dimensions = simple.length()? as usize;
    let Some(class) = class else { return Some((Metric::L2, precision, dimensions)) };
    let class = class.rsplit('.').next()?.trim_matches('"').to_ascii_lowercase();
    let metric = match class.strip_prefix(precision.name())? {
        "_l2_ops" => Metric::L2,
        "_ip_ops" => Metric::InnerProduct,
        "_cosine_ops" => Metric::Cosine,
        "_l1_ops" => Metric::L1,
        _ => return None,
    };
    Some((metric, precision, dimensions))
}

/// The least key after the entries that begin with the prefix of an index.
pub fn end_of_entries(prefix: &[u8]) -> Bytes {
    [prefix, &[CENTROIDS]].concat().into()
}

impl TableDef {
    /// An index as a vector index, if it is one.
    pub fn vector_index<'t>(&'t self, def: &'t IndexDef) -> Option<VectorIndex<'t>> {
        let column = def.columns.first().filter(|_| def.is_for_vectors())?;
        let part = column.column;
        let (metric, precision, dimensions) =
            shape_of(self.part(part)?.ty, column.class.as_deref())?;
        let is_stored = |of: &&Training| of.storage == self.storage_id && of.index == def.id;
        let training = def.training.as_ref().filter(is_stored);
        Some(VectorIndex { table: self, def, part, metric, precision, dimensions, training })
    }

    /// The table's vector indexes.
    pub fn vector_indexes(&self) -> impl Iterator<Item = VectorIndex<'_>> {
        self.indexes.iter().filter_map(|index| self.vector_index(index))
    }

    /// The definition for a copy of all keys in other storage, which includes the centroids.
    #[must_use]
    pub fn copied_to(mut self, storage: ObjectId) -> Self {
        let trainings = self.indexes.iter_mut().filter_map(|index| index.training.as_mut());
        trainings.filter(|of| of.storage == self.storage_id).for_each(|of| of.storage = storage);
        Self { storage_id: storage, ..self }
    }

    /// The definition for storage whose entries are computed anew, without centroids.
    #[must_use]
    pub fn untrained(mut self) -> Self {
        self.indexes.iter_mut().for_each(|index| index.training = None);
        self
    }
}

impl VectorIndex<'_> {
    fn prefix(&self) -> Bytes {
        self.table.index_prefix(self.def.id)
    }

    /// The number of lists that `WITH (lists = …)` asks for.
    pub fn wanted_lists(&self) -> Option<usize> {
        let mut parameters = self.def.recorded.parameters.0.iter();
        let (_, lists) = parameters.find(|(name, _)| name == "lists")?;
        lists.parse().ok().filter(|_| self.def.inverted == Some(Method::IvfFlat))
    }

    /// The key of the entry with this value, for the row whose columns `value_of` gives.
    pub fn entry_key<'a>(
        &self,
        value: &[u8],
        value_of: &dyn Fn(ColumnId) -> SqlResult<Datum<'a>>,
    ) -> SqlResult<Bytes> {
        let mut key = self.prefix().to_vec();
        let row = crate::row::primary_key(self.table, value_of)?;
        let columns = &plain(&row)[key.len()..];
        if let Some(shard_key) = self.table.shard_key() {
            keyenc::encode(&value_of(shard_key.id)?, shard_key.ty, &mut key)?;
        }
        key.extend(list_of(value).ok_or_else(|| corrupt("a code without a list"))?.to_be_bytes());
        key.extend_from_slice(columns);
        self.table.stored_key(self.def.id, key.into())
    }

    /// The stored key of the row that an entry stands for.
    pub fn row_key(&self, entry: &[u8]) -> SqlResult<Bytes> {
        let prefix = self.table.index_prefix(IndexId::PRIMARY);
        let damaged = || corrupt("an entry of a vector index ends too early");
        let mut rest = plain(entry).get(prefix.len()..).ok_or_else(damaged)?;
        if let Some(shard_key) = self.table.shard_key() {
            rest = keyenc::decode(rest, shard_key.ty)?.1;
        }
        let columns = rest.get(size_of::<u16>()..).ok_or_else(damaged)?;
        self.table.stored_key(IndexId::PRIMARY, [&prefix[..], columns].concat().into())
    }

    /// Whether a stored key of the index is one of its centroids, and no entry.
    pub fn is_of_centroids(&self, key: &[u8]) -> bool {
        plain(key).starts_with(&end_of_entries(&self.prefix()))
    }

    /// The stored keys of the first rows of centroids.
    pub fn centroid_keys(&self, chunks: u8) -> SqlResult<Vec<Bytes>> {
        let key = |chunk| [&self.prefix()[..], &[CENTROIDS, chunk]].concat().into();
        (0..chunks).map(|chunk| self.table.stored_key(self.def.id, key(chunk))).collect()
    }

    /// The rows that store centroids, and the record of them.
    pub fn trained(&self, centroids: &[u8], vectors: u64) -> SqlResult<(Vec<WriteOp>, Training)> {
        let chunks = centroids.len().div_ceil(CHUNK_BYTES) as u8;
        let rows = self.centroid_keys(chunks)?.into_iter().zip(centroids.chunks(CHUNK_BYTES));
        let writes = rows.map(|(key, chunk)| WriteOp::put(key, chunk.to_vec())).collect();
        let digest = digest(centroids);
        let storage = self.table.storage_id;
        Ok((writes, Training { storage, index: self.def.id, vectors, chunks, digest }))
    }
}
