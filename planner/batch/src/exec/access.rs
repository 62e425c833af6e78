//! Which keys a scan reads: the part of a WHERE clause that a key answers, chosen when a statement
//! is planned and turned into keys when it is executed.
//!
//! An index is used for equalities on a prefix of its columns (single values, IN lists or `= ANY`
//! of an array) and for one range on the column after them. `IS NULL` is an equality, too: NULL
//! sorts after all values, where ranges end. A part of an index may be an expression that the
//! condition has, and the index may be partial if the condition implies its predicate. The rule
//! that picks an index: the whole primary key by equality, then a whole unique index by equality,
//! then the longest prefix, then a range, then the primary key in full; among equals one that holds
//! every column needed.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::execution_props::ExecutionProps;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator};
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};
use quorate_catalog::bounds::{self, overlap};
use quorate_catalog::defs::IndexColumn;
use quorate_catalog::kv::Span;
use quorate_catalog::{ColumnDef, ColumnId, IndexDef, IndexId, IndexState, TableDef};
use quorate_txn::keys::prefix_end;
use quorate_types::PgType;
use quorate_types::array::{PgArray, array_of, element_of};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::{self, Datum};
use quorate_types::numeric::Numeric;

use super::run::{ParameterUdf, RunState, Slot};
use crate::error::OrSql as _;
use crate::exec::fetch::encode_key_value;
use crate::scalar::{Scalar as _, to_text};

/// Points one scan may compute out of IN lists before it rather scans.
const POINTS_MAX: usize = 4096;

/// The computed parts of a table's indexes, as conditions of a query have them.
pub type Parts = Vec<(ColumnId, Expr)>;

/// Where a value that bounds a scan comes from.
#[derive(Debug, Clone)]
pub enum Source {
    /// `IS NULL`
    Null,
    /// A constant.
    Literal(ScalarValue),
    /// A parameter or session value.
    Slot(Slot),
    /// An expression without columns.
    Computed(Arc<dyn PhysicalExpr>),
    /// `= ANY`: each element of an array of this type.
    Elements(Box<Source>, PgType),
}

/// How many values these stand for. An array may have any number, and counts as the most.
pub fn count(values: &[Source]) -> usize {
    if let [Source::Elements(..)] = values { POINTS_MAX } else { values.len() }
}

impl Source {
    /// The source of an expression without columns and with one value; `None` for any other.
    pub fn of(expr: &Expr) -> Option<Source> {
        if expr.is_volatile() { None } else { Self::asked_once(expr) }
    }

    /// The source of an expression whose value is computed only once per execution.
    pub fn asked_once(expr: &Expr) -> Option<Source> {
        if !expr.column_refs().is_empty() {
            return None;
        }
        match expr {
            Expr::Literal(value, _) => return Some(Source::Literal(value.clone())),
            Expr::ScalarFunction(call) => {
                let inner: &dyn std::any::Any = call.func.inner().as_ref();
                if let Some(parameter) = inner.downcast_ref::<ParameterUdf>() {
                    return Some(Source::Slot(parameter.slot()));
                }
            }
            _ => {}
        }
        let props = ExecutionProps::new();
        let context = PhysicalPlanningContext::default();
        create_physical_expr(expr, &DFSchema::empty(), &props, &context).ok().map(Source::Computed)
    }

    /// The value in this execution.
    pub fn value(&self, state: &RunState) -> SqlResult<ScalarValue> {
        match self {
            Source::Null => Ok(ScalarValue::Null),
            Source::Literal(value) => Ok(value.clone()),
            Source::Slot(slot) => slot.value(state),
            Source::Elements(array, _) => array.value(state),
            Source::Computed(expr) => {
                let one = RecordBatchOptions::new().with_row_count(Some(1));
                let batch =
                    RecordBatch::try_new_with_options(Arc::new(Schema::empty()), vec![], &one)?;
                let array = expr.evaluate(&batch).or_sql()?.into_array(1).or_sql()?;
                Ok(ScalarValue::try_from_array(&array, 0).or_sql()?)
            }
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Null => f.write_str("NULL"),
            Source::Literal(ScalarValue::Utf8(Some(text))) => write!(f, "'{text}'"),
            Source::Literal(value) => write!(f, "{value}"),
            Source::Slot(slot) => f.write_str(&slot.placeholder()),
            Source::Computed(expr) => write!(f, "{expr}"),
            Source::Elements(array, element) => match (array.as_ref(), array_of(*element)) {
                (Source::Literal(value), Ok(ty)) if let Ok(Some(text)) = to_text(value, ty) => {
                    write!(f, "ANY ('{text}')")
                }
                _ => write!(f, "ANY ({array})"),
            },
        }
    }
}

/// One conjunct of a WHERE clause that a key may answer: `column op value`.
struct KeyCondition {
    column: ColumnId,
    op: Operator,
    /// One value, or the members of an IN list (with [`Operator::Eq`]).
    values: Vec<Source>,
    /// Place of the conjunct.
    conjunct: usize,
}

/// The keys one scan reads, up to the values of parameters.
#[derive(Debug, Clone)]
pub struct AccessPath {
    /// The index that is read.
    pub index: IndexId,
    /// For each of the first columns of the index, the values it may have.
    pub equal: Vec<Vec<Source>>,
    /// `>` (false) and `>=` (true) on the column after them.
    pub lower: Vec<(Source, bool)>,
    /// `<` (false) and `<=` (true) on the column after them.
    pub upper: Vec<(Source, bool)>,
    /// Whether rows with NULL in that column are left out.
    pub not_null: bool,
    /// Whether `equal` names at most one row for each combination of values.
    pub points: bool,
}

/// What an [`AccessPath`] comes to in one execution.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeySet {
    /// Single keys, ascending.
    Points(Vec<Bytes>),
    /// Spans, ascending and disjoint.
    Spans(Vec<Span>),
}

/// Splits filters at their top-level ANDs.
pub fn conjuncts(filters: &[Expr]) -> Vec<Expr> {
    let mut out = Vec::new();
    let mut stack: Vec<&Expr> = filters.iter().rev().collect();
    while let Some(expr) = stack.pop() {
        match expr {
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => {
                stack.push(right);
                stack.push(left);
            }
            other => out.push(other.clone()),
        }
    }
    out
}

/// What a side of a comparison stands for: a column, itself or widened from one integer to another,
/// or a computed part of an index. `true`: what is compared is the key of its values.
fn part_of<'t>(expr: &Expr, table: &'t TableDef, parts: &Parts) -> Option<(&'t ColumnDef, bool)> {
    let named = |expr: &Expr| match expr {
        Expr::Column(column) => table.columns.iter().find(|c| c.name == column.name),
        _ => None,
    };
    let computed = |expr: &Expr| {
        let (id, _) = parts.iter().find(|(_, part)| part == expr)?;
        table.part(*id)
    };
    let is_integer = |column: &&ColumnDef| column.ty.arrow().is_integer();
    match expr {
        Expr::Cast(cast) if cast.field.data_type().is_integer() => {
            named(&cast.expr).filter(is_integer).map(|column| (column, false))
        }
        Expr::ScalarFunction(call) if call.func.name() == "pg_key" => {
            let inner = call.args.first()?;
            let column = named(inner).or_else(|| computed(inner))?;
            keyenc::key_type(column.ty).map(|_| (column, true))
        }
        other => named(other).or_else(|| computed(other)).map(|column| (column, false)),
    }
}

/// Whether a value of the type can become a key of the column without changing what is equal.
fn comparable(column: &ColumnDef, keyed: bool, ty: &DataType) -> bool {
    if keyed {
        return keyenc::key_type(column.ty).as_ref() == Some(ty) || *ty == DataType::Null;
    }
    let own = column.ty.arrow();
    own == *ty || *ty == DataType::Null || (own.is_signed_integer() && ty.is_signed_integer())
}

/// `a = 1 OR a = 2`, which is what DataFusion makes of a short IN list: the column and the values.
fn alternatives(expr: &Expr) -> Option<(&Expr, Vec<&Expr>)> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = expr else { return None };
    match op {
        Operator::Or => {
            let (column, mut values) = alternatives(left)?;
            let (other, more) = alternatives(right)?;
            values.extend(more);
            (column == other && values.len() <= POINTS_MAX).then_some((column, values))
        }
        Operator::Eq if !left.column_refs().is_empty() => Some((left, vec![right])),
        Operator::Eq => Some((right, vec![left])),
        _ => None,
    }
}

/// The column and the array of `column = ANY (array)`, if keys of it can be made of the elements.
fn elements(expr: &Expr, table: &TableDef, parts: &Parts) -> Option<(ColumnId, Source)> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let ("pg_any", [value, array, Expr::Literal(op, _)]) = (call.name(), call.args.as_slice())
    else {
        return None;
    };
    let (column, _) = part_of(value, table, parts).filter(|_| op.to_string() == "=")?;
    let source = Source::of(array)?;
    let (_, field) = array.to_field(&DFSchema::empty()).ok()?;
    let element = element_of(PgType::of_field(&field).ok()?)?;
    let fits = match (column.ty.plain(), element) {
        (PgType::Varchar(_), PgType::Text) | (PgType::Char(_), PgType::Char(_)) => true,
        (own, element) => own == element || own.is_integer() && element.is_integer(),
    };
    fits.then(|| (column.id, Source::Elements(Box::new(source), element)))
}

fn key_conditions(table: &TableDef, parts: &Parts, conjuncts: &[Expr]) -> Vec<KeyCondition> {
    let mut out = Vec::new();
    for (conjunct, expr) in conjuncts.iter().enumerate() {
        let mut add = |column_side: &Expr, op: Operator, values: &[&Expr]| {
            let Some((column, keyed)) = part_of(column_side, table, parts) else { return };
            let typed = |value: &&Expr| {
                let ty = value.get_type(&DFSchema::empty());
                ty.is_ok_and(|ty| comparable(column, keyed, &ty))
            };
            if !values.iter().all(typed) {
                return;
            }
            let sources: Option<Vec<_>> = values.iter().map(|value| Source::of(value)).collect();
            if let Some(values) = sources {
                out.push(KeyCondition { column: column.id, op, values, conjunct });
            }
        };
        match expr {
            Expr::IsNull(inner) | Expr::IsNotNull(inner) => {
                if let Some((column, _)) = part_of(inner, table, parts) {
                    let is_null = matches!(expr, Expr::IsNull(_));
                    let op = if is_null { Operator::Eq } else { Operator::NotEq };
                    let values = vec![Source::Null];
                    out.push(KeyCondition { column: column.id, op, values, conjunct });
                }
            }
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
                Operator::Eq | Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq => {
                    add(left, *op, &[right]);
                    if let Some(swapped) = op.swap() {
                        add(right, swapped, &[left]);
                    }
                }
                Operator::Or => {
                    if let Some((column, values)) = alternatives(expr) {
                        add(column, Operator::Eq, &values);
                    }
                }
                _ => {}
            },
            Expr::InList(list) if !list.negated && list.list.len() <= POINTS_MAX => {
                add(&list.expr, Operator::Eq, &list.list.iter().collect::<Vec<_>>());
            }
            Expr::Between(between) if !between.negated => {
                // Both halves stand for the one conjunct, so it stays a filter beside the range.
                add(&between.expr, Operator::GtEq, &[&between.low]);
                add(&between.expr, Operator::LtEq, &[&between.high]);
            }
            _ => out.extend(elements(expr, table, parts).map(|(column, all)| KeyCondition {
                column,
                op: Operator::Eq,
                values: vec![all],
                conjunct,
            })),
        }
    }
    out
}

/// A candidate, and the conjuncts it answers entirely.
struct Candidate {
    path: AccessPath,
    answered: Vec<usize>,
    rank: (u8, usize, bool, bool, bool),
}

fn candidate(
    table: &TableDef,
    index: &IndexDef,
    conditions: &[KeyCondition],
    needed: &[usize],
) -> Candidate {
    let mut path = AccessPath::full(index.id);
    let mut answered = Vec::new();
    let mut points = 1usize;
    for key_column in &index.columns {
        let own = || conditions.iter().filter(|c| c.column == key_column.column);
        let equal = own()
            .filter(|c| c.op == Operator::Eq)
            .filter(|c| points.saturating_mul(count(&c.values)) <= POINTS_MAX)
            .min_by_key(|c| count(&c.values));
        if let Some(equal) = equal {
            points = points.saturating_mul(count(&equal.values));
            path.equal.push(equal.values.clone());
            answered.push(equal.conjunct);
            continue;
        }
        for condition in own() {
            let inclusive = matches!(condition.op, Operator::GtEq | Operator::LtEq);
            let side = match condition.op {
                Operator::Gt | Operator::GtEq => Some(&mut path.lower),
                Operator::Lt | Operator::LtEq => Some(&mut path.upper),
                Operator::NotEq => None,
                _ => continue,
            };
            if let Some(side) = side {
                side.extend(condition.values.iter().map(|value| (value.clone(), inclusive)));
            }
            path.not_null = true;
            answered.push(condition.conjunct);
        }
        break;
    }
    let primary = index.id == IndexId::PRIMARY;
    let whole = path.equal.len() == index.columns.len();
    path.points = whole && (primary || index.unique) && !path.has_nulls();
    let class = if path.points && primary { 2 } else { u8::from(path.points) };
    let covering = primary || covers(table, index, needed);
    Candidate { rank: (class, path.strength(), path.is_range(), covering, primary), path, answered }
}

/// Whether an index's entries hold the value of every column in `needed` (places in the table).
pub fn covers(table: &TableDef, index: &IndexDef, needed: &[usize]) -> bool {
    let suffix = table.primary().columns.iter().map(|c| c.column);
    let held: Vec<_> = index.columns.iter().map(|c| c.column).chain(suffix).collect();
    let is_whole = |ty| !keyenc::is_lossy(ty) && !keyenc::drops_blanks(ty);
    needed
        .iter()
        .map(|&place| &table.columns[place])
        .all(|column| held.contains(&column.id) && is_whole(column.ty))
}

/// Whether a condition holds wherever these all do.
pub fn is_implied(condition: &Expr, given: &[Expr]) -> bool {
    let bare = |expr: &Expr| match expr {
        Expr::ScalarFunction(call) if call.func.name() == "pg_key" => call.args.first().cloned(),
        other => Some(other.clone()),
    };
    let strict = |given: &Expr, value: &Expr| match given {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
            matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq)
                && [left, right].iter().any(|side| bare(side).as_ref() == Some(value))
        }
        _ => false,
    };
    conjuncts(std::slice::from_ref(condition)).iter().all(|part| {
        given.iter().any(|given| match part {
            Expr::IsNotNull(value) => given == part || strict(given, value),
            part => given == part,
        })
    })
}

/// The conjuncts that an index answers by having no other rows; `None` if rows may be missing.
fn answered_by(index: &IndexDef, parts: &Parts, conjuncts: &[Expr]) -> Option<Vec<usize>> {
    if index.state != IndexState::Public || index.noted.is_some() {
        return None;
    }
    let Some(predicate) = index.predicate else { return Some(vec![]) };
    let (_, predicate) = parts.iter().find(|(id, _)| *id == predicate)?;
    if !is_implied(predicate, conjuncts) {
        return None;
    }
    let own = self::conjuncts(std::slice::from_ref(predicate));
    Some((0..conjuncts.len()).filter(|i| own.contains(&conjuncts[*i])).collect())
}

/// The ways to find the rows of filters (already split), each with the conjuncts that it answers
/// entirely, the best first. `needed` are the columns the scan must produce or filter by.
pub fn choices(
    table: &TableDef,
    parts: &Parts,
    conjuncts: &[Expr],
    needed: &[usize],
) -> Vec<(AccessPath, Vec<usize>)> {
    let conditions = key_conditions(table, parts, conjuncts);
    let mut found: Vec<Candidate> = Vec::new();
    for index in &table.indexes {
        if let Some(answered) = answered_by(index, parts, conjuncts) {
            let mut candidate = candidate(table, index, &conditions, needed);
            candidate.answered.extend(answered);
            found.push(candidate);
        }
    }
    // A full scan uses the primary key.
    let finds = |c: &Candidate| {
        c.path.index == IndexId::PRIMARY || c.rank.0 > 0 || c.rank.1 > 0 || c.rank.2
    };
    found.sort_by_key(|c| std::cmp::Reverse((finds(c), c.rank)));
    // A BETWEEN counts as two conditions of one conjunct: it is answered if both are.
    let between = |i: &usize| matches!(conjuncts[*i], Expr::Between(_));
    let whole = |i: &usize, all: &[usize]| all.iter().filter(|j| *j == i).count() == 2;
    let settled = found.into_iter().map(|Candidate { path, mut answered, .. }| {
        let all = answered.clone();
        answered.retain(|i| !between(i) || whole(i, &all));
        answered.sort_unstable();
        answered.dedup();
        (path, answered)
    });
    settled.collect()
}

/// A value brought to a column's own type; out of range, the side it lies on.
enum Narrowed {
    Value(ScalarValue),
    Below,
    Above,
}

fn narrow(value: ScalarValue, column: &ColumnDef) -> SqlResult<Narrowed> {
    let own = column.ty.arrow();
    let is_key = || keyenc::key_type(column.ty).is_some_and(|key| key == value.data_type());
    if value.data_type() == own || value.is_null() || is_key() {
        return Ok(Narrowed::Value(value));
    }
    let wide = match value {
        ScalarValue::Int8(Some(n)) => i64::from(n),
        ScalarValue::Int16(Some(n)) => i64::from(n),
        ScalarValue::Int32(Some(n)) => i64::from(n),
        ScalarValue::Int64(Some(n)) => n,
        other => {
            return Err(SqlError::internal(format!(
                "a key of type {own} was compared with {}",
                other.data_type()
            )));
        }
    };
    let narrowed = match own {
        DataType::Int16 => i16::try_from(wide).ok().map(|n| ScalarValue::Int16(Some(n))),
        DataType::Int32 => i32::try_from(wide).ok().map(|n| ScalarValue::Int32(Some(n))),
        _ => Some(ScalarValue::Int64(Some(wide))),
    };
    let side = if wide < 0 { Narrowed::Below } else { Narrowed::Above };
    Ok(narrowed.map_or(side, Narrowed::Value))
}

impl AccessPath {
    /// A scan of the whole primary key.
    pub fn full(index: IndexId) -> Self {
        let none = Vec::new;
        Self { index, equal: vec![], lower: none(), upper: none(), not_null: false, points: false }
    }

    /// Whether there is a range on the column after those that are equal to something.
    pub fn is_range(&self) -> bool {
        !self.lower.is_empty() || !self.upper.is_empty()
    }

    /// How many columns are equal to something. NULL does not count: most rows may have it.
    pub fn strength(&self) -> usize {
        self.equal.iter().filter(|values| !matches!(values.as_slice(), [Source::Null])).count()
    }

    /// Whether NULL is asked for, which several rows may have in a unique index.
    pub fn has_nulls(&self) -> bool {
        self.equal.iter().flatten().any(|source| matches!(source, Source::Null))
    }

    /// How many columns of the index have one value throughout the scan.
    pub fn constant_columns(&self) -> usize {
        self.equal.iter().take_while(|values| count(values) == 1).count()
    }

    /// The keys of this execution.
    pub fn keys(&self, table: &TableDef, state: &RunState) -> SqlResult<KeySet> {
        let index = table
            .index(self.index)
            .ok_or_else(|| SqlError::internal("the index of a plan is gone"))?;
        let columns: Vec<&ColumnDef> =
            index.columns.iter().filter_map(|c| table.part(c.column)).collect();
        self.keys_behind(table.index_prefix(index.id).to_vec(), &columns, state)
    }

    /// The keys of this execution for any columns that are encoded after a prefix.
    fn keys_behind(
        &self,
        prefix: Vec<u8>,
        columns: &[&ColumnDef],
        state: &RunState,
    ) -> SqlResult<KeySet> {
        let mut prefixes = vec![prefix];
        for (values, column) in self.equal.iter().zip(columns) {
            prefixes = extend_prefixes(&prefixes, values, column, state)?;
        }
        if self.points {
            return Ok(KeySet::Points(prefixes.into_iter().map(Bytes::from).collect()));
        }
        let mut spans = Vec::with_capacity(prefixes.len());
        for prefix in prefixes {
            let bounded = match columns.get(self.equal.len()) {
                Some(column) => self.bound(&prefix, column, state)?,
                None => Some(whole_prefix(&prefix)),
            };
            spans.extend(bounded.filter(|span| !span.is_empty()));
        }
        Ok(KeySet::Spans(spans))
    }

    /// The span of `prefix` within the bounds on the next column; `None` if nothing can match.
    fn bound(
        &self,
        prefix: &[u8],
        column: &ColumnDef,
        state: &RunState,
    ) -> SqlResult<Option<Span>> {
        let Span { mut start, mut end } = whole_prefix(prefix);
        for (source, inclusive) in &self.lower {
            let value = match narrow(source.value(state)?, column)? {
                Narrowed::Below => continue,
                Narrowed::Above => return Ok(None),
                Narrowed::Value(value) if value.is_null() => return Ok(None),
                Narrowed::Value(value) => value,
            };
            let mut key = prefix.to_vec();
            encode_key_value(&mut key, column, &value)?;
            let bound = if *inclusive { key } else { prefix_end(&key).to_vec() };
            start = start.max(Bytes::from(bound));
        }
        for (source, inclusive) in &self.upper {
            let value = match narrow(source.value(state)?, column)? {
                Narrowed::Below => return Ok(None),
                Narrowed::Above => continue,
                Narrowed::Value(value) if value.is_null() => return Ok(None),
                Narrowed::Value(value) => value,
            };
            let mut key = prefix.to_vec();
            encode_key_value(&mut key, column, &value)?;
            let bound = if *inclusive { prefix_end(&key).to_vec() } else { key };
            end = end.min(Bytes::from(bound));
        }
        if self.not_null {
            end = end.min(Bytes::from([prefix, &[keyenc::NULL]].concat()));
        }
        Ok(Some(Span { start, end }))
    }
}

/// Which keys of a partitioned table a query wants, to find out that a partition has none of them.
#[derive(Debug, Clone)]
pub struct Pruning(AccessPath);

impl Pruning {
    /// What the conditions of a query imply for the keys that a partition is chosen by, if
    /// anything.
    pub fn new(table: &TableDef, parts: &Parts, conjuncts: &[Expr]) -> Option<Self> {
        let of = table.partition_of.as_ref().filter(|of| of.bound != bounds::Bound::Default)?;
        let part = |id: &ColumnId| IndexColumn::of(*id);
        let index =
            IndexDef { columns: of.columns.iter().map(part).collect(), ..table.primary().clone() };
        let mut path = candidate(table, &index, &key_conditions(table, parts, conjuncts), &[]).path;
        path.points = false;
        (path.is_range() || !path.equal.is_empty()).then_some(Self(path))
    }

    /// Whether no row of the partition can be wanted.
    pub fn spares(&self, table: &TableDef, state: &RunState) -> SqlResult<bool> {
        let Some(of) = &table.partition_of else { return Ok(false) };
        let columns: Vec<&ColumnDef> =
            of.columns.iter().filter_map(|id| table.column(*id)).collect();
        // The keys need a prefix for their span to have an end.
        let KeySet::Spans(wanted) = self.0.keys_behind(vec![0], &columns, state)? else {
            return Ok(false);
        };
        if let bounds::Bound::Hash(modulus, rest) = of.bound {
            let is_elsewhere = |span: &Span| {
                hash_of(&span.start[1..], &columns).is_ok_and(|hash| hash % modulus != rest)
            };
            return Ok(self.0.equal.len() == columns.len() && wanted.iter().all(is_elsewhere));
        }
        let behind = |key: &Vec<u8>| [&[0], key.as_slice()].concat();
        let end = |key: &Vec<u8>| if key.is_empty() { vec![] } else { behind(key) };
        let own: Vec<_> = of.spans.iter().map(|(from, to)| (behind(from), end(to))).collect();
        let meets = |span: &Span| {
            let span = (span.start.to_vec(), span.end.to_vec());
            own.iter().any(|own| overlap(own, &span))
        };
        Ok(!wanted.iter().any(meets))
    }
}

/// The hash of the values of these columns in a key.
fn hash_of(mut key: &[u8], columns: &[&ColumnDef]) -> SqlResult<u64> {
    let mut values = Vec::with_capacity(columns.len());
    for column in columns {
        let (value, rest) = keyenc::decode(key, column.ty)?;
        values.push(value);
        key = rest;
    }
    quorate_types::hash::of_keys(values.iter().zip(columns.iter().map(|column| column.ty)))
}

/// All keys that start with `prefix`.
pub fn whole_prefix(prefix: &[u8]) -> Span {
    Span::new(prefix.to_vec(), prefix_end(prefix).to_vec())
}

/// Each prefix with each value appended, ascending and without repeats; NULLs equal nothing.
pub(super) fn extend_prefixes(
    prefixes: &[Vec<u8>],
    values: &[Source],
    column: &ColumnDef,
    state: &RunState,
) -> SqlResult<Vec<Vec<u8>>> {
    let mut tails = Vec::with_capacity(values.len());
    let tail = |value: ScalarValue| -> SqlResult<Option<Vec<u8>>> {
        let Narrowed::Value(value) = narrow(value, column)? else { return Ok(None) };
        let mut tail = Vec::new();
        (!value.is_null())
            .then(|| encode_key_value(&mut tail, column, &value).map(|()| tail))
            .transpose()
    };
    for source in values {
        match (source, source.value(state)?) {
            (Source::Null, _) => tails.push(vec![keyenc::NULL]),
            (Source::Elements(_, ty), array) if !array.is_null() => {
                for item in PgArray::from_bytes(Datum::of_scalar(&array)?.bytes()?, *ty)?.items {
                    tails.extend(tail(item.to_scalar(*ty)?)?);
                }
            }
            (_, value) => tails.extend(tail(value)?),
        }
    }
    tails.sort_unstable();
    tails.dedup();
    let joined = prefixes.iter().flat_map(|prefix| {
        tails.iter().map(move |tail| [prefix.as_slice(), tail.as_slice()].concat())
    });
    Ok(joined.collect())
}

/// For EXPLAIN: `a = 1, b IN (2, 3), c > $1`.
pub fn describe(path: &AccessPath, table: &TableDef) -> String {
    let part = |i: usize| {
        let column = table.index(path.index).and_then(|index| index.columns.get(i))?;
        table.part(column.column)
    };
    let name = |i: usize| part(i).map_or_else(|| "?".to_owned(), |c| c.name.clone());
    // Of a number that is compared by its key, the number.
    let number = |key: &[u8]| {
        let (number, _) = Numeric::read_key(key, None)?;
        to_text(&ScalarValue::LargeBinary(Some(number.to_bytes())), PgType::Numeric(None))
    };
    let shown = |i: usize, value: &Source| match (value, part(i).map(|part| part.ty)) {
        (Source::Literal(ScalarValue::Binary(Some(key))), Some(PgType::Numeric(None))) => {
            number(key).ok().flatten().unwrap_or_default()
        }
        _ => value.to_string(),
    };
    let mut parts = Vec::new();
    for (i, values) in path.equal.iter().enumerate() {
        match values.as_slice() {
            [Source::Null] => parts.push(format!("{} IS NULL", name(i))),
            [one] => parts.push(format!("{} = {}", name(i), shown(i, one))),
            many => {
                let list: Vec<_> = many.iter().map(|value| shown(i, value)).collect();
                parts.push(format!("{} IN ({})", name(i), list.join(", ")));
            }
        }
    }
    let at = path.equal.len();
    let next = name(at);
    for (value, inclusive) in &path.lower {
        parts.push(format!("{next} {} {}", if *inclusive { ">=" } else { ">" }, shown(at, value)));
    }
    for (value, inclusive) in &path.upper {
        parts.push(format!("{next} {} {}", if *inclusive { "<=" } else { "<" }, shown(at, value)));
    }
    if path.not_null && !path.is_range() {
        parts.push(format!("{next} IS NOT NULL"));
    }
    if parts.is_empty() { "all".to_owned() } else { parts.join(", ") }
}
