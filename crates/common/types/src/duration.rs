//! Parses ISO 8601 durations, as Java's `Duration.parse` does: `P7D`, `PT1H30M`, `P1DT0.5S`.
//!
//! The consumer and the broker read `by_duration:` with it. Months and years have no fixed length, so it refuses them.

use std::time::Duration;

/// Parses an ISO 8601 duration, such as `PT1H30M`. Returns `None` if it is malformed or negative.
pub fn parse(text: &str) -> Option<Duration> {
    let text = text.to_ascii_uppercase();
    let rest = text.strip_prefix('P')?;
    let (days, time) = match rest.split_once('T') {
        Some((_, "")) => return None,
        Some((days, time)) => (days, time),
        None => (rest, ""),
    };
    if days.is_empty() && time.is_empty() {
        return None;
    }
    let mut seconds = 0u64;
    let mut add = |number: &str, each: u64| {
        seconds = seconds.checked_add(number.parse::<u64>().ok()?.checked_mul(each)?)?;
        Some(())
    };
    if !days.is_empty() {
        add(days.strip_suffix('D')?, 86_400)?;
    }
    let mut time = time;
    for (unit, each) in [('H', 3_600), ('M', 60)] {
        if let Some((number, rest)) = time.split_once(unit) {
            add(number, each)?;
            time = rest;
        }
    }
    let mut nanos = 0;
    if !time.is_empty() {
        let (whole, fraction) =
            time.strip_suffix('S')?.split_once('.').unwrap_or((time.strip_suffix('S')?, ""));
        add(whole, 1)?;
        if fraction.len() > 9 || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        nanos = format!("{fraction:0<9}").parse().ok()?;
    }
    Some(Duration::new(seconds, nanos))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_java_reads_them() {
        for (text, ms) in [
            ("PT1H", 3_600_000),
            ("P1DT2H", 93_600_000),
            ("PT0.5S", 500),
            ("pt5m", 300_000),
            ("P1D", 86_400_000),
            ("PT1H30S", 3_630_000),
            ("PT0S", 0),
            ("PT+5.S", 5_000),
        ] {
            assert_eq!(parse(text), Some(Duration::from_millis(ms)), "{text}");
        }
        let refused = [
            "",
            "P",
            "PT",
            "P1DT",
            "P1W",
            "P1M",
            "P1Y",
            "PT1.+5S",
            "1H",
            "PT1M1H",
            "P-1D",
            "PT-1S",
            "PT1",
            "PT.5S",
            "PT1.5M",
            "PT99999999999999999H",
            "PT0.0123456789S",
        ];
        for text in refused {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
