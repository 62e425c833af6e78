//! From the tokens of a statement to sqlparser's syntax tree.

use quorate_types::error::SqlResult;
use sqlparser::ast;
use sqlparser::parser::Parser;
use sqlparser::tokenizer::TokenWithSpan;

use crate::dialect::Postgres;
use crate::{assignments, lacking, spelling, tokens};

/// How deep statements may nest.
const DEPTH_MAX: usize = 160;

/// Parses the tokens of one statement of the text `whole`.
///
/// # Errors
/// `42601` with a position, or `0A000` for syntax that PostgreSQL has.
pub fn tree(tokens: &[TokenWithSpan], whole: &str) -> SqlResult<ast::Statement> {
    let tokens = assignments::to_calls(spelling::known(tokens::plain(tokens))?);
    let mut parser = Parser::new(&Postgres)
        .with_recursion_limit(DEPTH_MAX)
        .with_tokens_with_locations(tokens.clone());
    let error = match (parser.parse_statement(), parser.peek_token()) {
        (Ok(tree), next) if next.token == sqlparser::tokenizer::Token::EOF => {
            return Ok(tree);
        }
        (Ok(_), next) => tokens::error_near(&next, whole),
        (Err(error), _) => tokens::syntax_error(&error, &tokens, whole),
    };
    Err(lacking::refusal(&tokens).unwrap_or(error))
}
