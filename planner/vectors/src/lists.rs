//! The centroids of an index. A vector belongs to the list of the nearest one.

use crate::{Metric, numbers};

/// The partial sums of a distance.
pub(crate) const LANES: usize = 16;

/// A sum over the numbers of two vectors, in an order that vector instructions can follow.
#[inline]
pub(crate) fn lane_sum(a: &[f32], b: &[f32], term: impl Fn(f32, f32) -> f32) -> f32 {
    let (a, a_rest) = a.as_chunks::<LANES>();
    let (b, b_rest) = b.as_chunks::<LANES>();
    let mut lanes = [0.0; LANES];
    for (a, b) in a.iter().zip(b) {
        lanes = std::array::from_fn(|lane| lanes[lane] + term(a[lane], b[lane]));
    }
    let rest = a_rest.iter().zip(b_rest).map(|(a, b)| term(*a, *b));
    lanes.into_iter().chain(rest).fold(0.0, |sum, part| sum + part)
}

pub(crate) fn product(a: &[f32], b: &[f32]) -> f32 {
    lane_sum(a, b, |a, b| a * b)
}

pub(crate) fn squared_distance(a: &[f32], b: &[f32]) -> f32 {
    lane_sum(a, b, |a, b| (a - b) * (a - b))
}

/// A stored vector as an index sees it: of length 1 for the cosine, which a zero vector lacks.
pub(crate) fn prepared(metric: Metric, stored: &[u8]) -> Option<Vec<f32>> {
    let mut vector = Vec::from_iter(numbers(stored));
    if metric == Metric::Cosine {
        let norm = product(&vector, &vector).sqrt();
        if norm == 0.0 {
            return None;
        }
        vector.iter_mut().for_each(|number| *number /= norm);
    }
    Some(vector)
}

/// One or more centroids.
#[derive(Debug, Clone, PartialEq)]
pub struct Centroids {
    pub(crate) dimensions: usize,
    pub(crate) numbers: Vec<f32>,
}

impl Centroids {
    /// The one list of an index that has not been trained.
    pub fn origin(dimensions: usize) -> Self {
        Self { dimensions, numbers: vec![0.0; dimensions] }
    }

    /// The centroids in [`Self::to_bytes`], if the bytes are such.
    pub fn from_bytes(dimensions: usize, bytes: &[u8]) -> Option<Self> {
        let is_whole =
            !bytes.is_empty() && bytes.len().is_multiple_of(dimensions * size_of::<f32>());
        is_whole.then(|| Self { dimensions, numbers: numbers(bytes).collect() })
    }

    /// The numbers of all centroids, in the form of a stored vector.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.numbers.iter().flat_map(|number| number.to_be_bytes()).collect()
    }

    /// The number of lists.
    pub fn count(&self) -> usize {
        self.numbers.len() / self.dimensions
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &[f32]> {
        self.numbers.chunks_exact(self.dimensions)
    }

    pub(crate) fn of_list(&self, list: usize) -> &[f32] {
        &self.numbers[list * self.dimensions..][..self.dimensions]
    }

    /// The first list among those with the nearest centroid.
    pub(crate) fn nearest(&self, vector: &[f32]) -> usize {
        let distances = self.all().map(|centroid| squared_distance(vector, centroid)).enumerate();
        let nearer =
            |best: (usize, f32), next: (usize, f32)| if next.1 < best.1 { next } else { best };
        distances.fold((0, f32::INFINITY), nearer).0
    }
}
