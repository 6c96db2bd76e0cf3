//! Keys and values with a schema, as JSON. A record that cannot be converted is printed as it is.

use crate::exit::Failures;
use crate::outages::tell;
use headwater_consumer::Record;
use headwater_registry_client::formats::framing::{KEY_HEADER, VALUE_HEADER};
use headwater_registry_client::{Part, RecordReader, RegistryClient, RegistryError};
use serde_json::value::RawValue;
use std::cell::Cell;
use std::fmt;

/// The warnings about values that cannot be converted. Keys get one, because binary keys often only look framed.
const VALUE_WARNINGS_MAX: u32 = 10;

/// Whether a record seems to name a schema. Binary numbers and the brokers' own records also begin with a zero byte.
pub fn has_schema_id(record: &Record) -> bool {
    let is_framed = |payload: &[u8]| match payload {
        // Registries count their ids from 1, and stay far below 2^24.
        [0, 0, high, middle, low, _, ..] => {
            payload.len() != size_of::<i64>() && high | middle | low != 0
        }
        _ => false,
    };
    let is_named = |header| record.header(header).is_some();
    !record.topic().starts_with("__")
        && ([record.value(), record.key()].into_iter().flatten().any(is_framed)
            || [VALUE_HEADER, KEY_HEADER].into_iter().any(is_named))
}

/// The JSON of a record's key and value, as far as they have a schema.
#[derive(Default)]
pub struct Converted {
    pub key: Option<Box<RawValue>>,
    pub value: Option<Box<RawValue>>,
}

pub struct Converter {
    registry: RegistryClient,
    keys: Side,
    values: Side,
}

struct Side {
    part: Part,
    reader: RecordReader,
    warnings_left: Cell<u32>,
}

impl Converter {
    pub fn new(registry: RegistryClient) -> Self {
        let side = |part, warnings| Side {
            part,
            reader: RecordReader::new(&registry, part),
            warnings_left: Cell::new(warnings),
        };
        Self { keys: side(Part::Key, 1), values: side(Part::Value, VALUE_WARNINGS_MAX), registry }
    }

    /// Reports a wrong address at the start, and not at the first record with a schema.
    pub async fn check_registry(&self) -> Result<(), Failures> {
        match self.registry.config(None).await {
            // A reader of schemas may lack the permission for this call.
            Ok(_) | Err(RegistryError::Refused { status: 403, .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Fails only if the registry does.
    pub async fn convert(&self, record: &Record) -> Result<Converted, Failures> {
        let (key, value) = record.clone().into_parts();
        // `produce` skips an empty line, so a pipe from one command to the other would lose a tombstone.
        let tombstone = value.is_none().then(|| RawValue::NULL.to_owned());
        Ok(Converted {
            key: self.keys.convert(record, key).await?,
            value: self.values.convert(record, value).await?.or(tombstone),
        })
    }
}

impl Side {
    async fn convert(
        &self,
        record: &Record,
        payload: Option<bytes::Bytes>,
    ) -> Result<Option<Box<RawValue>>, Failures> {
        let Some(payload) = payload else { return Ok(None) };
        let header = record.header(self.reader.header());
        let opened = self.reader.open_in(record.topic(), payload, header).await;
        let reason = match opened.and_then(|framed| framed.map(|framed| framed.json()).transpose())
        {
            Ok(json) => match json.map(RawValue::from_string).transpose() {
                Ok(json) => return Ok(json),
                Err(error) => error.to_string(),
            },
            Err(RegistryError::Record(reason) | RegistryError::Rule(reason)) => reason,
            Err(error) => return Err(error.into()),
        };
        if let Some(left) = self.warnings_left.get().checked_sub(1) {
            self.warnings_left.set(left);
            let (part, offset, source) = (self.part, record.offset(), record.source());
            let last = if left == 0 {
                format!("; further such {part}s get no warning")
            } else {
                String::new()
            };
            tell(&format!(
                "warning: the {part} at offset {offset} of {source} is printed as it is: {reason}{last}"
            ));
        }
        Ok(None)
    }
}

impl fmt::Debug for Converter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.registry.fmt(f)
    }
}
