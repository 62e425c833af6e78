//! The features that stored SQL needs. Every node binds the text, so it may use only what the
//! oldest one knows. No pattern can enforce this list: a release that adds a form of expression
//! has to add it here.

use std::ops::ControlFlow;

use quorate_syntax::names::folded;
use quorate_syntax::{tree, walk};
use quorate_types::collation::BYTEWISE;
use quorate_types::numeric::{Numeric, is_long};
use quorate_types::{Moment, PgType};
use sqlparser::ast::{self, BinaryOperator, Expr, TypedString, Value, Visitor};

use super::{Feature, Needs};
use crate::meanings::added::added_with;
use crate::names::{Names, public_alone};
use crate::routines::lookup::marked_overload;
use crate::types::syntax::pg_type;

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
        // Older nodes read the fields of an interval, and ignore them.
        if self.is_in_default && matches!(ty, PgType::Rounded(Moment::Fields(_), _)) {
            return;
        }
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
                let parts = call.name.0.iter().filter_map(|part| part.as_ident()).map(folded);
                let parts = Vec::from_iter(parts);
                let built_in = parts.last().filter(|_| marked_overload(&parts).is_none());
                self.newest = self.newest.max(built_in.and_then(|name| added_with(name)));
                self.add_if(call.null_treatment.is_some(), Feature::ResolvedDefinitions);
            }
            Expr::AnyOp { compare_op, .. } | Expr::AllOp { compare_op, .. } => {
                let is_custom = matches!(compare_op, BinaryOperator::Custom(_));
                self.add_if(is_custom, Feature::ResolvedDefinitions);
            }
            Expr::Identifier(name) if name.value.starts_with(quorate_syntax::frames::MARK) => {
                self.add(Feature::NewerSql)
            }
            Expr::Cast { data_type, expr, .. }
                if let Expr::Value(literal) = &**expr
                    && let Value::SingleQuotedString(name) = &literal.value
                    && data_type.to_string().ends_with("regconfig") =>
            {
                self.add_if(!matches!(&**name, "english" | "simple"), Feature::TextSearch);
            }
            Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. }) => {
                self.cast(data_type);
            }
            Expr::Value(literal) if let Value::Number(digits, _) = &literal.value => {
                self.number(digits);
            }
            Expr::Collate { collation, .. } => {
                let name = collation.0.last().and_then(|part| part.as_ident()).map(folded);
                let name = name.unwrap_or_default();
                self.add_if(!BYTEWISE.contains(&name.as_str()), Feature::Collations);
                self.add_if(self.catalog.system_collation(&name).is_some(), Feature::Locales);
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
