//! The `DETAIL` of an error that quotes keys, or statements of other sessions.
//!
//! The code that meets a conflict does not know who will read its error. So each quote has a
//! substitute, and the error shows the substitutes until [`SqlError::reveal`] has checked what the
//! reader may see.

use std::ops::Add;

use crate::error::SqlError;

/// What a reader needs the right to see.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Secret {
    /// The values in this stored key.
    Key(Vec<u8>),
    /// A statement of a session that has logged in as the role with this id.
    StatementOf(u64),
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Part {
    /// The text that every role may see.
    public: String,
    /// The text that replaces it for a role that may see the secret.
    quote: Option<(Secret, String)>,
}

/// A text with quotes. `+` appends to it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Detail(Vec<Part>);

impl Detail {
    /// A quote of a secret, and its substitute.
    pub fn quote(secret: Secret, quote: String, substitute: String) -> Self {
        Self(vec![Part { public: substitute, quote: Some((secret, quote)) }])
    }

    /// Joins texts with a separator.
    pub fn joined(texts: impl Iterator<Item = Self>, separator: &str) -> Self {
        texts.reduce(|before, next| before + separator + next).unwrap_or_default()
    }
}

impl From<String> for Detail {
    fn from(public: String) -> Self {
        Self(vec![Part { public, quote: None }])
    }
}

impl From<&str> for Detail {
    fn from(public: &str) -> Self {
        public.to_owned().into()
    }
}

impl<T: Into<Detail>> Add<T> for Detail {
    type Output = Self;

    fn add(mut self, more: T) -> Self {
        self.0.extend(more.into().0);
        self
    }
}

impl SqlError {
    /// Adds a DETAIL whose quotes are hidden.
    #[must_use]
    pub fn with_quotes(mut self, detail: Detail) -> Self {
        self.detail = Some(detail.0.iter().map(|part| part.public.as_str()).collect());
        self.quotes = Some(detail);
        self
    }

    /// Puts the quotes that a reader may see into the DETAIL, and drops the others. So an error
    /// that passes through the code of several roles shows only what all of them may see.
    #[must_use]
    pub fn reveal(mut self, may_see: impl Fn(&Secret) -> bool) -> Self {
        let Some(Detail(parts)) = &mut self.quotes else { return self };
        let mut detail = String::new();
        for Part { public, quote } in parts {
            quote.take_if(|(secret, _)| !may_see(secret));
            detail.push_str(quote.as_ref().map_or(public.as_str(), |(_, text)| text.as_str()));
        }
        self.detail = Some(detail);
        self
    }
}
