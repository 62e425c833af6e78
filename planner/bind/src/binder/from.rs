//! `FROM`: its items and their joins.

use quorate_syntax::names::folded;
use quorate_types::PgType;
use quorate_types::error::{Mention, SqlError, SqlResult, SqlState};
use sqlparser::ast::{self, JoinConstraint, JoinOperator, TableFactor};

use super::expr::name_parts;
use super::items::{Attribute, Item, Place, check_names};
use super::parts::{Factor, Sample, TableItem};
use super::{Binder, error};
use crate::tree::{Col, CompareOp, Expr, JoinKind, Kind, Rel, Subquery, SubqueryKind};

/// A relation with the items that it brings into scope. The last one has all of its columns.
pub(super) type Source = (Rel, Vec<Item>);

/// Which sides of a join keep their rows without a match.
#[derive(Debug, Clone, Copy)]
struct Keeps {
    left: bool,
    right: bool,
}

fn shown(items: &[Item]) -> &[Attribute] {
    items.last().map_or(&[], |item| &item.columns)
}

/// The columns that `NATURAL` joins on.
fn common_names(left: &[Item], right: &[Item]) -> Vec<String> {
    let is_common = |name: &String| shown(right).iter().any(|other| other.name == *name);
    shown(left).iter().map(|column| column.name.clone()).filter(is_common).collect()
}

impl Binder<'_> {
    /// Binds a list of `FROM` items, and adds them to the current query.
    pub(super) fn from(&mut self, list: &[ast::TableWithJoins]) -> SqlResult<Rel> {
        let mut rel = Rel::default();
        for joined in list {
            let (next, items) = self.joins(joined)?;
            check_names(&self.level().items, &items)?;
            self.level().items.extend(items);
            rel = if rel == Rel::default() {
                next
            } else {
                rel.join(JoinKind::Inner, next, Vec::new())
            };
        }
        Ok(rel)
    }

    #[recursive::recursive]
    fn joins(&mut self, table: &ast::TableWithJoins) -> SqlResult<Source> {
        let ast::TableWithJoins { relation, joins } = table;
        let (mut rel, mut items) = self.factor(relation)?;
        for ast::Join { relation, join_operator, global: _ } in joins {
            let (keeps, constraint) = match join_operator {
                JoinOperator::Join(on) | JoinOperator::Inner(on) | JoinOperator::CrossJoin(on) => {
                    ((false, false), on)
                }
                JoinOperator::Left(on) | JoinOperator::LeftOuter(on) => ((true, false), on),
                JoinOperator::Right(on) | JoinOperator::RightOuter(on) => ((false, true), on),
                JoinOperator::FullOuter(on) => ((true, true), on),
                _ => return Err(SqlError::syntax("syntax error at or near \"JOIN\"")),
            };
            // A lateral item on the right sees those on the left.
            let known = self.level().items.len();
            self.level().items.append(&mut items);
            let right = self.factor(relation);
            items = self.level().items.split_off(known);
            let right = right?;
            if *constraint == JoinConstraint::Natural {
                self.note_natural(relation, &common_names(&items, &right.1));
            }
            (rel, items) = self.join(
                (rel, items),
                right,
                Keeps { left: keeps.0, right: keeps.1 },
                constraint,
            )?;
        }
        Ok((rel, items))
    }

    pub(super) fn factor(&mut self, written: &TableFactor) -> SqlResult<Source> {
        let (factor, alias) = Factor::of(written)?;
        let (rel, mut item) = match factor {
            Factor::Table(TableItem { name, is_only, sample }) => {
                let (rel, item) =
                    self.relation(name, alias.as_ref().map(|alias| alias.name), is_only)?;
                let rel = if is_only { self.without_partitions(rel, &item) } else { rel };
                let rel =
                    sample.iter().try_fold(rel, |rel, sample| self.sampled(rel, &item, sample))?;
                (rel, item.aliased(alias.as_ref())?)
            }
            Factor::Query { query, is_lateral } => {
                let before = std::mem::replace(&mut self.level().is_sealed, !is_lateral);
                let bound = self.typed_query(query);
                self.level().is_sealed = before;
                let (rel, item) = self.with_distinct_columns(bound?).into_item();
                (
                    rel,
                    Item { name: Some(String::from(super::items::UNNAMED)), ..item }
                        .aliased(alias.as_ref())?,
                )
            }
            Factor::Joins(joins) => {
                let (rel, mut items) = self.joins(joins)?;
                let (Some(_), Some(mut item)) = (&alias, items.last().cloned()) else {
                    return Ok((rel, items));
                };
                let names: Vec<_> = item.columns.iter().map(|column| column.name.clone()).collect();
                self.note_pinned(&items, &names);
                item.stored.rows = items.drain(..).flat_map(|item| item.stored.rows).collect();
                (rel, item.aliased(alias.as_ref())?)
            }
            Factor::Function(function) => self
                .in_place(Place::with_sets("functions in FROM"), |binder| {
                    binder.table_function(&function, alias.as_ref())
                })?,
        };
        self.note_item(written, &mut item);
        Ok((rel, vec![self.adopt(item)]))
    }

    fn join(
        &mut self,
        left: Source,
        right: Source,
        keeps: Keeps,
        constraint: &JoinConstraint,
    ) -> SqlResult<Source> {
        check_names(&left.1, &right.1)?;
        if keeps.right && !right.0.outer_columns().is_disjoint(&left.0.defined()) {
            return Err(SqlError::new(
                SqlState::INVALID_COLUMN_REFERENCE,
                "invalid reference to FROM-clause entry",
            )
            .with_detail(
                "The combining JOIN type must be INNER or LEFT for a LATERAL reference.",
            ));
        }
        let mut alias = None;
        let names: Vec<String> = match constraint {
            JoinConstraint::Using(names) => {
                let mut names: Vec<Vec<String>> = names.iter().map(name_parts).collect();
                alias = names
                    .pop_if(|parts| parts[0] == quorate_syntax::clauses::JOIN_ALIAS)
                    .and_then(|mut parts| parts.pop());
                names.into_iter().filter_map(|mut parts| parts.pop()).collect()
            }
            JoinConstraint::Natural => common_names(&left.1, &right.1),
            _ => Vec::new(),
        };
        [&left.1, &right.1].into_iter().for_each(|side| self.note_pinned(side, &names));
        let (mut on, mut columns) = self.using(&names, [shown(&left.1), shown(&right.1)], keeps)?;
        let others = shown(&left.1).iter().chain(shown(&right.1));
        columns.extend(others.filter(|attribute| !names.contains(&attribute.name)).cloned());
        let mut left = left;
        let mut right = right;
        if let JoinConstraint::On(condition) = constraint {
            let count = left.1.len();
            left.1.append(&mut right.1);
            let outside = std::mem::replace(&mut self.level().items, left.1);
            let bound = self.in_place(Place::plain("JOIN conditions"), |binder| {
                binder.condition(condition, "JOIN/ON")
            });
            left.1 = std::mem::replace(&mut self.level().items, outside);
            right.1 = left.1.split_off(count);
            on = bound?.conjuncts();
        }
        let left = self.nullable(left, keeps.right);
        let right = self.nullable(right, keeps.left);
        let rel = match keeps {
            Keeps { left: false, right: false } => left.0.join(JoinKind::Inner, right.0, on),
            Keeps { left: true, right: false } => left.0.join(JoinKind::Left, right.0, on),
            Keeps { left: false, right: true } => right.0.join(JoinKind::Left, left.0, on),
            Keeps { left: true, right: true } => left.0.join(JoinKind::Full, right.0, on),
        };
        let merged = self.merged_columns(&mut columns);
        let alias = [Item::new(alias, columns[..names.len()].to_vec())];
        let mut sides = [left.1, right.1].concat();
        check_names(&sides, &alias)?;
        sides.extend(alias);
        let sides = sides.into_iter().filter(|item| item.name.is_some());
        let items =
            sides.map(|item| Item { is_joined: true, ..item }).chain([Item::new(None, columns)]);
        Ok((rel.compute(merged), items.collect()))
    }

    /// Gives each merged column that is no column of a side a column to compute above the join.
    fn merged_columns(&mut self, columns: &mut [Attribute]) -> Vec<(Col, Expr)> {
        let mut merged = Vec::new();
        for column in columns.iter_mut().filter(|column| column.expr.as_column().is_none()) {
            let col = self.column_for(&column.name, &column.expr);
            self.facts[col.index()].merges = column.expr.columns();
            merged.push((col, std::mem::replace(&mut column.expr, self.column(col))));
        }
        merged
    }

    /// The conditions of `USING`, and its merged columns.
    fn using(
        &mut self,
        names: &[String],
        sides: [&[Attribute]; 2],
        keeps: Keeps,
    ) -> SqlResult<(Vec<Expr>, Vec<Attribute>)> {
        let mut on = Vec::new();
        let mut merged = Vec::<Attribute>::new();
        for name in names {
            if merged.iter().any(|attribute| attribute.name == *name) {
                return error(
                    SqlState::DUPLICATE_COLUMN,
                    format!("column name \"{name}\" appears more than once in USING clause"),
                );
            }
            let mut both = Vec::new();
            for (side, word) in sides.into_iter().zip(["left", "right"]) {
                let mut found = side.iter().filter(|attribute| attribute.name == *name);
                both.push(match (found.next(), found.next()) {
                    (Some(only), None) => self.read(only),
                    (None, _) => {
                        let message = format!(
                            "column \"{name}\" specified in USING clause does \
                            not exist in {word} table"
                        );
                        return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message)
                            .about(Mention::Name, name));
                    }
                    _ => {
                        let message = format!(
                            "common column name \"{name}\" appears more than \
                            once in {word} table"
                        );
                        return Err(SqlError::new(SqlState::AMBIGUOUS_COLUMN, message)
                            .about(Mention::Name, name));
                    }
                });
            }
            if self.domain_of(&both[0]) != self.domain_of(&both[1]) {
                both.iter().for_each(|side| self.leave_domain(side));
            }
            let (mut values, mut ty) = self.unify("JOIN/USING", both.clone())?;
            // Only a full join merges the collations.
            let is_one_side = !(keeps.left && keeps.right)
                && both[0].ty.uncollated() == both[1].ty.uncollated()
                && both[0].ty != both[1].ty;
            if is_one_side {
                values.clone_from(&both);
                ty = both[usize::from(keeps.right)].ty;
            }
            on.push(self.compare_implied(CompareOp::Eq, both.remove(0), both.remove(0))?);
            let value = match keeps {
                Keeps { left: true, right: true } => Expr::new(Kind::Coalesce, ty, values),
                Keeps { right: true, .. } => values.remove(1),
                Keeps { left: false, .. }
                    if !is_one_side
                        && values[0].as_column().is_none()
                        && values[1].as_column().is_some() =>
                {
                    values.remove(1)
                }
                _ => values.remove(0),
            };
            let value =
                if value.ty == ty { value } else { Expr::new(Kind::Coalesce, ty, vec![value]) };
            let side = sides.iter().flat_map(|side| *side).find(|column| column.expr == value);
            let source =
                side.filter(|column| column.name == *name).and_then(|column| column.source);
            if source.is_none() {
                self.note_merged(name);
            }
            merged.push(Attribute { source, ..Attribute::new(name, value) });
        }
        Ok((on, merged))
    }

    /// Marks the items of a side that an outer join may fill with NULL.
    fn nullable(&mut self, (rel, mut items): Source, is_nullable: bool) -> Source {
        if !is_nullable {
            return (rel, items);
        }
        let presence = self.new_column("presence", PgType::Bool);
        for item in &mut items {
            item.presence.get_or_insert(presence);
            item.columns
                .iter()
                .filter_map(|attribute| attribute.expr.as_column())
                .for_each(|col| self.admit_null(col));
            if !item.stored.rows.is_empty() {
                item.stored.obstacle = Some("the nullable side of an outer join");
            }
        }
        (rel.compute(vec![(presence, Expr::boolean(true))]), items)
    }

    /// The rows of `ONLY` a relation. A partitioned table has none but those of its partitions.
    fn without_partitions(&self, rel: Rel, item: &Item) -> Rel {
        let catalog = self.context.catalog;
        let tables = item.stored.rows.iter().filter_map(|row| catalog.table_by_id(row.table));
        let mut named = tables.filter(|table| {
            let schema = table.name.schema();
            let name = table.name.local();
            item.schema.as_deref() == Some(schema) && item.name.as_deref() == Some(name)
        });
        match named.any(|table| table.partitioning.is_some()) {
            true => rel.filter(vec![Expr::boolean(false)]),
            false => rel,
        }
    }

    /// `TABLESAMPLE` draws each row by itself, for `SYSTEM` too: there are no pages.
    fn sampled(&mut self, rel: Rel, item: &Item, sample: &Sample<'_>) -> SqlResult<Rel> {
        let ([row], Some(_)) = (item.stored.rows.as_slice(), &item.schema) else {
            let message = "TABLESAMPLE clause can only be applied to tables and materialized views";
            return error(SqlState::FEATURE_NOT_SUPPORTED, message);
        };
        let draw = match sample.seed {
            Some(seed) => {
                let seed = self.literal(seed).and_then(|expr| self.cast(expr, PgType::Float8))?;
                let text = self.call("concat", vec![seed, self.column(row.key)])?;
                self.call("pg_sample_draw", vec![text])?
            }
            None => self.call("random", Vec::new())?,
        };
        let percent = self.expr(sample.percent)?;
        let mut share = self.call("pg_sample_share", vec![percent])?;
        if share.is_volatile() {
            let ty = share.ty;
            let once = Subquery { kind: SubqueryKind::Scalar, rel: Rel::default(), value: share };
            share = Expr::new(Kind::Subquery(Box::new(once)), ty, Vec::new());
        }
        Ok(rel.filter(vec![self.compare(CompareOp::Lt, draw, share)?]))
    }
}

/// The name under which an alias or a relation's own name makes it known.
pub(super) fn known_as(name: &ast::ObjectName, alias: Option<&ast::Ident>) -> String {
    alias.map(folded).or_else(|| name_parts(name).pop()).unwrap_or_default()
}
