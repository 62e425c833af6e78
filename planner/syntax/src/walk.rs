//! Walks over syntax trees.
//!
//! sqlparser's walk has a function for each of its hundreds of node types, and is compiled anew for
//! each visitor. Here visitors stand behind a `dyn`, so that it is compiled twice in all: to read,
//! and to change. The hooks for values are not passed on. Each node is a step for the
//! [`watchdog`].
#![expect(clippy::disallowed_methods, reason = "the one place where the walk is compiled")]

use std::ops::ControlFlow;

use quorate_types::watchdog;
use sqlparser::ast::{
    Expr, ObjectName, Query, Select, Statement, TableFactor, Visit, VisitMut, Visitor, VisitorMut,
};

/// A visitor that keeps what it broke with, so that all have the same type of break.
struct Kept<'v, V, B>(&'v mut V, ControlFlow<B>);

/// Any visitor that reads.
struct Reading<'v>(&'v mut dyn Visitor<Break = ()>);

/// Any visitor that changes.
struct Changing<'v>(&'v mut dyn VisitorMut<Break = ()>);

macro_rules! pass_on {
    ($($node:ty: $($hook:ident)*;)*) => {
        impl<V: Visitor> Visitor for Kept<'_, V, V::Break> {
            type Break = ();
            $($(fn $hook(&mut self, node: &$node) -> ControlFlow<()> {
                self.0.$hook(node).map_break(|with| self.1 = ControlFlow::Break(with))
            })*)*
        }

        impl<V: VisitorMut> VisitorMut for Kept<'_, V, V::Break> {
            type Break = ();
            $($(fn $hook(&mut self, node: &mut $node) -> ControlFlow<()> {
                self.0.$hook(node).map_break(|with| self.1 = ControlFlow::Break(with))
            })*)*
        }

        impl Visitor for Reading<'_> {
            type Break = ();
            $($(fn $hook(&mut self, node: &$node) -> ControlFlow<()> {
                watchdog::step();
                self.0.$hook(node)
            })*)*
        }

        impl VisitorMut for Changing<'_> {
            type Break = ();
            $($(fn $hook(&mut self, node: &mut $node) -> ControlFlow<()> {
                watchdog::step();
                self.0.$hook(node)
            })*)*
        }
    };
}

pass_on! {
    Statement: pre_visit_statement post_visit_statement;
    Query: pre_visit_query post_visit_query;
    Select: pre_visit_select post_visit_select;
    TableFactor: pre_visit_table_factor post_visit_table_factor;
    ObjectName: pre_visit_relation post_visit_relation;
    Expr: pre_visit_expr post_visit_expr;
}

/// Shows a tree to a visitor.
pub fn visit<V: Visitor>(tree: &impl Visit, visitor: &mut V) -> ControlFlow<V::Break> {
    let mut kept = Kept(visitor, ControlFlow::Continue(()));
    let _ = tree.visit(&mut Reading(&mut kept));
    kept.1
}

/// Has a visitor change a tree.
pub fn visit_mut<V: VisitorMut>(
    tree: &mut impl VisitMut,
    visitor: &mut V,
) -> ControlFlow<V::Break> {
    let mut kept = Kept(visitor, ControlFlow::Continue(()));
    let _ = tree.visit(&mut Changing(&mut kept));
    kept.1
}

macro_rules! each {
    (
        $doc:literal, $name:ident($tree:ty, $node:ty), $visit:ident, $visitor:ident::$hook:ident
        $(, outside $query:ty)?
    ) => {
        #[doc = $doc]
        pub fn $name<B>(tree: $tree, each: impl FnMut($node) -> ControlFlow<B>) -> ControlFlow<B> {
            /// The function, and the depth of the queries that are skipped.
            struct Each<F>(F, usize);
            impl<B, F: FnMut($node) -> ControlFlow<B>> $visitor for Each<F> {
                type Break = B;
                fn $hook(&mut self, node: $node) -> ControlFlow<B> {
                    if self.1 == 0 { self.0(node) } else { ControlFlow::Continue(()) }
                }
                $(fn pre_visit_query(&mut self, _: $query) -> ControlFlow<B> {
                    self.1 += 1;
                    ControlFlow::Continue(())
                }
                fn post_visit_query(&mut self, _: $query) -> ControlFlow<B> {
                    self.1 -= 1;
                    ControlFlow::Continue(())
                })?
            }
            $visit(tree, &mut Each(each, 0))
        }
    };
}

each! { "Looks at each expression, before its parts.",
    expressions(&impl Visit, &Expr), visit, Visitor::pre_visit_expr
}
each! { "Changes each expression, after its parts.",
    expressions_mut(&mut impl VisitMut, &mut Expr), visit_mut, VisitorMut::post_visit_expr
}
each! { "Looks at each expression outside subqueries, before its parts.",
    outer_expressions(&impl Visit, &Expr), visit, Visitor::pre_visit_expr, outside &Query
}
each! { "Changes each expression outside subqueries, after its parts.",
    outer_expressions_mut(&mut impl VisitMut, &mut Expr), visit_mut, VisitorMut::post_visit_expr,
    outside &mut Query
}
each! { "Changes each expression outside subqueries, before its parts.",
    outer_expressions_top_down(&mut impl VisitMut, &mut Expr), visit_mut,
    VisitorMut::pre_visit_expr, outside &mut Query
}
each! { "Looks at each name of a relation.",
    relations(&impl Visit, &ObjectName), visit, Visitor::pre_visit_relation
}
each! { "Changes each name of a relation.",
    relations_mut(&mut impl VisitMut, &mut ObjectName), visit_mut, VisitorMut::post_visit_relation
}

/// Counts the queries in a tree.
pub fn queries(tree: &impl Visit) -> usize {
    struct Queries(usize);
    impl Visitor for Queries {
        type Break = ();

        fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
            self.0 += 1;
            ControlFlow::Continue(())
        }
    }
    let mut found = Queries(0);
    // The visitor never breaks.
    let _ = visit(tree, &mut found);
    found.0
}

/// Whether there is a query in a tree.
pub fn has_query(tree: &impl Visit) -> bool {
    queries(tree) > 0
}
