//! `EXTRACT` and `DATE_TRUNC`, with the results of PostgreSQL in UTC.

use super::Result;
use crate::clock::{self, DAY_MS, FAR_TIME, start_of};
use crate::{Args, Call, Category, EvalError, Functions, Scalar};
use headwater_formats::Value;
use headwater_sql_syntax::SqlType;
use jiff::civil::{Date, DateTime};

type Field = fn(DateTime) -> i32;

/// The whole fields of a time of day.
const OF_CLOCK: [(&str, Field); 4] = [
    ("HOUR", |it| it.hour().into()),
    ("MINUTE", |it| it.minute().into()),
    ("MILLISECOND", millis_of_minute),
    ("MICROSECOND", |it| 1000 * millis_of_minute(it)),
];

const OF_CALENDAR: [(&str, Field); 9] = [
    ("YEAR", |it| without_zero(it.year())),
    ("QUARTER", |it| i32::from(it.month() + 2) / 3),
    ("MONTH", |it| it.month().into()),
    ("WEEK", |it| it.date().iso_week_date().week().into()),
    ("DAY", |it| it.day().into()),
    ("DOW", |it| it.weekday().to_sunday_zero_offset().into()),
    ("ISODOW", |it| it.weekday().to_monday_one_offset().into()),
    ("DOY", |it| it.day_of_year().into()),
    ("ISOYEAR", |it| without_zero(it.date().iso_week_date().year())),
];

pub(super) fn register(f: &mut Functions) {
    f.define(
        "EXTRACT",
        Category::DateTime,
        "Returns a field of a time, and is written EXTRACT(field FROM time). The fields are YEAR, QUARTER, \
         MONTH, WEEK, DAY, DOW, ISODOW, DOY, ISOYEAR, HOUR, MINUTE, MILLISECONDS and MICROSECONDS. \
         SECOND and EPOCH give a DOUBLE.",
    )
    .prepared("(const field STRING, timestamp TIMESTAMP) -> INT", |call| extract(call, &OF_CALENDAR))
    .prepared("(const field STRING, time TIME) -> INT", |call| extract(call, &[]))
    .is_replaceable = true;
    f.define(
        "DATE_TRUNC",
        Category::DateTime,
        "Returns the start of a timestamp's 'year', 'quarter', 'month', 'week', 'day', 'hour', 'minute' \
         or 'second'. A week starts on Monday.",
    )
    .prepared("(const unit STRING, timestamp TIMESTAMP) -> TIMESTAMP", |call| truncate(call))
    .is_replaceable = true;
}

fn extract(call: &mut Call<'_>, calendar: &[(&'static str, Field)]) -> Result<Scalar> {
    let (name, fields) = (name(call), || calendar.iter().chain(&OF_CLOCK));
    if let Some(&(_, field)) = fields().find(|(known, _)| *known == name) {
        return Ok(Scalar::new(move |a| Ok(field(civil(millis(a)?)?).into())));
    }
    let part: fn(i64) -> i64 = match &*name {
        "SECOND" => |millis| millis.rem_euclid(60_000),
        "EPOCH" => |millis| millis,
        _ => {
            let known = Vec::from_iter(fields().map(|(known, _)| *known)).join(", ");
            return Err(format!("the field must be {known}, SECOND or EPOCH").into());
        }
    };
    call.returns(SqlType::Double);
    Ok(Scalar::new(move |a| Ok((part(millis(a)?) as f64 / 1000.0).into())))
}

fn truncate(call: &Call<'_>) -> Result<Scalar> {
    // 1970 began on a Thursday.
    let (length_ms, offset_ms) = match &*name(call) {
        "YEAR" => return Ok(to_months(12)),
        "QUARTER" => return Ok(to_months(3)),
        "MONTH" => return Ok(to_months(1)),
        "WEEK" => (7 * DAY_MS, 4 * DAY_MS),
        "DAY" => (DAY_MS, 0),
        "HOUR" => (3_600_000, 0),
        "MINUTE" => (60_000, 0),
        "SECOND" => (1_000, 0),
        "MILLISECOND" | "MICROSECOND" => (1, 0),
        _ => {
            return Err(
                "the unit must be year, quarter, month, week, day, hour, minute or second".into()
            );
        }
    };
    Ok(Scalar::new(move |a| {
        let millis = Some(a.bigint(1)?).filter(|it| !clock::is_far(*it)).ok_or_else(too_far)?;
        Ok(Value::Timestamp(millis - (millis - offset_ms).rem_euclid(length_ms)))
    }))
}

fn to_months(count: i8) -> Scalar {
    Scalar::new(move |a| {
        let time = civil(a.bigint(1)?)?;
        let first = Date::new(time.year(), time.month() - (time.month() - 1) % count, 1);
        Ok(Value::Timestamp(start_of(first.map_err(|_| too_far())?)))
    })
}

/// The first argument, in upper case and in the singular.
fn name(call: &Call<'_>) -> String {
    let name = call.constant(0).and_then(Value::as_str).unwrap_or_default().to_ascii_uppercase();
    name.strip_suffix('S').unwrap_or(&name).to_owned()
}

fn millis(a: Args<'_>) -> Result<i64> {
    if let Value::Time(millis) = a.get(1) { Ok((*millis).into()) } else { a.bigint(1) }
}

fn civil(millis: i64) -> Result<DateTime> {
    clock::civil(millis).ok_or_else(too_far)
}

fn too_far() -> EvalError {
    EvalError::new("the time is beyond the year 9999").with_warning(FAR_TIME)
}

fn millis_of_minute(time: DateTime) -> i32 {
    1000 * i32::from(time.second()) + i32::from(time.millisecond())
}

/// The year before 1 is -1.
fn without_zero(year: i16) -> i32 {
    i32::from(year) - i32::from(year <= 0)
}
