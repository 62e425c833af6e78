//! `GROUP BY`: the keys and grouping sets, and the check that nothing else is read above them.

use quorate_catalog::routines::Volatility;
use quorate_functions::row_ids::CTID;
use quorate_types::PgType;
use quorate_types::error::{Mention, SqlError, SqlResult, SqlState};
use sqlparser::ast;

use super::items::{Item, Place};
use super::query::Output;
use super::select::Listed;
use super::{Binder, error};
use crate::tree::{AggregateCall, Col, Cols, CompareOp, Expr, Kind, Op, Rel};

/// Grouping sets that a query may have (PostgreSQL's limit).
const SETS_MAX: usize = 4096;

/// The keys of a `GROUP BY`, and its grouping sets as places among them.
#[derive(Debug, Default)]
pub(super) struct Grouping {
    pub keys: Vec<Expr>,
    pub sets: Vec<Vec<usize>>,
}

fn too_many_sets<T>() -> SqlResult<T> {
    error(
        SqlState::STATEMENT_TOO_COMPLEX,
        format!("too many grouping sets present (maximum {SETS_MAX})"),
    )
}

/// Whether an expression has the same value in every statement.
fn is_constant(expr: &Expr) -> bool {
    expr.volatility() == Volatility::Immutable
        && !expr.contains(&|part| {
            matches!(part.kind, Kind::Column(_) | Kind::Param(_) | Kind::Subquery(_))
        })
}

impl Binder<'_> {
    /// `None` without a `GROUP BY`.
    pub(super) fn group_by(
        &mut self,
        clause: &ast::GroupByExpr,
        list: &mut Listed<'_>,
    ) -> SqlResult<Option<Grouping>> {
        let items = match clause {
            ast::GroupByExpr::Expressions(items, modifiers) if modifiers.is_empty() => items,
            _ => return Err(SqlError::syntax("syntax error at or near \"GROUP\"")),
        };
        let mut keys = Vec::new();
        let mut sets = vec![Vec::new()];
        for item in items {
            let item_sets = self.in_place(Place::with_sets("GROUP BY"), |binder| {
                binder.sets_of(item, list, &mut keys)
            })?;
            if sets.len() * item_sets.len() > SETS_MAX {
                return too_many_sets();
            }
            sets = sets
                .iter()
                .flat_map(|set| item_sets.iter().map(move |more| [&set[..], more].concat()))
                .collect();
        }
        for set in &mut sets {
            set.sort_unstable();
            set.dedup();
        }
        Ok((!items.is_empty()).then_some(Grouping { keys, sets }))
    }

    /// The grouping sets that one item stands for.
    fn sets_of(
        &mut self,
        item: &ast::Expr,
        list: &mut Listed<'_>,
        keys: &mut Vec<Expr>,
    ) -> SqlResult<Vec<Vec<usize>>> {
        let mut parts = |lists: &[Vec<ast::Expr>]| -> SqlResult<Vec<Vec<usize>>> {
            let mut part = |exprs: &Vec<ast::Expr>| {
                exprs.iter().map(|expr| self.key_of(expr, list, keys)).collect()
            };
            lists.iter().map(&mut part).collect()
        };
        Ok(match item {
            ast::Expr::Rollup(lists) => {
                let parts = parts(lists)?;
                (0..=parts.len()).rev().map(|count| parts[..count].concat()).collect()
            }
            ast::Expr::Cube(lists) if lists.len() > 12 => {
                return error(SqlState::TOO_MANY_COLUMNS, "CUBE is limited to 12 elements");
            }
            ast::Expr::Cube(lists) => {
                let parts = parts(lists)?;
                let chosen = |mask: usize| {
                    parts.iter().rev().enumerate().filter(move |(i, _)| mask >> i & 1 == 1)
                };
                (0..1 << parts.len())
                    .rev()
                    .map(|mask| chosen(mask).flat_map(|(_, places)| places.clone()).collect())
                    .collect()
            }
            ast::Expr::GroupingSets(lists) => parts(lists)?,
            ast::Expr::Tuple(items) => parts(std::slice::from_ref(items))?,
            single => vec![vec![self.key_of(single, list, keys)?]],
        })
    }

    /// Makes outputs differ that have one value but are named as two keys of grouping sets, since a
    /// set may have only one of them.
    pub(super) fn separate_keys(&mut self, clause: &ast::GroupByExpr, list: &mut Listed<'_>) {
        use ast::Expr::{Cube, GroupingSets, Rollup};
        let ast::GroupByExpr::Expressions(items, _) = clause else { return };
        let sets = items.iter().filter_map(|item| match item {
            Rollup(lists) | Cube(lists) | GroupingSets(lists) => Some(lists),
            _ => None,
        });
        if sets.clone().next().is_none() {
            return;
        }
        let plain =
            items.iter().filter(|item| !matches!(item, Rollup(_) | Cube(_) | GroupingSets(_)));
        let mut keys: Vec<usize> = Vec::new();
        for key in plain.chain(sets.flatten().flatten()) {
            let place = list.place_named(key, "GROUP BY").ok().flatten();
            let Some(place) = place.filter(|place| !keys.contains(place)) else { continue };
            if self.is_input(key).unwrap_or(true) {
                continue;
            }
            set_apart(&mut list.outputs, place, &keys);
            keys.push(place);
        }
        // A constant is a key only in the output that is named as one.
        for place in (0..list.outputs.len()).filter(|place| !keys.contains(place)) {
            let Output { name, expr } = &list.outputs[place];
            if is_constant(expr) && keys.iter().all(|key| list.outputs[*key].name != *name) {
                set_apart(&mut list.outputs, place, &keys);
            }
        }
    }

    /// Whether an expression is the name of a column of `FROM`.
    fn is_input(&self, expr: &ast::Expr) -> SqlResult<bool> {
        let ast::Expr::Identifier(name) = super::expr::unnested(expr) else { return Ok(false) };
        let level = self.levels.last().expect("a query has a level");
        Ok(Self::column_in(level, &quorate_syntax::names::folded(name))?.is_some())
    }

    /// The place of an expression among the keys. A column of `FROM` comes before an output's name.
    fn key_of(
        &mut self,
        expr: &ast::Expr,
        list: &mut Listed<'_>,
        keys: &mut Vec<Expr>,
    ) -> SqlResult<usize> {
        let key = match self.is_input(expr)? {
            true => self.expr(expr)?,
            false => self.listed_or_new(expr, list, "GROUP BY")?,
        };
        let key = self.known(key)?;
        let level = self.level();
        let columns = key.columns();
        if level.aggregates.iter().any(|(col, _)| columns.contains(col)) {
            return error(
                SqlState::GROUPING_ERROR,
                "aggregate functions are not allowed in GROUP BY",
            );
        }
        if level.windows.iter().any(|(col, ..)| columns.contains(col)) {
            return error(
                SqlState::WINDOWING_ERROR,
                "window functions are not allowed in GROUP BY",
            );
        }
        self.check_equality(key.ty)?;
        Ok(keys.iter().position(|expr| *expr == key).unwrap_or_else(|| {
            keys.push(key);
            keys.len() - 1
        }))
    }

    /// Groups the rows, and makes the expressions above read the groups' columns. Only the `listed`
    /// ones, which are outputs and sort keys, can be a constant key. `first_cte` is the first
    /// `WITH` query that was bound within them.
    pub(super) fn aggregated(
        &mut self,
        rel: Rel,
        Grouping { keys, sets }: Grouping,
        [listed, above]: [Vec<&mut Expr>; 2],
        first_cte: usize,
    ) -> SqlResult<Rel> {
        let keys: Vec<(Col, Expr)> =
            keys.into_iter().map(|key| (self.key_column(&key), key)).collect();
        keys.iter().filter(|_| sets.len() > 1).for_each(|(col, _)| self.admit_null(*col));
        let mut calls = std::mem::take(&mut self.level().aggregates);
        let inputs = rel.defined();
        let dependent = self.dependent_columns(&keys, &sets);
        let is_checked = self.is_strict();
        let direct = self.level().direct.iter().filter(|_| is_checked);
        let mut direct: Vec<Expr> = direct.map(|(_, value)| value.clone()).collect();
        let mut ungrouped = None;
        let mut grouped = |part: &Expr| {
            if let Some((col, key)) = keys.iter().find(|(_, key)| key == part && !is_constant(key))
            {
                return Some(Expr::column(*col, key.ty));
            }
            let col = part.as_column().filter(|col| inputs.contains(col))?;
            if !dependent.contains(&col) {
                ungrouped.get_or_insert(col);
            }
            self.note_dependent(col);
            // All rows of a group have the same value, so any of them will do.
            let call = AggregateCall::plain("pg_dependent", vec![part.clone()], part.ty);
            let known = calls.iter().find(|(_, known)| *known == call).map(|(col, _)| *col);
            let column = known.unwrap_or_else(|| self.key_column(part));
            calls.extend(known.is_none().then_some((column, call)));
            Some(Expr::column(column, part.ty))
        };
        for expr in listed {
            match keys.iter().find(|(_, key)| sets.len() > 1 && *key == *expr) {
                Some((col, key)) => *expr = Expr::column(*col, key.ty),
                None => expr.replace(&mut grouped),
            }
        }
        above.into_iter().for_each(|expr| expr.replace(&mut grouped));
        direct.iter_mut().for_each(|value| value.replace(&mut grouped));
        if let Some(col) = ungrouped {
            let name = &self.columns[col.index()].name;
            let message = format!(
                "column \"{name}\" must appear in the GROUP BY clause or be used in an aggregate \
                    function"
            );
            return Err(SqlError::new(SqlState::GROUPING_ERROR, message)
                .about(Mention::QualifiedColumn, name));
        }
        // A `WITH` query in a subquery lists the outer columns that it reads, which were checked.
        for cte in self.ctes[first_cte..].iter_mut().flatten() {
            let mut renamed = |part: &Expr| {
                let dependent = calls.iter().filter(|(_, call)| call.name == "pg_dependent");
                let dependent = dependent.map(|(col, call)| (col, &call.args[0]));
                let mut all = keys.iter().map(|(col, key)| (col, key)).chain(dependent);
                let found = all.find(|(_, key)| *key == part && part.as_column().is_some());
                found.map(|(col, _)| Expr::column(*col, part.ty))
            };
            cte.rel.replace(&mut renamed);
            cte.outputs.iter_mut().for_each(|expr| expr.replace(&mut renamed));
        }
        let set = (sets.len() > 1).then(|| self.new_column("set", PgType::Int4));
        let groupings = std::mem::take(&mut self.level().groupings).into_iter();
        let groupings =
            groupings.map(|(col, args)| Ok((col, grouping_bits(&args, &keys, &sets, set)?)));
        let mut values: Vec<(Col, Expr)> = groupings.collect::<SqlResult<_>>()?;
        let numbered = set.map(|col| (&sets[..], col));
        values.extend(self.fill_direct_arguments(&mut calls, &keys, numbered));
        let arguments = calls.iter_mut().flat_map(|(_, call)| self.sorted_arguments(call));
        Ok(rel
            .compute(arguments.collect())
            .then(Op::Aggregate { keys, calls, sets: set.map(|col| (sets, col)) })
            .compute(values))
    }

    fn key_column(&mut self, key: &Expr) -> Col {
        let name = key.as_column().map_or("key", |col| &self.columns[col.index()].name).to_owned();
        self.column_for(&name, key)
    }

    /// The columns of the tables whose primary key is in every grouping set, and those of `USING`
    /// that follow from grouped columns.
    fn dependent_columns(&self, keys: &[(Col, Expr)], sets: &[Vec<usize>]) -> Cols {
        let is_grouped = |col: &Col| {
            sets.iter().all(|set| set.iter().any(|place| keys[*place].1.as_column() == Some(*col)))
        };
        let items = &self.levels.last().expect("a query has a level").items;
        let columns = |item: &'_ Item| {
            item.columns.iter().filter_map(|column| column.expr.as_column()).collect::<Vec<_>>()
        };
        let has_key =
            |item: &&Item| !item.primary_key.is_empty() && item.primary_key.iter().all(is_grouped);
        let keyed = items.iter().filter(has_key);
        let mut dependent: Cols =
            keyed.flat_map(|item| columns(item).into_iter().chain(item.presence)).collect();
        // A comparison reads the key and the version of a `ctid` by themselves.
        let is_in_all = |place: &usize| sets.iter().all(|set| set.contains(place));
        let grouped = (0..keys.len()).filter(is_in_all).map(|place| &keys[place].1);
        dependent.extend(grouped.filter(|key| key.calls(CTID)).flat_map(Expr::columns));
        for col in items.iter().flat_map(columns) {
            let sides = &self.facts[col.index()].merges;
            if !sides.is_empty()
                && sides.iter().all(|side| is_grouped(side) || dependent.contains(side))
            {
                dependent.insert(col);
            }
        }
        dependent
    }
}

/// Makes an output differ from some others, without changing its value.
fn set_apart(outputs: &mut [Output], place: usize, others: &[usize]) {
    while others.iter().any(|other| outputs[*other].expr == outputs[place].expr)
        && outputs[place].expr.ty != PgType::Unknown
    {
        let output = &mut outputs[place].expr;
        *output = Expr::new(Kind::Cast { is_explicit: true }, output.ty, vec![output.clone()]);
    }
}

/// The value of `GROUPING(…)`: a bit for each argument that the row's set lacks.
fn grouping_bits(
    args: &[Expr],
    keys: &[(Col, Expr)],
    sets: &[Vec<usize>],
    set: Option<Col>,
) -> SqlResult<Expr> {
    let places = args.iter().map(|arg| keys.iter().position(|(_, key)| key == arg));
    let Some(places) = places.collect::<Option<Vec<usize>>>() else {
        let message =
            "arguments to GROUPING must be grouping expressions of the associated query level";
        return error(SqlState::GROUPING_ERROR, message);
    };
    let Some(set) = set else { return Ok(Expr::int(0)) };
    let branch = |(number, grouped): (i32, &Vec<usize>)| {
        let is_it = Expr::test(
            Kind::Compare(CompareOp::Eq),
            [Expr::column(set, PgType::Int4), Expr::int(number)],
        );
        [
            is_it,
            Expr::int(
                places
                    .iter()
                    .fold(0, |bits, place| bits << 1 | i32::from(!grouped.contains(place))),
            ),
        ]
    };
    Ok(Expr::new(
        Kind::Case,
        PgType::Int4,
        (0..).zip(sets).flat_map(branch).chain([Expr::int(0)]).collect(),
    ))
}

/// The values of some outputs.
pub(super) fn values_of(outputs: &mut [Output]) -> impl Iterator<Item = &mut Expr> {
    outputs.iter_mut().map(|output| &mut output.expr)
}
