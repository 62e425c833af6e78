//! Functions and operators of network addresses.

pub(crate) mod addresses;

use std::borrow::Cow;

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::simple::network::Address;
use quorate_types::{PgType, Simple};

use crate::call::{Call, of_string};
use crate::registry::Registry;

pub(crate) fn define(all: &mut Registry) {
    all.add("host(inet) text", |_, v| Ok(of_string(address(&v[0])?.host())));
    all.add("family(inet) int4", |_, v| Ok(Datum::Int(i64::from(address(&v[0])?.family()))));
    all.add("masklen(inet) int4", |_, v| Ok(Datum::Int(i64::from(address(&v[0])?.bits))));
    all.add("netmask(inet) inet", |_, v| {
        let address = address(&v[0])?;
        Ok(alone(address.mask()))
    });
    all.add("hostmask(inet) inet", |_, v| {
        let address = address(&v[0])?;
        Ok(alone(address.mask().iter().map(|byte| !byte).collect()))
    });
    all.add("network(inet) cidr", |_, v| Ok(value(&address(&v[0])?.network())));
    all.add("broadcast(inet) inet", |_, v| {
        let parsed = address(&v[0])?;
        let bytes = parsed.bytes.iter().zip(parsed.mask()).map(|(byte, mask)| byte | !mask);
        Ok(value(&parsed.with(bytes)))
    });
    all.add(["abbrev(inet) text", "abbrev(cidr) text"], abbreviated);
    all.add(["set_masklen(inet, int4) inet", "set_masklen(cidr, int4) cidr"], with_length);
    all.add("inet_same_family(inet, inet) bool", |_, v| {
        Ok(Datum::Bool(address(&v[0])?.family() == address(&v[1])?.family()))
    });
    all.add("inet_merge(inet, inet) cidr", merged);
    all.add("pg_within|pg_around(inet, inet) bool", contained);
}

fn address(value: &Datum<'_>) -> SqlResult<Address> {
    match value {
        Datum::Bytes(bytes) => Address::from_bytes(bytes),
        other => Err(SqlError::internal(format!("{other:?} is no address"))),
    }
}

fn value(address: &Address) -> Datum<'static> {
    Datum::Bytes(Cow::Owned(address.to_bytes()))
}

/// An address without a network.
fn alone(bytes: Vec<u8>) -> Datum<'static> {
    let bits = if bytes.len() == 4 { 32 } else { 128 };
    value(&Address { bytes, bits })
}

fn abbreviated(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let parsed = address(&v[0])?;
    if call.types[0] != PgType::Simple(Simple::Cidr) {
        return Ok(of_string(parsed.text(false)));
    }
    if parsed.family() == 6 {
        return Err(SqlError::unsupported("abbrev of a network of IPv6"));
    }
    let count = usize::from(parsed.bits).div_ceil(8).max(1);
    let octets: Vec<String> = parsed.bytes[..count].iter().map(ToString::to_string).collect();
    Ok(of_string(format!("{}/{}", octets.join("."), parsed.bits)))
}

fn with_length(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (parsed, Datum::Int(bits)) = (address(&v[0])?, &v[1]) else {
        return Err(SqlError::internal("an integer expected"));
    };
    let bits = if *bits == -1 { i64::from(parsed.bits_max()) } else { *bits };
    let fits = u8::try_from(bits).ok().filter(|bits| *bits <= parsed.bits_max());
    let bits = fits.ok_or_else(|| {
        let message = format!("invalid mask length: {bits}");
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
    })?;
    let new = Address { bits, ..parsed };
    Ok(value(&if call.ret == PgType::Simple(Simple::Cidr) { new.network() } else { new }))
}

/// The smallest network that has both.
fn merged(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (a, b) = (address(&v[0])?, address(&v[1])?);
    if a.family() != b.family() {
        let message = "cannot merge addresses from different families";
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    let shared = (0..=a.bits.min(b.bits)).rev().map(|bits| Address { bits, ..a.clone() });
    let found = shared.map(|address| address.network()).find(|address| address.contains(&b));
    found.map(|address| value(&address)).ok_or_else(|| SqlError::internal("no network has all"))
}

/// `<<`, `<<=`, `>>` and `>>=`
pub fn contained(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (a, b) = (address(&v[0])?, address(&v[1])?);
    Ok(Datum::Bool(match call.name {
        "pg_shl" => b.contains(&a) && b.bits < a.bits,
        "pg_within" => b.contains(&a),
        "pg_shr" => a.contains(&b) && a.bits < b.bits,
        _ => a.contains(&b),
    }))
}

/// `&&`: whether either network contains the other.
pub fn overlap(v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (a, b) = (address(&v[0])?, address(&v[1])?);
    Ok(Datum::Bool(a.contains(&b) || b.contains(&a)))
}

/// The text of an address with its network: what a cast gives, unlike the value itself.
pub fn cast_text(value: &Datum<'_>) -> SqlResult<String> {
    Ok(address(value)?.text(true))
}

/// The address that a `cidr` becomes, or the network of an `inet`.
pub fn to_network(value: &Datum<'_>, to: Simple) -> SqlResult<Datum<'static>> {
    let parsed = address(value)?;
    Ok(self::value(&if to == Simple::Cidr { parsed.network() } else { parsed }))
}
