//! Where storage parameters place the rows of partitions, and the ranges of the system.

use quorate_catalog::catalog_span;
use quorate_catalog::kv::Span;
use quorate_planner::testing::MemDb;
use quorate_proto::NEWEST_FORMAT;
use quorate_proto::pb::RangeDescriptor;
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

#[tokio::test]
async fn the_catalog_and_the_sequences_have_as_many_replicas_as_any_table() {
    let db = MemDb::new();
    // The replicas of ranges with only the catalog, a sequence and a plain table.
    let copies_after = async |sql: &str| {
        db.run(sql).await.expect(sql);
        let catalog = db.catalog().expect("a catalog");
        let sequence = catalog.sequences().next().expect("a sequence");
        let plain = catalog.table(&QualifiedName::public("plain")).expect("a table");
        let spans =
            [catalog_span(), Span::of_prefix(sequence.key()), Span::of_prefix(plain.prefix())];
        spans.map(|Span { start, end }| {
            let range = RangeDescriptor { start, end, ..RangeDescriptor::default() };
            catalog.placements().copies(&range, 3, NEWEST_FORMAT, 9)
        })
    };
    for (sql, copies) in [
        ("CREATE TABLE plain (k serial PRIMARY KEY)", [3, 3, 3]),
        ("CREATE TABLE few (k int PRIMARY KEY) WITH (replicas = 1)", [3, 3, 3]),
        ("CREATE TABLE many (k int PRIMARY KEY) WITH (replicas = 5)", [5, 5, 3]),
        ("ALTER TABLE few SET (replicas = 7)", [7, 7, 3]),
        ("ALTER TABLE few RESET (replicas)", [5, 5, 3]),
        ("DROP TABLE many", [3, 3, 3]),
    ] {
        assert_eq!(copies_after(sql).await, copies, "{sql}");
    }
}
