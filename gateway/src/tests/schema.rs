//! Schema changes with concurrent transactions: which nodes are asked, waited for or fenced off,
//! and what happens to an abandoned index.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_kvclient::testing::{Book, FakeNode, FaultKind, TestClock};
use quorate_kvclient::{History, SqlSide, Txn, runtime};
use quorate_planner::catalog::names::Names;
use quorate_planner::catalog::{CatalogChange, KeyDescription, catalog_span};
use quorate_planner::ddl::indexes::IndexOp;
use quorate_planner::ddl::{DdlOp, Step};
use quorate_planner::error::{SqlError, SqlState};
use quorate_planner::infoschema;
use quorate_planner::kv::{KvTxn, ScanProgram, TableMode, WriteOp};
use quorate_planner::names::QualifiedName;
use quorate_planner::parse::StatementKind;
use quorate_proto::pb::range_request::Body;
use quorate_proto::{NodeId, Timestamp, pb};
use quorate_services::before_epochs::CATALOG_LEASE;
use quorate_services::schema::abandoned::Orphans;
use quorate_services::schema::fencing;
use quorate_services::schema::pins::Pin;
use quorate_services::schema::reading::read;
use quorate_txn::clock::NodeClock;
use quorate_txn::config::{MAX_CLOCK_OFFSET, SAFE_POINT_LAG};
use quorate_txn::injected_bugs::Bug;

use crate::Gateway;
use crate::executor::{Executor, Hello, Situation};

mod before_epochs;
mod epochs;
mod switch;

struct NoSql;

impl SqlSide for NoSql {
    fn describe(&self, _: &[u8]) -> Option<KeyDescription> {
        None
    }

    fn history(&self, _: &[u8]) -> Option<History> {
        None
    }

    fn had_storage(&self, _: &[u8], _: Option<&[u8]>) -> Result<bool, SqlError> {
        Ok(true)
    }

    fn run_program(
        &self,
        program: &ScanProgram,
        rows: &[(Bytes, Bytes)],
    ) -> Result<(Bytes, bool), SqlError> {
        quorate_services::schema::key_names::run_bytes(program.bytes(), rows)
    }
}

struct Cluster {
    physical: Arc<TestClock>,
    nodes: BTreeMap<u64, Arc<FakeNode>>,
    gateway: Arc<Gateway>,
}

/// The first node leads all ranges; the gateway's address book has only the `known` nodes.
fn cluster(count: u64, known: &[u64]) -> Cluster {
    let cluster = cluster_before_epochs(count, known);
    cluster.nodes.keys().for_each(|node| cluster.begin_next_epoch(*node));
    cluster
}

fn cluster_before_epochs(count: u64, known: &[u64]) -> Cluster {
    let physical = TestClock::new();
    let clock = Arc::new(NodeClock::new(physical.clone(), Timestamp::ZERO, MAX_CLOCK_OFFSET));
    let node = |id| (id, FakeNode::before_epochs(NodeId(id), clock.clone(), Arc::new(NoSql)));
    let nodes: BTreeMap<u64, Arc<FakeNode>> = (1..=count).map(node).collect();
    *nodes[&1].registered.lock() = (1..=count).collect();
    let gateway = gateway_of(1, &nodes, known, clock);
    Cluster { physical, nodes, gateway }
}

fn gateway_of(
    node_id: u64,
    nodes: &BTreeMap<u64, Arc<FakeNode>>,
    known: &[u64],
    clock: Arc<NodeClock>,
) -> Arc<Gateway> {
    let book = Book {
        this_node: Some(NodeId(node_id)),
        nodes: nodes.iter().map(|(id, node)| (NodeId(*id), node.clone())).collect(),
        known: Mutex::new(known.iter().map(|id| NodeId(*id)).collect()),
        epochs: nodes[&node_id].epochs.clone(),
    };
    Gateway::new(Arc::new(book), clock, Bytes::new(), SAFE_POINT_LAG)
}

fn ddl(sql: &str) -> DdlOp {
    let mut statement = quorate_planner::parse::parse(sql).unwrap().remove(0);
    statement.kind.resolve_names(Names::UNKNOWN).unwrap();
    match statement.kind {
        StatementKind::Ddl(op) => op,
        other => panic!("{other:?}"),
    }
}

impl Cluster {
    fn begin_next_epoch(&self, node_id: u64) {
        let node = &self.nodes[&node_id];
        let epoch = node.begin_next_epoch();
        self.nodes[&1].set_epoch_state(node.epochs.state(epoch.node).unwrap());
    }

    /// Commits a catalog change like a gateway that dies right afterwards.
    async fn change_and_die(&self, op: &DdlOp) {
        let kv = self.gateway.kv();
        let txn = Txn::begin(kv.clone(), true);
        let catalog = read(&txn).await.unwrap();
        let mut next = 900;
        let mut ids = || {
            next += 1;
            next
        };
        self.commit(txn, op.direct_change(&catalog, &mut ids, Timestamp(1)).unwrap()).await;
    }

    async fn commit(&self, txn: Txn, change: CatalogChange) {
        let kv = self.gateway.kv();
        for write in change.writes {
            txn.write(write).unwrap();
        }
        kv.clone().commit(txn.intent().unwrap()).await.unwrap();
    }

    fn writer(&self, key: &'static str) -> Txn {
        let txn = Txn::begin(self.gateway.kv().clone(), true);
        txn.write(WriteOp::put([b"\x03", key.as_bytes()].concat(), "1")).unwrap();
        txn
    }

    /// The pin of a transaction that writes a table.
    fn writer_of(&self, table: &str) -> Pin {
        let store = self.gateway.catalog();
        let (pin, id) =
            (store.pin(), store.current().table(&QualifiedName::public(table)).unwrap().id);
        assert!(pin.right().add_uses(&store.committed(), &[(id, TableMode::RowExclusive)]));
        pin
    }

    fn building(&self) -> usize {
        let catalog = self.gateway.catalog().current();
        let indexes = catalog.tables().flat_map(|table| table.indexes.clone());
        indexes.filter(|index| index.is_being_built()).count()
    }
}

/// The barrier asks every node that the meta range has registered, also one the gateway's own
/// address book does not hold yet.
#[tokio::test]
async fn a_node_that_has_just_joined_is_asked_too() {
    let cluster = cluster(2, &[1]);
    cluster.gateway.schema.change(ddl("create table t (a int)")).await.unwrap();
    assert_eq!(*cluster.nodes[&2].barriers.lock(), [1]);
}

/// D1
#[tokio::test]
async fn another_gateway_goes_on_with_an_index_whose_builder_died() {
    let cluster = cluster(1, &[1]);
    let gateway = &cluster.gateway;
    gateway.schema.change(ddl("create table t (a int)")).await.unwrap();
    let DdlOp::Index(IndexOp::Create(mut index)) = ddl("create index i on t (a)") else { panic!() };
    index.online = true;
    cluster.change_and_die(&DdlOp::Index(IndexOp::Create(index))).await;
    gateway.catalog().refresh().await.unwrap();
    let mut orphans = Orphans::new();
    gateway.schema.check_abandoned(&mut orphans).await;
    cluster.physical.advance(Duration::from_secs(60));
    gateway.schema.check_abandoned(&mut orphans).await;
    while !gateway.builds.tables().is_empty() {
        tokio::task::yield_now().await;
    }
    assert_eq!(cluster.building(), 0);
    assert!(gateway.catalog().current().index(&QualifiedName::public("i")).is_some());
}

/// A table's earlier storage can be determined for as long as its rows are kept.
#[tokio::test]
async fn the_catalog_is_kept_for_as_long_as_any_table() {
    let cluster = cluster(1, &[1]);
    let windows = async || {
        cluster.gateway.catalog().refresh().await.unwrap();
        cluster.gateway.catalog().gc_windows().unwrap()
    };
    cluster.gateway.schema.change(ddl("create table t (a int)")).await.unwrap();
    assert!(windows().await.is_empty(), "it has the cluster's window");
    for (name, window) in [("u", "2 hours"), ("v", "1 hour")] {
        let table = format!("create table {name} (a int) with (gc_window = '{window}')");
        cluster.gateway.schema.change(ddl(&table)).await.unwrap();
    }
    let windows = windows().await;
    assert_eq!(windows.len(), 3);
    let hours = |hours: u64| Duration::from_secs(hours * 3600);
    assert!(windows.contains(&(catalog_span(), hours(2))), "{windows:?}");
    assert!(windows.iter().any(|(_, window)| *window == hours(1)), "{windows:?}");
}

#[tokio::test]
async fn a_partition_is_kept_for_the_window_of_its_nearest_ancestor() {
    let cluster = cluster(1, &[1]);
    for sql in [
        "create table p (a int) partition by list (a) with (gc_window = '2 hours')",
        "create table plain partition of p default",
        "create table q (a int) partition by list (a) with (gc_window = '2 hours')",
        "create table r partition of q default partition by list (a) with (gc_window = '1 hour')",
        "create table short partition of r default",
    ] {
        cluster.gateway.schema.change(ddl(sql)).await.unwrap();
    }
    let catalog = cluster.gateway.catalog().refresh().await.unwrap();
    let windows = cluster.gateway.catalog().gc_windows().unwrap();
    for (name, hours) in [("plain", 2), ("short", 1)] {
        let spans = catalog.table(&QualifiedName::public(name)).unwrap().spans();
        let found = windows.iter().filter(|(span, _)| spans.contains(span));
        let found = Vec::from_iter(found.map(|(_, window)| window.as_secs() / 3600));
        assert_eq!(found, [hours], "{name}");
    }
}

/// D6: a refresh reads and decodes only what has changed, deletes included.
#[tokio::test]
async fn only_the_changes_of_the_catalog_are_read() {
    let cluster = cluster(1, &[1]);
    let (store, changer) = (cluster.gateway.catalog(), &cluster.gateway.schema);
    for sql in ["create table kept (a int)", "create table dropped (a int)"] {
        changer.change(ddl(sql)).await.unwrap();
    }
    let before = store.refresh().await.unwrap();
    assert!(Arc::ptr_eq(&before, &store.refresh().await.unwrap()));
    cluster.change_and_die(&ddl("drop table dropped")).await;
    let after = store.refresh().await.unwrap();
    assert!(after.table(&QualifiedName::public("dropped")).is_none());
    assert!(Arc::ptr_eq(
        before.table(&QualifiedName::public("kept")).unwrap(),
        after.table(&QualifiedName::public("kept")).unwrap()
    ));
}

/// D9
#[tokio::test]
async fn a_change_reaches_every_gateway_without_a_read() {
    let cluster = cluster(2, &[1, 2]);
    let (leader, changer) = (&cluster.nodes[&1], &cluster.gateway.schema);
    let other = gateway_of(2, &cluster.nodes, &[1], cluster.gateway.kv().clock().clone());
    changer.change(ddl("create table t (a int)")).await.unwrap();
    other.catalog().refresh().await.unwrap();
    let last_delta = || cluster.nodes[&2].deltas.lock().pop().unwrap();

    leader.log.lock().clear();
    changer.change(ddl("alter table t add b int")).await.unwrap();
    other.catalog().adopt_delta(&last_delta());
    // The scan lists the gateways that are fenced off.
    assert_eq!(*leader.log.lock(), ["commit", "scan"]);
    assert_eq!(
        other.catalog().current().table(&QualifiedName::public("t")).unwrap().columns.len(),
        3
    );

    // A comment does not raise the version, so only the timestamps show that a copy lacks it.
    let version = other.catalog().current().version();
    changer.change(ddl("comment on table t is 'missed'")).await.unwrap();
    changer.change(ddl("create table u (a int)")).await.unwrap();
    other.catalog().adopt_delta(&last_delta());
    assert_eq!(other.catalog().current().version(), version);
}

/// Two gateways change one table, and the second has not heard of the first's change. Returns the
/// number of the new columns that are stored.
async fn columns_added_by_two_gateways() -> usize {
    let cluster = cluster(2, &[1, 2]);
    let other = gateway_of(2, &cluster.nodes, &[1], cluster.gateway.kv().clock().clone());
    cluster.gateway.schema.change(ddl("create table t (a int primary key)")).await.unwrap();
    other.catalog().refresh().await.unwrap();
    // A gateway relies on its copy only when it knows the cluster's format.
    other.cluster.report().await.unwrap();
    cluster.gateway.schema.change(ddl("alter table t add b int")).await.unwrap();
    other.schema.change(ddl("alter table t add c int")).await.unwrap();
    // An outdated copy does not decide an error either.
    cluster.gateway.schema.change(ddl("alter table t rename c to d")).await.unwrap();
    let stored = read(&Txn::begin(other.kv().clone(), true)).await.unwrap();
    stored.table(&QualifiedName::public("t")).unwrap().columns.len() - 1
}

/// D9
#[tokio::test]
async fn a_change_from_an_outdated_copy_is_computed_again() {
    assert_eq!(columns_added_by_two_gateways().await, 2);
    Bug::CopyUnchecked.inject();
    assert_eq!(columns_added_by_two_gateways().await, 1, "the planted mistake is found");
}

const NOT_YET: Duration = Duration::from_secs(3);
const SOON: Duration = Duration::from_secs(20);

/// P6: after `40003` a copy of the commit may still be admitted, so the barrier waits until the
/// anchor has reported the outcome.
#[tokio::test]
async fn a_commit_that_ended_unknown_holds_off_a_schema_change_until_it_is_settled() {
    let cluster = cluster(1, &[1]);
    let store = cluster.gateway.catalog();
    store.refresh().await.unwrap();
    let pin = store.pin();
    let txn = cluster.writer("a");
    cluster.nodes[&1].set_fault(Some(Box::new(|body| match body {
        Body::Read(_) | Body::Scan(_) => FaultKind::Pass,
        _ => FaultKind::LoseRequest,
    })));
    let error = cluster.gateway.commit(&txn, &pin, None).await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::STATEMENT_COMPLETION_UNKNOWN);
    drop(pin);
    assert!(runtime::within(NOT_YET, store.barrier(1)).await.is_none(), "a copy may come");
    cluster.nodes[&1].set_fault(None);
    runtime::within(SOON, store.barrier(1)).await.expect("it is settled").unwrap();
}

async fn run_all(session: &mut Executor, text: &str) -> Result<(), SqlError> {
    for statement in session.split(text)? {
        let ready = session.prepare(statement, &[]).await?;
        drop(session.run(&ready, Default::default(), Situation::default()).await?);
    }
    Ok(())
}

#[tokio::test]
async fn a_commit_that_is_not_announced_keeps_the_state_of_its_session() {
    let cluster = cluster(1, &[1]);
    let (user, database) = (String::from("t"), cluster.gateway.database().to_owned());
    let hello = Hello { user, database, settings: Vec::new() };
    let mut session = Executor::open(cluster.gateway.clone(), hello).unwrap();
    let block = "BEGIN; SET application_name = 'kept'; DECLARE held CURSOR WITH HOLD FOR SELECT 1;
        CREATE TABLE t (a int)";
    run_all(&mut session, block).await.unwrap();
    let mut is_committed = false;
    cluster.nodes[&1].set_fault(Some(Box::new(move |body| match body {
        Body::Read(_) | Body::Scan(_) if is_committed => FaultKind::LoseRequest,
        Body::Commit(commit) => {
            is_committed |= commit.writes.iter().any(|write| catalog_span().contains(&write.key));
            FaultKind::Pass
        }
        _ => FaultKind::Pass,
    })));
    let error = run_all(&mut session, "COMMIT").await.unwrap_err();
    assert!(error.message.starts_with("the change is committed"), "{error}");
    session.fail();
    cluster.nodes[&1].set_fault(None);
    assert_eq!(session.settings.get("application_name").unwrap(), "kept");
    run_all(&mut session, "CLOSE held").await.unwrap();
}

/// The barrier also waits if the client disconnected in the middle of the commit.
#[tokio::test]
async fn a_commit_that_nobody_waits_for_holds_off_a_schema_change() {
    let cluster = cluster(1, &[1]);
    let store = cluster.gateway.catalog();
    store.refresh().await.unwrap();
    let pin = store.pin();
    let txn = cluster.writer("a");
    cluster.nodes[&1].hold_answers(Box::new(|body| matches!(body, Body::Commit(_))));
    let commit = cluster.gateway.commit(&txn, &pin, None);
    assert!(runtime::within(Duration::from_millis(200), commit).await.is_none());
    assert!(cluster.nodes[&1].log.lock().contains(&"commit"));
    drop(pin);
    assert!(runtime::within(NOT_YET, store.barrier(1)).await.is_none(), "it is under way");
    cluster.nodes[&1].release();
    runtime::within(SOON, store.barrier(1)).await.expect("it has ended").unwrap();
}

/// Whether a writer of `t` may commit after a change that took no lock.
async fn outlasts(change: &str) -> bool {
    let cluster = cluster(1, &[1]);
    let tables = "create table p (a int primary key); create table t (a int primary key) \
        partition by list (a); create table t1 partition of t default; create table u (a int)";
    for sql in tables.split(';') {
        cluster.gateway.schema.change(ddl(sql)).await.unwrap();
    }
    let pin = cluster.writer_of("t");
    cluster.gateway.schema.change(ddl(change)).await.unwrap();
    pin.begin_commit().is_ok()
}

/// D4
#[tokio::test]
async fn a_barrier_revokes_only_the_pins_that_its_change_disturbs() {
    for change in ["create table v (a int)", "drop table u", "alter table p add b int"] {
        assert!(outlasts(change).await, "{change}");
    }
    let foreign_key = "alter table u add foreign key (a) references t not valid";
    for change in ["alter table t add b int", "truncate t1", foreign_key] {
        assert!(!outlasts(change).await, "{change}");
    }
    Bug::PinsCarriedOver.inject();
    assert!(outlasts("truncate t1").await, "the planted mistake is found");
}

/// A builder that has paused must neither publish nor take back the next rewrite of its table.
#[tokio::test]
async fn a_step_belongs_to_one_rewrite() {
    let cluster = cluster(1, &[1]);
    let gateway = &cluster.gateway;
    gateway.schema.change(ddl("create table t (a int)")).await.unwrap();
    let mut next_id = 900_000;
    let mut begin = async || {
        let catalog = gateway.catalog().refresh().await.unwrap();
        next_id += 1;
        let op = ddl("alter table t alter a type text");
        let system = &infoschema::System;
        let change = op.apply(&catalog, system, &mut || next_id, Timestamp(1)).unwrap();
        let work = change.work.unwrap();
        cluster.commit(Txn::begin(gateway.kv().clone(), true), change).await;
        work
    };
    let first = begin().await;
    gateway.schema.roll_back(first).await;
    let second = begin().await;
    let catalog = gateway.catalog().refresh().await.unwrap();
    let writes =
        |step: Step| step.direct_change(&catalog, Timestamp(2)).map(|change| change.writes.len());
    assert_eq!(writes(Step::Finish(first)).unwrap_err().sqlstate, SqlState::SERIALIZATION_FAILURE);
    assert_eq!(writes(Step::TakeBack(first)).unwrap(), 0);
    assert!(writes(Step::Finish(second)).unwrap() > 0);
}

/// D1: a transaction that still reads an index must not meet rows of writers that no longer
/// maintain it.
#[tokio::test]
async fn an_index_is_dropped_in_two_steps_and_others_take_the_second() {
    let cluster = cluster(1, &[1]);
    let (gateway, barriers) = (&cluster.gateway, &cluster.nodes[&1].barriers);
    for sql in ["create table t (a int)", "create index i on t (a)", "create index j on t (a)"] {
        gateway.schema.change(ddl(sql)).await.unwrap();
    }
    barriers.lock().clear();
    gateway.schema.change(ddl("drop index i, none")).await.unwrap_err();
    gateway.schema.change(ddl("drop index i")).await.unwrap();
    assert_eq!(barriers.lock().len(), 2);
    let catalog = gateway.catalog().refresh().await.unwrap();
    let (table, index) = catalog.index(&QualifiedName::public("j")).unwrap();
    let withdrawal =
        Step::Withdraw(vec![(table.id, index.id)]).direct_change(&catalog, Timestamp(1));
    cluster.commit(Txn::begin(gateway.kv().clone(), true), withdrawal.unwrap()).await;
    assert!(
        !gateway
            .catalog()
            .refresh()
            .await
            .unwrap()
            .index(&QualifiedName::public("j"))
            .unwrap()
            .1
            .is_complete()
    );
    let mut orphans = Orphans::new();
    gateway.schema.check_abandoned(&mut orphans).await;
    cluster.physical.advance(Duration::from_secs(60));
    gateway.schema.check_abandoned(&mut orphans).await;
    assert!(gateway.catalog().current().index(&QualifiedName::public("j")).is_none());
}
