//! Listed objects in copies of databases, under other owners, and beside other changes.

use quorate_planner::catalog::CatalogSnapshot;

use super::*;

const CREATE: &str = "CREATE ROLE keeper; CREATE ROLE heir; CREATE TABLE t (id int PRIMARY KEY);
    GRANT ALL ON DATABASE quorate TO keeper, heir; ALTER TABLE t OWNER TO keeper;
    CREATE SCHEMA s; GRANT ALL ON SCHEMA s TO PUBLIC;
    CREATE FUNCTION noted() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END';
    CREATE EVENT TRIGGER noted ON sql_drop EXECUTE FUNCTION noted(); SET ROLE keeper;
    CREATE EXTENSION hstore SCHEMA s; CREATE PUBLICATION p FOR TABLE t;
    CREATE TEXT SEARCH DICTIONARY s.d (TEMPLATE = simple);
    CREATE TEXT SEARCH CONFIGURATION s.c (COPY = simple);
    ALTER TEXT SEARCH CONFIGURATION s.c ALTER MAPPING FOR word WITH s.d; RESET ROLE";

const CHANGES: [&str; 9] = [
    "CREATE DATABASE copy TEMPLATE quorate",
    "ALTER DATABASE copy RENAME TO other",
    "CREATE DATABASE third TEMPLATE other",
    "REASSIGN OWNED BY keeper TO heir",
    "DROP DATABASE third",
    "BEGIN; CREATE PUBLICATION q; ALTER PUBLICATION q OWNER TO heir; DROP PUBLICATION p; COMMIT",
    "DROP TEXT SEARCH DICTIONARY s.d CASCADE",
    "DROP FUNCTION noted CASCADE",
    "DROP OWNED BY heir",
];

/// Each listed object with its database and owner.
fn objects(whole: &CatalogSnapshot) -> Vec<String> {
    let all = whole.all_listed().map(|def| {
        let owner = whole.access().name_of(whole.owner_of_listed(def));
        format!("{}: {} of {owner}", def.name.database().unwrap_or("quorate"), def.described())
    });
    let mut all = Vec::from_iter(all);
    all.sort();
    all
}

/// A session in a cluster that has the objects.
async fn with_objects() -> Executor {
    let clock = Arc::new(NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET));
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    let gateway = gateway(&node, &clock);
    gateway.catalog().refresh().await.unwrap();
    let mut client = session(&gateway);
    run(&mut client, CREATE).await.unwrap();
    client
}

/// The objects of a catalog that is read from its rows. The gateway's own must have the same.
async fn stored(client: &Executor) -> Vec<String> {
    let txn = quorate_kvclient::Txn::begin(client.gateway.kv().clone(), false);
    let read = quorate_services::schema::reading::read(&txn).await.unwrap();
    assert_eq!(objects(&read), objects(&client.gateway.catalog().current()));
    objects(&read)
}

#[tokio::test]
async fn listed_objects_follow_their_databases_and_owners() {
    let mut client = with_objects().await;
    for sql in CHANGES {
        run(&mut client, sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
        assert!(!stored(&client).await.is_empty(), "{sql}");
    }
    let left = [
        "other: event trigger noted of quorate",
        "other: extension hstore of keeper",
        "other: publication p of keeper",
        "other: text search configuration s.c of keeper",
        "other: text search dictionary s.d of keeper",
    ];
    assert_eq!(stored(&client).await, left);
}

/// Runs a block, a statement of another session, and the block's commit. Returns the error of the
/// other statement.
async fn beside(client: &mut Executor, block: &str, other: &str) -> Option<SqlState> {
    let mut second = session(&client.gateway);
    run(client, &format!("BEGIN; {block}")).await.unwrap();
    let error = run(&mut second, &format!("SET lock_timeout = '100ms'; {other}")).await.err();
    run(client, "COMMIT").await.unwrap_or_else(|error| panic!("{block}: {error:?}"));
    error.map(|error| error.sqlstate)
}

#[tokio::test]
async fn a_change_waits_only_for_the_listed_objects_that_it_needs() {
    let mut client = with_objects().await;
    assert_eq!(beside(&mut client, "CREATE TABLE u (a text)", "DROP PUBLICATION p").await, None);
    assert_eq!(beside(&mut client, "CREATE PUBLICATION a", "CREATE PUBLICATION b").await, None);
}

#[tokio::test]
async fn a_configuration_stays_as_it_is_beside_an_uncommitted_index() {
    let mut client = with_objects().await;
    let index = "CREATE TABLE u (a text); CREATE INDEX ON u USING gin (to_tsvector('s.c', a))";
    for change in [
        "ALTER TEXT SEARCH CONFIGURATION s.c ALTER MAPPING FOR asciiword WITH english_stem",
        "ALTER TEXT SEARCH DICTIONARY s.d (stopwords = english)",
    ] {
        assert_eq!(beside(&mut client, index, change).await, Some(SqlState::LOCK_NOT_AVAILABLE));
        run(&mut client, "DROP TABLE u").await.unwrap();
    }
}
