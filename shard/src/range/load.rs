//! [`Load`]: the request rate of a range, and a sample of the requested keys.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

/// The key of one in this many requests is sampled.
const SAMPLE_EVERY: u64 = 16;
/// The number of newest samples that are kept.
const SAMPLES: u64 = 256;
/// The least percentage of the load that each side of a load split gets.
const SHARE_MIN: usize = 25;

/// The requests to a range since its replica was created here.
#[derive(Debug, Default)]
pub(crate) struct Load {
    asked: AtomicU64,
    samples: Mutex<Vec<Bytes>>,
    looked: Mutex<Looked>,
}

/// The last measurement.
#[derive(Debug, Default)]
struct Looked {
    at: Duration,
    asked: u64,
    a_second: u64,
}

impl Load {
    /// A client has asked for a key.
    pub fn note(&self, key: impl FnOnce() -> Option<Bytes>) {
        let number = self.asked.fetch_add(1, Ordering::Relaxed);
        if !number.is_multiple_of(SAMPLE_EVERY) {
            return;
        }
        let Some(key) = key() else { return };
        let place = usize::try_from(number / SAMPLE_EVERY % SAMPLES).unwrap_or(0);
        let mut samples = self.samples.lock();
        match samples.get_mut(place) {
            Some(sample) => *sample = key,
            None => samples.push(key),
        }
    }

    /// The requests so far.
    pub fn count(&self) -> u64 {
        self.asked.load(Ordering::Relaxed)
    }

    /// Requests per second between the last two measurements that were far enough apart.
    pub fn a_second(&self, now: Duration) -> u64 {
        let mut looked = self.looked.lock();
        let passed = now.saturating_sub(looked.at);
        if passed >= Duration::from_secs(2) {
            let asked = self.asked.load(Ordering::Relaxed);
            let millis = u64::try_from(passed.as_millis()).unwrap_or(u64::MAX);
            looked.a_second = (asked - looked.asked).saturating_mul(1_000) / millis;
            (looked.at, looked.asked) = (now, asked);
        }
        looked.a_second
    }

    /// A key that divides the requests about evenly; `None` if one key gets most of them.
    pub fn middle(&self) -> Option<Bytes> {
        let mut samples = self.samples.lock().clone();
        samples.sort_unstable();
        let half = samples.get(samples.len() / 2)?.clone();
        let next = samples.iter().find(|key| **key > half).cloned();
        let enough = |key: &Bytes| {
            let below = samples.partition_point(|sample| sample < key);
            let less = below.min(samples.len() - below);
            less * 100 >= samples.len() * SHARE_MIN
        };
        std::iter::once(half).chain(next).find(enough)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(keys: impl Iterator<Item = u64>) -> Load {
        let load = Load::default();
        for key in keys {
            for _ in 0..SAMPLE_EVERY {
                load.note(|| Some(Bytes::from(format!("{key:05}"))));
            }
        }
        load
    }

    #[test]
    fn the_middle_has_as_much_on_both_sides_and_one_hot_key_has_none() {
        assert_eq!(of(0..100).middle().as_deref(), Some(&b"00050"[..]));
        assert_eq!(Load::default().middle(), None);
        assert_eq!(of((0..100).map(|_| 7)).middle(), None);
        assert_eq!(of((0..100).map(|n| n / 90)).middle(), None);
        // The hot key is the first: it stays alone on the left.
        assert_eq!(
            of((0..100).map(|n| if n < 60 { 1 } else { n })).middle().as_deref(),
            Some(&b"00060"[..])
        );
        // Old samples go.
        assert_eq!(of((0..1_000).chain((0..SAMPLES).map(|_| 7))).middle(), None);
    }

    #[test]
    fn requests_are_counted_by_the_second() {
        let load = of(0..100);
        let second = Duration::from_secs(1);
        assert_eq!(load.a_second(10 * second), 160);
        assert_eq!(load.a_second(11 * second), 160, "too soon for another look");
        assert_eq!(load.a_second(20 * second), 0);
    }
}
