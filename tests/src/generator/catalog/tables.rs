//! Reads the system tables of a server, and finds the rows in which two servers differ.

use std::collections::{BTreeMap, HashMap};
use std::io;

use super::super::answer::{Answer, Column, shortened};
use super::super::session::Session;
use super::exemptions::{Exemption, Exemptions};
use super::names::{Keys, Names, is_tree};

/// What stands for a value that is not compared.
const EXEMPT: &str = "…";

/// The types that Quorate shows as `text` or `text[]`: `anyarray`, and those of trees and
/// statistics.
const TEXT_HERE: [u32; 5] = [2277, 194, 3361, 3402, 5017];

type Row = Vec<Option<String>>;

/// The kind of a difference, and its description.
pub(super) type Difference = (String, String);

struct Table {
    columns: Vec<Column>,
    rows: Vec<Row>,
    error: Option<(String, String)>,
}

/// The system tables of a server, without oids and exempt values.
pub(super) struct Tables(BTreeMap<String, Table>);

/// A table as it is compared. Each row ends with whether each exemption applies to it.
fn compared(name: &str, answer: &Answer, names: &Names<'_>, exemptions: &[&Exemption]) -> Table {
    let columns = &answer.columns[..answer.columns.len().saturating_sub(exemptions.len())];
    let row = |row: &Row| {
        let marks = exemptions.iter().zip(&row[columns.len()..]);
        let applying = marks.filter(|(_, mark)| mark.as_deref() == Some("t"));
        let applying: Vec<_> = applying.map(|(exemption, _)| exemption).collect();
        let value = |(place, column): (usize, &Column)| match applying
            .iter()
            .any(|exemption| exemption.covers(&column.name))
        {
            true => Some(EXEMPT.to_owned()),
            false => names.value(name, columns, row, place),
        };
        let is_exempt = applying.iter().any(|exemption| exemption.covers_row());
        (!is_exempt).then(|| columns.iter().enumerate().map(value).collect())
    };
    let mut rows: Vec<Row> = answer.rows.iter().filter_map(row).collect();
    // PostgreSQL records some dependencies twice.
    if name == "pg_depend" {
        rows.sort_unstable();
        rows.dedup();
    }
    Table { columns: columns.to_vec(), rows, error: answer.error.clone() }
}

/// The rows that are left when each of `taken` removes one that is equal.
fn without<'r>(rows: &'r [Row], taken: &'r [Row]) -> Vec<Row> {
    let mut counts = HashMap::<&Row, usize>::new();
    taken.iter().for_each(|row| *counts.entry(row).or_default() += 1);
    let is_left = |row: &&'r Row| match counts.get_mut(row) {
        Some(count @ 1..) => {
            *count -= 1;
            false
        }
        _ => true,
    };
    rows.iter().filter(is_left).cloned().collect()
}

fn unequal(ours: &Row, theirs: &Row) -> Vec<usize> {
    (0..ours.len()).filter(|place| ours[*place] != theirs[*place]).collect()
}

impl Table {
    /// The rows, with a mark in place of each tree of the columns.
    fn rows_for(&self, columns: &[Column]) -> Vec<Row> {
        let value = |(value, column): (&Option<String>, &Column)| match is_tree(column) {
            true => value.as_ref().map(|_| EXEMPT.to_owned()),
            false => value.clone(),
        };
        self.rows.iter().map(|row| row.iter().zip(columns).map(value).collect()).collect()
    }

    fn shown(&self, row: &Row, places: impl IntoIterator<Item = usize>) -> String {
        let value = |place: usize| {
            let text = shortened(row[place].as_deref().unwrap_or("NULL"));
            format!("{}={text}", self.columns[place].name)
        };
        places.into_iter().map(value).collect::<Vec<_>>().join(" ")
    }

    fn shape_difference(&self, theirs: &Self) -> Option<String> {
        let is_like = |(ours, theirs): &(&Column, &Column)| {
            ours.name == theirs.name && (ours.oid == theirs.oid || TEXT_HERE.contains(&theirs.oid))
        };
        let unlike = self.columns.iter().zip(&theirs.columns).find(|pair| !is_like(pair));
        match (self.error.as_ref().or(theirs.error.as_ref()), unlike) {
            (Some((code, message)), _) => Some(format!("{code} {message}")),
            (_, Some((ours, theirs))) => Some(format!("Quorate: {ours:?}, PostgreSQL: {theirs:?}")),
            _ => (self.columns.len() != theirs.columns.len()).then(|| "other columns".to_owned()),
        }
    }

    fn differences(&self, name: &str, theirs: &Self, before: &Self) -> Vec<Difference> {
        if let Some(text) = self.shape_difference(theirs) {
            return vec![(name.to_owned(), format!("{name}: {text}"))];
        }
        let [ours, after, before] =
            [self, theirs, before].map(|table| table.rows_for(&theirs.columns));
        let mut missing = without(&without(&after, &before), &ours);
        let unmatched = without(&after, &ours);
        let mut found = Vec::new();
        for row in without(&ours, &after) {
            let nearest = unmatched.iter().map(|other| (unequal(&row, other), other));
            let nearest = nearest.min_by_key(|(places, _)| places.len());
            let start = self.shown(&row, 0..row.len().min(7));
            found.push(match nearest.filter(|(places, _)| places.len() * 3 <= row.len()) {
                Some((places, other)) => {
                    missing.retain(|known| known != other);
                    let [ours, theirs] = [&row, other].map(|row| self.shown(row, places.clone()));
                    let text = format!("{name}: {start}\nQuorate: {ours}\nPostgreSQL: {theirs}");
                    (format!("{name} {places:?}"), text)
                }
                None => (format!("{name} surplus"), format!("{name}: only Quorate has {start}")),
            });
        }
        let lacking = |row: &Row| {
            let text = format!("{name}: only PostgreSQL has {}", self.shown(row, 0..row.len()));
            (format!("{name} missing"), text)
        };
        found.extend(missing.iter().map(lacking));
        found
    }
}

impl Tables {
    pub async fn read(server: &mut Session, keys: &Keys, all: &Exemptions) -> io::Result<Self> {
        let mut answers = BTreeMap::new();
        for (name, schema) in &keys.tables {
            let exemptions = all.of(name);
            if exemptions.iter().any(|of| of.covers_row() && of.condition.is_none()) {
                continue;
            }
            let marks = exemptions.iter().map(|of| [", ", of.condition.unwrap_or("true")].concat());
            let sql = format!("SELECT *{} FROM {schema}.{name}", marks.collect::<String>());
            answers.insert(name.clone(), server.run(&sql).await?);
        }
        let names = Names::new(keys, &answers);
        let table = |(name, answer): (&String, &Answer)| {
            (name.clone(), compared(name, answer, &names, &all.of(name)))
        };
        Ok(Self(answers.iter().map(table).collect()))
    }

    /// How Quorate's tables differ from PostgreSQL's, which had the rows of `before` at first.
    pub fn differences(&self, theirs: &Self, before: &Self) -> Vec<Difference> {
        let of_table = |(name, table): (&String, &Table)| {
            table.differences(name, &theirs.0[name], &before.0[name])
        };
        self.0.iter().flat_map(of_table).collect()
    }
}
