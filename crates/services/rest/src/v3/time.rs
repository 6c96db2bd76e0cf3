//! The timestamps of records in version 3.

use jiff::Timestamp;

/// A number from here on counts milliseconds. It is March 1973 in milliseconds, and the year 5138 in seconds.
const MILLISECONDS_FROM: i64 = 100_000_000_000;

/// Reads RFC 3339, or the seconds since 1970 with an optional fraction, and gives milliseconds.
pub(super) fn parse(text: &str) -> Option<i64> {
    let ms = match text.parse::<f64>() {
        // Java writes a large double with an exponent.
        Ok(number) if text.contains(['e', 'E']) => parse_number(&number.to_string()),
        Ok(_) => parse_number(text),
        Err(_) => text.parse::<Timestamp>().ok().map(|time| time.as_millisecond()),
    };
    ms.filter(|ms| *ms >= 0)
}

/// It reads the digits, because a double would turn `.123` into 122 ms.
fn parse_number(text: &str) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let whole = i64::try_from(whole.parse::<u64>().ok()?).ok()?;
    if whole >= MILLISECONDS_FROM {
        return Some(whole);
    }
    Some(whole * 1000 + format!("{fraction:0<3.3}").parse::<i64>().ok()?)
}

/// `None` if the record has no time, or one beyond the year 9999.
pub(super) fn text(ms: i64) -> Option<String> {
    Timestamp::from_millisecond(ms).ok().filter(|_| ms >= 0).map(|time| time.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_counts_seconds_unless_it_is_too_large() {
        for (text, expected) in [
            ("0", Some(0)),
            ("1700000000", Some(1_700_000_000_000)),
            ("1700000000.5", Some(1_700_000_000_500)),
            ("1700000000.123999", Some(1_700_000_000_123)),
            ("1.700000000123E9", Some(1_700_000_000_123)),
            ("99999999999", Some(99_999_999_999_000)),
            ("100000000000", Some(100_000_000_000)),
            ("1700000000123.0", Some(1_700_000_000_123)),
            ("2023-11-14T22:13:20Z", Some(1_700_000_000_000)),
            ("1969-12-31T23:59:59Z", None),
            ("-0.5", None),
            ("1e30", None),
            ("NaN", None),
            ("soon", None),
        ] {
            assert_eq!(parse(text), expected, "{text}");
        }
    }
}
