//! Bytes that sort `jsonb` as PostgreSQL does under a locale. Its stored keys sort by bytes.

use quorate_types::collation::Collated;
use quorate_types::error::SqlError;
use quorate_types::keyenc::Datum;
use quorate_types::{PgType, json};

use crate::call::{Arg, Resolved};
use crate::registry::Registry;

/// The key of a `jsonb`. The type of the second argument has the collation of its strings.
pub const JSONB_KEY: &str = "pg_jsonb_sort_key";

pub(crate) fn define(all: &mut Registry) {
    let types = |_, args: &[Arg]| {
        let [value, text] = args else { return Ok(None) };
        let fits = value.ty == PgType::Jsonb && Collated::in_type(text.ty).is_some();
        Ok(fits.then(|| Resolved { args: vec![value.ty, text.ty], ret: PgType::Bytea }))
    };
    all.rule(JSONB_KEY, types, |call, v| {
        let order = Collated::in_type(call.types[1]);
        let order = order.ok_or_else(|| SqlError::internal("a text without a collation"))?;
        json::key_under(Some(&|text| order.key(text)), v[0].bytes()?).map(Datum::from)
    });
}
