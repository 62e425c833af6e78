//! The value of an index entry: a list, two factors and one bit for each dimension.
//!
//! The code follows RaBitQ (Gao and Long, 2024). Let `r` be a vector minus its centroid, `P` the
//! rotation, and `x` the signs of `Pr`. For any `y`, `|r|² ⟨x, Py⟩ / ⟨x, Pr⟩` estimates `⟨r, y⟩`
//! without bias. With `y` the query minus the centroid, a distance is about
//! `term of the list + offset + scale ⟨x, P query⟩`, and only the first part needs the centroid.

use crate::lists::{Centroids, lane_sum, prepared, product, squared_distance};
use crate::rotation::Rotation;
use crate::{Metric, Probe};

/// The list of the rows that have no distance: NULL, and a zero vector for the cosine.
pub const UNRANKED: u16 = 0xFEFF;

/// The lengths of vectors are unequal if a centroid is so many times as long as the median one.
const UNEQUAL_LENGTHS: f32 = 2.0;

/// The parts of a value.
pub(crate) struct Code<'a> {
    pub offset: f32,
    pub scale: f32,
    pub signs: &'a [u8],
}

impl<'a> Code<'a> {
    #[inline]
    pub fn parse(value: &'a [u8]) -> Option<Self> {
        let (offset, rest) = value.get(size_of::<u16>()..)?.split_first_chunk()?;
        let (scale, signs) = rest.split_first_chunk()?;
        Some(Self { offset: f32::from_be_bytes(*offset), scale: f32::from_be_bytes(*scale), signs })
    }

    fn stored(&self, list: u16) -> Vec<u8> {
        let factors = [self.offset, self.scale].map(f32::to_be_bytes);
        [&list.to_be_bytes(), factors.as_flattened(), self.signs].concat()
    }
}

/// The value of an entry whose estimate does not depend on the query.
fn constant(list: u16, offset: f32) -> Vec<u8> {
    Code { offset, scale: 0.0, signs: &[] }.stored(list)
}

/// The list in the value of an entry.
#[inline]
pub fn list_of(value: &[u8]) -> Option<u16> {
    value.first_chunk().map(|list| u16::from_be_bytes(*list))
}

/// Makes the entries of one index, and the probes that search them.
#[derive(Debug)]
pub struct Quantizer {
    metric: Metric,
    centroids: Centroids,
    rotation: Rotation,
    rotated_centroids: Vec<f32>,
}

impl Quantizer {
    /// The quantizer of an index with these centroids.
    pub fn new(metric: Metric, centroids: Centroids) -> Self {
        let rotation = Rotation::new(centroids.dimensions);
        let rotated_centroids = centroids.all().flat_map(|one| rotation.apply(one)).collect();
        Self { metric, centroids, rotation, rotated_centroids }
    }

    /// The number of lists, without [`UNRANKED`].
    pub fn lists(&self) -> usize {
        self.centroids.count()
    }

    /// The length of the index's vectors.
    pub fn dimensions(&self) -> usize {
        self.centroids.dimensions
    }

    /// The approximate size in memory.
    pub fn bytes(&self) -> usize {
        size_of_val(&self.centroids.numbers[..]) + size_of_val(&self.rotated_centroids[..])
    }

    /// The value of the entry for a stored vector of the index's length, or for NULL.
    pub fn encode(&self, stored: Option<&[u8]>) -> Vec<u8> {
        // As in a sort, NaN comes before NULL.
        let Some(stored) = stored else { return constant(UNRANKED, f32::INFINITY) };
        let Some(mut vector) = prepared(self.metric, stored) else {
            return constant(UNRANKED, f32::MAX);
        };
        let list = self.centroids.nearest(&vector);
        let centroid = self.centroids.of_list(list);
        vector.iter_mut().zip(centroid).for_each(|(number, center)| *number -= center);
        let rotated = self.rotation.apply(&vector);
        let width = rotated.len();
        let signed = |sign: f32, number: f32| if sign > 0.0 { number } else { -number };
        let at_centroid =
            lane_sum(&rotated, &self.rotated_centroids[list * width..][..width], signed);
        let squares = product(&vector, &vector);
        let scale =
            if squares > 0.0 { squares / lane_sum(&rotated, &rotated, signed) } else { 0.0 };
        let (offset, scale) = match self.metric {
            Metric::InnerProduct => (scale * at_centroid - product(&vector, centroid), -scale),
            _ => (squares + 2.0 * scale * at_centroid, -2.0 * scale),
        };
        // Processors differ in the bits of NaN. A vector that overflows is always a candidate.
        if !offset.is_finite() || !scale.is_finite() {
            return constant(list as u16, f32::MIN);
        }
        let byte = |eight: &[f32]| eight.iter().rfold(0, |byte, x| byte << 1 | u8::from(*x > 0.0));
        let signs = Vec::from_iter(rotated.chunks_exact(8).map(byte));
        Code { offset, scale, signs: &signs }.stored(list as u16)
    }

    /// Whether the order of the lists says little about where the nearest vectors are. A long
    /// vector has the greatest product with many queries that are far from its centroid.
    pub fn needs_all_lists(&self) -> bool {
        if self.metric != Metric::InnerProduct {
            return false;
        }
        let mut squares = Vec::from_iter(self.centroids.all().map(|one| product(one, one)));
        squares.sort_by(f32::total_cmp);
        squares[squares.len() - 1] > UNEQUAL_LENGTHS.powi(2) * squares[squares.len() / 2]
    }

    /// A positive multiple of a query, which gives products in the same order. The error of an
    /// estimate grows with the query's distance from the centroid, so this is the multiple with
    /// the least relative distance from the best one.
    fn scaled(&self, query: Vec<f32>) -> Vec<f32> {
        let products = self.centroids.all().map(|centroid| (product(&query, centroid), centroid));
        let Some((greatest, best)) = products.max_by(|a, b| a.0.total_cmp(&b.0)) else {
            return query;
        };
        let factor = product(best, best) / greatest.abs();
        let scaled = Vec::from_iter(query.iter().map(|number| number * factor));
        if product(&scaled, &scaled).is_normal() { scaled } else { query }
    }

    /// The search of all lists for a stored vector of the index's length, the nearest list first.
    pub fn probe(&self, stored: &[u8]) -> Probe {
        let query = prepared(self.metric, stored).unwrap_or_else(|| vec![0.0; self.dimensions()]);
        let query = if self.metric == Metric::InnerProduct { self.scaled(query) } else { query };
        let term = |centroid| match self.metric {
            Metric::InnerProduct => -product(&query, centroid),
            _ => squared_distance(&query, centroid),
        };
        let mut lists = Vec::from_iter((0..).zip(self.centroids.all().map(term)));
        lists.sort_by(|a, b| a.1.total_cmp(&b.1));
        lists.push((UNRANKED, 0.0));
        Probe { query: self.rotation.apply(&query), lists }
    }
}
