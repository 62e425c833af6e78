//! Aggregates that keep all values: `string_agg`, `array_agg` and those that build JSON or XML.

use quorate_types::array::{PgArray, element_of};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::{Datum, owned};
use quorate_types::{PgType, Simple, json, watchdog};

use super::Accumulator;
use crate::json::values::{key_of, to_json};

/// `string_agg`
#[derive(Debug, Default)]
pub(super) struct Joined(Option<Vec<u8>>);

impl Accumulator for Joined {
    fn add(&mut self, args: &[Datum<'_>]) -> SqlResult<()> {
        let Datum::Bytes(value) = &args[0] else { return Ok(()) };
        if let (Some(all), Datum::Bytes(separator)) = (&mut self.0, &args[1]) {
            all.extend_from_slice(separator);
        }
        watchdog::progress(value.len());
        self.0.get_or_insert_default().extend_from_slice(value);
        Ok(())
    }

    fn result(&self) -> SqlResult<Datum<'static>> {
        Ok(self.0.clone().map_or(Datum::Null, Datum::from))
    }

    fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, Vec::capacity)
    }
}

/// The arguments of all rows, one after the other.
#[derive(Debug)]
pub(super) struct Listed {
    types: Vec<PgType>,
    ret: PgType,
    values: Vec<Datum<'static>>,
    bytes: usize,
    /// Rows whose value is NULL are left out.
    is_strict: bool,
    /// The keys so far, if they must be unique.
    keys: Option<std::collections::HashSet<String>>,
    has_rows: bool,
}

impl Listed {
    pub(super) fn new(name: &str, types: &[PgType], ret: PgType) -> Self {
        let is_strict = name.ends_with("_strict");
        let keys = name.contains("_unique").then(Default::default);
        Self {
            types: types.to_vec(),
            ret,
            values: Vec::new(),
            bytes: 0,
            is_strict,
            keys,
            has_rows: false,
        }
    }

    fn json_array(&self, ty: PgType) -> SqlResult<String> {
        let mut text = String::from("[");
        let is_structured = matches!(ty, PgType::Array(_) | PgType::Simple(Simple::Row(_)));
        for (i, value) in self.values.iter().enumerate() {
            if i > 0 {
                text.push_str(if is_structured && !value.is_null() { ", \n " } else { ", " });
            }
            text.push_str(&to_json(value, ty)?);
        }
        Ok(text + "]")
    }

    fn json_object(&self, key: PgType, value: PgType) -> SqlResult<String> {
        let mut text = String::from("{ ");
        for (i, pair) in self.values.chunks(2).enumerate() {
            if pair[0].is_null() {
                return Err(SqlError::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    "field name must not be null",
                ));
            }
            text.push_str(if i > 0 { ", " } else { "" });
            text.push_str(&key_of(&pair[0], key)?);
            text.push_str(" : ");
            text.push_str(&to_json(&pair[1], value)?);
        }
        Ok(text + " }")
    }
}

impl Accumulator for Listed {
    fn add(&mut self, args: &[Datum<'_>]) -> SqlResult<()> {
        self.has_rows = true;
        if let Some(keys) = self.keys.as_mut().filter(|_| !args[0].is_null())
            && let Some(key) = keys.replace(key_of(&args[0], self.types[0])?)
        {
            return Err(crate::json::standard::duplicate_key(&key));
        }
        if self.is_strict && args.last().is_some_and(Datum::is_null) {
            return Ok(());
        }
        self.bytes += args.iter().map(|arg| size_of::<Datum<'_>>() + arg.length()).sum::<usize>();
        self.values.extend(args.iter().map(|arg| owned(arg.borrowed())));
        Ok(())
    }

    fn result(&self) -> SqlResult<Datum<'static>> {
        let text = match (self.ret, self.types.as_slice()) {
            _ if !self.has_rows => return Ok(Datum::Null),
            (crate::xml::XML, _) => return crate::xml::concatenated(&self.values),
            (PgType::Array(_), [ty]) => return array_of_values(self.values.clone(), *ty, self.ret),
            (_, [ty]) => self.json_array(*ty)?,
            (_, [key, value]) => self.json_object(*key, *value)?,
            _ => return Err(super::wrong_type()),
        };
        Ok(if self.ret == PgType::Jsonb { json::to_jsonb(&text)? } else { text }.into())
    }

    fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Values of type `ty` as a value of type `array`. Arrays give an array with one more dimension.
pub fn array_of_values(
    values: Vec<Datum<'static>>,
    ty: PgType,
    array: PgType,
) -> SqlResult<Datum<'static>> {
    let element = element_of(array).unwrap_or(ty);
    let is_nested = element_of(ty).is_some() && !values.is_empty();
    if is_nested { stacked(&values, element)? } else { PgArray::of(values) }.datum(element)
}

/// Arrays of one shape as an array with one more dimension.
pub fn stacked(arrays: &[Datum<'_>], element: PgType) -> SqlResult<PgArray> {
    let refused = |state, which| Err(SqlError::new(state, format!("cannot accumulate {which}")));
    let mut all = PgArray { dimensions: vec![(arrays.len() as i32, 1)], items: Vec::new() };
    for array in arrays {
        let Datum::Bytes(bytes) = array else {
            return refused(SqlState::NULL_VALUE_NOT_ALLOWED, "null arrays");
        };
        let array = PgArray::from_bytes(bytes, element)?;
        if all.items.is_empty() {
            if array.items.is_empty() {
                return refused(SqlState::ARRAY_SUBSCRIPT_ERROR, "empty arrays");
            }
            all.dimensions.extend(&array.dimensions);
        }
        if all.dimensions[1..] != array.dimensions {
            return refused(SqlState::ARRAY_SUBSCRIPT_ERROR, "arrays of different dimensionality");
        }
        all.items.extend(array.items);
    }
    Ok(all)
}
