//! The constructors of users' ranges and multiranges, which have the names of their types.

use quorate_catalog::user_type_name;
use quorate_functions::REGISTRY;
use quorate_functions::ranges::CONSTRUCTOR;
use quorate_functions::resolve::undefined_function;
use quorate_types::PgType;
use quorate_types::error::{SqlResult, SqlState};
use sqlparser::ast;

use super::Binder;
use super::calls::has_function;
use super::expr::name_parts;
use crate::tree::Expr;

impl Binder<'_> {
    /// The type that a call constructs. A stored text names it with its schema.
    pub(super) fn constructed_type(&self, name: &str, written: &ast::ObjectName) -> Option<PgType> {
        let is_built_in = || has_function(name) && !REGISTRY.is_added(name);
        if written.0.len() == 1 && (self.reader.is_resolved || is_built_in()) {
            return None;
        }
        Some(self.context.catalog.range_type(&user_type_name(written, self.names())?)?.ty())
    }

    pub(super) fn constructed(
        &mut self,
        ty: PgType,
        name: &ast::ObjectName,
        mut values: Vec<Expr>,
    ) -> SqlResult<Expr> {
        self.note_type(&ast::DataType::Custom(name.clone(), Vec::new()));
        let types = Vec::from_iter(values.iter().map(Expr::as_arg));
        values.insert(0, Expr::text(&ty.tag()));
        self.call(CONSTRUCTOR, values).map_err(|error| match error.sqlstate {
            SqlState::UNDEFINED_FUNCTION => undefined_function(&name_parts(name).join("."), &types),
            _ => error,
        })
    }
}
