//! Distributed tracing, seen by an OTLP receiver on loopback.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use quorate_tests::cluster::{Cluster, Options};
use quorate_tests::process::wait_until_async;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use crate::groups::{PATIENCE, refusal, text};

const TRACE: u128 = 0x0af7_6519_16cd_43dd_8448_eb21_1c80_319c;
const PARENT: u64 = 0xb7ad_6b71_6920_3331;

#[derive(Clone, Default)]
struct Receiver(Arc<Mutex<Vec<Span>>>);

#[tonic::async_trait]
impl TraceService for Receiver {
    async fn export(
        &self,
        request: tonic::Request<ExportTraceServiceRequest>,
    ) -> tonic::Result<tonic::Response<ExportTraceServiceResponse>> {
        // The spans of a sender that does not name its node are missed by the tests.
        let named = request.into_inner().resource_spans.into_iter().filter(|spans| {
            let mut attributes = spans.resource.iter().flat_map(|resource| &resource.attributes);
            attributes.any(|attribute| attribute.key == "service.instance.id")
        });
        let scopes = named.flat_map(|spans| spans.scope_spans);
        self.0.lock().expect("no panic").extend(scopes.flat_map(|scope| scope.spans));
        Ok(tonic::Response::new(ExportTraceServiceResponse::default()))
    }
}

impl Receiver {
    fn spans(&self) -> Vec<Span> {
        self.0.lock().expect("no panic").clone()
    }

    /// For each span of the trace of a statement: the names from the root down, and its nodes.
    fn paths(&self, statement: &str) -> BTreeMap<String, BTreeSet<String>> {
        let (mut spans, mut paths) = (self.spans(), BTreeMap::<_, BTreeSet<_>>::new());
        let first = spans.iter().find(|span| attribute(span, "db.query.text") == statement);
        let trace = first.map(|span| span.trace_id.clone());
        spans.retain(|span| Some(&span.trace_id) == trace.as_ref());
        let parent_of =
            |span: &&Span| spans.iter().find(|known| known.span_id == span.parent_span_id);
        for span in &spans {
            let mut path = Vec::from_iter(std::iter::successors(Some(span), parent_of));
            path.reverse();
            let names = Vec::from_iter(path.iter().map(|span| span.name.as_str())).join(" ");
            paths.entry(names).or_default().insert(attribute(span, "node"));
        }
        paths
    }
}

fn attribute(span: &Span, key: &str) -> String {
    let pair = span.attributes.iter().find(|pair| pair.key == key);
    match pair.and_then(|pair| pair.value.as_ref()?.value.as_ref()) {
        Some(Value::StringValue(text)) => text.clone(),
        Some(Value::IntValue(number)) => number.to_string(),
        _ => String::new(),
    }
}

/// Three nodes that export to the receiver, with rows 1 and 9 of `t` led by nodes 2 and 3.
async fn traced_cluster(receiver: &Receiver, sample: &str) -> (Cluster, impl Drop + use<>) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let endpoint = format!("--otlp-endpoint=http://{}", listener.local_addr().expect("bound"));
    let server = Server::builder().add_service(TraceServiceServer::new(receiver.clone()));
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(server.serve_with_incoming(TcpIncoming::from(listener)));
    let args = vec![endpoint, format!("--trace-sample={sample}")];
    let cluster = Cluster::start(Options { args, ..Options::replicated(3, 3) }.steady()).await;
    cluster.wait_until_replicated(PATIENCE).await;
    let client = quorate_tests::bank::connect(&cluster.url(0)).await.expect("it answers");
    text(&client, "CREATE TABLE t (a int PRIMARY KEY, b text) WITH (shard_key = a)").await;
    for (row, node) in [(1, 2), (9, 3)] {
        text(&client, &format!("ALTER TABLE t ISOLATE VALUES ({row}) TO NODE {node}")).await;
    }
    (cluster, tasks)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_over_two_nodes_is_one_trace() {
    let (_permit, receiver) = (quorate_tests::permit::busy().await, Receiver::default());
    let (cluster, _server) = traced_cluster(&receiver, "1").await;
    let client = quorate_tests::bank::connect(&cluster.url(0)).await.expect("it answers");
    text(&client, "BEGIN").await;
    text(&client, "INSERT INTO t (a, b) VALUES (1, 'secret') -- secret").await;
    client.execute("INSERT INTO t VALUES (9, $1)", &[&"secret"]).await.expect("it runs");
    text(&client, "COMMIT").await;
    let paths = || receiver.paths("INSERT INTO t (a, b) VALUES ($1, $2)");
    let nodes = |path| paths().remove(&format!("transaction statement {path}")).unwrap_or_default();
    wait_until_async("all nodes have applied it", PATIENCE, async || {
        nodes("call serve raft apply").len() == 3 && nodes("call serve raft").len() >= 2
    })
    .await;
    assert_eq!(Vec::from_iter(nodes("call")), ["1"]);
    let (spans, texts) = (receiver.spans(), ["BEGIN", "INSERT INTO t VALUES ($2, $1)", "COMMIT"]);
    let trace_of = |statement| {
        let span = spans.iter().find(|span| attribute(span, "db.query.text") == statement);
        &span.expect(statement).trace_id
    };
    assert_eq!(BTreeSet::from(texts.map(trace_of)).len(), 1);
    assert!(!format!("{:?}", receiver.spans()).contains("secret"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_comment_continues_the_trace_of_the_client() {
    let (_permit, receiver) = (quorate_tests::permit::busy().await, Receiver::default());
    let (mut cluster, _server) = traced_cluster(&receiver, "0").await;
    let client = quorate_tests::bank::connect(&cluster.url(0)).await.expect("it answers");
    let comment = format!("/*traceparent='00-{TRACE:032x}-{PARENT:016x}-01'*/");
    let insert = format!("INSERT INTO t VALUES ($1, 'x') {comment}");
    client.execute(&insert, &[&9_i32]).await.expect("it runs");
    text(&client, "INSERT INTO t VALUES (1)").await;
    assert_eq!(refusal(&client, &format!("{comment} SELECT a / 0 FROM t")).await, "22012");
    // A node that stops sends what it has buffered.
    drop(client);
    (0..3).for_each(|node| assert!(cluster.terminate(node).success()));
    let spans = receiver.spans();
    assert!(spans.iter().all(|span| span.trace_id == TRACE.to_be_bytes()));
    let statements = Vec::from_iter(spans.iter().filter(|span| span.name == "statement"));
    assert!(statements.iter().all(|span| span.parent_span_id == PARENT.to_be_bytes()));
    let codes = statements.iter().map(|span| attribute(span, "db.response.status_code"));
    assert_eq!(Vec::from_iter(codes), ["", "22012"]);
    assert!(spans.iter().any(|span| span.name == "apply"));
}
