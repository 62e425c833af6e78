//! `CREATE INDEX` from its syntax tree.

use quorate_syntax::names::column_name;
use quorate_syntax::print::ToSql;
use quorate_types::error::SqlResult;
use sqlparser::ast::{self, Expr, IndexColumn, IndexType};

use crate::ddl_parse::{folded, object_name};
use crate::defs::Method;
use crate::expressions::columns_in;
use crate::indexes::{NewExpression, NewIndex, NewPart, PartOf};

fn expression(expr: &Expr) -> NewExpression {
    NewExpression { sql: expr.to_sql(), columns: columns_in(expr), ty: None }
}

fn part(column: &IndexColumn) -> SqlResult<NewPart> {
    let mut expr = &column.column.expr;
    while let Expr::Nested(inner) = expr {
        expr = inner;
    }
    let of = match expr {
        Expr::Identifier(ident) => PartOf::Column(folded(ident)),
        expr => {
            let name = column_name(expr);
            let name = if name == "?column?" { String::from("expr") } else { name };
            PartOf::Expression(expression(expr), name)
        }
    };
    let options = &column.column.options;
    let class = column.operator_class.as_ref().map(ToSql::to_sql);
    let descending = options.asc == Some(false);
    Ok(NewPart { of, descending, nulls_first: options.nulls_first, class })
}

/// The index that a statement makes.
pub(super) fn new_index(create: &ast::CreateIndex) -> SqlResult<NewIndex> {
    let parts = create.columns.iter().map(part).collect::<SqlResult<_>>()?;
    let unlike = !matches!(create.using, None | Some(IndexType::BTree | IndexType::Hash));
    Ok(NewIndex {
        online: false,
        // How `ON ONLY` is spelled for the parser.
        only: create.concurrently,
        name: create.name.as_ref().map(object_name).transpose()?,
        if_not_exists: create.if_not_exists,
        unique: create.unique,
        table: object_name(&create.table_name)?,
        parts,
        include: create.include.iter().map(folded).collect(),
        predicate: create.predicate.as_ref().map(expression),
        nulls_equal: create.nulls_distinct == Some(false),
        hash: create.using == Some(IndexType::Hash),
        noted: unlike.then(|| definition(create)),
        inverted: match create.using {
            Some(IndexType::GIN) => Some(Method::Gin),
            Some(IndexType::GiST) => Some(Method::Gist),
            _ => None,
        },
        rebuilds: false,
    })
}

/// What follows the table's name.
fn definition(create: &ast::CreateIndex) -> String {
    let list = |parts: Vec<String>| parts.join(", ");
    let columns = list(create.columns.iter().map(ToSql::to_sql).collect());
    let using = create.using.as_ref().map_or_else(String::new, ToSql::to_sql);
    let mut text = format!("USING {} ({columns})", using.to_lowercase());
    if !create.include.is_empty() {
        let include = list(create.include.iter().map(ToSql::to_sql).collect());
        text.push_str(&format!(" INCLUDE ({include})"));
    }
    if let Some(predicate) = &create.predicate {
        text.push_str(&format!(" WHERE {predicate}", predicate = predicate.to_sql()));
    }
    text
}
