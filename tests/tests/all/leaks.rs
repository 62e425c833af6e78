//! Provokes each error that names a key or another session, for each way in which a table can be
//! hidden from a role and each way in which the error can reach it, and searches all fields of the
//! error for planted secrets. A superuser must find them, which shows that they were at stake.

use std::time::Duration;

use quorate_tests::process::wait_until_async;
use quorate_tests::shared::Database;
use quorate_tests::wire::{Mode, Reply, Url, WireClient};

const PATIENCE: Duration = Duration::from_secs(60);

/// The planted text, the same in a raw key, and the planted number.
const SECRETS: [&str; 3] = ["secret", "736563726574", "741114111"];

/// `{table}` has the secrets. The role reaches its rows through `{target}`, by `slot`.
const SCHEMA: &str = "
    CREATE SCHEMA vault;
    CREATE TABLE {table} (
        owner text, name text, slot int, n int NOT NULL CHECK (n >= 0), seat int, tag int,
        during int4range, parent int,
        PRIMARY KEY (owner, name), UNIQUE (owner, tag)) {partitioning};
    {partition};
    CREATE TABLE parent (owner text, id int, PRIMARY KEY (owner, id));
    INSERT INTO parent VALUES ('secret owner', 1);
    ALTER TABLE {table} ADD FOREIGN KEY (owner, parent) REFERENCES parent;
    INSERT INTO {table} SELECT 'secret owner', 'secret ' || g, g, 0, g, g,
        CASE g WHEN 2 THEN int4range(741114111, NULL) END, 1 FROM generate_series(1, 2) g;
    CREATE TABLE child (owner text, name text, FOREIGN KEY (owner, name) REFERENCES {table});
    INSERT INTO child VALUES ('secret owner', 'secret 1');
    CREATE VIEW front AS SELECT slot, n, seat, tag, during, parent FROM {table};
    CREATE VIEW small AS SELECT slot, n FROM {table} WHERE n < 1000000 WITH CHECK OPTION;
    CREATE TABLE secret_ledger AS SELECT 'secret entry' AS entry;
    CREATE TABLE mine AS SELECT 0 AS n;
    CREATE FUNCTION lent(statement text) RETURNS void SECURITY DEFINER LANGUAGE plpgsql
        AS $$ BEGIN EXECUTE statement; END $$;
    CREATE FUNCTION caught(statement text) RETURNS void LANGUAGE plpgsql AS $$
        DECLARE detail text; hint text; context text;
        BEGIN EXECUTE statement;
        EXCEPTION WHEN OTHERS THEN
            GET STACKED DIAGNOSTICS detail = PG_EXCEPTION_DETAIL, hint = PG_EXCEPTION_HINT,
                context = PG_EXCEPTION_CONTEXT;
            RAISE '% % % % %', SQLSTATE, SQLERRM, detail, hint, context;
        END $$;
    CREATE ROLE {role} LOGIN;
    GRANT ALL ON mine, small TO {role};
    GRANT SELECT (slot, n), UPDATE, DELETE ON {target} TO {role};
    {rights}";

/// The constraints that a partitioned table cannot have.
const OF_PLAIN_TABLE: &str = "
    ALTER TABLE {table} ADD EXCLUDE USING gist (during WITH &&);
    ALTER TABLE {table} ADD UNIQUE (owner, seat) INITIALLY DEFERRED";

/// A way to keep a role from reading the secrets.
struct Hiding {
    role: &'static str,
    table: &'static str,
    target: &'static str,
    rights: &'static str,
    is_partitioned: bool,
}

const VIEW: Hiding =
    Hiding { role: "of_view", table: "kept", target: "front", rights: "", is_partitioned: false };

const POLICY: &str =
    "GRANT ALL ON {table}, parent, child TO {role}; ALTER TABLE {table} ENABLE ROW LEVEL SECURITY";

/// A step before the statement that fails, by the session that runs it.
enum Step {
    Role(&'static str),
    Other(&'static str),
}

/// What the other session does while that statement runs.
enum Meanwhile {
    Nothing,
    Runs(&'static str),
    Cancels,
}

/// A way to provoke an error.
struct Case {
    state: &'static str,
    begin: &'static str,
    steps: &'static [Step],
    fails: &'static str,
    meanwhile: Meanwhile,
    /// The other session's last statement.
    end: &'static str,
    needs_plain_table: bool,
}

const fn case(state: &'static str, steps: &'static [Step], fails: &'static str) -> Case {
    Case {
        state,
        begin: "BEGIN",
        steps,
        fails,
        meanwhile: Meanwhile::Nothing,
        end: "ROLLBACK",
        needs_plain_table: false,
    }
}

const THEIR_WRITE: &str = "UPDATE {table} /* secret comment */ SET n = n + 1 -- secret remark
    WHERE slot = 1 AND name <> 'secret value' AND n < 741114111";
const BEGINS: Step = Step::Other("BEGIN");
const WRITES: Step = Step::Other(THEIR_WRITE);
const WRITES_MINE: Step = Step::Other("UPDATE mine SET n = n + 1 FROM secret_ledger");
const READS: Step = Step::Role("SELECT n FROM {target}");
const IS_IMPATIENT: Step = Step::Role("SET lock_timeout = 20");
const WRITE: &str = "UPDATE {target} SET n = 5 WHERE slot = 1";

const CASES: &[Case] = &[
    case("55P03", &[BEGINS, WRITES], "SELECT n FROM {target} FOR UPDATE NOWAIT"),
    case("55P03", &[BEGINS, WRITES, IS_IMPATIENT], WRITE),
    case(
        "55P03",
        &[BEGINS, Step::Other("SELECT pg_advisory_xact_lock(7) FROM secret_ledger"), IS_IMPATIENT],
        "SELECT pg_advisory_xact_lock(7)",
    ),
    Case {
        end: "ROLLBACK PREPARED '{role}'",
        ..case(
            "55P03",
            &[BEGINS, WRITES, Step::Other("PREPARE TRANSACTION '{role}'"), IS_IMPATIENT],
            WRITE,
        )
    },
    Case { meanwhile: Meanwhile::Cancels, ..case("57014", &[BEGINS, WRITES], WRITE) },
    case("40001", &[READS, WRITES], WRITE),
    // The role may read the row that it writes, but not the one that keeps its snapshot back.
    case("40001", &[READS, WRITES, WRITES_MINE], "UPDATE mine SET n = 0"),
    // After a lock, the other session's write is uncertain.
    case(
        "40001",
        &[READS, WRITES, WRITES_MINE, Step::Role("SELECT pg_advisory_xact_lock(7)")],
        "SELECT n FROM mine",
    ),
    Case {
        begin: "BEGIN ISOLATION LEVEL SERIALIZABLE",
        ..case("40001", &[READS, Step::Role("UPDATE mine SET n = 0"), WRITES], "COMMIT")
    },
    Case {
        meanwhile: Meanwhile::Runs("UPDATE mine SET n = n + 1 FROM secret_ledger"),
        ..case("40P01", &[BEGINS, WRITES, Step::Role("UPDATE mine SET n = 0")], WRITE)
    },
    case("23502", &[], "UPDATE {target} SET n = NULL"),
    case("23514", &[], "UPDATE {target} SET n = -1"),
    case("23505", &[], "UPDATE {target} SET tag = 2 WHERE slot = 1"),
    case("23503", &[], "UPDATE {target} SET parent = 9"),
    case("23503", &[], "DELETE FROM {target} WHERE slot = 1"),
    case("44000", &[], "UPDATE small SET n = 1000000"),
    Case {
        needs_plain_table: true,
        ..case("23505", &[Step::Role("UPDATE {target} SET seat = 2 WHERE slot = 1")], "COMMIT")
    },
    Case {
        needs_plain_table: true,
        ..case("23P01", &[], "UPDATE {target} SET during = int4range(0, NULL) WHERE slot = 1")
    },
];

/// How the error reaches the client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    AsSuperuser,
    Simple,
    Extended,
    Forwarded,
    /// A superuser's session takes the role for one transaction.
    LocalRole,
    /// The statement runs in a `SECURITY DEFINER` routine.
    Lent,
    /// A handler catches the error of that routine, and repeats its fields.
    Caught,
}

const WAYS: [Way; 7] = [
    Way::AsSuperuser,
    Way::Simple,
    Way::Extended,
    Way::Forwarded,
    Way::LocalRole,
    Way::Lent,
    Way::Caught,
];

struct Scene {
    hiding: Hiding,
    database: Database,
    other: WireClient,
}

impl Hiding {
    fn fill(&self, sql: &str) -> String {
        let sql = sql.replace("{rights}", self.rights).replace("{role}", self.role);
        sql.replace("{table}", self.table).replace("{target}", self.target)
    }
}

async fn connect(database: &Database, user: &str) -> WireClient {
    let url = Url::parse(&database.url(0)).expect("it is a URL");
    WireClient::connect(&Url { user: user.to_owned(), ..url }).await.expect("it answers")
}

async fn run(client: &mut WireClient, sql: &str) -> Reply {
    let reply = client.run(sql, Mode::Simple).await.expect("it answers");
    assert!(reply.error.is_none(), "{sql}: {:?}", reply.error);
    reply
}

impl Scene {
    async fn new(hiding: Hiding) -> Self {
        let database = Database::create().await;
        let mut other = connect(&database, "quorate").await;
        let schema = match hiding.is_partitioned {
            true => SCHEMA
                .replace("{partitioning}", "PARTITION BY LIST (owner)")
                .replace("{partition}", "CREATE TABLE part PARTITION OF {table} DEFAULT"),
            false => SCHEMA.replace("{partitioning}", "").replace("{partition}", OF_PLAIN_TABLE),
        };
        run(&mut other, &hiding.fill(&schema)).await;
        Self { hiding, database, other }
    }

    /// A session that is ready for the steps of a case.
    async fn session(&self, case: &Case, way: Way) -> WireClient {
        let role = self.hiding.role;
        let is_superuser = matches!(way, Way::AsSuperuser | Way::LocalRole);
        let mut client = connect(&self.database, if is_superuser { "quorate" } else { role }).await;
        let settings =
            format!("SET quorate.repeat_transactions = off; SET application_name = {role}");
        run(&mut client, &settings).await;
        if way == Way::Forwarded {
            run(&mut client, "SET quorate.rehearse = forwarding").await;
        }
        let has_own_steps = case
            .steps
            .iter()
            .any(|step| matches!(step, Step::Role(sql) if !sql.starts_with("SET")));
        if way != Way::Forwarded || has_own_steps {
            run(&mut client, case.begin).await;
        }
        if way == Way::LocalRole {
            run(&mut client, &format!("SET LOCAL ROLE {role}")).await;
        }
        client
    }

    /// All fields of the error of a case.
    async fn provoke(&mut self, case: &Case, way: Way) -> String {
        // The other session's transaction begins first, so that it is no deadlock's victim.
        let mut steps = case.steps.iter().peekable();
        while let Some(Step::Other(sql)) = steps.next_if(|step| matches!(step, Step::Other(_))) {
            run(&mut self.other, &self.hiding.fill(sql)).await;
        }
        let mut client = self.session(case, way).await;
        let Self { hiding, other, .. } = self;
        for step in steps {
            match step {
                Step::Role(sql) => run(&mut client, &hiding.fill(sql)).await,
                Step::Other(sql) => run(other, &hiding.fill(sql)).await,
            };
        }
        let sql = hiding.fill(case.fails);
        let sql = match way {
            Way::Lent => format!("SELECT lent($a${sql}$a$)"),
            Way::Caught => format!("SELECT caught($b$SELECT lent($a${sql}$a$)$b$)"),
            _ => sql,
        };
        let mode = if way == Way::Extended { Mode::ExtendedText } else { Mode::Simple };
        let fail = async {
            let reply = client.run(&sql, mode).await.expect("it answers");
            run(&mut client, "ROLLBACK").await;
            reply
        };
        let (reply, ()) = tokio::join!(fail, act(other, &case.meanwhile, hiding.role));
        run(other, &hiding.fill(case.end)).await;
        let error = reply.error.unwrap_or_else(|| panic!("{way:?}: {sql} has not failed"));
        let fields = Vec::from_iter(error.fields.iter().map(|(_, text)| text.as_str())).join("\n");
        assert!(fields.contains(case.state), "{way:?}: {sql}: {fields}");
        fields
    }
}

async fn act(other: &mut WireClient, meanwhile: &Meanwhile, application: &str) {
    match meanwhile {
        Meanwhile::Nothing => {}
        Meanwhile::Runs(sql) => drop(run(other, sql).await),
        Meanwhile::Cancels => {
            let waits = format!(
                "SELECT FROM (SHOW LOCKS) WHERE application = '{application}' AND state = 'waits'"
            );
            let is_waiting = async || !run(other, &waits).await.rows.is_empty();
            wait_until_async("the role waits", PATIENCE, is_waiting).await;
            let cancel = format!(
                "SELECT pg_cancel_backend(pid) FROM pg_stat_activity
                 WHERE application_name = '{application}'"
            );
            run(other, &cancel).await;
        }
    }
}

fn applies(case: &Case, way: Way, hiding: &Hiding) -> bool {
    let is_canceled = matches!(case.meanwhile, Meanwhile::Cancels);
    let is_possible = match way {
        Way::Lent => case.fails != "COMMIT",
        // No handler catches a cancel request.
        Way::Caught => case.fails != "COMMIT" && !is_canceled,
        _ => true,
    };
    is_possible && !(case.needs_plain_table && hiding.is_partitioned)
}

async fn search(hiding: Hiding) {
    let mut scene = Scene::new(hiding).await;
    let mut wrong = Vec::new();
    for case in CASES {
        for way in WAYS {
            if applies(case, way, &scene.hiding) {
                let fields = scene.provoke(case, way).await;
                let has_secret = SECRETS.iter().any(|secret| fields.contains(secret));
                if has_secret != (way == Way::AsSuperuser) {
                    wrong.push(format!("{way:?}, {}: {fields:?}", case.fails));
                }
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "{} errors show too much or too little:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_error_shows_what_a_view_hides() {
    search(VIEW).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_error_shows_a_column_without_a_privilege() {
    search(Hiding { role: "of_columns", target: "kept", ..VIEW }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_error_shows_what_a_policy_hides() {
    search(Hiding { role: "of_policy", rights: POLICY, ..VIEW }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_error_shows_what_the_policy_of_a_partitioned_table_hides() {
    search(Hiding { role: "of_partitions", rights: POLICY, is_partitioned: true, ..VIEW }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_error_shows_a_table_in_a_closed_schema() {
    let rights = "GRANT ALL ON {table}, parent, child TO {role}";
    search(Hiding { role: "of_schema", table: "vault.kept", rights, ..VIEW }).await;
}
