//! Points in time and spans of it: every option of every command takes them in the same forms.

use jiff::civil::Time;
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;
use jiff::{Span, SpanRelativeTo};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The longest time that a request can be given, in milliseconds.
const DURATION_MS_MAX: u64 = u32::MAX as u64;

/// The least number that counts as milliseconds since 1970: 3 March 1973. A smaller one is a count of seconds or
/// a date without its dashes, and taking it for milliseconds would mean the beginning of everything.
const MOMENT_MS_MIN: i64 = 100_000_000_000;

/// Reads `500ms`, `90s`, `1h30m` or `7d` into milliseconds; also ISO 8601 as Kafka's tools want it, e.g.
/// `P7D` or `PT1H30M`. A bare number counts seconds, and a day has 24 hours.
///
/// # Errors
/// What is wrong with it, in words.
pub fn parse_span_ms(text: &str) -> Result<u64, String> {
    let malformed = || {
        format!(
            "{text:?} is no time; write 90s, 1h30m or 7d, in lower case and with the largest unit first"
        )
    };
    // The library takes a comma for a decimal point, so 1,500ms would be less than two milliseconds.
    if text.contains(',') {
        return Err(malformed());
    }
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    let span = if is_number { format!("{text}s").parse::<Span>() } else { text.parse() };
    let duration = span.map_err(|_| malformed())?.to_duration(SpanRelativeTo::days_are_24_hours());
    let duration = duration.map_err(|_| {
        format!(
            "{text:?} counts months or years, whose lengths vary; write days, such as 30d or P30D"
        )
    })?;
    match u64::try_from(duration.as_millis()) {
        Ok(ms @ 1..) => Ok(ms),
        _ => Err("must be longer than nothing".to_owned()),
    }
}

/// Reads how long something may take, as [`parse_span_ms`].
///
/// # Errors
/// What is wrong with it, in words.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    match parse_span_ms(text)? {
        ms if ms <= DURATION_MS_MAX => Ok(Duration::from_millis(ms)),
        _ => Err("must be shorter than 50 days".to_owned()),
    }
}

/// Reads a point in time into milliseconds since 1970: a date as [`parse_datetime_ms`], those
/// milliseconds themselves, or `-1h` for an hour ago.
///
/// # Errors
/// What is wrong with it, in words.
pub fn parse_moment_ms(text: &str) -> Result<i64, String> {
    if let Some(ago) = text.strip_prefix('-') {
        return Ok(before_now_ms(parse_span_ms(ago)?));
    }
    match text.parse() {
        // In seconds it is the same moment.
        Ok(ms) if ms == 0 || ms >= MOMENT_MS_MIN => Ok(ms),
        Ok(_) => Err(format!(
            "{text} is too small for milliseconds since 1970; write {text}000 if it counts seconds, or a date \
             as 2026-02-28"
        )),
        Err(_) => parse_datetime_ms(text),
    }
}

/// How long ago a time was, in the largest unit that fits.
pub fn age(time_ms: i64) -> String {
    let then = UNIX_EPOCH + Duration::from_millis(u64::try_from(time_ms).unwrap_or(0));
    span(SystemTime::now().duration_since(then).unwrap_or_default().as_secs())
}

/// A span of time in the largest unit that fits.
pub fn span(seconds: u64) -> String {
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3_600 => format!("{}m", seconds / 60),
        3_600..86_400 => format!("{}h", seconds / 3_600),
        _ => format!("{}d", seconds / 86_400),
    }
}

/// So many milliseconds before now, in milliseconds since 1970.
pub fn before_now_ms(ms: u64) -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now_ms = i64::try_from(now.as_millis()).unwrap_or(i64::MAX);
    now_ms.saturating_sub_unsigned(ms).max(0)
}

/// Reads `2026-02-28`, `2026-02-28T12:30`, with seconds, fractions and a zone (`Z`, `+02:00`) if
/// wanted, into milliseconds since 1970. Without a zone it is UTC.
///
/// # Errors
/// What is wrong with it, in words.
pub fn parse_datetime_ms(text: &str) -> Result<i64, String> {
    read_datetime(text).ok_or_else(|| {
        format!(
            "{text:?} is no time; write 2026-02-28T12:30:00 (UTC; +02:00 behind it for a zone), \
             milliseconds since 1970, or -1h for an hour ago"
        )
    })
}

fn read_datetime(text: &str) -> Option<i64> {
    let pieces = Pieces::parse(text).ok()?;
    // ISO 8601 also has digits without dashes and an hour alone. Here they are more likely slips.
    let is_whole = text.get(4..5) == Some("-") && (pieces.time().is_none() || text.contains(':'));
    // The program knows no zones by name.
    if !is_whole || pieces.time_zone_annotation().is_some() {
        return None;
    }
    let local = pieces.date().to_datetime(pieces.time().unwrap_or(Time::midnight()));
    // A `Timestamp` ends before 9999-12-31, which people write for "never".
    let since_1970 = local.duration_since(jiff::civil::date(1970, 1, 1).into());
    let zone = pieces.to_numeric_offset().unwrap_or(Offset::UTC).duration_since(Offset::UTC);
    i64::try_from(since_1970.checked_sub(zone)?.as_millis()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_are_sums_of_units() {
        assert_eq!(parse_span_ms("90s"), Ok(90_000));
        assert_eq!(parse_span_ms("1h30m"), Ok(5_400_000));
        assert_eq!(parse_span_ms("PT1H30M"), Ok(5_400_000));
        assert_eq!(parse_span_ms("P7DT1S"), Ok(7 * 86_400_000 + 1_000));
        assert_eq!(parse_span_ms("250ms"), Ok(250));
        assert_eq!(parse_span_ms("5"), Ok(5_000));
        assert_eq!(parse_span_ms("1.5h"), Ok(5_400_000));
        assert_eq!(parse_span_ms("pt0.5s"), Ok(500));
        for wrong in ["", "P", "0s", "0", "s", "1y", "-1s", "1,500ms", "99999999999999999d", "1ü"]
        {
            assert!(parse_span_ms(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_month_is_not_taken_for_a_minute() {
        assert_eq!(parse_span_ms("PT1M"), Ok(60_000));
        assert_eq!(parse_span_ms("P30D"), Ok(30 * 86_400_000));
        for months in ["P1M", "p1m", "P1M2D", "P1MT1M", "P1Y", "1mo"] {
            let error = parse_span_ms(months).unwrap_err();
            assert!(error.contains("counts months or years"), "{months}: {error}");
        }
        assert!(parse_span_ms("1M").is_err());
        assert!(parse_moment_ms("-P1M").is_err());
    }

    #[test]
    fn what_may_take_long_has_a_bound() {
        assert_eq!(parse_duration("4294967295ms"), Ok(Duration::from_millis(u32::MAX.into())));
        for wrong in ["4294967296ms", "50d", "0", "-1s"] {
            assert!(parse_duration(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_moment_is_a_date_a_number_or_some_time_ago() {
        assert_eq!(parse_moment_ms("1760000000000"), Ok(1_760_000_000_000));
        assert_eq!(parse_moment_ms("1970-01-02"), Ok(86_400_000));
        assert_eq!(parse_moment_ms("0"), Ok(0));
        assert_eq!(parse_moment_ms("100000000000"), Ok(100_000_000_000));
        let hour_ago = parse_moment_ms("-1h").unwrap();
        assert!((0..60_000).contains(&(before_now_ms(3_600_000) - hour_ago)), "{hour_ago}");
        assert_eq!(parse_moment_ms("-99999d"), Ok(0), "there is nothing before 1970");
        for wrong in ["", "-", "--1h", "soon", "1h"] {
            assert!(parse_moment_ms(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn seconds_and_dates_without_dashes_are_not_taken_for_milliseconds() {
        let error = parse_moment_ms("1772281805").unwrap_err();
        assert!(error.contains("write 1772281805000 if it counts seconds"), "{error}");
        for wrong in ["1", "20260228", "99999999999"] {
            assert!(parse_moment_ms(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn points_in_time_are_utc_unless_they_have_a_zone() {
        let ms = |text| parse_datetime_ms(text);
        assert_eq!(ms("1970-01-01"), Ok(0));
        assert_eq!(ms("9999-12-31"), Ok(253_402_214_400_000));
        assert_eq!(ms("1969-12-31T23:59:59.999"), Ok(-1));
        // `date -u -d 2026-02-28T12:30:05Z +%s`
        assert_eq!(ms("2026-02-28T12:30:05"), Ok(1_772_281_805_000));
        assert_eq!(ms("2026-02-28T12:30:05.25Z"), Ok(1_772_281_805_250));
        assert_eq!(ms("2026-02-28T14:30:05+02:00"), Ok(1_772_281_805_000));
        assert_eq!(ms("2026-02-28T05:30:05-0700"), Ok(1_772_281_805_000));
        // `date -u -d 2024-02-29 +%s`, `date -u -d 2000-03-01 +%s`
        assert_eq!(ms("2024-02-29"), Ok(1_709_164_800_000));
        assert_eq!(ms("2000-03-01 00:00"), Ok(951_868_800_000));
    }

    #[test]
    fn what_is_no_time_is_refused() {
        for wrong in [
            "",
            "yesterday",
            "2026-02-29",
            "2026-13-01",
            "2026-00-01",
            "2026-1-1",
            "2026-02-28T",
            "2026-02-28T24:00",
            "2026-02-28T12",
            "2026-02-28T12:30:05.",
            "2026-02-28T12:30+2",
            "2026-02-28T12:30Zulu",
            "2026-02-28-01",
            "2026-02-28T12:30[Europe/Berlin]",
            "+026-02-28",
            "2026-02-28T12:30+ü0:00",
        ] {
            assert!(parse_datetime_ms(wrong).is_err(), "{wrong}");
        }
    }
}
