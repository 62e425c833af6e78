//! Puts the expressions of a statement into their stored form, in the statement's session.

use quorate_catalog::bounds::key_sql;
use quorate_catalog::expressions::{columns_of, loosened, parse, quoted, with_settings_parts};
use quorate_catalog::indexes::{NewIndex, PartOf};
use quorate_catalog::named::public_alone;
use quorate_catalog::operations::Alteration;
use quorate_catalog::texts::Role;
use quorate_catalog::{ColumnDef, ColumnId, DdlOp, DefaultExpr, ObjectId, TableDef};
use quorate_syntax::deparse::{self, Brackets};
use quorate_types::array::element_of;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::{FormatSettings, PgType, RowType, full_name, style};
use sqlparser::ast::Expr;

use super::Build;

pub(super) fn column_of(name: &str, ty: PgType) -> ColumnDef {
    ColumnDef::of(ColumnId(0), name.to_owned(), ty)
}

fn has_fields(ty: PgType) -> bool {
    RowType::in_type(element_of(ty).unwrap_or(ty)).is_some()
}

impl Build<'_> {
    pub(super) fn resolve(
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
                format!("({sql})::{}{brackets}", full_name::sql(self.catalog.name_by_id(id)?))
            }
            None => format!("({sql})::{}", ty.without_modifier()),
        })
    }

    /// A stored text that no longer binds, in a form that does. A literal loses its type, and a
    /// default is cast to that of its column.
    pub(super) fn repaired(
        &self,
        sql: &str,
        table: Option<&TableDef>,
        role: &Role,
    ) -> Option<String> {
        let resolved = |sql: &str| self.resolver().expression(sql, table, role).ok();
        let cast = || match role {
            Role::Default(column) => resolved(&self.cast_to(sql, column.ty)?),
            _ => None,
        };
        resolved(&loosened(sql).ok()?).or_else(cast)
    }
}

/// Resolves the expressions of an index.
pub(super) fn of_index(new: &mut NewIndex, table: &TableDef, build: &Build<'_>) -> SqlResult<()> {
    for part in &mut new.parts {
        if let PartOf::Expression(expression, _) = &mut part.of {
            build.resolve(&mut expression.sql, Some(table), &Role::IndexPart)?;
        }
    }
    let predicate = new.predicate.iter_mut();
    predicate
        .into_iter()
        .try_for_each(|it| build.resolve(&mut it.sql, Some(table), &Role::Predicate))
}

/// Resolves the expressions over rows that a statement gives a table. `table` is the result of the
/// statement.
pub(super) fn of_table(op: &mut DdlOp, table: &TableDef, build: &Build<'_>) -> SqlResult<()> {
    let (mut columns, mut checks, mut keys) = (Vec::new(), Vec::new(), Vec::new());
    match op {
        DdlOp::CreateTable { columns: new, checks: conditions, partitioning, .. } => {
            columns.extend(new);
            checks.extend(conditions);
            keys.extend(partitioning.iter_mut().flat_map(|by| &mut by.keys));
        }
        DdlOp::AlterTable { alterations, .. } => {
            for alteration in alterations {
                match alteration {
                    Alteration::AddColumn { column, .. } => columns.push(column),
                    Alteration::AddCheck(check, _) => checks.push(check),
                    _ => {}
                }
            }
        }
        _ => {}
    }
    // `IF NOT EXISTS` may have skipped a column with its constraints.
    let is_stored = |sql: &str| table.texts().any(|text| text == sql);
    for column in columns {
        if let Some((sql, def)) = column.generated.as_mut().zip(table.column_named(&column.name))
            && is_stored(sql)
        {
            build.resolve(sql, Some(table), &Role::Generated(def.clone()))?;
        }
    }
    for check in checks.into_iter().filter(|check| is_stored(&check.sql)) {
        build.resolve(&mut check.sql, Some(table), &Role::Check)?;
    }
    for key in keys.into_iter().filter(|key| !key.starts_with('"')) {
        if let Some(column) = build.catalog.idly_collated(table, key)? {
            *key = quoted(column);
            continue;
        }
        build.resolve(key, Some(table), &Role::PartitionKey)?;
        *key = key_sql(&parse(key)?);
    }
    Ok(())
}

/// Resolves the conversion of a column to a new type. Rows are copied in the background, so a
/// conversion that depends on settings gets those of the session.
pub(super) fn of_conversion(
    using: &mut Option<String>,
    column: ColumnDef,
    table: &TableDef,
    build: &Build<'_>,
) -> SqlResult<()> {
    let mut sql = using.clone().unwrap_or_else(|| quoted(&column.name));
    match build.resolve(&mut sql, Some(table), &Role::Fill(column)) {
        Err(error) if error.sqlstate == SqlState::INSUFFICIENT_PRIVILEGE => return Err(error),
        // Other errors are reported when the copy is planned.
        Err(_) => return Ok(()),
        Ok(()) => {}
    }
    if using.is_some() || parse(&sql).is_ok_and(|expr| with_settings_parts(&expr).is_some()) {
        *using = Some(sql);
    }
    Ok(())
}

/// Repairs the expressions that the new types of some columns do not suit, in `retyped` and by the
/// alterations that are returned.
pub(super) fn after_retyping(
    retyped: &mut TableDef,
    before: &TableDef,
    build: &Build<'_>,
) -> SqlResult<Vec<Alteration>> {
    let (scope, mut alterations) = (retyped.clone(), Vec::new());
    let is_retyped = |name: &String| {
        scope.column_named(name).map(|new| new.ty) != before.column_named(name).map(|old| old.ty)
    };
    let build = Build { path: &public_alone(), author: None, ..*build };
    let mut repair = |sql: &str, role: &Role| {
        let is_affected = match role {
            Role::Default(column) => is_retyped(&column.name),
            Role::Check | Role::IndexPart => columns_of(sql).iter().any(is_retyped),
            _ => false,
        };
        if !is_affected || build.resolver().expression(sql, Some(&scope), role).is_ok() {
            return Ok(None);
        }
        let repaired = build.repaired(sql, Some(&scope), role);
        alterations.extend(repaired.clone().map(|new| match role {
            Role::Default(column) => {
                Alteration::SetDefault(column.name.clone(), Some(DefaultExpr { sql: new }))
            }
            _ => Alteration::Rewrite(sql.to_owned(), new),
        }));
        Ok(repaired)
    };
    style::with(FormatSettings::default(), || retyped.rewrite(&mut repair))?;
    Ok(alterations)
}

/// A notice for each new text that has taken settings from the session.
pub(super) fn settings_notices(texts: &[String]) -> Vec<SqlError> {
    let notice = |sql: &String| {
        let whole = parse(sql).ok()?;
        let (expr, settings) = with_settings_parts(&whole)?;
        let (expr, settings) = (deparse::expression(expr, Brackets::Needed), settings.join(", "));
        let message = format!("{expr} depends on settings, and is always computed with {settings}");
        let hint = "A query uses such an index only in a session with the same settings. \
                    PostgreSQL refuses the expression.";
        Some(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message).with_hint(hint))
    };
    texts.iter().filter_map(notice).collect()
}
