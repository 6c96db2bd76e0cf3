//! Points in time and spans of it: every option of every command takes them in the same forms.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

const SECOND_MS: u64 = 1_000;
const MINUTE_MS: u64 = 60 * SECOND_MS;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;

/// The longest time that a request can be given, in milliseconds.
const DURATION_MS_MAX: u64 = u32::MAX as u64;

/// The least number that counts as milliseconds since 1970: 3 March 1973. A smaller one is a count of seconds or
/// a date without its dashes, and taking it for milliseconds would mean the beginning of everything.
const MOMENT_MS_MIN: i64 = 100_000_000_000;

/// Reads `500ms`, `90s`, `1h30m` or `7d` into milliseconds; also ISO 8601 as Kafka's tools want it, e.g.
/// `P7D` or `PT1H30M`. A bare number counts seconds.
///
/// # Errors
/// What is wrong with it, in words.
pub fn parse_span_ms(text: &str) -> Result<u64, String> {
    let mut plain = text.strip_prefix(['P', 'p']).unwrap_or(text).replace(['T', 't'], "");
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        plain.push('s');
    }
    let mut rest = plain.as_str();
    let mut sum_ms: u64 = 0;
    while !rest.is_empty() {
        let digits = rest.len() - rest.trim_start_matches(|c: char| c.is_ascii_digit()).len();
        let (number, behind) = rest.split_at(digits);
        let letters = behind.len() - behind.trim_start_matches(|c: char| c.is_alphabetic()).len();
        let (unit, behind) = behind.split_at(letters);
        let each_ms = match unit.to_ascii_lowercase().as_str() {
            "ms" => 1,
            "s" => SECOND_MS,
            "m" => MINUTE_MS,
            "h" => HOUR_MS,
            "d" => DAY_MS,
            _ => return Err(format!("{text:?} is no time; write 90s, 1h30m or 7d")),
        };
        let number: u64 = number.parse().map_err(|_| format!("a number is missing in {text:?}"))?;
        let ms = number.checked_mul(each_ms).and_then(|ms| ms.checked_add(sum_ms));
        sum_ms = ms.ok_or_else(|| format!("{text:?} is too long"))?;
        rest = behind;
    }
    if sum_ms == 0 { Err("must be longer than nothing".to_owned()) } else { Ok(sum_ms) }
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
    let seconds = SystemTime::now().duration_since(then).unwrap_or_default().as_secs();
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
fn parse_datetime_ms(text: &str) -> Result<i64, String> {
    read_datetime(text).ok_or_else(|| {
        format!(
            "{text:?} is no time; write 2026-02-28T12:30:00 (UTC; +02:00 behind it for a zone), \
             milliseconds since 1970, or -1h for an hour ago"
        )
    })
}

fn read_datetime(text: &str) -> Option<i64> {
    let (date, time) = match text.split_once(['T', ' ']) {
        Some((date, time)) => (date, time),
        None => (text, "00:00"),
    };
    let day = days_since_1970(date)?;
    let (time, zone_minutes) = match time.find(['Z', '+', '-']) {
        Some(at) => {
            let (time, zone) = time.split_at(at);
            (time, zone_minutes(zone)?)
        }
        None => (time, 0),
    };
    let day_ms = i64::try_from(DAY_MS).ok()?;
    let minute_ms = i64::try_from(MINUTE_MS).ok()?;
    day.checked_mul(day_ms)?
        .checked_add(time_of_day_ms(time)?)?
        .checked_sub(zone_minutes * minute_ms)
}

/// A number of so many digits, up to a greatest one.
fn number(text: &str, digits: usize, max: i64) -> Option<i64> {
    let plain = text.len() == digits && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|&number| plain && number <= max)
}

fn days_since_1970(date: &str) -> Option<i64> {
    let mut parts = date.split('-');
    let year = number(parts.next()?, 4, 9_999)?;
    let month = number(parts.next()?, 2, 12).filter(|&month| month >= 1)?;
    let leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    let days = match month {
        2 => 28 + i64::from(leap),
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    };
    let day = number(parts.next()?, 2, days).filter(|&day| day >= 1)?;
    if parts.next().is_some() {
        return None;
    }
    // Years that begin in March end with the leap day; an era of 400 of them has 146,097 days.
    let year = if month <= 2 { year - 1 } else { year };
    let (era, year_of_era) = (year.div_euclid(400), year.rem_euclid(400));
    let day_of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    let day_of_era = year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year;
    Some(era * 146_097 + day_of_era - 719_468)
}

fn time_of_day_ms(time: &str) -> Option<i64> {
    let (whole, fraction) = time.split_once('.').unwrap_or((time, "0"));
    let mut parts = whole.split(':');
    let hours = number(parts.next()?, 2, 23)?;
    let minutes = number(parts.next()?, 2, 59)?;
    let seconds = parts.next().map_or(Some(0), |text| number(text, 2, 59))?;
    if parts.next().is_some() || fraction.is_empty() || fraction.len() > 9 {
        return None;
    }
    let ms = number(&format!("{fraction:0<9}"), 9, 999_999_999)? / 1_000_000;
    Some(((hours * 60 + minutes) * 60 + seconds) * 1_000 + ms)
}

/// Minutes that a zone is ahead of UTC.
fn zone_minutes(zone: &str) -> Option<i64> {
    if zone == "Z" {
        return Some(0);
    }
    let (sign, rest) = match zone.strip_prefix('+') {
        Some(rest) => (1, rest),
        None => (-1, zone.strip_prefix('-')?),
    };
    let digits = rest.replace(':', "");
    let (hours, minutes) =
        if digits.len() == 2 { (&*digits, "00") } else { digits.split_at_checked(2)? };
    Some(sign * (number(hours, 2, 18)? * 60 + number(minutes, 2, 59)?))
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
        for wrong in ["", "P", "0s", "0", "s", "1y", "-1s", "1.5h", "99999999999999999d", "1ü"] {
            assert!(parse_span_ms(wrong).is_err(), "{wrong}");
        }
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
            "+026-02-28",
            "2026-02-28T12:30+ü0:00",
        ] {
            assert!(parse_datetime_ms(wrong).is_err(), "{wrong}");
        }
    }
}
