//! FROM: tables get qualifiers, `USING` and `NATURAL` become conditions.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::common::TableReference;
use datafusion::logical_expr::TableSource;
use quorate_batch::error::OrSql as _;
use quorate_batch::exec::series::ORDINALITY;
use quorate_batch::infoschema::layout;
use quorate_batch::table::KvTable;
use quorate_functions::cast::{Context, allowed};
use quorate_syntax::names::{OWN_SCHEMA, folded};
use quorate_syntax::print::ToSql;
use quorate_syntax::walk;
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name::{self, local};
use sqlparser::ast::{
    self, BinaryOperator, Expr, JoinConstraint, JoinOperator, ObjectName, TableAlias, TableFactor,
    TableWithJoins,
};

use super::Binder;
use super::exprs::{self, binary};
use super::functions::query_of;
use super::output::{Origin, Output};
use super::query::{parse, with_aliases};
use super::scope::{Column, Level, Relation, Tables, ident, only};
use super::views::refuse_unfilled;
use crate::parse::subqueries::ARRAY_ALIAS;

/// Which side of a join may get rows of NULLs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Inner,
    Left,
    Right,
    Full,
}

impl Binder<'_> {
    /// Resolves the names in a FROM list; its tables join the level.
    pub(super) fn from(&self, from: &mut [TableWithJoins], level: &mut Level<'_>) -> SqlResult<()> {
        for item in from {
            let tables = self.joined(item, level)?;
            level.tables.add(tables)?;
        }
        Ok(())
    }

    /// The tables of an item of the list, which may refer to those before it.
    fn joined(&self, item: &mut TableWithJoins, level: &Level<'_>) -> SqlResult<Tables> {
        let mut left = self.factor(&mut item.relation, level, &Tables::default())?;
        for join in &mut item.joins {
            let right = self.factor(&mut join.relation, level, &left)?;
            left = self.join(&mut join.join_operator, left, right, level)?;
        }
        Ok(left)
    }

    /// One table; `left`: those that the same item has before it.
    fn factor(
        &self,
        factor: &mut TableFactor,
        level: &Level<'_>,
        left: &Tables,
    ) -> SqlResult<Tables> {
        // What LATERAL and functions may refer to. Others see the queries around and WITH alone.
        let beside = || Level { tables: left.clone(), ..Level::within(level) };
        let outside = Level::default();
        let outside = level.around.unwrap_or(&outside);
        as_function(factor);
        super::sample::to_query(factor)?;
        if let Some((query, alias)) = query_of(factor, self.names.catalog())? {
            let args = match factor {
                TableFactor::Function { args, .. } => args,
                TableFactor::UNNEST { array_exprs, .. } => {
                    let arg = |e| ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(e));
                    &mut array_exprs.drain(..).map(arg).collect()
                }
                _ => return Ok(Tables::default()),
            };
            let beside = beside();
            args.iter_mut().try_for_each(|arg| self.argument(arg, &beside))?;
            let lateral = reads_from(args, left) || reads_from(args, &level.tables);
            let subquery = Box::new(query);
            *factor = TableFactor::Derived { lateral, subquery, alias: Some(alias), sample: None };
        }
        match factor {
            TableFactor::Table { name, alias, args: None, .. } => {
                let Some((query, tables)) = self.view(name, alias, level)? else {
                    return self.table(name, alias, level);
                };
                let (subquery, alias, sample) = (Box::new(query), alias.take(), None);
                *factor = TableFactor::Derived { lateral: false, subquery, alias, sample };
                Ok(tables)
            }
            TableFactor::Function { lateral, name, args, alias, with_ordinality } => {
                let beside = beside();
                for arg in args.iter_mut() {
                    self.argument(arg, &beside)?;
                }
                *lateral = reads_from(args, left) || reads_from(args, &level.tables);
                self.function(name, alias, *with_ordinality)
            }
            TableFactor::Derived { lateral, subquery, alias, .. } => {
                let columns = match lateral {
                    true => self.query(subquery, &beside())?,
                    false => self.query(subquery, outside)?,
                };
                let Some(alias) = alias else {
                    return Err(SqlError::syntax("subquery in FROM must have an alias"));
                };
                self.aliased(alias, columns)
            }
            TableFactor::NestedJoin { table_with_joins, alias: None } => {
                self.joined(table_with_joins, level)
            }
            TableFactor::NestedJoin { table_with_joins, alias } => {
                let subquery = Box::new(parse(&format!(
                    "SELECT * FROM {table_with_joins}",
                    table_with_joins = table_with_joins.to_sql()
                ))?);
                let (alias, sample) = (alias.take(), None);
                *factor = TableFactor::Derived { lateral: false, subquery, alias, sample };
                self.factor(factor, level, left)
            }
            other => Err(SqlError::unsupported(format_args!("{other} in FROM"))),
        }
    }

    fn argument(&self, arg: &mut ast::FunctionArg, level: &Level<'_>) -> SqlResult<()> {
        match arg {
            ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(expr)) => {
                self.expression(expr, level)
            }
            _ => Ok(()),
        }
    }

    /// A table with an alias that the client gave it.
    pub(super) fn aliased(
        &self,
        alias: &mut TableAlias,
        columns: Vec<Output>,
    ) -> SqlResult<Tables> {
        let name = folded(&alias.name);
        if name == ARRAY_ALIAS && columns.len() != 1 {
            return Err(SqlError::syntax("subquery must return only one column"));
        }
        let columns = with_aliases(alias, columns, &format!("table \"{name}\""))?;
        let qualifier = self.qualifier(&name);
        alias.name = ident(&qualifier);
        Ok(Tables::of(Relation::new(name, &qualifier, &columns)))
    }

    /// A function, whose rows are counted if `numbered`.
    fn function(
        &self,
        name: &ObjectName,
        alias: &mut Option<TableAlias>,
        numbered: bool,
    ) -> SqlResult<Tables> {
        let called = name.0.last().and_then(|part| part.as_ident()).map(folded).unwrap_or_default();
        let alias = alias.get_or_insert_with(|| new_alias(&called));
        if alias.columns.is_empty() && called.starts_with("json") && called.contains("_elements") {
            let name = ident("value");
            alias.columns.push(ast::TableAliasColumnDef { name, data_type: None });
        }
        let name = folded(&alias.name);
        let qualifier = self.qualifier(&name);
        alias.name = ident(&qualifier);
        // The function's own column is called like the alias.
        let mut columns = vec![Output { inner: qualifier.clone(), ..Output::named(&name) }];
        columns.extend(numbered.then(|| Output::named(ORDINALITY)));
        let columns = with_aliases(alias, columns, &format!("table \"{name}\""))?;
        Ok(Tables::of(Relation { of_values: true, ..Relation::new(name, &qualifier, &columns) }))
    }

    /// A stored table, one of the catalog's, or a query of a WITH.
    fn table(
        &self,
        name: &ObjectName,
        alias: &mut Option<TableAlias>,
        level: &Level<'_>,
    ) -> SqlResult<Tables> {
        let parts: Vec<String> =
            name.0.iter().filter_map(|part| part.as_ident()).map(folded).collect();
        if let [name] = parts.as_slice()
            && let Some(columns) = level.with_query(name)
        {
            let columns = columns.to_vec();
            let own = alias.get_or_insert_with(|| new_alias(name));
            return self.aliased(own, columns);
        }
        let (reference, schema, table) = match parts.as_slice() {
            [table] => (TableReference::bare(table.as_str()), None, table),
            [schema, table] => {
                (TableReference::partial(schema.as_str(), table.as_str()), Some(schema), table)
            }
            [database, schema, table] if database == self.names.database() => {
                (TableReference::partial(schema.as_str(), table.as_str()), Some(schema), table)
            }
            [_, _, _] => {
                let message = format!("cross-database references are not implemented: {name}");
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            _ => return Err(SqlError::syntax("improper qualified name (too many dotted names)")),
        };
        let source = self.names.source(&reference).or_sql()?;
        let stored = KvTable::of_source(&source);
        if let Some(stored) = stored {
            refuse_unfilled(&stored.table)?;
            self.reads(stored.table.id, stored.table.next_column_id as usize);
        }
        let columns = self.columns_of(&source, stored);
        let named = alias.is_some();
        let mut tables = match alias {
            Some(alias) => self.aliased(alias, columns)?,
            None => {
                let qualifier = self.qualifier(table);
                if schema.is_some() || qualifier != *table {
                    *alias = Some(new_alias(&qualifier));
                }
                Tables::of(Relation::new(table.clone(), &qualifier, &columns))
            }
        };
        for relation in &mut tables.relations {
            // The table that a statement changes is called by its name, too.
            let own = stored.filter(|own| {
                schema.is_some_and(|schema| schema == OWN_SCHEMA)
                    && local(&own.table.name) == relation.name
            });
            if let Some(own) = own {
                relation.schema = Some(full_name::parts(&own.table.name).0.to_owned());
            } else if named {
                relation.hidden = Some(table.clone()).filter(|table| *table != relation.name);
            } else {
                let found_in =
                    stored.map_or("pg_catalog", |own| full_name::parts(&own.table.name).0);
                relation.schema = Some(schema.map_or(found_in, String::as_str).to_owned());
            }
            relation.never_null = source.schema().fields().iter().position(|f| !f.is_nullable());
            relation.tableoid = tableoid(table, stored, relation);
            relation.key = stored.and_then(|stored| key(stored, relation)).unwrap_or_default();
        }
        Ok(tables)
    }

    /// The columns of a stored table or one of the catalog's.
    fn columns_of(&self, source: &Arc<dyn TableSource>, stored: Option<&KvTable>) -> Vec<Output> {
        let mut columns = Vec::new();
        for field in source.schema().fields() {
            if stored.is_some_and(|stored| !self.knows(&stored.table, field.name())) {
                continue;
            }
            let place = stored.and_then(|stored| {
                let mut shown = stored.table.visible_columns();
                let at = shown.position(|column| column.name == *field.name())?;
                let table_oid = stored.table.id.oid();
                Some(Origin { table_oid, column_no: i16::try_from(at + 1).ok()? })
            });
            let ty = PgType::of_field(field).ok();
            columns.push(Output { ty, origin: place, ..Output::named(field.name()) });
        }
        columns
    }

    /// The tables of a join.
    fn join(
        &self,
        operator: &mut JoinOperator,
        left: Tables,
        right: Tables,
        level: &Level<'_>,
    ) -> SqlResult<Tables> {
        let (kind, constraint) = match operator {
            JoinOperator::Join(on) | JoinOperator::Inner(on) | JoinOperator::CrossJoin(on) => {
                (Kind::Inner, on)
            }
            JoinOperator::Left(on) | JoinOperator::LeftOuter(on) => (Kind::Left, on),
            JoinOperator::Right(on) | JoinOperator::RightOuter(on) => (Kind::Right, on),
            JoinOperator::FullOuter(on) => (Kind::Full, on),
            _ => return Err(SqlError::unsupported("this kind of join")),
        };
        let shared = match constraint {
            JoinConstraint::On(_) | JoinConstraint::None => None,
            JoinConstraint::Using(names) => {
                let last = names.iter().filter_map(|name| name.0.last()?.as_ident());
                Some(last.map(folded).collect())
            }
            JoinConstraint::Natural => {
                let there = |name: &str| right.columns.iter().any(|column| column.name == name);
                let names = left.columns.iter().map(|column| &column.name);
                Some(names.filter(|name| there(name)).cloned().collect::<Vec<_>>())
            }
        };
        let merged = match shared {
            None => Vec::new(),
            Some(names) => {
                let (merged, condition) = merge(&names, kind, &left, &right)?;
                *constraint = JoinConstraint::On(condition);
                merged
            }
        };
        let outer = kind != Kind::Inner;
        let mut tables = left;
        tables.add(right)?;
        tables.outer |= outer;
        if !merged.is_empty() {
            let rest = tables.columns.into_iter();
            let rest = rest.filter(|column| !merged.iter().any(|m| m.name == column.name));
            tables.columns = merged.iter().cloned().chain(rest).collect();
        } else if let JoinConstraint::On(condition) = constraint {
            // A condition sees both sides, and the queries around.
            let around = level.around.map(Level::within).unwrap_or_default();
            let both = Level { tables, ..around };
            self.expression(condition, &both)?;
            tables = both.tables;
        }
        Ok(tables)
    }
}

/// What reads the primary key of a table; `None` if that is hidden.
fn key(stored: &KvTable, relation: &Relation) -> Option<Vec<Expr>> {
    let read = |id| {
        let at = stored.table.visible_columns().position(|column| column.id == id)?;
        Some(relation.columns.get(at)?.read.clone())
    };
    stored.table.primary().columns.iter().map(|part| read(part.column)).collect()
}

/// The column `tableoid` of a table.
fn tableoid(table: &str, stored: Option<&KvTable>, relation: &Relation) -> Option<Expr> {
    let oid = match stored {
        Some(own) => Some(own.table.id.oid()),
        None => layout::oid_of(table),
    };
    let sure = relation.never_null.and_then(|at| relation.columns.get(at));
    oid.map(|oid| exprs::oid(oid, sure.map(|column| &column.read)))
}

/// Makes one thing of the ways in which the parser has calls in FROM.
fn as_function(factor: &mut TableFactor) {
    if let TableFactor::UNNEST { alias, array_exprs, with_offset: false, with_ordinality, .. } =
        factor
        && array_exprs.len() == 1
    {
        let args = array_exprs
            .drain(..)
            .map(|array| ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(array)));
        *factor = TableFactor::Function {
            lateral: false,
            name: ObjectName::from(vec![ast::Ident::new("unnest")]),
            args: args.collect(),
            with_ordinality: *with_ordinality,
            alias: alias.take(),
        };
    }
    if let TableFactor::Table { name, args: Some(args), alias, with_ordinality, .. } = factor {
        *factor = TableFactor::Function {
            lateral: false,
            name: name.clone(),
            args: std::mem::take(&mut args.args),
            with_ordinality: *with_ordinality,
            alias: alias.take(),
        };
    }
}

/// Whether bound arguments read columns of these tables.
fn reads_from(args: &[ast::FunctionArg], tables: &Tables) -> bool {
    let columns = tables.relations.iter().flat_map(|relation| &relation.columns);
    let columns: Vec<&Expr> = columns.map(|column| &column.read).collect();
    let found = walk::expressions(&args.to_vec(), |expr| match columns.contains(&expr) {
        true => ControlFlow::Break(()),
        false => ControlFlow::Continue(()),
    });
    found.is_break()
}

pub(super) fn new_alias(name: &str) -> TableAlias {
    TableAlias { explicit: true, name: ident(name), columns: vec![], at: None }
}

/// The columns that two sides share, and the condition that they are equal.
fn merge(
    names: &[String],
    kind: Kind,
    left: &Tables,
    right: &Tables,
) -> SqlResult<(Vec<Column>, Expr)> {
    let mut merged: Vec<Column> = Vec::with_capacity(names.len());
    let mut condition: Option<Expr> = None;
    for name in names {
        if merged.iter().any(|column| column.name == *name) {
            let message = format!("column name \"{name}\" appears more than once in USING clause");
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        let (l, r) = (shared(left, name, "left")?, shared(right, name, "right")?);
        let equal = exprs::equal_in_using(&l.read, &r.read);
        condition = Some(match condition {
            Some(before) => binary(before, BinaryOperator::And, equal),
            None => equal,
        });
        merged.push(one_of_two(kind, l, r));
    }
    let always = || Expr::value(ast::Value::Boolean(true));
    Ok((merged, condition.unwrap_or_else(always)))
}

fn shared<'t>(side: &'t Tables, name: &str, which: &str) -> SqlResult<&'t Column> {
    let found = only(&side.columns, name).map_err(|_| {
        let message =
            format!("common column name \"{name}\" appears more than once in {which} table");
        SqlError::new(SqlState::AMBIGUOUS_COLUMN, message)
    })?;
    found.ok_or_else(|| {
        let message =
            format!("column \"{name}\" specified in USING clause does not exist in {which} table");
        SqlError::new(SqlState::UNDEFINED_COLUMN, message)
    })
}

/// The column that stands for two that are equal: of an outer join, the one that is there.
fn one_of_two(kind: Kind, left: &Column, right: &Column) -> Column {
    let same = left.ty.is_some() && left.ty == right.ty;
    // Of an inner join, the one that needs no cast.
    let takes = |own: &Column, other: &Column| {
        own.ty.zip(other.ty).is_some_and(|(own, other)| {
            let is_cast = |from, to| allowed(from, to) == Some(Context::Implicit);
            let is_wider = is_cast(other, own) && !is_cast(own, other)
                || other != own && other.without_modifier() == own;
            own == own.without_modifier() && is_wider
        })
    };
    let plain = match kind {
        Kind::Inner | Kind::Right if takes(right, left) => return right.clone(),
        Kind::Inner | Kind::Left if takes(left, right) => return left.clone(),
        Kind::Inner | Kind::Left => Some(left),
        Kind::Right => Some(right),
        Kind::Full => None,
    };
    match plain {
        Some(column) if same => column.clone(),
        Some(column) => {
            let takes_right = std::ptr::eq(column, right);
            Column {
                read: exprs::one_of_types(takes_right, &left.read, &right.read),
                ty: None,
                origin: None,
                name: left.name.clone(),
            }
        }
        None => Column {
            read: exprs::coalesce(&left.read, &right.read),
            ty: left.ty.filter(|_| same),
            origin: None,
            name: left.name.clone(),
        },
    }
}
