//! Quorate as the foreign server of a PostgreSQL.

use quorate_tests::bank::{self, sqlstate};
use quorate_tests::cluster::Demo;
use quorate_tests::permit;
use quorate_tests::postgres::Postgres;
use quorate_tests::wire::Url;
use tokio_postgres::SimpleQueryMessage;

use crate::snapshots::text;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn postgres_fdw_changes_rows_one_by_one() {
    let _permit = permit::busy().await;
    let Some(postgres) = Postgres::start().expect("PostgreSQL starts") else { return };
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let remote = bank::connect(demo.url()).await.expect("it answers");
    let local = bank::connect(&postgres.url()).await.expect("it answers");
    let tables = "CREATE TABLE stock (name text PRIMARY KEY, n int);
        INSERT INTO stock SELECT 'item ' || n, n FROM generate_series(1, 3000) AS n;
        CREATE TABLE log (n int) PARTITION BY RANGE (n);
        CREATE TABLE low PARTITION OF log FOR VALUES FROM (0) TO (10);
        CREATE TABLE high PARTITION OF log DEFAULT;
        INSERT INTO log VALUES (1), (1), (2), (11), (12)";
    remote.batch_execute(tables).await.expect(tables);
    let Url { port, user, database, .. } = Url::parse(demo.url()).expect("a URL");
    // A join with a local table keeps a statement from being sent whole.
    let changes = format!(
        "CREATE EXTENSION postgres_fdw;
        CREATE SERVER quorate FOREIGN DATA WRAPPER postgres_fdw
            OPTIONS (host '127.0.0.1', port '{port}', dbname '{database}');
        CREATE USER MAPPING FOR CURRENT_USER SERVER quorate OPTIONS (user '{user}');
        IMPORT FOREIGN SCHEMA public LIMIT TO (stock, log) FROM SERVER quorate INTO public;
        CREATE TABLE chosen (n int);
        INSERT INTO chosen VALUES (1), (12), (2999);
        UPDATE stock SET n = -stock.n, name = upper(name) FROM chosen WHERE chosen.n = stock.n;
        DELETE FROM stock WHERE n NOT IN (SELECT -n FROM chosen);
        DELETE FROM log USING chosen WHERE chosen.n = log.n"
    );
    local.batch_execute(&changes).await.expect("the changes");
    let stock = text(&remote, "SELECT string_agg(name || n, ',' ORDER BY n) FROM stock").await;
    assert_eq!(stock, "ITEM 2999-2999,ITEM 12-12,ITEM 1-1");
    assert_eq!(text(&remote, "SELECT array_agg(n ORDER BY n)::text FROM log").await, "{2,11}");

    // A row keeps its number.
    let numbers = async |sql: &str| {
        let answers = remote.simple_query(sql).await.expect(sql).into_iter();
        Vec::from_iter(answers.filter_map(|answer| match answer {
            SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
            _ => None,
        }))
    };
    let select = "SELECT ctid FROM log ORDER BY n";
    let twice = numbers(&format!("SET quorate.ctid_output = number; {select}; {select}")).await;
    assert_eq!(twice, ["(0,1)", "(0,2)", "(0,1)", "(0,2)"]);
    assert_eq!(numbers("SELECT n FROM log WHERE ctid IN ('(0,0)', '(0,2)')").await, ["11"]);
    let unknown = remote.batch_execute("DELETE FROM log WHERE ctid = '(0,3)'").await;
    assert_eq!(sqlstate(&unknown.expect_err("no row has that number")), "22023");

    // The key alone finds every version of its row.
    let key = numbers(&format!("SET quorate.ctid_output = key; {select}")).await.remove(0);
    let version = numbers("SELECT ctid::text FROM log ORDER BY n").await.remove(0);
    remote.batch_execute("UPDATE log SET n = n + 1").await.expect("the update");
    for test in ["= '$'", "IN ('$', NULL)", "= (SELECT '$'::tid)", "= ANY (ARRAY['$'::tid])"] {
        let sql = format!("SELECT n FROM log WHERE ctid {test}");
        assert_eq!(numbers(&sql.replace('$', &key)).await, ["3"], "{test}");
        assert_eq!(numbers(&sql.replace('$', &version)).await, [""; 0], "{test}");
    }
    let others = format!("SELECT n FROM log WHERE ctid NOT IN (SELECT '{key}'::tid)");
    assert_eq!(numbers(&others).await, ["12"]);
}
