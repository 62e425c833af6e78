//! The names that a stored query gives to the items of `FROM` and to their columns.
//!
//! No item has the name of one that is in scope around it, so a qualified column cannot be
//! captured. A relation's columns have their current names, unless a join needs an earlier one.

use std::collections::{BTreeSet, HashMap};

use quorate_catalog::CatalogSnapshot;

use crate::binder::{At, ItemNote, Notes, Source};

/// An item as the stored query writes it.
#[derive(Debug)]
pub(super) struct Named {
    /// The schema and name of a relation.
    pub relation: Option<[String; 2]>,
    /// The name that qualifies its columns.
    pub name: String,
    /// The names of its columns, in their current order.
    pub columns: Vec<String>,
    /// Whether some column has another name than in the relation or in the text.
    pub renames: bool,
    /// For each column that the binder saw, its place in `columns`.
    places: Vec<Option<usize>>,
}

impl Named {
    /// The name of a column; `None` if it was dropped.
    pub fn column(&self, place: usize) -> Option<&str> {
        Some(&self.columns[self.places[place]?])
    }
}

/// A name that is not taken: the wanted one, or that with a number.
fn free(wanted: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let stem: String =
        wanted.char_indices().take_while(|(at, _)| *at < 52).map(|(_, c)| c).collect();
    let numbered = (1..).map(|number| format!("{stem}_{number}"));
    let mut all = std::iter::once(wanted.to_owned()).chain(numbered);
    all.find(|name| !is_taken(name)).unwrap_or_default()
}

/// The columns of a relation. `aliased` of them were named by the text.
fn relation_columns(
    note: &ItemNote,
    current: &[quorate_catalog::ColumnDef],
    aliased: usize,
    merged: &BTreeSet<String>,
) -> Vec<String> {
    let seen = |id| note.columns.iter().position(|(_, known)| *known == Some(id));
    let kept = |column: &quorate_catalog::ColumnDef| {
        let (place, name) = seen(column.id).map(|place| (place, &note.columns[place].0))?;
        (place < aliased || note.pinned.contains(name) || *name == column.name)
            .then(|| name.clone())
    };
    let mut names: Vec<Option<String>> = current.iter().map(kept).collect();
    for (place, column) in current.iter().enumerate() {
        if names[place].is_none() {
            names[place] = Some(free(&column.name, |name| {
                note.pinned.contains(name)
                    || merged.contains(name)
                    || names.iter().flatten().any(|taken| taken == name)
            }));
        }
    }
    names.into_iter().flatten().collect()
}

/// Names all items. `aliased` tells how many columns the alias of each item lists. `None` if a
/// relation no longer exists.
pub(super) fn name_all(
    notes: &Notes,
    catalog: &CatalogSnapshot,
    aliased: &HashMap<At, usize>,
) -> Option<HashMap<At, Named>> {
    let starred = notes.stars.values().flatten().filter_map(|(_, source)| *source);
    let used: BTreeSet<Source> = notes.columns.values().copied().chain(starred).collect();
    let mut all: HashMap<At, Named> = HashMap::new();
    for note in &notes.items {
        let mut columns: Vec<String> = note.columns.iter().map(|(name, _)| name.clone()).collect();
        let mut natural = columns.clone();
        let mut places = (0..columns.len()).map(Some).collect();
        let mut relation = None;
        if let Some(id) = note.relation {
            let name = catalog.name_by_id(id)?;
            relation = Some([name.schema(), name.local()]);
            let current = catalog.columns_by_id(id);
            if !current.is_empty() {
                let count = aliased.get(&note.at).copied().unwrap_or(0);
                columns = relation_columns(note, &current, count, &notes.merged);
                natural = current.iter().map(|column| column.name.clone()).collect();
                let place = |id| current.iter().position(|column| Some(column.id) == id);
                places = note.columns.iter().map(|(_, id)| place(*id)).collect();
            }
        }
        // A subquery may repeat a name, which only `*` can read.
        let is_repeated =
            |place: usize| natural.iter().filter(|n| Some(*n) == natural.get(place)).count() > 1;
        let is_ambiguous = |source: &Source| {
            source.item == note.at
                && note.relation.is_none()
                && source.place.is_some_and(is_repeated)
        };
        for place in (0..columns.len()).filter(|_| used.iter().any(is_ambiguous)) {
            if columns[..place].contains(&columns[place]) {
                columns[place] = free(&columns[place], |name| columns.iter().any(|n| n == name));
            }
        }
        let wanted = relation.filter(|_| !note.has_alias).map_or(&*note.name, |[_, local]| local);
        let is_taken =
            |name: &str| note.outer.iter().any(|at| all.get(at).is_some_and(|n| n.name == name));
        let name = free(wanted, is_taken);
        let renames = columns != natural;
        let relation = relation.map(|parts| parts.map(String::from));
        all.insert(note.at, Named { relation, name, columns, renames, places });
    }
    Some(all)
}
