//! Replaces oids by names. PostgreSQL says which columns refer to which table, and by which
//! columns a row is known besides its oid.

use std::collections::{BTreeMap, HashMap};
use std::io;

use super::super::answer::{Answer, Column};
use super::super::session::Session;

const TABLES: &str = "SELECT relname, relnamespace::regnamespace FROM pg_class \
    WHERE relkind IN ('r', 'v') AND oid < 16384 AND relnamespace <> 99";

const FOREIGN_KEYS: &str = "SELECT fktable, fkcols[1], pktable FROM pg_get_catalog_foreign_keys() \
    WHERE pkcols = '{oid}'";

const NATURAL_KEYS: &str = "SELECT DISTINCT ON (indrelid) indrelid::regclass, \
    (SELECT string_agg(attname, ' ' ORDER BY attnum) FROM pg_attribute \
    WHERE attrelid = indexrelid) \
    FROM pg_index WHERE indisunique AND NOT indisprimary AND indrelid < 16384 \
    AND indexrelid <> 'pg_conversion_default_index'::regclass ORDER BY indrelid, indexrelid";

/// Columns with the oid of any object, each with the column that has the oid of its table.
const PAIRS: [(&str, &str); 3] =
    [("objid", "classid"), ("refobjid", "refclassid"), ("objoid", "classoid")];

/// The tables to which the columns of views refer, by a part of the column's name.
const GUESSES: [(&str, &str); 3] = [("rel", "pg_class"), ("dat", "pg_database"), ("", "pg_authid")];

/// The types `oid`, `oid[]` and `oidvector`.
const OID_TYPES: [u32; 3] = [26, 1028, 30];

/// The type `pg_node_tree`.
const TREE: u32 = 194;

type Row = [Option<String>];

/// What PostgreSQL says about its system tables.
pub(super) struct Keys {
    /// The schema of each table.
    pub tables: BTreeMap<String, String>,
    /// The table to which a table's column refers.
    foreign: HashMap<(String, String), String>,
    /// The columns by which a table's rows are known.
    natural: HashMap<String, String>,
}

impl Keys {
    pub async fn read(postgres: &mut Session) -> io::Result<Self> {
        let mut rows = async |sql| {
            let answer = postgres.run(sql).await?;
            let texts = |row: Vec<Option<String>>| row.into_iter().flatten().collect::<Vec<_>>();
            match answer.error {
                Some((_, message)) => Err(io::Error::other(format!("{sql}: {message}"))),
                None => Ok(answer.rows.into_iter().map(texts)),
            }
        };
        let pair = |row: Vec<String>| (row[0].clone(), row[1].clone());
        let reference = |row: Vec<String>| (pair(row.clone()), row[2].clone());
        Ok(Self {
            tables: rows(TABLES).await?.map(pair).collect(),
            foreign: rows(FOREIGN_KEYS).await?.map(reference).collect(),
            natural: rows(NATURAL_KEYS).await?.map(pair).collect(),
        })
    }
}

/// The objects of one server.
pub(super) struct Names<'a> {
    keys: &'a Keys,
    /// The columns and the row of an oid in a table.
    rows: HashMap<(&'a str, &'a str), (&'a [Column], &'a Row)>,
}

fn cell<'a>(columns: &[Column], row: &'a Row, name: &str) -> Option<&'a str> {
    row[columns.iter().position(|column| column.name == name)?].as_deref()
}

impl<'a> Names<'a> {
    pub fn new(keys: &'a Keys, tables: &'a BTreeMap<String, Answer>) -> Self {
        let mut rows = HashMap::new();
        for (table, Answer { columns, rows: all, .. }) in tables {
            for row in all {
                let key = cell(columns, row, "oid").map(|oid| (table.as_str(), oid));
                rows.extend(key.map(|key| (key, (&columns[..], &row[..]))));
            }
        }
        Self { keys, rows }
    }

    /// The name of an object. An oid that the table lacks stays, with a question mark.
    fn name(&self, table: &str, oid: &str) -> String {
        let found = self.rows.get(&(table, oid)).zip(self.keys.natural.get(table));
        let Some(((columns, row), key)) = found else {
            return if oid == "0" { String::from("-") } else { format!("{oid}?") };
        };
        let places = key.split(' ').map(|name| columns.iter().position(|of| of.name == name));
        let parts = places.flatten().filter_map(|place| self.value(table, columns, row, place));
        let mut parts = Vec::from_iter(parts);
        parts.pop_if(|schema| schema == "pg_catalog" && table != "pg_namespace");
        if let [only] = &parts[..] { only.clone() } else { format!("({})", parts.join(" ")) }
    }

    /// The table to which a column of a row refers.
    fn target(&self, table: &str, columns: &[Column], row: &Row, column: &str) -> String {
        let class = PAIRS.iter().find(|(object, _)| *object == column);
        if let Some(class) = class.and_then(|(_, class)| cell(columns, row, class)) {
            return self.name("pg_class", class);
        }
        if column == "oid" && self.keys.natural.contains_key(table) {
            return table.to_owned();
        }
        let guess = || GUESSES.iter().find(|(part, _)| column.contains(part)).map(|guess| guess.1);
        let known = self.keys.foreign.get(&(table.to_owned(), column.to_owned()));
        known.map(String::as_str).or_else(guess).unwrap_or_default().to_owned()
    }

    /// A name of `information_schema` that is made of oids.
    fn standard_name(&self, text: &str) -> Option<String> {
        let is_oid = |word: &str| word.parse::<u32>().is_ok();
        if let Some(numbers) = text.strip_suffix("_not_null") {
            let [_, table, column] = *Vec::from_iter(numbers.split('_')) else { return None };
            return is_oid(table).then(|| format!("{}.{column}", self.name("pg_class", table)));
        }
        let (_, oid) = text.rsplit_once('_')?;
        self.rows.contains_key(&("pg_proc", oid)).then(|| self.name("pg_proc", oid))
    }

    /// A value with names for its oids.
    pub fn value(
        &self,
        table: &str,
        columns: &[Column],
        row: &Row,
        place: usize,
    ) -> Option<String> {
        let Column { name, oid: ty } = &columns[place];
        let text = row[place].as_deref()?;
        if OID_TYPES.contains(ty) {
            let target = self.target(table, columns, row, name);
            let oids = text.split(|c: char| !c.is_ascii_digit()).filter(|oid| !oid.is_empty());
            return Some(oids.map(|oid| self.name(&target, oid)).collect::<Vec<_>>().join(","));
        }
        if name == "attoptions" {
            return options_of_users(text);
        }
        let is_standard = ["specific_name", "constraint_name", "object_name"].contains(&&**name);
        is_standard.then(|| self.standard_name(text)).flatten().or_else(|| Some(text.to_owned()))
    }
}

/// The options of a column without `pg_attver`, which PostgreSQL keeps for itself since 15.20. Its
/// value is a position in the log.
fn options_of_users(array: &str) -> Option<String> {
    let options = array.trim_matches(['{', '}']).split(',');
    let kept = Vec::from_iter(options.filter(|option| !option.starts_with("pg_attver=")));
    (!kept.is_empty()).then(|| format!("{{{}}}", kept.join(",")))
}

/// Whether PostgreSQL has a tree of its nodes in a column. Quorate has SQL there, which the dump
/// shows.
pub(super) fn is_tree(column: &Column) -> bool {
    column.oid == TREE
}
