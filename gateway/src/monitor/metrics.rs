//! The metrics of a node for Prometheus. `metrics.txt` lists every name with its type and labels.

use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Context;

use prometheus::core::Collector;
use prometheus::{
    Counter, Gauge, GaugeVec, Histogram, HistogramOpts, IntCounterVec, Opts, Registry, TextEncoder,
};
use quorate_planner::allocator::allocations;
use quorate_planner::error::SqlState;
use quorate_proto::{Timestamp, pb, tls};

use super::process;
use crate::Gateway;

/// The upper bounds of the latency buckets, in seconds.
const BUCKETS: [f64; 14] =
    [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];
/// Errors that operators alert on. Their counters exist from the start, because Prometheus's
/// `increase()` misses the first sample of a series.
const ALERTED: [SqlState; 2] =
    [SqlState::CANNOT_CONNECT_NOW, SqlState::STATEMENT_COMPLETION_UNKNOWN];

fn options(name: &str, help: &str) -> Opts {
    Opts::new(name, help).namespace("quorate")
}

/// The name of a metric with its time in seconds, and what its values are divided by for that.
fn in_seconds(name: &str) -> (String, f64) {
    let renamed =
        |(unit, per_second)| Some((format!("{}_seconds", name.strip_suffix(unit)?), per_second));
    [("_us", 1e6), ("_ms", 1e3)].into_iter().find_map(renamed).unwrap_or((name.to_owned(), 1.0))
}

/// The metrics that sessions update.
#[derive(Debug)]
pub struct SessionMetrics {
    /// The latency of statements, without the commit that may follow.
    pub statements: Histogram,
    /// The latency of commits.
    pub commits: Histogram,
    /// The statements that other nodes have run.
    pub forwarded: AtomicU64,
    /// The statements that were forwarded, and then had to run here.
    pub returned: AtomicU64,
    /// The queries by key that needed no transaction.
    pub key_reads: AtomicU64,
    /// The statements of blocks that ran flat.
    pub flat: AtomicU64,
    errors: IntCounterVec,
    allocations: AtomicU64,
}

impl Default for SessionMetrics {
    fn default() -> Self {
        let histogram = |name, help| {
            let options = HistogramOpts::from(options(name, help)).buckets(BUCKETS.to_vec());
            Histogram::with_opts(options).expect("the name and the buckets are valid")
        };
        let errors = options("errors_total", "Errors told to clients, by SQLSTATE.");
        let errors = IntCounterVec::new(errors, &["sqlstate"]).expect("the names are valid");
        for state in ALERTED {
            errors.with_label_values(&[state.code()]);
        }
        let help = "How long statements took, without the commit that may follow.";
        Self {
            statements: histogram("statement_seconds", help),
            commits: histogram("commit_seconds", "How long commits took."),
            forwarded: AtomicU64::new(0),
            returned: AtomicU64::new(0),
            key_reads: AtomicU64::new(0),
            flat: AtomicU64::new(0),
            errors,
            allocations: AtomicU64::new(0),
        }
    }
}

impl SessionMetrics {
    /// Runs the work of a session, and counts its allocations.
    pub async fn counted<T>(&self, mut work: Pin<&mut impl Future<Output = T>>) -> T {
        let step = |context: &mut Context<'_>| {
            let (before, polled) = (allocations(), work.as_mut().poll(context));
            self.allocations.fetch_add(allocations() - before, Ordering::Relaxed);
            polled
        };
        std::future::poll_fn(step).await
    }

    /// The number of errors of all kinds.
    pub(super) fn error_count(&self) -> f64 {
        let families = self.errors.collect();
        let counters = families.iter().flat_map(|family| family.get_metric());
        counters.map(|metric| metric.get_counter().get_value()).sum()
    }

    /// Counts an error that is sent to a client.
    pub fn failed(&self, state: SqlState) {
        self.errors.with_label_values(&[state.code()]).inc();
    }
}

/// The metrics of one request to `/metrics`. Most are counted elsewhere, and are copied here.
pub(crate) struct Scrape(Registry);

#[expect(clippy::cast_precision_loss, reason = "Prometheus keeps samples as f64")]
impl Scrape {
    /// Collects the metrics of the gateway and of the node's certificates.
    pub fn of(gateway: &Gateway) -> Self {
        let scrape = Self(Registry::new());
        let sender = &gateway.kv().sender().metrics;
        let commits = &gateway.kv().commits;
        let cache = gateway.planner().cache_stats();
        let count = |n: &AtomicU64| n.load(Ordering::Relaxed);
        let counters = [
            ("rpc_rounds", count(&sender.rounds), "Rounds of requests to ranges."),
            ("rpc_calls", count(&sender.calls), "Calls to nodes."),
            ("rpc_remote_calls", count(&sender.remote_calls), "Calls to other nodes."),
            ("rpc_rerouted", count(&sender.rerouted), "Requests sent again to another node."),
            ("commits", count(&commits.committed), "Transactions that committed writes."),
            ("commits_in_ranges", count(&commits.in_ranges), "Commits in several ranges."),
            ("aborts", count(&commits.aborted), "Transactions refused at commit."),
            ("unknown_outcomes", count(&commits.unknown), "Commits that ended in 40003."),
            ("commit_clock_waits", count(&commits.clock_waits), "Commits that waited for a clock."),
            ("commit_consensus_rounds", count(&commits.consensus_rounds), "Rounds of consensus."),
            ("repeated_statements", count(&commits.repeated), "Statements run again unseen."),
            ("replayed_transactions", count(&commits.replayed), "Blocks run again unseen."),
            ("recoveries", count(&commits.recoveries), "Transactions of others that were ended."),
            (
                "session_allocations",
                count(&gateway.metrics.allocations),
                "Allocations of sessions.",
            ),
            ("key_reads", count(&gateway.metrics.key_reads), "Queries without a transaction."),
            ("flat_statements", count(&gateway.metrics.flat), "Short statements of blocks."),
            ("reference_reads", count(&gateway.kv().copies.reads), "Reads of tables in memory."),
            ("forwarded_statements", count(&gateway.metrics.forwarded), "Run by other nodes."),
            ("returned_statements", count(&gateway.metrics.returned), "Forwarded in vain."),
            ("inconsistencies", count(&gateway.checker.differences), "Found by checks here."),
            ("plan_cache_hits", cache.hits, "Statements planned before."),
            ("plan_cache_misses", cache.misses, "Statements planned anew."),
        ];
        for (name, value, help) in counters {
            scrape.counter(name, help, value as f64);
        }
        let failed = count(&gateway.backups.failures) as f64;
        scrape.counter("backup_failures", "Backups that have failed on this node.", failed);
        let failed = count(&gateway.backups.retention_failures) as f64;
        let help = "Runs of a schedule on this node that could not delete its old backups.";
        scrape.counter("backup_retention_failures", help, failed);
        let newest = Timestamp(count(&gateway.backups.newest)).to_duration().as_secs_f64();
        let help = "The newest backup made here or by a schedule, in seconds since 1970; or 0.";
        scrape.gauge("backup_timestamp_seconds", help, newest);
        scrape.counter("process_cpu_seconds", "CPU time of the process.", process::cpu_seconds());
        let resident = process::resident_bytes() as f64;
        scrape.gauge("process_resident_bytes", "Memory of the process.", resident);
        scrape.gauge("sessions", "Clients that are connected.", gateway.cancels.len() as f64);
        let queued = gateway.queue.waiting() as f64;
        scrape.gauge("queued_statements", "Transactions that wait for their start.", queued);
        let help = "Large queries of any gateway for which this node runs stages.";
        scrape.gauge(
            "distributed_queries",
            help,
            quorate_planner::stages::running_queries() as f64,
        );
        scrape.add(Ok(gateway.metrics.statements.clone()));
        scrape.add(Ok(gateway.metrics.commits.clone()));
        scrape.add(Ok(gateway.metrics.errors.clone()));
        let slots = gateway.slots.seen().slots;
        let kept = slots.iter().filter(|slot| !slot.is_lost);
        let lags = kept.map(|slot| (slot.name.clone(), slot.lag_us as f64 / 1e6));
        let help = "How far the confirmed position of a replication slot is behind.";
        scrape.gauges("slot_lag_seconds", help, "slot", lags);
        let lost = slots.iter().filter(|slot| slot.is_lost).count() as f64;
        scrape.gauge("slots_lost", "Replication slots whose changes were given up.", lost);
        let subscriptions = gateway.subscriptions.seen();
        let failing = subscriptions.iter().filter(|(_, status)| status.error.is_some()).count();
        scrape.gauge(
            "subscriptions_failing",
            "Subscriptions that stand at an error.",
            failing as f64,
        );
        let missing: u64 = subscriptions.iter().map(|(_, status)| status.missing_rows).sum();
        let help = "Changes that the subscriptions have found no row or no table for.";
        scrape.gauge("subscriptions_missing_rows", help, missing as f64);
        if let Some(certs) = tls::node_certs() {
            let expiry =
                certs.configs().validity.map(|validity| (validity.name, validity.not_after as f64));
            let help = "When a certificate in use expires, in seconds since 1970.";
            scrape.gauges("certificate_expiry_timestamp_seconds", help, "certificate", expiry);
        }
        scrape
    }

    /// Adds the cluster's prepared transactions.
    pub(super) fn add_prepared(
        &self,
        all: &[quorate_kvclient::prepared::Prepared],
        now: Timestamp,
    ) {
        let help = "Prepared transactions of the cluster that wait for their clients.";
        self.gauge("prepared_transactions", help, all.len() as f64);
        let oldest = all.iter().map(|prepared| prepared.age(now)).max().unwrap_or_default();
        let help = "The age of the oldest prepared transaction; or 0.";
        self.gauge("prepared_oldest_seconds", help, oldest.as_secs_f64());
    }

    /// Adds the metrics of the storage layer, and the last measured offsets of other nodes' clocks.
    pub fn add_node(&self, status: &pb::StatusResponse) {
        for metric in &status.described {
            let (name, divisor) = in_seconds(&format!("shard_{}", metric.name));
            match metric.counter {
                true => self.counter(&name, &metric.help, metric.value / divisor),
                false => self.gauge(&name, &metric.help, metric.value / divisor),
            }
        }
        type Value = fn(&pb::ClockOffset) -> f64;
        let clocks: [(&str, &str, Value); 4] = [
            ("offset_seconds", "Its clock minus this one's.", |seen| seen.offset_us as f64 / 1e6),
            ("offset_error_seconds", "How exact that is.", |seen| seen.error_us as f64 / 1e6),
            ("offset_age_seconds", "How old that is.", |seen| seen.age_ms as f64 / 1e3),
            ("refused", "1 if one of its readings was refused.", |seen| f64::from(seen.refused)),
        ];
        for (name, help, value) in clocks {
            let seen = status.clock_offsets.iter();
            let samples = seen.map(|seen| (seen.node_id.to_string(), value(seen)));
            self.gauges(&format!("shard_clock_{name}"), help, "node", samples);
        }
    }

    /// Encodes the metrics in the text exposition format.
    pub fn into_text(self) -> String {
        let text = TextEncoder::new().encode_to_string(&self.0.gather());
        text.expect("gathered families have a name and a sample")
    }

    /// A metric that the registry rejects is left out, so that the others are still served.
    fn add(&self, metric: prometheus::Result<impl Collector + 'static>) {
        if let Err(error) = metric.and_then(|metric| self.0.register(Box::new(metric))) {
            tracing::error!(%error, "a metric is left out");
        }
    }

    fn counter(&self, name: &str, help: &str, value: f64) {
        let options = options(&format!("{name}_total"), help);
        self.add(Counter::with_opts(options).inspect(|new| new.inc_by(value)));
    }

    fn gauge(&self, name: &str, help: &str, value: f64) {
        self.add(Gauge::with_opts(options(name, help)).inspect(|new| new.set(value)));
    }

    /// Adds a gauge with one sample for each value of a label.
    fn gauges(
        &self,
        name: &str,
        help: &str,
        label: &str,
        samples: impl IntoIterator<Item = (String, f64)>,
    ) {
        self.add(GaugeVec::new(options(name, help), &[label]).inspect(|new| {
            for (of, value) in samples {
                new.with_label_values(&[&of]).set(value);
            }
        }));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use quorate_kvclient::testing::{FakeNode, OneNode, TestClock};
    use quorate_services::schema::key_names::CatalogNames;
    use quorate_txn::clock::NodeClock;
    use quorate_txn::config::{MAX_CLOCK_OFFSET, SAFE_POINT_LAG};

    use super::*;

    fn gateway() -> Arc<Gateway> {
        let clock = Arc::new(NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET));
        let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
        Gateway::new(Arc::new(OneNode(node)), clock, Bytes::new(), SAFE_POINT_LAG)
    }

    fn with_offset() -> Scrape {
        let offset = pb::ClockOffset { node_id: 3, offset_us: -812_000, ..Default::default() };
        let scrape = Scrape::of(&gateway());
        scrape.add_prepared(&[], Timestamp::ZERO);
        scrape.add_node(&pb::StatusResponse { clock_offsets: vec![offset], ..Default::default() });
        scrape
    }

    /// The metrics of the storage layer, certificates and slots need a real node: the integration
    /// test `metrics` checks the whole list.
    #[tokio::test]
    async fn the_gateway_keeps_its_released_metrics() {
        let line = |family: &prometheus::proto::MetricFamily| {
            let kind = format!("{:?}", family.get_field_type()).to_lowercase();
            let labels = family.get_metric()[0].get_label().iter().map(|label| label.get_name());
            [family.get_name(), &kind].into_iter().chain(labels).collect::<Vec<_>>().join(" ")
        };
        let found: Vec<String> = with_offset().0.gather().iter().map(line).collect();
        let is_own = |line: &&str| {
            let needs_node = ["_shard_", "_certificate_", "_slot_"].map(|part| line.contains(part));
            line.ends_with(" node") || !needs_node.contains(&true)
        };
        assert_eq!(found, include_str!("metrics.txt").lines().filter(is_own).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn a_bucket_counts_latencies_up_to_its_bound() {
        let gateway = gateway();
        for us in [400, 500, 501, 30_000_000] {
            gateway.metrics.statements.observe(std::time::Duration::from_micros(us).as_secs_f64());
        }
        gateway.metrics.failed(SqlState::SERIALIZATION_FAILURE);
        let text = Scrape::of(&gateway).into_text();
        for line in [
            "quorate_statement_seconds_bucket{le=\"0.0005\"} 2",
            "quorate_statement_seconds_bucket{le=\"0.001\"} 3",
            "quorate_statement_seconds_bucket{le=\"10\"} 3",
            "quorate_statement_seconds_bucket{le=\"+Inf\"} 4",
            "quorate_statement_seconds_sum 30.001401",
            "quorate_commit_seconds_count 0",
            "quorate_errors_total{sqlstate=\"40001\"} 1",
            "quorate_errors_total{sqlstate=\"40003\"} 0",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} in {text}");
        }
    }

    #[tokio::test]
    async fn an_offset_has_its_node_as_a_label() {
        let text = with_offset().into_text();
        assert!(text.contains("quorate_shard_clock_offset_seconds{node=\"3\"} -0.812\n"), "{text}");
        assert!(text.contains("\nquorate_commits_total 0\n") && !text.contains("_us{"));
    }
}
