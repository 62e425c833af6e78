//! Generates a schema full of stored expressions, changes to it, and questions whose answers do not
//! depend on the session that asks them.

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};

/// The settings of the session that makes a schema. Its literals are day first and without zones.
pub const AUTHOR: &str =
    "SET TimeZone = 'Asia/Tokyo'; SET DateStyle = 'SQL, DMY'; SET search_path = app, public";

/// Placeholders, each with the first name of its object.
const NAMES: [(&str, &str); 13] = [
    ("t", "item"),
    ("u", "other"),
    ("p", "log"),
    ("mood", "mood"),
    ("pos", "pos"),
    ("pair", "pair"),
    ("seq", "counter"),
    ("sad", "sad"),
    ("n", "n"),
    ("s", "s"),
    ("m", "m"),
    ("at", "at"),
    ("d", "d"),
];

/// New names: some need quotes, and some are also names of other things.
const NEW_NAMES: [&str; 8] = ["Order", "select", "two words", "x", "a", "value", "é\"", "text1"];

/// Conditions on a row of `{t}`, which PostgreSQL accepts in an index.
const CONDITIONS: [&str; 16] = [
    "{n} > 3",
    "{n} % 2 = 0",
    "{n} IN (1, 2, 5, 8)",
    "{n} NOT BETWEEN 2 AND 4",
    "-{n} < - 2.5",
    "{m} = '{sad}'",
    "{m} IN ('{sad}', 'fine')",
    "{m} > CAST('{sad}' AS {mood})",
    "{at} >= '03/02/2025 09:30'",
    "{at} BETWEEN '01/02/2025' AND '04/02/2025 12:00'",
    "{d} < '05/02/2025'",
    "{d} + interval '1 day' > '04/02/2025'",
    "{s} LIKE 'a%'",
    "lower({s}) <> 'b''s'",
    "{s} IS DISTINCT FROM 'ab'",
    "coalesce({s}, '') || 'x' ~ '^(a|x)'",
];

/// Conditions whose literals are read once, when the definition is written. Views refuse them.
const RELATIVE_CONDITIONS: [&str; 4] = [
    "{at} < 'now'",
    "{d} < date 'today'",
    "{d} NOT BETWEEN 'yesterday' AND 'tomorrow'",
    "{at} < 'tomorrow 10:00'::timestamptz",
];

/// Values of a row of `{t}`, which PostgreSQL accepts in an index.
const VALUES: [&str; 9] = [
    "({n} + 1) * 2",
    "{n} - ({n} - 1) / 2",
    "{n} * 1.50",
    "upper({s})",
    "{s} || '/' || {n}::text",
    "CASE {m} WHEN '{sad}' THEN 1 WHEN 'fine' THEN 2 END",
    "{d} - '01/02/2025'",
    "nullif({n}, 3)",
    "substring({s} FROM 2 FOR 1)",
];

/// Values that depend on settings. Only Quorate accepts them in an index.
const UNSTABLE_VALUES: [&str; 3] = ["{at}::date - {d}", "to_char({at}, 'DD HH24')", "{d}::text"];

/// Queries with the columns `id` and `v` and perhaps others. `{below}` is another such view.
const VIEWS: [&str; 11] = [
    "SELECT id, {value} AS v FROM {t} WHERE {condition}",
    "SELECT id, {m} AS v, {s} FROM {t} WHERE NOT ({condition})",
    "SELECT * FROM {below}",
    "SELECT * FROM {below} NATURAL JOIN {u}",
    "SELECT id, v, {u}.w FROM {below} FULL JOIN {u} USING (id)",
    "SELECT b.id, b.v FROM {below} b WHERE EXISTS \
     (SELECT FROM {t} WHERE {t}.id = b.id AND ({condition}))",
    "SELECT min(id) AS id, count(*) FILTER (WHERE {condition}) AS v FROM {t} GROUP BY {m}",
    "WITH {u} AS (SELECT id, ROW({n}, {s})::{pair} AS r FROM {t}) SELECT id, (r).b AS v FROM {u}",
    "SELECT id, {n}::{pos} AS v FROM {t} UNION ALL SELECT id, NULL FROM {below}",
    "SELECT id, rank() OVER (ORDER BY {m}, {n} DESC) AS v FROM {t} ORDER BY v, id LIMIT 5",
    "SELECT id, {m} AS v FROM {p} WHERE {at} < '03/02/2025'",
];

/// A schema with its history, and what to ask about it.
#[derive(Debug, Default)]
pub struct Case {
    /// The statements, to be run in a session with the settings [`AUTHOR`].
    pub statements: Vec<String>,
    /// Queries and writes. Each is to be rolled back.
    pub questions: Vec<String>,
}

struct Maker {
    rng: StdRng,
    names: Vec<(&'static str, String)>,
    views: Vec<String>,
    case: Case,
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// The case of a seed. Unless `is_portable`, it has definitions that PostgreSQL refuses.
pub fn case(seed: u64, is_portable: bool) -> Case {
    let names = NAMES.iter().map(|(key, name)| (*key, String::from(*name))).collect();
    let (rng, case) = (StdRng::seed_from_u64(seed), Case::default());
    let mut maker = Maker { rng, names, views: Vec::new(), case };
    maker.tables(is_portable);
    let indexed = maker.indexes(is_portable);
    for step in 0..12 {
        if step < 4 || maker.rng.random_bool(0.3) { maker.view() } else { maker.change(step) }
    }
    maker.questions(&indexed);
    maker.case
}

impl Maker {
    fn pick(&mut self, all: &[&str]) -> String {
        all.choose(&mut self.rng).map_or_else(String::new, |text| String::from(*text))
    }

    fn condition(&mut self) -> String {
        let (left, right) = (self.pick(&CONDITIONS), self.pick(&CONDITIONS));
        match self.rng.random_range(0..4) {
            0 => format!("{left} AND {right}"),
            1 => format!("{left} OR NOT ({right})"),
            _ => left,
        }
    }

    /// A template with the current names.
    fn filled(&self, template: &str) -> String {
        self.names.iter().fold(template.to_owned(), |text, (key, name)| {
            let name = if *key == "sad" { name.clone() } else { quoted(name) };
            text.replace(&format!("{{{key}}}"), &name)
        })
    }

    fn run(&mut self, template: &str) {
        self.case.statements.push(self.filled(template));
    }

    fn tables(&mut self, is_portable: bool) {
        let computed = self.pick(if is_portable { &VALUES } else { &UNSTABLE_VALUES });
        let check = self.condition();
        for template in [
            "CREATE SCHEMA app",
            "CREATE TYPE {mood} AS ENUM ('{sad}', 'fine', 'glad')",
            "CREATE TYPE public.{mood} AS ENUM ('glad', 'fine', '{sad}')",
            "CREATE DOMAIN {pos} AS bigint DEFAULT '7' CHECK (VALUE > 0)",
            "CREATE TYPE {pair} AS (a int, b text)",
            "CREATE SEQUENCE {seq}",
            &format!(
                "CREATE TABLE {{t}} (id int PRIMARY KEY, {{n}} {{pos}}, {{s}} text, \
                 {{m}} {{mood}} DEFAULT '{{sad}}', {{at}} timestamptz DEFAULT '02/03/2025 10:00', \
                 {{d}} date DEFAULT '02/03/2025', k bigint DEFAULT nextval('{{seq}}'), \
                 g text GENERATED ALWAYS AS (({computed})::text) STORED, \
                 CHECK (id < 100 OR {check}))"
            ),
            "CREATE TABLE public.{t} (id int)",
            "CREATE TABLE {u} (id int PRIMARY KEY, w int, q {pair} DEFAULT ROW('1', 'a'))",
            "CREATE TABLE {p} (id int, {at} timestamptz, {m} {mood}) PARTITION BY RANGE ({at})",
            "CREATE TABLE early PARTITION OF {p} FOR VALUES FROM (MINVALUE) TO ('03/02/2025')",
            "CREATE TABLE late PARTITION OF {p} DEFAULT PARTITION BY LIST ({m})",
            "CREATE TABLE late_sad PARTITION OF late FOR VALUES IN ('{sad}', NULL)",
            "CREATE TABLE late_rest PARTITION OF late DEFAULT",
            "INSERT INTO {t} (id, {n}, {s}, {m}, {at}, {d}) SELECT i, nullif(i % 9, 0), \
             (ARRAY['ab', 'Abc', 'b''s'])[i % 4], (ARRAY['{sad}', 'fine', 'glad'])[i % 5]::{mood}, \
             timestamptz '01/02/2025' + i * interval '5 hours', date '01/02/2025' + i % 7 \
             FROM generate_series(1, 24) i",
            "INSERT INTO {u} (id, w) SELECT i * 2, i FROM generate_series(1, 15) i",
            "INSERT INTO {p} SELECT id, {at}, {m} FROM {t}",
        ] {
            self.run(template);
        }
    }

    /// Returns the templates of conditions that a query may answer from the indexes.
    fn indexes(&mut self, is_portable: bool) -> Vec<String> {
        let mut conditions = Vec::new();
        for _ in 0..3 {
            let (value, condition) = (self.pick(&VALUES), self.condition());
            self.run(&format!("CREATE INDEX ON {{t}} (({value})) WHERE {condition}"));
            conditions.push(format!("({value}) IS NOT NULL AND ({condition})"));
        }
        let relative = self.pick(&RELATIVE_CONDITIONS);
        self.run(&format!("CREATE INDEX ON {{t}} (id) WHERE {relative}"));
        self.run(&format!("ALTER TABLE {{t}} ADD CHECK ({relative})"));
        if !is_portable {
            let value = self.pick(&UNSTABLE_VALUES);
            self.run(&format!("CREATE INDEX ON {{t}} (({value}))"));
        }
        conditions
    }

    fn view(&mut self) {
        let below = self.views.choose(&mut self.rng).cloned();
        let query = self.pick(if below.is_some() { &VIEWS } else { &VIEWS[..2] });
        let query = query.replace("{below}", &below.unwrap_or_default());
        let query = query.replace("{value}", &self.pick(&VALUES));
        let query = query.replace("{condition}", &self.condition());
        let name = format!("v{}", self.views.len());
        self.run(&format!("CREATE VIEW {name} AS {query}"));
        self.views.push(name);
    }

    fn change(&mut self, step: usize) {
        let place = self.rng.random_range(0..self.names.len() + 3);
        let Some((key, _)) = self.names.get(place).cloned() else {
            // A later column of this name must not capture a reference or join a `NATURAL` join.
            let (table, column) = (self.pick(&["{t}", "{u}", "{p}"]), self.pick(&["r", "b"]));
            return self.run(&format!("ALTER TABLE {table} ADD IF NOT EXISTS {column} int"));
        };
        let name = match self.pick(&NEW_NAMES) {
            name if self.names.iter().any(|(_, known)| *known == name) => format!("{name}{step}"),
            name => name,
        };
        let new = quoted(&name);
        self.run(&match key {
            "t" | "u" | "p" => format!("ALTER TABLE {{{key}}} RENAME TO {new}"),
            "mood" | "pair" => format!("ALTER TYPE {{{key}}} RENAME TO {new}"),
            "pos" => format!("ALTER DOMAIN {{pos}} RENAME TO {new}"),
            "seq" => format!("ALTER SEQUENCE {{seq}} RENAME TO {new}"),
            "sad" => format!("ALTER TYPE {{mood}} RENAME VALUE '{{sad}}' TO '{name}'"),
            _ => format!("ALTER TABLE {{t}} RENAME {{{key}}} TO {new}"),
        });
        if matches!(key, "m" | "at") {
            self.run(&format!("ALTER TABLE {{p}} RENAME {{{key}}} TO {new}"));
        }
        self.names[place].1 = name;
    }

    fn questions(&mut self, indexed: &[String]) {
        let mut all = Vec::new();
        for view in &self.views {
            all.push(format!("SELECT x::text FROM app.{view} x"));
        }
        for condition in indexed {
            let query = format!("SELECT id FROM app.{{t}} WHERE {condition}");
            all.push(format!("{}; {query}", AUTHOR.replace("SET ", "SET LOCAL ")));
        }
        let returned = "RETURNING {n}, {m}, extract(epoch FROM {at}), {d} - '2025-01-01', k > 0, g";
        all.push(format!("INSERT INTO app.{{t}} (id) VALUES (99) {returned}"));
        all.push(format!("UPDATE app.{{t}} SET {{n}} = {{n}} + 1 {returned}"));
        all.push(String::from("UPDATE app.{t} SET {n} = 0"));
        let mut ids: Vec<i32> = (1..=24).collect();
        ids.shuffle(&mut self.rng);
        for id in &ids[..6] {
            all.push(format!("UPDATE app.{{t}} SET id = id + 100 WHERE id = {id} {returned}"));
        }
        all.push(String::from(
            "INSERT INTO app.{p} (id, {at}, {m}) SELECT -id, {at}, {m} FROM app.{t}; \
             SELECT id, relname FROM app.{p} l JOIN pg_class c ON c.oid = l.tableoid",
        ));
        self.case.questions = all.iter().map(|template| self.filled(template)).collect();
    }
}
