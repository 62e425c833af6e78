//! Positions in the stream, PostgreSQL's LSNs (rule O3).
//!
//! The commits within one step of the clock form one transaction of the stream, a *group*. With C
//! for the group's commit, its rows lie at C − 1, C − 3 and so on, and its end at C + 2. A consumer
//! that starts at a position gets the groups whose C is not below it.

use std::fmt;
use std::str::FromStr;

use quorate_proto::Timestamp;
use serde::{Deserialize, Serialize};

/// Keeps positions positive as signed numbers after 2038.
const BIAS: u64 = 1 << 62;

/// A position.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Lsn(pub u64);

/// The commits within one step of the clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Group(u64);

impl Group {
    /// The group of a timestamp.
    pub fn of(ts: Timestamp) -> Self {
        Self(ts.0 / Timestamp::STEP)
    }

    /// The last group that a consumer has if it starts at a position.
    pub fn before(position: Lsn) -> Self {
        Self(position.0.saturating_add(BIAS).div_ceil(Timestamp::STEP) - 1)
    }

    /// The first timestamp.
    pub fn start(self) -> Timestamp {
        Timestamp(self.0 * Timestamp::STEP)
    }

    /// The last timestamp.
    pub fn last(self) -> Timestamp {
        Timestamp(self.start().0 + (Timestamp::STEP - 1))
    }

    /// The position of the commit.
    pub fn commit(self) -> Lsn {
        Lsn(self.start().0.saturating_sub(BIAS))
    }

    /// The position after the commit.
    pub fn end(self) -> Lsn {
        Lsn(self.commit().0 + 2)
    }

    /// The position of a message that so many others follow before the commit. Clients confirm a
    /// position plus one, so the messages lie two apart.
    pub fn row(self, following: u64) -> Lsn {
        Lsn(self.commit().0.saturating_sub(1 + 2 * following))
    }

    /// The number of the transaction. PostgreSQL reserves the first three.
    pub fn xid(self) -> u32 {
        (self.0 as u32).max(3)
    }
}

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:X}/{:X}", self.0 >> 32, self.0 as u32)
    }
}

impl FromStr for Lsn {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let half = |digits: &str| u32::from_str_radix(digits, 16).map(u64::from).map_err(drop);
        let (high, low) = text.split_once('/').ok_or(())?;
        Ok(Self(half(high)? << 32 | half(low)?))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_consumer_gets_a_transaction_again_until_it_has_confirmed_the_end(
            ts in BIAS + (1 << 40)..u64::MAX - 1_000,
            following in 0..1_u64 << 32,
        ) {
            let group = Group::of(Timestamp(ts));
            prop_assert!(group.start().0 <= ts && ts <= group.last().0);
            prop_assert!(Group::before(Lsn(group.row(following).0 + 1)) < group);
            prop_assert!(group.row(following + 1).0 + 1 < group.row(following).0);
            prop_assert_eq!(Group::before(group.end()), group);
            prop_assert_eq!(Group::before(Lsn(group.end().0 + 1)), group);
            prop_assert_eq!(group.end().to_string().parse(), Ok(group.end()));
        }
    }
}
