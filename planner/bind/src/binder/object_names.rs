//! A `regclass` or one of its kin is shown as an object's name, which only the session's catalog
//! has. So a value that contains one gets the name before any function makes text of it. The
//! expressions of indexes, generated columns and partition keys show the oid, which no rename
//! changes.

use quorate_functions::session::OBJECT_NAME;
use quorate_types::array::element_of;
use quorate_types::error::SqlResult;
use quorate_types::keyenc::Datum;
use quorate_types::relations::Named;
use quorate_types::{PgType, RowType};

use super::Binder;
use super::sharing::share;
use crate::tree::{Expr, Kind};

/// The functions and aggregates that show an argument of any type.
const SHOWING: &str = "concat concat_ws format quote_literal quote_nullable array_to_string \
    to_json to_jsonb row_to_json array_to_json json_build_object jsonb_build_object \
    json_build_array jsonb_build_array json_agg jsonb_agg json_object_agg jsonb_object_agg hstore \
    json_array pg_standard_json_array pg_standard_json_object json_scalar json_agg_strict \
    jsonb_agg_strict json_object_agg_strict jsonb_object_agg_strict";

/// PostgreSQL's own types have oids below this one.
const FIRST_GENERATED_OID: i64 = 10_000;

/// Whether a type names objects, is an array of such a type, or is a row that has such a field.
fn has_names(ty: PgType) -> bool {
    Named::of(ty).is_some() || RowType::in_type(ty).is_some_and(|row| row.types().any(has_names))
}

/// Whether the text of a value needs the catalog.
pub(super) fn needs_names(value: &Expr) -> bool {
    match value.as_const() {
        Some(Datum::Int(oid @ ..FIRST_GENERATED_OID)) if value.ty == PgType::RegType => {
            PgType::by_oid(*oid as u32).is_none()
        }
        _ => has_names(value.ty),
    }
}

impl Binder<'_> {
    /// The arguments of a function, with names in the place of oids if it shows them.
    pub(super) fn shown_by(&mut self, function: &str, args: Vec<Expr>) -> SqlResult<Vec<Expr>> {
        let shows = || match function {
            "pg_concat" => args.iter().all(|arg| element_of(arg.ty).is_none()),
            _ => SHOWING.split(' ').any(|name| name == function),
        };
        match !self.reader.is_fixed && args.iter().any(needs_names) && shows() {
            true => args.into_iter().map(|arg| self.with_names(arg)).collect(),
            false => Ok(args),
        }
    }

    /// A value with texts in the place of its oids.
    pub(super) fn with_names(&mut self, value: Expr) -> SqlResult<Expr> {
        if !needs_names(&value) {
            return Ok(value);
        }
        let Some(row) = RowType::in_type(value.ty) else {
            return self.call(OBJECT_NAME, vec![value]);
        };
        share(vec![value], |value| {
            let mut fields = Vec::new();
            for (place, (name, ty)) in row.def().fields.iter().enumerate() {
                let field = Expr::new(Kind::Field(place), *ty, value.clone());
                fields.push((name.clone(), self.with_names(field)?));
            }
            let (is_null, shown) = (value[0].clone().is_null(), self.row(fields)?);
            Ok(Expr::new(Kind::Case, shown.ty, vec![is_null, Expr::null(shown.ty), shown]))
        })
    }
}
