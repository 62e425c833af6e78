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
        let size = self.estimator.table(self.table).map_or(UNKNOWN_ROWS, |own| own.rows);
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
        parts.truncate(parts.partition_point(|own| own.share < SHARE_MAX).max(1));
        if parts.len() == 1 {
            return parts.pop();
        }
        let entries = parts.iter().map(|own| own.entries.min(4.0 * parts[0].entries)).sum();
        let sizes =
            [least * parts[1].share.sqrt(), entries, parts.iter().map(|own| own.spans).sum()];
        Some(self.found(By::All(parts.into_iter().map(|own| own.search).collect()), sizes))
    }

    fn any(&self, parts: Vec<Found>) -> Found {
        let sum = |of: fn(&Found) -> f64| parts.iter().map(of).sum::<f64>();
        let sizes = [sum(|own| own.share).min(1.0), sum(|own| own.entries), sum(|own| own.spans)];
        self.found(By::Any(parts.into_iter().map(|own| own.search).collect()), sizes)
    }
    /// The search for the table's conditions, if one needs more than a single ordered index.
    pub fn search(&self) -> Option<Search> {
        let given = self.repeatable();
        let of_one = |own: &Parsed<'e>| {
            self.by_terms(own.0, &given).or_else(|| self.by_alternatives(own.0, &given))
        };
        let mut parts: Vec<Found> = given.iter().filter_map(of_one).collect();
        // Equalities alone are better answered by an ordered index.
        parts.first()?;
        parts.extend(self.by_keys(&given, &given).filter(
            |own| !matches!(&own.search.by, By::Index(own) if own.index == IndexId::PRIMARY),
        ));
        self.all(parts).map(|own| own.search)
    }

    fn by_terms(&self, condition: &Expr, given: &[Parsed<'e>]) -> Option<Found> {
        let def = &self.table.def;
        for index in def.indexes.iter().filter(|own| own.inverted.is_some()) {
            for (column, own) in index.columns.iter().enumerate() {
                let Some((part, (scheme, _))) = self.part(own.column).zip(def.scheme(own)) else {
                    continue;
                };
                let scheme_of =
                    |own: &Expr| self.estimator.asker.is_part(own, &part).then_some(scheme);
                let Some((_, relation, value)) =
                    restrictions::relation(condition, &self.own, scheme_of)
                else {
                    continue;
                };
                let Some(predicate) = self.predicate(index, given) else { break };
                let share = self.estimator.found(condition, &self.own);
                let share = share.unwrap_or_else(|| self.estimator.share([condition], &self.own))
                    * self.estimator.share(&predicate, &self.own);
                let (value, shown) = (value.clone(), condition.clone());
                let terms =
                    Box::new(Terms { index: index.id, column, scheme, relation, value, shown });
                return Some(self.found(By::Terms(terms), [share, TERMS * share, TERMS]));
            }
        }
        None
    }

    /// The narrowest path through an ordered index that uses one of the `own` conditions.
    fn by_keys(&self, own: &[Parsed<'e>], given: &[Parsed<'e>]) -> Option<Found> {
        let indexes = self.table.def.indexes.iter().filter(|index| index.inverted.is_none());
        let found = indexes.filter_map(|index| {
            let path = self.plain_path(&self.columns(index), given);
            let is_useful = own.iter().any(|own| path.uses(own.0)) || index.predicate.is_some();
            let predicate = is_useful.then(|| self.predicate(index, given))??;
            let is_points = (index.unique || index.id == IndexId::PRIMARY)
                && path.names_rows(index.columns.len());
            let path = self.estimated(path);
            let share = path.share * self.estimator.share(&predicate, &self.own);
            let access = Access { index: index.id, keys: path.keys, is_points };
            Some(self.found(By::Index(access), [share, share, path.pieces]))
        });
        found.min_by(|a, b| a.share.total_cmp(&b.share))
    }

    fn by_alternatives(&self, condition: &'e Expr, base: &[Parsed<'e>]) -> Option<Found> {
        let all = restrictions::alternatives(Some(condition).filter(|own| own.kind == Kind::Or)?);
        let of_one = |alternative: &Vec<&'e Expr>| {
            let own = self.parsed(alternative.iter().copied());
            let given = [&own[..], base].concat();
            let by_terms = alternative.iter().filter_map(|own| self.by_terms(own, &given));
            self.all(by_terms.chain(self.by_keys(&own, &given)).collect())
        };
        (all.len() <= ALTERNATIVES_MAX)
            .then(|| all.iter().map(of_one).collect::<Option<_>>())?
            .map(|parts| self.any(parts))
    }
}
