//! Arithmetic of network and hardware addresses.

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::simple::network::Address;

use crate::call::Call;
use crate::registry::Registry;

pub(crate) fn define(all: &mut Registry) {
    all.add("pg_add(inet, int8) inet", |_, v| moved(&v[0], v[1].int()?.into()));
    all.add("pg_add(int8, inet) inet", |_, v| moved(&v[1], v[0].int()?.into()));
    all.add("pg_sub(inet, int8) inet", |_, v| moved(&v[0], -i128::from(v[1].int()?)));
    all.add("pg_sub(inet, inet) int8", |_, v| {
        let (a, b) = pair(v)?;
        let distance = number(&a).wrapping_sub(number(&b)) as i128;
        i64::try_from(distance).map(Datum::Int).map_err(|_| too_far())
    });
    all.add("pg_bitnot(inet) inet", of_addresses);
    all.add("pg_bitand|pg_bitor(inet, inet) inet", of_addresses);
    for mac in ["macaddr", "macaddr8"] {
        all.add(format!("pg_bitnot|trunc({mac}) {mac}"), of_hardware);
        all.add(format!("pg_bitand|pg_bitor({mac}, {mac}) {mac}"), of_hardware);
    }
    all.add("macaddr8_set7bit(macaddr8) macaddr8", of_hardware);
}

fn too_far() -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "result is out of range")
}

fn number(address: &Address) -> u128 {
    address.bytes.iter().fold(0, |number, byte| number << 8 | u128::from(*byte))
}

/// The first and the last argument.
fn pair(v: &[Datum<'_>]) -> SqlResult<(Address, Address)> {
    let (a, b) =
        (Address::from_bytes(v[0].bytes()?)?, Address::from_bytes(v[v.len() - 1].bytes()?)?);
    if a.family() != b.family() {
        let message = "cannot combine inet values of different sizes";
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok((a, b))
}

fn moved(address: &Datum<'_>, by: i128) -> SqlResult<Datum<'static>> {
    let parsed = Address::from_bytes(address.bytes()?)?;
    let sum = number(&parsed).checked_add_signed(by).ok_or_else(too_far)?.to_be_bytes();
    match sum.split_at(sum.len() - parsed.bytes.len()) {
        (above, _) if above.iter().any(|byte| *byte != 0) => Err(too_far()),
        (_, bytes) => Ok(parsed.with(bytes.iter().copied()).to_bytes().into()),
    }
}

fn bytewise(name: &str, a: &[u8], b: &[u8]) -> Vec<u8> {
    let byte = |(at, (a, b)): (usize, (&u8, &u8))| match (name, at) {
        ("pg_bitand", _) => a & b,
        ("pg_bitor", _) => a | b,
        ("pg_bitnot", _) => !a,
        ("trunc", 3..) => 0,
        ("macaddr8_set7bit", 0) => a | 2,
        _ => *a,
    };
    a.iter().zip(b).enumerate().map(byte).collect()
}

fn of_addresses(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (a, b) = pair(v)?;
    let bytes = bytewise(call.name, &a.bytes, &b.bytes);
    Ok(Address { bytes, bits: a.bits.max(b.bits) }.to_bytes().into())
}

fn of_hardware(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    Ok(bytewise(call.name, v[0].bytes()?, v[v.len() - 1].bytes()?).into())
}
