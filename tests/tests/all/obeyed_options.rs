//! Options and settings whose effect shows in another database, in the log or in notices.

use quorate_tests::cluster::Demo;
use quorate_tests::{bank, permit, shared};
use tokio_postgres::{AsyncMessage, Client, NoTls};

use crate::locales::{database, text_of};

async fn code_of(client: &Client, sql: &str) -> String {
    let error = client.batch_execute(sql).await.expect_err(sql);
    error.code().expect(sql).code().to_owned()
}

#[tokio::test]
async fn a_database_has_its_locale_or_is_refused() {
    let shared = shared::Database::create().await;
    let url = shared.url(0);
    let client = bank::connect(&url).await.unwrap();
    database(&url, "obeyed_english", "LOCALE 'en_US.UTF-8'").await;
    for (options, code) in [
        ("LOCALE 'English_United States.1252'", "42809"),
        ("LC_COLLATE 'C' LC_CTYPE 'nowhere'", "42809"),
        ("LOCALE_PROVIDER icu ICU_LOCALE 'se'", "0A000"),
        ("TEMPLATE obeyed_english LOCALE 'sv_SE.UTF-8'", "22023"),
        ("TEMPLATE obeyed_english LOCALE 'C.UTF-8'", "22023"),
        ("ALLOW_CONNECTIONS f", "42601"),
        ("IS_TEMPLATE true", "0A000"),
        ("OWNER obeyed_nobody", "42704"),
    ] {
        let create = format!("CREATE DATABASE obeyed_refused {options}");
        assert_eq!(code_of(&client, &create).await, code, "{options}");
    }
    let probe = "SELECT lower('ÉA') || ('Z'::text > 'a')";
    for (name, options, wanted) in [
        ("obeyed_copy", "TEMPLATE obeyed_english LOCALE 'en_US.utf8'", "éatrue"),
        ("obeyed_unicode", "LC_COLLATE 'C'", "éafalse"),
        ("obeyed_ascii", "LC_COLLATE 'C' LC_CTYPE 'C'", "Éafalse"),
        ("obeyed_ascii_copy", "TEMPLATE obeyed_ascii", "Éafalse"),
    ] {
        database(&url, name, options).await;
        let elsewhere = crate::locales::url_of(&shared.url(1), name);
        assert_eq!(text_of(&elsewhere, probe).await, wanted, "{options}");
    }
}

#[tokio::test]
async fn only_a_dump_may_defer_a_primary_key_or_name_a_missing_owner() {
    let shared = shared::Database::create().await;
    let client = bank::connect(&shared.url(0)).await.unwrap();
    let setup = "CREATE TABLE t (k int, n int); CREATE UNIQUE INDEX of_n ON t (n)";
    client.batch_execute(setup).await.unwrap();
    let statements = [
        ("CREATE TABLE u (k int PRIMARY KEY DEFERRABLE INITIALLY DEFERRED)", "0A000"),
        ("ALTER TABLE t ADD PRIMARY KEY (k) DEFERRABLE", "0A000"),
        ("ALTER TABLE t ADD UNIQUE USING INDEX of_n DEFERRABLE", "0A000"),
        ("ALTER TABLE t OWNER TO obeyed_nobody", "42704"),
        ("CREATE SCHEMA theirs AUTHORIZATION obeyed_nobody", "42704"),
    ];
    for (sql, code) in statements {
        assert_eq!(code_of(&client, sql).await, code, "{sql}");
    }
    client.batch_execute("SET check_function_bodies = false").await.unwrap();
    for (sql, _) in statements {
        client.batch_execute(sql).await.expect(sql);
    }
    let lending = "CREATE FUNCTION f() RETURNS int SECURITY DEFINER RETURN 1;
        CREATE VIEW v AS TABLE t; CREATE ROLE obeyed_reader";
    client.batch_execute(lending).await.unwrap();
    for object in ["FUNCTION f", "TABLE v"] {
        let give = format!("ALTER {object} OWNER TO obeyed_nobody");
        assert_eq!(code_of(&client, &give).await, "42704", "{object}");
    }
}

#[tokio::test]
async fn what_only_a_dump_may_define_is_refused_where_it_would_change_a_result() {
    let shared = shared::Database::create().await;
    let client = bank::connect(&shared.url(0)).await.unwrap();
    let dump = "SET check_function_bodies = false;
        CREATE FUNCTION is_null(n int) RETURNS bool LANGUAGE plpgsql SET transform_null_equals = on
            AS 'BEGIN RETURN n = NULL; END';
        CREATE COLLATION thai (provider = icu, locale = 'th-u-ka-noignore');
        CREATE TABLE word (t text COLLATE thai PRIMARY KEY); INSERT INTO word VALUES ('a-b');
        CREATE VIEW sorted AS SELECT t FROM word ORDER BY t";
    client.batch_execute(dump).await.unwrap();
    for sql in ["TABLE sorted", "SELECT max(t) FROM word", "SELECT FROM word WHERE t < 'b'"] {
        assert_eq!(code_of(&client, sql).await, "0A000", "{sql}");
    }
    let found = client.query(r#"SELECT FROM word WHERE t = 'a-b' ORDER BY t COLLATE "C""#, &[]);
    assert_eq!(found.await.unwrap().len(), 1);
    assert_eq!(code_of(&client, "SELECT is_null(1)").await, "0A000");
    let repaired = "ALTER ROUTINE is_null RESET transform_null_equals; SELECT is_null(1)";
    client.batch_execute(repaired).await.unwrap();
}

#[tokio::test]
async fn log_statement_logs_its_kinds_of_statements_without_values() {
    let _permit = permit::light().await;
    let demo = Demo::start(&["--nodes", "1"]).expect("the demo starts");
    let client = bank::connect(demo.url()).await.unwrap();
    let mut wanted = Vec::new();
    for (count, level) in ["none", "ddl", "mod", "all"].into_iter().enumerate() {
        client.batch_execute(&format!("SET log_statement = '{level}'")).await.unwrap();
        let table = format!("logged_{level}");
        let statements = [
            (format!("CREATE TABLE {table}"), " (k text PRIMARY KEY DEFAULT 'secret')"),
            (format!("INSERT INTO {table}"), " /* secret */ VALUES ('secret')"),
            (format!("SELECT k FROM {table}"), " WHERE k = 'secret'"),
        ];
        for (place, (start, rest)) in statements.into_iter().enumerate() {
            client.execute(&format!("{start}{rest}"), &[]).await.unwrap();
            wanted.push((start, place < count));
        }
    }
    let log = demo.log();
    for (start, is_logged) in wanted {
        assert_eq!(log.contains(&start), is_logged, "{start}: {log}");
    }
    assert!(!log.contains("secret"), "{log}");
}

#[tokio::test]
async fn a_routine_silences_its_notices_with_a_set_clause() {
    let shared = shared::Database::create().await;
    let (client, mut connection) = tokio_postgres::connect(&shared.url(0), NoTls).await.unwrap();
    let notices = tokio::spawn(async move {
        let mut all = Vec::new();
        while let Some(Ok(message)) = std::future::poll_fn(|cx| connection.poll_message(cx)).await {
            if let AsyncMessage::Notice(notice) = message {
                all.push(notice.message().to_owned());
            }
        }
        all
    });
    let sql =
        "CREATE FUNCTION quiet() RETURNS int LANGUAGE plpgsql SET client_min_messages = warning
            AS $$ BEGIN RAISE NOTICE 'hidden'; RAISE WARNING 'shown'; RETURN 1; END $$;
        DO $$ BEGIN PERFORM quiet(); RAISE NOTICE 'after'; END $$";
    client.batch_execute(sql).await.unwrap();
    drop(client);
    assert_eq!(notices.await.unwrap(), ["shown", "after"]);
}
