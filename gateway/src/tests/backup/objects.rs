//! Backups of objects other than tables: types, sequences, views, schemas, roles and databases.

use super::*;

const OBJECTS: &str = "CREATE TYPE mood AS ENUM ('sad', 'happy');
    ALTER TYPE mood ADD VALUE 'ok' BEFORE 'happy';
    CREATE DOMAIN moods AS mood CHECK (value <> 'sad');
    CREATE TABLE counted (id serial PRIMARY KEY, m mood, l mood[], d moods, CHECK (id < 100));
    INSERT INTO counted (m, l, d) VALUES ('ok', '{happy,ok}', 'happy'), ('sad', NULL, 'ok');
    ALTER TABLE counted ADD COLUMN late int NOT NULL DEFAULT 7;
    CREATE SEQUENCE alone START WITH 5; SELECT nextval('alone')";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn types_conditions_and_sequences_come_back_with_their_tables() {
    let (from, to, (_folder, url)) = (cluster(), cluster(), place());
    from.ok(OBJECTS).await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    // The target uses other ids, and already has an identical type.
    to.ok("CREATE TABLE other (a int); CREATE TYPE mood AS ENUM ('sad', 'happy');
        ALTER TYPE mood ADD VALUE 'ok' BEFORE 'happy'")
        .await;
    to.ok(&format!("RESTORE FROM {url}")).await;
    for query in [
        "SELECT id, m::text, l::text, d::text, late FROM counted ORDER BY m",
        "SELECT max(m)::text FROM counted",
        "SELECT count(*) FROM pg_type WHERE typname IN ('mood', 'moods')",
    ] {
        assert_eq!(to.ok(query).await, from.ok(query).await, "{query}");
    }
    let next = "INSERT INTO counted (m) VALUES ('happy') RETURNING id > 2";
    assert_eq!(to.ok(next).await, ["t"]);
    assert_eq!(to.ok("SELECT nextval('alone') > 5").await, ["t"]);
    for wrong in ["INSERT INTO counted (d) VALUES ('sad')", "INSERT INTO counted (id) VALUES (100)"]
    {
        assert_eq!(to.refused(wrong).await.sqlstate, SqlState::CHECK_VIOLATION, "{wrong}");
    }
    to.ok("ALTER TYPE mood ADD VALUE 'more'; INSERT INTO counted (m, d) VALUES ('more', 'more')")
        .await;
    to.ok("ALTER TABLE counted ADD COLUMN more moods").await;
    // Another type of the same name.
    let third = cluster();
    third.ok("CREATE TYPE mood AS ENUM ('sad')").await;
    let refused = third.refused(&format!("RESTORE FROM {url}")).await;
    assert_eq!(refused.sqlstate, SqlState::DUPLICATE_OBJECT);
    assert!(third.gateway.markers.list().await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_row_expires_in_a_table_that_is_restored_beside_its_original() {
    let (here, (_folder, url)) = (cluster(), place());
    here.ok("CREATE TABLE t (until timestamptz) WITH (ttl_expiration_expression = 'until')").await;
    here.ok(&format!("BACKUP INTO {url}")).await;
    here.ok(&format!("RESTORE TABLE t AS u FROM {url}")).await;
    let paused = "SELECT relname FROM pg_class WHERE 'ttl_pause=true' = ANY (reloptions)";
    assert_eq!(here.ok(paused).await, ["u"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn views_and_what_is_computed_come_back() {
    let (from, to, (_folder, url)) = (cluster(), cluster(), place());
    from.ok("CREATE TABLE t (id int PRIMARY KEY, name text,
            upper text GENERATED ALWAYS AS (upper(name)) STORED);
        CREATE UNIQUE INDEX ON t (lower(name)) WHERE id < 10;
        INSERT INTO t VALUES (1, 'Ann'), (2, 'Bob'), (11, 'ann');
        CREATE VIEW v AS SELECT * FROM t WHERE id < 10; CREATE VIEW w AS SELECT count(*) n FROM v;
        CREATE MATERIALIZED VIEW m AS SELECT upper FROM v; ALTER TABLE t ADD COLUMN later int")
        .await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    to.ok("CREATE TABLE other (a int)").await;
    to.ok(&format!("RESTORE FROM {url}")).await;
    for query in ["SELECT * FROM v ORDER BY id", "SELECT n FROM w", "SELECT * FROM m ORDER BY 1"] {
        assert_eq!(to.ok(query).await, from.ok(query).await, "{query}");
    }
    let taken = to.refused("INSERT INTO t VALUES (3, 'BOB')").await;
    assert_eq!(taken.sqlstate, SqlState::UNIQUE_VIOLATION);
    assert_eq!(to.ok("INSERT INTO t VALUES (12, 'BOB') RETURNING upper").await, ["BOB"]);
    to.ok("REFRESH MATERIALIZED VIEW m").await;
    let used = to.refused("DROP TABLE t").await;
    assert_eq!(used.sqlstate, SqlState::DEPENDENT_OBJECTS_STILL_EXIST);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_materialized_view_that_is_restored_alone_follows_its_columns() {
    let (here, (_folder, url)) = (cluster(), place());
    here.ok("CREATE TABLE t (a int, b int); INSERT INTO t VALUES (1, 2);
        CREATE MATERIALIZED VIEW m AS SELECT a FROM t")
        .await;
    here.ok(&format!("BACKUP INTO {url}")).await;
    here.ok("DROP MATERIALIZED VIEW m").await;
    here.ok(&format!("RESTORE TABLE m FROM {url}")).await;
    here.ok("ALTER TABLE t RENAME a TO c; ALTER TABLE t RENAME b TO a").await;
    assert_eq!(here.ok("REFRESH MATERIALIZED VIEW m; TABLE m").await, ["1"]);
    let used = here.refused("ALTER TABLE t DROP c").await;
    assert_eq!(used.sqlstate, SqlState::DEPENDENT_OBJECTS_STILL_EXIST);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn schemas_come_back_with_what_they_hold() {
    let (from, to, (_folder, url)) = (cluster(), cluster(), place());
    from.ok("CREATE SCHEMA app; CREATE SCHEMA \"Empty one\"; COMMENT ON SCHEMA app IS 'ours';
        CREATE TYPE app.mood AS ENUM ('sad', 'ok');
        CREATE TABLE app.t (id serial PRIMARY KEY, m app.mood); CREATE TABLE t (id int);
        INSERT INTO app.t (m) VALUES ('ok'); INSERT INTO t VALUES (7);
        CREATE VIEW app.v AS SELECT id, m FROM app.t")
        .await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    // One of the schemas already exists.
    to.ok("CREATE SCHEMA app").await;
    to.ok(&format!("RESTORE FROM {url}")).await;
    for query in [
        "SELECT * FROM app.v",
        "SELECT * FROM t",
        "SELECT nspname FROM pg_namespace WHERE nspname ILIKE ANY ('{app,empty%}') ORDER BY 1",
    ] {
        assert_eq!(to.ok(query).await, from.ok(query).await, "{query}");
    }
    to.ok("INSERT INTO app.t (m) VALUES ('sad')").await;
    to.ok("DROP SCHEMA app CASCADE; DROP SCHEMA \"Empty one\"").await;
    assert_eq!(to.ok("SELECT * FROM t").await, ["7"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn roles_come_back_with_their_rights() {
    let (from, (_folder, url)) = (cluster(), place());
    from.ok("CREATE ROLE boss SUPERUSER; CREATE ROLE bob").await;
    from.ok("CREATE ROLE ann LOGIN PASSWORD 'x' IN ROLE boss").await;
    from.ok("CREATE TABLE t (a int PRIMARY KEY, b int); INSERT INTO t VALUES (1, 2)").await;
    from.ok("ALTER TABLE t OWNER TO ann; GRANT SELECT (a) ON t TO bob").await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    for (what, can) in [("", "ann|t|1"), ("TABLE t ", "ann|f|0")] {
        let to = cluster();
        to.ok(&format!("RESTORE {what}FROM {url}")).await;
        // A role that comes with a single table owns it, and cannot do anything else.
        let role = "SELECT tableowner, rolcanlogin,
            (SELECT count(*) FROM pg_auth_members WHERE member = r.oid)
            FROM pg_tables JOIN pg_authid r ON rolname = tableowner WHERE tablename = 't'";
        assert_eq!(to.ok(role).await, [can], "{what}");
        assert_eq!(to.ok("SET ROLE bob; SELECT a FROM t").await, ["1"]);
        let denied = to.refused("SET ROLE bob; SELECT b FROM t").await;
        assert_eq!(denied.sqlstate, SqlState::INSUFFICIENT_PRIVILEGE);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_object_that_exists_keeps_its_owner() {
    let (here, (_folder, url)) = (cluster(), place());
    let make = "CREATE SCHEMA app; CREATE TYPE app.mood AS ENUM ('ok');
        CREATE FUNCTION app.fits(a int) RETURNS bool IMMUTABLE RETURN a > 0";
    here.ok(make).await;
    here.ok("CREATE ROLE ann; ALTER SCHEMA app OWNER TO ann; ALTER TYPE app.mood OWNER TO ann;
        ALTER FUNCTION app.fits OWNER TO ann;
        CREATE TABLE app.t (a int CHECK (app.fits(a)), m app.mood)")
        .await;
    here.ok("CREATE DATABASE shop CONNECTION LIMIT 7").await;
    here.ok(&format!("BACKUP INTO {url}")).await;
    here.ok("DROP SCHEMA app CASCADE").await;
    here.ok(make).await;
    here.ok(&format!("RESTORE TABLE app.t FROM {url}")).await;
    let owned = "SELECT 'ann'::regrole::oid IN (nspowner, typowner, proowner)
        FROM pg_namespace, pg_type, pg_proc
        WHERE nspname = 'app' AND typname = 'mood' AND proname = 'fits'";
    assert_eq!(here.ok(owned).await, ["f"]);
    here.ok(&format!("RESTORE DATABASE shop AS copy FROM {url}")).await;
    assert_eq!(here.ok("SELECT datconnlimit FROM pg_database WHERE datname = 'copy'").await, ["7"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_of_databases_and_references_of_views_come_back() {
    let (from, to, (_folder, url)) = (cluster(), cluster(), place());
    from.ok("CREATE DATABASE shop").await;
    from.ok(
        "CREATE ROLE ann IN ROLE pg_read_all_data; ALTER ROLE ann IN DATABASE shop SET app.a = 1",
    )
    .await;
    from.ok("ALTER DATABASE quorate SET app.b = 2").await;
    from.ok("CREATE TABLE t (a int); INSERT INTO t VALUES (7); CREATE VIEW v AS SELECT a FROM t")
        .await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    // Here the ids of the backup belong to other tables.
    for name in ["x", "y", "z"] {
        to.ok(&format!("CREATE TABLE {name} (a int)")).await;
    }
    to.ok(&format!("RESTORE FROM {url}")).await;
    let settings = "SELECT datname, setrole > 0, setconfig::text FROM pg_db_role_setting
        JOIN pg_database d ON d.oid = setdatabase ORDER BY 1";
    assert_eq!(to.ok(settings).await, ["quorate|f|{app.b=2}", "shop|t|{app.a=1}"]);
    to.ok("ALTER TABLE t RENAME TO u").await;
    assert_eq!(to.ok("SET ROLE ann; SELECT a FROM v").await, ["7"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn databases_are_apart_copied_and_in_backups() {
    let (from, to, (_folder, url)) = (cluster(), cluster(), place());
    from.ok("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (7)").await;
    from.ok("CREATE DATABASE shop").await;
    let make = "CREATE SCHEMA app; CREATE TYPE mood AS ENUM ('sad', 'ok');
        CREATE TABLE t (id serial PRIMARY KEY, m mood DEFAULT 'ok');
        CREATE TABLE app.u (t int REFERENCES t, v text UNIQUE);
        INSERT INTO t VALUES (DEFAULT), (DEFAULT); INSERT INTO app.u VALUES (2, 'x');
        CREATE VIEW w AS SELECT v, m FROM app.u JOIN t ON t = id";
    from.run_in("shop", make).await.unwrap();
    from.ok("CREATE DATABASE copy TEMPLATE shop").await;
    from.run_in("copy", "INSERT INTO t (m) VALUES ('sad'); DELETE FROM t WHERE id = 1")
        .await
        .unwrap();
    assert_eq!(from.ok("SELECT * FROM t").await, ["7"]);
    assert_eq!(
        from.run_in("shop", "SELECT id, m::text FROM t ORDER BY id").await.unwrap(),
        ["1|ok", "2|ok"]
    );
    let refused = |rows: Result<Vec<String>, SqlError>| rows.unwrap_err().sqlstate;
    let taken = from.run_in("copy", "INSERT INTO app.u VALUES (2, 'x')").await;
    assert_eq!(refused(taken), SqlState::UNIQUE_VIOLATION);
    let parent = from.run_in("copy", "DELETE FROM t WHERE id = 2").await;
    assert_eq!(refused(parent), SqlState::FOREIGN_KEY_VIOLATION);
    assert_eq!(refused(from.run_in("none", "SELECT 1").await), SqlState::INVALID_CATALOG_NAME);
    assert_eq!(refused(from.run("CREATE DATABASE shop").await), SqlState::DUPLICATE_DATABASE);
    assert_eq!(refused(from.run_in("shop", "DROP DATABASE shop").await), SqlState::OBJECT_IN_USE);

    from.ok(&format!("BACKUP INTO {url}")).await;
    to.ok(&format!("RESTORE FROM {url}")).await;
    for (database, query) in [
        ("quorate", "SELECT * FROM t"),
        ("shop", "SELECT * FROM w"),
        ("copy", "SELECT m FROM t ORDER BY id"),
        ("copy", "SELECT datname FROM pg_database ORDER BY 1"),
    ] {
        let (there, here) = (to.run_in(database, query).await, from.run_in(database, query).await);
        assert_eq!(there.unwrap(), here.unwrap(), "{database}: {query}");
    }
    to.ok("DROP DATABASE shop; DROP DATABASE copy").await;
    assert_eq!(refused(to.run_in("shop", "SELECT 1").await), SqlState::INVALID_CATALOG_NAME);
    assert_eq!(to.tables().await.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_that_calls_a_routine_is_built_after_all_rows() {
    let (from, to, (_folder, url)) = (cluster(), cluster(), place());
    from.ok("CREATE TABLE t (a int UNIQUE); INSERT INTO t VALUES (1), (2);
        CREATE TABLE rate (a int, b int); INSERT INTO rate VALUES (1, 10), (2, 20);
        CREATE FUNCTION rated(int) RETURNS int LANGUAGE sql IMMUTABLE
            AS 'SELECT b FROM public.rate WHERE a = $1';
        CREATE FUNCTION failing(int) RETURNS int LANGUAGE plpgsql IMMUTABLE
            AS 'BEGIN RETURN 1; END';
        CREATE TABLE u (a int UNIQUE); INSERT INTO u VALUES (1);
        CREATE UNIQUE INDEX ON t (rated(a)); CREATE INDEX broken ON u (failing(a));
        CREATE OR REPLACE FUNCTION failing(int) RETURNS int LANGUAGE plpgsql IMMUTABLE
            AS 'BEGIN RAISE ''no''; END'")
        .await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    to.ok(&format!("RESTORE FROM {url}")).await;
    assert_eq!(to.ok("SELECT a FROM t WHERE rated(a) = 10").await, ["1"]);
    assert_eq!(to.ok("SELECT a FROM u WHERE a = 1").await, ["1"]);
    let invalid = "SELECT indexrelid::regclass::text FROM pg_index WHERE NOT indisvalid";
    assert_eq!(to.ok(invalid).await, ["broken"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_database_keeps_its_owner_and_privileges() {
    let from = cluster();
    let to = cluster();
    let (_folder, url) = place();
    from.ok("CREATE ROLE keeper").await;
    from.ok("CREATE DATABASE closed OWNER keeper").await;
    from.ok("REVOKE CONNECT ON DATABASE closed, quorate FROM PUBLIC").await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    to.ok(&format!("RESTORE FROM {url}")).await;
    to.ok(&format!("RESTORE DATABASE closed AS copy FROM {url}")).await;
    to.ok(&format!("RESTORE DATABASE quorate AS first FROM {url}")).await;
    to.ok("CREATE ROLE outsider").await;
    let rights = "SELECT datname, datdba = 'keeper'::regrole FROM pg_database
        WHERE NOT has_database_privilege('outsider', datname, 'CONNECT') ORDER BY 1";
    assert_eq!(
        to.run_in("quorate", rights).await.unwrap(),
        ["closed|t", "copy|t", "first|f", "quorate|f"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_keeps_its_name_while_a_schedule_names_its_tables() {
    let here = cluster();
    let (_folder, url) = place();
    here.ok("CREATE DATABASE shop").await;
    here.run_in("shop", "CREATE TABLE t (id int)").await.unwrap();
    let schedule = format!("CREATE SCHEDULE s FOR BACKUP TABLE t INTO {url} RECURRING '@hourly'");
    here.run_in("shop", &schedule).await.unwrap();
    let rename = "ALTER DATABASE shop RENAME TO store";
    assert!(here.refused(rename).await.message.contains("a schedule backs up"));
    here.ok("DROP SCHEDULE s").await;
    here.ok(rename).await;
    here.run_in("store", "TABLE t").await.unwrap();
}

/// Each gateway reserves its own values, and no value is returned twice.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_value_of_a_sequence_is_given_once_by_whichever_gateway() {
    let one = cluster();
    one.ok("CREATE TABLE t (id serial PRIMARY KEY, by int)").await;
    let connector = Arc::new(OneNode(one.node.clone()));
    let clock = one.gateway.kv().clock().clone();
    let gateway = Gateway::new(connector, clock, Bytes::new(), SAFE_POINT_LAG);
    let two = Cluster { physical: one.physical.clone(), node: one.node.clone(), gateway };
    for _ in 0..3 {
        one.ok("INSERT INTO t (by) SELECT 1 FROM generate_series(1, 50)").await;
        two.ok("INSERT INTO t (by) SELECT 2 FROM generate_series(1, 50)").await;
    }
    assert_eq!(one.ok("SELECT count(*), count(DISTINCT by) FROM t").await, ["300|2"]);
    one.ok("SELECT setval('t_id_seq', 10000)").await;
    assert_eq!(one.ok("INSERT INTO t (by) VALUES (3) RETURNING id").await, ["10001"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_temporary_types_of_a_session_are_not_restored() {
    let (from, to, (_folder, url)) = (cluster(), cluster(), place());
    from.ok(&format!(
        "CREATE TABLE t (a int); CREATE TEMP TABLE passing (a int);
        CREATE TYPE pg_temp.pair AS (p passing); CREATE TYPE pg_temp.mood AS ENUM ('ok');
        BACKUP INTO {url}"
    ))
    .await;
    to.ok(&format!("RESTORE FROM {url}")).await;
    let types = "SELECT count(*) FROM pg_type WHERE typname IN ('pair', 'mood')";
    assert_eq!(to.ok(types).await, ["0"]);
    let refused = to.refused("CREATE TEMP TABLE passing (a int); CREATE TABLE u (p passing)").await;
    assert_eq!(refused.sqlstate, SqlState::FEATURE_NOT_SUPPORTED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn composite_types_and_hash_partitions_come_back() {
    let (from, to, (_folder, url)) = (cluster(), cluster(), place());
    from.ok("CREATE TYPE mood AS ENUM ('sad'); CREATE TYPE pair AS (m mood, r int4range);
        CREATE TABLE u (k jsonb PRIMARY KEY, p pair[], n money UNIQUE DEFERRABLE);
        INSERT INTO u VALUES ('1', ARRAY['(sad,empty)'::pair], '1');
        CREATE TABLE h (b int) PARTITION BY HASH (b);
        CREATE TABLE h0 PARTITION OF h FOR VALUES WITH (MODULUS 1, REMAINDER 0)")
        .await;
    from.ok(&format!("BACKUP TABLE u, h INTO {url}")).await;
    to.ok("CREATE TABLE other (a int)").await;
    to.ok(&format!("RESTORE TABLE u, h FROM {url}")).await;
    assert_eq!(to.ok("SELECT (p[1]).m = 'sad'::mood FROM u WHERE k = '1.0'").await, ["t"]);
    let twice = to.refused("INSERT INTO u VALUES ('2', NULL, '1')").await;
    assert_eq!(twice.sqlstate, SqlState::UNIQUE_VIOLATION);
    to.ok("INSERT INTO h VALUES (7)").await;
    assert_eq!(to.ok("SELECT b FROM h0").await, ["7"]);
}

const NAMED_TYPES: &str = "CREATE TYPE mood AS ENUM ('sad', 'ok'); CREATE TYPE tone AS ENUM ('lo');
    CREATE TYPE pair AS (m mood, t tone); CREATE TYPE only_named AS ENUM ('a', 'b');
    CREATE TYPE unused AS ENUM ('x'); CREATE SEQUENCE ticket;
    CREATE DOMAIN cheer AS mood CHECK (VALUE <> 'sad'::mood);
    CREATE TABLE t (id int PRIMARY KEY DEFAULT nextval('ticket'), m mood CHECK (m <> 'sad'::mood),
        c cheer, p pair, tones tone[], x text CHECK (x::only_named <> 'b'));
    CREATE INDEX ON t (id) WHERE m = 'ok'::mood;
    CREATE VIEW v AS SELECT m, c, p, tones FROM t;
    INSERT INTO t VALUES (DEFAULT, 'ok', 'ok', '(sad,lo)', '{lo}', 'a')";

/// The ids that the target allocates overlap those of the backup in another way each time.
#[tokio::test]
async fn expressions_that_name_types_are_restored_whatever_ids_the_types_get() {
    let (from, (_folder, url)) = (cluster(), place());
    from.ok(NAMED_TYPES).await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    let whole = (58..66).map(|taken| (taken, "RESTORE"));
    for (taken, restore) in whole.chain([(1, "RESTORE TABLE t")]) {
        let to = cluster();
        to.gateway.cluster.allocate_ids(taken).await.unwrap();
        to.ok(&format!("{restore} FROM {url}")).await;
        to.ok("ALTER TYPE mood ADD VALUE 'glad'").await;
        to.ok("INSERT INTO t (m, c) VALUES ('glad', 'glad')").await;
        let rows = to.ok("SELECT * FROM v ORDER BY m").await;
        assert_eq!(rows, ["ok|ok|(sad,lo)|{lo}", "glad|glad||"]);
        assert_eq!(to.ok("SELECT id FROM t WHERE m = 'ok' AND id = 1").await, ["1"]);
        let refused = to.refused("INSERT INTO t (x) VALUES ('b')").await;
        assert_eq!(refused.sqlstate, SqlState::CHECK_VIOLATION);
        assert_eq!(to.run("SELECT 'x'::unused").await.is_ok(), restore == "RESTORE");
    }
}

#[tokio::test]
async fn the_partitions_of_a_copied_database_belong_to_the_copied_table() {
    let cluster = cluster();
    cluster
        .ok("CREATE TABLE p (a int) PARTITION BY LIST (a);
            CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1); INSERT INTO p VALUES (1)")
        .await;
    cluster.ok("CREATE DATABASE copy TEMPLATE quorate").await;
    assert_eq!(cluster.run_in("copy", "SELECT a FROM p").await.unwrap(), ["1"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copied_rows_name_the_copies_of_their_objects() {
    let (from, to, (_folder, url)) = (cluster(), cluster(), place());
    from.ok("CREATE SCHEMA app; CREATE ROLE ann; CREATE TYPE mood AS ENUM ('ok');
        CREATE FUNCTION one(int) RETURNS int RETURN 1; CREATE TYPE link AS (t regclass, n int);
        CREATE TABLE t (id regclass PRIMARY KEY, ty regtype UNIQUE, who regrole, f regprocedure,
            places regnamespace[], links link[]);
        INSERT INTO t VALUES ('t'::regclass, 'mood[]'::regtype, 'ann', 'one(int)',
                ARRAY['app'::regnamespace, NULL], ARRAY[('t'::regclass, 1)::link]),
            ('t_pkey'::regclass, 't'::regtype, NULL, NULL, NULL, NULL),
            ('pg_class'::regclass, 'int'::regtype, NULL, NULL, NULL, NULL)")
        .await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    from.ok("CREATE DATABASE shop TEMPLATE quorate").await;
    to.ok("CREATE TABLE other (a int)").await;
    to.ok(&format!("RESTORE FROM {url}")).await;
    for query in [
        "SELECT concat_ws(' ', id, ty, who, f, places, (links[1]).t) FROM t ORDER BY 1",
        "SELECT ty::text FROM t WHERE id = 't_pkey'::regclass",
        "SELECT id::text FROM t WHERE ty = 'mood[]'::regtype",
    ] {
        let expected = from.ok(query).await;
        assert!(!expected.is_empty(), "{query}");
        assert_eq!(from.run_in("shop", query).await.unwrap(), expected, "{query}");
        assert_eq!(to.ok(query).await, expected, "{query}");
    }

    from.ok("SET check_function_bodies = off;
        CREATE TABLE p (id regclass) PARTITION BY LIST (id);
        CREATE TABLE p0 PARTITION OF p DEFAULT")
        .await;
    let refused = from.refused("CREATE DATABASE other TEMPLATE quorate").await;
    assert_eq!(refused.sqlstate, SqlState::FEATURE_NOT_SUPPORTED);
}

/// The ids that the target allocates overlap those of the backup in another way each time.
#[tokio::test]
async fn the_oid_of_a_dropped_table_does_not_become_that_of_a_copy() {
    let (from, (_folder, url)) = (cluster(), place());
    from.ok(
        "CREATE TABLE gone (a int); CREATE TABLE a (a int); CREATE TABLE b (a int);
        CREATE TABLE t (id regclass PRIMARY KEY);
        INSERT INTO t VALUES ('gone'::regclass), ('a'::regclass), ('b'::regclass); DROP TABLE gone",
    )
    .await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    for taken in 0..3 {
        let to = cluster();
        for _ in 0..taken {
            to.gateway.cluster.allocate_ids(1).await.unwrap();
        }
        to.ok(&format!("RESTORE FROM {url}")).await;
        let counts = "SELECT count(*), count(c.oid) FROM t LEFT JOIN pg_class c ON c.oid = id::oid";
        assert_eq!(to.ok(counts).await, ["3|2"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_rows_name_the_roles_and_tables_that_are_not_restored_with_them() {
    let (from, to, (_folder, url)) = (cluster(), cluster_with_id("another".into()), place());
    from.ok("CREATE ROLE boss; CREATE ROLE intern; CREATE TABLE orders (id int);
        CREATE TABLE may (who regrole, what regclass);
        INSERT INTO may VALUES ('boss', 'orders'::regclass)")
        .await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    from.ok("DROP TABLE orders, may").await;
    to.ok("CREATE ROLE intern; CREATE ROLE boss; CREATE TABLE other (id int)").await;
    for here in [&from, &to] {
        here.ok(&format!("RESTORE TABLE orders FROM {url}")).await;
        here.ok(&format!("RESTORE TABLE may FROM {url}")).await;
        assert_eq!(here.ok("SELECT concat_ws(' ', who, what) FROM may").await, ["boss orders"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_temporary_type_of_a_permanent_column_comes_back_with_its_schema() {
    let (from, to, (_folder, url)) = (cluster(), cluster(), place());
    from.ok(&format!(
        "CREATE TYPE pg_temp.mood AS ENUM ('ok'); CREATE TABLE t (m pg_temp.mood);
        INSERT INTO t VALUES ('ok'); BACKUP INTO {url}"
    ))
    .await;
    to.ok(&format!("RESTORE FROM {url}")).await;
    let found = "SELECT m::text FROM t, pg_type ty JOIN pg_namespace n ON n.oid = typnamespace
        WHERE typname = 'mood' AND nspname LIKE 'pg_temp%'";
    assert_eq!(to.ok(found).await, ["ok"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_brings_the_casts_of_its_new_types() {
    let (from, to, (_folder, url)) = (cluster(), cluster(), place());
    from.ok("CREATE TYPE colour AS ENUM ('r');
        CREATE FUNCTION shown(colour) RETURNS text LANGUAGE sql IMMUTABLE AS $$SELECT 'X'$$;
        CREATE CAST (colour AS text) WITH FUNCTION shown(colour);
        CREATE FUNCTION label(c colour) RETURNS text LANGUAGE plpgsql IMMUTABLE
            AS 'BEGIN RETURN c::text; END';
        CREATE TABLE t (c colour, l text GENERATED ALWAYS AS (label(c)) STORED)")
        .await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    to.ok(&format!("RESTORE TABLE t FROM {url}")).await;
    assert_eq!(to.ok("INSERT INTO t VALUES ('r') RETURNING l").await, ["X"]);

    from.ok("DROP CAST (colour AS text)").await;
    from.ok(&format!("RESTORE TABLE t AS u FROM {url}")).await;
    assert_eq!(from.ok("SELECT 'r'::colour::text").await, ["r"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cast_whose_routine_conflicts_is_a_difference() {
    let (from, to, (_folder, url)) = (cluster(), cluster(), place());
    from.ok("CREATE TYPE colour AS ENUM ('r');
        CREATE FUNCTION word() RETURNS text LANGUAGE plpgsql AS $$BEGIN RETURN 'old'; END$$;
        CREATE FUNCTION shown(colour) RETURNS text LANGUAGE plpgsql AS 'BEGIN RETURN word(); END';
        CREATE FUNCTION numbered(int) RETURNS colour LANGUAGE sql AS $$SELECT 'r'::colour$$;
        CREATE CAST (colour AS text) WITH FUNCTION shown(colour);
        CREATE CAST (int AS colour) WITH FUNCTION numbered(int);
        CREATE TABLE t (c colour); INSERT INTO t VALUES ('r')")
        .await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    to.ok("CREATE FUNCTION word(int) RETURNS text LANGUAGE sql AS $$SELECT 'other'$$;
        CREATE FUNCTION word() RETURNS text LANGUAGE plpgsql AS $$BEGIN RETURN 'old'; END$$;
        CREATE FUNCTION shown(int) RETURNS text LANGUAGE sql AS $$SELECT 'int'$$;
        CREATE FUNCTION numbered(int) RETURNS int LANGUAGE sql AS 'SELECT 5'")
        .await;
    let warnings = to.differences(&format!("RESTORE TABLE t FROM {url}")).await;
    assert!(matches!(&warnings[..], [only] if only.contains("numbered")), "{warnings:?}");
    assert_eq!(to.ok("SELECT c::text, shown(1), numbered(1) FROM t").await, ["old|int|5"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rows_of_a_copy_beside_a_table_still_name_that_table() {
    let (here, (_folder, url)) = (cluster(), place());
    here.ok("CREATE TABLE t (id serial PRIMARY KEY, what regclass);
        INSERT INTO t (what) VALUES ('t'::regclass), ('t_pkey'::regclass), ('t_id_seq'::regclass)")
        .await;
    here.ok(&format!("BACKUP INTO {url}")).await;
    here.ok(&format!("RESTORE TABLE t AS u FROM {url}")).await;
    let names = here.ok("SELECT what::text FROM u ORDER BY id").await;
    assert_eq!(names, ["t", "t_pkey", "t_id_seq"]);

    here.ok("DROP TABLE t").await;
    here.ok(&format!("RESTORE TABLE t AS v FROM {url}")).await;
    assert_eq!(here.ok("SELECT what::text FROM v WHERE id = 1").await, ["v"]);
}

/// The rebuild fails, so the index stays as it was when its table became visible.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_unique_index_refuses_duplicates_before_it_is_rebuilt() {
    let (from, to, (_folder, url)) = (cluster(), cluster(), place());
    from.ok("CREATE TABLE t (a int); INSERT INTO t VALUES (1), (2), (3);
        CREATE FUNCTION f(int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN $1; END';
        CREATE UNIQUE INDEX ON t (f(a));
        CREATE OR REPLACE FUNCTION f(int) RETURNS int LANGUAGE plpgsql IMMUTABLE
            AS 'BEGIN RETURN greatest($1, 2); END'")
        .await;
    from.ok(&format!("BACKUP INTO {url}")).await;
    to.ok(&format!("RESTORE FROM {url}")).await;
    assert_eq!(to.refused("INSERT INTO t VALUES (3)").await.sqlstate, SqlState::UNIQUE_VIOLATION);
    to.ok("INSERT INTO t VALUES (4)").await;
}
