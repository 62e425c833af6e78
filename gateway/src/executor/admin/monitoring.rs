//! What all nodes have measured: `SHOW STATEMENTS`, `EXPLAIN STATEMENT`, `SHOW RATES` and
//! `SHOW EVENTS`.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_planner::catalog::roles::predefined::READ_ALL_STATS;
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::keyenc::Datum;
use quorate_planner::parse::StatementKind;
use quorate_proto::{Timestamp, pb};

use super::Admin;
use super::cluster::id;
use crate::executor::privileges::role_id;
use crate::executor::reporting::rows_of;
use crate::executor::rows::{int8, timestamptz};
use crate::executor::{Executor, Hello};
use crate::monitor::latencies::percentile;

type Rows = Vec<Vec<Datum<'static>>>;

/// A figure with three decimals.
fn rounded(figure: f64) -> Datum<'static> {
    Datum::Float8((figure * 1e3).round() / 1e3)
}

impl Admin<'_> {
    /// Whether the current role has the rights of another one.
    fn acts_for(&self, user: &str) -> bool {
        let privileges = self.privileges();
        let user = role_id(&privileges.catalog, user, false);
        privileges.catalog.access().has_rights_of(privileges.role, user)
    }

    pub(super) fn reads_all_stats(&self) -> bool {
        let privileges = self.privileges();
        privileges.catalog.access().has_rights_of(privileges.role, READ_ALL_STATS)
    }

    pub(super) async fn statement_rows(&self, is_verbose: bool) -> Rows {
        let request = pb::SessionsRequest { statements: true, ..Default::default() };
        let answers = self.gateway.sessions.ask_all(request).await;
        let sees_all = self.reads_all_stats();
        let mut by_id = BTreeMap::<u64, pb::StatementTotals>::new();
        for more in answers.into_iter().flat_map(|answer| answer.statements) {
            let sum = by_id.entry(more.id).or_default();
            (sum.calls, sum.rows) = (sum.calls + more.calls, sum.rows + more.rows);
            sum.failures += more.failures;
            sum.retries += more.retries;
            sum.lock_ms += more.lock_ms;
            sum.commit_ms += more.commit_ms;
            for (bucket, count) in more.latencies {
                *sum.latencies.entry(bucket).or_default() += count;
            }
            sum.last_error = std::mem::take(&mut sum.last_error).max(more.last_error);
            (sum.total_ms, sum.max_ms) =
                (sum.total_ms + more.total_ms, sum.max_ms.max(more.max_ms));
            (sum.id, sum.user, sum.database, sum.text) =
                (more.id, more.user, more.database, more.text);
        }
        let mut all = Vec::from_iter(by_id.into_values());
        all.retain(|sum| sees_all || self.acts_for(&sum.user));
        all.sort_by(|a, b| b.total_ms.total_cmp(&a.total_ms));
        #[expect(clippy::cast_precision_loss, reason = "figures for people: 53 bits will do")]
        let row = |sum: pb::StatementTotals| {
            let mean = sum.total_ms / (sum.calls + sum.failures) as f64;
            let times = [sum.total_ms, mean, sum.max_ms].map(rounded);
            let counts = BTreeMap::from_iter(sum.latencies);
            let time = |percent| percentile(&counts, percent).map(|time| time.min(sum.max_ms));
            let mut details =
                Vec::from([50, 95, 99].map(|of| time(of).map_or(Datum::Null, rounded)));
            details.extend([Datum::Int(sum.retries), rounded(sum.lock_ms), rounded(sum.commit_ms)]);
            let error = if sum.failures == 0 { Datum::Null } else { sum.last_error.into() };
            let texts = [sum.user, sum.database, sum.text].map(Datum::from);
            [
                &[int8(sum.id)][..],
                &texts,
                &[sum.calls, sum.rows].map(Datum::Int),
                &times,
                &[Datum::Int(sum.failures), error],
                if is_verbose { &details } else { &[] },
            ]
            .concat()
        };
        all.into_iter().map(row).collect()
    }

    /// Plans the slowest execution of a listed statement again, as its user. The plan shows values.
    pub(super) async fn statement_plan(&self, id: u64) -> Result<Rows, SqlError> {
        let request = pb::SessionsRequest { example_of: id, ..Default::default() };
        let answers = self.gateway.sessions.ask_all(request).await;
        let found = answers.into_iter().flat_map(|answer| answer.statements);
        let slowest = found.max_by(|a, b| a.max_ms.total_cmp(&b.max_ms)).ok_or_else(|| {
            SqlError::new(SqlState::UNDEFINED_OBJECT, format!("statement {id} does not exist"))
                .with_hint("SHOW STATEMENTS lists the statements.")
        })?;
        if !self.acts_for(&slowest.user) {
            self.privileges().check_superuser("see the plans of other roles")?;
        }
        let settings = vec![(String::from("search_path"), slowest.search_path)];
        let hello = Hello { user: slowest.user, database: slowest.database, settings };
        let mut session = Executor::open(self.gateway.clone(), hello)?;
        match session.split(&format!("EXPLAIN (GENERIC_PLAN) {}", slowest.example)).as_deref() {
            Ok([only]) if matches!(only.kind, StatementKind::Plan) => {
                rows_of(session, only.clone()).await
            }
            _ => Err(SqlError::unsupported("the plan of this statement")),
        }
    }

    pub(super) async fn rate_rows(&self) -> Rows {
        let request = pb::SessionsRequest { rates: true, ..Default::default() };
        let mut all = Vec::new();
        for answer in self.gateway.sessions.histories(request).await {
            all.extend(answer.rates.into_iter().map(|rates| (answer.node_id, rates)));
        }
        all.sort_by_key(|(node, rates)| (rates.second, *node));
        all.dedup_by_key(|(node, rates)| (rates.second, *node));
        let row = |(node, rates): (u64, pb::Rates)| {
            let at = Timestamp::from_duration(Duration::from_secs(rates.second));
            let counts = [rates.statements, rates.commits, rates.errors].map(rounded);
            let latencies = [rates.p50_ms, rates.p99_ms, rates.commit_p99_ms];
            let latencies = latencies.map(|millis| millis.map_or(Datum::Null, rounded));
            let process = [rounded(rates.cores), int8(rates.memory_bytes)];
            [&[timestamptz(Some(at)), id(node)][..], &counts, &latencies, &process].concat()
        };
        all.into_iter().map(row).collect()
    }

    pub(super) async fn event_rows(&self) -> Rows {
        let request = pb::SessionsRequest { events: true, ..Default::default() };
        let mut all = Vec::new();
        for answer in self.gateway.sessions.histories(request).await {
            all.extend(answer.events.into_iter().map(|event| (answer.node_id, event)));
        }
        all.sort_by(|a, b| (a.1.at, a.0, &a.1.description).cmp(&(b.1.at, b.0, &b.1.description)));
        all.dedup();
        let row = |(node, pb::Event { at, user, description })| {
            let user = if user.is_empty() { Datum::Null } else { user.into() };
            vec![timestamptz(Some(Timestamp(at))), id(node), user, description.into()]
        };
        all.into_iter().rev().map(row).collect()
    }
}
