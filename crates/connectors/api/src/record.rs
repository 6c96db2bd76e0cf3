//! A record between a connector, the transforms and the converters.

use crate::position::{Checkpoints, Proof, SinkPosition};
use crate::template::Template;
use bytestring::ByteString;
use headwater_formats::{Schema, Value};
use std::sync::Arc;

/// A value with its schema.
///
/// Build a schema once and clone it, because transforms and converters keep their work for each schema.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Data {
    /// Without a schema, an object is a `Value::Map`.
    pub schema: Option<Schema>,
    /// The value.
    pub value: Value,
}

/// A header of a record.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Header {
    /// Several headers may have one name.
    pub name: ByteString,
    /// The value.
    pub data: Data,
}

/// The place in Kafka from which a sink's record was read. Transforms do not change it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Origin {
    /// The topic.
    pub topic: ByteString,
    /// The partition.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
    proof: Proof,
}

/// A record of a source or of a sink.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Record {
    /// The topic, after the transforms so far.
    pub topic: ByteString,
    /// A source may leave the choice to the producer.
    pub partition: Option<i32>,
    /// The key.
    pub key: Data,
    /// [`Data::NULL`] is a tombstone.
    pub value: Data,
    /// Milliseconds since 1970. A source may leave it to the producer.
    pub timestamp: Option<i64>,
    /// The headers.
    pub headers: Vec<Header>,
    /// Only the records of a sink have it.
    pub origin: Option<Origin>,
    /// A record that has one must be sent with `SourceContext::send_with_templates`.
    pub template: Option<Arc<Template>>,
    /// A source's key under the schemas that it has had, from the oldest on. The first chooses the partition, and a tombstone is
    /// repeated for each.
    pub former_keys: Vec<Data>,
    /// The content of the key's bytes, for a topic's Iceberg table. It is null if they cannot be decoded.
    pub decoded_key: Data,
    /// The record of such a table had a value in Kafka. So it is no tombstone, even if that value is a null.
    pub has_value_bytes: bool,
}

impl Data {
    /// No value and no schema.
    pub const NULL: Self = Self { schema: None, value: Value::Null };

    /// A value that fits `schema`.
    pub fn new(schema: Schema, value: impl Into<Value>) -> Self {
        Self { schema: Some(schema), value: value.into() }
    }

    /// A value without a schema.
    pub fn schemaless(value: impl Into<Value>) -> Self {
        Self { schema: None, value: value.into() }
    }
}

impl Header {
    /// A header.
    pub fn new(name: impl Into<ByteString>, data: Data) -> Self {
        Self { name: name.into(), data }
    }
}

impl Origin {
    /// A place.
    pub fn new(topic: impl Into<ByteString>, partition: i32, offset: i64) -> Self {
        Self { topic: topic.into(), partition, offset, proof: Proof::default() }
    }

    /// The position after this record, for a sink that keeps its own offsets.
    ///
    /// It builds a text. So keep the origin of the last record, which is cheap to clone, and call this for each commit.
    pub fn position(&self) -> SinkPosition {
        let checkpoint = self.proof.0.as_ref().and_then(|it| it.after(self.offset));
        SinkPosition::new(self.offset.saturating_add(1), checkpoint)
    }

    /// Adds the source of the checkpoint in the record's position. The worker calls it.
    pub fn with_checkpoints(self, checkpoints: Arc<dyn Checkpoints>) -> Self {
        Self { proof: Proof(Some(checkpoints)), ..self }
    }
}

impl Record {
    /// A record without partition, timestamp and headers.
    pub fn new(topic: impl Into<ByteString>, key: Data, value: Data) -> Self {
        let topic = topic.into();
        Self {
            topic,
            partition: None,
            key,
            value,
            timestamp: None,
            headers: Vec::new(),
            origin: None,
            template: None,
            former_keys: Vec::new(),
            decoded_key: Data::NULL,
            has_value_bytes: false,
        }
    }
}
