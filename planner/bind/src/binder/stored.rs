//! The expressions of definitions: defaults, checks, generated columns and indexes.

use std::sync::Arc;

use quorate_catalog::{ColumnDef, TableDef};
use quorate_syntax::tree::expression;
use quorate_types::error::SqlResult;
use quorate_types::full_name::local;
use quorate_types::{FormatSettings, style};
use sqlparser::ast;

use super::Binder;
use super::items::{Attribute, Item, Place};
use crate::settings::fixed;
use crate::tree::{Check, CheckKind, Col, ColumnInfo, Expr, Kind, RowShape};
use quorate_functions::session::{NEXT_IDENTITY, NEXTVAL};

pub(super) const DEFAULT: &str = "DEFAULT expressions";
const CHECK: &str = "check constraints";

/// Expressions over one row of a table, outside any statement.
#[derive(Debug)]
pub struct Definition<T> {
    /// What was bound.
    pub bound: T,
    /// All columns that it uses.
    pub columns: Vec<ColumnInfo>,
    /// Whether it has a literal such as `'today'`.
    pub has_moments: bool,
}

impl Binder<'_> {
    /// Runs `bind` on a stored expression whose names are those of one item.
    fn stored_expr(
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
    fn fixed_expr(
        &mut self,
        (sql, place): (&str, &'static str),
        item: Option<Item>,
        bind: impl FnOnce(&mut Self, &ast::Expr) -> SqlResult<Expr>,
    ) -> SqlResult<Expr> {
        self.stored_expr((sql, place), item, |binder, expr| {
            let settings = FormatSettings::default();
            style::with(settings, || bind(binder, expr)).map(|value| fixed(value, settings))
        })
    }

    /// The value of a column for which a statement gives none.
    pub(super) fn default_of(&mut self, column: &ColumnDef) -> SqlResult<Expr> {
        let Some(default) = &column.default else { return Ok(Expr::null(column.ty)) };
        let mut value = self.stored_expr((&default.sql, DEFAULT), None, |binder, expr| {
            binder.value_for(expr, column)
        })?;
        // A role that may write an identity column needs no privilege on its sequence.
        let call =
            if matches!(value.kind, Kind::Cast { .. }) { &mut value.args[0] } else { &mut value };
        if column.identity.is_some()
            && matches!(call.kind, Kind::Call(own) if own.0.name == NEXTVAL)
        {
            *call = self.call(NEXT_IDENTITY, std::mem::take(&mut call.args))?;
        }
        Ok(value)
    }

    pub(super) fn value_for(&mut self, expr: &ast::Expr, column: &ColumnDef) -> SqlResult<Expr> {
        let value = self.expr_for_column(expr, column)?;
        self.assign(value, column.ty, &column.name)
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

    fn row_item(&self, def: &TableDef, row: &[Col]) -> Option<Item> {
        Some(self.table_item(def, row, None, u32::MAX))
    }

    /// The expressions of a table's indexes, in the order of [`TableDef::computed`].
    pub(super) fn index_parts(&mut self, def: &TableDef, row: &[Col]) -> SqlResult<Vec<Expr>> {
        let part = |part: &ColumnDef| {
            let sql = (part.generated.as_deref().unwrap_or("NULL"), "index expressions");
            self.fixed_expr(sql, self.row_item(def, row), |binder, expr| {
                binder.value_for(expr, part)
            })
        };
        def.computed.iter().map(part).collect()
    }

    /// All that is computed and checked for a row of a table.
    pub(super) fn row_shape(&mut self, def: &Arc<TableDef>) -> SqlResult<RowShape> {
        let row = self.row_columns(def, local(&def.name));
        let (mut generated, mut checks) = (Vec::new(), Vec::new());
        for (place, column) in def.columns.iter().enumerate() {
            if let Some(sql) = &column.generated {
                let item = self.row_item(def, &row);
                let value = |binder: &mut Self, expr: &ast::Expr| binder.value_for(expr, column);
                generated.push((
                    place,
                    self.fixed_expr((sql, "column generation expressions"), item, value)?,
                ));
            }
            for (domain, check) in column
                .domain
                .iter()
                .flat_map(|own| own.checks.iter().map(move |check| (own, check)))
            {
                let condition = self.domain_condition(&check.sql, self.column(row[place]))?;
                checks.push(Check {
                    name: check.name.clone(),
                    kind: CheckKind::Domain(domain.name.clone()),
                    condition,
                });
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
        let bound = self.context.catalog.partition_condition(def);
        let bound = bound.map(|sql| {
            self.fixed_expr((&sql, "partition bounds"), self.row_item(def, &row), |binder, expr| {
                binder.condition(expr, "CHECK")
            })
        });
        let (bound, parts) = (bound.transpose()?, self.index_parts(def, &row)?);
        Ok(RowShape { def: Arc::clone(def), row, generated, checks, parts, bound })
    }

    fn definition<T>(self, bound: T) -> Definition<T> {
        Definition { bound, columns: self.columns, has_moments: self.has_moments }
    }

    /// Binds the expressions of a table's definition.
    pub fn table(mut self, def: &Arc<TableDef>) -> SqlResult<Definition<RowShape>> {
        self.row_shape(def).map(|shape| self.definition(shape))
    }

    /// Binds only the expressions of a table's indexes.
    pub fn indexes(mut self, def: &Arc<TableDef>) -> SqlResult<Definition<RowShape>> {
        let (def, row) = (Arc::clone(def), self.row_columns(def, local(&def.name)));
        let (parts, generated, checks) = (self.index_parts(&def, &row)?, Vec::new(), Vec::new());
        Ok(self.definition(RowShape { def, row, generated, checks, parts, bound: None }))
    }

    /// Binds the default of a column.
    pub fn default(mut self, column: &ColumnDef) -> SqlResult<Definition<Expr>> {
        self.default_of(column).map(|value| self.definition(value))
    }

    /// Binds expressions over a row of a table, each for a column or in its own type. `place` names
    /// them in errors. The row's columns are returned first.
    pub fn over_row(
        mut self,
        def: &TableDef,
        exprs: &[(&str, Option<&ColumnDef>)],
        place: &'static str,
    ) -> SqlResult<Definition<(Vec<Col>, Vec<Expr>)>> {
        let (row, path) = (self.row_columns(def, local(&def.name)), Arc::clone(&self.reader.path));
        let mut values = Vec::new();
        for (sql, column) in exprs {
            values.push(self.stored_expr(
                (sql, place),
                self.row_item(def, &row),
                |binder, expr| {
                    binder.reader.path = Arc::clone(&path);
                    match column {
                        Some(column) => binder.value_for(expr, column),
                        None => {
                            binder.expr(expr).and_then(|own| binder.known(own)).and_then(|own| {
                                let ty = binder.declared_type(&own);
                                binder.convert(own, ty, false).map(|own| Expr { ty, ..own })
                            })
                        }
                    }
                },
            )?);
        }
        Ok(self.definition((row, values)))
    }
}
