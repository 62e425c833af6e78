//! Codes, lists and estimates on generated vectors.

use super::*;

fn stored(vector: impl IntoIterator<Item = f32>) -> Vec<u8> {
    vector.into_iter().flat_map(f32::to_be_bytes).collect()
}

fn noise(random: &mut Random) -> f32 {
    random.below(2_001) as f32 / 1_000.0 - 1.0
}

/// Vectors around 20 centers, all far from the origin.
fn clustered(count: usize, dimensions: usize) -> Vec<Vec<u8>> {
    let random = &mut Random(7);
    let centers = Vec::from_iter((0..20 * dimensions).map(|_| 3.0 + noise(random)));
    let near = |place: usize| {
        let center = &centers[place % 20 * dimensions..][..dimensions];
        stored(center.iter().map(|number| number + 0.7 * noise(random)))
    };
    (0..count).map(near).collect()
}

fn trained(metric: Metric, vectors: &[Vec<u8>]) -> Quantizer {
    let mut sample = Sample::new(metric, vectors[0].len() / size_of::<f32>());
    vectors.iter().for_each(|vector| sample.offer(vector));
    let mut training = sample.train(None);
    let centroids = std::iter::repeat_with(|| training.step()).flatten().next();
    Quantizer::new(metric, centroids.expect("the training ends"))
}

#[test]
fn no_distance_is_below_its_bound() {
    let random = &mut Random(3);
    for round in 0..4_000 {
        let dimensions = [1, 3, 16, 17, 100, 1_536][round % 6];
        let scale = [1.0, 1.0, 1e-25, 1e-11, 1e14, 1e19, 3e38][round % 7];
        let query = stored((0..dimensions).map(|_| scale * noise(random)));
        let row = match round % 5 {
            0 => stored(numbers(&query).map(|number| number * (0.9999 + 1e-5 * noise(random)))),
            _ => stored((0..dimensions).map(|_| scale * noise(random).powi(9))),
        };
        for metric in Metric::ALL {
            let bound = NearestSoFar::new(metric, query.clone(), 1).lower_bound(&row);
            let distance = metric.distance(&row, &query);
            assert!(bound <= distance || distance.is_nan(), "{metric:?} {bound} {distance}");
        }
    }
}

#[test]
fn the_nearest_rows_and_their_ties_are_kept() {
    let mut vectors = clustered(500, 40);
    vectors.extend(vectors.clone());
    for metric in Metric::ALL {
        let mut nearest = NearestSoFar::new(metric, vectors[0].clone(), 5);
        let ranks = Vec::from_iter(vectors.iter().map(|vector| nearest.offer(Some(vector))));
        let mut kept = Vec::from_iter(ranks.into_iter().filter(|rank| *rank <= nearest.limit()));
        let mut all = Vec::from_iter(vectors.iter().map(|row| metric.distance(row, &vectors[0])));
        kept.sort_by(f64::total_cmp);
        all.sort_by(f64::total_cmp);
        assert_eq!(kept, all[..6], "{metric:?}");
        assert!(nearest.offer(None) > nearest.limit());
        assert!(nearest.offer(Some(&stored([1.0]))) < nearest.limit());
    }
}

/// How many of the ten nearest vectors of the first ten are among 100 candidates.
fn hits(metric: Metric, vectors: &[Vec<u8>]) -> usize {
    let (queries, vectors) = vectors.split_at(10);
    let quantizer = trained(metric, vectors);
    let mut entries = Entries::default();
    for (place, vector) in vectors.iter().enumerate() {
        entries.push(&place.to_be_bytes(), &quantizer.encode(Some(vector))).expect("it fits");
    }
    let lists = quantizer.lists() / if quantizer.needs_all_lists() { 1 } else { 2 };
    let mut hits = 0;
    for query in queries {
        let request = quantizer.probe(query).to_bytes(100, lists);
        let mut selection = Selection::new(&request).expect("it is whole");
        selection.add_all(&entries, 0..entries.count());
        let found = Vec::from_iter(selection.take().into_iter().map(|(_, key)| key));
        let mut exact = Best::new(10);
        for (place, vector) in vectors.iter().enumerate() {
            exact.offer(metric.distance(vector, query) as f32, || place.to_be_bytes().to_vec());
        }
        assert_eq!(found.len(), 100);
        hits += exact.take().iter().filter(|(_, key)| found.contains(key)).count();
    }
    hits
}

#[test]
fn the_best_estimates_have_the_nearest_vectors() {
    let vectors = clustered(3_010, 100);
    for metric in Metric::ALL {
        let hits = hits(metric, &vectors);
        assert!(hits >= 95, "{metric:?} finds {hits} of 100");
    }
    assert!(!trained(Metric::InnerProduct, &vectors).needs_all_lists());
}

#[test]
fn the_greatest_products_are_found_among_vectors_of_unequal_lengths() {
    let random = &mut Random(5);
    let scattered = Vec::from_iter((0..3_010).map(|_| stored((0..64).map(|_| noise(random)))));
    for vectors in [clustered(3_010, 100), scattered] {
        let stretched = |vector: &Vec<u8>| {
            let length = 100_f32.powf(noise(random));
            stored(numbers(vector).map(|number| number * length))
        };
        let hits = hits(Metric::InnerProduct, &Vec::from_iter(vectors.iter().map(stretched)));
        assert!(hits >= 90, "{hits} of 100");
    }
}

/// Stored entries are found again by computing them, so these values must never change (rule V1).
#[test]
fn entries_have_the_bytes_of_format_32() {
    let mut checksum = 0_u64;
    for dimensions in [3, 64, 100, 384] {
        let vectors = clustered(24, dimensions);
        let centroids = Centroids::from_bytes(dimensions, &vectors[..4].concat()).expect("whole");
        let extremes = [0.0, 3e38, 1e-30].map(|number| stored(vec![number; dimensions]));
        for metric in Metric::ALL {
            let quantizer = Quantizer::new(metric, centroids.clone());
            let all = vectors.iter().chain(&extremes).map(|vector| Some(&vector[..])).chain([None]);
            for byte in all.flat_map(|vector| quantizer.encode(vector)) {
                checksum = Random(checksum ^ u64::from(byte)).next();
            }
        }
    }
    assert_eq!(checksum, 16_648_966_230_980_071_884);
}

#[test]
fn damaged_requests_and_entries_are_refused() {
    let quantizer = Quantizer::new(Metric::L2, Centroids::origin(3));
    let vector = stored([1.0, 2.0, 3.0]);
    let request = quantizer.probe(&vector).to_bytes(5, 2);
    let value = quantizer.encode(Some(&vector));
    let random = &mut Random(5);
    for _ in 0..300 {
        let mut damaged = request[..random.below(request.len()) + 1].to_vec();
        let place = random.below(damaged.len());
        damaged[place] = random.next() as u8;
        if let Some(mut selection) = Selection::new(&damaged) {
            assert_eq!(selection.add(b"key", &value), Some(()));
        }
    }
    assert_eq!(Selection::new(&request).expect("it is whole").add(b"key", &value[..5]), None);
}
