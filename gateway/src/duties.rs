//! All background tasks of a gateway. [`quorate_services::tasks`] runs them.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use quorate_kvclient::runtime;
use quorate_maintenance::consistency::Schedule;
use quorate_planner::catalog::Work;
use quorate_planner::error::SqlResult;
use quorate_replication::slots::WATCH_INTERVAL;
use quorate_services::config::{
    CATALOG_REFRESH_INTERVAL, REFERENCE_POLL_INTERVAL, STATISTICS_POLL_INTERVAL,
};
use quorate_services::tasks::Place::{self, EveryNode, OneNode};
use quorate_services::tasks::{Round, Task};
use tokio_util::task::AbortOnDropHandle;

use crate::config::{
    CLAIM_INTERVAL, LEAK_SEARCH_INTERVAL, MAINTENANCE_INTERVAL, SWEEP_INTERVAL, TIMETABLE_INTERVAL,
};
use crate::executor::system_duration;
use crate::{Gateway, cron, expiry, subscriber};

/// The pause between two looks at whether the level can be stored. Statements may wait for that.
const UPGRADE_INTERVAL: Duration = Duration::from_secs(1);

/// The running tasks of a gateway. They end when this is dropped.
pub struct Duties {
    gateway: Arc<Gateway>,
    running: Vec<AbortOnDropHandle<()>>,
}

impl Duties {
    /// Starts only the tasks without which no statement runs.
    pub fn of_reader(gateway: &Arc<Gateway>) -> Self {
        let mut duties = Self::refreshing(gateway);
        // No other gateway runs, so each alteration is abandoned. One may delay the level.
        duties.add("end abandoned changes", EveryNode, UPGRADE_INTERVAL, |gateway, ()| {
            Box::pin(async {
                let catalog = gateway.catalog.current();
                let unfinished = catalog.tables().filter(|_| catalog.level().is_none());
                let works = Vec::from_iter(unfinished.filter_map(|table| {
                    table.alteration().or(table.held.then_some(Work::Held(table.id)))
                }));
                for work in works {
                    gateway.schema.roll_back(work).await;
                }
                Ok(())
            })
        });
        duties.add_upgrade(EveryNode);
        duties
    }

    fn refreshing(gateway: &Arc<Gateway>) -> Self {
        let mut duties = Self { gateway: gateway.clone(), running: Vec::new() };
        duties.add("refresh the catalog", EveryNode, CATALOG_REFRESH_INTERVAL, |gateway, ()| {
            Box::pin(async {
                gateway.check_clock()?;
                gateway.catalog.refresh().await.map(drop)
            })
        });
        duties
    }

    /// Starts all tasks.
    pub fn start(gateway: &Arc<Gateway>) -> Self {
        let mut duties = Self::refreshing(gateway);
        duties.add_those_of_the_node();
        duties.add_those_of_the_cluster();
        duties.add("claim tasks", EveryNode, CLAIM_INTERVAL, |gateway, ()| {
            gateway.tasks.claim().boxed()
        });
        duties
    }

    fn add<S: Default + Send + 'static>(
        &mut self,
        name: &'static str,
        place: Place,
        interval: Duration,
        round: Round<Gateway, S>,
    ) {
        // Job 1 stands for the moves of replicas.
        let task = Task { id: self.running.len() as u64 + 2, name, place, interval };
        let gateway = self.gateway.clone();
        let keep = async move { gateway.tasks.keep(task, &gateway, round).await };
        self.running.push(AbortOnDropHandle::new(runtime::spawn(keep)));
    }

    /// Once the level is stored, a round only looks for stale indexes, which a restore may bring.
    fn add_upgrade(&mut self, place: Place) {
        self.add("finish upgrades", place, UPGRADE_INTERVAL, |gateway, ()| {
            gateway.schema.upgrade().map(|done| done.map(drop)).boxed()
        });
    }

    fn add_those_of_the_node(&mut self) {
        self.add("load reference tables", EveryNode, REFERENCE_POLL_INTERVAL, |gateway, all| {
            gateway.schema.keep_copies(all, true).boxed()
        });
        self.add("load statistics", EveryNode, STATISTICS_POLL_INTERVAL, |gateway, ()| {
            gateway.analyzer.load().map(Ok).boxed()
        });
        self.add("gather statistics", EveryNode, STATISTICS_POLL_INTERVAL, |gateway, watch| {
            Box::pin(async {
                gateway.analyzer.analyze_due(watch).await;
                gateway.analyzer.forget_dropped(watch).await
            })
        });
        self.add("watch slots", EveryNode, WATCH_INTERVAL, |gateway, is_idle| {
            watch_slots(gateway, is_idle).boxed()
        });
        self.add("run subscriptions", EveryNode, Duration::ZERO, |gateway, workers| {
            subscriber::supervise(gateway, workers).boxed()
        });
        self.add("keep history for backups", EveryNode, MAINTENANCE_INTERVAL, |gateway, held| {
            gateway.backups.hold_history(held).boxed()
        });
        self.add(
            "free what failed changes left",
            EveryNode,
            MAINTENANCE_INTERVAL,
            |gateway, is_due| {
                Box::pin(async {
                    *is_due |= gateway.schema.take_suspicion();
                    *is_due = *is_due && !gateway.collect_garbage(true).await?;
                    Ok(())
                })
            },
        );
    }

    fn add_those_of_the_cluster(&mut self) {
        self.add("fence off silent nodes", OneNode, MAINTENANCE_INTERVAL, |gateway, ()| {
            gateway.schema.barrier().fence_silent_nodes().boxed()
        });
        self.add("freeze reference tables", OneNode, REFERENCE_POLL_INTERVAL, |gateway, all| {
            gateway.schema.keep_copies(all, false).boxed()
        });
        self.add_upgrade(OneNode);
        self.add("end abandoned changes", OneNode, MAINTENANCE_INTERVAL, |gateway, orphans| {
            gateway.schema.check_abandoned(orphans).map(Ok).boxed()
        });
        self.add(
            "drop abandoned temporary tables",
            OneNode,
            MAINTENANCE_INTERVAL,
            |gateway, seen| gateway.schema.check_dead_sessions(seen).boxed(),
        );
        self.add("undo abandoned restores", OneNode, MAINTENANCE_INTERVAL, |gateway, dead| {
            gateway.markers.check_dead_restores(dead).boxed()
        });
        self.add("free dropped storage", OneNode, MAINTENANCE_INTERVAL, |gateway, searches_at| {
            free_storage(gateway, searches_at).boxed()
        });
        self.add("delete stream records", OneNode, SWEEP_INTERVAL, |gateway, ()| {
            gateway.slots.sweep().boxed()
        });
        self.add("train vector indexes", OneNode, MAINTENANCE_INTERVAL, |gateway, rests| {
            gateway.schema.train_outgrown(rests).boxed()
        });
        self.add("start scheduled backups", OneNode, MAINTENANCE_INTERVAL, |gateway, dead| {
            gateway.backups.start_due(&gateway.builds, dead).boxed()
        });
        self.add("start the expiry of rows", OneNode, TIMETABLE_INTERVAL, |gateway, runs| {
            expiry::start_due(gateway, runs).boxed()
        });
        self.add("start jobs of pg_cron", OneNode, TIMETABLE_INTERVAL, |gateway, runs| {
            cron::start_due(gateway, runs).boxed()
        });
        self.add("start scheduled checks", OneNode, MAINTENANCE_INTERVAL, |gateway, checks| {
            let interval = system_duration(&gateway.catalog.current(), "quorate.check_interval");
            Schedule::look(checks, &gateway.checker, &gateway.jobs, interval).map(Ok).boxed()
        });
        self.add("free abandoned advisory locks", OneNode, SWEEP_INTERVAL, |gateway, ()| {
            gateway.kv.sweep_advisory_locks(SWEEP_INTERVAL).boxed()
        });
    }
}

/// Until a node has read the slots, it collects no old versions.
async fn watch_slots(gateway: &Gateway, is_idle: &mut bool) -> SqlResult<()> {
    if *is_idle {
        runtime::pause(MAINTENANCE_INTERVAL - WATCH_INTERVAL).await;
    }
    gateway.slots.look(|catalog| system_duration(catalog, "quorate.max_slot_age")).await?;
    *is_idle = gateway.slots.seen().slots.is_empty();
    Ok(())
}

async fn free_storage(gateway: &Gateway, searches_at: &mut Duration) -> SqlResult<()> {
    let now = gateway.kv.clock().monotonic();
    if gateway.collect_garbage(now >= *searches_at).await? {
        *searches_at = now + LEAK_SEARCH_INTERVAL;
    }
    Ok(())
}
