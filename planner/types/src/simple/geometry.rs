//! The geometric types. A value is kept as it is sent in binary: its numbers in eight bytes each.
//! A polygon begins with the number of its points, and a path with whether it is closed before
//! that.

use super::{Functions, Io, Kind, Order, Record, Simple, plain};
use crate::error::{SqlError, SqlResult, SqlState};
use crate::text::{parse_float8, write_float8};
use crate::{PgType, watchdog};

/// Two coordinates count as equal if they differ by no more than this.
pub const TOLERANCE: f64 = 1.0e-6;

/// A geometric type.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub enum Figure {
    /// `point`
    Point,
    /// `lseg`: its two ends
    Segment,
    /// `box`: its upper right corner, then its lower left one
    Box,
    /// `line`: the factors of `Ax + By + C = 0`
    Line,
    /// `circle`: its center and its radius
    Circle,
    /// `path`
    Path,
    /// `polygon`
    Polygon,
}

macro_rules! records {
    ($($constant:ident: $figure:ident, $name:literal, $oids:expr, $length:expr;)*) => {
        $(pub(super) const $constant: Record = Record {
            ty: Simple::Figure(Figure::$figure),
            name: $name,
            array: concat!("_", $name),
            sql_names: ($name, concat!($name, "[]")),
            oids: $oids,
            length: $length,
            kind: Kind::Own,
            order: Order::None,
            io: Io::Own(Functions {
                parse: |text| Figure::$figure.parse(text),
                write: |bytes, out| Figure::$figure.write(bytes, out),
                receive: |bytes| Figure::$figure.receive(bytes),
                send: plain,
            }),
        };)*
    };
}

records! {
    POINT: Point, "point", (600, 1017), 16;
    SEGMENT: Segment, "lseg", (601, 1018), 32;
    PATH: Path, "path", (602, 1019), -1;
    BOX: Box, "box", (603, 1020), 32;
    POLYGON: Polygon, "polygon", (604, 1027), -1;
    LINE: Line, "line", (628, 629), 24;
    CIRCLE: Circle, "circle", (718, 719), 24;
}

/// Whether two coordinates count as equal.
pub fn is_near(a: f64, b: f64) -> bool {
    a == b || (a - b).abs() <= TOLERANCE
}

/// Two coordinates, the greater one first. NaN is greater than every number.
pub fn descending(a: f64, b: f64) -> [f64; 2] {
    if a < b || b.is_nan() { [b, a] } else { [a, b] }
}

/// The slope of the line through two points.
pub fn slope([x1, y1, x2, y2]: [f64; 4]) -> f64 {
    match (is_near(x1, x2), is_near(y1, y2)) {
        (true, _) => f64::INFINITY,
        (_, true) => 0.0,
        _ => (y1 - y2) / (x1 - x2),
    }
}

/// The factors of the line with a slope through a point.
pub fn line_through(x: f64, y: f64, slope: f64) -> [f64; 3] {
    match slope {
        _ if slope.is_infinite() => [-1.0, 0.0, x],
        0.0 => [0.0, -1.0, y],
        // The sum makes a negative zero positive.
        _ => [slope, -1.0, y - slope * x + 0.0],
    }
}

/// The rest of a text that is being parsed.
pub(super) struct Scanner<'t>(pub &'t str);

/// A malformed text, or a number that is out of range.
pub(super) type Scanned<T> = Result<T, Option<SqlError>>;

impl Scanner<'_> {
    pub fn take(&mut self, mark: char) -> bool {
        let rest = self.0.trim_ascii_start().strip_prefix(mark);
        self.0 = rest.unwrap_or(self.0).trim_ascii_start();
        rest.is_some()
    }

    pub fn expect(&mut self, mark: char) -> Scanned<()> {
        if self.take(mark) { Ok(()) } else { Err(None) }
    }

    pub fn number(&mut self) -> Scanned<f64> {
        watchdog::step();
        let rest = self.0.trim_ascii_start();
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && !"+-.".contains(c));
        let (digits, rest) = rest.split_at(end.unwrap_or(rest.len()));
        self.0 = rest.trim_ascii_start();
        parse_float8(digits).map_err(|error| {
            (error.sqlstate == SqlState::NUMERIC_VALUE_OUT_OF_RANGE).then_some(error)
        })
    }

    fn point(&mut self) -> Scanned<[f64; 2]> {
        let has_bracket = self.take('(');
        let x = self.number()?;
        let y = self.expect(',').and_then(|()| self.number())?;
        if has_bracket { self.expect(')').map(|()| [x, y]) } else { Ok([x, y]) }
    }

    /// The coordinates of so many points, and whether they are in square brackets.
    fn points(&mut self, count: usize) -> Scanned<(Vec<f64>, bool)> {
        let is_open = self.take('[');
        let inside = self.0.strip_prefix('(').map(str::trim_ascii_start);
        let is_enclosed = !is_open
            && inside.is_some_and(|rest| rest.starts_with('(') || !rest.contains('('))
            && self.take('(');
        let mut numbers = Vec::new();
        for _ in 0..count {
            numbers.extend(self.point()?);
            self.take(',');
        }
        if is_open && !self.take(']') || is_enclosed {
            self.expect(')')?;
        }
        Ok((numbers, is_open))
    }

    fn circle(&mut self) -> Scanned<Vec<f64>> {
        let inside = self.0.trim_ascii_start().strip_prefix('(');
        let is_enclosed = self.take('<')
            || inside.is_some_and(|rest| rest.trim_ascii_start().starts_with('('))
                && self.take('(');
        let [x, y] = self.point()?;
        self.take(',');
        let radius = self.number()?;
        if radius < 0.0 || is_enclosed && !self.take('>') && !self.take(')') {
            return Err(None);
        }
        Ok(vec![x, y, radius])
    }

    fn line(&mut self) -> Scanned<Vec<f64>> {
        let invalid = |why| {
            let message = format!("invalid line specification: {why}");
            Err(Some(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)))
        };
        if !self.take('{') {
            let ends = <[f64; 4]>::try_from(self.points(2)?.0).map_err(|_| None)?;
            return match is_near(ends[0], ends[2]) && is_near(ends[1], ends[3]) {
                true => invalid("must be two distinct points"),
                false => Ok(line_through(ends[0], ends[1], slope(ends)).into()),
            };
        }
        let factor = |mark| self.number().and_then(|number| self.expect(mark).map(|()| number));
        let factors: Vec<f64> = [',', ',', '}'].into_iter().map(factor).collect::<Scanned<_>>()?;
        if is_near(factors[0], 0.0) && is_near(factors[1], 0.0) {
            invalid("A and B cannot both be zero")
        } else {
            Ok(factors)
        }
    }
}

/// Numbers of eight bytes each.
pub(super) fn numbers_in(bytes: &[u8]) -> Vec<f64> {
    bytes.as_chunks().0.iter().copied().map(f64::from_be_bytes).collect()
}

/// Appends numbers in brackets.
pub(super) fn write_list(numbers: &[f64], [open, separator, close]: [&str; 3], out: &mut Vec<u8>) {
    out.extend_from_slice(open.as_bytes());
    for (at, number) in numbers.iter().enumerate() {
        out.extend_from_slice(if at > 0 { separator.as_bytes() } else { b"" });
        write_float8(*number, out);
    }
    out.extend_from_slice(close.as_bytes());
}

impl Figure {
    /// The geometric type that a type is.
    pub fn in_type(ty: PgType) -> Option<Self> {
        if let PgType::Simple(Simple::Figure(figure)) = ty { Some(figure) } else { None }
    }

    /// The bytes of a value. Only a path can be open.
    pub fn pack(self, numbers: &[f64], is_open: bool) -> Vec<u8> {
        let mut bytes = Vec::from_iter((self == Self::Path).then_some(u8::from(!is_open)));
        if matches!(self, Self::Path | Self::Polygon) {
            bytes.extend(((numbers.len() / 2) as u32).to_be_bytes());
        }
        let corners;
        let numbers = match (self, numbers) {
            (Self::Box, [x1, y1, x2, y2]) => {
                let [[right, left], [top, bottom]] = [descending(*x1, *x2), descending(*y1, *y2)];
                corners = [right, top, left, bottom];
                &corners
            }
            _ => numbers,
        };
        bytes.extend(numbers.iter().flat_map(|number| number.to_be_bytes()));
        bytes
    }

    /// The numbers of a value, and whether it is an open path.
    ///
    /// # Errors
    /// `XX001`
    pub fn unpack(self, bytes: &[u8]) -> SqlResult<(Vec<f64>, bool)> {
        let ty = Simple::Figure(self);
        let head = match self {
            Self::Path => 5,
            Self::Polygon => 4,
            _ => 0,
        };
        let (count, numbers) = bytes.split_at_checked(head).ok_or_else(|| super::damaged(ty))?;
        let length = match count.last_chunk() {
            Some(count) => u32::from_be_bytes(*count) as usize * 16,
            None => ty.record().length as usize,
        };
        if numbers.is_empty() || numbers.len() != length {
            return Err(super::damaged(ty));
        }
        Ok((numbers_in(numbers), self == Self::Path && bytes[0] == 0))
    }

    fn scan(self, scanner: &mut Scanner<'_>) -> Scanned<Vec<u8>> {
        let commas = scanner.0.matches(',').count();
        let (numbers, is_open) = match self {
            Self::Point => (scanner.point()?.into(), false),
            Self::Circle => (scanner.circle()?, false),
            Self::Line => (scanner.line()?, false),
            Self::Segment | Self::Box => scanner.points(2)?,
            Self::Path | Self::Polygon if commas % 2 == 1 => scanner.points(commas.div_ceil(2))?,
            Self::Path | Self::Polygon => return Err(None),
        };
        match scanner.0.is_empty() && !(is_open && matches!(self, Self::Box | Self::Polygon)) {
            true => Ok(self.pack(&numbers, is_open)),
            false => Err(None),
        }
    }

    fn parse(self, text: &str) -> SqlResult<Vec<u8>> {
        let scanned = self.scan(&mut Scanner(text));
        scanned.map_err(|error| error.unwrap_or_else(|| super::wrong(Simple::Figure(self), text)))
    }

    fn write(self, bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
        const POINT: [&str; 3] = ["(", ",", ")"];
        let (numbers, is_open) = self.unpack(bytes)?;
        let [open, close] = match self {
            Self::Line => {
                write_list(&numbers, ["{", ",", "}"], out);
                return Ok(());
            }
            Self::Point | Self::Box => ["", ""],
            Self::Circle => ["<", ">"],
            _ if self == Self::Segment || is_open => ["[", "]"],
            _ => ["(", ")"],
        };
        out.extend_from_slice(open.as_bytes());
        for (at, part) in numbers.chunks(2).enumerate() {
            out.extend((at > 0).then_some(b','));
            write_list(part, if part.len() == 2 { POINT } else { [""; 3] }, out);
        }
        out.extend_from_slice(close.as_bytes());
        Ok(())
    }

    fn receive(self, bytes: &[u8]) -> Option<Vec<u8>> {
        let (numbers, is_open) = self.unpack(bytes).ok()?;
        match (self, &numbers[..]) {
            (Self::Circle, [_, _, radius]) if *radius < 0.0 => None,
            (Self::Line, [a, b, _]) if is_near(*a, 0.0) && is_near(*b, 0.0) => None,
            _ => Some(self.pack(&numbers, is_open)),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_text_comes_back(
            text in r"[\[(<{]{0,2}(\(?-?[0-9],[0-9]\)?,?|[0-9]| |é){0,4}[\])>}]{0,2}",
        ) {
            use Figure::{Box, Circle, Line, Path, Point, Polygon, Segment};
            for figure in [Point, Segment, Box, Line, Circle, Path, Polygon] {
                let Ok(bytes) = figure.parse(&text) else { continue };
                let mut written = Vec::new();
                figure.write(&bytes, &mut written).unwrap();
                let written = String::from_utf8(written).unwrap();
                prop_assert_eq!(&figure.parse(&written).unwrap(), &bytes);
                prop_assert_eq!(figure.receive(&bytes), Some(bytes));
            }
        }
    }
}
