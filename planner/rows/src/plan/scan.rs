//! How a plan reads a table.

use std::sync::Arc;

use quorate_bind::tree::{Cols, Expr, Table};
use quorate_catalog::partitions::KeySpan;
use quorate_catalog::{ColumnId, IndexId, TableDef};
use quorate_functions::terms::{Relation, Scheme};
use quorate_functions::text::prefixes::Syntax;
use quorate_types::order::Direction;
use quorate_types::{PgType, keyenc};

use crate::actual::Actual;

/// A table through its indexes.
#[derive(Debug, Clone)]
pub struct Scan {
    /// The table and the columns to decode.
    pub table: Table,
    /// The keys to read.
    pub access: Access,
    /// The rows to read instead, in the order of their keys. If a search finds too many, `access`
    /// is read after all.
    pub search: Option<Search>,
    /// The vector index from which the sort above the scan takes the rows to read.
    pub nearest: Option<Box<Nearest>>,
    /// The conditions that the keys do not answer.
    pub filter: Vec<Expr>,
    /// Whether the index is read backwards.
    pub reverse: bool,
    /// The order of the rows, if it is neither that of the index nor the reverse.
    pub mixed: Option<Mixed>,
    /// Whether the buckets of a shard group are read side by side, to keep the index's order.
    pub is_merged: bool,
    /// Whether the index's entries hold all columns.
    pub is_covering: bool,
    /// For a partition: a test for each level of partitioning.
    pub pruning: Vec<Pruning>,
    /// The entries of each span that are worth reading before any is asked for.
    pub first_rows: u64,
    /// The place in the frame where the scan's first rows may wait, which were read ahead.
    pub ahead: Option<usize>,
}

/// A search in a vector index.
#[derive(Debug, Clone)]
pub struct Nearest {
    /// The index, and the values of the shard key if they are given.
    pub access: Access,
    /// The vector that the rows are near to.
    pub query: Expr,
    /// The name of the distance's operator, for `EXPLAIN`.
    pub symbol: &'static str,
    /// The estimated entries of each span of `access`.
    pub entries: f64,
    /// The estimated share of their rows that pass the filter, apart from the threshold.
    pub passing: f64,
    /// The place of a condition in the filter that bounds a distance.
    pub threshold: Option<usize>,
    /// The candidates from which on the exact search is cheaper.
    pub candidates_max: Option<f64>,
}

/// An order of an index's columns with different directions.
#[derive(Debug, Clone)]
pub struct Mixed {
    /// The leading columns, which have one value.
    pub fixed: usize,
    /// The directions of the columns after them.
    pub directions: Vec<Direction>,
}

/// The keys that a scan reads, up to the values of expressions.
#[derive(Debug, Clone)]
pub struct Access {
    /// The index.
    pub index: IndexId,
    /// The scan reads the union of these.
    pub keys: Vec<Keys>,
    /// Whether each combination of values names at most one row.
    pub is_points: bool,
}

/// Values for the first columns of an index, and limits for the next one.
#[derive(Debug, Clone, Default)]
pub struct Keys {
    /// The values of the first columns.
    pub equal: Vec<Equal>,
    /// The lower and the upper bounds of the next column, each with whether it is inclusive. One
    /// that cannot be compared with the column is widened, and the filter then decides.
    pub bounds: [Vec<(Expr, bool)>; 2],
    /// A pattern that the next column matches.
    pub prefix: Option<(Syntax, Expr)>,
    /// Whether NULL in the next column is left out.
    pub not_null: bool,
}

/// The values that one column of an index may have.
#[derive(Debug, Clone, PartialEq)]
pub enum Equal {
    /// NULL.
    Null,
    /// One of these.
    Values(Vec<Expr>),
    /// An element of this array.
    Elements(Expr),
    /// Not a column's value, but the whole stored key, or an array of such keys.
    Key(Expr),
}

/// A set of rows that is put together from several indexes, or from an inverted one. It may have
/// more rows than the conditions permit.
#[derive(Debug, Clone)]
pub struct Search {
    /// How the rows are found.
    pub by: By,
    /// Their estimated number.
    pub rows: f64,
    /// The estimated cost of finding their keys.
    pub cost: f64,
    /// What it has done under `EXPLAIN ANALYZE`.
    pub actual: Arc<Actual>,
}

/// The method of a [`Search`].
#[derive(Debug, Clone)]
pub enum By {
    /// The rows behind some entries.
    Index(Access),
    /// The rows that have some terms.
    Terms(Box<Terms>),
    /// The intersection.
    All(Vec<Search>),
    /// The union.
    Any(Vec<Search>),
}

/// A condition on a column of an inverted index.
#[derive(Debug, Clone)]
pub struct Terms {
    /// The index.
    pub index: IndexId,
    /// The column's place in the index.
    pub column: usize,
    /// How the column is cut into terms.
    pub scheme: Scheme,
    /// The column's relation to `value`.
    pub relation: Relation,
    /// The other operand.
    pub value: Expr,
    /// The whole condition, for `EXPLAIN`.
    pub shown: Expr,
}

/// The test whether a partition can have any of the wanted rows.
#[derive(Debug, Clone)]
pub struct Pruning {
    /// The columns of the partition key, with the types in which the bounds have them.
    pub columns: Vec<(ColumnId, PgType)>,
    /// The values that the conditions permit for them.
    pub keys: Vec<Keys>,
    /// The values that the partition has.
    pub holds: Holds,
}

/// The keys of a partition.
#[derive(Debug, Clone)]
pub enum Holds {
    /// The keys in these spans.
    Spans(Vec<KeySpan>),
    /// The keys whose hash has this modulus and remainder.
    Hash(u64, u64),
    /// The keys outside these spans, which are sorted and do not touch.
    AllBut(Vec<KeySpan>),
}

/// Defines the methods that list expressions in the order in which a scan evaluates them, for one
/// kind of reference.
macro_rules! list_expressions {
    ($name:ident $(, $mutable:tt)?) => {
        impl Keys {
            pub(crate) fn $name<'a>(&'a $($mutable)? self, all: &mut Vec<&'a $($mutable)? Expr>) {
                for equal in &$($mutable)? self.equal {
                    match equal {
                        Equal::Null => {}
                        Equal::Values(values) => all.extend(values),
                        Equal::Elements(value) | Equal::Key(value) => all.push(value),
                    }
                }
                for side in &$($mutable)? self.bounds {
                    all.extend(IntoIterator::into_iter(side).map(|(bound, _)| bound));
                }
                let prefix = IntoIterator::into_iter(&$($mutable)? self.prefix);
                all.extend(prefix.map(|(_, expr)| expr));
            }
        }

        impl Search {
            #[recursive::recursive]
            fn $name<'a>(&'a $($mutable)? self, all: &mut Vec<&'a $($mutable)? Expr>) {
                match &$($mutable)? self.by {
                    By::Index(Access { keys, .. }) => {
                        IntoIterator::into_iter(keys).for_each(|keys| keys.$name(all));
                    }
                    By::Terms(terms) => all.push(&$($mutable)? terms.value),
                    By::All(parts) | By::Any(parts) => {
                        IntoIterator::into_iter(parts).for_each(|search| search.$name(all));
                    }
                }
            }
        }

        impl Scan {
            /// The expressions of the keys, and those of the filter.
            pub(crate) fn $name(&$($mutable)? self) -> [Vec<&$($mutable)? Expr>; 2] {
                let Self { access, pruning, search, nearest, filter, .. } = self;
                let mut all = Vec::new();
                let pruning = IntoIterator::into_iter(pruning);
                let pruning = pruning.flat_map(|pruning| &$($mutable)? pruning.keys);
                for keys in IntoIterator::into_iter(&$($mutable)? access.keys).chain(pruning) {
                    keys.$name(&mut all);
                }
                IntoIterator::into_iter(search).for_each(|search| search.$name(&mut all));
                if let Some(nearest) = nearest {
                    let Nearest { access, query, .. } = &$($mutable)? **nearest;
                    IntoIterator::into_iter(&$($mutable)? access.keys)
                        .for_each(|keys| keys.$name(&mut all));
                    all.push(query);
                }
                [all, IntoIterator::into_iter(filter).collect()]
            }
        }
    };
}

list_expressions!(exprs);
list_expressions!(exprs_mut, mut);

impl Equal {
    /// Whether the column has only one value.
    pub(crate) fn is_single(&self) -> bool {
        match self {
            Self::Values(values) => values.len() == 1,
            Self::Key(keys) => quorate_types::array::element_of(keys.ty).is_none(),
            other => !matches!(other, Self::Elements(_)),
        }
    }
}

impl Keys {
    /// Whether each of the first columns has one value, which is not NULL.
    pub(crate) fn has_one_prefix(&self) -> bool {
        self.equal.iter().all(|equal| matches!(equal, Equal::Values(values) if values.len() == 1))
    }

    /// Whether these are only some of an index's keys.
    pub fn is_selective(&self) -> bool {
        !self.equal.is_empty()
            || self.prefix.is_some()
            || self.bounds.iter().any(|side| !side.is_empty())
    }
}

impl Access {
    /// The buckets that each span of the scan is spread over, if they are not in its order.
    pub(crate) fn unordered_buckets(&self, def: &TableDef) -> Option<u16> {
        let (group, place) = def.group_of(self.index).filter(|_| !self.is_points)?;
        let is_spread = self.keys.iter().any(|keys| keys.equal.len() <= place);
        (is_spread && (place > 0 || !group.is_ordered())).then(|| group.count())
    }

    /// Whether the scan reads only a part of its index.
    pub fn is_selective(&self) -> bool {
        self.keys.iter().all(Keys::is_selective)
    }
}

impl Scan {
    /// The entries of a span that are read ahead at most.
    pub(crate) const FIRST_ROWS_MAX: u64 = 256;

    /// Whether the scan reads spans of rows, which a program can work on.
    pub fn reads_rows(&self) -> bool {
        self.access.index == IndexId::PRIMARY && !self.access.is_points && self.is_plain()
    }

    /// Whether the scan's keys are all that is needed to read its first rows.
    pub(crate) fn is_plain(&self) -> bool {
        self.search.is_none() && self.nearest.is_none() && self.mixed.is_none() && !self.is_merged
    }

    /// Whether the scan reads a single key of a unique index.
    pub(crate) fn names_one_row(&self) -> bool {
        self.access.is_points
            && self.is_plain()
            && matches!(&self.access.keys[..], [keys] if keys.has_one_prefix())
    }

    /// Whether the keys that the scan reads depend on some columns.
    pub(crate) fn is_keyed_by(&self, columns: &Cols) -> bool {
        let mut all = Vec::new();
        self.access.keys.iter().for_each(|keys| keys.exprs(&mut all));
        self.search.iter().for_each(|search| search.exprs(&mut all));
        all.into_iter().any(|expr| !expr.columns().is_disjoint(columns))
    }

    /// Whether the entries of the scan's index hold the columns that its filter and others read.
    pub(crate) fn covers(&self, read: &Cols) -> bool {
        let def = &self.table.def;
        let Some(index) = def.index(self.access.index).filter(|index| index.id != IndexId::PRIMARY)
        else {
            return true;
        };
        let filtered: Cols = self.filter.iter().flat_map(Expr::columns).collect();
        let is_held = |id| {
            index.columns.iter().chain(&def.primary().columns).any(|column| column.column == id)
        };
        let needed = self
            .table
            .columns
            .iter()
            .filter(|(_, col)| read.contains(col) || filtered.contains(col));
        needed.map(|(place, _)| &def.columns[*place]).all(|column| {
            is_held(column.id) && !keyenc::is_lossy(column.ty) && !keyenc::drops_blanks(column.ty)
        })
    }
}
