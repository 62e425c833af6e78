//! The fields of errors on which drivers and applications act, beside those of PostgreSQL.

use quorate_tests::cluster::Demo;
use quorate_tests::permit;
use quorate_tests::postgres::Postgres;
use quorate_tests::wire::{Mode, Url, WireClient};

/// The code, the routine, the schema, the table, the column, the type and the constraint.
const FIELDS: &[u8] = b"CRstcdn";

const SETUP: &str = "CREATE TABLE parent (id int PRIMARY KEY, n int NOT NULL CHECK (n > 0));
    CREATE TABLE child (parent int REFERENCES parent); INSERT INTO parent VALUES (1, 1);
    INSERT INTO child VALUES (1); PREPARE stale AS SELECT * FROM child";

const FAILING: [&str; 10] = [
    "INSERT INTO parent VALUES (1, 1)",
    "INSERT INTO parent VALUES (2, NULL)",
    "INSERT INTO parent VALUES (2, 0)",
    "INSERT INTO parent VALUES (2, now())",
    "INSERT INTO child VALUES (9)",
    "DELETE FROM parent",
    "SELECT 'x'::uuid",
    "EXECUTE unknown",
    "PREPARE stale AS SELECT 1",
    "ALTER TABLE child ADD more int; EXECUTE stale",
];

async fn fields_at(url: &str) -> Vec<(&'static str, Vec<Option<String>>)> {
    let mut client = WireClient::connect(&Url::parse(url).unwrap()).await.unwrap();
    assert_eq!(client.run(SETUP, Mode::Simple).await.unwrap().error, None);
    let mut all = Vec::new();
    for sql in FAILING {
        let error = client.run(sql, Mode::Simple).await.unwrap().error.expect(sql);
        let field = |letter: &u8| error.field(*letter).map(str::to_owned);
        all.push((sql, FIELDS.iter().map(field).collect()));
    }
    all
}

#[tokio::test]
async fn errors_name_their_routine_and_their_objects_as_in_postgresql() {
    let _permit = permit::busy().await;
    let Some(server) = Postgres::start().expect("PostgreSQL starts") else { return };
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    for (ours, theirs) in
        fields_at(demo.url()).await.into_iter().zip(fields_at(&server.url()).await)
    {
        assert_eq!(ours, theirs);
    }
}
