//! The tables and sequences of a database, as both sides' catalogs list them.

use quorate_client::queries::{Row, identifier, literal};

use super::error::Outcome;
use super::servers::Session;

/// Joins `pg_class` as `c` with its schema `n`, for the relations that users have made.
pub const USER_RELATIONS: &str = "pg_class AS c JOIN pg_namespace AS n ON n.oid = c.relnamespace
    AND n.nspname !~ '^pg_' AND n.nspname NOT IN ('information_schema', 'quorate_migrate')
    AND c.oid NOT IN (SELECT objid FROM pg_depend
        WHERE deptype = 'e' AND classid = 'pg_class'::regclass)";

/// The size of a table is taken from a sample of its rows if it has more bytes than this.
const SAMPLED_BYTES: u64 = 1 << 20;
/// How many sequences one statement reads or sets.
const SEQUENCES_AT_ONCE: usize = 100;

/// A column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Column {
    /// The name.
    pub name: String,
    /// Whether each side computes it.
    pub is_generated: bool,
    /// Whether it is in the primary key.
    pub is_key: bool,
}

/// A table.
#[derive(Debug, Clone)]
pub struct Table {
    /// The name in messages.
    pub label: String,
    /// The name in SQL.
    pub sql: String,
    /// The name of its schema in SQL.
    pub schema: String,
    /// Whether its rows are in partitions.
    pub is_partitioned: bool,
    /// Whether it is unlogged, and so cannot be published.
    pub is_unlogged: bool,
    /// The columns.
    pub columns: Vec<Column>,
    /// The estimated number of rows; 0 if unknown.
    pub rows: u64,
    /// The estimated size as text, once [`estimate`] has run.
    pub bytes: u64,
}

impl Table {
    /// The names of some columns in SQL, separated by commas.
    pub fn names(&self, is_wanted: impl Fn(&Column) -> bool) -> String {
        let wanted = self.columns.iter().filter(|column| is_wanted(column));
        Vec::from_iter(wanted.map(|column| identifier(&column.name))).join(", ")
    }

    /// The table in a statement that is not about the rows of its children.
    pub fn without_children(&self) -> String {
        format!("{}{}", if self.is_partitioned { "" } else { "ONLY " }, self.sql)
    }

    /// Whether changes of its rows can be published.
    pub fn is_publishable(&self) -> bool {
        !self.is_partitioned && !self.is_unlogged
    }
}

/// The tables of a session's database.
pub async fn tables(session: &mut Session) -> Outcome<Vec<Table>> {
    with_columns(session, "c.relkind IN ('r', 'p')").await
}

/// The materialized views that have been refreshed.
pub async fn filled_views(session: &mut Session) -> Outcome<Vec<Table>> {
    with_columns(session, "c.relkind = 'm' AND c.relispopulated").await
}

async fn with_columns(session: &mut Session, condition: &str) -> Outcome<Vec<Table>> {
    let query = format!(
        "SELECT n.nspname, c.relname, c.relkind = 'p', c.relpersistence = 'u', c.reltuples::int8,
             a.attname, a.attgenerated <> '', a.attnum = ANY (k.conkey)
         FROM {USER_RELATIONS}
         LEFT JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
         LEFT JOIN pg_constraint AS k ON k.conrelid = c.oid AND k.contype = 'p'
         WHERE {condition} ORDER BY n.nspname, c.relname, a.attnum"
    );
    let rows = session.rows(&query).await?;
    let table = |rows: &[Row]| {
        let schema = rows[0].text(0);
        let name = rows[0].text(1);
        let columns = rows.iter().filter_map(|row| {
            let name = row.get(5)?.to_owned();
            Some(Column { name, is_generated: row.is_true(6), is_key: row.is_true(7) })
        });
        Table {
            label: format!("{schema}.{name}"),
            sql: format!("{}.{}", identifier(schema), identifier(name)),
            schema: identifier(schema),
            is_partitioned: rows[0].is_true(2),
            is_unlogged: rows[0].is_true(3),
            columns: columns.collect(),
            rows: rows[0].count(4),
            bytes: 0,
        }
    };
    Ok(rows.chunk_by(|one, next| one.0[..2] == next.0[..2]).map(table).collect())
}

/// Estimates the sizes of PostgreSQL's tables, and puts the largest last. Returns their sum.
pub async fn estimate(source: &mut Session, tables: &mut [Table]) -> Outcome<u64> {
    for table in tables.iter_mut() {
        let size = format!("SELECT pg_table_size({}::regclass)", literal(&table.sql));
        table.bytes = source.row(&size).await?.count(0);
        if table.bytes > SAMPLED_BYTES && table.rows > 0 {
            let sample = format!("SELECT * FROM ONLY {} LIMIT 200", table.sql);
            let width = format!("SELECT avg(octet_length((s.*)::text))::int8 FROM ({sample}) AS s");
            table.bytes = source.row(&width).await?.count(0).saturating_mul(table.rows);
        }
    }
    tables.sort_by_key(|table| table.bytes);
    Ok(tables.iter().map(|table| table.bytes).sum())
}

/// The names in SQL of the relations that meet a condition, in the order of their creation.
pub async fn relations(session: &mut Session, condition: &str) -> Outcome<Vec<String>> {
    let query = format!(
        "SELECT n.nspname, c.relname FROM {USER_RELATIONS} WHERE {condition} ORDER BY c.oid"
    );
    let rows = session.rows(&query).await?;
    Ok(rows
        .iter()
        .map(|row| format!("{}.{}", identifier(row.text(0)), identifier(row.text(1))))
        .collect())
}

/// The relations that meet a condition in one database, and are of the same kind in another.
async fn on_both(sides: [&mut Session; 2], kind: char, condition: &str) -> Outcome<Vec<String>> {
    let [from, to] = sides;
    let of_kind = format!("c.relkind = '{kind}'");
    let wanted = relations(from, &format!("{of_kind} AND {condition}")).await?;
    let wanted = std::collections::BTreeSet::from_iter(wanted);
    Ok(relations(to, &of_kind).await?.into_iter().filter(|name| wanted.contains(name)).collect())
}

async fn positions(session: &mut Session, sequences: &[String]) -> Outcome<Vec<Row>> {
    let read = |name: &String| format!("SELECT last_value, is_called FROM {name};");
    session.rows(&String::from_iter(sequences.iter().map(read))).await
}

/// The sequences whose positions differ between two sides, each with its last value on both.
pub async fn differing_sequences(
    one: &mut Session,
    other: &mut Session,
) -> Outcome<Vec<(String, [String; 2])>> {
    let mut found = Vec::new();
    for names in on_both([one, other], 'S', "true").await?.chunks(SEQUENCES_AT_ONCE) {
        let both = positions(one, names).await?.into_iter().zip(positions(other, names).await?);
        let differing = names.iter().zip(both).filter(|(_, (here, there))| here != there);
        let last = |row: Row| {
            if row.is_true(1) { row.text(0).into() } else { format!("before {}", row.text(0)) }
        };
        found.extend(
            differing
                .map(|(name, (here, there))| (name.replace('"', ""), [last(here), last(there)])),
        );
    }
    Ok(found)
}

/// Gives the sequences of one side the positions that they have on the other.
pub async fn carry_sequences(from: &mut Session, to: &mut Session) -> Outcome {
    for names in on_both([from, to], 'S', "true").await?.chunks(SEQUENCES_AT_ONCE) {
        let positions = positions(from, names).await?;
        let calls = names.iter().zip(&positions).map(|(name, row)| {
            format!("setval({}, {}, {})", literal(name), literal(row.text(0)), row.is_true(1))
        });
        to.run(&format!("SELECT {}", Vec::from_iter(calls).join(", "))).await?;
    }
    Ok(())
}

/// Refreshes the materialized views of one side that have rows on the other.
pub async fn refresh_views(from: &mut Session, to: &mut Session) -> Outcome {
    for name in on_both([from, to], 'm', "c.relispopulated").await? {
        // The query may call routines that rely on the application's search path.
        let sql = format!("SET LOCAL search_path TO DEFAULT; REFRESH MATERIALIZED VIEW {name}");
        let refreshed = to.run(&format!("BEGIN; SET LOCAL row_security = on; {sql}; COMMIT")).await;
        refreshed.map_err(|error| error.about(&name))?;
    }
    Ok(())
}
