//! Distances between keys, by which a scan guesses where its next pages begin.

use bytes::Bytes;

/// Bytes of a key that count for its distance to another.
const DIGITS: usize = 64;

/// How far two keys are apart, each taken for a fraction whose digits are its bytes.
#[derive(Debug)]
pub struct Distance(Vec<u8>);

impl Distance {
    /// The distance from a key up to another.
    pub fn between(from: &[u8], to: &[u8]) -> Self {
        let mut digits = vec![0; from.len().max(to.len()).min(DIGITS)];
        let mut borrow = 0;
        for (i, digit) in digits.iter_mut().enumerate().rev() {
            let difference = digit_of(to, i) - digit_of(from, i) - borrow;
            (*digit, borrow) = (difference.rem_euclid(256) as u8, i32::from(difference < 0));
        }
        Self(digits)
    }

    /// Shortens the distance by a sixteenth, so that a part mostly fits into one page.
    #[must_use]
    pub fn shortened(self) -> Self {
        let before = std::iter::once(&0).chain(&self.0);
        let sixteenth: Vec<u8> = before.zip(&self.0).map(|(a, b)| a << 4 | b >> 4).collect();
        Self::between(&sixteenth, &self.0)
    }

    /// Twice the distance; `None` if that is beyond all keys.
    pub fn doubled(self) -> Option<Self> {
        self.after(&self.0).map(|digits| Self(digits.into()))
    }

    /// The key at this distance after another; `None` if that is beyond all keys.
    pub fn after(&self, key: &[u8]) -> Option<Bytes> {
        let (mut digits, mut carry) = (self.0.clone(), 0);
        for (i, digit) in digits.iter_mut().enumerate().rev() {
            let sum = i32::from(*digit) + digit_of(key, i) + carry;
            (*digit, carry) = ((sum % 256) as u8, sum / 256);
        }
        (carry == 0).then(|| digits.into())
    }
}

fn digit_of(key: &[u8], at: usize) -> i32 {
    key.get(at).copied().map_or(0, i32::from)
}
