//! Each feature of the storage format is refused below its format, and accepted at it (rule N3).

use std::sync::atomic::Ordering;

use quorate_proto::{Feature, MIXED_FORMAT_MIN};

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
        if format > MIXED_FORMAT_MIN {
            node.format.store(format - 1, Ordering::Relaxed);
            let sql = statements[0];
            let refused = run(&mut client, sql).await.expect_err(sql);
            let message = format!("the cluster does not have format {format} yet");
            assert_eq!((refused.sqlstate.code(), &refused.message), ("55000", &message), "{sql}");
            client = connect().await;
        }
        node.format.store(format.max(MIXED_FORMAT_MIN), Ordering::Relaxed);
        for sql in statements {
            run(&mut client, sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
        }
    }
}

/// Older nodes compute other keys for such an index, so neither side would see a duplicate.
#[tokio::test]
async fn a_unique_index_whose_results_have_changed_takes_no_new_key() {
    let clock = Arc::new(NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET));
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    node.format.store(Feature::CorrectedValues.format() - 1, Ordering::Relaxed);
    let gateway = gateway(&node, &clock);
    gateway.catalog().refresh().await.unwrap();
    let mut client = session(&gateway);
    for (sql, outcome) in [
        ("CREATE TABLE name (id int PRIMARY KEY, written text, uses int)", Ok(())),
        ("INSERT INTO name VALUES (1, 'a', 0), (2, 'b', 0)", Ok(())),
        ("CREATE EXTENSION unaccent", Ok(())),
        ("CREATE FUNCTION bare(text) RETURNS text IMMUTABLE RETURN unaccent($1)", Ok(())),
        ("CREATE UNIQUE INDEX ON name (bare(written))", Ok(())),
        ("INSERT INTO name VALUES (3, 'c', 0)", Err("55000")),
        ("UPDATE name SET written = 'c' WHERE id = 1", Err("55000")),
        ("UPDATE name SET uses = 1", Ok(())),
        ("DELETE FROM name WHERE id = 2", Ok(())),
        ("CREATE TABLE event (epoch float8)", Ok(())),
        ("CREATE UNIQUE INDEX ON event (to_timestamp(epoch))", Ok(())),
        ("INSERT INTO event VALUES (1)", Ok(())),
        ("INSERT INTO event VALUES (1)", Err("23505")),
    ] {
        let found = run(&mut client, sql).await.map(drop).map_err(|error| error.sqlstate);
        assert_eq!(found.as_ref().map(drop).map_err(|state| state.code()), outcome, "{sql}");
    }
}
