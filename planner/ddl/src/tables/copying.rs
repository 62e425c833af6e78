//! Plans how the rows of a table are copied under a newer definition.

use std::sync::Arc;

use quorate_bind::Definition;
use quorate_bind::tree::{Col, Expr, Kind, RowShape};
use quorate_catalog::expressions::{parse, quoted, with_settings_parts};
use quorate_catalog::roles::privileges::check_needs;
use quorate_catalog::{CatalogSnapshot, ColumnDef, ObjectId, TableDef};
use quorate_rows::write::Target;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::value::value_from;
use quorate_types::{FormatSettings, style};

use crate::bind::Build;

/// Where the values of a copied column come from.
#[derive(Debug)]
pub enum Origin {
    /// The column at this place before.
    Column(usize),
    /// The expression at this place.
    Computed(usize),
    /// The same value for all rows.
    Constant(Datum<'static>),
    /// A new row id.
    RowId,
}

/// How each row of a table becomes a row of its next definition.
#[derive(Debug)]
pub struct CopyPlan {
    /// The catalog after the copy.
    pub catalog: Arc<CatalogSnapshot>,
    /// The origin of each new column.
    pub origins: Vec<Origin>,
    /// The columns of an old row, and the new values that are computed from them.
    pub fills: Definition<(Vec<Col>, Vec<Expr>)>,
    /// The expressions of the new definition.
    pub shape: Definition<RowShape>,
    /// The new table.
    pub finished: Target,
}

impl CopyPlan {
    /// Plans the copy of `table`, which says what it was before.
    pub fn new(build: &Build<'_>, table: &TableDef, finished: &Arc<TableDef>) -> SqlResult<Self> {
        let before =
            table.before.as_deref().ok_or_else(|| SqlError::internal("nothing is copied"))?;
        let (mut list, mut origins): (Vec<(String, &ColumnDef)>, _) = (Vec::new(), Vec::new());
        for column in &table.columns {
            let fill =
                table.fills.iter().find(|(id, _)| *id == column.id).map(|(_, sql)| sql.clone());
            let converted = || {
                before
                    .column(column.id)
                    .filter(|old| old.ty != column.ty)
                    .map(|old| quoted(&old.name))
            };
            origins.push(if let Some(sql) = fill.or_else(converted) {
                list.push((sql, column));
                Origin::Computed(list.len() - 1)
            } else if let Some(place) = before.position(column.id) {
                Origin::Column(place)
            } else if column.hidden {
                Origin::RowId
            } else {
                let value = column.missing.as_ref().map(|bytes| value_from(bytes, column.ty));
                Origin::Constant(
                    value.transpose()?.map_or(Datum::Null, quorate_types::keyenc::owned),
                )
            });
        }
        let exprs: Vec<_> =
            list.iter().map(|(sql, column)| (sql.as_str(), Some(*column))).collect();
        let mut fills = build
            .plain()
            .over_row(before, &exprs, "transform expressions")
            .map_err(|error| unlike(error, &list))?;
        for (value, (sql, column)) in fills.bound.1.iter_mut().zip(&list) {
            // A default has the settings of the session that adds it.
            let is_fixed =
                column.generated.is_some() || with_settings_parts(&parse(sql)?).is_some();
            if !is_fixed && matches!(value.kind, Kind::Settings(_)) {
                *value = value.args.remove(0);
            }
        }
        let shape = style::with(FormatSettings::default(), || build.plain().table(finished));
        let shape = shape?;
        let finished = Target::detached(finished)?;
        Ok(Self { catalog: Arc::clone(build.catalog), origins, fills, shape, finished })
    }

    /// Checks that a role may execute the functions that the copy calls.
    pub fn check_calls(&self, role: ObjectId) -> SqlResult<()> {
        check_needs(&self.catalog, role, &self.fills.needs)?;
        check_needs(&self.catalog, role, &self.shape.needs)
    }
}

/// An expression that cannot be assigned to its column.
fn unlike(error: SqlError, targets: &[(String, &ColumnDef)]) -> SqlError {
    let ([(_, column)], SqlState::DATATYPE_MISMATCH) = (targets, error.sqlstate) else {
        return error;
    };
    let name = &column.name;
    let ty = column.ty.sql_name();
    let message = format!("column \"{name}\" cannot be cast automatically to type {ty}");
    let hint = format!("You might need to specify \"USING {name}::{}\".", column.ty);
    SqlError::new(SqlState::DATATYPE_MISMATCH, message).with_hint(hint)
}
