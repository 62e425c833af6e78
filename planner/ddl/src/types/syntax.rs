//! Reads the statements on types and domains.

use quorate_catalog::names::reader::{DropOptions, ReadObjects, Reader};
use quorate_catalog::names::syntax::{folded, written, written_name};
use quorate_catalog::routines::lookup::WrittenType;
use quorate_catalog::types::written::written_data_type;
use quorate_catalog::{DefaultExpr, routines};
use quorate_syntax::dialect::Postgres;
use quorate_syntax::print::ToSql;
use quorate_syntax::spelling;
use quorate_syntax::tokens::{self, parser_error};
use quorate_types::PgType;
use quorate_types::enums::Side;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::ast::{
    self, AlterTypeAddValuePosition, AlterTypeOperation, ColumnOption, Statement,
    UserDefinedTypeRepresentation,
};
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::{DropMode, FieldChange, NewKind, TypeAlteration, TypeOp};
use crate::constraints::NewCheck;
use crate::constraints::syntax::new_check;
use crate::statement::DdlOp;
use crate::tables::alter_syntax::alter_table;

/// The operation of an `ALTER` or of a statement on types; `None` if it is another one.
pub(crate) fn type_statement(statement: &Statement) -> SqlResult<Option<DdlOp>> {
    Ok(Some(match statement {
        Statement::AlterTable(alter) => alter_table(alter)?,
        Statement::CreateType { name, representation } => DdlOp::Type(TypeOp::Create {
            name: written_name(name)?,
            kind: kind_of(representation.as_ref())?,
        }),
        Statement::AlterType(ast::AlterType { name, operation }) => {
            let alteration = match operation {
                AlterTypeOperation::Rename(to) => TypeAlteration::Rename(folded(&to.new_name)),
                AlterTypeOperation::RenameValue(pair) => {
                    TypeAlteration::RenameLabel(pair.from.value.clone(), pair.to.value.clone())
                }
                AlterTypeOperation::AddValue(add) => TypeAlteration::AddLabel {
                    label: add.value.value.clone(),
                    if_not_exists: add.if_not_exists,
                    beside: add.position.as_ref().map(|position| match position {
                        AlterTypeAddValuePosition::Before(label) => {
                            (label.value.clone(), Side::Before)
                        }
                        AlterTypeAddValuePosition::After(label) => {
                            (label.value.clone(), Side::After)
                        }
                    }),
                },
            };
            DdlOp::Type(TypeOp::Alter { name: written_name(name)?, alteration, domain: false })
        }
        _ => return Ok(None),
    }))
}

/// `CREATE DOMAIN`, from the tokens after these words: what follows the name is what a column has,
/// with an `AS` between.
pub fn create_domain(mut tokens: Vec<TokenWithSpan>) -> SqlResult<DdlOp> {
    let word = |token: &TokenWithSpan| match &token.token {
        Token::Word(word) if word.quote_style.is_none() => word.value.to_lowercase(),
        _ => String::new(),
    };
    let after = tokens.iter().position(|token| token.token != Token::Period && word(token) == "as");
    if let Some(after) = after.filter(|after| *after <= 3) {
        tokens.remove(after);
    }
    // A schema before the name, which a column has none of.
    let mut schema = None;
    if tokens.get(1).is_some_and(|token| token.token == Token::Period) {
        schema = match &tokens[0].token {
            Token::Word(word) if word.quote_style.is_some() => Some(word.value.clone()),
            _ => Some(word(&tokens[0])),
        };
        tokens.drain(..2);
    }
    let mut parser = Parser::new(&Postgres).with_tokens_with_locations(tokens);
    let column = parser.parse_column_def().map_err(parser_error)?;
    if parser.peek_token().token != Token::EOF {
        let found = parser.peek_token().token;
        return Err(SqlError::syntax(format!("syntax error at or near \"{found}\"")));
    }
    let mut nullable = true;
    let mut default = None;
    let mut checks = Vec::new();
    for option in &column.options {
        match &option.option {
            ColumnOption::Null => {}
            ColumnOption::NotNull => nullable = false,
            ColumnOption::Default(expr) => default = Some(DefaultExpr { sql: expr.to_sql() }),
            ColumnOption::Check(check) => {
                checks.push(new_check(option.name.as_ref(), check)?);
            }
            other => return Err(SqlError::unsupported(format_args!("{other} of a domain"))),
        }
    }
    let ty = written_data_type(&column.data_type)?;
    let kind = NewKind::Domain { ty, nullable, default, checks };
    let parts: Vec<String> = schema.into_iter().chain([folded(&column.name)]).collect();
    Ok(DdlOp::Type(TypeOp::Create { name: written(&parts)?, kind }))
}

/// What `CREATE TYPE` makes.
fn kind_of(representation: Option<&UserDefinedTypeRepresentation>) -> SqlResult<NewKind> {
    match representation {
        Some(UserDefinedTypeRepresentation::Enum { labels }) => {
            Ok(NewKind::Enum(labels.iter().map(|label| label.value.clone()).collect()))
        }
        Some(UserDefinedTypeRepresentation::Composite { attributes }) => {
            let fields = attributes.iter().map(|attribute| {
                let ast::UserDefinedTypeCompositeAttributeDef { name, data_type, collation } =
                    attribute;
                let mut ty = written_data_type(data_type)?;
                ty.collate(collation.as_ref().map(written_name).transpose()?);
                Ok((folded(name), ty))
            });
            fields.collect::<SqlResult<_>>().map(NewKind::Composite)
        }
        _ => Err(SqlError::unsupported("a base type or a shell type")
            .with_hint("Use a domain, a composite type, an enum or a range.")),
    }
}

/// The statement after `CREATE`, `ALTER` or `DROP`; `None` if it is another one.
pub fn statement(verb: &str, r: &mut Reader<'_>) -> SqlResult<Option<DdlOp>> {
    let domain = r.take("domain");
    if !(domain || r.take("type")) {
        return Ok(None);
    }
    if verb == "create" {
        let Some(name) = r.object().ok().filter(|_| !domain) else { return Ok(None) };
        if !(r.take_all(&["as", "range"]) && r.take_token(&Token::LParen)) {
            return Ok(None);
        }
        let kind = NewKind::Range(super::ranges::options(r)?);
        return Ok(Some(DdlOp::Type(TypeOp::Create { name, kind })));
    }
    if verb == "drop" {
        let (names, DropOptions { if_exists, cascade }) = r.dropped()?;
        return Ok(Some(DdlOp::Type(TypeOp::Drop {
            names,
            mode: DropMode { if_exists, domain, cascade },
        })));
    }
    let name = r.object()?;
    let alteration = if r.take_all(&["set", "schema"]) {
        TypeAlteration::SetSchema(r.name()?)
    } else if domain {
        of_domain(r)?
    } else if r.take_all(&["rename", "attribute"]) {
        let from = r.name()?;
        let to = if r.take("to") { r.name()? } else { return Err(r.error()) };
        let _ = r.take("restrict") || r.take("cascade");
        TypeAlteration::RenameField(from, to)
    } else if tokens::is_word(r.tokens.get(r.at + 1), "attribute") {
        let changes = r.separated(field_change)?;
        TypeAlteration::Fields(changes)
    } else {
        return Ok(None);
    };
    r.end()?;
    Ok(Some(DdlOp::Type(TypeOp::Alter { name, alteration, domain })))
}

fn field_change(r: &mut Reader<'_>) -> SqlResult<FieldChange> {
    let ty = |r: &mut Reader<'_>| match routines::syntax::written_type(r)? {
        WrittenType::Plain(mut ty) if ty != PgType::Void.into() => {
            ty.collate(r.take("collate").then(|| r.object()).transpose()?);
            Ok(ty)
        }
        _ => Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, "a field has a pseudo-type")),
    };
    let change = if r.take_all(&["add", "attribute"]) {
        FieldChange::Add(r.name()?, ty(r)?)
    } else if r.take_all(&["drop", "attribute"]) {
        let if_exists = r.take_all(&["if", "exists"]);
        FieldChange::Drop(r.name()?, if_exists)
    } else if r.take_all(&["alter", "attribute"]) {
        let (name, _) = (r.name()?, r.take_all(&["set", "data"]));
        FieldChange::SetType(name, if r.take("type") { ty(r)? } else { return Err(r.error()) })
    } else {
        return Err(r.error());
    };
    let _ = r.take("restrict") || r.take("cascade");
    Ok(change)
}

fn of_domain(r: &mut Reader<'_>) -> SqlResult<TypeAlteration> {
    Ok(if r.take_all(&["rename", "to"]) {
        TypeAlteration::Rename(r.name()?)
    } else if r.take_all(&["set", "default"]) {
        TypeAlteration::SetDefault(Some(DefaultExpr { sql: expression(r.rest(), r.text)? }))
    } else if r.take_all(&["drop", "default"]) {
        TypeAlteration::SetDefault(None)
    } else if r.take_all(&["set", "not", "null"]) {
        TypeAlteration::SetNullable(false)
    } else if r.take_all(&["drop", "not", "null"]) {
        TypeAlteration::SetNullable(true)
    } else if r.take_all(&["drop", "constraint"]) {
        let if_exists = r.take_all(&["if", "exists"]);
        let name = r.name()?;
        let _ = r.take("restrict") || r.take("cascade");
        TypeAlteration::DropCheck(name, if_exists)
    } else if r.take_all(&["rename", "constraint"]) {
        let from = r.name()?;
        r.expect_word("to")?;
        TypeAlteration::RenameCheck(from, r.name()?)
    } else if r.take("add") {
        let name = r.take("constraint").then(|| r.name()).transpose()?;
        let opened = r.take("check") && r.take_token(&Token::LParen);
        let inside = opened.then(|| r.until_closed()).flatten().ok_or_else(|| r.error())?;
        if r.take_all(&["not", "valid"]) {
            return Err(SqlError::unsupported("NOT VALID in a domain"));
        }
        TypeAlteration::AddCheck(NewCheck {
            name,
            sql: expression(inside, r.text)?,
            columns: vec![],
            no_inherit: false,
        })
    } else if r.take("validate") {
        return Err(SqlError::unsupported("VALIDATE in a domain"));
    } else {
        return Err(r.error());
    })
}

/// The text that the catalog keeps of an expression.
fn expression(all: &[TokenWithSpan], text: &str) -> SqlResult<String> {
    let all = spelling::known(tokens::plain(all))?;
    let mut parser = Parser::new(&Postgres).with_tokens_with_locations(all);
    let expr = parser.parse_expr().map_err(parser_error)?;
    match parser.peek_token() {
        end if end.token == Token::EOF => Ok(expr.to_sql()),
        more => Err(tokens::error_near(&more, text)),
    }
}
