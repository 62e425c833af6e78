//! `to_char` of a number.

use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::numeric::{Numeric, out_of_range};

use super::{Anchor, Piece, Template};
use crate::call::Call;
use crate::cast::{number, of_string, string};
use crate::text::format::ordinal;

/// The width of a Roman numeral.
const ROMAN_WIDTH: usize = 15;

fn shown(value: &Numeric) -> String {
    let mut text = Vec::new();
    value.write(&mut text);
    String::from_utf8_lossy(&text).into_owned()
}

/// A float times a power of ten in its own type, and the number of digits that this has.
fn float(value: &Datum<'_>, shift: usize) -> Option<(f64, usize)> {
    let factor = 10_f64.powi(i32::try_from(shift).unwrap_or(i32::MAX));
    match value {
        Datum::Float4(value) => Some((f64::from(*value * factor as f32), 6)),
        Datum::Float8(value) => Some((*value * factor, 15)),
        _ => None,
    }
}

/// `to_char(number, template)`
pub fn to_char(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let value = number(&v[0], call.types[0])?;
    let mut template = Template::parse(string(&v[1])?)?;
    if template.has(&["EEEE"]) {
        return scientific(&value, float(&v[0], 0), &template).map(of_string);
    }
    let is_roman = template.has(&["RN"]);
    template.whole_digits += template.shift;
    let text = match float(&v[0], if is_roman { 0 } else { template.shift }) {
        Some((float, _)) if is_roman => roman(Some(float.round_ties_even() as i64)),
        None if is_roman => roman(value.round(0)?.to_i64().ok().flatten()),
        // A float is rounded as the C library does it, and shows no more digits than it has.
        Some((float, digits)) => {
            let text =
                |float: f64, decimals| format!("{float:.decimals$}").replace("inf", "Infinity");
            let left = digits.saturating_sub(text(float.abs(), 0).len());
            template.decimals = template.decimals.min(left);
            text(float, template.decimals)
        }
        None => {
            let shifted = value.mul(&Numeric::parse(&format!("1e{}", template.shift))?)?;
            check_shifted(&shifted, call.types[0])?;
            shown(&shifted.round(i32::try_from(template.decimals).unwrap_or(i32::MAX))?)
        }
    };
    Ok(of_string(Writer::new(&template, &text).write()))
}

/// PostgreSQL shifts an integer within its type. A `bigint` fails there, and an `integer` wraps.
fn check_shifted(value: &Numeric, ty: PgType) -> SqlResult<()> {
    let whole = || value.to_i64().ok().flatten();
    match ty {
        PgType::Int8 if whole().is_none() => Err(out_of_range("bigint")),
        PgType::Int4 if whole().is_none_or(|whole| i32::try_from(whole).is_err()) => {
            Err(SqlError::unsupported("shifting an integer beyond its range with V"))
        }
        _ => Ok(()),
    }
}

fn roman(value: Option<i64>) -> String {
    const NUMERALS: &str = "M CM D CD C XC L XL X IX V IV I";
    const WORTH: [i64; 13] = [1000, 900, 500, 400, 100, 90, 50, 40, 10, 9, 5, 4, 1];
    let Some(mut left) = value.filter(|value| (1..4000).contains(value)) else {
        return "#".repeat(ROMAN_WIDTH);
    };
    let mut out = String::new();
    for (numeral, worth) in NUMERALS.split(' ').zip(WORTH) {
        out.push_str(&numeral.repeat((left / worth) as usize));
        left %= worth;
    }
    out
}

/// `EEEE`, beside which only the number of decimals counts.
fn scientific(
    value: &Numeric,
    float: Option<(f64, usize)>,
    template: &Template,
) -> SqlResult<String> {
    let decimals = template.decimals.min(1000);
    if !matches!(value, Numeric::Finite { .. }) {
        return Ok(format!(" {}.{}", "#".repeat(template.whole_digits), "#".repeat(decimals + 4)));
    }
    let (mantissa, exponent) = if let Some((float, _)) = float {
        let text = format!("{float:.decimals$e}");
        let (mantissa, exponent) = text.split_once('e').unwrap_or_default();
        (mantissa.to_owned(), exponent.parse().unwrap_or(0))
    } else {
        let text = shown(value);
        let point = text.find('.').unwrap_or(text.len()).cast_signed();
        let first = text.find(|digit| ('1'..='9').contains(&digit)).map(usize::cast_signed);
        let exponent = first.map_or(0, |first| point - first - isize::from(first < point));
        let mantissa = Numeric::parse(&format!("{text}e{}", -exponent))?;
        (shown(&mantissa.round(decimals as i32)?), exponent)
    };
    let blank = if mantissa.starts_with('-') { "" } else { " " };
    Ok(format!("{blank}{mantissa}e{exponent:+03}"))
}

/// Puts the characters of a number into the places of a template.
struct Writer<'a> {
    template: &'a Template,
    /// The number without its sign, or `#` in every place if it does not fit.
    digits: Vec<u8>,
    is_negative: bool,
    /// `FM`
    is_trimmed: bool,
    /// The places before the first digit.
    padding: usize,
    /// With `FM` and a point, the last character of `digits` that is shown.
    last_shown: Option<usize>,
    anchor: Option<Anchor>,
    has_brackets: bool,
    /// The number of places after which a trailing sign stands.
    places: usize,
    is_sign_written: bool,
    /// The last place got a digit, so a group separator is shown.
    is_in_number: bool,
    place: usize,
    next_digit: usize,
    out: String,
}

impl<'a> Writer<'a> {
    fn new(template: &'a Template, text: &str) -> Self {
        let Template { whole_digits, decimals, .. } = *template;
        let is_negative = text.starts_with('-');
        let is_trimmed = template.has(&["FM"]);
        let text = text.trim_start_matches('-');
        let whole = text.find('.').unwrap_or(text.len());
        let digits = match whole > whole_digits && !template.has(&["RN"]) {
            true => format!("{}.{}", "#".repeat(whole_digits), "#".repeat(decimals)),
            false => text.to_owned(),
        };
        let padding = whole_digits.saturating_sub(whole);
        let point = digits.find('.').filter(|_| is_trimmed && template.has_point());
        let last_shown = point.map(|_| {
            let last_zero = template.zeros_end.saturating_sub(padding).min(digits.len() - 1);
            digits.rfind(|digit| digit != '0').unwrap_or(0).max(last_zero)
        });
        let has_own_sign = template.has(&["MI", "SG", "PL"]);
        let is_sign_written = match has_own_sign {
            true => template.has(&["MI", "SG"]),
            false => !is_negative && is_trimmed && template.anchor.is_none(),
        };
        let leading = usize::from(padding > 0 || !is_sign_written);
        let is_last = template.anchor == Some(Anchor::Before(whole_digits));
        Self {
            template,
            digits: digits.into_bytes(),
            is_negative,
            is_trimmed,
            padding,
            last_shown,
            anchor: if is_last { Some(Anchor::After) } else { template.anchor },
            has_brackets: template.has(&["PR"]) && (is_negative || !is_trimmed),
            places: (whole_digits + decimals + leading + usize::from(template.has_point()))
                .saturating_sub(1),
            is_sign_written,
            is_in_number: false,
            place: 0,
            next_digit: 0,
            out: String::new(),
        }
    }

    fn sign(&self) -> char {
        if self.is_negative { '-' } else { '+' }
    }

    fn blank(&mut self) {
        self.out.extend((!self.is_trimmed).then_some(' '));
    }

    fn write(mut self) -> String {
        let is_roman = self.template.has(&["RN"]);
        let number = String::from_utf8_lossy(&self.digits).into_owned();
        for piece in &self.template.pieces {
            match *piece {
                Piece::Text(text) => self.out.push(text),
                Piece::Pattern("9" | "0" | "." | "D" | "TH", _) if is_roman => {}
                Piece::Pattern("MI" | "PL" | "SG", _) if is_roman => self.blank(),
                Piece::Pattern(name @ ("9" | "0" | "." | "D"), _) => self.fill_place(name == "0"),
                Piece::Pattern("," | "G", _) if self.is_in_number => self.out.push(','),
                Piece::Pattern("MI", _) if self.is_negative => self.out.push('-'),
                Piece::Pattern("PL", _) if !self.is_negative => self.out.push('+'),
                Piece::Pattern("," | "G" | "MI" | "PL", _) => self.blank(),
                Piece::Pattern("SG", _) => self.out.push(self.sign()),
                Piece::Pattern("L", _) => self.out.push(' '),
                Piece::Pattern("RN", is_small) => {
                    let width = if self.is_trimmed { 0 } else { ROMAN_WIDTH };
                    let padded = format!("{number:>width$}");
                    self.out.push_str(&if is_small { padded.to_ascii_lowercase() } else { padded });
                }
                Piece::Pattern("TH", is_small)
                    if !self.is_negative && !self.template.has_point() =>
                {
                    let last_two = number[number.len().saturating_sub(2)..].parse();
                    let typed = if is_small { "th" } else { "TH" };
                    self.out.extend(last_two.map(|last_two| ordinal(last_two, typed)));
                }
                Piece::Pattern(..) => {}
            }
        }
        // As in PostgreSQL, the text ends at a place for which no digit is left.
        self.out.truncate(self.out.find('\0').unwrap_or(self.out.len()));
        self.out
    }

    /// Writes the next place, with the sign if it belongs before or after that.
    fn fill_place(&mut self, keeps_zero: bool) {
        let zeros_start = self.template.zeros_start;
        let is_bare_zero = zeros_start.is_none()
            && self.next_digit == 0
            && self.digits.starts_with(b"0")
            && self.template.decimals > 0;
        let ends_in_point = self.last_shown.is_some_and(|last| self.digits[last] == b'.');
        let has_begun = self.place >= self.padding || zeros_start == Some(self.place);
        if !self.is_sign_written && has_begun && (!is_bare_zero || ends_in_point) {
            self.is_sign_written = self.anchor != Some(Anchor::After);
            match self.anchor {
                Some(Anchor::After) => {}
                Some(Anchor::Before(_)) => self.out.push(self.sign()),
                None if self.has_brackets => {
                    self.out.push(if self.is_negative { '<' } else { ' ' })
                }
                None if self.is_negative => self.out.push('-'),
                None => self.blank(),
            }
        }
        self.is_in_number = false;
        if self.place >= self.padding {
            let digit = self.digits.get(self.next_digit).copied();
            let is_cut = self.last_shown.is_some_and(|last| self.next_digit > last);
            match digit {
                Some(b'.') => self.out.push('.'),
                _ if is_cut && !keeps_zero => {}
                _ if is_bare_zero && ends_in_point => self.out.push('0'),
                _ if is_bare_zero => self.blank(),
                _ => {
                    self.out.push(char::from(digit.unwrap_or(0)));
                    self.is_in_number = true;
                }
            }
            self.next_digit += usize::from(digit.is_some());
        } else if zeros_start.is_some_and(|start| start <= self.place) {
            self.out.push('0');
            self.is_in_number = true;
        } else {
            self.blank();
        }
        self.place += 1;
        if self.place == self.places && self.last_shown != Some(self.next_digit) {
            if self.is_sign_written && self.has_brackets {
                self.out.push(if self.is_negative { '>' } else { ' ' });
            } else if self.anchor == Some(Anchor::After) {
                self.out.push(self.sign());
            }
        }
    }
}
