//! From a text to its statements.

use std::sync::Arc;

use quorate_bind::checked_tokens;
use quorate_catalog::CatalogSnapshot;
use quorate_catalog::databases::MAIN;
use quorate_catalog::names::is_temporary;
use quorate_ddl::tables::TableOp;
use quorate_ddl::{DdlOp, syntax};
use quorate_syntax::asof::{self, AsOf};
use quorate_syntax::fingerprint::{self, Literal};
use quorate_syntax::{chains, grammar, locate, tokens};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::{FormatSettings, PgType};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::kind::StatementKind;
use crate::{command, reports};

/// One statement of a text.
#[derive(Debug, Clone)]
pub struct Statement {
    /// The statement's text, without the semicolon.
    pub text: Arc<str>,
    /// The plan cache key: the statement's tokens with literals lifted.
    pub fingerprint: Arc<str>,
    /// The literals that were lifted: parameters after the client's own.
    pub lifted: Vec<Literal>,
    /// The highest `$n` in the text.
    pub params: usize,
    /// The kind of statement.
    pub kind: StatementKind,
    /// The `AS OF SYSTEM TIME` timestamp at which the statement reads.
    pub as_of: Option<AsOf>,
    /// Notices for the client about the text up to the end of this statement.
    pub notices: Vec<SqlError>,
    /// Whether the statement is the query of a cursor.
    pub of_cursor: bool,
    /// The settings under which the statement was prepared.
    pub prepared_in: Option<FormatSettings>,
    /// The names in a command that have three parts or more.
    long_names: Vec<Vec<String>>,
    tokens: Arc<[TokenWithSpan]>,
    whole: Arc<str>,
}

/// The statements of a text. A text of only white space is one [`StatementKind::Empty`].
pub fn parse(text: &str) -> SqlResult<Vec<Statement>> {
    statements(checked_tokens(text)?, text)
}

fn statements(mut all: Vec<TokenWithSpan>, text: &str) -> SqlResult<Vec<Statement>> {
    let whole: Arc<str> = text.into();
    let notices = tokens::cut_names(&mut all);
    let mut out = Vec::new();
    for part in tokens::split(all) {
        let written = tokens::text_of(text, &part);
        out.push(
            statement(&whole, part).map_err(|error| grammar::refusal_if_valid(error, written))?,
        );
    }
    if out.is_empty() {
        out.push(statement(&whole, Vec::new())?);
    }
    out[0].notices = notices;
    Ok(out)
}

fn long_names(tokens: &[TokenWithSpan]) -> Vec<Vec<String>> {
    let part = |token: &TokenWithSpan| match &token.token {
        Token::Word(word) if word.quote_style.is_some() => Some(word.value.clone()),
        Token::Word(word) => Some(word.value.to_lowercase()),
        _ => None,
    };
    tokens
        .chunk_by(|a, b| a.token == Token::Period || b.token == Token::Period)
        .filter(|name| name.len() >= 5)
        .map(|name| name.iter().filter_map(part).collect())
        .collect()
}

fn statement(whole: &Arc<str>, mut tokens: Vec<TokenWithSpan>) -> SqlResult<Statement> {
    chains::check(&tokens)?;
    let text: Arc<str> = tokens::text_of(whole, &tokens).into();
    let kind = command::command(&tokens, whole)?.unwrap_or(StatementKind::Plan);
    let text = match &kind {
        // Other sessions can see the statement's text, so remove the password.
        StatementKind::Ddl(DdlOp::Role(op)) if op.has_password() => {
            Arc::from(fingerprint::without_values(&text))
        }
        // A url may have a secret, and a block a password.
        StatementKind::Backup(_)
        | StatementKind::Schedule(_)
        | StatementKind::Subscription(_)
        | StatementKind::Do(..) => Arc::from(fingerprint::without_values(&text)),
        _ => text,
    };
    let is_command = kind != StatementKind::Plan || syntax::is_ddl(&tokens);
    let mut statement = Statement {
        text,
        fingerprint: "".into(),
        lifted: Vec::new(),
        params: fingerprint::highest_parameter(&tokens),
        kind,
        as_of: None,
        notices: Vec::new(),
        of_cursor: false,
        prepared_in: None,
        long_names: if is_command { long_names(&tokens) } else { Vec::new() },
        tokens: Arc::from([]),
        whole: Arc::clone(whole),
    };
    if statement.kind == StatementKind::Plan {
        if syntax::is_ddl(&tokens) {
            let op = syntax::from_tree(&tokens, whole)?;
            statement.kind = op.map_or(StatementKind::Plan, StatementKind::Ddl);
            statement.tokens = tokens.into();
            statement.fingerprint = Arc::clone(&statement.text);
        } else {
            statement.as_of = asof::take(&mut tokens, whole)?;
            reports::as_tables(&mut tokens, whole)?;
            let (tokens, lifted) = fingerprint::lift(tokens, statement.params);
            statement.fingerprint = fingerprint::fingerprint(&tokens, &lifted).into();
            statement.tokens = tokens.into();
            statement.lifted = lifted;
        }
    }
    Ok(statement)
}

impl Statement {
    /// The settings with which the quoted literals are read, if there are any and the session's
    /// have changed. As in PostgreSQL, a prepared statement keeps the values of its literals.
    pub fn literal_style(&self, current: &FormatSettings) -> Option<FormatSettings> {
        let is_quoted = |token: &TokenWithSpan| {
            matches!(
                token.token,
                Token::SingleQuotedString(_)
                    | Token::DollarQuotedString(_)
                    | Token::EscapedStringLiteral(_)
                    | Token::UnicodeStringLiteral(_)
            )
        };
        let has_quotes =
            || self.lifted_types().any(|ty| ty.is_none()) || self.tokens.iter().any(is_quoted);
        self.prepared_in.filter(|style| style != current && has_quotes())
    }

    /// The text that the statement is a part of, with the comments around it.
    pub fn source(&self) -> &str {
        &self.whole
    }

    /// Refuses a command that names an object of another database. The names in
    /// [`Self::kind`] lack their database, so the command would act on an object of this one.
    ///
    /// # Errors
    /// `0A000`
    pub fn check_database(&self, database: &str, catalog: &CatalogSnapshot) -> SqlResult<()> {
        let names_only_tables = matches!(
            self.kind,
            StatementKind::Ddl(DdlOp::Table(TableOp::Drop { .. } | TableOp::Truncate { .. }))
        );
        let is_schema = |name: &str| catalog.has_schema(name) || is_temporary(name);
        for name in &self.long_names {
            let [first, second, _, ..] = name.as_slice() else { continue };
            let is_here = first == database || database == MAIN && first == "postgres";
            let may_be_column = is_schema(first) && !names_only_tables;
            if is_schema(second) && !is_here && !may_be_column {
                let name = name.join(".");
                let message = format!("cross-database references are not implemented: \"{name}\"");
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
        }
        Ok(())
    }

    /// The types of the lifted literals, which follow the client's parameters.
    pub fn lifted_types(&self) -> impl Iterator<Item = Option<PgType>> + '_ {
        self.lifted.iter().map(|literal| literal.ty)
    }

    /// The syntax tree, with placeholders for the lifted literals.
    pub fn tree(&self) -> SqlResult<sqlparser::ast::Statement> {
        quorate_syntax::tree::statement(&self.tokens, &self.whole)
    }

    /// The syntax tree with the literals as they stand in the text.
    pub fn tree_with_literals(&self) -> SqlResult<sqlparser::ast::Statement> {
        let mut tokens = tokens::split(tokens::tokenize(&self.text)?).pop().unwrap_or_default();
        tokens::cut_names(&mut tokens);
        asof::take(&mut tokens, &self.text)?;
        reports::as_tables(&mut tokens, &self.text)?;
        quorate_syntax::tree::statement(&tokens, &self.text)
    }

    /// Adds to an error the position of the name that it mentions, if any.
    pub fn located(&self, error: SqlError) -> SqlError {
        locate::located(error, &self.tokens)
    }
}
