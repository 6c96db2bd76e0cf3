//! Schema validation: a topic can require each record's schema id to be registered under one of the topic's subjects.
//!
//! Before anything is appended, `api/produce/validate_schemas.rs` reads the request's schema ids and looks them up in
//! [`SchemaCache`]. If an id is unknown, the request waits, and the node schedules
//! [`Timer::SchemaLookups`](crate::Timer). The shell then takes the pending lookups, queries the schema registry, and
//! returns the results. The broker parses neither schemas nor payloads.

mod cache;
mod rejections;

pub use cache::{Lookup, SchemaCache};
pub(crate) use cache::{LookupSequence, Verdict};
pub use rejections::{Rejection, RejectionReason, Rejections};

use crate::node::Node;
use headwater_metadata::config::{SubjectNameStrategy, TopicConfig};
use headwater_metadata::image::Image;
use headwater_types::{Now, Uuid};
use std::fmt;
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct SchemaValidation {
    cache: SchemaCache,
    rejections: Rejections,
}

impl SchemaValidation {
    pub fn tick(&self, image: &Image, now: Now) {
        self.cache.tick(now);
        self.rejections.forget_deleted(image);
    }
}

impl Node {
    /// The cached and pending schema registry lookups.
    pub fn schema_cache(&self) -> &SchemaCache {
        &self.clients.schemas.cache
    }

    /// The records that schema validation has rejected.
    pub fn schema_rejections(&self) -> &Rejections {
        &self.clients.schemas.rejections
    }
}

/// The identifier of a schema in a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaId {
    /// A 4-byte schema id, which follows the magic byte 0.
    Id(i32),
    /// A 16-byte schema GUID, which follows the magic byte 1.
    Guid(Uuid),
}

impl SchemaId {
    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        match bytes.split_first()? {
            (0, rest) => Some(Self::Id(i32::from_be_bytes(*rest.first_chunk()?))),
            (1, rest) => Some(Self::Guid(Uuid(*rest.first_chunk()?))),
            _ => None,
        }
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Guid(Uuid(bytes)) => bytes.iter().enumerate().try_for_each(|(index, byte)| {
                write!(f, "{}{byte:02x}", if matches!(index, 4 | 6 | 8 | 10) { "-" } else { "" })
            }),
        }
    }
}

/// The subjects that hold the schemas of a topic's keys or values.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subjects {
    /// The topic.
    pub topic: Arc<str>,
    /// `key` or `value`.
    pub part: &'static str,
    /// The producers' subject name strategy.
    pub strategy: SubjectNameStrategy,
}

impl Subjects {
    /// Returns the subjects for the topic's keys and for its values. Each is `None` if its schema validation is off.
    pub(crate) fn of(topic: &Arc<str>, config: &TopicConfig) -> [Option<Self>; 2] {
        [
            (config.key_schema_validation, "key", config.key_subject_name_strategy),
            (config.value_schema_validation, "value", config.value_subject_name_strategy),
        ]
        .map(|(is_on, part, strategy)| {
            is_on.then(|| Self { topic: Arc::clone(topic), part, strategy })
        })
    }
}

impl fmt::Display for Subjects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic, part, strategy } = self;
        match strategy {
            SubjectNameStrategy::RecordName => f.write_str("the name of its record"),
            SubjectNameStrategy::TopicRecordName => write!(f, "the subject {topic}-RECORD_NAME"),
            SubjectNameStrategy::TopicName => write!(f, "the subject {topic}-{part}"),
        }
    }
}

/// A schema registry query that asks whether a schema is registered under one of the given subjects.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SchemaQuery {
    /// The schema that a record names.
    pub schema: SchemaId,
    /// The acceptable subjects.
    pub subjects: Subjects,
}

/// Whether schema validation is enabled for a topic's keys or values.
pub(crate) fn is_validated(config: &TopicConfig) -> bool {
    config.key_schema_validation || config.value_schema_validation
}
