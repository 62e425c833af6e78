//! The shortest digits of a float that parse back to the same value.
//!
//! Parsers round a decimal halfway between two floats to the one with an even mantissa, and Rust's
//! shortest output relies on that. PostgreSQL does not, and writes more digits.

/// A float as a whole number times a power of two.
struct Parts {
    mantissa: u64,
    exponent: i32,
    /// Whether the next lower float is half as far away as the next higher one.
    is_least: bool,
}

/// The shortest digits of a `float8`, in the form `1.5e0`.
pub fn of_float8(value: f64) -> String {
    let bits = value.to_bits();
    let parts = parts(bits & ((1 << 52) - 1), (bits >> 52 & 0x7ff) as i32, 52, 1023);
    let reads_back = |text: &str| text.parse() == Ok(value);
    shortest(&format!("{value:e}"), &parts, reads_back, |digits| format!("{value:.digits$e}"))
}

/// The shortest digits of a `float4`, in the form `1.5e0`.
pub fn of_float4(value: f32) -> String {
    let bits = value.to_bits();
    let parts = parts(u64::from(bits & ((1 << 23) - 1)), (bits >> 23 & 0xff) as i32, 23, 127);
    let reads_back = |text: &str| text.parse() == Ok(value);
    shortest(&format!("{value:e}"), &parts, reads_back, |digits| format!("{value:.digits$e}"))
}

fn parts(fraction: u64, exponent: i32, width: u32, bias: i32) -> Parts {
    let below = bias + width as i32;
    match exponent {
        0 => Parts { mantissa: fraction, exponent: 1 - below, is_least: false },
        _ => Parts {
            mantissa: fraction | 1 << width,
            exponent: exponent - below,
            is_least: fraction == 0,
        },
    }
}

/// `found` if it is not halfway to a neighbour; else with the fewest digits more that are not.
fn shortest(
    found: &str,
    float: &Parts,
    reads_back: impl Fn(&str) -> bool,
    with_digits: impl Fn(usize) -> String,
) -> String {
    let behind_point = |text: &str| text.find('e').unwrap_or(text.len()).saturating_sub(2);
    if !is_halfway(found, float) {
        // Of two equally near decimals, use the even one. Only floats with few decimals can tie.
        let lowest_bit = float.exponent + float.mantissa.trailing_zeros() as i32;
        let nearest = || with_digits(behind_point(found.trim_start_matches('-')));
        let even = (-27..0).contains(&lowest_bit).then(nearest).filter(|text| reads_back(text));
        return even.unwrap_or_else(|| found.to_owned());
    }
    let more = (behind_point(found).max(1)..=17).map(with_digits);
    let mut fitting = more.filter(|text| reads_back(text) && !is_halfway(text, float));
    fitting.next().unwrap_or_else(|| found.to_owned())
}

/// Whether a decimal lies exactly between the float and the next one above or below.
fn is_halfway(text: &str, float: &Parts) -> bool {
    let Some((digits, exponent)) = text.trim_start_matches('-').split_once('e') else {
        return false;
    };
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let number = format!("{whole}{fraction}").parse::<u128>();
    let (Ok(number), Ok(exponent)) = (number, exponent.parse::<i32>()) else { return false };
    let exponent = exponent - fraction.len() as i32;
    let (mantissa, power) = (u128::from(float.mantissa), float.exponent);
    let below = match float.is_least {
        true => ((4 * mantissa).saturating_sub(1), power - 2),
        false => ((2 * mantissa).saturating_sub(1), power - 1),
    };
    let halves = [(2 * mantissa + 1, power - 1), below];
    halves.into_iter().any(|half| is_equal((number, exponent), half))
}

/// Whether `number × 10^exponent` is `odd × 2^power`.
fn is_equal((number, exponent): (u128, i32), (odd, power): (u128, i32)) -> bool {
    let fives = 5u128.checked_pow(exponent.unsigned_abs());
    let Some(fives) = fives.filter(|_| number != 0) else { return false };
    let (left, right) = match exponent >= 0 {
        true => (number.checked_mul(fives), Some(odd)),
        false => (Some(number), odd.checked_mul(fives)),
    };
    let (Some(left), Some(right)) = (left, right) else { return false };
    let twos = left.trailing_zeros() as i32 + exponent;
    left >> left.trailing_zeros() == right && twos == power
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn halfway_decimals_are_not_written() {
        // PostgreSQL writes them so.
        assert_eq!(of_float8(36_028_797_002_186_752.0), "3.6028797002186752e16");
        assert_eq!(of_float8(9_007_199_254_740_992.0), "9.007199254740992e15");
        assert_eq!(of_float8(0.1), "1e-1");
        assert_eq!(of_float8(0.0), "0e0");
        assert_eq!(of_float4(16_777_216.0), "1.6777216e7");
        assert_eq!(of_float4(1.5), "1.5e0");
        assert_eq!(of_float4(-3_355_443.0 - 0.25), "-3.3554432e6");
    }

    proptest! {
        #[test]
        fn all_digits_read_back(bits in any::<u64>(), whole in any::<i64>()) {
            for value in [f64::from_bits(bits), whole as f64] {
                let text = of_float8(value);
                prop_assert!(value.is_nan() || text.parse::<f64>() == Ok(value), "{text}");
                let value = value as f32;
                let text = of_float4(value);
                prop_assert!(value.is_nan() || text.parse::<f32>() == Ok(value), "{text}");
            }
        }
    }
}
