//! Chooses the form of a date or a time, because the server reads each number in a date field as milliseconds.

use headwater_connector::Json;
use headwater_formats::{Logical, Schema, Value};
use jiff::Timestamp;
use std::collections::BTreeMap;

const MILLISECOND_NANOS: i128 = 1_000_000;
const DAY_NANOS: i128 = 86_400_000 * MILLISECOND_NANOS;

/// The fields of an index that are dates or numbers.
#[derive(Default)]
pub(crate) struct Mapped {
    /// `None` for an object.
    pub is_date: Option<bool>,
    fields: BTreeMap<String, Self>,
}

impl Mapped {
    /// Adds the fields of a mapping.
    pub fn add(&mut self, mapping: &Json) {
        self.is_date = match mapping.get("type").and_then(Json::as_str) {
            Some("date" | "date_nanos") => Some(true),
            Some("integer" | "long" | "unsigned_long" | "short" | "float" | "double") => {
                Some(false)
            }
            _ => None,
        };
        let fields = mapping.get("properties").and_then(Json::as_object);
        for (name, field) in fields.into_iter().flatten() {
            self.fields.entry(name.clone()).or_default().add(field);
        }
        self.fields.retain(|_, it| it.is_date.is_some() || !it.fields.is_empty());
    }

    /// The server reads a dot in a name as a step into an object.
    pub fn field(&self, name: &str) -> Option<&Self> {
        name.split('.').try_fold(self, |object, name| object.fields.get(name))
    }

    pub fn count(&self) -> usize {
        1 + self.fields.values().map(Self::count).sum::<usize>()
    }
}

/// The meaning of a number that does not count milliseconds in UTC.
#[derive(Clone, Copy)]
pub(crate) struct Unit {
    nanos: i128,
    format: &'static str,
    /// Whether the connector's own mapping makes it a date. Debezium's types stay numbers, as in the originals.
    pub maps_to_date: bool,
}

impl Unit {
    pub fn of(schema: &Schema) -> Option<Self> {
        let avro = schema.parameter(Logical::AVRO_TIME);
        let (utc, local) = ("%Y-%m-%dT%H:%M:%S%.fZ", "%Y-%m-%dT%H:%M:%S%.f");
        let name = avro.or(schema.name())?;
        let (nanos, format) = match name {
            Logical::DATE | "io.debezium.time.Date" => (DAY_NANOS, "%Y-%m-%d"),
            "local-timestamp-millis" => (MILLISECOND_NANOS, local),
            "local-timestamp-micros" | "io.debezium.time.MicroTimestamp" => (1000, local),
            "local-timestamp-nanos" | "io.debezium.time.NanoTimestamp" => (1, local),
            "timestamp-micros" | "time-micros" | "io.debezium.time.MicroTime" => (1000, utc),
            "timestamp-nanos" | "io.debezium.time.NanoTime" => (1, utc),
            _ => return None,
        };
        Some(Self { nanos, format, maps_to_date: !name.starts_with("io.debezium.") })
    }

    /// The text in ISO 8601. Outside the years 1 to 9999 it gives milliseconds.
    pub fn date(self, value: &Value) -> Option<Value> {
        let number = if let Value::Date(days) = value { (*days).into() } else { value.as_i64()? };
        let nanos = i128::from(number) * self.nanos;
        let millis = i64::try_from(nanos.div_euclid(MILLISECOND_NANOS)).ok()?;
        let time =
            Timestamp::from_millisecond(millis).and_then(|_| Timestamp::from_nanosecond(nanos));
        let text = time.ok().map(|it| it.strftime(self.format).to_string());
        Some(text.filter(|it| !it.starts_with('-')).map_or(Value::Int64(millis), Value::from))
    }
}
