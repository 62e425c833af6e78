//! Finds the parser of a statement.

use quorate_catalog::names::reader::Reader;
use quorate_catalog::names::syntax::written_name;
use quorate_syntax::tokens::word;
use quorate_syntax::tree::tree;
use quorate_syntax::{ddl_spelling, spelling};
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::ast::{ObjectType, Statement};
use sqlparser::tokenizer::TokenWithSpan;

use crate::constraints::exclusion_syntax;
use crate::indexes::IndexOp;
use crate::statement::{DdlOp, Parsed};
use crate::tables::recording::Recording;
use crate::tables::syntax::{create_table, truncate};
use crate::tables::{TableOp, like};
use crate::types::syntax::create_domain;
use crate::types::{NewKind, TypeOp};
use crate::{
    collations, comments, databases, extensions, grants, indexes, listed, policies, roles,
    routines, schemas, sequences, tables, triggers, types, views,
};

/// The DDL operation of a statement; `None` if it is no DDL of ours.
pub fn ddl_op(statement: &Statement) -> SqlResult<Option<DdlOp>> {
    Ok(Some(match statement {
        Statement::CreateTable(create) => create_table(create)?,
        Statement::CreateIndex(create) => {
            DdlOp::Index(IndexOp::Create(indexes::syntax::new_index(create)?))
        }
        // Dropped rows are never kept, which is what `PURGE` asks for. An index's name is unique
        // without its table.
        #[rustfmt::skip]
        Statement::Drop {
            object_type, if_exists, names: objects, cascade, temporary, restrict: _, purge: _,
            table: _,
        } => {
let if_exists = *if_exists;
let cascade = *cascade;
            match object_type {
                _ if *temporary => return Err(SqlError::unsupported("DROP TEMPORARY")),
                ObjectType::Table => {
                    let names = objects.iter().map(written_name).collect::<SqlResult<_>>()?;
                    DdlOp::Table(TableOp::Drop{ names, if_exists, cascade })
                }
                ObjectType::Index => {
                    let names = objects.iter().map(written_name).collect::<SqlResult<_>>()?;
                    DdlOp::Index(IndexOp::Drop{ names, if_exists, cascade })
                }
                other => return Err(SqlError::unsupported(format_args!("DROP {other}"))),
            }
        }
        Statement::Truncate(statement) => truncate(statement)?,
        other => return types::syntax::type_statement(other),
    }))
}

/// Whether the statement is DDL, which is parsed at once.
pub fn is_ddl(tokens: &[TokenWithSpan]) -> bool {
    let first = tokens.first().and_then(word);
    matches!(first.as_deref(), Some("create" | "drop" | "truncate" | "alter"))
}

/// What follows `CREATE DOMAIN`; `None` if it is another statement.
pub fn after_create_domain(tokens: &[TokenWithSpan]) -> Option<Vec<TokenWithSpan>> {
    let is = |at: usize, wanted: &str| tokens.get(at).and_then(word).as_deref() == Some(wanted);
    (is(0, "create") && is(1, "domain")).then(|| tokens[2..].to_vec())
}

/// DDL that sqlparser reads, once what it lacks is taken out; `None` if it is none of ours.
pub fn parsed(tokens: &[TokenWithSpan], whole: &str) -> SqlResult<Option<DdlOp>> {
    let is_unlogged = tokens.get(1).and_then(word).as_deref() == Some("unlogged");
    let (mut tokens, parse) = (tokens.to_vec(), |tokens: &[TokenWithSpan]| parsed(tokens, whole));
    let excluding = exclusion_syntax::take(&mut tokens, whole, &parse)?;
    let mut tokens = ddl_spelling::known(&tokens, whole)?;
    let identities = sequences::syntax::take_identities(&mut tokens, whole)?;
    let likes = like::take(&mut tokens, whole)?;
    if let Some(mut rest) = after_create_domain(&tokens) {
        let collation = collations::syntax::take(&mut rest, whole)?;
        let mut op = create_domain(spelling::known(rest)?)?;
        if let DdlOp::Type(TypeOp::Create { kind: NewKind::Domain { ty, .. }, .. }) = &mut op {
            ty.collate(collation);
        }
        return Ok(Some(op));
    }
    let Some(mut op) = ddl_op(&tree(&tokens, whole)?)? else { return Ok(None) };
    if let DdlOp::Table(TableOp::Create { name, checks, partitioning: Some(_), .. }) = &op
        && checks.iter().any(|check| check.no_inherit)
    {
        return Err(crate::messages::no_inherit(name));
    }
    op.identity_options().into_iter().zip(identities).for_each(|(options, given)| *options = given);
    if let DdlOp::Table(TableOp::Create { likes: taken, exclusions, options, .. }) = &mut op {
        options.recordings.extend(is_unlogged.then_some(Recording::Unlogged(true)));
        taken.extend(likes);
        *exclusions = excluding;
    }
    Ok(Some(op))
}

/// Reads what follows the first word of a statement. Gives `None` for another kind of object.
type Parser = fn(&str, &mut Reader<'_>) -> SqlResult<Option<DdlOp>>;

/// The parsers that read `CREATE`, `ALTER` and `DROP` from their tokens.
const PARSERS: [Parser; 12] = [
    views::syntax::statement,
    sequences::syntax::statement,
    schemas::syntax::statement,
    databases::syntax::statement,
    roles::syntax::statement,
    types::syntax::statement,
    routines::syntax::statement,
    triggers::syntax::statement,
    policies::syntax::statement,
    collations::syntax::statement,
    extensions::syntax::statement,
    listed::syntax::statement,
];

/// The statement that begins with a word, unless it is one for [`from_tree`] or no schema change.
pub fn from_tokens(first: &str, r: &mut Reader<'_>) -> SqlResult<Option<Parsed>> {
    match first {
        "grant" | "revoke" => return grants::syntax::grant(first == "revoke", r).map(Some),
        "reassign" => return grants::syntax::reassign(r).map(Some),
        "comment" => return Ok(Some(Parsed::Change(comments::syntax::comment(r)?))),
        "alter" => {
            for read in [grants::syntax::owner, grants::syntax::default_privileges] {
                r.at = 1;
                if let Some(parsed) = read(r)? {
                    return Ok(Some(parsed));
                }
            }
        }
        "create" | "drop" | "refresh" => {}
        _ => return Ok(None),
    }
    for read in PARSERS {
        r.at = 1;
        if let Some(op) = read(first, r)? {
            return Ok(Some(Parsed::Change(op)));
        }
    }
    r.at = 1;
    Ok(None)
}

/// A schema change that sqlparser reads, wholly or in part; `None` if it is none of ours.
pub fn from_tree(tokens: &[TokenWithSpan], whole: &str) -> SqlResult<Option<DdlOp>> {
    let parse = |tokens: &[TokenWithSpan]| parsed(tokens, whole);
    let mut r = Reader::new(tokens, whole);
    if r.take("alter")
        && let Some(op) = tables::alter_syntax::statement(&mut r, &parse)?
    {
        return Ok(Some(op));
    }
    parse(tokens)
}
