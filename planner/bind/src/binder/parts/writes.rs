//! The parts of `INSERT`, `UPDATE` and `DELETE`.

use quorate_syntax::lacking::refuse_present;
use quorate_syntax::spelling::Overriding;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::ast;

pub struct Insert<'q> {
    pub table: &'q ast::ObjectName,
    pub alias: Option<&'q ast::Ident>,
    pub columns: &'q [ast::ObjectName],
    pub overriding: Overriding,
    pub source: Option<&'q ast::Query>,
    pub conflict: Option<&'q ast::OnConflict>,
    pub returning: Option<&'q [ast::SelectItem]>,
}

impl<'q> Insert<'q> {
    pub fn of(insert: &'q ast::Insert) -> SqlResult<Self> {
        #[rustfmt::skip]
        let ast::Insert {
            table: ast::TableObject::TableName(table), table_alias, columns, or, source, on,
            returning, output, assignments, after_columns, multi_table_into_clauses,
            multi_table_when_clauses, ignore: false, overwrite: false, replace_into: false,
            partitioned: None, priority: None, insert_alias: None, settings: None,
            format_clause: None, multi_table_insert_type: None, multi_table_else_clause: None,
            insert_token: _, optimizer_hints: _, into: _, has_table_keyword: _,
        } = insert else {
            return Err(SqlError::unsupported("this form of INSERT"));
        };
        let has_one_table =
            multi_table_into_clauses.is_empty() && multi_table_when_clauses.is_empty();
        refuse_present(&[
            (output.is_some(), "OUTPUT"),
            (!assignments.is_empty(), "INSERT with SET"),
            (!after_columns.is_empty() || !has_one_table, "this form of INSERT"),
        ])?;
        let conflict = match on {
            None => None,
            Some(ast::OnInsert::OnConflict(conflict)) => Some(conflict),
            Some(_) => return Err(SqlError::unsupported("ON DUPLICATE KEY")),
        };
        let alias = table_alias.as_ref();
        Ok(Self {
            table,
            alias: alias.map(|ast::TableAliasWithoutColumns { alias, explicit: _ }| alias),
            columns,
            overriding: Overriding::of(*or),
            source: source.as_deref(),
            conflict,
            returning: returning.as_deref(),
        })
    }
}

pub struct Update<'q> {
    pub table: &'q ast::TableFactor,
    pub assignments: &'q [ast::Assignment],
    pub from: &'q [ast::TableWithJoins],
    pub selection: Option<&'q ast::Expr>,
    pub returning: Option<&'q [ast::SelectItem]>,
}

impl<'q> Update<'q> {
    pub fn of(update: &'q ast::Update) -> SqlResult<Self> {
        use ast::UpdateTableFromKind::{AfterSet, BeforeSet};
        #[rustfmt::skip]
        let ast::Update {
            table: ast::TableWithJoins { relation: table, joins }, assignments, from, selection,
            returning, output, or, order_by, limit, update_token: _, optimizer_hints: _,
        } = update;
        refuse_present(&[
            (output.is_some(), "OUTPUT"),
            (!joins.is_empty() || or.is_some(), "this form of UPDATE"),
            (!order_by.is_empty() || limit.is_some(), "UPDATE with ORDER BY or LIMIT"),
        ])?;
        let from = from.as_ref().map_or(&[][..], |(BeforeSet(items) | AfterSet(items))| items);
        let (selection, returning) = (selection.as_ref(), returning.as_deref());
        Ok(Self { table, assignments, from, selection, returning })
    }
}

pub struct Delete<'q> {
    pub table: &'q ast::TableFactor,
    pub using: &'q [ast::TableWithJoins],
    pub selection: Option<&'q ast::Expr>,
    pub returning: Option<&'q [ast::SelectItem]>,
}

impl<'q> Delete<'q> {
    pub fn of(delete: &'q ast::Delete) -> SqlResult<Self> {
        #[rustfmt::skip]
        let ast::Delete {
            from: ast::FromTable::WithFromKeyword(from) | ast::FromTable::WithoutKeyword(from),
            using, selection, returning, tables, output, order_by, limit, delete_token: _,
            optimizer_hints: _,
        } = delete;
        let [ast::TableWithJoins { relation: table, joins }] = from.as_slice() else {
            return Err(SqlError::syntax("DELETE names one table"));
        };
        refuse_present(&[
            (output.is_some(), "OUTPUT"),
            (!joins.is_empty() || !tables.is_empty(), "this form of DELETE"),
            (!order_by.is_empty() || limit.is_some(), "DELETE with ORDER BY or LIMIT"),
        ])?;
        let (using, selection) = (using.as_deref().unwrap_or_default(), selection.as_ref());
        Ok(Self { table, using, selection, returning: returning.as_deref() })
    }
}
