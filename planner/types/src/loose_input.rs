//! Spellings of values that PostgreSQL refuses, and that a stored text may have.

use crate::clock_time::without_region;
use crate::datetime::with_month_first;
use crate::interval_text::read_interval;
use crate::simple::network::ungrouped_mac;
use crate::{PgType, Simple};

/// A valid spelling for the value that such a text had; `None` for any other text.
pub fn respelled(text: &str, ty: PgType) -> Option<String> {
    match ty {
        PgType::Interval => {
            let (span, _) = read_interval(text).ok().filter(|(_, has_repeat)| *has_repeat)?;
            Some(format!("{:+} months {:+} days {:+} us", span.months, span.days, span.micros))
        }
        PgType::Date | PgType::Timestamp | PgType::TimestampTz => {
            let lower = text.to_ascii_lowercase();
            let mut dates =
                lower.split_whitespace().filter(|word| word.starts_with(char::is_numeric));
            dates.find_map(|word| Some(lower.replacen(word, &with_month_first(word)?, 1)))
        }
        PgType::Time | PgType::Simple(Simple::TimeTz) => without_region(text).map(str::to_owned),
        PgType::Simple(Simple::MacAddr) => ungrouped_mac(text),
        _ => None,
    }
}
