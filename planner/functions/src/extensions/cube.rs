//! The extensions `cube` and `earthdistance`.

use std::cmp::Ordering;
use std::f64::consts::PI;

use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::simple::cube::{Cube, DIMENSIONS_MAX, EARTH_RADIUS};

use crate::call::Call;
use crate::geometry::Point;
use crate::registry::Registry;
use crate::typed::{Argument, Outcome, functions};

/// The radius of the earth in statute miles.
const EARTH_MILES: f64 = 3_958.747_716;

impl Argument for Cube {
    fn read(value: &Datum<'_>, _: PgType) -> SqlResult<Self> {
        Self::from_bytes(value.bytes()?)
    }
}

impl Outcome for Cube {
    fn datum(self) -> SqlResult<Datum<'static>> {
        self.to_bytes().map(Datum::from)
    }
}

pub(super) fn define(all: &mut Registry) {
    functions! { all;
        "cube(float8) cube" => |x: f64| Cube(vec![[x; 2]]);
        "cube(float8, float8) cube" => |x: f64, y: f64| Cube(vec![[x, y]]);
        "cube(float8[]) cube" =>
            |point: Vec<f64>| Cube(point.into_iter().map(|x| [x; 2]).collect());
        "cube(float8[], float8[]) cube" => |a: Vec<f64>, b: Vec<f64>| match a.len() == b.len() {
            true => Ok(Cube(a.into_iter().zip(b).map(<[f64; 2]>::from).collect())),
            false => Err(wrong_place("UR and LL arrays must be of same length")),
        };
        "cube(cube, float8) cube" => |cube: Cube, x: f64| Cube([cube.0, vec![[x; 2]]].concat());
        "cube(cube, float8, float8) cube" =>
            |cube: Cube, x: f64, y: f64| Cube([cube.0, vec![[x, y]]].concat());
        "cube_dim(cube) int4" => |cube: Cube| cube.0.len();
        "cube_is_point(cube) bool" => |cube: Cube| cube.is_point();
        "cube_size(cube) float8" => |cube: Cube| {
            cube.0.iter().map(|[a, b]| (a - b).abs()).reduce(|a, b| a * b).unwrap_or(0.0)
        };
        "cube_ll_coord(cube, int4) float8" =>
            |cube: Cube, number: i32| cube.extent(place(number))[0];
        "cube_ur_coord(cube, int4) float8" =>
            |cube: Cube, number: i32| cube.extent(place(number))[1];
        "cube_coord(cube, int4) float8" => |cube: Cube, number: i32| {
            checked(&cube, number).map(|at| cube.0[at % cube.0.len()][at / cube.0.len()])
        };
        "cube_coord_llur(cube, int4) float8" => |cube: Cube, number: i32| bound(&cube, number);
        "cube_subset(cube, int4[]) cube" => |cube: Cube, numbers: Vec<i32>| {
            let chosen = numbers.into_iter().map(|number| cube.0.get(place(number)).copied());
            chosen
                .collect::<Option<_>>()
                .map(Cube)
                .ok_or_else(|| wrong_place("Index out of bounds"))
        };
        "cube_enlarge(cube, float8, int4) cube" =>
            |cube: Cube, by: f64, count: i32| enlarged(&cube, by, count);
        "cube_union(cube, cube) cube" => |a: Cube, b: Cube| {
            Cube(extents(&a, &b).map(|[a, b]| [a[0].min(b[0]), a[1].max(b[1])]).collect())
        };
        "cube_inter(cube, cube) cube" => |a: Cube, b: Cube| {
            Cube(extents(&a, &b).map(|[a, b]| [a[0].max(b[0]), a[1].min(b[1])]).collect())
        };
        "cube_overlap(cube, cube) bool" => |a: Cube, b: Cube| gaps(&a, &b).all(|gap| gap == 0.0);
        "cube_contains(cube, cube) bool" => |a: Cube, b: Cube| contains(&a, &b);
        "cube_contained(cube, cube) bool" => |a: Cube, b: Cube| contains(&b, &a);
        "cube_distance(cube, cube) float8" => |a: Cube, b: Cube| distance(&a, &b);
        "distance_taxicab(cube, cube) float8" =>
            |a: Cube, b: Cube| gaps(&a, &b).fold(0.0, |sum, gap| sum + gap);
        "distance_chebyshev(cube, cube) float8" =>
            |a: Cube, b: Cube| gaps(&a, &b).fold(0.0, f64::max);
    }
    all.add(
        [
            "cube_eq|cube_ne|cube_lt|cube_le|cube_gt|cube_ge(cube, cube) bool",
            "cube_cmp(cube, cube) int4",
        ],
        compare,
    );
    define_earth(all);
}

fn define_earth(all: &mut Registry) {
    all.constant("earth() float8", Datum::Float8(EARTH_RADIUS));
    functions! { all;
        "sec_to_gc(float8) float8" => |chord: f64| arc(chord);
        "gc_to_sec(float8) float8" => |arc: f64| chord(arc);
        "ll_to_earth(float8, float8) earth" => |latitude: f64, longitude: f64| {
            let [north, east] = [latitude, longitude].map(f64::to_radians);
            let across = EARTH_RADIUS * north.cos();
            let point = [across * east.cos(), across * east.sin(), EARTH_RADIUS * north.sin()];
            Cube(point.map(|x| [x; 2]).into()).on_earth()
        };
        "latitude(earth) float8" =>
            |at: Cube| degrees((at.extent(2)[0] / EARTH_RADIUS).clamp(-1.0, 1.0).asin());
        "longitude(earth) float8" => |at: Cube| degrees(at.extent(1)[0].atan2(at.extent(0)[0]));
        "earth_distance(earth, earth) float8" => |a: Cube, b: Cube| arc(distance(&a, &b));
        "earth_box(earth, float8) cube" => |at: Cube, radius: f64| enlarged(&at, chord(radius), 3);
        "geo_distance(point, point) float8" => |a: Point, b: Point| miles(a, b);
    }
}

fn wrong_place(message: &str) -> SqlError {
    SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
}

/// The place of what is counted from 1.
fn place(number: i32) -> usize {
    (number as usize).wrapping_sub(1)
}

/// The place of one of a cube's coordinates.
fn checked(cube: &Cube, number: i32) -> SqlResult<usize> {
    let at = Some(place(number)).filter(|at| *at < 2 * cube.0.len());
    at.ok_or_else(|| wrong_place(&format!("cube index {number} is out of bounds")))
}

/// `~>`: the lower and the upper bound of each dimension in turn. A negative number negates it.
fn bound(cube: &Cube, number: i32) -> SqlResult<f64> {
    let at = (number.unsigned_abs() as usize)
        .checked_sub(1)
        .ok_or_else(|| wrong_place("zero cube index is not defined"))?;
    Ok(cube.extent(at / 2)[at % 2] * f64::from(number.signum()))
}

fn extents<'c>(a: &'c Cube, b: &'c Cube) -> impl Iterator<Item = [[f64; 2]; 2]> + 'c {
    (0..a.0.len().max(b.0.len())).map(|at| [a.extent(at), b.extent(at)])
}

/// The distance in each dimension.
fn gaps<'c>(a: &'c Cube, b: &'c Cube) -> impl Iterator<Item = f64> + 'c {
    extents(a, b).map(|[a, b]| (b[0] - a[1]).max(a[0] - b[1]).max(0.0))
}

fn distance(a: &Cube, b: &Cube) -> f64 {
    gaps(a, b).fold(0.0, |sum, gap| sum + gap * gap).sqrt()
}

/// The dimensions that only the outer cube has do not count.
fn contains(outer: &Cube, inner: &Cube) -> bool {
    extents(outer, inner).take(inner.0.len()).all(|[a, b]| a[0] <= b[0] && b[1] <= a[1])
}

fn enlarged(cube: &Cube, by: f64, count: i32) -> Cube {
    let wanted = if by > 0.0 { (count.max(0) as usize).min(DIMENSIONS_MAX) } else { 0 };
    let widened = |at| match cube.extent(at) {
        [low, high] if low - by > high + by => [((low - by) + (high + by)) / 2.0; 2],
        [low, high] => [low - by, high + by],
    };
    Cube((0..cube.0.len().max(wanted)).map(widened).collect())
}

/// Compares the dimensions that both have, then the others with 0, and then their numbers.
fn compare(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let [a, b] = [Cube::from_bytes(v[0].bytes()?)?, Cube::from_bytes(v[1].bytes()?)?];
    let all = Vec::from_iter(extents(&a, &b));
    let parts = <[_; 2]>::from(all.split_at(a.0.len().min(b.0.len())));
    let sides = parts.into_iter().flat_map(|part| [(part, 0), (part, 1)]);
    let mut orders = sides.flat_map(|(part, side)| {
        part.iter().filter_map(move |[a, b]| a[side].partial_cmp(&b[side]))
    });
    let order = orders.find(|order| order.is_ne()).unwrap_or(a.0.len().cmp(&b.0.len()));
    let test = match call.name {
        "cube_eq" => Ordering::is_eq,
        "cube_ne" => Ordering::is_ne,
        "cube_lt" => Ordering::is_lt,
        "cube_le" => Ordering::is_le,
        "cube_gt" => Ordering::is_gt,
        "cube_ge" => Ordering::is_ge,
        _ => return Ok(Datum::Int(order as i64)),
    };
    Ok(Datum::Bool(test(order)))
}

fn degrees(radians: f64) -> f64 {
    radians / (PI / 180.0)
}

/// The way along the surface, for a straight distance.
fn arc(chord: f64) -> f64 {
    2.0 * EARTH_RADIUS * within(chord / (2.0 * EARTH_RADIUS), 1.0).asin()
}

fn chord(arc: f64) -> f64 {
    2.0 * EARTH_RADIUS * within(arc / (2.0 * EARTH_RADIUS), PI / 2.0).sin()
}

/// The nearest number from 0 to `most`. NaN is greater than every number.
fn within(number: f64, most: f64) -> f64 {
    if number.is_nan() { most } else { number.clamp(0.0, most) }
}

/// The way between two points of longitude and latitude.
fn miles(a: Point, b: Point) -> f64 {
    let [east_a, north_a, east_b, north_b] =
        [a.x, a.y, b.x, b.y].map(|angle| angle / 360.0 * (2.0 * PI));
    let east = (east_a - east_b).abs();
    let east = if east > PI { 2.0 * PI - east } else { east };
    let [along, across] = [(north_a - north_b).abs(), east].map(|angle| (angle / 2.0).sin());
    let half = (along * along + north_a.cos() * north_b.cos() * across * across).sqrt();
    2.0 * EARTH_MILES * half.clamp(0.0, 1.0).asin()
}
