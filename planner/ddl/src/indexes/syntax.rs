//! `CREATE INDEX` from its syntax tree.

use quorate_catalog::expressions::columns_in;
use quorate_catalog::indexes::Method;
use quorate_catalog::names::syntax::{folded, written_name};
use quorate_catalog::tables::options::invalid;
use quorate_catalog::tables::recorded::Parameters;
use quorate_syntax::lacking::refuse_present;
use quorate_syntax::names::column_name;
use quorate_syntax::print::ToSql;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::ast::{self, Expr, IndexColumn, IndexType};

use super::{NewExpression, NewIndex, NewPart, PartOf};
use crate::tables::options::parameter_value;

fn expression(expr: &Expr) -> NewExpression {
    NewExpression { sql: expr.to_sql(), columns: columns_in(expr), ty: None }
}

fn part(column: &IndexColumn) -> SqlResult<NewPart> {
    let IndexColumn { column: ast::OrderByExpr { expr, options, with_fill }, operator_class } =
        column;
    refuse_present(&[(with_fill.is_some(), "WITH FILL")])?;
    let mut expr = expr;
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
    let class = operator_class.as_ref().map(ToSql::to_sql);
    let descending = options.asc == Some(false);
    Ok(NewPart { of, descending, nulls_first: options.nulls_first, class, collation: None })
}

/// The storage parameters after `WITH`. One that stands alone is switched on.
fn parameters(given: &[Expr]) -> SqlResult<Parameters> {
    let mut parameters = Parameters::default();
    for parameter in given {
        match parameter {
            Expr::Identifier(name) => parameters.set(&folded(name), Some("true")),
            Expr::BinaryOp { left, op: ast::BinaryOperator::Eq, right }
                if let Expr::Identifier(name) = &**left =>
            {
                parameters.set(&folded(name), Some(&parameter_value(right)));
            }
            other => return Err(invalid(format!("unrecognized parameter \"{other}\""))),
        }
    }
    Ok(parameters)
}

/// The index that a statement makes.
pub(crate) fn new_index(create: &ast::CreateIndex) -> SqlResult<NewIndex> {
    // The options of other databases change no result.
    #[rustfmt::skip]
    let ast::CreateIndex {
        name, table_name, using, columns, unique, concurrently, if_not_exists, include,
        nulls_distinct, predicate, with, index_options: _, alter_options: _,
    } = create;
    let parts = columns.iter().map(part).collect::<SqlResult<_>>()?;
    let unlike = !matches!(using, None | Some(IndexType::BTree | IndexType::Hash));
    if let (true, true, Some(method)) = (*unique, unlike, using) {
        let method = method.to_string().to_lowercase();
        let message = format!("access method \"{method}\" does not support unique indexes");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    Ok(NewIndex {
        online: false,
        // How `ON ONLY` is spelled for the parser.
        only: *concurrently,
        name: name.as_ref().map(written_name).transpose()?.map(|name| name.local().to_owned()),
        if_not_exists: *if_not_exists,
        unique: *unique,
        table: written_name(table_name)?,
        parts,
        include: include.iter().map(folded).collect(),
        predicate: predicate.as_ref().map(expression),
        nulls_equal: *nulls_distinct == Some(false),
        parameters: parameters(with)?,
        hash: *using == Some(IndexType::Hash),
        noted: unlike.then(|| definition(create)),
        inverted: match using {
            Some(IndexType::GIN) => Some(Method::Gin),
            Some(IndexType::GiST) => Some(Method::Gist),
            Some(IndexType::SPGiST) => Some(Method::SpGist),
            Some(IndexType::BRIN) => Some(Method::Brin),
            Some(IndexType::Custom(name)) if folded(name) == "hnsw" => Some(Method::Hnsw),
            Some(IndexType::Custom(name)) if folded(name) == "ivfflat" => Some(Method::IvfFlat),
            _ => None,
        },
        rebuilds: false,
        unattached: Box::default(),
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
