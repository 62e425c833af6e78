//! `JSON_TABLE` as a lateral subquery: a row for each item of the path, joined with the rows of its
//! nested paths.

use quorate_types::json_flags as flags;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::{Rest, Tokens, VARIABLE_TOKENS_MAX, end_of, filled, joined};
use crate::tokens::is_word;

/// How deep `NESTED` may go.
const DEPTH_MAX: usize = 16;

/// What all paths of a table share.
struct Shared {
    variables: Tokens,
    /// `ERROR ON ERROR`
    is_strict: bool,
}

impl<'t> Rest<'t> {
    pub(super) fn table(&mut self) -> Option<Tokens> {
        let document = filled("CAST(? AS jsonb)", self.span, &[&self.value(&[])?]);
        let path = self.take_token(&Token::Comma).then(|| self.path())??;
        let variables = self.variables().filter(|all| all.len() <= VARIABLE_TOKENS_MAX)?;
        let columns = self.columns()?;
        let is_strict = self.take("error on error");
        let _ = is_strict || self.take("empty on error") || self.take("empty array on error");
        let (rows, _) = columns.rows((&document, path), &Shared { variables, is_strict }, 0)?;
        Some(filled("LATERAL (?)", self.span, &[&rows]))
    }

    /// A path of rows, whose name is of no use here.
    fn path(&mut self) -> Option<&'t [TokenWithSpan]> {
        let path = self.part(&["as", "columns"])?;
        if self.take("as") {
            self.tokens.split_off_first()?;
        }
        Some(path)
    }

    /// What is between the brackets of `COLUMNS`.
    fn columns(&mut self) -> Option<Rest<'t>> {
        (self.take("columns") && self.take_token(&Token::LParen)).then_some(())?;
        let tokens = self.tokens.split_off(..end_of(self.tokens, |_| false))?;
        self.take_token(&Token::RParen).then_some(Rest { tokens, ..*self })
    }

    /// The query for a list of columns, and the names of its outputs.
    fn rows(
        mut self,
        (document, path): (&[TokenWithSpan], &[TokenWithSpan]),
        shared: &Shared,
        depth: usize,
    ) -> Option<(Tokens, Vec<TokenWithSpan>)> {
        (depth < DEPTH_MAX).then_some(())?;
        let span = self.span;
        let alias = format!("json_items_{depth}");
        let item = filled(&format!("{alias}.json_item"), span, &[]);
        let mut outputs = Vec::new();
        let mut names = Vec::new();
        let mut nested = Vec::new();
        while outputs.is_empty() || self.take_token(&Token::Comma) {
            let is_name = |token: &TokenWithSpan| matches!(token.token, Token::Word(_));
            let is_nested = is_word(self.tokens.get(1), "path") || !is_name(self.tokens.get(1)?);
            if is_nested && self.take("nested") {
                self.take("path");
                let path = self.path()?;
                let (rows, inner) = self.columns()?.rows((&item, path), shared, depth + 1)?;
                outputs.extend(
                    inner
                        .iter()
                        .map(|name| filled("json_nested.?", span, &[std::slice::from_ref(name)])),
                );
                names.extend(inner);
                // The rows of one path have NULL in the columns of the others.
                let form = if nested.is_empty() {
                    "? (?) AS json_0".to_owned()
                } else {
                    format!("? FULL JOIN (?) AS json_{} ON false", nested.len())
                };
                nested = filled(&form, span, &[&nested, &rows]);
            } else {
                let name = self.tokens[0].clone();
                let value = self.column((&alias, &item), shared)?;
                outputs.push(filled("? AS ?", span, &[&value, std::slice::from_ref(&name)]));
                names.push(name);
            }
        }
        // After an error that is not raised, the path has found nothing.
        let options = flags::WRAPPER | if shared.is_strict { flags::ERROR_ON_ERROR } else { 0 };
        let text = format!(
            "SELECT ? FROM pg_catalog.jsonb_array_elements(pg_catalog.json_query(?, ?, ?, \
             {options}, CAST(NULL AS jsonb), CAST(NULL AS jsonb))) \
             WITH ORDINALITY AS {alias} (json_item, json_place)"
        );
        let mut rows =
            filled(&text, span, &[&joined(&outputs, span), document, path, &shared.variables]);
        if !nested.is_empty() {
            rows.extend(filled(
                "LEFT JOIN LATERAL (SELECT * FROM ?) AS json_nested ON true",
                span,
                &[&nested],
            ));
        }
        self.tokens.is_empty().then_some((rows, names))
    }

    /// The value of the next column.
    fn column(
        &mut self,
        (alias, item): (&str, &[TokenWithSpan]),
        shared: &Shared,
    ) -> Option<Tokens> {
        let member =
            |name: &str| format!("$.\"{}\"", name.replace('\\', "\\\\").replace('"', "\\\""));
        let span = self.span;
        let usual_path = self.name_as_string(member)?;
        if self.take("for ordinality") {
            return Some(filled(&format!("CAST({alias}.json_place AS integer)"), span, &[]));
        }
        let ty = self.part(&["path", "exists"])?;
        let is_test = self.take("exists");
        let is_formatted = self.take("format json");
        let path = if self.take("path") { self.part(&[])? } else { &usual_path };
        let form = self.form();
        let boolean = filled("boolean", span, &[]);
        let (name, result, fallback) = match () {
            () if is_test => ("json_exists", &boolean[..], "false"),
            () if is_formatted || form != 0 => ("json_query", ty, "NULL"),
            () => ("pg_json_column", ty, "NULL"),
        };
        let rest = self.behaviors(form, result, fallback)?;
        Some(filled(
            &format!("CAST(pg_catalog.{name}(?, ?, ?, ?) AS ?)"),
            span,
            &[item, path, &shared.variables, &rest, ty],
        ))
    }
}
