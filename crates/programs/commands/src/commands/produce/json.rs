//! Records as JSON lines: `{"key": "42", "value": {"price": 19.90}, "headers": {"source": "web"}}`.
//!
//! A value that is itself JSON becomes a record byte for byte. Numbers keep all their digits, names their
//! order and their repetitions, because nothing is read but where the value begins and ends.

use super::parsed::{Headers, Parsed};
use super::schemas::Writers;
use crate::time::{parse_datetime_ms, parse_moment_ms};
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::fmt;

/// A smaller timestamp is no count of seconds and no date without its dashes. Tests use such times on purpose.
const MISTAKEN_TIMESTAMP_MIN: i64 = 10_000_000;

const FIELDS: [&str; 5] = ["key", "value", "headers", "partition", "timestamp"];
/// `headwater consume` also prints where records were.
const IGNORED: [&str; 3] = ["topic", "offset", "error"];

/// A field of a JSON object: its name, and its value as it stands.
type Field<'a> = (String, &'a RawValue);

/// Reads a line. Of `key`, `value`, `headers`, `partition` and `timestamp` every one may be missing. A key or a value
/// with a schema stays JSON.
///
/// # Errors
/// Why the line is no record, in words.
pub fn parse(line: &[u8], writers: &Writers) -> Result<Parsed, String> {
    let Fields(fields) = serde_json::from_slice(line).map_err(|error| {
        format!("each line must be one JSON object: {}", crate::json_file::cause(line, &error))
    })?;
    let is_known = |name: &str| FIELDS.contains(&name) || IGNORED.contains(&name);
    if let Some((name, _)) =
        fields.iter().find(|(name, json)| !is_known(name) && json.get() != "null")
    {
        return Err(match headwater_types::nearest(name, FIELDS.into_iter()) {
            Some(meant) => format!("{name:?} has no meaning; did you mean {meant:?}?"),
            None => format!(
                "--json-lines takes the fields {}, but not {name:?}; leave out the option to write each line as a value",
                FIELDS.join(", ")
            ),
        });
    }
    for field in FIELDS {
        if fields.iter().filter(|(name, _)| name == field).count() > 1 {
            return Err(format!("the line has {field:?} twice"));
        }
    }
    let mut parsed = Parsed::default();
    let is_copy = fields.iter().any(|(name, _)| name == "offset");
    for (name, value) in fields {
        match (&*name, value.get()) {
            ("key", json) if writers.key.is_some() => parsed.key = Some(json.into()),
            ("value", json) if writers.value.is_some() => parsed.value = Some(json.into()),
            ("key", value) => parsed.key = bytes_of(value)?,
            ("value", value) => parsed.value = bytes_of(value)?,
            (_, "null") => {}
            ("headers", value) => parsed.headers = headers_of(value)?,
            ("partition", value) => {
                let number = value.parse().ok().filter(|&number| number >= 0);
                parsed.partition = Some(number.ok_or("a partition is a number from 0 on")?);
            }
            // A record that `headwater consume` has printed keeps its time, however early.
            ("timestamp", value) if is_copy && value.parse::<i64>().is_ok() => {
                parsed.timestamp_ms = value.parse().ok()
            }
            ("timestamp", value) => parsed.timestamp_ms = Some(timestamp_of(value)?),
            _ => {}
        }
    }
    Ok(parsed)
}

/// Milliseconds since 1970, or a date. Seconds are refused, because retention would delete a record of 1970 at once.
fn timestamp_of(json: &str) -> Result<i64, String> {
    match json.parse() {
        Ok(ms) if ms < MISTAKEN_TIMESTAMP_MIN => Ok(ms),
        Ok(_) => parse_moment_ms(json).map_err(|error| format!("the timestamp {error} in quotes")),
        Err(_) => parse_datetime_ms(json.trim_matches('"')).map_err(|_| {
            "a timestamp is a whole number of milliseconds since 1970, or a text as \"2026-02-28T12:30:00Z\"".to_owned()
        }),
    }
}

/// `{"NAME": VALUE}`, or `[["NAME", VALUE]]` as `headwater consume` prints them.
fn headers_of(json: &str) -> Result<Headers, String> {
    let wrong = |_| "headers are {\"NAME\": VALUE} or [[\"NAME\", VALUE]]";
    let headers: Vec<Field<'_>> = match json.as_bytes().first() {
        Some(b'[') => serde_json::from_str(json).map_err(wrong)?,
        _ => serde_json::from_str::<Fields<'_>>(json).map_err(wrong)?.0,
    };
    let headers = headers.into_iter();
    headers.map(|(name, value)| Ok((name, bytes_of(value.get())?))).collect()
}

/// A text, `{ "hex": "..." }` or null, as `headwater` prints them. Any other JSON stands for itself.
fn bytes_of(json: &str) -> Result<Option<Vec<u8>>, String> {
    match json.as_bytes().first() {
        Some(b'n') => Ok(None),
        Some(b'"') => {
            let text: String = serde_json::from_str(json).map_err(|error| error.to_string())?;
            Ok(Some(text.into_bytes()))
        }
        Some(b'{') => match hex_of(json) {
            Some(digits) => {
                let bytes = hex::decode(digits).map_err(|_| "\"hex\" takes pairs of digits")?;
                Ok(Some(bytes))
            }
            None => Ok(Some(json.into())),
        },
        _ => Ok(Some(json.into())),
    }
}

/// The digits of `{ "hex": "..." }`, where an object is that and no more.
fn hex_of(json: &str) -> Option<String> {
    let Fields(fields) = serde_json::from_str(json).ok()?;
    let [(name, value)] = &*fields else { return None };
    if name != "hex" {
        return None;
    }
    serde_json::from_str(value.get()).ok()
}

/// The fields of an object in their order, also those that have one name.
struct Fields<'a>(Vec<Field<'a>>);

impl<'de> Deserialize<'de> for Fields<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Each;

        impl<'de> Visitor<'de> for Each {
            type Value = Fields<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a JSON object")
            }

            fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<Self::Value, M::Error> {
                let mut fields = Vec::new();
                while let Some((name, value)) = map.next_entry::<String, &'de RawValue>()? {
                    fields.push((name, value));
                }
                Ok(Fields(fields))
            }
        }

        deserializer.deserialize_map(Each)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &[u8]) -> Result<Parsed, String> {
        super::parse(line, &Writers::default())
    }

    fn value(line: &str) -> String {
        String::from_utf8(parse(line.as_bytes()).unwrap().value.unwrap()).unwrap()
    }

    #[test]
    fn a_line_says_everything() {
        let line = r#"{"key":{"hex":"00ff"},"value":{"a":1},"partition":2}"#;
        let parsed = parse(line.as_bytes()).unwrap();
        assert_eq!(parsed.key, Some(vec![0, 255]));
        assert_eq!(parsed.value, Some(br#"{"a":1}"#.to_vec()));
        assert_eq!(parsed.partition, Some(2));
        let line = r#"{"value":null,"headers":[["h","x"],["h",null]],"timestamp":7,"offset":3}"#;
        let parsed = parse(line.as_bytes()).unwrap();
        assert_eq!((parsed.value, parsed.timestamp_ms), (None, Some(7)));
        assert_eq!(parsed.headers, [("h".to_owned(), Some(b"x".to_vec())), ("h".to_owned(), None)]);
    }

    #[test]
    fn a_value_keeps_its_bytes() {
        for json in [
            r#"{"order":12345678901234567890123,"price":19.90}"#,
            r#"{ "z": 1, "a" : 2, "z": 3 }"#,
            "100000000000000000000",
            "[1e400, -0.0,\t1E+2]",
            r#"{"hex":"00","more":1}"#,
            r#"{"hex":7}"#,
            "false",
        ] {
            assert_eq!(value(&format!(r#"{{"value": {json} }}"#)), json);
        }
        assert_eq!(value(r#"{"value":"\u00e9\n\"x\""}"#), "é\n\"x\"", "a text is its characters");
    }

    #[test]
    fn headers_may_be_an_object() {
        let line = r#"{"headers":{"b":"x","a":{"hex":"ff"},"b":null,"\u0063":1.50}}"#;
        let headers = parse(line.as_bytes()).unwrap().headers;
        let header =
            |name: &str, value: Option<&[u8]>| (name.to_owned(), value.map(<[u8]>::to_vec));
        let expected = [
            header("b", Some(b"x")),
            header("a", Some(b"\xff")),
            header("b", None),
            header("c", Some(b"1.50")),
        ];
        assert_eq!(headers, expected);
    }

    #[test]
    fn what_is_wrong_is_said() {
        let error = |line: &str| parse(line.as_bytes()).unwrap_err();
        assert!(error("[]").contains("expected a JSON object"), "{}", error("[]"));
        assert_eq!(error(r#"{"vlaue":"x"}"#), r#""vlaue" has no meaning; did you mean "value"?"#);
        assert_eq!(error(r#"{"value":"x","value":null}"#), r#"the line has "value" twice"#);
        assert!(error(r#"{"key":{"hex":"0"}}"#).contains("pairs of digits"));
        assert!(error(r#"{"headers":"x"}"#).contains("NAME"));
        assert!(error(r#"{"partition":-1}"#).contains("from 0 on"));
        assert!(error(r#"{"timestamp":1.5}"#).contains("whole number"));
    }

    #[test]
    fn seconds_are_not_taken_for_milliseconds() {
        let time = |json| {
            parse(format!(r#"{{"timestamp":{json}}}"#).as_bytes()).map(|one| one.timestamp_ms)
        };
        assert!(
            time("1798440000").unwrap_err().contains("write 1798440000000 if it counts seconds")
        );
        assert!(time("20260228").is_err());
        assert_eq!(time("1798440000000"), Ok(Some(1_798_440_000_000)));
        assert_eq!(time(r#""1970-01-02""#), Ok(Some(86_400_000)));
        assert_eq!(time(r#"1798440000,"offset":3"#), Ok(Some(1_798_440_000)));
    }
}
