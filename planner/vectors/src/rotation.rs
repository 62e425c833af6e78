//! A fixed random rotation, from Hadamard transforms and changes of sign. After it, each number of
//! a vector has about the same share of its length, so each bit of a code says as much.

use crate::Random;

const ROUNDS: usize = 4;
/// A rotated vector has a multiple of so many numbers.
const STEP: usize = 64;

/// The rotation of vectors of one length.
#[derive(Debug)]
pub(crate) struct Rotation {
    /// For each round, 1 or -1 for each number.
    signs: Vec<f32>,
}

/// Replaces the numbers of two slices by their sums and their differences.
fn butterfly(left: &mut [f32], right: &mut [f32]) {
    for (a, b) in left.iter_mut().zip(right) {
        (*a, *b) = (*a + *b, *a - *b);
    }
}

fn scale(numbers: &mut [f32], factor: f32) {
    numbers.iter_mut().for_each(|number| *number *= factor);
}

/// Transforms a power of two of numbers, and keeps their length.
fn hadamard(numbers: &mut [f32]) {
    for four in numbers.as_chunks_mut().0 {
        let [a, b, c, d] = *four;
        *four = [(a + b) + (c + d), (a - b) + (c - d), (a + b) - (c + d), (a - b) - (c - d)];
    }
    for level in 2..numbers.len().ilog2() {
        for block in numbers.chunks_exact_mut(2 << level) {
            let (left, right) = block.split_at_mut(1 << level);
            butterfly(left, right);
        }
    }
    scale(numbers, 1.0 / (numbers.len() as f32).sqrt());
}

impl Rotation {
    pub fn new(dimensions: usize) -> Self {
        let mut random = Random(0);
        let sign = |_| if random.next() & 1 == 0 { 1.0 } else { -1.0 };
        Self { signs: (0..ROUNDS * dimensions.next_multiple_of(STEP)).map(sign).collect() }
    }

    /// The numbers of a rotated vector.
    pub fn width(&self) -> usize {
        self.signs.len() / ROUNDS
    }

    pub fn apply(&self, vector: &[f32]) -> Vec<f32> {
        let width = self.width();
        let block = 1 << width.ilog2();
        let mut rotated = vector.to_vec();
        rotated.resize(width, 0.0);
        for (round, signs) in self.signs.chunks_exact(width).enumerate() {
            rotated.iter_mut().zip(signs).for_each(|(number, sign)| *number *= sign);
            let start = if round % 2 == 0 { 0 } else { width - block };
            hadamard(&mut rotated[start..start + block]);
            if block < width {
                let (left, right) = rotated.split_at_mut(width / 2);
                butterfly(left, right);
                scale(&mut rotated, std::f32::consts::FRAC_1_SQRT_2);
            }
        }
        rotated
    }
}
