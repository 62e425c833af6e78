//! Reads a command from its tokens.

use quorate_types::error::{SqlError, SqlResult};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::asof::{self, AsOf};
use crate::tokens::{error_near, is_word, position, text_of};

/// Reads tokens from the front.
pub struct Reader<'a> {
    /// The tokens of the statement.
    pub tokens: &'a [TokenWithSpan],
    /// The index of the next token.
    pub at: usize,
    /// The text that positions refer to.
    pub text: &'a str,
}

impl<'a> Reader<'a> {
    /// A reader at the first token, for a command that names objects.
    pub fn new(tokens: &'a [TokenWithSpan], text: &'a str) -> Self {
        Self { tokens, at: 0, text }
    }

    /// Takes a word if it is next.
    pub fn take(&mut self, word: &str) -> bool {
        let found = is_word(self.tokens.get(self.at), word);
        self.at += usize::from(found);
        found
    }

    /// Takes several words if they are next.
    pub fn take_all(&mut self, words: &[&str]) -> bool {
        let found = words.iter().enumerate().all(|(i, w)| is_word(self.tokens.get(self.at + i), w));
        self.at += if found { words.len() } else { 0 };
        found
    }

    /// Takes a token if it is next.
    pub fn take_token(&mut self, token: &Token) -> bool {
        let found = self.tokens.get(self.at).is_some_and(|t| t.token == *token);
        self.at += usize::from(found);
        found
    }

    /// Takes a word, which must be next.
    pub fn expect_word(&mut self, word: &str) -> SqlResult<()> {
        self.expect_words(&[word])
    }

    /// Takes several words, which must be next.
    pub fn expect_words(&mut self, words: &[&str]) -> SqlResult<()> {
        if self.take_all(words) { Ok(()) } else { Err(self.error()) }
    }

    /// Takes a token, which must be next.
    pub fn expect_token(&mut self, token: &Token) -> SqlResult<()> {
        if self.take_token(token) { Ok(()) } else { Err(self.error()) }
    }

    /// Reads one item or more, with commas between them.
    pub fn separated<T>(&mut self, read: impl Fn(&mut Self) -> SqlResult<T>) -> SqlResult<Vec<T>> {
        let mut all = vec![read(self)?];
        while self.take_token(&Token::Comma) {
            all.push(read(self)?);
        }
        Ok(all)
    }

    /// Takes the next token.
    pub fn advance(&mut self) -> Option<&'a TokenWithSpan> {
        let token = self.tokens.get(self.at);
        self.at += 1;
        token
    }

    /// The next token.
    pub fn peek(&self) -> Option<&'a TokenWithSpan> {
        self.tokens.get(self.at)
    }

    /// The tokens up to the bracket that closes the last one taken, and that bracket; `None` if it
    /// is never closed.
    pub fn until_closed(&mut self) -> Option<&'a [TokenWithSpan]> {
        let from = self.at;
        let mut depth = 0;
        loop {
            match self.advance()?.token {
                Token::LParen => depth += 1,
                Token::RParen if depth == 0 => return self.tokens.get(from..self.at - 1),
                Token::RParen => depth -= 1,
                _ => {}
            }
        }
    }

    /// `AS OF SYSTEM TIME` and its timestamp, if that is next.
    pub fn as_of(&mut self) -> SqlResult<Option<AsOf>> {
        let found = asof::read(self.tokens, self.at, self.text)?;
        Ok(found.map(|(as_of, count)| {
            self.at += count;
            as_of
        }))
    }

    /// The remaining tokens.
    pub fn rest(&mut self) -> &'a [TokenWithSpan] {
        let rest = self.tokens.get(self.at..).unwrap_or_default();
        self.at = self.tokens.len();
        rest
    }

    /// The text of tokens.
    pub fn text_of(&self, tokens: &[TokenWithSpan]) -> &'a str {
        text_of(self.text, tokens)
    }

    /// The place of a token, counted from 1.
    pub fn position(&self, token: &TokenWithSpan) -> usize {
        position(token.span.start)
    }

    /// The error for the next token.
    pub fn error(&self) -> SqlError {
        match self.tokens.get(self.at) {
            Some(token) => error_near(token, self.text),
            None => error_near(&TokenWithSpan::wrap(Token::EOF), self.text),
        }
    }

    /// Fails if any token remains.
    pub fn end(&self) -> SqlResult<()> {
        if self.at < self.tokens.len() { Err(self.error()) } else { Ok(()) }
    }

    /// An identifier, as it is looked up.
    pub fn name(&mut self) -> SqlResult<String> {
        let error = self.error();
        match self.advance().map(|t| &t.token) {
            Some(Token::Word(w)) if w.quote_style.is_some() => Ok(w.value.clone()),
            Some(Token::Word(w)) => Ok(w.value.to_lowercase()),
            _ => Err(error),
        }
    }

    /// A string literal. Nothing is taken if another token is next.
    pub fn string(&mut self) -> SqlResult<String> {
        let Some(Token::SingleQuotedString(text)) = self.peek().map(|next| &next.token) else {
            return Err(self.error());
        };
        self.at += 1;
        Ok(text.clone())
    }

    /// The texts between the commas of a list in brackets; none if no bracket is next.
    pub fn list(&mut self) -> SqlResult<Vec<String>> {
        let mut out = Vec::new();
        if !self.take_token(&Token::LParen) {
            return Ok(out);
        }
        let mut from = self.at;
        let mut depth = 0;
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
    pub fn parts(&mut self) -> SqlResult<Vec<String>> {
        let mut parts = vec![self.name()?];
        while self.take_token(&Token::Period) {
            parts.push(self.name()?);
        }
        Ok(parts)
    }

    /// The tokens before the next comma that is in no brackets.
    pub fn until_comma(&mut self) -> &'a [TokenWithSpan] {
        let from = self.at;
        let mut depth = 0;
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
}
