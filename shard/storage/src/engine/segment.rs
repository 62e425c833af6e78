//! [`Segment`]: all rows of a short span, as a sorted vector. Their bytes lie in one buffer, so a
//! row costs no allocation.

use std::sync::Arc;

/// The memory of a segment besides its bounds and its rows.
const SEGMENT_OVERHEAD: usize = 224;

/// A key and its value.
pub(super) type Row<'a> = (&'a [u8], &'a [u8]);

/// Where a row's key begins in the buffer, where its value does, and where that ends.
#[derive(Debug, Clone, Copy)]
struct Place {
    key: u32,
    value: u32,
    end: u32,
}

/// Rows in the order of their keys. A replaced or removed row keeps its bytes in the buffer.
#[derive(Debug, Clone, Default)]
pub(super) struct SortedRows {
    data: Vec<u8>,
    places: Vec<Place>,
}

impl SortedRows {
    pub fn with_capacity(rows: usize, bytes: usize) -> Self {
        Self { data: Vec::with_capacity(bytes), places: Vec::with_capacity(rows) }
    }

    fn row(&self, Place { key, value, end }: Place) -> Row<'_> {
        (&self.data[key as usize..value as usize], &self.data[value as usize..end as usize])
    }

    fn add_bytes(&mut self, (key, value): Row<'_>) -> Place {
        let mut add = |bytes: &[u8]| {
            self.data.extend_from_slice(bytes);
            u32::try_from(self.data.len()).expect("a segment has a few KiB")
        };
        Place { key: add(&[]), value: add(key), end: add(value) }
    }

    pub fn get(&self, at: usize) -> Option<Row<'_>> {
        self.places.get(at).map(|place| self.row(*place))
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Row<'_>> {
        self.places.iter().map(|place| self.row(*place))
    }

    pub fn count(&self) -> usize {
        self.places.len()
    }

    /// The length of the buffer.
    pub fn bytes(&self) -> usize {
        self.data.len()
    }

    /// The position of a key, or the one that it would get.
    pub fn search(&self, key: &[u8]) -> Result<usize, usize> {
        self.places.binary_search_by(|place| self.row(*place).0.cmp(key))
    }

    /// Adds a row behind all others. The caller keeps the order.
    pub fn push(&mut self, row: Row<'_>) {
        let place = self.add_bytes(row);
        self.places.push(place);
    }

    /// Sorts rows that were pushed in descending order.
    pub fn reverse(&mut self) {
        self.places.reverse();
    }

    /// Sets or removes a row.
    pub fn set(&mut self, key: &[u8], value: Option<&[u8]>) {
        match (self.search(key), value.map(|value| self.add_bytes((key, value)))) {
            (Ok(at), Some(place)) => self.places[at] = place,
            (Err(at), Some(place)) => self.places.insert(at, place),
            (Ok(at), None) => _ = self.places.remove(at),
            (Err(_), None) => {}
        }
    }
}

/// The rows of `[start, end)`.
#[derive(Debug, Clone)]
pub(super) struct Segment {
    pub start: Vec<u8>,
    pub end: Arc<[u8]>,
    pub rows: SortedRows,
}

impl Segment {
    /// The bound at which a scan leaves the segment.
    pub fn exit(&self, reverse: bool) -> &[u8] {
        if reverse { &self.start } else { &self.end }
    }

    /// Gives up the span's beginning, up to and including one of its keys.
    pub fn start_after(&mut self, key: &[u8]) {
        let passed = self.rows.search(key).map_or_else(|at| at, |at| at + 1);
        self.rows.places.drain(..passed);
        self.start.clear();
        self.start.extend(key.iter().chain(&[0]));
    }

    pub fn memory(&self) -> usize {
        let places = self.rows.places.capacity() * size_of::<Place>();
        let bounds = self.start.capacity() + self.end.len();
        SEGMENT_OVERHEAD + bounds + places + self.rows.data.capacity()
    }
}
