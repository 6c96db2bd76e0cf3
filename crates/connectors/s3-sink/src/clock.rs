//! The time of a record, and its spelling in a name.

use crate::name::{Piece, field};
use crate::settings::{LOCALE, PATH_FORMAT, TIME_FIELD, TIME_SOURCE, ZONE, class};
use headwater_connector::{Finding, Record, Settings};
use headwater_formats::Value;
use headwater_formats::time::{MILLISECOND_NANOS, in_unit};
use jiff::civil::{Date, DateTime};
use jiff::fmt::temporal::DateTimeParser;
use jiff::tz::{Offset, TimeZone};
use jiff::{SignedDuration, Timestamp};

pub(crate) const HOUR_MS: i64 = 3_600_000;
pub(crate) const DAY_MS: i64 = 24 * HOUR_MS;

enum Source {
    Wall,
    Record,
    Field(String),
}

pub(crate) struct Clock {
    source: Source,
    zone: TimeZone,
    /// The zone of the worker's machine.
    own_zone: TimeZone,
    /// The local time in a name is rounded down to a multiple of this. It is at least 1.
    pub step_ms: i64,
}

impl Clock {
    pub fn new(settings: &Settings) -> Result<Self, Finding> {
        let source = class(settings, TIME_SOURCE).rsplit('$').next().unwrap_or_default();
        let source = match source.trim_end_matches("TimestampExtractor").to_lowercase().as_str() {
            "wallclock" => Source::Wall,
            "record" | "event" => Source::Record,
            "recordfield" => Source::Field(settings.text(TIME_FIELD).to_owned()),
            _ => {
                return Err(Finding::new(TIME_SOURCE.name, "use Wallclock, Record or RecordField"));
            }
        };
        let zone = match settings.text(ZONE) {
            "UTC" | "Z" | "GMT" | "Etc/UTC" => TimeZone::UTC,
            name => DateTimeParser::new().parse_time_zone(name).map_err(|_| {
                Finding::new(
                    ZONE.name,
                    "the worker's system has no such zone; install tzdata, or give an offset",
                )
            })?,
        };
        Ok(Self { source, zone, own_zone: own_zone().unwrap_or(TimeZone::UTC), step_ms: 1 })
    }

    pub fn is_wall_clock(&self) -> bool {
        matches!(self.source, Source::Wall)
    }

    /// The date in UTC, or on the worker's machine.
    pub fn date(&self, time_ms: i64, is_utc: bool) -> Option<Date> {
        let zone = if is_utc { &TimeZone::UTC } else { &self.own_zone };
        Some(zone.to_datetime(Timestamp::from_millisecond(time_ms).ok()?).date())
    }

    /// Milliseconds since 1970.
    pub fn time_of(&self, record: &Record, now_ms: i64) -> Result<i64, String> {
        let name = match &self.source {
            Source::Wall => return Ok(now_ms),
            Source::Record => return record.timestamp.ok_or("the record has no timestamp".into()),
            Source::Field(name) => name,
        };
        let (schema, value) = field(&record.value, name)?;
        let whole = |number: f64| number.is_finite().then_some(number as i64);
        let time = match value {
            Value::Timestamp(time) => Some(*time),
            Value::Date(days) => Some(i64::from(*days) * DAY_MS),
            Value::String(text) => {
                // As in Confluent's sink, `timezone` is for the folders alone.
                let local = || self.own_zone.to_timestamp(text.parse().ok()?).ok();
                let iso = || text.parse::<Timestamp>().ok().or_else(local);
                text.parse().ok().or_else(|| iso().map(Timestamp::as_millisecond))
            }
            Value::Float32(number) => whole((*number).into()),
            Value::Float64(number) => whole(*number),
            Value::Decimal(number) => number.to_string().parse().ok().and_then(whole),
            other => other.as_i64().and_then(|it| in_unit(schema.as_ref(), it, MILLISECOND_NANOS)),
        };
        time.ok_or_else(|| format!("the field {name} has no milliseconds and no time in ISO 8601"))
    }

    /// The local time that names the folder.
    pub fn local(&self, time_ms: i64) -> Result<DateTime, String> {
        let local = || {
            let shifted = time_ms.checked_add(self.offset_ms(time_ms)?)?;
            let rounded = shifted.checked_sub(shifted.rem_euclid(self.step_ms))?;
            Some(Offset::UTC.to_datetime(Timestamp::from_millisecond(rounded).ok()?))
        };
        local().ok_or_else(|| format!("the time {time_ms} in milliseconds is beyond the year 9999"))
    }

    /// The next multiple of `interval_ms` after the last local midnight. The next midnight counts as one.
    pub fn next_on_schedule(&self, now_ms: i64, interval_ms: i64) -> i64 {
        let since = (now_ms + self.offset_ms(now_ms).unwrap_or(0)).rem_euclid(DAY_MS);
        now_ms - since + ((since / interval_ms + 1) * interval_ms).min(DAY_MS)
    }

    fn offset_ms(&self, time_ms: i64) -> Option<i64> {
        let offset = self.zone.to_offset(Timestamp::from_millisecond(time_ms).ok()?);
        SignedDuration::from(offset).as_millis().try_into().ok()
    }
}

fn own_zone() -> Option<TimeZone> {
    match std::env::var("TZ") {
        Ok(name) => {
            TimeZone::get(name.trim_start_matches(':')).or_else(|_| TimeZone::posix(&name)).ok()
        }
        Err(_) => TimeZone::tzif("local", &std::fs::read("/etc/localtime").ok()?).ok(),
    }
}

pub(crate) fn now_ms() -> i64 {
    Timestamp::now().as_millisecond()
}

/// Reads a pattern of Joda-Time.
pub(crate) fn pattern(text: &str, settings: &Settings) -> Result<Vec<Piece>, Finding> {
    let wrong = |reason: String| Finding::new(PATH_FORMAT.name, reason);
    let (mut pieces, mut letters, mut is_quoted) = (Vec::new(), text.chars().peekable(), false);
    while let Some(letter) = letters.next() {
        if letter == '\'' && letters.next_if_eq(&'\'').is_none() {
            is_quoted = !is_quoted;
        } else if is_quoted || !letter.is_ascii_alphabetic() {
            pieces.push(Piece::Text(letter.into()));
        } else {
            let count = 1 + std::iter::from_fn(|| letters.next_if_eq(&letter)).count();
            let format = unit(letter, count).ok_or_else(|| {
                wrong(format!(
                    "{} is no known unit; put text in quotes",
                    letter.to_string().repeat(count)
                ))
            })?;
            let locale = settings.text(LOCALE).to_lowercase();
            let is_english = locale.starts_with("en") || locale == "us";
            if ["%a", "%A", "%b", "%B"].contains(&format) && !is_english {
                return Err(wrong("the connector has only English names; use numbers".into()));
            }
            pieces.push(Piece::Time(format));
        }
    }
    Ok(pieces)
}

/// The spelling for `strftime` of a letter that stands `count` times.
fn unit(letter: char, count: usize) -> Option<&'static str> {
    Some(match (letter, count) {
        ('y' | 'Y', 2) => "%y",
        ('y' | 'Y', 1 | 3 | 4) => "%Y",
        ('x', 4) => "%G",
        ('M', 1) => "%-m",
        ('M', 2) => "%m",
        ('M', 3) => "%b",
        ('M', 4) => "%B",
        ('w', 1) => "%-V",
        ('w', 2) => "%V",
        ('D', 1) => "%-j",
        ('D', 3) => "%j",
        ('d', 1) => "%-d",
        ('d', 2) => "%d",
        ('e', 1) => "%u",
        ('E', 1..=3) => "%a",
        ('E', 4) => "%A",
        ('H', 1) => "%-H",
        ('H', 2) => "%H",
        ('h', 2) => "%I",
        ('m', 1) => "%-M",
        ('m', 2) => "%M",
        ('s', 1) => "%-S",
        ('s', 2) => "%S",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::example;

    #[test]
    fn the_schedule_starts_again_at_the_local_midnight() {
        let clock = Clock::new(&example("timezone=+02:00")).unwrap();
        let next = |hour: i64| clock.next_on_schedule(hour * HOUR_MS, 7 * HOUR_MS) / HOUR_MS;
        assert_eq!([0, 4, 5, 19, 22].map(next), [5, 5, 12, 22, 29]);
    }

    #[test]
    fn a_field_gives_its_time_in_each_form() {
        use headwater_connector::Data;
        use headwater_formats::{SchemaBuilder, Type};
        const TIME_MS: i64 = 1_709_209_801_000;
        let settings = example("timestamp.extractor=RecordField timezone=+09:00");
        let clock = Clock {
            own_zone: TimeZone::fixed(Offset::constant(1)),
            ..Clock::new(&settings).unwrap()
        };
        let time_of = |data| clock.time_of(&Record::new("t", Data::NULL, data), 0).ok();
        let plain = |value| Data::schemaless(Value::Map(vec![("timestamp".into(), value)]));
        for value in [
            "1709209801000".into(),
            Value::Float64(1.709_209_801e12),
            "2024-02-29T12:30:01Z".into(),
            "2024-02-29T13:30:01".into(),
        ] {
            assert_eq!(time_of(plain(value)), Some(TIME_MS));
        }
        assert_eq!(time_of(plain(Value::Float64(f64::NAN))), None);
        let long = || SchemaBuilder::new(Type::Int64);
        let avro = long().parameter(headwater_formats::Logical::AVRO_TIME, "timestamp-micros");
        for (field, number) in [
            (avro, TIME_MS * 1000 + 999),
            (long().name("io.debezium.time.MicroTimestamp"), TIME_MS * 1000),
            (long().name("io.debezium.time.NanoTimestamp"), TIME_MS * 1_000_000),
            (long().name("io.debezium.time.Timestamp"), TIME_MS),
        ] {
            let schema =
                SchemaBuilder::new(Type::Struct).field("timestamp", field.build().unwrap());
            let value = Value::Struct(vec![Value::Int64(number)]);
            assert_eq!(time_of(Data::new(schema.build().unwrap(), value)), Some(TIME_MS));
        }
    }
}
