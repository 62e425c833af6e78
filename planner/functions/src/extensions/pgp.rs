//! The functions of `pgcrypto` that encrypt with a password, in the format of RFC 4880. Only AES
//! with an integrity check is written and read.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use miniz_oxide::{deflate, inflate};
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::text::no_zero;
use quorate_types::watchdog;
use ring::digest::{self, SHA1_FOR_LEGACY_USE_ONLY as SHA1};

use super::ciphers::{Aes, BLOCK, failure};
use crate::call::{Call, of_string, string};
use crate::registry::Registry;
use crate::text::crypto::random;

// The tags of packets.
const SESSION_KEY: u8 = 3;
const COMPRESSED: u8 = 8;
const UNCHECKED_DATA: u8 = 9;
const LITERAL: u8 = 11;
const CHECKED_DATA: u8 = 18;
/// The header of the packet that holds the hash of the data.
const CHECK_HEADER: [u8; 2] = [0xD3, 20];
/// The ciphers by name, each with its number and the length of its key.
const CIPHERS: [(&str, u8, usize); 4] =
    [("aes", 7, 16), ("aes128", 7, 16), ("aes192", 8, 24), ("aes256", 9, 32)];
/// A password is hashed over and over, up to the 65,536 bytes that this code stands for.
const COUNT_CODE: u8 = 96;
/// The largest message after decompression.
const BYTES_MAX: usize = 256 << 20;

pub(super) fn define(all: &mut Registry) {
    for options in ["", ", text"] {
        all.add(format!("pgp_sym_encrypt(text, text{options}) bytea volatile"), encrypt);
        all.add(format!("pgp_sym_encrypt_bytea(bytea, text{options}) bytea volatile"), encrypt);
        all.add(format!("pgp_sym_decrypt(bytea, text{options}) text"), decrypt);
        all.add(format!("pgp_sym_decrypt_bytea(bytea, text{options}) bytea"), decrypt);
    }
    all.add("armor(bytea) text", |_, v| Ok(of_string(armor(v[0].bytes()?))));
    all.add("dearmor(text) bytea", |_, v| {
        Ok(dearmor(string(&v[0])?).ok_or_else(|| failure("Corrupt ascii-armor"))?.into())
    });
}

fn corrupt() -> SqlError {
    failure("Wrong key or corrupt data")
}

struct Options {
    cipher: (u8, usize),
    compression: u8,
    level: u8,
    is_unicode: bool,
}

impl Options {
    fn of(text: Option<&Datum<'_>>) -> SqlResult<Self> {
        let mut options = Self { cipher: (7, 16), compression: 0, level: 6, is_unicode: false };
        let text = text.map_or(Ok(""), string)?.to_lowercase();
        for option in text.split(',').filter(|option| !option.trim().is_empty()) {
            let illegal = || failure("Illegal argument to function");
            let (name, value) = option.split_once('=').ok_or_else(illegal)?;
            let cipher = CIPHERS.iter().find(|cipher| cipher.0 == value.trim());
            match (name.trim(), value.trim().parse::<u8>().ok()) {
                ("cipher-algo", _) if let Some(cipher) = cipher => {
                    options.cipher = (cipher.1, cipher.2)
                }
                ("compress-algo", Some(number @ 0..=2)) => options.compression = number,
                ("compress-level", Some(level @ 0..=9)) => options.level = level,
                ("unicode-mode", Some(number)) => options.is_unicode = number != 0,
                ("s2k-mode", Some(3)) | ("disable-mdc" | "convert-crlf" | "sess-key", Some(0)) => {}
                ("cipher-algo" | "disable-mdc" | "convert-crlf" | "sess-key", _) => {
                    return Err(SqlError::unsupported(format_args!(
                        "the option {}",
                        option.trim()
                    )));
                }
                (name, _) if name.starts_with("s2k-") => {
                    return Err(SqlError::unsupported(format_args!("the option {name}")));
                }
                _ => return Err(illegal()),
            }
        }
        Ok(options)
    }
}

/// The key of a password. `how` begins with the mode; the bytes after it are returned too.
fn derived<'a>(how: &'a [u8], password: &[u8], length: usize) -> SqlResult<(Vec<u8>, &'a [u8])> {
    let [mode @ (0 | 1 | 3), hash, rest @ ..] = how else { return Err(corrupt()) };
    let hash = match hash {
        2 => &SHA1,
        8 => &digest::SHA256,
        9 => &digest::SHA384,
        10 => &digest::SHA512,
        _ => return Err(SqlError::unsupported("the hash of this message's key")),
    };
    let (salt, mut rest) =
        rest.split_at_checked(if *mode == 0 { 0 } else { 8 }).ok_or_else(corrupt)?;
    let input = [salt, password].concat();
    let mut count = input.len();
    if *mode == 3 {
        let code = usize::from(*rest.split_off_first().ok_or_else(corrupt)?);
        count = count.max((16 + (code & 15)) << ((code >> 4) + 6));
    }
    let mut key = Vec::new();
    for zeros in 0..length.div_ceil(hash.output_len()) {
        let mut context = digest::Context::new(hash);
        context.update(&vec![0; zeros]);
        for start in (0..count).step_by(input.len().max(1)) {
            watchdog::step();
            context.update(&input[..input.len().min(count - start)]);
        }
        key.extend(context.finish().as_ref());
    }
    key.truncate(length);
    Ok((key, rest))
}

/// Cipher feedback from a block of zeros.
fn feed_back(key: &[u8], data: &mut [u8], encrypts: bool) {
    let cipher = Aes::new(key);
    let mut before = [0; BLOCK];
    for block in data.chunks_mut(BLOCK) {
        let mask = cipher.encrypted(before);
        for ((byte, mask), kept) in block.iter_mut().zip(mask).zip(&mut before) {
            *kept = if encrypts { *byte ^ mask } else { *byte };
            *byte ^= mask;
        }
    }
}

fn packet(tag: u8, body: &[u8]) -> Vec<u8> {
    let length = match body.len() {
        length @ ..192 => vec![length as u8],
        length => [&[255][..], &(length as u32).to_be_bytes()].concat(),
    };
    [&[0xC0 | tag], &length[..], body].concat()
}

/// Takes a packet from the front of some bytes, and returns its tag and its body.
fn take_packet(rest: &mut &[u8]) -> Option<(u8, Vec<u8>)> {
    let number = |bytes: &[u8]| bytes.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte));
    let first = *rest.split_off_first().filter(|first| **first >= 0x80)?;
    if first & 0x40 == 0 {
        let length = match first & 3 {
            3 => rest.len(),
            code => number(rest.split_off(..1 << code)?),
        };
        return Some((first >> 2 & 15, rest.split_off(..length)?.to_vec()));
    }
    let mut body = Vec::new();
    loop {
        let code = usize::from(*rest.split_off_first()?);
        let length = match code {
            ..192 => code,
            192..224 => ((code - 192) << 8) + number(rest.split_off(..1)?) + 192,
            255 => number(rest.split_off(..4)?),
            _ => 1 << (code & 31),
        };
        body.extend(rest.split_off(..length)?);
        if !(224..255).contains(&code) {
            return Some((first & 63, body));
        }
    }
}

fn encrypt(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let Options { cipher: (cipher, length), compression, level, is_unicode } =
        Options::of(v.get(2))?;
    let kind = match call.name.ends_with("bytea") {
        true => b'b',
        false if is_unicode => b'u',
        false => b't',
    };
    // The data has neither a file name nor a time.
    let mut inner = packet(LITERAL, &[&[kind, 0, 0, 0, 0, 0], v[0].bytes()?].concat());
    if compression != 0 && level != 0 {
        let compress =
            [deflate::compress_to_vec, deflate::compress_to_vec_zlib][usize::from(compression) - 1];
        inner = packet(COMPRESSED, &[vec![compression], compress(&inner, level)].concat());
    }
    let how = [&[3, 2][..], &random::<8>()?, &[COUNT_CODE]].concat();
    let start = random::<BLOCK>()?;
    let mut data = [&start[..], &start[BLOCK - 2..], &inner, &CHECK_HEADER].concat();
    let hash = digest::digest(&SHA1, &data);
    data.extend(hash.as_ref());
    feed_back(&derived(&how, v[1].bytes()?, length)?.0, &mut data, true);
    let head = packet(SESSION_KEY, &[&[4, cipher][..], &how].concat());
    Ok([head, packet(CHECKED_DATA, &[&[1][..], &data].concat())].concat().into())
}

fn key_length(cipher: u8) -> SqlResult<usize> {
    let found = CIPHERS.iter().find(|known| known.1 == cipher);
    found.map(|known| known.2).ok_or_else(|| SqlError::unsupported("a cipher other than AES"))
}

/// The packets in a message, once its hash has been checked.
fn opened(mut message: &[u8], password: &[u8]) -> SqlResult<Vec<u8>> {
    let Some((SESSION_KEY, head)) = take_packet(&mut message) else { return Err(corrupt()) };
    let [4, cipher, how @ ..] = &head[..] else { return Err(corrupt()) };
    let (mut key, session_key) = derived(how, password, key_length(*cipher)?)?;
    if !session_key.is_empty() {
        let mut session_key = session_key.to_vec();
        feed_back(&key, &mut session_key, false);
        key = session_key.split_off(1);
    }
    let mut data = match take_packet(&mut message) {
        Some((CHECKED_DATA, mut body)) if body.first() == Some(&1) => body.split_off(1),
        Some((UNCHECKED_DATA, _)) => {
            return Err(SqlError::unsupported("a message without an integrity check"));
        }
        _ => return Err(corrupt()),
    };
    feed_back(&key, &mut data, false);
    let (hashed, hash) = data.split_last_chunk::<20>().ok_or_else(corrupt)?;
    let inner = hashed.strip_suffix(&CHECK_HEADER).and_then(|data| data.get(BLOCK + 2..));
    let inner = inner.filter(|_| digest::digest(&SHA1, hashed).as_ref() == hash);
    inner.map(<[u8]>::to_vec).ok_or_else(corrupt)
}

fn decrypt(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    Options::of(v.get(2))?;
    let mut inner = take_packet(&mut &opened(v[0].bytes()?, v[1].bytes()?)?[..]);
    if let Some((COMPRESSED, body)) = &inner {
        let plain = match &body[..] {
            [1, data @ ..] => inflate::decompress_to_vec_with_limit(data, BYTES_MAX),
            [2, data @ ..] => inflate::decompress_to_vec_zlib_with_limit(data, BYTES_MAX),
            _ => return Err(SqlError::unsupported("the compression of this message")),
        };
        inner = take_packet(&mut &plain.map_err(|_| corrupt())?[..]);
    }
    let Some((LITERAL, body)) = inner else { return Err(corrupt()) };
    let [kind, name_length, rest @ ..] = &body[..] else { return Err(corrupt()) };
    let data = rest.get(usize::from(*name_length) + 4..).ok_or_else(corrupt)?;
    match (call.name.ends_with("bytea"), std::str::from_utf8(data)) {
        (true, _) => Ok(data.to_vec().into()),
        (false, Ok(text)) if *kind != b'b' => Ok(of_string(no_zero(text)?)),
        _ => Err(failure("Not text data")),
    }
}

/// The checksum of an armored message.
fn checksum(data: &[u8]) -> String {
    let shifted = |sum: u32, _| if sum & 1 << 23 == 0 { sum << 1 } else { sum << 1 ^ 0x186_4CFB };
    let add = |sum: u32, byte: &u8| (0..8).fold(sum ^ u32::from(*byte) << 16, shifted);
    format!("={}", STANDARD.encode(&data.iter().fold(0xB7_04CE, add).to_be_bytes()[1..]))
}

fn armor(data: &[u8]) -> String {
    watchdog::reserve(2 * data.len());
    let lines = String::from_iter(data.chunks(57).map(|line| STANDARD.encode(line) + "\n"));
    format!("-----BEGIN PGP MESSAGE-----\n\n{lines}{}\n-----END PGP MESSAGE-----\n", checksum(data))
}

fn dearmor(text: &str) -> Option<Vec<u8>> {
    let lines = text.lines().map(str::trim).skip_while(|line| !line.starts_with("-----BEGIN"));
    let body =
        lines.skip_while(|line| !line.is_empty()).take_while(|line| !line.starts_with("-----END"));
    let body = Vec::from_iter(body);
    let (sum, lines) = body.split_last()?;
    STANDARD.decode(lines.concat()).ok().filter(|data| checksum(data) == *sum)
}
