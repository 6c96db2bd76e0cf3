//! Dates and times as text, in the forms that literals and `CAST` use.

use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, Time};

use crate::EvalError;

pub(crate) const DAY_MS: i64 = 86_400_000;

const EPOCH: Date = Date::constant(1970, 1, 1);

/// The start of the year 10000. Microseconds pass it if their time is after 1978.
const FAR_MS: u64 = 253_402_300_800_000;

/// The warning about a time that [`is_far`].
pub(crate) const FAR_TIME: &str = "A time is beyond the year 9999. If its number counts microseconds, \
                                   use FROM_UNIXTIME(number / 1000).";

/// Whether a number is too large to count milliseconds since 1970.
pub(crate) fn is_far(millis: i64) -> bool {
    millis.unsigned_abs() >= FAR_MS
}

/// The date and the time in UTC, unless the year has five digits.
pub(crate) fn civil(millis: i64) -> Option<DateTime> {
    EPOCH.at(0, 0, 0, 0).checked_add(SignedDuration::from_millis(millis)).ok()
}

/// The milliseconds from 1970 to a day in UTC.
pub(crate) fn start_of(date: Date) -> i64 {
    date.duration_since(EPOCH).as_secs() * 1000
}

/// Reads `2030-04-09T17:05:09.250+02:00` as milliseconds since 1970.
///
/// The text may end after any field. Without an offset it means UTC.
///
/// # Errors
/// The text has another form, or it names no real day.
pub(crate) fn parse_timestamp(text: &str) -> Result<i64, EvalError> {
    let read = || {
        let (date, rest) = text.split_once(['T', ' ']).unwrap_or((text, ""));
        let (time, offset) = rest.split_at(rest.find(['+', '-', 'Z']).unwrap_or(rest.len()));
        let time = match time.strip_prefix("24") {
            // ISO 8601 writes the end of a day as 24:00.
            Some(rest) => (time_ms(&format!("00{rest}"))? == 0).then_some(DAY_MS)?,
            None if time.is_empty() => 0,
            None => time_ms(time)?.into(),
        };
        Some(i64::from(days(date)?) * DAY_MS + time - offset_ms(offset)?)
    };
    read().ok_or_else(|| "the text is not a timestamp such as 2030-04-09T17:05:09.250".into())
}

/// Reads `2030-04-09`, `2030-04` or `2030` as days since 1970.
pub(crate) fn parse_date(text: &str) -> Result<i32, EvalError> {
    days(text).ok_or_else(|| "the text is not a date such as 2030-04-09".into())
}

/// Reads `17:05:09.250`, or its beginning, as milliseconds of the day.
pub(crate) fn parse_time(text: &str) -> Result<i32, EvalError> {
    time_ms(text).ok_or_else(|| "the text is not a time such as 17:05:09.250".into())
}

/// A number of exactly `width` digits.
fn number(text: &str, width: usize) -> Option<i16> {
    let plain = text.len() == width && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| plain)
}

fn two_digits(text: Option<&str>, default: i8) -> Option<i8> {
    text.map_or(Some(default), |text| number(text, 2)?.try_into().ok())
}

fn days(text: &str) -> Option<i32> {
    let mut fields = text.splitn(3, '-');
    let year = number(fields.next()?, 4)?;
    let date =
        Date::new(year, two_digits(fields.next(), 1)?, two_digits(fields.next(), 1)?).ok()?;
    (date.duration_since(EPOCH).as_hours() / 24).try_into().ok()
}

fn time_ms(text: &str) -> Option<i32> {
    let (clock, fraction) = text.split_once('.').unwrap_or((text, "0"));
    if fraction.is_empty() || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let digits = fraction.bytes().chain(*b"00").take(3);
    let millis = digits.fold(0, |sum, digit| sum * 10 + i32::from(digit - b'0'));
    let mut fields = clock.splitn(3, ':');
    let mut next = || two_digits(fields.next(), 0);
    let time = Time::new(next()?, next()?, next()?, millis * 1_000_000).ok()?;
    time.duration_since(Time::midnight()).as_millis().try_into().ok()
}

fn offset_ms(text: &str) -> Option<i64> {
    if matches!(text, "" | "Z") {
        return Some(0);
    }
    let (hours, minutes) = text.strip_prefix(['+', '-'])?.split_at_checked(2)?;
    let minutes = Some(minutes).filter(|m| !m.is_empty()).map(|m| m.strip_prefix(':').unwrap_or(m));
    let (hours, minutes) = (number(hours, 2)?, two_digits(minutes, 0)?);
    let length = (i64::from(hours) * 60 + i64::from(minutes)) * 60_000;
    (hours <= 18 && minutes < 60).then_some(if text.starts_with('-') { -length } else { length })
}

/// Writes milliseconds since 1970 in UTC. A year of five digits leaves the plain number.
pub(crate) fn format(millis: i64, pattern: &str) -> String {
    civil(millis).map_or_else(|| millis.to_string(), |civil| civil.strftime(pattern).to_string())
}
