//! Expressions, by their syntax.

pub(super) use quorate_syntax::deparse::unnested;
use quorate_syntax::keywords::VALUE_FUNCTIONS;
use quorate_syntax::lacking::refuse_present;
use quorate_syntax::names::folded;
use quorate_types::array::{PgArray, element_of};
use quorate_types::error::{Mention, SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::simple::geometry::Figure;
use quorate_types::{PgType, RowType, watchdog};
use sqlparser::ast::{self, AccessExpr, Subscript};

use super::literals::{number, signed_number, unknown};
use super::query::{Bound, Output};
use super::sharing::share;
use super::{Binder, error};
pub(super) use crate::places::name_parts;
use crate::tree::{Col, CompareOp, Expr, Kind, Op, Rel, Subquery, SubqueryKind};

pub(super) fn is_default(expr: &ast::Expr) -> bool {
    matches!(unnested(expr), ast::Expr::Identifier(name)
        if name.quote_style.is_none() && name.value.eq_ignore_ascii_case("default"))
}

fn is_star(step: &AccessExpr) -> bool {
    matches!(step, AccessExpr::Dot(ast::Expr::Identifier(name)) if name.value == "*")
}

impl Binder<'_> {
    #[recursive::recursive]
    pub(super) fn expr(&mut self, expr: &ast::Expr) -> SqlResult<Expr> {
        self.expr_by_syntax(expr).inspect(|bound| {
            self.note_expr(expr, bound);
            self.note_input(expr, bound);
        })
    }

    fn expr_by_syntax(&mut self, expr: &ast::Expr) -> SqlResult<Expr> {
        use ast::Expr as E;
        watchdog::step();
        match expr {
            E::Identifier(name) => self.identifier(name),
            E::CompoundIdentifier(parts) => {
                self.named_value(&parts.iter().map(folded).collect::<Vec<_>>())
            }
            E::QualifiedWildcard(name, _) => self.starred_row(name),
            E::CompoundFieldAccess { root, access_chain } => self.access(root, access_chain),
            E::Nested(inner) => self.expr(inner),
            E::Value(value) => {
                let bound = self.literal(&value.value)?;
                self.note_parameter(&bound, value.span.start);
                Ok(self.placed(bound, value))
            }
            E::UnaryOp { op: _, expr: _ } if let Some(digits) = signed_number(expr) => {
                number(&digits)
            }
            E::UnaryOp { op, expr } => self.unary(*op, expr),
            E::BinaryOp { left, op, right } => self.binary(left, op, right),
            E::Cast {
                kind: ast::CastKind::Cast | ast::CastKind::DoubleColon,
                expr,
                data_type,
                array: false,
                format: None,
            } => self.explicit_cast(expr, data_type),
            E::TypedString(ast::TypedString { value, data_type, uses_odbc_syntax: _ }) => {
                self.explicit_cast(&E::Value(value.clone()), data_type)
            }
            E::Interval(interval) => self.interval(interval),
            E::Collate { expr, collation } => self.collate(expr, collation),
            E::Function(call) => self.function(call),
            E::Case { operand, conditions, else_result, case_token: _, end_token: _ } => {
                self.case(operand.as_deref(), conditions, else_result.as_deref())
            }
            E::Tuple(_) => {
                let fields = self.row_fields(expr)?.unwrap_or_default();
                self.numbered_row(fields)
            }
            E::Array(array) => self.array(array, None),
            E::Subquery(query) => self.single_column(query, SubqueryKind::Scalar),
            E::Exists { subquery, negated } => {
                let rel = self.rows_to_find(subquery)?;
                let subquery =
                    Subquery { kind: SubqueryKind::Exists, rel, value: Expr::boolean(true) };
                let exists = Expr::test(Kind::Subquery(Box::new(subquery)), []);
                Ok(if *negated { exists.negated() } else { exists })
            }
            other => match self.predicate(other)? {
                Some(bound) => Ok(bound),
                None => self.special_call(other),
            },
        }
    }

    pub(super) fn exprs<'e>(
        &mut self,
        all: impl IntoIterator<Item = &'e ast::Expr>,
    ) -> SqlResult<Vec<Expr>> {
        all.into_iter().map(|expr| self.expr(expr)).collect()
    }

    fn identifier(&mut self, ident: &ast::Ident) -> SqlResult<Expr> {
        let name = folded(ident);
        match (ident.quote_style, name.as_str()) {
            (None, "default") => Err(SqlError::syntax("DEFAULT is not allowed in this context")),
            (None, name) if VALUE_FUNCTIONS.contains(&name) => self.call(name, Vec::new()),
            _ => self.named_value(&[name]),
        }
    }

    /// `INTERVAL '1' DAY`
    fn interval(&mut self, interval: &ast::Interval) -> SqlResult<Expr> {
        let ast::Interval {
            value: written,
            leading_field,
            last_field,
            leading_precision,
            fractional_seconds_precision,
        } = interval;
        let value = self.expr(written)?;
        let words = Vec::from_iter(leading_field.iter().chain(last_field).map(ToString::to_string));
        let digits =
            Vec::from_iter(fractional_seconds_precision.or(*leading_precision).map(|p| p as i64));
        let ty = PgType::with_modifiers(&format!("interval {}", words.join(" to ")), &digits)?;
        if let Some(ty) = ty.filter(|_| value.ty == PgType::Unknown) {
            let arg = value.as_arg();
            let Some(text) = arg.text() else { return self.cast(value, ty) };
            // The fields only say how the text is read, so a definition stores a plain interval.
            let constant = Expr::constant(self.read_literal(text, ty)?, PgType::Interval);
            self.note_literal(&value, Some(&constant));
            return Ok(constant);
        } else if last_field.is_some() || !digits.is_empty() {
            return Err(SqlError::syntax(format!("syntax error at or near \"{written}\"")));
        }
        let arg = value.as_arg();
        let value = match (arg.text(), leading_field) {
            (Some(text), Some(unit)) => {
                let whole = unknown(&format!("{text} {}", unit.to_string().to_lowercase()));
                Expr { args: value.args.clone(), ..whole }
            }
            // `INTERVAL 1 DAY`
            (None, Some(unit)) if value.ty.is_number() => {
                let unit = Expr::text(&format!(" {unit}").to_lowercase());
                let count = self.cast(value, PgType::Text)?;
                self.operator("||", count, unit)?
            }
            (None, _) if value.ty != PgType::Unknown => {
                return Err(SqlError::syntax(format!("syntax error at or near \"{written}\"")));
            }
            _ => value,
        };
        self.cast(value, PgType::Interval)
    }

    fn case(
        &mut self,
        operand: Option<&ast::Expr>,
        branches: &[ast::CaseWhen],
        otherwise: Option<&ast::Expr>,
    ) -> SqlResult<Expr> {
        let operand = operand
            .map(|expr| self.expr(expr).and_then(|written| self.known(written)))
            .transpose()?;
        share(operand.map(|value| self.shareable(value)).into_iter().collect(), |operand| {
            let mut conditions = Vec::new();
            let mut results = vec![Expr::default()];
            for ast::CaseWhen { condition, result } in branches {
                conditions.push(match operand.first() {
                    Some(operand) => {
                        let value = self.expr(condition)?;
                        self.compare_implied(CompareOp::Eq, operand.clone(), value)?
                    }
                    None => self.condition(condition, "CASE/WHEN")?,
                });
                results.push(self.expr(result)?);
            }
            // PostgreSQL looks at ELSE first.
            results[0] = otherwise.map_or(Ok(Expr::default()), |expr| self.expr(expr))?;
            let (mut results, ty) = self.unify("CASE", results)?;
            let otherwise = results.remove(0);
            let pairs = conditions.into_iter().zip(results).flat_map(<[Expr; 2]>::from);
            Ok(Expr::new(Kind::Case, ty, pairs.chain([otherwise]).collect()))
        })
    }

    pub(super) fn refuse_sets_since(&mut self, count: usize, within: &str) -> SqlResult<()> {
        if self.level().sets.len() == count {
            return Ok(());
        }
        let message = format!("set-returning functions are not allowed in {within}");
        Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint(
            "You might be able to move the set-returning function into a LATERAL FROM item.",
        ))
    }

    /// The fields of a row constructor; `None` for any other expression.
    pub(super) fn row_fields(&mut self, expr: &ast::Expr) -> SqlResult<Option<Vec<Expr>>> {
        let mut fields = Vec::new();
        match unnested(expr) {
            ast::Expr::Tuple(items) => {
                for item in items {
                    fields.extend(self.expanded(item)?.into_iter().map(|output| output.expr));
                }
            }
            ast::Expr::Function(call) if let Some(args) = super::calls::row_arguments(call) => {
                for arg in args {
                    let all = match arg {
                        ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(argument)) => {
                            self.expanded(argument)?
                        }
                        ast::FunctionArg::Unnamed(ast::FunctionArgExpr::QualifiedWildcard(
                            name,
                        )) => self.star(name)?,
                        _ => {
                            return Err(SqlError::syntax(format!(
                                "syntax error at or near \"{arg}\""
                            )));
                        }
                    };
                    fields.extend(all.into_iter().map(|output| output.expr));
                }
            }
            _ => return Ok(None),
        }
        Ok(Some(fields))
    }

    pub(super) fn numbered_row(&mut self, fields: Vec<Expr>) -> SqlResult<Expr> {
        self.row((1..).map(|n| format!("f{n}")).zip(fields).collect())
    }

    /// The values of an item of a list: several for `t.*` and `(row).*`, otherwise one.
    pub(super) fn expanded(&mut self, expr: &ast::Expr) -> SqlResult<Vec<Output>> {
        match expr {
            ast::Expr::QualifiedWildcard(name, _) => self.star(name),
            ast::Expr::CompoundFieldAccess { root, access_chain }
                if let Some((last, before)) = access_chain.split_last()
                    && is_star(last) =>
            {
                let row = self.access(root, before)?;
                self.all_fields(row)
            }
            _ => Ok(vec![Output {
                name: quorate_syntax::names::column_name(expr),
                expr: self.expr(expr)?,
            }]),
        }
    }

    /// `t.*` as one value.
    pub(super) fn starred_row(&mut self, qualifier: &ast::ObjectName) -> SqlResult<Expr> {
        let qualifier = self.starred(qualifier);
        if let Some(row) = self.starred_variable(&qualifier)? {
            return Ok(row);
        }
        self.whole_row(&self.item(&qualifier)?.clone())
    }

    pub(super) fn star(&mut self, qualifier: &ast::ObjectName) -> SqlResult<Vec<Output>> {
        let qualifier = self.starred(qualifier);
        if let Some(fields) = self.fields_of_variable(&qualifier)? {
            return Ok(fields);
        }
        let columns = self.item(&qualifier)?.columns.clone();
        Ok(columns
            .iter()
            .map(|attribute| Output { name: attribute.name.clone(), expr: self.read(attribute) })
            .collect())
    }

    pub(super) fn all_fields(&mut self, row: Expr) -> SqlResult<Vec<Output>> {
        let Some(ty) = RowType::in_type(row.ty) else {
            return error(
                SqlState::WRONG_OBJECT_TYPE,
                format!("type {} is not composite", row.ty.sql_name()),
            );
        };
        let field = |(place, (name, ty)): (usize, &(String, PgType))| Output {
            name: name.clone(),
            expr: Expr::new(Kind::Field(place), *ty, vec![row.clone()]),
        };
        Ok(ty.def().fields.iter().enumerate().map(field).collect())
    }

    /// A value followed by subscripts and field names.
    fn access(&mut self, root: &ast::Expr, mut steps: &[AccessExpr]) -> SqlResult<Expr> {
        let mut value = match root {
            ast::Expr::Identifier(first) => {
                let mut name = vec![folded(first)];
                while let [AccessExpr::Dot(ast::Expr::Identifier(part)), rest @ ..] = steps {
                    name.push(folded(part));
                    steps = rest;
                }
                let named = self.named_value(&name)?;
                // A definition stores what the name means. A longer one is its own node by then.
                if name.len() == 1 {
                    self.note_expr(root, &named);
                }
                named
            }
            _ => self.expr(root)?,
        };
        for run in steps
            .chunk_by(|a, b| matches!((a, b), (AccessExpr::Subscript(_), AccessExpr::Subscript(_))))
        {
            value = match &run[0] {
                step if is_star(step) => value,
                AccessExpr::Dot(ast::Expr::Identifier(name)) => {
                    match field(value.clone(), &folded(name)) {
                        Err(error) if error.sqlstate == SqlState::UNDEFINED_COLUMN => {
                            self.called_as_column(&folded(name), value)?.ok_or(error)?
                        }
                        found => found?,
                    }
                }
                AccessExpr::Dot(other) => {
                    return Err(SqlError::syntax(format!("syntax error at or near \"{other}\"")));
                }
                AccessExpr::Subscript(_) => self.subscripts(value, run)?,
            };
        }
        Ok(value)
    }

    fn subscripts(&mut self, value: Expr, steps: &[AccessExpr]) -> SqlResult<Expr> {
        if let (
            PgType::Simple(quorate_types::Simple::Hstore),
            [AccessExpr::Subscript(Subscript::Index { index })],
        ) = (value.ty, steps)
        {
            let key = self.expr(index)?;
            return self.call("pg_json_get", vec![value, key]);
        }
        if let (Some(figure), [AccessExpr::Subscript(Subscript::Index { index })]) =
            (Figure::in_type(value.ty), steps)
            && matches!(figure, Figure::Point | Figure::Line | Figure::Box | Figure::Segment)
        {
            let place = self
                .expr(index)
                .and_then(|place| self.argument(place, PgType::Int4, "a subscript"))?;
            return self.call(quorate_functions::geometry::SUBSCRIPT, vec![value, place]);
        }
        let is_array = element_of(value.ty).is_some();
        if !is_array && !matches!(value.ty, PgType::Jsonb | PgType::Name) {
            let ty = value.ty.sql_name();
            let message =
                format!("cannot subscript type {ty} because it does not support subscripting");
            return error(SqlState::DATATYPE_MISMATCH, message);
        }
        let is_slice = !steps
            .iter()
            .all(|step| matches!(step, AccessExpr::Subscript(Subscript::Index { index: _ })));
        if is_slice && !is_array {
            let message = format!("{} subscript does not support slices", value.ty.sql_name());
            return error(SqlState::DATATYPE_MISMATCH, message);
        }
        let mut args = vec![value];
        for step in steps {
            match step {
                AccessExpr::Subscript(Subscript::Index { index }) => {
                    args.extend(is_slice.then(|| Expr::int(1)));
                    args.push(self.expr(index)?);
                }
                AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, stride }) => {
                    refuse_present(&[(stride.is_some(), "a slice with a stride")])?;
                    for (bound, end) in [(lower_bound, i32::MIN), (upper_bound, i32::MAX)] {
                        args.push(
                            bound.as_ref().map_or(Ok(Expr::int(end)), |expr| self.expr(expr))?,
                        );
                    }
                }
                AccessExpr::Dot(_) => {}
            }
        }
        if is_array
            && args[1..].iter().any(|expr| !expr.ty.is_number() && expr.ty != PgType::Unknown)
        {
            return error(SqlState::DATATYPE_MISMATCH, "array subscript must have type integer");
        }
        self.check_subscripts(&args, steps.len())?;
        self.call(if is_slice { "pg_slice" } else { "pg_subscript" }, args)
    }

    /// `ARRAY[…]`; `target` is the type that it is cast to.
    #[recursive::recursive]
    pub(super) fn array(&mut self, array: &ast::Array, target: Option<PgType>) -> SqlResult<Expr> {
        let ast::Array { elem: listed, named: _ } = array;
        let element = target.and_then(element_of);
        if listed.is_empty() {
            let Some((ty, element)) = target.zip(element) else {
                return Err(SqlError::new(
                    SqlState::INDETERMINATE_DATATYPE,
                    "cannot determine type of empty array",
                )
                .with_hint(
                    "Explicitly cast to the desired type, for example ARRAY[]::integer[].",
                ));
            };
            if matches!(ty, PgType::Array(of) if of.is_vector()) && self.is_strict() {
                let message = format!("array is not a valid {}", ty.typname());
                return error(SqlState::DATATYPE_MISMATCH, message);
            }
            return Ok(Expr::constant(PgArray::of(Vec::<Datum<'_>>::new()).datum(element)?, ty));
        }
        let mut items = Vec::with_capacity(listed.len());
        for item in listed {
            items.push(match (item, element) {
                (ast::Expr::Array(inner), _) => self.array(inner, target)?,
                (_, Some(element)) => self.expr_for(item, element)?,
                _ => self.expr(item)?,
            });
        }
        if target.is_none() {
            items.iter().try_for_each(|item| refuse_vector(item.ty))?;
        }
        let is_nested = items.iter().any(|item| element_of(item.ty).is_some());
        if let Some(ty) = if is_nested { target } else { element } {
            let cast = |item| {
                self.refuse_cast_of_part(&item, ty)?;
                self.cast(item, ty.without_modifier())
            };
            items = items.into_iter().map(cast).collect::<SqlResult<_>>()?;
        }
        self.call("pg_array", items)
    }

    /// Binds a subquery of an expression.
    pub(super) fn subquery(&mut self, query: &ast::Query) -> SqlResult<Bound> {
        let place = self.level().place;
        if !place.has_subqueries {
            let message = format!("cannot use subquery in {}", place.name.trim_end_matches('s'));
            return error(SqlState::FEATURE_NOT_SUPPORTED, message);
        }
        self.typed_query(query)
    }

    /// The subquery of `EXISTS`, whose select list is not evaluated.
    fn rows_to_find(&mut self, query: &ast::Query) -> SqlResult<Rel> {
        let mut rel = self.subquery(query)?.rel;
        let is_listed = |(col, _): &(Col, Expr)| self.facts[col.index()].level == self.levels.len();
        while matches!(&rel.op, Op::Compute(values) if values.iter().all(is_listed)) {
            rel = rel.inputs.remove(0);
        }
        Ok(rel)
    }

    /// `(SELECT …)` or `ARRAY(SELECT …)`
    pub(super) fn single_column(
        &mut self,
        query: &ast::Query,
        kind: SubqueryKind,
    ) -> SqlResult<Expr> {
        let Bound { rel, mut outputs, .. } = self.subquery(query)?;
        let (Some(Output { expr: mut value, .. }), true) = (outputs.pop(), outputs.is_empty())
        else {
            return Err(SqlError::syntax("subquery must return only one column"));
        };
        let mut ty = value.ty;
        if kind == SubqueryKind::Array {
            refuse_vector(ty)?;
            let bare = ty.without_modifier();
            value = self.convert(value, bare, false)?;
            ty = if element_of(bare).is_some() {
                bare
            } else {
                quorate_types::array::array_of(bare)?
            };
        }
        Ok(Expr::new(Kind::Subquery(Box::new(Subquery { kind, rel, value })), ty, Vec::new()))
    }
}

/// `int2vector` and `oidvector` are arrays themselves, and no type holds several of them.
fn refuse_vector(element: PgType) -> SqlResult<()> {
    match element {
        PgType::Array(of) if of.is_vector() => {
            Err(SqlError::unsupported(format_args!("an array of type {}", element.typname())))
        }
        _ => Ok(()),
    }
}

/// A field of a composite value.
pub(super) fn field(row: Expr, name: &str) -> SqlResult<Expr> {
    let shown = row.ty.sql_name();
    let Some(ty) = RowType::in_type(row.ty) else {
        let message = format!(
            "column notation .{name} applied to type {shown}, which is not a composite type"
        );
        return error(SqlState::WRONG_OBJECT_TYPE, message);
    };
    match ty.def().fields.iter().position(|(field, _)| field == name) {
        Some(place) => Ok(Expr::new(Kind::Field(place), ty.def().fields[place].1, vec![row])),
        None if ty.is_anonymous() => Err(SqlError::new(
            SqlState::UNDEFINED_COLUMN,
            format!("could not identify column \"{name}\" in record data type"),
        )
        .about(Mention::Name, name)),
        None => Err(SqlError::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{name}\" not found in data type {shown}"),
        )
        .about(Mention::Name, name)),
    }
}
