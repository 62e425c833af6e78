//! What a statement does with the relations that it names, for those who may not do everything.
//!
//! It is read from the statement as the client wrote it: what planning adds, partitions and the
//! checks of constraints, needs no right. Where a name may stand for several things, the one that
//! needs more is taken.

use std::collections::{BTreeMap, HashSet};
use std::ops::ControlFlow;

use quorate_catalog::privileges::Need;
use quorate_catalog::roles::Rights;
use quorate_catalog::{CatalogSnapshot, ColumnDef, ColumnId, ObjectId};
use quorate_syntax::names::folded;
use quorate_syntax::walk;
use quorate_types::full_name::{PUBLIC, in_schema};
use sqlparser::ast::{
    self, AssignmentTarget, Expr, FromTable, FunctionArg, FunctionArgExpr, FunctionArguments,
    JoinConstraint, JoinOperator, ObjectName, SelectItem, SetExpr, Statement, TableFactor,
    TableObject, TableWithJoins, UpdateTableFromKind, Visit, Visitor,
};

use crate::parse::Parsed;

/// What was found so far.
#[derive(Default)]
struct Found {
    /// What is done with a relation, and with which columns it is written.
    relations: Vec<(Vec<String>, Rights, Vec<String>)>,
    /// Targets of statements that write, which are no reading of them.
    targets: Vec<Vec<String>>,
    /// All names in expressions.
    names: HashSet<String>,
    /// Columns are read that have no name there.
    stars: bool,
    /// What relations are called.
    called: Vec<(String, Vec<String>)>,
}

fn parts(name: &ObjectName) -> Vec<String> {
    name.0.iter().filter_map(|part| part.as_ident()).map(folded).collect()
}

fn last(name: &ObjectName) -> Option<String> {
    parts(name).pop()
}

/// The table of a factor.
fn table(factor: &TableFactor) -> Vec<String> {
    match factor {
        TableFactor::Table { name, .. } => parts(name),
        _ => Vec::new(),
    }
}

fn assigned(assignments: &[ast::Assignment]) -> Vec<String> {
    let names = assignments.iter().flat_map(|assignment| match &assignment.target {
        AssignmentTarget::ColumnName(name) => vec![last(name)],
        AssignmentTarget::Tuple(names) => names.iter().map(last).collect(),
    });
    names.flatten().collect()
}

impl Found {
    /// A statement writes; whether it also reads what it writes to.
    fn writes(&mut self, target: Vec<String>, rights: Rights, columns: Vec<String>, reads: bool) {
        self.targets.push(target.clone());
        if reads {
            self.relations.push((target.clone(), Rights::SELECT, Vec::new()));
        }
        self.relations.push((target, rights, columns));
    }

    fn insert(&mut self, insert: &ast::Insert) {
        let TableObject::TableName(name) = &insert.table else { return };
        let target = parts(name);
        let columns = insert.columns.iter().filter_map(last).collect();
        if let Some(ast::OnInsert::OnConflict(conflict)) = &insert.on
            && let ast::OnConflictAction::DoUpdate(update) = &conflict.action
        {
            let columns = assigned(&update.assignments);
            self.relations.push((target.clone(), Rights::UPDATE, columns));
            self.relations.push((target.clone(), Rights::SELECT, Vec::new()));
        }
        self.returning(insert.returning.as_deref());
        let called = insert.table_alias.as_ref().map(|own| folded(&own.alias)).or(last(name));
        self.names.extend(called.map(|called| format!("{called} as a row")));
        self.writes(target, Rights::INSERT, columns, insert.returning.is_some());
    }

    fn returning(&mut self, items: Option<&[SelectItem]>) {
        self.stars |= items.is_some_and(|items| items.iter().any(is_star));
        self.names
            .extend(items.iter().flat_map(|_| ["old as a row", "new as a row"]).map(String::from));
    }

    fn joins<'a>(&mut self, from: impl IntoIterator<Item = &'a TableWithJoins>) {
        for join in from.into_iter().flat_map(|item| &item.joins) {
            match constraint(&join.join_operator) {
                Some(JoinConstraint::Using(columns)) => {
                    self.names.extend(columns.iter().filter_map(last));
                }
                Some(JoinConstraint::Natural) | None => self.stars = true,
                Some(_) => {}
            }
        }
    }

    fn merge(&mut self, merge: &ast::Merge) {
        let target = table(&merge.table);
        for clause in &merge.clauses {
            let (rights, columns) = match &clause.action {
                ast::MergeAction::Insert(insert) => {
                    (Rights::INSERT, insert.columns.iter().filter_map(last).collect())
                }
                ast::MergeAction::Update(update) => (Rights::UPDATE, assigned(&update.assignments)),
                ast::MergeAction::Delete { .. } => (Rights::DELETE, Vec::new()),
            };
            self.relations.push((target.clone(), rights, columns));
        }
    }
}

/// Whether columns or subqueries stand in something.
fn names_anything(node: &impl Visit) -> bool {
    let found = walk::expressions(node, |expr| match expr {
        Expr::Identifier(_)
        | Expr::CompoundIdentifier(_)
        | Expr::Wildcard(_)
        | Expr::QualifiedWildcard(..) => ControlFlow::Break(()),
        Expr::Function(call) if takes_row(call) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break() || walk::has_query(node)
}

/// Whether an argument of a call is `t.*`. `count(*)` reads no column.
fn takes_row(call: &ast::Function) -> bool {
    let FunctionArguments::List(list) = &call.args else { return false };
    list.args.iter().any(|arg| {
        let (FunctionArg::Unnamed(arg)
        | FunctionArg::Named { arg, .. }
        | FunctionArg::ExprNamed { arg, .. }) = arg;
        matches!(arg, FunctionArgExpr::QualifiedWildcard(_))
    })
}

impl Visitor for Found {
    type Break = ();

    fn pre_visit_statement(&mut self, statement: &Statement) -> ControlFlow<()> {
        match statement {
            Statement::Insert(insert) => self.insert(insert),
            Statement::Update(update) => {
                let values: Vec<Expr> =
                    update.assignments.iter().map(|a| a.value.clone()).collect();
                let reads = update.from.is_some()
                    || update.returning.is_some()
                    || names_anything(&values)
                    || names_anything(&update.selection);
                let columns = assigned(&update.assignments);
                self.returning(update.returning.as_deref());
                self.joins([&update.table]);
                if let Some(
                    UpdateTableFromKind::BeforeSet(from) | UpdateTableFromKind::AfterSet(from),
                ) = &update.from
                {
                    self.joins(from);
                }
                self.writes(table(&update.table.relation), Rights::UPDATE, columns, reads);
            }
            Statement::Delete(delete) => {
                let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) =
                    &delete.from;
                self.returning(delete.returning.as_deref());
                self.joins(from.iter().chain(delete.using.iter().flatten()));
                let target = from.first().map(|item| table(&item.relation)).unwrap_or_default();
                let reads = delete.using.is_some()
                    || delete.returning.is_some()
                    || names_anything(&delete.selection);
                self.writes(target, Rights::DELETE, Vec::new(), reads);
            }
            Statement::Merge(merge) => self.merge(merge),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_relation(&mut self, relation: &ObjectName) -> ControlFlow<()> {
        let name = parts(relation);
        match self.targets.iter().position(|target| *target == name) {
            Some(at) => drop(self.targets.swap_remove(at)),
            None => self.relations.push((name, Rights::SELECT, Vec::new())),
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        if let TableFactor::NestedJoin { table_with_joins, alias } = factor {
            self.joins([&**table_with_joins]);
            self.names.extend(alias.iter().map(|own| format!("{} as a row", folded(&own.name))));
            self.stars |= alias.as_ref().is_some_and(|alias| !alias.columns.is_empty());
        }
        if let TableFactor::Table { name, alias, .. } = factor {
            // Who names a row as a whole reads all of it, and so does who calls columns otherwise.
            self.stars |= alias.as_ref().is_some_and(|alias| !alias.columns.is_empty());
            let called = alias.as_ref().map(|alias| folded(&alias.name)).or_else(|| last(name));
            if let Some(called) = called {
                self.names.insert(format!("{called} as a row"));
                self.called.push((called, parts(name)));
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
        self.set(&query.body);
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        match expr {
            Expr::Identifier(name) => drop(self.names.insert(folded(name))),
            // What stands before a column is its table.
            Expr::CompoundIdentifier(names) => self.names.extend(names.last().map(folded)),
            Expr::Wildcard(_) | Expr::QualifiedWildcard(..) => self.stars = true,
            Expr::Function(call) => self.stars |= takes_row(call),
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

impl Found {
    fn set(&mut self, body: &SetExpr) {
        match body {
            SetExpr::Select(select) => {
                self.stars |= select.projection.iter().any(is_star);
                self.joins(&select.from);
            }
            SetExpr::SetOperation { left, right, .. } => {
                self.set(left);
                self.set(right);
            }
            _ => {}
        }
    }
}

fn is_star(item: &SelectItem) -> bool {
    matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..))
}

/// By what two tables are joined; `None` for joins of other databases.
fn constraint(operator: &JoinOperator) -> Option<&JoinConstraint> {
    let (JoinOperator::Join(on)
    | JoinOperator::Inner(on)
    | JoinOperator::Left(on)
    | JoinOperator::LeftOuter(on)
    | JoinOperator::Right(on)
    | JoinOperator::RightOuter(on)
    | JoinOperator::FullOuter(on)
    | JoinOperator::CrossJoin(on)) = operator
    else {
        return None;
    };
    Some(on)
}

fn relation<'a>(
    catalog: &'a CatalogSnapshot,
    name: &[String],
) -> Option<(ObjectId, &'a [ColumnDef])> {
    let full = match name {
        [name] => in_schema(PUBLIC, name),
        [.., schema, name] => in_schema(schema, name),
        [] => return None,
    };
    if let Some(table) = catalog.table(&full) {
        return Some((table.id, &table.columns));
    }
    if let Some(view) = catalog.view(&full) {
        return Some((view.id, &view.columns));
    }
    catalog.sequence(&full).map(|def| (def.id, &[][..]))
}

/// What a statement needs.
pub(super) fn of(parsed: &Parsed, catalog: &CatalogSnapshot) -> Vec<Need> {
    let statement = &parsed.statement;
    let mut found = Found::default();
    // It breaks nowhere.
    let _ = walk::visit(statement, &mut found);
    let mut needs: BTreeMap<(ObjectId, Rights), Option<Vec<ColumnId>>> = BTreeMap::new();
    for (name, rights, columns) in &found.relations {
        let Some((id, own)) = relation(catalog, name) else { continue };
        let shown = own.iter().filter(|column| !column.hidden);
        let named: Option<Vec<ColumnId>> = match *rights {
            Rights::SELECT if found.stars || found.reads_rows() => None,
            Rights::SELECT => {
                let read = shown.filter(|column| found.names.contains(&column.name));
                Some(read.map(|column| column.id).collect())
            }
            Rights::INSERT if columns.is_empty() => Some(shown.map(|column| column.id).collect()),
            Rights::INSERT | Rights::UPDATE => {
                let written = shown.filter(|column| columns.contains(&column.name));
                Some(written.map(|column| column.id).collect())
            }
            _ => None,
        };
        needs
            .entry((id, *rights))
            .and_modify(|known| match (known.as_mut(), &named) {
                (Some(known), Some(more)) => known.extend(more),
                _ => *known = None,
            })
            .or_insert(named);
    }
    let locks = || parsed.inner_locks.iter().flatten().chain(&parsed.locks);
    if locks().next().is_some() {
        let tables: Option<Vec<&String>> = locks().map(|clause| clause.table.as_ref()).collect();
        let named = tables.map(|tables| {
            let named = found.called.iter().filter(|(called, _)| tables.contains(&called));
            let ids = named.filter_map(|(_, name)| Some(relation(catalog, name)?.0));
            ids.collect::<Vec<_>>()
        });
        let locked = |id: &ObjectId| named.as_ref().is_none_or(|named| named.contains(id));
        let read = needs.keys().filter(|(id, rights)| *rights == Rights::SELECT && locked(id));
        let read: Vec<ObjectId> = read.map(|(id, _)| *id).collect();
        for id in read {
            needs.entry((id, Rights::UPDATE)).or_insert(Some(Vec::new()));
        }
    }
    let need = |((relation, rights), columns)| Need { relation, rights, columns };
    needs.into_iter().map(need).collect()
}

impl Found {
    /// Whether an expression names a table, or what it is called: then it reads whole rows.
    fn reads_rows(&self) -> bool {
        let called = self.names.iter().filter_map(|name| name.strip_suffix(" as a row"));
        called.into_iter().any(|name| self.names.contains(name))
    }
}
