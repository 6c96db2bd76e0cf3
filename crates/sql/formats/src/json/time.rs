//! Times as the REST API spells them: ISO 8601, in UTC, without a zone.

use crate::scalar::DAY_MS;
use headwater_formats::Value;
use headwater_sql_syntax::SqlType;
use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::Offset;

/// The text of a time. A value of another type, or beyond the year 9999, has none.
pub(super) fn text(value: &Value) -> Option<String> {
    let civil =
        |ms: i64| Timestamp::from_millisecond(ms).ok().map(|it| Offset::UTC.to_datetime(it));
    Some(match *value {
        Value::Timestamp(ms) => format!("{:.3}", civil(ms)?),
        Value::Date(days) => civil(i64::from(days) * i64::from(DAY_MS))?.date().to_string(),
        Value::Time(ms) if ms % 1000 == 0 => civil(ms.into())?.time().to_string(),
        Value::Time(ms) => format!("{:.3}", civil(ms.into())?.time()),
        _ => return None,
    })
}

/// Reads the text of a time. A timestamp may have an offset.
pub(super) fn parse(text: &str, ty: &SqlType) -> Option<Value> {
    let ms = |civil: DateTime| Offset::UTC.to_timestamp(civil).ok().map(Timestamp::as_millisecond);
    match ty {
        SqlType::Timestamp => match text.parse::<Timestamp>() {
            Ok(instant) => Some(Value::Timestamp(instant.as_millisecond())),
            Err(_) => ms(text.parse().ok()?).map(Value::Timestamp),
        },
        SqlType::Date => {
            let days = ms(text.parse::<Date>().ok()?.into())? / i64::from(DAY_MS);
            days.try_into().ok().map(Value::Date)
        }
        SqlType::Time => {
            let since_midnight = text.parse::<Time>().ok()?.duration_since(Time::midnight());
            since_midnight.as_millis().try_into().ok().map(Value::Time)
        }
        _ => None,
    }
}
