//! Authentication, and what each kind of client may access. These tests check the table in
//! `docs/operating/security.md`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, OnceLock};

use quorate_proto::tls::{self, Certs};
use quorate_tests::cluster::{self, Cluster, Options};
use quorate_tests::permit;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

const PASSWORD: &str = "it's \"long\" enough";

/// One authority for all tests: this process, too, has one identity.
pub(crate) fn certs() -> &'static Path {
    static FOLDER: OnceLock<tempfile::TempDir> = OnceLock::new();
    let folder = FOLDER.get_or_init(|| {
        let folder = tempfile::tempdir().expect("a folder");
        let made = Command::new(cluster::binary())
            .args(["cert", "create", "--user", "ann", "--certs-dir"])
            .arg(folder.path())
            .output()
            .expect("quorate can be run");
        assert!(made.status.success(), "{made:?}");
        fs::write(folder.path().join("password"), PASSWORD).expect("written");
        folder
    });
    let certs = Certs::of_node(folder.path()).expect("its certificates").open_to_others(true);
    tls::identify(Arc::new(certs));
    folder.path()
}

pub(crate) fn closing() -> Vec<String> {
    vec![String::from("--certs-dir"), certs().display().to_string()]
}

/// A folder with only the certificate `from`, under the file name of the first user's.
fn folder_with(from: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    let copy = |file: &str, to: &str| {
        fs::copy(certs().join(file), folder.path().join(to)).expect("copied");
    };
    copy("ca.crt", "ca.crt");
    copy(&format!("{from}.crt"), "client.quorate.crt");
    copy(&format!("{from}.key"), "client.quorate.key");
    folder
}

/// Runs a query with `quorate sql`; returns its output or its error.
pub(crate) fn sql(url: &str, query: &str) -> Result<String, String> {
    let asked = Command::new(cluster::binary())
        .args(["sql", "-A", "-t", "-q", "-v", "ON_ERROR_STOP=1", url, "-c", query])
        .env_remove("PGPASSWORD")
        .output()
        .expect("the shell can be run");
    let said = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if asked.status.success() { Ok(said(&asked.stdout)) } else { Err(said(&asked.stderr)) }
}

pub(crate) fn admin(rpc_addr: &str, folder: Option<&Path>) -> bool {
    let mut command = Command::new(cluster::binary());
    command.args(["admin", "status", "--rpc-addr", rpc_addr]);
    if let Some(folder) = folder {
        command.arg("--certs-dir").arg(folder);
    }
    command.output().expect("quorate can be run").status.success()
}

/// The status of an answer over HTTP; none if there is no answer.
pub(crate) async fn http(addr: &str, path: &str, how: Shown<'_>) -> Option<u16> {
    http_answer(addr, path, how).await?.split_whitespace().nth(1)?.parse().ok()
}

/// A whole answer over HTTP, with its head.
pub(crate) async fn http_answer(addr: &str, path: &str, how: Shown<'_>) -> Option<String> {
    let token = match how {
        Shown::Token => fs::read_to_string(certs().join("metrics.token")).expect("a token"),
        _ => String::from("wrong"),
    };
    let request = format!(
        "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
         Authorization: Bearer {}\r\n\r\n",
        token.trim()
    );
    let mut socket = TcpStream::connect(addr).await.ok()?;
    let mut answer = String::new();
    if matches!(how, Shown::Plain) {
        socket.write_all(request.as_bytes()).await.ok()?;
        socket.read_to_string(&mut answer).await.ok()?;
    } else {
        let mut roots = RootCertStore::empty();
        let ca = CertificateDer::from_pem_file(certs().join("ca.crt")).expect("a certificate");
        roots.add(ca).expect("an authority");
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_root_certificates(roots);
        let config = match how {
            Shown::Certificate(name) => {
                let file = |end: &str| certs().join(format!("{name}.{end}"));
                let crt = CertificateDer::from_pem_file(file("crt")).expect("a certificate");
                let key = PrivateKeyDer::from_pem_file(file("key")).expect("its key");
                builder.with_client_auth_cert(vec![crt], key).expect("they fit")
            }
            _ => builder.with_no_client_auth(),
        };
        let name = ServerName::try_from("localhost").expect("a name");
        let connector = TlsConnector::from(Arc::new(config));
        let mut stream = connector.connect(name, socket).await.ok()?;
        stream.write_all(request.as_bytes()).await.ok()?;
        stream.read_to_string(&mut answer).await.ok()?;
    }
    Some(answer)
}

/// The credentials that a client presents.
#[derive(Clone, Copy)]
pub(crate) enum Shown<'a> {
    Plain,
    Nothing,
    Token,
    Certificate(&'a str),
}

pub(crate) fn http_addr(cluster: &Cluster) -> String {
    let said = cluster.said(0);
    let line = said.lines().rev().find_map(|line| line.strip_prefix("http: https://"));
    line.expect("it serves HTTP").trim_end_matches('/').to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_closed_cluster_lets_in_who_proves_who_it_is() {
    let _permit = permit::light().await;
    let mut args = closing();
    args.extend(["--password-file".into(), certs().join("password").display().to_string()]);
    args.extend(["--http-addr".into(), "127.0.0.1:0".into()]);
    let cluster = Cluster::start(Options { args, ..Options::default() }).await;
    let (addr, http_at) = (cluster.url(0).replace("postgres://quorate@", ""), http_addr(&cluster));
    let root = certs().join("ca.crt");
    let url = |who: &str, more: &str| format!("postgres://{who}@{addr}?{more}");
    let full = format!("sslmode=verify-full&sslrootcert={}", root.display());
    let shows = |name: &str| {
        let file = |end: &str| certs().join(format!("{name}.{end}")).display().to_string();
        format!("{full}&sslcert={}&sslkey={}", file("crt"), file("key"))
    };
    let proven = "it%27s%20%22long%22%20enough";
    let first = url(&format!("quorate:{proven}"), &full);
    sql(&first, "CREATE ROLE ann LOGIN PASSWORD 'apples'; CREATE TABLE t (a int PRIMARY KEY)")
        .expect("the first user makes others");

    let query = "SELECT current_user";
    let kinds: [(&str, String, Shown<'_>, Option<PathBuf>); 7] = [
        ("does not encrypt", url("ann:apples", "sslmode=disable"), Shown::Plain, None),
        ("has no credentials", url("ann:pears", &full), Shown::Nothing, None),
        ("has the metrics token", url("ann:pears", &full), Shown::Token, None),
        ("has a password", url("ann:apples", &full), Shown::Nothing, None),
        (
            "has a user's certificate",
            url("ann", &shows("client.ann")),
            Shown::Certificate("client.ann"),
            Some("client.ann".into()),
        ),
        (
            "has quorate's certificate",
            url("quorate", &shows("client.quorate")),
            Shown::Certificate("client.quorate"),
            Some("client.quorate".into()),
        ),
        (
            "has a node's certificate",
            url("quorate", &shows("node")),
            Shown::Certificate("node"),
            Some("node".into()),
        ),
    ];
    let mut table = String::from(
        "| a client that | SQL | `quorate admin` | `/health` | `/metrics` |\n\
         |---|---|---|---|---|\n",
    );
    for (who, url, shown, certificate) in kinds {
        let as_whom = match sql(&url, query) {
            Ok(user) => format!("as {user}"),
            Err(_) => String::from("no"),
        };
        let folder = certificate.map(|name| folder_with(&name.display().to_string()));
        let word = |yes: bool| if yes { "yes" } else { "no" };
        let administers = admin(cluster.rpc_addr(0), folder.as_ref().map(|folder| folder.path()));
        let health = http(&http_at, "/health", shown).await == Some(200);
        let metrics = http(&http_at, "/metrics", shown).await == Some(200);
        let (administers, health, metrics) = (word(administers), word(health), word(metrics));
        table.push_str(&format!("| {who} | {as_whom} | {administers} | {health} | {metrics} |\n"));
    }
    let page = fs::read_to_string(quorate_tests::root().join("docs/operating/security.md"))
        .expect("the page");
    assert!(page.contains(&table), "docs/operating/security.md has to have this table:\n{table}");

    let said = sql(&url("ann:pears", &full), query).expect_err("a wrong password");
    assert!(said.contains("password authentication failed for user \"ann\""), "{said}");
    let said = sql(&url("ann:apples", &full), "SELECT * FROM t").expect_err("no right");
    assert!(said.contains("permission denied for table t"), "{said}");
    let other = tempfile::tempdir().expect("a folder");
    let mut create = Command::new(cluster::binary());
    create.args(["cert", "create", "--certs-dir"]).arg(other.path()).output().expect("made");
    let strange = other.path().join("ca.crt");
    let strange = format!("sslmode=verify-full&sslrootcert={}", strange.display());
    let said = sql(&url("ann:apples", &strange), query).expect_err("another authority");
    assert!(said.contains("certificate"), "{said}");

    for (change, status) in
        [("ALTER ROLE ann NOLOGIN", 401), ("ALTER ROLE ann LOGIN", 200), ("DROP ROLE ann", 401)]
    {
        sql(&first, change).expect(change);
        let scraped = http(&http_at, "/metrics", Shown::Certificate("client.ann")).await;
        assert_eq!(scraped, Some(status), "{change}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_cluster_is_closed_node_by_node() {
    let _permit = permit::light().await;
    let mut cluster = Cluster::three().await;
    let plain = |cluster: &Cluster, node: usize| {
        cluster.url(node).replace("quorate@", "quorate:from%20now%20on@")
    };
    let setup = "CREATE TABLE kept (a int PRIMARY KEY); INSERT INTO kept VALUES (1), (2);
        ALTER ROLE quorate PASSWORD 'from now on'";
    sql(&plain(&cluster, 0), setup).expect("everybody may");
    let count = "SELECT count(*) FROM kept";
    for more in [vec![String::from("--still-open")], vec![]] {
        let last = more.is_empty();
        for node in 0..3 {
            cluster.terminate(node);
            cluster.restart_with(node, [closing(), more.clone()].concat());
            cluster.wait_until_replicated(cluster::START_LIMIT).await;
            let others = (0..3).filter(|other| !last || *other > node);
            for other in others {
                assert_eq!(sql(&plain(&cluster, other), count).as_deref(), Ok("2"), "{other}");
            }
        }
    }
    for node in 0..3 {
        let url = plain(&cluster, node);
        let said = sql(&format!("{url}?sslmode=disable"), count).expect_err("it is closed");
        assert!(said.contains("encrypted connections only"), "{said}");
        assert_eq!(sql(&url, count).as_deref(), Ok("2"));
    }
    // One node at most leads the table. The others send it stages, over encrypted connections.
    let distributes = |node: &usize| {
        let url = plain(&cluster, *node);
        let plan = sql(&url, &format!("SET force_parallel_mode = on; EXPLAIN ANALYZE {count}"));
        plan.expect("it runs").contains("Stages: gather")
    };
    assert!((0..3).filter(distributes).count() >= 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_decide_who_logs_in_and_the_audit_log_tells() {
    let _permit = permit::light().await;
    let folder = tempfile::tempdir().expect("a folder");
    let log = folder.path().join("audit.json");
    let args = [closing(), vec!["--audit-log".into(), log.display().to_string()]].concat();
    let cluster = Cluster::start(Options { args, ..Options::default() }).await;
    let url = |who: &str| cluster.url(0).replace("quorate@", &format!("{who}@"));
    let certified = |who: &str| {
        let file = certs().join(format!("client.{who}")).display().to_string();
        format!("{}?sslcert={file}.crt&sslkey={file}.key", url(who))
    };
    let first = |query: &str| sql(&certified("quorate"), query).expect("no rule keeps it out");
    first(
        "CREATE ROLE staff; CREATE USER ann PASSWORD 'apples'; CREATE USER bob PASSWORD 'apples'",
    );
    first("CREATE USER cy PASSWORD 'apples' IN ROLE staff");
    first(
        "ALTER SYSTEM SET hba = $$
        host all ann    all         cert
        host all bob    192.0.2.0/24 trust
        host all +staff 127.0.0.0/8 scram-sha-256$$",
    );
    let get_in = || {
        let clients = [certified("ann"), url("ann:apples"), url("bob:apples"), url("cy:apples")];
        clients.map(|url| sql(&url, "SELECT 1").is_ok())
    };
    assert_eq!(get_in(), [true, false, false, true]);
    let backups = folder.path().join("backups").display().to_string();
    first(&format!("BACKUP INTO 'file://{backups}'"));
    first("ALTER SYSTEM RESET hba");
    assert_eq!(get_in(), [true; 4]);
    first(&format!("RESTORE FROM 'file://{backups}'"));
    assert_eq!(get_in(), [true, false, false, true]);
    sql(&url("cy:apples"), "DROP ROLE ann").expect_err("no right");
    let ends_itself = "SELECT pg_terminate_backend(pg_backend_pid()), pg_sleep(60)";
    sql(&url("cy:apples"), ends_itself).expect_err("the session ends");
    first("SELECT pg_cancel_backend(-1)");

    let written = fs::read_to_string(log).expect("the log");
    assert!(!written.contains("apples"), "{written}");
    assert!(!written.contains("pg_cancel_backend"), "it has found no session: {written}");
    for wanted in [
        [r#""event":"login""#, r#""user":"bob""#, r#""allowed":false"#],
        [r#""event":"login""#, r#""from":"127.0.0.1:"#, r#""allowed":true"#],
        ["CREATE USER cy PASSWORD $1", r#""user":"quorate""#, r#""allowed":true"#],
        ["DROP ROLE ann", r#""user":"cy""#, r#""allowed":false"#],
        ["pg_terminate_backend", r#""user":"cy""#, r#""allowed":true"#],
    ] {
        let has_all = |line: &str| wanted.iter().all(|part| line.contains(part));
        assert!(written.lines().any(has_all), "{wanted:?} is not in {written}");
    }
}
