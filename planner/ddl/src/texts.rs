//! Puts the expressions of a statement into their stored form, in the statement's session.

use quorate_catalog::expressions::texts::Role;
use quorate_catalog::expressions::{loosened, parse, with_settings_parts};
use quorate_catalog::store::codec::{Definition, definition_in};
use quorate_catalog::{
    CatalogChange, CatalogSnapshot, ColumnDef, ColumnId, ObjectId, Referrer, TableDef,
};
use quorate_syntax::deparse::{self, Brackets};
use quorate_types::array::element_of;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::{PgType, RowType};
use sqlparser::ast::Expr;

use crate::bind::Build;
use crate::indexes::IndexOp;
use crate::statement::DdlOp;
use crate::tables::{Alteration, TableOp};
use crate::types::TypeOp;
use crate::views::ViewOp;

pub(crate) fn column_of(name: &str, ty: PgType) -> ColumnDef {
    ColumnDef::of(ColumnId(0), name.to_owned(), ty)
}

fn has_fields(ty: PgType) -> bool {
    RowType::in_type(element_of(ty).unwrap_or(ty)).is_some()
}

impl Build<'_> {
    pub(crate) fn resolve(
        &self,
        sql: &mut String,
        table: Option<&TableDef>,
        role: &Role,
    ) -> SqlResult<()> {
        let resolved = self.resolver().expression(sql, table, role)?;
        // Only a cast gives the literals in a constructor the types of their fields.
        let typed = match role {
            Role::Default(column) | Role::Generated(column) if has_fields(column.ty) => {
                let is_typed = matches!(deparse::unnested(&parse(&resolved)?), Expr::Cast { .. });
                let cast = self.cast_to(sql, column.ty).filter(|_| !is_typed);
                cast.and_then(|cast| self.resolver().expression(&cast, table, role).ok())
            }
            _ => None,
        };
        *sql = typed.unwrap_or(resolved);
        Ok(())
    }

    fn cast_to(&self, sql: &str, ty: PgType) -> Option<String> {
        let (element, brackets) = element_of(ty).map_or((ty, ""), |element| (element, "[]"));
        Some(match ObjectId::of_oid(element.oid()) {
            Some(id) => {
                format!("({sql})::{}{brackets}", self.catalog.name_by_id(id)?.sql())
            }
            None => format!("({sql})::{}", ty.without_modifier()),
        })
    }

    /// A stored text that no longer binds, in a form that does. A literal loses its type, and a
    /// default is cast to that of its column.
    pub fn repaired(&self, sql: &str, table: Option<&TableDef>, role: &Role) -> Option<String> {
        let resolved = |sql: &str| self.resolver().expression(sql, table, role).ok();
        let cast = || match role {
            Role::Default(column) => resolved(&self.cast_to(sql, column.ty)?),
            _ => None,
        };
        resolved(&loosened(sql).ok()?).or_else(cast)
    }
}

/// A notice for each new text that has taken settings from the session.
pub(crate) fn settings_notices(texts: &[String]) -> Vec<SqlError> {
    let notice = |sql: &String| {
        let whole = parse(sql).ok()?;
        let (expr, settings) = with_settings_parts(&whole)?;
        let expr = deparse::expression(expr, Brackets::Needed);
        let settings = settings.join(", ");
        let message = format!("{expr} depends on settings, and is always computed with {settings}");
        let hint = "A query uses such an index only in a session with the same settings. \
                    PostgreSQL refuses the expression.";
        Some(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message).with_hint(hint))
    };
    texts.iter().filter_map(notice).collect()
}

fn texts_of(catalog: &CatalogSnapshot, id: ObjectId) -> Vec<String> {
    let of_table = catalog.table_by_id(id).into_iter().flat_map(|table| table.texts());
    let of_type = catalog.type_by_id(id).into_iter().flat_map(|def| def.texts());
    of_table.chain(of_type).chain(catalog.view_by_id(id).map(|view| view.sql.clone())).collect()
}

/// Whether the statement itself has texts to store. A rename only prints stored ones again.
fn writes_texts(op: &DdlOp) -> bool {
    match op {
        DdlOp::Table(TableOp::Alter { alterations, .. }) => alterations.iter().any(|alteration| {
            use Alteration::{AddCheck, AddColumn, SetDefault};
            matches!(alteration, AddColumn { .. } | AddCheck(..) | SetDefault(..))
        }),
        DdlOp::Type(TypeOp::Alter { domain, .. }) => *domain,
        DdlOp::Table(TableOp::Create { .. }) | DdlOp::Index(IndexOp::Create(_)) => true,
        DdlOp::View(ViewOp::Create(_)) | DdlOp::Type(TypeOp::Create { .. }) => true,
        _ => false,
    }
}

/// The texts that the change of a statement adds to the definitions of a catalog.
pub(crate) fn new_texts(
    op: &DdlOp,
    change: &CatalogChange,
    before: &CatalogSnapshot,
) -> Vec<String> {
    let mut all = Vec::new();
    if !writes_texts(op) {
        return all;
    }
    for definition in change.writes.iter().filter_map(|write| definition_in(write).ok()?) {
        let (id, texts) = match &definition {
            Definition::Table(table) => (table.id, table.texts()),
            Definition::Type(def) => (def.id, def.texts()),
            Definition::View(view) => (view.id, vec![view.sql.clone()]),
            Definition::Routine(def) => (def.id, def.texts()),
            Definition::Collation(_)
            | Definition::Sequence(_)
            | Definition::Schema(_)
            | Definition::Listed(_) => continue,
        };
        let known = texts_of(before, id);
        all.extend(texts.into_iter().filter(|sql| !known.contains(sql)));
    }
    all
}
