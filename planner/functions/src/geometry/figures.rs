//! The values of the geometric types, and how they are moved, turned and converted.

use std::f64::consts::PI;

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::simple::geometry::{self, Figure, TOLERANCE, descending, is_near};
use quorate_types::{PgType, watchdog};

use crate::typed::{Argument, Outcome};

/// The points of a polygon that is made of a circle.
const POINTS_MAX: i32 = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Point {
    pub x: f64,
    pub y: f64,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Segment(pub Point, pub Point);

/// A `box`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rectangle {
    pub high: Point,
    pub low: Point,
}

/// `ax + by + c = 0`
#[derive(Debug, Clone, Copy)]
pub(super) struct Line {
    pub a: f64,
    pub b: f64,
    pub c: f64,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Circle {
    pub center: Point,
    pub radius: f64,
}

/// A `path`. As an argument it may also be any other type that is made of points.
#[derive(Debug, Clone)]
pub(super) struct Path {
    pub points: Vec<Point>,
    pub is_open: bool,
}

pub(super) struct Polygon(pub Vec<Point>);

fn unpacked(value: &Datum<'_>, ty: PgType) -> SqlResult<(Vec<f64>, bool)> {
    let figure = Figure::in_type(ty).ok_or_else(|| SqlError::internal("no geometric type"))?;
    figure.unpack(value.bytes()?)
}

fn packed(figure: Figure, points: &[Point], is_open: bool) -> SqlResult<Datum<'static>> {
    let numbers = Vec::from_iter(points.iter().flat_map(|point| [point.x, point.y]));
    Ok(figure.pack(&numbers, is_open).into())
}

impl Argument for Path {
    fn read(value: &Datum<'_>, ty: PgType) -> SqlResult<Self> {
        let (numbers, is_open) = unpacked(value, ty)?;
        let points = numbers.as_chunks().0.iter().map(|&[x, y]| Point { x, y }).collect();
        Ok(Self { points, is_open })
    }
}

/// The box around any figure but a line.
impl Argument for Rectangle {
    fn read(value: &Datum<'_>, ty: PgType) -> SqlResult<Self> {
        if Figure::in_type(ty) != Some(Figure::Circle) {
            return Ok(Self::around(&Path::read(value, ty)?.points));
        }
        let Circle { center, radius } = Circle::read(value, ty)?;
        Ok(center.square(radius))
    }
}

macro_rules! fixed {
    ($($ty:ident: [$($number:ident),*] => $value:expr,)*) => {
        $(impl Argument for $ty {
            fn read(value: &Datum<'_>, ty: PgType) -> SqlResult<Self> {
                match unpacked(value, ty)?.0[..] {
                    [$($number),*] => Ok($value),
                    _ => Err(SqlError::internal("another geometric type")),
                }
            }
        })*
    };
}

fixed! {
    Point: [x, y] => Point { x, y },
    Segment: [x, y, x2, y2] => Segment(Point { x, y }, Point { x: x2, y: y2 }),
    Line: [a, b, c] => Line { a, b, c },
    Circle: [x, y, radius] => Circle { center: Point { x, y }, radius },
}

macro_rules! outcomes {
    ($($ty:ident: |$value:ident| $datum:expr,)*) => {
        $(impl Outcome for $ty {
            fn datum(self) -> SqlResult<Datum<'static>> {
                let $value = self;
                $datum
            }
        })*
    };
}

outcomes! {
    Point: |point| packed(Figure::Point, &[point], false),
    Segment: |ends| packed(Figure::Segment, &[ends.0, ends.1], false),
    Rectangle: |corners| packed(Figure::Box, &[corners.high, corners.low], false),
    Path: |path| packed(Figure::Path, &path.points, path.is_open),
    Polygon: |polygon| packed(Figure::Polygon, &polygon.0, false),
    Line: |line| Ok(Figure::Line.pack(&[line.a, line.b, line.c], false).into()),
    Circle: |of| Ok(Figure::Circle.pack(&[of.center.x, of.center.y, of.radius], false).into()),
}

/// `a < b`, by more than a tolerance.
pub(super) fn is_less(a: f64, b: f64, tolerance: f64) -> bool {
    a + tolerance < b
}

/// `a <= b`, within a tolerance.
pub(super) fn is_at_most(a: f64, b: f64, tolerance: f64) -> bool {
    a <= b + tolerance
}

fn out_of_range(what: &str) -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("value out of range: {what}"))
}

fn checked(result: f64, [a, b]: [f64; 2]) -> SqlResult<f64> {
    match result.is_infinite() && !a.is_infinite() && !b.is_infinite() {
        true => Err(out_of_range("overflow")),
        false => Ok(result),
    }
}

fn sum(a: f64, b: f64) -> SqlResult<f64> {
    checked(a + b, [a, b])
}

pub(super) fn product(a: f64, b: f64) -> SqlResult<f64> {
    match a * b {
        0.0 if a != 0.0 && b != 0.0 => Err(out_of_range("underflow")),
        result => checked(result, [a, b]),
    }
}

pub(super) fn quotient(a: f64, b: f64) -> SqlResult<f64> {
    match a / b {
        _ if b == 0.0 && !a.is_nan() => {
            Err(SqlError::new(SqlState::DIVISION_BY_ZERO, "division by zero"))
        }
        0.0 if a != 0.0 && !b.is_infinite() => Err(out_of_range("underflow")),
        result => checked(result, [a, b]),
    }
}

impl Point {
    pub(super) const ORIGIN: Self = Self { x: 0.0, y: 0.0 };

    pub(super) fn is_near(self, other: Self) -> bool {
        let is_same = |a: f64, b: f64| a == b || a.is_nan() && b.is_nan();
        let has_nan = [self.x, self.y, other.x, other.y].into_iter().any(f64::is_nan);
        let alike = if has_nan { is_same } else { is_near };
        alike(self.x, other.x) && alike(self.y, other.y)
    }

    /// The distance, with the last digit that PostgreSQL computes.
    pub(super) fn distance(self, other: Self) -> f64 {
        watchdog::step();
        let sides = [(self.x - other.x).abs(), (self.y - other.y).abs()];
        match descending(sides[0], sides[1]) {
            _ if sides.contains(&f64::INFINITY) => f64::INFINITY,
            [long, 0.0] => long,
            [long, short] => long * (1.0 + (short / long) * (short / long)).sqrt(),
        }
    }

    pub(super) fn middle(self, other: Self) -> Self {
        Self { x: (self.x + other.x) / 2.0, y: (self.y + other.y) / 2.0 }
    }

    /// The square with this center, whose sides are so far from it.
    pub(super) fn square(self, half: f64) -> Rectangle {
        let corner = |by: f64| Self { x: self.x + by, y: self.y + by };
        Rectangle { high: corner(half), low: corner(-half) }
    }

    /// `+`, `-`, `*` or `/` of complex numbers, by a word in the name of the operator's function.
    pub(super) fn transformed(self, name: &str, by: Self) -> SqlResult<Self> {
        let Self { x, y } = self;
        let [x, y] = match name.split('_').nth(1) {
            Some("add") => [sum(x, by.x)?, sum(y, by.y)?],
            Some("sub") => [sum(x, -by.x)?, sum(y, -by.y)?],
            Some("mul") => [
                sum(product(x, by.x)?, -product(y, by.y)?)?,
                sum(product(x, by.y)?, product(y, by.x)?)?,
            ],
            _ => {
                let square = sum(product(by.x, by.x)?, product(by.y, by.y)?)?;
                let turned = [
                    sum(product(x, by.x)?, product(y, by.y)?)?,
                    sum(product(y, by.x)?, -product(x, by.y)?)?,
                ];
                [quotient(turned[0], square)?, quotient(turned[1], square)?]
            }
        };
        Ok(Self { x, y })
    }
}

impl Segment {
    pub fn length(self) -> f64 {
        self.0.distance(self.1)
    }

    pub fn slope(self) -> f64 {
        geometry::slope([self.0.x, self.0.y, self.1.x, self.1.y])
    }

    /// The slope of what is perpendicular to it.
    pub fn cross_slope(self) -> f64 {
        let Self(from, to) = self;
        match (is_near(from.x, to.x), is_near(from.y, to.y)) {
            (true, _) => 0.0,
            (_, true) => f64::INFINITY,
            _ => (from.x - to.x) / (to.y - from.y),
        }
    }

    pub fn line(self) -> Line {
        Line::through(self.0, self.slope())
    }
}

impl Line {
    pub fn through(point: Point, slope: f64) -> Self {
        let [a, b, c] = geometry::line_through(point.x, point.y, slope);
        Self { a, b, c }
    }

    pub fn is_horizontal(self) -> bool {
        is_near(self.a, 0.0)
    }

    pub fn is_vertical(self) -> bool {
        is_near(self.b, 0.0)
    }

    pub fn is_perpendicular(self, other: Self) -> bool {
        match [self, other].map(|line| (line.is_horizontal(), line.is_vertical())) {
            [(true, _), (_, is)] | [(_, is), (true, _)] => is,
            [(_, true), _] | [_, (_, true)] => false,
            _ => is_near(self.a * other.a / (self.b * other.b), -1.0),
        }
    }

    pub fn is_same(self, other: Self) -> bool {
        let pairs = [(self.a, other.a), (self.b, other.b), (self.c, other.c)];
        if pairs.iter().any(|(a, b)| a.is_nan() || b.is_nan()) {
            return pairs.iter().all(|(a, b)| a == b || a.is_nan() && b.is_nan());
        }
        let ratio = pairs.iter().find(|(_, b)| !is_near(*b, 0.0)).map_or(1.0, |(a, b)| a / b);
        pairs.iter().all(|(a, b)| is_near(*a, ratio * b))
    }
}

impl Rectangle {
    pub fn around(points: &[Point]) -> Self {
        let widened = |Self { high, low }, point: &Point| Self {
            high: Point { x: descending(high.x, point.x)[0], y: descending(high.y, point.y)[0] },
            low: Point { x: descending(low.x, point.x)[1], y: descending(low.y, point.y)[1] },
        };
        points.iter().fold(Self { high: points[0], low: points[0] }, widened)
    }

    pub fn center(self) -> Point {
        self.high.middle(self.low)
    }

    pub fn area(self) -> f64 {
        (self.high.x - self.low.x) * (self.high.y - self.low.y)
    }

    pub fn corners(self) -> [Point; 4] {
        let Self { high, low } = self;
        [low, Point { x: low.x, y: high.y }, high, Point { x: high.x, y: low.y }]
    }

    pub fn sides(self) -> [Segment; 4] {
        let [low, upper_left, high, lower_right] = self.corners();
        [
            Segment(low, upper_left),
            Segment(high, upper_left),
            Segment(low, lower_right),
            Segment(high, lower_right),
        ]
    }

    pub fn has(self, point: Point) -> bool {
        (self.low.x..=self.high.x).contains(&point.x)
            && (self.low.y..=self.high.y).contains(&point.y)
    }

    pub fn contains(self, other: Self) -> bool {
        let is_below = |a: Point, b: Point| a.x <= b.x + TOLERANCE && a.y <= b.y + TOLERANCE;
        is_below(other.high, self.high) && is_below(self.low, other.low)
    }

    pub fn overlaps(self, other: Self) -> bool {
        let reaches =
            |a: Self, b: Self| a.low.x <= b.high.x + TOLERANCE && a.low.y <= b.high.y + TOLERANCE;
        reaches(self, other) && reaches(other, self)
    }

    pub fn intersection(self, other: Self) -> Option<Self> {
        let high = Self::around(&[self.high, other.high]).low;
        let low = Self::around(&[self.low, other.low]).high;
        self.overlaps(other).then_some(Self { high, low })
    }
}

impl Circle {
    pub fn area(self) -> f64 {
        self.radius * self.radius * PI
    }

    pub fn polygon(self, count: i32) -> SqlResult<Polygon> {
        if is_near(self.radius, 0.0) {
            let message = "cannot convert circle with radius zero to polygon";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        } else if count < 2 {
            return Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "must request at least 2 points",
            ));
        } else if count > POINTS_MAX {
            return Err(SqlError::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                "too many points requested",
            ));
        }
        let point = |at: i32| {
            let angle = 2.0 * PI / f64::from(count) * f64::from(at);
            Point {
                x: self.center.x - self.radius * angle.cos(),
                y: self.center.y + self.radius * angle.sin(),
            }
        };
        quorate_types::watchdog::reserve(count as usize * size_of::<Point>());
        Ok(Polygon((0..count).map(point).collect()))
    }
}

impl Path {
    /// The segments, beginning with the one that closes the path.
    pub fn segments(&self) -> impl Iterator<Item = Segment> + Clone {
        let closing = self.points.last().zip(self.points.first()).filter(|_| !self.is_open);
        let others = self.points.windows(2).map(|ends| Segment(ends[0], ends[1]));
        closing.map(|(last, first)| Segment(*last, *first)).into_iter().chain(others)
    }

    pub fn area(&self) -> Option<f64> {
        let following = self.points.iter().cycle().skip(1);
        let pairs = self.points.iter().zip(following);
        let double = pairs.fold(0.0, |sum, (a, b)| sum + a.x * b.y - a.y * b.x);
        (!self.is_open).then(|| double.abs() / 2.0)
    }

    /// The circle around the mean of the points, at their mean distance.
    pub fn circle(&self) -> Circle {
        let mean = |of: &dyn Fn(&Point) -> f64| {
            self.points.iter().map(of).fold(0.0, |a, b| a + b) / self.points.len() as f64
        };
        let center = Point { x: mean(&|point| point.x), y: mean(&|point| point.y) };
        Circle { center, radius: mean(&|point| point.distance(center)) }
    }

    /// Whether a polygon has the same points in the same cycle, in either direction.
    pub fn is_same(&self, other: &Self) -> bool {
        let count = self.points.len();
        let follows = |start: usize, step: usize| {
            watchdog::step();
            (0..count).all(|at| self.points[at].is_near(other.points[(start + at * step) % count]))
        };
        count == other.points.len()
            && (0..count).any(|start| follows(start, 1) || follows(start, count - 1))
    }
}
