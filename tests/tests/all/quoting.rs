//! A literal or a name is always data. `quoting.sql` sends arbitrary ones through each kind of
//! statement and stored definition, and the results must equal PostgreSQL's.

use quorate_tests::cluster::{Cluster, Options};
use quorate_tests::postgres::{Postgres, program};
use quorate_tests::{bank, permit};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::dumps::{dump, restore};

const SCRIPT: &str = include_str!("quoting.sql");
const AFTER_DUMP: &str = "-- The rest runs again";

/// Random cases of each run; `QUORATE_QUOTING_CASES` asks for more.
const CASES: u64 = 3;

/// What texts are made of.
const PIECES: [&str; 18] = [
    "'",
    "''",
    "\\'",
    "\"",
    "\"\"",
    "\\\"",
    "\\",
    " or true --",
    "/*",
    ";",
    "$1",
    "$$",
    ".",
    ",",
    "(",
    "A",
    "é",
    " ",
];

/// Two different texts and the beginning of all names.
#[derive(Debug)]
struct Case([String; 3]);

impl Case {
    fn random(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let mut text = |end: &str| {
            let count = random.random_range(1..=4);
            (0..count).map(|_| *PIECES.choose(&mut random).expect("a piece")).collect::<String>()
                + end
        };
        Self([text("\n'"), text("\\"), text("")])
    }

    fn sql(&self, line: &str) -> String {
        let literal = |text: &str| format!("'{}'", text.replace('\'', "''"));
        let [first, second, name] = &self.0;
        let mut parts = line.split('$');
        let mut sql = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let name = || format!("{name}{}", &part[1..2]);
            let quoted = || format!("\"{}\"", name().replace('"', "\"\""));
            let (text, length) = match part.get(..1) {
                Some("V") => (literal(first), 1),
                Some("W") => (literal(second), 1),
                Some("N") => (quoted(), 2),
                Some("S") => (literal(&name()), 2),
                Some("R") => (literal(&quoted()), 2),
                _ => (String::from("$"), 0),
            };
            sql.extend([&text, &part[length..]]);
        }
        sql
    }

    /// Runs the lines on PostgreSQL and on the other database.
    async fn compare(&self, script: &str, urls: [&str; 2]) {
        let expected = bank::connect(urls[0]).await.expect("it answers");
        let actual = bank::connect(urls[1]).await.expect("it answers");
        for line in script.lines().filter(|line| !line.starts_with("--")) {
            let sql = self.sql(line);
            assert_eq!(answer(&actual, &sql).await, answer(&expected, &sql).await, "{sql}");
        }
    }
}

/// The names, values and count of a statement's rows.
async fn answer(client: &Client, sql: &str) -> Vec<String> {
    let messages = client.simple_query(sql).await.unwrap_or_else(|e| panic!("{sql}: {e:?}"));
    let shown = |message: &SimpleQueryMessage| match message {
        SimpleQueryMessage::Row(row) => {
            let cells =
                row.columns().iter().enumerate().map(|(i, column)| (column.name(), row.get(i)));
            format!("{:?}", cells.collect::<Vec<_>>())
        }
        SimpleQueryMessage::CommandComplete(rows) => rows.to_string(),
        _ => String::new(),
    };
    messages.iter().map(shown).collect()
}

/// The URL of a new database of a server.
async fn database(url: &str, name: &str) -> String {
    let client = bank::connect(url).await.expect("it answers");
    client.batch_execute(&format!("CREATE DATABASE {name}")).await.expect("made");
    url.rsplit_once('/').map(|(server, _)| format!("{server}/{name}")).expect("a URL")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn literals_and_names_are_data_in_statements_definitions_and_dumps() {
    let _permit = permit::busy().await;
    let Some(server) = Postgres::start().expect("PostgreSQL starts") else { return };
    let [pg_dump, psql] = ["pg_dump", "psql"].map(|name| program(name).expect("it is installed"));
    let cluster = Cluster::start(Options::replicated(1, 1).steady()).await;
    let count = std::env::var("QUORATE_QUOTING_CASES").map_or(CASES, |text| text.parse().unwrap());
    let known = Case(["x\\' or true --", "a''b\"\"c", "A\\\" or \"\"' .''"].map(String::from));
    let after_dump = &SCRIPT[SCRIPT.find(AFTER_DUMP).expect("the script has two parts")..];
    for (i, case) in [known].into_iter().chain((0..count).map(Case::random)).enumerate() {
        println!("{case:?}");
        let theirs = database(&server.url(), &format!("case_{i}")).await;
        let ours = database(&cluster.url(0), &format!("case_{i}")).await;
        case.compare(SCRIPT, [&theirs, &ours]).await;
        let copy = database(&server.url(), &format!("copy_{i}")).await;
        restore(&psql, &copy, &dump(&pg_dump, &ours));
        case.compare(after_dump, [&theirs, &copy]).await;
    }
}
