//! Encrypted connections: answers arrive whole, connections are closed properly, and Quorate's own
//! clients work with a closed cluster.

use std::net::SocketAddr;
use std::process::Command;
use std::time::{Duration, Instant};

use quorate_gateway::pg::wire::{Phase, Wire};
use quorate_gateway::session::output::Output as _;
use quorate_proto::tls::Certs;
use quorate_proto::tls::link::encrypt_for_client;
use quorate_tests::cluster::{self, Cluster, Options};
use quorate_tests::permit;
use quorate_tests::process::wait_until;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::security::{certs, closing, sql};

const PATIENCE: Duration = Duration::from_secs(60);
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];
const CANCEL_REQUEST: [u8; 16] = [0, 0, 0, 16, 4, 210, 22, 46, 0, 0, 0, 0, 0, 0, 0, 0];

async fn one_node() -> Cluster {
    let mut options = Options::replicated(1, 1);
    options.args.extend(closing());
    Cluster::start(options).await
}

fn sql_addr(cluster: &Cluster) -> SocketAddr {
    let url = cluster.url(0);
    url.split(['@', '/']).nth(3).and_then(|addr| addr.parse().ok()).expect("an address")
}

/// The URL of the first user, with its certificate.
fn superuser(cluster: &Cluster) -> String {
    let file = certs().join("client.quorate").display().to_string();
    format!("{}?sslcert={file}.crt&sslkey={file}.key", cluster.url(0))
}

async fn handshake(socket: TcpStream) -> TlsStream<TcpStream> {
    let config = Certs::of_user(certs(), "quorate").expect("a certificate").configs().outgoing;
    let name = ServerName::try_from("localhost").expect("a name");
    TlsConnector::from(config).connect(name, socket).await.expect("the handshake succeeds")
}

async fn encrypted(addr: SocketAddr) -> TlsStream<TcpStream> {
    let mut socket = TcpStream::connect(addr).await.expect("it listens");
    socket.write_all(&SSL_REQUEST).await.expect("sent");
    assert_eq!(socket.read_u8().await.expect("an answer"), b'S');
    handshake(socket).await
}

fn message(kind: &[u8], body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(body.len() + 4).expect("it is short");
    [kind, &length.to_be_bytes(), body].concat()
}

fn startup(database: &str) -> Vec<u8> {
    message(b"", format!("\0\x03\0\0user\0quorate\0database\0{database}\0\0").as_bytes())
}

/// The sockets hold less than the answer, and the TLS session buffers the rest.
#[tokio::test]
async fn the_end_of_an_answer_is_sent_after_the_socket_was_full() {
    const BYTES: usize = 60_000;
    let (server, client) = (TcpSocket::new_v4(), TcpSocket::new_v4());
    let (server, client) = (server.expect("a socket"), client.expect("a socket"));
    server.set_send_buffer_size(4096).expect("a small buffer");
    client.set_recv_buffer_size(4096).expect("a small buffer");
    server.bind(SocketAddr::from(([127, 0, 0, 1], 0))).expect("a port");
    let listener = server.listen(1).expect("it listens");
    let addr = listener.local_addr().expect("its address");
    let serve = async {
        let (socket, _) = listener.accept().await.expect("a client");
        let certs = Certs::of_node(certs()).expect("the certificates");
        let mut wire = Wire::new(encrypt_for_client(socket, &certs).await.expect("encrypted"));
        wire.copy(&vec![0; BYTES]);
        wire.flush().await.expect("written");
        wire.next(Phase::Running).await.expect_err("the client leaves");
    };
    let read = async {
        let mut stream = handshake(client.connect(addr).await.expect("connected")).await;
        stream.read_exact(&mut vec![0; BYTES + 5]).await.expect("the whole answer");
    };
    let both = tokio::time::timeout(PATIENCE, async { tokio::join!(serve, read) });
    both.await.expect("the answer ends");
}

/// Whether the server's end of a connection has the keepalive timer (2 in the kernel's table).
fn has_keepalive(server: SocketAddr, client: SocketAddr) -> bool {
    let table = std::fs::read_to_string("/proc/net/tcp").expect("the table of sockets");
    let [server, client] = [server, client].map(|addr| format!(":{:04X}", addr.port()));
    table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>()).any(|fields| {
        fields[1].ends_with(&server) && fields[2].ends_with(&client) && fields[5].starts_with("02")
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_have_keepalive_and_end_with_close_notify() {
    let _permit = permit::light().await;
    let mut cluster = one_node().await;
    let addr = sql_addr(&cluster);
    let in_session = |more: Vec<u8>| [startup("quorate"), more].concat();
    let idle = b"SET idle_session_timeout = 1\0";
    for (what, sent) in [
        ("a cancel request", CANCEL_REQUEST.to_vec()),
        ("a malformed startup packet", vec![0, 0, 0, 1]),
        ("a refused login", startup("missing")),
        ("Terminate", in_session(message(b"X", b""))),
        ("a malformed message", in_session(message(b"Q", b"no end"))),
        ("a timeout", in_session(message(b"Q", idle))),
    ] {
        let mut stream = encrypted(addr).await;
        stream.write_all(&sent).await.expect("sent");
        // Without close_notify this is an error.
        stream.read_to_end(&mut Vec::new()).await.unwrap_or_else(|e| panic!("{what}: {e}"));
    }

    let mut stream = encrypted(addr).await;
    stream.write_all(&startup("quorate")).await.expect("sent");
    assert_eq!(stream.read_u8().await.expect("an answer"), b'R');
    let local = stream.get_ref().0.local_addr().expect("an address");
    wait_until("the connection has keepalive", PATIENCE, || has_keepalive(addr, local));
    assert!(cluster.terminate(0).success());
    stream.read_to_end(&mut Vec::new()).await.expect("a node that stops closes properly, too");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn passwords_are_normalized_bound_and_not_guessed_quickly() {
    let _permit = permit::light().await;
    let cluster = one_node().await;
    let first = superuser(&cluster);
    let url = |who: &str| cluster.url(0).replace("quorate@", &format!("{who}@"));
    sql(&first, "CREATE USER ann PASSWORD 'pwᵃ'; CREATE USER bob PASSWORD 'pwa'").expect("made");
    let bound = format!("{}?channel_binding=require", url("ann:pwᵃ"));
    assert_eq!(sql(&bound, "SELECT 1").as_deref(), Ok("1"));
    match Command::new("psql").args(["-Xw", &bound, "-c", "SELECT 1"]).output() {
        Ok(psql) => assert!(psql.status.success(), "{psql:?}"),
        Err(error) => eprintln!("SKIPPED logging in with psql: {error}"),
    }
    // The RFC would normalize this password to `pwa`.
    let said = sql(&url("bob:pwᵃ"), "SELECT 1").expect_err("another password");
    assert!(said.contains("password authentication failed"), "{said}");
    let said = sql(&format!("{first}&channel_binding=require"), "SELECT 1").expect_err("unbound");
    assert!(said.contains("channel binding is required"), "{said}");

    let mut clear = Command::new(cluster::binary());
    let cleared = clear.args(["sql", &first, "-c", "ALTER ROLE bob PASSWORD ''"]).output();
    let said = String::from_utf8(cleared.expect("the shell runs").stderr).expect("text");
    assert!(said.contains("NOTICE:  empty string is not a valid password, clearing"), "{said}");

    // The fifth failure is followed by a pause of 1.6 s, for the right password too.
    let (began, wrong) = (Instant::now(), url("ann:wrong"));
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| sql(&wrong, "SELECT 1").expect_err("a wrong password"));
        }
        let failures = || cluster.said(0).matches("a login failed").count();
        wait_until("five logins have failed", PATIENCE, || failures() == 5);
        assert_eq!(sql(&bound, "SELECT 1").as_deref(), Ok("1"));
        assert!(began.elapsed() >= Duration::from_millis(1600), "{:?}", began.elapsed());
    });
}

/// Runs `quorate` with `QUORATE_CERTS_DIR`, as the README does; returns its exit code and output.
fn quorate(args: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(cluster::binary());
    let ran = command.args(args).env("QUORATE_CERTS_DIR", certs()).output().expect("it runs");
    (ran.status.code(), String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()).into_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bench_and_verify_work_with_a_closed_cluster() {
    let _permit = permit::light().await;
    let cluster = one_node().await;
    sql(&superuser(&cluster), "CREATE USER bob SUPERUSER PASSWORD 'pwᵃ'").expect("made");
    let url = cluster.url(0);
    let with_password = format!("{}?channel_binding=require", url.replace("quorate@", "bob:pwᵃ@"));
    for args in [
        &["verify", "--url", &url, "--clients", "2", "--transactions", "20"][..],
        &["bench", "kv", "--url", &with_password, "--keys", "10", "--duration", "200ms"],
    ] {
        let (code, said) = quorate(args);
        assert_eq!(code, Some(0), "{args:?}: {said}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drill_compares_every_schema_and_database_of_a_closed_cluster() {
    let _permit = permit::light().await;
    let cluster = one_node().await;
    let first = superuser(&cluster);
    let shop = first.replace("/quorate?", "/My%20%22shop%22?");
    let fill = r#"CREATE SCHEMA "a.B"; CREATE TABLE t (a float8, b timestamptz);
        CREATE TABLE "a.B"."o""'s" (a int); INSERT INTO t VALUES (1 / 3.0, '2020-01-01');
        INSERT INTO "a.B"."o""'s" VALUES (1), (2)"#;
    sql(&first, r#"CREATE DATABASE "My ""shop""""#).expect("made");
    for url in [&first, &shop] {
        sql(url, fill).expect("filled");
    }
    sql(&shop, "CREATE MATERIALIZED VIEW m AS SELECT a FROM t").expect("made");
    let folder = tempfile::tempdir().expect("a folder");
    let backups = format!("file://{}", folder.path().display());
    sql(&first, &format!("BACKUP INTO '{backups}'")).expect("backed up");
    // Neither later rows nor other defaults of the session make a difference.
    sql(&shop, "DELETE FROM t").expect("deleted");
    sql(&first, "ALTER ROLE quorate SET TimeZone = 'Asia/Tokyo'").expect("set");
    let drill = || quorate(&["drill", &backups, "--nodes", "1", "--against", &cluster.url(0)]);
    let (code, said) = drill();
    let expected = [
        r#""My ""shop"""."a.B"."o""'s": 2 rows, equal"#,
        r#""My ""shop""".public.m: 1 rows, equal"#,
        r#""My ""shop""".public.t: 1 rows, equal"#,
        r#""a.B"."o""'s": 2 rows, equal"#,
        "t: 1 rows, equal",
    ];
    assert_eq!((code, said.lines().skip(1).collect()), (Some(0), expected.to_vec()), "{said}");

    sql(&first, r#"DROP DATABASE "My ""shop""""#).expect("dropped");
    sql(&first, r#"TRUNCATE "a.B"."o""'s"; CREATE TABLE later (a int)"#).expect("changed");
    let (code, said) = drill();
    assert_eq!(code, Some(1), "{said}");
    for line in [
        ".public.t: 1 rows, MISSING",
        "2 rows, NOT COMPARED",
        "\nt: 1 rows, equal",
        "later: not in the backup",
    ] {
        assert!(said.contains(line), "{line} in {said}");
    }
}
