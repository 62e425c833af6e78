//! Tables: three that share names of columns, so that they can be joined, with few rows of nasty
//! values and indexes of every kind.

use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};

use super::more_types::RECORDS;
use super::tree::Node;
use super::types::{Type, quoted};

/// Names of the tables.
pub const NAMES: [&str; 3] = ["t", "l", "r"];

/// Most rows of a table.
const ROWS_MAX: usize = 14;

/// Most places at which a table is split.
const SPLITS_MAX: usize = 3;

/// Names of columns and what types they have: where two tables share a name, they can be joined.
const COLUMNS: [(&str, &[Type]); 14] = [
    ("a", &[Type::Int4, Type::Int8, Type::Int4]),
    ("b", &[Type::Int2, Type::Int4]),
    ("x", &[Type::Int4, Type::Int8, Type::Int2]),
    ("n", &[Type::Numeric]),
    ("f", &[Type::Float8, Type::Float4]),
    ("s", &[Type::Text]),
    ("v", &[Type::Varchar, Type::Text]),
    ("c", &[Type::Char]),
    ("d", &[Type::Date]),
    ("m", &[Type::Timestamp]),
    ("z", &[Type::Timestamptz]),
    ("i", &[Type::Interval]),
    ("u", &[Type::Uuid]),
    ("y", &[Type::Bytea]),
];

/// A column of a table.
#[derive(Clone, Debug)]
pub struct Column {
    /// The column's name.
    pub name: &'static str,
    /// The type.
    pub ty: Type,
    /// The type as declared, with modifiers.
    pub declared: &'static str,
    /// Whether it refuses NULL.
    pub is_required: bool,
}

/// A table and its rows.
#[derive(Clone, Debug)]
pub struct Table {
    /// One of [`NAMES`].
    pub name: &'static str,
    /// The columns, including those of the primary key.
    pub columns: Vec<Column>,
    /// Positions of the columns of the primary key.
    pub key: Vec<usize>,
    /// Rows as texts.
    pub rows: Vec<Vec<Option<String>>>,
    /// Secondary indexes: positions of their columns, and whether they are unique.
    pub indexes: Vec<(Vec<usize>, bool)>,
    /// Rows before which the table is split.
    pub splits: Vec<usize>,
}

/// Draws tables; the wild ones hold extremes.
pub fn tables(seed: u64, wild: bool) -> Vec<Table> {
    let mut rng = StdRng::seed_from_u64(seed);
    NAMES.into_iter().map(|name| table(name, wild, &mut rng)).collect()
}

fn table(name: &'static str, wild: bool, rng: &mut StdRng) -> Table {
    let mut picked: Vec<_> = COLUMNS.to_vec();
    picked.shuffle(rng);
    picked.truncate(rng.random_range(3..=8));
    if !picked.iter().any(|(name, _)| *name == "a") {
        picked.push(COLUMNS[0]);
    }
    let mut columns: Vec<Column> = picked
        .into_iter()
        .map(|(name, types)| {
            let ty = *types.choose(rng).expect("each name has a type");
            Column { name, ty, declared: ty.declared(rng), is_required: rng.random_bool(0.25) }
        })
        .collect();
    for record in RECORDS.choose_multiple(rng, 2) {
        let ty = Type::More(record);
        columns.push(Column { name: record.slot, ty, declared: record.sql, is_required: false });
    }
    let mut key = vec![columns.iter().position(|c| c.name == "a").expect("it was pushed")];
    if rng.random_bool(0.25) {
        key = vec![rng.random_range(0..columns.len())];
    }
    if rng.random_bool(0.3) {
        let more = rng.random_range(0..columns.len());
        if !key.contains(&more) {
            key.push(more);
        }
    }
    for position in &key {
        columns[*position].is_required = true;
    }
    let rows = rows(&columns, &key, wild, rng);
    let indexes = (0..rng.random_range(0..=2))
        .map(|_| {
            let mut positions: Vec<usize> = (0..columns.len()).collect();
            positions.shuffle(rng);
            positions.truncate(rng.random_range(1..=2));
            (positions, rng.random_bool(0.2))
        })
        .collect();
    let splits = match rows.len() {
        0 => Vec::new(),
        count => {
            (0..rng.random_range(0..=SPLITS_MAX)).map(|_| rng.random_range(0..count)).collect()
        }
    };
    Table { name, columns, key, rows, indexes, splits }
}

fn rows(
    columns: &[Column],
    key: &[usize],
    wild: bool,
    rng: &mut StdRng,
) -> Vec<Vec<Option<String>>> {
    let mut seen = BTreeSet::new();
    let mut rows = Vec::new();
    for _ in 0..rng.random_range(0..=ROWS_MAX) {
        let row: Vec<Option<String>> = columns
            .iter()
            .map(|column| {
                let is_null = !column.is_required && rng.random_bool(0.25);
                (!is_null).then(|| fitting(column, column.ty.value(wild, rng)).to_owned())
            })
            .collect();
        let keys: Vec<Option<String>> = key.iter().map(|position| row[*position].clone()).collect();
        if seen.insert(keys) {
            rows.push(row);
        }
    }
    rows
}

/// What a `numeric(10,2)` does not hold is replaced, or no row would get in.
fn fitting<'a>(column: &Column, text: &'a str) -> &'a str {
    let too_wide = column.declared.contains("(10") && text.len() > 8;
    let rounded = column.declared.contains(',') && text.trim_start_matches('-').starts_with("0.0");
    if too_wide || rounded || (column.declared.contains(',') && text == "Infinity") {
        return "3";
    }
    text
}

impl Table {
    /// `CREATE TABLE`.
    pub fn create(&self, suffix: &str) -> String {
        let mut parts: Vec<String> = self.columns.iter().map(Column::definition).collect();
        parts.push(format!("PRIMARY KEY ({})", self.names(&self.key)));
        format!("CREATE TABLE {}{suffix} ({})", self.name, parts.join(", "))
    }

    /// `INSERT` of all rows, if there are any.
    pub fn fill(&self, suffix: &str) -> Option<String> {
        let rows: Vec<String> =
            self.rows.iter().map(|row| format!("({})", constants(row))).collect();
        (!rows.is_empty())
            .then(|| format!("INSERT INTO {}{suffix} VALUES {}", self.name, rows.join(", ")))
    }

    /// `CREATE INDEX` for each secondary index.
    pub fn index(&self, suffix: &str) -> Vec<String> {
        self.create_indexes(suffix, false)
    }

    /// Like `index`, for unique indexes only.
    pub fn unique_index(&self, suffix: &str) -> Vec<String> {
        self.create_indexes(suffix, true)
    }

    fn create_indexes(&self, suffix: &str, unique_only: bool) -> Vec<String> {
        let indexes = self.indexes.iter().filter(|(_, is_unique)| *is_unique || !unique_only);
        let indexes = indexes.map(|(positions, is_unique)| {
            let unique = if *is_unique { "UNIQUE " } else { "" };
            let columns = self.names(positions);
            format!("CREATE {unique}INDEX ON {}{suffix} ({columns})", self.name)
        });
        indexes.collect()
    }

    /// The statements that divide the table into ranges, which only Quorate has. A table with the
    /// most splits gets a shard key instead.
    pub fn split(&self, suffix: &str) -> Vec<String> {
        if self.splits.len() == SPLITS_MAX {
            let keys = self.columns.iter().filter(|column| column.is_required);
            let key = keys.cycle().nth(self.splits[0]).expect("the primary key is required").name;
            let alter = format!("ALTER TABLE {}{suffix}", self.name);
            let shard = format!("{alter} SET (shard_key = {key}, shard_buckets = 5)");
            return vec![shard, format!("{alter} SPLIT INTO 2")];
        }
        let splits = self.splits.iter().map(|row| {
            let key: Vec<_> = self.key.iter().map(|at| self.rows[*row][*at].clone()).collect();
            format!("ALTER TABLE {}{suffix} SPLIT AT VALUES ({})", self.name, constants(&key))
        });
        splits.collect()
    }

    /// The rows in the order of the primary key, of which no two are equal.
    pub fn contents(&self) -> Node {
        let key = self.names(&self.key);
        Node::plain(vec![
            "SELECT * FROM ".into(),
            Node::Table(self.name),
            Node::Tree(super::tree::Role::Plain, "order", vec![format!(" ORDER BY {key}").into()]),
        ])
    }

    /// The table without indexes and splits, and without columns that a statement does not name.
    pub fn bare(&self, sql: &str) -> Table {
        let words: BTreeSet<&str> = sql.split(|c: char| !c.is_alphanumeric() && c != '_').collect();
        let kept: Vec<usize> = (0..self.columns.len())
            .filter(|at| self.key.contains(at) || words.contains(self.columns[*at].name))
            .collect();
        let position = |old: &usize| kept.iter().position(|at| at == old).expect("keys are kept");
        let row = |row: &Vec<Option<String>>| kept.iter().map(|at| row[*at].clone()).collect();
        Table {
            name: self.name,
            columns: kept.iter().map(|at| self.columns[*at].clone()).collect(),
            key: self.key.iter().map(position).collect(),
            rows: self.rows.iter().map(row).collect(),
            indexes: Vec::new(),
            splits: Vec::new(),
        }
    }

    fn names(&self, positions: &[usize]) -> String {
        let names: Vec<&str> = positions.iter().map(|at| self.columns[*at].name).collect();
        names.join(", ")
    }
}

impl Column {
    fn definition(&self) -> String {
        let required = if self.is_required { " NOT NULL" } else { "" };
        format!("{} {}{required}", self.name, self.declared)
    }
}

/// A row of `VALUES`, without its parentheses.
fn constants(row: &[Option<String>]) -> String {
    let texts: Vec<String> =
        row.iter().map(|value| value.as_deref().map_or("NULL".into(), quoted)).collect();
    texts.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_gives_the_same_tables_again() {
        let text = |seed| format!("{:?}", tables(seed, true));
        assert_eq!(text(7), text(7));
        assert_ne!(text(7), text(8));
    }

    #[test]
    fn keys_have_values_and_no_two_are_equal() {
        for seed in 0..200 {
            for table in tables(seed, true) {
                let keys: BTreeSet<Vec<_>> = table
                    .rows
                    .iter()
                    .map(|row| table.key.iter().map(|at| &row[*at]).collect())
                    .collect();
                assert_eq!(keys.len(), table.rows.len());
                assert!(keys.iter().flatten().all(|value| value.is_some()));
            }
        }
    }
}
