//! Numbers and names of months that are a date: what each of them means depends on those before it
//! and on the order of the session's `DateStyle`, as in PostgreSQL.

use crate::style::{self, DateOrder};

/// The date fields parsed so far.
#[derive(Default)]
pub(super) struct Fields {
    /// The year, and whether it had at most two digits and so belongs to the century around 2000.
    year: Option<(i64, bool)>,
    month: Option<i64>,
    day: Option<i64>,
    month_is_named: bool,
}

impl Fields {
    /// The name of a month; `None` if there is one already.
    pub fn month(&mut self, month: i64) -> Option<()> {
        if let Some(before) = self.month {
            if self.month_is_named || self.day.is_some() {
                return None;
            }
            // What was taken for the month is the day.
            self.day = Some(before);
        }
        self.month = Some(month);
        self.month_is_named = true;
        Some(())
    }

    /// The next number; `None` if it is none, or one too many.
    pub fn number(&mut self, digits: &str) -> Option<()> {
        if digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_digit()) {
            return None;
        }
        let value: i64 = digits.parse().ok()?;
        let order = style::current().dates.order;
        let (long, short) = (digits.len() >= 3, digits.len() <= 2);
        let looks_like_a_year = long || order == DateOrder::Ymd;
        match (self.year, self.month, self.day) {
            (None, None, None) if looks_like_a_year => self.year = Some((value, short)),
            (None, None, None) if order == DateOrder::Dmy => self.day = Some(value),
            (None, None, None) | (Some(_), None, None) | (None, None, Some(_)) => {
                self.month = Some(value);
            }
            (None, Some(_), None) if self.month_is_named && looks_like_a_year => {
                self.year = Some((value, short));
            }
            (Some((day, true)), Some(_), None) if self.month_is_named && long => {
                // `8 Jan 1999` where years come first.
                self.day = Some(day);
                self.year = Some((value, false));
            }
            (_, Some(_), None) => self.day = Some(value),
            (None, Some(_), Some(_)) => self.year = Some((value, short)),
            _ => return None,
        }
        Some(())
    }

    /// Year, month and day, if all are there. A short year is near the present, unless it is BC.
    pub fn date(&self, is_bc: bool) -> Option<(i64, i64, i64)> {
        let year = match self.year? {
            (year, _) if is_bc => year,
            (year, true) if year < 70 => year + 2000,
            (year, true) => year + 1900,
            (year, false) => year,
        };
        Some((year, self.month?, self.day?))
    }
}

/// A date without separators: `20240201`, `240201`.
pub(super) fn run_together(digits: &str, is_bc: bool) -> Option<(i64, i64, i64)> {
    if digits.len() < 6 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let (year, rest) = digits.split_at(digits.len() - 4);
    let mut fields =
        Fields { month: rest[..2].parse().ok(), day: rest[2..].parse().ok(), ..Fields::default() };
    fields.number(year)?;
    fields.date(is_bc)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::datetime::parse_date;
    use crate::style::{DateStyle, FormatSettings};
    use crate::text::to_text;
    use crate::{PgType, text};

    fn read(order: DateOrder, input: &str) -> Option<String> {
        let dates = DateStyle { order, ..DateStyle::default() };
        let days = style::with(FormatSettings { dates, ..FormatSettings::default() }, || {
            parse_date(input)
        });
        let value = crate::keyenc::Datum::Int(days.ok()?.into());
        to_text(&value, PgType::Date).expect("text")
    }

    /// As PostgreSQL 15 reads them.
    #[test]
    fn the_order_decides_what_numbers_mean() {
        use DateOrder::{Dmy, Mdy, Ymd};
        for (input, by_order) in [
            ("01/02/2024", [Some("2024-01-02"), Some("2024-02-01"), None]),
            ("01-02-03", [Some("2003-01-02"), Some("2003-02-01"), Some("2001-02-03")]),
            ("2024-01-02", [Some("2024-01-02"); 3]),
            ("8 Jan 1999", [Some("1999-01-08"); 3]),
            ("08-Jan-1999", [Some("1999-01-08"); 3]),
            ("Jan 8 1999", [Some("1999-01-08"); 3]),
            ("Jan-08-1999", [Some("1999-01-08"); 3]),
            ("13/02/2024", [None, Some("2024-02-13"), None]),
            ("990108", [Some("1999-01-08"); 3]),
        ] {
            let read = [Mdy, Dmy, Ymd].map(|order| read(order, input));
            let read = read.each_ref().map(Option::as_deref);
            assert_eq!(read, by_order, "{input}");
        }
        assert!(text::from_text("1 Jan Feb 2000", PgType::Date).is_err());
    }
}
