//! Reads the constructs of SQL/JSON that are expressions.

use quorate_types::json_flags as flags;
use sqlparser::ast::{
    self, CastKind, DataType, Expr, FunctionArgumentClause, FunctionArguments, Ident, Value,
};
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Span, Token};

use crate::names::folded;
use crate::tokens::is_word;

type Parsed<T> = Result<T, ParserError>;

/// The constructs. The last one is a column of `JSON_TABLE`.
const NAMES: &str = "json_exists json_value json_query json_array json_object json_arrayagg \
    json_objectagg json_serialize pg_json_column";

/// A call has one of these words outside its inner brackets if it has a clause.
const CLAUSES: &str = "passing returning with without keep omit on format value select values";

/// Whether the brackets that begin at a token may have a clause, and have no named argument.
fn may_have_clause(parser: &Parser<'_>, open: usize) -> bool {
    let mut depth = 0;
    let mut has_clause = false;
    for token in (open..).map(|at| parser.token_at(at)) {
        match &token.token {
            Token::LParen | Token::LBracket => depth += 1,
            Token::RParen | Token::RBracket if depth == 1 => return has_clause,
            Token::RParen | Token::RBracket => depth -= 1,
            Token::RArrow | Token::Assignment if depth == 1 => break,
            Token::EOF => break,
            Token::Colon => has_clause |= depth == 1,
            _ if depth == 1 && !has_clause => {
                has_clause = CLAUSES.split(' ').any(|clause| is_word(Some(token), clause));
            }
            _ => {}
        }
    }
    false
}

fn cast(value: Expr, data_type: &DataType) -> Expr {
    let is_typed = |ty: &DataType| ty.to_string().eq_ignore_ascii_case(&data_type.to_string());
    if matches!(&value, Expr::Cast { data_type: ty, .. } if is_typed(ty)) {
        return value;
    }
    let expr = Box::new(value);
    let data_type = data_type.clone();
    Expr::Cast { kind: CastKind::Cast, expr, data_type, array: false, format: None }
}

fn function(name: Vec<Ident>, args: Vec<Expr>, order: Vec<ast::OrderByExpr>) -> ast::Function {
    let args = args.into_iter().map(|arg| ast::FunctionArg::Unnamed(arg.into())).collect();
    let clauses =
        Vec::from_iter((!order.is_empty()).then_some(FunctionArgumentClause::OrderBy(order)));
    let list = ast::FunctionArgumentList { duplicate_treatment: None, args, clauses };
    ast::Function {
        name: name.into(),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(list),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    }
}

/// Reads what is between the brackets of a construct, also of one of SQL/XML.
pub(crate) struct Clauses<'p, 'd> {
    pub parser: &'p mut Parser<'d>,
    /// The place of the construct's name.
    pub span: Span,
    /// Whether a clause has been read. A call without one may mean a user's function.
    pub has_clause: bool,
}

impl Clauses<'_, '_> {
    pub fn take(&mut self, words: &str) -> bool {
        let is_at = |(word, at)| is_word(Some(self.parser.peek_nth_token_ref(at)), word);
        let is_next = words.split(' ').zip(0..).all(is_at);
        if is_next {
            words.split(' ').for_each(|_| self.parser.advance_token());
            self.has_clause = true;
        }
        is_next
    }

    fn wrong<T>(&self) -> Parsed<T> {
        self.parser.expected_ref("a clause of SQL/JSON", self.parser.peek_token_ref())
    }

    fn is_next(&self, token: &Token) -> bool {
        self.parser.peek_token_ref().token == *token
    }

    /// A constant in the place of the last token, since the binder tells literals by their places.
    pub fn constant(&self, value: Value) -> Expr {
        Expr::Value(value.with_span(self.parser.get_current_token().span))
    }

    fn number(&self, number: i64) -> Expr {
        Expr::Value(Value::Number(number.to_string(), false).with_span(self.span))
    }

    fn built_in(&self, name: &str) -> Vec<Ident> {
        ["pg_catalog", name].map(|part| Ident::with_span(self.span, part)).into()
    }

    pub fn call(&self, name: &str, args: Vec<Expr>) -> Expr {
        Expr::Function(function(self.built_in(name), args, Vec::new()))
    }

    /// An expression that may have `FORMAT JSON`.
    fn value(&mut self) -> Parsed<Expr> {
        let value = self.parser.parse_expr()?;
        Ok(if self.take("format json") { cast(value, &DataType::JSON) } else { value })
    }

    fn returned(&mut self) -> Parsed<Option<DataType>> {
        let ty = self.take("returning").then(|| self.parser.parse_data_type()).transpose()?;
        self.take("format json");
        Ok(ty)
    }

    /// The object of the variables after `PASSING`.
    fn variables(&mut self) -> Parsed<Expr> {
        let mut pairs = Vec::new();
        let mut has_more = self.take("passing");
        while has_more {
            let value = self.value()?;
            let name =
                if self.take("as") { self.parser.parse_identifier()? } else { self.wrong()? };
            pairs.extend([self.constant(Value::SingleQuotedString(folded(&name))), value]);
            has_more = self.parser.consume_token(&Token::Comma);
        }
        Ok(self.call("jsonb_build_object", pairs))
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

    /// What comes before `ON EMPTY` or `ON ERROR`; `None` for `ERROR`.
    fn behavior(&mut self) -> Parsed<Option<Expr>> {
        let text = |text: &str| Value::SingleQuotedString(text.to_owned());
        let constants = [
            ("empty object", text("{}")),
            ("empty array", text("[]")),
            ("empty", text("[]")),
            ("null", Value::Null),
            ("unknown", Value::Null),
            ("true", Value::Boolean(true)),
            ("false", Value::Boolean(false)),
        ];
        match constants.into_iter().find(|constant| self.take(constant.0)) {
            Some((_, value)) => Ok(Some(self.constant(value))),
            None if self.take("default") => self.parser.parse_expr().map(Some),
            None if self.take("error") => Ok(None),
            None => self.wrong(),
        }
    }

    /// The flags and the values of `ON EMPTY` and `ON ERROR`, as a call's last three arguments.
    fn behaviors(&mut self, mut flags: i64, ty: &DataType, fallback: Value) -> Parsed<[Expr; 3]> {
        let mut values =
            [Value::Null, fallback].map(|value| Expr::Value(value.with_span(self.span)));
        while !self.is_next(&Token::RParen) {
            let value = self.behavior()?;
            let Some(which) = ["on empty", "on error"].iter().position(|words| self.take(words))
            else {
                return self.wrong();
            };
            let flag = [flags::ERROR_ON_EMPTY, flags::ERROR_ON_ERROR][which];
            flags = if value.is_some() { flags & !flag } else { flags | flag };
            values[which] = value.unwrap_or_else(|| self.constant(Value::Null));
        }
        let [on_empty, on_error] = values.map(|value| cast(value, ty));
        Ok([self.number(flags), on_empty, on_error])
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

    /// The values, or the keys and values, up to the first clause.
    fn arguments(&mut self, has_pairs: bool) -> Parsed<Vec<Expr>> {
        let mut all = Vec::new();
        let is_returning = is_word(Some(self.parser.peek_token_ref()), "returning");
        let mut has_more = !is_returning && !self.is_next(&Token::RParen);
        let mut are_pairs = None;
        while has_more {
            all.push(self.value()?);
            let is_pair =
                has_pairs && (self.parser.consume_token(&Token::Colon) || self.take("value"));
            if *are_pairs.get_or_insert(is_pair) != is_pair {
                return self.wrong();
            }
            if is_pair {
                self.has_clause = true;
                all.push(self.value()?);
            }
            has_more = self.parser.consume_token(&Token::Comma);
        }
        self.has_clause |= all.is_empty();
        if has_pairs && are_pairs == Some(false) && !self.is_next(&Token::RParen) {
            return self.wrong();
        }
        Ok(all)
    }

    fn question(&mut self, name: &str, [document, path]: [Expr; 2]) -> Parsed<Expr> {
        let variables = self.variables()?;
        let (usual, fallback) = match name {
            "json_exists" => (DataType::Boolean, Value::Boolean(false)),
            "json_value" => (DataType::Text, Value::Null),
            _ => (DataType::JSONB, Value::Null),
        };
        let ty = self.returned()?.unwrap_or(usual);
        let flags = self.form();
        let mut args = vec![cast(document, &DataType::JSONB), path, variables];
        args.extend(self.behaviors(flags, &ty, fallback)?);
        Ok(cast(self.call(name, args), &ty))
    }

    fn constructor(&mut self, name: &str, mut args: Vec<Expr>) -> Parsed<Expr> {
        let flags = self.strictness(if name == "json_object" { 0 } else { flags::ABSENT_ON_NULL });
        args.insert(0, self.number(flags));
        let ty = self.returned()?.unwrap_or(DataType::JSON);
        Ok(cast(self.call(&format!("pg_standard_{name}"), args), &ty))
    }

    /// The aggregate for the clauses that come next.
    fn aggregate(&mut self, name: &str, args: Vec<Expr>) -> Parsed<Expr> {
        let order = match self.take("order by") {
            true => self.parser.parse_comma_separated(Parser::parse_order_by_expr)?,
            false => Vec::new(),
        };
        let is_object = name == "json_objectagg";
        let flags = self.strictness(if is_object { 0 } else { flags::ABSENT_ON_NULL });
        let prefix = match self.returned()? {
            None | Some(DataType::JSON) => "json",
            Some(DataType::JSONB) => "jsonb",
            Some(_) => return self.wrong(),
        };
        let suffix = |flag, suffix| if flags & flag == 0 { "" } else { suffix };
        let name = format!(
            "{prefix}{}_agg{}{}",
            if is_object { "_object" } else { "" },
            suffix(flags::UNIQUE_KEYS, "_unique"),
            suffix(flags::ABSENT_ON_NULL, "_strict")
        );
        Ok(Expr::Function(function(self.built_in(&name), args, order)))
    }

    /// `JSON_ARRAY(query)`
    fn of_query(&mut self) -> Parsed<Expr> {
        const FORM: &str = "SELECT NULL AS json_array FROM (SELECT 1) AS items (item)";
        let rows = self.parser.parse_query()?;
        let item = Expr::Identifier(Ident::with_span(self.span, "item"));
        let aggregate = self.aggregate("json_arrayagg", vec![item])?;
        let mut query = Parser::new(&crate::dialect::Postgres).try_with_sql(FORM)?.parse_query()?;
        if let ast::SetExpr::Select(select) = &mut *query.body
            && let ast::SelectItem::ExprWithAlias { expr, .. } = &mut select.projection[0]
            && let ast::TableFactor::Derived { subquery, .. } = &mut select.from[0].relation
        {
            (*expr, *subquery) = (aggregate, rows);
        }
        Ok(Expr::Subquery(query))
    }

    /// All up to the closing bracket.
    fn contents(&mut self, written: Ident) -> Parsed<Expr> {
        let name = folded(&written);
        let first = Some(self.parser.peek_token_ref());
        if name == "json_array"
            && ["select", "with", "values"].iter().any(|word| is_word(first, word))
        {
            return self.of_query();
        }
        let mut args = self.arguments(name.starts_with("json_object"))?;
        match (&*name, args.len()) {
            _ if !self.has_clause && self.is_next(&Token::RParen) => {
                Ok(Expr::Function(function(vec![written], args, Vec::new())))
            }
            ("json_array" | "json_object", _) => self.constructor(&name, args),
            ("json_arrayagg", 1) | ("json_objectagg", 2) => self.aggregate(&name, args),
            ("json_serialize", 1) => {
                let ty = self.returned()?.unwrap_or(DataType::Text);
                Ok(cast(self.call(&name, args), &ty))
            }
            ("json_exists" | "json_value" | "json_query" | "pg_json_column", 2) => {
                self.question(&name, [args.remove(0), args.remove(0)])
            }
            _ => self.wrong(),
        }
    }

    /// `FILTER` and `OVER` after an aggregate.
    fn suffixes(&mut self, call: &mut ast::Function) -> Parsed<()> {
        if self.parser.peek_nth_token_ref(1).token == Token::LParen && self.take("filter") {
            self.parser.advance_token();
            let condition =
                if self.take("where") { self.parser.parse_expr()? } else { self.wrong()? };
            call.filter = Some(Box::new(condition));
            self.parser.expect_token(&Token::RParen)?;
        }
        if self.take("over") {
            call.over = Some(match self.parser.consume_token(&Token::LParen) {
                true => ast::WindowType::WindowSpec(self.parser.parse_window_spec()?),
                false => ast::WindowType::NamedWindow(self.parser.parse_identifier()?),
            });
        }
        Ok(())
    }

    fn whole(&mut self) -> Parsed<Expr> {
        let name = self.parser.parse_identifier()?;
        self.parser.expect_token(&Token::LParen)?;
        let mut expr = self.contents(name)?;
        self.parser.expect_token(&Token::RParen)?;
        if let Expr::Function(call) = &mut expr {
            self.suffixes(call)?;
        }
        Ok(expr)
    }
}

/// Reads a construct, if one comes next.
pub(crate) fn construct(parser: &mut Parser<'_>) -> Option<Parsed<Expr>> {
    let token = |at| &parser.peek_nth_token_ref(at).token;
    (*token(1) == Token::LParen && parser.get_current_token().token != Token::Period)
        .then_some(())?;
    let first = parser.peek_token_ref();
    let name = NAMES.split(' ').find(|name| is_word(Some(first), name))?;
    let is_construct = match name {
        "json_object" if *token(2) == Token::RParen => true,
        "json_arrayagg" => true,
        _ => may_have_clause(parser, parser.index() + 1),
    };
    let span = first.span;
    is_construct.then(|| Clauses { parser, span, has_clause: name == "json_arrayagg" }.whole())
}

/// Reads `IS [NOT] JSON …` after an operand, if that comes next.
pub(crate) fn predicate(parser: &mut Parser<'_>, operand: &Expr) -> Option<Expr> {
    let span = parser.peek_token_ref().span;
    let mut clauses = Clauses { parser, span, has_clause: false };
    let is_negated = clauses.take("is not json");
    (is_negated || clauses.take("is json")).then_some(())?;
    let kinds = [
        ("value", 0),
        ("scalar", flags::SCALAR),
        ("array", flags::ARRAY),
        ("object", flags::OBJECT),
    ];
    let kind = kinds.iter().find(|kind| clauses.take(kind.0)).map_or(0, |kind| kind.1);
    let flags = kind | clauses.strictness(0);
    let call = clauses.call("pg_is_json", vec![operand.clone(), clauses.number(flags)]);
    let negated = |expr| Expr::UnaryOp { op: ast::UnaryOperator::Not, expr: Box::new(expr) };
    Some(if is_negated { Expr::Nested(Box::new(negated(call))) } else { call })
}
