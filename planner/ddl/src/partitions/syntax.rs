//! Reads partition keys, bounds, `ATTACH PARTITION` and `DETACH PARTITION`.

use quorate_catalog::names::reader::{ReadObjects, Reader};
use quorate_catalog::partitions::{Bound, Edge, Partitioning, Strategy, key_sql};
use quorate_syntax::dialect::Postgres;
use quorate_syntax::print::ToSql;
use quorate_syntax::tokens::parser_error;
use quorate_syntax::walk;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use sqlparser::ast::{self, Statement};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::statement::DdlOp;
use crate::tables::{Alteration, TableOp};

/// `PARTITION BY`, which the parser takes for a call.
pub(crate) fn partitioning(by: &ast::Expr) -> SqlResult<Partitioning> {
    let ast::Expr::Function(call) = by else {
        return Err(SqlError::syntax(format!("syntax error at or near \"{by}\"")));
    };
    let strategy = match call.name.to_string().to_lowercase().as_str() {
        "range" => Strategy::Range,
        "list" => Strategy::List,
        "hash" => Strategy::Hash,
        other => {
            let message = format!("unrecognized partitioning strategy \"{other}\"");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
    };
    let ast::FunctionArguments::List(list) = &call.args else {
        return Err(SqlError::syntax("a partition key is expected"));
    };
    let key = |arg: &ast::FunctionArg| match arg {
        _ if walk::queries(arg) > 0 => {
            let message = "cannot use subquery in partition key expression";
            Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
        }
        ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(expr)) => Ok(key_sql(expr)),
        other => Err(SqlError::syntax(format!("syntax error at or near \"{other}\""))),
    };
    let keys = list.args.iter().map(key).collect::<SqlResult<Vec<_>>>()?;
    if strategy == Strategy::List && keys.len() != 1 {
        let message = "cannot use \"list\" partition strategy with more than one column";
        return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    Ok(Partitioning { strategy, keys, computed_in: quorate_catalog::meanings::CURRENT })
}

/// The rows of a partition.
pub(crate) fn bound_of(bound: &ast::ForValues) -> SqlResult<Bound> {
    let edge = |value: &ast::PartitionBoundValue| match value {
        ast::PartitionBoundValue::MinValue => Edge::Min,
        ast::PartitionBoundValue::MaxValue => Edge::Max,
        ast::PartitionBoundValue::Expr(expr) => Edge::Value(expr.to_sql()),
    };
    Ok(match bound {
        ast::ForValues::Default => Bound::Default,
        ast::ForValues::In(values) => Bound::List(values.iter().map(ToSql::to_sql).collect()),
        ast::ForValues::From { from, to } => {
            Bound::Range(from.iter().map(edge).collect(), to.iter().map(edge).collect())
        }
        ast::ForValues::With { modulus, remainder } => Bound::Hash(*modulus, *remainder),
    })
}

/// Parses a partition bound from its tokens.
pub fn partition_bound(tokens: &[TokenWithSpan]) -> SqlResult<Bound> {
    let words = ["create", "table", "p", "partition", "of", "t"]
        .map(|word| TokenWithSpan::wrap(Token::make_word(word, None)));
    let tokens = words.into_iter().chain(tokens.iter().cloned()).collect();
    let mut parser = Parser::new(&Postgres).with_tokens_with_locations(tokens);
    match &parser.parse_statement().map_err(parser_error)? {
        Statement::CreateTable(create) if let Some(bound) = &create.for_values => bound_of(bound),
        _ => Err(SqlError::syntax("the bound of a partition is expected")),
    }
}

/// `ATTACH PARTITION` and `DETACH PARTITION`, as alterations of the partition. `IF EXISTS` is about
/// the parent: see [`DdlOp::checked_against_partitions`].
pub(crate) fn of_partition(
    r: &mut Reader<'_>,
    parent: &QualifiedName,
    if_exists: bool,
) -> SqlResult<Option<DdlOp>> {
    let attaches = r.take_all(&["attach", "partition"]);
    if !attaches && !r.take_all(&["detach", "partition"]) {
        return Ok(None);
    }
    let table = r.object()?;
    let parent = parent.to_owned();
    let alteration = match attaches {
        true => Alteration::Attach(parent, partition_bound(r.rest())?.into()),
        false => Alteration::Detach(parent),
    };
    if !r.take("concurrently") && r.take("finalize") {
        let name = table.local();
        let message = format!("cannot complete detaching partition \"{name}\"");
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail("There's no pending concurrent detach."));
    }
    r.end()?;
    Ok(Some(DdlOp::Table(TableOp::Alter { table, if_exists, alterations: vec![alteration] })))
}
