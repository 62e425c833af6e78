//! Expressions, and the brackets around them.

use sqlparser::ast::{
    self, AccessExpr, BinaryOperator as Op, Expr, Subscript, UnaryOperator, Value,
};

use super::Printer;
use super::calls::only_argument;
use crate::keywords::VALUE_FUNCTIONS;
use crate::names::folded;
use crate::operators::is_no_operand;
use crate::print::{ToSql, literal};
use crate::spelling::SYMMETRIC;

/// How tightly an expression holds together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Binding {
    Or,
    And,
    Not,
    /// Any operator that is not listed here.
    Operator,
    Sum,
    Product,
    /// A name, a call, or something with brackets of its own.
    Whole,
}

/// An expression without the brackets around it.
pub fn unnested(mut expr: &Expr) -> &Expr {
    while let Expr::Nested(inner) = expr {
        expr = inner;
    }
    expr
}

fn is_negative_number(expr: &Expr) -> bool {
    matches!(expr, Expr::UnaryOp { op: UnaryOperator::Minus, expr }
        if matches!(unnested(expr), Expr::Value(value) if matches!(value.value, Value::Number(..))))
}

/// Whether an expression is a number, which the resolver may have put in quotes.
fn is_number(expr: &Expr, number: i32) -> bool {
    let literal = if let Expr::Cast { expr, .. } = expr { expr } else { expr };
    let Expr::Value(written) = literal else { return false };
    matches!(&written.value,
        Value::Number(text, _) | Value::SingleQuotedString(text) if text.parse() == Ok(number))
}

fn binding(expr: &Expr) -> Binding {
    match expr {
        Expr::BinaryOp { op: Op::Or, .. } => Binding::Or,
        Expr::BinaryOp { op: Op::And, .. } => Binding::And,
        Expr::UnaryOp { op: UnaryOperator::Not, .. }
        | Expr::Exists { negated: true, .. }
        | Expr::InSubquery { negated: true, .. } => Binding::Not,
        Expr::BinaryOp { op: Op::Plus | Op::Minus, .. } => Binding::Sum,
        Expr::BinaryOp { op: Op::Multiply | Op::Divide | Op::Modulo, .. } => Binding::Product,
        Expr::AnyOp { right, .. } | Expr::AllOp { right, .. }
            if matches!(unnested(right), Expr::Subquery(_)) =>
        {
            Binding::Whole
        }
        _ if is_negative_number(expr) => Binding::Whole,
        Expr::BinaryOp { .. }
        | Expr::UnaryOp { .. }
        | Expr::AnyOp { .. }
        | Expr::AllOp { .. }
        | Expr::IsDistinctFrom(..)
        | Expr::IsNotDistinctFrom(..)
        | Expr::IsNormalized { .. }
        | Expr::InList { .. }
        | Expr::Between { .. }
        | Expr::Like { .. }
        | Expr::ILike { .. }
        | Expr::SimilarTo { .. }
        | Expr::Collate { .. } => Binding::Operator,
        _ if test_of(expr).is_some() => Binding::Operator,
        _ => Binding::Whole,
    }
}

/// The operand of `IS NULL` and its like, and the words after it.
fn test_of(expr: &Expr) -> Option<(&Expr, &'static str)> {
    Some(match expr {
        Expr::IsNull(operand) => (operand, " IS NULL"),
        Expr::IsNotNull(operand) => (operand, " IS NOT NULL"),
        Expr::IsTrue(operand) => (operand, " IS TRUE"),
        Expr::IsNotTrue(operand) => (operand, " IS NOT TRUE"),
        Expr::IsFalse(operand) => (operand, " IS FALSE"),
        Expr::IsNotFalse(operand) => (operand, " IS NOT FALSE"),
        Expr::IsUnknown(operand) => (operand, " IS UNKNOWN"),
        Expr::IsNotUnknown(operand) => (operand, " IS NOT UNKNOWN"),
        _ => return None,
    })
}

fn symbol(op: &Op) -> String {
    match op {
        Op::PGCustomBinaryOperator(parts) => match parts.as_slice() {
            [schema, symbol] if schema.eq_ignore_ascii_case("pg_catalog") => symbol.clone(),
            _ => op.to_sql(),
        },
        _ => op.to_sql(),
    }
}

fn not(is_negated: bool) -> &'static str {
    if is_negated { " NOT" } else { "" }
}

impl Printer {
    /// An expression in a place where it cannot be misread.
    pub(super) fn expr(&mut self, expr: &Expr) {
        self.operand(expr, Binding::Or);
    }

    pub(super) fn exprs<'e>(&mut self, all: impl IntoIterator<Item = &'e Expr>) {
        self.list(all, Self::expr);
    }

    /// An expression that needs brackets unless it holds together at least as tightly as `least`.
    #[recursive::recursive]
    pub(super) fn operand(&mut self, expr: &Expr, least: Binding) {
        let expr = unnested(expr);
        let held = binding(expr);
        let is_enclosed = held < if self.is_sparing() { least } else { Binding::Whole };
        self.depth += 1;
        self.bracketed(is_enclosed, |out| out.bare(expr));
        self.depth -= 1;
    }

    fn tight(&mut self, expr: &Expr) {
        self.operand(expr, Binding::Whole);
    }

    fn infix(&mut self, left: &Expr, words: &str, right: &Expr) {
        self.tight(left);
        self.push(&format!(" {words} "));
        self.tight(right);
    }

    fn bare(&mut self, expr: &Expr) {
        if self.standard_json(expr).or_else(|| self.standard_xml(expr)).is_some() {
            return;
        }
        match expr {
            Expr::Identifier(name) => self.lone_name(name),
            Expr::CompoundIdentifier(parts) => self.dotted(parts),
            Expr::QualifiedWildcard(name, _) => {
                self.object(name);
                self.push(".*");
            }
            Expr::CompoundFieldAccess { root, access_chain } => self.access(root, access_chain),
            Expr::Value(value) => self.value(&value.value),
            Expr::TypedString(typed) => {
                self.cast(&Expr::Value(typed.value.clone()), &typed.data_type)
            }
            Expr::Cast { expr, data_type, .. } => self.cast(expr, data_type),
            Expr::UnaryOp { op, expr: operand } => {
                self.push(&op.to_sql());
                self.push(if is_negative_number(expr) { "" } else { " " });
                let is_not = *op == UnaryOperator::Not;
                self.operand(operand, if is_not { Binding::Not } else { Binding::Whole });
            }
            Expr::BinaryOp { left, op, right } if is_no_operand(left) => {
                self.push(&format!("{} ", symbol(op)));
                self.tight(right);
            }
            Expr::BinaryOp { left, op, right } => self.binary(binding(expr), left, op, right),
            Expr::Case { operand, conditions, else_result, .. } => {
                self.case(operand.as_deref(), conditions, else_result.as_deref());
            }
            Expr::Tuple(fields) => self.enclosed_list("ROW(", fields, ")"),
            Expr::Array(array) => self.enclosed_list("ARRAY[", &array.elem, "]"),
            Expr::Subquery(query) => self.subquery(query),
            Expr::Collate { expr, collation } => {
                self.tight(expr);
                self.push(" COLLATE ");
                self.object(collation);
            }
            _ if let Some((operand, words)) = test_of(expr) => {
                self.tight(operand);
                self.push(words);
            }
            _ => self.predicate(expr),
        }
    }

    pub(super) fn enclosed_list(&mut self, open: &str, items: &[Expr], close: &str) {
        self.push(open);
        self.exprs(items);
        self.push(close);
    }

    /// A name without a qualifier, which may also be a keyword such as `CURRENT_USER`.
    fn lone_name(&mut self, name: &ast::Ident) {
        let is_keyword = ["VALUE", "nfc", "nfd", "nfkc", "nfkd"].contains(&&*name.value)
            || VALUE_FUNCTIONS.contains(&folded(name).as_str());
        match is_keyword && name.quote_style.is_none() {
            true => self.push(&name.value.to_uppercase()),
            false => self.ident(name),
        }
    }

    fn value(&mut self, value: &Value) {
        self.push(&match value {
            Value::SingleQuotedString(text)
            | Value::EscapedStringLiteral(text)
            | Value::UnicodeStringLiteral(text)
            | Value::DollarQuotedString(ast::DollarQuotedString { value: text, .. }) => {
                literal(text)
            }
            other => other.to_sql(),
        });
    }

    fn cast(&mut self, operand: &Expr, ty: &ast::DataType) {
        let operand = unnested(operand);
        let is_enclosed = match operand {
            Expr::Value(value) if !matches!(value.value, Value::Number(..) | Value::Boolean(_)) => {
                false
            }
            Expr::Array(array) if array.elem.is_empty() => false,
            Expr::QualifiedWildcard(..) => true,
            _ => !self.is_sparing() || is_negative_number(operand),
        };
        self.bracketed(is_enclosed, |out| out.tight(operand));
        self.push("::");
        self.data_type(ty);
    }

    #[recursive::recursive]
    fn binary(&mut self, held: Binding, left: &Expr, op: &Op, right: &Expr) {
        let is_logical = held <= Binding::And;
        let link = |out: &mut Self, side: &Expr, least| match side {
            // A chain of AND or OR is one list, and a long chain of anything needs no brackets.
            Expr::BinaryOp { left, op: inner, right }
                if inner == op
                    && !is_no_operand(left)
                    && least <= held
                    && (is_logical || out.depth > 48) =>
            {
                out.binary(held, left, op, right);
            }
            _ => out.operand(side, least),
        };
        let (least_left, least_right) = match held {
            Binding::Or | Binding::And => (held, held),
            Binding::Sum => (held, Binding::Product),
            Binding::Product => (held, Binding::Whole),
            _ if *op == Op::StringConcat && self.depth > 48 => (held, Binding::Whole),
            _ => (Binding::Whole, Binding::Whole),
        };
        let is_chain = matches!(unnested(left), Expr::BinaryOp { op: inner, .. } if inner == op);
        let least_left =
            if is_chain || held != Binding::Operator { least_left } else { least_right };
        if let (Op::Overlaps, Expr::Tuple(first), Expr::Tuple(second)) = (op, left, right) {
            self.enclosed_list("(", first, ") OVERLAPS ");
            return self.enclosed_list("(", second, ")");
        }
        link(self, unnested(left), least_left);
        self.push(&format!(" {} ", symbol(op)));
        link(self, right, least_right);
    }

    fn case(&mut self, operand: Option<&Expr>, branches: &[ast::CaseWhen], other: Option<&Expr>) {
        const BRANCH_INDENT: usize = 4;
        self.line_at(self.indent, "CASE");
        self.indent += BRANCH_INDENT;
        if let Some(operand) = operand {
            self.push(" ");
            self.expr(operand);
        }
        for ast::CaseWhen { condition, result } in branches {
            self.line_at(self.indent, "WHEN ");
            self.expr(condition);
            self.push(" THEN ");
            self.expr(result);
        }
        if let Some(other) = other {
            self.line_at(self.indent, "ELSE ");
            self.expr(other);
        }
        self.indent -= BRANCH_INDENT;
        self.line_at(self.indent, "END");
    }

    fn access(&mut self, root: &Expr, steps: &[AccessExpr]) {
        let is_name =
            |root: &Expr| matches!(root, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
        let is_subscript = matches!(steps.first(), Some(AccessExpr::Subscript(_)));
        let inner = unnested(root);
        let is_plain = is_name(root) || is_subscript && is_name(inner);
        let has_brackets = matches!(inner, Expr::Subquery(_)) || binding(inner) < Binding::Whole;
        self.bracketed(!is_plain && !has_brackets, |out| out.tight(inner));
        for step in steps {
            match step {
                AccessExpr::Dot(Expr::Identifier(name)) if name.value == "*" => self.push(".*"),
                AccessExpr::Dot(Expr::Identifier(name)) => {
                    self.push(".");
                    self.ident(name);
                }
                AccessExpr::Subscript(Subscript::Index { index }) => {
                    self.enclosed_list("[", std::slice::from_ref(index), "]");
                }
                AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, .. }) => {
                    // A missing bound has reached the parser as the extreme integer.
                    for (mark, bound, end) in
                        [("[", lower_bound, i32::MIN), (":", upper_bound, i32::MAX)]
                    {
                        self.push(mark);
                        self.exprs(bound.iter().filter(|bound| !is_number(bound, end)));
                    }
                    self.push("]");
                }
                other => self.push(&other.to_sql()),
            }
        }
    }

    fn predicate(&mut self, expr: &Expr) {
        match expr {
            Expr::IsDistinctFrom(left, right) => self.infix(left, "IS DISTINCT FROM", right),
            Expr::IsNotDistinctFrom(left, right) => self.infix(left, "IS NOT DISTINCT FROM", right),
            Expr::IsNormalized { expr, form, negated } => {
                let form = form.map(|form| format!(" {form}")).unwrap_or_default();
                self.tight(expr);
                self.push(&format!(" IS{}{form} NORMALIZED", not(*negated)));
            }
            Expr::InList { expr, list, negated } => {
                self.tight(expr);
                self.enclosed_list(&format!("{} IN (", not(*negated)), list, ")");
            }
            Expr::Between { expr, negated, low, high } => {
                let symmetric = only_argument(low, SYMMETRIC);
                self.tight(expr);
                self.push(&format!("{} BETWEEN ", not(*negated)));
                self.push(if symmetric.is_some() { "SYMMETRIC " } else { "" });
                self.infix(symmetric.as_deref().unwrap_or(low), "AND", high);
            }
            Expr::InSubquery { expr, subquery, negated } => {
                self.push(if *negated { "NOT " } else { "" });
                self.sublink(Some(expr), " IN ", subquery);
            }
            Expr::Exists { subquery, negated } => {
                self.push(if *negated { "NOT " } else { "" });
                self.sublink(None, "EXISTS ", subquery);
            }
            Expr::AnyOp { left, compare_op, right, .. } => {
                self.quantified(left, &symbol(compare_op), "ANY", right);
            }
            Expr::AllOp { left, compare_op, right } => {
                self.quantified(left, &symbol(compare_op), "ALL", right);
            }
            Expr::Like { negated, any, expr, pattern, escape_char } => {
                self.like(("LIKE", *negated, *any), expr, pattern, escape_char.as_ref());
            }
            Expr::ILike { negated, any, expr, pattern, escape_char } => {
                self.like(("ILIKE", *negated, *any), expr, pattern, escape_char.as_ref());
            }
            Expr::SimilarTo { negated, expr, pattern, escape_char } => {
                self.like(("SIMILAR TO", *negated, false), expr, pattern, escape_char.as_ref());
            }
            other => self.call_like(other),
        }
    }

    fn sublink(&mut self, left: Option<&Expr>, words: &str, query: &ast::Query) {
        self.push("(");
        match left.map(unnested) {
            Some(Expr::Tuple(fields)) => self.enclosed_list("(", fields, ")"),
            Some(left) => self.tight(left),
            None => {}
        }
        self.push(words);
        self.subquery(query);
        self.push(")");
    }

    fn quantified(&mut self, left: &Expr, symbol: &str, quantifier: &str, right: &Expr) {
        let words = format!(" {symbol} {quantifier} ");
        if let Expr::Subquery(query) = unnested(right) {
            return self.sublink(
                Some(left),
                if words == " = ANY " { " IN " } else { &words },
                query,
            );
        }
        self.tight(left);
        self.push(&words);
        self.bracketed(true, |out| out.expr(right));
    }

    fn like(
        &mut self,
        (word, is_negated, is_any): (&str, bool, bool),
        value: &Expr,
        pattern: &Expr,
        escape: Option<&ast::ValueWithSpan>,
    ) {
        let symbol = match word {
            "LIKE" => ["~~", "!~~"][usize::from(is_negated)],
            _ => ["~~*", "!~~*"][usize::from(is_negated)],
        };
        if let Some(all) = only_argument(pattern, "all") {
            return self.quantified(value, symbol, "ALL", &all);
        }
        match escape {
            None if is_any => self.quantified(value, symbol, "ANY", pattern),
            None if word != "SIMILAR TO" => self.infix(value, symbol, pattern),
            _ => {
                self.infix(value, format!("{} {word}", not(is_negated)).trim_start(), pattern);
                if let Some(escape) = escape {
                    self.push(" ESCAPE ");
                    self.value(&escape.value);
                }
            }
        }
    }
}
