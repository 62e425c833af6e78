//! The usual functions of `pgcrypto` and `uuid-ossp`, and uuids of version 7.

use std::sync::atomic::{AtomicU64, Ordering};

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::watchdog;
use ring::rand::{SecureRandom as _, SystemRandom};
use ring::{digest, hmac};
use sha2::Digest as _;
use uuid::{Builder, Uuid};

use super::md5_crypt;
use crate::call::Call;
use crate::registry::Registry;

/// The digits of bcrypt's salts.
const SALT_DIGITS: &[u8; 64] = b"./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
/// Characters of `$2a$06$` and a salt.
const SALT_LENGTH: usize = 29;
/// A hash cannot be canceled: at this cost it takes some seconds.
const COST_MAX: u32 = 16;
/// Units of 100 ns from the beginning of the Gregorian calendar.
const TICKS_TO_1970: u64 = 0x01B2_1DD2_1381_4000;

pub(crate) fn define(all: &mut Registry) {
    for ty in ["text", "bytea"] {
        all.add(format!("digest({ty}, text) bytea"), |_, v| {
            Ok(hash(&word(&v[1])?, v[0].bytes()?)?.into())
        });
        all.add(format!("hmac({ty}, {ty}, text) bytea"), |_, v| {
            let key = hmac::Key::new(algorithm(&word(&v[2])?)?, v[1].bytes()?);
            Ok(hmac::sign(&key, v[0].bytes()?).as_ref().to_vec().into())
        });
    }
    all.add("gen_random_bytes(int4) bytea volatile", |_, v| match v[0].int()? {
        count @ 1..=1024 => Ok(random::<1024>()?[..count as usize].to_vec().into()),
        _ => Err(SqlError::new(SqlState::EXTERNAL_ROUTINE_EXCEPTION, "Length not in range")),
    });
    all.add("gen_salt(text) text volatile", salt);
    all.add("gen_salt(text, int4) text volatile", salt);
    all.add("crypt(text, text) text", crypt);
    all.add("uuidv4() uuid volatile", |_, _| uuid(Uuid::new_v4()));
    // `uuidv7()`, with the time of its statement.
    all.add("pg_uuid_at(timestamptz) uuid volatile", |_, v| {
        // The last milliseconds, and a counter of 12 bits that makes a node's ids ascend.
        static LAST: AtomicU64 = AtomicU64::new(0);
        LAST.fetch_max((v[0].int()?.max(0) as u64 / 1_000) << 12, Ordering::Relaxed);
        let stamp = LAST.fetch_add(1, Ordering::Relaxed);
        let mut rest: [u8; 10] = random()?;
        rest[..2].copy_from_slice(&(stamp as u16 & 0xfff).to_be_bytes());
        uuid(Builder::from_unix_timestamp_millis(stamp >> 12, &rest).into_uuid())
    });
    // Version 1, with a random multicast address in the place of the machine's.
    all.add("pg_uuid_of_time(timestamptz) uuid volatile", |_, v| {
        let ticks =
            v[0].int()?.max(0).cast_unsigned().saturating_mul(10).saturating_add(TICKS_TO_1970);
        let [high, low, mut node @ ..] = random::<8>()?;
        node[0] |= 3;
        let counter = u16::from_be_bytes([high, low]);
        uuid(Builder::from_gregorian_timestamp(ticks, counter, &node).into_uuid())
    });
    all.add("uuid_generate_v3|uuid_generate_v5(uuid, text) uuid", of_name);
    all.add("uuid_extract_version(uuid) int2", |_, v| {
        Ok(standard(&v[0])?.map_or(Datum::Null, |uuid| Datum::Int(uuid.get_version_num() as i64)))
    });
    all.add("uuid_extract_timestamp(uuid) timestamptz", |_, v| {
        Ok(standard(&v[0])?.and_then(time_of).map_or(Datum::Null, Datum::Int))
    });
    all.add("uuid_nil() uuid", |_, _| uuid(Uuid::nil()));
    all.add("uuid_ns_dns() uuid", |_, _| uuid(Uuid::NAMESPACE_DNS));
    all.add("uuid_ns_url() uuid", |_, _| uuid(Uuid::NAMESPACE_URL));
    all.add("uuid_ns_oid() uuid", |_, _| uuid(Uuid::NAMESPACE_OID));
    all.add("uuid_ns_x500() uuid", |_, _| uuid(Uuid::NAMESPACE_X500));
}

fn word(value: &Datum<'_>) -> SqlResult<String> {
    Ok(String::from_utf8_lossy(value.bytes()?).to_lowercase())
}

fn uuid(uuid: Uuid) -> SqlResult<Datum<'static>> {
    Ok(uuid.as_bytes().to_vec().into())
}

/// A uuid, if it is of the variant that has versions.
fn standard(value: &Datum<'_>) -> SqlResult<Option<Uuid>> {
    Ok(Uuid::from_slice(value.bytes()?)
        .ok()
        .filter(|uuid| uuid.get_variant() == uuid::Variant::RFC4122))
}

/// The microseconds since 1970 in a uuid. The library's conversion wraps around before that year.
fn time_of(uuid: Uuid) -> Option<i64> {
    let (low, middle, high, _) = uuid.as_fields();
    match uuid.get_version_num() {
        1 => {
            let ticks = i64::from(high & 0xfff) << 48 | i64::from(middle) << 32 | i64::from(low);
            Some(ticks / 10 - TICKS_TO_1970.cast_signed() / 10)
        }
        7 => Some((i64::from(low) << 16 | i64::from(middle)) * 1_000),
        _ => None,
    }
}

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

pub(crate) fn random<const N: usize>() -> SqlResult<[u8; N]> {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).map_err(|_| SqlError::internal("no random bytes"))?;
    Ok(bytes)
}

fn algorithm(name: &str) -> SqlResult<hmac::Algorithm> {
    match name {
        "sha1" => Ok(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY),
        "sha256" => Ok(hmac::HMAC_SHA256),
        "sha384" => Ok(hmac::HMAC_SHA384),
        "sha512" => Ok(hmac::HMAC_SHA512),
        "md5" | "sha224" => Err(SqlError::unsupported(format_args!("hmac with {name}"))),
        _ => Err(invalid(format!("Cannot use \"{name}\": No such hash algorithm"))),
    }
}

fn hash(name: &str, data: &[u8]) -> SqlResult<Vec<u8>> {
    Ok(match name {
        "md5" => md5::Md5::digest(data).to_vec(),
        "sha224" => sha2::Sha224::digest(data).to_vec(),
        name => digest::digest(algorithm(name)?.digest_algorithm(), data).as_ref().to_vec(),
    })
}

fn of_name(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let is_md5 = call.name.ends_with('3');
    let hashed =
        hash(if is_md5 { "md5" } else { "sha1" }, &[v[0].bytes()?, v[1].bytes()?].concat())?;
    let build = if is_md5 { Builder::from_md5_bytes } else { Builder::from_sha1_bytes };
    uuid(build(hashed.first_chunk().copied().unwrap_or_default()).into_uuid())
}

fn unknown_salt() -> SqlError {
    SqlError::unsupported(format_args!(
        "a salt other than md5, or bf with a cost of up to {COST_MAX}"
    ))
}

fn salt(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    match &*word(&v[0])? {
        "md5" => return Ok(md5_crypt::salt(random()?).into()),
        "bf" => {}
        _ => return Err(unknown_salt()),
    }
    let cost @ 4..=31 = v.get(1).map_or(Ok(6), Datum::int)? else {
        return Err(invalid("gen_salt: Incorrect number of rounds"));
    };
    let mut digits = random::<22>()?;
    // The last digit has two bits of the 128.
    digits[21] &= 0x30;
    let digits = digits.map(|digit| SALT_DIGITS[usize::from(digit % 64)]);
    Ok([format!("$2a${cost:02}$").as_bytes(), &digits].concat().into())
}

fn crypt(_: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let given = v[1].bytes()?;
    if let Some(hashed) = md5_crypt::hash(v[0].bytes()?, given) {
        return Ok(hashed.into());
    }
    let [b'$', b'2', b'a', b'$', tens, ones, b'$', digits @ ..] =
        given.get(..SALT_LENGTH).unwrap_or(given)
    else {
        return Err(unknown_salt());
    };
    let wrong = || invalid("invalid salt");
    let cost: u32 = String::from_utf8_lossy(&[*tens, *ones]).parse().map_err(|_| wrong())?;
    let value = |digit| SALT_DIGITS.iter().position(|known| known == digit).map(|at| at as u128);
    let values: Vec<u128> = digits.iter().map_while(value).collect();
    let [first @ .., last] = <[u128; 22]>::try_from(values).map_err(|_| wrong())?;
    let salt = first.iter().fold(0, |salt, value| salt << 6 | value) << 2 | last >> 4;
    if cost > COST_MAX {
        return Err(unknown_salt());
    }
    watchdog::check_now();
    let hashed =
        bcrypt::hash_with_salt(v[0].bytes()?, cost, salt.to_be_bytes()).map_err(|_| wrong())?;
    Ok(hashed.format_for_version(bcrypt::Version::TwoA).into_bytes().into())
}
