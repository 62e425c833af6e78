//! sqlparser's PostgreSQL, without what makes it slow.

use std::any::TypeId;

use quorate_types::watchdog;
use sqlparser::ast::{
    BinaryOperator, CastKind, DescribeAlias, Expr, Ident, Statement, UnaryOperator,
};
use sqlparser::dialect::{Dialect, PostgreSqlDialect, Precedence};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

use crate::operators::{NO_OPERAND, is_operator};
use crate::{standard_json, standard_xml};

/// PostgreSQL's dialect. With any expression as the name of an argument (`json_object('a': 1)`),
/// sqlparser reads each argument of a call twice, the arguments within it four
/// times, and so on.
#[derive(Debug)]
pub struct Postgres;

const INNER: PostgreSqlDialect = PostgreSqlDialect {};

/// Words that sqlparser keeps for the clauses of other databases, and PostgreSQL takes as aliases.
#[rustfmt::skip]
const FOREIGN_WORDS: &[Keyword] = {
    use Keyword::{
        ANTI, ASOF, CLUSTER, CONNECT, DISTRIBUTE, EXCLUDE, EXPLAIN, FORMAT, GLOBAL, MATCH_CONDITION,
        MATCH_RECOGNIZE, MINUS, OPEN, OUTPUT, PARTITION, PIVOT, PREWHERE, SAMPLE, SEMI, SETTINGS,
        SORT, START, TOP, UNPIVOT, VIEW,
    };
    &[
        ANTI, ASOF, CLUSTER, CONNECT, DISTRIBUTE, EXCLUDE, EXPLAIN, FORMAT, GLOBAL, MATCH_CONDITION,
        MATCH_RECOGNIZE, MINUS, OPEN, OUTPUT, PARTITION, PIVOT, PREWHERE, SAMPLE, SEMI, SETTINGS,
        SORT, START, TOP, UNPIVOT, VIEW,
    ]
};

/// Methods that delegate to sqlparser's PostgreSQL dialect.
macro_rules! same {
    ($($answer:ident),* $(,)?) => {
        $(fn $answer(&self) -> bool {
            INNER.$answer()
        })*
    };
}

/// Whether `ANY (`, `SOME (` or `ALL (` is so many tokens ahead.
fn is_quantifier(parser: &Parser, at: usize) -> bool {
    let Token::Word(word) = &parser.peek_nth_token_ref(at).token else { return false };
    matches!(word.keyword, Keyword::ANY | Keyword::SOME | Keyword::ALL)
        && parser.peek_nth_token_ref(at + 1).token == Token::LParen
}

/// The operator that comes next, if `ANY`, `SOME` or `ALL` follows it and sqlparser would refuse
/// that.
fn operator_before_quantifier(parser: &Parser) -> Option<String> {
    const ACCEPTED: &str = "= <> != < <= > >= ~ ~* !~ !~* ~~ ~~* !~~ !~~*";
    is_quantifier(parser, 1).then_some(())?;
    let token = &parser.peek_token_ref().token;
    let symbol = token.to_string();
    (is_operator(token) && !ACCEPTED.split(' ').any(|known| known == symbol)).then_some(symbol)
}

/// The parts of `OPERATOR(schema.symbol)` if that comes next, and the number of its tokens.
fn qualified_operator(parser: &Parser) -> Option<(BinaryOperator, usize)> {
    let token = |at| &parser.peek_nth_token_ref(at).token;
    if !matches!(token(0), Token::Word(word) if word.keyword == Keyword::OPERATOR)
        || *token(1) != Token::LParen
    {
        return None;
    }
    let last = [2, 4, 6].into_iter().find(|at| *token(at + 1) != Token::Period)?;
    let parts = (2..=last).step_by(2).map(|at| token(at).to_string());
    (is_operator(token(last)) && *token(last + 1) == Token::RParen)
        .then(|| (BinaryOperator::PGCustomBinaryOperator(parts.collect()), last + 2))
}

/// Reads a prefix operator that sqlparser does not know, and its operand.
fn prefixed(parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
    let first = parser.peek_token_ref();
    let span = first.span;
    let (op, length) = match &first.token {
        Token::CustomBinaryOperator(symbol) => (BinaryOperator::Custom(symbol.clone()), 1),
        _ => qualified_operator(parser)?,
    };
    (0..length).for_each(|_| parser.advance_token());
    let right = parser.parse_subexpr(INNER.prec_value(Precedence::PgOther));
    let left = Box::new(Expr::Identifier(Ident::with_span(span, NO_OPERAND)));
    Some(right.map(|right| Expr::BinaryOp { left, op, right: Box::new(right) }))
}

/// Reads a prefix operator that sqlparser knows, and its operand. sqlparser ends the operand of a
/// sign too late, and that of the others too early: `@ a - b` is `@ (a - b)`.
fn unary(parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
    let op = match &parser.peek_token_ref().token {
        Token::Plus => UnaryOperator::Plus,
        Token::Minus => UnaryOperator::Minus,
        Token::Tilde => UnaryOperator::BitwiseNot,
        Token::AtSign => UnaryOperator::PGAbs,
        Token::PGSquareRoot => UnaryOperator::PGSquareRoot,
        Token::PGCubeRoot => UnaryOperator::PGCubeRoot,
        Token::DoubleExclamationMark => UnaryOperator::PGPrefixFactorial,
        Token::Sharp => UnaryOperator::Hash,
        Token::AtDashAt => UnaryOperator::AtDashAt,
        Token::AtAt => UnaryOperator::DoubleAt,
        Token::QuestionMarkDash => UnaryOperator::QuestionDash,
        Token::QuestionPipe => UnaryOperator::QuestionPipe,
        _ => return None,
    };
    let is_sign = matches!(op, UnaryOperator::Plus | UnaryOperator::Minus);
    let ends_at = if is_sign { Precedence::AtTz } else { Precedence::PgOther };
    parser.advance_token();
    let operand = parser.parse_subexpr(INNER.prec_value(ends_at));
    Some(operand.map(|operand| Expr::UnaryOp { op, expr: Box::new(operand) }))
}

/// Reads `NOT EXISTS`. sqlparser takes it for one word, but `NOT` also covers an `IS NULL` or a
/// comparison behind the subquery.
fn not_exists(parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
    let is = |at, wanted: Keyword| match &parser.peek_nth_token_ref(at).token {
        Token::Word(word) => word.keyword == wanted,
        _ => false,
    };
    (is(0, Keyword::NOT) && is(1, Keyword::EXISTS)).then_some(())?;
    parser.advance_token();
    let operand = parser.parse_subexpr(INNER.prec_value(Precedence::UnaryNot));
    Some(operand.map(|operand| match operand {
        Expr::Exists { subquery, negated: false } => Expr::Exists { subquery, negated: true },
        other => Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(other) },
    }))
}

/// The operator of a token that matches a pattern.
fn pattern_operator(token: &Token) -> Option<BinaryOperator> {
    Some(match token {
        Token::Tilde => BinaryOperator::PGRegexMatch,
        Token::TildeAsterisk => BinaryOperator::PGRegexIMatch,
        Token::ExclamationMarkTilde => BinaryOperator::PGRegexNotMatch,
        Token::ExclamationMarkTildeAsterisk => BinaryOperator::PGRegexNotIMatch,
        Token::DoubleTilde => BinaryOperator::PGLikeMatch,
        Token::DoubleTildeAsterisk => BinaryOperator::PGILikeMatch,
        Token::ExclamationMarkDoubleTilde => BinaryOperator::PGNotLikeMatch,
        Token::ExclamationMarkDoubleTildeAsterisk => BinaryOperator::PGNotILikeMatch,
        _ => return None,
    })
}

/// Whether an operator comes next that binds like `||`, and that sqlparser binds more loosely.
fn is_ordinary_operator(parser: &Parser) -> bool {
    let token = &parser.peek_token_ref().token;
    *token == Token::Spaceship
        || pattern_operator(token).is_some()
        || qualified_operator(parser).is_some()
}

/// Whether an expression ends with `ESCAPE` and a literal.
fn ends_with_escape(expr: &Expr) -> bool {
    matches!(
        expr,
        Expr::Like { escape_char: Some(_), .. }
            | Expr::ILike { escape_char: Some(_), .. }
            | Expr::SimilarTo { escape_char: Some(_), .. }
    )
}

/// Reads `ANY (…)` or `ALL (…)` after an operator of so many tokens.
fn quantified(
    parser: &mut Parser,
    left: &Expr,
    (compare_op, length): (BinaryOperator, usize),
) -> Result<Expr, ParserError> {
    (0..length).for_each(|_| parser.advance_token());
    let quantifier = parser.expect_one_of_keywords(&[Keyword::ANY, Keyword::SOME, Keyword::ALL])?;
    let right = match parser.parse_prefix()? {
        Expr::Nested(array) => array,
        query => Box::new(query),
    };
    let left = Box::new(left.clone());
    Ok(match quantifier {
        Keyword::ALL => Expr::AllOp { left, compare_op, right },
        _ => Expr::AnyOp { left, compare_op, right, is_some: quantifier == Keyword::SOME },
    })
}

/// Reads `trim(leading …)` or `trim(trailing …)`. sqlparser forgets the side if a comma follows.
fn one_sided_trim(parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
    use sqlparser::ast::TrimWhereField::{Leading, Trailing};
    let keyword = |at| match &parser.peek_nth_token_ref(at).token {
        Token::Word(word) => Some(word.keyword),
        _ => None,
    };
    (keyword(0)? == Keyword::TRIM && parser.peek_nth_token_ref(1).token == Token::LParen)
        .then_some(())?;
    let side = match keyword(2)? {
        Keyword::LEADING => Leading,
        Keyword::TRAILING => Trailing,
        _ => return None,
    };
    parser.advance_token();
    Some(parser.parse_trim_expr().map(|mut trim| {
        if let Expr::Trim { trim_where, .. } = &mut trim {
            *trim_where = Some(side);
        }
        trim
    }))
}

/// Reads `char '…'` or `bit '…'`. Unlike in a cast, these types have no length of 1 there.
fn literal_of_any_length(parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
    use sqlparser::ast::{DataType, ObjectName};
    let Token::Word(word) = &parser.peek_token_ref().token else { return None };
    let name = match word.keyword {
        Keyword::CHAR | Keyword::CHARACTER => Ident::new("bpchar"),
        Keyword::BIT => Ident::with_quote('"', "bit"),
        _ => return None,
    };
    matches!(parser.peek_nth_token_ref(1).token, Token::SingleQuotedString(_)).then_some(())?;
    parser.advance_token();
    Some(parser.parse_value().map(|value| Expr::Cast {
        kind: CastKind::DoubleColon,
        expr: Box::new(Expr::Value(value)),
        data_type: DataType::Custom(ObjectName::from(vec![name]), Vec::new()),
        array: false,
        format: None,
    }))
}

/// Whether `((SELECT …) UNION …)` begins here, which sqlparser takes for a value in brackets.
fn is_set_operation(parser: &Parser) -> bool {
    let token = |at: usize| &parser.token_at(parser.index() + at).token;
    let is_one =
        |at, all: &[Keyword]| matches!(token(at), Token::Word(w) if all.contains(&w.keyword));
    let opened = (0..).take_while(|at| *token(*at) == Token::LParen).count();
    if opened < 2 || !is_one(opened, &[Keyword::SELECT, Keyword::WITH, Keyword::VALUES]) {
        return false;
    }
    let (mut depth, mut at) = (1, 2);
    while depth > 0 && *token(at) != Token::EOF {
        depth += i32::from(*token(at) == Token::LParen) - i32::from(*token(at) == Token::RParen);
        at += 1;
    }
    is_one(at, &[Keyword::UNION, Keyword::INTERSECT, Keyword::EXCEPT])
}

fn is_isnull(parser: &Parser) -> bool {
    crate::tokens::is_word(Some(parser.peek_token_ref()), "isnull")
}

/// Whether the next word is an operator only in other databases, and ends an item of a list here.
fn is_alias_like_operator(parser: &Parser) -> bool {
    use Keyword::{DIV, FROM, MATCH, MEMBER, OPERATOR, REGEXP, RLIKE, XOR};
    let keyword = |at| match &parser.peek_nth_token_ref(at).token {
        Token::Word(word) => Some(word.keyword),
        _ => None,
    };
    matches!(keyword(0), Some(DIV | MATCH | MEMBER | OPERATOR | REGEXP | RLIKE | XOR))
        && (keyword(1) == Some(FROM)
            || matches!(
                parser.peek_nth_token_ref(1).token,
                Token::Comma | Token::RParen | Token::EOF
            ))
}

/// Whether a call such as `pg_catalog.ceil(…)` begins here. sqlparser expects the syntax that the
/// function has without a schema.
fn is_qualified_construct(parser: &Parser) -> bool {
    use Keyword::{CEIL, CONVERT, EXTRACT, FLOOR, OVERLAY, POSITION, SUBSTR, SUBSTRING, TRIM};
    let token = |at| &parser.peek_nth_token_ref(at).token;
    let is_construct = matches!(token(2), Token::Word(name) if matches!(
        name.keyword,
        CEIL | CONVERT | EXTRACT | FLOOR | OVERLAY | POSITION | SUBSTR | SUBSTRING | TRIM
    ));
    *token(1) == Token::Period && is_construct && *token(3) == Token::LParen
}

impl Dialect for Postgres {
    fn dialect(&self) -> TypeId {
        INNER.dialect()
    }

    fn supports_named_fn_args_with_expr_name(&self) -> bool {
        false
    }

    fn identifier_quote_style(&self, identifier: &str) -> Option<char> {
        INNER.identifier_quote_style(identifier)
    }

    fn is_delimited_identifier_start(&self, ch: char) -> bool {
        INNER.is_delimited_identifier_start(ch)
    }

    fn is_identifier_start(&self, ch: char) -> bool {
        INNER.is_identifier_start(ch)
    }

    fn is_identifier_part(&self, ch: char) -> bool {
        INNER.is_identifier_part(ch)
    }

    fn is_column_alias(&self, kw: &Keyword, parser: &mut Parser) -> bool {
        // `SELECT 1 FOR UPDATE`, `INSERT … SELECT 1 ON CONFLICT`
        FOREIGN_WORDS.contains(kw)
            || !matches!(kw, Keyword::FOR | Keyword::ON) && INNER.is_column_alias(kw, parser)
    }

    fn is_table_alias(&self, kw: &Keyword, parser: &mut Parser) -> bool {
        FOREIGN_WORDS.contains(kw) || INNER.is_table_alias(kw, parser)
    }

    /// sqlparser takes the bracket of `EXPLAIN (SELECT …) UNION …` for that of the options.
    fn parse_statement(&self, parser: &mut Parser) -> Option<Result<Statement, ParserError>> {
        /// Each look ahead starts at the first token.
        const BRACKETS_MAX: usize = 64;
        let is_open = |at: &usize| parser.peek_nth_token_ref(*at).token == Token::LParen;
        let opened = (1..BRACKETS_MAX).take_while(is_open);
        let Token::Word(first) = &parser.peek_nth_token_ref(opened.last()? + 1).token else {
            return None;
        };
        let is_query = matches!(first.keyword, Keyword::SELECT | Keyword::WITH | Keyword::VALUES);
        (is_query && parser.parse_keyword(Keyword::EXPLAIN)).then(|| {
            Ok(Statement::Explain {
                describe_alias: DescribeAlias::Explain,
                statement: Box::new(Statement::Query(parser.parse_query()?)),
                analyze: false,
                verbose: false,
                query_plan: false,
                estimate: false,
                format: None,
                options: None,
            })
        })
    }

    fn is_reserved_for_identifier(&self, kw: Keyword) -> bool {
        INNER.is_reserved_for_identifier(kw)
    }

    fn is_custom_operator_part(&self, ch: char) -> bool {
        INNER.is_custom_operator_part(ch)
    }

    fn get_next_precedence(&self, parser: &Parser) -> Option<Result<u8, ParserError>> {
        if is_isnull(parser) {
            return Some(Ok(self.prec_value(Precedence::Is)));
        }
        if is_alias_like_operator(parser) {
            return Some(Ok(self.prec_unknown()));
        }
        if is_ordinary_operator(parser) {
            return Some(Ok(self.prec_value(Precedence::PgOther)));
        }
        INNER.get_next_precedence(parser)
    }

    /// `inet '::1'`: sqlparser reads such literals only for the types that it knows.
    fn parse_prefix(&self, parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
        watchdog::step();
        if is_set_operation(parser) {
            parser.advance_token();
            let query = parser.parse_query().map(Expr::Subquery);
            return Some(
                query.and_then(|query| parser.expect_token(&Token::RParen).map(|_| query)),
            );
        }
        if let Some(operation) =
            prefixed(parser).or_else(|| unary(parser)).or_else(|| not_exists(parser))
        {
            return Some(operation);
        }
        if let Some(construct) =
            standard_json::construct(parser).or_else(|| standard_xml::construct(parser))
        {
            return Some(construct);
        }
        if let Some(construct) = one_sided_trim(parser).or_else(|| literal_of_any_length(parser)) {
            return Some(construct);
        }
        let Token::Word(word) = &parser.peek_token_ref().token else { return None };
        if is_qualified_construct(parser) {
            return Some(
                parser.parse_object_name(false).and_then(|name| parser.parse_function(name)),
            );
        }
        // A column may have the name of a construct.
        if matches!(word.keyword, Keyword::EXISTS | Keyword::TRIM)
            && parser.peek_nth_token_ref(1).token != Token::LParen
        {
            return Some(parser.parse_identifier().map(Expr::Identifier));
        }
        // `(VALUES (1))` as a value, and after `ANY` or `ALL`.
        if word.keyword == Keyword::VALUES
            && parser.peek_nth_token_ref(1).token == Token::LParen
            && parser.get_current_token().token == Token::LParen
        {
            return Some(parser.parse_query().map(Expr::Subquery));
        }
        let is_text =
            |at| matches!(parser.peek_nth_token_ref(at).token, Token::SingleQuotedString(_));
        let is_literal = match word.keyword {
            Keyword::NoKeyword | Keyword::NAME | Keyword::XML => is_text(1),
            // `interval(3) '1 s'`
            Keyword::INTERVAL => parser.peek_nth_token_ref(1).token == Token::LParen && is_text(4),
            _ => false,
        };
        is_literal.then(|| {
            let data_type = parser.parse_data_type()?;
            let expr = Box::new(Expr::Value(parser.parse_value()?));
            Ok(Expr::Cast {
                kind: CastKind::DoubleColon,
                expr,
                data_type,
                array: false,
                format: None,
            })
        })
    }

    /// sqlparser reads no `ISNULL`, and no `COLLATE` after a cast.
    fn parse_infix(
        &self,
        parser: &mut Parser,
        expr: &Expr,
        precedence: u8,
    ) -> Option<Result<Expr, ParserError>> {
        // This operator belongs to the escape, for which the tree has only a literal.
        if ends_with_escape(expr) && precedence > self.prec_value(Precedence::Like) {
            return Some(parser.expected_ref("the end of the pattern", parser.peek_token_ref()));
        }
        if let Some(op) =
            pattern_operator(&parser.peek_token_ref().token).filter(|_| is_quantifier(parser, 1))
        {
            return Some(quantified(parser, expr, (op, 1)));
        }
        if let Some(symbol) = operator_before_quantifier(parser) {
            return Some(quantified(parser, expr, (BinaryOperator::Custom(symbol), 1)));
        }
        if let Some(op) =
            qualified_operator(parser).filter(|(_, length)| is_quantifier(parser, *length))
        {
            return Some(quantified(parser, expr, op));
        }
        if is_isnull(parser) {
            parser.advance_token();
            return Some(Ok(Expr::IsNull(Box::new(expr.clone()))));
        }
        if let Some(test) =
            standard_json::predicate(parser, expr).or_else(|| standard_xml::predicate(parser, expr))
        {
            return Some(Ok(test));
        }
        parser.parse_keyword(Keyword::COLLATE).then(|| {
            let collation = parser.parse_object_name(false)?;
            Ok(Expr::Collate { expr: Box::new(expr.clone()), collation })
        })
    }

    fn prec_value(&self, prec: Precedence) -> u8 {
        INNER.prec_value(prec)
    }

    same! {
        supports_unicode_string_literal,
        supports_filter_during_aggregation,
        supports_group_by_expr,
        allow_extract_custom,
        allow_extract_single_quotes,
        supports_create_index_with_clause,
        supports_explain_with_utility_options,
        supports_listen_notify,
        supports_factorial_operator,
        supports_bitwise_shift_operators,
        supports_comment_on,
        supports_load_extension,
        supports_named_fn_args_with_colon_operator,
        supports_empty_projections,
        supports_nested_comments,
        supports_string_escape_constant,
        supports_numeric_literal_underscores,
        supports_array_typedef_with_brackets,
        supports_geometric_types,
        supports_set_names,
        supports_alter_column_type_using,
        supports_notnull_operator,
        supports_interval_options,
        supports_insert_table_alias,
        supports_create_table_like_parenthesized,
        supports_select_wildcard_with_alias,
        supports_comma_separated_trim,
        supports_xml_expressions,
        supports_comment_optimizer_hint,
    }
}
