//! Reads a command from its tokens.

use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

use super::asof::{self, AsOf};
use super::tokens::{error_near, is_word, position, text_of};
use crate::catalog::named;
use crate::error::{SqlError, SqlResult};
use crate::full_name::in_schema;

/// Reads tokens from the front.
pub(super) struct Reader<'a> {
    pub(super) tokens: &'a [TokenWithSpan],
    pub(super) at: usize,
    pub(super) text: &'a str,
}

impl<'a> Reader<'a> {
    pub(super) fn new(tokens: &'a [TokenWithSpan], text: &'a str) -> Self {
        Self { tokens, at: 0, text }
    }

    /// Takes a word if it is next.
    pub(super) fn take(&mut self, word: &str) -> bool {
        let found = is_word(self.tokens.get(self.at), word);
        self.at += usize::from(found);
        found
    }

    /// Takes several words if they are next.
    pub(super) fn take_all(&mut self, words: &[&str]) -> bool {
        let found = words.iter().enumerate().all(|(i, w)| is_word(self.tokens.get(self.at + i), w));
        self.at += if found { words.len() } else { 0 };
        found
    }

    pub(super) fn take_token(&mut self, token: &Token) -> bool {
        let found = self.tokens.get(self.at).is_some_and(|t| t.token == *token);
        self.at += usize::from(found);
        found
    }

    pub(super) fn next(&mut self) -> Option<&'a TokenWithSpan> {
        let token = self.tokens.get(self.at);
        self.at += 1;
        token
    }

    pub(super) fn peek(&self) -> Option<&'a TokenWithSpan> {
        self.tokens.get(self.at)
    }

    /// The tokens up to the bracket that closes the last one taken, and that bracket; `None` if it
    /// is never closed.
    pub(super) fn until_closed(&mut self) -> Option<&'a [TokenWithSpan]> {
        let (from, mut depth) = (self.at, 0);
        loop {
            match self.next()?.token {
                Token::LParen => depth += 1,
                Token::RParen if depth == 0 => return self.tokens.get(from..self.at - 1),
                Token::RParen => depth -= 1,
                _ => {}
            }
        }
    }

    /// `AS OF SYSTEM TIME` and its moment, if that is next.
    pub(super) fn as_of(&mut self) -> SqlResult<Option<AsOf>> {
        let found = asof::read(self.tokens, self.at, self.text)?;
        Ok(found.map(|(as_of, count)| {
            self.at += count;
            as_of
        }))
    }

    /// What is left.
    pub(super) fn rest(&mut self) -> &'a [TokenWithSpan] {
        let rest = self.tokens.get(self.at..).unwrap_or_default();
        self.at = self.tokens.len();
        rest
    }

    /// The text of tokens.
    pub(super) fn text_of(&self, tokens: &[TokenWithSpan]) -> &'a str {
        text_of(self.text, tokens)
    }

    /// The place of a token, counted from 1.
    pub(super) fn position(&self, token: &TokenWithSpan) -> usize {
        position(token.span.start)
    }

    /// The error for the next token.
    pub(super) fn error(&self) -> SqlError {
        match self.tokens.get(self.at) {
            Some(token) => error_near(token, self.text),
            None => error_near(&TokenWithSpan::wrap(Token::EOF), self.text),
        }
    }

    /// Nothing may follow.
    pub(super) fn end(&self) -> SqlResult<()> {
        if self.at < self.tokens.len() { Err(self.error()) } else { Ok(()) }
    }

    /// An identifier, as it is looked up.
    pub(super) fn name(&mut self) -> SqlResult<String> {
        let error = self.error();
        match self.next().map(|t| &t.token) {
            Some(Token::Word(w)) if w.quote_style.is_some() => Ok(w.value.clone()),
            Some(Token::Word(w)) => Ok(w.value.to_lowercase()),
            _ => Err(error),
        }
    }

    /// The texts between the commas of a list in brackets; none if no bracket is next.
    pub(super) fn list(&mut self) -> SqlResult<Vec<String>> {
        let mut out = Vec::new();
        if !self.take_token(&Token::LParen) {
            return Ok(out);
        }
        let (mut from, mut depth) = (self.at, 0);
        loop {
            let Some(token) = self.tokens.get(self.at) else { return Err(self.error()) };
            let ends = depth == 0 && matches!(token.token, Token::Comma | Token::RParen);
            if ends {
                if from == self.at {
                    return Err(self.error());
                }
                out.push(text_of(self.text, &self.tokens[from..self.at]).to_owned());
                from = self.at + 1;
            }
            self.at += 1;
            match token.token {
                Token::LParen | Token::LBracket => depth += 1,
                Token::RParen if depth == 0 => return Ok(out),
                Token::RParen | Token::RBracket => depth -= 1,
                _ => {}
            }
        }
    }

    /// The parts of a name that may be qualified.
    pub(super) fn parts(&mut self) -> SqlResult<Vec<String>> {
        let mut parts = vec![self.name()?];
        while self.take_token(&Token::Period) {
            parts.push(self.name()?);
        }
        Ok(parts)
    }

    /// The full name of an object that is there.
    pub(super) fn object(&mut self) -> SqlResult<String> {
        named::existing(&self.parts()?)
    }

    /// The same behind `IF EXISTS`, if that was said: then its schema may be missing, too.
    pub(super) fn object_if(&mut self, if_exists: bool) -> SqlResult<String> {
        match self.parts()?.as_slice() {
            [schema, name] if if_exists && schema != named::TEMPORARY => {
                Ok(in_schema(schema, name))
            }
            parts => named::existing(parts),
        }
    }

    /// The rest of a `DROP`: the names, `IF EXISTS` and `CASCADE`.
    pub(super) fn dropped(&mut self) -> SqlResult<(Vec<String>, bool, bool)> {
        let if_exists = self.take_all(&["if", "exists"]);
        let mut names = vec![self.object_if(if_exists)?];
        while self.take_token(&Token::Comma) {
            names.push(self.object_if(if_exists)?);
        }
        let cascade = !self.take("restrict") && self.take("cascade");
        self.end().map(|()| (names, if_exists, cascade))
    }

    /// The tokens before the next comma that is in no brackets.
    pub(super) fn until_comma(&mut self) -> &'a [TokenWithSpan] {
        let (from, mut depth) = (self.at, 0);
        while let Some(next) = self.peek() {
            match next.token {
                Token::Comma if depth == 0 => break,
                Token::LParen | Token::LBracket => depth += 1,
                Token::RParen | Token::RBracket => depth -= 1,
                _ => {}
            }
            self.at += 1;
        }
        self.tokens.get(from..self.at).unwrap_or_default()
    }

    /// The full name of an object that is to be made.
    pub(super) fn new_object(&mut self) -> SqlResult<String> {
        named::created(&self.parts()?)
    }

    /// The same of one that may be temporary.
    pub(super) fn new_relation(&mut self, temporary: bool) -> SqlResult<String> {
        let parts = self.parts()?;
        match temporary {
            true => named::created_temporary(&parts),
            false => named::created(&parts),
        }
    }

    /// The full name of a relation and that of one of its columns behind it.
    pub(super) fn column(&mut self) -> SqlResult<(String, String)> {
        let mut parts = self.parts()?;
        let column = parts.pop().unwrap_or_default();
        match parts.is_empty() {
            true => Err(self.error()),
            false => Ok((named::existing(&parts)?, column)),
        }
    }
}
