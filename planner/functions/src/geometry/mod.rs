//! The functions of the geometric types. Those behind operators have PostgreSQL's names, by which
//! the binder finds them in `pg_operator`.

mod contacts;
mod figures;

use std::f64::consts::SQRT_2;

use quorate_types::error::{SqlError, SqlResult, SqlState};
use quorate_types::keyenc::Datum;
use quorate_types::simple::geometry::{Figure, TOLERANCE, is_near};

pub(crate) use self::figures::Point;
use self::figures::{
    Circle, Line, Path, Polygon, Rectangle, Segment, is_at_most, is_less, product, quotient,
};
use crate::call::Call;
use crate::registry::Registry;
use crate::typed::{Argument, Outcome, functions};

/// The function of a subscript, as in `p[0]`.
pub const SUBSCRIPT: &str = "pg_figure_part";

pub(crate) fn define(all: &mut Registry) {
    [
        conversions,
        measures,
        orders,
        transformations,
        distances,
        relations_of_areas,
        relations_of_lines,
    ]
    .iter()
    .for_each(|define| define(all));
}

fn invalid(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn part<T: Copy>(all: &[T], place: i32) -> Option<T> {
    all.get(usize::try_from(place).ok()?).copied()
}

fn conversions(all: &mut Registry) {
    functions! { all;
        "point(float8, float8) point" => |x: f64, y: f64| Point { x, y };
        ["point|center|box_center(box) point", "point|lseg_center(lseg) point"] =>
            |ends: Segment| ends.0.middle(ends.1);
        "point|center|circle_center(circle) point" => |circle: Circle| circle.center;
        "point|poly_center(polygon) point" => |polygon: Path| polygon.circle().center;
        "box(point, point) box" => |high: Point, low: Point| Rectangle { high, low };
        ["box(point) box", "box(polygon) box"] => |bounds: Rectangle| bounds;
        "box(circle) box" => |circle: Circle| circle.center.square(circle.radius / SQRT_2);
        "bound_box(box, box) box" =>
            |a: Rectangle, b: Rectangle| Rectangle::around(&[a.high, a.low, b.high, b.low]);
        "lseg(point, point) lseg" => |from: Point, to: Point| Segment(from, to);
        "lseg|diagonal(box) lseg" => |corners: Segment| corners;
        "line(point, point) line" => |from: Point, to: Point| match from.is_near(to) {
            true => Err(invalid("invalid line specification: must be two distinct points")),
            false => Ok(Segment(from, to).line()),
        };
        "circle(point, float8) circle" => |center: Point, radius: f64| Circle { center, radius };
        "circle(box) circle" =>
            |of: Rectangle| Circle { center: of.center(), radius: of.center().distance(of.high) };
        "circle(polygon) circle" => |polygon: Path| polygon.circle();
        "polygon(box) polygon" => |of: Rectangle| Polygon(of.corners().into());
        "polygon(circle) polygon" => |circle: Circle| circle.polygon(12);
        "polygon(int4, circle) polygon" => |count: i32, circle: Circle| circle.polygon(count);
        "polygon(path) polygon" => |path: Path| match path.is_open {
            true => Err(invalid("open path cannot be converted to polygon")),
            false => Ok(Polygon(path.points)),
        };
        ["path(polygon) path", "pclose(path) path"] => |path: Path| Path { is_open: false, ..path };
        "popen(path) path" => |path: Path| Path { is_open: true, ..path };
        "pg_figure_part(point, int4) float8" => |of: Point, at: i32| part(&[of.x, of.y], at);
        "pg_figure_part(line, int4) float8" => |of: Line, at: i32| part(&[of.a, of.b, of.c], at);
        ["pg_figure_part(box, int4) point", "pg_figure_part(lseg, int4) point"] =>
            |of: Path, at: i32| part(&of.points, at);
    }
}

fn measures(all: &mut Registry) {
    functions! { all;
        "area(box) float8" => |of: Rectangle| of.area();
        "area(circle) float8" => |of: Circle| of.area();
        "area(path) float8" => |of: Path| of.area();
        "width(box) float8" => |of: Rectangle| of.high.x - of.low.x;
        "height(box) float8" => |of: Rectangle| of.high.y - of.low.y;
        "radius(circle) float8" => |of: Circle| of.radius;
        "diameter(circle) float8" => |of: Circle| 2.0 * of.radius;
        "length|lseg_length(lseg) float8" => |of: Segment| of.length();
        "length|path_length(path) float8" =>
            |of: Path| of.segments().fold(0.0, |sum, segment| sum + segment.length());
        ["npoints|path_npoints(path) int4", "npoints|poly_npoints(polygon) int4"] =>
            |of: Path| of.points.len();
        "isopen(path) bool" => |of: Path| of.is_open;
        "isclosed(path) bool" => |of: Path| !of.is_open;
        "slope(point, point) float8" => |from: Point, to: Point| Segment(from, to).slope();
    }
}

/// The last word of a function's name.
fn relation(call: &Call<'_>) -> &'static str {
    call.name.rsplit('_').next().unwrap_or_default()
}

/// `<` and its like, which compare areas, lengths or numbers of points.
fn compare_sizes(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let ty = call.types[0];
    let size = |value| match Figure::in_type(ty) {
        Some(Figure::Box) => Rectangle::read(value, ty).map(Rectangle::area),
        Some(Figure::Circle) => Circle::read(value, ty).map(Circle::area),
        Some(Figure::Segment) => Segment::read(value, ty).map(Segment::length),
        _ => Path::read(value, ty).map(|path| path.points.len() as f64),
    };
    let [a, b] = [size(&v[0])?, size(&v[1])?];
    Ok(Datum::Bool(match relation(call) {
        "lt" => is_less(a, b, TOLERANCE),
        "le" => is_at_most(a, b, TOLERANCE),
        "gt" => is_less(b, a, TOLERANCE),
        "ge" => is_at_most(b, a, TOLERANCE),
        "eq" => is_near(a, b),
        _ => a != b && (a - b).abs() > TOLERANCE,
    }))
}

/// `<<` and its like, which compare the boxes around two figures.
fn compare_places(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let [a, b] = [Rectangle::read(&v[0], call.types[0])?, Rectangle::read(&v[1], call.types[1])?];
    let tolerance = if call.name.starts_with("poly") { 0.0 } else { TOLERANCE };
    Ok(Datum::Bool(match call.name.split_once('_').unwrap_or_default().1 {
        "left" => is_less(a.high.x, b.low.x, tolerance),
        "right" => is_less(b.high.x, a.low.x, tolerance),
        "below" => is_less(a.high.y, b.low.y, tolerance),
        "above" => is_less(b.high.y, a.low.y, tolerance),
        "overleft" => is_at_most(a.high.x, b.high.x, tolerance),
        "overright" => is_at_most(b.low.x, a.low.x, tolerance),
        "overbelow" => is_at_most(a.high.y, b.high.y, tolerance),
        "overabove" => is_at_most(b.low.y, a.low.y, tolerance),
        "below_eq" => is_at_most(a.high.y, b.low.y, tolerance),
        _ => is_at_most(b.high.y, a.low.y, tolerance),
    }))
}

fn orders(all: &mut Registry) {
    const SIDES: &str = "left right below above overleft overright overbelow overabove";
    let mut add = |(prefix, ty): (&str, &str), relations: &str, code| {
        relations
            .split(' ')
            .for_each(|word| all.add(format!("{prefix}_{word}({ty}, {ty}) bool"), code));
    };
    add(("box", "box"), "lt le gt ge eq", compare_sizes);
    add(("circle", "circle"), "lt le gt ge eq ne", compare_sizes);
    add(("lseg", "lseg"), "lt le gt ge", compare_sizes);
    add(("path_n", "path"), "lt le gt ge eq", compare_sizes);
    add(("point", "point"), "left right below above", compare_places);
    add(("box", "box"), "below_eq above_eq", compare_places);
    for names in [("box", "box"), ("circle", "circle"), ("poly", "polygon")] {
        add(names, SIDES, compare_places);
    }
}

/// `+`, `-`, `*` and `/` with a point.
fn transform(call: &Call<'_>, v: &[Datum<'_>]) -> SqlResult<Datum<'static>> {
    let by = Point::read(&v[1], call.types[1])?;
    let Path { points, is_open } = Path::read(&v[0], call.ret)?;
    let points: Vec<Point> =
        points.iter().map(|point| point.transformed(call.name, by)).collect::<SqlResult<_>>()?;
    match Figure::in_type(call.ret) {
        Some(Figure::Point) => points[0].datum(),
        Some(Figure::Box) => Rectangle { high: points[0], low: points[1] }.datum(),
        Some(Figure::Circle) => {
            let radius = Circle::read(&v[0], call.ret)?.radius;
            let radius = match call.name {
                "circle_mul_pt" => product(radius, by.distance(Point::ORIGIN))?,
                "circle_div_pt" => quotient(radius, by.distance(Point::ORIGIN))?,
                _ => radius,
            };
            Circle { center: points[0], radius }.datum()
        }
        _ => Path { points, is_open }.datum(),
    }
}

fn transformations(all: &mut Registry) {
    for word in ["add", "sub", "mul", "div"] {
        for (ty, suffix) in [("point", ""), ("box", ""), ("circle", "_pt"), ("path", "_pt")] {
            all.add(format!("{ty}_{word}{suffix}({ty}, point) {ty}"), transform);
        }
    }
    functions! { all;
        "path_add(path, path) path" => |a: Path, b: Path| {
            (a.is_open && b.is_open).then(|| Path { points: [a.points, b.points].concat(), ..a })
        };
    }
}

/// The distance from a circle, given that from its center.
fn beyond(circle: Circle, distance: f64) -> f64 {
    if distance < circle.radius { 0.0 } else { distance - circle.radius }
}

fn found((distance, point): contacts::Nearest) -> Option<Point> {
    (!distance.is_nan()).then_some(point)
}

fn distances(all: &mut Registry) {
    functions! { all;
        "point_distance(point, point) float8" => |a: Point, b: Point| a.distance(b);
        "box_distance(box, box) float8" =>
            |a: Rectangle, b: Rectangle| a.center().distance(b.center());
        "circle_distance(circle, circle) float8" => |a: Circle, b: Circle| {
            beyond(Circle { radius: a.radius + b.radius, ..a }, a.center.distance(b.center))
        };
        "line_distance(line, line) float8" => |a: Line, b: Line| a.distance(b);
        "lseg_distance(lseg, lseg) float8" => |a: Segment, b: Segment| a.nearest_to_segment(b).0;
        "path_distance(path, path) float8" => |a: Path, b: Path| a.distance(&b);
        "poly_distance(polygon, polygon) float8" =>
            |a: Path, b: Path| if a.overlaps(&b) { Some(0.0) } else { a.distance(&b) };
        "dist_pb(point, box) float8" => |point: Point, of: Rectangle| of.nearest_to(point).0;
        "dist_bp(box, point) float8" => |of: Rectangle, point: Point| of.nearest_to(point).0;
        "dist_pl(point, line) float8" => |point: Point, of: Line| of.nearest_to(point).0;
        "dist_lp(line, point) float8" => |of: Line, point: Point| of.nearest_to(point).0;
        "dist_ps(point, lseg) float8" => |point: Point, of: Segment| of.nearest_to(point).0;
        "dist_sp(lseg, point) float8" => |of: Segment, point: Point| of.nearest_to(point).0;
        "dist_pc(point, circle) float8" =>
            |point: Point, of: Circle| beyond(of, point.distance(of.center));
        "dist_cpoint(circle, point) float8" =>
            |of: Circle, point: Point| beyond(of, point.distance(of.center));
        "dist_ppath(point, path) float8" => |point: Point, of: Path| of.edge_distance(point);
        "dist_pathp(path, point) float8" => |of: Path, point: Point| of.edge_distance(point);
        "dist_ppoly(point, polygon) float8" => |point: Point, of: Path| of.area_distance(point);
        "dist_polyp(polygon, point) float8" => |of: Path, point: Point| of.area_distance(point);
        "dist_cpoly(circle, polygon) float8" =>
            |a: Circle, b: Path| beyond(a, b.area_distance(a.center));
        "dist_polyc(polygon, circle) float8" =>
            |a: Path, b: Circle| beyond(b, a.area_distance(b.center));
        "dist_sl(lseg, line) float8" => |a: Segment, b: Line| a.nearest_to_line(b).0;
        "dist_ls(line, lseg) float8" => |a: Line, b: Segment| b.nearest_to_line(a).0;
        "dist_sb(lseg, box) float8" => |a: Segment, b: Rectangle| b.distance_to(a);
        "dist_bs(box, lseg) float8" => |a: Rectangle, b: Segment| a.distance_to(b);
        "close_pb(point, box) point" => |point: Point, of: Rectangle| found(of.nearest_to(point));
        "close_pl(point, line) point" => |point: Point, of: Line| found(of.nearest_to(point));
        "close_ps(point, lseg) point" => |point: Point, of: Segment| found(of.nearest_to(point));
    }
}

fn circle_contains(outer: Circle, inner: Circle) -> bool {
    is_at_most(outer.center.distance(inner.center), outer.radius - inner.radius, TOLERANCE)
}

fn relations_of_areas(all: &mut Registry) {
    functions! { all;
        "point_eq(point, point) bool" => |a: Point, b: Point| a.is_near(b);
        "point_ne(point, point) bool" => |a: Point, b: Point| !a.is_near(b);
        "box_overlap(box, box) bool" => |a: Rectangle, b: Rectangle| a.overlaps(b);
        "box_contain(box, box) bool" => |a: Rectangle, b: Rectangle| a.contains(b);
        "box_contained(box, box) bool" => |a: Rectangle, b: Rectangle| b.contains(a);
        "box_intersect(box, box) box" => |a: Rectangle, b: Rectangle| a.intersection(b);
        "box_contain_pt(box, point) bool" => |of: Rectangle, point: Point| of.has(point);
        "on_pb(point, box) bool" => |point: Point, of: Rectangle| of.has(point);
        "circle_same(circle, circle) bool" => |a: Circle, b: Circle| {
            (is_near(a.radius, b.radius) || a.radius.is_nan() && b.radius.is_nan())
                && a.center.is_near(b.center)
        };
        "circle_overlap(circle, circle) bool" => |a: Circle, b: Circle| {
            is_at_most(a.center.distance(b.center), a.radius + b.radius, TOLERANCE)
        };
        "circle_contain(circle, circle) bool" => |a: Circle, b: Circle| circle_contains(a, b);
        "circle_contained(circle, circle) bool" => |a: Circle, b: Circle| circle_contains(b, a);
        "circle_contain_pt(circle, point) bool" =>
            |of: Circle, point: Point| of.center.distance(point) <= of.radius;
        "pt_contained_circle(point, circle) bool" =>
            |point: Point, of: Circle| of.center.distance(point) <= of.radius;
        "poly_same(polygon, polygon) bool" => |a: Path, b: Path| a.is_same(&b);
        "poly_overlap(polygon, polygon) bool" => |a: Path, b: Path| a.overlaps(&b);
        "poly_contain(polygon, polygon) bool" => |a: Path, b: Path| a.contains(&b);
        "poly_contained(polygon, polygon) bool" => |a: Path, b: Path| b.contains(&a);
        ["poly_contain_pt(polygon, point) bool", "path_contain_pt(path, point) bool"] =>
            |of: Path, point: Point| of.has(point);
        ["pt_contained_poly(point, polygon) bool", "on_ppath(point, path) bool"] =>
            |point: Point, of: Path| of.has(point);
        "path_inter(path, path) bool" => |a: Path, b: Path| a.crosses(&b);
    }
}

fn relations_of_lines(all: &mut Registry) {
    functions! { all;
        "ishorizontal|point_horiz(point, point) bool" => |a: Point, b: Point| is_near(a.y, b.y);
        "isvertical|point_vert(point, point) bool" => |a: Point, b: Point| is_near(a.x, b.x);
        "ishorizontal|lseg_horizontal(lseg) bool" => |of: Segment| is_near(of.0.y, of.1.y);
        "isvertical|lseg_vertical(lseg) bool" => |of: Segment| is_near(of.0.x, of.1.x);
        "isparallel|lseg_parallel(lseg, lseg) bool" =>
            |a: Segment, b: Segment| is_near(a.slope(), b.slope());
        "isperp|lseg_perp(lseg, lseg) bool" =>
            |a: Segment, b: Segment| is_near(a.slope(), b.cross_slope());
        ["lseg_eq(lseg, lseg) bool", "box_same(box, box) bool"] =>
            |a: Segment, b: Segment| a.0.is_near(b.0) && a.1.is_near(b.1);
        "lseg_ne(lseg, lseg) bool" =>
            |a: Segment, b: Segment| !a.0.is_near(b.0) || !a.1.is_near(b.1);
        "lseg_intersect(lseg, lseg) bool" => |a: Segment, b: Segment| a.crossing(b).is_some();
        "lseg_interpt(lseg, lseg) point" => |a: Segment, b: Segment| a.crossing(b);
        "ishorizontal|line_horizontal(line) bool" => |of: Line| of.is_horizontal();
        "isvertical|line_vertical(line) bool" => |of: Line| of.is_vertical();
        "isparallel|line_parallel(line, line) bool" => |a: Line, b: Line| a.crossing(b).is_none();
        "isperp|line_perp(line, line) bool" => |a: Line, b: Line| a.is_perpendicular(b);
        "line_eq(line, line) bool" => |a: Line, b: Line| a.is_same(b);
        "line_intersect(line, line) bool" => |a: Line, b: Line| a.crossing(b).is_some();
        "line_interpt(line, line) point" => |a: Line, b: Line| a.crossing(b);
        "on_pl(point, line) bool" => |point: Point, of: Line| of.has(point);
        "on_ps(point, lseg) bool" => |point: Point, of: Segment| of.has(point);
        "on_sl(lseg, line) bool" => |ends: Segment, of: Line| of.has(ends.0) && of.has(ends.1);
        "on_sb(lseg, box) bool" => |ends: Segment, of: Rectangle| of.has(ends.0) && of.has(ends.1);
        "inter_sl(lseg, line) bool" => |a: Segment, b: Line| a.crossing_line(b).is_some();
        "inter_sb(lseg, box) bool" => |a: Segment, b: Rectangle| b.meets(a);
        "inter_lb(line, box) bool" =>
            |a: Line, b: Rectangle| b.sides().iter().any(|side| side.crossing_line(a).is_some());
    }
}
