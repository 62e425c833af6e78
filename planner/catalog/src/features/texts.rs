//! The features that stored SQL needs. Every node binds the text, so it may use only what the
//! oldest one knows. No pattern can enforce these lists: a release that adds a function or a form
//! of expression has to add it here.

use std::ops::ControlFlow;

use quorate_syntax::names::folded;
use quorate_syntax::{tree, walk};
use quorate_types::collation::BYTEWISE;
use quorate_types::numeric::{Numeric, is_long};
use sqlparser::ast::{self, BinaryOperator, Expr, TypedString, Value, Visitor};

use super::{Feature, Needs};
use crate::expressions::WITH_SETTINGS;
use crate::names::{Names, public_alone};
use crate::types::syntax::pg_type;

/// The functions that releases have added, each with a feature whose nodes all have them.
const FUNCTIONS: [(Feature, &str); 5] = [
    (
        Feature::InvertedIndexes,
        "cidr current_schemas jsonb_concat jsonb_contained jsonb_contains jsonb_delete \
         jsonb_delete_path macaddr macaddr8 money oidvectortypes regclass timetz",
    ),
    (Feature::ResolvedDefinitions, "pg_listening_channels"),
    (Feature::ResolvedDefinitions, WITH_SETTINGS),
    (Feature::ExtensionTypes, "hstore text2ltree unaccent"),
    (Feature::CatalogTypes, "mxid_age"),
];

/// Nodes could compute with the types before this one before they could store them.
const FIRST_UNKNOWN_TYPE: Feature = Feature::Collations;

impl Needs<'_> {
    pub(super) fn text(&mut self, sql: &str) {
        if let Ok(query) = tree::query(sql) {
            let _ = walk::visit(&*query, self);
        } else if let Ok(expr) = tree::expression(sql) {
            let _ = walk::visit(&expr, self);
        }
    }

    pub(super) fn texts<'t>(&mut self, texts: impl IntoIterator<Item = &'t String>) {
        texts.into_iter().for_each(|sql| self.text(sql));
    }

    pub(super) fn number(&mut self, digits: &str) {
        let number = Numeric::parse(digits);
        self.add_if(
            number.is_ok_and(|numeric| is_long(&numeric.to_bytes())),
            Feature::LongNumerics,
        );
    }

    fn cast(&mut self, to: &ast::DataType) {
        let Ok(ty) = pg_type(to, Names::new(self.catalog, &public_alone())) else { return };
        let mut stored = Needs::new(self.catalog);
        stored.ty(ty);
        self.newest =
            self.newest.max(stored.newest.filter(|feature| *feature >= FIRST_UNKNOWN_TYPE));
    }
}

impl Visitor for Needs<'_> {
    type Break = ();

    /// Nodes of formats 13 to 15 ignore `QUALIFY`.
    fn pre_visit_select(&mut self, select: &ast::Select) -> ControlFlow<()> {
        self.add_if(select.qualify.is_some(), Feature::ResolvedDefinitions);
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        match expr {
            Expr::Function(call) => {
                let name = call.name.0.last().and_then(|part| part.as_ident()).map(folded);
                let name = name.unwrap_or_default();
                for (feature, names) in FUNCTIONS {
                    self.add_if(names.split(' ').any(|added| added == name), feature);
                }
                self.add_if(call.null_treatment.is_some(), Feature::ResolvedDefinitions);
            }
            Expr::AnyOp { compare_op, .. } | Expr::AllOp { compare_op, .. } => {
                let is_custom = matches!(compare_op, BinaryOperator::Custom(_));
                self.add_if(is_custom, Feature::ResolvedDefinitions);
            }
            Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. }) => {
                self.cast(data_type);
            }
            Expr::Value(literal) if let Value::Number(digits, _) = &literal.value => {
                self.number(digits);
            }
            Expr::Collate { collation, .. } => {
                let name = collation.0.last().and_then(|part| part.as_ident()).map(folded);
                let is_bytewise = name.is_some_and(|name| BYTEWISE.contains(&name.as_str()));
                self.add_if(!is_bytewise, Feature::Collations);
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
