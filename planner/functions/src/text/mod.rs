//! Functions of strings, bytes and bits, and formatting as text.

pub mod base64;
pub(crate) mod bits;
pub(crate) mod bytes;
pub mod collations;
pub(crate) mod crypto;
pub(crate) mod format;
pub mod like;
mod md5_crypt;
mod number_format;
pub mod patterns;
pub mod prefixes;
pub mod strings;
pub mod trigrams;
mod unicode;
