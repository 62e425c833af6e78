//! RETURNING: a query over the rows that a statement has written, and over what is carried along
//! with them. Its subqueries see the tables as they were before the statement.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, new_null_array};
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use quorate_batch::exec::values::{Rows, ValuesTable};
use quorate_catalog::TableDef;
use quorate_syntax::names::folded;
use quorate_syntax::print::ToSql;
use quorate_syntax::walk::{self, has_query};
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::ast::{Expr, SelectItem, Statement};

use super::plan::{parse_own, quoted};
use crate::names::returning::{Carried, bind, carried_name};
use crate::plan::OutColumn;
use crate::plan::build::{Build, OWN_TABLE, Scope};
use crate::plan::instance::Template;

/// A RETURNING clause that reads no table of the statement but the written one.
pub(super) struct Clause<'a> {
    table: &'a TableDef,
    alias: &'a str,
    items: Vec<SelectItem>,
    carried: Vec<Carried>,
}

/// A planned RETURNING clause.
#[derive(Debug)]
pub struct Returning {
    /// The clause's plan, over the rows written (or, for DELETE, removed).
    pub rows: Arc<Template>,
    /// The clause's columns.
    pub columns: Vec<OutColumn>,
    /// There are queries in it.
    pub reads_tables: bool,
    /// What follows the table's columns in those rows.
    carried: Vec<Carried>,
    input: SchemaRef,
}

/// Whether a list may mean the row before or after the statement by `old` or `new`.
pub fn names_versions(items: &[SelectItem], table: &TableDef) -> bool {
    let is_column = |name: &str| table.visible_columns().any(|column| column.name == name);
    let is_one = |name: &str| matches!(name, "old" | "new");
    items.iter().any(|item| {
        let star = item.to_string().to_lowercase().replace('"', "");
        let named = walk::expressions(item, |expr| match expr {
            Expr::Identifier(name) if is_one(&folded(name)) && !is_column(&folded(name)) => {
                ControlFlow::Break(())
            }
            Expr::CompoundIdentifier(names) if is_one(&folded(&names[0])) => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        });
        named.is_break() || star.strip_suffix(".*").is_some_and(is_one)
    })
}

fn joined(carried: &[Carried]) -> impl Iterator<Item = &String> {
    carried.iter().filter_map(|carried| match carried {
        Carried::Joined(sql) => Some(sql),
        Carried::Old(_) | Carried::New(_) => None,
    })
}

impl<'a> Clause<'a> {
    /// Finds what a list reads; `others` is what follows the table in FROM.
    pub fn new(
        build: &Build<'_>,
        (table, alias): (&'a TableDef, &'a str),
        items: Option<Vec<SelectItem>>,
        others: &str,
    ) -> SqlResult<Self> {
        let mut clause = Self { table, alias, items: items.unwrap_or_default(), carried: vec![] };
        let versions = names_versions(&clause.items, table);
        if (versions || !others.is_empty() && !clause.items.is_empty())
            && let Statement::Query(mut query) = clause.query(others)?
        {
            build.around.put_around(&mut query)?;
            let names = build.names(Scope::of(clause.input(vec![])).own);
            (clause.items, clause.carried) = bind(*query, table, versions, &names)?;
        }
        Ok(clause)
    }

    fn query(&self, others: &str) -> SqlResult<Statement> {
        let list: Vec<_> = self.items.iter().map(ToSql::to_sql).collect();
        let (list, alias) = (list.join(", "), quoted(self.alias));
        parse_own(&format!("SELECT {list} FROM {OWN_TABLE} AS {alias}{others}"))
    }

    fn input(&self, carried: Vec<Field>) -> ValuesTable {
        let shown = self.table.visible_columns().map(|c| c.ty.field(&c.name, c.nullable));
        let schema = Arc::new(Schema::new(shown.chain(carried).collect::<Vec<_>>()));
        ValuesTable { schema, rows: Rows::Input(None) }
    }

    /// What the select list of the statement's own query has to end with.
    pub fn joined_columns(&self) -> String {
        let columns = joined(&self.carried).enumerate();
        columns.map(|(i, sql)| format!(", {sql} AS {}", carried_name(i))).collect()
    }

    /// The clause's plan, once the statement's query is planned; `None` if the statement returns
    /// nothing.
    pub fn plan(self, build: &mut Build<'_>, source: &Template) -> SqlResult<Option<Returning>> {
        if self.items.is_empty() {
            return Ok(None);
        }
        let given = source.schema().fields();
        let mut given = given[given.len() - joined(&self.carried).count()..].iter();
        let fields = self.carried.iter().enumerate().filter_map(|(i, carried)| {
            let field = match carried {
                Carried::Old(at) | Carried::New(at) => self.table.columns[*at].ty.field("", true),
                Carried::Joined(_) => given.next()?.as_ref().clone().with_nullable(true),
            };
            Some(field.with_name(carried_name(i)))
        });
        let rows = self.input(fields.collect());
        let input = Arc::clone(&rows.schema);
        let plan = build.logical(self.query("")?, Scope::of(rows).for_client())?;
        let rows = build.template(plan)?;
        let (columns, reads_tables) = (build.columns(&rows)?, has_query(&self.items));
        Ok(Some(Returning { rows, columns, reads_tables, carried: self.carried, input }))
    }
}

impl Returning {
    /// The clause's input, built from the rows before and after the statement and those of its
    /// query.
    pub(super) fn input(
        &self,
        table: &TableDef,
        [old, new]: [Option<&RecordBatch>; 2],
        source: &RecordBatch,
    ) -> SqlResult<RecordBatch> {
        let written = new.or(old).ok_or_else(|| SqlError::internal("no row was written"))?;
        let shown = table.columns.iter().zip(written.columns()).filter(|(c, _)| !c.hidden);
        let mut given =
            source.columns()[source.num_columns() - joined(&self.carried).count()..].iter();
        let version = |rows: Option<&RecordBatch>, at: usize| match rows {
            Some(rows) => Arc::clone(rows.column(at)),
            None => new_null_array(written.column(at).data_type(), written.num_rows()),
        };
        let carried = self.carried.iter().filter_map(|carried| match carried {
            Carried::Old(at) => Some(version(old, *at)),
            Carried::New(at) => Some(version(new, *at)),
            Carried::Joined(_) => given.next().cloned(),
        });
        let columns = shown.map(|(_, values)| Arc::clone(values)).chain(carried).collect();
        Ok(RecordBatch::try_new(Arc::clone(&self.input), columns)?)
    }
}
