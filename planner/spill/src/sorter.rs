//! Sorts rows by key, in memory or through files.

use bytes::Bytes;
use quorate_types::error::SqlResult;

use crate::{Entries, Spill};

/// A row in memory.
#[derive(Debug, Clone, Copy)]
struct Place {
    /// The first bytes of the key, which decide most comparisons.
    prefix: [u64; 2],
    at: usize,
    key_length: u32,
    record_length: u32,
}

impl Place {
    fn key<'a>(&self, data: &'a [u8]) -> &'a [u8] {
        &data[self.at..][..self.key_length as usize]
    }

    fn record<'a>(&self, data: &'a [u8]) -> &'a [u8] {
        &data[self.at + self.key_length as usize..][..self.record_length as usize]
    }
}

/// Takes keys with records in any order. As in a [`Spill`], the records of one key are joined in
/// the order of their arrival.
#[derive(Debug)]
pub struct Sorter {
    memory_max: usize,
    data: Vec<u8>,
    places: Vec<Place>,
    spill: Spill,
    /// The files of other sorters.
    absorbed: Vec<Spill>,
}

impl Sorter {
    /// A sorter that spills when its rows take so many bytes.
    pub fn new(memory_max: usize) -> Self {
        Self {
            memory_max,
            data: Vec::new(),
            places: Vec::new(),
            spill: Spill::default(),
            absorbed: Vec::new(),
        }
    }

    /// Adds a key, and a record in pieces. Each is shorter than 4 GiB.
    ///
    /// # Errors
    /// `53100` or `58030` if the disk fails.
    pub fn push(&mut self, key: &[u8], record: &[&[u8]]) -> SqlResult<()> {
        let mut prefix = [0; 16];
        let shown = key.len().min(prefix.len());
        prefix[..shown].copy_from_slice(&key[..shown]);
        let prefix = u128::from_be_bytes(prefix);
        let at = self.data.len();
        self.data.extend_from_slice(key);
        record.iter().for_each(|piece| self.data.extend_from_slice(piece));
        self.places.push(Place {
            prefix: [(prefix >> 64) as u64, prefix as u64],
            at,
            key_length: key.len() as u32,
            record_length: (self.data.len() - at - key.len()) as u32,
        });
        let memory = self.data.len() + self.places.len() * size_of::<Place>();
        if memory >= self.memory_max { self.write_run() } else { Ok(()) }
    }

    fn sort(&mut self) {
        let data = &self.data;
        self.places.sort_unstable_by(|a, b| {
            a.prefix.cmp(&b.prefix).then_with(|| (a.key(data), a.at).cmp(&(b.key(data), b.at)))
        });
    }

    /// Takes the keys of another sorter. Their records come after those of this one.
    ///
    /// # Errors
    /// `53100` or `58030` if the disk fails.
    pub fn absorb(&mut self, mut other: Self) -> SqlResult<()> {
        other.write_run()?;
        self.absorbed.extend([other.spill].into_iter().chain(other.absorbed));
        Ok(())
    }

    /// Sorts the keys that are in memory, and moves them to a file.
    ///
    /// # Errors
    /// `53100` or `58030` if the disk fails.
    pub fn write_run(&mut self) -> SqlResult<()> {
        if self.places.is_empty() {
            return Ok(());
        }
        self.sort();
        let data = &self.data;
        let mut run = self.spill.writer(self.places.len(), self.places[0].key(data))?;
        for same in self.places.chunk_by(|a, b| a.prefix == b.prefix && a.key(data) == b.key(data))
        {
            match same {
                [only] => run.push(only.key(data), only.record(data))?,
                _ => run.push(same[0].key(data), &joined(same, data))?,
            }
        }
        self.data.clear();
        self.places.clear();
        self.spill.add(run)
    }

    /// The keys in order, each with its records.
    ///
    /// # Errors
    /// `53100` or `58030` if the disk fails.
    pub fn finish(mut self) -> SqlResult<Sorted> {
        if !self.spill.is_empty() || !self.absorbed.is_empty() {
            self.write_run()?;
            let runs = [&self.spill].into_iter().chain(&self.absorbed).flat_map(Spill::runs);
            return Ok(Box::new(Entries::new(runs, &[], None, false)));
        }
        self.sort();
        let data = Bytes::from(self.data);
        let mut next = 0;
        Ok(Box::new(std::iter::from_fn(move || {
            let rest = &self.places[next..];
            let same = rest
                .chunk_by(|a, b| a.prefix == b.prefix && a.key(&data) == b.key(&data))
                .next()?;
            next += same.len();
            let records = match same {
                [only] => data.slice_ref(only.record(&data)),
                _ => joined(same, &data).into(),
            };
            Some(Ok((data.slice_ref(same[0].key(&data)), records)))
        })))
    }
}

/// What a [`Sorter`] returns.
pub type Sorted = Box<dyn Iterator<Item = SqlResult<(Bytes, Bytes)>> + Send>;

fn joined(places: &[Place], data: &[u8]) -> Vec<u8> {
    places.iter().flat_map(|place| place.record(data)).copied().collect()
}
