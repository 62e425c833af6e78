//! `timestamp(3)` and similar types: times whose seconds have fewer than six digits.

use crate::datetime::{DAY, Interval, POSTGRES_EPOCH_DAYS};
use crate::error::SqlResult;
use crate::keyenc::Datum;
use crate::simple::zoned_time;
use crate::{DIGITS_MAX, Moment, cell};

impl Moment {
    /// A value with so many digits, brought to them as PostgreSQL does: half away from zero, which
    /// for a timestamp is the beginning of 2000.
    pub fn round(self, value: Datum<'static>, digits: u8) -> SqlResult<Datum<'static>> {
        let epoch = match self {
            Self::Timestamp | Self::TimestampTz => i64::from(POSTGRES_EPOCH_DAYS) * DAY,
            _ => 0,
        };
        let near = |micros: i64| match micros {
            i64::MIN | i64::MAX => micros,
            _ => epoch.saturating_add(rounded(micros.saturating_sub(epoch), digits)),
        };
        Ok(match value {
            Datum::Int(micros) => Datum::Int(near(micros)),
            Datum::Interval(span) => {
                let span =
                    if let Self::Fields(fields) = self { fields.truncated(span) } else { span };
                cell::interval_datum(Interval { micros: near(span.micros), ..span })?
            }
            Datum::Bytes(bytes) => {
                let (micros, west) = zoned_time::parts(&bytes)?;
                zoned_time::bytes_of(near(micros), west).into()
            }
            other => other,
        })
    }
}

fn rounded(micros: i64, digits: u8) -> i64 {
    let unit = 10_i64.pow(u32::from(DIGITS_MAX - digits.min(DIGITS_MAX)));
    let half = if micros < 0 { -unit / 2 } else { unit / 2 };
    (micros.saturating_add(half)) / unit * unit
}

#[cfg(test)]
mod tests {
    use crate::PgType;
    use crate::text::{from_text, to_text};

    /// The expected results are PostgreSQL's.
    #[test]
    fn values_have_the_digits_of_their_type() {
        for (ty, text, expected) in [
            ("timestamp(3)", "2024-01-02 03:04:05.678901", "2024-01-02 03:04:05.679"),
            ("timestamp(0)", "2024-12-31 23:59:59.5", "2025-01-01 00:00:00"),
            ("timestamp(0)", "1999-12-31 23:59:58.5", "1999-12-31 23:59:58"),
            ("timestamp(0)", "infinity", "infinity"),
            ("time(1)", "03:04:05.65", "03:04:05.7"),
            ("time(0)", "23:59:59.9", "24:00:00"),
            ("interval(2)", "-1.005 sec", "-00:00:01.01"),
            ("interval day to minute", "1 02:03:04", "1 day 02:03:00"),
            ("interval day to hour", "1 2", "1 day 02:00:00"),
            ("interval minute to second(1)", "1:02.55", "00:01:02.6"),
            ("interval year", "14 months 3 days", "1 year"),
            ("time(2) with time zone", "03:04:05.678+02", "03:04:05.68+02"),
        ] {
            let ty = PgType::parse_display(ty).expect(ty);
            let value = from_text(text, ty).expect(text);
            assert_eq!(to_text(&value, ty).expect(text).as_deref(), Some(expected), "{ty}: {text}");
            assert_eq!(PgType::parse_display(&ty.to_string()), Some(ty));
        }
    }

    #[test]
    fn modifiers_are_postgres_own() {
        assert_eq!(PgType::parse_display("timestamp(3)").expect("a type").typmod(), 3);
        assert_eq!(PgType::parse_display("interval(3)").expect("a type").typmod(), 2_147_418_115);
    }
}
