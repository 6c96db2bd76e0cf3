//! Stores the records of extensions inside `record::Kind`, in a form that no client request can produce.
//!
//! Only this module knows that encoding. Code that interprets a record matches on [`OpenKind`].
//!
//! An extension record is stored as a client-metrics config record that has a topic id. An older Headwater can parse
//! that, and then reports that `headwater.version` is too new. It would report an unknown record kind as corruption
//! instead.

use super::{OpenKind, Record};
use crate::command::wire::{WireError, decode, encode};
use crate::config::printable;
use crate::image::ConfigResourceKind;
use crate::record::{ConfigRecord, Id, Kind, MetadataEntry};
use base64::prelude::{BASE64_STANDARD_NO_PAD as BASE64, Engine as _};
use prost::Message;
use std::fmt;

const RECORD_TYPE: i32 = ConfigResourceKind::ClientMetrics as i32;
const RECORD_NAME: &str = "extension";

impl<'a> OpenKind<'a> {
    /// Unwraps a stored record. Fails if it holds an extension that this version cannot read.
    pub fn read(kind: &'a Kind) -> Result<Self, WireError> {
        if let Kind::Config(outer) = kind
            && let Some(record) = Record::from_envelope(outer)
        {
            return record.map(Self::Extension);
        }
        Ok(Self::Plain(kind))
    }
}

impl Record {
    /// The record as the log and snapshots store it.
    pub fn wrap(&self) -> Kind {
        Kind::Config(ConfigRecord {
            resource_type: RECORD_TYPE,
            topic_id: Some(Id::default()),
            resource_name: String::new(),
            name: RECORD_NAME.to_owned(),
            value: Some(self.stored_value()),
        })
    }

    /// The value of the config record that wraps this record. It may hold a secret.
    pub fn stored_value(&self) -> String {
        BASE64.encode(encode(self))
    }

    fn from_envelope(outer: &ConfigRecord) -> Option<Result<Self, WireError>> {
        (outer.resource_type == RECORD_TYPE && outer.topic_id.is_some()).then(|| {
            let bytes = outer.value.as_ref().and_then(|text| BASE64.decode(text).ok());
            decode(&bytes.ok_or(WireError::Invalid("value"))?)
        })
    }
}

/// If the bytes are a metadata log entry that may hold a secret, returns its records as text with the secrets hidden.
pub fn describe_if_secret(bytes: &[u8]) -> Option<String> {
    let entry = MetadataEntry::decode(bytes).ok()?;
    let kinds: Vec<_> = entry.records.into_iter().filter_map(|record| record.kind).collect();
    kinds
        .iter()
        .any(|kind| matches!(kind, Kind::Config(record) if may_be_secret(record)))
        .then(|| format!("{kinds:?}"))
}

fn may_be_secret(record: &ConfigRecord) -> bool {
    record.resource_type == ConfigResourceKind::Broker as i32 || record.name == RECORD_NAME
}

impl fmt::Debug for ConfigRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(Ok(record)) = Record::from_envelope(self) {
            return record.fmt(f);
        }
        let value = self
            .value
            .as_deref()
            .map(|text| if may_be_secret(self) { printable(&self.name, text) } else { text });
        f.debug_struct("ConfigRecord")
            .field("resource_type", &self.resource_type)
            .field("topic_id", &self.topic_id)
            .field("resource_name", &self.resource_name)
            .field("name", &self.name)
            .field("value", &value)
            .finish()
    }
}
