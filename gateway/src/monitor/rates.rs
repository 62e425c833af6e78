//! The rates and latencies of a node in the last hour, for `SHOW RATES`.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus::Histogram;
use prometheus::core::Metric as _;
use quorate_kvclient::runtime;
use quorate_proto::pb;

use super::process;
use crate::Gateway;

/// The time between two samples. All nodes take theirs at its multiples, so that they add up.
const INTERVAL: Duration = Duration::from_secs(5);
const SAMPLES_MAX: usize = 720;

/// The samples of a node.
#[derive(Debug, Default)]
pub struct Rates(Mutex<VecDeque<pb::Rates>>);

impl Rates {
    fn add(&self, sample: pb::Rates) {
        let mut samples = self.0.lock();
        if samples.len() == SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back(sample);
    }

    /// The samples, oldest first.
    pub fn all(&self) -> Vec<pb::Rates> {
        self.0.lock().iter().copied().collect()
    }
}

/// Upper bounds in seconds, each with the number of latencies up to it. The last is infinite.
struct Buckets(Vec<(f64, f64)>);

#[expect(clippy::cast_precision_loss, reason = "figures for people: 53 bits will do")]
impl Buckets {
    fn of(histogram: &Histogram) -> Self {
        let metric = histogram.metric();
        let all = metric.get_histogram();
        let finite = all
            .get_bucket()
            .iter()
            .map(|bucket| (bucket.get_upper_bound(), bucket.get_cumulative_count()));
        let buckets = finite.chain([(f64::INFINITY, all.get_sample_count())]);
        Self(buckets.map(|(bound, count)| (bound, count as f64)).collect())
    }

    fn since(&self, before: &Self) -> Self {
        Self(self.0.iter().zip(&before.0).map(|(now, then)| (now.0, now.1 - then.1)).collect())
    }

    fn count(&self) -> f64 {
        self.0.last().map_or(0.0, |last| last.1)
    }

    /// A quantile in milliseconds, interpolated within its bucket as Prometheus does.
    fn quantile(&self, share: f64) -> Option<f64> {
        let (rank, mut lower) = (self.count() * share, (0.0, 0.0));
        for &(bound, count) in self.0.iter().filter(|_| rank > 0.0) {
            if count >= rank {
                let width = if bound.is_finite() { bound - lower.0 } else { 0.0 };
                return Some(1e3 * (lower.0 + width * (rank - lower.1) / (count - lower.1)));
            }
            lower = (bound, count);
        }
        None
    }
}

/// The counters of a node at one time.
struct Reading {
    at: Duration,
    statements: Buckets,
    commits: Buckets,
    errors: f64,
    cpu_seconds: f64,
}

impl Reading {
    fn of(gateway: &Gateway) -> Self {
        Self {
            at: gateway.kv().clock().monotonic(),
            statements: Buckets::of(&gateway.metrics.statements),
            commits: Buckets::of(&gateway.metrics.commits),
            errors: gateway.metrics.error_count(),
            cpu_seconds: process::cpu_seconds(),
        }
    }

    fn rates_since(&self, before: &Self, second: u64) -> pb::Rates {
        let seconds = self.at.saturating_sub(before.at).as_secs_f64().max(f64::EPSILON);
        let statements = self.statements.since(&before.statements);
        let commits = self.commits.since(&before.commits);
        pb::Rates {
            second,
            statements: statements.count() / seconds,
            commits: commits.count() / seconds,
            errors: (self.errors - before.errors) / seconds,
            p50_ms: statements.quantile(0.5),
            p99_ms: statements.quantile(0.99),
            commit_p99_ms: commits.quantile(0.99),
            cores: (self.cpu_seconds - before.cpu_seconds) / seconds,
            memory_bytes: process::resident_bytes(),
        }
    }
}

/// Samples the rates of a node. Never returns.
pub async fn sample(gateway: Arc<Gateway>) {
    let (clock, interval) = (gateway.kv().clock(), INTERVAL.as_secs());
    let mut before = Reading::of(&gateway);
    loop {
        let now = clock.physical().to_duration();
        // The half keeps a timer that fires early from taking a second sample.
        let second = ((now + INTERVAL / 2).as_secs() / interval + 1) * interval;
        runtime::pause(Duration::from_secs(second).saturating_sub(now)).await;
        let reading = Reading::of(&gateway);
        gateway.sessions.rates.add(reading.rates_since(&before, second));
        before = reading;
        // By then the other nodes have taken their samples, too.
        runtime::pause(INTERVAL / 10).await;
        runtime::within(INTERVAL / 4, gateway.sessions.copy_neighbours(second)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quantile_is_interpolated_in_its_bucket() {
        let buckets = |[a, b, c]: [f64; 3]| Buckets(vec![(1.0, a), (3.0, b), (f64::INFINITY, c)]);
        let recent = buckets([7.0, 13.0, 15.0]).since(&buckets([5.0; 3]));
        assert_eq!(
            [0.1, 0.5, 1.0].map(|share| recent.quantile(share)),
            [500.0, 2e3, 3e3].map(Some)
        );
        assert_eq!(buckets([0.0; 3]).quantile(0.5), None);
    }
}
