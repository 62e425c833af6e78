//! The threads that a commit wakes, on nodes that have a runtime each and talk over loopback.

use quorate_proto::tls::incoming::Guests;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use super::*;
use crate::node::server::serve;

struct Machine {
    node: Arc<Node>,
    runtime: Handle,
    /// Counts when the runtime falls asleep and when it wakes, so it is odd during a sleep.
    turns: Arc<AtomicU64>,
    _keeps_running: oneshot::Sender<()>,
}

async fn start(mut config: NodeConfig) -> Machine {
    let (report, started) = oneshot::channel();
    std::thread::spawn(move || {
        let turns = Arc::new(AtomicU64::new(0));
        let counter = turns.clone();
        let count = move || {
            counter.fetch_add(1, Ordering::SeqCst);
        };
        let mut builder = Builder::new_current_thread();
        builder.enable_all().on_thread_park(count.clone()).on_thread_unpark(count);
        builder.build().unwrap().block_on(async {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            config.rpc_addr = listener.local_addr().unwrap().to_string();
            config.network = Network::Tcp;
            config.workers = 2;
            let node = Node::open(config).await.unwrap();
            let (_keeps_running, dropped) = oneshot::channel();
            let runtime = Handle::current();
            assert!(
                report.send(Machine { node: node.clone(), runtime, turns, _keeps_running }).is_ok()
            );
            serve(listener, node, Guests::All, Default::default(), async { drop(dropped.await) })
                .await
                .unwrap();
        });
    });
    started.await.unwrap()
}

/// Commits a row at the leader. Returns how often the runtimes of the leader and the followers have
/// woken, if the latter slept when it began.
async fn wake_ups_of_a_commit(cluster: &Cluster, machines: &[Machine]) -> Option<Vec<u64>> {
    let leader = cluster.leader_of(FIRST_DB_RANGE)?;
    let mut machines = Vec::from_iter(machines);
    machines.sort_by_key(|machine| machine.node.id() != leader.id());
    let commit = pb::CommitRequest {
        txn: Some(cluster.txn(&key("k"))),
        writes: vec![cluster.put(&key("k"), b"v")],
        ..Default::default()
    };
    let epoch = leader.ranges().replica(FIRST_DB_RANGE)?.descriptor().epoch;
    let range = Some(pb::RangeRef { range_id: FIRST_DB_RANGE.0, epoch });
    let call = cluster.make_call(vec![pb::RangeRequest { range, body: Some(Ask::Commit(commit)) }]);
    let counters = Vec::from_iter(machines.iter().map(|machine| machine.turns.clone()));
    let task = machines[0].runtime.spawn(async move {
        let turns = || Vec::from_iter(counters.iter().map(|turns| turns.load(Ordering::SeqCst)));
        let before = turns();
        let answer = leader.call(call).await.ok()?.responses.pop()?.body?;
        let woken = turns().into_iter().zip(&before).map(|(now, then)| now / 2 - then / 2);
        let slept = before[1..].iter().all(|turns| turns % 2 == 1);
        (slept && matches!(answer, Answer::Commit(_))).then(|| woken.collect())
    });
    task.await.unwrap()
}

/// Timers wake the runtimes too, so this waits for commits that none falls into.
#[tokio::test]
async fn a_lone_commit_wakes_the_runtime_of_its_leader_once_and_that_of_no_follower() {
    let mut cluster = Cluster::empty(3);
    let mut machines = vec![start(cluster.config(0, Start::Bootstrap)).await];
    for i in 1..3 {
        let seeds = vec![machines[0].node.info().rpc_addr];
        machines.push(start(cluster.config(i, Start::Join(seeds))).await);
    }
    cluster.nodes = machines.iter().map(|machine| Some(machine.node.clone())).collect();
    cluster.wait_for_replicas(3).await;
    for _ in 0..10 {
        until("a commit wakes only the task that waits for it", || async {
            wake_ups_of_a_commit(&cluster, &machines).await.filter(|woken| woken[..] == [1, 0, 0])
        })
        .await;
    }
    for machine in &machines {
        machine.node.kill().await;
    }
}
