//! The vectors of the benchmark: from a file, or generated.

use std::io::{BufReader, ErrorKind, Read};
use std::path::Path;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use crate::error::BenchError;

/// The most numbers of a vector, as in pgvector.
const DIMENSIONS_MAX: u32 = 16_000;
/// The clusters of generated vectors.
const CLUSTERS: usize = 100;

/// The first vectors of a file in which each is its length and its numbers, all little-endian.
fn parse(mut file: impl Read, count: usize) -> Result<Vec<Vec<f32>>, String> {
    let mut vectors: Vec<Vec<f32>> = Vec::new();
    while vectors.len() < count {
        let number = vectors.len() + 1;
        let cut_short = |error: std::io::Error| match error.kind() {
            ErrorKind::UnexpectedEof => format!("it has {} vectors, not {count}", number - 1),
            _ => error.to_string(),
        };
        let mut length = [0; 4];
        file.read_exact(&mut length).map_err(cut_short)?;
        let length = u32::from_le_bytes(length);
        let is_alike = vectors.first().is_none_or(|first| first.len() == length as usize);
        if !is_alike || !(1..=DIMENSIONS_MAX).contains(&length) {
            return Err(format!("vector {number} has length {length}, so this is no .fvecs file"));
        }
        let mut bytes = vec![0; length as usize * size_of::<f32>()];
        file.read_exact(&mut bytes).map_err(cut_short)?;
        let vector = Vec::from_iter(bytes.as_chunks().0.iter().map(|x| f32::from_le_bytes(*x)));
        if !vector.iter().all(|number| number.is_finite()) {
            return Err(format!("vector {number} has a number that is not finite"));
        }
        vectors.push(vector);
    }
    Ok(vectors)
}

pub(super) fn read(path: &Path, count: usize) -> Result<Vec<Vec<f32>>, BenchError> {
    let file = std::fs::File::open(path).map_err(|error| error.to_string());
    file.and_then(|file| parse(BufReader::new(file), count))
        .map_err(|why| BenchError::Usage(format!("cannot read {}: {why}", path.display())))
}

/// Vectors around random centers.
pub(super) fn generate(count: usize, dimensions: usize, seed: u64) -> Vec<Vec<f32>> {
    let mut rng = StdRng::seed_from_u64(seed);
    let centers = Vec::from_iter((0..CLUSTERS * dimensions).map(|_| rng.random_range(-1.0..1.0)));
    let near = |_| {
        let center = &centers[rng.random_range(0..CLUSTERS) * dimensions..][..dimensions];
        center.iter().map(|number: &f32| number + rng.random_range(-1.0..1.0)).collect()
    };
    (0..count).map(near).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_gives_its_vectors_or_says_what_is_wrong() {
        let record = |numbers: &[f32]| {
            let length = (numbers.len() as u32).to_le_bytes();
            Vec::from_iter(length.into_iter().chain(numbers.iter().flat_map(|x| x.to_le_bytes())))
        };
        let file = [record(&[1.0, 2.0]), record(&[3.0, 4.0])].concat();
        assert_eq!(parse(&file[..], 2), Ok(vec![vec![1.0, 2.0], vec![3.0, 4.0]]));
        for (file, why) in [
            (file[..20].to_vec(), "it has 1 vectors, not 2"),
            ([record(&[1.0]), file].concat(), "vector 2 has length 2"),
            (b"0.1,0.2\n".to_vec(), "no .fvecs file"),
            (record(&[f32::NAN]), "not finite"),
        ] {
            assert!(parse(&file[..], 2).is_err_and(|error| error.contains(why)), "{why}");
        }
    }
}
