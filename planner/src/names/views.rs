//! Views in FROM: each is the query that it was made of, which sees nothing of the one around, and
//! tables as they were then.

use quorate_catalog::{ObjectId, TableDef};
use quorate_syntax::names::folded;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::full_name;
use sqlparser::ast::{ObjectName, Query, TableAlias, TableAliasColumnDef};

use super::Binder;
use super::from::new_alias;
use super::output::Origin;
use super::scope::{Level, Tables, ident};

impl Binder<'_> {
    /// The query of a view and its columns; `None` if the name is of none.
    pub(super) fn view(
        &self,
        name: &ObjectName,
        alias: &mut Option<TableAlias>,
        level: &Level<'_>,
    ) -> SqlResult<Option<(Query, Tables)>> {
        let parts: Vec<String> =
            name.0.iter().filter_map(|part| part.as_ident()).map(folded).collect();
        let (schema, table) = match parts.as_slice() {
            [table] if level.with_query(table).is_none() => (None, table),
            [schema, table] => (Some(schema.as_str()), table),
            [database, schema, table] if database == self.names.database() => {
                (Some(schema.as_str()), table)
            }
            _ => return Ok(None),
        };
        let Some((view, mut query)) = self.names.view(schema, table)? else { return Ok(None) };
        self.reads(view.id, view.columns.len());
        let outermost = Level::default();
        self.inside.borrow_mut().push(view.clone());
        let columns = self.query(&mut query, &Level::within(&outermost));
        self.inside.borrow_mut().pop();
        let mut columns = columns?;
        for (i, (column, own)) in columns.iter_mut().zip(&view.columns).enumerate() {
            let column_no = i16::try_from(i + 1).unwrap_or(i16::MAX);
            column.origin = Some(Origin { table_oid: view.id.oid(), column_no });
            column.ty = Some(own.ty);
        }
        let named = alias.is_some();
        let own = alias.get_or_insert_with(|| new_alias(table));
        let mut names: Vec<TableAliasColumnDef> = view
            .columns
            .iter()
            .map(|column| TableAliasColumnDef { name: ident(&column.name), data_type: None })
            .collect();
        let given = std::mem::take(&mut own.columns);
        let more = given.len() > names.len();
        names.iter_mut().zip(&given).for_each(|(name, given)| name.clone_from(given));
        own.columns = if more { given } else { names };
        let parts = columns.len() > view.columns.len();
        let mut tables = self.aliased(own, columns)?;
        if parts && let Some(last) = tables.columns.pop() {
            // The partition that a row is in.
            for relation in &mut tables.relations {
                relation.columns.pop();
                relation.tableoid = Some(last.read.clone());
            }
        }
        // Columns that it got later are not there for a view that reads it.
        let known = self.columns_then(view.id).map_or(usize::MAX, |limit| limit as usize);
        tables.columns.truncate(known);
        for relation in &mut tables.relations {
            relation.columns.truncate(known);
            match named {
                true => relation.hidden = Some(table.clone()).filter(|t| *t != relation.name),
                false => relation.schema = Some(full_name::parts(&view.name).0.to_owned()),
            }
        }
        Ok(Some((query, tables)))
    }

    /// The statement names a relation.
    pub(super) fn reads(&self, id: ObjectId, columns: usize) {
        if self.inside.borrow().len() > usize::from(self.names.inside.is_some()) {
            return;
        }
        let mut reads = self.names.reads.lock();
        if reads.iter().all(|(known, _)| *known != id) {
            reads.push((id, u32::try_from(columns).unwrap_or(u32::MAX)));
        }
    }

    /// Whether a column of a table is there for the query that is being bound.
    pub(super) fn knows(&self, table: &TableDef, column: &str) -> bool {
        match (self.columns_then(table.id), table.column_named(column)) {
            (Some(limit), Some(column)) => column.id.0 < limit,
            _ => true,
        }
    }

    /// How many columns a relation had when the view was made whose query is being bound.
    fn columns_then(&self, id: ObjectId) -> Option<u32> {
        let inside = self.inside.borrow();
        inside.last()?.reads.iter().find(|(read, _)| *read == id).map(|(_, limit)| *limit)
    }
}

/// `55000` for a materialized view that was never filled.
pub(super) fn refuse_unfilled(table: &TableDef) -> SqlResult<()> {
    match &table.materialized {
        Some(own) if !own.populated => {
            let message = format!("materialized view \"{}\" has not been populated", table.name);
            Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint("Use the REFRESH MATERIALIZED VIEW command."))
        }
        _ => Ok(()),
    }
}
