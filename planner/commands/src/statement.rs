//! From a text to its statements.

use std::sync::Arc;

use quorate_bind::checked_tokens;
use quorate_ddl::{DdlOp, syntax};
use quorate_syntax::asof::{self, AsOf};
use quorate_syntax::fingerprint::{self, Literal};
use quorate_syntax::{chains, grammar, locate, tokens};
use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};
use sqlparser::tokenizer::TokenWithSpan;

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
    let mut statement = Statement {
        text,
        fingerprint: "".into(),
        lifted: Vec::new(),
        params: fingerprint::highest_parameter(&tokens),
        kind,
        as_of: None,
        notices: Vec::new(),
        of_cursor: false,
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
    /// The text that the statement is a part of, with the comments around it.
    pub fn source(&self) -> &str {
        &self.whole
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
