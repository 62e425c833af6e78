//! Who gets into a cluster without certificates, and where such a node may start.

use quorate_tests::bank::{connect, sqlstate};
use quorate_tests::cluster::{Cluster, Demo, Options};
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use serde_json::{Value, json};

use crate::groups::{PATIENCE, text};
use crate::security::{certs, closing, sql};
use crate::startup::{refusal, refusal_with};

/// The session's `is_superuser`, or the SQLSTATE with which the login is refused.
async fn log_in(url: &str, who: &str) -> String {
    match connect(&url.replacen("quorate@", &format!("{who}@"), 1)).await {
        Ok(client) => text(&client, "SHOW is_superuser").await,
        Err(error) => sqlstate(&error),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn passwords_and_rules_count_in_an_open_cluster() {
    let _permit = permit::light().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let admin = connect(demo.url()).await.expect("it answers");
    let early = connect(&demo.url().replacen("quorate@", "early@", 1)).await.expect("it is let in");
    let rules = |rules: &str| format!("ALTER SYSTEM SET hba = '{rules}'");
    for (change, who, wanted) in [
        ("SELECT", "postgres", "on"),
        ("ALTER ROLE quorate PASSWORD 'first'", "postgres", "28000"),
        ("SELECT", "quorate:wrong", "28P01"),
        ("SELECT", "quorate:first", "on"),
        ("ALTER ROLE quorate PASSWORD NULL", "postgres", "on"),
        (&*rules("host all all all trust"), "postgres", "28000"),
        ("ALTER SYSTEM RESET hba; CREATE ROLE app LOGIN", "postgres", "28000"),
        ("SELECT", "app", "off"),
        ("ALTER ROLE app PASSWORD 'right'", "app:wrong", "28P01"),
        ("SELECT", "app:right", "off"),
        ("ALTER ROLE app VALID UNTIL '2001-01-01'", "app:right", "28P01"),
        (&*rules("host all app all trust"), "app", "off"),
        ("SELECT", "quorate", "28000"),
        (&*rules("hostssl all all all trust"), "app", "28000"),
        (&*rules("hostnossl all app all reject\nhost all all all trust"), "app", "28000"),
        (&*rules("host all all all cert"), "app", "28000"),
        (&*rules("host all all all scram-sha-256"), "quorate:none", "28P01"),
        ("ALTER SYSTEM RESET hba; GRANT app TO quorate; DROP ROLE app", "app:right", "28000"),
        ("SELECT", "quorate", "on"),
    ] {
        text(&admin, change).await;
        assert_eq!(log_in(demo.url(), who).await, wanted, "{who} after {change}");
    }

    // A session of an unknown name stays with the first role of that name.
    text(&early, "BEGIN; CREATE ROLE early; SELECT; ROLLBACK").await;
    text(&early, "CREATE TABLE secret ()").await;
    for change in ["CREATE ROLE early", "DROP ROLE early"] {
        text(&admin, change).await;
        assert_eq!(crate::groups::refusal(&early, "TABLE secret").await, "42501", "after {change}");
    }

    // Without certificates, nobody could repair these rules.
    text(&admin, "DROP TABLE secret").await;
    let folder = tempfile::tempdir().expect("a folder");
    let place = format!("'file://{}'", folder.path().display());
    let restore = format!("RESTORE FROM {place}");
    for (saved, is_refused) in [
        ("hostssl all all all trust", true),
        ("host all all all scram-sha-256", true),
        ("host all all 10.0.0.0/8 trust", true),
        ("host all quorate 127.0.0.0/8 trust", false),
    ] {
        for sql in [&*rules(saved), &*format!("BACKUP INTO {place}"), "ALTER SYSTEM RESET hba"] {
            text(&admin, sql).await;
        }
        let refused = admin.batch_execute(&restore).await.err().map(|error| sqlstate(&error));
        assert_eq!(refused.as_deref(), is_refused.then_some("55000"), "{saved}");
        assert_eq!(log_in(demo.url(), "quorate").await, "on", "{saved}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_role_stays_out_and_a_certificate_repairs_the_rules() {
    let _permit = permit::light().await;
    let mut cluster = Cluster::start(Options::replicated(1, 1)).await;
    sql(&cluster.url(0), "CREATE ROLE app LOGIN; DROP ROLE app").expect("it runs");
    cluster.terminate(0);
    cluster.restart(0);
    let said = sql(&cluster.url(0).replace("quorate@", "app@"), "SELECT").expect_err("it is gone");
    assert!(said.contains("does not exist") && said.contains("Connect as quorate"), "{said}");

    sql(&cluster.url(0), "ALTER SYSTEM SET hba = 'host all all all reject'").expect("it runs");
    cluster.terminate(0);
    cluster.restart_with(0, [closing(), vec![String::from("--still-open")]].concat());
    assert_eq!(log_in(&cluster.url(0), "quorate").await, "28000");
    let file = certs().join("client.quorate").display().to_string();
    let certified = format!("{}?sslcert={file}.crt&sslkey={file}.key", cluster.url(0));
    sql(&certified, "ALTER SYSTEM RESET hba").expect("no rule keeps it out");
    cluster.terminate(0);
    cluster.restart_with(0, Vec::new());
    assert_eq!(log_in(&cluster.url(0), "quorate").await, "on");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_console_of_an_open_cluster_obeys_passwords_and_rules() {
    let _permit = permit::light().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let admin = connect(demo.url()).await.expect("it answers");
    let log = demo.log();
    let url = log.lines().find_map(|line| line.strip_prefix("console: ")).expect("a console");
    let http = reqwest::Client::builder().no_proxy().build().expect("built");
    let call = async |route: &str, token: &str, body: Value| {
        let request = http.post(format!("{url}console/api/{route}")).bearer_auth(token);
        let request = request.header("x-quorate-console", "1");
        let request = request.header("content-type", "application/json").body(body.to_string());
        let answer = request.send().await.expect("it answers").text().await.expect("a body");
        serde_json::from_str::<Value>(&answer).expect("JSON")
    };
    let sessions = |database: &str| json!({ "name": "sessions", "database": database });
    text(&admin, "CREATE DATABASE shop").await;
    text(&admin, "ALTER SYSTEM SET hba = 'host quorate all all trust'").await;
    assert!(call("run", "", sessions("quorate")).await["rows"].is_array());
    assert_eq!(call("run", "", sessions("shop")).await["code"], "28000");
    text(&admin, "ALTER SYSTEM RESET hba; ALTER ROLE quorate PASSWORD 'first'").await;
    assert_eq!(call("identity", "", json!({})).await["code"], "28000");
    assert_eq!(call("run", "", sessions("quorate")).await["code"], "28000");
    let credentials = json!({ "user": "quorate", "password": "first", "database": "quorate" });
    let login = call("login", "", credentials).await;
    let token = login["token"].as_str().expect("a token");
    assert_eq!(call("identity", token, json!({})).await["open"], false);
    assert!(call("run", token, sessions("quorate")).await["rows"].is_array());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_before_the_catalog_is_refused() {
    let _permit = permit::light().await;
    let mut cluster = Cluster::three().await;
    let setting = "ALTER DATABASE quorate SET default_transaction_isolation = 'serializable'";
    sql(&cluster.url(0), setting).expect("it runs");
    (0..3).for_each(|node| cluster.kill(node));
    cluster.restart(0);
    let url = cluster.url(0);
    assert_eq!(connect(&url).await.err().map(|error| sqlstate(&error)).as_deref(), Some("57P03"));
    cluster.restart_together(&[1, 2]);
    wait_until_async("it admits clients", PATIENCE, async || connect(&url).await.is_ok()).await;
    assert_eq!(sql(&url, "SHOW default_transaction_isolation").as_deref(), Ok("serializable"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_secure_node_does_not_start_without_its_certificates() {
    let _permit = permit::light().await;
    let mut cluster =
        Cluster::start(Options { args: closing(), ..Options::replicated(1, 1) }).await;
    cluster.kill(0);
    let folder = cluster.data_dir(0);
    let data = format!("--data-dir={}", folder.display());
    let args = [data.as_str(), "--sql-addr=127.0.0.1:0", "--rpc-addr=127.0.0.1:0", "--insecure"];
    for args in [&args[..3], &args[..]] {
        let said = refusal_with(2, args);
        assert!(
            said.contains("--certs-dir") && said.contains("delete the file `secure`"),
            "{said}"
        );
    }
    std::fs::remove_file(folder.join("secure")).expect("it is there");
    cluster.restart_with(0, Vec::new());
    assert!(cluster.said(0).contains("open: "));
}

/// The folder is empty and no cluster is asked for, so no node ever serves.
#[test]
fn an_open_node_listens_beyond_loopback_only_with_a_flag() {
    let folder = tempfile::tempdir().expect("a folder");
    let data = format!("--data-dir={}", folder.path().display());
    for exposed in ["sql", "rpc", "http"] {
        let host = |kind: &str| if kind == exposed { "0.0.0.0" } else { "localhost" };
        let [sql, rpc, http] =
            ["sql", "rpc", "http"].map(|kind| format!("--{kind}-addr={}:0", host(kind)));
        let said = refusal_with(2, &[&data, &sql, &rpc, &http]);
        assert!(said.contains(&exposed.to_uppercase()) && said.contains("--insecure"), "{said}");
        for flag in [String::from("--insecure"), format!("--certs-dir={}", certs().display())] {
            let said = refusal(&[&data, &sql, &rpc, &http, &flag]);
            assert!(said.contains("holds no node"), "{said}");
        }
    }
}
