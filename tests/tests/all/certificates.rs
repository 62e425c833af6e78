//! `quorate cert create`, and what a node does with expired, damaged and misused certificates.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Command, Output};
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use quorate_proto::pb::node_client::NodeClient;
use quorate_proto::pb::{self, node_request::Body};
use quorate_proto::tls::certs::parse_file;
use quorate_proto::tls::x509::Certificate;
use quorate_proto::tls::{Certs, link};
use quorate_tests::cluster::{self, Cluster, Options};
use quorate_tests::permit;
use quorate_tests::process::wait_until;
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, Issuer, KeyPair};
use tempfile::TempDir;

use crate::security::{Shown, admin, certs, http_addr, http_answer, sql};

const PATIENCE: Duration = Duration::from_secs(60);

fn create_command(dir: &Path, args: &[&str]) -> Command {
    let mut command = Command::new(cluster::binary());
    command.args(["cert", "create", "--certs-dir"]).arg(dir).args(args);
    command
}

fn create(dir: &Path, args: &[&str]) -> Output {
    create_command(dir, args).output().expect("quorate can be run")
}

fn parsed(dir: &Path, name: &str) -> Certificate {
    parse_file(&dir.join(format!("{name}.crt"))).expect("a certificate").remove(0)
}

/// A copy of the shared folder that a test may change.
fn own_folder() -> TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    for file in fs::read_dir(certs()).expect("the folder").map(|file| file.expect("a file")) {
        fs::copy(file.path(), folder.path().join(file.file_name())).expect("copied");
    }
    folder
}

/// Signs a certificate with the common name `node`, and stores it in files called `file`.
fn sign_as_node(dir: &Path, file: &str, mut params: CertificateParams) {
    let read = |name: &str| fs::read_to_string(dir.join(name)).expect("the authority");
    let key = KeyPair::from_pem(&read("ca.key")).expect("its key");
    let issuer = Issuer::from_ca_cert_pem(&read("ca.crt"), key).expect("an authority");
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, "node");
    let key = KeyPair::generate().expect("a key");
    let certificate = params.signed_by(&key, &issuer).expect("signed");
    let key_file = dir.join(format!("{file}.key"));
    fs::write(&key_file, key.serialize_pem()).expect("written");
    fs::set_permissions(key_file, Permissions::from_mode(0o600)).expect("private");
    fs::write(dir.join(format!("{file}.crt")), certificate.pem()).expect("written");
}

async fn one_node(dir: &Path) -> Cluster {
    let mut options = Options::replicated(1, 1);
    let more = ["--certs-dir", &dir.display().to_string(), "--http-addr", "127.0.0.1:0"];
    options.args.extend(more.map(String::from));
    Cluster::start(options).await
}

fn wait_for_log(cluster: &Cluster, parts: &[&str]) {
    let has_all = |line: &str| parts.iter().all(|part| line.contains(part));
    wait_until(&format!("{parts:?} is logged"), PATIENCE, || cluster.said(0).lines().any(has_all));
}

#[test]
fn adding_a_user_leaves_the_other_certificates_alone() {
    let folder = tempfile::tempdir().expect("a folder");
    let dir = folder.path();
    assert!(create(dir, &["--host", "127.0.0.2,db1"]).status.success());
    let files = ["ca.crt", "node.crt", "node.key", "client.quorate.crt", "client.quorate.key"];
    let contents = || files.map(|file| fs::read(dir.join(file)).expect("it is there"));
    let before = contents();
    assert!(create(dir, &["--user", "bob"]).status.success());
    for refused in ["node", "", "../bob"] {
        assert!(!create(dir, &["--user", refused]).status.success(), "{refused}");
    }
    assert!(contents() == before && !dir.join("client.node.crt").exists());
    assert_eq!(parsed(dir, "client.bob").name.as_deref(), Some("bob"));

    assert!(create(dir, &[]).status.success());
    assert!(contents()[0] == before[0] && contents()[1] != before[1], "only the node is renewed");
    assert_eq!(parsed(dir, "node").hosts, ["localhost", "127.0.0.1", "::1", "127.0.0.2", "db1"]);
    let said = String::from_utf8(create(dir, &["--host", "db1"]).stdout).expect("text");
    assert!(said.contains("no longer for 127.0.0.2"), "{said}");
}

#[test]
fn an_authority_that_would_expire_first_is_renewed_with_its_key() {
    let folder = own_folder();
    let dir = folder.path();
    let key_text = fs::read_to_string(dir.join("ca.key")).expect("the key");
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, "Quorate cluster authority");
    params.not_after = rcgen::date_time_ymd(2020, 1, 1);
    let old = params.self_signed(&KeyPair::from_pem(&key_text).expect("a key")).expect("signed");
    fs::write(dir.join("ca.crt"), old.pem()).expect("written");
    assert!(create(dir, &[]).status.success());
    assert!(parsed(dir, "ca").not_after > parsed(dir, "node").not_after);
    assert!(parsed(dir, "client.ann").names_as_issuer(&parsed(dir, "ca")));
    assert_eq!(fs::read_to_string(dir.join("ca.key")).expect("the key"), key_text);
}

#[test]
fn all_files_are_made_when_nobody_reads_the_output() {
    let folder = tempfile::tempdir().expect("a folder");
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let made = create_command(folder.path(), &["--user", "ann"]).stdout(writer).output();
    let made = made.expect("quorate can be run");
    assert!(made.status.success() && made.stderr.is_empty(), "{made:?}");
    for file in ["node.crt", "client.ann.crt", "metrics.token"] {
        assert!(folder.path().join(file).exists(), "{file}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_user_passes_as_a_node() {
    let _permit = permit::light().await;
    let cluster = one_node(certs()).await;
    // The certificate that `cert create --user node` used to make, under the file name that `admin`
    // reads.
    let folder = own_folder();
    let mut params = CertificateParams::default();
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    sign_as_node(folder.path(), "client.quorate", params.clone());
    sign_as_node(folder.path(), "node", params);
    let file = folder.path().join("client.quorate").display().to_string();
    let url = format!("{}?sslcert={file}.crt&sslkey={file}.key", cluster.url(0));
    let said = sql(&url, "SELECT 1").expect_err("it is not the superuser's");
    assert!(said.contains("asks for a password"), "{said}");
    assert!(!admin(cluster.rpc_addr(0), Some(folder.path())));
    wait_for_log(&cluster, &["TLS handshake", "127.0.0.1", "that of user \"node\""]);
    let refused = Certs::of_node(folder.path()).err().expect("no node starts with it");
    assert!(refused.to_string().contains("a user's certificate"), "{refused}");

    // The first user may ask for the status, but may make no other call between nodes.
    let first = Arc::new(Certs::of_user(certs(), "quorate").expect("its certificate"));
    let addr = cluster.rpc_addr(0).to_owned();
    let node = Arc::new(Certs::of_node(certs()).expect("its certificate"));
    for (shown, traffic) in [&node, &first].into_iter().flat_map(|of| [(of, 0), (of, 1), (of, 2)]) {
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
        let mut link = link::to_node(&addr, Some(shown)).await.expect("it is let in");
        link.write_all(&[b'Q', b'R', b'T', b'1', traffic, 0]).await.expect("written");
        link.flush().await.expect("written");
        let is_greeted = link.read_exact(&mut [0; 4]).await.is_ok();
        assert_eq!(is_greeted, Arc::ptr_eq(shown, &node), "only nodes may send frames");
    }
    let connector = tower::service_fn(move |_| {
        let (addr, first) = (addr.clone(), first.clone());
        async move { link::to_node(&addr, Some(&first)).await.map(TokioIo::new) }
    });
    let endpoint = tonic::transport::Endpoint::from_static("http://localhost");
    let channel = endpoint.connect_with_connector(connector).await.expect("it is let in");
    let mut client = NodeClient::new(channel);
    let raft = client.raft(futures::stream::empty()).await.expect_err("only for nodes");
    let snapshot = client.snapshot(futures::stream::empty()).await.expect_err("only for nodes");
    assert_eq!([raft.code(), snapshot.code()], [tonic::Code::PermissionDenied; 2]);
    for (requests, is_refused) in [(vec![], false), (vec![pb::RangeRequest::default()], true)] {
        let node = Some(pb::NodeRequest { body: Some(Body::Status(Default::default())) });
        let call = Some(pb::Call { node, requests, ..Default::default() });
        let frame = pb::CallFrame { calls: vec![pb::TaggedCall { tag: 1, call }] };
        let replies = client.calls(futures::stream::iter([frame])).await.expect("a stream");
        let mut frame = replies.into_inner().message().await.expect("a reply").expect("a frame");
        let error = frame.replies.remove(0).reply.expect("a reply").error;
        assert_eq!(error.is_some_and(|e| e.message.contains("node's certificate")), is_refused);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expiry_and_rejected_renewals_are_reported() {
    let _permit = permit::light().await;
    let folder = own_folder();
    let dir = folder.path();
    let mut cluster = one_node(dir).await;
    let has_metric = async |name: &str| {
        let metric = "quorate_certificate_expiry_timestamp_seconds";
        let line = format!("{metric}{{certificate=\"{name}\"}} {}\n", parsed(dir, name).not_after);
        let answer = http_answer(&http_addr(&cluster), "/metrics", Shown::Token).await;
        answer.expect("it answers").contains(&line)
    };
    assert!(has_metric("node").await && has_metric("ca").await);

    let other = own_folder();
    assert!(create(other.path(), &["--days", "2"]).status.success());
    let set_mode = |dir: &Path, mode| {
        fs::set_permissions(dir.join("node.key"), Permissions::from_mode(mode)).expect("changed");
    };
    set_mode(other.path(), 0o644);
    for file in ["node.key", "node.crt"] {
        fs::rename(other.path().join(file), dir.join(file)).expect("moved");
    }
    wait_for_log(&cluster, &["rejected", "node.key can be read by others"]);
    assert!(!has_metric("node").await, "the old certificate is still in use");
    set_mode(dir, 0o600);
    wait_for_log(&cluster, &["WARN", "node.crt expires"]);
    assert!(has_metric("node").await);

    cluster.kill(0);
    let mut params = CertificateParams::new([String::from("127.0.0.1")]).expect("a host");
    params.not_after = rcgen::date_time_ymd(2020, 1, 1);
    sign_as_node(dir, "node", params);
    cluster.restart(0);
    wait_for_log(&cluster, &["ERROR", "node.crt expired", "2020"]);
    assert!(!admin(cluster.rpc_addr(0), Some(certs())));
    wait_for_log(&cluster, &["TLS handshake", "node or administrator at 127.0.0.1"]);
}
