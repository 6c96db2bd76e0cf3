//! Dates and times as numbers: the units that Avro and Debezium mark, and the dates of days since 1970.
//!
//! The calendar is Gregorian. It is computed here because the years of databases go beyond those of `jiff`.

use crate::{Logical, Schema};

pub const MILLISECOND_NANOS: i64 = 1_000_000;
pub const DAY_NANOS: i64 = 86_400_000 * MILLISECOND_NANOS;

/// The nanoseconds in one unit of the schema's numbers, if the schema names a unit.
pub fn unit_nanos(schema: &Schema) -> Option<i64> {
    let avro = schema.parameter(Logical::AVRO_TIME).and_then(|name| name.rsplit('-').next());
    match avro.or_else(|| schema.name()?.strip_prefix("io.debezium.time."))? {
        "Date" => Some(DAY_NANOS),
        "millis" | "Time" | "Timestamp" => Some(MILLISECOND_NANOS),
        "micros" | "MicroTime" | "MicroTimestamp" => Some(1000),
        "nanos" | "NanoTime" | "NanoTimestamp" => Some(1),
        _ => None,
    }
}

/// Converts a number to the unit of `to_nanos`, and rounds down. It counts milliseconds unless its schema names
/// another unit. `None` means an overflow.
pub fn in_unit(schema: Option<&Schema>, number: i64, to_nanos: i64) -> Option<i64> {
    let from_nanos = schema.and_then(unit_nanos).unwrap_or(MILLISECOND_NANOS);
    let nanos = i128::from(number) * i128::from(from_nanos);
    nanos.checked_div_euclid(to_nanos.into())?.try_into().ok()
}

/// The days from 1970-01-01 to a date. The year before 1 is 0.
pub fn days_of(year: i64, month: i64, day: i64) -> i64 {
    // The year starts in March, so that the leap day is its last day.
    let (year, month) = if month <= 2 { (year - 1, month + 9) } else { (year, month - 3) };
    let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    year * 365 + leap_days + (153 * month + 2) / 5 + day - 719_469
}

/// The year, month and day that are so many days after 1970-01-01. The year before 1 is 0.
pub fn date_of(since_1970: i128) -> (i128, u32, u32) {
    // Years begin in March here, and repeat after 400.
    let days = since_1970 + 719_468;
    let (cycle, day) = (days.div_euclid(146_097), days.rem_euclid(146_097) as u32);
    let year = (day - day / 1460 + day / 36_524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    let (day, month) = (day - (153 * month + 2) / 5 + 1, (month + 2) % 12 + 1);
    (cycle * 400 + i128::from(year + u32::from(month <= 2)), month, day)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_day_comes_back_from_its_date() {
        assert_eq!((date_of(0), date_of(-719_163)), ((1970, 1, 1), (0, 12, 31)));
        for days in (i32::MIN..i32::MAX).step_by(99_991) {
            let (year, month, day) = date_of(days.into());
            assert_eq!(
                days_of(year.try_into().unwrap(), month.into(), day.into()),
                i64::from(days)
            );
        }
    }
}
