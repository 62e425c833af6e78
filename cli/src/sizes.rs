//! Sizes in flags and in the settings file: `1048576`, `64MB`, `1.5 GiB`.

use serde::Deserialize;

/// Parses a size. As in PostgreSQL, each unit is 1024 times the one before it.
///
/// # Errors
/// What is expected instead.
pub fn parse_size(text: &str) -> Result<u64, String> {
    let wrong = || format!("\"{text}\" is no size: write bytes, or a unit as in 64MB or 1.5GiB");
    let text = text.trim();
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let power = match unit.to_ascii_lowercase().as_str() {
        "" | "b" => 0,
        "k" | "kb" | "kib" => 10,
        "m" | "mb" | "mib" => 20,
        "g" | "gb" | "gib" => 30,
        "t" | "tb" | "tib" => 40,
        _ => return Err(wrong()),
    };
    let (whole, fraction) = number.trim_end().split_once('.').unwrap_or((number.trim_end(), ""));
    let digits: u64 = format!("{whole}{fraction}").parse().map_err(|_| wrong())?;
    let scale = u32::try_from(fraction.len()).ok().and_then(|places| 10_u128.checked_pow(places));
    let scale = scale.filter(|scale| power > 0 || *scale == 1).ok_or_else(wrong)?;
    u64::try_from((u128::from(digits) << power) / scale).map_err(|_| wrong())
}

/// Reads a size of the settings file, which is a number or a text.
pub fn in_file<'de, D: serde::Deserializer<'de>>(value: D) -> Result<Option<u64>, D::Error> {
    let text = match toml::Value::deserialize(value)? {
        toml::Value::String(text) => text,
        other => other.to_string(),
    };
    parse_size(&text).map(Some).map_err(serde::de::Error::custom)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn sizes_have_units() {
        for (text, bytes) in [("7", 7), ("64MB", 64 << 20), ("1.5 GiB", 3 << 29), ("2k", 2048)] {
            assert_eq!(parse_size(text), Ok(bytes), "{text}");
        }
        for text in ["", "MB", "-1", "1.5", "1 XB", "1e3", "99999999999TB", "1.2.3MB"] {
            assert!(parse_size(text).is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn a_number_is_itself_and_no_text_panics(bytes: u64, text in "[0-9. kMGib-]{0,50}") {
            prop_assert_eq!(parse_size(&bytes.to_string()), Ok(bytes));
            let _ = parse_size(&text);
        }
    }
}
