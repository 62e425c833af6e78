//! SELECT: stars are written out, results named, GROUP BY and ORDER BY say what they mean.
//!
//! A name alone in ORDER BY or DISTINCT ON means a column of the result first, in GROUP BY a column
//! of the tables first; in an expression it is a column of the tables (PostgreSQL's
//! `findTargetlistEntrySQL92`).

use std::collections::HashSet;
use std::ops::ControlFlow;

use quorate_syntax::names::{column_name, folded};
use quorate_syntax::walk;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::{PgType, RowType};
use sqlparser::ast::{
    AccessExpr, CastKind, DataType, Distinct, ExactNumberInfo, Expr, GroupByExpr, ObjectName,
    OrderBy, OrderByKind, Select, SelectItem, SelectItemQualifiedWildcardKind, Value,
};

use super::output::{Origin, Output};
use super::query::{ambiguous, position, unnested};
use super::scope::{Column, Level, ident};
use super::{Binder, exprs, grouped, unique_name};
use crate::parse::rewrite::{function, text};

/// An entry of a select list.
struct Item {
    /// What it computes.
    expr: Expr,
    /// What the client calls it.
    name: String,
    /// What it is called in the plan; `None`: the name of the column it is.
    alias: Option<String>,
    ty: Option<PgType>,
    origin: Option<Origin>,
}

impl Item {
    fn of(column: &Column) -> Self {
        let Column { name, read, ty, origin } = column.clone();
        Self { expr: read, name, alias: None, ty, origin }
    }

    /// The name of the stored column it is.
    fn plain(&self) -> Option<&str> {
        match &self.expr {
            Expr::CompoundIdentifier(parts) => parts.last().map(|part| part.value.as_str()),
            _ => None,
        }
    }

    /// What groups by it. A number would be taken for a place in the select list again.
    fn grouped(&self) -> Expr {
        match unnested(&self.expr) {
            Expr::Value(value) if matches!(value.value, Value::Number(..)) => {
                cast(&self.expr, DataType::Numeric(ExactNumberInfo::None))
            }
            _ => self.expr.clone(),
        }
    }

    /// DataFusion would read it in the place of the same untyped text within a sort key, which may
    /// take that for another type.
    fn keep_apart_from(&mut self, key: &Expr) {
        let own = unnested(&self.expr);
        if matches!(own, Expr::Value(own) if matches!(own.value, Value::SingleQuotedString(_)))
            && walk::expressions(key, |part| match part == own {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            })
            .is_break()
        {
            self.expr = cast(&self.expr, DataType::Text);
        }
    }

    /// What reads it once it is computed.
    fn read(&self) -> Expr {
        match &self.alias {
            Some(alias) => Expr::Identifier(ident(alias)),
            None => self.expr.clone(),
        }
    }
}

impl Binder<'_> {
    /// Resolves the names of a SELECT and its ORDER BY; the columns of its result. Stored columns
    /// keep their names in it if these are `free`, which spares a projection.
    pub(super) fn select(
        &self,
        select: &mut Select,
        order: Option<&mut OrderBy>,
        around: &Level<'_>,
        free: bool,
    ) -> SqlResult<Vec<Output>> {
        let mut level = Level::within(around);
        self.from(&mut select.from, &mut level)?;
        let level = level;
        let mut items = Vec::with_capacity(select.projection.len());
        for item in std::mem::take(&mut select.projection) {
            self.item(item, &level, &mut items)?;
        }
        name_items(&mut items, &level, free);
        let conditions = [&mut select.selection, &mut select.having, &mut select.qualify];
        for condition in conditions.into_iter().flatten() {
            self.expression(condition, &level)?;
        }
        match &mut select.group_by {
            GroupByExpr::Expressions(exprs, _) if exprs.is_empty() => {
                select.having = select.having.take().map(exprs::of_all_rows);
            }
            GroupByExpr::Expressions(exprs, _) => {
                // `GROUP BY (a, b)` names two columns, not a row.
                let apart = std::mem::take(exprs).into_iter().flat_map(|expr| match expr {
                    Expr::Tuple(parts) if !parts.is_empty() => parts,
                    expr => vec![expr],
                });
                exprs.extend(apart);
                exprs.iter_mut().try_for_each(|expr| self.group(expr, &items, &level))?;
            }
            GroupByExpr::All(_) => {
                return Err(SqlError::syntax("syntax error at or near \"ALL\""));
            }
        }
        if let Some(Distinct::On(exprs)) = &mut select.distinct {
            exprs.iter_mut().try_for_each(|e| self.sort(e, "DISTINCT ON", &items, &level))?;
        }
        let distinct = matches!(select.distinct, Some(Distinct::Distinct));
        if let Some(order) = order {
            let OrderByKind::Expressions(exprs) = &mut order.kind else {
                return Err(SqlError::syntax("syntax error at or near \"ALL\""));
            };
            for expr in exprs.iter_mut().map(|order| &mut order.expr) {
                self.sort(expr, "ORDER BY", &items, &level)?;
                if distinct && items.iter().all(|item| item.read() != *expr) {
                    let message = "for SELECT DISTINCT, ORDER BY expressions must appear in select \
                                   list";
                    return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message));
                }
                items.iter_mut().for_each(|item| item.keep_apart_from(expr));
            }
        }
        let outputs = items.iter().map(output).collect();
        select.projection = items.into_iter().map(written).collect();
        grouped::complete(select, &level.tables)?;
        Ok(outputs)
    }

    /// A select list alone, each entry with the name that the client knows it by.
    pub(super) fn list(
        &self,
        list: Vec<SelectItem>,
        level: &Level<'_>,
    ) -> SqlResult<Vec<SelectItem>> {
        let mut items = Vec::new();
        list.into_iter().try_for_each(|item| self.item(item, level, &mut items))?;
        Ok(items
            .into_iter()
            .map(|item| written(Item { alias: Some(item.name.clone()), ..item }))
            .collect())
    }

    /// The columns of `(row).*`.
    fn fields(&self, mut row: Expr, level: &Level<'_>) -> SqlResult<Vec<Item>> {
        if let Expr::Identifier(name) = unnested(&row)
            && level.column(&folded(name))?.is_none()
            && let Some(table) = level.relation(None, &folded(name))?
        {
            return Ok(table.columns.iter().map(Item::of).collect());
        }
        self.expression(&mut row, level)?;
        let ty = match unnested(&row) {
            Expr::Cast { data_type, .. } => Some(quorate_catalog::pg_type(data_type)?),
            row => known_column(row, level).and_then(|(ty, _)| ty),
        };
        let ty = ty.ok_or_else(|| {
            SqlError::unsupported("a star behind a computed value")
                .with_hint("Cast it to its type.")
        })?;
        let own =
            RowType::in_type(ty).filter(|_| !matches!(ty, PgType::Array(_))).ok_or_else(|| {
                let message = format!("type {} is not composite", ty.sql_name());
                SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
            })?;
        let field = |(name, ty): &(String, PgType)| {
            let expr = function("pg_field", vec![row.clone(), text(name)]);
            Item { expr, name: name.clone(), alias: None, ty: Some(*ty), origin: None }
        };
        Ok(own.def().fields.iter().map(field).collect())
    }

    /// Adds the columns of an entry of the select list.
    fn item(&self, item: SelectItem, level: &Level<'_>, items: &mut Vec<Item>) -> SqlResult<()> {
        let (mut expr, name) = match item {
            SelectItem::UnnamedExpr(expr) => {
                let name = column_name(&expr);
                (expr, name)
            }
            SelectItem::ExprWithAlias { expr, alias } => (expr, folded(&alias)),
            SelectItem::Wildcard(_) => {
                if level.tables.relations.is_empty() {
                    let message = "SELECT * with no tables specified is not valid";
                    return Err(SqlError::syntax(message));
                }
                items.extend(level.tables.columns.iter().map(Item::of));
                return Ok(());
            }
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(of), _) => {
                items.extend(columns_of(&of, level)?.iter().map(Item::of));
                return Ok(());
            }
            other => return Err(SqlError::unsupported(format_args!("{other} in a select list"))),
        };
        if let Expr::CompoundFieldAccess { root, access_chain } = &expr
            && matches!(&access_chain[..], [AccessExpr::Dot(Expr::Identifier(f))] if f.value == "*")
        {
            items.extend(self.fields(root.as_ref().clone(), level)?);
            return Ok(());
        }
        self.expression(&mut expr, level)?;
        let (ty, origin) = known_column(&expr, level).unwrap_or_default();
        items.push(Item { expr, name, alias: None, ty, origin });
        Ok(())
    }

    /// An expression of GROUP BY.
    fn group(&self, expr: &mut Expr, items: &[Item], level: &Level<'_>) -> SqlResult<()> {
        match expr {
            Expr::GroupingSets(sets) => {
                return sets.iter_mut().flatten().try_for_each(|e| self.group(e, items, level));
            }
            Expr::Cube(sets) | Expr::Rollup(sets) => {
                sets.iter_mut().flatten().try_for_each(|e| self.group(e, items, level))?;
                let all: Vec<&Expr> = sets.iter().flatten().collect();
                if all.iter().enumerate().any(|(i, expr)| all[..i].contains(expr)) {
                    return Err(SqlError::unsupported("ROLLUP or CUBE of the same twice"));
                }
                return Ok(());
            }
            Expr::Tuple(exprs) => {
                return exprs.iter_mut().try_for_each(|e| self.group(e, items, level));
            }
            _ => {}
        }
        if let Expr::Identifier(name) = unnested(expr) {
            let name = folded(name);
            if level.own_column(&name)?.is_none()
                && let Some(item) = named(items, &name, "GROUP BY")?
            {
                *expr = item.grouped();
                return Ok(());
            }
        }
        match position(expr, "GROUP BY", items.len())? {
            Some(at) => *expr = items[at].grouped(),
            None => self.expression(expr, level)?,
        }
        Ok(())
    }

    /// An expression of ORDER BY or DISTINCT ON.
    fn sort(
        &self,
        expr: &mut Expr,
        clause: &str,
        items: &[Item],
        level: &Level<'_>,
    ) -> SqlResult<()> {
        if let Expr::Identifier(name) = unnested(expr)
            && let Some(item) = named(items, &folded(name), clause)?
        {
            *expr = item.read();
            return Ok(());
        }
        if let Some(at) = position(expr, clause, items.len())? {
            *expr = items[at].read();
            return Ok(());
        }
        self.expression(expr, level)?;
        if let Some(item) = items.iter().find(|item| unnested(&item.expr) == unnested(expr)) {
            *expr = item.read();
        }
        Ok(())
    }
}

fn cast(expr: &Expr, data_type: DataType) -> Expr {
    let expr = Box::new(expr.clone());
    Expr::Cast { kind: CastKind::Cast, expr, data_type, array: false, format: None }
}

/// The entry of an output name. Several that compute the same are one.
fn named<'i>(items: &'i [Item], name: &str, clause: &str) -> SqlResult<Option<&'i Item>> {
    let mut found = items.iter().filter(|item| item.name == name);
    let Some(first) = found.next() else { return Ok(None) };
    match found.all(|other| other.expr == first.expr) {
        true => Ok(Some(first)),
        false => Err(ambiguous(clause, name)),
    }
}

/// The columns of `table.*`.
fn columns_of<'l>(name: &ObjectName, level: &'l Level<'_>) -> SqlResult<&'l [Column]> {
    let parts: Vec<String> = name.0.iter().filter_map(|part| part.as_ident()).map(folded).collect();
    let relation = match parts.as_slice() {
        [table] => level.relation(None, table)?,
        [schema, table] | [_, schema, table] => level.relation(Some(schema), table)?,
        _ => None,
    };
    match relation {
        Some(relation) => Ok(&relation.columns),
        None => {
            let table = parts.last().map_or("", String::as_str);
            let message = format!("missing FROM-clause entry for table \"{table}\"");
            Err(SqlError::new(SqlState::UNDEFINED_TABLE, message))
        }
    }
}

/// Type and origin of the column that a bound expression reads.
fn known_column(expr: &Expr, level: &Level<'_>) -> Option<(Option<PgType>, Option<Origin>)> {
    let expr = unnested(expr);
    if !matches!(expr, Expr::CompoundIdentifier(_)) {
        return None;
    }
    let columns = level.tables.relations.iter().flat_map(|relation| &relation.columns);
    let found = columns.into_iter().find(|column| column.read == *expr)?;
    Some((found.ty, found.origin))
}

/// Gives each entry a name of its own in the plan.
fn name_items(items: &mut [Item], level: &Level<'_>, free: bool) {
    let columns = level.tables.relations.iter().flat_map(|relation| &relation.columns);
    let stored: HashSet<&str> = columns
        .filter_map(|column| match &column.read {
            Expr::CompoundIdentifier(parts) => parts.last().map(|part| part.value.as_str()),
            _ => None,
        })
        .collect();
    let mut taken: HashSet<String> = HashSet::new();
    for i in 0..items.len() {
        let (before, rest) = items.split_at_mut(i);
        let item = &mut rest[0];
        // DataFusion has a name of its own for a column of a query around.
        let own = item.plain().filter(|_| level.tables.reads(&item.expr));
        let kept = own.filter(|plain| match free {
            true => before.iter().all(|other| other.expr != item.expr),
            false => *plain == item.name && !taken.contains(*plain),
        });
        if let Some(kept) = kept.map(str::to_owned) {
            taken.insert(kept);
            continue;
        }
        let unique = unique_name(&item.name, |name| taken.contains(name) || stored.contains(name));
        taken.insert(unique.clone());
        item.alias = Some(unique);
    }
}

fn output(item: &Item) -> Output {
    let inner = item.alias.clone().or_else(|| item.plain().map(str::to_owned));
    Output {
        name: item.name.clone(),
        inner: inner.unwrap_or_else(|| item.name.clone()),
        ty: item.ty,
        origin: item.origin,
    }
}

fn written(item: Item) -> SelectItem {
    match item.alias {
        Some(alias) => SelectItem::ExprWithAlias { expr: item.expr, alias: ident(&alias) },
        None => SelectItem::UnnamedExpr(item.expr),
    }
}
