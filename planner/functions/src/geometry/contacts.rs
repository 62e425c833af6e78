//! Where figures meet, and how far apart they are. The tolerances are those of PostgreSQL.

use quorate_types::simple::geometry::{TOLERANCE, descending, is_near};
use quorate_types::watchdog;

use super::figures::{Line, Path, Point, Rectangle, Segment, is_at_most, is_less};

/// A distance, with the point of one figure that is nearest to the other.
pub(super) type Nearest = (f64, Point);

/// The first of the nearest ones. NaN is farther than every number.
fn nearest(first: Nearest, others: impl IntoIterator<Item = Nearest>) -> Nearest {
    let is_nearer = |a: f64, b: f64| a < b || b.is_nan() && !a.is_nan();
    others.into_iter().fold(first, |best, next| if is_nearer(next.0, best.0) { next } else { best })
}

pub(super) fn least(distances: impl Iterator<Item = f64>) -> Option<f64> {
    distances.reduce(|a, b| descending(a, b)[1])
}

impl Line {
    pub fn has(self, point: Point) -> bool {
        is_near(self.a * point.x + self.b * point.y + self.c, 0.0)
    }

    /// Where two lines cross, unless they are parallel.
    pub fn crossing(self, other: Self) -> Option<Point> {
        let [one, two] = if self.is_vertical() { [other, self] } else { [self, other] };
        if one.is_vertical() || is_near(two.a, one.a * (two.b / one.b)) {
            return None;
        }
        let x = (one.b * two.c - two.b * one.c) / (one.a * two.b - two.a * one.b);
        let y = -(one.a * x + one.c) / one.b;
        // The sums make a negative zero positive.
        Some(Point { x: x + 0.0, y: y + 0.0 })
    }

    pub fn nearest_to(self, point: Point) -> Nearest {
        let slope = match (self.is_horizontal(), self.is_vertical()) {
            (true, _) => f64::INFINITY,
            (_, true) => 0.0,
            _ => self.b / self.a,
        };
        let foot = Self::through(point, slope).crossing(self);
        foot.map_or((f64::NAN, point), |foot| (foot.distance(point), foot))
    }

    pub fn distance(self, other: Self) -> f64 {
        if self.crossing(other).is_some() {
            return 0.0;
        }
        let is_factor = |factor: f64| !is_near(factor, 0.0) && !factor.is_nan();
        let mut pairs = [(self.a, other.a), (self.b, other.b)].into_iter();
        let ratio = pairs.find(|(a, b)| is_factor(*a) && is_factor(*b)).map_or(1.0, |(a, b)| a / b);
        (self.c - ratio * other.c).abs() / Point { x: self.a, y: self.b }.distance(Point::ORIGIN)
    }
}

impl Segment {
    pub fn has(self, point: Point) -> bool {
        is_near(point.distance(self.0) + point.distance(self.1), self.length())
    }

    pub fn crossing_line(self, line: Line) -> Option<Point> {
        let point = self.line().crossing(line).filter(|point| self.has(*point))?;
        Some([self.0, self.1].into_iter().find(|end| end.is_near(point)).unwrap_or(point))
    }

    pub fn crossing(self, other: Self) -> Option<Point> {
        watchdog::step();
        self.crossing_line(other.line()).filter(|point| other.has(*point))
    }

    pub fn nearest_to_line(self, line: Line) -> Nearest {
        let [first, second] = [self.0, self.1].map(|end| (line.nearest_to(end).0, end));
        let end = if first.0 < second.0 { first } else { second };
        self.crossing_line(line).map_or(end, |point| (0.0, point))
    }

    pub fn nearest_to(self, point: Point) -> Nearest {
        let (_, foot) = self.nearest_to_line(Line::through(point, self.cross_slope()));
        (foot.distance(point), foot)
    }

    pub fn nearest_to_segment(self, other: Self) -> Nearest {
        if let Some(point) = self.crossing(other) {
            return (0.0, point);
        }
        let [first, second] = [self.0, self.1].map(|end| (other.nearest_to(end).0, end));
        nearest(self.nearest_to(other.0), [self.nearest_to(other.1), first, second])
    }
}

impl Rectangle {
    pub fn nearest_to(self, point: Point) -> Nearest {
        let [first, others @ ..] = self.sides().map(|side| side.nearest_to(point));
        if self.has(point) { (0.0, point) } else { nearest(first, others) }
    }

    pub fn meets(self, segment: Segment) -> bool {
        self.overlaps(Self::around(&[segment.0, segment.1]))
            && (self.has(segment.0)
                || self.has(segment.1)
                || self.sides().iter().any(|side| side.crossing(segment).is_some()))
    }

    pub fn distance_to(self, segment: Segment) -> f64 {
        let to_sides = self.sides().into_iter().map(|side| side.nearest_to_segment(segment).0);
        least(to_sides).filter(|_| !self.meets(segment)).unwrap_or(0.0)
    }
}

/// How an edge crosses the positive x axis: 2 for a whole crossing, 1 for one end on it, signed by
/// its direction. `None` if it passes through the origin.
fn winding(from: Point, to: Point) -> Option<i32> {
    let is_zero = |value| is_near(value, 0.0);
    let is_positive = |value| is_less(0.0, value, TOLERANCE);
    let is_negative = |value| is_less(value, 0.0, TOLERANCE);
    if is_zero(to.y) {
        return match (is_positive(to.x), is_zero(from.y)) {
            _ if is_zero(to.x) => None,
            (true, true) => is_positive(from.x).then_some(0),
            (true, false) => Some(if is_negative(from.y) { 1 } else { -1 }),
            (false, true) => is_negative(from.x).then_some(0),
            (false, false) => Some(0),
        };
    }
    let sign = if is_positive(to.y) { 1 } else { -1 };
    let is_on_same_side = if sign < 0 { is_negative(from.y) } else { is_positive(from.y) };
    let turn = (to.x - from.x) * to.y - (to.y - from.y) * to.x;
    Some(match () {
        () if is_zero(from.y) => {
            if is_negative(from.x) {
                0
            } else {
                sign
            }
        }
        () if is_on_same_side => 0,
        () if is_at_most(0.0, to.x, TOLERANCE) && is_positive(from.x) => 2 * sign,
        () if is_negative(to.x) && is_at_most(from.x, 0.0, TOLERANCE) => 0,
        () if is_zero(turn) => return None,
        () if sign < 0 && is_negative(turn) || sign > 0 && is_positive(turn) => 0,
        () => 2 * sign,
    })
}

impl Path {
    /// Whether a point is inside the closed figure, or on its edge.
    pub fn encloses(&self, point: Point) -> bool {
        watchdog::progress(self.points.len());
        let moved = |end: Point| Point { x: end.x - point.x, y: end.y - point.y };
        let windings = self.segments().map(|edge| winding(moved(edge.0), moved(edge.1)));
        windings.sum::<Option<i32>>() != Some(0)
    }

    pub fn has(&self, point: Point) -> bool {
        if self.is_open {
            self.segments().any(|segment| segment.has(point))
        } else {
            self.encloses(point)
        }
    }

    pub fn edge_distance(&self, point: Point) -> f64 {
        least(self.segments().map(|segment| segment.nearest_to(point).0)).unwrap_or(0.0)
    }

    /// The distance of a point from a polygon.
    pub fn area_distance(&self, point: Point) -> f64 {
        if self.encloses(point) { 0.0 } else { self.edge_distance(point) }
    }

    pub fn distance(&self, other: &Self) -> Option<f64> {
        least(
            self.segments()
                .flat_map(|one| other.segments().map(move |two| one.nearest_to_segment(two).0)),
        )
    }

    fn bounds(&self) -> Rectangle {
        Rectangle::around(&self.points)
    }

    pub fn crosses(&self, other: &Self) -> bool {
        self.bounds().overlaps(other.bounds())
            && self.segments().any(|one| other.segments().any(|two| one.crossing(two).is_some()))
    }

    pub fn overlaps(&self, other: &Self) -> bool {
        self.crosses(other)
            || self.bounds().overlaps(other.bounds())
                && (self.encloses(other.points[0]) || other.encloses(self.points[0]))
    }

    /// Whether a segment is within a polygon. The edges cut it into pieces, each of which is inside
    /// or outside as a whole.
    fn holds(&self, segment: Segment) -> bool {
        let crossings = self.segments().filter_map(|edge| segment.crossing(edge));
        let corners = self.points.iter().copied().filter(|corner| segment.has(*corner));
        let mut cuts = Vec::from_iter(crossings.chain(corners).chain([segment.0, segment.1]));
        cuts.sort_by(|a, b| a.distance(segment.0).total_cmp(&b.distance(segment.0)));
        let is_within = |point| self.encloses(point) || self.segments().any(|edge| edge.has(point));
        cuts.windows(2).all(|ends| is_within(ends[0].middle(ends[1])))
    }

    pub fn contains(&self, other: &Self) -> bool {
        self.bounds().contains(other.bounds()) && other.segments().all(|edge| self.holds(edge))
    }
}
