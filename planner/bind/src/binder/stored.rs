//! The expressions of definitions: defaults, checks, generated columns and indexes.

use std::sync::Arc;

use quorate_catalog::expressions::texts::Role;
use quorate_catalog::meanings::CURRENT;
use quorate_catalog::roles::privileges::Need;
use quorate_catalog::{ColumnDef, ColumnId, IndexDef, IndexId, TableDef};
use quorate_functions::session::{NEXT_IDENTITY, NEXTVAL};
use quorate_syntax::tree::expression;
use quorate_types::collation::CollationId;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::names::QualifiedName;
use quorate_types::style;
use sqlparser::ast;

use super::Binder;
use super::items::{At, Attribute, Item, Place};
use super::notes::Notes;
use crate::settings::{as_seen_with, fixed, split};
use crate::tree::{Check, CheckKind, Col, ColumnInfo, Expr, Kind, RowShape};

pub(super) const DEFAULT: &str = "DEFAULT expressions";
pub(super) const CHECK: &str = "check constraints";

/// Expressions over one row of a table, outside any statement.
#[derive(Debug)]
pub struct Definition<T> {
    /// What was bound.
    pub bound: T,
    /// All columns that it uses.
    pub columns: Vec<ColumnInfo>,
    /// Whether it has a literal such as `'today'`.
    pub has_moments: bool,
    /// The privileges to execute its functions.
    pub needs: Vec<Need>,
}

/// The error for a definition that could not be lifted, and whose text does not bind.
pub(super) fn not_lifted(name: &QualifiedName, cause: &SqlError) -> SqlError {
    let message = format!("a definition of {} could not be upgraded", name.sql());
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_detail(cause.message.clone())
        .with_hint("Drop it, and create it again.")
}

impl Binder<'_> {
    /// Runs `bind` on a stored expression whose names are those of one item.
    pub(super) fn stored_expr(
        &mut self,
        (sql, place): (&str, &'static str),
        item: Option<Item>,
        bind: impl FnOnce(&mut Self, &ast::Expr) -> SqlResult<Expr>,
    ) -> SqlResult<Expr> {
        let expr = expression(sql)?;
        self.as_stored(None, |binder| {
            binder.in_level(Place::stored(place), |binder| {
                binder.level().items.extend(item);
                bind(binder, &expr)
            })
        })
    }

    /// Runs `bind` on a stored expression that every session must evaluate alike.
    pub(super) fn fixed_expr(
        &mut self,
        (sql, place): (&str, &'static str),
        item: Option<Item>,
        bind: impl FnOnce(&mut Self, &ast::Expr) -> SqlResult<Expr>,
    ) -> SqlResult<Expr> {
        self.stored_expr((sql, place), item, |binder, expr| {
            binder.reader.is_fixed = true;
            let (expr, stated) = split(expr)?;
            let settings = stated.unwrap_or_default();
            style::with(settings, || bind(binder, expr)).map(|value| fixed(value, settings))
        })
    }

    /// Runs `bind` for an expression whose stored values were computed in a format. It keeps the
    /// results of that format until the upgrade has reviewed it, so all nodes compute it alike.
    pub(super) fn as_computed_in<T>(
        &mut self,
        format: u32,
        bind: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let outer = std::mem::replace(&mut self.computed_in, format);
        let bound = bind(self);
        self.computed_in = outer;
        bound
    }

    /// The value of a column for which a statement gives none.
    pub(super) fn default_of(&mut self, column: &ColumnDef) -> SqlResult<Expr> {
        let Some(default) = &column.default else { return Ok(Expr::null(column.ty)) };
        let access_count = self.accesses.len();
        let mut value = self.stored_expr((&default.sql, DEFAULT), None, |binder, expr| {
            binder.value_for(expr, column)
        })?;
        // A role that may write an identity column needs no privilege on its sequence or `nextval`.
        let call =
            if matches!(value.kind, Kind::Cast { .. }) { &mut value.args[0] } else { &mut value };
        if column.identity.is_some()
            && matches!(call.kind, Kind::Call(function) if function.0.name == NEXTVAL)
        {
            self.accesses.truncate(access_count);
            *call = self.call(NEXT_IDENTITY, std::mem::take(&mut call.args))?;
        }
        Ok(value)
    }

    pub(super) fn value_for(&mut self, expr: &ast::Expr, column: &ColumnDef) -> SqlResult<Expr> {
        let value = self.expr_for_column(expr, column)?;
        self.assign_to(value, column)
    }

    /// Binds an expression for a column. Unlike a cast, that does not type a constructor's items.
    pub(super) fn expr_for_column(
        &mut self,
        expr: &ast::Expr,
        column: &ColumnDef,
    ) -> SqlResult<Expr> {
        if column.ty.is_number() { self.expr_for(expr, column.ty) } else { self.expr(expr) }
    }

    pub(super) fn domain_condition(&mut self, sql: &str, value: Expr) -> SqlResult<Expr> {
        let item = Item::new(None, vec![Attribute::new("value", value)]);
        self.stored_expr((sql, CHECK), Some(item), |binder, expr| binder.condition(expr, "CHECK"))
    }

    pub(super) fn row_item(&self, def: &TableDef, row: &[Col]) -> Option<Item> {
        Some(self.table_item(def, row, None, u32::MAX))
    }

    /// The expressions of a table's indexes, in the order of [`TableDef::computed`].
    pub(super) fn index_parts(&mut self, def: &TableDef, row: &[Col]) -> SqlResult<Vec<Expr>> {
        def.computed.iter().map(|part| self.index_part(def, row, part)).collect()
    }

    fn index_part(&mut self, def: &TableDef, row: &[Col], part: &ColumnDef) -> SqlResult<Expr> {
        let sql = (part.generated.as_deref().unwrap_or("NULL"), "index expressions");
        let item = self.row_item(def, row);
        self.as_computed_in(part.computed_in, |binder| {
            binder.fixed_expr(sql, item, |binder, expr| binder.value_for(expr, part))
        })
    }

    /// Whether an index expression had other results when its entries were computed.
    fn has_changed(&self, def: &TableDef, part: &ColumnDef) -> bool {
        let sql = part.generated.as_deref().unwrap_or_default();
        self.context.catalog.changed_since(part.computed_in, def, sql).is_some()
    }

    /// The unique indexes and exclusion constraints whose entries may be wrong.
    fn stale_keys(&self, def: &TableDef) -> Vec<IndexId> {
        let is_stale = |index: &&IndexDef| {
            let ids = index.columns.iter().map(|part| part.column).chain(index.predicate);
            let mut parts = ids.filter_map(|id| def.computed.iter().find(|part| part.id == id));
            (index.is_declared_unique() || index.exclusion.is_some())
                && (index.stale && !index.is_filled
                    || parts.any(|part| self.has_changed(def, part)))
        };
        def.indexes.iter().filter(is_stale).map(|index| index.id).collect()
    }

    /// The expressions of a table's indexes as a query would write them. An index whose entries may
    /// be wrong, or whose expression has lost its meaning, is hidden from the planner.
    pub(super) fn readable_parts(
        &mut self,
        def: &mut Arc<TableDef>,
        row: &[Col],
    ) -> Vec<(ColumnId, Expr)> {
        let mut parts = Vec::new();
        let calls = self.calls;
        let access_count = self.accesses.len();
        for part in &def.computed {
            let bound = self.index_part(def, row, part).ok();
            let bound = bound.filter(|_| !self.has_changed(def, part));
            parts.extend(bound.map(|value| (part.id, as_seen_with(value, &style::current()))));
        }
        // A query calls none of their functions unless it names them itself.
        self.calls = calls;
        self.accesses.truncate(access_count);
        let is_lost = |id| def.column(id).is_none() && parts.iter().all(|(known, _)| *known != id);
        let is_hidden = |index: &&IndexDef| {
            let mut ids = index.columns.iter().map(|part| part.column).chain(index.predicate);
            index.stale || ids.any(is_lost)
        };
        let hidden: Vec<_> = def.indexes.iter().filter(is_hidden).map(|index| index.id).collect();
        if !hidden.is_empty() {
            Arc::make_mut(def).indexes.retain(|index| !hidden.contains(&index.id));
        }
        parts
    }

    /// All that is computed and checked for a row of a table.
    pub(super) fn row_shape(&mut self, def: &Arc<TableDef>) -> SqlResult<RowShape> {
        let shape = self.bind_shape(def);
        shape.map_err(|error| if def.resolved { error } else { not_lifted(&def.name, &error) })
    }

    fn bind_shape(&mut self, def: &Arc<TableDef>) -> SqlResult<RowShape> {
        let row = self.row_columns(def, def.name.local());
        let mut generated = Vec::new();
        let mut checks = Vec::new();
        for (place, column) in def.columns.iter().enumerate() {
            if let Some(sql) = &column.generated {
                let item = self.row_item(def, &row);
                let value = |binder: &mut Self, expr: &ast::Expr| binder.value_for(expr, column);
                let value = self.as_computed_in(column.computed_in, |binder| {
                    binder.fixed_expr((sql, "column generation expressions"), item, value)
                });
                generated.push((place, value?));
            }
            let Some(domain) = &column.domain else { continue };
            let value = self.column(row[place]);
            for (domain, name, condition) in self.domain_conditions(&value, domain, &domain.name)? {
                let name = name.to_owned();
                let kind = CheckKind::Domain(domain.to_owned());
                checks.push(Check { name, kind, condition });
            }
        }
        let mut condition = |sql: &str| {
            self.stored_expr((sql, CHECK), self.row_item(def, &row), |binder, expr| {
                binder.condition(expr, "CHECK")
            })
        };
        for check in &def.checks {
            checks.push(Check {
                name: check.name.clone(),
                kind: CheckKind::Table,
                condition: condition(&check.sql)?,
            });
        }
        let bound = self.partition_bound(def, &row)?;
        let parts = self.index_parts(def, &row)?;
        Ok(RowShape {
            def: Arc::clone(def),
            row,
            generated,
            checks,
            parts,
            stale_keys: self.stale_keys(def),
            bound,
            triggers: Default::default(),
            carried: Vec::new(),
        })
    }

    /// All that is computed for a stored row, to find its entries in the indexes.
    pub(super) fn index_shape(&mut self, def: &Arc<TableDef>) -> SqlResult<RowShape> {
        let (def, row) = (Arc::clone(def), self.row_columns(def, def.name.local()));
        let parts = self.index_parts(&def, &row)?;
        let generated = Vec::new();
        let checks = Vec::new();
        Ok(RowShape {
            def,
            row,
            generated,
            checks,
            parts,
            stale_keys: Vec::new(),
            bound: None,
            triggers: Default::default(),
            carried: Vec::new(),
        })
    }

    fn definition<T>(self, bound: T) -> Definition<T> {
        let needs = self.needs().into_iter().filter(Need::is_call).collect();
        Definition { bound, columns: self.columns, has_moments: self.has_moments, needs }
    }

    /// Binds the expressions of a table's definition.
    pub fn table(mut self, def: &Arc<TableDef>) -> SqlResult<Definition<RowShape>> {
        self.row_shape(def).map(|shape| self.definition(shape))
    }

    /// Binds only the expressions of a table's indexes.
    pub fn indexes(mut self, def: &Arc<TableDef>) -> SqlResult<Definition<RowShape>> {
        self.index_shape(def).map(|shape| self.definition(shape))
    }

    /// Binds the default of a column.
    pub fn default(mut self, column: &ColumnDef) -> SqlResult<Definition<Expr>> {
        self.default_of(column).map(|value| self.definition(value))
    }

    /// An expression in the type that it has by itself.
    pub(super) fn declared_value(&mut self, expr: &ast::Expr) -> SqlResult<Expr> {
        let value = self.expr(expr).and_then(|value| self.known(value))?;
        let ty = self.declared_type(&value);
        self.convert(value, ty, false).map(|value| Expr { ty, ..value })
    }

    /// Binds expressions over a row of a table, each for a column or in its own type. `place` names
    /// them in errors. The row's columns are returned first.
    pub fn over_row(
        mut self,
        def: &TableDef,
        exprs: &[(&str, Option<&ColumnDef>)],
        place: &'static str,
    ) -> SqlResult<Definition<(Vec<Col>, Vec<Expr>)>> {
        let row = self.row_columns(def, def.name.local());
        let value = |(sql, column): &(&str, Option<&ColumnDef>)| {
            let computed = column.filter(|column| column.generated.is_some());
            let item = self.row_item(def, &row);
            self.as_computed_in(computed.map_or(CURRENT, |column| column.computed_in), |binder| {
                binder.fixed_expr((sql, place), item, |binder, expr| match column {
                    Some(column) => binder.value_for(expr, column),
                    None => binder.declared_value(expr),
                })
            })
        };
        let values = exprs.iter().map(value).collect::<SqlResult<_>>()?;
        Ok(self.definition((row, values)))
    }

    /// The collation of an expression over a row of a table.
    pub fn collation_over_row(
        mut self,
        def: &TableDef,
        sql: (&str, &'static str),
    ) -> SqlResult<CollationId> {
        let row = self.row_columns(def, def.name.local());
        let value = self.fixed_expr(sql, self.row_item(def, &row), Self::declared_value)?;
        Ok(self.collation_of(&value).collation)
    }

    /// Binds an expression that is to be stored, and tells what its text refers to.
    pub(crate) fn noted(
        mut self,
        expr: &ast::Expr,
        table: Option<&TableDef>,
        role: &Role,
    ) -> SqlResult<(Expr, Notes)> {
        self.notes = Some(Box::default());
        let mut item = match role {
            Role::Default(_) | Role::Trigger => None,
            Role::DomainCheck(ty) => {
                let col = self.new_column("value", ty.uncollated());
                Some(Item::new(None, vec![Attribute::new("value", self.column(col))]))
            }
            _ => table.and_then(|def| {
                let row = self.row_columns(def, def.name.local());
                self.row_item(def, &row)
            }),
        };
        item.iter_mut().for_each(|item| Self::name_sources(item, At(0)));
        self.reader.is_stored = true;
        self.reader.is_fixed = matches!(
            role,
            Role::IndexPart | Role::Predicate | Role::PartitionKey | Role::Generated(_)
        );
        let value = self.in_level(Place::stored(role.place()), |binder| {
            binder.level().items.extend(item);
            if let (Role::Trigger, Some(def)) = (role, table) {
                let rows = binder.trigger_rows(def);
                binder.add_trigger_rows(def, &rows);
            }
            match role {
                Role::Trigger => binder.condition(expr, "WHEN"),
                Role::Default(column) | Role::Generated(column) | Role::Fill(column) => {
                    binder.value_for(expr, column)
                }
                Role::Check | Role::DomainCheck(_) => binder.condition(expr, "CHECK"),
                Role::IndexPart | Role::Predicate | Role::PartitionKey | Role::Expiry => {
                    binder.declared_value(expr)
                }
            }
        })?;
        Ok((value, *self.notes.unwrap_or_default()))
    }
}
