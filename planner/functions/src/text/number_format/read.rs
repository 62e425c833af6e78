//! `to_number`. As in PostgreSQL, each pattern takes a character, even one that does not match it.

use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::numeric::Numeric;
use quorate_types::watchdog::Reported as _;

use super::{Piece, Template};
use crate::call::Call;
use crate::cast::{of_number, string};

struct Reader<'a> {
    template: &'a Template,
    text: Vec<char>,
    at: usize,
    sign: Option<char>,
    digits: String,
    /// The number of digits after the point, once that has been read.
    decimals: Option<usize>,
}

/// `to_number(text, template)`
pub fn to_number(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let template = Template::parse(string(&v[1])?)?;
    if template.has(&["EEEE", "RN", "V"]) {
        return Err(SqlError::unsupported("EEEE, RN or V in to_number"));
    } else if string(&v[1])?.is_empty() {
        return Ok(Datum::Null);
    }
    let text = string(&v[0])?.chars().reported().collect();
    let digits = String::new();
    let mut reader =
        Reader { template: &template, text, at: 0, sign: None, digits, decimals: None };
    for piece in &template.pieces {
        reader.piece(*piece);
    }
    let digits = reader.digits.trim_end_matches('.');
    let value = Numeric::parse(&format!("{}{digits}", reader.sign.unwrap_or(' ')))?;
    let decimals = reader.decimals.unwrap_or(0);
    let precision = u16::try_from(template.whole_digits + decimals).unwrap_or(u16::MAX);
    of_number(value.fitted(precision, i16::try_from(decimals).unwrap_or(i16::MAX))?, call.ret)
}

impl Reader<'_> {
    fn next(&self) -> Option<char> {
        self.text.get(self.at).copied()
    }

    /// Skips up to so many characters that are no part of a number.
    fn skip_symbols(&mut self, count: usize) {
        let next = self.text.iter().skip(self.at).take(count);
        self.at += next.take_while(|next| !"0123456789.,+-".contains(**next)).count();
    }

    fn piece(&mut self, piece: Piece) {
        let Some(next) = self.next() else { return };
        let Piece::Pattern(name, _) = piece else {
            self.at += 1;
            return;
        };
        match (name, next) {
            ("9" | "0" | "." | "D", _) => {
                self.place(matches!(name, "9" | "0"));
                self.at += 1;
            }
            ("," | "G", ',') if !self.template.has(&["FM"]) => self.at += 1,
            ("MI" | "SG", '-') | ("PL" | "SG", '+') => {
                self.sign = Some(next);
                self.at += 1;
            }
            ("L" | "MI" | "PL" | "SG", _) => self.skip_symbols(1),
            ("TH", _) if !self.template.has_point() => self.skip_symbols(2),
            _ => {}
        }
    }

    /// Reads the place of a digit or of the point, with a sign before or after it.
    fn place(&mut self, is_of_digit: bool) {
        let template = self.template;
        let has_digit =
            |reader: &Self| reader.digits.contains(|digit: char| digit.is_ascii_digit());
        let sign = |next: Option<char>| next.filter(|next| matches!(next, '+' | '-'));
        self.at += usize::from(self.next() == Some(' '));
        if self.sign.is_none() && is_of_digit && !has_digit(self) {
            let is_bracket = self.next() == Some('<') && template.has(&["PR"]);
            self.sign = if is_bracket { Some('-') } else { sign(self.next()) };
            self.at += usize::from(self.sign.is_some());
        }
        let is_read = match self.next() {
            Some('0'..='9') if self.decimals == Some(template.decimals) => return,
            Some('0'..='9') => {
                self.decimals = self.decimals.map(|count| count + 1);
                true
            }
            Some('.') if template.has_point() && self.decimals.is_none() => {
                self.decimals = Some(0);
                true
            }
            _ => false,
        };
        self.digits.extend(self.next().filter(|_| is_read));
        if self.sign.is_some() || !has_digit(self) {
            return;
        }
        match template.anchor {
            Some(_) if is_read => {
                self.sign = sign(self.text.get(self.at + 1).copied());
                self.at += usize::from(self.sign.is_some());
            }
            None if !is_read && template.has(&["MI", "PL", "SG"]) => self.sign = sign(self.next()),
            _ => {}
        }
    }
}
