//! Expressions: each name becomes the column it stands for.

use std::ops::ControlFlow;

use quorate_batch::aggregates;
use quorate_functions::json::{JSON_LINE, JSON_OBJECT, JSON_PAIR, JSON_ROW, JSONB_OBJECT};
use quorate_syntax::names::folded;
use quorate_syntax::walk;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    self, AccessExpr, BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident,
    ObjectName, Query, VisitorMut,
};

use super::Binder;
use super::scope::{Level, Relation};
use crate::parse::values;

/// Reserved words that are functions without brackets.
const FUNCTIONS: [&str; 5] =
    ["current_role", "current_schema", "current_catalog", "current_time", "localtime"];

/// Columns that each table of PostgreSQL has beside its own.
const SYSTEM_COLUMNS: [&str; 6] = ["ctid", "xmin", "xmax", "cmin", "cmax", TABLEOID];

/// The one of them that there is: the table that a row is in.
pub(super) const TABLEOID: &str = "tableoid";

impl Binder<'_> {
    /// Resolves the names in an expression, its subqueries included.
    pub(super) fn expression(&self, expr: &mut Expr, level: &Level<'_>) -> SqlResult<()> {
        let mut names = Expressions { binder: self, level, depth: 0, rows: 0 };
        if let ControlFlow::Break(error) = walk::visit_mut(expr, &mut names) {
            return Err(error);
        }
        if names.rows == 0 {
            return Ok(());
        }
        let rows = walk::expressions_mut(expr, |expr| match expr {
            Expr::QualifiedWildcard(name, _) => step(names.whole_row(name).map(|row| *expr = row)),
            _ => ControlFlow::Continue(()),
        });
        rows.break_value().map_or(Ok(()), Err)
    }
}

/// `coalesce(a, b)`
pub(super) fn coalesce(a: &Expr, b: &Expr) -> Expr {
    let arg = |expr: &Expr| FunctionArg::Unnamed(FunctionArgExpr::Expr(expr.clone()));
    call("coalesce", FunctionArguments::List(list(vec![arg(a), arg(b)])))
}

/// The condition that `USING` and `NATURAL` stand for: unlike `=`, it wants one type for both.
pub(super) fn equal_in_using(a: &Expr, b: &Expr) -> Expr {
    let arg = |expr: &Expr| FunctionArg::Unnamed(FunctionArgExpr::Expr(expr.clone()));
    call("pg_using", FunctionArguments::List(list(vec![arg(a), arg(b)])))
}

/// The right value or the left one, in the type that both have in common. Of two that are as good
/// that is the left one's, which is why it stands behind ELSE.
pub(super) fn one_of_types(takes_right: bool, left: &Expr, right: &Expr) -> Expr {
    Expr::Case {
        case_token: AttachedToken::empty(),
        end_token: AttachedToken::empty(),
        operand: None,
        conditions: vec![ast::CaseWhen {
            condition: Expr::value(ast::Value::Boolean(takes_right)),
            result: right.clone(),
        }],
        else_result: Some(Box::new(left.clone())),
    }
}

/// The value that [`one_of_types`] takes.
pub(super) fn side_taken(merged: &Expr) -> Option<&Expr> {
    let Expr::Case { conditions, else_result, .. } = merged else { return None };
    let right = conditions.first().filter(|when| when.condition.to_string() == "true");
    right.map(|when| &when.result).or(else_result.as_deref())
}

/// A condition of HAVING without GROUP BY, which makes one group of all rows even if it has no
/// aggregates: it gets one that is always true.
pub(super) fn of_all_rows(condition: Expr) -> Expr {
    let star = FunctionArg::Unnamed(FunctionArgExpr::Wildcard);
    let count = call("count", FunctionArguments::List(list(vec![star])));
    let zero = Expr::value(ast::Value::Number("0".into(), false));
    let always = binary(count, BinaryOperator::GtEq, zero);
    binary(Expr::Nested(Box::new(condition)), BinaryOperator::And, always)
}

/// `left op right`
pub(super) fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) }
}

fn list(args: Vec<FunctionArg>) -> ast::FunctionArgumentList {
    ast::FunctionArgumentList { duplicate_treatment: None, args, clauses: vec![] }
}

fn call(name: &str, args: FunctionArguments) -> Expr {
    Expr::Function(ast::Function {
        name: ObjectName::from(vec![Ident::new(name)]),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args,
        filter: None,
        null_treatment: None,
        over: None,
        within_group: vec![],
    })
}

/// The oid of a table, for each of its rows; `sure`: what is NULL only in a row that stands for
/// none.
pub(super) fn oid(oid: u32, sure: Option<&Expr>) -> Expr {
    let oid = Expr::Cast {
        kind: ast::CastKind::Cast,
        expr: Box::new(Expr::value(ast::Value::Number(oid.to_string(), false))),
        data_type: ast::DataType::Custom(ObjectName::from(vec![Ident::new("oid")]), vec![]),
        array: false,
        format: None,
    };
    let Some(sure) = sure else { return oid };
    Expr::Case {
        case_token: AttachedToken::empty(),
        end_token: AttachedToken::empty(),
        operand: None,
        conditions: vec![ast::CaseWhen {
            condition: Expr::IsNotNull(Box::new(sure.clone())),
            result: oid,
        }],
        else_result: None,
    }
}

/// Takes `t.a[1]` for a part of `t.a`, which the parser takes for one of `t`.
fn join_name(expr: &mut Expr) {
    let Expr::CompoundFieldAccess { root, access_chain } = expr else { return };
    while let Some(AccessExpr::Dot(Expr::Identifier(part))) = access_chain.first() {
        let name = match root.as_ref() {
            Expr::Identifier(first) => vec![first.clone(), part.clone()],
            Expr::CompoundIdentifier(parts) => {
                [parts.as_slice(), std::slice::from_ref(part)].concat()
            }
            _ => return,
        };
        **root = Expr::CompoundIdentifier(name);
        access_chain.remove(0);
    }
}

/// Goes through an expression. Subqueries are resolved as queries of their own.
struct Expressions<'a, 'b, 'l> {
    binder: &'a Binder<'b>,
    level: &'a Level<'l>,
    /// How many subqueries around the place.
    depth: usize,
    /// Names of tables that stand for their rows, and are no part of anything that takes a row.
    rows: usize,
}

fn step(result: SqlResult<()>) -> ControlFlow<SqlError> {
    match result {
        Ok(()) => ControlFlow::Continue(()),
        Err(error) => ControlFlow::Break(error),
    }
}

impl VisitorMut for Expressions<'_, '_, '_> {
    type Break = SqlError;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<SqlError> {
        self.depth += 1;
        if self.depth > 1 {
            return ControlFlow::Continue(());
        }
        step(self.binder.query(query, self.level).map(|_| ()))
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<SqlError> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<SqlError> {
        if self.depth == 0 {
            join_name(expr);
        }
        if self.depth == 0
            && let Expr::CompoundFieldAccess { root, access_chain } = expr
        {
            let is_table = |name: &Ident| matches!(self.level.column(&folded(name)), Ok(None));
            if let Some(column) = field_of(root, access_chain, is_table) {
                *expr = column;
                return ControlFlow::Continue(());
            }
            for access in access_chain {
                if let AccessExpr::Dot(field) = access {
                    step(values::field_name(field).map(|name| *field = name))?;
                }
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<SqlError> {
        if self.depth > 0 {
            return ControlFlow::Continue(());
        }
        let read = match expr {
            Expr::Identifier(name) => self.name(name),
            Expr::CompoundIdentifier(parts) => self.qualified(parts),
            Expr::IsNull(inner) => match self.row(inner) {
                Some(row) => Ok(of_all(row, true)),
                None => return ControlFlow::Continue(()),
            },
            Expr::IsNotNull(inner) => match self.row(inner) {
                Some(row) => Ok(of_all(row, false)),
                None => return ControlFlow::Continue(()),
            },
            Expr::Function(function) if function.name.to_string().eq_ignore_ascii_case("row") => {
                return step(values::to_call(expr));
            }
            Expr::Function(function) if let Some(parts) = object_of_pairs(function) => Ok(parts),
            Expr::Function(function) => {
                return step(
                    self.count_of_rows(function).and_then(|()| self.own_aggregate(function)),
                );
            }
            _ => return step(values::to_call(expr)),
        };
        step(read.map(|read| *expr = read))
    }
}

/// `json_object_agg(key, value)` as an object of a list of pairs.
fn object_of_pairs(function: &ast::Function) -> Option<Expr> {
    let name = function.name.to_string().to_lowercase();
    let object = match function_name(&name) {
        "json_object_agg" => JSON_OBJECT,
        "jsonb_object_agg" => JSONB_OBJECT,
        _ => return None,
    };
    let FunctionArguments::List(args) = &function.args else { return None };
    if args.args.len() != 2 {
        return None;
    }
    let pair = call(JSON_PAIR, FunctionArguments::List(list(args.args.clone())));
    let mut args = args.clone();
    args.args = vec![FunctionArg::Unnamed(FunctionArgExpr::Expr(pair))];
    let all = Expr::Function(ast::Function {
        name: ObjectName::from(vec![Ident::new("json_agg")]),
        args: FunctionArguments::List(args),
        ..function.clone()
    });
    let all = vec![FunctionArg::Unnamed(FunctionArgExpr::Expr(all))];
    Some(call(object, FunctionArguments::List(list(all))))
}

/// The name of a function, which may say that it is the system's.
fn function_name(name: &str) -> &str {
    name.trim_start_matches("pg_catalog.")
}

/// `(table).column` is `table.column`.
fn field_of(root: &Expr, chain: &[AccessExpr], is_table: impl Fn(&Ident) -> bool) -> Option<Expr> {
    let (Expr::Nested(table), [AccessExpr::Dot(Expr::Identifier(column))]) = (root, chain) else {
        return None;
    };
    match table.as_ref() {
        Expr::Identifier(table) if is_table(table) => {
            Some(Expr::CompoundIdentifier(vec![table.clone(), column.clone()]))
        }
        _ => None,
    }
}

/// A condition on each column of a row.
fn of_all(row: &Relation, null: bool) -> Expr {
    // `IS NULL` would look into a column that is a row itself.
    let each = row.columns.iter().map(|column| {
        let nulls = crate::parse::rewrite::function("num_nulls", vec![column.read.clone()]);
        let wanted = ast::Value::Number(u8::from(null).to_string(), false);
        binary(nulls, BinaryOperator::Eq, Expr::value(wanted))
    });
    let all = each.reduce(|all, one| binary(all, BinaryOperator::And, one));
    let all = all.unwrap_or_else(|| Expr::value(ast::Value::Boolean(true)));
    Expr::Nested(Box::new(all))
}

impl<'a> Expressions<'a, '_, '_> {
    /// What a name without qualifier reads.
    fn name(&mut self, ident: &Ident) -> SqlResult<Expr> {
        let name = folded(ident);
        if ident.quote_style.is_none() && FUNCTIONS.contains(&name.as_str()) {
            return Ok(call(&name, FunctionArguments::None));
        }
        if let Some(column) = self.level.column(&name)? {
            return Ok(column.read.clone());
        }
        if let Some(relation) = self.level.relation(None, &name)? {
            if let (true, Some(value)) = (relation.of_values, relation.columns.first()) {
                return Ok(value.read.clone());
            }
            self.rows += 1;
            let name = ObjectName::from(vec![ident.clone()]);
            return Ok(Expr::QualifiedWildcard(name, AttachedToken::empty()));
        }
        if name == TABLEOID {
            let own = |level: &Level<'_>| -> Vec<Expr> {
                level.tables.relations.iter().filter_map(|own| own.tableoid.clone()).collect()
            };
            match self.level.outward().map(own).find(|own| !own.is_empty()).as_deref() {
                Some([of]) => return Ok(of.clone()),
                Some(_) => {
                    let message = "column reference \"tableoid\" is ambiguous";
                    return Err(SqlError::new(SqlState::AMBIGUOUS_COLUMN, message));
                }
                None => {}
            }
        }
        if SYSTEM_COLUMNS.contains(&name.as_str()) {
            return Err(SqlError::unsupported(format_args!("the system column {name}")));
        }
        let message = format!("column \"{name}\" does not exist");
        Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message))
    }

    /// What `table.column` reads.
    fn qualified(&self, parts: &[Ident]) -> SqlResult<Expr> {
        let names: Vec<String> = parts.iter().map(folded).collect();
        let (schema, table, column) = match names.as_slice() {
            [table, column] => (None, table, column),
            [schema, table, column] | [_, schema, table, column] => {
                (Some(schema.as_str()), table, column)
            }
            _ => return Err(SqlError::syntax("improper qualified name (too many dotted names)")),
        };
        let Some(relation) = self.level.relation(schema, table)? else {
            let what = match self.level.hides(table) {
                true => "invalid reference to FROM-clause entry",
                false => "missing FROM-clause entry",
            };
            let message = format!("{what} for table \"{table}\"");
            return Err(SqlError::new(SqlState::UNDEFINED_TABLE, message));
        };
        match super::scope::only(&relation.columns, column)? {
            Some(column) => Ok(column.read.clone()),
            None if column == TABLEOID && relation.tableoid.is_some() => {
                relation.tableoid.clone().ok_or_else(|| SqlError::internal("it is there"))
            }
            None if SYSTEM_COLUMNS.contains(&column.as_str()) => {
                Err(SqlError::unsupported(format_args!("the system column {column}")))
            }
            None => {
                let message = format!("column {table}.{column} does not exist");
                Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message))
            }
        }
    }

    /// The table whose row an expression is; from then on it is seen to.
    fn row(&mut self, expr: &Expr) -> Option<&'a Relation> {
        match expr {
            Expr::Nested(inner) => self.row(inner),
            Expr::QualifiedWildcard(name, _) => {
                let relation = self.relation_of(name)?;
                self.rows -= 1;
                Some(relation)
            }
            _ => None,
        }
    }

    fn relation_of(&self, name: &ObjectName) -> Option<&'a Relation> {
        let name = name.0.last().and_then(|part| part.as_ident()).map(folded)?;
        let level = self.level;
        level.relation(None, &name).ok().flatten()
    }

    /// An aggregate of nothing but columns from outside belongs to the query they come from, whose
    /// rows it makes one.
    fn own_aggregate(&self, function: &ast::Function) -> SqlResult<()> {
        let name = function.name.to_string().to_lowercase();
        if self.level.around.is_none() || function.over.is_some() || !aggregates::is_one(&name) {
            return Ok(());
        }
        let (mut own, mut outer) = (false, false);
        // Breaks at nothing: all columns are looked at.
        let _ = walk::expressions(function, |expr| {
            if matches!(expr, Expr::CompoundIdentifier(_)) {
                own |= self.level.tables.reads(expr);
                // Columns of subqueries in the arguments are neither's.
                outer |= self.level.outward().skip(1).any(|level| level.tables.reads(expr));
            }
            ControlFlow::<()>::Continue(())
        });
        match outer && !own {
            true => Err(SqlError::unsupported("an aggregate of an outer query in a subquery")),
            false => Ok(()),
        }
    }

    /// What a function of JSON gets for a row; `None` if it is another function.
    fn json_of_row(&self, function: &str, row: &Relation) -> SqlResult<Option<Expr>> {
        let object = match function {
            "json_agg" => JSON_LINE,
            "row_to_json" | "to_json" | "to_jsonb" | "jsonb_agg" => JSON_ROW,
            _ => return Ok(None),
        };
        let text = |name: &str| Expr::value(ast::Value::SingleQuotedString(name.to_owned()));
        let parts = row.columns.iter().flat_map(|column| [text(&column.name), column.read.clone()]);
        let parts = parts.map(|part| FunctionArg::Unnamed(FunctionArgExpr::Expr(part)));
        let json = call(object, FunctionArguments::List(list(parts.collect())));
        Ok(Some(self.if_found(row, json)?))
    }

    /// The row of a table as a value.
    fn whole_row(&self, name: &ObjectName) -> SqlResult<Expr> {
        let row = self.relation_of(name).ok_or_else(|| SqlError::unsupported("this whole row"))?;
        self.value_of(row)
    }

    fn value_of(&self, row: &Relation) -> SqlResult<Expr> {
        let fields = row.columns.iter().map(|column| (column.name.clone(), column.read.clone()));
        self.if_found(row, values::row(fields))
    }

    /// A row that an outer join has found none for is NULL.
    fn if_found(&self, row: &Relation, result: Expr) -> SqlResult<Expr> {
        if !self.level.has_outer_joins() {
            return Ok(result);
        }
        let Some(at) = row.never_null else {
            return Err(SqlError::unsupported("a whole row that may be all NULL in an outer join"));
        };
        let condition = Expr::IsNotNull(Box::new(row.columns[at].read.clone()));
        Ok(Expr::Case {
            case_token: AttachedToken::empty(),
            end_token: AttachedToken::empty(),
            operand: None,
            conditions: vec![ast::CaseWhen { condition, result }],
            else_result: None,
        })
    }

    /// `count(t)` counts the rows that are there.
    fn count_of_rows(&mut self, function: &mut ast::Function) -> SqlResult<()> {
        let name = function.name.to_string();
        let FunctionArguments::List(list) = &mut function.args else { return Ok(()) };
        let [FunctionArg::Unnamed(arg)] = list.args.as_mut_slice() else { return Ok(()) };
        let relation = match arg {
            FunctionArgExpr::Expr(expr) => self.row(expr),
            FunctionArgExpr::QualifiedWildcard(name) => self.relation_of(name),
            FunctionArgExpr::Wildcard | FunctionArgExpr::WildcardWithOptions(_) => None,
        };
        let Some(relation) = relation else { return Ok(()) };
        if let Some(json) = self.json_of_row(function_name(&name), relation)? {
            *arg = FunctionArgExpr::Expr(json);
            return Ok(());
        }
        let refused = || SqlError::unsupported(format_args!("{name} of whole rows"));
        if !name.eq_ignore_ascii_case("count") || list.duplicate_treatment.is_some() {
            *arg = FunctionArgExpr::Expr(self.value_of(relation)?);
            return Ok(());
        }
        *arg = match relation.never_null {
            Some(at) => FunctionArgExpr::Expr(relation.columns[at].read.clone()),
            None if self.level.has_outer_joins() => return Err(refused()),
            None => FunctionArgExpr::Wildcard,
        };
        Ok(())
    }
}
