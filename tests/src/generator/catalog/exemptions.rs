//! What may differ between the two catalogs, as `exemptions.txt` lists it.
//!
//! A paragraph begins with the reason. Each indented line after it is
//! `TABLES: COLUMNS [if CONDITION]`. A name that ends with `*` is a prefix, and the column `*`
//! stands for the whole row. The condition is SQL, which each server evaluates for its rows.

/// Some values that are not compared.
pub(super) struct Exemption {
    tables: Vec<&'static str>,
    columns: Vec<&'static str>,
    pub condition: Option<&'static str>,
}

fn lists(patterns: &[&str], name: &str) -> bool {
    let fits = |pattern: &&str| match pattern.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => *pattern == name,
    };
    patterns.iter().any(fits)
}

impl Exemption {
    pub fn covers_row(&self) -> bool {
        self.columns == ["*"]
    }

    pub fn covers(&self, column: &str) -> bool {
        lists(&self.columns, column)
    }
}

pub(super) struct Exemptions(Vec<Exemption>);

impl Exemptions {
    pub fn parse(text: &'static str) -> Self {
        let exemption = |line: &'static str| {
            let (tables, rest) = line.split_once(": ").expect("an exemption has a colon");
            let (columns, condition) = match rest.split_once(" if ") {
                Some((columns, condition)) => (columns, Some(condition)),
                None => (rest, None),
            };
            let [tables, columns] = [tables, columns].map(|list| list.split_whitespace().collect());
            Exemption { tables, columns, condition }
        };
        Self(text.lines().filter(|line| line.starts_with(' ')).map(exemption).collect())
    }

    /// The exemptions for a table.
    pub fn of(&self, table: &str) -> Vec<&Exemption> {
        self.0.iter().filter(|exemption| lists(&exemption.tables, table)).collect()
    }
}
