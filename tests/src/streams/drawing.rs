//! Draws the tables, the publication and the transactions of a scenario.
//!
//! A statement need not be valid: the runner leaves out those that PostgreSQL refuses.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};

/// The tables: one with two keys, one without any, and a partitioned one.
pub const TABLES: [&str; 3] = ["keyed", "keyless", "parted"];
/// The columns that a publisher may have besides `id`. A subscriber has all of them.
pub const COLUMNS: [&str; 4] = ["u", "v", "w", "x"];
/// Keys are drawn below this number, so that statements meet the same rows.
const KEYS: u32 = 14;

const WRITES: &[&str] = &[
    "INSERT INTO {t} (id, u, v) VALUES ({k}, {k}, {n})",
    "INSERT INTO {t} (id, u, v) VALUES ({k}, {big}, {n})",
    "INSERT INTO {t} (id, u, v) VALUES ({big}, {big}, {n}), ({k}, {big}, NULL)",
    "INSERT INTO keyed (id, u, v) VALUES ({k}, {big}, {n}) ON CONFLICT (id) DO UPDATE SET u = {k}",
    "UPDATE {t} SET {c} = {n} WHERE id = {k}",
    "UPDATE {t} SET v = {n} WHERE id % 3 = {n} % 3",
    "UPDATE {t} SET {c} = {c} + 20",
    "UPDATE {t} SET id = {k} WHERE id = {same}; UPDATE {t} SET v = {n} WHERE id < 6",
    "UPDATE {t} SET id = {k} WHERE id = {k}",
    "UPDATE {t} SET id = id + 100 WHERE id % 4 = {n} % 4",
    "UPDATE keyed SET u = {k} WHERE id = {k}",
    "UPDATE keyed SET u = -1 WHERE u = {same}; UPDATE keyed SET u = {same} WHERE u = {other};
     UPDATE keyed SET u = {other} WHERE u = -1",
    "UPDATE {t} SET id = -1 WHERE id = {same}; UPDATE {t} SET id = {same} WHERE id = {other};
     UPDATE {t} SET id = {other} WHERE id = -1",
    "DELETE FROM {t} WHERE id = {k}",
    "DELETE FROM {t} WHERE id >= 100 OR v = {n}",
    "DELETE FROM {t} WHERE id = {same}; INSERT INTO {t} (id, u, v) VALUES ({same}, {big}, {n})",
];

const CHANGES: &[&str] = &[
    "ALTER TABLE {t} ADD {c} int",
    "ALTER TABLE {t} ADD x int DEFAULT {n}",
    "ALTER TABLE {t} ADD x int; UPDATE {t} SET x = id; ALTER TABLE {t} ADD CHECK (x > -9)",
    "ALTER TABLE {t} DROP {spare}",
    "ALTER TABLE {t} RENAME w TO x",
    "ALTER TABLE {t} RENAME x TO w",
    "ALTER TABLE {t} RENAME TO elsewhere; ALTER TABLE elsewhere RENAME TO {t}",
    "ALTER TABLE {t} ALTER {spare} TYPE bigint USING id * 2",
    "ALTER TABLE {t} ALTER v TYPE int USING v + 1",
    "ALTER TABLE {t} REPLICA IDENTITY FULL",
    "ALTER TABLE keyed REPLICA IDENTITY {identity}",
    "TRUNCATE {t}",
    "TRUNCATE keyed, parted",
    "TRUNCATE low",
    "ALTER TABLE parted DETACH PARTITION low",
    "ALTER TABLE parted ATTACH PARTITION low FOR VALUES FROM (MINVALUE) TO (7)",
    "DROP TABLE keyless; CREATE TABLE keyless (id int, u int, v int, w int);
     ALTER TABLE keyless REPLICA IDENTITY FULL",
    "ALTER PUBLICATION p DROP TABLE {t}",
    "ALTER PUBLICATION p ADD TABLE {t}{choice}",
    "ALTER PUBLICATION p SET TABLE keyed{choice}, keyless, parted{choice}",
    "ALTER PUBLICATION p SET (publish = '{kinds}')",
];

/// The source of one scenario's statements.
pub struct Drawing {
    random: StdRng,
    /// The replica identity of `keyed` at the subscribers.
    identity: &'static str,
    /// The next number that no row has.
    fresh: u32,
}

impl Drawing {
    /// The drawing of a seed.
    pub fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let identity = if random.random_bool(0.3) { "USING INDEX keyed_u_key" } else { "DEFAULT" };
        Self { random, identity, fresh: 1_000 }
    }

    fn one(&mut self, all: &[&'static str]) -> &'static str {
        all.choose(&mut self.random).expect("the list is not empty")
    }

    /// True with a probability.
    pub fn chance(&mut self, probability: f64) -> bool {
        self.random.random_bool(probability)
    }

    fn value(&mut self, name: &str) -> String {
        match name {
            "k" => self.random.random_range(0..KEYS).to_string(),
            "n" => self.random.random_range(0..6).to_string(),
            "big" => {
                self.fresh += 100;
                self.fresh.to_string()
            }
            "c" => self.one(&COLUMNS[1..]).into(),
            "spare" => self.one(&COLUMNS[2..]).into(),
            "identity" => self.identity.into(),
            "choice" => self
                .one(&["", "", "", " WHERE (id % 3 <> 0)", " WHERE (v > 1)", " (id, u, v)"])
                .into(),
            "kinds" => {
                let all = "insert, update, delete, truncate";
                let some = ["insert, update, delete", "insert, update", "insert", "update, delete"];
                if self.chance(0.6) { all } else { self.one(&some) }.into()
            }
            other => panic!("a template has the unknown place {other}"),
        }
    }

    /// Fills a template. `{t}`, `{same}` and `{other}` have one value in all of their places.
    fn filled(&mut self, template: &str, table: &str) -> String {
        let mut text = template.replace("{t}", table);
        for name in ["{same}", "{other}"] {
            text = text.replace(name, &self.value("k"));
        }
        while let Some((before, rest)) = text.split_once('{') {
            let (name, after) = rest.split_once('}').expect("a place ends");
            text = format!("{before}{}{after}", self.value(name));
        }
        text
    }

    /// The statements that create the tables, with some further columns.
    pub fn tables(&self, more: &str) -> String {
        let columns = "id int, u int NOT NULL, v int, w int";
        let Self { identity, .. } = self;
        format!(
            "DROP TABLE IF EXISTS keyed, keyless, parted, low;
             CREATE TABLE keyed ({columns}{more}, PRIMARY KEY (id), UNIQUE (u));
             ALTER TABLE keyed REPLICA IDENTITY {identity};
             CREATE TABLE keyless ({columns}{more}); ALTER TABLE keyless REPLICA IDENTITY FULL;
             CREATE TABLE parted ({columns}{more}, PRIMARY KEY (id)) PARTITION BY RANGE (id);
             CREATE TABLE low PARTITION OF parted FOR VALUES FROM (MINVALUE) TO (7);
             CREATE TABLE high PARTITION OF parted DEFAULT;"
        )
    }

    /// The statements that fill the tables, and create the publication `p`.
    pub fn publication(&mut self) -> String {
        let fill = |table| {
            format!("INSERT INTO {table} SELECT n, n, n % 5, n FROM generate_series(1, 9) AS n;")
        };
        let is_via_root = self.chance(0.5);
        let objects = match self.random.random_range(0..5) {
            0 => "ALL TABLES",
            _ if is_via_root => "TABLE keyed{choice}, keyless, parted{choice}",
            _ => "TABLE keyed{choice}, keyless, parted",
        };
        let options = format!("publish = '{{kinds}}', publish_via_partition_root = {is_via_root}");
        let create = format!("CREATE PUBLICATION p FOR {objects} WITH ({options});");
        TABLES.map(fill).concat() + &self.filled(&create, "")
    }

    /// The statements of a transaction. Most concern one table.
    pub fn transaction(&mut self) -> Vec<String> {
        let usual = self.one(&TABLES);
        let share_of_changes = if self.chance(0.5) { 0.4 } else { 0.0 };
        let mut statements = Vec::new();
        let mut has_lost_column = false;
        for _ in 0..self.random.random_range(1..8) {
            let table = if self.chance(0.75) { usual } else { self.one(&TABLES) };
            let is_change = self.chance(share_of_changes);
            let template = self.one(if is_change { CHANGES } else { WRITES });
            // PostgreSQL's subscriber finds no row of `keyless` that has a value which is not sent.
            if table == "keyless" && has_lost_column && !is_change && !template.starts_with('I') {
                continue;
            }
            has_lost_column |= table == "keyless" && is_change && template.contains(" DROP {")
                || table == "keyless" && template.contains(" RENAME ");
            let sql = self.filled(template, table);
            statements.push(match self.chance(0.08) {
                true => format!("SAVEPOINT undone; {sql}; ROLLBACK TO undone"),
                false => sql,
            });
        }
        statements
    }
}
