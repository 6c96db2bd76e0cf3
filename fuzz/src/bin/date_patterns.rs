//! The date patterns of SQL and of Connect's transforms. An input is `pattern|text|milliseconds|zone`.
//!
//! A complete pattern reads back the instant that it printed. With any pattern before it, it reads that instant or none.

#![no_main]
#![allow(dead_code, reason = "the libraries use the rest")]

#[path = "../../../crates/connectors/transforms/src/java/calendar.rs"]
mod calendar;
#[path = "../../../crates/connectors/transforms/src/java/date_format.rs"]
mod date_format;

// SQL's patterns take `DAY_MS` from a module of this name.
use date_format::{self as clock, DateFormat};

libfuzzer_sys::fuzz_target!(|input: &str| {
    let mut parts = input.split('|');
    let [pattern, text, millis, zone] = std::array::from_fn(|_| parts.next().unwrap_or_default());
    let millis = millis.parse().unwrap_or_default();
    let _ = scalar::check_sql(pattern, text, millis, zone);
    let _ = check_connect(pattern, text, millis);
});

fn check_connect(pattern: &str, text: &str, millis: i64) -> Result<(), String> {
    const YEAR_ONE_MS: i64 = -62_135_769_600_000;
    DateFormat::new(pattern)?.parse(text);
    for start in ["", pattern] {
        let complete = DateFormat::new(&format!("{start}|yyyy-MM-dd HH:mm:ss.SSSZ"))?;
        let read = complete.parse(&complete.format(millis));
        // The parser reads no era.
        if millis >= YEAR_ONE_MS && (start.is_empty() || read.is_some()) {
            assert_eq!(read, Some(millis));
        }
    }
    Ok(())
}

#[path = "../../../crates/services/sql/expr/src/scalar"]
mod scalar {
    mod pattern;

    use pattern::{TimePattern, Zone};

    pub fn check_sql(pattern: &str, text: &str, millis: i64, zone: &str) -> Result<(), String> {
        let (alone, zone) = (TimePattern::new(pattern)?, Zone::new(zone).unwrap_or(Zone::UTC));
        let _ = alone.parse_start(text).and_then(|(parsed, _)| parsed.millis(&zone));
        let _ = (alone.print_date(millis as i32), alone.print_time(millis as i32));
        for start in ["", pattern] {
            let complete = TimePattern::new(&format!("{start}|uuuu-MM-dd HH:mm:ss.SSSXXXXX"))?;
            let printed = complete.print_instant(millis, &zone)?;
            let read = complete.parse_millis(&printed);
            // An optional section that stays open may drop the complete pattern.
            if start.is_empty() || (read.is_ok() && printed.contains('|')) {
                assert_eq!(read, Ok(millis), "{printed}");
            }
        }
        Ok(())
    }
}
