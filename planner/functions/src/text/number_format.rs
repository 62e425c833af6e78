//! `to_char` of numbers and `to_number`. Patterns: `9`, `0`, `.`/`D`, `,`/`G`, `S`, `MI`, `PL`,
//! `SG`, `PR`, `FM`.

use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::numeric::Numeric;

use crate::call::Call;
use crate::cast::{number, of_number, of_string, string};

/// Where the sign goes.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Sign {
    /// Before the number, a blank if it is positive.
    Plain,
    /// `S` in front: `+` or `-` beside the number.
    Lead,
    /// `S` at the end.
    Trail,
    /// `MI`: a minus or a blank at the end.
    TrailMinus,
    /// `PR`: angle brackets.
    Brackets,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Element {
    /// A digit; `true`: shown even if it is a leading zero.
    Digit(bool),
    Group,
    Point,
    Text(char),
}

struct Picture {
    elements: Vec<Element>,
    sign: Sign,
    fill: bool,
}

fn picture(format: &str) -> SqlResult<Picture> {
    let mut out = Picture { elements: Vec::new(), sign: Sign::Plain, fill: true };
    let odd = || SqlError::unsupported(format_args!("the number format \"{format}\""));
    let upper = format.to_ascii_uppercase();
    let mut rest = upper.as_str();
    let mut seen_digit = false;
    // In PostgreSQL, text before a digit moves the sign and text alone has none. Neither is
    // supported.
    let mut seen_text = false;
    while let Some(c) = rest.chars().next() {
        let mut used = c.len_utf8();
        match c {
            '9' | '0' if seen_text => return Err(odd()),
            '9' | '0' => {
                seen_digit = true;
                out.elements.push(Element::Digit(c == '0'));
            }
            '.' | 'D' => out.elements.push(Element::Point),
            ',' | 'G' => out.elements.push(Element::Group),
            'S' if !rest.starts_with("SG") => {
                out.sign = if seen_digit { Sign::Trail } else { Sign::Lead };
            }
            _ if rest.starts_with("FM") => {
                out.fill = false;
                used = 2;
            }
            _ if rest.starts_with("MI") && seen_digit => {
                out.sign = Sign::TrailMinus;
                used = 2;
            }
            _ if rest.starts_with("PR") => {
                out.sign = Sign::Brackets;
                used = 2;
            }
            'B' | 'L' | 'V' | 'E' | 'R' | 'T' | 'P' | 'M' | '"' => return Err(odd()),
            _ => {
                seen_text = true;
                let written = format[format.len() - rest.len()..].chars().next();
                out.elements.push(Element::Text(written.unwrap_or(c)));
            }
        }
        rest = &rest[used..];
    }
    if !seen_digit {
        return Err(odd());
    }
    let points = out.elements.iter().filter(|e| **e == Element::Point).count();
    if points > 1 {
        return Err(SqlError::syntax("multiple decimal points"));
    }
    Ok(out)
}

/// `to_char(number, format)`
pub fn to_char(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let value = number(&v[0], call.types[0])?;
    let mut picture = picture(string(&v[1])?)?;
    if !matches!(value, Numeric::Finite { .. }) {
        return Err(SqlError::unsupported("to_char of NaN or an infinity"));
    }
    let point = picture.elements.iter().position(|e| *e == Element::Point);
    let digit = |e: &Element| matches!(e, Element::Digit(_));
    let split = point.unwrap_or(picture.elements.len());
    let whole_places = picture.elements[..split].iter().filter(|e| digit(e)).count();
    let wanted = picture.elements[split..].iter().filter(|e| digit(e)).count();
    if split + 1 == picture.elements.len() {
        picture.elements.pop();
    }
    let rounded = value.round(i32::try_from(wanted).unwrap_or(0))?;
    let (text, decimals) = float_digits(&v[0], wanted).unwrap_or_else(|| {
        let mut text = Vec::new();
        rounded.write(&mut text);
        (String::from_utf8_lossy(&text).into_owned(), wanted)
    });
    // A float keeps its sign when nothing else is left of it.
    let negative = text.starts_with('-');
    let text = text.trim_start_matches('-');
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let whole = if whole == "0" && decimals > 0 { "" } else { whole };
    let overflow = whole.len() > whole_places;
    if decimals < wanted {
        let ends_plainly = picture.elements[split + 1..].iter().all(digit);
        if !ends_plainly || !matches!(picture.sign, Sign::Plain | Sign::Lead) {
            let what = "to_char with more digits than the float has, and something behind them";
            return Err(SqlError::unsupported(what).with_hint("Cast the value to numeric."));
        }
        picture.elements.truncate(split + usize::from(overflow || decimals > 0) + decimals);
    }
    let body =
        picture.body(split, whole_places, if overflow { None } else { Some(whole) }, fraction);
    Ok(of_string(picture.signed(&body, negative)))
}

/// A float as the C library rounds it (`2.5` to `2`), and with how many decimals: no more of those
/// that are wanted than its type has digits left for.
fn float_digits(value: &Datum<'_>, wanted: usize) -> Option<(String, usize)> {
    let (value, digits_max) = match value {
        Datum::Float4(value) => (f64::from(*value), 6_usize),
        Datum::Float8(value) => (*value, 15),
        _ => return None,
    };
    let decimals = wanted.min(digits_max.saturating_sub(format!("{:.0}", value.abs()).len()));
    Some((format!("{value:.decimals$}"), decimals))
}

/// `to_number(text, format)`: input that does not match the format is refused.
pub fn to_number(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let (text, format) = (string(&v[0])?, string(&v[1])?);
    let picture = picture(format)?;
    let odd = || SqlError::unsupported(format_args!("to_number of \"{text}\" as \"{format}\""));
    let mut rest = text.trim_start_matches(' ');
    let bracket = picture.sign == Sign::Brackets && rest.starts_with('<');
    let mut negative = bracket || rest.starts_with('-');
    if negative || rest.starts_with('+') {
        rest = &rest[1..];
    }
    let has_point = picture.elements.contains(&Element::Point);
    let (mut digits, mut point) = (String::new(), false);
    for element in &picture.elements {
        let Some(next) = rest.chars().next() else { break };
        match (element, next) {
            (Element::Digit(_) | Element::Point, '0'..='9') => digits.push(next),
            (Element::Digit(_) | Element::Point, '.') if has_point && !point => {
                point = true;
                digits.push(next);
            }
            (Element::Group, ',') => {}
            // Fewer digits than places: the group is not there.
            (Element::Group, '0'..='9') => continue,
            (Element::Digit(_), '-' | '+' | '>') if !digits.is_empty() => break,
            _ => return Err(odd()),
        }
        rest = &rest[1..];
    }
    match rest.trim_end_matches(' ') {
        "" => {}
        ">" if bracket => {}
        "-" if matches!(picture.sign, Sign::Trail | Sign::TrailMinus) => negative = true,
        "+" if picture.sign == Sign::Trail => {}
        _ => return Err(odd()),
    }
    let value = Numeric::parse(&digits).map_err(|_| odd())?;
    of_number(if negative { value.neg() } else { value }, call.ret)
}

impl Picture {
    /// The digits in their places; `None` as whole part: too many of them.
    fn body(&self, split: usize, places: usize, whole: Option<&str>, fraction: &str) -> String {
        let mut out = String::new();
        let mut place = 0;
        let mut started = false;
        let mut decimal = fraction.chars();
        // The last digit of the fraction that is shown without FM: trailing zeros of 9s go with FM.
        let wanted = self.elements[split..].iter().filter(|e| matches!(e, Element::Digit(_)));
        let forced = wanted
            .enumerate()
            .filter(|(_, e)| **e == Element::Digit(true))
            .map(|(i, _)| i + 1)
            .last()
            .unwrap_or(0);
        let shown = if self.fill {
            fraction.len()
        } else {
            fraction.trim_end_matches('0').len().max(forced)
        };
        let mut at = 0;
        for (i, element) in self.elements.iter().enumerate() {
            match element {
                Element::Digit(zero) if i < split => {
                    let from_right = places - place;
                    place += 1;
                    let Some(whole) = whole else {
                        out.push('#');
                        started = true;
                        continue;
                    };
                    let c = whole.len().checked_sub(from_right).and_then(|n| whole.chars().nth(n));
                    started |= *zero || c.is_some();
                    match c {
                        Some(c) => out.push(c),
                        None if started => out.push('0'),
                        None if self.fill => out.push(' '),
                        None => {}
                    }
                }
                Element::Digit(_) => {
                    let c = decimal.next().unwrap_or('0');
                    at += 1;
                    if whole.is_none() {
                        out.push('#');
                    } else if at <= shown {
                        out.push(c);
                    }
                }
                Element::Group if i < split => match started {
                    true => out.push(','),
                    false if self.fill => out.push(' '),
                    false => {}
                },
                Element::Group => out.extend((self.fill || at <= shown).then_some(',')),
                Element::Point => out.push('.'),
                Element::Text(c) => out.push(*c),
            }
        }
        out
    }

    fn signed(&self, body: &str, negative: bool) -> String {
        let blanks = body.len() - body.trim_start_matches(' ').len();
        let (pad, digits) = body.split_at(blanks);
        let beside = |sign: &str| format!("{pad}{sign}{digits}");
        match self.sign {
            Sign::Plain if negative => beside("-"),
            Sign::Plain if self.fill => beside(" "),
            Sign::Plain => beside(""),
            Sign::Lead => beside(if negative { "-" } else { "+" }),
            Sign::Trail => format!("{body}{}", if negative { "-" } else { "+" }),
            Sign::TrailMinus if negative => format!("{body}-"),
            Sign::TrailMinus if self.fill => format!("{body} "),
            Sign::TrailMinus => body.to_owned(),
            Sign::Brackets if negative => format!("{pad}<{digits}>"),
            Sign::Brackets if self.fill => format!("{pad} {digits} "),
            Sign::Brackets => body.to_owned(),
        }
    }
}
