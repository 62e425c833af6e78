//! A built-in function that a release adds needs no format, and takes over no user's routine.
//! `dlog10` is one of 0.16.0.

use std::sync::atomic::Ordering;

use quorate_proto::NEWEST_FORMAT;

use super::*;

/// A session beside a node that reports no release, and so counts as an older one below format 48.
async fn session_at(format: u32) -> Executor {
    let clock = Arc::new(NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET));
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    node.format.store(format, Ordering::Relaxed);
    let gateway = gateway(&node, &clock);
    gateway.catalog().refresh().await.unwrap();
    let mut client = session(&gateway);
    let set_up = "CREATE TABLE t (id int PRIMARY KEY, x float8); INSERT INTO t VALUES (1, 100); \
        CREATE FUNCTION fire() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'";
    run(&mut client, set_up).await.unwrap();
    client
}

/// Each kind of definition, with a call of `@`.
const DEFINITIONS: [&str; 12] = [
    "ALTER TABLE t ADD CHECK (@(x) > 0)",
    "ALTER TABLE t ALTER x SET DEFAULT @(10)",
    "CREATE INDEX ON t (@(x))",
    "CREATE TABLE g (x float8, y float8 GENERATED ALWAYS AS (@(x)) STORED)",
    "CREATE DOMAIN d AS float8 CHECK (@(VALUE) > 0)",
    "CREATE VIEW v AS SELECT @(x) AS y FROM t",
    "CREATE POLICY p ON t USING (@(x) > 0)",
    "CREATE TRIGGER w BEFORE INSERT ON t FOR EACH ROW WHEN (@(NEW.x) > 0) EXECUTE FUNCTION fire()",
    "CREATE FUNCTION standard() RETURNS float8 RETURN @(10)",
    "CREATE FUNCTION written() RETURNS float8 LANGUAGE plpgsql AS 'BEGIN RETURN @(10); END'",
    "CREATE FUNCTION optional(x float8 DEFAULT @(10)) RETURNS float8 RETURN x",
    "CREATE OPERATOR !!! (RIGHTARG = float8, FUNCTION = @)",
];

async fn define_all(client: &mut Executor, function: &str) {
    for sql in DEFINITIONS.map(|sql| sql.replace('@', function)) {
        run(client, &sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    }
}

#[tokio::test]
async fn no_definition_calls_a_new_function_while_an_older_node_is_a_member() {
    let mut client = session_at(47).await;
    assert_eq!(value(&mut client, "SELECT dlog10(x) FROM t").await.unwrap().unwrap(), "2");
    for sql in DEFINITIONS.map(|sql| sql.replace('@', "dlog10")) {
        let refused = run(&mut client, &sql).await.expect_err(&sql);
        assert_eq!(refused.sqlstate.code(), "55000", "{sql}");
        assert_eq!(refused.message, "node 1 may not have the function dlog10", "{sql}");
    }
    define_all(&mut client, "sqrt").await;
    define_all(&mut session_at(NEWEST_FORMAT).await, "dlog10").await;
}

#[tokio::test]
async fn a_routine_with_the_name_of_a_new_function_keeps_its_calls() {
    let mut client = session_at(47).await;
    let routine = "CREATE FUNCTION dlog10(float8) RETURNS float8 IMMUTABLE RETURN $1 + 1";
    run(&mut client, routine).await.unwrap();
    run(&mut client, "CREATE VIEW v AS SELECT dlog10(x) FROM t").await.unwrap();
    for (sql, wanted) in [
        ("SELECT * FROM v", "101"),
        ("SELECT dlog10(x) FROM t", "101"),
        ("SELECT pg_catalog.dlog10(x) FROM t", "2"),
    ] {
        assert_eq!(value(&mut client, sql).await.unwrap().unwrap(), wanted, "{sql}");
    }
}

/// The new name of the routine stands for one that a release has given to a built-in function.
#[tokio::test]
async fn a_stored_text_calls_its_routine_whatever_is_built_in() {
    for name in ["sqrt", "any_value", "dlog10"] {
        let mut client = session_at(NEWEST_FORMAT).await;
        let routine = "CREATE FUNCTION mine(float8) RETURNS float8 IMMUTABLE RETURN $1 + 1";
        run(&mut client, routine).await.unwrap();
        define_all(&mut client, "mine").await;
        run(&mut client, &format!("ALTER FUNCTION mine RENAME TO {name}")).await.expect(name);
        for (sql, wanted) in [
            ("SELECT y FROM v", "101"),
            ("INSERT INTO t VALUES (2, DEFAULT) RETURNING x", "11"),
            ("INSERT INTO t VALUES (3, -0.5) RETURNING x::d", "-0.5"),
            ("INSERT INTO g VALUES (4) RETURNING y", "5"),
            ("SELECT standard() + optional()", "22"),
        ] {
            let found = value(&mut client, sql).await.expect(sql);
            assert_eq!(found.as_deref(), Some(wanted), "{name}: {sql}");
        }
    }
}

#[tokio::test]
async fn arguments_have_the_names_and_defaults_of_pg_proc() {
    let mut client = session_at(NEWEST_FORMAT).await;
    for (call, wanted) in [
        ("make_interval(days => 2, secs => 1.5)", "2 days 00:00:01.5"),
        ("make_interval(1)", "1 year"),
        ("parse_ident(strict => false, str => 'a.b()')", "{a,b}"),
        ("jsonb_path_query_first('[1]', 'strict $.a', silent => true) IS NULL", "true"),
        ("jsonb_set_lax('{}', '{a}', '1', null_value_treatment => 'delete_key')", r#"{"a": 1}"#),
    ] {
        let found = value(&mut client, &format!("SELECT ({call})::text")).await.expect(call);
        assert_eq!(found.as_deref(), Some(wanted), "{call}");
    }
    let missing = run(&mut client, "SELECT make_date(2020, day => 1)").await.unwrap_err();
    assert_eq!(missing.sqlstate.code(), "42883");
}
