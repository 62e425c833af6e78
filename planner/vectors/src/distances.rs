//! Exact distances between stored vectors of equal length.
//!
//! A distance adds its terms one after the other, as `real` numbers. Indexes on expressions store
//! such results, so that order never changes. [`NearestSoFar`] is fast nevertheless: it adds in
//! another order, with vector instructions, to rule out most rows.

use std::collections::BinaryHeap;

use crate::lists::LANES;
use crate::numbers;

/// Between these, a sum of squares neither overflows nor loses much to underflow.
const ORDINARY_SQUARES: std::ops::Range<f32> = 1e-20..1e30;

/// A distance function.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Metric {
    /// `<->`
    L2,
    /// `<#>`, the negative inner product.
    InnerProduct,
    /// `<=>`
    Cosine,
    /// `<+>`
    L1,
}

fn square_of_difference(a: f32, b: f32) -> f32 {
    (a - b) * (a - b)
}

fn absolute_difference(a: f32, b: f32) -> f32 {
    (a - b).abs()
}

fn cosine(product: f32, squares: [f32; 2]) -> f64 {
    let norms = (f64::from(squares[0]) * f64::from(squares[1])).sqrt();
    1.0 - (f64::from(product) / norms).clamp(-1.0, 1.0)
}

fn sum(a: &[u8], b: &[u8], term: impl Fn(f32, f32) -> f32) -> f32 {
    numbers(a).zip(numbers(b)).fold(0.0, |sum, (a, b)| sum + term(a, b))
}

/// The terms of [`sum`], added in an order that vector instructions can follow.
#[inline]
fn fast_sum(stored: &[u8], query: &[f32], term: impl Fn(f32, f32) -> f32) -> f32 {
    let (stored, stored_rest) = stored.as_chunks().0.as_chunks::<LANES>();
    let (query, query_rest) = query.as_chunks::<LANES>();
    let mut lanes = [0.0; LANES];
    for (a, b) in stored.iter().zip(query) {
        lanes = std::array::from_fn(|at| lanes[at] + term(f32::from_be_bytes(a[at]), b[at]));
    }
    let rest = stored_rest.iter().zip(query_rest).map(|(a, b)| term(f32::from_be_bytes(*a), *b));
    lanes.into_iter().chain(rest).sum()
}

impl Metric {
    /// All metrics.
    pub const ALL: [Self; 4] = [Self::L2, Self::InnerProduct, Self::Cosine, Self::L1];

    /// The distance between two vectors.
    pub fn distance(self, a: &[u8], b: &[u8]) -> f64 {
        match self {
            Self::L2 => f64::from(sum(a, b, square_of_difference)).sqrt(),
            Self::InnerProduct => -f64::from(sum(a, b, |a, b| a * b)),
            Self::L1 => sum(a, b, absolute_difference).into(),
            Self::Cosine => {
                let add = |[product, left, right]: [f32; 3], (a, b): (f32, f32)| {
                    [product + a * b, left + a * a, right + b * b]
                };
                let [product, left, right] = numbers(a).zip(numbers(b)).fold([0.0; 3], add);
                cosine(product, [left, right])
            }
        }
    }
}

/// A distance that is not NaN.
#[derive(Debug, PartialEq)]
struct Ranked(f64);

impl Eq for Ranked {}

impl Ord for Ranked {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.0.total_cmp(&other.0)
    }
}

impl PartialOrd for Ranked {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

/// Tells which rows can be among those nearest to a query, ties included.
#[derive(Debug)]
pub struct NearestSoFar {
    metric: Metric,
    stored_query: Vec<u8>,
    query: Vec<f32>,
    query_squares: f32,
    count: usize,
    least: BinaryHeap<Ranked>,
}

impl NearestSoFar {
    /// For so many rows.
    pub fn new(metric: Metric, stored_query: Vec<u8>, count: usize) -> Self {
        let query = numbers(&stored_query).collect();
        let query_squares = sum(&stored_query, &stored_query, |a, b| a * b);
        Self { metric, stored_query, query, query_squares, count, least: BinaryHeap::new() }
    }

    /// The distance beyond which a row is not among the nearest.
    pub fn limit(&self) -> f64 {
        let farthest = self.least.peek().filter(|_| self.least.len() >= self.count);
        farthest.map_or(f64::INFINITY, |farthest| farthest.0)
    }

    /// A number that the distance of a vector is not below.
    pub(crate) fn lower_bound(&self, stored: &[u8]) -> f64 {
        // In any order, a sum of n terms is off by hardly more than n / 2^24 of their magnitudes.
        // This is several times the difference between two orders.
        let slack = (self.query.len() + 1) as f64 * 4.0 * f64::from(f32::EPSILON);
        let reduced = |sum: f32| f64::from(sum.min(f32::MAX)) * (1.0 - slack);
        match self.metric {
            Metric::L2 => reduced(fast_sum(stored, &self.query, square_of_difference)).sqrt(),
            Metric::L1 => reduced(fast_sum(stored, &self.query, absolute_difference)),
            Metric::InnerProduct | Metric::Cosine => {
                let product = fast_sum(stored, &self.query, |a, b| a * b);
                let squares = [fast_sum(stored, &self.query, |a, _| a * a), self.query_squares];
                if !squares.iter().all(|squares| ORDINARY_SQUARES.contains(squares)) {
                    return f64::NEG_INFINITY;
                }
                // The magnitudes of the products add up to at most the product of the norms.
                let norms = (f64::from(squares[0]) * f64::from(squares[1])).sqrt();
                match self.metric {
                    Metric::Cosine => cosine(product, squares) - slack,
                    _ => -f64::from(product) - slack * norms,
                }
            }
        }
    }

    /// Takes the vector of a row, or NULL. The row must be kept unless the result exceeds a later
    /// [`Self::limit`]. One of another length is always kept, so that its reader reports it.
    pub fn offer(&mut self, stored: Option<&[u8]>) -> f64 {
        let distance = match stored {
            Some(stored) if stored.len() != self.stored_query.len() => return f64::NEG_INFINITY,
            Some(stored) if self.lower_bound(stored) <= self.limit() => {
                self.metric.distance(stored, &self.stored_query)
            }
            _ => return f64::INFINITY,
        };
        if distance.is_nan() {
            return f64::INFINITY;
        }
        self.least.push(Ranked(distance));
        if self.least.len() > self.count {
            self.least.pop();
        }
        distance
    }
}
