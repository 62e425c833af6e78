//! The built-in rows of PostgreSQL's system tables. `scripts/catalog-rows` writes and describes the
//! files in `rows/`.

use std::collections::HashMap;
use std::sync::OnceLock;

/// The built-in rows of a table of `pg_catalog`.
#[derive(Debug)]
pub struct Table {
    name: &'static str,
    text: &'static str,
    parsed: OnceLock<Parsed>,
}

#[derive(Debug)]
struct Parsed {
    columns: Vec<&'static str>,
    rows: Vec<Vec<Option<&'static str>>>,
    /// The first column of each row, in ascending order.
    oids: Vec<u32>,
    /// The places of the rows by their names.
    named: HashMap<&'static str, Vec<usize>>,
}

macro_rules! tables {
    ($($table:ident = $name:literal,)*) => {
        $(
            #[doc = concat!("`", $name, "`")]
            pub static $table: Table = Table {
                name: $name,
                text: include_str!(concat!("rows/", $name, ".tsv")),
                parsed: OnceLock::new(),
            };
        )*

        static ALL: &[&Table] = &[$(&$table),*];
    };
}

tables! {
    PG_AGGREGATE = "pg_aggregate",
    PG_AM = "pg_am",
    PG_AMOP = "pg_amop",
    PG_ATTRIBUTE = "pg_attribute",
    PG_CAST = "pg_cast",
    PG_CLASS = "pg_class",
    PG_COLLATION = "pg_collation",
    PG_FOREIGN_KEYS = "pg_get_catalog_foreign_keys",
    PG_LANGUAGE = "pg_language",
    PG_OPCLASS = "pg_opclass",
    PG_OPERATOR = "pg_operator",
    PG_OPFAMILY = "pg_opfamily",
    PG_PROC = "pg_proc",
    PG_RANGE = "pg_range",
    PG_TABLESPACE = "pg_tablespace",
    PG_TS_CONFIG = "pg_ts_config",
    PG_TS_CONFIG_MAP = "pg_ts_config_map",
    PG_TS_DICT = "pg_ts_dict",
    PG_TS_PARSER = "pg_ts_parser",
    PG_TS_TEMPLATE = "pg_ts_template",
    PG_TYPE = "pg_type",
}

impl Parsed {
    fn of(text: &'static str) -> Self {
        let mut lines = text.lines();
        let header = lines.next().unwrap_or_default().split('\t');
        let (columns, usual): (Vec<_>, Vec<_>) =
            header.filter_map(|column| column.split_once('=')).unzip();
        let row = |line: &'static str| {
            let mut cells = line.split('\t');
            let cell = |usual: &&'static str| match cells
                .next()
                .filter(|cell| !cell.is_empty())
                .unwrap_or(usual)
            {
                "\\N" => None,
                "\\E" => Some(""),
                value => Some(value),
            };
            usual.iter().map(cell).collect::<Vec<_>>()
        };
        let rows: Vec<_> = lines.map(row).collect();
        let oids = rows.iter().filter_map(|row| row[0]?.parse().ok()).collect();
        let mut named: HashMap<_, Vec<_>> = HashMap::new();
        if let Some(column) = columns.iter().position(|column| column.ends_with("name")) {
            for (place, row) in rows.iter().enumerate() {
                named.entry(row[column].unwrap_or_default()).or_default().push(place);
            }
        }
        Self { columns, rows, oids, named }
    }

    fn row(&'static self, place: usize) -> Row {
        Row { table: self, place }
    }
}

impl Table {
    /// The table of a name, if it has built-in rows.
    pub fn of(name: &str) -> Option<&'static Self> {
        ALL.iter().copied().find(|table| table.name == name)
    }

    fn parsed(&'static self) -> &'static Parsed {
        self.parsed.get_or_init(|| Parsed::of(self.text))
    }

    /// All rows.
    pub fn rows(&'static self) -> impl ExactSizeIterator<Item = Row> + use<> {
        let parsed = self.parsed();
        (0..parsed.rows.len()).map(|place| parsed.row(place))
    }

    /// The rows whose first column has an oid.
    pub fn with_oid(&'static self, oid: u32) -> impl Iterator<Item = Row> + use<> {
        let parsed = self.parsed();
        let first = parsed.oids.partition_point(|known| *known < oid);
        let rows = (first..parsed.rows.len()).map(|place| parsed.row(place));
        rows.take_while(move |row| row.oid() == oid)
    }

    /// The row of an oid.
    pub fn get(&'static self, oid: u32) -> Option<Row> {
        self.with_oid(oid).next()
    }

    /// The rows of a name, in any schema.
    pub fn named(&'static self, name: &str) -> impl Iterator<Item = Row> + use<> {
        let parsed = self.parsed();
        parsed.named.get(name).into_iter().flatten().map(|place| parsed.row(*place))
    }
}

/// A built-in object.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    table: &'static Parsed,
    place: usize,
}

impl Row {
    /// The first column.
    pub fn oid(self) -> u32 {
        self.table.oids[self.place]
    }

    /// The text of a column; `None` for NULL, and if the table lacks the column.
    pub fn cell(self, column: &str) -> Option<&'static str> {
        let column = self.table.columns.iter().position(|known| *known == column)?;
        self.table.rows[self.place][column]
    }

    /// The text of a column that is not NULL.
    pub fn text(self, column: &str) -> &'static str {
        self.cell(column).unwrap_or_default()
    }

    /// The value of a column of numbers.
    pub fn number<T: std::str::FromStr + Default>(self, column: &str) -> T {
        self.text(column).parse().unwrap_or_default()
    }

    /// The value of a boolean column.
    pub fn is(self, column: &str) -> bool {
        self.text(column) == "true"
    }

    /// The items of a vector or an array, none of which needs quotes.
    pub fn list(self, column: &str) -> impl Iterator<Item = &'static str> + use<> {
        let items = self.text(column).trim_matches(['{', '}']).split([' ', ',']);
        items.filter(|item| !item.is_empty())
    }

    /// The oids of a vector or an array.
    pub fn oids(self, column: &str) -> Vec<u32> {
        self.list(column).filter_map(|item| item.parse().ok()).collect()
    }

    /// The extension that the object belongs to.
    pub fn extension(self) -> Option<&'static str> {
        self.cell("extension")
    }

    /// The oid of the object's schema, if it is of a kind that has one.
    pub fn namespace(self) -> Option<u32> {
        let column = self.table.columns.iter().find(|column| column.ends_with("namespace"))?;
        Some(self.number(column))
    }
}
