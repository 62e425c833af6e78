//! The web console: an operator's tasks in a browser, and the requests that it refuses.

use quorate_tests::bank::connect;
use quorate_tests::cluster::{Cluster, Demo, Options};
use quorate_tests::permit;
use quorate_tests::process::wait_until_async;
use tokio_postgres::Client;

use crate::browser::Browser;
use crate::groups::{PATIENCE, refusal, text};
use crate::security::{certs, closing, sql};

/// A name that would run a script if the page took it for markup.
const MARKUP: &str = "<img src=x onerror=document.title=1>";

fn options(nodes: usize, more: &[String]) -> Options {
    let args = [&[String::from("--http-addr=127.0.0.1:0")], more].concat();
    Options { args, ..Options::replicated(nodes, nodes) }
}

fn url_of(cluster: &Cluster) -> String {
    let said = cluster.said(0);
    said.lines().rev().find_map(|line| line.strip_prefix("http: ")).expect("it serves").to_owned()
}

/// The XPath of the rows of a panel that contain a text.
fn row(panel: &str, text: &str) -> String {
    format!("//section[@id='{panel}']//tbody/tr[contains(., '{text}')]")
}

async fn find_the_slowest_statement(browser: &Browser, second: &Client, third: &Client) {
    let slow = "SELECT pg_sleep($1), note FROM account WHERE id = $2";
    for client in [second, third] {
        client.query(slow, &[&3.0_f64, &7_i32]).await.expect("it runs");
    }
    browser.click("//nav/a[.='Statements']").await;
    browser.click("//button[.='by slowest']").await;
    let slowest = "//tbody/tr[1][contains(., 'pg_sleep') and td[2]='2']";
    browser.see(&format!("//td[contains(., '{MARKUP}')]")).await;
    browser.screenshot("statements").await;
    browser.click(&format!("{slowest}//button[.='Plan']")).await;
    browser.see("//dialog//pre[contains(., 'Index Cond: (id = $2)')]").await;
    browser.screenshot("plan").await;
    browser.click("//dialog//button[.='Close']").await;
}

async fn end_a_blocker(browser: &Browser, blocker: &Client, waiter: &Client) {
    text(blocker, "BEGIN; UPDATE account SET note = 'holds' WHERE id = 5").await;
    let waiting = text(waiter, "UPDATE account SET note = 'waits' WHERE id = 5 RETURNING note");
    let operating = async {
        browser.click("//nav/a[.='Sessions']").await;
        browser.see(&format!("{}[td[2]='2']", row("who-blocks-whom", "waits for"))).await;
        browser.screenshot("sessions").await;
        let blocking = row("who-blocks-whom", "blocks");
        browser.click(&format!("{blocking}[td[2]='3']//button[.='End session']")).await;
        browser.click("//dialog//button[.='End session']").await;
        browser.see("//p[.='No session waits for a lock.']").await;
    };
    assert_eq!(tokio::join!(waiting, operating).0, "waits");
    assert!(blocker.simple_query("COMMIT").await.is_err());
}

async fn watch_a_node_fill_and_drain_it(browser: &Browser, cluster: &mut Cluster) {
    browser.click("//nav/a[.='Overview']").await;
    browser.click("//section[@id='nodes']//tr[td[1]='3']//button[.='Decommission']").await;
    browser.see("//dialog//p[contains(., 'the node cannot leave now')]").await;
    browser.click("//dialog//button[.='Close']").await;
    let watch = "new MutationObserver(() => document.querySelector('.map .arrives.node3')
        && (document.body.id = 'arrived')).observe(document.querySelector('main'),
        { subtree: true, childList: true, attributes: true })";
    browser.evaluate(watch).await;
    cluster.add_node(&options(3, &[]));
    let fourth = "//section[@id='nodes']//tr[td[1]='4']";
    browser.click("//button[.='Rebalance']").await;
    browser.see("//dialog//button[.='Start']").await;
    browser.screenshot("rebalance").await;
    browser.click("//dialog//button[.='Start']").await;
    let release = env!("CARGO_PKG_VERSION");
    browser.see(&format!("{fourth}[contains(td[5], '{release}') and td[6] > 2]")).await;
    browser.see("//body[@id='arrived']").await;
    browser.see("//*[@class='map']//*[@class='follower node3']").await;
    browser.see("//*[@aria-label='Statements per second']/*[@class='line node2']").await;
    browser.screenshot("overview").await;
    browser.click(&format!("{fourth}//button[.='Drain']")).await;
    browser.click("//dialog//button[.='Drain']").await;
    browser.see(&format!("{fourth}[td[2]='drained']")).await;
    browser.click("//nav/a[.='Ranges']").await;
    browser.see(&format!("{}[td[4]='4']", row("moves", "done"))).await;
    browser.see(&row("all-ranges", MARKUP)).await;
    browser.screenshot("ranges").await;
}

async fn read_backups_and_events(browser: &Browser, client: &Client) {
    let folder = tempfile::tempdir().expect("a folder");
    let url = format!("file://{}", folder.path().display());
    text(client, &format!("BACKUP INTO '{url}'")).await;
    text(client, &format!("CREATE SCHEDULE new_year FOR BACKUP INTO '{url}' RECURRING '@yearly'"))
        .await;
    browser.click("//nav/a[.='Jobs and backups']").await;
    browser.see(&row("jobs", &url)).await;
    browser.see(&row("backups", "new_year")).await;
    browser.screenshot("jobs").await;
    browser.fill("url", &url).await;
    browser.click("//button[.='List backups']").await;
    browser.see("//dialog//td[.='full']").await;
    browser.click("//dialog//button[.='Close']").await;
    text(client, "SELECT pg_create_logical_replication_slot('search', 'pgoutput')::text").await;
    browser.click("//nav/a[.='Replication']").await;
    browser.see(&format!("{}[td='waiting']", row("slots", "search"))).await;
    browser.screenshot("replication").await;
    browser.click("//nav/a[.='Events']").await;
    for event in ["DRAIN NODE 4", "node 4 has joined", MARKUP] {
        browser.see(&row("recent-events", event)).await;
    }
    browser.screenshot("events").await;
}

async fn see_what_fails(browser: &Browser, cluster: &mut Cluster, client: &Client) {
    let schedule = "CREATE SCHEDULE astray FOR BACKUP INTO 'file:///dev/null/backups'
        RECURRING '* * * * * *'";
    text(client, schedule).await;
    text(client, "CREATE DATABASE other").await;
    let other = connect(&cluster.database_url(1, "other")).await.expect("it answers");
    let subscribe = "CREATE SUBSCRIPTION mirror CONNECTION 'host=localhost' PUBLICATION p
        WITH (connect = false)";
    text(&other, subscribe).await;
    browser.click("//nav/a[.='Replication']").await;
    browser.see(&format!("{}[td='other']", row("subscriptions", "mirror"))).await;
    browser.click("//nav/a[.='Overview']").await;
    // Beside a silent node, a run that has lost its claim would hold up the schedule for minutes.
    browser.see(&row("failing-background-work", "schedule astray")).await;
    cluster.kill(2);
    browser.see("//*[@class='map']//*[starts-with(@class, 'lost ')]").await;
    browser.screenshot("trouble").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_statement_has_its_percentiles_its_waits_and_its_commit() {
    let _permit = permit::light().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let first = connect(demo.url()).await.expect("it answers");
    let second = connect(demo.url()).await.expect("it answers");
    text(&first, "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)").await;
    text(&first, "BEGIN; SELECT FROM t FOR UPDATE; UPDATE t SET n = 7").await;
    let release = async {
        let waits = "SELECT count(*) FROM pg_locks WHERE NOT granted";
        crate::expiry::wait_for(&first, waits, "1").await;
        text(&first, "SELECT pg_sleep(0.2); COMMIT").await
    };
    tokio::join!(text(&second, "UPDATE t SET n = n + 1 WHERE id = 1"), release);
    for _ in 0..9 {
        text(&second, "UPDATE t SET n = n + 1 WHERE id = 1").await;
    }
    let figures =
        "SELECT calls >= 10, retries > 0, lock_ms >= 200, commit_ms > 0, p50_ms <= p95_ms,
            p99_ms > 0.9 * max_ms, total_ms > lock_ms + commit_ms / 2
        FROM (SHOW STATEMENTS VERBOSE) s WHERE statement LIKE 'UPDATE t SET n = n%'";
    let all = text(&first, "SHOW STATEMENTS VERBOSE").await;
    assert_eq!(text(&first, figures).await, "t|t|t|t|t|t|t", "{all}");
    assert_eq!(first.prepare("SHOW STATEMENTS").await.expect("it exists").columns().len(), 11);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_setting_without_effect_is_refused_and_an_event_has_its_value() {
    let _permit = permit::light().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    for (statement, warning) in [
        ("SET quorate.leaders = 'region=eu'", "here is not supported"),
        ("SELECT set_config('quorate.expire_rows', 'off', false)", "here is not supported"),
        ("ALTER ROLE quorate SET quorate.leaders = 'region=eu'", "here is not supported"),
        ("ALTER DATABASE quorate SET quorate.check_interval = '1h'", "here is not supported"),
        ("ALTER SYSTEM SET quorate.leaders = 'region=eu'", "no node has the locality"),
        ("ALTER SYSTEM SET quorate.check_interval = '1h'", ""),
        ("RESET quorate.leaders", ""),
        ("ALTER SYSTEM SET max_connections = 77", ""),
        ("ALTER ROLE quorate SET app.key = 'secret'", ""),
    ] {
        let mut shell = std::process::Command::new(quorate_tests::cluster::binary());
        let output = shell.args(["sql", demo.url(), "-c", statement]).output().expect("it runs");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(
            said.contains(warning) && said.is_empty() == warning.is_empty(),
            "{statement}: {said}"
        );
    }
    let client = connect(demo.url()).await.expect("it answers");
    let events = text(&client, "SHOW EVENTS").await;
    assert!(events.contains("max_connections = '77'") && !events.contains("secret"), "{events}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_bounds_of_ranges_name_tables_and_values() {
    let _permit = permit::light().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let client = connect(demo.url()).await.expect("it answers");
    text(&client, "CREATE TABLE placed (id int PRIMARY KEY) WITH (replicas = 1)").await;
    text(&client, "ALTER TABLE placed SPLIT AT VALUES (5)").await;
    let bounds = "SELECT start FROM (SHOW RANGES) r WHERE start LIKE '%placed%'";
    crate::expiry::wait_for(&client, bounds, "placed\nplaced (id)=(5)\nafter placed").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_does_the_daily_tasks_in_the_console() {
    let _permit = permit::busy().await;
    let Some(browser) = Browser::start().await else { return };
    let mut cluster = Cluster::start(options(3, &[]).balancing()).await;
    cluster.wait_until_replicated(PATIENCE).await;
    let second = connect(&cluster.url(1)).await.expect("it answers");
    let third = connect(&cluster.url(2)).await.expect("it answers");
    for table in ["account", &format!("\"{MARKUP}\"")] {
        text(&second, &format!("CREATE TABLE {table} (id int PRIMARY KEY, note text)")).await;
        for part in 0..6 {
            text(&second, &format!("ALTER TABLE {table} SPLIT AT VALUES ({part}00)")).await;
            let rows = format!(
                "SELECT n, repeat(md5(n::text), 30) FROM generate_series({part}00, {part}99) n"
            );
            text(&second, &format!("INSERT INTO {table} {rows}")).await;
        }
    }
    browser.open(&url_of(&cluster)).await;
    browser.see("//b[.='3 of 3']").await;
    find_the_slowest_statement(&browser, &second, &third).await;
    end_a_blocker(&browser, &third, &second).await;
    watch_a_node_fill_and_drain_it(&browser, &mut cluster).await;
    read_backups_and_events(&browser, &second).await;
    assert_eq!(browser.evaluate("document.title").await, "Quorate");
    assert_eq!(browser.errors().await, [""; 0]);
    assert!(!text(&second, "SHOW STATEMENTS").await.contains("pg_stat_activity"));
    see_what_fails(&browser, &mut cluster, &second).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_console_of_a_closed_cluster_needs_a_login_and_obeys_roles() {
    let _permit = permit::busy().await;
    let Some(browser) = Browser::start().await else { return };
    let cluster = Cluster::start(options(1, &closing())).await;
    let file = |name: &str| certs().join(name).display().to_string();
    let (cert, key) = (file("client.quorate.crt"), file("client.quorate.key"));
    let first = format!("{}?sslmode=require&sslcert={cert}&sslkey={key}", cluster.url(0));
    let run = |statement: &str| sql(&first, statement).expect(statement);
    run("CREATE ROLE bob LOGIN PASSWORD 'pears'; SELECT 'of the first user' AS private");
    browser.open(&url_of(&cluster)).await;
    browser.fill("user", "bob").await;
    for (password, shown) in [("apples", "authentication failed"), ("pears", "superuser")] {
        browser.fill("password", password).await;
        browser.click("//button[.='Log in']").await;
        browser.see(&format!("//p[@role='alert'][contains(., '{shown}')]")).await;
        browser.screenshot(&format!("login-{password}")).await;
    }
    let call = async |request: &str| {
        let code = "answer.error?.code ?? JSON.stringify(answer.rows)";
        let script = format!(
            "import('./console/api.js').then(api => api.run({request})).then(answer => {code})"
        );
        browser.evaluate(&script).await
    };
    assert_eq!(call("'drain', {node: 1}").await, "42501");
    assert_eq!(call("'statements'").await, "[]");
    run("GRANT pg_monitor TO bob");
    browser.see("//b[.='1 of 1']").await;
    assert!(call("'statements'").await.to_string().contains("AS private"));
    let id = run("SELECT id FROM (SHOW STATEMENTS) WHERE statement LIKE '%AS private'");
    assert_eq!(call(&format!("'plan', {{id: '{id}'}}")).await, "42501");
    run("ALTER ROLE bob PASSWORD 'plums'");
    browser.see("//h2[.='Log in']").await;
    assert_eq!(call("'sessions'").await, "28000");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_console_refuses_the_requests_of_other_sites() {
    let _permit = permit::light().await;
    let mut cluster = Cluster::start(options(1, &[]).balancing()).await;
    let (url, http) =
        (url_of(&cluster), reqwest::Client::builder().no_proxy().build().expect("built"));
    let status = async |headers: &[(&str, &str)]| {
        let request = http.post(format!("{url}console/api/run")).body(r#"{"name": "rebalance"}"#);
        let request = request.header("content-type", "application/json");
        let request =
            headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        request.send().await.expect("it answers").status().as_u16()
    };
    let (page, client) =
        (("x-quorate-console", "1"), connect(&cluster.url(0)).await.expect("it answers"));
    assert_eq!(status(&[]).await, 403);
    assert_eq!(status(&[page, ("origin", "http://site.example")]).await, 403);
    assert_eq!(
        status(&[page, ("host", "site.example"), ("origin", "http://site.example")]).await,
        403
    );
    assert!(!text(&client, "SHOW EVENTS").await.contains("REBALANCE"));
    assert_eq!(status(&[page, ("origin", url.trim_end_matches('/'))]).await, 200);
    assert!(text(&client, "SHOW EVENTS").await.contains("REBALANCE"));
    assert_eq!(refusal(&client, "EXPLAIN STATEMENT 1").await, "42704");
    cluster.kill(0);
    cluster.restart_with(0, options(1, &[String::from("--console=none")]).args);
    let status = async |path| {
        http.get(url_of(&cluster) + path)
            .send()
            .await
            .ok()
            .map(|response| response.status().as_u16())
    };
    wait_until_async("it is healthy", PATIENCE, async || status("health").await == Some(200)).await;
    assert_eq!(status("").await, Some(404));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_console_and_the_status_show_trouble_first() {
    let _permit = permit::busy().await;
    let Some(browser) = Browser::start().await else { return };
    let mut cluster = Cluster::start(options(3, &[])).await;
    let first = connect(&cluster.url(0)).await.expect("it answers");
    let third = connect(&cluster.url(2)).await.expect("it answers");
    text(
        &third,
        "CREATE TABLE orders (id int PRIMARY KEY, note text); CREATE INDEX ON orders (note)",
    )
    .await;
    text(&first, "INSERT INTO orders SELECT n, md5(n::text) FROM generate_series(1, 2000) n").await;
    text(&first, "ALTER TABLE orders SPLIT AT VALUES (777)").await;
    text(&first, &format!("CREATE TABLE \"{MARKUP}/%\" (id int)")).await;
    assert_eq!(refusal(&first, "INSERT INTO orders VALUES (1, 'again')").await, "23505");
    cluster.wait_until_replicated(PATIENCE).await;
    let status = |cluster: &Cluster| {
        let mut admin = std::process::Command::new(quorate_tests::cluster::binary());
        admin.args(["admin", "--rpc-addr", cluster.rpc_addr(0), "status", "--strict"]);
        admin.output().expect("it runs").status.code()
    };
    wait_until_async("all is well", PATIENCE, async || status(&cluster) == Some(0)).await;

    browser.open(&url_of(&cluster)).await;
    browser.see(&format!("{}[td='23505']", row("failed-statements", "INSERT INTO orders"))).await;
    browser.click("//nav/a[.='Tables']").await;
    browser.click(&format!("//a[contains(., '{MARKUP}')]")).await;
    browser.see(&row("columns", "integer")).await;
    browser.click("//nav/a[.='Tables']").await;
    browser.see("//a[.='public.orders']").await;
    browser.screenshot("tables").await;
    browser.click("//a[.='public.orders']").await;
    browser.see(&row("indexes", "orders_note_idx")).await;
    browser.see(&row("ranges-of-its-rows", "(id)=(777)")).await;
    browser.screenshot("table").await;

    // The other nodes have copied a sample of the third once it has taken two more.
    let samples = "SELECT count(*) > 3 FROM (SHOW RATES) WHERE node = 3";
    wait_until_async("it has a past", PATIENCE, async || text(&first, samples).await == "t").await;
    cluster.kill(2);
    browser.click("//nav/a[.='Overview']").await;
    browser.see(&format!("{}[td='under-replicated']", row("ranges-in-trouble", "orders"))).await;
    browser.screenshot("under-replicated").await;
    browser.click("//section[@id='nodes']//a[.='3']").await;
    browser.see("//*[@aria-label='Statements per second']/*[@class='line node2']").await;
    browser.see(&row("events", "CREATE INDEX ON orders")).await;
    browser.screenshot("node").await;

    assert_eq!(
        refusal(&first, "ALTER TABLE orders ALTER note TYPE int USING note::int").await,
        "22P02"
    );
    text(&first, "CREATE ROLE watcher IN ROLE pg_monitor; SET ROLE watcher").await;
    for report in ["JOBS", "EVENTS", "SCHEDULES"] {
        text(&first, &format!("SHOW {report}")).await;
    }
    assert!(!text(&first, "SHOW JOBS").await.contains("invalid input"));
    assert_eq!(refusal(&first, "SHOW BACKUPS FROM 'file:///'").await, "42501");
    let bounds = text(&first, "SELECT string_agg(start, ' ') FROM (SHOW RANGES)").await;
    assert!(bounds.contains("orders (…)") && !bounds.contains("777"), "{bounds}");

    cluster.kill(1);
    browser.click("//nav/a[.='Overview']").await;
    browser.see("//div[@class='tile'][contains(., 'unavailable')]/b[@class='bad']").await;
    browser.screenshot("unavailable").await;
    wait_until_async("the status fails", PATIENCE, async || status(&cluster) == Some(1)).await;
    let mut recover = std::process::Command::new(quorate_tests::cluster::binary());
    let plan = recover.args(["admin", "--rpc-addr", cluster.rpc_addr(0), "recover"]).output();
    let plan = String::from_utf8_lossy(&plan.expect("it runs").stdout).into_owned();
    assert!(plan.contains("orders") && !plan.contains("/table/"), "{plan}");
    assert_eq!(browser.evaluate("document.title").await, "Quorate");
}
