//! The SQL/JSON syntax of PostgreSQL 16 and 17, spelled as calls of ordinary functions. A call that
//! has none of its clauses stays as it is, so that it may still mean a user's function.

mod table;

use quorate_types::json_flags as flags;
use sqlparser::tokenizer::{Span, Token, TokenWithSpan};

use crate::tokens::{is_word, tokenize, word};

type Tokens = Vec<TokenWithSpan>;

/// The words that begin a clause after an expression.
const CLAUSES: [&str; 15] = [
    "passing",
    "returning",
    "with",
    "without",
    "keep",
    "omit",
    "error",
    "null",
    "empty",
    "default",
    "true",
    "false",
    "unknown",
    "absent",
    "format",
];

/// The most tokens of a type, and of the variables of a table. Both are copied, so nested calls in
/// them would grow exponentially.
const TYPE_TOKENS_MAX: usize = 12;
const VARIABLE_TOKENS_MAX: usize = 256;

/// The tokens of a text, with each `?` replaced by the next of `parts`.
pub(crate) fn filled(text: &str, span: Span, parts: &[&[TokenWithSpan]]) -> Tokens {
    let mut parts = parts.iter();
    let mut out = Vec::new();
    for piece in text.split('?') {
        let tokens = tokenize(piece).unwrap_or_default().into_iter();
        out.extend(tokens.map(|token| TokenWithSpan::new(token.token, span)));
        out.extend(parts.next().into_iter().flat_map(|part| part.iter().cloned()));
    }
    out
}

fn joined(parts: &[Tokens], span: Span) -> Tokens {
    parts.join(&TokenWithSpan::new(Token::Comma, span))
}

/// The place of the first token outside brackets and `CASE` at which `ends` holds, or of a bracket
/// that closes, or else the end.
pub(crate) fn end_of(tokens: &[TokenWithSpan], ends: impl Fn(usize) -> bool) -> usize {
    let mut depth = 0;
    let found = (0..tokens.len()).find(|at| {
        let token = &tokens[*at];
        let is_outside = depth == 0;
        if matches!(token.token, Token::LParen | Token::LBracket) || is_word(Some(token), "case") {
            depth += 1;
        } else if matches!(token.token, Token::RParen | Token::RBracket)
            || is_word(Some(token), "end")
        {
            depth -= 1;
        }
        depth < 0 || is_outside && ends(*at)
    });
    found.unwrap_or(tokens.len())
}

/// What is left of the tokens between the brackets of a call.
struct Rest<'t> {
    tokens: &'t [TokenWithSpan],
    span: Span,
    /// A clause has been read.
    has_clause: bool,
}

impl<'t> Rest<'t> {
    fn take(&mut self, words: &str) -> bool {
        let is_next =
            words.split(' ').zip(0..).all(|(word, at)| is_word(self.tokens.get(at), word));
        if is_next {
            self.tokens = &self.tokens[words.split(' ').count()..];
            self.has_clause = true;
        }
        is_next
    }

    fn take_token(&mut self, token: &Token) -> bool {
        let is_next = self.tokens.first().is_some_and(|next| next.token == *token);
        self.tokens = &self.tokens[usize::from(is_next)..];
        is_next
    }

    /// An expression or a type, up to a comma, a colon, a clause or one of `more` words.
    fn part(&mut self, more: &[&str]) -> Option<&'t [TokenWithSpan]> {
        let tokens = self.tokens;
        let is = |at: usize, word| is_word(tokens.get(at), word);
        let ends = |at: usize| {
            let follows_operand = at > 0
                && matches!(
                    tokens[at - 1].token,
                    Token::Word(_)
                        | Token::RParen
                        | Token::RBracket
                        | Token::Placeholder(_)
                        | Token::Number(..)
                        | Token::SingleQuotedString(_)
                        | Token::EscapedStringLiteral(_)
                        | Token::DollarQuotedString(_)
                )
                && !["is", "not", "and", "or", "from", "by"].iter().any(|word| is(at - 1, word));
            let is_clause =
                CLAUSES.iter().chain(more).any(|word| is(at, word)) && !is(at + 1, "time");
            matches!(tokens[at].token, Token::Comma | Token::Colon) || follows_operand && is_clause
        };
        let (part, rest) = tokens.split_at(end_of(tokens, ends));
        self.tokens = rest;
        (!part.is_empty()).then_some(part)
    }

    /// An expression that may have `FORMAT JSON`.
    fn value(&mut self, more: &[&str]) -> Option<Tokens> {
        let value = self.part(more)?;
        Some(if self.take("format json") {
            filled("CAST(? AS json)", self.span, &[value])
        } else {
            value.to_vec()
        })
    }

    /// `RETURNING`
    fn returned(&mut self) -> Option<&'t [TokenWithSpan]> {
        let ty = self.take("returning").then(|| self.part(&[]))??;
        self.take("format json");
        Some(ty)
    }

    /// The next name as a string.
    fn name_as_string(&mut self, form: impl Fn(&str) -> String) -> Option<Tokens> {
        let name = self.tokens.split_off_first()?;
        let Token::Word(written) = &name.token else { return None };
        let text = form(&word(name).unwrap_or_else(|| written.value.clone()));
        Some(vec![TokenWithSpan::new(Token::SingleQuotedString(text), name.span)])
    }

    /// The object of the variables after `PASSING`.
    fn variables(&mut self) -> Option<Tokens> {
        let mut pairs = Vec::new();
        while if pairs.is_empty() { self.take("passing") } else { self.take_token(&Token::Comma) } {
            let value = self.value(&["as"])?;
            pairs.extend([self.take("as").then(|| self.name_as_string(str::to_owned))??, value]);
        }
        Some(filled("pg_catalog.jsonb_build_object(?)", self.span, &[&joined(&pairs, self.span)]))
    }

    /// The flags of the clauses on wrappers and quotes.
    fn form(&mut self) -> i64 {
        let wrappers = [
            ("without", 0),
            ("with conditional", flags::CONDITIONAL_WRAPPER),
            ("with unconditional", flags::WRAPPER),
            ("with", flags::WRAPPER),
        ];
        let mut found =
            wrappers.iter().find(|wrapper| self.take(wrapper.0)).map_or(0, |wrapper| wrapper.1);
        self.take("array");
        self.take("wrapper");
        found |= if self.take("omit quotes") { flags::OMIT_QUOTES } else { 0 };
        self.take("keep quotes");
        self.take("on scalar string");
        found
    }

    /// The flags and the values of `ON EMPTY` and `ON ERROR`, as a call's last three arguments.
    fn behaviors(
        &mut self,
        mut flags: i64,
        ty: &[TokenWithSpan],
        fallback: &str,
    ) -> Option<Tokens> {
        let span = self.span;
        (ty.len() <= TYPE_TOKENS_MAX).then_some(())?;
        let mut values = [filled("NULL", span, &[]), filled(fallback, span, &[])];
        while self.tokens.first().is_some_and(|next| next.token != Token::Comma) {
            let constants = [
                ("empty object", "'{}'"),
                ("empty array", "'[]'"),
                ("empty", "'[]'"),
                ("null", "NULL"),
                ("unknown", "NULL"),
                ("true", "true"),
                ("false", "false"),
            ];
            let at = self.tokens[0].span;
            let value = match constants.iter().find(|constant| self.take(constant.0)) {
                Some(constant) => Some(filled(constant.1, at, &[])),
                None if self.take("default") => Some(self.part(&["on"])?.to_vec()),
                None => self.take("error").then_some(None)?,
            };
            let which = ["on empty", "on error"].iter().position(|words| self.take(words))?;
            let flag = [flags::ERROR_ON_EMPTY, flags::ERROR_ON_ERROR][which];
            flags = if value.is_some() { flags & !flag } else { flags | flag };
            values[which] = value.unwrap_or_else(|| filled("NULL", span, &[]));
        }
        Some(filled(
            &format!("{flags}, CAST(? AS ?), CAST(? AS ?)"),
            span,
            &[&values[0], ty, &values[1], ty],
        ))
    }

    /// The flags of `ON NULL` and `UNIQUE KEYS`.
    fn strictness(&mut self, usual: i64) -> i64 {
        let absent = match () {
            () if self.take("absent on null") => flags::ABSENT_ON_NULL,
            () if self.take("null on null") => 0,
            () => usual,
        };
        let is_unique = !self.take("without unique") && self.take("with unique");
        self.take("keys");
        absent | if is_unique { flags::UNIQUE_KEYS } else { 0 }
    }

    /// `key : value` or `key VALUE value`
    fn pair(&mut self) -> Option<[Tokens; 2]> {
        let key = self.part(&["value"])?.to_vec();
        (self.take_token(&Token::Colon) || self.take("value")).then_some(())?;
        self.has_clause = true;
        Some([key, self.value(&[])?])
    }

    fn question(&mut self, name: &str) -> Option<Tokens> {
        let span = self.span;
        let document = self.value(&[])?;
        let path = self.take_token(&Token::Comma).then(|| self.part(&[]))??;
        let variables = self.variables()?;
        let (usual, fallback) = match name {
            "json_exists" => ("boolean", "false"),
            "json_value" => ("text", "NULL"),
            _ => ("jsonb", "NULL"),
        };
        let ty = self.returned().map_or_else(|| filled(usual, span, &[]), <[_]>::to_vec);
        let flags = self.form();
        let rest = self.behaviors(flags, &ty, fallback)?;
        let text = format!("CAST(pg_catalog.{name}(CAST(? AS jsonb), ?, ?, ?) AS ?)");
        Some(filled(&text, span, &[&document, path, &variables, &rest, &ty]))
    }

    fn constructor(&mut self, name: &str) -> Option<Tokens> {
        let span = self.span;
        let mut args = Vec::new();
        let is_object = name == "json_object";
        let is_empty = self.tokens.is_empty() || is_word(self.tokens.first(), "returning");
        self.has_clause = is_empty && is_object;
        while !is_empty && (args.is_empty() || self.take_token(&Token::Comma)) {
            if is_object { args.extend(self.pair()?) } else { args.push(self.value(&[])?) }
        }
        let flags = self.strictness(if is_object { 0 } else { flags::ABSENT_ON_NULL });
        args.insert(0, filled(&flags.to_string(), span, &[]));
        let ty = self.returned().map_or_else(|| filled("json", span, &[]), <[_]>::to_vec);
        Some(filled(
            &format!("CAST(pg_catalog.pg_standard_{name}(?) AS ?)"),
            span,
            &[&joined(&args, span), &ty],
        ))
    }

    /// The name of an aggregate for the clauses that come next.
    fn aggregate_name(&mut self, stem: &str, usual: i64) -> Option<String> {
        let flags = self.strictness(usual);
        let prefix = match self.returned() {
            None => String::from("json"),
            Some([ty]) => word(ty).filter(|name| name == "json" || name == "jsonb")?,
            Some(_) => return None,
        };
        let suffix = |flag, suffix| if flags & flag == 0 { "" } else { suffix };
        Some(format!(
            "pg_catalog.{prefix}{stem}{}{}",
            suffix(flags::UNIQUE_KEYS, "_unique"),
            suffix(flags::ABSENT_ON_NULL, "_strict")
        ))
    }

    fn call(&mut self, name: &str) -> Option<Tokens> {
        let span = self.span;
        let is_query =
            ["select", "with", "values"].iter().any(|first| is_word(self.tokens.first(), first));
        Some(match name {
            "json_exists" | "json_value" | "json_query" => self.question(name)?,
            "json_array" if is_query => {
                let tokens = self.tokens;
                let query = self
                    .tokens
                    .split_off(..end_of(tokens, |at| is_word(tokens.get(at), "returning")))?;
                let aggregate = self.aggregate_name("_agg", flags::ABSENT_ON_NULL)?;
                self.has_clause = true;
                filled(
                    &format!("(SELECT {aggregate}(item) AS json_array FROM (?) AS items (item))"),
                    span,
                    &[query],
                )
            }
            "json_array" | "json_object" => self.constructor(name)?,
            "json_arrayagg" => {
                let mut args = self.value(&["order"])?;
                while is_word(self.tokens.first(), "order")
                    || self.tokens.first().is_some_and(|next| next.token == Token::Comma)
                {
                    args.push(self.tokens.split_off_first()?.clone());
                    args.extend_from_slice(self.part(&[])?);
                }
                filled(
                    &format!("{}(?)", self.aggregate_name("_agg", flags::ABSENT_ON_NULL)?),
                    span,
                    &[&args],
                )
            }
            "json_objectagg" => {
                let args = joined(&self.pair()?, span);
                filled(&format!("{}(?)", self.aggregate_name("_object_agg", 0)?), span, &[&args])
            }
            "json_serialize" => {
                let value = self.value(&[])?;
                filled("CAST(pg_catalog.json_serialize(?) AS ?)", span, &[&value, self.returned()?])
            }
            _ => self.table()?,
        })
    }
}

/// Rewrites the call whose name is at a place, if it has SQL/JSON's syntax.
pub(crate) fn spell(tokens: &mut Tokens, at: usize) {
    const NAMES: &str = "json_exists json_value json_query json_array json_object json_arrayagg \
        json_objectagg json_serialize json_table";
    let Some(name) = word(&tokens[at]).filter(|name| NAMES.split(' ').any(|known| known == name))
    else {
        return;
    };
    let is_qualified = at > 0 && tokens[at - 1].token == Token::Period;
    if is_qualified || tokens.get(at + 1).is_none_or(|next| next.token != Token::LParen) {
        return;
    }
    let end = at + 2 + end_of(&tokens[at + 2..], |_| false);
    let mut rest = Rest { tokens: &tokens[at + 2..end], span: tokens[at].span, has_clause: false };
    let spelled = rest.call(&name).filter(|_| rest.has_clause && rest.tokens.is_empty());
    if let Some(spelled) = spelled.filter(|_| end < tokens.len()) {
        // The spelling of a table begins with this word.
        let has_lateral =
            name == "json_table" && is_word(tokens.get(at.wrapping_sub(1)), "lateral");
        tokens.splice(at - usize::from(has_lateral)..=end, spelled);
    }
}

/// Reads `IS [NOT] JSON …` after an operand. Returns its length, whether it is negated, and its
/// flags.
pub(crate) fn predicate(tokens: &[TokenWithSpan]) -> Option<(usize, bool, i64)> {
    let mut rest = Rest { tokens, span: Span::empty(), has_clause: false };
    let is_negated = rest.take("is not json");
    (is_negated || rest.take("is json")).then_some(())?;
    let kinds = [
        ("value", 0),
        ("scalar", flags::SCALAR),
        ("array", flags::ARRAY),
        ("object", flags::OBJECT),
    ];
    let kind = kinds.iter().find(|kind| rest.take(kind.0)).map_or(0, |kind| kind.1);
    let flags = kind | rest.strictness(0);
    Some((tokens.len() - rest.tokens.len(), is_negated, flags))
}
