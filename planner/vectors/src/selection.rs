//! Finds the entries with the least estimated distances to a query.

use std::ops::Range;

use crate::codes::{Code, UNRANKED, list_of};
use crate::numbers;

/// What a search needs to estimate distances. It travels to the data.
#[derive(Debug, Clone, PartialEq)]
pub struct Probe {
    /// The rotated query.
    pub(crate) query: Vec<f32>,
    /// The lists to search, each with its part of an estimate.
    pub lists: Vec<(u16, f32)>,
}

impl Probe {
    /// The bytes of a search for so many entries in the first so many lists.
    pub fn to_bytes(&self, count: u32, lists: usize) -> Vec<u8> {
        let mut bytes = [count, lists as u32].map(u32::to_be_bytes).concat();
        for (list, term) in &self.lists[..lists] {
            bytes.extend(list.to_be_bytes());
            bytes.extend(term.to_be_bytes());
        }
        bytes.extend(self.query.iter().flat_map(|number| number.to_be_bytes()));
        bytes
    }
}

/// The least of many estimates, each with a key. Ties go to the lower key.
#[derive(Debug)]
pub struct Best<K> {
    count: usize,
    found: Vec<(f32, K)>,
    /// No greater estimate can be among the least.
    limit: f32,
}

impl<K: Ord> Best<K> {
    /// Keeps so many, and one at least.
    pub fn new(count: usize) -> Self {
        Self { count: count.max(1), found: Vec::new(), limit: f32::INFINITY }
    }

    fn order(a: &(f32, K), b: &(f32, K)) -> std::cmp::Ordering {
        a.0.total_cmp(&b.0).then_with(|| a.1.cmp(&b.1))
    }

    /// Offers an estimate. Its key is made only if it may be kept.
    #[inline]
    pub fn offer(&mut self, estimate: f32, key: impl FnOnce() -> K) {
        if estimate > self.limit {
            return;
        }
        self.found.push((estimate, key()));
        if self.found.len() / 2 >= self.count {
            self.trim();
        }
    }

    fn trim(&mut self) {
        if self.found.len() > self.count {
            self.limit = self.found.select_nth_unstable_by(self.count - 1, Self::order).1.0;
            self.found.truncate(self.count);
        }
    }

    /// Takes what is kept, in no order.
    pub fn take(&mut self) -> Vec<(f32, K)> {
        self.trim();
        std::mem::take(&mut self.found)
    }
}

/// The keys and values of consecutive entries, for a cache.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Entries {
    bytes: Vec<u8>,
    /// Where each value and each key ends.
    ends: Vec<[u32; 2]>,
    /// The list of each entry.
    lists: Vec<u16>,
}

impl Entries {
    /// Adds an entry; `None` if it is damaged or there are too many.
    pub fn push(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        Code::parse(value)?;
        self.lists.push(list_of(value)?);
        let mut append = |part| {
            self.bytes.extend_from_slice(part);
            u32::try_from(self.bytes.len()).ok()
        };
        self.ends.push([append(value)?, append(key)?]);
        Some(())
    }

    /// Adds some of other entries; `None` if there are too many.
    pub fn extend(&mut self, other: &Self, places: Range<usize>) -> Option<()> {
        places.map(|place| other.get(place)).try_for_each(|(key, value)| self.push(key, value))
    }

    /// The key and the value at a place.
    #[inline]
    fn get(&self, place: usize) -> (&[u8], &[u8]) {
        let start = place.checked_sub(1).map_or(0, |before| self.ends[before][1] as usize);
        let [middle, end] = self.ends[place].map(|end| end as usize);
        (&self.bytes[middle..end], &self.bytes[start..middle])
    }

    /// The number of entries.
    pub fn count(&self) -> usize {
        self.ends.len()
    }

    /// The entries without spare memory.
    #[must_use]
    pub fn packed(mut self) -> Self {
        self.bytes.shrink_to_fit();
        self.ends.shrink_to_fit();
        self.lists.shrink_to_fit();
        self
    }

    /// Their memory.
    pub fn bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&self.ends[..]) + size_of_val(&self.lists[..])
    }
}

/// A search at work on some entries.
#[derive(Debug)]
pub struct Selection {
    /// The part of each wanted list, by its [`slot_of`].
    terms: Vec<Option<f32>>,
    /// For each byte of a code, the product of its signs with the query, by its value.
    products: Vec<[f32; 256]>,
    best: Best<Vec<u8>>,
}

fn slot_of(list: u16) -> usize {
    if list == UNRANKED { 0 } else { usize::from(list) + 1 }
}

fn products_of(eight: &[f32]) -> [f32; 256] {
    let mut products = [-eight.iter().sum::<f32>(); 256];
    for (bit, number) in eight.iter().enumerate() {
        let (known, rest) = products.split_at_mut(1 << bit);
        rest.iter_mut().zip(known).for_each(|(set, unset)| *set = *unset + 2.0 * number);
    }
    products
}

impl Selection {
    /// The search in [`Probe::to_bytes`], if the bytes are such.
    pub fn new(bytes: &[u8]) -> Option<Self> {
        let (count, rest) = bytes.split_first_chunk()?;
        let (lists, rest) = rest.split_first_chunk()?;
        let (lists, query) = rest.split_at_checked(u32::from_be_bytes(*lists) as usize * 6)?;
        let mut terms = Vec::new();
        for [high, low, term @ ..] in lists.as_chunks::<6>().0 {
            let slot = slot_of(u16::from_be_bytes([*high, *low]));
            terms.resize(terms.len().max(slot + 1), None);
            terms[slot] = Some(f32::from_be_bytes(*term));
        }
        let query = Vec::from_iter(numbers(query));
        let products = query.chunks_exact(8).map(products_of).collect();
        Some(Self { terms, products, best: Best::new(u32::from_be_bytes(*count) as usize) })
    }

    #[inline]
    fn term(&self, list: u16) -> Option<f32> {
        *self.terms.get(slot_of(list))?
    }

    #[inline]
    fn estimate(&mut self, term: f32, key: &[u8], value: &[u8]) -> Option<()> {
        let Code { offset, scale, signs } = Code::parse(value)?;
        let mut sums = [0.0; 4];
        for (bytes, tables) in signs.as_chunks::<4>().0.iter().zip(self.products.as_chunks::<4>().0)
        {
            sums = std::array::from_fn(|at| sums[at] + tables[at][usize::from(bytes[at])]);
        }
        let estimate = term + offset + scale * ((sums[0] + sums[1]) + (sums[2] + sums[3]));
        self.best.offer(if estimate.is_nan() { f32::MIN } else { estimate }, || key.to_vec());
        Some(())
    }

    /// Looks at an entry; `None` if it is damaged.
    pub fn add(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        self.term(list_of(value)?).map_or(Some(()), |term| self.estimate(term, key, value))
    }

    /// Looks at some cached entries.
    pub fn add_all(&mut self, entries: &Entries, places: Range<usize>) {
        for (place, list) in places.clone().zip(&entries.lists[places]) {
            if let Some(term) = self.term(*list) {
                let (key, value) = entries.get(place);
                self.estimate(term, key, value);
            }
        }
    }

    /// Takes the keys of the best entries with their estimates, in no order.
    pub fn take(&mut self) -> Vec<(f32, Vec<u8>)> {
        self.best.take()
    }
}
