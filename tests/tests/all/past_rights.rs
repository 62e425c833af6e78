//! A historical read needs its privileges at the time that it reads, too.

use quorate_tests::shared::Database;
use tokio_postgres::Client;

use crate::conflict_details::login;
use crate::groups::{refusal, text};

async fn moment(client: &Client) -> String {
    text(client, "SELECT now()::text").await
}

/// What a role had before a value was erased, what it gets afterwards, and how it then reads.
const OPENINGS: [(&str, &str, &str); 15] = [
    ("", "GRANT SELECT ON person TO {role}", "person"),
    ("", "GRANT pg_read_all_data TO {role}", "person"),
    ("", "ALTER TABLE person OWNER TO {role}", "person"),
    ("GRANT SELECT (id) ON person TO {role}", "GRANT SELECT (card) ON person TO {role}", "person"),
    (
        "GRANT SELECT ON person TO {role}; REVOKE USAGE ON SCHEMA {role} FROM {role}",
        "GRANT USAGE ON SCHEMA {role} TO {role}",
        "person",
    ),
    ("CREATE VIEW shown AS TABLE person", "GRANT SELECT ON shown TO {role}", "shown"),
    ("", "CREATE VIEW shown AS TABLE person; GRANT SELECT ON shown TO {role}", "shown"),
    (
        "CREATE VIEW shown AS SELECT id, '' AS card FROM person; GRANT SELECT ON shown TO {role}",
        "CREATE OR REPLACE VIEW shown AS TABLE person",
        "shown",
    ),
    (
        "",
        "CREATE FUNCTION cards() RETURNS SETOF person STABLE SECURITY DEFINER
         LANGUAGE sql AS 'TABLE {role}.person'",
        "cards()",
    ),
    (
        "GRANT SELECT ON person TO {role}; ALTER TABLE person ENABLE ROW LEVEL SECURITY",
        "CREATE POLICY everybody ON person USING (true)",
        "person",
    ),
    (
        "GRANT SELECT ON person TO {role}; ALTER TABLE person ENABLE ROW LEVEL SECURITY",
        "ALTER ROLE {role} BYPASSRLS",
        "person",
    ),
    (
        "CREATE FUNCTION visible(int) RETURNS bool IMMUTABLE RETURN $1 < 0;
         GRANT SELECT ON person TO {role}; ALTER TABLE person ENABLE ROW LEVEL SECURITY;
         CREATE POLICY few ON person USING (visible(id))",
        "CREATE OR REPLACE FUNCTION visible(int) RETURNS bool IMMUTABLE RETURN $1 > 0",
        "person",
    ),
    (
        "CREATE FUNCTION visible(int) RETURNS bool IMMUTABLE RETURN $1 < 0;
         CREATE VIEW shown AS SELECT * FROM person WHERE visible(id);
         GRANT SELECT ON shown TO {role}",
        "CREATE OR REPLACE FUNCTION visible(int) RETURNS bool IMMUTABLE RETURN $1 > 0",
        "shown",
    ),
    (
        "CREATE FUNCTION lowest() RETURNS int IMMUTABLE RETURN 9;
         CREATE FUNCTION visible(int) RETURNS bool IMMUTABLE LANGUAGE plpgsql
             AS 'BEGIN RETURN $1 > {role}.lowest(); END';
         GRANT SELECT ON person TO {role}; ALTER TABLE person ENABLE ROW LEVEL SECURITY;
         CREATE POLICY few ON person USING (visible(id))",
        "CREATE OR REPLACE FUNCTION lowest() RETURNS int IMMUTABLE RETURN 0",
        "person",
    ),
    (
        "CREATE TABLE people (id int, card text); GRANT SELECT ON people TO {role}",
        "ALTER TABLE person INHERIT people",
        "people",
    ),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_later_access_opens_erased_values() {
    let database = Database::create().await;
    let admin = login(&database, 0, "quorate").await;
    for (number, (before, after, source)) in OPENINGS.into_iter().enumerate() {
        let role = format!("analyst_{number}");
        let made = format!(
            "CREATE ROLE {role} LOGIN; CREATE SCHEMA {role}; GRANT USAGE ON SCHEMA {role} TO {role};
             SET search_path = {role}; CREATE TABLE person AS SELECT 1 AS id, 'secret' AS card;
             {before}"
        );
        text(&admin, &made.replace("{role}", &role)).await;
        let early = moment(&admin).await;
        text(&admin, "UPDATE person SET card = 'erased'").await;
        text(&admin, &after.replace("{role}", &role)).await;
        let late = moment(&admin).await;
        let analyst = login(&database, 0, &role).await;
        let query = format!("SELECT card FROM {source}");
        for read in [
            query.clone(),
            format!("DECLARE rows CURSOR FOR {query}; FETCH rows"),
            format!("DO $$ BEGIN RAISE '%', ({query}); END $$"),
            format!("CREATE TEMP TABLE copied AS {query}"),
            format!("COPY ({query}) TO STDOUT"),
        ] {
            text(&analyst, &format!("BEGIN AS OF SYSTEM TIME '{early}'")).await;
            assert_eq!(refusal(&analyst, &read).await, "42501", "{after}: {read}");
            text(&analyst, "ROLLBACK").await;
        }
        text(&analyst, &format!("BEGIN AS OF SYSTEM TIME '{late}'")).await;
        assert_eq!(text(&analyst, &query).await, "erased", "{after}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_role_reads_the_past_for_which_it_had_the_privilege() {
    let database = Database::create().await;
    let admin = login(&database, 0, "quorate").await;
    let made = "CREATE ROLE veteran LOGIN; CREATE ROLE newcomer LOGIN;
        CREATE TABLE person AS SELECT 'old' AS card; GRANT SELECT ON person TO veteran";
    text(&admin, made).await;
    let early = moment(&admin).await;
    text(&admin, "UPDATE person SET card = 'new'").await;
    let later = "CREATE VIEW shown AS TABLE person; ALTER TABLE person RENAME TO renamed;
        GRANT SELECT ON renamed, shown TO veteran, newcomer";
    text(&admin, later).await;
    for node in 0..3 {
        let veteran = login(&database, node, "veteran").await;
        let newcomer = login(&database, node, "newcomer").await;
        for source in ["renamed", "shown"] {
            let query = format!("SELECT card FROM {source} AS OF SYSTEM TIME '{early}'");
            assert_eq!(text(&veteran, &query).await, "old");
            assert_eq!(refusal(&newcomer, &query).await, "42501");
        }
    }
    // A superuser's block does not pass its access on to a role.
    text(&admin, &format!("BEGIN AS OF SYSTEM TIME '{early}'")).await;
    assert_eq!(text(&admin, "TABLE renamed").await, "old");
    assert_eq!(refusal(&admin, "SET ROLE newcomer; TABLE renamed").await, "42501");
}
