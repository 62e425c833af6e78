//! Each feature of the storage format is refused below its format, and accepted at it (rule N3).

use std::sync::atomic::Ordering;

use quorate_proto::{Feature, OLDEST_FORMAT};

use super::*;

const STATEMENTS: &str = include_str!("../../../../tests/upgrade/statements.sql");

/// The blocks that have a format: that format, the names of their features, and their statements.
fn blocks() -> impl Iterator<Item = (u32, &'static str, Vec<&'static str>)> {
    STATEMENTS.split("\n\n").filter_map(|block| {
        let (heading, statements) = block.strip_prefix("-- format ")?.split_once('\n')?;
        let (format, features) = heading.split_once(':')?;
        Some((format.parse().expect(heading), features, statements.lines().collect()))
    })
}

#[test]
fn every_feature_has_statements() {
    let of_nodes = STATEMENTS.lines().find_map(|line| line.strip_prefix("-- nodes:")).unwrap();
    for feature in Feature::ALL {
        let is_in = |names: &str| names.split(' ').any(|name| name == format!("{feature:?}"));
        let has_block =
            blocks().any(|(format, names, _)| is_in(names) && format == feature.format());
        assert!(has_block || is_in(of_nodes), "{feature:?} has no block in statements.sql");
    }
}

#[tokio::test]
async fn a_statement_is_refused_below_its_format_and_accepted_at_it() {
    let clock = Arc::new(NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET));
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    // A gateway remembers the newest format that it has seen, so each step takes a new one.
    let connect = async || {
        let gateway = gateway(&node, &clock);
        gateway.catalog().refresh().await.unwrap();
        session(&gateway)
    };
    for (format, _, statements) in blocks() {
        let mut client = connect().await;
        if format > OLDEST_FORMAT {
            node.format.store(format - 1, Ordering::Relaxed);
            let sql = statements[0];
            let refused = run(&mut client, sql).await.expect_err(sql);
            let message = format!("the cluster does not have format {format} yet");
            assert_eq!((refused.sqlstate.code(), &refused.message), ("55000", &message), "{sql}");
            client = connect().await;
        }
        node.format.store(format, Ordering::Relaxed);
        for sql in statements {
            run(&mut client, sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
        }
    }
}

#[tokio::test]
async fn newer_objects_do_not_become_entries_of_their_database() {
    let clock = Arc::new(NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET));
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    node.format.store(32, Ordering::Relaxed);
    let gateway = gateway(&node, &clock);
    gateway.catalog().refresh().await.unwrap();
    let mut client = session(&gateway);
    for sql in [
        "CREATE EXTENSION pg_cron",
        "CREATE EXTENSION cube",
        "CREATE OPERATOR === (LEFTARG = int, RIGHTARG = int, FUNCTION = int4eq)",
    ] {
        assert_eq!(run(&mut client, sql).await.expect_err(sql).sqlstate.code(), "55000", "{sql}");
    }
    run(&mut client, "CREATE EXTENSION hstore").await.unwrap();
}

#[tokio::test]
async fn the_statements_of_release_0_1_0_work_at_its_format() {
    let clock = Arc::new(NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET));
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    node.format.store(quorate_proto::MIXED_FORMAT_MIN, Ordering::Relaxed);
    let gateway = gateway(&node, &clock);
    gateway.catalog().refresh().await.unwrap();
    let mut client = session(&gateway);
    for sql in [
        "CREATE SCHEMA tenant",
        "CREATE EXTENSION pgcrypto WITH SCHEMA tenant",
        "CREATE TABLE lease (at text)",
        "CREATE VIEW busy AS SELECT * FROM pg_stat_activity",
        "CREATE VIEW rights AS SELECT relname, relacl, relfrozenxid FROM pg_class",
        "SELECT * FROM busy, rights WHERE relacl[1] LIKE '%=r/%'",
        "SELECT FROM pg_class WHERE relacl[1] LIKE '%=r/%'",
        "CREATE FUNCTION json_value(text, int) RETURNS text IMMUTABLE RETURN $1",
        "CREATE INDEX ON lease (public.json_value(at, 1), to_date(at, 'YYYY'))",
        "ALTER TABLE lease ADD COLUMN n int",
    ] {
        run(&mut client, sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    }
    let catalog = gateway.catalog().refresh().await.unwrap();
    let lease = catalog.tables().find(|table| table.name.local() == "lease").unwrap();
    assert!(lease.computed.iter().all(|part| part.computed_in == 23));
    // That release accepted these, and ignored a part.
    for sql in [
        "CREATE DATABASE shop LOCALE 'en_US.UTF-8' TEMPLATE template0",
        "CREATE DATABASE shop CONNECTION LIMIT 1",
        "CREATE DOMAIN pause AS interval minute",
        "ALTER TABLE lease ADD COLUMN spans interval day[]",
    ] {
        assert_eq!(run(&mut client, sql).await.expect_err(sql).sqlstate.code(), "55000", "{sql}");
    }
}

/// Older nodes compute other keys for such an index, so neither side would see a duplicate.
#[tokio::test]
async fn a_unique_index_whose_results_have_changed_takes_no_new_key() {
    let clock = Arc::new(NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET));
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    node.format.store(43, Ordering::Relaxed);
    let gateway = gateway(&node, &clock);
    gateway.catalog().refresh().await.unwrap();
    let mut client = session(&gateway);
    for (sql, outcome) in [
        ("CREATE TABLE name (id int PRIMARY KEY, written text, uses int)", Ok(())),
        ("INSERT INTO name VALUES (1, 'a', 0), (2, 'b', 0)", Ok(())),
        ("CREATE UNIQUE INDEX ON name (((parse_ident(written))[1]))", Ok(())),
        ("INSERT INTO name VALUES (3, 'c', 0)", Err("55000")),
        ("UPDATE name SET written = 'c' WHERE id = 1", Err("55000")),
        ("UPDATE name SET uses = 1", Ok(())),
        ("DELETE FROM name WHERE id = 2", Ok(())),
    ] {
        let found = run(&mut client, sql).await.map(drop).map_err(|error| error.sqlstate);
        assert_eq!(found.as_ref().map(drop).map_err(|state| state.code()), outcome, "{sql}");
    }
}
