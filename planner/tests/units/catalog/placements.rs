//! Where the storage parameters of a partitioned table place the rows of its partitions.

use quorate_catalog::kv::Span;
use quorate_planner::testing::MemDb;
use quorate_types::names::QualifiedName;

/// The number and the locality of the replicas of a table's rows.
fn placement(db: &MemDb, name: &str) -> String {
    let catalog = db.catalog().expect("a catalog");
    let table = catalog.table(&QualifiedName::public(name)).expect(name);
    let placements = catalog.placements();
    let of_span = |span: &Span| {
        let placement = placements.of(&span.start, &span.end);
        format!("{} {}", placement.copies.unwrap_or(0), placement.within)
    };
    let mut all = Vec::from_iter(table.spans().iter().map(of_span));
    all.dedup();
    assert_eq!(catalog.placement_to_keep(table).is_some(), all != ["0 "], "{name}");
    all.join(", ")
}

#[tokio::test]
async fn a_partition_is_placed_by_its_nearest_ancestor_that_has_the_parameter() {
    let db = MemDb::new();
    let run = async |sql: &str| _ = db.run(sql).await.expect(sql);
    for sql in [
        "CREATE TABLE p (k int PRIMARY KEY) PARTITION BY LIST (k)
            WITH (replicas = 5, constraints = 'region=eu')",
        "CREATE TABLE plain PARTITION OF p FOR VALUES IN (1)",
        "CREATE TABLE fewer PARTITION OF p FOR VALUES IN (2) WITH (replicas = 3)",
        "CREATE TABLE us PARTITION OF p FOR VALUES IN (3) PARTITION BY LIST (k)
            WITH (constraints = 'region=us')",
        "CREATE TABLE deep PARTITION OF us DEFAULT",
        "CREATE TABLE sharded PARTITION OF p FOR VALUES IN (4) WITH (shard_key = 'k')",
        "CREATE TABLE member PARTITION OF p FOR VALUES IN (5)
            WITH (shard_key = 'k', shard_group = 'g')",
        "CREATE TABLE later (k int PRIMARY KEY)",
    ] {
        run(sql).await;
    }
    for (name, wanted) in [
        ("plain", "5 region=eu"),
        ("fewer", "3 region=eu"),
        ("deep", "5 region=us"),
        ("sharded", "5 region=eu"),
        ("member", "0 "),
        ("later", "0 "),
    ] {
        assert_eq!(placement(&db, name), wanted, "{name}");
    }
    run("ALTER TABLE p ATTACH PARTITION later FOR VALUES IN (6)").await;
    assert_eq!(placement(&db, "later"), "5 region=eu");
    run("ALTER TABLE p DETACH PARTITION plain").await;
    assert_eq!(placement(&db, "plain"), "0 ");
    run("ALTER TABLE p RESET (replicas)").await;
    assert_eq!(placement(&db, "deep"), "0 region=us");
}
