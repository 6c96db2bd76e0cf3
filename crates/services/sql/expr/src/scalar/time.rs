//! Functions of dates, times and timestamps. Without a zone they work in UTC on every machine.

use super::Result;
use super::compiled::Compiled;
use super::pattern::{TimePattern, Zone};
use crate::clock::DAY_MS;
use crate::error::TIME_OVERFLOW;
use crate::{Args, Call, Category, EvalError, Functions, Scalar};
use headwater_formats::Value;
use std::num::TryFromIntError;
use std::time::{SystemTime, UNIX_EPOCH};

type WithPattern = fn(Args<'_>, &TimePattern, &Zone) -> Result;

/// The second argument of each is the pattern, and the third is the zone.
const WITH_PATTERN: [(&str, &str, WithPattern, &str); 10] = [
    ("FORMAT_DATE", "(date DATE, pattern STRING) -> STRING", print_date, "Writes a date."),
    (
        "FORMAT_TIME",
        "(time TIME, pattern STRING) -> STRING",
        |a, pattern, _| Ok(pattern.print_time(a.int(0)?)?.into()),
        "Writes a time of day.",
    ),
    (
        "FORMAT_TIMESTAMP",
        "(timestamp TIMESTAMP, pattern STRING, [zone STRING]) -> STRING",
        print_instant,
        "Writes a timestamp as the clocks of a zone show it.",
    ),
    (
        "PARSE_DATE",
        "(text STRING, pattern STRING) -> DATE",
        |a, pattern, _| {
            let (parsed, _) = pattern.parse_start(a.str(0)?)?;
            if parsed.has_time() {
                return Err("the pattern has a time of day; use PARSE_TIMESTAMP".into());
            }
            Ok(Value::Date(days(parsed.local_millis()?)?))
        },
        "Reads the date at the start of a text, and ignores the rest.",
    ),
    (
        "PARSE_TIME",
        "(text STRING, pattern STRING) -> TIME",
        |a, pattern, _| {
            let parsed = pattern.parse(a.str(0)?)?;
            if parsed.has_date() {
                return Err("the pattern has a date; use PARSE_TIMESTAMP".into());
            }
            Ok(Value::Time(parsed.local_millis()?.rem_euclid(DAY_MS) as i32))
        },
        "Reads a time of day.",
    ),
    (
        "PARSE_TIMESTAMP",
        "(text STRING, pattern STRING, [zone STRING]) -> TIMESTAMP",
        |a, pattern, zone| Ok(Value::Timestamp(pattern.parse(a.str(0)?)?.millis(zone)?)),
        "Reads a timestamp; the zone counts if the text names none.",
    ),
    (
        "DATETOSTRING",
        "(days INT, pattern STRING) -> STRING",
        print_date,
        "Works as FORMAT_DATE, on days since 1970.",
    ),
    (
        "STRINGTODATE",
        "(text STRING, pattern STRING) -> INT",
        |a, pattern, _| Ok(days(pattern.parse(a.str(0)?)?.local_millis()?)?.into()),
        "Reads a whole text as a date, and returns the days since 1970.",
    ),
    (
        "TIMESTAMPTOSTRING",
        "(millis BIGINT, pattern STRING, [zone STRING]) -> STRING",
        print_instant,
        "Works as FORMAT_TIMESTAMP, on milliseconds since 1970.",
    ),
    (
        "STRINGTOTIMESTAMP",
        "(text STRING, pattern STRING, [zone STRING]) -> BIGINT",
        |a, pattern, zone| Ok(pattern.parse(a.str(0)?)?.millis(zone)?.into()),
        "Works as PARSE_TIMESTAMP, and returns milliseconds since 1970.",
    ),
];

pub(super) fn register(f: &mut Functions) {
    let time = Category::DateTime;
    for (name, signature, run, description) in WITH_PATTERN {
        f.define(name, time, description).prepared(signature, move |call| with_pattern(call, run));
    }
    f.define("CONVERT_TZ", time, "Converts a clock's reading in one zone to that in another.")
        .prepared("(timestamp TIMESTAMP, from STRING, to STRING) -> TIMESTAMP", |call| {
            let (from, to) =
                (Compiled::new(call, 1, Zone::new)?, Compiled::new(call, 2, Zone::new)?);
            Ok(Scalar::new(move |a| {
                let instant = from.with(a, |zone| Ok(zone.instant_of(a.bigint(0)?)?))?;
                let offset = to.with(a, |zone| Ok(zone.offset_seconds(instant)))?;
                Ok(Value::Timestamp(instant + i64::from(offset) * 1000))
            }))
        });
    f.define("FROM_DAYS", time, "Converts days since 1970 to a date.")
        .scalar("(days INT) -> DATE", |a| Ok(Value::Date(a.int(0)?)));
    f.define("FROM_UNIXTIME", time, "Converts milliseconds since 1970 to a timestamp.")
        .scalar("(millis BIGINT) -> TIMESTAMP", |a| Ok(Value::Timestamp(a.bigint(0)?)));
    f.define("UNIX_DATE", time, "Returns the days since 1970 of a date, or of today.")
        .scalar("() -> INT", |_| Ok(days(now()?)?.into()))
        .scalar("(date DATE) -> INT", |a| Ok(a.int(0)?.into()))
        .volatile();
    f.define(
        "UNIX_TIMESTAMP",
        time,
        "Returns the milliseconds since 1970 of a timestamp, or of now.",
    )
    .scalar("() -> BIGINT", |_| Ok(now()?.into()))
    .scalar("(timestamp TIMESTAMP) -> BIGINT", |a| Ok(a.bigint(0)?.into()))
    .volatile();
    for (suffix, sign, way) in [("ADD", 1, "forward"), ("SUB", -1, "back")] {
        let span = move |a: Args<'_>| -> Result<i128> {
            Ok(sign * i128::from(a.bigint(0)?) * i128::from(a.int(1)?))
        };
        f.define(&format!("DATE{suffix}"), time, &format!("Moves a date {way} by whole days."))
            .scalar("(unit UNIT, count INT, date DATE) -> DATE", move |a| {
                let days = i128::from(a.int(2)?) + span(a)? / i128::from(DAY_MS);
                Ok(Value::Date(days.try_into().map_err(too_far)?))
            });
        f.define(&format!("TIME{suffix}"), time, &format!("Moves a time {way}, around midnight."))
            .scalar("(unit UNIT, count INT, time TIME) -> TIME", move |a| {
                Ok(Value::Time((i128::from(a.int(2)?) + span(a)?).rem_euclid(DAY_MS.into()) as i32))
            });
        f.define(&format!("TIMESTAMP{suffix}"), time, &format!("Moves a timestamp {way}.")).scalar(
            "(unit UNIT, count INT, timestamp TIMESTAMP) -> TIMESTAMP",
            move |a| {
                let millis = i128::from(a.bigint(2)?) + span(a)?;
                Ok(Value::Timestamp(millis.try_into().map_err(too_far)?))
            },
        );
    }
}

fn with_pattern(call: &Call<'_>, run: WithPattern) -> Result<Scalar> {
    let pattern = Compiled::new(call, 1, TimePattern::new)?;
    let zone = (call.len() > 2).then(|| Compiled::new(call, 2, Zone::new)).transpose()?;
    Ok(Scalar::new(move |a| {
        pattern.with(a, |pattern| match &zone {
            Some(zone) => zone.with(a, |zone| run(a, pattern, zone)),
            None => run(a, pattern, &Zone::UTC),
        })
    }))
}

fn print_date(a: Args<'_>, pattern: &TimePattern, _: &Zone) -> Result {
    Ok(pattern.print_date(a.int(0)?)?.into())
}

fn print_instant(a: Args<'_>, pattern: &TimePattern, zone: &Zone) -> Result {
    Ok(pattern.print_instant(a.bigint(0)?, zone)?.into())
}

fn days(millis: i64) -> Result<i32> {
    i32::try_from(millis.div_euclid(DAY_MS)).map_err(too_far)
}

fn too_far(_: TryFromIntError) -> EvalError {
    EvalError::new("the result is beyond the range of its type").with_warning(TIME_OVERFLOW)
}

fn now() -> Result<i64> {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    Ok(since.map_err(|_| "the machine's clock is before 1970")?.as_millis() as i64)
}
