//! The keys of an index that some conditions permit.
//!
//! An index answers equalities on a prefix of its columns (single values, lists, `= ANY` of an
//! array, `IS NULL`), and bounds or a pattern on the column after them. An `OR` is answered by one
//! set of keys for each alternative; row comparisons and lists of rows are bound as such.

use quorate_bind::tree::{Cols, Expr, Kind, Table};
use quorate_catalog::{ColumnId, IndexDef, IndexId, IndexState};
use quorate_types::array::element_of;
use quorate_types::collation::Collated;
use quorate_types::float_arrays::is_float_array;
use quorate_types::order::Comparator;
use quorate_types::{PgType, watchdog};

use super::estimate::Estimator;
use super::restrictions::{self, Restriction, under_cast};
use super::{Equal, Keys};

/// Combinations of values that lists on several columns may give.
const COMBINATIONS_MAX: f64 = 4096.0;
/// The `OR`s of a filter that are tried for an index.
const DISJUNCTIONS_MAX: usize = 4;

/// A column of a key, with the type in which it is encoded.
pub(super) type KeyColumn = (ColumnId, PgType);

/// A condition with the expression that it is about, and what it says.
pub(super) type Parsed<'e> = (&'e Expr, &'e Expr, Restriction<'e>);

/// The keys for some conditions.
#[derive(Default, Clone)]
pub(super) struct Path<'e> {
    /// Alternatives.
    pub keys: Vec<Keys>,
    /// The conditions that narrow the keys, each with whether the keys answer it entirely.
    pub used: Vec<(&'e Expr, bool)>,
    /// The share of the table's rows that have such keys, and the number of keys or spans.
    pub share: f64,
    pub pieces: f64,
}

impl Path<'_> {
    pub fn uses(&self, condition: &Expr) -> bool {
        self.used.iter().any(|(expr, _)| std::ptr::eq(*expr, condition))
    }

    pub fn answers(&self, condition: &Expr) -> bool {
        self.used.iter().any(|(expr, is_exact)| *is_exact && std::ptr::eq(*expr, condition))
    }

    /// Whether the path gives each of so many columns its values, none of them NULL.
    pub fn names_rows(&self, columns: usize) -> bool {
        self.keys
            .iter()
            .all(|keys| keys.equal.len() == columns && !keys.equal.contains(&Equal::Null))
    }
}

/// Finds paths through the indexes of a table.
pub(super) struct Finder<'a, 'e> {
    pub table: &'e Table,
    /// The columns of the table.
    pub defined: Cols,
    pub conditions: Vec<Parsed<'e>>,
    pub estimator: &'e Estimator<'a>,
}

impl<'a, 'e> Finder<'a, 'e> {
    pub fn new(table: &'e Table, conditions: &'e [Expr], estimator: &'e Estimator<'a>) -> Self {
        let defined = table.columns.iter().map(|(_, col)| *col).chain(table.key).collect();
        let mut finder = Self { table, defined, conditions: Vec::new(), estimator };
        finder.conditions = finder.parsed(conditions);
        finder
    }

    pub fn parsed(&self, conditions: impl IntoIterator<Item = &'e Expr>) -> Vec<Parsed<'e>> {
        let parsed = |expr| {
            let (subject, restriction) = restrictions::of(expr, &self.defined);
            (expr, subject, restriction)
        };
        conditions.into_iter().map(parsed).collect()
    }

    /// The conditions that may be evaluated several times.
    pub fn repeatable(&self) -> Vec<Parsed<'e>> {
        self.conditions.iter().filter(|parsed| !parsed.0.is_volatile()).copied().collect()
    }

    /// The expression that a part of an index is, if the query has it.
    pub fn part(&self, id: ColumnId) -> Option<Expr> {
        let def = &self.table.def;
        match def.position(id) {
            Some(place) => {
                let col = self.table.columns.iter().find(|(known, _)| *known == place)?.1;
                Some(Expr::column(col, def.columns[place].ty))
            }
            None => self
                .table
                .parts
                .iter()
                .find(|(known, _)| *known == id)
                .map(|(_, part)| part.clone()),
        }
    }

    /// The expression by which a column of a key is ordered, if the query has it.
    pub fn ordered_part(&self, (id, key_type): KeyColumn) -> Option<Expr> {
        let part = self.part(id).filter(|_| !is_float_array(key_type))?;
        let order = Collated::in_type(element_of(key_type).unwrap_or(key_type));
        Some(part.ordered_by(order.filter(|order| order.is_default())))
    }

    /// The columns of an index's keys. A unique index ends after its own unless one is NULL.
    pub fn columns(&self, index: &IndexDef) -> Vec<KeyColumn> {
        let mut columns = self.table.def.key_columns(index);
        columns.truncate(if index.unique { index.columns.len() } else { usize::MAX });
        columns
    }

    /// The predicate of an index, if the index has entries for all rows that meet some conditions.
    pub fn predicate(&self, index: &IndexDef, given: &[Parsed<'_>]) -> Option<Vec<Expr>> {
        if index.id != IndexId::PRIMARY
            && (index.state != IndexState::Public || index.noted.is_some())
        {
            return None;
        }
        let Some(id) = index.predicate else { return Some(Vec::new()) };
        let is_implied = |expr: &Expr| {
            self.estimator.asker.is_implied(expr, given.iter().map(|parsed| parsed.0))
        };
        self.part(id).filter(is_implied).map(Expr::conjuncts)
    }

    /// The values that a restriction leaves a part, and how many they are.
    fn equal(&self, restriction: Restriction<'_>, part: &Expr) -> Option<(Equal, f64)> {
        let fits = |ty| Comparator::of(part.ty, ty).is_some();
        Some(match restriction {
            Restriction::Values(values) if values.iter().all(|expr| fits(expr.ty)) => {
                (Equal::Values(values.to_vec()), values.len() as f64)
            }
            Restriction::Elements(array) if fits(element_of(array.ty)?) => {
                (Equal::Elements(array.clone()), COMBINATIONS_MAX)
            }
            Restriction::Null => (Equal::Null, 1.0),
            Restriction::Truth(truth) => (Equal::Values(vec![Expr::boolean(truth)]), 1.0),
            _ => return None,
        })
    }

    /// The keys for conditions that must all hold. Its share is not estimated yet.
    pub fn plain_path(&self, columns: &[KeyColumn], given: &[Parsed<'e>]) -> Path<'e> {
        let mut keys = Keys::default();
        let mut used = Vec::new();
        let mut combinations = 1.0;
        let columns = columns.iter().take_while(|(_, ty)| !is_float_array(*ty));
        for (column, part) in columns.map_while(|key| Some((*key, self.part(key.0)?))) {
            let found = given.iter().filter(|parsed| self.estimator.asker.is_part(parsed.1, &part));
            let equal = found.filter_map(|parsed| Some((parsed.0, self.equal(parsed.2, &part)?)));
            let best = equal
                .filter(|(_, (_, count))| {
                    combinations == 1.0 || combinations * count <= COMBINATIONS_MAX
                })
                .min_by(|a, b| a.1.1.total_cmp(&b.1.1));
            let Some((condition, (equal, count))) = best else {
                let ordered = self.ordered_part(column).unwrap_or_default();
                for parsed in given {
                    // Only a bound depends on the order of the keys.
                    let is_bound = matches!(parsed.2, Restriction::Bound(..));
                    let part = if is_bound { &ordered } else { &part };
                    self.add_limit(*parsed, part, &mut keys, &mut used);
                }
                // Without NULLs there is no gap to leave, and the spans of alternatives can touch.
                keys.not_null &= self.table.def.part(column.0).is_none_or(|def| def.nullable);
                break;
            };
            combinations *= count;
            keys.equal.push(equal);
            used.push((condition, true));
        }
        Path { keys: vec![keys], used, share: 1.0, pieces: 1.0 }
    }

    /// Adds what a condition says about the part after the equalities.
    fn add_limit(
        &self,
        (condition, subject, restriction): Parsed<'e>,
        part: &Expr,
        keys: &mut Keys,
        used: &mut Vec<(&'e Expr, bool)>,
    ) {
        let is_part = |expr: &Expr| self.estimator.asker.is_part(expr, part);
        let is_direct = is_part(subject);
        let is_exact = match restriction {
            Restriction::NotNull if is_direct => true,
            Restriction::Bound(_, value, _)
                if is_direct && Comparator::of(part.ty, value.ty).is_some() =>
            {
                true
            }
            // The filter would evaluate the value a second time.
            _ if condition.is_volatile() => return,
            Restriction::Prefix(syntax, pattern)
                if is_direct
                    && keys.prefix.is_none()
                    && Comparator::of(part.ty, pattern.ty) == Some(Comparator::Plain) =>
            {
                keys.prefix = Some((syntax, pattern.clone()));
                false
            }
            Restriction::Bound(_, value, _) | Restriction::Values([value])
                if value.ty.plain() == subject.ty && under_cast(subject).is_some_and(is_part) =>
            {
                false
            }
            _ => return,
        };
        for (side, value, is_inclusive) in restriction.bounds() {
            keys.bounds[side].push((value.clone(), is_inclusive));
        }
        keys.not_null = true;
        used.push((condition, is_exact));
    }

    /// Estimates the share and the pieces of a plain path.
    pub fn estimated(&self, mut path: Path<'e>) -> Path<'e> {
        let count = |equal: &Equal| match equal {
            Equal::Values(values) => values.len() as f64,
            Equal::Elements(array) => self.estimator.length(array),
            _ => 1.0,
        };
        path.pieces = path.keys[0].equal.iter().map(count).product();
        let (patterns, others): (Vec<Parsed<'_>>, Vec<_>) = self
            .parsed(path.used.iter().map(|usage| usage.0))
            .into_iter()
            .partition(|parsed| matches!(parsed.2, Restriction::Prefix(..)));
        path.share = self.estimator.share(others.iter().map(|parsed| parsed.0), &self.defined)
            * patterns
                .iter()
                .map(|parsed| self.estimator.starting(parsed.1, parsed.2))
                .product::<f64>();
        path
    }

    /// The paths through some columns: one without the `OR`s, and one for each that narrows it.
    pub fn paths(&self, columns: &[KeyColumn], given: &[Parsed<'e>]) -> Vec<Path<'e>> {
        let disjunctions =
            given.iter().filter(|parsed| parsed.0.kind == Kind::Or && !parsed.0.is_volatile());
        let unions =
            disjunctions.take(DISJUNCTIONS_MAX).filter_map(|parsed| self.union(columns, parsed.0));
        [self.estimated(self.plain_path(columns, given))].into_iter().chain(unions).collect()
    }

    /// The keys for each alternative of a condition, if each of them narrows the keys.
    fn union(&self, columns: &[KeyColumn], condition: &'e Expr) -> Option<Path<'e>> {
        let mut base = self.repeatable();
        let mut union = Path::default();
        base.retain(|other| !std::ptr::eq(other.0, condition));
        let mut is_exact = true;
        union.used = base.iter().map(|parsed| (parsed.0, true)).collect();
        for alternative in restrictions::alternatives(condition) {
            watchdog::step();
            let path = self.plain_path(
                columns,
                &[self.parsed(alternative.iter().copied()), base.clone()].concat(),
            );
            alternative.iter().any(|expr| path.uses(expr)).then_some(())?;
            is_exact &= alternative.iter().all(|expr| path.answers(expr));
            union.used.retain(|usage| path.answers(usage.0));
            let path = self.estimated(path);
            (union.share, union.pieces) = (union.share + path.share, union.pieces + path.pieces);
            union.keys.extend(path.keys);
        }
        union.used.push((condition, is_exact));
        Some(Path { share: union.share.min(1.0), ..union })
    }
}
