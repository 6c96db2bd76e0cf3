//! Times as the texts of ISO 8601. The REST API spells them in UTC, without a zone.

use crate::scalar::DAY_MS;
use headwater_formats::Value;
use headwater_sql_syntax::SqlType;
use jiff::civil::{Date, DateTime, Time};
use jiff::{SignedDuration, Timestamp};

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// The text of a time. A value of another type, or beyond the year 9999, has none.
pub(super) fn text(value: &Value) -> Option<String> {
    // A `Timestamp` ends a day before the year 9999 does.
    let civil = |ms: i64| EPOCH.checked_add(SignedDuration::from_millis(ms)).ok();
    Some(match *value {
        Value::Timestamp(ms) => format!("{:.3}", civil(ms)?),
        Value::Date(days) => civil(i64::from(days) * i64::from(DAY_MS))?.date().to_string(),
        Value::Time(ms) if ms % 1000 == 0 => civil(ms.into())?.time().to_string(),
        Value::Time(ms) => format!("{:.3}", civil(ms.into())?.time()),
        _ => return None,
    })
}

/// Reads the text of a time. A timestamp may have an offset, and each text may end with `Z`.
pub(crate) fn parse(text: &str, ty: &SqlType) -> Option<Value> {
    let floor = |nanos: i128| i64::try_from(nanos.div_euclid(1_000_000)).ok();
    let ms = |civil: DateTime| floor(civil.duration_since(EPOCH).as_nanos());
    let text = text.strip_suffix('Z').unwrap_or(text);
    match ty {
        SqlType::Timestamp => match text.parse::<Timestamp>() {
            Ok(instant) => floor(instant.as_nanosecond()).map(Value::Timestamp),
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
