//! Newtypes for ids and timestamps. On the wire they are plain numbers and bytes; inside they
//! never mix.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use uhlc::NTP64;

macro_rules! number_id {
    ($(#[$doc:meta])* $name:ident, $prefix:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        #[derive(serde::Serialize, serde::Deserialize)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
    };
}

number_id!(
    /// A process with storage; 0 is never given out.
    NodeId,
    "n"
);

impl NodeId {
    /// The bits of a session's process id that name its node.
    pub const PID_BITS: u32 = 13;

    /// The value of those bits. No two members of a cluster have the same.
    pub fn in_pids(self) -> u64 {
        self.0 % (1 << Self::PID_BITS)
    }
}

number_id!(
    /// A range, that is a Raft group; 0 is never given out.
    RangeId,
    "r"
);
number_id!(
    /// A replica of a range; never reused (rule L7).
    PeerId,
    "p"
);

/// A 128-bit transaction id. Ids are random and carry no order in time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct TxnId(pub u128);

impl TxnId {
    /// The 16 big-endian bytes that travel.
    pub fn to_bytes(self) -> Bytes {
        Bytes::copy_from_slice(&self.0.to_be_bytes())
    }

    /// `None` unless there are exactly 16 bytes.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Some(Self(u128::from_be_bytes(bytes.try_into().ok()?)))
    }
}

impl fmt::Display for TxnId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "t{:x}", self.0)
    }
}

impl fmt::Debug for TxnId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A reading of a node's hybrid logical clock (rule T1): the bits of an [`NTP64`]. The upper 32
/// bits are seconds since 1970, the lower 32 bits a binary fraction of a second. 0 means *none*.
///
/// The field is the plain number that messages and stored records carry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// Before every reading of a clock.
    pub const ZERO: Self = Self(0);
    /// After every reading of a clock.
    pub const MAX: Self = Self(u64::MAX);
    /// The distance between two readings of a clock, about 60 ns. The stream of changes numbers
    /// its positions with what lies between them (rule O3).
    pub const STEP: u64 = 256;

    /// The timestamp for a time since 1970. The seconds saturate in the year 2106, where
    /// [`NTP64`] would panic.
    pub fn from_duration(since_1970: Duration) -> Self {
        let secs = since_1970.as_secs().min(u32::MAX.into());
        NTP64::from(Duration::new(secs, since_1970.subsec_nanos())).into()
    }

    /// The time since 1970, rounded down to a nanosecond.
    pub fn to_duration(self) -> Duration {
        let rounded_up = NTP64::from(self).to_duration();
        if self.is_whole_nanoseconds() { rounded_up } else { rounded_up - Duration::from_nanos(1) }
    }

    /// The microseconds since 1970, as SQL stores a `timestamptz`.
    pub fn to_micros(self) -> i64 {
        i64::try_from(self.to_duration().as_micros()).unwrap_or(i64::MAX)
    }

    /// Whether the fraction is a multiple of 2⁻⁹ s: 10⁹ has nine factors of two.
    fn is_whole_nanoseconds(self) -> bool {
        self.0.trailing_zeros() >= 32 - 9
    }

    /// The bound `self + span` of a window. A bound is compared with, never stored as an event's
    /// time (rule T1).
    pub fn bound_after(self, span: Duration) -> Self {
        Self(self.0.saturating_add(Self::from_duration(span).0))
    }

    /// The bound `self − span` of a window.
    pub fn bound_before(self, span: Duration) -> Self {
        Self(self.0.saturating_sub(Self::from_duration(span).0))
    }

    /// The least timestamp above this one: where a version that starts after it is looked for.
    pub fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Whether this is no reading at all.
    pub fn is_zero(self) -> bool {
        self.0 == 0
    }
}

impl From<NTP64> for Timestamp {
    fn from(time: NTP64) -> Self {
        Self(time.as_u64())
    }
}

impl From<Timestamp> for NTP64 {
    fn from(timestamp: Timestamp) -> Self {
        Self(timestamp.0)
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "@{}.{:08x}", NTP64::from(*self).as_secs(), self.0 & 0xffff_ffff)
    }
}

impl fmt::Debug for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn timestamp_survives_duration_within_a_nanosecond(secs in 0u64..4_000_000_000,
                                                           nanos in 0u32..1_000_000_000) {
            let d = Duration::new(secs, nanos);
            let back = Timestamp::from_duration(d).to_duration();
            prop_assert!(back <= d && d - back <= Duration::from_nanos(1));
        }

        #[test]
        fn timestamp_rounds_down_to_a_nanosecond(bits in any::<u64>(), zeros in 0u32..34) {
            let bits = bits << zeros;
            let nanos = (u128::from(bits) * 1_000_000_000) >> 32;
            prop_assert_eq!(Timestamp(bits).to_duration().as_nanos(), nanos);
        }

        #[test]
        fn txn_id_survives_bytes(n in any::<u128>()) {
            prop_assert_eq!(TxnId::from_bytes(&TxnId(n).to_bytes()), Some(TxnId(n)));
        }
    }

    /// Timestamps are stored and sent, so these values must not change with a release of `uhlc`.
    #[test]
    fn durations_convert_to_fixed_timestamps() {
        let cases = [
            (0, 0, 0x0000_0000_0000_0000),
            (0, 1, 0x0000_0000_0000_0004),
            (0, 250_000_000, 0x0000_0000_4000_0000),
            (1, 999_999_999, 0x0000_0001_ffff_fffb),
            (1_798_286_207, 123_456_789, 0x6b2f_ab7f_1f9a_dd37),
            (4_294_967_295, 999_999_999, 0xffff_ffff_ffff_fffb),
            (4_294_967_296, 500_000_000, 0xffff_ffff_8000_0000),
            (18_446_744_073_709_551_615, 0, 0xffff_ffff_0000_0000),
        ];
        for (secs, nanos, bits) in cases {
            assert_eq!(Timestamp::from_duration(Duration::new(secs, nanos)).0, bits);
        }
    }

    #[test]
    fn timestamps_convert_to_fixed_durations_and_text() {
        let cases = [
            (0x0000_0000_0000_0000, 0, 0, "@0.00000000"),
            (0x0000_0000_0000_0001, 0, 0, "@0.00000001"),
            (0x0000_0000_0000_0005, 0, 1, "@0.00000005"),
            (0x0000_0000_0040_0000, 0, 976_562, "@0.00400000"),
            (0x0000_0000_0080_0000, 0, 1_953_125, "@0.00800000"),
            (0x0000_0000_0080_0001, 0, 1_953_125, "@0.00800001"),
            (0x0000_0001_8000_0000, 1, 500_000_000, "@1.80000000"),
            (0x6b2f_ab7f_1f9a_dd37, 1_798_286_207, 123_456_788, "@1798286207.1f9add37"),
            (0xffff_ffff_ffff_ffff, 4_294_967_295, 999_999_999, "@4294967295.ffffffff"),
        ];
        for (bits, secs, nanos, text) in cases {
            assert_eq!(Timestamp(bits).to_duration(), Duration::new(secs, nanos));
            assert_eq!(Timestamp(bits).to_string(), text);
        }
    }

    #[test]
    fn txn_id_refuses_other_lengths() {
        assert_eq!(TxnId::from_bytes(&[0; 15]), None);
        assert_eq!(TxnId::from_bytes(&[0; 17]), None);
    }
}
