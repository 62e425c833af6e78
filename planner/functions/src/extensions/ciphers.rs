//! `encrypt` and `decrypt` of `pgcrypto`: a block cipher without a format around it.

use aes::cipher::{BlockCipherDecrypt, BlockCipherEncrypt, KeyInit};
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::watchdog;

use crate::call::{Call, string};
use crate::registry::Registry;

/// The bytes of a block.
pub(super) const BLOCK: usize = 16;

type Block = [u8; BLOCK];

pub(super) fn define(all: &mut Registry) {
    all.add("encrypt|decrypt(bytea, bytea, text) bytea", apply);
    all.add("encrypt_iv|decrypt_iv(bytea, bytea, bytea, text) bytea", apply);
}

/// The error that `pgcrypto` has for most failures.
pub(super) fn failure(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::EXTERNAL_ROUTINE_EXCEPTION, message)
}

/// AES with a key.
pub(super) enum Aes {
    Short(Box<aes::Aes128>),
    Middle(Box<aes::Aes192>),
    Long(Box<aes::Aes256>),
}

impl Aes {
    /// A key is filled with zeros up to the next length that there is, or cut to the greatest.
    pub fn new(key: &[u8]) -> Self {
        fn filled<const N: usize>(key: &[u8]) -> [u8; N] {
            std::array::from_fn(|at| key.get(at).copied().unwrap_or(0))
        }
        match key.len() {
            ..=16 => Self::Short(Box::new(aes::Aes128::new(&filled::<16>(key).into()))),
            17..=24 => Self::Middle(Box::new(aes::Aes192::new(&filled::<24>(key).into()))),
            _ => Self::Long(Box::new(aes::Aes256::new(&filled::<32>(key).into()))),
        }
    }

    pub fn encrypted(&self, block: Block) -> Block {
        watchdog::step();
        let mut block = block.into();
        match self {
            Self::Short(cipher) => cipher.encrypt_block(&mut block),
            Self::Middle(cipher) => cipher.encrypt_block(&mut block),
            Self::Long(cipher) => cipher.encrypt_block(&mut block),
        }
        block.into()
    }

    fn decrypted(&self, block: Block) -> Block {
        watchdog::step();
        let mut block = block.into();
        match self {
            Self::Short(cipher) => cipher.decrypt_block(&mut block),
            Self::Middle(cipher) => cipher.decrypt_block(&mut block),
            Self::Long(cipher) => cipher.decrypt_block(&mut block),
        }
        block.into()
    }
}

/// A cipher's name, such as `aes-cbc/pad:pkcs`.
struct Method {
    is_chained: bool,
    is_padded: bool,
}

impl Method {
    fn named(name: &str) -> SqlResult<Self> {
        let lower = name.to_lowercase();
        let (cipher, padding) = lower.split_once('/').unwrap_or((&lower, "pad:pkcs"));
        let (algorithm, mode) = cipher.split_once('-').unwrap_or((cipher, "cbc"));
        match (algorithm, mode, padding) {
            ("aes" | "rijndael", "cbc" | "ecb", "pad:pkcs" | "pad:none") => {
                Ok(Self { is_chained: mode == "cbc", is_padded: padding == "pad:pkcs" })
            }
            ("bf" | "blowfish" | "des" | "3des" | "des3" | "cast5", ..) => {
                Err(SqlError::unsupported(format_args!("the cipher {algorithm}")))
            }
            _ => {
                let message = format!("Cannot use \"{name}\": No such cipher algorithm");
                Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
            }
        }
    }
}

fn apply(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let Method { is_chained, is_padded } = Method::named(string(&v[v.len() - 1])?)?;
    let cipher = Aes::new(v[1].bytes()?);
    let encrypts = call.name.starts_with("en");
    let failed = || {
        failure(format!(
            "{} error: {}cryption failed",
            call.name,
            if encrypts { "En" } else { "De" }
        ))
    };
    let given = if v.len() == 4 && is_chained { v[2].bytes()? } else { &[] };
    let mut before: Block = std::array::from_fn(|at| given.get(at).copied().unwrap_or(0));
    let mut data = v[0].bytes()?.to_vec();
    if encrypts && is_padded {
        let missing = BLOCK - data.len() % BLOCK;
        data.resize(data.len() + missing, missing as u8);
    }
    let (blocks, []) = data.as_chunks_mut::<BLOCK>() else { return Err(failed()) };
    for block in blocks {
        let chained = |block: Block| std::array::from_fn(|at| block[at] ^ before[at]);
        let input = *block;
        *block = if encrypts {
            cipher.encrypted(chained(input))
        } else {
            chained(cipher.decrypted(input))
        };
        if is_chained {
            before = if encrypts { *block } else { input };
        }
    }
    if !encrypts && is_padded {
        let count = data.last().copied().filter(|count| (1..=BLOCK as u8).contains(count));
        let padding = count.map(|count| vec![count; count.into()]).ok_or_else(failed)?;
        data.truncate(data.strip_suffix(&padding[..]).ok_or_else(failed)?.len());
    }
    Ok(data.into())
}
