//! Writes the binder's notes into the syntax tree that they were taken for.

use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;

use quorate_catalog::expressions::texts::Role;
use quorate_catalog::names::Names;
use quorate_catalog::{CatalogSnapshot, extensions};
use quorate_syntax::deparse::unnested;
use quorate_syntax::names::{column_name, folded, is_star};
use quorate_syntax::objects::name_of;
use quorate_syntax::operators::is_no_operand;
use quorate_syntax::walk;
use sqlparser::ast::{
    self, AccessExpr, BinaryOperator, DataType, Expr, FunctionArg, FunctionArgExpr, Ident,
    JoinConstraint, JoinOperator, SelectItem, SelectItemQualifiedWildcardKind, SetExpr,
    TableFactor, Value, VisitorMut,
};
use sqlparser::tokenizer::{Location, Span};

use super::constants;
use super::constants::{cast, number};
use super::naming::{Named, name_all};
use super::user_operators::Replacement;
use crate::binder::{At, Notes, Source};
use crate::places::{alias_of, at_expr, at_factor, at_ident, at_name};

/// How much of what the binder has inferred is written down.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Detail {
    /// Names, and the literals whose meaning could change.
    Needed,
    /// The types of all literals too.
    Literals,
    /// All casts that PostgreSQL shows too.
    Casts,
}

/// Functions that take literals without giving them a type.
const TAKES_ANY: [&str; 9] = [
    // The marks of a `CYCLE` clause.
    "mark",
    "concat",
    "concat_ws",
    "json_build_object",
    "jsonb_build_object",
    "json_build_array",
    "jsonb_build_array",
    "pg_catalog.pg_standard_xmlelement",
    "pg_catalog.pg_standard_xmlforest",
];

pub(super) struct Rewriter<'r> {
    pub notes: &'r Notes,
    /// The catalog whose names are written.
    pub catalog: &'r CatalogSnapshot,
    pub is_query: bool,
    detail: Detail,
    items: HashMap<At, Named>,
    /// The literals that need no cast of their own.
    uncast: HashSet<At>,
    /// The names of the outputs of the enclosing selects, as the original text gave them.
    outputs: Vec<Vec<String>>,
    /// The replacements for the enclosing expressions.
    replacements: Vec<Option<Replacement>>,
}

/// A column that the text reads has been dropped.
type Flow = ControlFlow<()>;

pub(super) fn taken(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, Expr::Tuple(Vec::new()))
}

fn ident(name: &str) -> Ident {
    Ident::with_quote('"', name)
}

fn alias(name: Ident) -> ast::TableAlias {
    ast::TableAlias { explicit: false, name, columns: Vec::new(), at: None }
}

fn literal_at(expr: &Expr) -> Option<At> {
    if let Expr::Value(value) = unnested(expr) { Some(At(value.span.start.line)) } else { None }
}

/// Readies a tree for notes. Each name becomes one node, and each item of `FROM` that has no place
/// in the text gets an alias beyond the text's `length`.
pub(super) fn prepare(tree: &mut impl ast::VisitMut, length: usize) {
    struct Naming(u64);
    impl VisitorMut for Naming {
        type Break = ();

        fn pre_visit_expr(&mut self, expr: &mut Expr) -> Flow {
            // In `t.a[1]`, the first steps belong to the name.
            if let Expr::CompoundFieldAccess { root, access_chain } = expr
                && let Expr::Identifier(first) = &**root
            {
                let mut parts = vec![first.clone()];
                while let Some(AccessExpr::Dot(Expr::Identifier(part))) = access_chain.first() {
                    parts.push(part.clone());
                    access_chain.remove(0);
                }
                **root = reference(parts);
            }
            Flow::Continue(())
        }

        fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> Flow {
            let (missing, name) = match factor {
                TableFactor::Derived { alias, .. } => (alias, "unnamed_subquery"),
                TableFactor::UNNEST { alias, .. } => (alias, "unnest"),
                _ => return Flow::Continue(()),
            };
            self.0 += 1;
            let place = Location { line: self.0, column: 0 };
            missing.get_or_insert(alias(Ident::with_span(Span::new(place, place), name)));
            Flow::Continue(())
        }
    }
    let _ = walk::visit_mut(tree, &mut Naming(length as u64 + 1));
}

/// The select whose list names the columns of a query; with `is_whole`, only if it is the query.
fn first_select(body: &mut SetExpr, is_whole: bool) -> Option<&mut ast::Select> {
    match body {
        SetExpr::Select(select) => Some(select),
        SetExpr::Query(query) => first_select(&mut query.body, is_whole),
        SetExpr::SetOperation { left, .. } if !is_whole => first_select(left, is_whole),
        _ => None,
    }
}

pub(super) fn order_of(order: &mut Option<ast::OrderBy>) -> Vec<&mut Expr> {
    match order {
        Some(ast::OrderBy { kind: ast::OrderByKind::Expressions(items), .. }) => {
            items.iter_mut().map(|item| &mut item.expr).collect()
        }
        _ => Vec::new(),
    }
}

/// The items of `DISTINCT ON` and `GROUP BY`.
pub(super) fn keys_of<'s>(
    distinct: &'s mut Option<ast::Distinct>,
    group_by: &'s mut ast::GroupByExpr,
) -> Vec<&'s mut Expr> {
    let mut all = Vec::new();
    if let Some(ast::Distinct::On(keys)) = distinct {
        all.extend(keys);
    }
    if let ast::GroupByExpr::Expressions(items, _) = group_by {
        for item in items {
            match item {
                Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets) => {
                    all.extend(sets.iter_mut().flatten());
                }
                Expr::Tuple(keys) => all.extend(keys),
                key => all.push(key),
            }
        }
    }
    all
}

/// An item of a select list with a name.
fn output(expr: Expr, name: &str) -> SelectItem {
    let is_column = matches!(unnested(&expr), Expr::Identifier(_) | Expr::CompoundIdentifier(_));
    match is_star(&expr) || column_name(&expr) == name && (is_column || name == "?column?") {
        true => SelectItem::UnnamedExpr(expr),
        false => SelectItem::ExprWithAlias { expr, alias: ident(name) },
    }
}

fn value_of(item: &SelectItem) -> Option<&Expr> {
    match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
            Some(expr).filter(|expr| !is_star(expr))
        }
        _ => None,
    }
}

/// The values of a select list, unless one item stands for several.
fn values_of(list: &[SelectItem]) -> Option<Vec<&Expr>> {
    list.iter().map(value_of).collect()
}

impl<'r> Rewriter<'r> {
    pub fn new(notes: &'r Notes, catalog: &'r CatalogSnapshot, detail: Detail) -> Self {
        let (items, uncast, outputs, replacements) = Default::default();
        Self { notes, catalog, is_query: false, detail, items, uncast, outputs, replacements }
    }

    /// Rewrites a query, and gives its first columns these names.
    pub fn query(mut self, query: &mut ast::Query, names: &[String]) -> Option<()> {
        struct Aliased(HashMap<At, usize>);
        impl ast::Visitor for Aliased {
            type Break = ();

            fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> Flow {
                self.0
                    .extend(alias_of(factor).map(|alias| (at_factor(factor), alias.columns.len())));
                Flow::Continue(())
            }
        }
        let mut aliased = Aliased(HashMap::new());
        let _ = walk::visit(query, &mut aliased);
        self.is_query = true;
        self.items = name_all(self.notes, self.catalog, &aliased.0)?;
        walk::visit_mut(query, &mut self).continue_value()?;
        // `QUALIFY` may use the names of the list.
        let select = first_select(&mut query.body, false).filter(|select| select.qualify.is_none());
        if let Some(list) = select.map(|select| &mut select.projection)
            && let Some(values) = values_of(list)
        {
            let renamed =
                values.into_iter().zip(names).map(|(expr, name)| output(expr.clone(), name));
            let renamed: Vec<SelectItem> = renamed.collect();
            list.splice(..renamed.len(), renamed);
        }
        Some(())
    }

    /// Casts the literals that are whole outputs of the selects in a rewritten query.
    pub fn cast_outputs(&self, query: &mut ast::Query) {
        struct Outputs<'a>(&'a Rewriter<'a>);
        impl VisitorMut for Outputs<'_> {
            type Break = ();

            fn post_visit_select(&mut self, select: &mut ast::Select) -> Flow {
                for item in &mut select.projection {
                    if let Some(Expr::Value(value)) = value_of(item).map(unnested)
                        && let Some(constant) = self.0.literal(value)
                    {
                        *item = match &*item {
                            SelectItem::ExprWithAlias { alias, .. } => {
                                output(constant, &folded(alias))
                            }
                            _ => output(constant, "?column?"),
                        };
                    }
                }
                Flow::Continue(())
            }
        }
        let _ = walk::visit_mut(query, &mut Outputs(self));
    }

    /// Rewrites an expression over one row.
    pub fn expression(mut self, expr: &mut Expr, role: &Role) -> Option<()> {
        if matches!(unnested(expr), Expr::Value(value) if value.value == Value::Null) {
            return Some(());
        }
        walk::visit_mut(expr, &mut self).continue_value()?;
        if let Role::DomainCheck(_) = role {
            quorate_catalog::expressions::rename_columns(expr, |_| Some(Ident::new("VALUE")));
        }
        Some(())
    }

    /// The name of a column. An expression over one row has no items, and needs no qualifier.
    fn column(&self, source: Source, written: &str) -> Option<Vec<Ident>> {
        let Some(item) = self.items.get(&source.item) else { return Some(vec![ident(written)]) };
        let name = source.place.map_or(Some(written), |place| item.column(place))?;
        Some(vec![ident(&item.name), ident(name)])
    }

    fn name(&self, parts: &[Ident]) -> Option<Vec<Ident>> {
        let at = at_ident(&parts[0]);
        let last = folded(parts.last()?);
        match (self.notes.columns.get(&at), self.row(at)) {
            (Some(source), _) => self.column(*source, &last),
            (_, Some(item)) => Some(vec![Ident { span: parts[0].span, ..ident(item) }]),
            _ => Some(parts.to_vec()),
        }
    }

    /// The name of the item whose whole row a name stands for.
    fn row(&self, at: At) -> Option<&str> {
        Some(&self.items.get(self.notes.rows.get(&at)?)?.name)
    }

    fn requalify(&self, name: &mut ast::ObjectName) {
        if let Some(item) = self.row(at_name(name)) {
            let span = name.0[0].as_ident().map_or(Span::empty(), |first| first.span);
            *name = vec![Ident { span, ..ident(item) }].into();
        }
    }

    /// The columns of a `*` with their names.
    fn star(&self, at: At) -> Option<Vec<(Expr, &'r str)>> {
        let column = |(name, source): &'r (String, Option<Source>)| {
            let parts = source.map_or(Some(vec![ident(name)]), |source| self.column(source, name));
            Some((reference(parts?), name.as_str()))
        };
        self.notes.stars.get(&at)?.iter().map(column).collect()
    }

    /// The fields of a row constructor, with each `*` expanded.
    fn fields(&self, written: Vec<Expr>) -> Vec<Expr> {
        let expanded = |field: Expr| match &field {
            Expr::QualifiedWildcard(name, _) if let Some(all) = self.star(at_name(name)) => {
                all.into_iter().map(|(column, _)| column).collect()
            }
            _ => vec![field],
        };
        written.into_iter().flat_map(expanded).collect()
    }

    fn data_type(&self, ty: &mut DataType) {
        let written = match ty {
            DataType::Array(ast::ArrayElemTypeDef::SquareBracket(element, _)) => {
                return self.data_type(element);
            }
            DataType::Custom(name, _)
                if let Some(id) = self.notes.user_types.get(&at_name(name)) =>
            {
                let element = constants::user_type(*id, self.catalog);
                match self.notes.array_names.contains(&at_name(name)) {
                    true => element.map(constants::array_of),
                    false => element,
                }
            }
            _ => {
                let of_extension = || {
                    let found = quorate_catalog::pg_type(ty, Names::new(self.catalog, &[])).ok();
                    found.filter(|ty| extensions::of_type(ty.sql_name()).is_some())
                };
                let known = quorate_catalog::pg_type(ty, Names::UNKNOWN).ok().or_else(of_extension);
                known.and_then(|ty| constants::data_type(ty, self.catalog))
            }
        };
        written.into_iter().for_each(|written| *ty = written);
    }

    /// A literal as the constant that it became; `None` if it stays.
    fn literal(&self, written: &ast::ValueWithSpan) -> Option<Expr> {
        let at = At(written.span.start.line);
        let constant = self.notes.literals.get(&at)?.as_ref()?;
        if self.detail == Detail::Needed && !constants::is_unstable(constant.ty) {
            return None;
        }
        let value = constants::value_of(constant, self.catalog).unwrap_or(written.value.clone());
        let unquoted = constants::unquoted(&value, constant.ty);
        let literal = Expr::Value(ast::ValueWithSpan { value, span: written.span });
        match unquoted {
            _ if self.uncast.contains(&at) => Some(literal),
            _ if self.detail == Detail::Needed && !constants::names_object(constant.ty) => {
                Some(literal)
            }
            Some(unquoted) if self.detail == Detail::Casts => Some(unquoted),
            _ => Some(cast(literal, constants::data_type(constant.ty, self.catalog)?)),
        }
    }

    /// Gives a user's routine its stored name. A function of an extension loses its schema.
    fn routine(&self, name: &mut ast::ObjectName) {
        let id = self.notes.routines.get(&at_name(name));
        if let Some(def) = id.and_then(|id| self.catalog.routine_by_id(*id)) {
            let span = name.0[0].as_ident().map_or(Span::empty(), |first| first.span);
            *name = def.stored_name().map(|part| Ident { span, ..ident(&part) }).to_vec().into();
        } else if let Some(id) = self.notes.user_types.get(&at_name(name)) {
            constants::name_by_id(*id, self.catalog).into_iter().for_each(|full| *name = full);
        } else if let [schema, local] = &name.0[..]
            && let Some((schema, local)) = schema.as_ident().zip(local.as_ident())
            && self.catalog.extension_of_call(&folded(schema), &folded(local)).is_some()
        {
            name.0.remove(0);
        }
    }

    fn call(&self, call: &mut ast::Function) {
        self.routine(&mut call.name);
        let is_row = call.name.to_string().eq_ignore_ascii_case("row");
        let ast::FunctionArguments::List(list) = &mut call.args else { return };
        let unnamed = |expr| FunctionArg::Unnamed(FunctionArgExpr::Expr(expr));
        let expanded = |mut arg: FunctionArg| {
            if let FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) = &mut arg {
                match self.star(at_name(name)).filter(|_| is_row) {
                    Some(all) => return all.into_iter().map(|(expr, _)| unnamed(expr)).collect(),
                    None => self.requalify(name),
                }
            }
            vec![arg]
        };
        // A column that is added later could take the name of a whole row, but not `t.*`.
        for arg in list.args.iter_mut().filter(|_| !is_row) {
            if let FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Identifier(name))) = arg
                && self.row(at_ident(name)).is_some()
            {
                *arg = FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(
                    vec![name.clone()].into(),
                ));
            }
        }
        let has_star =
            |arg: &_| matches!(arg, FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(_)));
        if list.args.iter().any(has_star) {
            list.args = std::mem::take(&mut list.args).into_iter().flat_map(expanded).collect();
        }
    }

    /// Replaces the items that the binder found in the select list by their positions.
    fn to_positions(&self, items: Vec<&mut Expr>) {
        for item in items {
            if let Some(place) = self.notes.listed.get(&at_expr(item)) {
                *item = number(place + 1);
            }
        }
    }

    /// Replaces positions by the values of the list, where these read as the same.
    fn to_values(&self, items: Vec<&mut Expr>, list: &[SelectItem]) {
        let Some(values) = values_of(list) else { return };
        for item in items {
            let position = crate::binder::signed_number(item).and_then(|n| n.parse::<usize>().ok());
            let Some(value) = position.and_then(|n| values.get(n.checked_sub(1)?)) else {
                continue;
            };
            let is_readable = match unnested(value) {
                Expr::CompoundIdentifier(_) => true,
                Expr::Identifier(_) | Expr::Value(_) | Expr::UnaryOp { .. } | Expr::Tuple(_) => {
                    false
                }
                other => !walk::has_query(other),
            };
            if is_readable {
                *item = (*value).clone();
            }
        }
    }

    fn joins(&self, table: &mut ast::TableWithJoins) {
        use JoinOperator::{FullOuter, Inner, Join, Left, LeftOuter, Right, RightOuter};
        for join in &mut table.joins {
            if let Join(on) | Inner(on) | Left(on) | LeftOuter(on) | Right(on) | RightOuter(on)
            | FullOuter(on) = &mut join.join_operator
                && *on == JoinConstraint::Natural
                && let Some(names) = self.notes.natural.get(&at_factor(&join.relation))
            {
                *on = match names.is_empty() {
                    true => JoinConstraint::On(Expr::value(Value::Boolean(true))),
                    false => JoinConstraint::Using(names.chunks(1).map(name_of).collect()),
                };
            }
        }
    }
}

fn reference(mut parts: Vec<Ident>) -> Expr {
    if parts.len() == 1 {
        Expr::Identifier(parts.remove(0))
    } else {
        Expr::CompoundIdentifier(parts)
    }
}

fn required<T>(value: Option<T>) -> ControlFlow<(), T> {
    value.map_or(ControlFlow::Break(()), ControlFlow::Continue)
}

impl VisitorMut for Rewriter<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> Flow {
        self.to_positions(order_of(&mut query.order_by));
        Flow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut ast::Query) -> Flow {
        if let Some(select) = first_select(&mut query.body, true) {
            self.to_values(order_of(&mut query.order_by), &select.projection);
        }
        Flow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut ast::Select) -> Flow {
        self.to_positions(keys_of(&mut select.distinct, &mut select.group_by));
        select.from.iter_mut().for_each(|table| self.joins(table));
        let name = |item: &SelectItem| match item {
            SelectItem::UnnamedExpr(expr) => column_name(expr),
            SelectItem::ExprWithAlias { alias, .. } => folded(alias),
            _ => String::new(),
        };
        // A cast there changes the tree, though not the values. It comes after the comparison.
        let values = select.projection.iter().filter_map(value_of);
        self.uncast.extend(values.filter_map(literal_at).filter(|_| self.detail > Detail::Needed));
        self.outputs.push(select.projection.iter().map(name).collect());
        Flow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut ast::Select) -> Flow {
        let names = self.outputs.pop().unwrap_or_default();
        for (item, name) in std::mem::take(&mut select.projection).into_iter().zip(names) {
            let at = match item {
                SelectItem::UnnamedExpr(Expr::QualifiedWildcard(name, _))
                | SelectItem::QualifiedWildcard(
                    SelectItemQualifiedWildcardKind::ObjectName(name),
                    _,
                ) => at_name(&name),
                SelectItem::Wildcard(options) => At(options.wildcard_token.0.span.start.line),
                SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
                    select.projection.push(output(expr, &name));
                    continue;
                }
                other => {
                    select.projection.push(other);
                    continue;
                }
            };
            let columns = required(self.star(at))?;
            select.projection.extend(columns.into_iter().map(|(expr, name)| output(expr, name)));
        }
        self.to_values(keys_of(&mut select.distinct, &mut select.group_by), &select.projection);
        Flow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> Flow {
        if let TableFactor::NestedJoin { table_with_joins, .. } = factor {
            self.joins(table_with_joins);
        }
        Flow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> Flow {
        let at = at_factor(factor);
        if let TableFactor::Table { name, args: Some(_), .. } | TableFactor::Function { name, .. } =
            factor
        {
            self.routine(name);
        }
        let note = self.notes.items.iter().find(|note| note.at == at);
        let Some((item, note)) = self.items.get(&at).zip(note) else { return Flow::Continue(()) };
        let (written, lists_columns) = match factor {
            TableFactor::Table { name, alias, args: None, .. } => {
                let local = folded(required(name.0.last().and_then(|part| part.as_ident()))?);
                let system = note.schema.clone().map(|schema| [schema, local.clone()]);
                let parts = item.relation.clone().or(system).map_or(vec![local], Vec::from);
                *name = name_of(&parts);
                if alias.is_none() && !item.renames && parts.last() == Some(&item.name) {
                    return Flow::Continue(());
                }
                (alias, item.renames)
            }
            TableFactor::Derived { alias, .. }
            | TableFactor::NestedJoin { alias: alias @ Some(_), .. } => (alias, item.renames),
            TableFactor::Table { alias, .. }
            | TableFactor::Function { alias, .. }
            | TableFactor::UNNEST { alias, .. } => (alias, true),
            _ => return Flow::Continue(()),
        };
        let written = written.get_or_insert(alias(ident("")));
        written.name = ident(&item.name);
        let mut types =
            written.columns.iter_mut().flat_map(|column| &mut column.data_type).peekable();
        if types.peek().is_some() {
            types.for_each(|ty| self.data_type(ty));
        } else if lists_columns || item.relation.is_some() && !written.columns.is_empty() {
            let column =
                |name: &String| ast::TableAliasColumnDef { name: ident(name), data_type: None };
            written.columns = item.columns.iter().map(column).collect();
        }
        Flow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> Flow {
        match expr {
            Expr::TypedString(typed) => {
                *expr = cast(Expr::Value(typed.value.clone()), typed.data_type.clone());
                return self.pre_visit_expr(expr);
            }
            Expr::Interval(ast::Interval { value, .. })
                if let Expr::Value(written) = unnested(value)
                    && self.literal(written).is_some() =>
            {
                // The constant includes the unit.
                let ty = DataType::Interval { fields: None, precision: None };
                *expr = cast(Expr::Value(written.clone()), ty);
                return self.pre_visit_expr(expr);
            }
            Expr::Cast { expr: operand, .. } => self.uncast.extend(literal_at(operand)),
            Expr::Function(ast::Function {
                name,
                args: ast::FunctionArguments::List(list),
                ..
            }) if TAKES_ANY.contains(&name.to_string().to_lowercase().as_str()) => {
                self.uncast.extend(list.args.iter().filter_map(|arg| match arg {
                    FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => literal_at(value),
                    _ => None,
                }));
            }
            _ => {}
        }
        self.replacements.push(self.replacement(expr));
        Flow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> Flow {
        if let Some(replacement) = self.replacements.pop().flatten() {
            if let Expr::Cast { data_type, .. } = expr {
                self.data_type(data_type);
            }
            return required(replacement.apply(expr));
        }
        if is_no_operand(expr) {
            return Flow::Continue(());
        }
        // A column that is added or renamed later could take the name of a routine's input.
        let is_name = matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
        if is_name && let Some(input) = self.notes.inputs.get(&at_expr(expr)) {
            *expr = Expr::value(Value::Placeholder(format!("${}", input + 1)));
        }
        match expr {
            Expr::Identifier(name) => {
                *expr = reference(required(self.name(std::slice::from_ref(name)))?);
            }
            Expr::CompoundIdentifier(parts) => *expr = reference(required(self.name(parts))?),
            Expr::QualifiedWildcard(name, _) => self.requalify(name),
            Expr::Value(value) if let Some(constant) = self.literal(value) => {
                *expr = constant;
                return Flow::Continue(());
            }
            Expr::Cast { data_type, .. } => self.data_type(data_type),
            // An extension may move to another schema.
            Expr::BinaryOp { op: BinaryOperator::PGCustomBinaryOperator(parts), .. }
            | Expr::AnyOp { compare_op: BinaryOperator::PGCustomBinaryOperator(parts), .. }
            | Expr::AllOp { compare_op: BinaryOperator::PGCustomBinaryOperator(parts), .. }
                if parts.len() == 2 && parts[0] != "quorate" =>
            {
                "pg_catalog".clone_into(&mut parts[0]);
            }
            Expr::Collate { collation, .. } => {
                let id = self.notes.user_types.get(&at_name(collation));
                let name = id.and_then(|id| constants::name_by_id(*id, self.catalog));
                name.into_iter().for_each(|name| *collation = name);
            }
            Expr::Tuple(fields) => *fields = self.fields(std::mem::take(fields)),
            Expr::Function(call) => {
                self.call(call);
                self.name_json_column(expr);
            }
            _ => {}
        }
        if self.detail == Detail::Casts {
            // An expression whose types are not all known shows no casts.
            let _ = self.add_casts(expr);
        }
        Flow::Continue(())
    }
}
