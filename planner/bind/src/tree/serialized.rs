//! The constants and functions of an expression that is sent to another node.

use std::borrow::Cow;

use quorate_functions::registry::REGISTRY;
use quorate_types::datetime::Interval;
use quorate_types::keyenc::Datum;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use super::Function;

/// A value with floats as their bits, since JSON has no NaN and may lose a last digit.
#[derive(Serialize, Deserialize)]
enum Value<'a> {
    Null,
    Bool(bool),
    Int(i64),
    Float4(u32),
    Float8(u64),
    Decimal(i128),
    Bytes(Cow<'a, [u8]>),
    Interval(Interval),
}

pub(super) fn serialize<S: Serializer>(value: &Datum<'_>, to: S) -> Result<S::Ok, S::Error> {
    let value = match value {
        Datum::Null => Value::Null,
        Datum::Bool(value) => Value::Bool(*value),
        Datum::Int(value) => Value::Int(*value),
        Datum::Float4(value) => Value::Float4(value.to_bits()),
        Datum::Float8(value) => Value::Float8(value.to_bits()),
        Datum::Decimal(value) => Value::Decimal(*value),
        Datum::Bytes(value) => Value::Bytes(Cow::Borrowed(value)),
        Datum::Interval(value) => Value::Interval(*value),
    };
    value.serialize(to)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Datum<'static>, D::Error> {
    Ok(match Value::deserialize(from)? {
        Value::Null => Datum::Null,
        Value::Bool(value) => Datum::Bool(value),
        Value::Int(value) => Datum::Int(value),
        Value::Float4(bits) => Datum::Float4(f32::from_bits(bits)),
        Value::Float8(bits) => Datum::Float8(f64::from_bits(bits)),
        Value::Decimal(value) => Datum::Decimal(value),
        Value::Bytes(value) => Datum::Bytes(value),
        Value::Interval(value) => Datum::Interval(value),
    })
}

/// A function travels as its name, and its place in the registry.
impl Serialize for Function {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let place = REGISTRY.all().position(|known| std::ptr::eq(known, self.0));
        let place = place.ok_or_else(|| ser::Error::custom("a function outside the registry"))?;
        (self.0.name, place).serialize(to)
    }
}

impl<'de> Deserialize<'de> for Function {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let (name, place) = <(String, usize)>::deserialize(from)?;
        let function = REGISTRY.all().nth(place).filter(|function| function.name == name);
        function.map(Self).ok_or_else(|| de::Error::custom(format!("the unknown function {name}")))
    }
}
