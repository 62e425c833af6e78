//! `cube`: a box or a point in up to 100 dimensions, and `earth`: such a point on the surface of
//! the earth. A value is kept as it is sent in binary.

use std::cmp::Ordering;

use super::Simple;
use super::geometry::{Scanned, Scanner, descending, numbers_in, write_list};
use crate::error::{SqlError, SqlResult, SqlState};

/// The dimensions that a cube has at most.
pub const DIMENSIONS_MAX: usize = 100;

/// The radius of the earth in meters.
pub const EARTH_RADIUS: f64 = 6_378_168.0;

/// The bit of the header which says that only one corner follows.
const IS_POINT: u32 = 1 << 31;

/// For each dimension, the coordinates of two opposite corners in the order in which they were
/// given.
#[derive(Debug, Clone, PartialEq)]
pub struct Cube(pub Vec<[f64; 2]>);

impl Cube {
    /// The lower and the upper coordinate of a dimension. Both are 0 in those that the cube lacks.
    pub fn extent(&self, dimension: usize) -> [f64; 2] {
        let [high, low] = self.0.get(dimension).map_or([0.0; 2], |[a, b]| descending(*a, *b));
        [low, high]
    }

    /// Whether the two corners are the same.
    pub fn is_point(&self) -> bool {
        self.0.iter().all(|[a, b]| a == b || a.is_nan() && b.is_nan())
    }

    fn corners(&self) -> impl Iterator<Item = Vec<f64>> {
        let count = if self.is_point() { 1 } else { 2 };
        (0..count).map(|corner| self.0.iter().map(|ends| ends[corner]).collect())
    }

    /// The stored bytes.
    ///
    /// # Errors
    /// `54000`
    pub fn to_bytes(&self) -> SqlResult<Vec<u8>> {
        if self.0.len() > DIMENSIONS_MAX {
            let message = format!("a cube cannot have more than {DIMENSIONS_MAX} dimensions");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let header = self.0.len() as u32 | if self.is_point() { IS_POINT } else { 0 };
        let numbers = self.corners().flatten().flat_map(f64::to_be_bytes);
        Ok(header.to_be_bytes().into_iter().chain(numbers).collect())
    }

    /// The value of stored bytes.
    ///
    /// # Errors
    /// `XX001`
    pub fn from_bytes(bytes: &[u8]) -> SqlResult<Self> {
        let damaged = || super::damaged(Simple::Cube);
        let (header, rest) = bytes.split_first_chunk().ok_or_else(damaged)?;
        let header = u32::from_be_bytes(*header);
        let count = (header & !IS_POINT) as usize;
        let second = if header & IS_POINT == 0 { count } else { 0 };
        if rest.len() != 8 * (count + second) {
            return Err(damaged());
        }
        let numbers = numbers_in(rest);
        Ok(Self((0..count).map(|at| [numbers[at], numbers[second + at]]).collect()))
    }

    /// Checks the constraints of `earth`, which is a domain in PostgreSQL.
    ///
    /// # Errors
    /// `23514`
    pub fn on_earth(self) -> SqlResult<Self> {
        let height = self.0.iter().map(|[a, _]| a * a).sum::<f64>().sqrt() / EARTH_RADIUS - 1.0;
        let checks = [
            ("not_3d", self.0.len() <= 3),
            ("not_point", self.is_point()),
            ("on_surface", height.abs() < 1e-6),
        ];
        let Some((name, _)) = checks.iter().find(|(_, holds)| !holds) else { return Ok(self) };
        let message = format!("value for domain earth violates check constraint \"{name}\"");
        Err(SqlError::new(SqlState::CHECK_VIOLATION, message))
    }
}

fn numbers(scanner: &mut Scanner<'_>) -> Scanned<Vec<f64>> {
    let mut all = vec![scanner.number()?];
    while all.len() <= DIMENSIONS_MAX && scanner.take(',') {
        all.push(scanner.number()?);
    }
    Ok(all)
}

fn corner(scanner: &mut Scanner<'_>) -> Scanned<Vec<f64>> {
    scanner.expect('(')?;
    if scanner.take(')') {
        return Ok(Vec::new());
    }
    numbers(scanner).and_then(|all| scanner.expect(')').map(|()| all))
}

fn scan(scanner: &mut Scanner<'_>) -> Scanned<Cube> {
    let is_enclosed = scanner.take('[');
    let has_brackets = is_enclosed || scanner.0.starts_with('(');
    let first = if has_brackets { corner(scanner)? } else { numbers(scanner)? };
    let has_second = has_brackets && scanner.take(',');
    let second = if has_second { corner(scanner)? } else { first.clone() };
    let is_closed = !is_enclosed || has_second && scanner.take(']');
    match is_closed
        && scanner.0.is_empty()
        && first.len() == second.len()
        && first.len() <= DIMENSIONS_MAX
    {
        true => Ok(Cube(first.into_iter().zip(second).map(<[f64; 2]>::from).collect())),
        false => Err(None),
    }
}

pub(super) fn parse(text: &str) -> SqlResult<Cube> {
    scan(&mut Scanner(text))
        .map_err(|error| error.unwrap_or_else(|| super::wrong(Simple::Cube, text)))
}

pub(super) fn write(bytes: &[u8], out: &mut Vec<u8>) -> SqlResult<()> {
    for (at, corner) in Cube::from_bytes(bytes)?.corners().enumerate() {
        write_list(&corner, [if at > 0 { ",(" } else { "(" }, ", ", ")"], out);
    }
    Ok(())
}

/// The lower coordinates, then the upper ones, then the number of dimensions. A missing coordinate
/// counts as 0, so only the others are written, behind their sign and place.
pub(super) fn key(bytes: &[u8]) -> Vec<u8> {
    let cube = Cube::from_bytes(bytes).unwrap_or(Cube(Vec::new()));
    let mut key = Vec::new();
    for side in 0..2 {
        for dimension in 0..cube.0.len() {
            let number = cube.extent(dimension)[side];
            let place = dimension as u8;
            let (head, bits) = match number.partial_cmp(&0.0) {
                Some(Ordering::Equal) => continue,
                Some(Ordering::Less) => ([0, place], !number.to_bits()),
                Some(Ordering::Greater) => ([2, !place], number.to_bits()),
                None => ([2, !place], f64::NAN.abs().to_bits()),
            };
            key.extend(head);
            key.extend(bits.to_be_bytes());
        }
        key.push(1);
    }
    key.push(cube.0.len() as u8);
    key
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_text_comes_back(text in r"\[?(\(?(-?[0-9],?){0,3}\)?,?| |é){0,3}\]?") {
            if let Ok(cube) = parse(&text) {
                let mut written = Vec::new();
                write(&cube.to_bytes().unwrap(), &mut written).unwrap();
                prop_assert_eq!(parse(std::str::from_utf8(&written).unwrap()).unwrap(), cube);
            }
        }
    }
}
