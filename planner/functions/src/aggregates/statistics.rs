//! Variances, deviations and regressions as PostgreSQL computes them: of exact numbers exactly, of
//! floats by Youngs and Cramer's formula, digit for digit the same.

use quorate_types::PgType;
use quorate_types::error::{SqlError, SqlResult};
use quorate_types::keyenc::Datum;
use quorate_types::numeric::Numeric;

use super::Accumulator;
use crate::call::Resolved;
use crate::cast::{float, number, of_number};
use crate::operators::overflow;

const OF_ONE: [&str; 6] =
    ["variance", "var_samp", "var_pop", "stddev", "stddev_samp", "stddev_pop"];

/// Aggregates of two numbers, the dependent one first.
const OF_TWO: [&str; 12] = [
    "corr",
    "covar_pop",
    "covar_samp",
    "regr_avgx",
    "regr_avgy",
    "regr_count",
    "regr_intercept",
    "regr_r2",
    "regr_slope",
    "regr_sxx",
    "regr_sxy",
    "regr_syy",
];

/// The names of all statistical aggregates.
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    OF_ONE.into_iter().chain(OF_TWO)
}

fn is_of_two(name: &str) -> bool {
    OF_TWO.contains(&name)
}

pub(super) fn types(name: &str, args: &[PgType]) -> Option<Resolved> {
    use PgType::{Float4, Float8, Int8, Numeric, Unknown};
    let is_number = |ty: &PgType| ty.is_number() || *ty == Unknown;
    let (args, ret) = match (is_of_two(name), args) {
        _ if !args.iter().all(is_number) => return None,
        (true, [_, _]) => (vec![Float8; 2], if name == "regr_count" { Int8 } else { Float8 }),
        (false, [Float4 | Float8 | Unknown]) => (vec![Float8], Float8),
        (false, [ty]) => (vec![*ty], Numeric(None)),
        _ => return None,
    };
    Some(Resolved { args, ret })
}

pub(super) fn accumulator(name: &'static str, ty: PgType) -> Box<dyn Accumulator> {
    let zero = Moments::default();
    match ty {
        PgType::Float8 => Box::new(Floats { name, n: 0.0, x: zero, y: zero, xy: 0.0 }),
        ty => Box::new(Exact { name, ty, n: 0, sum: Numeric::ZERO, squares: Numeric::ZERO }),
    }
}

#[derive(Debug)]
struct Exact {
    name: &'static str,
    ty: PgType,
    n: i64,
    sum: Numeric,
    squares: Numeric,
}

impl Exact {
    fn include(&mut self, value: &Numeric, sign: i64) -> SqlResult<()> {
        let square = value.mul(value)?;
        let (value, square) =
            if sign < 0 { (value.neg(), square.neg()) } else { (value.clone(), square) };
        self.n += sign;
        self.sum = self.sum.add(&value)?;
        self.squares = self.squares.add(&square)?;
        Ok(())
    }
}

impl Accumulator for Exact {
    fn add(&mut self, args: &[Datum<'_>]) -> SqlResult<()> {
        self.include(&number(&args[0], self.ty)?, 1)
    }

    fn remove(&mut self, args: &[Datum<'_>]) -> SqlResult<bool> {
        // A number of any scale may have raised that of the sums.
        let is_exact = self.ty != PgType::Numeric(None);
        self.include(&number(&args[0], self.ty)?, -1).map(|()| is_exact)
    }

    fn result(&self) -> SqlResult<Datum<'static>> {
        let ret = PgType::Numeric(None);
        let sample = !self.name.ends_with("_pop");
        if self.n < 1 + i64::from(sample) {
            return Ok(Datum::Null);
        }
        let finite = |n: &Numeric| matches!(n, Numeric::Finite { .. });
        if !finite(&self.sum) || !finite(&self.squares) {
            return of_number(Numeric::NaN, ret);
        }
        let n = Numeric::of_int(self.n);
        let spread = n.mul(&self.squares)?.add(&self.sum.mul(&self.sum)?.neg())?;
        if spread.sign() != Some(1) {
            return of_number(Numeric::ZERO, ret);
        }
        let pairs = n.mul(&Numeric::of_int(self.n - i64::from(sample)))?;
        let variance = spread.div(&pairs)?;
        let result = if self.name.starts_with("var") {
            variance
        } else {
            let Numeric::Finite { scale, .. } = variance else {
                return Err(SqlError::internal("a variance is finite"));
            };
            variance.sqrt_to(i32::from(scale))?
        };
        of_number(result, ret)
    }
}

/// A sum and the sum of squares around its mean.
#[derive(Debug, Default, Clone, Copy)]
struct Moments {
    sum: f64,
    squares: f64,
}

/// Floats, as `float8_accum` and `float8_regr_accum` gather them.
#[derive(Debug)]
struct Floats {
    name: &'static str,
    n: f64,
    x: Moments,
    y: Moments,
    xy: f64,
}

impl Floats {
    fn include(&mut self, x: f64, y: f64) -> SqlResult<()> {
        let before = (self.x.sum, self.y.sum);
        self.n += 1.0;
        self.x.sum += x;
        self.y.sum += y;
        if self.n > 1.0 {
            let dx = x * self.n - self.x.sum;
            let dy = y * self.n - self.y.sum;
            let pairs = self.n * (self.n - 1.0);
            let scale = 1.0 / pairs;
            self.x.squares += match is_of_two(self.name) {
                true => dx * dx * scale,
                // `float8_accum` divides, which affects the last digit.
                false => dx * dx / pairs,
            };
            self.y.squares += dy * dy * scale;
            self.xy += dx * dy * scale;
            let was_finite = |before: f64, value: f64| before.is_finite() && value.is_finite();
            let (of_x, of_y) = (was_finite(before.0, x), was_finite(before.1, y));
            let is_over =
                |moments: Moments| moments.sum.is_infinite() || moments.squares.is_infinite();
            if is_over(self.x) && of_x
                || is_over(self.y) && of_y
                || self.xy.is_infinite() && of_x && of_y
            {
                return Err(overflow(PgType::Float8));
            }
            // With an infinity among the values there is no variance.
            for sum in [&mut self.x.squares, &mut self.y.squares, &mut self.xy] {
                *sum = if sum.is_infinite() { f64::NAN } else { *sum };
            }
        } else {
            for (value, moments) in [(x, &mut self.x), (y, &mut self.y)] {
                if !value.is_finite() {
                    (moments.squares, self.xy) = (f64::NAN, f64::NAN);
                }
            }
        }
        Ok(())
    }

    fn value(&self) -> Option<f64> {
        let n = self.n;
        let (sxx, syy, sxy) = (self.x.squares, self.y.squares, self.xy);
        let some = |least: f64, value: f64| (n >= least).then_some(value);
        match self.name {
            "var_pop" => some(1.0, sxx / n),
            "stddev_pop" => some(1.0, (sxx / n).sqrt()),
            "variance" | "var_samp" => some(2.0, sxx / (n - 1.0)),
            "stddev" | "stddev_samp" => some(2.0, (sxx / (n - 1.0)).sqrt()),
            "regr_sxx" => some(1.0, sxx),
            "regr_syy" => some(1.0, syy),
            "regr_sxy" => some(1.0, sxy),
            "regr_avgx" => some(1.0, self.x.sum / n),
            "regr_avgy" => some(1.0, self.y.sum / n),
            "covar_pop" => some(1.0, sxy / n),
            "covar_samp" => some(2.0, sxy / (n - 1.0)),
            "corr" if sxx == 0.0 || syy == 0.0 => None,
            "corr" => some(1.0, sxy / (sxx * syy).sqrt()),
            _ if sxx == 0.0 => None,
            "regr_r2" if syy == 0.0 => some(1.0, 1.0),
            "regr_r2" => some(1.0, (sxy * sxy) / (sxx * syy)),
            "regr_slope" => some(1.0, sxy / sxx),
            _ => some(1.0, (self.y.sum - self.x.sum * sxy / sxx) / n),
        }
    }
}

impl Accumulator for Floats {
    fn add(&mut self, args: &[Datum<'_>]) -> SqlResult<()> {
        let at = |i: usize| float(&args[i], PgType::Float8);
        match is_of_two(self.name) {
            // The dependent variable comes first.
            true => self.include(at(1)?, at(0)?),
            false => self.include(at(0)?, 0.0),
        }
    }

    fn result(&self) -> SqlResult<Datum<'static>> {
        Ok(match self.name {
            "regr_count" => Datum::Int(self.n as i64),
            _ => self.value().map_or(Datum::Null, Datum::Float8),
        })
    }
}
