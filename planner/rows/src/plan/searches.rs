//! Searches: the conditions that inverted indexes answer, and `OR`s over several indexes.

use quorate_bind::tree::{Expr, Kind};
use quorate_catalog::IndexId;

use super::cost::{ENTRY, SEEK};
use super::estimate::UNKNOWN_ROWS;
use super::paths::{Finder, Parsed};
use super::{Access, By, Search, Terms, restrictions};

/// The alternatives of an `OR` for which indexes are chosen one by one.
const ALTERNATIVES_MAX: usize = 256;
/// The share of rows from which on a part of an intersection is not worth reading.
const SHARE_MAX: f64 = 0.3;
/// The terms that a condition is taken to have.
const TERMS: f64 = 3.0;

/// A search with its estimates.
struct Found {
    search: Search,
    /// The share of the table's rows that it finds.
    share: f64,
    /// The shares of the entries that it reads together, and the number of spans.
    entries: f64,
    spans: f64,
}

impl<'e> Finder<'_, 'e> {
    fn found(&self, by: By, [share, entries, spans]: [f64; 3]) -> Found {
        let size =
            self.estimator.table(self.table).map_or(UNKNOWN_ROWS, |statistics| statistics.rows);
        let (rows, cost) = (share * size, spans * SEEK + entries * size * ENTRY);
        Found {
            search: Search { by, rows, cost, actual: Default::default() },
            share,
            entries,
            spans,
        }
    }

    /// The executor stops reading long parts of an intersection once it has a short one.
    fn all(&self, mut parts: Vec<Found>) -> Option<Found> {
        parts.sort_by(|a, b| a.share.total_cmp(&b.share));
        let least = parts.first()?.share;
        parts.truncate(parts.partition_point(|found| found.share < SHARE_MAX).max(1));
        if parts.len() == 1 {
            return parts.pop();
        }
        let entries = parts.iter().map(|found| found.entries.min(4.0 * parts[0].entries)).sum();
        let sizes =
            [least * parts[1].share.sqrt(), entries, parts.iter().map(|found| found.spans).sum()];
        Some(self.found(By::All(parts.into_iter().map(|found| found.search).collect()), sizes))
    }

    fn any(&self, parts: Vec<Found>) -> Found {
        let sum = |of: fn(&Found) -> f64| parts.iter().map(of).sum::<f64>();
        let sizes = [
            sum(|found| found.share).min(1.0),
            sum(|found| found.entries),
            sum(|found| found.spans),
        ];
        self.found(By::Any(parts.into_iter().map(|found| found.search).collect()), sizes)
    }
    /// The search for the table's conditions, if one needs more than a single ordered index.
    pub fn search(&self) -> Option<Search> {
        let given = self.repeatable();
        let of_one = |parsed: &Parsed<'e>| {
            self.by_terms(parsed.0, &given).or_else(|| self.by_alternatives(parsed.0, &given))
        };
        let mut parts: Vec<Found> = given.iter().filter_map(of_one).collect();
        // Equalities alone are better answered by an ordered index.
        parts.first()?;
        parts.extend(self.by_keys(&given, &given).filter(|found| match &found.search.by {
            By::Index(access) => access.index != IndexId::PRIMARY,
            _ => true,
        }));
        self.all(parts).map(|found| found.search)
    }

    fn by_terms(&self, condition: &Expr, given: &[Parsed<'e>]) -> Option<Found> {
        let def = &self.table.def;
        for index in def.indexes.iter().filter(|index| index.inverted.is_some()) {
            for (column, index_column) in index.columns.iter().enumerate() {
                let Some((part, (scheme, _))) =
                    self.part(index_column.column).zip(def.scheme(index_column))
                else {
                    continue;
                };
                let scheme_of =
                    |expr: &Expr| self.estimator.asker.is_part(expr, &part).then_some(scheme);
                let Some((_, relation, value)) =
                    restrictions::relation(condition, &self.defined, scheme_of)
                else {
                    continue;
                };
                let Some(predicate) = self.predicate(index, given) else { break };
                let share = self.estimator.found(condition, &self.defined);
                let share = share
                    .unwrap_or_else(|| self.estimator.share([condition], &self.defined))
                    * self.estimator.share(&predicate, &self.defined);
                let (value, shown) = (value.clone(), condition.clone());
                let terms =
                    Box::new(Terms { index: index.id, column, scheme, relation, value, shown });
                return Some(self.found(By::Terms(terms), [share, TERMS * share, TERMS]));
            }
        }
        None
    }

    /// The narrowest path through an ordered index that uses one of the `own` conditions.
    fn by_keys(&self, parsed: &[Parsed<'e>], given: &[Parsed<'e>]) -> Option<Found> {
        let indexes = self.table.def.indexes.iter().filter(|index| index.inverted.is_none());
        let found = indexes.filter_map(|index| {
            let path = self.plain_path(&self.columns(index), given);
            let is_useful = parsed.iter().any(|one| path.uses(one.0)) || index.predicate.is_some();
            let predicate = is_useful.then(|| self.predicate(index, given))??;
            let is_points = (index.unique || index.id == IndexId::PRIMARY)
                && path.names_rows(index.columns.len());
            let path = self.estimated(path);
            let share = path.share * self.estimator.share(&predicate, &self.defined);
            let access = Access { index: index.id, keys: path.keys, is_points };
            Some(self.found(By::Index(access), [share, share, path.pieces]))
        });
        found.min_by(|a, b| a.share.total_cmp(&b.share))
    }

    fn by_alternatives(&self, condition: &'e Expr, base: &[Parsed<'e>]) -> Option<Found> {
        let all = restrictions::alternatives(Some(condition).filter(|expr| expr.kind == Kind::Or)?);
        let of_one = |alternative: &Vec<&'e Expr>| {
            let parsed = self.parsed(alternative.iter().copied());
            let given = [&parsed[..], base].concat();
            let by_terms = alternative.iter().filter_map(|expr| self.by_terms(expr, &given));
            self.all(by_terms.chain(self.by_keys(&parsed, &given)).collect())
        };
        (all.len() <= ALTERNATIVES_MAX)
            .then(|| all.iter().map(of_one).collect::<Option<_>>())?
            .map(|parts| self.any(parts))
    }
}
