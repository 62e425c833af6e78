//! Finds centroids by k-means over a sample.

use crate::lists::{Centroids, prepared};
use crate::{Metric, Random};

/// The most numbers in the centroids of an index. Every write compares its vector with all.
const NUMBERS_MAX: usize = 1 << 19;
const LISTS_MAX: usize = 4_096;
/// The vectors of the sample for each list.
const SAMPLES_PER_LIST: usize = 48;
const ITERATIONS: usize = 8;
/// About the multiplications of one step.
const STEP_WORK: usize = 1 << 25;

/// A uniform sample of the vectors that it is offered.
#[derive(Debug)]
pub struct Sample {
    metric: Metric,
    dimensions: usize,
    vectors: Vec<Vec<f32>>,
    offered: usize,
    random: Random,
}

impl Sample {
    /// An empty sample.
    pub fn new(metric: Metric, dimensions: usize) -> Self {
        Self { metric, dimensions, vectors: Vec::new(), offered: 0, random: Random(1) }
    }

    fn lists_max(&self) -> usize {
        (NUMBERS_MAX / self.dimensions).clamp(1, LISTS_MAX)
    }

    /// Offers a stored vector.
    pub fn offer(&mut self, stored: &[u8]) {
        let vector = prepared(self.metric, stored);
        // The sums of a centroid must not overflow.
        let is_usable = |vector: &Vec<f32>| {
            vector.len() == self.dimensions && vector.iter().all(|number| number.abs() < 1e15)
        };
        let Some(vector) = vector.filter(is_usable) else { return };
        self.offered += 1;
        if self.vectors.len() < self.lists_max() * SAMPLES_PER_LIST {
            self.vectors.push(vector);
        } else if let Some(replaced) = self.vectors.get_mut(self.random.below(self.offered)) {
            *replaced = vector;
        }
    }

    /// Begins to train the wanted number of lists, or the root of the number of vectors. It may
    /// train fewer.
    pub fn train(mut self, wanted: Option<usize>) -> KMeans {
        let most = self.lists_max().min(self.offered / SAMPLES_PER_LIST);
        let lists = wanted.unwrap_or(self.offered.isqrt()).min(most).max(1);
        for place in 0..self.vectors.len() {
            let other = self.random.below(place + 1);
            self.vectors.swap(place, other);
        }
        self.vectors.truncate(lists * SAMPLES_PER_LIST);
        let mut centroids = Centroids::origin(self.dimensions);
        if let Some(first) = self.vectors.get(..lists) {
            centroids.numbers = first.concat();
        }
        KMeans { centroids, vectors: self.vectors, lists: Vec::new(), iterations: 0 }
    }
}

/// A training in progress.
#[derive(Debug)]
pub struct KMeans {
    centroids: Centroids,
    vectors: Vec<Vec<f32>>,
    /// The lists of the vectors that this iteration has reached.
    lists: Vec<usize>,
    iterations: usize,
}

impl KMeans {
    /// Works for some milliseconds. Returns the centroids once they are final.
    pub fn step(&mut self) -> Option<Centroids> {
        let count = (STEP_WORK / self.centroids.numbers.len()).max(1);
        let next = self.vectors[self.lists.len()..].iter().take(count);
        self.lists.extend(next.map(|vector| self.centroids.nearest(vector)));
        if self.lists.len() == self.vectors.len() {
            self.move_centroids();
            self.iterations += 1;
        }
        (self.iterations >= ITERATIONS).then(|| self.centroids.clone())
    }

    /// Moves each centroid to the mean of its list. That of an empty list stays.
    fn move_centroids(&mut self) {
        let dimensions = self.centroids.dimensions;
        let mut sums = vec![0.0; self.centroids.numbers.len()];
        let mut sizes = vec![0_u32; self.centroids.count()];
        for (list, vector) in self.lists.drain(..).zip(&self.vectors) {
            sizes[list] += 1;
            let sums = sums[list * dimensions..].iter_mut();
            sums.zip(vector).for_each(|(sum, number)| *sum += f64::from(*number));
        }
        for (place, (number, sum)) in self.centroids.numbers.iter_mut().zip(sums).enumerate() {
            if let size @ 1.. = sizes[place / dimensions] {
                *number = (sum / f64::from(size)) as f32;
            }
        }
    }
}
