//! SQL text that the catalog keeps, after something that it names has got another name.

use std::ops::ControlFlow;

use quorate_syntax::dialect::Postgres;
use quorate_syntax::names::folded;
use quorate_syntax::print::ToSql;
use quorate_syntax::tokens::{parser_error, tokenize};
use quorate_syntax::walk;
use quorate_types::error::SqlResult;
use quorate_types::full_name::{self, in_schema, local, sql_with_schema};
use sqlparser::ast::{
    ArrayElemTypeDef, DataType, Expr, Ident, ObjectName, TableAlias, TableFactor, Value, VisitorMut,
};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::Token;

use crate::expressions::{self, may_contain, quoted};

fn full(name: &ObjectName) -> String {
    let parts: Vec<String> = name.0.iter().filter_map(|part| part.as_ident()).map(folded).collect();
    match parts.as_slice() {
        [.., schema, name] => in_schema(schema, name),
        alone => alone.concat(),
    }
}

/// A query in which each use of a relation has an alias, and is changed.
fn with_uses(sql: &str, relation: &str, change: impl Fn(&mut TableFactor)) -> SqlResult<String> {
    struct Uses<'a, F>(&'a str, F);
    impl<F: Fn(&mut TableFactor)> VisitorMut for Uses<'_, F> {
        type Break = ();

        fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
            if let TableFactor::Table { name, alias, args: None, .. } = factor
                && full(name) == self.0
            {
                let name = Ident::with_quote('"', local(self.0));
                alias.get_or_insert(TableAlias { explicit: true, name, columns: vec![], at: None });
                self.1(factor);
            }
            ControlFlow::Continue(())
        }
    }
    let mut tree = Parser::new(&Postgres)
        .try_with_sql(sql)
        .map_err(parser_error)?
        .parse_statement()
        .map_err(parser_error)?;
    let _: ControlFlow<()> = walk::visit_mut(&mut tree, &mut Uses(relation, change));
    Ok(tree.to_sql())
}

/// A query with another name for a relation.
pub(super) fn of_relation(sql: &str, from: &str, to: &str) -> SqlResult<String> {
    let (schema, own) = full_name::parts(to);
    with_uses(sql, from, |factor| {
        if let TableFactor::Table { name, .. } = factor {
            *name = [schema, own].map(|part| Ident::with_quote('"', part)).to_vec().into();
        }
    })
}

/// A query that reads a relation through a subquery, in which a column has its old name. Columns
/// that the query cannot mean are left out, so that they can still be dropped.
pub(super) fn of_column(
    sql: &str,
    relation: &str,
    columns: &[&str],
    (from, to): (&str, &str),
) -> SqlResult<String> {
    let tokens = tokenize(sql)?;
    let count = |name: &str| {
        let is =
            |token: &Token| matches!(token, Token::Word(w) if w.value.eq_ignore_ascii_case(name));
        tokens.iter().filter(|token| is(&token.token)).count()
    };
    let star = tokens.windows(2).any(|w| w[1].token == Token::Mul && w[0].token != Token::LParen);
    let all = star || count("natural") > 0 || has_whole_rows(sql, relation)?;
    if !columns.contains(&from) || !(all || count(from) + count(to) > 0) {
        return Ok(sql.to_owned());
    }
    let meant = columns.iter().filter(|name| all || **name == from || count(name) > 0);
    let item = |name: &&str| match *name == from {
        true => format!("{} AS {}", quoted(to), quoted(from)),
        false => quoted(name),
    };
    let list = meant.map(item).collect::<Vec<_>>().join(", ");
    let inner = format!("SELECT {list} FROM {}", sql_with_schema(relation));
    let inner = Parser::new(&Postgres)
        .try_with_sql(&inner)
        .map_err(parser_error)?
        .parse_query()
        .map_err(parser_error)?;
    with_uses(sql, relation, |factor| {
        if let TableFactor::Table { alias, .. } = factor {
            let (subquery, alias) = (inner.clone(), alias.take());
            *factor = TableFactor::Derived { lateral: false, subquery, alias, sample: None };
        }
    })
}

/// Whether a query may take a relation's rows as values, or its columns by their places.
fn has_whole_rows(sql: &str, relation: &str) -> SqlResult<bool> {
    let named = expressions::columns_of(&format!("({sql}\n)"));
    let found = std::cell::Cell::new(false);
    with_uses(sql, relation, |factor| {
        if let TableFactor::Table { alias: Some(alias), .. } = factor
            && (!alias.columns.is_empty() || named.contains(&folded(&alias.name)))
        {
            found.set(true);
        }
    })?;
    Ok(found.get())
}

/// Changes the parts of an expression or query. Text in which nothing changes stays as written.
fn rewrite(sql: &mut String, mut change: impl FnMut(&mut Expr)) -> SqlResult<()> {
    let before = expressions::parse(&format!("({sql}\n)"))?;
    let mut after = before.clone();
    let _: ControlFlow<()> = walk::expressions_mut(&mut after, |part| {
        change(part);
        ControlFlow::Continue(())
    });
    if after != before {
        let text = after.to_sql();
        text[1..text.len() - 1].clone_into(sql);
    }
    Ok(())
}

/// The name in a cast to a user's type, or to its arrays.
fn cast_to<'a>(ty: &'a mut DataType, wanted: &str) -> Option<&'a mut ObjectName> {
    match ty {
        DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => cast_to(element, wanted),
        DataType::Custom(name, _) if full(name) == wanted => Some(name),
        _ => None,
    }
}

/// Casts name a type by its new name.
pub(super) fn of_type(sql: &mut String, from: &str, to: &str) -> SqlResult<()> {
    if !may_contain(sql, local(from)) {
        return Ok(());
    }
    let to = Parser::new(&Postgres)
        .try_with_sql(&full_name::sql(to))
        .map_err(parser_error)?
        .parse_object_name(false)
        .map_err(parser_error)?;
    rewrite(sql, |part| {
        if let Expr::Cast { data_type, .. } = part
            && let Some(name) = cast_to(data_type, from)
        {
            name.clone_from(&to);
        }
    })
}

/// A label has its new name where it is cast to its type, or compared with a column of that type.
pub(super) fn of_label(
    sql: &mut String,
    (ty, columns): (&str, &[String]),
    (from, to): (&str, &str),
) -> SqlResult<()> {
    if !may_contain(sql, from) {
        return Ok(());
    }
    let relabel = |part: &mut Expr| {
        if let Expr::Value(value) = part
            && value.value == Value::SingleQuotedString(from.to_owned())
        {
            value.value = Value::SingleQuotedString(to.to_owned());
        }
    };
    let is_of = |part: &Expr| expressions::column(part).is_some_and(|name| columns.contains(&name));
    rewrite(sql, |part| match part {
        Expr::Cast { expr, data_type, .. } => cast_to(data_type, ty).map_or((), |_| relabel(expr)),
        Expr::BinaryOp { left, right, .. } if is_of(left) => relabel(right),
        Expr::BinaryOp { left, right, .. } if is_of(right) => relabel(left),
        Expr::InList { expr, list, .. } if is_of(expr) => list.iter_mut().for_each(relabel),
        _ => {}
    })
}
