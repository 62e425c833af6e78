//! The password hashes of `crypt` that begin with `$1$`.

use md5::{Digest as _, Md5};
use quorate_types::watchdog;

const PREFIX: &[u8] = b"$1$";
const DIGITS: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const SALT_MAX: usize = 8;
const ROUNDS: usize = 1000;
/// The bytes of the sum that are written together, in their order.
const GROUPS: [&[usize]; 6] =
    [&[0, 6, 12], &[1, 7, 13], &[2, 8, 14], &[3, 9, 15], &[4, 10, 5], &[11]];

/// A salt of random bytes.
pub(super) fn salt(random: [u8; SALT_MAX]) -> Vec<u8> {
    [PREFIX, &random.map(|byte| DIGITS[usize::from(byte % 64)])].concat()
}

fn first_sum(password: &[u8], salt: &[u8]) -> [u8; 16] {
    let other = Md5::digest([password, salt, password].concat());
    let mut sum = Md5::new_with_prefix([password, PREFIX, salt].concat());
    password.chunks(other.len()).for_each(|chunk| sum.update(&other[..chunk.len()]));
    for bit in 0..usize::BITS - password.len().leading_zeros() {
        sum.update(if password.len() >> bit & 1 == 1 { &[0] } else { &password[..1] });
    }
    sum.finalize().into()
}

/// The hash of a password; `None` if `given`, a salt or an earlier hash, is of another kind.
pub(super) fn hash(password: &[u8], given: &[u8]) -> Option<Vec<u8>> {
    let salt = given.strip_prefix(PREFIX)?.split(|byte| *byte == b'$').next()?;
    let salt = &salt[..salt.len().min(SALT_MAX)];
    let mut sum = first_sum(password, salt);
    for round in 0..ROUNDS {
        watchdog::progress(password.len());
        let ends = if round % 2 == 1 { [password, &sum] } else { [&sum, password] };
        let unless = |divisor: usize, part| if round % divisor == 0 { &[][..] } else { part };
        let parts = [ends[0], unless(3, salt), unless(7, password), ends[1]];
        sum = parts.into_iter().fold(Md5::new(), Md5::chain_update).finalize().into();
    }
    let mut out = [PREFIX, salt, b"$"].concat();
    for group in GROUPS {
        let bits = group.iter().fold(0, |bits, place| bits << 8 | usize::from(sum[*place]));
        out.extend((0..=group.len()).map(|digit| DIGITS[(bits >> (6 * digit)) % 64]));
    }
    Some(out)
}
