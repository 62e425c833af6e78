//! Every kind of statement, issued by a role without rights.

use std::collections::HashSet;
use std::sync::Arc;

use quorate_kvclient::testing::{FakeNode, TestClock};
use quorate_planner::ddl::DdlOp;
use quorate_planner::ddl::collations::CollationOp;
use quorate_planner::ddl::indexes::IndexOp;
use quorate_planner::ddl::sequences::SequenceOp;
use quorate_planner::ddl::tables::TableOp;
use quorate_planner::ddl::types::TypeOp;
use quorate_planner::ddl::views::ViewOp;
use quorate_planner::error::SqlState;
use quorate_planner::parse::{StatementKind, parse};
use quorate_proto::Timestamp;
use quorate_services::schema::key_names::CatalogNames;
use quorate_txn::clock::NodeClock;
use quorate_txn::config::{MAX_CLOCK_OFFSET, SAFE_POINT_LAG};

use super::{gateway, run, session, value};
use crate::executor::{Executor, Hello};

const SET_UP: &str =
    "CREATE ROLE nobody; CREATE TABLE t (a int PRIMARY KEY, b text, c int NOT NULL);
    INSERT INTO t VALUES (1, 'secret', 1); CREATE INDEX i ON t (b); CREATE SEQUENCE s;
    CREATE VIEW v AS SELECT a FROM t; CREATE MATERIALIZED VIEW m AS SELECT a FROM t;
    CREATE INDEX recorded ON t USING brin (a); CREATE TYPE e AS ENUM ('x');
    CREATE COLLATION german (provider = icu, locale = 'de');
    CREATE FUNCTION f() RETURNS int LANGUAGE sql AS 'SELECT 1'";

/// One case per line; the last statement of a line is the one that is denied.
const DENIED: &str = "SELECT * FROM t
    EXPLAIN SELECT * FROM v
    INSERT INTO t VALUES (2)
    UPDATE t SET b = ''
    WITH d AS (DELETE FROM t) SELECT 1
    MERGE INTO t USING (SELECT 1 x) o ON a = x WHEN MATCHED THEN DELETE
    COPY t TO STDOUT
    COPY t FROM STDIN
    BEGIN; DECLARE c CURSOR FOR SELECT * FROM t
    BEGIN; LOCK TABLE t IN SHARE UPDATE EXCLUSIVE MODE
    DO $$ BEGIN DELETE FROM t; END $$
    SHOW LOCKS
    SHOW JOBS
    SHOW SYSTEM
    CANCEL JOB 1
    DRAIN NODE 1
    ALTER TABLE t SPLIT AT VALUES (1)
    ALTER TABLE t UNSPLIT ALL
    BACKUP INTO 'file:///nowhere'
    SHOW SCHEDULES
    SHOW SUBSCRIPTIONS
    CREATE SUBSCRIPTION n CONNECTION 'host=/nowhere' PUBLICATION n WITH (connect = false)
    DROP SUBSCRIPTION IF EXISTS n
    CREATE TABLE n (a int)
    DROP TABLE t CASCADE
    CREATE INDEX ON t (c)
    CREATE VIEW n AS SELECT 1
    DROP VIEW v
    ALTER VIEW v RENAME TO n
    REFRESH MATERIALIZED VIEW m
    DROP INDEX i
    REINDEX TABLE t
    TRUNCATE t
    ALTER TABLE t SET (replicas = 1)
    ALTER TABLE t ADD n int
    ALTER INDEX i RENAME TO n
    ALTER TABLE i RENAME TO n
    ALTER SEQUENCE s RENAME TO n
    ALTER TYPE e SET SCHEMA public
    CREATE TYPE n AS ENUM ()
    ALTER TYPE e ADD VALUE 'y'
    DROP TYPE e
    CREATE COLLATION n FROM german
    ALTER COLLATION german OWNER TO nobody
    DROP COLLATION german
    CREATE SEQUENCE n
    ALTER SEQUENCE s RESTART
    DROP SEQUENCE s
    CREATE FUNCTION n() RETURNS int LANGUAGE sql AS 'SELECT 1'
    CREATE OR REPLACE FUNCTION f() RETURNS int LANGUAGE sql AS 'SELECT 2'
    ALTER FUNCTION f() SECURITY DEFINER
    ALTER FUNCTION f() OWNER TO nobody
    COMMENT ON FUNCTION f() IS ''
    DROP FUNCTION f()
    CREATE TRIGGER n BEFORE UPDATE ON t FOR ROW EXECUTE FUNCTION f()
    ALTER TABLE t DISABLE TRIGGER USER
    DROP TRIGGER IF EXISTS n ON t
    CREATE POLICY n ON t USING (true)
    ALTER TABLE t DISABLE ROW LEVEL SECURITY
    CREATE EXTENSION citext
    ALTER EXTENSION citext SET SCHEMA public
    CREATE TEXT SEARCH CONFIGURATION n (COPY = simple)
    CREATE EVENT TRIGGER n ON sql_drop EXECUTE FUNCTION n()
    CREATE SCHEMA n
    CREATE DATABASE n
    ALTER ROLE nobody SUPERUSER
    ALTER SYSTEM RESET hba
    ALTER DATABASE quorate SET search_path = mine
    DROP OWNED BY quorate
    ALTER ROLE quorate IN DATABASE quorate RESET ALL
    GRANT SELECT ON t TO nobody
    COMMENT ON TABLE t IS ''";

/// How many kinds [`guarded`] numbers.
const GUARDED: usize = 42;

/// Numbers each statement kind that has effects beyond its session. A new kind must be classified
/// here.
#[rustfmt::skip]
fn guarded(kind: &StatementKind) -> Option<usize> {
    use {DdlOp as D, StatementKind as K, TableOp as T};
    Some(match kind {
        K::Plan => 1, K::Copy(_) => 2, K::Declare(_) => 3, K::LockTable(_) => 4, K::Do(..) => 5,
        K::Show(_) => 6, K::Cluster(_) => 7, K::SplitAt(..) => 8, K::UnsplitAt(..) => 9,
        K::Backup(_) => 10, K::Schedule(_) => 11, K::Reindex(_) => 33, K::Subscription(_) => 41,
        K::Ddl(op) => match op {
            D::Table(T::Create { .. }) => 12, D::Table(T::Drop { .. }) => 13,
            D::Table(T::Truncate { .. }) => 20, D::Table(T::SetOptions { .. }) => 21,
            D::Table(T::Alter { .. }) => 22, D::Table(T::AlterRelation { .. }) => 17,
            D::Index(IndexOp::Create(_)) => 14, D::Index(IndexOp::Drop { .. }) => 19,
            D::View(ViewOp::Create(_)) => 15, D::View(ViewOp::Drop { .. }) => 16,
            D::View(ViewOp::Refresh { .. }) => 18, D::Access(_) => 23,
            D::Type(TypeOp::Create { .. }) => 24, D::Type(TypeOp::Alter { .. }) => 25,
            D::Type(TypeOp::Drop { .. }) => 26, D::Sequence(SequenceOp::Create { .. }) => 27,
            D::Sequence(SequenceOp::Alter { .. }) => 28, D::Sequence(SequenceOp::Drop { .. }) => 29,
            D::Schema(_) => 30, D::Database(_) => 31,
            D::Role(_) => 32, D::Routine(_) => 34, D::Trigger(_) => 35, D::Policy(_) => 36,
            D::Collation(CollationOp::Create { .. }) => 37,
            D::Collation(CollationOp::Drop { .. }) => 38, D::Extension(_) => 39,
            D::Listed(_) => 40,
            D::Comment { .. } => GUARDED,
            D::Index(IndexOp::Rebuild { .. }) => return None,
        },
        // `EXECUTE` runs as the statement that was prepared.
        K::Channel(_) | K::Empty | K::Begin(_) | K::Commit(_) | K::Rollback(_) | K::Savepoint(_)
        | K::RollbackTo(_) | K::Release(_) | K::SetTransaction(_) | K::SetCharacteristics(_)
        | K::Set(..) | K::TxnStatus(_) | K::Reset(_) | K::DiscardAll | K::DiscardTemporary
        | K::DiscardSequences
        | K::SetConstraints { .. } | K::Nothing(_) | K::Deallocate(_) | K::Prepare { .. }
        | K::Execute { .. } | K::Fetch(_) | K::CloseCursor(_) | K::Maintenance(_)
        | K::PrepareTransaction(_) | K::FinishPrepared { .. }
        | K::Noted(..) | K::CreateStatistics(..) => return None,
    })
}

async fn superuser() -> Executor {
    let clock = Arc::new(NodeClock::new(TestClock::new(), Timestamp::ZERO, MAX_CLOCK_OFFSET));
    let node = FakeNode::new(clock.clone(), Arc::new(CatalogNames::new(SAFE_POINT_LAG)));
    let mut first = session(&gateway(&node, &clock));
    run(&mut first, SET_UP).await.unwrap();
    first
}

#[tokio::test]
async fn every_kind_of_statement_is_denied_to_a_role_without_rights() {
    let (first, mut kinds) = (superuser().await, HashSet::new());
    for line in DENIED.lines() {
        let mut nobody = session(&first.gateway);
        run(&mut nobody, "SET ROLE nobody").await.unwrap();
        let error = run(&mut nobody, line).await.expect_err(line);
        assert_eq!(error.sqlstate, SqlState::INSUFFICIENT_PRIVILEGE, "{line}: {error}");
        kinds.extend(guarded(&parse(line).unwrap().pop().unwrap().kind));
    }
    assert_eq!(kinds, (1..=GUARDED).collect());
}

fn session_of(other: &Executor, user: &str, database: &str) -> Executor {
    let hello =
        Hello { user: user.to_owned(), database: database.to_owned(), settings: Vec::new() };
    Executor::open(other.gateway.clone(), hello).unwrap()
}

#[tokio::test]
async fn the_most_specific_stored_setting_applies() {
    let mut first = superuser().await;
    run(&mut first, "CREATE DATABASE shop").await.unwrap();
    for (sql, wanted) in [
        ("ALTER SYSTEM SET app.v = 'system'", ["system", "system", "system"]),
        ("ALTER DATABASE shop SET app.v = 'shop'", ["shop", "system", "shop"]),
        ("ALTER ROLE nobody SET app.v = 'role'", ["role", "role", "shop"]),
        ("ALTER ROLE nobody IN DATABASE shop SET app.v TO 'both'", ["both", "role", "shop"]),
        ("ALTER ROLE ALL IN DATABASE shop RESET ALL", ["both", "role", "system"]),
        ("ALTER ROLE nobody IN DATABASE shop RESET app.v", ["role", "role", "system"]),
    ] {
        run(&mut first, sql).await.expect(sql);
        let sessions = [("nobody", "shop"), ("nobody", "quorate"), ("quorate", "shop")];
        assert_eq!(
            sessions.map(|(user, database)| session_of(&first, user, database)
                .settings
                .get("app.v")
                .unwrap()),
            wanted,
            "{sql}"
        );
    }
    for (sql, state) in [
        ("ALTER DATABASE none SET app.v = 1", SqlState::INVALID_CATALOG_NAME),
        (
            "ALTER DATABASE shop SET default_transaction_isolation = 'x'",
            SqlState::INVALID_PARAMETER_VALUE,
        ),
    ] {
        assert_eq!(run(&mut first, sql).await.unwrap_err().sqlstate, state, "{sql}");
    }
}

#[tokio::test]
async fn a_conflict_under_the_default_level_says_how_to_change_it() {
    let mut first = superuser().await;
    let mut other = session(&first.gateway);
    run(&mut other, "BEGIN; SELECT * FROM t").await.unwrap();
    run(&mut first, "UPDATE t SET c = 2").await.unwrap();
    let error = run(&mut other, "UPDATE t SET c = 3; COMMIT").await.unwrap_err();
    let hint = other.advised(error.clone()).hint.clone().unwrap_or_default();
    assert!(
        hint.contains("ALTER DATABASE quorate SET default_transaction_isolation"),
        "{error}: {hint}"
    );
    run(&mut first, "SET default_transaction_isolation = serializable").await.unwrap();
    assert_eq!(first.advised(error.clone()).hint, error.hint);
}

#[tokio::test]
async fn a_session_keeps_the_rights_of_its_renamed_role() {
    let mut first = superuser().await;
    run(&mut first, "GRANT SELECT ON t TO nobody").await.unwrap();
    let mut nobody = session_of(&first, "nobody", "quorate");
    run(&mut first, "ALTER ROLE nobody RENAME TO somebody").await.unwrap();
    run(&mut nobody, "SELECT * FROM t").await.unwrap();
    assert_eq!(
        run(&mut nobody, "DELETE FROM t").await.unwrap_err().sqlstate,
        SqlState::INSUFFICIENT_PRIVILEGE
    );
}

#[tokio::test]
async fn a_session_gains_nothing_from_a_new_role_with_its_name() {
    for change in ["DROP ROLE early", "ALTER ROLE early RENAME TO late"] {
        let mut first = superuser().await;
        run(&mut first, "CREATE ROLE early LOGIN").await.unwrap();
        let count = "CREATE FUNCTION counted() RETURNS bigint LANGUAGE sql SET role = none \
                     AS 'SELECT count(*) FROM t'";
        run(&mut first, count).await.unwrap();
        let mut early = session_of(&first, "early", "quorate");
        run(&mut first, change).await.unwrap();
        run(&mut first, "CREATE ROLE early LOGIN SUPERUSER").await.unwrap();
        for statement in ["TABLE t", "SELECT counted()"] {
            let denied = run(&mut early, statement).await.expect_err(statement);
            assert_eq!(denied.sqlstate, SqlState::INSUFFICIENT_PRIVILEGE, "{change}: {statement}");
        }
    }
}

#[tokio::test]
async fn a_chosen_role_is_not_the_next_one_with_its_name() {
    for choice in
        ["SET ROLE app", "SET SESSION AUTHORIZATION app", "SELECT set_config('role', 'app', false)"]
    {
        let mut first = superuser().await;
        run(&mut first, "CREATE ROLE app; CREATE ROLE strong SUPERUSER").await.unwrap();
        let mut acting = session(&first.gateway);
        run(&mut acting, choice).await.unwrap();
        run(&mut first, "ALTER ROLE app RENAME TO former").await.unwrap();
        run(&mut first, "ALTER ROLE strong RENAME TO app").await.unwrap();
        let denied = run(&mut acting, "TABLE t").await.expect_err(choice);
        assert_eq!(denied.sqlstate, SqlState::INSUFFICIENT_PRIVILEGE, "{choice}");
        let user = value(&mut acting, "SELECT current_user::text").await.unwrap();
        assert_eq!(user.as_deref(), Some("former"), "{choice}");
    }
}

#[tokio::test]
async fn a_routine_quotes_no_row_that_its_role_may_not_read() {
    let mut first = superuser().await;
    run(&mut first, "GRANT UPDATE ON t TO nobody").await.unwrap();
    let create = "CREATE FUNCTION spoil() RETURNS void LANGUAGE sql SET role = nobody \
                  AS 'UPDATE t SET c = NULL'";
    run(&mut first, create).await.unwrap();
    let error = run(&mut first, "SELECT spoil()").await.unwrap_err();
    assert_eq!(error.sqlstate.code(), "23502");
    assert!(error.detail.is_none(), "{error:?}");
}

#[tokio::test]
async fn errors_quote_rows_only_to_those_who_may_read_them() {
    let mut first = superuser().await;
    for (right, is_quoted) in [("UPDATE", false), ("SELECT", true)] {
        run(&mut first, &format!("GRANT {right} ON t TO nobody")).await.unwrap();
        let mut nobody = session(&first.gateway);
        let error = run(&mut nobody, "SET ROLE nobody; UPDATE t SET c = NULL").await.unwrap_err();
        assert_eq!(format!("{:?}", nobody.redact(&error)).contains("secret"), is_quoted);
    }
}

#[tokio::test]
async fn a_commit_quotes_no_row_that_the_role_of_its_block_may_not_read() {
    let mut first = superuser().await;
    for statement in [
        "CREATE TABLE booked (r int4range, EXCLUDE USING gist (r WITH &&) INITIALLY DEFERRED)",
        "INSERT INTO booked VALUES ('[42,77)')",
        "GRANT INSERT ON booked TO nobody",
        "BEGIN; SET LOCAL ROLE nobody; INSERT INTO booked VALUES ('[0,1000)')",
    ] {
        run(&mut first, statement).await.unwrap();
    }
    let error = run(&mut first, "COMMIT").await.unwrap_err();
    assert_eq!(error.sqlstate.code(), "23P01");
    assert!(first.redact(&error).detail.is_none());
}

#[tokio::test]
async fn sessions_begin_with_the_settings_of_the_cluster() {
    let mut first = superuser().await;
    let wrong = run(&mut first, "ALTER SYSTEM SET idle_session_timeout = 'soon'").await;
    assert_eq!(wrong.unwrap_err().sqlstate, SqlState::INVALID_PARAMETER_VALUE);
    run(&mut first, "ALTER SYSTEM SET idle_session_timeout = '1min'").await.unwrap();
    assert_eq!(session(&first.gateway).idle_timeout().map(|after| after.as_secs()), Some(60));
    run(&mut first, "ALTER SYSTEM RESET ALL").await.unwrap();
    assert_eq!(session(&first.gateway).idle_timeout(), None);
}

#[tokio::test]
async fn returning_a_whole_row_needs_the_right_to_read_all_of_it() {
    let mut first = superuser().await;
    run(&mut first, "GRANT INSERT, UPDATE, SELECT (a) ON t TO nobody").await.unwrap();
    let upsert = "INSERT INTO t VALUES (1, '', 1) ON CONFLICT (a) DO UPDATE SET c = 2 RETURNING";
    for (list, may) in [("old.a", true), ("t", false), ("old", false), ("new.b", false)] {
        let mut nobody = session(&first.gateway);
        let error = run(&mut nobody, &format!("SET ROLE nobody; {upsert} {list}")).await.err();
        assert_eq!(error.map(|e| e.sqlstate), (!may).then_some(SqlState::INSUFFICIENT_PRIVILEGE));
    }
}

#[tokio::test]
async fn a_revoke_applies_to_the_next_statement_of_an_open_transaction() {
    let mut first = superuser().await;
    for (level, right, statement) in [
        ("READ COMMITTED", "SELECT", "SELECT * FROM t"),
        ("REPEATABLE READ", "SELECT", "SELECT * FROM t"),
        ("SERIALIZABLE", "SELECT", "LOCK TABLE t IN ACCESS SHARE MODE"),
    ] {
        run(&mut first, &format!("GRANT {right} ON t TO nobody")).await.unwrap();
        let mut nobody = session(&first.gateway);
        let begin = format!("SET ROLE nobody; BEGIN ISOLATION LEVEL {level}; SELECT 1 FROM t");
        run(&mut nobody, &format!("{begin}; {statement}")).await.unwrap();
        run(&mut first, &format!("REVOKE {right} ON t FROM nobody")).await.unwrap();
        let error = run(&mut nobody, statement).await.expect_err(statement);
        assert_eq!(error.sqlstate, SqlState::INSUFFICIENT_PRIVILEGE, "{level}: {statement}");
    }
}

#[tokio::test]
async fn the_first_revoke_on_a_built_in_function_reaches_an_open_transaction() {
    let mut first = superuser().await;
    let mut nobody = session(&first.gateway);
    let call = "SELECT md5(random()::text)";
    let begin = format!("SET ROLE nobody; BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1; {call}");
    run(&mut nobody, &begin).await.unwrap();
    run(&mut first, "REVOKE ALL ON FUNCTION md5(text) FROM PUBLIC").await.unwrap();
    let error = run(&mut nobody, call).await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::SERIALIZATION_FAILURE);
    run(&mut nobody, "ROLLBACK").await.unwrap();
    let error = run(&mut nobody, call).await.unwrap_err();
    assert_eq!(error.sqlstate, SqlState::INSUFFICIENT_PRIVILEGE);
}

#[tokio::test]
async fn the_client_is_sent_is_superuser_when_the_role_changes() {
    let mut first = superuser().await;
    for (statement, value) in [("SET ROLE nobody", "off"), ("RESET ROLE", "on")] {
        run(&mut first, statement).await.unwrap();
        assert_eq!(first.take_reported_settings(), [("is_superuser".into(), value.into())]);
    }
    let (user, database) = (String::from("nobody"), first.gateway.database().to_owned());
    let nobody = Executor::open(first.gateway.clone(), Hello { user, database, settings: vec![] });
    assert!(nobody.unwrap().settings.reported().contains(&("is_superuser", "off".into())));
}

#[tokio::test]
async fn only_a_superusers_login_changes_the_session_user() {
    let mut session = superuser().await;
    run(&mut session, "SET SESSION AUTHORIZATION nobody").await.unwrap();
    for statement in ["TABLE t", "SET ROLE quorate"] {
        let denied = run(&mut session, statement).await.unwrap_err();
        assert_eq!(denied.sqlstate, SqlState::INSUFFICIENT_PRIVILEGE, "{statement}");
    }
    run(&mut session, "RESET SESSION AUTHORIZATION").await.unwrap();
    run(&mut session, "TABLE t").await.unwrap();
    let mut nobody = session_of(&session, "nobody", "quorate");
    for statement in [
        "SET SESSION AUTHORIZATION quorate",
        "SELECT set_config('session_authorization', 'quorate', false)",
    ] {
        let denied = run(&mut nobody, statement).await.unwrap_err();
        assert_eq!(denied.sqlstate, SqlState::INSUFFICIENT_PRIVILEGE, "{statement}");
    }
}
