//! Bytes that sort `jsonb` as PostgreSQL does under a locale. Its stored keys sort by bytes.

use quorate_types::array::{PgArray, element_of};
use quorate_types::collation::Collated;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::{self, Datum};
use quorate_types::{PgType, RowType, json};

use crate::call::{Arg, Resolved};
use crate::registry::Registry;

/// The key of a `jsonb`, or of an array or a row with one. The type of the second argument has the
/// collation of its strings.
pub const JSONB_KEY: &str = "pg_jsonb_sort_key";

pub(crate) fn define(all: &mut Registry) {
    let types = |_, args: &[Arg]| {
        let [value, text] = args else { return Ok(None) };
        let fits = value.ty.has_jsonb() && Collated::in_type(text.ty).is_some();
        Ok(fits.then(|| Resolved { args: vec![value.ty, text.ty], ret: PgType::Bytea }))
    };
    all.rule(JSONB_KEY, types, |call, v| {
        let order = Collated::in_type(call.types[1]);
        let order = order.ok_or_else(|| SqlError::internal("a text without a collation"))?;
        key_of(&v[0], call.types[0], order)
    });
}

fn key_of(value: &Datum<'_>, ty: PgType, order: Collated) -> SqlResult<Datum<'static>> {
    if value.is_null() {
        return Ok(Datum::Null);
    }
    if !ty.has_jsonb() {
        let mut key = Vec::new();
        return keyenc::encode_part(value, ty, &mut key).map(|()| key.into());
    }
    let parts = if let Some(element) = element_of(ty) {
        let PgArray { dimensions, items } = PgArray::from_bytes(value.bytes()?, element)?;
        let keys = items.iter().map(|item| key_of(item, element, order));
        PgArray { dimensions, items: keys.collect::<SqlResult<_>>()? }
    } else if let Some(row) = RowType::in_type(ty) {
        let fields = row.unpack(value.bytes()?)?;
        let keys = fields.iter().zip(row.types()).map(|(field, ty)| key_of(field, ty, order));
        PgArray::of(keys.collect::<SqlResult<_>>()?)
    } else {
        return json::key_under(Some(&|text| order.key(text)), value.bytes()?).map(Datum::from);
    };
    parts.key(PgType::Bytea).map(Datum::from)
}
