//! The distribution of a statement's times, in buckets that all nodes share. A node has thousands
//! of these, so each is a small array.

use std::collections::BTreeMap;

/// The buckets for each doubling of the time, so a percentile is within 9 %.
const PER_DOUBLING: f64 = 4.0;
/// The upper end of the first bucket, in milliseconds.
const LEAST_MS: f64 = 1.0 / 128.0;
/// The last bucket begins at about half an hour.
const BUCKETS: usize = 112;

/// How many executions each bucket has.
#[derive(Debug)]
pub struct Latencies([u64; BUCKETS]);

impl Default for Latencies {
    fn default() -> Self {
        Self([0; BUCKETS])
    }
}

impl Latencies {
    fn bucket(&mut self, millis: f64) -> &mut u64 {
        &mut self.0[(((millis / LEAST_MS).log2() * PER_DOUBLING).ceil() as usize).min(BUCKETS - 1)]
    }

    /// Counts an execution.
    pub fn add(&mut self, millis: f64) {
        *self.bucket(millis) += 1;
    }

    /// Takes back an execution, unless the figures were reset meanwhile.
    pub fn remove(&mut self, millis: f64) {
        let count = self.bucket(millis);
        *count = count.saturating_sub(1);
    }

    /// The buckets that are not empty.
    pub fn counts(&self) -> impl Iterator<Item = (u32, u64)> {
        (0..).zip(self.0).filter(|(_, count)| *count > 0)
    }
}

/// The time in milliseconds that a share of the executions did not exceed.
pub fn percentile(counts: &BTreeMap<u32, u64>, percent: u64) -> Option<f64> {
    let wanted = (counts.values().sum::<u64>() * percent).div_ceil(100);
    let mut seen = 0;
    let (bucket, _) = counts.iter().find(|(_, count)| {
        seen += **count;
        seen >= wanted
    })?;
    Some(LEAST_MS * ((f64::from(*bucket) - 0.5) / PER_DOUBLING).exp2())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentile_is_within_a_tenth() {
        let mut all = Latencies::default();
        assert_eq!(percentile(&all.counts().collect(), 50), None);
        [0.0, 1e12].into_iter().chain((2..1000).map(f64::from)).for_each(|millis| all.add(millis));
        for percent in [1, 50, 95, 99] {
            let found = percentile(&all.counts().collect(), percent).unwrap();
            assert!((found / (percent * 10) as f64 - 1.0).abs() < 0.1, "{percent}: {found}");
        }
    }
}
