//! Operators and predicates.

use quorate_functions::cast::{is_text, keeps_value};
use quorate_functions::names::operator_function;
use quorate_functions::resolve::{comparable, postgres, undefined_operator};
use quorate_functions::sort_keys::JSONB_KEY;
use quorate_functions::text::trigrams;
use quorate_syntax::objects::parts_of_operator;
use quorate_syntax::operators::is_no_operand;
use quorate_syntax::spelling::SYMMETRIC;
use quorate_types::array::{array_of, element_of};
use quorate_types::collation::Collated;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::order::Comparator;
use quorate_types::simple::row_id::TID;
use quorate_types::simple::vector::Precision;
use quorate_types::{PgType, RowType, Simple};
use sqlparser::ast::{self, BinaryOperator, UnaryOperator};

use super::expr::unnested;
use super::query::Bound;
use super::row_ids::name_rows;
use super::sharing::{operand_for, share};
use super::user_operators::Candidates;
use super::{Binder, error};
use crate::tree::{CompareOp, Expr, Kind, Scope, Subquery, SubqueryKind};

const CITEXT: PgType = PgType::Simple(Simple::Citext);

fn comparison(symbol: &str) -> Option<CompareOp> {
    use CompareOp::{Eq, Ge, Gt, Le, Lt, Ne};
    let symbol = if symbol == "!=" { "<>" } else { symbol };
    [Eq, Ne, Lt, Le, Gt, Ge].into_iter().find(|op| op.symbol() == symbol)
}

fn negated_if(is_negated: bool, expr: Expr) -> Expr {
    if is_negated { expr.negated() } else { expr }
}

/// Whether an operator of `pg_trgm` is meant. Numbers have `%` too, and `tsquery` has `<->`.
fn are_texts(symbol: &str, operands: [&Expr; 2]) -> bool {
    let is_word =
        |expr: &Expr| expr.as_arg().text().is_some_and(|text| text.parse::<f64>().is_err());
    let decides = |expr: &&Expr| match symbol {
        _ if expr.ty != PgType::Unknown => true,
        "%" => is_word(expr),
        _ => symbol != "<->",
    };
    operands.iter().all(|expr| is_text(expr.ty)) && operands.iter().any(decides)
}

/// An operand of a comparison: a row constructor is compared field by field.
pub(super) enum Side {
    Value(Expr),
    Fields(Vec<Expr>),
}

/// An operator as it is written: its symbol, and the operators of users that it may stand for.
pub(super) struct Written<'c> {
    pub symbol: String,
    pub candidates: Candidates<'c>,
}

impl Written<'_> {
    pub fn built_in(symbol: &str) -> Self {
        Self { symbol: symbol.into(), candidates: Vec::new() }
    }
}

impl<'a> Binder<'a> {
    fn written(&self, op: &BinaryOperator) -> Written<'a> {
        let symbol = self.symbol_of(op);
        Written { candidates: self.operators_of(op, &symbol), symbol }
    }

    fn is_built_in(&self, op: &Written<'a>, operands: [&Expr; 2]) -> bool {
        !operands.iter().any(|value| super::catalog_operators::has_listed_operators(value.ty))
            && !self.needs_users_code(&op.candidates, &op.symbol, operands)
    }

    pub(super) fn apply(&mut self, op: &Written<'a>, left: Expr, right: Expr) -> SqlResult<Expr> {
        if op.candidates.is_empty() && self.context.catalog.casts().next().is_none() {
            return self.operator(&op.symbol, left, right);
        }
        self.operation(&op.candidates, vec![left, right], |binder, mut both| {
            binder.operator(&op.symbol, both.remove(0), both.remove(0))
        })
    }

    fn symbol_of(&self, op: &BinaryOperator) -> String {
        let catalog = self.context.catalog;
        let has_operators = |schema: &str| {
            ["pg_catalog", "public"].contains(&schema)
                || catalog.extensions().any(|def| catalog.name_of_home(def.home) == Some(schema))
        };
        match op {
            BinaryOperator::PGCustomBinaryOperator(parts) => {
                match parts_of_operator(parts).as_slice() {
                    [schema, symbol] if has_operators(schema) => symbol.clone(),
                    _ => parts.join("."),
                }
            }
            other => other.to_string(),
        }
    }

    pub(super) fn side(&mut self, expr: &ast::Expr) -> SqlResult<Side> {
        Ok(match self.row_fields(expr)? {
            Some(fields) => Side::Fields(fields),
            None => Side::Value(self.expr(expr)?),
        })
    }

    fn side_value(&mut self, side: Side) -> SqlResult<Expr> {
        match side {
            Side::Value(value) => Ok(value),
            Side::Fields(fields) => self.numbered_row(fields),
        }
    }

    pub(super) fn unary(&mut self, op: UnaryOperator, operand: &ast::Expr) -> SqlResult<Expr> {
        if op == UnaryOperator::Not {
            return Ok(self.inner_condition(operand, "NOT")?.negated());
        }
        let operand = self.expr(operand)?;
        self.operation(
            &self.operators_named(&op.to_string()),
            vec![operand],
            |binder, mut operands| binder.prefix_operator(op, operands.remove(0)),
        )
    }

    fn prefix_operator(&mut self, op: UnaryOperator, mut operand: Expr) -> SqlResult<Expr> {
        if matches!(operand.ty, PgType::Simple(_) | PgType::Array(_))
            && self.is_listed_operator(&op.to_string(), &[&operand])
        {
            return self.listed_operator(&op.to_string(), vec![operand]);
        }
        let name = match op {
            UnaryOperator::Minus => "pg_neg",
            UnaryOperator::Plus => "pg_plus",
            UnaryOperator::BitwiseNot => "pg_bitnot",
            UnaryOperator::PGSquareRoot => "sqrt",
            UnaryOperator::PGCubeRoot => "cbrt",
            UnaryOperator::PGAbs => "abs",
            UnaryOperator::PGPrefixFactorial => "pg_ts_not",
            other => return Err(no_operator(&other.to_string(), &[operand])),
        };
        if name == "sqrt" && operand.ty.is_number() {
            operand = self.convert(operand, PgType::Float8, false)?;
        }
        self.call(name, vec![operand])
    }

    pub(super) fn binary(
        &mut self,
        left: &ast::Expr,
        op: &BinaryOperator,
        right: &ast::Expr,
    ) -> SqlResult<Expr> {
        if *op == BinaryOperator::And {
            let both = vec![self.condition(left, "AND")?, self.condition(right, "AND")?];
            return Ok(Expr::all(both));
        }
        if *op == BinaryOperator::Or {
            let first = self.inner_condition(left, "OR")?;
            return Ok(Expr::any(vec![first, self.inner_condition(right, "OR")?]));
        }
        let written = self.written(op);
        let symbol = written.symbol.as_str();
        if is_no_operand(left) {
            let operand = self.expr(right)?;
            return self.prefix_operation(op, symbol, operand);
        }
        if symbol == "<=>" && written.candidates.is_empty() {
            return self.same(left, right, true);
        }
        let left = self.side(left)?;
        if let (Side::Fields(fields), ast::Expr::Subquery(query)) = (&left, unnested(right))
            && comparison(symbol).is_some()
        {
            return self.quantified_query(
                fields.clone(),
                &written,
                query,
                SubqueryKind::Scalar,
                false,
            );
        }
        match (left, self.side(right)?, comparison(symbol)) {
            (Side::Fields(left), Side::Fields(right), Some(op)) => {
                self.compare_rows((&written, op), left, right)
            }
            (Side::Fields(left), Side::Fields(right), _) if *op == BinaryOperator::Overlaps => {
                match (left.len(), right.len()) {
                    (2, 2) => self.call("overlaps", [left, right].concat()),
                    _ => Err(SqlError::syntax(
                        "wrong number of parameters on left side of OVERLAPS expression",
                    )),
                }
            }
            (left, right, _) => {
                let left = self.side_value(left)?;
                let right = self.side_value(right)?;
                self.apply(&written, left, right)
            }
        }
    }

    /// A binary operator, by its symbol.
    pub(super) fn operator(&mut self, symbol: &str, left: Expr, right: Expr) -> SqlResult<Expr> {
        if self.is_listed_operator(symbol, &[&left, &right]) {
            return self.listed_operator(symbol, vec![left, right]);
        }
        if let Some(op) = comparison(symbol) {
            self.needed_collation([&left, &right], "string comparison")?;
            return self.compare(op, left, right);
        }
        self.require_operator(symbol, [left.ty, right.ty]);
        let plain = symbol.strip_prefix('!').unwrap_or(symbol);
        if matches!(plain, "~~" | "~~*" | "~" | "~*") {
            return Ok(negated_if(plain != symbol, self.pattern_match(symbol, left, right)?));
        }
        if let Some(name) =
            trigrams::function_of(symbol).filter(|_| are_texts(symbol, [&left, &right]))
        {
            self.require_operator(symbol, [PgType::Text; 2]);
            return self.call(name, vec![left, right]);
        }
        match operator_function(symbol) {
            _ if symbol == "#=" && RowType::in_type(left.ty).is_some() => {
                self.populated_from_pairs(left, right)
            }
            Some(name) if symbol == "||" => {
                let types = [left.ty, right.ty];
                let args =
                    vec![self.concatenated(left, types[1])?, self.concatenated(right, types[0])?];
                self.call(name, args)
            }
            Some(name) => self.call(name, vec![left, right]),
            None => Err(no_operator(symbol, &[left, right])),
        }
    }

    /// `LIKE`, `ILIKE` and the operators of regular expressions, without their negation.
    fn pattern_match(&mut self, written: &str, value: Expr, pattern: Expr) -> SqlResult<Expr> {
        let symbol = written.trim_start_matches('!');
        let is_bytes = |expr: &Expr| matches!(expr.ty, PgType::Bytea | PgType::Unknown);
        if symbol == "~~"
            && is_bytes(&value)
            && is_bytes(&pattern)
            && (value.ty, pattern.ty) != (PgType::Unknown, PgType::Unknown)
        {
            return self.call("like", vec![value, pattern]);
        }
        if symbol == "~"
            && [value.ty, pattern.ty].into_iter().any(quorate_functions::extensions::has_type)
        {
            return self.call("pg_match", vec![value, pattern]);
        }
        if !is_text(value.ty) || !is_text(pattern.ty) {
            return Err(no_operator(written, &[value, pattern]));
        }
        let mut both = [value, pattern];
        self.prefer_explicit(&mut both)?;
        super::collations::check_deterministic(both.each_ref())?;
        let collation = match symbol.ends_with("~~") {
            true => self.common_collation(&both).collation,
            false => self.needed_collation(&both, "a pattern")?,
        };
        let [value, pattern] = both;
        let ignores_case = symbol.ends_with('*') || value.ty == CITEXT;
        // The blanks at the end of a `char(n)` count in the value, but not in the pattern.
        let value = match value.ty {
            PgType::Char(_) => self.call("pg_raw", vec![value])?,
            _ => self.convert(value, PgType::Text, false)?,
        };
        let mut args = vec![value, self.convert(pattern, PgType::Text, false)?];
        if !symbol.starts_with("~~") {
            return self.call(if ignores_case { "pg_imatch" } else { "pg_match" }, args);
        }
        if ignores_case {
            let rules = self.case_rules(collation);
            args = args
                .into_iter()
                .map(|expr| self.in_case("lower", expr, rules))
                .collect::<SqlResult<_>>()?;
        }
        self.call("like", args)
    }

    /// Converts the operands of a comparison as far as a comparator needs it. A column that stays
    /// unconverted can be looked up in an index.
    pub(super) fn comparable(
        &mut self,
        symbol: &str,
        left: Expr,
        right: Expr,
    ) -> SqlResult<[Expr; 2]> {
        let mut both = [left, right];
        self.prefer_explicit(&mut both)?;
        let [left, right] = both;
        let (left, right) = match comparable(&left.as_arg(), &right.as_arg(), symbol) {
            Ok(_) => (left, right),
            Err(_) => {
                let right = self.retyped(right, left.ty)?;
                (self.retyped(left, right.ty)?, right)
            }
        };
        let ty = comparable(&left.as_arg(), &right.as_arg(), symbol)?.without_modifier();
        self.require_operator(symbol, [ty, ty]);
        let mut side = |expr: Expr| match Comparator::of(expr.ty, ty) {
            Some(_) => Ok(expr),
            None => self.convert(expr, ty, false).map(|converted| relabelled(converted, ty)),
        };
        let mut both = [side(left)?, side(right)?];
        if matches!(symbol, "<" | "<=" | ">" | ">=") {
            self.ordered_together(&mut both)?;
        } else if Collated::in_type(ty).is_some_and(|text| !text.collation().is_deterministic) {
            self.needed_collation(&both, "string comparison")?;
        }
        Ok(both)
    }

    pub(super) fn compare(&mut self, op: CompareOp, left: Expr, right: Expr) -> SqlResult<Expr> {
        match self.comparable(op.symbol(), left, right)? {
            both if both[0].ty == TID => self.compare_row_ids(op, both),
            both if matches!(op, CompareOp::Eq | CompareOp::Ne) => {
                Ok(Expr::test(Kind::Compare(op), both))
            }
            [left, right] => {
                Ok(Expr::test(Kind::Compare(op), [self.sorted_by(left)?, self.sorted_by(right)?]))
            }
        }
    }

    pub(super) fn compare_rows(
        &mut self,
        (written, op): (&Written<'a>, CompareOp),
        left: Vec<Expr>,
        right: Vec<Expr>,
    ) -> SqlResult<Expr> {
        check_lengths(&left, &right)?;
        if matches!(op, CompareOp::Eq | CompareOp::Ne) {
            let pairs =
                left.into_iter().zip(right).map(|(a, b)| self.compare_by((written, op), a, b));
            let pairs = pairs.collect::<SqlResult<_>>()?;
            return Ok(if op == CompareOp::Eq { Expr::all(pairs) } else { Expr::any(pairs) });
        }
        let strict =
            if matches!(op, CompareOp::Lt | CompareOp::Le) { CompareOp::Lt } else { CompareOp::Gt };
        let count = left.len();
        let fields = left.into_iter().chain(right).map(|field| self.shareable(field));
        share(fields.collect(), |all| {
            let mut pair =
                |op, at: usize| self.compare(op, all[at].clone(), all[count + at].clone());
            // The first pair that is not equal decides, even if it is NULL.
            let mut rest = pair(op, count - 1)?;
            for at in (0..count - 1).rev() {
                rest = Expr::any(vec![
                    pair(strict, at)?,
                    Expr::all(vec![pair(CompareOp::Eq, at)?, rest]),
                ]);
            }
            Ok(rest)
        })
    }

    /// The expression if it is a predicate with a syntax of its own.
    pub(super) fn predicate(&mut self, expr: &ast::Expr) -> SqlResult<Option<Expr>> {
        use ast::Expr as E;
        let mut truth = |operand: &ast::Expr, name: &str, wanted: Datum<'static>| {
            let args = [self.condition(operand, name)?, Expr::constant(wanted, PgType::Bool)];
            Ok(negated_if(name.contains("NOT"), Expr::test(Kind::Same, args)))
        };
        match expr {
            E::IsTrue(operand) => truth(operand, "IS TRUE", Datum::Bool(true)),
            E::IsNotTrue(operand) => truth(operand, "IS NOT TRUE", Datum::Bool(true)),
            E::IsFalse(operand) => truth(operand, "IS FALSE", Datum::Bool(false)),
            E::IsNotFalse(operand) => truth(operand, "IS NOT FALSE", Datum::Bool(false)),
            E::IsUnknown(operand) => truth(operand, "IS UNKNOWN", Datum::Null),
            E::IsNotUnknown(operand) => truth(operand, "IS NOT UNKNOWN", Datum::Null),
            E::IsNull(operand) => self.null_test(operand, true),
            E::IsNotNull(operand) => self.null_test(operand, false),
            E::IsDistinctFrom(left, right) => self.same(left, right, false).map(Expr::negated),
            E::IsNotDistinctFrom(left, right) => self.same(left, right, false),
            E::Between { expr, negated, low, high } => {
                self.between(expr, low, high).map(|expr| negated_if(*negated, expr))
            }
            E::InList { expr, list, negated } => {
                let op = self.implied(if *negated { "<>" } else { "=" });
                self.in_list(expr, &op, list).map(|expr| negated_if(*negated, expr))
            }
            E::InSubquery { expr, subquery, negated } => {
                let left = self.fields_or_value(expr)?;
                let is_inner = *negated || self.level().is_in_inner_condition;
                if is_inner && let Some(test) = self.ctid_in_sets(&left, subquery)? {
                    return Ok(Some(negated_if(*negated, test)));
                }
                self.quantified_query(left, &self.implied("="), subquery, SubqueryKind::Any, false)
                    .map(|expr| negated_if(*negated, expr))
            }
            E::AnyOp { left, compare_op, right, is_some: _ } => {
                self.quantified(left, &self.written(compare_op), right, false)
            }
            E::AllOp { left, compare_op, right } => {
                self.quantified(left, &self.written(compare_op), right, true)
            }
            E::Like { negated, any, expr, pattern, escape_char } => self.like(
                (if *negated { "!~~" } else { "~~" }, *any),
                expr,
                pattern,
                escape_char.as_ref(),
            ),
            E::ILike { negated, any, expr, pattern, escape_char } => self.like(
                (if *negated { "!~~*" } else { "~~*" }, *any),
                expr,
                pattern,
                escape_char.as_ref(),
            ),
            E::SimilarTo { negated, expr, pattern, escape_char } => {
                let value = self.expr(expr)?;
                let mut args = vec![self.expr(pattern)?];
                args.extend(
                    escape_char.as_ref().map(|literal| self.literal(&literal.value)).transpose()?,
                );
                let pattern = self.call("similar_to_escape", args)?;
                self.operator(if *negated { "!~" } else { "~" }, value, pattern)
            }
            _ => return Ok(None),
        }
        .map(Some)
    }

    fn like(
        &mut self,
        (symbol, is_any): (&str, bool),
        value: &ast::Expr,
        pattern: &ast::Expr,
        escape: Option<&ast::ValueWithSpan>,
    ) -> SqlResult<Expr> {
        // sqlparser reads `LIKE ALL (…)` as a call.
        let all = super::calls::argument_of(pattern, "all");
        if escape.is_some() && (is_any || all.is_some()) {
            return Err(SqlError::syntax("syntax error at or near \"ESCAPE\""));
        }
        let written = self.implied(symbol);
        if let Some(array) = all {
            return self.quantified(value, &written, &array, true);
        }
        if is_any {
            return self.quantified(value, &written, pattern, false);
        }
        let value = self.expr(value)?;
        let mut pattern = self.expr(pattern)?;
        if let Some(escape) = escape {
            let args = vec![pattern, self.literal(&escape.value)?];
            pattern = self.call("pg_like_escape", args)?;
        }
        self.apply(&written, value, pattern)
    }

    fn fields_or_value(&mut self, expr: &ast::Expr) -> SqlResult<Vec<Expr>> {
        Ok(match self.side(expr)? {
            Side::Value(value) => vec![value],
            Side::Fields(fields) => fields,
        })
    }

    /// A row is NULL if all its fields are, and not NULL if none is.
    fn null_test(&mut self, operand: &ast::Expr, is_null: bool) -> SqlResult<Expr> {
        let test = |expr: Expr| negated_if(!is_null, expr.is_null());
        match self.side(operand)? {
            Side::Fields(fields) => Ok(Expr::all(fields.into_iter().map(test).collect())),
            Side::Value(row) if RowType::in_type(row.ty).is_some() => {
                self.call("pg_row_is", vec![row, Expr::boolean(is_null)])
            }
            Side::Value(value) => Ok(test(value)),
        }
    }

    /// `IS NOT DISTINCT FROM`. Its other spelling `<=>` is the cosine distance of vectors.
    fn same(&mut self, left: &ast::Expr, right: &ast::Expr, is_operator: bool) -> SqlResult<Expr> {
        let (left, right) = match (self.side(left)?, self.side(right)?) {
            (Side::Fields(left), Side::Fields(right)) => (left, right),
            (left, right) => (vec![self.side_value(left)?], vec![self.side_value(right)?]),
        };
        check_lengths(&left, &right)?;
        if let ([a], [b], true) = (&left[..], &right[..], is_operator)
            && self.is_listed_operator("<=>", &[a, b])
        {
            return self.listed_operator("<=>", [left, right].concat());
        }
        let is_vector = |expr: &Expr| Precision::of(expr.ty).is_some();
        if is_operator && left.iter().chain(&right).any(is_vector) {
            return self.call("pg_cosine", [left, right].concat());
        }
        let pair = |(left, right): (Expr, Expr)| match (left, right) {
            (null, value) | (value, null)
                if null.ty == PgType::Unknown && null.as_const().is_some_and(Datum::is_null) =>
            {
                Ok(value.is_null())
            }
            (left, right) if self.has_users_equality([&left, &right]) => {
                self.same_by_user(left, right)
            }
            (left, right) => match self.comparable("=", left, right)? {
                both if both[0].ty == TID => self.same_row_ids(both),
                both => Ok(Expr::test(Kind::Same, both)),
            },
        };
        Ok(Expr::all(left.into_iter().zip(right).map(pair).collect::<SqlResult<_>>()?))
    }

    fn between(&mut self, value: &ast::Expr, low: &ast::Expr, high: &ast::Expr) -> SqlResult<Expr> {
        let symmetric = super::calls::argument_of(low, SYMMETRIC);
        let low = symmetric.as_deref().unwrap_or(low);
        let within = |binder: &mut Self, low, high| -> SqlResult<Expr> {
            let above = binder.binary(value, &BinaryOperator::GtEq, low)?;
            Ok(Expr::all(vec![above, binder.binary(value, &BinaryOperator::LtEq, high)?]))
        };
        // PostgreSQL evaluates the value once for each bound. Nested, that takes exponential time.
        let is_nested = |expr: &ast::Expr| match expr {
            ast::Expr::Between { expr: _, negated: _, low: _, high: _ } => {
                std::ops::ControlFlow::Break(())
            }
            _ => std::ops::ControlFlow::Continue(()),
        };
        if symmetric.is_none() && quorate_syntax::walk::expressions(value, is_nested).is_break() {
            let value = self.expr(value)?;
            let low = self.expr(low)?;
            let high = self.expr(high)?;
            return share(vec![self.shareable(value)], |shared| {
                let above = self.compare_implied(CompareOp::Ge, shared[0].clone(), low)?;
                Ok(Expr::all(vec![
                    above,
                    self.compare_implied(CompareOp::Le, shared[0].clone(), high)?,
                ]))
            });
        }
        let mut ranges = vec![within(self, low, high)?];
        ranges.extend(symmetric.is_some().then(|| within(self, high, low)).transpose()?);
        Ok(Expr::any(ranges))
    }

    /// `left op ANY (right)`, or `ALL`, which is false where any comparison is false.
    fn quantified(
        &mut self,
        left: &ast::Expr,
        written: &Written<'a>,
        right: &ast::Expr,
        is_all: bool,
    ) -> SqlResult<Expr> {
        let symbol = written.symbol.as_str();
        if let ast::Expr::Subquery(query) = unnested(right) {
            let left = self.fields_or_value(left)?;
            return self.quantified_query(left, written, query, SubqueryKind::Any, is_all);
        }
        let value = self.expr(left)?;
        let array = self.expr(right)?;
        let element = match element_of(array.ty) {
            Some(element) => element,
            None if array.ty == PgType::Unknown => PgType::Unknown,
            None => {
                return error(
                    SqlState::WRONG_OBJECT_TYPE,
                    "op ANY/ALL (array) requires array on right side",
                );
            }
        };
        let is_built_in = self.is_built_in(written, [&value, &Expr::null(element)]);
        let needs_keys = !matches!(comparison(symbol), Some(CompareOp::Eq | CompareOp::Ne))
            && [value.ty, element].into_iter().any(|ty| self.order_of_jsonb(ty).is_some());
        let Some(op) = comparison(symbol).filter(|_| is_built_in && !needs_keys) else {
            return self.quantified_elements(value, written, array, is_all);
        };
        let stand_in = self.as_element_of(Expr::null(element), &array);
        let [value, wanted] = self.comparable(symbol, value, stand_in)?;
        if value.ty == TID {
            let array = self.convert(array, array_of(TID)?, false)?;
            return self.row_id_in_array(value, symbol, array, is_all);
        }
        if op == if is_all { CompareOp::Ne } else { CompareOp::Eq }
            && let Some(items) = listed_items(&array)
        {
            // PostgreSQL prints `IN` like this, and both forms must find the same index.
            let mut args = vec![value];
            for item in items {
                args.push(
                    self.comparable("=", item.clone(), wanted.clone()).map(|[item, _]| item)?,
                );
            }
            return Ok(negated_if(is_all, Expr::test(Kind::In, args)));
        }
        let array = if wanted.ty == element {
            array
        } else {
            self.convert(array, array_of(wanted.ty)?, false)?
        };
        let op = if is_all { op.negated() } else { op };
        Ok(negated_if(is_all, Expr::test(Kind::AnyElement(op), [value, array])))
    }

    /// Any other operator is applied to each element.
    fn quantified_elements(
        &mut self,
        value: Expr,
        written: &Written<'a>,
        array: Expr,
        is_all: bool,
    ) -> SqlResult<Expr> {
        let array = match array.ty {
            PgType::Unknown => {
                // The element has the type that the operator gives to an untyped operand.
                let test = self.apply(written, value.clone(), Expr::default())?;
                let is_keyed = test.args.first().is_some_and(|side| side.calls(JSONB_KEY));
                let ty = if is_keyed { Some(value.ty) } else { untyped_operand(&test) };
                let ty = ty.unwrap_or(PgType::Text);
                self.convert(array, array_of(ty.without_modifier())?, false)?
            }
            _ => array,
        };
        let ty = element_of(array.ty).unwrap_or(PgType::Text);
        share(vec![self.shareable(value)], |value| {
            let element = Expr::new(Kind::Operand(Scope::Element, 0), ty, Vec::new());
            let element = self.as_element_of(element, &array);
            let test = self.apply(written, value[0].clone(), element)?;
            check_boolean(&test)?;
            Ok(negated_if(is_all, Expr::test(Kind::SomeElement, [array, negated_if(is_all, test)])))
        })
    }

    fn quantified_query(
        &mut self,
        mut left: Vec<Expr>,
        written: &Written<'a>,
        query: &ast::Query,
        kind: SubqueryKind,
        is_all: bool,
    ) -> SqlResult<Expr> {
        let Bound { rel, outputs, .. } = self.subquery(query)?;
        let right: Vec<Expr> = outputs.into_iter().map(|output| output.expr).collect();
        if left.len() > 1 && matches!(right.as_slice(), [one] if RowType::in_type(one.ty).is_some())
        {
            left = vec![self.numbered_row(left)?];
        }
        if left.len() != right.len() {
            let amount = if left.len() < right.len() { "many" } else { "few" };
            return Err(SqlError::syntax(format!("subquery has too {amount} columns")));
        }
        self.over_rows(left, written, (rel, right), kind, is_all)
    }

    pub(super) fn over_rows(
        &mut self,
        left: Vec<Expr>,
        written: &Written<'a>,
        (rel, mut right): (crate::tree::Rel, Vec<Expr>),
        kind: SubqueryKind,
        is_all: bool,
    ) -> SqlResult<Expr> {
        let symbol = written.symbol.as_str();
        if (symbol, kind, is_all) == ("=", SubqueryKind::Any, false) && name_rows(&left, &right) {
            return self.row_among(left, rel, right);
        }
        let mut args = Vec::new();
        let mut operands = Vec::new();
        for (field, other) in left.into_iter().zip(&right) {
            let comparable = match comparison(symbol)
                .filter(|_| self.is_built_in(written, [&field, other]))
            {
                Some(_) => self.comparable(symbol, field, other.clone()).map(|[expr, _]| expr)?,
                None => self.known(field)?,
            };
            operands.push(operand_for(self.with_collation_outside(comparable), &mut args));
        }
        let test = match (comparison(symbol), right.len()) {
            (_, 1) => self.apply(written, operands.remove(0), right.remove(0))?,
            (Some(op), _) => self.compare_rows((written, op), operands, right)?,
            _ => {
                return Err(SqlError::unsupported(format_args!(
                    "the operator {symbol} between rows"
                )));
            }
        };
        check_boolean(&test)?;
        let subquery = Subquery { kind, rel, value: negated_if(is_all, test) };
        Ok(negated_if(is_all, Expr::test(Kind::Subquery(Box::new(subquery)), args)))
    }
}

/// The items of an `ARRAY[…]` of several constants or parameters.
fn listed_items(array: &Expr) -> Option<&[Expr]> {
    let is_fixed = |item: &Expr| {
        let is_plain = |part: &Expr| {
            matches!(part.kind, Kind::Const(_) | Kind::Param(_) | Kind::Cast { is_explicit: _ })
        };
        element_of(item.ty).is_none() && !item.contains(&|part| !is_plain(part))
    };
    let is_relabelled = |inner: &Expr| {
        element_of(inner.ty)
            .zip(element_of(array.ty))
            .is_some_and(|(from, to)| keeps_value(from, to))
    };
    match (&array.kind, array.args.as_slice()) {
        (Kind::Cast { is_explicit: _ }, [inner]) if is_relabelled(inner) => listed_items(inner),
        (Kind::Call(call), items @ [_, _, ..]) if call.0.name == "pg_array" => {
            items.iter().all(is_fixed).then_some(items)
        }
        _ => None,
    }
}

/// The expression with a type whose values are represented in the same way.
fn relabelled(expr: Expr, ty: PgType) -> Expr {
    match Comparator::of(expr.ty, ty) {
        Some(_) => expr,
        None => Expr::new(Kind::Cast { is_explicit: false }, ty, vec![expr]),
    }
}

/// The type that a bound operator has given to its right operand, which was an untyped NULL.
fn untyped_operand(test: &Expr) -> Option<PgType> {
    let last = std::iter::successors(Some(test), |part| part.args.last()).last();
    last.map(|operand| operand.ty).filter(|ty| *ty != PgType::Unknown)
}

fn check_boolean(test: &Expr) -> SqlResult<()> {
    match test.ty {
        PgType::Bool => Ok(()),
        _ => error(
            SqlState::WRONG_OBJECT_TYPE,
            "op ANY/ALL (array) requires operator to yield boolean",
        ),
    }
}

fn check_lengths(left: &[Expr], right: &[Expr]) -> SqlResult<()> {
    match (left.len(), right.len()) {
        (0, 0) => error(SqlState::FEATURE_NOT_SUPPORTED, "cannot compare rows of zero length"),
        (a, b) if a == b => Ok(()),
        _ => Err(SqlError::syntax("unequal number of entries in row expressions")),
    }
}

fn no_operator(symbol: &str, operands: &[Expr]) -> SqlError {
    let args: Vec<_> = operands.iter().map(Expr::as_arg).collect();
    match postgres::has(symbol, &args) {
        true => postgres::refusal(symbol, &args),
        false => undefined_operator(symbol, &args),
    }
}
